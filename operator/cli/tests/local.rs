//! Local mode with real members, by the commands that a person runs.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::double_ended_iterator_last,
    reason = "a failing step is the test's failure, and real processes take real time"
)]

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// The longest wait for a result, on a machine that also compiles. It separates a hang from slowness.
const PATIENCE: Duration = Duration::from_secs(90);
/// The pause between two checks.
const AGAIN: Duration = Duration::from_millis(100);

/// The node program: `ALTHING_NODE_BINARY`, or the program of this checkout, which is built first.
fn node_binary() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| {
        if let Some(named) = std::env::var_os("ALTHING_NODE_BINARY") {
            return PathBuf::from(named);
        }
        let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let output = Command::new(env!("CARGO"))
            .current_dir(checkout)
            .args([
                "build",
                "--package",
                "althing-node",
                "--message-format",
                "json-render-diagnostics",
            ])
            .stderr(Stdio::inherit())
            .output()
            .unwrap();
        assert!(output.status.success(), "althing-node does not build");
        let messages = String::from_utf8(output.stdout).unwrap();
        let path = messages.lines().filter_map(|line| {
            let message: Value = serde_json::from_str(line).ok()?;
            let ours = message["target"]["name"] == "althing-node";
            message["executable"].as_str().filter(|_| ours).map(PathBuf::from)
        });
        path.last().expect("cargo says where it put the program")
    })
}

/// Goes on when it is dropped.
struct PausedProcess(Pid);

impl PausedProcess {
    /// Returns when all its threads have stopped, and so have ended their writes.
    fn new(id: u32) -> Self {
        let paused = Self(Pid::from_raw(id.cast_signed()).unwrap());
        kill_process(paused.0, Signal::STOP).unwrap();
        let runs = || {
            let threads = std::fs::read_dir(format!("/proc/{id}/task"))
                .into_iter()
                .flatten()
                .flatten();
            let mut states = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
            states.any(|status| !status.contains("State:\tT"))
        };
        let deadline = Instant::now() + PATIENCE;
        while runs() {
            assert!(Instant::now() < deadline, "process {id} does not stop");
            std::thread::sleep(AGAIN);
        }
        paused
    }
}

impl Drop for PausedProcess {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::CONT);
    }
}

/// A folder with a supervisor. Dropping it stops the supervisor and its members.
pub(super) struct Harness {
    dir: tempfile::TempDir,
    supervisor: Option<Child>,
    /// The output of the supervisors.
    said: Arc<Mutex<String>>,
}

impl Harness {
    pub(super) fn new() -> Harness {
        Harness {
            dir: tempfile::tempdir().unwrap(),
            supervisor: None,
            said: Arc::default(),
        }
    }

    /// Copies another folder, as `cp -a` does. Its supervisor and its one member pause meanwhile: a write would tear the copy.
    fn copy_of(other: &Harness) -> Harness {
        const STARTED: &str = "started (pid ";
        let harness = Harness::new();
        other.hears(STARTED);
        let said = other.said.lock().clone();
        let (member, _) = said.rsplit_once(STARTED).unwrap().1.split_once(')').unwrap();
        let _paused = [other.supervisor.as_ref().unwrap().id(), member.parse().unwrap()].map(PausedProcess::new);
        let copied = Command::new("cp")
            .arg("-a")
            .arg(other.dir.path().join("state"))
            .arg(harness.dir.path())
            .status();
        assert!(copied.unwrap().success());
        harness
    }

    /// Waits until a supervisor has printed a text.
    fn hears(&self, what: &str) {
        let deadline = Instant::now() + PATIENCE;
        while !self.said.lock().contains(what) {
            assert!(Instant::now() < deadline, "{what:?} is not said: {}", self.said.lock());
            std::thread::sleep(AGAIN);
        }
    }

