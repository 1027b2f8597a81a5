//! A Kubernetes that costs little: a real API server, and one thread in place of the kubelet and the controllers.

mod admin;
pub(crate) mod api;
mod controllers;
mod kubelet;
mod network;
pub(crate) mod platform;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use althing_harness::background::Background;
use althing_harness::http;
use althing_harness::process::ProcessId;
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::Value;

use self::api::{Api, is_ready, name};
pub(crate) use self::controllers::is_owned_by;
use self::network::Network;
use self::platform::{Platform, Release};

pub(crate) const CLUSTER_NAME: &str = "db";
/// A site with [`PAIR_HOSTS`] has both, each on half of them.
pub(crate) const PAIR: [&str; 2] = [CLUSTER_NAME, "next"];
pub(crate) const PAIR_HOSTS: usize = 6;
/// A cluster of one member, on a host that smaller clusters of the pair leave free.
pub(crate) const THIRD: &str = "third";
pub(crate) const THIRD_HOST: usize = PAIR_HOSTS - 1;
pub(crate) const BACKUP_CLAIM: &str = "backups";
pub(crate) const OPERATOR: &str = "operator";
/// The name of the continuous backup.
pub(crate) const FOLLOWER: &str = "follower";
const FOLLOWER_PORT: u16 = 2382;
pub(crate) const ADMIN_PORT: u16 = 2381;
const OPERATOR_PORT: u16 = 8080;
const TICK: Duration = Duration::from_millis(80);

/// The host of a member; `None` for the pod of a Job.
fn ordinal(pod: &Value) -> Option<usize> {
    let (cluster, ordinal) = name(pod).rsplit_once('-')?;
    if (cluster, ordinal) == (THIRD, "0") {
        return Some(THIRD_HOST);
    }
    Some(PAIR.iter().position(|one| *one == cluster)? * PAIR_HOSTS / 2 + ordinal.parse::<usize>().ok()?)
}

pub(crate) fn member_name(ordinal: usize) -> String {
    format!("{CLUSTER_NAME}-{ordinal}")
}

/// A namespace with an operator, and room for one cluster or two.
pub(crate) struct Site {
    pub(crate) platform: Arc<Platform>,
    pub(crate) api: Api,
    pub(crate) network: Network,
    /// Outlives the site.
    pub(crate) backups: PathBuf,
    folder: PathBuf,
    /// The operator that is to run.
    installed: Mutex<Option<Release>>,
    /// The last process of each pod.
    processes: Mutex<BTreeMap<String, ProcessId>>,
    tls: [OnceLock<Arc<rustls::ClientConfig>>; 2],
}

impl Site {
    pub(crate) fn host(&self, service: &str) -> String {
        format!("{service}.{}.svc", self.api.namespace)
    }

    /// The cluster in [`PAIR`] and the pod of a host.
    pub(crate) fn member(&self, host: usize) -> (usize, String) {
        let side = usize::from(self.network.ordinals().len() == PAIR_HOSTS && host >= PAIR_HOSTS / 2);
        (side, format!("{}-{}", PAIR[side], host - side * PAIR_HOSTS / 2))
    }

    pub(crate) fn hosts_of(&self, side: usize) -> Vec<usize> {
        self.network
            .ordinals()
            .filter(|host| self.member(*host).0 == side)
            .collect()
    }

    fn operator_address(&self) -> SocketAddr {
        (self.network.gateway(), OPERATOR_PORT).into()
    }

