//! Checks of the dashboards, and of the metrics that they and the alerts read, without a cluster.

use std::collections::{BTreeMap, BTreeSet};

use althing_harness::chart::Dashboard;
use althing_harness::dashboard_schema;
use althing_harness::observability::{MEMBER_METRICS, Metric, OPERATOR_METRICS, all_series, legend_labels};
use althing_harness::paths::checkout;
use althing_harness::promql::{metric, selectors};
use serde_json::Value;

use crate::{monitoring, read};

#[test]
#[ignore = "needs Node.js: cargo xtask setup"]
fn every_dashboard_fits_grafanas_schema() {
    dashboard_schema::check(&checkout().join("charts/althing/dashboards")).unwrap();
}

#[test]
#[ignore = "needs Node.js: cargo xtask setup"]
fn a_field_or_a_value_that_grafana_does_not_know_is_reported_with_its_panel() {
    let wrong = read("charts/althing/dashboards/overview.json")
        .replacen("axisSoftMax", "softMax", 1)
        .replace("color-text", "coloured");
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("wrong.json"), wrong).unwrap();
    let said = dashboard_schema::check(folder.path()).unwrap_err().to_string();
    for part in ["wrong.json, Latency", "softMax", "wrong.json, All clusters", "coloured"] {
        assert!(said.contains(part), "{part} is missing in {said}");
    }
}

/// Without these, Grafana refuses a dashboard, or shows another one under its address.
#[test]
fn every_dashboard_has_what_grafana_requires() {
    let mut uids = BTreeSet::new();
    for Dashboard { file, json } in monitoring().dashboards {
        let uid = json["uid"].as_str().unwrap().to_owned();
        assert_eq!(format!("{uid}.json"), format!("althing-{file}"));
        // Its column in Grafana's database is as long.
        assert!(uid.len() <= 40, "{uid}");
        assert!(json["title"].as_str().is_some_and(|title| !title.is_empty()), "{file}");
        assert!(
            json["schemaVersion"].as_u64().is_some_and(|version| version >= 36),
            "{file}"
        );
        assert!(
            json["time"]["from"].is_string() && json["time"]["to"].is_string(),
            "{file}"
        );
        let source = &json["templating"]["list"][0];
        assert_eq!(
            (&source["name"], &source["type"], &source["query"]),
            (
                &Value::from("datasource"),
                &Value::from("datasource"),
                &Value::from("prometheus")
            ),
            "{file}"
        );
        assert!(uids.insert(uid), "{file} has the uid of another dashboard");
        let dashboard = Dashboard { file, json };
        for panel in dashboard.panels() {
            let kind = panel.json["type"].as_str().unwrap();
            assert!(
                ["timeseries", "heatmap", "stat", "table"].contains(&kind),
                "{}: {kind}",
                panel.title
            );
            let targets = panel.json["targets"].as_array().unwrap();
            let ids: BTreeSet<&str> = targets.iter().map(|target| target["refId"].as_str().unwrap()).collect();
            assert_eq!(ids.len(), targets.len(), "{}: two queries have one id", panel.title);
            assert_eq!(panel.json["datasource"]["uid"], "${datasource}", "{}", panel.title);
        }
    }
    assert_eq!(uids.len(), 6, "{uids:?}");
}

#[test]
fn every_dashboard_begins_with_its_banner_and_the_four_golden_signals() {
    for Dashboard { file, json } in monitoring().dashboards {
        let first = json["panels"].as_array().unwrap().iter().take(6);
        let signals = ["Data", "Golden signals", "Latency", "Traffic", "Errors", "Saturation"];
        for (panel, signal) in first.zip(signals) {
            let title = panel["title"].as_str().unwrap();
            assert!(title.starts_with(signal), "{file} has {title} in place of {signal}");
        }
    }
}

