//! Stalls: disks, state machines, processes and machines that neither work nor fail for a long time.

use super::{Todo, World};
use crate::process_todo::ProcessTodo;
use crate::world::conditions::MS;
use althing_routing::platform::SILENCE_ELECTION_TIMEOUTS;

/// Length of a stall: from unnoticed by clients to a volume whose server is restarted, or on which an administrator has
/// to free space.
const STALL: (u64, u64) = (1_000 * MS, 70_000 * MS);
/// How long each job of slow state machines takes, and for how long they may be slow. Meanwhile jobs queue up here that
/// production would combine.
const SLOW_JOB: (u64, u64) = (100 * MS, 2_000 * MS);
const SLOW_MAX: u64 = 10_000 * MS;

impl World {
    /// The machine that a stall strikes, and its length. In half of the cases that is the leader of some group: faults
    /// of a follower cost little.
    fn draw_stall(&mut self, machine: usize) -> (usize, u64) {
        let long = self.rng.between(STALL.0, STALL.1);
        if self.rng.chance(500) {
            return (machine, long);
        }
        let group = self.draw_group();
        (self.leader(group).unwrap_or(machine), long)
    }

    pub(super) fn freeze_disk(&mut self, machine: usize) {
        let (machine, long) = self.draw_stall(machine);
        let restarts = self.rng.chance(300);
        self.counts.frozen_disks += 1;
        self.machines[machine].frozen_until = self.now + long;
        self.later(long, Todo::Thaw { machine, restarts });
    }

    /// Ends the stall of a disk.
    pub(super) fn thaw(&mut self, machine: usize, restarts: bool) {
        if restarts && self.calm_at.is_none() {
            self.crash(machine);
            self.later(0, Todo::Start { machine });
        }
    }

    /// Makes the state machines slow, or stalls them. The log continues.
    pub(super) fn slow_store(&mut self, machine: usize) {
        let (machine, long) = self.draw_stall(machine);
        self.counts.slow_stores += 1;
        if self.rng.chance(500) {
            let job = self.rng.between(SLOW_JOB.0, SLOW_JOB.1);
            self.machines[machine].slow_store = (self.now + long.min(SLOW_MAX), job);
        } else {
            self.machines[machine].store_stands_until = self.now + long;
        }
    }

    pub(super) fn pause_for_long(&mut self, machine: usize) {
        let (machine, long) = self.draw_stall(machine);
        let clock_stops = self.rng.chance(500);
        self.pause(machine, long);
        if clock_stops {
            let machine = &mut self.machines[machine];
            machine.clock.pause(self.now, machine.paused_until, true);
        }
    }

    /// Freezes a machine's process for so long, or until an earlier pause ends. It closes no connection.
    pub(super) fn pause(&mut self, machine: usize, long: u64) {
        self.counts.pauses += 1;
        self.fall_mute(machine);
        let machine = &mut self.machines[machine];
        machine.paused_until = machine.paused_until.max(self.now + long);
        machine.clock.pause(self.now, machine.paused_until, false);
    }

    pub(super) fn vanish(&mut self, machine: usize) {
        let (machine, long) = self.draw_stall(machine);
        let deaf = self
            .rng
            .below(2 * self.shard_conditions.conditions.election_timeout_ns());
        self.counts.vanished += 1;
        self.crash(machine);
        self.fall_mute(machine);
        self.machines[machine].vanished = true;
        (0..self.machines.len()).for_each(|other| self.net.cut(other, machine));
        self.later(long, Todo::Start { machine });
        self.later(long + deaf, Todo::Reconnect { machine });
    }

    /// All other machines connect again to a machine that vanished.
    pub(super) fn reconnect(&mut self, machine: usize) {
        self.machines[machine].vanished = false;
        (0..self.machines.len()).for_each(|other| self.net.mend(other, machine));
    }

    /// Whether a machine says nothing, although its connections look open.
    fn is_mute(&self, machine: usize) -> bool {
        let machine = &self.machines[machine];
        machine.vanished || machine.paused_until > self.now
    }

    /// A machine is about to say nothing any more.
    fn fall_mute(&mut self, machine: usize) {
        if !self.is_mute(machine) {
            let silence = u64::from(SILENCE_ELECTION_TIMEOUTS) * self.shard_conditions.conditions.election_timeout_ns();
            self.machines[machine].silent_at = self.now + silence;
        }
    }

    /// Whether a machine has said nothing for so long that its peers' calls to it end.
    pub(super) fn is_silent(&self, machine: usize) -> bool {
        self.is_mute(machine) && self.machines[machine].silent_at <= self.now
    }

    /// How long an event has to wait for a stalled volume.
    pub(super) fn volume_hangs(&self, todo: &Todo) -> Option<u64> {
        let machine = &self.machines[todo.disk()?];
        let applies = matches!(
            todo,
            Todo::Process {
                todo: ProcessTodo::Worked,
                ..
            }
        );
        let store_until = if applies { machine.store_stands_until } else { 0 };
        let wait = machine.frozen_until.max(store_until).saturating_sub(self.now);
        (wait > 0).then_some(wait)
    }
}
