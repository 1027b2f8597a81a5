//! A keyspace with one member in memory, a real server on loopback, and a client.

mod streams;
pub(crate) mod users;
pub(crate) mod wire;

use althing_api::keyspace::{
    Admission, Alarm, Auth, AuthCommand, AuthError, AuthState, Cluster, Consistency, HashQuery, Header, HistoryHash,
    Identity, Keyspace, KeyspaceError, Kv, Maintenance, MemberEntry, MemberMove, MetricsPage, Room, Scratch, Status,
};
use althing_api::{
    ClientCertificate, Observer, PortGuard, PortService, ServerSettings, health::HealthSwitch, user_and_keyspace,
};
use althing_store::ops::{Command, OpResult, Range, RangeResult, Revision, Txn};
use althing_store::{ApplyItem, MemStore, Mvcc};
use async_trait::async_trait;
use futures::StreamExt;
use parking_lot::Mutex;
use parking_lot::MutexGuard;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Barrier, watch};
use tonic::transport::{Channel, Endpoint};

/// A state machine without consensus: every command is committed at once.
pub(crate) struct Local {
    /// The keyspace's name.
    pub(crate) name: &'static str,
    mvcc: Arc<Mvcc<MemStore>>,
    applying: Mutex<()>,
    /// Told of each applied command.
    applied: watch::Sender<()>,
    /// Whether this member has a leader, which is itself.
    pub(crate) led: AtomicBool,
    /// Its alarms.
    pub(crate) alarms: Mutex<Vec<Alarm>>,
    /// Consistencies of the reads so far.
    pub(crate) reads: Mutex<Vec<Consistency>>,
    /// Whether it is a learner.
    pub(crate) learner: AtomicBool,
    /// Whether it is at its limits.
    pub(crate) limited: AtomicBool,
    /// Bytes that have passed.
    pub(crate) bytes: AtomicUsize,
    /// The users of the keyspace.
    pub(crate) users: Mutex<Arc<AuthState>>,
    /// What this member has heard of them, if it is behind.
    pub(crate) known_users: Mutex<Option<Arc<AuthState>>>,
    /// Whether it has just started, and has not heard of them at all.
    pub(crate) started: AtomicBool,
    /// Called before the next change of users takes effect, as another member's change would be.
    pub(crate) change_before: Mutex<Option<AuthCommand>>,
    /// If set, ranges and member lists wait at this barrier.
    pub(crate) gate: Option<Barrier>,
    /// Number of requests that have reached the barrier.
    pub(crate) waited: AtomicUsize,
}

impl Local {
    pub(crate) fn new() -> Self {
        Self {
            name: "orders",
            mvcc: Arc::new(Mvcc::open(MemStore::default(), Default::default()).expect("memory opens")),
            applying: Mutex::new(()),
            applied: watch::Sender::default(),
            led: AtomicBool::new(true),
            alarms: Mutex::default(),
            learner: AtomicBool::new(false),
            limited: AtomicBool::new(false),
            bytes: AtomicUsize::new(0),
            users: Mutex::default(),
            known_users: Mutex::default(),
            started: AtomicBool::new(false),
            change_before: Mutex::default(),
            reads: Mutex::default(),
            gate: None,
            waited: AtomicUsize::new(0),
        }
    }

    /// Number of clients' streams of watches.
    pub(crate) fn streams(&self) -> usize {
        self.applied.receiver_count()
    }

    async fn wait(&self) {
        if let Some(gate) = &self.gate {
            self.waited.fetch_add(1, Ordering::SeqCst);
            gate.wait().await;
        }
    }

