//! Applies a command that deletes many keys in steps, so that its memory does not grow with their number.
//!
//! The command is admitted and its branch is chosen as usual. Then each step writes some rows to the engine and to the index, and
//! the applied record comes last. The rows are those that one batch would have, and the command stays atomic:
//!
//! * Readers do not see a revision beyond the applied record. A late revision is not beyond it, but its transaction keeps its
//!   locks until the end.
//! * The first batch has a marker, which the batch with the applied record removes. A start that finds the marker removes the rows
//!   of that revision, and the log has the command again.
//! * The writer's lock is held throughout, so no snapshot, sweep or saved index sees a part.

use crate::codec::Reader;
use crate::error::StoreError;
use crate::mvcc::apply::News;
use crate::mvcc::exec::{Exec, Path, response};
use crate::mvcc::index::{Head, IndexCursor, LOOKS_MAX, bounds};
use crate::mvcc::layout::RowLocation;
use crate::mvcc::view::Fail;
use crate::mvcc::weigh::deleted_key_bytes;
use crate::mvcc::{CommandResult, Mvcc, State, Writer, successor};
use crate::ops::{
    Command, Delete, KeyRange, KeyValue, LeaseId, LeaseOp, Op, OpError, OpResult, Put, Range, Revision, ShardCommand,
    ShardResult, Txn,
};
use crate::state::{Batch, KeySpan, StateStore};
use althing_raft::entry::SnapshotMeta;
use bytes::Bytes;
use std::ops::Bound;

/// Memory of one step: about 3,000 keys, for which readers wait a millisecond or two. A deletion that needs more is large.
const STEP_BYTES: u64 = 2 << 20;

/// An operation on the path that a command takes. None of them can fail.
pub(super) enum PlannedOp {
    Range(Range),
    Put(Put),
    Delete(Delete),
    Revoke(LeaseId),
    Txn { succeeded: bool, ops: Vec<PlannedOp> },
}

impl PlannedOp {
    fn each<'p>(&'p self, all: &mut Vec<&'p Self>) {
        all.push(self);
        if let Self::Txn { ops, .. } = self {
            ops.iter().for_each(|op| op.each(all));
        }
    }

    /// Whether it is a put that needs a key which the other one may delete. The API refuses such transactions.
    fn depends_on(&self, other: &Self) -> bool {
        let Self::Put(put) = self else { return false };
        (put.value.is_none() || put.lease.is_none())
            && match other {
                Self::Delete(delete) => delete.keys.contains(&put.key),
                Self::Revoke(_) => true,
                Self::Range(_) | Self::Put(_) | Self::Txn { .. } => false,
            }
    }
}

/// An admitted command, with the fields of the [`Exec`] that would have run it.
pub(super) struct LargeDeletion {
    op: PlannedOp,
    current: i64,
    compacted: i64,
    newest: Option<i64>,
    late: bool,
    awaited: bool,
}

impl<S: StateStore> Exec<'_, S> {
    /// Leaves an operation to [`Mvcc::delete_in_steps`], which replaces the result.
    pub(super) fn defer(&mut self, op: PlannedOp) -> OpResult {
        self.deferred = Some(Box::new(LargeDeletion {
            op,
            current: self.current,
            compacted: self.compacted,
            newest: self.newest,
            late: self.late,
            awaited: self.awaited,
        }));
        OpResult::Compact
    }

    /// Runs a command's transaction, or defers it.
    pub(super) fn run_or_defer(&mut self, txn: &Txn, path: &Path) -> Result<OpResult, Fail> {
        let Some(plan) = self.defers.then(|| self.plan(txn, path)).flatten() else {
            return self.run_txn(txn, path);
        };
        let mut ops = Vec::new();
        plan.each(&mut ops);
        if ops.iter().any(|op| ops.iter().any(|other| op.depends_on(other))) {
            return self.run_txn(txn, path);
        }
        for op in ops {
            if let PlannedOp::Revoke(lease) = op
                && self.lease_record(*lease).is_some()
            {
                self.leases.set(*lease, None);
            }
        }
        Ok(self.defer(plan))
    }

    /// `None` if an operation fails, or is of a kind that never comes with a deletion.
    fn plan(&self, txn: &Txn, path: &Path) -> Option<PlannedOp> {
        let mut nested = path.nested.iter();
        let ops = path.branch(txn).iter().map(|op| match op {
            Op::Range(range) => self
                .read_revision(range, self.current)
                .is_ok()
                .then(|| PlannedOp::Range(range.clone())),
            Op::Put(put) => self.check_put(put).is_ok().then(|| PlannedOp::Put(put.clone())),
            Op::Delete(delete) => Some(PlannedOp::Delete(delete.clone())),
            Op::Lease(LeaseOp::Revoke { lease, .. }) => Some(PlannedOp::Revoke(*lease)),
            Op::Lease(_) => None,
            Op::Txn(inner) => self.plan(inner, nested.next()?),
        });
        Some(PlannedOp::Txn {
            succeeded: path.succeeded,
            ops: ops.collect::<Option<_>>()?,
        })
    }

    fn remove(&mut self, key: &Bytes) {
        let was = self.head(key);
        self.change(key, was, Head::default(), None);
    }

    /// Deletes the first keys of a range, and returns the rest of it.
    fn delete_first(&mut self, delete: &Delete, prev: &mut Vec<KeyValue>) -> Result<Option<Delete>, Fail> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        self.view()
            .each_while(&delete.keys, self.revision_now(), |key, change| {
                found.push((Bytes::copy_from_slice(key), change.place()));
                bytes += deleted_key_bytes(key);
                bytes < STEP_BYTES
            });
        for (key, place) in &found {
            if delete.prev_kv && self.awaited {
                prev.push(self.show(*place)?);
            }
            self.remove(key);
        }
        let last = found.last().filter(|_| bytes >= STEP_BYTES);
        let rest = last.and_then(|(last, _)| match bounds(&delete.keys)?.1 {
            Bound::Excluded(end) => Some(KeyRange::Between(successor(last), Bytes::copy_from_slice(end))),
            Bound::Unbounded => Some(KeyRange::From(successor(last))),
            Bound::Included(_) => None,
        });
        Ok(rest.map(|keys| Delete { keys, ..*delete }))
    }

    /// Deletes the first keys of a lease, and says whether there may be more.
    fn revoke_first(&mut self, lease: LeaseId) -> bool {
        let (state, mut bytes) = (self.state, 0);
        state.leases.keys_of(lease).any(|key| {
            self.remove(key);
            bytes += deleted_key_bytes(key);
            bytes >= STEP_BYTES
        })
    }
}

