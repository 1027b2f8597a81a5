//! Carries faults out, in any world.

use super::conditions::{Conditions, MS};
use super::decision::{Decision, Record};
use super::machine::Machine;
use super::net::Network;
use super::trace::Trace;
use super::{Counts, Fault};
use crate::rng::Rng;
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::Event;
use std::cell::RefCell;

/// How long a process is down in a storm of restarts: a supervisor that restarts it at once takes as long.
const STORM_DOWN: u64 = 20 * MS;

/// The parts of a world that faults act on.
pub(crate) struct Testbed<'a, P, V> {
    pub(crate) now: u64,
    pub(crate) is_calm: bool,
    pub(crate) conditions: &'a Conditions,
    pub(crate) machines: &'a mut [Machine<P, V>],
    pub(crate) net: &'a mut Network,
    /// For drawing decisions only: a repeated run draws none, and must go the same way.
    pub(crate) rng: &'a mut Rng,
    pub(crate) counts: &'a mut Counts,
    pub(crate) trace: &'a mut Trace,
    pub(crate) record: &'a RefCell<Record>,
}

/// A world, as faults see it.
pub(crate) trait FaultTarget {
    type Process;
    type Volume;
    /// One range for the length of all stalls, which then all aim at leaders; `None`: each kind has its own.
    const STALL_MS: Option<(u64, u64)>;

    fn testbed(&mut self) -> Testbed<'_, Self::Process, Self::Volume>;
    /// The machines that should belong to the cluster.
    fn members(&self) -> Vec<usize>;
    fn leader_of(&self, group: GroupId) -> Option<usize>;
    fn draw_group(&mut self) -> GroupId;
    fn draw_membership(&mut self, machine: usize) -> Option<Fault>;
    fn schedule(&mut self, wait: u64, step: FaultStep);
    fn restart(&mut self, machine: usize, down_ns: u64);
    /// Gives a machine's multi-Raft a turn.
    fn notify(&mut self, machine: usize, events: Vec<Event>);
    fn fail_next_sync(&mut self, machine: usize);
    fn transfer(&mut self, machine: usize, group: GroupId, to: Option<MemberId>);
    /// For the availability check: these machines (`None`: all) are disturbed, perhaps too briefly for it to see.
    fn excuse(&mut self, machines: Option<&[usize]>);
    /// Carries out a fault that needs this world's administrator. Those of another world do nothing.
    fn administer(&mut self, fault: Fault);
}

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
}

