//! Our own load generator, for what etcd's `benchmark` cannot do: watchers that do not read, leases through a change of
//! the leader, tenants whose requests are refused, and puts until a backup has ended.
//!
//! All requests are futures of one thread, because the members need the processors. [`latency`] is pure.

pub mod latency;

use std::time::{Duration, Instant};

use althing_harness::error::{Error, Result};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::etcdserverpb::watch_request::RequestUnion;
use althing_proto::etcdserverpb::{PutRequest, StatusRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, sleep_until};
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Status, Streaming};

/// Connections to each member for puts and grants. One carries many requests at once; with several, a member can use
/// several threads.
const PER_MEMBER: usize = 4;
/// Time limit for a connection and for the beginning of an answer: longer than some elections. A member that hangs ends
/// the run.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Bytes that a member may send before the client reads: the default of HTTP/2. hyper's own default is thirty times as
/// much, so that a member would notice late that a client does not read.
const STREAM_WINDOW: u32 = 65_535;
/// Looks for a leader, and the time between two of them: together longer than some elections.
const LOOKS_MAX: usize = 100;
const LOOK: Duration = Duration::from_millis(100);
/// As the beginning of a range: the first key. As its end: no end.
pub(super) const EVERYTHING: &[u8] = b"\0";
/// Most puts at a constant rate that wait for an answer, so that a member that stops for a while gets no flood afterwards.
pub(super) const PUTS_UNDER_WAY: usize = 256;
/// Timers fire up to a millisecond late. More than that is waiting for earlier requests.
const TIMER_LATENESS: Duration = Duration::from_millis(2);

/// The clock of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    /// Time since the start.
    pub(super) fn now(self) -> Duration {
        self.0.elapsed()
    }

    /// Waits until this time.
    pub(super) async fn reach(self, time: Duration) {
        sleep_until((self.0 + time).into()).await;
    }

    /// Waits until a request is due, and returns when it began. If earlier requests delayed it, that is when it was due:
    /// the wait is a part of its latency.
    pub(super) async fn begin(self, due: Option<Duration>) -> Duration {
        let Some(due) = due else {
            return self.now();
        };
        self.reach(due).await;
        let now = self.now();
        if now > due + TIMER_LATENESS { due } else { now }
    }
}

/// A runtime whose tasks run while its caller waits for something.
pub(super) fn runtime() -> Result<Runtime> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(Error::io("start", "a runtime for the load"))
}

/// The error of a run in which a request failed: it would measure something else.
pub(super) fn failed(what: &'static str) -> impl FnOnce(Status) -> Error {
    move |status| Error::refused(format!("{what}: {status}"), "run it again")
}

/// Connects to an address for clients.
pub(super) async fn connect(address: &str) -> std::result::Result<Channel, Status> {
    connect_with(None, address).await
}

/// The same, by TLS if there are certificates.
pub(super) async fn connect_with(tls: Option<&ClientTlsConfig>, address: &str) -> std::result::Result<Channel, Status> {
    let unavailable = |error: tonic::transport::Error| Status::unavailable(format!("{address}: {error:?}"));
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(unavailable)?;
    if let Some(tls) = tls {
        endpoint = endpoint.tls_config(tls.clone()).map_err(unavailable)?;
    }
    let endpoint = endpoint
        .connect_timeout(ANSWER_LIMIT)
        .timeout(ANSWER_LIMIT)
        .initial_stream_window_size(STREAM_WINDOW);
    endpoint.connect().await.map_err(unavailable)
}

/// Opens a stream with these watches, and returns it when all are created.
pub(super) async fn watch(
    client: &mut WatchClient<Channel>,
    watches: Vec<WatchCreateRequest>,
) -> std::result::Result<Streaming<WatchResponse>, Status> {
    // The stream of requests stays open, as those of etcd's clients do.
    watch_with(client, watches, stream::pending()).await
}

/// The same, with the requests that follow.
pub(super) async fn watch_with(
    client: &mut WatchClient<Channel>,
    watches: Vec<WatchCreateRequest>,
    later: impl Stream<Item = WatchRequest> + Send + 'static,
) -> std::result::Result<Streaming<WatchResponse>, Status> {
    let count = watches.len();
    let requests = watches.into_iter().map(|watch| WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(watch)),
    });
    let requests: Vec<WatchRequest> = requests.collect();
    let requests = stream::iter(requests).chain(later);
    let mut responses = client.watch(requests).await?.into_inner();
    let mut created = 0;
    while created < count {
        match responses.message().await? {
            Some(response) if response.canceled => return Err(Status::aborted(response.cancel_reason)),
            Some(response) => created += usize::from(response.created),
            None => return Err(stream_ended()),
        }
    }
    Ok(responses)
}

