//! The HTTP admin contract of a node: paths and JSON types, shared by the node that serves it and by the operator and
//! the CLI that call it. With feature `client`, also an HTTP client.
//!
//! Not here: serving (in `althing-node`), deciding what to request (in `althing-plan`).
//! Member ids are strings of sixteen hex digits everywhere, as etcd prints them: JSON numbers lose bits.

mod access;
pub mod activity;
pub mod address;
#[cfg(feature = "client")]
pub mod client;
pub mod closure;
pub mod conditions;
pub mod disruption;
pub mod dns;
pub mod history;
mod history_policy;
pub mod homes;
pub mod host_names;
#[cfg(feature = "client")]
pub mod http;
mod layout;
pub mod load;
pub mod memory;
pub mod migration;
pub mod overview;
pub mod recovery;
pub mod retention;
pub mod staging;
pub mod tenant_status;
pub mod tenants;
pub mod text;
pub mod transfer;
pub mod volume;
pub mod withdrawal;

pub use access::{ClusterClients, KeyspaceAccess};
pub use history_policy::{Compaction, HistoryPolicy};
pub use layout::{
    KeyspaceLimits, KeyspaceList, KeyspaceRequest, KeyspaceState, KeyspaceStatus, LabelsRequest, LayoutMember,
    LayoutStatus, MAX_SHARDS, MemberState, OperationKind, OperationStatus, Partitioning, RevisionSource, ShardInfo,
    ShardKind, SuggestedSplit,
};

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The keyspace that every cluster has.
pub const DEFAULT_KEYSPACE: &str = "default";

/// Paths, defined once for the server, the client and the OpenAPI document.
pub mod paths {
    /// GET: 200 while the process is alive.
    pub const HEALTHZ: &str = "/healthz";
    /// GET: 200 while the member serves linearizable requests.
    pub const READYZ: &str = "/readyz";
    /// GET: Prometheus metrics.
    pub const METRICS: &str = "/metrics";
    /// GET `NodeStatus`.
    pub const STATUS: &str = "/v1/status";
    /// GET `History` of a time that the query names, see [`history`](crate::history).
    pub const HISTORY: &str = "/v1/history";
    /// GET `Memory`: what takes the node's memory, see [`memory`](crate::memory).
    pub const MEMORY: &str = "/v1/memory";
    /// GET `Overview`: all members and shards, see [`overview`](crate::overview).
    pub const OVERVIEW: &str = "/v1/overview";
    /// GET `Activity`: what clients do, see [`activity`](crate::activity).
    pub const ACTIVITY: &str = "/v1/activity";
    /// POST `BootstrapRequest`.
    pub const BOOTSTRAP: &str = "/v1/bootstrap";
    /// POST `RecoveryRequest` after a lost quorum, see [`recovery`](crate::recovery); answers with `RecoveryAnswer`.
    pub const RECOVERY: &str = "/v1/recovery";
    /// GET `MemberList`; POST `AddLearnerRequest`.
    pub const MEMBERS: &str = "/v1/members";
    /// PUT `UpdateMemberRequest`; DELETE, with `expectedConfigIndex` as a query parameter. DELETE is refused with
    /// `Conflict` while the member holds replicas.
    pub const MEMBER: &str = "/v1/members/{id}";
    /// POST `ConfigGuard`.
    pub const PROMOTE: &str = "/v1/members/{id}/promote";
    /// POST drains the member, DELETE ends the drain. Both answer with `LayoutMember`.
    pub const DRAIN: &str = "/v1/members/{id}/drain";
    /// PUT `LabelsRequest`; answers with `LayoutMember`.
    pub const LABELS: &str = "/v1/members/{id}/labels";
    /// GET `LayoutStatus`.
    pub const LAYOUT: &str = "/v1/layout";
    /// GET `KeyspaceList`.
    pub const KEYSPACES: &str = "/v1/keyspaces";
    /// PUT `KeyspaceRequest`, or DELETE; both answer with `KeyspaceStatus`.
    pub const KEYSPACE: &str = "/v1/keyspaces/{name}";
    /// POST a batch of keys, see [`load`](crate::load); answers with `LoadAnswer`.
    pub const ROWS: &str = "/v1/keyspaces/{name}/rows";
    /// POST saved users and roles, see [`load`](crate::load); answers with `UsersAnswer`.
    pub const USERS: &str = "/v1/keyspaces/{name}/users";
    /// POST `LoadedRequest`; answers with `KeyspaceStatus`.
    pub const LOADED: &str = "/v1/keyspaces/{name}/loaded";
    /// POST has the keyspace refuse writes while it can still be read, and DELETE ends that; both answer with `KeyspaceStatus`.
    pub const FREEZE: &str = "/v1/keyspaces/{name}/freeze";
    /// GET `RevisionAnswer` for a time that the query names, or for all times, see [`retention`](crate::retention).
    pub const REVISION: &str = "/v1/keyspaces/{name}/revision";
    /// DELETE cancels the operation, if it can still be undone; answers with `OperationStatus`.
    pub const OPERATION: &str = "/v1/operations/{id}";
    /// GET `ShardList`.
    pub const SHARDS: &str = "/v1/shards";
    /// POST `TransferLeaderRequest`.
    pub const TRANSFER_LEADER: &str = "/v1/shards/{id}/transfer-leader";
    /// PUT `ReadsRequest`.
    pub const READS: &str = "/v1/shards/{id}/reads";
    /// The OpenAPI document.
    pub const OPENAPI: &str = "/openapi.json";
}

