//! Evaluates the runs: the tenants beside a noisy one, and what many tenants cost. Pure.

use std::time::Duration;

use comfy_table::Table;
use serde::Serialize;

use super::super::load::latency::Latency;
use super::super::report::{Goal, Place, list, median, table};

/// How many times its limits the noisy tenant asks for, in the order of the phases. It is silent in the first one, with
/// which the others are compared.
pub const PHASES: [u32; 3] = [0, 1, 10];
/// Goal: the others' p99 grows by less than this factor in the last phase.
const P99_RATIO_MAX: f64 = 1.5;
/// A put takes some milliseconds. One that takes longer than this has waited for its turn at the limit.
const DELAYED: Duration = Duration::from_millis(100);

/// What the noisy tenant asks for, in words.
pub(super) fn asked(times: u32) -> String {
    match times {
        0 => "nothing".to_owned(),
        1 => "its limits".to_owned(),
        times => format!("{times} times its limits"),
    }
}

/// Answers to the noisy tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Noise {
    /// Puts that were done at once.
    prompt: usize,
    /// Puts that were done after a wait.
    delayed: usize,
    refused: usize,
}

impl Noise {
    /// Counts the answer to a put, which took so long.
    pub(super) fn count(&mut self, took: Duration, refused: bool) {
        let counter = if refused {
            &mut self.refused
        } else if took > DELAYED {
            &mut self.delayed
        } else {
            &mut self.prompt
        };
        *counter += 1;
    }
}

/// One phase in one round.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Sample {
    /// How many times its limits the noisy tenant asks for.
    pub(super) times: u32,
    /// Length in seconds.
    pub(super) seconds: f64,
    /// Latency of the other tenants' puts.
    pub(super) quiet: Latency,
    pub(super) noise: Noise,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of tenants that keep within their limits.
    pub quiet: usize,
    /// Puts per second of each of them.
    pub rate: u32,
    /// Requests per second that each tenant may make at each member.
    pub limit: u32,
    /// Number of rounds.
    pub rounds: usize,
    /// Length of each phase in seconds.
    pub seconds: f64,
    /// Number of tenants that share a cluster, or have a cluster each.
    pub tenants: usize,
    /// Number of these tenants that are the store of a kube-apiserver.
    pub apiservers: usize,
    /// Number of keys that each tenant has, beside those of its apiserver.
    pub keys: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// etcd's version.
    pub etcd: &'static str,
    /// kube-apiserver's version.
    pub kubernetes: &'static str,
}

/// Medians of one phase.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Phase {
    /// How many times its limits the noisy tenant asks for.
    pub times: u32,
    /// Latency of the other tenants' puts: median.
    pub p50_ms: f64,
    /// The same, divided by that of the first phase.
    pub p50_ratio: f64,
    /// Latency of the other tenants' puts: 99th percentile.
    pub p99_ms: f64,
    /// The same, divided by that of the first phase; smaller is better.
    pub p99_ratio: f64,
    /// The 99th percentile in each round.
    pub rounds: Vec<f64>,
    /// Puts of the noisy tenant that were done at once, per second.
    pub prompt_per_second: f64,
    /// Puts of the noisy tenant that were done after a wait, per second.
    pub delayed_per_second: f64,
    /// Puts of the noisy tenant that were refused, per second.
    pub refused_per_second: f64,
}

impl Phase {
    fn of(times: u32, samples: &[Sample]) -> Option<Self> {
        let samples: Vec<&Sample> = samples.iter().filter(|sample| sample.times == times).collect();
        let middle = |of: &dyn Fn(&Sample) -> f64| median(samples.iter().map(|sample| of(sample)).collect());
        Some(Self {
            times,
            p50_ms: middle(&|sample| sample.quiet.p50_ms)?,
            p50_ratio: 1.0,
            p99_ms: middle(&|sample| sample.quiet.p99_ms)?,
            p99_ratio: 1.0,
            rounds: samples.iter().map(|sample| sample.quiet.p99_ms).collect(),
            prompt_per_second: middle(&|sample| sample.noise.prompt as f64 / sample.seconds)?,
            delayed_per_second: middle(&|sample| sample.noise.delayed as f64 / sample.seconds)?,
            refused_per_second: middle(&|sample| sample.noise.refused as f64 / sample.seconds)?,
        })
    }
}

