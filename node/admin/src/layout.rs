//! Keyspaces, their shards, and the operations on them: the part of the contract that concerns the whole cluster. Every
//! member answers from the state of the meta group that it has applied. Only the meta group's leader changes anything;
//! other members answer `NotLeader` with its id.
//!
//! Every field that a later version adds is optional here, so that answers of older nodes still parse.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::retention::RetentionStatus;
use crate::text::write_key;
use crate::{HistoryPolicy, KeyspaceAccess, ReadsRequest};

/// The most shards per keyspace: each group costs memory on all its replicas, and the shard map must fit one message.
pub const MAX_SHARDS: u32 = 1024;

/// The whole layout, as of `version`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LayoutStatus {
    /// Version of the shard map; it rises with every change.
    pub version: u64,
    /// The members, with what each holds.
    pub members: Vec<LayoutMember>,
    /// The keyspaces, by name.
    pub keyspaces: Vec<KeyspaceStatus>,
    /// Operations under way, oldest first.
    pub operations: Vec<OperationStatus>,
    /// Keys at which busy shards could be split where their number is fixed. Only the meta group's leader tells them, and only to
    /// callers that may see keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suggested_splits: Vec<SuggestedSplit>,
}

/// A key at which a busy shard could be split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SuggestedSplit {
    /// Name of the keyspace.
    pub keyspace: String,
    /// The key, as written by [`crate::text`].
    pub key: String,
    /// Which shard is busy, and how much, for a person.
    pub reason: String,
}

/// A member and the replicas that it holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LayoutMember {
    /// Member id.
    pub id: String,
    /// Name.
    pub name: String,
    /// Topology labels, such as `zone` and `node`: replicas of one shard are spread over them.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether it takes new replicas.
    pub state: MemberState,
    /// Replicas of shards and sequencers that it holds, or that the map still places on it, without the meta group's
    /// replica. A draining member with 0 can be removed.
    pub replicas: u32,
    /// Number of these replicas that lead their group.
    pub leaders: u32,
    /// Bytes of these replicas' state machines.
    #[serde(default)]
    pub bytes: u64,
}

/// Whether a member takes replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum MemberState {
    /// It takes new replicas.
    Active,
    /// Its replicas move to other members, and it takes no new ones.
    Draining,
}

/// Replaces all labels of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LabelsRequest {
    /// Topology labels, such as `zone` and `node`.
    pub labels: BTreeMap<String, String>,
}

/// The keyspaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceList {
    /// Sorted by name.
    pub keyspaces: Vec<KeyspaceStatus>,
}

/// Creates a keyspace, or changes its settings. Repeating it changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceRequest {
    /// Number of shards, 1 to [`MAX_SHARDS`].
    pub shards: u32,
    /// The number of shards follows load and size, from `shards` up to this; absent: it is fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_shards: Option<u32>,
    /// Replicas of each shard; absent: one on every member. If it exceeds the number of members, every member holds
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// How keys are assigned to shards; absent: by range, without given split keys. The kind, the slots and the prefix
    /// segments of an existing keyspace cannot change (`Conflict`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Partitioning>,
    /// A port on every member that serves this keyspace only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The most bytes that its shards hold together; beyond it puts are refused with etcd's out-of-space error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// How every shard answers linearizable reads; absent: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<ReadsRequest>,
    /// What its clients may take of the members; absent: no limits.
    #[serde(default, skip_serializing_if = "KeyspaceLimits::is_empty")]
    pub limits: KeyspaceLimits,
    /// Whether keys are to be [loaded](crate::load) before it serves; refused with `Conflict` if it has had keys. Absent:
    /// unchanged, so that a request which knows nothing of the load does not end it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loading: bool,
    /// Whether a new keyspace is closed until the cluster's agent has recorded its name in the backup location, and
    /// [opens](crate::closure::ClosureStep::Open) it empty. Ignored for one that exists, with `loading`, and during an upgrade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_home: bool,
    /// The authorities of its own clients, in PEM. Their certificates open its port and nothing else. Absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_authorities: Option<String>,
    /// Which other credentials open it; absent: unchanged, and a new keyspace refuses the cluster's clients. Ignored for `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<KeyspaceAccess>,
    /// Seconds of history that it [retains](crate::retention) after its clients have compacted it; absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_seconds: Option<u64>,
    /// Its own compaction and progress notifications; absent: as inherited, or the cluster's.
    #[serde(default, skip_serializing_if = "HistoryPolicy::is_empty")]
    pub history: HistoryPolicy,
    /// Those that a move brings along; absent: unchanged. Each ends when `history` has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_history: Option<HistoryPolicy>,
}

