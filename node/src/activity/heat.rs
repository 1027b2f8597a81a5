//! Which keys clients read and write over time, in a fixed number of key ranges and columns.
//!
//! The ranges follow the load. One that takes much of it is divided at a key in the middle of its requests, and the quietest neighbours are
//! joined. What a range had before it was divided is shared evenly between both parts, since nothing else is known of it.
//!
//! The scheduler's split key of each shard (`GroupReport::middle`) is no substitute: it is only one key per shard, it does not count reads,
//! and only the shard's leader knows it.

use std::collections::VecDeque;
use std::ops;

/// Most ranges: about as many as a person tells apart on a screen.
pub(crate) const RANGES_MAX: usize = 48;
/// Ranges that are left when some were joined, so that there is room for what is divided next, and for other keyspaces.
const RANGES_KEPT: usize = 40;
/// Keyspaces whose ranges are joined. If there are more, the quietest is left out instead: one range for each of hundreds of tenants would
/// not say which keys are hot.
const KEYSPACES_MAX: usize = 20;
/// Columns: with [`COLUMN_SECONDS`], the last hour.
pub(super) const COLUMNS: usize = 60;
/// Length of a column.
pub(super) const COLUMN_SECONDS: u64 = 60;
/// Columns whose load decides which ranges are divided: with one alone, a single burst would.
const LATELY: usize = 5;
/// A range is divided if it has more than one part in so many of the load.
const BUSY_PART: u64 = 20;
/// Bytes that weigh as much as a request: a page of memory.
pub(crate) const BYTES_PER_REQUEST: u64 = 4_096;
/// Bytes of a key that are kept: enough to tell the objects of a Kubernetes namespace apart.
const KEY_BYTES_MAX: usize = 128;
/// Last keys of a range that are kept, to find its middle.
const KEYS_KEPT: usize = 8;
/// Requests that are counted one by one in a column. If there are more, one of several is counted and stands for the others: all threads share
/// the lock that this needs.
const COUNTED_MAX: u64 = 16_384;
/// Bound of [`HeatMap::share`]: a billion requests a second would need less.
const SHARE_MAX: u32 = 24;

/// How a map gets by with fewer ranges.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fewer {
    /// This range takes over the next one.
    Join(usize),
    /// These are left out: all ranges of a keyspace.
    LeaveOut(ops::Range<usize>),
}

impl Fewer {
    /// Chooses what has the least load. `ranges` are the keyspace and the load of each range, in the order of the map. `None`: there is at
    /// most one range of each keyspace, and few keyspaces.
    pub(crate) fn choose<K: PartialEq>(ranges: &[(K, u64)]) -> Option<Self> {
        let keyspaces = move || ranges.chunk_by(|(left, _), (right, _)| left == right);
        if keyspaces().count() > KEYSPACES_MAX {
            let mut end = 0;
            let loads = keyspaces().map(|ranges| {
                let start = end;
                end += ranges.len();
                (ranges.iter().map(|(_, load)| load).sum::<u64>(), start..end)
            });
            let quietest = loads.min_by_key(|(load, _)| *load);
            return quietest.map(|(_, places)| Self::LeaveOut(places));
        }
        let neighbours = (1..ranges.len()).filter(|at| ranges[at - 1].0 == ranges[*at].0);
        let quietest = neighbours.min_by_key(|at| ranges[at - 1].1 + ranges[*at].1);
        quietest.map(|at| Self::Join(at - 1))
    }
}

/// What a range has taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) bytes: u64,
}

impl Load {
    fn weight(&self) -> u64 {
        self.reads + self.writes + self.bytes / BYTES_PER_REQUEST
    }

    fn add(&mut self, other: Self) {
        self.reads += other.reads;
        self.writes += other.writes;
        self.bytes += other.bytes;
    }

