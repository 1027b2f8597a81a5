//! Watches and leases that clients keep at a cluster while requests are measured.
//!
//! They run in a process of their own (`clients`), which this module starts.

pub mod clients;

use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::background::{Background, bound};
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use serde::Serialize;

use super::cluster::Cluster;
use super::report::System;

/// What the program prints once everything is there.
const READY: &str = "all watches and leases are there";
/// Time limit until then. Ten thousand leases take some seconds.
const READY_LIMIT: Duration = Duration::from_secs(120);

/// How much is kept at each system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Kept {
    /// Number of watches. Each key that is written has one of them.
    pub watches: usize,
    /// Number of leases.
    pub leases: usize,
}

/// What is kept, and the program that does it.
#[derive(Clone, Debug)]
pub struct Beside {
    /// How much.
    pub kept: Kept,
    /// Path of `althing-bench`.
    pub program: PathBuf,
}

/// The running clients of one cluster. They end when this is dropped.
pub(super) struct Clients {
    system: System,
    process: Background,
}

impl Clients {
    /// Starts the clients, and waits until all watches and leases are there.
    pub(super) fn start(beside: &Beside, system: System, cluster: &Cluster, folder: &Path) -> Result<Self> {
        let log = folder.join(format!("{}-beside.log", system.name().to_lowercase()));
        let mut command = bound();
        command
            .arg(&beside.program)
            .arg("beside")
            .arg(format!("--endpoints={}", cluster.endpoints().join(",")))
            .arg(format!("--watches={}", beside.kept.watches))
            .arg(format!("--leases={}", beside.kept.leases))
            .args(cluster.client_tls());
        let process = Background::start(&mut command, &log)?;
        let mut clients = Self { system, process };
        wait_until("watches and leases are there", READY_LIMIT, || {
            if let Err(ended) = clients.check() {
                return Ok(Err(ended));
            }
            let log = clients.process.log();
            if log.contains(READY) { Ok(Ok(())) } else { Err(log) }
        })??;
        Ok(clients)
    }

    /// Fails if the clients have ended: a watch or a lease is lost, so the measurement was another one than it says.
    pub(super) fn check(&mut self) -> Result<()> {
        match self.process.ended()? {
            None => Ok(()),
            Some(status) => Err(Error::refused(
                format!(
                    "the clients beside {} ended with {status}: {}",
                    self.system.name(),
                    self.process.log()
                ),
                "run it again, or without --beside",
            )),
        }
    }
}
