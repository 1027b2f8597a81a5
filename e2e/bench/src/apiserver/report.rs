//! Compares the phases with both systems as the store. Pure.

use std::mem;
use std::time::Duration;

use comfy_table::Table;
use serde::Serialize;

use super::super::load::latency::Latency;
use super::super::report::{Goal, Place, System, list, median, table, times};

/// Runs vary: throughputs that differ by less than this part count as equal.
const EQUAL: f64 = 0.05;

/// What the clients do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Create,
    List,
    Pages,
    Watch,
    Delete,
}

impl Phase {
    /// All phases in their order.
    pub(super) const ALL: [Self; 5] = [Self::Create, Self::List, Self::Pages, Self::Watch, Self::Delete];

    /// Name in tables.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::List => "list at once",
            Self::Pages => "list in pages",
            Self::Watch => "watch from the beginning",
            Self::Delete => "delete",
        }
    }
}

/// What the clients saw of a phase.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Work {
    /// Number of objects that were created, received or deleted.
    pub(super) objects: usize,
    /// Time that it took.
    pub(super) seconds: f64,
    /// Latency of the requests. That of a watch ends with the last object.
    pub(super) requests: Latency,
    /// Time from the beginning of a change until a watch had its event.
    pub(super) events: Option<Latency>,
}

impl Work {
    /// Requests that followed each other. What the client did between them does not count.
    pub(super) fn one_by_one(objects: usize, took: &[Duration]) -> Self {
        Self {
            objects,
            seconds: took.iter().sum::<Duration>().as_secs_f64(),
            requests: Latency::of(took.iter().copied()),
            events: None,
        }
    }
}

/// One phase in one run.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Sample {
    pub(super) phase: Phase,
    /// The system that is the store.
    pub(super) system: System,
    pub(super) work: Work,
    /// Processor time of all members in seconds.
    pub(super) store_cpu: f64,
    /// Processor time of the apiserver in seconds.
    pub(super) apiserver_cpu: f64,
}

impl Sample {
    fn objects_per_second(&self) -> f64 {
        self.work.objects as f64 / self.work.seconds
    }
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of objects.
    pub objects: usize,
    /// Size of the value that each object holds.
    pub bytes: usize,
    /// Number of clients that create and delete at the same time.
    pub clients: usize,
    /// How often all objects were listed, at once and in pages.
    pub lists: usize,
    /// Number of objects in a page.
    pub page: usize,
    /// Number of watches from the beginning.
    pub watches: usize,
    /// Runs with each system.
    pub rounds: usize,
    /// etcd's version.
    pub etcd: &'static str,
    /// kube-apiserver's version.
    pub kubernetes: &'static str,
}

/// Medians of a phase with one of the systems as the store.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// Name of the system.
    pub system: &'static str,
    /// Objects that were created, received or deleted per second.
    pub objects_per_second: f64,
    /// The same in each round.
    pub rounds: Vec<f64>,
    /// Latency of a request: median.
    pub p50_ms: f64,
    /// Latency of a request: 99th percentile.
    pub p99_ms: f64,
    /// Time from the beginning of a change until a watch had its event: median. `None`: nothing changed.
    pub event_p50_ms: Option<f64>,
    /// The same: 99th percentile.
    pub event_p99_ms: Option<f64>,
    /// Processor time of all members in seconds.
    pub store_cpu_seconds: f64,
    /// Processor time of the apiserver in seconds.
    pub apiserver_cpu_seconds: f64,
}

impl Figures {
    fn of(phase: Phase, system: System, samples: &[Sample]) -> Option<Self> {
        let samples: Vec<&Sample> = samples
            .iter()
            .filter(|sample| sample.phase == phase && sample.system == system)
            .collect();
        let middle = |of: fn(&Sample) -> Option<f64>| median(samples.iter().filter_map(|sample| of(sample)).collect());
        Some(Self {
            system: system.name(),
            objects_per_second: middle(|sample| Some(sample.objects_per_second()))?,
            rounds: samples.iter().map(|sample| sample.objects_per_second()).collect(),
            p50_ms: middle(|sample| Some(sample.work.requests.p50_ms))?,
            p99_ms: middle(|sample| Some(sample.work.requests.p99_ms))?,
            event_p50_ms: middle(|sample| sample.work.events.map(|events| events.p50_ms)),
            event_p99_ms: middle(|sample| sample.work.events.map(|events| events.p99_ms)),
            store_cpu_seconds: middle(|sample| Some(sample.store_cpu))?,
            apiserver_cpu_seconds: middle(|sample| Some(sample.apiserver_cpu))?,
        })
    }
}

