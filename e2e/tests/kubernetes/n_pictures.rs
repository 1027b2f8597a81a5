//! Records eight minutes in the life of a cluster with three tenants, for the pictures of the dashboards.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_harness::chart::{MONITORING, Monitoring, render};
use althing_harness::observability::Scope;
use althing_harness::pictures::{DATABASE, RECORDING, VIEW};
use althing_harness::prometheus::Prometheus;
use althing_harness::workload::{Plan, Workload};
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, RELEASE, insist, install_operator, testbed};

/// Time between two events, so that the lines show what was before.
const QUIET: Duration = Duration::from_secs(70);
/// The interval of rates. The pictures begin so long after the load, so that its start is not in them.
const RATE: Duration = Duration::from_secs(30);

/// A tenant that fills its quota, and one that will exceed its rate of requests.
const TENANTS: &str = "\
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata: {name: carts}
spec: {clusterRef: {name: orders}, keyspace: carts, port: 2479, quota: 16Mi}
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata: {name: search}
spec: {clusterRef: {name: orders}, keyspace: search, port: 2579, quota: 4Mi, limits: {requestsPerSecond: 5}}
";

const BACKUPS: &str = "\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: althing.dev/v1alpha1
kind: RaftBackupSchedule
metadata: {name: orders-often}
spec:
  clusterRef: {name: orders}
  storage: {volume: {claimName: backups}}
  everySeconds: 300
  test: {everySeconds: 3600}
";

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// Clients that each send two requests a second.
fn clients(endpoint: &str, clients: u32, value_bytes: usize) -> Workload {
    let plan = Plan {
        clients,
        period: Duration::from_millis(500),
        value_bytes,
        ..Plan::new([endpoint.to_owned()])
    };
    Workload::start(plan).unwrap()
}

/// Grants so many leases, and starts as many programs that watch all keys.
fn leases_and_watches(cluster: &Cluster<'_>, endpoint: &str, count: usize) -> Vec<Child> {
    let etcdctl = || cluster.testbed.etcdctl(endpoint).unwrap();
    let one = |_| {
        insist("a lease is granted", || {
            althing_harness::command::run(etcdctl().args(["lease", "grant", "3600"]))
        });
        let mut watch = etcdctl();
        watch.args(["watch", "--prefix", ""]).stdout(Stdio::null());
        watch.stderr(Stdio::null()).spawn().unwrap()
    };
    (0..count).map(one).collect()
}

#[test]
#[ignore = "needs the bed and a directory for the recording: cargo xtask pictures"]
fn the_dashboards_of_a_cluster_are_recorded_if_pictures_are_wanted() {
    let folder = std::env::var_os(RECORDING).expect("`cargo xtask pictures` runs this, and names a directory");
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "orders", 3);
    cluster.apply(TENANTS);
    let neighbour = Cluster::create(&testbed, "sessions", 1);
    let objects = render(testbed.helm().unwrap(), RELEASE, OPERATOR_NAMESPACE, &MONITORING).unwrap();
    let monitoring = Monitoring::of(&objects).unwrap();
    let prometheus = Prometheus::on_testbed(&testbed, &monitoring.monitors, &monitoring.rules).unwrap();

    let [orders, carts, search] = [2379, 2479, 2579].map(|port| format!("http://{}:{port}", cluster.address()));
    let watchers = [(&orders, 1), (&carts, 3), (&search, 2)];
    let watchers = watchers.map(|(endpoint, count)| leases_and_watches(&cluster, endpoint, count));
    let spread = Plan {
        period: Duration::from_millis(250),
        ..Plan::spread([orders])
    };
    let loads = [
        Workload::start(spread).unwrap(),
        clients(&carts, 12, 1024),
        clients(&search, 3, 256),
        clients(&neighbour.endpoint(), 8, 0),
    ];
    sleep(RATE);
    let from = now();
    sleep(QUIET / 2);
    cluster.apply(BACKUPS);
    sleep(QUIET / 2);
    let cluster = cluster.split(4);
    sleep(QUIET);
    let burst = clients(&search, 36, 256);
    sleep(QUIET / 2);
    burst.stop_without_last_look().unwrap();
    sleep(QUIET / 2);
    cluster.kubectl(&["delete", "pod", &cluster.leader(), "--wait=false"]);
    sleep(QUIET);
    cluster.edit(&json!({"restartedAt": "now"}));
    sleep(QUIET);
    cluster.wait_ready(3, CHANGE_LIMIT);
    sleep(QUIET);

    let scope = Scope {
        namespace: &cluster.namespace,
        cluster: &cluster.name,
        rate_interval: &format!("{}s", RATE.as_secs()),
    };
    let view = json!({"from": from, "to": now(), "variables": BTreeMap::from(scope.variables())});
    let folder = Path::new(&folder);
    fs::write(folder.join(VIEW), view.to_string()).unwrap();
    prometheus.keep(&folder.join(DATABASE)).unwrap();
    for mut watcher in watchers.into_iter().flatten() {
        watcher.kill().unwrap();
        watcher.wait().unwrap();
    }
    for load in loads {
        load.stop_without_last_look().unwrap();
    }
    neighbour.delete();
    cluster.delete();
}
