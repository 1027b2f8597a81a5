//! Real processes on loopback addresses. Tests wait by polling a condition with a deadline; nothing sleeps to
//! synchronise.

pub(crate) mod http1;
pub(crate) mod http2;
pub(crate) mod logs;
pub(crate) mod lost;
pub(crate) mod proxy;
pub(crate) mod random;
pub(crate) mod raw;
pub(crate) mod requests;

use althing_admin::client::{AdminClient, AdminError};
use althing_admin::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, KeyspaceRequest, KeyspaceStatus, Member, NodeStatus,
    Partitioning, Problem, ProblemReason,
};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use althing_launcher::{Addresses, MemberSpec, Process, SMALL_SEGMENT_BYTES};
use std::fmt::Debug;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

pub(crate) const CLUSTER: &str = "00000000000000c1";
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// An address for this test alone, so that fixed ports are free: all of 127.0.0.0/8 is loopback.
pub(crate) fn loopback() -> String {
    althing_launcher::reserve_host().unwrap().to_string()
}

/// `ALTHING_TEST_NODE` names another binary to test, such as a release build.
pub(crate) fn binary() -> std::ffi::OsString {
    std::env::var_os("ALTHING_TEST_NODE").unwrap_or_else(|| env!("CARGO_BIN_EXE_althing-node").into())
}

/// Our binary under a name of etcd's, so that it takes etcd's flags.
pub(crate) fn etcd_command(name: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_althing-node"));
    command
        .arg0(name)
        .env_clear()
        .env("ALTHING_WAL_SEGMENT_BYTES", SMALL_SEGMENT_BYTES.to_string());
    command
}

