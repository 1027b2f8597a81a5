//! Measures how far a series has moved from its usual values: from the median of the time before, in units of the median
//! absolute deviation (MAD).
//!
//! An incident in the time before changes neither of them much. It would change a mean and a standard deviation.

use crate::series::{Series, Side, Unit};
use crate::windows::Span;
use althing_admin::history::History;

/// Values count as long as they last: the median of so many seconds is looked at. One late sample is no incident.
const RUN_SECONDS: u64 = 15;
/// Least number of known points in the time before. Fewer do not show what is usual.
const KNOWN_MIN: usize = 12;
/// Makes the MAD of normally distributed values their standard deviation.
const MAD_TO_SIGMA: f64 = 1.4826;
/// What happens in three of a hundred moments is usual too, such as the spikes of a backup ...
const TAIL: f64 = 0.97;
/// ... so a change must be four times as large: this part of the tail is the spread, and [`UNUSUAL`] spreads are needed.
const TAIL_PART: f64 = 2.0 / 3.0;
/// A part of the median that always counts as spread: requests vary by the hour.
const RELATIVE: f64 = 0.05;
/// Least number of spreads that makes a change unusual.
pub(crate) const UNUSUAL: f64 = 6.0;

/// A series that is not as before.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Change {
    pub(crate) series: Series,
    /// What was usual.
    pub(crate) before: f64,
    /// What is furthest from it.
    pub(crate) now: f64,
    /// How far that is, in spreads.
    pub(crate) deviation: f64,
    /// When it began, in seconds before now.
    pub(crate) began: u64,
    /// When it ended; the end of the window if it has not.
    pub(crate) ended: u64,
}

/// The middle one. Of an even number, the larger one of the two.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

/// Some known points, one after another.
#[derive(Clone, Copy, Debug)]
struct Run {
    median: f64,
    /// The number of its first point.
    first: usize,
    /// The number of the point after its last one.
    end: usize,
}

/// All runs of so many known points. What is seldom done is seldom measured, so there may be unknown ones between them.
fn runs(points: &[Option<f32>], length: usize) -> Vec<Run> {
    let known = points.iter().enumerate();
    let known: Vec<(usize, f64)> = known
        .filter_map(|(point, value)| Some((point, f64::from((*value)?))))
        .collect();
    // A short window may lack one.
    let length = if 2 * known.len() > length {
        length.min(known.len())
    } else {
        length
    };
    let run = |run: &[(usize, f64)]| {
        Some(Run {
            median: median(run.iter().map(|(_, value)| *value).collect())?,
            first: run.first()?.0,
            end: run.last()?.0 + 1,
        })
    };
    known.windows(length).filter_map(run).collect()
}

/// How far a value is from what is usual, in the direction that matters.
fn distance(side: Side, usual: f64, value: f64) -> f64 {
    match side {
        Side::More => value - usual,
        Side::Less => usual - value,
        Side::Either => (value - usual).abs(),
    }
}

