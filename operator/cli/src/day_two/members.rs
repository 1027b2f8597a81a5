//! Calls the admin API of a cluster's members.
//!
//! In Kubernetes only pods reach the members, so `kubectl port-forward` leads to each of them. It goes through the kubelet,
//! which firewalls and NetworkPolicies let pass. The API server's own proxy connects to pods itself, and often may not.

use std::process::Stdio;
use std::time::Duration;

use althing_admin::conditions::{Conditions, RETRY_PATH};
use althing_admin::disruption::{self, DisruptionReport};
use althing_admin::history::{History, HistoryQuery};
use althing_admin::host_names::{self, HostNames};
use althing_admin::migration::{DEPARTURE_PATH, Departure, DepartureAction};
use althing_admin::tenants::{self, DeletionRequest, TenantList};
use althing_admin::{NodeStatus, Problem, ShardList, TransferLeaderRequest, paths};
use althing_crds::{RaftCluster, names};
use axum::body::{Bytes, to_bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Request, StatusCode};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::client::Body;
use kube::config::Kubeconfig;
use kube::{Client, Config, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::credentials::{Credential, Credentials, has_tls};
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::kv::cause;
use crate::local::ports::Ports;
use crate::show::ON_THIS_MACHINE;

/// How long kubectl may take to lead to a member. It may have to ask a program of the cloud for credentials first.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(20);
/// How long kubectl may take to say why it does not: it ends at once then.
const COMPLAINT_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest complaint of kubectl that is shown, in bytes.
const COMPLAINT_MAX: u64 = 4096;
/// Timeout of a call. A member gives up a change after 5 s and two election timeouts, so its refusal still arrives.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a call for what a member has in memory, while a person waits: a member that hangs is what they are looking for.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// The largest answer. The shard map and the metrics of a full cluster take a few megabytes.
const ANSWER_MAX: usize = 64 << 20;
/// The operator's certificate in the Secret of members, and its key. Members let it change things.
const CERTIFICATE: [&str; 2] = ["operator.crt", "operator.key"];

/// Where a cluster runs.
#[derive(Clone, Copy)]
pub(super) enum Where<'a> {
    Kubernetes(&'a Kubernetes),
    ThisMachine,
}

impl Where<'_> {
    /// As a part of a sentence.
    pub(super) fn place(&self) -> &str {
        match self {
            Where::Kubernetes(kubernetes) => kubernetes.place(),
            Where::ThisMachine => ON_THIS_MACHINE,
        }
    }
}

/// What the members are called for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// To read. With TLS, a reader's certificate will do.
    Read,
    /// To change something. With TLS, this needs a certificate, which the members' Secret has.
    Change,
}

/// A member that can be called.
pub(super) struct Member {
    pub(super) name: String,
    client: Client,
    /// Leads to it until it is dropped.
    _forward: Option<Forward>,
}

/// The members of a cluster.
#[derive(Default)]
pub(super) struct Members {
    /// Those that can be called.
    pub(super) reached: Vec<Member>,
    /// The names of others, with the reason.
    pub(super) missing: Vec<(String, String)>,
}

/// A running `kubectl port-forward`. It ends when this is dropped.
struct Forward {
    _kubectl: Child,
    /// kubectl writes a line for each connection, and ends if the pipe is closed.
    _lines: BufReader<ChildStdout>,
}

/// What is shown to members with TLS, and asked of them.
struct Tls<'a> {
    /// A host name that the certificates of all members have.
    host: &'a str,
    /// Only the Secret of members has their CA. Without it, a member's certificate is not checked: kubectl leads to no other pod.
    credential: Credential<'a>,
}

impl Members {
    /// Finds the members of a cluster. Fails if none can be called.
    pub(super) async fn find(place: Where<'_>, cluster: &RaftCluster, purpose: Purpose) -> Result<Members, Error> {
        let name = cluster.name_any();
        let members = match place {
            Where::Kubernetes(kubernetes) => Members::in_kubernetes(kubernetes, &name, purpose).await?,
            Where::ThisMachine => Members::on_this_machine(cluster),
        };
        if !members.reached.is_empty() {
            return Ok(members);
        }
        match members.missing.first() {
            None => Err(Error::NoMember(name)),
            Some((member, why)) => Err(Error::DayTwo(format!(
                "no member of {name} can be called; {member}: {why}\n  `althing why {name}` says which members run"
            ))),
        }
    }

