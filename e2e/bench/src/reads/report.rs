//! Evaluates the samples: figures by mode and site, and goals. Pure.

use std::time::Duration;

use serde::Serialize;

use super::super::report::Goal;
use super::measure::{Samples, Traffic};
use super::plan::Mode;
use super::sites::{self, Distances, SITES};

/// Goal: the mean read latency of roster leases is at least this many times lower than that of leader leases.
const FASTER_MIN: f64 = 5.0;
/// Goal: longest time without an acknowledged write after a responder was killed.
const GAP_MAX: Duration = Duration::from_millis(1500);
/// Goal: longest planned change of rosters, in units of the longest round trip.
const CHANGE_RTTS_MAX: f64 = 2.5;
/// Messages per read that count as none. The number of heartbeats in a window varies by one or two.
const NO_MESSAGES: f64 = 0.01;

/// Latencies in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    /// Number of requests.
    pub count: usize,
    /// Mean.
    pub mean_ms: f64,
    /// Median.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
}

impl Latency {
    /// `None` without samples.
    pub fn of(samples: &[f64]) -> Option<Self> {
        let mut sorted = samples.to_vec();
        sorted.sort_by(f64::total_cmp);
        Some(Self {
            count: sorted.len(),
            mean_ms: sorted.iter().sum::<f64>() / sorted.len() as f64,
            p50_ms: percentile(&sorted, 50)?,
            p99_ms: percentile(&sorted, 99)?,
        })
    }
}

/// The smallest value that `percent` percent of the values do not exceed.
fn percentile(sorted: &[f64], percent: usize) -> Option<f64> {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied()
}

/// The figures of one site in one mode.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteLine {
    /// Name of the site.
    pub site: &'static str,
    /// Reads of the site's clients.
    pub reads: Latency,
    /// Writes of the site's clients.
    pub writes: Latency,
}

/// The figures of one mode.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ModeLine {
    /// [`Mode::name`].
    pub mode: &'static str,
    /// One per site.
    pub sites: Vec<SiteLine>,
    /// The mean of the sites' mean read latencies. Sites near the leader answer more requests in the same time, but do
    /// not count more.
    pub mean_read_ms: f64,
    /// The mean of the sites' mean write latencies.
    pub mean_write_ms: f64,
    /// The mean read latency of all sites in each round, which shows how much the results vary.
    pub rounds: Vec<f64>,
    /// Number of requests without an answer.
    pub failed: usize,
    /// Messages between members per read, without those that are sent anyway.
    pub messages_per_read: f64,
    /// Bytes between members per read, computed in the same way.
    pub bytes_per_read: f64,
    /// Share of reads that members answered without a message.
    pub local_share: f64,
}

impl ModeLine {
    /// `None` if a site has no read or no write.
    pub fn new(mode: Mode, rounds: &[Samples], traffic: Traffic) -> Option<Self> {
        let mut all = Samples::default();
        rounds.iter().for_each(|round| all.extend(round.clone()));
        let lines = (0..SITES).map(|site| {
            Some(SiteLine {
                site: sites::NAMES[site],
                reads: Latency::of(&all.reads[site])?,
                writes: Latency::of(&all.writes[site])?,
            })
        });
        let lines: Vec<SiteLine> = lines.collect::<Option<_>>()?;
        let rounds = rounds.iter().map(|round| {
            let means: Option<Vec<f64>> = round
                .reads
                .iter()
                .map(|reads| Some(Latency::of(reads)?.mean_ms))
                .collect();
            means.map(|means| mean(means.into_iter()))
        });
        Some(Self {
            mode: mode.name(),
            mean_read_ms: mean(lines.iter().map(|line| line.reads.mean_ms)),
            mean_write_ms: mean(lines.iter().map(|line| line.writes.mean_ms)),
            sites: lines,
            rounds: rounds.collect::<Option<_>>()?,
            failed: all.failed,
            messages_per_read: traffic.messages_per_read(),
            bytes_per_read: traffic.bytes_per_read(),
            local_share: traffic.local_share(),
        })
    }
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    values.sum::<f64>() / count
}

/// Writes after a responder was killed.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Killed {
    /// Name of its site.
    pub site: &'static str,
    /// The longest time without an acknowledged write in each trial, in milliseconds.
    pub write_gaps_ms: Vec<f64>,
}