/// What the clients of a keyspace may take; each absent field is no limit. Beyond a limit, requests wait for a moment and
/// are then refused with etcd's `too many requests`. Each member keeps all limits but `leases` for itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceLimits {
    /// Requests in a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u32>,
    /// Bytes of requests and answers in a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// Watches at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watches: Option<u32>,
    /// Leases at a time, of the whole keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases: Option<u32>,
    /// Connections to the keyspace's own port at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
    /// The keyspace's weight where keyspaces take turns, 1 to 1000; absent: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
}

impl KeyspaceLimits {
    /// Whether it limits nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How keys are assigned to shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Partitioning {
    /// By ranges of keys.
    Range {
        /// Where ranges begin, ascending, written as by [`crate::text`]; the first range begins at the empty key. If
        /// there are fewer than the shards need, the other split keys are chosen by size and load.
        #[serde(default)]
        split_keys: Vec<String>,
    },
    /// By a hash of the key's prefix.
    Hash {
        /// Number of slots.
        slots: u32,
        /// How many `/`-separated segments of the key are hashed; absent: the whole key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        prefix_segments: Option<u8>,
    },
}

impl Partitioning {
    /// Writes a partition key as [`ShardInfo::start`] and [`ShardInfo::end`] show it.
    #[must_use]
    pub fn write_bound(&self, partition_key: &[u8]) -> String {
        match (self, <[u8; 4]>::try_from(partition_key)) {
            (Self::Hash { .. }, Ok(slot)) => u32::from_be_bytes(slot).to_string(),
            // The empty partition key, at which a keyspace begins and ends.
            (Self::Hash { .. }, Err(_)) | (Self::Range { .. }, _) => write_key(partition_key),
        }
    }
}

/// A keyspace and its shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceStatus {
    /// Its number.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Whether it is being created, serves, or is being dropped.
    pub state: KeyspaceState,
    /// What assigns its revisions.
    pub source: RevisionSource,
    /// Number of shards that it should have at least.
    pub desired_shards: u32,
    /// Number of shards that it should have at most; absent: the member's release knows only fixed numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_shards: Option<u32>,
    /// Number of shards that it has.
    pub current_shards: u32,
    /// Replicas of each shard; absent: one on every member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// The port on every member that serves this keyspace only; absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// How keys are assigned to shards.
    pub partitioning: Partitioning,
    /// The most bytes that its shards hold together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Whether puts are refused because the quota is used up.
    #[serde(default)]
    pub full: bool,
    /// Seconds until the quota is used up, if the keyspace goes on to fill as it did; absent: it does not, or that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_in_seconds: Option<u64>,
    /// The configured way to answer linearizable reads; absent: not configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<ReadsRequest>,
    /// What its clients may take of the members; absent: no limits.
    #[serde(default, skip_serializing_if = "KeyspaceLimits::is_empty")]
    pub limits: KeyspaceLimits,
    /// Whether it is being [loaded](crate::load), and refuses clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loading: bool,
    /// The authorities of its own clients, in PEM; absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_authorities: Option<String>,
    /// Which other credentials open it; absent: it is `default`, or older than this record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<KeyspaceAccess>,
    /// The history that it retains after its clients have compacted it; absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionStatus>,
    /// Its own compaction and progress notifications; absent: the member's release knows only the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryPolicy>,
    /// Those that a move has brought along; absent: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_history: Option<HistoryPolicy>,
    /// Its shards, ordered by range.
    pub shards: Vec<ShardInfo>,
    /// The group that allocates its revisions, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequencer: Option<ShardInfo>,
    /// Why it is not as declared, for a person; empty if it is.
    #[serde(default)]
    pub message: String,
}

