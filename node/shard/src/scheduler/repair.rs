//! What every plan looks after: missing and left-over replicas, members that join and leave, shard ranges and read
//! specifications that groups lack, and the balance of leaders.

use crate::map::{KeyspaceState, MemberRecord, MemberState, OperationId, SequencePhase, ShardRecord, Work};
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::view::Leader;
use crate::scheduler::{Action, CloseGuard, GroupReport, Subject};
use althing_raft::ids::{GroupId, MemberId};
use althing_store::FREEZE_BIT;
use althing_store::ops::ShardCommand;
use althing_store::partition::RevisionSource;
use std::collections::{BTreeMap, BTreeSet};

impl<'a> PlanBuilder<'a> {
    /// Keeps the map's members equal to those of the meta group, with the labels that they were started with.
    pub(super) fn tend_members(&mut self) {
        for (member, view) in self.view.members() {
            if !self.has_room() {
                return;
            }
            let present = self.state.members.get(member);
            let mut record = present.cloned().unwrap_or(MemberRecord {
                state: MemberState::Active,
                ..MemberRecord::default()
            });
            if !view.name.is_empty() {
                record.name.clone_from(&view.name);
            }
            let labels = view.labels.iter().map(|(name, value)| (name.clone(), value.clone()));
            record.labels.extend(labels);
            record.features = view.features.unwrap_or(record.features);
            if present != Some(&record) {
                let verb = if present.is_some() {
                    "has a new name, release or labels"
                } else {
                    "joins"
                };
                let reason = format!("member {member} {verb}");
                self.put_member(*member, Some(record), reason);
            }
        }
        for member in self.state.members.keys() {
            let gone = !self.view.members().contains_key(member);
            if gone && self.has_room() && self.state.placed_on(*member).is_empty() {
                self.put_member(*member, None, format!("member {member} has left the cluster"));
            }
        }
    }

    /// Gives each group what it lacks, whether or not an operation is under way.
    pub(super) fn tend_groups(&mut self) {
        let mut unborn = BTreeSet::new();
        for operation in self.state.operations.values() {
            match &operation.work {
                Work::Create { group, born: false, .. } => unborn.insert(*group),
                Work::Sequence {
                    sequencer,
                    phase: SequencePhase::Birth,
                    ..
                } => unborn.insert(*sequencer),
                Work::Create { .. }
                | Work::Sequence { .. }
                | Work::Split { .. }
                | Work::Merge { .. }
                | Work::Move { .. } => false,
            };
        }
        for (group, record) in self.state.shards.iter().filter(|(group, _)| !unborn.contains(group)) {
            let leader = self.view.leader(*group);
            let expected: BTreeSet<MemberId> = match leader {
                Some(leader) => leader.seen.config.members(),
                None => record.replicas.iter().copied().collect(),
            };
            for member in expected {
                if self.view.reachable(member)
                    && self.view.replica(member, *group).is_none()
                    && self.may_open(member, *group)
                {
                    let action = Action::Open { member, group: *group };
                    self.act(action, format!("member {member} lacks its replica of shard {group}"));
                }
            }
            if let Some(leader) = leader {
                self.tend_seal(*group, leader);
            }
            if !self.is_busy(*group) {
                self.tend_idle(*group, record);
            }
        }
    }

    /// Whether a member may open an empty replica. The replica of a split's child is created when the member applies
    /// the split, and an empty one would be in its way. A member that got the parent by a snapshot never applies the
    /// split.
    pub(super) fn may_open(&self, member: MemberId, group: GroupId) -> bool {
        let parent = self.state.shards.get(&group).and_then(|record| record.parent);
        let Some(parent) = parent else {
            return true;
        };
        match self.view.replica(member, parent.group) {
            Some(seen) => seen.shard_range.epoch >= parent.epoch,
            // The member may still get the parent, from the split that created the parent, and then apply this split.
            None => {
                let config = self.view.leader(parent.group).map(|leader| &leader.seen.config);
                let listed = self.state.shards.get(&parent.group);
                let expected = config.is_some_and(|config| config.contains(member))
                    || listed.is_some_and(|record| record.replicas.contains(&member));
                !expected
            }
        }
    }

    /// Ends a seal or a drain that came late, for an operation that is over. Ids of operations are never reused, so an
    /// id that was taken and has no row is over for ever. An id that is not taken yet belongs to a newer map.
    fn tend_seal(&mut self, group: GroupId, leader: Leader<'_>) {
        let keyspace = self
            .state
            .shards
            .get(&group)
            .and_then(|record| self.keyspace_of(record));
        let frozen = keyspace.and_then(|keyspace| keyspace.frozen);
        let is_over = |operation: &u64| {
            // A freeze lasts until the close of the same number takes its place.
            let is_wanted = frozen == Some(*operation) || frozen == Some(*operation & !FREEZE_BIT);
            let known = self.state.operations.contains_key(&OperationId(*operation)) || is_wanted;
            !known && *operation & !FREEZE_BIT < self.state.counters.next_operation
        };
        let sealed = leader.seen.sealed.filter(is_over);
        let drained = leader.seen.drained.filter(is_over);
        if let Some(operation) = sealed {
            let command = ShardCommand::Unseal { operation };
            let reason = format!("shard {group} is still sealed for operation {operation}, which is over");
            self.command(leader, group, command, reason);
        } else if let Some(operation) = drained {
            let command = ShardCommand::Undrain { operation };
            let reason = format!("shard {group} is still drained for operation {operation}, which is over");
            self.command(leader, group, command, reason);
        }
    }

