//! Answers probes while the volume is opened, which takes a large member a minute.

use super::port::{Admins, Visitor};
use crate::net::accept::Acceptor;
use althing_admin::paths;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use axum::serve::Listener;
use procfs_core::FromRead;
use procfs_core::process::Io;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// Callers of a member that starts sooner wait in the port's backlog, and get their real response.
const PATIENCE: Duration = Duration::from_millis(900);
const CONNECTIONS_MAX: usize = 16;
/// A start that has read nothing for so long hangs, and should be ended.
const STALL_MAX: Duration = Duration::from_secs(600);

/// How many MiB the process has read, and since when.
#[derive(Clone, Copy)]
struct StartProgress(u64, Instant);

impl StartProgress {
    fn advance(&mut self) {
        let mib = Io::from_file("/proc/self/io").map_or(0, |io| io.rchar >> 20);
        if mib != self.0 {
            *self = Self(mib, Instant::now());
        }
    }
}

/// It goes back to its owner when the server drops it.
struct LentPort(Option<(Admins, oneshot::Sender<Acceptor>)>);

impl Drop for LentPort {
    fn drop(&mut self) {
        if let Some((admins, owner)) = self.0.take() {
            drop(owner.send(admins.into_acceptor()));
        }
    }
}

impl Listener for LentPort {
    type Io = Visitor;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Visitor, SocketAddr) {
        let (admins, _) = self.0.as_mut().expect("invariant: only its drop takes the port");
        admins.accept().await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.as_ref().ok_or(io::ErrorKind::NotConnected)?.0.local_addr()
    }
}

fn routes() -> Router {
    let progress = watch::Sender::new(StartProgress(0, Instant::now()));
    let look = move || {
        progress.send_modify(StartProgress::advance);
        let StartProgress(mib, since) = *progress.borrow();
        (
            since.elapsed() < STALL_MAX,
            format!("it opens its volume, and has read {mib} MiB\n"),
        )
    };
    let (alive, ready) = (look.clone(), look);
    let alive = async move || match alive() {
        (true, text) => (StatusCode::OK, format!("ok: {text}")),
        (false, text) => (StatusCode::SERVICE_UNAVAILABLE, format!("stalled: {text}")),
    };
    let other = async move || (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {}", ready().1));
    Router::new().route(paths::HEALTHZ, get(alive)).fallback(other)
}

/// Runs `open` on this thread, and gives the port back.
pub(crate) async fn serve_while<T>(port: Option<Acceptor>, open: impl FnOnce() -> T) -> (Option<Acceptor>, T) {
    let Some(port) = port else {
        return (None, tokio::task::block_in_place(open));
    };
    let ((owner, returned), (opening, mut opened)) = (oneshot::channel(), oneshot::channel::<()>());
    let lent = LentPort(Some((Admins::new(port, CONNECTIONS_MAX), owner)));
    tokio::spawn(async move {
        if tokio::time::timeout(PATIENCE, &mut opened).await.is_err() {
            let served = axum::serve(lent, routes()).with_graceful_shutdown(async { drop(opened.await) });
            drop(served.await);
        }
    });
    let done = tokio::task::block_in_place(open);
    drop(opening);
    (returned.await.ok(), done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::socket_options::Caller;
    use std::io::{Read, Write};

    fn ask(addr: SocketAddr, path: &str) -> String {
        let (mut socket, mut response) = (std::net::TcpStream::connect(addr).unwrap(), String::new());
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_string(&mut response).unwrap();
        response
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_slow_start_is_alive_and_not_ready_and_gets_its_port_back() {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let port = Acceptor::bind(any.into(), Caller::Admin, None).await.unwrap();
        let addr = port.addr().network().unwrap();
        let open = || ["/healthz", "/readyz", "/v1/status"].map(|path| ask(addr, path));
        let (port, responses) = serve_while(Some(port), open).await;
        for (response, status) in responses.iter().zip([" 200 ", " 503 ", " 503 "]) {
            assert!(
                response.contains(status) && response.contains("opens its volume, and has read"),
                "{response}"
            );
        }
        let later = std::net::TcpStream::connect(addr).unwrap();
        assert_eq!(port.unwrap().accept().await.1, later.local_addr().unwrap());
    }
}
