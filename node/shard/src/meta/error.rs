//! Errors of requests to change the shard map, and of reading it.

use crate::map::{KeyspaceId, OperationId};
use althing_raft::ids::MemberId;

/// Why a request was refused or the map cannot be read. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MetaError {
    /// A row cannot be decoded.
    #[error("row {key} of the meta group is unreadable: {what}; start the version that wrote it, or restore the row")]
    Row {
        /// Its key, printable.
        key: String,
        /// What is wrong.
        what: String,
    },
    /// A row was written by a newer version.
    #[error("row {key} of the meta group has format {found}, this version knows up to {known}; start a newer version")]
    Format {
        /// Its key, printable.
        key: String,
        /// Its format.
        found: u32,
        /// The newest one that can be read.
        known: u32,
    },
    /// Rows contradict each other.
    #[error("the meta group's rows contradict each other: {what}")]
    Contradiction {
        /// The contradiction.
        what: String,
    },
    /// There is a map already.
    #[error("the shard map exists already (version {version})")]
    Exists {
        /// Its version.
        version: u64,
    },
    /// No keyspace of that name.
    #[error("there is no keyspace {name:?}")]
    NoKeyspace {
        /// The name.
        name: String,
    },
    /// No such member.
    #[error("member {member} is not known to the shard map")]
    NoMember {
        /// The id.
        member: MemberId,
    },
    /// No such operation: it may have ended.
    #[error("there is no operation {operation}; it may have ended")]
    NoOperation {
        /// The id.
        operation: OperationId,
    },
    /// The operation can no longer be cancelled, or there is nothing to go back to.
    #[error("operation {operation} cannot be cancelled any more: {why}")]
    TooLate {
        /// The id.
        operation: OperationId,
        /// Why not.
        why: &'static str,
    },
    /// A field has a value that is not allowed.
    #[error("{field}: {what}")]
    Invalid {
        /// Name of the field.
        field: &'static str,
        /// What is wrong, and what is allowed.
        what: String,
    },
    /// Another keyspace has this value already.
    #[error("{what} belongs to keyspace {other:?} already")]
    Taken {
        /// The value.
        what: String,
        /// Name of that keyspace.
        other: String,
    },
    /// The keyspace cannot be frozen now.
    #[error("keyspace {name:?} cannot be frozen now: {why}")]
    NotFreezable {
        /// Its name.
        name: String,
        /// Why not.
        why: &'static str,
    },
    /// The keyspace is being dropped.
    #[error("keyspace {name:?} ({keyspace}) is being dropped; wait until it is gone")]
    Dropping {
        /// Its name.
        name: String,
        /// Its id.
        keyspace: KeyspaceId,
    },
}
