//! Clusters with TLS: members refuse callers that they do not know, and get new files one after the other.

use k8s_openapi::ByteString;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

use super::harness::Harness;
use super::members::Members;
use super::tls::{Files, caller, entries, issued};
use super::trust_root::ROOT;

/// Each turn may change the files of one member only.
pub(super) const TURNS: usize = 80;
const OWN_SECRETS: [&str; 3] = ["orders-ca", "orders-client", "orders-members"];

pub(super) async fn cluster(net: u8, tls: Value) -> Harness {
    Harness::new(
        net,
        json!({"members": 3, "version": "0.1.1", "storage": {"size": "1Gi"}, "tls": tls}),
    )
    .await
}

/// Changes with every pod that is replaced.
fn pods(harness: &Harness) -> Vec<Value> {
    let pods = harness.names("pods").into_iter();
    pods.map(|pod| harness.object("pods", &pod)["metadata"]["uid"].clone())
        .collect()
}

pub(super) fn message(harness: &Harness, kind: &str) -> String {
    let conditions = harness.status()["conditions"].clone();
    let mut conditions = conditions.as_array().expect("conditions").iter();
    let found = conditions.find(|condition| condition["type"] == kind);
    found.expect("the condition")["message"].to_string()
}

/// Every member calls every member, and so does a client with these files.
pub(super) async fn meet(harness: &Harness, net: u8, other: Option<&Files>) {
    let members = harness.members.0.lock().files.clone();
    for (at, files) in members.values().chain(other).enumerate() {
        let caller = caller(files);
        for ordinal in members.keys() {
            let url = format!("https://{}:2381", Members::address(net, *ordinal));
            if let Err(error) = caller.at(&url).status().await {
                panic!("caller {at} and member {ordinal} refuse each other: {error}");
            }
        }
    }
}

/// Lets the time pass that clients have.
pub(super) fn wait_for_clients(harness: &Harness) {
    harness.edit("secrets", "orders-members", |secret| {
        secret["metadata"]["annotations"]["althing.dev/authorities-since"] = json!("0");
    });
}

/// Reconciles until members trust nothing but the authorities that `is_wanted` describes, while no call is refused.
pub(super) async fn rotate(harness: &mut Harness, net: u8, is_wanted: impl Fn(&Harness, &[u8]) -> bool) {
    let mut clients = harness.object("secrets", "orders-client");
    for _ in 0..TURNS {
        harness.reconcile(false).await.expect("a reconciliation");
        let files = clients.is_object().then(|| entries(&clients));
        meet(harness, net, files.as_ref()).await;
        let members = harness.members.0.lock().files.clone();
        if members.values().all(|files| is_wanted(harness, &files["ca.crt"])) {
            return;
        }
        // Clients have read their new files when their time is over.
        clients = harness.object("secrets", "orders-client");
        wait_for_clients(harness);
    }
    panic!("the rotation does not end: {}", message(harness, "CertificatesValid"));
}

#[tokio::test]
async fn a_new_cluster_gets_certificates_and_an_authority_follows_another_while_everyone_talks() {
    let mut harness = cluster(80, json!({"mode": "Auto"})).await;
    harness.settle().await;
    assert_eq!(
        harness.names("secrets"),
        ["orders-ca", "orders-client", "orders-members", ROOT]
    );
    assert_eq!(harness.condition("CertificatesValid"), ("True".into(), "Valid".into()));
    for policy in ["Delete", "Retain"] {
        harness.edit("raftclusters", "orders", |raw| {
            raw["spec"]["volumeRetention"] = json!({"whenDeleted": policy})
        });
        harness.settle().await;
        for secret in harness.names("secrets") {
            let owner = &harness.object("secrets", &secret)["metadata"]["ownerReferences"][0]["name"];
            let stays = secret == ROOT || (policy == "Retain" && secret == "orders-ca");
            assert_eq!(owner, &json!((!stays).then_some("orders")), "{secret} with {policy}");
        }
    }
    let (pods_before, before) = (pods(&harness), entries(&harness.object("secrets", "orders-client")));

    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"]["authorityRenewedAt"] = json!("2026-12-20T00:00:00Z")
    });
    let old = before["ca.crt"].clone();
    rotate(&mut harness, 80, |harness, trusted| {
        let authority = entries(&harness.object("secrets", "orders-ca"));
        trusted != old && trusted == authority["tls.crt"]
    })
    .await;
    harness.settle().await;
    assert_eq!(pods(&harness), pods_before, "no pod was replaced");
    let after = entries(&harness.object("secrets", "orders-client"));
    assert!(after["tls.crt"] != before["tls.crt"] && after["ca.crt"] != before["ca.crt"]);
    let told = harness.server.0.lock().notes.join("\n");
    assert!(!told.contains("PRIVATE KEY") && !message(&harness, "CertificatesValid").contains("PRIVATE KEY"));
}

