//! Evaluates the measurements of idle members. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::super::report::{Goal, Place, median, mib};
use super::super::usage::Thread;

/// Goal: most processor time of all members with a thousand shards, in percent of one core.
const CPU_PERCENT_MAX: f64 = 5.0;
/// The number of shards that the goal applies to.
const SHARDS_OF_GOAL: u32 = 1_000;

/// What the members did during one measurement.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Window {
    /// Length in seconds.
    pub(super) seconds: f64,
    /// Processor time of each member in seconds.
    pub(super) cpu: Vec<f64>,
    /// What the threads of all members did, by name.
    pub(super) threads: BTreeMap<String, Thread>,
    /// Syncs of all members' logs.
    pub(super) fsyncs: f64,
}

/// All measurements without the shards, or with them.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Stage {
    pub(super) name: String,
    pub(super) windows: Vec<Window>,
    pub(super) rss: Vec<u64>,
    pub(super) groups: Vec<u64>,
    pub(super) asleep: Vec<u64>,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of idle shards.
    pub shards: u32,
    /// Number of measurements.
    pub rounds: usize,
    /// Length of each in seconds.
    pub seconds: u64,
}

/// What the threads of one name used.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ThreadLine {
    /// Name of the threads.
    pub name: String,
    /// Processor time over all members, in percent of one core.
    pub cpu_percent: f64,
    /// Wake-ups of these threads per second.
    pub wakes_per_second: f64,
}

/// The members without the shards, or with them.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// Description of the state.
    pub name: String,
    /// Processor time of all members in percent of one core; median of the measurements.
    pub cpu_percent: f64,
    /// The same for each measurement.
    pub rounds: Vec<f64>,
    /// The same for each member.
    pub members_cpu_percent: Vec<f64>,
    /// Wake-ups of all threads per second.
    pub wakes_per_second: f64,
    /// Syncs of all members' logs per second.
    pub fsyncs_per_second: f64,
    /// Resident memory of each member in MiB.
    pub rss_mib: Vec<f64>,
    /// Replicas on each member, including those of the meta group and the sequencers.
    pub groups: Vec<u64>,
    /// How many of them hibernate.
    pub asleep: Vec<u64>,
    /// All threads, those with the most processor time first.
    pub threads: Vec<ThreadLine>,
}

impl Line {
    fn of(stage: &Stage) -> Self {
        let percent = |seconds: f64, window: &Window| seconds * 100.0 / window.seconds;
        let middle = |of: &dyn Fn(&Window) -> f64| median(stage.windows.iter().map(of).collect()).unwrap_or_default();
        let rounds: Vec<f64> = stage
            .windows
            .iter()
            .map(|window| percent(window.cpu.iter().sum(), window))
            .collect();
        let of_thread = |window: &Window, name: &str| window.threads.get(name).cloned().unwrap_or_default();
        let names = stage
            .windows
            .first()
            .into_iter()
            .flat_map(|window| window.threads.keys());
        let mut threads: Vec<ThreadLine> = names
            .map(|name| ThreadLine {
                name: name.clone(),
                cpu_percent: middle(&|window| percent(of_thread(window, name).cpu, window)),
                wakes_per_second: middle(&|window| of_thread(window, name).sleeps as f64 / window.seconds),
            })
            .collect();
        threads.sort_by(|left, right| right.cpu_percent.total_cmp(&left.cpu_percent));
        Self {
            name: stage.name.clone(),
            cpu_percent: median(rounds.clone()).unwrap_or_default(),
            members_cpu_percent: (0..stage.rss.len())
                .map(|member| middle(&|window| percent(window.cpu[member], window)))
                .collect(),
            rounds,
            wakes_per_second: threads.iter().map(|thread| thread.wakes_per_second).sum(),
            fsyncs_per_second: middle(&|window| window.fsyncs / window.seconds),
            rss_mib: stage.rss.iter().copied().map(mib).collect(),
            groups: stage.groups.clone(),
            asleep: stage.asleep.clone(),
            threads,
        }
    }
}

/// Latency of writes, in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    /// Number of writes, one after another.
    pub count: u32,
    /// Median.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// The slowest write.
    pub slowest_ms: f64,
}

