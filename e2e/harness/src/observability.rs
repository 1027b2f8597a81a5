//! Checks the chart's dashboards and alerts against the exported metrics: every panel must have data, and every alert
//! must be able to fire.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde_json::Value;

use crate::chart::{Alert, Dashboard, Panel, Target};
use crate::command::wait_until;
use crate::error::{Error, Result};
use crate::prometheus::Prometheus;
use crate::promql::{metric, selectors};

/// The type of a metric, which determines the names of its series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One series with the metric's name.
    Gauge,
    /// One series with the suffix `_total`.
    Counter,
    /// Series with the suffixes `_bucket`, `_count` and `_sum`.
    Histogram,
}

/// A metric's name as registered, and its type.
pub type Metric = (&'static str, Kind);

/// The metrics that a member exports.
pub const MEMBER_METRICS: &[Metric] = &[
    ("althing_member_info", Kind::Gauge),
    ("althing_raft_leader", Kind::Gauge),
    ("althing_raft_has_leader", Kind::Gauge),
    ("althing_raft_leader_changes", Kind::Counter),
    ("althing_raft_term", Kind::Gauge),
    ("althing_raft_commit_index", Kind::Gauge),
    ("althing_raft_applied_index", Kind::Gauge),
    ("althing_raft_voters", Kind::Gauge),
    ("althing_raft_learners", Kind::Gauge),
    ("althing_raft_peer_lag", Kind::Gauge),
    ("althing_reads_local", Kind::Gauge),
    ("althing_reads_held", Kind::Gauge),
    ("althing_reads_bounced", Kind::Gauge),
    ("althing_reads_by_index", Kind::Gauge),
    ("althing_read_lease", Kind::Gauge),
    ("althing_roster_epoch", Kind::Gauge),
    ("althing_roster_responders", Kind::Gauge),
    ("althing_proposals", Kind::Counter),
    ("althing_proposals_pending", Kind::Gauge),
    ("althing_grpc_requests", Kind::Counter),
    ("althing_grpc_streams_ended", Kind::Counter),
    ("althing_grpc_request_duration_seconds", Kind::Histogram),
    ("althing_wal_fsync_duration_seconds", Kind::Histogram),
    ("althing_commit_duration_seconds", Kind::Histogram),
    ("althing_apply_duration_seconds", Kind::Histogram),
    ("althing_apply_lag", Kind::Gauge),
    ("althing_wal_bytes", Kind::Gauge),
    ("althing_wal_wait_seconds", Kind::Gauge),
    ("althing_store_bytes", Kind::Gauge),
    ("althing_store_corrupt", Kind::Gauge),
    ("althing_store_damage_timestamp_seconds", Kind::Gauge),
    ("althing_store_scrubs", Kind::Counter),
    ("althing_replica_comparisons", Kind::Counter),
    ("althing_store_bytes_in_use", Kind::Gauge),
    ("althing_volume_free_bytes", Kind::Gauge),
    ("althing_volume_size_bytes", Kind::Gauge),
    ("althing_volume_full_in_seconds", Kind::Gauge),
    ("althing_store_keys", Kind::Gauge),
    ("althing_store_revision", Kind::Gauge),
    ("althing_writes_refused", Kind::Gauge),
    ("althing_keyspace_full_in_seconds", Kind::Gauge),
    ("althing_keyspace_quota_used_ratio", Kind::Gauge),
    ("althing_keyspace_requests", Kind::Counter),
    ("althing_keyspace_request_duration_seconds", Kind::Histogram),
    ("althing_keyspace_failed", Kind::Counter),
    ("althing_keyspace_refused", Kind::Counter),
    ("althing_keyspace_bytes", Kind::Counter),
    ("althing_keyspace_watches", Kind::Gauge),
    ("althing_keyspace_leases", Kind::Gauge),
    ("althing_keyspace_retained_bytes", Kind::Gauge),
    ("althing_peer_sent_bytes", Kind::Counter),
    ("althing_peer_sent_messages", Kind::Counter),
    ("althing_peer_received_bytes", Kind::Counter),
    ("althing_peer_failures", Kind::Counter),
    ("althing_peer_connected", Kind::Gauge),
    ("althing_peer_round_trip_seconds", Kind::Histogram),
    ("althing_peer_distrusted", Kind::Counter),
    ("althing_groups", Kind::Gauge),
    ("althing_groups_led", Kind::Gauge),
    ("althing_groups_leaderless", Kind::Gauge),
    ("althing_groups_hibernating", Kind::Gauge),
    ("althing_shard_bytes", Kind::Gauge),
    ("althing_shard_keys", Kind::Gauge),
    ("althing_operations", Kind::Gauge),
    ("althing_operations_ended", Kind::Counter),
    ("althing_calls", Kind::Counter),
    ("althing_calls_answered", Kind::Counter),
    ("althing_call_duration_seconds", Kind::Histogram),
    ("althing_client_connections", Kind::Gauge),
    ("althing_client_connections_max", Kind::Gauge),
    ("althing_client_requests_max", Kind::Gauge),
    ("althing_client_received_bytes", Kind::Counter),
    ("althing_client_sent_bytes", Kind::Counter),
    ("althing_memory_bytes", Kind::Gauge),
    ("althing_memory_limit_bytes", Kind::Gauge),
    ("althing_memory_budget_used_ratio", Kind::Gauge),
    ("althing_memory_refusals", Kind::Counter),
    ("process_resident_memory_bytes", Kind::Gauge),
    ("process_open_fds", Kind::Gauge),
    ("process_max_fds", Kind::Gauge),
    ("process_cpu_seconds", Kind::Counter),
    ("up", Kind::Gauge),
    ("althing_shards_suspended", Kind::Gauge),
    ("althing_stepped_back", Kind::Gauge),
];

/// The metrics that the operator exports.
pub const OPERATOR_METRICS: &[Metric] = &[
    ("althing_operator_reconcile", Kind::Counter),
    ("althing_operator_reconcile_duration_seconds", Kind::Histogram),
    ("althing_operator_leader", Kind::Gauge),
    ("althing_cluster_condition", Kind::Gauge),
    ("althing_cluster_members_declared", Kind::Gauge),
    ("althing_cluster_members_spare", Kind::Gauge),
    ("althing_layout_condition", Kind::Gauge),
    ("althing_keyspace_available", Kind::Gauge),
    ("althing_keyspace_backup_timestamp_seconds", Kind::Gauge),
    ("althing_keyspace_backup_due_timestamp_seconds", Kind::Gauge),
    ("althing_keyspace_standby_timestamp_seconds", Kind::Gauge),
    ("althing_cluster_paused", Kind::Gauge),
    ("althing_operator_steps", Kind::Counter),
    ("althing_operator_steps_refused", Kind::Counter),
    ("althing_backup_failing", Kind::Gauge),
    ("althing_backup_newest_timestamp_seconds", Kind::Gauge),
    ("althing_migration_copied_bytes", Kind::Gauge),
    ("althing_migration_lag_revisions", Kind::Gauge),
    ("althing_pool_tenants", Kind::Gauge),
    ("althing_pool_vacancies", Kind::Gauge),
    ("althing_pool_tenants_to_move", Kind::Gauge),
    ("althing_pool_moves_blocked", Kind::Gauge),
    ("althing_claim_unbound", Kind::Gauge),
];

/// The names of a metric's series.
pub fn series(metric: Metric) -> Vec<String> {
    let (name, kind) = metric;
    match kind {
        Kind::Gauge => vec![name.to_owned()],
        Kind::Counter => vec![format!("{name}_total")],
        Kind::Histogram => ["bucket", "count", "sum"]
            .map(|suffix| format!("{name}_{suffix}"))
            .to_vec(),
    }
}

/// The names of all series that members and operator export.
pub fn all_series() -> BTreeSet<String> {
    MEMBER_METRICS
        .iter()
        .chain(OPERATOR_METRICS)
        .copied()
        .flat_map(series)
        .collect()
}

/// Values of a dashboard's variables.
#[derive(Debug, Clone)]
pub struct Scope<'a> {
    /// Value of `$namespace`.
    pub namespace: &'a str,
    /// Value of `$cluster`.
    pub cluster: &'a str,
    /// Value of `$__rate_interval`: at least four scrape intervals.
    pub rate_interval: &'a str,
}

