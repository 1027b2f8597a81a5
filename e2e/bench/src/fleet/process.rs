//! Starts a generator, and sends it commands.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use althing_harness::background::bound;
use althing_harness::command::start_error;
use althing_harness::error::{Error, Result};
use serde::Serialize;

use super::protocol::{Command, Spec, Tally, decode, encode};
use crate::usage;

/// Killed on drop.
pub(super) struct Generator {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Generator {
    pub(super) fn start(program: &Path, spec: &Spec) -> Result<Self> {
        let mut command = bound();
        command
            .arg(program)
            .arg("fleet")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|source| start_error(&command, source))?;
        let (input, output) = child
            .stdin
            .take()
            .zip(child.stdout.take())
            .expect("invariant: both are piped");
        let mut generator = Self {
            child,
            input,
            output: BufReader::new(output),
        };
        generator.send(spec)?;
        Ok(generator)
    }

    /// Waits until the command is done. The generator bounds that time.
    pub(super) fn run(&mut self, command: Command) -> Result<Tally> {
        self.send(&command)?;
        let mut line = String::new();
        match self
            .output
            .read_line(&mut line)
            .map_err(Error::io("read from", "a generator"))?
        {
            0 => Err(Error::refused(
                format!("a generator ended during {command:?}"),
                "read its error above",
            )),
            _ => decode(&line),
        }
    }

    pub(super) fn cpu(&self) -> Result<f64> {
        Ok(usage::of(self.child.id())?.cpu)
    }

    fn send(&mut self, message: &impl Serialize) -> Result<()> {
        writeln!(self.input, "{}", encode(message)).map_err(Error::io("write to", "a generator"))
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}
