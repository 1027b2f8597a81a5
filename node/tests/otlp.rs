//! A real process exports as OpenTelemetry's variables say.

use crate::support::{Node, eventually, metric, three};
use althing_api::pb::etcdserverpb::RangeRequest;
use axum::Router;
use bytes::Bytes;
use http::{HeaderMap, Uri};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use parking_lot::Mutex;
use prost::Message;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};

/// What gRPC puts before a message.
const FRAME_HEADER: [u8; 5] = [0; 5];

/// Paths and messages.
type Exports = Arc<Mutex<Vec<(String, Bytes)>>>;

/// Starts a collector for both protocols that wants mutual TLS and a token. Both ends use `tls.crt` and `tls.key`.
async fn start_collector(directory: &Path) -> (String, Exports) {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
    std::fs::write(directory.join("tls.crt"), &certificate).unwrap();
    std::fs::write(directory.join("tls.key"), &key).unwrap();
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(&certificate, key))
        .client_ca_root(Certificate::from_pem(certificate));
    let exports = Exports::default();
    let received = Arc::clone(&exports);
    let routes = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        assert_eq!(headers["authorization"], "Bearer dummy");
        let is_grpc = headers["content-type"] == "application/grpc";
        let frame: &[u8] = if is_grpc { &FRAME_HEADER } else { &[] };
        received.lock().push((uri.path().to_owned(), body.slice(frame.len()..)));
        ([("grpc-status", "0")], frame)
    });
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://localhost:{}", socket.local_addr().unwrap().port());
    let server = Server::builder().tls_config(tls).unwrap().add_routes(routes.into());
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(socket)));
    (url, exports)
}

pub(crate) fn attribute<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a str> {
    let value = attributes.iter().find(|one| one.key == key)?.value.as_ref()?;
    let Some(Value::StringValue(text)) = &value.value else {
        return None;
    };
    Some(text)
}

/// The names of an export, and its series as in `/metrics`. A histogram is its count.
fn series_of(export: Bytes) -> (BTreeSet<String>, BTreeSet<String>) {
    let (mut names, mut series) = (BTreeSet::new(), BTreeSet::new());
    let mut export = ExportMetricsServiceRequest::decode(export).unwrap();
    for metric in export.resource_metrics.remove(0).scope_metrics.remove(0).metrics {
        let (suffix, points): (_, Vec<_>) = match metric.data.unwrap() {
            Data::Gauge(data) => ("", data.data_points.into_iter().map(|point| point.attributes).collect()),
            Data::Sum(data) => ("", data.data_points.into_iter().map(|point| point.attributes).collect()),
            Data::Histogram(data) => (
                "_count",
                data.data_points.into_iter().map(|point| point.attributes).collect(),
            ),
            Data::ExponentialHistogram(_) | Data::Summary(_) => panic!("{} has another type", metric.name),
        };
        for point in points {
            let labels = Vec::from_iter(
                point
                    .iter()
                    .map(|one| format!("{}={:?}", one.key, attribute(&point, &one.key).unwrap())),
            );
            let line = format!("{}{suffix}{{{}}}", metric.name.replace('.', "_"), labels.join(","));
            assert!(series.insert(line.replace("{}", "")), "{line} comes twice");
        }
        names.insert(metric.name);
    }
    (names, series)
}

