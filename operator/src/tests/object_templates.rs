//! Declared metadata, Service settings and compaction reach the objects of a running cluster.

use althing_crds::ValidatedCluster;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::cluster::build::fixtures::raw;

fn spec() -> Value {
    json!({"members": 1, "version": "0.1.1", "storage": {"size": "1Gi"}, "tls": {"mode": "Auto"}})
}

#[tokio::test]
async fn metadata_reaches_every_object_without_a_restart_and_compaction_with_one() {
    let mut declared = spec();
    declared["podTemplate"] = json!({"labels": {"tier": "pod"}});
    let mut harness = Harness::new(231, declared).await;
    harness.settle().await;
    let pod_uid = |harness: &Harness| harness.object("pods", "orders-0")["metadata"]["uid"].clone();
    let before = pod_uid(&harness);
    harness.edit("raftclusters", "orders", |raw| {
        let labels = json!({"tier": "all", "app.kubernetes.io/instance": "other"});
        raw["spec"]["inheritedMetadata"] = json!({"labels": labels, "annotations": {"example.com/team": "A & B"}});
        raw["spec"]["service"] =
            json!({"type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "labels": {"tier": "service"}});
        raw["spec"]["serviceAccount"] = json!({"labels": {"tier": "account"}});
    });
    harness.settle().await;
    for (kind, name, tier) in [
        ("pods", "orders-0", "pod"),
        ("services", "orders", "service"),
        ("serviceaccounts", "orders", "account"),
        ("services", "orders-peers", "all"),
        ("configmaps", "orders", "all"),
        ("persistentvolumeclaims", "data-orders-0", "all"),
        ("secrets", "orders-ca", "all"),
        ("secrets", "orders-members", "all"),
        ("secrets", "orders-client", "all"),
    ] {
        let metadata = &harness.object(kind, name)["metadata"];
        assert_eq!(metadata["labels"]["tier"], tier, "{kind} {name}");
        assert_eq!(
            metadata["labels"]["app.kubernetes.io/instance"], "orders",
            "{kind} {name}"
        );
        assert_eq!(metadata["annotations"]["example.com/team"], "A & B", "{kind} {name}");
    }
    let service = &harness.object("services", "orders")["spec"];
    assert_eq!(
        [&service["type"], &service["ipFamilyPolicy"]],
        ["LoadBalancer", "PreferDualStack"]
    );
    assert_eq!(pod_uid(&harness), before);

    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["autoCompaction"] = json!({"revisions": 500})
    });
    harness.settle().await;
    assert_ne!(pod_uid(&harness), before);
    let settings = &harness.object("configmaps", "orders")["data"]["node.toml"];
    let expected = "auto_compaction_mode = \"revision\"\nauto_compaction_retention = \"500\"";
    assert!(settings.as_str().expect("text").contains(expected), "{settings}");
}

#[test]
fn a_mistake_is_refused_with_its_field() {
    for (field, value) in [
        ("inheritedMetadata", json!({"labels": {"team": "A & B"}})),
        ("inheritedMetadata", json!({"labels": {"Example.com/team": "a"}})),
        (
            "inheritedMetadata",
            json!({"annotations": {"althing.dev/workload-hash": "a"}}),
        ),
        ("serviceAccount", json!({"annotations": {"a/b/c": ""}})),
        ("service", json!({"labels": {"team-": ""}})),
        ("service", json!({"loadBalancerClass": "x"})),
        ("autoCompaction", json!({})),
        ("autoCompaction", json!({"retention": "1 day"})),
        ("autoCompaction", json!({"revisions": 0})),
        ("autoCompaction", json!({"retention": "1h", "revisions": 5})),
        ("tls", json!({"certificate": {}})),
    ] {
        let mut spec = spec();
        spec[field] = value.clone();
        let error = ValidatedCluster::try_from(&raw(spec)).expect_err(&value.to_string());
        assert!(error.to_string().contains(&format!("spec.{field}")), "{error}");
    }
}