#[tokio::test]
async fn among_members_of_0_1_the_clients_of_a_keyspace_have_its_address_and_a_certificate_that_names_it() {
    let mut harness = cluster(89, json!({})).await;
    harness.group().rows.are_open = true;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "tenant", "port": 2479}));
    harness.declare("without-port", 0, json!({"keyspace": "events"}));
    harness.declare("whole", 0, json!({"port": 2579}));
    harness.settle().await;
    for _ in 0..8 {
        harness.reconcile_layout("blue").await.expect("a reconciliation");
    }
    assert_eq!(harness.layout_condition("blue", "Ready").1, "CertificatePending");
    harness.settle().await;
    harness.settle_layout("blue").await;
    let expected = ["blue-keyspace", "orders-ca", "orders-client", "orders-members", ROOT];
    assert_eq!(harness.names("secrets"), expected);
    let secret = harness.object("secrets", "blue-keyspace");
    let owners = secret["metadata"]["ownerReferences"].as_array().expect("owners");
    assert_eq!((owners.len(), &owners[0]["uid"]), (2, &json!("u-blue")));
    let first = entries(&secret);
    assert_eq!(first["endpoint"], b"https://orders.shop.svc:2479");
    let uid = harness.object("shardlayouts", "blue")["status"]["tenantUID"].clone();
    assert!(names(&first, "root@tenant") && names(&first, &format!("althing-tenant:{}", uid.as_str().unwrap())));
    meet(&harness, 89, Some(&first)).await;
    for _ in 0..3 {
        harness.reconcile(true).await.expect("a reconciliation");
    }
    assert_eq!(
        harness.object("secrets", "blue-keyspace"),
        secret,
        "nothing has changed"
    );

    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"]["authorityRenewedAt"] = json!("2026-12-20T00:00:00Z")
    });
    let old = first["ca.crt"].clone();
    rotate(&mut harness, 89, |harness, trusted| {
        let authority = entries(&harness.object("secrets", "orders-ca"));
        let [clients, tenant] =
            ["orders-client", "blue-keyspace"].map(|name| entries(&harness.object("secrets", name)));
        assert!(clients["ca.crt"] == tenant["ca.crt"], "both follow at the same time");
        trusted != old && trusted == authority["tls.crt"]
    })
    .await;
    let second = entries(&harness.object("secrets", "blue-keyspace"));
    meet(&harness, 89, Some(&second)).await;

    // The layout was deleted and declared anew, for another keyspace. The first has no tenant, so its Secret gives way.
    harness.edit("shardlayouts", "blue", |raw| {
        raw["metadata"]["uid"] = json!("u-later");
        raw["spec"]["keyspace"] = json!("other");
        raw["status"] = json!({});
    });
    harness.group().layout.keyspaces.remove("tenant");
    for _ in 0..8 {
        harness.reconcile_all().await;
    }
    let secret = harness.object("secrets", "blue-keyspace");
    assert_eq!(secret["metadata"]["ownerReferences"][0]["uid"], "u-later");
    assert!(names(&entries(&secret), "root@other"));
}

#[tokio::test]
async fn the_authorities_of_a_keyspaces_own_clients_follow_their_secret_and_their_key_stays_there() {
    let mut harness = cluster(96, json!({})).await;
    harness.settle().await;
    harness.declare(
        "blue",
        0,
        json!({"keyspace": "blue", "port": 2479, "tls": {"clientCA": {"secretName": "blue-ca"}}}),
    );
    harness
        .reconcile_layout("blue")
        .await
        .expect("it is told, and no failure of the operator");
    assert_eq!(
        harness.layout_condition("blue", "Degraded"),
        ("True".into(), "ClientCARefused".into())
    );
    for _ in 0..2 {
        let files = entries(&json!({"data": issued("blue")}));
        let with_key = ByteString([&files["tls.key"][..], &files["ca.crt"]].concat());
        let secret = json!({"metadata": {"name": "blue-ca"}, "data": {"ca.crt": with_key}});
        harness.foreign("secrets", secret);
        harness.settle_layout("blue").await;
        let issuers = entries(&harness.object("secrets", "blue-keyspace"))["issuers.crt"].clone();
        let members = harness.members.0.lock();
        let given = members.layout.keyspaces["blue"].request.client_authorities.clone();
        assert_eq!(
            given.map(String::into_bytes),
            Some([&files["ca.crt"][..], &issuers].concat())
        );
    }
}