/// Planned changes of rosters, while all members work.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Changes {
    /// Time from the start of the change at the leader until every responder answers reads under the new roster, in
    /// each trial, in milliseconds. A responder leaves and returns in turn.
    pub took_ms: Vec<f64>,
    /// The same in units of the longest round trip between two members.
    pub took_rtts: Vec<f64>,
    /// The longest time without an acknowledged write during each change, in milliseconds.
    pub write_gaps_ms: Vec<f64>,
    /// The same without changes.
    pub calm_gap_ms: f64,
}

/// One change of rosters.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Change {
    /// See [`Changes::took_ms`].
    pub took: Duration,
    /// See [`Changes::write_gaps_ms`].
    pub write_gap: Duration,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Number of processors, shared by the members, the clients and the proxy.
    pub cores: usize,
    /// Type of the filesystem with the members' data.
    pub filesystem: String,
    /// Distances between the members.
    pub distances: Distances,
    /// Clients at each site, which ask the member there.
    pub clients_per_site: u32,
    /// Time between two requests of a client in milliseconds.
    pub period_ms: u64,
    /// Puts per thousand requests; the others are gets.
    pub writes_per_mille: u16,
    /// Number of keys.
    pub keys: u32,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Number of rounds. In each round every mode has a turn.
    pub rounds: usize,
    /// Length of a turn in seconds.
    pub seconds: u64,
    /// Althing's version.
    pub althing: &'static str,
}

/// The checker's verdict on everything that clients saw.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Judged {
    /// Number of requests in the history, over all modes, kills and changes.
    pub requests: usize,
    /// Whether the history is linearizable and contains no lost write.
    pub linearizable: bool,
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// One line per mode.
    pub modes: Vec<ModeLine>,
    /// Mean read latency of leader leases divided by that of roster leases.
    pub faster: f64,
    /// The same for roster leases that wait only for writes of their own keys.
    pub faster_own_keys: f64,
    /// Writes after a responder was killed.
    pub killed: Killed,
    /// Planned changes of rosters.
    pub changes: Changes,
    /// The checker's verdict.
    pub judged: Judged,
    /// Goals and whether they are reached.
    pub goals: Vec<Goal>,
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// The results besides those of the modes.
#[derive(Clone, PartialEq, Debug)]
pub struct Trials {
    /// The write gap after each kill.
    pub killed: Vec<Duration>,
    /// The changes of rosters.
    pub changes: Vec<Change>,
    /// The largest write gap without faults and changes.
    pub calm: Duration,
}