impl Scope<'_> {
    /// Names and values of all variables.
    pub fn variables(&self) -> [(&str, &str); 7] {
        [
            ("__rate_interval", self.rate_interval),
            // The time between two points of a mark.
            ("__interval", "15s"),
            ("namespace", self.namespace),
            ("cluster", self.cluster),
            // These variables allow several values; the default is all.
            ("pod", ".*"),
            ("shard", ".*"),
            ("keyspace", ".*"),
        ]
    }

    /// Replaces the variables of a query by their values.
    ///
    /// # Errors
    /// The query uses a variable that is unknown here.
    pub fn fill(&self, expr: &str) -> Result<String> {
        let variables = self.variables().into_iter().chain([("__range", "1h")]);
        let filled = variables.fold(expr.to_owned(), |text, (name, value)| {
            text.replace(&format!("${{{name}}}"), value)
                .replace(&format!("${name}"), value)
        });
        if filled.contains('$') {
            return Err(Error::refused(
                format!("`{expr}` uses a variable without a value"),
                "add it to `Scope`",
            ));
        }
        Ok(filled)
    }
}

/// The number of samples that each query of each panel returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PanelTable(Vec<(String, usize)>);

impl fmt::Display for PanelTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (panel, samples) in &self.0 {
            writeln!(f, "{panel:<32} {samples:>4}")?;
        }
        Ok(())
    }
}

