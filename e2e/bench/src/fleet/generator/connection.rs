//! Connections as through a Kubernetes Service, and the retries of gRPC's client for Go.

use std::error::Error;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use althing_lincheck::rng::Rng;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::{RangeRequest, RangeResponse};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::codegen::Service;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Uri};
use tonic::{Response, Status};

use super::{Outcome, SEED};

/// kube-apiserver's time limit of a request, and the interval of its pings.
pub(super) const REQUEST_LIMIT: Duration = Duration::from_secs(60);
const KEEPALIVE: Duration = Duration::from_secs(30);
/// About the first backoff of a reflector.
pub(super) const BACKOFF: Duration = Duration::from_secs(1);
/// With [`BACKOFF`], longer than many elections.
const ATTEMPTS_MAX: usize = 60;
/// Each one reconnects, and can meet the stopping member again.
const TRANSPARENT_RETRIES_MAX: usize = 5;

pub(super) struct Dialer {
    pub(super) tls: ClientTlsConfig,
    /// By tenant and member.
    pub(super) endpoints: Vec<Vec<String>>,
}

impl Dialer {
    /// The channel connects at its first request, and again when it has lost its connection.
    pub(super) fn channel(&self, tenant: usize, number: usize) -> Outcome<Channel> {
        let members = self.endpoints[tenant].clone();
        // No adaptive window: it starts so small that h2 closes the connection at a burst of small responses.
        let endpoint = Endpoint::from_shared(format!("https://{}", members[0]))
            .and_then(|endpoint| endpoint.tls_config(self.tls.clone()))
            .map_err(|error| Status::from_error(error.into()))?
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(REQUEST_LIMIT);
        let rng = Rng::split(SEED, "connection", (number * self.endpoints.len() + tenant) as u64);
        Ok(endpoint.connect_with_connector_lazy(RandomMember { members, rng }))
    }
}

/// Connects to any member that listens.
struct RandomMember {
    members: Vec<String>,
    rng: Rng,
}

impl Service<Uri> for RandomMember {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let mut members = self.members.clone();
        members.sort_by_cached_key(|_| self.rng.next_u64());
        Box::pin(async move {
            let mut last = io::ErrorKind::NotFound.into();
            for member in members {
                match TcpStream::connect(member).await {
                    Ok(stream) => return stream.set_nodelay(true).map(|()| TokioIo::new(stream)),
                    Err(error) => last = error,
                }
            }
            Err(last)
        })
    }
}

pub(super) async fn within<T>(limit: Duration, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let outcome = timeout(limit, work).await;
    outcome.unwrap_or_else(|_| Err(Status::deadline_exceeded(format!("not done after {limit:?}"))))
}

/// Sends a request, and repeats it only if no member can have processed it.
pub(super) async fn call<T>(
    channel: &Channel,
    send: impl AsyncFn(KvClient<Channel>) -> Outcome<Response<T>>,
) -> Outcome<T> {
    let client = || KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut retries = 0;
    loop {
        match within(REQUEST_LIMIT, send(client())).await {
            Err(status) if retries < TRANSPARENT_RETRIES_MAX && is_unprocessed(&status) => retries += 1,
            outcome => return outcome.map(Response::into_inner),
        }
    }
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

pub(super) fn root_cause(status: &Status) -> String {
    causes(status)
        .last()
        .map_or_else(|| status.message().to_owned(), ToString::to_string)
}

fn is_unprocessed(status: &Status) -> bool {
    causes(status).any(|cause| {
        // hyper does not export h2's error type.
        let text = format!("{cause:?}");
        cause.is::<tonic::ConnectError>()
            || cause.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || text.contains("REFUSED_STREAM")
            || (text.contains("GoAway") && text.contains("NO_ERROR"))
    })
}

pub(super) async fn range(channel: &Channel, request: RangeRequest) -> Outcome<RangeResponse> {
    call(channel, async |mut kv| kv.range(request.clone()).await).await
}

pub(super) async fn with_retries<T>(attempt: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(done) = attempt().await {
            return Ok(done);
        }
        sleep(BACKOFF).await;
    }
    attempt().await
}
