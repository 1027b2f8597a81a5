//! Certificates for calls to servers with TLS.

use crate::BackupError;
use althing_admin::client::AdminConnector;
use althing_admin::http::HostResolver;
use hyper_rustls::{DefaultServerNameResolver, FixedServerNameResolver, HttpsConnector, ResolveServerName};
use hyper_util::client::legacy::connect::HttpConnector;
use reqwest::ClientBuilder;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Uri};
use tower::util::MapRequest;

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

/// Connects to one server, whichever URI it is asked for.
pub type GrpcConnector<F> = MapRequest<HttpsConnector<HttpConnector<HostResolver>>, F>;

fn unusable(what: impl ToString) -> BackupError {
    BackupError::Key {
        what: format!("the certificates cannot be used: {}", what.to_string()),
    }
}

impl Tls {
    /// For calls of etcd's API, also without TLS. The endpoint must be connected with this connector.
    ///
    /// # Errors
    /// As [`Tls::admin_connector`].
    pub fn grpc(
        &self,
        server: Uri,
    ) -> Result<(Endpoint, GrpcConnector<impl Fn(Uri) -> Uri + Send + use<>>), BackupError> {
        // For `https`, tonic would add its own TLS.
        let endpoint = Endpoint::from_static("http://connector.invalid").origin(server.clone());
        let connector = self.wrap(HostResolver::connector(), vec![b"h2".to_vec()])?;
        Ok((endpoint, MapRequest::new(connector, move |_| server.clone())))
    }

    /// For tonic's own TLS, which accepts fewer certificates than [`Tls::grpc`].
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
    pub fn admin_connector(
        &self,
        configure: fn(ClientBuilder) -> ClientBuilder,
    ) -> Result<AdminConnector, BackupError> {
        let tls = self.client_config()?;
        AdminConnector::new(|builder| configure(builder).tls_backend_preconfigured(tls)).map_err(unusable)
    }

    fn client_config(&self) -> Result<ClientConfig, BackupError> {
        let certificates = |pem: &[u8]| {
            CertificateDer::pem_slice_iter(pem)
                .collect::<Result<Vec<_>, _>>()
                .map_err(unusable)
        };
        let identity = match &self.identity {
            Some((chain, key)) => Some((
                certificates(chain)?,
                PrivateKeyDer::from_pem_slice(key).map_err(unusable)?,
            )),
            None => None,
        };
        althing_tls::client_config(certificates(&self.authorities)?, self.host.as_deref(), identity).map_err(unusable)
    }

    /// As [`Tls::admin_connector`], for a program that uses hyper itself.
    ///
    /// # Errors
    /// The same.
    pub fn connector(&self, connect: Duration) -> Result<HttpsConnector<HttpConnector>, BackupError> {
        let mut tcp = HttpConnector::new();
        // The layer above it speaks HTTPS.
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(connect));
        self.wrap(tcp, Vec::new())
    }

    fn wrap<T>(&self, tcp: T, alpn_protocols: Vec<Vec<u8>>) -> Result<HttpsConnector<T>, BackupError> {
        let mut tls = self.client_config()?;
        tls.alpn_protocols = alpn_protocols;
        let names: Arc<dyn ResolveServerName + Send + Sync> = match self.host.clone().map(ServerName::try_from) {
            Some(host) => Arc::new(FixedServerNameResolver::new(host.map_err(unusable)?)),
            None => Arc::new(DefaultServerNameResolver::default()),
        };
        Ok(HttpsConnector::new(tcp, tls, false, names))
    }
}
