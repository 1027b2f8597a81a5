//! Complaints about other operators that no other test here is about.

use std::collections::BTreeSet;
use std::sync::Arc;

use althing_crds::{RaftCluster, names};
use kube::CustomResourceExt;
use kube::core::DeserializeGuard;
use serde_json::{Value, json};

use super::certificates::{cluster, has_name};
use super::harness::{Harness, spec};
use super::refusals::Refusal;
use super::tls::entries;
use crate::cluster::controller::reconcile;

/// Reconciliations after which an edit must have had its effect; this ends a loop.
const PATIENCE: usize = 60;

fn declare(harness: &Harness, field: &str, value: Value) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"][field] = value);
}

/// A field of `spec`, an edit of it, and whether the cluster is so.
type Edit = (&'static str, Value, fn(&Harness) -> bool);

fn edits() -> [Edit; 17] {
    [
        ("version", json!("0.1.2"), |now| {
            now.images().iter().all(|image| image.ends_with(":0.1.2"))
        }),
        ("image", json!({"repository": "elsewhere/node"}), |now| {
            now.images().iter().all(|image| image == "elsewhere/node:0.1.2")
        }),
        ("limits", json!({"maxTxnOps": 1000}), |now| {
            has_restarted(now, "spec.limits") && settings(now).contains("max_txn_ops = 1000")
        }),
        (
            "telemetry",
            json!({"otlp": {"endpoint": "http://otel:4317"}, "sampleRatio": 1.0}),
            |now| has_restarted(now, "spec.telemetry") && settings(now).contains("http://otel:4317"),
        ),
        ("podTemplate", json!({"resources": {"requests": {"cpu": "2"}}}), |now| {
            let pod = now.object("pods", "orders-0");
            pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "2"
        }),
        ("restartedAt", json!("2026-01-31T12:00:00Z"), |now| {
            has_restarted(now, "spec.restartedAt")
        }),
        ("tls", json!({"mode": "Auto", "hosts": ["orders.example.com"]}), |now| {
            let files = entries(&now.object("secrets", "orders-members"));
            has_name(&files["orders-0.crt"], "orders.example.com")
        }),
        ("hostNames", json!(["etcd.example.com"]), |now| {
            let variables = now.object("pods", "orders-0")["spec"]["containers"][0]["env"].to_string();
            has_restarted(now, "spec.hostNames") && variables.contains("etcd.example.com")
        }),
        ("storage", json!({"size": "2Gi"}), |now| {
            let claim = now.object("persistentvolumeclaims", "data-orders-0");
            claim["spec"]["resources"]["requests"]["storage"] == "2Gi"
        }),
        ("volumeRetention", json!({"whenDeleted": "Delete"}), |now| {
            let claim = now.object("persistentvolumeclaims", "data-orders-0");
            claim["metadata"]["ownerReferences"][0]["kind"] == "RaftCluster"
        }),
        ("autoCompaction", json!({"revisions": 12345}), |now| {
            settings(now).contains("12345")
        }),
        ("inheritedMetadata", json!({"labels": {"team": "a"}}), |now| {
            now.object("configmaps", "orders")["metadata"]["labels"]["team"] == "a"
        }),
        ("service", json!({"type": "LoadBalancer"}), |now| {
            now.object("services", "orders")["spec"]["type"] == "LoadBalancer"
        }),
        ("serviceAccount", json!({"labels": {"tier": "a"}}), |now| {
            now.object("serviceaccounts", "orders")["metadata"]["labels"]["tier"] == "a"
        }),
        (
            "backup",
            json!({"storage": {"s3": {"bucket": "backups", "folder": "shop"}}}),
            |now| now.names("raftbackupschedules") == ["orders-cluster"],
        ),
        ("members", json!(5), |now| now.voters() == 5),
        // Last, because nothing changes afterwards.
        ("paused", json!(true), |now| now.condition("Progressing").1 == "Paused"),
    ]
}

/// Whether every member runs with this field, which was not declared before.
fn has_restarted(harness: &Harness, field: &str) -> bool {
    harness.names("pods").iter().all(|pod| {
        let started = harness.object("pods", pod)["metadata"]["annotations"][names::ANNOTATION_WORKLOAD_FIELDS].clone();
        started
            .as_str()
            .is_some_and(|fields| fields.contains(&format!("{field}=")))
    })
}

/// The members' settings file.
fn settings(harness: &Harness) -> String {
    harness.object("configmaps", "orders")["data"]["node.toml"].to_string()
}

/// The fields of `spec` that can be declared.
fn fields() -> BTreeSet<String> {
    let definition = serde_json::to_value(RaftCluster::crd()).expect("JSON");
    let spec = definition.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties");
    let spec = spec.and_then(Value::as_object).expect("the fields of spec");
    spec.keys().cloned().collect()
}

#[tokio::test]
async fn an_edit_of_any_field_takes_effect_although_the_size_stays() {
    let mut harness = cluster(100, json!({"mode": "Auto"})).await;
    harness.settle().await;
    let mut unedited = fields();
    for (field, value, is_so) in edits() {
        assert!(!is_so(&harness), "spec.{field} is so already");
        declare(&harness, field, value);
        for _ in 0..PATIENCE {
            harness.reconcile(false).await.ok();
            if is_so(&harness) {
                break;
            }
        }
        assert!(
            is_so(&harness),
            "an edit of spec.{field} does nothing: {:#}",
            harness.status()
        );
        harness.settle().await;
        unedited.remove(field);
    }
    // The next test has a lost node, which the first needs. The second counts only for a new cluster.
    let elsewhere = ["replaceLostMembersAfterSeconds", "restoreFrom"];
    assert_eq!(unedited, BTreeSet::from(elsewhere.map(str::to_owned)));
}

#[tokio::test]
async fn a_shorter_wait_for_lost_nodes_counts_for_a_node_that_is_lost_already() {
    let mut spec = spec(3);
    spec["replaceLostMembersAfterSeconds"] = json!(0);
    let mut harness = Harness::new(101, spec).await;
    harness.settle().await;
    let member = |harness: &Harness| harness.status()["members"][1]["memberId"].clone();
    let before = member(&harness);
    harness.edit("pods", "orders-1", |pod| pod["spec"]["nodeName"] = json!("n1"));
    harness.lose_node_of("orders-1");
    harness.reconcile_times(5).await;
    assert_eq!(harness.condition("Degraded"), ("True".into(), "NodeLost".into()));
    assert_eq!(member(&harness), before);
    declare(&harness, "replaceLostMembersAfterSeconds", json!(60));
    harness.settle().await;
    assert_ne!(member(&harness), before);
}

#[tokio::test]
async fn volumes_grow_although_no_member_runs_any_more() {
    let mut harness = Harness::new(102, spec(3)).await;
    harness.settle().await;
    harness.unschedulable = true;
    harness.reconcile_times(5).await;
    assert_eq!(harness.condition("Available").0, "False");
    declare(&harness, "storage", json!({"size": "2Gi"}));
    harness.reconcile_times(1).await;
    for claim in harness.names("persistentvolumeclaims") {
        let asked = harness.object("persistentvolumeclaims", &claim)["spec"]["resources"]["requests"].clone();
        assert_eq!(asked["storage"], "2Gi", "{claim}");
    }
}

#[tokio::test]
async fn a_stuck_upgrade_stops_neither_growth_nor_repair_nor_the_next_edit() {
    let mut harness = Harness::new(103, spec(3)).await;
    harness.settle().await;
    harness.missing_tag = "0.1.9";
    declare(&harness, "version", json!("0.1.9"));
    harness.reconcile_times(10).await;
    assert_eq!(harness.status()["readyMembers"], 2, "one member tries it");
    declare(&harness, "members", json!(5));
    harness.reconcile_times(30).await;
    assert_eq!((harness.voters(), &harness.status()["readyMembers"]), (5, &json!(4)));
    harness.delete("pods", "orders-0");
    harness.reconcile_times(10).await;
    assert_eq!(harness.status()["readyMembers"], 4);
    declare(&harness, "version", json!("0.1.2"));
    harness.settle().await;
    assert!(harness.images().iter().all(|image| image.ends_with(":0.1.2")));
}

#[tokio::test]
async fn a_cluster_that_is_down_is_not_called_available_whatever_stops_the_operator() {
    let refused = ["pods", "persistentvolumeclaims"].map(Some);
    for (net, refused) in (104..).zip(refused.into_iter().chain([None])) {
        let mut harness = Harness::new(net, spec(3)).await;
        harness.settle().await;
        assert_eq!(harness.condition("Available").0, "True");
        harness.unschedulable = true;
        match refused {
            Some(resource) => harness.refuse(Refusal {
                method: "GET",
                resource,
                name: "",
                code: 403,
                message: "not now",
            }),
            // Not an odd number.
            None => declare(&harness, "members", json!(4)),
        }
        harness.reconcile_times(3).await;
        let expected = if refused.is_some() { "Unknown" } else { "False" };
        assert_eq!(harness.condition("Available").0, expected, "{refused:?}");
    }
}

#[tokio::test]
async fn a_cluster_that_an_earlier_operator_cannot_read_is_not_called_available() {
    let mut harness = Harness::new(107, spec(3)).await;
    harness.settle().await;
    let before = harness.status();
    declare(&harness, "tls", json!({"mode": "SomethingNewer"}));
    let operator = harness.installation(&[]);
    let mut told = Vec::new();
    for _ in 0..2 {
        let raw = harness.object("raftclusters", "orders");
        let raw: DeserializeGuard<RaftCluster> = serde_json::from_value(raw).expect("its metadata can be read");
        let outcome = reconcile(Arc::new(raw), Arc::clone(&operator)).await;
        assert_eq!(outcome.expect_err("it cannot be read").word(), "unreadable");
        told.push(harness.object("raftclusters", "orders"));
    }
    for kind in ["Ready", "Available", "QuorumHealthy"] {
        assert_eq!(harness.condition(kind), ("Unknown".into(), "NotObserved".into()));
    }
    assert_eq!(told[0], told[1], "it is told once");
    assert_eq!(
        harness.status()["served"],
        before["served"],
        "the next operator needs the rest"
    );
}

#[tokio::test]
async fn trouble_that_changes_no_kubernetes_object_is_told_also_while_paused() {
    let mut harness = Harness::new(108, spec(3)).await;
    for paused in [false, true] {
        declare(&harness, "paused", json!(paused));
        harness.settle().await;
        // From now on the operator looks from memory, and plans only if members answer otherwise.
        harness.reconcile_times(4).await;
        for (full, available) in [(true, "False"), (false, "True")] {
            harness.members.0.lock().full = full;
            harness.reconcile_times(2).await;
            assert_eq!(harness.condition("Available").0, available, "paused: {paused}");
        }
    }
}

#[tokio::test]
async fn each_member_is_shown_with_its_own_id_and_health_and_a_dead_one_is_damage() {
    let mut harness = Harness::new(109, spec(3)).await;
    harness.settle().await;
    // A new volume is a new member, so the order of the ids is not that of the names any more.
    harness.delete("persistentvolumeclaims", "data-orders-0");
    harness.settle().await;
    assert_eq!(harness.condition("Degraded").0, "False");
    harness.lose_node_of("orders-1");
    harness.reconcile_times(5).await;
    let status = harness.status();
    let members = status["members"].as_array().expect("members");
    assert_eq!(members.len(), 3);
    let group = harness.members.0.lock();
    for member in members {
        let id = member["memberId"].as_str().expect("an id");
        assert_eq!(member["name"], group.names[id].0);
        assert_eq!(member["ready"], member["name"] != "orders-1", "{member}");
    }
    assert_eq!(harness.condition("Degraded").0, "True");
}

/// How tools see an object that go by kstatus, as Flux does: they wait until it is `Current`.
fn kstatus(object: &Value) -> &'static str {
    let status = &object["status"];
    if status["observedGeneration"] != object["metadata"]["generation"] {
        return "InProgress";
    }
    let conditions = status["conditions"].as_array().expect("conditions");
    let holds = |kind: &str| {
        let mut conditions = conditions.iter();
        conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
    };
    match (holds("Stalled"), holds("Reconciling"), holds("Ready")) {
        (true, _, _) => "Failed",
        (false, false, true) => "Current",
        (false, _, _) => "InProgress",
    }
}