    /// The same, also if none can be called.
    pub(super) async fn in_kubernetes(
        kubernetes: &Kubernetes,
        cluster: &str,
        purpose: Purpose,
    ) -> Result<Members, Error> {
        let pods = kubernetes.members(cluster).await?;
        let credentials = &Credentials::read(kubernetes, cluster, &pods, purpose).await?;
        let all = pods
            .iter()
            .map(|pod| async move { (pod.name_any(), reach(kubernetes, cluster, pod, credentials).await) });
        let mut members = Members::default();
        for (name, reached) in join_all(all).await {
            match reached {
                Ok(member) => members.reached.push(member),
                Err(why) => members.missing.push((name, why)),
            }
        }
        Ok(members)
    }

    fn on_this_machine(cluster: &RaftCluster) -> Members {
        let mut members = Members::default();
        for member in cluster.status.iter().flat_map(|status| &status.members) {
            let ports = member.node.as_deref().and_then(Ports::of_client);
            let client = ports
                .ok_or_else(|| "it does not run".to_owned())
                .and_then(|ports| client(ports.admin, None));
            match client {
                Ok(client) => members.reached.push(Member {
                    name: member.name.clone(),
                    client,
                    _forward: None,
                }),
                Err(why) => members.missing.push((member.name.clone(), why)),
            }
        }
        members
    }

