//! A test bed: real Kubernetes on one machine, for tests and for trying things out.
//!
//! It has a control machine and three nodes ([`crate::machine`]), connected by one bridge, without a route to the
//! outside. All its state is in one folder below [`crate::paths::state`]; `bed.json` in it records the processes.
//!
//! The tests install what they need on the bed. [`crate::binaries`] builds the programs.

mod addons;
mod control;
pub mod faults;
mod hosted;
pub mod layout;
mod network;
mod node;
mod pki;
mod pod_network;
mod s3_server;
mod small_volume;
mod store;
pub mod tools;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::binaries::Binaries;
use crate::cgroup::Cgroup;
use crate::command::run;
use crate::error::{Error, Result};
use crate::host;
use crate::machine::{HIDDEN, Machine};
use crate::paths;
use crate::process::ProcessId;
use crate::progress::Step;
pub use hosted::HostedControlPlane;
use layout::Node;
use pki::Pki;
pub use pod_network::PodNetwork;
pub use s3_server::S3Server;
pub use small_volume::SmallVolume;
pub use store::{Store, StoreMember};

const RECORD: &str = "bed.json";

/// Name of a bed. It is part of folder and cgroup names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TestbedName(String);

impl FromStr for TestbedName {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        const LIMIT: usize = 32;
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !text.is_empty() && text.len() <= LIMIT && text.bytes().all(allowed) {
            return Ok(Self(text.to_owned()));
        }
        Err(Error::refused(
            format!("`{text}` cannot name a bed"),
            format!("use 1 to {LIMIT} lower-case letters, digits and hyphens"),
        ))
    }
}

impl TryFrom<String> for TestbedName {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<TestbedName> for String {
    fn from(name: TestbedName) -> Self {
        name.0
    }
}

impl fmt::Display for TestbedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The content of `bed.json`: enough for any program to use the bed and to end it.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    name: TestbedName,
    /// The host's boot id. Processes are recorded by pid and start time, which are invalid after a reboot.
    boot: String,
    /// The process that uses the bed, without which the bed is useless. `None` for a bed that stays until it is ended.
    owner: Option<ProcessId>,
    /// `PATH` of the bed's tools.
    path: String,
    /// Earlier builds had etcd only.
    #[serde(default)]
    store: Store,
    control: Option<Machine>,
    nodes: BTreeMap<Node, Machine>,
}

/// A bed, which may have ended.
#[derive(Debug, Clone)]
pub struct Testbed {
    record: Record,
    folder: Folder,
}

#[derive(Debug, Clone)]
struct Folder(PathBuf);

impl Folder {
    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn log(&self, process: &str) -> PathBuf {
        self.0.join("log").join(format!("{process}.log"))
    }
}

/// What is needed to start a process on a machine.
struct Site<'a> {
    binaries: &'a Binaries,
    folder: &'a Folder,
    pki: &'a Pki,
    path: &'a str,
    testbed: &'a str,
    pod_network: PodNetwork,
}

/// Whether the bed outlives the program that started it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// Stays until [`Testbed::down`].
    Kept,
    /// Belongs to this process. If this process cannot end it, the next [`Testbed::up`] does.
    Ours,
}

impl Testbed {
    /// Boots Kubernetes with its state in `store`, and returns when its nodes are ready and DNS answers. First removes
    /// the beds that crashed runs have left.
    ///
    /// # Errors
    /// A bed of this name exists, the host is not suitable, or a process does not start. Processes that were started
    /// are ended again.
    pub fn up(name: &TestbedName, lifetime: Lifetime, binaries: &Binaries, store: Store) -> Result<Self> {
        Self::up_in(name, lifetime, binaries, store, PodNetwork::Ipv4)
    }

