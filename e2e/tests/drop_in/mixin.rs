//! The dashboard and the alerts of etcd's own monitoring mixin, in a real Prometheus.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::etcd_source;
use althing_harness::command::{run, wait_until};
use althing_harness::prometheus::Prometheus;
use althing_harness::promql::selectors;
use althing_harness::system::System;
use serde_json::{Value, json};

use crate::server::{Server, tool};

/// The dashboard for Grafana 7 has all queries of the newer one, and needs no library.
const MIXIN: &str = "local mixin = (import 'mixin.libsonnet') + { _config+:: { grafana7x: true } };
    { alerts: mixin.prometheusAlerts, dashboards: mixin.grafanaDashboards }";

fn queries(value: &Value) -> BTreeSet<String> {
    if let Some(query) = value["expr"].as_str() {
        return [query.replace("$cluster", "etcd").replace("$__rate_interval", "1m")].into();
    }
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    fields
        .chain(value.as_array().into_iter().flatten())
        .flat_map(queries)
        .collect()
}

#[test]
#[ignore = "needs Prometheus and jsonnet: cargo xtask setup"]
fn every_query_of_etcds_mixin_has_data() {
    let source = etcd_source().unwrap().join("contrib/mixin");
    let mixin = run(Command::new("jsonnet").args(["--exec", MIXIN]).current_dir(source)).unwrap();
    let mixin: Value = serde_json::from_str(&mixin).unwrap();
    let (mut pending, alerts) = (queries(&mixin["dashboards"]), queries(&mixin["alerts"]));
    assert_eq!((pending.len(), alerts.len()), (19, 15));
    // An alert's own query is empty while all is well.
    pending.extend(alerts.iter().flat_map(|alert| selectors(alert)));

    let mut members = [(); 3].map(|()| Server::new());
    let cluster = members
        .each_ref()
        .map(|member| format!("{}={}", member.host, member.url(2380)));
    for member in &mut members {
        let (name, client, peer) = (member.host.clone(), member.url(2379), member.url(2380));
        member.start(System::Althing, |command| {
            command.args(["--name", &name, "--initial-cluster", &cluster.join(",")]);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        });
    }
    assert!(members.iter_mut().all(Server::serves));
    let targets = members.each_ref().map(|member| format!("{}:2379", member.host));
    let scrape = json!({"job_name": "etcd", "static_configs": [{"targets": targets}]});
    let dir = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::on_host(dir.path(), &[scrape], &mixin["alerts"]).unwrap();
    wait_until("every query has data", Duration::from_secs(90), || {
        // Quantiles need observations. Nothing watches and nothing fails: those series must begin at zero, as in etcd.
        run(Command::new(tool("etcdctl")).args(["put", "key", "value", "--endpoints", &targets[0]]))
            .map_err(|error| error.to_string())?;
        pending.retain(|query| prometheus.query(query).unwrap().is_empty());
        pending.is_empty().then_some(()).ok_or_else(|| format!("{pending:#?}"))
    })
    .unwrap();
    for alert in alerts {
        prometheus.query(&alert).unwrap();
    }
}
