//! Layouts with members in memory: requests to the meta group, status, and members that leave.

use serde_json::{Value, json};

use super::harness::{Harness, spec};

fn shards(harness: &Harness, layout: &str) -> usize {
    harness.object("shardlayouts", layout)["status"]["shards"]
        .as_array()
        .map_or(0, Vec::len)
}

pub(super) fn events(harness: &Harness, reason: &str) -> usize {
    let server = harness.server.0.lock();
    server.events.iter().filter(|event| *event == reason).count()
}

fn puts(harness: &Harness) -> u32 {
    harness.members.0.lock().layout.puts
}

#[tokio::test]
async fn a_layout_is_scaled_up_and_down_and_tells_of_every_split_and_merge() {
    let mut harness = Harness::new(20, spec(3)).await;
    harness.settle().await;
    harness.declare("orders", 0, json!({"shards": 1}));
    harness.settle_layout("orders").await;
    assert_eq!(
        puts(&harness),
        0,
        "one shard on every member is what a cluster is born with"
    );
    assert_eq!(shards(&harness, "orders"), 1);

    harness.edit("shardlayouts", "orders", |raw| raw["spec"]["shards"] = json!(4));
    harness.reconcile_layout("orders").await.expect("a reconciliation");
    assert_eq!(
        harness.layout_condition("orders", "Progressing"),
        ("True".into(), "Resharding".into())
    );
    harness.settle_layout("orders").await;
    let status = harness.object("shardlayouts", "orders")["status"].clone();
    assert_eq!(
        (&status["currentShards"], &status["revisions"]),
        (&json!(4), &json!("Sequenced"))
    );
    assert_eq!(status["endpoint"], "orders.shop.svc:2379");
    assert_eq!(status["shards"][1]["range"], "[/001, /002)");
    assert_eq!(
        status["shards"][0]["voters"],
        json!(["orders-0", "orders-1", "orders-2"])
    );
    assert_eq!((puts(&harness), events(&harness, "ShardSplit")), (1, 3));

    harness.edit("shardlayouts", "orders", |raw| raw["spec"]["shards"] = json!(2));
    harness.settle_layout("orders").await;
    assert_eq!((shards(&harness, "orders"), events(&harness, "ShardMerged")), (2, 2));
}

#[tokio::test]
async fn a_settled_layout_is_neither_asked_for_nor_written_again() {
    let mut harness = Harness::new(21, spec(3)).await;
    harness.settle().await;
    harness.declare(
        "orders",
        0,
        json!({"shards": 2, "replicas": 3, "quota": "1Gi", "reads": {"mode": "RosterLease"}}),
    );
    harness.settle_layout("orders").await;
    harness.reconcile_layout("orders").await.expect("a reconciliation");
    let (writes, asked) = (harness.server.0.lock().writes, puts(&harness));
    for _ in 0..3 {
        harness.reconcile_layout("orders").await.expect("a reconciliation");
    }
    assert_eq!((harness.server.0.lock().writes, puts(&harness)), (writes, asked));
}

