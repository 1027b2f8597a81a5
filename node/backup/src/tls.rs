//! Certificates for calls to servers with TLS.

use crate::BackupError;
use althing_admin::http::{FixedNameVerifier, describe};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

/// What a client shows to its servers, and what it asks of them. Without `Debug`: it has a private key.
#[derive(Clone, Default)]
pub struct Tls {
    /// The authorities of the servers' certificates (PEM).
    pub authorities: Vec<u8>,
    /// The client's certificate and its private key (PEM).
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
    /// The host name that the servers' certificates have, if it is not that of their addresses.
    pub host: Option<String>,
}

fn unusable(what: impl ToString) -> BackupError {
    BackupError::Key {
        what: format!("the certificates cannot be used: {}", what.to_string()),
    }
}

impl Tls {
    /// For calls of etcd's API.
    #[must_use]
    pub fn for_clients(&self) -> ClientTlsConfig {
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&self.authorities));
        if let Some((certificate, key)) = &self.identity {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        if let Some(host) = &self.host {
            tls = tls.domain_name(host);
        }
        tls
    }

    /// For calls of the admin API, also without TLS.
    ///
    /// # Errors
    /// `Key` if a certificate, the private key or the host name cannot be used.
    pub fn http_client(&self, builder: reqwest::ClientBuilder) -> Result<reqwest::Client, BackupError> {
        let client = builder.tls_backend_preconfigured(self.client_config()?).build();
        client.map_err(|error| unusable(describe(error)))
    }

    fn client_config(&self) -> Result<ClientConfig, BackupError> {
        let mut roots = RootCertStore::empty();
        for authority in CertificateDer::pem_slice_iter(&self.authorities) {
            roots.add(authority.map_err(unusable)?).map_err(unusable)?;
        }
        let provider = Arc::new(ring::default_provider());
        let tls = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(unusable)?;
        let tls = match &self.host {
            Some(host) if !roots.is_empty() => {
                let inner = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build();
                tls.dangerous()
                    .with_custom_certificate_verifier(Arc::new(FixedNameVerifier {
                        name: ServerName::try_from(host.clone()).map_err(unusable)?,
                        inner: inner.map_err(unusable)?,
                    }))
            }
            Some(_) | None => tls.with_root_certificates(roots),
        };
        Ok(match &self.identity {
            None => tls.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain: Result<Vec<CertificateDer<'static>>, _> =
                    CertificateDer::pem_slice_iter(certificate).collect();
                let key = PrivateKeyDer::from_pem_slice(key).map_err(unusable)?;
                tls.with_client_auth_cert(chain.map_err(unusable)?, key)
                    .map_err(unusable)?
            }
        })
    }

    /// As [`Tls::http_client`], for a program that uses hyper itself.
    ///
    /// # Errors
    /// The same.
    pub fn connector(&self, connect: Duration) -> Result<HttpsConnector<HttpConnector>, BackupError> {
        let tls = self.client_config()?;
        let mut tcp = HttpConnector::new();
        // The layer above it speaks HTTPS.
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(connect));
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        Ok(match &self.host {
            None => connector.enable_http1().wrap_connector(tcp),
            Some(host) => {
                let host = ServerName::try_from(host.clone()).map_err(unusable)?;
                let connector = connector.with_server_name_resolver(FixedServerNameResolver::new(host));
                connector.enable_http1().wrap_connector(tcp)
            }
        })
    }
}
