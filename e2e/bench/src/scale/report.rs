//! The figures of all runs. Pure.

use serde::Serialize;

use super::plan::{ClusterShape, Workload};
use crate::report::{Place, System, median};
use crate::tool::Run;

/// What all members have used.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MemberCosts {
    pub(super) cpu_seconds: f64,
    /// Raft messages, and RPC requests with their responses.
    pub(super) messages: f64,
    pub(super) syncs: f64,
}

pub(super) struct ScaleSample {
    pub(super) run: Run,
    pub(super) requests: u64,
    /// Of the threads that lived to the end of the run.
    pub(super) wakeups: u64,
    pub(super) before: MemberCosts,
    pub(super) after: MemberCosts,
}

/// The conditions of all runs.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ScaleSetting {
    #[serde(flatten)]
    pub(super) place: Place,
    pub(super) cores_per_member: Option<f64>,
    pub(super) clients_per_member: usize,
    pub(super) rate: Option<u32>,
    pub(super) at_holders: bool,
    pub(super) rounds: usize,
    pub(super) seconds: f64,
    pub(super) etcd: &'static str,
}

/// One workload on one cluster: medians of all rounds. Costs are those of all members for one request.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ScaleLine {
    pub(super) workload: Workload,
    pub(super) system: &'static str,
    pub(super) members: usize,
    pub(super) shards: u32,
    /// Requests per second in each round.
    rounds: Vec<f64>,
    pub(super) requests_per_second: f64,
    /// To the first cluster.
    pub(super) ratio: f64,
    p99_ms: f64,
    cpu_us: f64,
    wakeups: f64,
    /// etcd's metrics are not read.
    messages: Option<f64>,
    syncs: Option<f64>,
}

impl ScaleLine {
    pub(super) fn new(workload: Workload, shape: ClusterShape, samples: &[ScaleSample]) -> Self {
        let of =
            |figure: &dyn Fn(&ScaleSample) -> f64| median(samples.iter().map(figure).collect()).unwrap_or_default();
        let each = |cost: fn(MemberCosts) -> f64| {
            of(&|sample| (cost(sample.after) - cost(sample.before)) / sample.requests as f64)
        };
        let is_ours = shape.system == System::Althing;
        Self {
            workload,
            system: shape.system.name(),
            members: shape.members,
            shards: shape.shards,
            rounds: samples.iter().map(|sample| sample.run.rate).collect(),
            requests_per_second: of(&|sample| sample.run.rate),
            ratio: 1.0,
            p99_ms: of(&|sample| sample.run.p99 * 1e3),
            cpu_us: each(|costs| costs.cpu_seconds * 1e6),
            wakeups: of(&|sample| sample.wakeups as f64 / sample.requests as f64),
            messages: is_ours.then(|| each(|costs| costs.messages)),
            syncs: is_ours.then(|| each(|costs| costs.syncs)),
        }
    }
}

/// The content of `scale.json`.
#[derive(Debug, Serialize)]
pub struct ScaleReport {
    pub(super) setting: ScaleSetting,
    /// By workload.
    pub(super) lines: Vec<ScaleLine>,
}

impl ScaleReport {
    pub(super) fn new(setting: ScaleSetting, mut lines: Vec<ScaleLine>) -> Self {
        lines.sort_by_key(|line| line.workload);
        for lines in lines.chunk_by_mut(|one, other| one.workload == other.workload) {
            let first = lines[0].requests_per_second;
            for line in lines {
                line.ratio = line.requests_per_second / first;
            }
        }
        Self { setting, lines }
    }

    /// For the terminal.
    pub fn table(&self) -> comfy_table::Table {
        let header = [
            "workload",
            "system",
            "members",
            "shards",
            "requests/s",
            "ratio",
            "p99 ms",
            "CPU us",
            "wake-ups",
            "messages",
            "syncs",
        ];
        let mut table = crate::report::table(header, 2..header.len());
        let count = |count: Option<f64>| count.map(|count| format!("{count:.3}")).unwrap_or_default();
        for line in &self.lines {
            table.add_row([
                line.workload.name(),
                line.system.to_owned(),
                line.members.to_string(),
                line.shards.to_string(),
                format!("{:.0}", line.requests_per_second),
                format!("{:.2}", line.ratio),
                format!("{:.0}", line.p99_ms),
                format!("{:.0}", line.cpu_us),
                count(Some(line.wakeups)),
                count(line.messages),
                count(line.syncs),
            ]);
        }
        table
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::scale) fn report() -> ScaleReport {
        let line = |workload, shape: &str, rates: &[f64]| {
            let sample = |&rate| ScaleSample {
                run: Run {
                    rate,
                    p50: 0.0,
                    p99: 0.0,
                },
                requests: 10,
                wakeups: 0,
                before: MemberCosts {
                    syncs: 1.0,
                    ..MemberCosts::default()
                },
                after: MemberCosts {
                    syncs: 6.0,
                    ..MemberCosts::default()
                },
            };
            ScaleLine::new(
                workload,
                shape.parse().unwrap(),
                &rates.iter().map(sample).collect::<Vec<_>>(),
            )
        };
        let setting = ScaleSetting {
            place: crate::place("ext4".to_owned()),
            cores_per_member: Some(0.1),
            clients_per_member: 1,
            rate: None,
            at_holders: true,
            rounds: 3,
            seconds: 1.0,
            etcd: "3",
        };
        let lines = vec![
            line(Workload::Put, "3:1", &[900.0, 100.0, 50.0]),
            line(Workload::Get, "3:1", &[400.0]),
            line(Workload::Put, "9:9", &[250.0]),
            line(Workload::Get, "3:etcd", &[100.0]),
        ];
        ScaleReport::new(setting, lines)
    }

    #[test]
    fn medians_are_compared_with_the_first_cluster_of_the_same_workload() {
        let lines = report().lines;
        let figures: Vec<_> = lines.iter().map(|line| (line.ratio, line.syncs)).collect();
        assert_eq!(
            figures,
            [(1.0, Some(0.5)), (2.5, Some(0.5)), (1.0, Some(0.5)), (0.25, None)]
        );
    }
}