    /// Keeps one half, and returns the other one.
    fn halve(&mut self) -> Self {
        let half = Self {
            reads: self.reads / 2,
            writes: self.writes / 2,
            bytes: self.bytes / 2,
        };
        self.reads -= half.reads;
        self.writes -= half.writes;
        self.bytes -= half.bytes;
        half
    }
}

/// The keys from one on, up to the next range of the same keyspace.
#[derive(Debug)]
pub(super) struct Range {
    pub(super) keyspace: u32,
    pub(super) start: Vec<u8>,
    /// By column, the present one last.
    pub(super) loads: VecDeque<Load>,
    /// Keys that were asked for last.
    keys: Vec<Vec<u8>>,
    /// Counts the keys, to find the place of the next.
    keys_seen: usize,
}

impl Range {
    /// Of all keys of a keyspace.
    fn whole(keyspace: u32) -> Self {
        Self {
            keyspace,
            start: Vec::new(),
            loads: VecDeque::from(vec![Load::default(); COLUMNS]),
            keys: Vec::new(),
            keys_seen: 0,
        }
    }

    fn begin_columns(&mut self, count: usize) {
        self.loads.drain(..count);
        self.loads.resize(COLUMNS, Load::default());
    }

    /// The load of the last `columns` columns.
    fn weight(&self, columns: usize) -> u64 {
        self.loads.iter().rev().take(columns).map(Load::weight).sum()
    }

    fn count(&mut self, key: &[u8], load: Load) {
        if let Some(present) = self.loads.back_mut() {
            present.add(load);
        }
        let key = &key[..key.len().min(KEY_BYTES_MAX)];
        match self.keys.get_mut(self.keys_seen % KEYS_KEPT) {
            Some(oldest) => {
                oldest.clear();
                oldest.extend_from_slice(key);
            }
            None => self.keys.push(key.to_vec()),
        }
        self.keys_seen += 1;
    }

    /// Where to divide it. If most requests are for its first key, that one gets a range of its own.
    fn middle(&self) -> Option<Vec<u8>> {
        let mut keys: Vec<&Vec<u8>> = self.keys.iter().collect();
        keys.sort_unstable();
        let middle = *keys.get(keys.len() / 2)?;
        if *middle > self.start {
            return Some(middle.clone());
        }
        // Keys are told apart up to that length only.
        (self.start.len() < KEY_BYTES_MAX).then(|| [self.start.as_slice(), &[0]].concat())
    }

    /// Cuts everything from a key on off.
    fn split_off(&mut self, start: Vec<u8>) -> Self {
        let keys = std::mem::take(&mut self.keys);
        let (lower, upper) = keys.into_iter().partition(|key| *key < start);
        self.keys = lower;
        Self {
            keyspace: self.keyspace,
            loads: self.loads.iter_mut().map(Load::halve).collect(),
            keys: upper,
            keys_seen: 0,
            start,
        }
    }

    /// Takes its right neighbour over.
    fn join(&mut self, right: Self) {
        for (load, other) in self.loads.iter_mut().zip(right.loads) {
            load.add(other);
        }
        self.keys.extend(right.keys);
        self.keys.truncate(KEYS_KEPT);
    }
}

/// The load of all keys.
#[derive(Debug, Default)]
pub(super) struct HeatMap {
    /// Number of the present column.
    column: u64,
    /// By keyspace and first key. The first range of a keyspace begins at the empty key.
    ranges: Vec<Range>,
    /// Requests that were counted in this column since `share` changed.
    counted: u64,
    share: u32,
}

impl HeatMap {
    /// The exponent of two for the share of requests to count: one of so many, which stands for all of them.
    pub(super) fn share(&self) -> u32 {
        self.share
    }

