//! Which time is looked at, and with which it is compared.

use crate::ring::{FINE_SECONDS, REMEMBERED_SECONDS, SAMPLE_SECONDS};
use althing_admin::history::HistoryQuery;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The shortest window, in seconds: a dozen samples.
const LENGTH_MIN: u64 = 60;
/// The time before is so many times as long as the window, if members remember as much: then what happens now and then
/// has happened in it too.
const TIMES_BEFORE: u64 = 4;
/// The shortest time before, in seconds. In minutes it has just enough points to say what is usual.
const BEFORE_MIN: u64 = 15 * 60;
/// What a point stands for if the window is too long ago for samples.
const COARSE_STEP: u64 = 60;

/// A window of time, in seconds before now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Span {
    /// Its begin.
    pub since_seconds: u64,
    /// Its end.
    pub until_seconds: u64,
}

impl Span {
    /// Its length in seconds.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.since_seconds - self.until_seconds
    }
}

/// A window, and the one that it is compared with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Windows {
    /// The time that is looked at.
    pub now: Span,
    /// The time that it is compared with.
    pub before: Span,
    /// What one point stands for in both.
    pub step_seconds: u64,
}

/// Why two windows cannot be compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WindowError {
    /// The window ends before it begins.
    #[error("the window ends before it begins: `since` must be longer ago than `until`")]
    Reversed,
    /// The window is too short to say anything.
    #[error("the window must be at least {} seconds long", LENGTH_MIN)]
    Short,
    /// Members do not remember the time to compare with.
    #[error(
        "members remember {} hours, and the time to compare with must lie within them too: a window may be {} hours long at most",
        REMEMBERED_SECONDS / 3600,
        REMEMBERED_SECONDS / 3600 / 2
    )]
    Forgotten,
    /// The two windows overlap.
    #[error("the two windows overlap")]
    Overlap,
}

impl Windows {
    /// The window from `since` to `until` ago, and the time before it. With `earlier`, it is compared with the window that is
    /// so much earlier, and with the time around that if it is short.
    ///
    /// # Errors
    /// If they cannot be compared.
    pub fn new(since: Duration, until: Duration, earlier: Option<Duration>) -> Result<Self, WindowError> {
        let [since, until] = [since, until].map(|ago| ago.as_secs());
        let length = since.checked_sub(until).ok_or(WindowError::Reversed)?;
        if length < LENGTH_MIN {
            return Err(WindowError::Short);
        }
        let before = match earlier {
            Some(earlier) => {
                let earlier = earlier.as_secs();
                if earlier < length {
                    return Err(WindowError::Overlap);
                }
                let begin = since.saturating_add(earlier);
                // A short one says too little about what is usual. So the time around it counts too, as much on both sides as
                // members remember, and as lies between the two windows.
                let missing = BEFORE_MIN.saturating_sub(length);
                let remembered = REMEMBERED_SECONDS.saturating_sub(begin);
                let after = (missing / 2)
                    .max(missing.saturating_sub(remembered))
                    .min(earlier - length);
                Span {
                    since_seconds: begin.saturating_add(remembered.min(missing - after)),
                    until_seconds: until.saturating_add(earlier - after),
                }
            }
            None => {
                // Samples of five seconds say more than a longer time in minutes.
                let remembered = if since.saturating_add(length) <= FINE_SECONDS {
                    FINE_SECONDS
                } else {
                    REMEMBERED_SECONDS
                };
                let before = length.saturating_mul(TIMES_BEFORE).max(BEFORE_MIN);
                let since_seconds = since.saturating_add(before).min(remembered);
                if since_seconds < since.saturating_add(length) {
                    return Err(WindowError::Forgotten);
                }
                Span {
                    since_seconds,
                    until_seconds: since,
                }
            }
        };
        if before.since_seconds > REMEMBERED_SECONDS {
            return Err(WindowError::Forgotten);
        }
        Ok(Self {
            now: Span {
                since_seconds: since,
                until_seconds: until,
            },
            before,
            step_seconds: if before.since_seconds <= FINE_SECONDS {
                SAMPLE_SECONDS
            } else {
                COARSE_STEP
            },
        })
    }

    /// What a member is asked for the time that is looked at, and for the time before.
    #[must_use]
    pub fn queries(&self) -> [HistoryQuery; 2] {
        [self.now, self.before].map(|span| HistoryQuery {
            since_seconds: span.since_seconds,
            until_seconds: span.until_seconds,
            step_seconds: self.step_seconds,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;

    fn windows(since: u64, until: u64, earlier: Option<u64>) -> Result<([u64; 2], u64), WindowError> {
        let second = Duration::from_secs;
        let windows = Windows::new(second(since), second(until), earlier.map(second))?;
        let Span {
            since_seconds,
            until_seconds,
        } = windows.before;
        assert_eq!(windows.now.length(), since - until);
        Ok(([since_seconds, until_seconds], windows.step_seconds))
    }

    #[test]
    fn the_time_before_is_longer_than_the_window_as_far_as_members_remember() {
        for (since, until, expected) in [
            (15 * MINUTE, 0, Ok(([75 * MINUTE, 15 * MINUTE], 5))),
            (2 * MINUTE, 0, Ok(([17 * MINUTE, 2 * MINUTE], 5))),
            (HOUR, 0, Ok(([130 * MINUTE, HOUR], 5))),
            (2 * HOUR, 0, Ok(([10 * HOUR, 2 * HOUR], 60))),
            (13 * HOUR, 0, Ok(([26 * HOUR, 13 * HOUR], 60))),
            (
                3 * HOUR,
                2 * HOUR + 50 * MINUTE,
                Ok(([3 * HOUR + 40 * MINUTE, 3 * HOUR], 60)),
            ),
            (14 * HOUR, 0, Err(WindowError::Forgotten)),
            (59, 0, Err(WindowError::Short)),
            (HOUR, 2 * HOUR, Err(WindowError::Reversed)),
        ] {
            assert_eq!(windows(since, until, None), expected, "{since} {until}");
        }
    }

    #[test]
    fn a_window_can_be_compared_with_the_same_one_yesterday() {
        for (since, earlier, expected) in [
            (2 * HOUR, 24 * HOUR, Ok(([26 * HOUR, 24 * HOUR], 60))),
            (15 * MINUTE, HOUR, Ok(([75 * MINUTE, HOUR], 5))),
            // Short ones get a quarter of an hour.
            (MINUTE, HOUR, Ok(([68 * MINUTE, 53 * MINUTE], 5))),
            (MINUTE, 3 * MINUTE, Ok(([16 * MINUTE, MINUTE], 5))),
            (
                10 * MINUTE,
                24 * HOUR,
                Ok(([24 * HOUR + 12 * MINUTE + 30, 24 * HOUR - 2 * MINUTE - 30], 60)),
            ),
            (
                MINUTE,
                26 * HOUR - MINUTE,
                Ok(([26 * HOUR, 26 * HOUR - 15 * MINUTE], 60)),
            ),
            (3 * HOUR, 24 * HOUR, Err(WindowError::Forgotten)),
            (HOUR, 30 * MINUTE, Err(WindowError::Overlap)),
        ] {
            assert_eq!(windows(since, 0, Some(earlier)), expected, "{since} {earlier}");
        }
    }
}
