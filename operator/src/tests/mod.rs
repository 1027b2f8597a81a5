//! The whole loop against an API server and members in memory: the end state is asserted, not the order of calls.
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    clippy::result_large_err,
    reason = "a failing step is the test's failure; JSON values and HTTP responses are not our types"
)]

mod accidents;
mod api_server;
mod availability;
mod backups;
mod bad_edits;
mod certificates;
mod cluster_backups;
mod complaints;
mod day_two;
mod harness;
mod homes;
mod identities;
mod layouts;
mod members;
mod moves;
mod object_templates;
mod ownership;
mod platforms;
mod readers;
mod recoveries;
mod refusals;
mod releases;
mod repair;
mod requests;
mod revocations;
mod rollbacks;
mod scenarios;
mod shards;
mod stops;
mod tenant_backups;
mod tenant_rows;
mod tenants;
mod tls;
mod true_status;
mod trust_root;
