//! Serves all services of a keyspace on one port.

use crate::auth::access::Gate;
use crate::auth::audit::calls::refused_certificate;
use crate::auth::client_certificate::CommonName;
use crate::auth::logins::LoginSettings;
use crate::clients::Clients;
use crate::connection::origins::{self, Origins};
use crate::connection::request_body::RequestBody;
use crate::gateway;
use crate::health::{self, HealthSwitch};
use crate::keyspace::{Admission, Keyspace, MemoryHold};
use crate::limits::admission::{AnonymousRequests, Entered, Metered, PlatformRequest, pause, turn};
use crate::limits::exemptions;
use crate::limits::request_memory::RequestReservation;
use crate::limits::response_permit::ResponsePermit;
use crate::limits::unsent::ResponseCopies;
use crate::observation::RequestObservation;
use crate::observe::{ObserveLayer, Observed, Observer, method_of};
use crate::pb::etcdserverpb::kv_server::Kv;
use crate::pb::etcdserverpb::{auth_server, cluster_server, kv_server, lease_server, maintenance_server};
use crate::pb::v3electionpb::election_server::ElectionServer;
use crate::pb::v3lockpb::lock_server::LockServer;
use crate::services::{
    AuthService, ClusterService, ElectionService, KvService, LeaseService, LockService, MaintenanceService,
    WatchService,
};
use crate::unary::{self, Answer};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use http::Request;
use hyper::body::Incoming;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::{Layer, Service};
use tracing::Instrument;

/// Limits of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Most bytes of a write, counted as etcd does; larger ones get etcd's error.
    pub max_request_bytes: usize,
    /// Most comparisons or operations of a transaction. The longest list of each level counts, and the levels add up.
    pub max_txn_ops: usize,
    /// Most concurrent streams of a connection.
    pub max_concurrent_streams: u32,
}

impl Default for Limits {
    /// etcd's defaults, which clients expect: 1.5 MiB and 128. etcd does not limit streams.
    fn default() -> Self {
        Self {
            max_request_bytes: 1536 * 1024,
            max_txn_ops: 128,
            max_concurrent_streams: MAX_CONCURRENT_STREAMS,
        }
    }
}

/// How a server answers.
#[derive(Clone, Default)]
pub struct ServerSettings {
    /// What a client may ask for.
    pub limits: Limits,
    /// How clients log in, if the keyspace has users.
    pub logins: LoginSettings,
    /// Where it is counted what clients keep open. All keyspaces of a member share it.
    pub clients: Clients,
    /// The web pages whose requests are answered.
    pub origins: Origins,
}

/// Bytes above [`Limits::max_request_bytes`] that the decoder still accepts, so that a slightly larger request gets
/// etcd's error instead of the decoder's. etcd has the same 512 KiB.
const DECODING_SLACK: usize = 512 * 1024;

/// Default of [`Limits::max_concurrent_streams`]. A kube-apiserver sends thousands of requests over one connection; with
/// hyper's default of 200 they would queue in the client. A stream costs some KiB, so one connection takes at most some
/// hundred MiB.
const MAX_CONCURRENT_STREAMS: u32 = 65_536;

/// Calls of etcd's own services that answer clients before they log in, or tell them in another way that they must.
const OPEN: [&str; 4] = [
    "etcdserverpb.Auth/AuthStatus",
    "etcdserverpb.Auth/Authenticate",
    "etcdserverpb.Watch/Watch",
    "etcdserverpb.Lease/LeaseKeepAlive",
];

/// The server of one keyspace's client port: etcd's services, the same over JSON, gRPC health, and the plain HTTP
/// probes. Each request has a clone, so that is one counter and no more.
#[derive(Clone)]
pub struct ClientServer(Arc<Services>);

