//! A StatefulSet that was written for etcd: its init step replaces a member whose volume has no `member/snap/db`.

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use serde_json::json;

use crate::fixtures::{insist, kubectl, testbed};

const NAMESPACE: &str = "e2e-init-step";

/// Without a cluster, `member list` fails, and the member is a founder.
const INIT_STEP: &str = r#"
if [ -f /data/member/snap/db ]; then echo kept; exit; fi
members=$(/tools/etcdctl --endpoints "http://etcd-0.etcd:2379,http://etcd-1.etcd:2379,http://etcd-2.etcd:2379" \
  --dial-timeout 1s --command-timeout 1s member list) || exit 0
id=$(echo "$members" | grep ", $POD, .*:2379" | cut -d, -f1)
[ -z "$id" ] || /tools/etcdctl --endpoints "http://etcd-0.etcd:2379,http://etcd-1.etcd:2379" member remove "$id"
"#;

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_statefulset_that_looks_for_etcds_database_survives_a_rolling_restart() {
    let testbed = testbed();
    kubectl(&testbed, &["create", "namespace", NAMESPACE]);
    let in_namespace = |args: &[&str]| testbed.kubectl_in(NAMESPACE, args).unwrap();
    let etcdctl = Binaries::installed("etcd").unwrap().path("etcdctl");
    let image = format!("localhost/althing-node:{}", env!("CARGO_PKG_VERSION"));
    let pod_name = json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    let data = json!({"name": "data", "mountPath": "/data"});
    // No image of the test bed has a shell, so the init step borrows the machine's.
    let borrowed = [("/usr", "/usr"), ("/lib", "/lib"), ("/lib64", "/lib64")];
    let borrowed = borrowed
        .into_iter()
        .filter(|(path, _)| std::path::Path::new(path).exists());
    let borrowed = borrowed.chain([(etcdctl.parent().unwrap().to_str().unwrap(), "/tools")]);
    let (volumes, mut mounts): (Vec<_>, Vec<_>) = (0..)
        .zip(borrowed)
        .map(|(number, (path, at))| {
            let name = format!("host-{number}");
            (
                json!({"name": name, "hostPath": {"path": path}}),
                json!({"name": name, "mountPath": at, "readOnly": true}),
            )
        })
        .unzip();
    mounts.push(data.clone());
    let list = [0, 1, 2].map(|number| format!("etcd-{number}=http://etcd-{number}.etcd:2380"));
    let metadata = json!({"name": "etcd", "namespace": NAMESPACE});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {
        "clusterIP": "None", "publishNotReadyAddresses": true, "selector": {"app": "etcd"},
    }});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": {
        "replicas": 3, "serviceName": "etcd", "podManagementPolicy": "Parallel", "selector": {"matchLabels": {"app": "etcd"}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        }}],
        "template": {"metadata": {"labels": {"app": "etcd"}}, "spec": {
            "enableServiceLinks": false, "securityContext": {"runAsUser": 0}, "volumes": volumes,
            "initContainers": [{
                "name": "reset-member", "image": image, "imagePullPolicy": "Never", "env": pod_name, "volumeMounts": mounts,
                "command": ["/usr/bin/sh", "-euc", INIT_STEP.replace('$', "$$")],
            }],
            "containers": [{
                "name": "etcd", "image": image, "imagePullPolicy": "Never", "env": pod_name, "volumeMounts": [data],
                "command": [
                    "/usr/local/bin/etcd", "--name=$(POD)", "--data-dir=/data", format!("--initial-cluster={}", list.join(",")),
                    "--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://$(POD).etcd:2380",
                    "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://$(POD).etcd:2379",
                ],
                "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2379}, "periodSeconds": 1},
            }],
        }},
    }});
    testbed.apply(&format!("{service}\n---\n{set}")).unwrap();
    let rolled_out = || in_namespace(&["rollout", "status", "statefulset/etcd", "--timeout=5m"]);
    let etcdctl = |args: &[&str]| {
        let address = in_namespace(&["get", "pod", "etcd-0", "-o=jsonpath={.status.podIP}"]);
        insist(args[0], || {
            run(testbed.etcdctl(&format!("http://{}:2379", address.trim()))?.args(args))
        })
    };
    let member_ids = || -> Vec<String> {
        let rows = etcdctl(&["member", "list"]);
        rows.lines().map(|row| row.split(", ").take(3).collect()).collect()
    };
    rolled_out();
    etcdctl(&["put", "greeting", "hello"]);
    let before = member_ids();
    assert_eq!(before.len(), 3);

    in_namespace(&["rollout", "restart", "statefulset/etcd"]);
    rolled_out();
    for pod in ["etcd-0", "etcd-1", "etcd-2"] {
        assert_eq!(in_namespace(&["logs", pod, "--container=reset-member"]).trim(), "kept");
    }
    assert_eq!(member_ids(), before);
    assert_eq!(etcdctl(&["get", "greeting", "--print-value-only"]).trim(), "hello");
    kubectl(&testbed, &["delete", "namespace", NAMESPACE, "--wait=false"]);
}
