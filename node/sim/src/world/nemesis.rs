//! Faults: what fails, when, and for how long. Each is first drawn as a [`Fault`] with all its parameters, and then
//! carried out. A repeated run skips the drawing.

use super::conditions::{Churn, MACHINES_MAX, MS};
use super::decision::{Decision, Fault};
use super::machine::GROUP;
use super::read_specs::{ReadSpecData, draw_drift};
use super::{Todo, Waiter, World};
use crate::mutant::Sabotage;
use althing_raft::ids::{Index, MemberId, Now};
use althing_raft::io::RequestId;
use althing_shard::Event;
use althing_store::MemStore;
use althing_wal::sim_disk::SimDisk;

/// How long a process is down in a storm of restarts: a supervisor that restarts it at once takes as long.
const STORM_DOWN: u64 = 20 * MS;

/// The kinds of faults, to draw from.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Crash,
    CrashAll,
    InstallCrash,
    StraySnapshot,
    Storm,
    Pause,
    Split,
    OneWay,
    IsolateLeader,
    Flap,
    Heal,
    Transfer,
    SyncError,
    SlowSync,
    DiskFull,
    FreezeDisk,
    SlowStore,
    LongPause,
    Vanish,
    ClockJump,
    Membership,
    Reads,
    Drift,
}

impl World {
    /// Draws and carries out faults, and schedules the next ones.
    pub(super) fn fault(&mut self) {
        if self.calm_at.is_some() {
            return;
        }
        let wait = self.rng.between(MS, 2 * self.conditions.fault_every);
        self.later(wait, Todo::Fault);
        for fault in self.draw_faults() {
            self.strike(fault);
        }
    }

    fn draw_kind(&mut self) -> Kind {
        let weights = self.conditions.faults;
        let kinds = [
            (weights.crash, Kind::Crash),
            (weights.crash_all, Kind::CrashAll),
            (weights.install_crash, Kind::InstallCrash),
            (weights.stray_snapshot, Kind::StraySnapshot),
            (weights.storm, Kind::Storm),
            (weights.pause, Kind::Pause),
            (weights.split, Kind::Split),
            (weights.one_way, Kind::OneWay),
            (weights.isolate_leader, Kind::IsolateLeader),
            (weights.flap, Kind::Flap),
            (weights.heal, Kind::Heal),
            (weights.transfer, Kind::Transfer),
            (weights.sync_error, Kind::SyncError),
            (weights.slow_sync, Kind::SlowSync),
            (weights.disk_full, Kind::DiskFull),
            (weights.clock_jump, Kind::ClockJump),
            (weights.membership, Kind::Membership),
            (weights.reads, Kind::Reads),
            (weights.drift, Kind::Drift),
            (weights.freeze_disk, Kind::FreezeDisk),
            (weights.slow_store, Kind::SlowStore),
            (weights.long_pause, Kind::LongPause),
            (weights.vanish, Kind::Vanish),
        ];
        let mut choice = self.rng.below(kinds.iter().map(|(weight, _)| weight).sum());
        for (weight, kind) in kinds {
            if choice < weight {
                return kind;
            }
            choice -= weight;
        }
        Kind::Heal
    }

