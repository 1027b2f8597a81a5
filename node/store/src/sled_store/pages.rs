//! Decides where values lie in the value log. Pure: `value_log.rs` reads and writes the file.
//!
//! The values of one batch lie next to each other, and may share a page. A page is written again only after all of its
//! values are gone. So a torn write damages no value in use, and the kernel never reads a page in order to change it.
//!
//! A value that shares its first and last page leaves a gap that is too small for its next version. So it gets pages of its own if it
//! fills most of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The page of the kernel's cache, and the sector of most disks.
pub(super) const PAGE_BYTES: u64 = 4 << 10;
/// Pages whose counts are stored in one row. A batch of scattered removals writes a row for each, so a row must be small.
const REGION_PAGES: usize = 128;
/// The pages of one region are a segment, which is the unit of cleaning.
pub(super) const SEGMENT_BYTES: u64 = REGION_PAGES as u64 * PAGE_BYTES;

/// A basic cloud volume transfers about so much in the time of one more read.
const GAP_BYTES_MAX: u64 = 32 << 10;

/// The unused rest of a value's own pages is at most so much of its length.
pub const PADDING_PERCENT_MAX: u64 = 40;
/// Values that need fewer pages together fill the shortest gaps. More of them take long runs, and so few system calls.
const BULK_PAGES_MIN: usize = 32;

/// What a value of so many bytes asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    /// A place directly behind another value.
    Dense(u32),
    /// Pages of its own.
    Aligned(u32),
}

impl Placement {
    /// For a value that may be removed long before its neighbours.
    pub(super) fn of_replaceable(len: u32) -> Self {
        let is_cheap = 100 * Self::Aligned(len).bytes() <= (100 + PADDING_PERCENT_MAX) * u64::from(len);
        if is_cheap { Self::Aligned(len) } else { Self::Dense(len) }
    }

    fn bytes(self) -> u64 {
        match self {
            Self::Dense(len) => len.into(),
            Self::Aligned(len) => u64::from(len).next_multiple_of(PAGE_BYTES),
        }
    }
}

/// The bytes of one value in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) len: u32,
}

impl Extent {
    pub(super) fn end(self) -> u64 {
        self.offset + u64::from(self.len)
    }

    /// Whether one read from the disk may as well take both, with the gap between them.
    pub(super) fn leads_to(self, next: Self) -> bool {
        (self.end()..self.end() + GAP_BYTES_MAX).contains(&next.offset)
    }

    pub(super) fn segments(self) -> Range<u64> {
        self.offset / SEGMENT_BYTES..self.end().div_ceil(SEGMENT_BYTES)
    }

    fn pages(self) -> Range<usize> {
        page_count(self.offset - self.offset % PAGE_BYTES)..page_count(self.end())
    }
}

/// Pages that so many bytes need.
fn page_count(bytes: u64) -> usize {
    usize::try_from(bytes.div_ceil(PAGE_BYTES)).expect("invariant: the counts of all pages fit in memory")
}

fn bytes_in_use(counts: &[u8]) -> u64 {
    counts.iter().filter(|count| **count > 0).count() as u64 * PAGE_BYTES
}

/// What a batch has changed of the counts.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Counted {
    /// The new counts of each changed region, by its number. They are stored with the batch. `None` if all are zero.
    pub(super) regions: Vec<(u64, Option<Vec<u8>>)>,
    /// Pages that have lost their last value. They stay reserved until [`Pages::free`].
    pub(super) unused: Vec<usize>,
}

/// The pages of a file.
#[derive(Default)]
pub(super) struct Pages {
    /// For each page, the number of values that have bytes in it.
    counts: Vec<u8>,
    /// The length of each run of free pages, by its first page. No two runs touch.
    runs: BTreeMap<usize, usize>,
    /// The same runs, as length and first page.
    by_length: BTreeSet<(usize, usize)>,
    /// Regions with free pages that may still take space on the volume.
    unreleased: BTreeSet<usize>,
    /// See [`Pages::watch`]: the first page, and for each whether it was written since.
    watched: (usize, Vec<bool>),
}

