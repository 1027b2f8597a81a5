//! A Kubernetes unlike the default: only IPv6, another DNS domain, `ndots: 2` and a ResourceQuota. Like every bed, it has
//! OpenShift's admission of owner references.

use althing_harness::testbed::{PodNetwork, Testbed};

use crate::a_quickstart::follow_page;
use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, kubectl, pod_uids, sample, testbed};

const POD_TEMPLATE: &str =
    "{resources: {limits: {memory: 512Mi}}, spec: {dnsConfig: {options: [{name: ndots, value: '2'}]}}}";

/// A sample with more fields in its first spec.
fn sample_with(file: &str, fields: &str) -> String {
    sample(file).replacen(
        "\nspec:\n",
        &format!("\nspec:\n  podTemplate: {POD_TEMPLATE}\n{fields}"),
        1,
    )
}

fn under_quota<'a>(testbed: &'a Testbed, namespace: &str) -> Cluster<'a> {
    install_operator(testbed, &[]);
    let mut cluster = Cluster::named(testbed, "orders");
    namespace.clone_into(&mut cluster.namespace);
    kubectl(testbed, &["create", "namespace", namespace]);
    cluster.kubectl(&["create", "quota", "memory", "--hard=limits.memory=2Gi"]);
    cluster.kubectl(&[
        "wait",
        "--for=jsonpath={.status.used}",
        "quota/memory",
        "--timeout=180s",
    ]);
    cluster
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_quickstart_works() {
    let testbed = testbed();
    let cluster = under_quota(&testbed, "e2e-ipv6");
    follow_page(&testbed, &cluster.namespace, &sample_with("quickstart.yaml", ""));
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_cluster_is_backed_up_and_its_orphans_are_adopted() {
    let testbed = testbed();
    let cluster = under_quota(&testbed, "e2e-orphans");
    let fields =
        "  service: {type: NodePort}\n  inheritedMetadata: {labels: {team: shop}}\n  autoCompaction: {retention: 1h}\n";
    let manifest = sample_with("quickstart.yaml", fields);
    cluster.apply(&manifest);
    cluster.wait_ready(3, CHANGE_LIMIT);
    let addresses = cluster.kubectl(&["get", "pod", "orders-0", "-o=jsonpath={.status.podIPs[*].ip}"]);
    assert!(addresses.parse::<std::net::Ipv6Addr>().is_ok(), "{addresses}");
    assert_eq!(
        cluster.kubectl(&["get", "service", "orders", "-o=jsonpath={.spec.type}"]),
        "NodePort"
    );
    let annotations = cluster.kubectl(&["get", "secret", "orders-members", "-o=jsonpath={.metadata.annotations}"]);
    assert!(
        annotations.contains(&format!(".svc.{}", PodNetwork::Ipv6.domain())),
        "{annotations}"
    );

    cluster.apply(&format!(
        "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: backups, labels: {{team: shop}}}}\n\
         spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}\n---\n\
         apiVersion: althing.dev/v1alpha1\nkind: RaftBackup\nmetadata: {{name: once}}\n\
         spec: {{clusterRef: {{name: orders}}, storage: {{volume: {{claimName: backups}}}}, podTemplate: {POD_TEMPLATE}}}\n"
    ));
    cluster.kubectl(&[
        "wait",
        "--for=jsonpath={.status.phase}=Complete",
        "raftbackup/once",
        "--timeout=180s",
    ]);
    assert_eq!(
        cluster.kubectl(&["get", "pods,pvc,secrets,services,jobs,pdb", "-l=team!=shop", "-o=name"]),
        ""
    );

    let pods = pod_uids(&cluster);
    cluster.kubectl(&["delete", "raftcluster", "orders", "--cascade=orphan"]);
    cluster.apply(&manifest);
    cluster.wait_ready(3, CHANGE_LIMIT);
    for object in [
        "service/orders",
        "configmap/orders",
        "serviceaccount/orders",
        "secret/orders-members",
        "pod/orders-0",
    ] {
        let owner = cluster.kubectl(&["get", object, "-o=jsonpath={.metadata.ownerReferences[0].uid}"]);
        assert_eq!(cluster.status()["metadata"]["uid"], owner, "{object}");
    }
    assert_eq!(pod_uids(&cluster), pods);
    cluster.delete();
}
