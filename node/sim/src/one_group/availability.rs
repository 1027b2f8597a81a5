//! Checks availability while faults last: a majority whose disks, processes and links work must acknowledge writes
//! within some election timeouts, whatever the other members do. So a minority's fault costs seconds at most.
//!
//! The check begins when a client's write waits too long or fails: it then proposes writes at every working member
//! until one is acknowledged. So the result depends neither on the clients' load nor on their timeouts.

use super::GROUP;
use crate::testbed::conditions::{Conditions, MACHINES_MAX, MS};
use crate::world::World;
use crate::world::process::Waiter;
use crate::world::todo::Todo;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{Index, MemberId, Now};
use althing_shard::Event;
use althing_store::codec::encode_command;
use althing_store::ops::{Command, Delete, KeyRange};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Election timeouts within which a working majority must acknowledge a write. A leader with a stalled disk needs one
/// to notice it and one to hand over, an election takes two, and candidates may split the votes a few times.
const ELECTION_TIMEOUTS: u64 = 10;
/// Added to that: the slowest step (a message, a sync, a job of the state machine), so many times in a row.
const STEPS: u64 = 20;
/// Snapshots that a member of the majority may need before it can take part.
const SNAPSHOTS: u64 = 2;
/// Election timeouts that a client's write may wait before the check begins.
const PATIENCE: u64 = 2;

/// A set of machines, a bit each.
type Machines = usize;

/// Since when which machines work, and since when there is no write.
#[derive(Debug)]
pub(crate) struct GroupAvailability {
    /// For each set of machines: since when all of them and the links between them have worked without interruption.
    since: Vec<u64>,
    /// Of each machine, at the last check.
    boots: [u64; MACHINES_MAX],
    config: Index,
    /// Since when writes are missing; `None` while they are acknowledged.
    in_vain: Option<u64>,
    /// The longest time since then that a working majority has been without a write.
    waited: u64,
}

impl GroupAvailability {
    pub(crate) fn new() -> Self {
        Self {
            since: vec![0; 1 << MACHINES_MAX],
            boots: [0; MACHINES_MAX],
            config: Index::ZERO,
            in_vain: None,
            waited: 0,
        }
    }

    /// Restarts all clocks of the check, after an event that delays writes wherever it happens: a leadership transfer,
    /// or a change of how reads are answered.
    pub(crate) fn disturbed(&mut self, now: u64) {
        self.since.fill(now);
    }

    /// Records a fault of these machines, or of the link between two.
    pub(crate) fn struck(&mut self, machines: &[usize], now: u64) {
        let struck = machines.iter().fold(0, |set, machine| set | 1 << machine);
        for (set, since) in self.since.iter_mut().enumerate() {
            if set & struck == struck {
                *since = now;
            }
        }
    }
}

impl World {
    /// Checks which machines work, and whether a working majority serves writes.
    pub(crate) fn check_group_availability(&mut self) {
        if self.calm_at.is_none() {
            self.later(
                self.scenario.conditions.election_timeout_ns() / 2,
                Todo::CheckAvailability,
            );
        }
        let Some(limit) = limit(&self.scenario.conditions) else {
            return;
        };
        let config = self.group_invariants[&GROUP].config();
        if config.index != self.group_availability.config {
            self.group_availability.config = config.index;
            self.group_availability.disturbed(self.now);
        }
        if self.write_waits() {
            self.group_availability.in_vain.get_or_insert(self.now);
        }
        let works = set_of(|number| self.has_worked(number));
        let reached = std::array::from_fn::<_, MACHINES_MAX, _>(|from| {
            set_of(|to| from == to || self.net.reaches(from, to) && self.net.reaches(to, from))
        });
        let mut longest = None;
        for set in 1..1 << MACHINES_MAX {
            let has = |number: usize| (set >> number) & 1 == 1;
            let able = set & works == set
                && (0..MACHINES_MAX).all(|number| !has(number) || set & reached[number] == set)
                && is_majority(&config, |voter| self.machine_of(voter).is_some_and(has));
            if !able {
                self.group_availability.since[set] = self.now;
            } else if let Some(in_vain) = self.group_availability.in_vain {
                longest = longest.max(Some((self.now - in_vain.max(self.group_availability.since[set]), set)));
            }
        }
        if let Some((waited, set)) = longest {
            self.group_availability.waited = self.group_availability.waited.max(waited);
            if waited > limit {
                return self.violation(format!(
                    "liveness: the machines in {set:#b}, a majority, and their links have worked for {} ms, and acknowledge no write",
                    waited / MS
                ));
            }
        }
        if self.group_availability.in_vain.is_some() {
            (0..MACHINES_MAX)
                .filter(|number| (works >> number) & 1 == 1)
                .for_each(|number| self.ask_for_write(number));
        }
    }

