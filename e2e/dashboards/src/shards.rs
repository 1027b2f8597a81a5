//! The shards of one cluster: which is busy, which is in trouble, and what the scheduler does with them.

use super::dashboard::{Dashboard, Row, closed, golden_signals, open};
use super::panel::{Look, Rank, Unit, graph, stat, table, trend};
use super::subject::{CLUSTER, NAMESPACE, Variable, banner};
use super::{MARKS, PLAIN};

const SHARD: Variable = Variable {
    name: "shard",
    title: "Shard",
    label: "shard",
    series: "last_over_time(althing_raft_term{CLUSTER}[$__range])",
    several: true,
};

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "shards",
        title: "Althing / Shards",
        description: "The shards of a cluster. Each member reports 32 shards by their ids, and the others together as `other`. Shard 0 stores the shard map.",
        variables: &[NAMESPACE, CLUSTER, SHARD],
        marks: &MARKS,
        banner: banner(
            "althing_raft_term{SHARDS}",
            "No data: no member reports the chosen shards",
        ),
        rows: vec![signals(), health(), load(), leaders(), operations(), reads()],
    }
}

fn signals() -> Row {
    golden_signals([
        graph(
            "Latency of commits",
            Unit::Seconds,
            "Time from the proposal of a write until a majority has it on disk: 99th percentile.",
            &[(
                "histogram_quantile(0.99, sum by (shard, le) (rate(althing_commit_duration_seconds_bucket{SHARDS}[RATE])))",
                "shard {{shard}}",
            )],
        )
        .top(Rank::HighestPeak),
        graph(
            "Traffic: writes",
            Unit::PerSecond,
            "Writes that were applied.",
            &[(
                r#"sum by (shard) (rate(althing_proposals_total{SHARDS,outcome="applied"}[RATE]))"#,
                "shard {{shard}}",
            )],
        )
        .top(Rank::HighestPeak),
        graph(
            "Errors of writes",
            Unit::PerSecond,
            "Writes that were refused, or whose outcome is unknown to the client. Some are normal while a shard moves.",
            &[(
                r#"sum by (shard) (rate(althing_proposals_total{SHARDS,outcome!="applied"}[RATE])) or sum by (shard) (rate(althing_proposals_total{SHARDS}[RATE])) * 0"#,
                "shard {{shard}}",
            )],
        )
        .top(Rank::HighestPeak),
        graph(
            "Saturation: entries that wait",
            Unit::Count,
            "Log entries that wait to be applied, or to reach the member that is furthest behind.",
            &[(
                "max by (shard) (althing_apply_lag{SHARDS} or althing_raft_peer_lag{SHARDS})",
                "shard {{shard}}",
            )],
        )
        .top(Rank::HighestPeak),
    ])
}

fn health() -> Row {
    open(
        "Is it well?",
        vec![
            stat(
                "Shards",
                Unit::Count,
                "Raft groups with a leader: shards, sequencers and the meta group.",
                "sum(althing_groups_led{CLUSTER})",
                PLAIN,
            )
            .sized(6, 4),
            super::leaderless_shards()
            .runbook("AlthingNoLeader")
            .sized(6, 4),
            stat(
                "New leaders, 1 h",
                Unit::Count,
                "Leader changes of the shard that had most.",
                "round(max(increase(althing_raft_leader_changes_total{SHARDS}[1h]))) and on () althing_member_info{CLUSTER}",
                &[("green", None), ("orange", Some(3.0)), ("red", Some(10.0))],
            )
            .runbook("AlthingLeaderChangesOften")
            .sized(6, 4),
            stat(
                "Operations under way",
                Unit::Count,
                "Splits, merges and moves of shards, and new keyspaces.",
                "sum(althing_operations{CLUSTER})",
                PLAIN,
            )
            .sized(6, 4),
            table(
                "Shards",
                "The busiest first.",
                &[("shard", "Shard")],
                &[
                    (
                        "Leader",
                        Look::Label("pod"),
                        "max by (shard, pod) (althing_raft_leader{SHARDS} == 1)",
                    ),
                    (
                        "Writes",
                        Look::Number(Unit::PerSecond),
                        r#"sum by (shard) (rate(althing_proposals_total{SHARDS,outcome="applied"}[RATE]))"#,
                    ),
                    (
                        "Reads",
                        Look::Number(Unit::PerSecond),
                        "sum by (shard) (rate(althing_reads_local{SHARDS}[RATE]) + rate(althing_reads_by_index{SHARDS}[RATE]))",
                    ),
                    (
                        "Size",
                        Look::Number(Unit::Bytes),
                        "max by (shard) (althing_shard_bytes{SHARDS})",
                    ),
                    (
                        "Keys",
                        Look::Number(Unit::Count),
                        "max by (shard) (althing_shard_keys{SHARDS})",
                    ),
                    (
                        "Voters",
                        Look::Number(Unit::Count),
                        "max by (shard) (althing_raft_voters{SHARDS})",
                    ),
                    (
                        "Learners",
                        Look::Number(Unit::Count),
                        "max by (shard) (althing_raft_learners{SHARDS})",
                    ),
                ],
            )
            .sorted("Writes", true)
.sized(24, 10),
        ],
    )
}

