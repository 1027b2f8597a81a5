//! Althing's checks: histories of client operations, a linearizability checker for them, and a deterministic simulator
//! that produces such histories from the production Raft core under faults.
//!
//! Contract: nothing here reads a clock, draws entropy or does IO of its own. Times are nanoseconds that
//! the caller passes in; randomness comes from seeds. The same seed gives the same run, bit for bit.
//!
//! Not here: faults against real processes or a real Kubernetes. The `e2e` crate makes those; it records a [`History`]
//! and passes it to [`lin::check`], so that one checker judges both.

mod instant;
pub mod mutant;
mod one_group;
pub mod profile;
mod run;
mod shards;
mod shrink;
pub mod stage;
mod testbed;
mod world;

pub use althing_lincheck::{SimError, history, lin, rng};
pub use althing_raft::mark::Mark;
pub use history::{CallId, ClientId, Event, History, Op, Outcome, Recorder, Reply, Seen};
pub use mutant::Mutant;
pub use profile::Profile;
pub use run::{Report, Run, repeat, run};
pub use shards::{cross_shard, many_groups};
pub use shrink::shrink;
pub use testbed::{Case, Counts};
