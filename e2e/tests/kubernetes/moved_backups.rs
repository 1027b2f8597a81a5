//! The backups of a tenant that moves: both clusters save into one folder, as docs/operate/kubernetes-backup.md says.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use althing_harness::command::run;
use althing_harness::testbed::S3Server;
use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::fixtures::{CHANGE_LIMIT, Cluster, condition_of, insist, kubectl};
use crate::l_hosted::ENTRIES;
use crate::l_tenants::{address, client, layout};
use crate::m_lost_data::Keyspace;
use crate::m_whole_cluster::{apply, object, s3_secret, source, wait_saved};

pub(crate) const FOLDER: &str = "fleet";
/// Where kube-apiserver keeps the objects that the scenario writes.
pub(crate) const WRITTEN_KEYS: &str = "/registry/configmaps/default/";
/// To within which a time is restored.
pub(crate) const PRECISION: Duration = Duration::from_secs(5);

pub(crate) fn storage(s3: &S3Server) -> Value {
    let mut storage = source(s3)["storage"].take();
    storage["s3"]["folder"] = FOLDER.into();
    storage
}

pub(crate) fn declare_backup(cluster: &Cluster<'_>, s3: &S3Server) {
    apply(cluster, [s3_secret(s3)]);
    cluster.edit(&json!({"backup": {"storage": storage(s3)}}));
}

/// Returns the keys with this prefix, by the Service of a layout.
pub(crate) fn read(cluster: &Cluster<'_>, layout: &str, prefix: &str) -> Keyspace {
    let (address, files) = (
        address(cluster, layout),
        cluster.secret_files(&format!("{layout}-keyspace"), &ENTRIES),
    );
    let args = ["get", "--prefix", prefix, "--keys-only", "-wjson"];
    Keyspace::of(&insist("a read", || run(client(cluster, &address, &files).args(args))))
}

pub(crate) fn rfc_3339(at: Instant) -> String {
    let since_1970 = (SystemTime::now() - at.elapsed()).duration_since(UNIX_EPOCH).unwrap();
    let at = format!("--date=@{:.3}", since_1970.as_secs_f64());
    run(Command::new("date").args(["--utc", &at, "+%FT%T.%3NZ"]))
        .unwrap()
        .trim()
        .to_owned()
}

/// Restores the tenant `t0` to each of these times, into a keyspace of its name. `acknowledged` has the objects that were written, with
/// their times; none of them waited longer than `delay` for its acknowledgement.
pub(crate) fn assert_restorable(
    cluster: &Cluster<'_>,
    s3: &S3Server,
    times: &[(&str, Instant)],
    acknowledged: &BTreeMap<String, Instant>,
    delay: Duration,
) {
    for (name, at) in times {
        let spec = json!({
            "clusterRef": {"name": cluster.name}, "storage": storage(s3), "savedKeyspace": "t0", "keyspace": name,
            "prefix": WRITTEN_KEYS, "time": rfc_3339(*at)
        });
        println!("{name}: {}", spec["time"]);
        apply(
            cluster,
            [object(cluster, "RaftRestore", name, &spec), layout(cluster, name)],
        );
    }
    let fault = |(name, at): &(&str, Instant)| {
        let ended = cluster.wait_object(&format!("raftrestore/{name}"), "has ended", |restore| {
            let status = &restore["status"];
            let has_ended = status["phase"] == "Complete" || status["phase"] == "Failed";
            has_ended.then(|| restore.clone()).ok_or_else(|| status.to_string())
        });
        if ended["status"]["phase"] == "Failed" {
            return Some(format!("{name}: {:?}", condition_of(&ended, "Ready")));
        }
        cluster.wait_layout(name, 1);
        let keys = read(cluster, name, WRITTEN_KEYS).keys;
        let key =
            |one: &Value| String::from_utf8(BASE64.decode(one["key"].as_str().unwrap().as_bytes()).unwrap()).unwrap();
        let restored = BTreeSet::from_iter(keys.iter().map(|one| key(one).replace(WRITTEN_KEYS, "")));
        let earlier = Vec::from_iter(acknowledged.iter().filter(|(_, written)| **written + PRECISION < *at));
        let later = Vec::from_iter(
            acknowledged
                .iter()
                .filter(|(_, written)| **written > *at + PRECISION + delay),
        );
        assert!(
            !earlier.is_empty() && !later.is_empty(),
            "{name} is not among the writes"
        );
        let lost = earlier.iter().filter(|(object, _)| !restored.contains(*object)).count();
        let early = later.iter().filter(|(object, _)| restored.contains(*object)).count();
        println!("{name}: {} objects are restored", restored.len());
        (lost + early > 0).then(|| format!("{name}: {lost} objects are missing, and {early} came later"))
    };
    let faults = Vec::from_iter(times.iter().filter_map(fault));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Cuts the node of the cluster's continuous backup off. Returns how long it takes from then until a later write is in the bucket.
pub(crate) fn lose_follower(cluster: &Cluster<'_>, s3: &S3Server) -> Duration {
    let testbed = cluster.testbed;
    let running = cluster.kubectl(&[
        "get",
        "pods",
        "--field-selector=status.phase=Running",
        "-o=jsonpath={.items[*].metadata.name}",
    ]);
    let begins = format!("{}-cluster-follow-", cluster.name);
    let follower = running.split(' ').find(|pod| pod.starts_with(&begins)).expect(&running);
    let (address, files) = (address(cluster, "t0"), cluster.secret_files("t0-keyspace", &ENTRIES));
    let partition = testbed
        .partition(testbed.node_of(&cluster.namespace, follower).unwrap())
        .unwrap();
    let lost = Instant::now();
    let put = insist("a put", || {
        run(client(cluster, &address, &files).args(["put", "unsaved", "v", "-wjson"]))
    });
    // curl signs a query as it is written.
    wait_saved(cluster, s3, &format!("{FOLDER}%2Ft0"), Keyspace::of(&put).revision);
    let took = lost.elapsed();
    println!("backups go on {took:.1?} after the loss of their node");
    partition.heal().unwrap();
    kubectl(
        testbed,
        &["wait", "nodes", "--all", "--for=condition=Ready", "--timeout=120s"],
    );
    cluster.wait_ready(3, CHANGE_LIMIT);
    took
}
