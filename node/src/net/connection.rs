//! A connection, whatever it runs over: a socket alone, or TLS over it.
//!
//! Contract: `net/accept.rs` and `net/connect.rs` make connections, and nothing outside of this folder names a socket. The settings decide
//! which kind a connection is. TLS shakes hands with the first read, write or flush, not while a connection is accepted or connected: one slow
//! client would hold up all others. So the owner of the connection chooses the thread that shakes hands.

use crate::net::port_log::PortLog;
use crate::net::socket::{DetachedSocket, Socket};
use crate::net::tls::AdminCaller;
use crate::net::tls::socket::{DetachedTls, TlsSocket};
use althing_api::ClientCertificate;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{tcp, unix};

/// An open connection, served by the runtime that it was accepted, connected or attached in.
#[derive(Debug)]
pub(crate) enum Connection {
    /// Plain text. Until something was read, it has the log of its port, which is told if a client speaks TLS.
    Plain(Socket, Option<Arc<PortLog>>),
    /// TLS.
    Tls(Box<TlsSocket>),
}

/// A connection on its way to another thread's runtime.
#[derive(Debug)]
pub(crate) enum DetachedConnection {
    /// Plain text.
    Plain(DetachedSocket, Option<Arc<PortLog>>),
    /// TLS.
    Tls(Box<DetachedTls>),
}

/// The half of a connection that is read.
#[derive(Debug)]
pub(crate) enum ReadHalf {
    /// Plain text over the network.
    Tcp(tcp::OwnedReadHalf),
    /// Plain text on this machine.
    Unix(unix::OwnedReadHalf),
    /// TLS.
    Tls(Arc<TlsSocket>),
}

/// The half of a connection that is written. Its drop tells the other end that nothing more comes.
#[derive(Debug)]
pub(crate) enum WriteHalf {
    /// Plain text over the network.
    Tcp(tcp::OwnedWriteHalf),
    /// Plain text on this machine.
    Unix(unix::OwnedWriteHalf),
    /// TLS.
    Tls(TlsWriteHalf),
}

/// See [`WriteHalf`].
#[derive(Debug)]
pub(crate) struct TlsWriteHalf(Arc<TlsSocket>);

