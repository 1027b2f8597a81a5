//! What a location has after expiry rules, purges and outages.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use althing_harness::command::wait_until;
use althing_harness::http;
use althing_harness::ports::free_addresses;
use serde_json::{Value, json};

use crate::backups::{date, wait_for_backup, wait_past};
use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT, TIMEOUT};
use crate::loads::{Cli, Running, blue, create_blue, drop_blue, names};

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn successor() -> Cluster {
    Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c2")
}

fn beside<'a>(cluster: &'a Cluster, first: &'a Cluster) -> Cli<'a> {
    Cli {
        directory: first.directory(),
        ..Cli::of(cluster)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shortest_commands_bring_back_an_idle_tenant_with_its_uid_after_an_expiry_rule_has_run() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    cli.succeeds("backup all");
    cli.succeeds("restore all --keyspace=blue --replace=before");
    cli.succeeds("backup all");
    let old = files(&cluster.directory().join("all"));
    for file in &old {
        let long_ago = UNIX_EPOCH + Duration::from_hours(24);
        File::open(file).unwrap().set_modified(long_ago).unwrap();
    }
    cli.succeeds("backup all");
    for file in &old {
        assert!(file.metadata().unwrap().modified().unwrap() < UNIX_EPOCH + Duration::from_hours(25));
        fs::remove_file(file).unwrap();
    }
    let restored = successor();
    beside(&restored, &cluster).succeeds("restore all");
    assert_eq!(names(&restored.client(0, "blue")).await, names(&client).await);
    assert_eq!(blue(&restored)["uid"], blue(&cluster)["uid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_tenant_goes_to_no_other_and_its_deletion_leaves_the_others_restorable_to_an_earlier_time() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    create_blue(&cluster, "first").await;
    cluster.client(0, DEFAULT).put("early", "").await.unwrap();
    cli.succeeds("backup all");
    let (until, uid) = (cli.report()["until"].as_u64().unwrap(), blue(&cluster)["uid"].take());
    let delete = format!("backup all --delete-tenant={}", uid.as_str().unwrap());
    cli.is_refused(&delete, "nothing was deleted");
    wait_past(until);
    drop_blue(&cluster);
    cluster.client(0, DEFAULT).put("late", "").await.unwrap();
    cli.succeeds("backup all");

    let other = successor();
    other.put_keyspace("blue", &json!({"shards": 1}));
    beside(&other, &cluster).is_refused("restore all --keyspace=blue", "which is purged");
    cli.succeeds(&delete);
    assert!(!cluster.directory().join("all/blue").exists());
    drop_blue(&other);
    let said = beside(&other, &cluster).succeeds(&format!("restore all --time={}", date(until)));
    assert!(said.contains("blue is left out"), "{said}");
    assert_eq!(names(&other.client(0, DEFAULT)).await, "early");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_reports_a_fault_of_its_storage_and_outlasts_it_and_a_restart_of_the_member() {
    let mut cluster = Cluster::bootstrap(&Build::Current);
    let location = cluster.directory().join("one");
    let [status, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
    let line = format!(
        "backup one --keyspace=default --follow --every=1 --status-port={}",
        status.port()
    );
    let mut follower = Running(Cli::of(&cluster).command(&line).spawn().unwrap());
    let await_failure = |has_one: bool| {
        wait_until("the status follows", TIMEOUT, || {
            let report = http::call("GET", status, "/", "").map_err(|error| error.to_string())?;
            let is_so = serde_json::from_str::<Value>(&report).unwrap()["failure"].is_string() == has_one;
            is_so.then_some(()).ok_or(report)
        })
        .unwrap();
    };
    let put = async |cluster: &Cluster, key| cluster.client(0, DEFAULT).put(key, "").await.unwrap();
    wait_until("all keys are saved", TIMEOUT, || {
        let is_saved = files(&location).iter().any(|file| file.ends_with("manifest.json"));
        is_saved.then_some(()).ok_or_else(String::new)
    })
    .unwrap();
    let obstacle = location.join("default/changes");
    fs::write(&obstacle, "no folder").unwrap();
    let unsaved = put(&cluster, "unsaved").await;
    await_failure(true);
    fs::remove_file(obstacle).unwrap();
    wait_for_backup(&location, unsaved);
    await_failure(false);
    cluster.restart(0, &Build::Current);
    wait_for_backup(&location, put(&cluster, "restarted").await);
    assert!(follower.0.try_wait().unwrap().is_none());
}
