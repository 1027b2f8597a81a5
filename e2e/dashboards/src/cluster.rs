//! One cluster. Below its health, the rows follow a request from the client to the disk and back.

use super::dashboard::{Dashboard, Row, closed, golden_signals, open};
use super::forecast::{extrapolation, forecast};
use super::panel::{Look, Rank, TENANT, Unit, baseline, graph, heatmap, stat, table};
use super::subject::{CLUSTER, NAMESPACE, banner};
use super::{MARKS, NO_REQUESTS, NONE_IS_NEEDED, PLAIN};

/// The 99th percentile of the time of reads and writes.
const P99: &str = "histogram_quantile(0.99, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{CLUSTER,REQUESTS}[RATE])))";
const TRAFFIC: &str = "sum(rate(althing_grpc_requests_total{CLUSTER}[RATE]))";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "cluster",
        title: "Althing / Cluster",
        description: "One RaftCluster: whether it is healthy, and where its requests wait. The rows follow a request from the client to the disk and back.",
        variables: &[NAMESPACE, CLUSTER],
        marks: &MARKS,
        banner: banner(
            "althing_member_info{CLUSTER}",
            "No data: no member of this cluster reports",
        ),
        rows: vec![
            signals(),
            health(),
            clients(),
            consensus(),
            log(),
            state(),
            reads(),
            usual(),
        ],
    }
}

fn signals() -> Row {
    golden_signals([
        graph(
            "Latency",
            Unit::Seconds,
            "Latency of reads and writes of keys: 99th percentile and median.",
            &[
                (
                    P99,
                    "p99",
                ),
                (
                    "histogram_quantile(0.5, sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{CLUSTER,REQUESTS}[RATE])))",
                    "median",
                ),
            ],
        )
        .if_empty(NO_REQUESTS),
        graph(
            "Traffic",
            Unit::RequestsPerSecond,
            "All requests of clients, and those for keys by method. A stream, such as a watch stream, counts once.",
            &[
                (TRAFFIC, "all"),
                ("sum by (method) (rate(althing_grpc_requests_total{CLUSTER,REQUESTS}[RATE]))", "{{method}}"),
            ],
        )
        .if_empty(NO_REQUESTS),
        graph(
            "Errors",
            Unit::Share,
            "Share of the requests that failed because the cluster was not available or too slow, and of those that it refused because a keyspace or a volume was at a limit. Wrong requests do not count.",
            &[
                (
                    r#"(sum(rate(althing_grpc_requests_total{CLUSTER,FAULTS,code!="ResourceExhausted"}[RATE])) or vector(0)) / sum(rate(althing_grpc_requests_total{CLUSTER}[RATE]))"#,
                    "failed",
                ),
                (
                    r#"(sum(rate(althing_grpc_requests_total{CLUSTER,code=~"ResourceExhausted"}[RATE])) or vector(0)) / sum(rate(althing_grpc_requests_total{CLUSTER}[RATE]))"#,
                    "refused at a limit",
                ),
            ],
        )
        .runbook("AlthingRequestsFailing")
        .if_empty(NO_REQUESTS)
        .coloured("failed", "red")
        .coloured("refused at a limit", "orange")
        .see("keyspaces"),
        graph(
            "Saturation",
            Unit::Share,
            "How much of each limited resource is used, at the member that uses most of it. The disk of the log is busy while it writes. For the CPU, it is the share of the requests that the member could serve, as it forecasts itself. Without a quota or that forecast, there is no such line.",
            &[
                (
                    "max(rate(althing_wal_fsync_duration_seconds_sum{CLUSTER}[RATE]))",
                    "log disk",
                ),
                (
                    "1 - min(althing_volume_free_bytes{CLUSTER} / althing_volume_size_bytes{CLUSTER})",
                    "volume",
                ),
                ("max(althing_keyspace_quota_used_ratio{CLUSTER}) > 0", "quota"),
                (
                    "max(althing_client_connections{CLUSTER} / althing_client_connections_max{CLUSTER})",
                    "connections",
                ),
                (
                    "max(sum by (pod) (rate(althing_grpc_requests_total{CLUSTER}[RATE])) / max by (pod) (althing_client_requests_max{CLUSTER} < Inf))",
                    "CPU",
                ),
            ],
        )
        .if_empty("No member reports")
        .reaches(1.0)
        .runbook("AlthingSaturated")
        .see("members"),
    ])
}

