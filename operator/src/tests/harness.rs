//! The operator, an API server, a kubelet and members in one process. Time passes only between reconciliations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_crds::{RaftBackupSchedule, RaftCluster, RaftRecovery, ShardLayout};
use clap::Parser;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::runtime::watcher::Event;
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::api_server::{ApiServer, Key};
use super::members::Members;
use super::refusals::{Refusal, Refusals};
use super::tls;
use crate::backup::Run;
use crate::cluster::controller::reconcile;
use crate::context::Context;
use crate::error::Error;
use crate::metrics::Metrics;
use crate::runtime::watch_store::{Summary, WatchStore};
use crate::settings::Settings;

/// Reconciliations after which a cluster must have settled; this ends a loop.
const PATIENCE: usize = 120;

/// The spec of a small cluster.
pub(super) fn spec(members: u32) -> Value {
    json!({"members": members, "version": "0.1.1", "storage": {"size": "1Gi"}})
}

pub(super) struct Harness {
    pub(super) server: ApiServer,
    pub(super) members: Members,
    pub(super) context: Arc<Context>,
    net: u8,
    /// No node accepts pods.
    pub(super) unschedulable: bool,
    /// The operator may not watch EndpointSlices.
    pub(super) hides_slices: bool,
    /// Running pods have the condition `Ready`, whatever their members report.
    pub(super) has_ready_pods: bool,
    /// A tag for which there is no image; empty if every image exists.
    pub(super) missing_tag: &'static str,
    /// A tag whose image reads no existing volume; empty if there is none.
    pub(super) outdated_tag: &'static str,
    /// Uids of pods whose node is lost. They do not run, and stay in Terminating until a forced deletion.
    lost: BTreeSet<String>,
    /// The objects after the last reconciliation.
    watched: BTreeMap<Key, Value>,
}

