//! Recovery of the meta group with all survivors, where one alone would give up shards that the others have.
//! [`crate::recovery::shard_recovery`] follows it.

use std::collections::BTreeSet;

use althing_admin::recovery::{MetaRecoveryRequest, cluster_id_without};
use althing_admin::{LayoutStatus, MemberList, NodeStatus};

use crate::recovery::shard_recovery::ShardDamage;
use crate::recovery::{QuorumLoss, abridged, end, has_leader, in_place_of, meta};

/// What a person has to agree to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetaOffer {
    /// Id of the cluster that has lost its quorum.
    pub cluster_id: String,
    /// The id that its survivors take.
    pub next_cluster_id: String,
    /// Ids of the members that are gone.
    pub lost: Vec<String>,
    /// What may be lost, one sentence each.
    pub may_be_lost: Vec<String>,
    /// The words of the consent.
    pub consent: String,
}

/// The next thing to do after consent. Members are named by id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MetaStep {
    /// Have these survivors restart with the next cluster id.
    ChangeCluster(Vec<String>),
    /// This survivor does not answer.
    Wait(String),
    /// Have this survivor restore the quorum, or confirm that there is one.
    Elect(String),
    /// The old cluster has a leader again, and no survivor has left it.
    NotNeeded,
    /// A survivor has gone on in another recovery.
    Superseded,
}

fn next_id(cluster_id: &str, lost: &[String]) -> Option<String> {
    cluster_id_without(cluster_id, lost).map(|id| format!("{id:016x}"))
}

/// Judges a recovery of a cluster without a leader, from the arguments of [`crate::recovery::judge`] and a survivor's layout.
/// `None` if that one is to judge it.
#[must_use]
pub fn judge(
    statuses: &[NodeStatus],
    members: &MemberList,
    layout: &LayoutStatus,
    lost: &[String],
) -> Option<MetaOffer> {
    let loss = QuorumLoss::assess(statuses, members, lost).ok()?;
    let damage = ShardDamage::assess(&loss.survivors, layout, &loss.lost);
    if !loss.has_non_voters && loss.lacking_shard().is_none() && damage.destroyed.is_empty() {
        return None;
    }
    // A recovery from the same loss may have been deleted halfway.
    let ids: BTreeSet<&String> = loss
        .survivors
        .iter()
        .filter_map(|status| status.cluster_id.as_ref())
        .collect();
    let (cluster_id, next_cluster_id) = ids.iter().find_map(|old| {
        let next = next_id(old, &loss.lost)?;
        ids.iter()
            .all(|id| id == old || **id == next)
            .then(|| ((*old).clone(), next))
    })?;
    let names = abridged(&loss.lost_names, " and ");
    let mut may_be_lost = vec![format!(
        "the newest changes of users, keyspaces and members, if only {names} had them"
    )];
    may_be_lost.extend(damage.may_be_lost);
    Some(MetaOffer {
        consent: format!("all survivors go on without {names} {}", in_place_of(&cluster_id)),
        cluster_id,
        next_cluster_id,
        lost: loss.lost,
        may_be_lost,
    })
}

/// The member whose list of members and shard map are the newest.
#[must_use]
pub fn best_informed<'a>(statuses: impl IntoIterator<Item = &'a NodeStatus>) -> Option<&'a NodeStatus> {
    let joined = statuses.into_iter().filter(|status| status.cluster_id.is_some());
    joined.max_by_key(|status| meta(status).map(|meta| meta.applied_index))
}

