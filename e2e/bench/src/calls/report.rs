//! The medians of each case, the worst ratio first.

use comfy_table::Table;
use serde::Serialize;

use super::Options;
use super::input::InputSize;
use crate::report::{Place, System, median, table};

/// One round, per call and in seconds.
pub(super) struct Sample {
    pub(super) case: &'static str,
    pub(super) size: InputSize,
    pub(super) system: System,
    pub(super) cpu: f64,
    pub(super) seconds: f64,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct CallFigures {
    case: &'static str,
    input: &'static str,
    cpu_ratio: f64,
    time_ratio: f64,
    /// Ours, of all members for one call.
    cpu_micros: f64,
    etcd_cpu_micros: f64,
}

/// The whole report.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    place: Place,
    seed: u64,
    rounds: usize,
    lines: Vec<CallFigures>,
}

fn lines(samples: &[Sample]) -> Vec<CallFigures> {
    let cases = samples.chunk_by(|one, next| (one.case, one.size) == (next.case, next.size));
    let mut lines = Vec::from_iter(cases.map(|rounds| {
        let of = |system, figure: fn(&Sample) -> f64| {
            let own = rounds.iter().filter(|sample| sample.system == system);
            median(own.map(figure).collect()).expect("invariant: each round has both systems")
        };
        let [cpu, etcd_cpu] = [System::Althing, System::Etcd].map(|system| of(system, |sample| sample.cpu));
        let [time, etcd_time] = [System::Althing, System::Etcd].map(|system| of(system, |sample| sample.seconds));
        CallFigures {
            case: rounds[0].case,
            input: rounds[0].size.name(),
            cpu_ratio: cpu / etcd_cpu,
            time_ratio: time / etcd_time,
            cpu_micros: cpu * 1e6,
            etcd_cpu_micros: etcd_cpu * 1e6,
        }
    }));
    lines.sort_by(|one, other| other.cpu_ratio.total_cmp(&one.cpu_ratio));
    lines
}

impl Report {
    pub(super) fn new(place: Place, options: &Options, samples: &[Sample]) -> Self {
        Self {
            place,
            seed: options.seed,
            rounds: options.rounds,
            lines: lines(samples),
        }
    }

    /// A row for each case and input.
    pub fn table(&self) -> Table {
        let mut table = table(
            ["call", "input", "CPU / etcd's", "time / etcd's", "CPU us", "etcd's"],
            2..6,
        );
        for line in &self.lines {
            table.add_row([
                line.case.to_owned(),
                line.input.to_owned(),
                format!("{:.2}", line.cpu_ratio),
                format!("{:.2}", line.time_ratio),
                format!("{:.0}", line.cpu_micros),
                format!("{:.0}", line.etcd_cpu_micros),
            ]);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_ratio_of_medians_comes_first() {
        let rounds = [("cheap", 1.0), ("cheap", 90.0), ("cheap", 2.0), ("dear", 8.0)].into_iter();
        let samples = rounds.flat_map(|(case, ours)| {
            [(System::Etcd, 4.0), (System::Althing, ours)].map(|(system, cpu)| Sample {
                case,
                size: InputSize::Small,
                system,
                cpu,
                seconds: 1.0,
            })
        });
        let ratios = lines(&Vec::from_iter(samples))
            .into_iter()
            .map(|line| (line.case, line.cpu_ratio));
        assert_eq!(Vec::from_iter(ratios), [("dear", 2.0), ("cheap", 0.5)]);
    }
}
