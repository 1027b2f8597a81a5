//! Runs a kube-apiserver on loopback, without the rest of Kubernetes. It needs no root.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::runtime::Runtime;

use super::client::{Client, TOKEN};
use crate::background::{Background, bound};
use crate::certificates::{self, Authority, Identity};
use crate::command::wait_until;
use crate::error::{Error, Result};
use crate::ports::free_addresses;
use crate::usage;

/// The address that it listens on.
const ADDRESS: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// Time limit until it is ready. It needs about 10 s on an idle machine with two cores.
const READY_LIMIT: Duration = Duration::from_secs(120);

/// Flags with which the store itself answers lists and watches of `ConfigMap`s, from its whole history.
const STORE_ANSWERS: [&str; 2] = [
    // A compaction would begin at some time within a run, and delete the history that watches start from.
    "--etcd-compaction-interval=0",
    // No cache of these objects.
    "--watch-cache-sizes=configmaps#0",
];

/// The program, the files that it needs, and the flags that its user wants. All servers of a run share them.
pub struct Files {
    program: PathBuf,
    folder: PathBuf,
    pub(crate) flags: Vec<String>,
}

impl Files {
    /// For servers that leave lists and watches of `ConfigMap`s to the store.
    pub fn create(folder: &Path, program: PathBuf) -> Result<Self> {
        Self::create_with(folder, program, "", STORE_ANSWERS.map(str::to_owned).into())
    }

    /// Makes the certificate and the client's token. `users` has lines for other clients, as in a token file.
    pub fn create_with(folder: &Path, program: PathBuf, users: &str, flags: Vec<String>) -> Result<Self> {
        let folder = folder.join("apiserver");
        Authority::create(&folder, "althing bench")?.issue(&Identity {
            file: "server".to_owned(),
            user: "kube-apiserver".to_owned(),
            group: None,
            names: vec![ADDRESS.to_string()],
        })?;
        // The apiserver queues no requests of this group.
        let tokens = format!("{TOKEN},bench,bench,system:masters\n{users}");
        certificates::write(&folder.join("tokens"), &tokens)?;
        Ok(Self { program, folder, flags })
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.folder.join(file)
    }

    /// The flags of a server at this port, with its state in `store`.
    fn flags(&self, port: u16, store: &[String]) -> Vec<String> {
        let url = |address: &String| {
            if address.contains("://") {
                address.clone()
            } else {
                format!("http://{address}")
            }
        };
        let store: Vec<String> = store.iter().map(url).collect();
        let file = |flag: &str, file: &str| format!("--{flag}={}", self.path(file).display());
        let mut flags = vec![
            format!("--etcd-servers={}", store.join(",")),
            format!("--bind-address={ADDRESS}"),
            format!("--advertise-address={ADDRESS}"),
            format!("--secure-port={port}"),
            // An endpoint of a service cannot have a loopback address.
            "--endpoint-reconciler-type=none".to_owned(),
            // Room for the services of thousands of clusters.
            "--service-cluster-ip-range=10.0.0.0/16".to_owned(),
            "--authorization-mode=AlwaysAllow".to_owned(),
            file("token-auth-file", "tokens"),
            file("tls-cert-file", "server.crt"),
            file("tls-private-key-file", "server.key"),
            // The server insists on a key for tokens of service accounts, though there are none.
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            file("service-account-key-file", "server.crt"),
            file("service-account-signing-key-file", "server.key"),
        ];
        flags.extend_from_slice(&self.flags);
        flags
    }
}

/// A running kube-apiserver. It is killed on drop, and when this process's main thread ends.
pub struct Server {
    process: Background,
    pub client: Client,
}

impl Server {
    /// Starts a server with its state in the members at these addresses, and waits until it is ready.
    pub fn start(files: &Files, store: &[String], runtime: &Runtime) -> Result<Self> {
        let [address, ..] = free_addresses(ADDRESS)?;
        Self::start_at(address, files, store, runtime)
    }

    /// As [`Self::start`], at this address: a server that follows another one is found by the same clients.
    pub fn start_at(address: SocketAddr, files: &Files, store: &[String], runtime: &Runtime) -> Result<Self> {
        let client = Client::new(address, &files.path("ca.crt"))
            .map_err(|why| Error::refused(format!("no client for kube-apiserver: {why}"), "run it again"))?;
        let mut command = bound();
        command.arg(&files.program).args(files.flags(address.port(), store));
        let mut server = Self {
            process: Background::start(&mut command, &files.path("log"))?,
            client,
        };
        server.wait(runtime).map_err(|error| server.blame(&error.to_string()))?;
        Ok(server)
    }

    fn wait(&mut self, runtime: &Runtime) -> Result<()> {
        wait_until("kube-apiserver is ready", READY_LIMIT, || {
            if let Ok(Some(status)) = self.process.ended() {
                return Ok(Err(Error::refused(
                    format!("kube-apiserver ended with {status}"),
                    "run it again",
                )));
            }
            runtime.block_on(self.client.ready()).map(Ok)
        })?
    }

    /// Processor time since its start, in seconds.
    pub fn cpu(&self) -> Result<f64> {
        usage::of(self.process.id()).map(|usage| usage.cpu)
    }

    /// An error with the end of the server's log.
    pub fn blame(&self, what: &str) -> Error {
        self.process.blame("kube-apiserver", what)
    }
}