    fn draw_faults(&mut self) -> Vec<Fault> {
        let kind = self.draw_kind();
        let running: Vec<usize> = (0..MACHINES_MAX)
            .filter(|&machine| self.machines[machine].process.is_some())
            .collect();
        let Some(&machine) = self.rng.pick(&running) else {
            return Vec::new();
        };
        let rng = &mut self.rng;
        let other = usize::try_from(rng.below(MACHINES_MAX as u64)).expect("invariant: few machines");
        let timeout = self.conditions.election_timeout_ns();
        let fault = match kind {
            Kind::Crash => Fault::Crash {
                machine,
                down_ns: rng.between(1, 3000) * MS,
            },
            Kind::CrashAll => {
                let crash = |machine| Fault::Crash {
                    machine,
                    down_ns: rng.between(1, 3000) * MS,
                };
                return running.into_iter().map(crash).collect();
            }
            Kind::InstallCrash => Fault::CrashAtInstall {
                machine,
                down_ns: rng.between(1, 3000) * MS,
            },
            Kind::StraySnapshot => Fault::StraySnapshot { machine },
            Kind::Storm => Fault::Storm {
                machine,
                times: rng.between(2, 8),
                every_ns: rng.between(30, 600) * MS,
            },
            Kind::Pause => Fault::Pause {
                machine,
                for_ns: rng.between(10, 3000) * MS,
                clock_stops: false,
            },
            Kind::Split => Fault::Split {
                side: rng.below(1 << MACHINES_MAX),
                noticed: rng.next_u64(),
            },
            Kind::OneWay => Fault::OneWay {
                from: machine,
                to: other,
            },
            Kind::IsolateLeader => Fault::IsolateLeader {
                noticed: rng.next_u64(),
            },
            Kind::Flap => Fault::Flap {
                one: machine,
                other,
                times: 2 * rng.between(1, 10),
                every_ns: rng.between(5, 500) * MS,
            },
            Kind::Heal => Fault::Heal,
            Kind::Transfer => {
                let members: Vec<usize> = (0..MACHINES_MAX)
                    .filter(|&machine| self.machines[machine].wanted)
                    .collect();
                let to = if rng.chance(300) {
                    None
                } else {
                    rng.pick(&members).copied()
                };
                Fault::Transfer { to, instead: machine }
            }
            Kind::SyncError => Fault::SyncError { machine },
            Kind::SlowSync => Fault::SlowSync {
                machine,
                sync_ns: rng.between(50, 1500) * MS,
                for_ns: rng.between(100, 5000) * MS,
            },
            Kind::DiskFull => Fault::DiskFull {
                machine,
                for_ns: rng.between(500, 5000) * MS,
            },
            Kind::FreezeDisk => Fault::FreezeDisk {
                machine: self.leader_or(machine),
                for_ns: self.rng.between(200, 60_000) * MS,
                restarts: self.rng.chance(300),
            },
            Kind::SlowStore => Fault::SlowStore {
                machine,
                apply_ns: rng.between(100, 2000) * MS,
                for_ns: rng.between(500, 10_000) * MS,
            },
            // Long enough for the others to elect another leader.
            Kind::LongPause => Fault::Pause {
                machine: self.leader_or(machine),
                for_ns: self.rng.between(2000, 15_000) * MS,
                // Leases rely on clocks that do not stop.
                clock_stops: self.conditions.leases.is_none() && self.rng.chance(500),
            },
            Kind::Vanish => Fault::Vanish {
                machine: self.leader_or(machine),
                down_ns: self.rng.between(1, 10_000) * MS,
                deaf_ns: self.rng.below(2 * timeout),
            },
            Kind::ClockJump => Fault::ClockJump {
                machine,
                by_ns: rng.between(1, 5000) * MS,
            },
            Kind::Reads => Fault::Reads {
                wish: ReadSpecData::draw(rng),
                instead: machine,
            },
            Kind::Drift => {
                let most = self.conditions.leases.map_or(0, |leases| leases.drift_ppm);
                let ppm = draw_drift(rng, most);
                Fault::Drift { machine, ppm }
            }
            Kind::Membership => match self.conditions.churn {
                Churn::Fixed => return Vec::new(),
                Churn::Scale => return self.draw_scale().into_iter().collect(),
                Churn::Joint => return self.draw_exchange().into_iter().collect(),
                Churn::Wipe => {
                    let (down_ns, at) = (rng.between(1, 2000) * MS, rng.next_u64());
                    if rng.chance(400) {
                        Fault::FlipBit { machine, at, down_ns }
                    } else if self.conditions.leases.is_none() && rng.chance(400) {
                        Fault::SetBack { machine, down_ns }
                    } else {
                        Fault::Wipe { machine, down_ns }
                    }
                }
            },
        };
        vec![fault]
    }

    /// The leader in half of the cases: faults of a follower cost its group little.
    fn leader_or(&mut self, machine: usize) -> usize {
        let leader = self.leader().filter(|_| self.rng.chance(500));
        leader.unwrap_or(machine)
    }