impl KeyspaceStatus {
    /// The request that leaves the keyspace as it is, or makes another like it.
    #[must_use]
    pub fn settings(&self) -> KeyspaceRequest {
        KeyspaceRequest {
            access: self.effective_access(),
            shards: self.desired_shards,
            max_shards: self.autoscales_to(),
            replicas: self.replicas,
            partitioning: Some(self.partitioning.clone()),
            port: self.port,
            quota_bytes: self.quota_bytes,
            reads: self.reads.clone(),
            limits: self.limits,
            loading: false,
            awaits_home: false,
            client_authorities: self.client_authorities.clone(),
            retention_seconds: self.retention.map(|retention| retention.seconds),
            history: self.history.unwrap_or_default(),
            inherited_history: self.inherited_history,
        }
    }

    /// The most shards, if their number follows load and size.
    #[must_use]
    pub fn autoscales_to(&self) -> Option<u32> {
        self.max_shards.filter(|max| *max > self.desired_shards)
    }
}

/// Life cycle of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum KeyspaceState {
    /// Its first shard is being created.
    Creating,
    /// It serves.
    Active,
    /// It is being dropped, with its data.
    Dropping,
}

/// What assigns a keyspace's revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum RevisionSource {
    /// Its only shard counts them, without gaps, as etcd does.
    Dense,
    /// A sequencer allocates them to the shards: they rise, with gaps in each shard.
    Sequenced,
}

/// A shard of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardInfo {
    /// Group id.
    pub id: u64,
    /// Start of its range: a key as written by [`crate::text`], or a slot number in a hash keyspace; empty at the
    /// beginning.
    pub start: String,
    /// End of its range, which is the start of the next shard; empty at the end.
    pub end: String,
    /// Number of times that its range has changed.
    pub epoch: u64,
    /// Its leader's member id, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Ids of the members that should hold a replica.
    pub replicas: Vec<String>,
    /// Ids of the voters.
    pub voters: Vec<String>,
    /// Ids of the learners.
    pub learners: Vec<String>,
    /// Number of keys that it holds.
    #[serde(default)]
    pub keys: u64,
    /// Bytes of its state machine.
    #[serde(default)]
    pub bytes: u64,
    /// Its newest revision.
    #[serde(default)]
    pub revision: i64,
    /// Log entries that its slowest voter lacks, as its leader sees it; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Whether it hibernates because it has no work.
    #[serde(default)]
    pub hibernating: bool,
    /// Id of the operation on this shard; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}

/// An operation on the layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct OperationStatus {
    /// Its number.
    pub id: u64,
    /// What it does.
    pub kind: OperationKind,
    /// Name of the keyspace.
    pub keyspace: String,
    /// Ids of the shards: first the existing ones, then those that the operation creates.
    pub shards: Vec<u64>,
    /// Current phase, in one word.
    pub phase: String,
    /// Why the operation was started, for a person.
    pub reason: String,
    /// Seconds since it began, as far as the meta group's leader knows.
    #[serde(default)]
    pub since_seconds: u64,
}

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub enum OperationKind {
    /// Splits a shard into two.
    Split,
    /// Merges two neighbouring shards.
    Merge,
    /// Changes which members hold replicas of a shard.
    Move,
    /// Creates a keyspace.
    Create,
    /// Makes a keyspace take its revisions from a sequencer.
    Sequence,
    /// Drops a keyspace.
    Drop,
}

impl OperationKind {
    /// The name shown in tables and events.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Split => "Split",
            Self::Merge => "Merge",
            Self::Move => "Move",
            Self::Create => "Create",
            Self::Sequence => "Sequence",
            Self::Drop => "Drop",
        }
    }
}

