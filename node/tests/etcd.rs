//! Members in place of etcd's, as processes: started by etcd's flags, and changed by `etcdctl member` alone.

use crate::support::{etcd_command, eventually, http1, logs, loopback};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{
    AuthenticateRequest, MemberAddRequest, MemberListRequest, MemberListResponse, MemberRemoveRequest, PutRequest,
    RangeRequest,
};
use althing_launcher::Process;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// Far above the few seconds after which a member gives up.
const END_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which the scheduler would give a new member its vote in a small shard: it looks every second, and its few
/// steps take 50 ms each.
const PLACEMENT_TIME: Duration = Duration::from_secs(4);

/// What the alerts and dashboards of etcd's own mixin ask for, which Kubernetes' monitoring has too.
const MIXIN: [&str; 21] = [
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_network_peer_sent_bytes_total",
    "etcd_network_peer_sent_failures_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_proposals_pending",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_handling_seconds_bucket",
    "grpc_server_started_total",
    "process_resident_memory_bytes",
];

/// A member, and the supervisor that waits for it.
struct Etcd {
    name: &'static str,
    token: &'static str,
    host: String,
    /// The Unix socket that clients use instead of a port.
    socket: Option<PathBuf>,
    /// That of the user root, if the settings have it.
    password: Option<&'static str>,
    dir: tempfile::TempDir,
    supervisor: UnixDatagram,
    process: Option<Process>,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.process = None;
        logs::print_after_failure(self.name, &self.dir.path().join("log"));
    }
}

impl Etcd {
    fn new(name: &'static str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let supervisor = UnixDatagram::bind(dir.path().join("notify")).unwrap();
        supervisor.set_nonblocking(true).unwrap();
        Self {
            name,
            token: "orders",
            host: loopback(),
            socket: None,
            password: None,
            dir,
            supervisor,
            process: None,
        }
    }

    fn client_url(&self) -> String {
        match &self.socket {
            Some(socket) => format!("unix://{}", socket.display()),
            None => format!("http://{}:2379", self.host),
        }
    }

    fn peer_url(&self) -> String {
        format!("http://{}:2380", self.host)
    }

    fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn run(&mut self, initial_cluster: &str, state: &str) {
        let (client_url, peer_url) = (self.client_url(), self.peer_url());
        let mut command = etcd_command("/usr/local/bin/etcd");
        command
            .env("NOTIFY_SOCKET", self.dir.path().join("notify"))
            .env("ALTHING_INITIAL_QUORUM", "all")
            .args(["--name", self.name])
            .arg("--data-dir")
            .arg(self.data_dir())
            .args([
                "--listen-client-urls",
                &client_url,
                "--advertise-client-urls",
                &client_url,
            ])
            .args([
                "--listen-peer-urls",
                &peer_url,
                "--initial-advertise-peer-urls",
                &peer_url,
            ])
            .args(["--initial-cluster", initial_cluster, "--initial-cluster-state", state])
            .args(["--initial-cluster-token", self.token]);
        if let Some(password) = self.password {
            std::fs::write(self.password_file(), password).unwrap();
            command.env("ALTHING_ROOT_PASSWORD_FILE", self.password_file());
        }
        self.process = Some(Process::start(&mut command, &self.dir.path().join("log")).unwrap());
    }

    fn password_file(&self) -> PathBuf {
        self.dir.path().join("password")
    }

    fn terminate(&mut self) -> ExitStatus {
        self.process.take().unwrap().terminate().unwrap()
    }

