//! The write side of a connection. It merges small writes into one.
//!
//! h2 copies a message of more than a quarter KiB into its buffer only if the socket does not support vectored writes.
//! Otherwise it sends the message separately, after the frames before it: one system call, one packet and one wake-up
//! of the client per answer, which cost many times more than the copy. This socket reports no support for vectored
//! writes, so h2 copies messages up to one KiB. What h2 still writes in pieces is merged here until h2 flushes, which
//! it does whenever it has nothing more to write.
//!
//! An answer to a ping is delayed until the connection has other data to send, but at most [`PONG_DELAY`]. gRPC clients
//! for Go send a ping with every request to measure the round trip. An answer of its own would take a system call and
//! wake the client for nothing. If the client runs on the machine of the members, it would then take a processor from
//! those that its request waits for.

use hyper::rt::{Read, ReadBufCursor, Write};
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

/// Most bytes held back: h2's largest frame with its header.
const HELD_BYTES_MAX: usize = (16 << 10) + 64;

/// A larger buffer is released after each flush: most connections are idle.
const IDLE_BYTES_MAX: usize = 1 << 10;

/// Writes of at least this size are not copied: they go to the socket at once, together with what is held. From here on
/// the copy costs more than the system call that a later merge might save.
const UNCOPIED_BYTES_MIN: usize = 8 << 10;

/// Longest delay of an answer to a ping: most requests are answered sooner, and clients wait at least a second before
/// they take a connection for dead.
const PONG_DELAY: Duration = Duration::from_millis(10);

/// Delayed answers to pings, of all connections of a server. One timer serves them all: under load there are thousands
/// of pings while it runs.
#[derive(Clone, Default)]
pub(crate) struct DelayedPongs(Arc<Mutex<Delayed>>);

#[derive(Default)]
struct Delayed {
    /// The tasks of the connections. A timer runs while there are any.
    connections: Vec<Waker>,
    /// Number of times that the timer has ended.
    rounds: u64,
}

impl DelayedPongs {
    fn lock(&self) -> MutexGuard<'_, Delayed> {
        self.0.lock()
    }

    /// Whether the answers that a connection has delayed since the round `since` are delayed further. If so, its task
    /// is woken when the timer ends.
    fn delay(&self, since: &mut Option<u64>, context: &Context<'_>) -> bool {
        let mut delayed = self.lock();
        if *since.get_or_insert(delayed.rounds) != delayed.rounds {
            return false;
        }
        if delayed.connections.is_empty() {
            let this = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(PONG_DELAY).await;
                this.end_round();
            });
        }
        // Otherwise a single client would be here once for each of its requests.
        let last = delayed.connections.last();
        if last.is_none_or(|last| !last.will_wake(context.waker())) {
            delayed.connections.push(context.waker().clone());
        }
        true
    }

    fn end_round(&self) {
        let mut delayed = self.lock();
        delayed.rounds += 1;
        let connections = std::mem::take(&mut delayed.connections);
        drop(delayed);
        connections.into_iter().for_each(Waker::wake);
    }
}

/// Whether the bytes are answers to pings and nothing else (RFC 9113, section 6.7). `HEAD` has their length, type and
/// flags, and stream 0.
fn only_pongs(mut held: &[u8]) -> bool {
    const HEAD: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0];
    const OPAQUE: usize = 8;
    while let Some(rest) = held.strip_prefix(HEAD).and_then(|rest| rest.get(OPAQUE..)) {
        held = rest;
        if held.is_empty() {
            return true;
        }
    }
    false
}

/// A connection with a buffer for writes.
pub(crate) struct WriteCoalescer<T> {
    io: T,
    held: Vec<u8>,
    /// Number of held bytes that are sent.
    sent: usize,
    pongs: DelayedPongs,
    /// Set while answers to pings are delayed: the round in which that began.
    delayed_since: Option<u64>,
}

impl<T> WriteCoalescer<T> {
    pub(crate) fn new(io: T, pongs: DelayedPongs) -> Self {
        Self {
            io,
            held: Vec::new(),
            sent: 0,
            pongs,
            delayed_since: None,
        }
    }
}

impl<T: Write + Unpin> WriteCoalescer<T> {
    fn send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.held.len() {
            let written = ready!(Pin::new(&mut self.io).poll_write(context, &self.held[self.sent..]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += written;
        }
        self.held.clear();
        (self.sent, self.delayed_since) = (0, None);
        Poll::Ready(Ok(()))
    }

    /// Sends the held bytes and as many of these as the socket takes. Says how many of these it took.
    fn send_with(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        while self.sent < self.held.len() {
            let held = &self.held[self.sent..];
            let both = [IoSlice::new(held), IoSlice::new(bytes)];
            let written = ready!(Pin::new(&mut self.io).poll_write_vectored(context, &both))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let more = written.saturating_sub(held.len());
            self.sent += written - more;
            if more > 0 {
                ready!(self.send(context))?;
                return Poll::Ready(Ok(more));
            }
        }
        ready!(self.send(context))?;
        Pin::new(&mut self.io).poll_write(context, bytes)
    }
}

impl<T: Read + Unpin> Read for WriteCoalescer<T> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_read(context, buffer)
    }
}