    fn lead(&self, consistency: Consistency) -> Result<(), KeyspaceError> {
        lock(&self.reads).push(consistency);
        match consistency {
            Consistency::Linearizable if !self.has_leader() => Err(KeyspaceError::Timeout),
            Consistency::Linearizable | Consistency::Serializable => Ok(()),
        }
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

fn header(revision: Revision) -> Header {
    Header {
        cluster_id: 0xc,
        member_id: 0xa,
        revision,
        raft_term: 3,
    }
}

#[async_trait]
impl Kv for Local {
    async fn range(&self, range: Range, consistency: Consistency) -> Result<(Header, RangeResult), KeyspaceError> {
        self.wait().await;
        self.lead(consistency)?;
        let (revision, result) = self.mvcc.range(&range).expect("memory reads")?;
        Ok((header(revision), result))
    }

    async fn read_txn(&self, txn: Txn, consistency: Consistency) -> Result<(Header, OpResult), KeyspaceError> {
        self.lead(consistency)?;
        let (revision, result) = self.mvcc.read_txn(&txn).expect("memory reads")?;
        Ok((header(revision), result))
    }

    async fn execute(&self, command: Command) -> Result<(Header, OpResult), KeyspaceError> {
        if !self.has_leader() {
            return Err(KeyspaceError::Timeout);
        }
        let _applying = lock(&self.applying);
        let mut applied = self.mvcc.applied();
        applied.position.index = applied.position.index.next();
        let results = self.mvcc.apply(&[ApplyItem::unstamped(command)], applied);
        let result = results
            .expect("memory writes")
            .remove(0)
            .expect("a command has a result");
        self.applied.send_replace(());
        Ok((header(result.revision), result.result?))
    }
}

#[async_trait]
impl Cluster for Local {
    async fn members(&self, consistency: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        self.wait().await;
        self.lead(consistency)?;
        let member = MemberEntry {
            id: 0xa,
            name: "orders-0".to_owned(),
            peer_urls: vec!["http://orders-0.orders-peers:2380".to_owned()],
            client_urls: vec!["http://orders-0.orders-peers:2379".to_owned()],
            is_learner: false,
        };
        Ok((self.header(), vec![member]))
    }

    async fn move_member(&self, member: u64, peer_url: String) -> Result<MemberMove, KeyspaceError> {
        Ok(match (member, peer_url.as_str()) {
            (0xa, "http://b:2380") => MemberMove::Done,
            (0xa, _) => MemberMove::BadUrl("it has no port".to_owned()),
            _ => MemberMove::NoMember,
        })
    }
}

/// A volume with room.
struct Empty;

impl Room for Empty {
    fn is_left(&self) -> bool {
        true
    }
}

#[async_trait]
impl Maintenance for Local {
    async fn status(&self) -> Result<(Header, Status), KeyspaceError> {
        let status = Status {
            db_size: 4096,
            db_size_in_use: 1024,
            db_size_quota: 8192,
            leader: if self.has_leader() { 0xa } else { 0 },
            raft_index: 7,
            raft_term: 3,
            raft_applied_index: 6,
            errors: vec![],
            is_learner: false,
        };
        Ok((self.header(), status))
    }

    async fn move_leader(&self, target: u64) -> Result<Header, KeyspaceError> {
        match target {
            0xa => Ok(self.header()),
            _ => Err(KeyspaceError::BadTransferee),
        }
    }

    async fn defragment(&self) -> Result<Header, KeyspaceError> {
        Ok(self.header())
    }

    async fn hash(&self, query: HashQuery) -> Result<(Header, HistoryHash), KeyspaceError> {
        Ok((self.header(), self.mvcc.hash(query).expect("memory reads")?))
    }

    async fn scratch(&self) -> Result<Scratch, KeyspaceError> {
        Ok(Scratch {
            file: tempfile::tempfile().expect("there is a temporary folder"),
            room: Box::new(Empty),
        })
    }

    async fn metrics(&self) -> Option<MetricsPage> {
        Some(MetricsPage {
            content_type: "text/plain",
            text: "process_resident_memory_bytes 1\n".to_owned(),
        })
    }

    fn alarms(&self) -> Vec<Alarm> {
        lock(&self.alarms).clone()
    }
}

#[async_trait]
impl Auth for Local {
    fn guard(&self) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        let known = lock(&self.known_users).clone();
        let known = known.unwrap_or_else(|| Arc::clone(&lock(&self.users)));
        Ok(known.enabled().then_some(known))
    }

    fn knows_users(&self) -> bool {
        !self.started.load(Ordering::SeqCst)
    }

    async fn users(&self, _: Consistency) -> Result<Arc<AuthState>, KeyspaceError> {
        Ok(Arc::clone(&lock(&self.users)))
    }

    async fn change_users(
        &self,
        by: Option<&Identity>,
        command: AuthCommand,
    ) -> Result<Result<(), AuthError>, KeyspaceError> {
        let mut users = lock(&self.users);
        if let Some(first) = lock(&self.change_before).take() {
            let next = users
                .after(&first)
                .expect("it is allowed")
                .expect("it changes something");
            *users = Arc::new(next);
        }
        users.may(by, althing_auth::Request::Administer)?;
        let next = users.after(&command);
        Ok(next.map(|next| {
            if let Some(next) = next {
                *users = Arc::new(next);
            }
        }))
    }

    /// In place of a keyspace that is not the default one.
    fn user_of<'n>(&self, common_name: &'n str) -> Option<&'n str> {
        let (user, keyspace) = user_and_keyspace(common_name)?;
        (keyspace == self.name).then_some(user)
    }
}

