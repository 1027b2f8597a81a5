//! Finds the targets that Prometheus scrapes on a test bed, as the Prometheus operator derives them from a
//! `ServiceMonitor`.
//!
//! Debian builds Prometheus without discovery on Kubernetes. So this module writes the targets to a file, with the
//! labels that discovery with the role `endpointslice` would give them. Prometheus itself selects and relabels them.

use std::fs;
use std::path::{Path, PathBuf};
use std::slice::from_ref;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::chart::{Endpoint, Monitor, SecretKey};
use crate::error::{Error, Result};
use crate::testbed::Testbed;

/// The objects that targets are made from, as an argument of `kubectl get`.
const OBJECTS: &str = "services,pods,endpointslices.discovery.k8s.io";
/// Time between two queries of the apiserver; one takes a tenth of a second of a core.
const INTERVAL: Duration = Duration::from_secs(3);
const SERVICE_LABEL: &str = "__meta_kubernetes_service_label_";
const POD_LABEL: &str = "__meta_kubernetes_pod_label_";
const NAMESPACE: &str = "__meta_kubernetes_namespace";
const SERVICE: &str = "__meta_kubernetes_service_name";
const PORT: &str = "__meta_kubernetes_endpointslice_port_name";
const POD: &str = "__meta_kubernetes_pod_name";
const CONTAINER: &str = "__meta_kubernetes_pod_container_name";
const PHASE: &str = "__meta_kubernetes_pod_phase";

/// Keeps a file of targets up to date until it is dropped.
#[derive(Debug)]
pub(crate) struct Watch {
    /// Dropped to end the thread, which waits for the channel to close.
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    /// Writes the file once, and then again every `INTERVAL`.
    ///
    /// # Errors
    /// The apiserver does not answer, or the file cannot be written.
    pub(crate) fn start(testbed: &Testbed, file: &Path) -> Result<Self> {
        let (testbed, file) = (testbed.clone(), file.to_owned());
        write(&testbed, &file)?;
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                // As in Prometheus itself, the last known targets stay until the apiserver answers again.
                if let Err(error) = write(&testbed, &file) {
                    eprintln!("  discovery: {error}");
                }
            }
        });
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

fn write(testbed: &Testbed, file: &Path) -> Result<()> {
    publish(&testbed.get(&[OBJECTS, "--all-namespaces"])?, file)
}

/// Writes the [`targets`] of a list into a new file and renames it, so that Prometheus never reads a part of them.
pub fn publish(list: &Value, file: &Path) -> Result<()> {
    let found = targets(list);
    let partial = file.with_extension("partial");
    fs::write(&partial, found.to_string()).map_err(Error::io("write", &partial))?;
    fs::rename(&partial, file).map_err(Error::io("replace", file))
}

/// Every address and port of every `EndpointSlice` in a list of services, pods and slices, in the format of a target
/// file.
pub fn targets(list: &Value) -> Value {
    let items = || list["items"].as_array().into_iter().flatten();
    let find = |kind: &str, namespace: &Value, name: &Value| {
        items().find(|item| {
            item["kind"] == kind && item["metadata"]["namespace"] == *namespace && item["metadata"]["name"] == *name
        })
    };
    let mut found = Vec::new();
    for slice in items().filter(|item| item["kind"] == "EndpointSlice") {
        let namespace = &slice["metadata"]["namespace"];
        let service_name = &slice["metadata"]["labels"]["kubernetes.io/service-name"];
        let mut of_slice = Map::new();
        of_slice.insert(NAMESPACE.to_owned(), namespace.clone());
        if let Some(service) = find("Service", namespace, service_name) {
            of_slice.insert(SERVICE.to_owned(), service_name.clone());
            for (label, value) in service["metadata"]["labels"].as_object().into_iter().flatten() {
                of_slice.insert(format!("{SERVICE_LABEL}{}", sanitized(label)), value.clone());
            }
        }
        for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
            let target = &endpoint["targetRef"];
            let pod = find("Pod", namespace, &target["name"]).filter(|_| target["kind"] == "Pod");
            for port in slice["ports"].as_array().into_iter().flatten() {
                let mut labels = of_slice.clone();
                labels.insert(PORT.to_owned(), port["name"].clone());
                if let Some(pod) = pod {
                    labels.insert(POD.to_owned(), target["name"].clone());
                    labels.insert(PHASE.to_owned(), pod["status"]["phase"].clone());
                    for (label, value) in pod["metadata"]["labels"].as_object().into_iter().flatten() {
                        labels.insert(format!("{POD_LABEL}{}", sanitized(label)), value.clone());
                    }
                    if let Some(container) = container_of(pod, &port["port"]) {
                        labels.insert(CONTAINER.to_owned(), container.clone());
                    }
                }
                let addresses = endpoint["addresses"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str);
                let addresses: Vec<String> = addresses.map(|address| format!("{address}:{}", port["port"])).collect();
                found.push(json!({"targets": addresses, "labels": labels}));
            }
        }
    }
    Value::Array(found)
}

