//! Installs what a cluster needs besides its nodes: DNS and volumes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::layout::Node;
use super::{Folder, PodNetwork, Testbed, control::flag};
use crate::binaries::Binaries;
use crate::command::{run, run_with_input};
use crate::error::Result;
use crate::image::{Image, Start};
use crate::progress::Step;

const COREDNS: &str = include_str!("../../../cluster/manifests/coredns.yaml");
const STORAGE: &str = include_str!("../../../cluster/manifests/storage.yaml");

/// Time limit until nodes and DNS are ready. They need about 20 s on an idle machine with two cores.
const READY_LIMIT: Duration = Duration::from_secs(240);

/// Builds the images that every node has from the start.
pub(super) fn images(binaries: &Binaries, folder: &Folder) -> Result<Vec<PathBuf>> {
    [("localhost/pause:1", "pause"), ("localhost/coredns:1", "coredns")]
        .into_iter()
        .map(|(name, program)| {
            let archive = folder.path(&format!("{program}.tar"));
            let image = Image {
                name: name.to_owned(),
                program: binaries.path(program),
                names: &[],
                libraries: Vec::new(),
                start: Start::Program,
                labels: BTreeMap::new(),
            };
            image.write(&archive).map(|()| archive)
        })
        .collect()
}

/// Installs DNS and the storage class, and waits until nodes and DNS are ready.
pub(super) fn install(testbed: &mut Testbed, binaries: &Binaries, pod_network: PodNetwork) -> Result<()> {
    let step = Step::begin("nodes ready, DNS, storage class");
    let (kubeconfig, folder) = (testbed.kubeconfig(), testbed.folder.clone());
    let path = testbed.record.path.clone();
    let control = testbed
        .record
        .control
        .as_mut()
        .expect("invariant: the control machine was booted before its addons");
    let provisioner_args = [
        flag("kubeconfig", &kubeconfig.to_string_lossy()),
        flag("bed", &folder.0.to_string_lossy()),
    ];
    let program = binaries.path("provisioner");
    control.start(
        "provisioner",
        &folder.log("provisioner"),
        &path,
        &program,
        &provisioner_args,
    )?;
    testbed.save()?;
    let coredns = COREDNS
        .replace(&PodNetwork::Ipv4.dns_service(), &pod_network.dns_service())
        .replace(&PodNetwork::Ipv4.domain(), &pod_network.domain());
    run_with_input(testbed.kubectl()?.args(["apply", "-f", "-"]), &coredns)?;
    run_with_input(testbed.kubectl()?.args(["apply", "-f", "-"]), STORAGE)?;
    let limit = format!("--timeout={}s", READY_LIMIT.as_secs());
    // `--for=create` first, because kubelets register their nodes some time after their start.
    for node in Node::ALL {
        let node = format!("node/{node}");
        run(testbed.kubectl()?.args(["wait", "--for=create", &node, &limit]))?;
        run(testbed
            .kubectl()?
            .args(["wait", "--for=condition=Ready", &node, &limit]))?;
    }
    run(testbed.kubectl()?.args([
        "--namespace=kube-system",
        "rollout",
        "status",
        "deployment/coredns",
        &limit,
    ]))?;
    step.done();
    Ok(())
}
