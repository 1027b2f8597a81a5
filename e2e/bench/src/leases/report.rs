//! Evaluates the runs: renewals through a change of the leader, and leases that expire at once. Pure.

use std::collections::BTreeSet;
use std::time::Duration;
use std::{fmt, iter};

use comfy_table::Table;
use serde::{Serialize, Serializer};

use super::super::load::Put;
use super::super::load::latency::Latency;
use super::super::report::{Goal, Place, System, list, rss_mib, table};
use super::plan::{SETTLED, Schedule};

/// What a table says in place of figures that there are not.
const NOT_MEASURED: &str = "not measured";

/// A renewal that was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Renewed {
    pub(super) lease: usize,
    /// Time from the beginning until it was due.
    pub(super) due: Duration,
    /// Time from then until the answer.
    pub(super) late: Duration,
    /// Whether the lease still existed.
    pub(super) found: bool,
}

/// What the clients that renew have seen.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Observed {
    pub(super) renewed: Vec<Renewed>,
    /// Renewals that had no answer at the end, though they were due an interval before.
    pub(super) unanswered: usize,
    /// Time from the beginning until the leader was killed.
    pub(super) killed: Duration,
    /// Processor time of all members until then, in seconds.
    pub(super) cpu: f64,
}

/// The deletion of a lease's key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Deletion {
    pub(super) lease: usize,
    /// When a watcher heard of it.
    pub(super) at: Duration,
}

/// Answers to the puts of other keys.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Answers {
    /// Puts that were done.
    pub(super) done: Vec<Put>,
    /// When each of the others failed.
    pub(super) failed: Vec<Duration>,
}

impl Answers {
    pub(super) fn count(&mut self, put: Put, is_done: bool) {
        if is_done {
            self.done.push(put);
        } else {
            self.failed.push(put.at + put.took);
        }
    }

    /// Whether puts fail at this time: the last failure was shortly before.
    pub(super) fn fail_at(&self, time: Duration) -> bool {
        self.failed.iter().max().is_some_and(|&last| time < last + SETTLED)
    }
}

/// What was seen of leases that expire at once.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Expired {
    /// When the first ones expire. The others follow within a second.
    pub(super) end: Duration,
    /// When each lease expires.
    pub(super) expiries: Vec<Duration>,
    /// Time limit for the system to recover, from when the last lease expires.
    pub(super) limit: Duration,
    pub(super) deleted: Vec<Deletion>,
    /// Puts of other keys.
    pub(super) puts: Answers,
    /// When the last put was answered, and nothing more was sent.
    pub(super) observed: Duration,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of leases that are renewed.
    pub leases: usize,
    /// Their time to live in seconds. Each is renewed three times in it.
    pub ttl_seconds: u64,
    /// Number of clients that renew, each with a connection and a stream.
    pub connections: usize,
    /// Number of leases that expire at once.
    pub expiring: usize,
    /// Puts per second meanwhile.
    pub rate: u32,
    /// Number of rounds.
    pub rounds: usize,
    /// etcd's version.
    pub etcd: &'static str,
}

/// Leases that are renewed while the leader is killed.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Renewals {
    /// Grants per second before.
    pub grants_per_second: f64,
    /// Resident memory of each member with all leases, in MiB, the largest first.
    pub rss_mib: Vec<f64>,
    /// Processor time of all members for one renewal in microseconds, until the leader was killed.
    pub server_cpu_us_per_renewal: f64,
    /// Time from when a renewal was due until its answer, before the leader was killed.
    pub before: Latency,
    /// The same for renewals that were answered after that.
    pub after: Latency,
    /// Renewals that came later than a third of the time to live, or not at all.
    pub late: usize,
    /// Leases that a member no longer knew.
    pub lost: usize,
}

impl Renewals {
    pub(super) fn new(schedule: Schedule, granted: Duration, rss: &[u64], observed: &Observed) -> Self {
        let answered_before = |renewed: &&Renewed| renewed.due + renewed.late < observed.killed;
        let (before, after): (Vec<&Renewed>, Vec<&Renewed>) = observed.renewed.iter().partition(answered_before);
        let latency = |renewed: &[&Renewed]| Latency::of(renewed.iter().map(|renewed| renewed.late));
        let late = |renewed: &&Renewed| renewed.late > schedule.interval();
        let lost = observed.renewed.iter().filter(|renewed| !renewed.found);
        Self {
            grants_per_second: schedule.leases as f64 / granted.as_secs_f64(),
            rss_mib: rss_mib(rss),
            server_cpu_us_per_renewal: observed.cpu * 1e6 / before.len().max(1) as f64,
            before: latency(&before),
            after: latency(&after),
            late: observed.renewed.iter().filter(late).count() + observed.unanswered,
            lost: lost.map(|renewed| renewed.lease).collect::<BTreeSet<_>>().len(),
        }
    }
}

