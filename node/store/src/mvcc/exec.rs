//! Runs commands one after another on top of a state, before anything is written.

use crate::error::StoreError;
use crate::mvcc::State;
use crate::mvcc::index::{Change, Head};
use crate::mvcc::large_deletion::{LargeDeletion, PlannedOp};
use crate::mvcc::layout::{Live, Row, RowId, RowLocation};
use crate::mvcc::leases::{LeaseChanges, lease_id};
use crate::mvcc::load_exec::attaches;
use crate::mvcc::parse_row;
use crate::mvcc::shard::Shard;
use crate::mvcc::split::Reshape;
use crate::mvcc::txns::{Transactions, TxnChanges};
use crate::mvcc::unflushed::Written;
use crate::mvcc::view::{Collector, Delta, Fail, View, compare_holds, read_revision};
use crate::ops::{
    Command, Compare, CompareTarget, Delete, KeyRange, KeyValue, LeaseId, Op, OpError, OpResult, Put, Range,
    RangeResult, Revision, RevisionSource, ShardRange, ShardResult, Txn, Verdict,
};
use crate::state::StateStore;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::mutant::Mutant;
use bytes::Bytes;
use std::borrow::Cow;
use std::cell::Cell;

/// The branch that a transaction takes, and those of its nested transactions. Chosen before anything is written.
#[derive(Debug)]
pub(super) struct Path {
    pub(super) succeeded: bool,
    /// Paths of the nested transactions in that branch.
    pub(super) nested: Vec<Path>,
}

impl Path {
    pub(super) fn branch<'t>(&self, txn: &'t Txn) -> &'t [Op] {
        if self.succeeded { &txn.success } else { &txn.failure }
    }

    /// The path that takes these branches, one for each transaction in depth-first order; `None` if they are too few.
    pub(super) fn forced(txn: &Txn, branches: &mut impl Iterator<Item = bool>) -> Option<Self> {
        let succeeded = branches.next()?;
        let mut nested = Vec::new();
        for (taken, branch) in [(succeeded, &txn.success), (!succeeded, &txn.failure)] {
            for op in branch {
                if let Op::Txn(inner) = op {
                    // The list also has entries for transactions in the branch not taken.
                    let path = Self::forced(inner, branches)?;
                    if taken {
                        nested.push(path);
                    }
                }
            }
        }
        Some(Self { succeeded, nested })
    }
}

/// The response to a command that has taken effect. A cross-shard transaction must not look refused: it has no result then.
pub(super) fn response(result: OpResult, unshown: Option<OpError>) -> Result<OpResult, OpError> {
    match (result, unshown) {
        (OpResult::Shard(ShardResult::Finished(_)), Some(_)) => Ok(OpResult::Shard(ShardResult::Finished(None))),
        (_, Some(loss)) => Err(loss),
        (result, None) => Ok(result),
    }
}

/// A state with the changes of the commands run so far.
pub(crate) struct Exec<'a, S> {
    store: &'a S,
    pub(super) state: &'a State,
    /// Current revision, without the running command.
    pub(crate) current: i64,
    pub(crate) compacted: i64,
    pub(crate) shard: Shard,
    /// Position of the batch's last entry.
    pub(super) position: LogPosition,
    /// Whether the configuration at that position is joint.
    pub(super) joint: bool,
    /// The split or merge that the last command of the batch asks for.
    pub(super) reshape: Option<Reshape>,
    pub(super) txns: Cow<'a, Transactions>,
    /// Changed rows of `txns`.
    pub(super) txn_changes: TxnChanges,
    pub(super) leases: LeaseChanges,
    /// Whether the running command writes at a revision that this shard has already passed.
    pub(super) late: bool,
    /// The newest revision that a range may ask for, if it may be beyond the current one.
    pub(super) newest: Option<i64>,
    /// Whether a client waits for the running command's answer. If none does, keys that would only be shown to it are not
    /// read, and the result is [`OpResult::without_keys`]. No state may depend on this.
    pub(crate) awaited: bool,
    /// Whether rows may be read from the engine. If not, a command that needs one fails with [`StoreError::WouldWait`].
    pub(super) reads_engine: bool,
    /// A lost value that was to be shown. Only one member notices that, so it changes nothing but the response.
    pub(super) unshown: Cell<Option<OpError>>,
    pub(crate) delta: Delta,
    /// Encoded rows, in order.
    pub(super) written: Written,
    /// Changes of the running command: each key with its previous head and lease, for `take_back`.
    changed: Vec<(Bytes, Head, Option<LeaseId>)>,
    /// Number of its changes in earlier steps of a large deletion.
    pub(super) changed_before: usize,
    /// Whether the command is a large deletion, which is only planned here.
    pub(super) defers: bool,
    pub(super) deferred: Option<Box<LargeDeletion>>,
}

