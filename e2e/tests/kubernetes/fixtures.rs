//! Common parts of the scenarios: the operator, a cluster, a workload, and functions that wait for a state.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use althing_harness::command::{run, run_with_input, wait_until};
use althing_harness::testbed::Testbed;
use althing_harness::workload::{Plan, Summary, Workload};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::handed_on::delete_handed_on;
use crate::shared_state::SharedValue;

/// Time limit until a new cluster with three members is ready.
pub(crate) const READY_LIMIT: Duration = Duration::from_secs(60);
/// Time limit for repairs and scaling under load on two busy cores. They take seconds on an idle machine.
pub(crate) const CHANGE_LIMIT: Duration = Duration::from_secs(240);
pub(crate) const OPERATOR_NAMESPACE: &str = "althing-system";
pub(crate) const RELEASE: &str = "althing";
/// The tag of the images.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Number of writes that show that a cluster works.
const SOME_WRITES: usize = 50;
/// Connections in a row that reach each of three members, but for one time in a thousand.
const SOME_CONNECTIONS: usize = 20;
/// The files of clients, by etcdctl's flags.
const FILES: [(&str, &str); 3] = [("--cacert", "ca.crt"), ("--cert", "tls.crt"), ("--key", "tls.key")];

pub(crate) fn testbed() -> Testbed {
    Testbed::from_environment().unwrap()
}

/// The values of the operator's last installation, and the test run that made it: the chart may change between two runs.
const INSTALLED: SharedValue = SharedValue("installed");

/// Installs the chart, or resets it to its defaults, unless the last scenario has left it so. `values` are further arguments
/// of `--set`.
pub(crate) fn install_operator(testbed: &Testbed, values: &[&str]) {
    let test_run = std::env::var("NEXTEST_RUN_ID").unwrap_or_else(|_| std::process::id().to_string());
    let wanted = json!({"run": test_run, "values": values});
    if INSTALLED.take(testbed) != wanted {
        install(testbed, RELEASE, OPERATOR_NAMESPACE, values);
    }
    INSTALLED.set(testbed, &wanted);
}

/// Installs or updates any release of the chart.
pub(crate) fn install(testbed: &Testbed, release: &str, namespace: &str, values: &[&str]) {
    let chart = althing_harness::paths::checkout().join("charts/althing");
    let mut helm = testbed.helm().unwrap();
    helm.args(["upgrade", "--install", release]).arg(chart);
    helm.args([
        "--namespace",
        namespace,
        "--create-namespace",
        "--wait",
        "--timeout",
        "120s",
    ]);
    helm.args([
        "--set",
        "image.pullPolicy=Never,nodeImage.pullPolicy=IfNotPresent,log.format=text",
    ]);
    for value in values {
        helm.args(["--set", value]);
    }
    run(&mut helm).unwrap();
}

/// Runs `kubectl` without a namespace.
pub(crate) fn kubectl(testbed: &Testbed, args: &[&str]) {
    run(testbed.kubectl().unwrap().args(args)).unwrap();
}

pub(crate) fn cli() -> std::path::PathBuf {
    althing_harness::paths::target().join("debug/althing")
}

/// A file of `manifests/samples`.
pub(crate) fn sample(file: &str) -> String {
    let samples = althing_harness::paths::checkout().join("manifests/samples");
    fs::read_to_string(samples.join(file)).unwrap()
}

/// Tries until it succeeds, and returns the answer. A request that is under way when a member dies fails, as with etcd.
pub(crate) fn insist(what: &str, mut attempt: impl FnMut() -> althing_harness::Result<String>) -> String {
    wait_until(what, CHANGE_LIMIT, || attempt().map_err(|error| error.to_string())).unwrap()
}

/// Replaces the operator's pods, because kubelet would restart crashed containers with a growing backoff. Returns when the
/// old containers have ended.
pub(crate) fn replace_operator_pods(testbed: &Testbed) {
    let delete = ["delete", "pods", "--all", "--grace-period=1", "--timeout=120s"];
    testbed.kubectl_in(OPERATOR_NAMESPACE, &delete).unwrap();
}