impl<T: Write + Unpin> Write for WriteCoalescer<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if bytes.len() >= UNCOPIED_BYTES_MIN {
            return this.send_with(context, bytes);
        }
        if this.held.len() + bytes.len() > HELD_BYTES_MAX {
            ready!(this.send(context))?;
        }
        this.held.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let can_wait = this.sent == 0 && only_pongs(&this.held);
        if can_wait && this.pongs.delay(&mut this.delayed_since, context) {
            return Poll::Pending;
        }
        ready!(this.send(context))?;
        if this.held.capacity() > IDLE_BYTES_MAX {
            this.held = Vec::new();
        }
        Pin::new(&mut this.io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.send(context))?;
        Pin::new(&mut this.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    /// A socket that takes `takes` bytes per write and returns `Pending` before each write.
    struct Slow {
        takes: usize,
        busy: bool,
        writes: Vec<Vec<u8>>,
    }

    impl Slow {
        fn new(takes: usize) -> WriteCoalescer<Self> {
            let socket = Self {
                takes,
                busy: false,
                writes: Vec::new(),
            };
            WriteCoalescer::new(socket, DelayedPongs::default())
        }
    }

    impl Write for Slow {
        fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.busy = !self.busy;
            if self.busy {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let taken = bytes.len().min(self.takes);
            self.writes.push(bytes[..taken].to_vec());
            Poll::Ready(Ok(taken))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    async fn write(socket: &mut WriteCoalescer<Slow>, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let written = poll_fn(|context| Pin::new(&mut *socket).poll_write(context, bytes)).await;
            bytes = &bytes[written.unwrap()..];
        }
    }

    async fn flush(socket: &mut WriteCoalescer<Slow>) {
        poll_fn(|context| Pin::new(&mut *socket).poll_flush(context))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn what_is_written_before_a_flush_is_one_write() {
        let mut socket = Slow::new(usize::MAX);
        for piece in [&b"head"[..], b"body", b"", b"tail"] {
            write(&mut socket, piece).await;
        }
        assert!(socket.io.writes.is_empty());
        flush(&mut socket).await;
        flush(&mut socket).await;
        assert_eq!(socket.io.writes, [b"headbodytail"]);
        assert!(!Write::is_write_vectored(&socket));
    }

    const PONG: [u8; 17] = [0, 0, 8, 6, 1, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];

    /// Whether a flush completes without waiting for the timer.
    fn flushes(socket: &mut WriteCoalescer<Slow>) -> bool {
        // The socket returns `Pending` before each write, so a flush needs two polls.
        (0..2).any(|_| {
            let mut context = Context::from_waker(Waker::noop());
            Pin::new(&mut *socket).poll_flush(&mut context).is_ready()
        })
    }

    #[tokio::test]
    async fn answers_to_pings_wait_for_the_timer() {
        let mut socket = Slow::new(usize::MAX);
        write(&mut socket, &PONG).await;
        assert!(!flushes(&mut socket));
        write(&mut socket, &PONG).await;
        assert!(!flushes(&mut socket) && socket.io.writes.is_empty());
        socket.pongs.end_round();
        assert!(flushes(&mut socket));
        assert_eq!(socket.io.writes, [PONG.repeat(2)]);
        // The next answer is delayed again.
        write(&mut socket, &PONG).await;
        assert!(!flushes(&mut socket));
    }

    #[tokio::test]
    async fn an_answer_to_a_ping_goes_with_whatever_else_is_said() {
        let mut socket = Slow::new(usize::MAX);
        write(&mut socket, &PONG).await;
        assert!(!flushes(&mut socket));
        write(&mut socket, b"answer").await;
        assert!(flushes(&mut socket));
        assert_eq!(socket.io.writes, [[&PONG[..], b"answer"].concat()]);
        let mut socket = Slow::new(usize::MAX);
        write(&mut socket, &PONG[..16]).await;
        assert!(flushes(&mut socket), "half of one is something else");
    }

    #[tokio::test]
    async fn every_connection_that_waits_is_woken_when_the_timer_ends() {
        let pongs = DelayedPongs::default();
        let wait = |_| {
            let mut socket = Slow::new(usize::MAX);
            socket.pongs = pongs.clone();
            tokio::spawn(async move {
                write(&mut socket, &PONG).await;
                flush(&mut socket).await;
                socket.io.writes
            })
        };
        let waiting: Vec<_> = (0..3).map(wait).collect();
        for written in waiting {
            assert_eq!(written.await.unwrap(), [PONG]);
        }
    }

    #[tokio::test]
    async fn every_byte_arrives_in_order_however_little_the_socket_takes_and_little_is_held() {
        let all: Vec<u8> = (0..200_000_u32).map(|number| number.to_le_bytes()[0]).collect();
        for takes in [7_919, 40_000] {
            let mut socket = Slow::new(takes);
            let mut rest = &all[..];
            for length in [1, 9, 16 << 10, 9, 100, HELD_BYTES_MAX, HELD_BYTES_MAX + 1, 50_000, 3]
                .iter()
                .cycle()
            {
                let (piece, behind) = rest.split_at((*length).min(rest.len()));
                write(&mut socket, piece).await;
                assert!(socket.held.len() <= HELD_BYTES_MAX);
                rest = behind;
                if rest.is_empty() {
                    break;
                }
            }
            flush(&mut socket).await;
            assert!(socket.io.writes.concat() == all, "{takes} at a time");
        }
    }
}
