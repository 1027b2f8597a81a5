//! Starts members by etcd's flags. Our program takes them under the name `etcd`, so both are started in the same way.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use althing_launcher::{Addresses, MemberSpec, SMALL_SEGMENT_BYTES, bound};

use crate::error::{Error, Result};

/// A member that is to be started.
pub(crate) struct Place<'a> {
    pub(crate) name: &'a str,
    /// An empty folder for its files.
    pub(crate) folder: &'a Path,
    pub(crate) addresses: Addresses,
}

impl Place<'_> {
    /// The member as `--initial-cluster` lists it.
    pub(crate) fn listed(&self) -> String {
        format!("{}=http://{}", self.name, self.addresses.peer)
    }

    /// The command that starts `program` there, as a member of a new cluster. The members of the cluster are listed.
    pub(crate) fn command(&self, program: &Path, cluster: &str) -> Result<Command> {
        let member = MemberSpec {
            name: self.name,
            data_dir: &self.folder.join("data"),
            addresses: self.addresses,
        };
        let link = self.folder.join("etcd");
        let program = fs::canonicalize(program).map_err(Error::io("find", program))?;
        symlink(&program, &link).map_err(Error::io("create", &link))?;
        let mut command = bound();
        command
            .arg(&link)
            .args(member.etcd_arguments("http", cluster))
            .arg("--log-level=warn")
            // Without the caller's `ETCD_*` variables, which both programs would read.
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("ALTHING_ADMIN_ADDR", self.addresses.admin.to_string())
            .env("ALTHING_WAL_SEGMENT_BYTES", SMALL_SEGMENT_BYTES.to_string());
        Ok(command)
    }
}