    /// The ranges, by keyspace and first key.
    pub(super) fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    /// It is the time of this column now. An earlier one changes nothing.
    pub(super) fn advance(&mut self, column: u64) {
        let passed = column.saturating_sub(self.column);
        if passed == 0 {
            return;
        }
        let present = self.ranges.iter().filter_map(|range| range.loads.back());
        let requests: u64 = present.map(|load| load.reads + load.writes).sum();
        // After a pause nothing is known of the requests to come.
        let expected = if passed == 1 { requests } else { 0 };
        self.share = (expected / COUNTED_MAX)
            .checked_ilog2()
            .map_or(0, |log| log + 1)
            .min(SHARE_MAX);
        self.counted = 0;
        self.column = column;
        let passed = usize::try_from(passed).unwrap_or(COLUMNS).min(COLUMNS);
        self.ranges.iter_mut().for_each(|range| range.begin_columns(passed));
    }

    /// Counts a request for a key.
    pub(super) fn count(&mut self, column: u64, keyspace: u32, key: &[u8], load: Load) {
        self.advance(column);
        if let Some(at) = self.find(keyspace, key) {
            self.ranges[at].count(key, load);
        }
        // Also without a range: room is made after some requests, and the share bounds how many of them take the lock.
        self.counted += 1;
        // Soon after the first requests, so that the map is of use at once, and then ever more seldom.
        if self.counted >= KEYS_KEPT as u64 && self.counted.is_power_of_two() {
            self.follow_load();
        }
        if self.counted >= COUNTED_MAX {
            self.counted = 0;
            self.share = (self.share + 1).min(SHARE_MAX);
        }
    }

    /// The range of a key. `None` if its keyspace has none, and there is no room until [`HeatMap::follow_load`] makes some.
    fn find(&mut self, keyspace: u32, key: &[u8]) -> Option<usize> {
        let starts_before = |range: &Range| (range.keyspace, range.start.as_slice()) <= (keyspace, key);
        let after = self.ranges.partition_point(starts_before);
        let before = after.checked_sub(1);
        if let Some(at) = before.filter(|at| self.ranges[*at].keyspace == keyspace) {
            return Some(at);
        }
        if self.ranges.len() >= RANGES_MAX {
            return None;
        }
        self.ranges.insert(after, Range::whole(keyspace));
        Some(after)
    }

    /// Joins what is quiet and divides what is busy.
    fn follow_load(&mut self) {
        self.make_room();
        let all: u64 = self.ranges.iter().map(|range| range.weight(LATELY)).sum();
        // From the end, so that the others keep their places.
        for at in (0..self.ranges.len()).rev() {
            if self.ranges.len() < RANGES_MAX && self.ranges[at].weight(LATELY) * BUSY_PART > all {
                self.divide(at);
            }
        }
        // A keyspace whose clients come next needs a place too.
        self.make_room();
    }

    fn divide(&mut self, at: usize) {
        let Some(middle) = self.ranges[at].middle() else {
            return;
        };
        let next = self.ranges.get(at + 1);
        let next = next.filter(|next| next.keyspace == self.ranges[at].keyspace);
        // It has a single key already.
        if next.is_some_and(|next| next.start <= middle) {
            return;
        }
        let upper = self.ranges[at].split_off(middle);
        self.ranges.insert(at + 1, upper);
    }

