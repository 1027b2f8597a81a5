//! Real etcd 3.5, 3.6 and 3.7 build data directories, and Althing starts on them under random limits.
//!
//! Either it serves what etcd has served, or it refuses with a cause that the case has, and etcd serves again from unchanged files.
//! A refusal that names a figure must then be cured by exactly that figure.

mod client;
mod machine;
mod scenario;

use std::collections::BTreeMap;
use std::time::Duration;

use althing_harness::command::{run, wait_until};
use althing_harness::system::System;
use althing_proto::etcdserverpb::AlarmType;
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use parking_lot::Mutex;
use rand::prelude::*;

use crate::server::seed;
use client::Client;
use machine::Machine;
use scenario::{History, Keys, Layout, Scenario, Users};

const CASES: u64 = 200;
/// Cases mostly wait for elections.
const CASES_AT_ONCE: usize = 4;
const PATIENCE: Duration = Duration::from_secs(180);
const MOVED_PORT: u16 = 2390;
/// One remedy can raise another need, as larger segments do that of the volume.
const REMEDIES_MAX: usize = 4;
/// At a start, etcd allocates its next WAL segment while it allocates the last one again. With less free, either can fail.
const ETCD_SEGMENT_MIB: u64 = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    Served,
    /// First refused, and then served after the remedy.
    Cured,
    /// With these words.
    Refused(&'static str),
}

struct Case {
    scenario: Scenario,
    machines: Vec<Machine>,
    /// The first so many machines take part.
    running: usize,
}

impl Case {
    fn list(&self) -> String {
        let entry = |machine: &Machine| format!("{}={}", machine.server.host, machine.server.url(2380));
        self.machines.iter().map(entry).collect::<Vec<_>>().join(",")
    }

    fn client(&self, machine: usize, user: Option<&str>) -> Client {
        Client::new(self.machines[machine].server.url(2379), user)
    }

    fn root(&self, machine: usize) -> Client {
        self.client(machine, self.scenario.has_auth.then_some("root"))
    }

    /// Waits until all that run serve, or returns the log of one that has exited.
    fn settle(&mut self) -> Result<(), String> {
        let machines = &mut self.machines[..self.running];
        let settled = wait_until("all members serve, or one exits", PATIENCE, || {
            if let Some(ended) = machines.iter_mut().position(Machine::has_ended) {
                return Ok(Err(machines[ended].server.log()));
            }
            machines
                .iter()
                .all(Machine::is_ready)
                .then_some(Ok(()))
                .ok_or_else(String::new)
        });
        settled.unwrap()
    }

    fn start(&mut self, system: System, more: &[&str]) -> Result<(), String> {
        let list = self.list();
        for machine in &mut self.machines[..self.running] {
            machine.start(system, &list, more);
        }
        self.settle()
    }

    fn kill(&mut self) {
        self.machines
            .iter_mut()
            .for_each(|machine| machine.server.process = None);
    }

    fn terminate(&mut self) {
        for machine in &mut self.machines[..self.running] {
            machine.server.process.take().unwrap().terminate().unwrap();
        }
    }

    fn change_members(&mut self) {
        let (client, list, last) = (self.client(0, None), self.list(), self.running - 1);
        let machine = &mut self.machines[last];
        let url = machine.server.url(2380);
        let id = || {
            client
                .members()
                .iter()
                .find(|member| member.peer_ur_ls == [url.clone()])
                .unwrap()
                .id
        };
        match self.scenario.history {
            History::Plain | History::Restored { .. } => {}
            history @ (History::Replaced | History::Learner { .. }) => {
                client.remove_member(id());
                machine.server.process = None;
                machine.shell("rm -r data");
                client.add_member(url.clone(), history != History::Replaced);
                // The new member asks any other for the list.
                self.client(1, None).members();
                self.machines[last].start(System::Etcd, &list, &["--initial-cluster-state=existing"]);
                self.settle().unwrap();
                if history == (History::Learner { is_promoted: true }) {
                    client.promote_member(id());
                }
            }
            History::Moved => {
                client.move_member(id(), machine.server.url(MOVED_PORT));
                machine.server.process.take().unwrap().terminate().unwrap();
                machine.peer_port = MOVED_PORT;
                machine.start(System::Etcd, &list, &[]);
                self.settle().unwrap();
            }
            History::Forced => {
                self.kill();
                self.machines.truncate(1);
                self.running = 1;
                self.start(System::Etcd, &["--force-new-cluster"]).unwrap();
            }
        }
    }

