//! This node's replicas of Raft groups: the event loop around `althing_shard::MultiRaft`, and the threads that write
//! the log and apply entries.
//!
//! Other folders have a handle for each purpose ([`Replicas`]): requests, status, state machines, membership. `start.rs` says in which order
//! the threads begin and end.

mod active_groups;
mod apply;
mod apply_pool;
mod apply_thread;
mod backlog;
mod checkpoint;
pub(crate) mod defrag;
mod event_loop;
mod event_loops;
pub(crate) mod handle;
mod intake;
mod log_reader;
mod log_writer;
mod lost_entries;
pub(crate) mod membership;
mod message;
pub(crate) mod outbound;
pub(crate) mod pending;
mod shared;
pub(crate) mod stall_watch;
mod start;
pub(crate) mod steps;
mod sweep_pace;
pub(crate) mod thread_load;

pub(crate) use apply::Birth;
pub(crate) use start::{ReplicaThreads, Replicas};