/// Polls until the condition returns a value. Panics with the last error when the deadline has passed.
pub(crate) async fn eventually<T, F: Future<Output = Result<T, String>>>(what: &str, mut look: impl FnMut() -> F) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        match look().await {
            Ok(value) => return value,
            Err(missing) => assert!(Instant::now() < end, "{what}: {missing}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// One node: its volume, and its process while it runs.
pub(crate) struct Node {
    pub(crate) name: String,
    host: String,
    dir: tempfile::TempDir,
    extra: Vec<String>,
    env: Vec<(String, PathBuf)>,
    /// Arguments of the shell's `ulimit` for the process.
    ulimit: Option<&'static str>,
    data: Option<PathBuf>,
    process: Option<Process>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        logs::print_after_failure(&self.name, &self.log_path());
    }
}

impl Node {
    pub(crate) fn start(name: &str) -> Self {
        Self::start_with(name, &[])
    }

    pub(crate) fn start_with(name: &str, extra: &[&str]) -> Self {
        let mut node = Self::prepare(name, tempfile::tempdir().unwrap(), extra);
        node.run();
        node
    }

    /// A node that does not run yet.
    pub(crate) fn prepare(name: &str, dir: tempfile::TempDir, extra: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            host: loopback(),
            dir,
            extra: extra.iter().map(|arg| (*arg).to_owned()).collect(),
            env: Vec::new(),
            ulimit: None,
            data: None,
            process: None,
        }
    }

    /// Sets the environment of the next runs.
    pub(crate) fn with_env(&mut self, env: Vec<(String, PathBuf)>) {
        self.env = env;
    }

    /// Limits the next runs as the shell's `ulimit` does with these arguments.
    pub(crate) fn with_ulimit(&mut self, arguments: &'static str) {
        self.ulimit = Some(arguments);
    }

    /// Puts the volume into another directory. To be called before the first run.
    pub(crate) fn with_data_dir(&mut self, dir: PathBuf) {
        self.data = Some(dir);
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data.clone().unwrap_or_else(|| self.dir.path().join("data"))
    }

    /// Id of the running process.
    pub(crate) fn pid(&self) -> rustix::process::Pid {
        self.process.as_ref().unwrap().pid()
    }

    /// Bytes of memory that the process has now.
    pub(crate) fn memory(&self) -> u64 {
        self.bytes_in_status("VmRSS:")
    }

    /// The most that it has had.
    pub(crate) fn peak_memory(&self) -> u64 {
        self.bytes_in_status("VmHWM:")
    }

    fn bytes_in_status(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid().as_raw_pid())).unwrap();
        // "VmRSS:     2048 kB"
        let resident = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        resident.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
    }

    /// User and system time, in hundredths of a second.
    pub(crate) fn cpu_ticks(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid().as_raw_pid())).unwrap();
        let times = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
        times.map(|ticks| ticks.parse::<u64>().unwrap()).sum()
    }

    /// Gives the node another address, from its next run on.
    pub(crate) fn move_away(&mut self) {
        self.host = loopback();
    }

    /// Sends a signal to the process, such as SIGSTOP or SIGCONT.
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(self.pid(), signal).unwrap();
    }

    /// Gives the node the address of another one.
    pub(crate) fn in_place_of(&mut self, other: &Node) {
        self.host.clone_from(&other.host);
    }

    /// HOST:PORT for clients.
    pub(crate) fn client_address(&self) -> String {
        format!("{}:2379", self.host)
    }

    /// Whether the process has ended by itself.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.process
            .as_mut()
            .is_none_or(|process| process.ended().unwrap().is_some())
    }

    /// Waits until the process ends by itself.
    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        let process = self.process.as_mut().unwrap();
        let ended = || std::future::ready(process.ended().unwrap().ok_or("it goes on".to_owned()));
        eventually("the process ends", ended).await.code()
    }

    /// Adds flags for the next run.
    pub(crate) fn require(&mut self, extra: &[&str]) {
        self.extra.extend(extra.iter().map(|arg| (*arg).to_owned()));
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    pub(crate) fn command(&self) -> Command {
        let program = binary();
        let mut command = match self.ulimit {
            None => Command::new(program),
            Some(arguments) => {
                let mut shell = Command::new("/bin/sh");
                let script = format!("ulimit {arguments} && exec \"$0\" \"$@\"");
                shell.arg("-c").arg(script).arg(program);
                shell
            }
        };
        let member = MemberSpec {
            name: &self.name,
            data_dir: &self.data_dir(),
            addresses: Addresses::standard(self.host.parse().unwrap()),
        };
        // The members of a cluster divide their groups among event loops in different ways.
        let ordinal = self
            .name
            .chars()
            .last()
            .and_then(|last| last.to_digit(10))
            .unwrap_or_default();
        command
            .env_clear()
            .env("ALTHING_RAFT_THREADS", (1 + ordinal % 3).to_string())
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .args(member.arguments());
        let segments = "--wal-segment-bytes";
        if !self.extra.iter().any(|arg| arg == segments) {
            command.args([segments, &SMALL_SEGMENT_BYTES.to_string()]);
        }
        command.args(["--log-filter", "info"]).args(&self.extra);
        command
    }

    pub(crate) fn run(&mut self) {
        self.process = Some(Process::start(&mut self.command(), &self.log_path()).unwrap());
    }

    /// As `run`, with a command that the caller has made of [`Node::command`].
    pub(crate) fn run_command(&mut self, command: &mut Command) {
        self.process = Some(Process::start(command, &self.log_path()).unwrap());
    }

    /// As `run`, with another stderr than its log file.
    pub(crate) fn run_with_stderr(&mut self, stderr: impl Into<Stdio>) {
        let mut command = self.command();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        self.process = Some(Process::start_redirected(&mut command, &self.log_path()).unwrap());
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.process.take().unwrap().terminate().unwrap()
    }

    /// Empties the volume.
    pub(crate) fn wipe(&self) {
        std::fs::remove_dir_all(self.data_dir()).unwrap();
    }

    pub(crate) fn peer_addr(&self) -> String {
        format!("{}:2380", self.host)
    }

    pub(crate) fn admin_url(&self) -> String {
        format!("http://{}:2381", self.host)
    }

    pub(crate) fn admin(&self) -> AdminClient {
        AdminClient::new(&self.admin_url()).unwrap()
    }

    /// The page that Prometheus scrapes.
    pub(crate) async fn metrics(&self) -> String {
        let address = self.admin_url().replace("http://", "");
        http1::get(address, "/metrics").await.unwrap()
    }

    /// A port for clients, such as that of a keyspace.
    pub(crate) fn endpoint_at(&self, port: u16) -> Endpoint {
        Endpoint::from_shared(format!("http://{}:{port}", self.host)).unwrap()
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        self.endpoint_at(2379)
    }

    /// A connection of its own, which is made when the first request is sent.
    pub(crate) fn channel(&self) -> Channel {
        self.endpoint().connect_lazy()
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.endpoint().timeout(Duration::from_secs(10)).connect_lazy())
    }

    pub(crate) async fn status(&self) -> NodeStatus {
        eventually(&format!("{} answers", self.name), || async {
            self.admin().status().await.map_err(|error| error.to_string())
        })
        .await
    }

    pub(crate) async fn ready(&self) -> NodeStatus {
        eventually(&format!("{} is ready", self.name), || async {
            let status = self.admin().status().await.map_err(|error| error.to_string())?;
            if status.ready {
                Ok(status)
            } else {
                Err(status.not_ready_reason)
            }
        })
        .await
    }

    pub(crate) async fn bootstrap(&self) {
        self.status().await;
        self.admin()
            .bootstrap(&BootstrapRequest {
                cluster_id: CLUSTER.to_owned(),
            })
            .await
            .unwrap();
        self.ready().await;
    }

    /// Waits until the log of the first shard no longer has this entry. A checkpoint runs beside writes, and may end long after them.
    pub(crate) async fn compacts_past(&self, index: u64) {
        eventually(&format!("{} compacts its log", self.name), || async {
            let first = shard(&self.status().await, 1).first_index;
            let is_compacted = first > Some(index);
            is_compacted.then_some(()).ok_or(format!("it begins at {first:?}"))
        })
        .await;
    }

    /// One put, tried once: a retry could hide a double apply.
    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<i64, tonic::Status> {
        let request = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let answer = self.kv().await.put(request).await?.into_inner();
        Ok(answer.header.unwrap().revision)
    }

    /// A put that only prepares a test. It is repeated if the leader changes, as it may on a busy machine.
    pub(crate) async fn fill(&self, key: &str, value: &str) {
        eventually("a put is taken", || async {
            match self.put(key, value).await {
                Ok(_) => Ok(()),
                Err(status) if status.message().contains("leader changed") => Err(status.to_string()),
                Err(status) => panic!("{status}"),
            }
        })
        .await;
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<i64, tonic::Status> {
        let request = DeleteRangeRequest {
            key: key.to_owned().into(),
            ..DeleteRangeRequest::default()
        };
        Ok(self.kv().await.delete_range(request).await?.into_inner().deleted)
    }

    /// A linearizable read.
    pub(crate) async fn get(&self, key: &str) -> Result<Option<String>, tonic::Status> {
        let request = RangeRequest {
            key: key.to_owned().into(),
            ..RangeRequest::default()
        };
        let answer = self.kv().await.range(request).await?.into_inner();
        Ok(answer
            .kvs
            .first()
            .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap()))
    }

    /// The admin API of the member that leads group 0, as far as this one knows: a busy machine may elect another one at any time.
    async fn admin_of_leader(&self) -> Result<AdminClient, String> {
        let status = self.status().await;
        let meta = status.shards.iter().find(|shard| shard.id == 0);
        let leader = meta.and_then(|meta| meta.leader.as_deref());
        let Some(leader) = leader.filter(|leader| *leader != status.member_id) else {
            return Ok(self.admin());
        };
        let listed = self.admin().members().await.map_err(|error| error.to_string())?;
        let member = listed.members.iter().find(|member| member.id == leader);
        let url = member.and_then(|member| member.client_urls.first());
        let url = url.ok_or("the leader's address is not known")?;
        Ok(AdminClient::new(&url.replace(":2379", ":2381")).unwrap())
    }

    /// Removes a member from this node's cluster. Waits until the member holds no replicas and has left.
    pub(crate) async fn remove(&self, member: &str) -> althing_admin::MemberList {
        let guard = ConfigGuard {
            expected_config_index: None,
        };
        eventually("the member goes", || async {
            let admin = self.admin_of_leader().await?;
            let listed = admin.members().await.map_err(|error| error.to_string())?;
            if listed.members.iter().all(|other| other.id != member) {
                // An earlier try took effect after its answer.
                return Ok(listed);
            }
            later(admin.remove(member, &guard).await)?;
            admin.members().await.map_err(|error| error.to_string())
        })
        .await
    }

    /// Adds another node to this one's cluster, and waits until it serves.
    pub(crate) async fn add(&self, other: &Node) {
        let status = other.status().await;
        eventually("the learner is added", || async {
            let admin = self.admin_of_leader().await?;
            let listed = admin.members().await.map_err(|error| error.to_string())?;
            let request = AddLearnerRequest {
                id: status.member_id.clone(),
                name: other.name.clone(),
                peer_address: status.peer_address.clone(),
                client_urls: status.client_urls.clone(),
                expected_config_index: Some(listed.config_index),
            };
            later(admin.add_learner(&request).await)
        })
        .await;
        let guard = ConfigGuard {
            expected_config_index: None,
        };
        eventually("the learner catches up", || async {
            let admin = self.admin_of_leader().await?;
            let listed = admin.members().await.map_err(|error| error.to_string())?;
            let votes = |member: &Member| member.id == status.member_id && !member.learner;
            if listed.members.iter().any(votes) {
                // An earlier try took effect after its answer.
                return Ok(());
            }
            later(admin.promote(&status.member_id, &guard).await).map(drop)
        })
        .await;
        other.ready().await;
    }
}

