//! Checks of the alerts and their runbooks, without a cluster.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::prebuilt::PROMETHEUS;
use serde_json::Value;

use crate::{monitoring, read};

#[test]
fn every_alert_says_what_is_wrong_how_bad_it_is_and_what_to_do() {
    for alert in monitoring().alerts {
        let name = &alert.name;
        for annotation in ["summary", "description"] {
            assert!(
                alert.annotations.get(annotation).is_some_and(|text| !text.is_empty()),
                "{name} has no {annotation}"
            );
        }
        let severity = alert.labels.get("severity").map(String::as_str);
        assert!(
            matches!(severity, Some("warning" | "critical")),
            "{name} has severity {severity:?}"
        );
        assert_eq!(alert.annotations["runbook_url"], format!("RUNBOOKS/{name}.md"));
    }
}

/// Functions and modifiers that make a baseline of earlier values. `increase` and `rate` are about the present, and `max_over_time` holds
/// an alert that comes and goes.
const BASELINES: [&str; 9] = [
    " offset ",
    "avg_over_time",
    "quantile_over_time",
    "stddev",
    "stdvar",
    "mad_over_time",
    "predict_linear",
    "deriv(",
    "double_exponential_smoothing",
];

/// What is unusual may be right: a sale, or a new tenant. `althing why --since` shows it when a person asks.
#[test]
fn no_alert_fires_because_something_is_unusual() {
    for alert in monitoring().alerts {
        let found = BASELINES.iter().find(|word| alert.expr.contains(**word));
        assert_eq!(found, None, "{} compares with earlier values", alert.name);
    }
}

#[test]
fn every_alert_leads_to_a_dashboard_and_a_panel_there_to_its_runbook() {
    let monitoring = monitoring();
    for alert in &monitoring.alerts {
        let name = &alert.name;
        let address = alert.annotations.get("dashboard_url");
        let address = address.unwrap_or_else(|| panic!("{name} has no dashboard_url"));
        let address = address.strip_prefix("GRAFANA/d/").unwrap();
        let (uid, choices) = address.split_once('?').unwrap_or((address, ""));
        let mut dashboards = monitoring.dashboards.iter();
        let dashboard = dashboards.find(|dashboard| dashboard.json["uid"] == uid);
        let dashboard = dashboard.unwrap_or_else(|| panic!("{name} leads to {uid}, which is no dashboard"));
        for choice in choices.split('&').filter(|choice| !choice.is_empty()) {
            let variable = choice.strip_prefix("var-").and_then(|choice| choice.split('=').next());
            assert!(
                variable.is_some_and(|variable| dashboard.variables().contains(&variable)),
                "{name}: {uid} has no variable for {choice}"
            );
        }
        let runbook = format!("RUNBOOKS/{name}.md");
        let panels = dashboard.panels();
        let mut links = panels
            .iter()
            .flat_map(|panel| panel.json["links"].as_array().into_iter().flatten());
        assert!(
            links.any(|link| link["url"] == runbook),
            "no panel of {uid} links to the runbook of {name}"
        );
    }
}

#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn promtool_accepts_the_rules_and_their_tests() {
    let promtool = PROMETHEUS.path("promtool").unwrap();
    let folder = checkout().join("charts/althing/rules");
    run(Command::new(&promtool)
        .args(["check", "rules", "althing.yaml"])
        .current_dir(&folder))
    .unwrap();
    run(Command::new(&promtool)
        .args(["test", "rules", "althing_test.yaml"])
        .current_dir(&folder))
    .unwrap();
}
