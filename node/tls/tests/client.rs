//! Which servers the operator, the CLI and backups accept. The handshakes run in memory.

#![cfg(test)]

use std::sync::Arc;

use althing_tls::client_config;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, date_time_ymd,
};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConnection, Connection, Error, ServerConfig, ServerConnection, SupportedProtocolVersion};

const NAME: &str = "orders.example";
const ADDRESS: &str = "127.0.0.1";

type TestCa = CertifiedIssuer<'static, KeyPair>;

fn ca(name: &str) -> TestCa {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

struct TestServer {
    certificate: CertificateDer<'static>,
    key: KeyPair,
}

impl TestServer {
    /// Has a certificate for `NAME` and `ADDRESS`.
    fn new(ca: &TestCa, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::new([NAME, ADDRESS].map(str::to_owned)).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, ca).unwrap().into();
        Self { certificate, key }
    }

    #[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
    fn accept(&self, version: &'static SupportedProtocolVersion) -> Connection {
        let provider = Arc::new(ring::default_provider());
        let key = PrivateKeyDer::Pkcs8(self.key.serialize_der().into());
        let key = provider.key_provider.load_private_key(key).unwrap();
        // Unlike `with_single_cert`, this takes a key that is not the certificate's.
        let identity = SingleCertAndKey::from(CertifiedKey::new(vec![self.certificate.clone()], key));
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(identity));
        ServerConnection::new(Arc::new(config)).unwrap().into()
    }
}

fn deliver(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let mut bytes = Vec::new();
    assert_ne!(from.write_tls(&mut bytes).unwrap(), 0, "the handshake is stuck");
    let mut unread = &bytes[..];
    while !unread.is_empty() {
        to.read_tls(&mut unread).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

/// Asserts the client's verdict in every TLS version. An `Err` has a part of the expected error's `Debug` text.
#[track_caller]
fn expect(expected: Result<(), &str>, trusted: &TestCa, server: &TestServer, called: &str, host: Option<&str>) {
    let config = Arc::new(client_config(vec![trusted.der().clone()], host, None).unwrap());
    for version in rustls::ALL_VERSIONS {
        let name = ServerName::try_from(called.to_owned()).unwrap();
        let mut client: Connection = ClientConnection::new(Arc::clone(&config), name).unwrap().into();
        let mut server = server.accept(version);
        let mut verdict = Ok(());
        while verdict.is_ok() && client.is_handshaking() {
            deliver(&mut client, &mut server).unwrap();
            verdict = deliver(&mut server, &mut client).map_err(|error| format!("{error:?}"));
        }
        let is_expected = match expected {
            Ok(()) => verdict.is_ok(),
            Err(reason) => verdict.as_ref().is_err_and(|error| error.contains(reason)),
        };
        assert!(is_expected, "{version:?}: {verdict:?}, not {expected:?}");
    }
}

#[test]
fn a_server_must_have_the_name_or_address_that_it_is_called_by() {
    let ca = ca("members");
    let server = TestServer::new(&ca, |_| {});
    expect(Ok(()), &ca, &server, NAME, None);
    expect(Ok(()), &ca, &server, ADDRESS, None);
    expect(Err("NotValidForName"), &ca, &server, "carts.example", None);
    expect(Err("NotValidForName"), &ca, &server, "127.0.0.2", None);
}

#[test]
fn a_fixed_host_counts_instead_of_the_called_one() {
    let ca = ca("members");
    let server = TestServer::new(&ca, |_| {});
    expect(Ok(()), &ca, &server, "127.0.0.2", Some(NAME));
    expect(Err("NotValidForName"), &ca, &server, NAME, Some("carts.example"));
}

#[test]
fn a_certificate_of_another_ca_time_or_purpose_is_refused() {
    let (trusted, foreign) = (ca("members"), ca("others"));
    let expired = TestServer::new(&trusted, |params| params.not_after = date_time_ymd(2020, 1, 1));
    let of_client = TestServer::new(&trusted, |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    for (reason, server) in [
        ("UnknownIssuer", TestServer::new(&foreign, |_| {})),
        ("Expired", expired),
        ("InvalidPurpose", of_client),
    ] {
        expect(Err(reason), &trusted, &server, NAME, None);
    }
}

#[test]
fn a_server_without_the_key_of_its_certificate_is_refused() {
    let ca = ca("members");
    let server = TestServer {
        key: KeyPair::generate().unwrap(),
        ..TestServer::new(&ca, |_| {})
    };
    expect(Err("BadSignature"), &ca, &server, NAME, None);
}
