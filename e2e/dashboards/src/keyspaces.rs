//! The keyspaces of one cluster, and so its tenants: which one asks for much, and which one is at a limit.

use super::dashboard::{Dashboard, Row, Variable, golden_signals, open};
use super::panel::{Look, Unit, graph, table};
use super::{CLUSTER, MARKS, NAMESPACE};

const KEYSPACE: Variable = Variable {
    name: "keyspace",
    label: "Keyspace",
    query: "label_values(althing_keyspace_requests_total{CLUSTER}, keyspace)",
    several: true,
};

const QUOTA_USED: &str = "max by (keyspace) (althing_keyspace_quota_used_ratio{KEYSPACES})";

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
            "Latency of reads and writes in all keyspaces together: 99th percentile. Members do not measure it for each keyspace. The admin page lists slow requests with their keys.",
            &[(
                "histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{CLUSTER,REQUESTS}[RATE])))",
                "all keyspaces together",
            )],
        )
        .see("cluster"),
        graph(
            "Traffic",
            Unit::RequestsPerSecond,
            "Client requests of each keyspace at all members, refused requests included.",
            &[(
                "sum by (keyspace) (rate(althing_keyspace_requests_total{KEYSPACES}[RATE]))",
                "{{keyspace}}",
            )],
        ),
        graph(
            "Errors: refused at a limit",
            Unit::RequestsPerSecond,
            "Requests, watches, leases and connections that were refused because the keyspace was at a limit.",
            &[(
                "sum by (keyspace) (rate(althing_keyspace_refused_total{KEYSPACES}[RATE]))",
                "{{keyspace}}",
            )],
        )
        .runbook("AlthingKeyspaceLimited"),
        graph(
            "Saturation: quota used",
            Unit::Share,
            "Share of its quota that each keyspace holds. At the dashed line it refuses puts. A keyspace without a quota stays at zero.",
            &[(QUOTA_USED, "{{keyspace}}")],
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
                "The busiest first.",
                &[("keyspace", "Keyspace")],
                &[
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
                    (
                        "Refused",
                        Look::Number(Unit::RequestsPerSecond),
                        "sum by (keyspace) (rate(althing_keyspace_refused_total{KEYSPACES}[RATE]))",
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
                "Bytes",
                Unit::BytesPerSecond,
                "Bytes of requests and of their answers.",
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