/// Figures with Althing divided by those with etcd.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Ratios {
    /// Throughput; larger is better.
    pub objects_per_second: f64,
    /// Median latency; smaller is better, as in all that follow.
    pub p50: f64,
    /// 99th percentile of the latency.
    pub p99: f64,
    /// Median delay of events.
    pub event_p50: Option<f64>,
    /// 99th percentile of their delay.
    pub event_p99: Option<f64>,
    /// Processor time of the members.
    pub store_cpu: f64,
    /// Processor time of the apiserver.
    pub apiserver_cpu: f64,
}

impl Ratios {
    fn new(etcd: &Figures, althing: &Figures) -> Self {
        let ratio = |of: fn(&Figures) -> f64| of(althing) / of(etcd);
        let of_events = |of: fn(&Figures) -> Option<f64>| Some(of(althing)? / of(etcd)?);
        Self {
            objects_per_second: ratio(|figures| figures.objects_per_second),
            p50: ratio(|figures| figures.p50_ms),
            p99: ratio(|figures| figures.p99_ms),
            event_p50: of_events(|figures| figures.event_p50_ms),
            event_p99: of_events(|figures| figures.event_p99_ms),
            store_cpu: ratio(|figures| figures.store_cpu_seconds),
            apiserver_cpu: ratio(|figures| figures.apiserver_cpu_seconds),
        }
    }
}

/// One phase.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// What the clients do.
    pub phase: &'static str,
    /// The figures of each system.
    pub systems: Vec<Figures>,
    /// `None` if only one system was measured.
    pub ratios: Option<Ratios>,
}

