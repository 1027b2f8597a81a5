//! The simulated world: machines, network, clients and faults on one thread, in simulated time.
//!
//! Everything that happens is a [`Todo`] in one queue ordered by (time, sequence). Production code: multi-Raft
//! (`althing-shard`) with the Raft core, the log (`althing-wal`) on a disk that crashes, the state machines
//! (`althing-store`) in memory, the peers' wire format, and what connects these (`althing-routing`). Simulated: clocks,
//! links, the disks' timing, threads, clients and the operator.
//!
//! A run has two phases: chaos, then calm. Its [`Scenario`] chooses the clients and their checks: those of
//! `crate::one_group` or of `crate::shards`.

mod apply;
mod birth;
mod convergence;
mod fault_choice;
mod invariants;
mod io_layer;
mod lease_invariants;
mod links;
pub(crate) mod machine;
mod membership;
mod nemesis;
mod operator;
pub(crate) mod process;
mod read_specs;
mod rounds;
pub(crate) mod scenario;
mod set_back;
pub(crate) mod simulation;
pub(crate) mod stage;
mod stall_watch;
pub(crate) mod task;
pub(crate) mod todo;
mod turn;
mod turn_checks;
mod volume_loss;

use crate::instant::Instant;
use crate::mutant::{Mutant, Sabotage};
use crate::one_group::availability::GroupAvailability;
use crate::one_group::clients::Clients;
use crate::rng::Rng;
use crate::run::Run;
use crate::shards::availability::Availability;
use crate::shards::checker::Checker;
use crate::shards::cross_shard::CallRecord;
use crate::shards::errand::Errand;
use crate::shards::many_groups;
use crate::testbed::conditions::Churn;
use crate::testbed::decision::Record;
use crate::testbed::net::Network;
use crate::testbed::trace::Trace;
use crate::testbed::{Case, Counts};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::Role;
use althing_shard::Event;
use invariants::Invariants;
use lease_invariants::LeaseInvariants;
use machine::Machine;
use scenario::{Scenario, ScenarioKind};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use todo::{ProcessTodo, Todo};

pub(crate) use read_specs::ReadSpecData;

/// Result of a run.
#[derive(Clone, Debug)]
pub(crate) struct Outcomes {
    pub(crate) violations: Vec<String>,
    pub(crate) counts: Counts,
    pub(crate) trace_hash: u64,
    pub(crate) simulated_ns: u64,
}

/// The whole state of a run except its tasks.
pub(crate) struct World {
    pub(crate) scenario: Scenario,
    mutant: Option<Mutant>,
    pub(crate) now: u64,
    sequence: u64,
    decisions: u64,
    /// Shared, so that it survives a panic of the run.
    pub(crate) record: Rc<RefCell<Record>>,
    /// The decisions that a repeated run follows.
    pub(crate) repeats: Option<Rc<Case>>,
    pub(crate) queue: BTreeMap<(u64, u64), Todo>,
    pub(crate) errands: Vec<Errand>,
    /// Machines whose process has just ended.
    ended: Vec<usize>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) machine_numbers: BTreeMap<MemberId, usize>,
    pub(crate) net: Network,
    /// Picks Raft messages that are lost.
    pub(crate) loses: Option<many_groups::Loses>,
    pub(crate) sent: many_groups::Sent,
    /// Whether members run the scheduler. Without it, replicas and leaders stay where a test puts them.
    pub(crate) schedules: bool,
    /// Whether a crash may leave a state between the last checkpoint and the present. That takes many copies of the engine.
    pub(crate) tears_state: bool,
    /// Recoveries that found their transaction committed.
    pub(crate) recovered_commits: u64,
    /// Groups that may have a violation: there are too many to look at all after each event.
    suspects: Vec<GroupId>,
    /// For drawing decisions only: a repeated run draws none, and must go the same way.
    rng: Rng,
    /// Randomness of the operator.
    operator: Rng,
    leases: BTreeMap<GroupId, LeaseInvariants>,
    pub(crate) group_invariants: BTreeMap<GroupId, Invariants>,
    /// Groups without keys of the default keyspace: sequencers, which hold a ceiling, and those of the keyspace that is
    /// loaded.
    pub(crate) others: BTreeSet<GroupId>,
    pub(crate) checker: Checker,
    pub(crate) trace: Trace,
    pub(crate) counts: Counts,
    instant: Instant,
    /// Violations that belong to no single group.
    violations: Vec<String>,
    pub(crate) calm_at: Option<u64>,
    /// Whether the scheduler knows the shards and members wanted at the end.
    pub(crate) last_reconfiguration: bool,
    /// Clients that have not finished, without those that watch.
    pub(crate) clients_busy: usize,
    /// Clients that watch, and do not know yet that they have everything.
    pub(crate) watchers_busy: usize,
    pub(crate) availability: Availability,
    /// How the keyspace is to answer reads, from its next reconfiguration on.
    wanted_reads: ReadSpecData,
    pub(crate) cross_shard_calls: Vec<CallRecord>,
    /// The clients of a run with one group. All others are tasks.
    pub(crate) clients: Clients,
    pub(crate) group_availability: GroupAvailability,
    /// Machines that have served a read of the one group since the chaos ended.
    pub(crate) probed: BTreeSet<usize>,
    pub(crate) done: bool,
}

