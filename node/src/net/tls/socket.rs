//! A socket with TLS.
//!
//! Contract: it reads and writes like a socket, and the first read or write shakes hands. Both halves of a connection share one session. A
//! task must always poll the half that is read: it also writes what [`TlsSocket::try_write`] has left, because the socket may take only a
//! part of an encrypted record.
//!
//! Before each read or write that a task polls, it asks the runtime whether the socket is ready, although trying would tell the same: so the
//! task pays for it from its turn, as with any other socket. Otherwise a client that never stops sending would keep the thread for itself.
//!
//! rustls does the cryptography and never waits; this file only moves its bytes. tokio-rustls does the same, but its connections can neither
//! move to the runtime of another thread nor write without a task.

use crate::net::port_log::PortLog;
use crate::net::socket::{DetachedSocket, Socket};
use crate::net::tls::AdminCaller;
use crate::net::tls::common_name::Subject;
use althing_api::{CertificateKind, ClientCertificate};
use parking_lot::{Mutex, MutexGuard};
use rustls::Connection as Session;
use socket2::SockRef;
use std::io::{self, BufRead, Read, Write};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::ReadBuf;
use tokio::time::Sleep;

/// Time for a handshake. It takes two round trips and milliseconds of work; a caller that never ends it would keep its connection's slot.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What the log says of a client that sends something else than TLS.
const PLAIN_TEXT: &str = "it does not speak TLS, and this port does: use https://, with a certificate if the port asks for one (docs/operate/tls.md)";

/// How far a session is.
#[derive(Debug)]
enum Phase {
    /// It shakes hands, until the timer ends. The timer begins with the first read or write.
    Greeting(Option<Pin<Box<Sleep>>>),
    /// Data comes and goes.
    Open,
    /// The handshake has failed.
    Refused,
}

/// What both halves of a connection share.
#[derive(Debug)]
struct Shared {
    session: Session,
    phase: Phase,
    /// The task that reads, if it waits.
    reader: Option<Waker>,
    admin_caller: Option<AdminCaller>,
}

/// A connection with TLS, in the runtime that serves it.
#[derive(Debug)]
pub(crate) struct TlsSocket {
    socket: Socket,
    shared: Mutex<Shared>,
    certificate: ClientCertificate,
    /// The port that has accepted it; `None` if this member has opened it.
    port: Option<Arc<PortLog>>,
}

/// The same on its way to another runtime.
#[derive(Debug)]
pub(crate) struct DetachedTls {
    socket: DetachedSocket,
    shared: Shared,
    certificate: ClientCertificate,
    port: Option<Arc<PortLog>>,
}

/// The socket as rustls uses it: without waiting.
struct Raw<'a>(&'a Socket);

impl Read for Raw<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Raw<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Shared {
    /// Writes what is encrypted; says whether the socket has taken all of it.
    fn send(&mut self, socket: &Socket) -> io::Result<bool> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut Raw(socket)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }
}

impl TlsSocket {
    /// A socket on which nothing was said yet.
    pub(super) fn new(socket: Socket, session: Session, port: Option<Arc<PortLog>>) -> Self {
        let shared = Shared {
            session,
            phase: Phase::Greeting(None),
            reader: None,
            admin_caller: None,
        };
        Self {
            socket,
            shared: Mutex::new(shared),
            certificate: ClientCertificate::default(),
            port,
        }
    }

    /// The same, for a client whose certificate is to be kept here.
    pub(super) fn with_certificate(self, certificate: ClientCertificate) -> Self {
        Self { certificate, ..self }
    }

    /// The same, for a caller that may be a member.
    pub(super) fn with_admin_caller(self, caller: Option<AdminCaller>) -> Self {
        self.shared().admin_caller = caller;
        self
    }

    pub(crate) fn admin_caller(&self) -> Option<AdminCaller> {
        self.shared().admin_caller.clone()
    }

    /// The socket below, for its options.
    pub(crate) fn socket(&self) -> &Socket {
        &self.socket
    }

