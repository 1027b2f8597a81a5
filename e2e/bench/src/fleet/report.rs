//! Turns what the phases observed into figures, and the rounds into medians. Pure.

use std::collections::BTreeMap;

use comfy_table::Table;
use serde::Serialize;

use super::elections::Terms;
use super::plan::Options;
use super::protocol::Tally;
use crate::report::{Place, list, median, table, times};

pub(super) const LOST_WRITES: &str = "lost writes";

pub(super) type Figures = Vec<(&'static str, f64)>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Side {
    Althing,
    Before,
    Etcd,
}

impl Side {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Althing => "Althing",
            Self::Before => "before",
            Self::Etcd => "etcd",
        }
    }
}

/// One phase of one side. Costs are sums over all members.
#[derive(Default)]
pub(super) struct Observation {
    pub(super) seconds: f64,
    pub(super) cores: f64,
    pub(super) generator_cores: f64,
    pub(super) anonymous_mib: f64,
    pub(super) disk_mib: f64,
    pub(super) requests: Tally,
    pub(super) caches: Tally,
    /// Before and after; `None` for etcd.
    pub(super) terms: Option<(Terms, Terms)>,
}

impl Observation {
    pub(super) fn figures(&self) -> Figures {
        let mut figures = vec![
            ("seconds", self.seconds),
            ("cores", self.cores),
            ("generators' cores", self.generator_cores),
            ("anonymous memory, MiB", self.anonymous_mib),
            ("disk, MiB", self.disk_mib),
            ("small requests", self.requests.requests as f64),
            ("failed small requests", self.requests.failed as f64),
            ("p50, ms", self.requests.p50_ms),
            ("p99, ms", self.requests.p99_ms),
            ("ended watches", self.caches.ended_watches as f64),
            ("resumed watches", self.caches.resumed_watches as f64),
        ];
        if let Some((before, after)) = self.terms {
            let transfers = after.by_transfer - before.by_transfer;
            let elections = after.all.saturating_sub(before.all + transfers);
            figures.extend([
                ("elections", elections as f64),
                ("leadership transfers", transfers as f64),
            ]);
        }
        figures
    }

    pub(super) fn bulk_figures(&self) -> Figures {
        vec![
            (
                "p99, % of the duration",
                100.0 * self.requests.p99_ms / (self.seconds * 1e3),
            ),
            ("bulk requests", self.caches.requests as f64),
            ("failed bulk requests", self.caches.failed as f64),
        ]
    }

    pub(super) fn connection_figures(&self, few: &Self, added_connections: usize) -> Figures {
        let added_kib = (self.anonymous_mib - few.anonymous_mib) * 1024.0;
        vec![
            ("CPU, all against few", self.cores / few.cores),
            ("p99, all against few", self.requests.p99_ms / few.requests.p99_ms),
            ("memory of a connection, KiB", added_kib / added_connections as f64),
        ]
    }
}

/// The mean of the last sixth of the samples, divided by that of the sixth after the middle.
pub(super) fn second_half_growth(samples: &[f64]) -> f64 {
    let sixth = |from: usize| samples[from..][..samples.len() / 6].iter().sum::<f64>();
    sixth(samples.len() * 5 / 6) / sixth(samples.len() / 2)
}

#[derive(Debug, Serialize)]
pub(super) struct Setting {
    #[serde(flatten)]
    pub(super) place: Place,
    #[serde(flatten)]
    pub(super) options: Options,
    pub(super) etcd: &'static str,
}

#[derive(Debug, Default, Serialize)]
struct Series {
    median: f64,
    rounds: Vec<f64>,
}

#[derive(Debug, Serialize)]
struct Line {
    phase: &'static str,
    figure: &'static str,
    #[serde(flatten)]
    sides: BTreeMap<Side, Series>,
}

