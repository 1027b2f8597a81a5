//! Starts members of etcd or Althing on loopback, with their data in one folder.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use althing_admin::ShardList;
use althing_harness::background::{Background, bound};
use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::error::{Error, Result};
use althing_harness::http::call;
use althing_harness::ports::member_addresses;
use althing_harness::process::ProcessId;
use althing_launcher::{Addresses, MemberSpec};
use rustix::process::Signal;
use serde::de::DeserializeOwned;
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
/// Time limit for a member to hand over its leaderships and drain its connections.
const STOP_LIMIT: Duration = Duration::from_secs(120);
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

/// How a member's program is started.
struct Launch {
    wrapper: Vec<String>,
    program: PathBuf,
    arguments: Vec<String>,
    disk: Option<SlowDisk>,
    log: PathBuf,
}

impl Launch {
    fn start(&self) -> Result<Background> {
        let mut command = bound();
        command.args(&self.wrapper).arg(&self.program).args(&self.arguments);
        if let Some(disk) = &self.disk {
            disk.apply(&mut command);
        }
        Background::start(&mut command, &self.log)
    }
}

struct Member {
    client: SocketAddr,
    peer: SocketAddr,
    /// Used by our members only.
    admin: SocketAddr,
    process: Background,
    launch: Launch,
    /// The folder of its data.
    data: PathBuf,
}

/// Running members. They are killed on drop, and when this process's main thread ends.
pub(super) struct Cluster {
    members: Vec<Member>,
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
        let folder = folder.join(system.name().to_lowercase());
        fs::create_dir_all(&folder).map_err(Error::io("create", &folder))?;
        let addresses: Vec<Addresses> = (0..members).map(host).map(member_addresses).collect::<Result<_>>()?;
        let mut cluster = Self {
            members: Vec::new(),
            tls: programs.tls.clone(),
        };
        for (at, &Addresses { client, peer, admin }) in addresses.iter().enumerate() {
            let name = format!("bench-{at}");
            let (data, log) = (folder.join(&name), folder.join(format!("{name}.log")));
            let member = MemberSpec {
                name: &name,
                data_dir: &data,
                addresses: addresses[at],
            };
            let mut launch = match system {
                System::Etcd => Launch {
                    wrapper: Vec::new(),
                    program: programs.etcd.clone(),
                    arguments: cluster.etcd_args(&member, &addresses, programs.etcd_has_http_port),
                    disk: None,
                    log,
                },
                System::Althing => Launch {
                    wrapper: programs.wrapper.clone(),
                    program: programs.althing.clone(),
                    arguments: cluster.althing_args(&member),
                    disk: programs.disk.clone(),
                    log,
                },
            };
            launch.arguments.extend_from_slice(&programs.flags);
            cluster.members.push(Member {
                client,
                peer,
                admin,
                process: launch.start()?,
                launch,
                data,
            });
        }
        match system {
            System::Etcd => {}
            System::Althing => cluster.form()?,
        }
        cluster.wait_until_served(programs, &cluster.endpoints())?;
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

    /// How the members' URLs begin.
    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Calls the admin API of one of our members.
    fn call(&self, method: &str, admin: SocketAddr, path: &str, body: &str) -> std::result::Result<String, String> {
        match &self.tls {
            Some(tls) => tls.call(method, admin, path, body),
            None => call(method, admin, path, body),
        }
    }

    /// Asks one member after the other until one accepts: only the leader does, and on a busy machine it may change.
    pub(super) fn ask_leader(&self, method: &str, path: &str, body: &str) -> std::result::Result<String, String> {
        let mut refused = "there is no member".to_owned();
        for member in &self.members {
            match self.call(method, member.admin, path, body) {
                Ok(answer) => return Ok(answer),
                Err(error) => refused = error,
            }
        }
        Err(refused)
    }

