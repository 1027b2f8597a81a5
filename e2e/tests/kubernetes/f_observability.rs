//! Checks every panel and alert with a real Prometheus that scrapes the cluster as the chart's monitors say.

use std::time::{Duration, Instant};

use althing_harness::chart::{MONITORING, Monitoring, render};
use althing_harness::command::wait_until;
use althing_harness::observability::{
    Scope, check_alerts, check_metrics, check_panels, impatient, wait_for_alert, wait_for_resolved,
};
use althing_harness::prometheus::Prometheus;
use serde_json::json;

use crate::fixtures::{CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, RELEASE, install_operator, kubectl, testbed};

/// The `for` of all alerts in this test, instead of minutes or days: several evaluations, which are 2 s apart.
const PATIENCE: &str = "10s";
/// Time limit for [`PATIENCE`], scrapes and evaluations.
const ALERT_LIMIT: Duration = Duration::from_secs(180);

pub(crate) fn scope<'a>(cluster: &'a Cluster<'_>) -> Scope<'a> {
    Scope {
        namespace: &cluster.namespace,
        cluster: &cluster.name,
        rate_interval: "1m",
    }
}

/// Checks all panels, alerts and metrics, for a cluster under load beside a second one with TLS.
pub(crate) fn check_monitoring(prometheus: &Prometheus, monitoring: &Monitoring, cluster: &Cluster<'_>) {
    let scope = scope(cluster);
    // The operator's dashboard shows all clusters at first, and only the second one has certificates.
    let all = Scope {
        namespace: ".*",
        cluster: ".*",
        ..scope
    };
    for dashboard in &monitoring.dashboards {
        let scope = if dashboard.file == "althing-operator.json" {
            &all
        } else {
            &scope
        };
        println!("{}", check_panels(prometheus, dashboard, scope, CHANGE_LIMIT).unwrap());
    }
    check_alerts(prometheus, &monitoring.alerts, CHANGE_LIMIT).unwrap();
    check_metrics(prometheus, CHANGE_LIMIT).unwrap();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn every_panel_has_data_every_alert_is_sound_and_a_killed_member_fires_its_alert() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "watched", 3);
    cluster.apply("apiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {name: watched}\nspec: {clusterRef: {name: watched}}\n");
    let encrypted = Cluster::declare(&testbed, "encrypted", 1, "  tls: {mode: Auto}\n");
    encrypted.wait_ready(1, CHANGE_LIMIT);
    let objects = render(testbed.helm().unwrap(), RELEASE, OPERATOR_NAMESPACE, &MONITORING).unwrap();
    let monitoring = Monitoring::of(&objects).unwrap();
    let rules = impatient(&monitoring.rules, PATIENCE);
    let prometheus = Prometheus::on_testbed(&testbed, &monitoring.monitors, &rules).unwrap();

    let load = cluster.load();
    check_monitoring(&prometheus, &monitoring, &cluster);
    wait_until("a member with TLS is scraped", CHANGE_LIMIT, || {
        let up = prometheus.query(r#"up{althing_cluster="encrypted"} == 1"#);
        match up.map_err(|error| error.to_string())?.as_slice() {
            [] => Err("it is not".to_owned()),
            _ => Ok(()),
        }
    })
    .unwrap();
    encrypted.delete();
    wait_until(
        "the operator has no metrics of the deleted cluster",
        CHANGE_LIMIT,
        || {
            let left = prometheus.query(r#"althing_cluster_condition{name="encrypted"}"#);
            match left.map_err(|error| error.to_string())?.as_slice() {
                [] => Ok(()),
                left => Err(format!("{left:?}")),
            }
        },
    )
    .unwrap();
    load.stop().unwrap().assert_sound();

    let pod = format!("{}-2", cluster.name);
    let node = testbed.node_of(&cluster.namespace, &pod).unwrap().to_string();
    let labels = [
        ("namespace", cluster.namespace.as_str()),
        ("althing_cluster", cluster.name.as_str()),
    ];
    kubectl(&testbed, &["cordon", &node]);
    cluster.kubectl(&["delete", "pod", &pod, "--wait=false"]);
    wait_for_alert(&prometheus, "AlthingMemberDown", &labels, ALERT_LIMIT).unwrap();
    kubectl(&testbed, &["uncordon", &node]);
    cluster.wait_ready(3, CHANGE_LIMIT);
    wait_for_resolved(&prometheus, "AlthingMemberDown", &labels, ALERT_LIMIT).unwrap();
    cluster.delete();
}

/// With the rules as they are shipped.
#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_a_typo_in_the_spec_and_all_pods_gone_a_critical_alert_fires_within_two_minutes() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "gone", 3);
    let objects = render(testbed.helm().unwrap(), RELEASE, OPERATOR_NAMESPACE, &MONITORING).unwrap();
    let monitoring = Monitoring::of(&objects).unwrap();
    let prometheus = Prometheus::on_testbed(&testbed, &monitoring.monitors, &monitoring.rules).unwrap();
    cluster.edit(&json!({"podTemplate": {"spec": {"nodeSelecter": {"a": "b"}}}}));
    // No pod comes back under this quota.
    cluster.kubectl(&["create", "quota", "none", "--hard=pods=0"]);
    cluster.wait_object("resourcequota/none", "counts, and members are scraped", |quota| {
        let up = prometheus.query(r#"up{althing_cluster="gone"} == 1"#).unwrap();
        let is_ready = quota["status"]["used"].is_object() && up.len() == 3;
        is_ready.then_some(()).ok_or(format!("{up:?}"))
    });

    let begun = Instant::now();
    cluster.kubectl(&["delete", "pods", "--all", "--wait=false"]);
    let labels = [("althing_cluster", "gone"), ("severity", "critical")];
    wait_for_alert(&prometheus, "AlthingNoLeader", &labels, Duration::from_secs(120)).unwrap();
    println!("AlthingNoLeader fires after {:.0} s", begun.elapsed().as_secs_f64());
    let status = &cluster.status()["status"];
    assert!(status["readyMembers"] == 0 && status["leader"].is_null(), "{status:#}");
    cluster.delete();
}
