//! One member's files and limits, on which either server runs.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use althing_harness::binaries::{Binaries, OWN_PROFILE, build_node};
use althing_harness::chaos::volume::Volumes;
use althing_harness::command::run;
use althing_harness::system::System;
use althing_launcher::{Process, bound};

use super::scenario::{Keys, Layout, MIB, Scenario};
use crate::server::{Server, binary, tool};

const TLS_PORT: u16 = 2479;
const CERTIFICATE: &str = "data/fixtures/client/cert.pem";

pub(super) struct Machine {
    pub(super) server: Server,
    /// Remedies change its limits.
    pub(super) scenario: Scenario,
    pub(super) peer_port: u16,
    has_wal_dir: bool,
    volume: Option<Volumes>,
}

impl Machine {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            server: Server::new(),
            scenario,
            peer_port: 2380,
            has_wal_dir: false,
            volume: None,
        }
    }

    fn etcd_tool(&self, name: &str) -> PathBuf {
        Binaries::installed(self.scenario.release).unwrap().path(name)
    }

    /// In the member's directory, with its mounts.
    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = bound();
        command.args(self.volume.iter().flat_map(Volumes::enter));
        command
            .args(["env", "--chdir"])
            .arg(self.server.dir.path())
            .arg(program);
        for (name, mib) in [
            ("MEMORY_LIMIT", self.scenario.memory_mib),
            ("WAL_SEGMENT", self.scenario.segment_mib),
            ("VOLUME_RESERVE", self.scenario.reserve_mib),
        ] {
            command.env(format!("ALTHING_{name}_BYTES"), (mib * MIB).to_string());
        }
        command
    }

    pub(super) fn shell(&self, script: &str) -> String {
        run(self.command("sh").args(["-euc", script])).unwrap()
    }

    pub(super) fn start(&mut self, system: System, list: &str, more: &[&str]) {
        let (server, scenario) = (&self.server, &self.scenario);
        let mut clients = server.url(2379);
        if scenario.has_auto_tls {
            clients += &format!(",https://{}:{TLS_PORT}", server.host);
        }
        let mut flags = format!(
            "--name={} --data-dir=data --listen-client-urls={clients} --advertise-client-urls={clients} --listen-peer-urls={} \
             --initial-advertise-peer-urls={} --initial-cluster={list} --bcrypt-cost=4 --strict-reconfig-check=false",
            server.host,
            server.url(self.peer_port),
            server.url(2380),
        );
        let is_etcd = system == System::Etcd;
        // Small segments take no large requests.
        let takes_large = matches!(scenario.keys, Keys::Large(_)) && (is_etcd || scenario.segment_mib == 64);
        for (has, flag) in [
            (is_etcd, " --unsafe-no-fsync"),
            (takes_large, " --max-request-bytes=33554432"),
            (scenario.snapshots_often, " --snapshot-count=25"),
            (scenario.has_auto_tls, " --auto-tls"),
            (self.has_wal_dir, " --wal-dir=log-dir"),
        ] {
            flags += if has { flag } else { "" };
        }
        let program = if is_etcd {
            self.etcd_tool("etcd")
        } else {
            binary(system, server.dir.path())
        };
        let (mut command, log) = (self.command(program), server.dir.path().join("log"));
        self.server.process = None;
        fs::write(&log, "").unwrap();
        self.server.process = Some(Process::start(command.args(flags.split(' ')).args(more), &log).unwrap());
    }

    pub(super) fn is_ready(&self) -> bool {
        self.server.log().contains("ready to serve client requests")
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.server.process.as_mut().unwrap().ended().unwrap().is_some()
    }

    pub(super) fn etcdctl(&self, endpoint: &str) -> Command {
        let mut command = self.command(tool("etcdctl"));
        command.args(["--dial-timeout=60s", "--command-timeout=60s", "--endpoints", endpoint]);
        command.args(self.scenario.has_auth.then_some("--user=root:password"));
        command
    }

    pub(super) fn restore(&self, snapshot: &OsStr, list: &str) {
        self.shell("rm -rf data");
        let mut restore = self.command(self.etcd_tool("etcdutl"));
        restore.args(["snapshot", "restore"]).arg(snapshot);
        restore.args([
            "--data-dir=data",
            "--name",
            &self.server.host,
            "--initial-cluster",
            list,
        ]);
        run(restore.args(["--initial-advertise-peer-urls", &self.server.url(2380)])).unwrap();
    }

    /// Moves etcd's files to where the scenario has them.
    pub(super) fn lay_out(&mut self) {
        match self.scenario.layout {
            Layout::Plain => {}
            Layout::WalDir => {
                self.shell("mv data/member/wal log-dir");
                self.has_wal_dir = true;
            }
            Layout::Link(path) => drop(self.shell(&format!("mv {path} elsewhere && ln -s \"$PWD/elsewhere\" {path}"))),
            Layout::Mount(path) => self.mount(path),
            Layout::Volume(free_mib) => {
                self.mount("data");
                self.leave_free(free_mib);
            }
        }
    }

    fn mount(&mut self, path: &str) {
        self.shell(&format!("mv {path} staged && mkdir {path}"));
        self.volume = Some(Volumes::mount(&[self.server.dir.path().join(path)], 2_048 * MIB).unwrap());
        // etcd has allocated the whole of its WAL, and needs that again.
        self.shell(&format!("cp -a --sparse=never staged/. {path} && rm -r staged"));
    }

    pub(super) fn leave_free(&self, mib: u64) {
        let used: u64 = self
            .shell("df --block-size=1 --output=used data | tail -1")
            .trim()
            .parse()
            .unwrap();
        self.shell(&format!("mount -o remount,size={} data", used + mib * MIB));
    }

    /// Names, sizes and times of etcd's files.
    pub(super) fn etcds_files(&self) -> String {
        self.shell("find -L data/member log-dir data/fixtures/client -type f -printf '%p %s %T@\\n' 2>/dev/null | sort")
    }

    pub(super) fn certificate(&self) -> String {
        self.shell(&format!("cat {CERTIFICATE} 2>/dev/null || true"))
    }

    /// As a client that trusts the certificate of `--auto-tls`.
    pub(super) fn read_over_tls(&self) {
        let mut etcdctl = self.etcdctl(&format!("https://{}:{TLS_PORT}", self.server.host));
        run(etcdctl.args(["--cacert", CERTIFICATE, "get", "app/1"])).unwrap();
    }

    /// What `check-takeover` says of the data directory.
    pub(super) fn check(&self) -> althing_harness::Result<String> {
        let mut check = self.command(build_node(OWN_PROFILE).unwrap());
        check.args(["check-takeover", "data"]);
        run(check.args(self.has_wal_dir.then_some("--wal-dir=log-dir")))
    }
}