/// What a server answers with.
struct Services {
    kv: Arc<KvService>,
    gate: Gate,
    observer: Arc<dyn Observer>,
    admission: Arc<dyn Admission>,
    origins: Origins,
    decoding_bytes_max: usize,
    max_concurrent_streams: u32,
    /// All calls except the simple ones of KV.
    rest: Observed<Routes>,
}

/// Lets a service read and write compressed messages. It is a macro, because the generated services have no trait for it.
macro_rules! with_gzip {
    ($service:expr) => {
        $service
            .accept_compressed(CompressionEncoding::Gzip)
            .send_compressed(CompressionEncoding::Gzip)
    };
}

/// Makes the server of a keyspace. The node binds the port, sets `TCP_NODELAY`, passes connections to [`serve`](crate::serve), and
/// sets `health`.
pub fn server(
    keyspace: Arc<dyn Keyspace>,
    settings: ServerSettings,
    observer: Arc<dyn Observer>,
    health: &HealthSwitch,
) -> ClientServer {
    let ServerSettings {
        limits,
        logins,
        clients,
        origins,
    } = settings;
    let decoding = limits.max_request_bytes.saturating_add(DECODING_SLACK);
    let gate = Gate::new(Arc::clone(&keyspace), logins, clients);
    let admission = Arc::clone(&keyspace) as Arc<dyn Admission>;
    let service = Arc::new(KvService::new(gate.clone(), limits));
    let kv = kv_server::KvServer::from_arc(Arc::clone(&service))
        .max_decoding_message_size(decoding)
        // A range may be as large as the keyspace, as in etcd.
        .max_encoding_message_size(usize::MAX);
    let watch = WatchService::new(gate.clone(), decoding);
    let lease = lease_server::LeaseServer::new(LeaseService::new(gate.clone()));
    let cluster = cluster_server::ClusterServer::new(ClusterService::new(gate.clone()));
    let auth = auth_server::AuthServer::new(AuthService::new(gate.clone()));
    let maintenance = maintenance_server::MaintenanceServer::new(MaintenanceService::new(gate.clone()));
    let lock = LockService::new(gate.clone(), limits.max_request_bytes);
    let lock = LockServer::new(lock).max_decoding_message_size(decoding);
    let election = ElectionService::new(gate.clone(), limits.max_request_bytes);
    let election = ElectionServer::new(election).max_decoding_message_size(decoding);
    let health_service = health.service();

    let routes = Routes::from(health::routes(move || Arc::clone(&keyspace)).fallback(unknown))
        .add_service(with_gzip!(kv))
        .add_service(watch)
        .add_service(with_gzip!(lease))
        .add_service(with_gzip!(cluster))
        .add_service(with_gzip!(maintenance))
        .add_service(with_gzip!(auth))
        .add_service(with_gzip!(lock))
        .add_service(with_gzip!(election))
        .add_service(with_gzip!(health_service))
        .prepare();
    let services = Services {
        kv: service,
        gate,
        rest: ObserveLayer::new(Arc::clone(&observer), Arc::clone(&admission), decoding).layer(routes),
        observer,
        admission,
        origins,
        decoding_bytes_max: decoding,
        max_concurrent_streams: limits.max_concurrent_streams,
    };
    ClientServer(Arc::new(services))
}

/// Calls that are answered without tonic.
#[derive(Clone, Copy)]
enum Call {
    Range,
    Put,
    DeleteRange,
    Txn,
}

impl Call {
    fn of<B>(request: &Request<B>) -> Option<(Self, &'static str)> {
        let known = match request.uri().path() {
            "/etcdserverpb.KV/Range" => (Self::Range, "etcdserverpb.KV/Range"),
            "/etcdserverpb.KV/Put" => (Self::Put, "etcdserverpb.KV/Put"),
            "/etcdserverpb.KV/DeleteRange" => (Self::DeleteRange, "etcdserverpb.KV/DeleteRange"),
            "/etcdserverpb.KV/Txn" => (Self::Txn, "etcdserverpb.KV/Txn"),
            _ => return None,
        };
        unary::is_simple(request).then_some(known)
    }
}

