//! Layouts with a Service: ports, members, credentials, rollbacks, and what many of them cost.

use serde_json::{Value, json};

use super::harness::{Harness, spec};

pub(super) fn with_tls(members: u32) -> Value {
    let mut spec = spec(members);
    spec["tls"] = json!({"mode": "Auto"});
    spec
}

pub(super) async fn rounds(harness: &mut Harness, count: usize) {
    for _ in 0..count {
        harness.reconcile_all().await;
    }
}

pub(super) fn assert_ready(harness: &Harness, layout: &str) {
    let status = &harness.object("shardlayouts", layout)["status"];
    assert_eq!(harness.layout_condition(layout, "Ready").1, "AsDeclared", "{status:#}");
}

/// The pods that a Service selects.
pub(super) fn selected(harness: &Harness, service: &str) -> Vec<String> {
    let selector = harness.object("services", service)["spec"]["selector"].clone();
    let matches = |pod: &String| {
        let labels = &harness.object("pods", pod)["metadata"]["labels"];
        selector
            .as_object()
            .expect("a selector")
            .iter()
            .all(|(key, value)| labels[key] == *value)
    };
    harness.names("pods").into_iter().filter(matches).collect()
}

pub(super) fn target_port(harness: &Harness, service: &str) -> Value {
    harness.object("services", service)["spec"]["ports"][0]["targetPort"].clone()
}

pub(super) fn authorities(harness: &Harness, keyspace: &str) -> Option<String> {
    let group = harness.members.0.lock();
    group.layout.keyspaces[keyspace].request.client_authorities.clone()
}

#[tokio::test]
async fn a_service_leads_to_the_members_of_its_keyspace_and_is_never_empty_while_they_change() {
    let mut harness = Harness::new(201, spec(5)).await;
    harness.settle().await;
    harness.declare("fixed", 0, json!({"keyspace": "fixed", "port": 12000}));
    for name in ["blue", "green"] {
        harness.declare(name, 0, json!({"keyspace": name, "replicas": 3, "service": {}}));
    }
    rounds(&mut harness, 5).await;
    assert_ready(&harness, "blue");
    let status = harness.object("shardlayouts", "blue")["status"].clone();
    assert_eq!(status["endpoint"], "blue-keyspace.shop.svc:2379");
    assert_eq!(
        json!(selected(&harness, "blue-keyspace")),
        status["shards"][0]["voters"]
    );
    let ports = |harness: &Harness| ["blue-keyspace", "green-keyspace"].map(|name| target_port(harness, name));
    assert_eq!(ports(&harness), [12001, 12002]);

    harness.restart();
    harness.edit("shardlayouts", "blue", |raw| raw["spec"]["replicas"] = json!(1));
    for _ in 0..6 {
        harness.reconcile_all().await;
        assert!(!selected(&harness, "blue-keyspace").is_empty());
    }
    assert_eq!(
        (selected(&harness, "blue-keyspace").len(), ports(&harness)),
        (1, [json!(12001), json!(12002)])
    );

    // A new pod gets its labels without the layouts' help.
    let before = selected(&harness, "green-keyspace");
    harness.delete_by_force(&before[1]);
    harness.reconcile_times(4).await;
    assert_eq!(selected(&harness, "green-keyspace"), before);

    for name in ["blue", "green"] {
        harness.edit("shardlayouts", name, |raw| raw["spec"]["service"] = Value::Null);
    }
    rounds(&mut harness, 3).await;
    assert_eq!(harness.names("services"), ["orders", "orders-peers"]);
    assert!(
        !harness
            .object("pods", &before[0])
            .to_string()
            .contains("members.althing.dev")
    );
}

#[tokio::test]
async fn a_service_of_another_application_is_left_alone() {
    let mut harness = Harness::new(202, spec(1)).await;
    harness.settle().await;
    harness.foreign(
        "services",
        json!({"metadata": {"name": "blue-keyspace"}, "spec": {"selector": {"app": "web"}}}),
    );
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    rounds(&mut harness, 4).await;
    assert_eq!(
        harness.layout_condition("blue", "Degraded"),
        ("True".into(), "NameTaken".into())
    );
    assert_eq!(
        harness.object("services", "blue-keyspace")["spec"],
        json!({"selector": {"app": "web"}})
    );
}

