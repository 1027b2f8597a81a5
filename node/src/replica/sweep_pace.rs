//! How much of its time the apply thread gives to deleting old revisions. Pure.

use althing_store::StoreSize;
use std::time::Duration;

/// Longest time in one turn: what is applied next waits so much longer at most, and one step of a sweep.
const TURN_MAX: Duration = Duration::from_millis(10);
/// Old rows that are no hurry: what a cluster under load writes in a few seconds.
const ROWS_EASY: u64 = 100_000;
/// A large row counts as one more for every so many bytes. Otherwise 100,000 old rows of a MiB would be no hurry.
const ROW_BYTES: u64 = 1 << 10;

/// While clients write, the thread rests so many times as long as it has deleted. With four, the p99 of puts was nearly three
/// times as long during a compaction (`cargo xtask bench large`).
const REST_TIMES: u64 = 12;
/// Longest rest: a step that has waited long for the disk must not hold up the next ones for seconds.
const REST_MAX: Duration = Duration::from_millis(200);

/// Clients count as writing for so long after the thread has heard of an entry. Of those that the event loop applies, it hears
/// only between its steps. Without this time, it would not rest between two puts, and the second one would find the processors busy.
const WRITING_FOR: Duration = Duration::from_millis(250);

/// Whether the thread must rest between its steps, so long after it has heard of an entry; `None` if it never has.
pub(super) fn clients_write(since_entry: Option<Duration>) -> bool {
    since_entry.is_some_and(|since| since < WRITING_FOR)
}

/// What the groups have that delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct History {
    /// Rows of keys as they are now.
    pub(super) live: u64,
    /// Other rows, without retained history. Those that are not compacted yet are among them.
    pub(super) old: u64,
}

impl History {
    /// With another group's.
    pub(super) fn and(self, size: StoreSize) -> Self {
        // Retained history stays. Its rows are taken to be as long as the others.
        let retained = u128::from(size.revisions) * u128::from(size.retained) / u128::from(size.in_use.max(1));
        let stays = size.keys.saturating_add(u64::try_from(retained).unwrap_or(u64::MAX));
        let weight = 1 + size.in_use / size.revisions.max(1) / ROW_BYTES;
        Self {
            live: self.live + size.keys * weight,
            old: self.old + size.revisions.saturating_sub(stays) * weight,
        }
    }
}

/// How long to delete in a turn that took so long to apply entries: the larger the share of old rows, the longer, up to
/// as long as that. So the share grows until rows are deleted as fast as they get old, and a member under load does no
/// more than it must.
pub(super) fn allowance(applying: Duration, History { live, old }: History) -> Duration {
    let micros =
        u64::try_from(applying.min(TURN_MAX * 100).as_micros()).expect("invariant: a second has a million of them");
    Duration::from_micros(micros * old / (live + old + ROWS_EASY)).min(TURN_MAX)
}

/// How long not to delete after deleting for so long while clients write. The rest gets shorter once there are more old rows than
/// others, so that rows are still deleted as fast as they get old.
pub(super) fn rest(deleting: Duration, History { live, old }: History) -> Duration {
    let micros = u64::try_from(deleting.min(REST_MAX).as_micros()).expect("invariant: a second has a million of them");
    let easy = live + ROWS_EASY;
    Duration::from_micros(micros * REST_TIMES * easy / old.max(easy)).min(REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_still_write_in_the_gaps_between_their_puts() {
        let since = [None, Some(0), Some(54), Some(1_000)].map(|ms| ms.map(Duration::from_millis));
        assert_eq!(since.map(clients_write), [false, true, true, false]);
    }

    #[test]
    fn retained_history_is_no_reason_to_hurry() {
        let size = |retained| StoreSize {
            in_use: 1_000,
            keys: 10,
            revisions: 100,
            retained,
            ..StoreSize::default()
        };
        let old = |retained| History::default().and(size(retained)).old;
        assert_eq!([0, 700, 1_000].map(old), [90, 20, 0]);
    }

    #[test]
    fn a_gib_of_old_rows_is_a_reason_to_hurry_however_few_they_are() {
        let deleting = Duration::from_millis(2);
        for row_bytes in [100, 100 << 10, 1 << 20] {
            let size = StoreSize {
                in_use: 1 << 30,
                keys: 10,
                revisions: (1 << 30) / row_bytes,
                ..StoreSize::default()
            };
            assert!(
                rest(deleting, History::default().and(size)) < 2 * deleting,
                "{row_bytes}"
            );
        }
    }

    #[test]
    fn the_rest_gets_shorter_when_old_rows_pile_up() {
        let ms = Duration::from_millis;
        for (deleting, live, old, rests) in [
            (ms(2), 0, 0, ms(24)),
            (ms(2), 20_000_000, 20_000_000, ms(24)),
            (ms(2), 100_000, 1_600_000, ms(3)),
            (ms(900), 0, 0, REST_MAX),
        ] {
            assert_eq!(
                rest(deleting, History { live, old }),
                rests,
                "{deleting:?} {live} {old}"
            );
        }
    }

    #[test]
    fn the_more_of_the_rows_are_old_the_longer_they_are_deleted() {
        let ms = Duration::from_millis;
        for (applying, live, old, allowed) in [
            (ms(4), 0, 0, ms(0)),
            (ms(4), 100_000, 200_000, ms(2)),
            (ms(4), 1_000_000, 100_000, Duration::from_micros(333)),
            (ms(4), 0, 100_000_000, Duration::from_micros(3_996)),
            (ms(400), 0, 100_000_000, ms(10)),
        ] {
            assert_eq!(
                allowance(applying, History { live, old }),
                allowed,
                "{live} live and {old} old"
            );
        }
    }
}
