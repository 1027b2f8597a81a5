//! The watches of one shard, and the changes that they have yet to take.

use crate::watch::keys::{KeyIndex, Keys, disjoint_ranges};
use crate::watch::recent::{Batch, Most, Recent};
use althing_raft::mutant::Mutant;
use althing_store::ops::{KeyRange, Revision};
use althing_store::watch::{Event, SharedEvent};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// Changes that are remembered for one set of keys, by their numbers: 4 KiB. A watch that is further behind searches
/// all recent changes for its own.
const MATCHED_MAX: usize = 256;

/// The watches of one shard at one member. `W` is what rings a watch: its stream then calls [`Hub::read`].
///
/// Watches with equal keys are one interest: a change is compared with it once for all of them. What an interest has to
/// read is a list of numbers, so a watch that is never read costs as much as one that is.
pub struct Hub<W> {
    /// Every change up to here was published.
    upto: Revision,
    /// Changes up to here may lack their previous keys.
    without_prev: Revision,
    /// Changes up to here may be missing if they were of no watch's keys.
    filtered: Revision,
    recent: Recent,
    index: KeyIndex,
    interests: BTreeMap<u64, Interest>,
    /// The watches of one interest lie together. Nearly all interests have a single watch, and a map for each interest would
    /// take half a KiB.
    watches: BTreeMap<Place, Watch<W>>,
    /// Revisions that watches wait for.
    expected: BTreeSet<(Revision, Place)>,
    /// Watches that want previous keys.
    wants_prev: usize,
    last: u64,
}

/// All watches of the same keys.
struct Interest {
    keys: Keys,
    /// The numbers and revisions of their last changes. Some of these may have left the recent ones.
    matched: VecDeque<(u64, Revision)>,
    /// Every later change is in `matched`.
    after: Revision,
    /// Changes of its keys up to here may be missing from the recent ones.
    filtered: Revision,
}

/// Stands for the keys that a [`Hub`] had watches of at some moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FilterMark(u64);

struct Watch<W> {
    bell: W,
    prev_kv: bool,
    /// The revision that it waits for.
    expects: Option<Revision>,
}

/// What a shard has between two revisions.
#[derive(Clone, Debug)]
pub struct News {
    /// The changes after this revision.
    pub after: Revision,
    /// In order, and all of them up to `upto`.
    pub events: Vec<Event>,
    /// Up to this revision.
    pub upto: Revision,
    /// Whether they have their previous keys.
    pub prev_kv: bool,
}

/// The watches that new changes concern, for [`Hub::ring`]. There may be a hundred thousand, and others want to read the
/// hub meanwhile, so they are not rung while it changes.
#[derive(Debug, Default)]
#[must_use = "watches that are not rung wait for ever"]
pub struct Concerned {
    interests: Vec<u64>,
    /// Watches that have waited for a revision.
    places: Vec<Place>,
}

/// A watch's place in a [`Hub`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Place {
    interest: u64,
    watch: u64,
}

impl<W> Default for Hub<W> {
    fn default() -> Self {
        Self {
            upto: Revision(0),
            without_prev: Revision(0),
            filtered: Revision(0),
            recent: Recent::default(),
            index: KeyIndex::default(),
            interests: BTreeMap::new(),
            watches: BTreeMap::new(),
            expected: BTreeSet::new(),
            wants_prev: 0,
            last: 0,
        }
    }
}

impl<W> Hub<W> {
    /// Up to where changes were published; 0 before [`Hub::begin`].
    #[must_use]
    pub fn upto(&self) -> Revision {
        self.upto
    }

    /// Forgets the recent changes that it had at the last call already, but for `keep` bytes.
    pub fn expire_recent(&mut self, keep: usize) {
        self.recent.expire(keep);
    }

    /// Forgets recent changes until `keep` bytes are left, also the newest revision.
    pub fn limit_recent(&mut self, keep: usize) {
        self.recent.shrink_before(keep, None);
    }

    /// About the bytes of memory that the recent changes take.
    #[must_use]
    pub fn recent_bytes(&self) -> usize {
        self.recent.bytes()
    }

