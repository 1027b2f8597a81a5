//! Tries one credential at one member.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::response_op::Response;
use althing_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use data_encoding::BASE64;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

/// Holds the name of its keyspace in the table.
const OWNER_KEY: &str = "owner";
const LIMIT: Duration = Duration::from_secs(10);
const PEER_PORT: u16 = 2380;
const FRAME_HEADER_BYTES: usize = 9;

/// A certificate and its key, as PEM.
pub(super) type KeyPair = (String, String);

/// Where a call goes.
pub(super) struct Address<'a> {
    pub(super) member: Ipv4Addr,
    pub(super) port: u16,
    /// For the request.
    pub(super) host: &'a str,
    /// For TLS.
    pub(super) server_name: &'a str,
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(super) struct Caller {
    tls: Option<(Arc<ClientConfig>, ClientTlsConfig)>,
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map(Result::unwrap)
        .collect()
}

impl Caller {
    pub(super) fn plain() -> Self {
        Self { tls: None }
    }

    #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
    pub(super) fn with_tls(authority: &str, pair: Option<&KeyPair>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(authority));
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let grpc = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authority));
        let (http, grpc) = match pair {
            None => (builder.with_no_client_auth(), grpc),
            Some((certificate, key)) => {
                let private = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
                (
                    builder
                        .with_client_auth_cert(certificates(certificate), private)
                        .unwrap(),
                    grpc.identity(Identity::from_pem(certificate, key)),
                )
            }
        };
        Self {
            tls: Some((Arc::new(http), grpc)),
        }
    }

    fn send(&self, to: &Address<'_>, request: &[u8]) -> Option<Box<dyn Stream>> {
        let socket = TcpStream::connect_timeout(&(to.member, to.port).into(), LIMIT).ok()?;
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        socket.set_nodelay(true).ok()?;
        let mut stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(socket),
            Some((tls, _)) => {
                let name = to.server_name.to_owned().try_into().unwrap();
                Box::new(StreamOwned::new(
                    ClientConnection::new(tls.clone(), name).unwrap(),
                    socket,
                ))
            }
        };
        stream.write_all(request).ok()?;
        Some(stream)
    }

    /// Status and body; `None` without a response.
    pub(super) fn http(&self, to: &Address<'_>, method_and_path: &str, body: &str) -> Option<(u16, String)> {
        let (host, port, length) = (to.host, to.port, body.len());
        let request =
            format!("{method_and_path} HTTP/1.0\r\nHost: {host}:{port}\r\nContent-Length: {length}\r\n\r\n{body}");
        let mut response = Vec::new();
        // A member may hang up without ending TLS.
        drop(self.send(to, request.as_bytes())?.read_to_end(&mut response));
        let response = String::from_utf8_lossy(&response);
        let (head, body) = response.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
    }

    /// Whether the peer port responds to a question for its member.
    pub(super) fn is_heard_as_peer(&self, to: &Address<'_>) -> bool {
        // A hello: its kind and version, three ids of 0, its purpose, and an empty address.
        let content = [&[1, 2, 0][..], &[0; 24], &[1], &[0; 4]].concat();
        let header = [u32::try_from(content.len() - 1).unwrap(), crc32c::crc32c(&content)];
        let hello = [header.map(u32::to_le_bytes).concat(), content].concat();
        let stream = self.send(&Address { port: PEER_PORT, ..*to }, &hello);
        // An alert of TLS is shorter.
        stream.is_some_and(|mut stream| stream.read_exact(&mut [0; FRAME_HEADER_BYTES]).is_ok())
    }

    /// The owner that the JSON gateway tells.
    pub(super) fn read_by_json(&self, to: &Address<'_>) -> Option<String> {
        let request = json!({"key": BASE64.encode(OWNER_KEY.as_ref())});
        let (_, body) = self.http(to, "POST /v3/kv/range", &request.to_string())?;
        let response: Value = serde_json::from_str(&body).ok()?;
        response.get("header")?;
        let value = BASE64.decode(response["kvs"][0]["value"].as_str().unwrap_or_default().as_bytes());
        Some(String::from_utf8(value.unwrap()).unwrap())
    }

    /// The owners that a serializable read tells, and a transaction that writes this value to this key.
    pub(super) async fn read_and_write(&self, to: &Address<'_>, key: &str, value: &str) -> [Option<String>; 2] {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{}:{}", to.member, to.port)).unwrap();
        if let Some((_, tls)) = &self.tls {
            endpoint = endpoint.tls_config(tls.clone().domain_name(to.server_name)).unwrap();
        }
        let origin = format!("{scheme}://{}:{}", to.host, to.port).parse().unwrap();
        let Ok(channel) = endpoint.origin(origin).timeout(LIMIT).connect().await else {
            return [None, None];
        };
        let mut client = KvClient::new(channel);
        let range = RangeRequest {
            key: OWNER_KEY.into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let operations = [Request::RequestPut(put), Request::RequestRange(range.clone())];
        let transaction = TxnRequest {
            success: operations.map(|request| RequestOp { request: Some(request) }).into(),
            ..TxnRequest::default()
        };
        let read = client.range(range).await.ok().map(tonic::Response::into_inner);
        let written = client.txn(transaction).await.ok().map(|response| {
            match response.into_inner().responses.pop().unwrap().response {
                Some(Response::ResponseRange(range)) => range,
                other => panic!("{other:?}"),
            }
        });
        [read, written].map(|range| {
            let owner = range?.kvs.pop().unwrap_or_default().value;
            Some(String::from_utf8_lossy(&owner).into_owned())
        })
    }

    /// Returns whether the keyspace has taken it.
    pub(super) async fn write_owner(&self, to: &Address<'_>, owner: &str) -> bool {
        self.read_and_write(to, OWNER_KEY, owner).await[1].is_some()
    }
}
