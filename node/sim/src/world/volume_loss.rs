//! Faults that destroy durable data, and when a cluster can tolerate them.

use super::World;
use super::invariants::Invariants;
use super::todo::Todo;
use super::turn::DOWN;
use crate::mutant::Sabotage;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::{MemStore, Mvcc};
use althing_wal::sim_disk::SimDisk;

/// Voters that a group needs to survive the loss of one.
pub(crate) const TOLERANT_VOTERS_MIN: usize = 3;

impl World {
    /// Whether the cluster can tolerate the loss of this machine's volume: all other copies of its groups must be complete.
    pub(super) fn can_lose(&self, chosen: usize) -> bool {
        let tolerates = |(group, invariants): (GroupId, &Invariants)| {
            let config = invariants.config();
            config.voters.len() >= TOLERANT_VOTERS_MIN && !config.is_joint() && self.config_is_known(group, &config)
        };
        self.settled()
            && self.machines[chosen].volume.wanted
            && !self
                .machines
                .iter()
                .any(|machine| machine.volume.damaged || machine.volume.set_back)
            && self.groups_with(self.machines[chosen].member).all(tolerates)
    }

    /// The groups that still exist, and whose newest configuration has this member.
    pub(super) fn groups_with(&self, member: MemberId) -> impl Iterator<Item = (GroupId, &Invariants)> {
        let all = self
            .group_invariants
            .iter()
            .map(|(group, invariants)| (*group, invariants));
        all.filter(move |(_, invariants)| invariants.has_replicas() && invariants.config().contains(member))
    }

    /// Whether every voter has applied the newest configuration durably. As in etcd, a configuration takes effect when
    /// it is applied. Until then a survivor may act on the previous one, and need a vote of it.
    fn config_is_known(&self, group: GroupId, config: &ConfigState) -> bool {
        self.machines
            .iter()
            .filter(|machine| config.voters.contains(&machine.member))
            .all(|machine| {
                let durable = Mvcc::open(machine.checkpoint.fork(), group);
                durable.is_ok_and(|state| state.applied().position.index >= config.index)
            })
    }

    pub(super) fn wipe(&mut self, chosen: usize, down_ns: u64) {
        if !self.can_lose(chosen) {
            return;
        }
        self.counts.wipes += 1;
        self.crash(chosen);
        self.trace.note(self.now, chosen as u64, "wipe", &[], || {
            format!("{}", self.machines[chosen].member)
        });
        self.new_volume(chosen, self.breaks(Sabotage::SameIdAfterWipe));
        self.later(down_ns, Todo::Start { machine: chosen });
    }

    /// Damages a sealed segment, where no torn write explains it (pitfall P18).
    pub(super) fn flip_bit(&mut self, chosen: usize, at: u64, down_ns: u64) {
        if !self.can_lose(chosen) {
            return;
        }
        let machine = &mut self.machines[chosen];
        let mut segments: Vec<_> = machine
            .disk
            .paths()
            .into_iter()
            .filter(|path| path.extension().is_some_and(|kind| kind == "wal"))
            .collect();
        segments.sort_unstable();
        let _active = segments.pop();
        let sealed = segments.len() as u64;
        if sealed == 0 {
            return;
        }
        let segment = &segments[usize::try_from(at % sealed).expect("invariant: few segments")];
        self.crash(chosen);
        let machine = &mut self.machines[chosen];
        // The first half of a sealed segment is always in use: it was sealed because it was full.
        let offset =
            usize::try_from((at >> 8) % (self.scenario.conditions.segment_bytes / 2)).expect("invariant: small");
        let bit = u8::try_from((at >> 4) % 8).expect("invariant: below eight");
        if machine.disk.flip_bit(segment, offset, bit) {
            machine.volume.damaged = true;
            self.counts.flips += 1;
        }
        self.trace.note(self.now, chosen as u64, "flip", &[offset as u64], || {
            format!("{} byte {offset} bit {bit}", segment.display())
        });
        self.later(down_ns, Todo::Start { machine: chosen });
    }

    pub(super) fn new_volume(&mut self, number: usize, same_id: bool) {
        let machine = &mut self.machines[number];
        let old = machine.member;
        assert!(machine.process.is_none(), "invariant: a running machine keeps its disk");
        machine.disk = SimDisk::new(machine.rng.next_u64());
        machine.checkpoint = MemStore::default();
        machine.volume.damaged = false;
        machine.volume.quiet_voted = false;
        machine.frozen_until = 0;
        machine.volume.copied = None;
        machine.volume.set_back = false;
        if !same_id {
            machine.member = MemberId(machine.rng.next_u64() | 1);
            self.machine_numbers.remove(&old);
            self.machine_numbers.insert(machine.member, number);
            self.close_links(number);
        }
        self.group_invariants
            .values_mut()
            .for_each(|invariants| invariants.wiped(old));
    }

    /// The operator gives a machine whose volume is unusable a new one, and so its member a new id.
    pub(super) fn replace_volume(&mut self, number: usize) {
        self.restart(number, DOWN);
        self.new_volume(number, false);
    }
}
