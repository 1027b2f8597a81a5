//! The operator changes only objects of the cluster, and releases those that it must not keep.

use serde_json::{Value, json};

use super::harness::{self, Harness};

fn spec(deleted: &str) -> Value {
    json!({"members": 3, "version": "0.1.1", "storage": {"size": "1Gi"}, "volumeRetention": {"whenDeleted": deleted}})
}

fn writes(harness: &Harness) -> u64 {
    harness.server.0.lock().writes
}

#[tokio::test]
async fn volumes_that_are_declared_to_be_kept_are_not_owned_any_more() {
    let mut harness = Harness::new(50, spec("Delete")).await;
    harness.settle().await;
    let owners = |harness: &Harness| {
        harness.object("persistentvolumeclaims", "data-orders-0")["metadata"]["ownerReferences"].clone()
    };
    assert_eq!(owners(&harness)[0]["kind"], "RaftCluster");
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["volumeRetention"]["whenDeleted"] = json!("Retain")
    });
    harness.settle().await;
    assert_eq!(owners(&harness), json!([]));
    harness.reconcile(false).await.expect("a reconciliation");
    let before = writes(&harness);
    for _ in 0..5 {
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!(writes(&harness), before, "a settled cluster is not written to");
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["volumeRetention"]["whenDeleted"] = json!("Delete")
    });
    harness.settle().await;
    assert_eq!(owners(&harness)[0]["kind"], "RaftCluster");
}

#[tokio::test]
async fn a_paused_cluster_lets_go_of_volumes_that_are_to_be_kept() {
    let mut harness = Harness::new(51, spec("Delete")).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["paused"] = json!(true);
        raw["spec"]["volumeRetention"]["whenDeleted"] = json!("Retain");
    });
    harness.reconcile(false).await.expect("a reconciliation");
    for claim in harness.names("persistentvolumeclaims") {
        let owners = harness.object("persistentvolumeclaims", &claim)["metadata"]["ownerReferences"].clone();
        assert_eq!(owners, json!([]), "{claim}");
    }
}

#[tokio::test]
async fn a_service_of_another_application_stays_as_it_is_and_the_cluster_says_so() {
    let mut harness = Harness::new(52, spec("Retain")).await;
    let service =
        json!({"metadata": {"name": "orders"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    harness.foreign("services", service);
    let before = harness.object("services", "orders");
    for _ in 0..3 {
        harness.reconcile(false).await.expect_err("the name is taken");
    }
    assert_eq!(harness.object("services", "orders"), before);
    assert_eq!(harness.condition("Ready"), ("False".into(), "NameTaken".into()));
    assert_eq!(harness.condition("Degraded"), ("True".into(), "NameTaken".into()));
    let activity = harness.status()["activity"].to_string();
    assert!(
        activity.contains("Service orders") && !activity.contains("Doing"),
        "{activity}"
    );
    for kind in ["pods", "persistentvolumeclaims", "configmaps", "serviceaccounts"] {
        assert_eq!(harness.names(kind), Vec::<String>::new(), "nothing is made beside it");
    }
    // After the application is gone, the cluster is created.
    harness.server.0.lock().objects.retain(|key, _| key.0 != "services");
    harness.settle().await;
}

#[tokio::test]
async fn the_volume_of_another_application_is_never_mounted() {
    let mut harness = Harness::new(53, spec("Retain")).await;
    harness.foreign(
        "persistentvolumeclaims",
        json!({"metadata": {"name": "data-orders-0", "labels": {"app": "web"}}, "spec": {}}),
    );
    for _ in 0..3 {
        harness.reconcile(false).await.expect_err("the name is taken");
    }
    assert_eq!(harness.condition("Ready").1, "NameTaken");
    assert_eq!(harness.names("pods"), Vec::<String>::new());
}

#[tokio::test]
async fn a_budget_that_a_person_made_is_not_removed() {
    let mut harness = Harness::new(54, harness::spec(1)).await;
    harness.foreign(
        "poddisruptionbudgets",
        json!({"metadata": {"name": "orders"}, "spec": {"minAvailable": 1}}),
    );
    harness.settle().await;
    assert_eq!(harness.names("poddisruptionbudgets"), ["orders"]);
}

#[tokio::test]
async fn a_second_installation_leaves_the_cluster_alone_until_the_first_is_gone() {
    let mut harness = Harness::new(55, spec("Retain")).await;
    harness.settle().await;
    let lease = json!({"metadata": {"name": "althing-operator"}, "spec": {"holderIdentity": "pod-1"}});
    let key = ("leases".to_owned(), "default".to_owned(), "althing-operator".to_owned());
    harness.server.0.lock().objects.insert(key.clone(), lease);
    // An object has changed, so the first installation reads all objects again.
    harness.reconcile(false).await.expect("a reconciliation");
    let second = harness.installation(&["--lease-name=second", "--node-image=elsewhere/node"]);
    let (before, pods) = (writes(&harness), harness.object("pods", "orders-0"));
    for _ in 0..5 {
        harness
            .reconcile_object(second.clone())
            .await
            .expect("a reconciliation");
        harness.reconcile(false).await.expect("a reconciliation");
    }
    assert_eq!((writes(&harness), harness.object("pods", "orders-0")), (before, pods));
    // The Lease of the first installation is gone, so the second takes over.
    harness.server.0.lock().objects.remove(&key);
    harness.reconcile_object(second).await.expect("a reconciliation");
    let annotations = harness.object("raftclusters", "orders")["metadata"]["annotations"].clone();
    assert_eq!(annotations["althing.dev/operator"], "default/second");
}

#[tokio::test]
async fn a_network_policy_comes_and_goes_with_the_installations_setting() {
    let mut harness = Harness::new(56, spec("Retain")).await;
    harness.settle().await;
    assert_eq!(harness.names("networkpolicies"), Vec::<String>::new());
    let closed = harness.installation(&[r#"--admin-peers=[{"podSelector":{}}]"#]);
    harness.reconcile_object(closed).await.expect("a reconciliation");
    assert_eq!(harness.names("networkpolicies"), ["orders"]);
    harness.reconcile(true).await.expect("a reconciliation");
    assert_eq!(harness.names("networkpolicies"), Vec::<String>::new());
}
