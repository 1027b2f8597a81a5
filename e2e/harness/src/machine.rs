//! A machine of the test bed: a network, mounts, a hostname and processes of its own, on the host's kernel and files.
//!
//! All processes on a machine are descendants of its first process, in a pid namespace. Killing the first process ends
//! containerd, every shim and every pod, and the kernel removes the mounts, interfaces and routes. A crash leaves only
//! one recorded process per machine, some folders and empty cgroups.
//!
//! This is not a sandbox: the processes are root and can write the host's files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use rustix::process::Signal;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde::{Deserialize, Serialize};

use crate::background::{end_of, write_to};
use crate::cgroup::Cgroup;
use crate::command::wait_until;
use crate::error::{Error, Result};
use crate::process::ProcessId;

/// Time limit for the kernel and two small programs to set up a machine.
const BOOT_LIMIT: Duration = Duration::from_secs(20);

/// Script of the machine's first process. It mounts new `/run`, `/var/lib` and `/var/log`, so that programs can use
/// their usual folders without seeing those of the host or another machine. It shares mounts among the machine's
/// processes, as kubelet's volumes need. Then it stays and, being process 1, reaps orphans (`wait` does).
const INIT: &str = r#"
mount -t tmpfs -o mode=755 tmpfs /run
mount --bind "$2/lib" /var/lib
mount --bind "$2/log" /var/log
mount --make-rshared /
echo "$1" > /proc/sys/kernel/hostname
echo 1 > /proc/sys/net/ipv4/ip_forward
ip link set lo up
touch "$2/ready"
sleep infinity &
wait
"#;

/// Joins the cgroups named before `--`, then executes the command after it.
const JOIN: &str = r#"while [ "$1" != -- ]; do echo $$ > "$1"; shift; done; shift; exec "$@""#;

/// Folders of the host that a machine replaces by its own. The state of a run must not be below them.
pub(crate) const HIDDEN: [&str; 3] = ["/run", "/var/lib", "/var/log"];

/// A machine that has been booted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Machine {
    /// The hostname, and the name of a Kubernetes node.
    pub name: String,
    /// The machine's folder on the host: `lib` is its `/var/lib`, `log` its `/var/log`.
    pub folder: PathBuf,
    /// The machine's first process.
    pub init: ProcessId,
    bed: String,
    processes: BTreeMap<String, ProcessId>,
}

impl Machine {
    /// Boots machine `name` of bed `bed` with its state in `folder`.
    ///
    /// # Errors
    /// Namespaces, mounts or cgroups cannot be created.
    pub fn boot(bed: &str, name: &str, folder: &Path) -> Result<Self> {
        for sub in ["lib", "log"] {
            let path = folder.join(sub);
            fs::create_dir_all(&path).map_err(Error::io("create", &path))?;
        }
        let cgroup = Cgroup::create(bed, name)?;
        let log = folder.join("init.log");
        let mut command = joining(&cgroup, "unshare");
        command
            .args([
                "--net",
                "--mount",
                "--uts",
                "--ipc",
                "--pid",
                "--fork",
                "--mount-proc",
                "--kill-child",
            ])
            .args(["--", "sh", "-euc", INIT, "sh", name])
            .arg(folder);
        let mut child = spawn(&mut command, &log)?;
        let ready = folder.join("ready");
        let init = wait_until(&format!("machine {name} is up"), BOOT_LIMIT, || {
            if let Ok(Some(status)) = child.try_wait() {
                return Ok(Err(died(name, &log, &status.to_string())));
            }
            let init = ProcessId::of(child.id()).and_then(|parent| parent.children().first().copied());
            init.filter(|_| ready.exists()).map(Ok).ok_or_else(|| end_of(&log))
        })??;
        Ok(Self {
            name: name.to_owned(),
            folder: folder.to_owned(),
            init,
            bed: bed.to_owned(),
            processes: BTreeMap::new(),
        })
    }

