//! Recovery from a lost quorum: whether it is lost for good, which survivor has most, and what may be lost.
//!
//! Each survivor checks again what it can see of this (`althing_admin::recovery`).

pub mod meta_recovery;
pub mod shard_recovery;

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::recovery::RecoveryRequest;
use althing_admin::{MemberList, NodeStatus, ShardKind, ShardStatus};

use crate::cluster::guard::quorum;
use crate::cluster::view::{META, leader, shard};

/// What a person has to agree to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offer {
    /// Id of the cluster that has lost its quorum.
    pub cluster_id: String,
    /// Name and id of the member that goes on.
    pub survivor: (String, String),
    /// Ids of the members that are gone.
    pub lost: Vec<String>,
    /// What may be lost, one sentence each.
    pub may_be_lost: Vec<String>,
    /// The words of the consent. They name the cluster's id, which changes with the recovery: so an old consent that is
    /// applied again means nothing.
    pub consent: String,
}

/// The next thing to do in a recovery that a person has agreed to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    /// Ask the member of this id to agree. The survivor comes last.
    Ask(String),
    /// The survivor restarts, or does not answer.
    Wait,
    /// The survivor serves in its new cluster.
    Done,
    /// A member serves in a cluster of this other id: another recovery was faster, or the cluster was made anew.
    Superseded(String),
    /// The old cluster has a leader again, and the survivor has not gone on.
    NotNeeded,
}

/// Whether the cluster that a consent names has a leader again. The consent must end then: it was given for this loss,
/// and not for the next time that the same members are down. `statuses` are those of all members that answer.
#[must_use]
pub fn is_needless(statuses: &[NodeStatus], consent: &str) -> bool {
    let mut clusters = statuses.iter().filter_map(|status| status.cluster_id.as_deref());
    clusters.any(|id| consent.ends_with(&in_place_of(id)) && has_leader(statuses, id))
}

/// The last words of a consent.
pub(crate) fn in_place_of(cluster_id: &str) -> String {
    format!("in place of cluster {cluster_id}")
}

pub(crate) fn has_leader(statuses: &[NodeStatus], cluster_id: &str) -> bool {
    let members = statuses
        .iter()
        .filter(|status| status.cluster_id.as_deref() == Some(cluster_id));
    leader(members).is_some()
}

/// Joins the first members of a list. A consent has at most 1,024 characters.
pub(crate) fn abridged(members: &[String], separator: &str) -> String {
    const MEMBERS_NAMED: usize = 9;
    match members.split_at_checked(MEMBERS_NAMED) {
        Some((named, more @ [_, ..])) => format!("{} and {} more", named.join(separator), more.len()),
        Some(_) | None => members.join(separator),
    }
}

/// A meta group whose majority is declared lost and silent, while all other members answer.
pub(crate) struct QuorumLoss<'a> {
    pub(crate) lost: Vec<String>,
    pub(crate) lost_names: Vec<String>,
    pub(crate) survivors: Vec<&'a NodeStatus>,
    pub(crate) has_non_voters: bool,
    /// The survivor that would lose least if it went on alone.
    best: &'a NodeStatus,
}

impl<'a> QuorumLoss<'a> {
    /// Arguments and errors are those of [`judge`].
    pub(crate) fn assess(statuses: &'a [NodeStatus], members: &MemberList, lost: &[String]) -> Result<Self, String> {
        let known: BTreeMap<&str, &str> = members
            .members
            .iter()
            .map(|member| (member.id.as_str(), member.name.as_str()))
            .collect();
        let newest = statuses.iter().filter_map(meta).max_by_key(|shard| shard.config_index);
        let Some(voters) = newest.map(|shard| &shard.voters).filter(|voters| !voters.is_empty()) else {
            return Err("no member that answers knows the voters".to_owned());
        };
        let name = |id: &str| known.get(id).copied().unwrap_or(id).to_owned();
        // A non-voter has the log of the meta group too, and may have the newest of a shard.
        let is_promoted = |id: &&String| {
            members
                .members
                .iter()
                .any(|member| member.id == **id && !member.learner)
        };
        let non_voters = newest.iter().flat_map(|shard| &shard.learners).filter(is_promoted);
        let promoted: Vec<&String> = voters.iter().chain(non_voters).collect();
        let (gone, left): (Vec<&String>, Vec<&String>) =
            promoted.iter().copied().partition(|id| lost.contains(&name(id)));
        if let Some(unknown) = lost.iter().find(|lost| !promoted.iter().any(|id| name(id) == **lost)) {
            return Err(format!("spec.lost: {unknown} has no vote in this cluster"));
        }
        let voters_left = left.iter().filter(|id| voters.contains(id)).count();
        if voters_left >= quorum(voters.len()) {
            return Err(format!(
                "{voters_left} of {} voters are not lost, which is a quorum: bring them back with their volumes",
                voters.len()
            ));
        }
        let answers = |id: &String| statuses.iter().find(|status| status.member_id == *id);
        if let Some(alive) = gone.iter().find(|id| answers(id).is_some()) {
            return Err(format!("spec.lost: {} answers, with its data", name(alive)));
        }
        if let Some(silent) = left.iter().find(|id| answers(id).is_none()) {
            return Err(format!(
                "{} does not answer, and may have more than the others: bring it back with its volume, or name it in spec.lost of another \
             RaftRecovery",
                name(silent)
            ));
        }
        let survivors: Vec<&NodeStatus> = left.iter().filter_map(|id| answers(id)).collect();
        let most = most(&survivors);
        let Some(best) = survivors.iter().copied().max_by_key(|status| worth(status, &most)) else {
            return Err("no voter is left: restore a backup".to_owned());
        };
        Ok(Self {
            lost_names: gone.iter().map(|id| name(id)).collect(),
            lost: gone.into_iter().cloned().collect(),
            has_non_voters: promoted.len() > voters.len(),
            survivors,
            best,
        })
    }