impl Drop for TlsWriteHalf {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// As [`ReadHalf`], for the task that has the connection.
#[derive(Debug)]
enum BorrowedReadHalf<'a> {
    Tcp(tcp::ReadHalf<'a>),
    Unix(unix::ReadHalf<'a>),
    Tls(&'a TlsSocket),
}

/// As [`WriteHalf`], for the task that has the connection.
#[derive(Debug)]
enum BorrowedWriteHalf<'a> {
    Tcp(tcp::WriteHalf<'a>),
    Unix(unix::WriteHalf<'a>),
    Tls(&'a TlsSocket),
}

impl Connection {
    /// Plain text that no port has accepted.
    #[cfg(test)]
    pub(crate) fn plain(socket: tokio::net::TcpStream) -> Self {
        Self::Plain(Socket::Tcp(socket), None)
    }

    /// The socket below, for its options.
    pub(super) fn socket(&self) -> &Socket {
        match self {
            Self::Plain(socket, _) => socket,
            Self::Tls(tls) => tls.socket(),
        }
    }

    /// What the other end shows of itself; `None` without TLS.
    pub(crate) fn certificate(&self) -> Option<ClientCertificate> {
        match self {
            Self::Plain(..) => None,
            Self::Tls(tls) => Some(tls.certificate()),
        }
    }

    /// Who calls; `None` but at an admin port with TLS.
    pub(crate) fn admin_caller(&self) -> Option<AdminCaller> {
        match self {
            Self::Plain(..) => None,
            Self::Tls(tls) => tls.admin_caller(),
        }
    }

    /// Takes it off the event queue of its runtime, which then has no part in it any more.
    ///
    /// # Errors
    /// If the event queue refuses.
    pub(crate) fn detach(self) -> io::Result<DetachedConnection> {
        Ok(match self {
            Self::Plain(socket, port) => DetachedConnection::Plain(socket.detach()?, port),
            Self::Tls(tls) => DetachedConnection::Tls(Box::new(tls.detach()?)),
        })
    }

    /// Both halves, for as long as they are used by one task. What is written must be flushed.
    pub(crate) fn split(&mut self) -> (impl AsyncRead + Unpin, impl AsyncWrite + Unpin) {
        match self {
            Self::Plain(Socket::Tcp(socket), _) => {
                let (reader, writer) = socket.split();
                (BorrowedReadHalf::Tcp(reader), BorrowedWriteHalf::Tcp(writer))
            }
            Self::Plain(Socket::Unix(socket), _) => {
                let (reader, writer) = socket.split();
                (BorrowedReadHalf::Unix(reader), BorrowedWriteHalf::Unix(writer))
            }
            Self::Tls(tls) => (BorrowedReadHalf::Tls(tls), BorrowedWriteHalf::Tls(tls)),
        }
    }

    /// Both halves, for two owners.
    pub(crate) fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Plain(Socket::Tcp(socket), _) => {
                let (reader, writer) = socket.into_split();
                (ReadHalf::Tcp(reader), WriteHalf::Tcp(writer))
            }
            Self::Plain(Socket::Unix(socket), _) => {
                let (reader, writer) = socket.into_split();
                (ReadHalf::Unix(reader), WriteHalf::Unix(writer))
            }
            Self::Tls(tls) => {
                let tls: Arc<TlsSocket> = Arc::from(tls);
                (ReadHalf::Tls(Arc::clone(&tls)), WriteHalf::Tls(TlsWriteHalf(tls)))
            }
        }
    }
}

impl DetachedConnection {
    /// Puts it on the event queue of the runtime that calls this.
    ///
    /// # Errors
    /// If the event queue refuses.
    pub(crate) fn attach(self) -> io::Result<Connection> {
        Ok(match self {
            Self::Plain(socket, port) => Connection::Plain(socket.attach()?, port),
            Self::Tls(tls) => Connection::Tls(Box::new(tls.attach()?)),
        })
    }
}

impl WriteHalf {
    /// Writes as much as goes without waiting, and says how much that was. To be called by one thread at a time.
    ///
    /// What it takes is on its way, and needs no further call. With TLS the socket may take only a part of an encrypted record: the read half,
    /// which a task always polls, then writes the rest, and until it has, this takes nothing (`WouldBlock`).
    ///
    /// # Errors
    /// If the socket is full (`WouldBlock`) or the connection has ended.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(socket) => socket.try_write(bytes),
            Self::Unix(socket) => socket.try_write(bytes),
            Self::Tls(TlsWriteHalf(tls)) => tls.try_write(bytes),
        }
    }

    /// Writes all of it, as fast as the other end takes it.
    ///
    /// # Errors
    /// If the connection ends.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self {
                Self::Tcp(socket) => socket.writable().await?,
                Self::Unix(socket) => socket.writable().await?,
                Self::Tls(TlsWriteHalf(tls)) => return tls.write_all(bytes).await,
            }
            match self.try_write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(taken) => bytes = &bytes[taken..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Unix(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Tls(tls) => tls.poll_read(context, buffer),
        }
    }
}

impl AsyncRead for BorrowedReadHalf<'_> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Unix(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Tls(tls) => tls.poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for BorrowedWriteHalf<'_> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Unix(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Tls(tls) => tls.poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_flush(context),
            Self::Unix(socket) => Pin::new(socket).poll_flush(context),
            Self::Tls(tls) => tls.poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Unix(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Tls(tls) => tls.poll_shutdown(context),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket, port) => {
                let before = buffer.filled().len();
                ready!(Pin::new(&mut *socket).poll_read(context, buffer))?;
                let read = &buffer.filled()[before..];
                if let Some(port) = port.take_if(|_| !read.is_empty()) {
                    port.heard(socket, read);
                }
                Poll::Ready(Ok(()))
            }
            Self::Tls(tls) => tls.poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket, _) => Pin::new(socket).poll_write(context, bytes),
            Self::Tls(tls) => tls.poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket, _) => Pin::new(socket).poll_write_vectored(context, pieces),
            Self::Tls(tls) => {
                let piece = pieces.iter().find(|piece| !piece.is_empty());
                tls.poll_write(context, piece.map_or(&[][..], |piece| &**piece))
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(socket, _) => socket.is_write_vectored(),
            Self::Tls(_) => false,
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket, _) => Pin::new(socket).poll_flush(context),
            Self::Tls(tls) => tls.poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket, _) => Pin::new(socket).poll_shutdown(context),
            Self::Tls(tls) => tls.poll_shutdown(context),
        }
    }
}