#[tokio::test]
async fn credentials_go_only_where_both_sides_consent_and_are_revoked_for_one_tenant_alone() {
    let mut harness = Harness::new(203, with_tls(1)).await;
    harness.settle().await;
    let target = json!([{"namespace": "shop", "secretName": "etcd"}]);
    harness.declare(
        "blue",
        0,
        json!({"keyspace": "blue", "service": {}, "deliverTo": target}),
    );
    harness.declare("green", 0, json!({"keyspace": "green", "service": {}}));
    let consent = json!({"althing.dev/accept-from": "shop/green"});
    harness.foreign("secrets", json!({"metadata": {"name": "etcd", "annotations": consent}}));
    rounds(&mut harness, 4).await;
    assert_eq!(
        harness.layout_condition("blue", "Degraded"),
        ("True".into(), "DeliveryRefused".into())
    );
    assert_eq!(harness.object("secrets", "etcd")["data"], Value::Null);

    harness.edit("secrets", "etcd", |secret| {
        secret["metadata"]["annotations"]["althing.dev/accept-from"] = json!("shop/blue");
    });
    rounds(&mut harness, 1).await;
    assert_ready(&harness, "blue");
    let state = |harness: &Harness, secret: &str, keyspace: &str| {
        let data = harness.object("secrets", secret)["data"].clone();
        (
            data["tls.crt"].as_str().expect("a certificate").to_owned(),
            authorities(harness, keyspace).expect("a CA"),
        )
    };
    let (blue, green) = (
        state(&harness, "etcd", "blue"),
        state(&harness, "green-keyspace", "green"),
    );
    assert_ne!(blue.0, state(&harness, "blue-keyspace", "blue").0);

    harness.edit("shardlayouts", "blue", |raw| {
        raw["spec"]["tls"] = json!({"revokedAt": "today"})
    });
    rounds(&mut harness, 3).await;
    let reissued = state(&harness, "etcd", "blue");
    assert!(reissued.0 != blue.0 && !reissued.1.contains(&blue.1));
    // Neither a restart nor the removal of the field revokes anything.
    harness.edit("shardlayouts", "blue", |raw| raw["spec"]["tls"] = Value::Null);
    harness.restart();
    rounds(&mut harness, 3).await;
    assert_eq!(
        (
            state(&harness, "etcd", "blue"),
            state(&harness, "green-keyspace", "green")
        ),
        (reissued, green)
    );
}

#[tokio::test]
async fn requests_grow_with_the_number_of_layouts_and_no_faster() {
    let mut counts = Vec::new();
    for (net, layouts) in [(205, 4), (206, 40)] {
        let mut harness = Harness::new(net, with_tls(1)).await;
        harness.settle().await;
        let requests = |harness: &Harness| harness.server.0.lock().requests;
        let mut marks = vec![requests(&harness)];
        for number in 0..layouts {
            let way = if number % 2 == 0 {
                ("service", json!({}))
            } else {
                ("port", json!(3000 + number))
            };
            harness.declare(
                &format!("t{number}"),
                0,
                json!({"keyspace": format!("t{number}"), (way.0): way.1}),
            );
        }
        rounds(&mut harness, 6).await;
        harness
            .names("shardlayouts")
            .iter()
            .for_each(|name| assert_ready(&harness, name));
        marks.push(requests(&harness));
        harness.edit("raftclusters", "orders", |raw| {
            raw["metadata"]["annotations"]["note"] = json!("x")
        });
        harness.edit("shardlayouts", "t0", |raw| raw["spec"]["quota"] = json!("1Gi"));
        rounds(&mut harness, 1).await;
        marks.push(requests(&harness));
        counts.push([marks[1] - marks[0], marks[2] - marks[1]]);
    }
    assert!(counts[1][0] <= 10 * counts[0][0], "creation: {counts:?}");
    assert!(counts[1][1] <= 2 * counts[0][1], "edits: {counts:?}");
}

#[tokio::test]
async fn ready_members_that_do_not_answer_the_operator_are_no_lost_quorum() {
    let mut harness = Harness::new(207, spec(3)).await;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.settle_layout("blue").await;
    for (ready, expected) in [("True", "NotObserved"), ("False", "NoLeader")] {
        let cut_off = |harness: &Harness| {
            for pod in harness.names("pods") {
                harness.edit("pods", &pod, |pod| {
                    pod["status"]["conditions"] = json!([{"type": "Ready", "status": ready}]);
                    pod["status"]["podIP"] = json!(super::members::Members::address(207, 9));
                });
            }
        };
        cut_off(&harness);
        harness.reconcile(false).await.expect("a reconciliation");
        assert_eq!(harness.condition("QuorumHealthy").1 == "NotObserved", ready == "True");
        cut_off(&harness);
        harness.reconcile_layout("blue").await.expect("a reconciliation");
        assert_eq!(harness.layout_condition("blue", "Ready").1, expected);
    }
}

#[tokio::test]
async fn the_secret_of_a_thousand_members_has_ten_of_their_certificates() {
    let mut harness = Harness::new(208, with_tls(1000)).await;
    harness.unschedulable = true;
    harness.reconcile(false).await.expect("a reconciliation");
    let data = harness.object("secrets", "orders-members")["data"].clone();
    assert_eq!(data.as_object().expect("entries").len(), 2 * (10 + 1) + 3);
    assert!(data.to_string().len() < 64 << 10);
}

#[tokio::test]
async fn the_keyspace_of_a_migration_from_etcd_is_created_closed_also_right_behind_another() {
    let mut harness = Harness::new(254, spec(1)).await;
    harness.settle().await;
    harness.declare("plain", 0, json!({"keyspace": "plain"}));
    rounds(&mut harness, 3).await;
    for name in ["amber", "blue"] {
        let spec = json!({"layout": name, "fromEtcd": {"endpoints": ["http://127.0.0.1:1"]}});
        let metadata = json!({"name": name, "namespace": "shop"});
        harness.foreign("keyspacemigrations", json!({"apiVersion": "althing.dev/v1alpha1", "kind": "KeyspaceMigration", "metadata": metadata, "spec": spec}));
        harness.declare(name, 1, json!({"keyspace": name}));

        harness.reconcile_layout_at_once(name).await;
    }
    let members = harness.members.0.lock();
    assert_eq!(
        ["plain", "amber", "blue"].map(|name| members.layout.keyspaces[name].request.loading),
        [false, true, true]
    );
}
