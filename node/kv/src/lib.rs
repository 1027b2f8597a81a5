//! The data model: keys, operations, their results and errors, and their encoding in the log.
//!
//! It executes nothing. The API, authentication and backups use this crate and not `althing-store`, so a change of the
//! storage engine does not rebuild them. `althing-store` re-exports all of it. Items that are hidden from the
//! documentation are public only so that the store can encode its rows with them.

mod hash;
mod keyspace;

pub mod codec;
pub mod load;
pub mod ops;
pub mod partition;
mod revision_clock;
pub mod watch;

pub use hash::{HashQuery, HistoryHash};
pub use keyspace::{AccessError, KeyspaceError};
