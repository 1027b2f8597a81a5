//! What the request layer needs of its surroundings. The node implements these traits with tokio and sockets, the
//! simulator with its own executor and simulated time.
//!
//! No trait asks for `Send`: the node's futures are, the simulator's are not. No generic code here needs it. The
//! compiler checks it where the node spawns or boxes a future with concrete types, so an error about `Send` appears
//! there.

mod event;
mod replicas;

pub use event::PlatformEvent;
pub use replicas::{ChangesAnswer, GroupRequest, HashAnswer, Lifecycle, ReplicaError, Replicas, Store, TxnAnswer};

use crate::health::MemberVitals;
use crate::keyspace::COMMAND_BYTES_MAX;
use crate::rpc::message::{ShardMessageError, ShardRequest, ShardResponse};
use crate::task::Task;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::load::MemberCapacity;
use althing_shard::multi_raft::Participation;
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
