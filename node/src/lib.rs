//! One member as a process: settings, files, sockets, threads, telemetry. It runs the crates that decide, and does their IO.
//!
//! Contract: [`node::Node::start`] gives a running member and [`node::Node::shutdown`] ends it in order. After any other end (kill -9, a
//! failed disk, a panic of one of its threads) the next start goes on from what was durable.
//!
//! What it is not: it decides nothing about consensus (`althing-raft`), groups (`althing-shard`), keys (`althing-store`) or
//! etcd's wire format (`althing-api`).
// This crate reads the clocks, and hands the time to the crates that decide.
#![allow(clippy::disallowed_methods, reason = "clocks and randomness enter the program here")]

mod activity;
mod admin;
mod client;
mod clock;
pub mod config;
mod diagnostics;
pub mod etcd;
pub mod formation;
mod health;
mod integrity;
mod join;
mod log_output;
mod mailbox;
mod memory_limit;
mod net;
pub mod node;
mod node_info;
mod peer_service;
pub mod permissions;
mod platform;
mod replica;
mod runtime;
mod service;
mod setup;
pub mod storage;
pub mod telemetry;
pub mod transport;
