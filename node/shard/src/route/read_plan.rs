//! Decides which shards a read asks, and at which revision.

use crate::map::RouteTable;
use crate::route::{Parts, Plan, Request, RouteError, Shape, plan};
use althing_raft::ids::GroupId;
use althing_store::Locks;
use althing_store::ops::{KeyRange, Op, Range, RevisionSource, Txn};

/// The consistency that a read needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadConsistency {
    /// It sees everything that was acknowledged before it came. The revision in its header is at or above every one
    /// that any client had seen by then.
    Linearizable,
    /// As `Linearizable`, and at one revision: for a read that has met a lock. It does not wait for later transactions.
    Snapshot,
    /// It sees what one replica has, without help of others.
    Serializable,
}

/// How a read is made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadPlan {
    /// By one shard, through its read gate, or by any of its replicas for `Serializable`. The header has the shard's
    /// revision.
    One(GroupId),
    /// By a replica of one shard in a sequenced keyspace, after the sequencer has named the newest revision, and the
    /// shard's leader what the replica must have applied. The header has that revision, or the shard's if that is newer:
    /// the answer contains everything that was written up to there.
    Latest(GroupId),
    /// Each shard reads its own latest state. The header has the smallest of their revisions, so that a watch from
    /// there on misses nothing.
    Each(Parts),
    /// At one revision of the sequencer: [`crate::txn::SnapshotRead`].
    Snapshot(Parts),
}

/// Decides how to make a read. `own_keys`: whether a shard is configured to answer reads for their own keys only
/// (`Revisions::OfKeys`).
///
/// The source of the keyspace's revisions decides, not the number of its shards. A sequenced shard does not know which
/// revisions exist, and a replica does not know whether it has everything up to one.
///
/// # Errors
/// If it touches too many shards.
///
/// # Panics
/// If the request could write.
pub fn look(
    table: &RouteTable,
    request: Request<'_>,
    consistency: ReadConsistency,
    own_keys: impl FnOnce(GroupId) -> bool,
) -> Result<ReadPlan, RouteError> {
    // Most reads are of one key, and need not be copied into parts.
    if let Request::Range(
        range @ Range {
            keys: KeyRange::Single(key),
            ..
        },
    ) = request
        && (table.source, consistency) == (RevisionSource::Sequenced, ReadConsistency::Linearizable)
        && !range_names_revision(range)
    {
        let group = table.shard_of(key).group;
        return Ok(if own_keys(group) {
            ReadPlan::One(group)
        } else {
            ReadPlan::Latest(group)
        });
    }
    let parts = match plan(table, request)? {
        Plan::One(group) => return Ok(ReadPlan::One(group)),
        Plan::Snapshot(parts) => parts,
        Plan::TwoPhase(_) | Plan::Everywhere(_) => unreachable!("invariant: what writes is no read"),
    };
    if consistency == ReadConsistency::Snapshot || names_revision(parts.whole()) {
        return Ok(ReadPlan::Snapshot(parts));
    }
    // A transaction without operations counts as serializable in etcd. There the header is milliseconds old; a shard's
    // revision is as old as its last write, and the client did not ask for an old answer.
    let asks_nothing = parts.whole().success.is_empty() && parts.whole().failure.is_empty();
    let consistency = if asks_nothing {
        ReadConsistency::Linearizable
    } else {
        consistency
    };
    Ok(match (parts.only(), consistency, parts.shape) {
        (Some(group), ReadConsistency::Serializable, _) => ReadPlan::One(group),
        (Some(group), ReadConsistency::Linearizable, _) if own_keys(group) => ReadPlan::One(group),
        (Some(group), ReadConsistency::Linearizable, Shape::Single) => ReadPlan::Latest(group),
        (None, ReadConsistency::Serializable, Shape::Single) => ReadPlan::Each(parts),
        // All shards must take the same branches of a transaction, which needs one state for all of them.
        (_, ReadConsistency::Linearizable | ReadConsistency::Snapshot | ReadConsistency::Serializable, _) => {
            ReadPlan::Snapshot(parts)
        }
    })
}

/// How a shard's replica treats locks in a serializable read. If the read names a revision, the member believes that
/// the shard numbers its revisions itself. A sequenced shard refuses it, because it does not know which revisions
/// exist.
#[must_use]
pub fn serializable_locks(names_revision: bool) -> Locks {
    if names_revision { Locks::Absent } else { Locks::Ignore }
}

/// Whether a range of a transaction names the revision that it reads at.
#[must_use]
pub fn names_revision(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Range(range) => range_names_revision(range),
        Op::Txn(inner) => names_revision(inner),
        Op::Put(_) | Op::Delete(_) | Op::Lease(_) => false,
    })
}

/// Whether a range names the revision that it reads at.
#[must_use]
pub fn range_names_revision(range: &Range) -> bool {
    range.revision.is_some_and(|revision| revision.0 != 0)
}
