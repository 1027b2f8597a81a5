//! How far forecasts were from the time that was really left. Pure.

use althing_admin::Forecast;
use comfy_table::Table;
use serde::Serialize;

use super::super::report::{Goal, Place, table};
use super::plan::Case;

/// At half of the way, a forecast may be wrong by less than this part of the time that is left.
const ERROR_MAX: f64 = 0.2;

/// Where and how the figures were measured.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Setting {
    /// Where the members ran.
    #[serde(flatten)]
    pub place: Place,
    /// The seed of what clients wrote.
    pub seed: u64,
    /// How many times as fast as the machine's clock those of the members ran.
    pub clock_times: u64,
}

/// What a member forecast, so many seconds after the first write.
pub(super) struct Look {
    pub(super) at: u64,
    pub(super) forecast: Option<Forecast>,
}

/// A forecast beside the truth.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Judged {
    /// Seconds that were really left.
    pub left_seconds: u64,
    /// What the member said, if anything.
    pub forecast: Option<Forecast>,
    /// By which part of the time that was left the forecast was too late; negative: too early.
    pub error: Option<f64>,
}

impl Judged {
    /// The look that is nearest to the time `at`, if the member refused writes at `full`.
    fn new(looks: &[Look], at: u64, full: u64) -> Self {
        let look = looks.iter().min_by_key(|look| look.at.abs_diff(at));
        let left_seconds = full.saturating_sub(look.map_or(at, |look| look.at));
        let forecast = look.and_then(|look| look.forecast.clone());
        let error = |forecast: &Forecast| forecast.seconds as f64 / left_seconds.max(1) as f64 - 1.0;
        Self {
            left_seconds,
            error: forecast.as_ref().map(error),
            forecast,
        }
    }

    fn cells(&self) -> [String; 3] {
        let said = self.forecast.as_ref().map_or("none".to_owned(), |forecast| {
            let latest = forecast.latest_seconds.map_or("never".to_owned(), hours);
            format!(
                "{} ({} to {latest})",
                hours(forecast.seconds),
                hours(forecast.earliest_seconds)
            )
        });
        let error = self.error.map(|error| format!("{:+.0} %", 100.0 * error));
        [hours(self.left_seconds), said, error.unwrap_or_default()]
    }
}

fn hours(seconds: u64) -> String {
    format!("{:.1}", seconds as f64 / 3600.0)
}

/// A member that was filled.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    /// What was done to it.
    #[serde(flatten)]
    pub case: Case,
    /// Seconds from the first write to the first one that was refused.
    pub full_seconds: u64,
    /// The forecast after half of this time.
    pub at_half: Judged,
    /// The forecast after three quarters of it.
    pub at_three_quarters: Judged,
}

impl Line {
    pub(super) fn new(case: Case, looks: &[Look], full_seconds: u64) -> Self {
        Self {
            case,
            full_seconds,
            at_half: Judged::new(looks, full_seconds / 2, full_seconds),
            at_three_quarters: Judged::new(looks, full_seconds * 3 / 4, full_seconds),
        }
    }
}

/// All figures.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Report {
    /// Where and how they were measured.
    pub setting: Setting,
    /// The members.
    pub lines: Vec<Line>,
    /// Whether the goal is reached.
    pub goals: Vec<Goal>,
}

impl Report {
    pub(super) fn new(setting: Setting, lines: Vec<Line>) -> Self {
        let is_near = |line: &Line| line.at_half.error.is_some_and(|error| error.abs() < ERROR_MAX);
        let goal = Goal {
            what: "at half of the way, each forecast is wrong by less than 20 %",
            reached: lines.iter().all(is_near),
        };
        Self {
            setting,
            lines,
            goals: vec![goal],
        }
    }

    /// The members for people. Times are hours.
    pub fn table(&self) -> Table {
        let header = [
            "what fills",
            "compacted every",
            "full after",
            "left at 1/2",
            "forecast",
            "error",
            "left at 3/4",
            "forecast",
            "error",
        ];
        let mut table = table(header, 1..9);
        for line in &self.lines {
            let case = [
                format!("{:?}", line.case.limit),
                format!("{} min", line.case.compaction_minutes),
                hours(line.full_seconds),
            ];
            table.add_row([case, line.at_half.cells(), line.at_three_quarters.cells()].concat());
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::report::tests::{place, rows};
    use super::super::plan::CASES;
    use super::*;

    const HOUR: u64 = 3600;

    /// A member that is full after 20 hours, and forecasts so many hours in the tenth hour.
    fn report(said: Option<u64>) -> Report {
        let forecast = |hours: u64| Forecast {
            keyspace: String::new(),
            seconds: hours * HOUR,
            earliest_seconds: HOUR,
            latest_seconds: None,
        };
        let look = |hour: u64| Look {
            at: hour * HOUR,
            forecast: said.filter(|_| hour == 10).map(forecast),
        };
        let looks: Vec<Look> = (0..20).map(look).collect();
        let setting = Setting {
            place: place(),
            seed: 1,
            clock_times: 200,
        };
        Report::new(setting, vec![Line::new(CASES[0], &looks, 20 * HOUR)])
    }

    #[test]
    fn the_error_is_a_part_of_the_time_that_was_left() {
        let row = "Quota|5 min|20.0|10.0|9.0 (1.0 to never)|-10 %|5.0|none|";
        assert_eq!(rows(&report(Some(9)).table()), [row]);
    }

    #[test]
    fn a_forecast_that_is_far_off_or_missing_misses_the_goal() {
        for (said, reached) in [(Some(11), true), (Some(13), false), (Some(7), false), (None, false)] {
            assert_eq!(report(said).goals[0].reached, reached, "{said:?}");
        }
    }
}
