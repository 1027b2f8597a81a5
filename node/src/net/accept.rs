//! Accepts connections, on all ports of a node: those of clients, of peers, and of the admin API. A port speaks TLS, plain text or both,
//! as the settings say.
//!
//! How many connections a port may have is for its caller to say, because the ports differ: clients wait for a slot
//! (`net/connection_limits.rs`), the admin port ends its quietest connection, and peers have slots by member.

mod first_byte;

use crate::config::listen_address::ListenAddress;
use crate::net::connection::Connection;
use crate::net::dual_stack;
use crate::net::port_log::PortLog;
use crate::net::socket::Socket;
use crate::net::socket_options::{Caller, tune_accepted};
use crate::net::tls::PortTls;
use crate::net::unix_port::UnixPort;
use first_byte::SilentSockets;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// Wait after a failed accept (the machine is out of file descriptors), so that it does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The other end of a Unix socket: this machine.
pub(super) const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

enum Listener {
    Tcp(TcpListener),
    Unix(UnixPort),
}

impl Listener {
    async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (socket, from) = listener.accept().await?;
                Ok((Socket::Tcp(socket), dual_stack::canonical(from)))
            }
            Self::Unix(port) => Ok((Socket::Unix(port.accept().await?), HERE)),
        }
    }
}

/// A port that is listened on, until this is dropped.
pub(crate) struct Acceptor {
    listener: Listener,
    addr: ListenAddress,
    caller: Caller,
    tls: Option<PortTls>,
    log: Arc<PortLog>,
    /// No connection could be accepted since the last one, and the log says so.
    failing: bool,
    /// Only at a port that speaks both.
    silent: Option<SilentSockets>,
}

impl Acceptor {
    /// Listens at an address, for such callers; without `tls` they speak plain text. The port belongs to the runtime that calls this.
    ///
    /// # Errors
    /// If the port is taken, or not allowed.
    pub(crate) async fn bind(addr: ListenAddress, caller: Caller, tls: Option<PortTls>) -> io::Result<Self> {
        Self::bind_among(addr, &[], caller, tls).await
    }

    /// As [`Self::bind`], for an address of a list. If the list has IPv6 addresses, `0.0.0.0` leaves that family to them.
    pub(crate) async fn bind_among(
        addr: ListenAddress,
        list: &[ListenAddress],
        caller: Caller,
        tls: Option<PortTls>,
    ) -> io::Result<Self> {
        let (listener, addr) = match addr {
            ListenAddress::Network(mut addr) => {
                let listener = if list
                    .iter()
                    .filter_map(ListenAddress::network)
                    .any(|other| other.is_ipv6())
                {
                    TcpListener::bind(addr).await?
                } else {
                    dual_stack::bind(addr).await?
                };
                addr.set_port(listener.local_addr()?.port());
                (Listener::Tcp(listener), ListenAddress::Network(addr))
            }
            ListenAddress::Unix(file) => {
                let port = UnixPort::bind(&file).await?;
                (Listener::Unix(port), ListenAddress::Unix(file))
            }
        };
        let speaks = if tls.is_some() { "TLS" } else { "plain text" };
        tracing::info!(%addr, callers = ?caller, speaks, "listens");
        Ok(Self {
            listener,
            log: Arc::new(PortLog::new(
                addr.clone(),
                caller,
                tls.as_ref().and_then(PortTls::keyspace),
            )),
            addr,
            caller,
            tls,
            failing: false,
            silent: None,
        })
    }

    /// Has a port with TLS serve plain text too.
    pub(crate) fn allow_plain_text(&mut self) {
        self.silent = Some(SilentSockets::default());
    }

    /// Where it listens: with the port that the system chose, if `bind` was given port 0.
    #[must_use]
    pub(crate) fn addr(&self) -> &ListenAddress {
        &self.addr
    }

    /// What it speaks; `None`: plain text.
    #[must_use]
    pub(crate) fn tls(&self) -> Option<PortTls> {
        self.tls.clone()
    }

    /// The next connection, and where it comes from. Goes on for as long as none can be accepted.
    pub(crate) async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            match self.try_accept().await {
                Ok(accepted) => {
                    self.failing = false;
                    return accepted;
                }
                Err(error) => {
                    if !self.failing {
                        tracing::warn!(addr = %self.addr, %error, "cannot accept a connection; trying on");
                    }
                    self.failing = true;
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn try_accept(&mut self) -> io::Result<(Connection, SocketAddr)> {
        let (socket, from, may_be_tls) = match &mut self.silent {
            Some(silent) => silent.next(&self.listener).await?,
            None => self
                .listener
                .accept()
                .await
                .map(|(socket, from)| (socket, from, true))?,
        };
        let log = Arc::clone(&self.log);
        let connection = match self.tls.as_ref().filter(|_| may_be_tls) {
            None => Connection::Plain(socket, Some(log)),
            Some(tls) => Connection::Tls(Box::new(tls.accept(socket, log)?)),
        };
        tune_accepted(&connection, self.caller)?;
        Ok((connection, from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::SockRef;
    use tokio::net::TcpStream;

    #[tokio::test]
    #[ignore = "needs IPv6"]
    async fn the_wildcard_address_takes_both_families_unless_ipv6_has_its_own() {
        let at = |ip: &str, port| SocketAddr::new(ip.parse().unwrap(), port);
        let list = [at("0.0.0.0", 0).into(), ListenAddress::from(at("::1", 0))];
        let mut both = Acceptor::bind(list[0].clone(), Caller::Client, None).await.unwrap();
        for ip in ["127.0.0.1", "::1"] {
            let called = TcpStream::connect(at(ip, both.addr().network().unwrap().port()))
                .await
                .unwrap();
            assert_eq!(both.accept().await.1, called.local_addr().unwrap());
        }
        let one = Acceptor::bind_among(list[0].clone(), &list, Caller::Client, None)
            .await
            .unwrap();
        TcpListener::bind(at("::1", one.addr().network().unwrap().port()))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_caller_whose_machine_is_lost_does_not_keep_its_connection_for_ever() {
        for (caller, seconds) in [(Caller::Client, 60), (Caller::Admin, 20)] {
            let anywhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let mut acceptor = Acceptor::bind(anywhere.into(), caller, None).await.unwrap();
            let called = TcpStream::connect(acceptor.addr().network().unwrap());
            let called = called.await.unwrap();
            let (connection, from) = acceptor.accept().await;
            assert_eq!(from, called.local_addr().unwrap());
            let socket = SockRef::from(connection.socket());
            assert!(socket.keepalive().unwrap());
            let unacknowledged = socket.tcp_user_timeout().unwrap();
            assert_eq!(unacknowledged, Some(Duration::from_secs(seconds)), "{caller:?}");
        }
    }
}
