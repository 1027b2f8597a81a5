//! How committed entries reach a state machine: one version for the node's threads and for the simulator.
//!
//! Multi-Raft hands out the entries of a log as [`Item`]s. They are cut into batches, decoded and applied, and may
//! change what multi-Raft has to know of the group. What is left to the caller: on which thread and when a batch is
//! applied, how the answers reach their clients, and to end the process if an entry cannot be applied. To skip an entry
//! would make this member's state differ from that of the others.

use crate::keyspace::lock_queues::LockQueues;
use crate::replicas::member_info::MemberInfo;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index};
use althing_raft::io::RequestId;
use althing_shard::{EntryWork, Event, Item};
use althing_store::codec::{self, CodecError, decode_command};
use althing_store::ops::{Command, KeyRange, LeaseOp, Op, ShardCommand, Txn};
use althing_store::partition::RevisionSource;
use althing_store::{ApplyItem, CommandResult, Mvcc, StateStore, StoreError};
use std::sync::Arc;
use std::time::Duration;

/// Election timeouts that the state store may take with a little before the state machine counts as standing still: a
/// slow disk takes one now and then.
const STORE_ELECTION_TIMEOUTS: u32 = 4;

/// Whether the state machine stands still ([`Event::StoreStands`]): nothing that is committed has been applied for so
/// long, although it was little. `starved`: because there is no room on the volume, which counts after one election
/// timeout.
#[must_use]
pub fn stands_still(waited: Duration, starved: bool, election_timeout: Duration) -> bool {
    let timeouts = if starved { 1 } else { STORE_ELECTION_TIMEOUTS };
    waited >= election_timeout * timeouts
}

/// A committed command is of a later version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("entry {index}: {source}")]
pub struct UnreadableEntry {
    index: Index,
    source: CodecError,
}

/// A group was split off another one although it was here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "group {0} has a replica on this node that no split has created; start the node again, and the replica is filled by its leader"
)]
pub struct SplitOffTwice(GroupId);

/// Cuts committed items into batches, behind those that must be the last one of theirs.
#[must_use]
pub fn cut(items: Vec<Item>) -> Vec<Vec<Item>> {
    let mut batches = vec![Vec::new()];
    for item in items {
        let last = match &item.work {
            EntryWork::Command { command, .. } => codec::ends_batch(command),
            EntryWork::Noop | EntryWork::Reads { .. } | EntryWork::Configure { .. } => false,
        };
        batches.last_mut().expect("invariant: there is a batch").push(item);
        if last {
            batches.push(Vec::new());
        }
    }
    batches.retain(|batch| !batch.is_empty());
    batches
}

/// What multi-Raft has to know of a group's state: its address table, and whether its commands need revisions. It hears
/// this when a replica starts, when a snapshot became the state, and after a batch that may have changed it.
#[must_use]
pub fn facts<S: StateStore>(group: GroupId, store: &Mvcc<S>) -> [Event; 2] {
    let table = store
        .members()
        .iter()
        .map(|(member, context)| (*member, MemberInfo::decode(context).peer_address))
        .collect();
    let on = store.source() == RevisionSource::Sequenced;
    [Event::Members { group, table }, Event::Sequenced { group, on }]
}

/// Committed entries, decoded, with what they make of the group.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The work of each entry.
    pub items: Vec<ApplyItem>,
    /// The request that waits for each entry's answer.
    pub waiters: Vec<Option<RequestId>>,
    /// What is applied after them.
    pub meta: SnapshotMeta,
    /// Bytes that count towards what multi-Raft takes to be waiting.
    pub bytes: usize,
    /// The member table, or what the group is as a shard, may be another one afterwards.
    facts_changed: bool,
    /// The group that the last command splits off.
    child: Option<GroupId>,
    /// The group that the last command merges into this one.
    merged: Option<GroupId>,
}