impl Harness {
    /// Declares a cluster of this spec, without a reconciliation. `net` is the test's own loopback network. Without TLS,
    /// unless the spec declares it: most tests are about something else.
    pub(super) async fn new(net: u8, mut spec: Value) -> Self {
        if spec["tls"].is_null() {
            spec["tls"] = json!({"mode": "Disabled"});
        }
        let server = ApiServer::default();
        let members = Members::default();
        members.serve(net).await;
        let raw = json!({"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "shop", "uid": "u-0", "generation": 1, "resourceVersion": "0"}, "spec": spec});
        let key = ("raftclusters".to_owned(), "shop".to_owned(), "orders".to_owned());
        server.0.lock().objects.insert(key, raw);
        let mut harness = Self {
            context: context(&server, &[]),
            server,
            members,
            net,
            unschedulable: false,
            hides_slices: false,
            has_ready_pods: false,
            missing_tag: "",
            outdated_tag: "",
            lost: BTreeSet::new(),
            watched: BTreeMap::new(),
        };
        harness.kubelet();
        harness
    }

    /// Reconciles once; with `fresh`, as after a restart of the operator.
    pub(super) async fn reconcile(&mut self, fresh: bool) -> Result<(), Error> {
        if fresh {
            self.restart();
        }
        let context = Arc::clone(&self.context);
        self.reconcile_object(context).await
    }

    /// Reconciles so many times, also after errors.
    pub(super) async fn reconcile_times(&mut self, times: usize) {
        for _ in 0..times {
            self.reconcile(false).await.ok();
        }
    }

    /// Starts the operator anew: it remembers nothing.
    pub(super) fn restart(&mut self) {
        self.server.0.lock().dead = false;
        self.context = context(&self.server, &[]);
    }

    /// Reconciles once, as another installation of the operator.
    pub(super) async fn reconcile_object(&mut self, context: Arc<Context>) -> Result<(), Error> {
        self.watch(&context);
        let outcome = match self.cluster() {
            Some(raw) => reconcile(Arc::new(DeserializeGuard(Ok(raw))), context).await.map(drop),
            None => Ok(()),
        };
        self.kubelet();
        outcome
    }

    /// Starts another installation of the operator, with its own settings.
    pub(super) fn installation(&self, settings: &[&str]) -> Arc<Context> {
        context(&self.server, settings)
    }

    /// Reports the changes since the last reconciliation, as the watches do.
    fn watch(&mut self, context: &Context) {
        let objects = self.server.0.lock().objects.clone();
        for context in [context, &self.context] {
            context.layout_cache.expire_snapshots();
            list(&context.layouts, "shardlayouts", &objects);
            list(&context.services, "services", &objects);
            list(&context.schedules, "raftbackupschedules", &objects);
            if !self.hides_slices {
                list(&context.slices, "endpointslices", &objects);
            }
            list(&context.secrets, "secrets", &objects);
            for (key, object) in objects.iter().chain(&self.watched) {
                if key.0 == "secrets" && objects.get(key) != self.watched.get(key) {
                    let mut secret: kube::core::PartialObjectMeta<_> =
                        serde_json::from_value(object.clone()).expect("a Secret");
                    secret.metadata.namespace = Some(key.1.clone());
                    context.secret_watch.apply(None, &Event::Apply(secret));
                }
            }
        }
        if objects != self.watched {
            self.watched = objects;
            for context in [context, &self.context] {
                context.applied().forget("shop/orders");
                context.memory().forget("shop/orders");
            }
        }
    }

    /// Loses the node of a pod: Kubernetes deletes the pod, and no kubelet confirms it.
    pub(super) fn lose_node_of(&mut self, pod: &str) {
        let uid = self.object("pods", pod)["metadata"]["uid"].clone();
        self.lost.insert(uid.as_str().expect("a uid").to_owned());
        self.delete("pods", pod);
    }

    /// `kubectl delete pod --force`.
    pub(super) fn delete_by_force(&self, pod: &str) {
        self.remove("pods", pod);
    }

    /// Deletes an object that nothing keeps.
    pub(super) fn remove(&self, resource: &str, name: &str) {
        let key = (resource.to_owned(), "shop".to_owned(), name.to_owned());
        self.server.0.lock().objects.remove(&key);
    }

    /// As Velero does: with another UID, and without status and owners.
    pub(super) fn recreate(&self, resource: &str, name: &str) {
        self.edit(resource, name, |object| {
            object.as_object_mut().expect("an object").remove("status");
            let metadata = object["metadata"].as_object_mut().expect("metadata");
            metadata.remove("ownerReferences");
            metadata["uid"] = json!(format!("{}-again", metadata["uid"].as_str().expect("a uid")));
        });
    }

    /// Deletes the Services and Secrets whose owners are all gone.
    pub(super) fn collect_garbage(&self) {
        let objects = &mut self.server.0.lock().objects;
        let uids: Vec<Value> = objects
            .values()
            .map(|object| object["metadata"]["uid"].clone())
            .collect();
        objects.retain(|key, object| {
            let owners = object["metadata"]["ownerReferences"]
                .as_array()
                .filter(|_| key.0 == "services" || key.0 == "secrets");
            owners.is_none_or(|owners| owners.iter().any(|owner| uids.contains(&owner["uid"])))
        });
    }

    pub(super) fn group(&self) -> parking_lot::MutexGuard<'_, super::members::Group> {
        self.members.0.lock()
    }

    /// Lets an hour pass in which the clusters' certificates were awaited.
    pub(super) fn wait_for_certificates(&self) {
        for standing in self.context.standings().values_mut() {
            standing.waits_since = standing.waits_since.map(|_| Duration::ZERO);
        }
        self.context.keyspace_secrets().clear();
    }

    /// Refuses such requests from now on.
    pub(super) fn refuse(&self, refusal: Refusal) {
        self.server.0.lock().refusals.requests.push(refusal);
    }

    /// Refuses no request any more.
    pub(super) fn allow(&self) {
        self.server.0.lock().refusals = Refusals::default();
    }

    /// Creates an object of another owner in the cluster's namespace.
    pub(super) fn foreign(&self, resource: &str, mut object: Value) {
        let name = object["metadata"]["name"].as_str().expect("a name").to_owned();
        object["metadata"]["uid"] = json!(format!("u-foreign-{name}"));
        object["metadata"]["resourceVersion"] = json!("1");
        let key = (resource.to_owned(), "shop".to_owned(), name);
        self.server.0.lock().objects.insert(key, object);
    }

    /// Declares a layout of the cluster.
    pub(super) fn declare(&self, name: &str, second: u32, mut spec: Value) {
        spec["clusterRef"] = json!({"name": "orders"});
        let raw = json!({"apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {
            "name": name, "namespace": "shop", "uid": format!("u-{name}"), "generation": 1, "resourceVersion": "0",
            "creationTimestamp": format!("2026-01-01T00:00:{second:02}Z")
        }, "spec": spec});
        let key = ("shardlayouts".to_owned(), "shop".to_owned(), name.to_owned());
        self.server.0.lock().objects.insert(key, raw);
    }

