//! The trust root of a namespace: tenants know the members by it alone, through rotations, losses and the upgrade.

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::certificates::{TURNS, cluster, meet, message, wait_for_clients};
use super::harness::Harness;
use super::tenants::{assert_ready, rounds};
use super::tls::entries;

pub(super) const ROOT: &str = althing_crds::names::TRUST_ROOT;

pub(super) fn entry(harness: &Harness, secret: &str, name: &str) -> Vec<u8> {
    entries(&harness.object("secrets", secret))[name].clone()
}

/// A cluster with the tenant `blue`.
pub(super) async fn with_tenant(net: u8) -> Harness {
    let mut harness = cluster(net, json!({})).await;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    rounds(&mut harness, 8).await;
    assert_ready(&harness, "blue");
    harness
}

/// Leaves the Secrets as an operator of 0.1.1 has written them.
pub(super) fn forget_root(harness: &mut Harness) {
    const END: &str = "-----END CERTIFICATE-----\n";
    harness.remove("secrets", ROOT);
    harness.remove("configmaps", ROOT);
    let members = entries(&harness.object("secrets", "orders-members"));
    harness.edit("secrets", "orders-members", |secret| {
        secret["data"].as_object_mut().unwrap().remove("shown-root.crt");
        for (name, chain) in members.iter().filter(|(name, _)| name.starts_with("orders-")) {
            let first = str::from_utf8(chain).unwrap().split_inclusive(END).next().unwrap();
            secret["data"][name] = json!(ByteString(first.into()));
        }
    });
    harness.edit("secrets", "blue-keyspace", |secret| {
        secret["data"]["ca.crt"] = json!(ByteString(members["ca.crt"].clone()));
        let annotations = secret["metadata"]["annotations"].as_object_mut().unwrap();
        annotations
            .retain(|key, _| !["althing.dev/cluster-cas", "althing.dev/first-trust-root"].contains(&key.as_str()));
    });
    // Each turn carries the files to one member.
    (0..3).for_each(|_| harness.kubelet());
    harness.restart();
}

/// A client that knows only these CAs accepts every member.
async fn assert_accepts_members(harness: &Harness, net: u8, cas: &[u8]) {
    // The members in memory have one port, which takes the cluster's clients.
    let mut files = entries(&harness.object("secrets", "orders-client"));
    files.insert("ca.crt".to_owned(), cas.to_vec());
    meet(harness, net, Some(&files)).await;
}

/// Reconciles until the tenant has the root alone. Its clients accept the members, whenever they start.
async fn follow_root(harness: &mut Harness, net: u8, running: &[u8]) {
    let certificate = entry(harness, "blue-keyspace", "tls.crt");
    for _ in 0..TURNS {
        harness.reconcile_all().await;
        let given = entry(harness, "blue-keyspace", "ca.crt");
        assert_accepts_members(harness, net, running).await;
        assert_accepts_members(harness, net, &given).await;
        assert_eq!(
            entry(harness, "blue-keyspace", "tls.crt"),
            certificate,
            "it is no rotation"
        );
        if given == entry(harness, ROOT, "tls.crt") {
            return;
        }
    }
    panic!("the tenant does not get the root alone");
}

#[tokio::test]
async fn a_rotation_changes_no_ca_of_a_tenant_and_members_never_trust_the_root() {
    let mut harness = with_tenant(31).await;
    let (root, old) = (
        entry(&harness, ROOT, "tls.crt"),
        entry(&harness, "orders-ca", "tls.crt"),
    );
    assert!(harness.object("secrets", ROOT)["metadata"]["ownerReferences"].is_null());
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"]["authorityRenewedAt"] = json!("now")
    });
    for _ in 0..TURNS {
        wait_for_clients(&harness);
        harness.reconcile_all().await;
        assert_eq!(entry(&harness, "blue-keyspace", "ca.crt"), root);
        assert_accepts_members(&harness, 31, &root).await;
        let trusted = entry(&harness, "orders-members", "ca.crt");
        assert!(!trusted.windows(root.len()).any(|part| part == root));
        if trusted != old && trusted == entry(&harness, "orders-ca", "tls.crt") {
            return;
        }
    }
    panic!("the rotation does not end");
}

#[tokio::test]
async fn a_tenant_that_comes_from_a_cluster_with_another_ca_keeps_its_certificate() {
    let mut harness = with_tenant(57).await;
    for (cluster, is_kept) in [("former", true), ("orders", false)] {
        let before = entry(&harness, "blue-keyspace", "tls.crt");
        harness.edit("secrets", "blue-keyspace", |secret| {
            secret["metadata"]["annotations"]["althing.dev/cluster-cas"] = json!(format!("{cluster}:00ff"));
        });
        rounds(&mut harness, 2).await;
        assert_eq!(
            entry(&harness, "blue-keyspace", "tls.crt") == before,
            is_kept,
            "{cluster}"
        );
    }
}

