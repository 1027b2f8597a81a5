//! The operator: what it does, what keeps it from doing it, and the backups that it makes.

use super::dashboard::{Dashboard, Mark, Row, golden_signals, open};
use super::panel::{Look, Rank, Unit, graph, stat, table};
use super::subject::{CLUSTERS, NAMESPACES, banner};
use super::{NONE_IS_BETTER, NONE_IS_NEEDED, ONE_IS_NEEDED};

const CLUSTER_OF_LINE: &str = "var-namespace=${__field.labels.namespace}&var-cluster=${__field.labels.name}";

const MARKS: [Mark; 2] = [
    Mark {
        name: "Rollout or repair",
        colour: "purple",
        query: "sum by (name) (althing_operator_steps_total{CHOSEN,CHANGES} > althing_operator_steps_total{CHOSEN} BEFORE)",
        text: "{{name}}",
    },
    Mark {
        name: "Backup",
        colour: "green",
        query: "sum by (name, schedule, work) (althing_backup_newest_timestamp_seconds{CHOSEN} > althing_backup_newest_timestamp_seconds{CHOSEN} BEFORE)",
        text: "{{name}}: {{schedule}} {{work}}",
    },
];

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "operator",
        title: "Althing / Operator",
        description: "What the operator does for its clusters, and what blocks it. The golden signals are about the operator itself, over all clusters.",
        variables: &[NAMESPACES, CLUSTERS],
        marks: &MARKS,
        banner: banner(
            "althing_cluster_members_declared{CHOSEN}",
            "No data: no operator reports the chosen clusters",
        ),
        rows: vec![signals(), health(), steps(), backups(), migrations()],
    }
}

fn signals() -> Row {
    golden_signals([
        graph(
            "Latency of reconciliations",
            Unit::Seconds,
            "Duration of a reconciliation: 99th percentile.",
            &[(
                "histogram_quantile(0.99, sum by (kind, le) (rate(althing_operator_reconcile_duration_seconds_bucket[RATE])))",
                "{{kind}}",
            )],
        ),
        graph(
            "Traffic: reconciliations",
            Unit::PerSecond,
            "Reconciliations, by the kind of the object.",
            &[(
                "sum by (kind) (rate(althing_operator_reconcile_total[RATE]))",
                "{{kind}}",
            )],
        ),
        graph(
            "Errors",
            Unit::PerSecond,
            "Failed reconciliations. The operator retries them with backoff.",
            &[(
                r#"sum by (kind) (rate(althing_operator_reconcile_total{outcome!="ok"}[RATE])) or sum by (kind) (rate(althing_operator_reconcile_total[RATE])) * 0"#,
                "{{kind}}",
            )],
        ),
        graph(
            "Saturation: reconciliations at once",
            Unit::Count,
            "How many reconciliations run at the same time, on average.",
            &[(
                "sum by (kind) (rate(althing_operator_reconcile_duration_seconds_sum[RATE]))",
                "{{kind}}",
            )],
        ),
    ])
}

fn health() -> Row {
    open(
        "Is it well?",
        vec![
            stat(
                "Operators with a leader",
                Unit::Count,
                "Operator installations that have a leader. Without a leader, nothing is repaired or scaled.",
                "sum(max by (namespace, service) (althing_operator_leader))",
                ONE_IS_NEEDED,
            )
            .runbook("AlthingOperatorNotLeading"),
            stat(
                "Not as declared",
                Unit::Count,
                "Clusters and layouts whose condition Ready is not True.",
                r#"sum(max by (namespace, name, layout) (althing_cluster_condition{CHOSEN,type="Ready",status!="True"} or althing_layout_condition{CHOSEN,type="Ready",status!="True"}) == bool 1)"#,
                NONE_IS_BETTER,
            )
            .runbook("AlthingClusterNotReady")
            .runbook("AlthingLayoutNotReady"),
            stat(
                "Steps refused, 1 h",
                Unit::Count,
                "Steps that the API server or a member refused in the last hour.",
                "round(sum(increase(althing_operator_steps_refused_total{CHOSEN}[1h])))",
                NONE_IS_BETTER,
            )
            .runbook("AlthingStepRefused"),
            stat(
                "Backups that fail",
                Unit::Count,
                "Schedules whose backup or restore test fails.",
                "sum(max by (namespace, name, schedule) (althing_backup_failing{CHOSEN}) == bool 1)",
                NONE_IS_NEEDED,
            )
            .runbook("AlthingBackupFailing")
            .runbook("AlthingRestoreTestFailing"),
            stat(
                "Certificates that expire",
                Unit::Count,
                "Clusters with a certificate that expires soon and was not renewed, or whose certificates are unknown.",
                r#"sum(max by (namespace, name) (althing_cluster_condition{CHOSEN,type="CertificatesValid",status!="True"}) == bool 1) or 0 * count(althing_cluster_members_declared{CHOSEN})"#,
                NONE_IS_NEEDED,
            )
            .runbook("AlthingCertificatesEnd"),
            stat(
                "Paused",
                Unit::Count,
                "Clusters with `paused: true` in their spec.",
                "sum(max by (namespace, name) (althing_cluster_paused{CHOSEN}) == bool 1)",
                NONE_IS_BETTER,
            )
            .runbook("AlthingClusterPaused"),
            table(
                "Clusters",
                "What the operator has to do, and what it did in the last hour.",
                &[("namespace", "Namespace"), ("name", "Cluster")],
                &[
                    (
                        "As declared",
                        Look::YesNo,
                        r#"max by (namespace, name) (althing_cluster_condition{CHOSEN,type="Ready",status="True"}) - max by (namespace, name) (althing_cluster_condition{CHOSEN,type="Ready",status="Unknown"})"#,
                    ),
                    (
                        "Quorum",
                        Look::YesNo,
                        r#"max by (namespace, name) (althing_cluster_condition{CHOSEN,type="QuorumHealthy",status="True"}) - max by (namespace, name) (althing_cluster_condition{CHOSEN,type="QuorumHealthy",status="Unknown"})"#,
                    ),
                    (
                        "Members declared",
                        Look::Number(Unit::Count),
                        "max by (namespace, name) (althing_cluster_members_declared{CHOSEN})",
                    ),
                    (
                        "Backup age",
                        Look::BackupAge,
                        r#"time() - min by (namespace, name) (althing_backup_newest_timestamp_seconds{CHOSEN,work="Backup"} > 0) or -group by (namespace, name) (althing_backup_newest_timestamp_seconds{CHOSEN})"#,
                    ),
                    (
                        "Steps taken, 1 h",
                        Look::Number(Unit::Count),
                        "round(sum by (namespace, name) (increase(althing_operator_steps_total{CHOSEN}[1h])))",
                    ),
                    (
                        "Steps refused, 1 h",
                        Look::Number(Unit::Count),
                        "round(sum by (namespace, name) (increase(althing_operator_steps_refused_total{CHOSEN}[1h])))",
                    ),
                ],
            )
            .opens(
                "Cluster",
                "cluster",
                "var-namespace=${__data.fields.Namespace}&var-cluster=${__data.fields.Cluster}",
            )
            .sorted("As declared", false)
            .sized(24, 5),
        ],
    )
}

