//! Programs that run in the background, each with a log.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use crate::command::{start_error, tail};
use crate::error::{Error, Result};

/// Bytes of a log that an error quotes.
const LOG_TAIL: usize = 2000;

/// Begins a command; the caller adds the program. The kernel kills that program when the thread that started it ends, also if
/// this process is killed.
pub fn bound() -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]);
    command
}

/// Gives a command no input, and appends all its output to this log.
pub(crate) fn write_to(command: &mut Command, log: &Path) -> Result<()> {
    let open = || {
        OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .map_err(Error::io("open", log))
    };
    command.stdin(Stdio::null()).stdout(open()?).stderr(open()?);
    Ok(())
}

/// The end of a log, for an error.
pub(crate) fn end_of(log: &Path) -> String {
    let log = fs::read_to_string(log).unwrap_or_default();
    tail(&log, LOG_TAIL).to_owned()
}

/// A program that was started. It is killed on drop.
#[derive(Debug)]
pub struct Background {
    process: Child,
    log: PathBuf,
}

impl Drop for Background {
    fn drop(&mut self) {
        // Best effort: it may have ended before.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

impl Background {
    /// Starts a program that writes to this log. `command` is [`bound`], so that the program ends with this process too.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        write_to(command, log)?;
        let process = command.spawn().map_err(|source| start_error(command, source))?;
        Ok(Self {
            process,
            log: log.to_owned(),
        })
    }

    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        end_of(&self.log)
    }

    /// How it has ended; `None` while it runs.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        let ended = self.process.try_wait();
        ended.map_err(Error::io("wait for the program of", &self.log))
    }

    /// Kills it with SIGKILL, and waits until it has ended.
    pub fn kill(&mut self) -> Result<()> {
        let killed = self.process.kill().and_then(|()| self.process.wait());
        killed.map(drop).map_err(Error::io("kill the program of", &self.log))
    }

    /// An error with the end of its log. `name` says in the error which program it is.
    pub fn blame(&self, name: &str, what: &str) -> Error {
        Error::refused(format!("{what}\n{}", self.log()), format!("read {name}'s log above"))
    }
}
