//! The command line of a member.

use std::path::Path;
use std::process::Command;

use crate::Addresses;

/// A size of WAL segments for tests: filling the default 64 MiB with zeros would be most of a test's time.
pub const SMALL_SEGMENT_BYTES: u64 = 8 << 20;

/// What every member must be told. Callers add their own flags; all other settings keep their defaults.
#[derive(Clone, Copy, Debug)]
pub struct MemberSpec<'a> {
    /// Unique in its cluster.
    pub name: &'a str,
    /// The member creates it if it is missing.
    pub data_dir: &'a Path,
    /// Also what it advertises.
    pub addresses: Addresses,
}

impl MemberSpec<'_> {
    /// Runs an `althing-node` with [`Self::arguments`], and without the caller's environment, which could change settings.
    pub fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new(binary);
        command.env_clear().args(self.arguments());
        command
    }

    /// `run` and its flags, which every release of `althing-node` has.
    pub fn arguments(&self) -> Vec<String> {
        let Addresses { client, peer, admin } = self.addresses;
        let flags = [
            ("--name", self.name.to_owned()),
            ("--data-dir", self.data_dir.display().to_string()),
            ("--client-addr", client.to_string()),
            ("--peer-addr", peer.to_string()),
            ("--admin-addr", admin.to_string()),
        ];
        let flags = flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
        std::iter::once("run".to_owned()).chain(flags).collect()
    }

    /// Flags for etcd, and for `althing-node` under that name. `scheme` is `http` or `https`.
    pub fn etcd_arguments(&self, scheme: &str, initial_cluster: &str) -> Vec<String> {
        let Addresses { client, peer, .. } = self.addresses;
        vec![
            format!("--name={}", self.name),
            format!("--data-dir={}", self.data_dir.display()),
            format!("--listen-client-urls={scheme}://{client}"),
            format!("--advertise-client-urls={scheme}://{client}"),
            format!("--listen-peer-urls={scheme}://{peer}"),
            format!("--initial-advertise-peer-urls={scheme}://{peer}"),
            format!("--initial-cluster={initial_cluster}"),
        ]
    }
}