/// Parts of selectors whose series exist only after something has gone wrong.
const ONLY_IN_TROUBLE: [&str; 5] = [
    "ALERTS{",
    "althing:silent",
    "code=~",
    r#"outcome!="ok""#,
    r#"outcome!="applied""#,
];

/// Filters by which a query leaves out what is unknown, such as a forecast.
const ONLY_IF_KNOWN: [&str; 2] = [" > 0", " < Inf"];

/// Whether a graph says why this query has no line.
fn explains_absence(panel: &Panel<'_>, expr: &str) -> bool {
    panel.json["type"] == "timeseries"
        && panel.json["fieldConfig"]["defaults"]["noValue"].is_string()
        && ONLY_IF_KNOWN.iter().any(|filter| expr.contains(filter))
}

/// Whether a query or a name is about migrations while none copies, or about pools or unbound claims while there are none.
fn lacks_subject(prometheus: &Prometheus, expr: &str) -> bool {
    let subjects = [
        ("althing_migration_", "althing_migration_lag_revisions"),
        ("althing_pool_", "althing_pool_tenants"),
        ("althing_claim_", "althing_claim_unbound"),
    ];
    subjects
        .iter()
        .any(|(prefix, sign)| expr.contains(prefix) && prometheus.query(sign).is_ok_and(|samples| samples.is_empty()))
}

/// Only a Prometheus that scrapes has `up`, only a tenant whose cluster has a schedule is due for a backup, and few are standbys.
fn is_expected(prometheus: &Prometheus, name: &str) -> bool {
    (name != "up" || !prometheus.targets().is_ok_and(|targets| targets.is_empty()))
        && !lacks_subject(prometheus, name)
        && name != "althing_keyspace_backup_due_timestamp_seconds"
        && name != "althing_keyspace_standby_timestamp_seconds"
}

/// Whether Prometheus has series for each selector of a query. An answer alone does not show that: `or vector(0)` also hides a
/// wrong label.
fn reads_what_exists(prometheus: &Prometheus, expr: &str) -> std::result::Result<(), String> {
    for selector in selectors(expr) {
        let may_lack = ONLY_IN_TROUBLE.iter().any(|part| selector.contains(part));
        let samples = prometheus.query(&selector).map_err(|error| error.to_string())?;
        if samples.is_empty() && !may_lack && is_expected(prometheus, metric(&selector)) {
            return Err(format!("reads {selector}, which is not there"));
        }
    }
    Ok(())
}