    fn draw_scale(&mut self) -> Option<Fault> {
        let all = 0..MACHINES_MAX;
        let wanted: Vec<usize> = all.clone().filter(|&machine| self.machines[machine].wanted).collect();
        let free: Vec<usize> = all.filter(|&machine| self.machines[machine].gone).collect();
        let join = wanted.len() <= 1 || (wanted.len() < MACHINES_MAX - 1 && self.rng.chance(500));
        let choices = if join { &free } else { &wanted };
        let machine = *self.rng.pick(choices)?;
        Some(Fault::Scale { machine, join })
    }

    /// Another set of members: each current member and each spare machine belongs to it with an even chance.
    fn draw_exchange(&mut self) -> Option<Fault> {
        let (mut here, mut next) = (0_u64, 0);
        for machine in 0..MACHINES_MAX {
            let wanted = self.machines[machine].wanted;
            here |= u64::from(wanted) << machine;
            let known = wanted || self.machines[machine].gone;
            next |= u64::from(self.rng.chance(500) && known) << machine;
        }
        // One machine stays free, as with single steps.
        let possible = next != here && next != 0 && next.count_ones() < u32::try_from(MACHINES_MAX).unwrap_or(0);
        possible.then_some(Fault::Exchange { next })
    }

    /// Carries a fault out. In a repeated run the cluster may have gone another way: a fault that does not apply then
    /// does nothing.
    pub(super) fn strike(&mut self, fault: Fault) {
        self.trace.note(self.now, 0, "fault", &[], || format!("{fault:?}"));
        self.record.borrow_mut().faults.push(Decision {
            at_ns: self.now,
            fault: fault.clone(),
        });
        match fault {
            Fault::Crash { machine, down_ns } => {
                self.crash(machine);
                self.later(down_ns, Todo::Start { machine });
            }
            Fault::StraySnapshot { machine } => self.stray_snapshot(machine),
            Fault::CrashAtInstall { machine, down_ns } => self.machines[machine].dies_at_install = Some(down_ns),
            Fault::Storm {
                machine,
                times,
                every_ns,
            } => {
                self.counts.storms += 1;
                self.storm(machine, times, every_ns);
            }
            Fault::Pause {
                machine,
                for_ns,
                clock_stops,
            } => {
                self.counts.pauses += 1;
                self.availability.struck(&[machine], self.now);
                let machine = &mut self.machines[machine];
                machine.paused_until = machine.paused_until.max(self.now + for_ns);
                machine.clock.pause(self.now, machine.paused_until, clock_stops);
            }
            Fault::Vanish {
                machine,
                down_ns,
                deaf_ns,
            } => {
                self.counts.vanished += 1;
                self.crash(machine);
                (0..MACHINES_MAX).for_each(|other| self.net.cut(other, machine));
                self.later(down_ns, Todo::Start { machine });
                self.later(down_ns + deaf_ns, Todo::Reconnect { machine });
            }
            Fault::Split { side, noticed } => {
                self.counts.cuts += 1;
                self.net.split(side);
                self.connections_break(noticed);
            }
            Fault::OneWay { from, to } => {
                self.counts.cuts += 1;
                self.net.cut(from, to);
            }
            Fault::IsolateLeader { noticed } => {
                if let Some(leader) = self.leader() {
                    self.counts.cuts += 1;
                    self.net.split(1 << leader);
                    self.connections_break(noticed);
                }
            }
            Fault::Flap {
                one,
                other,
                times,
                every_ns,
            } => {
                self.counts.flaps += 1;
                self.flap(one, other, times, every_ns);
            }
            Fault::Heal => self.net.heal(),
            Fault::Transfer { to, instead } => {
                self.availability.disturbed(self.now);
                let to = to.map(|machine| self.machines[machine].member);
                let leader = self.leader().unwrap_or(instead);
                self.ask(leader, |request, deadline| Event::Transfer {
                    request,
                    group: GROUP,
                    to,
                    deadline,
                });
            }
            Fault::SyncError { machine } => {
                if let Some(process) = &mut self.machines[machine].process {
                    process.sync_fails = true;
                }
            }
            Fault::SlowSync {
                machine,
                sync_ns,
                for_ns,
            } => self.machines[machine].slow = (self.now + for_ns, sync_ns),
            Fault::DiskFull { machine, for_ns } => {
                self.machines[machine].disk.fill(true);
                self.later(for_ns, Todo::DiskFreed { machine });
            }
            Fault::FreezeDisk {
                machine,
                for_ns,
                restarts,
            } => {
                self.counts.frozen_disks += 1;
                self.machines[machine].frozen_until = self.now + for_ns;
                self.later(for_ns, Todo::Thaw { machine, restarts });
            }
            Fault::SlowStore {
                machine,
                apply_ns,
                for_ns,
            } => {
                self.counts.slow_stores += 1;
                self.machines[machine].slow_store = (self.now + for_ns, apply_ns);
            }
            Fault::ClockJump { machine, by_ns } => {
                self.counts.clock_jumps += 1;
                self.availability.disturbed(self.now);
                self.machines[machine].clock.offset += by_ns;
                if self.machines[machine].paused_until <= self.now {
                    self.poll(machine, Vec::new());
                }
            }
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
            Fault::Drift { machine, ppm } => {
                self.counts.drifts += 1;
                let now = self.now;
                self.machines[machine].clock.change(now, ppm);
            }
        }
    }

