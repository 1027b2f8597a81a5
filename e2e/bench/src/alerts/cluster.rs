//! A `RaftCluster` in a namespace of its own: declares it and what belongs to it, and sends requests to its members.

use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use althing_admin::NodeStatus;
use althing_harness::chaos::volume::Volumes;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::http::call;
use futures::StreamExt;
use serde_json::{Value, json};

use super::super::load::{self, Clock, Connections, Puts};
use super::super::operator::install::RESOURCES;
use super::api::{each, text};
use super::kubelet::Defect;
use super::site::Site;
use crate::location::{BUCKET, FOLDER, KEY, Location};

/// The name of each cluster, and of its layout and its schedule.
pub(super) const NAME: &str = "orders";
/// The claim for backups.
pub(super) const BACKUPS: &str = "backups";
/// Time limit for a change. It takes seconds, but twenty clusters start at once, and the machine may be busy with builds.
const CHANGE_LIMIT: Duration = Duration::from_secs(600);
/// Time between two looks at an object. Twenty clusters that ask more often keep the apiserver busy.
const LOOK: Duration = Duration::from_secs(2);
/// Puts under way at once.
const UNDER_WAY: usize = 32;

/// A kind of ours, and its name in paths.
pub(super) type Kind = (&'static str, &'static str);
pub(super) const CLUSTER: Kind = ("RaftCluster", "raftclusters");
pub(super) const LAYOUT: Kind = ("ShardLayout", "shardlayouts");
pub(super) const POOL: Kind = ("RaftClusterPool", "raftclusterpools");
pub(super) const CLAIM: Kind = ("KeyspaceClaim", "keyspaceclaims");
pub(super) const SCHEDULE: Kind = ("RaftBackupSchedule", "raftbackupschedules");

pub(super) struct Cluster<'a> {
    pub(super) site: &'a Site<'a>,
    pub(super) namespace: String,
    /// Keys that [`Self::put`] has written.
    keys: AtomicUsize,
}

impl<'a> Cluster<'a> {
    /// Creates the namespace only.
    pub(super) fn new(site: &'a Site<'a>, namespace: String) -> Result<Self> {
        let object = json!({"metadata": {"name": namespace}});
        site.api.create("/api/v1/namespaces", &object)?;
        Ok(Self {
            site,
            namespace,
            keys: AtomicUsize::new(0),
        })
    }

    /// Declares the cluster in plain text, with these further fields and these variables of its members. Waits until it is Ready.
    pub(super) fn declare(&self, spec: Value, variables: &[(&str, String)]) -> Result<()> {
        self.create_cluster(spec, variables)?;
        self.wait_ready(CLUSTER)
    }