    /// What every voter serves.
    fn observe(&self) -> Vec<String> {
        let has_learner = self.scenario.history == History::Learner { is_promoted: false };
        let mut seen = (0..self.running - usize::from(has_learner)).map(|machine| self.root(machine).observe());
        let first = seen.next().unwrap();
        seen.for_each(|other| assert_same(&other, &first));
        if self.scenario.has_auth {
            assert_eq!(self.client(0, Some("app")).may_read(), [true, false]);
            assert_eq!(self.client(0, None).may_read(), [false, false]);
        }
        if self.scenario.has_auto_tls {
            self.machines[0].read_over_tls();
        }
        first
    }

    fn alarm(&self, action: AlarmAction) {
        if let Some(alarm) = self.scenario.alarm {
            self.root(0).alarm(action, alarm);
            // So that each has applied it.
            (0..self.running.min(2)).for_each(|machine| drop(self.root(machine).members()));
        }
    }

    /// Has etcd write its directories. Returns what it serves from them.
    fn build(&mut self) -> Vec<String> {
        let (scenario, mut random) = (self.scenario, StdRng::seed_from_u64(self.scenario.seed));
        self.start(System::Etcd, &[]).unwrap();
        self.client(0, None).write_history(&mut random);
        self.change_members();
        let client = self.client(0, None);
        client.write_keys(scenario.keys);
        client.write_history(&mut random);
        client.write_users(scenario.users, scenario.has_auth);
        let History::Restored { listed, started } = scenario.history else {
            let served = self.observe();
            self.alarm(AlarmAction::Activate);
            if scenario.is_killed {
                self.kill()
            } else {
                self.terminate()
            }
            return served;
        };
        self.alarm(AlarmAction::Activate);
        let snapshot = tempfile::tempdir().unwrap();
        let (snapshot, source) = (snapshot.path().join("backup.db").into_os_string(), &self.machines[0]);
        run(source
            .etcdctl(&source.server.url(2379))
            .args(["snapshot", "save"])
            .arg(&snapshot))
        .unwrap();
        self.machines = (0..listed).map(|_| Machine::new(scenario)).collect();
        self.running = started;
        let list = self.list();
        self.machines
            .iter()
            .for_each(|machine| machine.restore(&snapshot, &list));
        let served = self.serve_by_etcd();
        self.kill();
        self.machines[..started]
            .iter()
            .for_each(|machine| machine.restore(&snapshot, &list));
        served
    }

    fn serve_by_etcd(&mut self) -> Vec<String> {
        self.start(System::Etcd, &[]).unwrap();
        self.alarm(AlarmAction::Deactivate);
        self.observe()
    }

    /// Gives all members exactly what a refusal asks for. `false` if it asks for nothing.
    fn apply_remedy(&mut self, log: &str) -> bool {
        let figure = |before: &str| -> Option<u64> {
            let digits = log
                .split_once(before)?
                .1
                .split(|letter: char| !letter.is_ascii_digit())
                .next();
            digits?.parse().ok()
        };
        let [memory, segment, free] = [
            "raise the limit to ",
            "set ALTHING_WAL_SEGMENT_BYTES to ",
            "volume needs ",
        ]
        .map(figure);
        for machine in &mut self.machines {
            let limits = &mut machine.scenario;
            limits.memory_mib = memory.unwrap_or(limits.memory_mib);
            limits.segment_mib = segment.map_or(limits.segment_mib, |bytes| bytes >> 20);
            free.inspect(|mib| machine.leave_free(*mib));
        }
        memory.or(segment).or(free).is_some()
    }