    /// The statuses of members that answer, each with its member.
    pub(super) async fn statuses(&self) -> Vec<(&Member, NodeStatus)> {
        let asked = self.reached.iter().map(|member| async move {
            let status = member.status().await.ok()?;
            Some((member, status))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}

/// Gives a call up after [`PROMPT_TIMEOUT`].
pub(super) async fn promptly<T>(call: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let answer = timeout(PROMPT_TIMEOUT, call).await;
    answer.unwrap_or_else(|_| Err(format!("no answer within {} s", PROMPT_TIMEOUT.as_secs())))
}

async fn reach(kubernetes: &Kubernetes, cluster: &str, pod: &Pod, credentials: &Credentials) -> Result<Member, String> {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    if phase != Some("Running") {
        return Err(format!("its pod is {}", phase.unwrap_or("new")));
    }
    let name = pod.name_any();
    let host = &names::client_host(cluster, kubernetes.namespace());
    let credential = has_tls(pod).then(|| credentials.for_pod(pod)).transpose()?;
    let tls = credential.map(|credential| Tls { host, credential });
    let (forward, port) = forward(kubernetes, &name).await?;
    Ok(Member {
        client: client(port, tls.as_ref())?,
        name,
        _forward: Some(forward),
    })
}

/// Has kubectl lead to the admin port of a pod. Returns the port on this machine.
async fn forward(kubernetes: &Kubernetes, pod: &str) -> Result<(Forward, u16), String> {
    let mut kubectl = Command::new("kubectl")
        .args(kubernetes.kubectl_flags())
        .args(["port-forward", "--address=127.0.0.1"])
        .args([format!("pod/{pod}"), format!(":{}", names::ADMIN_PORT)])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| {
            format!("cannot start kubectl, which forwards the ports of members: {error}; it must be in PATH")
        })?;
    let mut lines = BufReader::new(kubectl.stdout.take().expect("invariant: stdout is piped"));
    let mut line = String::new();
    let heard = timeout(FORWARD_TIMEOUT, lines.read_line(&mut line)).await;
    if heard.is_err() {
        return Err(format!("kubectl port-forward takes longer than {FORWARD_TIMEOUT:?}"));
    }
    if let Some(port) = forwarded(&line) {
        let forward = Forward {
            _kubectl: kubectl,
            _lines: lines,
        };
        return Ok((forward, port));
    }
    let mut complaint = String::new();
    if let Some(errors) = kubectl.stderr.take() {
        let mut errors = errors.take(COMPLAINT_MAX);
        // What has arrived until then is shown.
        let _ = timeout(COMPLAINT_TIMEOUT, errors.read_to_string(&mut complaint)).await;
    }
    Err(format!("kubectl port-forward has ended: {}", complaint.trim()))
}

/// The port in kubectl's first line: `Forwarding from 127.0.0.1:40123 -> 2381`.
fn forwarded(line: &str) -> Option<u16> {
    let (address, _) = line.strip_prefix("Forwarding from ")?.split_once(" -> ")?;
    address.rsplit_once(':')?.1.parse().ok()
}

/// Makes a client for a port of this machine that leads to a member. It is the client of API servers, which has TLS already.
/// So it gets what a kubeconfig would say.
fn client(port: u16, tls: Option<&Tls<'_>>) -> Result<Client, String> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    // An empty authority keeps the client from reading those of this machine.
    let mut cluster = json!({"server": format!("{scheme}://127.0.0.1:{port}"), "certificate-authority-data": ""});
    let mut user = json!({});
    if let Some(tls) = tls {
        cluster["tls-server-name"] = json!(tls.host);
        match tls.credential {
            Credential::Nothing => cluster["insecure-skip-tls-verify"] = json!(true),
            Credential::Reader(files) => {
                cluster["insecure-skip-tls-verify"] = json!(true);
                user["client-certificate-data"] = entry(files, names::ENTRY_CERTIFICATE)?;
                user["client-key-data"] = entry(files, names::ENTRY_KEY)?;
            }
            Credential::Operator(files) => {
                cluster["certificate-authority-data"] = entry(files, names::ENTRY_AUTHORITIES)?;
                user["client-certificate-data"] = entry(files, CERTIFICATE[0])?;
                user["client-key-data"] = entry(files, CERTIFICATE[1])?;
            }
        }
    }
    let name = "member";
    let kubeconfig = json!({
        "current-context": name,
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": name, "user": user}],
    });
    let kubeconfig: Kubeconfig = serde_json::from_value(kubeconfig).map_err(|error| error.to_string())?;
    let mut config = Config::try_from(kubeconfig).map_err(|error| cause(&error))?;
    // The port is on this machine, whatever proxy leads elsewhere.
    config.proxy_url = None;
    // A member's refusal is shown, and not tried again.
    config.default_retry = false;
    Client::try_from(config).map_err(|error| cause(&error))
}

/// An entry of a Secret in base64, as the API server and kubeconfigs write it.
fn entry(secret: &Secret, name: &str) -> Result<Value, String> {
    let found = secret.data.as_ref().and_then(|data| data.get(name));
    let missing = || format!("Secret {} has no {name}", secret.name_any());
    found.map(|bytes| json!(bytes)).ok_or_else(missing)
}

impl Member {
    /// Reaches the member in a pod, to read.
    pub(super) async fn in_pod(kubernetes: &Kubernetes, cluster: &str, pod: &Pod) -> Result<Member, String> {
        let credentials = Credentials::read(kubernetes, cluster, std::slice::from_ref(pod), Purpose::Read).await;
        reach(
            kubernetes,
            cluster,
            pod,
            &credentials.map_err(|error| error.to_string())?,
        )
        .await
    }

    /// Asks whether any member may stop, or lose its volume.
    pub(super) async fn disruption(&self, member: &str) -> Result<DisruptionReport, String> {
        parsed(&self.read(&disruption::PATH.replace("{id}", member)).await?)
    }

    /// Reads the member's status.
    pub(super) async fn status(&self) -> Result<NodeStatus, String> {
        parsed(&self.read(paths::STATUS).await?)
    }

    /// Reads what the member remembers of a time.
    pub(super) async fn history(&self, query: &HistoryQuery) -> Result<History, String> {
        parsed(&self.read(&query.path()).await?)
    }

    /// Reads a path of the admin API, such as the metrics.
    pub(super) async fn read(&self, path: &str) -> Result<Bytes, String> {
        self.call(Method::GET, path, Vec::new()).await
    }

    /// Has another member lead a shard that this one leads. Returns the id of the new leader, if the member knows it.
    pub(super) async fn transfer(&self, shard: u64, to: Option<String>) -> Result<Option<String>, String> {
        let path = paths::TRANSFER_LEADER.replace("{id}", &shard.to_string());
        let request = serde_json::to_vec(&TransferLeaderRequest { to }).map_err(|error| error.to_string())?;
        let shards: ShardList = parsed(&self.call(Method::POST, &path, request).await?)?;
        let moved = shards.shards.into_iter().find(|status| status.id == shard);
        Ok(moved.and_then(|status| status.leader))
    }

    pub(super) async fn retry(&self, shard: u64) -> Result<Conditions, String> {
        let path = RETRY_PATH.replace("{id}", &shard.to_string());
        parsed(&self.call(Method::POST, &path, Vec::new()).await?)
    }

    pub(super) async fn host_names(&self) -> Result<HostNames, String> {
        parsed(&self.read(host_names::PATH).await?)
    }

    pub(super) async fn tenants(&self) -> Result<TenantList, String> {
        parsed(&self.read(tenants::LIST_PATH).await?)
    }

    /// Deletes a tenant without a grace period.
    pub(super) async fn purge(&self, uid: &str) -> Result<(), String> {
        let request = serde_json::to_vec(&DeletionRequest::default()).map_err(|error| error.to_string())?;
        self.call(Method::PUT, &tenants::DELETION_PATH.replace("{uid}", uid), request)
            .await
            .map(drop)
    }

    pub(super) async fn forget(&self, left: &Departure) -> Result<(), String> {
        let request =
            serde_json::to_vec(&DepartureAction::Forget(left.operation)).map_err(|error| error.to_string())?;
        self.call(Method::POST, &DEPARTURE_PATH.replace("{name}", &left.keyspace), request)
            .await
            .map(drop)
    }

    async fn call(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Bytes, String> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(CONTENT_TYPE, "application/json")
            .body(Body::from(body))
            .map_err(|error| error.to_string())?;
        let (status, body) = exchange(&self.client, request, CALL_TIMEOUT).await?;
        if status.is_success() {
            return Ok(body);
        }
        match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) => Err(problem.message),
            Err(_) => Err(format!("it answers {status}")),
        }
    }
}

