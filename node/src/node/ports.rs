//! Binds a node's ports.

use super::{NodeError, StartOptions};
use crate::config::Config;
use crate::config::listen_address::ListenAddress;
use crate::config::tls::scheme;
use crate::net::accept::Acceptor;
use crate::net::socket_options::Caller;
use crate::net::tls::{PortTls, Tls};
use crate::node_info::NodeInfo;
use althing_raft::ids::MemberId;
use althing_routing::replicas::member_info::MemberInfo;

/// The ports that a node listens on from its start.
pub(super) struct Ports {
    pub(super) clients: Vec<Acceptor>,
    /// At least one.
    pub(super) peers: Vec<Acceptor>,
    pub(super) admin: Option<Acceptor>,
    /// Ports for metrics and checks of health alone.
    pub(super) metrics: Vec<Acceptor>,
}

impl Ports {
    pub(super) async fn bind(config: &Config, options: &StartOptions, tls: &Tls) -> Result<Self, NodeError> {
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

    pub(super) fn admin_addr(&self) -> Option<&ListenAddress> {
        self.admin.as_ref().map(Acceptor::addr)
    }

    /// What the member tells others about itself: the settings, or else the addresses that are bound.
    pub(super) fn node_info(&self, me: MemberId, config: &Config) -> NodeInfo {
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
