//! Judges whether the volumes have enough space for the forecast growth.

use althing_admin::conditions::MemberConditionKind;

use crate::Reason;
use crate::cluster::assess::{ConditionKind, ConditionState, ConditionStatus, hibernating, state};
use crate::model::{Desired, Observed};

/// The hours that a status can tell. Each change of a status is written to the API server, and forecasts vary.
const HOURS: [u64; 5] = [1, 2, 4, 8, 24];

/// The longest forecast for which a status tells these hours. If it tells them already, they stay for a quarter longer: a
/// forecast near a limit would change the status back and forth.
fn longest_seconds(hours: u64, is_told: bool) -> u64 {
    let seconds = hours * 3600;
    seconds + if is_told { seconds / 4 } else { 0 }
}

/// Rounds a forecast up, as far as no status depends on it; `None`: no status tells of it.
pub(crate) fn rounded(seconds: u64) -> Option<u64> {
    let mut limits = HOURS
        .into_iter()
        .flat_map(|hours| [false, true].map(|is_told| longest_seconds(hours, is_told)));
    limits.find(|limit| seconds <= *limit)
}

/// The hours to tell for a forecast, if the status tells `told` now; `None`: it is full much later.
pub(crate) fn within_hours(seconds: u64, told: Option<u64>) -> Option<u64> {
    let mut hours = HOURS.into_iter();
    hours.find(|hours| seconds <= longest_seconds(*hours, told == Some(*hours)))
}

/// These hours in a sentence about what is full then.
pub(crate) fn forecast(hours: u64) -> String {
    let time = match hours {
        1 => "an hour".to_owned(),
        hours => format!("{hours} hours"),
    };
    format!("within about {time}, if it goes on to fill as it did")
}

/// The hours within which the status says that a volume is full: the next [`Observed::told_hours`].
#[must_use]
pub fn volume_hours(observed: &Observed) -> Option<u64> {
    let forecasts = observed
        .slots
        .values()
        .filter_map(|slot| slot.report.as_ref()?.full_in_seconds);
    within_hours(forecasts.min()?, observed.told_hours)
}

/// Judges the volumes and connections of the members that answer. Layouts tell of single quotas.
pub(crate) fn enough_space(desired: &Desired, observed: &Observed) -> ConditionState {
    use ConditionStatus::{False, True, Unknown};
    let kind = ConditionKind::EnoughSpace;
    let slots = observed.slots.iter();
    let reports: Vec<_> = slots
        .filter_map(|(ordinal, slot)| Some((ordinal.member(&desired.name), slot.report.as_ref()?)))
        .collect();
    if reports.is_empty() && desired.members == 0 {
        return hibernating(kind, Unknown);
    }
    if reports.is_empty() {
        let message = "no member says how full its volume is".to_owned();
        return state(kind, Unknown, Reason::NoMemberAnswers, message);
    }
    if let Some((name, _)) = reports.iter().find(|(_, report)| report.writes_refused.is_some()) {
        return state(
            kind,
            False,
            Reason::WritesRefused,
            format!("{name} refuses writes: see Ready"),
        );
    }
    let full = reports.iter().filter_map(|(name, report)| {
        let hours = within_hours(report.full_in_seconds?, observed.told_hours)?;
        Some((hours, name))
    });
    let first_with = |kind| {
        observed
            .slots
            .keys()
            .find_map(|ordinal| Some((ordinal.member(&desired.name), observed.condition(*ordinal, kind)?)))
    };
    match (full.min(), first_with(MemberConditionKind::QuotasOvercommitted)) {
        (Some((hours, name)), _) => {
            let when = forecast(hours);
            let message =
                format!("the volume of {name} is full {when}: raise spec.storage.size, or delete keys and compact");
            state(kind, False, Reason::FullSoon, message)
        }
        (None, Some((name, why))) => {
            let message = format!("{name}: {why}; raise spec.storage.size, or lower spec.quota of some ShardLayouts");
            state(kind, False, Reason::QuotasOvercommitted, message)
        }
        (None, None) => {
            if let Some((name, why)) = first_with(MemberConditionKind::ConnectionsOvercommitted) {
                return state(kind, False, Reason::ConnectionsOvercommitted, format!("{name}: {why}"));
            }
            let message = "no volume is known to be full within a day".to_owned();
            state(kind, True, Reason::SpaceLasts, message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    #[test]
    fn hours_that_are_told_stay_until_the_forecast_is_a_quarter_longer() {
        for (seconds, told, expected) in [
            (0, None, Some(1)),
            (HOUR, None, Some(1)),
            (HOUR + 1, None, Some(2)),
            (HOUR + 1, Some(1), Some(1)),
            (5 * HOUR, Some(4), Some(4)),
            (5 * HOUR + 1, Some(4), Some(8)),
            (7 * HOUR, Some(24), Some(8)),
            (25 * HOUR, None, None),
            (25 * HOUR, Some(24), Some(24)),
            (31 * HOUR, Some(24), None),
        ] {
            assert_eq!(within_hours(seconds, told), expected, "{seconds} s, told {told:?}");
            let rounded = rounded(seconds).and_then(|seconds| within_hours(seconds, told));
            assert_eq!(rounded, expected, "{seconds} s rounded, told {told:?}");
        }
    }
}
