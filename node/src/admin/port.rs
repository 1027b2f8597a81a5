//! The admin port: few connections, and none that keeps others out.
//!
//! Kubernetes restarts members by what `/healthz` answers here. So when all places are taken, the connection that has been quiet for
//! the longest gives up its place.

use super::access::Caller;
use crate::net::accept::Acceptor;
use crate::net::connection_limits::SlotStream;
use crate::net::permits::{ConnectionPermits, Visit};
use axum::serve::Listener;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The port, with as many connections as the process can afford.
pub(super) struct Admins {
    acceptor: Acceptor,
    places: ConnectionPermits,
}

impl Admins {
    /// With so many places.
    pub(super) fn new(acceptor: Acceptor, places: usize) -> Self {
        Self {
            acceptor,
            places: ConnectionPermits::new(places),
        }
    }

    pub(super) fn into_acceptor(self) -> Acceptor {
        self.acceptor
    }
}

impl Listener for Admins {
    type Io = Visitor;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Visitor, SocketAddr) {
        let (socket, from) = self.acceptor.accept().await;
        let (place, visit) = self.places.take().await;
        let visitor = Visitor {
            caller: Caller {
                certificate: socket.certificate(),
                admin: socket.admin_caller(),
                address: from.ip(),
            },
            socket: Some(SlotStream::new(socket, place, Arc::default())),
            visit,
        };
        (visitor, from)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        let addr = self.acceptor.addr().network();
        addr.ok_or_else(|| io::ErrorKind::Unsupported.into())
    }
}

/// A connection that ends when its place is wanted.
pub(super) struct Visitor {
    /// `None` once it has ended.
    socket: Option<SlotStream>,
    visit: Visit,
    caller: Caller,
}

impl Visitor {
    pub(super) fn caller(&self) -> Caller {
        self.caller.clone()
    }

    fn socket(&mut self, context: &mut Context<'_>) -> Option<Pin<&mut SlotStream>> {
        if self.socket.is_some() && self.visit.poll_over(context).is_ready() {
            self.socket = None;
        }
        self.socket.as_mut().map(Pin::new)
    }

    fn wrote(&mut self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(1..)) = polled {
            self.visit.moves();
        }
        polled
    }
}

fn ended<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
}

impl AsyncRead for Visitor {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        // Nothing more comes, as if the other end had closed it.
        let Some(socket) = this.socket(context) else {
            return Poll::Ready(Ok(()));
        };
        let polled = socket.poll_read(context, buffer);
        if buffer.filled().len() > before {
            this.visit.moves();
        }
        polled
    }
}

impl AsyncWrite for Visitor {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let Some(socket) = this.socket(context) else {
            return ended();
        };
        let polled = socket.poll_write(context, bytes);
        this.wrote(polled)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let Some(socket) = this.socket(context) else {
            return ended();
        };
        let polled = socket.poll_write_vectored(context, pieces);
        this.wrote(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut().socket(context) {
            Some(socket) => socket.poll_flush(context),
            None => ended(),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut().socket(context) {
            Some(socket) => socket.poll_shutdown(context),
            // It is closed.
            None => Poll::Ready(Ok(())),
        }
    }
}
