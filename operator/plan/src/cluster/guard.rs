//! Quorum arithmetic: decides which voters may stop or leave.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::MemberCount;

use crate::cluster::disruption::DisruptionJudge;
use crate::cluster::view::META;
use crate::model::{Consensus, Desired, Group, MemberId, Observed, Plan, Step};

/// How many of `voters` are a majority.
#[must_use]
pub(crate) const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Why a voter may not go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct QuorumShortage {
    /// Voters that would answer without it.
    pub(crate) active: usize,
    /// Voters that would have to answer.
    pub(crate) needed: usize,
}

/// Whether the configuration without `member` has a quorum of voters that answer. Learners may always leave.
pub(crate) fn may_remove(consensus: &Consensus, member: &MemberId) -> Result<(), QuorumShortage> {
    if !consensus.voters.contains(member) {
        return Ok(());
    }
    let rest: BTreeSet<&MemberId> = consensus.voters.iter().filter(|voter| *voter != member).collect();
    let active = rest.iter().filter(|voter| consensus.active.contains(**voter)).count();
    let needed = quorum(rest.len());
    if !rest.is_empty() && active >= needed {
        Ok(())
    } else {
        Err(QuorumShortage {
            active,
            needed: needed.max(1),
        })
    }
}

/// The number of voters and non-voters that a disruption budget must protect: those of the configuration, and one that this plan
/// promotes. Without a leader, a member says what the configuration was; if none does, it is the declared number.
#[must_use]
pub fn voters(desired: &Desired, observed: &Observed, plan: &Plan) -> usize {
    let declared = usize::try_from(desired.members).expect("invariant: at most 1,000 members");
    let promotes = |consensus: &Consensus| {
        let mut steps = plan.steps.iter();
        steps.any(|planned| matches!(&planned.step, Step::Promote { member, .. } if !consensus.is_promoted(member)))
    };
    let meta = observed.groups.get(&META).filter(|_| !desired.is_large());
    observed
        .consensus
        .as_ref()
        .map(|consensus| consensus.promoted().count() + usize::from(promotes(consensus)))
        .or_else(|| meta.map(|group| group.voters.len()))
        .unwrap_or(declared)
}

/// Whether the configuration has a quorum of voters that answer while `member` is stopped. To stop a silent voter costs
/// nothing.
pub(crate) fn may_stop(consensus: &Consensus, member: &MemberId) -> Result<(), QuorumShortage> {
    if !consensus.voters.contains(member) || !consensus.active.contains(member) {
        return Ok(());
    }
    let active = consensus
        .voters
        .iter()
        .filter(|voter| *voter != member && consensus.active.contains(*voter))
        .count();
    let needed = quorum(consensus.voters.len());
    if active >= needed {
        Ok(())
    } else {
        Err(QuorumShortage { active, needed })
    }
}

/// How many voters every group can lose at the same time. Groups with one voter can lose none, and do not count.
#[must_use]
pub fn spare(groups: &BTreeMap<u64, Group>) -> Option<usize> {
    groups
        .values()
        .map(|group| group.voters.len())
        .filter(|voters| *voters > 1)
        .map(|voters| voters - quorum(voters))
        .min()
}

/// How many of `voters` may be unready, for a disruption budget. It is less than [`spare`] while a ready member's replica is
/// missing or behind: a member stays ready for its other keyspaces.
#[must_use]
pub fn spare_for_drains(observed: &Observed, voters: usize) -> Option<usize> {
    let reports = observed.slots.values().filter_map(|slot| slot.report.as_ref());
    let unready = voters.saturating_sub(reports.filter(|report| report.ready).count());
    let margins = observed
        .groups
        .values()
        .filter(|group| group.voters.len() > 1)
        .map(|group| {
            let working = if group.leader.is_some() {
                &group.caught_up
            } else {
                &group.active
            };
            working.len().saturating_sub(quorum(group.voters.len()))
        });
    Some(spare(&observed.groups)?.min(unready + margins.min()?))
}

/// Whether an eviction might lose data, because a claim is being deleted under a pod whose shards cannot spare it.
#[must_use]
pub fn holds_drains(desired: &Desired, state: &Observed) -> bool {
    DisruptionJudge::new(desired, state).holds_drains()
}

/// How many pods a disruption budget must keep ready; `None` if it could only block drains. Drains may stop as many members as
/// the weakest group can spare. Voters and non-voters count, because a learner is never ready.
#[must_use]
pub fn min_available(desired: &Desired, state: &Observed, plan: &Plan) -> Option<usize> {
    if holds_drains(desired, state) {
        // More than there can be, with a member that stands in: a budget that is met lets unready pods go.
        return Some(state.slots.len().max(desired.members as usize) + 2);
    }
    let voters = voters(desired, state, plan);
    needed_ready(voters, spare_for_drains(state, voters))
}

/// `shards` is how many members the weakest shard can spare.
fn needed_ready(voters: usize, shards: Option<usize>) -> Option<usize> {
    if voters <= 1 {
        return None;
    }
    // Unknown groups of a large cluster may have three voters.
    let shards = shards.or((voters >= MemberCount::LARGE_MIN as usize).then_some(1));
    let most = (voters - 1) / 2;
    Some(voters - shards.map_or(most, |shards| shards.min(most)))
}

/// How many more members may fail before the weakest group loses its quorum: negative if it has, and `None` if no group was
/// observed.
#[must_use]
pub fn spare_now(groups: &BTreeMap<u64, Group>) -> Option<i64> {
    weakest(groups).map(margin)
}

