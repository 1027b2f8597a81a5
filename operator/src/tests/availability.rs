//! Availability is that of the declared tenants, and a cluster's status counts those that would end with it.

use serde_json::json;

use super::harness::{Harness, spec};
use super::tenants::rounds;

fn available(harness: &Harness, keyspace: &str) -> Option<i64> {
    harness.context.metrics.keyspaces.available("shop", "orders", keyspace)
}

async fn with_blue(net: u8) -> Harness {
    let mut harness = Harness::new(net, spec(1)).await;
    harness.settle().await;
    assert_eq!(harness.status()["tenants"], 0);
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    rounds(&mut harness, 4).await;
    harness
}

#[tokio::test]
async fn a_declared_tenant_without_a_cluster_is_down_until_its_layout_goes() {
    let mut harness = with_blue(140).await;
    assert_eq!(available(&harness, "blue"), Some(1));
    harness.remove("raftclusters", "orders");
    // The controller reports a cluster that its watch lacks.
    let mut notice = async |is_new: bool, has_layout: bool| {
        if !has_layout {
            harness.remove("shardlayouts", "blue");
        }
        harness.reconcile(is_new).await.unwrap();
        harness.context.forget_cluster("shop", "orders");
        ["blue", "default"].map(|keyspace| available(&harness, keyspace))
    };
    assert_eq!(notice(false, true).await, [Some(0), None]);
    assert_eq!(notice(true, true).await, [Some(0), None]);
    assert_eq!(notice(false, false).await, [None, None]);
}

#[tokio::test]
async fn a_closed_tenant_is_not_down_while_it_waits_for_its_migration_from_etcd() {
    let mut harness = with_blue(141).await;
    let spec = json!({"layout": "amber", "fromEtcd": {"endpoints": ["http://127.0.0.1:1"]}});
    let metadata = json!({"name": "in", "namespace": "shop"});
    harness.foreign(
        "keyspacemigrations",
        json!({"apiVersion": "althing.dev/v1alpha1", "kind": "KeyspaceMigration", "metadata": metadata, "spec": spec}),
    );
    harness.declare("amber", 1, json!({"keyspace": "amber"}));
    rounds(&mut harness, 4).await;
    assert_eq!(harness.layout_condition("amber", "Ready").1, "Loading");
    assert_eq!(
        (available(&harness, "amber"), available(&harness, "blue")),
        (None, Some(1))
    );

    harness.remove("keyspacemigrations", "in");
    rounds(&mut harness, 1).await;
    assert_eq!(available(&harness, "amber"), Some(0));
}

#[tokio::test]
async fn a_retained_tenant_is_counted_also_while_no_member_runs() {
    let mut harness = with_blue(142).await;
    harness.delete("shardlayouts", "blue");
    rounds(&mut harness, 3).await;
    assert_eq!(harness.status()["tenants"], 1);
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(0));
    harness.restart();
    rounds(&mut harness, 3).await;
    assert_eq!(
        (harness.names("pods").len(), &harness.status()["tenants"]),
        (0, &json!(1))
    );
}

#[tokio::test]
async fn the_layouts_count_for_a_stopped_cluster_of_an_earlier_operator() {
    let mut harness = with_blue(143).await;
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(0));
    rounds(&mut harness, 3).await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["status"].as_object_mut().unwrap().remove("tenants");
    });
    rounds(&mut harness, 2).await;
    assert_eq!(harness.status()["tenants"], 1);
}
