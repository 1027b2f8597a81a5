//! Sends requests to a collector. Traces and metrics have a client each, and differ only in its path.

use crate::connection::{self, causes};
use crate::failure::ExportFailure;
use crate::failure_log::FailureLog;
use crate::settings::CollectorSettings;
use althing_admin::http::{describe, read_body};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::HeaderValue;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::uri::PathAndQuery;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use parking_lot::Mutex;
use prost::Message;
use std::io::Write;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Extensions, Request};

/// Between the attempts, unless the collector asks for more. They are few: newer data is waiting.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// The longest silence that a collector can ask for. Alerts take a silent member for dead.
const THROTTLE_MAX: Duration = Duration::from_secs(5 * 60);
/// A response has one message at most.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The export request of either signal, with its parts encoded, so that another attempt copies nothing.
#[derive(Clone, Message)]
struct EncodedRequest {
    #[prost(message, required, tag = "1")]
    batch: EncodedBatch,
}

/// `ResourceSpans` or `ResourceMetrics`.
#[derive(Clone, Message)]
struct EncodedBatch {
    #[prost(bytes = "bytes", tag = "1")]
    resource: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    scopes: Vec<Bytes>,
}

/// The encoded `ScopeSpans` or `ScopeMetrics` of an export request for one resource.
pub(crate) fn scopes_of(request: Bytes) -> Result<Vec<Bytes>, prost::DecodeError> {
    EncodedRequest::decode(request).map(|request| request.batch.scopes)
}

/// The export response of either signal.
#[derive(Clone, Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    error_message: String,
}

#[derive(Debug)]
enum Transport {
    Grpc(Channel),
    Http(reqwest::Client),
}

#[derive(Debug)]
pub(crate) struct CollectorClient {
    transport: Transport,
    settings: CollectorSettings,
    /// Encoded.
    resource: Bytes,
    /// The collector has asked for no request before this time.
    throttled_until: Mutex<Instant>,
    failures: FailureLog,
}

impl CollectorClient {
    pub(crate) fn new(settings: CollectorSettings, resource: &opentelemetry_sdk::Resource) -> Result<Self, String> {
        let resource = Resource {
            attributes: ResourceAttributesWithSchema::from(resource).attributes.0,
            ..Resource::default()
        };
        Ok(Self {
            transport: if settings.is_grpc {
                Transport::Grpc(connection::grpc(&settings)?)
            } else {
                Transport::Http(connection::http(&settings)?)
            },
            resource: resource.encode_to_vec().into(),
            throttled_until: Mutex::new(Instant::now()),
            failures: FailureLog::new(&settings),
            settings,
        })
    }

    /// Sends encoded `ScopeSpans` or `ScopeMetrics` within the timeout, and logs a failure.
    pub(crate) async fn send(&self, scopes: Vec<Bytes>) -> Result<(), ExportFailure> {
        let resource = self.resource.clone();
        let request = EncodedRequest {
            batch: EncodedBatch { resource, scopes },
        };
        let outcome = self.attempts(&request).await;
        outcome.inspect_err(|failure| self.failures.note(&failure.cause))
    }

    async fn attempts(&self, request: &EncodedRequest) -> Result<(), ExportFailure> {
        let deadline = Instant::now() + self.settings.timeout;
        let mut last: Option<ExportFailure> = None;
        for pause in [Duration::ZERO].into_iter().chain(RETRY_PAUSES) {
            let start = (Instant::now() + pause).max(*self.throttled_until.lock());
            if start >= deadline {
                break;
            }
            tokio::time::sleep_until(start).await;
            let Ok(outcome) = tokio::time::timeout_at(deadline, self.attempt(request)).await else {
                let silence = || ExportFailure::transient(format!("no response within {:?}", self.settings.timeout));
                return Err(last.unwrap_or_else(silence));
            };
            match outcome {
                Err(failure) if failure.is_transient => {
                    *self.throttled_until.lock() = Instant::now() + failure.retry_after.min(THROTTLE_MAX);
                    last = Some(failure);
                }
                outcome => return outcome,
            }
        }
        Err(last.unwrap_or_else(|| ExportFailure::transient("the collector has asked for a pause".to_owned())))
    }

    async fn attempt(&self, request: &EncodedRequest) -> Result<(), ExportFailure> {
        let response = match &self.transport {
            Transport::Grpc(channel) => self.over_grpc(channel, request).await?,
            Transport::Http(client) => self.over_http(client, request).await?,
        };
        match response.partial_success.filter(|partial| partial.rejected > 0) {
            None => Ok(()),
            Some(partial) => Err(ExportFailure::lasting(format!(
                "the collector rejects {} {}: {}",
                partial.rejected,
                self.settings.signal.items(),
                partial.error_message
            ))),
        }
    }

    async fn over_grpc(&self, channel: &Channel, request: &EncodedRequest) -> Result<ExportResponse, ExportFailure> {
        // Go's servers respond with the request's encoding.
        let mut client = tonic::client::Grpc::new(channel.clone())
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(RESPONSE_BYTES_MAX);
        if self.settings.compresses {
            client = client.send_compressed(CompressionEncoding::Gzip);
        }
        client.ready().await.map_err(causes).map_err(ExportFailure::transient)?;
        let metadata = MetadataMap::from_headers(self.settings.headers.clone());
        let request = Request::from_parts(metadata, Extensions::new(), request.clone());
        let path = PathAndQuery::from_static(self.settings.signal.grpc_path());
        let response = client.unary(request, path, tonic_prost::ProstCodec::default()).await;
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| ExportFailure::of_grpc(&status))
    }

    async fn over_http(
        &self,
        client: &reqwest::Client,
        request: &EncodedRequest,
    ) -> Result<ExportResponse, ExportFailure> {
        let mut headers = self.settings.headers.clone();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        let mut body = request.encode_to_vec();
        if self.settings.compresses {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            body = encoder
                .write_all(&body)
                .and_then(|()| encoder.finish())
                .expect("invariant: writing to memory cannot fail");
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let response = client.post(&self.settings.url).headers(headers).body(body).send().await;
        let response = response.map_err(describe).map_err(ExportFailure::transient)?;
        if let Some(failure) = ExportFailure::of_http(response.status(), response.headers(), SystemTime::now()) {
            return Err(failure);
        }
        // Some receivers respond with JSON, or with nothing.
        let body = read_body(response, RESPONSE_BYTES_MAX).await.unwrap_or_default();
        Ok(ExportResponse::decode(&body[..]).unwrap_or_default())
    }
}
