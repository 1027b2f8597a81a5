//! Everyday mishaps: sidecars, quotas, storage classes, enlarged and deleted claims, and tools that prune.

use althing_crds::RaftBackup;
use serde_json::{Value, json};

use super::backups::{declare, phase, settled};
use super::certificates::{TURNS, cluster, wait_for_clients};
use super::harness::{Harness, spec};
use super::tls::entries;

const CLAIMS: &str = "persistentvolumeclaims";

fn edit_spec(harness: &Harness, field: &str, value: Value) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"][field] = value);
}

fn activity(harness: &Harness) -> String {
    harness.status()["activity"].to_string()
}

fn sidecar(image: &str) -> Value {
    json!({"spec": {"containers": [{"name": "exporter", "image": image}]}})
}

#[tokio::test]
async fn a_broken_sidecar_costs_one_member_is_named_and_never_counts_as_served() {
    let mut harness = Harness::new(120, spec(3)).await;
    harness.settle().await;
    let served = harness.status()["served"].clone();
    harness.missing_tag = "typo";
    edit_spec(&harness, "podTemplate", sidecar("exporter:typo"));
    harness.reconcile_times(20).await;
    let status = harness.status();
    assert_eq!((&status["served"], &status["readyMembers"]), (&served, &json!(2)));
    assert_eq!(harness.condition("Ready"), ("False".into(), "MemberUnreachable".into()));
    assert!(activity(&harness).contains("container exporter"), "{status}");
    edit_spec(&harness, "podTemplate", sidecar("exporter:1"));
    harness.settle().await;

    // The image is withdrawn from under all members.
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    for _ in 0..8 {
        harness.reconcile_all().await;
    }
    assert_eq!(harness.layout_condition("blue", "Ready").0, "True");
    harness.missing_tag = "1";
    for _ in 0..2 {
        harness.reconcile_all().await;
    }
    assert_eq!(harness.condition("Available"), ("False".into(), "NoMemberReady".into()));
    assert_eq!(
        harness.layout_condition("blue", "Ready"),
        ("False".into(), "NoMemberReady".into())
    );
    assert_eq!(harness.voters(), 3);
    edit_spec(&harness, "podTemplate", sidecar("exporter:2"));
    harness.settle().await;
}

#[tokio::test]
async fn a_member_that_the_service_does_not_list_does_not_serve() {
    let mut harness = Harness::new(121, spec(1)).await;
    harness.settle().await;
    let metadata = json!({"name": "orders-x", "labels": {"kubernetes.io/service-name": "orders"}});
    harness.foreign(
        "endpointslices",
        json!({"metadata": metadata, "addressType": "IPv4", "endpoints": []}),
    );
    harness.reconcile_times(2).await;
    assert_eq!(harness.condition("Available").0, "False");
    let pod = harness.object("pods", "orders-0")["metadata"]["uid"].clone();
    harness.edit("endpointslices", "orders-x", |slice| {
        slice["endpoints"] = json!([{"addresses": [], "targetRef": {"uid": pod}}]);
    });
    harness.settle().await;
}

#[tokio::test]
async fn a_lost_pod_starts_as_declared_if_the_pod_that_has_served_is_refused() {
    let mut harness = Harness::new(122, spec(3)).await;
    harness.settle().await;
    harness.server.0.lock().refusals.needs_priority = true;
    harness.delete("pods", "orders-1");
    harness.reconcile_times(4).await;
    assert_eq!(harness.condition("Ready").1, "StepFailed");
    edit_spec(&harness, "podTemplate", json!({"priorityClassName": "high"}));
    harness.settle().await;
}

#[tokio::test]
async fn claims_of_a_mistyped_class_are_named_and_replaced_also_by_a_new_cluster() {
    for (net, is_recreated) in [(123, false), (124, true)] {
        let mut declared = spec(3);
        declared["storage"] = json!({"size": "1000Ti", "storageClassName": "bde"});
        let mut harness = Harness::new(net, declared).await;
        harness.reconcile_times(4).await;
        assert!(activity(&harness).contains("storage class bde"), "{}", harness.status());
        assert_eq!(harness.status()["volumeSize"], "0");
        edit_spec(&harness, "storage", json!({"size": "1Gi"}));
        if is_recreated {
            harness.edit("raftclusters", "orders", |raw| {
                raw["metadata"]["uid"] = json!("u-later");
                raw.as_object_mut().unwrap().remove("status");
            });
            harness.names("pods").iter().for_each(|pod| harness.remove("pods", pod));
        }
        harness.settle().await;
    }
}