    fn tend_idle(&mut self, group: GroupId, record: &ShardRecord) {
        let (Some(leader), Some(keyspace)) = (self.view.leader(group), self.state.keyspaces.get(&record.keyspace))
        else {
            return;
        };
        if keyspace.state != KeyspaceState::Active {
            return;
        }
        let seen = &leader.seen.shard_range;
        if seen.epoch < record.epoch {
            let source = if record.sequencer {
                RevisionSource::Dense
            } else {
                keyspace.source
            };
            let shard_range = record.shard_range(keyspace);
            let command = ShardCommand::Assign { shard_range, source };
            self.command(
                leader,
                group,
                command,
                format!("shard {group} does not have its shard range yet"),
            );
        } else if seen.epoch > record.epoch {
            self.wait(
                Subject::Shard(group),
                format!(
                    "its shard range has epoch {}, the map knows {}",
                    seen.epoch, record.epoch
                ),
            );
        }
        let reads = keyspace.reads.as_ref().map(|spec| {
            if record.sequencer {
                spec.for_leader_only()
            } else {
                spec.clone()
            }
        });
        if let Some(spec) = reads
            && spec != leader.seen.reads
        {
            let action = Action::Reads {
                leader: leader.member,
                group,
                spec,
            };
            let reason = format!("keyspace {:?} wants reads of shard {group} answered so", keyspace.name);
            self.act(action, reason);
        }
    }

    /// Removes replicas that are not needed any more.
    pub(super) fn tend_leftovers(&mut self) {
        let mut closed = 0;
        for (member, view) in self.view.members() {
            if !self.view.reachable(*member) {
                continue;
            }
            for (group, seen) in &view.groups {
                if closed == self.limits.closes {
                    return;
                }
                if let Some((guard, reason)) = self.leftover(*member, *group, seen, &view.groups) {
                    closed += 1;
                    let action = Action::Close {
                        member: *member,
                        group: *group,
                        guard,
                    };
                    self.act(action, reason);
                }
            }
        }
    }

    fn leftover(
        &self,
        member: MemberId,
        group: GroupId,
        seen: &GroupReport,
        others: &BTreeMap<GroupId, GroupReport>,
    ) -> Option<(CloseGuard, String)> {
        if self.is_busy(group) {
            return None;
        }
        let Some(record) = self.state.shards.get(&group) else {
            // A shard that this one was merged into needs its state until the shard has applied the merge, on every
            // member.
            let behind = |(other, seen): (&GroupId, &GroupReport)| {
                let record = self.state.shards.get(other);
                record.is_some_and(|record| seen.shard_range.epoch < record.epoch)
            };
            let forgotten = self.state.is_forgotten(group) && !others.iter().any(behind);
            let guard = CloseGuard::Forgotten {
                incarnation: seen.incarnation,
            };
            return forgotten.then(|| (guard, format!("shard {group} is no more")));
        };
        let leader = self.view.leader(group);
        let member_now = leader.is_some_and(|leader| leader.seen.config.contains(member));
        if member_now || record.replicas.contains(&member) {
            return None;
        }
        // A configuration in which this replica has no vote has committed all that the replica acknowledged.
        let covers = |other: &GroupReport| !other.config.contains(member) && other.applied.up_to_date_with(seen.last);
        let mut witnesses: BTreeSet<MemberId> = record.replicas.iter().copied().collect();
        witnesses.insert(member);
        self.view.replicas(group, &witnesses).any(covers).then(|| {
            let guard = CloseGuard::Unchanged {
                incarnation: seen.incarnation,
                last: seen.last,
            };
            (guard, format!("member {member} holds shard {group} no more"))
        })
    }

    /// Transfers leaderships from members that lead many shards to members that lead at least two fewer, so that
    /// balancing ends.
    pub(super) fn tend_leaders(&mut self) {
        let mut led: BTreeMap<MemberId, usize> = BTreeMap::new();
        for (member, site) in self.placement.sites() {
            if site.active && site.reachable {
                led.insert(*member, 0);
            }
        }
        for group in self.state.shards.keys() {
            if let Some(leader) = self.view.leader(*group)
                && let Some(count) = led.get_mut(&leader.member)
            {
                *count += 1;
            }
        }
        if led.values().max().unwrap_or(&0) < &(led.values().min().unwrap_or(&0) + 2) {
            return;
        }
        let mut idle: BTreeMap<MemberId, Vec<GroupId>> = BTreeMap::new();
        for group in self.state.shards.keys() {
            if let Some(leader) = self.view.leader(*group)
                && !self.is_busy(*group)
                && !leader.seen.config.is_joint()
            {
                idle.entry(leader.member).or_default().push(*group);
            }
        }
        let mut busiest: Vec<(usize, MemberId)> = led.iter().map(|(member, count)| (*count, *member)).collect();
        busiest.sort_unstable_by(|a, b| b.cmp(a));
        let mut left = self.limits.transfers;
        for (count, member) in busiest {
            let groups = idle.remove(&member).unwrap_or_default();
            for group in groups {
                if left == 0 {
                    return;
                }
                let Some(leader) = self.view.leader(group) else {
                    continue;
                };
                let heirs = leader.seen.config.voters.iter().copied();
                let heirs = heirs.filter_map(|heir| Some((*led.get(&heir)?, heir)));
                let heirs = heirs.filter(|(_, heir)| self.view.caught_up(leader, *heir));
                let Some((least, to)) = heirs.min() else {
                    continue;
                };
                if led.get(&member).copied().unwrap_or(count) < least + 2 {
                    continue;
                }
                left -= 1;
                *led.entry(member).or_default() -= 1;
                *led.entry(to).or_default() += 1;
                let action = Action::Transfer {
                    leader: member,
                    group,
                    to,
                };
                self.act(action, format!("member {member} leads more shards than member {to}"));
            }
        }
    }
}
