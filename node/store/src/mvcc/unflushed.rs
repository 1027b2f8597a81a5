//! Applied changes that the engine does not have yet.
//!
//! An engine's batch costs about the same for one row and for hundreds: sled writes its buffers out, wakes its threads
//! and waits for the disk. So applied rows are collected here, where readers look first, and the writing thread hands
//! them to the engine from time to time, after it has answered the clients. A crash loses them without harm: the engine
//! then holds a shorter prefix of the log, and the WAL keeps its entries until a checkpoint has made them durable in
//! the engine.

use crate::error::StoreError;
use crate::mvcc::apply::free;
use crate::mvcc::layout::{RowId, RowLocation};
use crate::mvcc::txns::TxnChanges;
use crate::mvcc::{MemberChanges, Mvcc, State, Writer};
use crate::ops::LeaseId;
use crate::state::{Batch, StateStore};
use althing_raft::entry::SnapshotMeta;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Bytes that count for the changed record of a lease: a little more than most have with their keys.
const LEASE_BYTES: usize = 64;

/// Bytes of revision rows that fill a batch. The engine writes them to its value log with one sync, so a disk that needs
/// 5 ms for that takes 100 MiB a second.
const RUN_BYTES_MAX: usize = 512 << 10;
/// Bytes of late rows and leases that fill a batch. Each takes a row of the engine, which costs much more.
const SINGLE_BYTES_MAX: usize = crate::BATCH_BYTES / 2;
/// Groups in one batch. Each changes two or three rows of the engine.
const BATCH_GROUPS_MAX: usize = 128;

/// New rows of the group's own slot.
#[derive(Default, Debug)]
pub(super) struct Written {
    pub(super) rows: BTreeMap<RowId, Bytes>,
    pub(super) late: BTreeMap<RowId, Bytes>,
}

impl Written {
    pub(super) fn of(&mut self, late: bool) -> &mut BTreeMap<RowId, Bytes> {
        if late { &mut self.late } else { &mut self.rows }
    }

    /// The oldest revision that has a row here.
    pub(super) fn oldest(&self) -> Option<i64> {
        let first = [&self.rows, &self.late].map(|rows| rows.first_key_value());
        first.into_iter().flatten().map(|(id, _)| id.main).min()
    }

    pub(super) fn get(&self, place: RowLocation) -> Option<&Bytes> {
        let rows = if place.late { &self.late } else { &self.rows };
        rows.get(&place.id)
    }
}

/// Changes that the engine does not have yet.
#[derive(Default)]
pub(crate) struct Unflushed {
    /// In order, because revisions only grow.
    rows: Vec<(RowId, Bytes)>,
    /// Late rows: their revisions are below some that existed before.
    late: BTreeMap<RowId, Bytes>,
    members: MemberChanges,
    txns: TxnChanges,
    /// Leases whose records have changed.
    leases: BTreeSet<LeaseId>,
    /// Of `rows`.
    run_bytes: usize,
    /// Of `late` and `leases`.
    single_bytes: usize,
    /// Whether the applied record is newer than the engine's, even if there are no rows.
    dirty: bool,
    /// Whether the engine does not know yet that the state needs its log.
    needs_log: bool,
    /// Whether the applied record completes a large deletion.
    ends_deletion: bool,
}

impl Unflushed {
    /// A row of the group's own slot.
    pub(super) fn get(&self, id: RowId, late: bool) -> Option<&Bytes> {
        if late {
            return self.late.get(&id);
        }
        let at = self.rows.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(&self.rows[at].1)
    }

    /// The first revision that has rows here, apart from late ones. The engine has no row of it, nor of a later one.
    pub(super) fn first(&self) -> Option<i64> {
        self.rows.first().map(|(id, _)| id.main)
    }

