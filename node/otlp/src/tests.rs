//! Both signals by both protocols, against a collector on loopback.

use super::*;
use axum::Router;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{HeaderMap, StatusCode, Uri};
use opentelemetry::trace::Tracer;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use parking_lot::Mutex;
use prost::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

const PROTOCOLS: [&str; 2] = ["grpc", "http/protobuf"];
/// What gRPC puts before a message.
const FRAME_HEADER: [u8; 5] = [0; 5];

struct Export {
    at: Instant,
    path: String,
    headers: HeaderMap,
    message: Bytes,
}

type Exports = Arc<Mutex<Vec<Export>>>;

/// `refuse` gets the number of a request, and whether it is gRPC. Returns the collector's address.
fn start_collector(
    identity: Option<Identity>,
    refuse: impl Fn(usize, bool) -> Option<Response> + Clone + Send + Sync + 'static,
) -> (String, Exports) {
    let exports = Exports::default();
    let received = Arc::clone(&exports);
    let routes = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let is_grpc = headers
            .get("content-type")
            .is_some_and(|kind| kind == "application/grpc");
        let frame: &'static [u8] = if is_grpc { &FRAME_HEADER } else { &[] };
        let mut received = received.lock();
        received.push(Export {
            at: Instant::now(),
            path: uri.path().to_owned(),
            headers,
            message: body.slice(frame.len()..),
        });
        refuse(received.len(), is_grpc).unwrap_or_else(|| ([("grpc-status", "0")], frame).into_response())
    });
    let socket = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let mut server = Server::builder().accept_http1(true);
    if let Some(identity) = identity {
        althing_admin::http::install_crypto_provider();
        server = server.tls_config(ServerTlsConfig::new().identity(identity)).unwrap();
    }
    tokio::spawn(server.add_routes(routes.into()).serve_with_incoming(socket));
    (address, exports)
}

fn lookup(url: &str, protocol: &str, more: &[(&str, &str)]) -> impl Fn(&str) -> Option<String> + use<> {
    let own = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", url),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol),
    ];
    let all = own.iter().chain(more);
    let all = std::collections::BTreeMap::from_iter(all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    move |name: &str| all.get(name).cloned()
}

fn client(signal: Signal, url: &str, protocol: &str) -> CollectorClient {
    let settings = OtelVariables::new(&lookup(url, protocol, &[])).collector(signal, None);
    let resource = opentelemetry_sdk::Resource::builder_empty().build();
    CollectorClient::new(settings.unwrap(), &resource).unwrap()
}

fn throttle(seconds: u64, is_grpc: bool) -> Response {
    if is_grpc {
        let details = ErrorDetails::with_retry_info(Some(Duration::from_secs(seconds)));
        return Status::with_error_details(Code::ResourceExhausted, "", details).into_http();
    }
    (StatusCode::TOO_MANY_REQUESTS, [("retry-after", seconds.to_string())]).into_response()
}

/// As `openssl req -x509` makes it. Also returns the certificate's file.
fn self_signed_ca() -> (Identity, tempfile::NamedTempFile) {
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let (certificate, file) = (
        params.self_signed(&key).unwrap(),
        tempfile::NamedTempFile::new().unwrap(),
    );
    std::fs::write(&file, certificate.pem()).unwrap();
    (Identity::from_pem(certificate.pem(), key.serialize_pem()), file)
}