impl ClientServer {
    /// Whether clients with this common name, or without a certificate, may use the keyspace.
    pub(crate) fn is_open_to(&self, common_name: Option<&CommonName>) -> bool {
        self.0.gate.is_open_to(common_name)
    }

    pub(crate) fn keyspace_id(&self) -> Option<u32> {
        self.0.gate.keyspace_id()
    }

    /// The name of its keyspace.
    pub(crate) fn keyspace(&self) -> &str {
        self.0.gate.logins().keyspace()
    }

    /// See [`Admission::connect`].
    pub(crate) fn connect<B>(&self, request: &Request<B>) -> Option<MemoryHold> {
        self.platform_admission(request)
            .as_ref()
            .unwrap_or(&self.0.admission)
            .connect()
    }

    fn platform_admission<B>(&self, request: &Request<B>) -> Option<Arc<dyn Admission>> {
        static HEADER: http::HeaderName = http::HeaderName::from_static(crate::pb::metadata::PLATFORM_TOKEN);
        self.0
            .admission
            .for_platform(unary::rare_header(request.headers(), &HEADER)?.as_bytes())
    }

    /// Refuses a request before it has reached a keyspace.
    pub(crate) fn refuse(
        &self,
        request: Request<Incoming>,
        refused: &Status,
    ) -> <Self as hyper::service::Service<Request<Incoming>>>::Future {
        self.turn_away(request.map(RequestBody::new), refused)
    }

    /// Most concurrent streams of a connection.
    pub(crate) fn max_concurrent_streams(&self) -> u32 {
        self.0.max_concurrent_streams
    }

    /// Looks whether a request comes from a client that has not logged in, although it must.
    fn check_login<B>(&self, request: &Request<B>) -> Result<(), Status> {
        if gateway::serves(request.uri().path()) {
            // The token may be in a header of the gateway's own.
            let metadata = gateway::metadata(request.headers());
            self.0.gate.check_login(&metadata, request.extensions())
        } else {
            self.0.gate.check_login(request.headers(), request.extensions())
        }
    }

    /// Answers a request. `is_admitted`: it comes from a web page that may send it.
    fn respond(
        &self,
        mut request: Request<RequestBody>,
        is_admitted: bool,
    ) -> <Self as hyper::service::Service<Request<Incoming>>>::Future {
        if let Err(refused) = self.0.gate.check_keyspace(&request) {
            if refused.code() == Code::PermissionDenied {
                refused_certificate(&self.0.gate, &request, &refused);
            }
            return self.turn_away(request, &refused);
        }
        let login = self.check_login(&request);
        if let Err(refused) = &login
            && needs_login(called(&request))
        {
            return self.turn_away(request, refused);
        }
        let platform = self.platform_admission(&request);
        if let Some(platform) = &platform {
            request.extensions_mut().insert(PlatformRequest(Arc::clone(platform)));
        } else if let Some((call, method)) = Call::of(&request) {
            return self.answer(call, method, request);
        }
        let server = self.clone();
        let mut admission = platform.unwrap_or_else(|| Arc::clone(&self.0.admission));
        let memory = admission.memory().cloned();
        let is_stranger = admission.is_limited() && login.is_err();
        if is_stranger {
            admission = Arc::new(AnonymousRequests);
        }
        let mut request = request.map(|body| Metered::new(body, Arc::clone(&admission)));
        if is_stranger {
            request.extensions_mut().insert(Entered);
        }
        let has_lines = gateway::serves(request.uri().path()) && crate::observe::is_stream(called(&request));
        let copies = admission.memory().map(ResponseCopies::new);
        if let Some(copies) = &copies {
            request.extensions_mut().insert(copies.clone());
        }
        Box::pin(async move {
            let mut response = if !is_admitted && gateway::is_from_page(&request) {
                gateway::refuse_page()
            } else if gateway::serves(request.uri().path()) {
                let services = &*server.0;
                gateway::answer(
                    services.rest.clone(),
                    request,
                    services.decoding_bytes_max,
                    &*admission,
                    memory.as_ref(),
                )
                .await
            } else {
                unary::compress_in_kind(request.headers_mut());
                let mut rest = server.0.rest.clone();
                let mut response = rest.call(request.map(Body::new)).await?;
                unary::plain_text(response.headers_mut());
                response
            };
            let place = response.extensions_mut().remove();
            Ok(response.map(|body| {
                Metered::new(Answer::Other(body), admission)
                    .with_place(place)
                    .with_copies(copies)
                    .with_lines(has_lines)
            }))
        })
    }

