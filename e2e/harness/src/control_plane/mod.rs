//! A kube-apiserver without the rest of Kubernetes, and clients that go on while it stops and starts with its state in another
//! store.
//!
//! One client writes objects, and informers follow them, as every controller and kubelet does. The state has moved well if each
//! object that the apiserver has acknowledged is there at its resource version, and the informers were not misled.
//!
//! `cache` is pure.

mod cache;
mod informer;
mod writer;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::MutexGuard;

use self::cache::Cache;
use self::informer::{Informer, list};
use self::writer::{Writer, Written};
use crate::apiserver::client::{Client, NAMESPACE};
use crate::apiserver::server::{Files, Server};
use crate::command::wait_until;
use crate::error::{Error, Result};
use crate::ports::free_addresses;
use crate::single::Member;

/// Time limit for what clients do within a second on an idle machine.
const LIMIT: Duration = Duration::from_secs(60);

/// A kind of objects.
#[derive(Clone, Copy)]
struct Resource {
    kind: &'static str,
    /// Its name in paths.
    plural: &'static str,
    /// The field of a request that has the content.
    content: &'static str,
}

/// The apiserver has no cache of `ConfigMap`s here, so the store itself answers their watches. That of `Secret`s begins anew with
/// each apiserver, which then refuses older resource versions.
const RESOURCES: [Resource; 2] = [
    Resource {
        kind: "ConfigMap",
        plural: "configmaps",
        content: "data",
    },
    Resource {
        kind: "Secret",
        plural: "secrets",
        content: "stringData",
    },
];

impl Resource {
    fn path(self) -> String {
        format!("/api/v1/namespaces/{NAMESPACE}/{}", self.plural)
    }
}

/// A kube-apiserver and its clients. All end on drop.
pub struct ControlPlane {
    files: Files,
    address: SocketAddr,
    /// `None` while it is stopped.
    server: Option<Server>,
    client: Client,
    writer: Arc<Writer>,
    /// In the order of [`RESOURCES`].
    informers: [Arc<Informer>; RESOURCES.len()],
    /// Runs the clients.
    runtime: Runtime,
}

/// What [`ControlPlane::check`] has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checked {
    /// Objects that are there.
    pub objects: usize,
    /// How often an informer has listed all objects, if the store answers its watches.
    pub lists_from_store: usize,
    /// The same of an informer whose watches the apiserver answers from its cache.
    pub lists_from_cache: usize,
}

impl ControlPlane {
    /// Starts a kube-apiserver with its state in `store`, and its clients. Files go into `folder`. Blocks, as all functions here,
    /// and the apiserver ends with the thread that has started it.
    ///
    /// # Errors
    /// The apiserver does not become ready; the error quotes its log.
    pub fn start(program: PathBuf, folder: &Path, store: &Member) -> Result<Self> {
        Self::start_at(program, folder, store.url(), Vec::new())
    }

    /// As [`Self::start`], with the URL of the store, and more flags.
    pub fn start_at(program: PathBuf, folder: &Path, store: String, flags: Vec<String>) -> Result<Self> {
        let runtime = Runtime::new().map_err(Error::io("start", "a runtime"))?;
        let mut files = Files::create(folder, program)?;
        files.flags.extend(flags);
        let [address, ..] = free_addresses(Ipv4Addr::LOCALHOST)?;
        let server = Server::start_at(address, &files, &[store], &runtime)?;
        let client = server.client.clone();
        let made = runtime.block_on(client.create_namespace(NAMESPACE));
        made.map_err(|why| server.blame(&why))?;
        let writer = Arc::new(Writer::new(client.clone()));
        runtime.spawn(Arc::clone(&writer).run());
        let informers = RESOURCES.map(|resource| Arc::new(Informer::new(client.clone(), resource.path())));
        for informer in &informers {
            runtime.spawn(Arc::clone(informer).run());
        }
        Ok(Self {
            files,
            address,
            server: Some(server),
            client,
            writer,
            informers,
            runtime,
        })
    }

    /// Kills the apiserver, in the middle of whatever its clients ask for. They go on trying.
    pub fn stop(&mut self) {
        self.server = None;
    }

    /// Starts an apiserver with its state in `store`, at the address of the last one.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with(&mut self, store: &Member) -> Result<()> {
        self.stop();
        let server = Server::start_at(self.address, &self.files, &[store.endpoint()], &self.runtime)?;
        self.server = Some(server);
        Ok(())
    }

    /// How often a write had to be repeated.
    pub fn failed_writes(&self) -> usize {
        self.writer.failures.load(Ordering::Relaxed)
    }

    fn blame(&self, what: &str) -> Error {
        match &self.server {
            Some(server) => server.blame(what),
            None => Error::refused(what, "start kube-apiserver"),
        }
    }

    /// What was written so far. Nothing more is written while the caller holds it.
    fn written(&self) -> MutexGuard<'_, Written> {
        self.runtime.block_on(self.writer.written.lock())
    }

    /// Waits until the clients have created so many more objects.
    ///
    /// # Errors
    /// An object is lost, or it takes too long.
    pub fn wait_for_objects(&self, more: usize) -> Result<()> {
        let enough = self.written().count + more;
        let created = wait_until(&format!("{more} more objects are created"), LIMIT, || {
            let written = self.written();
            match &written.failure {
                Some(why) => Ok(Err(self.blame(why))),
                None if written.count >= enough => Ok(Ok(())),
                None => Err(format!("{} of {enough}", written.count)),
            }
        });
        created?
    }

    /// Compares what the apiserver has acknowledged, what it lists, and what the informers know, while nothing is written.
    ///
    /// # Errors
    /// Something is lost or has gone back, an informer was misled, or it does not catch up.
    pub fn check(&self) -> Result<Checked> {
        let written = self.written();
        if let Some(why) = &written.failure {
            return Err(self.blame(why));
        }
        let mut objects = 0;
        for ((resource, informer), acknowledged) in RESOURCES.iter().zip(&self.informers).zip(&written.acknowledged) {
            let listed = self.runtime.block_on(list(&self.client, &resource.path(), ""));
            let listed = Cache::from(listed.map_err(|why| self.blame(&why))?);
            let versions = listed.versions();
            if versions != *acknowledged {
                let is_other = |(name, version): &(&String, &u64)| acknowledged.get(*name) != Some(*version);
                let missing = acknowledged.iter().filter(|(name, _)| !versions.contains_key(*name));
                return Err(self.blame(&format!(
                    "{} are not as acknowledged: {:?} are gone, {:?} are others",
                    resource.plural,
                    missing.collect::<Vec<_>>(),
                    versions.iter().filter(is_other).collect::<Vec<_>>()
                )));
            }
            objects += versions.len();
            let caught_up = wait_until(&format!("the informer knows all {}", resource.plural), LIMIT, || {
                let known = informer.known();
                match &known.misled {
                    Some(why) => Ok(Err(
                        self.blame(&format!("{} misled an informer: {why}", resource.plural))
                    )),
                    None if known.cache.has_objects_of(&listed) => Ok(Ok(())),
                    None => Err(format!(
                        "it is at resource version {} of {}; {}",
                        known.cache.version(),
                        listed.version(),
                        known.refusal
                    )),
                }
            });
            caught_up??;
        }
        let [store, cache] = self.informers.each_ref().map(|informer| informer.known().lists);
        Ok(Checked {
            objects,
            lists_from_store: store,
            lists_from_cache: cache,
        })
    }
}
