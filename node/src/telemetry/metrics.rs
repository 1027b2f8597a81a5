//! What a node measures, in Prometheus' words.
//!
//! Counters and histograms are written where things happen; gauges of Raft and storage are set when the page is read.

use crate::telemetry::process::ProcessUsage;
use crate::telemetry::recent::Recent;
use crate::telemetry::shard_labels::{Named, OfShard, PerShard, ShardValue};
use althing_admin::history::{EventKind, HistoryEvent};
use althing_routing::limits::tenants::Load;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabel, EncodeLabelSet, EncodeLabelValue, LabelSetEncoder, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::{Family, MetricConstructor};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};

/// Content type of the text.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Labels of a group's metrics.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(crate) struct Shard {
    /// Group id.
    pub(crate) shard: u64,
}

/// Labels of what a leader knows about a follower.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(crate) struct ShardPeer {
    /// Group id.
    pub(crate) shard: u64,
    /// Member id.
    pub(crate) peer: String,
}

/// Labels of a connection.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Peer {
    /// Member id.
    pub(crate) peer: String,
}

/// Labels of proposals.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// Group id.
    pub(crate) shard: u64,
    /// How it ended.
    pub(crate) outcome: Outcome,
}

/// How a proposal ended.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, EncodeLabelValue)]
#[expect(non_camel_case_types, reason = "label values are written as the variants are")]
pub(crate) enum Outcome {
    /// Applied.
    applied,
    /// Refused before it was proposed, or certainly without effect.
    refused,
    /// The client does not know.
    unknown,
}

macro_rules! of_shard {
    ($($labels:ident: $($field:ident),*;)*) => {
        $(
            impl OfShard for $labels {
                fn shard(&mut self) -> &mut u64 {
                    &mut self.shard
                }
            }

            impl EncodeLabelSet for $labels {
                fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
                    ("shard", ShardValue(self.shard)).encode(encoder.encode_label())?;
                    $((stringify!($field), self.$field.clone()).encode(encoder.encode_label())?;)*
                    Ok(())
                }
            }
        )*
    };
}

of_shard! {
    Shard: ;
    ShardPeer: peer;
    Proposal: outcome;
}

/// Labels of calls to other nodes.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Call {
    /// How it ended.
    pub(crate) outcome: CallOutcome,
}

/// How a call to another node ended.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, EncodeLabelValue)]
#[expect(non_camel_case_types, reason = "label values are written as the variants are")]
pub(crate) enum CallOutcome {
    /// Answered.
    answered,
    /// It certainly did not happen.
    refused,
    /// It may have happened.
    unknown,
}

/// Labels of operations on shards.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Operation {
    /// What kind.
    pub(crate) kind: OperationKind,
}

/// Kinds of operations on shards.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) enum OperationKind {
    /// A keyspace's first shard is made.
    Create,
    /// A keyspace gets a sequencer.
    Sequence,
    /// A shard is cut in two.
    Split,
    /// Two shards become one.
    Merge,
    /// A shard's replicas change.
    Move,
}

impl EncodeLabelValue for OperationKind {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(self.name())
    }
}

impl OperationKind {
    fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Sequence => "sequence",
            Self::Split => "split",
            Self::Merge => "merge",
            Self::Move => "move",
        }
    }

    const ALL: [Self; 5] = [Self::Create, Self::Sequence, Self::Split, Self::Merge, Self::Move];
}

/// Labels of requests.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Request {
    /// gRPC method.
    pub(crate) method: &'static str,
    /// gRPC code.
    pub(crate) code: String,
}

/// Labels of request times.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Method {
    /// gRPC method.
    pub(crate) method: &'static str,
}

/// Labels of a keyspace's metrics.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Keyspace {
    /// Name. There are few keyspaces, by a limit of the shard map.
    pub(crate) keyspace: String,
}

/// Labels of a part of the memory.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct MemoryPart {
    /// Name. The member has a fixed number of parts.
    pub(crate) part: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct MemberInfo {
    member_id: String,
    version: &'static str,
}

