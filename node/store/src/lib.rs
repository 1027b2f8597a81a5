//! The replicated state machine: etcd's revisions, transactions and compaction over an ordered key-value engine.
//!
//! Contract: [`Mvcc::apply`] takes committed entries in order and writes their effects and the applied index in one
//! atomic batch, so a crash leaves the state after some prefix of the log, never between two entries. The same entries
//! give the same state and the same answers on every member: nothing here reads a clock, draws a random number or
//! depends on when compacted history is deleted. Only the keys in an answer are left out where no client waits for it
//! ([`Mvcc::apply_awaited`]). The WAL is the source of truth: losing this state costs time, not data.
//!
//! A group may be one shard of a keyspace: [`partition`] defines what it owns and where its revisions come from,
//! [`ops::ShardCommand`] the operations on it. Splits and merges move no rows, see `mvcc::row_sources` and
//! `mvcc::split`.
//!
//! What it is not: it knows neither leaders nor clients nor pending requests, it does not check quotas (that happens
//! before a command enters the log, since members differ in free space), and it does not decide when a lease expires.
//!
//! sled 0.34.7 is used under twelve rules that its real behaviour demands; the module of [`SledStore`] lists them with
//! their reasons.
//!

mod error;
mod mem;
mod mvcc;
mod pack;
mod sled_store;
mod state;

pub mod answer;
pub mod codec;
pub mod footprint;
#[doc(hidden)]
pub mod fuzz;
pub mod repair;
pub mod snapshot;

pub use althing_kv::{AccessError, HashQuery, HistoryHash, KeyspaceError, load, ops, partition, watch};
pub use error::StoreError;
pub use mem::MemStore;
pub use mvcc::{
    ApplyItem, CHILD_BIRTH, CLOSE_FROZEN_BIT, ChangeQuery, Changes, ChangesEnd, Claim, CommandResult, FREEZE_BIT,
    HistoryHold, IndexEstimate, IndexSaving, LOAD_CHECKPOINT, LOAD_GOES_ON, LeaseView, Locks, Mvcc, Need, PREPARED_MAX,
    RangeAnswer, StateDigest, StoreSize, Sweep, Weighed, Weighing, compare_holds, finish_range, groups, separator,
    tidy,
};
pub use sled_store::{
    BATCH_BYTES, CleaningScope, Defragmented, INLINE_BYTES_MAX, Opened, PADDING_PERCENT_MAX, QUARANTINES_MAX,
    STORE_FORMAT, ScrubCursor, SledOptions, SledStore, SpaceUse, ValueFile, Work, has_spinning_thread,
};
pub use state::{Batch, BatchOp, KeySpan, Order, Page, PageLimit, RowHead, StateStore, StepLength};