fn health() -> Row {
    open(
        "Is it well?",
        vec![
            stat(
                "Members missing",
                Unit::Count,
                "Declared members that fail their scrape, or have sent nothing for a minute.",
                r#"max(althing_cluster_members_declared{DECLARED}) - (count(group by (pod) (up{job="althing",CLUSTER} == 1 or timestamp(althing_member_info{CLUSTER}) IS_RECENT)) or vector(0))"#,
                NONE_IS_NEEDED,
            )
            .runbook("AlthingMemberDown")
            .sized(3, 4),
            stat(
                "Voters missing",
                Unit::Count,
                "Declared members without a vote in the members' configuration; above nine members, those that are not in it.",
                "(max(althing_cluster_members_declared{DECLARED}) > 9) - max(althing_raft_voters{CLUSTER} + althing_raft_learners{CLUSTER}) or max(althing_cluster_members_declared{DECLARED}) - max(althing_raft_voters{CLUSTER})",
                NONE_IS_NEEDED,
            )
            .runbook("AlthingMembersMissing")
            .sized(3, 4),
            stat(
                "Members to spare",
                Unit::Count,
                "How many members may still fail before the weakest shard loses its quorum. Shards with one replica count only when they are down.",
                "min(althing_cluster_members_spare{DECLARED})",
                &[("red", None), ("orange", Some(0.0)), ("green", Some(1.0))],
            )
            .runbook("AlthingQuorumAtRisk")
            .sized(3, 4),
            super::leaderless_shards()
            .runbook("AlthingNoLeader")
            .see("shards")
            .sized(3, 4),
            stat(
                "Full keyspaces",
                Unit::Count,
                "Keyspaces that refuse puts: they are at their quota, or have a member whose volume or key index is full.",
                "sum(max by (keyspace) (althing_writes_refused{CLUSTER}) == bool 1)",
                NONE_IS_NEEDED,
            )
            .runbook("AlthingWritesRefused")
            .see("keyspaces")
            .sized(3, 4),
            stat(
                "New leaders, 1 h",
                Unit::Count,
                "At each change, writes pause for about an election timeout.",
                "round(max(increase(althing_raft_leader_changes_total{CLUSTER}[1h]))) and on () althing_member_info{CLUSTER}",
                &[("green", None), ("orange", Some(3.0)), ("red", Some(10.0))],
            )
            .runbook("AlthingLeaderChangesOften")
            .see("shards")
            .sized(3, 4),
            stat(
                "Age of backup",
                Unit::Seconds,
                "Time since the newest successful backup began. With several schedules, the longest of these times.",
                r#"max(time() - (althing_backup_newest_timestamp_seconds{DECLARED,work="Backup"} > 0)) or 0 * count(althing_backup_newest_timestamp_seconds{DECLARED}) - 1"#,
                PLAIN,
            )
            .word(-1, "no backup", "red")
            .runbook("AlthingBackupFailing")
            .see("operator")
            .sized(3, 4),
            super::alerts(
                "Alerts that fire for this cluster, if its Prometheus has the chart's rules.",
                r#"ALERTS{CLUSTER,alertstate="firing"}"#,
                "althing_member_info{CLUSTER}",
            )
            .sized(3, 4),
            table(
                "Members",
                "What differs between members. Two versions are normal during an upgrade.",
                &[("pod", "Member")],
                &[
                    (
                        "Shards led",
                        Look::Number(Unit::Count),
                        "sum by (pod) (althing_groups_led{CLUSTER})",
                    ),
                    (
                        "Requests",
                        Look::Number(Unit::RequestsPerSecond),
                        "sum by (pod) (rate(althing_grpc_requests_total{CLUSTER}[RATE]))",
                    ),
                    (
                        "fsync p99",
                        Look::Number(Unit::Seconds),
                        "histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{CLUSTER}[RATE])))",
                    ),
                    (
                        "Volume free",
                        Look::AtLeast(0.15),
                        "min by (pod) (althing_volume_free_bytes{CLUSTER} / althing_volume_size_bytes{CLUSTER})",
                    ),
                    (
                        "Version",
                        Look::Label("version"),
                        "max by (pod, version) (althing_member_info{CLUSTER})",
                    ),
                    (
                        "Identity",
                        Look::Label("member_id"),
                        "max by (pod, member_id) (althing_member_info{CLUSTER})",
                    ),
                ],
            )
            .opens(
                "Member",
                "members",
                "${namespace:queryparam}&${cluster:queryparam}&var-pod=${__data.fields.Member}",
            )
            .sorted("Member", false)
.sized(16, 6),
            graph(
                "Leaders per member",
                Unit::Count,
                "How many shards each member leads. The scheduler moves leaders until the numbers are about equal.",
                &[("sum by (pod) (althing_groups_led{CLUSTER})", "{{pod}}")],
            )
            .steps()
            .see("shards")
            .sized(8, 6),
        ],
    )
}

