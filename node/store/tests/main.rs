//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

mod awaited;
mod changes;
mod codec;
mod common;
mod concurrency;
mod engine;
mod format;
mod hash;
mod history;
mod large_deletions;
mod leases;
mod loads;
mod model;
mod retention;
mod saved_index;
mod segment_cleaning;
mod semantics;
mod shard;
mod shards;
mod small_ranges;
mod snapshot;
mod split;
mod txns;
mod value_log;
