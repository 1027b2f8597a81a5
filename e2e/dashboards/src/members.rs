//! The members of one cluster: what each of them does, and what it has left of disk, CPU and memory.

use super::MARKS;
use super::dashboard::{Dashboard, Row, closed, golden_signals, open};
use super::panel::{Unit, graph, heatmap};
use super::subject::{CLUSTER, NAMESPACE, Variable, banner};

const POD: Variable = Variable {
    name: "pod",
    title: "Member",
    label: "pod",
    series: "last_over_time(althing_member_info{CLUSTER}[$__range])",
    several: true,
};

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "members",
        title: "Althing / Members",
        description: "The members of a cluster side by side: which member is slow, and which resource it lacks.",
        variables: &[NAMESPACE, CLUSTER, POD],
        marks: &MARKS,
        banner: banner(
            "althing_member_info{MEMBERS}",
            "No data: none of the chosen members reports",
        ),
        rows: vec![signals(), disk(), process().in_two_columns(), network()],
    }
}

fn signals() -> Row {
    golden_signals([
        graph(
            "Latency",
            Unit::Seconds,
            "Latency of reads and writes of keys at each member: 99th percentile.",
            &[(
                "histogram_quantile(0.99, sum by (pod, le) (rate(althing_grpc_request_duration_seconds_bucket{MEMBERS,REQUESTS}[RATE])))",
                "{{pod}}",
            )],
        ),
        graph(
            "Traffic",
            Unit::RequestsPerSecond,
            "Requests of clients.",
            &[(
                "sum by (pod) (rate(althing_grpc_requests_total{MEMBERS}[RATE]))",
                "{{pod}}",
            )],
        ),
        graph(
            "Errors",
            Unit::RequestsPerSecond,
            "Requests that failed because of the cluster: it was not available, too slow, or full. Wrong requests do not count.",
            &[(
                "sum by (pod) (rate(althing_grpc_requests_total{MEMBERS,FAULTS}[RATE])) or sum by (pod) (rate(althing_grpc_requests_total{MEMBERS}[RATE])) * 0",
                "{{pod}}",
            )],
        ),
        graph(
            "Saturation: disk of the log",
            Unit::Share,
            "Share of the time in which the write-ahead log is being synced. Near 100 %, clients wait for the disk.",
            &[(
                "sum by (pod) (rate(althing_wal_fsync_duration_seconds_sum{MEMBERS}[RATE]))",
                "{{pod}}",
            )],
        )
        .reaches(1.0)
        .runbook("AlthingSlowFsync"),
    ])
}

fn disk() -> Row {
    open(
        "Disk",
        [
            graph(
                "fsync of the log",
                Unit::Seconds,
                "99th percentile. Above the dashed line an alert fires.",
                &[(
                    "histogram_quantile(0.99, sum by (pod, le) (rate(althing_wal_fsync_duration_seconds_bucket{MEMBERS}[RATE])))",
                    "{{pod}}",
                )],
            )
            .limit(0.1)
            .runbook("AlthingSlowFsync"),
            graph(
                "Entries to apply",
                Unit::Count,
                "Committed entries that a member has not applied yet, in the shard where it has most of them. Above the dashed line an alert fires.",
                &[("max by (pod) (althing_apply_lag{MEMBERS})", "{{pod}}")],
            )
            .limit(5000.0)
            .runbook("AlthingApplyLag"),
            graph(
                "Volume free",
                Unit::Share,
                "Share of the volume that is free. Below the dashed line an alert fires.",
                &[(
                    "min by (pod) (althing_volume_free_bytes{MEMBERS} / althing_volume_size_bytes{MEMBERS})",
                    "{{pod}}",
                )],
            )
            .limit(0.15)
.reaches(1.0)
            .runbook("AlthingVolumeAlmostFull")
            .runbook("AlthingWritesRefused"),
            graph(
                "Corrupt members",
                Unit::Count,
                "Members with the alarm CORRUPT, and those that have found damage within the last hour.",
                &[
                    ("sum(althing_store_corrupt{MEMBERS})", "corrupt now"),
                    ("sum(time() - althing_store_damage_timestamp_seconds{MEMBERS} < bool 3600)", "found damage"),
                ],
            )
            .runbook("AlthingDataCorrupt")
            .runbook("AlthingDamageFound"),
            graph(
                "Stepped back, or suspended shards",
                Unit::Count,
                "Members that leave their work to healthier ones, and their replicas that cannot apply the next entry.",
                &[
                    ("max by (pod) (althing_stepped_back{MEMBERS}) > 0", "{{pod}} stepped back"),
                    ("max by (pod) (althing_shards_suspended{MEMBERS}) > 0", "{{pod}} suspended"),
                ],
            )
            .steps()
            .if_empty("No member reports either")
            .runbook("AlthingMemberSick")
            .runbook("AlthingShardSuspended"),
            graph(
                "Bytes on disk",
                Unit::Bytes,
                "Size of the log, size of the state store, and the part of the store that is in use, each at the chosen member where it is largest. New rows reuse the rest.",
                &[
                    ("max(althing_wal_bytes{MEMBERS})", "log"),
                    ("max(althing_store_bytes{MEMBERS})", "store"),
                    ("max(althing_store_bytes_in_use{MEMBERS})", "store in use"),
                ],
            ),
            graph(
                "Log write in progress",
                Unit::Seconds,
                "How long the present write of the log has taken so far. More than a second means that the volume does not respond.",
                &[("max by (pod) (althing_wal_wait_seconds{MEMBERS})", "{{pod}}")],
            ).reaches(1.0),
            graph(
                "Keys",
                Unit::Count,
                "Present keys, without older revisions.",
                &[("max by (pod) (althing_store_keys{MEMBERS})", "{{pod}}")],
            ),
        ]
        .map(|panel| panel.sized(6, 8))
        .into(),
    )
}

