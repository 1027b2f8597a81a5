//! What a node measures under the names that etcd has for it, so that dashboards and alerts made for etcd show Althing. Pure.
//!
//! Contract: only what is measured gets a name, and what etcd counts for its one Raft group is the sum over those of this member.

use super::sample::Sample;
use althing_api::is_stream;
use althing_raft::ids::GroupId;

/// What stands at the end of a page.
const END: &str = "# EOF\n";

/// Kinds of metrics, by their names in the text.
const GAUGE: &str = "gauge";
const COUNTER: &str = "counter";
const HISTOGRAM: &str = "histogram";
/// A gauge whose name ends as only that of a counter may.
const UNKNOWN: &str = "unknown";

/// Metrics of the whole member: etcd's name, its kind, ours, and what it is.
const SUMS: [(&str, &str, &str, &str); 18] = [
    (
        "etcd_server_proposals_committed_total",
        COUNTER,
        "althing_raft_commit_index",
        "Committed entries",
    ),
    (
        "etcd_server_proposals_applied_total",
        COUNTER,
        "althing_raft_applied_index",
        "Applied entries",
    ),
    (
        "etcd_server_proposals_pending",
        GAUGE,
        "althing_proposals_pending",
        "Commands under way",
    ),
    (
        "etcd_mvcc_db_total_size_in_bytes",
        GAUGE,
        "althing_store_bytes",
        "Bytes of the state store on disk",
    ),
    (
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        GAUGE,
        "althing_store_bytes_in_use",
        "Bytes of the state store that a fresh copy would take",
    ),
    ("etcd_debugging_mvcc_keys_total", UNKNOWN, "althing_store_keys", "Keys"),
    (
        "etcd_disk_wal_fsync_duration_seconds",
        HISTOGRAM,
        "althing_wal_fsync_duration_seconds",
        "Time of one write and sync of the log",
    ),
    (
        "etcd_disk_backend_commit_duration_seconds",
        HISTOGRAM,
        "althing_apply_duration_seconds",
        "Time to apply one batch to the state store",
    ),
    (
        "etcd_debugging_mvcc_watcher_total",
        UNKNOWN,
        "althing_keyspace_watches",
        "Watches",
    ),
    ("os_fd_used", GAUGE, "process_open_fds", "Open file descriptors"),
    (
        "os_fd_limit",
        GAUGE,
        "process_max_fds",
        "File descriptors that the process may open",
    ),
    (
        "etcd_network_peer_sent_bytes_total",
        COUNTER,
        "althing_peer_sent_bytes",
        "Bytes sent to a peer",
    ),
    (
        "etcd_network_peer_received_bytes_total",
        COUNTER,
        "althing_peer_received_bytes",
        "Bytes received from a peer",
    ),
    (
        "etcd_network_peer_sent_failures_total",
        COUNTER,
        "althing_peer_failures",
        "Times that nothing could be sent to a peer",
    ),
    (
        "etcd_network_client_grpc_received_bytes_total",
        COUNTER,
        "althing_client_received_bytes",
        "Bytes received from clients",
    ),
    (
        "etcd_network_client_grpc_sent_bytes_total",
        COUNTER,
        "althing_client_sent_bytes",
        "Bytes sent to clients",
    ),
    (
        "etcd_network_active_peers",
        GAUGE,
        "althing_peer_connected",
        "Whether the stream to a peer is up",
    ),
    (
        "etcd_network_peer_round_trip_time_seconds",
        HISTOGRAM,
        "althing_peer_round_trip_seconds",
        "Time until a peer responds to a call that needs no work",
    ),
];

/// Our counters of answers and of streams that ended.
const ANSWERS: &str = "althing_grpc_requests";
const ENDED: &str = "althing_grpc_streams_ended";

/// etcd's series exist before their first call. Without these, its dashboard shows no streams and no failure rate, and its alerts miss the
/// first failures.
const ZEROS: [(&str, &str); 6] = [
    ("etcdserverpb.Watch/Watch", "Ok"),
    ("etcdserverpb.Lease/LeaseKeepAlive", "Ok"),
    ("etcdserverpb.KV/Range", "Unavailable"),
    ("etcdserverpb.KV/Put", "Unavailable"),
    ("etcdserverpb.KV/DeleteRange", "Unavailable"),
    ("etcdserverpb.KV/Txn", "Unavailable"),
];

/// How gRPC calls the kind of a method.
fn grpc_type(method: &str) -> &'static str {
    match method {
        "etcdserverpb.Watch/Watch" | "etcdserverpb.Lease/LeaseKeepAlive" => "bidi_stream",
        _ if is_stream(method) => "server_stream",
        _ => "unary",
    }
}

