//! What the request layer needs of its surroundings. The node implements these traits with tokio and sockets, the
//! simulator with its own executor and simulated time.
//!
//! No trait asks for `Send`: the node's futures are, the simulator's are not. No generic code here needs it. The
//! compiler checks it where the node spawns or boxes a future with concrete types, so an error about `Send` appears
//! there.

use crate::health::{MemberHealth, MemberVitals};
use crate::keyspace::COMMAND_BYTES_MAX;
use crate::keyspace::lock_queues::LockQueues;
use crate::limits::tenants::Tenants;
use crate::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use crate::rpc::message::{ShardMessageError, ShardRequest, ShardResponse};
use crate::rpc::replica_command::ViewDto;
use crate::shard_map::ShardMapError;
use crate::task::Task;
use crate::watch::Feeds;
use althing_raft::entry::{ConfigState, ConfigStep, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Now};
use althing_raft::io::{RequestId, Role, SoftState, Start, Witness};
use althing_raft::roster::{Footprint, ReadSpec};
use althing_shard::load::MemberCapacity;
use althing_shard::meta::MetaState;
use althing_shard::multi_raft::GroupView;
use althing_shard::multi_raft::Participation;
use althing_shard::scheduler::Plan;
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
use std::time::Duration;

/// The ids of a trace, and of a span in it.
pub type TraceParent = (u128, u64);

/// Time.
pub trait Env {
    /// The present time of this member's clock, which the Raft cores use too.
    fn now(&self) -> Now;

    /// Waits for so long.
    fn sleep(&self, wait: Duration) -> impl Future<Output = ()>;

    /// Seconds since 1970, for what people read and for [`althing_shard::scheduler::Observed::wall_seconds`].
    fn wall_seconds(&self) -> u64;
}

/// Election timeouts after which a member that says nothing counts as silent.
pub const SILENCE_ELECTION_TIMEOUTS: u32 = 2;

/// Requests to members.
pub trait Rpc {
    /// Sends a request to a member, which may be this one, and waits for its answer. Ends early if the member is silent
    /// ([`SILENCE_ELECTION_TIMEOUTS`]): the caller has other replicas to ask, and a frozen process closes no connection.
    fn call(
        &self,
        member: MemberId,
        request: ShardRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<ShardResponse, CallError>>;

    /// Sends a request to another member without waiting. It may get lost. `false` if it cannot be sent.
    fn notify(&self, _member: MemberId, _request: ShardRequest) -> bool {
        false
    }
}

/// Why a call has no answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError {
    /// The member never got the request.
    #[error("{0}")]
    NotSent(String),
    /// The member may have done what the request asked for, or may do it yet.
    #[error("{0}")]
    Unknown(String),
    /// The member answered, and this build cannot read the answer.
    #[error(transparent)]
    Unreadable(#[from] ShardMessageError),
}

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

    /// Runs a transaction that only reads, where it may take a while.
    fn read_txn(
        &self,
        store: Arc<Store<Self>>,
        txn: Txn,
        locks: Locks,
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

/// Everything together. Clones are handles of the same member.
pub trait Platform: Env + Rpc + Replicas + Lifecycle + Clone + 'static {
    /// Runs a task beside the request that begins it: where nothing else waits for its thread, if it is a long one
    /// ([`Task::is_long`]).
    fn spawn(&self, task: Task<Self>);

    /// `None` unless the request that runs now is traced.
    fn trace_parent(&self) -> Option<TraceParent> {
        None
    }

    /// As [`Self::spawn`], for work that belongs to the trace of a request that does not run now.
    fn spawn_in_trace(&self, task: Task<Self>, _parent: Option<TraceParent>) {
        self.spawn(task);
    }

    /// Whether this member is short of CPU. Its requests then wait for each other, and share messages.
    fn is_busy(&self) -> bool {
        false
    }

    /// How long a task of a busy member waits for a CPU, on average. Without a measurement, some milliseconds are assumed.
    fn cpu_wait(&self) -> Duration {
        Duration::from_millis(4)
    }

    /// Whether this member's volume has no room, not even for deletions. What is committed would wait for some here, and
    /// linearizable reads behind it.
    fn out_of_space(&self) -> bool {
        false
    }

    /// Whether this member's key indexes have filled their memory.
    fn short_of_memory(&self) -> bool {
        false
    }

    /// Bytes of its volume that clients may still fill.
    fn disk_room(&self) -> u64 {
        u64::MAX
    }

    /// How its machine and its state machines are. It must not wait for the disk.
    fn vitals(&self) -> MemberVitals {
        MemberVitals::healthy()
    }

    /// See [`althing_shard::MultiRaft::set_participation`].
    fn set_participation(&self, _group: GroupId, _participation: Participation) {}

    /// This member's room for replicas; `None` if it has no limits.
    fn capacity(&self) -> Option<MemberCapacity> {
        None
    }

    /// Bytes of memory that one deletion may take while this member applies it.
    fn deletion_bytes_max(&self) -> u64 {
        u64::MAX
    }

    /// Bytes of the largest command that this member's log takes. A larger one would stop the member.
    fn command_bytes_max(&self) -> usize {
        COMMAND_BYTES_MAX
    }

    /// Takes note of something.
    fn note(&self, _happened: PlatformEvent<'_>) {}
}
