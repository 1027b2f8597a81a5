//! Splits and merges groups without moving rows.
//!
//! Both groups refer to the existing slots, each to its spans of them, and continue in a slot of their own
//! ([`super::row_sources`]). One atomic batch records this for both, so that after a crash either nothing of it has
//! happened or all.

use crate::error::StoreError;
use crate::mvcc::apply::News;
use crate::mvcc::gc::Leftover;
use crate::mvcc::layout::{AppliedRecord, Slot};
use crate::mvcc::lending::Lent;
use crate::mvcc::row_sources::{SOURCES_MAX, Source};
use crate::mvcc::shard::Shard;
use crate::mvcc::slot_refs::{birthplace, put_sources};
use crate::mvcc::{Mvcc, State, Writer};
use crate::ops::{OpError, RevisionSource, ShardRange};
use crate::state::{Batch, StateStore};
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, LogPosition, Term};
use althing_raft::roster::ReadsState;
use bytes::Bytes;
use std::sync::{Mutex, RwLock};

/// First log position of a group that was split off: the state that it gets from the split counts as its first entry.
pub const CHILD_BIRTH: LogPosition = LogPosition {
    term: Term(1),
    index: Index(1),
};

/// A split or merge that a command asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Reshape {
    Split {
        at: Bytes,
        child: GroupId,
        left: ShardRange,
        right: ShardRange,
    },
    Absorb {
        operation: u64,
        from: GroupId,
        position: LogPosition,
        shard_range: ShardRange,
    },
}

impl State {
    /// Adds everything but rows, sources and leases to a batch, stored in `slot`.
    pub(super) fn put_tables(&self, record: &AppliedRecord, slot: Slot, batch: &mut Batch) {
        batch.put(slot.applied_key(), record.encode());
        if record.needs_log {
            batch.put(slot.needs_log_key(), Bytes::new());
        }
        for (member, context) in &self.members {
            batch.put(slot.member_key(*member), context.clone());
        }
        for ((table, txn), row) in self.txns.rows() {
            if let Some(row) = row {
                batch.put(slot.txn_key(table, txn), row);
            }
        }
    }

    /// Its sources, restricted to a shard range.
    fn sources_in(&self, shard_range: &ShardRange) -> Vec<Source> {
        let mut sources = self.sources.clone();
        for source in &mut sources {
            let inside = source.spans.iter().filter_map(|span| span.and(&shard_range.span));
            source.spans = inside.collect();
        }
        sources
    }
}

/// Puts a source into a list, in the place of an unused one or at the end. Returns its number.
fn enlist(sources: &mut Vec<Source>, source: Source, used: impl Fn(u8) -> bool) -> u8 {
    let free = (0_u8..=u8::MAX)
        .zip(sources.iter())
        .find(|(number, source)| source.spans.is_empty() && !used(*number));
    if let Some((number, _)) = free {
        sources[usize::from(number)] = source;
        return number;
    }
    sources.push(source);
    u8::try_from(sources.len() - 1).expect("invariant: the list was made short enough before")
}

impl<S: StateStore> Mvcc<S> {
    /// Carries out the split or merge that the last command of a batch asked for. `news` are the changes of that batch,
    /// with the shard range before it.
    pub(super) fn reshape(
        &self,
        writer: &mut Writer<S>,
        news: News,
        reshape: Reshape,
        neighbour: Option<&Self>,
    ) -> Result<Result<(), OpError>, StoreError> {
        match reshape {
            Reshape::Split { at, child, left, right } => {
                self.write().take_in(news);
                self.split(writer, &at, child, left, right)?;
                Ok(Ok(()))
            }
            Reshape::Absorb {
                operation,
                from,
                position,
                shard_range,
            } => {
                let missing = StoreError::Neighbour {
                    group: self.group,
                    from,
                    position,
                };
                let neighbour = neighbour.filter(|other| other.group == from).ok_or(missing)?;
                self.merge(writer, news, neighbour, operation, position, shard_range)
            }
        }
    }

