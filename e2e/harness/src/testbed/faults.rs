//! Faults on a test bed. Each is undone by dropping its guard or by its counterpart, and names what it hit.

use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::Value;

use super::layout::Node;
use super::{Testbed, network};
use crate::command::run;
use crate::error::{Error, Result};

/// A disconnected node. Dropping this reconnects it.
#[derive(Debug)]
pub struct Partition<'a> {
    testbed: &'a Testbed,
    node: Node,
}

impl Partition<'_> {
    /// Reconnects the node and reports errors, which dropping cannot.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn heal(self) -> Result<()> {
        network::set_cable(self.testbed.control()?, self.node, true)
    }
}

impl Drop for Partition<'_> {
    fn drop(&mut self) {
        // An error is ignored: in a failing test the first error counts, and the interfaces go with the bed.
        if let Ok(control) = self.testbed.control() {
            drop(network::set_cable(control, self.node, true));
        }
    }
}

impl Testbed {
    /// Disconnects a node from the other nodes, the apiserver and the clients. Its pods keep running and can reach each
    /// other.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn partition(&self, node: Node) -> Result<Partition<'_>> {
        let control = self.control()?;
        // The test reaches Services through a node. It must not be the disconnected one.
        let gateway = Node::ALL
            .into_iter()
            .find(|other| *other != node)
            .expect("invariant: there are three nodes");
        network::route_services_through(control, gateway)?;
        network::set_cable(control, node, false)?;
        Ok(Partition { testbed: self, node })
    }

    /// Stops a node's kubelet: Kubernetes takes the node for lost, while its pods keep running.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn stop_kubelet(&self, node: Node) -> Result<()> {
        self.node(node)?.process("kubelet")?.signal(Signal::STOP)
    }

    /// Lets a stopped kubelet continue.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn resume_kubelet(&self, node: Node) -> Result<()> {
        self.node(node)?.process("kubelet")?.signal(Signal::CONT)
    }

    /// Sends SIGKILL to a container's first process; kubelet restarts the container.
    ///
    /// # Errors
    /// There is no such container.
    pub fn kill_container(&self, namespace: &str, pod: &str, container: &str) -> Result<()> {
        let object = self.get(&["pod", pod, "--namespace", namespace])?;
        let node = node_of(&object)?;
        let statuses = object["status"]["containerStatuses"]
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default();
        let id = statuses
            .iter()
            .find(|status| status["name"] == container)
            .and_then(|status| status["containerID"].as_str()?.strip_prefix("containerd://"))
            .ok_or_else(|| no_such("container", &format!("{namespace}/{pod}/{container}")))?;
        run(self.ctr(node)?.args(["tasks", "kill", "--signal", "SIGKILL", id])).map(drop)
    }

    /// The node that a pod runs on.
    ///
    /// # Errors
    /// The pod is not scheduled.
    pub fn node_of(&self, namespace: &str, pod: &str) -> Result<Node> {
        node_of(&self.get(&["pod", pod, "--namespace", namespace])?)
    }

    /// The folder on the host with a claim's data.
    ///
    /// # Errors
    /// The claim is not bound to a volume of the bed's storage class.
    pub fn volume_of(&self, namespace: &str, claim: &str) -> Result<PathBuf> {
        let object = self.get(&["pvc", claim, "--namespace", namespace])?;
        let volume = object["spec"]["volumeName"]
            .as_str()
            .ok_or_else(|| no_such("bound claim", claim))?;
        let volume = self.get(&["pv", volume])?;
        let path = volume["spec"]["local"]["path"]
            .as_str()
            .ok_or_else(|| no_such("local volume of", claim))?;
        Ok(PathBuf::from(path))
    }
}

fn node_of(pod: &Value) -> Result<Node> {
    pod["spec"]["nodeName"].as_str().and_then(Node::named).ok_or_else(|| {
        let name = pod["metadata"]["name"].as_str().unwrap_or("?");
        Error::refused(format!("pod {name} is not on any node"), "wait until it is scheduled")
    })
}

fn no_such(kind: &str, name: &str) -> Error {
    Error::refused(
        format!("there is no {kind} {name}"),
        "check the name, or wait until it is there",
    )
}
