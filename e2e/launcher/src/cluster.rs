//! The processes of one cluster.

use std::io;
use std::ops::{Index, IndexMut};
use std::path::Path;
use std::process::Command;

use crate::{Addresses, ClusterAdmin, Process, log};

/// A member that was started, and can be started again.
#[derive(Debug)]
pub struct Member {
    /// Where it listens.
    pub addresses: Addresses,
    /// Its latest process.
    pub process: Process,
    command: Command,
}

impl Member {
    /// Starts a command that listens at these addresses, and appends its output to `log`.
    pub fn start(addresses: Addresses, mut command: Command, log: &Path) -> io::Result<Self> {
        Ok(Self {
            addresses,
            process: Process::start(&mut command, log)?,
            command,
        })
    }

    /// Kills it if it runs, and starts the same command again.
    pub fn restart(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process = Process::start(&mut self.command, self.process.log_path())?;
        Ok(())
    }
}

/// Members of Althing or etcd, by number. They are killed on drop, and a test that fails prints their logs.
#[derive(Debug, Default)]
pub struct Cluster(Vec<Member>);

impl Cluster {
    /// Adds the next member, or puts one in the place of a member that has ended.
    pub fn put(&mut self, number: usize, member: Member) {
        match self.0.get_mut(number) {
            Some(former) => *former = member,
            None => self.0.push(member),
        }
    }

    /// All members.
    pub fn members(&self) -> &[Member] {
        &self.0
    }

    /// Their admin ports, without TLS.
    pub fn admin(&self) -> ClusterAdmin {
        ClusterAdmin::new(self.0.iter().map(|member| member.addresses.admin))
    }

    /// The ends of all logs.
    pub fn log_ends(&self) -> String {
        let ends = self.0.iter().map(|member| log::end_of(member.process.log_path()));
        Vec::from_iter(ends).join("\n---\n")
    }
}

impl Index<usize> for Cluster {
    type Output = Member;

    fn index(&self, number: usize) -> &Member {
        &self.0[number]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, number: usize) -> &mut Member {
        &mut self.0[number]
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (number, member) in self.0.iter().enumerate() {
            log::print_after_failure(&format!("member {number}"), member.process.log_path());
        }
    }
}
