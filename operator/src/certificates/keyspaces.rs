//! The Secrets of layouts with only a port, while members are of 0.1: their ports would refuse the cluster's clients beside a CA of the
//! tenant. These Secrets follow that of the cluster's clients: whenever those get other authorities or a certificate of another one, the
//! clients of keyspaces do so in the same turn. So the planner need not know them.
//!
//! A keyspace may also have authorities of its own for its clients. Those are in a Secret that a person writes, and members get
//! them with the layout.

use std::collections::BTreeMap;

use althing_crds::names;
use althing_crds::names::digest;
use althing_plan::layout::ownership::{LayoutClaim, owners};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;

use super::inspect::{Pair, Signed, bundle, overlooked, signed, to_pem};
use super::secrets::{ClientFiles, KeyspaceFiles, entry};
use super::{Files, Source, issue, now, provided};
use crate::cluster::apply::namespace;
use crate::cluster::outcome::Outcome;
use crate::context::Context;
use crate::error::Error;
use crate::layout::{Checked, DeclaredLayout};
use crate::ownership::owner;
use crate::runtime::health::RARELY;
use crate::tenant_mark::{Heritage, TenantMark};

/// How many Secrets are read at the same time: a cluster has up to 1,000 keyspaces, and a lost member waits for the turn.
const READS: usize = 16;
/// One word for conditions, Events and metrics.
const STEP: &str = "SignForKeyspace";

