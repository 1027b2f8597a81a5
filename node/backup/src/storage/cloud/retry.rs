//! Which faults of a bucket are outlasted, and for how long.
//!
//! `object_store` repeats a request after 408, 429 and 5xx, and never after another status. [`FaultKind`] sorts the faults
//! that have no status.

use http_body_util::LengthLimitError;
use object_store::{BackoffConfig, RetryConfig};
use std::error::Error;
use std::io;
use std::time::Duration;

/// With `object_store`'s jitter, the pauses shrink at a factor below e.
const PAUSE_FACTOR: f64 = 4.0;

/// Bounds the attempts of a request by time, whatever their number.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct RetryPolicy {
    /// No attempt begins later.
    pub(in crate::storage) time: Duration,
    /// The same for connecting to a server that has never responded, whose address is more likely wrong than away.
    pub(super) first_contact_time: Duration,
    pub(super) pause_min: Duration,
    pub(super) pause_max: Duration,
}

impl RetryPolicy {
    /// A request is signed once, and temporary credentials may have only five minutes left.
    pub(in crate::storage) const DEFAULT: Self = Self {
        time: Duration::from_secs(4 * 60),
        first_contact_time: Duration::from_secs(10),
        pause_min: Duration::from_millis(100),
        pause_max: Duration::from_secs(5),
    };

    pub(super) fn config(self) -> RetryConfig {
        RetryConfig {
            backoff: BackoffConfig {
                init_backoff: self.pause_min,
                max_backoff: self.pause_max,
                base: PAUSE_FACTOR,
            },
            max_retries: usize::MAX,
            retry_timeout: self.time,
        }
    }
}

/// Why a request got no whole response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FaultKind {
    /// Another attempt would end the same: a refused certificate, URL, redirect or size.
    Lasting,
    /// There was no connection.
    Unreachable,
    /// A reset or a timeout.
    Interrupted,
}

impl FaultKind {
    pub(super) fn of(error: &(dyn Error + 'static)) -> Self {
        let mut kind = Self::Interrupted;
        for cause in causes(error) {
            let request = cause.downcast_ref::<reqwest::Error>();
            if request.is_some_and(|error| error.is_builder() || error.is_redirect())
                || cause.is::<LengthLimitError>()
                || matches!(
                    cause.downcast_ref(),
                    Some(rustls::Error::InvalidCertificate(_) | rustls::Error::General(_))
                )
            {
                return Self::Lasting;
            }
            if request.is_some_and(reqwest::Error::is_connect) {
                kind = Self::Unreachable;
            }
        }
        kind
    }
}

/// An error and its causes. The `source` of an `io::Error` skips the error that it wraps.
pub(in crate::storage) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source(),
    })
}
