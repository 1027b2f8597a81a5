//! How many requests a settled cluster sends to the API server.

use serde_json::json;

use super::harness::{Harness, spec};
use super::refusals::Refusal;

/// Seconds between two reconciliations of a settled cluster or layout.
const LOOK: u32 = 10;

fn requests(harness: &Harness) -> u64 {
    harness.server.0.lock().requests
}

#[tokio::test]
async fn a_settled_cluster_with_a_layout_costs_less_than_a_request_in_twenty_seconds() {
    let mut harness = Harness::new(
        60,
        json!({"members": 3, "version": "0.1.1", "storage": {"size": "1Gi"}, "tls": {"mode": "Auto"}}),
    )
    .await;
    harness.settle().await;
    harness.declare("orders", 0, json!({"shards": 2}));
    harness.settle_layout("orders").await;
    harness.settle().await;
    let before = requests(&harness);
    // One hour.
    let looks = 3600 / LOOK;
    for _ in 0..looks {
        harness.reconcile(false).await.expect("a reconciliation");
        harness.reconcile_layout("orders").await.expect("a reconciliation");
    }
    let made = f64::from(u32::try_from(requests(&harness) - before).expect("few"));
    let a_second = made / f64::from(looks * LOOK);
    println!("{made} requests in an hour, {a_second:.4} a second");
    assert!(a_second < 0.05, "{a_second}");
}

#[tokio::test]
async fn a_stopped_cluster_costs_no_request() {
    let mut harness = Harness::new(61, spec(3)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(0));
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.names("pods"), Vec::<String>::new());
    assert_eq!(harness.condition("Ready"), ("True".into(), "Hibernating".into()));
    let before = requests(&harness);
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(requests(&harness), before);
}

#[tokio::test]
async fn a_member_that_cannot_start_for_days_costs_no_requests() {
    let mut harness = Harness::new(63, spec(3)).await;
    harness.settle().await;
    harness.missing_tag = "0.1.9";
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["version"] = json!("0.1.9"));
    harness.reconcile_times(10).await;
    assert_eq!(harness.condition("Degraded"), ("True".into(), "MemberPending".into()));
    let before = requests(&harness);
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(requests(&harness), before);
}

#[tokio::test]
async fn a_certificate_that_is_refused_for_days_costs_hardly_any_requests() {
    let mut harness = Harness::new(
        64,
        json!({"members": 3, "version": "0.1.1", "storage": {"size": "1Gi"}, "tls": {"mode": "Auto"}}),
    )
    .await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"] = json!({"mode": "Provided", "secretName": "missing"});
    });
    harness.reconcile_times(5).await;
    assert_eq!(
        harness.condition("Ready"),
        ("False".into(), "CertificateRefused".into())
    );
    harness.wait_for_certificates();
    harness.reconcile(false).await.expect("a reconciliation");
    let before = requests(&harness);
    // Less than a minute.
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(requests(&harness), before);
}

#[tokio::test]
async fn the_layouts_of_a_cluster_with_a_refused_step_cost_no_requests() {
    let mut harness = Harness::new(65, spec(3)).await;
    harness.settle().await;
    harness.declare("orders", 0, json!({"shards": 2}));
    harness.settle_layout("orders").await;
    harness.settle().await;
    harness.refuse(Refusal {
        method: "PATCH",
        resource: "services",
        name: "orders",
        code: 403,
        message: "not here",
    });
    harness.edit("services", "orders", |service| {
        service["metadata"]["labels"] = json!({"team": "shop"})
    });
    harness.reconcile_times(5).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "StepFailed".into()));
    // It reads the layout once after its own last write.
    harness.reconcile_layout("orders").await.expect("a reconciliation");
    let before = requests(&harness);
    for _ in 0..10 {
        harness.reconcile_layout("orders").await.expect("a reconciliation");
    }
    assert_eq!(requests(&harness), before);
}