    /// Repeats a command until it prints a text: the supervisor writes a cluster's status down a moment after it has
    /// acted.
    pub(super) fn comes_to_print(&self, args: &[&str], expected: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let printed = self.ok(args);
            if printed.contains(expected) {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "{args:?} does not print {expected:?}: {printed}"
            );
            std::thread::sleep(AGAIN);
        }
    }

    fn refuses(&self, args: &[&str], expected: &str) {
        let output = self
            .command(args)
            .env("ALTHING_NODE_BINARY", node_binary())
            .output()
            .unwrap();
        let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            !output.status.success() && complaint.contains(expected),
            "{args:?}: {complaint}"
        );
    }

    /// Runs a command that does not end by itself until it has printed a text.
    fn prints(&self, args: &[&str], expected: &str) {
        let path = self.dir.path().join("printed");
        let file = std::fs::File::create(&path).unwrap();
        let mut child = self.command(args).stdout(file).spawn().unwrap();
        let deadline = Instant::now() + PATIENCE;
        let printed = || std::fs::read_to_string(&path).unwrap();
        while printed() != expected && Instant::now() < deadline {
            std::thread::sleep(AGAIN);
        }
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(printed(), expected, "{args:?}");
    }

    pub(super) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_althing"));
        command
            .arg("--dir")
            .arg(self.dir.path().join("state"))
            .args(args)
            .stdin(Stdio::null());
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    pub(super) fn ok(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(
            output.status.success(),
            "{args:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// Starts a supervisor. The test prints its output.
    pub(super) fn up(&mut self, first_port: u16, yaml: Option<&str>) {
        let port = first_port.to_string();
        let mut args = vec!["up", "--first-port", &port];
        let file = self.dir.path().join("cluster.yaml");
        let shown = file.display().to_string();
        if let Some(yaml) = yaml {
            std::fs::write(&file, yaml).unwrap();
            args.push(&shown);
        }
        let mut child = self
            .command(&args)
            .env("ALTHING_NODE_BINARY", node_binary())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let said = Arc::clone(&self.said);
        std::thread::spawn(move || {
            out.lines().map_while(Result::ok).for_each(|line| {
                println!("up: {line}");
                said.lock().push_str(&(line + "\n"));
            })
        });
        self.supervisor = Some(child);
    }

    fn cluster(&self) -> Option<Value> {
        let output = self.run(&["get", "raftclusters", "t", "-o", "json"]);
        output
            .status
            .success()
            .then(|| serde_json::from_slice(&output.stdout).unwrap())
    }

    /// Reads the cluster until it is as wanted.
    fn until(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + PATIENCE;
        let mut last = None;
        while Instant::now() < deadline {
            last = self.cluster();
            if let Some(cluster) = last.as_ref().filter(|cluster| wanted(cluster)) {
                return cluster.clone();
            }
            std::thread::sleep(AGAIN);
        }
        panic!(
            "not within {PATIENCE:?}: {what}; the last answer: {last:#?}\n{}",
            self.logs()
        );
    }

    pub(super) fn ready_with(&self, members: usize) -> Value {
        self.until(&format!("{members} members that vote and serve"), |cluster| {
            let status = &cluster["status"];
            let voting = status["members"].as_array().into_iter().flatten();
            let voting = voting
                .filter(|one| one["ready"] == true && ["Leader", "Voter"].iter().any(|role| one["role"] == *role));
            let ready = status["conditions"].as_array().into_iter().flatten();
            let current = status["observedGeneration"] == cluster["metadata"]["generation"];
            current
                && ready
                    .filter(|one| one["type"] == "Ready" && one["status"] == "True")
                    .count()
                    == 1
                && status["members"].as_array().map(Vec::len) == Some(members)
                && voting.count() == members
        })
    }

    fn logs(&self) -> String {
        let mut text = String::new();
        for ordinal in 0..3 {
            let path = self.dir.path().join(format!("state/default/t/members/{ordinal}/log"));
            let log = std::fs::read_to_string(&path).unwrap_or_default();
            let tail: Vec<&str> = log.lines().rev().take(15).collect();
            text.push_str(&format!(
                "{}:\n{}\n",
                path.display(),
                tail.into_iter().rev().collect::<Vec<_>>().join("\n")
            ));
        }
        text
    }

    fn volume(&self, ordinal: u32) -> PathBuf {
        self.dir
            .path()
            .join(format!("state/default/t/members/{ordinal}/volume"))
    }

    /// Waits for the supervisor's end. Returns whether it succeeded.
    fn ended(&mut self) -> bool {
        let mut child = self.supervisor.take().expect("a supervisor runs");
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = child.try_wait().unwrap() {
                return status.success();
            }
            if Instant::now() >= deadline {
                child.kill().unwrap();
                panic!("the supervisor did not end");
            }
            std::thread::sleep(AGAIN);
        }
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        let Some(mut child) = self.supervisor.take() else {
            return;
        };
        let _ = self.run(&["down"]);
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline && matches!(child.try_wait(), Ok(None)) {
            std::thread::sleep(AGAIN);
        }
        let _ = child.kill();
        let _ = child.wait();
    }
}