/// A large deletion under way.
struct DeletionSteps<'d, S> {
    mvcc: &'d Mvcc<S>,
    deletion: &'d LargeDeletion,
    applied: &'d SnapshotMeta,
    /// Rows so far.
    changed: usize,
    /// See [`Exec::unshown`].
    unshown: Option<OpError>,
}

impl<S: StateStore> DeletionSteps<'_, S> {
    fn revision(&self) -> i64 {
        self.deletion.current + i64::from(self.changed > 0)
    }

    fn changed_since(&self, before: usize) -> i64 {
        i64::try_from(self.changed - before).expect("invariant: keys fit in memory")
    }

    fn run(&mut self, op: &PlannedOp) -> Result<(Revision, OpResult), StoreError> {
        let before = self.changed;
        let result = match op {
            PlannedOp::Range(range) => OpResult::Range(self.step(|exec| exec.range(range))?),
            PlannedOp::Put(put) => self.step(|exec| exec.put(put))?,
            PlannedOp::Delete(delete) => {
                let (mut rest, mut prev) = (Some(delete.clone()), Vec::new());
                while let Some(delete) = rest {
                    rest = self.step(|exec| exec.delete_first(&delete, &mut prev))?;
                }
                let deleted = self.changed_since(before);
                OpResult::Delete { deleted, prev }
            }
            PlannedOp::Revoke(lease) => {
                while self.step(|exec| Ok(exec.revoke_first(*lease)))? {}
                let deleted = self.changed_since(before);
                OpResult::Lease { deleted }
            }
            PlannedOp::Txn { succeeded, ops } => {
                let results = ops.iter().map(|op| self.run(op)).collect::<Result<_, _>>()?;
                let succeeded = *succeeded;
                // etcd leaves the header of a nested transaction empty.
                return Ok((Revision(0), OpResult::Txn { succeeded, results }));
            }
        };
        Ok((Revision(self.revision()), result))
    }

    fn step<T>(&mut self, work: impl FnOnce(&mut Exec<'_, S>) -> Result<T, Fail>) -> Result<T, StoreError> {
        let (state, deletion) = (self.mvcc.read(), self.deletion);
        let (slot, source, late) = (state.slot(), state.own, deletion.late);
        let mut exec = Exec::new(&self.mvcc.store, &state, self.applied);
        (exec.current, exec.compacted, exec.newest) = (deletion.current, deletion.compacted, deletion.newest);
        (exec.late, exec.awaited, exec.changed_before) = (late, deletion.awaited, self.changed);
        let result = work(&mut exec).map_err(|failure| match failure {
            Fail::Store(error) => error,
            Fail::Op(error) => unreachable!("invariant: a planned operation does not meet {error}"),
        })?;
        self.unshown = self.unshown.or(exec.unshown.get());
        let Exec {
            delta,
            mut written,
            leases,
            ..
        } = exec;
        drop(state);
        let Some(revision) = written.oldest() else {
            return Ok(result);
        };
        let mut batch = Batch::default();
        if self.changed == 0 {
            batch.put(
                slot.unfinished_key(),
                [&revision.to_le_bytes()[..], &[u8::from(late)]].concat(),
            );
        }
        let rows = std::mem::take(written.of(late));
        self.changed += rows.len();
        // Late rows are a run here too: no other command has this revision.
        batch.run(
            rows.into_iter()
                .map(|(id, row)| (slot.key_of(RowLocation { id, source, late }).into(), row)),
        );
        self.mvcc.store.apply(batch)?;
        let mut state = self.mvcc.write();
        state.extend_index(delta, Some(revision));
        state.leases.take_in(leases);
        Ok(result)
    }
}