    fn split(
        &self,
        writer: &mut Writer<S>,
        at: &Bytes,
        child: GroupId,
        left: ShardRange,
        right: ShardRange,
    ) -> Result<(), StoreError> {
        if self.read().sources.len() >= SOURCES_MAX {
            self.consolidate(writer)?;
        }
        // Readers continue during everything that takes long.
        let (batch, mut parent, newborn, sums) = {
            let state = self.read();
            let old = state.slot();
            let sums = state.index.sums_after(at);
            let new = Slot {
                group: self.group,
                number: writer.last_slot + 1,
            };
            let mut batch = Batch::default();
            state.put_rows(&mut batch);

            let whole = state.index.sums.bytes;
            let mut parent = State::fresh(new);
            parent.retained = state.retained.share(whole - sums.bytes, whole);
            parent.record = state.record.clone();
            parent.record.shard.shard_range = left.clone();
            parent.record.shard.last_child = Some(child);
            parent.record.shard.end_drain();
            parent.sources = state.sources_in(&left);
            let used = |number| state.index.rows_of(number) > 0;
            parent.own = enlist(&mut parent.sources, Source::own(new), used);
            put_sources(&mut batch, self.group, (&state.sources, old), (&parent.sources, new));
            state.put_tables(&parent.record, new, &mut batch);
            let (mine, theirs) = state.leases.split(&left, &right);
            mine.put_all(new, &mut batch);
            parent.leases = mine;

            // If the child exists here already, because it came by a snapshot, its state is newer than this one.
            let newborn = birthplace(&self.store, child)?.map(|slot| {
                let mut newborn = State::fresh(slot);
                newborn.members = state.members.clone();
                newborn.retained = state.retained.share(sums.bytes, whole);
                newborn.record = AppliedRecord {
                    meta: birth(&state.record.meta),
                    shard: Shard {
                        shard_range: right.clone(),
                        source: RevisionSource::Sequenced,
                        loading: state.record.shard.loading,
                        retained: state.record.shard.retained,
                        ..Shard::default()
                    },
                    needs_log: false,
                    ..state.record.clone()
                };
                newborn.sources = state.sources_in(&right);
                newborn.own = enlist(&mut newborn.sources, Source::own(slot), used);
                put_sources(&mut batch, child, (&[], slot), (&newborn.sources, slot));
                newborn.put_tables(&newborn.record, slot, &mut batch);
                theirs.put_all(slot, &mut batch);
                newborn.leases = theirs;
                newborn
            });
            (batch, parent, newborn, sums)
        };
        self.store.apply(batch)?;
        writer.last_slot += 1;
        // A sweep may be about to delete rows that now belong to the other group, whose exports would not make it wait.
        writer.sweep = None;
        let index = {
            let mut state = self.write();
            let index = state.index.split_off(at, sums);
            std::mem::swap(&mut parent.index, &mut state.index);
            parent.members = std::mem::take(&mut state.members);
            parent.txns = std::mem::take(&mut state.txns);
            std::mem::swap(&mut *state, &mut parent);
            index
        };
        match newborn {
            Some(mut newborn) => {
                newborn.index = index;
                let mut its = Writer::new(newborn.slot().number);
                its.pins = writer.hand_out_pins();
                writer.born = Some(Box::new(Self {
                    store: self.store.clone(),
                    group: child,
                    state: RwLock::new(newborn),
                    writer: Mutex::new(its),
                    lent: Lent::default(),
                    holds: self.holds.copy(),
                }));
            }
            // The child exists already, and does not need its rows here.
            None => {
                let sources = parent.sources_in(&right);
                writer.leftovers.push(Leftover::of_shared(sources, index));
            }
        }
        Ok(())
    }