    /// Waits until the process ends by itself.
    async fn ended(&mut self) -> ExitStatus {
        let mut process = self.process.take().unwrap();
        let end = Instant::now() + END_TIMEOUT;
        loop {
            if let Some(status) = process.ended().unwrap() {
                return status;
            }
            if Instant::now() > end {
                self.process = Some(process);
                panic!("{} goes on", self.name);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until the member tells its supervisor that it serves.
    async fn serves(&self) {
        eventually(&format!("{} serves", self.name), || async {
            let mut said = [0; 64];
            let bytes = self.supervisor.recv(&mut said).map_err(|error| error.to_string())?;
            assert_eq!(&said[..bytes], b"READY=1");
            Ok(())
        })
        .await;
    }

    /// Waits for words in the member's log.
    async fn says(&self, words: &str) {
        logs::has(&self.dir.path().join("log"), words).await;
    }

    fn channel(&self) -> Channel {
        Endpoint::from_shared(self.client_url()).unwrap().connect_lazy()
    }

    async fn put(&self, key: &str, value: &str) {
        let request = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        KvClient::new(self.channel()).put(request).await.unwrap();
    }

    /// Logs root in, and writes a key.
    async fn put_as_root(&self, password: &str) -> Result<(), Status> {
        let request = AuthenticateRequest {
            name: "root".to_owned(),
            password: password.to_owned(),
        };
        let answer = AuthClient::new(self.channel()).authenticate(request).await?;
        let mut request = Request::new(PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        });
        let token = answer.into_inner().token.parse().unwrap();
        request.metadata_mut().insert("token", token);
        KvClient::new(self.channel()).put(request).await.map(drop)
    }

    /// The value of a key, by a linearizable read.
    async fn get(&self, key: &str) -> String {
        let request = RangeRequest {
            key: key.to_owned().into(),
            ..RangeRequest::default()
        };
        let found = KvClient::new(self.channel()).range(request).await.unwrap().into_inner();
        String::from_utf8(found.kvs[0].value.to_vec()).unwrap()
    }

    async fn members(&self) -> MemberListResponse {
        let request = MemberListRequest { linearizable: true };
        let listed = ClusterClient::new(self.channel()).member_list(request).await;
        listed.unwrap().into_inner()
    }

    /// What the client port answers to a scraper.
    async fn metrics(&self) -> String {
        http1::get((self.host.as_str(), 2379), "/metrics").await.unwrap()
    }

    async fn open_metrics(&self) -> String {
        let request = http1::http_request("GET", "/metrics", "");
        let request = request.replacen("\r\n", "\r\naccept: application/openmetrics-text\r\n", 1);
        let socket = tokio::net::TcpStream::connect((self.host.as_str(), 2379))
            .await
            .unwrap();
        String::from_utf8(http1::send(socket, request.as_bytes(), false).await).unwrap()
    }
}

/// Three members that do not run, and their list.
fn listed() -> ([Etcd; 3], String) {
    let members = ["a", "b", "c"].map(Etcd::new);
    let list = members
        .each_ref()
        .map(|member| format!("{}={}", member.name, member.peer_url()))
        .join(",");
    (members, list)
}

/// Starts three members with the same list, one after the other. Returns the list too.
async fn three() -> ([Etcd; 3], String) {
    let (mut members, list) = listed();
    members[0].run(&list, "new");
    members[0].says("waits for b, c").await;
    members[1].run(&list, "new");
    members[2].run(&list, "new");
    for member in &members {
        member.serves().await;
    }
    (members, list)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_started_with_the_same_list_form_one_cluster_and_go_on_in_it() {
    let (mut members, list) = three().await;
    members[0].put("k", "v").await;
    for member in &members {
        assert_eq!(member.get("k").await, "v", "{}", member.name);
        member.says(r#""msg":"ready to serve client requests""#).await;
    }
    // The first log has no URLs for clients. The leader writes them down one by one, while the members serve already.
    let formed = eventually("all members are listed with URLs for clients", || async {
        let formed = members[1].members().await;
        if formed.members.iter().any(|member| member.client_ur_ls.is_empty()) {
            Err(format!("{formed:?}"))
        } else {
            Ok(formed)
        }
    })
    .await;
    let mut listed: Vec<_> = formed
        .members
        .iter()
        .map(|member| (member.name.clone(), member.client_ur_ls.clone(), member.is_learner))
        .collect();
    listed.sort();
    let expected = members
        .each_ref()
        .map(|member| (member.name.to_owned(), vec![member.client_url()], false));
    assert_eq!(listed, expected);
    let metrics = members[2].metrics().await;
    assert!(metrics.contains("\netcd_server_has_leader 1\n"), "{metrics}");
    assert!(
        metrics.contains("# TYPE grpc_server_handled_total counter\n"),
        "{metrics}"
    );
    for name in MIXIN {
        let is_there = metrics
            .lines()
            .any(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
        assert!(is_there, "{name} is missing in\n{metrics}");
    }
    let metrics = members[2].open_metrics().await;
    for words in ["content-type: application/openmetrics-text", "\n# EOF\n"] {
        assert!(metrics.contains(words), "{words:?} is missing in\n{metrics}");
    }

    assert!(members[2].terminate().success());
    members[2].run(&list, "new");
    members[2].serves().await;
    assert_eq!(members[2].get("k").await, "v");
    let now = members[2].members().await;
    assert_eq!(now.header.unwrap().cluster_id, formed.header.unwrap().cluster_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_volume_founds_no_other_cluster_and_is_replaced_as_in_etcd() {
    let (mut members, list) = three().await;
    members[0].put("k", "v").await;
    let before = members[0].members().await.members;
    let lost = before.iter().find(|member| member.name == "c").unwrap().id;
    assert!(members[2].terminate().success());
    std::fs::remove_dir_all(members[2].data_dir()).unwrap();
    members[2].run(&list, "new");
    assert!(!members[2].ended().await.success());
    let log = members[2].log();
    assert!(log.contains("has already been bootstrapped"), "{log}");

    let cluster = ClusterClient::new(members[0].channel());
    eventually("the lost member is removed", || async {
        match cluster.clone().member_remove(MemberRemoveRequest { id: lost }).await {
            Ok(_) => Ok(()),
            // An earlier try took effect after its answer.
            Err(status) if status.code() == Code::NotFound => Ok(()),
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    let invitation = MemberAddRequest {
        peer_ur_ls: vec![members[2].peer_url()],
        is_learner: false,
    };
    let invited = cluster.clone().member_add(invitation).await.unwrap().into_inner();
    assert_eq!(invited.members.len(), 3);
    members[2].run(&list, "existing");
    members[2].serves().await;
    assert_eq!(members[2].get("k").await, "v");
    eventually("the new member has a vote", || async {
        let listed = members[0].members().await.members;
        let voters = listed.iter().filter(|member| !member.is_learner).count();
        if (listed.len(), voters) == (3, 3) {
            Ok(())
        } else {
            Err(format!("{listed:?}"))
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_goes_on_serving_when_a_learner_is_killed_and_removes_it() {
    let [mut voter, mut learner] = ["a", "b"].map(Etcd::new);
    let alone = format!("a={}", voter.peer_url());
    voter.run(&alone, "new");
    voter.serves().await;
    voter.put("k", "v").await;
    let mut cluster = ClusterClient::new(voter.channel());
    let invitation = MemberAddRequest {
        peer_ur_ls: vec![learner.peer_url()],
        is_learner: true,
    };
    let invited = cluster.member_add(invitation).await.unwrap().into_inner();
    let id = invited.member.unwrap().id;
    let both = format!("{alone},b={}", learner.peer_url());
    learner.run(&both, "existing");
    eventually("the learner answers a serializable read", || async {
        let request = RangeRequest {
            key: "k".into(),
            serializable: true,
            ..RangeRequest::default()
        };
        match KvClient::new(learner.channel()).range(request).await {
            Ok(found) if found.get_ref().kvs.len() == 1 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    // No event shows that the scheduler leaves the learner alone.
    tokio::time::sleep(PLACEMENT_TIME).await;

    learner.process.take().unwrap().kill().unwrap();
    voter.put("k", "w").await;
    assert_eq!(voter.get("k").await, "w");
    cluster.member_remove(MemberRemoveRequest { id }).await.unwrap();
    let left = voter.members().await.members;
    assert_eq!(left.len(), 1, "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_tokens_found_nothing_until_they_agree() {
    let (mut members, list) = listed();
    members[2].token = "another";
    for member in &mut members {
        member.run(&list, "new");
    }
    // By then it holds the first log of another cluster than they do.
    members[2].says("waits for a, b to agree").await;
    members[0].says("waits for c to agree").await;
    assert!(members[2].terminate().success());
    members[2].token = members[0].token;
    members[2].run(&list, "new");
    for member in &members {
        member.serves().await;
    }
    members[2].put("k", "v").await;
    assert_eq!(members[0].get("k").await, "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_have_roots_password_serve_no_client_without_a_login_and_follow_its_file() {
    let (mut members, list) = listed();
    for member in &mut members {
        member.password = Some("secret\n");
        member.run(&list, "new");
    }
    // From the first moment on.
    eventually("clients must log in", || async {
        let request = PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        };
        match KvClient::new(members[0].channel()).put(request).await {
            Ok(_) => panic!("a key was written without a login"),
            Err(status) if status.message() == "etcdserver: user name is empty" => Ok(()),
            // Its port is not open yet, or the cluster has no user yet.
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
    for member in &members {
        member.serves().await;
        member.put_as_root("secret").await.unwrap();
    }
    std::fs::write(members[1].password_file(), "another").unwrap();
    eventually("root has the new password", || async {
        members[2]
            .put_as_root("another")
            .await
            .map_err(|status| status.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_use_a_unix_socket_that_a_member_replaces_only_after_the_end_of_its_process() {
    let mut members = ["a", "b"].map(Etcd::new);
    let socket = members[0].dir.path().join("clients");
    let lists = members.each_mut().map(|member| {
        member.socket = Some(socket.clone());
        format!("{}={}", member.name, member.peer_url())
    });
    let [member, other] = &mut members;
    member.run(&lists[0], "new");
    member.serves().await;
    member.put("k", "v").await;
    assert_eq!(member.members().await.members[0].client_ur_ls, [member.client_url()]);
    other.run(&lists[1], "new");
    assert!(!other.ended().await.success());
    assert!(other.log().contains("another process listens there"));

    member.process.take().unwrap().kill().unwrap();
    assert!(socket.exists());
    member.run(&lists[0], "new");
    member.serves().await;
    assert_eq!(member.get("k").await, "v");
    assert!(member.terminate().success());
    assert!(!socket.exists());
}

#[test]
fn the_version_is_told_in_etcds_words() {
    let told = Command::new(env!("CARGO_BIN_EXE_althing-node"))
        .arg0("etcd")
        .arg("--version")
        .output()
        .unwrap();
    let text = String::from_utf8(told.stdout).unwrap();
    assert!(text.starts_with("etcd Version: 3."), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_exits_at_every_start_until_its_data_is_deleted() {
    let ([first, _second, mut removed], list) = three().await;
    let id = removed.members().await.header.unwrap().member_id;
    let cluster = ClusterClient::new(first.channel());
    eventually("the member is removed", || async {
        match cluster.clone().member_remove(MemberRemoveRequest { id }).await {
            Err(status) if status.code() != Code::NotFound => Err(status.to_string()),
            Ok(_) | Err(_) => Ok(()),
        }
    })
    .await;
    assert_eq!(removed.ended().await.code(), Some(67));
    removed
        .says(&format!("delete everything in {}", removed.data_dir().display()))
        .await;

    let invitation = MemberAddRequest {
        peer_ur_ls: vec![removed.peer_url()],
        is_learner: false,
    };
    cluster.clone().member_add(invitation).await.unwrap();
    removed.run(&list, "existing");
    let mut kv = KvClient::new(removed.channel());
    let writes = async {
        let request = PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        };
        while kv.put(request.clone()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        status = removed.ended() => assert_eq!(status.code(), Some(67)),
        () = writes => panic!("a removed member takes a put"),
    }
    assert!(removed.supervisor.recv(&mut [0; 64]).is_err(), "it was never ready");

    std::fs::remove_dir_all(removed.data_dir()).unwrap();
    std::fs::create_dir_all(removed.data_dir().join("member/snap")).unwrap();
    removed.run(&list, "existing");
    removed.serves().await;
    assert_ne!(removed.members().await.header.unwrap().member_id, id);
}