    /// Whether there are no watches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.interests.is_empty()
    }

    /// The number of watches.
    #[must_use]
    pub fn len(&self) -> usize {
        self.watches.len()
    }

    /// Disjoint ranges with the keys of all watches; `None` if these have more than `ranges_max` different ones.
    #[must_use]
    pub fn filter(&self, ranges_max: usize) -> Option<(Vec<KeyRange>, FilterMark)> {
        let keys = self.interests.values().map(|interest| &interest.keys);
        (self.interests.len() <= ranges_max).then(|| (disjoint_ranges(keys), FilterMark(self.last)))
    }

    /// Whether no watch of other keys has come since a filter was made.
    #[must_use]
    pub fn is_covered_by(&self, mark: FilterMark) -> bool {
        self.interests
            .last_key_value()
            .is_none_or(|(newest, _)| *newest <= mark.0)
    }

    /// Whether the next changes are to be read with their previous keys.
    #[must_use]
    pub fn wants_prev(&self) -> bool {
        self.wants_prev > 0
    }

    /// The latest revision that a watch waits for.
    #[must_use]
    pub fn expected(&self) -> Option<Revision> {
        self.expected.last().map(|(revision, _)| *revision)
    }

    /// Adds a watch. It is rung when there are changes of these keys that it can read.
    pub fn join(&mut self, keys: &KeyRange, prev_kv: bool, bell: W) -> Place {
        self.last += 1;
        let (keys, watch) = (Keys::of(keys), self.last);
        let interest = self.index.number(&keys).unwrap_or_else(|| {
            self.index.add(keys.clone(), watch);
            watch
        });
        self.interests.entry(interest).or_insert_with(|| Interest {
            keys,
            matched: VecDeque::new(),
            after: if Mutant::JoinWithoutPast.active() {
                self.recent.after()
            } else {
                self.upto
            },
            filtered: self.filtered,
        });
        let (place, expects) = (Place { interest, watch }, None);
        self.watches.insert(place, Watch { bell, prev_kv, expects });
        self.wants_prev += usize::from(prev_kv);
        place
    }

    /// Removes a watch.
    pub fn leave(&mut self, place: Place) {
        let Some(left) = self.watches.remove(&place) else {
            return;
        };
        self.wants_prev -= usize::from(left.prev_kv);
        if let Some(revision) = left.expects {
            self.expected.remove(&(revision, place));
        }
        if self.watches_of(place.interest).next().is_none()
            && let Some(interest) = self.interests.remove(&place.interest)
        {
            self.index.remove(&interest.keys);
        }
    }

    /// Before the first change: those after this revision are published. All watches are to be rung, because they may
    /// have to read what came before from history.
    pub fn begin(&mut self, after: Revision) {
        (self.upto, self.without_prev) = (after, after);
        self.recent = Recent::new(after);
        for interest in self.interests.values_mut() {
            interest.after = after;
        }
    }

    /// Rings every watch.
    pub fn ring_all(&self, ring: &mut dyn FnMut(&W)) {
        self.watches.values().for_each(|watch| ring(&watch.bell));
    }

    fn watches_of(&self, interest: u64) -> impl Iterator<Item = &Watch<W>> {
        let place = |watch| Place { interest, watch };
        let watches = self.watches.range(place(0)..=place(u64::MAX));
        watches.map(|(_, watch)| watch)
    }

    /// Rings the watches that changes concern, as far as they are still here.
    pub fn ring(&self, concerned: &Concerned, ring: &mut dyn FnMut(&W)) {
        for interest in &concerned.interests {
            self.watches_of(*interest).for_each(|watch| ring(&watch.bell));
        }
        for place in &concerned.places {
            if let Some(watch) = self.watches.get(place) {
                ring(&watch.bell);
            }
        }
    }

    /// Takes in changes, and says which watches they concern. Keeps about `keep` bytes of recent changes.
    ///
    /// Two tasks may publish the same changes: what is known is left out. Returns `None`, and takes nothing, if changes
    /// before these are missing.
    pub fn publish(&mut self, news: News, keep: usize) -> Option<Concerned> {
        if news.after > self.upto {
            return None;
        }
        let known = self.upto;
        let (mut concerned, mut found) = (Concerned::default(), Vec::new());
        for event in news.events.into_iter().filter(|event| event.kv.mod_revision > known) {
            let (key, revision) = (event.kv.key.clone(), event.kv.mod_revision);
            let number = self.recent.push(event);
            if !news.prev_kv {
                self.without_prev = news.upto;
            }
            self.index.find(&key, &mut found);
            for interest in found.drain(..) {
                if let Some(concerns) = self.interests.get_mut(&interest) {
                    concerns.add(number, revision, self.recent.first());
                    concerned.interests.push(interest);
                }
            }
        }
        self.upto = known.max(news.upto);
        self.recent.shrink(keep);
        concerned.interests.sort_unstable();
        concerned.interests.dedup();
        while let Some((revision, place)) = self.expected.first().copied()
            && revision <= self.upto
        {
            self.expected.pop_first();
            if let Some(watch) = self.watches.get_mut(&place) {
                watch.expects = None;
                concerned.places.push(place);
            }
        }
        Some(concerned)
    }

    /// As [`Hub::publish`], for changes of the keys of a [`Hub::filter`] alone. Watches of keys that have come since then read
    /// these revisions from history.
    pub fn publish_filtered(&mut self, news: News, mark: FilterMark, keep: usize) -> Option<Concerned> {
        let known = self.upto;
        let mut concerned = self.publish(news, keep)?;
        if self.upto > known {
            self.filtered = self.upto;
            for (number, interest) in self.interests.range_mut(mark.0 + 1..) {
                interest.matched.clear();
                (interest.after, interest.filtered) = (self.upto, self.upto);
                concerned.interests.push(*number);
            }
        }
        Some(concerned)
    }

    /// The first changes of a watch after a revision. `None`: they are not here any more, so they must be read from the
    /// shard's history.
    #[must_use]
    pub fn read(&self, place: Place, after: Revision, most: Most) -> Option<Batch> {
        if after >= self.upto {
            let events = Vec::new();
            return Some(Batch { events, upto: after });
        }
        let interest = self.interests.get(&place.interest)?;
        let watch = self.watches.get(&place)?;
        let batch = if after >= interest.complete_after(&self.recent) {
            let first = interest.matched.partition_point(|(_, revision)| *revision <= after);
            let left = interest.matched.range(first..);
            most.of(left.filter_map(|(number, _)| self.recent.get(*number)), self.upto)
        } else if after >= self.recent.after().max(interest.filtered) {
            let own = self.recent.since(after).filter(|event| interest.concerns(event));
            most.of(own, self.upto)
        } else {
            return None;
        };
        // Only changes of these keys count: a watch whose keys do not change has an old position, and lacks nothing.
        let first = batch.events.first().map(|event| event.event.kv.mod_revision);
        let bare = watch.prev_kv && first.is_some_and(|first| first <= self.without_prev);
        (!bare).then_some(batch)
    }

    /// Has a watch rung once everything up to a revision was published. `true` if it was already, and it is not rung.
    pub fn expect(&mut self, place: Place, revision: Revision) -> bool {
        let reached = revision <= self.upto;
        let expects = (!reached).then_some(revision);
        let Some(watch) = self.watches.get_mut(&place) else {
            return reached;
        };
        if let Some(before) = std::mem::replace(&mut watch.expects, expects) {
            self.expected.remove(&(before, place));
        }
        self.expected.extend(expects.map(|revision| (revision, place)));
        reached
    }
}

impl Interest {
    fn concerns(&self, event: &Arc<SharedEvent>) -> bool {
        self.keys.contains(&event.event.kv.key)
    }

    /// Adds a change. The list stays short: first it forgets the changes that are not here any more, which have numbers
    /// below `first`, and the oldest one if it is full.
    fn add(&mut self, number: u64, revision: Revision, first: u64) {
        while let Some((oldest, forgotten)) = self.matched.front().copied()
            && (oldest < first || self.matched.len() >= MATCHED_MAX)
        {
            self.matched.pop_front();
            self.after = self.after.max(forgotten);
        }
        self.matched.push_back((number, revision));
    }

    /// Every change after this revision is in `matched`, and is still here. That the ring begins later does not matter:
    /// the changes that left it since were of other keys.
    fn complete_after(&self, recent: &Recent) -> Revision {
        let gone = self.matched.partition_point(|(number, _)| *number < recent.first());
        let last_gone = gone.checked_sub(1).map(|last| self.matched[last].1);
        self.after.max(last_gone.unwrap_or_default())
    }
}
