//! A stand-in for Kubernetes' scheduler and kubelets: each new pod gets a node, and runs at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use super::members::{Members, Place};

/// Pods that do not run yet. The apiserver answers from its cache.
const PENDING: &str = "/api/v1/pods?fieldSelector=status.phase%3DPending&resourceVersion=0";
/// The type of a body that changes some fields.
const MERGE: &str = "application/merge-patch+json";
/// Time between two lists of new pods. Real kubelets need seconds to start a container.
const POLL: Duration = Duration::from_millis(500);
/// Pods that start at the same time.
const STARTS: usize = 16;

#[derive(Deserialize)]
struct Pods {
    items: Vec<Pod>,
}

#[derive(Deserialize)]
struct Pod {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
    namespace: String,
    uid: String,
}

#[derive(Deserialize)]
struct Spec {
    containers: Vec<Container>,
}

#[derive(Deserialize)]
struct Container {
    name: String,
    image: String,
}

pub(super) struct Nodes<'a> {
    client: &'a Client,
    members: Arc<Members>,
    /// Pods that were started, by uid.
    pods: BTreeSet<String>,
    /// Members that were started.
    places: BTreeSet<Place>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self {
            client,
            members: Arc::default(),
            pods: BTreeSet::new(),
            places: BTreeSet::new(),
        }
    }

    /// Starts pods until something fails, and returns what did.
    pub(super) async fn run(mut self) -> String {
        loop {
            if let Err(why) = self.start_pending().await {
                return why;
            }
            sleep(POLL).await;
        }
    }

    /// Starts the pods that do not run yet.
    async fn start_pending(&mut self) -> Answer<()> {
        let pods: Pods = self.client.get(PENDING).await?;
        let mut new = Vec::new();
        for pod in pods.items {
            // The cache may be old.
            if !self.pods.insert(pod.metadata.uid.clone()) {
                continue;
            }
            let name = &pod.metadata.name;
            let place = Place::named(name).ok_or_else(|| format!("pod {name} is no member"))?;
            if self.places.insert(place) {
                let started = self.members.start(place).await;
                started.map_err(|error| format!("{name} cannot listen at {}: {error}", place.address()))?;
            }
            new.push((pod, place));
        }
        let starts = new.iter().map(|(pod, place)| self.start(pod, *place));
        stream::iter(starts)
            .buffer_unordered(STARTS)
            .try_collect::<Vec<()>>()
            .await
            .map(drop)
    }

    /// Gives the pod its node, and says that all its containers run.
    async fn start(&self, pod: &Pod, place: Place) -> Answer<()> {
        let Metadata { name, namespace, .. } = &pod.metadata;
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
        let binding = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": name},
            "target": {"apiVersion": "v1", "kind": "Node", "name": place.node()},
        });
        let binding = binding.to_string().into();
        self.client
            .call(Method::POST, &format!("{path}/binding"), binding)
            .await?;
        let containers = pod.spec.containers.iter().map(|container| {
            json!({
                "name": container.name, "image": container.image, "imageID": container.image, "ready": true,
                "restartCount": 0, "state": {"running": {}},
            })
        });
        let address = place.address().to_string();
        let status = json!({"status": {
            "phase": "Running",
            "podIP": address,
            "podIPs": [{"ip": address}],
            "conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "True"}],
            "containerStatuses": containers.collect::<Vec<_>>(),
        }});
        let status = status.to_string().into();
        self.client
            .call_with(Method::PATCH, &format!("{path}/status"), MERGE, status)
            .await
            .map(drop)
    }
}