    /// A shard that the best survivor lacks, and another one has.
    pub(crate) fn lacking_shard(&self) -> Option<u64> {
        most(&self.survivors)
            .into_keys()
            .find(|group| shard(self.best, *group).is_none())
    }
}

/// Judges a recovery from one survivor. `statuses` are those of all members that answer, `members` the list of the members as one of them
/// knows it, `lost` the names of those that a person has declared to be gone.
///
/// # Errors
/// Says why nothing may be done now, and what to do instead.
pub fn judge(statuses: &[NodeStatus], members: &MemberList, lost: &[String]) -> Result<Offer, String> {
    if let Some(leader) = leader(statuses) {
        return Err(format!(
            "{} leads: the cluster has its quorum, and replaces lost members by itself",
            leader.name
        ));
    }
    let clusters: BTreeSet<&String> = statuses
        .iter()
        .filter_map(|status| status.cluster_id.as_ref())
        .collect();
    let cluster_id = match clusters.iter().collect::<Vec<_>>().as_slice() {
        [one] => (**one).clone(),
        [] => return Err("no member with data answers: start the survivors first".to_owned()),
        _ => return Err("members of different clusters answer; delete the volumes that are not wanted".to_owned()),
    };
    let loss = QuorumLoss::assess(statuses, members, lost)?;
    let (best, survivors) = (loss.best, &loss.survivors);
    if let Some(group) = loss.lacking_shard() {
        return Err(format!(
            "{} has most, and no replica of shard {group}: no survivor can go on with all shards; restore a backup",
            best.name
        ));
    }
    let lost = abridged(&loss.lost_names, " and ");
    let mut may_be_lost = vec![
        format!("the newest writes, if only {lost} had them, also those that clients were told of"),
        "the history of all keys: revisions go far ahead, so each watch ends, and its client reads the keys again"
            .to_owned(),
    ];
    may_be_lost.extend(half_applied(best));
    may_be_lost.extend(behind(best, survivors));
    Ok(Offer {
        consent: format!("{} goes on without {lost} {}", best.name, in_place_of(&cluster_id)),
        survivor: (best.name.clone(), best.member_id.clone()),
        lost: loss.lost,
        may_be_lost,
        cluster_id,
    })
}

/// What may be lost besides if a keyspace has several shards: the survivor's replica of one may lag behind another.
fn half_applied(best: &NodeStatus) -> Option<String> {
    let data = best.shards.iter().filter(|shard| shard.kind == Some(ShardKind::Data));
    let mut keyspaces = data.filter_map(|shard| shard.keyspace.as_ref());
    let mut seen = BTreeSet::new();
    keyspaces.any(|keyspace| !seen.insert(keyspace)).then(|| {
        "parts of the newest transactions over several shards: some shards may have one and others not, and keys \
         may outlive their lease; docs/operate/disaster-recovery.md says what to do"
            .to_owned()
    })
}

