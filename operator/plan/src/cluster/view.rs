//! Converts the members' answers into the planner's input, for every executor.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::{DEFAULT_KEYSPACE, LayoutStatus, MemberList, MemberState, NodeStatus, ShardKind, ShardStatus};

use crate::cluster::guard::quorum;
use crate::cluster::space::rounded;
use crate::model::{Consensus, Group, MemberId, Place, Report};

/// The meta group. Its members are the cluster's members, and its state is the shard map.
pub const META: u64 = 0;

/// The role of a leader in `ShardStatus::role`.
const ROLE_LEADER: &str = "Leader";

/// A member that lacks at most this many entries counts as up to date. That is a few heartbeats of a busy log, which
/// one round of replication closes well within an election timeout.
pub const CAUGHT_UP_LAG: u64 = 4096;

/// Rounds a lag in entries down to a power of two, and that of a replica that counts as up to date to 0. Under load it changes with
/// every observation, and each change of a status is a write to the API server.
pub(crate) fn coarse_lag(entries: u64) -> u64 {
    if entries <= CAUGHT_UP_LAG {
        0
    } else {
        1 << entries.ilog2()
    }
}

/// Converts a member's status.
#[must_use]
pub fn report(status: &NodeStatus) -> Report {
    let mut forecasts = status.storage.forecasts.iter();
    let volume = forecasts.find(|forecast| forecast.keyspace.is_empty());
    Report {
        member_id: MemberId(status.member_id.clone()),
        cluster_id: status.cluster_id.clone(),
        ready: status.ready,
        not_ready_reason: status.not_ready_reason.clone(),
        writes_refused: status.writes_refused.clone(),
        full_in_seconds: volume.and_then(|volume| rounded(volume.seconds)),
        peer_address: status.peer_address.clone(),
        client_urls: status.client_urls.clone(),
        version: status.version.clone(),
        oldest_reader: status.formats.as_ref().map(|formats| formats.oldest_reader.clone()),
    }
}

/// Finds the leader of the members' group: the replica with the highest term that has a quorum. A replica that was cut
/// off a moment ago may still report that it leads, and does not count.
#[must_use]
pub fn leader<'a>(statuses: impl IntoIterator<Item = &'a NodeStatus>) -> Option<&'a NodeStatus> {
    let statuses: Vec<&NodeStatus> = statuses.into_iter().collect();
    leading(replicas(&statuses, META)).map(|(status, _)| status)
}

/// The configuration as the leader reports it. `members` is the leader's `/v1/members`.
#[must_use]
pub fn consensus(leader: &NodeStatus, members: &MemberList) -> Option<Consensus> {
    let shard = shard(leader, META)?;
    let own = MemberId(leader.member_id.clone());
    let mut lag: BTreeMap<MemberId, u64> = shard
        .progress
        .iter()
        .map(|peer| (MemberId(peer.member_id.clone()), peer.lag))
        .collect();
    lag.insert(own.clone(), 0);
    let active = active(leader, shard);
    let caught_up = lag
        .iter()
        .filter(|(id, lag)| **lag <= CAUGHT_UP_LAG && active.contains(*id))
        .map(|(id, _)| id.clone())
        .collect();
    let (voters, mut learners) = (ids(&shard.voters), ids(&shard.learners));
    let mut names = BTreeMap::new();
    for member in &members.members {
        let id = MemberId(member.id.clone());
        // The list may be of another moment than the status.
        if voters.contains(&id) || learners.contains(&id) {
            if !member.learner {
                learners.remove(&id);
            }
            names.insert(id, member.name.clone());
        }
    }
    Some(Consensus {
        group: shard.id,
        leader: own,
        config_index: shard.config_index,
        voters,
        learners,
        names,
        active,
        caught_up,
        lag: lag.into_iter().map(|(id, lag)| (id, coarse_lag(lag))).collect(),
    })
}

/// Every group with voters, combined from the reports of its replicas. Not a shard that was dropped: its replicas close
/// one after the other, and the others miss them.
#[must_use]
pub fn groups<'a>(statuses: impl IntoIterator<Item = &'a NodeStatus>) -> BTreeMap<u64, Group> {
    let statuses: Vec<&NodeStatus> = statuses.into_iter().collect();
    let mut reports: BTreeMap<u64, Vec<(&NodeStatus, &ShardStatus)>> = BTreeMap::new();
    for status in &statuses {
        for shard in &status.shards {
            reports.entry(shard.id).or_default().push((status, shard));
        }
    }
    // Without a leader, the members' copies of the shard map may be old or missing.
    let meta = reports.get(&META).and_then(|meta| leading(meta.clone()));
    // The copy of a member that has left stays as it was.
    let members: BTreeSet<&String> = meta
        .iter()
        .flat_map(|(_, meta)| meta.voters.iter().chain(&meta.learners))
        .collect();
    let follows_map = |status: &NodeStatus| members.contains(&status.member_id);
    reports
        .into_iter()
        .filter_map(|(id, reports)| {
            let in_map = reports
                .iter()
                .any(|(status, shard)| shard.kind.is_some() && follows_map(status));
            let group = group(reports)?;
            (in_map || meta.is_none() || group.leader.is_some()).then_some((id, group))
        })
        .collect()
}

