//! Facts of metrics. A scrape lacks the families that have no series yet, so names also come from the sources.

use althing_harness::http;

use super::facts::Facts;
use super::string_literals;
use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT};

/// The files that declare metrics, with the prefixes of their names.
const SOURCES: [(&str, &[&str]); 3] = [
    ("node/src/telemetry/metrics.rs", &["althing_", "process_"]),
    ("node/src/telemetry/etcd_names.rs", &["etcd_", "grpc_server_", "os_"]),
    ("operator/src/metrics.rs", &["althing_"]),
];

/// A series of each of the operator's metrics. A test of the operator keeps it current.
const OPERATOR_SCRAPE: &str = "operator/src/metrics/sample_scrape.txt";

pub(super) fn metrics(build: &Build) -> Facts {
    let mut facts = Facts::default();
    add_scrape(&mut facts, &build.source(OPERATOR_SCRAPE));
    for (file, prefixes) in SOURCES {
        for name in string_literals(&build.source(file), prefixes) {
            facts.add(name, "declared");
        }
    }
    let cluster = Cluster::bootstrap(build);
    // A split has the scheduler and every part of a shard at work, so their series exist.
    cluster.split(DEFAULT, &["m"]);
    let put = r#"{"key": "YQ=="}"#;
    http::call("POST", cluster.client_address(0), "/v3/kv/put", put).unwrap();
    for address in [cluster.admin_address(0), cluster.client_address(0)] {
        add_scrape(&mut facts, &http::call("GET", address, "/metrics", "").unwrap());
    }
    facts
}

fn add_scrape(facts: &mut Facts, scrape: &str) {
    let mut family = "";
    for line in scrape.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            // The text format has other words than OpenMetrics for the same series.
            family = name
                .strip_suffix("_total")
                .filter(|_| kind == "counter")
                .unwrap_or(name);
            facts.add(family, if kind == "untyped" { "unknown" } else { kind });
        } else if let Some((_, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            for label in labels.split('"').step_by(2).filter_map(|label| label.strip_suffix('=')) {
                facts.add(family, format!("label {}", label.trim_start_matches(',')));
            }
        }
    }
}
