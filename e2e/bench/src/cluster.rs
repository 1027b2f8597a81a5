//! Starts members of etcd or Althing on loopback, with their data in one folder.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use althing_admin::ShardList;
use althing_admin::load::BOOTSTRAP_LOADING_PATH;
use althing_admin::tenants::{LIST_PATH, TenantList};
use althing_harness::background::bound;
use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::error::{Error, Result};
use althing_harness::ports::member_addresses;
use althing_launcher::{Addresses, ClusterAdmin, Member, MemberSpec};
use serde_json::{Value, json};

use super::disk::SlowDisk;
use super::plan::split_keys;
use super::report::System;
use super::scrape::Scrape;
use super::tls::Tls;
use super::usage::{self, Usage};

/// Members of each system.
pub(super) const MEMBERS: usize = 3;
/// Time limit until a member serves. It opens an empty volume and fills its first log segment in a second or two.
pub(super) const READY_LIMIT: Duration = Duration::from_secs(60);
/// Bytes that etcd's database may have: more than any run writes. By default etcd refuses writes beyond 2 GiB.
const ETCD_QUOTA_BYTES: u64 = 64 << 30;
/// The scheduler plans once a second. If nothing moves for this long, it has nothing left to do.
const SETTLED_AFTER: Duration = Duration::from_secs(3);
/// Cluster id of our members.
const CLUSTER: &str = "00000000000000be";

/// Paths of the programs.
pub(super) struct Programs {
    etcd: PathBuf,
    pub(super) etcdctl: PathBuf,
    althing: PathBuf,
    /// Slows down the syncs of our members; `None`: the disk as it is.
    disk: Option<SlowDisk>,
    /// `None`: members and clients speak plain text.
    tls: Option<Tls>,
    /// etcd gets `--listen-client-http-urls`.
    pub(super) etcd_has_http_port: bool,
    /// A command that executes our members, such as `env`.
    pub(super) wrapper: Vec<String>,
    /// More flags for the members of either system.
    pub(super) flags: Vec<String>,
}

impl Programs {
    /// Takes etcd's programs from `etcd`. They are needed even if only our members are measured, because `etcdctl`
    /// checks whether a member serves.
    pub(super) fn new(etcd: &Binaries, althing: &Path, disk: Option<SlowDisk>) -> Self {
        Self {
            etcd: etcd.path("etcd"),
            etcdctl: etcd.path("etcdctl"),
            althing: althing.to_owned(),
            disk,
            tls: None,
            etcd_has_http_port: false,
            wrapper: Vec::new(),
            flags: Vec::new(),
        }
    }

    /// Gives certificates to the members of both systems and to their clients, and writes them into `folder`.
    pub(super) fn with_tls(mut self, folder: &Path) -> Result<Self> {
        // etcd's members refuse a peer whose certificate lacks the address that its connection comes from. On loopback
        // that is 127.0.0.1 for all of them.
        let addresses = (0..MEMBERS).map(host).chain([Ipv4Addr::LOCALHOST]);
        let addresses = addresses.map(|address| address.to_string()).collect();
        self.tls = Some(Tls::create(folder, addresses)?);
        Ok(self)
    }

    pub(super) fn tls_files(&self) -> Option<[PathBuf; 3]> {
        self.tls.as_ref().map(Tls::files)
    }
}

/// Running members. They are killed on drop, and when this process's main thread ends.
pub(super) struct Cluster {
    /// The cluster id of our members.
    pub(super) id: &'static str,
    members: althing_launcher::Cluster,
    /// The folder of each one's data.
    data: Vec<PathBuf>,
    /// `None`: plain text.
    tls: Option<Tls>,
}

impl Cluster {
    /// Starts a cluster and waits until every member serves.
    pub(super) fn start(system: System, programs: &Programs, folder: &Path) -> Result<Self> {
        Self::start_members(system, MEMBERS, programs, folder)
    }

