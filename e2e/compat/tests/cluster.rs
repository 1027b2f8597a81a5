//! A cluster whose members may each run another build. It speaks plain JSON, because today's types need not fit old members.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use althing_harness::command::wait_until;
use althing_launcher::{Addresses, MemberSpec, Process, http, log, reserve_host};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::build::{Build, NODE};
use crate::keyspace::KeyspaceClient;

/// For unoptimised members on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
pub(crate) const DEFAULT: &str = "default";
/// Its name, which is also that of its volume in [`Cluster::directory`].
pub(crate) const FIRST_MEMBER: &str = "compat-0";
const SMALL_VOLUME: [&str; 2] = ["--wal-segment-bytes=4194304", "--volume-reserve-bytes=0"];

pub(crate) struct Cluster {
    members: Vec<(Addresses, Process)>,
    directory: TempDir,
    flags: &'static [&'static str],
    environment: &'static [(&'static str, &'static str)],
}

fn name(member: usize) -> String {
    format!("compat-{member}")
}

pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

impl Cluster {
    /// A new cluster of one member.
    pub(crate) fn bootstrap(build: &Build) -> Self {
        Self::bootstrap_with(build, &[])
    }

    /// The same, with further flags for all members.
    pub(crate) fn bootstrap_with(build: &Build, flags: &'static [&'static str]) -> Self {
        Self::bootstrap_as(build, flags, "00000000000000c1")
    }

    /// The same, with this cluster id.
    pub(crate) fn bootstrap_as(build: &Build, flags: &'static [&'static str], id: &str) -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            directory: tempfile::tempdir().unwrap(),
            flags,
            environment: &[],
        };
        cluster.start(0, build);
        cluster.call_leader("POST", "/v1/bootstrap", &json!({"clusterId": id}));
        cluster.wait_until_ready(0);
        cluster
    }

    /// Runs the current build on the volume of [`FIRST_MEMBER`].
    pub(crate) fn open(directory: TempDir) -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            directory,
            flags: &[],
            environment: &[],
        };
        cluster.start(0, &Build::Current);
        cluster.wait_until_ready(0);
        cluster
    }

    /// For the members that start from now on.
    pub(crate) fn set_environment(&mut self, environment: &'static [(&'static str, &'static str)]) {
        self.environment = environment;
    }

    pub(crate) fn add_voter(&mut self, build: &Build) {
        let member = self.members.len();
        self.start(member, build);
        self.join(member);
    }

    /// Adds a member that runs, and returns its id.
    pub(crate) fn add_learner(&self, member: usize) -> String {
        let status = self.get(member, "/v1/status");
        let id = status["memberId"].as_str().unwrap();
        let mut learner = json!({"id": id});
        for field in ["name", "peerAddress", "clientUrls"] {
            learner[field] = status[field].clone();
        }
        self.call_leader("POST", "/v1/members", &learner);
        id.to_owned()
    }

    /// Adds and promotes a member that runs.
    pub(crate) fn join(&mut self, member: usize) {
        let id = self.add_learner(member);
        self.call_leader("POST", &format!("/v1/members/{id}/promote"), &json!({}));
        self.wait_until_ready(member);
    }

    fn launch(&self, member: usize, addresses: Addresses, build: &Build) -> Process {
        let name = &name(member);
        let data_dir = &self.directory().join(name);
        let mut command = MemberSpec {
            name,
            data_dir,
            addresses,
        }
        .command(&build.binary(NODE));
        Process::start(
            command
                .args(SMALL_VOLUME)
                .args(self.flags)
                .envs(self.environment.iter().copied()),
            &data_dir.with_extension("log"),
        )
        .unwrap()
    }

    /// Starts a stopped member or the next new one, and waits for its admin API.
    pub(crate) fn start(&mut self, member: usize, build: &Build) {
        let addresses = if member < self.members.len() {
            self.members.remove(member).0
        } else {
            Addresses::standard(reserve_host().unwrap())
        };
        let mut process = self.launch(member, addresses, build);
        process
            .wait_until(TIMEOUT, || http::call("GET", addresses.admin, "/v1/status", ""))
            .unwrap();
        self.members.insert(member, (addresses, process));
    }

    /// The exit code of a build that must refuse a stopped member's volume.
    pub(crate) fn refusal(&self, member: usize, build: &Build) -> Option<i32> {
        let mut process = self.launch(member, self.members[member].0, build);
        let ended = wait_until("it exits", TIMEOUT, || {
            process.ended().unwrap().ok_or("it runs".to_owned())
        });
        ended.unwrap().code()
    }

    pub(crate) fn wait_until_ready(&mut self, member: usize) {
        let (addresses, process) = &mut self.members[member];
        process.wait_until_ready(addresses.admin, TIMEOUT).unwrap();
    }

    pub(crate) fn stop(&mut self, member: usize) {
        let status = self.members[member].1.terminate().unwrap();
        assert!(status.success(), "member {member} ended with {status}");
    }

    pub(crate) fn kill(&mut self, member: usize) {
        self.members[member].1.kill().unwrap();
    }

    pub(crate) fn restart(&mut self, member: usize, build: &Build) {
        self.stop(member);
        self.start(member, build);
        self.wait_until_ready(member);
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn identity(&self, member: usize) -> Value {
        let file = self.directory().join(name(member)).join("identity.json");
        serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
    }

    pub(crate) fn client_address(&self, member: usize) -> SocketAddr {
        self.members[member].0.client
    }

    pub(crate) fn admin_address(&self, member: usize) -> SocketAddr {
        self.members[member].0.admin
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = String> {
        self.members
            .iter()
            .map(|(addresses, _)| format!("http://{}", addresses.client))
    }

    pub(crate) fn client(&self, member: usize, keyspace: &str) -> KeyspaceClient {
        KeyspaceClient::new(self.client_address(member), keyspace)
    }

    pub(crate) fn get(&self, member: usize, path: &str) -> Value {
        serde_json::from_str(&http::call("GET", self.admin_address(member), path, "").unwrap()).unwrap()
    }

    /// Sends an idempotent request to the members in turn, until one accepts it.
    pub(crate) fn call_leader(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = wait_until(path, TIMEOUT, || {
            let mut refusals = Vec::new();
            for (addresses, _) in &self.members {
                match http::call(method, addresses.admin, path, &body) {
                    Ok(response) => return Ok(response),
                    Err(refusal) => refusals.push(refusal),
                }
            }
            Err(refusals.join("\n"))
        });
        serde_json::from_str(&response.unwrap()).unwrap()
    }

    pub(crate) fn put_keyspace(&self, keyspace: &str, request: &Value) {
        self.call_leader("PUT", &format!("/v1/keyspaces/{keyspace}"), request);
        self.wait_for_layout(1);
    }

    pub(crate) fn split(&self, keyspace: &str, keys: &[impl serde::Serialize]) {
        let request = json!({"shards": keys.len() + 1, "partitioning": {"range": {"splitKeys": keys}}});
        self.put_keyspace(keyspace, &request);
    }

    /// Waits until all keyspaces have their shards, each with a leader and at least so many voters.
    pub(crate) fn wait_for_layout(&self, voters: usize) {
        let serves = |shard: &Value| shard["leader"].is_string() && list(&shard["voters"]).len() >= voters;
        let is_complete = |keyspace: &Value| {
            keyspace["state"] == "Active"
                && keyspace["currentShards"] == keyspace["desiredShards"]
                && list(&keyspace["shards"]).iter().all(serves)
        };
        wait_until("the layout is complete", TIMEOUT, || {
            let layout = self.call_leader("GET", "/v1/layout", &Value::Null);
            let done = list(&layout["operations"]).is_empty() && list(&layout["keyspaces"]).iter().all(is_complete);
            done.then_some(()).ok_or_else(|| layout.to_string())
        })
        .unwrap();
    }

    /// The shard map, a line for each shard.
    pub(crate) fn shards(&self) -> Vec<String> {
        self.wait_for_layout(1);
        let mut lines = Vec::new();
        for keyspace in list(&self.call_leader("GET", "/v1/layout", &Value::Null)["keyspaces"]) {
            for shard in list(&keyspace["shards"]) {
                let [id, start, end, epoch] = ["id", "start", "end", "epoch"].map(|field| &shard[field]);
                lines.push(format!(
                    "{} shard {id}: {start}..{end}, epoch {epoch}",
                    keyspace["name"]
                ));
            }
        }
        lines
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (member, (_, process)) in self.members.iter().enumerate() {
            log::print_after_failure(&name(member), process.log_path());
        }
    }
}
