//! Starts members by etcd's flags. Our program takes them under the name `etcd`, so both are started in the same way.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::background::bound;
use crate::error::{Error, Result};

/// Small log segments, because a start fills the first ones with zeros.
const SEGMENT_BYTES: u64 = 8 << 20;

/// A member that is to be started.
pub(crate) struct Place<'a> {
    pub(crate) name: &'a str,
    /// An empty folder for its files.
    pub(crate) folder: &'a Path,
    /// For clients, for the other members, and for the admin API, which only our program has.
    pub(crate) addresses: [SocketAddr; 3],
}

impl Place<'_> {
    /// The member as `--initial-cluster` lists it.
    pub(crate) fn listed(&self) -> String {
        let [_, peer, _] = self.addresses;
        format!("{}=http://{peer}", self.name)
    }

    /// The command that starts `program` there, as a member of a new cluster. The members of the cluster are listed.
    pub(crate) fn command(&self, program: &Path, cluster: &str) -> Result<Command> {
        let [client, peer, admin] = self.addresses;
        let link = self.folder.join("etcd");
        let program = fs::canonicalize(program).map_err(Error::io("find", program))?;
        symlink(&program, &link).map_err(Error::io("create", &link))?;
        let mut command = bound();
        command
            .arg(&link)
            .arg(format!("--name={}", self.name))
            .arg(format!("--data-dir={}", self.folder.join("data").display()))
            .arg(format!("--listen-client-urls=http://{client}"))
            .arg(format!("--advertise-client-urls=http://{client}"))
            .arg(format!("--listen-peer-urls=http://{peer}"))
            .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
            .arg(format!("--initial-cluster={cluster}"))
            .arg("--log-level=warn")
            // Without the caller's `ETCD_*` variables, which both programs would read.
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("ALTHING_ADMIN_ADDR", admin.to_string())
            .env("ALTHING_WAL_SEGMENT_BYTES", SEGMENT_BYTES.to_string());
        Ok(command)
    }
}