fn load() -> Row {
    closed(
        "Load and size",
        vec![
            graph(
                "Reads per shard",
                Unit::PerSecond,
                "Linearizable reads.",
                &[(
                    "sum by (shard) (rate(althing_reads_local{SHARDS}[RATE]) + rate(althing_reads_by_index{SHARDS}[RATE]))",
                    "shard {{shard}}",
                )],
            )
            .top(Rank::HighestPeak),
            graph(
                "Bytes per shard",
                Unit::Bytes,
                "Size of a shard's rows, as in a fresh copy.",
                &[("max by (shard) (althing_shard_bytes{SHARDS})", "shard {{shard}}")],
            )
            .top(Rank::HighestPeak),
            graph(
                "Keys per shard",
                Unit::Count,
                "Present keys, without older revisions.",
                &[("max by (shard) (althing_shard_keys{SHARDS})", "shard {{shard}}")],
            )
            .top(Rank::HighestPeak),
            graph(
                "Bytes per member",
                Unit::Bytes,
                "Bytes of the shards that each member has replicas of.",
                &[("sum by (pod) (althing_shard_bytes{CLUSTER})", "{{pod}}")],
            )
            .see("members")
            .sized(12, 8),
            graph(
                "Shards per member",
                Unit::Count,
                "Replicas at each member, and how many of them hibernate or know no leader.",
                &[
                    ("sum by (pod) (althing_groups{CLUSTER})", "{{pod}}"),
                    (
                        "sum by (pod) (althing_groups_hibernating{CLUSTER})",
                        "{{pod}} hibernating",
                    ),
                    (
                        "sum by (pod) (althing_groups_leaderless{CLUSTER})",
                        "{{pod}} without leader",
                    ),
                ],
            )
            .steps()
            .runbook("AlthingShardsWithoutLeader")
            .sized(12, 8),
        ],
    )
}

fn leaders() -> Row {
    closed(
        "Leaders",
        vec![
            graph(
                "Leaders per member",
                Unit::Count,
                "How many of the chosen shards each member leads. Choose one shard to see which member led it when.",
                &[("sum by (pod) (althing_raft_leader{SHARDS})", "{{pod}}")],
            )
            .steps()
            .sized(6, 8),
            trend(
                "Term",
                Unit::Count,
                "The Raft term. It rises with each election.",
                &[("max by (shard) (althing_raft_term{SHARDS})", "shard {{shard}}")],
            )
            .top(Rank::HighestPeak)
            .steps()
            .runbook("AlthingLeaderChangesOften")
            .sized(6, 8),
            graph(
                "Entries committed",
                Unit::PerSecond,
                "Zero while clients write is a stall.",
                &[(
                    "max by (shard) (rate(althing_raft_commit_index{SHARDS}[RATE]))",
                    "shard {{shard}}",
                )],
            )
            .top(Rank::HighestPeak)
            .sized(6, 8),
            graph(
                "Entries that wait",
                Unit::Count,
                "Committed entries that a member has not applied, and entries that the leader has and a member lacks, in the chosen shard where they are most.",
                &[
                    ("max by (pod) (althing_apply_lag{SHARDS})", "{{pod}} to apply"),
                    (
                        r#"max by (peer) (althing_raft_peer_lag{SHARDS}) * on (peer) group_left (pod) max by (peer, pod) (label_join(althing_member_info{CLUSTER}, "peer", "", "member_id"))"#,
                        "{{pod}} to receive",
                    ),
                ],
            )
            .runbook("AlthingApplyLag")
            .sized(6, 8),
        ],
    )
}

fn operations() -> Row {
    closed(
        "Splits, merges and moves",
        vec![
            graph(
                "Operations under way",
                Unit::Count,
                "Splits, merges and moves of shards, and the creation of keyspaces and sequencers.",
                &[("sum by (kind) (althing_operations{CLUSTER})", "{{kind}}")],
            )
            .steps()
            .sized(12, 8),
            graph(
                "Operations ended, 1 h",
                Unit::Count,
                "Operations that ended in the last hour, completed or given up.",
                &[(
                    "round(sum by (kind) (increase(althing_operations_ended_total{CLUSTER}[1h])))",
                    "{{kind}}",
                )],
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
                "Read leases",
                Unit::Count,
                "In how many of the chosen shards a member may serve linearizable reads without asking the leader.",
                &[("sum by (pod) (althing_read_lease{SHARDS})", "{{pod}}")],
            )
            .steps()
            .sized(12, 8),
            graph(
                "Rosters",
                Unit::Count,
                "How many followers may serve linearizable reads without asking the leader, and how many rosters this term had before, each in the chosen shard that has most.",
                &[
                    (
                        "max(althing_roster_responders{SHARDS})",
                        "responders",
                    ),
                    ("max(althing_roster_epoch{SHARDS})", "earlier rosters"),
                ],
            )
            .steps()
            .sized(12, 8),
        ],
    )
}