#[tokio::test]
async fn the_first_root_of_a_running_cluster_cuts_no_client_off() {
    let mut harness = with_tenant(32).await;
    forget_root(&mut harness);
    let ca = entry(&harness, "blue-keyspace", "ca.crt");
    follow_root(&mut harness, 32, &ca).await;
    assert_eq!(harness.condition("CertificatesValid").1, "Valid");
}

#[tokio::test]
async fn among_members_of_0_1_a_tenant_keeps_the_clusters_ca_beside_the_root() {
    let mut harness = cluster(33, json!({})).await;
    harness.group().rows.are_open = true;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    rounds(&mut harness, 8).await;
    let given = entry(&harness, "blue-keyspace", "ca.crt");
    let [root, ca] = [ROOT, "orders-ca"].map(|secret| entry(&harness, secret, "tls.crt"));
    assert!(given == [&root[..], &ca].concat() || given == [ca, root].concat());
    let annotations = &harness.object("secrets", "blue-keyspace")["metadata"]["annotations"];
    assert_eq!(
        annotations["althing.dev/renewed-for-rotation"], "true",
        "an operator of 0.1.1 would revoke the certificate"
    );
}

#[tokio::test]
async fn a_lost_root_is_reported_until_it_is_restored_or_a_person_asks_for_another() {
    let mut harness = with_tenant(34).await;
    let (saved, root) = (harness.object("secrets", ROOT), entry(&harness, ROOT, "tls.crt"));
    let members = harness.object("secrets", "orders-members");
    let mut damaged = saved.clone();
    damaged["data"]["tls.key"] = harness.object("secrets", "orders-ca")["data"]["tls.key"].clone();
    for (found, expected) in [
        (None, "is lost"),
        (Some(damaged), "has no root that the operator has made"),
    ] {
        harness.remove("secrets", ROOT);
        if let Some(found) = &found {
            harness.foreign("secrets", found.clone());
        }
        harness.restart();
        rounds(&mut harness, 3).await;
        assert_eq!(
            harness.object("secrets", ROOT)["data"],
            found.unwrap_or_default()["data"]
        );
        assert_eq!(harness.condition("Ready"), ("False".into(), "SecretUnavailable".into()));
        let told = message(&harness, "Ready");
        assert!(
            told.contains(expected) && told.contains("kubectl delete secret,configmap"),
            "{told}"
        );
        assert_eq!(entry(&harness, "blue-keyspace", "ca.crt"), root);

        harness.foreign("secrets", saved.clone());
        harness.settle().await;
        assert_eq!(harness.object("secrets", "orders-members"), members);
    }

    harness.remove("secrets", ROOT);
    harness.remove("configmaps", ROOT);
    follow_root(&mut harness, 34, &root).await;
    assert_ne!(entry(&harness, ROOT, "tls.crt"), root);
    let told = message(&harness, "CertificatesValid");
    assert!(told.contains("clients of tenants must restart before"), "{told}");

    let replacement = entry(&harness, ROOT, "tls.crt");
    harness.remove("secrets", ROOT);
    harness.foreign("secrets", saved);
    harness.restart();
    rounds(&mut harness, 3).await;
    let told = message(&harness, "Ready");
    assert!(told.contains("perhaps one that was replaced"), "{told}");
    assert_eq!(entry(&harness, "blue-keyspace", "ca.crt"), replacement);
    harness.remove("configmaps", ROOT);
    follow_root(&mut harness, 34, &replacement).await;
}

#[tokio::test]
async fn two_turns_that_find_no_root_end_with_one() {
    let harness = cluster(35, json!({})).await;
    let cluster = crate::cluster::build::fixtures::cluster();
    // The client's requests are answered by another task, so both have read before one writes.
    let keep = || crate::certificates::TrustRoot::keep(&harness.context, &cluster);
    let roots = <[_; 2]>::from(tokio::join!(keep(), keep()));
    assert_eq!(
        harness.server.0.lock().writes,
        4,
        "both create a Secret, and write the ConfigMap"
    );
    let stored = String::from_utf8(entry(&harness, ROOT, "tls.crt")).unwrap();
    for root in roots {
        assert_eq!(root.unwrap().unwrap().certificate(), stored);
    }
    assert_eq!(
        harness.object("configmaps", ROOT)["data"]["ca.crt"],
        Value::from(stored)
    );
}