/// The outcome of a change that may have to wait: for another change, for a learner, or for a new leader and its first entry.
/// Any other refusal ends the test.
fn later<T>(changed: Result<T, AdminError>) -> Result<T, String> {
    const WAITS: [ProblemReason; 4] = [
        ProblemReason::Conflict,
        ProblemReason::LearnerBehind,
        ProblemReason::NotLeader,
        ProblemReason::Unavailable,
    ];
    match changed {
        Ok(done) => Ok(done),
        Err(AdminError::Refused { problem, .. }) if WAITS.contains(&problem.reason) => Err(problem.message),
        Err(error) => panic!("{error}"),
    }
}

/// Calls the meta group's leader, and again if that has just stepped down, as a sick one does.
pub(crate) async fn at_leader<T>(nodes: &[Node], call: impl AsyncFn(AdminClient) -> Result<T, AdminError>) -> T {
    eventually("the leader takes the call", || async {
        later(call(leader_of(&Vec::from_iter(nodes), 0).await.admin()).await)
    })
    .await
}

/// Why a member has refused a call of its admin API.
pub(crate) fn refusal<T: Debug>(outcome: Result<T, AdminError>) -> Problem {
    match outcome.unwrap_err() {
        AdminError::Refused { problem, .. } => problem,
        error @ (AdminError::Silent { .. } | AdminError::Status { .. }) => panic!("{error}"),
    }
}

