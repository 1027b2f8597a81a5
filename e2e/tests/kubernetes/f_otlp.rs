//! Watches a cluster by OTLP alone, with a real Collector and a Prometheus 3 that scrapes nothing.

use std::time::Duration;

use althing_harness::chart::{Dashboard, MONITORING, Monitoring, render};
use althing_harness::collector::Collector;
use althing_harness::command::wait_until;
use althing_harness::observability::{impatient, wait_for_alert, wait_for_resolved};
use althing_harness::prometheus::Prometheus;
use althing_harness::testbed::layout::CONTROL;
use serde_json::json;

use crate::f_observability::{check_monitoring, scope};
use crate::fixtures::{CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, RELEASE, install_operator, kubectl, testbed};

/// A member counts as silent after a minute.
const ALERT_LIMIT: Duration = Duration::from_secs(240);
const APISERVER_PORT: u16 = 7443;
const LAYOUTS: &str = "\
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata: {name: pushed}
spec: {clusterRef: {name: pushed}}
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata: {name: single}
spec: {clusterRef: {name: pushed}, keyspace: single, replicas: 1, quota: 16Mi}
";

/// Waits for one trace that has spans of these names, each from so many processes.
fn wait_for_trace(collector: &Collector, expected: &[(&str, usize)]) {
    wait_until(&format!("one trace has {expected:?}"), CHANGE_LIMIT, || {
        let traces = collector.traces().unwrap();
        let is_found = traces.values().any(|spans| {
            let senders = |name: &str| spans.iter().filter(|(_, span)| span == name).count();
            expected.iter().all(|(name, count)| senders(name) >= *count)
        });
        is_found.then_some(()).ok_or(format!("none of {} has", traces.len()))
    })
    .unwrap();
}

#[test]
#[ignore = "needs the bed, the Collector and Prometheus 3: cargo xtask e2e"]
fn without_scraping_panels_alerts_and_traces_show_members_tenants_and_the_operator() {
    let (testbed, folder) = (testbed(), tempfile::tempdir().unwrap());
    let objects = render(testbed.helm().unwrap(), RELEASE, OPERATOR_NAMESPACE, &MONITORING).unwrap();
    let monitoring = Monitoring::of(&objects).unwrap();
    let prometheus = Prometheus::receiving(folder.path(), &impatient(&monitoring.rules, "10s")).unwrap();
    let collector = Collector::start(folder.path(), CONTROL.into(), &prometheus).unwrap();
    let sampler = "extraEnv[0].name=OTEL_TRACES_SAMPLER,extraEnv[0].value=always_on";
    install_operator(
        &testbed,
        &[&format!("telemetry.otlp.endpoint=http://{CONTROL}:4317"), sampler],
    );
    let telemetry = |port: u16, protocol: &str| {
        format!(
            "  telemetry: {}\n",
            json!({"otlp": {"endpoint": format!("http://{CONTROL}:{port}"), "protocol": protocol}})
        )
    };
    let cluster = Cluster::declare(&testbed, "pushed", 3, &telemetry(4317, "grpc"));
    let encrypted = Cluster::declare(
        &testbed,
        "pushed-tls",
        1,
        &(telemetry(4318, "http/protobuf") + "  tls: {mode: Auto}\n"),
    );
    cluster.wait_ready(3, CHANGE_LIMIT);
    encrypted.wait_ready(1, CHANGE_LIMIT);
    cluster.apply(LAYOUTS);
    cluster.wait_layout("single", 1);

    let load = cluster.load();
    check_monitoring(&prometheus, &monitoring, &cluster);
    for name in [
        "groups",
        "groups_led",
        "groups_leaderless",
        "wal_bytes",
        "volume_free_bytes",
    ] {
        let series = prometheus.query(&format!("althing_{name}")).unwrap();
        assert_eq!(series.len(), 4, "one for each member: {series:?}");
    }
    load.stop().unwrap().assert_sound();
    encrypted.delete();
    // Prometheus itself would end them after five minutes.
    wait_until(
        "the operator ends the deleted cluster's series",
        Duration::from_secs(120),
        || {
            let left = prometheus
                .query(r#"althing_cluster_condition{name="pushed-tls"}"#)
                .unwrap();
            left.is_empty().then_some(()).ok_or(format!("{left:?}"))
        },
    )
    .unwrap();

    wait_for_trace(&collector, &[("reconcile RaftCluster", 1), ("GET /v1/status", 3)]);
    let tracing = folder.path().join("tracing.json");
    let configuration = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration",
        "endpoint": format!("{CONTROL}:4317"), "samplingRatePerMillion": 1_000_000
    });
    std::fs::write(&tracing, configuration.to_string()).unwrap();
    let flags = vec![
        format!("--etcd-servers={}", cluster.endpoint()),
        format!("--tracing-config-file={}", tracing.display()),
    ];
    let apiserver = testbed.host_control_plane("traced", APISERVER_PORT, "", flags).unwrap();
    apiserver.wait_ready().unwrap();
    wait_for_trace(&collector, &[("Create", 1), ("etcdserverpb.KV/Txn", 2), ("fsync", 3)]);
    drop(apiserver);

    let layout = cluster.layout("single");
    let holder = layout["status"]["shards"][0]["leader"].as_str().unwrap();
    let node = testbed.node_of(&cluster.namespace, holder).unwrap().to_string();
    let labels = [
        ("namespace", cluster.namespace.as_str()),
        ("althing_cluster", "pushed"),
        ("keyspace", "single"),
    ];
    let alerts = [
        ("AlthingKeyspaceDown", &labels[..]),
        ("AlthingMemberDown", &labels[..2]),
    ];
    let resolve = || {
        alerts
            .iter()
            .for_each(|(name, labels)| wait_for_resolved(&prometheus, name, labels, ALERT_LIMIT).unwrap())
    };
    resolve();
    kubectl(&testbed, &["cordon", &node]);
    cluster.kubectl(&["delete", "pod", holder, "--wait=false"]);
    for (name, labels) in alerts {
        wait_for_alert(&prometheus, name, labels, ALERT_LIMIT).unwrap();
    }
    let mut targets = monitoring
        .dashboards
        .iter()
        .flat_map(Dashboard::panels)
        .flat_map(|panel| panel.targets);
    let memory = targets
        .find(|target| target.expr.contains("process_resident_memory_bytes"))
        .unwrap();
    let drawn = prometheus.query(&scope(&cluster).fill(memory.expr).unwrap()).unwrap();
    assert_eq!(drawn.len(), 2, "the stopped member has no line: {drawn:?}");
    kubectl(&testbed, &["uncordon", &node]);
    cluster.wait_ready(3, CHANGE_LIMIT);
    resolve();
    cluster.delete();
}