/// The shards of the map that no member reports, because all that hold them are silent.
#[must_use]
pub fn silent_groups<'a>(
    layout: &LayoutStatus,
    statuses: impl IntoIterator<Item = &'a NodeStatus>,
) -> BTreeMap<u64, Group> {
    let answering: BTreeSet<MemberId> = statuses
        .into_iter()
        .map(|status| MemberId(status.member_id.clone()))
        .collect();
    let mut silent = BTreeMap::new();
    for keyspace in &layout.keyspaces {
        for shard in &keyspace.shards {
            let voters = ids(if shard.voters.is_empty() {
                &shard.replicas
            } else {
                &shard.voters
            });
            if !voters.is_empty() && voters.is_disjoint(&answering) {
                let name = format!("shard {} of keyspace {}", shard.id, keyspace.name);
                silent.insert(
                    shard.id,
                    Group {
                        name,
                        voters,
                        ..Group::default()
                    },
                );
            }
        }
    }
    silent
}

fn group(reports: Vec<(&NodeStatus, &ShardStatus)>) -> Option<Group> {
    let leader = leading(reports.clone());
    let (_, told) = match leader {
        Some(leader) => leader,
        None => reports.iter().copied().max_by_key(|(_, shard)| shard.config_index)?,
    };
    let voters = ids(&told.voters);
    if voters.is_empty() {
        return None;
    }
    let (active, caught_up) = match leader {
        Some((status, shard)) => {
            let mut active = active(status, shard);
            let mut lag: BTreeMap<MemberId, u64> = shard
                .progress
                .iter()
                .map(|peer| (MemberId(peer.member_id.clone()), peer.lag))
                .collect();
            lag.insert(MemberId(status.member_id.clone()), 0);
            if shard.hibernating == Some(true) {
                // A hibernating leader gets no heartbeat responses, so the replicas' own reports count.
                for (peer, asleep) in &reports {
                    let id = MemberId(peer.member_id.clone());
                    if asleep.leader == shard.leader && asleep.term == shard.term && !active.contains(&id) {
                        lag.insert(id.clone(), shard.last_index.saturating_sub(asleep.last_index));
                        active.insert(id);
                    }
                }
            }
            let caught_up = active
                .iter()
                .filter(|id| voters.contains(*id) && lag.get(*id).is_some_and(|lag| *lag <= CAUGHT_UP_LAG))
                .cloned()
                .collect();
            (active, caught_up)
        }
        None => (
            reports
                .iter()
                .map(|(status, _)| MemberId(status.member_id.clone()))
                .collect(),
            BTreeSet::new(),
        ),
    };
    Some(Group {
        name: name(told),
        has_default_keys: told.kind == Some(ShardKind::Data) && told.keyspace.as_deref() == Some(DEFAULT_KEYSPACE),
        leader: leader.map(|(status, _)| MemberId(status.member_id.clone())),
        active: active.intersection(&voters).cloned().collect(),
        caught_up,
        voters,
    })
}

fn name(shard: &ShardStatus) -> String {
    match (shard.kind, &shard.keyspace) {
        (Some(ShardKind::Meta), _) => "the meta group".to_owned(),
        (Some(ShardKind::Sequencer), Some(keyspace)) => format!("the sequencer of keyspace {keyspace}"),
        (Some(ShardKind::Sequencer), None) => format!("sequencer {}", shard.id),
        (Some(ShardKind::Data) | None, Some(keyspace)) => format!("shard {} of keyspace {keyspace}", shard.id),
        (Some(ShardKind::Data) | None, None) => format!("shard {}", shard.id),
    }
}

/// The members' entries in the shard map.
#[must_use]
pub fn places(layout: &LayoutStatus) -> BTreeMap<MemberId, Place> {
    layout
        .members
        .iter()
        .map(|member| {
            let place = Place {
                replicas: member.replicas,
                draining: match member.state {
                    MemberState::Active => false,
                    MemberState::Draining => true,
                },
                labels: member.labels.clone(),
            };
            (MemberId(member.id.clone()), place)
        })
        .collect()
}

/// Why no keyspace accepts puts; `None` if one does. The conditions of layouts show single full keyspaces.
#[must_use]
pub fn writes_refused(layout: &LayoutStatus) -> Option<String> {
    let all = !layout.keyspaces.is_empty() && layout.keyspaces.iter().all(|keyspace| keyspace.full);
    let names: Vec<&str> = layout.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
    all.then(|| {
        format!(
            "every keyspace is at its quota ({}): delete keys and compact, or raise spec.quota of its ShardLayout",
            names.join(", ")
        )
    })
}