    /// Reconciles a layout once. Time passes for the members.
    pub(super) async fn reconcile_layout(&mut self, name: &str) -> Result<(), Error> {
        let raw = self.object("shardlayouts", name);
        let raw: ShardLayout = serde_json::from_value(raw).expect("a ShardLayout");
        let context = Arc::clone(&self.context);
        self.watch(&context);
        let outcome = crate::layout::reconcile(Arc::new(DeserializeGuard(Ok(raw))), context).await;
        self.kubelet();
        outcome.map(drop)
    }

    /// Reconciles a layout while the snapshot of the last reconciliation is still in use.
    pub(super) async fn reconcile_layout_at_once(&self, name: &str) {
        let objects = self.server.0.lock().objects.clone();
        list(&self.context.layouts, "shardlayouts", &objects);
        let raw: ShardLayout = serde_json::from_value(self.object("shardlayouts", name)).expect("a ShardLayout");
        let outcome = crate::layout::reconcile(Arc::new(DeserializeGuard(Ok(raw))), Arc::clone(&self.context)).await;
        outcome.expect("a reconciliation");
    }

    /// Reconciles the cluster and then all layouts once, at one moment.
    pub(super) async fn reconcile_all(&mut self) {
        self.reconcile(false).await.expect("a reconciliation");
        let context = Arc::clone(&self.context);
        self.watch(&context);
        for name in self.names("shardlayouts") {
            let raw: ShardLayout = serde_json::from_value(self.object("shardlayouts", &name)).expect("a ShardLayout");
            let outcome = crate::layout::reconcile(Arc::new(DeserializeGuard(Ok(raw))), Arc::clone(&context)).await;
            outcome.expect("a reconciliation");
        }
        self.kubelet();
    }

    /// Reconciles a backup or restore once. Time passes for the members.
    pub(super) async fn reconcile_run<K: Run>(&mut self, resource: &str, name: &str) -> Result<Action, Error> {
        let raw: K = serde_json::from_value(self.object(resource, name)).expect("a backup or restore");
        let context = Arc::clone(&self.context);
        self.watch(&context);
        let outcome = crate::backup::reconcile(Arc::new(DeserializeGuard(Ok(raw))), context).await;
        self.kubelet();
        outcome
    }

    /// Reconciles a schedule of backups once.
    pub(super) async fn reconcile_schedule(&mut self, name: &str) -> Result<(), Error> {
        let raw = self.object("raftbackupschedules", name);
        let raw: RaftBackupSchedule = serde_json::from_value(raw).expect("a RaftBackupSchedule");
        let context = Arc::clone(&self.context);
        let outcome = crate::backup::schedule::reconcile(Arc::new(DeserializeGuard(Ok(raw))), context).await;
        outcome.map(drop)
    }

    /// Reconciles a recovery from a lost quorum once.
    pub(super) async fn reconcile_recovery(&mut self, name: &str) -> Result<(), Error> {
        let raw = self.object("raftrecoveries", name);
        let raw: RaftRecovery = serde_json::from_value(raw).expect("a RaftRecovery");
        self.kubelet();
        let context = Arc::clone(&self.context);
        let outcome = crate::recovery::reconcile(Arc::new(DeserializeGuard(Ok(raw))), context).await;
        outcome.map(drop)
    }

    /// Reconciles until the layout is as declared.
    pub(super) async fn settle_layout(&mut self, name: &str) {
        for _ in 0..PATIENCE {
            self.reconcile_layout(name).await.expect("a reconciliation");
            let layout = self.object("shardlayouts", name);
            let current = layout["status"]["observedGeneration"] == layout["metadata"]["generation"];
            if current && self.layout_condition(name, "Ready") == ("True".into(), "AsDeclared".into()) {
                return;
            }
            if layout["spec"]["service"].is_null() && self.layout_condition(name, "Ready").1 == "CertificatePending" {
                self.reconcile(false).await.expect("a reconciliation");
            }
        }
        panic!("the layout does not settle: {:#}", self.object("shardlayouts", name));
    }

