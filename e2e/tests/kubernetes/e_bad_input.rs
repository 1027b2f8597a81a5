//! Declarations that cannot be carried out are reported clearly, lose no data, and do not affect other clusters.

use althing_harness::command::wait_until;
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, kubectl, pod_uids, testbed, wait_for_new_pod};

/// Applies a manifest that the API server must refuse, and returns the error.
fn refused(cluster: &Cluster<'_>, manifest: &str) -> String {
    match cluster.testbed.apply(manifest) {
        Ok(answer) => panic!("this was accepted: {answer}\n{manifest}"),
        Err(error) => error.to_string(),
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn the_api_server_refuses_what_the_rules_forbid_and_says_what_to_write() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "rules", 1, "");
    cluster.wait_ready(1, CHANGE_LIMIT);
    let layout = |name: &str, spec: &str| {
        format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {name}, namespace: {}}}\nspec: {spec}\n",
            cluster.namespace
        )
    };
    let table = [
        ("an even number of members", cluster.manifest(2, ""), "members"),
        ("too many members", cluster.manifest(1001, ""), "members"),
        (
            "TLS for members that run without it",
            cluster.manifest(1, "  tls: {mode: Auto}\n"),
            "spec.tls.mode cannot change to or from Disabled while members run",
        ),
        (
            "a unit that Kubernetes lacks",
            cluster.manifest(1, "  podTemplate: {resources: {limits: {memory: 1GB}}}\n"),
            "spec.podTemplate.resources.limits.memory",
        ),
        (
            "too many shards",
            layout("many", "{clusterRef: {name: rules}, shards: 1025}"),
            "1024",
        ),
        (
            "a port of the members' own",
            layout("port", "{clusterRef: {name: rules}, keyspace: audit, port: 2380}"),
            "2379, 2380 or 2381",
        ),
        (
            "dropping the default keyspace",
            layout("drop", "{clusterRef: {name: rules}, deletionPolicy: Delete}"),
            "default",
        ),
        (
            "a lease that no mode takes",
            layout(
                "lease",
                "{clusterRef: {name: rules}, reads: {mode: ReadIndex, leaseMillis: 500}}",
            ),
            "leaseMillis",
        ),
    ];
    for (what, manifest, word) in table {
        let said = refused(&cluster, &manifest);
        println!("{what}: {}", said.lines().last().unwrap_or_default());
        assert!(said.contains(word), "{what}: {said}");
    }
    testbed
        .apply(&layout("one", "{clusterRef: {name: rules}, shards: 1}"))
        .unwrap();
    let said = refused(&cluster, &layout("one", "{clusterRef: {name: other}, shards: 1}"));
    assert!(said.contains("clusterRef"), "{said}");
    let said = refused(
        &cluster,
        &layout("one", "{clusterRef: {name: rules}, partitioning: {hash: {slots: 16}}}"),
    );
    assert!(said.contains("cannot change between range"), "{said}");
    cluster.wait_ready(1, CHANGE_LIMIT);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn an_unknown_image_is_reported_and_the_next_spec_mends_it() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(
        &testbed,
        "no-image",
        1,
        "  image: {repository: localhost/no-such-image, pullPolicy: Never}\n",
    );
    // Waits for kubelet's error about the image, because the first message only says that the pod is new.
    let message = wait_until(
        "the condition names the image's trouble",
        CHANGE_LIMIT,
        || match cluster.condition("Degraded") {
            Some((_, _, message)) if message.contains("ErrImageNeverPull") => Ok(message),
            other => Err(format!("{other:?}")),
        },
    )
    .unwrap();
    println!("unknown image: {message}");
    wait_for_event(&cluster, "ErrImageNeverPull");
    // A corrected spec replaces the wrong one at once.
    testbed.apply(&cluster.manifest(1, "")).unwrap();
    cluster.wait_ready(1, CHANGE_LIMIT);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn an_unschedulable_pod_is_reported_and_others_are_not_affected() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let neighbour = Cluster::create(&testbed, "neighbour", 1);
    let cluster = Cluster::declare(
        &testbed,
        "no-room",
        1,
        "  podTemplate: {nodeSelector: {no-such: label}}\n",
    );
    let message = cluster.wait_condition("Degraded", "True", "MemberPending", CHANGE_LIMIT);
    println!("unschedulable: {message}");
    assert!(message.contains("Unschedulable"), "{message}");
    wait_for_event(&cluster, "Unschedulable");
    assert_eq!(neighbour.etcdctl(&["put", "still", "here"]).trim(), "OK");
    neighbour.scale(3);
    neighbour.wait_ready(3, CHANGE_LIMIT);
    cluster.delete();
    neighbour.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_spec_that_would_shrink_below_quorum_while_a_member_is_down_waits_and_says_so() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "shrink", 3);
    cluster.etcdctl(&["put", "k", "kept"]);
    // Member 0 cannot be scheduled any more, so two of three voters are up. Removing one of them would lose the quorum.
    let pod = format!("{}-0", cluster.name);
    let node = testbed.node_of(&cluster.namespace, &pod).unwrap();
    kubectl(&testbed, &["cordon", &node.to_string()]);
    cluster.kubectl(&["delete", "pod", &pod, "--wait=false"]);
    wait_until("the pod is pending", CHANGE_LIMIT, || {
        let found = testbed
            .get(&["pod", &pod, "--namespace", &cluster.namespace])
            .map_err(|error| error.to_string())?;
        if found["status"]["phase"] == "Pending" {
            Ok(())
        } else {
            Err(found["status"]["phase"].to_string())
        }
    })
    .unwrap();
    cluster.scale(1);
    let message = cluster.wait_condition("Degraded", "True", "WouldLoseQuorum", CHANGE_LIMIT);
    println!("shrink with a member down: {message}");
    assert_eq!(cluster.etcdctl(&["get", "k", "--print-value-only"]).trim(), "kept");
    kubectl(&testbed, &["uncordon", &node.to_string()]);
    cluster.wait_ready(1, CHANGE_LIMIT);
    assert_eq!(cluster.etcdctl(&["get", "k", "--print-value-only"]).trim(), "kept");
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_pod_that_kubernetes_would_refuse_stops_no_member_and_a_typo_no_repair() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "typos", 3);
    cluster.etcdctl(&["put", "k", "kept"]);
    cluster.kubectl(&["create", "quota", "full", "--hard=pods=3,requests.memory=768Mi"]);
    cluster.wait_object("resourcequota/full", "counts", |quota| {
        let status = &quota["status"];
        (status["used"]["pods"] == "3").then_some(()).ok_or(status.to_string())
    });
    let before = pod_uids(&cluster);
    for (template, reason, says) in [
        ("{priorityClassName: missing}", "PodRefused", "PriorityClass"),
        ("{nodeSelector: {a: 'b c'}}", "PodRefused", "nodeSelector"),
        (
            "{resources: {requests: {memory: 300Mi}}}",
            "PodRefused",
            "exceeded quota",
        ),
        ("{spec: {containers: [{name: althing}]}}", "Invalid", "is called member"),
        ("{spec: {nodeSelecter: {a: b}}}", "Invalid", "nodeSelecter"),
    ] {
        testbed
            .apply(&cluster.manifest(3, &format!("  podTemplate: {template}\n")))
            .unwrap();
        let message = cluster.wait_condition("Ready", "False", reason, CHANGE_LIMIT);
        println!("{template}: {message}");
        assert!(message.contains(says), "{message}");
        assert_eq!(pod_uids(&cluster), before, "{template}");
    }
    cluster.kubectl(&["delete", "pods", "--all", "--wait=false"]);
    for (pod, uid) in cluster.three().iter().zip(&before) {
        wait_for_new_pod(&cluster, pod, uid);
    }
    assert_eq!(cluster.etcdctl(&["get", "k", "--print-value-only"]).trim(), "kept");
    // Pods of the same size fit into the full quota.
    cluster.edit(&json!({"podTemplate": null, "restartedAt": "now"}));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.delete();
}

fn wait_for_event(cluster: &Cluster<'_>, word: &str) {
    wait_until(&format!("an event speaks of `{word}`"), CHANGE_LIMIT, || {
        let events = cluster.events();
        let found = events
            .iter()
            .any(|(reason, note)| format!("{reason} {note}").contains(word));
        if found { Ok(()) } else { Err(format!("{events:?}")) }
    })
    .unwrap();
}