/// Whether the certificate of a client has this name.
fn names(files: &Files, name: &str) -> bool {
    has_name(&files["tls.crt"], name)
}

/// Whether the certificate has this name.
pub(super) fn has_name(certificate: &[u8], name: &str) -> bool {
    let certificate = CertificateDer::from_pem_slice(certificate).expect("a certificate");
    let mut parts = certificate.windows(name.len());
    parts.any(|part| part == name.as_bytes())
}

#[tokio::test]
async fn certificates_stay_as_they_are_while_nothing_changes() {
    let mut harness = cluster(81, json!({})).await;
    harness.settle().await;
    let versions = |harness: &Harness| {
        let secrets = harness.names("secrets").into_iter();
        let secrets = secrets.map(|name| harness.object("secrets", &name)["metadata"]["resourceVersion"].clone());
        secrets.collect::<Vec<Value>>()
    };
    let before = versions(&harness);
    for _ in 0..3 {
        // A new operator remembers nothing.
        harness.reconcile(true).await.expect("a reconciliation");
    }
    assert_eq!(versions(&harness), before);
}

#[tokio::test]
async fn a_provided_certificate_is_judged_before_members_get_it() {
    let mut harness = cluster(82, json!({"mode": "Provided", "secretName": "orders-tls"})).await;
    let provide = |harness: &Harness, data: Value| {
        let secret = json!({"metadata": {"name": "orders-tls", "namespace": "shop"}, "data": data});
        harness.foreign("secrets", secret);
    };
    for (data, expected) in [
        (None, "there is no such Secret"),
        (
            Some(issued("events.shop.svc")),
            "must have the host name orders.shop.svc",
        ),
    ] {
        if let Some(data) = data {
            provide(&harness, data);
        }
        harness.reconcile_times(3).await;
        let told = message(&harness, "CertificatesValid");
        assert!(told.contains(expected), "{told}");
        assert_eq!(harness.condition("Ready").0, "False");
    }
    provide(&harness, issued("orders.shop.svc"));
    harness.settle().await;

    // Another one takes its place, of an authority that no member knows yet.
    let (before, next) = (pods(&harness), issued("orders.shop.svc"));
    let wanted = entries(&json!({"data": next}));
    provide(&harness, next);
    rotate(&mut harness, 82, |_, trusted| trusted == wanted["ca.crt"]).await;
    assert_eq!(pods(&harness), before);
}

#[tokio::test]
async fn when_the_operator_signs_again_clients_have_their_files_before_members_show_others() {
    let mut harness = cluster(85, json!({"mode": "Provided", "secretName": "orders-tls"})).await;
    let provided = issued("orders.shop.svc");
    let secret = json!({"metadata": {"name": "orders-tls"}, "data": provided});
    harness.foreign("secrets", secret);
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"] = json!({"mode": "Auto"})
    });
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    let provided = entries(&json!({"data": provided}));
    let members = harness.members.0.lock().files.clone();
    assert!(members.values().all(|files| files["tls.crt"] == provided["tls.crt"]));
    let told = message(&harness, "CertificatesValid");
    assert!(told.contains("clients have until"), "{told}");
    let clients = entries(&harness.object("secrets", "orders-client"));
    meet(&harness, 85, Some(&clients)).await;
}

#[tokio::test]
async fn when_all_secrets_of_the_cluster_are_deleted_members_get_new_ones_at_once() {
    let mut harness = cluster(86, json!({})).await;
    harness.settle().await;
    for secret in OWN_SECRETS {
        harness.remove("secrets", secret);
    }
    harness.reconcile(false).await.ok();
    let members = entries(&harness.object("secrets", "orders-members"));
    assert!(
        members.contains_key("orders-0.crt"),
        "a kubelet could not mount its part"
    );
    harness.reconcile_times(5).await;
    harness.settle().await;
    let clients = entries(&harness.object("secrets", "orders-client"));
    meet(&harness, 86, Some(&clients)).await;
}

