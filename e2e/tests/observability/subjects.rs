//! A dashboard stays on its cluster and tenant, and draws only what is known of them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use althing_harness::chart::Dashboard;
use althing_harness::command::run_inherited;
use althing_harness::npm;
use althing_harness::observability::{Scope, legend_labels};
use althing_harness::paths::checkout;
use althing_harness::prometheus::Prometheus;
use serde_json::{Value, json};

use crate::alerts::fired;
use crate::history::{self, PERIOD};
use crate::monitoring;

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_multi_cluster(dashboard: &Dashboard) -> bool {
    items(&dashboard.json["templating"]["list"])
        .any(|variable| variable["name"] == "namespace" && variable["multi"] == true)
}

#[test]
fn no_variable_is_listed_again_at_a_refresh() {
    for Dashboard { file, json } in monitoring().dashboards {
        for variable in items(&json["templating"]["list"]) {
            assert_eq!(variable["refresh"], 1, "{file}: {}", variable["name"]);
        }
    }
}

#[test]
fn no_link_passes_several_clusters_to_a_dashboard_of_one() {
    let (several, single): (Vec<_>, Vec<_>) = monitoring().dashboards.into_iter().partition(is_multi_cluster);
    assert_eq!(several.len(), 2);
    for from in &several {
        for to in &single {
            let listed = &from.json["links"][0]["tags"][0];
            assert!(
                items(&to.json["tags"]).all(|tag| tag != listed),
                "{} lists {}",
                from.file,
                to.file
            );
            for panel in from.panels() {
                let links = panel.json["links"].to_string();
                assert!(
                    !links.contains(to.json["uid"].as_str().unwrap()),
                    "{}: {links}",
                    panel.title
                );
            }
        }
    }
}

#[test]
fn lines_of_clusters_and_tenants_are_ranked_once_keep_their_colour_and_lead_to_their_subject() {
    let (mut seen, mut tenant_legends) = (0, BTreeSet::new());
    for dashboard in monitoring().dashboards {
        for panel in dashboard.panels() {
            let (title, defaults) = (panel.title, &panel.json["fieldConfig"]["defaults"]);
            for target in &panel.targets {
                let labels = legend_labels(target.legend);
                if labels.contains(&"keyspace") {
                    tenant_legends.insert(
                        target
                            .legend
                            .replace("{{namespace}}", "$namespace")
                            .replace("{{althing_cluster}}", "$cluster"),
                    );
                } else if !labels.contains(&"althing_cluster") {
                    continue;
                }
                assert!(target.expr.ends_with("@ end()))"), "{title}");
                assert_eq!(defaults["color"]["mode"], "palette-classic-by-name", "{title}");
                let url = defaults["links"][0]["url"].as_str().unwrap_or_default();
                for label in labels {
                    let choice = format!(
                        "var-{}=${{__field.labels.{label}}}",
                        label.trim_start_matches("althing_")
                    );
                    assert!(url.contains(&choice), "{title}: {url}");
                }
                seen += 1;
            }
        }
    }
    assert_eq!(tenant_legends.len(), 1, "{tenant_legends:?}");
    assert!(seen > 20, "{seen}");
}

/// The rounded values of each keyspace's line, for the first query that has `word` in the panel `FILE/TITLE`.
fn lines(prometheus: &Prometheus, cluster: &str, panel: &str, word: &str) -> BTreeMap<String, Vec<i64>> {
    let (namespace, cluster) = cluster.split_once('/').unwrap();
    let (file, title) = panel.split_once('/').unwrap();
    let dashboards = monitoring().dashboards;
    let panels = dashboards.iter().find(|it| it.file.starts_with(file)).unwrap().panels();
    let targets = &panels.iter().find(|it| it.title == title).unwrap().targets;
    let expr = targets.iter().find(|it| it.expr.contains(word)).unwrap().expr;
    let scope = Scope {
        namespace,
        cluster,
        rate_interval: "4m",
    };
    let number = |point: &Value| point[1].as_str().unwrap().parse::<f64>().unwrap().round() as i64;
    let line = |series: &Value| {
        let name = series["metric"]["keyspace"].as_str().unwrap_or_default();
        (name.to_owned(), items(&series["values"]).map(number).collect())
    };
    items(&prometheus.range(&scope.fill(expr).unwrap(), PERIOD).unwrap())
        .map(line)
        .collect()
}

