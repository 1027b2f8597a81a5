//! TLS settings for a client of members or of etcd.

use crate::{CaBundle, Purpose, certified_key, check_host, explain};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;

/// `host` is the name that every server must have; `None`: the one that it is called by. `identity` is the client's chain and key.
///
/// # Errors
/// Says which of them cannot be used.
#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
pub fn client_config(
    cas: Vec<CertificateDer<'static>>,
    host: Option<&str>,
    identity: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'_>)>,
) -> Result<ClientConfig, String> {
    let host = host.map(|host| ServerName::try_from(host.to_owned()).map_err(|_| format!("{host:?} is no host name")));
    let verifier = ServerVerifier {
        cas: CaBundle::new(cas).map_err(|error| format!("the CA bundle has an {}", explain(&error)))?,
        host: host.transpose()?,
    };
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    Ok(match identity {
        Some((chain, key)) => config.with_client_cert_resolver(certified_key(chain, &key)?),
        None => config.with_no_client_auth(),
    })
}

#[derive(Debug)]
struct ServerVerifier {
    cas: CaBundle,
    host: Option<ServerName<'static>>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        called: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.cas.verify(certificate, intermediates, Purpose::Server, now) {
            // HTTP clients print the error as it is, and rustls has no words for this variant.
            Err(error @ Error::InvalidCertificate(CertificateError::Other(_))) => Err(Error::General(explain(&error))),
            Err(error) => Err(error),
            Ok(_) => {
                check_host(certificate, self.host.as_ref().unwrap_or(called)).map(|()| ServerCertVerified::assertion())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crate::verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crate::verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crate::signature_schemes()
    }
}