impl Batch {
    /// The next items after what is applied. [`cut`] has made the batch.
    ///
    /// # Errors
    /// If this build does not know a command. Multi-Raft takes no such command from a peer, so an earlier build runs on
    /// the volume of a later one.
    pub fn new(applied: SnapshotMeta, items: Vec<Item>) -> Result<Self, UnreadableEntry> {
        let mut batch = Self {
            items: Vec::with_capacity(items.len()),
            waiters: Vec::with_capacity(items.len()),
            meta: applied,
            bytes: items.iter().map(Item::bytes).sum(),
            facts_changed: false,
            child: None,
            merged: None,
        };
        for item in items {
            batch.meta.position = item.position;
            let (waiter, item) = match item.work {
                EntryWork::Noop => (None, ApplyItem::Noop),
                EntryWork::Command { command, stamp, waiter } => {
                    let index = item.position.index;
                    let command = decode_command(command).map_err(|source| UnreadableEntry { index, source })?;
                    batch.facts_changed |= matches!(command, Command::Shard(_));
                    if let Command::Shard(ShardCommand::Split { child, .. }) = &command {
                        batch.child = Some(*child);
                    }
                    if let Command::Shard(ShardCommand::Merge { from, .. }) = &command {
                        batch.merged = Some(*from);
                    }
                    (waiter, ApplyItem::Command { command, stamp })
                }
                EntryWork::Reads { state } => {
                    tracing::info!(index = %state.index, mode = ?state.spec.mode, lease = ?state.spec.lease, "reads are answered in another way");
                    batch.meta.reads = state;
                    (None, ApplyItem::Noop)
                }
                EntryWork::Configure { change, state } => {
                    batch.meta.config = state;
                    batch.facts_changed = true;
                    (None, ApplyItem::Config(change))
                }
            };
            batch.waiters.push(waiter);
            batch.items.push(item);
        }
        Ok(batch)
    }

    /// Whether it names each key that it touches: then it is soon over, unless the disk does not answer.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.items.iter().all(|item| match item {
            ApplyItem::Noop | ApplyItem::Config(_) => true,
            ApplyItem::Command { command, .. } => is_small(command),
        })
    }

    /// Whether each item writes one key at most, perhaps after one comparison, as Kubernetes does. An event loop may try these itself
    /// ([`Mvcc::try_apply_awaited`]).
    #[must_use]
    pub fn is_quick(&self) -> bool {
        self.items.iter().all(|item| match item {
            ApplyItem::Noop => true,
            ApplyItem::Command { command, .. } => is_quick(command),
            ApplyItem::Config(_) => false,
        })
    }

    /// Applies it: readers see it at once, and the engine gets it by the next [`Mvcc::write_out`]. Answers that no request
    /// waits for come without keys. `find` gives this member's other state machines, because a merge takes over the
    /// neighbour's.
    ///
    /// # Errors
    /// As [`Mvcc::apply_beside`].
    pub fn apply<S: StateStore>(
        &self,
        store: &Mvcc<S>,
        find: impl FnOnce(GroupId) -> Option<Arc<Mvcc<S>>>,
    ) -> Result<Applied<S>, StoreError> {
        let is_awaited = |item: usize| self.waiters[item].is_some();
        let apply =
            |neighbour: Option<&Mvcc<S>>| store.apply_awaited(&self.items, self.meta.clone(), &is_awaited, neighbour);
        let results = match apply(None) {
            Err(StoreError::Neighbour { from, .. }) => {
                let neighbour = find(from);
                apply(neighbour.as_deref())
            }
            results => results,
        }?;
        // There is none if the split was refused.
        let split_off = self.child.and_then(|group| {
            let store = Arc::new(store.take_born()?);
            Some(SplitOff { group, store })
        });
        Ok(Applied { results, split_off })
    }

    /// The groups whose state is another one once the batch of this group is applied, for [`crate::watch::Feeds::applied`].
    #[must_use]
    pub fn changed(&self, group: GroupId) -> Vec<GroupId> {
        [group].into_iter().chain(self.merged).collect()
    }

    /// Tells what has changed, once the batch is applied: multi-Raft, by `tell`, and the requests that wait for locks.
    /// The caller wakes the watches ([`Batch::changed`]), because the event loop has more urgent things to do first.
    pub fn announce<S: StateStore>(
        &self,
        group: GroupId,
        store: &Mvcc<S>,
        locks: &LockQueues,
        mut tell: impl FnMut(Event),
    ) {
        let position = self.meta.position;
        tell(Event::Applied { group, position });
        if self.facts_changed {
            locks.changed(group, store);
            facts(group, store).into_iter().for_each(tell);
        }
    }
}