pub(super) fn yaml(members: u32) -> String {
    format!(
        "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: t}}\nspec: {{members: {members}, version: {}, storage: {{size: 1Gi}}}}\n",
        env!("CARGO_PKG_VERSION")
    )
}

fn member_ids(cluster: &Value) -> Vec<Value> {
    cluster["status"]["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["memberId"].clone())
        .collect()
}

#[test]
fn one_member_grows_to_three_and_shrinks_again_and_the_volumes_of_those_that_left_go() {
    let mut harness = Harness::new();
    harness.up(21_379, Some(&yaml(1)));
    let one = harness.ready_with(1);
    harness.ok(&["kv", "put", "greeting", "hello"]);

    assert!(harness.ok(&["scale", "t", "--members", "3"]).contains("members 1 -> 3"));
    let three = harness.ready_with(3);
    assert_eq!(three["status"]["clusterId"], one["status"]["clusterId"]);
    assert_eq!(
        member_ids(&three)[0],
        member_ids(&one)[0],
        "the first member keeps its id"
    );
    assert_eq!(harness.ok(&["kv", "get", "greeting"]), "hello\n");
    harness.prints(
        &["kv", "watch", "--prefix", "gr", "--rev", "1"],
        "PUT      greeting   hello\n",
    );
    assert!(harness.ok(&["kv", "del", "greeting"]).starts_with("1 key deleted"));
    harness.refuses(&["kv", "get", "greeting"], "there is no key");

    harness.ok(&["scale", "t", "--members", "1"]);
    let again = harness.ready_with(1);
    assert_eq!(member_ids(&again), member_ids(&one));
    harness.until("the volumes of those that left are gone", |_| {
        !harness.volume(1).exists() && !harness.volume(2).exists()
    });

    let refused = harness.run(&["scale", "t", "--members", "2"]);
    assert!(!refused.status.success());
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("must be odd"),
        "{refused:?}"
    );
    harness.comes_to_print(&["why", "t"], "as declared");
    let unusual = harness.ok(&["why", "t", "--since", "1m"]);
    assert!(
        unusual.starts_with("t: the last 60s against 16m to 60s ago\n"),
        "{unusual}"
    );
}