fn clients() -> Row {
    closed(
        "1. A client asks",
        vec![
            heatmap(
                "Time of a request",
                "Distribution of request durations of all methods, as the members measure them.",
                "sum by (le) (rate(althing_grpc_request_duration_seconds_bucket{CLUSTER}[RATE]))",
            ),
            graph(
                "Latency by method",
                Unit::Seconds,
                "99th percentile. Calls for locks and leader elections wait for other clients.",
                &[(
                    "histogram_quantile(0.99, sum by (method, le) (rate(althing_grpc_request_duration_seconds_bucket{CLUSTER}[RATE])))",
                    "{{method}}",
                )],
            ),
            graph(
                "Responses",
                Unit::RequestsPerSecond,
                "By gRPC code. Anything but Ok deserves a look.",
                &[(
                    "sum by (code) (rate(althing_grpc_requests_total{CLUSTER}[RATE]))",
                    "{{code}}",
                )],
            ),
            graph(
                "Connections",
                Unit::Share,
                "Client connections, as a share of those that the member accepts. At 100 %, further clients wait.",
                &[(
                    "max by (pod) (althing_client_connections{CLUSTER} / althing_client_connections_max{CLUSTER})",
                    "{{pod}}",
                )],
            )
            .runbook("AlthingClientsWait"),
            graph(
                "Traffic with clients",
                Unit::BytesPerSecond,
                "Bytes of requests and responses, watch events included.",
                &[
                    (
                        "sum(rate(althing_client_received_bytes_total{CLUSTER}[RATE]))",
                        "received",
                    ),
                    ("sum(rate(althing_client_sent_bytes_total{CLUSTER}[RATE]))", "sent"),
                ],
            ),
            graph(
                "Watches",
                Unit::Count,
                "Watches of clients, by keyspace.",
                &[("sum by (keyspace) (althing_keyspace_watches{CLUSTER})", TENANT)],
            )
            .top(Rank::HighestPeak)
            .lines_open_keyspace()
            .see("keyspaces"),
        ],
    )
}

fn consensus() -> Row {
    closed(
        "2. The members agree",
        vec![
            graph(
                "Commands",
                Unit::PerSecond,
                "Proposed writes by outcome. If it is unknown, the client cannot tell whether the write happened.",
                &[(
                    "sum by (outcome) (rate(althing_proposals_total{CLUSTER}[RATE]))",
                    "{{outcome}}",
                )],
            ),
            heatmap(
                "From proposal to commit",
                "Distribution of the time until a majority has a command on disk.",
                "sum by (le) (rate(althing_commit_duration_seconds_bucket{CLUSTER}[RATE]))",
            )
            .see("shards"),
            graph(
                "Commands under way",
                Unit::Count,
                "Writes that wait for their commit. If the number only grows, the shard is stuck.",
                &[("sum by (pod) (althing_proposals_pending{CLUSTER})", "{{pod}}")],
            ),
            graph(
                "Round trip between members",
                Unit::Seconds,
                "Time until another member responds to an empty call: 99th percentile.",
                &[(
                    "histogram_quantile(0.99, sum by (pod, le) (rate(althing_peer_round_trip_seconds_bucket{CLUSTER}[RATE])))",
                    "from {{pod}}",
                )],
            ),
            graph(
                "Entries to receive",
                Unit::Count,
                "Log entries that the leader has and the member lacks, in the shard where the member is furthest behind.",
                &[(
                    r#"max by (peer) (althing_raft_peer_lag{CLUSTER}) * on (peer) group_left (pod) max by (peer, pod) (label_join(althing_member_info{CLUSTER}, "peer", "", "member_id"))"#,
                    "{{pod}}",
                )],
            ),
            graph(
                "Traffic between members",
                Unit::BytesPerSecond,
                "Raft messages of all shards.",
                &[
                    (
                        "sum by (pod) (rate(althing_peer_sent_bytes_total{CLUSTER}[RATE]))",
                        "{{pod}} sent",
                    ),
                    (
                        "sum by (pod) (rate(althing_peer_received_bytes_total{CLUSTER}[RATE]))",
                        "{{pod}} received",
                    ),
                ],
            )
            .see("members"),
        ],
    )
}

