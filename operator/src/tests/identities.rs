//! A tenant's keys, address and credentials belong to its UID, whatever becomes of its layout.

pub(super) mod access;

use serde_json::{Value, json};

use super::backups::keyspaces;
use super::harness::Harness;
use super::tenants::{assert_ready, authorities, rounds, selected, target_port, with_tls};

pub(super) async fn cluster(net: u8, members: u32) -> Harness {
    let mut harness = Harness::new(net, with_tls(members)).await;
    harness.settle().await;
    harness
}

/// Declares a new layout, with a Service unless it has a port. Returns its reason.
pub(super) async fn apply(harness: &mut Harness, name: &str, mut spec: Value) -> String {
    if spec["keyspace"].is_null() {
        spec["keyspace"] = json!(name);
    }
    if spec["port"].is_null() {
        spec["service"] = json!({});
    }
    harness.declare(name, 0, spec);
    let uid = format!("l-{}", harness.server.0.lock().requests);
    harness.edit("shardlayouts", name, |raw| raw["metadata"]["uid"] = json!(uid));
    rounds(harness, 6).await;
    harness.layout_condition(name, "Ready").1
}

async fn delete(harness: &mut Harness, name: &str) {
    harness.delete("shardlayouts", name);
    rounds(harness, 3).await;
    harness.collect_garbage();
}

fn uid(harness: &Harness, layout: &str) -> Value {
    harness.object("shardlayouts", layout)["status"]["tenantUID"].clone()
}

/// The certificate, and the Service with its port.
fn way_in(harness: &Harness, layout: &str) -> [Value; 3] {
    let name = format!("{layout}-keyspace");
    let certificate = harness.object("secrets", &name)["data"]["tls.crt"].clone();
    [
        certificate,
        harness.object("services", &name)["metadata"]["uid"].clone(),
        target_port(harness, &name),
    ]
}

fn available(harness: &Harness) -> Option<i64> {
    harness.context.metrics.keyspaces.available("shop", "orders", "blue")
}

#[tokio::test]
async fn recreated_objects_keep_their_certificates_also_those_of_an_earlier_operator() {
    let mut harness = cluster(193, 1).await;
    for (name, spec) in [("blue", json!({})), ("green", json!({"port": 2479}))] {
        apply(&mut harness, name, spec).await;
        let state = |harness: &Harness| (way_in(harness, name), uid(harness, name), authorities(harness, name));
        let (before, secret) = (state(&harness), format!("{name}-keyspace"));
        assert!(before.0[0].is_string() && before.1.is_string());
        for is_earlier in [false, true] {
            harness.recreate("shardlayouts", name);
            harness.recreate("secrets", &secret);
            if is_earlier {
                harness.edit("secrets", &secret, |raw| raw["metadata"]["annotations"] = json!({}));
            }
            rounds(&mut harness, 4).await;
            assert_ready(&harness, name);
            assert_eq!(state(&harness), before);
            assert_eq!(
                harness.object("secrets", &secret)["metadata"]["annotations"]["althing.dev/tenant-uid"],
                before.1
            );
        }
    }
}

#[tokio::test]
async fn a_retained_tenant_keeps_its_way_in_and_no_other_gets_it() {
    let mut harness = cluster(194, 3).await;
    apply(&mut harness, "blue", json!({})).await;
    apply(&mut harness, "green", json!({"port": 2479})).await;
    let state = |harness: &Harness| {
        (
            way_in(harness, "blue"),
            way_in(harness, "green"),
            harness.object("services", "orders")["spec"].clone(),
        )
    };
    let before = state(&harness);
    for name in ["blue", "green"] {
        delete(&mut harness, name).await;
    }
    harness
        .group()
        .layout
        .keyspaces
        .get_mut("blue")
        .unwrap()
        .request
        .replicas = Some(1);
    rounds(&mut harness, 4).await;
    assert_eq!(selected(&harness, "blue-keyspace").len(), 1);
    assert_eq!(
        apply(&mut harness, "blue", json!({"keyspace": "other"})).await,
        "NameTaken"
    );
    assert_eq!(apply(&mut harness, "blue", json!({"replicas": 1})).await, "AsDeclared");
    assert_eq!(state(&harness), before);

    // Nobody can say which tenants there are.
    harness
        .names("pods")
        .iter()
        .for_each(|pod| harness.delete_by_force(pod));
    harness.reconcile(true).await.unwrap();
    assert_eq!(state(&harness), before);
}