/// Whether a committed item may take long: it does not name each key that it touches, or copies values. Such an item ends its
/// batch.
#[must_use]
pub fn may_take_long(item: &Item) -> bool {
    match &item.work {
        EntryWork::Command { command, .. } => decode_command(command.clone()).is_ok_and(|command| !is_small(&command)),
        EntryWork::Noop | EntryWork::Reads { .. } | EntryWork::Configure { .. } => false,
    }
}

fn is_small(command: &Command) -> bool {
    match command {
        Command::Put(put) => put.value.is_some(),
        Command::Delete(delete) => is_one(&delete.keys),
        Command::Txn(txn) => names_its_keys(txn),
        Command::Compact(_) | Command::Shard(_) => false,
    }
}

fn is_quick(command: &Command) -> bool {
    let is_short = |ops: &[Op]| matches!(ops, [] | [Op::Range(_) | Op::Put(_) | Op::Delete(_)]);
    let Command::Txn(txn) = command else {
        return is_small(command);
    };
    txn.compares.len() <= 1 && is_short(&txn.success) && is_short(&txn.failure) && names_its_keys(txn)
}

fn is_one(keys: &KeyRange) -> bool {
    matches!(keys, KeyRange::Single(_))
}

fn names_its_keys(txn: &Txn) -> bool {
    txn.compares.iter().all(|compare| is_one(&compare.keys))
        && txn.success.iter().chain(&txn.failure).all(|op| match op {
            Op::Range(range) => is_one(&range.keys),
            // It writes what is stored, however short it is.
            Op::Put(put) => put.value.is_some(),
            Op::Delete(delete) => is_one(&delete.keys),
            // A lease may have any number of keys.
            Op::Lease(op) => !matches!(op, LeaseOp::Revoke { .. }),
            Op::Txn(inner) => names_its_keys(inner),
        })
}

/// What came of a batch.
pub struct Applied<S> {
    /// The answer to each command, in the order of the items.
    pub results: Vec<Option<CommandResult>>,
    /// The shard that the last command has split off.
    pub split_off: Option<SplitOff<S>>,
}

/// A shard that a split has created here.
pub struct SplitOff<S> {
    group: GroupId,
    store: Arc<Mvcc<S>>,
}

impl<S: StateStore> SplitOff<S> {
    /// Its state machine, to look at.
    #[must_use]
    pub fn store(&self) -> &Mvcc<S> {
        &self.store
    }