    /// Kills a process once more in a storm of restarts.
    pub(super) fn storm(&mut self, machine: usize, times: u64, every_ns: u64) {
        if times == 0 || self.calm_at.is_some() {
            return;
        }
        self.crash(machine);
        self.later(STORM_DOWN, Todo::Start { machine });
        self.later(
            STORM_DOWN + every_ns,
            Todo::Storm {
                machine,
                times: times - 1,
                every_ns,
            },
        );
    }

    /// The next turn of a flapping link; at the end it works.
    pub(super) fn flap(&mut self, one: usize, other: usize, times: u64, every_ns: u64) {
        self.availability.struck(&[one, other], self.now);
        for (from, to) in [(one, other), (other, one)] {
            if times.is_multiple_of(2) && times > 0 && self.calm_at.is_none() {
                self.net.cut(from, to);
            } else {
                self.net.mend(from, to);
            }
        }
        if times > 0 {
            self.later(
                every_ns,
                Todo::Flap {
                    one,
                    other,
                    times: times - 1,
                    every_ns,
                },
            );
        }
    }

    /// Some machines notice at once that a peer is unreachable, because a connection breaks; others do not.
    fn connections_break(&mut self, noticed: u64) {
        for machine in 0..MACHINES_MAX {
            for other in 0..MACHINES_MAX {
                let notices = (noticed >> (machine * MACHINES_MAX + other)) & 1 == 1;
                let gone = notices && !self.net.reaches(machine, other);
                if gone && self.machines[machine].paused_until <= self.now {
                    let peer = self.machines[other].member;
                    self.poll(machine, vec![Event::Unreachable(peer)]);
                }
            }
        }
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
            self.machines[chosen].gone
        } else {
            self.machines[chosen].wanted && self.machines.iter().filter(|machine| machine.wanted).count() > 1
        };
        if !possible || !self.settled() {
            return;
        }
        self.trace
            .note(self.now, chosen as u64, "scale", &[u64::from(join)], || {
                format!("{join}")
            });
        self.machines[chosen].wanted = join;
        self.machines[chosen].gone = false;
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
        let possible = |machine: usize| self.machines[machine].wanted || self.machines[machine].gone;
        let known = (0..MACHINES_MAX).all(|machine| possible(machine) || !comes_or_stays(machine));
        if !known || next.count_ones() == 0 || !self.settled() {
            return;
        }
        self.trace
            .note(self.now, u64::from(next.count_ones()), "exchange", &[], || {
                format!("{next:#b}")
            });
        for machine in 0..MACHINES_MAX {
            let comes = comes_or_stays(machine) && !self.machines[machine].wanted;
            self.machines[machine].wanted = comes_or_stays(machine);
            if comes {
                self.machines[machine].gone = false;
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
            && !self.machines.iter().any(|machine| machine.damaged || machine.set_back)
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
            machine.damaged = true;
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
        machine.checkpoint_at = Index::ZERO;
        machine.damaged = false;
        machine.quiet_voted = false;
        machine.frozen_until = 0;
        machine.copied = None;
        machine.set_back = false;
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
            .filter(|machine| machine.wanted)
            .map(|machine| machine.member)
            .collect();
        config.voters == wanted && config.learners.is_empty() && !config.is_joint()
    }
}
