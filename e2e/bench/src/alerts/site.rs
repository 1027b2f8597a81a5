//! Everything around the clusters: kube-apiserver with some controllers, the operator, the stand-in for nodes, and a Prometheus
//! that is set up as the chart says.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use althing_harness::apiserver::server::{Files, Server};
use althing_harness::background::{Background, bound};
use althing_harness::binaries::Binaries;
use althing_harness::chart::{self, Alert, MONITORING, Monitoring};
use althing_harness::command::wait_until;
use althing_harness::discovery;
use althing_harness::error::Result;
use althing_harness::process::ProcessId;
use althing_harness::progress::Step;
use althing_harness::prometheus::Prometheus;
use althing_harness::single::Member;
use data_encoding::BASE64;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::super::apiserver::KUBERNETES;
use super::super::operator::install::{self, Operator};
use super::super::report::System;
use super::super::{ETCD, Folder, operator};
use super::api::Api;
use super::kubelet::{Kubelet, Machines, Storage};
use super::plan::{self, INTERVAL};
use super::{Programs, pod};

/// The operator creates the readers' Secret as soon as it leads.
const SECRET_LIMIT: Duration = Duration::from_secs(60);
/// The name and the namespace of the chart's release.
const RELEASE: &str = "althing";
pub(super) const OPERATOR_NAMESPACE: &str = "althing-system";
/// What the operator needs of kube-controller-manager.
const CONTROLLERS: &str = "--controllers=job,garbagecollector,resourcequota,pvc-protection";
/// Time between two lists of all pods. Real kubelets need seconds to start a container, too.
const POLL: Duration = Duration::from_secs(2);
/// Lists of pods for each update of Prometheus' targets: two updates between two scrapes.
const POLLS_PER_DISCOVERY: u32 = 3;

/// What runs act on.
pub(super) struct Site<'a> {
    pub(super) api: Api,
    pub(super) prometheus: Prometheus,
    /// The chart's alerts, as Helm has rendered them.
    pub(super) alerts: Vec<Alert>,
    pub(super) folder: &'a Path,
    machines: Mutex<Machines>,
    operator: Mutex<Operator>,
    /// Whether a run has killed the operator, which then stays down.
    operator_is_killed: AtomicBool,
    pub(super) programs: &'a Programs,
    kubeconfig: PathBuf,
}

/// Whether long waits of alerts are cut; see [`plan::cut`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waits {
    Unchanged,
    Cut,
}

/// Starts a site, calls `work`, and ends all processes. The logs stay until the next benchmark starts.
pub(super) fn with_site<T>(
    programs: &Programs,
    storage: Storage,
    waits: Waits,
    work: impl FnOnce(&Site<'_>) -> Result<T>,
) -> Result<T> {
    let (etcd, kubernetes) = (Binaries::build_family(ETCD)?, Binaries::build_family(KUBERNETES)?);
    let helm = Command::new(Binaries::build_family("helm")?.path("helm"));
    let objects = chart::render(helm, RELEASE, OPERATOR_NAMESPACE, &MONITORING)?;
    let monitoring = Monitoring::of(&objects)?;
    let folder = Folder::create()?.keep();
    let step = Step::begin(format!("starting the site, with its logs in {}", folder.display()));
    let store = Member::start(System::Etcd, &etcd.path("etcd"))?;
    let runtime = operator::runtime()?;
    let files = Files::create_with(&folder, kubernetes.path("kube-apiserver"), &install::user(), Vec::new())?;
    let server = Server::start(&files, &[store.endpoint()], &runtime)?;
    install::define(&server, &runtime)?;
    let kubeconfig = install::kubeconfig(&files, server.client.url())?;
    let mut controllers = bound();
    controllers
        .arg(kubernetes.path("kube-controller-manager"))
        .arg(format!("--kubeconfig={}", kubeconfig.display()))
        .args([CONTROLLERS, "--leader-elect=false", "--secure-port=0"]);
    let _controllers = Background::start(&mut controllers, &folder.join("controllers.log"))?;
    let targets = folder.join("targets.json");
    let api = Api {
        client: server.client.clone(),
        runtime: runtime.handle().clone(),
    };
    let operator = Operator::start(&programs.operator, &kubeconfig, &folder)?;
    // Outside of a pod, the operator's own namespace is `default`.
    discovery::write_secrets(&monitoring.monitors, &targets, |_, entry| {
        wait_until("the operator has created the monitor's Secret", SECRET_LIMIT, || {
            let secret = api.get(&format!("/api/v1/namespaces/default/secrets/{}", entry.name));
            let secret = secret.map_err(|error| error.to_string())?;
            let encoded = secret["data"][&entry.key].as_str().ok_or("it lacks the entry")?;
            BASE64.decode(encoded.as_bytes()).map_err(|error| error.to_string())
        })
    })?;
    let site = Site {
        api,
        operator: Mutex::new(operator),
        prometheus: start_prometheus(&monitoring, waits, &targets, &folder.join("prometheus"))?,
        alerts: monitoring.alerts,
        folder: &folder,
        operator_is_killed: AtomicBool::new(false),
        machines: Mutex::default(),
        programs,
        kubeconfig,
    };
    let kubelet = Kubelet::new(&site.api, programs, &folder, storage, &site.machines)?;
    let service = objects.iter().find(|object| object["kind"] == "Service");
    let service = service.expect("invariant: the chart has a service for the operator's metrics");
    step.done();
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel();
        let (site, targets) = (&site, &targets);
        scope.spawn(move || site.serve(kubelet, service, targets, &ended));
        work(site)
    })
}

