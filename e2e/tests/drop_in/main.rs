//! The binary under the name `etcd`, beside the real one: the same settings, runbooks and data directories.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests wait in real time, and a failing step is the test's failure"
)]

mod certificates;
mod image;
mod kubernetes;
mod mixin;
mod pki;
mod runbooks;
mod server;
mod settings;
mod takeover;
mod takeover_search;
