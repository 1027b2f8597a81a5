//! The addresses that Kubernetes gives to nodes, pods and Services. The machines always reach each other by IPv4 too.

use super::layout::{API_SERVICE, CONTROL, DNS_SERVICE, Node, PODS, SERVICES};

/// The network of a bed's Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodNetwork {
    /// IPv4 only, in the domain `cluster.local`.
    Ipv4,
    /// IPv6 only, with unique local addresses, in another domain.
    Ipv6,
}

impl PodNetwork {
    pub(super) const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    fn pick(self, ipv4: impl ToString, ipv6: impl ToString) -> String {
        match self {
            Self::Ipv4 => ipv4.to_string(),
            Self::Ipv6 => ipv6.to_string(),
        }
    }

    /// The cluster's DNS domain.
    pub fn domain(self) -> String {
        self.pick("cluster.local", "corp.test")
    }

    pub(super) fn control(self) -> String {
        self.pick(CONTROL, "fd5a::10")
    }

    pub(super) fn node(self, node: Node) -> String {
        self.pick(node.address(), format!("fd5a::2{}", node.number()))
    }

    pub(super) fn pods(self) -> String {
        self.pick(PODS, "fd5a:1::/48")
    }

    pub(super) fn pods_of(self, node: Node) -> String {
        self.pick(node.pods(), format!("fd5a:1:0:{}::/64", node.number()))
    }

    pub(super) fn services(self) -> String {
        self.pick(SERVICES, "fd5a:2::/112")
    }

    pub(super) fn api_service(self) -> String {
        self.pick(API_SERVICE, "fd5a:2::1")
    }

    pub(super) fn dns_service(self) -> String {
        self.pick(DNS_SERVICE, "fd5a:2::a")
    }

    pub(super) fn default_route(self) -> String {
        self.pick("0.0.0.0/0", "::/0")
    }
}