    /// What the other end shows of itself. Known after the handshake.
    pub(crate) fn certificate(&self) -> ClientCertificate {
        self.certificate.clone()
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    /// Takes it off the event queue of its runtime.
    ///
    /// # Errors
    /// If the event queue refuses.
    pub(crate) fn detach(self) -> io::Result<DetachedTls> {
        let mut shared = self.shared.into_inner();
        shared.reader = None;
        if let Phase::Greeting(timer) = &mut shared.phase {
            // A timer belongs to its runtime too.
            *timer = None;
        }
        Ok(DetachedTls {
            socket: self.socket.detach()?,
            shared,
            certificate: self.certificate,
            port: self.port,
        })
    }

    /// Shakes hands, if that is still to be done.
    fn poll_open(&self, shared: &mut Shared, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let timer = match &mut shared.phase {
            Phase::Open => return Poll::Ready(Ok(())),
            Phase::Refused => return Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
            Phase::Greeting(timer) => timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(HANDSHAKE_TIMEOUT))),
        };
        let greeted = if timer.as_mut().poll(context).is_ready() {
            let reason = format!("the TLS handshake takes longer than {HANDSHAKE_TIMEOUT:?}");
            Err(io::Error::new(io::ErrorKind::TimedOut, reason))
        } else {
            ready!(self.poll_greet(shared, context))
        };
        match &greeted {
            Ok(()) => {
                shared.phase = Phase::Open;
                if let Some([certificate, intermediates @ ..]) = shared.session.peer_certificates() {
                    if let Some(caller) = &shared.admin_caller {
                        caller.has_shown(certificate, intermediates);
                        if caller.is_member() {
                            self.certificate.classify(CertificateKind::Member);
                        }
                    }
                    // One whose name cannot be read has not come this far.
                    let subject = Subject::of(certificate).unwrap_or_default();
                    self.certificate
                        .verified(subject.common_name.as_deref(), subject.tenant_uid);
                }
            }
            Err(error) => {
                shared.phase = Phase::Refused;
                self.tell(error);
            }
        }
        Poll::Ready(greeted)
    }

    fn poll_greet(&self, shared: &mut Shared, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while shared.session.is_handshaking() {
            // First what the other end waits for.
            ready!(self.poll_send(shared, context))?;
            if ready!(self.poll_receive(shared, context))? == 0 {
                let reason = "the other end closed the connection during the TLS handshake; does it speak TLS?";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason)));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Tells the log why a caller cannot connect, unless it only tried whether the port is open.
    fn tell(&self, error: &io::Error) {
        let Some(port) = &self.port else { return };
        let hung_up = [
            io::ErrorKind::UnexpectedEof,
            io::ErrorKind::ConnectionReset,
            io::ErrorKind::BrokenPipe,
        ];
        if hung_up.contains(&error.kind()) {
            return;
        }
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        if let Some(cause @ rustls::Error::InvalidCertificate(_)) = cause {
            port.refused_certificate(&self.socket, &althing_tls::explain(cause));
        }
        if matches!(cause, Some(rustls::Error::InvalidMessage(_))) {
            port.refused(&self.socket, PLAIN_TEXT);
        } else {
            port.refused(
                &self.socket,
                &cause.map_or_else(|| error.to_string(), althing_tls::explain),
            );
        }
    }

    /// Writes what is encrypted; ready when the socket has taken all of it.
    fn poll_send(&self, shared: &mut Shared, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while shared.session.wants_write() {
            ready!(self.socket.poll_write_ready(context))?;
            shared.send(&self.socket)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once, and decrypts; says how many bytes the socket had. None: the other end sends nothing more.
    fn poll_receive(&self, shared: &mut Shared, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_read_ready(context))?;
            match shared.session.read_tls(&mut Raw(&self.socket)) {
                Ok(bytes) => {
                    if let Err(error) = shared.session.process_new_packets() {
                        // The other end hears why, if its connection takes that at once.
                        let _ = shared.send(&self.socket);
                        return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, error)));
                    }
                    return Poll::Ready(Ok(bytes));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// As `AsyncRead`.
    pub(crate) fn poll_read(&self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.shared();
        ready!(self.poll_open(&mut shared, context))?;
        loop {
            // What a direct write has left. Its writer hears if that fails; what has come in can be read all the same.
            let _ = self.poll_send(&mut shared, context);
            let mut reader = shared.session.reader();
            let copied = reader.fill_buf().map(|decrypted| {
                let bytes = decrypted.len().min(buffer.remaining());
                buffer.put_slice(&decrypted[..bytes]);
                bytes
            });
            match copied {
                Ok(bytes) => {
                    reader.consume(bytes);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
            match self.poll_receive(&mut shared, context) {
                Poll::Ready(received) => {
                    received?;
                }
                Poll::Pending => {
                    shared.reader = Some(context.waker().clone());
                    return Poll::Pending;
                }
            }
        }
    }

    /// As `AsyncWrite`. What it takes is on its way once it was flushed.
    pub(crate) fn poll_write(&self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut shared = self.shared();
        ready!(self.poll_open(&mut shared, context))?;
        loop {
            let taken = shared.session.writer().write(bytes)?;
            let sent = self.poll_send(&mut shared, context)?;
            if taken > 0 || bytes.is_empty() {
                return Poll::Ready(Ok(taken));
            }
            // The session's buffer was full.
            ready!(sent);
        }
    }

    /// As `AsyncWrite`.
    pub(crate) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.shared();
        ready!(self.poll_open(&mut shared, context))?;
        self.poll_send(&mut shared, context)
    }

    /// As `AsyncWrite`.
    pub(crate) fn poll_shutdown(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.shared();
        // Once is enough, which rustls knows.
        shared.session.send_close_notify();
        ready!(self.poll_send(&mut shared, context))?;
        Poll::Ready(self.hang_up())
    }

    fn hang_up(&self) -> io::Result<()> {
        match SockRef::from(&self.socket).shutdown(Shutdown::Write) {
            // The other end was quicker.
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            ended => ended,
        }
    }

    /// Says that nothing more comes, as far as that goes without waiting.
    pub(crate) fn close(&self) {
        let mut shared = self.shared();
        shared.session.send_close_notify();
        // The connection may have ended before.
        let _ = shared.send(&self.socket);
        let _ = self.hang_up();
    }

    /// Writes as much as goes without waiting, and says how much it has taken.
    ///
    /// # Errors
    /// If the socket is full (`WouldBlock`) or the connection has ended.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut shared = self.shared();
        if !shared.is_open() || !shared.send(&self.socket)? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let mut taken = 0;
        while taken < bytes.len() {
            taken += shared.session.writer().write(&bytes[taken..])?;
            if !shared.send(&self.socket)? {
                // The rest of what was encrypted is the reader's to write.
                if let Some(reader) = shared.reader.take() {
                    reader.wake();
                }
                break;
            }
        }
        Ok(taken)
    }

    /// Writes all of it, as fast as the other end takes it.
    ///
    /// # Errors
    /// If the connection ends.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !self.take(&mut bytes)? {
            self.socket.writable().await?;
        }
        Ok(())
    }

    /// Encrypts and writes for as long as the socket takes it; says whether all is written.
    fn take(&self, bytes: &mut &[u8]) -> io::Result<bool> {
        let mut shared = self.shared();
        if !shared.is_open() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        while shared.send(&self.socket)? {
            if bytes.is_empty() {
                return Ok(true);
            }
            let taken = shared.session.writer().write(bytes)?;
            *bytes = &bytes[taken..];
        }
        Ok(false)
    }
}

