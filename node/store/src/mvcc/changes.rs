//! The changes of a shard in the order of their revisions, for watches.
//!
//! Rows are keyed by revision, so they are the history that a watch needs. There are three ways to find them:
//!
//! 1. The newest rows are still in memory ([`super::unflushed`]). A reader that keeps up needs no others.
//! 2. The index lists the changes of a few keys, however much was written to other keys since.
//! 3. A scan of the engine finds all other rows, page by page. If hardly any of them are wanted, the index is searched
//!    after all ([`search`]).
//!
//! The engine is read without the state's lock. Meanwhile a sweep may delete rows, and a split, a merge or a snapshot
//! may replace the slots. So the reader looks at the state again afterwards, and begins anew if rows may be missing.

mod search;

use crate::error::StoreError;
use crate::mvcc::apply::free;
use crate::mvcc::holds::Holds;
use crate::mvcc::index::LOOKS_MAX;
use crate::mvcc::layout::{Row, RowId, RowLocation, Slot};
use crate::mvcc::read::Found;
use crate::mvcc::response_size::EVENT_BYTES;
use crate::mvcc::row_sources::Source;
use crate::mvcc::{Mvcc, State, decode_row, parse_row, successor};
use crate::ops::{KeyRange, KeyValue, Partitioning, Revision};
use crate::state::{KeySpan, Order, PageLimit, StateStore};
use crate::watch::Event;
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use bytes::Bytes;
use std::sync::RwLockReadGuard;

/// How often a reader begins anew. Each time the shard was split, merged or replaced meanwhile, which takes far longer
/// than a read, so a second time is rare already.
const TRIES_MAX: usize = 4;
/// Scans for one reader, so that a filter which lets little through does not keep its thread for long.
const SCANS_MAX: usize = 16;
/// Most that one scan reads of a slot.
const SCAN_MAX: PageLimit = PageLimit {
    rows: 1024,
    bytes: 1 << 20,
};
/// Least that it reads: a seek costs about as much.
const SCAN_MIN: PageLimit = PageLimit {
    rows: 64,
    bytes: 64 << 10,
};

/// Which changes a reader wants next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeQuery {
    /// The keys; `None`: all keys of the shard.
    pub keys: Option<KeyRange>,
    /// The reader's position: it has all changes up to this revision.
    pub after: Revision,
    /// All revisions up to this one that the sequencer gave to the shard are applied here, or never will be. 0 if that
    /// is unknown, and in a dense shard.
    pub resolved: Revision,
    /// Whether events carry the key before the change.
    pub prev_kv: bool,
    /// Whether history counts that clients have compacted and the shard retains.
    pub retained: bool,
    /// Most events in an answer; a single revision may have more.
    pub events_max: usize,
    /// Most bytes of keys and values in an answer; a single revision may have more.
    pub bytes_max: usize,
}

/// Changes after a reader's position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The changes, in the order of their revisions. A revision is in it with all its changes or not at all.
    pub events: Vec<Event>,
    /// The reader has all changes up to this revision now. Less than its position if that lies in the future, or if a
    /// transaction was prepared since that can only commit later: the position stays then.
    pub upto: Revision,
    /// The epoch of the shard range. Once it is another one, the reader's keys may have moved.
    pub epoch: u64,
}

/// Why a shard has no more changes for a reader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChangesEnd {
    /// The next revision is compacted, or its value is lost; history begins at this one.
    Compacted(Revision),
    /// The shard does not own all of the keys, or was merged into another one, or has left this member, or is being
    /// loaded. Look the route up again.
    WrongShard,
    /// The changes of this revision, which is the next one, need more memory than the reader has.
    TooLarge(Revision),
}

type Answer = Result<Changes, ChangesEnd>;

/// What a scan has found.
#[derive(Default)]
struct Rows {
    /// Those of the reader's keys, in whole revisions.
    wanted: Vec<(RowLocation, Row)>,
    /// The number of the others. They are not kept, because one revision may have millions.
    others: usize,
}

