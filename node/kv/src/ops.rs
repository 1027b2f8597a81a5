//! Parsed requests of a keyspace's clients: etcd's semantics as types, without its wire format.

use crate::load::LoadBatch;
pub use crate::partition::{Decision, Partitioning, RevisionSource, ShardRange, Span, TxnId};
use althing_raft::ids::{GroupId, LogPosition};
use bytes::Bytes;
use std::fmt;

/// A point in a keyspace's history. A fresh keyspace is at revision 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Revision(pub i64);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// One key with its value and history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// Revision that created this generation of the key.
    pub create_revision: Revision,
    /// Revision of the last change.
    pub mod_revision: Revision,
    /// Changes since creation, from 1.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// Attached lease, 0 for none.
    pub lease: i64,
}

/// The keys of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyRange {
    /// One key.
    Single(Bytes),
    /// `[start, end)`; empty if `start >= end`.
    Between(Bytes, Bytes),
    /// Every key from this one on; the empty key means all keys.
    From(Bytes),
    /// Of the keys `[start, end)`, or from `start` on, those whose partition keys lie in a span: one shard's part of a
    /// range that covers several shards. Only the shard that owns exactly that span answers, so that no part is missing
    /// or counted twice.
    Part {
        /// First key.
        start: Bytes,
        /// First key after the range.
        end: Option<Bytes>,
        /// Span of partition keys.
        span: Span,
    },
}

impl KeyRange {
    /// Whether the key lies in the range. The span of a `Part` is not checked.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Single(only) => only == key,
            Self::Between(start, end) => start <= key && key < &end[..],
            Self::From(start) => start <= key,
            Self::Part { start, end, .. } => start <= key && end.as_ref().is_none_or(|end| key < &end[..]),
        }
    }

    /// Whether a key may lie in both. The span of a `Part` is not checked.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let ((one, until_one), (other, until_other)) = match (self.limits(), other.limits()) {
            (Ok(one), Ok(other)) => (one, other),
            (Err(key), _) => return other.contains(key),
            (_, Err(key)) => return self.contains(key),
        };
        let end = match (until_one, until_other) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        end.is_none_or(|end| one.max(other) < end)
    }

    /// The smallest key that may lie in the range.
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Single(start) | Self::Between(start, _) | Self::From(start) | Self::Part { start, .. } => start,
        }
    }

    /// First key, and first key after the range; or the only key.
    fn limits(&self) -> Result<(&Bytes, Option<&Bytes>), &Bytes> {
        match self {
            Self::Single(key) => Err(key),
            Self::Between(start, end) => Ok((start, Some(end))),
            Self::From(start) => Ok((start, None)),
            Self::Part { start, end, .. } => Ok((start, end.as_ref())),
        }
    }
}

/// What to order a range's answer by.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SortTarget {
    /// By key.
    Key,
    /// By version.
    Version,
    /// By create revision.
    Create,
    /// By mod revision.
    Mod,
    /// By value, bytewise.
    Value,
}

/// A range read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Range {
    /// Which keys.
    pub keys: KeyRange,
    /// At which revision; `None` is the latest.
    pub revision: Option<Revision>,
    /// Most keys to answer with; `None` for all.
    pub limit: Option<u64>,
    /// Order; `None` is by key, ascending.
    pub sort: Option<(SortTarget, SortOrder)>,
    /// Leave values out.
    pub keys_only: bool,
    /// Only count.
    pub count_only: bool,
    /// End after about so many bytes, and do not count the keys in the range: one page of a large answer. It has at
    /// least one key, if there is any. Not for ranges that sort or filter.
    pub bytes_max: Option<u64>,
    /// Whether the revision may lie in history that clients have compacted and the shard still has
    /// ([`ShardCommand::Retain`]).
    pub retained: bool,
    /// Inclusive bounds on `mod_revision`, 0 for none.
    pub mod_revision: (i64, i64),
    /// Inclusive bounds on `create_revision`, 0 for none.
    pub create_revision: (i64, i64),
}

