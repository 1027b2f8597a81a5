//! Chooses the keyspace of a request: by the port that the client connected to, or by the host name that it used.
//!
//! A request names its host as HTTP/2's `:authority` (HTTP/1's `Host`). If the host's first label is the name of a
//! keyspace, the request is for that keyspace: `orders`, `orders:2379` and `orders.db.svc.cluster.local` all mean
//! `orders`. IP addresses and declared names mean the default keyspace. So do all other names until the cluster has a
//! tenant, so that clients that know nothing of keyspaces see a plain etcd.
//!
//! With [`KeyspaceNames`], lookups fail closed. A name without a server means the default keyspace only if no keyspace has
//! ever had it, and the first request of each connection confirms that with the cluster. Otherwise the request waits for
//! its server, or is refused.

use crate::auth::client_certificate::{ClientCertificate, CommonName};
use crate::connection::keyspace_names::{KeyspaceNames, NameStatus};
use crate::connection::open_connections::{ConnectionControl, ConnectionEntry, OpenConnections};
use crate::connection::scheduling::ConnectionKeyspace;
use crate::errors::status_of;
use crate::keyspace::{KeyspaceError, MemoryHold};
use crate::limits::admission::beyond_share;
use crate::server::{ClientServer, is_probe};
use http::Request;
use http::uri::Authority;
use hyper::body::Incoming;
use parking_lot::{Mutex, RwLock};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tonic::Status;

/// Longest wait of a request for the server of its keyspace. A member makes a thousand servers in seconds.
const SERVER_WAIT: Duration = Duration::from_secs(5);
/// Most requests that wait for their name to be resolved, at a few KiB each.
const WAITING_REQUESTS_MAX: usize = 16_384;
/// Time in which a revoked connection may finish its requests. HTTP/2 accepts new ones until the client agrees to close.
const REVOCATION_GRACE: Duration = Duration::from_secs(5);

/// The keyspaces behind one port, by name. Clones share their content.
#[derive(Clone)]
pub struct VirtualHosts(Arc<Listed>);

struct Listed {
    default: RwLock<ClientServer>,
    named: RwLock<BTreeMap<String, ClientServer>>,
    /// Told of each new server.
    added: watch::Sender<()>,
    names: Option<Arc<dyn KeyspaceNames>>,
    waiting: Semaphore,
}

/// The name that a connection has confirmed to mean the default keyspace.
#[derive(Default)]
struct ConfirmedName(Mutex<Option<Confirmation>>);

struct Confirmation {
    name: String,
    /// The last [`KeyspaceNames::version`] in which it did.
    version: u64,
    /// See [`KeyspaceNames::record_use`].
    _use: Option<Box<dyn Send + Sync>>,
}

/// What a request under a name without a server is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// It shows no keys, and must respond without a quorum. Load balancers send any name with it.
    Probe,
    /// Its certificate or metadata names a keyspace, so the default one refuses it.
    OtherKeyspace,
    Keys,
}

impl ConfirmedName {
    fn version_of(&self, name: &str) -> Option<u64> {
        let confirmed = self.0.lock();
        let confirmed = confirmed.as_ref()?;
        (confirmed.name == name).then_some(confirmed.version)
    }

    fn set(&self, confirmation: Confirmation) {
        *self.0.lock() = Some(confirmation);
    }
}

/// What the shared port knows of one connection.
#[derive(Default)]
struct NamedConnection {
    confirmed: ConfirmedName,
    /// Counts it for the keyspace of its first request.
    hold: OnceLock<MemoryHold>,
    control: Arc<ConnectionControl>,
    /// The first `:authority` with its [`label`]. Clients send the same with each request.
    first_host: OnceLock<(Box<str>, Option<Box<str>>)>,
    /// See [`PortService::with_identified_flag`].
    is_identified: Option<Arc<AtomicBool>>,
}

type ResponseFuture = <ClientServer as hyper::service::Service<Request<Incoming>>>::Future;

impl NamedConnection {
    fn new(is_identified: Option<Arc<AtomicBool>>) -> Arc<Self> {
        Arc::new(Self {
            is_identified,
            ..Self::default()
        })
    }