/// Status of a node. It always answers, also without a cluster, a leader or a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// Its name, `<cluster>-<ordinal>`.
    pub name: String,
    /// Its member id, drawn at the volume's first boot.
    pub member_id: String,
    /// The cluster it belongs to; absent before bootstrap and before a leader adds it.
    pub cluster_id: Option<String>,
    /// Version of the program.
    pub version: String,
    /// What the program reads and writes; absent from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formats: Option<Formats>,
    /// Address for peers, `host:port`.
    pub peer_address: String,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// URL of the admin API.
    pub admin_url: String,
    /// Whether it serves linearizable requests. A withdrawal changes only `/readyz`.
    pub ready: bool,
    /// Why it is not ready, for a person. If it is ready: other warnings (a full volume), usually empty.
    pub not_ready_reason: String,
    /// Seconds since the process started.
    pub uptime_seconds: u64,
    /// Process id, by which a supervisor on the same machine recognises the process that it started; absent from older
    /// nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process_id: Option<u32>,
    /// Why this ready member refuses writes that need space, with the numbers and what to do; absent if it takes
    /// writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes_refused: Option<String>,
    /// Disk usage of the volume.
    pub storage: StorageStatus,
    /// Client connections; absent from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<ClientsStatus>,
    /// The keyspaces' own ports that it listens on; absent from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace_ports: Option<Vec<u16>>,
    /// How far it has followed an order to leave the Services; absent from older nodes, which take none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<withdrawal::WithdrawalPhase>,
    /// Its Raft groups.
    pub shards: Vec<ShardStatus>,
}

/// How [`NodeStatus::not_ready_reason`] begins while the member has the alarm CORRUPT.
pub const CORRUPT_PREFIX: &str = "CORRUPT: ";

/// A field of a response that has no other value any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AlwaysTrue;

impl<'de> Deserialize<'de> for AlwaysTrue {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        bool::deserialize(deserializer).map(|_| Self)
    }
}

impl Serialize for AlwaysTrue {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bool(true)
    }
}

/// What a node's program reads and writes: this decides which other release can take its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Formats {
    /// Format of its volume. It rises whenever the format of a part does. Nodes that report no parts always say 1.
    pub volume: u32,
    /// Format of each part of the volume: `identity`, `wal`, `store`, `shardMap` and `users`; absent from older nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parts: BTreeMap<String, u32>,
    /// Version of the protocol between members.
    pub protocol: u16,
    /// The first release that reads what this program writes, to its volume and to other members. Members may go back to it.
    pub oldest_reader: String,
}

