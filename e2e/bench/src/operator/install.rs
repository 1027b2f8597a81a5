//! Installs the operator where there is only a kube-apiserver: its definitions, its user and its process.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use althing_harness::apiserver::server::{Files, Server};
use althing_harness::background::{Background, bound};
use althing_harness::certificates;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::http::call;
use althing_harness::paths;
use althing_harness::ports::free_addresses;
use bytes::Bytes;
use hyper::Method;
use serde_json::json;
use tokio::runtime::Runtime;

use super::super::scrape::Scrape;

/// The operator's user: the service account that it has in a real installation.
pub(super) const USER: &str = "system:serviceaccount:althing-system:althing-operator";
/// The token by which the apiserver knows that user.
const TOKEN: &str = "althing-operator";
/// The folder of the definitions in the checkout. Their files have the names of the resources.
const DEFINITIONS: &str = "charts/althing/definitions";
/// The path of all resources of ours.
pub(crate) const RESOURCES: &str = "/apis/althing.dev/v1alpha1";
/// Time limit until the definitions are served, and until the operator leads. Both take seconds.
const START_LIMIT: Duration = Duration::from_secs(60);

/// The operator's line in a token file: the token, the user with its id, and its groups.
pub(crate) fn user() -> String {
    format!("{TOKEN},{USER},operator,system:serviceaccounts\n")
}

/// Creates the definitions, and waits until the server serves their resources.
pub(crate) fn define(server: &Server, runtime: &Runtime) -> Result<()> {
    let created = runtime.block_on(create(&server.client));
    let resources = created.map_err(|why| server.blame(&why))?;
    wait_until("the definitions are served", START_LIMIT, || {
        runtime.block_on(are_served(&server.client, &resources))
    })
}

/// Creates the definitions, and returns the names of their resources.
async fn create(client: &Client) -> Answer<Vec<String>> {
    let folder = paths::checkout().join(DEFINITIONS);
    let unread = |error: std::io::Error| format!("{}: {error}", folder.display());
    let mut resources = Vec::new();
    for entry in fs::read_dir(&folder).map_err(unread)? {
        let path = entry.map_err(unread)?.path();
        let definition = fs::read(&path).map_err(unread)?;
        client
            .call_with(
                Method::POST,
                "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
                "application/yaml",
                definition.into(),
            )
            .await?;
        resources.extend(path.file_stem().map(|name| name.to_string_lossy().into_owned()));
    }
    Ok(resources)
}

async fn are_served(client: &Client, resources: &[String]) -> Answer<()> {
    for resource in resources {
        let path = format!("{RESOURCES}/{resource}?limit=1");
        client.call(Method::GET, &path, Bytes::new()).await?;
    }
    Ok(())
}

/// Writes the kubeconfig of the operator's user, and returns its path.
pub(crate) fn kubeconfig(files: &Files, url: &str) -> Result<PathBuf> {
    // JSON is valid YAML, so this is a valid kubeconfig.
    let text = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "bench", "cluster": {
            "server": url, "certificate-authority": files.path("ca.crt"),
        }}],
        "users": [{"name": "operator", "user": {"token": TOKEN}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "operator"}}],
        "current-context": "bench",
    });
    let path = files.path("kubeconfig");
    certificates::write(&path, &text.to_string())?;
    Ok(path)
}

/// The operator's process. It is killed on drop, and when the thread ends that has started it.
pub(crate) struct Operator {
    pub(crate) process: Background,
    /// Where it serves its metrics.
    pub(crate) address: SocketAddr,
}

impl Operator {
    /// Starts it with its log in `folder`, and waits until it leads.
    pub(crate) fn start(program: &Path, kubeconfig: &Path, folder: &Path) -> Result<Self> {
        let [address, ..] = free_addresses(Ipv4Addr::LOCALHOST)?;
        // Without the variables of this process, such as a proxy or the operator's own settings.
        let mut command = bound();
        command
            .args(["env", "-i"])
            .arg(format!("KUBECONFIG={}", kubeconfig.display()))
            .arg(program)
            .arg(format!("--listen={address}"));
        let operator = Self {
            process: Background::start(&mut command, &folder.join("operator.log"))?,
            address,
        };
        let leads = wait_until("the operator leads", START_LIMIT, || {
            let leads = operator.metrics()?.get("althing_operator_leader") > 0.0;
            leads.then_some(()).ok_or_else(|| "it does not".to_owned())
        });
        leads.map_err(|error| operator.blame(&error.to_string()))?;
        Ok(operator)
    }

    pub(super) fn metrics(&self) -> Answer<Scrape> {
        call("GET", self.address, "/metrics", "").map(|page| Scrape::parse(&page))
    }

    /// An error with the end of its log.
    pub(super) fn blame(&self, what: &str) -> Error {
        self.process.blame("the operator", what)
    }
}
