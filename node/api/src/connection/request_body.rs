//! The bodies of clients' requests, which are read to their end also if the request is refused before.

use axum::body::Body as AnyBody;
use bytes::Bytes;
use futures::stream::{Stream, StreamExt};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// What a client may still send after its request was answered, in bytes and time. Over HTTP/1 it reads the answer only when
/// it has sent everything, and would lose it if the connection closed before.
const REST_BYTES_MAX: usize = 64 << 20;
const REST_WITHIN: Duration = Duration::from_secs(10);
/// Places for bodies that are read so, at about 2 KiB each. Further streams are reset.
static RESTS: Semaphore = Semaphore::const_new(8_192);

/// A request's body. If it is dropped before its end, a task reads the rest and keeps none of it. Otherwise HTTP/2 would reset
/// the stream while the client still sends, and after a thousand such streams `h2` ends the connection, with all other
/// requests on it (its `max_local_error_reset_streams`).
pub(crate) struct RequestBody(Option<Incoming>);

impl RequestBody {
    pub(crate) fn new(body: Incoming) -> Self {
        Self(Some(body))
    }

    /// Reads all of it, so that the client gets the answer that follows.
    pub(crate) async fn pass_over(self) {
        pass_over(AnyBody::new(self).into_data_stream()).await;
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(body) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(&mut *body).poll_frame(context));
        // A call's message mostly comes together with the end of its stream. Then the next poll need not look for more data
        // and for trailers, and the drop need not ask whether it has ended.
        if frame.is_none() || body.is_end_stream() {
            self.0 = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Some(body) = self.0.take()
            && !body.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
            && let Ok(place) = RESTS.try_acquire()
        {
            runtime.spawn(async move {
                pass_over(AnyBody::new(body).into_data_stream()).await;
                drop(place);
            });
        }
    }
}

/// Reads what a client sends and keeps none of it, as far as [`REST_BYTES_MAX`] and [`REST_WITHIN`] allow.
pub(crate) async fn pass_over<E>(mut data: impl Stream<Item = Result<Bytes, E>> + Unpin) {
    let rest = async {
        let mut bytes = 0;
        while let Some(Ok(data)) = data.next().await {
            bytes += data.len();
            if bytes > REST_BYTES_MAX {
                return;
            }
        }
    };
    // If it takes longer, the client may lose its answer.
    let _ = tokio::time::timeout(REST_WITHIN, rest).await;
}
