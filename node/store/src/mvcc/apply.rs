//! Applies committed entries.

use crate::error::StoreError;
use crate::mvcc::exec::Exec;
use crate::mvcc::large_deletion::LargeDeletion;
use crate::mvcc::layout::AppliedRecord;
use crate::mvcc::leases::LeaseChanges;
use crate::mvcc::saved_index::scan_cost;
use crate::mvcc::split::Reshape;
use crate::mvcc::txns::{Transactions, TxnChanges};
use crate::mvcc::unflushed::Written;
use crate::mvcc::view::{Delta, Fail};
use crate::mvcc::{ApplyItem, CommandResult, Mvcc, State};
use crate::ops::{Revision, ShardRange};
use crate::state::StateStore;
use althing_raft::entry::{ConfigChange, ConfigState, ConfigStep, SnapshotMeta};
use althing_raft::ids::MemberId;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::TryLockError;

/// A batch that changes more keys is large: its events and their previous values take over ten milliseconds to read.
const LARGE_BATCH_KEYS: usize = 4096;

/// Members set (`Some`) and removed (`None`) by a batch.
pub(super) type MemberChanges = BTreeMap<MemberId, Option<Bytes>>;

/// Adds a configuration change to the changes of the member table. `present` is the table before the batch, `last` the
/// configuration after it.
fn member_change(
    change: &ConfigChange,
    present: &BTreeMap<MemberId, Bytes>,
    last: &ConfigState,
    members: &mut MemberChanges,
) {
    match &change.step {
        ConfigStep::AddLearner(member) => {
            members.insert(*member, Some(change.context.clone()));
        }
        // A promotion usually carries no new context.
        ConfigStep::Promote(member) => {
            if !change.context.is_empty() {
                members.insert(*member, Some(change.context.clone()));
            }
        }
        ConfigStep::Remove(member) => {
            members.insert(*member, None);
        }
        // Outgoing members are needed until the joint configuration ends.
        ConfigStep::EnterJoint(_) => {}
        // Members that join later in the batch are added by their own step; those that leave later may go now.
        ConfigStep::LeaveJoint => {
            let known: Vec<MemberId> = present.keys().chain(members.keys()).copied().collect();
            for member in known.into_iter().filter(|member| !last.contains(*member)) {
                members.insert(member, None);
            }
        }
    }
}

/// The changes that a batch of entries makes to a state.
pub(super) struct News {
    pub(super) record: AppliedRecord,
    delta: Delta,
    written: Written,
    members: MemberChanges,
    /// Prepared and decided transactions after the batch, with their changed rows; `None` if none changed.
    txns: Option<(Transactions, TxnChanges)>,
    leases: LeaseChanges,
    /// The split or merge that the last command asks for.
    reshape: Option<Reshape>,
    /// The only command, if it has yet to be carried out.
    deferred: Option<Box<LargeDeletion>>,
}

impl News {
    pub(super) fn shard_range(&self) -> &ShardRange {
        &self.record.shard.shard_range
    }
}

