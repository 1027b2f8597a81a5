//! Authorities, certificates, and clients that use them. Each test makes its own.

use crate::support::http1::http_request;
use althing_api::pb::etcdserverpb::PutRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

/// Far above what a request takes, and far below the patience of the tests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Signs certificates.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate with its key.
pub(crate) struct Identity {
    certificate: CertificateDer<'static>,
    pub(crate) certificate_pem: String,
    key: KeyPair,
}

impl Identity {
    pub(crate) fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    fn sign(&self, host: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, host);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Identity {
            certificate: certificate.der().clone(),
            certificate_pem: certificate.pem(),
            key,
        }
    }

    /// For a member at this address.
    pub(crate) fn member(&self, host: &str) -> Identity {
        self.sign(host, |_| {})
    }

    /// For a node of Kubernetes and all its addresses, as kubeadm signs it.
    pub(crate) fn node(&self, name: &str, addresses: &[&str]) -> Identity {
        let names: Vec<String> = [name, "localhost"]
            .iter()
            .chain(addresses)
            .map(|name| (*name).to_owned())
            .collect();
        self.sign(name, |params| {
            params.subject_alt_names = CertificateParams::new(names).unwrap().subject_alt_names;
        })
    }

    /// For a client, which can be no server.
    pub(crate) fn client(&self) -> Identity {
        self.client_named("root")
    }

    /// For a client that is this user.
    pub(crate) fn client_named(&self, user: &str) -> Identity {
        self.sign(user, |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        })
    }

    /// For a client without a common name.
    pub(crate) fn nameless_client(&self) -> Identity {
        self.sign("nobody", |params| {
            params.distinguished_name.remove(DnType::CommonName);
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        })
    }

    /// For a client of one tenant.
    pub(crate) fn client_of(&self, user: &str, uid: &str) -> Identity {
        self.sign(user, |params| {
            params
                .distinguished_name
                .push(DnType::OrganizationalUnitName, format!("althing-tenant:{uid}"));
        })
    }

    /// For a client, some years ago.
    pub(crate) fn former_client(&self) -> Identity {
        self.sign("root", |params| {
            (params.not_before, params.not_after) = (date_time_ymd(2020, 1, 1), date_time_ymd(2021, 1, 1));
        })
    }
}

/// The client's side of TLS. Clones are the same client.
#[derive(Clone)]
pub(crate) struct Client(ClientConfig);

impl Client {
    /// Trusts these authorities, and shows this certificate.
    #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
    pub(crate) fn new(trusted: &[&Authority], own: Option<&Identity>) -> Self {
        let mut roots = RootCertStore::empty();
        for authority in trusted {
            roots.add(authority.0.der().clone()).unwrap();
        }
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        Self(match own {
            None => config.with_no_client_auth(),
            Some(own) => {
                let key = PrivateKeyDer::try_from(own.key.serialize_der()).unwrap();
                config
                    .with_client_auth_cert(vec![own.certificate.clone()], key)
                    .unwrap()
            }
        })
    }

    /// Shows the certificate of `shown`, and signs with the key of `signer`.
    #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
    pub(crate) fn with_key_of(
        trusted: &Authority,
        shown: &Identity,
        signer: &Identity,
        version: &'static SupportedProtocolVersion,
    ) -> Self {
        let (provider, mut roots) = (Arc::new(ring::default_provider()), RootCertStore::empty());
        roots.add(trusted.0.der().clone()).unwrap();
        let key = PrivateKeyDer::try_from(signer.key.serialize_der()).unwrap();
        let key = provider.key_provider.load_private_key(key).unwrap();
        let own = SingleCertAndKey::from(CertifiedKey::new(vec![shown.certificate.clone()], key));
        let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]);
        let config = config.unwrap().with_root_certificates(roots);
        Self(config.with_client_cert_resolver(Arc::new(own)))
    }

    /// Shakes hands for a protocol.
    pub(crate) async fn connect(&self, host: &str, port: u16, protocol: &[u8]) -> io::Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect((host, port)).await?;
        self.connect_over(socket, host, protocol).await
    }

    /// The same over a connection that is there already.
    pub(crate) async fn connect_over<S>(&self, socket: S, host: &str, protocol: &[u8]) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut config = self.0.clone();
        config.alpn_protocols = vec![protocol.to_vec()];
        let name = host.parse::<IpAddr>().unwrap().into();
        TlsConnector::from(Arc::new(config)).connect(name, socket).await
    }

    /// A connection to the client port.
    pub(crate) async fn channel(&self, host: &str) -> Result<Channel, String> {
        self.channel_at(host, 2379).await
    }

    /// A connection to a port for clients.
    pub(crate) async fn channel_at(&self, host: &str, port: u16) -> Result<Channel, String> {
        let endpoint = Endpoint::from_shared(format!("http://{host}:{port}")).unwrap();
        let (client, host) = (self.clone(), host.to_owned());
        let connector = tower::service_fn(move |_: Uri| {
            let (client, host) = (client.clone(), host.clone());
            async move { client.connect(&host, port, b"h2").await.map(TokioIo::new) }
        });
        let endpoint = endpoint.connect_timeout(REQUEST_TIMEOUT).timeout(REQUEST_TIMEOUT);
        let channel = endpoint.connect_with_connector(connector).await;
        channel.map_err(|error| format!("{error:?}"))
    }

    /// Writes over a new connection.
    pub(crate) async fn write(&self, host: &str) -> Result<(), String> {
        write(&self.channel(host).await?).await
    }

    /// What the admin port answers; empty if it takes no such caller.
    pub(crate) async fn ask_admin(&self, host: &str, method: &str, path: &str) -> String {
        self.ask(host, 2381, &http_request(method, path, "")).await
    }

    /// What a port answers to an HTTP request; empty if it takes no such caller.
    pub(crate) async fn ask(&self, host: &str, port: u16, request: &str) -> String {
        let mut answer = Vec::new();
        if let Ok(mut stream) = self.connect(host, port, b"http/1.1").await
            && stream.write_all(request.as_bytes()).await.is_ok()
        {
            // A caller that is turned away hears an alert here.
            let _ = stream.read_to_end(&mut answer).await;
        }
        String::from_utf8(answer).unwrap()
    }
}

/// Writes over a connection.
pub(crate) async fn write(channel: &Channel) -> Result<(), String> {
    let request = PutRequest {
        key: Bytes::from_static(b"k"),
        value: Bytes::from_static(b"v"),
        ..PutRequest::default()
    };
    let put = KvClient::new(channel.clone()).put(request).await;
    put.map(drop).map_err(|status| status.to_string())
}
