//! What a dashboard is about: the variables that choose it, and the banner that says whether it has data.

use serde_json::{Value, json};

use super::panel::{Panel, Unit, datasource, stat};
use super::words::fill;

/// Grafana's code for listing a variable's values only when the dashboard is opened. Whenever it lists them again, it replaces a
/// chosen value that is missing by the first one.
const ON_LOAD: u8 = 1;

/// What people choose at the top of a dashboard.
pub(super) struct Variable {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// The label of `series` that has the values.
    pub(super) label: &'static str,
    pub(super) series: &'static str,
    /// Whether several may be chosen; then all are at first.
    pub(super) several: bool,
}

/// Only the operator knows a cluster whose members do not run.
pub(super) const NAMESPACE: Variable = Variable {
    name: "namespace",
    title: "Namespace",
    label: "namespace",
    series: "last_over_time(althing_member_info[$__range]) or last_over_time(althing_cluster_members_declared[$__range])",
    several: false,
};

pub(super) const CLUSTER: Variable = Variable {
    name: "cluster",
    title: "Cluster",
    label: "althing_cluster",
    series: r#"last_over_time(althing_member_info{ANY}[$__range]) or label_join(last_over_time(althing_cluster_members_declared{ANY}[$__range]), "althing_cluster", "", "name")"#,
    several: false,
};

pub(super) const NAMESPACES: Variable = Variable {
    several: true,
    ..NAMESPACE
};
pub(super) const CLUSTERS: Variable = Variable {
    several: true,
    ..CLUSTER
};

impl Variable {
    pub(super) fn json(&self) -> Value {
        // `label_values` takes only one selector.
        let query = fill(&format!("query_result(count by ({}) ({}))", self.label, self.series));
        let mut variable = json!({
            "name": self.name, "type": "query", "label": self.title, "datasource": datasource(),
            "query": {"query": query, "refId": self.name}, "regex": r#"/"(.+)"/"#, "refresh": ON_LOAD,
            // In the order of the alphabet.
            "sort": 1,
        });
        if self.several {
            variable["multi"] = json!(true);
            variable["includeAll"] = json!(true);
            variable["allValue"] = json!(".*");
            variable["current"] = json!({"text": "All", "value": "$__all"});
            // In the order of the numbers in them: shard 10 comes after shard 9.
            variable["sort"] = json!(3);
        }
        variable
    }
}

/// Shows `missing` unless the selector has a recent sample.
pub(super) fn banner(selector: &str, missing: &str) -> Panel {
    stat(
        "Data",
        Unit::Count,
        "Whether Prometheus has a sample of what is chosen above, from the last minute of the time range. The manual's page Telemetry has the set-up.",
        &format!("group(timestamp({selector}) IS_RECENT) or vector(0)"),
        super::PLAIN,
    )
    .word(1, "Up to date", "green")
    .word(0, missing, "red")
    .text_size(16)
    .sized(24, 2)
}
