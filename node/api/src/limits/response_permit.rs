//! Keeps the place of a call until its response is written. HTTP/2 holds a stream for as long as its client does not read, and the
//! budget of responses counts only large frames.

use crate::keyspace::MemoryHold;
use crate::limits::unsent::guarded;
use bytes::Bytes;
use futures::task::AtomicWaker;
use http::{HeaderMap, HeaderValue, header};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

/// Unsent frames of a response. The place of a stream has room for as many small ones.
const FRAMES_MAX: usize = 3;

struct PermitState {
    _hold: MemoryHold,
    frames: AtomicUsize,
    /// The task that waits to send the next frame.
    sender: AtomicWaker,
}

/// An extension of a response. Its hold ends when the response and all of its frames are gone.
#[derive(Clone)]
pub(crate) struct ResponsePermit(Arc<PermitState>);

struct UnsentFrame(Arc<PermitState>);

impl Drop for UnsentFrame {
    fn drop(&mut self) {
        if self.0.frames.fetch_sub(1, Ordering::AcqRel) >= FRAMES_MAX {
            self.0.sender.wake();
        }
    }
}

impl ResponsePermit {
    pub(crate) fn new(hold: MemoryHold) -> Self {
        Self(Arc::new(PermitState {
            _hold: hold,
            frames: AtomicUsize::new(0),
            sender: AtomicWaker::new(),
        }))
    }

    /// Ready when another frame may follow.
    pub(crate) fn poll_room(&self, context: &Context<'_>) -> Poll<()> {
        let has_room = || self.0.frames.load(Ordering::Acquire) < FRAMES_MAX;
        if !has_room() {
            self.0.sender.register(context.waker());
        }
        if has_room() { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(crate) fn attach(&self, frame: Bytes) -> Bytes {
        self.0.frames.fetch_add(1, Ordering::AcqRel);
        guarded(frame, UnsentFrame(Arc::clone(&self.0)))
    }

    /// For a response without a body.
    pub(crate) fn attach_to_headers(&self, headers: &mut HeaderMap) {
        if let Some(value) = headers.get_mut(header::CONTENT_TYPE)
            && let Ok(attached) = HeaderValue::from_maybe_shared(self.attach(Bytes::copy_from_slice(value.as_bytes())))
        {
            *value = attached;
            // Or the table of HPACK would keep it.
            value.set_sensitive(true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::future::poll_fn;

    #[tokio::test]
    async fn a_response_waits_for_its_unsent_frames_and_they_keep_its_place() {
        let hold = Arc::new(());
        let place = ResponsePermit::new(Box::new(Arc::clone(&hold)));
        let mut frames = Vec::from_iter((0..FRAMES_MAX).map(|_| place.attach(Bytes::from_static(b"event"))));
        let mut room = tokio::spawn(poll_fn(move |context| place.poll_room(context)));
        tokio::task::yield_now().await;
        assert!((&mut room).now_or_never().is_none());
        frames.pop();
        room.await.unwrap();
        assert_eq!(Arc::strong_count(&hold), 2);
        drop(frames);
        assert_eq!(Arc::strong_count(&hold), 1);
    }
}
