//! Evaluates what the operator used and did. Pure.

use std::collections::BTreeMap;

use comfy_table::Table;
use serde::{Deserialize, Serialize};

use super::super::report::{mib, table};

/// Kinds of requests that are listed: the rest is rare.
const LISTED: usize = 8;

/// What the operator has used and done since its start.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Sample {
    /// The time, in seconds.
    pub(super) at: f64,
    /// Processor time in seconds.
    pub(super) cpu: f64,
    /// Resident memory in bytes.
    pub(super) rss: u64,
    /// How long reconciliations of clusters took, by upper bounds in seconds.
    pub(super) reconciliations: Vec<(f64, f64)>,
    /// Its requests to the apiserver, by verb and resource.
    pub(super) requests: BTreeMap<String, u64>,
}

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Number of processors, shared by the operator, the apiserver with its store, and the stand-ins.
    pub cores: usize,
    /// Number of clusters.
    pub clusters: u32,
    /// Number of members of each.
    pub members: u32,
    /// kube-apiserver's version.
    pub kubernetes: &'static str,
    /// Althing's version.
    pub althing: &'static str,
}

/// What the operator used and did in a part of the run.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// What happened in it.
    pub phase: &'static str,
    /// Its length.
    pub seconds: f64,
    /// Processor time in seconds.
    pub cpu_seconds: f64,
    /// The same as a part of one processor.
    pub cpu_percent: f64,
    /// Resident memory at its end.
    pub rss_mib: f64,
    /// Number of reconciliations of clusters.
    pub reconciliations: f64,
    /// How long they took: median. The operator's metrics have few buckets, so this is an estimate. `None`: there were none.
    pub p50_ms: Option<f64>,
    /// The same: 99th percentile.
    pub p99_ms: Option<f64>,
    /// Requests to the apiserver.
    pub requests_per_minute: f64,
    /// The most frequent ones per minute, by verb and resource.
    pub frequent: Vec<(String, f64)>,
}

impl Figures {
    /// What happened between two samples.
    pub(super) fn new(phase: &'static str, before: &Sample, after: &Sample) -> Self {
        let seconds = after.at - before.at;
        let cpu_seconds = after.cpu - before.cpu;
        let earlier = |bound: f64| before.reconciliations.iter().find(|bucket| bucket.0 == bound);
        let took: Vec<(f64, f64)> = after
            .reconciliations
            .iter()
            .map(|&(bound, count)| (bound, count - earlier(bound).map_or(0.0, |bucket| bucket.1)))
            .collect();
        let per_minute = |count: u64| count as f64 * 60.0 / seconds;
        let requests = after.requests.iter().map(|(kind, count)| {
            let before = before.requests.get(kind).copied().unwrap_or_default();
            (kind.clone(), per_minute(count.saturating_sub(before)))
        });
        let mut requests: Vec<(String, f64)> = requests.filter(|(_, rate)| *rate > 0.0).collect();
        requests.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        let requests_per_minute: f64 = requests.iter().map(|(_, rate)| rate).sum();
        requests.truncate(LISTED);
        Self {
            phase,
            seconds,
            cpu_seconds,
            cpu_percent: cpu_seconds * 100.0 / seconds,
            rss_mib: mib(after.rss),
            reconciliations: took.last().map_or(0.0, |bucket| bucket.1),
            p50_ms: quantile(&took, 0.5).map(|seconds| seconds * 1e3),
            p99_ms: quantile(&took, 0.99).map(|seconds| seconds * 1e3),
            requests_per_minute,
            frequent: requests,
        }
    }
}

/// The value below which this part of all values is, as Prometheus estimates it: values are spread evenly in their bucket,
/// and those above the last bound count as that bound. `None` without values.
fn quantile(buckets: &[(f64, f64)], part: f64) -> Option<f64> {
    let wanted = buckets.last().map(|bucket| bucket.1).filter(|all| *all > 0.0)? * part;
    let (mut from, mut below) = (0.0, 0.0);
    for &(to, count) in buckets {
        if count >= wanted {
            let inside = (wanted - below) / (count - below).max(1.0);
            return Some(if to.is_finite() {
                from + (to - from) * inside
            } else {
                from
            });
        }
        (from, below) = (to, count);
    }
    None
}

/// A line of the apiserver's audit log.
#[derive(Deserialize)]
struct AuditEvent {
    verb: String,
    #[serde(rename = "objectRef")]
    object: Option<ObjectReference>,
}