#[tokio::test]
async fn a_deleted_tenant_comes_back_only_by_its_uid_and_takes_its_objects_along_when_purged() {
    let mut harness = cluster(195, 1).await;
    let mut spec = json!({"deletionPolicy": "Delete", "deletionGraceSeconds": 600});
    apply(&mut harness, "blue", spec.clone()).await;
    let before = way_in(&harness, "blue");
    spec["tenantUID"] = uid(&harness, "blue");
    delete(&mut harness, "blue").await;
    assert_eq!(keyspaces(&harness), ["default"]);
    assert_eq!(apply(&mut harness, "amber", json!({})).await, "AsDeclared");
    assert_eq!(
        apply(&mut harness, "blue", json!({"deletionPolicy": "Delete"})).await,
        "TenantDeleted"
    );
    assert_eq!(available(&harness), Some(0));
    // It has no tenant to delete.
    delete(&mut harness, "blue").await;
    assert_eq!(apply(&mut harness, "blue", spec.clone()).await, "AsDeclared");
    assert_eq!((way_in(&harness, "blue"), available(&harness)), (before, Some(1)));

    delete(&mut harness, "blue").await;
    harness.group().rows.deleted.clear();
    rounds(&mut harness, 1).await;
    assert!(way_in(&harness, "blue").iter().all(Value::is_null));
    assert_eq!(apply(&mut harness, "blue", spec).await, "TenantNotFound");
    assert_eq!(keyspaces(&harness), ["amber", "default"]);
}

#[tokio::test]
async fn the_port_of_a_purged_tenant_is_not_the_next_one_also_after_a_restart() {
    let mut harness = cluster(95, 1).await;
    apply(&mut harness, "blue", json!({"deletionPolicy": "Delete"})).await;
    assert_eq!(target_port(&harness, "blue-keyspace"), 12000);
    delete(&mut harness, "blue").await;
    harness.group().rows.deleted.clear();
    rounds(&mut harness, 2).await;
    assert!(way_in(&harness, "blue").iter().all(Value::is_null));
    harness.restart();
    apply(&mut harness, "amber", json!({})).await;
    assert_eq!(target_port(&harness, "amber-keyspace"), 12001);
}

#[tokio::test]
async fn the_next_tenant_of_a_name_gets_new_credentials_and_a_restored_one_keeps_its_own() {
    let mut harness = cluster(196, 1).await;
    apply(&mut harness, "blue", json!({})).await;
    let first = authorities(&harness, "blue").unwrap();
    let purged = uid(&harness, "blue");
    harness.group().layout.keyspaces.remove("blue");
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    harness.reconcile_layout_at_once("blue").await;
    assert_ne!(uid(&harness, "blue"), purged);
    rounds(&mut harness, 6).await;
    assert!(!authorities(&harness, "blue").unwrap().contains(&first));
    let second = way_in(&harness, "blue");
    harness.group().layout.keyspaces.get_mut("blue").unwrap().uid = Some("0123456789abcdef-7".into());
    rounds(&mut harness, 3).await;
    assert_eq!(
        (way_in(&harness, "blue"), uid(&harness, "blue")),
        (second, json!("0123456789abcdef-7"))
    );
}

#[tokio::test]
async fn a_layout_that_outlives_its_cluster_neither_opens_nor_deletes_an_earlier_tenant_of_its_name() {
    let mut harness = cluster(184, 1).await;
    apply(&mut harness, "blue", json!({"deletionPolicy": "Delete"})).await;
    for field in ["tenantUID", "state"] {
        harness.edit("shardlayouts", "blue", |raw| {
            raw["status"][field] = json!("0123456789abcdef-8")
        });
    }
    harness
        .group()
        .layout
        .keyspaces
        .entry("blue".into())
        .and_modify(|restored| {
            (restored.uid, restored.request.client_authorities) = (Some("0123456789abcdef-7".into()), None);
        });
    rounds(&mut harness, 3).await;
    assert_eq!(harness.layout_condition("blue", "Ready").1, "TenantDiffers");
    assert_eq!((authorities(&harness, "blue"), available(&harness)), (None, Some(0)));
    assert_eq!(harness.names("services"), ["orders", "orders-peers"]);
    delete(&mut harness, "blue").await;
    assert!(harness.names("shardlayouts").is_empty());
    assert_eq!(keyspaces(&harness), ["blue", "default"]);
}

#[tokio::test]
async fn a_deleted_layout_stays_while_holders_that_are_cut_off_may_serve_its_tenant() {
    let mut harness = cluster(197, 3).await;
    apply(
        &mut harness,
        "blue",
        json!({"deletionPolicy": "Delete", "deletionGraceSeconds": 600}),
    )
    .await;
    harness.group().rows.cut_off = Some(2);
    delete(&mut harness, "blue").await;
    assert_eq!(harness.layout_condition("blue", "Ready").1, "Dropping");
    harness.group().rows.cut_off = None;
    rounds(&mut harness, 1).await;
    assert!(harness.names("shardlayouts").is_empty() && harness.group().rows.deleted.contains_key("blue"));
}

