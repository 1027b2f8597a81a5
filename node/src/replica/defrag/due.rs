//! When the state store's files are worth work. Pure.

use althing_store::{CleaningScope, SpaceUse};
use std::time::Duration;

const MIB: u64 = 1 << 20;
/// Less garbage than this of one kind is left alone, and so is less than one part in so many of what is live.
const GARBAGE_BYTES_MIN: u64 = 16 * MIB;
const GARBAGE_PARTS: u64 = 32;
/// The same for sled's file, all of which a start reads.
const SLED_GARBAGE_PARTS: u64 = 64;
/// The same for values that may lie apart.
const UNORDERED_PARTS: u64 = 16;
/// The same for values in sled, each of which a start reads, with the garbage around it.
const INLINE_PARTS: u64 = 100;
/// Garbage that is worth work on a volume that is short of space.
const SHORT_BYTES_MIN: u64 = 2 * MIB;
/// Free pages are kept for the next writes while the files and a copy of sled's rows take less than so many percent of what is live.
const RELEASE_PERCENT: u64 = 140;
/// Times its rows that a new file of sled takes at most.
const SLED_FACTOR: u64 = 2;
/// The most that it takes in the long run, with its segments cleaned. Below that, a copy is made only while the files are out of proportion.
const CLEANED_SLED_FACTOR: u64 = 3;

/// About the garbage of a copy that its cleaning has not reached.
const COPY_GARBAGE_BYTES: u64 = 6 * MIB;

/// The room that a copy of sled's rows needs. One that needs more is given up before the volume is full.
pub(super) fn copy_bytes(space: SpaceUse) -> u64 {
    let bytes = space.sled_rows + space.sled_rows.min(COPY_GARBAGE_BYTES);
    // For sled's own bytes, and segments that are not full.
    bytes + bytes / 4
}

/// The part of that which a copy under way has not taken yet.
pub(super) fn unwritten_copy_bytes(space: SpaceUse) -> u64 {
    copy_bytes(space).saturating_sub(space.sled_copy)
}

/// A member is calm once it has written less than so many bytes of values in each of its looks for `CALM_AFTER`.
const CALM_BYTES_MAX: u64 = 2 * MIB;
const CALM_AFTER: Duration = Duration::from_secs(10);
/// One that is never calm brings its values into order so often.
const ORDER_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// When values are brought into order. That helps only later reads from the disk, so it gives way to many writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OrderSchedule {
    unordered_values: u64,
    is_under_way: bool,
    last_busy: Duration,
    last_in_order: Duration,
}

impl OrderSchedule {
    /// Takes a look into account. Times count from any fixed moment.
    pub(super) fn observe(&mut self, fill: StoreFill, now: Duration) {
        let before = std::mem::replace(&mut self.unordered_values, fill.space.unordered_values);
        if self.unordered_values >= before + CALM_BYTES_MAX {
            self.last_busy = now;
        }
        let was_under_way = std::mem::replace(&mut self.is_under_way, fill.space.is_partly_ordered);
        if !fill.lacks_order() || was_under_way && !self.is_under_way {
            self.last_in_order = now;
        }
    }

    pub(super) fn is_calm(self, now: Duration) -> bool {
        now >= self.last_busy + CALM_AFTER
    }

    /// Moved values leave free pages, so it also gives way to their release.
    pub(super) fn is_due(self, fill: StoreFill, now: Duration) -> bool {
        let is_time = self.is_calm(now) || now >= self.last_in_order + ORDER_INTERVAL_MAX;
        is_time && fill.lacks_order() && !fill.is_release_due()
    }
}

/// The files, and whether their volume is short of space.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoreFill {
    pub(super) space: SpaceUse,
    pub(super) is_short: bool,
}

impl StoreFill {
    fn live(self) -> u64 {
        self.space.sled_rows + self.space.logged_values
    }

    fn garbage_min(self, parts: u64) -> u64 {
        if self.is_short {
            SHORT_BYTES_MIN
        } else {
            GARBAGE_BYTES_MIN.max(self.live() / parts)
        }
    }

    /// Whether the files are out of proportion, so that work on them goes before the comfort of clients.
    pub(super) fn is_behind(self) -> bool {
        let at_a_copy = self.space.sled_file + SLED_FACTOR * self.space.sled_rows + self.space.value_file;
        self.is_short || 100 * at_a_copy >= RELEASE_PERCENT * self.live()
    }

    /// Whether free pages should go back to the volume.
    pub(super) fn is_release_due(self) -> bool {
        self.is_short || self.is_behind() && self.space.free_pages >= self.garbage_min(GARBAGE_PARTS)
    }

    fn lacks_order(self) -> bool {
        self.space.is_partly_ordered || self.space.unordered_values >= self.garbage_min(UNORDERED_PARTS)
    }

    pub(super) fn due_cleaning(self) -> Option<CleaningScope> {
        if self.space.sparse >= self.garbage_min(GARBAGE_PARTS) || self.space.rows_without_heads > 0 {
            return Some(CleaningScope::Everything);
        }
        let inline_max = GARBAGE_BYTES_MIN.max(self.live() / INLINE_PARTS);
        (self.space.inline_values >= inline_max && !self.is_short).then_some(CleaningScope::InlineValues)
    }

    fn sled_exceeds(self, times_rows: u64) -> bool {
        self.space.sled_file >= times_rows * self.space.sled_rows + self.garbage_min(SLED_GARBAGE_PARTS)
    }

