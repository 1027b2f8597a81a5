//! Recovery of shards that have lost their majority while the meta group has a leader. Each goes on from its newest replica,
//! and all other shards lose nothing.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::{KeyspaceState, LayoutStatus, NodeStatus};

use crate::cluster::guard::quorum;
use crate::cluster::view::{META, leader, shard};
use crate::recovery::{abridged, end};

/// Shards that an offer names one by one.
const SHARDS_NAMED: usize = 20;

/// What a person has to agree to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardOffer {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Ids of the members that are gone.
    pub lost: Vec<String>,
    /// The id of the member that each shard goes on from.
    pub survivors: BTreeMap<u64, String>,
    /// What may be lost, one sentence each.
    pub may_be_lost: Vec<String>,
    /// The words of the consent. They have the ids of the lost members, which never return after a recovery.
    pub consent: String,
}

/// The next thing to do after consent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardStep {
    /// Have the leader, of this id, remove the lost members.
    Fence(String),
    /// Have the member of this id restart as the only voter of these shards.
    Force(String, Vec<u64>),
    /// A survivor restarts, or a leader is being elected.
    Wait,
    /// A lost member answers before it was removed.
    NotNeeded,
    /// All shards have leaders.
    Done,
}

fn lacks_majority(voters: &[String], lost: &[String]) -> bool {
    !voters.is_empty() && voters.iter().filter(|voter| !lost.contains(voter)).count() < quorum(voters.len())
}

fn is_led(statuses: &[NodeStatus], group: u64) -> bool {
    let mut replicas = statuses.iter().filter_map(|status| shard(status, group));
    replicas.any(|replica| replica.role == "Leader")
}

/// Judges a recovery. `statuses` are those of all members that answer, `layout` is the leader's, and `lost_names` are the
/// members that a person has declared to be gone.
///
/// # Errors
/// Says why nothing may be done now.
pub fn judge(statuses: &[NodeStatus], layout: &LayoutStatus, lost_names: &[String]) -> Result<ShardOffer, String> {
    let cluster_id = leader(statuses).and_then(|leader| leader.cluster_id.clone());
    let cluster_id = cluster_id.ok_or("the meta group has no leader")?;
    let is_member = |name: &&String| layout.members.iter().any(|member| member.name == **name);
    if let Some(unknown) = lost_names.iter().find(|name| !is_member(name)) {
        return Err(format!("spec.lost: {unknown} is no member of this cluster"));
    }
    let find = |id: &String| statuses.iter().find(|status| status.member_id == *id);
    // An empty successor may have joined under the name of a lost member.
    let has_silent = |name: &String| {
        layout
            .members
            .iter()
            .any(|member| member.name == *name && find(&member.id).is_none())
    };
    let (mut lost, mut left) = (Vec::new(), Vec::new());
    for member in &layout.members {
        let name = &member.name;
        match (lost_names.contains(name), find(&member.id)) {
            (true, None) => lost.push(member.id.clone()),
            (true, Some(_)) if !has_silent(name) => {
                return Err(format!("the cluster has its quorum, and {name} of spec.lost answers"));
            }
            (_, Some(status)) => left.push(status),
            (false, None) => {
                return Err(format!(
                    "{name} does not answer, and may have more than the others: bring it back, or name it in spec.lost of \
                     another RaftRecovery"
                ));
            }
        }
    }
    let names = abridged(lost_names, " and ");
    let damage = ShardDamage::assess(&left, layout, &lost);
    if damage.survivors.is_empty() {
        return Err(match damage.destroyed.first() {
            Some(group) => format!("no replica of shard {group} is left: restore a backup into a new cluster"),
            None => {
                format!("every shard has a quorum without {names}, and the cluster replaces lost members by itself")
            }
        });
    }
    Ok(ShardOffer {
        consent: format!("shards go on without {names} ({})", abridged(&lost, ", ")),
        cluster_id,
        lost,
        survivors: damage.survivors,
        may_be_lost: damage.may_be_lost,
    })
}

/// What the loss of members means for shards and sequencers.
#[derive(Default, Debug)]
pub struct ShardDamage {
    /// For each that has lost its majority, the id of the member with the newest replica.
    pub survivors: BTreeMap<u64, String>,
    /// Those without any replica.
    pub destroyed: Vec<u64>,
    /// One sentence each.
    pub may_be_lost: Vec<String>,
}

