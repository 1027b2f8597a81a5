//! Which causes were named, and how often the right one was among the first. Pure.

use althing_insight::{Cause, Finding};
use comfy_table::Table;
use serde::Serialize;

use super::super::report::{Goal, Place, table};
use super::plan::Run;

/// People read so many findings: the right cause must be among them ...
const FIRST: usize = 3;
/// ... in this part of the runs.
const SHARE_MIN: f64 = 0.8;

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// The seed of the runs.
    pub seed: u64,
    /// Length of the time that `why` looked at, in seconds.
    pub window_seconds: f64,
    /// For how many seconds of this time a run had its trouble.
    pub trouble_seconds: f64,
    /// Kinds of trouble that this machine cannot have.
    pub left_out: Vec<&'static str>,
}

/// A finding of `why`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Found {
    /// The cause.
    pub cause: Cause,
    /// The same for people.
    pub title: String,
    /// From 0 to 100.
    pub score: u32,
}

impl Found {
    pub(super) fn all(findings: &[Finding]) -> Vec<Self> {
        let found = findings.iter().map(|finding| Self {
            cause: finding.cause,
            title: finding.title.clone(),
            score: finding.score,
        });
        found.collect()
    }
}

/// A run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// The kind of trouble.
    pub kind: &'static str,
    /// Its details.
    pub trouble: String,
    /// The members that a fault hit; empty if clients caused the trouble.
    pub members: Vec<String>,
    /// The right answer.
    pub cause: Cause,
    /// The answer, the most likely cause first.
    pub findings: Vec<Found>,
    /// The place of the right answer, from 1; none: it is missing. It must name the members that a fault hit.
    pub rank: Option<usize>,
    /// Whether the run says something. Compactions that slow nothing down need no explanation.
    pub counts: bool,
}

impl Line {
    pub(super) fn new(run: &Run, members: Vec<String>, findings: &[Finding]) -> Self {
        let cause = run.kind.cause();
        let names_them = |finding: &Finding| members.iter().all(|member| finding.title.contains(member));
        let is_right = |finding: &Finding| finding.cause == cause && names_them(finding);
        let right = findings.iter().position(is_right);
        Self {
            kind: run.kind.name(),
            trouble: run.trouble.to_string(),
            members,
            cause,
            findings: Found::all(findings),
            rank: right.map(|place| place + 1),
            counts: !(run.kind.may_be_harmless() && findings.is_empty()),
        }
    }

    fn is_right(&self) -> bool {
        self.rank.is_some_and(|rank| rank <= FIRST)
    }
}

/// Time without trouble, in which each finding is a false alarm.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Quiet {
    /// Its length in seconds.
    pub seconds: f64,
    /// The findings of each question that had some.
    pub alarms: Vec<Vec<Found>>,
    /// Such questions in an hour; none without quiet time.
    pub alarms_per_hour: Option<f64>,
}

impl Quiet {
    /// Adds a time of so many seconds, and what `why` found in it.
    pub(super) fn add(&mut self, seconds: f64, findings: &[Finding]) {
        self.seconds += seconds;
        if !findings.is_empty() {
            self.alarms.push(Found::all(findings));
        }
        self.alarms_per_hour = (self.seconds > 0.0).then(|| self.alarms.len() as f64 * 3600.0 / self.seconds);
    }
}