impl World {
    pub(crate) fn under(scenario: Scenario, run: Run) -> Self {
        let seed = run.seed;
        let conditions = &scenario.conditions;
        let machines = Machine::draw_all(seed, conditions, scenario.machines());
        Self {
            machine_numbers: machines.iter().map(|machine| machine.member).zip(0..).collect(),
            loses: None,
            sent: many_groups::Sent::default(),
            schedules: true,
            tears_state: true,
            recovered_commits: 0,
            suspects: Vec::new(),
            net: Network::new(seed, &scenario.conditions),
            rng: Rng::split(seed, "nemesis", 0),
            checker: Checker::default(),
            trace: Trace::new(run.trace),
            availability: Availability::new(conditions.members),
            group_availability: GroupAvailability::new(),
            clients: if scenario.has_shards() {
                Clients::default()
            } else {
                Clients::new(seed, conditions)
            },
            operator: Rng::split(seed, "operator", 0),
            leases: BTreeMap::new(),
            wanted_reads: ReadSpecData::FIRST,
            cross_shard_calls: Vec::new(),
            probed: BTreeSet::new(),
            scenario,
            mutant: run.mutant,
            now: 0,
            sequence: nemesis::DECISIONS_MAX,
            decisions: 0,
            record: Rc::default(),
            repeats: None,
            queue: BTreeMap::new(),
            errands: Vec::new(),
            ended: Vec::new(),
            machines,
            group_invariants: BTreeMap::new(),
            others: BTreeSet::new(),
            counts: Counts::default(),
            instant: Instant::default(),
            violations: Vec::new(),
            calm_at: None,
            last_reconfiguration: false,
            clients_busy: 0,
            watchers_busy: 0,
            done: false,
        }
    }

    pub(crate) fn breaks(&self, rule: Sabotage) -> bool {
        self.mutant == Some(Mutant::Shell(rule))
    }

    pub(crate) fn later(&mut self, wait: u64, todo: Todo) {
        self.sequence += 1;
        self.queue.insert((self.now + wait, self.sequence), todo);
    }

    /// Has a machine's present process do something later.
    pub(crate) fn process_later(&mut self, wait: u64, machine: usize, todo: ProcessTodo) {
        let boot = self.machines[machine].boot;
        self.later(wait, Todo::Process { machine, boot, todo });
    }

    /// The invariant checks of a group.
    pub(crate) fn invariants(&mut self, group: GroupId) -> &mut Invariants {
        if self.suspects.last() != Some(&group) {
            self.suspects.push(group);
        }
        self.group_invariants
            .entry(group)
            .or_insert_with(|| Invariants::new(self.scenario.conditions.churn == Churn::Wipe))
    }

    pub(crate) fn violation(&mut self, text: String) {
        self.violations.push(text);
    }

    pub(crate) fn broken(&mut self) -> bool {
        self.suspects
            .retain(|group| !self.group_invariants[group].violations().is_empty());
        !self.violations.is_empty() || !self.suspects.is_empty()
    }

    /// Takes the next event; `false` if there is none.
    pub(crate) fn advance(&mut self) -> bool {
        let Some(((at, _), todo)) = self.queue.pop_first() else {
            return false;
        };
        assert!(at >= self.now, "invariant: time does not go back");
        self.now = at;
        self.record.borrow_mut().now = at;
        self.counts.events += 1;
        if let Err(stuck) = self.instant.event(at) {
            self.violation(stuck);
        }
        self.take(todo);
        true
    }