impl Line {
    fn cells(&self, sides: &[Side]) -> Vec<String> {
        let mut cells = vec![self.phase.to_owned(), self.figure.to_owned()];
        let median = |side: Side| self.sides.get(&side).map_or(f64::NAN, |series| series.median);
        for &side in sides {
            cells.push(
                self.sides
                    .get(&side)
                    .map_or_else(String::new, |Series { median, rounds }| {
                        let digits = if median.fract() == 0.0 || *median >= 100.0 {
                            0
                        } else {
                            2
                        };
                        format!("{median:.digits$} ({})", list(rounds, digits))
                    }),
            );
            cells.extend((side != Side::Althing).then(|| times(median(Side::Althing) / median(side))));
        }
        cells
    }
}

/// Each figure of each phase, by side and round.
#[derive(Debug, Serialize)]
pub struct Report {
    setting: Setting,
    lines: Vec<Line>,
}

impl Report {
    pub(super) fn new(setting: Setting) -> Self {
        Self {
            setting,
            lines: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, side: Side, phase: &'static str, figures: Figures) {
        for (figure, value) in figures {
            let known = self
                .lines
                .iter()
                .position(|line| (line.phase, line.figure) == (phase, figure));
            let at = known.unwrap_or_else(|| {
                self.lines.push(Line {
                    phase,
                    figure,
                    sides: BTreeMap::new(),
                });
                self.lines.len() - 1
            });
            let series = self.lines[at].sides.entry(side).or_default();
            series.rounds.push(value);
            series.median = median(series.rounds.clone()).unwrap_or_default();
        }
    }

    /// Whether any side lost an acknowledged write in any round.
    pub fn has_lost_writes(&self) -> bool {
        let lines = self.lines.iter().filter(|line| line.figure == LOST_WRITES);
        lines
            .flat_map(|line| line.sides.values())
            .flat_map(|series| &series.rounds)
            .any(|&lost| lost > 0.0)
    }

    /// Medians, with the rounds in parentheses.
    pub fn table(&self) -> Table {
        let mut sides = vec![Side::Althing, Side::Before, Side::Etcd];
        sides.retain(|side| self.lines.iter().any(|line| line.sides.contains_key(side)));
        let mut header = vec!["phase".to_owned(), "median (rounds)".to_owned()];
        for &side in &sides {
            header.push(side.name().to_owned());
            header.extend((side != Side::Althing).then(|| format!("Althing / {}", side.name())));
        }
        let numbers = 2..header.len();
        let mut table = table(header, numbers);
        table.add_rows(self.lines.iter().map(|line| line.cells(&sides)));
        table
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;
    use crate::report::tests::{place, rows};

    #[test]
    fn sides_are_compared_by_medians_which_hide_no_lost_write() {
        let defaults = Options::augment_args(Command::new("bench")).get_matches_from(["bench"]);
        let options = Options::from_arg_matches(&defaults).unwrap();
        let mut report = Report::new(Setting {
            place: place(),
            options,
            etcd: "3",
        });
        for (p99, lost) in [(9.0, 0.0), (1.0, 0.0), (2.0, 1.0)] {
            assert!(!report.has_lost_writes());
            report.add(Side::Althing, "all", vec![("p99", p99), (LOST_WRITES, lost)]);
            report.add(Side::Etcd, "all", vec![("p99", 8.0)]);
        }
        assert!(report.has_lost_writes());
        assert_eq!(
            rows(&report.table()),
            ["all|p99|2 (9 1 2)|8 (8 8 8)|0.25x", "all|lost writes|0 (0 0 1)||-"]
        );
    }

    #[test]
    fn elections_are_the_new_terms_that_no_transfer_explains() {
        let terms = Some((
            Terms {
                all: 10,
                by_transfer: 4,
            },
            Terms {
                all: 15,
                by_transfer: 6,
            },
        ));
        assert!(
            Observation {
                terms,
                ..Observation::default()
            }
            .figures()
            .contains(&("elections", 3.0))
        );
    }

    #[test]
    fn growth_ignores_the_first_half() {
        assert_eq!(second_half_growth(&[1.0, 2.0, 3.0, 4.0, 5.0, 6.0]), 1.5);
    }
}