/// The same for programs.
pub(crate) fn reason<T: Debug>(outcome: Result<T, AdminError>) -> ProblemReason {
    refusal(outcome).reason
}

/// The node that leads the first shard, among those that answer.
pub(crate) async fn leader<'a>(nodes: &[&'a Node]) -> &'a Node {
    leader_of(nodes, 1).await
}

/// The node that leads a group, among those that answer. Group 0 holds the membership.
pub(crate) async fn leader_of<'a>(nodes: &[&'a Node], group: u64) -> &'a Node {
    eventually("a member leads", || async {
        let mut best = None;
        for node in nodes {
            if let Ok(status) = node.admin().status().await
                && let Some(shard) = status.shards.iter().find(|shard| shard.id == group)
                && shard.role == "Leader"
                && status.ready
            {
                best = best.max(Some((shard.term, node.name.clone())));
            }
        }
        let (_, name) = best.ok_or("no leader")?;
        Ok(*nodes.iter().find(|node| node.name == name).unwrap())
    })
    .await
}

/// The status of a group in a node's answer.
pub(crate) fn shard(status: &NodeStatus, group: u64) -> &althing_admin::ShardStatus {
    status.shards.iter().find(|shard| shard.id == group).unwrap()
}

/// Makes one of the nodes the leader of a group.
pub(crate) async fn hand_over(nodes: &[&Node], group: u64, to: &Node) {
    let request = althing_admin::TransferLeaderRequest {
        to: Some(to.status().await.member_id),
    };
    eventually("the member leads", || async {
        let leader = leader_of(nodes, group).await;
        if leader.name == to.name {
            return Ok(());
        }
        Err(format!("{:?}", leader.admin().transfer_leader(group, &request).await))
    })
    .await;
}