#[tokio::test]
async fn a_layout_that_waits_for_the_port_of_a_deleted_tenant_does_not_keep_that_from_coming_back() {
    let mut harness = cluster(248, 1).await;
    let mut spec = json!({"port": 2479, "deletionPolicy": "Delete", "deletionGraceSeconds": 600});
    apply(&mut harness, "blue", spec.clone()).await;
    spec["tenantUID"] = uid(&harness, "blue");
    delete(&mut harness, "blue").await;
    // Of the same second, and first by its name. It creates no keyspace, as real members would refuse.
    apply(
        &mut harness,
        "amber",
        json!({"port": 2479, "tenantUID": "0123456789abcdef-9"}),
    )
    .await;
    assert_eq!(apply(&mut harness, "blue", spec).await, "AsDeclared");
}

#[tokio::test]
async fn a_refused_layout_neither_takes_nor_deletes_the_tenant_while_its_owner_is_recreated() {
    let mut harness = cluster(250, 1).await;
    apply(&mut harness, "blue", json!({})).await;
    let before = (way_in(&harness, "blue"), authorities(&harness, "blue"));
    apply(
        &mut harness,
        "copy",
        json!({"keyspace": "blue", "deletionPolicy": "Delete"}),
    )
    .await;
    apply(&mut harness, "other", json!({"keyspace": "blue", "port": 2479})).await;
    delete(&mut harness, "blue").await;
    assert_eq!(harness.layout_condition("copy", "Ready").1, "KeyspaceTaken");
    delete(&mut harness, "copy").await;
    rounds(&mut harness, 3).await;
    assert!(way_in(&harness, "other")[0].is_null());
    harness.declare("blue", 9, json!({"keyspace": "blue", "service": {}}));
    rounds(&mut harness, 6).await;
    assert_ready(&harness, "blue");
    assert_eq!((way_in(&harness, "blue"), authorities(&harness, "blue")), before);
}

#[tokio::test]
async fn a_certificate_that_a_layout_of_another_name_has_replaced_does_not_come_back() {
    let mut harness = cluster(251, 1).await;
    apply(&mut harness, "blue", json!({})).await;
    let first = authorities(&harness, "blue").unwrap();
    let adopting = json!({"keyspace": "blue", "tenantUID": uid(&harness, "blue")});
    for (from, to) in [("blue", "renamed"), ("renamed", "blue")] {
        delete(&mut harness, from).await;
        assert_eq!(
            apply(&mut harness, to, json!({"keyspace": "blue"})).await,
            "TenantDiffers"
        );
        assert_eq!(apply(&mut harness, to, adopting.clone()).await, "AsDeclared");
        assert!(!authorities(&harness, "blue").unwrap().contains(&first));
    }
}

#[tokio::test]
async fn the_consent_of_a_namespace_does_not_pass_to_the_next_tenant_of_a_name() {
    let mut harness = cluster(252, 1).await;
    let consent = json!({"althing.dev/accept-from": "shop/blue"});
    harness.foreign("secrets", json!({"metadata": {"name": "etcd", "annotations": consent}}));
    let spec = json!({"deliverTo": [{"namespace": "shop", "secretName": "etcd"}]});
    assert_eq!(apply(&mut harness, "blue", spec.clone()).await, "AsDeclared");
    let first = harness.object("secrets", "etcd")["data"].clone();
    harness.group().layout.keyspaces.remove("blue");
    assert_eq!(apply(&mut harness, "blue", spec).await, "DeliveryRefused");
    assert_eq!(harness.object("secrets", "etcd")["data"], first);
    harness.edit("secrets", "etcd", |raw| raw["metadata"]["annotations"] = consent);
    rounds(&mut harness, 3).await;
    assert_ready(&harness, "blue");
}

#[tokio::test]
async fn a_deletion_is_carried_out_although_its_cluster_was_recreated_without_a_status() {
    let mut harness = cluster(209, 1).await;
    for (name, has_pods) in [("blue", true), ("green", false)] {
        apply(&mut harness, name, json!({"deletionPolicy": "Delete"})).await;
        assert_eq!(keyspaces(&harness).len(), 2);
        harness.recreate("raftclusters", "orders");
        for (resource, name) in [("pods", "orders-0"), ("persistentvolumeclaims", "data-orders-0")] {
            harness.edit(resource, name, |raw| raw["metadata"]["ownerReferences"] = json!([]));
        }
        if !has_pods {
            harness.delete_by_force("orders-0");
        }
        harness.context.memory().forget("shop/orders");
        harness.delete("shardlayouts", name);
        harness.reconcile_layout(name).await.unwrap();
        rounds(&mut harness, 12).await;
        assert_eq!(keyspaces(&harness), ["default"], "{name}");
        assert!(harness.names("shardlayouts").is_empty());
    }
}
