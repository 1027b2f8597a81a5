//! The keyspaces of a node as endpoints: each is found by its name on the client port, and by a port of its own if it has one.
//!
//! Contract: [`Endpoints::update`] makes what there is what is wanted. Names and ports come and go at run time; a keyspace that goes, or
//! changes its port, gives the requests under way five seconds. A port that cannot be had is tried again with every update, and does not delay the
//! others. One whose keyspace has authorities of its own for its clients is open only with TLS.
//!
//! Clients of a port reconnect after this member has given up the keyspace's last replica, and after the keyspace's authorities have changed.

use crate::client::connections::{self, Arrival};
use crate::client::servers::{DefaultEndpoint, ServerFactory};
use crate::health::{Health, Standing};
use crate::net::accept::Acceptor;
use crate::net::connection_limits::ConnectionSlots;
use crate::net::socket_options::Caller;
use crate::net::tls::{KeyspaceClients, PortTls};
use crate::platform::ShardMapCache;
use crate::service::connection_report::holders;
use crate::telemetry::KeyspaceObserver;
use althing_api::health::HealthSwitch;
use althing_api::keyspace::Keyspace;
use althing_api::{ClientServer, PortGuard, PortService, VirtualHosts};
use althing_raft::ids::MemberId;
use althing_routing::limits::tenants::Tenants;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::{ClusterClients, KeyspaceId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Between two looks at what is wanted: a new keyspace takes longer to be made.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// From a replica's departure until its clients are asked to reconnect. By then the keyspace's Service leads elsewhere.
pub(crate) const RECONNECT_DELAY: Duration = Duration::from_secs(30);
/// What Kubernetes takes to update the endpoints of one Service, at the default rate of its controller manager.
const SERVICE_UPDATE: Duration = Duration::from_millis(50);

/// How often a member that is not ready asks the clients of keyspaces that it does not serve to reconnect. Longer than an election.
const SHED_INTERVAL: Duration = Duration::from_secs(5);

/// What is wanted of a keyspace's endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Wanted {
    /// The keyspace's number. Another number under the same name is another keyspace.
    pub(crate) id: u32,
    /// Its port, if it has one.
    pub(crate) port: Option<u16>,
    /// The authorities of its own clients, in PEM, if it has any.
    pub(crate) client_authorities: Option<String>,
    /// Whether its port takes the cluster's certificates beside those.
    pub(crate) admits_cluster_clients: bool,
    /// Whether this member holds one of its shards.
    pub(crate) has_replica: bool,
}

/// The endpoints that the shard map wants. A keyspace that is being made or dropped has one too: what is meant for it must not end up
/// in the default one. The `outdated` ones get no port.
fn wanted(shard_map: &ShardMap, member: MemberId, outdated: &BTreeSet<String>) -> BTreeMap<String, Wanted> {
    let here = holders(shard_map).filter(|(_, holder)| *holder == member);
    let held: BTreeSet<KeyspaceId> = here.map(|(keyspace, _)| keyspace).collect();
    let keyspaces = shard_map.visible().map(|(id, record)| {
        let wanted = Wanted {
            id: id.0,
            port: record.port.filter(|_| !outdated.contains(&record.name)),
            client_authorities: record.client_authorities.clone(),
            admits_cluster_clients: record
                .access
                .as_ref()
                .is_some_and(|access| access.cluster_clients != ClusterClients::Refused),
            has_replica: held.contains(id),
        };
        (record.name.clone(), wanted)
    });
    keyspaces.collect()
}

/// How long Kubernetes takes to drop a member from the Services of its keyspaces.
pub(crate) fn withdrawal_time(shard_map: &ShardMap, member: MemberId) -> Duration {
    let all = wanted(shard_map, member, &BTreeSet::new()).into_values();
    all.filter(|wanted| wanted.has_replica && wanted.port.is_some())
        .map(|_| SERVICE_UPDATE)
        .sum()
}

/// How keyspaces are served.
pub(crate) struct EndpointConfig {
    /// The client port's directory.
    pub(crate) virtual_hosts: VirtualHosts,
    /// The address that ports are bound at.
    pub(crate) ip: IpAddr,
    /// What these ports speak; `None`: plain text.
    pub(crate) tls: Option<PortTls>,
    pub(crate) worker_queues: Vec<mpsc::Sender<Arrival>>,
    /// The connections of all ports.
    pub(crate) client_slots: Arc<ConnectionSlots>,
    /// The limits of each keyspace.
    pub(crate) tenants: Arc<Tenants>,
    /// See [`RECONNECT_DELAY`].
    pub(crate) reconnect_delay: Duration,
}

/// What is open.
pub(crate) struct Endpoints {
    config: EndpointConfig,
    servers: ServerFactory,
    default: DefaultEndpoint,
    open: BTreeMap<String, Endpoint>,
}