impl Admission for Local {
    fn admit(&self) -> Result<Duration, KeyspaceError> {
        if self.limited.load(Ordering::SeqCst) {
            return Err(KeyspaceError::TooManyRequests);
        }
        Ok(Duration::ZERO)
    }

    fn is_limited(&self) -> bool {
        self.limited.load(Ordering::SeqCst)
    }

    fn transfer(&self, bytes: usize, _: bool) -> Duration {
        self.bytes.fetch_add(bytes, Ordering::SeqCst);
        Duration::ZERO
    }
}

impl Keyspace for Local {
    fn header(&self) -> Header {
        header(self.mvcc.current_revision())
    }

    fn serving(&self) -> bool {
        self.has_leader()
    }

    fn has_leader(&self) -> bool {
        self.led.load(Ordering::SeqCst)
    }

    fn is_learner(&self) -> bool {
        self.learner.load(Ordering::SeqCst)
    }
}

/// A server that stops with the test.
pub(crate) struct Running {
    pub(crate) keyspace: Arc<Local>,
    pub(crate) health: HealthSwitch,
    pub(crate) address: SocketAddr,
    pub(crate) channel: Channel,
    /// What all its clients have shown: nothing, until a test says something else.
    pub(crate) certificate: ClientCertificate,
    server: tokio::task::JoinHandle<()>,
    _open: PortGuard,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.server.abort();
    }
}

pub(crate) async fn start() -> Running {
    start_with(Local::new(), Arc::new(())).await
}

pub(crate) async fn start_with(keyspace: Local, observer: Arc<dyn Observer>) -> Running {
    start_as(ServerSettings::default(), keyspace, observer).await
}

pub(crate) async fn start_as(settings: ServerSettings, keyspace: Local, observer: Arc<dyn Observer>) -> Running {
    let keyspace = Arc::new(keyspace);
    let health = HealthSwitch::new().await;
    let server = althing_api::server(Arc::<Local>::clone(&keyspace), settings, observer, &health);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("loopback has ports");
    let address = listener.local_addr().expect("bound");
    let connections = futures::stream::unfold(listener, |listener| async {
        let (socket, client) = listener.accept().await.ok()?;
        socket.set_nodelay(true).ok()?;
        Some(((socket, client.ip()), listener))
    });
    let (port_service, open) = PortService::to(server);
    let certificate = ClientCertificate::default();
    let port_service = port_service.with_certificate(Some(certificate.clone()));
    let connections = connections.map(move |(socket, client)| (socket, port_service.clone().with_address(client)));
    let server = tokio::spawn(serve(connections, std::future::pending()));
    let channel = Endpoint::from_shared(format!("http://{address}"))
        .expect("an address")
        .connect()
        .await
        .expect("the server listens");
    Running {
        keyspace,
        health,
        address,
        channel,
        certificate,
        server,
        _open: open,
    }
}

/// Leaves the order to the runtime.
struct RuntimeScheduler;

impl althing_api::ConnectionScheduler for RuntimeScheduler {
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> tokio::task::AbortHandle {
        tokio::spawn(task).abort_handle()
    }

    fn bulk_turn(&self) -> Option<tokio::sync::oneshot::Receiver<()>> {
        None
    }
}

pub(crate) async fn serve<S>(
    connections: impl futures::Stream<Item = (S, PortService)>,
    until: impl Future<Output = ()>,
) where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    althing_api::serve(connections, until, |_| RuntimeScheduler).await;
}