/// How a range is sorted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SortOrder {
    /// Smallest first.
    Ascending,
    /// Largest first.
    Descending,
    /// The request names a target and no order. As in etcd, a limit then takes the first keys (one more than the limit)
    /// in key order; these are sorted ascending and truncated.
    Unsaid,
}

impl Range {
    /// As its limit: the range also reads a shard that is being loaded. No client can send that, because its limits have a sign.
    pub const LOADER_LIMIT: Option<u64> = Some(1 << 63);

    /// All of `keys`, latest, by key.
    #[must_use]
    pub fn of(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: None,
            limit: None,
            sort: None,
            keys_only: false,
            count_only: false,
            bytes_max: None,
            retained: false,
            mod_revision: (0, 0),
            create_revision: (0, 0),
        }
    }

    /// Whether it filters keys by their revisions.
    #[must_use]
    pub fn filters(&self) -> bool {
        self.mod_revision != (0, 0) || self.create_revision != (0, 0)
    }
}

/// A write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// The key, not empty.
    pub key: Bytes,
    /// The value; `None` keeps the present one (`ignore_value`).
    pub value: Option<Bytes>,
    /// The lease, 0 for none; `None` keeps the present one (`ignore_lease`).
    pub lease: Option<i64>,
    /// Answer with the key as it was before.
    pub prev_kv: bool,
}

/// A removal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Delete {
    /// Which keys.
    pub keys: KeyRange,
    /// Answer with the keys as they were before.
    pub prev_kv: bool,
}

/// A comparison's operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompareOp {
    /// `==`
    Equal,
    /// `>`
    Greater,
    /// `<`
    Less,
    /// `!=`
    NotEqual,
}

/// What a comparison compares with. On a missing key numbers compare as 0 and values never hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CompareTarget {
    /// The key's version.
    Version(i64),
    /// Its create revision.
    Create(i64),
    /// Its mod revision.
    Mod(i64),
    /// Its value.
    Value(Bytes),
    /// Its lease.
    Lease(i64),
}

/// One comparison; over a range it must hold for every key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Compare {
    /// Which keys.
    pub keys: KeyRange,
    /// How.
    pub op: CompareOp,
    /// With what.
    pub target: CompareTarget,
}

/// A transaction: every comparison (also of nested ones) sees the state before it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Txn {
    /// All must hold; none means true.
    pub compares: Vec<Compare>,
    /// Run if they hold.
    pub success: Vec<Op>,
    /// Run if not.
    pub failure: Vec<Op>,
}

impl Txn {
    /// Whether no branch can write: such a transaction needs no log entry.
    #[must_use]
    pub fn read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            Op::Range(_) => true,
            Op::Put(_) | Op::Delete(_) | Op::Lease(_) => false,
            Op::Txn(inner) => inner.read_only(),
        })
    }

    /// Whether it has no comparisons, and only ranges that each name a revision.
    #[must_use]
    pub fn names_revisions(&self) -> bool {
        self.compares.is_empty()
            && self.success.iter().chain(&self.failure).all(|op| match op {
                Op::Range(range) => range.revision.is_some_and(|Revision(asked)| asked > 0),
                Op::Put(_) | Op::Delete(_) | Op::Lease(_) => false,
                Op::Txn(inner) => inner.names_revisions(),
            })
    }
}

/// Id of a lease: positive, chosen by the client or by the member that grants it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct LeaseId(pub i64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // As etcdctl prints it.
        write!(f, "{:x}", self.0)
    }
}

