//! A keyspace that does what a test says, behind a real server, and a client of it.

use althing_api::keyspace::{
    Admission, Auth, Cluster, Consistency, Header, Keyspace, KeyspaceError, Kv, Lease, Maintenance, MemberEntry,
    Status as MemberStatus, TimeToLive, Watch, WatchStream,
};
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use althing_api::pb::mvccpb;
use althing_api::{PortGuard, PortService, ServerSettings};
use althing_store::ops::{Command, KeyValue, LeaseId, OpError, OpResult, Range, RangeResult, Revision, Txn};
use althing_store::watch::{Event, SharedEvent, WatchId, WatchSpec, WatchUpdate};
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

/// Time for what takes milliseconds, or seconds where a leader is missing, on a slow machine.
pub(crate) const SOON: Duration = Duration::from_secs(60);

/// The keyspace's revision.
pub(crate) const PRESENT: Revision = Revision(5);

/// A lease that is being revoked for ever, so that its renewals are not answered.
pub(crate) const STUCK: LeaseId = LeaseId(13);

/// What the API asks the keyspace's watches for.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Asked {
    Create(WatchId, WatchSpec),
    Cancel(WatchId),
    Progress,
}

/// A keyspace whose watches say what the test sends them, and whose leases never expire.
pub(crate) struct Scripted {
    asked: UnboundedSender<Asked>,
    /// For the first stream of watches.
    updates: Mutex<Option<UnboundedReceiver<WatchUpdate>>>,
    /// Number of updates that the API has taken.
    pub(crate) taken: Arc<AtomicUsize>,
    /// Whether the test, and not the keyspace, says that a watch is created.
    pub(crate) held: AtomicBool,
    pub(crate) led: AtomicBool,
    /// Whether the parts have leaders that the watches read.
    pub(crate) watched_led: Arc<AtomicBool>,
    /// Leases and their times to live.
    leases: Mutex<BTreeMap<LeaseId, i64>>,
}

struct ScriptedWatches {
    asked: UnboundedSender<Asked>,
    updates: Option<UnboundedReceiver<WatchUpdate>>,
    taken: Arc<AtomicUsize>,
    held: bool,
    led: Arc<AtomicBool>,
    created: VecDeque<WatchUpdate>,
}

#[async_trait]
impl WatchStream for ScriptedWatches {
    fn create(&mut self, id: WatchId, spec: WatchSpec) {
        if !self.held {
            let revision = PRESENT;
            self.created.push_back(WatchUpdate::Created { id, revision });
        }
        // Some tests do not look at it.
        let _ = self.asked.unbounded_send(Asked::Create(id, spec));
    }

    fn cancel(&mut self, id: WatchId) -> bool {
        self.asked.unbounded_send(Asked::Cancel(id)).is_ok()
    }

    fn request_progress(&mut self) {
        let _ = self.asked.unbounded_send(Asked::Progress);
    }

    fn has_leader(&self) -> bool {
        self.led.load(Ordering::SeqCst)
    }

    async fn next(&mut self) -> WatchUpdate {
        if let Some(created) = self.created.pop_front() {
            return created;
        }
        let Some(updates) = &mut self.updates else {
            return pending().await;
        };
        let Some(update) = updates.next().await else {
            return pending().await;
        };
        self.taken.fetch_add(1, Ordering::SeqCst);
        update
    }
}

#[async_trait]
impl Kv for Scripted {
    async fn range(&self, _: Range, _: Consistency) -> Result<(Header, RangeResult), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn read_txn(&self, _: Txn, _: Consistency) -> Result<(Header, OpResult), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn execute(&self, _: Command) -> Result<(Header, OpResult), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

impl Watch for Scripted {
    fn watch(&self) -> Box<dyn WatchStream> {
        Box::new(ScriptedWatches {
            asked: self.asked.clone(),
            updates: self.updates.lock().take(),
            taken: Arc::clone(&self.taken),
            held: self.held.load(Ordering::SeqCst),
            led: Arc::clone(&self.watched_led),
            created: VecDeque::new(),
        })
    }
}

#[async_trait]
impl Lease for Scripted {
    async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Header, LeaseId, i64), KeyspaceError> {
        let (lease, ttl) = (lease.unwrap_or(LeaseId(77)), ttl.max(2));
        let mut leases = self.leases.lock();
        if leases.contains_key(&lease) {
            return Err(OpError::LeaseExists.into());
        }
        leases.insert(lease, ttl);
        Ok((self.header(), lease, ttl))
    }