    /// The [`label`] of a request's host.
    fn label_of<B>(&self, request: &Request<B>) -> Option<Cow<'_, str>> {
        let parse = || label(&host(request)?).map(Cow::into_owned);
        if let Some(authority) = request.uri().authority().map(Authority::as_str) {
            let (first, label) = self
                .first_host
                .get_or_init(|| (authority.into(), parse().map(Box::from)));
            if **first == *authority {
                return label.as_deref().map(Cow::Borrowed);
            }
        }
        parse().map(Cow::Owned)
    }

    fn call(&self, server: &ClientServer, request: Request<Incoming>) -> ResponseFuture {
        // A client of another keyspace is refused by the server, and takes nothing of this one.
        let is_stranger = || !server.is_open_to(request.extensions().get::<CommonName>());
        if self.hold.get().is_none() && !is_stranger() {
            let Some(hold) = server.connect(&request) else {
                self.control.dismissed.notify_one();
                return server.refuse(request, &beyond_share("connections"));
            };
            // Another request may have been first.
            let _ = self.hold.set(hold);
            self.control.keyspace.set(server.keyspace_id());
            if let Some(flag) = &self.is_identified {
                flag.store(true, Ordering::Relaxed);
            }
        }
        hyper::service::Service::call(server, request)
    }
}

impl VirtualHosts {
    /// Makes a directory that sends all requests to `default`.
    #[must_use]
    pub fn new(default: ClientServer) -> Self {
        Self::of(default, None)
    }

    /// Makes a directory that sends a request to `default` only if `names` says so.
    #[must_use]
    pub fn with_names(default: ClientServer, names: Arc<dyn KeyspaceNames>) -> Self {
        Self::of(default, Some(names))
    }

    fn of(default: ClientServer, names: Option<Arc<dyn KeyspaceNames>>) -> Self {
        Self(Arc::new(Listed {
            default: RwLock::new(default),
            named: RwLock::default(),
            added: watch::Sender::new(()),
            names,
            waiting: Semaphore::new(WAITING_REQUESTS_MAX),
        }))
    }

    fn default(&self) -> ClientServer {
        self.0.default.read().clone()
    }

    /// Sends the next requests for the default keyspace to this server, also those of open connections.
    pub fn replace_default(&self, server: ClientServer) {
        *self.0.default.write() = server;
    }

    /// Adds a keyspace under its name, in lower case.
    pub fn put(&self, name: &str, server: ClientServer) {
        let mut named = self.0.named.write();
        named.insert(name.to_owned(), server);
        self.0.added.send_replace(());
    }

    /// The names in the directory.
    #[must_use]
    pub fn names(&self) -> BTreeSet<String> {
        let named = self.0.named.read();
        named.keys().cloned().collect()
    }

    /// Removes a name's server.
    pub fn remove(&self, name: &str) {
        let mut named = self.0.named.write();
        named.remove(name);
    }

    fn listed(&self, name: &str) -> Option<ClientServer> {
        let named = self.0.named.read();
        named.get(name).cloned()
    }

    /// The server of the keyspace that a request is for, or the name that [`VirtualHosts::resolve`] has to look into.
    fn server<B>(&self, request: &Request<B>, connection: &NamedConnection) -> Result<ClientServer, String> {
        let Some(name) = connection.label_of(request) else {
            return Ok(self.default());
        };
        if let Some(server) = self.listed(&name) {
            return Ok(server);
        }
        match &self.0.names {
            Some(names)
                if name != self.0.default.read().keyspace()
                    && connection.confirmed.version_of(&name) != Some(names.version()) =>
            {
                Err(name.into_owned())
            }
            Some(_) | None => Ok(self.default()),
        }
    }

    fn purpose<B>(&self, request: &Request<B>) -> Purpose {
        let default = self.default();
        let named = request.headers().get(crate::pb::metadata::KEYSPACE);
        if is_probe(request) {
            Purpose::Probe
        } else if default.is_open_to(request.extensions().get::<CommonName>())
            && named.is_none_or(|name| name.as_bytes().eq_ignore_ascii_case(default.keyspace().as_bytes()))
        {
            Purpose::Keys
        } else {
            Purpose::OtherKeyspace
        }
    }

