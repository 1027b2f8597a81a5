//! Restores, rollbacks and imports that are stopped, repeated or refused, and names that are used again.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use althing_harness::command::{run, wait_until};
use althing_harness::http;
use althing_harness::ports::free_addresses;
use althing_proto::authpb::{Permission, permission};
use althing_proto::etcdserverpb as pb;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use serde_json::{Value, json};

use crate::backups::wait_for_backup;
use crate::build::{Build, CLI};
use crate::cluster::{Cluster, DEFAULT, TIMEOUT, list};
use crate::keyspace::{KeyspaceClient, SPLIT_KEY};
use crate::proxy::{Fault, Proxy};
use crate::users::ROOT;

const BACK_UP: &str = "backup all --all-keyspaces";
const ROLL_BACK: &str = "restore all --keyspace=blue --replace=before";

/// Runs the CLI against a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Cli<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) endpoint: SocketAddr,
    pub(crate) admin: SocketAddr,
}

pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl<'a> Cli<'a> {
    pub(crate) fn of(cluster: &'a Cluster) -> Self {
        Self {
            directory: cluster.directory(),
            endpoint: cluster.client_address(0),
            admin: cluster.admin_address(0),
        }
    }

    fn through(self, proxy: &Proxy) -> Self {
        Self {
            admin: proxy.address,
            ..self
        }
    }

    pub(crate) fn command(self, line: &str) -> Command {
        let mut command = Command::new(Build::Current.binary(CLI));
        command
            .env_clear()
            .env("HOME", self.directory)
            .env("ALTHING_REPORT", "report")
            .current_dir(self.directory);
        command.args(format!("{line} --endpoint={} --admin=http://{}", self.endpoint, self.admin).split(' '));
        command
    }

    pub(crate) fn report(self) -> Value {
        serde_json::from_slice(&fs::read(self.directory.join("report")).unwrap()).unwrap()
    }

    /// Returns what it has said on standard error.
    #[track_caller]
    pub(crate) fn succeeds(self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    #[track_caller]
    pub(crate) fn fails(self, line: &str, cause: &str) -> Value {
        run(&mut self.command(line)).unwrap_err();
        let report = self.report();
        assert!(report["failure"].as_str().unwrap().contains(cause), "{line}: {report}");
        report
    }

    #[track_caller]
    pub(crate) fn is_refused(self, line: &str, cause: &str) {
        assert_eq!(self.fails(line, cause)["final"], true);
    }

    fn stop_at(self, line: &str, step: &'static str, signal: &str) {
        let proxy = Proxy::new(self.admin, Fault::Hold(step));
        let mut running = Running(self.through(&proxy).command(line).spawn().unwrap());
        let _request = proxy.held();
        run(Command::new("sh").args(["-c", &format!("kill -{signal} {}", running.0.id())])).unwrap();
        assert!(!running.0.wait().unwrap().success());
    }

    /// Returns when all keys are loaded.
    fn follow(self, line: &str) -> Running {
        let mut running = Running(
            self.command(line)
                .arg("--follow")
                .stdin(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap(),
        );
        let mut lines = BufReader::new(running.0.stderr.as_mut().unwrap()).lines();
        assert!(
            lines.any(|line| line.unwrap().contains("press Enter")),
            "{}",
            self.report()
        );
        running
    }
}

pub(crate) fn blue(cluster: &Cluster) -> Value {
    let tenants = cluster.call_leader("GET", "/v1/tenants", &Value::Null);
    list(&tenants["tenants"])
        .iter()
        .find(|tenant| tenant["name"] == "blue")
        .cloned()
        .unwrap_or_default()
}

pub(crate) fn drop_blue(cluster: &Cluster) {
    cluster.call_leader("DELETE", "/v1/keyspaces/blue", &Value::Null);
    wait_until("blue is gone", TIMEOUT, || {
        blue(cluster).is_null().then_some(()).ok_or(String::new())
    })
    .unwrap();
}

/// Creates the tenant `blue`, with this key.
pub(crate) async fn create_blue(cluster: &Cluster, key: &str) -> KeyspaceClient {
    cluster.put_keyspace("blue", &json!({"shards": 1}));
    let client = cluster.client(0, "blue");
    client.put(key, "").await.unwrap();
    client
}

pub(crate) async fn names(client: &KeyspaceClient) -> String {
    let lines = client.keys(0).await.unwrap();
    Vec::from_iter(lines.iter().map(|line| line.split_once(": ").unwrap().0)).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_is_stopped_changes_nothing_and_its_order_is_carried_out_once() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    cli.succeeds(BACK_UP);
    let (before, line) = (blue(&cluster), format!("{ROLL_BACK} --holder=job"));
    cli.is_refused(
        &format!("{ROLL_BACK} --state=00000000000000c1-99"),
        "replaces the state",
    );
    cli.is_refused(&format!("{ROLL_BACK} --revision=99"), "no backup has");
    for (step, signal) in [("/rows", "INT"), ("/end", "TERM"), ("/freeze", "TERM")] {
        cli.stop_at(&line, step, signal);
        client.put("mistake", step).await.unwrap();
        assert_eq!(blue(&cluster), before);
    }
    cli.stop_at(&line, "/freeze", "KILL");
    cli.is_refused(ROLL_BACK, "earlier rollback");
    cli.stop_at(&line, "/swap", "KILL");
    cluster.wait_for_layout(1);
    client.put("later", "").await.unwrap();
    fs::remove_dir_all(cluster.directory().join("all/before")).unwrap();
    cli.succeeds(&line);
    assert_eq!(names(&client).await, "good later");
    assert_eq!(blue(&cluster)["uid"], before["uid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn default_is_as_it_was_after_a_cancelled_restore_or_rollback_and_its_backups_go_on_after_whole_ones() {
    let [old, new, last] =
        ["c1", "c2", "c3"].map(|id| Cluster::bootstrap_as(&Build::Current, &[], &format!("{id:0>16}")));
    let in_folder = |cluster| Cli {
        directory: old.directory(),
        ..Cli::of(cluster)
    };
    old.client(0, DEFAULT).put("good", "").await.unwrap();
    in_folder(&old).succeeds(BACK_UP);

    let (cli, client) = (in_folder(&new), new.client(0, DEFAULT));
    let state = || new.get(0, "/v1/tenants")["tenants"].take();
    let stop = |line: &str| {
        let before = state();
        for step in ["/rows", "/end", "/freeze"] {
            cli.stop_at(line, step, "TERM");
            assert_eq!(state(), before, "{line} {step}");
        }
    };
    stop("restore all --keyspace=default");
    assert_eq!(names(&client).await, "");
    cli.succeeds("restore all --keyspace=default");
    cli.succeeds(BACK_UP);
    client.put("mistake", "").await.unwrap();
    let roll_back = "restore all --keyspace=default --replace=before --holder=job";
    stop(roll_back);
    client.put("later", "").await.unwrap();
    assert_eq!(names(&client).await, "good later mistake");
    cli.succeeds(roll_back);
    client.put("next", "").await.unwrap();
    assert_eq!(names(&client).await, "good next");

    cli.succeeds(BACK_UP);
    let whole = in_folder(&last);
    whole.is_refused("restore all", "--history");
    let restore = "restore all --history=00000000000000c2";
    whole.stop_at(restore, "/rows", "TERM");
    assert!(whole.report()["failure"].as_str().unwrap().contains("stay closed"));
    whole.succeeds(restore);
    assert_eq!(names(&last.client(0, DEFAULT)).await, "good next");
    cli.succeeds("restore all --name=before --keyspace=default --replace=undone");
    assert_eq!(names(&client).await, "good later mistake");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_added_and_never_reports_changes_nothing_for_a_deletion_or_a_restore() {
    let mut cluster = Cluster::bootstrap(&Build::Current);
    let client = create_blue(&cluster, "good").await;
    Cli::of(&cluster).succeeds(BACK_UP);
    cluster.start(1, &Build::Current);
    cluster.add_learner(1);
    cluster.kill(1);
    let (cli, before) = (Cli::of(&cluster), blue(&cluster));
    drop_blue(&cluster);
    client.put("late", "").await.unwrap_err();
    cli.stop_at("restore all --keyspace=blue", "/rows", "TERM");
    assert!(blue(&cluster).is_null(), "the load was staged");
    cli.succeeds("restore all --keyspace=blue");
    assert_eq!(names(&cluster.client(0, "blue")).await, "good");
    assert_eq!(blue(&cluster)["uid"], before["uid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_tenant_of_a_name_has_its_own_backups_uid_and_orders_also_in_a_restored_cluster() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    create_blue(&cluster, "first").await;
    cli.succeeds(BACK_UP);
    let first = blue(&cluster)["uid"].as_str().unwrap().to_owned();
    drop_blue(&cluster);
    let client = create_blue(&cluster, "second").await;
    cli.is_refused(ROLL_BACK, &first);
    cli.succeeds(BACK_UP);
    cli.succeeds(ROLL_BACK);
    assert_eq!(names(&client).await, "second");
    cluster.call_leader(
        "PUT",
        "/v1/orders",
        &json!({"keyspace": "blue", "id": "open", "holder": "job", "state": "Open"}),
    );
    cli.succeeds(BACK_UP);

    let restored = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c2");
    let cli = Cli {
        directory: cluster.directory(),
        ..Cli::of(&restored)
    };
    cli.is_refused("restore all --keyspace=blue", "several tenants");
    cli.succeeds("restore all --all-keyspaces");
    let client = restored.client(0, "blue");
    assert_eq!(names(&client).await, "second");
    cli.is_refused(
        "restore all --keyspace=blue --replace=open --holder=job",
        "earlier rollback",
    );
    cli.succeeds(&format!("restore all --keyspace=blue --replace=other --tenant={first}"));
    assert_eq!(names(&client).await, "first");
    assert_eq!(blue(&restored)["uid"], blue(&cluster)["uid"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purged_tenant_takes_the_place_of_its_names_next_one_only_when_its_uid_is_named() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    create_blue(&cluster, "first").await;
    cli.succeeds(BACK_UP);
    let first = blue(&cluster)["uid"].as_str().unwrap().to_owned();
    drop_blue(&cluster);
    cluster.put_keyspace("blue", &json!({"shards": 1}));
    cli.is_refused("restore all --keyspace=blue", &format!("--tenant {first}"));
    for line in [
        "restore all --keyspace=blue --name=blue --replace=before",
        "restore all --keyspace=copy --name=blue",
    ] {
        cli.is_refused(line, &format!("--tenant {first}"));
    }
    assert_eq!(names(&cluster.client(0, "blue")).await, "");
    // As a layout with restoreFrom declares it.
    cluster.put_keyspace("blue", &json!({"shards": 1, "loading": true}));
    cli.is_refused("restore all --keyspace=blue", &format!("--tenant {first}"));
    cli.succeeds(&format!("restore all --keyspace=blue --tenant={first}"));
    assert_eq!(names(&cluster.client(0, "blue")).await, "first");
    assert_eq!(blue(&cluster)["uid"], first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lists_every_keyspace_as_being_created_costs_no_backup() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    let proxy = &Proxy::new(cli.admin, Fault::JustStarted);
    cli.through(proxy).succeeds(BACK_UP);
    assert_eq!(list(&cli.report()["keyspaceIds"]).len(), 2);
    assert!(
        run(cli.command(BACK_UP).arg("--check"))
            .unwrap()
            .contains("blue can be restored")
    );
    client.put("unsaved", "").await.unwrap();
    cli.through(proxy).succeeds(ROLL_BACK);
    assert_eq!(names(&client).await, "good");
    cli.succeeds("restore all --name=before --keyspace=copy");
    assert_eq!(names(&cluster.client(0, "copy")).await, "good unsaved");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_continuous_backup_reports_the_keyspace_of_a_rollback_also_if_it_has_begun_at_a_member_that_lags() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    cli.succeeds(BACK_UP);
    let replaced = blue(&cluster)["keyspaceId"].as_u64().unwrap();
    let proxy = Proxy::new(cli.admin, Fault::RolledBackTo(replaced + 1));
    let follow = |cli: Cli<'_>, line: &str| {
        let [status, ..] = free_addresses(Ipv4Addr::LOCALHOST).unwrap();
        let line = format!("backup {line} --follow --every=1 --status-port={}", status.port());
        (Running(cli.command(&line).spawn().unwrap()), status)
    };
    let await_ids = |(_, status): &(Running, SocketAddr), ids: Value| {
        wait_until(&format!("it follows {ids}"), TIMEOUT, || {
            let report = http::call("GET", *status, "/", "").map_err(|error| error.to_string())?;
            let is_so = serde_json::from_str::<Value>(&report).unwrap()["keyspaceIds"] == ids;
            is_so.then_some(()).ok_or(report)
        })
        .unwrap();
    };
    let (all, one) = (
        follow(cli.through(&proxy), "every --all-keyspaces"),
        follow(cli, "one --keyspace=blue"),
    );
    await_ids(&all, json!([1]));
    await_ids(&one, json!([replaced]));
    client.put("mistake", "").await.unwrap();
    cli.succeeds(ROLL_BACK);
    await_ids(&all, json!([1, replaced + 1]));
    await_ids(&one, json!([replaced + 1]));
    for (location, copy) in [("every", "first"), ("one", "second")] {
        cli.succeeds(&format!("restore {location} --name=blue --keyspace={copy}"));
        assert_eq!(names(&cluster.client(0, copy)).await, "good");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_is_not_reported_as_finished_if_its_freeze_expires_just_before_the_handover() {
    let source = Cluster::bootstrap(&Build::Current);
    create_blue(&source, "good").await;
    Cli::of(&source).succeeds(BACK_UP);
    let target = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c2");
    let cli = Cli {
        directory: source.directory(),
        ..Cli::of(&target)
    };
    cli.succeeds("restore all --keyspace=blue");
    let load = blue(&target)["keyspaceId"].as_u64().unwrap();
    let proxy = Proxy::new(source.admin_address(0), Fault::ExpiringFreeze(load));
    let (endpoint, admin) = (source.client_address(0), proxy.address);
    for flag in ["", " --cancel"] {
        let line = format!("migrate --keyspace=blue --from={endpoint} --from-admin=http://{admin}{flag}");
        cli.fails(&line, "both clusters have tenant");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_resumes_only_its_own_stage_and_one_tenant_fails_alone() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    client.write_lease(1).await;
    cli.succeeds(BACK_UP);
    for (copy, signal, resumes) in [("kept", "INT", true), ("cancelled", "TERM", false)] {
        let line = format!("restore all --name=blue --keyspace={copy}");
        cli.stop_at(&line, "/rows", signal);
        assert_eq!(cli.succeeds(&line).contains("goes on with"), resumes);
        assert_eq!(cluster.client(0, copy).contents().await, client.contents().await);
    }
    cli.is_refused("restore all --keyspace=blue", "key");

    fs::write(cluster.directory().join("all/kept"), "no folder").unwrap();
    let report = cli.fails(BACK_UP, "keyspace kept");
    assert!(
        list(&report["keyspaceIds"]).len() == 3 && report["until"].is_u64(),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_needs_room_for_neither_history_nor_ended_leases_and_refuses_what_does_not_fit() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, source) = (Cli::of(&cluster), cluster.client(0, DEFAULT));
    let import = format!("import {} --clients-stopped", cli.endpoint);
    for (keyspace, port) in [("blue", 4_001), ("small", 4_002)] {
        cluster.put_keyspace(keyspace, &json!({"shards": 1, "quotaBytes": 1 << 20, "port": port}));
    }
    Cli {
        endpoint: (cli.endpoint.ip(), 4_001).into(),
        ..cli
    }
    .is_refused(&import, "--keyspace blue");
    cli.succeeds(BACK_UP);
    source.write_lease(1).await;
    source.write_lease(2).await;
    let mut running = cli.follow(&format!("{import} --keyspace=blue"));
    source.assert_revoke_deletes_keys(1).await;
    let value = "v".repeat(50_000);
    for _ in 0..60 {
        source.put("hot", &value).await.unwrap();
    }
    running.0.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
    assert!(running.0.wait().unwrap().success(), "{}", cli.report());
    assert_eq!(cli.report()["compared"], 3);
    let client = cluster.client(0, "blue");
    assert_eq!(client.contents().await, source.contents().await);
    assert_eq!(
        client.put("next", "").await.unwrap(),
        source.put("next", "").await.unwrap()
    );
    cli.succeeds(BACK_UP);

    for key in 0..30 {
        source.put(&format!("large/{key}"), &value).await.unwrap();
    }
    cli.is_refused(&format!("{import} --keyspace=small"), "quota");
    cluster.client(0, "small").put("own", "").await.unwrap();
    assert_eq!(names(&cluster.client(0, "small")).await, "own");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_is_killed_in_its_switch_is_told_from_one_that_has_switched() {
    let [source, target] = [(); 2].map(|()| Cluster::bootstrap(&Build::Current));
    source.client(0, DEFAULT).put("one", "").await.unwrap();
    let (cli, etcd) = (Cli::of(&target), source.client_address(0));
    let import = format!("import {etcd} --clients-stopped");
    cli.stop_at(&import, "/end", "KILL");
    let said = run(&mut cli.command(&format!("migrate --from={etcd} --cancel"))).unwrap();
    assert!(
        said.contains("is cancelled") && !said.contains("may have switched"),
        "{said}"
    );
    cli.stop_at(&import, "/end", "KILL");
    cli.stop_at(&import, "/swap", "KILL");
    cli.fails(&import, "its switch is complete");
    target.wait_for_layout(1);
    assert_eq!(names(&target.client(0, DEFAULT)).await, "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_does_not_resume_from_another_source_with_the_same_cluster_id() {
    let [cluster, one, other] = [(); 3].map(|()| Cluster::bootstrap(&Build::Current));
    one.client(0, DEFAULT).put("one", "").await.unwrap();
    other.client(0, DEFAULT).put("other", "").await.unwrap();
    let cli = Cli::of(&cluster);
    for keyspace in [DEFAULT, "blue"] {
        let import = |source: &Cluster| {
            format!(
                "import {} --clients-stopped --keyspace={keyspace}",
                source.client_address(0)
            )
        };
        drop(cli.follow(&import(&one)));
        cli.fails(&import(&other), "another etcd");
        cli.succeeds(&import(&one));
        assert_eq!(names(&cluster.client(0, keyspace)).await, "one");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_of_two_shards_is_rolled_back_outside_its_limits() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    cluster.split("blue", &[SPLIT_KEY]);
    let client = cluster.client(0, "blue");
    for lease in 1..=100 {
        client.write_lease(lease).await;
    }
    let contents = client.contents().await;
    // Each lease costs a call, and a throttled call is given up after a minute.
    let layout =
        json!({"shards": 2, "partitioning": {"range": {"splitKeys": [SPLIT_KEY]}}, "limits": {"requestsPerSecond": 1}});
    cluster.put_keyspace("blue", &layout);
    cli.succeeds("backup all --keyspace=blue");
    cli.succeeds(ROLL_BACK);
    cluster.split("blue", &[SPLIT_KEY]);
    assert_eq!(client.contents().await, contents);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_a_rollback_keep_the_users_of_their_target() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    cluster.client(0, DEFAULT).put("good", "").await.unwrap();
    cli.succeeds(BACK_UP);
    cluster.put_keyspace("blue", &json!({"shards": 1}));
    let client = cluster.client(0, "blue");
    client.write_users().await;
    client.enable_auth().await;
    cli.is_refused(
        "restore all --name=default --keyspace=blue --prefix=typo",
        "check the prefix",
    );
    let users = client.login(ROOT).await.users().await;
    cli.succeeds("restore all --name=default --keyspace=blue");
    client.put("anonymous", "").await.unwrap_err();
    cli.succeeds(&format!("{ROLL_BACK} --name=default --user={ROOT}:{ROOT}"));
    client.put("anonymous", "").await.unwrap_err();
    assert_eq!(names(&client.login(ROOT).await).await, "good");
    cli.succeeds("restore all --name=before --keyspace=copy");
    assert_eq!(cluster.client(0, "copy").login(ROOT).await.users().await, users);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_a_prefix_that_has_no_key_or_a_neighbours() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let cli = Cli::of(&cluster);
    for key in ["/shop/key", "/shop-staging/key"] {
        cluster.client(0, DEFAULT).put(key, "").await.unwrap();
    }
    cli.succeeds(BACK_UP);
    let new = Cluster::bootstrap(&Build::Current);
    let into_new = Cli {
        directory: cluster.directory(),
        ..Cli::of(&new)
    };
    into_new.is_refused("restore all --prefix=/shpo/", "check the prefix");
    into_new.succeeds("restore all --prefix=/shop/");
    let restore = "restore all --name=default --prefix=/shop";
    cli.is_refused(&format!("{restore} --keyspace=blue"), "/shop-staging/key");
    cli.succeeds(&format!("{restore}/ --keyspace=blue"));
    assert_eq!(names(&cluster.client(0, "blue")).await, "/shop/key");
    cli.succeeds(&format!("{restore} --owns-prefix --keyspace=both"));
    assert_eq!(names(&cluster.client(0, "both")).await, "/shop-staging/key /shop/key");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_revives_no_user_and_takes_saved_ones_only_to_close_an_open_keyspace() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    let as_root = |line: &str| cli.succeeds(&format!("{line} --keyspace=blue --user={ROOT}:{ROOT}"));
    client.write_users().await;
    client.enable_auth().await;
    as_root("backup all");
    let root = client.login(ROOT).await;
    let (saved, mut auth) = (root.users().await, AuthClient::new(root.channel.clone()));
    let leaver = pb::AuthUserDeleteRequest { name: "app".into() };
    auth.user_delete(root.request(leaver)).await.unwrap();
    let present = root.users().await;
    as_root("restore all --replace=first");
    assert_eq!(client.login(ROOT).await.users().await, present);

    let (root, mut auth) = (client.login(ROOT).await, AuthClient::new(client.channel.clone()));
    auth.auth_disable(root.request(pb::AuthDisableRequest {}))
        .await
        .unwrap();
    as_root("restore all --replace=second");
    client.put("anonymous", "").await.unwrap_err();
    assert_eq!(client.login(ROOT).await.users().await, saved);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_between_auth_enable_and_the_next_backup_is_not_restored_for_everybody() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "public").await);
    cli.succeeds("backup all --keyspace=blue");
    client.write_users().await;
    client.enable_auth().await;
    let root = client.login(ROOT).await;
    for key in ["secret", "later"] {
        root.put(key, "").await.unwrap();
    }
    cli.succeeds(&format!("backup all --keyspace=blue --changes --user={ROOT}:{ROOT}"));
    let restore = "restore all --name=blue";
    cli.is_refused(&format!("{restore} --keyspace=copy --revision=3"), "needed a login");
    cli.succeeds(&format!("{restore} --keyspace=copy --revision=2"));
    assert_eq!(names(&cluster.client(0, "copy")).await, "public");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_user_who_may_only_read_is_not_restored_for_everybody() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "secret").await);
    client.write_users().await;
    let perm = Some(Permission {
        perm_type: permission::Type::Read.into(),
        key: "\0".into(),
        range_end: "\0".into(),
    });
    let grant = pb::AuthRoleGrantPermissionRequest {
        name: "app".into(),
        perm,
    };
    AuthClient::new(client.channel.clone())
        .role_grant_permission(grant)
        .await
        .unwrap();
    client.enable_auth().await;
    cli.succeeds("backup all --keyspace=blue --user=app:app");
    for keyspace in [DEFAULT, "copy"] {
        let line = format!("restore all --name=blue --keyspace={keyspace}");
        cli.is_refused(&line, "needs neither a login");
        cli.succeeds(&format!("{line} --no-login-needed"));
        assert_eq!(names(&cluster.client(0, keyspace)).await, "secret");
    }
    cli.succeeds(&format!("{ROLL_BACK} --user={ROOT}:{ROOT}"));
    client.put("anonymous", "").await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_rollback_replaces_a_tenant_whose_only_replica_is_lost() {
    let mut cluster = Cluster::bootstrap(&Build::Current);
    (0..2).for_each(|_| cluster.add_voter(&Build::Current));
    cluster.wait_for_layout(3);
    cluster.put_keyspace("blue", &json!({"shards": 1, "replicas": 1}));
    cluster.client(0, "blue").put("good", "").await.unwrap();
    Cli::of(&cluster).succeeds(BACK_UP);
    let layout = cluster.get(0, "/v1/layout");
    let keyspace = list(&layout["keyspaces"])
        .iter()
        .find(|keyspace| keyspace["name"] == "blue");
    let holder = &keyspace.unwrap()["shards"][0]["voters"][0];
    let lost = (0..3)
        .find(|member| cluster.get(*member, "/v1/status")["memberId"] == *holder)
        .unwrap();
    cluster.kill(lost);
    let alive = (lost + 1) % 3;
    let cli = Cli {
        endpoint: cluster.client_address(alive),
        ..Cli::of(&cluster)
    };
    let admins = format!(
        "--admin=http://{},http://{}",
        cluster.admin_address(1),
        cluster.admin_address(2)
    );
    assert!(
        cli.succeeds(&format!("{ROLL_BACK} --force {admins}"))
            .contains("are not saved")
    );
    assert_eq!(names(&cluster.client(alive, "blue")).await, "good");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_goes_on_after_a_rollback() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    let _follower = Running(
        cli.command("backup all --keyspace=blue --follow --every=1")
            .spawn()
            .unwrap(),
    );
    let folder = cluster.directory().join("all/blue");
    wait_for_backup(&folder, client.put("before", "").await.unwrap());
    cli.succeeds(ROLL_BACK);
    wait_for_backup(&folder, client.put("after", "").await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_does_not_take_the_keys_of_a_later_tenant_that_has_the_name_of_its_copy() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let (cli, client) = (Cli::of(&cluster), create_blue(&cluster, "good").await);
    cli.succeeds(BACK_UP);
    client.put("later", "").await.unwrap();
    cli.succeeds(ROLL_BACK);
    cluster.put_keyspace("before", &json!({"shards": 1}));
    cluster.client(0, "before").put("foreign", "").await.unwrap();
    cli.succeeds(BACK_UP);
    let undo = "restore all --keyspace=blue --name=before --replace=undone";
    cli.is_refused(undo, "several tenants");
    cli.succeeds(&format!("{undo} --tenant={}", blue(&cluster)["uid"].as_str().unwrap()));
    assert_eq!(names(&client).await, "good later");
}
