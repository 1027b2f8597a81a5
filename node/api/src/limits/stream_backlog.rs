//! Counts what a client has sent on a stream, and its service has not read yet.
//!
//! A service reads no requests while its responses cannot be sent. They would gather in the buffers of HTTP/2, which nothing counts. So a
//! task takes them out, and ends the stream when its keyspace has no room for them.

use crate::connection::serve::STREAM_WINDOW;
use crate::keyspace::ResponseMemory;
use crate::limits::request_memory::RequestReservation;
use crate::limits::unsent::guarded;
use axum::body::Body;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tonic::Status;

/// What needs no room: some hundred renewals, which must pass also at a limit.
const UNCOUNTED_BYTES: usize = 8 << 10;
/// From here on flow control holds the client back, and its whole window counts.
const BACKLOG_BYTES_MAX: usize = STREAM_WINDOW as usize;

#[derive(Default)]
struct BacklogState {
    unread: Option<(Vec<u8>, RequestReservation)>,
    end: Option<Result<(), Status>>,
    reader: Option<Waker>,
}

#[derive(Default)]
struct StreamBacklog {
    state: Mutex<BacklogState>,
    taken: Notify,
}

impl StreamBacklog {
    fn state(&self) -> MutexGuard<'_, BacklogState> {
        self.state.lock()
    }

    fn add(&self, data: &[u8], memory: &Arc<dyn ResponseMemory>) -> Result<(), Status> {
        let mut state = self.state();
        let (mut unread, mut room) = state
            .unread
            .take()
            .unwrap_or_else(|| (Vec::new(), RequestReservation::of_stream(Some(memory))));
        unread.extend_from_slice(data);
        let window = if unread.len() >= BACKLOG_BYTES_MAX {
            STREAM_WINDOW as usize
        } else {
            0
        };
        room.grow((unread.capacity() + window).saturating_sub(UNCOUNTED_BYTES))?;
        state.unread = Some((unread, room));
        state.reader.take().into_iter().for_each(Waker::wake);
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.state()
            .unread
            .as_ref()
            .is_some_and(|(unread, _)| unread.len() >= BACKLOG_BYTES_MAX)
    }

    async fn fill(&self, body: Body, memory: Arc<dyn ResponseMemory>) -> Result<(), Status> {
        let mut frames = body.into_data_stream();
        while let Some(data) = frames.next().await {
            self.add(&data.map_err(|error| Status::from_error(error.into_inner()))?, &memory)?;
            while self.is_full() {
                self.taken.notified().await;
            }
        }
        Ok(())
    }
}

struct BacklogReader(Arc<StreamBacklog>, AbortHandle);

impl Drop for BacklogReader {
    fn drop(&mut self) {
        self.1.abort();
    }
}

impl Stream for BacklogReader {
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.0.state();
        if let Some((unread, room)) = state.unread.take() {
            self.0.taken.notify_one();
            return Poll::Ready(Some(Ok(guarded(unread.into(), room))));
        }
        if let Some(end) = &mut state.end {
            return Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err));
        }
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

/// The same bytes.
pub(crate) fn counted(body: Body, memory: &Arc<dyn ResponseMemory>) -> Body {
    let backlog = Arc::<StreamBacklog>::default();
    let (filled, memory) = (Arc::clone(&backlog), Arc::clone(memory));
    let task = tokio::spawn(async move {
        let end = filled.fill(body, memory).await;
        let mut state = filled.state();
        state.end = Some(end);
        state.reader.take().into_iter().for_each(Waker::wake);
    });
    Body::from_stream(BacklogReader(backlog, task.abort_handle()))
}