/// An operation on leases. Clients do not send these in transactions: the request layer makes them, and puts nothing
/// else into the same transaction.
///
/// The keyspace's first shard is the home of its leases. Another shard accepts a lease for its keys once the lease is
/// attached there, by a transaction over both shards. So a lease that is revoked is gone on all shards at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaseOp {
    /// At the home: grants a lease. `LeaseExists` if the id is in use.
    Grant {
        /// The lease.
        lease: LeaseId,
        /// Seconds that it lives without a renewal.
        ttl: i64,
    },
    /// At the home and at the shards of a span: from now on keys of the span may have the lease. `LeaseNotFound` if the
    /// home has no such lease.
    Attach {
        /// The lease.
        lease: LeaseId,
        /// Partition keys; a shard's whole span.
        span: Span,
    },
    /// At the home and at the shards of the spans: deletes the lease and all its keys. `LeaseNotFound` if the home has
    /// no such lease.
    Revoke {
        /// The lease.
        lease: LeaseId,
        /// For the home: the spans that the lease was attached to. `Stale` if the home knows others.
        ///
        /// For any other shard: only that shard's whole span. `WrongShard` if it owns another one, because then the
        /// sender's shard map is stale and the transaction may miss a shard that has keys of the lease.
        spans: Vec<Span>,
        /// Set if the lease has expired: the lessor that found this. `Stale` if another one has taken over since.
        lessor: Option<LessorId>,
        /// The keys that a shard deletes. Filled in when the shard prepares the transaction, so that they are locked
        /// until it ends; empty in all other cases.
        keys: Vec<Bytes>,
    },
    /// At the home: the lessor of a new leader takes over. Leases that an earlier one found expired stay, because the
    /// new one gives each its whole time again.
    TakeOver {
        /// The new lessor. `Stale` if a later one has taken over already.
        lessor: LessorId,
    },
}

/// A leader's time as the lessor of a keyspace: its term in the home's Raft group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct LessorId(pub u64);

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// Read.
    Range(Range),
    /// Write.
    Put(Put),
    /// Remove.
    Delete(Delete),
    /// Nested transaction.
    Txn(Txn),
    /// Leases.
    Lease(LeaseOp),
}

/// A command that is replicated through the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Write one key.
    Put(Put),
    /// Remove keys.
    Delete(Delete),
    /// A transaction with at least one write.
    Txn(Txn),
    /// Forget history before this revision.
    Compact(Revision),
    /// A command about the shard itself.
    Shard(ShardCommand),
}