/// How long a system has taken to recover. In JSON this is a number of seconds, or the words of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// It has, after this time.
    After(Duration),
    /// It has not within this time limit, so there is no figure.
    NotWithin(Duration),
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(time) => write!(f, "{:.2}", time.as_secs_f64()),
            Self::NotWithin(limit) => write!(f, "not within {} s", limit.as_secs()),
        }
    }
}

impl Serialize for Recovery {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::After(time) => serializer.serialize_f64(time.as_secs_f64()),
            Self::NotWithin(_) => serializer.collect_str(self),
        }
    }
}

/// Leases that expire at once, with one key each.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Expiry {
    /// Time from when the last lease expired until the last key was gone.
    pub all_gone_seconds: Recovery,
    /// The same for each key and its own lease.
    pub delays: Latency,
    /// Keys that were gone before their lease expired.
    pub early: usize,
    /// Keys that were left at the time limit.
    pub left: usize,
    /// Latency of puts of other keys before the first lease expired. Puts that failed have none.
    pub puts_before: Latency,
    /// The same from then until the system had recovered.
    pub puts_meanwhile: Latency,
    /// Puts that failed, such as because the member said that they had timed out.
    pub puts_failed: usize,
    /// Time from when the last lease expired until the last put failed; 0 if none did.
    pub puts_answered_seconds: Recovery,
}

impl Expiry {
    pub(super) fn new(expired: &Expired) -> Self {
        let expiry = |deletion: &Deletion| expired.expiries.get(deletion.lease).copied().unwrap_or_default();
        let last = expired.expiries.iter().max().copied().unwrap_or_default();
        let recovery = |is_over: bool, at: Option<Duration>| {
            let after = at.unwrap_or_default().saturating_sub(last);
            // Puts that were sent before the time limit may fail after it.
            if is_over && after <= expired.limit {
                Recovery::After(after)
            } else {
                Recovery::NotWithin(expired.limit)
            }
        };
        let left = expired.expiries.len().saturating_sub(expired.deleted.len());
        let last_gone = expired.deleted.iter().map(|deletion| deletion.at).max();
        let puts = &expired.puts;
        let delays = expired
            .deleted
            .iter()
            .map(|deletion| deletion.at.saturating_sub(expiry(deletion)));
        let early = expired.deleted.iter().filter(|deletion| deletion.at < expiry(deletion));
        let (before, meanwhile): (Vec<Put>, Vec<Put>) = puts.done.iter().partition(|put| put.at < expired.end);
        Self {
            all_gone_seconds: recovery(left == 0, last_gone),
            delays: Latency::of(delays),
            early: early.count(),
            left,
            puts_before: Latency::of_puts(&before),
            puts_meanwhile: Latency::of_puts(&meanwhile),
            puts_failed: puts.failed.len(),
            puts_answered_seconds: recovery(!puts.fail_at(expired.observed), puts.failed.iter().max().copied()),
        }
    }
}