    /// The rows after revision `after` up to and including revision `upto`, in order; `true` marks a late row.
    pub(super) fn between(&self, after: i64, upto: i64) -> impl Iterator<Item = (RowId, bool, &Bytes)> {
        let start = |main: i64| RowId {
            main: main.saturating_add(1),
            sub: 0,
        };
        let newer = &self.rows[self.rows.partition_point(|(id, _)| id.main <= after)..];
        let rows = newer.iter().take_while(move |(id, _)| id.main <= upto);
        let mut rows = rows.map(|(id, row)| (*id, false, row)).peekable();
        let late = self.late.range(start(after)..start(upto.max(after)));
        let mut late = late.map(|(id, row)| (*id, true, row)).peekable();
        std::iter::from_fn(move || {
            let is_late = match (late.peek(), rows.peek()) {
                (Some((one, ..)), Some((other, ..))) => one < other,
                (first, _) => first.is_some(),
            };
            if is_late { late.next() } else { rows.next() }
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.run_bytes >= RUN_BYTES_MAX || self.single_bytes >= SINGLE_BYTES_MAX
    }

    /// Notes that only the applied record has changed.
    pub(super) fn touch(&mut self) {
        self.dirty = true;
    }

    /// Notes that the state needs its log from now on.
    pub(super) fn need_log(&mut self) {
        self.needs_log = true;
    }

    /// Notes that a large deletion is complete.
    pub(super) fn end_deletion(&mut self) {
        self.ends_deletion = true;
    }

    /// Adds a batch.
    pub(super) fn add(
        &mut self,
        written: Written,
        members: MemberChanges,
        txns: TxnChanges,
        leases: BTreeSet<LeaseId>,
    ) {
        let Written { rows, late } = written;
        self.run_bytes += rows.values().map(Bytes::len).sum::<usize>();
        self.single_bytes += late.values().map(Bytes::len).sum::<usize>() + leases.len() * LEASE_BYTES;
        if let (Some((last, _)), Some((first, _))) = (self.rows.last(), rows.first_key_value()) {
            assert!(
                last < first,
                "invariant: revisions only grow, {first:?} follows {last:?}"
            );
        }
        self.rows.extend(rows);
        self.late.extend(late);
        self.members.extend(members);
        self.txns.extend(txns);
        self.leases.extend(leases);
        self.dirty = true;
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Bytes of rows that wait for [`Mvcc::write_out`]; the caller of [`Mvcc::apply_behind`] bounds them.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        let pending = &self.read().pending;
        pending.run_bytes + pending.single_bytes
    }

    /// Whether enough waits for one batch of the engine, so that [`Mvcc::write_out`] is due.
    #[must_use]
    pub fn has_full_batch(&self) -> bool {
        self.read().pending.is_full()
    }

    /// Writes everything that is applied to the engine, in one batch.
    ///
    /// # Errors
    /// If the engine fails: how much of it took effect is then unknown, and the process should end.
    pub fn write_out(&self) -> Result<(), StoreError> {
        self.write_pending(&self.writer())
    }

    /// As `write_out` for each of these groups, which share an engine, in as few batches as their sizes allow.
    ///
    /// # Errors
    /// As `write_out`.
    pub fn write_out_together<'m>(groups: impl IntoIterator<Item = &'m Self>) -> Result<(), StoreError> {
        let (mut groups, mut locked) = (groups.into_iter().peekable(), Vec::new());
        while groups.peek().is_some() {
            let (mut batch, mut held, mut sums) = (Batch::default(), Vec::new(), Unflushed::default());
            while let Some(group) = groups.next_if(|_| held.len() < BATCH_GROUPS_MAX && !sums.is_full()) {
                // A merge holds two of these locks, so none is waited for beside another one.
                let Some(writer) = free(group.writer.try_lock()) else {
                    locked.push(group);
                    continue;
                };
                let state = group.read();
                if state.pending.dirty {
                    state.put_pending(&mut batch);
                    sums.run_bytes += state.pending.run_bytes;
                    sums.single_bytes += state.pending.single_bytes;
                    held.push((group, writer));
                }
            }
            if let Some((first, _)) = held.first() {
                first.store.apply(batch)?;
            }
            for (group, _writer) in held {
                group.write().pending = Unflushed::default();
            }
        }
        locked.into_iter().try_for_each(Self::write_out)
    }

    /// As [`Mvcc::checkpoint`] for each of these groups, which share an engine, with one flush for all.
    ///
    /// # Errors
    /// If the engine or the disk fails.
    pub fn checkpoint_together(groups: &[&Self]) -> Result<Vec<SnapshotMeta>, StoreError> {
        // Read first: entries applied while the engine flushes may or may not be part of the checkpoint.
        let applied = groups.iter().map(|group| group.applied()).collect();
        Self::write_out_together(groups.iter().copied())?;
        groups.first().map_or(Ok(()), |first| first.store.checkpoint())?;
        Ok(applied)
    }

    /// As `write_out`, for a caller that holds the writer's lock.
    pub(super) fn write_pending(&self, _writer: &Writer<S>) -> Result<(), StoreError> {
        let batch = {
            let state = self.read();
            if !state.pending.dirty {
                return Ok(());
            }
            let mut batch = Batch::default();
            state.put_pending(&mut batch);
            batch
        };
        self.store.apply(batch)?;
        // Only a writer adds to it, and the caller holds the writer's lock.
        self.write().pending = Unflushed::default();
        Ok(())
    }
}

impl State {
    /// Adds the rows that wait for the engine to a batch.
    pub(super) fn put_rows(&self, batch: &mut Batch) {
        let (slot, pending) = (self.slot(), &self.pending);
        // `Batch::run` needs this: revisions only grow, and a row is never written twice.
        batch.run(
            pending
                .rows
                .iter()
                .map(|(id, row)| (slot.row_key(*id).into(), row.clone())),
        );
        // Late rows are not in order, so each is a put of its own.
        for (id, row) in &pending.late {
            batch.put(slot.late_key(*id), row.clone());
        }
    }

