//! Connections to a collector: gRPC or HTTP, with or without TLS.

use crate::settings::CollectorSettings;
use althing_admin::http::{self as client, HostResolver, with_causes};
use http::Uri;
use hyper_rustls::HttpsConnector;
use reqwest::redirect::Policy;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::error::Error;
use tonic::transport::{Channel, Endpoint};
use tower::util::MapRequest;

type Chain = Vec<CertificateDer<'static>>;

pub(crate) fn grpc(collector: &CollectorSettings) -> Result<Channel, String> {
    let server: Uri = collector.url.parse().map_err(causes)?;
    // For `https`, tonic would add its own TLS, which accepts fewer certificates.
    let endpoint = Endpoint::from_static("http://connector.invalid")
        .origin(server.clone())
        .connect_timeout(collector.timeout);
    let connector = HttpsConnector::from((HostResolver::connector(), tls(collector, &["h2"])?));
    Ok(endpoint.connect_with_connector_lazy(MapRequest::new(connector, move |_: Uri| server.clone())))
}

pub(crate) fn http(collector: &CollectorSettings) -> Result<reqwest::Client, String> {
    // A redirect turns a POST into an empty GET, or takes the headers' tokens to another server.
    client::builder()
        .redirect(Policy::none())
        .tls_backend_preconfigured(tls(collector, &["h2", "http/1.1"])?)
        .build()
        .map_err(causes)
}

fn tls(collector: &CollectorSettings, protocols: &[&str]) -> Result<ClientConfig, String> {
    let is_plain = collector
        .url
        .parse::<Uri>()
        .is_ok_and(|url| url.scheme_str() == Some("http"));
    let mut tls = if is_plain && collector.is_grpc {
        // It meets no TLS, not even a proxy's, so a missing file must not end the export.
        althing_tls::client_config(Vec::new(), None, None)?
    } else {
        let cas = collector.ca_file.as_deref().map(certificates).transpose()?;
        althing_tls::client_config(cas.unwrap_or_else(client::system_cas), None, identity(collector)?)?
    };
    tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(tls)
}

fn certificates(file: &str) -> Result<Chain, String> {
    let found: Chain = CertificateDer::pem_slice_iter(&read(file)?).flatten().collect();
    if found.is_empty() {
        return Err(format!("{file} has no certificate"));
    }
    Ok(found)
}

/// The client's certificates and its key.
fn identity(collector: &CollectorSettings) -> Result<Option<(Chain, PrivateKeyDer<'static>)>, String> {
    match (&collector.certificate_file, &collector.key_file) {
        (None, None) => Ok(None),
        (Some(chain), Some(file)) => {
            // The parser's error may quote a line of the key.
            let key = PrivateKeyDer::from_pem_slice(&read(file)?).map_err(|_| format!("{file} has no private key"))?;
            Ok(Some((certificates(chain)?, key)))
        }
        (Some(_), None) | (None, Some(_)) => {
            Err("set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY".to_owned())
        }
    }
}

fn read(file: &str) -> Result<Vec<u8>, String> {
    std::fs::read(file).map_err(|error| format!("cannot read {file}: {error}"))
}

pub(crate) fn causes(error: impl Error) -> String {
    with_causes(&error)
}