/// Deletes the lease that a crashed operator still holds, so that the next one need not wait 15 s for its end.
pub(crate) fn end_operator_lease(testbed: &Testbed) {
    let delete = ["delete", "leases", "--all"];
    testbed.kubectl_in(OPERATOR_NAMESPACE, &delete).unwrap();
}

/// Number of crashes of the operator's present containers.
pub(crate) fn operator_restarts(testbed: &Testbed) -> u64 {
    let pods = testbed.get(&["pods", "--namespace", OPERATOR_NAMESPACE]).unwrap();
    let items = pods["items"].as_array().cloned().unwrap_or_default();
    items
        .iter()
        .filter_map(|pod| pod["status"]["containerStatuses"][0]["restartCount"].as_u64())
        .sum()
}

/// A cluster in a namespace of its own. The scenario deletes both at its end.
pub(crate) struct Cluster<'a> {
    pub(crate) testbed: &'a Testbed,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Number of shards that the scenario has declared. It determines the workload.
    pub(crate) shards: u32,
    /// What etcdctl shows and trusts, for a cluster with TLS.
    pub(crate) files: Option<TempDir>,
}

impl<'a> Cluster<'a> {
    /// Declares a cluster and waits until it is ready.
    pub(crate) fn create(testbed: &'a Testbed, name: &str, members: u32) -> Self {
        let cluster = Self::declare(testbed, name, members, "");
        let took = cluster.wait_ready(members, CHANGE_LIMIT);
        println!("{name}: {members} members ready after {:.1} s", took.as_secs_f64());
        cluster
    }

    /// As [`Cluster::create`], with a keyspace of `shards` shards.
    pub(crate) fn create_with_shards(testbed: &'a Testbed, name: &str, members: u32, shards: u32) -> Self {
        if shards == 1 {
            return Self::create(testbed, name, members);
        }
        Self::create(testbed, &format!("{name}-{shards}"), members).split(shards)
    }

    /// Splits the only shard of a cluster. The workload's keys are spread evenly over the new ones.
    pub(crate) fn split(mut self, shards: u32) -> Self {
        self.shards = shards;
        let split_keys = Plan::spread([]).split_keys(shards);
        let Self { name, namespace, .. } = &self;
        self.testbed.apply(&format!(
            "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {name}, namespace: {namespace}}}\n\
             spec:\n  clusterRef: {{name: {name}}}\n  shards: {shards}\n  partitioning: {{range: {{splitKeys: {split_keys:?}}}}}\n",
        ))
        .unwrap();
        let took = self.wait_layout(name, shards);
        println!("{name}: {shards} shards after {:.1} s", took.as_secs_f64());
        self
    }

    /// A cluster in a namespace of its own, declared or not.
    pub(crate) fn named(testbed: &'a Testbed, name: &str) -> Self {
        Self {
            testbed,
            namespace: format!("e2e-{name}"),
            name: name.to_owned(),
            shards: 1,
            files: None,
        }
    }

    /// Declares a cluster without waiting; `more` is added to its spec.
    pub(crate) fn declare(testbed: &'a Testbed, name: &str, members: u32, more: &str) -> Self {
        delete_handed_on(testbed);
        let cluster = Self::named(testbed, name);
        wait_until("an earlier test's namespace of this name is gone", CHANGE_LIMIT, || {
            let get = [
                "get",
                "namespace",
                &cluster.namespace,
                "--ignore-not-found",
                "-o=jsonpath={.status.phase}",
            ];
            let phase = run(testbed.kubectl().unwrap().args(get)).map_err(|error| error.to_string())?;
            (phase.trim() != "Terminating").then_some(()).ok_or(phase)
        })
        .unwrap();
        testbed
            .apply(&format!(
                "apiVersion: v1\nkind: Namespace\nmetadata: {{name: {}}}\n",
                cluster.namespace
            ))
            .unwrap();
        testbed.apply(&cluster.manifest(members, more)).unwrap();
        cluster
    }