    /// Records that a client's write has ended.
    pub(crate) fn wrote(&mut self, acknowledged: bool) {
        if !acknowledged {
            self.group_availability.in_vain.get_or_insert(self.now);
        } else if self.group_availability.in_vain.take().is_some() {
            let waited = std::mem::take(&mut self.group_availability.waited);
            self.counts.droughts += u64::from(waited > 0);
            self.trace.note(self.now, 0, "served", &[waited], || {
                let timeout = self.scenario.conditions.election_timeout_ns();
                let limit = limit(&self.scenario.conditions).unwrap_or_default();
                format!(
                    "a majority that works was without writes for {} ms: {} election timeouts, {} % of the limit",
                    waited / MS,
                    waited / timeout,
                    waited * 100 / limit.max(1)
                )
            });
        }
    }

    /// Whether a client's write has waited too long.
    fn write_waits(&self) -> bool {
        let patience = PATIENCE * self.scenario.conditions.election_timeout_ns();
        self.clients.all.iter().any(|client| {
            let current = client.current.as_ref();
            current.is_some_and(|current| current.op.writes() && self.now - current.began > patience)
        })
    }

    /// Proposes the deletion of a key that never exists, which leaves no trace in the history of any other key.
    fn ask_for_write(&mut self, number: usize) {
        let machine = &self.machines[number];
        let asked = machine
            .process
            .as_ref()
            .is_some_and(|process| process.open.values().any(|waiter| matches!(waiter, Waiter::Vigil)));
        if asked {
            return;
        }
        let delete = Command::Delete(Delete {
            keys: KeyRange::Single(Bytes::from_static(b"nothing")),
            prev_kv: false,
        });
        let mut command = Vec::new();
        encode_command(&delete, &mut command);
        let patience = 2 * PATIENCE * self.scenario.conditions.election_timeout_ns();
        let deadline = Now(machine.clock.local(self.now).0 + patience);
        self.ask_multi_raft(number, Waiter::Vigil, |request, _| Event::Propose {
            request,
            group: GROUP,
            command: Bytes::from(command),
            deadline,
        });
    }

    /// Whether a machine has no fault, and had none since the last check.
    fn has_worked(&mut self, number: usize) -> bool {
        let machine = &self.machines[number];
        let boot = std::mem::replace(&mut self.group_availability.boots[number], machine.boot);
        boot == machine.boot && machine.works(self.now)
    }
}

/// How long a working majority may take to acknowledge a write; `None` if no bound holds, because elections may fail
/// again and again.
fn limit(conditions: &Conditions) -> Option<u64> {
    let timeout = conditions.election_timeout_ns();
    let election = 2 * (conditions.net_delay.1 + conditions.sync_time.1);
    if conditions.wild() || 2 * election > timeout {
        return None;
    }
    let step = conditions.net_delay.1 + conditions.sync_time.1 + conditions.apply_time.1;
    let limit = timeout * ELECTION_TIMEOUTS + STEPS * step + SNAPSHOTS * conditions.snapshot_time.1;
    // Clocks may run at half the rate, and writes wait for members that may still read under a lease.
    Some(if conditions.leases.is_some() { 2 * limit } else { limit })
}

/// Not the core's own function, so that a mutant of the core does not change the verdict.
fn is_majority(config: &ConfigState, has: impl Fn(MemberId) -> bool) -> bool {
    let of = |voters: &BTreeSet<MemberId>| 2 * voters.iter().filter(|voter| has(**voter)).count() > voters.len();
    of(&config.voters) && (config.outgoing.is_empty() || of(&config.outgoing))
}

/// The machines that belong to a set.
fn set_of(mut belongs: impl FnMut(usize) -> bool) -> Machines {
    (0..MACHINES_MAX).fold(0, |set, number| set | usize::from(belongs(number)) << number)
}