/// Buckets from 50 us (an fdatasync of a fast disk) to 13 s, doubling.
#[derive(Clone, Debug)]
pub(crate) struct Latency;

impl MetricConstructor<Histogram> for Latency {
    fn new_metric(&self) -> Histogram {
        Histogram::new(exponential_buckets(0.000_05, 2.0, 19))
    }
}

type FloatCounter = Counter<f64, AtomicU64>;
type FloatGauge = Gauge<f64, AtomicU64>;
type Histograms<L> = Family<L, Histogram, Latency>;

macro_rules! metrics {
    ($named:ident; $($(#[$doc:meta])* $field:ident : $kind:ty = $make:expr, $name:literal, $help:literal;)*) => {
        /// All of them.
        pub(crate) struct Metrics {
            registry: Registry,
            named: Named,
            operations_seen: Mutex<Option<BTreeMap<u64, OperationKind>>>,
            scraping: Mutex<()>,
            /// For the recorder, which reads it every few seconds.
            pub(crate) recent: Recent,
            $($(#[$doc])* pub(crate) $field: $kind,)*
        }

        impl Metrics {
            /// Registers everything under this member's name.
            #[must_use]
            pub(crate) fn new(member_id: String) -> Self {
                let mut registry = Registry::default();
                let $named = Named::default();
                let info = Family::<MemberInfo, Gauge>::default();
                info.get_or_create(&MemberInfo { member_id, version: env!("CARGO_PKG_VERSION") }).set(1);
                registry.register("althing_member_info", "This member", info);
                $(
                    let $field: $kind = $make;
                    registry.register($name, $help, $field.clone());
                )*
                let metrics = Self {
                    registry,
                    named: $named,
                    operations_seen: Mutex::default(),
                    scraping: Mutex::default(),
                    recent: Recent::default(),
                    $($field,)*
                };
                metrics.begin_at_zero();
                metrics
            }
        }
    };
}

fn latency() -> Histogram {
    Latency.new_metric()
}

/// Few buckets, from 1 ms to 16 s: a member may have a thousand keyspaces.
fn keyspace_latency() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 4.0, 8))
}

fn latencies<L: Clone + std::hash::Hash + Eq>() -> Histograms<L> {
    Family::new_with_constructor(Latency)
}

metrics! { named;
    /// 1 if this member leads.
    raft_leader: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_leader", "Whether this member leads the shard";
    /// 1 if it knows a leader.
    raft_has_leader: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_has_leader", "Whether this member knows the shard's leader";
    /// Leaders seen.
    raft_leader_changes: PerShard<Shard, Counter> = PerShard::new(&named, Counter::default), "althing_raft_leader_changes", "Leaders that this member saw come up";
    /// Term.
    raft_term: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_term", "Raft term";
    /// Commit index.
    raft_commit_index: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_commit_index", "Last index known to be committed";
    /// Applied index.
    raft_applied_index: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_applied_index", "Last index applied to the state machine";
    /// Voters.
    raft_voters: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_voters", "Members with a vote";
    /// Learners.
    raft_learners: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_learners", "Members without a vote";
    /// Entries that a peer lacks, at the leader.
    raft_peer_lag: PerShard<ShardPeer, Gauge> = PerShard::new(&named, Gauge::default), "althing_raft_peer_lag", "Entries that a peer lacks, as its leader knows";
    /// Local reads.
    reads_local: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_reads_local", "Linearizable reads served from this member's state without a message, since the start";
    /// Held reads.
    reads_held: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_reads_held", "Local reads that waited for the newest write of their keys, since the start";
    /// Bounced reads.
    reads_bounced: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_reads_bounced", "Held reads that asked the leader after all, since the start";
    /// Reads by index.
    reads_by_index: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_reads_by_index", "Linearizable reads that needed the leader or a round of it, since the start";
    /// Gate.
    read_lease: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_read_lease", "Whether this member would serve a linearizable read without a message now";
    /// Epoch.
    roster_epoch: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_roster_epoch", "Rosters of the present term before this one";
    /// Responders.
    roster_responders: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_roster_responders", "Members beside the leader that may serve reads under the present roster";
    /// Commands by how they ended.
    proposals: PerShard<Proposal, Counter> = PerShard::new(&named, Counter::default), "althing_proposals", "Commands of this member's clients, by how they ended";
    /// Commands under way.
    proposals_pending: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_proposals_pending", "Commands of this member's clients under way";
    /// Requests.
    grpc_requests: Family<Request, Counter> = Family::default(), "althing_grpc_requests", "Requests handled, by method and gRPC code";
    /// Streams that ended.
    grpc_streams_ended: Family<Method, Counter> = Family::default(), "althing_grpc_streams_ended", "Response streams, such as those of watches, that have ended";
    /// Time per request.
    grpc_duration: Histograms<Method> = latencies(), "althing_grpc_request_duration_seconds", "Time from a request to its response";
    /// Time per sync of the log.
    wal_fsync: Histogram = latency(), "althing_wal_fsync_duration_seconds", "Time of one write and sync of the log";
    /// Time from propose to commit.
    commit_duration: PerShard<Shard, Histogram, Latency> = PerShard::new(&named, Latency), "althing_commit_duration_seconds", "Time from proposing a command to its commit";
    /// Time per batch of the state machine.
    apply_duration: PerShard<Shard, Histogram, Latency> = PerShard::new(&named, Latency), "althing_apply_duration_seconds", "Time to apply one batch to the state machine";
    /// Committed and not applied.
    apply_lag: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_apply_lag", "Committed entries that are not applied yet";
    /// Bytes of the log.
    wal_bytes: Gauge = Gauge::default(), "althing_wal_bytes", "Bytes of the write-ahead log on disk";
    /// `DiskWait::so_far`, in seconds.
    wal_wait: Gauge = Gauge::default(), "althing_wal_wait_seconds", "Seconds that the present write of the log has taken so far: more than one means that the volume does not respond";
    /// Bytes of the store.
    store_bytes: Gauge = Gauge::default(), "althing_store_bytes", "Bytes of the state store on disk";
    /// The alarm CORRUPT.
    store_corrupt: Gauge = Gauge::default(), "althing_store_corrupt", "1 while the alarm CORRUPT is raised: the state is damaged, or replicas differ without a majority";
    /// Replicas that cannot apply their next entry.
    shards_suspended: Gauge = Gauge::default(), "althing_shards_suspended", "Replicas of this member that cannot apply their next entry";
    /// Whether the member is sick.
    stepped_back: Gauge = Gauge::default(), "althing_stepped_back", "1 while the member leaves its work to healthier ones, because of its disk, its memory or cut links";
    /// When damage was found.
    store_damage_time: Gauge = Gauge::default(), "althing_store_damage_timestamp_seconds", "When the damage was found that this process repairs or has repaired; 0 if none was";
    /// Scrubs.
    store_scrubs: Counter = Counter::default(), "althing_store_scrubs", "Scrubs that read the whole state store without an error";
    /// Comparisons.
    replica_comparisons: Counter = Counter::default(), "althing_replica_comparisons", "Comparisons by this member in which a majority of a shard's replicas responded, and all of them agreed";
    /// Bytes of it in use.
    store_bytes_in_use: Gauge = Gauge::default(), "althing_store_bytes_in_use", "Bytes of the state store that a fresh copy would take";
    /// Free bytes.
    volume_free: Gauge = Gauge::default(), "althing_volume_free_bytes", "Free bytes of the volume";
    /// All bytes.
    volume_size: Gauge = Gauge::default(), "althing_volume_size_bytes", "Size of the volume";
    /// Seconds until the volume is full.
    volume_full_in: FloatGauge = FloatGauge::default(), "althing_volume_full_in_seconds", "Forecast of the seconds until the volume is full; infinite if it does not fill up, or if the member has too little data yet";
    /// Keys.
    store_keys: Gauge = Gauge::default(), "althing_store_keys", "Keys that are there now";
    /// Revision.
    store_revision: Family<Keyspace, Gauge> = Family::default(), "althing_store_revision", "Current revision of a keyspace";
    /// 1 if puts are refused.
    writes_refused: Family<Keyspace, Gauge> = Family::default(), "althing_writes_refused", "Whether this member refuses puts into a keyspace, because of its quota, of the volume or of the memory limit";
    /// Seconds until the quota is used up.
    keyspace_full_in: Family<Keyspace, FloatGauge> = Family::default(), "althing_keyspace_full_in_seconds", "Forecast of the seconds until a keyspace reaches its quota; infinite if it does not, without a quota, or with too little data yet";
    /// How much of the quota is used.
    keyspace_quota_used: Family<Keyspace, FloatGauge> = Family::default(), "althing_keyspace_quota_used_ratio", "Share of its quota that a keyspace holds; 0 without a quota, or at a member that does not know all of its shards";
    /// Requests of a keyspace.
    keyspace_requests: Family<Keyspace, Counter> = Family::default(), "althing_keyspace_requests", "Requests of a keyspace's clients, refused ones too";
    /// Their latency.
    keyspace_duration: Family<Keyspace, Histogram> = Family::new_with_constructor(keyspace_latency), "althing_keyspace_request_duration_seconds", "Time from a keyspace's request for keys to its response";
    /// Those that failed.
    keyspace_failed: Family<Keyspace, Counter> = Family::default(), "althing_keyspace_failed", "Requests for a keyspace's keys that failed because the cluster was unavailable or too slow";
    /// What was refused because of its limits.
    keyspace_refused: Family<Keyspace, Counter> = Family::default(), "althing_keyspace_refused", "Requests, watches, leases and connections that were refused because a keyspace was at a limit";
    /// Its bytes.
    keyspace_bytes: Family<Keyspace, Counter> = Family::default(), "althing_keyspace_bytes", "Bytes of the requests of a keyspace's clients and of their responses";
    /// Its watches.
    keyspace_watches: Family<Keyspace, Gauge> = Family::default(), "althing_keyspace_watches", "Watches of a keyspace's clients at this member";
    /// Its leases.
    keyspace_leases: Family<Keyspace, Gauge> = Family::default(), "althing_keyspace_leases", "Leases of a keyspace, at members that have its first shard";
    /// Its retained history.
    keyspace_retained: Family<Keyspace, Gauge> = Family::default(), "althing_keyspace_retained_bytes", "Bytes of history at this member that a keyspace's clients have compacted and the keyspace retains";
    /// Bytes sent.
    peer_sent: Family<Peer, Counter> = Family::default(), "althing_peer_sent_bytes", "Bytes sent to a peer";
    /// Messages sent.
    peer_messages: Family<Peer, Counter> = Family::default(), "althing_peer_sent_messages", "Messages of all shards sent to a peer";
    /// Bytes received.
    peer_received: Family<Peer, Counter> = Family::default(), "althing_peer_received_bytes", "Bytes received from a peer";
    /// Failures to send.
    peer_failures: Family<Peer, Counter> = Family::default(), "althing_peer_failures", "Times that messages to a peer were dropped, and that a stream to it broke or could not be opened";
    /// 1 if connected.
    peer_connected: Family<Peer, Gauge> = Family::default(), "althing_peer_connected", "Whether the stream to a peer is up";
    /// Time per round trip.
    peer_round_trip: Histograms<Peer> = latencies(), "althing_peer_round_trip_seconds", "Time until a peer responds to a call that needs no work";
    /// Messages that were refused.
    peer_distrusted: Counter = Counter::default(), "althing_peer_distrusted", "Times that a peer sent what no member sends, and its connections were closed";
    /// Groups.
    groups: Gauge = Gauge::default(), "althing_groups", "Shards with a replica at this member, those of the cluster itself too";
    /// Groups that this member leads.
    groups_led: Gauge = Gauge::default(), "althing_groups_led", "Shards that this member leads";
    /// Groups without a leader.
    groups_leaderless: Gauge = Gauge::default(), "althing_groups_leaderless", "Shards whose leader this member does not know";
    /// Bytes of a group.
    shard_bytes: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_shard_bytes", "Bytes of a shard's rows at this member, as a fresh copy would take";
    /// Keys of a group.
    shard_keys: PerShard<Shard, Gauge> = PerShard::new(&named, Gauge::default), "althing_shard_keys", "Keys of a shard that are there now";
    /// Groups that hibernate.
    groups_hibernating: Gauge = Gauge::default(), "althing_groups_hibernating", "Idle shards that hibernate at this member";
    /// Operations under way.
    operations: Family<Operation, Gauge> = Family::default(), "althing_operations", "Operations on shards under way, at the member that schedules them";
    /// Operations that ended.
    operations_ended: Family<Operation, Counter> = Family::default(), "althing_operations_ended", "Operations on shards that ended, at the member that scheduled them";
    /// Calls to other nodes.
    calls: Family<Call, Counter> = Family::default(), "althing_calls", "Calls to other members, by how they ended";
    /// Calls of other nodes.
    calls_answered: Counter = Counter::default(), "althing_calls_answered", "Calls of other members that this one responded to";
    /// Time per call.
    call_duration: Histogram = latency(), "althing_call_duration_seconds", "Time from a call to another member to its response";
    /// Connections of clients.
    client_connections: Gauge = Gauge::default(), "althing_client_connections", "Connections of clients";
    /// How many there may be.
    client_connections_max: Gauge = Gauge::default(), "althing_client_connections_max", "Connections that clients may have; more wait until some end";
    /// Requests that saturate the member.
    client_requests_max: FloatGauge = FloatGauge::default(), "althing_client_requests_max", "Forecast of the requests of clients in a second at which this member has no CPU time left; infinite if it has not been busy enough to say";
    /// Bytes from clients.
    client_received: Counter = Counter::default(), "althing_client_received_bytes", "Bytes received from clients";
    /// Bytes to clients.
    client_sent: Counter = Counter::default(), "althing_client_sent_bytes", "Bytes sent to clients";
    /// File descriptors.
    open_descriptors: Gauge = Gauge::default(), "process_open_fds", "Open file descriptors";
    /// The limit of them.
    max_descriptors: Gauge = Gauge::default(), "process_max_fds", "File descriptors that the process may open";
    /// Memory.
    memory: Gauge = Gauge::default(), "process_resident_memory_bytes", "Resident memory";
    /// Its parts.
    memory_parts: Family<MemoryPart, Gauge> = Family::default(), "althing_memory_bytes", "About the bytes of memory that each part of the member takes";
    /// Its limit.
    memory_limit: Gauge = Gauge::default(), "althing_memory_limit_bytes", "The memory that the member may take: the least of its setting, its cgroup and the machine";
    /// How much of each budget is used.
    memory_budget_used: Family<MemoryPart, FloatGauge> = Family::default(), "althing_memory_budget_used_ratio", "The share of its memory budget that a part takes; at 1, puts (key_index) or large reads (responses) are refused";
    /// Reads without memory.
    memory_refusals: Counter = Counter::default(), "althing_memory_refusals", "Responses and reads for watches that did not get their memory";
    /// Processor time.
    cpu: FloatCounter = FloatCounter::default(), "process_cpu_seconds", "User and system time";
}

/// A command of a client under way; counted until it is dropped.
pub(crate) struct Pending(Gauge);

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Metrics {
    /// A counter whose series begins with its first event has no rate then.
    fn begin_at_zero(&self) {
        for kind in OperationKind::ALL {
            let labels = Operation { kind };
            drop(self.operations.get_or_create(&labels));
            drop(self.operations_ended.get_or_create(&labels));
        }
        for outcome in [CallOutcome::answered, CallOutcome::refused, CallOutcome::unknown] {
            drop(self.calls.get_or_create(&Call { outcome }));
        }
        // Dashboards subtract those that ended from those that began.
        for method in ["etcdserverpb.Watch/Watch", "etcdserverpb.Lease/LeaseKeepAlive"] {
            drop(self.grpc_streams_ended.get_or_create(&Method { method }));
        }
    }

    /// Gives a group that has come to this node a label of its own, if there is one left.
    pub(crate) fn name_shard(&self, shard: u64) {
        self.named.add(shard);
    }

    /// Forgets groups that are not on this node any more, and names others in their place.
    pub(crate) fn keep_shards(&self, live: impl Iterator<Item = u64> + Clone) {
        for shard in self.named.keep(live) {
            let labels = Shard { shard };
            self.raft_leader_changes.remove(&labels);
            self.commit_duration.remove(&labels);
            self.apply_duration.remove(&labels);
            self.proposals_pending.remove(&labels);
            for outcome in [Outcome::applied, Outcome::refused, Outcome::unknown] {
                self.proposals.remove(&Proposal { shard, outcome });
            }
        }
    }

    /// Begins to set the gauges of groups anew ([`PerShard::fold`]). Held until the page is written, so that two scrapes at once do not add
    /// to each other's values.
    pub(crate) fn begin_scrape(&self) -> MutexGuard<'_, ()> {
        let scraping = self.scraping.lock();
        for gauges in [
            &self.raft_leader,
            &self.raft_has_leader,
            &self.raft_term,
            &self.raft_commit_index,
            &self.raft_applied_index,
            &self.raft_voters,
            &self.raft_learners,
            &self.reads_local,
            &self.reads_held,
            &self.reads_bounced,
            &self.reads_by_index,
            &self.read_lease,
            &self.roster_epoch,
            &self.roster_responders,
            &self.apply_lag,
            &self.shard_bytes,
            &self.shard_keys,
        ] {
            gauges.clear();
        }
        self.store_revision.clear();
        self.raft_peer_lag.clear();
        for counters in [&self.keyspace_requests, &self.keyspace_refused, &self.keyspace_bytes] {
            counters.clear();
        }
        self.keyspace_watches.clear();
        self.keyspace_leases.clear();
        scraping
    }

    /// Says what a keyspace's clients have done since this member started.
    pub(crate) fn set_load(&self, keyspace: &Keyspace, load: Load) {
        for (counters, value) in [
            (&self.keyspace_requests, load.requests),
            (&self.keyspace_refused, load.refused),
            (&self.keyspace_bytes, load.bytes),
        ] {
            // They are counted where requests come in, and only ever grow.
            let counter = counters.get_or_create_owned(keyspace);
            counter.inner().store(value, Ordering::Relaxed);
        }
        let watches = i64::try_from(load.watches).unwrap_or(i64::MAX);
        self.keyspace_watches.get_or_create(keyspace).set(watches);
    }

    /// Counts a command as under way for as long as the answer is kept, also if its client goes away.
    #[must_use]
    pub(crate) fn pending(&self, shard: u64) -> Pending {
        let gauge = self.proposals_pending.get_or_create_owned(&Shard { shard });
        gauge.inc();
        Pending(gauge)
    }

    /// Takes note of the operations in the shard map, by their ids, at the member that runs the scheduler. Those that were there before and
    /// are not any more have ended. `None`: another member runs the scheduler, and counts.
    pub(crate) fn see_operations(&self, now: Option<BTreeMap<u64, OperationKind>>) {
        let mut seen = self.operations_seen.lock();
        let note = |id: &u64, kind: OperationKind, what: &str| {
            let text = format!("{} of a shard {what} (operation {id})", kind.name());
            let event = HistoryEvent::new(EventKind::Operation, id.to_string(), text);
            self.recent.note(event);
        };
        // What the scheduler finds when it comes here began earlier, elsewhere.
        if let (Some(seen), Some(now)) = (&*seen, &now) {
            for (id, kind) in seen.iter().filter(|(id, _)| !now.contains_key(id)) {
                self.operations_ended.get_or_create(&Operation { kind: *kind }).inc();
                note(id, *kind, "ended");
            }
            for (id, kind) in now.iter().filter(|(id, _)| !seen.contains_key(id)) {
                note(id, *kind, "began");
            }
        }
        for kind in OperationKind::ALL {
            let count = now.iter().flatten().filter(|(_, other)| **other == kind).count();
            let gauge = self.operations.get_or_create_owned(&Operation { kind });
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        *seen = now;
    }

    /// The page that Prometheus scrapes.
    #[must_use]
    pub(crate) fn text(&self) -> String {
        self.read_process();
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("invariant: writing to a string cannot fail");
        text
    }

    /// Forgets peers that left.
    pub(crate) fn forget_peer(&self, peer: &str) {
        let labels = Peer { peer: peer.to_owned() };
        self.peer_sent.remove(&labels);
        self.peer_messages.remove(&labels);
        self.peer_received.remove(&labels);
        self.peer_failures.remove(&labels);
        self.peer_connected.remove(&labels);
        self.peer_round_trip.remove(&labels);
    }

    fn read_process(&self) {
        if let Ok(descriptors) = std::fs::read_dir("/proc/self/fd") {
            // One of them is the folder's own.
            let count = descriptors.count().saturating_sub(1);
            self.open_descriptors.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let limit = limit.and_then(|limit| i64::try_from(limit).ok());
        self.max_descriptors.set(limit.unwrap_or(i64::MAX));
        let usage = ProcessUsage::read();
        if let Some(memory) = usage.memory {
            self.memory.set(memory);
        }
        let more = usage.processor.map(|seconds| seconds - self.cpu.get());
        if let Some(more) = more.filter(|more| *more > 0.0) {
            self.cpu.inc_by(more);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::shard_labels::{Fold, SHARDS_LABELLED_MAX};

    #[test]
    fn the_page_has_the_agreed_names() {
        let metrics = Metrics::new("00000000000000aa".to_owned());
        let shard = Shard { shard: 1 };
        metrics.name_shard(1);
        metrics.raft_leader.get_or_create(&shard).set(1);
        metrics.raft_leader_changes.get_or_create(&shard).inc();
        metrics
            .proposals
            .get_or_create(&Proposal {
                shard: 1,
                outcome: Outcome::applied,
            })
            .inc();
        metrics
            .grpc_duration
            .get_or_create(&Method {
                method: "etcdserverpb.KV/Put",
            })
            .observe(0.001);
        let text = metrics.text();
        for line in [
            r#"althing_member_info{member_id="00000000000000aa",version=""#,
            r#"althing_raft_leader{shard="1"} 1"#,
            r#"althing_raft_leader_changes_total{shard="1"} 1"#,
            r#"althing_proposals_total{shard="1",outcome="applied"} 1"#,
            r#"althing_grpc_request_duration_seconds_count{method="etcdserverpb.KV/Put"} 1"#,
            "process_cpu_seconds_total ",
            "process_resident_memory_bytes ",
            "process_open_fds ",
            "process_max_fds ",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn a_node_with_thousands_of_groups_has_as_many_series_as_one_with_a_few_dozen() {
        let page = |groups: u64| {
            let metrics = Metrics::new("a".to_owned());
            (0..groups).for_each(|shard| metrics.name_shard(shard));
            let _scrape = metrics.begin_scrape();
            for shard in 0..groups {
                metrics.raft_leader.fold(Shard { shard }, 1, Fold::Sum);
                metrics
                    .raft_has_leader
                    .fold(Shard { shard }, i64::from(shard % 2 == 0), Fold::Min);
                metrics.raft_term.fold(Shard { shard }, 7, Fold::Max);
                metrics.commit_duration.get_or_create(&Shard { shard }).observe(0.1);
                let outcome = Outcome::applied;
                metrics.proposals.get_or_create(&Proposal { shard, outcome }).inc();
            }
            metrics.text()
        };
        let few = SHARDS_LABELLED_MAX as u64 + 1;
        assert_eq!(page(few).lines().count(), page(5_000).lines().count());
        let others = 5_000 - SHARDS_LABELLED_MAX;
        for line in [
            r#"althing_raft_leader{shard="0"} 1"#.to_owned(),
            format!(r#"althing_raft_leader{{shard="other"}} {others}"#),
            r#"althing_raft_has_leader{shard="other"} 0"#.to_owned(),
            r#"althing_raft_term{shard="other"} 7"#.to_owned(),
            format!(r#"althing_proposals_total{{shard="other",outcome="applied"}} {others}"#),
            format!(r#"althing_commit_duration_seconds_count{{shard="other"}} {others}"#),
        ] {
            assert!(page(5_000).contains(&line), "{line} is missing");
        }
    }

    #[test]
    fn what_was_measured_of_a_group_leaves_with_it() {
        let metrics = Metrics::new("a".to_owned());
        for shard in [1, 2] {
            metrics.name_shard(shard);
            metrics.raft_leader_changes.get_or_create(&Shard { shard }).inc();
            metrics.apply_duration.get_or_create(&Shard { shard }).observe(0.1);
            let outcome = Outcome::unknown;
            metrics.proposals.get_or_create(&Proposal { shard, outcome }).inc();
        }
        let pending = metrics.pending(2);
        metrics.keep_shards([1].into_iter());
        // Code that still holds the old counter does not bring the series back.
        drop(pending);
        let text = metrics.text();
        assert!(!text.contains(r#"shard="2""#), "{text}");
        let sum = |outcome| {
            let labels = Proposal { shard: 0, outcome };
            metrics.proposals.sum(labels, Counter::get)
        };
        assert_eq!((sum(Outcome::unknown), sum(Outcome::applied)), (1, 0));
    }

    #[test]
    fn what_a_keyspaces_clients_did_is_shown_as_it_was_counted() {
        let metrics = Metrics::new("a".to_owned());
        let keyspace = Keyspace {
            keyspace: "orders".to_owned(),
        };
        let load = Load {
            requests: 7,
            refused: 2,
            watches: 3,
            ..Load::default()
        };
        for _ in 0..2 {
            metrics.set_load(&keyspace, load);
        }
        let text = metrics.text();
        for line in [
            r#"althing_keyspace_requests_total{keyspace="orders"} 7"#,
            r#"althing_keyspace_refused_total{keyspace="orders"} 2"#,
            r#"althing_keyspace_watches{keyspace="orders"} 3"#,
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn an_operation_is_counted_by_its_kind_when_the_map_has_it_no_more() {
        let metrics = Metrics::new("a".to_owned());
        let (split, merge) = (OperationKind::Split, OperationKind::Merge);
        metrics.see_operations(Some([(1, split), (2, split), (3, merge)].into()));
        metrics.see_operations(Some([(2, split), (4, OperationKind::Move)].into()));
        let text = metrics.text();
        for line in [
            r#"althing_operations{kind="split"} 1"#,
            r#"althing_operations{kind="merge"} 0"#,
            r#"althing_operations{kind="move"} 1"#,
            r#"althing_operations_ended_total{kind="split"} 1"#,
            r#"althing_operations_ended_total{kind="merge"} 1"#,
            r#"althing_operations_ended_total{kind="move"} 0"#,
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        // The next member that runs the scheduler counts how these end.
        metrics.see_operations(None);
        metrics.see_operations(Some(BTreeMap::new()));
        let text = metrics.text();
        for line in [
            r#"althing_operations{kind="split"} 0"#,
            r#"althing_operations_ended_total{kind="move"} 0"#,
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
