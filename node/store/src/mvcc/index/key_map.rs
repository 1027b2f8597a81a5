//! Keys in order, each with its history, in pages of some dozens.
//!
//! A `BTreeMap` of single keys needs an allocation for each key and leaves a third of its nodes empty. A page holds its
//! keys in one allocation, and knows how many of them exist. So a range counts its keys page by page: every answer of
//! etcd's API has that count, and a client that lists a million keys asks for it two thousand times.

use super::tournament::Tournament;
use super::{Bounds, Change, History};
use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::ops::{Bound, ControlFlow, Range};

/// Most keys of a page. A new key moves half of them, about 2 KiB.
const PAGE_KEYS_MAX: usize = 64;
/// A page whose keys have more bytes is split early, because a new key moves half of them.
const PAGE_BYTES_MAX: usize = 16 << 10;
/// ... but not with so few keys: the tree has a copy of one key for each page.
const FEW_KEYS: usize = 8;
/// Keys for which a full page makes room. Doubling would leave a quarter of the index's memory unused.
const GROWTH: usize = 8;
/// A merge inserts into the first map if that has so many times the pages of the others, as a saved index has. Inserting a key costs
/// more than copying one.
const LARGE_TIMES: usize = 4;

/// Neighbouring keys, in order. Never empty while it is in a map.
#[derive(Debug, Default)]
struct Page {
    /// The keys, one after another.
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
    histories: Vec<History>,
    /// Number of keys that exist now.
    live: usize,
    /// No key has a change after this revision.
    newest: i64,
}

impl Page {
    fn len(&self) -> usize {
        self.ends.len()
    }

    /// Where the key at a position begins in `bytes`.
    fn start(&self, at: usize) -> usize {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.start(at)..self.ends[at] as usize]
    }

    /// As `slice::binary_search`.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.key(middle).cmp(key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Touches each cache line of the page now, so that the loads from memory overlap. A merge would wait for one after another.
    fn prefetch(&self) {
        let keys = self.bytes.iter().step_by(64).map(|byte| i64::from(*byte));
        let heads = self.histories.iter().map(|history| history.head.version);
        std::hint::black_box(keys.chain(heads).fold(0, |all, read| all ^ read));
    }

    /// The same for the changes of some keys. Each key with several has them in an allocation of its own.
    fn prefetch_changes(&self, positions: Range<usize>) {
        let oldest = self.histories[positions]
            .iter()
            .filter_map(|history| history.changes.first());
        std::hint::black_box(oldest.fold(0, |all, change| all ^ change.main));
    }

    /// Number of keys before `key`.
    fn before(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|at| at)
    }

    /// Number of keys up to and including `key`.
    fn up_to(&self, key: &[u8]) -> usize {
        self.search(key).map_or_else(|at| at, |at| at + 1)
    }

    /// Position of the first key from `start` on.
    fn first_from(&self, start: Bound<&[u8]>) -> usize {
        match start {
            Bound::Included(key) => self.before(key),
            Bound::Excluded(key) => self.up_to(key),
            Bound::Unbounded => 0,
        }
    }

    /// Position after the last key up to `end`.
    fn end_at(&self, end: Bound<&[u8]>) -> usize {
        match end {
            Bound::Included(key) => self.up_to(key),
            Bound::Excluded(key) => self.before(key),
            Bound::Unbounded => self.len(),
        }
    }

    fn take_account_of(&mut self, at: usize) {
        let history = &self.histories[at];
        self.live += usize::from(history.exists());
        self.newest = self.newest.max(history.newest());
    }

    fn insert(&mut self, at: usize, key: &[u8], history: History) {
        if self.len() == self.histories.capacity() {
            // The first key takes no more than it needs: most shards of a cluster with thousands have few keys.
            let more = GROWTH.min(self.len() + 1);
            self.histories.reserve_exact(more);
            self.ends.reserve_exact(more);
        }
        if self.bytes.capacity() - self.bytes.len() < key.len() {
            let room = (self.histories.capacity() - self.len()) * key.len();
            self.bytes.reserve_exact(room.min(PAGE_BYTES_MAX).max(key.len()));
        }
        let (start, used) = (self.start(at), self.bytes.len());
        self.bytes.extend_from_slice(key);
        if start < used {
            self.bytes.copy_within(start..used, start + key.len());
            self.bytes[start..start + key.len()].copy_from_slice(key);
        }
        self.ends.insert(at, offset(start));
        let length = offset(key.len());
        self.ends[at..].iter_mut().for_each(|end| *end += length);
        self.histories.insert(at, history);
        self.take_account_of(at);
    }

    fn push(&mut self, key: &[u8], history: History) {
        self.bytes.extend_from_slice(key);
        self.ends.push(offset(self.bytes.len()));
        self.histories.push(history);
        self.take_account_of(self.len() - 1);
    }

    /// Moves the keys at some positions into a new page that has no spare room, except those without changes.
    fn take(&mut self, positions: Range<usize>) -> Self {
        let stays = |at: &usize| !self.histories[*at].changes.is_empty();
        let lengths = positions.clone().filter(stays).map(|at| self.key(at).len());
        let (keys, bytes) = lengths.fold((0, 0), |(keys, bytes), length| (keys + 1, bytes + length));
        let mut page = Self::with_room(keys, bytes);
        for at in positions {
            let history = std::mem::take(&mut self.histories[at]);
            if !history.changes.is_empty() {
                page.push(self.key(at), history);
            }
        }
        page
    }

    fn with_room(keys: usize, bytes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(keys),
            histories: Vec::with_capacity(keys),
            live: 0,
            newest: 0,
        }
    }

    fn split_off(&mut self, at: usize) -> Self {
        let upper = self.take(at..self.len());
        *self = self.take(0..at);
        upper
    }

    /// Number of the keys at these positions that exist at a revision.
    fn count(&self, positions: Range<usize>, revision: i64) -> usize {
        if positions.len() == self.len() && self.newest <= revision {
            return self.live;
        }
        let exists = |history: &&History| history.at(revision).is_some_and(|change| !change.removal());
        self.histories[positions].iter().filter(exists).count()
    }
}

