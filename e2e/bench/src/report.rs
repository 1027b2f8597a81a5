//! Turns runs into a comparison: medians over rounds, ratios, goals. Pure.

use std::fmt;
use std::ops::Range;

use comfy_table::{CellAlignment, Row, Table, presets::UTF8_NO_BORDERS};
use serde::Serialize;

use super::beside::Kept;
use super::plan::{Case, Kind};
use super::tool::Run;

pub use althing_harness::system::System;

/// One run against one system, with what its members used.
#[derive(Clone, PartialEq, Debug)]
pub struct Sample {
    /// The case.
    pub case: Case,
    /// The system.
    pub system: System,
    /// The results of `benchmark`.
    pub run: Run,
    /// Number of requests.
    pub requests: u64,
    /// Processor time of all members in seconds.
    pub cpu: f64,
    /// Resident memory of each member after the run, in bytes.
    pub rss: Vec<u64>,
}

/// Medians of one system in one case.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// Requests per second.
    pub requests_per_second: f64,
    /// Median latency in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile of the latency in milliseconds.
    pub p99_ms: f64,
    /// Processor time of all members per request, in microseconds.
    pub server_cpu_us_per_request: f64,
    /// Resident memory of each member in MiB, the largest first.
    pub rss_mib: Vec<f64>,
    /// Requests per second in each round, which shows how much the results vary.
    pub rounds: Vec<f64>,
}

/// Both systems in one case.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// [`Kind::name`].
    pub case: &'static str,
    /// Number of concurrent requests.
    pub clients: usize,
    /// etcd's figures.
    pub etcd: Figures,
    /// Althing's figures.
    pub althing: Figures,
    /// Althing's throughput divided by etcd's; larger is better.
    pub throughput_ratio: f64,
    /// Althing's median latency divided by etcd's; smaller is better.
    pub p50_ratio: f64,
    /// Althing's processor time per request divided by etcd's; smaller is better.
    pub cpu_ratio: f64,
    /// Goals and whether they are reached; empty for cases without goals.
    pub goals: Vec<Goal>,
}

/// A goal of the design.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Goal {
    /// The goal, in words.
    pub what: &'static str,
    /// Whether it is reached.
    pub reached: bool,
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.reached { "✓" } else { "✗" }, self.what)
    }
}

/// Where members were measured. The settings of most benchmarks have this.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Place {
    /// Number of processors, shared by all members and the load generator.
    pub cores: usize,
    /// Type of the filesystem with the members' data.
    pub filesystem: String,
    /// Number of members of each cluster.
    pub members: usize,
    /// Althing's version.
    pub althing: &'static str,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// Number of shards of our keyspace; etcd has one.
    pub shards: u32,
    /// Whether clients and members of both systems speak TLS.
    pub tls: bool,
    /// Number of rounds. In each round every case runs against both systems.
    pub rounds: usize,
    /// Planned length of a run in seconds.
    pub seconds: f64,
    /// Size of a key in bytes.
    pub key_bytes: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// What clients kept at both systems meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beside: Option<Kept>,
    /// etcd's version.
    pub etcd: &'static str,
}

/// The whole comparison.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// One line per case.
    pub lines: Vec<Line>,
}

impl Report {
    /// Evaluates the samples. Cases without samples of both systems are left out.
    pub fn new(setting: Setting, cases: &[Case], samples: &[Sample]) -> Self {
        let lines = cases
            .iter()
            .filter_map(|&case| line(case, setting.shards, samples))
            .collect();
        Self { setting, lines }
    }
}

fn line(case: Case, shards: u32, samples: &[Sample]) -> Option<Line> {
    let of = |system| {
        figures(
            samples
                .iter()
                .filter(|sample| sample.case == case && sample.system == system),
        )
    };
    let (etcd, althing) = (of(System::Etcd)?, of(System::Althing)?);
    let throughput_ratio = althing.requests_per_second / etcd.requests_per_second;
    let p50_ratio = althing.p50_ms / etcd.p50_ms;
    let cpu_ratio = althing.server_cpu_us_per_request / etcd.server_cpu_us_per_request;
    Some(Line {
        goals: goals(case, shards, throughput_ratio, p50_ratio, cpu_ratio),
        case: case.kind.name(),
        clients: case.clients,
        etcd,
        althing,
        throughput_ratio,
        p50_ratio,
        cpu_ratio,
    })
}

/// The goals of docs/reference/benchmarks.md. Several shards have one for the throughput of many clients only.
fn goals(case: Case, shards: u32, throughput: f64, p50: f64, cpu: f64) -> Vec<Goal> {
    let goal = |what, reached| Goal { what, reached };
    match (Kind::has_goals(case.kind), case.clients, shards) {
        (true, 1, 1) => vec![goal("p50 at most 0.5x", p50 <= 0.5)],
        (false, _, _) | (true, 1, _) => Vec::new(),
        (true, _, 1) => vec![
            goal("throughput at least 2.5x", throughput >= 2.5),
            goal("server CPU per request at most 0.3x", cpu <= 0.3),
        ],
        (true, _, _) => vec![goal("throughput at least 2x", throughput >= 2.0)],
    }
}