struct Endpoint {
    id: u32,
    server: ClientServer,
    /// None for the default keyspace, whose health is told elsewhere.
    health: Option<(Arc<dyn Keyspace>, HealthSwitch)>,
    /// What its health service says.
    is_serving: bool,
    port: Option<Port>,
    /// The port that could not be had and was complained about.
    refused: Option<u16>,
}

/// A port that is listened on, until it is dropped.
struct Port {
    number: u16,
    /// Whose certificates it takes; `None`: it speaks plain text.
    clients: Option<Arc<KeyspaceClients>>,
    accepting: JoinHandle<()>,
    open: PortGuard,
    /// What it has followed last.
    followed: Wanted,
    /// When its clients are to reconnect.
    reconnect_at: Option<Instant>,
}

impl Port {
    /// Takes the authorities that are wanted now; says whether this is still the port that is wanted.
    fn follow(&mut self, wanted: &Wanted, reconnect_delay: Duration) -> bool {
        let authorities = wanted.client_authorities.as_deref();
        let is_followed = match &self.clients {
            Some(clients) => {
                clients.admit_cluster_clients(wanted.admits_cluster_clients);
                clients.trust(authorities).is_ok()
            }
            None => authorities.is_none(),
        };
        if self.followed != *wanted {
            if self.followed.client_authorities != wanted.client_authorities {
                self.open.revoke_connections();
            }
            if self.followed.has_replica && !wanted.has_replica {
                self.reconnect_at = Some(Instant::now() + reconnect_delay);
            }
            self.followed = wanted.clone();
        }
        if self.reconnect_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.open.close_connections();
        }
        is_followed && wanted.port == Some(self.number)
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.accepting.abort();
        // No later change of the authorities would reach them.
        self.open.revoke_connections();
    }
}

impl Endpoints {
    /// Nothing but the client port.
    pub(crate) fn new(config: EndpointConfig, servers: ServerFactory, default: DefaultEndpoint) -> Self {
        Self {
            config,
            servers,
            default,
            open: BTreeMap::new(),
        }
    }

