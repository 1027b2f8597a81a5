//! Tests of the charts with their dashboards, alerts and runbooks, without a cluster. The tests in `kubernetes` run the
//! same queries on a cluster's own metrics.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod alerts;
mod argocd;
mod dashboards;
mod exporter;
mod history;
mod prometheus;
mod render;
mod standalone;
mod subjects;

use std::fs;
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::chart::{self, Monitoring};
use althing_harness::paths::checkout;
use serde_json::{Map, Value, json};

fn helm() -> Command {
    Command::new(Binaries::installed("helm").unwrap().path("helm"))
}

fn read(path: &str) -> String {
    fs::read_to_string(checkout().join(path)).unwrap()
}

/// The chart's own files, in the objects that the templates would make of them. This needs no Helm.
fn monitoring() -> Monitoring {
    let rules: Value = serde_saphyr::from_str(&read("charts/althing/rules/althing.yaml")).unwrap();
    let files = fs::read_dir(checkout().join("charts/althing/dashboards")).unwrap();
    let dashboards: Map<String, Value> = files
        .map(|file| {
            let file = file.unwrap();
            let text = fs::read_to_string(file.path()).unwrap();
            (file.file_name().into_string().unwrap(), text.into())
        })
        .collect();
    Monitoring::of(&[
        json!({"kind": "PrometheusRule", "spec": rules}),
        json!({"kind": "ConfigMap", "data": dashboards}),
    ])
    .unwrap()
}

fn render(values: &[&str]) -> althing_harness::Result<Vec<Value>> {
    chart::render(helm(), "demo", "sys", values)
}
