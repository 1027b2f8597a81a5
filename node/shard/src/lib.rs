//! Many Raft groups on one node: the pure layer between their Raft cores and the node's I/O layer.
//!
//! Contract: [`MultiRaft::poll`] takes the time and all events since the last turn, and returns [`Effect`]s: what to
//! write, send, apply and answer. One turn makes one log write for all groups and one list of messages per peer,
//! however many requests it handles. Every request is answered exactly once: by an [`Effect::Complete`], or when the
//! entry that carries it is applied ([`EntryWork::Command`] with a waiter). Every queue has a named bound.
//!
//! What it is not: it has no thread, socket, file or clock. It does not know what a command means (`althing-store`
//! does) or how consensus is reached (`althing-raft` does).
//!
//! Beside the host: [`envelope`] marks each command with the member that proposed it, [`frame`] is the wire format
//! between peers, [`peer_addresses`] holds the members' addresses. [`tenancy`] shares a member between keyspaces.

pub mod auto_compaction;
pub mod effect;
pub mod envelope;
mod fields;
pub mod frame;
#[doc(hidden)]
pub mod fuzz;
mod heartbeat_frame;
pub mod lessor;
pub mod load;
pub mod log_budget;
pub mod log_truncation;
pub mod map;
mod message_frame;
pub mod meta;
pub mod multi_raft;
pub mod peer_addresses;
mod pending;
pub mod placement;
mod read_lease_frame;
pub mod route;
pub mod scheduler;
pub mod sequencer;
pub mod tenancy;
pub mod txn;
pub mod watch;

pub use effect::{AllocationId, Done, Effect, EntryWork, Event, Item, Refusal, WriteToken};
pub use multi_raft::{GroupStart, MultiRaft, MultiRaftConfig};

/// Errors of multi-Raft. All are fatal: the I/O layer logs them and ends the process, because this member's state could
/// otherwise diverge from its peers'.
#[derive(Debug, thiserror::Error)]
pub enum MultiRaftError {
    /// A committed command cannot be understood.
    #[error("entry {index} of group {group} is committed and cannot be read: {source}; start a version that knows it")]
    Envelope {
        /// Id of the group.
        group: althing_raft::ids::GroupId,
        /// Index of the entry.
        index: althing_raft::ids::Index,
        /// Why it cannot be read.
        source: envelope::EnvelopeError,
    },
}
