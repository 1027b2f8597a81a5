//! What a pod becomes without a container: its arguments, its status, and its place in services. Pure.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::api::{each, text};

/// Where Kubernetes reads the last words of a container.
pub(super) const LAST_WORDS: &str = "/dev/termination-log";

/// What the paths and host names of a pod mean on this machine.
pub(super) struct Surroundings {
    /// The pod's own address.
    pub(super) address: Ipv4Addr,
    /// Paths in the container, each with its place on this machine.
    pub(super) mounts: Vec<(String, PathBuf)>,
    /// Host names with their addresses.
    pub(super) hosts: Vec<(String, Ipv4Addr)>,
}

impl Surroundings {
    /// An argument or a variable's value for this machine. A host name without a port stays: it names a certificate.
    pub(super) fn translate(&self, word: &str) -> String {
        let (flag, value) = word.split_at(word.find('=').map_or(0, |at| at + 1));
        for (inside, outside) in &self.mounts {
            let rest = value.strip_prefix(inside.as_str());
            if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('/')) {
                return format!("{flag}{}{rest}", outside.display());
            }
        }
        let own = word.replace("=0.0.0.0:", &format!("={}:", self.address));
        self.hosts.iter().fold(own, |word, (host, address)| {
            word.replace(&format!("{host}:"), &format!("{address}:"))
        })
    }
}

/// How the process of a pod has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) code: i32,
    pub(super) last_words: String,
}

/// Whether a pod is over after its process has ended so. Otherwise the process starts again.
pub(super) fn is_final(pod: &Value, end: &End) -> bool {
    match text(&pod["spec"]["restartPolicy"]) {
        "Never" => true,
        "OnFailure" => end.code == 0,
        _ => false,
    }
}

/// The status that a kubelet reports. `last` is the latest end of the process, which may run again since.
pub(super) fn status(pod: &Value, address: Ipv4Addr, runs: bool, last: Option<&End>, restarts: u32) -> Value {
    let ended = |end: &End| json!({"terminated": {"exitCode": end.code, "message": end.last_words}});
    let before = last.map_or_else(|| json!({}), ended);
    let (phase, state, before) = match last {
        _ if runs => ("Running", json!({"running": {}}), before),
        Some(end) if is_final(pod, end) && end.code == 0 => ("Succeeded", before, json!({})),
        Some(end) if is_final(pod, end) => ("Failed", before, json!({})),
        Some(_) | None => ("Running", json!({"waiting": {"reason": "CrashLoopBackOff"}}), before),
    };
    let container = &pod["spec"]["containers"][0];
    json!({"status": {
        "phase": phase,
        "podIP": address,
        "podIPs": [{"ip": address}],
        "conditions": [
            {"type": "PodScheduled", "status": "True"},
            {"type": "Ready", "status": if runs { "True" } else { "False" }},
        ],
        "containerStatuses": [{
            "name": container["name"], "image": container["image"], "imageID": container["image"], "ready": runs,
            "restartCount": restarts, "state": state, "lastState": before,
        }],
    }})
}

/// The `EndpointSlice` of a service: all its pods that have an address. The apiserver would refuse addresses on loopback.
pub(super) fn slice(service: &Value, pods: &[Value]) -> Value {
    let namespace = &service["metadata"]["namespace"];
    let selector = service["spec"]["selector"].as_object();
    let is_selected = |pod: &&Value| {
        let has = |(label, value): (&String, &Value)| pod["metadata"]["labels"][label] == *value;
        pod["metadata"]["namespace"] == *namespace
            && pod["status"]["podIP"].is_string()
            && selector.is_some_and(|selector| selector.iter().all(has))
    };
    let endpoints = pods.iter().filter(is_selected).map(|pod| {
        json!({"addresses": [pod["status"]["podIP"]], "targetRef": {"kind": "Pod", "name": pod["metadata"]["name"]}})
    });
    let ports = each(&service["spec"]["ports"]).map(|port| json!({"name": port["name"], "port": port["port"]}));
    json!({
        "kind": "EndpointSlice",
        "metadata": {"namespace": namespace, "labels": {"kubernetes.io/service-name": service["metadata"]["name"]}},
        "endpoints": endpoints.collect::<Vec<_>>(),
        "ports": ports.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_hosts_of_a_container_become_those_of_this_machine() {
        let surroundings = Surroundings {
            address: Ipv4Addr::new(127, 1, 2, 3),
            mounts: vec![("/etc/althing".to_owned(), "/run/a".into())],
            hosts: vec![("orders.shop.svc".to_owned(), Ipv4Addr::new(127, 1, 2, 1))],
        };
        for (inside, outside) in [
            ("--config=/etc/althing/node.toml", "--config=/run/a/node.toml"),
            ("/etc/althing", "/run/a"),
            ("--key=/etc/althing-tls/key", "--key=/etc/althing-tls/key"),
            ("--peer-addr=0.0.0.0:2380", "--peer-addr=127.1.2.3:2380"),
            ("--to=http://orders.shop.svc:2379", "--to=http://127.1.2.1:2379"),
            ("--server-name=orders.shop.svc", "--server-name=orders.shop.svc"),
        ] {
            assert_eq!(surroundings.translate(inside), outside);
        }
    }

    #[test]
    fn a_pod_ends_with_its_process_only_if_its_restart_policy_says_so() {
        let phase = |policy: &str, code| {
            let pod = json!({"spec": {"restartPolicy": policy}});
            let end = End {
                code,
                last_words: String::new(),
            };
            status(&pod, Ipv4Addr::LOCALHOST, false, Some(&end), 0)["status"]["phase"].take()
        };
        assert_eq!(phase("Always", 0), "Running");
        assert_eq!(phase("OnFailure", 1), "Running");
        assert_eq!(phase("OnFailure", 0), "Succeeded");
        assert_eq!(phase("Never", 1), "Failed");
    }
}