fn start_prometheus(monitoring: &Monitoring, waits: Waits, targets: &Path, folder: &Path) -> Result<Prometheus> {
    let interval = format!("{}s", INTERVAL.as_secs());
    let monitors = monitoring.monitors.iter();
    let mut scrapes: Vec<Value> = monitors
        .flat_map(|monitor| discovery::scrapes(monitor, targets))
        .collect();
    for scrape in &mut scrapes {
        scrape["scrape_interval"] = interval.as_str().into();
        // Prometheus' default.
        scrape["scrape_timeout"] = "10s".into();
    }
    let mut rules = monitoring.rules.clone();
    for group in rules["groups"].as_array_mut().into_iter().flatten() {
        group["interval"] = interval.as_str().into();
        for rule in group["rules"].as_array_mut().into_iter().flatten() {
            if let Some(cut) = rule["for"].as_str().and_then(plan::cut).filter(|_| waits == Waits::Cut) {
                rule["for"] = cut.into();
            }
        }
    }
    Prometheus::on_host(folder, &scrapes, &rules)
}

impl Site<'_> {
    pub(super) fn machines(&self) -> MutexGuard<'_, Machines> {
        Machines::lock(&self.machines)
    }

    fn operator(&self) -> MutexGuard<'_, Operator> {
        self.operator.lock()
    }

    pub(super) fn kill_operator(&self) -> Result<()> {
        self.operator_is_killed.store(true, Ordering::SeqCst);
        self.operator().process.kill()
    }

    /// Replaces the operator's process, as an upgrade of the chart does. The new one ends with the calling thread.
    pub(super) fn restart_operator(&self) -> Result<()> {
        let mut operator = self.operator();
        ProcessId::of(operator.process.id()).map_or(Ok(()), |old| old.signal(Signal::TERM))?;
        *operator = Operator::start(&self.programs.operator, &self.kubeconfig, self.folder)?;
        Ok(())
    }

    /// Starts an operator again that has ended by itself, as Kubernetes does. It ends when it cannot renew its lease, which
    /// happens on a busy machine.
    fn supervise(&self) -> Result<()> {
        let has_ended = self.operator().process.ended()?.is_some();
        if has_ended && !self.operator_is_killed.load(Ordering::SeqCst) {
            eprintln!("    the operator has ended, and starts again");
            self.restart_operator()?;
        }
        Ok(())
    }

    /// Runs the pods and tells Prometheus where they are, until the sender of `ended` is dropped.
    fn serve(&self, mut kubelet: Kubelet<'_>, service: &Value, targets: &Path, ended: &Receiver<()>) {
        for poll in 0_u32.. {
            let served = self.api.list("pods", "Pod").and_then(|pods| {
                kubelet.tend(&pods);
                if poll.is_multiple_of(POLLS_PER_DISCOVERY) {
                    self.discover(pods, service, targets)?;
                }
                self.supervise()
            });
            if let Err(error) = served {
                eprintln!("    kubelet: {error}");
            }
            if ended.recv_timeout(POLL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    /// Writes the targets. `service` is the operator's, which is no object of the apiserver.
    fn discover(&self, mut pods: Vec<Value>, service: &Value, targets: &Path) -> Result<()> {
        let address = self.operator().address;
        pods.push(json!({
            "kind": "Pod",
            "metadata": {"namespace": OPERATOR_NAMESPACE, "name": "operator", "labels": service["spec"]["selector"]},
            "status": {"phase": "Running", "podIP": address.ip()},
        }));
        let mut service = service.clone();
        service["spec"]["ports"][0]["port"] = address.port().into();
        let mut services = self.api.list("services", "Service")?;
        services.push(service);
        let slices: Vec<Value> = services.iter().map(|service| pod::slice(service, &pods)).collect();
        let items = services.into_iter().chain(slices).chain(pods).collect();
        discovery::publish(&Value::from_iter([("items", Value::Array(items))]), targets)
    }
}
