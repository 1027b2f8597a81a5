//! One group's keys with their history, over a `StateStore`.
//!
//! Rows are keyed by revision; an index in memory lists each key's rows, as in etcd. One thread writes (`apply`,
//! `compact_step`, `bootstrap`, `install`); any thread reads. A reader holds the index's lock only while it lists rows,
//! not while it fetches them; the writer holds it only to add finished changes. Another thread may call
//! `try_apply_awaited`, also in the middle of a `compact_step` (`lending.rs`).

mod apply;
mod changes;
mod choice;
mod claim;
mod digest;
mod exec;
mod gc;
mod hash;
mod holds;
mod index;
mod index_estimate;
mod install;
mod large_deletion;
pub(crate) mod layout;
mod lease_exec;
pub(crate) mod leases;
mod lending;
mod load_exec;
mod open;
mod read;
pub(crate) mod repair;
mod response_size;
mod retained;
pub(crate) mod row_sources;
mod saved_index;
pub(crate) mod shard;
mod shard_exec;
mod slot_refs;
mod split;
mod split_key;
mod sweep;
pub(crate) mod txns;
mod unflushed;
mod view;
mod walk;
mod weigh;

use crate::error::StoreError;
use crate::ops::{
    Command, Decision, OpError, OpResult, Range, RangeResult, Revision, RevisionSource, ShardCommand, ShardRange, Txn,
    TxnId,
};
use crate::state::{Batch, StateStore};
use althing_raft::entry::{ConfigChange, ConfigState, SnapshotMeta};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::mutant::Mutant;
use apply::MemberChanges;
use bytes::Bytes;
pub use changes::{ChangeQuery, Changes, ChangesEnd};
pub use claim::{Claim, Need};
pub use digest::StateDigest;
use gc::{Leftover, Search};
pub use holds::HistoryHold;
use holds::Holds;
pub(crate) use index::Index;
pub use index_estimate::IndexEstimate;
use layout::{AppliedRecord, Row, RowLocation, Slot};
pub use leases::LeaseView;
use leases::Leases;
use lending::Lent;
pub use load_exec::{LOAD_CHECKPOINT, LOAD_GOES_ON};
use retained::{Count, RetainedBytes};
use row_sources::Source;
pub use saved_index::IndexSaving;
use saved_index::{SavedIndex, Saving};
use shard::Shard;
pub use shard::{CLOSE_FROZEN_BIT, FREEZE_BIT};
pub use slot_refs::{groups, tidy};
pub use split::CHILD_BIRTH;
pub use split_key::separator;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use sweep::Sweeping;
pub use txns::PREPARED_MAX;
use txns::Transactions;
use unflushed::Unflushed;
use view::read_revision;
pub use view::{compare_holds, finish_range};
pub use weigh::{Weighed, Weighing};

/// Answer to a range: the current revision and the keys found, or the client's error.
pub type RangeAnswer = Result<(Revision, RangeResult), OpError>;

/// One committed entry, decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ApplyItem {
    /// No effect on the state machine: a leader's first entry, or a configuration change that the Raft core refused.
    Noop,
    /// A client's command.
    Command {
        /// The command.
        command: Command,
        /// The revision that the sequencer allocated for it; `None` in a dense shard, and for commands that need none
        /// ([`crate::codec::needs_stamp`]).
        stamp: Option<Revision>,
    },
    /// A configuration change that took effect.
    Config(ConfigChange),
}

impl ApplyItem {
    /// A command without a revision from the sequencer.
    #[must_use]
    pub fn unstamped(command: Command) -> Self {
        Self::Command { command, stamp: None }
    }

    /// Whether this must be the last item of its batch: its answer names the batch's position, or it changes the group
    /// as a whole.
    #[must_use]
    pub fn ends_batch(&self) -> bool {
        match self {
            Self::Command {
                command:
                    Command::Shard(ShardCommand::Split { .. } | ShardCommand::Seal { .. } | ShardCommand::Merge { .. }),
                ..
            } => true,
            Self::Command { .. } | Self::Noop | Self::Config(_) => false,
        }
    }
}

