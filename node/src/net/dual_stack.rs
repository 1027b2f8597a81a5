//! Listens at `0.0.0.0` for both IP families, as Go and so etcd does.

use socket2::SockRef;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket};

/// Connections that wait to be accepted.
const BACKLOG_MAX: u32 = 1024;

/// `0.0.0.0` stays IPv4 where the system has no IPv6, or another socket has the port there.
pub(super) async fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    if addr.ip() == Ipv4Addr::UNSPECIFIED {
        match bind_both(addr.port()) {
            Ok(listener) => return Ok(listener),
            Err(error) => tracing::info!(%addr, %error, "cannot listen for IPv6"),
        }
    }
    TcpListener::bind(addr).await
}

fn bind_both(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    SockRef::from(&socket).set_only_v6(false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG_MAX)
}

/// Such a socket reports an IPv4 caller as `::ffff:a.b.c.d`.
pub(super) fn canonical(mut addr: SocketAddr) -> SocketAddr {
    addr.set_ip(addr.ip().to_canonical());
    addr
}
