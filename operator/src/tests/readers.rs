//! The certificate that reads the admin ports of all clusters.

use clap::Parser;
use serde_json::{Value, json};

use super::certificates::cluster;
use super::harness::Harness;
use super::tls::entries;
use crate::certificates::readers;

const SECRET: &str = "althing-operator-reader";

fn key() -> (String, String, String) {
    let namespace = crate::settings::Settings::parse_from(["althing-operator"]).pod_namespace;
    ("secrets".to_owned(), namespace, SECRET.to_owned())
}

/// Has the operator look at the Secret. Returns it, after checking that members trust its CA, and for reading only.
async fn kept(harness: &mut Harness) -> Value {
    readers::keep(&harness.context, None).await;
    harness.settle().await;
    let secret = harness.server.0.lock().objects[&key()].clone();
    let (reader, members) = (entries(&secret), entries(&harness.object("secrets", "orders-members")));
    assert!(!reader["ca.crt"].is_empty() && members["reader-ca.crt"] == reader["ca.crt"]);
    assert!(members["ca.crt"] == entries(&harness.object("secrets", "orders-ca"))["tls.crt"]);
    secret
}

#[tokio::test]
async fn the_readers_certificate_stays_until_its_secret_is_deleted() {
    let mut harness = cluster(136, json!({})).await;
    harness.settle().await;
    let members = |harness: &Harness| entries(&harness.object("secrets", "orders-members"));
    assert!(members(&harness)["reader-ca.crt"].is_empty(), "pods can mount it");
    let first = kept(&mut harness).await;

    harness.restart();
    assert!(kept(&mut harness).await == first);

    harness.server.0.lock().objects.remove(&key());
    assert!(entries(&kept(&mut harness).await)["ca.crt"] != entries(&first)["ca.crt"]);
}
