//! What a store's error means, and what to do about it. Pure.

use super::cloud::{CA_BUNDLE, CHECKSUMS, causes};
use crate::BackupError;
use http::StatusCode;
use object_store::{Error, RetryError};

/// The last response. The errors of a listing have no kinds.
fn response(error: &Error) -> Option<&RetryError> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// Whether an object is missing from a bucket that exists.
pub(super) fn is_absent(error: &Error) -> bool {
    let body = response(error).and_then(RetryError::body).unwrap_or_default();
    let has_code = |code| body.contains(&format!("<Code>{code}</Code>"));
    matches!(error, Error::NotFound { .. }) && !has_code("NoSuchBucket") && !has_code("ContainerNotFound")
}

/// The store's error, with what to do if that is known.
pub(super) fn failed(object: &str, error: &Error) -> BackupError {
    let status = response(error).and_then(RetryError::status);
    let denied = matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
        || matches!(status, Some(StatusCode::FORBIDDEN | StatusCode::UNAUTHORIZED));
    let is_untrusted = causes(error).any(|cause| {
        matches!(
            cause.downcast_ref(),
            Some(rustls::Error::InvalidCertificate(
                rustls::CertificateError::UnknownIssuer
            ))
        )
    });
    // The library prints the policy's count of retries, which is no bound.
    let said = althing_admin::http::with_causes(error).replace(&format!(" max_retries: {},", usize::MAX), "");
    let next = if said.contains("InvalidObjectState") || said.contains("BlobArchived") {
        "; it is archived, so bring it back from the archive first"
    } else if !denied && said.contains("x-amz-checksum-sha256") {
        &format!("; if the server knows no checksums, set {CHECKSUMS}=when_required")
    } else if denied {
        "; check the credentials, and what they may do there"
    } else if is_untrusted {
        &format!("; name the server's CA in {CA_BUNDLE} for S3, or else in SSL_CERT_FILE")
    } else if matches!(error, Error::NotFound { .. }) || status == Some(StatusCode::NOT_FOUND) {
        "; check that the bucket or folder exists"
    } else {
        ""
    };
    BackupError::Storage {
        object: object.to_owned(),
        why: format!("{said}{next}"),
    }
}
