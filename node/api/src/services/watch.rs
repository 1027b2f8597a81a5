//! `etcdserverpb.Watch`: the watches of a client, all on one stream.
//!
//! Nothing waits here for a client that does not read: the keyspace is asked for more only when the last response has
//! been sent. Changes are encoded once for all clients, so this service takes the place of the generated one, which
//! would encode them for each.

mod arrivals;
mod farewell;
mod frames;
mod responses;

use super::LeaderWatch;
use super::stream::{Answers, Closing, when_closing};
use crate::auth::access::{Gate, asks_for_retained, headers_require_leader};
use crate::clients::StreamWatches;
use crate::connection::open_connections::ConnectionControl;
use crate::errors::{WatchRefusal, status_of};
use crate::keyspace::{Keyspace, KeyspaceError, MemoryHold, ResponseMemory, WatchStream};
use crate::limits::admission::{PIECE_BYTES, PlatformRequest};
use crate::pb::etcdserverpb as pb;
use crate::unary::grpc_response;
use althing_kv::watch::{WatchId, WatchUpdate};
use arrivals::{Arrivals, Outcome};
use bytes::Bytes;
use farewell::Farewell;
use frames::WatchFrames;
use futures::future::{BoxFuture, FutureExt, pending, poll_fn};
use futures::{StreamExt, stream};
use http::HeaderValue;
pub(crate) use responses::WATCHES_MAX;
use responses::{Action, Responses, WatchResponse};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::body::Body;
use tonic::codec::{BufferSettings, CompressionEncoding};
use tonic::server::NamedService;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstDecoder;
use tower::Service;

/// Path of the service's only method.
const PATH: &str = "/etcdserverpb.Watch/Watch";
const ENCODING: &str = "grpc-encoding";
/// The decoder's buffer, which a stream keeps. It grows for longer requests.
const REQUEST_BUFFER_BYTES: usize = 256;
/// How long a new stream that requires a leader waits for one.
const ELECTION_PATIENCE: Duration = Duration::from_secs(3);
const ELECTION_POLL: Duration = Duration::from_millis(200);
/// How long a stream pauses while unsent responses have filled the memory.
const MEMORY_PAUSE: Duration = Duration::from_millis(100);
/// Memory of a watch from its request until its cancellation, also while the keyspace does not have it, without its keys.
const REQUESTED_BYTES: usize = 128;
/// Copies of those: its own, and one in a read of history.
const KEY_COPIES: usize = 2;

/// The Watch service of one keyspace's client port.
#[derive(Clone)]
pub(crate) struct WatchService {
    gate: Gate,
    /// Size from which responses are split for clients that want this.
    fragment_bytes: usize,
}

impl WatchService {
    pub(crate) fn new(gate: Gate, fragment_bytes: usize) -> Self {
        Self { gate, fragment_bytes }
    }

    /// The clients of a member that has died come while its successor is elected. Refused, a kube-apiserver would list again.
    async fn outlast_election(&self) {
        let end = Instant::now() + ELECTION_PATIENCE;
        while !self.gate.has_leader() && Instant::now() < end {
            sleep(ELECTION_POLL).await;
        }
    }

