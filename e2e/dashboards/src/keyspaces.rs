//! The keyspaces of one cluster, and so its tenants: which one asks for much, and which one is at a limit.

use super::dashboard::{Dashboard, Row, Variable, golden_signals, open};
use super::panel::{Look, Unit, graph, table};
use super::{CLUSTER, MARKS, NAMESPACE};

const KEYSPACE: Variable = Variable {
    name: "keyspace",
    label: "Keyspace",
    query: "label_values(althing_keyspace_backup_timestamp_seconds{DECLARED}, keyspace)",
    several: true,
};

const QUOTA_USED: &str = "max by (keyspace) (althing_keyspace_quota_used_ratio{KEYSPACES})";
const AVAILABLE: &str = r#"min by (keyspace) (althing_keyspace_available{DECLARED,keyspace=~"$keyspace"})"#;
const LATENCY: &str = "histogram_quantile(0.99, sum by (keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{KEYSPACES}[RATE])))";
const FAILED: &str = "sum by (keyspace) (rate(althing_keyspace_failed_total{KEYSPACES}[RATE]))";
const REFUSED: &str = "sum by (keyspace) (rate(althing_keyspace_refused_total{KEYSPACES}[RATE]))";

/// A graph of a thousand lines shows nothing.
fn highest(query: &str) -> String {
    format!("topk(10, {query})")
}

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "keyspaces",
        title: "Althing / Keyspaces",
        description: "The keyspaces of a cluster. Each may belong to another tenant.",
        variables: &[NAMESPACE, CLUSTER, KEYSPACE],
        marks: &MARKS,
        rows: vec![signals(), list(), usage()],
    }
}

fn signals() -> Row {
    golden_signals([
        graph(
            "Latency",
            Unit::Seconds,
            "Latency of reads and writes: 99th percentile, of the ten slowest keyspaces. The admin page lists slow requests with their keys.",
            &[(&highest(LATENCY), "{{keyspace}}")],
        )
        .see("cluster"),
        graph(
            "Traffic",
            Unit::RequestsPerSecond,
            "Client requests of the ten busiest keyspaces at all members, refused requests included.",
            &[(
                &highest("sum by (keyspace) (rate(althing_keyspace_requests_total{KEYSPACES}[RATE]))"),
                "{{keyspace}}",
            )],
        ),
        graph(
            "Errors and throttling",
            Unit::RequestsPerSecond,
            "Requests that failed because the cluster was unavailable or too slow, and what was refused because the keyspace was at a limit.",
            &[(&highest(FAILED), "{{keyspace}} failed"), (&highest(REFUSED), "{{keyspace}} throttled")],
        )
        .runbook("AlthingKeyspaceDown")
        .runbook("AlthingKeyspaceLimited"),
        graph(
            "Saturation: quota used",
            Unit::Share,
            "Share of its quota that each keyspace holds. At the dashed line it refuses puts. A keyspace without a quota stays at zero.",
            &[(&highest(QUOTA_USED), "{{keyspace}}")],
        )
        .limit(1.0)
        .runbook("AlthingFullSoon")
        .runbook("AlthingWritesRefused"),
    ])
}

fn list() -> Row {
    open(
        "All keyspaces",
        vec![
            table(
                "Keyspaces",
                "The busiest first. The age of a backup is infinite if no schedule has saved the keyspace.",
                &[("keyspace", "Keyspace")],
                &[
                    ("Available", Look::YesNo, AVAILABLE),
                    (
                        "Takes puts",
                        Look::YesNo,
                        "1 - max by (keyspace) (althing_writes_refused{KEYSPACES})",
                    ),
                    ("Quota used", Look::AtMost(0.85), QUOTA_USED),
                    (
                        "Requests",
                        Look::Number(Unit::RequestsPerSecond),
                        "sum by (keyspace) (rate(althing_keyspace_requests_total{KEYSPACES}[RATE]))",
                    ),
                    ("p99", Look::Number(Unit::Seconds), LATENCY),
                    ("Failed", Look::Number(Unit::RequestsPerSecond), FAILED),
                    ("Throttled", Look::Number(Unit::RequestsPerSecond), REFUSED),
                    (
                        "Backup age",
                        Look::Number(Unit::Seconds),
                        r#"time() - (max by (keyspace) (althing_keyspace_backup_timestamp_seconds{DECLARED,keyspace=~"$keyspace"}) > 0) or max by (keyspace) (althing_keyspace_backup_timestamp_seconds{DECLARED,keyspace=~"$keyspace"}) + Inf"#,
                    ),
                    (
                        "Traffic",
                        Look::Number(Unit::BytesPerSecond),
                        "sum by (keyspace) (rate(althing_keyspace_bytes_total{KEYSPACES}[RATE]))",
                    ),
                    (
                        "Watches",
                        Look::Number(Unit::Count),
                        "sum by (keyspace) (althing_keyspace_watches{KEYSPACES})",
                    ),
                    (
                        "Leases",
                        Look::Number(Unit::Count),
                        "max by (keyspace) (althing_keyspace_leases{KEYSPACES})",
                    ),
                    (
                        "Retained history",
                        Look::Number(Unit::Bytes),
                        "max by (keyspace) (althing_keyspace_retained_bytes{KEYSPACES})",
                    ),
                ],
            )
            .sorted("Requests", true)
            .sized(24, 6),
        ],
    )
}

fn usage() -> Row {
    open(
        "Usage",
        vec![
            graph(
                "Availability",
                Unit::Share,
                "Whether all shards of a keyspace have a quorum and a leader, as the operator sees it; the ten worst.",
                &[(&format!("bottomk(10, {AVAILABLE})"), "{{keyspace}}")],
            )
            .runbook("AlthingKeyspaceDown")
            .sized(24, 5),
            graph(
                "Bytes",
                Unit::BytesPerSecond,
                "Bytes of requests and of their responses.",
                &[(
                    "sum by (keyspace) (rate(althing_keyspace_bytes_total{KEYSPACES}[RATE]))",
                    "{{keyspace}}",
                )],
            )
            .sized(6, 8),
            graph(
                "Watches",
                Unit::Count,
                "Watches at all members together.",
                &[(
                    "sum by (keyspace) (althing_keyspace_watches{KEYSPACES})",
                    "{{keyspace}}",
                )],
            )
            .sized(6, 8),
            graph(
                "Leases",
                Unit::Count,
                "Leases that have neither expired nor been revoked.",
                &[("max by (keyspace) (althing_keyspace_leases{KEYSPACES})", "{{keyspace}}")],
            )
            .sized(6, 8),
            graph(
                "Quota is full in",
                Unit::Seconds,
                "Forecast of the time until a keyspace refuses puts. There is none beyond 30 days, or while the members have too little history.",
                &[(
                    r#"min by (keyspace) (althing_keyspace_full_in_seconds{KEYSPACES}) < 2592000 or on () label_replace(vector(2592000), "keyspace", "no forecast", "", "")"#,
                    "{{keyspace}}",
                )],
            )
            .runbook("AlthingFullSoon")
            .sized(6, 8),
        ],
    )
}