    /// Refuses a request before any of it is decoded: in memory, a transaction can be a hundred times as large as its
    /// message. It also takes nothing of what the keyspace's own clients may take.
    fn turn_away(
        &self,
        request: Request<RequestBody>,
        refused: &Status,
    ) -> <Self as hyper::service::Service<Request<Incoming>>>::Future {
        let observer = &self.0.observer;
        observer.observe(called(&request), refused.code(), Duration::ZERO);
        let response = refuse(&request, refused).map(|answer| Metered::new(answer, Arc::new(AnonymousRequests)));
        Box::pin(async move {
            if gateway::serves(request.uri().path()) {
                request.into_body().pass_over().await;
            }
            Ok(response)
        })
    }

    /// Answers one of the frequent calls.
    ///
    /// A future keeps room for its arguments also after it has passed them on, and is copied when another one begins to
    /// await it. So only a few futures are nested here, and each is pinned where it is made.
    fn answer(
        &self,
        call: Call,
        method: &'static str,
        request: Request<RequestBody>,
    ) -> <Self as hyper::service::Service<Request<Incoming>>>::Future {
        let server = self.clone();
        crate::pin_in_place(|| async move {
            let services = &*server.0;
            let span = services.observer.span(method, request.headers());
            let timeout = unary::timeout(request.headers());
            let observation = RequestObservation::begin(&*services.observer, method, &span, &timeout);
            let work = pin!(async {
                let kv = &services.kv;
                match call {
                    Call::Range => {
                        run(request, services, method, timeout, Some(exemptions::range), |request| {
                            kv.range(request)
                        })
                        .await
                    }
                    Call::Put => run(request, services, method, timeout, None, |request| kv.put(request)).await,
                    Call::DeleteRange => {
                        run(request, services, method, timeout, None, |request| {
                            kv.delete_range(request)
                        })
                        .await
                    }
                    Call::Txn => {
                        run(request, services, method, timeout, Some(exemptions::txn), |request| {
                            kv.txn(request)
                        })
                        .await
                    }
                }
            });
            let (response, code, place) = if span.is_none() {
                work.await
            } else {
                work.instrument(span.clone()).await
            };
            observation.end(code);
            Ok(response.map(|answer| Metered::new(answer, Arc::clone(&services.admission)).with_place(place)))
        })
    }
}

/// Reads a request that was refused. If the rule spares it, returns it with its bytes and its wait.
async fn read_exempt<In: prost::Message + Default + 'static>(
    request: Request<RequestBody>,
    admission: &dyn Admission,
    method: &str,
    room: &mut RequestReservation,
    rule: exemptions::Rule<In>,
) -> Option<((tonic::Request<In>, usize), Duration)> {
    let read = unary::read(request, exemptions::BYTES_MAX, method, room);
    let (request, bytes) = unary::in_time(Ok(Some(exemptions::ARRIVAL_TIMEOUT)), read).await.ok()?;
    let wait = rule(request.get_ref(), admission)?;
    Some(((request, bytes), wait))
}