    /// Whether sled's file is much larger than a new one.
    pub(super) fn is_sled_loose(self) -> bool {
        self.sled_exceeds(SLED_FACTOR)
    }

    /// Whether sled's rows should be copied. It would give little back if they are much as after the `last` copy.
    pub(super) fn is_copy_due(self, last: SpaceUse) -> bool {
        let SpaceUse {
            sled_file,
            sled_rows,
            logged_values,
            ..
        } = self.space;
        let is_large = if self.is_short {
            self.is_sled_loose()
        } else if logged_values < sled_rows {
            // A store of small values is nearly all in sled, so a copy costs more.
            self.is_sled_loose() && sled_file >= (CLEANED_SLED_FACTOR + 1) * sled_rows
        } else {
            self.sled_exceeds(CLEANED_SLED_FACTOR) || self.is_behind() && self.is_sled_loose()
        };
        let is_as_tight = 4 * sled_file <= 5 * last.sled_file && 5 * sled_rows >= 4 * last.sled_rows;
        is_large && !is_as_tight
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(sled_file: u64, sled_rows: u64, logged_values: u64) -> StoreFill {
        let space = SpaceUse {
            sled_file: sled_file * MIB,
            sled_rows: sled_rows * MIB,
            value_file: logged_values * MIB,
            logged_values: logged_values * MIB,
            ..SpaceUse::default()
        };
        StoreFill { space, is_short: false }
    }

    fn short(fill: StoreFill) -> StoreFill {
        StoreFill { is_short: true, ..fill }
    }

    #[test]
    fn sleds_rows_are_copied_when_its_garbage_counts_beside_what_is_live() {
        for (fill, expected, why) in [
            (fill(1_300, 12, 0), true, "after a burst"),
            (fill(15, 0, 0), false, "it is small"),
            (fill(300, 100, 0), false, "three times is sled's own way"),
            (fill(400, 100, 0), true, "four times is not"),
            (fill(350, 100, 4_000), false, "beside these values it is little"),
            (fill(350, 100, 1_000), true, "beside these it is not"),
            (fill(230, 100, 1_000), false, "the files are in proportion"),
            (fill(230, 100, 700), true, "a later copy would bring them far beyond it"),
            (short(fill(210, 100, 0)), true, "the volume is full"),
            (short(fill(200, 100, 0)), false, "it would give nothing back"),
        ] {
            assert_eq!(fill.is_copy_due(SpaceUse::default()), expected, "{why}");
        }
    }

    #[test]
    fn a_copy_under_way_is_not_counted_again_in_the_room_that_is_kept_for_it() {
        let kept = [0, 100, 200].map(|written| {
            let space = SpaceUse {
                sled_copy: written * MIB,
                ..fill(400, 98, 0).space
            };
            unwritten_copy_bytes(space) / MIB
        });
        assert_eq!(kept, [130, 30, 0]);
    }

    #[test]
    fn a_file_is_copied_again_only_after_it_has_grown_or_lost_rows() {
        let later = [fill(310, 100, 0), fill(390, 100, 0), fill(300, 70, 0)];
        assert_eq!(
            later.map(|now| short(now).is_copy_due(fill(300, 100, 0).space)),
            [false, true, true]
        );
    }

    #[test]
    fn free_pages_are_kept_for_the_next_writes_while_the_files_are_in_proportion() {
        let with_free = |free| {
            let mut fill = fill(20, 10, 1_000);
            fill.space.free_pages = free * MIB;
            fill.space.value_file += free * MIB;
            fill
        };
        let due = [with_free(300), with_free(400), short(with_free(1))].map(StoreFill::is_release_due);
        assert_eq!(due, [false, true, true]);
    }

    #[test]
    fn values_are_brought_into_order_when_writes_are_few_or_after_an_hour_and_never_on_a_full_volume() {
        let with_unordered = |mib| {
            let mut fill = fill(20, 10, 1_000);
            fill.space.unordered_values = mib * MIB;
            fill
        };
        let first_due = |look: &dyn Fn(u64) -> StoreFill| {
            let mut schedule = OrderSchedule::default();
            (0..10_000).step_by(2).find(|&second| {
                let (fill, now) = (look(second), Duration::from_secs(second));
                schedule.observe(fill, now);
                schedule.is_due(fill, now)
            })
        };
        assert_eq!(first_due(&|second| with_unordered(10 * second.min(30))), Some(40));
        assert_eq!(first_due(&|second| with_unordered(10 * second)), Some(3_606));
        assert_eq!(first_due(&|_| with_unordered(60)), None);
        assert_eq!(first_due(&|_| short(with_unordered(500))), None);
    }

    #[test]
    fn only_sparse_segments_and_missing_heads_need_a_pass_over_all_rows() {
        use CleaningScope::{Everything, InlineValues};
        let with = |sparse, inline, rows_without_heads| {
            let mut fill = fill(200, 100, 3_100);
            (fill.space.sparse, fill.space.inline_values) = (sparse * MIB, inline * MIB);
            fill.space.rows_without_heads = rows_without_heads;
            fill
        };
        for (fill, expected) in [
            (with(99, 31, 0), None),
            (with(99, 32, 0), Some(InlineValues)),
            (with(100, 32, 0), Some(Everything)),
            (with(0, 0, 1), Some(Everything)),
            (short(with(2, 0, 0)), Some(Everything)),
            (short(with(0, 32, 0)), None),
        ] {
            assert_eq!(fill.due_cleaning(), expected, "{fill:?}");
        }
    }
}
