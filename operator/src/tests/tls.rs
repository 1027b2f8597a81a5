//! TLS of members in memory: the files that kubelets carry to them, and ports that take each connection with the files of
//! that moment.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use althing_admin::client::AdminConnector;
use axum::serve::Listener;
use k8s_openapi::ByteString;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::api_server::Objects;
use super::members::Members;
use crate::admin::Identity;

/// Files by name; none without TLS.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

fn authorities(files: &Files) -> Vec<CertificateDer<'static>> {
    certificates(&files["ca.crt"])
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).map(Result::unwrap).collect()
}

fn key(files: &Files) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from_pem_slice(&files["tls.key"]).unwrap()
}

/// The entries of a Secret that has `tls.crt`, `tls.key` and `ca.crt`.
pub(super) fn entries(secret: &Value) -> Files {
    let data: BTreeMap<String, ByteString> = serde_json::from_value(secret["data"].clone()).unwrap();
    data.into_iter().map(|(name, bytes)| (name, bytes.0)).collect()
}

/// What a pod mounts of its Secret; `None` if its kubelet must wait for an entry.
pub(super) fn mounted(server: &Objects, pod: &Value) -> Option<Files> {
    let volumes = pod["spec"]["volumes"].as_array()?.iter();
    let Some(source) = volumes
        .map(|volume| &volume["secret"])
        .find(|source| source.is_object())
    else {
        return Some(Files::new());
    };
    let secret = entries(server.get("secrets", source["secretName"].as_str()?)?);
    let items = source["items"].as_array()?.iter();
    let file = |item: &Value| {
        let bytes = secret.get(item["key"].as_str()?)?;
        Some((item["path"].as_str()?.to_owned(), bytes.clone()))
    };
    items.map(file).collect()
}

/// Carries new files to members. Kubelets take their time: in each turn, one member that runs gets them.
pub(super) fn carry(present: &mut BTreeMap<u32, Files>, news: BTreeMap<u32, Files>) {
    present.retain(|ordinal, _| news.contains_key(ordinal));
    let mut has_carried = false;
    for (ordinal, files) in news {
        let is_new = !present.contains_key(&ordinal);
        let has_changed = present.get(&ordinal) != Some(&files);
        if is_new || (has_changed && !has_carried) {
            has_carried |= !is_new;
            present.insert(ordinal, files);
        }
    }
}

/// A connection, with TLS or without.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A member's port.
pub(super) struct Port {
    pub(super) tcp: TcpListener,
    pub(super) members: Members,
    pub(super) ordinal: u32,
}

impl Listener for Port {
    type Io = Box<dyn Stream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let (stream, address) = Listener::accept(&mut self.tcp).await;
            let files = self.files();
            if files.is_empty() {
                return (Box::new(stream), address);
            }
            // A caller that is refused sees its connection end.
            if let Ok(stream) = acceptor(&files).accept(stream).await {
                return (Box::new(stream), address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.tcp.local_addr()
    }
}

impl Port {
    fn files(&self) -> Files {
        let group = self.members.0.lock();
        group.files.get(&self.ordinal).cloned().unwrap_or_default()
    }
}

/// Accepts callers that have a certificate of a known authority.
#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
fn acceptor(files: &Files) -> TlsAcceptor {
    let provider = Arc::new(ring::default_provider());
    let mut known = RootCertStore::empty();
    for authority in authorities(files) {
        known.add(authority).unwrap();
    }
    let callers = WebPkiClientVerifier::builder_with_provider(Arc::new(known), Arc::clone(&provider));
    let settings = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(callers.build().unwrap())
        .with_single_cert(certificates(&files["tls.crt"]), key(files))
        .unwrap();
    TlsAcceptor::from(Arc::new(settings))
}

/// Calls members with these files.
pub(super) fn caller(files: &Files) -> AdminConnector {
    let identity = Identity {
        authorities: authorities(files),
        chain: certificates(&files["tls.crt"]),
        key: Arc::new(key(files)),
        host: "orders.shop.svc".into(),
    };
    crate::admin::connector(Some(&identity)).unwrap()
}

/// The entries of a Secret with a certificate for this host, signed by an authority that no member knows.
pub(super) fn issued(host: &str) -> Value {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&key).unwrap();
    let issuer = Issuer::new(params, key);
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap();
    json!({
        "ca.crt": ByteString(authority.pem().into_bytes()),
        "tls.crt": ByteString(certificate.pem().into_bytes()),
        "tls.key": ByteString(key.serialize_pem().into_bytes()),
    })
}