/// How a read treats the locks of cross-shard transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Locks {
    /// Refuses with `Locked` if a transaction may be changing the keys. For linearizable reads.
    Heed,
    /// Reads the present values. For serializable reads.
    Ignore,
    /// The reader knows of no locks, because by its shard map the shard numbers its revisions itself. A sequenced shard
    /// refuses with `WrongShard`: the map is old, and the reader did not ask the sequencer.
    Absent,
}

impl Locks {
    /// Whether a read may proceed.
    fn admit(self, state: &State, heed: impl FnOnce(&Transactions) -> Result<(), OpError>) -> Result<(), OpError> {
        match (self, state.record.shard.source) {
            (Self::Heed, _) => heed(&state.txns),
            // The present values may be those of half a transaction.
            (Self::Ignore, _) if state.is_deleting => heed(&state.txns),
            (Self::Ignore, _) | (Self::Absent, RevisionSource::Dense) => Ok(()),
            (Self::Absent, RevisionSource::Sequenced) => Err(OpError::WrongShard),
        }
    }
}

/// Result of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandResult {
    /// The answer header's revision: that of the change, or the current one if nothing changed.
    pub revision: Revision,
    /// The answer, or why the command changed nothing.
    pub result: Result<OpResult, OpError>,
}

/// Sizes of one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreSize {
    /// Bytes of the engine on disk; all groups share them.
    pub on_disk: u64,
    /// Bytes of this group's rows and their keys: an estimate of the size of a fresh copy.
    pub in_use: u64,
    /// Keys that exist now.
    pub keys: u64,
    /// Stored changes, including old ones and deletions.
    pub revisions: u64,
    /// About the bytes of memory that the key index takes, with the leases.
    pub index: u64,
    /// Of `in_use`: what clients have compacted and the group retains. Counted after each compaction, a little later.
    pub retained: u64,
}

impl StoreSize {
    /// Bytes of the rows that etcd would have: without retained history.
    #[must_use]
    pub fn without_retained(self) -> u64 {
        self.in_use.saturating_sub(self.retained)
    }
}

/// Result of a `compact_step`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Sweep {
    /// Nothing is left to delete.
    Done,
    /// There is more: call again.
    More,
    /// A snapshot is being exported, or a reader holds the history ([`Mvcc::hold_history`]), so nothing may be deleted.
    /// Try again later.
    Paused,
}

/// The state that readers see. Changed only under the write lock.
pub(crate) struct State {
    pub(crate) group: GroupId,
    /// The slots that hold its rows.
    pub(crate) sources: Vec<Source>,
    /// Number of the source that it writes into.
    pub(crate) own: u8,
    pub(crate) record: AppliedRecord,
    pub(crate) members: BTreeMap<MemberId, Bytes>,
    pub(crate) index: Index,
    /// Its part in cross-shard transactions.
    pub(crate) txns: Transactions,
    pub(crate) leases: Leases,
    /// Applied changes that the engine does not have yet.
    pub(crate) pending: Unflushed,
    /// Size of the history that it retains.
    retained: RetainedBytes,
    saved: SavedIndex,
    /// See [`Mvcc::last_large_revision`].
    last_large: i64,
    /// Whether the index and the keys of leases have a part of a large deletion.
    is_deleting: bool,
    /// See [`Mvcc::is_suspended`].
    is_suspended: bool,
    /// Whether the index lacks the rows of a damaged value.
    has_gaps: bool,
}

impl State {
    pub(crate) fn fresh(slot: Slot) -> Self {
        Self {
            group: slot.group,
            sources: vec![Source::own(slot)],
            own: 0,
            record: AppliedRecord::fresh(),
            members: BTreeMap::new(),
            index: Index::default(),
            txns: Transactions::default(),
            leases: Leases::default(),
            pending: Unflushed::default(),
            retained: RetainedBytes::default(),
            saved: SavedIndex::default(),
            last_large: 0,
            is_deleting: false,
            is_suspended: false,
            has_gaps: false,
        }
    }

    /// The slot that it writes into.
    pub(crate) fn slot(&self) -> Slot {
        self.sources[usize::from(self.own)].slot
    }