    async fn revoke(&self, lease: LeaseId) -> Result<Header, KeyspaceError> {
        let revoked = self.leases.lock().remove(&lease);
        revoked.ok_or(OpError::LeaseNotFound)?;
        Ok(self.header())
    }

    async fn keep_alive(&self, lease: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError> {
        if !self.has_leader() {
            return Err(KeyspaceError::Timeout);
        }
        if lease == STUCK {
            return pending().await;
        }
        Ok((self.header(), self.leases.lock().get(&lease).copied()))
    }

    async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Header, TimeToLive), KeyspaceError> {
        let granted = self.leases.lock().get(&lease).copied();
        let keys = keys && granted.is_some();
        let told = TimeToLive {
            left: granted.map(|granted| granted - 1),
            granted: granted.unwrap_or(0),
            keys: keys.then(|| Bytes::from("a")).into_iter().collect(),
        };
        Ok((self.header(), told))
    }

    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
        let leases = self.leases.lock().keys().copied().collect();
        Ok((self.header(), leases))
    }
}

#[async_trait]
impl Cluster for Scripted {
    async fn members(&self, _: Consistency) -> Result<(Header, Vec<MemberEntry>), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

#[async_trait]
impl Maintenance for Scripted {
    async fn status(&self) -> Result<(Header, MemberStatus), KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn move_leader(&self, _: u64) -> Result<Header, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }

    async fn defragment(&self) -> Result<Header, KeyspaceError> {
        Err(KeyspaceError::Stopped)
    }
}

impl Auth for Scripted {}

impl Admission for Scripted {}

impl Keyspace for Scripted {
    fn header(&self) -> Header {
        Header {
            cluster_id: 1,
            member_id: 2,
            revision: PRESENT,
            raft_term: 3,
        }
    }

    fn serving(&self) -> bool {
        self.led.load(Ordering::SeqCst)
    }
}

/// The keyspace behind a real server, which stops with the test.
pub(crate) struct Server {
    pub(crate) keyspace: Arc<Scripted>,
    asked: UnboundedReceiver<Asked>,
    updates: UnboundedSender<WatchUpdate>,
    pub(crate) channel: Channel,
    pub(crate) open: Option<PortGuard>,
    task: JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    pub(crate) async fn start() -> Self {
        let (asked_sender, asked) = unbounded();
        let (updates, updates_receiver) = unbounded();
        let keyspace = Arc::new(Scripted {
            asked: asked_sender,
            updates: Mutex::new(Some(updates_receiver)),
            taken: Arc::default(),
            held: AtomicBool::new(false),
            led: AtomicBool::new(true),
            watched_led: Arc::new(AtomicBool::new(true)),
            leases: Mutex::default(),
        });
        let served = Arc::<Scripted>::clone(&keyspace);
        let health = althing_api::health::HealthSwitch::new().await;
        let server = althing_api::server(served, ServerSettings::default(), Arc::new(()), &health);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (port_service, open) = PortService::to(server);
        let connections = futures::stream::unfold(listener, move |listener| {
            let port_service = port_service.clone();
            async move {
                let (socket, _) = listener.accept().await.ok()?;
                socket.set_nodelay(true).ok()?;
                Some(((socket, port_service), listener))
            }
        });
        let task = tokio::spawn(crate::support::serve(connections, pending()));
        let url = Endpoint::from_shared(format!("http://{address}")).unwrap();
        Self {
            keyspace,
            asked,
            updates,
            channel: url.connect().await.unwrap(),
            open: Some(open),
            task,
        }
    }

