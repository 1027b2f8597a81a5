//! What people do to clusters with TLS by mistake, or in a hurry.

use serde_json::json;

use super::certificates::{TURNS, cluster, meet, message, rotate, wait_for_clients};
use super::refusals::Refusal;
use super::tls::{entries, issued};

#[tokio::test]
async fn a_cluster_that_is_declared_anew_has_tls_although_pods_of_the_earlier_one_still_run_without() {
    let mut harness = cluster(90, json!({"mode": "Disabled"})).await;
    harness.settle().await;
    // `kubectl replace --force`: garbage collection has come to the last pod only.
    harness.edit("raftclusters", "orders", |raw| {
        raw["metadata"]["uid"] = json!("u-later");
        raw["spec"]["tls"] = json!({"mode": "Auto"});
        raw.as_object_mut().unwrap().remove("status");
    });
    harness.remove("pods", "orders-2");
    harness.reconcile_times(5).await;
    for pod in ["orders-0", "orders-1"] {
        let owner = harness.object("pods", pod)["metadata"]["ownerReferences"][0]["uid"].clone();
        assert_eq!(owner, "u-0", "garbage collection still deletes {pod}");
        harness.delete("pods", pod);
    }
    harness.settle().await;
    meet(&harness, 90, None).await;
}

#[tokio::test]
async fn tenants_are_not_refused_when_another_source_of_certificates_is_declared() {
    let mut harness = cluster(91, json!({})).await;
    // Their certificates are of the cluster's CA then.
    harness.group().rows.are_open = true;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "tenant", "port": 2479}));
    harness.settle_layout("blue").await;
    let provided = issued("orders.shop.svc");
    harness.foreign("secrets", json!({"metadata": {"name": "orders-tls"}, "data": provided}));
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"] = json!({"mode": "Provided", "secretName": "orders-tls"});
    });
    let provided = entries(&json!({"data": provided}));
    for _ in 0..TURNS {
        let tenant = entries(&harness.object("secrets", "blue-keyspace"));
        wait_for_clients(&harness);
        harness.reconcile(false).await.expect("a reconciliation");
        meet(&harness, 91, Some(&tenant)).await;
        let members = harness.members.0.lock().files.clone();
        if members.values().all(|files| files["tls.crt"] == provided["tls.crt"]) {
            return;
        }
    }
    panic!("members do not get the provided certificate");
}

#[tokio::test]
async fn an_authority_that_a_person_puts_in_place_is_told_with_the_way_out() {
    let mut harness = cluster(92, json!({})).await;
    harness.settle().await;
    let others = issued("example.com");
    harness.edit("secrets", "orders-ca", |secret| {
        for entry in ["tls.crt", "tls.key"] {
            secret["data"][entry] = others[entry].clone();
        }
    });
    harness.reconcile_times(3).await;
    let told = message(&harness, "Ready");
    assert!(
        told.contains("orders-ca") && told.contains("delete this Secret"),
        "{told}"
    );
    harness.remove("secrets", "orders-ca");
    harness.settle().await;
}

#[tokio::test]
async fn clients_are_served_soon_after_a_person_has_restored_an_old_secret_of_the_members() {
    let mut harness = cluster(93, json!({})).await;
    harness.settle().await;
    let backup = harness.object("secrets", "orders-members")["data"].clone();
    let former = entries(&json!({"data": backup}))["ca.crt"].clone();
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"]["authorityRenewedAt"] = json!("2026-12-20T00:00:00Z")
    });
    rotate(&mut harness, 93, |harness, trusted| {
        let authority = entries(&harness.object("secrets", "orders-ca"));
        trusted != former && trusted == authority["tls.crt"]
    })
    .await;
    harness.settle().await;
    // Many clients read the authorities when they start, and never again.
    let clients = entries(&harness.object("secrets", "orders-client"));
    harness.edit("secrets", "orders-members", |secret| secret["data"] = backup);
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    meet(&harness, 93, Some(&clients)).await;
}

#[tokio::test]
async fn members_that_an_operator_without_rights_cannot_ask_are_not_called_lost() {
    let mut harness = cluster(94, json!({})).await;
    harness.settle().await;
    harness.refuse(Refusal {
        method: "GET",
        resource: "secrets",
        name: "",
        code: 403,
        message: r#"secrets is forbidden: User "x" cannot get resource "secrets" in API group """#,
    });
    for _ in 0..3 {
        // A new operator remembers nothing.
        harness.reconcile(true).await.ok();
    }
    for kind in ["Available", "QuorumHealthy"] {
        assert_eq!(harness.condition(kind), ("Unknown".into(), "NotObserved".into()));
    }
    let told = message(&harness, "Ready");
    assert!(
        told.contains("members may serve") && told.contains("install the chart"),
        "{told}"
    );
    assert!(harness.status()["readyMembers"].is_null());
    harness.allow();
    harness.reconcile(true).await.expect("a reconciliation");
    harness.settle().await;
}

#[tokio::test]
async fn a_restart_of_the_operator_does_not_change_what_is_told_of_keyspaces() {
    let mut harness = cluster(95, json!({})).await;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "tenant"}));
    harness.settle_layout("blue").await;
    harness.settle().await;
    harness.settle_layout("blue").await;
    let before = harness.object("shardlayouts", "blue");
    harness.restart();
    // Its turn may come before that of the cluster.
    harness.reconcile_layout("blue").await.expect("a reconciliation");
    assert_eq!(harness.object("shardlayouts", "blue"), before);
    harness.reconcile(false).await.expect("a reconciliation");
    harness.settle_layout("blue").await;
}