    /// Finds out what a name without a server means. It is the first label of `host`.
    async fn resolve(
        &self,
        (name, host): (&str, &str),
        purpose: Purpose,
        confirmed: &ConfirmedName,
    ) -> Result<ClientServer, Status> {
        let unavailable = || status_of(&KeyspaceError::NoLeader);
        let (Some(names), Ok(_place)) = (&self.0.names, self.0.waiting.try_acquire()) else {
            return Err(unavailable());
        };
        let (mut version, mut status) = (names.version(), names.status(name));
        if status != NameStatus::InUse && purpose != Purpose::Probe && confirmed.version_of(name).is_none() {
            if !names.confirm(name).await {
                return Err(unavailable());
            }
            (version, status) = (names.version(), names.status(name));
        }
        match status {
            NameStatus::Refused if purpose != Purpose::Probe => Err(Status::failed_precondition(format!(
                "there is no keyspace {name:?} here, and the host name is not declared for the default one. Create the keyspace, or add the name to spec.hostNames or --host-names"
            ))),
            NameStatus::Declared | NameStatus::Undeclared | NameStatus::Refused => {
                if purpose == Purpose::Keys {
                    let is_undeclared = status == NameStatus::Undeclared;
                    confirmed.set(Confirmation {
                        name: name.to_owned(),
                        version,
                        _use: is_undeclared.then(|| names.record_use(name, host)).flatten(),
                    });
                }
                Ok(self.default())
            }
            NameStatus::InUse => tokio::time::timeout(SERVER_WAIT, self.wait_for(name))
                .await
                .map_err(|_| Status::unavailable(format!("this member does not serve the keyspace {name:?} yet"))),
            NameStatus::Dropped => Err(Status::failed_precondition(format!(
                "the keyspace {name:?} was dropped, or has moved to another cluster; `althing tenants` says which. For the default one, use another host name"
            ))),
            NameStatus::Unknown => Err(unavailable()),
        }
    }

    async fn wait_for(&self, name: &str) -> ClientServer {
        let mut added = self.0.added.subscribe();
        loop {
            if let Some(server) = self.listed(name) {
                return server;
            }
            // `self` has the sender.
            let _ = added.changed().await;
        }
    }
}

/// The host that the client names in its request.
fn host<B>(request: &Request<B>) -> Option<Cow<'_, str>> {
    if let Some(host) = request.uri().host() {
        return Some(Cow::Borrowed(host));
    }
    let text = request.headers().get(http::header::HOST)?;
    let authority = Authority::try_from(text.as_bytes()).ok()?;
    Some(Cow::Owned(authority.host().to_owned()))
}

/// The first label of a host name, in lower case; `None` for an IP address.
fn label(host: &str) -> Option<Cow<'_, str>> {
    if host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let label = host.split('.').next().unwrap_or_default();
    Some(if label.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(label.to_ascii_lowercase())
    } else {
        Cow::Borrowed(label)
    })
}

/// How connections of one port choose their keyspace, and whether they may stay open. Cheap to clone.
#[derive(Clone)]
pub struct PortService {
    behind: Behind,
    open: watch::Receiver<()>,
    /// When the connections of the latest revocation end.
    revoked: watch::Receiver<Instant>,
    /// That of the connection's client; `None` at a port of plain text.
    certificate: Option<ClientCertificate>,
    /// Where the connection comes from, if that is known.
    address: Option<ClientAddress>,
    connection: Arc<NamedConnection>,
    open_connections: Option<Arc<OpenConnections>>,
}

/// The address of a client, as an extension of its requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientAddress(pub(crate) IpAddr);

/// The URL by which a client has reached its keyspace, as an extension of its requests for the member list.
#[derive(Clone, Debug)]
pub(crate) struct RequestUrl(pub(crate) String);

#[derive(Clone)]
enum Behind {
    One(ClientServer),
    ByName(VirtualHosts),
}

/// Keeps a [`PortService`] open. When it is dropped, the port's connections finish their requests and close.
#[derive(Debug)]
pub struct PortGuard(PortSignals);

