//! A member: its volume, its process, and the record of its exits.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_launcher::{self as launcher, MemberSpec};
use rustix::process::Signal;

use super::clock::SkewedClock;
use super::hang::{self, Hanging, What};
use super::proxy::Addresses;
use super::volume::{RESERVE_BYTES, Volumes};
use crate::background::{Background, bound, end_of};
use crate::error::{Error, Result};
use crate::process::ProcessId;

/// Small segments, so that many are created and recycled in a run, and volumes can be small.
const SEGMENT_BYTES: u64 = 4 << 20;
/// Most files and connections that a member may have open: far more than a run needs, and few enough to be used up.
pub(super) const FILES_MAX: usize = 256;

/// Most exits of a member by itself. A plan has far fewer full disks.
const EXITS_MAX: usize = 1000;

/// The exit of a process that the run did not kill.
#[derive(Debug, Clone)]
pub struct Exit {
    /// Time since the start of the clients.
    pub at: Duration,
    /// Exit code or signal.
    pub status: String,
    /// Whether its volume was full, or had been a moment before. Then the member may exit, but must not lose data.
    pub disk_full: bool,
}

/// Settings that all members share.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) program: PathBuf,
    pub(super) volumes: Option<Volumes>,
    pub(super) clock: Option<SkewedClock>,
    /// If it is set, members use names instead of addresses for each other.
    pub(super) hanging: Option<Hanging>,
    /// Whether the open files of each member are limited to `FILES_MAX`.
    pub(super) few_files: bool,
    /// Flags besides those that the run sets.
    pub(super) flags: Vec<String>,
}

/// A member of the cluster.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    listens: launcher::Addresses,
    /// Addresses at which peers reach it: the first one until it moves, then the second one.
    proxies: [Ipv4Addr; 2],
    folder: PathBuf,
    /// Index of its address in `proxies`, from its next start on.
    pub(crate) home: usize,
    /// Parts per million that its clock is too fast, from its next start on.
    pub(crate) ppm: i32,
    /// Until when an exit counts as caused by a full volume.
    pub(crate) disk_full_until: Duration,
    process: Option<Background>,
    pub(crate) exits: Vec<Exit>,
}

impl Member {
    /// Creates the member's folder without starting the member. All its files are below `folder`.
    pub fn new(name: String, host: Ipv4Addr, proxies: [Ipv4Addr; 2], folder: PathBuf) -> Result<Self> {
        let member = Self {
            name,
            listens: launcher::Addresses::standard(host),
            proxies,
            folder,
            home: 0,
            ppm: 0,
            disk_full_until: Duration::ZERO,
            process: None,
            exits: Vec::new(),
        };
        let volume = member.volume();
        fs::create_dir_all(&volume).map_err(Error::io("create", &volume))?;
        Ok(member)
    }

    pub fn volume(&self) -> PathBuf {
        self.folder.join("volume")
    }

    pub fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    pub(super) fn addresses(&self) -> Addresses {
        Addresses {
            real: self.listens.peer,
            advertised: self.proxies.map(|proxy| SocketAddr::from((proxy, 2380))),
        }
    }

    pub fn client_url(&self) -> String {
        format!("http://{}", self.listens.client)
    }

    pub fn admin_addr(&self) -> SocketAddr {
        self.listens.admin
    }

    pub fn admin_url(&self) -> String {
        format!("http://{}", self.admin_addr())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the process, which must not be running.
    pub(super) fn start(&mut self, common: &Common) -> Result<()> {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let mut command = bound();
        if let Some(volumes) = &common.volumes {
            command.args(volumes.enter());
        }
        if common.few_files {
            command.args(["prlimit", &format!("--nofile={FILES_MAX}:{FILES_MAX}")]);
        }
        let named = common.hanging.is_some();
        command.arg(&common.program).args(self.args(named)).args(&common.flags);
        command.env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        if let Some(clock) = common.clock.as_ref().filter(|_| self.ppm != 0) {
            clock.apply(&mut command, self.ppm);
        }
        if let Some(hanging) = &common.hanging {
            hanging.apply(&mut command, &self.switch())?;
        }
        self.process = Some(Background::start(&mut command, &self.log())?);
        Ok(())
    }

    fn args(&self, named: bool) -> Vec<String> {
        let member = MemberSpec {
            name: &self.name,
            data_dir: &self.volume().join("data"),
            addresses: self.listens,
        };
        let home = self.addresses().advertised[self.home];
        let flags = [
            (
                "advertise-peer",
                if named { hang::name_of(home) } else { home.to_string() },
            ),
            ("wal-segment-bytes", SEGMENT_BYTES.to_string()),
            ("volume-reserve-bytes", RESERVE_BYTES.to_string()),
            ("log-filter", "info".to_owned()),
        ];
        let flags = flags.into_iter().flat_map(|(flag, value)| [format!("--{flag}"), value]);
        member.arguments().into_iter().chain(flags).collect()
    }

    fn switch(&self) -> PathBuf {
        self.folder.join("hangs")
    }

    /// Makes its disk or its name server hang or answer again, or sets its time of day; see [`What`].
    pub(super) fn hang(&self, what: What, value: u8) -> Result<()> {
        hang::set(&self.switch(), what, value)
    }

    /// Address for clients.
    pub fn client_addr(&self) -> SocketAddr {
        self.listens.client
    }

    /// Kills the process and waits until it has ended.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill())
    }

    /// Sends SIGSTOP or SIGCONT. Does nothing if the process is not running.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let process = self.process.as_ref().and_then(|process| ProcessId::of(process.id()));
        process.map_or(Ok(()), |process| process.signal(signal))
    }

    /// Whether the process has ended by itself since the last call. Records the exit.
    pub fn has_ended(&mut self, at: Duration) -> Result<bool> {
        let Some(process) = &mut self.process else {
            return Ok(false);
        };
        let Some(status) = process.ended()? else {
            return Ok(false);
        };
        self.process = None;
        self.exits.push(Exit {
            at,
            status: status.to_string(),
            disk_full: at <= self.disk_full_until,
        });
        if self.exits.len() > EXITS_MAX {
            return Err(self.died());
        }
        Ok(true)
    }

    /// An error with the end of its log.
    pub fn died(&self) -> Error {
        Error::Died {
            name: self.name.clone(),
            log: self.log(),
            tail: end_of(&self.log()),
        }
    }

    /// The panics in its log.
    pub(crate) fn panics(&self) -> Vec<String> {
        let text = launcher::log::read(&self.log());
        let mut lines = text.lines();
        let mut found = Vec::new();
        while let Some(line) = lines.next() {
            if line.contains("panicked at") {
                // The message is on the next line.
                found.push(format!("{line} {}", lines.next().unwrap_or_default()));
            }
        }
        found
    }
}

/// Copies a folder with everything in it.
pub(crate) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).map_err(Error::io("create", to))?;
    for entry in fs::read_dir(from).map_err(Error::io("read", from))? {
        let entry = entry.map_err(Error::io("read", from))?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().map_err(Error::io("look at", &source))?.is_dir() {
            copy_folder(&source, &target)?;
        } else {
            fs::copy(&source, &target).map_err(Error::io("copy", &source))?;
        }
    }
    Ok(())
}
