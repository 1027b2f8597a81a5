//! The chart's Collector configuration, rules and dashboards with a real Collector and Prometheus 3, which scrapes nothing.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, UNIX_EPOCH};

use althing_harness::chart::Monitoring;
use althing_harness::collector::Collector;
use althing_harness::command::wait_until;
use althing_harness::http::call;
use althing_harness::observability::{
    MEMBER_METRICS, OPERATOR_METRICS, check_alerts, check_metrics, check_panels, impatient, wait_for_alert,
};
use althing_harness::prometheus::Prometheus;
use serde_json::{Value, json};

use crate::exporter::{Sample, samples};
use crate::prometheus::{LIMIT, SCOPE};
use crate::render;

const EXPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Sends each series as a gauge. `resource` has the form of `OTEL_RESOURCE_ATTRIBUTES`.
fn export(collector: SocketAddr, resource: &str, samples: &[Sample]) {
    let attribute = |(key, value): (&str, &str)| json!({"key": key, "value": {"stringValue": value}});
    let now = UNIX_EPOCH.elapsed().unwrap().as_nanos().to_string();
    let metric = |(name, labels, value): &Sample| {
        let labels: Value = labels.iter().map(|(key, value)| attribute((key, value))).collect();
        json!({"name": name, "gauge": {"dataPoints": [{"attributes": labels, "timeUnixNano": now, "asDouble": value}]}})
    };
    let resource: Value = resource
        .split(',')
        .map(|pair| attribute(pair.split_once('=').unwrap()))
        .collect();
    let metrics: Value = samples.iter().map(metric).collect();
    let request =
        json!({"resourceMetrics": [{"resource": {"attributes": resource}, "scopeMetrics": [{"metrics": metrics}]}]});
    call("POST", collector, "/v1/metrics", &request.to_string()).unwrap();
}

/// Stands in for three members and an operator until `fault` is closed. A message there stops a member and the tenant.
fn run_cluster(collector: SocketAddr, operator: &str, fault: &Receiver<()>) {
    let mut is_healthy = true;
    for round in 1.. {
        for id in 0..if is_healthy { 3 } else { 2 } {
            let resource = format!(
                "service.name=althing-node,service.namespace=n,service.instance.id=c-{id},\
                 k8s.namespace.name=n,k8s.pod.name=c-{id},althing.cluster.name=c"
            );
            export(collector, &resource, &samples(id, &MEMBER_METRICS, round));
        }
        let mut samples = samples(0, &OPERATOR_METRICS, round);
        let available = samples
            .iter_mut()
            .find(|(name, ..)| name == "althing_keyspace_available");
        available.unwrap().2 = f64::from(is_healthy);
        export(collector, operator, &samples);
        match fault.recv_timeout(EXPORT_INTERVAL) {
            Ok(()) => is_healthy = false,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[test]
#[ignore = "needs Helm, the Collector and Prometheus 3: cargo xtask setup"]
fn long_pushed_metrics_fill_every_panel_and_a_stopped_member_and_tenant_fire_their_alerts() {
    let objects = render(&[
        "monitoring.prometheusRule.enabled=true",
        "telemetry.otlp.endpoint=http://collector:4317",
    ])
    .unwrap();
    let monitoring = Monitoring::of(&objects).unwrap();
    let attributes = render::variable(&objects, "OTEL_RESOURCE_ATTRIBUTES")["value"]
        .as_str()
        .unwrap();
    let operator = format!("service.name=althing-operator,{attributes}")
        .replace("$(POD_NAMESPACE)", "sys")
        .replace("$(POD_NAME)", "o");
    let folder = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::receiving(folder.path(), &impatient(&monitoring.rules, "1s")).unwrap();
    let collector = Collector::start(folder.path(), Ipv4Addr::new(127, 0, 0, 4).into(), &prometheus).unwrap();
    let (address, (fault, faults)) = (collector.http_address(), channel());
    let cluster = std::thread::spawn(move || run_cluster(address, &operator, &faults));

    check_metrics(&prometheus, LIMIT).unwrap();
    for dashboard in &monitoring.dashboards {
        check_panels(&prometheus, dashboard, &SCOPE, LIMIT).unwrap();
    }
    check_alerts(&prometheus, &monitoring.alerts, LIMIT).unwrap();
    wait_until("nothing is wrong", LIMIT, || {
        let alerts = prometheus.alerts().unwrap();
        alerts.is_empty().then_some(()).ok_or(format!("{alerts:?}"))
    })
    .unwrap();

    fault.send(()).unwrap();
    let labels = [("namespace", "n"), ("althing_cluster", "c"), ("keyspace", "default")];
    wait_for_alert(&prometheus, "AlthingKeyspaceDown", &labels, LIMIT).unwrap();
    wait_for_alert(&prometheus, "AlthingMemberDown", &labels[..2], LIMIT).unwrap();
    drop(fault);
    cluster.join().unwrap();
}