/// What etcd's metrics say of a member, and ours do not.
pub(crate) struct MemberFacts {
    /// That of the etcd that the member stands for.
    pub(crate) version: &'static str,
    /// What the keyspace may hold.
    pub(crate) quota_bytes: u64,
    /// Its id in `etcdctl member list`.
    pub(crate) listed_id: u64,
    pub(crate) is_learner: bool,
    /// That of `default`.
    pub(crate) first_shard: GroupId,
}

/// The page with etcd's names behind ours.
pub(crate) fn beside(page: &str, facts: &MemberFacts) -> String {
    let ours = page.strip_suffix(END).unwrap_or(page);
    format!("{ours}{}{END}", etcds(page, facts))
}

fn etcds(page: &str, facts: &MemberFacts) -> String {
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    let zeros = ZEROS.map(|(method, code)| Sample {
        name: ANSWERS,
        labels: [("method", method), ("code", code)].into(),
        value: 0.0,
    });
    let samples: Vec<Sample<'_>> = lines.filter_map(Sample::read).chain(zeros).collect();
    let info = samples.iter().find(|sample| sample.name == "althing_member_info");
    let me = info.map(|info| info.label("member_id")).unwrap_or_default();
    let mut added = Page::default();
    for (name, kind, ours, help) in SUMS {
        added.family(name, kind, help, &samples, &[ours], |sample| {
            let peer = sample.label("peer");
            Some(match name {
                "etcd_network_peer_sent_bytes_total"
                | "etcd_network_peer_sent_failures_total"
                | "etcd_network_peer_round_trip_time_seconds" => format!("To=\"{peer}\""),
                "etcd_network_peer_received_bytes_total" => format!("From=\"{peer}\""),
                "etcd_network_active_peers" => format!("Local=\"{me}\",Remote=\"{peer}\""),
                _ => String::new(),
            })
        });
    }
    added.begin_at_zero("etcd_server_proposals_pending", GAUGE, "Commands under way");
    let failed = |sample: &Sample<'_>| (sample.label("outcome") != "applied").then(String::new);
    let name = "etcd_server_proposals_failed_total";
    added.family(
        name,
        COUNTER,
        "Commands that failed",
        &samples,
        &["althing_proposals"],
        failed,
    );
    added.begin_at_zero(name, COUNTER, "Commands that failed");
    let default = |sample: &Sample<'_>| (sample.label("keyspace") == "default").then(String::new);
    let name = "etcd_debugging_mvcc_current_revision";
    added.family(
        name,
        GAUGE,
        "Current revision",
        &samples,
        &["althing_store_revision"],
        default,
    );

    // Where etcd has one group, this is the first shard, or the meta group at a member without a replica of it: as in `etcdctl endpoint status`.
    let has = |shard: &str| {
        samples
            .iter()
            .any(|sample| sample.name == "althing_raft_term" && sample.label("shard") == shard)
    };
    let first = facts.first_shard.to_string();
    let first = if has(&first) { first.as_str() } else { "0" };
    let shown = |sample: &Sample<'_>| (sample.label("shard") == first).then(String::new);
    for (name, kind, ours, help) in [
        (
            "etcd_server_has_leader",
            GAUGE,
            "althing_raft_has_leader",
            "Whether the member knows a leader",
        ),
        (
            "etcd_server_is_leader",
            GAUGE,
            "althing_raft_leader",
            "Whether the member leads",
        ),
        (
            "etcd_server_leader_changes_seen_total",
            COUNTER,
            "althing_raft_leader_changes",
            "Leaders that the member saw come up",
        ),
    ] {
        added.family(name, kind, help, &samples, &[ours], shown);
    }

    for (name, kind, ours, help) in [
        (
            "grpc_server_started_total",
            COUNTER,
            &[ANSWERS][..],
            "Calls, counted when their answers begin",
        ),
        (
            "grpc_server_handled_total",
            COUNTER,
            &[ANSWERS, ENDED][..],
            "Calls that have ended, by their codes",
        ),
        (
            "grpc_server_handling_seconds",
            HISTOGRAM,
            &["althing_grpc_request_duration_seconds"][..],
            "Time from a call to its answer",
        ),
    ] {
        added.family(name, kind, help, &samples, ours, |sample| {
            let (service, method) = sample.label("method").split_once('/')?;
            let kind = grpc_type(sample.label("method"));
            let labels = format!("grpc_method=\"{method}\",grpc_service=\"{service}\",grpc_type=\"{kind}\"");
            let code = match sample.label("code") {
                "Ok" if kind != "unary" => None,
                // With which code a stream has ended is not measured.
                "Ok" | "" => Some("OK"),
                "Cancelled" => Some("Canceled"),
                code => Some(code),
            };
            match name {
                // The rest of a stream would be missing.
                "grpc_server_handling_seconds" => (kind == "unary").then_some(labels),
                "grpc_server_handled_total" => code.map(|code| format!("grpc_code=\"{code}\",{labels}")),
                _ => Some(labels),
            }
        });
    }
    let minor_version = facts.version.rsplit_once('.').map_or(facts.version, |(minor, _)| minor);
    for (name, help, sample) in [
        (
            "etcd_server_version",
            "The etcd whose API is served",
            format!("{{server_version=\"{}\"}} 1", facts.version),
        ),
        (
            "etcd_cluster_version",
            "The minor version of that etcd",
            format!("{{cluster_version=\"{minor_version}\"}} 1"),
        ),
        (
            "etcd_server_id",
            "The member's id",
            format!("{{server_id=\"{:x}\"}} 1", facts.listed_id),
        ),
        (
            "etcd_server_is_learner",
            "Whether the member is a learner",
            format!(" {}", u8::from(facts.is_learner)),
        ),
        (
            "etcd_server_quota_backend_bytes",
            "What the keyspace may hold, or the volume",
            format!(" {}", facts.quota_bytes),
        ),
    ] {
        added.head(name, GAUGE, help);
        added.0.push_str(&format!("{name}{sample}\n"));
    }
    added.0
}

