//! The launcher's processes, with this crate's errors.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

pub use althing_launcher::bound;
pub use althing_launcher::log::end_of;
use althing_launcher::{Process, log};

use crate::command::start_error;
use crate::error::{Error, Result};

/// Gives a command no input, and appends all its output to this log.
pub(crate) fn write_to(command: &mut Command, log: &Path) -> Result<()> {
    log::redirect(command, log).map_err(Error::io("open", log))
}

/// A program that was started. It is killed on drop.
#[derive(Debug)]
pub struct Background(Process);

impl Background {
    /// Starts a program that writes to this log. `command` is [`bound`], so that the program ends with this process too.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        write_to(command, log)?;
        let process = Process::start_redirected(command, log);
        process.map(Self).map_err(|source| start_error(command, source))
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        end_of(self.0.log_path())
    }

    /// How it has ended; `None` while it runs.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        let ended = self.0.ended();
        ended.map_err(Error::io("wait for the program of", self.0.log_path()))
    }

    /// See [`Process::wait_until`].
    pub fn wait_until<T>(
        &mut self,
        limit: Duration,
        probe: impl FnMut() -> std::result::Result<T, String>,
    ) -> Result<T> {
        let outcome = self.0.wait_until(limit, probe);
        outcome.map_err(Error::io("use the program of", self.0.log_path()))
    }

    /// Kills it with SIGKILL, and waits until it has ended.
    pub fn kill(&mut self) -> Result<()> {
        let killed = self.0.kill();
        killed.map_err(Error::io("kill the program of", self.0.log_path()))
    }

    /// An error with the end of its log. `name` says in the error which program it is.
    pub fn blame(&self, name: &str, what: &str) -> Error {
        Error::refused(format!("{what}\n{}", self.log()), format!("read {name}'s log above"))
    }
}