    /// Responses are compressed if requests are.
    fn respond(&self, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        let compression = match request.headers().get(ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"identity") => None,
            Some(b"gzip") => Some(CompressionEncoding::Gzip),
            Some(_) => return Err(Status::unimplemented("grpc: the only supported compression is gzip")),
        };
        let decoder =
            ProstDecoder::<pb::WatchRequest>::new(BufferSettings::new(REQUEST_BUFFER_BYTES, REQUEST_BUFFER_BYTES));
        let request = request.map(|body| Streaming::new_request(decoder, body, compression, None));
        let responses = self.open(Request::from_http(request))?.into_inner();
        let mut response = grpc_response(Body::new(WatchFrames::new(responses, compression)));
        if compression.is_some() {
            response
                .headers_mut()
                .insert(ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(response)
    }

    fn open(&self, request: Request<Streaming<pb::WatchRequest>>) -> Result<Response<Answers<WatchResponse>>, Status> {
        let (closing, leader) = (
            request.extensions().get::<Closing>().cloned(),
            self.gate.leader_watch(&request),
        );
        let of_client = StreamWatches::new(self.gate.counts_for(&request));
        let retained = asks_for_retained(&request);
        let platform = request.extensions().get::<PlatformRequest>().cloned();
        let (keyspace, requests) = self.gate.admit_stream(request)?;
        let mut watches = keyspace.watch();
        if platform.is_some() {
            watches.count_for_platform();
        }
        if retained {
            watches.read_retained();
        }
        let session = Session {
            leader,
            connection: closing.as_ref().map(|closing| Arc::clone(&closing.1)),
            farewell: Farewell::at(when_closing(closing)),
            memory: platform
                .as_ref()
                .map_or(keyspace.memory(), |platform| platform.0.memory())
                .cloned(),
            keys: BTreeMap::new(),
            requests,
            more_requests: true,
            watches,
            arrivals: Arrivals::default(),
            keyspace,
            responses: Responses::new(self.fragment_bytes),
            of_client,
            unsent: None,
        };
        let responses = stream::unfold(Box::new(session), |mut session| async move {
            let response = session.next().await;
            Some((response, session))
        });
        Ok(Response::new(responses.boxed()))
    }
}

impl NamedService for WatchService {
    const NAME: &'static str = "etcdserverpb.Watch";
}

impl Service<http::Request<Body>> for WatchService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        async move {
            if request.uri().path() != PATH {
                return Ok(Status::unimplemented("").into_http());
            }
            if headers_require_leader(request.headers()) {
                service.outlast_election().await;
            }
            Ok(service.respond(request).unwrap_or_else(Status::into_http))
        }
        .boxed()
    }
}

/// The next update, once there is memory for a copy of it. One change may wake thousands of streams, so each looks when it wakes.
async fn next_update(watches: &mut dyn WatchStream, keyspace: &dyn Keyspace) -> WatchUpdate {
    let mut next = watches.next();
    loop {
        let unless_overdrawn = poll_fn(|context| match keyspace.memory() {
            Some(memory) if memory.is_overdrawn() => Poll::Ready(None),
            Some(_) | None => next.poll_unpin(context).map(Some),
        });
        match unless_overdrawn.await {
            Some(update) => return update,
            None => Box::pin(sleep(MEMORY_PAUSE)).await,
        }
    }
}

/// One client's stream.
struct Session {
    leader: LeaderWatch,
    farewell: Farewell,
    connection: Option<Arc<ConnectionControl>>,
    /// Where `keys` count.
    memory: Option<Arc<dyn ResponseMemory>>,
    keys: BTreeMap<WatchId, MemoryHold>,
    requests: Streaming<pb::WatchRequest>,
    /// Whether the client may still send requests. Its watches go on when it has sent the last one.
    more_requests: bool,
    watches: Box<dyn WatchStream>,
    /// Watches that the keyspace does not have yet.
    arrivals: Arrivals,
    keyspace: Arc<dyn Keyspace>,
    responses: Responses,
    /// Counts the watches among those of the client.
    of_client: StreamWatches,
    /// Counts the events of a response that takes several frames.
    unsent: Option<MemoryHold>,
}

impl Session {
    async fn next(&mut self) -> Result<WatchResponse, Status> {
        loop {
            let arrival = self.let_in();
            self.of_client.set(self.responses.watch_count());
            if let Some(response) = self.responses.pop() {
                return Ok(response);
            }
            self.unsent = None;
            if let Some(status) = self.farewell.end() {
                return Err(status);
            }
            let listens = self.more_requests && !self.responses.crowded();
            tokio::select! {
                request = self.requests.message(), if listens => match request? {
                    Some(request) => self.execute(request).await?,
                    None => self.more_requests = false,
                },
                status = &mut self.farewell.due => self.farewell.advance(status, || self.watches.notify_progress()),
                update = next_update(&mut *self.watches, &*self.keyspace) => self.take(update)?,
                () = async {
                    match arrival {
                        Some(due) => sleep_until(due).await,
                        None => pending().await,
                    }
                } => {}
                () = self.leader.due() => {
                    // One shard without a leader concerns only the streams that watch it.
                    let has_leader = self.keyspace.has_leader() && self.watches.has_leader();
                    if self.leader.is_missed(has_leader) {
                        return Err(status_of(&KeyspaceError::NoLeader));
                    }
                }
            }
        }
    }