/// One system in one round.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// Name of the system.
    pub system: &'static str,
    /// The round, from 1.
    pub round: usize,
    /// Leases that are renewed while the leader is killed; `None` if the system could not be measured.
    pub renewals: Option<Renewals>,
    /// Leases that expire at once; `None` as above.
    pub expiry: Option<Expiry>,
    /// Why a measurement is missing.
    pub failures: Vec<String>,
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// One line per system and round.
    pub lines: Vec<Line>,
    /// Althing's goals and whether they are reached in all rounds.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, lines: Vec<Line>) -> Self {
        let ours = || lines.iter().filter(|line| line.system == System::Althing.name());
        let goal = |what, reached: fn(&Line) -> bool| Goal {
            what,
            reached: ours().all(reached),
        };
        let goals = vec![
            goal("no lease is lost with its leader", |line| {
                line.renewals.as_ref().is_some_and(|renewals| renewals.lost == 0)
            }),
            goal("no renewal is late by more than a third of the time to live", |line| {
                line.renewals.as_ref().is_some_and(|renewals| renewals.late == 0)
            }),
            goal("no lease expires early", |line| {
                line.expiry.as_ref().is_some_and(|expiry| expiry.early == 0)
            }),
            goal("all keys of expired leases are deleted", |line| {
                line.expiry.as_ref().is_some_and(|expiry| expiry.left == 0)
            }),
        ];
        Self {
            goals: if ours().next().is_some() { goals } else { Vec::new() },
            setting,
            lines,
        }
    }

    /// Leases that are renewed while the leader is killed: a row for each system and round.
    pub fn renewals(&self) -> Table {
        let header = [
            "system",
            "grants/s",
            "renewed after ms",
            "after the leader was killed",
            "late",
            "lost",
            "server CPU us/renewal",
            "RSS MiB per member",
        ];
        let mut table = table(header, 1..8);
        for line in &self.lines {
            let Some(renewals) = &line.renewals else {
                table.add_row([line.system, NOT_MEASURED]);
                continue;
            };
            table.add_row([
                line.system.to_owned(),
                format!("{:.0}", renewals.grants_per_second),
                in_words(&renewals.before),
                in_words(&renewals.after),
                renewals.late.to_string(),
                renewals.lost.to_string(),
                format!("{:.0}", renewals.server_cpu_us_per_renewal),
                list(&renewals.rss_mib, 0),
            ]);
        }
        table
    }

    /// Leases that expire at once: a column for each system and round.
    pub fn expiry(&self) -> Table {
        type Figure = fn(&Expiry) -> String;
        let rows: [(&str, Figure); 8] = [
            ("all keys gone after s", |expiry| expiry.all_gone_seconds.to_string()),
            ("each after ms", |expiry| in_words(&expiry.delays)),
            ("gone early", |expiry| expiry.early.to_string()),
            ("left", |expiry| expiry.left.to_string()),
            ("puts before, ms", |expiry| in_words(&expiry.puts_before)),
            ("puts meanwhile, ms", |expiry| in_words(&expiry.puts_meanwhile)),
            ("puts that failed", |expiry| expiry.puts_failed.to_string()),
            ("puts answered again after s", |expiry| {
                expiry.puts_answered_seconds.to_string()
            }),
        ];
        let systems = self.lines.iter().map(|line| line.system);
        let mut table = table(iter::once("").chain(systems), 1..self.lines.len() + 1);
        for (what, of) in rows {
            let figures = self.lines.iter().map(|line| {
                let expiry = line.expiry.as_ref();
                expiry.map_or_else(|| NOT_MEASURED.to_owned(), of)
            });
            table.add_row(iter::once(what.to_owned()).chain(figures));
        }
        table
    }
}

