//! The chart's dashboards for Grafana. Each has a module with its panels in a table, one after the other as people see
//! them; `cargo xtask manifests` writes the JSON.
//!
//! Every dashboard says whether its `subject` has data, and then has the four golden signals. Only what is needed first is open,
//! because each open panel asks Prometheus again and again. Queries have `words` for what they all need.

mod cluster;
mod dashboard;
mod forecast;
mod keyspaces;
mod members;
mod operator;
mod overview;
mod panel;
mod shards;
mod subject;
mod words;

use std::collections::BTreeMap;

use dashboard::{Dashboard, Mark};
use panel::{Levels, Panel, Unit, stat};

/// The folder of the dashboards, in the checkout. It has generated files only.
pub const FOLDER: &str = "charts/althing/dashboards";

/// All dashboards by their paths in the checkout.
pub fn files() -> BTreeMap<String, String> {
    let all = [
        overview::dashboard(),
        cluster::dashboard(),
        shards::dashboard(),
        members::dashboard(),
        keyspaces::dashboard(),
        operator::dashboard(),
    ];
    let file = |dashboard: &Dashboard| {
        let path = format!("{FOLDER}/{}.json", dashboard.name);
        (path, format!("{:#}\n", dashboard.json()))
    };
    all.iter().map(file).collect()
}

/// What happens to a cluster, for the panels about its members.
const MARKS: [Mark; 5] = [
    Mark {
        name: "New leader",
        colour: "blue",
        // One mark for all shards: a restart may change hundreds of leaders.
        query: "count(max by (shard) (althing_raft_term{CLUSTER}) > max by (shard) (althing_raft_term{CLUSTER} BEFORE))",
        text: "The terms on the dashboard of shards say where",
    },
    Mark {
        name: "Split, merge or move",
        colour: "yellow",
        query: r#"sum by (kind) (althing_operations_ended_total{CLUSTER,kind=~"split|merge|move"} > althing_operations_ended_total{CLUSTER} BEFORE)"#,
        text: "{{kind}}",
    },
    Mark {
        name: "Restart",
        colour: "red",
        // A new pod has another address, and so other series, in which `resets` would find nothing.
        query: "max by (pod) (process_cpu_seconds_total{CLUSTER} unless process_cpu_seconds_total{CLUSTER} >= process_cpu_seconds_total{CLUSTER} BEFORE)",
        text: "{{pod}} has started, or responds again",
    },
    Mark {
        name: "Rollout or repair",
        colour: "purple",
        query: "sum by (name) (althing_operator_steps_total{DECLARED,CHANGES} > althing_operator_steps_total{DECLARED} BEFORE)",
        text: "kubectl get events says why",
    },
    Mark {
        name: "Backup",
        colour: "green",
        query: "sum by (schedule, work) (althing_backup_newest_timestamp_seconds{DECLARED} > althing_backup_newest_timestamp_seconds{DECLARED} BEFORE)",
        text: "{{schedule}} {{work}}",
    },
];

/// No member reports a shard whose replicas are all gone, but the operator reports its keyspace.
fn leaderless_shards() -> Panel {
    const REPORTED: &str = "sum(max by (shard) (althing_raft_has_leader{CLUSTER}) == bool 0)";
    stat(
        "Leaderless shards",
        Unit::Count,
        "Shards for which no member knows a leader. They accept no writes. If no member reports one, each unavailable keyspace counts as one.",
        &format!(
            "{REPORTED} > 0 or count(min by (keyspace) (althing_keyspace_available{{DECLARED}}) == 0) or {REPORTED}"
        ),
        NONE_IS_NEEDED,
    )
}

/// `alerts` and `subject` are selectors. No alert is good news only if the rules have the subject's series to judge.
fn alerts(description: &str, alerts: &str, subject: &str) -> Panel {
    let query = format!(
        "count({alerts}) or 0 * count(althing:rules_loaded) * count({subject}) or -group(althing:rules_loaded)"
    );
    stat("Alerts", Unit::Count, description, &query, NONE_IS_BETTER)
        .if_unknown("no rules")
        .word(-1, "unknown", "orange")
}

/// The series of requests begin with the first one.
const NO_REQUESTS: &str = "No request is known";
const NO_AVAILABILITY: &str = "No operator reports it";

/// Neither good nor bad.
const PLAIN: Levels = &[("blue", None)];
/// One is a reason to look.
const NONE_IS_BETTER: Levels = &[("green", None), ("orange", Some(1.0))];
/// One is a reason to get up.
const NONE_IS_NEEDED: Levels = &[("green", None), ("red", Some(1.0))];
/// None is a reason to get up.
const ONE_IS_NEEDED: Levels = &[("red", None), ("green", Some(1.0))];
