//! Splits and merges the shards of a keyspace under load, while members join and one is lost.

use std::fmt::Write as _;
use std::time::Duration;

use althing_harness::command::wait_until;
use althing_harness::workload::{Plan, Workload};
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, judge, pod_uid, testbed, wait_for_new_pod};

/// Longest time without writes, as after the loss of any leader: an election, and the clients' time to give up a dead
/// connection.
const GAP_MAX: Duration = Duration::from_secs(15);

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn one_shard_becomes_eight_and_three_under_load_while_members_join_and_one_is_lost() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "shards", 3);
    testbed
        .apply(&format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: shards, namespace: {}}}\n\
         spec:\n  clusterRef: {{name: shards}}\n  shards: 1\n  replicas: 3\n  partitioning: {{range: {{}}}}\n",
            cluster.namespace
        ))
        .unwrap();
    cluster.wait_layout("shards", 1);
    let load = Workload::start(Plan::spread([cluster.endpoint()])).unwrap();
    load.wait_for_writes(200, CHANGE_LIMIT).unwrap();

    cluster.scale_layout("shards", 8);
    println!("1 to 8 shards: {:.1} s", cluster.wait_layout("shards", 8).as_secs_f64());
    println!("{}", cluster.kubectl(&["get", "shardlayouts"]));
    println!("{}", shards(&cluster));

    cluster.scale(5);
    wait_until("the fourth member is there", CHANGE_LIMIT, || {
        let members = cluster.status()["status"]["readyMembers"].as_u64();
        members
            .filter(|members| *members >= 4)
            .ok_or_else(|| format!("{members:?}"))
            .map(drop)
    })
    .unwrap();
    // Meanwhile, a member loses its pod and its volume.
    let victim = "shards-1";
    let before = pod_uid(&cluster, victim);
    let id = cluster.member_id(victim);
    cluster.kubectl(&["delete", "pvc", "data-shards-1", "--wait=false"]);
    cluster.kubectl(&["delete", "pod", victim, "--wait=false"]);
    wait_for_new_pod(&cluster, victim, &before);
    let ready = cluster.wait_ready(5, CHANGE_LIMIT * 2);
    println!("3 to 5 members and a lost volume: {:.1} s", ready.as_secs_f64());
    println!(
        "shards in place: {:.1} s later",
        cluster.wait_layout("shards", 8).as_secs_f64()
    );
    assert_ne!(cluster.member_id(victim), id, "an empty volume is another member");
    // A layout is Ready while replicas still move for balance.
    let replicas = wait_until("the shards are spread over all members", CHANGE_LIMIT, || {
        let replicas = cluster.replicas();
        let spread = replicas.len() == 5 && replicas.iter().all(|(_, count)| *count > 0);
        if spread {
            Ok(replicas)
        } else {
            Err(format!("{replicas:?}"))
        }
    });
    println!("{}replicas: {:?}", shards(&cluster), replicas.unwrap());

    cluster.scale_layout("shards", 3);
    println!("8 to 3 shards: {:.1} s", cluster.wait_layout("shards", 3).as_secs_f64());
    println!("{}", shards(&cluster));

    let summary = judge("shards", load, GAP_MAX);
    println!("largest write gap of each key:");
    for (number, gap) in summary.write_gaps() {
        println!("  key {number:>2}  {gap}");
    }
    cluster.delete();
}

/// Each transition to `Degraded=True` or `QuorumHealthy=False` is a Warning Event, so none goes unseen.
#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn long_twenty_rounds_of_scaling_members_and_shards_together_raise_no_warning() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "rounds", 3);
    cluster.apply(
        "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {name: rounds}\n\
         spec: {clusterRef: {name: rounds}, shards: 1, replicas: 3}\n",
    );
    for key in 0..64 {
        cluster.etcdctl(&["put", &format!("/{key:02}"), "kept"]);
    }
    let warnings = |selector: &str| {
        let selector = format!("--field-selector=type=Warning,involvedObject.apiVersion{selector}");
        cluster.kubectl(&["get", "events", "--no-headers", &selector])
    };
    let sizes = [(5, 12), (3, 2), (5, 8), (3, 3)];
    for (round, (members, shards)) in (1..=20).zip(sizes.into_iter().cycle()) {
        cluster.scale(members);
        cluster.scale_layout("rounds", shards);
        let took = cluster.wait_ready(members, CHANGE_LIMIT) + cluster.wait_layout("rounds", shards);
        println!("round {round}: {members} members and {shards} shards after {took:.1?}");
        assert_eq!(warnings("=althing.dev/v1alpha1").trim(), "", "round {round}");
    }
    cluster.edit(&json!({"restartedAt": "now"}));
    cluster.wait_ready(3, CHANGE_LIMIT);
    assert_eq!(warnings("=althing.dev/v1alpha1").trim(), "", "a rolling restart");
    println!("Kubernetes' own warnings:\n{}", warnings("!=althing.dev/v1alpha1"));
    assert_eq!(cluster.etcdctl(&["get", "/", "--prefix"]).matches("kept").count(), 64);
    cluster.delete();
}

/// The shards, as the layout's status shows them.
fn shards(cluster: &Cluster<'_>) -> String {
    let layout = cluster.layout("shards");
    let mut text = String::new();
    for shard in layout["status"]["shards"].as_array().into_iter().flatten() {
        let word = |field: &str| shard[field].as_str().unwrap_or("-").to_owned();
        let voters: Vec<&str> = shard["voters"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|name| name.as_str())
            .collect();
        writeln!(
            text,
            "  shard {:>3}  {:<12} leader {:<10} voters {}  {}",
            shard["id"],
            word("state"),
            word("leader"),
            voters.join(","),
            word("range")
        )
        .unwrap();
    }
    text
}
