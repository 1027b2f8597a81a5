//! Connects the world of one group to the nemesis, and has the faults that change its members and volumes.

use super::machine::{GROUP, Process, VolumeState};
use super::{Todo, Waiter, World};
use crate::mutant::Sabotage;
use crate::testbed::Fault;
use crate::testbed::conditions::{Churn, MACHINES_MAX, MS};
use crate::testbed::fault_choice::draw_faults;
use crate::testbed::nemesis::{FaultStep, FaultTarget, Testbed, strike};
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use althing_raft::io::RequestId;
use althing_shard::Event;
use althing_store::MemStore;
use althing_wal::sim_disk::SimDisk;

impl FaultTarget for World {
    type Process = Process;
    type Volume = VolumeState;
    const STALL_MS: Option<(u64, u64)> = None;

    fn testbed(&mut self) -> Testbed<'_, Process, VolumeState> {
        Testbed {
            now: self.now,
            is_calm: self.calm_at.is_some(),
            conditions: &self.conditions,
            machines: &mut self.machines,
            net: &mut self.net,
            rng: &mut self.rng,
            counts: &mut self.counts,
            trace: &mut self.trace,
            record: &self.record,
        }
    }

    fn schedule(&mut self, wait: u64, step: FaultStep) {
        self.later(wait, Todo::FaultStep(step));
    }

    fn restart(&mut self, machine: usize, down_ns: u64) {
        self.crash(machine);
        self.later(down_ns, Todo::Start { machine });
    }

    fn notify(&mut self, machine: usize, events: Vec<Event>) {
        self.poll(machine, events);
    }

    fn fail_next_sync(&mut self, machine: usize) {
        if let Some(process) = &mut self.machines[machine].process {
            process.sync_fails = true;
        }
    }

    fn members(&self) -> Vec<usize> {
        (0..MACHINES_MAX)
            .filter(|&machine| self.machines[machine].volume.wanted)
            .collect()
    }

    fn leader_of(&self, _group: GroupId) -> Option<usize> {
        self.leader()
    }

    fn draw_group(&mut self) -> GroupId {
        GROUP
    }

    fn draw_membership(&mut self, machine: usize) -> Option<Fault> {
        match self.conditions.churn {
            Churn::Fixed => None,
            Churn::Scale => self.draw_scale(),
            Churn::Joint => self.draw_exchange(),
            Churn::Wipe => {
                let (down_ns, at) = (self.rng.between(1, 2000) * MS, self.rng.next_u64());
                Some(if self.rng.chance(400) {
                    Fault::FlipBit { machine, at, down_ns }
                } else if self.conditions.leases.is_none() && self.rng.chance(400) {
                    Fault::SetBack { machine, down_ns }
                } else {
                    Fault::Wipe { machine, down_ns }
                })
            }
        }
    }

    fn transfer(&mut self, machine: usize, group: GroupId, to: Option<MemberId>) {
        self.availability.disturbed(self.now);
        self.ask(machine, |request, deadline| Event::Transfer {
            request,
            group,
            to,
            deadline,
        });
    }

    fn excuse(&mut self, machines: Option<&[usize]>) {
        match machines {
            Some(machines) => self.availability.struck(machines, self.now),
            None => self.availability.disturbed(self.now),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "`strike` names every fault")]
    fn administer(&mut self, fault: Fault) {
        match fault {
            Fault::StraySnapshot { machine } => self.stray_snapshot(machine),
            Fault::Scale { machine, join } => self.scale(machine, join),
            Fault::Exchange { next } => self.exchange(next),
            Fault::Wipe { machine, down_ns } => self.wipe(machine, down_ns),
            Fault::FlipBit { machine, at, down_ns } => self.flip_bit(machine, at, down_ns),
            Fault::SetBack { machine, down_ns } => self.copy_volumes(machine, down_ns),
            Fault::Reads { wish, instead } => {
                self.availability.disturbed(self.now);
                let leader = self.leader().unwrap_or(instead);
                let spec = self.spec(wish);
                self.set_reads(leader, spec);
            }
            _ => {}
        }
    }
}

impl World {
    /// Draws and carries out faults, and schedules the next ones.
    pub(super) fn fault(&mut self) {
        if self.calm_at.is_some() {
            return;
        }
        let wait = self.rng.between(MS, 2 * self.conditions.fault_every);
        self.later(wait, Todo::Fault);
        for fault in draw_faults(self) {
            strike(self, fault);
        }
    }

    fn draw_scale(&mut self) -> Option<Fault> {
        let all = 0..MACHINES_MAX;
        let wanted: Vec<usize> = all
            .clone()
            .filter(|&machine| self.machines[machine].volume.wanted)
            .collect();
        let free: Vec<usize> = all.filter(|&machine| self.machines[machine].volume.gone).collect();
        let join = wanted.len() <= 1 || (wanted.len() < MACHINES_MAX - 1 && self.rng.chance(500));
        let choices = if join { &free } else { &wanted };
        let machine = *self.rng.pick(choices)?;
        Some(Fault::Scale { machine, join })
    }

