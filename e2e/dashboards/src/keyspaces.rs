//! The keyspaces of one cluster, and so its tenants: which one asks for much, and which one is at a limit.

use super::dashboard::{Dashboard, Row, golden_signals, open};
use super::forecast::{extrapolation, forecast};
use super::panel::{Look, Panel, Rank, TENANT, Unit, graph, table};
use super::subject::{CLUSTER, NAMESPACE, Variable, banner};
use super::{MARKS, NO_AVAILABILITY};

const KEYSPACE: Variable = Variable {
    name: "keyspace",
    title: "Keyspace",
    label: "keyspace",
    series: "last_over_time(althing_writes_refused{CLUSTER}[$__range]) or last_over_time(althing_keyspace_backup_timestamp_seconds{DECLARED}[$__range])",
    several: true,
};

const QUOTA_USED: &str = "max by (keyspace) (althing_keyspace_quota_used_ratio{KEYSPACES})";
const AVAILABLE: &str = r#"min by (keyspace) (althing_keyspace_available{DECLARED,keyspace=~"$keyspace"})"#;
const LATENCY: &str = "histogram_quantile(0.99, sum by (keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{KEYSPACES}[RATE])))";
const TRAFFIC: &str = "sum by (keyspace) (rate(althing_keyspace_requests_total{KEYSPACES}[RATE]))";
const FAILED: &str = "sum by (keyspace) (rate(althing_keyspace_failed_total{KEYSPACES}[RATE]))";
const REFUSED: &str = "sum by (keyspace) (rate(althing_keyspace_refused_total{KEYSPACES}[RATE]))";

fn highest(title: &str, unit: Unit, description: &str, query: &str) -> Panel {
    graph(title, unit, description, &[(query, TENANT)]).top(Rank::HighestPeak)
}

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "keyspaces",
        title: "Althing / Keyspaces",
        description: "The keyspaces of a cluster. Each may belong to another tenant.",
        variables: &[NAMESPACE, CLUSTER, KEYSPACE],
        marks: &MARKS,
        banner: banner(
            "althing_writes_refused{KEYSPACES}",
            "No data: no member reports the chosen keyspaces",
        ),
        rows: vec![signals(), list(), usage()],
    }
}

fn signals() -> Row {
    let signals = [
        highest(
            "Latency",
            Unit::Seconds,
            "Latency of reads and writes: 99th percentile, up to 16 s. The admin page lists slow requests with their keys.",
            LATENCY,
        )
        .see("cluster"),
        highest(
            "Traffic",
            Unit::RequestsPerSecond,
            "Client requests at all members, refused requests included.",
            TRAFFIC,
        ),
        highest(
            "Errors",
            Unit::RequestsPerSecond,
            "Requests that failed because the cluster was unavailable or too slow.",
            FAILED,
        )
        .runbook("AlthingKeyspaceDown"),
        highest(
            "Saturation: quota used",
            Unit::Share,
            "Share of its quota that each keyspace holds. At the dashed line it refuses puts.",
            &format!("{QUOTA_USED} > 0"),
        )
        .if_empty("No keyspace is known to use a quota")
        .limit(1.0)
        .runbook("AlthingFullSoon")
        .runbook("AlthingWritesRefused"),
    ];
    golden_signals(signals.map(Panel::lines_open_keyspace)).in_two_columns()
}

fn list() -> Row {
    open(
        "All keyspaces",
        vec![
            table(
                "Keyspaces",
                "The busiest first. Only the backups of schedules count. Retained is the size of the retained history.",
                &[("keyspace", "Keyspace")],
                &[
                    ("Available", Look::YesNo, AVAILABLE),
                    (
                        "Has space",
                        Look::YesNo,
                        "1 - max by (keyspace) (althing_writes_refused{KEYSPACES})",
                    ),
                    ("Quota used", Look::AtMost(0.85), QUOTA_USED),
                    (
                        "Requests",
                        Look::Number(Unit::RequestsPerSecond),
                        TRAFFIC,
                    ),
                    ("p99", Look::Number(Unit::Seconds), LATENCY),
                    ("Failed", Look::Number(Unit::RequestsPerSecond), FAILED),
                    ("Throttled", Look::Number(Unit::RequestsPerSecond), REFUSED),
                    (
                        "Backup age",
                        Look::BackupAge,
                        r#"time() - (max by (keyspace) (althing_keyspace_backup_timestamp_seconds{DECLARED,keyspace=~"$keyspace"}) > 0) or -group by (keyspace) (althing_keyspace_backup_timestamp_seconds{DECLARED,keyspace=~"$keyspace"})"#,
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
                        "Retained",
                        Look::Number(Unit::Bytes),
                        "max by (keyspace) (althing_keyspace_retained_bytes{KEYSPACES})",
                    ),
                ],
            )
            .opens(
                "Keyspace",
                "keyspaces",
                "${namespace:queryparam}&${cluster:queryparam}&var-keyspace=${__data.fields.Keyspace}",
            )
            .sorted("Requests", true)
            .sized(24, 6),
        ],
    )
}

fn usage() -> Row {
    let graphs = [
        graph(
            "Availability",
            Unit::Share,
            "Whether all shards of a keyspace have a quorum and a leader, as the operator sees it.",
            &[(AVAILABLE, TENANT)],
        )
        .top(Rank::LowestAverage)
        .if_empty(NO_AVAILABILITY)
        .runbook("AlthingKeyspaceDown"),
        forecast(
            "Quota",
            "min by (keyspace) (althing_keyspace_full_in_seconds{KEYSPACES})",
            TENANT,
        ),
        extrapolation("Quota", &format!("{QUOTA_USED} > 0"), TENANT),
        highest(
            "Throttled",
            Unit::RequestsPerSecond,
            "Requests that were refused because the keyspace was at a limit.",
            REFUSED,
        )
        .runbook("AlthingKeyspaceLimited")
        .sized(12, 8),
        highest(
            "Bytes",
            Unit::BytesPerSecond,
            "Bytes of requests and of their responses.",
            "sum by (keyspace) (rate(althing_keyspace_bytes_total{KEYSPACES}[RATE]))",
        )
        .sized(12, 8),
        highest(
            "Watches",
            Unit::Count,
            "Watches at all members together.",
            "sum by (keyspace) (althing_keyspace_watches{KEYSPACES})",
        )
        .sized(12, 8),
        highest(
            "Leases",
            Unit::Count,
            "Leases that have neither expired nor been revoked.",
            "max by (keyspace) (althing_keyspace_leases{KEYSPACES})",
        )
        .sized(12, 8),
        highest(
            "Backups overdue",
            Unit::Seconds,
            "How much older a declared tenant's last saved state is than its schedule allows. With a continuous backup, a minute is normal, and 20 while the whole cluster is idle.",
            r#"time() - max by (keyspace) (althing_keyspace_backup_due_timestamp_seconds{DECLARED,keyspace=~"$keyspace"}) > 0"#,
        )
        .if_empty("No backup is overdue")
        .runbook("AlthingBackupOverdue")
        .sized(12, 8),
        highest(
            "Lag of standbys",
            Unit::Seconds,
            "The age of the state that a standby has loaded. A forced promotion first loads what the location has beyond it.",
            r#"time() - max by (keyspace) (althing_keyspace_standby_timestamp_seconds{DECLARED,keyspace=~"$keyspace"} > 0)"#,
        )
        .if_empty("No tenant follows another site")
        .runbook("AlthingStandbyBehind")
        .sized(12, 8),
    ];
    open("Usage", graphs.map(Panel::lines_open_keyspace).into())
}
