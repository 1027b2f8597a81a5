//! A Kubernetes node: containerd, kubelet and kube-proxy on one machine.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use super::control::{config_file, flag};
use super::layout::Node;
use super::{PodNetwork, Site};
use crate::binaries::Binaries;
use crate::cgroup::Cgroup;
use crate::command::{run, wait_until};
use crate::error::{Error, Result};
use crate::machine::Machine;
use crate::prebuilt::CNI_PLUGINS;

/// Time limit until containerd answers. It needs a second, and more if two cores are busy.
const CONTAINERD_LIMIT: Duration = Duration::from_secs(60);

/// The image of every pod's sandbox.
const PAUSE_IMAGE: &str = "localhost/pause:1";

/// Starts the node's processes. `images` are imported before kubelet starts, because they cannot be pulled.
///
/// # Errors
/// A process ends, or an image cannot be imported.
pub(super) fn start(node: Node, machine: &mut Machine, site: &Site<'_>, images: &[&Path]) -> Result<()> {
    let Site {
        binaries,
        folder,
        pki,
        path,
        testbed,
        pod_network,
    } = site;
    Cgroup::create(testbed, &pods_cgroup(node, site).0)?;
    let own = |file: &str| machine.folder.join(file);
    let cni = own("cni");
    let volumes = own("volumes");
    for made in [&cni, &volumes] {
        fs::create_dir_all(made).map_err(Error::io("create", made))?;
    }
    config_file(
        cni.join("10-bed.conflist"),
        &format!("{:#}\n", network(node, *pod_network)),
    )?;
    let containerd = config_file(own("containerd.toml"), &containerd(&CNI_PLUGINS.installed()?, &cni))?;
    let kubelet_config = config_file(own("kubelet.json"), &format!("{:#}\n", kubelet(node, site)))?;

    let mut start = |name: &str, args: Vec<String>| -> Result<()> {
        let log = folder.log(&format!("{name}-{node}"));
        machine.start(name, &log, path, &binaries.path(name), &args).map(drop)
    };
    start("containerd", vec!["--config".to_owned(), containerd])?;
    start(
        "kube-proxy",
        vec![
            flag("kubeconfig", &pki.path("proxy.conf")),
            flag("hostname-override", &node.to_string()),
            "--proxy-mode=iptables".to_owned(),
            flag("cluster-cidr", &pod_network.pods()),
            // Zero keeps the host's limit of connection tracking.
            "--conntrack-max-per-core=0".to_owned(),
        ],
    )?;
    let ctr = |args: &[&str]| -> Command {
        let mut command = machine.enter(binaries.path("ctr"));
        command.args(["--namespace", "k8s.io"]).args(args);
        command
    };
    wait_until(&format!("containerd on {node} answers"), CONTAINERD_LIMIT, || {
        run(&mut ctr(&["version"])).map_err(|error| error.to_string())
    })?;
    for image in images {
        run(&mut ctr(&["images", "import", &image.to_string_lossy()]))?;
    }
    machine
        .start(
            "kubelet",
            &folder.log(&format!("kubelet-{node}")),
            path,
            &binaries.path("kubelet"),
            &[
                flag("config", &kubelet_config),
                flag("kubeconfig", &pki.path(&format!("kubelet-{node}.conf"))),
                flag("hostname-override", &node.to_string()),
                flag("node-ip", &pod_network.node(node)),
            ],
        )
        .map(drop)
}

/// The cgroup of a node's pods. It is beside the machine's own, because cgroup v2 allows processes in leaf groups only.
fn pods_cgroup(node: Node, site: &Site<'_>) -> (String, String) {
    let group = format!("{node}-pods");
    let path = Cgroup::path(site.testbed, &group);
    (group, path)
}

fn network(node: Node, pod_network: PodNetwork) -> serde_json::Value {
    json!({
        "cniVersion": "1.0.0",
        "name": "pods",
        "plugins": [
            {
                "type": "bridge",
                "bridge": "cni0",
                "isGateway": true,
                "hairpinMode": true,
                "ipam": {
                    "type": "host-local",
                    "ranges": [[{"subnet": pod_network.pods_of(node)}]],
                    "routes": [{"dst": pod_network.default_route()}],
                },
            },
            {"type": "portmap", "capabilities": {"portMappings": true}},
        ],
    })
}

/// With `restrict_oom_score_adj`, because we may not lower a score that the host has set.
fn containerd(plugins: &Path, cni: &Path) -> String {
    let (plugins, cni) = (plugins.display(), cni.display());
    if Binaries::version("containerd").starts_with("1.") {
        return format!(
            r#"version = 2
[plugins.'io.containerd.grpc.v1.cri']
  sandbox_image = "{PAUSE_IMAGE}"
  restrict_oom_score_adj = true
[plugins.'io.containerd.grpc.v1.cri'.cni]
  bin_dir = "{plugins}"
  conf_dir = "{cni}"
"#
        );
    }
    format!(
        r#"version = 3
[plugins.'io.containerd.cri.v1.images'.pinned_images]
  sandbox = "{PAUSE_IMAGE}"
[plugins.'io.containerd.cri.v1.runtime']
  restrict_oom_score_adj = true
[plugins.'io.containerd.cri.v1.runtime'.cni]
  bin_dirs = ["{plugins}"]
  conf_dir = "{cni}"
"#
    )
}

fn kubelet(node: Node, site: &Site<'_>) -> serde_json::Value {
    let pki = site.pki;
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {
            "x509": {"clientCAFile": pki.path("ca.crt")},
            "anonymous": {"enabled": false},
            "webhook": {"enabled": false},
        },
        "authorization": {"mode": "AlwaysAllow"},
        "tlsCertFile": pki.path(&format!("kubelet-{node}.crt")),
        "tlsPrivateKeyFile": pki.path(&format!("kubelet-{node}.key")),
        "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
        "clusterDNS": [site.pod_network.dns_service()],
        "clusterDomain": site.pod_network.domain(),
        // The host's resolver is not reachable from the bed.
        "resolvConf": "",
        // The pods' cgroups are below the bed's, so that all are removed with it. Hosts with cgroup v1 are still
        // supported.
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": pods_cgroup(node, site).1,
        "failCgroupV1": false,
        "enforceNodeAllocatable": [],
        "failSwapOn": false,
        // A changed Secret reaches a pod within 30 s instead of 90. That is still longer than the operator's 10 s between two
        // reconciliations, so an operator that did not wait for the files would be caught.
        "syncFrequency": "20s",
        // Images are imported once and cannot be pulled again, so kubelet must not delete them when the host's disk is
        // full.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "50Mi"},
        "logging": {"verbosity": 2},
    })
}
