//! A rollback is carried out at most once.

use althing_admin::tenants::OrderState::{self, Done, Failed, Open};
use serde_json::{Value, json};

use super::backups::{declare, degraded, end, finalizers, phase, reconcile_restore, settled};
use super::harness::Harness;

async fn with_blue(net: u8) -> Harness {
    let mut harness = settled(net).await;
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.settle_layout("blue").await;
    harness
}

fn order(harness: &Harness, name: &str, keyspace: &str, mut replace: Value) {
    (replace["confirmKeyspace"], replace["saveAs"]) = (json!(keyspace), json!(name));
    declare(
        harness,
        "raftrestores",
        "RaftRestore",
        name,
        json!({"keyspace": keyspace, "replace": replace}),
    );
}

/// The phase that it comes to, and its record.
async fn settle(harness: &mut Harness, name: &str) -> (Value, Option<OrderState>) {
    reconcile_restore(harness, name, 3).await;
    let state = harness
        .group()
        .rows
        .orders
        .iter()
        .find(|order| order.id == name)
        .map(|order| order.state);
    (phase(harness, "raftrestores", name), state)
}

async fn start(harness: &mut Harness, name: &str) {
    order(harness, name, "blue", json!({}));
    assert_eq!(settle(harness, name).await, (json!("Running"), Some(Open)));
}

async fn assert_spent(harness: &mut Harness, name: &str) {
    harness.remove("jobs", &format!("{name}-restore"));
    harness.recreate("raftrestores", name);
    assert_eq!(settle(harness, name).await.0, "Failed");
    assert!(degraded(harness, "raftrestores", name).contains("another spec.replace.saveAs"));
    assert_eq!(harness.object("jobs", &format!("{name}-restore")), Value::Null);
}

#[tokio::test]
async fn the_record_says_how_a_rollback_has_ended_and_a_recreated_one_never_runs() {
    let mut harness = with_blue(173).await;
    for (name, before, job, expected, after) in [
        ("done", Done, "Complete", "Complete", Done),
        ("killed-after-swap", Done, "Failed", "Complete", Done),
        ("no-storage", Open, "Failed", "Failed", Failed),
        ("no-swap", Open, "Complete", "Failed", Failed),
    ] {
        start(&mut harness, name).await;
        harness.group().rows.orders.last_mut().unwrap().state = before;
        end(&harness, &format!("{name}-restore"), job, "");
        assert_eq!(
            settle(&mut harness, name).await,
            (json!(expected), Some(after)),
            "{name}"
        );
        assert_eq!(finalizers(&harness, name), json!([]));
        assert_spent(&mut harness, name).await;
    }
}

#[tokio::test]
async fn the_job_gets_the_consent_and_its_final_refusal_is_not_tried_again() {
    let mut harness = with_blue(174).await;
    let state = harness.object("shardlayouts", "blue")["status"]["state"]
        .as_str()
        .unwrap()
        .to_owned();
    order(
        &harness,
        "back",
        "blue",
        json!({"state": state, "force": true, "savedTenant": "0123456789abcdef-7"}),
    );
    settle(&mut harness, "back").await;
    let job = harness.object("jobs", "back-restore").to_string();
    for flag in [
        "--replace=back",
        "--endpoint=",
        "--holder=u-foreign-back",
        &format!("--state={state}"),
        "--force",
        "--tenant=0123456789abcdef-7",
    ] {
        assert!(job.contains(flag), "{flag}: {job}");
    }
    end(
        &harness,
        "back-restore",
        "Active",
        r#"{"failure": "no such point", "final": true}"#,
    );
    harness.edit("pods", "back-restore-x1", |pod| {
        pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] = json!(1)
    });
    assert_eq!(settle(&mut harness, "back").await, (json!("Failed"), Some(Failed)));
    assert!(degraded(&harness, "raftrestores", "back").contains("no such point"));
    assert!(harness.names("jobs").is_empty());
}

