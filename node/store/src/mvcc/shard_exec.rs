//! Runs shard commands on top of a state.

use crate::mvcc::exec::{Exec, Path};
use crate::mvcc::leases::lease_id;
use crate::mvcc::shard::Access;
use crate::mvcc::shard::{CLOSE_FROZEN_BIT, FREEZE_BIT};
use crate::mvcc::split::Reshape;
use crate::mvcc::txns::{DECISIONS_MAX, PREPARED_MAX, Prepared, Table, decision_row, locked};
use crate::mvcc::view::Fail;
use crate::ops::{
    Command, Decision, KeyRange, Op, OpError, OpResult, Revision, RevisionSource, ShardCommand, ShardRange,
    ShardResult, Txn, TxnId, Verdict,
};
use crate::state::StateStore;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::mutant::Mutant;
use bytes::Bytes;
use std::sync::Arc;

impl<S: StateStore> Exec<'_, S> {
    /// Runs one; if it fails, nothing has changed.
    pub(super) fn shard_command(&mut self, command: &ShardCommand) -> Result<ShardResult, Fail> {
        match command {
            ShardCommand::Assign { shard_range, source } => self.assign(shard_range, *source),
            ShardCommand::Seal { operation } => self.seal(*operation),
            ShardCommand::Unseal { operation } => match self.shard.sealed {
                Some(other) if other != *operation || self.shard.merged => Err(OpError::Stale.into()),
                Some(_) | None => {
                    self.shard.sealed = None;
                    self.undrain(*operation);
                    Ok(ShardResult::Unsealed)
                }
            },
            ShardCommand::Drain { operation } => self.drain(*operation),
            ShardCommand::Undrain { operation } => {
                self.undrain(*operation);
                Ok(ShardResult::Undrained)
            }
            ShardCommand::Split { epoch, at, child } => Ok(self.split(*epoch, at, *child)?),
            ShardCommand::Merge {
                operation,
                from,
                position,
                shard_range,
            } => Ok(self.merge(*operation, *from, *position, shard_range)?),
            ShardCommand::Prepare { txn, coordinator, part } => self.prepare(*txn, *coordinator, part),
            ShardCommand::Decide { txn, decision } => self.decide(*txn, decision),
            ShardCommand::Finish { txn, decision } => self.finish(*txn, decision),
            ShardCommand::Forget { txn } => {
                if self.txns.decided.contains_key(txn) {
                    self.txns.to_mut().decided.remove(txn);
                    self.txn_changes.insert((Table::Decided, *txn), None);
                }
                Ok(ShardResult::Forgotten)
            }
            ShardCommand::Load { batch } => Ok(self.load(batch)?),
            ShardCommand::Loaded { revision, compacted } => Ok(self.loaded(*revision, *compacted)?),
            ShardCommand::Retain { from } => Ok(self.retain(*from)?),
        }
    }

    fn drain(&mut self, operation: u64) -> Result<ShardResult, Fail> {
        if self.shard.sealed.is_some() {
            return Err(OpError::Sealed.into());
        }
        if self.shard.drained.is_some_and(|other| other != operation) {
            return Err(OpError::Stale.into());
        }
        self.shard.drained = Some(operation);
        Ok(ShardResult::Drained)
    }

    fn undrain(&mut self, operation: u64) {
        if self.shard.drained == Some(operation) {
            self.shard.end_drain();
        }
    }

    fn retain(&mut self, from: Option<Revision>) -> Result<ShardResult, OpError> {
        // Members take over a sealed neighbour at different positions of its log, and must find the same there.
        if self.shard.sealed.is_some() {
            return Err(OpError::Sealed);
        }
        let oldest = self.shard.retained.unwrap_or(Revision(self.compacted));
        self.shard.retained = from.map(|from| from.max(oldest));
        Ok(ShardResult::Retained)
    }

    /// Whether the group may be split or merged now.
    fn may_reshape(&self) -> Result<(), OpError> {
        if self.shard.sealed.is_some() {
            return Err(OpError::Sealed);
        }
        // Two shards that number revisions independently are not one keyspace. A joint configuration would end in one
        // of the two groups only.
        if self.shard.source == RevisionSource::Dense || self.joint {
            return Err(OpError::Stale);
        }
        self.txns.any_prepared()
    }

    fn split(&mut self, epoch: u64, at: &Bytes, child: GroupId) -> Result<ShardResult, OpError> {
        let shard_range = &self.shard.shard_range;
        if self.shard.last_child == Some(child) && shard_range.epoch > epoch {
            return Ok(ShardResult::Split);
        }
        self.may_reshape()?;
        if shard_range.epoch != epoch || child == self.group() {
            return Err(OpError::Stale);
        }
        let (left, right) = shard_range.cut(at).ok_or(OpError::Stale)?;
        self.reshape = Some(Reshape::Split {
            at: at.clone(),
            child,
            left,
            right,
        });
        Ok(ShardResult::Split)
    }

    fn merge(
        &mut self,
        operation: u64,
        from: GroupId,
        position: LogPosition,
        shard_range: &ShardRange,
    ) -> Result<ShardResult, OpError> {
        if self.shard.last_merge == Some(operation) {
            return Ok(ShardResult::Merged);
        }
        self.may_reshape()?;
        let present = &self.shard.shard_range;
        let grows = shard_range.partitioning == present.partitioning
            && shard_range.span.start == present.span.start
            && present.span.end.is_some()
            && shard_range
                .span
                .end
                .as_ref()
                .is_none_or(|end| present.span.end.as_ref() < Some(end));
        if shard_range.epoch <= present.epoch || !grows || from == self.group() {
            return Err(OpError::Stale);
        }
        self.reshape = Some(Reshape::Absorb {
            operation,
            from,
            position,
            shard_range: shard_range.clone(),
        });
        Ok(ShardResult::Merged)
    }

    fn assign(&mut self, shard_range: &ShardRange, source: RevisionSource) -> Result<ShardResult, Fail> {
        let shard = &self.shard;
        if shard_range.epoch > shard.shard_range.epoch {
            if shard.sealed.is_some() {
                return Err(OpError::Sealed.into());
            }
            // A newer epoch alone takes no key from a prepared transaction.
            let present = &shard.shard_range;
            let same = (shard_range.partitioning, &shard_range.span, source)
                == (present.partitioning, &present.span, shard.source);
            if !same {
                self.txns.any_prepared()?;
            }
            // Groups that share a slot divide it by partition keys, so these must not change.
            let apart = shard.last_child.is_some() || shard.last_merge.is_some() || !shard.shard_range.span.is_whole();
            if apart && shard_range.partitioning != shard.shard_range.partitioning {
                return Err(OpError::Stale.into());
            }
            let narrower = shard_range.partitioning != shard.shard_range.partitioning && !shard_range.span.is_whole()
                || shard_range.span.and(&shard.shard_range.span).as_ref() != Some(&shard.shard_range.span);
            if narrower && self.any_key_outside(shard_range) {
                return Err(OpError::Stale.into());
            }
            self.shard.shard_range = shard_range.clone();
            self.shard.source = source;
            self.shard.end_drain();
        }
        let current = Revision(self.current);
        Ok(ShardResult::Assigned { current })
    }

    fn seal(&mut self, operation: u64) -> Result<ShardResult, Fail> {
        match self.shard.sealed {
            sealed if operation & CLOSE_FROZEN_BIT != 0 => {
                let closed = Some(operation & !CLOSE_FROZEN_BIT);
                if sealed.map(|seal| seal & !FREEZE_BIT) != closed {
                    return Err(OpError::Stale.into());
                }
                self.shard.sealed = closed;
            }
            Some(other) if other != operation => return Err(OpError::Sealed.into()),
            Some(_) => {}
            None => {
                self.txns.any_prepared()?;
                // The shard that takes over does not receive decisions, so none may still be needed.
                if let Some((txn, _)) = self.txns.decided.first_key_value() {
                    return Err(locked(*txn, self.group()).into());
                }
                self.shard.sealed = Some(operation);
            }
        }
        Ok(ShardResult::Sealed { at: self.position })
    }

    fn prepare(&mut self, txn: TxnId, coordinator: GroupId, part: &Txn) -> Result<ShardResult, Fail> {
        if let Some(prepared) = self.txns.prepared.get(&txn) {
            // The locks have kept everything as it was when the transaction was prepared.
            return self.look_over(&prepared.part);
        }
        if self.shard.sealed.is_some() || self.shard.drained.is_some() {
            return Err(OpError::Sealed.into());
        }
        if !self.shard.owns_txn(part) {
            return Err(OpError::WrongShard.into());
        }
        if self.shard.loading.is_some() {
            return Err(OpError::Loading.into());
        }
        if self.shard.source == RevisionSource::Dense {
            return Err(OpError::Unstamped.into());
        }
        let part = self.with_lease_keys(part);
        self.txns.admit_txn(&part)?;
        if self.txns.prepared.len() >= PREPARED_MAX {
            self.txns.any_prepared()?;
        }
        let result = self.look_over(&part)?;
        let prepared = Prepared::new(coordinator, self.current, part.into_owned());
        self.txn_changes.insert((Table::Prepared, txn), Some(prepared.encode()));
        self.txns.to_mut().prepared.insert(txn, Arc::new(prepared));
        Ok(result)
    }

    /// Evaluates the comparisons and all branches.
    fn look_over(&self, part: &Txn) -> Result<ShardResult, Fail> {
        let (mut verdicts, mut errors) = (Vec::new(), Vec::new());
        self.look_into(part, &mut verdicts, &mut errors)?;
        Ok(ShardResult::Prepared { verdicts, errors })
    }

    fn look_into(
        &self,
        txn: &Txn,
        verdicts: &mut Vec<Vec<Verdict>>,
        errors: &mut Vec<[Option<OpError>; 2]>,
    ) -> Result<(), Fail> {
        let found = txn.compares.iter().map(|compare| self.verdict(compare));
        verdicts.push(found.collect::<Result<_, _>>()?);
        let mut of = [None; 2];
        for (branch, error) in [&txn.success, &txn.failure].into_iter().zip(&mut of) {
            for op in branch {
                *error = match (&*error, op) {
                    (Some(error), _) => Some(*error),
                    (None, Op::Put(put)) => refusal(self.check_put(put))?,
                    (None, Op::Lease(op)) => self.check_lease(op).err(),
                    // A future revision is refused by the coordinator, which knows the sequencer's newest one.
                    (None, Op::Range(range)) => range
                        .revision
                        .filter(|Revision(asked)| *asked != 0 && *asked < self.compacted.max(0))
                        .map(|_| OpError::Compacted),
                    (None, Op::Delete(_) | Op::Txn(_)) => None,
                };
            }
        }
        errors.push(of);
        for op in txn.success.iter().chain(&txn.failure) {
            if let Op::Txn(inner) = op {
                self.look_into(inner, verdicts, errors)?;
            }
        }
        Ok(())
    }

    fn decide(&mut self, txn: TxnId, decision: &Decision) -> Result<ShardResult, Fail> {
        if let Some(stands) = self.txns.decided.get(&txn)
            && !Mutant::LastDecisionStands.active()
        {
            return Ok(ShardResult::Decided(stands.clone()));
        }
        // Aborts are still accepted: the shard that is to absorb this one may wait for locks of a transaction that is
        // decided here.
        if self.shard.sealed.is_some() && *decision != Decision::Abort {
            return Err(OpError::Sealed.into());
        }
        if self.shard.source == RevisionSource::Dense {
            return Err(OpError::Unstamped.into());
        }
        if self.txns.decided.len() >= DECISIONS_MAX
            && let Some((oldest, _)) = self.txns.decided.first_key_value()
        {
            return Err(locked(*oldest, self.group()).into());
        }
        self.txn_changes
            .insert((Table::Decided, txn), Some(decision_row(decision)));
        self.txns.to_mut().decided.insert(txn, decision.clone());
        Ok(ShardResult::Decided(decision.clone()))
    }

    fn finish(&mut self, txn: TxnId, decision: &Decision) -> Result<ShardResult, Fail> {
        let Some(prepared) = self.txns.prepared.get(&txn) else {
            return Ok(ShardResult::Finished(None));
        };
        let prepared = Arc::clone(prepared);
        let result = match decision {
            // The transaction had committed here before a repeated `Prepare` locked its keys again.
            Decision::Commit { revision, .. } | Decision::CommitBatch { revision, .. }
                if revision.0 <= prepared.floor =>
            {
                None
            }
            Decision::CommitBatch { revision, branches } => {
                Some(self.run_batch(&prepared.part, *revision, branches)?)
            }
            Decision::Commit { revision, path } => {
                let mut branches = path.iter().copied();
                let path = Path::forced(&prepared.part, &mut branches).filter(|_| branches.next().is_none());
                let path = path.ok_or(OpError::Stale)?;
                self.late = revision.0 <= self.current;
                self.current = revision.0 - 1;
                self.newest = Some(i64::MAX);
                let result = self.run_or_defer(&prepared.part, &path);
                self.newest = None;
                Some(result?)
            }
            Decision::Abort => None,
        };
        self.txns.to_mut().prepared.remove(&txn);
        self.txn_changes.insert((Table::Prepared, txn), None);
        Ok(ShardResult::Finished(result.map(Box::new)))
    }

    fn run_batch(&mut self, batch: &Txn, Revision(first): Revision, branches: &[bool]) -> Result<OpResult, Fail> {
        let paths = batch.success.iter().zip(branches).map(|(op, branch)| {
            let Op::Txn(txn) = op else { return None };
            Some((txn, Path::forced(txn, &mut std::iter::once(*branch))?))
        });
        let paths = paths
            .collect::<Option<Vec<_>>>()
            .filter(|_| batch.success.len() == branches.len());
        let (before, mut results) = (self.current, Vec::new());
        for ((txn, path), revision) in paths.ok_or(OpError::Stale)?.into_iter().zip(first..) {
            self.keep_changes();
            self.late = revision <= before;
            self.current = revision - 1;
            results.push((Revision(0), self.run_txn(txn, &path)?));
        }
        Ok(OpResult::Txn {
            succeeded: true,
            results,
        })
    }

    /// Whether the keys of a command are free.
    pub(super) fn admit_keys(&self, command: &Command) -> Result<(), OpError> {
        if self.txns.prepared.is_empty() {
            return Ok(());
        }
        match command {
            Command::Put(put) => {
                let key = KeyRange::Single(put.key.clone());
                self.txns.admit(&key, Access::Write, None)?;
                let lease = put.lease.and_then(lease_id);
                lease.map_or(Ok(()), |lease| self.txns.admit_lease(lease, Access::Read))
            }
            Command::Delete(delete) => self.txns.admit(&delete.keys, Access::Write, None),
            Command::Txn(txn) => self.txns.admit_txn(&self.with_lease_keys(txn)),
            Command::Compact(revision) => self.txns.admit_compaction(revision.0),
            Command::Shard(_) => Ok(()),
        }
    }
}

fn refusal(checked: Result<(), Fail>) -> Result<Option<OpError>, Fail> {
    match checked {
        Ok(()) => Ok(None),
        Err(Fail::Op(error)) => Ok(Some(error)),
        Err(Fail::Store(error)) => Err(Fail::Store(error)),
    }
}