/// The group with the fewest voters to spare. A working group with one voter is as declared, and counts only if all are such.
pub(crate) fn weakest(groups: &BTreeMap<u64, Group>) -> Option<&Group> {
    let rank = |group: &&Group| (group.voters.len() == 1 && margin(group) == 0, margin(group));
    groups.values().min_by_key(rank)
}

/// Active voters beyond the quorum.
pub(crate) fn margin(group: &Group) -> i64 {
    let signed = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    signed(group.active.len()) - signed(quorum(group.voters.len()))
}

/// The first group that has no quorum.
pub(crate) fn without_quorum(groups: &BTreeMap<u64, Group>) -> Option<&Group> {
    groups
        .values()
        .find(|group| group.active.len() < quorum(group.voters.len()))
}

/// How many voters of a group answer, as a clause.
pub(crate) fn count_voters(group: &Group) -> String {
    format!(
        "{} of {} voters of {} answer, {} are needed",
        group.active.len(),
        group.voters.len(),
        group.name,
        quorum(group.voters.len())
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::disruption::needed_by;

    fn consensus(voters: &[&str], active: &[&str]) -> Consensus {
        let ids = |names: &[&str]| {
            names
                .iter()
                .map(|name| MemberId((*name).to_owned()))
                .collect::<BTreeSet<_>>()
        };
        Consensus {
            group: 0,
            leader: MemberId(active[0].to_owned()),
            config_index: 1,
            voters: ids(voters),
            learners: BTreeSet::new(),
            names: BTreeMap::new(),
            active: ids(active),
            caught_up: ids(active),
            lag: BTreeMap::new(),
        }
    }

    fn id(name: &str) -> MemberId {
        MemberId(name.to_owned())
    }

    #[test]
    fn a_dead_voter_of_three_may_be_removed_and_a_live_one_may_not_while_it_is_dead() {
        let three = consensus(&["a", "b", "c"], &["a", "b"]);
        assert_eq!(may_remove(&three, &id("c")), Ok(()));
        assert_eq!(
            may_remove(&three, &id("b")),
            Err(QuorumShortage { active: 1, needed: 2 })
        );
    }

    #[test]
    fn the_last_voter_is_never_removed() {
        assert!(may_remove(&consensus(&["a"], &["a"]), &id("a")).is_err());
    }

    #[test]
    fn one_of_three_may_be_stopped_only_while_all_answer() {
        assert_eq!(
            may_stop(&consensus(&["a", "b", "c"], &["a", "b", "c"]), &id("b")),
            Ok(())
        );
        assert_eq!(
            may_stop(&consensus(&["a", "b", "c"], &["a", "b"]), &id("b")),
            Err(QuorumShortage { active: 1, needed: 2 })
        );
        assert_eq!(
            may_stop(&consensus(&["a", "b", "c"], &["a", "b"]), &id("c")),
            Ok(()),
            "it is down already"
        );
    }

    #[test]
    fn drains_may_stop_what_the_voters_and_the_weakest_shard_can_spare() {
        for (voters, shards, needed) in [
            (1, None, None),
            (1, Some(0), None),
            (2, None, Some(2)),
            (3, None, Some(2)),
            (4, None, Some(3)),
            (5, None, Some(3)),
            (5, Some(1), Some(4)),
            (5, Some(2), Some(3)),
            (30, None, Some(29)),
            (30, Some(1), Some(29)),
            (30, Some(2), Some(28)),
        ] {
            assert_eq!(needed_ready(voters, shards), needed, "{voters} voters, {shards:?}");
        }
    }

    fn group(name: &str, voters: &[&str], caught_up: &[&str]) -> Group {
        let of = consensus(voters, caught_up);
        Group {
            name: name.into(),
            has_default_keys: false,
            leader: Some(of.leader),
            voters: of.voters,
            active: of.active.clone(),
            caught_up: of.active,
        }
    }

    #[test]
    fn a_member_is_needed_while_any_group_would_miss_it() {
        let groups = BTreeMap::from([
            (0, group("the meta group", &["a", "b", "c"], &["a", "b", "c"])),
            (7, group("shard 7", &["a", "b", "d"], &["a", "b"])),
            (8, group("shard 8", &["c"], &["c"])),
        ]);
        let why = needed_by(&groups, &id("b"));
        assert_eq!(
            why.as_deref(),
            Some("without it 1 voters of shard 7 would be caught up, and 2 are needed")
        );
        assert_eq!(needed_by(&groups, &id("d")), None, "it is down already");
        assert_eq!(needed_by(&groups, &id("c")), None, "one replica was asked for");
        let mut behind = groups;
        let leaderless = behind.get_mut(&7).expect("a group");
        (leaderless.leader, leaderless.caught_up) = (None, BTreeSet::new());
        assert_eq!(
            needed_by(&behind, &id("a")).as_deref(),
            Some("shard 7 has no leader that answers")
        );
    }

    #[test]
    fn the_smallest_group_says_how_many_may_be_down() {
        let five = ["a", "b", "c", "d", "e"];
        let groups = BTreeMap::from([
            (0, group("the meta group", &five, &five)),
            (7, group("shard 7", &["a", "b", "d"], &["a"])),
            (8, group("shard 8", &["c"], &["c"])),
        ]);
        assert_eq!(spare(&groups), Some(1));
        assert_eq!(spare(&BTreeMap::new()), None);
        assert_eq!(spare_now(&BTreeMap::new()), None);
        for (active, expected) in [(3, 1), (2, 0), (1, -1)] {
            let mut groups = groups.clone();
            groups.insert(7, group("shard 7", &five[..3], &five[..active]));
            assert_eq!(spare_now(&groups), Some(expected));
        }
        assert_eq!(
            without_quorum(&groups).map(count_voters).as_deref(),
            Some("1 of 3 voters of shard 7 answer, 2 are needed")
        );
    }
}
