//! Stands in for the kubelet: runs each pod's command as a process, with folders for its volumes, and reports its status.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use althing_harness::background::Background;
use althing_harness::command::run;
use althing_harness::process::ProcessId;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::api::{Object, items, name, secret_entry, text, uid};
use super::{BACKUP_CLAIM, Site, ordinal};

/// Between the probes of a ready member, as its pod declares.
const PROBE_READY: Duration = Duration::from_secs(2);
const PROBE_UNREADY: Duration = Duration::from_millis(300);
/// A member fills its first segments with zeros when it starts.
const SEGMENT_BYTES: &str = "4194304";
const EXIT_PANIC: i32 = 101;
const EXIT_KILLED: i32 = 137;
const REPORT: &str = "termination-log";

/// The first retry comes at once, and later ones sooner than in Kubernetes, but late enough to outlast an election.
pub(super) fn backoff(failures: u64) -> Duration {
    Duration::from_secs(4 * failures.saturating_sub(1))
}

pub(super) fn timestamp() -> String {
    run(Command::new("date").args(["-u", "+%FT%TZ"]))
        .unwrap()
        .trim()
        .to_owned()
}

#[derive(Default)]
pub(super) struct Kubelet {
    /// By the name of the pod, so that a member's next pod waits for the end of the last.
    containers: BTreeMap<String, Container>,
    operator: Option<Background>,
    api_restarts: usize,
}

impl Kubelet {
    pub(super) fn reconcile(&mut self, site: &Site) {
        self.keep_operator(site);
        self.containers.retain(|name, container| {
            let is_wanted = site
                .api
                .get("Pod", name)
                .is_some_and(|pod| uid(&pod) == uid(&container.pod));
            if is_wanted {
                container.reconcile(site);
            }
            is_wanted || !container.terminate()
        });
        for pod in site.api.list("Pod") {
            self.containers
                .entry(name(&pod).to_owned())
                .or_insert_with(|| Container::new(site, pod));
        }
    }

    fn keep_operator(&mut self, site: &Site) {
        // Held until the process is known, so that nobody misses it.
        let installed = site.installed.lock();
        let restarts = site.platform.api_restarts.load(Ordering::Relaxed);
        let is_earlier = installed
            .as_ref()
            .is_some_and(|release| release.version != site.platform.current.version);
        if std::mem::replace(&mut self.api_restarts, restarts) != restarts && is_earlier {
            // The earlier release resumes its watches only after minutes.
            self.operator = None;
        }
        if let Some(operator) = &mut self.operator {
            let Some(status) = operator.ended().unwrap() else {
                return;
            };
            assert_ne!(status.code(), Some(EXIT_PANIC), "the operator: {}", operator.log());
        }
        self.operator = installed.as_ref().map(|release| {
            let mut command = site.command(None, &site.folder);
            command
                .arg(&release.operator)
                .env("KUBECONFIG", &site.platform.kubeconfig);
            command.arg(format!("--listen={}", site.operator_address()));
            command.args([
                "--watch-namespace",
                &site.api.namespace,
                "--pod-namespace",
                &site.api.namespace,
            ]);
            site.start(super::OPERATOR, &mut command)
        });
    }
}

enum State {
    Waiting { until: Instant },
    Running { process: Background, probe_at: Instant },
    Stopping(Background),
    Ended,
}

struct Container {
    pod: Object,
    folder: PathBuf,
    state: State,
    /// As in the pod's `containerStatuses`.
    status: Value,
    failures: u64,
}

impl Container {
    fn new(site: &Site, pod: Object) -> Self {
        let folder = site.folder.join("pods").join(uid(&pod));
        fs::create_dir_all(&folder).unwrap();
        let spec = &pod["spec"]["containers"][0];
        let status = json!({"name": spec["name"], "image": spec["image"], "imageID": ""});
        Self {
            pod,
            folder,
            state: State::Waiting { until: Instant::now() },
            status,
            failures: 0,
        }
    }

    fn reconcile(&mut self, site: &Site) {
        match &mut self.state {
            State::Waiting { until } => {
                if *until <= Instant::now()
                    && let Some(mounts) = self.mount(site)
                {
                    self.start(site, &mounts);
                }
            }
            State::Running { process, probe_at } => {
                if let Some(status) = process.ended().unwrap() {
                    let log = process.log();
                    self.exited(site, status, log);
                } else if *probe_at <= Instant::now()
                    && let Some(member) = ordinal(&self.pod)
                {
                    let is_ready = site.admin(member, "/readyz").is_ok();
                    *probe_at = Instant::now() + if is_ready { PROBE_READY } else { PROBE_UNREADY };
                    self.mount(site);
                    if self.status["ready"] != is_ready {
                        self.report(site, "Running", is_ready);
                    }
                }
            }
            State::Stopping(_) | State::Ended => {}
        }
    }

