//! A control plane moves to another cluster and back, as docs/operate/move-tenants.md says. The clusters have different CAs, and both
//! have backups.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use althing_harness::command::run;
use althing_harness::scrape::Scrape;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::fixtures::{CHANGE_LIMIT, Cluster, condition_of, insist, install_operator, testbed};
use crate::l_hosted::ENTRIES;
use crate::l_orderly_stop::start_apiserver;
use crate::l_tenants::{address, client, layout};
use crate::m_whole_cluster::{apply, object};
use crate::moved_backups::{self, PRECISION, WRITTEN_KEYS, declare_backup};

const BALLAST_OBJECTS: usize = 800;
const BALLAST_BYTES: usize = 256 << 10;
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// Shorter than the time after which a kube-apiserver closes an idle connection.
const WRITE_LIMIT: Duration = Duration::from_secs(60);
/// For how long the writes go on after a change.
const AFTERMATH: Duration = Duration::from_secs(15);
/// Within which backups go on after the loss of their node.
const RESUMPTION_LIMIT: Duration = Duration::from_secs(60);
const WRITTEN: &str = "/api/v1/namespaces/default/configmaps";
const BALLAST: &str = "/api/v1/namespaces/kube-public/configmaps";

pub(crate) struct Apiserver {
    pub(crate) url: String,
}

/// The objects that were acknowledged, by name: when, and with which version.
type Acknowledged = BTreeMap<String, (Instant, Value)>;

fn version(object: &Value) -> (String, Value) {
    (
        object["metadata"]["name"].as_str().unwrap().to_owned(),
        object["metadata"]["resourceVersion"].clone(),
    )
}

impl Apiserver {
    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args("--silent --show-error --fail --insecure --noproxy * --max-time 60 --oauth2-bearer test".split(' '));
        curl.arg(format!("{}{path}", self.url));
        curl
    }

    fn get(&self, path: &str) -> String {
        insist(path, || run(&mut self.curl(path)))
    }

    pub(crate) fn lists(&self) -> f64 {
        self.get("/readyz");
        Scrape::parse(&self.get("/metrics")).sum("apiserver_watch_cache_initializations_total")
    }

    /// The version of each object that [`Self::writes_during`] has created.
    pub(crate) fn written(&self) -> BTreeMap<String, Value> {
        let listed: Value = serde_json::from_str(&self.get(WRITTEN)).unwrap();
        listed["items"].as_array().unwrap().iter().map(version).collect()
    }

    /// Creates objects at a fixed rate during a change. Returns when each was acknowledged, with its name and version, or its error.
    pub(crate) fn writes_during(&self, change: impl FnOnce()) -> Vec<reqwest::Result<(Instant, (String, Value))>> {
        // With a process and a handshake for each, writes that wait starve the cluster that they wait for.
        let http = althing_admin::http::direct()
            .tls_danger_accept_invalid_certs(true)
            .timeout(WRITE_LIMIT)
            .pool_idle_timeout(WRITE_LIMIT)
            .build()
            .unwrap();
        let (runtime, (running, ended)) = (Runtime::new().unwrap(), mpsc::channel::<()>());
        let write = || {
            let request = http.post(format!("{}{WRITTEN}", self.url)).bearer_auth("test");
            runtime.spawn(async {
                let response = request.json(&json!({"metadata": {"generateName": "w"}})).send().await?;
                let created = response.error_for_status()?.json().await?;
                Ok((Instant::now(), version(&created)))
            })
        };
        thread::scope(|scope| {
            let is_due = move || ended.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout);
            let writer = scope.spawn(move || Vec::from_iter(std::iter::from_fn(|| is_due().then(write))));
            change();
            thread::sleep(AFTERMATH);
            drop(running);
            let writes = writer.join().unwrap().into_iter();
            writes.map(|write| runtime.block_on(write).unwrap()).collect()
        })
    }

    /// Returns the longest time without an acknowledgement.
    fn write_during(&self, acknowledged: &mut Acknowledged, change: impl FnOnce()) -> Duration {
        let mut times = vec![Instant::now()];
        let writes = self.writes_during(change);
        println!(
            "{} of {} writes were acknowledged",
            writes.iter().flatten().count(),
            writes.len()
        );
        assert!(writes.last().unwrap().is_ok(), "the writes have not resumed");
        for (at, (name, version)) in writes.into_iter().flatten() {
            times.push(at);
            acknowledged.insert(name, (at, version));
        }
        times.sort_unstable();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
    }
}