#[test]
fn every_panel_has_a_title_a_description_a_unit_and_queries() {
    for Dashboard { file, json } in &monitoring().dashboards {
        let dashboard = Dashboard {
            file: file.clone(),
            json: json.clone(),
        };
        for panel in dashboard.panels() {
            assert!(
                !panel.title.is_empty(),
                "{file}: panel {} has no title",
                panel.json["id"]
            );
            for (what, value) in [
                ("description", &panel.json["description"]),
                ("unit", &panel.json["fieldConfig"]["defaults"]["unit"]),
                ("data source", &panel.json["datasource"]["uid"]),
            ] {
                assert!(
                    value.as_str().is_some_and(|text| !text.is_empty()),
                    "{file}: {} has no {what}",
                    panel.title
                );
            }
            assert!(!panel.targets.is_empty(), "{file}: {} asks for nothing", panel.title);
            assert!(
                panel.targets.iter().all(|target| !target.expr.is_empty()),
                "{file}: {} has an empty query",
                panel.title
            );
        }
    }
}

#[test]
fn panels_have_ids_of_their_own_and_do_not_overlap() {
    for Dashboard { file, json } in monitoring().dashboards {
        let top = json["panels"].as_array().unwrap();
        // The panels of a collapsed row take their place when the row is opened, and move the others down.
        let hidden = top.iter().filter_map(|panel| panel["panels"].as_array());
        let groups: Vec<&Vec<Value>> = [top].into_iter().chain(hidden).collect();
        let count: usize = groups.iter().map(|group| group.len()).sum();
        let panels = groups.iter().copied().flatten();
        let ids: BTreeSet<u64> = panels.map(|panel| panel["id"].as_u64().unwrap()).collect();
        assert_eq!(ids.len(), count, "{file}");
        for group in groups {
            let mut taken = BTreeMap::new();
            for panel in group {
                let [x, y, w, h] = ["x", "y", "w", "h"].map(|field| panel["gridPos"][field].as_u64().unwrap());
                assert!(x + w <= 24, "{file}: {} is wider than the grid", panel["title"]);
                for cell in (x..x + w).flat_map(|x| (y..y + h).map(move |y| (x, y))) {
                    let other = taken.insert(cell, &panel["title"]);
                    assert_eq!(other, None, "{file}: {} lies on it", panel["title"]);
                }
            }
        }
    }
}

#[test]
fn only_what_is_needed_first_is_open_when_the_dashboard_of_a_cluster_is() {
    let monitoring = monitoring();
    let cluster = &monitoring.dashboards[0].json;
    let rows = cluster["panels"].as_array().unwrap();
    let rows = rows.iter().filter(|panel| panel["type"] == "row");
    let open: Vec<&str> = rows
        .filter(|row| row["collapsed"] == false)
        .map(|row| row["title"].as_str().unwrap())
        .collect();
    assert_eq!(open, ["Golden signals", "Is it well?"]);
}

/// Links to runbooks are written as in the alerts; the chart's template inserts their address.
#[test]
fn panels_link_to_runbooks_and_dashboards_that_exist() {
    let monitoring = monitoring();
    let uids: BTreeSet<&str> = monitoring
        .dashboards
        .iter()
        .map(|dashboard| dashboard.json["uid"].as_str().unwrap())
        .collect();
    let mut seen = 0;
    for dashboard in &monitoring.dashboards {
        for panel in dashboard.panels() {
            // Cells of tables have links too.
            let overrides = panel.json["fieldConfig"]["overrides"].as_array().into_iter().flatten();
            let properties = overrides.flat_map(|column| column["properties"].as_array().into_iter().flatten());
            let in_cells = properties
                .filter(|property| property["id"] == "links")
                .flat_map(|property| property["value"].as_array().into_iter().flatten());
            for link in panel.json["links"].as_array().into_iter().flatten().chain(in_cells) {
                let url = link["url"].as_str().unwrap();
                if let Some(page) = url.strip_prefix("RUNBOOKS/") {
                    assert!(checkout().join("docs/runbooks").join(page).exists(), "{page}");
                } else {
                    let uid = url.strip_prefix("/d/").and_then(|rest| rest.split('?').next());
                    assert!(uid.is_some_and(|uid| uids.contains(uid)), "{}: {url}", panel.title);
                }
                seen += 1;
            }
        }
    }
    assert!(seen > 10, "{seen}");
}