/// A kube-apiserver that has its state with one tenant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Apiserver {
    /// Number of objects that it wrote before the measurement.
    pub written: usize,
    /// Number of objects that it listed after the measurement.
    pub listed: usize,
}

/// What it takes to host the tenants, while only apiservers send requests.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Hosted {
    /// Name of the system.
    pub system: &'static str,
    /// Number of clusters.
    pub clusters: usize,
    /// Number of processes, one for each member. Those of apiservers do not count, here and below.
    pub processes: usize,
    /// Memory of all processes in MiB. What several share counts once.
    pub memory_mib: f64,
    /// Processor time of all processes in percent of one core.
    pub cpu_percent: f64,
    /// Number of data directories. In Kubernetes each is a volume.
    pub data_folders: usize,
    /// What they take on the disk in MiB.
    pub disk_mib: f64,
    /// The apiservers that ran meanwhile.
    pub apiservers: Vec<Apiserver>,
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// The tenants beside a noisy one.
    pub phases: Vec<Phase>,
    /// Many tenants, one line per system.
    pub hosted: Vec<Hosted>,
    /// Goals and whether they are reached.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, samples: &[Sample], hosted: Vec<Hosted>) -> Self {
        let mut phases: Vec<Phase> = PHASES.iter().filter_map(|&times| Phase::of(times, samples)).collect();
        if let Some((p50, p99)) = phases.first().map(|silent| (silent.p50_ms, silent.p99_ms)) {
            for phase in &mut phases {
                (phase.p50_ratio, phase.p99_ratio) = (phase.p50_ms / p50, phase.p99_ms / p99);
            }
        }
        let goal = |noisy: &Phase| Goal {
            what: "a tenant at ten times its limits raises the others' p99 by less than 1.5x",
            reached: noisy.p99_ratio < P99_RATIO_MAX,
        };
        let apiservers: Vec<Apiserver> = hosted.iter().flat_map(|hosted| hosted.apiservers.clone()).collect();
        let answered = Goal {
            what: "each kube-apiserver answers, and has all objects that it wrote",
            reached: apiservers.iter().all(|apiserver| apiserver.listed == apiserver.written),
        };
        let answered = (!apiservers.is_empty()).then_some(answered);
        Self {
            goals: phases.last().map(goal).into_iter().chain(answered).collect(),
            setting,
            phases,
            hosted,
        }
    }

    /// The tenants beside a noisy one, a row per phase.
    pub fn neighbours(&self) -> Table {
        let header = [
            "the noisy tenant asks for",
            "others' p50 ms",
            "",
            "p99 ms",
            "",
            "by round",
            "its puts/s at once",
            "after a wait",
            "refused",
        ];
        let mut table = table(header, 1..9);
        for phase in &self.phases {
            table.add_row([
                asked(phase.times),
                format!("{:.2}", phase.p50_ms),
                format!("{:.2}x", phase.p50_ratio),
                format!("{:.2}", phase.p99_ms),
                format!("{:.2}x", phase.p99_ratio),
                list(&phase.rounds, 1),
                format!("{:.0}", phase.prompt_per_second),
                format!("{:.0}", phase.delayed_per_second),
                format!("{:.0}", phase.refused_per_second),
            ]);
        }
        table
    }

    /// What many tenants cost, a row per system.
    pub fn hosting(&self) -> Table {
        let header = [
            "system",
            "clusters",
            "processes",
            "memory MiB",
            "% of one core",
            "data directories",
            "on disk MiB",
            "objects of each apiserver",
            "listed again",
        ];
        let mut table = table(header, 1..9);
        for hosted in &self.hosted {
            let objects = |of: fn(&Apiserver) -> usize| {
                let numbers: Vec<String> = hosted.apiservers.iter().map(|one| of(one).to_string()).collect();
                numbers.join(" ")
            };
            table.add_row([
                hosted.system.to_owned(),
                hosted.clusters.to_string(),
                hosted.processes.to_string(),
                format!("{:.0}", hosted.memory_mib),
                format!("{:.1}", hosted.cpu_percent),
                hosted.data_folders.to_string(),
                format!("{:.0}", hosted.disk_mib),
                objects(|apiserver| apiserver.written),
                objects(|apiserver| apiserver.listed),
            ]);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::System;
    use crate::report::tests::{place, rows};

    fn sample(times: u32, p99_ms: f64) -> Sample {
        let mut noise = Noise::default();
        for (took, refused) in [(5, false), (800, false), (900, true), (1, true)] {
            for _ in 0..times {
                noise.count(Duration::from_millis(took), refused);
            }
        }
        Sample {
            times,
            seconds: 0.5,
            quiet: Latency {
                count: 100,
                p50_ms: 1.0,
                p99_ms,
                slowest_ms: 50.0,
            },
            noise,
        }
    }

    fn report(samples: &[Sample]) -> Report {
        report_with(samples, 300)
    }

    /// A report in which each apiserver lists so many of its 300 objects.
    fn report_with(samples: &[Sample], listed: usize) -> Report {
        let setting = Setting {
            place: place(),
            quiet: 3,
            rate: 50,
            limit: 100,
            rounds: 1,
            seconds: 0.5,
            tenants: 20,
            apiservers: 2,
            keys: 1_000,
            value_bytes: 256,
            etcd: "3.7.3",
            kubernetes: "1.36.3",
        };
        let hosted = |system: System, clusters: usize, memory_mib| Hosted {
            system: system.name(),
            clusters,
            processes: 3 * clusters,
            memory_mib,
            cpu_percent: 1.3,
            data_folders: 3 * clusters,
            disk_mib: 192.4,
            apiservers: vec![Apiserver { written: 300, listed }; 2],
        };
        let hosted = vec![hosted(System::Etcd, 20, 2_000.0), hosted(System::Althing, 1, 300.0)];
        Report::new(setting, samples, hosted)
    }

    #[test]
    fn each_phase_is_compared_with_the_silent_one() {
        let report = report(&[sample(0, 4.0), sample(1, 4.0), sample(10, 5.0)]);
        assert_eq!(
            rows(&report.neighbours()),
            [
                "nothing|1.00|1.00x|4.00|1.00x|4.0|0|0|0",
                "its limits|1.00|1.00x|4.00|1.00x|4.0|2|2|4",
                "10 times its limits|1.00|1.00x|5.00|1.25x|5.0|20|20|40",
            ]
        );
        assert!(report.goals.iter().all(|goal| goal.reached) && report.goals.len() == 2);
    }

    #[test]
    fn the_goal_is_missed_if_most_rounds_miss_it() {
        let rounds = [0, 1, 10].map(|times| [4.0, 9.0, 4.0].map(|p99| sample(times, p99)));
        assert!(report(&rounds.concat()).goals[0].reached);
        let rounds = [(0, [4.0, 4.0, 9.0]), (10, [6.0, 4.0, 6.0])];
        let rounds = rounds.map(|(times, all)| all.map(|p99| sample(times, p99)));
        assert!(!report(&rounds.concat()).goals[0].reached);
    }

    #[test]
    fn both_ways_to_host_tenants_are_side_by_side() {
        assert_eq!(
            rows(&report(&[]).hosting()),
            [
                "etcd|20|60|2000|1.3|60|192|300 300|300 300",
                "Althing|1|3|300|1.3|3|192|300 300|300 300"
            ]
        );
    }

    #[test]
    fn an_apiserver_that_has_lost_an_object_misses_the_goal() {
        let reached = |listed| report_with(&[], listed).goals[0].reached;
        assert!(reached(300) && !reached(299));
    }
}
