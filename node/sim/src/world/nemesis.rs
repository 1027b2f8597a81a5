//! Carries faults out.

use super::World;
use super::process::Waiter;
use super::todo::Todo;
use crate::shards::errand::Errand;
use crate::testbed::Fault;
use crate::testbed::conditions::MS;
use crate::testbed::decision::Decision;
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::Event;

/// How long a process is down in a storm of restarts: a supervisor that restarts it at once takes as long.
const STORM_DOWN: u64 = 20 * MS;
/// Decisions come before all other events of their instant, whose numbers begin here. So their order does not depend on
/// whether they are drawn or repeated.
pub(super) const DECISIONS_MAX: u64 = 1 << 24;

/// A later part of a fault.
#[derive(Clone, Copy)]
pub(crate) enum FaultStep {
    /// The next crash in a storm of restarts.
    Storm { machine: usize, times: u64, every_ns: u64 },
    /// A flapping link fails or recovers.
    Flap {
        one: usize,
        other: usize,
        times: u64,
        every_ns: u64,
    },
    /// A full disk has space again.
    DiskFreed { machine: usize },
    /// A frozen disk works again; its machine may have been restarted because of it.
    Thaw { machine: usize, restarts: bool },
    /// The peers of a machine that vanished connect to it again.
    Reconnect { machine: usize },
    /// Checks whether a volume can be set back to its copy.
    SetBack { machine: usize, down_ns: u64 },
    /// The operator replaces a member that has lost entries.
    Replace { machine: usize },
}

impl World {
    pub(super) fn decide(&mut self, at: u64, fault: Fault) {
        self.decisions += 1;
        self.queue.insert((at, self.decisions), Todo::Strike(fault));
    }

    pub(crate) fn pause(&mut self, machine: usize, for_ns: u64) {
        self.strike(Fault::Pause {
            machine,
            for_ns,
            clock_stops: false,
        });
    }

    /// Records a fault and carries it out. In a repeated run the cluster may have gone another way: a fault that does not
    /// apply then does nothing.
    pub(crate) fn strike(&mut self, fault: Fault) {
        let now = self.now;
        self.trace.note(now, 0, "fault", &[], || format!("{fault:?}"));
        self.record.borrow_mut().faults.push(Decision {
            at_ns: now,
            fault: fault.clone(),
        });
        match fault {
            Fault::Crash { machine, down_ns } => self.restart(machine, down_ns),
            Fault::CrashAtInstall { machine, down_ns } => self.machines[machine].dies_at_install = Some(down_ns),
            Fault::Storm {
                machine,
                times,
                every_ns,
            } => {
                self.counts.storms += 1;
                self.take_step(FaultStep::Storm {
                    machine,
                    times,
                    every_ns,
                });
            }
            Fault::Pause {
                machine,
                for_ns,
                clock_stops,
            } => {
                self.counts.pauses += 1;
                let paused = &mut self.machines[machine];
                paused.fall_mute(now, &self.scenario.conditions);
                paused.paused_until = paused.paused_until.max(now + for_ns);
                paused.clock.pause(now, paused.paused_until, clock_stops);
                self.excuse(&[machine]);
            }
            Fault::Vanish {
                machine,
                down_ns,
                deaf_ns,
            } => {
                self.counts.vanished += 1;
                self.machines[machine].fall_mute(now, &self.scenario.conditions);
                self.machines[machine].vanished = true;
                (0..self.machines.len()).for_each(|other| self.net.cut(other, machine));
                self.restart(machine, down_ns);
                self.schedule(down_ns + deaf_ns, FaultStep::Reconnect { machine });
            }
            Fault::Split { side, noticed } => self.partition(side, noticed),
            Fault::OneWay { from, to } => {
                self.counts.cuts += 1;
                self.net.cut(from, to);
            }
            Fault::IsolateLeader { noticed, group } => {
                if let Some(leader) = self.leader(GroupId(group)) {
                    self.partition(1 << leader, noticed);
                }
            }
            Fault::Flap {
                one,
                other,
                times,
                every_ns,
            } => {
                self.counts.flaps += 1;
                self.take_step(FaultStep::Flap {
                    one,
                    other,
                    times,
                    every_ns,
                });
            }
            Fault::Heal => self.net.heal(),
            Fault::Transfer { to, instead, group } => {
                let to = to.map(|machine| self.machines[machine].member);
                self.transfer(GroupId(group), to, instead);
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
            } => self.machines[machine].slow = (now + for_ns, sync_ns),
            Fault::DiskFull { machine, for_ns } => {
                self.machines[machine].disk.fill(true);
                self.schedule(for_ns, FaultStep::DiskFreed { machine });
            }
            Fault::FreezeDisk {
                machine,
                for_ns,
                restarts,
            } => {
                self.counts.frozen_disks += 1;
                self.machines[machine].frozen_until = now + for_ns;
                self.schedule(for_ns, FaultStep::Thaw { machine, restarts });
            }
            Fault::SlowStore {
                machine,
                apply_ns,
                for_ns,
            } => {
                self.counts.slow_stores += 1;
                self.machines[machine].slow_store = (now + for_ns, apply_ns);
            }
            Fault::StallStore { machine, for_ns } => {
                self.counts.slow_stores += 1;
                self.machines[machine].store_stands_until = now + for_ns;
            }
            Fault::ClockJump { machine, by_ns } => {
                self.counts.clock_jumps += 1;
                self.machines[machine].clock.offset += by_ns;
                let is_awake = self.machines[machine].paused_until <= now;
                self.group_availability.disturbed(now);
                if is_awake {
                    self.poll(machine, Vec::new());
                }
            }
            Fault::Drift { machine, ppm } => {
                self.counts.drifts += 1;
                self.machines[machine].clock.change(now, ppm);
            }
            Fault::StraySnapshot { machine, group } => self.stray_snapshot(machine, GroupId(group)),
            Fault::Scale { machine, join } => self.scale(machine, join),
            Fault::Exchange { next } => self.exchange(next),
            Fault::Wipe { machine, down_ns } => self.wipe(machine, down_ns),
            Fault::FlipBit { machine, at, down_ns } => self.flip_bit(machine, at, down_ns),
            Fault::SetBack { machine, down_ns } => self.copy_volumes(machine, down_ns),
            Fault::Reads { wish, instead } => self.change_reads(wish, instead),
            Fault::Reshard { choice } => self.errands.push(Errand::Reconfigure { choice }),
        }
    }

