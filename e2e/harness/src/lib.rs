//! What tests with real processes and a real Kubernetes are made of: a test bed ([`testbed`]) that boots Kubernetes on
//! one machine from pinned third-party programs ([`binaries`]), container images built without a Docker daemon
//! ([`image`]), faults ([`testbed::faults`]), and clients whose recorded history is checked (`workload`).
//! `chaos` and `differential` need no Kubernetes: `chaos` runs real members on loopback under faults, and
//! `differential` compares their responses with etcd's. `apiserver` runs kube-apiserver's own tests with them, and
//! `control_plane` moves the state of a running one from store to store.
//!
//! This crate may read clocks, wait and start processes. It is part of no shipped program, and uses Althing only from
//! outside.
#![allow(clippy::disallowed_methods, reason = "a test bed waits for real processes")]
#![allow(
    missing_docs,
    reason = "an internal crate: a comment stands only where the name is not enough"
)]

#[cfg(feature = "workload")]
pub mod apiserver;
pub mod applications;
pub mod background;
pub mod binaries;
pub mod browser;
pub mod certificates;
mod cgroup;
#[cfg(feature = "workload")]
pub mod chaos;
#[cfg(feature = "observability")]
pub mod chart;
pub mod clients;
#[cfg(feature = "observability")]
pub mod collector;
pub mod command;
#[cfg(feature = "workload")]
pub mod control_plane;
pub mod dashboard_schema;
#[cfg(feature = "workload")]
pub mod differential;
#[cfg(feature = "observability")]
pub mod discovery;
pub mod edge;
pub mod error;
mod etcd_flags;
pub mod forced_swap;
pub mod host;
pub mod image;
pub mod machine;
pub mod npm;
#[cfg(feature = "observability")]
pub mod observability;
pub mod paths;
pub mod pictures;
pub mod ports;
pub mod prebuilt;
pub mod preload;
pub mod process;
pub mod progress;
#[cfg(feature = "observability")]
pub mod prometheus;
#[cfg(feature = "observability")]
pub mod promql;
pub mod releases;
pub mod scrape;
mod script_cluster;
#[cfg(feature = "workload")]
pub mod single;
#[cfg(feature = "workload")]
pub mod sql;
pub mod system;
pub mod testbed;
pub mod tutorial;
pub mod usage;
#[cfg(feature = "workload")]
pub mod workload;

pub use althing_launcher::http;
pub use error::{Error, Result};

/// The seed of a run for which no person has chosen one. Short, because people type it.
#[must_use]
pub fn random_seed() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(std::process::id()) >> 40
}
