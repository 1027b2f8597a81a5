//! A stand-in for Kubernetes' scheduler and kubelets: each new pod gets a node, and runs at once. Of all Jobs, only agents get a pod.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use data_encoding::BASE64;
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

use super::members::{Members, Place};

/// Pods that do not run yet. The apiserver answers from its cache.
const PENDING: &str = "/api/v1/pods?fieldSelector=status.phase%3DPending&resourceVersion=0";
const JOBS: &str = "/apis/batch/v1/jobs?resourceVersion=0";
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
struct Jobs {
    items: Vec<Job>,
}

#[derive(Deserialize)]
struct Job {
    metadata: Metadata,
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
    #[serde(default)]
    volumes: Vec<Value>,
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
    /// The Jobs that have got a pod, by name.
    agents: BTreeSet<String>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self {
            client,
            members: Arc::default(),
            pods: BTreeSet::new(),
            places: BTreeSet::new(),
            agents: BTreeSet::new(),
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
        self.create_agents().await?;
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
                let started = self.members.start(place, self.tls(&pod).await?).await;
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

    /// An agent keeps its first pod, also when the operator replaces its Job.
    async fn create_agents(&mut self) -> Answer<()> {
        let jobs: Jobs = self.client.get(JOBS).await?;
        for Metadata { name, namespace, .. } in jobs.items.into_iter().map(|job| job.metadata) {
            if Place::named(&name).is_some_and(Place::is_agent) && self.agents.insert(name.clone()) {
                let account = name.trim_end_matches("-agent");
                let pod = json!({
                    "metadata": {"name": name, "labels": {"batch.kubernetes.io/job-name": name}},
                    "spec": {"serviceAccountName": account, "containers": [{"name": "agent", "image": "althing"}]},
                });
                let pods = format!("/api/v1/namespaces/{namespace}/pods");
                self.client.call(Method::POST, &pods, pod.to_string().into()).await?;
            }
        }
        Ok(())
    }

    /// With the certificate that the pod mounts, if it has one.
    async fn tls(&self, pod: &Pod) -> Answer<Option<TlsAcceptor>> {
        let entry = |secret: &Value, file: &str| {
            let item = secret["items"].as_array()?.iter().find(|item| item["path"] == file)?;
            Some(item["key"].as_str()?.to_owned())
        };
        let mounted = pod
            .spec
            .volumes
            .iter()
            .map(|volume| &volume["secret"])
            .find_map(|secret| {
                Some((
                    secret["secretName"].as_str()?,
                    [entry(secret, "tls.crt")?, entry(secret, "tls.key")?],
                ))
            });
        let Some((name, entries)) = mounted else {
            return Ok(None);
        };
        let path = format!("/api/v1/namespaces/{}/secrets/{name}", pod.metadata.namespace);
        let secret: Value = self.client.get(&path).await?;
        let config = || -> Result<ServerConfig, Box<dyn std::error::Error>> {
            let [chain, key] =
                entries.map(|entry| BASE64.decode(secret["data"][entry].as_str().unwrap_or("").as_bytes()));
            let chain = CertificateDer::pem_slice_iter(&chain?).collect::<Result<_, _>>()?;
            #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
            let builder = ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
            let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
            Ok(builder.with_single_cert(chain, PrivateKeyDer::from_pem_slice(&key?)?)?)
        };
        let config = config().map_err(|error| format!("Secret {name}: {error}"))?;
        Ok(Some(Arc::new(config).into()))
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