/// All figures.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how they were measured.
    pub setting: Setting,
    /// The runs by kind.
    pub runs: Vec<Line>,
    /// The part of the runs that count in which the right cause was among the first three; none without such runs.
    pub share: Option<f64>,
    /// The time without trouble.
    pub quiet: Quiet,
    /// Whether the goal is reached; empty without runs.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, mut runs: Vec<Line>, quiet: Quiet) -> Self {
        runs.sort_by_key(|line| line.kind);
        let counted = runs.iter().filter(|line| line.counts).count();
        let right = runs.iter().filter(|line| line.is_right()).count();
        let share = (counted > 0).then(|| right as f64 / counted as f64);
        let goal = share.map(|share| Goal {
            what: "the right cause is among the first three in at least 80 % of the runs",
            reached: share >= SHARE_MIN,
        });
        Self {
            setting,
            runs,
            share,
            quiet,
            goals: goal.into_iter().collect(),
        }
    }

    /// The runs for people.
    pub fn table(&self) -> Table {
        let mut table = table(["fault", "", "at", "findings", "rank"], 4..5);
        for line in &self.runs {
            let findings = line.findings.iter().take(FIRST);
            let findings: Vec<String> = findings
                .map(|found| format!("{:?} {}", found.cause, found.score))
                .collect();
            let rank = match line.rank {
                Some(rank) => rank.to_string(),
                None if line.counts => "missing".to_owned(),
                None => "no effect".to_owned(),
            };
            table.add_row([
                line.kind.to_owned(),
                line.trouble.clone(),
                line.members.join(" "),
                findings.join(", "),
                rank,
            ]);
        }
        table
    }

    /// The figures of all runs together, for people.
    pub fn summary(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.setting.left_out.is_empty() {
            let kinds = self.setting.left_out.join(", ");
            lines.push(format!("Without {kinds}: that needs root, or a C compiler."));
        }
        if let Some(share) = self.share {
            let counted = self.runs.iter().filter(|line| line.counts);
            let right = counted.clone().filter(|line| line.is_right()).count();
            let first = counted.clone().filter(|line| line.rank == Some(1)).count();
            lines.push(format!(
                "The right cause was among the first {FIRST} in {right} of {} runs ({:.0} %), and at the top in {first}.",
                counted.count(),
                share * 100.0
            ));
        }
        if let Some(per_hour) = self.quiet.alarms_per_hour {
            let (minutes, alarms) = (self.quiet.seconds / 60.0, self.quiet.alarms.len());
            lines.push(format!(
                "False alarms: {alarms} in {minutes:.1} quiet minutes, or {per_hour:.1} an hour."
            ));
        }
        let alarms = self.quiet.alarms.iter().flatten();
        lines.extend(alarms.map(|found| format!("False alarm: {}", found.title)));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::report::tests::{place, rows};
    use super::super::plan::{Kind, Request, Trouble};
    use super::*;

    fn findings(causes: &[Cause]) -> Vec<Finding> {
        let finding = |cause: &Cause| Finding {
            cause: *cause,
            title: format!("{cause:?} at chaos-1"),
            score: 80,
            evidence: Vec::new(),
            events: Vec::new(),
            next: "",
        };
        causes.iter().map(finding).collect()
    }

    fn run(kind: Kind) -> Run {
        Run {
            kind,
            trouble: Trouble::Requests {
                request: Request::List,
                per_second: 60,
            },
        }
    }

    fn line(kind: Kind, causes: &[Cause]) -> Line {
        Line::new(&run(kind), vec!["chaos-1".to_owned()], &findings(causes))
    }

    fn report(runs: Vec<Line>, quiet: Quiet) -> Report {
        let setting = Setting {
            place: place(),
            seed: 1,
            window_seconds: 60.0,
            trouble_seconds: 16.0,
            left_out: Vec::new(),
        };
        Report::new(setting, runs, quiet)
    }

    #[test]
    fn a_run_is_right_if_its_cause_is_among_the_first_three() {
        let others = [Cause::Load, Cause::Memory, Cause::Network];
        let fourth = [&others[..], &[Cause::SlowDisk]].concat();
        let report = report(
            vec![
                line(Kind::SlowDisk, &[Cause::SlowDisk]),
                line(Kind::SlowDisk, &fourth),
                line(Kind::ListStorm, &[Cause::Load, Cause::ListStorm]),
                line(Kind::Pause, &[]),
            ],
            Quiet::default(),
        );
        let ranks: Vec<_> = report.runs.iter().map(|line| (line.kind, line.rank)).collect();
        let expected = [
            ("list-storm", Some(2)),
            ("pause", None),
            ("slow-disk", Some(1)),
            ("slow-disk", Some(4)),
        ];
        assert_eq!(ranks, expected);
        assert_eq!((report.share, report.goals[0].reached), (Some(0.5), false));
        assert_eq!(
            rows(&report.table())[..2],
            [
                "list-storm|60 lists of all keys a second|chaos-1|Load 80, ListStorm 80|2",
                "pause|60 lists of all keys a second|chaos-1||missing",
            ]
        );
        assert_eq!(
            report.summary(),
            ["The right cause was among the first 3 in 2 of 4 runs (50 %), and at the top in 1."]
        );
    }

    #[test]
    fn the_right_cause_at_the_wrong_member_is_no_right_answer() {
        let found = findings(&[Cause::SlowDisk]);
        let line = Line::new(&run(Kind::SlowDisk), vec!["chaos-2".to_owned()], &found);
        assert_eq!(line.rank, None);
    }

    #[test]
    fn upkeep_that_slows_nothing_down_does_not_count() {
        let report = report(
            vec![line(Kind::Upkeep, &[]), line(Kind::Upkeep, &[Cause::SlowDisk])],
            Quiet::default(),
        );
        let counts: Vec<bool> = report.runs.iter().map(|line| line.counts).collect();
        assert_eq!((counts, report.share), (vec![false, true], Some(0.0)));
    }

    #[test]
    fn questions_with_findings_in_quiet_time_are_false_alarms() {
        let mut quiet = Quiet::default();
        quiet.add(30.0, &[]);
        quiet.add(30.0, &findings(&[Cause::Memory, Cause::Load]));
        let report = report(Vec::new(), quiet);
        assert_eq!((report.share, report.goals.len()), (None, 0));
        assert_eq!(
            report.summary(),
            [
                "False alarms: 1 in 1.0 quiet minutes, or 60.0 an hour.",
                "False alarm: Memory at chaos-1",
                "False alarm: Load at chaos-1",
            ]
        );
    }
}
