//! Decides which operations begin.

use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState, MergePhase, ShardRecord, Work};
use crate::placement::PlacementFault;
use crate::scheduler::Subject;
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::view::Leader;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::partition::{Partitioning, RevisionSource};
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Most shards with a fault for which one plan searches better places. Each search goes over all members; later plans
/// take the rest.
const LOOKS_MAX: usize = 512;

impl<'a> PlanBuilder<'a> {
    /// Begins the operations that are needed and possible: first what keeps keyspaces from serving, then repairs, then
    /// splits and merges, and balancing last.
    pub(super) fn choose(&mut self) {
        let keyspaces: Vec<(KeyspaceId, &KeyspaceRecord)> =
            self.state.keyspaces.iter().map(|(id, record)| (*id, record)).collect();
        for (id, keyspace) in &keyspaces {
            match keyspace.state {
                KeyspaceState::Creating => {
                    if self.shards_of(*id).is_empty() && self.may_begin() {
                        self.begin_create(*id, keyspace);
                    }
                }
                KeyspaceState::Dropping => self.take_down(*id, keyspace),
                KeyspaceState::Active => {}
            }
        }
        let healthy = self.repair();
        let mut settled = true;
        for (id, keyspace) in &keyspaces {
            match keyspace.state {
                KeyspaceState::Active => settled &= self.reshape(*id, keyspace),
                KeyspaceState::Creating | KeyspaceState::Dropping => settled = false,
            }
        }
        if self.view.load().is_reported() {
            self.balance(healthy, settled);
        } else if healthy && settled {
            self.even_out();
        }
    }

    /// Removes a dropped keyspace from the map. `tend_leftovers` then removes its replicas.
    fn take_down(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord) {
        let operations = self.state.operations.iter().filter(|(_, row)| row.keyspace == id);
        let operations: Vec<_> = operations.map(|(operation, _)| *operation).collect();
        let groups = self.state.shards.iter().filter(|(_, shard)| shard.keyspace == id);
        let groups: Vec<GroupId> = groups.map(|(group, _)| *group).collect();
        for operation in operations {
            if !self.has_room() {
                return;
            }
            self.end(operation, format!("keyspace {:?} is dropped", keyspace.name));
        }
        for group in groups {
            if !self.has_room() {
                return self.because(format!("keyspace {:?} is dropped, part by part", keyspace.name));
            }
            self.put_shard(group, None);
        }
        self.put_keyspace(id, None);
        self.because(format!("keyspace {:?} is dropped", keyspace.name));
    }