    pub(crate) fn outcomes(&mut self) -> Outcomes {
        let has_shards = self.scenario.has_shards();
        let of_groups = self.group_invariants.iter().flat_map(|(group, invariants)| {
            let named = move |text: &String| {
                if has_shards {
                    format!("group {group}: {text}")
                } else {
                    text.clone()
                }
            };
            invariants.violations().iter().map(named)
        });
        let mut violations: Vec<String> = self.violations.iter().cloned().chain(of_groups).collect();
        let is_whole = self.done && violations.is_empty();
        match self.scenario.kind {
            ScenarioKind::OneGroup => violations.extend(self.check_history(is_whole)),
            ScenarioKind::Shards => violations.extend(self.checker.verdict(self.done, self.now, &mut self.counts)),
            ScenarioKind::CrossShard(_) => {
                // The checker knows what was applied, but none of these clients' calls.
                violations.extend(self.checker.verdict(self.done, self.now, &mut self.counts));
                if is_whole {
                    violations.extend(self.replay_cross_shard_calls().err());
                }
            }
        }
        self.counts.rosters = self.leases.values().map(LeaseInvariants::rosters).sum();
        for invariants in self.group_invariants.values() {
            self.counts.elections += invariants.elections;
            self.counts.truncations += invariants.truncations;
        }
        Outcomes {
            violations,
            counts: self.counts,
            trace_hash: self.trace.hash(),
            simulated_ns: self.now,
        }
    }

    pub(crate) fn alive(&self, machine: usize, boot: u64) -> bool {
        self.machines[machine].boot == boot && self.machines[machine].process.is_some()
    }

    pub(crate) fn machine_of(&self, member: MemberId) -> Option<usize> {
        self.machine_numbers.get(&member).copied()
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

    /// The machines whose processes run.
    pub(super) fn running(&self) -> Vec<usize> {
        let all = 0..self.machines.len();
        all.filter(|machine| self.machines[*machine].process.is_some())
            .collect()
    }

    fn take(&mut self, todo: Todo) {
        if let Some(until) = todo
            .process()
            .map(|machine| self.machines[machine].paused_until)
            .filter(|until| *until > self.now)
        {
            return self.later(until - self.now, todo);
        }
        // Work that needs a stalled volume waits; the process continues.
        let applies = matches!(
            todo,
            Todo::Process {
                todo: ProcessTodo::Worked,
                ..
            }
        );
        if let Some(wait) = todo
            .disk()
            .and_then(|machine| self.machines[machine].volume_wait(self.now, applies))
        {
            return self.later(wait, todo);
        }
        match todo {
            Todo::Process { machine, boot, todo } => {
                if self.alive(machine, boot) {
                    self.act(machine, todo);
                }
            }
            Todo::Arrive { to, frame, .. } => self.arrive(to, frame),
            Todo::Snapshot(transfer) => self.snapshot_arrives(&transfer),
            Todo::Call {
                from, to, ask, reply, ..
            } => self.called(from, to, ask, reply),
            Todo::Reply {
                from,
                boot,
                answer,
                reply,
            } => {
                if self.alive(from, boot) {
                    reply.keep(answer);
                }
            }
            Todo::Checkpointed {
                machine,
                boot,
                engine,
                number,
                positions,
            } => {
                if self.alive(machine, boot) {
                    self.checkpointed(machine, engine, number, positions);
                }
            }
            Todo::Start { machine } => self.start(machine),
            Todo::Timer { promise, .. } => promise.keep(()),
            Todo::Fault => self.fault(),
            Todo::Strike(fault) => self.strike(fault),
            Todo::FaultStep(step) => self.take_step(step),
            Todo::CheckAvailability if self.scenario.has_shards() => self.check_availability(),
            Todo::CheckAvailability => self.check_group_availability(),
            Todo::Client { client } => self.client_acts(client),
            Todo::GiveUp { client, call } => self.client_gives_up(client, call),
            Todo::Operate => self.operate(),
            Todo::Reconfigure => self.draw_reshard(),
            Todo::Calm => self.calm(),
            Todo::Look => self.look(),
        }
    }

    fn act(&mut self, machine: usize, todo: ProcessTodo) {
        match todo {
            ProcessTodo::Wake => self.wake(machine),
            ProcessTodo::Tell(event) => self.poll(machine, vec![event]),
            ProcessTodo::Synced => self.synced(machine),
            ProcessTodo::SaidSynced(token) => self.poll(machine, vec![Event::Written(token)]),
            ProcessTodo::Worked => self.worked(machine),
            ProcessTodo::Checkpoint => self.checkpoint(machine),
            ProcessTodo::Request { client, event } => self.request(machine, client, event),
            ProcessTodo::Serve { client, request } => {
                if self.client_waits(client, machine, request) {
                    self.read(client, machine);
                }
            }
        }
    }

    /// Wakes multi-Raft whose deadline has come; a pause may have delayed it.
    fn wake(&mut self, machine: usize) {
        let Some(process) = &mut self.machines[machine].process else {
            return;
        };
        if process.wake_at.is_some_and(|at| at <= self.now) {
            process.wake_at = None;
            self.poll(machine, Vec::new());
        }
    }
}
