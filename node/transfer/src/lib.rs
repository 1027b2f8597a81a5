//! Transfers of whole keyspaces, each from its request to its [report](althing_admin::transfer::TransferReport).
//!
//! | module | transfer |
//! |---|---|
//! | [`backup`] | saves a keyspace or a cluster, once or continuously, and checks what is saved |
//! | [`restore`] | restores a keyspace or a cluster, or rolls a tenant back |
//! | [`import`] | loads a keyspace from an etcd, or from its snapshot file |
//! | [`migration`] | moves a tenant that serves, from another cluster or from an etcd |
//! | [`agent`] | records the homes of a cluster's tenants, keeps its standbys loaded, and carries promotions out |
//!
//! Contract: a transfer that fails or is interrupted undoes its work, or says what it has left. It prints nothing: notices are events of
//! `tracing`, and its [`Frontend`] shows the progress.
//!
//! Not here: formats, storage and the copying itself (`althing-backup`); how an interrupted switch ends
//! ([`next_step`](althing_admin::migration::Departure::next_step)); flags and output (`althing`).

// It waits, and reads clocks and files.
#![allow(clippy::disallowed_methods)]

pub mod agent;
pub mod backup;
mod destination;
mod endpoints;
mod error;
mod frontend;
pub mod import;
mod location;
pub mod migration;
pub mod restore;
mod resume_file;
mod stages;
mod status_port;

pub use endpoints::{Credentials, Endpoints};
pub use error::TransferError;
pub use frontend::{Frontend, Interruption, ProgressMeter};
pub use location::BackupLocation;
