//! What keeps a tenant from moving, before the copy.

use std::sync::Arc;

use althing_admin::migration::{MemberSettings, MigrationState};
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use kube::core::DeserializeGuard;
use serde_json::{Value, json};

use super::certificates::TURNS;
use super::harness::{Harness, spec};
use super::tenants::{rounds, with_tls};
use super::tls::issued;
use super::trust_root::{ROOT, entry, forget_root, with_tenant};
use crate::certificates::TenantTrust;
use crate::migration::MigrationCluster;

/// Declares the cluster `next`, and lets it get its certificates. No member of it runs.
async fn declare_target(harness: &Harness, spec: Value) {
    let raw = json!({"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
        "metadata": {"name": "next", "namespace": "shop", "generation": 1}, "spec": spec});
    harness.foreign("raftclusters", raw);
    (0..3).for_each(|ordinal| harness.remove("pods", &format!("next-{ordinal}")));
    let raw = serde_json::from_value(harness.object("raftclusters", "next")).unwrap();
    let context = Arc::clone(&harness.context);
    crate::cluster::controller::reconcile(Arc::new(DeserializeGuard(Ok(raw))), context)
        .await
        .unwrap();
}

/// Why `blue` cannot move to `next`, if the members of `orders` tell these settings.
async fn refusal_with(harness: &Harness, settings: Option<MemberSettings>) -> Option<Obstacle> {
    let context = &harness.context;
    context.layout_cache.expire_snapshots();
    let observe = async |name| MigrationCluster::observe(context, "shop", name, "blue").await.unwrap();
    let (mut source, target) = (observe("orders").await, observe("next").await);
    source.state = Some(MigrationState {
        settings,
        ..MigrationState::default()
    });
    let layout = serde_json::from_value(harness.object("shardlayouts", "blue")).unwrap();
    let secret = serde_json::from_value(harness.object("secrets", "blue-keyspace")).unwrap();
    target.refusal(context, &layout, &TenantTrust::read(&secret), &source)
}

async fn refusal(harness: &Harness) -> Option<Obstacle> {
    refusal_with(harness, Some(MemberSettings::default())).await
}

/// Returns its message.
async fn assert_distrusted(harness: &Harness, expected: &str) -> String {
    let refusal = refusal(harness).await.expect("a refusal");
    assert!(
        refusal.reason == Reason::NoCommonCA && refusal.message.contains(expected),
        "{refusal:?}"
    );
    refusal.message
}

async fn await_root(harness: &mut Harness) {
    for _ in 0..TURNS {
        harness.reconcile_all().await;
        if entry(harness, "blue-keyspace", "ca.crt") == entry(harness, ROOT, "tls.crt") {
            return;
        }
    }
    panic!("the tenant does not get the root");
}

#[tokio::test]
async fn members_that_cannot_pass_their_settings_on_need_a_target_with_the_same() {
    let harness = with_tenant(36).await;
    declare_target(&harness, with_tls(3)).await;
    assert_eq!(refusal_with(&harness, None).await, None);
    for (field, value) in [
        ("autoCompaction", json!({"revisions": 500})),
        ("limits", json!({"maxTxnOps": 1000})),
    ] {
        let mut other = with_tls(3);
        other[field] = value;
        declare_target(&harness, other).await;
        let refused = refusal_with(&harness, None).await.expect(field);
        assert!(refused.stuck && refused.reason == Reason::NotSupported, "{refused:?}");
        assert!(
            refused.message.contains("orders are too old") && refused.message.contains(field),
            "{refused:?}"
        );
        assert_eq!(refusal(&harness).await, None, "newer members are asked by the Job");
    }
}

#[tokio::test]
async fn a_tenant_moves_between_clusters_that_were_created_apart_unless_its_clients_would_be_refused() {
    let mut harness = with_tenant(37).await;
    declare_target(&harness, with_tls(3)).await;
    assert_ne!(
        entry(&harness, "next-ca", "tls.crt"),
        entry(&harness, "orders-ca", "tls.crt")
    );
    assert_eq!(refusal(&harness).await, None);

    for admits in [true, false] {
        harness.edit("shardlayouts", "blue", |raw| {
            raw["spec"]["admitClusterClients"] = json!(admits)
        });
        rounds(&mut harness, 4).await;
        if admits {
            assert_distrusted(&harness, "admits the clients of orders").await;
        }
    }
    assert_eq!(refusal(&harness).await, None);

    // A client that runs would load the new Secret's certificate, but not its CA.
    harness.remove("secrets", "blue-keyspace");
    rounds(&mut harness, 4).await;
    assert_distrusted(&harness, "have restarted").await;

    harness.foreign(
        "secrets",
        json!({"metadata": {"name": "own"}, "data": issued("next.shop.svc")}),
    );
    for (tls, expected) in [
        (
            json!({"mode": "Provided", "secretName": "own"}),
            "both need spec.tls.mode Auto",
        ),
        (json!({"mode": "Disabled"}), "only one of orders and next has TLS"),
    ] {
        let mut other = spec(3);
        other["tls"] = tls;
        declare_target(&harness, other).await;
        assert_distrusted(&harness, expected).await;
    }
}

#[tokio::test]
async fn a_tenant_that_is_older_than_the_root_moves_by_the_word_that_its_clients_have_restarted() {
    let mut harness = with_tenant(38).await;
    forget_root(&mut harness);
    await_root(&mut harness).await;
    declare_target(&harness, with_tls(3)).await;
    let told = assert_distrusted(&harness, "Secret blue-keyspace is older than the trust root").await;
    let (key, value) = told.split(' ').find_map(|word| word.split_once('=')).unwrap();
    harness.edit("shardlayouts", "blue", |raw| {
        raw["metadata"]["annotations"] = json!({key: value})
    });
    assert_eq!(refusal(&harness).await, None);

    harness.remove("secrets", ROOT);
    harness.remove("configmaps", ROOT);
    await_root(&mut harness).await;
    assert_eq!(
        refusal(&harness).await.unwrap().reason,
        Reason::Waiting,
        "the target has the former root"
    );
    declare_target(&harness, with_tls(3)).await;
    assert_distrusted(&harness, "is older than the trust root").await;
}

#[tokio::test]
async fn a_cluster_that_began_with_a_copy_of_anothers_ca_keeps_it_and_takes_its_older_tenants() {
    let mut harness = with_tenant(39).await;
    forget_root(&mut harness);
    await_root(&mut harness).await;
    let metadata = json!({"name": "next-ca", "labels": {"app.kubernetes.io/managed-by": "althing-operator"}});
    let copy = harness.object("secrets", "orders-ca")["data"].clone();
    harness.foreign("secrets", json!({"metadata": metadata, "data": copy}));
    declare_target(&harness, with_tls(3)).await;
    assert_eq!(harness.object("secrets", "next-ca")["data"], copy);
    assert_eq!(
        entry(&harness, "next-members", "shown-root.crt"),
        entry(&harness, ROOT, "tls.crt")
    );
    assert_eq!(refusal(&harness).await, None);
}