/// Three members, of which the first one was bootstrapped.
pub(crate) async fn three() -> Vec<Node> {
    cluster_of(3).await
}

pub(crate) async fn cluster_of(members: usize) -> Vec<Node> {
    let nodes: Vec<_> = (0..members)
        .map(|ordinal| Node::start(&format!("orders-{ordinal}")))
        .collect();
    let all: Vec<_> = nodes.iter().collect();
    nodes[0].bootstrap().await;
    for next in 1..members {
        // On a busy machine the first one may have lost its leadership to the second.
        leader_of(&all[..next], 0).await.add(&nodes[next]).await;
    }
    nodes
}

/// Requests a layout of the default keyspace, and waits until the keyspace has it and no operation is under way.
pub(crate) async fn lay_out(nodes: &[&Node], wish: KeyspaceRequest) -> KeyspaceStatus {
    eventually("the wish is taken", || async {
        let leader = leader_of(nodes, 0).await;
        let asked = leader.admin().put_keyspace("default", &wish).await;
        asked.map(|_| ()).map_err(|error| error.to_string())
    })
    .await;
    eventually("the shards are as wanted", || async {
        let leader = leader_of(nodes, 0).await;
        let layout = leader.admin().layout().await.map_err(|error| error.to_string())?;
        let keyspace = layout.keyspaces.into_iter().find(|keyspace| keyspace.name == "default");
        let keyspace = keyspace.ok_or("no keyspace")?;
        if keyspace.current_shards == wish.shards && layout.operations.is_empty() {
            Ok(keyspace)
        } else {
            Err(format!("{keyspace:?} {:?}", layout.operations))
        }
    })
    .await
}

/// Waits until no leadership is due to be moved. After a split the scheduler spreads them.
/// For members that each hold all shards.
pub(crate) async fn balanced(nodes: &[&Node]) {
    eventually("the leaders are spread", || async {
        let (mut led, mut groups) = (Vec::new(), 0_usize);
        for node in nodes {
            let status = node.status().await;
            let shards: Vec<_> = status.shards.iter().filter(|shard| shard.id != 0).collect();
            groups = groups.max(shards.len());
            led.push(shards.iter().filter(|shard| shard.role == "Leader").count());
        }
        led.sort_unstable();
        if led.iter().sum::<usize>() == groups && led[led.len() - 1] - led[0] < 2 {
            Ok(())
        } else {
            Err(format!("{led:?} of {groups}"))
        }
    })
    .await;
}

/// Splits the default keyspace at these keys. Without keys it stays one shard, whose revisions have no gaps.
pub(crate) async fn cut(nodes: &[&Node], split_keys: &[&str]) {
    if split_keys.is_empty() {
        return;
    }
    let wish = KeyspaceRequest {
        shards: u32::try_from(split_keys.len()).unwrap() + 1,
        partitioning: Some(Partitioning::Range {
            split_keys: split_keys.iter().map(|key| (*key).to_owned()).collect(),
        }),
        ..KeyspaceRequest::default()
    };
    lay_out(nodes, wish).await;
}

/// The value of a counter without labels.
pub(crate) async fn metric(node: &Node, name: &str) -> u64 {
    let page = node.metrics().await;
    page.lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        .unwrap()
}