#[tokio::test]
async fn a_keyspace_with_a_port_is_on_the_service_and_restarts_nothing() {
    let mut harness = Harness::new(22, spec(3)).await;
    harness.settle().await;
    let pods: Vec<Value> = harness
        .names("pods")
        .iter()
        .map(|pod| harness.object("pods", pod)["metadata"]["uid"].clone())
        .collect();
    harness.declare("audit", 0, json!({"keyspace": "audit", "port": 2479}));
    harness.settle_layout("audit").await;
    harness.settle().await;
    harness.reconcile(false).await.expect("a reconciliation");
    let ports = |harness: &Harness| {
        let service = harness.object("services", "orders");
        let ports = service["spec"]["ports"].as_array().cloned().unwrap_or_default();
        ports.iter().map(|port| port["port"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(ports(&harness), [2379, 2479]);
    assert_eq!(
        harness.object("shardlayouts", "audit")["status"]["endpoint"],
        "orders.shop.svc:2479"
    );
    harness.edit("shardlayouts", "audit", |raw| raw["spec"]["port"] = json!(2579));
    harness.settle_layout("audit").await;
    harness.reconcile(false).await.expect("a reconciliation");
    assert_eq!(ports(&harness), [2379, 2579]);
    let after: Vec<Value> = harness
        .names("pods")
        .iter()
        .map(|pod| harness.object("pods", pod)["metadata"]["uid"].clone())
        .collect();
    assert_eq!(pods, after);
}

#[tokio::test]
async fn of_two_layouts_of_one_keyspace_the_older_has_it() {
    let mut harness = Harness::new(23, spec(1)).await;
    harness.settle().await;
    harness.declare("first", 1, json!({"keyspace": "audit"}));
    harness.declare("second", 2, json!({"keyspace": "audit", "shards": 8}));
    harness.settle_layout("first").await;
    harness.reconcile_layout("second").await.expect("a reconciliation");
    assert_eq!(
        (
            harness.layout_condition("second", "Ready"),
            harness.layout_condition("second", "Degraded")
        ),
        (
            ("False".into(), "KeyspaceTaken".into()),
            ("True".into(), "KeyspaceTaken".into())
        )
    );
    assert_eq!(puts(&harness), 1, "nothing is asked for on behalf of the younger");
    harness.delete("shardlayouts", "first");
    harness.reconcile_layout("first").await.expect("a reconciliation");
    assert_eq!(
        harness.names("shardlayouts"),
        ["second"],
        "without a finalizer it is gone at once"
    );
    harness.edit("shardlayouts", "second", |raw| {
        raw["spec"]["tenantUID"] = raw["status"]["refusedTenant"].clone();
    });
    harness.settle_layout("second").await;
    assert_eq!(shards(&harness, "second"), 8);
}

#[tokio::test]
async fn a_deleted_layout_drops_its_keyspace_only_if_it_says_so() {
    let mut harness = Harness::new(24, spec(1)).await;
    harness.settle().await;
    harness.declare("kept", 0, json!({"keyspace": "kept"}));
    harness.declare("dropped", 0, json!({"keyspace": "dropped", "deletionPolicy": "Delete"}));
    for name in ["kept", "dropped"] {
        harness.settle_layout(name).await;
    }
    let finalizers =
        |harness: &Harness, name: &str| harness.object("shardlayouts", name)["metadata"]["finalizers"].clone();
    assert_eq!(finalizers(&harness, "kept"), Value::Null);
    assert_eq!(finalizers(&harness, "dropped"), json!(["althing.dev/keyspace"]));
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["paused"] = json!(true)
    });
    harness.reconcile(false).await.expect("a reconciliation");
    let reasons = async |harness: &mut Harness, name: &str| {
        for _ in 0..4 {
            harness.reconcile_layout(name).await.expect("a reconciliation");
        }
        ["Ready", "Progressing"].map(|kind| harness.layout_condition(name, kind).1)
    };
    assert_eq!(reasons(&mut harness, "kept").await, ["AsDeclared", "Paused"]);
    harness.edit("shardlayouts", "kept", |layout| layout["spec"]["quota"] = json!("1Gi"));
    assert_eq!(reasons(&mut harness, "kept").await, ["Paused", "Paused"]);
    for name in ["kept", "dropped"] {
        harness.delete("shardlayouts", name);
    }
    assert_eq!(reasons(&mut harness, "dropped").await, ["Paused", "Paused"]);
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["paused"] = json!(false)
    });
    harness.reconcile(false).await.expect("a reconciliation");
    for _ in 0..4 {
        if harness.names("shardlayouts").contains(&"dropped".to_owned()) {
            harness.reconcile_layout("dropped").await.expect("a reconciliation");
        }
    }
    harness.reconcile(false).await.expect("a reconciliation");
    assert_eq!(harness.names("shardlayouts"), Vec::<String>::new());
    let group = harness.members.0.lock();
    let keyspaces: Vec<&String> = group.layout.keyspaces.keys().collect();
    assert_eq!(keyspaces, ["default", "kept"]);
}

#[tokio::test]
async fn a_request_that_the_members_refuse_is_told_in_their_words() {
    let mut harness = Harness::new(25, spec(1)).await;
    harness.settle().await;
    // The members in memory refuse a quota of thirteen bytes.
    harness.declare("orders", 0, json!({"quota": "13"}));
    harness
        .reconcile_layout("orders")
        .await
        .expect("it is told, and no failure of the operator");
    assert_eq!(
        harness.layout_condition("orders", "Degraded"),
        ("True".into(), "Refused".into())
    );
    harness.edit("shardlayouts", "orders", |raw| raw["spec"]["quota"] = json!("13k"));
    harness.settle_layout("orders").await;
}