    /// Declares it with a location that another site owns, and waits until it has loaded `default` from there.
    pub(super) fn declare_standby(&self, mut spec: Value, location: &Location) -> Result<()> {
        let keys = json!({"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": KEY});
        self.create_core("secrets", &json!({"metadata": {"name": BACKUPS}, "stringData": keys}))?;
        spec["backup"]["storage"]["s3"] =
            json!({"endpoint": location.endpoint, "bucket": BUCKET, "folder": FOLDER, "secretName": BACKUPS});
        self.create_cluster(spec, &[])?;
        let namespace = &self.namespace;
        let loaded = format!(r#"althing_keyspace_standby_timestamp_seconds{{namespace="{namespace}"}} > 0"#);
        self.wait("the standby is loaded", || {
            let found = self.site.prometheus.query(&loaded).map_err(|error| error.to_string())?;
            (!found.is_empty()).then_some(()).ok_or_else(|| "it is not".to_owned())
        })
    }

    fn create_cluster(&self, mut spec: Value, variables: &[(&str, String)]) -> Result<()> {
        spec["version"] = env!("CARGO_PKG_VERSION").into();
        spec["storage"] = json!({"size": "1Gi"});
        if spec["tls"].is_null() {
            spec["tls"] = json!({"mode": "Disabled"});
        }
        let variables = variables
            .iter()
            .map(|(name, value)| json!({"name": name, "value": value}));
        spec["podTemplate"] = json!({"spec": {"containers": [{"name": "member", "env": Value::from_iter(variables)}]}});
        self.create(CLUSTER, spec)
    }

    /// Declares the layout of the default keyspace, and waits until it is Ready.
    pub(super) fn lay_out(&self, mut spec: Value) -> Result<()> {
        spec["clusterRef"] = json!({"name": NAME});
        spec["keyspace"] = "default".into();
        self.create(LAYOUT, spec)?;
        self.wait_ready(LAYOUT)
    }

    /// Declares backups to a volume, and waits for the first one.
    pub(super) fn schedule(&self, mut spec: Value) -> Result<()> {
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        self.create_core(
            "persistentvolumeclaims",
            &json!({"metadata": {"name": BACKUPS}, "spec": claim}),
        )?;
        spec["clusterRef"] = json!({"name": NAME});
        spec["storage"] = json!({"volume": {"claimName": BACKUPS}});
        self.create(SCHEDULE, spec)?;
        self.wait_ready(SCHEDULE)
    }

    pub(super) fn create(&self, (kind, resource): Kind, spec: Value) -> Result<()> {
        let mut object = json!({"apiVersion": "althing.dev/v1alpha1", "kind": kind, "metadata": {"name": NAME}});
        object["spec"] = spec;
        let path = format!("{RESOURCES}/namespaces/{}/{resource}", self.namespace);
        self.site.api.create(&path, &object)
    }

    pub(super) fn create_core(&self, resource: &str, object: &Value) -> Result<()> {
        self.site.api.create(&self.core(resource), object)
    }

    /// The path of a resource of the core API in this namespace.
    pub(super) fn core(&self, resource: &str) -> String {
        format!("/api/v1/namespaces/{}/{resource}", self.namespace)
    }

    pub(super) fn path(&self, (_, resource): Kind) -> String {
        format!("{RESOURCES}/namespaces/{}/{resource}/{NAME}", self.namespace)
    }

    /// Changes these fields of an object's spec.
    pub(super) fn change(&self, kind: Kind, spec: &Value) -> Result<()> {
        self.site.api.patch(&self.path(kind), &json!({ "spec": spec }))
    }

    /// Waits until the object is Ready as it is declared now.
    pub(super) fn wait_ready(&self, kind: Kind) -> Result<()> {
        self.wait(&format!("the {} is Ready", kind.0), || {
            let object = self.site.api.get(&self.path(kind)).map_err(|error| error.to_string())?;
            let ready = each(&object["status"]["conditions"]).find(|condition| condition["type"] == "Ready");
            let ready = ready.unwrap_or(&Value::Null);
            let is_current = object["status"]["observedGeneration"] == object["metadata"]["generation"];
            let is_ready = is_current && ready["status"] == "True";
            is_ready.then_some(()).ok_or_else(|| text(&ready["message"]).to_owned())
        })
    }

    /// As [`wait_until`], with few looks.
    pub(super) fn wait<T>(&self, what: &str, mut look: impl FnMut() -> std::result::Result<T, String>) -> Result<T> {
        wait_until(&format!("{what} in {}", self.namespace), CHANGE_LIMIT, || {
            std::thread::sleep(LOOK);
            look()
        })
    }

    pub(super) fn harm(&self, ordinal: u8, defect: Defect) {
        let pod = (self.namespace.clone(), format!("{NAME}-{ordinal}"));
        self.site.machines().harm(pod, defect);
    }

    /// Calls `act` with the volume of a claim and its mount point.
    pub(super) fn with_volume(&self, claim: &str, act: impl FnOnce(&Volumes, &Path) -> Result<()>) -> Result<()> {
        let machines = self.site.machines();
        let volume = machines.volumes.get(&(self.namespace.clone(), claim.to_owned()));
        let (volumes, place) =
            volume.ok_or_else(|| Error::refused(format!("no pod has used {claim}"), "run it again"))?;
        act(volumes, place)
    }

    /// A member's address for clients.
    pub(super) fn client_addr(&self, ordinal: u8) -> SocketAddr {
        (self.site.machines().address(&self.namespace, ordinal), 2379).into()
    }

    pub(super) fn status(&self, ordinal: u8) -> std::result::Result<NodeStatus, String> {
        let admin = (self.client_addr(ordinal).ip(), 2381).into();
        let answer = call("GET", admin, althing_admin::paths::STATUS, "")?;
        serde_json::from_str(&answer).map_err(|error| error.to_string())
    }

    /// Writes so many new keys at the first member. Refusals are part of a fault, and so are members that do not answer.
    pub(super) fn put(&self, most: usize, value_bytes: usize) -> Result<()> {
        let first = self.keys.fetch_add(most, Ordering::Relaxed);
        let puts = Puts {
            key: &|number| format!("/objects/{:08}", first + number).into(),
            value_bytes,
            most,
            under_way: UNDER_WAY,
            rate: None,
        };
        load::runtime()?.block_on(async {
            if let Ok(connections) = Connections::open(&[self.client_addr(0).to_string()]).await {
                load::send(&connections, Clock::start(), &puts, pending()).count().await;
            }
        });
        Ok(())
    }
}
