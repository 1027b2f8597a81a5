//! Tests of the charts with their dashboards, alerts and runbooks, without a cluster. The tests in `kubernetes` run the
//! same queries on a cluster's own metrics.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod alerts;
mod argocd;
mod dashboards;
mod exporter;
mod prometheus;
mod render;
mod standalone;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::chart::{self, Monitoring};
use althing_harness::paths::{cache, checkout};
use serde_json::{Map, Value, json};

/// Returns a program that a test needs. If it is missing, the test fails in CI, and is skipped elsewhere.
fn tool(name: &str, found: Option<PathBuf>) -> Option<PathBuf> {
    if found.is_none() {
        assert_ne!(
            std::env::var("CI").as_deref(),
            Ok("true"),
            "{name} is missing, and CI may skip nothing"
        );
        eprintln!("SKIPPED: there is no {name}; `cargo xtask cluster up` installs and builds it");
    }
    found
}

/// The test bed's Helm, if it was built before.
fn helm() -> Option<Command> {
    let built = fs::read_dir(cache().unwrap().join("bin"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let mut built: Vec<PathBuf> = built
        .filter(|path| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with("helm-"))
        })
        .map(|path| path.join("helm"))
        .filter(|path| path.exists())
        .collect();
    built.sort();
    tool("helm", built.pop()).map(Command::new)
}

fn debian(name: &str) -> Option<PathBuf> {
    let path = Path::new("/usr/bin").join(name);
    tool(name, path.exists().then_some(path))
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

fn render(values: &[&str]) -> Option<althing_harness::Result<Vec<Value>>> {
    helm().map(|helm| chart::render(helm, "demo", "sys", values))
}
