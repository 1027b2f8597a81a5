//! A tenant's client. It keeps its first address and certificate, and holds every response against the model.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader};
use serde_json::Value;
use tokio::runtime::Handle;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::bed::Site;
use crate::bed::api::{secret_entry, text};
use crate::model::{Keys, Model, Saved};

const REQUEST_LIMIT: Duration = Duration::from_secs(2);
/// Lies between the even and the odd keys.
pub(crate) const SPLIT_KEY: &str = "1";

/// Also the name of its Secret.
pub(crate) fn service_of(name: &str) -> String {
    format!("{name}-keyspace")
}

/// What a tenant's Service and Secret tell its clients.
pub(crate) struct Access {
    pub(crate) address: String,
    pub(crate) port: u64,
    pub(crate) certificate: Option<String>,
    members: Vec<KvClient<Channel>>,
    runtime: Handle,
}

impl Access {
    pub(crate) fn published(site: &Site, name: &str) -> Result<Self, String> {
        let get = |kind| {
            site.api
                .get(kind, &service_of(name))
                .ok_or(format!("{name} has no {kind}"))
        };
        let (service, secret) = (get("Service")?, get("Secret")?);
        let port = service["spec"]["ports"][0]["targetPort"].as_u64().unwrap();
        let certificate = secret_entry(&secret, "tls.crt").filter(|pem| !pem.is_empty());
        let _runtime = site.api.runtime.enter();
        let connect = |member| {
            let scheme = if certificate.is_some() { "https" } else { "http" };
            let mut endpoint =
                Endpoint::from_shared(format!("{scheme}://{}:{port}", site.network.address(member))).unwrap();
            if let Some(certificate) = &certificate {
                let tls = ClientTlsConfig::new()
                    .domain_name(site.host(&service_of(name)))
                    .ca_certificate(Certificate::from_pem(secret_entry(&secret, "ca.crt").unwrap()))
                    .identity(Identity::from_pem(
                        certificate,
                        secret_entry(&secret, "tls.key").unwrap(),
                    ));
                endpoint = endpoint.tls_config(tls).unwrap();
            }
            KvClient::new(endpoint.connect_lazy())
        };
        Ok(Self {
            address: text(&service["spec"]["clusterIP"]).to_owned(),
            port,
            members: site.network.ordinals().map(connect).collect(),
            certificate,
            runtime: site.api.runtime.clone(),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Life {
    Declared,
    /// It serves without a layout.
    Retained,
    /// It can be brought back.
    Deleted,
    Gone,
}

pub(crate) struct Tenant {
    /// The value of each of its keys.
    pub(crate) owner: String,
    pub(crate) life: Life,
    pub(crate) layout: Value,
    /// Null until a layout has shown it.
    pub(crate) uid: Value,
    pub(crate) access: Option<Access>,
    pub(crate) model: Model,
    /// The id of the cluster that has saved it last; null before that.
    pub(crate) saved_by: Value,
    /// Name and content of the safety copy of its last complete rollback.
    pub(crate) safety_copy: Option<(String, Saved)>,
    /// A revision, and its keys.
    pub(crate) last_read: Option<(i64, Keys)>,
    /// One that the continuous backup has.
    pub(crate) marked: Option<(i64, Keys)>,
    pub(crate) has_ordered: bool,
    /// By cluster id and member, since members differ for a moment after an election. A name's next tenant inherits them.
    pub(crate) terms: BTreeMap<(u64, usize), u64>,
    /// Those after which the model still knows the keys.
    pub(crate) violations: Vec<String>,
    revision: i64,
    last_key: u32,
}

fn key_bytes(key: u32) -> Vec<u8> {
    format!("{}/{key}", key % 2).into_bytes()
}

impl Tenant {
    pub(crate) fn new(owner: String, layout: Value) -> Self {
        Self {
            owner,
            life: Life::Declared,
            layout,
            uid: Value::Null,
            access: None,
            model: Model::new(),
            saved_by: Value::Null,
            safety_copy: None,
            last_read: None,
            marked: None,
            has_ordered: false,
            terms: BTreeMap::new(),
            violations: Vec::new(),
            revision: 0,
            last_key: 0,
        }
    }

    pub(crate) fn is_live(&self) -> bool {
        matches!(self.life, Life::Declared | Life::Retained)
    }

    fn call<T>(
        &self,
        member: usize,
        call: impl AsyncFnOnce(KvClient<Channel>) -> tonic::Result<tonic::Response<T>>,
    ) -> Result<T, String> {
        let access = self.access.as_ref().ok_or("no address is known")?;
        let limited = async { tokio::time::timeout(REQUEST_LIMIT, call(access.members[member].clone())).await };
        match access.runtime.block_on(limited) {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(format!("member {member}: {status}")),
            Err(_) => Err(format!("member {member} does not respond")),
        }
    }

    fn observe(&mut self, member: usize, header: Option<ResponseHeader>) {
        let ResponseHeader {
            cluster_id,
            revision,
            raft_term,
            ..
        } = header.unwrap();
        let mut violate = |what: String| {
            self.violations
                .push(format!("{} at member {member}: {what}", self.owner))
        };
        if matches!(self.life, Life::Deleted | Life::Gone) {
            violate("its address and certificate are served after its deletion".to_owned());
        }
        if revision < self.revision {
            violate(format!("the revision falls from {} to {revision}", self.revision));
        }
        self.revision = revision;
        if let Some(before) = self.terms.insert((cluster_id, member), raft_term)
            && raft_term < before
        {
            violate(format!("the term falls from {before} to {raft_term}"));
        }
    }

    pub(crate) fn put(&mut self, member: usize) -> Result<(), String> {
        self.last_key += 1;
        let key = self.last_key;
        let request = PutRequest {
            key: key_bytes(key).into(),
            value: self.owner.clone().into(),
            ..PutRequest::default()
        };
        let response = self.call(member, async |mut client| client.put(request).await);
        let response = response.inspect_err(|_| self.model.no_response(key))?;
        self.model.put(key);
        self.observe(member, response.header);
        Ok(())
    }

    pub(crate) fn delete_oldest(&mut self, member: usize) -> Result<(), String> {
        let Some(key) = self.model.oldest_key() else {
            return Ok(());
        };
        let request = DeleteRangeRequest {
            key: key_bytes(key).into(),
            ..DeleteRangeRequest::default()
        };
        let response = self.call(member, async |mut client| client.delete_range(request).await);
        let response = response.inspect_err(|_| self.model.no_response(key))?;
        self.model.delete(key);
        self.observe(member, response.header);
        Ok(())
    }

    /// `Err` is a refusal. Wrong keys end the sequence.
    pub(crate) fn read(&mut self, member: usize) -> Result<(), String> {
        let request = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        };
        let response = self.call(member, async |mut client| client.range(request).await)?;
        self.observe(member, response.header);
        let mut keys = Keys::new();
        for pair in &response.kvs {
            let owner = String::from_utf8_lossy(&pair.value);
            assert!(
                owner == self.owner,
                "{} at member {member} serves a key of {owner}",
                self.owner
            );
            keys.insert(String::from_utf8_lossy(&pair.key[2..]).parse().unwrap());
        }
        self.model
            .read(&keys)
            .unwrap_or_else(|why| panic!("{} at member {member} {why}", self.owner));
        self.last_read = Some((self.revision, keys));
        Ok(())
    }
}
