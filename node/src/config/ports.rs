//! Where a member may listen. Whoever reaches a peer or admin port without TLS controls the cluster.

use super::Reader;
use althing_admin::address::host_port;
use std::net::{Ipv4Addr, SocketAddr};

/// The only setting that is true or false.
pub(super) const TRUSTED_NETWORK: &str = "trusted_network";

/// The host of `HOST:PORT` or of a URL; an IPv6 address keeps its brackets.
pub(crate) fn host_of(address: &str) -> &str {
    let address = host_port(address).unwrap_or(address);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether other machines can reach a port.
pub(crate) fn is_exposed(addr: SocketAddr) -> bool {
    !addr.ip().to_canonical().is_loopback()
}

impl Reader<'_> {
    /// Refuses ports without TLS that other machines reach, unless the network is said to be trusted.
    pub(super) fn check_plain_ports(&mut self, ports: [(&str, Option<SocketAddr>); 2], has_tls: bool) {
        let given = self.get(TRUSTED_NETWORK).unwrap_or_else(|| "false".to_owned());
        let is_trusted = given.parse::<bool>();
        self.check(is_trusted.is_ok(), || {
            format!("{TRUSTED_NETWORK} {given:?} must be true or false")
        });
        if has_tls || is_trusted == Ok(true) {
            return;
        }
        for (key, addr) in ports {
            if let Some(addr) = addr.filter(|addr| is_exposed(*addr)) {
                self.problems.push(format!(
                    "{key} {addr} has no TLS, so whoever reaches it controls the cluster: give --peer-cert-file, --peer-key-file and \
                     --peer-ca-file, or --trusted-network if only members and administrators can reach it"
                ));
            }
        }
    }

    /// Refuses to tell others an address that the default on loopback does not serve.
    pub(super) fn check_advertised(&mut self, port: &str, number: u16, advertised: &[String]) {
        let is_default = |address: &&String| {
            let host = host_of(address);
            host == "localhost" || host.parse() == Ok(Ipv4Addr::LOCALHOST)
        };
        if self.get(&format!("{port}_addr")).is_none()
            && let Some(address) = advertised.iter().find(|address| !is_default(address))
        {
            self.problems.push(format!(
                "advertise_{port} is {address:?}, but the member listens at 127.0.0.1 only: give --{port}-addr, such as 0.0.0.0:{number}"
            ));
        }
    }
}
