//! The results: when each alert fired, and which alerts normal work has raised. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use althing_harness::chart::Alert;
use comfy_table::Table;
use serde::Serialize;
use serde_json::Value;

use super::super::report::table;
use super::api::{each, text};

/// The runs with faults.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Faults {
    pub(super) runs: Vec<Line>,
}

/// The run of one alert.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Line {
    pub(super) alert: &'static str,
    pub(super) fault: &'static str,
    /// The rule's `for`, and what has taken its place.
    #[serde(rename = "for")]
    pub(super) lasting: Option<String>,
    pub(super) cut_to: Option<&'static str>,
    pub(super) fired: Option<Fired>,
    /// Why it has not fired.
    pub(super) failure: Option<String>,
    /// Other alerts that have fired for the same cluster.
    pub(super) others: BTreeSet<String>,
}

/// An alert as a person gets it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Fired {
    /// From the beginning of the fault.
    after_seconds: u64,
    summary: String,
    dashboard: String,
    /// The page of the manual: the benchmark does not set `runbookBaseUrl`.
    runbook: String,
}

impl Fired {
    pub(super) fn new(after: Duration, annotations: &BTreeMap<String, String>) -> Self {
        let annotation = |name: &str| annotations.get(name).cloned().unwrap_or_default();
        Self {
            after_seconds: after.as_secs(),
            summary: annotation("summary"),
            dashboard: annotation("dashboard_url"),
            runbook: annotation("runbook"),
        }
    }

    /// Whether a text or a link lacks a value. Prometheus puts nothing in the place of a label that the alert does not have.
    fn has_gap(&self) -> bool {
        let words = self.summary.split([' ', '/']);
        let choices = self.dashboard.split('&');
        words
            .chain(choices)
            .chain([&*self.runbook])
            .any(|part| part.is_empty() || part.ends_with('='))
    }
}

impl Line {
    pub(super) fn outcome(&self) -> String {
        let fired = self.fired.as_ref();
        fired.map_or_else(|| "never".to_owned(), |fired| minutes(fired.after_seconds))
    }
}

impl Faults {
    /// A row for each alert.
    #[must_use]
    pub fn table(&self) -> Table {
        let mut table = table(
            ["alert", "fault", "for", "fired after", "other alerts that fired"],
            3..4,
        );
        for line in &self.runs {
            let cut = line.cut_to.map(|cut| format!(", cut to {cut}")).unwrap_or_default();
            let others: Vec<&str> = line.others.iter().map(|other| short(other)).collect();
            table.add_row([
                short(line.alert).to_owned(),
                line.fault.to_owned(),
                line.lasting.clone().unwrap_or_default() + &cut,
                line.outcome(),
                others.join(", "),
            ]);
        }
        table
    }

    /// What is wrong with the alerts.
    #[must_use]
    pub fn failures(&self) -> Vec<String> {
        let failure = |line: &Line| {
            let gap = line.fired.as_ref().filter(|fired| fired.has_gap());
            let gap = gap.map(|fired| format!("a label is missing in {fired:?}"));
            Some(format!("{}: {}", line.alert, line.failure.clone().or(gap)?))
        };
        self.runs.iter().filter_map(failure).collect()
    }
}

/// A time of normal work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Quiet {
    pub(super) seconds: u64,
    /// Requests that were answered.
    pub(super) writes: usize,
    pub(super) reads: usize,
    pub(super) chores: Vec<Done>,
    pub(super) raised: Vec<Raised>,
}

/// A chore that was done.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Done {
    pub(super) what: String,
    pub(super) at_seconds: u64,
    pub(super) took_seconds: u64,
}

/// An alert whose expression was true at some time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Raised {
    alert: String,
    #[serde(rename = "for")]
    lasting: Option<String>,
    /// The longest time for which it was pending without a break.
    pending_seconds: u64,
    fired: bool,
}

