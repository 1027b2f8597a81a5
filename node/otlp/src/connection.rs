//! Connections to a collector: gRPC or HTTP, with or without TLS.

use crate::settings::CollectorSettings;
use althing_admin::http::{self as client, with_causes};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::error::Error;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint, Identity};

pub(crate) fn grpc(collector: &CollectorSettings) -> Result<Channel, String> {
    let mut endpoint = Endpoint::from_shared(collector.url.clone()).map_err(causes)?;
    if endpoint.uri().scheme_str() == Some("https") {
        let mut trusted = RootCertStore::empty();
        for ca in cas(collector)? {
            trusted.add(ca).map_err(causes)?;
        }
        let mut tls = ClientTlsConfig::new().trust_anchors(trusted.roots);
        if let Some([certificate, key]) = identity(collector)? {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        endpoint = endpoint.tls_config(tls).map_err(causes)?;
    }
    let endpoint = endpoint.connect_timeout(collector.timeout).timeout(collector.timeout);
    Ok(endpoint.connect_with_connector_lazy(client::HostResolver::connector()))
}

pub(crate) fn http(collector: &CollectorSettings) -> Result<reqwest::ClientBuilder, String> {
    let mut http = client::builder();
    for ca in cas(collector)? {
        http = http.tls_certs_merge([reqwest::Certificate::from_der(&ca).map_err(causes)?]);
    }
    if let Some(identity) = identity(collector)? {
        http = http.identity(reqwest::Identity::from_pem(&identity.join(&b'\n')).map_err(causes)?);
    }
    Ok(http)
}

/// Refuses the response of a login page, or of another web server in the collector's place.
pub(crate) fn refuse_web_page(status: http::StatusCode, headers: &http::HeaderMap) -> Result<(), String> {
    let kind = headers.get(http::header::CONTENT_TYPE);
    if status.is_success() && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html")) {
        return Err("the response is a web page: check the endpoint, and any login in front of it".to_owned());
    }
    Ok(())
}

fn cas(collector: &CollectorSettings) -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(file) = &collector.ca_file else {
        return Ok(client::system_cas());
    };
    let cas: Vec<_> = CertificateDer::pem_slice_iter(&read(file)?).flatten().collect();
    if cas.is_empty() {
        return Err(format!("{file} has no certificate"));
    }
    Ok(cas)
}

/// The client's certificate and its key, in PEM.
fn identity(collector: &CollectorSettings) -> Result<Option<[Vec<u8>; 2]>, String> {
    match (&collector.certificate_file, &collector.key_file) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some([read(certificate)?, read(key)?])),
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