impl Report {
    /// Computes the report.
    pub fn new(setting: Setting, modes: Vec<ModeLine>, killed: &'static str, trials: &Trials, judged: Judged) -> Self {
        let mean_of = |mode: Mode| {
            let line = modes.iter().find(|line| line.mode == mode.name());
            line.map_or(f64::NAN, |line| line.mean_read_ms)
        };
        let faster = mean_of(Mode::LeaderLease) / mean_of(Mode::RosterLease);
        let faster_own_keys = mean_of(Mode::LeaderLease) / mean_of(Mode::RosterLeaseOfKeys);
        let rtt = sites::longest_rtt().as_secs_f64();
        let changes = Changes {
            took_ms: trials.changes.iter().map(|change| millis(change.took)).collect(),
            took_rtts: trials
                .changes
                .iter()
                .map(|change| change.took.as_secs_f64() / rtt)
                .collect(),
            write_gaps_ms: trials.changes.iter().map(|change| millis(change.write_gap)).collect(),
            calm_gap_ms: millis(trials.calm),
        };
        let goal = |what, reached| Goal { what, reached };
        let free = |mode: Mode| {
            let line = modes.iter().find(|line| line.mode == mode.name());
            line.is_some_and(|line| line.messages_per_read.abs() < NO_MESSAGES && line.local_share >= 1.0)
        };
        let goals = vec![
            goal(
                "roster leases that wait for their own keys read at least 5x faster than leader leases",
                faster_own_keys >= FASTER_MIN,
            ),
            goal(
                "a roster read costs no message",
                free(Mode::RosterLease) && free(Mode::RosterLeaseOfKeys),
            ),
            goal(
                "a killed responder stops writes for at most 1.5 s",
                !trials.killed.is_empty() && trials.killed.iter().all(|gap| *gap <= GAP_MAX),
            ),
            goal(
                "a planned change takes at most 2.5 round trips",
                !changes.took_rtts.is_empty() && changes.took_rtts.iter().all(|rtts| *rtts <= CHANGE_RTTS_MAX),
            ),
            goal("linearizable, and no acknowledged write is lost", judged.linearizable),
        ];
        Self {
            setting,
            modes,
            faster,
            faster_own_keys,
            killed: Killed {
                site: killed,
                write_gaps_ms: trials.killed.iter().copied().map(millis).collect(),
            },
            changes,
            judged,
            goals,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::measure::Counters;
    use super::*;

    pub(crate) fn setting() -> Setting {
        Setting {
            cores: 2,
            filesystem: "ext4".to_owned(),
            distances: sites::distances(),
            clients_per_site: 10,
            period_ms: 50,
            writes_per_mille: 10,
            keys: 1000,
            value_bytes: 128,
            rounds: 2,
            seconds: 12,
            althing: "0.1.0",
        }
    }

    /// Every site reads in `read_ms` milliseconds, the leader's site in a tenth of that.
    pub(crate) fn line(mode: Mode, read_ms: f64, messages: f64) -> ModeLine {
        let mut samples = Samples::default();
        for site in 0..SITES {
            let took = if site == 0 { read_ms / 10.0 } else { read_ms };
            samples.reads[site] = vec![took; 100];
            samples.writes[site] = vec![150.0; 3];
        }
        let traffic = Traffic {
            idle: Counters::default(),
            idle_seconds: 1.0,
            reading: Counters {
                messages: messages * 500.0,
                local: if messages > 0.0 { 0.0 } else { 500.0 },
                by_index: if messages > 0.0 { 500.0 } else { 0.0 },
                ..Counters::default()
            },
            reading_seconds: 1.0,
            reads: 500,
        };
        ModeLine::new(mode, &[samples.clone(), samples], traffic).unwrap()
    }

    pub(crate) fn report(roster_ms: f64, gap_ms: u64, change_ms: u64, linearizable: bool) -> Report {
        let modes = vec![
            line(Mode::ReadIndex, 100.0, 2.0),
            line(Mode::LeaderLease, 80.0, 2.0),
            line(Mode::RosterLease, 40.0, 0.0),
            line(Mode::RosterLeaseOfKeys, roster_ms, 0.0),
        ];
        let trials = Trials {
            killed: vec![Duration::from_millis(gap_ms)],
            changes: vec![Change {
                took: Duration::from_millis(change_ms),
                write_gap: Duration::from_millis(300),
            }],
            calm: Duration::from_millis(20),
        };
        let judged = Judged {
            requests: 1000,
            linearizable,
        };
        Report::new(setting(), modes, "California", &trials, judged)
    }

    #[test]
    fn percentiles_are_values_that_were_seen() {
        let samples: Vec<f64> = (1..=200).rev().map(f64::from).collect();
        let latency = Latency::of(&samples).unwrap();
        assert_eq!(
            (latency.count, latency.mean_ms, latency.p50_ms, latency.p99_ms),
            (200, 100.5, 100.0, 198.0)
        );
        assert_eq!(Latency::of(&[7.0]).unwrap().p99_ms, 7.0);
        assert_eq!(Latency::of(&[]), None);
    }

    #[test]
    fn every_site_counts_the_same_however_many_requests_it_had() {
        let mut samples = Samples::default();
        for site in 0..SITES {
            samples.reads[site] = vec![10.0];
            samples.writes[site] = vec![1.0];
        }
        samples.reads[0] = vec![0.0; 1000];
        let traffic = Traffic {
            idle_seconds: 1.0,
            reads: 1,
            ..Traffic::default()
        };
        let line = ModeLine::new(Mode::LeaderLease, &[samples], traffic).unwrap();
        assert!((line.mean_read_ms - 8.0).abs() < 1e-9, "{}", line.mean_read_ms);
        assert_eq!(line.rounds.len(), 1);
    }

    #[test]
    fn a_site_without_requests_makes_no_line() {
        assert_eq!(
            ModeLine::new(Mode::ReadIndex, &[Samples::default()], Traffic::default()),
            None
        );
    }

    #[test]
    fn goals_are_reached_and_missed_one_by_one() {
        let reached = |report: Report| report.goals.iter().map(|goal| goal.reached).collect::<Vec<_>>();
        assert_eq!(reached(report(16.0, 1500, 552, true)), [true; 5]);
        assert_eq!(
            reached(report(16.1, 1501, 553, false)),
            [false, true, false, false, false]
        );
    }

    #[test]
    fn a_change_is_told_in_the_longest_round_trips() {
        let changes = report(1.0, 1, 442, true).changes;
        assert!((changes.took_rtts[0] - 2.0).abs() < 1e-9);
        assert!((changes.took_ms[0] - 442.0).abs() < 1e-9);
    }
}