impl Raised {
    /// Reads Prometheus' series `ALERTS`, which has a sample every `step` seconds while an alert is pending or fires.
    pub(super) fn all(series: &Value, step: u64, alerts: &[Alert]) -> Vec<Self> {
        let raised = |alert: &Alert| {
            let own = each(series).filter(|series| series["metric"]["alertname"] == *alert.name);
            let is_firing = |series: &&Value| text(&series["metric"]["alertstate"]) == "firing";
            let pending = own.clone().filter(|series| !is_firing(series));
            own.clone().next().map(|_| Self {
                alert: alert.name.clone(),
                lasting: alert.lasting.clone(),
                pending_seconds: pending
                    .map(|series| longest(&series["values"], step))
                    .max()
                    .unwrap_or(0),
                fired: own.clone().any(|series| is_firing(&series)),
            })
        };
        alerts.iter().filter_map(raised).collect()
    }
}

/// The longest time without a gap in samples.
fn longest(samples: &Value, step: u64) -> u64 {
    let times: Vec<u64> = each(samples).filter_map(|sample| sample[0].as_u64()).collect();
    let stretches = times.chunk_by(|before, after| after - before <= step);
    stretches.map(|stretch| stretch.len() as u64 * step).max().unwrap_or(0)
}

impl Quiet {
    /// A row for each alert that was pending or has fired.
    #[must_use]
    pub fn table(&self) -> Table {
        let mut table = table(["alert", "for", "pending for at most", "fired"], 2..3);
        for raised in &self.raised {
            table.add_row([
                short(&raised.alert).to_owned(),
                raised.lasting.clone().unwrap_or_default(),
                minutes(raised.pending_seconds),
                if raised.fired { "yes" } else { "no" }.to_owned(),
            ]);
        }
        table
    }

    /// What was done, in a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let (time, chores) = (minutes(self.seconds), self.chores.len());
        let fired = self.failures().len();
        format!(
            "{time} with {} writes, {} reads and {chores} chores: {fired} alerts fired",
            self.writes, self.reads
        )
    }

    /// The alerts that have fired.
    #[must_use]
    pub fn failures(&self) -> Vec<String> {
        let fired = self.raised.iter().filter(|raised| raised.fired);
        fired.map(|raised| format!("{} has fired", raised.alert)).collect()
    }
}

fn short(alert: &str) -> &str {
    alert.trim_start_matches("Althing")
}

fn minutes(seconds: u64) -> String {
    format!("{}:{:02} min", seconds / 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_alert_was_pending_for_its_longest_stretch_and_has_fired_if_any_of_its_series_has() {
        let alert = |name: &str| {
            let rule = json!({"alert": name, "expr": "", "for": "1m", "labels": {}, "annotations": {}});
            serde_json::from_value(rule).unwrap()
        };
        let series = |name: &str, state: &str, times: &[u64]| {
            let values: Vec<Value> = times.iter().map(|time| json!([time, "1"])).collect();
            json!({"metric": {"alertname": name, "alertstate": state}, "values": values})
        };
        let all = json!([series("A", "pending", &[0, 30, 45, 90]), series("B", "firing", &[15])]);
        let raised = Raised::all(&all, 15, &["A", "B", "C"].map(alert));
        let raised: Vec<_> = raised
            .iter()
            .map(|it| (&*it.alert, it.pending_seconds, it.fired))
            .collect();
        assert_eq!(raised, [("A", 30, false), ("B", 0, true)]);
    }

    #[test]
    fn a_label_that_an_alert_lacks_is_noticed_in_its_summary_and_in_its_link() {
        let has_gap = |summary: &str, dashboard: &str| {
            let annotations = [("summary", summary), ("dashboard_url", dashboard), ("runbook", "A.md")];
            let annotations = annotations.map(|(name, text)| (name.to_owned(), text.to_owned()));
            Fired::new(Duration::ZERO, &annotations.into()).has_gap()
        };
        assert!(!has_gap("shop/orders is down", "/d/a?var-a=1&var-b=2"));
        assert!(has_gap("shop/ is down", "/d/a"));
        assert!(has_gap("shop/orders is down", "/d/a?var-a=&var-b=2"));
    }
}
