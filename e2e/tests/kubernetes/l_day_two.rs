//! Everyday mishaps: a drain with a tenant of one replica, a broken sidecar, a new quota, a mistyped class, an enlarged volume.

use althing_harness::command::{run, wait_until};
use althing_harness::testbed::Testbed;
use serde_json::json;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, cli, insist, install_operator, kubectl, pod_uid, pod_uids, testbed, wait_for_new_pod,
};
use crate::l_tenants::{address, endpoints, layout};
use crate::m_whole_cluster::apply;

/// Declares a tenant with one replica and a key.
fn host_single(cluster: &Cluster<'_>) {
    let mut blue = layout(cluster, "blue");
    blue["spec"]["replicas"] = 1.into();
    apply(cluster, [blue]);
    cluster.wait_layout("blue", 1);
    at_blue(cluster, &["put", "k", "kept"]);
}

fn at_blue(cluster: &Cluster<'_>, args: &[&str]) -> String {
    let url = format!("http://{}:2379", address(cluster, "blue"));
    insist("blue serves", || run(cluster.testbed.etcdctl(&url)?.args(args)))
}

/// The member with the only replica of the tenant `blue`.
pub(crate) fn holder(cluster: &Cluster<'_>) -> String {
    cluster.wait_object(
        "shardlayout/blue",
        "has one voter",
        |found| match found["status"]["shards"][0]["voters"].as_array().map(Vec::as_slice) {
            Some([only]) => Ok(only.as_str().unwrap().to_owned()),
            other => Err(format!("{other:?}")),
        },
    )
}

/// The advised command, if `drain-check` passes with one.
fn advised(testbed: &Testbed, node: &str, words: &str) -> Result<String, String> {
    let told = run(testbed.command(cli()).unwrap().args(["drain-check", node]));
    let told = told.map_err(|error| error.to_string())?;
    let command = told
        .split('`')
        .find(|part| part.starts_with("kubectl ") && part.contains(words));
    command.map(str::to_owned).ok_or(told)
}