#[tokio::test]
async fn a_rollback_of_another_state_is_refused_and_spent() {
    let mut harness = with_blue(175).await;
    order(&harness, "stale", "blue", json!({"state": "0123456789abcdef-7"}));
    order(&harness, "absent", "green", json!({}));
    for name in ["stale", "absent"] {
        assert_eq!(settle(&mut harness, name).await, (json!("Failed"), Some(Failed)));
    }
    // Both are older than the cluster's restore, and the operator sees one only afterwards.
    for name in ["during", "after"] {
        order(&harness, name, "blue", json!({}));
    }
    harness
        .group()
        .layout
        .keyspaces
        .get_mut("default")
        .unwrap()
        .request
        .loading = true;
    declare(
        &harness,
        "raftrestores",
        "RaftRestore",
        "whole",
        json!({"allKeyspaces": true}),
    );
    assert_eq!(settle(&mut harness, "whole").await.0, "Running");
    assert_eq!(settle(&mut harness, "during").await, (json!("Failed"), Some(Failed)));
    harness
        .group()
        .layout
        .keyspaces
        .get_mut("default")
        .unwrap()
        .request
        .loading = false;
    end(&harness, "whole-restore", "Complete", "");
    settle(&mut harness, "whole").await;
    assert_eq!(settle(&mut harness, "after").await, (json!("Failed"), Some(Failed)));
    assert_eq!(harness.names("jobs"), ["whole-restore"]);
}

#[tokio::test]
async fn deleting_a_rollback_cancels_it_and_never_waits_for_its_cluster() {
    for (net, lost, expected) in [
        (176, None, Failed),
        (177, Some(("pods", "orders-0")), Open),
        (178, Some(("raftclusters", "orders")), Open),
    ] {
        let mut harness = with_blue(net).await;
        start(&mut harness, "back").await;
        if let Some((resource, name)) = lost {
            harness.remove(resource, name);
        }
        harness.delete("raftrestores", "back");
        assert_eq!(settle(&mut harness, "back").await.1, Some(expected));
        assert_eq!(finalizers(&harness, "back"), json!([]));
        assert!(
            expected == Failed || harness.names("jobs").is_empty(),
            "its Job could still swap"
        );
    }
}

#[tokio::test]
async fn rollbacks_whose_cluster_has_no_record_of_them_stay_spent() {
    let mut harness = with_blue(179).await;
    for (name, ended, state) in [("done", "Complete", Done), ("failed", "Failed", Failed)] {
        order(&harness, name, "blue", json!({}));
        harness.edit("raftrestores", name, |raw| raw["status"] = json!({"phase": ended}));
        assert_eq!(settle(&mut harness, name).await.1, Some(state));
    }
    assert_spent(&mut harness, "failed").await;
    // From Git, without annotations.
    order(&harness, "done", "blue", json!({}));
    assert_spent(&mut harness, "done").await;
}

#[tokio::test]
async fn a_failed_rollback_keeps_its_cause_when_its_pod_is_gone() {
    let mut harness = with_blue(169).await;
    start(&mut harness, "back").await;
    end(&harness, "back-restore", "Active", "another key is needed");
    harness.edit("pods", "back-restore-x1", |pod| {
        pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] = json!(1)
    });
    settle(&mut harness, "back").await;
    harness.remove("pods", "back-restore-x1");
    let gave_up = json!({"type": "Failed", "status": "True", "message": "Job has reached the specified backoff limit"});
    // Its last try works for a moment.
    for status in [json!({"ready": 1}), json!({"conditions": [gave_up]})] {
        harness.edit("jobs", "back-restore", |job| job["status"] = status);
        settle(&mut harness, "back").await;
    }
    assert_eq!(phase(&harness, "raftrestores", "back"), "Failed");
    let why = degraded(&harness, "raftrestores", "back");
    assert!(why.contains("another key is needed"), "{why}");
}
