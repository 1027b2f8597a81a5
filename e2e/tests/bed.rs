//! Tests of the test bed itself, on which the other tests rely.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failing step is the test's failure, and real processes take real time"
)]

use std::time::Duration;

use althing_harness::command::{run, wait_until};
use althing_harness::testbed::layout::Node;
use althing_harness::testbed::{Store, Testbed};
use althing_harness::workload::{Plan, Workload};

/// Time limit for changes that take a few seconds on an idle machine.
const LIMIT: Duration = Duration::from_secs(90);

fn testbed() -> Testbed {
    Testbed::from_environment().unwrap()
}

/// An idle pod with a volume, in a namespace that is deleted on drop.
struct Pod<'a> {
    testbed: &'a Testbed,
    namespace: String,
}

impl<'a> Pod<'a> {
    fn start(testbed: &'a Testbed, namespace: &str) -> Self {
        let pod = Self {
            testbed,
            namespace: namespace.to_owned(),
        };
        testbed
            .apply(&format!(
                r#"
apiVersion: v1
kind: Namespace
metadata: {{name: {namespace}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data, namespace: {namespace}}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: idle, namespace: {namespace}}}
spec:
  securityContext: {{runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, runAsNonRoot: true}}
  terminationGracePeriodSeconds: 1
  containers: [{{name: idle, image: "localhost/pause:1", volumeMounts: [{{name: data, mountPath: /data}}]}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]
"#
            ))
            .unwrap();
        pod.kubectl(&[
            "wait",
            "--for=condition=Ready",
            "pod/idle",
            &format!("--timeout={}s", LIMIT.as_secs()),
        ]);
        pod
    }

    fn kubectl(&self, args: &[&str]) -> String {
        self.testbed.kubectl_in(&self.namespace, args).unwrap()
    }

    fn node(&self) -> Node {
        self.testbed.node_of(&self.namespace, "idle").unwrap()
    }
}

impl Drop for Pod<'_> {
    fn drop(&mut self) {
        let mut kubectl = self.testbed.kubectl().unwrap();
        drop(run(kubectl.args([
            "delete",
            "namespace",
            &self.namespace,
            "--wait=false",
        ])));
    }
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_deleted_claim_really_loses_its_data_and_a_new_one_gets_a_new_volume() {
    let testbed = testbed();
    let pod = Pod::start(&testbed, "bed-volume");
    let first = testbed.volume_of("bed-volume", "data").unwrap();
    std::fs::write(first.join("file"), "data").unwrap();
    pod.kubectl(&["delete", "pod/idle", "pvc/data"]);
    wait_until("the volume's folder is gone", LIMIT, || {
        if first.exists() {
            Err(first.display().to_string())
        } else {
            Ok(())
        }
    })
    .unwrap();
    drop(pod);
    let _again = Pod::start(&testbed, "bed-volume-again");
    let second = testbed.volume_of("bed-volume-again", "data").unwrap();
    assert_ne!(first, second);
    assert_eq!(std::fs::read_dir(second).unwrap().count(), 0);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_killed_container_is_started_again_by_kubelet_with_its_volume() {
    let testbed = testbed();
    let pod = Pod::start(&testbed, "bed-kill");
    let volume = testbed.volume_of("bed-kill", "data").unwrap();
    std::fs::write(volume.join("file"), "data").unwrap();
    testbed.kill_container("bed-kill", "idle", "idle").unwrap();
    wait_until("the container was started again", LIMIT, || {
        let state = pod.kubectl(&["get", "pod", "idle", "-o", "jsonpath={.status.containerStatuses[0]}"]);
        if state.contains(r#""restartCount":1"#) && state.contains(r#""ready":true"#) {
            Ok(())
        } else {
            Err(state)
        }
    })
    .unwrap();
    assert_eq!(std::fs::read_to_string(volume.join("file")).unwrap(), "data");
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_partitioned_node_and_one_without_kubelet_are_lost_until_they_return_and_pods_live_on() {
    let testbed = testbed();
    let pod = Pod::start(&testbed, "bed-partition");
    let partitioned = pod.node();
    let silent = Node::ALL.into_iter().rfind(|node| *node != partitioned).unwrap();
    let address = pod.kubectl(&["get", "pod", "idle", "-o", "jsonpath={.status.podIP}"]);
    let reaches = || {
        // Nothing listens on the port, so a reachable pod refuses the connection.
        let target = format!("{address}:1").parse().unwrap();
        let answer = std::net::TcpStream::connect_timeout(&target, Duration::from_secs(1));
        answer.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    };
    let wait = |node: Node, condition: &str| {
        let node = format!("node/{node}");
        run(testbed
            .kubectl()
            .unwrap()
            .args(["wait", condition, &node, "--timeout=180s"]))
    };
    assert!(reaches());
    let partition = testbed.partition(partitioned).unwrap();
    assert!(!reaches());
    // Kubernetes takes 20 s to miss a node, so it misses both at once.
    testbed.stop_kubelet(silent).unwrap();
    // The apiserver still answers, through another node's kube-proxy.
    let lost = [partitioned, silent].map(|node| wait(node, "--for=condition=Ready=Unknown"));
    testbed.resume_kubelet(silent).unwrap();
    partition.heal().unwrap();
    for lost in lost {
        lost.unwrap();
    }
    for node in [partitioned, silent] {
        wait(node, "--for=condition=Ready").unwrap();
    }
    assert!(reaches());
    let restarts = pod.kubectl(&[
        "get",
        "pod",
        "idle",
        "-o",
        "jsonpath={.status.containerStatuses[0].restartCount}",
    ]);
    assert_eq!(restarts, "0");
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn etcd_itself_passes_the_workload_and_the_judge() {
    assert_eq!(testbed().store(), Store::Etcd, "this test needs the bed with etcd");
    // The apiserver's own etcd. It does not use keys below /workload.
    let load = Workload::start(Plan::new(["http://127.0.0.1:2379".to_owned()])).unwrap();
    load.wait_for_writes(500, LIMIT).unwrap();
    let summary = load.stop().unwrap();
    println!("etcd 3.7.3: {summary}");
    summary.assert_sound();
    assert!(summary.counts().reads > 100, "{summary}");
}