/// The container of the pod that declares the port.
fn container_of<'a>(pod: &'a Value, port: &Value) -> Option<&'a Value> {
    let containers = pod["spec"]["containers"].as_array()?;
    let listens = |container: &&Value| {
        container["ports"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|listed| listed["containerPort"] == *port)
    };
    Some(&containers.iter().find(listens)?["name"])
}

/// The entries of Secrets that an endpoint names, each with its setting of `tls_config`.
fn secret_keys(endpoint: &Endpoint) -> impl Iterator<Item = (&'static str, &SecretKey)> {
    endpoint.tls_config.iter().flat_map(|tls| {
        let certificate = tls.cert.iter().map(|source| ("cert_file", &source.secret));
        certificate.chain(tls.key_secret.iter().map(|key| ("key_file", key)))
    })
}

fn secret_file(file: &Path, entry: &SecretKey) -> PathBuf {
    file.with_file_name(format!("{}_{}", entry.name, entry.key))
}

/// Writes the entries of Secrets that monitors name beside `file`, before Prometheus starts. `read` gets the monitor's namespace.
///
/// # Errors
/// An entry cannot be read or written.
pub fn write_secrets(
    monitors: &[Monitor],
    file: &Path,
    read: impl Fn(&str, &SecretKey) -> Result<Vec<u8>>,
) -> Result<()> {
    for monitor in monitors {
        for (_, entry) in monitor.spec.endpoints.iter().flat_map(secret_keys) {
            let path = secret_file(file, entry);
            fs::write(&path, read(&monitor.namespace, entry)?).map_err(Error::io("write", &path))?;
        }
    }
    Ok(())
}

/// `scrape_configs` for a `ServiceMonitor`, with the targets in `file`. They use Prometheus' default interval, not the
/// monitor's.
pub fn scrapes(monitor: &Monitor, file: &Path) -> Vec<Value> {
    let numbered = monitor.spec.endpoints.iter().enumerate();
    numbered
        .map(|(number, endpoint)| scrape(monitor, number, endpoint, file))
        .collect()
}

fn scrape(monitor: &Monitor, number: usize, endpoint: &Endpoint, file: &Path) -> Value {
    let keep = |from: &str, values: &[String]| {
        let regex = values.iter().map(|value| literal(value)).collect::<Vec<_>>().join("|");
        json!({"source_labels": [from], "regex": regex, "action": "keep"})
    };
    let spec = &monitor.spec;
    let own = [monitor.namespace.clone()];
    let namespaces = match spec.namespace_selector.match_names.as_slice() {
        [] => own.as_slice(),
        names => names,
    };
    let namespaces = (!spec.namespace_selector.any).then(|| keep(NAMESPACE, namespaces));
    let matched = &spec.selector.match_labels;
    let services = matched
        .iter()
        .map(|(label, value)| keep(&format!("{SERVICE_LABEL}{}", sanitized(label)), from_ref(value)));
    let choice = [
        keep(PORT, from_ref(&endpoint.port)),
        json!({"source_labels": [PHASE], "regex": "Failed|Succeeded", "action": "drop"}),
    ];
    let job = format!("{SERVICE_LABEL}{}", sanitized(&spec.job_label));
    let labels = [
        (NAMESPACE, "namespace"),
        (SERVICE, "service"),
        (POD, "pod"),
        (CONTAINER, "container"),
        (PORT, "endpoint"),
        (&job, "job"),
    ];
    let labels = labels.map(|(from, to)| json!({"source_labels": [from], "target_label": to}));
    let more = endpoint.relabelings.iter().map(|copy| {
        let regex = copy.regex.as_deref().unwrap_or("(.*)");
        let action = copy.action.as_deref().unwrap_or("replace");
        let mut rule = json!({"source_labels": copy.source_labels, "regex": regex, "action": action});
        if let Some(label) = &copy.target_label {
            rule["target_label"] = json!(label);
        }
        rule
    });
    let relabelings: Vec<Value> = namespaces
        .into_iter()
        .chain(services)
        .chain(choice)
        .chain(labels)
        .chain(more)
        .collect();
    let accepts_all = endpoint.tls_config.as_ref().is_some_and(|tls| tls.insecure_skip_verify);
    let mut tls = json!({"insecure_skip_verify": accepts_all});
    for (setting, entry) in secret_keys(endpoint) {
        tls[setting] = json!(secret_file(file, entry));
    }
    json!({
        "job_name": format!("serviceMonitor/{}/{}/{number}", monitor.namespace, monitor.name),
        "tls_config": tls,
        "metrics_path": endpoint.path.as_deref().unwrap_or("/metrics"),
        "honor_labels": endpoint.honor_labels,
        "file_sd_configs": [{"files": [file], "refresh_interval": "5s"}],
        "relabel_configs": relabelings,
    })
}

/// A label's name as discovery writes it.
fn sanitized(label: &str) -> String {
    label
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
        .collect()
}

/// A regular expression that matches `text` only. Letters, digits, hyphens and underscores need no escape.
fn literal(text: &str) -> String {
    let special = |c: char| !(c.is_ascii_alphanumeric() || c == '-' || c == '_');
    text.chars()
        .flat_map(|c| special(c).then_some('\\').into_iter().chain([c]))
        .collect()
}