#[tokio::test]
async fn tools_that_wait_for_a_cluster_go_on_when_it_is_as_declared_and_not_before() {
    let mut harness = Harness::new(110, spec(3)).await;
    let seen = |harness: &Harness| kstatus(&harness.object("raftclusters", "orders"));
    harness.reconcile_times(1).await;
    assert_eq!(seen(&harness), "InProgress");
    harness.settle().await;
    assert_eq!(seen(&harness), "Current");

    declare(&harness, "version", json!("0.1.2"));
    assert_eq!(seen(&harness), "InProgress", "the operator has not seen the edit");
    harness.reconcile_times(1).await;
    assert_eq!(seen(&harness), "InProgress", "members restart");
    harness.settle().await;

    harness.unschedulable = true;
    harness.reconcile_times(3).await;
    assert_eq!(seen(&harness), "InProgress", "no member runs");
    harness.unschedulable = false;
    harness.settle().await;

    // What a person has declared for a while is no reason to wait.
    declare(&harness, "paused", json!(true));
    harness.reconcile_times(2).await;
    assert_eq!(seen(&harness), "Current");
    declare(&harness, "paused", json!(false));
    declare(&harness, "members", json!(0));
    harness.reconcile_times(10).await;
    assert_eq!(seen(&harness), "Current");
}
