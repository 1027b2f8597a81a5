//! Shows that each alert of the chart fires at its fault ([`faults`]), and that none fires during normal work ([`quiet`]).
//!
//! Members, operator, backups, kube-apiserver and Prometheus are real, and Helm renders the rules and the monitors. `kubelet`
//! stands in for Kubernetes' nodes: it runs pods as plain processes, so that twenty clusters fit on two cores and their alerts
//! wait at the same time.
//!
//! [`plan`], [`report`] and `pod` are pure. The other modules use the machine.

mod api;
mod cluster;
mod fault_runs;
mod harm;
mod home;
mod kubelet;
mod normal_work;
pub mod plan;
mod pod;
pub mod report;
mod site;

use std::path::PathBuf;

pub use fault_runs::faults;
pub use normal_work::quiet;

/// The programs that are tried.
#[derive(Clone, Debug)]
pub struct Programs {
    /// Path of `althing-node`.
    pub node: PathBuf,
    /// Path of `althing-operator`.
    pub operator: PathBuf,
    /// Path of `althing`, which saves and restores.
    pub cli: PathBuf,
}