    /// A command that runs on this machine. The caller sets `PATH`.
    pub fn enter(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg("--target").arg(self.init.pid.to_string());
        command
            .args(["--net", "--mount", "--uts", "--ipc", "--pid", "--"])
            .arg(program);
        command
    }

    /// A command that runs in this machine's network, and otherwise on the host.
    pub fn enter_network(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg("--target")
            .arg(self.init.pid.to_string())
            .args(["--net", "--"])
            .arg(program);
        command
    }

    /// Does `work` on a thread of its own in this machine's network.
    pub(crate) fn in_network<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let path = format!("/proc/{}/ns/net", self.init.pid);
        let network = File::open(&path).map_err(Error::io("open", &path))?;
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                // Only this thread moves.
                move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                    .map_err(|errno| Error::io("enter", &path)(errno.into()))?;
                work()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Starts a process that keeps running, writes its output to `log`, and records it under `name`.
    ///
    /// # Errors
    /// The process cannot be started or ends at once.
    pub fn start(&mut self, name: &str, log: &Path, path: &str, program: &Path, args: &[String]) -> Result<ProcessId> {
        let cgroup = Cgroup::create(&self.bed, &self.name)?;
        let entered = self.enter(program);
        let mut command = joining(&cgroup, entered.get_program());
        command
            .args(entered.get_args())
            .args(args)
            .env("PATH", path)
            .current_dir(&self.folder);
        let mut child = spawn(&mut command, log)?;
        let process = wait_until(&format!("{name} on {} starts", self.name), BOOT_LIMIT, || {
            if let Ok(Some(status)) = child.try_wait() {
                return Ok(Err(died(name, log, &status.to_string())));
            }
            // nsenter forks to enter the pid namespace; its child is the program.
            let process = ProcessId::of(child.id()).and_then(|parent| parent.children().first().copied());
            process.map(Ok).ok_or_else(|| end_of(log))
        })??;
        self.processes.insert(name.to_owned(), process);
        Ok(process)
    }

    /// The process that was started here under `name`.
    ///
    /// # Errors
    /// No process was started under that name.
    pub fn process(&self, name: &str) -> Result<ProcessId> {
        self.processes.get(name).copied().ok_or_else(|| {
            Error::refused(
                format!("no process `{name}` was started on {}", self.name),
                "see the bed's record for names",
            )
        })
    }

    /// The names of the processes that were started here, and whether each is running.
    pub fn processes(&self) -> impl Iterator<Item = (&str, bool)> {
        self.processes
            .iter()
            .map(|(name, process)| (name.as_str(), process.is_alive()))
    }

    /// Ends all processes on this machine. It can be repeated.
    ///
    /// # Errors
    /// The kernel refuses, or the first process does not end.
    pub fn halt(&self) -> Result<()> {
        // `nsenter` stops itself when its program is stopped. It must continue to reap that program, or the machine's
        // first process waits for it for ever.
        for parent in self.processes.values().filter_map(|process| process.parent()) {
            parent.signal(Signal::CONT)?;
        }
        self.init.kill()
    }
}

/// Fails with the end of `log` if `process` has ended.
pub(crate) fn check_alive(name: &str, process: ProcessId, log: &Path) -> Result<()> {
    if process.is_alive() {
        Ok(())
    } else {
        Err(died(name, log, "no status: not our child"))
    }
}

fn joining(cgroup: &Cgroup, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-euc", JOIN, "sh"])
        .args(cgroup.doors())
        .arg("--")
        .arg(program);
    command
}

/// Starts a command in a process group of its own, so that Ctrl-C in our terminal does not reach it.
fn spawn(command: &mut Command, log: &Path) -> Result<Child> {
    write_to(command, log)?;
    command.process_group(0);
    command.spawn().map_err(|source| Error::Start {
        program: command.get_program().to_string_lossy().into_owned(),
        source,
        hint: "install util-linux",
    })
}

fn died(name: &str, log: &Path, status: &str) -> Error {
    Error::Died {
        name: format!("{name} ({status})"),
        log: log.to_owned(),
        tail: end_of(log),
    }
}