    /// Merges a neighbour's state into this one. `Err(Stale)` if it is not the right neighbour of this shard range.
    /// Every member decides this alike, because a sealed state does not change.
    fn merge(
        &self,
        writer: &mut Writer<S>,
        news: News,
        neighbour: &Self,
        operation: u64,
        position: LogPosition,
        shard_range: ShardRange,
    ) -> Result<Result<(), OpError>, StoreError> {
        let mut its = neighbour.writer();
        {
            let state = neighbour.read();
            let shard = &state.record.shard;
            let is_behind = state.is_suspended || state.record.meta.position.index < position.index;
            if shard.sealed != Some(operation) || shard.merged || is_behind {
                return Err(StoreError::Neighbour {
                    group: self.group,
                    from: neighbour.group,
                    position,
                });
            }
            let mine = news.shard_range();
            let adjacent = mine.span.end.as_ref() == Some(&shard.shard_range.span.start)
                && shard_range.span.end == shard.shard_range.span.end
                && mine.partitioning == shard.shard_range.partitioning
                && shard_range.epoch > shard.shard_range.epoch
                && shard.source == RevisionSource::Sequenced;
            if !adjacent {
                self.write().take_in(news);
                return Ok(Err(OpError::Stale));
            }
        }
        self.write().take_in(news);
        if neighbour.read().sources.len() + self.read().sources.len() >= SOURCES_MAX {
            self.consolidate(writer)?;
            neighbour.consolidate(&mut its)?;
        }

        let (batch, mut joined, emptied, renumber) = {
            let (state, other) = (self.read(), neighbour.read());
            let new = Slot {
                group: self.group,
                number: writer.last_slot + 1,
            };
            let mut joined = State::fresh(new);
            joined.retained = state.retained.and(other.retained);
            joined.record = state.record.clone();
            let record = &mut joined.record;
            record.current = record.current.max(other.record.current);
            record.shard.retained = record.retained_with(&other.record);
            record.compacted = record.compacted.max(other.record.compacted);
            record.swept = record.swept.min(other.record.swept);
            record.history_from = record.history_from.max(other.record.history_from);
            record.shard.shard_range = shard_range;
            record.shard.last_merge = Some(operation);
            // One of them may not have got any key yet, or may have ended the load already.
            record.shard.loading = record.shard.loading.max(other.record.shard.loading);
            record.shard.end_drain();

            let used = |number| state.index.rows_of(number) > 0;
            joined.sources = state.sources_in(&state.record.shard.shard_range);
            let mut renumber = Vec::new();
            for source in other.sources_in(&other.record.shard.shard_range) {
                let present = (0_u8..=u8::MAX)
                    .zip(&mut joined.sources)
                    .find(|(_, present)| present.slot == source.slot && !present.spans.is_empty());
                renumber.push(match present {
                    _ if source.spans.is_empty() => 0,
                    Some((number, present)) => {
                        present.add(source.spans);
                        number
                    }
                    None => enlist(&mut joined.sources, source, used),
                });
            }
            joined.own = enlist(&mut joined.sources, Source::own(new), used);

            let mut batch = Batch::default();
            state.put_rows(&mut batch);
            other.put_rows(&mut batch);
            put_sources(
                &mut batch,
                self.group,
                (&state.sources, state.slot()),
                (&joined.sources, new),
            );
            state.put_tables(&joined.record, new, &mut batch);
            joined.leases = state.leases.clone();
            joined.leases.merge(&other.leases, &joined.record.shard);
            joined.leases.put_all(new, &mut batch);

            let rest = Slot {
                group: neighbour.group,
                number: its.last_slot + 1,
            };
            let mut emptied = State::fresh(rest);
            emptied.record = other.record.clone();
            emptied.record.shard.merged = true;
            let span = &mut emptied.record.shard.shard_range.span;
            span.end = Some(span.start.clone());
            emptied.members = other.members.clone();
            put_sources(
                &mut batch,
                neighbour.group,
                (&other.sources, other.slot()),
                (&emptied.sources, rest),
            );
            emptied.put_tables(&emptied.record, rest, &mut batch);
            (batch, joined, emptied, renumber)
        };
        self.store.apply(batch)?;
        writer.last_slot += 1;
        its.last_slot += 1;
        writer.sweep = None;
        its.sweep = None;
        writer.pins.extend(its.hand_out_pins());
        self.holds.join(&neighbour.holds);
        let mut index = std::mem::replace(&mut *neighbour.write(), emptied).index;
        index.renumber(&renumber);
        let mut state = self.write();
        std::mem::swap(&mut joined.index, &mut state.index);
        joined.index.append([index]);
        joined.members = std::mem::take(&mut state.members);
        joined.txns = std::mem::take(&mut state.txns);
        // What it had until now is dropped after the lock.
        std::mem::swap(&mut *state, &mut joined);
        Ok(Ok(()))
    }

    /// The group that the last split created, for the caller that serves it from now on; returned once. Its log begins
    /// at [`CHILD_BIRTH`]. Before it writes to its log, a [`Mvcc::checkpoint`] of either group must have made the split
    /// durable. Another handle of the group that was opened before the split, and is still empty, is void.
    ///
    /// `None` also if the group existed here already, because it came by a snapshot.
    #[must_use]
    pub fn take_born(&self) -> Option<Self> {
        self.writer().born.take().map(|born| *born)
    }
}

/// The first metadata of a group that is split off a parent with this metadata.
fn birth(parent: &SnapshotMeta) -> SnapshotMeta {
    let mut config = parent.config.clone();
    config.index = Index::ZERO;
    SnapshotMeta {
        position: CHILD_BIRTH,
        config,
        reads: ReadsState {
            index: Index::ZERO,
            ..parent.reads.clone()
        },
    }
}