impl Change {
    /// Compares a series in two histories of one member with the same step. `span` is that of `now`.
    pub(crate) fn find(series: Series, before: &History, now: &History, span: Span) -> Option<Self> {
        let about = series.about();
        if matches!(about.unit, Unit::Id | Unit::Flag) {
            return None;
        }
        let step = now.step_seconds.max(1);
        let length = usize::try_from(RUN_SECONDS.div_ceil(step)).ok()?;
        let usual = runs(before.series.get(about.name)?, length);
        let usual: Vec<f64> = usual.iter().map(|run| run.median).collect();
        if usual.len() < KNOWN_MIN {
            return None;
        }
        let center = median(usual.clone())?;
        let mad = median(usual.iter().map(|value| (value - center).abs()).collect())?;
        let mut distances: Vec<f64> = usual.iter().map(|value| distance(about.side, center, *value)).collect();
        let scatter = [mad * MAD_TO_SIGMA, center.abs() * RELATIVE, f64::from(about.floor)];
        let scatter = scatter.into_iter().fold(0.0, f64::max);
        // An incident that began before the window and lasts into it must not pass for a usual spike. The center stays.
        while distances.pop_if(|last| *last > UNUSUAL * scatter).is_some() {}
        distances.sort_unstable_by(f64::total_cmp);
        let tail = distances[(distances.len() as f64 * TAIL) as usize];
        let spread = scatter.max(tail * TAIL_PART);

        let runs = runs(now.series.get(about.name)?, length);
        let far = |run: &Run| distance(about.side, center, run.median);
        let furthest = runs.iter().max_by(|one, other| far(one).total_cmp(&far(other)))?;
        let deviation = far(furthest) / spread;
        if deviation < UNUSUAL {
            return None;
        }
        // From the first to the last run that is half as far.
        let mut part = runs.iter().filter(|run| far(run) >= far(furthest) / 2.0);
        let first = part.next()?;
        let last = part.next_back().unwrap_or(first);
        let ago = |points: usize| span.since_seconds.saturating_sub(points as u64 * step);
        Some(Self {
            series,
            before: center,
            now: furthest.median,
            deviation,
            began: ago(first.first),
            ended: ago(last.end).max(span.until_seconds),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wave between -1 and 1, without randomness.
    fn wave(point: usize) -> f32 {
        (point as f32 * 1.7).sin()
    }

    fn history(series: Series, points: Vec<Option<f32>>) -> History {
        History {
            step_seconds: 5,
            series: [(series.about().name.to_owned(), points)].into(),
            ..History::default()
        }
    }

    /// An hour of one function before, 15 minutes of another one now.
    fn find(series: Series, before: impl Fn(usize) -> f32, now: impl Fn(usize) -> f32) -> Option<Change> {
        let span = Span {
            since_seconds: 900,
            until_seconds: 0,
        };
        let before = history(series, (0..720).map(|point| Some(before(point))).collect());
        let now = history(series, (0..180).map(|point| Some(now(point))).collect());
        Change::find(series, &before, &now, span)
    }

    /// The value outside, and another one from point 60 to 72: for a minute.
    fn for_a_minute(value: f32, usual: f32) -> impl Fn(usize) -> f32 {
        move |point| if (60..72).contains(&point) { value } else { usual }
    }

    #[test]
    fn a_minute_that_is_far_from_the_time_before_is_found_with_its_time() {
        let disk = |point: usize| 0.002 + 0.001 * wave(point);
        let found = find(Series::SyncTime, disk, for_a_minute(0.2, 0.002)).unwrap();
        assert!((0.001..0.003).contains(&found.before), "{found:?}");
        assert!((0.19..0.21).contains(&found.now), "{found:?}");
        assert!(found.deviation > 50.0, "{found:?}");
        // Points 59 to 73: runs with two slow points.
        assert_eq!((found.began, found.ended), (900 - 59 * 5, 900 - 73 * 5));
    }

    #[test]
    fn only_what_is_unusual_for_the_series_is_a_change() {
        let requests = |point: usize| 100.0 + 20.0 * wave(point);
        let with_spikes = |point: usize| if point % 24 < 4 { 0.1 } else { 0.002 };
        for (what, found, expected) in [
            ("the same again", find(Series::Reads, requests, requests), false),
            (
                "four times as many",
                find(Series::Reads, requests, for_a_minute(400.0, 100.0)),
                true,
            ),
            (
                "none any more",
                find(Series::Reads, |_| 400.0, for_a_minute(0.0, 400.0)),
                true,
            ),
            (
                "a constant one, by a little",
                find(Series::Reads, |_| 1.0, for_a_minute(3.0, 1.0)),
                false,
            ),
            (
                "one late sample",
                find(
                    Series::SyncTime,
                    |_| 0.002,
                    |point| if point == 9 { 1.0 } else { 0.002 },
                ),
                false,
            ),
            (
                "the same spikes again",
                find(Series::SyncTime, with_spikes, with_spikes),
                false,
            ),
            (
                "spikes that are much larger",
                find(Series::SyncTime, with_spikes, for_a_minute(2.0, 0.002)),
                true,
            ),
            ("a faster disk", find(Series::SyncTime, |_| 0.5, |_| 0.001), false),
            (
                "a full volume",
                find(Series::FreeShare, |_| 0.5, |point| 0.5 - point as f32 / 400.0),
                true,
            ),
        ] {
            assert_eq!(found.is_some(), expected, "{what}: {found:?}");
        }
    }

    #[test]
    fn what_is_done_once_in_a_minute_has_changes_too() {
        let seldom = |length: usize, value: f32| -> Vec<Option<f32>> {
            let points = (0..length).map(|point| (point % 12 == 5).then_some(value));
            points.collect()
        };
        let span = Span {
            since_seconds: 900,
            until_seconds: 0,
        };
        let before = history(Series::SyncTime, seldom(720, 0.002));
        let find = |value: f32| {
            let now = history(Series::SyncTime, seldom(180, value));
            Change::find(Series::SyncTime, &before, &now, span)
        };
        assert_eq!(find(0.002), None);
        let found = find(0.2).unwrap();
        assert_eq!((found.began, found.ended), (900 - 5 * 5, 900 - 174 * 5));
    }

    #[test]
    fn an_incident_in_the_time_before_does_not_hide_the_next_one() {
        let before = |point: usize| if (100..112).contains(&point) { 0.3 } else { 0.002 };
        assert!(find(Series::SyncTime, before, for_a_minute(0.3, 0.002)).is_some());
    }

    #[test]
    fn an_incident_that_began_before_the_window_is_found() {
        for points in [12, 36, 300] {
            let before = |point: usize| if point < 720 - points { 0.002 } else { 0.2 };
            assert!(find(Series::SyncTime, before, |_| 0.2).is_some(), "{points}");
        }
    }

    #[test]
    fn without_a_time_before_nothing_is_unusual() {
        let span = Span {
            since_seconds: 900,
            until_seconds: 0,
        };
        let now = history(Series::SyncTime, vec![Some(1.0); 180]);
        for points in [vec![], vec![None; 720], vec![Some(0.001); KNOWN_MIN]] {
            let before = history(Series::SyncTime, points);
            assert_eq!(Change::find(Series::SyncTime, &before, &now, span), None);
        }
    }
}