#[derive(Deserialize)]
struct ObjectReference {
    #[serde(default)]
    resource: String,
    #[serde(default)]
    subresource: String,
}

/// The kind of request that a line of the audit log is about, such as `patch raftclusters/status`.
pub(super) fn request(line: &str) -> Option<String> {
    let AuditEvent { verb, object } = serde_json::from_str(line).ok()?;
    Some(match object {
        Some(object) if object.subresource.is_empty() => format!("{verb} {}", object.resource),
        Some(object) => format!("{verb} {}/{}", object.resource, object.subresource),
        None => format!("{verb} no object"),
    })
}

/// The whole report.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Where and how the figures were measured.
    pub setting: Setting,
    /// Time from the first cluster's declaration until all of them were Ready.
    pub ready_seconds: f64,
    /// The parts of the run.
    pub phases: Vec<Figures>,
}

impl Report {
    /// A row for each part of the run.
    pub fn table(&self) -> Table {
        let header = [
            "the operator while",
            "for s",
            "CPU s",
            "% of one core",
            "RSS MiB",
            "reconciliations",
            "p50 ms",
            "p99 ms",
            "API requests/min",
        ];
        let mut table = table(header, 1..9);
        let ms = |value: Option<f64>| value.map(|value| format!("{value:.1}")).unwrap_or_default();
        for figures in &self.phases {
            table.add_row([
                figures.phase.to_owned(),
                format!("{:.0}", figures.seconds),
                format!("{:.1}", figures.cpu_seconds),
                format!("{:.1}", figures.cpu_percent),
                format!("{:.0}", figures.rss_mib),
                format!("{:.0}", figures.reconciliations),
                ms(figures.p50_ms),
                ms(figures.p99_ms),
                format!("{:.0}", figures.requests_per_minute),
            ]);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_in_the_bucket_that_reaches_it() {
        let buckets = [(0.1, 50.0), (0.5, 90.0), (1.0, 100.0), (f64::INFINITY, 100.0)];
        for (part, expected) in [(0.25, 0.05), (0.5, 0.1), (0.7, 0.3), (0.95, 0.75), (1.0, 1.0)] {
            let found = quantile(&buckets, part).unwrap();
            assert!((found - expected).abs() < 1e-9, "{part}: {found}");
        }
        assert_eq!(quantile(&[(0.1, 0.0), (f64::INFINITY, 4.0)], 0.5), Some(0.1));
        assert_eq!(quantile(&[(0.1, 0.0)], 0.5), None);
        assert_eq!(quantile(&[], 0.5), None);
    }

    #[test]
    fn a_phase_has_what_was_used_and_done_in_it() {
        let sample = |at: f64, cpu: f64, slow: f64, requests: &[(&str, u64)]| Sample {
            at,
            cpu,
            rss: 3 << 20,
            reconciliations: vec![(0.1, 10.0), (f64::INFINITY, 10.0 + slow)],
            requests: requests.iter().map(|&(kind, count)| (kind.to_owned(), count)).collect(),
        };
        let before = sample(100.0, 1.0, 0.0, &[("get pods", 5)]);
        let after = sample(220.0, 4.0, 6.0, &[("get pods", 7), ("update leases", 60)]);
        let figures = Figures::new("idle", &before, &after);
        assert_eq!(
            (figures.seconds, figures.cpu_seconds, figures.cpu_percent),
            (120.0, 3.0, 2.5)
        );
        assert_eq!((figures.reconciliations, figures.p99_ms), (6.0, Some(100.0)));
        assert_eq!((figures.rss_mib, figures.requests_per_minute), (3.0, 31.0));
        assert_eq!(figures.frequent[0], ("update leases".to_owned(), 30.0));
    }

    #[test]
    fn requests_are_named_by_verb_and_resource() {
        let of = |object: &str| request(&format!(r#"{{"kind":"Event","verb":"patch"{object}}}"#)).unwrap();
        assert_eq!(of(r#","objectRef":{"resource":"pods","name":"x"}"#), "patch pods");
        let status = r#","objectRef":{"resource":"raftclusters","subresource":"status"}"#;
        assert_eq!(of(status), "patch raftclusters/status");
        assert_eq!(of(""), "patch no object");
        assert_eq!(request("{\"ver"), None, "it is being written");
    }
}
