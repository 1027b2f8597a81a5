//! A child process that does not outlive its owner.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{http, log};

/// Short, because the time until a member is ready is also measured.
const POLL: Duration = Duration::from_millis(5);
/// Far above the seconds that a member needs to hand its leaderships over.
const TERMINATE_LIMIT: Duration = Duration::from_secs(120);

/// Begins a command; the caller adds the binary. The kernel kills it when the thread that started it ends, also if this
/// process is killed.
pub fn bound() -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]);
    command
}

/// A started member, or another server. It is killed on drop. Errors are the operating system's, unless a method names
/// others.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Drop for Process {
    fn drop(&mut self) {
        // There is no caller left to tell.
        drop(self.kill());
    }
}

impl Process {
    /// Starts a command, and appends its output to `log`.
    pub fn start(command: &mut Command, log: &Path) -> io::Result<Self> {
        log::redirect(command, log)?;
        Self::start_redirected(command, log)
    }

    /// Starts a command whose input and output the caller has set. Errors quote `log`.
    pub fn start_redirected(command: &mut Command, log: &Path) -> io::Result<Self> {
        Ok(Self {
            child: command.spawn()?,
            log: log.to_owned(),
        })
    }

    /// Valid until the process is seen to have ended.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// [`Self::id`] for system calls.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// The file for the functions of [`log`].
    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// How it has ended; `None` while it runs.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Sends SIGKILL, and waits until it has ended.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Sends SIGTERM, and waits until it has ended.
    ///
    /// # Errors
    /// It keeps running.
    pub fn terminate(&mut self) -> io::Result<ExitStatus> {
        // The id of a process that was waited for may be another's by now.
        if self.ended()?.is_none() {
            kill_process(self.pid(), Signal::TERM)?;
        }
        let deadline = Instant::now() + TERMINATE_LIMIT;
        while Instant::now() < deadline {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            std::thread::sleep(POLL);
        }
        Err(self.error(
            ErrorKind::TimedOut,
            &format!("still runs {TERMINATE_LIMIT:?} after SIGTERM"),
        ))
    }

    /// Waits until a member says that it is ready, at an admin port without TLS.
    ///
    /// # Errors
    /// As [`Self::wait_until`].
    pub fn wait_until_ready(&mut self, admin: SocketAddr, limit: Duration) -> io::Result<()> {
        self.wait_until(limit, || http::call("GET", admin, "/readyz", "").map(drop))
    }

    /// Calls `probe` until it succeeds. Its `Err` says what is still missing.
    ///
    /// # Errors
    /// The process ends, or the limit passes. The error quotes the end of the log.
    pub fn wait_until<T>(&mut self, limit: Duration, mut probe: impl FnMut() -> Result<T, String>) -> io::Result<T> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.ended()? {
                return Err(self.error(ErrorKind::Other, &format!("ended with {status}")));
            }
            match probe() {
                Ok(value) => return Ok(value),
                Err(last) if Instant::now() >= deadline => {
                    return Err(self.error(ErrorKind::TimedOut, &format!("is not ready after {limit:?}: {last}")));
                }
                Err(_) => std::thread::sleep(POLL),
            }
        }
    }

    fn error(&self, kind: ErrorKind, what: &str) -> io::Error {
        let end = log::end_of(&self.log);
        io::Error::new(kind, format!("the process {what}; its log ends with:\n{end}"))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use rustix::io::Errno;
    use rustix::process::test_kill_process;
    use tempfile::NamedTempFile;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn shell(script: &str, log: &NamedTempFile) -> Process {
        Process::start(Command::new("sh").args(["-c", script]), log.path()).unwrap()
    }

    fn never() -> Result<(), String> {
        Err("no leader".to_owned())
    }

    #[test]
    fn an_exit_ends_the_wait_with_the_status_and_the_log_of_all_runs() {
        let log = NamedTempFile::new().unwrap();
        shell("echo first", &log).wait_until(LIMIT, never).unwrap_err();
        let error = shell("echo second >&2; exit 3", &log)
            .wait_until(LIMIT, never)
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "the process ended with exit status: 3; its log ends with:\nfirst\nsecond\n"
        );
    }

    #[test]
    fn a_timeout_names_what_was_missing() {
        let log = NamedTempFile::new().unwrap();
        let error = shell("exec sleep 600", &log).wait_until(POLL, never).unwrap_err();
        assert!(error.to_string().contains("after 5ms: no leader"), "{error}");
    }

    #[test]
    fn terminate_sends_sigterm_and_can_be_repeated() {
        let log = NamedTempFile::new().unwrap();
        let mut process = shell("exec sleep 600", &log);
        for _ in 0..2 {
            assert_eq!(process.terminate().unwrap().signal(), Some(Signal::TERM.as_raw()));
        }
    }

    #[test]
    fn a_dropped_process_is_gone() {
        let log = NamedTempFile::new().unwrap();
        let pid = shell("exec sleep 600", &log).pid();
        assert_eq!(test_kill_process(pid), Err(Errno::SRCH));
    }
}
