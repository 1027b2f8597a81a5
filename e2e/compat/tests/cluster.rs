//! A cluster whose members may each run another build.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use althing_harness::command::wait_until;
use althing_launcher::{Addresses, Member, MemberSpec, http, reserve_host};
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
    members: althing_launcher::Cluster,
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
            members: Default::default(),
            directory: tempfile::tempdir().unwrap(),
            flags,
            environment: &[],
        };
        cluster.start(0, build);
        cluster.members.admin().form(id).unwrap();
        cluster
    }

    /// Runs the current build on the volume of [`FIRST_MEMBER`].
    pub(crate) fn open(directory: TempDir) -> Self {
        let mut cluster = Self {
            members: Default::default(),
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
        let member = self.members.members().len();
        self.start(member, build);
        self.join(member);
    }

    /// Adds a member that runs, and returns its id.
    pub(crate) fn add_learner(&self, member: usize) -> String {
        self.members.admin().add_learner(member).unwrap()
    }

    /// Adds and promotes a member that runs.
    pub(crate) fn join(&self, member: usize) {
        self.members.admin().join(member).unwrap();
    }

    fn launch(&self, member: usize, addresses: Addresses, build: &Build) -> Member {
        let name = &name(member);
        let data_dir = &self.directory().join(name);
        let mut command = MemberSpec {
            name,
            data_dir,
            addresses,
        }
        .command(&build.binary(NODE));
        command
            .args(SMALL_VOLUME)
            .args(self.flags)
            .envs(self.environment.iter().copied());
        Member::start(addresses, command, &data_dir.with_extension("log")).unwrap()
    }

    /// Starts a stopped member or the next new one, and waits for its admin API.
    pub(crate) fn start(&mut self, member: usize, build: &Build) {
        let former = self.members.members().get(member);
        let addresses = former.map_or_else(
            || Addresses::standard(reserve_host().unwrap()),
            |former| former.addresses,
        );
        let mut started = self.launch(member, addresses, build);
        let status = || http::call("GET", addresses.admin, "/v1/status", "");
        started.process.wait_until(TIMEOUT, status).unwrap();
        self.members.put(member, started);
    }

    /// The exit code of a build that must refuse a stopped member's volume.
    pub(crate) fn refusal(&self, member: usize, build: &Build) -> Option<i32> {
        let mut process = self.launch(member, self.members[member].addresses, build).process;
        let ended = wait_until("it exits", TIMEOUT, || {
            process.ended().unwrap().ok_or("it runs".to_owned())
        });
        ended.unwrap().code()
    }

    pub(crate) fn wait_until_ready(&mut self, member: usize) {
        let Member { addresses, process, .. } = &mut self.members[member];
        process.wait_until_ready(addresses.admin, TIMEOUT).unwrap();
    }

    pub(crate) fn stop(&mut self, member: usize) {
        let status = self.members[member].process.terminate().unwrap();
        assert!(status.success(), "member {member} ended with {status}");
    }

    pub(crate) fn kill(&mut self, member: usize) {
        self.members[member].process.kill().unwrap();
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
        self.members[member].addresses.client
    }

    pub(crate) fn admin_address(&self, member: usize) -> SocketAddr {
        self.members[member].addresses.admin
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = String> {
        self.members
            .members()
            .iter()
            .map(|member| format!("http://{}", member.addresses.client))
    }

    pub(crate) fn client(&self, member: usize, keyspace: &str) -> KeyspaceClient {
        KeyspaceClient::new(self.client_address(member), keyspace)
    }

    pub(crate) fn get(&self, member: usize, path: &str) -> Value {
        self.members.admin().get(member, path).unwrap()
    }

    pub(crate) fn call_leader(&self, method: &str, path: &str, body: &Value) -> Value {
        self.members.admin().call_leader(method, path, body).unwrap()
    }

    pub(crate) fn put_keyspace(&self, keyspace: &str, request: &Value) {
        self.members.admin().put_keyspace(keyspace, request, TIMEOUT).unwrap();
    }

    pub(crate) fn split(&self, keyspace: &str, keys: &[impl serde::Serialize]) {
        let request = json!({"shards": keys.len() + 1, "partitioning": {"range": {"splitKeys": keys}}});
        self.put_keyspace(keyspace, &request);
    }

    pub(crate) fn wait_for_layout(&self, voters: usize) {
        self.members.admin().wait_for_layout(voters, TIMEOUT).unwrap();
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