fn drain(cluster: &Cluster<'_>, node: &str) {
    let own = format!("--pod-selector=app.kubernetes.io/instance={}", cluster.name);
    let drained = run(cluster
        .testbed
        .kubectl()
        .unwrap()
        .args(["drain", node, &own, "--timeout=200s"]));
    kubectl(cluster.testbed, &["uncordon", node]);
    drained.unwrap();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_tenant_with_one_replica_outlives_the_advice_of_drain_check_and_a_drain_after_its_claim_is_deleted() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "lastcopy", 3);
    host_single(&cluster);

    let pod = holder(&cluster);
    let node = testbed.node_of(&cluster.namespace, &pod).unwrap().to_string();
    let told = advised(&testbed, &node, &format!("delete pvc data-{pod}")).unwrap_err();
    assert!(told.contains("has the only copy of blue"), "{told}");
    kubectl(&testbed, &["cordon", &node]);
    for words in ["annotate", "delete"].map(|verb| format!("{verb} pvc data-{pod}")) {
        let command = wait_until(&words, CHANGE_LIMIT, || advised(&testbed, &node, &words)).unwrap();
        kubectl(&testbed, &Vec::from_iter(command.split(' ').skip(1)));
    }
    drain(&cluster, &node);
    assert!(at_blue(&cluster, &["get", "k"]).contains("kept"));
    cluster.wait_ready(3, CHANGE_LIMIT);

    // Without asking.
    let pod = holder(&cluster);
    let node = testbed.node_of(&cluster.namespace, &pod).unwrap().to_string();
    kubectl(&testbed, &["cordon", &node]);
    cluster.kubectl(&["delete", "pvc", &format!("data-{pod}"), "--wait=false"]);
    cluster.wait_condition("Degraded", "True", "VolumesDeleted", CHANGE_LIMIT);
    drain(&cluster, &node);
    assert!(at_blue(&cluster, &["get", "k"]).contains("kept"));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_broken_sidecar_costs_one_member_and_after_a_new_quota_the_corrected_template_is_tried() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "sidecar", 3);
    apply(&cluster, [layout(&cluster, "blue")]);
    cluster.wait_layout("blue", 1);
    let (served, before) = (cluster.status()["status"]["served"].clone(), pod_uids(&cluster));

    let exporter = json!({"name": "exporter", "image": "localhost/exporter:typo", "imagePullPolicy": "Never"});
    cluster.edit(&json!({"podTemplate": {"spec": {"containers": [exporter]}}}));
    // It takes the grace period, in which a rollout would have gone on.
    let message = cluster.wait_condition("Degraded", "True", "MemberUnreachable", CHANGE_LIMIT);
    assert!(message.contains("container exporter"), "{message}");
    let restarted = before.iter().zip(pod_uids(&cluster)).filter(|(old, new)| *old != new);
    assert_eq!((restarted.count(), endpoints(&cluster, "blue").len()), (1, 2));
    assert_eq!(cluster.status()["status"]["served"], served);
    assert_eq!(cluster.condition("Ready").unwrap().0, "False");
    let pending = "--field-selector=status.phase=Pending";
    let pod = cluster.kubectl(&["get", "pods", pending, "-o=jsonpath={.items[0].metadata.name}"]);
    let node = testbed.node_of(&cluster.namespace, &pod).unwrap().to_string();
    let told = match run(testbed.command(cli()).unwrap().args(["drain-check", &node])) {
        Ok(told) => told,
        Err(error) => error.to_string(),
    };
    assert!(
        told.contains(&format!("delete pvc data-{pod}")),
        "another member responds for it: {told}"
    );
    at_blue(&cluster, &["put", "k", "v"]);
    cluster.edit(&json!({"podTemplate": {"spec": null}}));
    cluster.wait_ready(3, CHANGE_LIMIT);

    cluster.kubectl(&["create", "quota", "memory", "--hard=limits.memory=100Gi"]);
    cluster.wait_object("quota/memory", "is in force", |quota| {
        quota["status"]["hard"]
            .is_object()
            .then_some(())
            .ok_or_else(String::new)
    });
    cluster.kubectl(&["delete", "pod", "sidecar-1", "--wait=false"]);
    let message = cluster.wait_condition("Ready", "False", "StepFailed", CHANGE_LIMIT);
    assert!(message.contains("spec.podTemplate.resources"), "{message}");
    cluster
        .edit(&json!({"podTemplate": {"resources": {"requests": {"memory": "128Mi"}, "limits": {"memory": "1Gi"}}}}));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_mistyped_class_is_named_and_survives_no_recreation_and_an_enlarged_volume_keeps_its_size() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::named(&testbed, "class");
    kubectl(&testbed, &["create", "namespace", &cluster.namespace]);
    let declare = |class: &str| {
        let storage = format!("1Gi, storageClassName: {class}}}");
        cluster.apply(&cluster.manifest(3, "").replace("1Gi}", &storage));
    };
    for class in ["bde", "dbe"] {
        declare(class);
        cluster.wait_object("raftcluster/class", "names the class", |found| {
            let told = found["status"]["activity"].to_string();
            (told.matches(&format!("storage class {class}")).count() == 3)
                .then_some(())
                .ok_or(told)
        });
    }
    cluster.kubectl(&["delete", "raftcluster", "class", "--cascade=foreground"]);
    declare("bed");
    cluster.wait_ready(3, CHANGE_LIMIT);

    let larger = r#"{"spec":{"resources":{"requests":{"storage":"5Gi"}}}}"#;
    cluster.kubectl(&["patch", "pvc", "data-class-1", "--patch", larger]);
    let before = pod_uid(&cluster, "class-1");
    cluster.kubectl(&["delete", "pvc", "data-class-1", "--wait=false"]);
    wait_for_new_pod(&cluster, "class-1", &before);
    cluster.wait_ready(3, CHANGE_LIMIT);
    let sizes = "-o=jsonpath={.items[*].spec.resources.requests.storage}";
    assert_eq!(cluster.kubectl(&["get", "pvc", sizes]), "1Gi 5Gi 1Gi");
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_plugin_reads_and_changes_members_behind_tls() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "plugin", 3, "  tls: {mode: Auto}\n");
    cluster.wait_ready(3, CHANGE_LIMIT);
    let plugin = |command: &str| {
        let args = [command, &cluster.name, "--kube", "--namespace", &cluster.namespace];
        insist(command, || run(testbed.command(cli())?.args(args)))
    };
    let used = plugin("top");
    assert!(used.lines().count() == 4 && !used.contains("REASON"), "{used}");
    assert!(plugin("tenants").contains("default"));
    plugin("transfer-leader");
}