#[derive(Debug)]
struct PortSignals {
    close: watch::Sender<()>,
    revoke: watch::Sender<Instant>,
}

impl PortGuard {
    /// Has the present connections finish their requests and close. The port stays open for new ones.
    pub fn close_connections(&self) {
        self.0.close.send_replace(());
    }

    /// As [`PortGuard::close_connections`], but they are dropped after five seconds, whatever their clients do. It applies to all
    /// present clones of the service: for new connections, clone one whose [`PortService::revocation`] has returned.
    pub fn revoke_connections(&self) {
        self.0.revoke.send_replace(Instant::now() + REVOCATION_GRACE);
    }
}

impl PortService {
    /// Serves one keyspace, whatever host name the client uses.
    #[must_use]
    pub fn to(server: ClientServer) -> (Self, PortGuard) {
        Self::new(Behind::One(server))
    }

    /// Serves all keyspaces; the host name chooses one.
    #[must_use]
    pub fn by_name(virtual_hosts: VirtualHosts) -> (Self, PortGuard) {
        Self::new(Behind::ByName(virtual_hosts))
    }

    fn new(behind: Behind) -> (Self, PortGuard) {
        let (close, open) = watch::channel(());
        let (revoke, revoked) = watch::channel(Instant::now());
        let service = Self {
            behind,
            open,
            revoked,
            certificate: None,
            address: None,
            connection: Arc::default(),
            open_connections: None,
        };
        (service, PortGuard(PortSignals { close, revoke }))
    }

    /// The same for one connection, whose client may show this certificate.
    #[must_use]
    pub fn with_certificate(self, certificate: Option<ClientCertificate>) -> Self {
        Self { certificate, ..self }
    }

    /// The same for one connection that comes from this address. Wrong passwords then slow down the clients of this
    /// address alone.
    #[must_use]
    pub fn with_address(self, address: IpAddr) -> Self {
        Self {
            address: Some(ClientAddress(address)),
            ..self
        }
    }

    /// The same for one connection to a port of all keyspaces. The flag is set once the connection counts for one of them.
    #[must_use]
    pub fn with_identified_flag(self, flag: Arc<AtomicBool>) -> Self {
        Self {
            connection: NamedConnection::new(Some(flag)),
            ..self
        }
    }

    /// The same for connections that are listed there.
    #[must_use]
    pub fn listed_in(self, open_connections: Arc<OpenConnections>) -> Self {
        Self {
            open_connections: Some(open_connections),
            ..self
        }
    }

    pub(crate) fn list_connection(&self) -> Option<ConnectionEntry> {
        Some(self.open_connections.as_ref()?.add(self.control()))
    }

    pub(crate) fn control(&self) -> Arc<ConnectionControl> {
        Arc::clone(&self.connection.control)
    }

    /// The same for a new connection, which has confirmed no name.
    pub(crate) fn for_connection(&self) -> Self {
        let mut service = Self {
            connection: NamedConnection::new(self.connection.is_identified.clone()),
            ..self.clone()
        };
        service.open.mark_unchanged();
        if let Behind::One(server) = &self.behind {
            service.connection.control.keyspace.set(server.keyspace_id());
        }
        service
    }

    pub(crate) fn keyspace(&self) -> ConnectionKeyspace {
        self.connection.control.keyspace.clone()
    }

    /// The address of the client.
    pub(crate) fn address(&self) -> Option<ClientAddress> {
        self.address
    }

    /// What the client may have shown; `None` at a port of plain text.
    pub(crate) fn certificate(&self) -> Option<&ClientCertificate> {
        self.certificate.as_ref()
    }

    /// The common name of the client's certificate.
    pub(crate) fn common_name(&self) -> Option<&CommonName> {
        self.certificate.as_ref()?.common_name()
    }

    /// Whether this port serves the client with this certificate. If not, each of its requests is refused. A port of all
    /// keyspaces serves every client.
    #[must_use]
    pub fn is_open_to(&self, certificate: &ClientCertificate) -> bool {
        match &self.behind {
            Behind::One(server) => server.is_open_to(certificate.common_name()),
            Behind::ByName(_) => true,
        }
    }