    /// As [`Testbed::up`], with a choice of the network. [`faults`] needs IPv4.
    ///
    /// # Errors
    /// As [`Testbed::up`].
    pub fn up_in(
        name: &TestbedName,
        lifetime: Lifetime,
        binaries: &Binaries,
        store: Store,
        pod_network: PodNetwork,
    ) -> Result<Self> {
        host::require_root()?;
        reap()?;
        let folder = Folder(testbeds()?.join(&name.0));
        if let Some(hidden) = HIDDEN.iter().find(|hidden| folder.0.starts_with(hidden)) {
            return Err(Error::refused(
                format!(
                    "a bed's state cannot lie in {}, because its machines have a {hidden} of their own",
                    folder.0.display()
                ),
                "set ALTHING_STATE to a folder elsewhere",
            ));
        }
        if folder.path(RECORD).exists() {
            return Err(Error::refused(
                format!("there is already a bed `{name}`"),
                format!("end it with `cargo xtask cluster down --name {name}`, or choose another name"),
            ));
        }
        let logs = folder.path("log");
        fs::create_dir_all(&logs).map_err(Error::io("create", &logs))?;
        let mut testbed = Self {
            record: Record {
                name: name.clone(),
                boot: boot_id()?,
                owner: ProcessId::of(std::process::id()),
                path: binaries.search_path("/usr/sbin:/usr/bin:/sbin:/bin"),
                store,
                control: None,
                nodes: BTreeMap::new(),
            },
            folder,
        };
        match testbed.boot(binaries, pod_network) {
            Ok(()) => {
                if lifetime == Lifetime::Kept {
                    testbed.record.owner = None;
                }
                testbed.save()?;
                Ok(testbed)
            }
            Err(error) => {
                // The first error is reported. If the removal fails too, the next `up` repeats it.
                let kept = testbed.keep_logs();
                drop(testbed.down());
                if let Ok(kept) = kept {
                    eprintln!("  logs: {}", kept.display());
                }
                Err(error)
            }
        }
    }

    fn boot(&mut self, binaries: &Binaries, pod_network: PodNetwork) -> Result<()> {
        let step = Step::begin("machines and network");
        let name = self.record.name.0.clone();
        let mut control = Machine::boot(&name, "control", &self.folder.path("control"))?;
        self.record.control = Some(control.clone());
        self.save()?;
        for node in Node::ALL {
            let machine = Machine::boot(&name, &node.to_string(), &self.folder.path(&node.to_string()))?;
            self.record.nodes.insert(node, machine);
            self.save()?;
        }
        let machines: Vec<(Node, &Machine)> = self
            .record
            .nodes
            .iter()
            .map(|(node, machine)| (*node, machine))
            .collect();
        network::connect(&control, &machines)?;
        if pod_network == PodNetwork::Ipv6 {
            network::add_ipv6(&control, &machines)?;
        }
        step.done();

        let step = Step::begin("control plane");
        let pki = Pki::create(&self.folder.path("pki"))?;
        let path = self.record.path.clone();
        let site = Site {
            binaries,
            folder: &self.folder,
            pki: &pki,
            path: &path,
            testbed: &name,
            pod_network,
        };
        control::start(&mut control, &site, self.record.store)?;
        self.record.control = Some(control);
        self.save()?;
        step.done();

        let step = Step::begin("nodes");
        let images = addons::images(binaries, &self.folder)?;
        let images: Vec<&Path> = images.iter().map(PathBuf::as_path).collect();
        std::thread::scope(|scope| {
            let starting: Vec<_> = self
                .record
                .nodes
                .iter_mut()
                .map(|(node, machine)| scope.spawn(|| node::start(*node, machine, &site, &images)))
                .collect();
            starting
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect::<Result<Vec<()>>>()
        })?;
        self.save()?;
        step.done();
        addons::install(self, binaries, pod_network)
    }

    /// The bed `name`; `None` if there is none.
    ///
    /// # Errors
    /// Its record cannot be read.
    pub fn find(name: &TestbedName) -> Result<Option<Self>> {
        let folder = testbeds()?.join(&name.0);
        if folder.join(RECORD).exists() {
            Self::load(&folder).map(Some)
        } else {
            Ok(None)
        }
    }

    /// All beds, including those that a crash has left.
    ///
    /// # Errors
    /// A record cannot be read.
    pub fn all() -> Result<Vec<Self>> {
        let folder = testbeds()?;
        let Ok(entries) = fs::read_dir(&folder) else {
            return Ok(Vec::new());
        };
        let mut folders: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        folders.sort();
        folders
            .iter()
            .filter(|folder| folder.join(RECORD).exists())
            .map(|folder| Self::load(folder))
            .collect()
    }

    /// The bed in this folder.
    ///
    /// # Errors
    /// Its record cannot be read.
    pub fn load(folder: &Path) -> Result<Self> {
        let path = folder.join(RECORD);
        let text = fs::read_to_string(&path).map_err(Error::io("read", &path))?;
        let record = serde_json::from_str(&text).map_err(|source| Error::Json {
            what: path.display().to_string(),
            source,
        })?;
        Ok(Self {
            record,
            folder: Folder(folder.to_owned()),
        })
    }

    /// Ends all processes of the bed and removes its state, including the data of its pods.
    ///
    /// # Errors
    /// Something cannot be removed. It can be repeated.
    pub fn down(self) -> Result<()> {
        if self.record.boot == boot_id()? {
            for machine in self.record.nodes.values().chain(self.record.control.as_ref()) {
                machine.halt()?;
            }
            Cgroup::remove(&self.record.name.0)?;
        }
        fs::remove_dir_all(&self.folder.0).map_err(Error::io("remove", &self.folder.0))
    }

