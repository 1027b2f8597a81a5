//! Installs the operator and a cluster, and uses it with etcdctl.

use std::time::Instant;

use althing_harness::command::{run, run_with_input};
use serde_json::Value;

use crate::fixtures::{Cluster, READY_LIMIT, install_operator, testbed};

/// One key for each shard, once the keyspace is split at [`SPLIT_KEYS`].
const KEYS: [&str; 4] = ["alpha", "greeting", "night", "tango"];
const SPLIT_KEYS: [&str; 3] = ["g", "n", "t"];

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn helm_install_and_kubectl_apply_give_a_cluster_that_etcdctl_uses() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let begun = Instant::now();
    let sample =
        std::fs::read_to_string(althing_harness::paths::checkout().join("manifests/samples/quickstart.yaml")).unwrap();
    testbed.apply(&sample).unwrap();
    let cluster = Cluster {
        testbed: &testbed,
        namespace: "default".into(),
        name: "orders".into(),
        shards: 1,
        files: None,
    };
    cluster.wait_ready(3, READY_LIMIT);
    println!(
        "quickstart: Ready {:.1} s after kubectl apply",
        begun.elapsed().as_secs_f64()
    );
    let cluster = cluster.with_tls();

    session(&cluster);
    let members = cluster.etcdctl(&["member", "list"]);
    assert_eq!(members.lines().count(), 3, "{members}");
    assert!(
        cluster
            .etcdctl(&["endpoint", "status", "-w", "table"])
            .contains("false")
    );

    let layout = cluster.kubectl(&["wait", "--for=condition=Ready", "shardlayout/orders", "--timeout=120s"]);
    assert!(layout.contains("condition met"), "{layout}");
    println!(
        "{}",
        cluster.kubectl(&["get", "raftclusters,shardlayouts,pods", "-o", "wide"])
    );

    // The same with four shards.
    testbed
        .apply(&format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: orders}}\n\
         spec:\n  clusterRef: {{name: orders}}\n  shards: 4\n  partitioning: {{range: {{splitKeys: {SPLIT_KEYS:?}}}}}\n"
        ))
        .unwrap();
    println!("1 to 4 shards: {:.1} s", cluster.wait_layout("orders", 4).as_secs_f64());
    let cluster = Cluster { shards: 4, ..cluster };
    session(&cluster);
    cluster.kubectl(&["delete", "shardlayout,raftcluster", "orders", "--wait=false"]);
}

/// Common uses of etcdctl, on keys in one shard or several. It deletes all its keys at the end.
fn session(cluster: &Cluster<'_>) {
    let get = |key: &str| cluster.etcdctl(&["get", key, "--print-value-only"]).trim().to_owned();
    let put = |key: &str, value: &str| {
        let answer: Value = serde_json::from_str(&cluster.etcdctl(&["put", key, value, "-w", "json"])).unwrap();
        answer["header"]["revision"]
            .as_i64()
            .expect("every answer has a revision")
    };
    let mut revisions = Vec::new();
    for key in KEYS {
        revisions.push(put(key, "hello"));
        assert_eq!(cluster.etcdctl(&["get", key]).trim(), format!("{key}\nhello"));
    }
    for pair in revisions.windows(2) {
        match cluster.shards {
            1 => assert_eq!(pair[0] + 1, pair[1], "one shard counts as etcd does"),
            // Revisions may have gaps; clients may rely on their order only.
            _ => assert!(pair[0] < pair[1], "{revisions:?}"),
        }
    }
    let everything = ["get", "", "--prefix", "--keys-only"];
    let found = cluster.etcdctl(&everything);
    assert_eq!(
        found.split_whitespace().collect::<Vec<_>>(),
        KEYS,
        "in order, each once"
    );

    // A transaction on the first and the last key, which may be in different shards.
    let txn = |expected: &str, value: &str| {
        let txn = format!(
            "value(\"alpha\") = \"{expected}\"\nvalue(\"tango\") = \"{expected}\"\n\nput alpha {value}\nput tango {value}\n\nput night lost\n\n"
        );
        run_with_input(cluster.client().arg("txn"), &txn).unwrap()
    };
    let answer = txn("hello", "goodbye");
    assert!(answer.contains("SUCCESS"), "{answer}");
    assert_eq!(KEYS.map(get), ["goodbye", "hello", "hello", "goodbye"]);
    let answer = txn("hello", "again");
    assert!(answer.contains("FAILURE"), "{answer}");
    assert_eq!(KEYS.map(get), ["goodbye", "hello", "lost", "goodbye"]);

    // Reads all keys at an old revision, and compacts it.
    let last = *revisions.last().expect("something was written");
    let then = format!("--rev={last}");
    let before = cluster.etcdctl(&["get", "", "--prefix", "--print-value-only", &then]);
    assert_eq!(before.split_whitespace().collect::<Vec<_>>(), ["hello"; 4]);
    let now = put("night", "hello");
    cluster.etcdctl(&["compact", &now.to_string()]);
    let refused = run(cluster.client().args(["get", "", "--prefix", &then])).unwrap_err();
    let refused = refused.to_string();
    assert!(refused.contains("required revision has been compacted"), "{refused}");

    assert_eq!(cluster.etcdctl(&["put", "greeting", "hello"]).trim(), "OK");
    assert_eq!(cluster.etcdctl(&["del", "greeting"]).trim(), "1");
    assert_eq!(cluster.etcdctl(&["del", "a", "z"]).trim(), "3");
    assert_eq!(cluster.etcdctl(&everything).trim(), "");
}