#[tokio::test]
async fn members_hand_their_replicas_over_before_they_leave() {
    let mut harness = Harness::new(26, spec(5)).await;
    harness.settle().await;
    harness.declare("orders", 0, json!({"shards": 4, "replicas": 3}));
    harness.settle_layout("orders").await;
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(3));
    harness.settle().await;
    assert_eq!(harness.names("pods"), ["orders-0", "orders-1", "orders-2"]);
    assert_eq!((events(&harness, "Drain"), events(&harness, "RemoveMember")), (2, 2));
    harness.settle_layout("orders").await;
    let status = harness.object("shardlayouts", "orders")["status"].clone();
    for shard in status["shards"].as_array().expect("shards") {
        assert_eq!(shard["voters"], json!(["orders-0", "orders-1", "orders-2"]));
    }
    let held: Vec<Value> = harness.status()["members"]
        .as_array()
        .expect("members")
        .iter()
        .map(|member| member["replicas"].clone())
        .collect();
    assert_eq!(held, [4, 4, 4]);
}

#[tokio::test]
async fn the_budget_of_disruptions_follows_the_smallest_shard() {
    let mut harness = Harness::new(27, spec(5)).await;
    harness.settle().await;
    harness.reconcile(false).await.expect("a reconciliation");
    assert_eq!(
        harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"],
        3
    );
    harness.declare("orders", 0, json!({"shards": 4, "replicas": 3}));
    harness.settle_layout("orders").await;
    for _ in 0..12 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(
        harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"],
        4
    );
}

#[tokio::test]
async fn a_layout_without_cluster_or_leader_says_so() {
    let mut harness = Harness::new(28, spec(1)).await;
    harness.declare("orders", 0, json!({}));
    harness.reconcile_layout("orders").await.expect("a reconciliation");
    assert_eq!(
        harness.layout_condition("orders", "Ready"),
        ("False".into(), "NotBootstrapped".into())
    );
    harness.settle().await;
    harness.settle_layout("orders").await;
    harness.edit("shardlayouts", "orders", |raw| {
        raw["spec"]["clusterRef"]["name"] = json!("nobody")
    });
    harness.reconcile_layout("orders").await.expect("a reconciliation");
    assert_eq!(
        harness.layout_condition("orders", "Degraded"),
        ("True".into(), "ClusterNotFound".into())
    );
}

#[tokio::test]
async fn a_retained_tenant_keeps_its_port_and_no_other_is_told_that_address() {
    let mut harness = Harness::new(29, super::tenants::with_tls(1)).await;
    harness.settle().await;
    harness.declare("left", 0, json!({"keyspace": "left", "port": 2479}));
    harness.settle_layout("left").await;
    harness.reconcile_times(1).await;
    harness.delete("shardlayouts", "left");
    harness.reconcile_layout("left").await.expect("a reconciliation");
    harness.declare("green", 0, json!({"keyspace": "green", "port": 2479}));
    harness.reconcile_layout("green").await.expect("a reconciliation");
    assert_eq!(
        harness.layout_condition("green", "Degraded"),
        ("True".into(), "Refused".into())
    );
    for _ in 0..3 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    let ports = harness.object("services", "orders")["spec"]["ports"].clone();
    assert_eq!(ports[1]["name"], "keyspace-left", "{ports}");
    assert!(harness.object("secrets", "green-keyspace").is_null());

    for port in [2579, 2479] {
        harness.edit("shardlayouts", "green", |raw| raw["spec"]["port"] = json!(port));
        super::tenants::rounds(&mut harness, 3).await;
        assert_eq!(
            harness.object("shardlayouts", "green")["status"]["endpoint"],
            "orders.shop.svc:2579"
        );
        assert_eq!(
            harness.object("secrets", "green-keyspace")["data"]["endpoint"],
            data_encoding::BASE64.encode(b"https://orders.shop.svc:2579")
        );
    }
}
