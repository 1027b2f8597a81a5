//! Draws what fails, and for how long. A repeated run skips this.

use super::World;
use super::read_specs::{ReadSpecData, draw_drift};
use super::todo::Todo;
use crate::rng::Rng;
use crate::testbed::Fault;
use crate::testbed::conditions::{Churn, MACHINES_MAX, MS, Weights};
use althing_raft::ids::GroupId;

/// Behind a slow store, jobs queue up that production would combine.
const SLOW_STORE_MS_MAX: u64 = 10_000;
/// Length of any stall with shards: from unnoticed by clients to a volume whose server is restarted, or on which an
/// administrator has to free space.
const SHARD_STALL_MS: (u64, u64) = (1_000, 70_000);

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
    StallStore,
    LongPause,
    Vanish,
    ClockJump,
    Membership,
    Reads,
    Drift,
}

fn draw_kind(weights: &Weights, rng: &mut Rng) -> Kind {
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
        (weights.stall_store, Kind::StallStore),
    ];
    let mut choice = rng.below(kinds.iter().map(|(weight, _)| weight).sum());
    for (weight, kind) in kinds {
        if choice < weight {
            return kind;
        }
        choice -= weight;
    }
    Kind::Heal
}

impl World {
    /// Draws faults, and schedules the next draw.
    pub(super) fn fault(&mut self) {
        if self.calm_at.is_some() {
            return;
        }
        let wait = self.rng.between(MS, 2 * self.scenario.conditions.fault_every);
        self.later(wait, Todo::Fault);
        if self.scenario.probers() > 0 && !self.can_spare_one() {
            return;
        }
        for fault in draw_faults(self) {
            self.decide(self.now + 1, fault);
        }
    }

    /// Draws a change of the wanted shards, and schedules the next draw.
    pub(super) fn draw_reshard(&mut self) {
        if self.calm_at.is_none() {
            let choice = self.rng.next_u64();
            self.decide(self.now + 1, Fault::Reshard { choice });
            let wait = self.rng.between(MS, 2 * self.scenario.reconfigure_every);
            self.later(wait, Todo::Reconfigure);
        }
    }

    fn draw_group(&mut self) -> GroupId {
        if !self.scenario.has_shards() {
            return GroupId::META;
        }
        let groups: Vec<GroupId> = self.group_invariants.keys().copied().collect();
        self.rng.pick(&groups).copied().unwrap_or(GroupId::META)
    }

    fn draw_membership(&mut self, machine: usize) -> Option<Fault> {
        match self.scenario.conditions.churn {
            Churn::Fixed => None,
            Churn::Scale => self.draw_scale(),
            Churn::Joint => self.draw_exchange(),
            Churn::Wipe => {
                let (down_ns, at) = (self.rng.between(1, 2000) * MS, self.rng.next_u64());
                Some(if self.rng.chance(400) {
                    Fault::FlipBit { machine, at, down_ns }
                } else if self.scenario.conditions.leases.is_none() && self.rng.chance(400) {
                    Fault::SetBack { machine, down_ns }
                } else {
                    Fault::Wipe { machine, down_ns }
                })
            }
        }
    }

    fn draw_scale(&mut self) -> Option<Fault> {
        let all = 0..self.machines.len();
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
}

/// The faults of one moment.
fn draw_faults(world: &mut World) -> Vec<Fault> {
    let (running, count, conditions) = (world.running(), world.machines.len(), &world.scenario.conditions);
    let members: Vec<usize> = (0..count)
        .filter(|machine| world.machines[*machine].volume.wanted)
        .collect();
    let (rng, timeout, leases) = (&mut world.rng, conditions.election_timeout_ns(), conditions.leases);
    let kind = draw_kind(&conditions.faults, rng);
    let Some(&machine) = rng.pick(&running) else {
        return Vec::new();
    };
    let other = usize::try_from(rng.below(count as u64)).expect("invariant: few machines");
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
        Kind::StraySnapshot => Fault::StraySnapshot {
            machine,
            group: world.draw_group().0,
        },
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
            side: rng.below(1 << count),
            noticed: rng.next_u64(),
        },
        Kind::OneWay => Fault::OneWay {
            from: machine,
            to: other,
        },
        Kind::IsolateLeader => Fault::IsolateLeader {
            noticed: rng.next_u64(),
            group: world.draw_group().0,
        },
        Kind::Flap => Fault::Flap {
            one: machine,
            other,
            times: 2 * rng.between(1, 10),
            every_ns: rng.between(5, 500) * MS,
        },
        Kind::Heal => Fault::Heal,
        Kind::Transfer => {
            let to = if rng.chance(300) {
                None
            } else {
                rng.pick(&members).copied()
            };
            Fault::Transfer {
                to,
                instead: machine,
                group: world.draw_group().0,
            }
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
            machine: leader_or(world, machine),
            for_ns: draw_stall(world, (200, 60_000)),
            restarts: world.rng.chance(300),
        },
        Kind::SlowStore => Fault::SlowStore {
            machine: if world.scenario.has_shards() {
                leader_or(world, machine)
            } else {
                machine
            },
            apply_ns: world.rng.between(100, 2000) * MS,
            for_ns: draw_stall(world, (500, SLOW_STORE_MS_MAX)).min(SLOW_STORE_MS_MAX * MS),
        },
        Kind::StallStore => Fault::StallStore {
            machine: leader_or(world, machine),
            for_ns: draw_stall(world, (200, 60_000)),
        },
        // Long enough for the others to elect another leader.
        Kind::LongPause => Fault::Pause {
            machine: leader_or(world, machine),
            for_ns: draw_stall(world, (2000, 15_000)),
            // Leases rely on clocks that do not stop.
            clock_stops: leases.is_none() && world.rng.chance(500),
        },
        Kind::Vanish => Fault::Vanish {
            machine: leader_or(world, machine),
            down_ns: draw_stall(world, (1, 10_000)),
            deaf_ns: world.rng.below(2 * timeout),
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
            let most = leases.map_or(0, |leases| leases.drift_ppm);
            let ppm = draw_drift(rng, most);
            Fault::Drift { machine, ppm }
        }
        Kind::Membership => return world.draw_membership(machine).into_iter().collect(),
    };
    vec![fault]
}

/// The leader of some group in half of the cases: faults of a follower cost its group little.
fn leader_or(world: &mut World, machine: usize) -> usize {
    let group = world.draw_group();
    let leader = world.leader(group).filter(|_| world.rng.chance(500));
    leader.unwrap_or(machine)
}

fn draw_stall(world: &mut World, usual_ms: (u64, u64)) -> u64 {
    let (shortest, longest) = if world.scenario.has_shards() {
        SHARD_STALL_MS
    } else {
        usual_ms
    };
    world.rng.between(shortest, longest) * MS
}
