//! All clusters: where to begin.

use super::dashboard::{Dashboard, Row, golden_signals, open};
use super::panel::{Look, Rank, Unit, graph, stat, table};
use super::subject::{NAMESPACES, banner};
use super::{NO_REQUESTS, NONE_IS_BETTER, NONE_IS_NEEDED, ONE_IS_NEEDED, PLAIN};

const CLUSTER_OF_LINE: &str = "var-namespace=${__field.labels.namespace}&var-cluster=${__field.labels.althing_cluster}";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "overview",
        title: "Althing / All clusters",
        description: "One line for each RaftCluster. Start here.",
        variables: &[NAMESPACES],
        marks: &[],
        banner: banner(
            "althing_cluster_members_declared{ANY}",
            "No data: no operator reports a cluster in the chosen namespaces",
        ),
        rows: vec![signals(), clusters(), pools(), tenants()],
    }
}

fn signals() -> Row {
    let signals = [
        graph(
            "Latency",
            Unit::Seconds,
            "Latency of reads and writes of keys: 99th percentile.",
            &[(
                "histogram_quantile(0.99, sum by (namespace, althing_cluster, le) (rate(althing_grpc_request_duration_seconds_bucket{ANY,REQUESTS}[RATE])))",
                "{{namespace}}/{{althing_cluster}}",
            )],
        )
        .if_empty(NO_REQUESTS),
        graph(
            "Traffic",
            Unit::RequestsPerSecond,
            "Requests of clients.",
            &[(
                "sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{ANY}[RATE]))",
                "{{namespace}}/{{althing_cluster}}",
            )],
        )
        .if_empty(NO_REQUESTS),
        graph(
            "Errors",
            Unit::RequestsPerSecond,
            "Requests that failed because of the cluster: it was not available, too slow, or full. Refusals at a limit count too. Wrong requests do not count.",
            &[(
                "sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{ANY,FAULTS}[RATE])) or sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{ANY}[RATE])) * 0",
                "{{namespace}}/{{althing_cluster}}",
            )],
        )
        .if_empty(NO_REQUESTS),
        graph(
            "Saturation: disk of the log",
            Unit::Share,
            "Share of the time in which the write-ahead log is being synced, at the busiest member. Near 100 %, clients wait for the disk.",
            &[(
                "max by (namespace, althing_cluster) (rate(althing_wal_fsync_duration_seconds_sum{ANY}[RATE]))",
                "{{namespace}}/{{althing_cluster}}",
            )],
        )
        .reaches(1.0),
    ];
    golden_signals(signals.map(|signal| signal.top(Rank::HighestPeak).lines_open("cluster", CLUSTER_OF_LINE)))
}

fn clusters() -> Row {
    open(
        "Clusters",
        vec![
            stat(
                "Clusters",
                Unit::Count,
                "RaftClusters that the operator manages.",
                "count(max by (namespace, name) (althing_cluster_members_declared{ANY})) or 0 * (max(althing_operator_leader) == 1)",
                PLAIN,
            ),
            stat(
                "Not as declared",
                Unit::Count,
                "Clusters whose condition Ready is not True.",
                r#"sum(max by (namespace, name) (althing_cluster_condition{ANY,type="Ready",status!="True"}) == bool 1)"#,
                NONE_IS_BETTER,
            )
            .runbook("AlthingClusterNotReady")
            .see("operator"),
            stat(
                "Without quorum",
                Unit::Count,
                "Clusters whose condition QuorumHealthy is False, or that the operator cannot observe.",
                r#"sum(max by (namespace, name) (althing_cluster_condition{ANY,type="QuorumHealthy",status="False"} or althing_cluster_condition{ANY,type="Available",status="Unknown"}) == bool 1)"#,
                NONE_IS_NEEDED,
            )
            .runbook("AlthingNoLeader"),
            stat(
                "Out of space",
                Unit::Count,
                "Clusters with a keyspace that refuses puts for lack of space.",
                "sum(max by (namespace, althing_cluster) (althing_writes_refused{ANY}) == bool 1)",
                NONE_IS_NEEDED,
            )
            .runbook("AlthingWritesRefused"),
            stat(
                "Operators with a leader",
                Unit::Count,
                "Operator installations that have a leader.",
                "sum(max by (namespace, service) (althing_operator_leader))",
                ONE_IS_NEEDED,
            )
            .runbook("AlthingOperatorNotLeading")
            .see("operator"),
            super::alerts(
                "Alerts that fire for clusters and operators, if this Prometheus has the chart's rules.",
                r#"ALERTS{alertname=~"Althing.+",alertstate="firing"}"#,
                "althing_operator_leader",
            ),
            table(
                "All clusters",
                "One line for each RaftCluster. Its name links to its dashboard. During an upgrade, a cluster has one line for each version.",
                &[("namespace", "Namespace"), ("althing_cluster", "Cluster")],
                &[
                    (
                        "Ready",
                        Look::YesNo,
                        r#"max by (namespace, althing_cluster) (label_join(althing_cluster_condition{ANY,type="Ready",status="True"}, "althing_cluster", "", "name")) - max by (namespace, althing_cluster) (label_join(althing_cluster_condition{ANY,type="Ready",status="Unknown"}, "althing_cluster", "", "name"))"#,
                    ),
                    (
                        "Quorum",
                        Look::YesNo,
                        r#"max by (namespace, althing_cluster) (label_join(althing_cluster_condition{ANY,type="QuorumHealthy",status="True"}, "althing_cluster", "", "name")) - max by (namespace, althing_cluster) (label_join(althing_cluster_condition{ANY,type="QuorumHealthy",status="Unknown"}, "althing_cluster", "", "name"))"#,
                    ),
                    (
                        "Up",
                        Look::Number(Unit::Count),
                        r#"count by (namespace, althing_cluster) (group by (namespace, althing_cluster, pod) (up{job="althing",ANY} == 1 or timestamp(althing_member_info{ANY}) IS_RECENT)) or 0 * max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared{ANY}, "althing_cluster", "", "name"))"#,
                    ),
                    (
                        "Declared",
                        Look::Number(Unit::Count),
                        r#"max by (namespace, althing_cluster) (label_join(althing_cluster_members_declared{ANY}, "althing_cluster", "", "name"))"#,
                    ),
                    (
                        "Leader",
                        Look::Label("pod"),
                        r#"max by (namespace, althing_cluster, pod) (althing_raft_leader{ANY,shard="1"} == 1) or on (namespace, althing_cluster) max by (namespace, althing_cluster, pod) (althing_raft_leader{ANY,shard="0"} == 1)"#,
                    ),
                    (
                        "Volume free",
                        Look::AtLeast(0.15),
                        "min by (namespace, althing_cluster) (althing_volume_free_bytes{ANY} / althing_volume_size_bytes{ANY})",
                    ),
                    (
                        "Requests",
                        Look::Number(Unit::RequestsPerSecond),
                        "sum by (namespace, althing_cluster) (rate(althing_grpc_requests_total{ANY}[RATE]))",
                    ),
                    (
                        "Version",
                        Look::Label("version"),
                        "max by (namespace, althing_cluster, version) (althing_member_info{ANY})",
                    ),
                ],
            )
            .opens(
                "Cluster",
                "cluster",
                "var-namespace=${__data.fields.Namespace}&var-cluster=${__data.fields.Cluster}",
            )
            .sorted("Ready", false)
            .sized(24, 7),
        ],
    )
}

