//! A stand-in for Kubernetes' scheduler, kubelets and storage: runs the container of each pod as a plain process, at an address
//! of its own on loopback. It has no probes and no images.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use althing_harness::background::{Background, bound};
use althing_harness::chaos::clock::SkewedClock;
use althing_harness::chaos::hang::Hanging;
use althing_harness::chaos::volume::Volumes;
use althing_harness::error::{Error, Result};
use althing_harness::process::ProcessId;
use data_encoding::BASE64;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::super::disk::SlowDisk;
use super::Programs;
use super::api::{Api, each, text};
use super::pod::{self, End, LAST_WORDS, Surroundings};

/// Number of nodes: one for each member of the largest cluster.
const NODES: u8 = 9;
/// Last byte of the address of a Job's pod. A Job listens at all addresses, so only the one agent of a run keeps its port.
const JOBS: u8 = 200;
/// Time until a process that has ended starts again. It doubles up to the second time, as in Kubernetes.
const BACK_OFF: Duration = Duration::from_secs(10);
const BACK_OFF_MAX: Duration = Duration::from_secs(300);
/// Time between SIGTERM and SIGKILL: that of members' pods.
const GRACE: Duration = Duration::from_secs(30);
/// Size of a volume in memory. It takes only what its files need.
const VOLUME_BYTES: u64 = 256 << 20;
/// Flags of a member on such a volume. With the defaults, its log and its reserve would fill most of it.
const SMALL_VOLUME: [&str; 2] = ["--wal-segment-bytes=4194304", "--volume-reserve-bytes=16777216"];

/// Where volumes are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// Folders on this machine's disk.
    Disk,
    /// A small file system in memory for each claim. It can be filled, and other programs do not slow it down.
    Memory,
}

/// What is wrong with the machine of a pod. The process starts anew when that changes.
#[derive(Clone, Debug)]
pub(super) enum Defect {
    /// The process is killed, and does not start.
    Down,
    /// The scheduler finds no node for the pod.
    NoRoom,
    /// Other members cannot connect to the member, as behind a wrong `NetworkPolicy`.
    Unreachable,
    /// Each sync takes longer.
    SlowSyncs(SlowDisk),
    /// The process may have so many files open.
    FewFiles(usize),
    /// The disk hangs when this switch says so.
    Hangs(Hanging, PathBuf),
    /// The clock runs so many times as fast.
    FastClock(SkewedClock, i32),
}

/// The namespace and the name of a pod or of a claim.
pub(super) type Name = (String, String);

/// What the kubelet and the runs share.
#[derive(Default)]
pub(super) struct Machines {
    /// The position of a namespace is a byte of its pods' addresses.
    namespaces: Vec<String>,
    /// Defects that the kubelet has not seen yet.
    new_defects: BTreeMap<Name, Defect>,
    /// The claims in memory, with their mount points.
    pub(super) volumes: BTreeMap<Name, (Volumes, PathBuf)>,
}

impl Machines {
    pub(super) fn lock(shared: &Mutex<Self>) -> MutexGuard<'_, Self> {
        shared.lock()
    }

    /// The address of the member with this ordinal. The chaos tests and benchmarks use other parts of loopback.
    pub(super) fn address(&mut self, namespace: &str, ordinal: u8) -> Ipv4Addr {
        let known = self.namespaces.iter().position(|known| known == namespace);
        let position = known.unwrap_or_else(|| {
            self.namespaces.push(namespace.to_owned());
            self.namespaces.len() - 1
        });
        // Runs side by side differ in the second byte, and in the high bits of the third.
        let [.., high, low] = std::process::id().to_be_bytes();
        Ipv4Addr::new(127, 128 | low, (high << 5) | position as u8, ordinal + 1)
    }

    /// Gives the pod of this name a defect, also if the pod does not exist yet.
    pub(super) fn harm(&mut self, pod: Name, defect: Defect) {
        self.new_defects.insert(pod, defect);
    }
}

/// The container of a pod that has a node.
#[derive(Default)]
struct Container {
    process: Option<Background>,
    last: Option<End>,
    restarts: u32,
    /// When the process may start again.
    due: Option<Instant>,
    /// When it has got SIGTERM.
    stops_since: Option<Instant>,
    /// The status that the apiserver has.
    reported: Value,
}

pub(super) struct Kubelet<'a> {
    api: &'a Api,
    programs: &'a Programs,
    folder: &'a Path,
    storage: Storage,
    machines: &'a Mutex<Machines>,
    defects: BTreeMap<Name, Defect>,
    /// By the uid of the pod.
    containers: BTreeMap<String, Container>,
}

impl<'a> Kubelet<'a> {
    /// Creates the nodes. Processes and volumes end with the thread that calls [`Self::tend`].
    pub(super) fn new(
        api: &'a Api,
        programs: &'a Programs,
        folder: &'a Path,
        storage: Storage,
        machines: &'a Mutex<Machines>,
    ) -> Result<Self> {
        for node in 0..NODES {
            api.create("/api/v1/nodes", &json!({"metadata": {"name": format!("node-{node}")}}))?;
        }
        Ok(Self {
            api,
            programs,
            folder,
            storage,
            machines,
            defects: BTreeMap::new(),
            containers: BTreeMap::new(),
        })
    }

