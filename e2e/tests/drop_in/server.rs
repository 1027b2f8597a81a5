//! One member's address and files, on which either server runs.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::{Binaries, OWN_PROFILE, build_node};
use althing_harness::http;
use althing_harness::system::System;
use althing_launcher::{Process, bound, log, reserve_host};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(90);

pub(crate) fn tool(name: &str) -> PathBuf {
    Binaries::installed("etcd").unwrap().path(name)
}

/// The server's binary, under a name of etcd's. `ALTHING_TEST_ETCD` names another release of etcd.
pub(crate) fn binary(system: System, dir: &Path) -> PathBuf {
    let link = dir.join("althing-etcd");
    match system {
        System::Etcd => return std::env::var_os("ALTHING_TEST_ETCD").map_or_else(|| tool("etcd"), PathBuf::from),
        System::Althing if link.exists() => {}
        System::Althing => std::os::unix::fs::symlink(build_node(OWN_PROFILE).unwrap(), &link).unwrap(),
    }
    link
}

pub(crate) fn seed() -> u64 {
    std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())
}

pub(crate) struct Server {
    pub(crate) process: Option<Process>,
    pub(crate) host: String,
    pub(crate) dir: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        log::print_after_failure(&self.host, &self.dir.path().join("log"));
    }
}

impl Server {
    pub(crate) fn new() -> Self {
        Self {
            process: None,
            host: reserve_host().unwrap().to_string(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub(crate) fn url(&self, port: u16) -> String {
        format!("http://{}:{port}", self.host)
    }

    pub(crate) fn start(&mut self, system: System, configure: impl FnOnce(&mut Command)) {
        self.process = None;
        let mut command = bound();
        command
            .arg(binary(system, self.dir.path()))
            .current_dir(self.dir.path());
        command.env("ALTHING_VOLUME_RESERVE_BYTES", "1048576");
        configure(&mut command);
        let log = self.dir.path().join("log");
        std::fs::write(&log, "").unwrap();
        self.process = Some(Process::start(&mut command, &log).unwrap());
    }

    pub(crate) fn log(&self) -> String {
        log::read(&self.dir.path().join("log"))
    }

    /// Waits until it serves or exits.
    pub(crate) fn serves(&mut self) -> bool {
        let addr: SocketAddr = format!("{}:2379", self.host).parse().unwrap();
        let process = self.process.as_mut().unwrap();
        let healthy = process.wait_until(PATIENCE, || http::call("GET", addr, "/health", ""));
        assert!(healthy.is_ok() || process.ended().unwrap().is_some(), "{healthy:?}");
        healthy.is_ok()
    }
}
