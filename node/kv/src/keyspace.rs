//! Why a keyspace did not execute a request.
//!
//! The error is defined here because two crates that do not use each other share it: the one that routes requests, and
//! the one that renders etcd's error texts.

use crate::ops::OpError;

/// Why a client may not do what it asks for. The texts are etcd's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AccessError {
    /// The client has not logged in.
    #[error("etcdserver: user name is empty")]
    NoUser,
    /// The client's token is unknown or has expired, or its user has another password now.
    #[error("etcdserver: invalid auth token")]
    InvalidToken,
    /// The permissions changed while the request was under way.
    #[error("etcdserver: revision of auth store is old")]
    OldRevision,
    /// The user may not do this.
    #[error("etcdserver: permission denied")]
    Denied,
}

/// Why the keyspace did not execute a request.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyspaceError {
    /// The state machine refused the operation.
    #[error(transparent)]
    Op(#[from] OpError),
    /// The client may not do this.
    #[error(transparent)]
    Access(#[from] AccessError),
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The leader changed during the request; a write may have taken effect.
    #[error("leader changed")]
    LeaderChanged,
    /// No answer in time; a write may have taken effect.
    #[error("request timed out")]
    Timeout,
    /// A queue is full, or too many bytes are not committed yet.
    #[error("too many requests")]
    TooManyRequests,
    /// The command exceeds the size limit.
    #[error("request is too large")]
    TooLarge,
    /// The request touches too many shards.
    #[error(
        "the request touches {shards} shards, and at most {max} can be touched at once; use several requests with narrower ranges"
    )]
    TooManyShards {
        /// Number of shards touched.
        shards: usize,
        /// The limit.
        max: usize,
    },
    /// The member has not joined a cluster, is not part of the group, or is shutting down.
    #[error("server stopped")]
    Stopped,
    /// This member is a learner; only serializable reads work here.
    #[error("rpc not supported for learner")]
    Learner,
    /// A maintenance call that only the leader can execute.
    #[error("not leader")]
    NotLeader,
    /// The new leader is unknown or not a voter.
    #[error("bad leader transferee")]
    BadTransferee,
    /// The response does not fit into what the member's memory limit leaves for it. Nothing was done.
    #[error("the response needs {needed_mib} MiB, and the member's memory limit leaves {budget_mib} MiB for responses; {}",
if needed_mib > budget_mib { "ask for fewer keys at a time" } else { "others use them now, try again" })]
    MemoryLimit {
        /// What the response needs.
        needed_mib: u32,
        /// The most that it could get.
        budget_mib: u32,
    },
    /// Between members: the one that asks has reserved less for the response. Nothing was done.
    #[error("the response needs {bytes} bytes, which is more than was granted")]
    BeyondGrant {
        /// What the response needs.
        bytes: u64,
    },
}
