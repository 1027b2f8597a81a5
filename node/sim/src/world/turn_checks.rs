//! Shows each turn of multi-Raft to the invariant checks.

use super::{World, lease_invariants};
use crate::testbed::clock::Clock;
use althing_raft::ids::GroupId;
use althing_raft::io::{Role, View};
use althing_shard::multi_raft::GroupView;
use althing_shard::{Effect, Event};
use std::collections::BTreeSet;

impl World {
    pub(super) fn check_writes(&mut self, number: usize, effects: &[Effect]) {
        let member = self.machines[number].member;
        // The invariant checks hear of writes first: messages of this turn may only promise what was durable before it,
        // and the log with which a new leader begins must be known.
        for effect in effects {
            if let Effect::Write { writes, .. } = effect {
                for write in writes {
                    let view = self.view(number, write.group).map(|view| view.raft);
                    let invariants = self.invariants(write.group);
                    invariants.wrote(member, write);
                    if let Some(view) = view.filter(|view| view.soft.role == Role::Leader) {
                        invariants.leader_commits(member, view.soft.term, view.commit);
                        invariants.changes(member, &view.soft, write);
                    }
                }
            }
        }
    }

    /// Checks the replicas that a turn has touched. Some checks need every turn of a replica, which is too slow for
    /// thousands of groups: they run with one group, and with read leases.
    pub(super) fn check_replicas(&mut self, number: usize, mut touched: BTreeSet<GroupId>) {
        let member = self.machines[number].member;
        let Some(process) = &self.machines[number].process else {
            return;
        };
        let has_leases = self.scenario.conditions.leases.is_some();
        let sees_every_turn = has_leases || !self.scenario.has_shards();
        if sees_every_turn {
            touched.extend(process.multi_raft.groups());
        }
        for group in touched {
            let Some(view) = self.view(number, group) else { continue };
            let invariants = self.invariants(group);
            invariants.commits(member, view.raft.commit);
            let soft = &view.raft.soft;
            invariants.holds(member, &soft.config, view.applied.index);
            if soft.role == Role::Leader {
                invariants.leader_commits(member, soft.term, view.raft.commit);
            }
            if sees_every_turn {
                self.check_backlog(number, group, &view);
                self.check_hibernation(number, group, &view.raft);
            }
            if has_leases {
                self.watch_leases(number, group, view.raft);
            }
        }
    }

    /// A follower with too large an apply backlog takes no more entries.
    fn check_backlog(&mut self, number: usize, group: GroupId, view: &GroupView) {
        let member = self.machines[number].member;
        let Some(process) = &mut self.machines[number].process else {
            return;
        };
        let (follows, bytes) = (
            matches!(view.raft.soft.role, Role::Learner | Role::Follower),
            view.raft.apply_backlog_bytes,
        );
        if !follows || bytes <= self.scenario.conditions.apply_backlog_bytes_max() {
            process.lagged.remove(&group);
            return;
        }
        let (applied, last) = (view.applied.index, view.raft.last.index);
        let before = process.lagged.insert(group, (applied, last));
        if before.is_some_and(|before| before.0 == applied && before.1 < last) {
            self.invariants(group).violation(format!(
                "{member} takes entries up to {last}, and its state machine has {bytes} bytes waiting"
            ));
        }
    }

    fn check_hibernation(&mut self, number: usize, group: GroupId, view: &View) {
        let member = self.machines[number].member;
        let Some(process) = &mut self.machines[number].process else {
            return;
        };
        if !view.hibernates {
            process.asleep.remove(&group);
        } else if process.asleep.insert(group) {
            self.invariants(group).falls_asleep(member, view);
        }
    }

    /// Checks the lease invariants by true time.
    fn watch_leases(&mut self, number: usize, group: GroupId, view: View) {
        let clocks: Vec<Clock> = self.machines.iter().map(|machine| machine.clock).collect();
        let (member, now) = (self.machines[number].member, self.now);
        let seen = (view.lease, view.soft, view.commit);
        let local = |machine: usize| lease_invariants::shown(&clocks, machine, now);
        let broken = self.leases.entry(group).or_default().turn(number, member, seen, &local);
        broken.into_iter().for_each(|text| self.lease_broken(group, text));
    }

    /// Counts a broken lease promise if clocks drift beyond their bound, where it is expected; otherwise it is a
    /// violation.
    pub(super) fn lease_broken(&mut self, group: GroupId, text: String) {
        if self.scenario.conditions.wild() {
            self.counts.wild += 1;
        } else {
            self.invariants(group).violation(text);
        }
    }
}

/// The groups whose state machines report progress.
pub(super) fn applied_groups(events: &[Event]) -> BTreeSet<GroupId> {
    let applied = events.iter().filter_map(|event| match event {
        Event::Applied { group, .. } | Event::Installed { group, .. } => Some(*group),
        Event::Propose { .. }
        | Event::Read { .. }
        | Event::Confirm { .. }
        | Event::SetReads { .. }
        | Event::Configure { .. }
        | Event::Transfer { .. }
        | Event::Resolve { .. }
        | Event::Sequenced { .. }
        | Event::Stamped { .. }
        | Event::Retire { .. }
        | Event::Campaign { .. }
        | Event::Messages(_)
        | Event::PeerSeen { .. }
        | Event::Unreachable(_)
        | Event::StoreStands(_)
        | Event::Written(_)
        | Event::Members { .. }
        | Event::Checkpointed { .. }
        | Event::DropTail { .. }
        | Event::SnapshotBegun { .. }
        | Event::Forgotten { .. }
        | Event::SnapshotSent { .. }
        | Event::SnapshotReceived { .. } => None,
    });
    applied.collect()
}

/// Adds the groups whose commit index, configuration or role an effect may have changed.
pub(super) fn touch(effect: &Effect, touched: &mut BTreeSet<GroupId>) {
    match effect {
        Effect::Write { writes, .. } => touched.extend(writes.iter().map(|write| write.group)),
        Effect::Apply { group, .. } | Effect::Install { group, .. } | Effect::Changed { group, .. } => {
            touched.insert(*group);
        }
        Effect::Compact { .. }
        | Effect::SendStored(_)
        | Effect::Send { .. }
        | Effect::Complete { .. }
        | Effect::SendSnapshot { .. }
        | Effect::Discard { .. }
        | Effect::Stamp { .. }
        | Effect::Retired { .. }
        | Effect::Kept { .. }
        | Effect::LostEntries { .. }
        | Effect::Distrust { .. }
        | Effect::Peers(_) => {}
    }
}
