//! Transfers that a release has begun outlast the upgrade of their clusters.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Command, Stdio};

use althing_harness::command::{run, wait_until};
use althing_harness::workload::Workload;
use serde_json::json;

use crate::build::{Build, CLI, NODE};
use crate::cluster::{Cluster, DEFAULT, TIMEOUT};
use crate::loads::Running;
use crate::records::LATEST_RELEASE;
use crate::upgrades::{assert_sound, plan};

const MEMBERS: usize = 3;

fn addresses(cluster: &Cluster) -> [String; 2] {
    let admins = (0..MEMBERS).map(|member| format!("http://{}", cluster.admin_address(member)));
    let clients = (0..MEMBERS).map(|member| cluster.client_address(member).to_string());
    [Vec::from_iter(clients).join(","), Vec::from_iter(admins).join(",")]
}

fn command(build: &Build, target: &Cluster, line: &str) -> Command {
    let ([clients, admins], mut command) = (addresses(target), Command::new(build.binary(CLI)));
    command.env_clear().env("HOME", target.directory());
    command.args(format!("{line} --endpoint={clients} --admin={admins}").split(' '));
    command
}

/// Returns when its copy follows the source.
fn follow(build: &Build, target: &Cluster, line: &str) -> (Running, impl Fn() -> String + use<>) {
    let log = target.directory().join(line.split(' ').next().unwrap());
    let mut command = command(build, target, line);
    command.stdin(Stdio::piped()).stderr(File::create(&log).unwrap());
    let (running, said) = (Running(command.spawn().unwrap()), move || {
        fs::read_to_string(&log).unwrap()
    });
    wait_until("it follows", TIMEOUT, || {
        Some(())
            .filter(|()| said().contains("changes follow"))
            .ok_or_else(&said)
    })
    .unwrap();
    (running, said)
}

fn await_level(cluster: &Cluster) {
    let level = || cluster.call_leader("GET", "/v1/tenants", &json!(null))["level"].take();
    wait_until("the level rises", TIMEOUT, || {
        Some(()).filter(|()| level() == 8).ok_or_else(String::new)
    })
    .unwrap();
}

#[test]
#[ignore = "needs the git history, from which it builds a release"]
fn long_a_closed_default_that_nobody_loads_does_not_hold_the_level() {
    let mut cluster = Cluster::bootstrap(&Build::Release(LATEST_RELEASE.to_owned()));
    cluster.wait_for_layout(1);
    cluster.put_keyspace(DEFAULT, &json!({"shards": 1, "loading": true}));
    cluster.restart(0, &Build::Current);
    await_level(&cluster);
    assert_eq!(cluster.get(0, "/v1/layout")["keyspaces"][0]["loading"], true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the git history, from which it builds a release"]
async fn long_a_move_and_a_load_in_place_go_on_through_the_upgrade_of_both_clusters() {
    let release = Build::Release(LATEST_RELEASE.to_owned());
    Build::Current.binary(NODE);
    let [mut source, mut target] = ["00000000000000c1", "00000000000000c2"].map(|id| {
        let mut cluster = Cluster::bootstrap_as(&release, &[], id);
        (1..MEMBERS).for_each(|_| cluster.add_voter(&release));
        cluster.wait_for_layout(MEMBERS);
        cluster
    });
    source.put_keyspace("blue", &json!({"shards": 1}));
    source.wait_for_layout(MEMBERS);
    source.client(0, "blue").write_lease(1).await;
    let [clients, admins] = addresses(&source);
    let refusal = run(&mut command(
        &Build::Current,
        &target,
        &format!("import {clients} --clients-stopped"),
    ));
    assert!(refusal.unwrap_err().to_string().contains("finish the upgrade"));
    let (mut import, import_said) = follow(&release, &target, &format!("import {clients} --follow"));
    let line = format!("migrate --keyspace=blue --from={clients} --from-admin={admins} --manual");
    let refusal = run(&mut command(&Build::Current, &target, &line));
    assert!(refusal.unwrap_err().to_string().contains("--same-settings"));
    let (mut mover, mover_said) = follow(&release, &target, &line);

    let workload = Workload::start(plan(&source)).unwrap();
    for member in 0..MEMBERS {
        source.restart(member, &Build::Current);
        target.restart(member, &Build::Current);
        workload.wait_for_writes(50, TIMEOUT).unwrap();
        source.client(member, "blue").write_round(member as i64 + 1).await;
    }
    assert_sound(workload);
    await_level(&source);
    assert_eq!(target.call_leader("GET", "/v1/tenants", &json!(null))["level"], 0);

    import.0.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
    assert!(import.0.wait().unwrap().success(), "{}", import_said());
    assert_eq!(
        target.client(0, DEFAULT).keys(0).await.unwrap(),
        source.client(0, DEFAULT).keys(0).await.unwrap()
    );
    await_level(&target);
    let moved = source.client(0, "blue").keys(0).await.unwrap();
    run(&mut command(
        &Build::Current,
        &target,
        "migrate --keyspace=blue --switch",
    ))
    .unwrap_or_else(|error| panic!("{error}: {}", mover_said()));
    assert!(mover.0.wait().unwrap().success(), "{}", mover_said());
    assert_eq!(target.client(0, "blue").keys(0).await.unwrap(), moved);
}
