//! The tests that start real members. They are one program, because linking takes longer than most of them.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests wait in real time, and a failed unwrap is the failure of the test"
)]

mod admin_page;
mod audit;
mod auth;
mod backups;
mod bad_input;
mod bad_volumes;
mod batches;
mod cluster_backup;
mod connections;
mod copied_volumes;
mod damage;
mod disk_full;
mod erasure;
mod etcd;
mod freeze;
mod healing;
mod hot_prefix;
mod identity;
mod inspect;
mod keyspaces;
mod leader_transfers;
mod leases;
mod loads;
mod lost_quorum;
mod lost_voters;
mod many_tenants;
mod memory_limit;
mod moves;
mod one;
mod otlp;
mod peers;
mod permissions;
mod ports;
mod power_cut;
mod recovery_manual;
mod remote_shards;
mod retention;
mod returned_members;
mod sequencer_cost;
mod shards;
mod sickness;
mod snapshots;
mod staged_loads;
mod support;
mod telemetry;
mod tenants;
mod three;
mod tls;
mod traces;
mod volumes;
mod watch;
