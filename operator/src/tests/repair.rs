//! A refused request stops only its own step. Lost members come back all the same.

use serde_json::{Value, json};

use super::harness::{Harness, spec};
use super::refusals::Refusal;
use crate::error::ErrorAction;

const NO_EXPANSION: &str =
    "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize";

fn declare(harness: &Harness, field: &str, value: Value) {
    harness.edit("raftclusters", "orders", |raw| {
        *raw["spec"].pointer_mut(field).expect("a field of the spec") = value;
    });
}

fn warnings(harness: &Harness) -> Vec<String> {
    harness.server.0.lock().warnings.clone()
}

#[tokio::test]
async fn a_refused_resize_is_told_once_with_its_cure_and_lost_pods_still_come_back() {
    let mut harness = Harness::new(40, spec(3)).await;
    harness.settle().await;
    harness.refuse(Refusal {
        method: "PATCH",
        resource: "persistentvolumeclaims",
        name: "",
        code: 403,
        message: NO_EXPANSION,
    });
    declare(&harness, "/storage/size", json!("2Gi"));
    harness.reconcile_times(5).await;
    harness.delete("pods", "orders-1");
    harness.reconcile_times(30).await;
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    assert_eq!(harness.condition("Degraded"), ("True".into(), "StepFailed".into()));
    assert_eq!(harness.condition("Ready"), ("False".into(), "StepFailed".into()));
    assert_eq!(harness.status()["volumeSize"], "1Gi");
    let told: Vec<String> = warnings(&harness)
        .into_iter()
        .filter(|note| note.contains(NO_EXPANSION))
        .collect();
    assert_eq!(told.len(), 3, "once for each claim: {told:?}");
    assert!(told[0].contains("allowVolumeExpansion: true"), "{told:?}");

    // The old size ends the refusals.
    declare(&harness, "/storage/size", json!("1Gi"));
    harness.settle().await;
}

#[tokio::test]
async fn a_quota_that_stops_growth_does_not_stop_repair() {
    let mut harness = Harness::new(41, spec(3)).await;
    harness.settle().await;
    let before = harness.status()["members"][1]["memberId"].clone();
    harness.server.0.lock().refusals.quota = Some(("persistentvolumeclaims", 3));
    declare(&harness, "/members", json!(5));
    harness.reconcile_times(5).await;
    harness.delete("persistentvolumeclaims", "data-orders-1");
    harness.delete("pods", "orders-1");
    harness.reconcile_times(60).await;
    let member = harness.status()["members"][1].clone();
    assert_ne!(member["memberId"], before);
    assert_eq!((&member["ready"], harness.voters()), (&json!(true), 3));
    assert!(warnings(&harness).iter().any(|note| note.contains("exceeded quota")));
    harness.server.0.lock().refusals.quota = None;
    harness.settle().await;
    assert_eq!(harness.voters(), 5);
}

#[tokio::test]
async fn a_claim_without_its_label_keeps_its_member_and_gets_the_label_back() {
    let mut harness = Harness::new(42, spec(3)).await;
    harness.settle().await;
    let members = harness.status()["members"].clone();
    for (resource, name) in [("persistentvolumeclaims", "data-orders-1"), ("pods", "orders-2")] {
        harness.edit(resource, name, |object| {
            let labels = object["metadata"]["labels"].as_object_mut().expect("labels");
            labels.remove("app.kubernetes.io/instance");
        });
    }
    harness.reconcile_times(10).await;
    assert_eq!(harness.status()["members"], members);
    assert_eq!(harness.voters(), 3);
    for (resource, name) in [("persistentvolumeclaims", "data-orders-1"), ("pods", "orders-2")] {
        let labels = &harness.object(resource, name)["metadata"]["labels"];
        assert_eq!(labels["app.kubernetes.io/instance"], "orders");
    }
    harness.settle().await;
}

#[tokio::test]
async fn a_pod_that_lost_its_hash_is_updated_with_the_others() {
    let mut harness = Harness::new(43, spec(3)).await;
    harness.settle().await;
    harness.edit("pods", "orders-1", |pod| {
        let annotations = pod["metadata"]["annotations"].as_object_mut().expect("annotations");
        annotations.remove("althing.dev/workload-hash");
    });
    declare(&harness, "/version", json!("0.2.0"));
    harness.settle().await;
    for pod in harness.names("pods") {
        let image = harness.object("pods", &pod)["spec"]["containers"][0]["image"].clone();
        assert_eq!(image, "localhost/althing-node:0.2.0", "{pod}");
    }
}

#[tokio::test]
async fn a_layout_that_this_release_cannot_read_keeps_its_port_and_stops_nothing() {
    let mut harness = Harness::new(44, spec(3)).await;
    harness.settle().await;
    harness.declare(
        "audit",
        0,
        json!({"keyspace": "audit", "port": 2479, "reads": {"mode": "SomethingNewer"}}),
    );
    harness.delete("pods", "orders-1");
    harness.settle().await;
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    let ports = harness.object("services", "orders")["spec"]["ports"].clone();
    assert!(
        ports.as_array().expect("ports").iter().any(|port| port["port"] == 2479),
        "{ports}"
    );
}

#[tokio::test]
async fn a_pod_on_a_lost_node_stays_terminating_and_comes_back_after_it_is_deleted_by_force() {
    let mut harness = Harness::new(45, spec(3)).await;
    harness.settle().await;
    harness.lose_node_of("orders-1");
    harness.reconcile_times(5).await;
    assert!(harness.object("pods", "orders-1")["metadata"]["deletionTimestamp"].is_string());
    assert_eq!(harness.condition("Degraded").0, "True");
    harness.delete_by_force("orders-1");
    harness.settle().await;
    assert_eq!(harness.voters(), 3);
}