/// A command about the shard as a whole, or about its part in cross-shard transactions. None of these takes a revision
/// from the sequencer.
///
/// What changes the shard as a whole (`Assign`, `Split`, `Seal`, `Merge`) is refused with `Locked` while a cross-shard
/// transaction is prepared here, because it must finish on the shard that it was planned for. `Drain` keeps new ones
/// from being prepared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardCommand {
    /// Assigns the shard range and the source of revisions, if the shard range's epoch is newer than the present one;
    /// otherwise it only answers with the current revision. `Stale` if an existing key would lie outside of the
    /// shard range, or if the partitioning would change in a shard that was ever split or merged.
    Assign {
        /// The shard range to own.
        shard_range: ShardRange,
        /// Where revisions come from.
        source: RevisionSource,
    },
    /// Moves everything at and after a partition key into a new group. `Stale` unless the present epoch is `epoch`;
    /// both groups have the next epoch afterwards. Repeating it is Ok.
    Split {
        /// The epoch that the split was planned for.
        epoch: u64,
        /// A partition key inside the shard range; for hashed keys, the first one of a slot.
        at: Bytes,
        /// The new group.
        child: GroupId,
    },
    /// From this entry on clients are refused; the answer gives the entry's log position. `Locked` while the shard
    /// keeps decisions about cross-shard transactions, because the shard that takes over does not receive them. A
    /// sealed shard records no new decision to commit, so a coordinator that is gone counts as a decision to abort.
    Seal {
        /// The operation that seals it; only this operation can unseal it.
        operation: u64,
    },
    /// From this entry on no cross-shard transaction is prepared: `Prepare` is refused with `Sealed`, and prepared
    /// transactions run to their end. Everything else continues. `Split`, `Merge` and an `Assign` with a newer epoch
    /// end it. `Stale` if another operation drains the shard.
    Drain {
        /// The operation that drains it.
        operation: u64,
    },
    /// Ends the operation's `Drain`, if it is in force.
    Undrain {
        /// The operation.
        operation: u64,
    },
    /// Ends the operation's `Seal` and `Drain`. Ok if the shard is not sealed, `Stale` if another operation sealed it.
    Unseal {
        /// The operation.
        operation: u64,
    },
    /// Merges the state of the sealed right neighbour into this shard. Repeating it is Ok. After proposing it, never
    /// propose `Unseal` for the same operation: a member that lags behind would still merge the neighbour after others
    /// have unsealed it.
    Merge {
        /// The operation that sealed the neighbour.
        operation: u64,
        /// The neighbour.
        from: GroupId,
        /// The position of the neighbour's `Seal`. Every member must have applied the neighbour's log up to there.
        position: LogPosition,
        /// The union of both shard ranges, with an epoch newer than either's.
        shard_range: ShardRange,
    },
    /// At every participant: evaluates this shard's part of a cross-shard transaction, and locks its keys.
    Prepare {
        /// The transaction.
        txn: TxnId,
        /// The group that keeps its decision.
        coordinator: GroupId,
        /// The part of it that concerns this shard's keys.
        part: Txn,
    },
    /// At the coordinator: records the outcome of a transaction. The first decision stands.
    Decide {
        /// The transaction.
        txn: TxnId,
        /// The proposed outcome.
        decision: Decision,
    },
    /// At every participant: carries out the decision and releases the locks. Ok if the transaction is not prepared
    /// here any more.
    Finish {
        /// The transaction.
        txn: TxnId,
        /// The outcome.
        decision: Decision,
    },
    /// At the coordinator: deletes the decision, because every participant has finished.
    Forget {
        /// The transaction.
        txn: TxnId,
    },
    /// Loads keys with their revisions, versions and leases. The first one, which may be empty, begins the load: from then
    /// on the shard refuses clients with `Loading`, and shards that are split off it do so too. `NotLoading` if the shard
    /// is not being loaded and has, or had, any key or a lessor, or was loaded before: a late repetition must not close a
    /// keyspace that serves. `WrongShard` if it does not own all keys: nothing is loaded then. `LeaseNotFound` if a key has
    /// a lease that the shard does not know: during a load, [`LeaseOp::Attach`] is accepted without a revision.
    ///
    /// Of each key the newest change counts, whatever the order of the commands. So repeating one is Ok.
    Load {
        /// What to load. Only the home of the leases gets any.
        batch: LoadBatch,
    },
    /// Ends the load: the shard serves clients. Repeating it is Ok. A shard that was not being loaded goes ahead to this
    /// revision, if it is at an older one: after a lost quorum.
    Loaded {
        /// The shard's revision from now on. `Stale` if it has a key with a newer one, or was at a newer one itself.
        revision: Revision,
        /// History begins here, as after a compaction: the revision at which all keys were read. At most `revision`.
        compacted: Revision,
    },
    /// Keeps history that clients compact. For them it is gone all the same; ranges and watches that ask for retained
    /// history still find it. What is older is deleted. `Sealed` if the shard is sealed.
    Retain {
        /// Its oldest revision. It never goes back, because what is older may be deleted already. `None`: history is
        /// deleted as soon as clients have compacted it.
        from: Option<Revision>,
    },
}

/// Answer to a `Range`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeResult {
    /// The keys.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit, or that on bytes, left keys out.
    pub more: bool,
    /// Keys in the range, regardless of limit and filters. 0 if the range limits bytes.
    pub count: i64,
}

