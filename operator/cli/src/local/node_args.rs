//! Builds the command line of a local member. Pure.

use std::path::{Path, PathBuf};

use althing_crds::{AutoCompaction, ValidatedCluster};

use super::layout::MemberKey;
use super::ports::Ports;

/// The node program, and its build.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    /// Changes with every build of the program, so that its members restart.
    pub(crate) build: String,
}

/// The arguments of `althing-node`, whose flags are its contract (see `node`). `peers` are the present addresses of the
/// other members: after all ports have changed, the members could not find each other.
pub(crate) fn node_args(
    cluster: &ValidatedCluster,
    member: &MemberKey,
    ports: Ports,
    peers: &[String],
    volume: &Path,
) -> Vec<String> {
    let listen = |port: u16| format!("127.0.0.1:{port}");
    let mut args = vec!["run".to_owned()];
    let mut flag = |name: &str, value: String| args.extend([format!("--{name}"), value]);
    flag("name", member.node_name());
    flag("data-dir", volume.display().to_string());
    flag("client-addr", listen(ports.client));
    flag("peer-addr", listen(ports.peer));
    flag("admin-addr", listen(ports.admin));
    flag("advertise-client", ports.client_url());
    flag("advertise-peer", ports.peer_address());
    flag("advertise-admin", ports.admin_url());
    // The member's own admin page follows keys at the client port.
    flag(
        "cors",
        format!("{},http://localhost:{}", ports.admin_url(), ports.admin),
    );
    if !cluster.host_names.is_empty() {
        flag("host-names", cluster.host_names.join(","));
    }
    if !peers.is_empty() {
        flag("initial-peers", peers.join(","));
    }
    for (name, value) in cluster.auto_compaction.iter().flat_map(AutoCompaction::settings) {
        flag(&name.replace('_', "-"), value);
    }
    for (name, value) in cluster.limits.settings() {
        flag(&name.replace('_', "-"), value.to_string());
    }
    if let Some(otlp) = &cluster.telemetry.otlp {
        flag("otlp-endpoint", otlp.endpoint.clone());
        flag("trace-sample-ratio", cluster.telemetry.sample_ratio.to_string());
    }
    args
}

/// What a member gets beside the supervisor's environment. One machine has no Secrets.
pub(crate) fn node_variables(cluster: &ValidatedCluster) -> Vec<(&'static str, &'static str)> {
    cluster
        .telemetry
        .otlp
        .iter()
        .filter_map(|otlp| otlp.protocol_variable())
        .collect()
}

/// The part of the declaration that needs a restart, as plain text that is only compared. `podTemplate`, `image` and
/// `storage` have no effect on one machine.
pub(crate) fn workload_hash(cluster: &ValidatedCluster, program: &Program) -> String {
    let otlp = cluster
        .telemetry
        .otlp
        .as_ref()
        .map(|otlp| format!("{} {}", otlp.endpoint, cluster.telemetry.sample_ratio));
    let mut text = format!(
        "version {}, program {}, otlp {}",
        cluster.version,
        program.build,
        otlp.as_deref().unwrap_or("none")
    );
    for (name, value) in cluster.auto_compaction.iter().flat_map(AutoCompaction::settings) {
        text.push_str(&format!(", {name} {value}"));
    }
    for (name, value) in cluster.limits.settings() {
        text.push_str(&format!(", {name} {value}"));
    }
    for (name, value) in node_variables(cluster) {
        text.push_str(&format!(", {name} {value}"));
    }
    for name in &cluster.host_names {
        text.push_str(&format!(", host {name}"));
    }
    if let Some(at) = &cluster.restarted_at {
        text.push_str(&format!(", restarted {at}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use althing_plan::model::Ordinal;
    use expect_test::expect;

    use super::super::layout::ClusterKey;
    use super::*;
    use crate::manifest;

    fn cluster(telemetry: &str) -> ValidatedCluster {
        let text = format!(
            "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: orders}}\nspec: {{members: 3, version: 0.1.0, storage: {{size: 1Gi}}, telemetry: {telemetry}}}\n"
        );
        ValidatedCluster::try_from(&manifest::fixtures::cluster(&text)).unwrap()
    }

    #[test]
    fn a_node_listens_on_the_loopback_address_only_and_says_so_to_its_peers() {
        let member = MemberKey {
            cluster: ClusterKey::new("default", "orders"),
            ordinal: Ordinal(1),
        };
        let ports = Ports {
            client: 2389,
            peer: 2390,
            admin: 2391,
        };
        let with = cluster("{otlp: {endpoint: 'http://127.0.0.1:4317'}, sampleRatio: 0.5}");
        let args = node_args(
            &with,
            &member,
            ports,
            &["127.0.0.1:2380".to_owned()],
            Path::new("/state/volume"),
        );
        expect![[r#"
            run
            --name orders-1
            --data-dir /state/volume
            --client-addr 127.0.0.1:2389
            --peer-addr 127.0.0.1:2390
            --admin-addr 127.0.0.1:2391
            --advertise-client http://127.0.0.1:2389
            --advertise-peer 127.0.0.1:2390
            --advertise-admin http://127.0.0.1:2391
            --cors http://127.0.0.1:2391,http://localhost:2391
            --initial-peers 127.0.0.1:2380
            --otlp-endpoint http://127.0.0.1:4317
            --trace-sample-ratio 0.5
        "#]]
        .assert_eq(&(args.join(" ").replace(" --", "\n--") + "\n"));
    }

    #[test]
    fn a_rebuilt_program_or_other_telemetry_restarts_members_and_size_does_not() {
        let program = |build: &str| Program {
            path: PathBuf::from("/bin/althing-node"),
            build: build.to_owned(),
        };
        let before = workload_hash(&cluster("{}"), &program("a"));
        assert_ne!(before, workload_hash(&cluster("{}"), &program("b")));
        assert_ne!(
            before,
            workload_hash(&cluster("{otlp: {endpoint: 'http://127.0.0.1:4317'}}"), &program("a"))
        );
        let mut limited = cluster("{}");
        limited.limits.max_txn_ops = Some(1_000);
        assert_ne!(before, workload_hash(&limited, &program("a")));
        let mut larger = cluster("{}");
        larger.volumes.size = "9Gi".to_owned();
        assert_eq!(before, workload_hash(&larger, &program("a")));
    }
}