impl DetachedTls {
    /// Puts it on the event queue of the runtime that calls this.
    ///
    /// # Errors
    /// If the event queue refuses.
    pub(crate) fn attach(self) -> io::Result<TlsSocket> {
        Ok(TlsSocket {
            socket: self.socket.attach()?,
            shared: Mutex::new(self.shared),
            certificate: self.certificate,
            port: self.port,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::net::tls::testing::connected;
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;
    use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
    use tokio::task::coop::poll_proceed;

    /// More than a task may do in one turn.
    const STEPS: usize = 10_000;

    #[tokio::test]
    async fn a_task_whose_turn_is_over_reads_and_writes_nothing_more_until_others_had_theirs() {
        let (mut here, mut there) = connected().await;
        here.write_all(b"x").await.unwrap();
        here.flush().await.unwrap();
        poll_fn(|context| there.socket().poll_read_ready(context))
            .await
            .unwrap();
        let mut byte = [0; 1];
        poll_fn(|context| {
            let turn = (0..STEPS).find(|_| poll_proceed(context).map(|step| step.made_progress()).is_pending());
            assert!(turn.is_some(), "a turn has an end");
            let mut buffer = ReadBuf::new(&mut byte);
            assert!(Pin::new(&mut there).poll_read(context, &mut buffer).is_pending());
            // It is taken, and waits.
            assert!(Pin::new(&mut there).poll_write(context, b"y").is_ready());
            assert!(Pin::new(&mut there).poll_flush(context).is_pending());
            Poll::Ready(())
        })
        .await;
        there.read_exact(&mut byte).await.unwrap();
        assert_eq!(&byte, b"x");
        there.flush().await.unwrap();
        here.read_exact(&mut byte).await.unwrap();
        assert_eq!(&byte, b"y");
    }
}