#[tokio::test]
async fn secrets_of_an_earlier_declaration_get_a_new_owner_and_keep_what_they_have() {
    let mut harness = cluster(87, json!({})).await;
    harness.settle().await;
    let before: Vec<Files> = OWN_SECRETS
        .iter()
        .map(|name| entries(&harness.object("secrets", name)))
        .collect();
    for secret in OWN_SECRETS {
        harness.edit("secrets", secret, |secret| {
            secret["metadata"]["ownerReferences"] = json!([
                {"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "name": "orders", "uid": "u-earlier"}
            ]);
        });
    }
    // Without this time, clients would be taken to have followed.
    harness.edit("secrets", "orders-members", |secret| {
        let annotations = secret["metadata"]["annotations"].as_object_mut().unwrap();
        annotations.remove("althing.dev/authorities-since");
    });
    harness.reconcile(false).await.expect("a reconciliation");
    for (name, before) in OWN_SECRETS.into_iter().zip(before) {
        let secret = harness.object("secrets", name);
        let owner = json!((name != "orders-ca").then_some("u-0"));
        assert_eq!(secret["metadata"]["ownerReferences"][0]["uid"], owner, "{name}");
        assert!(entries(&secret) == before, "{name}");
    }
    let members = harness.object("secrets", "orders-members");
    let since = members["metadata"]["annotations"]["althing.dev/authorities-since"].as_str();
    assert!(since.is_some_and(|since| since > "1"), "{since:?}");
}

#[tokio::test]
async fn a_secret_of_somebody_else_keeps_no_lost_pod_from_starting() {
    let mut harness = cluster(88, json!({})).await;
    harness.settle().await;
    // Written anew from a file, without labels and owner.
    harness.edit("secrets", "orders-client", |secret| {
        secret["metadata"] = json!({"name": "orders-client", "namespace": "shop", "uid": "u-99"});
    });
    harness.delete("pods", "orders-1");
    for _ in 0..10 {
        // A new operator remembers nothing.
        harness.reconcile(true).await.ok();
    }
    assert_eq!(harness.names("pods").len(), 3);
    assert_eq!(harness.status()["readyMembers"], 3);
    assert_eq!(harness.condition("Ready"), ("False".into(), "SecretUnavailable".into()));
    let told = message(&harness, "CertificatesValid");
    assert!(
        told.contains("members have certificates until") && told.contains("orders-client"),
        "{told}"
    );
}

#[tokio::test]
async fn cert_manager_is_asked_for_certificates() {
    let issuer = json!({"name": "company", "kind": "ClusterIssuer"});
    let mut harness = cluster(83, json!({"mode": "CertManager", "issuerRef": issuer})).await;
    harness.reconcile_times(3).await;
    assert_eq!(harness.names("certificates"), ["orders-issued", "orders-issued-client"]);
    assert_eq!(harness.condition("CertificatesValid").1, "CertificatePending");
    // What cert-manager does.
    let asked = harness.object("certificates", "orders-issued")["spec"].clone();
    assert_eq!(asked["issuerRef"]["group"], "cert-manager.io");
    let secret = json!({"metadata": {"name": asked["secretName"]}, "data": issued("orders.shop.svc")});
    harness.foreign("secrets", secret);
    harness.settle().await;
    // As `kubectl delete --cascade=orphan` leaves it behind.
    harness.edit("certificates", "orders-issued", |found| {
        found["metadata"]["ownerReferences"] = json!([])
    });
    harness.reconcile(false).await.expect("a reconciliation");
    let found = harness.object("certificates", "orders-issued");
    assert_eq!(found["metadata"]["ownerReferences"][0]["uid"], "u-0");
}

#[tokio::test]
async fn members_without_tls_go_on_without_it_until_all_are_stopped() {
    let mut harness = cluster(84, json!({"mode": "Disabled"})).await;
    harness.settle().await;
    let before = pods(&harness);
    // The API server refuses this edit. But a field may appear by a new default.
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["tls"]["mode"] = json!("Auto")
    });
    for _ in 0..3 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.condition("Ready"), ("False".into(), "TlsHeld".into()));
    // The API server refuses the old mode too, while members run.
    let told = message(&harness, "Ready");
    assert!(
        told.contains("spec.tls.mode") && told.contains("Stop all members"),
        "{told}"
    );
    assert_eq!(
        (pods(&harness), harness.status()["readyMembers"].clone()),
        (before, json!(3))
    );

    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(0));
    for _ in 0..10 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(harness.names("pods"), Vec::<String>::new());
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(3));
    harness.settle().await;
    assert_eq!(harness.names("secrets").len(), 4);
    meet(&harness, 84, None).await;
}
