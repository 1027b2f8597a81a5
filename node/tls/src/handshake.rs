//! Signature algorithms, and the proof that the other end has its certificate's key.

use crate::curves::ECDSA;
use crate::normalize::NormalizedCertificate;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use std::sync::LazyLock;

/// Those of ring, followed by the slower ones that it lacks.
#[expect(deprecated, reason = "ring is the one provider; it has no post-quantum key exchange")]
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = crypto::ring::default_provider().signature_verification_algorithms;
    let (mut all, mut mapping) = (ring.all.to_vec(), ring.mapping.to_vec());
    for (scheme, algorithm) in &ECDSA {
        let algorithm: &dyn SignatureVerificationAlgorithm = algorithm;
        all.push(algorithm);
        match mapping.iter_mut().find(|(known, _)| known == scheme) {
            Some((_, known)) => *known = [*known, &[algorithm]].concat().leak(),
            None => mapping.push((*scheme, vec![algorithm].leak())),
        }
    }
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: mapping.leak(),
    }
});

/// What a verifier offers in a handshake.
#[must_use]
pub fn signature_schemes() -> Vec<SignatureScheme> {
    ALGORITHMS.supported_schemes()
}

/// As rustls' function, for all certificates that [`crate::CaBundle`] accepts.
///
/// # Errors
/// If the signature is not by the certificate's key.
pub fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let normalized = NormalizedCertificate::leaf(certificate);
    crypto::verify_tls12_signature(message, &normalized.der, signature, &ALGORITHMS)
}

/// As [`verify_tls12_signature`].
///
/// # Errors
/// The same.
pub fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let normalized = NormalizedCertificate::leaf(certificate);
    crypto::verify_tls13_signature(message, &normalized.der, signature, &ALGORITHMS)
}