    /// Takes one step for each pod. A step that fails is tried again next time: the list may be old.
    pub(super) fn tend(&mut self, pods: &[Value]) {
        self.containers
            .retain(|uid, _| pods.iter().any(|pod| pod["metadata"]["uid"] == **uid));
        let new = std::mem::take(&mut Machines::lock(self.machines).new_defects);
        self.defects.extend(new.clone());
        for pod in pods {
            let uid = text(&pod["metadata"]["uid"]);
            let mut container = self.containers.remove(uid).unwrap_or_default();
            if new.contains_key(&name_of(pod)) {
                container.process = None;
            }
            if let Err(error) = self.step(pod, &mut container) {
                eprintln!("    kubelet: {error}");
            }
            self.containers.insert(uid.to_owned(), container);
        }
    }

    fn step(&self, pod: &Value, container: &mut Container) -> Result<()> {
        let (namespace, name) = name_of(pod);
        let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
        let defect = self.defects.get(&name_of(pod));
        self.notice_end(pod, container)?;
        if pod["metadata"]["deletionTimestamp"].is_string() {
            return self.stop(&path, container);
        }
        let status = if pod["spec"]["nodeName"].is_string() {
            let is_over = container.last.as_ref().is_some_and(|end| pod::is_final(pod, end));
            let waits = container.due.is_some_and(|due| Instant::now() < due) || matches!(defect, Some(Defect::Down));
            if container.process.is_none() && !is_over && !waits {
                container.process = Some(self.start(pod, defect)?);
                container.restarts += u32::from(container.last.is_some());
            }
            let (runs, last) = (container.process.is_some(), container.last.as_ref());
            pod::status(pod, self.address(pod), runs, last, container.restarts)
        } else if matches!(defect, Some(Defect::NoRoom)) {
            json!({"status": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}})
        } else {
            let node = format!("node-{}", ordinal_of(pod).unwrap_or_default());
            let binding = json!({"metadata": {"name": name}, "target": {"kind": "Node", "name": node}});
            return self.api.create(&format!("{path}/binding"), &binding);
        };
        if status != container.reported {
            self.api.patch(&format!("{path}/status"), &status)?;
            container.reported = status;
        }
        Ok(())
    }

    fn notice_end(&self, pod: &Value, container: &mut Container) -> Result<()> {
        let Some(process) = &mut container.process else {
            return Ok(());
        };
        let Some(status) = process.ended()? else {
            return Ok(());
        };
        let written = fs::read_to_string(self.folder_of(pod).join("last-words"));
        container.last = Some(End {
            code: status.code().unwrap_or(137),
            last_words: written.unwrap_or_else(|_| process.log()),
        });
        container.process = None;
        let back_off = BACK_OFF.saturating_mul(2_u32.saturating_pow(container.restarts));
        container.due = Some(Instant::now() + back_off.min(BACK_OFF_MAX));
        Ok(())
    }

    /// Asks the process of a deleted pod to end, and removes the pod when it has.
    fn stop(&self, path: &str, container: &mut Container) -> Result<()> {
        if container.stops_since.is_some_and(|since| since.elapsed() > GRACE) {
            container.process = None;
        }
        match container.process.as_ref().map(|process| ProcessId::of(process.id())) {
            None => {
                // The pod may be gone already. If it is not, the next step tries again.
                drop(self.api.delete(&format!("{path}?gracePeriodSeconds=0")));
                Ok(())
            }
            Some(Some(process)) if container.stops_since.is_none() => {
                container.stops_since = Some(Instant::now());
                process.signal(Signal::TERM)
            }
            Some(_) => Ok(()),
        }
    }

    fn start(&self, pod: &Value, defect: Option<&Defect>) -> Result<Background> {
        let mut command = bound();
        command
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| name == "PATH"));
        let surroundings = self.surround(pod, &mut command)?;
        if let Some(Defect::FewFiles(files)) = defect {
            command.args(["prlimit", &format!("--nofile={files}:{files}")]);
        }
        let is_member = ordinal_of(pod).is_some();
        command.arg(if is_member {
            &self.programs.node
        } else {
            &self.programs.cli
        });
        let container = &pod["spec"]["containers"][0];
        for argument in each(&container["args"]).map(text) {
            let is_cut_off = matches!(defect, Some(Defect::Unreachable)) && argument.starts_with("--peer-addr");
            let argument = if is_cut_off {
                "--peer-addr=0.0.0.0:2390"
            } else if argument.starts_with("--status-port") && container["args"][0] != "agent" {
                "--status-port=0"
            } else {
                argument
            };
            command.arg(surroundings.translate(argument));
        }
        if is_member && self.storage == Storage::Memory {
            command.args(SMALL_VOLUME);
        }
        for variable in each(&container["env"]) {
            let value = match variable["valueFrom"].get("secretKeyRef") {
                Some(entry) => self.secret_entry(pod, entry)?,
                None => Some(surroundings.translate(text(&variable["value"]))),
            };
            command.envs(value.map(|value| (text(&variable["name"]), value)));
        }
        match defect {
            Some(Defect::SlowSyncs(disk)) => disk.apply(&mut command),
            Some(Defect::Hangs(hanging, switch)) => hanging.apply(&mut command, switch)?,
            Some(Defect::FastClock(clock, times)) => clock.apply(&mut command, (times - 1) * 1_000_000),
            Some(Defect::Down | Defect::NoRoom | Defect::Unreachable | Defect::FewFiles(_)) | None => {}
        }
        Background::start(&mut command, &self.folder_of(pod).join("log"))
    }

    /// Provides the pod's volumes. If one is in memory, `command` begins by entering its mount namespace.
    fn surround(&self, pod: &Value, command: &mut Command) -> Result<Surroundings> {
        let (namespace, own) = (text(&pod["metadata"]["namespace"]), self.folder_of(pod));
        let mut mounts = vec![(LAST_WORDS.to_owned(), own.join("last-words"))];
        for mount in each(&pod["spec"]["containers"][0]["volumeMounts"]) {
            let volume = each(&pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"]);
            let volume = volume.unwrap_or(&Value::Null);
            let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
            let place = match claim {
                Some(claim) => self.folder.join(namespace).join(claim),
                None => own.join(text(&mount["name"])),
            };
            fs::create_dir_all(&place).map_err(Error::io("create", &place))?;
            for (file, content) in self.files(namespace, volume)? {
                fs::write(place.join(file), content).map_err(Error::io("write into", &place))?;
            }
            if let Some(claim) = claim.filter(|_| self.storage == Storage::Memory) {
                let (volumes, name) = (
                    &mut Machines::lock(self.machines).volumes,
                    (namespace.into(), claim.into()),
                );
                if !volumes.contains_key(&name) {
                    let mounted = Volumes::mount(std::slice::from_ref(&place), VOLUME_BYTES)?;
                    volumes.insert(name.clone(), (mounted, place.clone()));
                }
                command.args(volumes[&name].0.enter());
            }
            mounts.push((text(&mount["mountPath"]).to_owned(), place));
        }
        let cluster = text(&pod["metadata"]["labels"]["app.kubernetes.io/instance"]);
        let at = |ordinal| Machines::lock(self.machines).address(namespace, ordinal);
        let members = (0..NODES).map(|n| (format!("{cluster}-{n}.{cluster}-peers.{namespace}.svc"), at(n)));
        Ok(Surroundings {
            address: self.address(pod),
            mounts,
            // The clients' service leads to the first member.
            hosts: members.chain([(format!("{cluster}.{namespace}.svc"), at(0))]).collect(),
        })
    }

    fn secret_entry(&self, pod: &Value, entry: &Value) -> Result<Option<String>> {
        let (namespace, name) = (name_of(pod).0, text(&entry["name"]));
        let secret = self
            .api
            .get(&format!("/api/v1/namespaces/{namespace}/secrets/{name}"))?;
        let encoded = secret["data"][text(&entry["key"])].as_str();
        Ok(encoded.and_then(|encoded| String::from_utf8(BASE64.decode(encoded.as_bytes()).ok()?).ok()))
    }

    /// The files of a volume that shows a `ConfigMap` or a Secret.
    fn files(&self, namespace: &str, volume: &Value) -> Result<Vec<(String, Vec<u8>)>> {
        let read = |resource, name| {
            self.api
                .get(&format!("/api/v1/namespaces/{namespace}/{resource}/{name}"))
        };
        if let Some(name) = volume["configMap"]["name"].as_str() {
            let map = read("configmaps", name)?;
            let entries = map["data"].as_object().into_iter().flatten();
            return Ok(entries
                .map(|(file, content)| (file.clone(), text(content).into()))
                .collect());
        }
        let Some(name) = volume["secret"]["secretName"].as_str() else {
            return Ok(Vec::new());
        };
        let secret = read("secrets", name)?;
        let file = |item: &Value| {
            let content = BASE64.decode(text(&secret["data"][text(&item["key"])]).as_bytes());
            (text(&item["path"]).to_owned(), content.unwrap_or_default())
        };
        Ok(each(&volume["secret"]["items"]).map(file).collect())
    }

    fn address(&self, pod: &Value) -> Ipv4Addr {
        let namespace = text(&pod["metadata"]["namespace"]);
        Machines::lock(self.machines).address(namespace, ordinal_of(pod).unwrap_or(JOBS))
    }

    fn folder_of(&self, pod: &Value) -> PathBuf {
        let (namespace, name) = name_of(pod);
        self.folder.join(namespace).join(name)
    }
}

fn name_of(pod: &Value) -> Name {
    let field = |field: &str| text(&pod["metadata"][field]).to_owned();
    (field("namespace"), field("name"))
}

/// `None` if the pod is no member.
fn ordinal_of(pod: &Value) -> Option<u8> {
    text(&pod["metadata"]["labels"]["althing.dev/ordinal"]).parse().ok()
}