    /// The cluster's Service leads to a member that is ready when the command starts. Its name resolves without one too.
    fn command(&self, host: Option<usize>, folder: &Path) -> Command {
        let line = |ordinal, service: &str| format!("{} {}\n", self.network.address(ordinal), self.host(service));
        let mut hosts = String::new();
        for (side, cluster) in PAIR.into_iter().enumerate() {
            let (all, ready) = (self.hosts_of(side), self.endpoints(cluster));
            hosts.extend(
                all.iter()
                    .map(|host| line(*host, &format!("{}.{cluster}-peers", self.member(*host).1))),
            );
            hosts.extend(
                if ready.is_empty() { all } else { ready }
                    .into_iter()
                    .map(|host| line(host, cluster)),
            );
        }
        hosts.extend([&format!("{THIRD}-0.{THIRD}-peers"), THIRD].map(|service| line(THIRD_HOST, service)));
        fs::write(folder.join("hosts"), hosts).unwrap();
        self.network.command(host, &folder.join("hosts"))
    }

    fn start(&self, pod: &str, command: &mut Command) -> Background {
        let process = Background::start(command.env("NO_COLOR", "1"), &self.folder.join(format!("{pod}.log"))).unwrap();
        self.processes
            .lock()
            .extend(ProcessId::of(process.id()).map(|id| (pod.to_owned(), id)));
        process
    }

    fn process(&self, pod: &str) -> Option<ProcessId> {
        self.processes.lock().get(pod).copied().filter(|id| id.is_alive())
    }

    /// Returns whether it ran.
    pub(crate) fn kill(&self, pod: &str) -> bool {
        self.process(pod).inspect(|id| id.kill().unwrap()).is_some()
    }

    pub(crate) fn signal(&self, pod: &str, signal: Signal) {
        self.process(pod).unwrap().signal(signal).unwrap();
    }

    /// All other sequences lose it too.
    pub(crate) fn kill_api_server(&self) {
        self.platform.is_kill_due.store(true, Ordering::Relaxed);
    }

    /// Kills the operator, and has this one started.
    pub(crate) fn install(&self, release: Option<&Release>) {
        let mut installed = self.installed.lock();
        *installed = release.cloned();
        self.kill(OPERATOR);
    }

    /// Stops the operator in order, and starts no other.
    pub(crate) fn stop_operator(&self) {
        *self.installed.lock() = None;
        self.signal(OPERATOR, Signal::TERM);
        crate::eventually("the operator has ended", || {
            self.process(OPERATOR).map_or(Ok(()), |_| Err("it runs".to_owned()))
        });
    }

    fn running_jobs(&self) -> impl Iterator<Item = String> {
        let jobs = self.api.list("Pod").into_iter().filter(|pod| ordinal(pod).is_none());
        jobs.map(|pod| name(&pod).to_owned())
            .filter(|pod| self.process(pod).is_some())
    }

    /// The pod of a single backup or a restore whose process runs.
    pub(crate) fn running_job(&self) -> Option<String> {
        self.running_jobs().find(|pod| !pod.starts_with(FOLLOWER))
    }

    pub(crate) fn running_follower(&self) -> Option<String> {
        self.running_jobs().find(|pod| pod.starts_with(FOLLOWER))
    }

    /// The operator copies it into the objects only once a minute.
    pub(crate) fn follower_status(&self) -> Result<Value, String> {
        let address = (self.network.address(self.network.jobs()), FOLLOWER_PORT).into();
        serde_json::from_str(&http::call("GET", address, "/", "")?).map_err(|error| error.to_string())
    }

    /// Asks the first member.
    pub(crate) fn ask(&self, path: &str) -> Option<Value> {
        serde_json::from_str(&self.admin(0, path).ok()?).ok()
    }

    pub(crate) fn keyspace_id(&self, keyspace: &str) -> Option<u64> {
        let list = self.ask("/v1/keyspaces")?;
        api::items(&list["keyspaces"])
            .iter()
            .find(|one| one["name"] == keyspace)?["id"]
            .as_u64()
    }

    /// The ready members that a Service selects.
    pub(crate) fn endpoints(&self, service: &str) -> Vec<usize> {
        let Some(service) = self.api.get("Service", service) else {
            return Vec::new();
        };
        let Some(selector) = service["spec"]["selector"].as_object() else {
            return Vec::new();
        };
        let mut pods = self.api.list("Pod");
        pods.retain(|pod| {
            is_ready(pod)
                && selector
                    .iter()
                    .all(|(key, value)| pod["metadata"]["labels"][key] == *value)
        });
        pods.iter().filter_map(|pod| ordinal(pod)).collect()
    }

