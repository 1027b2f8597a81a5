//! Loads keys that come from elsewhere, with their revisions, versions and leases.
//!
//! They come in the order of the keys, so their revisions are below some that are there already. Their rows are therefore
//! late rows, each with a number of its own inside its revision. While a shard is being loaded it refuses clients, because
//! its history has gaps until all keys are there.

use crate::load::{Change, LeaseRow, LoadBatch, REVISION_MAX};
use crate::mvcc::exec::Exec;
use crate::mvcc::index::Head;
use crate::mvcc::layout::{Live, RowId, RowLocation, SUB_MAX};
use crate::mvcc::leases::{LeaseRecord, lease_id};
use crate::ops::{Command, LeaseOp, LessorId, Op, OpError, Revision, ShardResult};
use crate::state::StateStore;
use bytes::Bytes;

/// As the revision of `ShardCommand::Loaded`: only compacts the loaded history. No client can send that, unlike a compaction.
pub const LOAD_GOES_ON: Revision = Revision(-1);
/// The same for a load that lasts, and has all changes up to the compacted revision. The shard keeps that as the load's position, and
/// forgets the leases that have no key: no loaded change tells of a lease's end.
pub const LOAD_CHECKPOINT: Revision = Revision(-2);

/// Whether a command only attaches leases to shards: the only command of a client's kind that a load needs.
pub(super) fn attaches(command: &Command) -> bool {
    let Command::Txn(txn) = command else {
        return false;
    };
    let attach = |op: &Op| matches!(op, Op::Lease(LeaseOp::Attach { .. }));
    txn.compares.is_empty() && txn.failure.is_empty() && txn.success.iter().all(attach)
}

impl<S: StateStore> Exec<'_, S> {
    /// Whether it may be loaded from now on: it has no keys and never had any, and no lessor counts its leases. One that
    /// was loaded has a compacted revision.
    fn is_unused(&self) -> bool {
        let rows = self.state.index.sums.rows > 0 || !self.delta.is_empty();
        !rows && self.compacted < 0 && self.shard.lessor == LessorId::default()
    }

    /// Whether a command about the load may run here.
    fn admit_load(&self) -> Result<(), OpError> {
        if self.shard.sealed.is_some() {
            return Err(OpError::Sealed);
        }
        // A replica that has left its member.
        if self.shard.shard_range.span.is_empty() {
            return Err(OpError::WrongShard);
        }
        Ok(())
    }

    pub(super) fn load(&mut self, batch: &LoadBatch) -> Result<ShardResult, OpError> {
        self.admit_load()?;
        let rows = match self.shard.loading {
            Some(rows) => rows,
            None if self.is_unused() => {
                // It would write a key later.
                self.txns.any_prepared()?;
                0
            }
            None => return Err(OpError::NotLoading),
        };
        let owned = |change: &Change| self.shard.shard_range.owns(change.key());
        if !batch.changes.iter().all(owned) || !batch.leases.is_empty() && !self.shard.is_home() {
            return Err(OpError::WrongShard);
        }
        if !batch.is_sound() {
            return Err(OpError::Stale);
        }
        let room = usize::try_from(SUB_MAX - rows).unwrap_or(usize::MAX);
        if batch.changes.len() > room {
            return Err(OpError::NoSpace);
        }
        batch.leases.iter().for_each(|lease| self.load_lease(*lease));
        let known = |change: &Change| match change {
            Change::Put(kv) => lease_id(kv.lease).is_none_or(|lease| self.may_have(&kv.key, lease)),
            Change::Delete { .. } => true,
        };
        if !batch.changes.iter().all(known) {
            return Err(OpError::LeaseNotFound);
        }
        let mut next = rows;
        for change in &batch.changes {
            let Revision(revision) = change.revision();
            // Replicas sweep a compacted deletion at different times, and must all ignore the put before it.
            if self.newest_change(change.key()).max(self.compacted) < revision {
                self.load_change(change, next);
                next += 1;
            }
            self.current = self.current.max(revision);
        }
        self.shard.loading = Some(next);
        Ok(ShardResult::Loading)
    }

    pub(super) fn loaded(&mut self, revision: Revision, compacted: Revision) -> Result<ShardResult, OpError> {
        self.admit_load()?;
        if self.shard.loading.is_none() && revision.0 <= self.current {
            return Ok(ShardResult::Loaded);
        }
        if revision == LOAD_CHECKPOINT {
            return self.checkpoint(compacted);
        }
        if revision == LOAD_GOES_ON {
            // A replica of 0.1.0 refuses this, and has the same state once the load has ended with a later compaction.
            self.compacted = self.compacted.max(compacted.0.min(self.current));
            return Ok(ShardResult::Loading);
        }
        if !(self.current..=REVISION_MAX).contains(&revision.0) || compacted > revision {
            return Err(OpError::Stale);
        }
        // There are such transactions only after a lost quorum.
        self.txns.admit_compaction(compacted.0)?;
        self.current = revision.0;
        // Never -1 afterwards: this is how a late repetition of a `Load` finds that the load has ended.
        self.compacted = self.compacted.max(compacted.0).max(0);
        // Loaded history has gaps before that.
        let begins = Revision(self.compacted);
        self.shard.retained = self.shard.retained.map(|from| from.max(begins));
        self.shard.loading = None;
        Ok(ShardResult::Loaded)
    }

    fn checkpoint(&mut self, Revision(through): Revision) -> Result<ShardResult, OpError> {
        if through > REVISION_MAX {
            return Err(OpError::Stale);
        }
        if through > self.compacted.max(0) {
            if through >= self.current {
                // Later rows have later revisions, so their numbers may begin again.
                (self.current, self.shard.loading) = (through, Some(0));
            }
            self.compacted = through;
            for lease in self.leases.keyless(&self.state.leases) {
                self.leases.set(lease, None);
            }
        }
        let through = Revision(self.compacted.max(0));
        Ok(ShardResult::Checkpoint { through })
    }

    /// Revision of a key's last change, 0 if there is none.
    fn newest_change(&self, key: &Bytes) -> i64 {
        let history = self.delta.get(key).or_else(|| self.state.index.get(key));
        let last = history.and_then(|history| history.changes.last());
        last.map_or(0, |change| change.place().id.main)
    }

    fn load_change(&mut self, change: &Change, number: u32) {
        let place = RowLocation {
            source: self.state.own,
            late: true,
            id: RowId {
                main: change.revision().0,
                sub: number,
            },
        };
        let (head, live) = match change {
            Change::Put(kv) => {
                let head = Head {
                    create: kv.create_revision.0,
                    version: kv.version,
                };
                let live = Live {
                    create: head.create,
                    version: head.version,
                    lease: kv.lease,
                    value: kv.value.clone(),
                    is_lost: false,
                };
                (head, Some(live))
            }
            // Kept also if the key is unknown here, because an older change of it may still come.
            Change::Delete { .. } => (Head::default(), None),
        };
        self.write(change.key(), place, head, live);
    }

    fn load_lease(&mut self, LeaseRow { lease, ttl }: LeaseRow) {
        let spans = match self.lease_record(lease) {
            Some(LeaseRecord::Granted { ttl: present, .. }) if *present == ttl => return,
            Some(LeaseRecord::Granted { spans, .. } | LeaseRecord::Attached { spans }) => spans.clone(),
            None => Vec::new(),
        };
        self.leases.set(lease, Some(LeaseRecord::Granted { ttl, spans }));
    }
}
