//! A tenant is closed to what was not issued for it, and what is taken away stays away.

use althing_admin::{ClusterClients, KeyspaceAccess};
use althing_tls::{CaBundle, Purpose};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use serde_json::{Value, json};

use super::{apply, cluster, delete, uid};
use crate::tests::harness::Harness;
use crate::tests::platforms::entry;
use crate::tests::tenants::{assert_ready, authorities, rounds};

/// Whether one of a keyspace's own CAs has signed a certificate.
pub(in crate::tests) fn opens(harness: &Harness, keyspace: &str, certificate: &str) -> bool {
    let trusted = authorities(harness, keyspace).unwrap_or_default();
    let trusted = CertificateDer::pem_slice_iter(trusted.as_bytes()).map(Result::unwrap);
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let trusted = CaBundle::new(trusted.collect()).unwrap();
    trusted
        .verify(&certificate, &[], Purpose::Client, UnixTime::now())
        .is_ok()
}

fn access(harness: &Harness, keyspace: &str) -> KeyspaceAccess {
    harness.group().layout.keyspaces[keyspace]
        .request
        .access
        .clone()
        .unwrap()
}

fn certificate(harness: &Harness, secret: &str) -> String {
    entry(harness, secret, "tls.crt")
}

/// `spec.deliverTo` for Secrets that consent to the layout blue.
fn to(harness: &Harness, secrets: &[&str]) -> Value {
    let target = |name: &&str| {
        if harness.object("secrets", name).is_null() {
            let consent = json!({"althing.dev/accept-from": "shop/blue"});
            harness.foreign("secrets", json!({"metadata": {"name": name, "annotations": consent}}));
        }
        json!({"namespace": "shop", "secretName": name})
    };
    secrets.iter().map(target).collect()
}

async fn set(harness: &mut Harness, layout: &str, field: &str, value: Value) {
    harness.edit("shardlayouts", layout, |raw| raw["spec"][field] = value);
    rounds(harness, 3).await;
    assert_ready(harness, layout);
}

async fn upgrade(harness: &mut Harness) {
    harness.group().rows.are_open = false;
    rounds(harness, 4).await;
}

#[tokio::test]
async fn a_recipient_that_goes_is_revoked_and_the_others_keep_their_certificates() {
    let mut harness = cluster(114, 1).await;
    let [both, one] = [&["first", "second"][..], &["second"]].map(|secrets| to(&harness, secrets));
    apply(&mut harness, "blue", json!({"deliverTo": both})).await;
    let all = |harness: &Harness| ["first", "second", "blue-keyspace"].map(|secret| certificate(harness, secret));
    let given = all(&harness);
    let valid = |harness: &Harness| given.each_ref().map(|certificate| opens(harness, "blue", certificate));
    assert_eq!(valid(&harness), [true; 3]);
    harness.restart();
    set(&mut harness, "blue", "deliverTo", one).await;
    assert_eq!((valid(&harness), &all(&harness)), ([false, true, true], &given));
    assert_eq!(harness.group().rows.committed_revocations, 1);
    assert_eq!(
        access(&harness, "blue").recipients.unwrap(),
        ["blue-keyspace", "shop/second"]
    );
    set(&mut harness, "blue", "deliverTo", both).await;
    assert_eq!(valid(&harness), [false, true, true]);
    assert!(opens(&harness, "blue", &certificate(&harness, "first")));
}

#[tokio::test]
async fn a_retained_tenant_goes_to_other_recipients_only_by_its_uid_and_then_leaves_the_former_ones() {
    let mut harness = cluster(115, 1).await;
    let [first, second] = ["first", "second"].map(|secret| json!({"deliverTo": to(&harness, &[secret])}));
    apply(&mut harness, "blue", first.clone()).await;
    let (tenant, former) = (uid(&harness, "blue"), certificate(&harness, "first"));
    delete(&mut harness, "blue").await;
    assert_eq!(harness.status()["undeclaredKeyspaces"][0]["name"], "blue");

    let mut next = second;
    next["deletionPolicy"] = json!("Delete");
    assert_eq!(apply(&mut harness, "blue", next.clone()).await, "TenantDiffers");
    assert_eq!(certificate(&harness, "second"), "");
    delete(&mut harness, "blue").await;
    assert_eq!(apply(&mut harness, "blue", first).await, "AsDeclared");
    assert!(opens(&harness, "blue", &former));

    delete(&mut harness, "blue").await;
    next["tenantUID"] = tenant;
    assert_eq!(apply(&mut harness, "blue", next).await, "AsDeclared");
    assert!(opens(&harness, "blue", &certificate(&harness, "second")) && !opens(&harness, "blue", &former));
}

