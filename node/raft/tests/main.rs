//! The tests that use this crate from outside. They are one program, because linking takes longer than most of them.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

mod blank_replicas;
mod hibernation;
mod leases;
mod lost_entries;
mod lost_quorum;
mod lost_state;
mod pitfalls;
mod schedules;
mod stalls;
mod support;
mod survivor_quorum;
