//! Asks a cluster as kube-apiserver does. etcd's `benchmark` has no such case, so `althing-bench` has it, and takes the
//! flags of `benchmark`.
//!
//! An apiserver watches the prefix of each resource, on a connection of its own. It writes by transactions that compare an
//! object's revision, and lists from its cache. [`plan`] says how often each comes.

pub mod plan;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use althing_harness::error::Result;
use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::request_op::Request as Operation;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{
    Compare, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::try_join_all;
use tokio::sync::watch;
use tonic::transport::{Channel, ClientTlsConfig};
use tonic::{Status, Streaming};

use super::beside::clients::Files;
use super::load::latency::Latency;
use super::load::{self, Clock, connect_with, failed};
use plan::{Call, OBJECTS, OBJECTS_PER_LEASE, RESOURCES, Resource};

/// Time to live of leases in seconds: how long kube-apiserver keeps events.
const LEASE_TTL: i64 = 3_600;
/// Seed of all draws. Every run asks for the same.
const SEED: u64 = 1;
const APISERVERS: usize = 2;
/// How often kube-apiserver asks for progress while a list waits, and how long it waits.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const PROGRESS_REQUESTS_MAX: usize = 300;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The members' addresses.
    pub endpoints: Vec<String>,
    /// Number of clients. Each has one request under way.
    pub clients: usize,
    /// Number of connections that they share.
    pub connections: usize,
    /// Whether all requests go to the leader.
    pub target_leader: bool,
    /// Number of requests.
    pub total: usize,
    /// Requests per second; `None`: as many as are answered.
    pub rate: Option<f64>,
    /// Least size of an object.
    pub value_bytes: usize,
    /// `None`: plain text.
    pub tls: Option<Files>,
}

/// The results of a run. As text they have the form of etcd's `benchmark`, which [`super::tool::parse`] reads.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Measured {
    /// How long it took.
    pub seconds: f64,
    /// Latency of the requests.
    pub latency: Latency,
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Latency {
            count, p50_ms, p99_ms, ..
        } = self.latency;
        writeln!(f, "Requests/sec:\t{}", count as f64 / self.seconds)?;
        writeln!(f, "50% in {} secs.", p50_ms / 1e3)?;
        writeln!(f, "99% in {} secs.", p99_ms / 1e3)
    }
}

/// Makes sure that each client has some objects, opens the watches of two apiservers, and makes the requests.
///
/// # Errors
/// A request fails, or a watch ends.
pub fn run(options: &Options) -> Result<Measured> {
    let tls = options.tls.as_ref().map(Files::read).transpose()?;
    let (tls, clock) = (tls.as_ref(), Clock::start());
    load::runtime()?.block_on(async {
        let channels = connect(options, tls).await.map_err(failed("connecting"))?;
        let (objects, revision) = list_all(channels[0].clone())
            .await
            .map_err(failed("listing all objects"))?;
        let places = options.endpoints.iter().cycle().zip(RESOURCES.iter().cycle());
        let watches = places.take(APISERVERS * RESOURCES.len());
        let watches = watches.map(|(address, resource)| WatchCache::open(tls, address, resource, revision + 1));
        let watches = try_join_all(watches).await.map_err(failed("creating watches"))?;
        let (caches, streams): (Vec<_>, Vec<_>) = watches.into_iter().unzip();
        let value = |resource: &Resource| vec![b'.'; resource.bytes.max(options.value_bytes)].into();
        let store = Store {
            values: RESOURCES.iter().map(value).collect(),
            objects: RefCell::new(objects),
            caches,
            created: Cell::new(revision.unsigned_abs() * OBJECTS_PER_LEASE),
            lease: Cell::new(0),
        };
        let clients = (0..options.clients).map(|number| Client {
            store: &store,
            number,
            channel: channels[number % channels.len()].clone(),
        });
        let clients: Vec<Client<'_>> = clients.collect();
        let asking = async {
            try_join_all(clients.iter().map(Client::fill)).await?;
            let begun = clock.now();
            let latencies = try_join_all(clients.iter().map(|client| client.ask_often(options, clock, begun))).await?;
            Ok(Measured {
                seconds: (clock.now() - begun).as_secs_f64(),
                latency: Latency::of(latencies.into_iter().flatten()),
            })
        };
        let reading = store
            .caches
            .iter()
            .zip(streams)
            .map(|(cache, stream)| cache.follow(stream));
        tokio::select! {
            measured = asking => measured.map_err(failed("a request as of kube-apiserver")),
            Err(status) = try_join_all(reading) => Err(failed("reading a watch")(status)),
        }
    })
}