/// A lock, if it is free. Poison is ignored, see [`Mvcc::read`].
pub(super) fn free<T>(tried: Result<T, TryLockError<T>>) -> Option<T> {
    match tried {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

impl State {
    /// Adds changes to the index. `oldest` is the first of their revisions.
    pub(super) fn extend_index(&mut self, delta: Delta, oldest: Option<i64>) {
        let cost = scan_cost(&self.index);
        for (key, history) in delta {
            self.index.extend(&key, history.head, &history.changes);
        }
        if let Some(oldest) = oldest {
            self.saved.add_rows(scan_cost(&self.index) - cost, oldest);
        }
    }

    /// Adds the changes of a batch.
    pub(super) fn take_in(&mut self, news: News) {
        if news.record.needs_log && !self.record.needs_log {
            self.pending.need_log();
        }
        let partitioning = news.shard_range().partitioning;
        if partitioning != self.record.shard.shard_range.partitioning {
            self.saved.reorder();
        }
        self.record = news.record;
        self.index.set_partitioning(partitioning);
        if news.delta.len() > LARGE_BATCH_KEYS {
            self.last_large = self.record.current;
        }
        self.extend_index(news.delta, news.written.oldest());
        for (member, context) in &news.members {
            match context {
                Some(context) => self.members.insert(*member, context.clone()),
                None => self.members.remove(member),
            };
        }
        let txn_changes = match news.txns {
            Some((txns, changes)) => {
                self.txns = txns;
                changes
            }
            None => TxnChanges::new(),
        };
        let leases = self.leases.take_in(news.leases);
        self.pending.add(news.written, news.members, txn_changes, leases);
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Applies the next entries and writes them to the engine.
    ///
    /// # Errors
    /// As `apply_behind` and `write_out`.
    pub fn apply(&self, items: &[ApplyItem], applied: SnapshotMeta) -> Result<Vec<Option<CommandResult>>, StoreError> {
        let results = self.apply_behind(items, applied)?;
        self.write_out()?;
        Ok(results)
    }

    /// Applies the next entries: readers see them at once, and the engine gets them by the next `write_out`, all
    /// together with the applied record. `applied` is the position of the last one and the configuration as of it. The
    /// caller bounds the number and bytes of the items.
    ///
    /// # Errors
    /// `OutOfOrder` if the items are not the next ones: nothing is applied then. `Neighbour` if the last item is an
    /// `Merge`: see [`Mvcc::apply_beside`]. If the engine fails a read, the process should end.
    ///
    /// # Panics
    /// If an item for which [`ApplyItem::ends_batch`] holds is not the last one.
    pub fn apply_behind(
        &self,
        items: &[ApplyItem],
        applied: SnapshotMeta,
    ) -> Result<Vec<Option<CommandResult>>, StoreError> {
        self.apply_beside(items, applied, None)
    }

    /// As `apply_behind`, with the neighbour that the last item merges into this group. Call it if `apply_behind`
    /// answers `Neighbour`.
    ///
    /// A split or merge is in the engine when this returns; [`Mvcc::take_born`] gives the group that a split created.
    ///
    /// # Errors
    /// As `apply_behind`. `Neighbour` if the neighbour's state is not the one to merge: nothing is applied then, and
    /// only a snapshot from a member that has the merged state helps.
    ///
    /// # Panics
    /// If an item for which [`ApplyItem::ends_batch`] holds is not the last one.
    pub fn apply_beside(
        &self,
        items: &[ApplyItem],
        applied: SnapshotMeta,
        neighbour: Option<&Self>,
    ) -> Result<Vec<Option<CommandResult>>, StoreError> {
        self.apply_awaited(items, applied, &|_| true, neighbour)
    }

    /// As `apply_beside`. `is_awaited` says of each item whether a client waits for its answer at this member. The other
    /// answers come without keys ([`OpResult::without_keys`](crate::ops::OpResult::without_keys)): a small transaction may
    /// read the whole keyspace many times over, and every member would do that, again after each start.
    ///
    /// # Errors
    /// As `apply_beside`.
    ///
    /// # Panics
    /// If an item for which [`ApplyItem::ends_batch`] holds is not the last one.
    pub fn apply_awaited(
        &self,
        items: &[ApplyItem],
        applied: SnapshotMeta,
        is_awaited: &dyn Fn(usize) -> bool,
        neighbour: Option<&Self>,
    ) -> Result<Vec<Option<CommandResult>>, StoreError> {
        let mut writer = self.writer();
        let (mut news, mut results) = self.run(&self.read(), items, applied, is_awaited, writer.closing, true)?;
        if let Some(deletion) = news.deferred.take() {
            let answer = results[0].as_mut().expect("invariant: the only item was a command");
            let deleted = self.delete_in_steps(&writer, &deletion, news, answer);
            deleted.inspect_err(|error| self.distrust_saved_index(self.read().slot(), error))?;
            return Ok(results);
        }
        match news.reshape.take() {
            None => self.write().take_in(news),
            Some(reshape) => {
                let reshaped = self.reshape(&mut writer, news, reshape, neighbour);
                if let Err(error) =
                    reshaped.inspect_err(|error| self.distrust_saved_index(self.read().slot(), error))?
                {
                    let last = results.last_mut().and_then(Option::as_mut);
                    last.expect("invariant: the last item was a command").result = Err(error);
                }
            }
        }
        Ok(results)
    }

    /// The revision after the last batch that changed thousands of keys, as a deletion of a prefix may; 0 if there was none since
    /// the start. A thread that must not wait should not read the changes up to it.
    #[must_use]
    pub fn last_large_revision(&self) -> Revision {
        Revision(self.read().last_large)
    }

    /// Whether an apply that failed or panicked has left the state as it was. Does not cover a split or a merge.
    pub fn is_intact(&self) -> bool {
        !self.state.is_poisoned() && !self.read().is_deleting
    }

    /// The applied position, and [`Mvcc::has_full_batch`]; `None` if a writer holds the state right now.
    #[must_use]
    pub fn try_applied(&self) -> Option<(SnapshotMeta, bool)> {
        let state = free(self.state.try_read())?;
        Some((state.record.meta.clone(), state.pending.is_full()))
    }

    /// As [`Mvcc::apply_awaited`], for a thread that must not wait: `None`, with nothing applied, if another thread holds the
    /// locks and has not lent them, a command needs a row from the engine, or the batch ends with a split or merge.
    ///
    /// # Errors
    /// As `apply_behind`.
    pub fn try_apply_awaited(
        &self,
        items: &[ApplyItem],
        applied: SnapshotMeta,
        is_awaited: &dyn Fn(usize) -> bool,
    ) -> Result<Option<Vec<Option<CommandResult>>>, StoreError> {
        let tried = self.try_as_writer(|closing| self.try_apply(items, applied, is_awaited, closing));
        tried.unwrap_or(Ok(None))
    }

    fn try_apply(
        &self,
        items: &[ApplyItem],
        applied: SnapshotMeta,
        is_awaited: &dyn Fn(usize) -> bool,
        closing: bool,
    ) -> Result<Option<Vec<Option<CommandResult>>>, StoreError> {
        let Some(state) = free(self.state.try_read()) else {
            return Ok(None);
        };
        let (news, results) = match self.run(&state, items, applied, is_awaited, closing, false) {
            Err(StoreError::WouldWait) => return Ok(None),
            ran => ran?,
        };
        // A split, a merge or a large deletion takes too long for this thread.
        if news.reshape.is_some() || news.deferred.is_some() {
            return Ok(None);
        }
        drop(state);
        // Other threads can only have read meanwhile, because this one holds or has borrowed the writer's lock.
        let Some(mut state) = free(self.state.try_write()) else {
            return Ok(None);
        };
        state.take_in(news);
        Ok(Some(results))
    }

    /// Runs the next entries on top of a state, without changing it. `is_awaited`: see [`Mvcc::apply_awaited`]; `closing`:
    /// see [`Writer`](super::Writer).
    fn run(
        &self,
        state: &State,
        items: &[ApplyItem],
        applied: SnapshotMeta,
        is_awaited: &dyn Fn(usize) -> bool,
        closing: bool,
        reads_engine: bool,
    ) -> Result<(News, Vec<Option<CommandResult>>), StoreError> {
        let expected = althing_raft::ids::Index(state.record.meta.position.index.0 + items.len() as u64);
        if applied.position.index != expected {
            return Err(StoreError::OutOfOrder {
                group: self.group,
                expected,
                found: applied.position.index,
            });
        }
        let last = items.len().saturating_sub(1);
        assert!(
            items.iter().take(last).all(|item| !item.ends_batch()),
            "invariant: the caller ends a batch where it must end"
        );
        if state.is_deleting {
            let (group, what) = (self.group, "a large deletion has failed half-way".to_owned());
            return Err(StoreError::Corrupt { group, what });
        }
        let mut exec = Exec::new(&self.store, state, &applied);
        exec.reads_engine = reads_engine;
        exec.defers = matches!(items, [ApplyItem::Command { command, .. }] if state.is_large_deletion(command));
        let mut members = MemberChanges::new();
        let mut results = Vec::with_capacity(items.len());
        for (at, item) in items.iter().enumerate() {
            exec.awaited = is_awaited(at);
            results.push(match item {
                ApplyItem::Noop => None,
                ApplyItem::Config(change) => {
                    member_change(change, &state.members, &applied.config, &mut members);
                    None
                }
                ApplyItem::Command { command, stamp } => match exec.command(command, *stamp) {
                    Ok((revision, result)) => Some(CommandResult { revision, result }),
                    Err(Fail::Store(error)) => {
                        self.distrust_saved_index(state.slot(), &error);
                        return Err(error);
                    }
                    Err(Fail::Op(error)) => unreachable!("commands report {error} as a result"),
                },
            });
        }
        let record = AppliedRecord {
            meta: applied,
            current: exec.current,
            compacted: exec.compacted,
            // If a compaction was taken back (`Exec::admit`), history below `compacted` is swept again: the earlier
            // sweep deleted only what was old by then.
            swept: state
                .record
                .swept
                .min(exec.compacted - i64::from(exec.compacted < state.record.compacted)),
            history_from: state.record.history_from.min(exec.compacted),
            shard: exec.shard.clone(),
            needs_log: !closing && (state.record.needs_log || !items.is_empty()),
        };
        let Exec {
            delta,
            written,
            txns,
            txn_changes,
            leases,
            reshape,
            deferred,
            ..
        } = exec;
        let news = News {
            record,
            delta,
            written,
            members,
            txns: (!txn_changes.is_empty()).then(|| (txns.into_owned(), txn_changes)),
            leases,
            reshape,
            deferred,
        };
        Ok((news, results))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemStore;
    use crate::mvcc::Sweep;
    use crate::ops::{Command, KeyRange, OpError, OpResult, Put, Range, Revision, RevisionSource, ShardCommand};
    use althing_raft::ids::GroupId;

    fn next(mvcc: &Mvcc<MemStore>) -> SnapshotMeta {
        let mut meta = mvcc.applied();
        meta.position.index = meta.position.index.next();
        meta
    }

    /// Earlier versions accepted such a compaction in a keyspace that had gone back to one shard.
    #[test]
    fn a_compaction_of_a_revision_that_never_was_is_taken_back_by_the_next_write() {
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let run = |command, stamp: Option<i64>| {
            let stamp = stamp.map(Revision);
            let results = mvcc.apply(&[ApplyItem::Command { command, stamp }], next(&mvcc));
            results.unwrap().remove(0).unwrap().result
        };
        let put = |stamp: i64| {
            let put = Put {
                key: Bytes::from_static(b"k"),
                value: Some(stamp.to_string().into()),
                lease: Some(0),
                prev_kv: false,
            };
            run(Command::Put(put), Some(stamp)).unwrap();
        };
        let value_at = |revision| {
            let range = Range {
                revision: Some(Revision(revision)),
                ..Range::of(KeyRange::Single(Bytes::from_static(b"k")))
            };
            let found = mvcc.range(&range).unwrap();
            found.map(|(_, found)| String::from_utf8(found.kvs[0].value.to_vec()).unwrap())
        };
        let sweep = || while mvcc.compact_step().unwrap() == Sweep::More {};
        let settle = ShardCommand::Assign {
            shard_range: ShardRange {
                epoch: 1,
                ..ShardRange::default()
            },
            source: RevisionSource::Sequenced,
        };
        run(Command::Shard(settle), None).unwrap();
        put(10);
        put(11);
        mvcc.write().record.compacted = 1_000_000_000_000;
        sweep();
        assert_eq!(value_at(11), Err(OpError::Compacted));

        put(20);
        put(21);
        assert_eq!(value_at(10), Err(OpError::Compacted), "it is deleted");
        for (revision, value) in [(11, "11"), (20, "20"), (21, "21")] {
            assert_eq!(value_at(revision).as_deref(), Ok(value));
        }
        assert_eq!(run(Command::Compact(Revision(21)), Some(22)), Ok(OpResult::Compact));
        sweep();
        assert_eq!(value_at(21).as_deref(), Ok("21"));
        assert_eq!(mvcc.size().unwrap().revisions, 1);
    }

    #[test]
    fn a_deletion_of_thousands_of_keys_is_a_large_revision() {
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let run = |command| drop(mvcc.apply(&[ApplyItem::unstamped(command)], next(&mvcc)).unwrap());
        for number in 0..=LARGE_BATCH_KEYS {
            run(Command::Put(Put {
                key: number.to_string().into(),
                value: Some(Bytes::new()),
                lease: Some(0),
                prev_kv: false,
            }));
        }
        assert_eq!(mvcc.last_large_revision(), Revision(0));
        let (keys, prev_kv) = (KeyRange::From(Bytes::new()), false);
        run(Command::Delete(crate::ops::Delete { keys, prev_kv }));
        assert_eq!(mvcc.last_large_revision(), mvcc.current_revision());
    }

    #[test]
    fn keys_that_only_a_write_and_another_compaction_can_free_do_not_count_against_a_limit() {
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let run = |command| drop(mvcc.apply(&[ApplyItem::unstamped(command)], next(&mvcc)).unwrap());
        let put = |key: &'static str| {
            run(Command::Put(Put {
                key: key.into(),
                value: Some(Bytes::new()),
                lease: Some(0),
                prev_kv: false,
            }));
        };
        let compact = || {
            run(Command::Compact(mvcc.current_revision()));
            while mvcc.compact_step().unwrap() == Sweep::More {}
        };
        put("a");
        let one_key = mvcc.limited_index_bytes();
        let (keys, prev_kv) = (KeyRange::From(Bytes::new()), false);
        run(Command::Delete(crate::ops::Delete { keys, prev_kv }));
        compact();
        assert_eq!((mvcc.rows_size().index, mvcc.limited_index_bytes()), (one_key, 0));
        put("b");
        assert_eq!(mvcc.limited_index_bytes(), 2 * one_key);
        compact();
        assert_eq!(mvcc.limited_index_bytes(), one_key);
    }

    #[test]
    fn a_compare_and_put_needs_no_row_of_the_engine_unless_a_client_waits_for_the_conflicting_value() {
        use crate::ops::{Compare, CompareOp, CompareTarget, Op, Txn};
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let key = || KeyRange::Single("k".into());
        let try_write = |target, is_awaited: bool| {
            let txn = Txn {
                compares: vec![Compare {
                    keys: key(),
                    op: CompareOp::Equal,
                    target,
                }],
                success: vec![Op::Put(Put {
                    key: "k".into(),
                    value: Some("v".into()),
                    lease: Some(0),
                    prev_kv: false,
                })],
                failure: vec![Op::Range(Range::of(key()))],
            };
            let (before, items) = (mvcc.applied(), [ApplyItem::unstamped(Command::Txn(txn))]);
            let results = mvcc.try_apply_awaited(&items, next(&mvcc), &|_| is_awaited).unwrap();
            assert_eq!(results.is_none(), mvcc.applied() == before);
            mvcc.write_out().unwrap();
            let result = results?.remove(0).unwrap().result;
            Some(matches!(result, Ok(OpResult::Txn { succeeded: true, .. })))
        };
        assert_eq!(try_write(CompareTarget::Mod(0), true), Some(true));
        assert_eq!(try_write(CompareTarget::Mod(2), true), Some(true));
        assert_eq!(try_write(CompareTarget::Mod(2), false), Some(false));
        assert_eq!(try_write(CompareTarget::Mod(2), true), None);
        assert_eq!(try_write(CompareTarget::Value("v".into()), false), None);
        assert_eq!(mvcc.current_revision(), Revision(3));
    }

    #[test]
    fn a_thread_that_must_not_wait_gets_none_and_nothing_is_applied() {
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let (before, meta) = (mvcc.applied(), next(&mvcc));
        let items = [ApplyItem::Noop];
        let apply = || mvcc.try_apply_awaited(&items, meta.clone(), &|_| true).unwrap();
        let range = Range::of(KeyRange::Single(Bytes::from_static(b"k")));

        let writer = mvcc.writer();
        assert!(apply().is_none());
        drop(writer);
        let reader = mvcc.read();
        assert!(apply().is_none());
        assert!(
            mvcc.try_range(&range).unwrap().is_some(),
            "readers do not block each other"
        );
        drop(reader);
        let state = mvcc.write();
        assert!(apply().is_none());
        assert!(mvcc.try_applied().is_none());
        assert!(mvcc.try_range(&range).unwrap().is_none());
        drop(state);

        assert_eq!(mvcc.try_applied(), Some((before, false)));
        assert_eq!(apply(), Some(vec![None]));
        assert_eq!(mvcc.applied(), meta);
    }
}
