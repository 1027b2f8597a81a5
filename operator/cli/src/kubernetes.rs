//! Runs the commands against Kubernetes' API server.

use std::fmt::Debug;

use althing_crds::{KeyspaceClaim, RaftCluster, RaftClusterPool, ShardLayout, names};
use k8s_openapi::api::core::v1::{Event, Pod, Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::ApiResource;
use kube::{Client, Config, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::Error;
use crate::manifest::{self, Object};
use crate::show::cluster_of;
use crate::view::tenant::{self, TenantOrders};
use crate::view::{pool, shards};

/// The field manager of `althing apply` (server-side apply).
const FIELD_MANAGER: &str = "althing";
/// The most events that `why` shows, the newest; `kubectl events` shows all.
const MAX_EVENTS: usize = 20;

/// An API server and a namespace.
pub(crate) struct Kubernetes {
    client: Client,
    /// The context that a person has named.
    context: Option<String>,
    namespace: String,
    /// "in Kubernetes, context prod": part of every line about a change, and of every error.
    place: String,
}

impl Kubernetes {
    /// Connects by the kubeconfig, or from within a pod.
    pub(crate) async fn connect(context: Option<&str>, namespace: Option<&str>) -> Result<Kubernetes, Error> {
        let mut config = match context {
            Some(context) => {
                let options = KubeConfigOptions {
                    context: Some(context.to_owned()),
                    ..KubeConfigOptions::default()
                };
                Config::from_kubeconfig(&options)
                    .await
                    .map_err(|error| Error::Kubeconfig(error.to_string()))?
            }
            None => Config::infer()
                .await
                .map_err(|error| Error::Kubeconfig(error.to_string()))?,
        };
        let namespace = namespace.unwrap_or(&config.default_namespace).to_owned();
        let current = || Kubeconfig::read().ok()?.current_context;
        let place = place(context.map(str::to_owned).or_else(current).as_deref());
        config.proxy_url = althing_admin::http::kubernetes_proxy(&config.cluster_url, config.proxy_url);
        let client = Client::try_from(config);
        let client = client.map_err(|error| failed(&place, "cannot make a Kubernetes client", error))?;
        Ok(Kubernetes {
            client,
            context: context.map(str::to_owned),
            namespace,
            place,
        })
    }

    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// The object of one kind that `NAME` or `KIND/NAME` means.
    pub(crate) async fn named<K>(&self, reference: &str) -> Result<Option<K>, Error>
    where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        let kind = K::kind(&()).to_lowercase();
        let (named, name) = reference.split_once('/').unwrap_or((&kind, reference));
        if named.to_lowercase().trim_end_matches('s') != kind {
            return Ok(None);
        }
        let found = self.api::<K>().get_opt(name).await;
        found.map_err(|error| self.failed(&format!("cannot read {kind}/{name}"), error))
    }

    /// `None` if neither has this name.
    pub(crate) async fn why_pool_or_claim(&self, reference: &str) -> Result<Option<Vec<String>>, Error> {
        if let Some(claim) = self.named::<KeyspaceClaim>(reference).await? {
            return Ok(Some(pool::why_claim(&claim)));
        }
        Ok(self
            .named::<RaftClusterPool>(reference)
            .await?
            .as_ref()
            .map(pool::why_pool))
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    pub(crate) fn client(&self) -> Client {
        self.client.clone()
    }

    /// The same API server with another namespace.
    pub(crate) fn within(&self, namespace: String) -> Kubernetes {
        Kubernetes {
            namespace,
            client: self.client(),
            context: self.context.clone(),
            place: self.place.clone(),
        }
    }

    /// The Service of a layout that declares one.
    pub(crate) async fn keyspace_service(&self, layout: &ShardLayout) -> Result<Service, Error> {
        let name = names::keyspace_service(&layout.name_any());
        let found = self.api::<Service>().get(&name).await;
        found.map_err(|error| self.failed(&format!("cannot read Service {name}"), error))
    }

    /// The flags by which kubectl means the same API server and namespace.
    pub(crate) fn kubectl_flags(&self) -> Vec<String> {
        let context = self.context.iter().map(|context| format!("--context={context}"));
        context.chain([format!("--namespace={}", self.namespace)]).collect()
    }

    pub(crate) fn api<K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// The cluster of this name, or the cluster whose ShardLayout has it, with all its layouts.
    pub(crate) async fn cluster(&self, name: &str) -> Result<(RaftCluster, Vec<ShardLayout>), Error> {
        let (clusters, layouts) = self.objects(false).await?;
        cluster_of(name, &clusters, layouts, &self.namespace, &self.place)
    }

    /// The pods of a cluster's members.
    pub(crate) async fn members(&self, cluster: &str) -> Result<Vec<Pod>, Error> {
        let pods: Api<Pod> = self.api();
        let members = ListParams::default().labels(&names::selector_string(cluster));
        let pods = pods.list(&members).await;
        Ok(pods.map_err(|error| self.failed("cannot list pods", error))?.items)
    }

    /// Lists clusters and layouts, in the namespace or in all.
    pub(crate) async fn objects(&self, everywhere: bool) -> Result<(Vec<RaftCluster>, Vec<ShardLayout>), Error> {
        let (clusters, layouts) = if everywhere {
            (Api::all(self.client.clone()), Api::all(self.client.clone()))
        } else {
            (self.api(), self.api())
        };
        let everything = ListParams::default();
        let (clusters, layouts) = tokio::join!(clusters.list(&everything), layouts.list(&everything));
        let clusters = clusters.map_err(|error| self.failed("cannot list raftclusters", error))?;
        let layouts = layouts.map_err(|error| self.failed("cannot list shardlayouts", error))?;
        Ok((clusters.items, layouts.items))
    }

    /// Applies a file. The request has only the fields that the person wrote, so that `althing apply` owns no others.
    pub(crate) async fn apply(&self, file: &str, text: &str) -> Result<Vec<String>, Error> {
        let objects =
            manifest::parse(file, text, &self.namespace).map_err(|complaints| Error::Manifest { complaints })?;
        let documents: Vec<Value> = serde_saphyr::from_multiple(text).map_err(|error| Error::Manifest {
            complaints: vec![format!("{file}: {error}")],
        })?;
        let parameters = PatchParams::apply(FIELD_MANAGER);
        let mut lines = Vec::new();
        for (object, document) in objects.iter().zip(documents) {
            let (resource, name, namespace) = match object {
                Object::Cluster(cluster) => (
                    ApiResource::erase::<RaftCluster>(&()),
                    cluster.name_any(),
                    cluster.namespace(),
                ),
                Object::Layout(layout) => (
                    ApiResource::erase::<ShardLayout>(&()),
                    layout.name_any(),
                    layout.namespace(),
                ),
            };
            let namespace = namespace.as_deref().unwrap_or(&self.namespace);
            let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &resource);
            let what = format!("cannot apply {}", object.reference());
            api.patch(&name, &parameters, &Patch::Apply(&document))
                .await
                .map_err(|error| self.failed(&what, error))?;
            lines.push(format!("{}: {} serverside-applied", self.place, object.reference()));
        }
        Ok(lines)
    }

    /// Sets the size through the scale subresource, as `kubectl scale` does.
    pub(crate) async fn scale(&self, members: bool, name: &str, size: i32) -> Result<String, Error> {
        let patch = Patch::Merge(json!({ "spec": { "replicas": size } }));
        let parameters = PatchParams::default();
        let (reference, outcome) = if members {
            let api: Api<RaftCluster> = self.api();
            (
                format!("raftcluster/{name}"),
                api.patch_scale(name, &parameters, &patch).await,
            )
        } else {
            let api: Api<ShardLayout> = self.api();
            (
                format!("shardlayout/{name}"),
                api.patch_scale(name, &parameters, &patch).await,
            )
        };
        outcome.map_err(|error| self.failed(&format!("cannot scale {reference}"), error))?;
        let note = if members && size == 0 { manifest::STOPS_ALL } else { "" };
        Ok(format!("{}: {reference} scaled to {size}{note}", self.place))
    }

    /// Explains a tenant, or else the cluster: events, and what the status of each object says.
    pub(crate) async fn why(
        &self,
        cluster: &RaftCluster,
        layouts: &[ShardLayout],
        tenant: Option<&ShardLayout>,
    ) -> Result<Vec<String>, Error> {
        let (schedules, restores, migrations) = tokio::join!(self.list(), self.list(), self.list());
        let mut unread = Vec::new();
        let orders = TenantOrders {
            schedules: readable(schedules, &mut unread),
            restores: readable(restores, &mut unread),
            migrations: readable(migrations, &mut unread),
        };
        let mut lines;
        if let Some(layout) = tenant {
            lines = event_lines(self.events("ShardLayout", &layout.name_any()).await?);
            lines.extend(tenant::why(cluster, layout, &orders, Timestamp::now()));
        } else {
            let mut events = self.events("RaftCluster", &cluster.name_any()).await?;
            for layout in layouts {
                events.extend(self.events("ShardLayout", &layout.name_any()).await?);
            }
            lines = why(cluster, layouts, events);
            lines.extend(orders.troubles(&cluster.name_any(), layouts, Timestamp::now()));
        }
        lines.extend(unread);
        Ok(lines)
    }

    async fn list<K>(&self) -> Result<Vec<K>, Error>
    where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
    {
        let listed = self.api::<K>().list(&ListParams::default()).await;
        let what = format!("cannot list {}", K::plural(&()));
        Ok(listed.map_err(|error| self.failed(&what, error))?.items)
    }

    async fn events(&self, kind: &str, name: &str) -> Result<Vec<Event>, Error> {
        let selector = format!("involvedObject.kind={kind},involvedObject.name={name}");
        let events: Api<Event> = self.api();
        let events = events.list(&ListParams::default().fields(&selector)).await;
        let events = events.map_err(|error| self.failed("cannot list events", error))?;
        Ok(events.items)
    }

    /// Reads a Secret.
    pub(crate) async fn secret(&self, name: &str) -> Result<Secret, Error> {
        let secrets: Api<Secret> = self.api();
        let secret = secrets.get(name).await;
        secret.map_err(|error| self.failed(&format!("cannot read secret/{name}"), error))
    }

    /// Creates an object. `kind` is as in `kubectl get KIND`.
    pub(crate) async fn create<K>(&self, kind: &str, object: &K) -> Result<(), Error>
    where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>
            + Clone
            + Serialize
            + DeserializeOwned
            + Debug,
    {
        let objects: Api<K> = self.api();
        let made = objects.create(&PostParams::default(), object).await;
        made.map(drop)
            .map_err(|error| self.failed(&format!("cannot create a {kind}"), error))
    }

    /// Deletes a cluster or a layout.
    pub(crate) async fn delete(&self, cluster: bool, name: &str) -> Result<String, Error> {
        let parameters = DeleteParams::default();
        let (reference, outcome) = if cluster {
            let api: Api<RaftCluster> = self.api();
            (
                format!("raftcluster/{name}"),
                api.delete(name, &parameters).await.map(drop),
            )
        } else {
            let api: Api<ShardLayout> = self.api();
            (
                format!("shardlayout/{name}"),
                api.delete(name, &parameters).await.map(drop),
            )
        };
        outcome.map_err(|error| self.failed(&format!("cannot delete {reference}"), error))?;
        Ok(format!("{}: {reference} deleted", self.place))
    }

    pub(crate) fn failed(&self, what: &str, error: kube::Error) -> Error {
        failed(&self.place, what, error)
    }
}

/// Names the API server. Without a kubeconfig, it is that of the pod in which this program runs.
fn place(context: Option<&str>) -> String {
    context.map_or_else(
        || "in this pod's Kubernetes".to_owned(),
        |context| format!("in Kubernetes, context {context}"),
    )
}

/// A person who may read only some kinds still gets an answer, which says what it lacks.
fn readable<K>(listed: Result<Vec<K>, Error>, unread: &mut Vec<String>) -> Vec<K> {
    listed
        .map_err(|error| unread.push(error.to_string()))
        .unwrap_or_default()
}

/// The newest events, from old to new. Pure.
fn event_lines(mut events: Vec<Event>) -> Vec<String> {
    let moment = |event: &Event| {
        let micro = event.event_time.as_ref().map(|time| time.0);
        micro
            .or(event.last_timestamp.as_ref().map(|time| time.0))
            .unwrap_or_default()
    };
    events.sort_by_key(moment);
    let skipped = events.len().saturating_sub(MAX_EVENTS);
    Vec::from_iter(events.iter().skip(skipped).map(|event| {
        format!(
            "{} {} {}: {}",
            moment(event).strftime("%Y-%m-%d %H:%M:%S"),
            event.type_.as_deref().unwrap_or("Normal"),
            event.reason.as_deref().unwrap_or("-"),
            event.message.as_deref().unwrap_or("-"),
        )
    }))
}

/// The events, then the operator's reasons, so that these stay visible at the end of the output. Pure.
fn why(cluster: &RaftCluster, layouts: &[ShardLayout], events: Vec<Event>) -> Vec<String> {
    let mut lines = event_lines(events);
    lines.extend(tenant::certificate_notice(cluster));
    match &cluster.status {
        None => lines.push(
            "The operator has not looked at it yet; if this stays, see whether it runs: kubectl get deployments -A -l app.kubernetes.io/name=althing-operator".to_owned(),
        ),
        Some(status) => {
            if status.observed_generation != cluster.metadata.generation {
                lines.push("The operator has not seen the newest spec yet; what follows is about an older one.".to_owned());
            }
            lines.extend(status.activity.iter().cloned());
            if status.activity.is_empty() {
                lines.extend(
                    status
                        .conditions
                        .iter()
                        .filter(|condition| condition.type_ == "Ready")
                        .map(|ready| format!("Ready is {} ({}): {}.", ready.status, ready.reason, ready.message)),
                );
            }
        }
    }
    lines.extend(shards::why(layouts));
    lines
}

/// The API server's message, with the next step.
#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "the client's enum, which grows with its releases"
)]
fn failed(place: &str, what: &str, error: kube::Error) -> Error {
    let (message, hint) = match &error {
        kube::Error::Api(status) => {
            let hint = match status.code {
                401 | 403 => "\n  your account may not do this; `kubectl auth can-i` shows what it may",
                404 if status.message.contains("could not find the requested resource") => {
                    "\n  the custom resources are not installed: helm install althing charts/althing"
                }
                404 => "\n  `althing get -A` lists what is there",
                409 => {
                    "\n  another manager owns these fields (such as `kubectl scale`); leave them out of the file, or use `kubectl apply --server-side --force-conflicts`"
                }
                _ => "",
            };
            (status.message.clone(), hint)
        }
        other => (
            other.to_string(),
            "\n  is the API server up, and is this the context you mean (--context)?",
        ),
    };
    Error::Kube {
        place: place.to_owned(),
        what: what.to_owned(),
        message,
        hint,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn cluster(status: Value) -> RaftCluster {
        let text = "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders, generation: 2}\nspec: {members: 3, version: 0.1.0, storage: {size: 1Gi}}\n";
        RaftCluster {
            status: serde_json::from_value(status).unwrap(),
            ..manifest::fixtures::cluster(text)
        }
    }

    fn event(second: u32, reason: &str) -> Event {
        serde_json::from_value(json!({
            "metadata": {"name": reason}, "involvedObject": {},
            "eventTime": format!("2026-01-01T00:00:{second:02}.000000Z"),
            "type": "Normal", "reason": reason, "message": "as it says",
        }))
        .unwrap()
    }

    #[test]
    fn why_tells_the_events_in_order_and_then_the_operators_reasons() {
        let busy = cluster(
            json!({"observedGeneration": 2, "activity": ["Waiting (LearnerBehind): orders-1 lacks 12 entries."]}),
        );
        let settled = cluster(json!({"observedGeneration": 1, "conditions": [
            {"type": "Ready", "status": "True", "reason": "AsDeclared", "message": "all 3 members vote and serve", "lastTransitionTime": "2026-01-01T00:00:00Z"},
        ]}));
        let text = [
            why(&busy, &[], vec![event(2, "Promote"), event(1, "AddLearner")]),
            why(&settled, &[], Vec::new()),
            why(&cluster(Value::Null), &[], Vec::new()),
        ];
        expect![[r#"
            2026-01-01 00:00:01 Normal AddLearner: as it says
            2026-01-01 00:00:02 Normal Promote: as it says
            Waiting (LearnerBehind): orders-1 lacks 12 entries.
            The operator has not seen the newest spec yet; what follows is about an older one.
            Ready is True (AsDeclared): all 3 members vote and serve.
            The operator has not looked at it yet; if this stays, see whether it runs: kubectl get deployments -A -l app.kubernetes.io/name=althing-operator
        "#]].assert_eq(&(text.concat().join("\n") + "\n"));
    }

    #[test]
    fn an_error_names_the_context_that_was_asked() {
        let silent = kube::Error::LinesCodecMaxLineLengthExceeded;
        let error = failed(&place(Some("prod")), "cannot delete raftcluster/orders", silent).to_string();
        assert!(
            error.starts_with("in Kubernetes, context prod: cannot delete raftcluster/orders: "),
            "{error}"
        );
        assert_eq!(place(None), "in this pod's Kubernetes");
    }

    #[test]
    fn only_the_newest_events_are_told() {
        let many: Vec<Event> = (0..60).map(|n| event(n, &format!("R{n}"))).collect();
        let lines = why(&cluster(json!({"observedGeneration": 2})), &[], many);
        assert_eq!(lines.len(), MAX_EVENTS);
        assert!(lines.last().is_some_and(|line| line.contains("R59")));
    }
}