    /// The engine's key of a row.
    fn key_of(&self, place: RowLocation) -> Vec<u8> {
        self.sources[usize::from(place.source)].slot.key_of(place)
    }

    /// A row that the engine does not have yet.
    fn waiting(&self, place: RowLocation) -> Option<&Bytes> {
        if place.source == self.own {
            self.pending.get(place.id, place.late)
        } else {
            None
        }
    }

    /// Whether a read may be answered now; `owned` says whether the shard owns its keys.
    fn admit_read(&self, is_loader: bool, owned: impl FnOnce(&Shard) -> bool) -> Result<(), OpError> {
        let shard = &self.record.shard;
        if shard.may_be_merged() {
            return Err(OpError::Sealed);
        }
        if !owned(shard) && !Mutant::ForeignKeysRead.active() {
            return Err(OpError::WrongShard);
        }
        if shard.loading.is_some() && !is_loader {
            return Err(OpError::Loading);
        }
        Ok(())
    }

    /// The revision that a plain range reads at. A negative one means the latest, as in etcd.
    fn read_revision(&self, range: &Range) -> Result<i64, OpError> {
        let history = self.record.shard.history_for(range, self.record.compacted);
        let asked = range.revision.filter(|revision| revision.0 > 0);
        read_revision(asked, self.record.current, self.newest_read(), history)
    }

    /// The newest revision that a read may ask for. In a sequenced keyspace the reading member itself compares a named
    /// revision with the sequencer's newest one, and then waits until this shard has its part of it.
    fn newest_read(&self) -> i64 {
        match self.record.shard.source {
            RevisionSource::Dense => self.record.current,
            RevisionSource::Sequenced => i64::MAX,
        }
    }
}

/// Decodes a row that must be there.
fn decode_row(group: GroupId, place: RowLocation, row: Option<Bytes>) -> Result<Row, StoreError> {
    let id = place.id;
    let row = row.ok_or_else(|| StoreError::Corrupt {
        group,
        what: format!("the row of revision {}.{} is missing", id.main, id.sub),
    })?;
    Ok(decode_stored(group, place.late, row)?.0)
}

/// Decodes a row as the engine has it. Also returns the size that the index counts for it.
fn decode_stored(group: GroupId, late: bool, stored: Bytes) -> Result<(Row, usize), StoreError> {
    let row = if late {
        Row::split_late(stored).map(|(_, row)| row)
    } else {
        Ok(stored)
    };
    let decoded = row.and_then(|row| Ok((row.len(), Row::decode(row)?)));
    let what = "a revision row";
    let (bytes, row) = decoded.map_err(|source| StoreError::Unreadable { group, what, source })?;
    Ok((row, bytes))
}

/// As `decode_row`, for a row that is no removal. Also returns its [`Row::loss`].
fn parse_row(
    group: GroupId,
    place: RowLocation,
    row: Option<Bytes>,
    needs_value: bool,
) -> Result<(crate::ops::KeyValue, Option<OpError>), StoreError> {
    let (id, row) = (place.id, decode_row(group, place, row)?);
    let loss = row.loss(id.main, needs_value);
    let found = row.into_key_value(id.main).ok_or_else(|| StoreError::Corrupt {
        group,
        what: format!("the row of revision {}.{} is a removal", id.main, id.sub),
    })?;
    Ok((found, loss))
}

/// State that only the writing thread needs.
struct Writer<S> {
    /// The deletion of history that is under way. It is dropped when rows move to other slots, and then begins anew.
    sweep: Option<Sweeping>,
    /// The count of retained history that is under way.
    count: Option<Count>,
    /// The saving of the index that is under way.
    saving: Option<Saving>,
    /// Slots to clear, unless another group still refers to them.
    stale_slots: Vec<Slot>,
    /// Rows of replaced states in slots that other groups still refer to.
    leftovers: Vec<Leftover>,
    /// Where such rows may be from before the start.
    searches: Vec<Search>,
    /// The slot of the import under way, and the flag that makes the import void.
    importing: Option<(u32, Arc<AtomicBool>)>,
    /// Largest slot number used so far.
    last_slot: u32,
    /// One clone per live export; deletion waits until only this one is left.
    exports: Arc<()>,
    /// Earlier exports, of this group or of another one, that may still read rows which are here now.
    pins: Vec<Weak<()>>,
    /// The group that the last split created.
    born: Option<Box<Mvcc<S>>>,
    /// Whether the replica is being closed, so that the state must do without its log ([`Mvcc::let_log_go`]).
    closing: bool,
}