#[tokio::test]
async fn whatever_the_refusal_is_the_others_go_on_and_its_end_mends_it() {
    let mut harness = Harness::new(47, spec(3)).await;
    harness.settle().await;
    for code in [403, 409, 422, 429, 500] {
        harness.refuse(Refusal {
            method: "POST",
            resource: "pods",
            name: "orders-1",
            code,
            message: "not now",
        });
        harness.delete("pods", "orders-1");
        harness.delete("pods", "orders-2");
        harness.reconcile_times(10).await;
        assert_eq!(harness.names("pods"), ["orders-0", "orders-2"], "{code}");
        harness.allow();
        harness.settle().await;
    }
}

#[tokio::test]
async fn when_every_claim_is_being_deleted_one_more_member_saves_the_data() {
    let mut harness = Harness::new(48, spec(3)).await;
    harness.settle().await;
    let before = harness.status()["members"].clone();
    for claim in harness.names("persistentvolumeclaims") {
        harness.delete("persistentvolumeclaims", &claim);
    }
    harness.reconcile_times(5).await;
    assert_eq!(harness.condition("Degraded"), ("True".into(), "VolumesDeleted".into()));
    harness.settle().await;
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    assert_eq!(harness.voters(), 3);
    for ordinal in 0..3_usize {
        let now = harness.status()["members"][ordinal]["memberId"].clone();
        assert_ne!(now, before[ordinal]["memberId"]);
    }
}

#[tokio::test]
async fn where_volumes_are_kept_stand_ins_leave_none_behind() {
    let mut spec = spec(3);
    spec["volumeRetention"] = json!({"whenScaled": "Retain"});
    let mut harness = Harness::new(62, spec).await;
    harness.settle().await;
    let claims = harness.names("persistentvolumeclaims");
    for claim in &claims[1..] {
        harness.delete("persistentvolumeclaims", claim);
        harness.reconcile_times(3).await;
        let stand_in = harness.object("persistentvolumeclaims", "data-orders-3");
        assert_eq!(stand_in["metadata"]["annotations"]["althing.dev/stand-in"], "true");
        harness.settle().await;
        assert_eq!(harness.names("persistentvolumeclaims"), claims);
    }

    // A cluster that grows keeps the stand-in as a member like the others.
    harness.delete("persistentvolumeclaims", &claims[0]);
    harness.reconcile_times(3).await;
    declare(&harness, "/members", json!(5));
    harness.settle().await;
    let grown = harness.object("persistentvolumeclaims", "data-orders-3");
    assert_eq!(grown["metadata"]["annotations"]["althing.dev/stand-in"], Value::Null);
}

/// The number of shards of which a majority of replicas runs.
fn healthy_shards(harness: &Harness) -> (usize, usize) {
    let group = harness.members.0.lock();
    let shards: Vec<_> = group
        .layout
        .keyspaces
        .values()
        .flat_map(|keyspace| &keyspace.shards)
        .collect();
    let healthy = shards.iter().filter(|shard| {
        let alive = shard.voters.iter().filter(|id| group.alive(id)).count();
        alive > shard.voters.len() / 2
    });
    (healthy.count(), shards.len())
}

#[tokio::test]
async fn a_claim_deleted_just_before_another_member_is_lost_costs_no_shard_its_quorum() {
    for (net, turns_between) in [(180, 0), (181, 1), (182, 4), (183, 8)] {
        let mut harness = Harness::new(net, spec(3)).await;
        harness.settle().await;
        harness.delete("persistentvolumeclaims", "data-orders-0");
        harness.reconcile_times(turns_between).await;
        harness.delete("persistentvolumeclaims", "data-orders-1");
        harness.delete("pods", "orders-1");
        for _ in 0..20 {
            harness.reconcile(false).await.ok();
            let (healthy, all) = healthy_shards(&harness);
            assert_eq!(healthy, all, "after {turns_between} turns: {}", harness.status());
        }
        harness.settle().await;
        assert_eq!(harness.voters(), 3);
    }
}

#[tokio::test]
async fn a_volume_that_has_not_grown_is_told_until_it_has() {
    let mut harness = Harness::new(49, spec(1)).await;
    harness.settle().await;
    let has = |harness: &Harness, size: &str| {
        harness.edit("persistentvolumeclaims", "data-orders-0", |claim| {
            claim["status"] = json!({"phase": "Bound", "capacity": {"storage": size}});
        });
    };
    has(&harness, "1Gi");
    declare(&harness, "/storage/size", json!("2Gi"));
    harness.reconcile_times(5).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "VolumeGrowing".into()));
    has(&harness, "2Gi");
    harness.settle().await;
}

#[tokio::test]
async fn an_object_that_is_refused_for_long_is_tried_less_and_less_often() {
    let mut harness = Harness::new(46, spec(3)).await;
    harness.settle().await;
    harness.refuse(Refusal {
        method: "PATCH",
        resource: "services",
        name: "orders",
        code: 403,
        message: "admission webhook \"names\" denied the request",
    });
    harness.edit("configmaps", "orders", |map| map["data"] = json!({}));
    for _ in 0..3 {
        // The other objects are applied each time, which must not cause another reconciliation at once.
        let error = harness.reconcile(false).await.expect_err("the service is refused");
        assert_eq!(error.action(), ErrorAction::Retry);
    }
    assert!(harness.object("configmaps", "orders")["data"]["node.toml"].is_string());
    assert_eq!(harness.condition("Ready"), ("False".into(), "StepFailed".into()));
}
