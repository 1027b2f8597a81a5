//! Makes a connection yield after it has read a little.
//!
//! HTTP/2 reads a whole flow-control window before the request's task runs and can refuse it. With a thousand connections, that is
//! more than a member's memory.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Two frames of HTTP/2.
const TURN_BYTES: usize = 32 << 10;

/// A socket that lets other tasks run after each [`TURN_BYTES`] that it reads without a pause.
pub(crate) struct YieldingSocket<S> {
    socket: S,
    read: usize,
    /// Bytes that the socket has taken.
    written: Arc<AtomicU64>,
}

impl<S> YieldingSocket<S> {
    pub(crate) fn new(socket: S, written: Arc<AtomicU64>) -> Self {
        Self {
            socket,
            read: 0,
            written,
        }
    }

    fn count(&self, bytes: usize) -> usize {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        bytes
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for YieldingSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (read, before) = (std::mem::take(&mut self.read), buffer.filled().len());
        if read >= TURN_BYTES {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let polled = Pin::new(&mut self.socket).poll_read(context, buffer);
        if polled.is_ready() {
            self.read = read + buffer.filled().len() - before;
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for YieldingSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket)
            .poll_write(context, bytes)
            .map_ok(|bytes| self.count(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket)
            .poll_write_vectored(context, parts)
            .map_ok(|bytes| self.count(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
