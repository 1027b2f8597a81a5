//! The control plane: the apiserver's store, kube-apiserver, kube-controller-manager and kube-scheduler on one machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::pki::Pki;
use super::{PodNetwork, Site, Store, Testbed};
use crate::command::{run, wait_until};
use crate::error::{Error, Result};
use crate::machine::{Machine, check_alive};

/// Time limit until the apiserver is ready. It needs about 10 s on an idle machine with two cores.
pub(super) const API_LIMIT: Duration = Duration::from_secs(120);

/// A node that is silent for this long counts as lost. With the default of 50 s every test of a lost node would take
/// longer.
const NODE_GRACE: &str = "--node-monitor-grace-period=20s";

/// Starts the control plane, and returns when the apiserver is ready.
///
/// # Errors
/// A process ends, or the apiserver is not ready in time.
pub(super) fn start(machine: &mut Machine, site: &Site<'_>, store: Store) -> Result<()> {
    let store_flags = store.start(machine, site)?;
    let Site {
        binaries,
        folder,
        pki,
        path,
        ..
    } = site;
    let start = |machine: &mut Machine, name: &str, args: &[String]| {
        machine.start(name, &folder.log(name), path, &binaries.path(name), args)
    };
    let api = start(
        machine,
        "kube-apiserver",
        &apiserver(pki, store_flags, site.pod_network),
    )?;
    let api_log = folder.log("kube-apiserver");
    wait_until("the apiserver is ready", API_LIMIT, || {
        if let Err(error) = check_alive("kube-apiserver", api, &api_log) {
            return Ok(Err(error));
        }
        let mut kubectl = machine.enter_network(binaries.path("kubectl"));
        kubectl.args(["--kubeconfig", &pki.path("admin.conf"), "get", "--raw", "/readyz"]);
        run(&mut kubectl).map(|_| Ok(())).map_err(|error| error.to_string())
    })??;
    // Only now: the controller manager ends if the apiserver is not healthy within 10 s, and no kubelet would start it again.
    start(
        machine,
        "kube-controller-manager",
        &controller_manager(pki, site.pod_network),
    )?;
    let scheduler = [
        flag("kubeconfig", &pki.path("scheduler.conf")),
        "--leader-elect=false".to_owned(),
    ];
    start(machine, "kube-scheduler", &scheduler).map(drop)
}

impl Testbed {
    /// Restarts the controller manager of a bed with IPv4, with these further flags.
    ///
    /// # Errors
    /// It does not end, or does not start.
    pub fn restart_controller_manager(&self, more: &[&str]) -> Result<()> {
        const NAME: &str = "kube-controller-manager";
        // The record has the process of the last restart.
        let mut testbed = Self::load(self.folder())?;
        let mut control = testbed.control()?.clone();
        control.process(NAME)?.kill()?;
        let mut flags = controller_manager(&Pki::open(self.folder.path("pki")), PodNetwork::Ipv4);
        flags.extend(more.iter().map(|flag| (*flag).to_owned()));
        control.start(
            NAME,
            &self.folder.log(NAME),
            self.search_path(),
            Path::new(NAME),
            &flags,
        )?;
        testbed.record.control = Some(control);
        testbed.save()
    }
}

/// The flags of a kube-apiserver. `store_flags` say where its state is.
pub(super) fn apiserver(pki: &Pki, store_flags: Vec<String>, pod_network: PodNetwork) -> Vec<String> {
    let mut flags = store_flags;
    flags.extend([
        "--bind-address=0.0.0.0".to_owned(),
        flag("advertise-address", &pod_network.control()),
        flag("service-cluster-ip-range", &pod_network.services()),
        flag("client-ca-file", &pki.path("ca.crt")),
        flag("tls-cert-file", &pki.path("apiserver.crt")),
        flag("tls-private-key-file", &pki.path("apiserver.key")),
        flag("kubelet-certificate-authority", &pki.path("ca.crt")),
        flag("kubelet-client-certificate", &pki.path("kubelet-client.crt")),
        flag("kubelet-client-key", &pki.path("kubelet-client.key")),
        // The nodes' names are not in DNS.
        "--kubelet-preferred-address-types=InternalIP".to_owned(),
        flag("service-account-key-file", &pki.path("sa.pub")),
        flag("service-account-signing-key-file", &pki.path("sa.key")),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        "--authorization-mode=Node,RBAC".to_owned(),
        "--allow-privileged=true".to_owned(),
        // The second one as on OpenShift.
        "--enable-admission-plugins=NodeRestriction,OwnerReferencesPermissionEnforcement".to_owned(),
        // Pods leave a lost node after 30 s instead of five minutes.
        "--default-not-ready-toleration-seconds=30".to_owned(),
        "--default-unreachable-toleration-seconds=30".to_owned(),
    ]);
    flags
}

fn controller_manager(pki: &Pki, pod_network: PodNetwork) -> Vec<String> {
    vec![
        flag("kubeconfig", &pki.path("controller-manager.conf")),
        "--use-service-account-credentials".to_owned(),
        flag("service-account-private-key-file", &pki.path("sa.key")),
        flag("root-ca-file", &pki.path("ca.crt")),
        flag("cluster-signing-cert-file", &pki.path("ca.crt")),
        flag("cluster-signing-key-file", &pki.path("ca.key")),
        flag("cluster-cidr", &pod_network.pods()),
        "--allocate-node-cidrs=false".to_owned(),
        "--leader-elect=false".to_owned(),
        NODE_GRACE.to_owned(),
    ]
}

pub(super) fn flag(name: &str, value: &str) -> String {
    format!("--{name}={value}")
}

/// Writes a configuration file and returns its path.
pub(super) fn config_file(path: PathBuf, text: &str) -> Result<String> {
    fs::write(&path, text).map_err(Error::io("write", &path))?;
    Ok(path.to_string_lossy().into_owned())
}