/// The lines that are added.
#[derive(Default)]
struct Page(String);

impl Page {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // In this format the name of a counter ends with `_total` in its samples only.
        let name = if kind == COUNTER {
            name.trim_end_matches("_total")
        } else {
            name
        };
        self.0
            .push_str(&format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n"));
    }

    /// Adds a metric that is not there yet because nothing has happened: a counter that begins with its first event has no rate then.
    fn begin_at_zero(&mut self, name: &str, kind: &str, help: &str) {
        if !self.0.contains(name) {
            self.head(name, kind, help);
            self.0.push_str(&format!("{name} 0\n"));
        }
    }

    /// Adds a metric of etcd. Its values are the sums of `ours` over those with the same `labels`, which leave a sample out by `None`.
    fn family<'a>(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        samples: &[Sample<'a>],
        ours: &[&str],
        labels: impl Fn(&Sample<'a>) -> Option<String>,
    ) {
        let mut sums: Vec<(String, f64)> = Vec::new();
        for sample in samples {
            let part = match ours.iter().find_map(|ours| sample.name.strip_prefix(*ours)) {
                Some("" | "_total") => "",
                Some(part @ ("_bucket" | "_sum" | "_count")) if kind == HISTOGRAM => part,
                Some(_) | None => continue,
            };
            let Some(labels) = labels(sample) else { continue };
            let up_to = sample.labels.get("le").map(|le| format!("le=\"{le}\""));
            let labels: Vec<String> = up_to
                .into_iter()
                .chain(Some(labels).filter(|labels| !labels.is_empty()))
                .collect();
            let series = if labels.is_empty() {
                format!("{name}{part}")
            } else {
                format!("{name}{part}{{{}}}", labels.join(","))
            };
            match sums.iter_mut().find(|(other, _)| *other == series) {
                Some((_, sum)) => *sum += sample.value,
                None => sums.push((series, sample.value)),
            }
        }
        if sums.is_empty() {
            return;
        }
        self.head(name, kind, help);
        for (series, sum) in sums {
            self.0.push_str(&format!("{series} {sum}\n"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn a_page_gets_the_names_that_etcds_dashboards_ask_for() {
        let page = "# HELP althing_member_info This member.
# TYPE althing_member_info gauge
althing_member_info{member_id=\"00000000000000aa\",version=\"0.1.0\"} 1
althing_raft_term{shard=\"0\"} 2
althing_raft_term{shard=\"1\"} 3
althing_raft_has_leader{shard=\"0\"} 0
althing_raft_has_leader{shard=\"1\"} 1
althing_raft_leader_changes_total{shard=\"1\"} 4
althing_raft_commit_index{shard=\"0\"} 10
althing_raft_commit_index{shard=\"1\"} 32
althing_proposals_total{shard=\"1\",outcome=\"applied\"} 9
althing_proposals_total{shard=\"1\",outcome=\"refused\"} 1
althing_proposals_total{shard=\"1\",outcome=\"unknown\"} 2
althing_store_bytes 4096
althing_store_bytes_in_use 1024
althing_store_keys 5
althing_keyspace_watches{keyspace=\"default\"} 6
althing_store_revision{keyspace=\"default\"} 17
althing_store_revision{keyspace=\"other\"} 99
althing_peer_sent_bytes_total{peer=\"00000000000000bb\"} 70
althing_peer_failures_total{peer=\"00000000000000bb\"} 3
althing_peer_connected{peer=\"00000000000000bb\"} 1
althing_peer_round_trip_seconds_count{peer=\"00000000000000bb\"} 2
althing_peer_round_trip_seconds_bucket{le=\"0.5\",peer=\"00000000000000bb\"} 2
althing_client_received_bytes_total 500
althing_client_sent_bytes_total 600
althing_apply_duration_seconds_sum{shard=\"0\"} 0.25
althing_apply_duration_seconds_count{shard=\"0\"} 1
althing_apply_duration_seconds_bucket{le=\"0.5\",shard=\"0\"} 1
althing_apply_duration_seconds_bucket{le=\"+Inf\",shard=\"0\"} 1
althing_apply_duration_seconds_sum{shard=\"1\"} 0.5
althing_apply_duration_seconds_count{shard=\"1\"} 2
althing_apply_duration_seconds_bucket{le=\"0.5\",shard=\"1\"} 2
althing_apply_duration_seconds_bucket{le=\"+Inf\",shard=\"1\"} 2
althing_grpc_requests_total{method=\"etcdserverpb.KV/Put\",code=\"Ok\"} 8
althing_grpc_requests_total{method=\"etcdserverpb.KV/Put\",code=\"Unavailable\"} 1
althing_grpc_requests_total{method=\"etcdserverpb.Watch/Watch\",code=\"Ok\"} 3
althing_grpc_requests_total{method=\"etcdserverpb.Watch/Watch\",code=\"Unauthenticated\"} 1
althing_grpc_requests_total{method=\"other\",code=\"Unimplemented\"} 1
althing_grpc_streams_ended_total{method=\"etcdserverpb.Watch/Watch\"} 2
# EOF
";
        let facts = MemberFacts {
            version: "3.7.0",
            quota_bytes: 1 << 33,
            listed_id: 0xab,
            is_learner: false,
            first_shard: GroupId::FIRST_SHARD,
        };
        let both = beside(page, &facts);
        let (ours, end) = (page.strip_suffix(END).unwrap(), both.strip_suffix(END).unwrap());
        let added = end.strip_prefix(ours).unwrap();
        let samples: Vec<&str> = added.lines().filter(|line| !line.starts_with('#')).collect();
        expect![[r#"
            etcd_server_proposals_committed_total 42
            etcd_mvcc_db_total_size_in_bytes 4096
            etcd_mvcc_db_total_size_in_use_in_bytes 1024
            etcd_debugging_mvcc_keys_total 5
            etcd_disk_backend_commit_duration_seconds_sum 0.75
            etcd_disk_backend_commit_duration_seconds_count 3
            etcd_disk_backend_commit_duration_seconds_bucket{le="0.5"} 3
            etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"} 3
            etcd_debugging_mvcc_watcher_total 6
            etcd_network_peer_sent_bytes_total{To="00000000000000bb"} 70
            etcd_network_peer_sent_failures_total{To="00000000000000bb"} 3
            etcd_network_client_grpc_received_bytes_total 500
            etcd_network_client_grpc_sent_bytes_total 600
            etcd_network_active_peers{Local="00000000000000aa",Remote="00000000000000bb"} 1
            etcd_network_peer_round_trip_time_seconds_count{To="00000000000000bb"} 2
            etcd_network_peer_round_trip_time_seconds_bucket{le="0.5",To="00000000000000bb"} 2
            etcd_server_proposals_pending 0
            etcd_server_proposals_failed_total 3
            etcd_debugging_mvcc_current_revision 17
            etcd_server_has_leader 1
            etcd_server_leader_changes_seen_total 4
            grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 9
            grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 4
            grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"} 0
            grpc_server_started_total{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            grpc_server_started_total{grpc_method="DeleteRange",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            grpc_server_started_total{grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 8
            grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1
            grpc_server_handled_total{grpc_code="Unauthenticated",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1
            grpc_server_handled_total{grpc_code="OK",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 2
            grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            grpc_server_handled_total{grpc_code="Unavailable",grpc_method="DeleteRange",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0
            etcd_server_version{server_version="3.7.0"} 1
            etcd_cluster_version{cluster_version="3.7"} 1
            etcd_server_id{server_id="ab"} 1
            etcd_server_is_learner 0
            etcd_server_quota_backend_bytes 8589934592"#]]
        .assert_eq(&samples.join("\n"));
        // Counters without `_total`, all others as they are.
        for kind in [
            "# TYPE etcd_server_proposals_committed counter",
            "# TYPE etcd_disk_backend_commit_duration_seconds histogram",
            "# TYPE etcd_debugging_mvcc_keys_total unknown",
        ] {
            assert!(added.contains(kind), "{kind} is missing in\n{added}");
        }
    }
}
