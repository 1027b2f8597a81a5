//! Recovery from a lost quorum: one survivor goes on alone, as the first member of a new cluster with the old data.
//!
//! What the survivor does not have is lost, also if it was acknowledged to clients. So a person decides it, and names the
//! members that are gone for good. Members of the old cluster can never come back into the new one, because it has
//! another id.
//!
//! 1. Choose the survivor with most: of the replicas of a shard, the one with the highest term of its last entry, then
//!    with the highest last index (`ShardStatus::last_term`, `ShardStatus::last_index`). Draw the next cluster's id
//!    ([`next_cluster_id`]), and write both down: they must not change any more.
//! 2. `POST /v1/recovery` to all other survivors. Each writes down that it gives way, and its process ends. No process
//!    starts from its volume again.
//! 3. `POST /v1/recovery` to the chosen one, with the same body. It writes that down, its process ends, and the next one
//!    is the only member of every shard that it has. Its status shows the new cluster's id.
//! 4. Add empty members, as always.
//!
//! A member refuses while its cluster may have a quorum: while it knows a leader, while a member that is said to be lost
//! answers it, or if the members that are left are a majority. It decides once: a request that names another survivor is
//! refused. Repeating a request changes nothing.
//!
//! A member also refuses if it sees that another survivor has gone on. Two that do not see each other may both go on, if both
//! are asked to. Then they are two clusters, and their members refuse each other: the next id names the survivor.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Digits that the next cluster's id has from the survivor's id. The others are random.
const SURVIVOR_DIGITS: usize = 8;

/// Makes the id of the cluster that a survivor begins from a random one. Both have sixteen hex digits.
///
/// Two survivors never begin the same cluster then. Their logs have different entries of the same term and index, so members
/// that took both for one cluster would mix them.
#[must_use]
pub fn next_cluster_id(survivor: &str, random: &str) -> String {
    let own = survivor.chars().take(SURVIVOR_DIGITS);
    own.chain(random.chars().skip(SURVIVOR_DIGITS)).collect()
}

/// Has one survivor of a lost quorum go on alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryRequest {
    /// Id of the cluster that has lost its quorum, sixteen hex digits.
    pub cluster_id: String,
    /// Id of the cluster that the survivor begins. Its first eight digits are those of the survivor's id, the others are random.
    pub next_cluster_id: String,
    /// Id of the member that goes on.
    pub survivor: String,
    /// Ids of the members that are gone for good, with their data.
    pub lost: Vec<String>,
}

/// What the member does now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum RecoveryAnswer {
    /// It restarts, and goes on alone.
    GoesOn,
    /// It has gone on already: it belongs to the next cluster.
    WentOn,
    /// It ends, and never starts again from its volume: another member goes on.
    GivesWay,
}

/// `POST` a [`ShardRecoveryRequest`] to the meta group's leader: removes the lost members although they hold replicas.
pub const FENCE_PATH: &str = "/v1/recovery/fence";
/// `POST` a [`ShardRecoveryRequest`] to a member: it restarts, as the only voter of the shards.
pub const SHARDS_PATH: &str = "/v1/recovery/shards";

/// Recovers shards that have lost their majority while the meta group has kept its own. The cluster keeps its id.
///
/// Fence the lost members first. Then, for each shard, ask the member with the newest log, and no other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardRecoveryRequest {
    /// Id of the cluster, sixteen hex digits.
    pub cluster_id: String,
    /// Ids of the members that are gone for good, with their data.
    pub lost: Vec<String>,
    /// The shards that go on from this member's replicas. Fencing ignores them.
    #[serde(default)]
    pub shards: Vec<u64>,
}
