//! Althing starts on the data directories of a real etcd.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_harness::binaries::{OWN_PROFILE, build_node};
use althing_harness::command::run;
use althing_harness::system::System;
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use althing_proto::etcdserverpb::compare::TargetUnion;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::request_op::Request as Op;
use althing_proto::etcdserverpb::{self as pb, kv_client::KvClient, lease_client::LeaseClient};
use althing_proto::mvccpb::KeyValue;
use parking_lot::Mutex;
use rand::prelude::*;
use tokio::runtime::Runtime;

use crate::server::{Server, seed, tool};

fn list(servers: &[Server]) -> String {
    let members = servers
        .iter()
        .map(|server| format!("{}={}", server.host, server.url(2380)));
    members.collect::<Vec<_>>().join(",")
}

fn start(server: &mut Server, system: System, list: &str) {
    start_with(server, system, list, |_| {});
}

/// A flag that is given again replaces the usual one.
fn start_with(server: &mut Server, system: System, list: &str, configure: impl FnOnce(&mut Command)) {
    let (name, client, peer) = (&server.host, server.url(2379), server.url(2380));
    let flags = format!(
        "--name={name} --data-dir=data --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer} \
         --initial-advertise-peer-urls={peer} --initial-cluster={list} --backend-batch-interval=1h --backend-batch-limit=100 --bcrypt-cost=4"
    );
    server.start(system, |command| {
        configure(command.args(flags.split_whitespace()));
    });
}

/// Starts all, and returns whether all serve.
fn serve(servers: &mut [Server], system: System) -> bool {
    let list = list(servers);
    servers.iter_mut().for_each(|server| start(server, system, &list));
    servers.iter_mut().all(Server::serves)
}

fn stop(server: &mut Server) {
    server.process.take().unwrap().terminate().unwrap();
}

