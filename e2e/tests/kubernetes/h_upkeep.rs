//! Regular maintenance under load: a new operator, a new version and the old one again, drained nodes, a full volume, and
//! a deletion by mistake.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use althing_harness::command::{run, wait_until};
use althing_harness::testbed::layout::Node;
use serde_json::json;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, VERSION, install_operator, judge, kubectl, pod_uids, testbed,
};

/// Longest time without writes. Members hand over leadership before they stop, so only clients that lose their
/// connection notice.
const GAP_MAX: Duration = Duration::from_secs(10);

/// MiB that are left on a full volume: half of what a member reserves by default. It then refuses writes, and does all else.
const FULL_MIB: u64 = 64;

const NEW_VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-next");
/// The project's images, without tags.
const IMAGES: [&str; 2] = ["localhost/althing-node", "localhost/althing-operator"];

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_new_operator_a_new_version_and_a_drain_of_every_node_in_turn_lose_no_write() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "upkeep", 3);
    // The same programs with another tag, which is a new version to Kubernetes and the operator.
    let tags = IMAGES.map(|image| (format!("{image}:{VERSION}"), format!("{image}:{NEW_VERSION}")));
    for node in Node::ALL {
        for (old, new) in &tags {
            run(testbed.ctr(node).unwrap().args(["images", "tag", "--force", old, new])).unwrap();
        }
    }

    let load = cluster.load();
    let before = pod_uids(&cluster);
    install_operator(&testbed, &[&format!("image.tag={NEW_VERSION}")]);
    let rollout = ["rollout", "status", "deployment/althing-operator", "--timeout=120s"];
    testbed.kubectl_in(OPERATOR_NAMESPACE, &rollout).unwrap();
    // When the status has this edit's generation, the new operator has reconciled the cluster.
    cluster.edit(&json!({"replaceLostMembersAfterSeconds": 600}));
    cluster.wait_ready(3, CHANGE_LIMIT);
    judge("new operator", load, GAP_MAX);
    assert_eq!(pod_uids(&cluster), before, "a new operator restarts no member");

    // There and back.
    for (version, image) in [(NEW_VERSION, &tags[0].1), (VERSION, &tags[0].0)] {
        let load = cluster.load();
        cluster.edit(&json!({"version": version}));
        println!(
            "version {version}: {:.1} s",
            cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
        );
        judge(&format!("version {version}"), load, GAP_MAX);
        assert_eq!(images(&cluster), [image.as_str(); 3]);
    }

    let load = cluster.load();
    for node in Node::ALL.map(|node| node.to_string()) {
        let begun = Instant::now();
        let mut drain = testbed.kubectl().unwrap();
        drain.args(["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data"]);
        let outcome = run(drain.arg("--timeout=120s"));
        let drained = begun.elapsed();
        // Also after a failure, because later scenarios need the node.
        kubectl(&testbed, &["uncordon", &node]);
        outcome.unwrap();
        println!(
            "{node} drained in {:.1} s, all members back {:.1} s later",
            drained.as_secs_f64(),
            cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
        );
    }
    judge("drain of every node", load, GAP_MAX);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_full_volume_stops_no_writes_and_is_enlarged_as_declared() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let volume = testbed.small_volume(Node::N2, "e2e-full", "data-full-1", 1024).unwrap();
    // Until a claim is bound, the scheduler takes any node that could provision it. The claim then gets its reserved volume
    // all the same, and the pod can never mount it.
    let on_volume_node = format!(
        "  podTemplate: {{nodeSelector: {{kubernetes.io/hostname: {}}}}}\n",
        Node::N2
    );
    let cluster = Cluster::declare(&testbed, "full", 3, &on_volume_node);
    cluster.wait_ready(3, CHANGE_LIMIT);
    let load = cluster.load();
    volume.leave(FULL_MIB).unwrap();
    let message = cluster.wait_condition("Ready", "False", "WritesRefused", CHANGE_LIMIT);
    println!("full volume: {message}");
    assert!(message.contains("full-1 refuses writes"), "{message}");

    let begun = Instant::now();
    cluster.edit(&json!({"storage": {"size": "2Gi"}}));
    for ordinal in 0..3 {
        let claim = format!("data-full-{ordinal}");
        cluster.wait_object(&format!("pvc/{claim}"), "asks for 2 GiB", |found| {
            let asked = &found["spec"]["resources"]["requests"]["storage"];
            if asked == "2Gi" { Ok(()) } else { Err(asked.to_string()) }
        });
        testbed.enlarge_claim(&cluster.namespace, &claim).unwrap();
    }
    volume.resize(2048).unwrap();
    cluster.wait_ready(3, CHANGE_LIMIT);
    println!("full volume: enlarged after {:.1} s", begun.elapsed().as_secs_f64());
    judge("full volume", load, GAP_MAX);
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn after_all_volumes_were_deleted_one_more_member_saves_the_data_and_the_namespace_can_go() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "volumes", 3);
    let ids = || cluster.three().map(|member| cluster.member_id(&member));
    let before = ids();
    let load = cluster.load();
    cluster.kubectl(&["delete", "pvc", "--all", "--wait=false"]);
    let message = cluster.wait_condition("Degraded", "True", "VolumesDeleted", CHANGE_LIMIT);
    println!("all volumes deleted: {message}");
    assert!(message.contains("Do not restart these pods"), "{message}");
    println!(
        "all volumes replaced: {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT * 2).as_secs_f64()
    );
    judge("all volumes replaced", load, GAP_MAX);
    for (id, before) in ids().iter().zip(&before) {
        assert_ne!(id, before, "an empty volume is another member");
    }

    // A layout with `deletionPolicy: Delete` waits for the operator when it is deleted. This must not block the
    // deletion of its namespace.
    testbed
        .apply(&format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: audit, namespace: {}}}\n\
         spec: {{clusterRef: {{name: {}}}, keyspace: audit, port: 2479, deletionPolicy: Delete}}\n",
            cluster.namespace, cluster.name
        ))
        .unwrap();
    cluster.wait_layout("audit", 1);
    let begun = Instant::now();
    kubectl(&testbed, &["delete", "namespace", &cluster.namespace, "--timeout=120s"]);
    println!("namespace deleted: {:.1} s", begun.elapsed().as_secs_f64());
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_damaged_member_heals_in_its_pod_and_damage_to_all_is_an_event() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "damaged", 3);
    let value = "v".repeat(20_000);
    cluster.etcdctl(&["put", "large", &value]);
    // After a split, no log can rebuild the shard.
    let cluster = cluster.split(2);
    let states = cluster.three().map(|pod| {
        let volume = testbed.volume_of(&cluster.namespace, &format!("data-{pod}"));
        volume.unwrap().join("state")
    });
    let damage = |states: &[PathBuf]| {
        for state in states {
            fs::write(state.join("sled/values"), "").unwrap();
        }
        // Every replica reads the value to apply this. The request itself may meet a damaged one.
        let _ = run(cluster.client().args(["put", "large", "--ignore-value"]));
    };
    let (pods, id) = (pod_uids(&cluster), cluster.member_id("damaged-0"));
    let heals = |message: &str| {
        wait_until(message, CHANGE_LIMIT, || {
            let log = testbed.kubectl_in(&cluster.namespace, &["logs", "damaged-0"]);
            let log = log.map_err(|error| error.to_string())?;
            log.contains(message).then_some(()).ok_or(log)
        })
        .unwrap();
        cluster.wait_ready(3, CHANGE_LIMIT);
        assert_eq!((&pod_uids(&cluster), &cluster.member_id("damaged-0")), (&pods, &id));
        assert!(cluster.etcdctl(&["get", "large"]).contains(&value));
    };
    damage(&states[..1]);
    heals("the value is repaired");

    fs::rename(&states[0], states[0].with_file_name("lost")).unwrap();
    testbed
        .kill_container(&cluster.namespace, "damaged-0", "member")
        .unwrap();
    heals("the state is rebuilt");

    damage(&states);
    wait_until("the operator reports it", CHANGE_LIMIT, || {
        let events = cluster.events();
        let is_told = events.iter().any(|(reason, _)| reason == "DataCorrupt");
        let status = cluster.status().to_string();
        (is_told && status.contains("no replica of shard"))
            .then_some(())
            .ok_or(format!("{events:?} {status}"))
    })
    .unwrap();
    cluster.delete();
}

/// The images of the members' pods.
fn images(cluster: &Cluster<'_>) -> Vec<String> {
    let path = "jsonpath={.items[*].spec.containers[0].image}";
    let found = cluster.kubectl(&["get", "pods", "-o", path]);
    found.split_whitespace().map(str::to_owned).collect()
}
