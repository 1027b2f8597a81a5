//! Tells TLS from plain text at a port that speaks both. In both, the client speaks first.

use super::Listener;
use crate::net::socket::Socket;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use tokio::task::{AbortHandle, JoinSet};

/// Connections that have sent nothing yet. The oldest gives way to one more.
const SILENT_MAX: usize = 128;
const TLS_HANDSHAKE: u8 = 0x16;

#[derive(Default)]
pub(super) struct SilentSockets {
    peeks: JoinSet<io::Result<(Socket, SocketAddr, bool)>>,
    by_age: VecDeque<AbortHandle>,
}

impl SilentSockets {
    /// The next connection that has sent something, and whether that is TLS.
    pub(super) async fn next(&mut self, listener: &Listener) -> io::Result<(Socket, SocketAddr, bool)> {
        loop {
            tokio::select! {
                biased;
                Some(peeked) = self.peeks.join_next() => {
                    if let Ok(Ok(peeked)) = peeked {
                        return Ok(peeked);
                    }
                }
                accepted = listener.accept() => self.add(accepted?),
            }
        }
    }

    fn add(&mut self, (socket, from): (Socket, SocketAddr)) {
        self.by_age.retain(|peek| !peek.is_finished());
        if self.by_age.len() >= SILENT_MAX
            && let Some(oldest) = self.by_age.pop_front()
        {
            oldest.abort();
        }
        self.by_age.push_back(self.peeks.spawn(async move {
            // The settings allow no such Unix socket.
            let mut first = [TLS_HANDSHAKE];
            if let Socket::Tcp(stream) = &socket {
                stream.peek(&mut first).await?;
            }
            Ok((socket, from, first == [TLS_HANDSHAKE]))
        }));
    }
}
