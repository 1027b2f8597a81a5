//! The operating-system process of one member: starts it, recognises it after a restart of the supervisor, and ends it.
//!
//! A pid alone does not identify a process, because the system uses pids again. So the member's folder records the pid
//! with the time of the start.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use althing_admin::volume::EXIT_VOLUME_UNUSABLE;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

/// A running process, started by this supervisor or an earlier one.
#[derive(Debug)]
pub(crate) struct Process {
    pid: u32,
    identity: String,
    /// `None` for an adopted process: its parent has ended, so its exit status is not known.
    child: Option<Child>,
}

/// How a process ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ended {
    /// The exit status of a child.
    Status(ExitStatus),
    /// An adopted process does not exist any more.
    Gone,
}

impl Ended {
    /// Whether its exit code says that no member can start from its volume.
    pub(crate) fn volume_unusable(&self) -> bool {
        match self {
            Ended::Status(status) => status.code() == Some(i32::from(EXIT_VOLUME_UNUSABLE)),
            Ended::Gone => false,
        }
    }

    /// Whether another program ended it. Its log then has no reason.
    pub(crate) fn by_others(&self) -> bool {
        use std::os::unix::process::ExitStatusExt;
        let kill = [Signal::KILL, Signal::TERM, Signal::INT].map(Signal::as_raw);
        match self {
            Ended::Status(status) => status.signal().is_some_and(|signal| kill.contains(&signal)),
            Ended::Gone => true,
        }
    }
}

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            // "exit status: 1", "signal: 9 (SIGKILL)".
            Ended::Status(status) => status.fmt(f),
            Ended::Gone => f.write_str("ended while no supervisor watched"),
        }
    }
}

impl Process {
    /// Starts `program`, and appends its output to `log`. It gets its own process group, so that a Ctrl-C in the
    /// terminal reaches only the supervisor, which then stops the members in order.
    pub(crate) fn start(program: &Path, args: &[String], variables: &[(&str, &str)], log: File) -> io::Result<Process> {
        let mut command = Command::new(program);
        command
            .args(args)
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(false);
        // The member also reads its flags from the environment, so the supervisor's variables must not reach it.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ALTHING_")) {
            command.env_remove(name);
        }
        let child = command.spawn()?;
        let pid = child
            .id()
            .ok_or_else(|| io::Error::other("the process ended before it had a pid"))?;
        let identity = identity(pid).unwrap_or_default();
        Ok(Process {
            pid,
            identity,
            child: Some(child),
        })
    }

    /// Adopts a process that an earlier supervisor recorded, if it is still the same one.
    pub(crate) fn adopt(pid: u32, recorded_identity: &str) -> Option<Process> {
        let identity = identity(pid).filter(|now| now == recorded_identity && !now.is_empty())?;
        Some(Process {
            pid,
            identity,
            child: None,
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.pid
    }

    /// The identity to record with the pid.
    pub(crate) fn identity(&self) -> &str {
        &self.identity
    }

    /// Whether it has ended. Does not wait.
    pub(crate) fn ended(&mut self) -> io::Result<Option<Ended>> {
        match &mut self.child {
            Some(child) => Ok(child.try_wait()?.map(Ended::Status)),
            None => Ok((identity(self.pid).as_deref() != Some(self.identity.as_str())).then_some(Ended::Gone)),
        }
    }

    /// Asks it to stop.
    pub(crate) fn terminate(&self) -> io::Result<()> {
        self.signal(Signal::TERM)
    }

    pub(crate) fn kill(&self) -> io::Result<()> {
        self.signal(Signal::KILL)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        // A child keeps its pid until its status is read, so this cannot hit another process. An adopted one is checked
        // again.
        if self.child.is_none() && identity(self.pid).as_deref() != Some(self.identity.as_str()) {
            return Ok(());
        }
        let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw) else {
            return Ok(());
        };
        match kill_process(pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }
}

/// The start of a process, in a form that is unique on this machine together with the pid. `None` if the process does
/// not exist, or has ended and is a zombie.
#[cfg(target_os = "linux")]
fn identity(pid: u32) -> Option<String> {
    use procfs_core::FromRead;
    let stat = procfs_core::process::Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
    let start = (!matches!(stat.state, 'Z' | 'X' | 'x')).then_some(stat.starttime)?;
    // The system counts ticks from its boot, so the boot's id is needed too.
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Some(format!("{}:{start}", boot.trim()))
}

#[cfg(not(target_os = "linux"))]
fn identity(pid: u32) -> Option<String> {
    let output = std::process::Command::new("ps")
        .args(["-o", "stat=,lstart=", "-p", &pid.to_string()])
        .output()
        .ok()?;
    let line = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let (state, start) = line.split_once(char::is_whitespace)?;
    (!state.starts_with('Z')).then(|| start.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_process_is_adopted_only_with_its_own_start_time() {
        let log = tempfile::tempfile().unwrap();
        let mut process = Process::start(Path::new("sleep"), &["60".into()], &[], log).unwrap();
        let (pid, identity) = (process.pid(), process.identity().to_owned());
        assert!(Process::adopt(pid, &identity).is_some());
        assert!(Process::adopt(pid, "another boot:1").is_none());
        assert!(Process::adopt(pid, "").is_none());

        process.kill().unwrap();
        let status = process.child.as_mut().unwrap().wait().await.unwrap();
        assert!(!status.success());
        assert!(Process::adopt(pid, &identity).is_none(), "it has ended");
    }
}
