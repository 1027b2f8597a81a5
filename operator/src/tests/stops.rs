//! The tenants' Services while members stop, are sick, or lack the meta group.

use std::collections::BTreeMap;

use althing_admin::withdrawal::WithdrawalPhase;
use althing_crds::names::LABEL_KEYSPACE_OF;
use serde_json::{Value, json};

use super::harness::{Harness, spec};
use super::refusals::Refusal;
use super::tenants::{assert_ready, rounds, selected};

const SERVICES: [&str; 3] = ["blue-keyspace", "green-keyspace", "single-keyspace"];

async fn cluster(net: u8, members: u32) -> Harness {
    let mut harness = Harness::new(net, spec(members)).await;
    harness.settle().await;
    harness.has_ready_pods = true;
    for (name, replicas) in [("blue", 3), ("green", 3), ("single", 1)] {
        harness.declare(name, 0, json!({"keyspace": name, "replicas": replicas, "service": {}}));
    }
    rounds(&mut harness, 5).await;
    follow(&mut harness, 1).await;
    harness
}

fn uids(harness: &Harness, pods: &[String]) -> Vec<Value> {
    Vec::from_iter(
        pods.iter()
            .map(|pod| harness.object("pods", pod)["metadata"]["uid"].clone()),
    )
}

/// Does the work of Kubernetes' controller for one Service. Returns the uids that it lists as ready.
fn update_slice(harness: &Harness, service: &str) -> Vec<Value> {
    let (mut listed, mut endpoints) = (Vec::new(), Vec::new());
    for pod in selected(harness, service).iter().map(|pod| harness.object("pods", pod)) {
        let (uid, ready) = (
            &pod["metadata"]["uid"],
            pod["status"]["conditions"][0]["status"] != "False",
        );
        endpoints.push(json!({"addresses": [], "conditions": {"ready": ready}, "targetRef": {"uid": uid}}));
        listed.extend(ready.then(|| uid.clone()));
    }
    let labels = json!({"kubernetes.io/service-name": service, LABEL_KEYSPACE_OF: "orders"});
    let metadata = json!({"name": service, "namespace": "shop", "labels": labels});
    harness.foreign(
        "endpointslices",
        json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints}),
    );
    listed
}

/// Reconciles beside a controller that keeps up.
async fn follow(harness: &mut Harness, times: usize) {
    for _ in 0..times {
        for service in SERVICES {
            update_slice(harness, service);
        }
        rounds(harness, 1).await;
    }
}

fn upgrade(harness: &Harness, version: &str) {
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["version"] = json!(version));
}

fn running(harness: &Harness, version: &str) -> usize {
    harness.images().iter().filter(|image| image.ends_with(version)).count()
}

fn budget(harness: &Harness) -> Value {
    harness.object("poddisruptionbudgets", "orders")["spec"]["minAvailable"].clone()
}

#[tokio::test]
async fn in_a_rollout_slow_services_lead_only_to_pods_that_run_although_the_operator_restarts() {
    let mut harness = cluster(90, 3).await;
    let mut listed = SERVICES.map(|service| update_slice(&harness, service));
    upgrade(&harness, "0.1.2");
    for turn in 0..60 {
        harness.reconcile(turn % 7 == 0).await.unwrap();
        if turn % 4 == 3 {
            listed[turn / 4 % 3] = update_slice(&harness, SERVICES[turn / 4 % 3]);
        }
        let pods = uids(&harness, &harness.names("pods"));
        for replicated in &listed[..2] {
            assert!(
                replicated.len() >= 2 && replicated.iter().all(|uid| pods.contains(uid)),
                "turn {turn}"
            );
        }
    }
    assert_eq!(running(&harness, "0.1.2"), 3);
    follow(&mut harness, 2).await;
    assert_eq!(SERVICES.map(|service| selected(&harness, service).len()), [3, 3, 1]);
    assert_ready(&harness, "blue");
}

