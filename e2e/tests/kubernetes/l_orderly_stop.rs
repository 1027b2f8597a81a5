//! Tenants notice nothing of a member's orderly stop, however slowly Kubernetes updates their Services.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::image::{Image, Start};
use althing_harness::scrape::Scrape;
use althing_harness::testbed::Testbed;
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, insist, install_operator, pod_uid, pod_uids, testbed, wait_for_new_pod};
use crate::l_tenants::layout;
use crate::m_whole_cluster::apply;

const TENANTS: usize = 50;
const DIAL_INTERVAL: Duration = Duration::from_millis(20);
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const APISERVER_IMAGE: &str = "localhost/kube-apiserver:1";
/// Only the controllers that a rollout needs: at this rate all of them would take minutes to start.
const THROTTLED: [&str; 3] = [
    "--kube-api-qps=1",
    "--kube-api-burst=1",
    "--controllers=endpointslice-controller,disruption-controller",
];

/// Gives the next scenario its controller manager back.
struct Throttle<'a>(&'a Testbed);

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.restart_controller_manager(&[]) {
            eprintln!("the controller manager stays throttled: {error}");
        }
    }
}

/// Starts the control plane of the first tenant in a pod, and returns its URL. It compacts so often that a quiet watch which
/// resumed from its last event would fail.
pub(crate) fn start_apiserver(cluster: &Cluster<'_>) -> String {
    let image = Image {
        name: APISERVER_IMAGE.to_owned(),
        program: Binaries::installed("kubernetes").unwrap().path("kube-apiserver"),
        names: &[],
        libraries: ["/lib64/ld-linux-x86-64.so.2".into()].into(),
        start: Start::Program,
        labels: BTreeMap::new(),
    };
    let archive = cluster.testbed.folder().join("kube-apiserver.tar");
    image.write(&archive).unwrap();
    cluster.testbed.import_image(&archive).unwrap();
    cluster.apply(&format!(
        "apiVersion: v1
kind: ConfigMap
metadata: {{name: tokens}}
data: {{tokens: 'test,admin,admin,system:masters'}}
---
apiVersion: v1
kind: Pod
metadata: {{name: apiserver, labels: {{app: apiserver}}}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: apiserver
    image: {APISERVER_IMAGE}
    env: [{{name: ETCD, valueFrom: {{secretKeyRef: {{name: t0-keyspace, key: endpoint}}}}}}]
    args: [--etcd-servers=$(ETCD), --etcd-cafile=/in/ca.crt, --etcd-certfile=/in/tls.crt, --etcd-keyfile=/in/tls.key,
      --etcd-compaction-interval=15s, --token-auth-file=/in/tokens, --cert-dir=/out, --service-cluster-ip-range=10.0.0.0/24,
      --service-account-key-file=/in/tls.crt, --service-account-signing-key-file=/in/tls.key, --service-account-issuer=test]
    volumeMounts: [{{name: in, mountPath: /in}}, {{name: out, mountPath: /out}}]
  volumes:
  - {{name: in, projected: {{sources: [{{secret: {{name: t0-keyspace}}}}, {{configMap: {{name: tokens}}}}]}}}}
  - {{name: out, emptyDir: {{}}}}
"
    ));
    cluster.kubectl(&["expose", "pod", "apiserver", "--port=6443"]);
    format!(
        "https://{}:6443",
        cluster.kubectl(&["get", "service", "apiserver", "-o=jsonpath={.spec.clusterIP}"])
    )
}

/// Dials the addresses in turn during a change. None may fail.
fn dial_during(what: &str, addresses: &[SocketAddr], change: impl FnOnce()) {
    let (begun, (running, ended)) = (Instant::now(), mpsc::channel::<()>());
    let dial = move || {
        let turns = addresses
            .iter()
            .cycle()
            .take_while(|_| ended.recv_timeout(DIAL_INTERVAL) == Err(RecvTimeoutError::Timeout));
        let failure = |address| {
            Some((
                TcpStream::connect_timeout(address, DIAL_TIMEOUT).err()?.kind(),
                *address,
                begun.elapsed(),
            ))
        };
        Vec::from_iter(turns.map(failure))
    };
    let dials = std::thread::scope(|scope| {
        let dials = scope.spawn(dial);
        change();
        drop(running);
        dials.join().unwrap()
    });
    let failed = Vec::from_iter(dials.iter().flatten());
    println!(
        "{what}: {} of {} dials failed in {:.0?}",
        failed.len(),
        dials.len(),
        begun.elapsed()
    );
    assert!(failed.is_empty() && dials.len() > addresses.len(), "{what}: {failed:?}");
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_rollout_under_a_slow_controller_manager_fails_no_dial_and_no_apiserver_lists_again() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "orderly", 3, "  tls: {mode: Auto}\n");
    cluster.wait_ready(3, CHANGE_LIMIT);
    apply(
        &cluster,
        (0..TENANTS).map(|number| layout(&cluster, &format!("t{number}"))),
    );
    cluster.kubectl(&[
        "wait",
        "shardlayouts",
        "--all",
        "--for=condition=Ready",
        "--timeout=240s",
    ]);
    let services = cluster.kubectl(&["get", "services", "-o=jsonpath={.items[*].spec.clusterIP}"]);
    let addresses: Vec<SocketAddr> = services
        .split(' ')
        .filter_map(|ip| format!("{ip}:2379").parse().ok())
        .collect();
    assert_eq!(addresses.len(), TENANTS + 1);

    let server = format!("--server={}", start_apiserver(&cluster));
    let get = |path: &str| {
        let flags = [
            "--kubeconfig=/dev/null",
            "--insecure-skip-tls-verify",
            "--token=test",
            &server,
        ];
        insist(path, || {
            run(testbed.kubectl()?.args(flags).args(["get", "--raw", path]))
        })
    };
    let lists = || {
        get("/readyz");
        Scrape::parse(&get("/metrics")).sum("apiserver_watch_cache_initializations_total")
    };
    let first_lists = lists();
    assert!(first_lists > 40.0, "one for each resource: {first_lists}");

    dial_during("a deleted pod", &addresses, || {
        let before = pod_uid(&cluster, "orderly-1");
        cluster.kubectl(&["delete", "pod", "orderly-1"]);
        wait_for_new_pod(&cluster, "orderly-1", &before);
        cluster.wait_ready(3, CHANGE_LIMIT);
    });

    let (before, throttle) = (pod_uids(&cluster), Throttle(&testbed));
    testbed.restart_controller_manager(&THROTTLED).unwrap();
    dial_during("a rollout", &addresses, || {
        cluster.edit(&json!({"restartedAt": "now"}));
        for state in ["--for=condition=Ready=False", "--for=condition=Ready"] {
            cluster.kubectl(&["wait", "raftcluster/orderly", state, "--timeout=900s"]);
        }
    });
    assert!(pod_uids(&cluster).iter().all(|uid| !before.contains(uid)));
    let last_lists = lists();
    println!("kube-apiserver has filled {first_lists} caches at its start, and {last_lists} by now");
    assert!(last_lists <= first_lists);
    drop(throttle);
    cluster.delete();
}