    /// Its id and its state machine. The caller adds it to the member's others at once, because a snapshot for it must
    /// find this state; then [`crate::replicas::lifecycle::split_off`] starts the replica.
    ///
    /// # Errors
    /// If the group `is_here` already. The scheduler opens no replica of a shard that a split has yet to create. The
    /// process has to end, and the next start sorts it out: a log that knows of the replica wins, and the state that was
    /// split off is cleared.
    pub fn admit(self, is_here: impl FnOnce(GroupId) -> bool) -> Result<(GroupId, Arc<Mvcc<S>>), SplitOffTwice> {
        if is_here(self.group) {
            return Err(SplitOffTwice(self.group));
        }
        Ok((self.group, self.store))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::encoding::encoded;
    use althing_raft::ids::{LogPosition, Term};
    use althing_store::MemStore;
    use althing_store::ops::{Put, Range, Revision};
    use althing_store::partition::ShardRange;
    use bytes::Bytes;

    const PARENT: GroupId = GroupId(1);
    const CHILD: GroupId = GroupId(2);

    fn item(index: u64, command: Bytes, stamp: Option<i64>) -> Item {
        let position = LogPosition {
            term: Term(1),
            index: Index(index),
        };
        let work = EntryWork::Command {
            command,
            stamp: stamp.map(Revision),
            waiter: Some(RequestId(index)),
        };
        Item { position, work }
    }

    fn put(index: u64, stamp: i64) -> Item {
        let put = Put {
            key: Bytes::from_static(b"a"),
            value: Some(Bytes::from_static(b"1")),
            lease: Some(0),
            prev_kv: false,
        };
        item(index, encoded(&Command::Put(put)), Some(stamp))
    }

    #[test]
    fn a_split_ends_its_batch_and_tells_multi_raft_and_the_caller() {
        let store = Mvcc::open(MemStore::default(), PARENT).unwrap();
        let assign = ShardCommand::Assign {
            shard_range: ShardRange {
                epoch: 1,
                ..ShardRange::default()
            },
            source: RevisionSource::Sequenced,
        };
        let split = ShardCommand::Split {
            epoch: 1,
            at: Bytes::from_static(b"m"),
            child: CHILD,
        };
        let items = vec![
            item(1, encoded(&Command::Shard(assign)), None),
            put(2, 2),
            item(3, encoded(&Command::Shard(split)), None),
            put(4, 3),
        ];
        let mut told = Vec::new();
        let mut children = Vec::new();
        for items in cut(items) {
            let batch = Batch::new(store.applied(), items).unwrap();
            let Applied { results, split_off } = batch.apply(&store, |_| None).unwrap();
            assert!(results.into_iter().flatten().all(|result| result.result.is_ok()));
            children.extend(split_off);
            batch.announce(PARENT, &store, &LockQueues::default(), |event| told.push(event));
        }
        let applied = |index| Event::Applied {
            group: PARENT,
            position: LogPosition {
                term: Term(1),
                index: Index(index),
            },
        };
        let [members, sequenced] = facts(PARENT, &store);
        assert_eq!(told, [applied(3), members, sequenced, applied(4)]);
        let child = children.pop().unwrap();
        assert_eq!((child.store().group(), children.len()), (CHILD, 0));
        let refused = child.admit(|group| group == CHILD).err();
        assert_eq!(refused, Some(SplitOffTwice(CHILD)), "an empty replica is in the way");
    }

    #[test]
    fn keys_are_read_only_for_a_request_that_waits_here() {
        let store = Mvcc::open(MemStore::default(), PARENT).unwrap();
        let put = |value: &'static [u8]| Put {
            key: Bytes::from_static(b"a"),
            value: Some(Bytes::from_static(value)),
            lease: Some(0),
            prev_kv: true,
        };
        let txn = Txn {
            success: vec![Op::Put(put(b"2")), Op::Range(Range::of(KeyRange::From(Bytes::new())))],
            ..Txn::default()
        };
        let mut items: Vec<Item> = [Command::Put(put(b"1")), Command::Txn(txn.clone()), Command::Txn(txn)]
            .iter()
            .zip(1..)
            .map(|(command, index)| item(index, encoded(command), None))
            .collect();
        if let EntryWork::Command { waiter, .. } = &mut items[1].work {
            *waiter = None;
        }
        let batch = Batch::new(store.applied(), items).unwrap();
        let applied = batch.apply(&store, |_| None).unwrap();
        let bytes = applied
            .results
            .into_iter()
            .map(|result| result.unwrap().result.unwrap().bytes());
        assert_eq!(bytes.collect::<Vec<_>>(), [0, 0, 4]);
    }

    #[test]
    fn a_transaction_is_quick_if_each_branch_touches_one_key() {
        let get = |keys| Op::Range(Range::of(keys));
        let one = get(KeyRange::Single("a".into()));
        for (failure, expected) in [
            (vec![one.clone()], true),
            (vec![one.clone(), one.clone()], false),
            (vec![get(KeyRange::From(Bytes::new()))], false),
            (vec![Op::Txn(Txn::default())], false),
        ] {
            let txn = Txn {
                compares: Vec::new(),
                success: vec![one.clone()],
                failure,
            };
            assert_eq!(is_quick(&Command::Txn(txn.clone())), expected, "{txn:?}");
        }
        assert!(!is_quick(&Command::Compact(Revision(2))));
    }

    #[test]
    fn an_entry_that_this_build_cannot_read_is_named() {
        let unknown = vec![put(1, 2), item(2, Bytes::from_static(b"\xff"), None)];
        let refused = Batch::new(SnapshotMeta::default(), unknown).unwrap_err();
        assert!(refused.to_string().starts_with("entry 2: "), "{refused}");
    }

    #[test]
    fn the_state_machine_stands_still_after_some_election_timeouts_or_one_without_room() {
        let election = Duration::from_secs(1);
        let table = [
            (999, true, false),
            (1_000, true, true),
            (3_999, false, false),
            (4_000, false, true),
        ];
        for (waited, starved, expected) in table {
            let waited = Duration::from_millis(waited);
            assert_eq!(stands_still(waited, starved, election), expected, "{waited:?}");
        }
    }
}
