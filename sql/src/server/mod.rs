//! Postgres' protocol, for psql and others. `pgwire` speaks it, and `datafusion-postgres` turns rows and parameters into its types.
//! This module accepts connections.

mod catalog;
mod login;
mod port;
mod rows;
mod statements;

use crate::args::Cli;
use crate::error::Error;
use crate::limits::Budget;
use crate::session::{DATABASE, Session};
use datafusion_postgres::pgwire::api::auth::StartupHandler;
use datafusion_postgres::pgwire::api::cancel::{CancelHandler, DefaultCancelHandler};
use datafusion_postgres::pgwire::api::query::{ExtendedQueryHandler, SimpleQueryHandler};
use datafusion_postgres::pgwire::api::{ConnectionManager, PgWireServerHandlers, RandomPidSecretKeyGenerator};
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError};
use datafusion_postgres::pgwire::tokio::process_socket;
use datafusion_postgres::{DfSessionService, Parser};
pub(crate) use port::Port;
use socket2::{SockRef, TcpKeepalive};
use statements::Statements;
use std::future::pending;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

/// Clients that are logged in at the same time. Each has connections to the members.
const CLIENTS_MAX: usize = 100;
/// Connections at the same time. The further ones are for clients that cancel a statement, or hear that there are too many.
const CONNECTIONS_MAX: usize = 4 * CLIENTS_MAX;
/// Time limit for a login, so that strangers do not keep the connections.
const LOGIN_LIMIT: Duration = Duration::from_secs(30);
/// Silence after which the kernel probes a client. A client that has vanished would otherwise keep its place for ever.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// Pause after a connection could not be accepted, as with too many open files: until some client has gone.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What all connections share.
struct Server {
    cli: Cli,
    /// Whether strangers can reach the port, so that each client needs a password.
    is_exposed: bool,
    budget: Budget,
    places: Arc<Semaphore>,
    /// Finds the connection that a client wants to cancel a statement of.
    connections: Arc<ConnectionManager>,
    cancel_keys: RandomPidSecretKeyGenerator,
    /// Says which types a planned statement has in Postgres.
    types: Arc<Parser>,
}

/// The connection of one client.
struct Connection {
    server: Arc<Server>,
    /// Set at the login.
    session: OnceLock<(Session, OwnedSemaphorePermit)>,
}

/// Serves clients until the program ends.
pub(crate) async fn serve(cli: &Cli, address: SocketAddr) -> Result<(), Error> {
    let failed = |source| Error::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    accept(cli, listener, address).await
}

/// Serves the clients of a port.
pub(crate) async fn accept(cli: &Cli, listener: TcpListener, address: SocketAddr) -> Result<(), Error> {
    let is_shared = cli.members.user.is_some() || cli.backups.are_named();
    let server = Arc::new(Server {
        cli: cli.clone(),
        is_exposed: cli.port.is_exposed(address, is_shared)?,
        budget: cli.limits.budget()?,
        places: Arc::new(Semaphore::new(CLIENTS_MAX)),
        connections: Arc::default(),
        cancel_keys: RandomPidSecretKeyGenerator::default(),
        types: DfSessionService::new_with_hooks(Arc::default(), Vec::new()).query_parser(),
    });
    let mut tls = cli.port.tls()?;
    // A wrong address or password shows at once, and not with the first client.
    server.store(None).await?.wants_login().await?;
    let (host, port) = (address.ip(), address.port());
    eprintln!("serving until Ctrl-C; try: psql -h {host} -p {port} -d {DATABASE}");
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let place = Arc::clone(&connections).acquire_owned().await;
        match listener.accept().await {
            Ok((socket, _)) => {
                // The files may have been renewed. While they are half written, the last certificate serves.
                tls = cli.port.tls().unwrap_or(tls);
                let connection = Arc::new(Connection {
                    server: Arc::clone(&server),
                    session: OnceLock::new(),
                });
                let served = connection.serve(socket, tls.clone());
                // The client hears of errors. A connection that breaks concerns nothing else.
                tokio::spawn(async move { drop((served.await, place)) });
            }
            Err(error) => {
                eprintln!("cannot accept a client: {error}");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Ok(session) = self.session() {
            catalog::remove(&session.context);
        }
    }
}

impl Connection {
    async fn serve(self: Arc<Self>, socket: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<()> {
        keep_alive(&socket)?;
        let socket = socket.into_std()?;
        let (watched, socket) = (TcpStream::from_std(socket.try_clone()?)?, TcpStream::from_std(socket)?);
        let is_stranger = async {
            sleep(LOGIN_LIMIT).await;
            if self.session.get().is_some() {
                pending::<()>().await;
            }
        };
        tokio::select! {
            served = process_socket(socket, tls, Handlers(Arc::clone(&self))) => served,
            // pgwire does not look at the socket while a statement runs, and the statement would go on without its client.
            closed = closed(&watched) => closed,
            () = is_stranger => Ok(()),
        }
    }

    fn session(&self) -> Result<&Session, PgWireError> {
        let (session, _) = self.session.get().ok_or(PgWireError::NotReadyForQuery)?;
        Ok(session)
    }
}

fn keep_alive(socket: &TcpStream) -> io::Result<()> {
    SockRef::from(socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))
}

/// Waits until the client has closed its connection, and reads nothing.
async fn closed(socket: &TcpStream) -> io::Result<()> {
    while !socket.ready(Interest::READABLE).await?.is_read_closed() {
        // So the next wait is for the next event.
        drop(socket.try_io(Interest::READABLE, || Err::<(), _>(ErrorKind::WouldBlock.into())));
    }
    Ok(())
}

/// An error as clients of Postgres get it. After a `FATAL` one, the connection ends.
fn told(severity: &str, error: &Error) -> PgWireError {
    let text = error.to_string();
    let (message, hint) = text.split_once('\n').unwrap_or((&text, ""));
    let mut told = ErrorInfo::new(severity.to_owned(), error.sql_state().to_owned(), message.to_owned());
    told.hint = Some(hint.trim().to_owned()).filter(|hint| !hint.is_empty());
    PgWireError::UserError(Box::new(told))
}

impl From<Error> for PgWireError {
    fn from(error: Error) -> Self {
        told("ERROR", &error)
    }
}

/// A handler for each part of the protocol.
struct Handlers(Arc<Connection>);

impl PgWireServerHandlers for Handlers {
    fn simple_query_handler(&self) -> Arc<impl SimpleQueryHandler> {
        Arc::new(Statements(Arc::clone(&self.0)))
    }

    fn extended_query_handler(&self) -> Arc<impl ExtendedQueryHandler> {
        Arc::new(Statements(Arc::clone(&self.0)))
    }

    fn startup_handler(&self) -> Arc<impl StartupHandler> {
        Arc::clone(&self.0)
    }

    fn cancel_handler(&self) -> Arc<impl CancelHandler> {
        Arc::new(DefaultCancelHandler::new(Arc::clone(&self.0.server.connections)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kernel_probes_a_silent_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        keep_alive(&socket).unwrap();
        assert!(SockRef::from(&socket).keepalive().unwrap());
    }
}
