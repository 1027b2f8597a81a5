//! Opens connections to other members: all that a member opens, but for those to a collector of traces and metrics, which are the
//! exporter's own.

use crate::config::peer_url::socket_file;
use crate::net::accept::HERE;
use crate::net::connection::Connection;
use crate::net::resolver::Resolver;
use crate::net::socket::Socket;
use crate::net::socket_options::tune;
use crate::net::tls::CallTls;
use althing_shard::frame::Purpose;
use rustls::pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Time for resolving and connecting: within a site it takes milliseconds; an address that swallows packets must not hold up the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How much later than the one before it each further address of a peer is tried: most peers have one, which answers at once.
const ADDRESS_STAGGER: Duration = Duration::from_millis(150);

/// Opens connections.
#[derive(Debug, Default)]
pub(crate) struct Connector {
    /// Where the names of peers lead.
    pub(crate) resolver: Resolver,
    /// How peers are spoken to; `None`: in plain text.
    tls: Option<CallTls>,
}

/// The connections to all addresses of one name, for `CONNECT_TIMEOUT`. Those that nothing has taken when it is dropped are closed.
#[derive(Debug)]
pub(crate) struct Attempts {
    end: Instant,
    under_way: JoinSet<io::Result<(Connection, SocketAddr)>>,
}

impl Connector {
    /// One that knows no names yet. Without `tls` it speaks plain text.
    #[must_use]
    pub(crate) fn new(tls: Option<CallTls>) -> Self {
        Self {
            resolver: Resolver::default(),
            tls,
        }
    }

    /// Begins to connect to a peer's address. A name may lead to several, and only the caller can tell which of them the member has
    /// that it wants.
    ///
    /// # Errors
    /// If no address is known.
    pub(crate) async fn connect(
        &self,
        name: &str,
        purpose: Purpose,
        election_timeout: Duration,
    ) -> io::Result<Attempts> {
        let mut attempts = Attempts {
            end: Instant::now() + CONNECT_TIMEOUT,
            under_way: JoinSet::new(),
        };
        let file = socket_file(name);
        let addresses = match file {
            Some(_) => vec![HERE],
            None => self.resolver.addresses(name, CONNECT_TIMEOUT).await?,
        };
        for (addr, number) in addresses.into_iter().zip(0..) {
            let (tls, name, file) = (self.tls.clone(), server_name(name, addr), file.map(str::to_owned));
            attempts.under_way.spawn(async move {
                tokio::time::sleep(ADDRESS_STAGGER * number).await;
                let socket = match file {
                    Some(file) => Socket::Unix(UnixStream::connect(file).await?),
                    None => Socket::Tcp(TcpStream::connect(addr).await?),
                };
                let connection = match tls {
                    None => Connection::Plain(socket, None),
                    Some(tls) => Connection::Tls(Box::new(tls.connect(socket, name)?)),
                };
                tune(&connection, purpose, election_timeout)?;
                Ok((connection, addr))
            });
        }
        Ok(attempts)
    }
}

impl Attempts {
    /// The next connection, with its address, or why there is none; `None` once all addresses were tried or the time is over.
    pub(crate) async fn next(&mut self) -> Option<io::Result<(Connection, SocketAddr)>> {
        let next = tokio::time::timeout_at(self.end, self.under_way.join_next());
        let ended = next.await.ok()??;
        Some(ended.unwrap_or_else(|_| Err(io::Error::other("an attempt to connect ended early"))))
    }
}

/// What TLS names to a proxy on the way: the host of `HOST:PORT`, or its address.
fn server_name(name: &str, addr: SocketAddr) -> ServerName<'static> {
    let host = name.rsplit_once(':').map_or(name, |(host, _)| host);
    ServerName::try_from(host.to_owned()).unwrap_or_else(|_| addr.ip().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::SockRef;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_connection_to_a_peer_comes_with_the_options_of_its_purpose() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let (connector, name) = (Connector::default(), addr.to_string());
        let attempts = connector.connect(&name, Purpose::Calls, Duration::from_secs(1));
        let mut attempts = attempts.await.unwrap();
        let (connection, to) = attempts.next().await.unwrap().unwrap();
        assert_eq!(to, addr);
        let socket = SockRef::from(connection.socket());
        assert!(socket.keepalive().unwrap() && socket.tcp_nodelay().unwrap());
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(6)));
        assert!(attempts.next().await.is_none(), "there was one address");
    }
}