impl<S> Writer<S> {
    fn new(last_slot: u32) -> Self {
        Self {
            sweep: None,
            count: None,
            saving: None,
            stale_slots: Vec::new(),
            leftovers: Vec::new(),
            searches: Vec::new(),
            importing: None,
            last_slot,
            exports: Arc::new(()),
            pins: Vec::new(),
            born: None,
            closing: false,
        }
    }

    /// Whether an export still reads rows, so that none may be deleted.
    fn is_pinned(&mut self) -> bool {
        self.pins.retain(|pin| pin.strong_count() > 0);
        !self.pins.is_empty() || Arc::strong_count(&self.exports) > 1
    }

    /// The exports that must end before another group, which shares rows with this one from now on, may delete any.
    /// Exports that begin later do not matter.
    fn hand_out_pins(&mut self) -> Vec<Weak<()>> {
        if Arc::strong_count(&self.exports) > 1 {
            self.pins.push(Arc::downgrade(&self.exports));
            self.exports = Arc::new(());
        }
        self.pins.clone()
    }
}

/// The state machine of one group. The module's documentation says which thread may call what.
pub struct Mvcc<S> {
    store: S,
    group: GroupId,
    state: RwLock<State>,
    writer: Mutex<Writer<S>>,
    lent: Lent,
    /// Readers that keep the sweep from deleting history.
    holds: Holds,
}

impl<S: StateStore> Mvcc<S> {
    /// The group's id.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The engine that stores the state.
    #[must_use]
    pub fn engine(&self) -> &S {
        &self.store
    }

    /// Writes the first configuration and members of a group that was never written.
    ///
    /// # Errors
    /// If it was written before, or the engine fails.
    pub fn bootstrap(&self, config: ConfigState, members: BTreeMap<MemberId, Bytes>) -> Result<(), StoreError> {
        let _writer = self.writer();
        let (slot, mut record) = {
            let state = self.read();
            if state.record != AppliedRecord::fresh() || !state.members.is_empty() {
                return Err(StoreError::Bootstrapped { group: self.group });
            }
            (state.slot(), state.record.clone())
        };
        record.meta.config = config;
        let mut batch = Batch::default();
        batch.put(slot.applied_key(), record.encode());
        for (member, context) in &members {
            batch.put(slot.member_key(*member), context.clone());
        }
        self.store.apply(batch)?;
        let mut state = self.write();
        state.record = record;
        state.members = members;
        Ok(())
    }

    /// The current revision.
    #[must_use]
    pub fn current_revision(&self) -> Revision {
        Revision(self.read().record.current)
    }

    /// History before this revision is gone for clients; `None` if nothing was ever compacted.
    #[must_use]
    pub fn compacted_revision(&self) -> Option<Revision> {
        self.first_revision(false)
    }

    /// The last applied entry, and the configuration as of it.
    #[must_use]
    pub fn applied(&self) -> SnapshotMeta {
        self.read().record.meta.clone()
    }

    /// Whether this member's log must have the last applied entry, or begin after it: an entry is durable there before
    /// it is applied. Not so if the state came by a snapshot or a split and has applied nothing since, or if an earlier
    /// version applied the entry.
    #[must_use]
    pub fn needs_log(&self) -> bool {
        self.read().record.needs_log
    }

    /// The member table: each member's context (name and addresses), opaque here.
    #[must_use]
    pub fn members(&self) -> BTreeMap<MemberId, Bytes> {
        self.read().members.clone()
    }

    /// One row of [`Self::members`].
    #[must_use]
    pub fn member(&self, member: MemberId) -> Option<Bytes> {
        self.read().members.get(&member).cloned()
    }

    /// The keys that it owns.
    #[must_use]
    pub fn shard_range(&self) -> ShardRange {
        self.read().record.shard.shard_range.clone()
    }