/// Disk usage of a node's volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct StorageStatus {
    /// Bytes of the write-ahead log.
    pub wal_bytes: u64,
    /// Bytes of the state store.
    pub state_bytes: u64,
    /// Bytes free on the volume.
    pub free_bytes: u64,
    /// What will be full, the soonest first. Empty: nothing fills up, or too little is known yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forecasts: Vec<Forecast>,
}

/// When a volume or a keyspace's quota is full, if it goes on to fill as it did in the last hours or the last day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    /// The keyspace whose quota it is; absent: the volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub keyspace: String,
    /// Seconds until then, as fast as it filled most of the time.
    pub seconds: u64,
    /// The same, as fast as it filled at its fastest.
    pub earliest_seconds: u64,
    /// The same, as fast as it filled at its slowest; absent: too late to say when, or never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_seconds: Option<u64>,
}

/// What clients use, over all client ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientsStatus {
    /// Open connections.
    pub connections: u64,
    /// Limit of open connections; further ones wait until others close.
    pub connections_max: u64,
    /// Forecast of the requests a second at which the member has no processor time left; absent: it has not been busy enough to say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second_max: Option<u64>,
}

/// One Raft group, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardStatus {
    /// Group id.
    pub id: u64,
    /// This node's role: Learner, Follower, PreCandidate, Candidate or Leader.
    pub role: String,
    /// Leader's member id, if known.
    pub leader: Option<String>,
    /// Current term.
    pub term: u64,
    /// Commit index.
    pub commit_index: u64,
    /// Applied index.
    pub applied_index: u64,
    /// First index of the log in memory. It grows when the log is compacted. Absent from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_index: Option<u64>,
    /// Last index of the log.
    pub last_index: u64,
    /// Term of the last entry of the log: of two replicas, the one with the higher term has more, whatever their indexes
    /// are. Absent from older nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_term: Option<u64>,
    /// Newest revision of its keyspace that this node has applied.
    pub revision: i64,
    /// Index of the log entry that made the current configuration; changes name it as their guard.
    pub config_index: u64,
    /// Member ids of the voters.
    pub voters: Vec<String>,
    /// Member ids of the learners.
    pub learners: Vec<String>,
    /// Replication progress of each peer; empty unless this node leads.
    pub progress: Vec<PeerProgress>,
    /// How linearizable reads are answered; absent from nodes that support one read mode only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<ReadsStatus>,
    /// What the group is for; absent from nodes that have one group only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<ShardKind>,
    /// Name of its keyspace; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// Bytes of its state machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Number of keys that it holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// Whether it hibernates because it has no work. The `progress` of a hibernating leader says which peers were
    /// active when it went to sleep, updated by the heartbeats between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hibernating: Option<bool>,
}

/// How linearizable reads are answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ReadMode {
    /// The leader confirms its leadership by a round of heartbeats.
    ReadIndex,
    /// The leader answers alone while it holds leases.
    LeaderLease,
    /// The leader and every responder answer alone while they hold leases.
    RosterLease,
}

/// What the revision in the header of a read means, if a responder answers it without a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Revisions {
    /// The newest revision that any client has seen: a local read waits for every write under way. Kubernetes needs
    /// this.
    #[default]
    Current,
    /// Possibly older than one seen elsewhere: a local read waits only for writes of its own keys.
    OfKeys,
}

/// Which members answer reads of a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReadRange {
    /// First key.
    pub start: String,
    /// First key after the range; absent: all keys from `start` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// Ids of the members that answer.
    pub members: Vec<String>,
}

/// Changes how a shard answers linearizable reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReadsRequest {
    /// The read mode.
    pub mode: ReadMode,
    /// Responders by range of keys; absent: every voter, for all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranges: Option<Vec<ReadRange>>,
    /// Meaning of revisions in headers. Default `Current`; ranges that do not cover all keys need `OfKeys`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revisions: Option<Revisions>,
    /// Length of a lease in milliseconds; a dead responder can block writes for that long. Default 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_millis: Option<u64>,
}