/// Sends a request, and reads the whole answer.
pub(super) async fn exchange(
    client: &Client,
    request: Request<Body>,
    longest: Duration,
) -> Result<(StatusCode, Bytes), String> {
    let exchange = async {
        let answer = client.send(request).await.map_err(|error| cause(&error))?;
        let status = answer.status();
        let body = to_bytes(axum::body::Body::new(answer.into_body()), ANSWER_MAX).await;
        Ok::<_, String>((status, body.map_err(|error| cause(&error))?))
    };
    let answer = timeout(longest, exchange).await;
    answer.map_err(|_| format!("it takes longer than {longest:?} to answer"))?
}

fn parsed<T: DeserializeOwned>(answer: &[u8]) -> Result<T, String> {
    serde_json::from_slice(answer).map_err(|error| format!("its answer cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_is_in_the_first_line_of_kubectl() {
        for (line, port) in [
            ("Forwarding from 127.0.0.1:40123 -> 2381\n", Some(40_123)),
            ("Forwarding from [::1]:40123 -> 2381\n", Some(40_123)),
            ("Handling connection for 40123\n", None),
            ("", None),
        ] {
            assert_eq!(forwarded(line), port, "{line}");
        }
    }

    #[test]
    fn the_operators_certificate_has_the_name_that_the_operator_gives_it() {
        assert_eq!(names::certificate_entries("operator"), CERTIFICATE);
    }

    #[tokio::test]
    async fn a_secret_without_a_certificate_is_named() {
        let secret: Secret = serde_json::from_value(json!({
            "metadata": {"name": "orders-members"}, "data": {"ca.crt": ""}
        }))
        .unwrap();
        let tls = Tls {
            host: "orders.shop.svc",
            credential: Credential::Operator(&secret),
        };
        let refused = client(1, Some(&tls)).map(drop).unwrap_err();
        assert_eq!(refused, "Secret orders-members has no operator.crt");
        let unchecked = Tls {
            credential: Credential::Nothing,
            ..tls
        };
        assert!(client(1, Some(&unchecked)).is_ok() && client(1, None).is_ok());
    }
}