/// An answer while it is made.
struct Reading<'q> {
    query: &'q ChangeQuery,
    /// The slot that the group wrote into when the reading began. A split, merge or snapshot gives it a new slot.
    slot: Slot,
    epoch: u64,
    /// No change will be added up to this revision.
    settled: i64,
    /// The last revision that may have a change; at most `settled`.
    last: i64,
    /// Where the history begins in which the keys before the changes are looked for.
    previous_from: i64,
    events: Vec<Event>,
    bytes: usize,
    /// All changes up to this revision are in `events`.
    upto: i64,
    /// The revision of the last row, and the number of events before it.
    revision: i64,
    earlier: usize,
    /// Whether further revisions do not fit.
    full: bool,
    /// Memory of the events of `revision`, and the most that those of one revision may take.
    revision_bytes: usize,
    revision_bytes_max: usize,
    /// The answer ends before a revision whose value is lost.
    meets_loss: bool,
}

fn bytes_of(kv: &KeyValue) -> usize {
    kv.key.len() + kv.value.len()
}

fn event_memory(row: &Row) -> usize {
    EVENT_BYTES + row.key.len() + row.live.as_ref().map_or(0, |live| live.value.len())
}

fn event(row: Row, revision: i64) -> Event {
    let removed = KeyValue {
        key: row.key.clone(),
        mod_revision: Revision(revision),
        ..KeyValue::default()
    };
    let (kv, deleted) = match row.into_key_value(revision) {
        Some(kv) => (kv, false),
        None => (removed, true),
    };
    Event {
        kv,
        deleted,
        prev_kv: None,
    }
}

impl Reading<'_> {
    /// Takes the next row, if its key was asked for. `false` if its revision does not fit.
    fn add(&mut self, revision: i64, row: Row) -> bool {
        let (events_max, bytes_max) = (self.query.events_max, self.query.bytes_max);
        if revision != self.revision {
            (self.revision, self.revision_bytes) = (revision, 0);
            self.earlier = self.events.len();
            if self.earlier > 0 && (self.earlier >= events_max || self.bytes >= bytes_max) {
                self.end_before(self.earlier, revision);
                return false;
            }
        }
        if self.query.keys.as_ref().is_some_and(|keys| !keys.contains(&row.key)) {
            return true;
        }
        if row.is_lost() {
            self.meets_loss = true;
            self.end_before(self.earlier, revision);
            return false;
        }
        self.revision_bytes += event_memory(&row);
        let event = event(row, revision);
        self.bytes += bytes_of(&event.kv);
        self.events.push(event);
        let is_full = self.earlier > 0 && (self.events.len() > events_max || self.bytes > bytes_max);
        if is_full || self.revision_bytes > self.revision_bytes_max {
            self.end_before(self.earlier, revision);
            return false;
        }
        true
    }

    /// Leaves out a revision, whose first event this is, and all later ones.
    fn end_before(&mut self, first: usize, revision: i64) {
        self.events.truncate(first);
        self.upto = revision - 1;
        self.full = true;
    }

    /// All rows up to this revision were added, or as many as fit.
    fn reach(&mut self, revision: i64) {
        if !self.full {
            self.upto = revision;
        }
    }

    fn answer(self) -> Answer {
        if self.meets_loss && self.events.is_empty() {
            return Err(ChangesEnd::Compacted(Revision(self.revision + 1)));
        }
        if self.full && self.events.is_empty() {
            return Err(ChangesEnd::TooLarge(Revision(self.upto + 1)));
        }
        let complete = self.upto >= self.last;
        Ok(Changes {
            events: self.events,
            upto: Revision(if complete { self.settled } else { self.upto }),
            epoch: self.epoch,
        })
    }
}

