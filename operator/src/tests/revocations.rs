//! A revocation waits for no timer, no other Secret and no quorum of the member that is to enforce it.

use serde_json::{Value, json};

use super::harness::Harness;
use super::identities::{apply, cluster};
use super::tenants::{assert_ready, authorities, rounds};

fn revoke(harness: &Harness) {
    harness.edit("shardlayouts", "blue", |raw| {
        raw["spec"]["tls"]["revokedAt"] = json!("today")
    });
}

#[tokio::test]
async fn a_change_of_a_secret_takes_effect_in_the_next_reconciliation() {
    let mut harness = cluster(186, 1).await;
    harness.foreign(
        "secrets",
        json!({"metadata": {"name": "etcd", "annotations": {"althing.dev/accept-from": "shop/blue"}}}),
    );
    apply(
        &mut harness,
        "blue",
        json!({"deliverTo": [{"namespace": "shop", "secretName": "etcd"}]}),
    )
    .await;
    let before = authorities(&harness, "blue").unwrap();
    harness.remove("secrets", "blue-keyspace");
    harness.reconcile(false).await.unwrap();
    let due = |scope| harness.context.secret_watch.due.take(Some(scope)).len();
    assert_eq!(["bank", "shop", "shop"].map(due), [0, 1, 0]);
    rounds(&mut harness, 1).await;
    assert!(!authorities(&harness, "blue").unwrap().contains(&before));
    assert_eq!(harness.layout_condition("blue", "Ready").0, "False");
    rounds(&mut harness, 3).await;

    harness.edit("secrets", "etcd", |secret| secret["data"] = Value::Null);
    rounds(&mut harness, 1).await;
    assert!(harness.object("secrets", "etcd")["data"]["tls.crt"].is_string());
    harness.edit("secrets", "etcd", |secret| {
        secret["metadata"]["annotations"] = json!({})
    });
    rounds(&mut harness, 1).await;
    assert_eq!(harness.layout_condition("blue", "Ready").1, "DeliveryRefused");
}

#[tokio::test]
async fn a_missing_client_ca_stays_trusted_and_blocks_no_revocation() {
    let mut harness = cluster(187, 1).await;
    let ca = harness.object("secrets", "orders-client")["data"]["ca.crt"].clone();
    harness.foreign("secrets", json!({"metadata": {"name": "own"}, "data": {"ca.crt": ca}}));
    apply(
        &mut harness,
        "blue",
        json!({"tls": {"clientCA": {"secretName": "own"}}}),
    )
    .await;
    let text = |entry: &Value| {
        String::from_utf8(
            data_encoding::BASE64
                .decode(entry.as_str().unwrap().as_bytes())
                .unwrap(),
        )
        .unwrap()
    };
    let before = authorities(&harness, "blue");
    harness.remove("secrets", "own");
    revoke(&harness);
    rounds(&mut harness, 2).await;
    let issuers = text(&harness.object("secrets", "blue-keyspace")["data"]["issuers.crt"]);
    assert_ne!(authorities(&harness, "blue"), before);
    assert_eq!(authorities(&harness, "blue"), Some(text(&ca) + &issuers));
    assert_eq!(harness.layout_condition("blue", "Ready").1, "ClientCARefused");
}

#[tokio::test]
async fn a_member_that_is_cut_off_is_told_for_as_long_as_it_lags() {
    let mut harness = cluster(188, 3).await;
    harness.group().rows.cut_off = Some(2);
    apply(&mut harness, "blue", json!({})).await;
    let told = |harness: &Harness| std::mem::take(&mut harness.group().rows.revocations);
    assert_eq!(told(&harness), []);
    revoke(&harness);
    rounds(&mut harness, 2).await;
    assert_eq!(told(&harness), [(2, "blue".to_owned())]);
    assert_ready(&harness, "blue");
    harness.restart();
    rounds(&mut harness, 1).await;
    assert_eq!(told(&harness).len(), 1);

    harness.group().rows.takes_no_revocation = true;
    rounds(&mut harness, 1).await;
    assert_eq!(harness.layout_condition("blue", "Ready").1, "RevocationPending");
    harness.group().rows = Default::default();
    rounds(&mut harness, 1).await;
    assert_ready(&harness, "blue");
    assert_eq!(told(&harness), []);
}

#[tokio::test]
async fn a_revocation_is_pending_until_the_tenants_shard_has_committed_it() {
    let mut harness = cluster(97, 3).await;
    apply(&mut harness, "blue", json!({})).await;
    harness.group().rows.cannot_commit = true;
    revoke(&harness);
    rounds(&mut harness, 3).await;
    assert_eq!(harness.layout_condition("blue", "Ready").1, "RevocationPending");
    harness.restart();
    harness.group().rows.cannot_commit = false;
    rounds(&mut harness, 3).await;
    assert_ready(&harness, "blue");
    assert_eq!(harness.group().rows.committed_revocations, 1);
}
