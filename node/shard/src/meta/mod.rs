//! The meta group's state: members, keyspaces, shards and operations, as rows of an ordinary keyspace.
//!
//! Contract: [`MetaState::load`] reads the rows. Requests such as [`MetaState::put_keyspace`] are checked against them
//! and become a [`MetaChange`]. [`MetaChange::into_txn`] turns it into a transaction that compares and swaps the one
//! key [`VERSION_KEY`]. So of two writers with the same state only one succeeds, and everything that a request was
//! checked against still holds when it takes effect. Rows are JSON under readable keys, so that `etcdctl` can show
//! them. Each names its format: this version ignores unknown fields and refuses unknown formats.
//!
//! What it is not: it does no IO, and it does not decide the next steps of operations (`crate::scheduler` does).

mod change;
mod error;
mod freeze;
mod intent;
pub(crate) mod rows;
mod state;
pub mod tenants;

pub use change::{Counters, MetaChange};
pub use error::MetaError;
pub use intent::{
    KEYSPACES_MAX, KeyspaceSpec, LARGE_CLUSTER_MIN, LARGE_CLUSTER_REPLICAS, REPLICAS_MAX, SHARDS_MAX, SLOTS_MAX,
    SPLIT_KEYS_MAX,
};
pub use rows::{FORMAT, printable, unprintable};
pub use state::increment::MapIncrement;
pub use state::{
    MetaState, VERSION_KEY, auth_key, auth_rows, dropped_name_key, keyspace_key, map_rows, term_key, term_rows,
};
