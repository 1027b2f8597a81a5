//! The records of members, keyspaces and shards in the meta group.

use crate::map::{KeyspaceAccess, KeyspaceHistory, RetainedHistory};
use crate::meta::rows;
use crate::tenancy::KeyspaceLimits;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::roster::ReadSpec;
use althing_store::partition::{Partitioning, RevisionSource, ShardRange, Span};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Label of a member's zone. Replicas are spread over zones first.
pub const ZONE_LABEL: &str = "zone";
/// Label of the machine that a member runs on: replicas on one machine fail together.
pub const NODE_LABEL: &str = "node";
/// Label of a member whose volume is about to go, with the value `true`. Every shard keeps a replica elsewhere. Unlike a drain,
/// that takes no replica away.
pub(crate) const EVACUATE_LABEL: &str = "evacuate";

/// Id of a keyspace. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct KeyspaceId(pub u32);

impl KeyspaceId {
    /// The keyspace that every cluster starts with. It has [`Self::DEFAULT_NAME`] until a load replaces it.
    pub const FIRST: Self = Self(1);
    /// The name of the keyspace that every cluster has.
    pub const DEFAULT_NAME: &str = "default";
}

impl fmt::Display for KeyspaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Id of an operation. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct OperationId(pub u64);

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A member in the shard map.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// `<cluster>-<ordinal>`.
    pub name: String,
    /// Where it runs: [`ZONE_LABEL`], [`NODE_LABEL`] and other labels that the operator sets.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether it may hold replicas.
    pub state: MemberState,
    /// What its release understands.
    #[serde(default, skip_serializing_if = "FeatureLevel::is_first")]
    pub features: FeatureLevel,
}

/// The log entries and calls that a release understands. Each level includes the lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// That of 0.1.1, the earliest release beside which a member runs. Volumes may have lower ones.
    pub const OLDEST_PEER: Self = Self(7);
    /// Tenants are closed to credentials and host names that are not theirs, and a load can replace `default`. The first level that a cluster
    /// [records](crate::meta::tenants::TenantRows::level).
    pub const CLOSED: Self = Self(8);
    /// That of this release.
    pub const CURRENT: Self = Self::CLOSED;

    /// As the admin API shows it.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    fn is_first(&self) -> bool {
        *self == Self::default()
    }
}

/// Whether a member may hold replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum MemberState {
    /// It may hold replicas.
    #[default]
    Active,
    /// It is about to leave the cluster: its replicas move to other members.
    Draining,
}