impl Files<'_> {
    /// Brings the Secrets of all keyspaces up to date that have a port. A refusal keeps no other keyspace from its own.
    /// The clients of `default` have the Secret of the cluster, and other layouts keep theirs (`credentials.rs`).
    pub(super) async fn keep_keyspaces(&mut self, layouts: &BTreeMap<String, DeclaredLayout>, outcome: &mut Outcome) {
        let has_files = match &self.source {
            Source::Operator(_) => true,
            // They need the authorities of the members' next certificates, as all clients do that are to move on.
            Source::Elsewhere(_) => self.are_clients_moving(),
            Source::Nowhere(_) => false,
        };
        if !has_files {
            return;
        }
        let claims: Vec<LayoutClaim> = layouts.values().map(|layout| layout.claim.clone()).collect();
        let is_kept = |claim: &&LayoutClaim| {
            let layout = &layouts[&claim.layout];
            claim.keyspace != names::DEFAULT_KEYSPACE
                && !layout.keeps_secret
                && !layout.is_unbound()
                && !layout.is_refused
        };
        // A Secret is read again when what it follows has changed, and otherwise seldom.
        let clients = (
            to_pem(&self.clients.trusted),
            self.clients.pair.as_ref().map(|pair| &pair.certificate),
        );
        let followed = digest(&format!("{clients:?} {:?}", self.cluster.inherited_metadata));
        let marks = self
            .context
            .secrets
            .of(namespace(self.cluster), &self.cluster.name)
            .unwrap_or_default();
        let cluster_uid = self.cluster.uid.clone();
        let key = format!("{}/{}", namespace(self.cluster), self.cluster.name);
        let published = self
            .context
            .notes()
            .get(&key)
            .and_then(|notes| notes.ports.clone())
            .unwrap_or_default();
        // Clients are never told a port that another tenant has.
        let port = |claim: &LayoutClaim| {
            let declared = claim.port?;
            if published
                .get(&declared)
                .is_none_or(|keyspace| *keyspace == claim.keyspace)
            {
                return Some(declared);
            }
            published
                .iter()
                .find_map(|(port, keyspace)| (*keyspace == claim.keyspace).then_some(*port))
        };
        let inputs = |claim: &LayoutClaim| {
            let mark = marks.get(&names::keyspace_secret(&claim.layout));
            format!(
                "{followed} {claim:?} {cluster_uid:?} {:?} {mark:?}",
                (&layouts[&claim.layout].tenant_uid, port(claim))
            )
        };
        let mut before = self.context.keyspace_secrets().remove(&key).unwrap_or_default();
        let (mut checked, mut due) = (BTreeMap::new(), Vec::<(&LayoutClaim, u16)>::new());
        for claim in owners(&claims).filter(is_kept) {
            match before
                .remove(&claim.layout)
                .filter(|known| known.get(&inputs(claim), RARELY).is_some())
            {
                Some(known) => drop(checked.insert(claim.layout.clone(), known)),
                None => due.extend(port(claim).map(|port| (claim, port))),
            }
        }
        self.context.keyspace_secrets().insert(key.clone(), checked);
        for some in due.chunks(READS) {
            let names = some.iter().map(|(claim, _)| names::keyspace_secret(&claim.layout));
            let found = match self.read_all(names.collect()).await {
                Ok(found) => found,
                Err(error) => {
                    outcome.enter(STEP, None, Err(error));
                    return;
                }
            };
            for ((claim, port), found) in some.iter().zip(found) {
                let is_current = match self.keyspace_secret(&layouts[&claim.layout], *port, found.as_ref()) {
                    Ok(None) => found.is_some(),
                    Ok(Some(secret)) => outcome.enter(STEP, None, self.write(secret).await),
                    Err(error) => outcome.enter(STEP, None, Err(error)),
                };
                if is_current {
                    let mut all = self.context.keyspace_secrets();
                    let known = Checked::new(inputs(claim), ());
                    all.entry(key.clone()).or_default().insert(claim.layout.clone(), known);
                }
            }
        }
    }

    /// Reads Secrets, in the order of their names here.
    async fn read_all(&mut self, names: Vec<String>) -> Result<Vec<Option<Secret>>, Error> {
        let (context, cluster) = (self.context, self.cluster);
        let asked = names.into_iter().map(|name| async move {
            let found = provided::find(context, cluster, &name).await?;
            Ok::<_, Error>((name, found))
        });
        let mut all = Vec::new();
        for (name, found) in try_join_all(asked).await? {
            if let Some(secret) = &found {
                self.remember(name, secret);
            }
            all.push(found);
        }
        Ok(all)
    }

    /// The Secret that a keyspace should have; `None` if it has it, or if there is nothing to sign with yet.
    fn keyspace_secret(
        &self,
        layout: &DeclaredLayout,
        port: u16,
        found: Option<&Secret>,
    ) -> Result<Option<Secret>, Error> {
        let (cluster, claim) = (self.cluster, &layout.claim);
        let owner = found.map(|secret| owner(&secret.metadata, &cluster.name, Some(claim.uid.as_str())));
        if let Some(owner) = &owner {
            let object = format!("Secret {}", names::keyspace_secret(&claim.layout));
            owner.check(object, &cluster.name)?;
        }
        // The watch of layouts may be behind.
        if found.is_some_and(|secret| entry(secret, super::credentials::ENTRY_RECIPIENTS).is_some()) {
            return Ok(None);
        }
        let mark = TenantMark {
            keyspace: claim.keyspace.clone(),
            uid: layout.tenant_uid.clone(),
        };
        let present = match found.map(|secret| mark.heritage(&secret.metadata, claim)) {
            Some(Heritage::Own) => found.map(KeyspaceFiles::read),
            Some(Heritage::Predecessor) if mark.uid.is_some() => None,
            // The layout's own reconciliation finds its tenant, or says why not.
            Some(Heritage::Predecessor | Heritage::OtherKeyspace) => return Ok(None),
            None => None,
        };
        let before = present.as_ref().and_then(|files| files.clients.pair.as_ref());
        let pair = match before.filter(|pair| self.is_like_clients(pair)) {
            Some(pair) => Some(pair.clone()),
            None => self.sign_for(&mark)?.or_else(|| before.cloned()),
        };
        let wanted = KeyspaceFiles {
            endpoint: format!(
                "https://{}:{port}",
                names::client_host(&cluster.name, namespace(cluster))
            ),
            clients: ClientFiles {
                trusted: self.clients.trusted.clone(),
                pair,
            },
        };
        let has_metadata = found.is_some_and(|secret| {
            crate::cluster::build::has_metadata(cluster, &secret.metadata)
                && mark.is_on(&secret.metadata, cluster.uid.as_deref(), claim)
        });
        let is_new = wanted.clients.pair.is_some() && (present.as_ref() != Some(&wanted) || !has_metadata);
        Ok(is_new.then(|| wanted.secret(cluster, claim, &mark)))
    }

    fn judged(&self, pair: &Pair) -> Option<Signed> {
        signed(&pair.chain(), &self.members.trusted)
    }

    /// Whether a certificate is as good as that of the cluster's clients: of the same authority, and not due earlier.
    fn is_like_clients(&self, pair: &Pair) -> bool {
        let (now, theirs) = (now(), self.clients.pair.as_ref().and_then(|pair| self.judged(pair)));
        match (self.judged(pair), theirs) {
            (Some(own), Some(theirs)) => own.by == theirs.by && (!own.valid.is_due(now) || theirs.valid.is_due(now)),
            (None, Some(_)) => false,
            // The cluster's clients get another one first.
            (Some(_) | None, None) => true,
        }
    }

    /// Makes a certificate of the authority that has signed that of the cluster's clients. `None` if there is no such
    /// authority, or if its key is lost: another one takes over then. Also `None` until the tenant has its UID.
    fn sign_for(&self, mark: &TenantMark) -> Result<Option<Pair>, Error> {
        let Some(tenant) = &mark.uid else { return Ok(None) };
        let theirs = self.clients.pair.as_ref().and_then(|pair| self.judged(pair));
        let Some(authority) = theirs.and_then(|theirs| self.key_of(&theirs.by).ok()) else {
            return Ok(None);
        };
        let made = issue::keyspace_certificate(self.cluster, &mark.keyspace, tenant, authority, now());
        self.made(made).map(Some)
    }
}

/// Reads the authorities that a layout names for the clients of its keyspace, in PEM. The inner error says what is wrong with
/// the Secret.
pub(crate) async fn client_authorities(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<Result<String, String>, Error> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let doing = format!("read Secret {name}");
    let secret = secrets.get_opt(name).await.map_err(Error::kube(doing))?;
    Ok(match secret {
        Some(secret) => authorities_in(&secret, name),
        None => Err(format!(
            "spec.tls.clientCA.secretName names {name}, and there is no such Secret; create it with the authorities in ca.crt"
        )),
    })
}

/// The authorities in a Secret. What else is there, such as their keys, is for no member.
fn authorities_in(secret: &Secret, name: &str) -> Result<String, String> {
    let pem = entry(secret, names::ENTRY_AUTHORITIES).unwrap_or_default();
    if let Some(reason) = overlooked(&pem, true) {
        return Err(format!("ca.crt in Secret {name} has a part that {reason}"));
    }
    let authorities = bundle(&pem);
    if authorities.is_empty() {
        return Err(format!(
            "Secret {name} must have the authorities of the keyspace's clients in ca.crt, in PEM"
        ));
    }
    Ok(String::from_utf8_lossy(&to_pem(&authorities)).into_owned())
}
