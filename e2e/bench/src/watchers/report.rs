//! Evaluates the runs: figures with and without the watchers that do not read, and goals. Pure.

use serde::Serialize;

use super::super::load::latency::Latency;
use super::super::report::{Goal, Place, System, median, rss_mib};
use super::plan::Turn;

/// Goal: watchers that do not read may cost at most a tenth of the puts.
const KEPT_MIN: f64 = 0.9;

/// One measurement.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Window {
    /// Length in seconds.
    pub(super) seconds: f64,
    pub(super) puts: Latency,
    /// Time from the beginning of each put until its watcher had the event.
    pub(super) delays: Latency,
    /// Processor time of all members in seconds.
    pub(super) cpu: f64,
    /// Processor time of the load generator in seconds.
    pub(super) own_cpu: f64,
}

/// One run.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Sample {
    pub(super) turn: Turn,
    /// With as many puts as are answered.
    pub(super) full: Window,
    /// With puts at a constant rate.
    pub(super) paced: Window,
    /// Resident memory of each member after that, in bytes.
    pub(super) rss: Vec<u64>,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of watchers, with those that do not read.
    pub watchers: usize,
    /// Number of watchers that do not read.
    pub stuck: usize,
    /// Number of connections that the watchers share.
    pub connections: usize,
    /// Puts under way at full speed.
    pub puts_under_way: usize,
    /// Puts per second while delays are measured.
    pub rate: u32,
    /// Number of rounds.
    pub rounds: usize,
    /// Length of each measurement in seconds.
    pub seconds: f64,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// etcd's version.
    pub etcd: &'static str,
}

/// Medians of one system, with or without the watchers that do not read.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// Puts per second at full speed.
    pub puts_per_second: f64,
    /// The same in each round.
    pub rounds: Vec<f64>,
    /// Latency of these puts: median.
    pub put_p50_ms: f64,
    /// Latency of these puts: 99th percentile.
    pub put_p99_ms: f64,
    /// Time from the beginning of a put until its watcher had the event, at a constant rate: median.
    pub delay_p50_ms: f64,
    /// The same: 99th percentile.
    pub delay_p99_ms: f64,
    /// The same at full speed: 99th percentile.
    pub full_speed_delay_p99_ms: f64,
    /// Events of all rounds that had not arrived some seconds after the last put.
    pub missing_events: usize,
    /// Processor time of all members for one put and its event, in microseconds, at full speed.
    pub server_cpu_us_per_put: f64,
    /// Processors that the load generator used at full speed.
    pub generator_cores: f64,
    /// Resident memory of each member in MiB, the largest first.
    pub rss_mib: Vec<f64>,
}

impl Figures {
    fn of(samples: &[&Sample]) -> Option<Self> {
        let middle = |of: &dyn Fn(&Sample) -> f64| median(samples.iter().map(|sample| of(sample)).collect());
        let rate = |sample: &Sample| sample.full.puts.count as f64 / sample.full.seconds;
        let missing = |window: &Window| window.puts.count.saturating_sub(window.delays.count);
        Some(Self {
            puts_per_second: middle(&rate)?,
            rounds: samples.iter().map(|sample| rate(sample)).collect(),
            put_p50_ms: middle(&|sample| sample.full.puts.p50_ms)?,
            put_p99_ms: middle(&|sample| sample.full.puts.p99_ms)?,
            delay_p50_ms: middle(&|sample| sample.paced.delays.p50_ms)?,
            delay_p99_ms: middle(&|sample| sample.paced.delays.p99_ms)?,
            full_speed_delay_p99_ms: middle(&|sample| sample.full.delays.p99_ms)?,
            missing_events: samples
                .iter()
                .map(|sample| missing(&sample.full) + missing(&sample.paced))
                .sum(),
            server_cpu_us_per_put: middle(&|sample| sample.full.cpu * 1e6 / sample.full.puts.count.max(1) as f64)?,
            generator_cores: middle(&|sample| sample.full.own_cpu / sample.full.seconds)?,
            rss_mib: rss_mib(&samples.last()?.rss),
        })
    }
}

