//! What the apiserver of a bed keeps its state in: etcd, or three members of Althing in etcd's place.
//!
//! The members are processes on the control machine, started with etcd's flags. Tests kill them, start them again, and
//! split the state while Kubernetes runs.

use std::fmt;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::control::flag;
use super::{Folder, Site, Testbed};
use crate::command::{run, wait_until};
use crate::error::{Error, Result};
use crate::http::call;
use crate::image;
use crate::machine::{Machine, check_alive};

/// The package of a member's program, and the program's name in the bed's folder, by which it takes etcd's flags.
const PACKAGE: &str = "althing-node";
const PROGRAM: &str = "althing-etcd";

/// Time limit until all members serve. They form a cluster, or open their volumes again, in a few seconds on an idle
/// machine with two cores.
const SERVE_LIMIT: Duration = Duration::from_secs(90);
/// Time limit for a change of the shards. Each split takes less than a second on an idle machine.
const SPLIT_LIMIT: Duration = Duration::from_secs(90);

/// How often the apiserver compacts. With its default of five minutes no test would see it.
const COMPACTION: &str = "--etcd-compaction-interval=20s";

/// Where the state is split, in this order. Each resource gets a shard by two keys, because `0` follows `/`: first
/// those that are written most, events and leases, then the custom resources of this project.
const SPLIT_KEYS: [&str; 6] = [
    "/registry/events/",
    "/registry/events0",
    "/registry/leases/",
    "/registry/leases0",
    "/registry/althing.dev/",
    "/registry/althing.dev0",
];

/// What an apiserver keeps its state in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Store {
    /// One etcd.
    #[default]
    Etcd,
    /// Three members of Althing, whose program [`image::build`] has built.
    Althing,
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Etcd => "etcd",
            Self::Althing => "althing",
        })
    }
}

impl FromStr for Store {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        [Self::Etcd, Self::Althing]
            .into_iter()
            .find(|store| store.to_string() == text)
            .ok_or_else(|| Error::refused(format!("there is no store `{text}`"), "choose `etcd` or `althing`"))
    }
}

/// A member of Althing that the apiserver uses. It has a loopback address of its own, so that all have the same ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreMember(u8);

impl StoreMember {
    /// All members.
    pub const ALL: [Self; 3] = [Self(1), Self(2), Self(3)];

    fn address(self, port: u16) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::new(127, 0, 0, self.0), port))
    }

    fn client_url(self) -> String {
        format!("http://{}", self.address(2379))
    }

    fn peer_url(self) -> String {
        format!("http://{}", self.address(2380))
    }

    fn admin(self) -> SocketAddr {
        self.address(2381)
    }

    /// Starts the member, for the first time or again.
    fn start(self, machine: &mut Machine, folder: &Folder, path: &str) -> Result<()> {
        let name = self.to_string();
        let cluster = Self::ALL.map(|member| format!("{member}={}", member.peer_url()));
        let args = [
            // Its flags are etcd's, so its own settings are variables.
            format!("ALTHING_ADMIN_ADDR={}", self.admin()),
            "ALTHING_TRUSTED_NETWORK=true".to_owned(),
            // A start fills the first segments with zeros, which takes most of its time with the default of 64 MiB.
            "ALTHING_WAL_SEGMENT_BYTES=8388608".to_owned(),
            folder.path(PROGRAM).to_string_lossy().into_owned(),
            flag("name", &name),
            flag("data-dir", &folder.path("store").join(&name).to_string_lossy()),
            flag("listen-client-urls", &self.client_url()),
            flag("advertise-client-urls", &self.client_url()),
            flag("listen-peer-urls", &self.peer_url()),
            flag("initial-advertise-peer-urls", &self.peer_url()),
            flag("initial-cluster", &cluster.join(",")),
            // As Kubernetes asks for.
            "--watch-progress-notify-interval=5s".to_owned(),
        ];
        machine
            .start(&name, &folder.log(&name), path, Path::new("/usr/bin/env"), &args)
            .map(drop)
    }
}

impl fmt::Display for StoreMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "althing-{}", self.0)
    }
}

impl Store {
    /// The URLs for clients, separated by commas.
    fn urls(self) -> String {
        match self {
            Self::Etcd => "http://127.0.0.1:2379".to_owned(),
            Self::Althing => StoreMember::ALL.map(StoreMember::client_url).join(","),
        }
    }

    /// Starts the store on the control machine, and returns the apiserver's flags for it.
    pub(super) fn start(self, machine: &mut Machine, site: &Site<'_>) -> Result<Vec<String>> {
        let Site {
            binaries, folder, path, ..
        } = site;
        let servers = flag("etcd-servers", &self.urls());
        match self {
            Self::Etcd => {
                let program = binaries.path("etcd");
                machine.start("etcd", &folder.log("etcd"), path, &program, &etcd(folder))?;
                Ok(vec![servers])
            }
            Self::Althing => {
                // A copy, so that a later build does not change the bed.
                let (built, copy) = (image::program(PACKAGE)?, folder.path(PROGRAM));
                fs::copy(&built, &copy).map_err(Error::io("copy", &built))?;
                for member in StoreMember::ALL {
                    member.start(machine, folder, path)?;
                }
                // The apiserver ends if its store does not answer soon.
                wait_for_members(machine, folder, machine.enter_network(binaries.path("etcdctl")))?;
                Ok(vec![servers, COMPACTION.to_owned()])
            }
        }
    }
}