    /// Another set of members: each current member and each spare machine belongs to it with an even chance.
    fn draw_exchange(&mut self) -> Option<Fault> {
        let (mut here, mut next) = (0_u64, 0);
        for machine in 0..MACHINES_MAX {
            let wanted = self.machines[machine].volume.wanted;
            here |= u64::from(wanted) << machine;
            let known = wanted || self.machines[machine].volume.gone;
            next |= u64::from(self.rng.chance(500) && known) << machine;
        }
        // One machine stays free, as with single steps.
        let possible = next != here && next != 0 && next.count_ones() < u32::try_from(MACHINES_MAX).unwrap_or(0);
        possible.then_some(Fault::Exchange { next })
    }

    fn stray_snapshot(&mut self, machine: usize) {
        let leader = self.leader().filter(|leader| *leader != machine);
        let process = leader.and_then(|leader| self.machines[leader].process.as_ref());
        let view = process.and_then(|process| process.multi_raft.view(GROUP));
        if let (Some(leader), Some(view)) = (leader, view) {
            self.counts.stray_snapshots += 1;
            let to = self.machines[machine].member;
            self.send_snapshot(leader, to, view.raft.soft.term, true);
        }
    }

    /// Sends multi-Raft a request whose answer is ignored.
    pub(super) fn ask(&mut self, number: usize, event: impl FnOnce(RequestId, Now) -> Event) {
        self.ask_for(Waiter::Nobody, number, event);
    }

    /// Sends multi-Raft a request.
    pub(super) fn ask_for(&mut self, waiter: Waiter, number: usize, event: impl FnOnce(RequestId, Now) -> Event) {
        let machine = &mut self.machines[number];
        if machine.paused_until > self.now {
            return;
        }
        let deadline = Now(machine.clock.local(self.now).0 + 2000 * MS);
        let Some(process) = &mut machine.process else {
            return;
        };
        let request = process.request(waiter);
        self.poll(number, vec![event(request, deadline)]);
    }

    /// Changes whether a member is wanted, once the previous change is complete.
    fn scale(&mut self, chosen: usize, join: bool) {
        let possible = if join {
            self.machines[chosen].volume.gone
        } else {
            self.machines[chosen].volume.wanted
                && self.machines.iter().filter(|machine| machine.volume.wanted).count() > 1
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
    fn exchange(&mut self, next: u64) {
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

    /// Whether the cluster can tolerate the loss of this machine's copy: all other copies must be complete.
    pub(super) fn can_lose(&self, chosen: usize) -> bool {
        let config = self.invariants.config();
        self.settled()
            && config.voters.len() >= 3
            && config.voters.contains(&self.machines[chosen].member)
            && self.config_is_known()
            && !self
                .machines
                .iter()
                .any(|machine| machine.volume.damaged || machine.volume.set_back)
    }

    fn wipe(&mut self, chosen: usize, down_ns: u64) {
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
    fn flip_bit(&mut self, chosen: usize, at: u64, down_ns: u64) {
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
        let offset = usize::try_from((at >> 8) % (self.conditions.segment_bytes / 2)).expect("invariant: small");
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

    /// A machine has found its log damaged: the operator gives it a new disk, as the log's error advises.
    pub(super) fn replace_damaged(&mut self, number: usize) {
        self.counts.flips_found += 1;
        self.new_volume(number, false);
        self.later(500 * MS, Todo::Start { machine: number });
    }

    pub(super) fn new_volume(&mut self, number: usize, same_id: bool) {
        let machine = &mut self.machines[number];
        let old = machine.member;
        assert!(machine.process.is_none(), "invariant: a running machine keeps its disk");
        machine.disk = SimDisk::new(machine.rng.next_u64());
        machine.checkpoint = MemStore::default();
        machine.volume.checkpoint_at = Index::ZERO;
        machine.volume.damaged = false;
        machine.volume.quiet_voted = false;
        machine.frozen_until = 0;
        machine.volume.copied = None;
        machine.volume.set_back = false;
        if !same_id {
            machine.member = MemberId(machine.rng.next_u64() | 1);
        }
        self.invariants.wiped(old);
    }

    /// Whether the newest applied configuration is the wanted one.
    fn settled(&self) -> bool {
        let config = self.invariants.config();
        let wanted = self
            .machines
            .iter()
            .filter(|machine| machine.volume.wanted)
            .map(|machine| machine.member)
            .collect();
        config.voters == wanted && config.learners.is_empty() && !config.is_joint()
    }
}
