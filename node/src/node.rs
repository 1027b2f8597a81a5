//! Starts a node and shuts it down.
//!
//! Each folder creates and starts its own parts. This file has the order, and connects what the folders must not know of each other.

mod allocator_purge;
mod cluster_level;
mod dismissal;
mod outdated_peer;
pub(crate) mod outdated_peer_url;
mod repair;
mod shutdown_delay;
mod start_options;

pub use dismissal::MemberDismissal;
pub use repair::RepairError;
pub(crate) use start_options::StartOptions;

use crate::admin;
use crate::client::endpoints::Endpoints;
use crate::client::port::ClientPort;
use crate::client::readiness::ReadinessProbe;
use crate::client::servers::{DefaultEndpoint, ServerFactory};
use crate::client::{balancer, withdrawal};
use crate::clock::Clock;
use crate::config::Config;
use crate::config::listen_address::ListenAddress;
use crate::config::tls::scheme;
use crate::formation::{Formation, FormationError};
use crate::health::Health;
use crate::integrity::{self, IntegrityService};
use crate::join::{Joiner, Way};
use crate::net::accept::Acceptor;
use crate::net::connect::Connector;
use crate::net::connection_limits::{ConnectionLimits, ConnectionSlots};
use crate::net::socket_options::Caller;
use crate::net::tls::{PortTls, Tls};
use crate::node_info::NodeInfo;
use crate::peer_service::PeerService;
use crate::platform::member::{Member, start_born};
use crate::platform::revision_client::RevisionClient;
use crate::platform::{RequestLayer, Scheduler};
use crate::replica::outbound::Outbound;
use crate::replica::{ReplicaThreads, Replicas, stall_watch};
use crate::runtime::{Tasks, Workers, threads_wanted};
use crate::service::invitations::Invitations;
use crate::service::keyspace::RoutedKeyspace;
use crate::service::keyspace_names::MetaKeyspaceNames;
use crate::service::local_member::LocalMember;
use crate::service::quota;
use crate::service::root_user::RootPassword;
use crate::setup::Setup;
use crate::storage::error::VolumeError;
use crate::storage::identity::draw;
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::{RequestObserver, Telemetry, Tracer};
use crate::transport::peer_threads::PeerThreads;
use crate::transport::rpc::measure_round_trips;
use crate::transport::{Transport, listener, peer_search};
use althing_admin::volume::{EXIT_OTHER_RELEASE, EXIT_VOLUME_UNUSABLE};
use althing_api::{Clients, ServerSettings};
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::message::Message;
use althing_routing::health::HealthMonitor;
use althing_routing::keyspace::LoggedTerms;
use althing_routing::keyspace::publish_terms;
use althing_routing::replicas::lifecycle::{LifecycleError, ReplicaRegister, forget_groups};
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::scheduler::auto_compaction::AutoCompactor;
use althing_shard::AllocationId;
use althing_shard::peer_addresses::Address;
use althing_shard::scheduler::Limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its volume cannot be used.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// A replica cannot be started.
    #[error(transparent)]
    Replica(#[from] LifecycleError),
    /// A port is taken, or not allowed.
    #[error("cannot listen on {addr} ({what}): {source}")]
    Listen {
        /// The address.
        addr: ListenAddress,
        /// What for.
        what: &'static str,
        /// Why not.
        source: io::Error,
    },
    /// A file of TLS is missing, or does not fit the others.
    #[error("TLS: {0}")]
    Tls(String),
    /// A key for tokens is missing, or cannot be used.
    #[error("auth_token: {0}")]
    Tokens(String),
    /// The password of the user root cannot be used.
    #[error("root_password_file: {0}")]
    RootPassword(String),
    /// The volume is whole, but not for this kind of start.
    #[error("{0}")]
    Refused(String),
    /// No thread could be had.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

impl NodeError {
    /// The exit code by which a supervisor knows what to do with the volume; `None` if the volume is not the problem, or a
    /// restart may help.
    #[must_use]
    pub fn exit_code(&self) -> Option<u8> {
        match self {
            Self::Volume(error) if error.is_final() => Some(EXIT_VOLUME_UNUSABLE),
            Self::Volume(error) => error.is_of_other_release().then_some(EXIT_OTHER_RELEASE),
            Self::Replica(_)
            | Self::Listen { .. }
            | Self::Tls(_)
            | Self::Tokens(_)
            | Self::RootPassword(_)
            | Self::Refused(_)
            | Self::Thread(_) => None,
        }
    }
}

/// What the event loop sends through.
struct Network {
    transport: Arc<Transport>,
    revision_client: RevisionClient,
}

impl Outbound for Network {
    fn send(&self, to: MemberId, messages: Vec<Message>) {
        self.transport.peers.send(to, messages);
    }

    fn connect_to(&self, peers: BTreeMap<MemberId, Address>) {
        self.transport.peers.update(peers);
    }

    fn close_incoming(&self, peer: MemberId) -> Vec<SocketAddr> {
        self.transport.peers.incoming.dismiss(peer)
    }

    fn send_snapshot(&self, group: GroupId, to: MemberId, term: Term) {
        self.transport.snapshots.send(group, to, term);
    }

    fn allocate_revisions(&self, group: GroupId, allocation: AllocationId, count: u32) {
        self.revision_client.allocate(group, allocation, count);
    }
}

/// How often to look whether the node is ready: a supervisor waits for it.
const READY_INTERVAL: Duration = Duration::from_millis(50);

/// The ports that a node listens on from its start.
struct Ports {
    clients: Vec<Acceptor>,
    /// At least one.
    peers: Vec<Acceptor>,
    admin: Option<Acceptor>,
    /// Ports for metrics and checks of health alone.
    metrics: Vec<Acceptor>,
}

impl Ports {
    async fn bind(config: &Config, options: &StartOptions, tls: &Tls) -> Result<Self, NodeError> {
        let mut clients = Vec::new();
        for addr in &config.client_addrs {
            let tls = tls.client_port().filter(|_| config.tls.protects(addr));
            clients.push(listen(addr.clone(), &config.client_addrs, Caller::Client, tls, "clients").await?);
        }
        let mut peer_ports = options.peer_addrs.clone();
        if peer_ports.is_empty() {
            peer_ports.push((config.peer_addr.into(), true));
        }
        let peer_addrs: Vec<_> = peer_ports.iter().map(|(addr, _)| addr.clone()).collect();
        let mut peers = Vec::new();
        for (addr, has_tls) in peer_ports {
            peers.push(
                listen(
                    addr,
                    &peer_addrs,
                    Caller::Peer,
                    tls.peer_port().filter(|_| has_tls),
                    "peers",
                )
                .await?,
            );
        }
        let admin = match config.admin_addr {
            Some(addr) => Some(listen(addr.into(), &[], Caller::Admin, tls.admin_port(), "admin API").await?),
            None => None,
        };
        let mut metrics = Vec::new();
        for addr in &config.metrics_addrs {
            let tls = tls.metrics_port().filter(|_| config.tls.protects(addr));
            metrics.push(listen(addr.clone(), &config.metrics_addrs, Caller::Admin, tls, "metrics").await?);
        }
        let addrs = config
            .client_addrs
            .iter()
            .chain(&config.metrics_addrs)
            .chain(&peer_addrs);
        for (port, addr) in clients.iter_mut().chain(&mut metrics).chain(&mut peers).zip(addrs) {
            if options.optional_tls_addrs.contains(addr) {
                port.allow_plain_text();
            }
        }
        Ok(Self {
            clients,
            peers,
            admin,
            metrics,
        })
    }

    fn admin_addr(&self) -> Option<&ListenAddress> {
        self.admin.as_ref().map(Acceptor::addr)
    }

    /// What the member tells others about itself: the settings, or else the addresses that are bound.
    fn node_info(&self, me: MemberId, config: &Config) -> NodeInfo {
        let mut client_urls = config.advertise_client.clone();
        if client_urls.is_empty() {
            let url = |port: &Acceptor| format!("{}://{}", scheme(port.tls().is_some()), port.addr());
            client_urls.extend(self.clients.iter().map(url));
        }
        let peer_address = config.advertise_peer.clone();
        let advertised = MemberInfo {
            name: config.name.clone(),
            peer_address: peer_address.unwrap_or_else(|| self.peers[0].addr().to_string()),
            client_urls,
            ..MemberInfo::default()
        };
        let admin_url = config.advertise_admin.clone();
        let scheme = config.tls.peer_scheme();
        let admin_url = admin_url.or_else(|| self.admin_addr().map(|addr| format!("{scheme}://{addr}")));
        NodeInfo::new(me, advertised, config.labels.clone(), admin_url.unwrap_or_default())
    }
}

async fn listen(
    addr: ListenAddress,
    list: &[ListenAddress],
    caller: Caller,
    tls: Option<PortTls>,
    what: &'static str,
) -> Result<Acceptor, NodeError> {
    let bound = Acceptor::bind_among(addr.clone(), list, caller, tls).await;
    bound.map_err(|source| NodeError::Listen { addr, what, source })
}

/// A running node.
pub struct Node {
    clock: Clock,
    /// For a node that was started with the members of a new cluster.
    formation: Option<Formation>,
    pub(crate) member: Arc<LocalMember>,
    pub(crate) layer: Arc<RequestLayer>,
    transport: Arc<Transport>,
    /// Kept for as long as calls are answered.
    _peer_service: Arc<PeerService>,
    integrity: Arc<IntegrityService>,
    replicas: ReplicaThreads,
    clients: ClientPort,
    tasks: Tasks,
    net: Workers,
}

impl Node {
    /// Opens the volume, binds the ports and starts everything. Needs tokio's multi-threaded runtime.
    ///
    /// # Errors
    /// If the volume, a port, a file of TLS or the settings cannot be used.
    pub async fn start(config: Config, tracer: Tracer) -> Result<Self, NodeError> {
        Self::start_with(config, &StartOptions::default(), tracer).await
    }

    pub(crate) async fn start_with(
        mut config: Config,
        options: &StartOptions,
        tracer: Tracer,
    ) -> Result<Self, NodeError> {
        let clock = Clock::start();
        let tls = tokio::task::block_in_place(|| Tls::load(&config.tls)).map_err(NodeError::Tls)?;
        let logins = tokio::task::block_in_place(|| config.logins.load()).map_err(NodeError::Tokens)?;
        let root_password = config.logins.root_password_file.clone();
        let root_password = root_password
            .map(|file| RootPassword::load(file, logins.clone()))
            .transpose();
        let root_password = root_password.map_err(NodeError::RootPassword)?;
        // Ports first: a second process on the same machine fails before it touches anything. None of them is served yet.
        let ports = Ports::bind(&config, options, &tls).await?;
        // Then the volume: it says which member this is. A member that could break its promises ends here, before it says a word.
        let (identity, volume) = tokio::task::block_in_place(|| options.open_volume(&mut config))?;
        let boot = draw().map_err(VolumeError::from)?;
        let net = Workers::start(threads_wanted().max(config.raft_threads)).map_err(NodeError::Thread)?;
        let node = ports.node_info(identity.member(), &config);
        let setup = Setup {
            tracer,
            ..Setup::new(config, clock, node)
        };
        let disk = Arc::new(VolumeStatus::measured(&setup));
        tracing::info!(
            member = %setup.node.me, name = setup.config.name, version = env!("CARGO_PKG_VERSION"),
            clients = ports.clients.first().map(|port| display(port.addr())), peers = %ports.peers[0].addr(),
            admin = ports.admin_addr().map(display),
            shards = volume.groups.len(), "the volume is open"
        );

        // Handles before threads, because they go round in a circle: replicas send through the transport and ask the request layer for
        // revisions, and both of these use the replicas. What comes in before the event loop runs waits in its mailbox.
        let replicas = Replicas::new(&setup, net.handles().count());
        if let Some(cluster) = identity.cluster() {
            let recalled = replicas.membership.recall_survivor(cluster);
            recalled.map_err(|error| NodeError::Refused(format!("cannot list the data directory: {error}")))?;
        }
        integrity::begin(&setup.config, volume.damage.as_ref(), &replicas.stores);
        let triage = integrity::FatalErrorTriage::install(&replicas.stores, &volume);
        let register = ReplicaRegister::new(volume.retired).with_unused(volume.unused);
        let steps = replicas.steps(volume.engine.clone(), register);
        let connector = Connector::new(tls.calls().filter(|_| !options.calls_in_plain_text));
        let workers = net.handles().map(|(_, handle)| handle.clone());
        let transport = Transport::new(
            &setup,
            &replicas,
            disk.disk_space.clone(),
            connector,
            PeerThreads::new(workers.collect(), setup.config.raft_threads),
        );
        let rpc = Arc::clone(&transport.rpc);
        let platform = Member::new(&setup, &replicas, Arc::clone(&steps), rpc, Arc::clone(&disk), boot);
        let layer = RequestLayer::new(platform.clone(), boot);
        let monitor = HealthMonitor::new(&layer, setup.config.election_timeout);
        let peer_service = PeerService::start(&layer, &transport.rpc, Arc::clone(&setup.requests));
        let scheduler = Scheduler::new(&layer, Limits::PRODUCTION);

        // The threads before the replicas: to open a replica, its first record must be written.
        let network = Network {
            transport: Arc::clone(&transport),
            revision_client: RevisionClient::new(Arc::clone(&replicas.handle), Arc::clone(&layer), net.first().clone()),
        };
        let threads = replicas.start(&steps, volume.wal, &disk, boot, network, &net);
        let (threads, born) = threads.map_err(NodeError::Thread)?;
        let logged_terms = LoggedTerms::of(volume.groups.get(&GroupId::META).into_iter().flat_map(|meta| {
            let applied = meta.store.applied().position.index;
            meta.start.entries.iter().filter(move |entry| entry.index > applied)
        }));
        // The replicas before the ports are served: a peer or an operator that calls finds the cluster that the volume names.
        let node = Arc::clone(&setup.node);
        let initial_cluster = setup.config.initial_cluster.clone();
        let way = match initial_cluster {
            Some(_) => Way::Founds,
            None if setup.config.self_managed => Way::Invited,
            None => Way::Operated,
        };
        let joiner = Joiner::start(node, steps, platform.clone(), identity, volume.groups, way).await?;
        let joiner = Arc::new(joiner);
        let formation = initial_cluster.map(|initial| Formation {
            initial,
            rules: options.formation.clone(),
            node: Arc::clone(&setup.node),
            transport: Arc::clone(&transport),
            joiner: Arc::clone(&joiner),
        });

        // Why the node is not ready yet, before the ports that say it.
        let health = Arc::<Health>::default();
        let probe = ReadinessProbe::start(&setup, &replicas, Arc::clone(&disk), Arc::clone(&health));
        let connections = ConnectionLimits::of_this_process(setup.budgets.total);
        let client_slots = Arc::new(ConnectionSlots::new(connections.clients));
        let mut member = LocalMember::new(&setup, &replicas, Arc::clone(&disk), health, Arc::clone(&client_slots));
        member.reconfiguration_check = options.checks_reconfiguration.then(|| Arc::clone(&transport));
        if options.calls_in_plain_text {
            member.peer_scheme = scheme(false);
        }
        member.logged_terms = logged_terms;
        member.has_etcd_certificates = options.replaces_etcd;
        member.certificates_log_in = !options.ignores_certificate_users;
        member.takeover.set_pending(options.awaits_takeover);
        let member = Arc::new(member);
        let client_uses = Clients::default();
        let servers = ServerFactory {
            keyspace: Box::new(RoutedKeyspace::source(Arc::clone(&member), Arc::clone(&layer))),
            settings: ServerSettings {
                limits: setup.config.limits,
                logins: logins.clone(),
                clients: client_uses.clone(),
                origins: setup.config.cors.clone(),
            },
            observer: Arc::new(RequestObserver::new(Arc::clone(&setup.metrics), setup.tracer.clone())),
            metrics: Arc::clone(&setup.metrics),
        };
        let default_id = layer.shard_maps.current().state.default_keyspace();
        let default_endpoint = DefaultEndpoint::new(&servers, default_id).await;
        let default = default_endpoint.keyspace();
        let names = Arc::new(MetaKeyspaceNames::new(&setup, Arc::clone(&layer.shard_maps), &replicas));
        let (clients, endpoint_config) = ClientPort::start(
            ports.clients,
            (&default_endpoint, Arc::<MetaKeyspaceNames>::clone(&names)),
            client_slots,
            &replicas,
            &net,
        );
        let endpoints = Endpoints::new(endpoint_config, servers, default_endpoint);
        let shard_maps = Arc::clone(&layer.shard_maps);
        let admin = admin::Context {
            member: Arc::clone(&member),
            clock,
            joiner: Arc::clone(&joiner),
            transport: Arc::clone(&transport),
            scheduler: Arc::clone(&scheduler),
            layer: Arc::clone(&layer),
            shard_maps: Arc::clone(&shard_maps),
            tracer: setup.tracer.clone(),
            renewals: Arc::default(),
            clients: client_uses,
            keyspace_names: names,
            looks: Arc::default(),
            logins,
            reads: setup.config.tls.admin_reads,
            has_public_ca: options.has_public_peer_ca,
        };
        // For the admin pages of other members.
        peer_service.describe_by(Arc::new(admin.clone()));
        let integrity = Arc::new(IntegrityService {
            config: Arc::clone(&setup.config),
            member: Arc::clone(&member),
            platform: platform.clone(),
            transport: Arc::clone(&transport),
            imports: Arc::clone(&replicas.imports),
            engine: volume.engine,
            damage: volume.damage,
            work: Default::default(),
            _triage: triage,
        });
        peer_service.check_by(Arc::clone(&integrity));

        // Everything that goes on by itself. The order does not matter here: none of these waits for another.
        let mut tasks = Tasks::default();
        tasks.spawn(tls.follow());
        tasks.spawn(allocator_purge::run(setup.memory_limit.total()));
        tasks.spawn(Arc::clone(&member).count_clients(Arc::clone(&replicas.tenants)));
        tasks.spawn(Arc::clone(&integrity).run());
        tasks.spawn(withdrawal::run(Arc::clone(&member)));
        tasks.spawn(balancer::run(Arc::clone(&member), Arc::clone(&layer)));
        tasks.spawn(cluster_level::follow(
            Arc::clone(&admin.shard_maps),
            Arc::clone(&member.node),
            Arc::clone(&joiner),
        ));
        let initial_peers = setup.config.initial_peers.clone();
        let peers_each = connections.peers.div_ceil(ports.peers.len());
        for port in ports.peers {
            tasks.spawn(listener::run(
                port,
                Arc::clone(&transport),
                Arc::clone(&joiner),
                peers_each,
            ));
        }
        tasks.spawn(peer_search::run(Arc::clone(&transport), initial_peers));
        tasks.spawn(measure_round_trips(Arc::clone(&transport.rpc)));
        let admins_each = connections.admins_of_each(usize::from(ports.admin.is_some()) + ports.metrics.len());
        tasks.spawn(Arc::clone(&member.takeover).then(admin::tenant_upkeep::run(admin.clone())));
        if let Some(port) = ports.admin {
            tasks.spawn(admin::serve(port, admin, admins_each));
        }
        for port in ports.metrics {
            tasks.spawn(admin::serve_probes(port, default.clone(), admins_each));
        }
        if let Some(password) = root_password {
            tasks.spawn(Arc::clone(&member.takeover).then(password.keep(Arc::clone(&member), default)));
        }
        tasks.spawn(probe.run(Arc::clone(&shard_maps), Arc::clone(&member), clients.health.clone()));
        tasks.spawn(endpoints.run(Arc::clone(&shard_maps), Arc::clone(&member.health), setup.node.me));
        tasks.spawn(Arc::clone(&disk).watch());
        tasks.spawn(stall_watch::watch(Arc::clone(&replicas.handle), disk));
        tasks.spawn(Arc::clone(&member.defragmenter).keep_in_proportion());
        let recorder = Arc::clone(&member.recorder);
        tasks.spawn(recorder.run(Arc::clone(&transport), Arc::clone(&shard_maps), Arc::clone(&scheduler)));
        if setup.config.self_managed {
            let invitations = Invitations {
                transport: Arc::clone(&transport),
                replicas: Arc::clone(&replicas.handle),
                status: Arc::clone(&replicas.status),
                stores: Arc::clone(&replicas.stores),
            };
            // A member that joined during a takeover could load beside another one.
            tasks.spawn(Arc::clone(&member.takeover).then(invitations.run()));
        }
        if let Some(quota_bytes) = setup.config.quota_bytes {
            let (scheduler, shard_maps) = (Arc::clone(&scheduler), Arc::clone(&shard_maps));
            let keep = quota::keep(quota_bytes, scheduler, shard_maps, Arc::clone(&replicas.status));
            tasks.spawn(Arc::clone(&member.takeover).then(keep));
        }
        tasks.spawn(publish_terms(Arc::clone(&layer), Arc::clone(&scheduler)));
        tasks.spawn(scheduler.run());
        tasks.spawn(monitor.run());
        tasks.spawn(forget_groups(shard_maps));
        tasks.spawn(start_born(platform, born));
        tasks.spawn(Arc::clone(&layer.cross_shard).sweep());
        tasks.spawn(Arc::clone(&layer.cross_shard).watch_locks());
        tasks.spawn(Arc::clone(&layer.lessors).run());
        if let Some(retention) = setup.config.auto_compaction {
            tasks.spawn(Arc::clone(&member.takeover).then(AutoCompactor::new(&layer, retention).run()));
        }
        Ok(Self {
            clock,
            formation,
            member,
            layer,
            transport,
            _peer_service: peer_service,
            integrity,
            replicas: threads,
            clients,
            tasks,
            net,
        })
    }

    /// Forms a cluster with the members of the settings' `initial_cluster`. Ends at once if there is none, or if the volume names a cluster.
    ///
    /// # Errors
    /// If the node must not take part in a new cluster, or cannot.
    pub async fn form_cluster(&self) -> Result<(), FormationError> {
        match &self.formation {
            Some(formation) => formation.run().await,
            None => Ok(()),
        }
    }

    /// Ends when the node serves clients, and the list of members says where they reach it.
    pub async fn ready(&self) {
        while !((self.member.health.takes_clients() || self.follows_as_learner()) && self.is_listed()) {
            tokio::time::sleep(READY_INTERVAL).await;
        }
    }

    /// Ends when the meta group has a leader. `all_led` would not do: it holds until the event loop has first reported.
    pub(crate) async fn has_leader(&self) {
        let leader = || self.member.status.soft(GroupId::META)?.leader;
        while leader().is_none() {
            tokio::time::sleep(READY_INTERVAL).await;
        }
    }

    /// A supervisor must not wait for a promotion that a client orders after the start.
    fn follows_as_learner(&self) -> bool {
        self.member.awaits_promotion() && self.member.status.all_led([GroupId::META])
    }

    /// Whether the list of members has what this one says of itself.
    fn is_listed(&self) -> bool {
        let node = &self.member.node;
        self.member
            .info_of(node.me)
            .is_some_and(|listed| listed.corrected(&node.advertised).is_none())
    }

    /// Has the node's metrics exported over OTLP, for as long as the node runs.
    pub fn export_metrics(&self, telemetry: &Telemetry) {
        // The exporter outlives the node.
        let (scraper, maps) = (
            Arc::downgrade(&self.member.scraper),
            Arc::downgrade(&self.layer.shard_maps),
        );
        telemetry.export_metrics(move || {
            let (scraper, map) = (scraper.upgrade(), maps.upgrade().map(|maps| maps.current()));
            async move { scraper?.text(map?).await }
        });
    }

    /// Goes down in order. Takes at most about the sum of the timeouts for the handover and for clients, and the last sync.
    pub async fn shutdown(mut self) {
        tracing::info!("shutting down");
        // Not ready first: clients that watch it go elsewhere, and all others are still served.
        self.member.health.drain();
        self.clients.health.shut_down().await;
        if !self.transport.peers.connected().is_empty() {
            self.clients.thin_out().await;
        }
        // Then leadership, while requests still come in: the new leaders take them, and no client waits for an election.
        self.replicas.hand_over().await;
        self.replicas.decline_leadership();
        // Then no new requests or connections, and the end of those there are.
        self.clients.dismiss().await;
        self.member.replicas.stop();
        self.clients.finish(self.clock).await;
        self.layer.cross_shard.drain().await;
        self.replicas.finish_commands().await;
        // The admin port is among these tasks, so an operator could watch until now.
        self.tasks.abort();
        self.transport.close();
        // The log and the state last: nothing writes into them any more. The worker threads end after the event loop, which runs on one.
        let replicas = self.replicas.stop().await;
        let joined = tokio::task::block_in_place(|| replicas.and(self.net.stop()));
        if joined.is_err() {
            tracing::error!("a thread panicked");
        }
        tracing::info!("stopped");
    }
}

/// Raises the soft limit of file descriptors to the hard one. The soft one is 1,024 nearly everywhere, for the sake of programs that
/// use `select`.
///
/// # Errors
/// If the system refuses; the limit is what it was.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    Ok(setrlimit(Resource::Nofile, raised)?)
}
