//! Changes of the wanted members. The operator carries them out.

use super::World;
use super::machine::Machine;
use super::todo::Todo;
use crate::testbed::conditions::MACHINES_MAX;
use althing_raft::ids::{GroupId, MemberId};
use std::collections::BTreeSet;

impl World {
    /// The machines whose members should belong to the cluster.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.volume.wanted)
    }

    pub(crate) fn wanted_members(&self) -> BTreeSet<MemberId> {
        self.wanted().map(|machine| machine.member).collect()
    }

    /// Changes whether a member is wanted, once the previous change is complete.
    pub(super) fn scale(&mut self, chosen: usize, join: bool) {
        let possible = if join {
            self.machines[chosen].volume.gone
        } else {
            self.machines[chosen].volume.wanted && self.wanted().count() > 1
        };
        if !possible || !self.settled() {
            return;
        }
        self.trace
            .note(self.now, chosen as u64, "scale", &[u64::from(join)], || {
                format!("{join}")
            });
        self.machines[chosen].volume.wanted = join;
        self.machines[chosen].volume.gone = false;
        if join {
            // A member id is used only once: a machine comes back as a new member (pitfall P30).
            self.new_volume(chosen, false);
            self.later(0, Todo::Start { machine: chosen });
        }
    }

    /// Wants another set of members (a bit each), once the previous change is complete: some members leave, some join,
    /// perhaps all.
    pub(super) fn exchange(&mut self, next: u64) {
        let comes_or_stays = |machine: usize| (next >> machine) & 1 == 1;
        let possible = |machine: usize| self.machines[machine].volume.wanted || self.machines[machine].volume.gone;
        let known = (0..MACHINES_MAX).all(|machine| possible(machine) || !comes_or_stays(machine));
        if !known || next.count_ones() == 0 || !self.settled() {
            return;
        }
        self.trace
            .note(self.now, u64::from(next.count_ones()), "exchange", &[], || {
                format!("{next:#b}")
            });
        for machine in 0..MACHINES_MAX {
            let comes = comes_or_stays(machine) && !self.machines[machine].volume.wanted;
            self.machines[machine].volume.wanted = comes_or_stays(machine);
            if comes {
                self.machines[machine].volume.gone = false;
                // A member id is used only once: a machine comes back as a new member (pitfall P30).
                self.new_volume(machine, false);
                self.later(0, Todo::Start { machine });
            }
        }
    }

    /// Whether the newest applied configuration is the wanted one.
    pub(super) fn settled(&self) -> bool {
        let config = self.group_invariants[&GroupId::META].config();
        config.voters == self.wanted_members() && config.learners.is_empty() && !config.is_joint()
    }
}
