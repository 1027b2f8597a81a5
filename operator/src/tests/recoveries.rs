//! A lost quorum, of which one survivor goes on.

use serde_json::{Value, json};

use super::harness::{Harness, spec};

fn lose_two(harness: &Harness) {
    for gone in ["orders-1", "orders-2"] {
        harness.delete_by_force(gone);
    }
}

/// Three members, of which two are gone, and a recovery with a consent that the operator has not seen yet.
async fn consented(net: u8) -> Harness {
    let mut harness = Harness::new(net, spec(3)).await;
    harness.settle().await;
    lose_two(&harness);
    harness.foreign(
        "raftrecoveries",
        json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "RaftRecovery",
            "metadata": {"name": "lost", "namespace": "shop", "generation": 1},
            "spec": {"cluster": "orders", "lost": ["orders-1", "orders-2"]}
        }),
    );
    harness.reconcile_recovery("lost").await.unwrap();
    let consent = status(&harness)["consent"].clone();
    assert!(consent.is_string(), "{}", status(&harness));
    harness.edit("raftrecoveries", "lost", |recovery| {
        recovery["spec"]["consent"] = consent
    });
    harness
}

/// The same after the operator has written down its decision.
async fn agreed(net: u8) -> Harness {
    let mut harness = consented(net).await;
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(status(&harness)["phase"], "Recovering");
    harness
}

fn status(harness: &Harness) -> Value {
    harness.object("raftrecoveries", "lost")["status"].clone()
}

#[tokio::test]
async fn the_cluster_knows_its_next_id_before_the_recovery_can_be_deleted() {
    let mut harness = agreed(240).await;
    let next = status(&harness)["decision"]["nextClusterId"].clone();
    assert_ne!(harness.status()["clusterId"], next);
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(harness.status()["clusterId"], next, "the survivor has agreed");
}

#[tokio::test]
async fn a_decision_outlives_the_declaration_of_its_cluster() {
    let mut harness = agreed(241).await;
    let decision = status(&harness)["decision"].clone();
    harness.remove("raftclusters", "orders");
    harness.reconcile_recovery("lost").await.unwrap();
    let now = status(&harness);
    assert_eq!(now["decision"], decision, "members agree to nothing else any more");
    assert!(
        now["message"].as_str().unwrap().contains("no RaftCluster orders"),
        "{now}"
    );
}

#[tokio::test]
async fn a_consent_that_was_not_needed_does_not_count_for_the_next_loss() {
    for mut harness in [consented(242).await, agreed(243).await] {
        let cluster_id = harness.status()["clusterId"].clone();
        // The two members come back with their volumes.
        harness.settle().await;
        harness.reconcile_recovery("lost").await.unwrap();
        assert_eq!(status(&harness)["phase"], "NotNeeded");
        lose_two(&harness);
        for _ in 0..3 {
            harness.reconcile_recovery("lost").await.unwrap();
        }
        assert_eq!(status(&harness)["phase"], "NotNeeded");
        assert_eq!(harness.status()["clusterId"], cluster_id);
    }
}

#[tokio::test]
async fn a_recovery_without_consent_stays_refused_while_the_cluster_has_its_quorum() {
    let mut harness = consented(244).await;
    harness.edit("raftrecoveries", "lost", |recovery| {
        recovery["spec"]["consent"] = Value::Null
    });
    harness.settle().await;
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(status(&harness)["phase"], "Refused");
}

#[tokio::test]
async fn lost_members_that_return_with_a_leader_cost_the_recovered_cluster_no_volume() {
    let mut harness = Harness::new(229, spec(3)).await;
    harness.settle().await;
    let volume = |harness: &Harness| harness.object("persistentvolumeclaims", "data-orders-2")["metadata"].clone();
    let before = volume(&harness);
    {
        // Only orders-2 is of the recorded cluster, and the two others have never heard of it.
        let mut group = harness.members.0.lock();
        let joined = group.running[&2].clone();
        group.voters.remove(&joined);
        group.names.remove(&joined);
        for id in group.voters.clone() {
            group.clusters.insert(id, "00000000000000c1".to_owned());
        }
    }
    harness.reconcile_times(10).await;
    assert_eq!(volume(&harness), before);
}