    /// The same with so many members.
    pub(super) fn start_members(system: System, members: usize, programs: &Programs, folder: &Path) -> Result<Self> {
        let cluster = Self::launch(system, members, programs, folder)?;
        if system == System::Althing {
            cluster.check(cluster.admin().form(cluster.id))?;
        }
        cluster.wait_until_served(programs, &cluster.endpoints())?;
        Ok(cluster)
    }

    /// Starts a cluster of ours whose `default` waits for a load.
    pub(super) fn start_closed(id: &'static str, programs: &Programs, folder: &Path) -> Result<Self> {
        let mut cluster = Self::launch(System::Althing, MEMBERS, programs, folder)?;
        cluster.id = id;
        cluster.check(cluster.admin().form_by(BOOTSTRAP_LOADING_PATH, id))?;
        Ok(cluster)
    }

    fn launch(system: System, members: usize, programs: &Programs, folder: &Path) -> Result<Self> {
        let folder = folder.join(system.name().to_lowercase());
        fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
        let addresses: Vec<Addresses> = (0..members).map(host).map(member_addresses).collect::<Result<_>>()?;
        let mut cluster = Self {
            id: CLUSTER,
            members: Default::default(),
            data: Vec::new(),
            tls: programs.tls.clone(),
        };
        for at in 0..members {
            let name = format!("bench-{at}");
            let (data, log) = (folder.join(&name), folder.join(format!("{name}.log")));
            let member = MemberSpec {
                name: &name,
                data_dir: &data,
                addresses: addresses[at],
            };
            let mut command = bound();
            match system {
                System::Etcd => {
                    let arguments = cluster.etcd_args(&member, &addresses, programs.etcd_has_http_port);
                    command.arg(&programs.etcd).args(arguments);
                }
                System::Althing => {
                    command
                        .args(&programs.wrapper)
                        .arg(&programs.althing)
                        .args(cluster.althing_args(&member));
                    if let Some(disk) = &programs.disk {
                        disk.apply(&mut command);
                    }
                }
            }
            command.args(&programs.flags);
            let started = Member::start(addresses[at], command, &log);
            cluster
                .members
                .put(at, started.map_err(Error::io("start the program of", &log))?);
            cluster.data.push(data);
        }
        Ok(cluster)
    }

    /// Waits until the members serve clients at these addresses.
    pub(super) fn wait_until_served(&self, programs: &Programs, endpoints: &[String]) -> Result<()> {
        let served = wait_until("all members serve clients", READY_LIMIT, || {
            let endpoints = format!("--endpoints={}", endpoints.join(","));
            let mut etcdctl = Command::new(&programs.etcdctl);
            etcdctl.args([&endpoints, "endpoint", "health"]).args(self.client_tls());
            run(&mut etcdctl).map(drop).map_err(|error| error.to_string())
        });
        served.map_err(|error| self.blame(error))
    }

    /// What etcd's clients need to speak TLS; nothing without TLS.
    pub(super) fn client_tls(&self) -> Vec<String> {
        let tls = self.tls.as_ref();
        tls.map_or_else(Vec::new, |tls| tls.arguments(["cert", "key", "cacert"]))
    }

    /// What `althing` needs to save and load all keyspaces.
    pub(super) fn cli_flags(&self) -> Vec<String> {
        let endpoints = self.endpoints().into_iter();
        let endpoints = endpoints.map(|address| format!("--endpoint={}://{address}", self.scheme()));
        let admin = format!("--admin={}", self.admin_urls().join(","));
        endpoints.chain([admin]).chain(self.client_tls()).collect()
    }

    pub(super) fn tenants(&self) -> Result<TenantList> {
        let list = self.check(self.admin().get(0, LIST_PATH))?;
        serde_json::from_value(list).map_err(|error| self.blame(error))
    }

    /// How the members' URLs begin.
    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// The admin ports of our members.
    fn admin(&self) -> ClusterAdmin {
        match self.tls.clone() {
            Some(tls) => self
                .members
                .admin()
                .through(move |method, port, path, body| tls.call(method, port, path, body)),
            None => self.members.admin(),
        }
    }