#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn a_thousand_tenants_give_ten_unbroken_lines() {
    let folder = tempfile::tempdir().unwrap();
    let lines = lines(&history::start(folder.path()), "a/many", "keyspaces/Watches", "");
    let lengths = lines.iter().map(|(name, values)| (name.clone(), values.len()));
    assert!(
        lengths.eq((990..1000).map(|tenant| (format!("t{tenant}"), 21))),
        "{lines:?}"
    );
}

#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn panels_draw_what_is_known_and_nothing_else() {
    let folder = tempfile::tempdir().unwrap();
    let prometheus = history::start(folder.path());
    for (cluster, panel, word, expected) in [
        (
            "a/many",
            "keyspaces/Quota is full in: forecast",
            "",
            json!({"default": 1_000_000}),
        ),
        (
            "a/many",
            "keyspaces/Quota is full in: last 10 min extrapolated",
            "",
            json!({"growing": 1800}),
        ),
        (
            "a/many",
            "keyspaces/Saturation: quota used",
            "",
            json!({"growing": 0, "steady": 1}),
        ),
        ("a/many", "cluster/Alerts", "", json!({})),
        ("a/many", "overview/Alerts", "", json!({})),
        ("b/alive", "cluster/Data", "", json!({"": 1})),
        ("b/alive", "cluster/Members missing", "", json!({"": 2})),
        ("b/alive", "keyspaces/Watches", "", json!({"default": 1})),
        ("b/alive", "cluster/Leaderless shards", "", json!({"": 0})),
        ("b/dead", "cluster/Leaderless shards", "", json!({"": 1})),
        ("b/dead", "cluster/Data", "", json!({"": 0})),
        ("b/dead", "keyspaces/Data", "", json!({"": 0})),
        ("b/dead", "keyspaces/Keyspaces", "backup", json!({"default": -1})),
        ("b/dead", "operator/Age of the newest backup", "", json!({})),
        (
            "b/live",
            "operator/Age of the newest backup",
            "",
            json!({"": 100_001_200}),
        ),
    ] {
        let lines = lines(&prometheus, cluster, panel, word);
        let last: BTreeMap<_, _> = lines.iter().map(|(name, values)| (name, values.last())).collect();
        assert_eq!(json!(last), expected, "{panel} of {cluster}");
    }
}

#[test]
#[ignore = "needs Prometheus: cargo xtask setup"]
fn only_a_cluster_that_reports_has_zero_alerts() {
    let folder = tempfile::tempdir().unwrap();
    let prometheus = history::start_with(folder.path(), &["althing:rules_loaded 1".to_owned()]);
    let shown = ["b/live", "b/dead"].map(|cluster| lines(&prometheus, cluster, "cluster/Alerts", "")[""][0]);
    assert_eq!(shown, [0, -1]);
}

#[test]
#[ignore = "needs Prometheus and Node.js: cargo xtask setup"]
fn long_variables_and_links_keep_their_subject_in_grafanas_scenes() {
    let library = npm::library("scenes").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let prometheus = history::start(folder.path());
    let links: BTreeSet<String> = fired().into_iter().map(|alert| alert.link).collect();
    run_inherited(
        Command::new("node")
            .args(["--test", "--test-force-exit", "--test-reporter=spec"])
            .arg(checkout().join("e2e/scenes/dashboards.test.mjs"))
            .env("ALTHING_SCENES", library)
            .env("ALTHING_PROMETHEUS", prometheus.url())
            .env("ALTHING_HISTORY_END", PERIOD.to.to_string())
            .env("ALTHING_ALERT_LINKS", json!(links).to_string()),
    )
    .unwrap();
}