    /// Copies the logs of processes and pods to a folder that is kept after the bed ends, and returns that folder.
    ///
    /// # Errors
    /// They cannot be copied.
    pub fn keep_logs(&self) -> Result<PathBuf> {
        let kept = paths::state()?
            .join("failed")
            .join(format!("{}-{}", self.record.name, std::process::id()));
        fs::create_dir_all(&kept).map_err(Error::io("create", &kept))?;
        let mut copy = std::process::Command::new("cp");
        copy.args(["--recursive", "--no-dereference"])
            .arg(self.folder.path("log"))
            .arg(kept.join("processes"));
        run(&mut copy)?;
        for (node, machine) in &self.record.nodes {
            let pods = machine.folder.join("log/pods");
            if pods.exists() {
                run(std::process::Command::new("cp")
                    .arg("--recursive")
                    .arg(pods)
                    .arg(kept.join(format!("pods-{node}"))))?;
            }
        }
        Ok(kept)
    }

    /// Name of the bed.
    pub fn name(&self) -> &TestbedName {
        &self.record.name
    }

    /// Folder with the bed's state.
    pub fn folder(&self) -> &Path {
        &self.folder.0
    }

    /// Path of the administrator's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.folder.path("pki/admin.conf")
    }

    /// `PATH` with the bed's tools.
    pub fn search_path(&self) -> &str {
        &self.record.path
    }

    /// The machine of a node.
    ///
    /// # Errors
    /// The bed's start failed before the machine was booted.
    pub fn node(&self, node: Node) -> Result<&Machine> {
        self.record
            .nodes
            .get(&node)
            .ok_or_else(|| self.unfinished(&node.to_string()))
    }

    /// The machine of the control plane.
    ///
    /// # Errors
    /// The bed's start failed before the machine was booted.
    pub fn control(&self) -> Result<&Machine> {
        self.record.control.as_ref().ok_or_else(|| self.unfinished("control"))
    }

    /// All recorded processes: machine, name, and whether it is running.
    pub fn processes(&self) -> Vec<(String, String, bool)> {
        let machines = self.record.control.iter().chain(self.record.nodes.values());
        machines
            .flat_map(|machine| {
                machine
                    .processes()
                    .map(|(name, alive)| (machine.name.clone(), name.to_owned(), alive))
            })
            .collect()
    }

    /// Whether the bed is useless: its owner has ended, or the host was rebooted.
    ///
    /// # Errors
    /// The host's boot id cannot be read.
    pub fn is_stale(&self) -> Result<bool> {
        Ok(self.record.boot != boot_id()? || self.record.owner.is_some_and(|owner| !owner.is_alive()))
    }

    fn unfinished(&self, machine: &str) -> Error {
        let name = &self.record.name;
        Error::refused(
            format!("bed `{name}` has no machine {machine}"),
            format!("end it with `cargo xtask cluster down --name {name}` and start again"),
        )
    }

    /// Writes a new file and renames it, so that a crash never leaves an incomplete record.
    fn save(&self) -> Result<()> {
        let (path, partial) = (self.folder.path(RECORD), self.folder.path(".bed.json"));
        let text = serde_json::to_string_pretty(&self.record).map_err(|source| Error::Json {
            what: path.display().to_string(),
            source,
        })?;
        fs::write(&partial, text).map_err(Error::io("write", &partial))?;
        fs::rename(&partial, &path).map_err(Error::io("replace", &path))
    }
}

/// Removes the beds that are stale, see [`Testbed::is_stale`].
///
/// # Errors
/// One cannot be removed.
pub fn reap() -> Result<()> {
    for testbed in Testbed::all()? {
        if testbed.is_stale()? {
            let step = Step::begin(format!("removing bed `{}`, whose owner has ended", testbed.name()));
            testbed.down()?;
            step.done();
        }
    }
    Ok(())
}

fn testbeds() -> Result<PathBuf> {
    Ok(paths::state()?.join("beds"))
}

fn boot_id() -> Result<String> {
    let path = "/proc/sys/kernel/random/boot_id";
    Ok(fs::read_to_string(path)
        .map_err(Error::io("read", path))?
        .trim()
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_testbed_name_that_could_leave_its_folder_is_refused() {
        for name in ["", "..", "a/b", "A", "a b", &"x".repeat(33)] {
            assert!(name.parse::<TestbedName>().is_err(), "{name}");
        }
        assert_eq!("e2e-7".parse::<TestbedName>().unwrap().to_string(), "e2e-7");
    }
}