/// Whether a page may have so many keys with so many bytes.
fn fits(keys: usize, bytes: usize) -> bool {
    keys <= PAGE_KEYS_MAX && (bytes <= PAGE_BYTES_MAX || keys <= FEW_KEYS)
}

fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("invariant: a page has some KiB, and keys of at most a request's size")
}

/// The keys of one slot. Every key in it has at least one change.
#[derive(Debug, Default)]
pub(super) struct KeyMap {
    /// Each page under a bound: its keys are at or after that, and before the next page's.
    pages: BTreeMap<Box<[u8]>, Page>,
}

/// The bounds of the pages that may be responsible for a key; the last of them is.
fn up_to(key: &[u8]) -> Bounds<'_> {
    (Bound::Unbounded, Bound::Included(key))
}

impl KeyMap {
    fn page_of(&self, key: &[u8]) -> Option<(&[u8], &Page)> {
        let (bound, page) = self.pages.range::<[u8], _>(up_to(key)).next_back()?;
        Some((bound, page))
    }

    /// The bound of the first page that may have keys from `start` on.
    fn first_bound(&self, start: Bound<&[u8]>) -> Bound<&[u8]> {
        let page = match start {
            Bound::Included(key) | Bound::Excluded(key) => self.page_of(key),
            Bound::Unbounded => None,
        };
        page.map_or(Bound::Unbounded, |(bound, _)| Bound::Included(bound))
    }