impl<'a, S: StateStore> Exec<'a, S> {
    /// For a batch that ends at `end`.
    pub(crate) fn new(store: &'a S, state: &'a State, end: &SnapshotMeta) -> Self {
        Self {
            store,
            state,
            current: state.record.current,
            compacted: state.record.compacted,
            shard: state.record.shard.clone(),
            position: end.position,
            joint: end.config.is_joint(),
            reshape: None,
            txns: Cow::Borrowed(&state.txns),
            txn_changes: TxnChanges::new(),
            leases: LeaseChanges::default(),
            late: false,
            newest: None,
            awaited: true,
            reads_engine: true,
            unshown: Cell::new(None),
            delta: Delta::new(),
            written: Written::default(),
            changed: Vec::new(),
            changed_before: 0,
            defers: false,
            deferred: None,
        }
    }

    /// For transactions that write nothing.
    pub(crate) fn reading(store: &'a S, state: &'a State) -> Self {
        Self {
            newest: Some(state.newest_read()),
            ..Self::new(store, state, &state.record.meta)
        }
    }

    /// Runs one command as a whole, or undoes it.
    pub(crate) fn command(
        &mut self,
        command: &Command,
        stamp: Option<Revision>,
    ) -> Result<(Revision, Result<OpResult, OpError>), Fail> {
        let (before, lessor) = (self.current, self.shard.lessor);
        let result = match command {
            Command::Put(put) => self.admit(command, stamp).and_then(|()| {
                self.check_put(put)?;
                self.put(put)
            }),
            Command::Delete(delete) if self.defers => self
                .admit(command, stamp)
                .map(|()| self.defer(PlannedOp::Delete(delete.clone()))),
            Command::Delete(delete) => self.admit(command, stamp).and_then(|()| self.delete(delete)),
            Command::Txn(txn) => self.admit(command, stamp).and_then(|()| self.txn(txn)),
            Command::Compact(revision) => self
                .admit(command, stamp)
                .and_then(|()| self.compact(*revision).map_err(Fail::Op)),
            Command::Shard(command) => self.shard_command(command).map(OpResult::Shard),
        };
        let unshown = self.unshown.take();
        let result = match result {
            Ok(result) => {
                self.keep_changes();
                response(result, unshown)
            }
            Err(Fail::Op(error)) => {
                self.take_back();
                self.shard.lessor = lessor;
                Err(error)
            }
            Err(Fail::Store(error)) => return Err(Fail::Store(error)),
        };
        // A late command does not lower the current revision.
        self.current = self.current.max(before);
        self.late = false;
        Ok((Revision(self.current), result))
    }

    /// Ends the running revision, which cannot be undone afterwards.
    pub(super) fn keep_changes(&mut self) {
        self.current = self.revision_now();
        self.changed.clear();
        self.leases.keep();
    }

    /// Whether a client's command may run now. In a sequenced shard, all revisions before the command's own count as
    /// applied: those that this shard has no change at belong to other shards, or were never used.
    fn admit(&mut self, command: &Command, stamp: Option<Revision>) -> Result<(), Fail> {
        // Checked before ownership: a sealed shard owns no keys once its neighbour has absorbed it, and members reach
        // that point at different times.
        if self.shard.sealed.is_some() && !Mutant::SealedTakesCommands.active() {
            return Err(OpError::Sealed.into());
        }
        if !self.shard.owns(command) && !Mutant::ForeignKeysWritten.active() {
            return Err(OpError::WrongShard.into());
        }
        if self.shard.loading.is_some() {
            // Leases are attached to the shards of loaded keys, and take no revision.
            return if attaches(command) {
                Ok(())
            } else {
                Err(OpError::Loading.into())
            };
        }
        self.admit_keys(command)?;
        match (self.shard.source, stamp) {
            (RevisionSource::Dense, None) => {}
            (RevisionSource::Sequenced, Some(Revision(stamp))) if stamp > self.current => {
                if self.compacted >= stamp {
                    // An earlier version accepted compactions of revisions that did not exist. Existing rows are kept,
                    // so history begins again at the current revision.
                    self.compacted = self.current;
                }
                self.current = stamp - 1;
            }
            (RevisionSource::Dense, Some(_)) | (RevisionSource::Sequenced, _) => {
                return Err(OpError::Unstamped.into());
            }
        }
        Ok(())
    }

