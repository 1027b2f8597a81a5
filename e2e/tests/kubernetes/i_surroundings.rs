//! Trouble around a cluster: a lost node, a quota of its namespace, and the operator of another release.

use std::time::Duration;

use althing_harness::command::run;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, install, install_operator, judge, kubectl, pod_uid, testbed, wait_for_new_pod,
};

/// Longest time without writes, as after the sudden loss of any member: an election, and the clients' time to give up a
/// dead connection.
const GAP_MAX: Duration = Duration::from_secs(15);

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_member_on_a_lost_node_is_named_and_replaced() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "node-lost", 3, "  replaceLostMembersAfterSeconds: 60\n");
    cluster.wait_ready(3, CHANGE_LIMIT);
    let load = cluster.load();
    let victim = format!("{}-1", cluster.name);
    let id = cluster.member_id(&victim);
    let node = testbed.node_of(&cluster.namespace, &victim).unwrap();
    let partition = testbed.partition(node).unwrap();
    let message = cluster.wait_condition("Degraded", "True", "NodeLost", CHANGE_LIMIT);
    println!("lost node: {message}");
    assert!(message.contains(&format!("node {node} of {victim}")), "{message}");
    println!(
        "lost node: replaced after {:.1} s more",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    judge("lost node", load, GAP_MAX);
    assert_ne!(cluster.member_id(&victim), id, "an empty volume is another member");
    assert_ne!(testbed.node_of(&cluster.namespace, &victim).unwrap(), node);
    partition.heal().unwrap();
    kubectl(
        &testbed,
        &[
            "wait",
            "--for=condition=Ready",
            &format!("node/{node}"),
            "--timeout=180s",
        ],
    );
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_quota_stops_growth_only_and_a_second_installation_leaves_the_cluster_alone() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "quota", 3);
    let pods = ["quota-0", "quota-2"];
    let before = pods.map(|pod| pod_uid(&cluster, pod));
    let own = [
        "replicas=1",
        "crds.install=false",
        "nodeImage.repository=localhost/no-such-image",
    ];
    install(&testbed, "second", "second-system", &own);

    cluster.kubectl(&["create", "quota", "small", "--hard=persistentvolumeclaims=3"]);
    // Until the quota is counted, the API server refuses with another message.
    let counted = "--for=jsonpath={.status.used.persistentvolumeclaims}=3";
    cluster.kubectl(&["wait", counted, "resourcequota/small", "--timeout=180s"]);
    cluster.scale(5);
    let message = cluster.wait_condition("Ready", "False", "StepFailed", CHANGE_LIMIT);
    println!("quota: {message}");
    assert!(message.contains("exceeded quota"), "{message}");
    let lost = pod_uid(&cluster, "quota-1");
    cluster.kubectl(&["delete", "pod", "quota-1", "--wait=false"]);
    wait_for_new_pod(&cluster, "quota-1", &lost);
    cluster.kubectl(&["delete", "quota", "small"]);
    println!(
        "quota gone: 5 members after {:.1} s",
        cluster.wait_ready(5, CHANGE_LIMIT).as_secs_f64()
    );
    assert_eq!(pods.map(|pod| pod_uid(&cluster, pod)), before, "these did not restart");
    run(testbed
        .helm()
        .unwrap()
        .args(["uninstall", "second", "--namespace", "second-system"]))
    .unwrap();
    cluster.delete();
}