/// Connects to all members in turn, or only to the leader.
async fn connect(options: &Options, tls: Option<&ClientTlsConfig>) -> std::result::Result<Vec<Channel>, Status> {
    let mut endpoints = &options.endpoints[..];
    if options.target_leader {
        let leader = load::leader_with(tls, endpoints).await?;
        endpoints = &endpoints[leader..=leader];
    }
    let places = endpoints.iter().cycle().take(options.connections);
    try_join_all(places.map(|address| connect_with(tls, address))).await
}

/// The revisions of the objects that earlier runs have left, and the present one.
async fn list_all(channel: Channel) -> std::result::Result<(BTreeMap<Bytes, i64>, i64), Status> {
    let mut kv = KvClient::new(channel).max_decoding_message_size(usize::MAX);
    let (mut objects, mut present) = (BTreeMap::new(), 0);
    for (start, end) in RESOURCES
        .iter()
        .filter(|resource| resource.is_updated())
        .map(Resource::range)
    {
        let request = RangeRequest {
            key: start.into(),
            range_end: end.into(),
            keys_only: true,
            ..RangeRequest::default()
        };
        let found = kv.range(request).await?.into_inner();
        objects.extend(found.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)));
        present = revision(found.header);
    }
    Ok((objects, present))
}

/// An apiserver's watch of one resource.
struct WatchCache {
    requests: mpsc::UnboundedSender<WatchRequest>,
    /// It has all changes up to here.
    revision: watch::Sender<i64>,
}

impl WatchCache {
    async fn open(
        tls: Option<&ClientTlsConfig>,
        address: &str,
        resource: &Resource,
        start_revision: i64,
    ) -> std::result::Result<(Self, Streaming<WatchResponse>), Status> {
        let (start, end) = resource.range();
        let create = WatchCreateRequest {
            key: start.into(),
            range_end: end.into(),
            start_revision,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        let mut client = WatchClient::new(connect_with(tls, address).await?).max_decoding_message_size(usize::MAX);
        let (requests, later) = mpsc::unbounded();
        let stream = load::watch_with(&mut client, vec![create], later).await?;
        let revision = watch::Sender::new(start_revision - 1);
        Ok((Self { requests, revision }, stream))
    }

    async fn follow(&self, mut stream: Streaming<WatchResponse>) -> std::result::Result<(), Status> {
        while let Some(response) = stream.message().await?.filter(|response| !response.canceled) {
            let last = response.events.last().and_then(|event| event.kv.as_ref());
            self.revision
                .send_replace(last.map_or(revision(response.header), |kv| kv.mod_revision));
        }
        Err(load::stream_ended())
    }

    async fn reach(&self, revision: i64) -> std::result::Result<(), Status> {
        let mut reached = self.revision.subscribe();
        for _ in 0..PROGRESS_REQUESTS_MAX {
            if *reached.borrow() >= revision {
                return Ok(());
            }
            let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            self.requests
                .unbounded_send(WatchRequest { request_union })
                .map_err(|_| load::stream_ended())?;
            drop(tokio::time::timeout(PROGRESS_INTERVAL, reached.wait_for(|reached| *reached >= revision)).await);
        }
        Err(Status::deadline_exceeded(
            "a watch does not reach the revision of a list",
        ))
    }
}

/// kube-apiserver's write: puts an object that nothing has changed since this revision, and reads it otherwise.
pub(crate) fn compare_and_put(put: PutRequest, since: i64) -> TxnRequest {
    let key = put.key.clone();
    let read = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let operation = |request: Operation| RequestOp { request: Some(request) };
    TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key,
            target_union: Some(TargetUnion::ModRevision(since)),
            ..Compare::default()
        }],
        success: vec![operation(Operation::RequestPut(put))],
        failure: vec![operation(Operation::RequestRange(read))],
    }
}

pub(crate) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// What all clients share.
struct Store {
    /// The content of each resource's objects.
    values: Vec<Bytes>,
    /// The revision of each object that is written again.
    objects: RefCell<BTreeMap<Bytes, i64>>,
    /// By apiserver and resource.
    caches: Vec<WatchCache>,
    /// The number of the next new object, beyond those of earlier runs, and its lease.
    created: Cell<u64>,
    lease: Cell<i64>,
}