#[test]
fn panels_use_declared_variables_only_and_every_variable_is_used() {
    for dashboard in monitoring().dashboards {
        let declared: BTreeSet<&str> = dashboard.variables().into_iter().collect();
        let text = dashboard.json.to_string();
        let starts = text.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
        let used: BTreeSet<&str> = starts
            .map(|rest| {
                &rest[..rest
                    .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                    .unwrap_or(rest.len())]
            })
            // Grafana's own variables begin with two underscores.
            .filter(|name| !name.starts_with("__"))
            .collect();
        assert_eq!(used, declared, "{}", dashboard.file);
    }
}

/// Prometheus makes it of the rules that it evaluates.
const OF_PROMETHEUS: &str = "ALERTS";

#[test]
fn every_metric_of_a_dashboard_or_an_alert_is_exported() {
    let monitoring = monitoring();
    let mut exported = all_series();
    let mut queries = Vec::new();
    let groups = monitoring.rules["groups"].as_array().unwrap();
    for rule in groups.iter().flat_map(|group| group["rules"].as_array().unwrap()) {
        exported.extend(rule["record"].as_str().map(str::to_owned));
        if rule["record"] != "althing:rules_loaded" {
            queries.push(rule["expr"].as_str().unwrap().to_owned());
        }
    }
    for dashboard in &monitoring.dashboards {
        let panels = dashboard.panels();
        let targets = panels.iter().flat_map(|panel| &panel.targets);
        queries.extend(targets.map(|target| target.expr.to_owned()));
        queries.extend(dashboard.marks().into_iter().map(str::to_owned));
        let choices = dashboard.choices();
        // All variables but the data source.
        assert_eq!(choices.len() + 1, dashboard.variables().len(), "{}", dashboard.file);
        queries.extend(choices.into_iter().map(|(series, _)| series.to_owned()));
    }
    let mut seen = 0;
    for query in queries {
        let selectors = selectors(&query);
        assert!(!selectors.is_empty(), "{query} reads nothing");
        for selector in &selectors {
            let name = metric(selector);
            assert!(
                name == OF_PROMETHEUS || exported.contains(name),
                "{selector} is not exported"
            );
            seen += 1;
        }
    }
    assert!(seen > 100, "{seen}");
}

/// Compares the list with the programs' sources. The tests on a cluster check the same names on real metrics pages.
#[test]
fn the_list_of_metrics_is_what_the_programs_register() {
    let listed = |metrics: &[Metric]| {
        metrics
            .iter()
            .map(|(name, _)| (*name).to_owned())
            .filter(|name| name != "up")
            .collect()
    };
    let registered = |path: &str| -> BTreeSet<String> {
        let source = read(path);
        let code = source.split("#[cfg(test)]").next().unwrap();
        let is_metric = |text: &&str| {
            (text.starts_with("althing_") || text.starts_with("process_"))
                && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        };
        code.split('"')
            .skip(1)
            .step_by(2)
            .filter(is_metric)
            .map(str::to_owned)
            .collect()
    };
    let members: BTreeSet<String> = listed(MEMBER_METRICS);
    let operators: BTreeSet<String> = listed(OPERATOR_METRICS);
    assert_eq!(registered("node/src/telemetry/metrics.rs"), members);
    assert_eq!(registered("operator/src/metrics.rs"), operators);
}

#[test]
fn a_legend_names_its_labels() {
    assert_eq!(legend_labels("{{pod}} shard {{ shard }}"), ["pod", "shard"]);
    assert!(legend_labels("p50").is_empty());
}
