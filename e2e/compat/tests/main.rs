//! Checks this build against what releases stored and offered. README.md says how to record a release.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod archive;
mod backups;
mod build;
mod cluster;
mod fleets;
mod interfaces;
mod keyspace;
mod large_clusters;
mod loads;
mod locations;
mod proxy;
mod records;
mod telemetry;
mod tenant_lives;
mod tenant_states;
mod upgrade_transfers;
mod upgrades;
mod users;
mod versions;
mod volumes;