/// Writes after all shards have hibernated.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Writes {
    /// The first write, which also opens the connection and wakes the sequencer.
    pub first_ms: f64,
    /// Later writes, each to a random key, and so nearly always to a hibernating shard.
    pub asleep: Latency,
    /// The same number of writes to one key, and so to a shard that is awake.
    pub awake: Latency,
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// Time to create the shards, in seconds.
    pub created_seconds: f64,
    /// The members without and with the shards.
    pub lines: [Line; 2],
    /// Processor time that one replica of a shard needs per second, in microseconds: the difference divided by the
    /// number of replicas.
    pub cpu_us_per_replica_second: f64,
    /// Memory of one replica in KiB, computed in the same way.
    pub rss_kib_per_replica: f64,
    /// Latency of writes after that.
    pub writes: Writes,
    /// Goals and whether they are reached; empty unless the goal applies to this number of shards.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, created: Duration, stages: [Stage; 2], writes: Writes) -> Self {
        let lines = stages.map(|stage| Line::of(&stage));
        let [alone, with_shards] = &lines;
        let replicas = f64::from(setting.shards) * setting.place.members as f64;
        let rss = |line: &Line| line.rss_mib.iter().sum::<f64>();
        let goal = Goal {
            what: "1,000 idle groups under 5 % of one core",
            reached: with_shards.cpu_percent < CPU_PERCENT_MAX,
        };
        Self {
            created_seconds: created.as_secs_f64(),
            cpu_us_per_replica_second: (with_shards.cpu_percent - alone.cpu_percent) * 1e4 / replicas,
            rss_kib_per_replica: (rss(with_shards) - rss(alone)) * 1024.0 / replicas,
            goals: Vec::from_iter((setting.shards == SHARDS_OF_GOAL).then_some(goal)),
            setting,
            lines,
            writes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::place;
    use crate::report::tests::thread;

    fn stage(cpu: [f64; 3], mib: u64) -> Stage {
        let window = |factor: f64| Window {
            seconds: 10.0,
            cpu: cpu.map(|seconds| seconds * factor).to_vec(),
            threads: [
                ("net".to_owned(), thread("", 0.1, 20)),
                ("wal".to_owned(), thread("", 0.2, 10)),
            ]
            .into(),
            fsyncs: 5.0,
        };
        Stage {
            name: "so".to_owned(),
            windows: vec![window(1.0), window(9.0), window(1.0)],
            rss: vec![mib << 20; 3],
            groups: vec![2; 3],
            asleep: vec![1; 3],
        }
    }

    fn report(shards: u32, cpu: f64) -> Report {
        let setting = Setting {
            place: place(),
            shards,
            rounds: 3,
            seconds: 10,
        };
        let latency = Latency {
            count: 1,
            p50_ms: 1.0,
            p99_ms: 1.0,
            slowest_ms: 1.0,
        };
        let writes = Writes {
            first_ms: 1.0,
            asleep: latency,
            awake: latency,
        };
        let stages = [stage([0.1, 0.0, 0.0], 10), stage([cpu, 0.0, 0.0], 20)];
        Report::new(setting, Duration::from_secs(2), stages, writes)
    }

    #[test]
    fn one_wild_look_does_not_move_what_is_shown_and_the_thread_that_used_most_is_first() {
        let line = Line::of(&stage([0.2, 0.1, 0.1], 10));
        assert!((line.cpu_percent - 4.0).abs() < 1e-9, "{line:?}");
        assert!((line.members_cpu_percent[0] - 2.0).abs() < 1e-9, "{line:?}");
        assert_eq!((line.threads[0].name.as_str(), line.wakes_per_second), ("wal", 3.0));
    }

    #[test]
    fn a_replicas_share_is_of_the_difference_and_the_goal_is_of_a_thousand() {
        let good = report(1_000, 0.4);
        assert!((good.cpu_us_per_replica_second - 10.0).abs() < 1e-9, "{good:?}");
        assert!((good.rss_kib_per_replica - 10.24).abs() < 1e-9, "{good:?}");
        assert!(good.goals[0].reached && !report(1_000, 0.5).goals[0].reached);
        assert!(report(999, 0.4).goals.is_empty());
    }
}