#[test]
fn a_cluster_goes_on_after_its_supervisor_was_stopped_or_killed_and_replaces_a_lost_volume() {
    let mut harness = Harness::new();
    harness.up(22_379, Some(&yaml(3)));
    let before = harness.ready_with(3);

    let second = harness.run(&["up"]);
    let complaint = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(
        !second.status.success() && complaint.contains("already runs"),
        "{complaint}"
    );

    harness.ok(&["down"]);
    assert!(harness.ended(), "a supervisor that was asked to stop ends well");
    harness.up(22_379, None);
    let after = harness.ready_with(3);
    assert_eq!(
        member_ids(&after),
        member_ids(&before),
        "the same members, from their volumes"
    );
    assert_eq!(after["status"]["clusterId"], before["status"]["clusterId"]);

    let mut killed = harness.supervisor.take().expect("a supervisor runs");
    killed.kill().unwrap();
    killed.wait().unwrap();
    let mut process = String::new();
    let record = harness.volume(0).with_file_name("process.json");
    std::fs::File::open(&record)
        .unwrap()
        .read_to_string(&mut process)
        .unwrap();
    harness.up(22_379, None);
    harness.ready_with(3);
    assert_eq!(
        std::fs::read_to_string(&record).unwrap(),
        process,
        "its members ran on and were taken over"
    );

    std::fs::remove_dir_all(harness.volume(1)).unwrap();
    let replaced = harness.until("another member in place of the one that lost its volume", |cluster| {
        cluster["status"]["members"]
            .as_array()
            .is_some_and(|members| members.len() == 3)
            && member_ids(cluster)[1] != member_ids(&before)[1]
            && !member_ids(cluster)[1].is_null()
    });
    assert_eq!(member_ids(&replaced)[0], member_ids(&before)[0]);
    let whole = harness.ready_with(3);
    assert_eq!(whole["status"]["clusterId"], before["status"]["clusterId"]);
}

#[test]
fn a_copied_folder_runs_anywhere_but_never_beside_its_original() {
    let mut original = Harness::new();
    original.up(26_379, Some(&yaml(1)));
    let before = original.ready_with(1);
    let mut copy = Harness::copy_of(&original);
    copy.refuses(&["up"], "one of the two folders is a copy");
    copy.refuses(&["up", "--first-port", "26479"], "one of the two folders is a copy");
    original.ready_with(1);

    // The supervisor was killed. Its members are listed, and can be stopped.
    let mut killed = original.supervisor.take().expect("a supervisor runs");
    killed.kill().unwrap();
    killed.wait().unwrap();
    original.refuses(&["status", "t"], "but its members do: t-0 (PID ");
    // Without a flag, the folder's clusters are meant, although there is a kubeconfig.
    let output = Command::new(env!("CARGO_BIN_EXE_althing"))
        .args(["delete", "raftcluster", "t"])
        .env("ALTHING_DIR", original.dir.path().join("state"))
        .env("KUBECONFIG", "/nonexistent/kubeconfig")
        .output()
        .unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && complaint.contains("but its members do: t-0 (PID ") && complaint.contains("--kube"),
        "{complaint}"
    );
    copy.refuses(&["up"], "one of the two folders is a copy");
    assert!(original.ok(&["down"]).contains("stopped its members: t-0 (PID "));
    original.refuses(&["down"], "no supervisor runs");

    copy.up(26_379, None);
    let after = copy.ready_with(1);
    assert_eq!(member_ids(&after), member_ids(&before));
    assert_eq!(after["status"]["clusterId"], before["status"]["clusterId"]);
    original.refuses(&["up"], "one of the two folders is a copy");
}

#[test]
fn folders_that_share_ports_say_so_and_one_of_them_can_move() {
    let mut first = Harness::new();
    first.up(27_379, Some(&yaml(1)));
    first.ready_with(1);
    first.ok(&["down"]);
    assert!(first.ended());
    let mut second = Harness::new();
    second.up(27_379, Some(&yaml(1)));
    second.ready_with(1);

    first.up(27_379, None);
    first.hears("port 27379 is held by PID ");
    first.comes_to_print(&["why", "t"], "PortTaken");
    first.ok(&["down"]);
    assert!(first.ended());
    first.up(27_479, None);
    let moved = first.ready_with(1);
    assert_eq!(moved["status"]["members"][0]["node"], "127.0.0.1:27479");
    second.ready_with(1);
}

#[test]
fn three_members_whose_ports_have_all_changed_find_each_other() {
    let mut harness = Harness::new();
    harness.up(28_379, Some(&yaml(3)));
    let before = harness.ready_with(3);
    harness.ok(&["down"]);
    assert!(harness.ended());
    harness.up(28_479, None);
    let after = harness.ready_with(3);
    assert_eq!(member_ids(&after), member_ids(&before));
    assert_eq!(after["status"]["members"][0]["node"], "127.0.0.1:28479");
}