fn steps() -> Row {
    open(
        "What it does",
        vec![
            graph(
                "Steps taken",
                Unit::Count,
                "During a rollout, StopMember and StartMember alternate. Events of the RaftCluster give the reasons.",
                &[(
                    "round(sum by (step) (increase(althing_operator_steps_total{CHOSEN}[RATE])))",
                    "{{step}}",
                )],
            )
            .steps()
            .sized(12, 8),
            graph(
                "Steps refused",
                Unit::Count,
                "Steps that the API server or a member refused.",
                &[(
                    "round(sum by (step) (increase(althing_operator_steps_refused_total{CHOSEN}[RATE])))",
                    "{{step}}",
                )],
            )
            .steps()
            .runbook("AlthingStepRefused")
            .sized(6, 8),
            graph(
                "Replica that leads",
                Unit::Count,
                "1 for the replica that holds the leader-election lease.",
                &[(
                    "max by (namespace, pod) (althing_operator_leader)",
                    "{{namespace}}/{{pod}}",
                )],
            )
            .steps()
            .runbook("AlthingOperatorNotLeading")
            .sized(6, 8),
        ],
    )
}

fn backups() -> Row {
    open(
        "Backups",
        vec![
            graph(
                "Age of the newest backup",
                Unit::Seconds,
                "Time since the newest successful backup of each schedule began. If it exceeds the schedule's interval, a backup is missing.",
                &[(
                    r#"time() - max by (namespace, name, schedule) (althing_backup_newest_timestamp_seconds{CHOSEN,work="Backup"} > 0)"#,
                    "{{namespace}}/{{schedule}}",
                )],
            )
            .top(Rank::HighestPeak)
            .if_empty("No successful backup is known")
            .lines_open("cluster", CLUSTER_OF_LINE)
            .runbook("AlthingBackupFailing"),
            graph(
                "Age of the newest test",
                Unit::Seconds,
                "Time since the newest successful restore test began.",
                &[(
                    r#"time() - max by (namespace, name, schedule) (althing_backup_newest_timestamp_seconds{CHOSEN,work="RestoreTest"} > 0)"#,
                    "{{namespace}}/{{schedule}}",
                )],
            )
            .top(Rank::HighestPeak)
            .if_empty("No successful restore test is known")
            .lines_open("cluster", CLUSTER_OF_LINE)
            .runbook("AlthingRestoreTestFailing"),
            graph(
                "Schedules that fail",
                Unit::Count,
                "Failing schedules by kind of work. `Follow` is the continuous backup.",
                &[(
                    "sum by (work) (max by (namespace, name, schedule, work) (althing_backup_failing{CHOSEN}))",
                    "{{work}}",
                )],
            )
            .steps()
            .runbook("AlthingBackupFailing"),
        ],
    )
}

fn migrations() -> Row {
    const NONE: &str = "No KeyspaceMigration into these clusters";
    open(
        "Migrations",
        vec![
            graph(
                "Migrations by phase",
                Unit::Count,
                "In `Following`, a migration is ready to switch. In `Switching`, its tenant cannot write until the target serves.",
                &[(
                    "count by (phase) (max by (namespace, migration, phase) (althing_migration_copied_bytes{CHOSEN}))",
                    "{{phase}}",
                )],
            )
            .steps()
            .if_empty(NONE),
            graph(
                "Copied",
                Unit::Bytes,
                "Keys and later changes. It falls when a copy begins anew.",
                &[(
                    r#"max by (namespace, migration) (althing_migration_copied_bytes{CHOSEN,phase!="Complete"})"#,
                    "{{namespace}}/{{migration}}",
                )],
            )
            .top(Rank::HighestPeak)
            .if_empty(NONE),
            graph(
                "Lag",
                Unit::Count,
                "Revisions of the source that are not copied yet.",
                &[(
                    "max by (namespace, migration) (althing_migration_lag_revisions{CHOSEN})",
                    "{{namespace}}/{{migration}}",
                )],
            )
            .top(Rank::HighestPeak)
            .if_empty(NONE),
        ],
    )
}
