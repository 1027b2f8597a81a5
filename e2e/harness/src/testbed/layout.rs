//! Names and addresses of a test bed. All addresses are from 198.18.0.0/15, which RFC 2544 reserves for benchmarks, so
//! that they match no real network. The host cannot reach them: the bridge is in a network namespace, so several beds
//! can use the same addresses at the same time.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// The machine of the apiserver, its store, the controllers and the scheduler. It is also the nodes' gateway.
pub const CONTROL: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 10);
/// Service address of the apiserver.
pub const API_SERVICE: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);
/// Service address of CoreDNS.
pub const DNS_SERVICE: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 10);
/// Address range of Services.
pub const SERVICES: &str = "198.19.0.0/20";
/// Address range of the pods of all nodes.
pub const PODS: &str = "198.18.128.0/17";
/// URL of the apiserver inside the bed.
pub const API_URL: &str = "https://198.18.0.10:6443";

/// One of the three nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Node {
    /// `n1`
    N1,
    /// `n2`
    N2,
    /// `n3`
    N3,
}

impl Node {
    /// All nodes.
    pub const ALL: [Self; 3] = [Self::N1, Self::N2, Self::N3];

    /// The node's number: 1, 2 or 3.
    pub const fn number(self) -> u8 {
        match self {
            Self::N1 => 1,
            Self::N2 => 2,
            Self::N3 => 3,
        }
    }

    /// The node's address on the bridge.
    pub const fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, 0, 20 + self.number())
    }

    /// The address range of its pods.
    pub fn pods(self) -> String {
        format!("198.18.{}.0/24", 128 + self.number())
    }

    /// Name of the bridge's port to the node, in the control machine's network.
    pub fn port(self) -> String {
        format!("to-{self}")
    }

    /// The node with this Kubernetes name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|node| node.to_string() == name)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.number())
    }
}
