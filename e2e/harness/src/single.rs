//! A cluster of one member on loopback, of etcd or of Althing.

use althing_launcher::ClusterAdmin;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use althing_proto::etcdserverpb::RangeRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use serde_json::json;
use tokio::runtime::Runtime;

use crate::background::Background;
use crate::binaries::{OWN_PROFILE, build_node};
use crate::error::{Error, Result};
use crate::etcd_flags::Place;
use crate::ports::member_addresses;
use crate::system::System;

/// Time limit until a member serves, or has its shards. Both take seconds on an idle machine.
const READY_LIMIT: Duration = Duration::from_secs(60);
/// Name of the keyspace of clients that name none.
const KEYSPACE: &str = "default";

/// A running member. On drop it is killed and its files are deleted.
#[derive(Debug)]
pub struct Member {
    client: SocketAddr,
    /// Used by our members only.
    admin: SocketAddr,
    folder: PathBuf,
    command: Command,
    process: Background,
}

impl Drop for Member {
    fn drop(&mut self) {
        // Best effort: it may have ended before. While it runs, it writes files.
        drop(self.process.kill());
        drop(fs::remove_dir_all(&self.folder));
    }
}

impl Member {
    /// Builds our program in [`OWN_PROFILE`], and starts a member. Blocks, so asynchronous code must not call it.
    ///
    /// # Errors
    /// The build fails, or as of [`Self::start`].
    pub fn start_own() -> Result<Self> {
        Self::start(System::Althing, &build_node(OWN_PROFILE)?)
    }

    /// Starts a member and waits until it serves. Blocks, so asynchronous code must not call it.
    ///
    /// # Errors
    /// `program` does not start, or it does not serve in time; the error quotes its log.
    pub fn start(system: System, program: &Path) -> Result<Self> {
        Self::start_with(system, program, &[])
    }

    /// As [`Self::start`], with more of etcd's flags.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(system: System, program: &Path, flags: &[String]) -> Result<Self> {
        let addresses = member_addresses(Ipv4Addr::LOCALHOST)?;
        let folder = own_folder()?;
        let place = Place {
            name: "single",
            folder: &folder,
            addresses,
        };
        let mut command = place.command(program, &place.listed())?;
        command.args(flags);
        match system {
            // It is compared, and nothing needs its data after a power cut.
            System::Etcd => {
                command.arg("--unsafe-no-fsync");
            }
            System::Althing => {}
        }
        let process = Background::start(&mut command, &folder.join("log"))?;
        let mut member = Self {
            client: addresses.client,
            admin: addresses.admin,
            folder,
            command,
            process,
        };
        let runtime = runtime()?;
        let url = member.url();
        member
            .process
            .wait_until(READY_LIMIT, || runtime.block_on(Self::read(&url)))?;
        Ok(member)
    }

    /// Kills it, and starts it on the same data. It does not serve at once.
    pub fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = Background::start(&mut self.command, &self.folder.join("log"))?;
        Ok(())
    }

    /// The id of its process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Its address for clients, without a scheme.
    #[must_use]
    pub fn endpoint(&self) -> String {
        self.client.to_string()
    }

    /// Its URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.client)
    }

    /// The URL of its admin port, if it is a member of Althing.
    #[must_use]
    pub fn admin_url(&self) -> String {
        format!("http://{}", self.admin)
    }

    pub fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// A linearizable read.
    async fn read(url: &str) -> std::result::Result<(), String> {
        let connected = KvClient::connect(url.to_owned()).await;
        let mut client = connected.map_err(|error| error.to_string())?;
        let request = RangeRequest {
            key: "a".into(),
            ..RangeRequest::default()
        };
        let answer = client.range(request).await;
        answer.map(drop).map_err(|status| status.to_string())
    }

    /// Splits the default keyspace of a member of Althing at these keys, and waits until it has its shards. Blocks.
    ///
    /// # Errors
    /// The member refuses, or takes too long.
    pub fn split(&self, keys: &[&str]) -> Result<()> {
        self.lay_out(keys, None)
    }

    /// As [`Self::split`], and the keyspace retains its history for this time.
    pub fn lay_out(&self, keys: &[&str], retention: Option<Duration>) -> Result<()> {
        let wanted = json!({
            "shards": keys.len() + 1, "partitioning": {"range": {"splitKeys": keys}},
            "retentionSeconds": retention.map(|retention| retention.as_secs()),
        });
        let admin = ClusterAdmin::new([self.admin]);
        let done = admin.put_keyspace(KEYSPACE, &wanted, READY_LIMIT);
        done.map_err(|why| self.process.blame("the member", &why))
    }

    /// The end of its log.
    #[must_use]
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Adds the end of the member's log to an error.
    #[must_use]
    pub fn blame(&self, error: &Error) -> Error {
        self.process.blame("the member", &error.to_string())
    }
}

fn runtime() -> Result<Runtime> {
    Runtime::new().map_err(Error::io("start", "a runtime"))
}

fn own_folder() -> Result<PathBuf> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let folder = std::env::temp_dir().join(format!("althing-single-{}-{number}", std::process::id()));
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    Ok(folder)
}
