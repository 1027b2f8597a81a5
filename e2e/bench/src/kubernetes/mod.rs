//! Asks a cluster as kube-apiserver does. etcd's `benchmark` has no such case, so `bench-streams` has it, and takes the
//! flags of `benchmark`.
//!
//! An apiserver reads all objects of a kind and watches them from there on. Its requests are transactions that compare an
//! object's revision, and lists in pages. [`plan`] says how often each comes.

pub mod plan;

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use althing_harness::error::Result;
use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::request_op::Request as Operation;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    WatchCreateRequest, WatchResponse,
};
use bytes::Bytes;
use futures::future::try_join_all;
use tonic::transport::{Channel, ClientTlsConfig};
use tonic::{Status, Streaming};

use super::beside::clients::Files;
use super::load::latency::Latency;
use super::load::{self, Clock, connect_with, failed};
use plan::{OBJECTS, OBJECTS_PER_LEASE, Objects, PREFIX, PREFIX_END, Request};

/// Time to live of leases in seconds: how long kube-apiserver keeps events.
const LEASE_TTL: i64 = 3_600;
/// Seed of all draws. Every run asks for the same.
const SEED: u64 = 1;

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
    /// Size of an object.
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

/// Makes sure that each client has some objects, watches them all at each member, and makes the requests.
///
/// # Errors
/// A request fails, or a watch ends.
pub fn run(options: &Options) -> Result<Measured> {
    let tls = options.tls.as_ref().map(Files::read).transpose()?;
    let (tls, clock) = (tls.as_ref(), Clock::start());
    load::runtime()?.block_on(async {
        let channels = connect(options, tls).await.map_err(failed("connecting"))?;
        let store = Store {
            value: vec![b'.'; options.value_bytes].into(),
            created: Cell::new(0),
            lease: Cell::new(0),
        };
        let (objects, revision) = list_all(channels[0].clone(), options.clients)
            .await
            .map_err(failed("listing all objects"))?;
        let clients = objects.into_iter().enumerate().map(|(number, objects)| Client {
            store: &store,
            number,
            channel: channels[number % channels.len()].clone(),
            objects,
            rng: Rng::split(SEED, "client", number as u64),
        });
        let mut clients: Vec<Client<'_>> = clients.collect();
        let filled = try_join_all(clients.iter_mut().map(Client::fill)).await;
        filled.map_err(failed("creating objects"))?;
        let watches = options
            .endpoints
            .iter()
            .map(|address| watch(tls, address, revision + 1));
        let watches = try_join_all(watches).await.map_err(failed("creating watches"))?;

        let begun = clock.now();
        let share =
            |number: usize| options.total / options.clients + usize::from(number < options.total % options.clients);
        let asking = try_join_all(
            clients
                .iter_mut()
                .map(|client| client.ask_often(share(client.number), clock)),
        );
        let reading = try_join_all(watches.into_iter().map(load::read_all));
        let latencies = tokio::select! {
            latencies = asking => latencies.map_err(failed("a request as of kube-apiserver"))?,
            Err(status) = reading => return Err(failed("reading a watch")(status)),
        };
        Ok(Measured {
            seconds: (clock.now() - begun).as_secs_f64(),
            latency: Latency::of(latencies.into_iter().flatten()),
        })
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

/// The objects of each client that earlier runs have left, and the revision of the list.
async fn list_all(channel: Channel, clients: usize) -> std::result::Result<(Vec<Objects>, i64), Status> {
    let request = RangeRequest {
        key: Bytes::from_static(PREFIX.as_bytes()),
        range_end: Bytes::from_static(PREFIX_END.as_bytes()),
        keys_only: true,
        ..RangeRequest::default()
    };
    let mut kv = KvClient::new(channel).max_decoding_message_size(usize::MAX);
    let found = kv.range(request).await?.into_inner();
    let mut objects = vec![Objects::default(); clients];
    for kv in &found.kvs {
        if let Some((client, object)) = plan::parse(&kv.key)
            && let Some(objects) = objects.get_mut(client)
        {
            objects.learn(object, kv.mod_revision);
        }
    }
    Ok((objects, revision(found.header)))
}

/// Watches all objects, as kube-apiserver does for its cache.
async fn watch(
    tls: Option<&ClientTlsConfig>,
    address: &str,
    start_revision: i64,
) -> std::result::Result<Streaming<WatchResponse>, Status> {
    let create = WatchCreateRequest {
        key: Bytes::from_static(PREFIX.as_bytes()),
        range_end: Bytes::from_static(PREFIX_END.as_bytes()),
        start_revision,
        progress_notify: true,
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    let mut client = WatchClient::new(connect_with(tls, address).await?).max_decoding_message_size(usize::MAX);
    load::watch(&mut client, vec![create]).await
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// What all clients share.
struct Store {
    /// The content of each object.
    value: Bytes,
    /// Number of objects that were created, and the lease of the next one.
    created: Cell<u64>,
    lease: Cell<i64>,
}

impl Store {
    /// The lease for a new object. Those that are created while a lease is granted get the one before, if there is one.
    async fn lease(&self, channel: &Channel) -> std::result::Result<i64, Status> {
        let created = self.created.replace(self.created.get() + 1);
        if created.is_multiple_of(OBJECTS_PER_LEASE) {
            let request = LeaseGrantRequest { ttl: LEASE_TTL, id: 0 };
            let granted = LeaseClient::new(channel.clone()).lease_grant(request).await?;
            self.lease.set(granted.into_inner().id);
        }
        Ok(self.lease.get())
    }
}

/// A client with its objects.
struct Client<'a> {
    store: &'a Store,
    number: usize,
    channel: Channel,
    objects: Objects,
    rng: Rng,
}

impl Client<'_> {
    async fn fill(&mut self) -> std::result::Result<(), Status> {
        while self.objects.are_few() {
            self.ask(self.objects.create()).await?;
        }
        Ok(())
    }

    /// Makes so many requests one after another, and returns their latencies.
    async fn ask_often(&mut self, requests: usize, clock: Clock) -> std::result::Result<Vec<Duration>, Status> {
        let mut latencies = Vec::with_capacity(requests);
        for _ in 0..requests {
            let request = self.objects.next_request(&mut self.rng);
            let begun = clock.now();
            self.ask(request).await?;
            latencies.push(clock.now() - begun);
        }
        Ok(latencies)
    }

    async fn ask(&mut self, request: Request) -> std::result::Result<(), Status> {
        let key = |object: u64| Bytes::from(plan::key(self.number, object));
        let put = |object: u64, lease: i64| {
            Operation::RequestPut(PutRequest {
                key: key(object),
                value: self.store.value.clone(),
                lease,
                ..PutRequest::default()
            })
        };
        let (revision, next_page) = match request {
            Request::Get { object } => self.range(key(object), Bytes::new(), 0).await?,
            Request::List { page } => {
                let end = plan::end(self.number).into();
                self.range(key(page.first), end, page.revision).await?
            }
            Request::Create { object } => {
                let lease = self.store.lease(&self.channel).await?;
                self.change(key(object), 0, put(object, lease)).await?
            }
            Request::Update { object, revision } => self.change(key(object), revision, put(object, 0)).await?,
            Request::Delete { object, revision } => {
                let delete = DeleteRangeRequest {
                    key: key(object),
                    ..DeleteRangeRequest::default()
                };
                let delete = Operation::RequestDeleteRange(delete);
                self.change(key(object), revision, delete).await?
            }
        };
        self.objects.answered(request, revision, next_page);
        Ok(())
    }

    /// Reads an object or a page of a list. Returns the revision, and the object that the next page begins with.
    async fn range(
        &self,
        key: Bytes,
        range_end: Bytes,
        at_revision: i64,
    ) -> std::result::Result<(i64, Option<u64>), Status> {
        let request = RangeRequest {
            key,
            range_end,
            limit: OBJECTS as i64,
            revision: at_revision,
            ..RangeRequest::default()
        };
        let page = KvClient::new(self.channel.clone()).range(request).await?.into_inner();
        let last = page.kvs.last().filter(|_| page.more);
        let next = last
            .and_then(|last| plan::parse(&last.key))
            .map(|(_, object)| object + 1);
        Ok((revision(page.header), next))
    }

    /// Changes an object that nothing has changed since this revision. If it has another one, the answer has the object, as
    /// kube-apiserver asks for.
    async fn change(
        &self,
        key: Bytes,
        since: i64,
        change: Operation,
    ) -> std::result::Result<(i64, Option<u64>), Status> {
        let read = RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        };
        let operation = |request: Operation| RequestOp { request: Some(request) };
        let request = TxnRequest {
            compare: vec![Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Mod.into(),
                key,
                target_union: Some(TargetUnion::ModRevision(since)),
                ..Compare::default()
            }],
            success: vec![operation(change)],
            failure: vec![operation(Operation::RequestRange(read))],
        };
        let answer = KvClient::new(self.channel.clone()).txn(request).await?.into_inner();
        if answer.succeeded {
            Ok((revision(answer.header), None))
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