/// Answer to a command or to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpResult {
    /// Of a range.
    Range(RangeResult),
    /// Of a put: the previous key, if asked for and present.
    Put {
        /// The key before.
        prev: Option<KeyValue>,
    },
    /// Of a delete.
    Delete {
        /// Number of deleted keys.
        deleted: i64,
        /// The deleted keys, if asked for.
        prev: Vec<KeyValue>,
    },
    /// Of a transaction.
    Txn {
        /// Which branch ran.
        succeeded: bool,
        /// Its results, each with the revision of its header.
        results: Vec<(Revision, OpResult)>,
    },
    /// Of a compaction.
    Compact,
    /// Of an operation on leases.
    Lease {
        /// Keys that were deleted with a lease.
        deleted: i64,
    },
    /// Of a command about the shard.
    Shard(ShardResult),
}

impl OpResult {
    /// Bytes of its keys and values: about the size of the encoded answer.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let of = |kv: &KeyValue| kv.key.len() + kv.value.len();
        match self {
            Self::Range(found) => found.kvs.iter().map(of).sum(),
            Self::Put { prev } => prev.as_ref().map_or(0, of),
            Self::Delete { prev, .. } => prev.iter().map(of).sum(),
            Self::Txn { results, .. } => results.iter().map(|(_, result)| result.bytes()).sum(),
            Self::Shard(ShardResult::Finished(Some(result))) => result.bytes(),
            Self::Compact | Self::Lease { .. } | Self::Shard(_) => 0,
        }
    }

    /// The number of keys that it shows.
    #[must_use]
    pub fn key_count(&self) -> usize {
        match self {
            Self::Range(found) => found.kvs.len(),
            Self::Put { prev } => usize::from(prev.is_some()),
            Self::Delete { prev, .. } => prev.len(),
            Self::Txn { results, .. } => results.iter().map(|(_, result)| result.key_count()).sum(),
            Self::Shard(ShardResult::Finished(Some(result))) => result.key_count(),
            Self::Compact | Self::Lease { .. } | Self::Shard(_) => 0,
        }
    }

    /// The same without the keys that it shows: what a state machine has where no client waits for the answer. All members
    /// agree on it.
    #[must_use]
    pub fn without_keys(self) -> Self {
        match self {
            Self::Range(_) => Self::Range(RangeResult::default()),
            Self::Put { .. } => Self::Put { prev: None },
            Self::Delete { deleted, .. } => Self::Delete {
                deleted,
                prev: Vec::new(),
            },
            Self::Txn { succeeded, results } => Self::Txn {
                succeeded,
                results: results
                    .into_iter()
                    .map(|(revision, result)| (revision, result.without_keys()))
                    .collect(),
            },
            Self::Shard(ShardResult::Finished(Some(result))) => {
                Self::Shard(ShardResult::Finished(Some(Box::new(result.without_keys()))))
            }
            other @ (Self::Compact | Self::Lease { .. } | Self::Shard(_)) => other,
        }
    }
}

/// Answer to a [`ShardCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardResult {
    /// Of `Assign`, whether it changed anything or not.
    Assigned {
        /// The current revision.
        current: Revision,
    },
    /// Of `Split`.
    Split,
    /// Of `Seal`.
    Sealed {
        /// An entry that every member must have applied before another shard may take the state over.
        at: LogPosition,
    },
    /// Of `Unseal`.
    Unsealed,
    /// Of `Merge`.
    Merged,
    /// Of `Prepare`: what the coordinator needs to decide. Both lists have an item for each transaction of the part, in
    /// depth-first order: itself, then those nested in its success branch, then those in its failure branch.
    Prepared {
        /// The result of each comparison of the transaction.
        verdicts: Vec<Vec<Verdict>>,
        /// The error that each branch (success, failure) would end with, without regard to nested transactions.
        errors: Vec<[Option<OpError>; 2]>,
    },
    /// Of `Decide`: the decision that stands.
    Decided(Decision),
    /// Of `Finish`: the results of the part; `None` if it was aborted or had finished before.
    Finished(Option<Box<OpResult>>),
    /// Of `Forget`.
    Forgotten,
    /// Of `Drain`.
    Drained,
    /// Of `Undrain`, whether there was anything to end or not.
    Undrained,
    /// Of `Load`.
    Loading,
    /// Of `Loaded`, whether there was a load to end or not.
    Loaded,
    /// Of `Retain`, whether it changed anything or not.
    Retained,
    /// Of a `Loaded` that sets a checkpoint.
    Checkpoint {
        /// The load has all changes up to this revision; 0 before its first checkpoint.
        through: Revision,
    },
}

