//! Planned changes are not reported as damage, damage is, and the status follows the members instead of the spec.

use serde_json::json;

use super::harness::{Harness, spec};

/// Lets every grace period of an object end.
fn wait_long(harness: &Harness, resource: &str, name: &str) {
    harness.edit(resource, name, |raw| {
        for condition in raw["status"]["conditions"].as_array_mut().unwrap() {
            condition["lastTransitionTime"] = json!("2020-01-01T00:00:00Z");
        }
    });
}

#[tokio::test]
async fn the_first_start_scaling_rollouts_and_hibernation_raise_no_warning() {
    let mut harness = Harness::new(157, spec(3)).await;
    harness.settle().await;
    for (members, restarted_at) in [(5, "a"), (3, "b"), (0, "b"), (3, "b"), (1, "b"), (1, "c")] {
        harness.edit("raftclusters", "orders", |raw| {
            raw["spec"]["members"] = json!(members);
            raw["spec"]["restartedAt"] = json!(restarted_at);
        });
        match members {
            0 => harness.reconcile_times(4).await,
            _ => harness.settle().await,
        }
        assert_eq!(harness.server.0.lock().warnings, [""; 0], "{members} members");
    }
}

#[tokio::test]
async fn a_lost_pod_is_damage_at_once_and_a_planned_restart_when_it_lasts() {
    let mut harness = Harness::new(158, spec(3)).await;
    harness.settle().await;
    let damaged = ("True".into(), "MemberNotReady".into());
    harness.delete_by_force("orders-2");
    harness.kubelet();
    harness.reconcile_times(1).await;
    assert_eq!(harness.condition("Degraded"), damaged);
    harness.settle().await;

    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["restartedAt"] = json!("now")
    });
    harness.reconcile_times(2).await;
    harness.lose_node_of("orders-2");
    harness.kubelet();
    harness.reconcile(true).await.unwrap();
    assert_eq!(
        harness.condition("Degraded"),
        ("Unknown".into(), "PlannedChange".into())
    );
    wait_long(&harness, "raftclusters", "orders");
    harness.reconcile_times(1).await;
    assert_eq!(harness.condition("Degraded"), damaged);
}

#[tokio::test]
async fn a_quorum_that_is_lost_during_a_rollout_is_reported_at_once() {
    let mut harness = Harness::new(159, spec(3)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["restartedAt"] = json!("now")
    });
    harness.reconcile_times(1).await;
    harness.delete_by_force("orders-1");
    harness.kubelet();
    harness.reconcile_times(1).await;
    assert_eq!(
        harness.condition("QuorumHealthy"),
        ("False".into(), "QuorumLost".into())
    );
}

#[tokio::test]
async fn a_keyspace_is_ready_only_at_a_port_that_members_have_and_is_listed_without_its_layout() {
    let mut harness = Harness::new(160, spec(3)).await;
    harness.settle().await;
    harness.declare("locks", 1, json!({"keyspace": "locks", "port": 5000}));
    harness.settle_layout("locks").await;
    harness.members.0.lock().taken_port = Some(5000);
    for degraded in ["Unknown", "True"] {
        harness.reconcile_layout("locks").await.unwrap();
        assert_eq!(
            harness.layout_condition("locks", "Ready"),
            ("False".into(), "PortNotServed".into())
        );
        assert_eq!(harness.layout_condition("locks", "Degraded").0, degraded);
        wait_long(&harness, "shardlayouts", "locks");
    }
    harness.settle().await;
    assert!(harness.status()["undeclaredKeyspaces"].is_null());
    harness.remove("shardlayouts", "locks");
    harness.settle().await;
    assert_eq!(harness.status()["undeclaredKeyspaces"][0]["name"], "locks");
}

#[tokio::test]
async fn a_layout_is_not_ready_while_the_service_has_no_endpoint() {
    let mut harness = Harness::new(162, spec(3)).await;
    harness.settle().await;
    harness.declare("locks", 1, json!({"keyspace": "locks"}));
    harness.settle_layout("locks").await;
    for (unready, status) in [(true, "False"), (false, "True")] {
        harness.members.0.lock().unready = unready;
        harness.reconcile_layout("locks").await.unwrap();
        let ready = harness.layout_condition("locks", "Ready");
        assert_eq!((ready.0.as_str(), ready.1 == "NoMemberReady"), (status, unready));
    }
}

#[tokio::test]
async fn a_shard_whose_only_replica_is_down_has_no_quorum() {
    let mut harness = Harness::new(161, spec(3)).await;
    harness.settle().await;
    harness.declare("cache", 1, json!({"keyspace": "cache", "replicas": 1}));
    harness.settle_layout("cache").await;
    let layout = harness.object("shardlayouts", "cache");
    harness.delete_by_force(layout["status"]["shards"][0]["voters"][0].as_str().unwrap());
    harness.kubelet();
    harness.reconcile_times(1).await;
    assert_eq!(
        harness.condition("QuorumHealthy"),
        ("False".into(), "QuorumLost".into())
    );
}
