//! The entries that hosting platforms get.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};

use super::harness::{Harness, spec};
use super::identities::access::opens;
use super::tenants::{assert_ready, authorities, rounds, with_tls};

pub(super) fn entry(harness: &Harness, secret: &str, name: &str) -> String {
    let encoded = harness.object("secrets", secret)["data"][name]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    String::from_utf8(data_encoding::BASE64.decode(encoded.as_bytes()).expect("base64")).expect("text")
}

/// Two tenants that are ready before blue names the platforms.
async fn delivered(net: u8, cluster: Value) -> Harness {
    let mut harness = Harness::new(net, cluster).await;
    harness.settle().await;
    for name in ["blue", "green"] {
        harness.declare(name, 0, json!({"keyspace": name, "service": {}}));
    }
    rounds(&mut harness, 4).await;
    let targets = ["Kamaji", "HyperShift"].map(|platform| {
        let name = platform.to_lowercase();
        harness.foreign(
            "secrets",
            json!({"metadata": {"name": name, "annotations": {"althing.dev/accept-from": "shop/blue"}}}),
        );
        json!({"namespace": "shop", "secretName": name, "platform": platform})
    });
    harness.edit("shardlayouts", "blue", |raw| raw["spec"]["deliverTo"] = json!(targets));
    rounds(&mut harness, 3).await;
    harness
}

#[tokio::test]
async fn kamaji_gets_the_key_of_a_ca_that_one_keyspace_trusts_and_hypershift_its_names() {
    let mut harness = delivered(198, with_tls(1)).await;
    assert_ready(&harness, "blue");
    let [certificate, key, members] =
        ["etcd-client.crt", "etcd-client.key", "etcd-client-ca.crt"].map(|name| entry(&harness, "hypershift", name));
    assert!(opens(&harness, "blue", &certificate) && !opens(&harness, "green", &certificate));
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
    assert!(althing_tls::certified_key(chain, &key).is_ok());
    assert_eq!(members, entry(&harness, "blue-keyspace", "ca.crt"));
    assert_eq!(
        entry(&harness, "hypershift", "datastore-ca.key") + &entry(&harness, "green-keyspace", "issuer.key"),
        ""
    );

    let signer = |harness: &Harness| {
        let [bundle, key, members] =
            ["datastore-ca.crt", "datastore-ca.key", "ca.crt"].map(|name| entry(harness, "kamaji", name));
        let first = CertificateDer::from_pem_slice(bundle.as_bytes()).expect("a certificate");
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
        assert!(althing_tls::certified_key(vec![first], &key).is_ok());
        bundle
            .strip_suffix(&members)
            .expect("the members' CA follows")
            .to_owned()
    };
    let trusts = |harness: &Harness, keyspace, ca: &str| authorities(harness, keyspace).expect("a CA").contains(ca);
    let first = signer(&harness);
    assert!(trusts(&harness, "blue", &first) && !trusts(&harness, "green", &first));
    harness.restart();
    rounds(&mut harness, 3).await;
    assert_eq!(signer(&harness), first);

    harness.edit("shardlayouts", "blue", |raw| {
        raw["spec"]["tls"] = json!({"revokedAt": "today"})
    });
    rounds(&mut harness, 3).await;
    assert!(trusts(&harness, "blue", &signer(&harness)) && !trusts(&harness, "blue", &first));
}

#[tokio::test]
async fn a_secret_loses_the_entries_of_a_platform_that_is_no_longer_named_and_keeps_its_own() {
    let mut harness = delivered(227, with_tls(1)).await;
    harness.edit("secrets", "kamaji", |raw| raw["data"]["own"] = json!("b3du"));
    let target = |platform| json!({"namespace": "shop", "secretName": "kamaji", "platform": platform});
    let mut given: Vec<[String; 3]> = Vec::new();
    for (platforms, present) in [
        (&[Some("Kamaji"), Some("HyperShift")][..], [true, true]),
        (&[Some("HyperShift")], [false, true]),
        (&[None], [false, false]),
    ] {
        let targets = Value::from_iter(platforms.iter().map(target));
        harness.edit("shardlayouts", "blue", |raw| raw["spec"]["deliverTo"] = targets);
        rounds(&mut harness, 3).await;
        let has = |name| !entry(&harness, "kamaji", name).is_empty();
        assert_eq!(["datastore-ca.key", "etcd-client.key"].map(has), present);
        assert!(has("own") && has("tls.key"));
        given.push(["datastore-ca.crt", "etcd-client.crt", "tls.crt"].map(|name| entry(&harness, "kamaji", name)));
        let [signer, hypershift, own] = &given[0];
        let signer = signer
            .strip_suffix(&entry(&harness, "kamaji", "ca.crt"))
            .expect("the members' CA follows");
        let is_trusted = authorities(&harness, "blue").expect("a CA").contains(signer);
        assert_eq!([is_trusted, opens(&harness, "blue", hypershift)], present);
        assert!(opens(&harness, "blue", own));
    }
}

#[tokio::test]
async fn without_tls_a_platform_is_refused() {
    let harness = delivered(199, spec(1)).await;
    assert_eq!(
        harness.layout_condition("blue", "Degraded"),
        ("True".into(), "DeliveryRefused".into())
    );
}
