//! What a location has after expiry rules, purges and outages.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use althing_harness::command::{run, wait_until};
use althing_harness::http;
use althing_harness::ports::free_addresses;
use serde_json::{Value, json};

use crate::backups::{date, manifests, wait_for_backup, wait_past};
use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT, TIMEOUT};
use crate::loads::{Cli, Running, blue, create_blue, drop_blue, names};

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

pub(crate) fn successor() -> Cluster {
    Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c2")
}

pub(crate) fn beside<'a>(cluster: &'a Cluster, first: &'a Cluster) -> Cli<'a> {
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

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Runs `--follow` with segments that never end by themselves. Returns when it follows so many keyspaces.
pub(crate) fn follow_slowly(cli: Cli<'_>, keyspaces: usize) -> (Running, impl Fn(usize) + use<>) {
    let [status, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
    let line = format!("backup all --follow --every=3600 --status-port={}", status.port());
    let follower = Running(cli.command(&line).spawn().unwrap());
    let await_keyspaces = move |keyspaces: usize| {
        wait_until("it follows", TIMEOUT, || {
            let report = http::call("GET", status, "/", "").map_err(|error| error.to_string())?;
            let ids = serde_json::from_str::<Value>(&report).unwrap()["keyspaceIds"].take();
            (ids.as_array().map(Vec::len) == Some(keyspaces))
                .then_some(())
                .ok_or(report)
        })
        .unwrap();
    };
    await_keyspaces(keyspaces);
    (follower, await_keyspaces)
}

/// Returns whether it has succeeded.
pub(crate) fn interrupt(mut follower: Running, signal: &str) -> bool {
    run(Command::new("sh").args(["-c", &format!("kill -{signal} {}", follower.0.id())])).unwrap();
    follower.0.wait().unwrap().success()
}

/// A second that has begun after this call, and ends before its return.
pub(crate) fn whole_second() -> String {
    wait_past(now());
    let time = now();
    wait_past(time);
    date(time)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_follower_saves_its_last_changes_and_only_a_person_ends_it_with_success() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "first").await);
    let mut time = String::new();
    for signal in ["INT", "TERM"] {
        let (follower, _) = follow_slowly(cli, 2);
        client.put(signal, "").await.unwrap();
        time = whole_second();
        assert_eq!(interrupt(follower, signal), signal == "INT");
    }
    let restored = successor();
    beside(&restored, &cluster).succeeds(&format!("restore all --time={time}"));
    assert_eq!(names(&restored.client(0, "blue")).await, "INT TERM first");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_has_the_seconds_before_a_rollback() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    let _follower = follow_slowly(cli, 2);
    let mistake = client.put("mistake", "").await.unwrap();
    let time = whole_second();
    cli.succeeds("restore all --keyspace=blue --replace=before");
    wait_until("the last segment is written", TIMEOUT, || {
        let mut saved = manifests(&cluster.directory().join("all/blue")).into_iter();
        let has_it = saved.any(|saved| saved["content"]["changes"]["through"] == mistake);
        has_it.then_some(()).ok_or_else(String::new)
    })
    .unwrap();
    cli.succeeds(&format!("restore all --name=blue --keyspace=past --time={time}"));
    assert_eq!(names(&cluster.client(0, "past")).await, "good mistake");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_that_one_tenant_lacks_changes_nothing_and_each_advice_holds() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "saved").await);
    let until = || cli.report()["until"].as_u64().unwrap();
    cli.succeeds("backup all");
    let (whole, location) = (until(), cluster.directory().join("all"));
    wait_past(whole + 1);
    client.put("unsaved", "").await.unwrap();
    cluster.client(0, DEFAULT).put("late", "").await.unwrap();
    fs::write(location.join("blue/changes"), "no folder").unwrap();
    cli.fails("backup all --changes", "keyspace blue");
    let partial = until();
    fs::remove_file(location.join("blue/changes")).unwrap();

    let [first, second] = [(); 2].map(|()| successor());
    let cli = beside(&first, &cluster);
    let nearest = format!("all keyspaces were saved are {}", date(whole));
    let skipping = format!("--time {} --skip-unsaved", date(partial));
    for (time, advice) in [(partial, &nearest), (partial + 60, &nearest), (partial + 60, &skipping)] {
        cli.is_refused(&format!("restore all --time={}", date(time)), advice);
    }
    cli.succeeds(&format!("restore all --time={}", date(whole)));
    assert_eq!(names(&first.client(0, "blue")).await, "saved");
    beside(&second, &cluster).fails(&format!("restore all {skipping}"), "1 of 2 keyspaces");
    assert_eq!(names(&second.client(0, DEFAULT)).await, "late");

    fs::remove_dir_all(location.join("_heartbeats")).unwrap();
    fs::write(location.join("_heartbeats"), "no folder").unwrap();
    assert!(Cli::of(&cluster).fails("backup all", "heartbeat")["until"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_loss_a_name_means_its_newest_tenant_unless_that_has_left_or_was_given_to_others() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    create_blue(&cluster, "first").await;
    cli.succeeds("backup all");
    let first = blue(&cluster)["uid"].as_str().unwrap().to_owned();
    drop_blue(&cluster);
    let layout = |loading: bool, to: &str| json!({"shards": 1, "loading": loading, "access": {"recipients": [to]}});
    create_blue(&cluster, "second").await;
    cluster.put_keyspace("blue", &layout(false, "second/etcd"));
    cli.succeeds("backup all --keyspace=blue");

    // No index has the purge.
    let restored = successor();
    let into = beside(&restored, &cluster);
    into.fails("restore all", &format!("--tenant {first}"));
    assert_eq!(blue(&restored)["phase"], "Loading");
    cli.succeeds("backup all");
    restored.put_keyspace("blue", &layout(true, "third/etcd"));
    into.is_refused("restore all --keyspace=blue", "other Secrets");
    restored.put_keyspace("blue", &layout(true, "second/etcd"));
    into.succeeds("restore all --keyspace=blue");
    assert_eq!(names(&restored.client(0, "blue")).await, "second");
    assert_eq!(blue(&restored)["uid"], blue(&cluster)["uid"]);

    drop_blue(&cluster);
    cli.succeeds("backup all");
    let last = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c3");
    last.put_keyspace("blue", &layout(true, "second/etcd"));
    beside(&last, &cluster).is_refused("restore all --keyspace=blue", "which is purged");
}