/// Begins a rotation of the cluster's CA beside the running kube-apiserver, and waits until the tenant has its new certificate.
fn begin_rotation(cluster: &Cluster<'_>) {
    let get = || {
        cluster
            .testbed
            .get(&["secret/t0-keyspace", "--namespace", &cluster.namespace])
    };
    let before = get().unwrap()["data"]["tls.crt"].take();
    cluster.edit(&json!({"tls": {"authorityRenewedAt": "now"}}));
    cluster.wait_object("secret/t0-keyspace", "has another certificate", |secret| {
        (secret["data"]["tls.crt"] != before)
            .then_some(())
            .ok_or_else(String::new)
    });
    // Its kubelet then brings the files at once. By default, clients have a week for that.
    cluster.kubectl(&["annotate", "pod", "apiserver", "rotated=true"]);
}

/// The first write after a switch, whose revisions begin higher.
fn switched_at(acknowledged: &Acknowledged, since: Instant) -> Instant {
    let later = acknowledged.values().filter(|(at, _)| *at > since);
    let by_revision =
        BTreeMap::from_iter(later.map(|(at, version)| (version.as_str().unwrap().parse::<u64>().unwrap(), *at)));
    let pairs = by_revision.keys().zip(by_revision.iter().skip(1));
    let (_, (_, at)) = pairs.max_by_key(|(before, (after, _))| *after - *before).unwrap();
    *at
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_kube_apiserver_with_200_mib_moves_after_a_rotation_and_returns_without_a_restart_and_keeps_its_backups() {
    const TLS: &str = "  tls: {clientsFollowSeconds: 9}\n";
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let (first, mut second) = (
        Cluster::declare(&testbed, "first", 3, TLS),
        Cluster::named(&testbed, "second"),
    );
    second.namespace.clone_from(&first.namespace);
    first.apply(&second.manifest(3, TLS));
    declare_backup(&first, &s3);
    apply(&first, [layout(&first, "t0")]);
    first.wait_layout("t0", 1);
    // Its pod restarts no container.
    let apiserver = Apiserver {
        url: start_apiserver(&first),
    };
    second.wait_ready(3, CHANGE_LIMIT);
    let lists = apiserver.lists();
    assert!(lists > 40.0, "one for each resource: {lists}");
    let ca_of = |secret: &str| first.kubectl(&["get", "secret", secret, r"-o=jsonpath={.data.ca\.crt}"]);
    let (old_ca, root) = (ca_of("first-client"), ca_of("t0-keyspace"));
    begin_rotation(&first);

    let (address, files) = (address(&first, "t0"), first.secret_files("t0-keyspace", &ENTRIES));
    let etcdctl = |line: &str| insist(line, || run(client(&first, &address, &files).args(line.split(' '))));
    let (ballast, body) = (
        json!({"metadata": {"generateName": "b"}, "data": {"k": "v".repeat(BALLAST_BYTES)}}),
        files.path().join("body"),
    );
    std::fs::write(&body, ballast.to_string()).unwrap();
    for _ in 0..BALLAST_OBJECTS {
        insist("an object is created", || {
            run(apiserver
                .curl(BALLAST)
                .args(["--json", &format!("@{}", body.display())]))
        });
    }
    first.wait_condition("CertificatesValid", "True", "Valid", CHANGE_LIMIT);
    assert!(![old_ca, ca_of("second-client")].contains(&ca_of("first-client")));
    first.wait_object("shardlayout/t0", "has backups", |layout| {
        let backup = &layout["status"]["backup"];
        backup["restorable"].is_object().then_some(()).ok_or(backup.to_string())
    });
    let lease = etcdctl("lease grant 3600").split(' ').nth(1).unwrap().to_owned();
    etcdctl(&format!("put leased v --lease={lease}"));
    let kept = || {
        let keys: Value = serde_json::from_str(&etcdctl(
            "get --prefix /registry/configmaps/kube-public/ --keys-only -wjson",
        ))
        .unwrap();
        assert!(keys["kvs"].as_array().unwrap().len() >= BALLAST_OBJECTS);
        assert!(etcdctl(&format!("lease timetolive {lease} --keys")).contains("[leased]"));
        (
            keys["kvs"].clone(),
            first.layout("t0")["status"]["tenantUID"].as_str().unwrap().to_owned(),
        )
    };
    let (before, mut acknowledged) = (kept(), BTreeMap::new());

    let mut times = Vec::new();
    let pauses = ["second", "first"].map(|to| {
        let (began, is_first) = (Instant::now(), to == "second");
        let spec = json!({"layout": "t0", "toCluster": to, "switch": "Automatic"});
        let pause = apiserver.write_during(&mut acknowledged, || {
            apply(&first, [object(&first, "KeyspaceMigration", to, &spec)]);
            if is_first {
                first.wait_object("keyspacemigration/second", "waits for backups", |migration| {
                    let ready = condition_of(migration, "Ready");
                    let is_held = ready.as_ref().is_some_and(|(_, reason, _)| reason == "NoBackup");
                    is_held.then_some(()).ok_or(format!("{ready:?}"))
                });
                thread::sleep(PRECISION * 2);
                times.push(("before", Instant::now()));
                declare_backup(&second, &s3);
            }
            first.kubectl(&[
                "wait",
                "keyspacemigration",
                to,
                "--for=condition=Ready",
                "--timeout=400s",
            ]);
            if is_first {
                first.wait_object("shardlayout/t0", "is saved by the target", |layout| {
                    let backup = &layout["status"]["backup"];
                    (backup["cluster"] == to).then_some(()).ok_or(backup.to_string())
                });
                thread::sleep(PRECISION);
                times.push(("after", Instant::now()));
            }
        });
        println!(
            "to {to}: writes have paused for {pause:.2?}\n{}",
            first.kubectl(&["get", "keyspacemigrations"])
        );
        if is_first {
            let switched = switched_at(&acknowledged, began);
            times.extend([
                ("during", switched - PRECISION),
                ("switch", switched - Duration::from_secs(1)),
                ("arrived", switched + PRECISION),
            ]);
        }
        apply(&first, [layout(&first, "t0")]);
        first.wait_layout("t0", 1);
        assert_eq!(ca_of("t0-keyspace"), root);
        assert_eq!(first.layout("t0")["status"]["movedTo"], to);
        assert!(kept() == before, "keys or the UID have changed");
        let again = apiserver.lists() - lists;
        assert!(again < 1.0, "{again} caches were filled again");
        pause
    });
    first.wait_object("raftcluster/second", "holds no tenant", |second| {
        let tenants = &second["status"]["tenants"];
        (tenants == 0).then_some(()).ok_or(tenants.to_string())
    });
    first.kubectl(&["delete", "raftcluster", "second", "--timeout=120s"]);
    let leader = first.layout("t0")["status"]["shards"][0]["leader"]
        .as_str()
        .unwrap()
        .to_owned();
    let killed = apiserver.write_during(&mut acknowledged, || {
        testbed.kill_container(&first.namespace, &leader, "member").unwrap()
    });
    println!(
        "a killed leader: {killed:.2?}; the moves against that: {:.2?}",
        pauses.map(|pause| pause.div_duration_f64(killed))
    );

    let stored = moved_backups::read(&first, "t0", WRITTEN_KEYS).keys;
    let revisions = Vec::from_iter(stored.iter().map(|key| json!(key["mod_revision"].to_string())));
    let cached = apiserver.written();
    let written = BTreeMap::from_iter(acknowledged.iter().map(|(name, (at, _))| (name.clone(), *at)));
    acknowledged.retain(|name, (_, version)| cached.get(name) != Some(version) || !revisions.contains(version));
    assert!(acknowledged.is_empty(), "lost: {acknowledged:?}");

    first.kubectl(&["delete", "pod", "apiserver"]);
    let unsaved = moved_backups::lose_follower(&first, &s3);
    moved_backups::assert_restorable(&first, &s3, &times, &written, pauses[0].max(pauses[1]));
    assert!(unsaved < RESUMPTION_LIMIT, "{unsaved:?} without a backup");
    first.delete();
}
