//! A mistake in a spec stops no member and no repair, and the status says only what was observed.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Value, json};

use super::harness::{Harness, spec};
use super::refusals::Refusal;

const SEEDS: u8 = 8;
/// Edits and faults of one seed.
const EVENTS: usize = 40;
/// Reconciliations within which a cluster has all its members again, after a rollout too.
const REPAIR_LIMIT: usize = 60;

/// Fields that the API server accepts, with the reason for which the operator does not follow them.
fn mistakes() -> [(&'static str, Value, &'static str); 6] {
    [
        ("podTemplate", json!({"spec": {"nodeSelecter": {"a": "b"}}}), "Invalid"),
        (
            "podTemplate",
            json!({"spec": {"containers": [{"name": "althing"}]}}),
            "Invalid",
        ),
        (
            "podTemplate",
            json!({"resources": {"limits": {"memory": "1GB"}}}),
            "Invalid",
        ),
        ("storage", json!({"size": "2e9"}), "Invalid"),
        ("podTemplate", json!({"priorityClassName": "missing"}), "PodRefused"),
        ("version", json!("0.4.0"), "VersionRefused"),
    ]
}

fn set(harness: &Harness, field: &str, value: Value) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"][field] = value);
}

fn correct(harness: &Harness) {
    set(harness, "podTemplate", json!({}));
    for field in ["storage", "version"] {
        set(harness, field, spec(3)[field].clone());
    }
}

fn uids(harness: &Harness) -> Vec<Value> {
    let uid = |pod: &String| harness.object("pods", pod)["metadata"]["uid"].clone();
    harness.names("pods").iter().map(uid).collect()
}

/// Reconciles once, and compares the status with the members that ran meanwhile. A blind operator cannot list pods.
async fn reconcile_and_check(harness: &mut Harness, is_blind: bool, seed: u8) {
    harness.kubelet();
    let (serving, pods) = {
        let group = harness.members.0.lock();
        let running = group.running.iter();
        let serving = running.filter(|(_, id)| group.leader.is_some() && group.voters.contains(*id));
        let names: Vec<Value> = serving.map(|(ordinal, _)| json!(format!("orders-{ordinal}"))).collect();
        (if is_blind { Vec::new() } else { names }, group.running.len())
    };
    if is_blind {
        harness.refuse(Refusal {
            method: "GET",
            resource: "pods",
            name: "",
            code: 500,
            message: "etcd is down",
        });
    }
    harness.reconcile(is_blind).await.ok();
    harness.allow();
    let status = harness.status();
    let context = format!("seed {seed}, {serving:?} serve: {status:#}");
    let rows = status["members"].as_array().unwrap().iter();
    let ready: Vec<Value> = rows
        .filter(|row| row["ready"] == true)
        .map(|row| row["name"].clone())
        .collect();
    assert_eq!(ready, serving, "{context}");
    assert_eq!(
        status["readyMembers"],
        json!((!is_blind).then_some(serving.len())),
        "{context}"
    );
    assert!(is_blind || status["currentMembers"] == pods, "{context}");
    assert!(
        status["leader"].is_null() || serving.contains(&status["leader"]),
        "{context}"
    );
    for (kind, healthy) in [
        ("Ready", "True"),
        ("Available", "True"),
        ("QuorumHealthy", "True"),
        ("Degraded", "False"),
    ] {
        assert!(
            !serving.is_empty() || harness.condition(kind).0 != healthy,
            "{kind}, {context}"
        );
    }
}

#[tokio::test]
async fn random_mistakes_and_lost_pods_end_at_full_strength_with_a_true_status() {
    for seed in 0..althing_search::amount(SEEDS / 4, SEEDS) {
        let mut random = DefaultHasher::new();
        let mut draw = |choices: usize| {
            seed.hash(&mut random);
            usize::try_from(random.finish() % choices as u64).unwrap()
        };
        let mut harness = Harness::new(140 + seed, spec(3)).await;
        harness.settle().await;
        let mut members = 3;
        for event in 1..=EVENTS {
            match draw(10) {
                0..=2 => {
                    let (field, value, _) = mistakes()[draw(mistakes().len())].clone();
                    set(&harness, field, value);
                }
                3..=5 => harness.delete_by_force(&format!("orders-{}", draw(members))),
                6 => harness
                    .names("pods")
                    .iter()
                    .for_each(|pod| harness.delete_by_force(pod)),
                7 => reconcile_and_check(&mut harness, true, seed).await,
                8 => harness.restart(),
                _ => {
                    members = [3, 5][draw(2)];
                    correct(&harness);
                    set(&harness, "members", json!(members));
                    set(&harness, "restartedAt", json!(draw(2).to_string()));
                    reconcile_and_check(&mut harness, false, seed).await;
                }
            }
            for _ in 0..draw(3) {
                reconcile_and_check(&mut harness, false, seed).await;
            }
            // The mistakes are still in the spec.
            if event % 10 == 0 {
                for turn in 0.. {
                    reconcile_and_check(&mut harness, false, seed).await;
                    if harness.status()["readyMembers"] == members && harness.condition("Progressing").0 == "False" {
                        break;
                    }
                    assert!(turn < REPAIR_LIMIT, "seed {seed}: {:#}", harness.status());
                }
            }
        }
        correct(&harness);
        harness.settle().await;
        assert_eq!(harness.members.0.lock().bootstraps, 1);
    }
}

