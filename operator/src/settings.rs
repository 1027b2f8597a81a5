//! The operator's settings, from flags and environment variables.

use std::net::SocketAddr;

use althing_crds::{PodTemplate, PullPolicy, ValidatedCluster};
use clap::{ArgAction, Parser, ValueEnum};
use k8s_openapi::api::core::v1::PodSpec;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;

/// Keeps Althing clusters as declared.
#[derive(Clone, Debug, Parser)]
#[command(name = "althing-operator", version)]
pub(crate) struct Settings {
    /// Watch these namespaces only, separated by commas; empty: all of them.
    #[arg(long, env = "WATCH_NAMESPACE", default_value = "", value_delimiter = ',')]
    pub(crate) watch_namespace: Vec<String>,
    /// This replica's identity in leader election.
    #[arg(long, env = "POD_NAME", default_value = "althing-operator")]
    pub(crate) pod_name: String,
    /// Namespace of the Lease for leader election.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub(crate) pod_namespace: String,
    /// Name of that Lease.
    #[arg(long, env = "ALTHING_LEASE_NAME", default_value = "althing-operator")]
    pub(crate) lease_name: String,
    /// The members' image without tag; `{version}` in it is replaced by spec.version, otherwise that is the tag.
    #[arg(long, env = "ALTHING_NODE_IMAGE", default_value = "localhost/althing-node")]
    pub(crate) node_image: String,
    /// Digests that pin tags of the members' image, separated by commas: `0.2.0=sha256:...`.
    #[arg(long, env = "ALTHING_NODE_IMAGE_DIGESTS", value_delimiter = ',', value_parser = digest)]
    pub(crate) node_image_digests: Vec<(String, String)>,
    /// Pull policy of the members' image.
    #[arg(long, env = "ALTHING_NODE_IMAGE_PULL_POLICY", default_value = "IfNotPresent", value_parser = pull_policy)]
    pub(crate) node_image_pull_policy: PullPolicy,
    /// Image pull Secrets for the members' image, separated by commas; they must be in the namespace of each cluster.
    #[arg(long, env = "ALTHING_NODE_IMAGE_PULL_SECRETS", value_delimiter = ',')]
    pub(crate) node_image_pull_secrets: Vec<String>,
    /// The CLI image for backup and restore Jobs, with its tag. It uses the pull Secrets and pull policy of the
    /// members' image.
    #[arg(long, env = "ALTHING_CLI_IMAGE", default_value = concat!("localhost/althing:", env!("CARGO_PKG_VERSION")))]
    pub(crate) cli_image: String,
    /// The user of members' processes: fixed (65532), assigned by the platform as on OpenShift, or auto to find out.
    #[arg(long, env = "ALTHING_MEMBER_USER", default_value = "auto")]
    pub(crate) member_user: MemberUser,
    /// Pods that may reach the members' admin port, as peers of a NetworkPolicy in JSON; none: no such policies are made.
    #[arg(long, env = "ALTHING_ADMIN_PEERS", default_value = "[]", value_parser = admin_peers)]
    pub(crate) admin_peers: AdminPeers,
    /// Whether these policies open the client ports to all pods; if not, other policies name the clients.
    #[arg(long, env = "ALTHING_OPEN_CLIENT_PORTS", default_value_t = true, action = ArgAction::Set)]
    pub(crate) open_client_ports: bool,
    /// Whether these policies list ports one by one, for network plugins that ignore ranges.
    #[arg(long, env = "ALTHING_SINGLE_PORTS", default_value_t = false, action = ArgAction::Set)]
    pub(crate) single_ports: bool,
    /// Whether a RaftCluster may patch its members' pod spec, and so run any container.
    #[arg(long, env = "ALTHING_ALLOW_POD_SPEC", default_value_t = true, action = ArgAction::Set)]
    pub(crate) allow_pod_spec: bool,
    /// Serves /healthz, /readyz and /metrics.
    #[arg(long, env = "ALTHING_LISTEN", default_value = "0.0.0.0:8080")]
    pub(crate) listen: SocketAddr,
    /// Log format.
    #[arg(long, env = "ALTHING_LOG_FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AdminPeers(pub(crate) Vec<NetworkPolicyPeer>);

fn admin_peers(text: &str) -> Result<AdminPeers, String> {
    serde_json::from_str(text).map(AdminPeers).map_err(|error| {
        format!("{error}; write a list such as [{{\"podSelector\": {{\"matchLabels\": {{\"app\": \"prometheus\"}}}}}}]")
    })
}

/// The user of the members' processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum MemberUser {
    /// Assigned if the platform assigns users, else fixed.
    Auto,
    /// The image's user. Pods name it, so that their volumes belong to it.
    Fixed,
    /// The platform's user. Pods name none.
    Assigned,
}

/// How logs are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable.
    Text,
    /// One JSON object per line.
    Json,
}

fn pull_policy(text: &str) -> Result<PullPolicy, String> {
    match text {
        "Always" => Ok(PullPolicy::Always),
        "IfNotPresent" => Ok(PullPolicy::IfNotPresent),
        "Never" => Ok(PullPolicy::Never),
        other => Err(format!(
            "`{other}` is not a pull policy; write Always, IfNotPresent or Never"
        )),
    }
}