fn log() -> Row {
    closed(
        "3. The log reaches the disk",
        vec![
            heatmap(
                "fsync of the log",
                "Distribution of fsync durations of the write-ahead log. Each client write waits until a majority has synced it.",
                "sum by (le) (rate(althing_wal_fsync_duration_seconds_bucket{CLUSTER}[RATE]))",
            )
            .runbook("AlthingSlowFsync"),
            graph(
                "fsync of the log by member",
                Unit::Seconds,
                "99th percentile. Above the dashed line an alert fires.",
                &[(
                    "histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{CLUSTER}[RATE])))",
                    "{{pod}}",
                )],
            )
            .limit(0.1)
            .runbook("AlthingSlowFsync"),
            graph(
                "Log busy",
                Unit::Share,
                "Share of the time in which the write-ahead log is being synced. Near 100 %, clients wait for the disk.",
                &[(
                    "sum by (pod) (rate(althing_wal_fsync_duration_seconds_sum{CLUSTER}[RATE]))",
                    "{{pod}}",
                )],
            )
            .see("members"),
        ],
    )
}

fn state() -> Row {
    closed(
        "4. The change is applied, and the client has its response",
        vec![
            graph(
                "Time to apply a batch",
                Unit::Seconds,
                "Time that the state store needs for one batch of entries: 99th percentile.",
                &[(
                    "histogram_quantile(0.99, sum by (pod, le) (rate(althing_apply_duration_seconds_bucket{CLUSTER}[RATE])))",
                    "{{pod}}",
                )],
            ),
            graph(
                "Entries to apply",
                Unit::Count,
                "Committed entries that a member has not applied yet, in the shard where it has most of them. Reads at this member wait for them.",
                &[("max by (pod) (althing_apply_lag{CLUSTER})", "{{pod}}")],
            )
            .runbook("AlthingApplyLag"),
            forecast("Quota", "min by (keyspace) (althing_keyspace_full_in_seconds{CLUSTER})", TENANT)
                .lines_open_keyspace()
                .see("keyspaces"),
            forecast("Volume", "min by (pod) (althing_volume_full_in_seconds{CLUSTER})", "{{pod}}").sized(12, 8),
            extrapolation(
                "Volume",
                "1 - min by (pod) (althing_volume_free_bytes{CLUSTER} / althing_volume_size_bytes{CLUSTER})",
                "{{pod}}",
            )
            .sized(12, 8),
        ],
    )
}

fn reads() -> Row {
    closed(
        "Linearizable reads",
        vec![
            graph(
                "Reads by how they were served",
                Unit::RequestsPerSecond,
                "Reads that a member served from its own state, and reads for which it asked the leader first. With ReadIndex, the default, it always asks.",
                &[
                    ("sum(rate(althing_reads_local{CLUSTER}[RATE]))", "by the member itself"),
                    (
                        "sum(rate(althing_reads_by_index{CLUSTER}[RATE]))",
                        "after asking the leader",
                    ),
                ],
            ),
            graph(
                "Reads that waited for a write",
                Unit::RequestsPerSecond,
                "Under roster leases, a read waits until the newest write of its keys is committed. If that takes too long, the member asks the leader.",
                &[
                    ("sum(rate(althing_reads_held{CLUSTER}[RATE]))", "waited"),
                    (
                        "sum(rate(althing_reads_bounced{CLUSTER}[RATE]))",
                        "asked the leader after all",
                    ),
                ],
            ),
            graph(
                "Shards with local reads",
                Unit::Count,
                "Number of shards in which the member can now serve linearizable reads without asking the leader.",
                &[("sum by (pod) (althing_read_lease{CLUSTER})", "{{pod}}")],
            )
            .steps()
            .see("shards"),
        ],
    )
}

fn usual() -> Row {
    closed(
        "Is it as usual?",
        vec![
            baseline(
                "p99 of latency, and its usual range",
                Unit::Seconds,
                "Latency of reads and writes of keys: 99th percentile.",
                P99,
            )
            .sized(12, 8),
            baseline(
                "Traffic, and its usual range",
                Unit::RequestsPerSecond,
                "Requests of clients.",
                TRAFFIC,
            )
            .sized(12, 8),
        ],
    )
}
