//! Whole life cycles. The tests check the result, not the order of requests.

use std::sync::Arc;

use serde_json::{Value, json};

use super::harness::{Harness, spec};

fn scale(harness: &Harness, members: u32) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(members));
}

#[tokio::test]
async fn a_cluster_is_made_grows_and_shrinks_and_leaves_nothing_behind() {
    let mut harness = Harness::new(1, spec(3)).await;
    harness.settle().await;
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    assert_eq!(harness.names("services"), ["orders", "orders-peers"]);
    assert_eq!(harness.names("configmaps"), ["orders"]);
    assert_eq!(harness.names("serviceaccounts"), ["orders"]);
    assert_eq!(
        harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"],
        2
    );
    let status = harness.status();
    assert_eq!(
        (&status["readyMembers"], &status["bootstrapped"]),
        (&json!(3), &json!(true))
    );
    assert_eq!(
        status["selector"]
            .as_str()
            .map(|text| text.contains("app.kubernetes.io/instance=orders")),
        Some(true)
    );

    scale(&harness, 5);
    harness.settle().await;
    assert_eq!((harness.voters(), harness.names("pods").len()), (5, 5));
    harness.reconcile(false).await.expect("a reconciliation");
    assert_eq!(
        harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"],
        3
    );

    scale(&harness, 1);
    harness.settle().await;
    assert_eq!(harness.names("pods"), ["orders-0"]);
    assert_eq!(harness.names("persistentvolumeclaims"), ["data-orders-0"]);
    harness.reconcile(false).await.expect("a reconciliation");
    assert_eq!(
        harness.names("poddisruptionbudgets"),
        Vec::<String>::new(),
        "a single member never blocks a drain"
    );
    assert_eq!(harness.members.0.lock().bootstraps, 1);
}

#[tokio::test]
async fn a_settled_cluster_is_not_written_to() {
    let mut harness = Harness::new(2, spec(3)).await;
    harness.settle().await;
    harness.reconcile(false).await.expect("a reconciliation");
    let writes = harness.server.0.lock().writes;
    for _ in 0..3 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.server.0.lock().writes, writes);
}

#[tokio::test]
async fn the_operator_may_die_at_any_write_and_the_next_one_carries_on() {
    let mut harness = Harness::new(3, spec(1)).await;
    harness.settle().await;
    // At each change of the size, the operator crashes at another write. A new one, which knows only the status,
    // continues.
    for (round, members) in [3, 1, 5, 3, 1, 5, 3, 1].into_iter().cycle().take(24).enumerate() {
        scale(&harness, members);
        {
            // At each of the first eight writes: once before the write succeeds, and once after it.
            let mut server = harness.server.0.lock();
            let at = server.writes + 1 + u64::try_from(round % 8).expect("small");
            server.dies_at = Some((at, (round / 8) % 2 == 1));
        }
        for _ in 0..40 {
            if harness.reconcile(false).await.is_err() {
                harness.reconcile(true).await.ok();
            }
        }
        harness.settle().await;
        assert_eq!(harness.voters(), usize::try_from(members).expect("small"));
    }
    let deaths = harness.server.0.lock().deaths;
    assert_eq!(
        deaths, 24,
        "every round has a death, or this test tests less than it says"
    );
    assert_eq!(harness.members.0.lock().bootstraps, 1);
}

#[tokio::test]
async fn a_deleted_claim_is_replaced_by_a_new_member_and_a_deleted_pod_keeps_its_own() {
    let mut harness = Harness::new(4, spec(3)).await;
    harness.settle().await;
    let member = |harness: &Harness, at: usize| harness.status()["members"][at]["memberId"].clone();
    let (first, second) = (member(&harness, 0), member(&harness, 1));
    harness.delete("pods", "orders-0");
    harness.settle().await;
    assert_eq!(member(&harness, 0), first);
    harness.delete("persistentvolumeclaims", "data-orders-1");
    harness.settle().await;
    assert_ne!(member(&harness, 1), second);
    assert_eq!(harness.voters(), 3);
}