impl State {
    fn begin<'q>(&self, query: &'q ChangeQuery, holds: &Holds) -> Result<Reading<'q>, ChangesEnd> {
        let (record, shard) = (&self.record, &self.record.shard);
        let everything = KeyRange::From(Bytes::new());
        let keys = query.keys.as_ref();
        // A shard that was merged or has left has an empty span.
        let gone = shard.shard_range.span.is_empty();
        // Changes are loaded in any order, so there is no history yet.
        let gone = gone || shard.loading.is_some();
        if gone || keys.is_some_and(|keys| !shard.shard_range.owns_all(keys)) {
            return Err(ChangesEnd::WrongShard);
        }
        let after = query.after.0.max(0);
        let next = after.saturating_add(1);
        let (compacted, kept_from) = (record.compacted, record.kept_from());
        let begins = if query.retained { kept_from } else { compacted };
        let held = next < begins && holds.keep(after);
        let first = if held { record.history_from } else { begins };
        if next < first {
            return Err(ChangesEnd::Compacted(Revision(begins)));
        }
        // Only readers that ask for retained history, or hold history, see values from before the compaction. Without
        // retention, the sweep deletes these values.
        let hides = kept_from < compacted && !query.retained && !holds.keep(after);
        // Once a shard is sealed, another one may have its keys and write them at later revisions.
        let resolved = if shard.may_be_merged() { 0 } else { query.resolved.0 };
        let newest = record.current.max(resolved);
        let settled = if Mutant::WatchUnsettled.active() {
            newest
        } else {
            self.txns.settled(keys.unwrap_or(&everything), newest)
        };
        Ok(Reading {
            query,
            slot: self.slot(),
            epoch: shard.shard_range.epoch,
            settled,
            last: settled.min(record.current),
            previous_from: if hides { compacted } else { i64::MIN },
            events: Vec::new(),
            bytes: 0,
            upto: after,
            revision: 0,
            earlier: 0,
            full: false,
            revision_bytes: 0,
            revision_bytes_max: usize::MAX,
            meets_loss: false,
        })
    }

    /// Whether the rows are still in the slots that they were in when the reading began.
    fn is_that_of(&self, reading: &Reading<'_>) -> bool {
        (self.slot(), self.record.shard.shard_range.epoch) == (reading.slot, reading.epoch)
    }

    /// Whether no row after this revision was deleted or moved since the reading began.
    fn has_all_after(&self, after: i64, reading: &Reading<'_>) -> bool {
        self.is_that_of(reading) && self.record.history_from <= after.saturating_add(1)
    }

    /// The engine has no row after this revision, and all rows up to it, except for some late ones.
    fn stored(&self) -> i64 {
        self.pending.first().map_or(self.record.current, |first| first - 1)
    }

    /// The rows of these keys after revision `after` up to and including revision `upto`, in order; `None` if the index
    /// would have to look at many keys or changes.
    fn few_rows(&self, keys: &KeyRange, after: i64, upto: i64) -> Option<Vec<(RowLocation, Found)>> {
        let partitioning = self.record.shard.shard_range.partitioning;
        if partitioning != Partitioning::Range && partitioning.slot_of_all(keys).is_none() {
            return None;
        }
        let mut places: Vec<RowLocation> = Vec::new();
        for (number, (_, history)) in self.index.range(keys).enumerate() {
            let changes = history.between(after, upto);
            if number + places.len() + changes.len() >= LOOKS_MAX {
                return None;
            }
            places.extend(changes.iter().map(|change| change.place()));
        }
        places.sort_unstable();
        Some(self.found(places))
    }

    fn found(&self, places: Vec<RowLocation>) -> Vec<(RowLocation, Found)> {
        places.into_iter().map(|place| (place, self.find(place))).collect()
    }

    /// Lists the rows before the next changes, each with the number of its event. They count as bytes of the answer, so
    /// the last events may have to go.
    fn previous(&self, reading: &mut Reading<'_>, listed: &mut Listed) -> Vec<(usize, RowLocation, Found)> {
        let mut rows = Vec::new();
        let next = listed.events..reading.events.len().min(listed.events + LOOKS_MAX);
        listed.events = next.end;
        for at in next {
            let Event { kv, deleted, .. } = &reading.events[at];
            let revision = kv.mod_revision.0;
            if revision != listed.revision {
                (listed.revision, listed.first) = (revision, at);
            }
            listed.bytes += bytes_of(kv);
            // As in etcd, the change that creates a key has none.
            let created = !deleted && kv.create_revision == kv.mod_revision;
            let is_shown = !created && revision > reading.previous_from;
            let history = if is_shown { self.index.get(&kv.key) } else { None };
            let before = history.and_then(|history| history.at(revision - 1));
            if let Some(change) = before.filter(|change| !change.removal()) {
                listed.bytes += change.bytes() as usize;
                rows.push((at, change.place(), self.find(change.place())));
            }
            let is_full = if listed.first > 0 {
                listed.bytes > reading.query.bytes_max
            } else {
                listed.bytes + at * EVENT_BYTES > reading.revision_bytes_max
            };
            if is_full {
                reading.end_before(listed.first, revision);
                rows.retain(|(at, ..)| *at < listed.first);
                break;
            }
        }
        rows
    }
}