/// Says what is next after consent. `statuses` are those of all members that answer. `recorded` is the id in the cluster's
/// status, which is the next one once a survivor has agreed.
#[must_use]
pub fn next(statuses: &[NodeStatus], request: &MetaRecoveryRequest, recorded: Option<&str>) -> MetaStep {
    let next_id = next_id(&request.cluster_id, &request.lost);
    let survivors = statuses
        .iter()
        .filter(|status| request.survivors.contains(&status.member_id));
    let (moved, others): (Vec<_>, Vec<_>) = survivors.partition(|status| status.cluster_id == next_id);
    if others
        .iter()
        .any(|status| status.cluster_id.as_ref() != Some(&request.cluster_id))
    {
        return MetaStep::Superseded;
    }
    if moved.is_empty() && recorded != next_id.as_deref() && has_leader(statuses, &request.cluster_id) {
        return MetaStep::NotNeeded;
    }
    if !others.is_empty() {
        return MetaStep::ChangeCluster(others.iter().map(|status| status.member_id.clone()).collect());
    }
    let is_silent = |id: &&String| {
        !moved
            .iter()
            .any(|status| status.member_id == **id && meta(status).is_some())
    };
    if let Some(silent) = request.survivors.iter().find(is_silent) {
        return MetaStep::Wait(silent.clone());
    }
    let newest = moved.iter().max_by_key(|status| meta(status).map(end));
    newest.map_or(MetaStep::Superseded, |status| MetaStep::Elect(status.member_id.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::is_needless;
    use serde_json::json;
    use std::ops::Range;

    const SIZE: u64 = 1000;

    fn ids(members: Range<u64>) -> Vec<String> {
        members.map(|member| member.to_string()).collect()
    }

    fn name(id: &str) -> String {
        format!("{}-{id}", "n".repeat(40))
    }

    /// Members 0 to 4 vote, and the non-voter 700 has the newest log.
    fn status(id: u64) -> NodeStatus {
        serde_json::from_value(json!({
            "name": name(&id.to_string()), "memberId": id.to_string(), "clusterId": "c1", "version": "0.1.0", "peerAddress": "",
            "clientUrls": [], "adminUrl": "", "ready": false, "notReadyReason": "", "uptimeSeconds": 1,
            "storage": {"walBytes": 0, "stateBytes": 0, "freeBytes": 0},
            "shards": [{
                "id": 0, "role": "Learner", "term": 9, "commitIndex": 1, "appliedIndex": 1, "lastIndex": id, "hibernating": true,
                "lastTerm": 3 + u64::from(id == 700), "revision": 1, "configIndex": 1, "voters": ids(0..5),
                "learners": ids(5..SIZE), "progress": []
            }]
        }))
        .unwrap()
    }

    fn offer(left: &[NodeStatus], lost: u64) -> Option<MetaOffer> {
        let member =
            |id: String| json!({"id": id, "name": name(&id), "peerAddress": "", "clientUrls": [], "learner": false});
        let members: Vec<_> = ids(0..SIZE).into_iter().map(member).collect();
        let members = serde_json::from_value(json!({"configIndex": 1, "members": members})).unwrap();
        let layout = json!({"version": 1, "members": [], "keyspaces": [], "operations": []});
        let lost: Vec<_> = ids(0..lost).iter().map(|id| name(id)).collect();
        judge(left, &members, &serde_json::from_value(layout).unwrap(), &lost)
    }

    #[test]
    fn two_lost_zones_fit_a_consent_and_a_recovery_that_stopped_halfway_is_offered_again() {
        let mut left: Vec<_> = (667..SIZE).map(status).collect();
        let first = offer(&left, 667).unwrap();
        assert!(
            first.consent.len() <= 1024 && first.consent.contains("and 658 more"),
            "{}",
            first.consent
        );
        assert_eq!(offer(&left, 666), None, "one is silent, and not lost");
        assert_eq!(offer(&left, 668), None, "a lost one answers");
        left[0].cluster_id = Some(first.next_cluster_id.clone());
        assert_eq!(offer(&left, 667).as_ref(), Some(&first));
        left[0].cluster_id = Some("c7".to_owned());
        assert_eq!(offer(&left, 667), None);
        left[1].shards[0].role = "Leader".to_owned();
        assert!(is_needless(&left, &first.consent));
    }

    #[test]
    fn all_survivors_change_their_cluster_before_the_newest_log_is_elected() {
        let request = MetaRecoveryRequest {
            cluster_id: "c1".to_owned(),
            lost: ids(0..699),
            survivors: ids(699..702),
        };
        let moved = next_id("c1", &request.lost);
        let step = |all: &[NodeStatus]| next(all, &request, Some("c1"));
        let mut all = [699, 700, 701, 0].map(status);
        assert_eq!(step(&all[..3]), MetaStep::ChangeCluster(ids(699..702)));
        all[3].shards[0].role = "Leader".to_owned();
        assert_eq!(step(&all), MetaStep::NotNeeded);
        assert_eq!(
            next(&all[1..], &request, moved.as_deref()),
            MetaStep::ChangeCluster(ids(700..702))
        );
        all[0].cluster_id.clone_from(&moved);
        assert_eq!(step(&all), MetaStep::ChangeCluster(ids(700..702)), "one cannot go back");
        all[1].cluster_id.clone_from(&moved);
        assert_eq!(step(&all[..2]), MetaStep::Wait("701".to_owned()));
        all[2].cluster_id = moved;
        assert_eq!(step(&all), MetaStep::Elect("700".to_owned()));
        all[2].cluster_id = Some("c7".to_owned());
        assert_eq!(step(&all), MetaStep::Superseded);
    }
}