/// Reconciles beside a slow controller, and with an operator that restarts. A member's replicas are moved, and it is removed or
/// stopped, only after it has left the Services and sent its clients away. Returns how often a pod has ended.
async fn ways_out(harness: &mut Harness, turns: usize) -> usize {
    let mut listed = SERVICES.map(|service| update_slice(harness, service));
    let mut ended = 0;
    for turn in 0..turns {
        if turn % 11 == 0 {
            harness.restart();
        }
        let names = harness.names("pods");
        let (before, only) = (uids(harness, &names), selected(harness, SERVICES[2]));
        let state = |harness: &Harness| {
            let group = harness.group();
            let places = group.running.iter().map(|(ordinal, id)| {
                (
                    *ordinal,
                    (group.voters.contains(id), group.layout.draining.contains(id)),
                )
            });
            (BTreeMap::from_iter(places), group.withdrawals.clone())
        };
        let (places, phases) = state(harness);
        rounds(harness, 1).await;
        let (pods, now) = (uids(harness, &harness.names("pods")), state(harness).0);
        for (name, uid) in names.iter().zip(&before) {
            let ordinal: u32 = name.trim_start_matches("orders-").parse().unwrap();
            let is_stopped = !pods.contains(uid);
            ended += usize::from(is_stopped);
            if places[&ordinal].0 && (is_stopped || now[&ordinal] != places[&ordinal]) {
                // The only member of a tenant is drained first, and keeps its clients until it stops.
                if !only.contains(name) {
                    assert_eq!(
                        phases.get(&ordinal),
                        Some(&WithdrawalPhase::Dismissed),
                        "{name}, turn {turn}"
                    );
                }
                if !only.contains(name) || is_stopped {
                    assert!(
                        listed[..2].iter().all(|ready| !ready.contains(uid)),
                        "{name}, turn {turn}"
                    );
                }
            }
        }
        listed[turn % 3] = update_slice(harness, SERVICES[turn % 3]);
        assert!(listed[..2].iter().all(|ready| !ready.is_empty()), "turn {turn}");
    }
    assert!(harness.group().withdrawals.is_empty());
    assert_eq!(harness.condition("Ready").1, "AsDeclared");
    ended
}

#[tokio::test]
async fn members_have_one_way_out_for_a_removal_a_replacement_and_a_restart() {
    let mut harness = cluster(144, 5).await;
    harness.group().takes_orders = true;
    harness.edit("raftclusters", "orders", |raw| raw["spec"]["members"] = json!(3));
    assert_eq!(ways_out(&mut harness, 40).await, 2);

    // The member that stands in leaves too.
    harness.delete("persistentvolumeclaims", "data-orders-0");
    assert_eq!(ways_out(&mut harness, 70).await, 2);

    upgrade(&harness, "0.1.2");
    assert_eq!(ways_out(&mut harness, 50).await, 3);
    assert_eq!((running(&harness, "0.1.2"), harness.voters()), (3, 3));
}

#[tokio::test]
async fn a_member_that_is_out_by_an_order_keeps_its_labels_is_no_damage_and_returns_when_the_change_is_taken_back() {
    let mut harness = cluster(145, 3).await;
    harness.group().takes_orders = true;
    upgrade(&harness, "0.1.2");
    rounds(&mut harness, 4).await;
    assert_eq!(harness.group().withdrawals, [(2, WithdrawalPhase::Unready)].into());
    assert_eq!(selected(&harness, SERVICES[0]).len(), 3);
    assert_eq!(harness.condition("Ready").1, "RestartPending");
    assert_eq!(harness.condition("Degraded").0, "False");

    upgrade(&harness, "0.1.1");
    harness.restart();
    follow(&mut harness, 2).await;
    assert!(harness.group().withdrawals.is_empty());
    assert_eq!(running(&harness, "0.1.1"), 3);
}