/// Up to where the rows before the changes were listed.
#[derive(Default)]
struct Listed {
    events: usize,
    /// The revision of the last one, and its first event.
    revision: i64,
    first: usize,
    /// Bytes of the answer so far.
    bytes: usize,
}

/// A scan of the engine for the first changes after a revision.
struct Scan<'q> {
    keys: Option<&'q KeyRange>,
    group: GroupId,
    partitioning: Partitioning,
    /// The slots, with their numbers.
    sources: Vec<(u8, Source)>,
    /// Late rows that were not in the engine when the scan began.
    late: Vec<(RowLocation, Bytes)>,
    after: i64,
    upto: i64,
    /// About how much it reads of each slot.
    limit: PageLimit,
    revision_bytes_max: usize,
}

impl<'q> Scan<'q> {
    fn new(state: &State, reading: &Reading<'q>) -> Self {
        let (after, upto) = (reading.upto, state.stored().min(reading.last));
        let sources = (0_u8..=u8::MAX).zip(&state.sources);
        let sources: Vec<_> = sources
            .filter(|(_, source)| !source.spans.is_empty())
            .map(|(number, source)| (number, source.clone()))
            .collect();
        let late = state.pending.between(after, upto).map(|(id, late, row)| {
            let source = state.own;
            (RowLocation { id, source, late }, row.clone())
        });
        // What still fits into the answer, so that little is read twice.
        let events = reading.query.events_max.saturating_sub(reading.events.len());
        let bytes = reading.query.bytes_max.saturating_sub(reading.bytes);
        let limit = PageLimit {
            rows: (events / sources.len().max(1)).clamp(SCAN_MIN.rows, SCAN_MAX.rows),
            bytes: (bytes / sources.len().max(1)).clamp(SCAN_MIN.bytes, SCAN_MAX.bytes),
        };
        Self {
            keys: reading.query.keys.as_ref(),
            group: state.group,
            partitioning: state.record.shard.shard_range.partitioning,
            late: late.collect(),
            sources,
            after,
            upto,
            limit,
            revision_bytes_max: reading.revision_bytes_max,
        }
    }

    /// The rows in order, and the last revision of which it has all.
    fn run<S: StateStore>(&self, store: &S) -> Result<(Rows, i64), StoreError> {
        let mut rows = Rows::default();
        for (place, row) in &self.late {
            rows.wanted
                .push((*place, decode_row(self.group, *place, Some(row.clone()))?));
        }
        let mut upto = self.upto;
        for (number, source) in &self.sources {
            for late in [false, true] {
                upto = self.read(store, *number, source, late, upto, &mut rows)?;
            }
        }
        rows.wanted.retain(|(place, _)| place.id.main <= upto);
        rows.wanted.sort_unstable_by_key(|(place, _)| *place);
        // A late row may have reached the engine meanwhile.
        rows.wanted.dedup_by_key(|(place, _)| *place);
        Ok((rows, upto))
    }