    fn add_page(&mut self, page: Page) {
        if page.len() > 0 {
            self.pages.insert(page.key(0).into(), page);
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&History> {
        let (_, page) = self.page_of(key)?;
        page.search(key).ok().map(|at| &page.histories[at])
    }

    /// Adds changes to the history of a key. The history of a new key is empty, and `change` must not leave it so.
    pub(super) fn update<T>(&mut self, key: &[u8], change: impl FnOnce(&mut History) -> T) -> T {
        let page = match self.pages.range_mut::<[u8], _>(up_to(key)).next_back() {
            Some((_, page)) => page,
            None => {
                let first = self.pages.pop_first().map(|(_, page)| page);
                self.pages.entry(Box::default()).or_insert(first.unwrap_or_default())
            }
        };
        match page.search(key) {
            Ok(at) => {
                page.live -= usize::from(page.histories[at].exists());
                let result = change(&mut page.histories[at]);
                page.take_account_of(at);
                result
            }
            Err(at) => {
                let mut history = History::default();
                let result = change(&mut history);
                assert!(!history.changes.is_empty(), "invariant: a key comes with a change");
                page.insert(at, key, history);
                if !fits(page.len(), page.bytes.len()) {
                    let upper = page.split_off(page.len() / 2);
                    self.add_page(upper);
                }
                result
            }
        }
    }

    /// The pages that have keys within bounds, each with the positions of those keys. The bounds must not be crossed.
    fn parts<'a>(&'a self, (start, end): Bounds<'_>) -> Parts<'a> {
        let mut pages = self.pages.range::<[u8], _>((self.first_bound(start), end));
        let (first, last) = (pages.next(), pages.next_back());
        let first = first.map(|(_, page)| {
            let from = page.first_from(start);
            let until = if last.is_some() { page.len() } else { page.end_at(end) };
            (page, from..until.max(from))
        });
        Parts {
            first,
            between: pages,
            last: last.map(|(_, page)| (page, 0..page.end_at(end))),
        }
    }

    /// Keys within bounds, in order. The bounds must not be crossed.
    pub(super) fn range(&self, bounds: Bounds<'_>) -> Entries<'_> {
        let mut rest = self.parts(bounds);
        Entries {
            part: rest.next(),
            rest,
        }
    }

    /// As [`Self::range`] to the end, and quicker for a caller that reads the changes of many keys.
    pub(super) fn prefetched_from(&self, start: Bound<&[u8]>) -> impl Iterator<Item = (&[u8], &History)> {
        self.parts((start, Bound::Unbounded)).flat_map(|(page, positions)| {
            page.prefetch_changes(positions.clone());
            positions.map(|at| (page.key(at), &page.histories[at]))
        })
    }

    /// Number of the keys within bounds that exist at a revision.
    pub(super) fn count(&self, bounds: Bounds<'_>, revision: i64) -> usize {
        let parts = self.parts(bounds);
        parts.map(|(page, positions)| page.count(positions, revision)).sum()
    }

    /// Visits keys in order from `start` on, until `visit` breaks. `visit` may take old changes away, and rename sources;
    /// whether the key exists must stay as it is. Keys that are left without changes leave the map.
    pub(super) fn prune<T>(
        &mut self,
        start: Bound<&[u8]>,
        mut visit: impl FnMut(&[u8], &mut History) -> ControlFlow<T>,
    ) -> Option<T> {
        let first = self.first_bound(start).map(Box::<[u8]>::from);
        let first = first.as_ref().map(|bound| &bound[..]);
        let (mut smaller, mut stopped, mut start) = (Vec::new(), None, start);
        for (bound, page) in self.pages.range_mut::<[u8], _>((first, Bound::Unbounded)) {
            let mut thinned = false;
            let positions = page.first_from(std::mem::replace(&mut start, Bound::Unbounded))..page.len();
            page.prefetch_changes(positions.clone());
            for at in positions {
                let key = page.start(at)..page.ends[at] as usize;
                stopped = visit(&page.bytes[key], &mut page.histories[at]).break_value();
                thinned |= page.histories[at].changes.is_empty();
                if stopped.is_some() {
                    break;
                }
            }
            if thinned {
                *page = page.take(0..page.len());
                smaller.push(bound.clone());
            }
            if stopped.is_some() {
                break;
            }
        }
        smaller.iter().for_each(|bound| self.join_if_small(bound));
        stopped
    }

    /// Moves a page's keys to the page before it, if both together fill at most half of one. Removes an empty page.
    fn join_if_small(&mut self, bound: &[u8]) {
        let mut pages = self.pages.range_mut::<[u8], _>(up_to(bound)).map(|(_, page)| page);
        let page = pages.next_back().expect("invariant: the caller has seen the page");
        if page.len() > 0 {
            let small = |before: &&mut Page| {
                fits(
                    2 * (before.len() + page.len()),
                    2 * (before.bytes.len() + page.bytes.len()),
                )
            };
            let Some(before) = pages.next_back().filter(small) else {
                return;
            };
            for (at, history) in std::mem::take(&mut page.histories).into_iter().enumerate() {
                before.insert(before.len(), page.key(at), history);
            }
        }
        self.pages.remove(bound);
    }

    /// Removes the keys at and after one.
    pub(super) fn split_off(&mut self, at: &[u8]) -> Self {
        let mut upper = Self {
            pages: self.pages.split_off(at),
        };
        if let Some((_, mut last)) = self.pages.pop_last() {
            upper.add_page(last.split_off(last.before(at)));
            self.add_page(last);
        }
        upper
    }

    /// The keys of all maps. For a key that several have, `join` adds the history from a later map to that of the earlier ones.
    pub(super) fn merged(maps: Vec<Self>, mut join: impl FnMut(&[u8], &mut History, History)) -> Self {
        let mut mingled: Vec<Self> = Vec::new();
        for mut map in maps {
            match mingled.last_mut() {
                // Neighbouring shards, or keys that were written in order: their pages stay as they are.
                Some(last) if last.ends_before(&map) || map.ends_before(last) => {
                    for map in [&mut *last, &mut map] {
                        let first = map.pages.pop_first();
                        map.add_page(first.map(|(_, page)| page).unwrap_or_default());
                    }
                    last.pages.append(&mut map.pages);
                }
                Some(_) | None => mingled.push(map),
            }
        }
        if mingled.len() <= 1 {
            return mingled.pop().unwrap_or_default();
        }
        let later_pages: usize = mingled[1..].iter().map(|map| map.pages.len()).sum();
        let large = (mingled[0].pages.len() >= LARGE_TIMES * later_pages).then(|| mingled.remove(0));
        let others = Self::interleaved(mingled.into_iter().map(Drain::of).collect(), &mut join);
        match large {
            Some(large) => large.insert_all(others, join),
            None => others,
        }
    }

    /// As `merged`, for a few later keys: its own keys stay where they are.
    fn insert_all(mut self, later: Self, mut join: impl FnMut(&[u8], &mut History, History)) -> Self {
        let mut later = Drain::of(later);
        while later.key().is_some() {
            later.take(|key, history| {
                self.update(key, |own| {
                    if own.changes.is_empty() {
                        *own = history;
                    } else {
                        join(key, own, history);
                    }
                });
            });
        }
        self
    }

    /// As `merged`, key by key. Each key is copied once, however many maps there are.
    fn interleaved(mut drains: Vec<Drain>, mut join: impl FnMut(&[u8], &mut History, History)) -> Self {
        let mut tournament = Tournament::new(drains.len(), |number| drains[number].key());
        let mut map = InOrder::default();
        while let Some(number) = tournament.winner() {
            drains[number].take(|key, history| map.push(key, history, &mut join));
            tournament.replay(map.last.key(map.last.len() - 1), |number| drains[number].key());
        }
        map.finish()
    }

    /// Whether all keys are before all of another map.
    fn ends_before(&self, other: &Self) -> bool {
        match (self.pages.last_key_value(), other.pages.first_key_value()) {
            (Some((_, last)), Some((_, first))) => last.key(last.len() - 1) < first.key(0),
            (None, _) | (_, None) => true,
        }
    }

    /// Removes one change, from a map that is being discarded and is good for nothing else from now on.
    pub(super) fn pop_change(&mut self) -> Option<Change> {
        loop {
            let mut page = self.pages.first_entry()?;
            let histories = &mut page.get_mut().histories;
            match histories.last_mut().map(|history| history.changes.pop()) {
                Some(Some(change)) => return Some(change),
                Some(None) => drop(histories.pop()),
                None => drop(page.remove()),
            }
        }
    }
}

/// A map whose keys come in order.
#[derive(Default)]
pub(super) struct InOrder {
    full: Vec<Page>,
    last: Page,
}

impl InOrder {
    /// Adds the next key. If it is the last one again, `join` adds this history to the one that it has.
    pub(super) fn push(&mut self, key: &[u8], history: History, join: impl FnOnce(&[u8], &mut History, History)) {
        let page = &mut self.last;
        if let Some(last) = page.len().checked_sub(1).filter(|last| page.key(*last) == key) {
            page.live -= usize::from(page.histories[last].exists());
            join(key, &mut page.histories[last], history);
            return page.take_account_of(last);
        }
        // A full page would be split by the next new key.
        if !fits(page.len() + GROWTH, page.bytes.len() + key.len()) && page.len() >= FEW_KEYS {
            let next = Page::with_room(page.len(), page.bytes.len().min(PAGE_BYTES_MAX));
            self.full.push(std::mem::replace(page, next));
        }
        page.push(key, history);
    }

    pub(super) fn finish(self) -> KeyMap {
        let pages = self.full.into_iter().chain([self.last]);
        let pages = pages.filter(|page| page.len() > 0).map(|mut page| {
            page.bytes.shrink_to_fit();
            (Box::from(page.key(0)), page)
        });
        KeyMap { pages: pages.collect() }
    }
}

/// Positions in a page.
type Part<'a> = (&'a Page, Range<usize>);

/// The pages of a range. Only the first and the last one may have other keys too.
struct Parts<'a> {
    first: Option<Part<'a>>,
    between: btree_map::Range<'a, Box<[u8]>, Page>,
    last: Option<Part<'a>>,
}

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        let whole = |(_, page): (_, &'a Page)| (page, 0..page.len());
        let first = self.first.take();
        first
            .or_else(|| self.between.next().map(whole))
            .or_else(|| self.last.take())
    }
}

