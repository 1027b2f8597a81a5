//! gRPC code and text of every error, exactly as in etcd.
//!
//! Go clients compare the text alone, Java and Rust clients code and text, so a changed letter breaks clients.
//! Source: etcd 3.6, `api/v3rpc/rpctypes/error.go`.

use crate::keyspace::{AuthError, KeyspaceError};
use crate::services::WATCHES_MAX;
use althing_kv::AccessError;
use althing_kv::ops::OpError;
use tonic::{Code, Status};

/// Why a request is invalid, found before it reaches the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RequestError {
    /// A key is empty.
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    /// An operation of a transaction is empty. (etcd uses the text of a missing key.)
    #[error("etcdserver: key not found")]
    EmptyOp,
    /// `ignore_value` is set together with a value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// `ignore_lease` is set together with a lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// Too many comparisons or operations on one level of a transaction, or over all levels.
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    /// One branch of a transaction would change a key twice at the same revision.
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    /// The sort order or target is unknown.
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    /// The comparison is unknown. (etcd takes such a comparison as true.)
    #[error("etcdserver: invalid compare option")]
    InvalidCompareOption,
    /// Nested transactions exceed the decoder's recursion limit.
    #[error("etcdserver: transactions are nested too deeply; 50 levels are possible")]
    TooDeep,
    /// The request has more bytes than [`crate::server::Limits::max_request_bytes`].
    #[error("etcdserver: request is too large")]
    TooLarge,
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        Self::new(Code::InvalidArgument, error.to_string())
    }
}

/// The name of a refusal's code in Go.
fn code_name(error: &AccessError) -> &'static str {
    match error {
        AccessError::NoUser | AccessError::OldRevision => "InvalidArgument",
        AccessError::InvalidToken => "Unauthenticated",
        AccessError::Denied => "PermissionDenied",
    }
}

/// Why a watch is not created. Clients find the text in the response that says so; the stream goes on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WatchRefusal {
    /// The start revision is negative.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeRevision,
    /// The range contains no key.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The client has chosen an id that another watch of the stream has.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// The client may not read the keys. etcd writes this status as gRPC for Go prints it.
    #[error("rpc error: code = {code} desc = {0}", code = code_name(.0))]
    Access(AccessError),
    /// The stream has as many watches as it may have. etcd has no such limit, and so no text for it.
    #[error("etcdserver: a stream has at most {WATCHES_MAX} watches; open another stream for more")]
    TooManyWatches,
    /// The keyspace is at a limit.
    #[error("etcdserver: too many requests")]
    TooManyRequests,
}

/// The gRPC status of a keyspace error.
#[must_use]
pub fn status_of(error: &KeyspaceError) -> Status {
    let (code, text) = match error {
        KeyspaceError::Op(op) => match op {
            OpError::Compacted => (
                Code::OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            OpError::FutureRevision => (
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            OpError::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
            OpError::LeaseNotFound => (Code::NotFound, "etcdserver: requested lease not found"),
            OpError::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
            OpError::NoSpace => (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            // The node's routing retries these. A client that still gets one may retry too: nothing was executed.
            OpError::WrongShard | OpError::Sealed | OpError::Locked { .. } | OpError::Unstamped | OpError::Stale => {
                (Code::Unavailable, "etcdserver: the shard is moving, try again")
            }
            OpError::ValueLost { .. } => return Status::data_loss(format!("etcdserver: {op}")),
            // etcd has no such state, and so no text for it.
            OpError::Loading | OpError::NotLoading => (
                Code::Unavailable,
                "etcdserver: the keyspace is being loaded, or is the standby of another site; try again when it serves",
            ),
        },
        KeyspaceError::Access(error) => return access_refused(*error),
        KeyspaceError::NoLeader => (Code::Unavailable, "etcdserver: no leader"),
        KeyspaceError::LeaderChanged => (Code::Unavailable, "etcdserver: leader changed"),
        KeyspaceError::Timeout => (Code::Unavailable, "etcdserver: request timed out"),
        KeyspaceError::TooManyRequests => (Code::ResourceExhausted, "etcdserver: too many requests"),
        // etcd has no such limit, and so no text for it.
        KeyspaceError::TooManyShards { .. } => return Status::invalid_argument(format!("etcdserver: {error}")),
        KeyspaceError::MemoryLimit { .. } | KeyspaceError::BeyondGrant { .. } => {
            return Status::resource_exhausted(format!("etcdserver: {error}"));
        }
        KeyspaceError::TooLarge => (Code::InvalidArgument, "etcdserver: request is too large"),
        KeyspaceError::Stopped => (Code::Unavailable, "etcdserver: server stopped"),
        KeyspaceError::Learner => (Code::FailedPrecondition, "etcdserver: rpc not supported for learner"),
        KeyspaceError::NotLeader => (Code::FailedPrecondition, "etcdserver: not leader"),
        KeyspaceError::BadTransferee => (Code::FailedPrecondition, "etcdserver: bad leader transferee"),
    };
    Status::new(code, text)
}

/// The status of a request that the client may not make.
pub(crate) fn access_refused(error: AccessError) -> Status {
    let code = match error {
        AccessError::NoUser | AccessError::OldRevision => Code::InvalidArgument,
        AccessError::InvalidToken => Code::Unauthenticated,
        AccessError::Denied => Code::PermissionDenied,
    };
    Status::new(code, error.to_string())
}

/// The status of a change of users that etcd refuses.
pub(crate) fn auth_refused(error: AuthError) -> Status {
    let code = match error {
        AuthError::NoRootUser
        | AuthError::NoRootRole
        | AuthError::UserExists
        | AuthError::UserNotFound
        | AuthError::RoleExists
        | AuthError::RoleNotFound
        | AuthError::RoleNotGranted
        | AuthError::PermissionNotGranted => Code::FailedPrecondition,
        AuthError::UserEmpty | AuthError::RoleEmpty | AuthError::Invalid => Code::InvalidArgument,
        AuthError::TooMany => Code::ResourceExhausted,
    };
    Status::new(code, error.to_string())
}

/// The status of a lease that would live longer than etcd allows.
pub(crate) fn ttl_too_large() -> Status {
    Status::out_of_range("etcdserver: too large lease TTL")
}

/// The status of a request whose own deadline (`grpc-timeout`) has passed. The server's time limit is
/// [`KeyspaceError::Timeout`] instead.
pub(crate) fn deadline_passed() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// The status of a message that is too large to decode, in the words of gRPC for Go, which etcd uses.
pub(crate) fn message_too_large(bytes: usize, max: usize) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({bytes} vs. {max})"))
}

/// The status of an RPC that exists but is not supported. `instead` says what to do.
pub(crate) fn unsupported(rpc: &str, instead: &str) -> Status {
    Status::new(
        Code::Unimplemented,
        format!("etcdserver: {rpc} is not supported by this Althing release; {instead}"),
    )
}

/// The status for a result of the wrong kind, which is a bug in the keyspace's implementation.
pub(crate) fn mismatched(rpc: &str) -> Status {
    Status::new(
        Code::Internal,
        format!("etcdserver: {rpc} was answered with another operation's result; please report this"),
    )
}
