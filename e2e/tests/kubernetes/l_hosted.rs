//! Tenants of one cluster, each with a keyspace of its own, as docs/concepts/tenants.md says: control planes of Kubernetes, and
//! neighbours of a keyspace that loses its quorum.

use std::time::{Duration, Instant};

use althing_harness::command::{run, wait_until};
use althing_harness::paths::checkout;
use althing_harness::testbed::{HostedControlPlane, Testbed};
use tempfile::TempDir;

use crate::fixtures::{CHANGE_LIMIT, Cluster, insist, install_operator, kubectl, pod_uid, testbed, wait_for_new_pod};

/// The layouts of the sample, and free ports for their control planes.
const TENANTS: [(&str, u16); 2] = [("blue", 7443), ("green", 8443)];
/// All that a keyspace's Secret has.
pub(crate) const ENTRIES: [&str; 4] = ["endpoint", "ca.crt", "tls.crt", "tls.key"];

/// Applies the sample.
fn declare(testbed: &Testbed) -> Cluster<'_> {
    let cluster = Cluster {
        testbed,
        namespace: "e2e-hosted".to_owned(),
        name: "control-planes".to_owned(),
        shards: 1,
        files: None,
    };
    kubectl(testbed, &["create", "namespace", &cluster.namespace]);
    let sample = checkout().join("manifests/samples/tenants.yaml");
    cluster.kubectl(&["apply", "-f", &sample.to_string_lossy()]);
    cluster
}

/// A Kubernetes cluster whose state is in a keyspace.
pub(crate) struct Tenant<'a> {
    name: &'static str,
    pub(crate) control_plane: HostedControlPlane<'a>,
    /// kube-apiserver reads its certificate again for each connection.
    _files: TempDir,
}

impl<'a> Tenant<'a> {
    /// Starts the control plane with nothing but what the keyspace's Secret has.
    fn start(cluster: &Cluster<'a>, name: &'static str, port: u16) -> Self {
        let files = cluster.secret_files(&format!("{name}-keyspace"), &ENTRIES);
        let host = format!("{} {}.{}.svc", cluster.address(), cluster.name, cluster.namespace);
        Self::start_with(cluster.testbed, (name, port), files, &host)
    }