    /// Follows the shard map, and keeps the health services up to date, until the task is aborted; that closes the ports.
    pub(crate) async fn run(mut self, shard_maps: Arc<ShardMapCache>, health: Arc<Health>, member: MemberId) {
        let mut followed = None;
        let (mut shed_at, mut unserved) = (Instant::now(), BTreeSet::new());
        loop {
            let shard_map = shard_maps.current();
            let versions = (shard_map.state.version, health.changes());
            if followed != Some(versions) {
                let outdated = health.outdated_at(shard_map.state.version);
                self.update(&wanted(&shard_map, member, &outdated)).await;
                health.set_endpoints(self.open.values().map(|endpoint| KeyspaceId(endpoint.id)).collect());
                followed = (!self.open.values().any(Endpoint::is_waiting)).then_some(versions);
            }
            drop(shard_map);
            if shed_at <= Instant::now() {
                (shed_at, unserved) = (Instant::now() + SHED_INTERVAL, self.shed(&health, &unserved));
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// A Service ends no connection, and its other endpoints may serve. Returns the keyspaces that this member does not; those that
    /// were `unserved` before lose their clients.
    fn shed(&self, health: &Health, unserved: &BTreeSet<u32>) -> BTreeSet<u32> {
        if health.standing() == Standing::Ready || health.is_draining() {
            return BTreeSet::new();
        }
        let failing = || {
            self.open
                .values()
                .filter(|endpoint| !health.serves(KeyspaceId(endpoint.id)))
        };
        let ports: Vec<_> = failing()
            .filter(|endpoint| unserved.contains(&endpoint.id))
            .filter_map(|endpoint| endpoint.port.as_ref())
            .collect();
        if !ports.is_empty() {
            tracing::info!(
                keyspaces = ports.len(),
                "sending clients away, because this member does not serve their keyspaces"
            );
        }
        for port in ports {
            port.open.close_connections();
        }
        failing().map(|endpoint| endpoint.id).collect()
    }

    /// Closes what is not wanted any more and opens what is.
    pub(crate) async fn update(&mut self, wanted: &BTreeMap<String, Wanted>) {
        let (virtual_hosts, metrics) = (&self.config.virtual_hosts, &self.servers.metrics);
        let mut closing = Vec::new();
        self.open.retain(|name, endpoint| {
            let stays = wanted.get(name).is_some_and(|wanted| wanted.id == endpoint.id);
            if !stays {
                tracing::info!(keyspace = name, "the keyspace has no endpoint any more");
                closing.extend(endpoint.port.take());
                virtual_hosts.remove(name);
                KeyspaceObserver::forget(metrics, name);
            }
            stays
        });
        for (name, wanted) in wanted {
            if !self.open.contains_key(name) {
                let endpoint = self.endpoint(name, wanted.id).await;
                self.open.insert(name.clone(), endpoint);
            }
        }
        // A keyspace that has replaced another takes its port at once: a refused client waits a second before it connects again.
        for mut port in closing {
            port.accepting.abort();
            drop((&mut port.accepting).await);
        }
        // After a drain, the Services of all other keyspaces may be ahead in Kubernetes' queue.
        let queue: Duration = wanted
            .values()
            .filter_map(|wanted| wanted.port)
            .skip(1)
            .map(|_| SERVICE_UPDATE)
            .sum();
        // Two may have changed ports with each other.
        for (name, endpoint) in &mut self.open {
            endpoint.port.take_if(|open| {
                wanted
                    .get(name)
                    .is_none_or(|wanted| !open.follow(wanted, self.config.reconnect_delay + queue))
            });
        }
        for (name, endpoint) in &mut self.open {
            if endpoint.port.is_none()
                && let Some(wanted) = wanted.get(name)
                && let Some(number) = wanted.port
            {
                endpoint.listen(name, number, wanted, &self.config).await;
            }
            if let Some((keyspace, health)) = &endpoint.health
                && keyspace.serving() != endpoint.is_serving
            {
                endpoint.is_serving = !endpoint.is_serving;
                health.set(endpoint.is_serving).await;
            }
        }
        let ports = self
            .open
            .values()
            .filter_map(|endpoint| Some(endpoint.port.as_ref()?.number));
        self.config.client_slots.keyspace_ports.send_replace(ports.collect());
    }

    async fn endpoint(&mut self, name: &str, id: u32) -> Endpoint {
        let virtual_hosts = &self.config.virtual_hosts;
        let (server, health) = if name == KeyspaceId::DEFAULT_NAME {
            let server = self.default.follow(&self.servers, KeyspaceId(id));
            virtual_hosts.replace_default(server.clone());
            (server, None)
        } else {
            let health = HealthSwitch::new().await;
            let (keyspace, server) = self.servers.serve(name, KeyspaceId(id), &health);
            virtual_hosts.put(name, server.clone());
            tracing::info!(keyspace = name, "the keyspace has an endpoint now");
            (server, Some((keyspace, health)))
        };
        Endpoint {
            id,
            server,
            health,
            is_serving: false,
            port: None,
            refused: None,
        }
    }
}

/// The TLS of a keyspace's port, and the clients that it accepts there. An error if the keyspace has authorities of its own and
/// the port has no TLS: a client could not be told from those of other keyspaces.
fn tls_for(
    keyspace: &str,
    authorities: Option<&str>,
    tls: Option<&PortTls>,
) -> io::Result<Option<(PortTls, Arc<KeyspaceClients>)>> {
    let Some(tls) = tls else {
        return match authorities {
            None => Ok(None),
            Some(_) => Err(io::Error::other(
                "its clients have authorities of their own, and this member speaks plain text with clients",
            )),
        };
    };
    let clients = Arc::new(KeyspaceClients::new(keyspace, authorities).map_err(io::Error::other)?);
    Ok(Some((tls.for_keyspace(Arc::clone(&clients)), clients)))
}

impl Endpoint {
    /// Whether a later update has work for it although the same is wanted.
    fn is_waiting(&self) -> bool {
        self.port
            .as_ref()
            .map_or(self.refused.is_some(), |port| port.reconnect_at.is_some())
    }

    async fn listen(&mut self, name: &str, number: u16, wanted: &Wanted, config: &EndpointConfig) {
        let authorities = wanted.client_authorities.as_deref();
        let addr = SocketAddr::new(config.ip, number);
        let bound = async {
            let (tls, clients) = tls_for(name, authorities, config.tls.as_ref())?.unzip();
            if let Some(clients) = &clients {
                clients.admit_cluster_clients(wanted.admits_cluster_clients);
            }
            let acceptor = Acceptor::bind(addr.into(), Caller::Client, tls).await?;
            io::Result::Ok((acceptor, clients))
        };
        match bound.await {
            Ok((acceptor, clients)) => {
                tracing::info!(keyspace = name, %addr, "listens for clients of one keyspace");
                let (port_service, open) = PortService::to(self.server.clone());
                let accepting = connections::accept(
                    acceptor,
                    config.worker_queues.clone(),
                    port_service,
                    Arc::clone(&config.client_slots),
                    (
                        Arc::clone(&config.tenants),
                        Some(config.tenants.get(KeyspaceId(self.id))),
                    ),
                );
                let accepting = tokio::spawn(accepting);
                self.port = Some(Port {
                    number,
                    clients,
                    accepting,
                    open,
                    followed: wanted.clone(),
                    reconnect_at: None,
                });
                self.refused = None;
            }
            Err(error) if self.refused == Some(number) => {
                tracing::debug!(keyspace = name, %addr, %error, "still cannot listen for clients of this keyspace");
            }
            Err(error) => {
                self.refused = Some(number);
                tracing::warn!(keyspace = name, %addr, %error, "cannot listen for clients of this keyspace; trying on. Is the port taken?");
            }
        }
    }
}

#[cfg(test)]
mod tests;
