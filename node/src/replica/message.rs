//! Messages between the threads that run this node's replicas: event loop, log writer and apply thread. Each thread has one mailbox.

use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId};
use althing_raft::io::StoredAppend;
use althing_shard::multi_raft::GroupView;
use althing_shard::multi_raft::Participation;
use althing_shard::{Event, GroupStart, Item, WriteToken};
use althing_wal::GroupWrite;
use std::collections::BTreeSet;
use std::time::Instant;
use tokio::sync::oneshot;

/// A message to the event loop.
pub(crate) enum Job {
    /// Something happened.
    Event(Event),
    /// Reads wait: ask for a read index for all that have gathered.
    Reads,
    /// Another loop has found that the volume has lost entries.
    LostEntries,
    /// Campaign among the survivors of a lost quorum.
    CampaignAmong(GroupId, BTreeSet<MemberId>),
    Participation(GroupId, Participation),
    /// The member stops.
    Leave,
    /// Start a group.
    Start(Box<GroupStart>),
    /// Say how the groups are.
    Views(oneshot::Sender<Vec<(GroupId, GroupView)>>),
}

/// A message to the log writer.
pub(crate) enum WalJob {
    /// Append and sync, then tell the event loop.
    Write {
        /// The event loop's name for it.
        token: WriteToken,
        /// What to append.
        writes: Vec<GroupWrite>,
    },
    /// The same for a caller outside of the event loop.
    WriteFor {
        /// What to append.
        writes: Vec<GroupWrite>,
        /// Told when it is durable.
        done: oneshot::Sender<()>,
    },
    /// Forget entries up to here.
    Compact {
        group: GroupId,
        /// The last to go.
        up_to: LogPosition,
        /// Those behind this one can still be read.
        keep_after: Index,
    },
    /// Find the entries of an append, and have them read and sent.
    Send(StoredAppend),
    /// Forget groups that will never be here again, with their terms and votes.
    Forget(Vec<GroupId>),
    /// Rid the files of all entries that are no longer live, and say when that is done.
    Erase(oneshot::Sender<()>),
}

/// A message to the apply thread, which handles them in order.
pub(crate) enum ApplyJob {
    /// Apply committed entries.
    Items {
        group: GroupId,
        items: Vec<Item>,
        /// When they were committed.
        committed: Instant,
    },
    /// The event loop has applied something that the engine does not have yet.
    Behind,
    /// Something about a snapshot.
    Snapshot(SnapshotJob),
    /// The group has left this node: nothing of it comes any more, and its state goes.
    Retire {
        group: GroupId,
        /// Told when it is gone.
        reply: oneshot::Sender<()>,
    },
}

/// What becomes of a complete snapshot from a peer.
pub(crate) enum SnapshotJob {
    /// Make the import that covers this the state.
    Install {
        group: GroupId,
        /// What it covers.
        meta: SnapshotMeta,
    },
    /// Drop the import that covers this.
    Discard {
        group: GroupId,
        /// What it covers.
        meta: SnapshotMeta,
    },
}
