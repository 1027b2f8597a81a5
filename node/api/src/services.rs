//! The gRPC services: each parses the request, calls the keyspace, and renders the answer. They get the keyspace from
//! [`crate::auth::access::Gate`] only, which has it check what the client may do.

mod auth;
mod chunks;
mod cluster;
mod contest;
mod election;
mod kv;
mod leader_monitor;
mod lease;
mod lock;
mod lost_values;
mod maintenance;
mod snapshot;
mod stream;
mod watch;

pub(crate) use auth::AuthService;
pub(crate) use cluster::ClusterService;
pub(crate) use election::ElectionService;
pub(crate) use kv::KvService;
pub(crate) use leader_monitor::{LeaderMonitor, LeaderWatch};
pub(crate) use lease::LeaseService;
pub(crate) use lock::LockService;
pub(crate) use maintenance::MaintenanceService;
pub use snapshot::restored_users;
pub(crate) use stream::{Closing, until};
pub(crate) use watch::{WATCHES_MAX, WatchService};
