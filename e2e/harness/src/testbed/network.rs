//! The test bed's network: a bridge in the control machine, a veth pair to each node, and routes to each node's pods.

use std::process::Command;

use super::PodNetwork;
use super::layout::{CONTROL, Node, SERVICES};
use crate::command::{run, run_with_input};
use crate::error::Result;
use crate::machine::Machine;

/// Creates the interfaces and routes of newly booted machines.
///
/// # Errors
/// The kernel refuses one of them.
pub(super) fn connect(control: &Machine, nodes: &[(Node, &Machine)]) -> Result<()> {
    let mut at_control = format!(
        "link add br0 type bridge\n\
         addr add {CONTROL}/24 dev br0\n\
         link set br0 up\n"
    );
    for (node, machine) in nodes {
        let port = node.port();
        at_control += &format!(
            "link add {port} type veth peer name eth0 netns {}\n\
             link set {port} master br0 up\n",
            machine.init.pid
        );
    }
    for node in Node::ALL {
        at_control += &format!("route add {} via {}\n", node.pods(), node.address());
    }
    at_control += &service_route("add", Node::N1);
    // The process that runs `ip` resolves `netns <pid>`, so it must see the host's pids.
    batch(control, &at_control)?;
    for (node, machine) in nodes {
        let mut at_node = format!(
            "addr add {}/24 dev eth0\n\
             link set eth0 up\n\
             route add default via {CONTROL}\n",
            node.address()
        );
        for other in Node::ALL.into_iter().filter(|other| other != node) {
            at_node += &format!("route add {} via {}\n", other.pods(), other.address());
        }
        batch(machine, &at_node)?;
    }
    Ok(())
}

/// Adds the addresses and routes of [`PodNetwork::Ipv6`] to connected machines.
///
/// # Errors
/// The kernel has no IPv6.
pub(super) fn add_ipv6(control: &Machine, nodes: &[(Node, &Machine)]) -> Result<()> {
    let ipv6 = PodNetwork::Ipv6;
    let configure = |machine: &Machine, address: String, device: &str, gateway: String| {
        // Without duplicate address detection, a pod's address works at once.
        let settings = "cd /proc/sys/net/ipv6/conf && echo 1 > all/forwarding && echo 0 > default/accept_dad";
        run(machine.enter_network("sh").args(["-c", settings]))?;
        let mut lines = format!(
            "addr add {address}/64 dev {device} nodad\nroute add {} via {gateway}\n",
            ipv6.services()
        );
        for other in Node::ALL.into_iter().filter(|other| ipv6.node(*other) != address) {
            lines += &format!("route add {} via {}\n", ipv6.pods_of(other), ipv6.node(other));
        }
        batch(machine, &lines)
    };
    configure(control, ipv6.control(), "br0", ipv6.node(Node::N1))?;
    nodes
        .iter()
        .try_for_each(|(node, machine)| configure(machine, ipv6.node(*node), "eth0", ipv6.control()))
}

/// Sends the control machine's traffic for Services through `node`, whose kube-proxy translates it. (The control
/// machine is not a node and has no kube-proxy.)
///
/// # Errors
/// The kernel refuses.
pub(super) fn route_services_through(control: &Machine, node: Node) -> Result<()> {
    batch(control, &service_route("replace", node))
}

/// Disconnects or reconnects a node. When disconnected, the bridge's port drops all frames, but both ends still see
/// their carrier, as in most real partitions.
///
/// # Errors
/// The kernel refuses.
pub(super) fn set_cable(control: &Machine, node: Node, up: bool) -> Result<()> {
    // Bridge port states: 0 is disabled, 3 is forwarding (linux/if_bridge.h).
    let state = if up { "3" } else { "0" };
    run(control
        .enter_network("bridge")
        .args(["link", "set", "dev", &node.port(), "state", state]))
    .map(drop)
}

fn service_route(verb: &str, node: Node) -> String {
    format!("route {verb} {SERVICES} via {}\n", node.address())
}

fn batch(machine: &Machine, lines: &str) -> Result<()> {
    let mut command: Command = machine.enter_network("ip");
    run_with_input(command.args(["-batch", "-"]), lines).map(drop)
}