    /// Most concurrent streams of a connection. All keyspaces of a member have the same limits.
    pub(crate) fn max_concurrent_streams(&self) -> u32 {
        match &self.behind {
            Behind::One(server) => server.max_concurrent_streams(),
            Behind::ByName(virtual_hosts) => virtual_hosts.default().max_concurrent_streams(),
        }
    }

    /// The URL that a request has used.
    pub(crate) fn url_of<B>(&self, request: &Request<B>) -> Option<RequestUrl> {
        let scheme = if self.certificate.is_some() { "https" } else { "http" };
        let scheme = request.uri().scheme_str().unwrap_or(scheme);
        let header = || Authority::try_from(request.headers().get(http::header::HOST)?.as_bytes()).ok();
        let authority = request.uri().authority().cloned().or_else(header)?;
        Some(RequestUrl(format!("{scheme}://{authority}")))
    }

    /// Waits for the next [`PortGuard::revoke_connections`], and returns the time at which those connections end.
    pub async fn revocation(&mut self) -> Instant {
        next_deadline(&mut self.revoked).await
    }

    /// Returns when the [`PortGuard`] is dropped or closes connections, or the connection is dismissed. After a
    /// revocation it returns the time at which the connection ends.
    pub(crate) async fn shut(&mut self) -> Option<Instant> {
        tokio::select! {
            deadline = next_deadline(&mut self.revoked) => Some(deadline),
            _ = self.open.changed() => None,
            () = self.connection.control.dismissed.notified() => None,
        }
    }
}

async fn next_deadline(revoked: &mut watch::Receiver<Instant>) -> Instant {
    match revoked.changed().await {
        Ok(()) => *revoked.borrow(),
        Err(_) => std::future::pending().await,
    }
}

impl hyper::service::Service<Request<Incoming>> for PortService {
    type Response = <ClientServer as hyper::service::Service<Request<Incoming>>>::Response;
    type Error = <ClientServer as hyper::service::Service<Request<Incoming>>>::Error;
    type Future = <ClientServer as hyper::service::Service<Request<Incoming>>>::Future;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        match &self.behind {
            Behind::One(server) => server.call(request),
            Behind::ByName(virtual_hosts) => match virtual_hosts.server(&request, &self.connection) {
                Ok(server) => self.connection.call(&server, request),
                Err(name) => {
                    let (virtual_hosts, connection) = (virtual_hosts.clone(), Arc::clone(&self.connection));
                    Box::pin(async move {
                        let purpose = virtual_hosts.purpose(&request);
                        let host = host(&request).unwrap_or_default().into_owned();
                        match virtual_hosts
                            .resolve((&name, &host), purpose, &connection.confirmed)
                            .await
                        {
                            Ok(server) => connection.call(&server, request).await,
                            Err(refused) => virtual_hosts.default().refuse(request, &refused).await,
                        }
                    })
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_means_its_first_label_and_an_address_means_no_keyspace() {
        let request = |uri: &str, host: &str| {
            let mut request = Request::new(());
            *request.uri_mut() = uri.parse().expect("a uri");
            if !host.is_empty() {
                request.headers_mut().insert("host", host.parse().expect("a header"));
            }
            request
        };
        let connection = NamedConnection::default();
        let named = |uri, header| connection.label_of(&request(uri, header));
        for (uri, header, expected) in [
            ("http://orders/x", "", Some("orders")),
            ("http://orders:2379/x", "", Some("orders")),
            ("http://Orders.db.svc.cluster.local:2379/x", "", Some("orders")),
            // HTTP/1, and a client that sends both: `:authority` wins.
            ("/health", "events.db:2379", Some("events")),
            ("http://orders:2379/x", "events", Some("orders")),
            ("http://127.0.0.1:2379/x", "", None),
            ("http://[::1]:2379/x", "", None),
            ("/health", "10.0.0.1", None),
            ("/health", "", None),
            ("/health", "what is this", None),
        ] {
            assert_eq!(named(uri, header).as_deref(), expected, "{uri} {header}");
        }
    }
}