impl ShardDamage {
    /// `left` are all members that are not `lost`.
    #[must_use]
    pub fn assess(left: &[&NodeStatus], layout: &LayoutStatus, lost: &[String]) -> Self {
        let mut groups: BTreeMap<u64, (&str, Vec<_>)> = BTreeMap::new();
        // In the middle of a move, replicas report the new voters, but also need a majority of those in the map.
        let mut lost_by_map = BTreeSet::new();
        for keyspace in layout
            .keyspaces
            .iter()
            .filter(|keyspace| keyspace.state == KeyspaceState::Active)
        {
            for mapped in keyspace.shards.iter().chain(&keyspace.sequencer) {
                groups.insert(mapped.id, (&keyspace.name, Vec::new()));
                lost_by_map.extend(lacks_majority(&mapped.replicas, lost).then_some(mapped.id));
            }
        }
        for status in left {
            let id = &status.member_id;
            for replica in &status.shards {
                // Earlier releases list no sequencers in the layout.
                if let Some(keyspace) = &replica.keyspace {
                    groups.entry(replica.id).or_insert((keyspace, Vec::new()));
                }
                if let Some((_, replicas)) = groups.get_mut(&replica.id)
                    && (replica.voters.contains(id) || replica.learners.contains(id))
                {
                    replicas.push((status, replica));
                }
            }
        }
        groups.retain(|_, (_, replicas)| replicas.iter().all(|(_, replica)| replica.role != "Leader"));
        let (mut damage, mut writes) = (Self::default(), Vec::new());
        for (group, (keyspace, replicas)) in groups {
            match replicas.into_iter().max_by_key(|(_, replica)| end(replica)) {
                None => {
                    damage.destroyed.push(group);
                    damage.may_be_lost.push(format!(
                        "all of shard {group}, of which no replica is left: keyspace {keyspace} needs a backup"
                    ));
                }
                Some((best, replica)) if lacks_majority(&replica.voters, lost) || lost_by_map.contains(&group) => {
                    damage.survivors.insert(group, best.member_id.clone());
                    writes.push(format!(
                        "the newest writes of shard {group} of keyspace {keyspace}, also acknowledged ones, unless {} has them",
                        best.name
                    ));
                }
                Some(_) => {}
            }
        }
        for sentences in [&mut damage.may_be_lost, &mut writes] {
            if sentences.len() > SHARDS_NAMED {
                let more = sentences.split_off(SHARDS_NAMED).len();
                sentences.push(format!("the same of {more} more shards"));
            }
        }
        if !writes.is_empty() {
            writes.push(
                "parts of transactions over several shards, while caches may keep lost writes; \
                 docs/operate/disaster-recovery.md says what to do"
                    .to_owned(),
            );
        }
        damage.may_be_lost.extend(writes);
        damage
    }
}

