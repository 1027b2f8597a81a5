//! What the request layer and the scheduler need of this member's replicas.

use crate::health::MemberHealth;
use crate::keyspace::lock_queues::LockQueues;
use crate::limits::tenants::Tenants;
use crate::limits::tenants::memory::MemoryGrant;
use crate::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use crate::rpc::replica_command::ViewDto;
use crate::watch::Feeds;
use althing_raft::entry::{ConfigStep, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Now};
use althing_raft::io::{RequestId, Role, SoftState, Start, Witness};
use althing_raft::roster::{Footprint, ReadSpec};
use althing_shard::multi_raft::GroupView;
use althing_shard::{Done, Event, Refusal};
use althing_store::ops::{OpError, OpResult, Range, Revision, Txn};
use althing_store::{
    ChangeQuery, Changes, ChangesEnd, CommandResult, HashQuery, HistoryHash, KeyspaceError, Locks, Mvcc, RangeAnswer,
    StateStore, StoreError,
};
use althing_wal::GroupWrite;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Why a replica of this member did not do what it was asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The Raft group refused.
    #[error(transparent)]
    Refused(Refusal),
    /// The node is going down.
    #[error("the node is going down")]
    Stopped,
}

/// A request about a Raft group, which the event loop answers itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GroupRequest {
    /// Wait until every revision that the sequencer gave to the group before now is applied here, or never will be.
    Resolve {
        /// The member that asks.
        witness: Witness,
    },
    /// Confirm that this member leads. Does not wait for the state machine.
    Confirm,
    /// Change the configuration.
    Configure {
        /// The change.
        step: ConfigStep,
        /// For the state machine: a member's name and addresses.
        context: Bytes,
        /// Index of the configuration that it is meant for.
        expected: Index,
    },
    /// Transfer leadership.
    Transfer {
        /// The new leader; `None`: the voter that has most of the log, of those that answer.
        to: Option<MemberId>,
    },
    /// Answer reads in another way.
    SetReads {
        /// How.
        spec: ReadSpec,
    },
}

impl GroupRequest {
    /// The event that asks for it.
    #[must_use]
    pub fn event(self, group: GroupId, request: RequestId, deadline: Now) -> Event {
        match self {
            Self::Resolve { witness } => Event::Resolve {
                request,
                group,
                witness,
                deadline,
            },
            Self::Confirm => Event::Confirm {
                request,
                group,
                deadline,
            },
            Self::Configure {
                step,
                context,
                expected,
            } => Event::Configure {
                request,
                group,
                step,
                context,
                expected: Some(expected),
                deadline,
            },
            Self::Transfer { to } => Event::Transfer {
                request,
                group,
                to,
                deadline,
            },
            Self::SetReads { spec } => Event::SetReads {
                request,
                group,
                spec,
                deadline,
            },
        }
    }
}

/// The state machine of a replica.
pub type Store<P> = Mvcc<<P as Replicas>::Engine>;

/// What a state machine answers to a transaction that only reads.
pub type TxnAnswer = Result<(Revision, OpResult), OpError>;

/// What a state machine has of its history, or why it does not say it.
pub type ChangesAnswer = Result<Changes, ChangesEnd>;

/// The hash of a state machine's history.
pub type HashAnswer = Result<HistoryHash, OpError>;

/// This member's replicas. The implementation limits the time of every request.
pub trait Replicas: Sized {
    /// Where state machines keep their rows.
    type Engine: StateStore;

    /// This member.
    fn me(&self) -> MemberId;

    /// Whether this member belongs to a cluster.
    fn has_cluster(&self) -> bool;

    /// When a request that comes now has taken too long.
    fn deadline(&self) -> Now;

    /// Role, leader, term and configuration of a group, as the event loop last reported them.
    fn soft(&self, group: GroupId) -> Option<SoftState>;

    /// The same for all groups.
    fn softs(&self) -> BTreeMap<GroupId, SoftState>;

    /// The groups that this member leads, in order.
    fn led_groups(&self) -> Vec<GroupId> {
        let led = self.softs().into_iter().filter(|(_, soft)| soft.role == Role::Leader);
        led.map(|(group, _)| group).collect()
    }

    /// The groups whose leader it does not know.
    fn leaderless_groups(&self) -> Vec<GroupId> {
        let unled = self.softs().into_iter().filter(|(_, soft)| soft.leader.is_none());
        unled.map(|(group, _)| group).collect()
    }

    /// What its [`crate::health::HealthMonitor`] has found. `None`: it never steps back.
    fn health(&self) -> Option<&MemberHealth> {
        None
    }

    /// See [`crate::replicas::group_status::GroupStatus::member_removals`].
    fn member_removals(&self) -> u64 {
        0
    }

    /// Whether this member was removed from its cluster. Its shard map no longer changes, so a retry would be in vain.
    fn has_left(&self) -> bool {
        false
    }

    /// This member, for a request to a group's leader: the request may prove that this leader still leads.
    fn witness(&self, group: GroupId) -> Witness {
        // Without a leader it proves nothing. A member that has lost entries follows none any more, and may have lost
        // its vote in a later term too.
        let follows = self.soft(group).filter(|soft| soft.leader.is_some());
        Witness {
            member: self.me(),
            term: follows.map(|soft| soft.term).unwrap_or_default(),
        }
    }

    /// Whether this member votes in a group, and so has everything that it takes to answer for it.
    fn is_voter(&self, group: GroupId) -> bool;