    /// Without TLS, unless `more` declares it: the workload does not speak it.
    pub(crate) fn manifest(&self, members: u32, more: &str) -> String {
        let Self { namespace, name, .. } = self;
        let tls = if more.contains("tls:") {
            ""
        } else {
            "  tls: {mode: Disabled}\n"
        };
        format!(
            "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: {name}, namespace: {namespace}}}\n\
             spec:\n  members: {members}\n  version: \"{VERSION}\"\n  storage: {{size: 1Gi}}\n{tls}{more}"
        )
    }

    /// Lets etcdctl on this machine use a cluster with TLS: the members' certificates get the address of its service.
    pub(crate) fn with_tls(mut self) -> Self {
        self.edit(&json!({"tls": {"hosts": [self.address()]}}));
        self.files = Some(self.client_files());
        let mut reached = 0;
        wait_until("all members show the address of their service", CHANGE_LIMIT, || {
            while reached < SOME_CONNECTIONS {
                match run(self.client().args(["get", "k"])) {
                    Ok(_) => reached += 1,
                    Err(error) => {
                        reached = 0;
                        return Err(error.to_string());
                    }
                }
            }
            Ok(())
        })
        .unwrap();
        self
    }

    /// The files of clients as they are now.
    pub(crate) fn client_files(&self) -> TempDir {
        self.secret_files(&format!("{}-client", self.name), &FILES.map(|(_, file)| file))
    }

    /// Entries of a Secret as files, all of one moment.
    pub(crate) fn secret_files(&self, secret: &str, names: &[&str]) -> TempDir {
        const BORDER: &str = "==========";
        let entries = names
            .iter()
            .map(|name| format!("{{{{index .data \"{name}\" | base64decode}}}}{BORDER}"));
        let template = format!("-o=go-template={}", entries.collect::<String>());
        let secret = self.kubectl(&["get", "secret", secret, &template]);
        let folder = tempfile::tempdir().unwrap();
        for (name, content) in names.iter().zip(secret.split(BORDER)) {
            fs::write(folder.path().join(name), content).unwrap();
        }
        folder
    }

    /// Reads a URL of an admin port as Prometheus does, with the readers' certificate.
    pub(crate) fn read_admin(&self, url: &str) -> String {
        let secret = format!("{RELEASE}-operator-reader");
        let files = tempfile::tempdir().unwrap();
        let mut curl = self.testbed.command("curl").unwrap();
        for (flag, entry) in [("--cert", "tls.crt"), ("--key", "tls.key")] {
            let template = format!("-o=go-template={{{{index .data \"{entry}\" | base64decode}}}}");
            let pem = self
                .testbed
                .kubectl_in(OPERATOR_NAMESPACE, &["get", "secret", &secret, &template]);
            fs::write(files.path().join(entry), pem.unwrap()).unwrap();
            curl.arg(flag).arg(files.path().join(entry));
        }
        run(curl.args(["-fsSk", "--noproxy", "*", url])).unwrap()
    }

    pub(crate) fn kubectl(&self, args: &[&str]) -> String {
        self.testbed.kubectl_in(&self.namespace, args).unwrap()
    }

    /// Changes the cluster's spec.
    pub(crate) fn edit(&self, spec: &Value) {
        self.edit_object(&format!("raftcluster/{}", self.name), spec);
    }

    /// Changes the spec of any object, such as `raftrecovery/orders`.
    pub(crate) fn edit_object(&self, object: &str, spec: &Value) {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl(&["patch", object, "--type=merge", "--patch", &patch]);
    }

    /// Applies a manifest in the cluster's namespace.
    pub(crate) fn apply(&self, manifest: &str) {
        let mut kubectl = self.testbed.kubectl().unwrap();
        kubectl.args(["--namespace", &self.namespace, "apply", "-f", "-"]);
        run_with_input(&mut kubectl, manifest).unwrap();
    }