/// Executes one call: reads the message, waits for its turn, runs `work` within the client's deadline, and encodes the answer.
async fn run<In, Out, F>(
    request: Request<RequestBody>,
    services: &Services,
    method: &str,
    timeout: Result<Option<Duration>, Status>,
    rule: Option<exemptions::Rule<In>>,
    work: impl FnOnce(tonic::Request<In>) -> F,
) -> (http::Response<Answer>, Code, Option<ResponsePermit>)
where
    In: prost::Message + Default + 'static,
    Out: prost::Message + 'static,
    F: Future<Output = Result<tonic::Response<Out>, Status>>,
{
    let admission = &*services.admission;
    let mut room = match RequestReservation::of_call(admission.memory()) {
        Ok(room) => room,
        Err(refused) => return (unary::refusal(&refused), refused.code(), None),
    };
    let outcome = {
        let work = pin!(async {
            let ((request, bytes), wait) = match (turn(admission), rule) {
                (Ok(wait), _) => (
                    unary::read(request, services.decoding_bytes_max, method, &mut room).await?,
                    wait,
                ),
                (Err(refused), Some(rule)) => {
                    // Boxed, because it is rare: otherwise the futures of all requests would have room for it.
                    let spared = Box::pin(read_exempt(request, admission, method, &mut room, rule)).await;
                    spared.ok_or(refused)?
                }
                (Err(refused), None) => return Err(refused),
            };
            pause(wait).await;
            admission.transfer(bytes, false);
            work(request).await
        });
        unary::in_time(timeout, work).await
    };
    let place = room.into_place();
    let code = outcome.as_ref().err().map_or(Code::Ok, Status::code);
    (unary::answer_soon(outcome, admission).await, code, place)
}

impl hyper::service::Service<Request<Incoming>> for ClientServer {
    type Response = http::Response<Metered<Answer>>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    /// Every request of the keyspace comes here, by whichever port, host name or protocol.
    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let request = request.map(RequestBody::new);
        let Some(origin) = self.0.origins.admit(&request) else {
            return self.respond(request, false);
        };
        // Before some requests, the browser asks with this method whether the page may send them.
        let answer = (request.method() != http::Method::OPTIONS).then(|| self.respond(request, true));
        Box::pin(async move {
            let mut response = match answer {
                Some(answer) => answer.await?,
                None => http::Response::new(Metered::new(Answer::Other(Body::empty()), Arc::new(AnonymousRequests))),
            };
            origins::allow(response.headers_mut(), origin);
            Ok(response)
        })
    }
}

/// The method of gRPC that a request calls, also over JSON, as metrics name it.
pub(crate) fn called<B>(request: &Request<B>) -> &'static str {
    if gateway::serves(request.uri().path()) {
        gateway::method_of(request)
    } else {
        method_of(request.uri().path())
    }
}

/// Whether a request asks for health, the version or the metrics, and so calls none of etcd's services.
pub(crate) fn is_probe<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    let probes = ["/health", "/livez", "/readyz", "/version", "/metrics", "/grpc.health."];
    probes.iter().any(|probe| path.starts_with(probe))
}

/// Whether a method is of no use to clients that have not logged in.
fn needs_login(method: &str) -> bool {
    method.starts_with("etcdserverpb.") && !OPEN.contains(&method)
}

/// Refuses a client that may not use the keyspace, in the form that it reads.
fn refuse<B>(request: &Request<B>, status: &Status) -> http::Response<Answer> {
    if gateway::serves(request.uri().path()) {
        gateway::refuse(request, status).map(Answer::Other)
    } else if unary::is_grpc(request.headers()) {
        unary::refusal(status)
    } else {
        let response = health::refuse(status);
        response.map(|body| Answer::Other(Body::new(body)))
    }
}

/// Answers requests to unknown paths: `Unimplemented` for gRPC, 404 for all others.
async fn unknown(headers: HeaderMap) -> Response {
    if !unary::is_grpc(&headers) {
        return (StatusCode::NOT_FOUND, "404 page not found\n").into_response();
    }
    Status::unimplemented("unknown service").into_http::<axum::body::Body>()
}