    /// `host` is the line of `/etc/hosts` for the endpoint in the files.
    pub(crate) fn start_with(
        testbed: &'a Testbed,
        (name, port): (&'static str, u16),
        files: TempDir,
        host: &str,
    ) -> Self {
        let file = |entry: &str| files.path().join(entry).to_string_lossy().into_owned();
        let endpoint = std::fs::read_to_string(file("endpoint")).unwrap();
        let flags = vec![
            format!("--etcd-servers={endpoint}"),
            format!("--etcd-cafile={}", file("ca.crt")),
            format!("--etcd-certfile={}", file("tls.crt")),
            format!("--etcd-keyfile={}", file("tls.key")),
        ];
        let hosts = format!("127.0.0.1 localhost\n{host}\n");
        let control_plane = testbed.host_control_plane(name, port, &hosts, flags).unwrap();
        Self {
            name,
            control_plane,
            _files: files,
        }
    }

    /// Writes a ConfigMap with the tenant's name, and the namespace `shop` around it.
    pub(crate) fn write(&self, object: &str) {
        let manifest = format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: shop}}\n---\n\
             apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {object}, namespace: shop}}\ndata: {{tenant: {}}}\n",
            self.name
        );
        insist(&format!("{} writes {object}", self.name), || {
            self.control_plane.apply(&manifest)
        });
    }

    /// What `kubectl get` prints; nothing if there is no such object.
    pub(crate) fn get(&self, args: &[&str]) -> String {
        insist(&format!("{} reads {args:?}", self.name), || {
            let mut kubectl = self.control_plane.kubectl()?;
            run(kubectl.args(["get", "--ignore-not-found"]).args(args))
        })
    }

    /// The name in a ConfigMap; empty if there is none.
    pub(crate) fn read(&self, object: &str) -> String {
        self.get(&["configmap", object, "--namespace=shop", "-o=jsonpath={.data.tenant}"])
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn two_control_planes_use_one_cluster_and_each_sees_its_own_objects_only() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let begun = Instant::now();
    let cluster = declare(&testbed);
    cluster.wait_ready(3, CHANGE_LIMIT);
    for (layout, _) in TENANTS {
        cluster.wait_layout(layout, 1);
    }
    println!("keyspaces serve after {:.1} s", begun.elapsed().as_secs_f64());

    let [blue, green] = TENANTS.map(|(name, port)| Tenant::start(&cluster, name, port));
    for tenant in [&blue, &green] {
        tenant.control_plane.wait_ready().unwrap();
    }
    println!("control planes are ready after {:.1} s", begun.elapsed().as_secs_f64());

    blue.write("settings");
    assert_eq!(green.get(&["namespace", "shop", "-o=name"]), "");
    assert_eq!(green.read("settings"), "");
    // Both have the same key in etcd now.
    green.write("settings");

    let member = cluster.leader();
    let before = pod_uid(&cluster, &member);
    cluster.kubectl(&["delete", "pod", &member, "--wait=false"]);
    green.write("later");
    assert_eq!(blue.read("later"), "");
    wait_for_new_pod(&cluster, &member, &before);
    for tenant in [&blue, &green] {
        tenant.control_plane.wait_ready().unwrap();
        assert_eq!(tenant.read("settings"), tenant.name);
    }
    println!("all of it took {:.1} s", begun.elapsed().as_secs_f64());
    drop((blue, green));
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn tenants_with_five_replicas_serve_through_the_service_while_any_two_members_are_down() {
    const PORTS: [u16; 2] = [2479, 2579];
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "two-down", 5);
    let layout = |name: &str, spec: &str| {
        cluster.apply(&format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {name}}}\n\
             spec: {{clusterRef: {{name: two-down}}, keyspace: {name}, {spec}}}\n"
        ));
    };
    let split_keys: Vec<String> = (10..33).map(|number| format!("k{number}")).collect();
    let partitioning = format!("{{range: {{splitKeys: {split_keys:?}}}}}");
    layout(
        "default",
        &format!("shards: 24, replicas: 3, partitioning: {partitioning}"),
    );
    for port in PORTS {
        layout(&format!("t{port}"), &format!("port: {port}, replicas: 5"));
    }
    cluster.wait_layout("default", 24);
    for port in PORTS {
        cluster.wait_layout(&format!("t{port}"), 1);
    }
    let (address, mut lost_quorums) = (cluster.address(), 0);
    let nodes = testbed.get(&["nodes"]).unwrap();
    let nodes = nodes["items"].as_array().unwrap().iter();
    let nodes: Vec<&str> = nodes.map(|node| node["metadata"]["name"].as_str().unwrap()).collect();
    let has_endpoints = |count: usize| {
        wait_until(&format!("the Service has {count} endpoints"), CHANGE_LIMIT, || {
            let ready = "-o=jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}";
            let names = cluster.kubectl(&["get", "endpointslices", "-l=kubernetes.io/service-name=two-down", ready]);
            (names.split_whitespace().count() == count).then_some(()).ok_or(names)
        })
        .unwrap();
    };
    for pair in (0..5).flat_map(|one| (0..one).map(move |other| [one, other])) {
        let [one, other] = pair.map(|ordinal| format!("two-down-{ordinal}"));
        kubectl(&testbed, &[&["cordon"], &nodes[..]].concat());
        cluster.kubectl(&["delete", "pod", &one, &other, "--grace-period=1"]);
        // Longer than members took to turn unready because of a shard without a leader.
        let end = Instant::now() + Duration::from_secs(8);
        while Instant::now() < end {
            for port in PORTS {
                let put = || {
                    run(testbed
                        .etcdctl(&format!("http://{address}:{port}"))?
                        .args(["put", "k", "v"]))
                };
                insist(&format!("port {port} serves without {pair:?}"), put);
            }
        }
        has_endpoints(3);
        let ready = cluster.condition("Ready");
        lost_quorums += usize::from(ready.is_some_and(|(_, reason, _)| reason == "QuorumLost"));
        kubectl(&testbed, &[&["uncordon"], &nodes[..]].concat());
        has_endpoints(5);
    }
    println!("{lost_quorums} of 10 pairs cost a shard of the default keyspace its quorum");
    assert!(lost_quorums > 0);
    cluster.delete();
}