/// The keyspaces by name, from the JSON output.
fn keyspaces(harness: &Harness) -> Vec<(String, Value)> {
    let listed: Value = serde_json::from_str(&harness.ok(&["get", "keyspaces", "-o", "json"])).unwrap();
    let items = listed["items"].as_array().cloned().unwrap_or_default();
    let named = |item: Value| (item["name"].as_str().unwrap_or_default().to_owned(), item);
    items.into_iter().map(named).collect()
}

/// No member of that test has this port.
const AUDIT_PORT: u16 = 25_999;

#[test]
fn keyspaces_of_several_shards_come_grow_and_go_while_members_do() {
    let layout = |keyspace: &str, shards: u32, more: &str| {
        format!(
            "---\napiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {keyspace}}}\nspec: {{clusterRef: {{name: t}}, keyspace: {keyspace}, shards: {shards}{more}}}\n"
        )
    };
    let split = |keys: &str| {
        format!(", deletionPolicy: Delete, deletionGraceSeconds: 0, partitioning: {{range: {{splitKeys: [{keys}]}}}}")
    };
    let mut harness = Harness::new();
    let audit = split("/m") + &format!(", port: {AUDIT_PORT}");
    let text = [yaml(1), layout("default", 1, ""), layout("audit", 2, &audit)].concat();
    let other_program = std::net::TcpListener::bind(("127.0.0.1", AUDIT_PORT)).unwrap();
    harness.up(25_379, Some(&text));
    harness.ready_with(1);
    harness.comes_to_print(&["get", "keyspaces", "audit"], "PortNotServed");
    drop(other_program);
    let ready = |harness: &Harness, name: &str, shards: u32| {
        keyspaces(harness)
            .iter()
            .any(|(other, item)| other == name && item["ready"] == true && item["currentShards"] == shards)
    };
    harness.until("both keyspaces serve", |_| {
        ready(&harness, "default", 1) && ready(&harness, "audit", 2)
    });
    harness.ok(&["kv", "put", "n", "1", "--keyspace", "audit"]);
    assert_eq!(harness.ok(&["kv", "get", "n", "--keyspace", "audit"]), "1\n");
    harness.refuses(&["kv", "get", "n"], "there is no key");
    harness.refuses(&["kv", "get", "n", "--keyspace", "auditt"], "no keyspace auditt");
    let shards: Value = serde_json::from_str(&harness.ok(&["get", "shards", "audit", "-o", "json"])).unwrap();
    let ranges: Vec<&Value> = shards["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|shard| &shard["range"])
        .collect();
    assert_eq!(ranges, ["[.., /m)", "[/m, ..)"]);

    harness.ok(&["scale", "t", "--members", "3"]);
    harness.ready_with(3);
    harness.until("every member holds a replica of each shard", |_| {
        let shards: Value = serde_json::from_str(&harness.ok(&["get", "shards", "-o", "json"])).unwrap();
        let shards = shards["items"].as_array().cloned().unwrap_or_default();
        shards.len() == 3
            && shards
                .iter()
                .all(|shard| shard["voters"].as_array().map(Vec::len) == Some(3))
    });
    let refused = harness.run(&["scale", "audit", "--shards", "1"]);
    let complaint = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        complaint.contains("splitKeys"),
        "a key that is named stays a bound: {complaint}"
    );
    harness.ok(&["scale", "t", "--members", "1"]);
    harness.ready_with(1);
    harness.until("the member that stays serves the keyspace's port", |_| {
        std::net::TcpStream::connect(("127.0.0.1", AUDIT_PORT)).is_ok()
    });

    assert!(harness.ok(&["delete", "layout", "audit"]).contains("with its keyspace"));
    harness.until("the keyspace is gone", |_| keyspaces(&harness).len() == 1);
    harness.comes_to_print(&["status", "t"], "Keyspace default is ready");
}

