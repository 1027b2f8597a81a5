//! Tests of the chart's monitors, queries and rules with a real Prometheus.

use std::fs;
use std::time::Duration;

use althing_harness::certificates::Authority;
use althing_harness::chart::{MONITORING, Monitoring};
use althing_harness::command::wait_until;
use althing_harness::discovery;
use althing_harness::observability::{
    MEMBER_METRICS, OPERATOR_METRICS, Scope, check_alerts, check_metrics, check_panels, fires_until, impatient,
    wait_for_alert, wait_for_resolved,
};
use althing_harness::prometheus::Prometheus;
use expect_test::expect;
use serde_json::{Value, json};

use crate::exporter::Exporter;
use crate::{monitoring, render};

/// Time limit for what normally takes two or three scrapes; an overloaded machine needs longer.
pub(crate) const LIMIT: Duration = Duration::from_secs(180);
pub(crate) const SCOPE: Scope<'_> = Scope {
    namespace: "n",
    cluster: "c",
    rate_interval: "30s",
};

/// Gives a `ServiceMonitor` and the objects of a cluster to a real Prometheus, and checks the labels of its targets.
#[test]
#[ignore = "needs Helm and Prometheus: cargo xtask setup"]
fn prometheus_scrapes_members_and_operator_and_nothing_else_by_what_the_service_monitors_say() {
    let objects = render(&MONITORING);
    let monitoring = Monitoring::of(&objects.unwrap()).unwrap();
    let member = json!({
        "app.kubernetes.io/name": "althing", "app.kubernetes.io/instance": "orders",
        "app.kubernetes.io/managed-by": "althing-operator",
    });
    let mut peers = member.clone();
    peers["althing.dev/service"] = json!("peers");
    let operator = json!({"app.kubernetes.io/name": "althing-operator", "app.kubernetes.io/instance": "demo"});
    let ports = json!([{"name": "client", "port": 2379}, {"name": "admin", "port": 2381}]);
    let object = |kind: &str, namespace: &str, name: &str, labels: &Value| json!({"kind": kind, "metadata": {"namespace": namespace, "name": name, "labels": labels}});
    let slice = |namespace: &str, service: &str, pod: &str, ports: &Value| {
        let mut slice = object(
            "EndpointSlice",
            namespace,
            &format!("{service}-x"),
            &json!({"kubernetes.io/service-name": service}),
        );
        // Nothing listens there. The test only checks what Prometheus would scrape.
        slice["endpoints"] = json!([{"addresses": ["127.0.0.1"], "targetRef": {"kind": "Pod", "name": pod}}]);
        slice["ports"] = ports.clone();
        slice
    };
    let pod = |namespace: &str, name: &str, phase: &str| {
        let mut pod = object("Pod", namespace, name, &json!({}));
        pod["spec"] = json!({"containers": [{"name": "node", "ports": [{"containerPort": 2381}]}]});
        pod["status"] = json!({"phase": phase});
        pod
    };
    let metrics = json!([{"name": "metrics", "port": 8080}]);
    let mut encrypted = peers.clone();
    encrypted["althing.dev/scheme"] = json!("https");
    let mut upgraded = pod("shop", "tls-1", "Running");
    upgraded["metadata"]["labels"] = json!({"althing.dev/reader-ca": "true"});
    let list = json!({"items": [
        // In the middle of an upgrade from release 0.1, each member is scraped once.
        object("Service", "shop", "tls-peers", &encrypted),
        slice("shop", "tls-peers", "tls-0", &ports), pod("shop", "tls-0", "Running"),
        slice("shop", "tls-peers", "tls-1", &ports), upgraded,
        object("Service", "shop", "orders-peers", &peers), slice("shop", "orders-peers", "orders-0", &ports),
        pod("shop", "orders-0", "Running"),
        // The same members behind the clients' service, a pod that has ended, another program, another release.
        object("Service", "shop", "orders", &member), slice("shop", "orders", "orders-0", &ports),
        object("Service", "shop", "old-peers", &peers), slice("shop", "old-peers", "old-0", &ports),
        pod("shop", "old-0", "Failed"),
        object("Service", "shop", "other", &json!({})), slice("shop", "other", "other-0", &ports),
        object("Service", "sys", "demo-operator", &operator), slice("sys", "demo-operator", "demo-7", &metrics),
        pod("sys", "demo-7", "Running"),
        object("Service", "else", "demo-operator", &operator), slice("else", "demo-operator", "demo-8", &metrics),
    ]});
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("targets.json");
    fs::write(&file, discovery::targets(&list).to_string()).unwrap();
    // Any certificate with its key will do.
    Authority::create(folder.path(), "reader").unwrap();
    discovery::write_secrets(&monitoring.monitors, &file, |namespace, entry| {
        assert_eq!((namespace, entry.name.as_str()), ("sys", "demo-operator-reader"));
        Ok(fs::read(folder.path().join(entry.key.replace("tls", "ca"))).unwrap())
    })
    .unwrap();
    let scrapes: Vec<Value> = monitoring
        .monitors
        .iter()
        .flat_map(|monitor| discovery::scrapes(monitor, &file))
        .collect();
    let prometheus = Prometheus::on_host(folder.path(), &scrapes, &monitoring.rules).unwrap();
    let found = wait_until("all are discovered", LIMIT, || {
        let targets = prometheus.targets().unwrap();
        if targets.len() >= 4 {
            Ok(targets)
        } else {
            Err(format!("{targets:?}"))
        }
    });
    let mut lines: Vec<String> = found
        .unwrap()
        .into_iter()
        .map(|(labels, _)| format!("{labels:?}\n"))
        .collect();
    lines.sort();
    expect![[r#"
        {"althing_cluster": "orders", "container": "node", "endpoint": "admin", "instance": "127.0.0.1:2381", "job": "althing", "namespace": "shop", "pod": "orders-0", "service": "orders-peers"}
        {"althing_cluster": "orders", "container": "node", "endpoint": "admin", "instance": "127.0.0.1:2381", "job": "althing", "namespace": "shop", "pod": "tls-0", "service": "tls-peers"}
        {"althing_cluster": "orders", "container": "node", "endpoint": "admin", "instance": "127.0.0.1:2381", "job": "althing", "namespace": "shop", "pod": "tls-1", "service": "tls-peers"}
        {"endpoint": "metrics", "instance": "127.0.0.1:8080", "job": "althing-operator", "namespace": "sys", "pod": "demo-7", "service": "demo-operator"}
    "#]]
    .assert_eq(&lines.concat());
    // Only the upgraded member sees the readers' certificate.
    let with_certificate = scrapes
        .iter()
        .filter(|scrape| scrape["tls_config"]["cert_file"].is_string());
    let with_certificate: Vec<Value> = with_certificate.cloned().collect();
    let prometheus = Prometheus::on_host(&folder.path().join("reader"), &with_certificate, &monitoring.rules).unwrap();
    let pods = wait_until("it is discovered", LIMIT, || {
        let targets = prometheus.targets().unwrap().into_iter();
        let pods: Vec<String> = targets.map(|(labels, _)| labels["pod"].clone()).collect();
        (!pods.is_empty()).then_some(pods).ok_or_else(String::new)
    });
    assert_eq!(pods.unwrap(), ["tls-1"]);
}

/// Runs all queries on a real Prometheus that scrapes programs with exactly the listed metrics.
#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn every_query_returns_data_from_the_listed_metrics_and_a_dead_member_fires_its_alert() {
    let monitoring = monitoring();
    let mut members: Vec<Exporter> = (0..3).map(|id| Exporter::start(id, MEMBER_METRICS)).collect();
    let operator = Exporter::start(0, OPERATOR_METRICS);
    let targets: Vec<Value> = members
        .iter()
        .enumerate()
        .map(|(ordinal, member)| {
            json!({"targets": [member.address], "labels": {"namespace": "n", "althing_cluster": "c", "pod": format!("c-{ordinal}")}})
        })
        .collect();
    let scrapes = [
        json!({"job_name": "althing", "static_configs": targets}),
        // The names that the chart's template replaces by the release's own.
        json!({"job_name": "althing-operator", "honor_labels": true, "static_configs": [{
            "targets": [operator.address],
            "labels": {"namespace": "OPERATOR_NAMESPACE", "service": "OPERATOR_SERVICE", "pod": "o"},
        }]}),
    ];
    let folder = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::on_host(folder.path(), &scrapes, &impatient(&monitoring.rules, "1s")).unwrap();

    check_metrics(&prometheus, LIMIT).unwrap();
    for dashboard in &monitoring.dashboards {
        println!("{}", check_panels(&prometheus, dashboard, &SCOPE, LIMIT).unwrap());
    }
    check_alerts(&prometheus, &monitoring.alerts, LIMIT).unwrap();
    // Until each member has been scraped once, some count as down.
    wait_until("nothing is wrong", LIMIT, || {
        match prometheus.alerts().unwrap().as_slice() {
            [] => Ok(()),
            alerts => Err(format!("{alerts:?}")),
        }
    })
    .unwrap();

    let (name, labels) = ("AlthingMemberDown", [("namespace", "n"), ("althing_cluster", "c")]);
    let address = members.remove(1).stop();
    wait_for_alert(&prometheus, name, &labels, LIMIT).unwrap();
    // Until the next scrape of the other members is stored.
    let before = members[0].scrapes();
    fires_until(&prometheus, name, &labels, LIMIT, || members[0].scrapes() > before + 1).unwrap();
    let back = Exporter::start_at(address, 1, MEMBER_METRICS);
    wait_for_resolved(&prometheus, name, &labels, LIMIT).unwrap();
    back.stop();
}

#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn a_query_for_what_is_not_there_is_reported_with_its_panel_and_alert() {
    let folder = tempfile::tempdir().unwrap();
    let monitoring = monitoring();
    let prometheus = Prometheus::on_host(folder.path(), &[], &monitoring.rules).unwrap();
    let complaint = |dashboard: &_| {
        check_panels(&prometheus, dashboard, &SCOPE, Duration::ZERO)
            .unwrap_err()
            .to_string()
    };
    let mut dashboard = monitoring.dashboards[0].clone();
    let banner = complaint(&dashboard);
    assert!(banner.contains("panel `Data` reads althing_member_info{"), "{banner}");
    dashboard.json["panels"].as_array_mut().unwrap().remove(0);
    let panels = complaint(&dashboard);
    assert!(
        panels.contains("panel `Latency` has no data for histogram_quantile("),
        "{panels}"
    );
    let metrics = check_metrics(&prometheus, Duration::ZERO).unwrap_err().to_string();
    assert!(metrics.contains("althing_raft_voters"), "{metrics}");
    // The first evaluation may not have happened yet, or has found no data. In both cases the check must fail.
    check_alerts(&prometheus, &monitoring.alerts, Duration::ZERO).unwrap_err();
    let refused = prometheus.query("sum(").unwrap_err().to_string();
    assert!(refused.contains("parse error"), "{refused}");
}
