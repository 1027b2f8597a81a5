//! Builds the OTLP exporters: gRPC or HTTP, with or without TLS.

use crate::config::Config;
use crate::telemetry::otlp_settings::{CollectorSettings, OtelVariables, kubernetes_attributes};
use althing_admin::http::{self as client, with_causes};
use opentelemetry::KeyValue;
use opentelemetry_otlp::{
    ExporterBuildError, MetricExporter, Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::error::Error;
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

type Result<T> = std::result::Result<T, ExporterBuildError>;

/// Who sends. The variables come before what the member knows.
pub(super) fn resource(config: &Config, variables: &OtelVariables<'_>) -> Resource {
    let own = [
        ("service.name", "althing-node"),
        ("service.instance.id", &config.name),
        ("service.version", env!("CARGO_PKG_VERSION")),
    ];
    let own = own.into_iter().chain(
        config
            .advertise_peer
            .iter()
            .flat_map(|address| kubernetes_attributes(address)),
    );
    let name = variables.get("OTEL_SERVICE_NAME");
    Resource::builder()
        .with_attributes(own.map(|(key, value)| KeyValue::new(key, value.to_owned())))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .build()
}

pub(super) fn span_exporter(collector: &CollectorSettings) -> Result<SpanExporter> {
    if collector.is_grpc {
        over_grpc(SpanExporter::builder().with_tonic(), collector)?.build()
    } else {
        over_http(SpanExporter::builder().with_http(), collector)?.build()
    }
}

pub(super) fn metric_exporter(collector: &CollectorSettings) -> Result<MetricExporter> {
    if collector.is_grpc {
        over_grpc(MetricExporter::builder().with_tonic(), collector)?.build()
    } else {
        over_http(MetricExporter::builder().with_http(), collector)?.build()
    }
}

fn over_grpc<B: WithExportConfig + WithTonicConfig>(builder: B, collector: &CollectorSettings) -> Result<B> {
    let mut endpoint = Endpoint::from_shared(collector.url.clone()).map_err(invalid)?;
    if endpoint.uri().scheme_str() == Some("https") {
        endpoint = endpoint.tls_config(grpc_tls(collector)?).map_err(invalid)?;
    }
    let endpoint = endpoint.connect_timeout(collector.timeout).timeout(collector.timeout);
    let channel = endpoint.connect_with_connector_lazy(client::HostResolver::connector());
    Ok(builder
        .with_protocol(Protocol::Grpc)
        .with_timeout(collector.timeout)
        .with_channel(channel))
}

fn grpc_tls(collector: &CollectorSettings) -> Result<ClientTlsConfig> {
    let mut trusted = RootCertStore::empty();
    for ca in cas(collector)? {
        trusted.add(ca).map_err(invalid)?;
    }
    let mut tls = ClientTlsConfig::new().trust_anchors(trusted.roots);
    if let Some([certificate, key]) = identity(collector)? {
        tls = tls.identity(Identity::from_pem(certificate, key));
    }
    Ok(tls)
}

fn over_http<B: WithExportConfig + WithHttpConfig>(builder: B, collector: &CollectorSettings) -> Result<B> {
    let mut http = reqwest::blocking::ClientBuilder::from(client::builder()).timeout(collector.timeout);
    for ca in cas(collector)? {
        http = http.tls_certs_merge([reqwest::Certificate::from_der(&ca).map_err(invalid)?]);
    }
    if let Some(identity) = identity(collector)? {
        http = http.identity(reqwest::Identity::from_pem(&identity.join(&b'\n')).map_err(invalid)?);
    }
    // The SDK exports from threads without a runtime, so the client blocks. It cannot be built inside a runtime.
    let building = std::thread::Builder::new().spawn(|| http.build()).map_err(invalid)?;
    let http = building.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    Ok(builder
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(&collector.url)
        .with_timeout(collector.timeout)
        .with_http_client(http.map_err(invalid)?))
}

fn cas(collector: &CollectorSettings) -> Result<Vec<CertificateDer<'static>>> {
    let Some(file) = &collector.ca_file else {
        return Ok(client::system_cas());
    };
    let cas: Vec<_> = CertificateDer::pem_slice_iter(&read(file)?).flatten().collect();
    if cas.is_empty() {
        return Err(ExporterBuildError::InvalidConfiguration(format!(
            "{file} has no certificate"
        )));
    }
    Ok(cas)
}

/// The client's certificate and its key, in PEM.
fn identity(collector: &CollectorSettings) -> Result<Option<[Vec<u8>; 2]>> {
    match (&collector.certificate_file, &collector.key_file) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some([read(certificate)?, read(key)?])),
        (Some(_), None) | (None, Some(_)) => Err(ExporterBuildError::InvalidConfiguration(
            "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY".to_owned(),
        )),
    }
}

fn read(file: &str) -> Result<Vec<u8>> {
    std::fs::read(file)
        .map_err(|error| ExporterBuildError::InvalidConfiguration(format!("cannot read {file}: {error}")))
}

fn invalid(error: impl Error) -> ExporterBuildError {
    ExporterBuildError::InvalidConfiguration(with_causes(&error))
}