    /// Reads rows of one kind up to and including revision `upto`, until the limit. Returns the last revision of which
    /// all were read.
    fn read<S: StateStore>(
        &self,
        store: &S,
        number: u8,
        source: &Source,
        late: bool,
        upto: i64,
        rows: &mut Rows,
    ) -> Result<i64, StoreError> {
        let slot = source.slot;
        let place = |id: RowId| RowLocation {
            id,
            source: number,
            late,
        };
        let behind = |revision: i64| {
            let main = revision.saturating_add(1);
            Bytes::from(slot.key_of(place(RowId { main, sub: 0 })))
        };
        let mut span = KeySpan {
            start: behind(self.after),
            end: Some(behind(upto)),
        };
        let (mut count, mut bytes) = (0, 0);
        let (mut first, mut first_bytes) = (None, 0);
        loop {
            let page = store.scan(&span, Order::Forward, self.limit)?;
            let Some((last, _)) = page.last() else {
                return Ok(upto);
            };
            span.start = successor(last);
            let mut revision = upto;
            for (key, value) in page {
                let id = if late {
                    slot.parse_late_key(&key)
                } else {
                    slot.parse_row_key(&key)
                };
                let id = id.ok_or_else(|| StoreError::Corrupt {
                    group: self.group,
                    what: "a row's key has a wrong length".to_owned(),
                })?;
                count += 1;
                bytes += key.len() + value.len();
                revision = id.main;
                first = first.or(Some(revision));
                let row = decode_row(self.group, place(id), Some(value))?;
                if !source.is_whole() && !source.has(self.partitioning, &row.key) {
                    continue;
                }
                if self.keys.is_none_or(|keys| keys.contains(&row.key)) {
                    first_bytes += if first == Some(revision) { event_memory(&row) } else { 0 };
                    rows.wanted.push((place(id), row));
                    if first_bytes > self.revision_bytes_max {
                        // These rows are enough for `Reading::add` to leave their revision out.
                        return Ok(revision);
                    }
                } else {
                    rows.others += 1;
                }
            }
            // The last revision may have more rows.
            let enough = count >= self.limit.rows || bytes >= self.limit.bytes;
            if enough && first.is_some_and(|first| revision > first) {
                return Ok(revision - 1);
            }
        }
    }
}