/// One system.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// Name of the system.
    pub system: &'static str,
    /// All watchers read.
    pub all_read: Figures,
    /// The same watchers, and those that do not read.
    pub some_stuck: Figures,
    /// Puts per second with the watchers that do not read, divided by those without; larger is better.
    pub kept: f64,
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// One line per system.
    pub lines: Vec<Line>,
    /// Althing's goals and whether they are reached.
    pub goals: Vec<Goal>,
}

impl Report {
    /// Systems without samples are left out.
    pub(super) fn new(setting: Setting, samples: &[Sample]) -> Self {
        let line = |system: System| {
            let of = |stuck| {
                let turn = Turn { system, stuck };
                let samples: Vec<&Sample> = samples.iter().filter(|sample| sample.turn == turn).collect();
                Figures::of(&samples)
            };
            let (all_read, some_stuck) = (of(false)?, of(true)?);
            Some(Line {
                system: system.name(),
                kept: some_stuck.puts_per_second / all_read.puts_per_second,
                all_read,
                some_stuck,
            })
        };
        let lines: Vec<Line> = System::BOTH.into_iter().filter_map(line).collect();
        let ours = lines.iter().find(|line| line.system == System::Althing.name());
        let goals = ours.map(|line| {
            [
                Goal {
                    what: "watchers that do not read cost at most a tenth of the puts",
                    reached: line.kept >= KEPT_MIN,
                },
                Goal {
                    what: "every event arrives",
                    reached: line.all_read.missing_events + line.some_stuck.missing_events == 0,
                },
            ]
        });
        Self {
            setting,
            goals: goals.into_iter().flatten().collect(),
            lines,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::place;

    fn sample(system: System, stuck: bool, puts: usize, arrived: usize) -> Sample {
        let latency = |count| Latency {
            count,
            p50_ms: 1.0,
            p99_ms: 2.0,
            slowest_ms: 3.0,
        };
        let window = Window {
            seconds: 2.0,
            puts: latency(puts),
            delays: latency(arrived),
            cpu: 1.0,
            own_cpu: 0.5,
        };
        Sample {
            turn: Turn { system, stuck },
            full: window,
            paced: window,
            rss: vec![1 << 20, 3 << 20],
        }
    }

    fn setting() -> Setting {
        Setting {
            place: place(),
            watchers: 100,
            stuck: 10,
            connections: 4,
            puts_under_way: 16,
            rate: 100,
            rounds: 1,
            seconds: 2.0,
            value_bytes: 256,
            etcd: "3.7.3",
        }
    }

    #[test]
    fn a_system_keeps_its_puts_if_those_that_do_not_read_cost_it_little() {
        let samples = [
            sample(System::Althing, false, 1000, 1000),
            sample(System::Althing, true, 900, 900),
        ];
        let report = Report::new(setting(), &samples);
        assert_eq!(report.lines.len(), 1);
        let line = &report.lines[0];
        assert!((line.all_read.puts_per_second - 500.0).abs() < 1e-9);
        assert!((line.all_read.server_cpu_us_per_put - 1000.0).abs() < 1e-9);
        assert!((line.all_read.generator_cores - 0.25).abs() < 1e-9);
        assert_eq!(line.some_stuck.rss_mib, [3.0, 1.0]);
        assert!((line.kept - 0.9).abs() < 1e-9);
        assert!(report.goals.iter().all(|goal| goal.reached));
    }

    #[test]
    fn missing_events_and_lost_puts_are_missed_goals_of_ours_only() {
        let samples = [
            sample(System::Etcd, false, 1000, 1),
            sample(System::Etcd, true, 1, 1),
            sample(System::Althing, false, 1000, 999),
            sample(System::Althing, true, 899, 899),
        ];
        let report = Report::new(setting(), &samples);
        assert_eq!(report.lines.len(), 2);
        assert_eq!(report.lines[1].all_read.missing_events, 2);
        assert_eq!(report.goals.iter().filter(|goal| goal.reached).count(), 0);
        assert!(Report::new(setting(), &samples[..2]).goals.is_empty());
    }
}