fn ids(list: &[String]) -> BTreeSet<MemberId> {
    list.iter().cloned().map(MemberId).collect()
}

fn replicas<'a>(statuses: &[&'a NodeStatus], group: u64) -> Vec<(&'a NodeStatus, &'a ShardStatus)> {
    statuses
        .iter()
        .filter_map(|status| shard(status, group).map(|shard| (*status, shard)))
        .collect()
}

/// The leader's report with the highest term, if that leader has a quorum.
fn leading<'a>(reports: Vec<(&'a NodeStatus, &'a ShardStatus)>) -> Option<(&'a NodeStatus, &'a ShardStatus)> {
    reports
        .into_iter()
        .filter(|(_, shard)| shard.role == ROLE_LEADER)
        .filter(|(status, shard)| {
            // A hibernating leader gets no heartbeat responses; its followers keep it until they wake.
            let active = active(status, shard);
            let heard = ids(&shard.voters).intersection(&active).count();
            shard.hibernating == Some(true) || heard >= quorum(shard.voters.len())
        })
        .max_by_key(|(_, shard)| shard.term)
}

/// The replica of a group on a member.
pub(crate) fn shard(status: &NodeStatus, group: u64) -> Option<&ShardStatus> {
    status.shards.iter().find(|shard| shard.id == group)
}

fn active(status: &NodeStatus, shard: &ShardStatus) -> BTreeSet<MemberId> {
    shard
        .progress
        .iter()
        .filter(|peer| peer.recent_active)
        .map(|peer| MemberId(peer.member_id.clone()))
        .chain([MemberId(status.member_id.clone())])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn status(member: &str, shards: Vec<Value>) -> NodeStatus {
        serde_json::from_value(json!({
            "name": member, "memberId": member, "version": "0.1.0", "peerAddress": "", "clientUrls": [], "adminUrl": "",
            "ready": true, "notReadyReason": "", "uptimeSeconds": 1,
            "storage": {"walBytes": 0, "stateBytes": 0, "freeBytes": 0}, "shards": shards
        }))
        .expect("a status")
    }

    fn replica(id: u64, role: &str, kind: Option<&str>) -> Value {
        let progress = json!([{"memberId": "b", "matchIndex": 1, "lag": 0, "recentActive": true}]);
        json!({
            "id": id, "role": role, "term": 1, "commitIndex": 1, "appliedIndex": 1, "lastIndex": 1, "revision": 1,
            "configIndex": 1, "voters": ["a", "b", "c"], "learners": [], "kind": kind,
            "progress": if role == ROLE_LEADER { progress } else { json!([]) }
        })
    }

    #[test]
    fn the_list_of_members_tells_non_voters_from_learners_and_their_shards_count() {
        let mut leader = status("a", vec![replica(0, "Leader", Some("Meta"))]);
        leader.shards[0].learners = ["holds", "waits"].map(str::to_owned).into();
        let listed = [("a", false), ("holds", false), ("waits", true), ("added since", true)].map(
            |(id, learner)| json!({"id": id, "name": id, "peerAddress": "", "clientUrls": [], "learner": learner}),
        );
        let list = serde_json::from_value(json!({"configIndex": 2, "members": listed})).expect("a list");
        let seen = consensus(&leader, &list).expect("a configuration");
        assert!(seen.non_voters().eq([&MemberId("holds".into())]));
        assert_eq!(seen.learners, [MemberId("waits".into())].into());
        let holder = status("holds", vec![replica(7, "Follower", Some("Data"))]);
        assert!(groups([&leader, &holder]).contains_key(&7));
    }

    #[test]
    fn a_lag_that_is_noise_changes_nothing() {
        assert_eq!(
            [0, 1024, 4096, 4097, 9000, u64::MAX].map(coarse_lag),
            [0, 0, 0, 4096, 8192, 1_u64 << 63]
        );
    }

    #[test]
    fn a_shard_that_was_dropped_is_no_group_and_one_without_a_leader_is() {
        let seen = |meta: &str, kind: Option<&str>| {
            let statuses = [
                status("a", vec![replica(0, meta, Some("Meta")), replica(7, "Follower", kind)]),
                status("b", vec![replica(0, "Follower", Some("Meta"))]),
            ];
            groups(&statuses).into_keys().collect::<Vec<u64>>()
        };
        assert_eq!(seen("Leader", None), [0]);
        assert_eq!(seen("Leader", Some("Data")), [0, 7]);
        assert_eq!(seen("Follower", None), [0, 7], "the map is unknown");
    }

    #[test]
    fn the_old_map_of_a_removed_member_keeps_no_merged_shard_alive() {
        let statuses = [
            status("a", vec![replica(0, "Leader", Some("Meta"))]),
            status("removed", vec![replica(8, "Follower", Some("Data"))]),
        ];
        assert_eq!(groups(&statuses).into_keys().collect::<Vec<u64>>(), [0]);
    }
}