fn pools() -> Row {
    const NONE: &str = "No RaftClusterPool in these namespaces";
    const POOL: &str = "{{namespace}}/{{pool}}";
    let panels = [
        graph(
            "Tenants of pools",
            Unit::Count,
            "Layouts in the clusters of each RaftClusterPool.",
            &[("max by (namespace, pool) (althing_pool_tenants{ANY})", POOL)],
        )
        .if_empty(NONE),
        graph(
            "Vacancies",
            Unit::Count,
            "Further claims of the default quota that fit, with the clusters that the pool may add.",
            &[("max by (namespace, pool) (althing_pool_vacancies{ANY})", POOL)],
        )
        .runbook("AlthingPoolFull")
        .if_empty(NONE),
        graph(
            "Tenants to move",
            Unit::Count,
            "What drains and pins have yet to move. Blocked ones need a person.",
            &[
                ("max by (namespace, pool) (althing_pool_tenants_to_move{ANY})", POOL),
                (
                    "max by (namespace, pool) (althing_pool_moves_blocked{ANY})",
                    "{{namespace}}/{{pool}}: blocked",
                ),
            ],
        )
        .if_empty(NONE),
        graph(
            "Unbound claims",
            Unit::Count,
            "KeyspaceClaims without a tenant, in all namespaces.",
            &[("sum(max by (namespace, claim) (althing_claim_unbound))", "claims")],
        )
        .runbook("AlthingClaimUnbound")
        .if_empty("No claim is known to be unbound"),
    ];
    open("Pools", panels.map(|panel| panel.steps().sized(6, 7)).into())
}

fn tenants() -> Row {
    let worst = |title: &str, unit: Unit, description: &str, query: &str| {
        graph(
            title,
            unit,
            description,
            &[(query, "{{keyspace}} ({{namespace}}/{{althing_cluster}})")],
        )
        .lines_open(
            "keyspaces",
            &format!("{CLUSTER_OF_LINE}&var-keyspace=${{__field.labels.keyspace}}"),
        )
        .sized(12, 8)
    };
    open(
        "The ten worst keyspaces of all clusters",
        vec![
            worst(
                "Availability",
                Unit::Share,
                "Share of the last hour in which all shards of a keyspace had a quorum and a leader.",
                r#"min by (namespace, althing_cluster, keyspace) (label_join(avg_over_time(althing_keyspace_available{ANY}[1h]) and althing_keyspace_available{ANY}, "althing_cluster", "", "name"))"#,
            )
            .top(Rank::LowestAverage).if_empty(super::NO_AVAILABILITY),
            worst(
                "Slowest",
                Unit::Seconds,
                "Latency of reads and writes: 99th percentile.",
                "histogram_quantile(0.99, sum by (namespace, althing_cluster, keyspace, le) (rate(althing_keyspace_request_duration_seconds_bucket{ANY}[RATE])))",
            )
            .top(Rank::HighestPeak),
            worst(
                "Failed or throttled",
                Unit::RequestsPerSecond,
                "Requests that failed because of the cluster, or were refused at a limit.",
                "sum by (namespace, althing_cluster, keyspace) (rate(althing_keyspace_failed_total{ANY}[RATE]) + rate(althing_keyspace_refused_total{ANY}[RATE]))",
            )
            .top(Rank::HighestPeak),
            worst(
                "Quota used",
                Unit::Share,
                "Share of its quota that a keyspace holds.",
                "max by (namespace, althing_cluster, keyspace) (althing_keyspace_quota_used_ratio{ANY}) > 0",
            )
            .if_empty("No keyspace is known to use a quota")
            .top(Rank::HighestPeak),
        ],
    )
}