fn etcd(folder: &Folder) -> Vec<String> {
    vec![
        flag("data-dir", &folder.path("etcd").to_string_lossy()),
        "--listen-client-urls=http://127.0.0.1:2379".to_owned(),
        "--advertise-client-urls=http://127.0.0.1:2379".to_owned(),
        "--listen-peer-urls=http://127.0.0.1:2380".to_owned(),
        // A bed does not survive a power failure, so the apiserver's etcd need not either.
        "--unsafe-no-fsync".to_owned(),
    ]
}

/// Waits until every member answers a linearizable read.
fn wait_for_members(machine: &Machine, folder: &Folder, mut etcdctl: Command) -> Result<()> {
    etcdctl
        .arg(flag("endpoints", &Store::Althing.urls()))
        .args(["endpoint", "health"]);
    wait_until("all members of Althing serve", SERVE_LIMIT, || {
        for member in StoreMember::ALL {
            let name = member.to_string();
            let process = machine.process(&name);
            if let Err(error) = process.and_then(|process| check_alive(&name, process, &folder.log(&name))) {
                return Ok(Err(error));
            }
        }
        run(&mut etcdctl).map(|_| Ok(())).map_err(|error| error.to_string())
    })?
}

/// Where the ranges of so many shards begin. Beyond the keys that are known here, the members choose by size and load.
fn split_keys(shards: u32) -> Vec<&'static str> {
    let mut keys: Vec<_> = SPLIT_KEYS.into_iter().take(shards.saturating_sub(1) as usize).collect();
    keys.sort_unstable();
    keys
}

/// The first good answer of a member's admin API.
fn ask(method: &str, path: &str, body: &str) -> std::result::Result<String, String> {
    let mut refusals = Vec::new();
    for member in StoreMember::ALL {
        match call(method, member.admin(), path, body) {
            Ok(answer) => return Ok(answer),
            Err(refusal) => refusals.push(refusal),
        }
    }
    Err(refusals.join("; "))
}

/// Whether the keyspace of the apiserver has so many shards, and nothing is being changed.
fn has_shards(shards: u32) -> std::result::Result<(), String> {
    let layout: Value = serde_json::from_str(&ask("GET", "/v1/layout", "")?).map_err(|error| error.to_string())?;
    let mut keyspaces = layout["keyspaces"].as_array().into_iter().flatten();
    let keyspace = keyspaces.find(|keyspace| keyspace["name"] == "default");
    let keyspace = keyspace.ok_or("there is no shard map yet")?;
    let idle = layout["operations"].as_array().is_some_and(Vec::is_empty);
    if idle && keyspace["desiredShards"] == shards && keyspace["currentShards"] == shards {
        return Ok(());
    }
    Err(format!(
        "{} shards; {}; under way: {}",
        keyspace["currentShards"], keyspace["message"], layout["operations"]
    ))
}

impl Testbed {
    /// What the apiserver keeps its state in.
    pub fn store(&self) -> Store {
        self.record.store
    }

    /// `etcdctl` with the endpoints of the apiserver's store.
    ///
    /// # Errors
    /// See [`Testbed::command`].
    pub fn store_etcdctl(&self) -> Result<Command> {
        self.etcdctl(&self.record.store.urls())
    }

    /// Kills a member of Althing without a warning.
    ///
    /// # Errors
    /// The bed's store is etcd, or the kernel refuses.
    pub fn kill_store_member(&self, member: StoreMember) -> Result<()> {
        self.control()?.process(&member.to_string())?.kill()
    }

    /// Starts killed members of Althing again, and waits until all members serve.
    ///
    /// # Errors
    /// One ends, or they do not serve in time.
    pub fn restart_store_members(&mut self, members: &[StoreMember]) -> Result<()> {
        let mut control = self.control()?.clone();
        for member in members {
            member.start(&mut control, &self.folder, &self.record.path)?;
        }
        self.record.control = Some(control);
        self.save()?;
        wait_for_members(self.control()?, &self.folder, self.command("etcdctl")?)
    }

    /// Has Althing split the apiserver's state by resource into so many shards, or merge them, while Kubernetes runs.
    ///
    /// # Errors
    /// The bed's store is etcd, or the members do not do it in time.
    pub fn split_store(&self, shards: u32) -> Result<()> {
        match self.record.store {
            Store::Althing => {}
            Store::Etcd => {
                return Err(Error::refused(
                    "etcd keeps its state in one piece",
                    "start a bed with `--store althing`",
                ));
            }
        }
        let wanted =
            json!({"shards": shards, "partitioning": {"range": {"splitKeys": split_keys(shards)}}}).to_string();
        self.control()?.in_network(|| {
            // Only the leader takes it, and none before there is a shard map.
            wait_until("a member takes the layout", SERVE_LIMIT, || {
                ask("PUT", "/v1/keyspaces/default", &wanted)
            })?;
            wait_until(&format!("there are {shards} shards"), SPLIT_LIMIT, || {
                has_shards(shards)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_shards_keep_the_split_keys_of_fewer_ones() {
        assert_eq!(split_keys(1), [""; 0]);
        for shards in 2..=SPLIT_KEYS.len() as u32 + 2 {
            let (fewer, keys) = (split_keys(shards - 1), split_keys(shards));
            assert!(
                keys.is_sorted() && fewer.iter().all(|key| keys.contains(key)),
                "{keys:?}"
            );
        }
    }

    #[test]
    fn a_store_is_chosen_by_its_name() {
        for store in [Store::Etcd, Store::Althing] {
            assert_eq!(store.to_string().parse::<Store>().unwrap(), store);
        }
        assert!("sqlite".parse::<Store>().is_err());
    }
}