impl Line {
    fn new(phase: Phase, samples: &[Sample]) -> Self {
        let [etcd, althing] = System::BOTH.map(|system| Figures::of(phase, system, samples));
        let both = etcd.as_ref().zip(althing.as_ref());
        Self {
            phase: phase.name(),
            ratios: both.map(|(etcd, althing)| Ratios::new(etcd, althing)),
            systems: [etcd, althing].into_iter().flatten().collect(),
        }
    }
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// One line per phase.
    pub lines: Vec<Line>,
    /// Goals and whether they are reached; empty if only one system was measured.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, samples: &[Sample]) -> Self {
        let lines = Phase::ALL.map(|phase| Line::new(phase, samples));
        let ratios = lines.iter().filter_map(|line| line.ratios.as_ref());
        let throughput: Vec<f64> = ratios.map(|ratios| ratios.objects_per_second).collect();
        let faster = throughput.iter().filter(|ratio| **ratio > 1.0 + EQUAL).count();
        let goals = vec![
            Goal {
                what: "at least as fast as with etcd in each phase, up to 5 %",
                reached: throughput.iter().all(|ratio| *ratio >= 1.0 - EQUAL),
            },
            Goal {
                what: "faster by more than 5 % in most phases",
                reached: faster * 2 > lines.len(),
            },
        ];
        Self {
            setting,
            goals: if throughput.is_empty() { Vec::new() } else { goals },
            lines: lines.into(),
        }
    }

    /// All phases: a row for each system, and one with the ratios.
    pub fn table(&self) -> Table {
        let header = [
            "phase",
            "store",
            "objects/s",
            "by round",
            "p50 ms",
            "p99 ms",
            "event after p50 ms",
            "p99 ms",
            "store CPU s",
            "apiserver CPU s",
        ];
        let mut table = table(header, 2..10);
        for line in &self.lines {
            let mut phase = line.phase;
            for figures in &line.systems {
                let ms = |value: f64| format!("{value:.1}");
                table.add_row([
                    mem::take(&mut phase).to_owned(),
                    figures.system.to_owned(),
                    format!("{:.0}", figures.objects_per_second),
                    list(&figures.rounds, 0),
                    ms(figures.p50_ms),
                    ms(figures.p99_ms),
                    figures.event_p50_ms.map(ms).unwrap_or_default(),
                    figures.event_p99_ms.map(ms).unwrap_or_default(),
                    format!("{:.2}", figures.store_cpu_seconds),
                    format!("{:.2}", figures.apiserver_cpu_seconds),
                ]);
            }
            if let Some(ratios) = &line.ratios {
                table.add_row([
                    String::new(),
                    "ratio".to_owned(),
                    times(ratios.objects_per_second),
                    String::new(),
                    times(ratios.p50),
                    times(ratios.p99),
                    ratios.event_p50.map(times).unwrap_or_default(),
                    ratios.event_p99.map(times).unwrap_or_default(),
                    times(ratios.store_cpu),
                    times(ratios.apiserver_cpu),
                ]);
            }
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{place, rows};

    fn sample(phase: Phase, system: System, seconds: u64) -> Sample {
        let took = [Duration::from_secs(seconds)];
        let mut work = Work::one_by_one(1_000, &took);
        if [Phase::Create, Phase::Delete].contains(&phase) {
            work.events = Some(Latency::of(took.map(|took| took * 2)));
        }
        Sample {
            phase,
            system,
            work,
            store_cpu: seconds as f64 / 4.0,
            apiserver_cpu: 0.0,
        }
    }

    /// A report in which each phase takes so many seconds with etcd and with Althing.
    fn report(seconds: [[u64; 2]; 5]) -> Report {
        let setting = Setting {
            place: place(),
            objects: 1_000,
            bytes: 4_096,
            clients: 32,
            lists: 10,
            page: 500,
            watches: 10,
            rounds: 1,
            etcd: "3.7.3",
            kubernetes: "1.36.3",
        };
        let phases = Phase::ALL.into_iter().zip(seconds);
        let samples = phases.flat_map(|(phase, [etcd, althing])| {
            [
                sample(phase, System::Etcd, etcd),
                sample(phase, System::Althing, althing),
            ]
        });
        Report::new(setting, &samples.collect::<Vec<_>>())
    }

    #[test]
    fn both_stores_are_side_by_side_in_each_phase() {
        let rows = rows(&report([[4, 2], [4, 4], [2, 1], [4, 2], [1, 1]]).table());
        assert_eq!(rows.len(), 15);
        assert_eq!(
            rows[..6],
            [
                "create|etcd|250|250|4000.0|4000.0|8000.0|8000.0|1.00|0.00",
                "|Althing|500|500|2000.0|2000.0|4000.0|4000.0|0.50|0.00",
                "|ratio|2.00x||0.50x|0.50x|0.50x|0.50x|0.50x|-",
                "list at once|etcd|250|250|4000.0|4000.0|||1.00|0.00",
                "|Althing|250|250|4000.0|4000.0|||1.00|0.00",
                "|ratio|1.00x||1.00x|1.00x|||1.00x|-",
            ]
        );
    }

    #[test]
    fn one_slower_phase_misses_the_first_goal_and_three_equal_ones_the_second() {
        let reached = |seconds| {
            let goals = report(seconds).goals;
            goals.iter().map(|goal| goal.reached).collect::<Vec<_>>()
        };
        assert_eq!(reached([[4, 2], [4, 4], [2, 1], [4, 2], [1, 1]]), [true, true]);
        assert_eq!(reached([[4, 2], [4, 5], [2, 1], [4, 2], [1, 1]]), [false, true]);
        assert_eq!(reached([[4, 2], [4, 4], [2, 2], [4, 2], [1, 1]]), [true, false]);
    }

    #[test]
    fn a_single_store_has_neither_ratios_nor_goals() {
        let samples = Phase::ALL.map(|phase| sample(phase, System::Althing, 1));
        let report = Report::new(report([[1, 1]; 5]).setting, &samples);
        assert!(report.goals.is_empty());
        assert_eq!(report.table().row_iter().count(), 5);
    }
}