#[tokio::test(flavor = "multi_thread")]
async fn both_signals_arrive_with_the_same_login_headers_and_resource_at_a_self_signed_collector() {
    for protocol in PROTOCOLS {
        let (identity, file) = self_signed_ca();
        let (address, exports) = start_collector(Some(identity), |_, _| None);
        let more = [
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", file.path().to_str().unwrap()),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=1"),
            ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("OTEL_EXPORTER_OTLP_METRICS_HEADERS", ""),
            (
                "OTEL_RESOURCE_ATTRIBUTES",
                "team=data%20platform,k8s.namespace.name=shop",
            ),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "2147483647"),
        ];
        let lookup = lookup(&format!("https://user:dummy@{address}"), protocol, &more);
        let exporters = Exporters::with_variables(OtelVariables::new(&lookup), "test", &[("team", "own")], None, 1.0);
        assert_eq!(exporters.warnings.len(), 1, "{:?}", exporters.warnings);
        let (traces, mut metrics) = (exporters.traces.unwrap(), exporters.metrics.unwrap());
        metrics.export("# TYPE keys gauge\nkeys 1\n# EOF\n").await;
        traces.tracer().in_span("put", |_| {});
        tokio::task::block_in_place(|| traces.stop());

        let exports = exports.lock();
        assert_eq!(exports.len(), 2, "{protocol}");
        assert!(exports[0].path.contains("metrics") && exports[1].path.contains("trace"));
        let metrics = ExportMetricsServiceRequest::decode(exports[0].message.clone()).unwrap();
        let traces = ExportTraceServiceRequest::decode(exports[1].message.clone()).unwrap();
        let (metrics, traces) = (&metrics.resource_metrics[0], &traces.resource_spans[0]);
        assert_eq!(metrics.scope_metrics[0].metrics[0].name, "keys");
        assert_eq!(traces.scope_spans[0].spans[0].name, "put");
        for (export, resource) in exports.iter().zip([&metrics.resource, &traces.resource]) {
            assert_eq!(export.headers["authorization"], "Basic dXNlcjpkdW1teQ==");
            assert_eq!(export.headers["a"], "1");
            for (key, value) in [
                ("team", "data platform"),
                ("service.namespace", "shop"),
                ("service.name", "test"),
            ] {
                let mut attributes = resource.iter().flat_map(|resource| &resource.attributes);
                let found = attributes
                    .find(|one| one.key == key)
                    .and_then(|one| one.value.clone()?.value);
                assert_eq!(found, Some(Value::StringValue(value.to_owned())));
            }
        }
    }
}

#[tokio::test]
async fn an_unknown_certificate_is_refused_and_nothing_quotes_the_password() {
    let (address, exports) = start_collector(Some(self_signed_ca().0), |_, _| None);
    for protocol in PROTOCOLS {
        let client = client(Signal::Traces, &format!("https://user:hidden@{address}"), protocol);
        let cause = client.send(Vec::new()).await.unwrap_err().cause;
        assert!(cause.contains("invalid peer certificate"), "{cause}");
        assert!(!format!("{cause} {client:?}").contains("hidden"));
    }
    assert!(exports.lock().is_empty());
}

#[tokio::test]
async fn a_redirect_is_a_failure_and_is_not_followed() {
    for status in [301, 302, 303, 307, 308] {
        let status = StatusCode::from_u16(status).unwrap();
        let (address, exports) = start_collector(None, move |number, _| {
            (number == 1).then(|| (status, [("location", "/elsewhere")]).into_response())
        });
        let client = client(Signal::Metrics, &format!("http://{address}"), "http/protobuf");
        let cause = client.send(Vec::new()).await.unwrap_err().cause;
        assert!(
            cause.contains(status.as_str()) && cause.contains("redirects"),
            "{cause}"
        );
        assert_eq!(exports.lock().len(), 1);
    }
}

#[tokio::test]
async fn a_request_is_repeated_no_sooner_than_the_collector_asks() {
    for protocol in PROTOCOLS {
        let (address, exports) = start_collector(None, |number, is_grpc| (number == 1).then(|| throttle(1, is_grpc)));
        let client = client(Signal::Traces, &format!("http://{address}"), protocol);
        client.send(Vec::new()).await.unwrap();
        let exports = exports.lock();
        assert!(exports.len() == 2 && exports[1].at - exports[0].at >= Duration::from_secs(1));
    }
}

#[tokio::test]
async fn a_pause_beyond_the_timeout_holds_back_the_next_exports_too() {
    for (protocol, seconds) in [("grpc", 3600), ("http/protobuf", u64::MAX)] {
        let (address, exports) = start_collector(None, move |_, is_grpc| Some(throttle(seconds, is_grpc)));
        let client = client(Signal::Metrics, &format!("http://{address}"), protocol);
        for cause in ["the collector responds", "asked for a pause"] {
            let failure = client.send(Vec::new()).await.unwrap_err();
            assert!(failure.is_transient && failure.cause.contains(cause), "{failure:?}");
        }
        assert_eq!(exports.lock().len(), 1);
    }
}
