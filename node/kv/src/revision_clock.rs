//! The revision that a keyspace goes on from where its newest writes may be lost: after a restore, and after a lost quorum.
//!
//! Clients may have seen later revisions than the data has, also after an earlier restore of the same data, and would miss
//! changes if those came again. Only a clock is beyond them all, if it counts faster than a keyspace writes.

use crate::ops::Revision;
use std::ops::Range;
use std::time::Duration;

/// Newest revision that can be loaded: the keyspace needs more after it, for longer than any cluster will run.
pub const REVISION_MAX: i64 = i64::MAX / 2;
/// How far revisions go ahead, at least, where [`revision_after`] cannot use the clock. `etcdutl` advises as much: a week with
/// 1,500 writes a second.
pub const REVISION_JUMP: i64 = 1_000_000_000;
/// Revisions from here on are a time in microseconds. It is 2020, which no keyspace reaches by writes.
pub const CLOCK_REVISION_MIN: i64 = 1_577_836_800_000_000;

struct RevisionClock {
    /// The time since 1970 at its first revision.
    epoch: Duration,
    micros_per_revision: u64,
    revisions: Range<i64>,
}

/// Counts 100,000 revisions a second from 2026 to 2057, in at most 14 digits: LuaJIT and lua-cjson round longer numbers. It
/// begins beyond a keyspace that has taken 3,000 writes a second for ten years.
const COARSE_CLOCK: RevisionClock = RevisionClock {
    epoch: Duration::from_secs(1_767_225_600),
    micros_per_revision: 10,
    revisions: 1_000_000_000_000..100_000_000_000_000,
};

/// For keyspaces beyond the coarse clock. Release d7ef0d03 takes every restored keyspace there.
const MICROSECOND_CLOCK: RevisionClock = RevisionClock {
    epoch: Duration::from_micros(CLOCK_REVISION_MIN.unsigned_abs()),
    micros_per_revision: 1,
    revisions: CLOCK_REVISION_MIN..REVISION_MAX / 2,
};

impl RevisionClock {
    fn revision_at(&self, since_1970: Duration) -> Option<i64> {
        let ticks = since_1970.checked_sub(self.epoch)?.as_micros() / u128::from(self.micros_per_revision);
        let revision = self.revisions.start.checked_add(i64::try_from(ticks).ok()?)?;
        self.revisions.contains(&revision).then_some(revision)
    }

    fn time_of(&self, revision: i64) -> Option<Duration> {
        let ticks = revision.abs_diff(self.revisions.start);
        self.revisions
            .contains(&revision)
            .then(|| self.epoch + Duration::from_micros(ticks * self.micros_per_revision))
    }
}

/// The revision to go on from, where `newest` is the newest one that is known. It has at most 14 digits, unless `newest` is
/// nearly as long or longer.
#[must_use]
pub fn revision_after(Revision(newest): Revision, since_1970: Duration) -> Revision {
    let clock = if newest < COARSE_CLOCK.revisions.end {
        COARSE_CLOCK
    } else {
        MICROSECOND_CLOCK
    };
    Revision(match clock.revision_at(since_1970) {
        Some(now) if now > newest => now,
        // The data is ahead of the clock. The remainder still sets two restores of it apart.
        Some(now) => newest.saturating_add(REVISION_JUMP + now % REVISION_JUMP),
        None => newest.saturating_add(REVISION_JUMP),
    })
}

/// The time since 1970 at which [`revision_after`] gives this revision; `None` if neither of its clocks ever does. For a
/// restored keyspace, that is the time of the restore, or a little later once it has taken writes.
#[must_use]
pub fn clock_time(Revision(revision): Revision) -> Option<Duration> {
    COARSE_CLOCK
        .time_of(revision)
        .or_else(|| MICROSECOND_CLOCK.time_of(revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const YEAR: u64 = 31_557_600;
    const START_OF_2027: u64 = 1_798_761_600;
    /// What d7ef0d03 gave a keyspace on that day.
    const RELEASED: i64 = 1_798_761_600_000_000;
    const LUA_MAX: i64 = 99_999_999_999_999;

    fn after(newest: i64, seconds: u64) -> i64 {
        revision_after(Revision(newest), Duration::from_secs(seconds)).0
    }

    #[test]
    fn a_keyspace_that_is_restored_daily_for_thirty_years_keeps_fourteen_digits() {
        let mut newest = 7;
        for time in (START_OF_2027..START_OF_2027 + 30 * YEAR).step_by(86_400) {
            let restored = after(newest, time);
            assert_eq!(clock_time(Revision(restored)), Some(Duration::from_secs(time)));
            newest = restored + 86_400 * 99_999;
        }
        assert!(newest <= LUA_MAX, "{newest}");
    }

    #[test]
    fn a_keyspace_with_more_digits_keeps_microseconds() {
        for newest in [LUA_MAX + 1, RELEASED] {
            let restored = after(newest, START_OF_2027 + 60);
            assert_eq!(restored, RELEASED + 60_000_000);
            let time = clock_time(Revision(restored));
            assert_eq!(time, Some(Duration::from_secs(START_OF_2027 + 60)));
        }
    }

    #[test]
    fn a_clock_that_is_decades_wrong_is_not_used() {
        for seconds in [0, START_OF_2027 - 20 * YEAR, START_OF_2027 + 40 * YEAR, u64::MAX] {
            assert_eq!(after(7, seconds), 7 + REVISION_JUMP);
        }
    }

    #[test]
    fn data_that_is_ahead_of_the_clock_goes_on_elsewhere_a_minute_later() {
        let newest = LUA_MAX / 2;
        let [first, second] = [0, 60].map(|later| after(newest, START_OF_2027 + later));
        assert!(first >= newest + REVISION_JUMP && second <= LUA_MAX);
        assert_eq!(second - first, 60 * 100_000);
    }

    #[test]
    fn revisions_that_come_from_writes_are_no_times() {
        for revision in [i64::MIN, 0, 1, 999 * REVISION_JUMP, LUA_MAX + 1, i64::MAX] {
            assert_eq!(clock_time(Revision(revision)), None);
        }
    }

    proptest! {
        #[test]
        fn revisions_go_ahead_whatever_the_clock_says(newest in 0..REVISION_MAX, shift in 0..62, seconds in 0..200 * YEAR) {
            let newest = newest >> shift;
            let restored = after(newest, seconds);
            prop_assert!(restored > newest);
            prop_assert!(restored <= LUA_MAX || newest > LUA_MAX - 2 * REVISION_JUMP);
        }
    }
}