#[tokio::test]
async fn a_retained_tenant_does_not_go_to_a_new_secret_of_the_same_name() {
    let mut harness = cluster(132, 1).await;
    let mut spec = json!({"deliverTo": to(&harness, &["first"])});
    apply(&mut harness, "blue", spec.clone()).await;
    let tenant = uid(&harness, "blue");
    delete(&mut harness, "blue").await;
    // Its owner has guessed the annotation with the UID.
    harness.edit("secrets", "first", |raw| raw["data"] = json!({}));
    assert_eq!(apply(&mut harness, "blue", spec.clone()).await, "TenantDiffers");
    assert_eq!(certificate(&harness, "first"), "");
    delete(&mut harness, "blue").await;
    spec["tenantUID"] = tenant;
    assert_eq!(apply(&mut harness, "blue", spec).await, "AsDeclared");
}

#[tokio::test]
async fn a_refused_edit_holds_no_withdrawal_back() {
    let partitioned = json!({"hash": {"slots": 64}});
    for (network, field, value, reason) in [
        (133, "port", json!(2579), "PortTaken"),
        (134, "partitioning", partitioned, "PartitioningDiffers"),
    ] {
        let mut harness = cluster(network, 1).await;
        let [both, one] = [&["first", "second"][..], &["second"]].map(|secrets| to(&harness, secrets));
        apply(&mut harness, "apple", json!({"port": 2579})).await;
        let spec = json!({"service": {}, "port": 2479, "deliverTo": both, "admitClusterClients": true});
        apply(&mut harness, "blue", spec).await;
        let given = ["first", "second"].map(|secret| certificate(&harness, secret));
        harness.edit("shardlayouts", "blue", |raw| {
            (raw["spec"][field], raw["spec"]["deliverTo"]) = (value, one);
            raw["spec"]["admitClusterClients"] = json!(false);
        });
        rounds(&mut harness, 4).await;
        let status = harness.object("shardlayouts", "blue")["status"].to_string();
        assert!(status.contains(reason), "{status}");
        assert_eq!(
            given.each_ref().map(|given| opens(&harness, "blue", given)),
            [false, true]
        );
        assert_eq!(access(&harness, "blue").cluster_clients, ClusterClients::Refused);
        assert_eq!(harness.group().layout.keyspaces["blue"].request.port, Some(2479));
        assert_eq!(harness.group().rows.committed_revocations, 1);
    }
}

#[tokio::test]
async fn a_layout_that_is_edited_and_deleted_behind_the_operators_back_withdraws_before_it_goes() {
    for (network, is_revoked) in [(135, false), (138, true)] {
        let mut harness = cluster(network, 1).await;
        let [both, one] = [&["first", "second"][..], &["second"]].map(|secrets| to(&harness, secrets));
        apply(&mut harness, "blue", json!({"deliverTo": both})).await;
        let given = certificate(&harness, "first");
        harness.edit("shardlayouts", "blue", |raw| match is_revoked {
            true => raw["spec"]["tls"] = json!({"revokedAt": "today"}),
            false => raw["spec"]["deliverTo"] = one,
        });
        harness.delete("shardlayouts", "blue");
        harness.restart();
        rounds(&mut harness, 6).await;
        assert_eq!(harness.names("shardlayouts"), [""; 0]);
        assert!(!opens(&harness, "blue", &given) && opens(&harness, "blue", &certificate(&harness, "second")));
        assert_eq!(harness.group().rows.committed_revocations, 1);
    }
}

#[tokio::test]
async fn only_an_edit_of_access_keeps_a_deleted_layout_while_its_cluster_does_nothing() {
    let mut harness = cluster(139, 1).await;
    for name in ["blue", "green"] {
        apply(&mut harness, name, json!({"admitClusterClients": true})).await;
    }
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["paused"] = json!(true));
    harness.edit("shardlayouts", "blue", |raw| {
        raw["spec"]["admitClusterClients"] = json!(false)
    });
    harness.edit("shardlayouts", "green", |raw| raw["spec"]["quota"] = json!("1Gi"));
    for name in ["blue", "green"] {
        delete(&mut harness, name).await;
    }
    assert_eq!(harness.names("shardlayouts"), ["blue"]);
    assert_eq!(harness.layout_condition("blue", "Ready").1, "Paused");
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["paused"] = json!(false));
    rounds(&mut harness, 6).await;
    assert_eq!(harness.names("shardlayouts"), [""; 0]);
    assert_eq!(access(&harness, "blue").cluster_clients, ClusterClients::Refused);
}

