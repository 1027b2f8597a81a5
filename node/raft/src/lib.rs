//! Sans-IO Raft core of one group, and the types that the other crates share: terms, indexes, groups, members.
//!
//! # Contract
//! [`Raft::step`] takes an [`io::Input`] and the time, and returns an [`io::Output`]: what to write, send, apply and
//! answer. It reads no clock, draws no randomness of its own and does no IO, so the same source runs in production, in
//! the simulator and in a browser. The behavioural reference is etcd's raft; the papers are Ongaro and Ousterhout's "In
//! Search of an Understandable Consensus Algorithm" and Ongaro's thesis. `docs/internals/pitfalls.md` lists the known mistakes
//! (P1, P2, ...) that comments refer to.
//!
//! # Duties of the caller
//! The caller is the I/O layer: the event loop of a node, or the simulator.
//!
//! 1. Write every [`io::Persist`] in order, make it durable, then pass in [`io::Input::Persisted`]. Writes may be
//!    batched; a later number covers the earlier ones. After a write error, stop the process and never retry.
//! 2. Send [`io::Output::messages`] at any time. Messages may be lost, repeated and reordered, except
//!    [`message::Body::Forward`], which must arrive at most once. The core has already held back what must wait for a
//!    write.
//! 3. Apply [`io::Output::apply`] in order, then pass in [`io::Input::Applied`]. Serve a read of [`io::Output::reads`]
//!    once its index is applied.
//! 4. Pass in [`io::Input::Tick`] at [`io::Output::next_deadline`]. A late tick is harmless; a missing one stops
//!    elections.
//! 5. Where groups may hibernate ([`io::Config::hibernate_after`]), watch the nodes of their members: pass in
//!    [`io::Input::Silent`] for each node that was not heard for an election timeout or that restarted, and
//!    [`io::Input::Returned`] when it is heard again.
//! 6. Read the entries of every [`io::StoredAppend`] from the log on disk and send it. If they are gone, pass in
//!    [`io::Input::Forgotten`].
//! 7. Choose another [`io::Config::seed`] at every start: it also makes read tokens unique.
//! 8. Pass in [`io::Input::StoreStands`] when the state machine stalls for a reason of this machine alone, and when it
//!    goes on.
//!
//! # What is absent
//! Ticks (deadlines instead), many groups (`althing-shard`), the log's disk format (`althing-wal`), and the meaning of
//! keys and values. The core knows only which keys a command writes and a read looks at ([`io::Config::footprint`]).

mod archive;
mod config;
mod election;
pub mod entry;
mod hibernate;
pub mod ids;
pub mod io;
mod leader_roster;
mod log;
mod lost_entries;
mod lost_state;
pub mod mark;
mod membership;
pub mod message;
pub mod mutant;
pub mod pacing;
mod progress;
mod raft;
mod read;
mod read_gate;
mod read_lease;
mod recent_writes;
mod replication;
mod rng;
pub mod roster;
pub mod sole_survivor;
pub mod spec_codec;
mod stall;
mod step_scope;
mod survivor_quorum;

pub use lost_state::FOLLOWER_SNAPSHOT_TERM;
pub use membership::PROMOTE_LAG_MAX;
pub use raft::Raft;
