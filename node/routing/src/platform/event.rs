//! What the request layer tells its platform.

use crate::shard_map::ShardMapError;
use althing_raft::entry::ConfigState;
use althing_raft::ids::GroupId;
use althing_shard::meta::MetaState;
use althing_shard::scheduler::Plan;
use althing_store::StoreError;
use althing_store::ops::{OpError, Revision};

/// Something that an implementation counts, traces or checks.
#[derive(Debug)]
pub enum PlatformEvent<'a> {
    /// A shard refused an attempt.
    Refused(OpError),
    /// A request joined the queue of a shard whose keys are locked.
    Queued,
    /// A cross-shard transaction begins.
    CrossShardWrite,
    /// A read at one revision begins on several shards.
    CrossShardRead,
    /// A read of one shard among several waits until a replica of this member can answer it.
    SettledRead,
    /// The locks of a transaction without a coordinator are being released.
    Recovery,
    /// A keyspace's history is being compacted up to a revision, without a client's request.
    Compacting(Revision),
    /// A state machine could not read its rows.
    StoreFailed(&'a StoreError),
    /// The shard map could not be read.
    MapFailed(&'a ShardMapError),
    /// The scheduler begins a round with this map. `None`: another member runs the scheduler.
    Scheduling(Option<&'a MetaState>),
    /// The scheduler has made a plan for this map.
    Planned(&'a Plan, &'a MetaState),
    /// A step of the scheduler has ended: its reason, and why it is not done if it is not.
    Stepped(&'a str, Option<&'a str>),
    /// This member starts an empty replica of a group that exists elsewhere.
    Opened(GroupId),
    /// A group is being created whose only voter is this member. It exists as soon as the write that follows is durable.
    Created(GroupId),
    /// This member starts a replica that a split has created, with this configuration.
    SplitOff(GroupId, &'a ConfigState),
    /// The log of a replica that is being closed is empty.
    Closed {
        /// Its group.
        group: GroupId,
        /// Whether the shard map has done with the group.
        for_good: bool,
    },
    /// So many cross-shard transactions were committed together.
    Batched(usize),
    /// A request waits to be forwarded together with others.
    Forwarded,
}
