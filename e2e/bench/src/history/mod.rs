//! The figures of each release, so that a slow-down over several of them is seen. Pure.

pub mod chart;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::instructions::report::Recorded;

/// The file with the figures of all releases.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct History {
    /// The oldest first.
    pub releases: Vec<Release>,
}

/// The figures of one release.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Release {
    /// Its version.
    pub version: String,
    /// The day on which the figures were added, such as 2026-11-26.
    pub date: String,
    /// Althing's figures divided by etcd's.
    pub etcd: Vec<Ratios>,
    /// The instructions of each kind of fixed work. Empty if they were not recorded.
    pub instructions: BTreeMap<String, u64>,
}

/// A case of the comparison with etcd. `None`: etcd's figure was 0.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ratios {
    /// Name of the case.
    pub case: String,
    /// Number of concurrent requests.
    pub clients: usize,
    /// Requests per second; more is better.
    pub throughput_ratio: Option<f64>,
    /// Median latency; less is better.
    pub p50_ratio: Option<f64>,
    /// Processor time per request; less is better.
    pub cpu_ratio: Option<f64>,
}

/// What is taken from `etcd.json`, which [`super::report::Report`] writes.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub struct Comparison {
    /// How it was measured.
    pub setting: Setting,
    /// Its cases.
    pub lines: Vec<Ratios>,
}

/// What is taken from the setting.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
pub struct Setting {
    /// Althing's version.
    pub althing: String,
}

impl Release {
    /// The figures of the version that was compared with etcd.
    pub fn new(date: String, comparison: Comparison, recorded: Option<Recorded>) -> Self {
        let works = recorded.map(|recorded| recorded.works).unwrap_or_default();
        Self {
            version: comparison.setting.althing,
            date,
            etcd: comparison.lines.into_iter().map(Ratios::rounded).collect(),
            instructions: works.into_iter().map(|work| (work.work, work.instructions)).collect(),
        }
    }
}

impl Ratios {
    /// With three digits after the point: more would differ from run to run.
    fn rounded(self) -> Self {
        let round = |ratio: Option<f64>| ratio.map(|ratio| (ratio * 1e3).round() / 1e3);
        Self {
            throughput_ratio: round(self.throughput_ratio),
            p50_ratio: round(self.p50_ratio),
            cpu_ratio: round(self.cpu_ratio),
            ..self
        }
    }
}

impl History {
    /// Adds a release. Its earlier figures are replaced.
    pub fn add(&mut self, release: Release) {
        let same = |other: &&mut Release| other.version == release.version;
        match self.releases.iter_mut().find(same) {
            Some(earlier) => *earlier = release,
            None => self.releases.push(release),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::instructions::report::Work;
    use super::super::report::tests::{CASE, sample, setting};
    use super::super::report::{Report, System};
    use super::*;

    /// A release with so many times etcd's throughput, and puts of so many instructions.
    pub(super) fn release(version: &str, times: f64, instructions: u64) -> Release {
        let samples = [
            sample(System::Etcd, 1_000.0, 0.4),
            sample(System::Althing, 1_000.0 * times, 0.1),
        ];
        // As the benchmark writes them.
        let report = serde_json::to_string(&Report::new(setting(), &[CASE], &samples)).unwrap();
        let mut comparison: Comparison = serde_json::from_str(&report).unwrap();
        comparison.setting.althing = version.to_owned();
        let put = Work {
            work: "put".to_owned(),
            instructions,
            functions: BTreeMap::new(),
        };
        let recorded = Recorded::new("rustc 1".to_owned(), vec![put], None);
        Release::new("2026-11-26".to_owned(), comparison, Some(recorded))
    }

    #[test]
    fn a_release_has_the_figures_that_the_benchmarks_have_written() {
        let release = release("0.2.0", 2.000_04, 100);
        let expected = Ratios {
            case: "put".to_owned(),
            clients: 1_000,
            throughput_ratio: Some(2.0),
            p50_ratio: Some(0.5),
            cpu_ratio: Some(0.25),
        };
        assert_eq!((release.version.as_str(), release.etcd), ("0.2.0", vec![expected]));
        assert_eq!(release.instructions, BTreeMap::from([("put".to_owned(), 100)]));
    }

    #[test]
    fn figures_of_the_same_version_are_replaced() {
        let mut history = History::default();
        for (version, instructions) in [("0.1.0", 100), ("0.2.0", 110), ("0.1.0", 105)] {
            history.add(release(version, 2.0, instructions));
        }
        let releases = history.releases.iter();
        let found: Vec<_> = releases
            .map(|release| (release.version.as_str(), release.instructions["put"]))
            .collect();
        assert_eq!(found, [("0.1.0", 105), ("0.2.0", 110)]);
    }
}