#[test]
#[cfg(feature = "kubernetes")]
fn a_deleted_tenant_comes_back_by_its_uid_until_it_is_purged() {
    let mut harness = Harness::new();
    harness.up(20_379, Some(&yaml(1)));
    harness.ready_with(1);
    let path = harness.dir.path().join("blue.yaml");
    let (file, get) = (path.to_str().unwrap(), ["get", "shardlayouts", "blue", "-o", "json"]);
    let write = |more: &str| {
        let head = "apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {name: blue}";
        std::fs::write(
            file,
            format!("{head}\nspec: {{clusterRef: {{name: t}}, keyspace: blue, deletionPolicy: Delete, {more}}}"),
        )
        .unwrap();
    };
    let apply = |more: &str, expected: &str| {
        write(&format!("deletionGraceSeconds: 600, {more}"));
        harness.ok(&["apply", "-f", file]);
        harness.comes_to_print(&get, expected);
    };
    let delete_and_apply = || {
        harness.ok(&["delete", "shardlayout", "blue"]);
        harness.until("the layout is gone", |_| !harness.run(&get).status.success());
        apply("", "TenantDeleted");
    };
    for (field, value) in [("deletionGraceSeconds", "-1"), ("tenantUID", "blue")] {
        write(&format!("{field}: {value}"));
        harness.refuses(&["apply", "-f", file], field);
    }

    apply("", "keyspace blue serves");
    harness.ok(&["kv", "--keyspace", "blue", "put", "owner", "first"]);
    let layout: Value = serde_json::from_str(&harness.ok(&get)).unwrap();
    let uid = layout["status"]["tenantUID"].as_str().unwrap();
    harness.refuses(&["purge", "t", uid], "is not deleted");
    delete_and_apply();
    assert!(
        harness
            .ok(&["tenants", "t"])
            .lines()
            .any(|line| line.contains(uid) && line.contains("Deleted"))
    );
    apply(&format!("tenantUID: {uid}"), "keyspace blue serves");
    let read = ["kv", "--keyspace", "blue", "get", "owner"];
    assert_eq!(harness.ok(&read), "first\n");

    delete_and_apply();
    harness.ok(&["purge", "t", uid, "--namespace", "default"]);
    harness.comes_to_print(&get, "keyspace blue serves");
    harness.refuses(&read, "there is no key");
    harness.comes_to_print(&["tenants", "t"], "Erased at");
    assert!(harness.ok(&["purge", "t", uid]).contains("purged already: Erased at"));
    harness.refuses(&["purge", "t", &format!("{uid}0")], "has no tenant");
}

#[test]
#[cfg(all(feature = "kubernetes", feature = "backup"))]
fn a_moved_tenant_takes_no_port_of_another_and_leaves_no_empty_twin_unasked() {
    let layout = |name: &str, port: u16| {
        let head = format!("---\napiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {name}}}");
        format!("{head}\nspec: {{clusterRef: {{name: t}}, keyspace: {name}, port: {port}}}\n")
    };
    let next = yaml(1).replace("name: t", "name: next");
    let (mut harness, layouts) = (Harness::new(), layout("blue", 18_579) + &layout("green", 18_580));
    harness.up(18_379, Some(&format!("{}---\n{next}{layouts}", yaml(1))));
    harness.ready_with(1);
    let get = ["get", "shardlayouts", "blue", "-o", "json"];
    harness.comes_to_print(&get, "keyspace blue serves");
    harness.comes_to_print(&["get", "raftclusters", "next"], "True");
    let declared: Value = serde_json::from_str(&harness.ok(&get)).unwrap();
    let uid = declared["status"]["tenantUID"].as_str().unwrap();

    let migrate = |port| ["migrate", "--keyspace=blue", "--from-cluster=t", "--cluster=next", port];
    harness.refuses(&migrate("--port=18580"), "keyspace green of t has port 18580");
    harness.ok(&migrate("--port=18581"));
    harness.comes_to_print(&get, "has moved to cluster next");
    harness.refuses(&["purge", "t", uid], "still declares blue");
    harness.ok(&["purge", "t", uid, "--force"]);
    harness.comes_to_print(&get, "keyspace blue serves");
}