    /// The members' addresses for clients.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.to_string()).collect()
    }

    /// The members' addresses for clients of the keyspace with this port.
    pub(super) fn endpoints_at(&self, port: u16) -> Vec<String> {
        let members = self.members.iter();
        members.map(|member| format!("{}:{port}", member.client.ip())).collect()
    }

    /// URLs of our members' admin ports.
    pub(super) fn admin_urls(&self) -> Vec<String> {
        let scheme = self.scheme();
        let members = self.members.iter();
        members.map(|member| format!("{scheme}://{}", member.admin)).collect()
    }

    /// The members' process ids.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(|member| member.process.id()).collect()
    }

    /// Kills a member with SIGKILL.
    pub(super) fn kill(&mut self, member: usize) -> Result<()> {
        self.members[member].process.kill()
    }

    /// Stops a member with SIGTERM, and waits until it has ended.
    pub(super) fn stop(&mut self, member: usize) -> Result<()> {
        let process = &mut self.members[member].process;
        if let Some(running) = ProcessId::of(process.id()) {
            running.signal(Signal::TERM)?;
        }
        let stopped = wait_until("the member has stopped", STOP_LIMIT, || {
            let ended = process.ended().map_err(|error| error.to_string())?;
            ended.map(drop).ok_or_else(|| "it runs".to_owned())
        });
        stopped.map_err(|error| self.blame(error))
    }

    /// Starts a member again that was killed or stopped.
    pub(super) fn start_again(&mut self, member: usize) -> Result<()> {
        let member = &mut self.members[member];
        member.process = member.launch.start()?;
        Ok(())
    }

    /// Bytes that each member has on the disk.
    pub(super) fn disk(&self) -> Vec<u64> {
        self.members.iter().map(|member| usage::disk(&member.data)).collect()
    }

    /// What each member has used since its start.
    pub(super) fn usage(&self) -> Result<Vec<Usage>> {
        self.members
            .iter()
            .map(|member| usage::of(member.process.id()))
            .collect()
    }

    /// Processor time of all members so far, in seconds.
    pub(super) fn cpu(&self) -> Result<f64> {
        Ok(self.usage()?.iter().map(|usage| usage.cpu).sum())
    }

    fn statuses(&self) -> Result<Vec<Value>> {
        self.members
            .iter()
            .map(|member| {
                wait_until("a member answers", READY_LIMIT, || {
                    self.call("GET", member.admin, "/v1/status", "")
                })
            })
            .map(|answer| parse(&answer?))
            .collect::<Result<Vec<Value>>>()
            .map_err(|error| self.blame(error))
    }

    /// Forms a cluster of our members: bootstraps the first one, adds the others as learners and promotes them.
    fn form(&self) -> Result<()> {
        let statuses = self.statuses()?;
        let cluster = json!({"clusterId": CLUSTER}).to_string();
        wait_until("the first member makes a cluster", READY_LIMIT, || {
            self.call("POST", self.members[0].admin, "/v1/bootstrap", &cluster)
        })
        .map_err(|error| self.blame(error))?;
        let ask = |path: &str, body: &Value| {
            wait_until(path, READY_LIMIT, || self.ask_leader("POST", path, &body.to_string()))
                .map_err(|error| self.blame(error))
        };
        for (member, status) in self.members.iter().zip(&statuses).skip(1) {
            let id = status["memberId"].as_str().unwrap_or_default();
            ask(
                "/v1/members",
                &json!({
                    "id": id, "name": status["name"], "peerAddress": member.peer.to_string(),
                    "clientUrls": [format!("{}://{}", self.scheme(), member.client)],
                }),
            )?;
            // Refused until the learner has caught up.
            ask(&format!("/v1/members/{id}/promote"), &json!({}))?;
        }
        Ok(())
    }

    /// Splits our default keyspace into `shards` shards, and waits until all operations are done.
    pub(super) fn cut(&self, shards: u32) -> Result<()> {
        if shards == 1 {
            return Ok(());
        }
        let wanted = json!({"shards": shards, "partitioning": {"range": {"splitKeys": split_keys(shards)}}});
        self.declare("default", &wanted, READY_LIMIT, |_| {})
    }

    /// Declares one of our keyspaces, and waits until it has the shards that `wanted` asks for and no operation is
    /// left. `progress` receives the present number of shards.
    pub(super) fn declare(
        &self,
        keyspace: &str,
        wanted: &Value,
        limit: Duration,
        progress: impl Fn(u64),
    ) -> Result<()> {
        self.mapped()?;
        let path = format!("/v1/keyspaces/{keyspace}");
        let taken = wait_until("the leader takes the layout", READY_LIMIT, || {
            self.ask_leader("PUT", &path, &wanted.to_string())
        });
        taken.map_err(|error| self.blame(error))?;
        let shards = wanted["shards"].as_u64();
        let cut = wait_until("the keyspace has its shards", limit, || {
            let layout = self.layout()?;
            let mut keyspaces = layout["keyspaces"].as_array().into_iter().flatten();
            let keyspace = keyspaces
                .find(|other| other["name"] == keyspace)
                .unwrap_or(&Value::Null);
            let current = keyspace["currentShards"].as_u64();
            progress(current.unwrap_or_default());
            let idle = layout["operations"].as_array().is_some_and(Vec::is_empty);
            if current == shards && idle {
                Ok(())
            } else {
                Err(format!(
                    "{current:?} shards, {}; under way: {}",
                    keyspace["message"], layout["operations"]
                ))
            }
        });
        cut.map_err(|error| self.blame(error))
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
        let layout = wait_until("the leader tells the layout", READY_LIMIT, || self.layout())?;
        let mut keyspaces = layout["keyspaces"].as_array().into_iter().flatten();
        let found = keyspaces.find(|other| other["name"] == keyspace);
        let voters = found.and_then(|found| found["shards"][0]["voters"].as_array());
        let holds = |status: &Value| voters.is_some_and(|voters| voters.contains(&status["memberId"]));
        Ok(self.statuses()?.iter().map(holds).collect())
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
        let answer = self.call("GET", self.members[0].admin, "/v1/layout", "")?;
        serde_json::from_str(&answer).map_err(|error| error.to_string())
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
                let members = self.members.iter();
                let leader = members
                    .map(|member| member.admin)
                    .find_map(|admin| Some((admin, self.shard_at_leader(admin, &shard)?)));
                let (admin, seen) = leader.ok_or("it has no leader")?;
                let reads = &seen["reads"];
                if reads["mode"] != mode {
                    self.call("PUT", admin, &path, &json!({"mode": mode}).to_string())?;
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
        let pages = self.members.iter().map(|member| {
            let page = self.call("GET", member.admin, "/metrics", "");
            page.map(|text| Scrape::parse(&text))
        });
        let all: std::result::Result<Vec<_>, String> = pages.collect();
        all.map_err(|what| self.blame(Error::refused(what, "run it again")))
    }

    /// The whole log of each member.
    pub(super) fn logs(&self) -> Result<Vec<String>> {
        let paths = self.members.iter().map(|member| &member.launch.log);
        paths
            .map(|path| fs::read_to_string(path).map_err(Error::io("read", path)))
            .collect()
    }

    /// Adds up the highest term of each of our Raft groups.
    pub(super) fn sum_of_terms(&self) -> Result<u64> {
        let mut terms = BTreeMap::new();
        for member in &self.members {
            let answer = wait_until("a member lists its shards", READY_LIMIT, || {
                self.call("GET", member.admin, "/v1/shards", "")
            })?;
            let list: ShardList = parse(&answer)?;
            for shard in list.shards {
                let highest = terms.entry(shard.id).or_insert(0);
                *highest = shard.term.max(*highest);
            }
        }
        Ok(terms.values().sum())
    }

    /// The status of a shard from its leader; `None` if this member does not lead it.
    fn shard_at_leader(&self, admin: SocketAddr, shard: &str) -> Option<Value> {
        let answer = self.call("GET", admin, "/v1/shards", "").ok()?;
        let all: Value = serde_json::from_str(&answer).ok()?;
        let mut shards = all["shards"].as_array()?.iter();
        let seen = shards.find(|seen| seen["id"].as_u64().is_some_and(|id| shard.parse() == Ok(id)))?;
        (seen["role"] == "Leader").then(|| seen.clone())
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
    fn blame(&self, error: Error) -> Error {
        let logs: Vec<String> = self.members.iter().map(|member| member.process.log()).collect();
        Error::refused(
            format!("{error}\n{}", logs.join("\n---\n")),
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

fn parse<T: DeserializeOwned>(answer: &str) -> Result<T> {
    serde_json::from_str(answer).map_err(|source| Error::Json {
        what: "a member's status".to_owned(),
        source,
    })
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