#[tokio::test]
async fn a_repeated_step_is_told_with_its_present_reason() {
    let mut harness = Harness::new(10, spec(3)).await;
    harness.settle().await;
    scale(&harness, 0);
    for _ in 0..5 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    scale(&harness, 3);
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["restartedAt"] = json!("2026-01-31T12:00:00Z")
    });
    harness.settle().await;
    let server = harness.server.0.lock();
    let restarted = "the declaration of orders-1 has changed (spec.restartedAt; version 0.1.1)";
    for reason in ["spec.members is 0", restarted] {
        let told = |note: &String| note.starts_with("stop orders-1") && note.contains(reason);
        assert!(server.notes.iter().any(told), "{reason}: {:#?}", server.notes);
    }
}

#[tokio::test]
async fn an_invalid_spec_is_told_and_touches_nothing() {
    let mut harness = Harness::new(5, spec(3)).await;
    harness.settle().await;
    let before = harness.status();
    scale(&harness, 4);
    harness.reconcile(false).await.expect("the last valid spec applies");
    assert_eq!(harness.condition("Ready"), ("False".into(), "Invalid".into()));
    assert_eq!(harness.names("pods").len(), 3);
    assert_eq!(harness.status()["clusterId"], before["clusterId"], "the memory is kept");
    scale(&harness, 3);
    harness.settle().await;
}

#[tokio::test]
async fn pods_that_no_node_takes_are_told_in_conditions_and_events() {
    let mut harness = Harness::new(6, spec(3)).await;
    harness.unschedulable = true;
    for _ in 0..4 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.condition("Degraded"), ("True".into(), "MemberPending".into()));
    let message = harness.status()["activity"].to_string();
    assert!(
        message.contains("Unschedulable") && message.contains("0/3 nodes are available"),
        "{message}"
    );
    assert!(harness.server.0.lock().events.contains(&"MemberPending".to_owned()));
    harness.unschedulable = false;
    harness.reconcile(false).await.ok();
    harness.settle().await;
}

#[tokio::test]
async fn a_cluster_that_is_declared_again_takes_its_retained_volumes_over() {
    let mut harness = Harness::new(7, spec(3)).await;
    harness.settle().await;
    let (id, members) = (
        harness.status()["clusterId"].clone(),
        harness.status()["members"].clone(),
    );
    // The cluster is deleted with its pods, and the claims stay. The new declaration has another uid and no status.
    harness.edit("raftclusters", "orders", |raw| {
        raw["metadata"]["uid"] = json!("u-new");
        raw.as_object_mut().expect("an object").remove("status");
    });
    for pod in harness.names("pods") {
        harness.delete("pods", &pod);
    }
    harness.settle().await;
    assert_eq!(harness.status()["clusterId"], id);
    let ids = |members: &Value| {
        members
            .as_array()
            .expect("members")
            .iter()
            .map(|m| m["memberId"].clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(ids(&harness.status()["members"]), ids(&members));
    assert_eq!(harness.members.0.lock().bootstraps, 1);
}

#[tokio::test]
async fn a_pod_spec_that_the_installation_does_not_allow_is_left_out_and_told() {
    let mut spec = spec(1);
    spec["podTemplate"] = json!({"spec": {"containers": [{"name": "logs", "image": "fluent-bit:3"}]}});
    let mut harness = Harness::new(73, spec).await;
    let strict = harness.installation(&["--allow-pod-spec=false"]);
    for _ in 0..10 {
        harness.reconcile_object(Arc::clone(&strict)).await.ok();
    }
    let containers = harness.object("pods", "orders-0")["spec"]["containers"].clone();
    assert_eq!(containers.as_array().map(Vec::len), Some(1), "{containers}");
    assert_eq!(harness.status()["readyMembers"], 1);
    assert_eq!(harness.condition("Ready"), ("False".into(), "PodSpecRefused".into()));
}

#[tokio::test]
async fn a_claim_grows_when_the_spec_does() {
    let mut harness = Harness::new(8, spec(1)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["storage"]["size"] = json!("2Gi")
    });
    harness.settle().await;
    assert_eq!(
        harness.object("persistentvolumeclaims", "data-orders-0")["spec"]["resources"]["requests"]["storage"],
        "2Gi"
    );
}

#[tokio::test]
async fn a_paused_cluster_is_left_alone_but_for_lost_pods_and_its_status_is_kept() {
    let mut harness = Harness::new(9, spec(3)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["paused"] = json!(true);
        raw["spec"]["members"] = json!(5);
    });
    harness.delete("pods", "orders-2");
    for _ in 0..3 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    assert_eq!(
        (
            &harness.status()["readyMembers"],
            harness.condition("Progressing").1.as_str()
        ),
        (&json!(3), "Paused")
    );
}