fn figures<'a>(samples: impl Iterator<Item = &'a Sample> + Clone) -> Option<Figures> {
    let middle = |of: fn(&Sample) -> f64| median(samples.clone().map(of).collect());
    let last = samples.clone().last()?;
    Some(Figures {
        requests_per_second: middle(|sample| sample.run.rate)?,
        p50_ms: middle(|sample| sample.run.p50 * 1e3)?,
        p99_ms: middle(|sample| sample.run.p99 * 1e3)?,
        server_cpu_us_per_request: middle(|sample| sample.cpu * 1e6 / sample.requests as f64)?,
        rss_mib: rss_mib(&last.rss),
        rounds: samples.map(|sample| sample.run.rate).collect(),
    })
}

/// The middle value, or the mean of the two middle values; `None` without values.
pub(super) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    if values.len() % 2 == 1 {
        return Some(upper);
    }
    Some((values[values.len() / 2 - 1] + upper) / 2.0)
}

/// So many bytes in MiB.
pub(super) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// The memory of each member in MiB, the largest first.
pub(super) fn rss_mib(rss: &[u64]) -> Vec<f64> {
    let mut members: Vec<f64> = rss.iter().copied().map(mib).collect();
    members.sort_by(|left, right| right.total_cmp(left));
    members
}

/// Values in one cell of a table, each with so many digits after the point.
pub fn list(values: &[f64], digits: usize) -> String {
    let texts: Vec<String> = values.iter().map(|value| format!("{value:.digits$}")).collect();
    texts.join(" ")
}

/// An empty table. The columns in `numbers` are aligned to the right.
pub fn table(header: impl Into<Row>, numbers: Range<usize>) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_NO_BORDERS).set_header(header);
    for column in numbers {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

/// A ratio as text. There is none to 0, which a latency or a processor time can be.
pub fn times(ratio: f64) -> String {
    if ratio.is_finite() {
        format!("{ratio:.2}x")
    } else {
        "-".to_owned()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::plan::VALUE_BYTES;
    use super::*;
    use crate::usage::Thread;

    pub(crate) fn thread(name: &str, cpu: f64, sleeps: u64) -> Thread {
        let name = name.to_owned();
        Thread { name, cpu, sleeps }
    }

    pub(crate) const CASE: Case = Case {
        kind: Kind::Put,
        clients: 1000,
        value_bytes: VALUE_BYTES,
    };

    pub(crate) fn place() -> Place {
        Place {
            cores: 2,
            filesystem: "ext4".to_owned(),
            members: 3,
            althing: "0.1.0",
        }
    }

    /// The rows of a table, with `|` between cells.
    pub(crate) fn rows(table: &Table) -> Vec<String> {
        let cells = |row: &Row| row.cell_iter().map(|cell| cell.content()).collect::<Vec<_>>();
        table.row_iter().map(|row| cells(row).join("|")).collect()
    }

    pub(crate) fn setting() -> Setting {
        Setting {
            place: place(),
            shards: 1,
            tls: false,
            rounds: 3,
            seconds: 3.0,
            key_bytes: 32,
            value_bytes: VALUE_BYTES,
            beside: None,
            etcd: "3.7.3",
        }
    }

    pub(crate) fn sample(system: System, rate: f64, cpu: f64) -> Sample {
        Sample {
            case: CASE,
            system,
            run: Run {
                rate,
                p50: 1.0 / rate,
                p99: 3.0 / rate,
            },
            requests: 1000,
            cpu,
            rss: vec![1 << 20, 3 << 20, 2 << 20],
        }
    }

    #[test]
    fn one_wild_round_does_not_move_the_median() {
        assert_eq!(median(vec![3.0, 1.0, 1000.0]), Some(3.0));
        assert_eq!(median(vec![4.0, 2.0]), Some(3.0));
        assert_eq!(median(Vec::new()), None);
    }

    #[test]
    fn ratios_are_ours_by_etcds_and_goals_follow_from_them() {
        let samples = [
            sample(System::Etcd, 1000.0, 0.4),
            sample(System::Althing, 2500.0, 0.3),
            sample(System::Etcd, 1000.0, 0.4),
            sample(System::Althing, 2500.0, 0.3),
        ];
        let report = Report::new(setting(), &[CASE], &samples);
        let line = &report.lines[0];
        assert!((line.throughput_ratio - 2.5).abs() < 1e-9);
        assert!((line.p50_ratio - 0.4).abs() < 1e-9);
        assert!((line.cpu_ratio - 0.75).abs() < 1e-9);
        assert!((line.etcd.server_cpu_us_per_request - 400.0).abs() < 1e-9);
        assert_eq!(line.althing.rss_mib, [3.0, 2.0, 1.0]);
        let reached: Vec<bool> = line.goals.iter().map(|goal| goal.reached).collect();
        assert_eq!(reached, [true, false]);
    }

    #[test]
    fn twice_the_throughput_is_enough_for_several_shards_only() {
        let reached = |shards| goals(CASE, shards, 2.2, 0.4, 0.4).iter().all(|goal| goal.reached);
        assert_eq!([1, 4].map(reached), [false, true]);
    }

    #[test]
    fn a_case_that_only_one_system_ran_is_left_out() {
        let report = Report::new(setting(), &[CASE], &[sample(System::Etcd, 1000.0, 0.4)]);
        assert!(report.lines.is_empty());
    }
}