/// What a Raft group is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ShardKind {
    /// Holds the shard map.
    Meta,
    /// Allocates revisions to the shards of a keyspace.
    Sequencer,
    /// Holds keys of a keyspace.
    Data,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ReadMode, ShardStatus};
    use serde_json::json;

    #[test]
    fn a_request_is_as_the_contract_writes_it() {
        let request = KeyspaceRequest {
            shards: 4,
            replicas: Some(3),
            partitioning: Some(Partitioning::Hash {
                slots: 16384,
                prefix_segments: Some(2),
            }),
            port: Some(2479),
            quota_bytes: Some(1 << 30),
            reads: Some(ReadsRequest {
                mode: ReadMode::RosterLease,
                ranges: None,
                revisions: None,
                lease_millis: None,
            }),
            limits: KeyspaceLimits {
                requests_per_second: Some(500),
                ..KeyspaceLimits::default()
            },
            loading: false,
            awaits_home: false,
            client_authorities: Some("PEM".into()),
            access: None,
            retention_seconds: Some(7200),
            ..KeyspaceRequest::default()
        };
        let json = json!({
            "shards": 4, "replicas": 3, "partitioning": {"hash": {"slots": 16384, "prefixSegments": 2}},
            "port": 2479, "quotaBytes": 1_073_741_824, "reads": {"mode": "RosterLease"},
            "limits": {"requestsPerSecond": 500}, "clientAuthorities": "PEM", "retentionSeconds": 7200
        });
        assert_eq!(serde_json::to_value(&request).expect("JSON"), json);
        assert_eq!(
            serde_json::from_value::<KeyspaceRequest>(json).expect("it parses"),
            request
        );
        let range: Partitioning = serde_json::from_value(json!({"range": {"splitKeys": ["/m"]}})).expect("it parses");
        assert_eq!(
            range,
            Partitioning::Range {
                split_keys: vec!["/m".into()]
            }
        );
    }

    #[test]
    fn bounds_are_keys_or_slots() {
        let hash = Partitioning::Hash {
            slots: 16384,
            prefix_segments: None,
        };
        assert_eq!(hash.write_bound(&4096_u32.to_be_bytes()), "4096");
        assert_eq!(hash.write_bound(b""), "");
        let range = Partitioning::Range { split_keys: vec![] };
        assert_eq!(range.write_bound(b"/m\0\0"), "/m\\x00\\x00");
    }

    #[test]
    fn an_answer_without_the_optional_fields_parses() {
        let layout: LayoutStatus = serde_json::from_value(json!({
            "version": 3,
            "members": [{"id": "0000000000000001", "name": "a-0", "state": "Active", "replicas": 1, "leaders": 1}],
            "keyspaces": [{
                "id": 1, "name": "default", "state": "Active", "source": "Dense", "desiredShards": 1, "currentShards": 1,
                "partitioning": {"range": {}},
                "shards": [{"id": 1, "start": "", "end": "", "epoch": 0, "replicas": [], "voters": [], "learners": []}]
            }],
            "operations": [{"id": 1, "kind": "Split", "keyspace": "default", "shards": [1, 2], "phase": "Cut", "reason": "r"}]
        }))
        .expect("it parses");
        assert_eq!(layout.keyspaces[0].shards[0].lag, None);
        assert!(layout.keyspaces[0].limits.is_empty());
        assert_eq!(layout.operations[0].kind.word(), "Split");
    }

    #[test]
    fn a_shard_of_an_older_node_parses() {
        let shard: ShardStatus = serde_json::from_value(json!({
            "id": 1, "role": "Leader", "leader": null, "term": 1, "commitIndex": 1, "appliedIndex": 1, "lastIndex": 1,
            "revision": 1, "configIndex": 1, "voters": [], "learners": [], "progress": []
        }))
        .expect("it parses");
        assert_eq!((shard.kind, shard.keyspace, shard.bytes), (None, None, None));
    }
}
