//! A running `althing-sql --listen`, and psql as its client.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};

use super::LIMIT;
use super::script::Answer;
use crate::background::{Background, bound};
use crate::command::{start_error, wait_until};
use crate::error::Result;
use crate::ports::free_addresses;

/// It is killed on drop.
pub(super) struct Port {
    process: Background,
    address: SocketAddr,
}

impl Port {
    /// Starts the program, and waits until it serves.
    pub(super) fn start<'a>(program: &Path, flags: impl Iterator<Item = &'a str>, log: &Path) -> Result<Self> {
        let [address, ..] = free_addresses(Ipv4Addr::LOCALHOST)?;
        let mut command = bound();
        command.arg(program).arg(format!("--listen={address}")).args(flags);
        let process = Background::start(&mut command, log)?;
        wait_until("althing-sql serves", LIMIT, || {
            let log = process.log();
            if log.contains("serving") { Ok(()) } else { Err(log) }
        })?;
        Ok(Self { process, address })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn number(&self) -> u16 {
        self.address.port()
    }

    /// A psql that prints rows alone. `login` has more of libpq's settings.
    pub(super) fn command(&self, login: &str, statement: &str) -> Command {
        let (host, port) = (self.address.ip(), self.address.port());
        let mut psql = Command::new("psql");
        psql.args(["--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only"])
            .arg(format!("host={host} port={port} dbname=althing {login}"))
            .args(["--command", statement]);
        psql
    }

    pub(super) fn psql(&self, login: &str, statement: &str) -> Result<Answer> {
        answer(&mut self.command(login, statement))
    }
}

/// Runs a client to its end.
pub(super) fn answer(command: &mut Command) -> Result<Answer> {
    let output = command.stdin(Stdio::null()).output();
    Ok(Answer::of(&output.map_err(|source| start_error(command, source))?))
}