fn digest(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((tag, digest)) if !tag.is_empty() && digest.starts_with("sha256:") => Ok((tag.into(), digest.into())),
        _ => Err(format!("`{text}` pins no tag; write it as 0.2.0=sha256:...")),
    }
}

/// The image of a cluster's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeImage {
    pub(crate) reference: String,
    pub(crate) pull_policy: PullPolicy,
    /// Secrets for the registry, for every cluster.
    pub(crate) pull_secrets: Vec<String>,
    /// The user of the process.
    pub(crate) user: MemberUser,
}

/// The pods that may connect to members, if the network enforces policies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access<'a> {
    /// Pods that may connect to the admin port. If there are none, no policy is created.
    pub(crate) admins: &'a [NetworkPolicyPeer],
    /// Whether all pods may connect to the client ports. Policies add up, so this would open what another policy
    /// closes.
    pub(crate) clients: bool,
    /// Whether the network ignores ranges of ports.
    pub(crate) single_ports: bool,
}

impl Settings {
    pub(crate) fn access(&self) -> Access<'_> {
        Access {
            admins: &self.admin_peers.0,
            clients: self.open_client_ports,
            single_ports: self.single_ports,
        }
    }

    /// The scope of each watch: a namespace, or all of them (`None`). Each named namespace has its own watch, because a
    /// watch of all needs rights in all.
    pub(crate) fn scopes(&self) -> Vec<Option<&str>> {
        let named = self.watch_namespace.iter().filter(|name| !name.is_empty());
        let scopes: Vec<_> = named.map(|name| Some(name.as_str())).collect();
        if scopes.is_empty() { vec![None] } else { scopes }
    }

    /// Whether a scope has this namespace.
    pub(crate) fn watches(&self, namespace: &str) -> bool {
        self.scopes()
            .iter()
            .any(|scope| scope.is_none_or(|scope| scope == namespace))
    }

    /// The name of this installation: its Lease, as `namespace/name`. All replicas share it.
    pub(crate) fn installation(&self) -> String {
        format!("{}/{}", self.pod_namespace, self.lease_name)
    }

    /// The cluster without the fields that this installation does not allow.
    pub(crate) fn restricted(&self, cluster: ValidatedCluster) -> ValidatedCluster {
        if self.allow_pod_spec {
            return cluster;
        }
        ValidatedCluster {
            pod_template: PodTemplate {
                spec: None,
                ..cluster.pod_template
            },
            pod_overlay: PodSpec::default(),
            ..cluster
        }
    }

    /// The image of this cluster's members. The cluster's own settings come first.
    pub(crate) fn image_of(&self, cluster: &ValidatedCluster) -> NodeImage {
        let tag = cluster.image.tag.as_ref().unwrap_or(&cluster.version);
        let reference = match &cluster.image.repository {
            Some(repository) => format!("{repository}:{tag}"),
            None => self.pinned(tag),
        };
        NodeImage {
            reference,
            pull_policy: cluster.image.pull_policy.unwrap_or(self.node_image_pull_policy),
            pull_secrets: self.node_image_pull_secrets.clone(),
            user: self.member_user,
        }
    }

    /// The default image for a tag.
    fn pinned(&self, tag: &str) -> String {
        let reference = if self.node_image.contains("{version}") {
            self.node_image.replace("{version}", tag)
        } else {
            format!("{}:{tag}", self.node_image)
        };
        match self.node_image_digests.iter().find(|(pinned, _)| pinned == tag) {
            Some((_, digest)) => format!("{reference}@{digest}"),
            None => reference,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::valid;
    use serde_json::json;

    fn settings(arguments: &[&str]) -> Settings {
        Settings::parse_from([&["althing-operator"], arguments].concat())
    }

    #[test]
    fn namespaces_are_watched_one_by_one_or_all_at_once() {
        assert_eq!(settings(&[]).scopes(), [None]);
        assert_eq!(settings(&["--watch-namespace="]).scopes(), [None]);
        assert_eq!(
            settings(&["--watch-namespace=shop,billing"]).scopes(),
            [Some("shop"), Some("billing")]
        );
    }

    #[test]
    fn a_digest_pins_its_tag_of_the_operators_own_image_only() {
        let pinned = settings(&[
            "--node-image=r/n",
            "--node-image-digests=0.1.0=sha256:aa,0.2.0=sha256:bb",
        ]);
        let image = |more: serde_json::Value| {
            let mut spec = json!({"members": 3, "version": "0.2.0", "storage": {"size": "1Gi"}});
            spec["image"] = more;
            pinned.image_of(&valid(spec)).reference
        };
        assert_eq!(image(json!({})), "r/n:0.2.0@sha256:bb");
        assert_eq!(image(json!({"tag": "0.3.0"})), "r/n:0.3.0");
        assert_eq!(image(json!({"repository": "own/n"})), "own/n:0.2.0");
        let refused = Settings::try_parse_from(["althing-operator", "--node-image-digests=sha256:aa"]);
        assert!(refused.unwrap_err().to_string().contains("write it as 0.2.0=sha256:"));
    }
}