/// Records a fault and carries it out. In a repeated run the cluster may have gone another way: a fault that does not
/// apply then does nothing.
pub(crate) fn strike(world: &mut impl FaultTarget, fault: Fault) {
    let Testbed {
        now,
        conditions,
        machines,
        net,
        counts,
        trace,
        record,
        ..
    } = world.testbed();
    trace.note(now, 0, "fault", &[], || format!("{fault:?}"));
    record.borrow_mut().faults.push(Decision {
        at_ns: now,
        fault: fault.clone(),
    });
    match fault {
        Fault::Crash { machine, down_ns } => world.restart(machine, down_ns),
        Fault::CrashAtInstall { machine, down_ns } => machines[machine].dies_at_install = Some(down_ns),
        Fault::Storm {
            machine,
            times,
            every_ns,
        } => {
            counts.storms += 1;
            take_step(
                world,
                FaultStep::Storm {
                    machine,
                    times,
                    every_ns,
                },
            );
        }
        Fault::Pause {
            machine,
            for_ns,
            clock_stops,
        } => {
            counts.pauses += 1;
            let paused = &mut machines[machine];
            paused.fall_mute(now, conditions);
            paused.paused_until = paused.paused_until.max(now + for_ns);
            paused.clock.pause(now, paused.paused_until, clock_stops);
            world.excuse(Some(&[machine]));
        }
        Fault::Vanish {
            machine,
            down_ns,
            deaf_ns,
        } => {
            counts.vanished += 1;
            machines[machine].fall_mute(now, conditions);
            machines[machine].vanished = true;
            (0..machines.len()).for_each(|other| net.cut(other, machine));
            world.restart(machine, down_ns);
            world.schedule(down_ns + deaf_ns, FaultStep::Reconnect { machine });
        }
        Fault::Split { side, noticed } => partition(world, side, noticed),
        Fault::OneWay { from, to } => {
            counts.cuts += 1;
            net.cut(from, to);
        }
        Fault::IsolateLeader { noticed, group } => {
            if let Some(leader) = world.leader_of(GroupId(group)) {
                partition(world, 1 << leader, noticed);
            }
        }
        Fault::Flap {
            one,
            other,
            times,
            every_ns,
        } => {
            counts.flaps += 1;
            take_step(
                world,
                FaultStep::Flap {
                    one,
                    other,
                    times,
                    every_ns,
                },
            );
        }
        Fault::Heal => net.heal(),
        Fault::Transfer { to, instead, group } => {
            let to = to.map(|machine| machines[machine].member);
            let leader = world.leader_of(GroupId(group)).unwrap_or(instead);
            world.transfer(leader, GroupId(group), to);
        }
        Fault::SyncError { machine } => world.fail_next_sync(machine),
        Fault::SlowSync {
            machine,
            sync_ns,
            for_ns,
        } => machines[machine].slow = (now + for_ns, sync_ns),
        Fault::DiskFull { machine, for_ns } => {
            machines[machine].disk.fill(true);
            world.schedule(for_ns, FaultStep::DiskFreed { machine });
        }
        Fault::FreezeDisk {
            machine,
            for_ns,
            restarts,
        } => {
            counts.frozen_disks += 1;
            machines[machine].frozen_until = now + for_ns;
            world.schedule(for_ns, FaultStep::Thaw { machine, restarts });
        }
        Fault::SlowStore {
            machine,
            apply_ns,
            for_ns,
        } => {
            counts.slow_stores += 1;
            machines[machine].slow_store = (now + for_ns, apply_ns);
        }
        Fault::StallStore { machine, for_ns } => {
            counts.slow_stores += 1;
            machines[machine].store_stands_until = now + for_ns;
        }
        Fault::ClockJump { machine, by_ns } => {
            counts.clock_jumps += 1;
            machines[machine].clock.offset += by_ns;
            let is_awake = machines[machine].paused_until <= now;
            world.excuse(None);
            if is_awake {
                world.notify(machine, Vec::new());
            }
        }
        Fault::Drift { machine, ppm } => {
            counts.drifts += 1;
            machines[machine].clock.change(now, ppm);
        }
        Fault::StraySnapshot { .. }
        | Fault::Scale { .. }
        | Fault::Exchange { .. }
        | Fault::Wipe { .. }
        | Fault::FlipBit { .. }
        | Fault::SetBack { .. }
        | Fault::Reads { .. }
        | Fault::Reshard { .. } => world.administer(fault),
    }
}

pub(crate) fn take_step(world: &mut impl FaultTarget, step: FaultStep) {
    let Testbed {
        is_calm, machines, net, ..
    } = world.testbed();
    match step {
        FaultStep::Storm {
            machine,
            times,
            every_ns,
        } => {
            if let Some(times) = times.checked_sub(1)
                && !is_calm
            {
                world.restart(machine, STORM_DOWN);
                world.schedule(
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
                    net.cut(from, to);
                } else {
                    net.mend(from, to);
                }
            }
            world.excuse(Some(&[one, other]));
            if let Some(times) = times.checked_sub(1) {
                world.schedule(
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
        FaultStep::DiskFreed { machine } => machines[machine].disk.fill(false),
        FaultStep::Thaw { machine, restarts } => {
            if restarts && !is_calm {
                world.restart(machine, 0);
            }
        }
        FaultStep::Reconnect { machine } => {
            machines[machine].vanished = false;
            (0..machines.len()).for_each(|other| net.mend(other, machine));
        }
    }
}

/// Some machines notice at once that a peer is unreachable, because a connection breaks; others do not.
fn partition(world: &mut impl FaultTarget, side: u64, noticed: u64) {
    let testbed = world.testbed();
    testbed.counts.cuts += 1;
    testbed.net.split(side);
    let count = testbed.machines.len();
    for link in 0..count * count {
        let Testbed { now, machines, net, .. } = world.testbed();
        let (machine, other) = (link / count, link % count);
        let notices = (noticed >> (link % 64)) & 1 == 1;
        if notices && !net.reaches(machine, other) && machines[machine].paused_until <= now {
            let peer = machines[other].member;
            world.notify(machine, vec![Event::Unreachable(peer)]);
        }
    }
}
