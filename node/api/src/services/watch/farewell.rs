//! The planned end of a stream. Its client resumes each watch after the last revision that it has heard of. For a quiet watch
//! that may be compacted, and kube-apiserver would list again. So watches that want progress notifications get a last one.

use althing_kv::watch::{WatchId, WatchUpdate};
use futures::future::{BoxFuture, FutureExt};
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::Status;

/// Longest wait for the notifications. A watch gets none that is far behind, or has just had an event.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct Farewell {
    /// The connection's closing, and then the end of [`PATIENCE`].
    pub(super) due: BoxFuture<'static, Status>,
    /// Once it has begun: the stream's status, and the watches that have yet to be notified.
    awaited: Option<(Status, BTreeSet<WatchId>)>,
}

impl Farewell {
    pub(super) fn at(closing: BoxFuture<'static, Status>) -> Self {
        Self {
            due: closing,
            awaited: None,
        }
    }

    /// To be called with the outcome of `due`.
    pub(super) fn advance(&mut self, status: Status, notify: impl FnOnce() -> Vec<WatchId>) {
        let awaited = if self.awaited.is_none() { notify() } else { Vec::new() };
        self.awaited = Some((status.clone(), awaited.into_iter().collect()));
        self.due = tokio::time::sleep(PATIENCE).map(|()| status).boxed();
    }

    pub(super) fn note(&mut self, update: &WatchUpdate) {
        if let Some((_, awaited)) = &mut self.awaited
            && let WatchUpdate::Progress { id: Some(id), .. } | WatchUpdate::Ended { id, .. } = update
        {
            awaited.remove(id);
        }
    }

    /// The stream's status, when nothing is left to wait for.
    pub(super) fn end(&self) -> Option<Status> {
        let (status, awaited) = self.awaited.as_ref()?;
        awaited.is_empty().then(|| status.clone())
    }
}