fn wait(what: &str, condition: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(90);
    while !condition() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn etcdctl(server: &Server, arguments: &str) -> String {
    let mut command = Command::new(tool("etcdctl"));
    run(command
        .args([
            "--dial-timeout=60s",
            "--command-timeout=60s",
            "--endpoints",
            &server.url(2379),
        ])
        .args(arguments.split(' ')))
    .unwrap()
}

/// The present revision and the keys at another; `None` if that is compacted.
async fn keys(server: &Server, revision: i64) -> Option<(i64, Vec<KeyValue>)> {
    let mut kv = KvClient::connect(server.url(2379))
        .await
        .unwrap()
        .max_decoding_message_size(usize::MAX);
    let all = pb::RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..Default::default()
    };
    let found = kv
        .range(all)
        .await
        .inspect_err(|status| assert!(status.message().contains("compacted"), "{status}"));
    let found = found.ok()?.into_inner();
    Some((found.header.unwrap().revision, found.kvs))
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn three_members_killed_under_load_lose_no_write_although_the_takeover_is_killed_too() {
    let mut servers = [(); 3].map(|()| Server::new());
    let (runtime, list) = (Runtime::new().unwrap(), list(&servers));
    assert!(serve(&mut servers, System::Etcd));
    // Without the client URLs, which come a moment later.
    let members = |server: &Server| -> Vec<String> {
        let listed = etcdctl(server, "member list");
        listed.lines().map(|row| row.split(", ").take(4).collect()).collect()
    };
    let etcds_members = members(&servers[0]);
    let value = |key: &str| key.repeat(1_000);
    let acknowledged = Arc::new(Mutex::new(Vec::new()));
    let writers = [0, 1, 2, 3, 4, 5].map(|writer| {
        let (url, acknowledged) = (servers[writer % 2].url(2379), Arc::clone(&acknowledged));
        runtime.spawn(async move {
            let mut kv = KvClient::connect(url).await.unwrap();
            for key in (0..10_000).map(|number| format!("{writer}/{number}")) {
                let put = kv.put(pb::PutRequest {
                    key: key.clone().into(),
                    value: value(&key).into(),
                    ..Default::default()
                });
                if let Ok(Ok(done)) = tokio::time::timeout(Duration::from_secs(2), put).await {
                    acknowledged
                        .lock()
                        .push((key, done.into_inner().header.unwrap().revision));
                }
            }
        })
    });
    // One member is far behind the others.
    for (writes, killed) in [(500, 2..3), (1_550, 0..2)] {
        wait("etcd takes writes", || acknowledged.lock().len() >= writes);
        servers[killed].iter_mut().for_each(|server| server.process = None);
    }
    for writer in writers {
        writer.abort();
        drop(runtime.block_on(writer));
    }
    let has_all = |server: &Server| {
        let (_, found) = runtime.block_on(keys(server, 0)).unwrap();
        for (key, revision) in acknowledged.lock().iter() {
            let kv = &found[found
                .binary_search_by_key(&key.as_bytes(), |kv| &kv.key[..])
                .expect(key)];
            assert!(kv.mod_revision == *revision && kv.value == value(key), "{key}");
        }
    };

    // Two members form no cluster, and the third has them go on.
    for (count, marker) in [(2, "planned"), (3, "loading")] {
        for server in &mut servers[..count] {
            start(server, System::Althing, &list);
        }
        let has_marker = |server: &Server| server.dir.path().join(format!("data/takeover-{marker}")).exists();
        wait(marker, || {
            servers
                .iter()
                .any(|server| has_marker(server) || server.log().contains("is taken over"))
        });
        servers.iter_mut().for_each(|server| server.process = None);
    }
    let step = "this member loads";
    for delay in [0, 100] {
        servers
            .iter_mut()
            .for_each(|server| start(server, System::Althing, &list));
        wait(step, || {
            servers
                .iter()
                .map(Server::log)
                .any(|log| log.contains(step) || log.contains("ready to serve"))
        });
        std::thread::sleep(Duration::from_millis(delay));
        servers.iter_mut().for_each(|server| server.process = None);
    }
    assert!(serve(&mut servers, System::Althing));
    servers.iter().for_each(has_all);
    assert_eq!(members(&servers[0]), etcds_members);
    etcdctl(&servers[2], "put after takeover");

    for server in &mut servers {
        start(server, System::Etcd, &list);
        assert!(!server.serves(), "etcd runs on Althing's directory");
    }
    // The way back.
    for dir in servers.iter().map(|server| server.dir.path()) {
        fs::rename(dir.join("data"), dir.join("aside")).unwrap();
        fs::create_dir(dir.join("data")).unwrap();
        fs::rename(dir.join("aside/member.etcd"), dir.join("data/member")).unwrap();
    }
    assert!(serve(&mut servers, System::Etcd));
    has_all(&servers[0]);
}

fn pick<T: Copy>(random: &mut StdRng, among: &[T]) -> T {
    *among.choose(random).unwrap()
}

fn random_op(random: &mut StdRng, revision: i64, depth: u32) -> Op {
    let key = pick(random, &["a", "b", "c", "d", "e", "f"]).into();
    // etcd 3.7.3 can panic if a transaction deletes an open range, and then keeps the value or lease of a key in it.
    let range_end = pick(random, &["", "", "", "c", if depth == 0 { "\0" } else { "g" }]).into();
    let (value, lease, near) = (
        pick(random, &["x", "y", "z"]),
        pick(random, &[0, 0, 1, 2]),
        revision + random.random_range(-8..2),
    );
    match random.random_range(0..if depth < 2 { 12 } else { 7 }) {
        0 => Op::RequestDeleteRange(pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        }),
        1 => Op::RequestRange(pb::RangeRequest {
            key,
            revision: near.max(0),
            ..Default::default()
        }),
        2 => Op::RequestPut(pb::PutRequest {
            key,
            lease,
            ignore_value: true,
            ..Default::default()
        }),
        3 => Op::RequestPut(pb::PutRequest {
            key,
            value: value.into(),
            ignore_lease: true,
            ..Default::default()
        }),
        4..7 => Op::RequestPut(pb::PutRequest {
            key,
            value: value.into(),
            lease,
            ..Default::default()
        }),
        _ => {
            let operands = [
                TargetUnion::Version(lease),
                TargetUnion::CreateRevision(near),
                TargetUnion::ModRevision(near),
                TargetUnion::Value(value.into()),
                TargetUnion::Lease(lease),
            ];
            let (target, operand) = (0..).zip(operands).choose(random).unwrap();
            let compare = vec![pb::Compare {
                result: random.random_range(0..4),
                target,
                key,
                range_end,
                target_union: Some(operand),
            }];
            let mut branch = || {
                [(); 2]
                    .map(|()| pb::RequestOp {
                        request: Some(random_op(random, revision, depth + 1)),
                    })
                    .to_vec()
            };
            Op::RequestTxn(pb::TxnRequest {
                compare,
                success: branch(),
                failure: branch(),
            })
        }
    }
}