    fn check<T>(&self, outcome: std::result::Result<T, String>) -> Result<T> {
        outcome.map_err(|why| self.blame(why))
    }

    /// Has the leader of our members take a request.
    pub(super) fn put(&self, path: &str, body: &Value) -> Result<()> {
        self.check(self.admin().call_leader("PUT", path, body).map(drop))
    }

    /// The members' addresses for clients.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.members
            .members()
            .iter()
            .map(|member| member.addresses.client.to_string())
            .collect()
    }

    /// The members' addresses for clients of the keyspace with this port.
    pub(super) fn endpoints_at(&self, port: u16) -> Vec<String> {
        let members = self.members.members().iter();
        members
            .map(|member| format!("{}:{port}", member.addresses.client.ip()))
            .collect()
    }

    /// Creates tenants of one shard with a port each, and returns the members' addresses for their clients.
    pub(super) fn create_tenants(&self, tenants: usize) -> Result<Vec<String>> {
        self.mapped()?;
        let mut addresses = Vec::new();
        for tenant in 0..tenants {
            let (path, port) = (format!("/v1/keyspaces/tenant-{tenant}"), free_port()?);
            self.put(&path, &json!({"shards": 1, "port": port}))?;
            addresses.extend(self.endpoints_at(port));
        }
        Ok(addresses)
    }

    /// URLs of our members' admin ports.
    pub(super) fn admin_urls(&self) -> Vec<String> {
        let scheme = self.scheme();
        let members = self.members.members().iter();
        members
            .map(|member| format!("{scheme}://{}", member.addresses.admin))
            .collect()
    }

    /// The members' process ids.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.members
            .members()
            .iter()
            .map(|member| member.process.id())
            .collect()
    }

    /// Kills a member with SIGKILL.
    pub(super) fn kill(&mut self, member: usize) -> Result<()> {
        self.members[member].process.kill().map_err(|error| self.blame(error))
    }

    /// Stops a member with SIGTERM, and waits until it has ended.
    pub(super) fn stop(&mut self, member: usize) -> Result<()> {
        self.members[member]
            .process
            .terminate()
            .map(drop)
            .map_err(|error| self.blame(error))
    }

    /// Starts a member again that was killed or stopped.
    pub(super) fn start_again(&mut self, member: usize) -> Result<()> {
        self.members[member].restart().map_err(|error| self.blame(error))
    }

    /// Bytes that each member has on the disk.
    pub(super) fn disk(&self) -> Vec<u64> {
        self.data.iter().map(|data| usage::disk(data)).collect()
    }

    /// The folder of a member's data.
    pub(super) fn data_folder(&self, member: usize) -> &Path {
        &self.data[member]
    }

    /// What each member has used since its start.
    pub(super) fn usage(&self) -> Result<Vec<Usage>> {
        self.members
            .members()
            .iter()
            .map(|member| usage::of(member.process.id()))
            .collect()
    }

    /// Processor time of all members so far, in seconds.
    pub(super) fn cpu(&self) -> Result<f64> {
        Ok(self.usage()?.iter().map(|usage| usage.cpu).sum())
    }

    /// Splits our default keyspace into `shards` shards, and waits until all operations are done.
    pub(super) fn cut(&self, shards: u32) -> Result<()> {
        if shards == 1 {
            return Ok(());
        }
        let wanted = json!({"shards": shards, "partitioning": {"range": {"splitKeys": split_keys(shards)}}});
        self.declare("default", &wanted, READY_LIMIT)
    }

    /// Declares one of our keyspaces, and waits until it has its shards and no operation is left.
    pub(super) fn declare(&self, keyspace: &str, wanted: &Value, limit: Duration) -> Result<()> {
        self.mapped()?;
        self.check(self.admin().put_keyspace(keyspace, wanted, limit))
    }

    /// Waits until replicas and leaders have stopped moving.
    pub(super) fn wait_until_settled(&self, limit: Duration) -> Result<()> {
        let (mut last, mut since) = (Vec::new(), Instant::now());
        let settled = wait_until("the shards have stopped moving", limit, || {
            let layout = self.layout()?;
            let keyspaces = layout["keyspaces"].as_array().into_iter().flatten();
            let shards = keyspaces.filter_map(|keyspace| keyspace["shards"].as_array()).flatten();
            let state: Vec<Value> = shards
                .map(|shard| &shard["leader"])
                .chain([&layout["version"]])
                .cloned()
                .collect();
            if state != last || layout["operations"] != json!([]) {
                (last, since) = (state, Instant::now());
            }
            (since.elapsed() >= SETTLED_AFTER)
                .then_some(())
                .ok_or_else(|| layout["operations"].to_string())
        });
        settled.map_err(|error| self.blame(error))
    }

    /// For each of our members, whether it votes in the first shard of a keyspace.
    pub(super) fn holders(&self, keyspace: &str) -> Result<Vec<bool>> {
        let layout = self.check(self.layout())?;
        let mut keyspaces = layout["keyspaces"].as_array().into_iter().flatten();
        let found = keyspaces.find(|other| other["name"] == keyspace);
        let voters = found.and_then(|found| found["shards"][0]["voters"].as_array());
        let holds = |status: &Value| voters.is_some_and(|voters| voters.contains(&status["memberId"]));
        let statuses = (0..self.data.len()).map(|member| self.admin().get(member, "/v1/status"));
        self.check(statuses.map(|status| Ok(holds(&status?))).collect())
    }

    /// Waits until there is a shard map.
    pub(super) fn mapped(&self) -> Result<()> {
        let mapped = wait_until(
            "there is a shard map",
            READY_LIMIT,
            || match self.layout()?["version"].as_u64() {
                Some(version) if version > 0 => Ok(()),
                version => Err(format!("version {version:?}")),
            },
        );
        mapped.map_err(|error| self.blame(error))
    }

    /// The layout, as the first member sees it.
    fn layout(&self) -> std::result::Result<Value, String> {
        self.admin().get(0, "/v1/layout")
    }

    /// Ids of the groups with the default keyspace's keys.
    pub(super) fn data_shards(&self) -> Result<Vec<String>> {
        let layout = self.layout().map_err(|what| Error::refused(what, "run it again"))?;
        let shards = layout["keyspaces"][0]["shards"].as_array();
        Ok(shards
            .into_iter()
            .flatten()
            .map(|shard| shard["id"].to_string())
            .collect())
    }

    /// Sets the read mode of our default keyspace's shards, and waits until their leaders use it.
    pub(super) fn read_by(&self, mode: &str) -> Result<()> {
        self.mapped()?;
        for shard in self.data_shards()? {
            let path = format!("/v1/shards/{shard}/reads");
            let done = wait_until(&format!("shard {shard} is read by {mode}"), READY_LIMIT, || {
                let leader = (0..self.data.len()).find_map(|member| {
                    let all = self.admin().get(member, "/v1/shards").ok()?;
                    let mut shards = all["shards"].as_array()?.iter();
                    let seen = shards.find(|seen| seen["id"].as_u64().is_some_and(|id| shard.parse() == Ok(id)))?;
                    (seen["role"] == "Leader").then(|| (member, seen.clone()))
                });
                let (member, seen) = leader.ok_or("it has no leader")?;
                let reads = &seen["reads"];
                if reads["mode"] != mode {
                    self.admin()
                        .call(member, "PUT", &path, &json!({"mode": mode}).to_string())?;
                    return Err(format!("its reads are {reads}"));
                }
                // A hibernating group holds no lease; its leader takes one when the first request wakes it.
                if mode == "ReadIndex" || reads["local"] == true || seen["hibernating"] == true {
                    Ok(())
                } else {
                    Err(format!("its reads are {reads}"))
                }
            });
            done.map_err(|error| self.blame(error))?;
        }
        Ok(())
    }

    /// The metrics of each of our members.
    pub(super) fn scrape(&self) -> Result<Vec<Scrape>> {
        let pages = (0..self.data.len()).map(|member| self.admin().call(member, "GET", "/metrics", ""));
        self.check(pages.map(|page| Ok(Scrape::parse(&page?))).collect())
    }

    /// The whole log of each member.
    pub(super) fn logs(&self) -> Result<Vec<String>> {
        let paths = self.members.members().iter().map(|member| member.process.log_path());
        paths
            .map(|path| fs::read_to_string(path).map_err(Error::io("read", path)))
            .collect()
    }

    /// Adds up the highest term of each of our Raft groups.
    pub(super) fn sum_of_terms(&self) -> Result<u64> {
        let mut terms = BTreeMap::new();
        for member in 0..self.data.len() {
            let list = self.check(self.admin().get(member, "/v1/shards"))?;
            let list: ShardList = serde_json::from_value(list).map_err(|error| self.blame(error))?;
            for shard in list.shards {
                let highest = terms.entry(shard.id).or_insert(0);
                *highest = shard.term.max(*highest);
            }
        }
        Ok(terms.values().sum())
    }

    /// Arguments for etcd with its default settings, which include fsync, and more room.
    fn etcd_args(&self, member: &MemberSpec<'_>, all: &[Addresses], has_http_port: bool) -> Vec<String> {
        let scheme = self.scheme();
        let cluster: Vec<String> = all
            .iter()
            .enumerate()
            .map(|(at, Addresses { peer, .. })| format!("bench-{at}={scheme}://{peer}"))
            .collect();
        let mut arguments = member.etcd_arguments(scheme, &cluster.join(","));
        arguments.push(format!("--quota-backend-bytes={ETCD_QUOTA_BYTES}"));
        arguments.push("--log-level=warn".to_owned());
        if has_http_port {
            arguments.push(format!(
                "--listen-client-http-urls={scheme}://{}",
                member.addresses.admin
            ));
        }
        if let Some(tls) = &self.tls {
            arguments.extend(["--client-cert-auth", "--peer-client-cert-auth"].map(str::to_owned));
            arguments.extend(tls.arguments(["cert-file", "key-file", "trusted-ca-file"]));
            arguments.extend(tls.arguments(["peer-cert-file", "peer-key-file", "peer-trusted-ca-file"]));
        }
        arguments
    }

    /// Arguments for our program with its default settings.
    fn althing_args(&self, member: &MemberSpec<'_>) -> Vec<String> {
        let mut arguments = member.arguments();
        arguments.push("--log-filter=info".to_owned());
        if let Some(tls) = &self.tls {
            arguments.extend(tls.arguments(["client-cert-file", "client-key-file", "client-ca-file"]));
            arguments.extend(tls.arguments(["peer-cert-file", "peer-key-file", "peer-ca-file"]));
        }
        arguments
    }

    /// Adds the ends of the members' logs to an error.
    fn blame(&self, error: impl std::fmt::Display) -> Error {
        Error::refused(
            format!("{error}\n{}", self.members.log_ends()),
            "read the members' logs above",
        )
    }
}

/// Starts members without data, and deletes what they wrote.
pub(super) fn with_members<T>(
    system: System,
    programs: &Programs,
    folder: &Path,
    act: impl FnOnce(&mut Cluster) -> Result<T>,
) -> Result<T> {
    let folder = folder.join("run");
    fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
    let mut cluster = Cluster::start(system, programs, &folder)?;
    let outcome = act(&mut cluster)?;
    drop(cluster);
    fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))?;
    Ok(outcome)
}

/// Address of a member. All of 127.0.0.0/8 is loopback. Each member has its own address, so that all can serve a
/// keyspace at the same port. None has 127.0.0.1: clients' connections take ports there.
fn host(member: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, 2 + member as u8)
}

/// A port for a keyspace. It was free at the first member a moment ago, and no other program of this process has it.
pub(super) fn free_port() -> Result<u16> {
    Ok(member_addresses(host(0))?.client.port())
}
