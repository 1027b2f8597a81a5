//! Draws what fails, and for how long. A repeated run skips this.

use super::Fault;
use super::conditions::{MS, Weights};
use super::nemesis::FaultTarget;
use crate::rng::Rng;
use crate::world::{ReadSpecData, draw_drift};

/// Behind a slow store, jobs queue up that production would combine.
const SLOW_STORE_MS_MAX: u64 = 10_000;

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

/// The faults of one moment.
pub(crate) fn draw_faults<W: FaultTarget>(world: &mut W) -> Vec<Fault> {
    let members = world.members();
    let testbed = world.testbed();
    let (rng, count) = (testbed.rng, testbed.machines.len());
    let (timeout, leases) = (testbed.conditions.election_timeout_ns(), testbed.conditions.leases);
    let kind = draw_kind(&testbed.conditions.faults, rng);
    let running: Vec<usize> = (0..count)
        .filter(|&machine| testbed.machines[machine].process.is_some())
        .collect();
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
            restarts: world.testbed().rng.chance(300),
        },
        Kind::SlowStore => Fault::SlowStore {
            machine: if W::STALL_MS.is_some() {
                leader_or(world, machine)
            } else {
                machine
            },
            apply_ns: world.testbed().rng.between(100, 2000) * MS,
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
            clock_stops: leases.is_none() && world.testbed().rng.chance(500),
        },
        Kind::Vanish => Fault::Vanish {
            machine: leader_or(world, machine),
            down_ns: draw_stall(world, (1, 10_000)),
            deaf_ns: world.testbed().rng.below(2 * timeout),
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
fn leader_or(world: &mut impl FaultTarget, machine: usize) -> usize {
    let group = world.draw_group();
    let leader = world.leader_of(group).filter(|_| world.testbed().rng.chance(500));
    leader.unwrap_or(machine)
}

fn draw_stall<W: FaultTarget>(world: &mut W, usual_ms: (u64, u64)) -> u64 {
    let (shortest, longest) = W::STALL_MS.unwrap_or(usual_ms);
    world.testbed().rng.between(shortest, longest) * MS
}
