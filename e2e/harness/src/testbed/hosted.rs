//! Control planes of further Kubernetes clusters: a kube-apiserver each, without nodes, on the control machine. Each of
//! them has an authority, users and a port of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Testbed;
use super::control::{API_LIMIT, apiserver, flag};
use super::layout::CONTROL;
use super::pki::Pki;
use crate::command::{run, run_with_input, wait_until};
use crate::error::{Error, Result};
use crate::machine::check_alive;
use crate::process::ProcessId;

/// Starts the program behind the first argument, which is the file that this program sees as `/etc/hosts`. The control
/// machine asks no name server.
const WITH_HOSTS: &str = r#"mount --bind "$1" /etc/hosts; shift; exec "$@""#;

/// A control plane. It ends with this value.
#[derive(Debug)]
pub struct HostedControlPlane<'a> {
    testbed: &'a Testbed,
    /// Name of the process.
    name: String,
    process: ProcessId,
    log: PathBuf,
    pki: Pki,
    port: u16,
}

impl Testbed {
    /// Starts a control plane. `store` has kube-apiserver's flags for its etcd, and `hosts` the names in them, as in
    /// `/etc/hosts`.
    ///
    /// # Errors
    /// Its files cannot be written, or the process ends at once.
    pub fn host_control_plane(
        &self,
        name: &str,
        port: u16,
        hosts: &str,
        store: Vec<String>,
    ) -> Result<HostedControlPlane<'_>> {
        let folder = self.folder.path(&format!("hosted-{name}"));
        let pki = Pki::create(&folder)?;
        let names = folder.join("hosts");
        fs::write(&names, hosts).map_err(Error::io("write", &names))?;
        let mut flags = store;
        flags.push(flag("secure-port", &port.to_string()));
        let mut args = ["--mount", "--", "sh", "-euc", WITH_HOSTS, "sh"]
            .map(str::to_owned)
            .to_vec();
        args.extend([names.to_string_lossy().into_owned(), "kube-apiserver".to_owned()]);
        args.extend(apiserver(&pki, flags, super::PodNetwork::Ipv4));
        let name = format!("kube-apiserver-{name}");
        let log = self.folder.log(&name);
        // Not recorded: the process ends with the value here, or with its machine.
        let mut control = self.control()?.clone();
        let process = control.start(&name, &log, &self.record.path, Path::new("/usr/bin/unshare"), &args)?;
        Ok(HostedControlPlane {
            testbed: self,
            name,
            process,
            log,
            pki,
            port,
        })
    }
}

impl HostedControlPlane<'_> {
    /// Waits until it is ready.
    ///
    /// # Errors
    /// The process has ended, or is not ready in time.
    pub fn wait_ready(&self) -> Result<()> {
        wait_until(&format!("{} is ready", self.name), API_LIMIT, || {
            if let Err(error) = check_alive(&self.name, self.process, &self.log) {
                return Ok(Err(error));
            }
            let asked = self
                .kubectl()
                .and_then(|mut kubectl| run(kubectl.args(["get", "--raw", "/readyz"])));
            asked.map(|_| Ok(())).map_err(|error| error.to_string())
        })?
    }

    /// `kubectl` as administrator of this control plane.
    ///
    /// # Errors
    /// See [`Testbed::command`].
    pub fn kubectl(&self) -> Result<Command> {
        let mut kubectl = self.testbed.kubectl()?;
        kubectl.args([
            flag("kubeconfig", &self.pki.path("admin.conf")),
            flag("server", &format!("https://{CONTROL}:{}", self.port)),
        ]);
        Ok(kubectl)
    }

    /// Runs `kubectl apply` on the text of a manifest.
    ///
    /// # Errors
    /// The control plane refuses it; the error quotes the reason.
    pub fn apply(&self, manifest: &str) -> Result<String> {
        run_with_input(self.kubectl()?.args(["apply", "-f", "-"]), manifest)
    }
}

impl Drop for HostedControlPlane<'_> {
    fn drop(&mut self) {
        // If it fails, the process ends with its machine.
        drop(self.process.kill());
    }
}