/// Many of them are refused, and are in the WAL all the same.
async fn random_writes(server: &Server, random: &mut StdRng, count: usize) {
    let mut kv = KvClient::connect(server.url(2379)).await.unwrap();
    let mut leases = LeaseClient::connect(server.url(2379)).await.unwrap();
    for number in 0..count {
        let (revision, id) = (keys(server, 0).await.unwrap().0, random.random_range(1..3));
        match random_op(random, revision, 0) {
            _ if number == 30 => drop(
                kv.compact(pb::CompactionRequest {
                    revision,
                    physical: false,
                })
                .await,
            ),
            Op::RequestPut(put) => drop(kv.put(put).await),
            Op::RequestDeleteRange(delete) => drop(kv.delete_range(delete).await),
            Op::RequestTxn(txn) => drop(kv.txn(txn).await),
            Op::RequestRange(_) if random.random_bool(0.3) => {
                drop(leases.lease_revoke(pb::LeaseRevokeRequest { id }).await)
            }
            Op::RequestRange(_) => drop(leases.lease_grant(pb::LeaseGrantRequest { id, ttl: 900 }).await),
        }
    }
    // History keeps only the leases that live.
    for id in 1..3 {
        drop(leases.lease_grant(pb::LeaseGrantRequest { id, ttl: 900 }).await);
    }
}