/// Says what is next after consent. `statuses` are those of all members that answer. `recorded` is the id in the
/// cluster's status, which is the next one once the survivor has agreed.
#[must_use]
pub fn next(statuses: &[NodeStatus], request: &RecoveryRequest, recorded: Option<&str>) -> Next {
    let mut serving = statuses
        .iter()
        .filter(|status| status.ready)
        .filter_map(|status| status.cluster_id.as_ref());
    let ours = [&request.cluster_id, &request.next_cluster_id];
    if let Some(other) = serving.find(|id| !ours.contains(id)) {
        return Next::Superseded(other.clone());
    }
    let survivor = statuses.iter().find(|status| status.member_id == request.survivor);
    let next_id = Some(request.next_cluster_id.as_str());
    let has_agreed = recorded == next_id || survivor.is_some_and(|status| status.cluster_id.as_deref() == next_id);
    if !has_agreed && has_leader(statuses, &request.cluster_id) {
        return Next::NotNeeded;
    }
    let Some(survivor) = survivor else {
        return Next::Wait;
    };
    if survivor.cluster_id.as_ref() == Some(&request.next_cluster_id) {
        return if survivor.ready { Next::Done } else { Next::Wait };
    }
    let other = statuses.iter().find(|status| {
        let is_old = status.cluster_id.as_ref() == Some(&request.cluster_id);
        is_old && status.member_id != request.survivor
    });
    Next::Ask(other.unwrap_or(survivor).member_id.clone())
}

pub(crate) fn meta(status: &NodeStatus) -> Option<&ShardStatus> {
    shard(status, META)
}

/// How much a replica has: of two logs, that with the newer last entry has everything that was committed of the other.
pub(crate) fn end(shard: &ShardStatus) -> (Option<u64>, u64) {
    (shard.last_term, shard.last_index)
}

/// All groups of these members, each with the most that one of them has.
fn most(survivors: &[&NodeStatus]) -> BTreeMap<u64, (Option<u64>, u64)> {
    let mut most = BTreeMap::new();
    for shard in survivors.iter().flat_map(|status| &status.shards) {
        let known = most.entry(shard.id).or_insert_with(|| end(shard));
        *known = (*known).max(end(shard));
    }
    most
}

/// First, in how many groups no other survivor has more; then, how much it has of the members' own group.
fn worth(status: &NodeStatus, most: &BTreeMap<u64, (Option<u64>, u64)>) -> (usize, Option<(Option<u64>, u64)>) {
    let best = status
        .shards
        .iter()
        .filter(|shard| most.get(&shard.id) == Some(&end(shard)));
    (best.count(), meta(status).map(end))
}