#[tokio::test]
async fn no_mistake_stops_a_member() {
    let mut harness = Harness::new(150, spec(3)).await;
    harness.settle().await;
    let before = uids(&harness);
    for (field, value, reason) in mistakes() {
        set(&harness, field, value);
        harness.reconcile_times(4).await;
        assert_eq!(harness.condition("Degraded"), ("True".into(), reason.into()));
        correct(&harness);
        harness.settle().await;
        assert_eq!(uids(&harness), before, "{reason}");
    }
}

#[tokio::test]
async fn a_typo_from_the_time_of_an_earlier_operator_stops_no_repair() {
    let mut harness = Harness::new(151, spec(3)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["status"]["lastValidSpec"] = Value::Null
    });
    set(&harness, "podTemplate", mistakes()[0].1.clone());
    harness.delete_by_force("orders-1");
    harness.reconcile_times(4).await;
    assert_eq!(harness.status()["readyMembers"], 3);
}

#[tokio::test]
async fn a_full_quota_of_pods_stops_no_rollout() {
    let mut harness = Harness::new(152, spec(3)).await;
    harness.settle().await;
    let before = uids(&harness);
    harness.server.0.lock().refusals.quota = Some(("pods", 3));
    set(&harness, "restartedAt", json!("now"));
    harness.settle().await;
    assert!(uids(&harness).iter().all(|uid| !before.contains(uid)));
}

#[tokio::test]
async fn an_image_that_cannot_read_the_volumes_costs_one_restart() {
    for (net, members) in [(153, 1), (154, 3)] {
        let mut harness = Harness::new(net, spec(members)).await;
        harness.settle().await;
        let (images, before) = (harness.images(), uids(&harness));
        harness.outdated_tag = "older";
        set(&harness, "image", json!({"tag": "older"}));
        harness.reconcile_times(10).await;
        let after = uids(&harness);
        assert_eq!(after.iter().filter(|uid| !before.contains(uid)).count(), 1);
        harness.restart();
        harness.reconcile_times(10).await;
        assert_eq!(
            (harness.images(), &harness.status()["readyMembers"]),
            (images, &json!(members))
        );
        assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
        set(&harness, "image", json!({}));
        harness.settle().await;
        assert_eq!(
            (uids(&harness), &harness.status()["rejectedImage"]),
            (after, &Value::Null)
        );
    }
}

#[tokio::test]
async fn a_member_that_has_migrated_its_volume_is_not_taken_back_during_the_upgrade() {
    let mut harness = Harness::new(155, spec(3)).await;
    harness.members.0.lock().oldest_reader = Some("0.1.1".into());
    harness.members.0.lock().migrating_version = Some("0.1.2".into());
    harness.settle().await;
    set(&harness, "version", json!("0.1.2"));
    harness.reconcile_times(3).await;
    let canary = harness.object("pods", "orders-2");
    assert_eq!(harness.status()["image"], "localhost/althing-node:0.1.2");
    set(&harness, "version", json!("0.1.1"));
    harness.reconcile_times(10).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
    assert_eq!(harness.object("pods", "orders-2"), canary);
    assert_eq!(harness.status()["readyMembers"], 3);
}

#[tokio::test]
async fn an_invalid_layout_is_observed_and_can_be_deleted() {
    let mut harness = Harness::new(156, spec(3)).await;
    harness.settle().await;
    harness.declare(
        "blue",
        1,
        json!({"keyspace": "blue", "quota": "1Gi", "deletionPolicy": "Delete"}),
    );
    harness.settle_layout("blue").await;
    let puts = harness.members.0.lock().layout.puts;
    harness.edit("shardlayouts", "blue", |raw| raw["spec"]["quota"] = json!("2e9"));
    harness.reconcile_layout("blue").await.unwrap();
    assert_eq!(
        harness.layout_condition("blue", "Ready"),
        ("False".into(), "Invalid".into())
    );
    assert_eq!(
        harness.object("shardlayouts", "blue")["status"]["shards"][0]["state"],
        "Serving"
    );
    assert_eq!(harness.members.0.lock().layout.puts, puts);
    harness.delete("shardlayouts", "blue");
    harness.reconcile_layout("blue").await.unwrap();
    assert!(harness.names("shardlayouts").is_empty());
}