impl State {
    /// See [`Mvcc::is_large_deletion`].
    pub(super) fn is_large_deletion(&self, command: &Command) -> bool {
        match command {
            Command::Delete(delete) => self.range_fills_step(&delete.keys, &mut 0),
            Command::Txn(txn) => self.txn_fills_step(txn, &mut 0),
            Command::Shard(ShardCommand::Finish { txn, .. }) => {
                let prepared = self.txns.prepared.get(txn);
                prepared.is_some_and(|prepared| self.txn_fills_step(&prepared.part, &mut 0))
            }
            Command::Put(_) | Command::Compact(_) | Command::Shard(_) => false,
        }
    }

    fn txn_fills_step(&self, txn: &Txn, bytes: &mut u64) -> bool {
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            Op::Delete(delete) => self.range_fills_step(&delete.keys, bytes),
            Op::Lease(LeaseOp::Revoke { lease, .. }) => self.leases.keys_of(*lease).any(|key| {
                *bytes += deleted_key_bytes(key);
                *bytes > STEP_BYTES
            }),
            Op::Txn(inner) => self.txn_fills_step(inner, bytes),
            Op::Range(_) | Op::Put(_) | Op::Lease(_) => false,
        })
    }

    fn range_fills_step(&self, keys: &KeyRange, bytes: &mut u64) -> bool {
        let mut next = (!matches!(keys, KeyRange::Single(_))).then(IndexCursor::default);
        while let Some(cursor) = next.filter(|_| *bytes <= STEP_BYTES) {
            next = self.index.look_through(keys, cursor, LOOKS_MAX, |key, history| {
                if history.head.version > 0 {
                    *bytes += deleted_key_bytes(key);
                }
            });
        }
        *bytes > STEP_BYTES
    }

    /// Removes the rows of a large deletion that a crash has interrupted.
    pub(super) fn roll_back_deletion<S: StateStore>(&self, store: &S) -> Result<(), StoreError> {
        let (group, slot, what) = (self.group, self.slot(), "the marker of an unfinished deletion");
        let Some(marker) = store.get(&slot.unfinished_key())? else {
            return Ok(());
        };
        let (mut reader, unreadable) = (Reader(marker), |source| StoreError::Unreadable { group, what, source });
        let revision = reader.i64("revision").map_err(unreadable)?;
        let late = reader.bool("kind of rows").map_err(unreadable)?;
        store.clear(&KeySpan {
            start: slot.rows_from(revision, late).start,
            end: Some(slot.rows_from(revision.saturating_add(1), late).start),
        })?;
        let mut batch = Batch::default();
        batch.delete(slot.unfinished_key());
        store.apply(batch)
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Whether a command may delete thousands of keys. As the only item of a batch it is applied in bounded memory. That may take
    /// seconds, during which readers go on.
    #[must_use]
    pub fn is_large_deletion(&self, command: &Command) -> bool {
        self.read().is_large_deletion(command)
    }

    /// Carries out a deferred command, and completes its result. `news` has all its other changes.
    pub(super) fn delete_in_steps(
        &self,
        writer: &Writer<S>,
        deletion: &LargeDeletion,
        mut news: News,
        answer: &mut CommandResult,
    ) -> Result<(), StoreError> {
        self.write_pending(writer)?;
        self.write().is_deleting = true;
        let mut steps = DeletionSteps {
            mvcc: self,
            deletion,
            applied: &news.record.meta,
            changed: 0,
            unshown: None,
        };
        let (_, result) = steps.run(&deletion.op)?;
        answer.revision = answer.revision.max(Revision(steps.revision()));
        let result = if matches!(answer.result, Ok(OpResult::Shard(_))) {
            OpResult::Shard(ShardResult::Finished(Some(Box::new(result))))
        } else {
            result
        };
        answer.result = response(result, steps.unshown);
        news.record.current = answer.revision.0;
        {
            let mut state = self.write();
            state.take_in(news);
            state.pending.end_deletion();
            (state.is_deleting, state.last_large) = (false, answer.revision.0);
        }
        self.write_pending(writer)
    }
}
