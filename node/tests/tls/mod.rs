//! TLS between members, for clients and for the admin API, with real processes. Keys and certificates are made at run time.

mod kamaji;
mod kubeadm;
mod neighbour;
mod pki;
mod readers;
mod tenants;

use crate::support::http1::{SOON, http_request, send};
use crate::support::{etcd_command, eventually, logs, loopback};
use althing_api::pb::etcdserverpb::MemberListRequest;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_launcher::Process;
use althing_node::transport::frame_io::{read_frame, write_frame};
use althing_raft::ids::MemberId;
use althing_shard::frame::{Frame, Hello, HelloReply, PROTOCOL_VERSION, Purpose};
use pki::{Authority, Client, Identity, write};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::timeout;

/// A member in place of etcd's, with TLS for clients, for peers and for the admin API. Its metrics are at a port of plain text,
/// and at one with TLS.
struct Member {
    name: &'static str,
    host: String,
    /// Where other members reach it: at the same address, unless a test listens in on them.
    peer_host: String,
    /// Flags of etcd besides those that all members have.
    flags: &'static [&'static str],
    dir: tempfile::TempDir,
    /// Sets of certificates so far.
    installed: u32,
    process: Option<Process>,
    runs: usize,
}

impl Drop for Member {
    fn drop(&mut self) {
        self.process = None;
        logs::print_after_failure(self.name, &self.dir.path().join("log"));
    }
}

impl Member {
    fn new(name: &'static str) -> Self {
        let host = loopback();
        let member = Self {
            name,
            peer_host: host.clone(),
            host,
            flags: &[],
            dir: tempfile::tempdir().unwrap(),
            installed: 0,
            process: None,
            runs: 0,
        };
        fs::write(member.readers_file(), "").unwrap();
        member
    }

    fn readers_file(&self) -> PathBuf {
        self.dir.path().join("readers.crt")
    }

    /// Has the running member trust a CA for readers, and waits until this one reads.
    async fn admit(&self, readers: &Authority, reader: &Client) {
        fs::write(self.readers_file(), readers.pem()).unwrap();
        eventually("the reader reads", || async {
            let answer = reader.ask_admin(&self.host, "GET", "/v1/status").await;
            answer.starts_with("HTTP/1.1 200").then_some(()).ok_or(answer)
        })
        .await;
    }

    /// Gives the member a certificate of `signer` and the bundle of `trusted`, all at once, as Kubernetes does it: by a link.
    fn install(&mut self, signer: &Authority, trusted: &[&Authority]) {
        self.installed += 1;
        let folder = self.dir.path().join(format!("set-{}", self.installed));
        fs::create_dir(&folder).unwrap();
        let own = signer.member(&self.host);
        let bundle: Vec<String> = trusted.iter().map(|authority| authority.pem()).collect();
        for (file, text) in [
            ("member.crt", own.certificate_pem.clone()),
            ("member.key", own.key_pem()),
            ("ca.crt", bundle.concat()),
        ] {
            fs::write(folder.join(file), text).unwrap();
        }
        let link = self.dir.path().join("next");
        symlink(&folder, &link).unwrap();
        fs::rename(&link, self.dir.path().join("tls")).unwrap();
    }

    fn peer_url(&self) -> String {
        format!("https://{}:2380", self.peer_host)
    }

    /// Where clients on the same machine may come too.
    fn socket(&self) -> PathBuf {
        self.dir.path().join("clients")
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }

    fn run(&mut self, initial_cluster: &str) {
        let client_url = format!("https://{}:2379", self.host);
        let file = |name: &str| self.dir.path().join("tls").join(name);
        let mut command = etcd_command("etcd");
        command
            .env("ALTHING_ADMIN_ADDR", format!("{}:2381", self.host))
            .env("ALTHING_READER_CA_FILE", self.readers_file())
            .args(["--name", self.name, "--initial-cluster", initial_cluster])
            .arg("--data-dir")
            .arg(self.dir.path().join("data"))
            .args([
                "--listen-client-urls",
                &format!("{client_url},unixs://{}", self.socket().display()),
                "--advertise-client-urls",
                &client_url,
            ])
            .args([
                "--listen-peer-urls",
                &format!("https://{}:2380", self.host),
                "--initial-advertise-peer-urls",
                &self.peer_url(),
            ])
            .args([
                "--listen-metrics-urls",
                &format!("http://{0}:2378,https://{0}:2377", self.host),
            ])
            .args(["--client-cert-auth", "--peer-client-cert-auth"])
            .args(self.flags);
        for (flag, name) in [("cert", "member.crt"), ("key", "member.key"), ("trusted-ca", "ca.crt")] {
            command.arg(format!("--{flag}-file")).arg(file(name));
            command.arg(format!("--peer-{flag}-file")).arg(file(name));
        }
        self.process = Some(Process::start(&mut command, &self.dir.path().join("log")).unwrap());
        self.runs += 1;
    }