    /// Waits until an object of the cluster's namespace, such as `raftbackup/daily`, is as the probe wants it.
    pub(crate) fn wait_object<T>(
        &self,
        object: &str,
        what: &str,
        mut probe: impl FnMut(&Value) -> Result<T, String>,
    ) -> T {
        wait_until(&format!("{object} {what}"), CHANGE_LIMIT, || {
            let found = self.testbed.get(&[object, "--namespace", &self.namespace]);
            probe(&found.map_err(|error| error.to_string())?)
        })
        .unwrap()
    }

    /// Returns an object's status when its condition `Ready` has this reason for its present spec.
    pub(crate) fn wait_reason(&self, object: &str, reason: &str) -> Value {
        self.wait_object(object, reason, |found| {
            let ready = condition_of(found, "Ready");
            let is_current = found["status"]["observedGeneration"] == found["metadata"]["generation"];
            let has_it = is_current && ready.as_ref().is_some_and(|(_, its, _)| its == reason);
            has_it.then(|| found["status"].clone()).ok_or(format!("{ready:?}"))
        })
    }

    pub(crate) fn status(&self) -> Value {
        self.testbed
            .get(&["raftcluster", &self.name, "--namespace", &self.namespace])
            .unwrap()
    }

    pub(crate) fn layout(&self, name: &str) -> Value {
        self.testbed
            .get(&["shardlayout", name, "--namespace", &self.namespace])
            .unwrap()
    }

    pub(crate) fn scale_layout(&self, name: &str, shards: u32) {
        self.kubectl(&["scale", "shardlayout", name, &format!("--replicas={shards}")]);
    }

    /// Waits until a layout is Ready with this number of shards, and returns how long that took.
    pub(crate) fn wait_layout(&self, name: &str, shards: u32) -> Duration {
        let begun = Instant::now();
        wait_until(&format!("{name} is Ready with {shards} shards"), CHANGE_LIMIT, || {
            let layout = self.layout(name);
            let current = layout["status"]["currentShards"].as_u64();
            let is_observed = layout["status"]["observedGeneration"] == layout["metadata"]["generation"];
            match condition_of(&layout, "Ready") {
                Some((is, _, _)) if is == "True" && is_observed && current == Some(u64::from(shards)) => Ok(()),
                ready => Err(format!(
                    "Ready is {ready:?}, {current:?} shards, doing {}",
                    layout["status"]["operations"]
                )),
            }
        })
        .unwrap();
        begun.elapsed()
    }

    /// Waits until all shards are in place, if there are several.
    pub(crate) fn wait_shards(&self) {
        if self.shards > 1 {
            let took = self.wait_layout(&self.name, self.shards);
            println!("{}: shards in place {:.1} s later", self.name, took.as_secs_f64());
        }
    }

    /// Number of shard replicas on each member, from the cluster's status.
    pub(crate) fn replicas(&self) -> Vec<(String, u64)> {
        let status = self.status();
        let members = status["status"]["members"].as_array().into_iter().flatten();
        let replicas = members.map(|member| {
            let name = member["name"].as_str().unwrap_or_default().to_owned();
            (name, member["replicas"].as_u64().unwrap_or_default())
        });
        replicas.collect()
    }

    /// Status, reason and message of a condition; `None` if it is missing or belongs to an older generation.
    pub(crate) fn condition(&self, kind: &str) -> Option<(String, String, String)> {
        condition_of(&self.status(), kind)
    }

    /// Waits until the cluster is Ready with this number of members, and returns how long that took.
    pub(crate) fn wait_ready(&self, members: u32, limit: Duration) -> Duration {
        let begun = Instant::now();
        wait_until(&format!("{} is Ready with {members} members", self.name), limit, || {
            let status = self.status();
            let ready = condition_of(&status, "Ready");
            let count = status["status"]["readyMembers"].as_u64();
            match &ready {
                Some((is, _, _)) if is == "True" && count == Some(u64::from(members)) => Ok(()),
                _ => Err(format!(
                    "Ready is {ready:?}, {count:?} members ready, doing {}",
                    status["status"]["activity"]
                )),
            }
        })
        .unwrap_or_else(|error| {
            println!("{}", self.kubectl(&["get", "pods,pvc,events"]));
            panic!("{error}")
        });
        begun.elapsed()
    }