impl Pages {
    /// From the length of the file, and the stored regions. `None` if the file lacks a page that is in use.
    pub(super) fn load<'a>(file_bytes: u64, regions: impl IntoIterator<Item = (u64, &'a [u8])>) -> Option<Self> {
        let mut pages = Self {
            counts: vec![0; page_count(file_bytes - file_bytes % PAGE_BYTES)],
            ..Self::default()
        };
        for (region, counts) in regions {
            let first = usize::try_from(region).ok()?.checked_mul(REGION_PAGES)?;
            for (at, &count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
                *pages.counts.get_mut(first.checked_add(at)?)? = count;
            }
        }
        let unused = (0..pages.counts.len()).filter(|page| pages.counts[*page] == 0);
        pages.free(&unused.collect::<Vec<_>>());
        Some(pages)
    }

    /// Reserves room for the values of a batch. The file grows only if no free run takes the next value.
    pub(super) fn allocate(&mut self, values: &[Placement]) -> Vec<Extent> {
        let unplaced = |&(Placement::Dense(len) | Placement::Aligned(len)): &Placement| Extent { offset: 0, len };
        let mut extents: Vec<Extent> = values.iter().map(unplaced).collect();
        let all = values.iter().copied().zip(&mut extents);
        let (mut aligned, mut dense): (Vec<_>, Vec<_>) =
            all.partition(|(value, _)| matches!(value, Placement::Aligned(_)));
        let pages = page_count(aligned.iter().map(|(value, _)| value.bytes()).sum());
        if pages >= BULK_PAGES_MIN && self.shortest_run(pages).is_some() {
            self.place(&mut aligned);
        } else {
            aligned.chunks_mut(1).for_each(|one| self.place(one));
        }
        self.place(&mut dense);
        extents
    }

    /// Reserves one run for values that are moved. In gaps, they would waste the end of each, and lie apart.
    pub(super) fn allocate_run(&mut self, lens: &[u32]) -> Vec<Extent> {
        let pages = page_count(lens.iter().copied().map(u64::from).sum());
        if pages == 0 {
            return Vec::new();
        }
        let run = self.take_run(pages, pages, true);
        self.add_run(run.start + pages..run.end);
        let mut end = run.start as u64 * PAGE_BYTES;
        let place = |&len: &u32| {
            let offset = end;
            end += u64::from(len);
            Extent { offset, len }
        };
        lens.iter().map(place).collect()
    }

    /// Bytes of a segment's pages that have values.
    pub(super) fn kept_bytes(&self, segment: u64) -> u64 {
        let counts = usize::try_from(segment)
            .ok()
            .and_then(|segment| self.counts.chunks(REGION_PAGES).nth(segment));
        counts.map_or(0, bytes_in_use)
    }

    /// The same of the whole file.
    pub(super) fn all_kept_bytes(&self) -> u64 {
        bytes_in_use(&self.counts)
    }

    /// The end of the last page.
    pub(super) fn end(&self) -> u64 {
        self.counts.len() as u64 * PAGE_BYTES
    }

    /// Notes from now on which pages are written, in the first segments of `within` that have about so many values. Returns their bytes.
    pub(super) fn watch(&mut self, within: Range<u64>, values_max: usize) -> Range<u64> {
        let (first, mut values) = (page_count(within.start), 0);
        let regions = self.counts[first..page_count(within.end)].chunks(REGION_PAGES);
        let taken = regions.take_while(|counts| {
            let before = values;
            values += counts.iter().copied().map(usize::from).sum::<usize>();
            before < values_max
        });
        let pages: usize = taken.map(<[u8]>::len).sum();
        self.watched = (first, vec![false; pages]);
        within.start..within.start + pages as u64 * PAGE_BYTES
    }

    /// The bytes of these watched pages that were not written since, and are in none of the `values`, which are ordered. `None` if a page
    /// has more values than these.
    pub(super) fn gaps(&self, pages: Range<u64>, values: &[Extent]) -> Option<Vec<Range<u64>>> {
        let mut gaps: Vec<Range<u64>> = Vec::new();
        let mut add = |gap: Range<u64>| match gaps.last_mut() {
            _ if gap.is_empty() => {}
            Some(last) if last.end == gap.start => last.end = gap.end,
            Some(_) | None => gaps.push(gap),
        };
        let (first, written) = &self.watched;
        for page in (page_count(pages.start)..page_count(pages.end)).filter(|page| !written[page - first]) {
            let (mut from, end) = (page as u64 * PAGE_BYTES, (page as u64 + 1) * PAGE_BYTES);
            let inside = values.iter().filter(|value| value.pages().contains(&page));
            if inside.clone().count() < self.counts[page].into() {
                return None;
            }
            for value in inside {
                add(from..value.offset);
                from = from.max(value.end());
            }
            add(from..end);
        }
        Some(gaps)
    }

    /// Lays values behind each other, run by run.
    fn place(&mut self, values: &mut [(Placement, &mut Extent)]) {
        let mut left: u64 = values.iter().map(|(value, _)| value.bytes()).sum();
        let is_bulk = page_count(left) >= BULK_PAGES_MIN;
        let mut values = values.iter_mut().peekable();
        while let Some((next, _)) = values.peek() {
            let run = self.take_run(page_count(next.bytes()), page_count(left), is_bulk);
            let mut offset = run.start as u64 * PAGE_BYTES;
            while let Some((value, extent)) = values.next_if(|(next, _)| page_count(offset + next.bytes()) <= run.end) {
                extent.offset = offset;
                (offset, left) = (offset + value.bytes(), left - value.bytes());
            }
            self.add_run(page_count(offset)..run.end);
        }
    }

    /// Undoes an `allocate` whose values were never counted.
    pub(super) fn give_back(&mut self, extents: &[Extent]) {
        let pages: BTreeSet<usize> = extents.iter().flat_map(|extent| extent.pages()).collect();
        self.free(&Vec::from_iter(pages));
    }

    /// The length and the first page of the shortest free run that has so many pages.
    fn shortest_run(&self, pages: usize) -> Option<&(usize, usize)> {
        self.by_length.range((pages, 0)..).next()
    }

    /// Takes a free run of at least `needed` pages, or else `wanted` new ones. Bulk gets the run that is nearest to `wanted`.
    fn take_run(&mut self, needed: usize, wanted: usize, is_bulk: bool) -> Range<usize> {
        let longest = self.by_length.last().filter(|(length, _)| *length >= needed);
        if let Some(&(length, first)) = self.shortest_run(if is_bulk { wanted } else { needed }).or(longest) {
            self.remove_run(first, length);
            return first..first + length;
        }
        let end = self.counts.len();
        self.counts.resize(end + wanted, 0);
        end..end + wanted
    }

    fn remove_run(&mut self, first: usize, length: usize) {
        self.runs.remove(&first);
        self.by_length.remove(&(length, first));
    }

    fn add_run(&mut self, Range { mut start, mut end }: Range<usize>) {
        if start == end {
            return;
        }
        if let Some((&first, &length)) = self.runs.range(..end).next_back() {
            assert!(first + length <= start, "invariant: page {start} is freed once");
            if first + length == start {
                self.remove_run(first, length);
                start = first;
            }
        }
        if let Some(&length) = self.runs.get(&end) {
            self.remove_run(end, length);
            end += length;
        }
        self.runs.insert(start, end - start);
        self.by_length.insert((end - start, start));
    }

    /// Counts the values that a batch adds and removes. `None` if a removed value was never counted.
    pub(super) fn count(&mut self, added: &[Extent], removed: &[Extent]) -> Option<Counted> {
        let (mut changed, mut unused) = (BTreeSet::new(), Vec::new());
        for page in added.iter().flat_map(|extent| extent.pages()) {
            self.counts[page] += 1;
            let (first, written) = &mut self.watched;
            if let Some(is_written) = page.checked_sub(*first).and_then(|at| written.get_mut(at)) {
                *is_written = true;
            }
            changed.insert(page / REGION_PAGES);
        }
        for page in removed.iter().flat_map(|extent| extent.pages()) {
            let count = self.counts.get_mut(page)?;
            *count = count.checked_sub(1)?;
            if *count == 0 {
                unused.push(page);
            }
            changed.insert(page / REGION_PAGES);
        }
        let stored = |region: usize| {
            let counts = self.counts.chunks(REGION_PAGES).nth(region);
            let in_use = counts.filter(|counts| counts.iter().any(|count| *count > 0));
            (region as u64, in_use.map(<[u8]>::to_vec))
        };
        let regions = changed.into_iter().map(stored).collect();
        Some(Counted { regions, unused })
    }

    /// Lets later batches have these pages.
    pub(super) fn free(&mut self, unused: &[usize]) {
        for run in unused.chunk_by(|page, next| page + 1 == *next) {
            let run = run[0]..run[0] + run.len();
            let in_use = self.counts[run.clone()].iter().any(|count| *count > 0);
            assert!(!in_use, "invariant: no value lies in the freed pages {run:?}");
            self.unreleased
                .extend(run.start / REGION_PAGES..run.end.div_ceil(REGION_PAGES));
            self.add_run(run);
        }
    }

    /// Notes that the bytes of [`Pages::next_unreleased`] take no space any more.
    pub(super) fn released(&mut self) {
        self.unreleased.pop_first();
    }

    /// The free bytes of the first region in which they may still take space; `None` if there is no such region.
    pub(super) fn next_unreleased(&self) -> Option<Vec<Range<u64>>> {
        let start = self.unreleased.first()? * REGION_PAGES;
        let end = start + REGION_PAGES;
        let runs = self
            .runs
            .range(..end)
            .rev()
            .map(|(first, length)| *first..first + length);
        let bytes = |run: Range<usize>| run.start.max(start) as u64 * PAGE_BYTES..run.end.min(end) as u64 * PAGE_BYTES;
        Some(runs.take_while(|run| run.end > start).map(bytes).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn add(pages: &mut Pages, lens: &[u32]) -> Vec<Extent> {
        let extents = pages.allocate(&Vec::from_iter(lens.iter().copied().map(Placement::Dense)));
        pages.count(&extents, &[]).unwrap();
        extents
    }

    fn offsets(extents: &[Extent]) -> Vec<u64> {
        extents.iter().map(|extent| extent.offset).collect()
    }

    #[test]
    fn the_values_of_a_batch_share_pages_and_the_next_batch_begins_on_its_own() {
        let mut pages = Pages::default();
        assert_eq!(offsets(&add(&mut pages, &[3_000, 3_000])), [0, 3_000]);
        assert_eq!(offsets(&add(&mut pages, &[3_000])), [8_192]);
    }

    #[test]
    fn a_page_is_used_again_after_its_last_value_is_gone_and_it_is_freed() {
        let mut pages = Pages::default();
        let first = add(&mut pages, &[3_000, 3_000]);
        assert_eq!(pages.count(&[], &first[1..]).unwrap().unused, [1]);
        assert_eq!(offsets(&add(&mut pages, &[3_000])), [8_192]);
        pages.free(&[1]);
        assert_eq!(offsets(&add(&mut pages, &[3_000, 3_000])), [4_096, 12_288]);
    }

    #[test]
    fn gaps_leave_out_values_and_pages_that_were_written_meanwhile_and_need_all_values() {
        let mut pages = Pages::default();
        let values = add(&mut pages, &[3_000, 3_000, 3_000, 4_000]);
        let unused = pages.count(&[], &[values[0], values[2], values[3]]).unwrap().unused;
        pages.free(&unused);
        let all = pages.watch(0..pages.end(), 1);
        assert_eq!(
            pages.gaps(all.clone(), &values[1..2]).unwrap(),
            [0..3_000, 6_000..16_384]
        );
        assert_eq!(offsets(&add(&mut pages, &[300])), [8_192]);
        assert_eq!(
            pages.gaps(all.clone(), &values[1..2]).unwrap(),
            [0..3_000, 6_000..8_192, 12_288..16_384]
        );
        assert_eq!(pages.gaps(all, &[]), None);
    }

    #[test]
    fn a_batch_that_could_not_be_written_leaves_its_pages_to_the_next_one() {
        let mut pages = Pages::default();
        let failed = pages.allocate(&[Placement::Dense(3_000); 2]);
        pages.give_back(&failed);
        assert_eq!(add(&mut pages, &[3_000, 3_000]), failed);
    }

    #[test]
    fn counts_that_contradict_the_file_or_a_removal_are_refused() {
        assert!(Pages::load(2 * PAGE_BYTES, [(0, &[0, 1, 0][..])]).is_some());
        assert!(Pages::load(2 * PAGE_BYTES - 1, [(0, &[0, 1, 0][..])]).is_none());
        assert!(Pages::load(PAGE_BYTES, [(u64::MAX, &[1][..])]).is_none());
        let unknown = [Extent { offset: 0, len: 3_000 }];
        assert_eq!(Pages::default().count(&[], &unknown), None);
        assert_eq!(Pages::load(PAGE_BYTES, []).unwrap().count(&[], &unknown), None);
    }

    #[test]
    fn the_file_stays_level_while_scattered_objects_are_replaced_a_few_at_a_time() {
        const OBJECTS: usize = 4_000;
        let write = |pages: &mut Pages, objects: &[usize]| {
            let len = |object: &usize| [9_100, 6_100, 8_100, 3_500][object % 4];
            let extents = pages.allocate(&Vec::from_iter(objects.iter().map(len).map(Placement::of_replaceable)));
            pages.count(&extents, &[]).unwrap();
            extents
        };
        let mut pages = Pages::default();
        let mut live = write(&mut pages, &Vec::from_iter(0..OBJECTS));
        let first = pages.counts.len();
        for objects in Vec::from_iter((0..5 * OBJECTS).map(|turn| turn * 1_237 % OBJECTS)).chunks(10) {
            for (object, extent) in objects.iter().zip(write(&mut pages, objects)) {
                let old = std::mem::replace(&mut live[*object], extent);
                let unused = pages.count(&[], &[old]).unwrap().unused;
                pages.free(&unused);
            }
        }
        assert!(
            pages.counts.len() <= first + first / 50,
            "{first} pages became {}",
            pages.counts.len()
        );
    }

    proptest! {
        #[test]
        fn no_batch_gets_a_page_in_use_and_the_stored_counts_give_the_same_pages(
            batches in proptest::collection::vec(
                (proptest::collection::vec(257..90_000_u32, 0..12), any::<u64>()), 1..40),
        ) {
            let (mut pages, mut live, mut stored) = (Pages::default(), Vec::<Extent>::new(), BTreeMap::new());
            for (lens, mut dice) in batches {
                let in_use: BTreeSet<usize> = live.iter().flat_map(|extent| extent.pages()).collect();
                let mut added = pages.allocate(&Vec::from_iter(lens.iter().copied().map(Placement::of_replaceable)));
                prop_assert_eq!(added.iter().map(|extent| extent.len).collect::<Vec<_>>(), lens);
                prop_assert!(added.iter().flat_map(|extent| extent.pages()).all(|page| !in_use.contains(&page)));
                added.sort_by_key(|extent| extent.offset);
                prop_assert!(added.windows(2).all(|pair| pair[0].end() <= pair[1].offset));

                let removed: Vec<Extent> = live.extract_if(.., |_| { dice = dice.rotate_left(1); dice % 2 == 0 }).collect();
                let counted = pages.count(&added, &removed).unwrap();
                pages.free(&counted.unused);
                stored.extend(counted.regions);
                live.extend(added);

                let regions = stored.iter().filter_map(|(region, counts)| Some((*region, counts.as_deref()?)));
                let loaded = Pages::load(pages.counts.len() as u64 * PAGE_BYTES, regions).unwrap();
                prop_assert_eq!((&loaded.counts, &loaded.runs), (&pages.counts, &pages.runs));
            }
        }
    }
}
