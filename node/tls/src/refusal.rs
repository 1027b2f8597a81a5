//! Why a certificate is refused, and what to reissue.

use rustls::{CertificateError, Error, OtherError};
use std::sync::Arc;

/// The variant decides which alert the other end gets.
#[allow(clippy::wildcard_enum_match_arm, reason = "webpki's enum is not exhaustive")]
pub(crate) fn refused(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        webpki::Error::BadDer => CertificateError::BadEncoding,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// The error's message, with the remedy if it is about a certificate.
#[must_use]
#[allow(clippy::wildcard_enum_match_arm, reason = "rustls' enum is not exhaustive")]
pub fn explain(error: &Error) -> String {
    let Error::InvalidCertificate(reason) = error else {
        return error.to_string();
    };
    let remedy = match reason {
        CertificateError::UnknownIssuer => "reissue it from a trusted CA, or append its intermediate certificates",
        CertificateError::Expired => "reissue it, or the CA that has expired",
        CertificateError::NotValidYet => "check the clocks of this machine and of the CA",
        CertificateError::Revoked => "reissue it with a new key",
        CertificateError::InvalidPurpose => {
            "reissue it, or the CA that restricts it, with extendedKeyUsage clientAuth for a client, serverAuth for a server, and both for a member"
        }
        CertificateError::BadSignature => {
            "reissue it from a trusted CA; RSA keys, also those of CAs, need 2048 to 8192 bits"
        }
        CertificateError::UnhandledCriticalExtension => {
            "reissue it, or its intermediate CA, without critical private extensions or policy constraints"
        }
        CertificateError::BadEncoding => "reissue it as X.509 version 3, with its names in UTF-8",
        CertificateError::ApplicationVerificationFailure => "reissue it with an allowed common name or host name",
        CertificateError::Other(OtherError(cause)) => {
            let cause = cause.downcast_ref().map_or_else(|| cause.to_string(), explain_chain);
            return format!("invalid certificate: {cause}");
        }
        _ => return error.to_string(),
    };
    format!("invalid certificate: {reason}: {remedy}")
}

#[allow(clippy::wildcard_enum_match_arm, reason = "webpki's enum is not exhaustive")]
fn explain_chain(error: &webpki::Error) -> String {
    let text = match error {
        webpki::Error::EndEntityUsedAsCa => "its issuer may not sign: reissue the CA with CA:TRUE and keyCertSign",
        webpki::Error::PathLenConstraintViolated | webpki::Error::MaximumPathDepthExceeded => {
            "its chain has more intermediate CAs than a CA's pathlen allows, or more than six: reissue it nearer to the root"
        }
        webpki::Error::NameConstraintViolation => {
            "a CA's nameConstraints exclude it, or name URIs, mail addresses or directory names, which cannot be checked: reissue it with only permitted host names and addresses, or the CA without such constraints"
        }
        webpki::Error::UnsupportedSignatureAlgorithmContext(_) => {
            "its signature's algorithm is not supported: reissue it with SHA-256, SHA-384 or SHA-512; a PSS salt must be as long as the hash"
        }
        webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "its CA's key is not supported: reissue the CA with P-256, P-384, P-521, Ed25519 or RSA"
        }
        other => return format!("{other}: reissue it as RFC 5280 prescribes"),
    };
    text.to_owned()
}