/// Result of a comparison on one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It holds for every key in the range.
    Holds,
    /// It does not hold for some key.
    Fails,
    /// This shard has no key in the range. If no other shard has one, the comparison is with a missing key and has this
    /// result.
    Empty(bool),
}

impl Verdict {
    /// etcd's result of a comparison, from the verdicts of all shards that its range covers.
    #[must_use]
    pub fn all(shards: impl IntoIterator<Item = Self>) -> bool {
        let (mut met, mut empty) = (false, true);
        for verdict in shards {
            match verdict {
                Self::Fails => return false,
                Self::Holds => met = true,
                Self::Empty(holds) => empty = holds,
            }
        }
        met || empty
    }
}

/// Why a well-formed request fails in the present state. It has changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpError {
    /// The revision has been compacted.
    #[error("required revision has been compacted")]
    Compacted,
    /// The revision does not exist yet.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// `ignore_value` or `ignore_lease` of a missing key.
    #[error("key not found")]
    KeyNotFound,
    /// No such lease; or, from a shard that is not the home of the keyspace's leases, the lease is not attached there.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A lease with this id exists.
    #[error("lease already exists")]
    LeaseExists,
    /// The member is short of disk space or memory, and refuses writes until some is freed.
    #[error("database space exceeded")]
    NoSpace,
    /// Some of the keys belong to another shard: the sender's shard map was stale. Look the route up again.
    #[error("the shard does not own all of these keys; look the route up again")]
    WrongShard,
    /// The shard is being merged into another one. Look the route up again after a while.
    #[error("the shard is being handed over to another one; try again")]
    Sealed,
    /// A cross-shard transaction has locked some of the keys, or the command must wait until none is prepared.
    #[error(
        "transaction {txn} has locked the keys; group {coordinator} keeps its decision; try again when it is finished"
    )]
    Locked {
        /// The transaction.
        txn: TxnId,
        /// The group that keeps its decision.
        coordinator: GroupId,
    },
    /// The command has no revision from the sequencer or one that is too old, or it has one where none is wanted.
    /// Propose it again.
    #[error("the command has no usable revision of the sequencer; propose it again")]
    Unstamped,
    /// The command was made for an earlier state of the shard.
    #[error("the command was made for an earlier state of the shard; look the shard up again")]
    Stale,
    /// The keyspace is being loaded from elsewhere, and serves no clients until that has ended.
    #[error("the keyspace is being loaded and serves no clients yet; try again when it is loaded")]
    Loading,
    /// A load is refused, because the keyspace serves clients or has had keys.
    #[error("the keyspace has had keys or serves clients, so nothing is loaded into it; load into a new one")]
    NotLoading,
    /// The request needs a value of which no replica has an intact copy. A write that only asked to see it has taken effect.
    #[error("the value of revision {revision} is damaged, and no replica has an intact copy")]
    ValueLost {
        /// The revision that wrote it.
        revision: Revision,
        /// Tells its key from the others of that revision: [`key_checksum`].
        key_checksum: u32,
    },
}

/// FNV-1a of a key.
#[must_use]
pub fn key_checksum(key: &[u8]) -> u32 {
    let add = |sum: u32, byte: &u8| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    key.iter().fold(0x811c_9dc5, add)
}