    fn take(&mut self, update: WatchUpdate) -> Result<(), Status> {
        self.farewell.note(&update);
        if let WatchUpdate::Events { events, .. } = &update {
            let kvs = events
                .iter()
                .flat_map(|shared| shared.event.prev_kv.iter().chain([&shared.event.kv]));
            let bytes = kvs.map(|kv| size_of_val(kv) + kv.key.len() + kv.value.len()).sum();
            if bytes > 2 * PIECE_BYTES {
                self.unsent = self.keyspace.memory().map(|memory| memory.charge(bytes));
            }
        }
        let taken = self.responses.update(update, self.keyspace.header());
        taken.map_err(|error| status_of(&error))
    }

    /// Creates the new watches whose turn has come. Says when the next one has its turn, if one waits.
    fn let_in(&mut self) -> Option<Instant> {
        let now = Instant::now();
        while let Some(outcome) = self.arrivals.step(now, || self.watches.admit()) {
            match outcome {
                Outcome::Create(id, spec) => self.watches.create(id, spec),
                Outcome::Refuse(id) => {
                    self.keys.remove(&id);
                    self.responses
                        .refuse(id, WatchRefusal::TooManyRequests, self.keyspace.header());
                }
            }
        }
        self.arrivals.due(now)
    }

    /// Takes room for the keys of a new watch, and copies them: as slices they would keep the decoder's buffer.
    fn hold_keys(&self, request: &mut pb::WatchRequest) -> Result<Option<MemoryHold>, WatchRefusal> {
        let (Some(pb::watch_request::RequestUnion::CreateRequest(create)), Some(memory)) =
            (&mut request.request_union, &self.memory)
        else {
            return Ok(None);
        };
        let bytes = REQUESTED_BYTES + KEY_COPIES * (create.key.len() + create.range_end.len());
        let hold = memory.hold_watch_keys(bytes).ok_or(WatchRefusal::TooManyRequests)?;
        for key in [&mut create.key, &mut create.range_end] {
            *key = Bytes::copy_from_slice(key);
        }
        Ok(Some(hold))
    }

    async fn execute(&mut self, mut request: pb::WatchRequest) -> Result<(), Status> {
        let refusal = match responses::keys_of(&request) {
            Some(keys) => match self.watches.permit(&keys).await {
                Ok(()) => None,
                Err(KeyspaceError::Access(error)) => Some(WatchRefusal::Access(error)),
                // The client opens its watches again. It would give up one that is refused.
                Err(error @ KeyspaceError::TooManyRequests) => {
                    return Err(Status::unavailable(status_of(&error).message()));
                }
                Err(error) => return Err(status_of(&error)),
            },
            None => None,
        };
        let (hold, refusal) = match refusal.map_or_else(|| self.hold_keys(&mut request), Err) {
            Ok(hold) => (hold, None),
            Err(refusal) => (None, Some(refusal)),
        };
        match self.responses.request(request, refusal, self.keyspace.header()) {
            Some(Action::Create(id, spec)) => {
                if let Some(connection) = &self.connection {
                    connection.note_stream(spec.progress_notify && self.leader.is_required());
                }
                self.keys.extend(hold.map(|hold| (id, hold)));
                self.arrivals.add(Instant::now(), id, spec);
            }
            Some(Action::Cancel(id)) => {
                self.keys.remove(&id);
                self.arrivals.remove(id);
                // A watch that has ended by itself is cancelled too, for the client.
                self.watches.cancel(id);
            }
            Some(Action::RequestProgress) => self.watches.request_progress(),
            None => {}
        }
        Ok(())
    }
}