    fn make_room(&mut self) {
        while self.ranges.len() > RANGES_KEPT {
            let ranges = self.ranges.iter();
            let loads: Vec<(u32, u64)> = ranges.map(|range| (range.keyspace, range.weight(COLUMNS))).collect();
            match Fewer::choose(&loads) {
                Some(Fewer::Join(at)) => {
                    let right = self.ranges.remove(at + 1);
                    self.ranges[at].join(right);
                }
                Some(Fewer::LeaveOut(places)) => {
                    self.ranges.drain(places);
                }
                None => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Load = Load {
        reads: 1,
        writes: 0,
        bytes: 10,
    };

    fn key(number: usize) -> Vec<u8> {
        format!("/pods/{number:05}").into_bytes()
    }

    /// The load of all ranges in the column that is so old.
    fn total(map: &HeatMap, age: usize) -> Load {
        let mut total = Load::default();
        for range in map.ranges() {
            total.add(range.loads[COLUMNS - 1 - age]);
        }
        total
    }

    #[test]
    fn ranges_follow_the_load_and_nothing_is_lost_while_they_change() {
        let mut map = HeatMap::default();
        // Every key of a hundred, in an order that is none.
        for number in 0..4_000 {
            map.count(1, 1, &key(number * 37 % 100), READ);
        }
        let expected = Load {
            reads: 4_000,
            writes: 0,
            bytes: 40_000,
        };
        assert_eq!(total(&map, 0), expected);
        let ranges = map.ranges();
        assert!((10..=RANGES_MAX).contains(&ranges.len()), "{}", ranges.len());
        assert!(ranges[0].start.is_empty() && ranges.is_sorted_by_key(|range| &range.start));
        let largest = ranges.iter().map(|range| range.weight(1)).max().unwrap();
        assert!(largest < 4_000 / 4, "one range still has {largest} of 4000 requests");
    }

    #[test]
    fn a_key_that_takes_most_of_the_load_gets_a_range_of_its_own() {
        let mut map = HeatMap::default();
        for number in 0..2_000 {
            let hot = number % 4 != 0;
            map.count(1, 1, &key(if hot { 500 } else { number % 997 }), READ);
        }
        let at = map.ranges().iter().position(|range| range.start == key(500)).unwrap();
        assert_eq!(map.ranges()[at + 1].start, [key(500), vec![0]].concat());
    }

    #[test]
    fn a_busy_keyspace_gets_its_ranges_however_many_quiet_ones_came_before() {
        let mut map = HeatMap::default();
        for keyspace in 0..200 {
            map.count(1, keyspace, &key(1), READ);
        }
        for number in 0..1_000 {
            map.count(1, 500, &key(number * 37 % 100), READ);
        }
        let of_busy: Vec<&Range> = map.ranges().iter().filter(|range| range.keyspace == 500).collect();
        assert!(of_busy.len() >= 3, "{of_busy:?}");
        let reads: u64 = of_busy.iter().map(|range| range.loads[COLUMNS - 1].reads).sum();
        assert!(reads > 900, "{reads} of 1000 requests are shown");
    }

    #[test]
    fn the_map_forgets_after_an_hour_and_stays_small_whatever_clients_do() {
        let mut map = HeatMap::default();
        for column in 1..100 {
            for number in 0..100 {
                let long = [key(number * column as usize), vec![7; 1_000]].concat();
                map.count(column, (number % 60) as u32, &long, READ);
            }
            assert!(map.ranges().len() <= RANGES_MAX);
        }
        assert!(map.ranges().iter().all(|range| range.start.len() <= KEY_BYTES_MAX + 1));
        assert!(total(&map, 0).reads > 0);
        map.advance(100);
        assert_eq!(total(&map, 0), Load::default());
        assert!(total(&map, 1).reads > 0);
        // The clock of the caller was set back: the column goes on.
        map.advance(3);
        assert!(total(&map, 1).reads > 0);
        map.advance(10_000);
        assert!((0..COLUMNS).all(|age| total(&map, age) == Load::default()));
    }

    #[test]
    fn of_many_requests_some_are_counted_and_stand_for_the_others() {
        let mut map = HeatMap::default();
        let (mut asked, mut counted) = (0_u64, 0_u64);
        while asked < 1_000_000 {
            let stands_for = 1 << map.share();
            let load = Load {
                writes: stands_for,
                ..Load::default()
            };
            map.count(1, 1, &key((counted % 100) as usize), load);
            asked += stands_for;
            counted += 1;
        }
        assert!(counted < 150_000, "{counted}");
        assert_eq!(total(&map, 0).writes, asked);
        // The next column begins with the share that this one needed, and after a pause every request counts.
        map.advance(2);
        assert_eq!(map.share(), 6);
        map.advance(4);
        assert_eq!(map.share(), 0);
    }
}