/// Waits until every query of every panel returns data with the labels that its legend uses, or its panel says why not, and
/// every variable has values to choose from. All series that panels and marks read must exist.
///
/// # Errors
/// Prometheus refuses a query, or a query has no data when the time is up. The error names the panel.
pub fn check_panels(
    prometheus: &Prometheus,
    dashboard: &Dashboard,
    scope: &Scope<'_>,
    limit: Duration,
) -> Result<PanelTable> {
    let marks = dashboard.marks().into_iter().map(|query| scope.fill(query));
    let marks: Vec<String> = marks.collect::<Result<_>>()?;
    // They have no data while nothing happens, but Prometheus has to accept them.
    for query in &marks {
        prometheus.query(query)?;
    }
    let choices = dashboard.choices().into_iter();
    // Series without the label are counted without any label, so `unless` removes them.
    let choices = choices.map(|(series, label)| scope.fill(&format!("count by ({label}) ({series}) unless vector(0)")));
    let choices: Vec<String> = choices.collect::<Result<_>>()?;
    let panels = dashboard.panels();
    let queries: Vec<(&Panel<'_>, Target<'_>, String)> = panels
        .iter()
        .flat_map(|panel| panel.targets.iter().map(move |target| (panel, *target)))
        .map(|(panel, target)| Ok((panel, target, scope.fill(target.expr)?)))
        .collect::<Result<_>>()?;
    wait_until(&format!("every panel of {} has data", dashboard.file), limit, || {
        let mut table = Vec::new();
        for (panel, target, expr) in &queries {
            let title = panel.title;
            let samples = match prometheus.query(expr) {
                Ok(samples) => samples,
                // Waiting does not correct a wrong query.
                Err(error) => return Ok(Err(error)),
            };
            if samples.is_empty() && !explains_absence(panel, expr) && !lacks_subject(prometheus, expr) {
                return Err(format!("panel `{title}` has no data for {expr}"));
            }
            reads_what_exists(prometheus, expr).map_err(|why| format!("panel `{title}` {why}"))?;
            for label in legend_labels(target.legend) {
                if samples.iter().any(|sample| !sample.labels.contains_key(label)) {
                    return Err(format!(
                        "panel `{title}` names {{{{{label}}}}}, which {expr} does not give"
                    ));
                }
            }
            table.push((title.to_owned(), samples.len()));
        }
        for query in &marks {
            reads_what_exists(prometheus, query).map_err(|why| format!("a mark {why}"))?;
        }
        for query in &choices {
            if prometheus.query(query).map_err(|error| error.to_string())?.is_empty() {
                return Err(format!("a variable has no values: {query}"));
            }
        }
        Ok(Ok(PanelTable(table)))
    })?
}

/// Waits until Prometheus has evaluated every alert without an error, and every series that an alert reads exists. (An
/// alert on a series that does not exist is evaluated without an error, but never fires.)
///
/// # Errors
/// The time is up. The error says what is missing.
pub fn check_alerts(prometheus: &Prometheus, alerts: &[Alert], limit: Duration) -> Result<()> {
    wait_until("every alert is evaluated on data that is there", limit, || {
        let rules = prometheus.rules().map_err(|error| error.to_string())?;
        for alert in alerts {
            match rules.iter().find(|(name, _, _)| *name == alert.name) {
                Some((_, health, _)) if health == "ok" => {}
                Some((_, health, error)) => return Err(format!("{} is {health}: {error}", alert.name)),
                None => return Err(format!("{} is not loaded", alert.name)),
            }
            prometheus.query(&alert.expr).map_err(|error| error.to_string())?;
            reads_what_exists(prometheus, &alert.expr).map_err(|why| format!("{} {why}", alert.name))?;
        }
        Ok(())
    })
}