    /// The state machine of a group; `None` if it has no replica here.
    fn store(&self, group: GroupId) -> Option<Arc<Store<Self>>>;

    /// Whether that state machine must answer nothing: it is damaged, or waits for a snapshot ([`crate::replicas::rebuild`]).
    fn lacks_state(&self, _group: GroupId) -> bool {
        false
    }

    /// The requests that wait for locks. The implementation calls [`LockQueues::changed`] after each command that may
    /// have changed locks.
    fn locks(&self) -> &LockQueues;

    /// The shards whose changes are waited for. The implementation calls [`Feeds::applied`] after each applied batch,
    /// after each installed snapshot, for a shard that another one has taken over, and when a replica is gone.
    fn feeds(&self) -> &Feeds;

    /// The keyspaces that share this member.
    fn tenants(&self) -> &Tenants;

    /// Replicates a command and applies it here.
    fn propose(&self, group: GroupId, command: Bytes) -> impl Future<Output = Result<CommandResult, ReplicaError>>;

    /// Waits until the state machine has everything of these keys that was committed when this was called.
    fn catch_up(&self, group: GroupId, footprint: Footprint) -> impl Future<Output = Result<(), ReplicaError>>;

    /// Has the event loop do something with a group.
    fn ask(&self, group: GroupId, request: GroupRequest) -> impl Future<Output = Result<Done, ReplicaError>>;

    /// Tells the event loop that something happened, or what it is to do.
    fn tell(&self, event: Event);

    /// Reads a range where it may take a while.
    fn range(
        &self,
        store: Arc<Store<Self>>,
        range: Range,
        locks: Locks,
    ) -> impl Future<Output = Result<Result<RangeAnswer, StoreError>, KeyspaceError>>;

    /// Runs a transaction that only reads, where it may take a while. Beyond another member's grant, it reads nothing.
    fn read_txn(
        &self,
        store: Arc<Store<Self>>,
        txn: Txn,
        locks: Locks,
        grant: Option<MemoryGrant>,
    ) -> impl Future<Output = Result<Result<TxnAnswer, StoreError>, KeyspaceError>>;

    /// Reads history where it may take a while.
    fn changes(
        &self,
        store: Arc<Store<Self>>,
        query: ChangeQuery,
    ) -> impl Future<Output = Result<Result<ChangesAnswer, StoreError>, KeyspaceError>>;

    /// Does other work on a state machine where it may take a while.
    fn read_with<T: Send + 'static>(
        &self,
        store: Arc<Store<Self>>,
        read: impl FnOnce(&Store<Self>) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, KeyspaceError>> {
        async move { Ok(read(&store)) }
    }

    /// As `changes`, by [`Mvcc::changes_within`]. A platform without a memory limit need not heed the bound.
    fn changes_within(
        &self,
        store: Arc<Store<Self>>,
        query: ChangeQuery,
        _revision_bytes_max: usize,
    ) -> impl Future<Output = Result<Result<ChangesAnswer, StoreError>, KeyspaceError>> {
        self.changes(store, query)
    }

    /// Hashes history where it may take long.
    fn hash(
        &self,
        store: Arc<Store<Self>>,
        query: HashQuery,
    ) -> impl Future<Output = Result<Result<HashAnswer, StoreError>, KeyspaceError>>;
}

/// What the scheduler needs of a member: reports, and the single steps by which replicas come and go. Their order is in
/// [`crate::replicas::lifecycle`].
pub trait Lifecycle: Replicas {
    /// The member's name, addresses and labels, without its groups.
    fn about(&self) -> ViewDto;

    /// How the Raft groups are, from the event loop itself; empty if the node is going down.
    fn views(&self) -> impl Future<Output = Vec<(GroupId, GroupView)>>;

    /// What is remembered of replicas that come and go. The implementation tells it what the event loop lets go
    /// ([`ReplicaRegister::left`]).
    fn register(&self) -> &ReplicaRegister;

    /// Up to where a group's state is durable, as far as this process made it so.
    fn durable(&self, group: GroupId) -> LogPosition;

    /// Takes note that a group's state is durable up to here.
    fn set_durable(&self, group: GroupId, position: LogPosition);

    /// Makes a group's state durable, and what other groups have taken over from it. Returns what it covers.
    fn checkpoint(&self, group: GroupId) -> impl Future<Output = Result<SnapshotMeta, LifecycleError>>;

    /// Does something that may take long, while other tasks go on.
    fn blocking<T>(&self, work: impl FnOnce() -> T) -> T;

    /// Writes to the log, and waits until it is durable.
    fn write_log(&self, write: GroupWrite) -> impl Future<Output = Result<(), LifecycleError>>;

    /// Opens the empty state machine of a group that has no replica here.
    ///
    /// # Errors
    /// If the engine fails or the node goes down.
    fn open_state(&self, group: GroupId) -> Result<Arc<Store<Self>>, LifecycleError>;

    /// Starts a replica: from now on it is found here, and takes part in its group. The implementation gives the start
    /// a random number ([`ReplicaRegister::started`]) before the event loop has the replica.
    ///
    /// # Errors
    /// If no random number can be had.
    fn start_replica(&self, group: GroupId, store: Arc<Store<Self>>, start: Start) -> Result<(), LifecycleError>;

    /// Deletes the state of a replica that the event loop has let go, after everything that it still has to apply.
    fn clear_state(&self, group: GroupId) -> impl Future<Output = Result<(), LifecycleError>>;

    /// Has the log forget closed replicas with their terms and votes.
    fn forget_votes(&self, groups: Vec<GroupId>);
}