    fn take_over(&mut self, served: &[String]) -> Outcome {
        self.machines.iter_mut().for_each(Machine::lay_out);
        let mut outcome = Outcome::Served;
        for _ in 0..=REMEDIES_MAX {
            let files: Vec<String> = self.machines.iter().map(Machine::etcds_files).collect();
            let certificate = self.machines[0].certificate();
            let checks: Vec<_> = self.machines[..self.running].iter().map(Machine::check).collect();
            let Err(log) = self.start(System::Althing, &[]) else {
                assert!(checks.iter().all(Result::is_ok), "{checks:?}");
                assert!(certificate.is_empty() || certificate == self.machines[0].certificate());
                self.check_served(served);
                return outcome;
            };
            self.kill();
            let cause = self.scenario.refusals().into_iter().find(|words| log.contains(words));
            let cause = cause.unwrap_or_else(|| panic!("refused without a cause: {log}"));
            assert!(checks.iter().any(Result::is_err), "the check has missed: {log}");
            // A member that has started may have generated its certificate.
            let is_kept = |(machine, before): (&Machine, &String)| machine.etcds_files().contains(before.as_str());
            assert!(self.machines.iter().zip(&files).all(is_kept), "{files:?}");
            if outcome == Outcome::Served {
                // A restored member that etcd has run on waits for all others.
                self.running = self.machines.len();
                self.check_rollback(served);
            }
            if log.contains("start etcd") && cause != "is a learner" {
                // It has just run, disarmed its alarm, and stopped cleanly.
                assert_eq!(outcome, Outcome::Served, "{log}");
            } else if !self.apply_remedy(&log) {
                return Outcome::Refused(cause);
            }
            outcome = Outcome::Cured;
        }
        panic!("the remedies do not work");
    }

    fn check_rollback(&mut self, served: &[String]) {
        let too_little = match self.scenario.layout {
            Layout::Volume(free_mib) => (free_mib < ETCD_SEGMENT_MIB).then_some(free_mib),
            Layout::Plain | Layout::WalDir | Layout::Link(_) | Layout::Mount(_) => None,
        };
        if too_little.is_some() {
            self.leave_free(ETCD_SEGMENT_MIB);
        }
        assert_same(&self.serve_by_etcd(), served);
        self.terminate();
        if let Some(free_mib) = too_little {
            self.leave_free(free_mib);
        }
    }

    fn leave_free(&self, mib: u64) {
        self.machines.iter().for_each(|machine| machine.leave_free(mib));
    }

    fn check_served(&mut self, served: &[String]) {
        assert_same(&self.observe(), served);
        if self.running < self.machines.len() {
            let list = self.list();
            self.machines[self.running].start(System::Althing, &list, &[]);
            self.running += 1;
            self.settle().unwrap();
            assert_same(&self.observe(), served);
        }
        self.root(self.running - 1).put("after");
        self.kill();
        self.machines[0].shell("test -f data/member/snap/db && test -d data/member/wal");
        self.running = 1;
        assert!(self.start(System::Etcd, &[]).is_err(), "etcd serves stale data");
    }
}

/// Shows the first difference, and not thousands of keys.
fn assert_same(found: &[String], expected: &[String]) {
    let difference = found.iter().zip(expected).find(|(found, expected)| found != expected);
    assert_eq!(difference, None);
    assert_eq!(found.len(), expected.len());
}

fn play(scenario: Scenario) -> Outcome {
    let mut case = Case {
        scenario,
        machines: (0..scenario.members).map(|_| Machine::new(scenario)).collect(),
        running: scenario.members,
    };
    let served = case.build();
    case.take_over(&served)
}