    /// Waits until a condition has this status and reason, and returns its message.
    pub(crate) fn wait_condition(&self, kind: &str, status: &str, reason: &str, limit: Duration) -> String {
        wait_until(
            &format!("{}'s {kind} is {status} because {reason}", self.name),
            limit,
            || {
                let now = self.condition(kind);
                match &now {
                    Some((is, why, message)) if is == status && why == reason => Ok(message.clone()),
                    _ => Err(format!("{now:?}")),
                }
            },
        )
        .unwrap()
    }

    /// The pod of the current leader.
    pub(crate) fn leader(&self) -> String {
        wait_until("status names a leader", CHANGE_LIMIT, || {
            let status = self.status();
            status["status"]["leader"]
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| status["status"].to_string())
        })
        .unwrap()
    }

    /// The names of three members, and of their pods.
    pub(crate) fn three(&self) -> [String; 3] {
        [0, 1, 2].map(|ordinal| format!("{}-{ordinal}", self.name))
    }

    pub(crate) fn member_id(&self, pod: &str) -> String {
        let status = self.status();
        let members = status["status"]["members"].as_array().cloned().unwrap_or_default();
        let member = members
            .into_iter()
            .find(|member| member["name"] == pod)
            .expect("the member is in status");
        member["memberId"].as_str().expect("it has an id").to_owned()
    }

    pub(crate) fn scale(&self, members: u32) {
        self.kubectl(&["scale", "raftcluster", &self.name, &format!("--replicas={members}")]);
    }

    /// Address of the client Service.
    pub(crate) fn address(&self) -> String {
        let service = self
            .testbed
            .get(&["service", &self.name, "--namespace", &self.namespace])
            .unwrap();
        let address = service["spec"]["clusterIP"].as_str();
        address.expect("the service has an address").to_owned()
    }

    /// URL of the client Service.
    pub(crate) fn endpoint(&self) -> String {
        let scheme = if self.files.is_some() { "https" } else { "http" };
        format!("{scheme}://{}:2379", self.address())
    }

    /// etcdctl, ready for a command.
    pub(crate) fn client(&self) -> Command {
        let etcdctl = self.testbed.etcdctl(&self.endpoint()).unwrap();
        match &self.files {
            Some(files) => with_files(etcdctl, files),
            None => etcdctl,
        }
    }

    /// Runs etcdctl. What only reads is tried again: the Service may lead to a member that is just being replaced.
    pub(crate) fn etcdctl(&self, args: &[&str]) -> String {
        let ask = || run(self.client().args(args));
        if ["get", "member", "endpoint"].contains(&args[0]) {
            insist(&format!("etcdctl {}", args.join(" ")), ask)
        } else {
            ask().unwrap()
        }
    }

    pub(crate) fn load(&self) -> Workload {
        self.faster_load(1)
    }

    pub(crate) fn faster_load(&self, factor: u32) -> Workload {
        let endpoints = [self.endpoint()];
        // With several shards, the workload has transactions and ranges over some of them. Its checker allows the
        // differences that docs/concepts/sharding.md lists.
        let plan = if self.shards == 1 {
            Plan::new(endpoints)
        } else {
            Plan::spread(endpoints)
        };
        let period = plan.period / factor;
        let workload = Workload::start(Plan { period, ..plan }).unwrap();
        workload.wait_for_writes(SOME_WRITES, CHANGE_LIMIT).unwrap();
        workload
    }

    /// Reason and note of the events that the operator reported about the cluster.
    pub(crate) fn events(&self) -> Vec<(String, String)> {
        let events = self
            .testbed
            .get(&["events.events.k8s.io", "--namespace", &self.namespace])
            .unwrap();
        let items = events["items"].as_array().cloned().unwrap_or_default();
        let of_cluster = items.iter().filter(|event| event["regarding"]["kind"] == "RaftCluster");
        let text = |event: &Value, field: &str| event[field].as_str().unwrap_or_default().to_owned();
        of_cluster
            .map(|event| (text(event, "reason"), text(event, "note")))
            .collect()
    }

    pub(crate) fn delete(self) {
        self.kubectl(&["annotate", "raftcluster", &self.name, "althing.dev/allow-deletion=true"]);
        self.kubectl(&["delete", "raftcluster", &self.name, "--wait=false"]);
        run(self
            .testbed
            .kubectl()
            .unwrap()
            .args(["delete", "namespace", &self.namespace, "--wait=false"]))
        .unwrap();
    }
}