/// Waits until Prometheus has seen every series that members and operator should export.
///
/// # Errors
/// The time is up. The error names the missing series.
pub fn check_metrics(prometheus: &Prometheus, limit: Duration) -> Result<()> {
    wait_until("members and operator export what they should", limit, || {
        let seen: BTreeSet<String> = prometheus
            .metric_names()
            .map_err(|error| error.to_string())?
            .into_iter()
            .collect();
        let missing: Vec<String> = all_series()
            .difference(&seen)
            .filter(|name| is_expected(prometheus, name))
            .cloned()
            .collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(format!("missing: {}", missing.join(" ")))
        }
    })
}

/// The rules with `patience` as the `for` of each alert, written as Prometheus writes durations. Some alerts need days
/// to fire, which a test cannot wait for.
#[must_use]
pub fn impatient(rules: &Value, patience: &str) -> Value {
    let mut rules = rules.clone();
    let groups = rules["groups"].as_array_mut().into_iter().flatten();
    for rule in groups.flat_map(|group| group["rules"].as_array_mut().into_iter().flatten()) {
        if rule.get("for").is_some() {
            rule["for"] = Value::from(patience);
        }
    }
    rules
}

/// Waits until the alert fires with these labels.
///
/// # Errors
/// It does not fire in time. The error lists the pending and firing alerts.
pub fn wait_for_alert(prometheus: &Prometheus, name: &str, labels: &[(&str, &str)], limit: Duration) -> Result<()> {
    wait_until(&format!("{name} fires for {labels:?}"), limit, || {
        match is_firing(prometheus, name, labels)? {
            true => Ok(()),
            false => Err(format!("{:?}", prometheus.alerts().map_err(|error| error.to_string())?)),
        }
    })
}

/// Checks that the alert keeps firing until `done` returns true. Call it after [`wait_for_alert`].
///
/// # Errors
/// The alert stopped before, or `done` did not return true in time.
pub fn fires_until(
    prometheus: &Prometheus,
    name: &str,
    labels: &[(&str, &str)],
    limit: Duration,
    mut done: impl FnMut() -> bool,
) -> Result<()> {
    wait_until(&format!("{name} fires all the time"), limit, || {
        match is_firing(prometheus, name, labels) {
            Ok(true) if done() => Ok(Ok(())),
            Ok(true) => Err("it does, and the end is still to come".to_owned()),
            Ok(false) => Ok(Err(Error::refused(
                format!("{name} for {labels:?} stopped firing too early"),
                "look at its expression",
            ))),
            Err(error) => Ok(Err(Error::refused(error, "look at Prometheus' log"))),
        }
    })?
}

/// Waits until the alert no longer fires with these labels.
///
/// # Errors
/// It does not stop in time.
pub fn wait_for_resolved(prometheus: &Prometheus, name: &str, labels: &[(&str, &str)], limit: Duration) -> Result<()> {
    wait_until(
        &format!("{name} no longer fires for {labels:?}"),
        limit,
        || match is_firing(prometheus, name, labels)? {
            true => Err("it fires".to_owned()),
            false => Ok(()),
        },
    )
}

fn is_firing(prometheus: &Prometheus, name: &str, labels: &[(&str, &str)]) -> std::result::Result<bool, String> {
    let has = |found: &BTreeMap<String, String>| {
        labels
            .iter()
            .all(|(label, value)| found.get(*label).is_some_and(|found| found == value))
    };
    let alerts = prometheus.alerts().map_err(|error| error.to_string())?;
    Ok(alerts
        .iter()
        .any(|alert| alert.name == name && alert.firing && has(&alert.labels)))
}

/// The labels that a legend names as `{{label}}`.
pub fn legend_labels(legend: &str) -> Vec<&str> {
    legend
        .split("{{")
        .skip(1)
        .filter_map(|rest| rest.split("}}").next())
        .map(str::trim)
        .collect()
}