    /// Where its revisions come from.
    #[must_use]
    pub fn source(&self) -> RevisionSource {
        self.read().record.shard.source
    }

    /// The operation that sealed it, if it is sealed.
    #[must_use]
    pub fn sealed(&self) -> Option<u64> {
        self.read().record.shard.sealed
    }

    /// Whether its keyspace is closed. Only the first shard tells: the others have the same kind of seal before a merge.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        let shard = &self.read().record.shard;
        shard.is_home() && shard.may_be_merged()
    }

    /// The operation for which it prepares no cross-shard transactions, if there is one.
    #[must_use]
    pub fn drained(&self) -> Option<u64> {
        self.read().record.shard.drained
    }

    /// The first cross-shard transaction that a request has to wait for, with the group that keeps its decision.
    #[must_use]
    pub fn in_the_way(&self, need: &Need) -> Option<(TxnId, GroupId)> {
        self.read().txns.in_the_way(need)
    }

    /// The cross-shard transactions that have locked keys which a read looks at. A read whose ranges all name a
    /// revision that was allocated before the read arrived has to wait only for these: transactions prepared later
    /// commit at later revisions.
    #[must_use]
    pub fn locking(&self, txn: &Txn) -> BTreeSet<TxnId> {
        self.read().txns.locking(txn)
    }

    /// Cross-shard transactions that wait here for their decision, with the group that keeps it, smallest id first.
    #[must_use]
    pub fn prepared(&self) -> Vec<(TxnId, GroupId)> {
        let state = self.read();
        let prepared = state.txns.prepared.iter();
        prepared.map(|(txn, prepared)| (*txn, prepared.coordinator)).collect()
    }

    /// Number of cross-shard transactions that are prepared here and not finished, plus that of decisions kept here.
    #[must_use]
    pub fn transactions(&self) -> usize {
        let state = self.read();
        state.txns.prepared.len() + state.txns.decided.len()
    }

    /// Decisions about cross-shard transactions that this shard keeps until it hears that every participant has
    /// finished.
    #[must_use]
    pub fn decided(&self) -> Vec<(TxnId, Decision)> {
        let state = self.read();
        let decided = state.txns.decided.iter();
        decided.map(|(txn, decision)| (*txn, decision.clone())).collect()
    }

    /// Sizes, for metrics and `Status`.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn size(&self) -> Result<StoreSize, StoreError> {
        Ok(StoreSize {
            on_disk: self.store.size_on_disk()?,
            ..self.rows_size()
        })
    }

    /// As `size`, with `on_disk` 0: asking the engine costs system calls, so a caller that looks at thousands of groups
    /// asks once for all of them.
    #[must_use]
    pub fn rows_size(&self) -> StoreSize {
        let state = self.read();
        let sums = &state.index.sums;
        StoreSize {
            on_disk: 0,
            in_use: sums.bytes,
            keys: sums.live_keys,
            revisions: sums.rows,
            index: sums.memory() + state.leases.memory(),
            retained: state.retained_bytes(),
        }
    }

    /// The bytes of the key index that count against a limit. A compaction keeps the keys that were deleted at its own revision,
    /// so only a write and a later compaction free them. Until that write they do not count, or it could be refused for ever.
    #[must_use]
    pub fn limited_index_bytes(&self) -> u64 {
        let state = self.read();
        let index = if state.record.swept >= state.record.current {
            state.index.sums.memory_of_live_keys()
        } else {
            state.index.sums.memory()
        };
        index + state.leases.memory()
    }

    /// Makes the applied state durable and returns its position: the WAL may drop entries up to there. Runs on any
    /// thread beside the writer.
    ///
    /// # Errors
    /// If the engine or the disk fails.
    pub fn checkpoint(&self) -> Result<SnapshotMeta, StoreError> {
        Ok(Self::checkpoint_together(&[self])?.remove(0))
    }

    // Poison is ignored: the state is changed only after everything that can fail is done.
    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn writer(&self) -> MutexGuard<'_, Writer<S>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The smallest key after this one.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    let mut next = key.to_vec();
    next.push(0);
    next.into()
}
