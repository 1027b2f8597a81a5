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

/// An alert as promtool sees it fire in the tests of the rules.
pub(crate) struct Fired {
    name: String,
    labels: Value,
    /// To its dashboard, without Grafana's address.
    pub(crate) link: String,
}

pub(crate) fn fired() -> Vec<Fired> {
    let tests: Value = serde_saphyr::from_str(&read("charts/althing/rules/althing_test.yaml")).unwrap();
    let tests = tests["tests"].as_array().unwrap().iter();
    let mut fired = Vec::new();
    for case in tests.flat_map(|test| test["alert_rule_test"].as_array().unwrap()) {
        for alert in case["exp_alerts"].as_array().unwrap() {
            let link = alert["exp_annotations"]["dashboard_url"].as_str().unwrap();
            fired.push(Fired {
                name: case["alertname"].as_str().unwrap().to_owned(),
                labels: alert["exp_labels"].clone(),
                link: link.strip_prefix("GRAFANA").unwrap().to_owned(),
            });
        }
    }
    fired
}

#[test]
fn every_alert_leads_to_its_subject_on_a_dashboard_and_a_panel_there_to_its_runbook() {
    let monitoring = monitoring();
    for Fired { name, labels, link } in fired() {
        let address = link.strip_prefix("/d/").unwrap();
        let (uid, choices) = address.split_once('?').unwrap_or((address, ""));
        if let Some(cluster) = labels["althing_cluster"].as_str() {
            assert!(
                choices.starts_with(&format!("var-namespace=n&var-cluster={cluster}")),
                "{name}: {link}"
            );
        }
        if let Some(keyspace) = labels["keyspace"].as_str() {
            assert!(
                choices.ends_with(&format!("&var-keyspace={keyspace}")),
                "{name}: {link}"
            );
        }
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
fn every_alert_has_a_runbook_and_every_runbook_an_alert() {
    let alerts: BTreeSet<String> = monitoring().alerts.into_iter().map(|alert| alert.name).collect();
    let pages = fs::read_dir(checkout().join("docs/runbooks"))
        .unwrap()
        .map(|page| page.unwrap().path());
    let pages: BTreeSet<String> = pages
        .map(|page| {
            let name = page.file_stem().unwrap().to_str().unwrap().to_owned();
            assert!(
                fs::read_to_string(&page).unwrap().starts_with(&format!("# {name}\n")),
                "{name}.md has another title"
            );
            name
        })
        .collect();
    assert_eq!(alerts, pages);
}

#[test]
fn every_runbook_links_to_pages_and_headings_that_exist() {
    let folder = checkout().join("docs/runbooks");
    for page in fs::read_dir(&folder).unwrap().map(|page| page.unwrap().path()) {
        let text = fs::read_to_string(&page).unwrap();
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.starts_with("https://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                folder.join(file)
            };
            assert!(target.exists(), "{} links to {link}", page.display());
            assert!(
                anchor.is_empty() || anchors(&fs::read_to_string(&target).unwrap()).contains(anchor),
                "{} links to {link}, and no heading there has this name",
                page.display()
            );
        }
    }
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let headings = markdown.lines().filter(|line| line.starts_with('#'));
    let name = |line: &str| {
        let kept = line.trim_start_matches('#').trim().to_lowercase();
        let kept = kept
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(name).collect()
}

#[test]
fn every_alert_is_tested_to_fire() {
    let fired = fired();
    let tested: BTreeSet<&str> = fired.iter().map(|alert| alert.name.as_str()).collect();
    let monitoring = monitoring();
    let alerts: BTreeSet<&str> = monitoring.alerts.iter().map(|alert| alert.name.as_str()).collect();
    assert_eq!(tested, alerts);
}

#[test]
fn every_alert_is_tested_to_stay_silent_in_an_hour_of_normal_work() {
    let tests: Value = serde_saphyr::from_str(&read("charts/althing/rules/althing_test.yaml")).unwrap();
    let mut tests = tests["tests"].as_array().unwrap().iter();
    let hour = tests.find(|test| test["name"].as_str().unwrap().starts_with("an hour of normal work"));
    let cases = hour.unwrap()["alert_rule_test"].as_array().unwrap();
    let silent: BTreeSet<&str> = cases.iter().map(|case| case["alertname"].as_str().unwrap()).collect();
    let monitoring = monitoring();
    let alerts: BTreeSet<&str> = monitoring.alerts.iter().map(|alert| alert.name.as_str()).collect();
    assert_eq!(silent, alerts);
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
        .args(["test", "rules", "althing_test.yaml", "otlp_test.yaml"])
        .current_dir(&folder))
    .unwrap();
}
