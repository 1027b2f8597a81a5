//! Starts members as processes on loopback, for all tests and benchmarks: [`Addresses`] that no other test has, the
//! command line of a [`MemberSpec`], a [`Process`] that has a log and is killed on drop, and a [`Cluster`] of them.
//!
//! It depends on no other crate of ours, so it can start the binary of any release, and etcd.
#![allow(clippy::disallowed_methods, reason = "it waits for real processes")]

mod addresses;
mod cluster;
mod cluster_admin;
pub mod http;
pub mod log;
mod member;
mod process;

pub use addresses::{Addresses, reserve_host};
pub use cluster::{Cluster, Member};
pub use cluster_admin::ClusterAdmin;
pub use member::{MemberSpec, SMALL_SEGMENT_BYTES};
pub use process::{Process, bound};