/// `ALTHING_TAKEOVER_SEEDS=7,12` repeats these cases alone.
#[test]
#[ignore = "needs root and three releases of etcd: cargo xtask setup"]
fn long_a_takeover_serves_what_etcd_served_or_leaves_etcd_untouched() {
    let seeds: Vec<u64> = match std::env::var("ALTHING_TAKEOVER_SEEDS") {
        Ok(seeds) => seeds.split(',').map(|seed| seed.parse().unwrap()).collect(),
        Err(_) => (0..CASES).map(|case| seed().wrapping_add(case)).collect(),
    };
    let (left, outcomes) = (Mutex::new(seeds.iter()), Mutex::new(BTreeMap::<_, Vec<u64>>::new()));
    let next = || left.lock().next().copied();
    std::thread::scope(|scope| {
        for _ in 0..CASES_AT_ONCE {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let scenario = Scenario::draw(seed);
                    let case = std::thread::Builder::new().name(format!("seed {seed}"));
                    let outcome = case.spawn(move || play(scenario)).unwrap().join().ok();
                    println!("{outcome:?}: {scenario:?}");
                    outcomes.lock().entry(outcome).or_default().push(seed);
                }
            });
        }
    });
    let outcomes = outcomes.into_inner();
    for (outcome, seeds) in &outcomes {
        println!("{} of {outcome:?}", seeds.len());
    }
    assert_eq!(outcomes.get(&None), None, "these seeds fail");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_members_that_etcd_3_5_has_forgotten_are_not_waited_for() {
    let scenario = Scenario {
        release: "etcd-3.5",
        members: 3,
        history: History::Forced,
        ..Scenario::PLAIN
    };
    assert_eq!(play(scenario), Outcome::Served);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_member_update_that_only_a_snapshot_file_of_3_5_has_counts_and_so_does_its_certificate() {
    let scenario = Scenario {
        release: "etcd-3.5",
        members: 3,
        history: History::Moved,
        snapshots_often: true,
        has_auto_tls: true,
        has_auth: true,
        ..Scenario::PLAIN
    };
    assert_eq!(play(scenario), Outcome::Served);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn kept_a_restore_starts_with_an_old_alarm_and_a_majority() {
    let scenario = Scenario {
        history: History::Restored { listed: 3, started: 2 },
        alarm: Some(AlarmType::Corrupt),
        has_auto_tls: true,
        ..Scenario::PLAIN
    };
    assert_eq!(play(scenario), Outcome::Served);
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn kept_what_no_setting_makes_room_for_is_refused() {
    let plain = Scenario::PLAIN;
    let (keys, users, layout) = (Keys::Large(14), Users::Permissions(1_001), Layout::Mount("data/member"));
    for (scenario, words) in [
        (Scenario { keys, ..plain }, "bytes, and the limit is"),
        (Scenario { users, ..plain }, "users and roles cannot be loaded"),
        (Scenario { layout, ..plain }, "outside that volume"),
    ] {
        assert_eq!(play(scenario), Outcome::Refused(words));
    }
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn kept_the_memory_and_the_space_that_a_refusal_asks_for_are_enough() {
    let (mut memory, mut space) = (Scenario::PLAIN, Scenario::PLAIN);
    (memory.keys, memory.memory_mib) = (Keys::Long(12_000), 128);
    (space.keys, space.layout) = (Keys::Bulk(60), Layout::Volume(268));
    assert_eq!([memory, space].map(play), [Outcome::Cured; 2]);
}

#[test]
#[ignore = "needs root and etcd: cargo xtask setup"]
fn kept_a_volume_without_room_for_a_segment_of_etcd_is_taken_over_after_the_remedy() {
    let scenario = Scenario {
        release: "etcd-3.5",
        layout: Layout::Volume(28),
        ..Scenario::PLAIN
    };
    assert_eq!(play(scenario), Outcome::Cured);
}
