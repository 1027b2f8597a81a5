//! The order in which a node starts.
//!
//! Each folder creates its own parts. This file connects what the folders must not know of each other.

use super::ports::Ports;
use super::{Node, NodeError, StartOptions, upkeep};
use crate::admin;
use crate::client::endpoints::Endpoints;
use crate::client::port::ClientPort;
use crate::client::readiness::ReadinessProbe;
use crate::client::servers::{DefaultEndpoint, ServerFactory};
use crate::clock::Clock;
use crate::config::Config;
use crate::formation::Formation;
use crate::health::Health;
use crate::integrity::{self, IntegrityService};
use crate::join::{Joiner, Way};
use crate::net::connect::Connector;
use crate::net::connection_limits::{ConnectionLimits, ConnectionSlots};
use crate::net::tls::Tls;
use crate::peer_service::PeerService;
use crate::platform::member::{Member, start_born};
use crate::platform::revision_client::RevisionClient;
use crate::platform::{RequestLayer, Scheduler};
use crate::replica::outbound::Outbound;
use crate::replica::{Replicas, stall_watch};
use crate::runtime::{Workers, threads_wanted};
use crate::service::keyspace::RoutedKeyspace;
use crate::service::keyspace_names::MetaKeyspaceNames;
use crate::service::local_member::LocalMember;
use crate::service::root_user::RootPassword;
use crate::setup::Setup;
use crate::storage::error::VolumeError;
use crate::storage::identity::draw;
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::{RequestObserver, Tracer};
use crate::transport::peer_threads::PeerThreads;
use crate::transport::{Transport, listener};
use althing_api::{Clients, ServerSettings};
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::message::Message;
use althing_routing::health::HealthMonitor;
use althing_routing::keyspace::LoggedTerms;
use althing_routing::replicas::lifecycle::ReplicaRegister;
use althing_shard::AllocationId;
use althing_shard::peer_addresses::Address;
use althing_shard::scheduler::Limits;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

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
        // Ports first: a second process on the same machine fails before it touches anything. Only probes are served yet.
        let mut ports = Ports::bind(&config, options, &tls).await?;
        // Then the volume: it says which member this is. A member that could break its promises ends here, before it says a word.
        let (admin_port, opened) =
            admin::opening::serve_while(ports.admin.take(), || options.open_volume(&mut config)).await;
        ports.admin = admin_port;
        let (identity, volume) = opened?;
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
        let joiner = Joiner::start(node, Arc::clone(&steps), platform.clone(), identity, volume.groups, way).await?;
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
        member.logged_terms = logged_terms;
        options.apply_to(&mut member, &transport);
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
        let mut tasks = upkeep::spawn(&setup, &replicas, &admin, steps, integrity.engine.clone());
        tasks.spawn(tls.follow());
        tasks.spawn(Arc::clone(&integrity).run());
        let peers_each = connections.peers.div_ceil(ports.peers.len());
        for port in ports.peers {
            tasks.spawn(listener::run(
                port,
                Arc::clone(&transport),
                Arc::clone(&joiner),
                peers_each,
            ));
        }
        let admins_each = connections.admins_of_each(usize::from(ports.admin.is_some()) + ports.metrics.len());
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
        tasks.spawn(monitor.run());
        tasks.spawn(start_born(platform, born));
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
}