impl<S: StateStore> Mvcc<S> {
    /// The next changes after a reader's position. Without a limit in the way, the answer goes up to the last revision
    /// that is settled: no change at or before it will still be added. An answer may end earlier, even without events.
    /// So read on from `upto` until it grows no more.
    ///
    /// A reader that keeps up is answered from memory. Others read the engine, which may take some milliseconds, and
    /// never keep the writer waiting for that.
    ///
    /// # Errors
    /// The inner one says why there are no more changes. The outer one is the engine's.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Result<Changes, ChangesEnd>, StoreError> {
        self.changes_within(query, usize::MAX)
    }

    /// As `changes`. The changes end before a revision whose events take more memory than `revision_bytes_max`.
    ///
    /// # Errors
    /// As of `changes`; [`ChangesEnd::TooLarge`] if that revision is the next one.
    pub fn changes_within(&self, query: &ChangeQuery, revision_bytes_max: usize) -> Result<Answer, StoreError> {
        for _ in 0..TRIES_MAX {
            if let Some(answer) = self.look_for_changes(query, revision_bytes_max)? {
                return Ok(answer);
            }
        }
        Ok(Err(ChangesEnd::WrongShard))
    }

    /// As `changes`, for a thread that must not wait. `None` unless the changes are in memory and the keys before them are
    /// cached, and if `changes` would fail.
    #[must_use]
    pub fn try_changes(&self, query: &ChangeQuery) -> Option<Changes> {
        let state = free(self.state.try_read()).filter(|state| query.after.0 >= state.stored())?;
        let mut reading = state.begin(query, &self.holds).ok()?;
        reading.revision_bytes_max = query.bytes_max;
        let state = self.scan(state, &mut reading).ok()??;
        let engine = self.store.without_waiting();
        if query.prev_kv && !self.add_previous(state, &mut reading, &engine).ok()? {
            return None;
        }
        reading.answer().ok()
    }

    /// One attempt; `None` if rows were deleted or moved before they were read.
    fn look_for_changes(&self, query: &ChangeQuery, revision_bytes_max: usize) -> Result<Option<Answer>, StoreError> {
        let state = self.read();
        let mut reading = match state.begin(query, &self.holds) {
            Ok(reading) => Reading {
                revision_bytes_max,
                ..reading
            },
            Err(end) => return Ok(Some(Err(end))),
        };
        let Some(state) = self.collect(state, &mut reading)? else {
            return Ok(None);
        };
        if query.prev_kv && !self.add_previous(state, &mut reading, &self.store)? {
            return Ok(None);
        }
        Ok(Some(reading.answer()))
    }

    /// Gives the events the keys before them. One deletion may have a million, so writers come in between. `false` if the
    /// rows were moved meanwhile.
    fn add_previous<'s>(
        &'s self,
        mut state: RwLockReadGuard<'s, State>,
        reading: &mut Reading<'_>,
        engine: &S,
    ) -> Result<bool, StoreError> {
        let mut listed = Listed::default();
        loop {
            let rows = state.previous(reading, &mut listed);
            drop(state);
            for (at, place, found) in rows {
                let row = found.fetch(engine)?;
                if row.is_some() {
                    let (kv, loss) = parse_row(self.group, place, row, true)?;
                    reading.events[at].prev_kv = loss.is_none().then_some(kv);
                } else if !self.read().is_that_of(reading) {
                    return Ok(false);
                }
            }
            if listed.events >= reading.events.len() {
                return Ok(true);
            }
            state = self.read();
            if !state.is_that_of(reading) {
                return Ok(false);
            }
        }
    }

    /// Adds the events, and returns a lock on the same state; `None` as of `look_for_changes`.
    fn collect<'s>(
        &'s self,
        state: RwLockReadGuard<'s, State>,
        reading: &mut Reading<'_>,
    ) -> Result<Option<RwLockReadGuard<'s, State>>, StoreError> {
        let (after, last) = (reading.upto, reading.last);
        if after >= last {
            return Ok(Some(state));
        }
        let keys = reading.query.keys.as_ref();
        let keys = keys.filter(|keys| matches!(keys, KeyRange::Single(_)) || after < state.stored());
        let Some(rows) = keys.and_then(|keys| state.few_rows(keys, after, last)) else {
            return self.scan(state, reading);
        };
        drop(state);
        self.take_rows(rows, last, reading)
    }

    /// Adds rows that the index has found, which are all that the reader's keys have up to and including revision `upto`.
    fn take_rows<'s>(
        &'s self,
        rows: Vec<(RowLocation, Found)>,
        upto: i64,
        reading: &mut Reading<'_>,
    ) -> Result<Option<RwLockReadGuard<'s, State>>, StoreError> {
        let after = reading.upto;
        for (place, found) in rows {
            let row = found.fetch(&self.store)?;
            if row.is_none() && !self.read().has_all_after(after, reading) {
                return Ok(None);
            }
            if !reading.add(place.id.main, decode_row(self.group, place, row)?) {
                break;
            }
        }
        reading.reach(upto);
        Ok(Some(self.read()).filter(|state| state.is_that_of(reading)))
    }

    /// As `collect`, from the engine and from memory.
    fn scan<'s>(
        &'s self,
        mut state: RwLockReadGuard<'s, State>,
        reading: &mut Reading<'_>,
    ) -> Result<Option<RwLockReadGuard<'s, State>>, StoreError> {
        for scans in 0..SCANS_MAX {
            let (after, last) = (reading.upto, reading.last);
            if reading.full || after >= last {
                break;
            }
            if after >= state.stored() {
                for (id, late, row) in state.pending.between(after, last) {
                    let source = state.own;
                    let row = decode_row(self.group, RowLocation { id, source, late }, Some(row.clone()))?;
                    if !reading.add(id.main, row) {
                        break;
                    }
                }
                reading.reach(last);
                break;
            }
            let scan = Scan::new(&state, reading);
            drop(state);
            let (rows, upto) = scan.run(&self.store)?;
            let (scanned, before) = (rows.wanted.len() + rows.others, reading.events.len());
            for (place, row) in rows.wanted {
                if !reading.add(place.id.main, row) {
                    break;
                }
            }
            reading.reach(upto);
            state = self.read();
            if !state.has_all_after(after, reading) {
                return Ok(None);
            }
            if scans == 0 && reading.needs_search(scanned, before) {
                let Some(same) = self.search(state, reading)? else {
                    return Ok(None);
                };
                state = same;
            }
        }
        Ok(Some(state))
    }
}