/// A keyspace: an independent revision domain with its own endpoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceRecord {
    /// Unique name.
    pub name: String,
    /// How keys become partition keys.
    #[serde(with = "rows::partitioning")]
    pub partitioning: Partitioning,
    /// Where its revisions come from. Never changes back to `Dense`.
    #[serde(with = "rows::source")]
    pub source: RevisionSource,
    /// The group that gives out revisions. It is set before `source` is `Sequenced`, while the group is being created.
    #[serde(default, with = "rows::optional_group")]
    pub sequencer: Option<GroupId>,
    /// Number of shards wanted. With `shard_bounds` the scheduler sets it, so that the scheduler of a release without
    /// bounds keeps the shards that it finds.
    pub shards: u32,
    /// Between these the number of shards follows load and size; `None`: it is fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_bounds: Option<ShardBounds>,
    /// Number of replicas wanted for each shard; `None`: one on every member, up to
    /// [`REPLICAS_MAX`](crate::meta::REPLICAS_MAX).
    #[serde(default)]
    pub replicas: Option<u32>,
    /// Keys where it is split first (`Range` only), sorted.
    #[serde(default, with = "rows::keys")]
    pub split_keys: Vec<Bytes>,
    /// Port of its own endpoint, if it has one.
    #[serde(default)]
    pub port: Option<u16>,
    /// Most bytes that it may hold; `None`: no limit.
    #[serde(default)]
    pub quota_bytes: Option<u64>,
    /// Whether its quota was used up when the scheduler last looked. It then refuses writes that need space.
    #[serde(default)]
    pub full: bool,
    /// How linearizable reads are answered; `None`: each shard keeps its present specification.
    #[serde(default, with = "rows::reads")]
    pub reads: Option<ReadSpec>,
    /// What its clients may take of the members.
    #[serde(default)]
    pub limits: KeyspaceLimits,
    /// Whether keys are loaded into it from elsewhere: it has its shards and routes, and refuses clients. Its own field and
    /// no state, because older members cannot read a map with a state that they do not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loading: bool,
    /// While it refuses writes: the operation that its shards are sealed with. They can be read only if that has
    /// [`FREEZE_BIT`](althing_store::FREEZE_BIT), and are neither split nor merged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frozen: Option<u64>,
    /// The authorities of its own clients, in PEM; `None`: those of the cluster's clients alone.
    #[serde(default)]
    pub client_authorities: Option<String>,
    /// Which other credentials open it; `None`: it is `default`, or older than [`FeatureLevel::CLOSED`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<KeyspaceAccess>,
    /// The history that it retains after its clients have compacted it; `None`: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained: Option<RetainedHistory>,
    /// Its compaction and progress notifications.
    #[serde(default, skip_serializing_if = "KeyspaceHistory::is_empty")]
    pub history: KeyspaceHistory,
    /// Whether it serves.
    pub state: KeyspaceState,
}

impl KeyspaceRecord {
    /// Whether it has the name `default`.
    #[must_use]
    pub fn is_default(&self) -> bool {
        self.name == KeyspaceId::DEFAULT_NAME
    }

    /// The declared number of shards. Both bounds are equal if it is fixed.
    #[must_use]
    pub fn declared_shards(&self) -> ShardBounds {
        self.shard_bounds.unwrap_or(ShardBounds {
            min: self.shards,
            max: self.shards,
        })
    }
}

/// Bounds of a keyspace's number of shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardBounds {
    /// The fewest.
    pub min: u32,
    /// The most.
    pub max: u32,
}

/// Whether a keyspace serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum KeyspaceState {
    /// Its first shard is being created.
    #[default]
    Creating,
    /// It serves.
    Active,
    /// It no longer serves; its shards are being removed.
    Dropping,
}

/// A group of a keyspace: a shard that owns a span of partition keys, or the sequencer, which owns none.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardRecord {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition keys that it owns.
    #[serde(with = "rows::span")]
    pub span: Span,
    /// Epoch of its shard range: every change of the shard range raises it.
    pub epoch: u64,
    /// Members that held its replicas when the last operation ended; sorted.
    #[serde(with = "rows::members")]
    pub replicas: Vec<MemberId>,
    /// Whether it gives out revisions instead of holding keys.
    #[serde(default)]
    pub sequencer: bool,
    /// The split that created it, if one did.
    #[serde(default)]
    pub parent: Option<Lineage>,
}

/// A split: a replica of the parent that has applied this epoch has created the child's replica on its member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lineage {
    /// The parent.
    #[serde(with = "rows::group")]
    pub group: GroupId,
    /// The parent's epoch after the split.
    pub epoch: u64,
}

impl ShardRecord {
    /// The row with these members too; `None` if it has them all.
    pub(crate) fn with_replicas(&self, members: &[MemberId]) -> Option<Self> {
        let mut replicas = [&self.replicas, members].concat();
        replicas.sort_unstable();
        replicas.dedup();
        (replicas != self.replicas).then(|| Self {
            replicas,
            ..self.clone()
        })
    }

    /// The shard range that its group should have.
    #[must_use]
    pub fn shard_range(&self, keyspace: &KeyspaceRecord) -> ShardRange {
        ShardRange {
            partitioning: keyspace.partitioning,
            span: self.span.clone(),
            epoch: self.epoch,
        }
    }
}