    /// Status and reason of a layout's condition.
    pub(super) fn layout_condition(&self, name: &str, kind: &str) -> (String, String) {
        condition(&self.object("shardlayouts", name)["status"], kind)
    }

    /// Reconciles until the cluster is as declared.
    pub(super) async fn settle(&mut self) {
        for _ in 0..PATIENCE {
            let outcome = self.reconcile(false).await;
            if let Err(error) = &outcome {
                assert_ne!(error.action(), crate::error::ErrorAction::Edit, "{error}");
            }
            let settled = self.condition("Ready") == ("True".into(), "AsDeclared".into());
            let current =
                self.status()["observedGeneration"] == self.object("raftclusters", "orders")["metadata"]["generation"];
            if outcome.is_ok() && settled && current {
                return;
            }
        }
        panic!("the cluster does not settle: {:#}", self.status());
    }

    pub(super) fn cluster(&self) -> Option<RaftCluster> {
        let server = self.server.0.lock();
        server
            .get("raftclusters", "orders")
            .cloned()
            .map(|raw| serde_json::from_value(raw).expect("a RaftCluster"))
    }

    pub(super) fn object(&self, resource: &str, name: &str) -> Value {
        self.server.0.lock().get(resource, name).cloned().unwrap_or(Value::Null)
    }

    pub(super) fn status(&self) -> Value {
        self.object("raftclusters", "orders")["status"].clone()
    }

    /// Status and reason.
    pub(super) fn condition(&self, kind: &str) -> (String, String) {
        condition(&self.status(), kind)
    }

    pub(super) fn names(&self, resource: &str) -> Vec<String> {
        self.server.0.lock().names(resource).into_iter().collect()
    }

    pub(super) fn edit(&self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
        self.server.0.lock().edit(resource, name, change);
    }

    /// `kubectl delete --wait=false`.
    pub(super) fn delete(&self, resource: &str, name: &str) {
        self.edit(resource, name, |object| {
            object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
        });
    }

    pub(super) fn voters(&self) -> usize {
        self.members.0.lock().voters.len()
    }

    /// The image of each member, in the order of the pods' names.
    pub(super) fn images(&self) -> Vec<String> {
        let pods = self.names("pods");
        pods.iter().map(|pod| image_of(&self.object("pods", pod))).collect()
    }

