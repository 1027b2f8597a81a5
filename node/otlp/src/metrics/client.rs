//! Sends one request with metrics to the collector.

use crate::connection::{self, causes};
use crate::settings::{CollectorSettings, MetricSettings};
use althing_admin::http::{describe, read_body, with_causes};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use opentelemetry_http::Bytes;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use prost::Message;
use std::error::Error;
use std::io::Write;
use std::time::Duration;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Extensions, Request};

const GRPC_PATH: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
/// Between the attempts. They are few: the next export has newer figures.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// A response has one message at most.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

pub(super) struct ExportFailure {
    pub(super) cause: String,
    /// Whether the same request may succeed later.
    pub(super) is_transient: bool,
}

fn transient(cause: String) -> ExportFailure {
    ExportFailure {
        cause,
        is_transient: true,
    }
}

/// `ExportMetricsServiceRequest` with its parts encoded, so that another attempt copies nothing.
#[derive(Clone, Message)]
struct EncodedRequest {
    #[prost(message, required, tag = "1")]
    resource_metrics: EncodedResourceMetrics,
}

#[derive(Clone, Message)]
struct EncodedResourceMetrics {
    #[prost(bytes = "bytes", tag = "1")]
    resource: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    scope_metrics: Bytes,
}

enum Transport {
    Grpc(Channel),
    Http(reqwest::Client, String),
}

pub(super) struct MetricClient {
    transport: Transport,
    settings: MetricSettings,
    timeout: Duration,
}

impl MetricClient {
    pub(super) fn new(collector: &CollectorSettings, settings: MetricSettings) -> Result<Self, String> {
        let transport = if collector.is_grpc {
            Transport::Grpc(connection::grpc(collector)?)
        } else {
            Transport::Http(
                connection::http(collector)?.build().map_err(causes)?,
                collector.url.clone(),
            )
        };
        Ok(Self {
            transport,
            settings,
            timeout: collector.timeout,
        })
    }

    /// Sends an encoded `Resource` with its `ScopeMetrics`.
    pub(super) async fn send(&self, resource: Bytes, scope_metrics: Bytes) -> Result<(), ExportFailure> {
        let request = EncodedRequest {
            resource_metrics: EncodedResourceMetrics {
                resource,
                scope_metrics,
            },
        };
        let mut outcome = Err(transient(format!("no response within {:?}", self.timeout)));
        let attempts = async {
            for pause in RETRY_PAUSES.map(Some).into_iter().chain([None]) {
                outcome = match &self.transport {
                    Transport::Grpc(channel) => self.over_grpc(channel, &request).await,
                    Transport::Http(client, url) => self.over_http(client.post(url), &request).await,
                };
                match pause.filter(|_| outcome.as_ref().is_err_and(|failure| failure.is_transient)) {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => break,
                }
            }
        };
        // After a timeout, the last failure stands.
        let _ = tokio::time::timeout(self.timeout, attempts).await;
        match outcome?
            .partial_success
            .filter(|partial| partial.rejected_data_points > 0)
        {
            None => Ok(()),
            Some(partial) => Err(ExportFailure {
                cause: format!(
                    "the collector rejects {} series: {}",
                    partial.rejected_data_points, partial.error_message
                ),
                is_transient: false,
            }),
        }
    }

    async fn over_grpc(
        &self,
        channel: &Channel,
        request: &EncodedRequest,
    ) -> Result<ExportMetricsServiceResponse, ExportFailure> {
        // Go's servers respond with the request's encoding.
        let mut client = tonic::client::Grpc::new(channel.clone()).accept_compressed(CompressionEncoding::Gzip);
        if self.settings.compresses {
            client = client.send_compressed(CompressionEncoding::Gzip);
        }
        client.ready().await.map_err(causes).map_err(transient)?;
        let metadata = MetadataMap::from_headers(self.settings.headers.clone());
        let request = Request::from_parts(metadata, Extensions::new(), request.clone());
        let path = http::uri::PathAndQuery::from_static(GRPC_PATH);
        let response = client.unary(request, path, tonic_prost::ProstCodec::default()).await;
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| match status.source() {
                Some(source) => transient(with_causes(source)),
                None => ExportFailure {
                    // Without its message, which may quote a token.
                    cause: format!("the collector responds {:?}", status.code()),
                    is_transient: [
                        Code::Unavailable,
                        Code::DeadlineExceeded,
                        Code::Cancelled,
                        Code::Aborted,
                    ]
                    .contains(&status.code()),
                },
            })
    }

    async fn over_http(
        &self,
        post: reqwest::RequestBuilder,
        request: &EncodedRequest,
    ) -> Result<ExportMetricsServiceResponse, ExportFailure> {
        let mut post = post
            .headers(self.settings.headers.clone())
            .header(CONTENT_TYPE, "application/x-protobuf");
        let mut body = request.encode_to_vec();
        if self.settings.compresses {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            body = encoder
                .write_all(&body)
                .and_then(|()| encoder.finish())
                .expect("invariant: writing to memory cannot fail");
            post = post.header(CONTENT_ENCODING, "gzip");
        }
        let response = post.body(body).send().await.map_err(describe).map_err(transient)?;
        let status = response.status();
        if !status.is_success() {
            return Err(ExportFailure {
                cause: format!("the collector responds {status}"),
                is_transient: matches!(status.as_u16(), 429 | 502..=504),
            });
        }
        connection::refuse_web_page(status, response.headers()).map_err(|cause| ExportFailure {
            cause,
            is_transient: false,
        })?;
        // Some receivers respond with JSON, or with nothing.
        let body = read_body(response, RESPONSE_BYTES_MAX).await.unwrap_or_default();
        Ok(ExportMetricsServiceResponse::decode(&body[..]).unwrap_or_default())
    }
}