/// Takes what a watch brings until its stream ends, which is an error.
pub(super) async fn read_all(mut responses: Streaming<WatchResponse>) -> std::result::Result<(), Status> {
    while let Some(response) = responses.message().await? {
        if response.canceled {
            return Err(Status::aborted(response.cancel_reason));
        }
    }
    Err(stream_ended())
}

/// The error of a stream that must not end.
pub(super) fn stream_ended() -> Status {
    Status::unavailable("the member has ended the stream")
}

/// Position of the member that leads, in the order of the addresses.
pub(super) async fn leader(addresses: &[String]) -> std::result::Result<usize, Status> {
    leader_with(None, addresses).await
}

/// The same, by TLS if there are certificates.
pub(super) async fn leader_with(
    tls: Option<&ClientTlsConfig>,
    addresses: &[String],
) -> std::result::Result<usize, Status> {
    for _ in 0..LOOKS_MAX {
        for (at, address) in addresses.iter().enumerate() {
            let mut client = MaintenanceClient::new(connect_with(tls, address).await?);
            let status = client.status(StatusRequest {}).await?.into_inner();
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(at);
            }
        }
        sleep(LOOK).await;
    }
    Err(Status::unavailable("no member leads"))
}

/// Connections to all members, which requests use in turn.
pub(super) struct Connections(Vec<Channel>);

impl Connections {
    pub(super) async fn open(addresses: &[String]) -> std::result::Result<Self, Status> {
        let places = addresses.iter().cycle().take(addresses.len() * PER_MEMBER);
        try_join_all(places.map(|address| connect(address))).await.map(Self)
    }

    /// The connection for the request with this number.
    pub(super) fn of(&self, number: usize) -> Channel {
        self.0[number % self.0.len()].clone()
    }
}

/// What to put, and how fast.
pub(super) struct Puts<'a> {
    /// The key of each put, by its number.
    pub(super) key: &'a dyn Fn(usize) -> Bytes,
    /// Size of a value.
    pub(super) value_bytes: usize,
    /// Most puts.
    pub(super) most: usize,
    /// Most puts under way at once.
    pub(super) under_way: usize,
    /// Puts per second; `None`: as many as are answered.
    pub(super) rate: Option<f64>,
}

/// A put that was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Put {
    /// When it began.
    pub(super) at: Duration,
    /// Time until the answer.
    pub(super) took: Duration,
}

/// Puts until `stop` is over, and returns all puts when the last one is answered.
pub(super) async fn put(
    connections: &Connections,
    clock: Clock,
    puts: &Puts<'_>,
    stop: impl Future<Output = ()>,
) -> std::result::Result<Vec<Put>, Status> {
    send(connections, clock, puts, stop)
        .map(|(put, answer)| answer.map(|()| put))
        .try_collect()
        .await
}

/// Puts until `stop` is over. Each put comes with its answer, which may be a refusal.
pub(super) fn send(
    connections: &Connections,
    clock: Clock,
    puts: &Puts<'_>,
    stop: impl Future<Output = ()>,
) -> impl Stream<Item = (Put, std::result::Result<(), Status>)> {
    let begun = clock.now();
    let one = move |number: usize, at: Duration| async move {
        let request = PutRequest {
            key: (puts.key)(number),
            value: stamped(at, puts.value_bytes),
            ..PutRequest::default()
        };
        let answer = KvClient::new(connections.of(number)).put(request).await;
        let took = clock.now().saturating_sub(at);
        (Put { at, took }, answer.map(drop))
    };
    stream::iter(0..puts.most)
        .then(move |number| async move {
            let due = puts
                .rate
                .map(|rate| begun + Duration::from_secs_f64(number as f64 / rate));
            (number, clock.begin(due).await)
        })
        .take_until(stop)
        .map(move |(number, at)| one(number, at))
        .buffer_unordered(puts.under_way)
}

/// Bytes at the beginning of a value that say when its put began.
const STAMP: usize = 8;

fn stamped(at: Duration, bytes: usize) -> Bytes {
    let nanoseconds = u64::try_from(at.as_nanos()).expect("invariant: a run is shorter than 584 years");
    let mut value = vec![b'.'; bytes.max(STAMP)];
    value[..STAMP].copy_from_slice(&nanoseconds.to_be_bytes());
    value.into()
}

/// When the put of this value began.
pub(super) fn stamp(value: &[u8]) -> Option<Duration> {
    let nanoseconds = value.first_chunk::<STAMP>()?;
    Some(Duration::from_nanos(u64::from_be_bytes(*nanoseconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_says_when_its_put_began() {
        let at = Duration::from_nanos(1_234_567_890_123);
        for bytes in [0, 256] {
            let value = stamped(at, bytes);
            assert_eq!((value.len(), stamp(&value)), (bytes.max(STAMP), Some(at)));
        }
        assert_eq!(stamp(b"short"), None);
    }
}
