//! Connects the world of many shards to the nemesis.

use super::machine::{EngineCopies, Process, Said};
use super::task::Promise;
use super::{Errand, Todo, World};
use crate::process_todo::ProcessTodo;
use crate::testbed::Fault;
use crate::testbed::conditions::MS;
use crate::testbed::fault_choice::draw_faults;
use crate::testbed::nemesis::{FaultStep, FaultTarget, Testbed, strike};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::{RequestId, Role};
use althing_shard::Event;

/// Decisions come before all other events of their instant, whose numbers begin here. So their order does not depend on
/// whether they are drawn or repeated.
pub(super) const DECISIONS_MAX: u64 = 1 << 24;

impl FaultTarget for World {
    type Process = Process;
    type Volume = EngineCopies;
    /// From unnoticed by clients to a volume whose server is restarted, or on which an administrator has to free space.
    const STALL_MS: Option<(u64, u64)> = Some((1_000, 70_000));

    fn testbed(&mut self) -> Testbed<'_, Process, EngineCopies> {
        Testbed {
            now: self.now,
            is_calm: self.calm_at.is_some(),
            conditions: &self.shard_conditions.conditions,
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
        (0..self.machines.len()).collect()
    }

    fn leader_of(&self, group: GroupId) -> Option<usize> {
        self.leader(group)
    }

    fn draw_group(&mut self) -> GroupId {
        let groups: Vec<GroupId> = self.group_invariants.keys().copied().collect();
        self.rng.pick(&groups).copied().unwrap_or(GroupId::META)
    }

    fn draw_membership(&mut self, _machine: usize) -> Option<Fault> {
        Some(self.draw_reshard())
    }

    fn transfer(&mut self, machine: usize, group: GroupId, to: Option<MemberId>) {
        self.counts.transfers += 1;
        self.ask_multi_raft(machine, None, |request, deadline| Event::Transfer {
            request,
            group,
            to,
            deadline,
        });
    }

    /// Runs that check availability have only faults that last long enough to be seen.
    fn excuse(&mut self, _machines: Option<&[usize]>) {}

    fn administer(&mut self, fault: Fault) {
        if let Fault::Reshard { choice } = fault {
            self.errands.push(Errand::Reconfigure { choice });
        }
    }
}

impl World {
    /// Draws faults, and schedules the next draw.
    pub(super) fn fault(&mut self) {
        if self.calm_at.is_some() {
            return;
        }
        let wait = self.rng.between(MS, 2 * self.shard_conditions.conditions.fault_every);
        self.later(wait, Todo::Fault);
        if self.shard_conditions.probers() > 0 && !self.can_spare_one() {
            return;
        }
        for fault in draw_faults(self) {
            self.decide(self.now + 1, fault);
        }
    }

    pub(super) fn draw_reshard(&mut self) -> Fault {
        Fault::Reshard {
            choice: self.rng.next_u64(),
        }
    }

    pub(super) fn decide(&mut self, at: u64, fault: Fault) {
        self.decisions += 1;
        self.queue.insert((at, self.decisions), Todo::Strike(fault));
    }

    pub(super) fn pause(&mut self, machine: usize, for_ns: u64) {
        strike(
            self,
            Fault::Pause {
                machine,
                for_ns,
                clock_stops: false,
            },
        );
    }

    pub(super) fn ask_multi_raft(
        &mut self,
        number: usize,
        answer: Option<Promise<Said>>,
        event: impl FnOnce(RequestId, Now) -> Event,
    ) {
        let (now, patience) = (self.now, self.shard_conditions.patience);
        let machine = &mut self.machines[number];
        let deadline = Now(machine.clock.local(now).0 + patience);
        let Some(process) = &mut machine.process else { return };
        process.next_request += 1;
        let request = RequestId(process.next_request);
        process.open.insert(request, answer);
        let event = event(request, deadline);
        self.process_later(0, number, ProcessTodo::Tell(event));
    }

    /// The machine whose process leads a group in the highest term, if any.
    pub(super) fn leader(&self, group: GroupId) -> Option<usize> {
        let leading = |number: usize| {
            let soft = self.view(number, group)?.raft.soft;
            (soft.role == Role::Leader).then_some((soft.term, number))
        };
        (0..self.machines.len())
            .filter_map(leading)
            .max()
            .map(|(_, number)| number)
    }
}