    /// Waits until the process serves that was started last.
    async fn serves(&self) {
        eventually(&format!("{} serves", self.name), || async {
            let log = self.log();
            let served = log.matches("ready to serve client requests").count();
            if served == self.runs { Ok(()) } else { Err(log) }
        })
        .await;
    }

    async fn says(&self, words: &str) {
        logs::has(&self.dir.path().join("log"), words).await;
    }

    fn terminate(&mut self) {
        assert!(self.process.take().unwrap().terminate().unwrap().success());
    }
}

/// A member that is its own cluster.
async fn alone(authority: &Authority) -> Member {
    let mut member = Member::new("a");
    form_cluster(slice::from_mut(&mut member), authority).await;
    member
}

/// Starts members as one new cluster, and waits until all of them serve. Gives the list that each was started with.
async fn form_cluster(members: &mut [Member], authority: &Authority) -> String {
    let list: Vec<_> = members
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_url()))
        .collect();
    let list = list.join(",");
    for member in members.iter_mut() {
        member.install(authority, &[authority]);
        member.run(&list);
    }
    for member in members.iter() {
        member.serves().await;
    }
    list
}

/// Sends an HTTP request in plain text; returns when the other end closes the connection.
async fn speak_plain_text(host: &str, port: u16) -> Vec<u8> {
    let socket = TcpStream::connect((host, port)).await.unwrap();
    send(socket, http_request("GET", "/health", "").as_bytes(), false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_clients_with_a_valid_certificate_get_in_and_the_log_says_once_why_others_do_not() {
    let (ours, foreign) = (Authority::new("ours"), Authority::new("foreign"));
    let member = alone(&ours).await;
    let write = async |own: Option<Identity>| Client::new(&[&ours], own.as_ref()).write(&member.host).await;
    write(Some(ours.client())).await.unwrap();
    for (own, reason) in [
        (None, "peer sent no certificates"),
        (Some(foreign.client()), "UnknownIssuer"),
        (Some(ours.former_client()), "Expired"),
    ] {
        assert!(write(own).await.is_err(), "{reason}");
        member.says(reason).await;
    }
    assert!(Client::new(&[&foreign], None).write(&member.host).await.is_err());

    // A port speaks one language.
    for _ in 0..2 {
        let answer = speak_plain_text(&member.host, 2379).await;
        assert!(!answer.starts_with(b"HTTP"), "{answer:?}");
    }
    member.says("it does not speak TLS").await;
    assert!(speak_plain_text(&member.host, 2378).await.starts_with(b"HTTP/1.1 200"));
    let client = Client::new(&[&ours], None);
    assert!(client.connect(&member.host, 2378, b"http/1.1").await.is_err());
    member.says("it speaks TLS, and this port speaks plain text").await;
    assert_eq!(member.log().matches("it does not speak TLS").count(), 1);
    write(Some(ours.client())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_without_its_key_opens_neither_the_client_port_nor_the_admin_port() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    let (shown, other) = (ours.member(&member.host), ours.member(&member.host));
    for version in rustls::ALL_VERSIONS {
        for (signer, gets_in) in [(&shown, true), (&other, false)] {
            let client = Client::with_key_of(&ours, &shown, signer, version);
            assert_eq!(client.write(&member.host).await.is_ok(), gets_in, "{version:?}");
            let response = client.ask_admin(&member.host, "GET", "/healthz").await;
            assert_eq!(response.starts_with("HTTP/1.1 200"), gets_in, "{version:?}: {response}");
        }
    }
    member.says("BadSignature").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unix_socket_asks_for_the_same_certificates_as_a_port() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    for (own, gets_in) in [(Some(ours.client()), true), (None, false)] {
        let socket = UnixStream::connect(member.socket()).await.unwrap();
        let client = Client::new(&[&ours], own.as_ref());
        let stream = client.connect_over(socket, &member.host, b"http/1.1").await.unwrap();
        // A client that is turned away hears an alert.
        let answer = send(stream, http_request("GET", "/health", "").as_bytes(), false).await;
        assert_eq!(answer.starts_with(b"HTTP/1.1 200"), gets_in, "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ghsa_6vch_q96h_7gc3_a_caller_that_never_shakes_hands_loses_its_connection_at_every_port() {
    let member = alone(&Authority::new("ours")).await;
    let mut silent = Vec::new();
    for port in [2379, 2380, 2381] {
        let socket = TcpStream::connect((member.host.as_str(), port)).await.unwrap();
        silent.push((port, socket));
    }
    for (port, mut socket) in silent {
        let ended = timeout(SOON, socket.read(&mut [0; 1])).await;
        assert!(matches!(ended, Ok(Ok(0) | Err(_))), "{port}: {ended:?}");
    }
}

/// Says hello at a peer port.
async fn greet(socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Option<HelloReply> {
    let hello = Frame::Hello(Hello {
        version: PROTOCOL_VERSION,
        cluster: 0,
        from: MemberId(1),
        to: MemberId(2),
        address: "127.0.0.1:1".to_owned(),
        purpose: Purpose::Snapshot,
    });
    write_frame(socket, &hello).await.ok()?;
    let (Frame::HelloReply(reply), _) = timeout(SOON, read_frame(socket)).await.unwrap().ok()? else {
        panic!("no answer to a hello");
    };
    Some(reply)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_and_changes_are_for_certificates_of_members() {
    let (ours, foreign) = (Authority::new("ours"), Authority::new("foreign"));
    let member = alone(&ours).await;
    let host = member.host.as_str();
    let with = |own: Option<&Identity>| Client::new(&[&ours], own);
    let (of_member, of_client) = (ours.member("127.0.0.1"), ours.client());
    let of_tenant = ours.client_named("root@blue");
    let stranger = foreign.member("127.0.0.1");
    for (own, protocol, gets_in) in [
        (Some(&of_member), "althing-peer", true),
        (Some(&of_member), "h2", false),
        (Some(&of_client), "althing-peer", false),
        (Some(&of_tenant), "althing-peer", false),
        (Some(&stranger), "althing-peer", false),
        (None, "althing-peer", false),
    ] {
        let reply = match with(own).connect(host, 2380, protocol.as_bytes()).await {
            Ok(mut socket) => greet(&mut socket).await,
            Err(_) => None,
        };
        assert_eq!(reply.is_some(), gets_in, "{protocol}: {reply:?}");
    }
    let mut plain = TcpStream::connect((host, 2380)).await.unwrap();
    assert_eq!(greet(&mut plain).await, None);

    let change = ("POST", "/v1/bootstrap");
    for (own, (method, path), status) in [
        (None, ("GET", "/healthz"), "200"),
        (None, ("GET", "/v1/status"), "403"),
        (None, change, "403"),
        (Some(&of_member), ("GET", "/v1/status"), "200"),
        // The request has no body.
        (Some(&of_member), change, "4"),
        // Such certificates are not ignored: they are refused.
        (Some(&stranger), ("GET", "/v1/status"), ""),
        (Some(&of_client), change, ""),
        (Some(&of_tenant), change, ""),
        (Some(&of_tenant), ("GET", "/v1/status"), ""),
    ] {
        let answer = with(own).ask_admin(host, method, path).await;
        let expected = if status.is_empty() {
            String::new()
        } else {
            format!("HTTP/1.1 {status}")
        };
        assert!(answer.starts_with(&expected), "{method} {path}: {answer}");
        assert_eq!(answer.is_empty(), status.is_empty(), "{method} {path}: {answer}");
        let is_forbidden = answer.starts_with("HTTP/1.1 403");
        assert_eq!(is_forbidden, status == "403", "{method} {path}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_callers_with_a_certificate_of_a_member_see_which_keys_are_used() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    let host = member.host.as_str();
    let (of_member, of_client) = (ours.member("127.0.0.1"), ours.client());
    let channel = Client::new(&[&ours], Some(&of_client)).channel(host).await.unwrap();
    // Enough for the key to get a range of its own.
    for _ in 0..16 {
        write(&channel).await.unwrap();
    }
    let readers = Authority::new("readers");
    let of_reader = readers.client();
    member.admit(&readers, &Client::new(&[&ours], Some(&of_reader))).await;
    for (own, sees_keys) in [(&of_member, true), (&of_reader, false)] {
        let answer = Client::new(&[&ours], Some(own))
            .ask_admin(host, "GET", "/v1/activity")
            .await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert_eq!(answer.contains(r#""start":"k""#), sees_keys, "{answer}");
        assert_eq!(answer.contains(r#""redacted":true"#), !sees_keys, "{answer}");
    }
}

/// Between two rounds of a writer, so that the members get some of the processor.
const PAUSE: Duration = Duration::from_millis(20);

/// Writes again and again, over one connection that stays and over new ones of the client that is current, until there is none any more.
async fn keep_writing(host: String, clients: watch::Receiver<Client>, rounds: Arc<AtomicU64>) {
    let current = || clients.borrow().clone();
    let lasting = current().channel(&host).await.unwrap();
    while clients.has_changed().is_ok() {
        for written in [write(&lasting).await, current().write(&host).await] {
            // A busy machine may elect another leader, whatever the certificates are.
            let is_refusal = written.as_ref().is_err_and(|error| !error.contains("leader changed"));
            assert!(!is_refusal, "{written:?}");
        }
        rounds.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(PAUSE).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_their_authority_are_replaced_without_a_restart_or_a_failed_request() {
    // With the same name, as cert-manager renews an authority.
    let (old, new) = (Authority::new("orders"), Authority::new("orders"));
    let mut members = ["a", "b", "c"].map(Member::new);
    let list = form_cluster(&mut members, &old).await;
    let (old_client, new_client) = (old.client(), new.client());
    let both = [&old, &new];
    let (clients, current) = watch::channel(Client::new(&both, Some(&old_client)));
    let writers = members.each_ref().map(|member| {
        let rounds = Arc::<AtomicU64>::default();
        let writing = keep_writing(member.host.clone(), current.clone(), Arc::clone(&rounds));
        (tokio::spawn(writing), rounds)
    });
    drop(current);
    let channel = Client::new(&both, Some(&old_client)).channel(&members[0].host).await;
    let listed = ClusterClient::new(channel.unwrap())
        .member_list(MemberListRequest { linearizable: true })
        .await;
    let listed = listed.unwrap().into_inner().members;
    assert!(listed.len() == 3 && listed.iter().all(|member| member.peer_ur_ls[0].starts_with("https://")));

    // First all trust the new authority too. The admin port's files are those of the peer port.
    for member in &mut members {
        member.install(&old, &both);
    }
    for member in &members {
        let own = new.member(&member.host);
        takes(
            member,
            &Client::new(&both, Some(&new_client)),
            &Client::new(&both, Some(&own)),
            true,
        )
        .await;
    }
    // Then it signs all certificates.
    clients.send_replace(Client::new(&both, Some(&new_client)));
    for member in &mut members {
        member.install(&new, &both);
    }
    for member in &members {
        let own = new.member(&member.host);
        takes(
            member,
            &Client::new(&[&new], Some(&new_client)),
            &Client::new(&[&new], Some(&own)),
            true,
        )
        .await;
    }
    // No writer shows a certificate of the old one any more.
    for (_, rounds) in &writers {
        let before = rounds.load(Ordering::Relaxed);
        eventually("the client changes", || async {
            let now = rounds.load(Ordering::Relaxed);
            if now >= before + 2 {
                Ok(())
            } else {
                Err(now.to_string())
            }
        })
        .await;
    }
    // Then the old one is forgotten.
    for member in &mut members {
        member.install(&new, &[&new]);
    }
    for member in &members {
        let own = old.member(&member.host);
        takes(
            member,
            &Client::new(&both, Some(&old_client)),
            &Client::new(&both, Some(&own)),
            false,
        )
        .await;
    }
    drop(clients);
    for (writing, _) in writers {
        writing.await.expect("no write fails");
    }

    // A member that knows the new authority alone: the others show it their new certificates, though they were not started anew.
    members[2].terminate();
    members[2].run(&list);
    members[2].serves().await;
    Client::new(&[&new], Some(&new_client))
        .write(&members[2].host)
        .await
        .unwrap();
}

/// Waits until a member takes such a client and such a peer, or neither.
async fn takes(member: &Member, client: &Client, peer: &Client, expected: bool) {
    eventually(&format!("{} takes them: {expected}", member.name), || async {
        let written = client.write(&member.host).await;
        let answer = peer.ask_admin(&member.host, "GET", "/healthz").await;
        let found = [written.is_ok(), answer.starts_with("HTTP/1.1 200")];
        if found == [expected; 2] {
            Ok(())
        } else {
            Err(format!("{written:?}, {answer:?}"))
        }
    })
    .await;
}
