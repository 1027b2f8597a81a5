//! Members upgrade by one release at a time, and a refused version stops no repair.

use serde_json::{Value, json};

use super::harness::{Harness, spec};

fn declare(harness: &Harness, version: &str) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["version"] = json!(version));
}

fn image(version: &str) -> String {
    format!("localhost/althing-node:{version}")
}

#[tokio::test]
async fn a_version_that_skips_releases_changes_no_pod_and_lost_pods_come_back_as_they_ran() {
    let mut harness = Harness::new(70, spec(3)).await;
    harness.settle().await;
    let pods = |harness: &Harness| -> Vec<Value> {
        let names = harness.names("pods");
        names
            .iter()
            .map(|pod| harness.object("pods", pod)["metadata"]["uid"].clone())
            .collect()
    };
    let before = pods(&harness);
    declare(&harness, "0.4.0");
    harness.reconcile_times(10).await;
    assert_eq!(pods(&harness), before);
    assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
    let told = harness.status()["activity"].to_string();
    assert!(told.contains("upgrade to 0.2 first"), "{told}");

    harness.delete("pods", "orders-1");
    harness.reconcile_times(10).await;
    assert_ne!(pods(&harness), before);
    assert_eq!(harness.images(), [image("0.1.1"), image("0.1.1"), image("0.1.1")]);
    assert_eq!(harness.status()["readyMembers"], 3);

    declare(&harness, "0.2.0");
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.2.0"), image("0.2.0"), image("0.2.0")]);
}

#[tokio::test]
async fn members_go_back_to_a_release_that_reads_what_they_have_written() {
    let mut harness = Harness::new(170, spec(3)).await;
    harness.settle().await;
    declare(&harness, "0.2.0");
    harness.settle().await;
    declare(&harness, "0.1.1");
    harness.reconcile_times(10).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
    assert_eq!(harness.images(), [image("0.2.0"), image("0.2.0"), image("0.2.0")]);
    harness.members.0.lock().oldest_reader = Some("0.1.1".to_owned());
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.1.1"), image("0.1.1"), image("0.1.1")]);
}

/// An upgrade to 0.2.0, which 0.1.1 cannot read, at the moment when its first member has served. The leader still has
/// 0.1.1.
async fn half_upgraded(net: u8) -> Harness {
    let mut harness = Harness::new(net, spec(3)).await;
    harness.settle().await;
    harness.members.0.lock().oldest_reader = Some("0.2.0".to_owned());
    declare(&harness, "0.2.0");
    for _ in 0..20 {
        harness.reconcile_times(1).await;
        if harness.status()["image"] == json!(image("0.2.0")) {
            assert!(harness.images().contains(&image("0.1.1")));
            return harness;
        }
    }
    panic!("no member serves with 0.2.0: {:#}", harness.status());
}

#[tokio::test]
async fn a_refused_way_back_does_not_finish_the_upgrade() {
    let mut harness = half_upgraded(171).await;
    declare(&harness, "0.1.1");
    harness.reconcile_times(20).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
    assert!(harness.images().contains(&image("0.1.1")), "{:?}", harness.images());
    assert_eq!(harness.status()["readyMembers"], 3);
    declare(&harness, "0.2.0");
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.2.0"), image("0.2.0"), image("0.2.0")]);
}

#[tokio::test]
async fn a_version_that_is_pending_lets_the_upgrade_before_it_finish() {
    let mut harness = half_upgraded(172).await;
    declare(&harness, "0.3.0");
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.3.0"), image("0.3.0"), image("0.3.0")]);
}

#[tokio::test]
async fn a_version_without_an_image_stops_one_member_and_lost_pods_come_back_as_they_served() {
    let mut harness = Harness::new(74, spec(3)).await;
    harness.settle().await;
    harness.missing_tag = "0.1.9";
    declare(&harness, "0.1.9");
    harness.reconcile_times(10).await;
    let tries = |harness: &Harness| {
        harness
            .images()
            .iter()
            .filter(|found| **found == image("0.1.9"))
            .count()
    };
    assert_eq!((tries(&harness), &harness.status()["readyMembers"]), (1, &json!(2)));
    for pod in harness.names("pods") {
        let before = harness.object("pods", &pod);
        if before["spec"]["containers"][0]["image"] == json!(image("0.1.1")) {
            harness.delete("pods", &pod);
            harness.reconcile_times(10).await;
            assert_ne!(
                harness.object("pods", &pod)["metadata"]["uid"],
                before["metadata"]["uid"]
            );
            assert_eq!(
                (tries(&harness), &harness.status()["readyMembers"]),
                (1, &json!(2)),
                "{pod}"
            );
        }
    }
    declare(&harness, "0.1.2");
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.1.2"), image("0.1.2"), image("0.1.2")]);
}

#[tokio::test]
async fn a_mistake_in_the_pod_template_stops_one_member_and_lost_pods_come_back_with_the_old_one() {
    let mut harness = Harness::new(75, spec(3)).await;
    harness.settle().await;
    harness.edit("raftclusters", "orders", |raw| {
        raw["spec"]["version"] = json!("0.1.2");
        raw["spec"]["podTemplate"] = json!({"nodeSelector": {"disc": "ssd"}});
    });
    harness.reconcile_times(10).await;
    let selects = |harness: &Harness, pod: &str| harness.object("pods", pod)["spec"]["nodeSelector"].is_object();
    let tries: Vec<String> = harness
        .names("pods")
        .into_iter()
        .filter(|pod| selects(&harness, pod))
        .collect();
    assert_eq!(tries, [harness.status()["trial"]["member"].as_str().expect("a member")]);
    for pod in harness.names("pods").iter().filter(|pod| **pod != tries[0]) {
        harness.delete("pods", pod);
        harness.reconcile_times(10).await;
        assert!(!selects(&harness, pod), "{pod}");
        assert_eq!(harness.status()["readyMembers"], 2, "{pod}");
    }
    let before = harness.images().into_iter().filter(|found| *found == image("0.1.1"));
    assert_eq!(before.count(), 2);

    harness.edit("raftclusters", "orders", |raw| raw["spec"]["podTemplate"] = json!({}));
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.1.2"), image("0.1.2"), image("0.1.2")]);
}

#[tokio::test]
async fn the_only_member_comes_back_with_the_image_that_it_ran() {
    let mut harness = Harness::new(71, spec(1)).await;
    harness.settle().await;
    declare(&harness, "0.2.0");
    harness.settle().await;
    // It has served with 0.2, so its volume may contain what 0.1 cannot read.
    declare(&harness, "0.1.1");
    harness.delete("pods", "orders-0");
    harness.reconcile_times(10).await;
    assert_eq!(harness.images(), [image("0.2.0")]);
    assert_eq!(harness.status()["readyMembers"], 1);
    assert_eq!(harness.condition("Ready"), ("False".into(), "VersionRefused".into()));
    declare(&harness, "0.2.0");
    harness.settle().await;
}

#[tokio::test]
async fn a_release_that_never_served_can_be_taken_back() {
    let mut harness = Harness::new(72, spec(1)).await;
    harness.settle().await;
    harness.unschedulable = true;
    declare(&harness, "0.2.0");
    harness.reconcile_times(10).await;
    assert_eq!(harness.images(), [image("0.2.0")]);
    declare(&harness, "0.1.1");
    harness.unschedulable = false;
    harness.settle().await;
    assert_eq!(harness.images(), [image("0.1.1")]);
}