    /// Runs a transaction: comparisons and checks first, on the state before it, so that it never stops half-way.
    pub(crate) fn txn(&mut self, txn: &Txn) -> Result<OpResult, Fail> {
        let path = self.checked_path(txn)?;
        self.run_or_defer(txn, &path)
    }

    /// The path of a transaction, or the first error that it would meet.
    pub(super) fn checked_path(&self, txn: &Txn) -> Result<Path, Fail> {
        let path = self.choose(txn)?;
        self.check_txn(txn, &path)?;
        Ok(path)
    }

    /// The revision that the running command has created, or the current one while it has changed nothing.
    pub(super) fn revision_now(&self) -> i64 {
        if self.changed.is_empty() && self.changed_before == 0 {
            self.current
        } else {
            self.current + 1
        }
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            index: &self.state.index,
            delta: Some(&self.delta),
        }
    }

    /// In a sequenced shard, `current` is the keyspace's newest revision at the time when the command got its own one;
    /// this shard may have no change at it.
    fn compact(&mut self, Revision(revision): Revision) -> Result<OpResult, OpError> {
        if revision <= self.compacted {
            return Err(OpError::Compacted);
        }
        if revision > self.current && !Mutant::FutureCompacted.active() {
            return Err(OpError::FutureRevision);
        }
        self.compacted = revision;
        Ok(OpResult::Compact)
    }

    fn choose(&self, txn: &Txn) -> Result<Path, Fail> {
        let mut succeeded = true;
        for compare in &txn.compares {
            if !self.compare(compare)? {
                succeeded = false;
                break;
            }
        }
        let mut path = Path {
            succeeded,
            nested: Vec::new(),
        };
        for op in path.branch(txn) {
            if let Op::Txn(inner) = op {
                path.nested.push(self.choose(inner)?);
            }
        }
        Ok(path)
    }

    fn compare(&self, compare: &Compare) -> Result<bool, Fail> {
        Ok(Verdict::all([self.verdict(compare)?]))
    }

    pub(super) fn verdict(&self, compare: &Compare) -> Result<Verdict, Fail> {
        let mut verdict = Ok(Verdict::Empty(compare_holds(compare, None)));
        self.view().each_while(&compare.keys, self.current, |_, change| {
            let kv = match compare.target {
                // The index has it, so Kubernetes' writes read no row.
                CompareTarget::Mod(_) => Ok(KeyValue {
                    mod_revision: Revision(change.place().id.main),
                    ..KeyValue::default()
                }),
                CompareTarget::Value(_) => self.fetch(change.place(), true),
                CompareTarget::Version(_) | CompareTarget::Create(_) | CompareTarget::Lease(_) => {
                    self.fetch(change.place(), false)
                }
            };
            let holds = kv.map(|kv| compare_holds(compare, Some(&kv)));
            verdict = holds.map(|holds| if holds { Verdict::Holds } else { Verdict::Fails });
            matches!(verdict, Ok(Verdict::Holds))
        });
        verdict
    }

    /// Whether an existing key would lie outside of a shard range.
    pub(super) fn any_key_outside(&self, shard_range: &ShardRange) -> bool {
        let mut outside = false;
        let all = KeyRange::From(Bytes::new());
        self.view()
            .each(&all, self.current, |key, _| outside |= !shard_range.owns(key));
        outside
    }

    pub(super) fn group(&self) -> GroupId {
        self.state.group
    }

    fn check_txn(&self, txn: &Txn, path: &Path) -> Result<(), Fail> {
        let mut nested = path.nested.iter();
        for op in path.branch(txn) {
            match op {
                Op::Range(range) => {
                    self.read_revision(range, self.current)?;
                }
                Op::Put(put) => self.check_put(put)?,
                Op::Lease(op) => self.check_lease(op)?,
                Op::Delete(_) => {}
                Op::Txn(inner) => {
                    let path = nested.next().expect("invariant: a path for every nested transaction");
                    self.check_txn(inner, path)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn check_put(&self, put: &Put) -> Result<(), Fail> {
        // etcd checks the lease before the key.
        if let Some(lease) = put.lease.and_then(lease_id)
            && !self.may_have(&put.key, lease)
        {
            return Err(OpError::LeaseNotFound.into());
        }
        if (put.value.is_none() || put.lease.is_none()) && self.head(&put.key).version == 0 {
            return Err(OpError::KeyNotFound.into());
        }
        if put.value.is_none()
            && let Some(place) = self.newest_row(&put.key)
        {
            self.fetch(place, true)?;
        }
        Ok(())
    }

    pub(super) fn run_txn(&mut self, txn: &Txn, path: &Path) -> Result<OpResult, Fail> {
        let mut nested = path.nested.iter();
        let mut results = Vec::new();
        for op in path.branch(txn) {
            results.push(match op {
                Op::Range(range) => (Revision(self.revision_now()), OpResult::Range(self.range(range)?)),
                Op::Put(put) => {
                    let result = self.put(put)?;
                    (Revision(self.revision_now()), result)
                }
                Op::Delete(delete) => {
                    let result = self.delete(delete)?;
                    (Revision(self.revision_now()), result)
                }
                Op::Lease(op) => {
                    let result = self.lease(op);
                    (Revision(self.revision_now()), result)
                }
                Op::Txn(inner) => {
                    let path = nested.next().expect("invariant: a path for every nested transaction");
                    // etcd leaves the header of a nested transaction empty.
                    (Revision(0), self.run_txn(inner, path)?)
                }
            });
        }
        Ok(OpResult::Txn {
            succeeded: path.succeeded,
            results,
        })
    }

    pub(super) fn read_revision(&self, range: &Range, current: i64) -> Result<i64, OpError> {
        let history = self.shard.history_for(range, self.compacted);
        read_revision(range.revision, current, self.newest.unwrap_or(current), history)
    }

    pub(super) fn range(&self, range: &Range) -> Result<RangeResult, Fail> {
        let revision = self.read_revision(range, self.revision_now())?;
        if !self.awaited {
            return Ok(RangeResult::default());
        }
        let mut rows = Vec::new();
        let extent = self
            .view()
            .list(range, revision, |visible| rows.push(visible.change.place()));
        let mut kvs = Collector::new(range, rows.len());
        for place in rows {
            kvs.push_row(self.group(), place, self.stored(place)?)?;
        }
        Ok(kvs.finish_intact(extent).unwrap_or_else(|loss| {
            self.unshown.set(Some(loss));
            RangeResult::default()
        }))
    }

    fn newest_row(&self, key: &Bytes) -> Option<RowLocation> {
        let (keys, mut newest) = (KeyRange::Single(key.clone()), None);
        self.view()
            .each(&keys, self.revision_now(), |_, change| newest = Some(change.place()));
        newest
    }

    pub(super) fn put(&mut self, put: &Put) -> Result<OpResult, Fail> {
        let shows = put.prev_kv && self.awaited;
        let reads = shows || put.value.is_none() || put.lease.is_none();
        let place = reads.then(|| self.newest_row(&put.key)).flatten();
        let before = place.map(|place| self.parse(place, true)).transpose()?;
        let loss = before.as_ref().and_then(|(_, loss)| *loss);
        if shows && loss.is_some() {
            self.unshown.set(loss);
        }
        let before = before.map(|(before, _)| before);
        let (value, lease) = match (&put.value, put.lease, &before) {
            (Some(value), Some(lease), _) => (value.clone(), lease),
            (value, lease, Some(before)) => (
                value.clone().unwrap_or_else(|| before.value.clone()),
                lease.unwrap_or(before.lease),
            ),
            (_, _, None) => return Err(OpError::KeyNotFound.into()),
        };
        let was = self.head(&put.key);
        let main = self.current + 1;
        let head = if was.version == 0 {
            Head {
                create: main,
                version: 1,
            }
        } else {
            Head {
                create: was.create,
                version: was.version + 1,
            }
        };
        self.change(
            &put.key,
            was,
            head,
            Some(Live {
                create: head.create,
                version: head.version,
                lease,
                value,
                // The value was lost after a cross-shard transaction that keeps it was prepared.
                is_lost: put.value.is_none() && loss.is_some(),
            }),
        );
        Ok(OpResult::Put {
            prev: before.filter(|_| shows),
        })
    }

    fn delete(&mut self, delete: &Delete) -> Result<OpResult, Fail> {
        let mut keys = Vec::new();
        let mut rows = Vec::new();
        self.view().each(&delete.keys, self.revision_now(), |key, change| {
            keys.push(Bytes::copy_from_slice(key));
            rows.push(change.place());
        });
        let prev = if delete.prev_kv && self.awaited {
            rows.into_iter().map(|id| self.show(id)).collect::<Result<_, _>>()?
        } else {
            Vec::new()
        };
        for key in &keys {
            let was = self.head(key);
            self.change(key, was, Head::default(), None);
        }
        Ok(OpResult::Delete {
            deleted: i64::try_from(keys.len()).expect("invariant: keys fit in memory"),
            prev,
        })
    }

    pub(super) fn head(&self, key: &[u8]) -> Head {
        let history = self.delta.get(key).or_else(|| self.state.index.get(key));
        history.map_or_else(Head::default, |history| history.head)
    }

    /// The lease of a key.
    fn lease_of(&self, key: &[u8]) -> Option<LeaseId> {
        self.leases.lease_of(&self.state.leases, key)
    }

    /// Records a change of a key. `was` is its head before, which the caller has looked up.
    pub(super) fn change(&mut self, key: &Bytes, was: Head, head: Head, live: Option<Live>) {
        let sub = u32::try_from(self.changed_before + self.changed.len())
            .expect("invariant: a command changes fewer than 2^32 keys");
        let place = RowLocation {
            source: self.state.own,
            late: self.late,
            id: RowId {
                main: self.current + 1,
                sub,
            },
        };
        let lease_before = self.write(key, place, head, live);
        self.changed.push((key.clone(), was, lease_before));
    }

    /// Adds a row, which is the newest one of its key. Returns the lease that the key had before.
    pub(super) fn write(&mut self, key: &Bytes, place: RowLocation, head: Head, live: Option<Live>) -> Option<LeaseId> {
        let removal = live.is_none();
        let (lease, lease_before) = (live.as_ref().and_then(|live| lease_id(live.lease)), self.lease_of(key));
        if lease != lease_before {
            self.leases.set_key(key, lease);
        }
        let row = Row { key: key.clone(), live }.encode();
        let history = self.delta.entry(key.clone()).or_default();
        history.head = head;
        history.changes.push(Change::new(place, row.len(), removal));
        let row = if place.late {
            Row::into_late(&row, self.position.index)
        } else {
            row
        };
        self.written.of(place.late).insert(place.id, row.into());
        lease_before
    }

    /// Undoes the running command.
    fn take_back(&mut self) {
        self.leases.take_back();
        while let Some((key, before, lease)) = self.changed.pop() {
            if lease != self.lease_of(&key) {
                self.leases.set_key(&key, lease);
            }
            let history = self
                .delta
                .get_mut(&key)
                .expect("invariant: a changed key has a history");
            let change = history
                .changes
                .pop()
                .expect("invariant: a changed key has a change in its history");
            history.head = before;
            if history.changes.is_empty() {
                self.delta.remove(&key);
            }
            let place = change.place();
            self.written.of(place.late).remove(&place.id);
        }
    }

    fn stored(&self, place: RowLocation) -> Result<Option<Bytes>, StoreError> {
        let here = (place.source == self.state.own).then(|| self.written.get(place));
        match here.flatten().or_else(|| self.state.waiting(place)) {
            Some(row) => Ok(Some(row.clone())),
            None if self.reads_engine => self.store.get(&self.state.key_of(place)),
            None => Err(StoreError::WouldWait),
        }
    }

    fn parse(&self, place: RowLocation, needs_value: bool) -> Result<(KeyValue, Option<OpError>), StoreError> {
        parse_row(self.group(), place, self.stored(place)?, needs_value)
    }

    /// A row that the state depends on.
    fn fetch(&self, place: RowLocation, needs_value: bool) -> Result<KeyValue, Fail> {
        let (kv, loss) = self.parse(place, needs_value)?;
        loss.map_or(Ok(kv), |loss| Err(loss.into()))
    }

    /// A row that only the response depends on.
    pub(super) fn show(&self, place: RowLocation) -> Result<KeyValue, Fail> {
        let (kv, loss) = self.parse(place, true)?;
        self.unshown.set(self.unshown.get().or(loss));
        Ok(kv)
    }
}