/// Median, 99th percentile and the largest one.
fn in_words(latency: &Latency) -> String {
    if latency.count == 0 {
        return "-".to_owned();
    }
    [latency.p50_ms, latency.p99_ms, latency.slowest_ms]
        .map(|value| format!("{value:.1}"))
        .join(" / ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{place, rows};

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn renewals() -> Renewals {
        let schedule = Schedule {
            leases: 4,
            connections: 1,
            ttl: seconds(30),
        };
        let renewed = |lease, due, late, found| Renewed {
            lease,
            due: seconds(due),
            late: seconds(late),
            found,
        };
        let observed = Observed {
            renewed: vec![
                renewed(0, 0, 1, true),
                renewed(1, 5, 6, true),
                renewed(2, 12, 10, true),
                renewed(3, 13, 11, false),
                renewed(3, 23, 1, false),
            ],
            unanswered: 2,
            killed: seconds(10),
            cpu: 0.001,
        };
        Renewals::new(schedule, seconds(2), &[1 << 20, 2 << 20], &observed)
    }

    fn put(at: u64, took: u64) -> Put {
        Put {
            at: seconds(at),
            took: seconds(took),
        }
    }

    fn deletion(lease: usize, at: u64) -> Deletion {
        Deletion { lease, at: seconds(at) }
    }

    /// Three leases, of which one still has its key at the end.
    fn expired() -> Expired {
        Expired {
            end: seconds(30),
            expiries: vec![seconds(30), seconds(31), seconds(30)],
            limit: seconds(60),
            deleted: vec![deletion(1, 30), deletion(0, 35)],
            puts: Answers {
                done: vec![put(29, 1), put(30, 3), put(32, 2)],
                failed: Vec::new(),
            },
            observed: seconds(91),
        }
    }

    fn line(system: System, expiry: Option<Expiry>) -> Line {
        Line {
            system: system.name(),
            round: 1,
            renewals: Some(renewals()),
            expiry,
            failures: Vec::new(),
        }
    }

    fn report(lines: Vec<Line>) -> Report {
        let setting = Setting {
            place: place(),
            leases: 4,
            ttl_seconds: 30,
            connections: 1,
            expiring: 3,
            rate: 1,
            rounds: 1,
            etcd: "3.7.3",
        };
        Report::new(setting, lines)
    }

    #[test]
    fn renewals_count_as_late_after_an_interval_and_a_lease_is_lost_once() {
        let renewals = renewals();
        assert_eq!((renewals.late, renewals.lost), (3, 1));
        // The second one was due before the leader was killed, and answered after that.
        assert_eq!((renewals.before.count, renewals.after.count), (1, 4));
        assert!((renewals.after.slowest_ms - 11_000.0).abs() < 1e-9);
        assert!((renewals.server_cpu_us_per_renewal - 1_000.0).abs() < 1e-9);
        assert_eq!((renewals.grants_per_second, renewals.rss_mib), (2.0, vec![2.0, 1.0]));
    }

    #[test]
    fn a_key_may_be_deleted_early_late_or_never() {
        let expiry = Expiry::new(&expired());
        assert_eq!((expiry.early, expiry.left, expiry.delays.slowest_ms), (1, 1, 5_000.0));
        assert_eq!(
            (expiry.puts_before.count, expiry.puts_meanwhile.slowest_ms),
            (1, 3_000.0)
        );
    }

    #[test]
    fn puts_fail_until_none_has_failed_for_some_time() {
        let mut answers = Answers::default();
        answers.count(put(30, 3), true);
        assert!(!answers.fail_at(seconds(33)));
        answers.count(put(31, 7), false);
        answers.count(put(30, 7), false);
        assert!(answers.fail_at(seconds(38)));
        assert!(!answers.fail_at(seconds(38) + SETTLED));
        assert_eq!((answers.done.len(), answers.failed.len()), (1, 2));
    }

    #[test]
    fn a_system_that_does_not_recover_in_time_is_still_beside_one_that_does() {
        let mut stuck = expired();
        stuck.puts.count(put(78, 7), false);
        let mut recovered = expired();
        recovered.deleted.push(deletion(2, 36));
        recovered.puts.count(put(33, 7), false);
        let [stuck, recovered] = [stuck, recovered].map(|expired| Expiry::new(&expired));
        let json = serde_json::to_value([&stuck, &recovered]).unwrap();
        assert_eq!(json[0]["allGoneSeconds"], "not within 60 s");
        assert_eq!(json[1]["allGoneSeconds"], 5.0);
        let report = report(vec![
            line(System::Etcd, Some(stuck)),
            line(System::Althing, Some(recovered)),
            line(System::Etcd, None),
        ]);
        assert_eq!(
            rows(&report.expiry()),
            [
                "all keys gone after s|not within 60 s|5.00|not measured",
                "each after ms|0.0 / 5000.0 / 5000.0|5000.0 / 6000.0 / 6000.0|not measured",
                "gone early|1|1|not measured",
                "left|1|0|not measured",
                "puts before, ms|1000.0 / 1000.0 / 1000.0|1000.0 / 1000.0 / 1000.0|not measured",
                "puts meanwhile, ms|2000.0 / 3000.0 / 3000.0|2000.0 / 3000.0 / 3000.0|not measured",
                "puts that failed|1|1|not measured",
                "puts answered again after s|not within 60 s|9.00|not measured",
            ]
        );
    }

    #[test]
    fn goals_are_ours_and_hold_in_all_rounds() {
        let bad = |system| line(system, Some(Expiry::new(&expired())));
        assert!(report(vec![bad(System::Etcd)]).goals.is_empty());
        let mut in_time = expired();
        in_time.deleted = vec![deletion(0, 30), deletion(1, 31), deletion(2, 30)];
        let mut good = line(System::Althing, Some(Expiry::new(&in_time)));
        good.renewals = Some(Renewals {
            lost: 0,
            late: 0,
            ..renewals()
        });
        let reached = |lines| report(lines).goals.iter().filter(|goal| goal.reached).count();
        assert_eq!(reached(vec![good.clone(), bad(System::Etcd)]), 4);
        assert_eq!(reached(vec![good.clone(), bad(System::Althing)]), 0);
        // Without figures no goal is reached.
        let missing = Line {
            renewals: None,
            expiry: None,
            ..good.clone()
        };
        assert_eq!(reached(vec![good, missing]), 0);
    }
}