/// Has etcd do something, and sets its database back, so that only its WAL has that.
fn only_in_wal<T>(servers: &mut [Server; 1], work: impl FnOnce(&Server) -> T) -> T {
    let path = servers[0].dir.path().join("data/member/snap/db");
    stop(&mut servers[0]);
    let database = fs::read(&path).unwrap();
    assert!(serve(servers, System::Etcd));
    let outcome = work(&servers[0]);
    servers[0].process = None;
    fs::write(path, database).unwrap();
    outcome
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn random_requests_in_the_wal_give_the_history_that_etcd_had() {
    let (mut servers, runtime, mut random) = ([Server::new()], Runtime::new().unwrap(), StdRng::seed_from_u64(seed()));
    let history = |server: &Server| {
        let at = |revision| runtime.block_on(keys(server, revision));
        (1..=at(0).unwrap().0).map(at).collect::<Vec<_>>()
    };
    assert!(serve(&mut servers, System::Etcd));
    runtime.block_on(random_writes(&servers[0], &mut random, 100));
    let expected = only_in_wal(&mut servers, |server| {
        runtime.block_on(random_writes(server, &mut random, 1_000));
        history(server)
    });
    assert!(expected.iter().flatten().count() > 300);
    assert!(serve(&mut servers, System::Althing));
    for (at, (found, expected)) in history(&servers[0]).iter().zip(&expected).enumerate() {
        assert_eq!(found, expected, "revision {}", at + 1);
    }
    assert_eq!(Some(&runtime.block_on(keys(&servers[0], 0))), expected.last());
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn an_uncertain_takeover_is_refused_and_works_after_its_remedy() {
    let mut servers = [Server::new()];
    let data = servers[0].dir.path().join("data");
    let refused = |servers: &mut [Server; 1], words: &str| {
        assert!(
            !serve(servers, System::Althing) && servers[0].log().contains(words),
            "{words}"
        );
    };
    assert!(serve(&mut servers, System::Etcd));
    let mut second = [Server::new()];
    std::os::unix::fs::symlink(&data, second[0].dir.path().join("data")).unwrap();
    refused(&mut second, "stop etcd first");
    let mut native = althing_launcher::bound();
    native
        .args(["timeout", "60"])
        .arg(build_node(OWN_PROFILE).unwrap())
        .args(["run", "--name=m", "--data-dir"])
        .arg(&data);
    native.args(["client", "peer", "admin"].map(|port| format!("--{port}-addr=127.0.0.1:0")));
    assert!(
        run(&mut native)
            .unwrap_err()
            .to_string()
            .contains("holds the data of etcd")
    );

    only_in_wal(&mut servers, |server| {
        ["put key value", "user add root:password", "auth enable"].map(|command| etcdctl(server, command))
    });
    refused(&mut servers, "a request about users");
    assert!(serve(&mut servers, System::Etcd));
    only_in_wal(&mut servers, |server| {
        [
            "user list",
            "user get root",
            "role list",
            "role get root",
            "put key newer",
        ]
        .map(|command| etcdctl(server, &format!("--user=root:password {command}")))
    });
    assert!(serve(&mut servers, System::Althing));
    assert_eq!(
        etcdctl(&servers[0], "--user=root:password get key --print-value-only").trim(),
        "newer"
    );
    assert!(etcdctl(&servers[0], "--user=root:password auth status").contains("true"));

    stop(&mut servers[0]);
    fs::remove_dir_all(data.join("member")).unwrap();
    fs::rename(data.join("member.etcd"), data.join("member")).unwrap();
    refused(&mut servers, "and that of Althing beside it");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_damaged_database_is_refused_with_a_remedy_and_left_as_it_is() {
    let mut servers = [Server::new()];
    let path = servers[0].dir.path().join("data/member/snap/db");
    assert!(serve(&mut servers, System::Etcd));
    stop(&mut servers[0]);
    let whole = fs::read(&path).unwrap();
    let mut zeroed = whole.clone();
    zeroed[8192..].fill(0);
    for (damaged, words) in [
        (&whole[..8192], "is truncated"),
        (&zeroed[..], "is damaged"),
        (&[][..], "file of etcd"),
    ] {
        fs::write(&path, damaged).unwrap();
        assert!(!serve(&mut servers, System::Althing));
        let log = servers[0].log();
        assert!(log.contains(&format!("{words}; replace this member")), "{log}");
        assert_eq!(fs::read(&path).unwrap(), damaged);
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcd_refuses_a_directory_that_althing_has_created() {
    let mut servers = [Server::new()];
    assert!(serve(&mut servers, System::Althing));
    etcdctl(&servers[0], "put key value");
    assert!(!serve(&mut servers, System::Etcd));
    assert!(serve(&mut servers, System::Althing));
    assert_eq!(etcdctl(&servers[0], "get key --print-value-only").trim(), "value");
}

fn assert_refused(server: &mut Server, list: &str, words: &str) {
    start(server, System::Althing, list);
    assert!(!server.serves() && server.log().contains(words), "{words}");
}

fn value_of_key(server: &Server) -> String {
    etcdctl(server, "get key --print-value-only").trim().to_owned()
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_takeover_keeps_the_recorded_peer_address_against_a_flag_that_etcd_has_ignored() {
    let mut servers = [(); 2].map(|()| Server::new());
    let list = list(&servers);
    assert!(serve(&mut servers, System::Etcd));
    etcdctl(&servers[0], "put key value");
    for system in [System::Etcd, System::Althing] {
        servers.iter_mut().for_each(stop);
        for server in &mut servers {
            let stale = format!("--initial-advertise-peer-urls={}", server.url(2390));
            start_with(server, system, &list, |command| {
                command.arg(stale);
            });
        }
        assert!(servers.iter_mut().all(Server::serves), "{system:?}");
    }
    assert_eq!(value_of_key(&servers[1]), "value");
    etcdctl(&servers[1], "put key newer");
    assert_eq!(value_of_key(&servers[0]), "newer");
    let listed = etcdctl(&servers[0], "member list");
    for server in &servers {
        assert!(listed.contains(&format!(", {}, ", server.url(2380))), "{listed}");
        assert!(server.log().contains("keeps the peer address in the list of members"));
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_takeover_is_refused_until_a_learner_is_removed() {
    let mut servers = [(); 2].map(|()| Server::new());
    let (alone, both) = (list(&servers[..1]), list(&servers));
    assert!(serve(&mut servers[..1], System::Etcd));
    let [voter, learner] = &mut servers;
    etcdctl(voter, "put key value");
    etcdctl(
        voter,
        &format!(
            "member add {} --learner --peer-urls={}",
            learner.host,
            learner.url(2380)
        ),
    );
    start_with(learner, System::Etcd, &both, |command| {
        command.arg("--initial-cluster-state=existing");
    });
    // A member that has not started is refused for that alone.
    wait("the learner starts", || {
        !etcdctl(voter, "member list").contains("unstarted")
    });
    let listed = etcdctl(voter, "member list");
    let row = listed.lines().find(|row| row.ends_with("true")).unwrap();
    let id = row.split_once(',').unwrap().0.trim();
    learner.process = None;
    stop(voter);
    assert_refused(
        voter,
        &both,
        &format!("member {} is a learner", id.trim_start_matches('0')),
    );

    start(voter, System::Etcd, &alone);
    assert!(voter.serves());
    etcdctl(voter, &format!("member remove {id}"));
    stop(voter);
    start(voter, System::Althing, &alone);
    assert!(voter.serves());
    assert_eq!(value_of_key(voter), "value");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_takeover_is_refused_until_an_alarm_is_disarmed() {
    let (mut servers, runtime) = ([Server::new()], Runtime::new().unwrap());
    let (list, path) = (list(&servers), servers[0].dir.path().join("data/member/snap/db"));
    assert!(serve(&mut servers, System::Etcd));
    let [server] = &mut servers;
    etcdctl(server, "put key value");
    etcdctl(server, "put ballast value");
    for (alarm, name) in [(pb::AlarmType::Corrupt, "CORRUPT"), (pb::AlarmType::Nospace, "NOSPACE")] {
        runtime.block_on(async {
            let request = pb::AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id: 1,
                alarm: alarm.into(),
            };
            let mut maintenance = MaintenanceClient::connect(server.url(2379)).await.unwrap();
            maintenance.alarm(request).await.unwrap();
        });
        stop(server);
        // This alarm matters only with a write that is only in the WAL. With an alarm etcd is not healthy, so etcdctl does the waiting.
        if alarm == pb::AlarmType::Nospace {
            let database = fs::read(&path).unwrap();
            start(server, System::Etcd, &list);
            etcdctl(server, "del ballast");
            server.process = None;
            fs::write(&path, database).unwrap();
        }
        assert_refused(server, &list, &format!("it has the alarm {name}"));
        start(server, System::Etcd, &list);
        etcdctl(server, "alarm disarm");
    }
    stop(server);
    start(server, System::Althing, &list);
    assert!(server.serves());
    assert_eq!(etcdctl(server, "get --prefix --keys-only ballast").trim(), "");
    assert_eq!(value_of_key(server), "value");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_takeover_needs_etcds_wal_dir_and_replays_it() {
    let mut servers = [Server::new()];
    let (list, path) = (list(&servers), servers[0].dir.path().join("data/member/snap/db"));
    let serve_with_flag = |server: &mut Server, system: System| {
        start_with(server, system, &list, |command| {
            command.arg("--wal-dir=fast");
        });
        assert!(server.serves(), "{system:?}");
    };
    let [server] = &mut servers;
    serve_with_flag(server, System::Etcd);
    stop(server);
    let database = fs::read(&path).unwrap();
    serve_with_flag(server, System::Etcd);
    etcdctl(server, "put key logged");
    server.process = None;
    fs::write(&path, database).unwrap();

    assert_refused(server, &list, "give etcd's --wal-dir");
    serve_with_flag(server, System::Althing);
    assert_eq!(value_of_key(server), "logged");
    etcdctl(server, "put key newer");
    serve_with_flag(server, System::Althing);
    assert_eq!(value_of_key(server), "newer");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn no_member_sets_its_files_aside_while_the_newest_data_does_not_fit_another() {
    let (mut servers, runtime) = ([(); 3].map(|()| Server::new()), Runtime::new().unwrap());
    let list = list(&servers);
    assert!(serve(&mut servers, System::Etcd));
    stop(&mut servers[2]);
    etcdctl(&servers[0], "put key value");
    runtime.block_on(async {
        let mut kv = KvClient::connect(servers[0].url(2379)).await.unwrap();
        for number in 0..10 {
            let put = pb::PutRequest {
                key: format!("{number}{}", "k".repeat(1 << 20)).into(),
                ..Default::default()
            };
            kv.put(put).await.unwrap();
        }
    });
    servers[..2].iter_mut().for_each(stop);
    for (server, memory) in servers.iter_mut().zip([1 << 30, 1 << 30, 128 << 20]) {
        start_with(server, System::Althing, &list, |command| {
            command.env("ALTHING_MEMORY_LIMIT_BYTES", memory.to_string());
        });
    }
    assert!(!servers[2].serves());
    assert!(servers[2].log().contains("has more data than fits here"));
    wait("the others report an error", || {
        let log = servers[0].log();
        log.contains("cannot finish") && log.contains("etcd's files are unchanged")
    });
    servers.iter_mut().for_each(|server| server.process = None);

    // The cluster that this attempt has formed does not outlive a change of etcd's members.
    assert!(serve(&mut servers, System::Etcd));
    let listed = etcdctl(&servers[0], "member list");
    let row = listed.lines().find(|row| row.contains(&servers[2].url(2380))).unwrap();
    let update = format!(
        "member update {} --peer-urls={}",
        row.split_once(',').unwrap().0,
        servers[2].url(2390)
    );
    etcdctl(&servers[0], &update);
    servers.iter_mut().rev().for_each(stop);
    assert_refused(
        &mut servers[0],
        &list,
        "its members have changed since an earlier attempt",
    );
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_member_whose_peers_still_run_etcd_says_so_and_can_go_back() {
    let mut servers = [(); 3].map(|()| Server::new());
    let list = list(&servers);
    assert!(serve(&mut servers, System::Etcd));
    etcdctl(&servers[0], "put key value");
    stop(&mut servers[2]);
    start(&mut servers[2], System::Althing, &list);
    for words in ["it still runs etcd", "etcd can be started again"] {
        wait(words, || servers[2].log().contains(words));
    }
    start(&mut servers[2], System::Etcd, &list);
    assert_eq!(value_of_key(&servers[2]), "value");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_snapshot_is_checked_while_etcd_serves() {
    let mut servers = [Server::new()];
    assert!(serve(&mut servers, System::Etcd));
    let [server] = &servers;
    let snapshot = server.dir.path().join("backup.db");
    etcdctl(server, "put key value");
    etcdctl(server, &format!("snapshot save {}", snapshot.display()));
    let check = |path: &std::path::Path, flags: &[&str]| {
        let mut command = Command::new(build_node(OWN_PROFILE).unwrap());
        run(command.arg("check-takeover").arg(path).args(flags)).unwrap_or_else(|error| error.to_string())
    };
    for (found, words) in [
        (check(&snapshot, &[]), "can be taken over: it has 1 keys"),
        (check(&snapshot, &["--free-bytes=1048576"]), "MiB free, and has 1 MiB"),
        (check(&server.dir.path().join("data"), &[]), "stop etcd first"),
        (check(&server.dir.path().join("log"), &[]), "file of etcd"),
        (check(server.dir.path(), &[]), "no files of etcd"),
    ] {
        assert!(found.contains(words), "{found}");
    }
}