/// Lets etcdctl show and trust what these files hold.
pub(crate) fn with_files(mut etcdctl: Command, files: &TempDir) -> Command {
    for (flag, file) in FILES {
        etcdctl.arg(flag).arg(files.path().join(file));
    }
    etcdctl
}

/// The uids of three members' pods. They change when the pods are replaced.
pub(crate) fn pod_uids(cluster: &Cluster<'_>) -> [String; 3] {
    cluster.three().map(|pod| pod_uid(cluster, &pod))
}

pub(crate) fn pod_uid(cluster: &Cluster<'_>, pod: &str) -> String {
    let pod = cluster
        .testbed
        .get(&["pod", pod, "--namespace", &cluster.namespace])
        .unwrap();
    pod["metadata"]["uid"]
        .as_str()
        .expect("every object has a uid")
        .to_owned()
}

pub(crate) fn wait_for_new_pod(cluster: &Cluster<'_>, pod: &str, old_uid: &str) {
    wait_until(&format!("{pod} is another pod"), CHANGE_LIMIT, || {
        let found = cluster
            .testbed
            .get(&["pod", pod, "--namespace", &cluster.namespace])
            .map_err(|error| error.to_string())?;
        let uid = found["metadata"]["uid"].as_str().unwrap_or_default();
        if uid != old_uid && found["status"]["phase"] == "Running" {
            Ok(())
        } else {
            Err(found["status"].to_string())
        }
    })
    .unwrap();
}

/// Status, reason and message of a condition; `None` if it is missing or belongs to an older generation.
pub(crate) fn condition_of(object: &Value, kind: &str) -> Option<(String, String, String)> {
    let conditions = object["status"]["conditions"].as_array()?;
    let found = conditions.iter().find(|condition| condition["type"] == kind)?;
    if found["observedGeneration"] != object["metadata"]["generation"] {
        return None;
    }
    let text = |field: &str| found[field].as_str().unwrap_or_default().to_owned();
    Some((text("status"), text("reason"), text("message")))
}

/// Waits for some more writes, stops the workload, and checks its history. The largest write gap must not exceed
/// `gap_max`, nor may that of any key: while the shard of a key is blocked, other shards may accept writes.
pub(crate) fn judge(what: &str, workload: Workload, gap_max: Duration) -> Summary {
    workload.wait_for_writes(SOME_WRITES, CHANGE_LIMIT).unwrap();
    let summary = workload.stop().unwrap();
    println!("{what}: {summary}");
    summary.assert_sound();
    let gap = summary.largest_write_gap().expect("a sound history has writes").length;
    assert!(
        gap <= gap_max,
        "{what}: writes stood still for {gap:?}, longer than {gap_max:?}"
    );
    let gaps = summary.write_gaps();
    let (key, gap) = gaps
        .iter()
        .max_by_key(|(_, gap)| gap.length)
        .expect("a sound history has keys");
    let wait = summary.longest_key_wait().expect("a sound history has requests");
    println!("{what}: longest wait for a key {wait}; key {key} went unwritten for {gap}");
    assert!(gap.length <= gap_max, "{what}: key {key} could not be written: {gap}");
    summary
}