impl Store {
    /// The number and the lease of a new object. Those that are created while a lease is granted get the one before, if there is one.
    async fn next_object(&self, channel: &Channel) -> std::result::Result<(u64, i64), Status> {
        let created = self.created.replace(self.created.get() + 1);
        if created.is_multiple_of(OBJECTS_PER_LEASE) {
            let request = LeaseGrantRequest { ttl: LEASE_TTL, id: 0 };
            let granted = LeaseClient::new(channel.clone()).lease_grant(request).await?;
            self.lease.set(granted.into_inner().id);
        }
        Ok((created, self.lease.get()))
    }
}

struct Client<'a> {
    store: &'a Store,
    number: usize,
    channel: Channel,
}

impl Client<'_> {
    async fn fill(&self) -> std::result::Result<(), Status> {
        for (at, resource) in RESOURCES
            .iter()
            .enumerate()
            .filter(|(_, resource)| resource.is_updated())
        {
            for object in 0..OBJECTS {
                let is_there = self
                    .store
                    .objects
                    .borrow()
                    .contains_key(resource.key(self.number, object).as_bytes());
                if !is_there {
                    self.ask(at, Call::Update, object).await?;
                }
            }
        }
        Ok(())
    }

    /// Makes its share of the requests one after another, and returns their latencies.
    async fn ask_often(
        &self,
        options: &Options,
        clock: Clock,
        begun: Duration,
    ) -> std::result::Result<Vec<Duration>, Status> {
        let (mut rng, mut latencies) = (Rng::split(SEED, "client", self.number as u64), Vec::new());
        for request in (self.number..options.total).step_by(options.clients) {
            let due = options
                .rate
                .map(|rate| begun + Duration::from_secs_f64(request as f64 / rate));
            let ((at, call), begun) = (plan::draw(&mut rng), clock.begin(due).await);
            self.ask(at, call, rng.below(OBJECTS)).await?;
            latencies.push(clock.now() - begun);
        }
        Ok(latencies)
    }

    async fn ask(&self, at: usize, call: Call, object: u64) -> std::result::Result<(), Status> {
        let (store, resource) = (self.store, &RESOURCES[at]);
        let key = |object: u64| Bytes::from(resource.key(self.number, object));
        let put = |object: u64, lease: i64| PutRequest {
            key: key(object),
            value: store.values[at].clone(),
            lease,
            ..PutRequest::default()
        };
        match call {
            Call::Get => drop(self.get(key(object)).await?),
            Call::List => {
                let present = self.get(resource.range().0.into()).await?;
                store.caches[self.number % APISERVERS * RESOURCES.len() + at]
                    .reach(present)
                    .await?;
            }
            Call::Create => {
                let (object, lease) = store.next_object(&self.channel).await?;
                self.change(put(object, lease), 0).await?;
            }
            Call::Update => {
                let since = store.objects.borrow().get(&key(object)).copied();
                let revision = self.change(put(object, 0), since.unwrap_or(0)).await?;
                store.objects.borrow_mut().insert(key(object), revision);
            }
        }
        Ok(())
    }

    /// Reads a key, and returns the present revision.
    async fn get(&self, key: Bytes) -> std::result::Result<i64, Status> {
        let request = RangeRequest {
            key,
            ..RangeRequest::default()
        };
        Ok(revision(
            KvClient::new(self.channel.clone())
                .range(request)
                .await?
                .into_inner()
                .header,
        ))
    }

    /// Writes an object that nothing has changed since this revision, and returns the new one.
    async fn change(&self, put: PutRequest, since: i64) -> std::result::Result<i64, Status> {
        let request = compare_and_put(put, since);
        let answer = KvClient::new(self.channel.clone()).txn(request).await?.into_inner();
        if answer.succeeded {
            Ok(revision(answer.header))
        } else {
            Err(Status::aborted("another client has changed the object"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tool::{self, Run};
    use super::*;

    #[test]
    fn the_results_are_read_like_those_of_benchmark() {
        let measured = Measured {
            seconds: 2.0,
            latency: Latency {
                count: 1_000,
                p50_ms: 0.5,
                p99_ms: 4.0,
                slowest_ms: 8.0,
            },
        };
        let run = Run {
            rate: 500.0,
            p50: 0.0005,
            p99: 0.004,
        };
        assert_eq!(tool::parse(&measured.to_string()), Ok(run));
    }
}