fn process() -> Row {
    closed(
        "Process",
        vec![
            graph(
                "CPU cores",
                Unit::Count,
                "Cores in use.",
                &[(
                    "sum by (pod) (rate(process_cpu_seconds_total{MEMBERS}[RATE]))",
                    "{{pod}}",
                )],
            )
.sized(6, 8),
            graph(
                "Memory",
                Unit::Bytes,
                "Resident memory.",
                &[("sum by (pod) (process_resident_memory_bytes{MEMBERS})", "{{pod}}")],
            )
.sized(6, 8),
            graph(
                "Memory by part",
                Unit::Bytes,
                "About the bytes that each part takes, of all chosen members together. `other` is what no part counts: threads, and free memory that the process keeps.",
                &[("sum by (part) (althing_memory_bytes{MEMBERS})", "{{part}}")],
            )
            .runbook("AlthingMemoryAlmostFull")
.sized(6, 8),
            graph(
                "File descriptors",
                Unit::Share,
                "Open ones, as a share of those that the process may open.",
                &[(
                    "max by (pod) (process_open_fds{MEMBERS} / process_max_fds{MEMBERS})",
                    "{{pod}}",
                )],
            )
.sized(6, 8),
        ],
    )
}

fn network() -> Row {
    closed(
        "Clients and other members",
        vec![
            graph(
                "Traffic with clients",
                Unit::BytesPerSecond,
                "Bytes of requests and responses, watch events included.",
                &[
                    (
                        "sum by (pod) (rate(althing_client_received_bytes_total{MEMBERS}[RATE]))",
                        "{{pod}} received",
                    ),
                    (
                        "sum by (pod) (rate(althing_client_sent_bytes_total{MEMBERS}[RATE]))",
                        "{{pod}} sent",
                    ),
                ],
            ),
            graph(
                "Connected members",
                Unit::Count,
                "How many other members a member is connected to. If one is missing, it is down or the network is broken.",
                &[("sum by (pod) (althing_peer_connected{MEMBERS})", "{{pod}}")],
            )
            .steps()
            .runbook("AlthingMemberDown"),
            graph(
                "Failures between members",
                Unit::PerSecond,
                "Messages that were dropped, connections that broke or could not be opened, and invalid messages.",
                &[
                    ("sum by (pod) (rate(althing_peer_failures_total{MEMBERS}[RATE]))", "{{pod}}"),
                    (
                        "sum by (pod) (rate(althing_peer_distrusted_total{MEMBERS}[RATE]))",
                        "refused by {{pod}}",
                    ),
                ],
            ),
            graph(
                "Raft messages",
                Unit::PerSecond,
                "Messages of all shards that a member sends to others.",
                &[(
                    "sum by (pod) (rate(althing_peer_sent_messages_total{MEMBERS}[RATE]))",
                    "{{pod}}",
                )],
            ),
            graph(
                "Calls between members",
                Unit::RequestsPerSecond,
                "Requests from one member to another: for shards without a local replica, for revisions, and for cross-shard transactions.",
                &[
                    (
                        "sum by (outcome) (rate(althing_calls_total{MEMBERS}[RATE]))",
                        "{{outcome}}",
                    ),
                    (
                        "sum by (pod) (rate(althing_calls_answered_total{MEMBERS}[RATE]))",
                        "served by {{pod}}",
                    ),
                ],
            ),
            heatmap(
                "Time of a call",
                "Distribution of the durations of calls between members.",
                "sum by (le) (rate(althing_call_duration_seconds_bucket{MEMBERS}[RATE]))",
            ),
        ],
    )
}