    /// The leader of a shard, if an operation may begin on the shard: a majority of its replicas is caught up, and it
    /// is as the map says.
    pub(super) fn fit(&self, group: GroupId, record: &ShardRecord) -> Option<Leader<'a>> {
        let leader = self.view.leader(group)?;
        let config = &leader.seen.config;
        let settled = !config.is_joint() && config.learners.is_empty() && config.voters.iter().eq(&record.replicas);
        let known = leader.seen.shard_range.epoch == record.epoch && leader.seen.sealed.is_none();
        let well = || self.view.has_quorum(leader) && !self.view.is_suspended(leader.member, group);
        (!self.is_busy(group) && settled && known && well()).then_some(leader)
    }

    /// Begins to move replicas that are in wrong places. Returns whether nothing can be repaired, now or soon.
    fn repair(&mut self) -> bool {
        let mut faults: Vec<(Option<PlacementFault>, GroupId, BTreeSet<MemberId>)> = Vec::new();
        for (group, record) in &self.state.shards {
            let active = self
                .keyspace_of(record)
                .is_some_and(|keyspace| keyspace.state == KeyspaceState::Active);
            if self.is_busy(*group) || !active {
                continue;
            }
            let Some(leader) = self.view.leader(*group) else {
                self.wait(Subject::Shard(*group), "it has no leader that answers");
                continue;
            };
            // A move would never end, and keep its turn from other shards.
            if self.view.is_suspended(leader.member, *group) {
                self.wait(Subject::Shard(*group), "it is suspended");
                continue;
            }
            let config = &leader.seen.config;
            if config.is_joint() {
                continue;
            }
            let want = self.keyspace_of(record).and_then(|keyspace| keyspace.replicas);
            let fault = self.placement.fault(&config.voters, want);
            let unclean = !config.learners.is_empty() || !config.voters.iter().eq(&record.replicas);
            if fault.is_some() || unclean {
                faults.push((fault, *group, config.voters.clone()));
            }
        }
        faults.sort_by_key(|(fault, group, _)| (fault.is_none(), *fault, *group));
        let looks = LOOKS_MAX.max(self.limits.operations);
        if faults.len() > looks {
            // Begins elsewhere in each plan, so that shards that cannot be repaired do not hide the others for ever.
            let turn = usize::try_from(self.view.wall_seconds()).unwrap_or_default() * looks % faults.len();
            faults.rotate_left(turn);
        }
        let mut healthy = faults.len() <= looks;
        for (fault, group, current) in faults.into_iter().take(looks) {
            let giver = self.view.leader(group).map(|leader| leader.member);
            let gives = fault.is_none_or(|fault| fault == PlacementFault::Surplus);
            let waits = !gives && giver.is_some_and(|giver| self.copies_left(giver) == 0);
            if waits || !self.may_begin() {
                healthy = false;
            } else {
                healthy &= !self.repair_one(group, fault, &current);
            }
        }
        healthy
    }

    /// Begins to move one shard's replicas. Returns whether it does, or will soon.
    fn repair_one(&mut self, group: GroupId, fault: Option<PlacementFault>, current: &BTreeSet<MemberId>) -> bool {
        let Some(record) = self.state.shards.get(&group) else {
            return false;
        };
        let Some(keyspace) = self.keyspace_of(record) else {
            return false;
        };
        let mut desired = self.placement.desired(group, current, keyspace.replicas);
        let shortage = self.newcomer_shortage(group, current, &desired);
        if shortage.is_some() {
            desired = self.desired_with_room(group, current, keyspace.replicas);
        }
        let leader = self.view.leader(group);
        let learners = leader.is_some_and(|leader| !leader.seen.config.learners.is_empty());
        let to: Vec<MemberId> = desired.iter().copied().collect();
        if desired == *current && !learners {
            if record.replicas != to {
                let record = ShardRecord {
                    replicas: to,
                    ..record.clone()
                };
                self.put_shard(group, Some(record));
                self.because(format!("the replicas of shard {group} are elsewhere than the map says"));
                return true;
            }
            if let Some(fault) = fault {
                let why = shortage.as_deref().unwrap_or("there is no better place");
                self.wait(Subject::Shard(group), format!("{}, and {why}", wrong(fault)));
            }
            return false;
        }
        if !self.may_copy(group, current, &desired) {
            self.wait(
                Subject::Shard(group),
                "it waits for other copies to or from its members",
            );
            return true;
        }
        let why = fault.map_or("an earlier change was left half done", wrong);
        self.begin(
            record.keyspace,
            Work::Move { group, to },
            format!("shard {group}: {why}"),
        );
        true
    }

    pub(super) fn keyspace_of(&self, record: &ShardRecord) -> Option<&'a KeyspaceRecord> {
        self.state.keyspaces.get(&record.keyspace)
    }

    /// Begins splits or merges until a keyspace has as many shards as wanted. Returns whether it has, and nothing is
    /// under way.
    fn reshape(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord) -> bool {
        if keyspace.frozen.is_some() {
            let reason = format!(
                "it is frozen for a rollback or a move, and refuses writes; if neither runs, send DELETE /v1/keyspaces/{}/freeze",
                keyspace.name
            );
            self.wait(Subject::Keyspace(id), reason);
            return true;
        }
        let mut planned = self.shards_of(id).len();
        let mut quiet = true;
        for operation in self
            .state
            .operations
            .values()
            .filter(|operation| operation.keyspace == id)
        {
            match operation.work {
                Work::Split { cancelled: false, .. } => planned += 1,
                Work::Merge {
                    phase: MergePhase::Unseal,
                    ..
                }
                | Work::Split { cancelled: true, .. } => {}
                Work::Merge { .. } => planned -= 1,
                Work::Move { .. } => continue,
                Work::Create { .. } | Work::Sequence { .. } => return false,
            }
            quiet = false;
        }
        let declared = keyspace.declared_shards();
        let wanted = planned.min(declared.max as usize).max(declared.min as usize);
        self.record_shard_count(id, keyspace, wanted);
        let operations_left = self.operations_left();
        if planned < wanted {
            self.split_some(id, keyspace, wanted - planned);
        } else if planned > wanted {
            self.merge_some(id, keyspace, planned - wanted);
        } else {
            self.autoscale(id, keyspace, quiet);
        }
        quiet && planned == wanted && self.operations_left() == operations_left
    }

    fn split_some(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, count: usize) {
        let shards: Vec<(GroupId, &ShardRecord, Leader<'a>)> = self
            .shards_of(id)
            .iter()
            .filter_map(|(group, record)| Some((*group, *record, self.fit(*group, record)?)))
            .collect();
        if keyspace.source == RevisionSource::Dense {
            match shards.first() {
                Some((shard, ..)) if self.may_begin() => self.begin_sequence(id, keyspace, *shard),
                Some(_) | None => self.wait(Subject::Keyspace(id), "its shard is busy; then it gets a sequencer"),
            }
            return;
        }
        let mut cuts = match keyspace.partitioning {
            Partitioning::Range => self.range_cuts(id, keyspace, &shards),
            Partitioning::Hash { slots, .. } => hash_cuts(slots, &shards),
        };
        if cuts.len() < count {
            let all = self.shards_of(id);
            let busy = all.iter().find(|(group, _)| self.is_busy(*group));
            let unfit = all.iter().find(|(group, record)| self.fit(*group, record).is_none());
            let (busy, unfit) = (busy.map(|(group, _)| *group), unfit.map(|(group, _)| *group));
            let why = unsplittable(busy, unfit, keyspace.partitioning);
            self.wait(Subject::Keyspace(id), why);
        }
        cuts.truncate(count);
        for (parent, at, why) in cuts {
            let Some(record) = self.state.shards.get(&parent) else {
                continue;
            };
            if !self.may_begin() {
                break;
            }
            let child = self.next_group();
            let work = Work::Split {
                parent,
                child,
                at,
                epoch: record.epoch,
                cancelled: false,
            };
            self.begin(id, work, format!("shard {parent} is split: {why}"));
        }
    }

    /// Possible splits, best first, one per shard: at keys that the specification names, then where most data and
    /// writes are.
    fn range_cuts(
        &self,
        id: KeyspaceId,
        keyspace: &KeyspaceRecord,
        shards: &[(GroupId, &ShardRecord, Leader<'a>)],
    ) -> Vec<(GroupId, Bytes, String)> {
        let mut starts: BTreeSet<&Bytes> = self
            .shards_of(id)
            .iter()
            .map(|(_, record)| &record.span.start)
            .collect();
        for operation in self.state.operations.values() {
            if let Work::Split { at, .. } = &operation.work
                && operation.keyspace == id
            {
                starts.insert(at);
            }
        }
        let mut cuts: BTreeMap<GroupId, ()> = BTreeMap::new();
        let mut found = Vec::new();
        for key in keyspace.split_keys.iter().filter(|key| !starts.contains(key)) {
            let shard = shards.iter().find(|(_, record, _)| record.span.contains(key));
            if let Some((group, ..)) = shard
                && cuts.insert(*group, ()).is_none()
            {
                found.push((*group, key.clone(), "the specification names this key".to_owned()));
            }
        }
        let (bytes, writes) = shards.iter().fold((1, 1), |(bytes, writes), (.., leader)| {
            (bytes + leader.seen.bytes, writes + leader.seen.writes_per_second)
        });
        // Shares of the keyspace in millionths, so that bytes and writes can be added.
        let share = |part: u64, whole: u64| u128::from(part) * 1_000_000 / u128::from(whole);
        let mut by_weight: Vec<_> = shards
            .iter()
            .filter(|(group, ..)| !cuts.contains_key(group))
            .filter_map(|(group, record, leader)| {
                let at = leader.seen.middle.clone()?;
                let inside = at > record.span.start && record.span.contains(&at);
                let weight = share(leader.seen.bytes, bytes) + share(leader.seen.writes_per_second, writes);
                inside.then(|| {
                    let why = format!(
                        "it holds {} bytes and takes {} writes a second",
                        leader.seen.bytes, leader.seen.writes_per_second
                    );
                    (weight, *group, at, why)
                })
            })
            .collect();
        by_weight.sort_by_key(|(weight, group, ..)| (Reverse(*weight), *group));
        found.extend(by_weight.into_iter().map(|(_, group, at, why)| (group, at, why)));
        found
    }

    fn merge_some(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, count: usize) {
        let shards = self.shards_of(id).to_vec();
        let mut pairs = Vec::new();
        let mut obstacle = None;
        for pair in shards.windows(2) {
            let [(left, left_record), (right, right_record)] = pair else {
                continue;
            };
            let (Some(left_leader), Some(right_leader)) =
                (self.fit(*left, left_record), self.fit(*right, right_record))
            else {
                continue;
            };
            if let Some(why) = self.obstacle(&[(*left, left_leader), (*right, right_leader)]) {
                obstacle = Some(why);
                continue;
            }
            let slots = match keyspace.partitioning {
                Partitioning::Range => 0,
                Partitioning::Hash { slots, .. } => {
                    slot_of(&right_record.span.end).unwrap_or(slots)
                        - slot_of(&Some(left_record.span.start.clone())).unwrap_or(0)
                }
            };
            let named = keyspace.split_keys.contains(&right_record.span.start);
            let bytes = left_leader.seen.bytes + right_leader.seen.bytes;
            pairs.push((named, slots, bytes, *left, *right));
        }
        pairs.sort_unstable();
        let mut taken = BTreeSet::new();
        let mut begun = 0;
        for (_, _, bytes, left, right) in pairs {
            if begun == count || !self.may_begin() {
                return;
            }
            let from: BTreeSet<MemberId> = self.state.shards[&right].replicas.iter().copied().collect();
            let to: BTreeSet<MemberId> = self.state.shards[&left].replicas.iter().copied().collect();
            obstacle = self.newcomer_shortage(right, &from, &to).or(obstacle);
            if taken.contains(&left) || taken.contains(&right) || !self.may_copy(right, &from, &to) {
                continue;
            }
            taken.extend([left, right]);
            begun += 1;
            let work = Work::Merge {
                left,
                right,
                phase: MergePhase::Align,
            };
            let reason = format!("shards {left} and {right} become one: together they hold the least, {bytes} bytes");
            self.begin(id, work, reason);
        }
        if begun < count {
            let why = obstacle.unwrap_or_else(|| "their neighbours are busy".to_owned());
            self.wait(
                Subject::Keyspace(id),
                format!("{} fewer shards are wanted and {why}", count - begun),
            );
        }
    }

    /// Why two healthy shards cannot be merged now: every replica has to take part in a merge.
    pub(super) fn obstacle(&self, pair: &[(GroupId, Leader<'_>)]) -> Option<String> {
        if let Some(member) = pair.iter().find_map(|(group, _)| self.silent_member(*group)) {
            return Some(format!("member {member} does not answer"));
        }
        if let Some(why) = self.distance(pair) {
            return Some(why);
        }
        let members = pair.iter().flat_map(|(_, leader)| leader.seen.config.members());
        let pause = members.filter_map(|member| self.view.pause(member)).max()?;
        let seconds = pause.as_secs() + 1;
        Some(format!(
            "a merge was given up, so the next one waits for {seconds} seconds"
        ))
    }

    /// Begins moves from members with many replicas to members with few.
    fn even_out(&mut self) {
        let most = self.operations_left();
        if most == 0 || self.placement.is_even() {
            return;
        }
        let mut movable = BTreeMap::new();
        for (group, record) in &self.state.shards {
            if self.fit(*group, record).is_some() {
                movable.insert(*group, record.replicas.iter().copied().collect::<BTreeSet<_>>());
            }
        }
        let found = self
            .placement
            .relief(&movable, most, |member, given| given < self.copies_left(member));
        for relief in found {
            let mut to = movable[&relief.group].clone();
            to.remove(&relief.from);
            to.insert(relief.to);
            if !self.may_begin() || !self.may_copy(relief.group, &movable[&relief.group], &to) {
                continue;
            }
            let work = Work::Move {
                group: relief.group,
                to: to.into_iter().collect(),
            };
            let reason = format!(
                "shard {}: member {} holds more replicas than member {}",
                relief.group, relief.from, relief.to
            );
            self.begin(self.state.shards[&relief.group].keyspace, work, reason);
        }
    }
}

/// Why a keyspace gets no further shard now, with the next step. `busy` is a shard with an operation, and `unfit` one
/// that is not as the map says.
fn unsplittable(busy: Option<GroupId>, unfit: Option<GroupId>, partitioning: Partitioning) -> String {
    match (busy, unfit, partitioning) {
        (Some(busy), _, _) => format!("shard {busy} is busy, and can be split when its operation has ended"),
        (None, Some(unfit), _) => {
            format!("shard {unfit} can be split when it has a leader and its replicas are as the shard map says")
        }
        (None, None, Partitioning::Range) => {
            "too few keys to split further. Write more keys, or name split keys in `spec.partitioning.range.splitKeys`"
                .to_owned()
        }
        (None, None, Partitioning::Hash { .. }) => {
            "each shard has a single hash slot, so there cannot be more shards. Lower `spec.shards`".to_owned()
        }
    }
}

/// Describes a fault, for a sentence.
fn wrong(fault: PlacementFault) -> &'static str {
    match fault {
        PlacementFault::Dead => "one of its members has been silent for long",
        PlacementFault::Missing => "it has fewer replicas than wanted",
        PlacementFault::Leaving => "one of its members leaves",
        PlacementFault::Crowded => "two of its replicas would fail together",
        PlacementFault::Surplus => "it has more replicas than wanted",
    }
}

/// The first slot after a boundary between hash shards; `None` at both ends of the keyspace.
fn slot_of(boundary: &Option<Bytes>) -> Option<u32> {
    let bytes: [u8; 4] = boundary.as_ref()?.get(..4)?.try_into().ok()?;
    Some(u32::from_be_bytes(bytes))
}

/// Splits hash shards in half: the one with most slots first, and among equals the one with most bytes.
fn hash_cuts(slots: u32, shards: &[(GroupId, &ShardRecord, Leader<'_>)]) -> Vec<(GroupId, Bytes, String)> {
    let mut cuts: Vec<_> = shards
        .iter()
        .filter_map(|(group, record, leader)| {
            let first = slot_of(&Some(record.span.start.clone())).unwrap_or(0);
            let behind = slot_of(&record.span.end).unwrap_or(slots);
            let width = behind.saturating_sub(first);
            (width > 1).then(|| (width, leader.seen.bytes, *group, first + width / 2))
        })
        .collect();
    cuts.sort_by_key(|(width, bytes, group, _)| (Reverse((*width, *bytes)), *group));
    cuts.into_iter()
        .map(|(width, _, group, at)| {
            let at = Bytes::copy_from_slice(&at.to_be_bytes());
            (group, at, format!("it holds {width} slots, the most"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_against_a_split_is_the_one_that_holds() {
        let hash = Partitioning::Hash {
            slots: 2,
            prefix_segments: None,
        };
        for (busy, unfit, partitioning, expected) in [
            (Some(3), Some(3), Partitioning::Range, "shard 3 is busy"),
            (
                None,
                Some(4),
                Partitioning::Range,
                "shard 4 can be split when it has a leader",
            ),
            (None, None, Partitioning::Range, "too few keys"),
            (None, None, hash, "each shard has a single hash slot"),
        ] {
            let why = unsplittable(busy.map(GroupId), unfit.map(GroupId), partitioning);
            assert!(why.starts_with(expected), "{why}");
        }
    }
}