    pub(crate) fn admin(&self, member: usize, path: &str) -> Result<String, String> {
        let (side, _) = self.member(member);
        let secret = self.api.get("Secret", &format!("{}-members", PAIR[side]));
        let tls = secret.map(|secret| self.tls[side].get_or_init(|| admin::tls_settings(&secret)).clone());
        let address = (self.network.address(member), ADMIN_PORT).into();
        admin::get(address, self.host(PAIR[side]), tls, path).map_err(|error| error.to_string())
    }

    /// Only without TLS.
    pub(crate) fn call(&self, method: &str, member: usize, path: &str, body: &Value) -> Value {
        let address = (self.network.address(member), ADMIN_PORT).into();
        serde_json::from_str(&http::call(method, address, path, &body.to_string()).unwrap()).unwrap()
    }

    pub(crate) fn post(&self, member: usize, path: &str, body: &Value) -> Value {
        self.call("POST", member, path, body)
    }

    /// Whether the expression of the alert `AlthingKeyspaceDown` holds.
    pub(crate) fn alerts(&self, keyspace: &str) -> bool {
        let metrics = http::call("GET", self.operator_address(), "/metrics", "").unwrap_or_default();
        let mut series = metrics
            .lines()
            .filter(|line| line.starts_with("althing_keyspace_available{"));
        series.any(|line| line.contains(&format!("keyspace=\"{keyspace}\"")) && line.ends_with(" 0"))
    }

    /// Writes the objects, but for Secrets, and the members' views beside the logs.
    pub(crate) fn dump(&self) {
        let all = self.api.all();
        let objects: Vec<&Value> = all
            .iter()
            .map(|one| &**one)
            .filter(|one| one["kind"] != "Secret")
            .collect();
        fs::write(
            self.folder.join("objects.json"),
            serde_json::to_vec_pretty(&objects).unwrap(),
        )
        .unwrap();
        for member in self.network.ordinals() {
            let views = ["/v1/tenants", "/v1/layout", "/v1/status"]
                .map(|path| self.admin(member, path).unwrap_or_else(|why| why));
            fs::write(
                self.folder.join(format!("{}.views", self.member(member).1)),
                views.join("\n"),
            )
            .unwrap();
        }
    }
}

/// A site whose pods run. All its processes are killed on drop.
pub(crate) struct Bed {
    pub(crate) site: Arc<Site>,
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Bed {
    pub(crate) fn start(platform: &Arc<Platform>, parent: &Path, namespace: String, members: usize) -> Self {
        let folder = parent.join(&namespace);
        fs::create_dir_all(&folder).unwrap();
        let site = Arc::new(Site {
            platform: platform.clone(),
            api: Api::create_namespace(platform.client.clone(), platform.runtime.clone(), namespace),
            network: Network::new(members, &folder),
            backups: parent.join(BACKUP_CLAIM),
            folder,
            installed: Mutex::default(),
            processes: Mutex::default(),
            tls: Default::default(),
        });
        let (stop, stopped) = mpsc::channel();
        let own = site.clone();
        let thread = thread::spawn(move || {
            let (mut kubelet, mut jobs) = (kubelet::Kubelet::default(), controllers::Jobs::default());
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                controllers::bind_claims(&own.api);
                controllers::collect_garbage(&own.api);
                jobs.reconcile(&own.api);
                kubelet.reconcile(&own);
            }
        });
        Self {
            site,
            running: Some((stop, thread)),
        }
    }

    /// Fails if a process has crashed.
    pub(crate) fn check(&mut self) {
        if let Some((_, thread)) = self.running.take_if(|(_, thread)| thread.is_finished()) {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}
