//! Calls the admin API of a cluster's members.
//!
//! In Kubernetes only pods reach the members, so `kubectl port-forward` leads to each of them. It goes through the kubelet,
//! which firewalls and NetworkPolicies let pass. The API server's own proxy connects to pods itself, and often may not.

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use althing_admin::NodeStatus;
use althing_admin::client::{AdminClient, AdminConnector, AdminError};
use althing_admin::http::describe;
use althing_crds::{RaftCluster, names};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use reqwest::{Certificate, ClientBuilder, Identity};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::credentials::{Credential, Credentials, has_tls};
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::local::ports::Ports;
use crate::show::ON_THIS_MACHINE;

/// How long kubectl may take to lead to a member. It may have to ask a program of the cloud for credentials first.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(20);
/// How long kubectl may take to say why it does not: it ends at once then.
const COMPLAINT_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest complaint of kubectl that is shown, in bytes.
const COMPLAINT_MAX: u64 = 4096;
/// Timeout of a call for what a member has in memory, while a person waits: a member that hangs is what they are looking for.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(4);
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
    pub(super) admin: AdminClient,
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
            Some((member, why)) => Err(Error::Maintenance(format!(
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
                    admin: client,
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
            let status = member.admin.status().await.ok()?;
            Some((member, status))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}

/// Gives a call up after [`PROMPT_TIMEOUT`].
pub(super) async fn promptly<T>(call: impl Future<Output = Result<T, AdminError>>) -> Result<T, String> {
    let answer = timeout(PROMPT_TIMEOUT, async { call.await.map_err(AdminError::cause) }).await;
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
        admin: client(port, tls.as_ref())?,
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

/// Makes a client for a port of this machine that leads to a member.
fn client(port: u16, tls: Option<&Tls<'_>>) -> Result<AdminClient, String> {
    let Some(tls) = tls else {
        return AdminClient::new(&format!("http://127.0.0.1:{port}")).map_err(AdminError::cause);
    };
    let unusable = |error: reqwest::Error| format!("its certificates cannot be used: {}", describe(error));
    let identity = |files, [certificate, key]: [&str; 2]| {
        let pem = [entry(files, certificate)?, b"\n", entry(files, key)?].concat();
        Identity::from_pem(&pem).map_err(unusable)
    };
    let (identity, authorities) = match tls.credential {
        Credential::Nothing => (None, None),
        Credential::Reader(files) => (
            Some(identity(files, [names::ENTRY_CERTIFICATE, names::ENTRY_KEY])?),
            None,
        ),
        Credential::Operator(files) => {
            let authorities =
                Certificate::from_pem_bundle(entry(files, names::ENTRY_AUTHORITIES)?).map_err(unusable)?;
            (Some(identity(files, CERTIFICATE)?), Some(authorities))
        }
    };
    let connector = AdminConnector::new(|builder| {
        let builder = builder
            .resolve(tls.host, (Ipv4Addr::LOCALHOST, port).into())
            .http1_only();
        let builder = identity.into_iter().fold(builder, ClientBuilder::identity);
        match authorities {
            Some(authorities) => builder.tls_certs_only(authorities),
            None => builder.tls_danger_accept_invalid_certs(true),
        }
    })?;
    Ok(connector.at(&format!("https://{}:{port}", tls.host)))
}

fn entry<'a>(secret: &'a Secret, name: &str) -> Result<&'a [u8], String> {
    let found = secret.data.as_ref().and_then(|data| data.get(name));
    let missing = || format!("Secret {} has no {name}", secret.name_any());
    found.map(|bytes| &bytes.0[..]).ok_or_else(missing)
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
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
