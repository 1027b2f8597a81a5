//! TLS of the port for Postgres, and which addresses it may have.

use crate::error::{Error, read_file};
use clap::Args;
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The name of the protocol in the handshake, which clients of Postgres 17 may ask for.
const PROTOCOL: &[u8] = b"postgresql";

/// The flags of the port.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "The port for Postgres")]
pub(crate) struct Port {
    /// Serve psql and other clients of Postgres on this address, until Ctrl-C
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen: Option<SocketAddr>,
    /// The certificate of the port. Clients without TLS are refused then
    #[arg(long, value_name = "FILE", requires_all = ["listen", "tls_key"])]
    tls_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Require client certificates from this CA (mTLS)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    client_ca: Option<PathBuf>,
}

fn unusable<E: ToString>(path: &Path) -> impl FnOnce(E) -> Error {
    move |error| Error::Certificate {
        path: path.to_owned(),
        why: error.to_string(),
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<_, _> = CertificateDer::pem_slice_iter(&read_file(path)?).collect();
    found.map_err(unusable(path))
}

impl Port {
    pub(super) fn has_tls(&self) -> bool {
        self.tls_cert.is_some()
    }

    /// Whether strangers can reach the port. Fails if they could read keys there, or passwords on the way. `is_shared`: all clients
    /// would read with the rights of the command line.
    pub(super) fn is_exposed(&self, address: SocketAddr, is_shared: bool) -> Result<bool, Error> {
        if address.ip().is_loopback() || self.client_ca.is_some() {
            Ok(false)
        } else if !self.has_tls() {
            Err(Error::Flags(
                "other machines can reach this address, so it needs TLS\n  add --tls-cert and --tls-key, or listen on 127.0.0.1",
            ))
        } else if is_shared {
            Err(Error::Flags(
                "with --user or --backup, clients give no password, and other machines can reach this address\n  add --client-ca, or listen on 127.0.0.1",
            ))
        } else {
            Ok(true)
        }
    }

    /// Reads the certificates; `None`: the port has no TLS.
    pub(super) fn tls(&self) -> Result<Option<TlsAcceptor>, Error> {
        let (Some(certificate), Some(key)) = (&self.tls_cert, &self.tls_key) else {
            return Ok(None);
        };
        #[allow(deprecated, reason = "ring is the one provider of the project, see deny.toml")]
        let provider = Arc::new(ring::default_provider());
        let clients = match &self.client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(certificates(path)?);
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
                verifier.build().map_err(unusable(path))?
            }
        };
        let key = PrivateKeyDer::from_pem_slice(&read_file(key)?).map_err(unusable(key))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("invariant: ring has cipher suites for these versions")
            .with_client_cert_verifier(clients)
            .with_single_cert(certificates(certificate)?, key)
            .map_err(unusable(certificate))?;
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Some(Arc::new(config).into()))
    }
}

#[cfg(test)]
mod tests {
    use crate::args::Cli;
    use clap::Parser;

    #[test]
    fn other_machines_need_tls_and_a_password_or_a_certificate() {
        let tls = "0.0.0.0:1 --tls-cert c --tls-key k";
        for (flags, is_shared, expected) in [
            ("127.0.0.1:1", true, Some(false)),
            ("0.0.0.0:1", false, None),
            (tls, false, Some(true)),
            (tls, true, None),
            (&format!("{tls} --client-ca a"), true, Some(false)),
        ] {
            let port = Cli::parse_from(format!("sql --listen {flags}").split(' ')).port;
            let is_exposed = port.is_exposed(port.listen.unwrap(), is_shared);
            assert_eq!(is_exposed.ok(), expected, "{flags} {is_shared}");
        }
    }
}