    pub(crate) fn take_step(&mut self, step: FaultStep) {
        let is_calm = self.calm_at.is_some();
        match step {
            FaultStep::Storm {
                machine,
                times,
                every_ns,
            } => {
                if let Some(times) = times.checked_sub(1)
                    && !is_calm
                {
                    self.restart(machine, STORM_DOWN);
                    self.schedule(
                        STORM_DOWN + every_ns,
                        FaultStep::Storm {
                            machine,
                            times,
                            every_ns,
                        },
                    );
                }
            }
            FaultStep::Flap {
                one,
                other,
                times,
                every_ns,
            } => {
                for (from, to) in [(one, other), (other, one)] {
                    if times.is_multiple_of(2) && times > 0 && !is_calm {
                        self.net.cut(from, to);
                    } else {
                        self.net.mend(from, to);
                    }
                }
                self.excuse(&[one, other]);
                if let Some(times) = times.checked_sub(1) {
                    self.schedule(
                        every_ns,
                        FaultStep::Flap {
                            one,
                            other,
                            times,
                            every_ns,
                        },
                    );
                }
            }
            FaultStep::SetBack { machine, down_ns } => self.set_back(machine, down_ns),
            FaultStep::Replace { machine } => {
                if self.machines[machine].volume.set_back {
                    self.replace_volume(machine);
                }
            }
            FaultStep::DiskFreed { machine } => self.machines[machine].disk.fill(false),
            FaultStep::Thaw { machine, restarts } => {
                if restarts && !is_calm {
                    self.restart(machine, 0);
                }
            }
            FaultStep::Reconnect { machine } => {
                self.machines[machine].vanished = false;
                (0..self.machines.len()).for_each(|other| self.net.mend(other, machine));
            }
        }
    }

    /// Some machines notice at once that a peer is unreachable, because a connection breaks; others do not.
    fn partition(&mut self, side: u64, noticed: u64) {
        let now = self.now;
        self.counts.cuts += 1;
        self.net.split(side);
        let count = self.machines.len();
        for link in 0..count * count {
            let (machine, other) = (link / count, link % count);
            let notices = (noticed >> (link % 64)) & 1 == 1;
            if notices && !self.net.reaches(machine, other) && self.machines[machine].paused_until <= now {
                let peer = self.machines[other].member;
                self.poll(machine, vec![Event::Unreachable(peer)]);
            }
        }
    }

    pub(super) fn schedule(&mut self, wait: u64, step: FaultStep) {
        self.later(wait, Todo::FaultStep(step));
    }

    /// Asks a group's leader, or `instead` if there is none, to transfer its leadership.
    pub(crate) fn transfer(&mut self, group: GroupId, to: Option<MemberId>, instead: usize) {
        self.group_availability.disturbed(self.now);
        let leader = self.leader(group).unwrap_or(instead);
        self.ask_multi_raft(leader, Waiter::Nobody, |request, deadline| Event::Transfer {
            request,
            group,
            to,
            deadline,
        });
    }

    /// Tells the availability check of a fault that may be too brief for it to see. With shards, it meets only long ones.
    fn excuse(&mut self, machines: &[usize]) {
        if !self.scenario.has_shards() {
            self.group_availability.struck(machines, self.now);
        }
    }
}