#[tokio::test]
async fn after_an_eviction_drains_and_restarts_wait_until_the_services_show_the_new_pod() {
    let mut harness = cluster(91, 3).await;
    assert_eq!(budget(&harness), 2);
    harness.delete("pods", "orders-1");
    harness.reconcile_times(5).await;
    assert_eq!(budget(&harness), 3);
    follow(&mut harness, 1).await;
    assert_eq!(budget(&harness), 2);

    upgrade(&harness, "0.1.2");
    rounds(&mut harness, 2).await;
    assert_eq!(harness.condition("Ready").1, "RestartPending");
    assert_ready(&harness, "blue");
    for service in SERVICES {
        update_slice(&harness, service);
        harness.edit("endpointslices", service, |slice| {
            slice["endpoints"].as_array_mut().unwrap().truncate(1)
        });
    }
    harness.reconcile_times(5).await;
    assert!(harness.status().to_string().contains("does not yet list orders-1"));
    assert_eq!(running(&harness, "0.1.1"), 3);
}

#[tokio::test]
async fn without_the_right_to_read_endpoint_slices_a_rollout_goes_on() {
    let mut harness = cluster(92, 3).await;
    harness.refuse(Refusal {
        method: "GET",
        resource: "endpointslices",
        name: "",
        code: 403,
        message: "forbidden",
    });
    harness.hides_slices = true;
    harness.restart();
    upgrade(&harness, "0.1.2");
    harness.settle().await;
    assert_eq!(running(&harness, "0.1.2"), 3);
}

#[tokio::test]
async fn a_rollout_stops_at_a_sick_member_with_a_ready_pod_and_goes_on_with_a_correction() {
    let mut harness = cluster(93, 3).await;
    // The second one has served before it gets sick.
    for (bad, good, is_sick_at_once) in [("0.1.2", "0.1.3", true), ("0.1.4", "0.1.5", false)] {
        upgrade(&harness, bad);
        if !is_sick_at_once {
            follow(&mut harness, 3).await;
            harness.reconcile_times(3).await;
        }
        harness.group().sick_version = Some(bad.to_owned());
        follow(&mut harness, 12).await;
        assert_eq!((running(&harness, bad), budget(&harness)), (1, json!(3)));
        assert_eq!(harness.condition("Ready"), ("False".into(), "MemberNotReady".into()));
        upgrade(&harness, good);
        follow(&mut harness, 16).await;
        assert_eq!((running(&harness, good), budget(&harness)), (3, json!(2)));
    }
}

#[tokio::test]
async fn without_the_meta_group_services_and_labels_stay_and_ready_pods_are_no_healthy_cluster() {
    let mut harness = cluster(94, 5).await;
    let survivors = selected(&harness, SERVICES[0])[..2].to_vec();
    let state = |harness: &Harness| {
        let labels = Vec::from_iter(
            survivors
                .iter()
                .map(|pod| harness.object("pods", pod)["metadata"]["labels"].clone()),
        );
        (labels, SERVICES.map(|service| harness.object("services", service)))
    };
    let (before, pods) = (state(&harness), uids(&harness, &survivors));
    for pod in harness.names("pods").iter().filter(|pod| !survivors.contains(pod)) {
        harness.lose_node_of(pod);
    }
    harness.kubelet();
    upgrade(&harness, "0.1.2");
    follow(&mut harness, 4).await;
    assert_eq!((state(&harness), uids(&harness, &survivors)), (before.clone(), pods));
    assert_eq!(
        harness.context.metrics.keyspaces.available("shop", "orders", "blue"),
        Some(1)
    );

    harness.delete_by_force(&survivors[0]);
    harness.restart();
    follow(&mut harness, 4).await;
    assert_eq!(state(&harness), before);
    for kind in ["Ready", "Available", "QuorumHealthy"] {
        assert_eq!(harness.condition(kind).0, "False", "{kind}");
    }
    assert_eq!(budget(&harness), 5);
}