    /// Finishes deletions, binds claims and starts pods.
    pub(super) fn kubelet(&mut self) {
        let mut server = self.server.0.lock();
        let mut group = self.members.0.lock();
        let lost = |object: &Value| {
            object["metadata"]["uid"]
                .as_str()
                .is_some_and(|uid| self.lost.contains(uid))
        };
        server
            .objects
            .retain(|key, object| key.0 != "pods" || object["metadata"]["deletionTimestamp"].is_null() || lost(object));
        server.objects.retain(|key, object| {
            let waits = object["metadata"]["finalizers"]
                .as_array()
                .is_some_and(|list| !list.is_empty());
            key.0 != "shardlayouts" || object["metadata"]["deletionTimestamp"].is_null() || waits
        });
        let used: Vec<String> = server.names("pods").iter().map(|pod| format!("data-{pod}")).collect();
        server.objects.retain(|key, object| {
            key.0 != "persistentvolumeclaims"
                || object["metadata"]["deletionTimestamp"].is_null()
                || used.contains(&key.2)
        });
        group.running.clear();
        group
            .withdrawals
            .retain(|ordinal, _| server.get("pods", &format!("orders-{ordinal}")).is_some());
        let mut mounted = BTreeMap::new();
        for pod in server.names("pods") {
            // Pods of Jobs are the tests' own.
            let Ok(ordinal) = pod.trim_start_matches("orders-").parse::<u32>() else {
                continue;
            };
            if server.get("pods", &pod).is_some_and(lost) {
                continue;
            }
            let claim = server.get("persistentvolumeclaims", &format!("data-{pod}")).cloned();
            let image = server.get("pods", &pod).map(image_of).unwrap_or_default();
            let (_, tag) = image.rsplit_once(':').expect("a tag");
            group.versions.insert(ordinal, tag.to_owned());
            let files = server.get("pods", &pod).and_then(|pod| tls::mounted(&server, pod));
            let waits_for_files = files.is_none();
            mounted.extend(files.map(|files| (ordinal, files)));
            let selects_nodes = server
                .get("pods", &pod)
                .is_some_and(|pod| pod["spec"]["nodeSelector"].is_object());
            let never_binds = claim
                .as_ref()
                .is_some_and(|claim| claim["spec"]["storageClassName"] == "bde");
            if never_binds && claim.as_ref().is_some_and(|claim| claim["status"].is_null()) {
                let pending = |claim: &mut Value| claim["status"] = json!({"phase": "Pending"});
                server.edit("persistentvolumeclaims", &format!("data-{pod}"), pending);
            }
            let mut status = match claim {
                _ if waits_for_files => json!({"phase": "Pending"}),
                _ if tag == self.missing_tag => json!({"phase": "Pending", "containerStatuses": [{
                    "name": "member", "image": "x", "imageID": "", "ready": false, "restartCount": 0,
                    "state": {"waiting": {"reason": "ErrImagePull", "message": "not found"}}
                }]}),
                _ if tag == self.outdated_tag => json!({"phase": "Running", "containerStatuses": [{
                    "name": "member", "image": "x", "imageID": "x", "ready": false, "restartCount": 1,
                    "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": 78}}
                }]}),
                // No node has labels.
                Some(claim) if !self.unschedulable && !selects_nodes && !never_binds => {
                    let uid = claim["metadata"]["uid"]
                        .as_str()
                        .expect("a uid")
                        .trim_start_matches("u-")
                        .to_owned();
                    group
                        .running
                        .insert(ordinal, format!("{:016x}", uid.parse::<u64>().expect("a number")));
                    json!({"phase": "Running", "podIP": Members::address(self.net, ordinal), "containerStatuses": [{
                        "name": "member", "image": "x", "imageID": "x", "ready": true, "restartCount": 0, "state": {"running": {}}
                    }]})
                }
                _ => json!({"phase": "Pending", "conditions": [
                    {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes are available"}
                ]}),
            };
            if self.has_ready_pods && status["podIP"].is_string() {
                status["conditions"] = json!([{"type": "Ready", "status": "True"}]);
            }
            if group.withdrawals.contains_key(&ordinal) && status["podIP"].is_string() {
                status["conditions"] = json!([{"type": "Ready", "status": "False"}]);
                status["containerStatuses"][0]["ready"] = json!(false);
            }
            let sidecar = server.get("pods", &pod).map(|pod| &pod["spec"]["containers"][1]);
            let missing = format!("exporter:{}", self.missing_tag);
            if sidecar.is_some_and(|sidecar| sidecar["image"] == missing) && status["phase"] == "Running" {
                status["conditions"] = json!([{"type": "Ready", "status": "False"}]);
                status["containerStatuses"].as_array_mut().expect("a list").push(json!({
                    "name": "exporter", "image": "x", "imageID": "", "ready": false, "restartCount": 0,
                    "state": {"waiting": {"reason": "ErrImagePull"}}
                }));
            }
            if server
                .get("pods", &pod)
                .is_some_and(|object| object["status"] != status)
            {
                server.edit("pods", &pod, |object| object["status"] = status);
            }
        }
        tls::carry(&mut group.files, mounted);
        group.pass_time();
    }
}

fn list<T: Summary<Object: DeserializeOwned>>(store: &WatchStore<T>, resource: &str, objects: &BTreeMap<Key, Value>) {
    for (_, object) in objects.iter().filter(|(key, _)| key.0 == resource) {
        let object = serde_json::from_value(object.clone()).expect("an object of this kind");
        store.apply(None, &Event::InitApply(object));
    }
    store.apply(None, &Event::InitDone);
}

fn image_of(pod: &Value) -> String {
    let image = pod["spec"]["containers"][0]["image"].as_str();
    image.expect("a container with an image").to_owned()
}

fn condition(status: &Value, kind: &str) -> (String, String) {
    let found = status["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|condition| condition["type"] == kind);
    let text = |field: &str| {
        found
            .and_then(|condition| condition[field].as_str())
            .unwrap_or_default()
            .to_owned()
    };
    (text("status"), text("reason"))
}

fn context(server: &ApiServer, settings: &[&str]) -> Arc<Context> {
    let settings = Settings::parse_from(["althing-operator"].iter().chain(settings));
    let metrics = Metrics::new(&mut Registry::default());
    Arc::new(Context::new(
        server.client(),
        crate::admin::connector(None).expect("a client"),
        metrics,
        settings,
    ))
}
