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
use std::collections::BTreeSet;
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

/// `POST` a [`MetaRecoveryRequest`] to survivors.
pub const META_PATH: &str = "/v1/recovery/meta";

/// Recovers the meta group from a lost quorum. All survivors stay members, and keep their shards.
///
/// 1. Send it to every survivor. Each restarts with a new cluster id, which keeps the lost members out.
/// 2. Send it again, to the one with the newest log of shard 0. It needs the votes of all survivors, so no other can succeed.
/// 3. Recover the shards that have lost their own majority, under the new id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetaRecoveryRequest {
    /// Id of the cluster that has lost its quorum, sixteen hex digits.
    pub cluster_id: String,
    /// Ids of the members that are gone for good, with their data.
    pub lost: Vec<String>,
    /// Ids of all other members. Learners may be left out, and are removed then.
    pub survivors: Vec<String>,
}

/// The id that the survivors of a [`MetaRecoveryRequest`] take; `None` if an id is malformed. Member ids are random, so survivors
/// that were told of different losses do not mix their logs, and an interrupted recovery can be taken up again.
#[must_use]
pub fn cluster_id_without(cluster_id: &str, lost: &[String]) -> Option<u64> {
    let parse = |id: &str| u64::from_str_radix(id, 16).ok();
    let cluster = parse(cluster_id)?;
    let lost: BTreeSet<u64> = lost.iter().map(|id| parse(id)).collect::<Option<_>>()?;
    let loss = lost.into_iter().fold(cluster, u64::wrapping_add) & u64::from(u32::MAX);
    Some(u64::from(prefix(cluster).wrapping_add(1)) << 32 | loss).filter(|next| *next != 0)
}

/// The first eight digits of an id.
fn prefix(id: u64) -> u32 {
    (id >> 32) as u32
}

/// Whether a `member` of `cluster` that now names the `other` one has got there by a recovery. If not, its volume may be an
/// old copy.
#[must_use]
pub fn has_gone_on(member: u64, cluster: u64, other: u64) -> bool {
    /// Recoveries of the meta group in a row that are recognised.
    const RECOVERIES_MAX: u32 = 16;
    let [member, cluster, other] = [member, cluster, other].map(prefix);
    let is_older = cluster.wrapping_sub(other) <= RECOVERIES_MAX;
    !is_older && (other == member || other.wrapping_sub(cluster) <= RECOVERIES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(cluster: u64, lost: &str) -> Option<u64> {
        let lost: Vec<_> = lost.split(' ').map(str::to_owned).collect();
        cluster_id_without(&format!("{cluster:x}"), &lost)
    }

    #[test]
    fn the_next_id_depends_on_the_set_of_lost_members_alone() {
        assert_eq!(without(0xc1, "a b"), Some(0x1_0000_00d6));
        assert_eq!(without(0xc1, "0b a a"), without(0xc1, "a b"));
        assert_ne!(without(0xc1, "a c"), without(0xc1, "a b"));
        assert_eq!(without(0xc1, "orders-1"), None);
    }

    #[test]
    fn a_later_cluster_is_told_from_an_earlier_one() {
        let (member, first, alone) = (0x8e9e_05c5_2164_694d, 0xffff_ffff_0000_0001, 0x8e9e_05c5_0000_0002);
        let next = |cluster| without(cluster, "a").unwrap();
        for (earlier, later) in [
            (first, next(first)),
            (first, next(next(first))),
            (first, alone),
            (alone, next(alone)),
        ] {
            assert!(has_gone_on(member, earlier, later), "{later:x}");
            assert!(!has_gone_on(member, later, earlier), "{later:x}");
        }
    }
}
