//! Reports each request to its observer once, also one that its client gives up: the future is dropped then.

use crate::observe::Observer;
use std::time::{Duration, Instant};
use tonic::{Code, Status};
use tracing::Span;

/// A read or write that is given up after so long has timed out, whatever deadline it has named. Locks and elections wait on purpose.
const KV_PATIENCE: Duration = Duration::from_secs(1);

pub(crate) struct RequestObservation<'a> {
    observer: &'a dyn Observer,
    method: &'static str,
    span: &'a Span,
    timeout: Option<Duration>,
    started: Instant,
    code: Option<Code>,
}

impl<'a> RequestObservation<'a> {
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the edge; the time goes to the observer and decides nothing"
    )]
    pub(crate) fn begin(
        observer: &'a dyn Observer,
        method: &'static str,
        span: &'a Span,
        timeout: &Result<Option<Duration>, Status>,
    ) -> Self {
        let timeout = timeout.as_ref().ok().copied().flatten();
        Self {
            observer,
            method,
            span,
            timeout,
            started: Instant::now(),
            code: None,
        }
    }

    pub(crate) fn end(mut self, code: Code) {
        self.code = Some(code);
    }
}

impl Drop for RequestObservation<'_> {
    fn drop(&mut self) {
        let took = self.started.elapsed();
        let code = self.code.unwrap_or_else(|| abandoned(self.method, self.timeout, took));
        self.span.in_scope(|| self.observer.observe(self.method, code, took));
    }
}

fn abandoned(method: &str, timeout: Option<Duration>, took: Duration) -> Code {
    // The client's timer began before the request came.
    let is_due = timeout.is_some_and(|timeout| took >= timeout / 4 * 3);
    if is_due || (took >= KV_PATIENCE && method.starts_with("etcdserverpb.KV/")) {
        Code::DeadlineExceeded
    } else {
        Code::Cancelled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_is_given_up_has_failed_if_it_was_late() {
        for (method, timeout, took, code) in [
            ("etcdserverpb.KV/Put", Some(100), 95, Code::DeadlineExceeded),
            ("etcdserverpb.KV/Put", Some(5_000), 95, Code::Cancelled),
            ("etcdserverpb.KV/Put", None, 2_000, Code::DeadlineExceeded),
            ("v3lockpb.Lock/Lock", None, 2_000, Code::Cancelled),
        ] {
            assert_eq!(
                abandoned(method, timeout.map(Duration::from_millis), Duration::from_millis(took)),
                code
            );
        }
    }
}