    pub(crate) async fn watch(&self) -> Client {
        self.watch_with(|_| {}).await.unwrap()
    }

    pub(crate) async fn watch_with(
        &self,
        change: impl FnOnce(&mut Request<UnboundedReceiver<WatchRequest>>),
    ) -> Result<Client, Status> {
        let (requests, sent) = unbounded();
        let mut request = Request::new(sent);
        change(&mut request);
        let responses = WatchClient::new(self.channel.clone()).watch(request).await?;
        Ok(Client {
            requests,
            responses: responses.into_inner(),
        })
    }

    pub(crate) fn says(&self, update: WatchUpdate) {
        self.updates.unbounded_send(update).unwrap();
    }

    pub(crate) fn events(&self, id: i64, revision: i64, events: &[Arc<SharedEvent>]) {
        self.says(WatchUpdate::Events {
            id: WatchId(id),
            events: events.to_vec(),
            revision: Revision(revision),
        });
    }

    pub(crate) async fn asked(&mut self) -> Asked {
        tokio::time::timeout(SOON, self.asked.next()).await.unwrap().unwrap()
    }
}

/// A client with one stream of watches.
pub(crate) struct Client {
    pub(crate) requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Client {
    pub(crate) fn send(&self, request: RequestUnion) {
        let request_union = Some(request);
        self.requests.unbounded_send(WatchRequest { request_union }).unwrap();
    }

    pub(crate) fn create(&self, key: &'static str, watch_id: i64) {
        self.send(RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.into(),
            watch_id,
            ..WatchCreateRequest::default()
        }));
    }

    pub(crate) fn cancel(&self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    pub(crate) async fn message(&mut self) -> Result<Option<WatchResponse>, Status> {
        tokio::time::timeout(SOON, self.responses.message()).await.unwrap()
    }

    /// The next responses as text.
    pub(crate) async fn hears(&mut self, responses: usize) -> Vec<String> {
        let mut heard = Vec::new();
        for _ in 0..responses {
            heard.push(text(&self.message().await.unwrap().unwrap()));
        }
        heard
    }

    /// Code and text of the status that ends the stream.
    pub(crate) async fn end(&mut self) -> (Code, String) {
        let status = self.message().await.unwrap_err();
        (status.code(), status.message().to_owned())
    }
}

fn text(response: &WatchResponse) -> String {
    let mut text = format!("{} at {}", response.watch_id, response.header.unwrap().revision);
    for (said, word) in [
        (response.created, " created"),
        (response.canceled, " canceled"),
        (response.fragment, " fragment"),
    ] {
        if said {
            text += word;
        }
    }
    if response.compact_revision != 0 {
        text += &format!(" compacted {}", response.compact_revision);
    }
    if !response.cancel_reason.is_empty() {
        text += &format!(": {}", response.cancel_reason);
    }
    for event in &response.events {
        text += &format!(", {:?} {}", event.r#type(), key_text(event.kv.as_ref().unwrap()));
        if let Some(before) = &event.prev_kv {
            text += &format!(" after {}", key_text(before));
        }
    }
    text
}

fn key_text(kv: &mvccpb::KeyValue) -> String {
    let [key, value] = [&kv.key, &kv.value].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    format!("{key}={value}@{}", kv.mod_revision)
}

pub(crate) fn kv(key: &'static str, value: impl Into<Bytes>, revision: i64) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: value.into(),
        mod_revision: Revision(revision),
        ..KeyValue::default()
    }
}

pub(crate) fn put(key: &'static str, value: impl Into<Bytes>, revision: i64) -> Arc<SharedEvent> {
    Arc::new(SharedEvent::new(Event {
        kv: kv(key, value, revision),
        deleted: false,
        prev_kv: None,
    }))
}
