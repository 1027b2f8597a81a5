//! Reads from a member's admin port, with the operator's certificate if there is TLS.

use std::error::Error;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use super::api::secret_entry;

/// As that of a pod's probes.
const LIMIT: Duration = Duration::from_secs(2);

#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
pub(super) fn tls_settings(members_secret: &Value) -> Arc<ClientConfig> {
    let entry = |key: &str| secret_entry(members_secret, key).expect(key).into_bytes();
    let certificates = |key| {
        CertificateDer::pem_slice_iter(&entry(key))
            .map(Result::unwrap)
            .collect::<Vec<_>>()
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates("ca.crt"));
    let key = PrivateKeyDer::from_pem_slice(&entry("operator.key")).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(
        builder
            .with_client_auth_cert(certificates("operator.crt"), key)
            .unwrap(),
    )
}

pub(super) fn get(
    address: SocketAddr,
    host: String,
    tls: Option<Arc<ClientConfig>>,
    path: &str,
) -> Result<String, Box<dyn Error>> {
    let socket = TcpStream::connect_timeout(&address, LIMIT)?;
    socket.set_read_timeout(Some(LIMIT))?;
    socket.set_nodelay(true)?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
    match tls {
        Some(tls) => exchange(
            StreamOwned::new(ClientConnection::new(tls, host.try_into()?)?, socket),
            &request,
        ),
        None => exchange(socket, &request),
    }
}

fn exchange(mut stream: impl Read + Write, request: &str) -> Result<String, Box<dyn Error>> {
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        Some(_) | None => Err(response.into()),
    }
}