async fn exports_with_tls_and_headers(protocol: &str, traces_path: &str, metrics_path: &str) {
    let files = tempfile::tempdir().unwrap();
    let (url, exports) = start_collector(files.path()).await;
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &[]);
    node.run_command(
        node.command()
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", url)
            .env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
            .env("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20dummy")
            .env("OTEL_EXPORTER_OTLP_CERTIFICATE", files.path().join("tls.crt"))
            .env("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", files.path().join("tls.crt"))
            .env("OTEL_EXPORTER_OTLP_CLIENT_KEY", files.path().join("tls.key"))
            .env("OTEL_SERVICE_NAME", "orders")
            .env(
                "OTEL_RESOURCE_ATTRIBUTES",
                "service.name=other,team=shop,k8s.namespace.name=staging",
            )
            .env("OTEL_TRACES_SAMPLER", "always_on")
            .env("OTEL_BSP_SCHEDULE_DELAY", "100")
            .env("OTEL_METRIC_EXPORT_INTERVAL", "200"),
    );
    node.bootstrap().await;
    node.put("k", "v").await.unwrap();
    let future = RangeRequest {
        key: "k".into(),
        revision: 9999,
        ..RangeRequest::default()
    };
    node.kv().await.range(future).await.unwrap_err();
    let mut client = tonic::client::Grpc::new(node.channel());
    client.ready().await.unwrap();
    let (path, codec) = ("/etcdserverpb.KV/Nothing", tonic_prost::ProstCodec::<(), ()>::default());
    client
        .unary(tonic::Request::new(()), path.parse().unwrap(), codec)
        .await
        .unwrap_err();

    for (code, status) in [
        ("OK", StatusCode::Unset),
        ("OUT_OF_RANGE", StatusCode::Unset),
        ("UNIMPLEMENTED", StatusCode::Error),
    ] {
        let (resource, span) = eventually("the span arrives", || async {
            let traces = exports
                .lock()
                .clone()
                .into_iter()
                .filter(|(path, _)| path.ends_with(traces_path));
            let mut batches =
                traces.flat_map(|(_, body)| ExportTraceServiceRequest::decode(body).unwrap().resource_spans);
            let found = batches.find_map(|batch| {
                let mut spans = batch.scope_spans.into_iter().flat_map(|scope| scope.spans);
                let span = spans.find(|span| attribute(&span.attributes, "rpc.response.status_code") == Some(code));
                batch.resource.zip(span)
            });
            found.ok_or(format!("none has {code}"))
        })
        .await;
        assert_eq!(span.status.unwrap_or_default().code(), status, "{code}");
        assert_eq!(attribute(&span.attributes, "rpc.system.name"), Some("grpc"));
        let names = ["service.name", "service.instance.id", "team", "service.namespace"]
            .map(|key| attribute(&resource.attributes, key));
        assert_eq!(names, ["orders", "a-0", "shop", "staging"].map(Some));
    }
    let names = eventually("an export has the series of /metrics", || async {
        let last = exports
            .lock()
            .iter()
            .rfind(|(path, _)| path.ends_with(metrics_path))
            .cloned();
        let (names, sent) = series_of(last.ok_or("none yet")?.1);
        let page = node.metrics().await;
        let is_series = |line: &&str| {
            (line.starts_with("althing_") || line.starts_with("process_"))
                && !line.contains("_bucket{")
                && !line.contains("_seconds_sum")
        };
        let served = page
            .lines()
            .filter(is_series)
            .map(|line| line.rsplit_once(' ').unwrap().0);
        let served = served.map(str::to_owned).collect();
        let differing = Vec::from_iter(sent.symmetric_difference(&served));
        differing.is_empty().then_some(names).ok_or(format!("{differing:?}"))
    })
    .await;
    assert!(names.iter().all(|name| !name.contains('.')), "{names:?}");
    assert!(node.terminate().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_exports_over_grpc() {
    exports_with_tls_and_headers("grpc", "TraceService/Export", "MetricsService/Export").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_exports_over_http() {
    exports_with_tls_and_headers("http/protobuf", "/v1/traces", "/v1/metrics").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_unusable_variables_warns_and_serves() {
    let files = tempfile::tempdir().unwrap();
    let (url, _) = start_collector(files.path()).await;
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &["--otlp-endpoint", &url]);
    node.with_env(vec![(
        "OTEL_EXPORTER_OTLP_CERTIFICATE".to_owned(),
        files.path().join("tls.key"),
    )]);
    node.run();
    node.bootstrap().await;
    node.put("k", "v").await.unwrap();
    assert!(node.terminate().success());
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(log.contains("tls.key has no certificate"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_export_logs_its_cause_once_by_either_protocol() {
    let files = tempfile::tempdir().unwrap();
    let (untrusted, _) = start_collector(files.path()).await;
    let closed = format!("http://{}:4317", crate::support::loopback());
    let listener = TcpListener::bind((crate::support::loopback(), 0)).await.unwrap();
    let login_page = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(
        axum::serve(
            listener,
            Router::new().fallback(async |_: Bytes| axum::response::Html("Log in")),
        )
        .into_future(),
    );
    let both = ["grpc", "http/protobuf"];
    for (url, cause, protocols) in [
        (closed, "Connection refused", &both[..]),
        (untrusted, "invalid peer certificate", &both),
        (login_page, "is a web page", &both[1..]),
    ] {
        for protocol in protocols {
            let mut node = Node::prepare(
                "a-0",
                tempfile::tempdir().unwrap(),
                &["--otlp-endpoint", &url, "--trace-sample-ratio", "1"],
            );
            node.run_command(
                node.command()
                    .env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
                    .env("OTEL_BSP_SCHEDULE_DELAY", "50")
                    .env("OTEL_METRIC_EXPORT_INTERVAL", "50"),
            );
            node.bootstrap().await;
            for signal in ["traces", "metrics"] {
                node.put("k", "v").await.unwrap();
                crate::support::logs::has(&node.log_path(), &format!("cannot export {signal}")).await;
            }
            assert!(node.terminate().success());
            let log = std::fs::read_to_string(node.log_path()).unwrap();
            let lines = Vec::from_iter(log.lines().filter(|line| line.contains("cannot export")));
            assert!(
                lines.len() == 2 && lines.iter().all(|line| line.contains(cause)),
                "{protocol}: {lines:#?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn puts_that_their_clients_give_up_count_as_failures_in_a_series_that_was_there() {
    const TIMED_OUT: &str = r#"althing_grpc_requests_total{method="etcdserverpb.KV/Put",code="DeadlineExceeded"}"#;
    let mut nodes = three().await;
    nodes[0].fill("k", "v").await;
    assert_eq!(metric(&nodes[0], TIMED_OUT).await, 0);
    nodes[1..].iter_mut().for_each(Node::kill);
    let http = althing_admin::http::direct().build().unwrap();
    let json = http
        .post(format!("http://{}/v3/kv/put", nodes[0].client_address()))
        .body(r#"{"key": "aw=="}"#);
    let puts = futures::future::join(nodes[0].put("k", "v"), json.send());
    tokio::time::timeout(Duration::from_secs(3), puts).await.unwrap_err();
    eventually("both have timed out", || async {
        let count = metric(&nodes[0], TIMED_OUT).await;
        (count == 2).then_some(()).ok_or(count.to_string())
    })
    .await;
}