    /// Adds everything that waits for the engine, and the applied record, to a batch.
    fn put_pending(&self, batch: &mut Batch) {
        let (slot, pending) = (self.slot(), &self.pending);
        self.put_rows(batch);
        self.saved.put_pending(slot, batch);
        for ((table, txn), row) in &pending.txns {
            let key = slot.txn_key(*table, *txn);
            match row {
                Some(row) => batch.put(key, row.clone()),
                None => batch.delete(key),
            }
        }
        self.leases.put_changed(slot, &pending.leases, batch);
        for (member, context) in &pending.members {
            match context {
                Some(context) => batch.put(slot.member_key(*member), context.clone()),
                None => batch.delete(slot.member_key(*member)),
            }
        }
        batch.put(slot.applied_key(), self.record.encode());
        if pending.ends_deletion {
            batch.delete(slot.unfinished_key());
        }
        if pending.needs_log && self.record.needs_log {
            batch.put(slot.needs_log_key(), Bytes::new());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{Command, KeyRange, Put, Range};
    use crate::{ApplyItem, SledOptions, SledStore};
    use althing_raft::ids::GroupId;

    #[test]
    fn many_groups_share_few_batches_and_each_opens_with_its_own_rows() {
        let dir = tempfile::tempdir().unwrap();
        let (engine, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }).unwrap();
        let open = |group| Mvcc::open(engine.clone(), GroupId(group)).unwrap();
        let value = |group: u64| Bytes::from(group.to_string().repeat(300));
        let groups: Vec<_> = (1..=200).map(open).collect();
        for group in &groups {
            let put = Command::Put(Put {
                key: "k".into(),
                value: Some(value(group.group.0)),
                lease: Some(0),
                prev_kv: false,
            });
            let mut next = group.applied();
            next.position.index = next.position.index.next();
            group.apply_behind(&[ApplyItem::unstamped(put)], next).unwrap();
        }
        let before = engine.work().batches;
        for _ in 0..2 {
            let applied = Mvcc::checkpoint_together(&Vec::from_iter(&groups)).unwrap();
            assert!(applied.iter().eq(&groups.iter().map(Mvcc::applied).collect::<Vec<_>>()));
            assert_eq!(engine.work().batches - before, 2);
        }
        for group in groups {
            let opened = open(group.group.0);
            let (_, found) = opened.range(&Range::of(KeyRange::Single("k".into()))).unwrap().unwrap();
            assert_eq!(found.kvs[0].value, value(group.group.0));
            assert_eq!((opened.applied(), group.pending_bytes()), (group.applied(), 0));
        }
    }
}