/// How a group answers linearizable reads, and how many it has answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReadsStatus {
    /// The configured read mode.
    pub mode: ReadMode,
    /// Meaning of revisions in headers.
    pub revisions: Revisions,
    /// Length of a lease in milliseconds.
    pub lease_millis: u64,
    /// Index of the log entry that set the read mode; 0 if none did.
    pub spec_index: u64,
    /// The roster that this member takes part in, `term.epoch`; absent if it knows none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roster: Option<String>,
    /// Ids of the roster's responders, without the leader.
    pub responders: Vec<String>,
    /// Whether this member would answer a read without a message now.
    pub local: bool,
    /// Reads answered without a message, since the start.
    pub local_reads: u64,
    /// Local reads that waited for a write of their keys.
    pub held_reads: u64,
    /// Reads that waited and then asked the leader after all.
    pub bounced_reads: u64,
    /// Reads answered through a read index of the leader.
    pub index_reads: u64,
}

/// Replication progress of a peer, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PeerProgress {
    /// Its member id.
    pub member_id: String,
    /// Last log index known to match the leader's log.
    pub match_index: u64,
    /// Number of log entries that it lacks.
    pub lag: u64,
    /// Whether the leader heard from it within an election timeout.
    pub recent_active: bool,
    /// Whether it has lost log entries that it had acknowledged, and must be replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_entries: Option<bool>,
}

/// Makes an empty node the first member of a new cluster. Repeating it with the same id changes nothing; a node of
/// another cluster refuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRequest {
    /// The new cluster's id, sixteen hex digits.
    pub cluster_id: String,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Member id.
    pub id: String,
    /// Name.
    pub name: String,
    /// `host:port` for peers.
    pub peer_address: String,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// Whether it waits for its promotion. False for a non-voter of a large cluster, which the meta group lists as a learner.
    pub learner: bool,
}

/// The members, as of `config_index`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberList {
    /// Index of the log entry that made this configuration.
    pub config_index: u64,
    /// The members.
    pub members: Vec<Member>,
}

/// Adds a learner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct AddLearnerRequest {
    /// The member id that the node's own `/v1/status` shows.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Address for peers, `host:port`.
    pub peer_address: String,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// Refuse if the configuration has another index.
    pub expected_config_index: Option<u64>,
}

/// Changes the addresses of a member, until the member reports other ones at its next start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct UpdateMemberRequest {
    /// Address for peers, `host:port`; absent: unchanged.
    #[serde(default)]
    pub peer_address: Option<String>,
    /// URLs for clients; absent: unchanged.
    #[serde(default)]
    pub client_urls: Option<Vec<String>>,
    /// Refuse if the configuration has another index.
    #[serde(default)]
    pub expected_config_index: Option<u64>,
}

/// Refuses a change if the configuration is not the one that the client saw.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConfigGuard {
    /// Index of the configuration that the client saw; absent: no check.
    pub expected_config_index: Option<u64>,
}

/// The Raft groups of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardList {
    /// One entry per group.
    pub shards: Vec<ShardStatus>,
}

/// Transfers a shard's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct TransferLeaderRequest {
    /// Member id of the new leader; absent: the leader chooses the most advanced voter.
    pub to: Option<String>,
}

/// The body of every error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// The reason, for programs.
    pub reason: ProblemReason,
    /// What failed and what to do, for people.
    pub message: String,
    /// For `NotLeader`: the leader's member id, if known.
    pub leader: Option<String>,
}

/// Why a request was refused, with its HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ProblemReason {
    /// Malformed request (400).
    Invalid,
    /// No such member, shard, keyspace or operation (404).
    NotFound,
    /// Another member leads: ask it instead (421).
    NotLeader,
    /// The configuration or the layout has changed, or a change is under way: read it again and retry (409). Also for
    /// settings that cannot change, and for a member that still holds replicas: the message says which.
    Conflict,
    /// The learner has not caught up yet: retry later (409).
    LearnerBehind,
    /// No leader, or no answer in time (503).
    Unavailable,
    /// The node belongs to another cluster (409).
    OtherCluster,
    /// The caller has not shown a certificate of the cluster (403).
    Forbidden,
}
