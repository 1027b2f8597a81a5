//! Runs kubectl, helm, etcdctl and ctr inside a test bed's network, for tests and shells on the host.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::Testbed;
use super::layout::Node;
use crate::command::{run, run_with_input};
use crate::error::{Error, Result};

/// Environment variable with the folder of the bed that a program runs on.
pub const BED_VARIABLE: &str = "ALTHING_BED";

impl Testbed {
    /// The bed that this test uses.
    ///
    /// # Errors
    /// `ALTHING_BED` is not set, as when a test is run by hand.
    pub fn from_environment() -> Result<Self> {
        let folder = std::env::var_os(BED_VARIABLE).ok_or_else(|| {
            Error::refused(
                format!("{BED_VARIABLE} is not set, so there is no bed to test on"),
                "run this test with `cargo xtask e2e <name of the test>`",
            )
        })?;
        Self::load(Path::new(&folder))
    }

    /// A program of the host that runs in the bed's network, with the bed's tools first in `PATH` and with
    /// `KUBECONFIG`.
    ///
    /// # Errors
    /// The bed's start failed before its control machine was booted.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        let mut command = self.control()?.enter_network("env");
        // The developer's own tools follow the bed's.
        let rest = std::env::var("PATH").unwrap_or_default();
        command
            .arg(format!("PATH={}:{rest}", self.search_path()))
            .arg(format!("KUBECONFIG={}", self.kubeconfig().display()))
            .arg(format!("{BED_VARIABLE}={}", self.folder().display()))
            .arg(program);
        Ok(command)
    }

    /// `kubectl` as administrator.
    ///
    /// # Errors
    /// See [`Testbed::command`].
    pub fn kubectl(&self) -> Result<Command> {
        self.command("kubectl")
    }

    /// Runs `kubectl` in a namespace, and returns its standard output.
    ///
    /// # Errors
    /// `kubectl` fails; the error quotes the reason.
    pub fn kubectl_in(&self, namespace: &str, args: &[&str]) -> Result<String> {
        run(self.kubectl()?.args(["--namespace", namespace]).args(args))
    }

    /// `helm` as administrator.
    ///
    /// # Errors
    /// See [`Testbed::command`].
    pub fn helm(&self) -> Result<Command> {
        self.command("helm")
    }

    /// etcd's own `etcdctl`, with these endpoints.
    ///
    /// # Errors
    /// See [`Testbed::command`].
    pub fn etcdctl(&self, endpoints: &str) -> Result<Command> {
        let mut command = self.command("etcdctl")?;
        command.arg(format!("--endpoints={endpoints}"));
        Ok(command)
    }

    /// Runs `kubectl apply` on the text of a manifest.
    ///
    /// # Errors
    /// The apiserver refuses it; the error quotes the reason.
    pub fn apply(&self, manifest: &str) -> Result<String> {
        run_with_input(self.kubectl()?.args(["apply", "-f", "-"]), manifest)
    }

    /// Runs `kubectl get ... -o json`.
    ///
    /// # Errors
    /// There is no such object.
    pub fn get(&self, args: &[&str]) -> Result<Value> {
        let text = run(self.kubectl()?.arg("get").args(args).args(["-o", "json"]))?;
        serde_json::from_str(&text).map_err(|source| Error::Json {
            what: format!("kubectl get {}", args.join(" ")),
            source,
        })
    }

    /// `ctr` on a node, in containerd's namespace of Kubernetes.
    ///
    /// # Errors
    /// The bed's start failed before the node was booted.
    pub fn ctr(&self, node: Node) -> Result<Command> {
        let mut command = self.node(node)?.enter("env");
        command
            .arg(format!("PATH={}", self.search_path()))
            .args(["ctr", "--namespace", "k8s.io"]);
        Ok(command)
    }

    /// Imports an image on every node. It replaces one of the same name.
    ///
    /// # Errors
    /// containerd refuses it.
    pub fn import_image(&self, archive: &Path) -> Result<()> {
        for node in Node::ALL {
            run(self.ctr(node)?.args(["images", "import"]).arg(archive))?;
        }
        Ok(())
    }
}
