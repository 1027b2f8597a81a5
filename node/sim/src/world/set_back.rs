//! Sets a volume back to an earlier copy, and handles the consequences.

use super::World;
use super::nemesis::FaultStep;
use super::todo::Todo;
use crate::testbed::conditions::MS;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::io::LostEntries;
use althing_store::MemStore;
use althing_wal::sim_disk::SimDisk;
use std::collections::BTreeMap;

/// How often, and for how long, the world looks for a moment at which a volume may be set back.
const LOOK: u64 = 10 * MS;
const LOOK_FOR: u64 = 5_000 * MS;

/// A copy of a machine's volumes, made while its process ran.
pub(crate) struct Copied {
    disk: SimDisk,
    checkpoint: MemStore,
    /// Of each group at that time: what the member had, and the index of the newest configuration.
    groups: BTreeMap<GroupId, (Durable, Index)>,
    at: u64,
}

/// What a member has made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Durable {
    pub(crate) last: Index,
    pub(crate) vote: (Term, Option<MemberId>),
}

impl World {
    /// Copies the volumes of a machine, to set them back later.
    pub(super) fn copy_volumes(&mut self, number: usize, down_ns: u64) {
        if !self.can_lose(number) {
            return;
        }
        let machine = &self.machines[number];
        let copied = Copied {
            disk: machine.disk.copy(),
            checkpoint: machine.checkpoint.fork(),
            groups: self
                .group_invariants
                .iter()
                .map(|(group, invariants)| (*group, (invariants.durable(machine.member), invariants.config().index)))
                .collect(),
            at: self.now,
        };
        self.machines[number].volume.copied = Some(copied);
        let machine = number;
        self.schedule(LOOK, FaultStep::SetBack { machine, down_ns });
    }

    /// Sets a volume back, so that its member loses entries that it acknowledged, as soon as the cluster can tolerate
    /// it: every other copy must have everything acknowledged, and the member's vote must be unchanged. No protocol
    /// survives a vote that is given twice.
    pub(super) fn set_back(&mut self, number: usize, down_ns: u64) {
        let Some(copied) = self.machines[number].volume.copied.take() else {
            return;
        };
        if self.calm_at.is_some() || self.now - copied.at > LOOK_FOR {
            return;
        }
        let member = self.machines[number].member;
        let mut loses = false;
        let bearable = self.group_invariants.iter().all(|(group, invariants)| {
            let Some((then, config_then)) = copied.groups.get(group) else {
                return false;
            };
            let (now, committed, config) = (
                invariants.durable(member),
                invariants.last_committed(),
                invariants.config(),
            );
            let is_everywhere = config
                .voters
                .iter()
                .all(|voter| invariants.durable(*voter).last >= committed);
            loses |= then.last < now.last;
            *config_then == config.index
                && then.vote == now.vote
                && (then.last == now.last || then.last < now.last && now.last <= committed && is_everywhere)
        });
        if !(bearable && loses && self.can_lose(number)) {
            self.machines[number].volume.copied = Some(copied);
            let machine = number;
            return self.schedule(LOOK, FaultStep::SetBack { machine, down_ns });
        }
        self.crash(number);
        self.counts.set_back += 1;
        self.trace.note(self.now, number as u64, "set back", &[copied.at], || {
            format!("{member} to {:?}", copied.groups)
        });
        let machine = &mut self.machines[number];
        copied.disk.crash();
        copied.disk.fill(machine.disk.is_full());
        machine.disk = copied.disk;
        machine.checkpoint = copied.checkpoint;
        machine.volume.set_back = true;
        self.group_invariants
            .values_mut()
            .for_each(|invariants| invariants.wiped(member));
        self.later(down_ns, Todo::Start { machine: number });
    }

    /// A member reports lost entries, its own or those of another member: the operator gives the loser a new volume.
    pub(super) fn entries_lost(&mut self, number: usize, group: GroupId, lost: LostEntries) {
        let Some(loser) = self.machine_of(lost.member) else {
            return;
        };
        if !self.machines[loser].volume.set_back {
            let member = self.machines[number].member;
            return self.invariants(group).violation(format!(
                "{member} says that entries were lost, and no disk lost any: {lost:?}"
            ));
        }
        if loser == number {
            self.counts.losses_found += 1;
            self.schedule(0, FaultStep::Replace { machine: number });
        }
    }
}