/// Keys with their histories, in order.
pub(crate) struct Entries<'a> {
    part: Option<Part<'a>>,
    rest: Parts<'a>,
}

impl<'a> Iterator for Entries<'a> {
    type Item = (&'a [u8], &'a History);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (page, positions) = self.part.as_mut()?;
            let page: &'a Page = page;
            match positions.next() {
                Some(at) => return Some((page.key(at), &page.histories[at])),
                None => self.part = self.rest.next(),
            }
        }
    }
}

/// Takes the keys of a map in order, and frees each page behind it.
struct Drain {
    page: Option<Page>,
    at: usize,
    rest: btree_map::IntoValues<Box<[u8]>, Page>,
}

impl Drain {
    fn of(map: KeyMap) -> Self {
        let mut rest = map.pages.into_values();
        Self {
            page: rest.next(),
            at: 0,
            rest,
        }
    }

    fn key(&self) -> Option<&[u8]> {
        self.page.as_ref().map(|page| page.key(self.at))
    }

    fn take<T>(&mut self, with: impl FnOnce(&[u8], History) -> T) -> T {
        let page = self.page.as_mut().expect("invariant: the caller has seen the key");
        let history = std::mem::take(&mut page.histories[self.at]);
        let result = with(page.key(self.at), history);
        self.at += 1;
        if self.at == page.len() {
            (self.page, self.at) = (self.rest.next(), 0);
            self.page.iter().for_each(Page::prefetch);
        }
        result
    }
}

#[cfg(test)]
mod tests;
