//! Requests over several shards: writes by two-phase commit over Raft, reads at one revision.
//!
//! Contract: a write takes effect on all of its shards at one revision, or on none, whatever crashes. A read sees all
//! of a write or nothing of it. Revisions agree with real time: a request that ended before another one began has the
//! smaller revision. Clocks play no part.
//!
//! A write ([`Transaction`]): every shard evaluates its part, locks the part's keys and reports what it found
//! (`Prepare`). When all have, the sequencer gives a revision, which is newer than everything that any of them had. The
//! coordinator, which is the participant with the smallest id, records the outcome (`Decide`): at this moment the
//! transaction happens. Then every shard applies its part at that revision and unlocks the keys (`Finish`).
//!
//! A transaction that meets a lock gives up its own locks and begins again. From then on it asks one shard after
//! another, and waits in the queue of each ([`LockQueue`] says why this cannot deadlock).
//!
//! If the member that runs a transaction dies, the locks stay. The leader of a shard that has them then runs a
//! [`Recovery`]: it asks the coordinator to abort the transaction, and follows the coordinator's answer. A decision
//! never changes. It stays true with late messages because of three rules:
//!
//! * A shard is asked once to prepare a transaction. A commit is proposed only after every shard has answered, so no
//!   preparation is under way that could lock keys after the transaction's end. If it is not certain that a shard has
//!   prepared, the transaction is given up and another one begins.
//! * A transaction is finished only with the decision that the coordinator has answered. Only the transaction itself
//!   may abort without asking, and only if it has never proposed to commit.
//! * The coordinator forgets a decision when every shard has finished.
//!
//! A read ([`SnapshotRead`]): the sequencer names the newest revision. Then every shard makes sure that each revision
//! that it was given up to there is applied or never will be (`Event::Resolve`), waits for the transactions that have
//! locked keys of the read, and reads at that revision. Transactions that are prepared later get later revisions, so a
//! read waits for the duration of one transaction, however many follow.
//!
//! What it is not: it sends nothing and knows no time. The I/O layer proposes, asks, and reports that a deadline has
//! passed.

mod locks;
mod recovery;
mod retry;
mod snapshot;
mod transaction;

pub use locks::{Holder, LOCK_QUEUE_MAX, LOCK_WAIT_MAX, LockAges, LockQueue, QueuePosition, READ_WAIT_MAX, lock_wait};
pub use recovery::{Cleanup, Recovery};
pub use retry::{AttemptFailure, Next, RetryPolicy};
pub use snapshot::{ReadInput, ReadOutput, SnapshotRead};
pub use transaction::{Input, Order, Output, Transaction};

use crate::route::Mismatch;
use althing_raft::ids::GroupId;
use althing_store::ops::{OpError, Revision, ShardCommand, ShardResult, TxnId};
use std::time::Duration;

/// Age of a lock at which its shard's leader begins to recover the transaction. Most locks last some milliseconds.
pub const RECOVER_AFTER: Duration = Duration::from_secs(1);
/// Interval at which a leader looks for such locks.
pub const LOCKS_LOOK: Duration = Duration::from_millis(250);
/// Interval of the `Tick` inputs, which retry what has failed.
pub const TICK: Duration = Duration::from_millis(100);

/// The outcome of a proposed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// It was applied.
    Did(ShardResult),
    /// It was applied, and the shard refused it: nothing has changed.
    Refused(OpError),
    /// It is not in the shard's log and never will be.
    NotDone,
    /// The outcome is not known. It may have been applied, or be applied later.
    Unknown,
}

/// The kinds of a transaction's commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommandKind {
    /// Evaluate a part and lock its keys.
    Prepare,
    /// Record the outcome at the coordinator.
    Decide,
    /// Apply the outcome and unlock the keys.
    Finish,
    /// Forget the outcome at the coordinator.
    Forget,
}

/// A command for a shard's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Propose {
    /// The shard.
    pub group: GroupId,
    /// Kind of the command, to be returned with its answer.
    pub asked: CommandKind,
    /// Whether it may wait in the shard's [`LockQueue`].
    pub waits: bool,
    /// The command.
    pub command: ShardCommand,
}

/// Why a request over several shards failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// A shard refused it. Nothing happened.
    #[error(transparent)]
    Refused(OpError),
    /// The routes are stale, or a shard is sealed. Nothing happened: read the map again, and plan again.
    #[error("a shard does not own what it was asked for; nothing happened, look the routes up again")]
    Moved,
    /// Another transaction has locked some of the keys. Nothing happened: try again when it is finished, or recover it.
    #[error("transaction {txn} has locked some of the keys; nothing happened, try again")]
    Conflict {
        /// The other transaction.
        txn: TxnId,
        /// The shard that keeps its decision.
        coordinator: GroupId,
        /// The shard that refused the request.
        group: GroupId,
    },
    /// A shard could not be asked, or a recovery has aborted the transaction. Nothing happened: try again.
    #[error("a shard could not be asked in time; nothing happened, try again")]
    NotDone,
    /// The deadline passed. Nothing happened.
    #[error("not all shards answered in time; nothing happened")]
    TimedOut,
    /// The deadline passed, and whether anything happened is not known.
    #[error("not all shards answered in time; whether the transaction happened is not known")]
    Unknown,
    /// It happened, but results are missing: a recovery has finished it on some shard, or the deadline passed.
    #[error("the transaction happened at revision {revision}, but its results are lost")]
    Lost {
        /// The revision at which it happened.
        revision: Revision,
    },
    /// Shards run different versions. Nothing happened, or it happened and the results cannot be merged.
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
}

impl Failure {
    /// The failure of a request because one of its shards refused it.
    fn of(error: OpError, group: GroupId) -> Self {
        match error {
            OpError::Locked { txn, coordinator } => Self::Conflict {
                txn,
                coordinator,
                group,
            },
            OpError::WrongShard | OpError::Sealed | OpError::Stale | OpError::Unstamped => Self::Moved,
            OpError::Compacted
            | OpError::FutureRevision
            | OpError::KeyNotFound
            | OpError::LeaseNotFound
            | OpError::LeaseExists
            | OpError::NoSpace
            | OpError::Loading
            | OpError::NotLoading
            | OpError::ValueLost { .. } => Self::Refused(error),
        }
    }
}
