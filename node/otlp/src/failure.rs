//! What a collector's response means: whether to send again, and when. Pure.

use althing_admin::http::with_causes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};
use std::error::Error;
use std::time::{Duration, SystemTime};
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// The codes after which the specification allows another attempt.
const TRANSIENT_CODES: [Code; 6] = [
    Code::Cancelled,
    Code::DeadlineExceeded,
    Code::Aborted,
    Code::OutOfRange,
    Code::Unavailable,
    Code::DataLoss,
];

#[derive(Debug)]
pub(crate) struct ExportFailure {
    pub(crate) cause: String,
    /// Whether the same request may succeed later.
    pub(crate) is_transient: bool,
    /// For how long the collector wants no request.
    pub(crate) retry_after: Duration,
}

impl ExportFailure {
    pub(crate) fn lasting(cause: String) -> Self {
        Self {
            cause,
            is_transient: false,
            retry_after: Duration::ZERO,
        }
    }

    pub(crate) fn transient(cause: String) -> Self {
        Self {
            is_transient: true,
            ..Self::lasting(cause)
        }
    }

    pub(crate) fn of_grpc(status: &Status) -> Self {
        if let Some(source) = status.source() {
            return Self::transient(with_causes(source));
        }
        let (code, retry) = (status.code(), status.get_details_retry_info());
        Self {
            // Without its message, which may quote a token.
            cause: format!("the collector responds {code:?}"),
            is_transient: TRANSIENT_CODES.contains(&code) || (code == Code::ResourceExhausted && retry.is_some()),
            retry_after: retry.and_then(|retry| retry.retry_delay).unwrap_or_default(),
        }
    }

    /// `None` for a success.
    pub(crate) fn of_http(status: StatusCode, headers: &HeaderMap, now: SystemTime) -> Option<Self> {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        if status.is_success() {
            let cause = "the response is a web page: check the endpoint, and any login in front of it";
            let is_page = header(CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/html"));
            return is_page.then(|| Self::lasting(cause.to_owned()));
        }
        // Without the new address, which may have a token.
        let advice = if status.is_redirection() {
            ": set the endpoint to the address that it redirects to"
        } else {
            ""
        };
        let delay = |text: &str| match text.parse() {
            Ok(seconds) => Some(Duration::from_secs(seconds)),
            Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok(),
        };
        Some(Self {
            cause: format!("the collector responds {status}{advice}"),
            is_transient: matches!(status.as_u16(), 429 | 502..=504),
            retry_after: header(RETRY_AFTER).and_then(delay).unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, seconds) in [
            ("7", 7),
            ("Thu, 01 Jan 1970 00:01:30 GMT", 30),
            ("Thu, 01 Jan 1970 00:00:30 GMT", 0),
            ("-1", 0),
            ("soon", 0),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
            let failure = ExportFailure::of_http(StatusCode::TOO_MANY_REQUESTS, &headers, now).unwrap();
            assert_eq!(failure.retry_after, Duration::from_secs(seconds), "{value}");
        }
    }

    #[test]
    fn an_exhausted_collector_is_asked_again_only_if_it_says_when() {
        let details = tonic_types::ErrorDetails::with_retry_info(Some(Duration::from_secs(3)));
        let failure = ExportFailure::of_grpc(&Status::with_error_details(Code::ResourceExhausted, "", details));
        assert!(failure.is_transient && failure.retry_after == Duration::from_secs(3));
        assert!(!ExportFailure::of_grpc(&Status::resource_exhausted("")).is_transient);
    }
}