/// Says what is next after consent. One survivor restarts at a time, so that the meta group keeps its quorum.
#[must_use]
pub fn next(statuses: &[NodeStatus], lost: &[String], survivors: &BTreeMap<u64, String>) -> ShardStep {
    let find = |id: &String| statuses.iter().find(|status| status.member_id == *id);
    let Some((leader, meta)) = leader(statuses).and_then(|leader| Some((leader, shard(leader, META)?))) else {
        return ShardStep::Wait;
    };
    let is_member = |id: &String| meta.voters.contains(id) || meta.learners.contains(id);
    if lost.iter().any(|id| is_member(id) && find(id).is_some()) {
        return ShardStep::NotNeeded;
    }
    if lost.iter().any(is_member) {
        return ShardStep::Fence(leader.member_id.clone());
    }
    let mut pending: BTreeMap<&String, Vec<u64>> = BTreeMap::new();
    for (group, id) in survivors.iter().filter(|(group, _)| !is_led(statuses, **group)) {
        match find(id).map(|status| (status.ready, shard(status, *group))) {
            // The member refuses if the shard has a majority after all.
            Some((_, Some(replica))) if replica.leader.as_ref().is_none_or(|leader| lost.contains(leader)) => {
                pending.entry(id).or_default().push(*group)
            }
            // It was merged or dropped since.
            Some((true, None)) => {}
            Some(_) | None => return ShardStep::Wait,
        }
    }
    pending
        .pop_first()
        .map_or(ShardStep::Done, |(id, shards)| ShardStep::Force(id.clone(), shards))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn texts(words: &str) -> Vec<String> {
        words.split(' ').map(str::to_owned).collect()
    }

    /// Four of seven members. Shard 1 had five replicas, of which those on 0 and 1 are left; 1 has the newer term.
    fn left() -> Vec<NodeStatus> {
        let member = |id: u64| {
            let replica = |group: u64, role: &str, voters: &str| {
                json!({
                    "id": group, "role": role, "term": 9, "commitIndex": 1, "appliedIndex": 1, "lastIndex": 90 - id,
                    "lastTerm": 3 + id, "revision": 1, "configIndex": 1, "voters": texts(voters), "learners": [], "progress": [],
                    "hibernating": true, "keyspace": (group > 0).then_some("blue")
                })
            };
            let mut shards = vec![replica(0, if id == 3 { "Leader" } else { "Follower" }, "0 1 2 3 4 5 6")];
            shards.extend((id < 2).then(|| replica(1, "PreCandidate", "0 1 4 5 6")));
            shards.extend((id < 2).then(|| replica(2, "PreCandidate", "0 1 4")));
            serde_json::from_value(json!({
                "name": format!("m{id}"), "memberId": id.to_string(), "clusterId": "c1", "version": "0.1.0", "peerAddress": "",
                "clientUrls": [], "adminUrl": "", "ready": false, "notReadyReason": "", "uptimeSeconds": 1,
                "storage": {"walBytes": 0, "stateBytes": 0, "freeBytes": 0}, "shards": shards
            }))
            .unwrap()
        };
        (0..4).map(member).collect()
    }

    fn layout() -> LayoutStatus {
        let member = |id: u64| json!({"id": id.to_string(), "name": format!("m{id}"), "state": "Active", "replicas": 1, "leaders": 0});
        let members: Vec<_> = (0..7).map(member).collect();
        serde_json::from_value(json!({"version": 1, "members": members, "keyspaces": [], "operations": []})).unwrap()
    }

    #[test]
    fn only_a_shard_without_a_majority_goes_on_from_its_newest_replica_after_the_fence() {
        let mut left = left();
        let offer = judge(&left, &layout(), &texts("m4 m5 m6")).unwrap();
        assert_eq!(offer.survivors, [(1, "1".to_owned())].into());
        let next = |left: &[NodeStatus]| next(left, &offer.lost, &offer.survivors);
        assert_eq!(next(&left), ShardStep::Fence("3".to_owned()));
        let mut back = left.clone();
        back[2].member_id = "4".to_owned();
        assert_eq!(next(&back), ShardStep::NotNeeded);
        left[3].shards[0].voters = texts("0 1 2 3");
        assert_eq!(next(&left), ShardStep::Force("1".to_owned(), vec![1]));
        let mut survivor = left.remove(1);
        assert_eq!(next(&left), ShardStep::Wait, "the other replica never takes its place");
        survivor.shards[1].role = "Leader".to_owned();
        left.push(survivor);
        assert_eq!(next(&left), ShardStep::Done);
    }

    #[test]
    fn a_shard_without_replicas_is_named_and_does_not_hold_up_the_others() {
        let mut left = left();
        for member in &mut left[..2] {
            // Blank replicas.
            member.shards[2].voters.clear();
        }
        let offer = judge(&left, &layout(), &texts("m4 m5 m6")).unwrap();
        assert_eq!(offer.survivors, [(1, "1".to_owned())].into());
        assert!(offer.may_be_lost[0].starts_with("all of shard 2"), "{offer:?}");
    }

    #[test]
    fn a_moving_shard_is_recovered_if_its_former_voters_have_lost_their_majority() {
        let (mut left, mut layout) = (left(), layout());
        let shard = json!({"id": 2, "start": "", "end": "", "epoch": 1, "replicas": texts("0 4 5"), "voters": [], "learners": []});
        let keyspace = json!({
            "id": 1, "name": "blue", "state": "Active", "source": "Dense", "desiredShards": 1, "currentShards": 1,
            "partitioning": {"range": {}}, "shards": [shard]
        });
        layout.keyspaces.push(serde_json::from_value(keyspace).unwrap());
        let offer = judge(&left, &layout, &texts("m4 m5 m6")).unwrap();
        left[3].shards[0].voters = texts("0 1 2 3");
        assert_eq!(
            next(&left, &offer.lost, &offer.survivors),
            ShardStep::Force("1".to_owned(), vec![1, 2])
        );
    }

    #[test]
    fn a_successor_with_the_name_of_a_lost_member_is_not_lost() {
        let mut layout = layout();
        layout.members[2].name = "m4".to_owned();
        assert_eq!(
            judge(&left(), &layout, &texts("m4 m5 m6")).unwrap().lost,
            texts("4 5 6")
        );
    }

    #[test]
    fn nothing_is_offered_unless_exactly_the_silent_members_are_lost() {
        for (lost, says) in [
            ("m4 m5", "m6 does not answer"),
            ("m2 m4 m5 m6", "m2 of spec.lost answers"),
            ("m9", "no member"),
        ] {
            let refusal = judge(&left(), &layout(), &texts(lost)).unwrap_err();
            assert!(refusal.contains(says), "{refusal}");
        }
    }
}