#[tokio::test]
async fn a_layout_with_only_a_port_has_a_ca_of_its_own_and_admits_the_clusters_clients_only_while_it_says_so() {
    let mut harness = cluster(116, 1).await;
    assert_eq!(apply(&mut harness, "green", json!({"port": 2579})).await, "AsDeclared");
    assert_eq!(
        entry(&harness, "green-keyspace", "endpoint"),
        "https://orders.shop.svc:2579"
    );
    let (first, closed) = (certificate(&harness, "green-keyspace"), access(&harness, "green"));
    assert!(opens(&harness, "green", &first) && closed.own_authorities_only);
    assert_eq!(closed.cluster_clients, ClusterClients::Refused);

    set(&mut harness, "green", "admitClusterClients", json!(true)).await;
    assert_eq!(access(&harness, "green").cluster_clients, ClusterClients::Admitted);
    set(&mut harness, "green", "admitClusterClients", Value::Null).await;
    assert_eq!(access(&harness, "green"), closed);
    assert_eq!(harness.group().rows.committed_revocations, 1);

    set(&mut harness, "green", "tls", json!({"revokedAt": "today"})).await;
    assert!(!opens(&harness, "green", &first) && opens(&harness, "green", &certificate(&harness, "green-keyspace")));
}

#[tokio::test]
async fn the_upgrade_records_who_has_access_and_revokes_nothing() {
    let mut harness = cluster(117, 1).await;
    harness.group().rows.are_open = true;
    let [both, one] = [&["first", "second"][..], &["second"]].map(|secrets| to(&harness, secrets));
    apply(&mut harness, "blue", json!({"deliverTo": both})).await;
    apply(&mut harness, "green", json!({"port": 2579})).await;
    let shared = certificate(&harness, "first");
    assert_eq!(certificate(&harness, "blue-keyspace"), shared);
    assert_eq!(authorities(&harness, "green"), None);

    upgrade(&mut harness).await;
    let admits =
        |harness: &Harness, name| harness.object("shardlayouts", name)["status"]["admitsClusterClients"].clone();
    assert_eq!([admits(&harness, "blue"), admits(&harness, "green")], [false, true]);
    assert!(opens(&harness, "blue", &shared) && opens(&harness, "green", &certificate(&harness, "green-keyspace")));
    assert!(!access(&harness, "green").own_authorities_only);
    assert_eq!(harness.group().rows.committed_revocations, 0);

    let others = ["second", "blue-keyspace"].map(|secret| certificate(&harness, secret));
    set(&mut harness, "blue", "deliverTo", one).await;
    assert!(!opens(&harness, "blue", &shared) && others.iter().all(|other| opens(&harness, "blue", other)));

    // The clients' time to follow is over.
    let passed = data_encoding::BASE64.encode(br#"{"clusterCaUntil":1,"holders":{}}"#);
    harness.edit("secrets", "green-keyspace", |raw| {
        raw["data"]["recipients.json"] = json!(passed)
    });
    rounds(&mut harness, 3).await;
    let green = access(&harness, "green");
    assert_eq!(
        (green.own_authorities_only, green.cluster_clients),
        (true, ClusterClients::Inherited)
    );
    set(&mut harness, "green", "admitClusterClients", json!(false)).await;
    set(&mut harness, "green", "admitClusterClients", Value::Null).await;
    assert_eq!(admits(&harness, "green"), false);
}

#[tokio::test]
async fn what_was_retained_or_revoked_before_the_upgrade_is_closed_by_it() {
    let mut harness = cluster(118, 1).await;
    harness.group().rows.are_open = true;
    let [first, second] = ["first", "second"].map(|secret| json!({"deliverTo": to(&harness, &[secret])}));
    apply(&mut harness, "blue", first).await;
    delete(&mut harness, "blue").await;
    let revoked = json!({"port": 2579, "tls": {"revokedAt": "today"}});
    assert_eq!(apply(&mut harness, "green", revoked).await, "UpgradePending");

    upgrade(&mut harness).await;
    assert_ready(&harness, "green");
    assert!(access(&harness, "green").own_authorities_only);
    assert_eq!(apply(&mut harness, "blue", second).await, "TenantDiffers");
}

#[tokio::test]
async fn a_deletion_can_be_undone_for_a_week_unless_the_layout_says_otherwise() {
    let mut harness = cluster(119, 1).await;
    for (name, grace) in [("blue", Value::Null), ("green", json!(0))] {
        let spec = json!({"deletionPolicy": "Delete", "deletionGraceSeconds": grace});
        apply(&mut harness, name, spec).await;
        delete(&mut harness, name).await;
    }
    assert_eq!(harness.group().rows.graces, [604_800, 0]);
}
