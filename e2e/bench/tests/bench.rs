//! Tiny runs of the benchmarks that have clients of their own. They show that the clients work, and measure nothing.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use althing_bench::alerts::plan::ALL_RUNS;
use althing_bench::apiserver;
use althing_bench::backup;
use althing_bench::kubernetes;
use althing_bench::large::{self, plan::Data};
use althing_bench::leases::{self, plan::Schedule};
use althing_bench::report::System;
use althing_bench::scale::{self, Workload};
use althing_bench::tenants;
use althing_bench::watchers::{self, plan::Shape};
use althing_bench::why::{self, Times, plan::Kind};
use althing_harness::binaries::{Binaries, OWN_PROFILE, build_cli, build_node};
use althing_harness::chaos::plan::Abilities;
use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::single::Member;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

/// Lets one benchmark run at a time: those of a process share a folder.
fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock()
}

/// Our program. Fails if this machine has no etcdctl, which the benchmarks use to see whether members serve.
fn node() -> PathBuf {
    Binaries::installed("etcd").unwrap();
    build_node(OWN_PROFILE).unwrap()
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn watchers_get_events_while_others_do_not_read() {
    let _alone = alone();
    let node = node();
    let report = watchers::watchers(&watchers::Options {
        shape: Shape {
            watchers: 20,
            connections: 4,
            stuck_percent: 10,
        },
        puts_under_way: 8,
        rate: 50,
        rounds: 1,
        seconds: 0.5,
        systems: vec![System::Althing],
        node,
    })
    .unwrap();
    let line = &report.lines[0];
    for figures in [&line.all_read, &line.some_stuck] {
        assert!(
            figures.puts_per_second > 0.0 && figures.delay_p50_ms > 0.0,
            "{figures:?}"
        );
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn leases_are_renewed_and_never_expire_early() {
    let _alone = alone();
    let node = node();
    let report = leases::leases(&leases::Options {
        schedule: Schedule {
            leases: 40,
            connections: 4,
            ttl: Duration::from_secs(6),
        },
        expiring: 40,
        rate: 50,
        rounds: 1,
        systems: vec![System::Althing],
        node,
    })
    .unwrap();
    let line = &report.lines[0];
    let (Some(renewals), Some(expiry)) = (&line.renewals, &line.expiry) else {
        panic!("{:?}", line.failures);
    };
    assert!(renewals.before.count > 0, "{line:?}");
    assert_eq!((expiry.early, expiry.left), (0, 0), "{line:?}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn all_keys_are_listed_and_a_killed_member_comes_back() {
    let _alone = alone();
    let node = node();
    let report = large::large(&large::Options {
        data: Data {
            keys: 1_000,
            bytes: 1_000_000,
        },
        rate: 50,
        seconds: 0.5,
        systems: vec![System::Althing],
        node,
    })
    .unwrap();
    let line = &report.lines[0];
    assert_eq!(line.listed_keys, 1_000);
    assert!(line.puts.all.before.count > 0 && line.restart_seconds > 0.0, "{line:?}");
    assert!(!line.puts.minutes.before.is_empty(), "{line:?}");
}

#[test]
#[ignore = "needs etcd and kube-apiserver: cargo xtask setup"]
fn a_noisy_tenant_is_refused_and_each_tenant_has_keys() {
    let _alone = alone();
    let node = node();
    let apiservers = usize::from(Binaries::already_built("kubernetes").unwrap().is_some());
    let report = tenants::tenants(&tenants::Options {
        limit: 10,
        // A third of it comes to each member. So nothing is refused when the puts of some seconds come at once.
        rate: 10,
        rounds: 1,
        // The noisy tenant's clients get what others leave of the processor.
        seconds: 2.0,
        tenants: 1,
        apiservers,
        systems: vec![System::Althing],
        node,
    })
    .unwrap();
    let (silent, noisy) = (&report.phases[0], &report.phases[2]);
    assert!(
        silent.p50_ms > 0.0 && silent.refused_per_second == 0.0 && noisy.refused_per_second > 0.0,
        "{report:?}"
    );
    let hosted = &report.hosted[0];
    assert_eq!((hosted.processes, hosted.clusters), (3, 1));
    let answered = hosted.apiservers.iter().filter(|one| one.listed == one.written);
    assert_eq!(answered.count(), apiservers, "{hosted:?}");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn tenants_of_real_size_list_flood_and_resume_their_watches_without_a_lost_write() {
    let _alone = alone();
    let out = tempfile::tempdir().unwrap();
    let mut bench = Command::new(env!("CARGO_BIN_EXE_althing-bench"));
    bench
        .args("bench tenants --tenants=2 --connections=14 --size-percent=1 --seconds=0.3 --rounds=1".split(' '))
        .args("--phases=connections,storm,list-flood,value-flood,return --return-seconds=0 --without-etcd".split(' '))
        .args(["--generator", env!("CARGO_BIN_EXE_althing-bench")])
        .arg("--node")
        .arg(node())
        .arg("--out")
        .arg(out.path());
    run(&mut bench).unwrap();
    let report: Value = serde_json::from_slice(&std::fs::read(out.path().join("tenants-2.json")).unwrap()).unwrap();
    let median = |phase: &str, figure: &str| {
        let mut lines = report["lines"].as_array().unwrap().iter();
        let line = lines.find(|line| line["phase"] == phase && line["figure"] == figure);
        line.unwrap()["althing"]["median"].as_f64().unwrap()
    };
    for phase in ["storm", "list-flood", "value-flood"] {
        assert!(
            median(phase, "bulk requests") > median(phase, "failed bulk requests"),
            "{phase}: {report}"
        );
    }
    assert!(median("return", "resumed watches") > 0.0, "{report}");
    assert_eq!(median("all", "lost writes"), 0.0);
}

#[test]
#[ignore = "needs etcd and kube-apiserver: cargo xtask setup"]
fn an_apiserver_stores_objects_in_althing_and_a_watch_sees_each_change() {
    let _alone = alone();
    let node = node();
    Binaries::installed("kubernetes").unwrap();
    // A change that the watch misses is an error.
    let report = apiserver::apiserver(&apiserver::Options {
        objects: 20,
        bytes: 100,
        clients: 4,
        rounds: 1,
        systems: vec![System::Althing],
        node,
    })
    .unwrap();
    let all_done = report.lines.iter().all(|line| line.systems[0].objects_per_second > 0.0);
    assert!(all_done && report.lines.len() == 5, "{report:?}");
}

#[test]
fn a_member_answers_the_calls_of_an_apiserver_and_finds_its_objects_again() {
    let member = Member::start_own().unwrap();
    // The second run begins with the objects of the first.
    for target_leader in [false, true] {
        let measured = kubernetes::run(&kubernetes::Options {
            endpoints: vec![member.endpoint()],
            clients: 4,
            connections: 2,
            target_leader,
            total: 402,
            rate: target_leader.then_some(400.0),
            value_bytes: 100,
            tls: None,
        })
        .unwrap();
        assert_eq!(measured.latency.count, 402);
        assert!(!target_leader || measured.seconds >= 1.0, "{measured:?}");
    }
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn a_backup_under_writes_restores_all_keys_as_they_were_at_its_revision() {
    let _alone = alone();
    let node = node();
    let report = backup::backup(&backup::Options {
        megabytes: 1,
        seconds: 0.5,
        s3: None,
        node,
        cli: build_cli().unwrap(),
    })
    .unwrap();
    // A key that differs is an error.
    let line = &report.lines[0];
    assert!(
        line.compared == report.setting.keys && line.puts_meanwhile.per_second > 0.0,
        "{line:?}"
    );
}

#[test]
fn why_names_a_member_that_was_killed() {
    let _alone = alone();
    let report = why::why(&why::Options {
        runs: 1,
        // Found without values of a quiet time, which would take a minute.
        kinds: vec![Kind::LostMember],
        seed: 1,
        times: Times {
            settling: Duration::ZERO,
            checked: Duration::ZERO,
            // A busy machine needs a while to find the member by its role.
            trouble: Duration::from_secs(5),
            calm: Duration::ZERO,
        },
        abilities: Abilities::default(),
        node: build_node(OWN_PROFILE).unwrap(),
        recordings: None,
    })
    .unwrap();
    let line = &report.runs[0];
    assert_eq!(line.rank, Some(1), "{line:?}");
    assert!(line.findings[0].title.contains(&line.members[0]), "{line:?}");
}

#[test]
fn every_alert_has_a_run_with_a_real_fault() {
    let rules = std::fs::read_to_string(checkout().join("charts/althing/rules/althing.yaml")).unwrap();
    let rules: Value = serde_saphyr::from_str(&rules).unwrap();
    let groups = rules["groups"].as_array().unwrap();
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().unwrap());
    let alerts: BTreeSet<&str> = rules.filter_map(|rule| rule["alert"].as_str()).collect();
    let tried = BTreeSet::from_iter(ALL_RUNS.iter().map(|run| run.alert));
    assert_eq!(alerts, tried, "see docs/operate/alerts.md");
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn members_under_a_quota_serve_each_workload_and_their_costs_are_counted() {
    let _alone = alone();
    let report = scale::scale(&scale::Options {
        shapes: vec!["4:2".parse().unwrap()],
        workloads: vec![
            Workload::Get,
            Workload::Contended,
            Workload::Kubernetes,
            Workload::Tenants,
        ],
        cores_per_member: Some(0.5),
        clients_per_member: 4,
        rate: None,
        at_holders: true,
        rounds: 1,
        seconds: 0.2,
        node: node(),
        generator: PathBuf::from(env!("CARGO_BIN_EXE_althing-bench")),
    });
    let report = serde_json::to_value(report.unwrap()).unwrap();
    for line in 0..4 {
        for figure in ["requestsPerSecond", "messages", "syncs"] {
            assert!(
                report["lines"][line][figure].as_f64().unwrap() > 0.0,
                "{figure}: {report}"
            );
        }
    }
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn a_member_with_several_tenants_starts_cold_and_has_all_their_values() {
    let _alone = alone();
    let options = althing_bench::capacity::Options {
        gib: 0.01,
        tenants: 3,
        memory_mib: 512,
        updates_at_once: 2,
        without_full_read: false,
        update_seconds: 2,
        rate: 2,
    };
    let report = althing_bench::capacity::capacity(&options, &node()).unwrap();
    assert!(report.start.reads > 0 && report.full_read.unwrap().read_mib > 5.0);
    assert!(report.updates[0].live_mib > 10.0);
}