/// What other survivors have and this one has not.
fn behind(best: &NodeStatus, survivors: &[&NodeStatus]) -> Vec<String> {
    let mut lacks = Vec::new();
    for (group, most) in most(survivors) {
        if let Some(own) = shard(best, group).filter(|own| end(own) < most) {
            lacks.push(format!(
                "the newest writes of shard {group}: another survivor has entries up to {}, and {} up to {}",
                most.1, best.name, own.last_index
            ));
        }
    }
    lacks
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A member of five that knows no leader, with the end of its log in the members' own group.
    fn survivor(id: &str, term: u64, index: u64) -> NodeStatus {
        serde_json::from_value(json!({
            "name": format!("orders-{id}"), "memberId": id, "clusterId": "c1", "version": "0.1.0", "peerAddress": "",
            "clientUrls": [], "adminUrl": "", "ready": false, "notReadyReason": "", "uptimeSeconds": 1,
            "storage": {"walBytes": 0, "stateBytes": 0, "freeBytes": 0},
            "shards": [{
                "id": 0, "role": "PreCandidate", "term": 9, "commitIndex": 1, "appliedIndex": 1, "lastIndex": index,
                "lastTerm": term, "revision": 1, "configIndex": 1, "voters": ["0", "1", "2", "3", "4"], "learners": [],
                "progress": []
            }]
        }))
        .expect("a status")
    }

    fn members() -> MemberList {
        let member = |id: u32| json!({"id": id.to_string(), "name": format!("orders-{id}"), "peerAddress": "", "clientUrls": [], "learner": false});
        let members: Vec<_> = (0..5).map(member).collect();
        serde_json::from_value(json!({"configIndex": 1, "members": members})).expect("members")
    }

    fn names(ids: &[u32]) -> Vec<String> {
        ids.iter().map(|id| format!("orders-{id}")).collect()
    }

    #[test]
    fn the_survivor_with_the_newest_entry_goes_on_and_the_loss_is_named() {
        // The longer log has the older entry: it may hold what was never committed.
        let left = [survivor("0", 3, 90), survivor("1", 4, 70)];
        let offer = judge(&left, &members(), &names(&[2, 3, 4])).expect("an offer");
        assert_eq!(offer.survivor, ("orders-1".to_owned(), "1".to_owned()));
        assert_eq!(offer.lost, ["2", "3", "4"]);
        assert_eq!(
            offer.consent,
            "orders-1 goes on without orders-2 and orders-3 and orders-4 in place of cluster c1"
        );
        assert!(offer.may_be_lost[0].contains("orders-2 and orders-3 and orders-4"));
    }

    #[test]
    fn transactions_that_may_be_half_applied_are_named_only_if_a_keyspace_has_several_shards() {
        let warns = |kind: ShardKind, keyspace: &str| {
            let mut left = survivor("0", 3, 90);
            for (id, kind, keyspace) in [(1, ShardKind::Data, "default"), (2, kind, keyspace)] {
                let mut shard = left.shards[0].clone();
                shard.id = id;
                shard.kind = Some(kind);
                shard.keyspace = Some(keyspace.to_owned());
                left.shards.push(shard);
            }
            let offer = judge(&[left], &members(), &names(&[1, 2, 3, 4])).expect("an offer");
            offer.may_be_lost.iter().any(|what| what.contains("several shards"))
        };
        assert!(warns(ShardKind::Data, "default"));
        assert!(!warns(ShardKind::Data, "events"));
        assert!(!warns(ShardKind::Sequencer, "default"));
    }

    #[test]
    fn nothing_is_offered_while_a_quorum_may_live() {
        let left = [survivor("0", 3, 90), survivor("1", 4, 70)];
        let refused = |statuses: &[NodeStatus], lost: &[u32]| judge(statuses, &members(), &names(lost)).unwrap_err();
        let mut healthy = left.clone();
        healthy[0].shards[0].role = "Leader".to_owned();
        healthy[0].shards[0].hibernating = Some(true);
        assert!(refused(&healthy, &[2, 3, 4]).contains("leads"));
        assert!(refused(&left, &[3, 4]).contains("quorum"));
        assert!(refused(&left, &[1, 2, 3]).contains("orders-1 answers"));
        assert!(refused(&left[..1], &[2, 3, 4]).contains("orders-1 does not answer"));
        assert!(refused(&left, &[2, 3, 4, 7]).contains("orders-7 has no vote"));
        assert!(refused(&[], &[2, 3, 4]).contains("no member"));
    }

    fn request() -> RecoveryRequest {
        RecoveryRequest {
            cluster_id: "c1".to_owned(),
            next_cluster_id: "c2".to_owned(),
            survivor: "1".to_owned(),
            lost: vec!["2".to_owned(), "3".to_owned(), "4".to_owned()],
        }
    }

    /// A member that was said to be lost, and leads this cluster.
    fn leading(cluster_id: &str) -> NodeStatus {
        let mut status = survivor("2", 4, 90);
        status.cluster_id = Some(cluster_id.to_owned());
        status.shards[0].role = "Leader".to_owned();
        status.shards[0].hibernating = Some(true);
        status
    }

    #[test]
    fn a_consent_ends_when_the_cluster_that_it_names_has_a_leader_again() {
        let left = [survivor("0", 3, 90), survivor("1", 4, 70)];
        let offer = judge(&left, &members(), &names(&[2, 3, 4])).expect("an offer");
        assert!(!is_needless(&left, &offer.consent));
        assert!(is_needless(&[leading("c1")], &offer.consent));
        assert!(!is_needless(&[leading("c2")], &offer.consent));
    }

    #[test]
    fn a_decision_ends_with_a_leader_of_the_old_cluster_unless_the_survivor_has_agreed() {
        let (request, mut best) = (request(), survivor("1", 4, 70));
        assert_eq!(
            next(&[leading("c1"), best.clone()], &request, Some("c1")),
            Next::NotNeeded
        );
        assert_eq!(next(&[leading("c1")], &request, Some("c1")), Next::NotNeeded);
        assert_eq!(next(&[leading("c1")], &request, Some("c2")), Next::Wait, "it restarts");
        best.cluster_id = Some("c2".to_owned());
        best.ready = true;
        assert_eq!(next(&[leading("c1"), best], &request, Some("c1")), Next::Done);
    }

    #[test]
    fn the_survivor_is_asked_when_all_others_have_given_way() {
        let request = request();
        let (other, mut best) = (survivor("0", 3, 90), survivor("1", 4, 70));
        let next = |statuses: &[NodeStatus]| next(statuses, &request, Some("c1"));
        assert_eq!(next(&[other.clone(), best.clone()]), Next::Ask("0".to_owned()));
        assert_eq!(next(&[other]), Next::Wait, "without the survivor, no member gives way");
        assert_eq!(next(&[best.clone()]), Next::Ask("1".to_owned()));
        best.cluster_id = Some("c2".to_owned());
        assert_eq!(next(&[best.clone()]), Next::Wait);
        best.ready = true;
        assert_eq!(next(&[best.clone()]), Next::Done);
        best.cluster_id = Some("c3".to_owned());
        assert_eq!(
            next(&[best]),
            Next::Superseded("c3".to_owned()),
            "no member is left that could agree"
        );
    }
}