    /// Brings the volumes up to date, and returns the folder for each path. `None` while a source is missing.
    fn mount(&self, site: &Site) -> Option<Vec<(String, PathBuf)>> {
        let spec = &self.pod["spec"]["containers"][0];
        let mut mounts = vec![(
            text(&spec["terminationMessagePath"]).to_owned(),
            self.folder.join(REPORT),
        )];
        for mount in items(&spec["volumeMounts"]) {
            let volume = items(&self.pod["spec"]["volumes"])
                .iter()
                .find(|one| one["name"] == mount["name"])?;
            let folder = match volume["persistentVolumeClaim"]["claimName"].as_str() {
                Some(BACKUP_CLAIM) => site.backups.clone(),
                Some(claim) => site
                    .folder
                    .join("volumes")
                    .join(uid(&*site.api.get("PersistentVolumeClaim", claim)?)),
                None => self.folder.join(text(&mount["name"])),
            };
            fs::create_dir_all(&folder).unwrap();
            if let Some(map) = volume["configMap"]["name"].as_str() {
                for (file, content) in site.api.get("ConfigMap", map)?["data"].as_object()? {
                    update(&folder.join(file), text(content));
                }
            }
            for item in items(&volume["secret"]["items"]) {
                let secret = site.api.get("Secret", text(&volume["secret"]["secretName"]))?;
                update(
                    &folder.join(text(&item["path"])),
                    &secret_entry(&secret, text(&item["key"]))?,
                );
            }
            mounts.push((text(&mount["mountPath"]).to_owned(), folder));
        }
        Some(mounts)
    }

    fn start(&mut self, site: &Site, mounts: &[(String, PathBuf)]) {
        let (spec, member) = (&self.pod["spec"]["containers"][0], ordinal(&self.pod));
        let release = site.platform.release_of(text(&spec["image"]));
        let mut command = site.command(member.or(Some(site.network.jobs())), &self.folder);
        command.arg(if member.is_some() { &release.node } else { &release.cli });
        command.args(
            items(&spec["args"])
                .iter()
                .map(|argument| outside(text(argument), mounts)),
        );
        for variable in items(&spec["env"]) {
            command.env(text(&variable["name"]), outside(text(&variable["value"]), mounts));
        }
        command.env("ALTHING_WAL_SEGMENT_BYTES", SEGMENT_BYTES);
        fs::write(self.folder.join(REPORT), "").unwrap();
        self.state = State::Running {
            process: site.start(name(&self.pod), &mut command),
            probe_at: Instant::now(),
        };
        self.status["state"] = json!({"running": {"startedAt": timestamp()}});
        self.report(site, "Running", member.is_none());
    }

    fn exited(&mut self, site: &Site, status: ExitStatus, log: String) {
        use std::os::unix::process::ExitStatusExt;
        let is_member = ordinal(&self.pod).is_some();
        let is_orderly = !is_member && status.code().is_some_and(|code| code != EXIT_PANIC);
        let is_killed = status.signal() == Some(Signal::KILL.as_raw());
        assert!(
            is_orderly || is_killed,
            "{} ended with {status}: {log}",
            name(&self.pod)
        );
        let report = fs::read_to_string(self.folder.join(REPORT)).unwrap();
        let message = if report.is_empty() && !is_member && !status.success() {
            log
        } else {
            report
        };
        let code = status.code().unwrap_or(EXIT_KILLED);
        let ended = json!({"terminated": {"exitCode": code, "message": message, "finishedAt": timestamp()}});
        if status.success() || self.pod["spec"]["restartPolicy"] == "Never" {
            self.state = State::Ended;
            self.status["state"] = ended;
            self.report(site, if status.success() { "Succeeded" } else { "Failed" }, false);
        } else {
            self.failures += 1;
            let pause = if is_member {
                Duration::ZERO
            } else {
                backoff(self.failures)
            };
            self.state = State::Waiting {
                until: Instant::now() + pause,
            };
            self.status["lastState"] = ended;
            self.status["state"] = json!({"waiting": {"reason": "CrashLoopBackOff"}});
            self.report(site, "Running", false);
        }
    }

    fn report(&mut self, site: &Site, phase: &str, is_ready: bool) {
        self.status["ready"] = is_ready.into();
        self.status["restartCount"] = self.failures.into();
        let address = site.network.address(ordinal(&self.pod).unwrap_or(site.network.jobs()));
        let ready = json!({"type": "Ready", "status": if is_ready { "True" } else { "False" }});
        let status = json!({
            "phase": phase, "podIP": address, "podIPs": [{"ip": address}],
            "conditions": [ready], "containerStatuses": [self.status],
        });
        site.api.patch_status(&self.pod, &status);
    }

    /// Returns whether the process has ended. A member may hand over first; a Job is killed.
    fn terminate(&mut self) -> bool {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Running { process, .. } if ordinal(&self.pod).is_some() => {
                if let Some(id) = ProcessId::of(process.id()) {
                    id.signal(Signal::TERM).unwrap();
                }
                self.state = State::Stopping(process);
            }
            State::Stopping(mut process) => {
                if process.ended().unwrap().is_none() {
                    self.state = State::Stopping(process);
                }
            }
            State::Running { .. } | State::Waiting { .. } | State::Ended => {}
        }
        matches!(self.state, State::Ended)
    }
}

fn update(file: &Path, content: &str) {
    if !fs::read_to_string(file).is_ok_and(|present| present == content) {
        fs::write(file.with_extension("new"), content).unwrap();
        fs::rename(file.with_extension("new"), file).unwrap();
    }
}

/// An argument or variable, with a path in the container replaced by that on this machine.
fn outside(argument: &str, mounts: &[(String, PathBuf)]) -> String {
    let (flag, value) = argument.split_at(argument.find('=').map_or(0, |at| at + 1));
    match mounts.iter().find(|(path, _)| Path::new(value).starts_with(path)) {
        Some((path, folder)) => format!("{flag}{}{}", folder.display(), &value[path.len()..]),
        None => argument.to_owned(),
    }
}
