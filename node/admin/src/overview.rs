//! All members and shards at one look. The member that is asked asks the others, so a page or a program needs the address
//! of one member only.

use crate::{LayoutStatus, NodeStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// All members and shards, as far as they answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    /// Id of the member that was asked.
    pub asked: String,
    /// Id of the member that reported the shards: the leader of the cluster, which knows all of them, or else the member
    /// that was asked. Empty: only the shard map is known.
    pub layout_from: String,
    /// The members, by id.
    pub members: Vec<MemberOverview>,
    /// Keyspaces, shards and operations.
    pub layout: LayoutStatus,
    /// How many writes shards take; empty if the leader of the cluster does not answer.
    pub loads: Vec<ShardLoad>,
}

/// A member, and what it says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberOverview {
    /// Member id.
    pub id: String,
    /// Name.
    pub name: String,
    /// Its part in the group of all members; absent if it belongs to no cluster yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<ClusterRole>,
    /// Log entries that it lacks in the shard where it lacks most; absent if no leader says it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Whether it answers. A member of another release may answer, and not say how it is.
    pub answers: bool,
    /// What it says of itself, without its shards; absent if it says nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<NodeStatus>,
    /// Why it says nothing, for a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A member's part in the group of all members, which stores the shard map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum ClusterRole {
    /// It leads, and runs the scheduler.
    Leader,
    /// It votes.
    Voter,
    /// It waits for its promotion.
    Learner,
    /// It holds shards and serves clients, in a large cluster where others vote.
    NonVoter,
}

/// The writes that a shard takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardLoad {
    /// Group id.
    pub shard: u64,
    /// Writes a second, over the last second or so.
    pub writes_per_second: u64,
}