#[tokio::test]
async fn the_successor_of_an_enlarged_volume_is_as_large() {
    let mut harness = Harness::new(125, spec(3)).await;
    harness.settle().await;
    harness.edit(CLAIMS, "data-orders-1", |claim| {
        claim["spec"]["resources"]["requests"]["storage"] = json!("5Gi");
        claim["status"] = json!({"phase": "Bound", "capacity": {"storage": "5Gi"}});
    });
    harness.reconcile_times(1).await;
    harness.remove("pods", "orders-1");
    harness.remove(CLAIMS, "data-orders-1");
    harness.restart();
    harness.reconcile_times(1).await;
    harness.settle().await;
    let size = |claim| harness.object(CLAIMS, claim)["spec"]["resources"]["requests"]["storage"].clone();
    assert_eq!([size("data-orders-1"), size("data-orders-2")], ["5120Mi", "1Gi"]);
}

#[tokio::test]
async fn the_budget_holds_drains_for_a_deleted_last_copy_also_in_a_pause() {
    for (net, paused) in [(126, false), (127, true)] {
        let mut harness = Harness::new(net, spec(1)).await;
        harness.settle().await;
        assert!(harness.names("poddisruptionbudgets").is_empty());
        edit_spec(&harness, "paused", json!(paused));
        harness.delete(CLAIMS, "data-orders-0");
        harness.reconcile_times(1).await;
        assert_eq!(
            harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"],
            3
        );
        edit_spec(&harness, "paused", json!(false));
        harness.settle().await;
        assert!(harness.names("poddisruptionbudgets").is_empty());
    }
}

#[tokio::test]
async fn claims_and_the_ca_of_an_earlier_release_get_the_marks_against_pruning() {
    let mut harness = cluster(128, json!({})).await;
    harness.settle().await;
    let objects = [(CLAIMS, "data-orders-0"), ("secrets", "orders-ca")];
    for (resource, name) in objects {
        harness.edit(resource, name, |object| {
            let annotations = object["metadata"]["annotations"].as_object_mut().unwrap();
            annotations.retain(|key, _| key.starts_with("althing.dev/"));
        });
    }
    harness.restart();
    harness.reconcile_times(2).await;
    for (resource, name) in objects {
        let annotations = harness.object(resource, name)["metadata"]["annotations"].clone();
        assert_eq!(
            annotations["argocd.argoproj.io/sync-options"],
            "Prune=false,Delete=false"
        );
        assert_eq!(annotations["kustomize.toolkit.fluxcd.io/prune"], "disabled");
    }
}

#[tokio::test]
async fn a_rotation_gives_tenants_new_certificates_and_ends_with_the_revocation_of_the_old_ones() {
    let mut harness = cluster(129, json!({})).await;
    harness.settle().await;
    harness.declare("blue", 0, json!({"keyspace": "blue", "service": {}}));
    for _ in 0..8 {
        harness.reconcile_all().await;
    }
    let files = |harness: &Harness| entries(&harness.object("secrets", "blue-keyspace"));
    let text = |pem: &Vec<u8>| String::from_utf8(pem.clone()).unwrap();
    let before = files(&harness);
    let old_issuer = text(&before["issuers.crt"]);
    let cluster_cas = |harness: &Harness| text(&entries(&harness.object("secrets", "orders-members"))["ca.crt"]);
    let old_ca = cluster_cas(&harness);
    edit_spec(&harness, "tls", json!({"authorityRenewedAt": "now"}));
    let mut has_both = false;
    for _ in 0..TURNS {
        wait_for_clients(&harness);
        harness.reconcile_all().await;
        let now = files(&harness);
        let issuers = text(&now["issuers.crt"]);
        assert_eq!(issuers.contains(&old_issuer), cluster_cas(&harness).contains(&old_ca));
        has_both |= now["tls.crt"] != before["tls.crt"] && issuers.contains(&old_issuer);
        if !issuers.contains(&old_issuer) {
            return assert!(has_both, "clients have had no time to follow");
        }
    }
    panic!("the old certificate stays valid");
}

#[tokio::test]
async fn a_job_has_ended_when_its_program_has_although_a_sidecar_runs_on() {
    for (net, code, expected) in [(130, 0, "Complete"), (131, 1, "Failed")] {
        let mut harness = settled(net).await;
        declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
        harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
        let container = |name: &str, state: Value| json!({"name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state});
        let containers = [
            container("althing", json!({"terminated": {"exitCode": code, "message": "{}"}})),
            container("proxy", json!({"running": {}})),
        ];
        let metadata = json!({"name": "now-x", "labels": {"batch.kubernetes.io/job-name": "now-backup"}});
        harness.foreign(
            "pods",
            json!({"metadata": metadata, "status": {"containerStatuses": containers}}),
        );
        harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
        assert_eq!(phase(&harness, "raftbackups", "now"), expected);
        assert!(harness.names("jobs").is_empty());
    }
}
