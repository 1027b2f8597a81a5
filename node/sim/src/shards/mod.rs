//! The world of many shards: machines with many groups each, the shard map, the scheduler, and clients of nodes whose
//! routes may be stale.
//!
//! As in the world of one group (`crate::world`), everything that happens is a [`Todo`] in one queue ordered by (time,
//! sequence), around production code: multi-Raft with its Raft cores, the log on a disk that crashes, the state
//! machines, the wire format of peers, and the request layer with the scheduler and the lifecycle of replicas
//! (`althing_routing`), whose tasks run on a deterministic executor (`task`).
//!
//! `checker` checks the result of a run, by what state machines applied and what clients were told.

mod apply;
mod auth_client;
mod availability;
mod cached_maps;
mod call;
mod checker;
mod client;
mod conditions;
mod convergence;
pub mod cross_shard;
#[cfg(test)]
mod directed_tests;
mod io_layer;
mod layout;
mod lease_client;
mod load_client;
mod machine;
pub mod many_groups;
mod member;
mod nemesis;
mod reconfigure;
mod replica_steps;
mod shard_ranges;
mod stage;
mod task;
mod todo;
mod turn;
mod waiting;
mod watch_client;

pub(crate) use checker::Ask;
pub(crate) use conditions::ShardSetup;
pub(crate) use stage::ShardStage;

use crate::instant::Instant;
use crate::mutant::{Mutant, Sabotage};
use crate::process_todo::ProcessTodo;
use crate::rng::Rng;
use crate::run::Run;
use crate::testbed::conditions::MS;
use crate::testbed::decision::{Planned, Record};
use crate::testbed::nemesis::{strike, take_step};
use crate::testbed::net::Network;
use crate::testbed::trace::Trace;
use crate::testbed::{Case, Counts};
use crate::world::invariants::Invariants;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_routing::auto_compaction::AutoCompactor;
use althing_routing::lifecycle;
use althing_routing::message::ShardRequest;
use althing_routing::platform::Replicas;
use althing_shard::auto_compaction::Retention;
use althing_shard::{AllocationId, Event};
use availability::Availability;
use call::Reply;
use checker::Checker;
use conditions::ShardConditions;
use machine::{EngineCopies, Machine};
use member::{Node, Shell};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use task::{Answer, Tasks, promise};
use todo::Todo;

/// Tasks to begin because of an event.
enum Errand {
    /// Multi-Raft needs revisions.
    Stamp {
        machine: usize,
        boot: u64,
        group: GroupId,
        allocation: AllocationId,
        count: u32,
    },
    /// A call must be answered.
    Answer {
        from: usize,
        to: usize,
        ask: ShardRequest,
        reply: Reply,
    },
    /// A split has created a state machine.
    SplitOff {
        machine: usize,
        boot: u64,
        parent: GroupId,
        child: GroupId,
    },
    /// A process has started.
    Started { machine: usize, boot: u64 },
    /// The wanted shards or members change.
    Reconfigure { choice: u64 },
    /// The wanted shards and members of the end are set.
    LastReconfiguration,
}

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
    pub(crate) shard_conditions: ShardConditions,
    mutant: Option<Mutant>,
    pub(crate) now: u64,
    sequence: u64,
    decisions: u64,
    /// Shared, so that it survives a panic of the run.
    record: Rc<RefCell<Record>>,
    /// What the clients of a repeated run do.
    planned: Option<Vec<Planned<Ask>>>,
    queue: BTreeMap<(u64, u64), Todo>,
    errands: Vec<Errand>,
    /// Machines whose process has just ended.
    ended: Vec<usize>,
    pub(crate) machines: Vec<Machine>,
    machine_numbers: BTreeMap<MemberId, usize>,
    net: Network,
    /// Picks Raft messages that are lost.
    loses: Option<many_groups::Loses>,
    sent: many_groups::Sent,
    /// Whether members run the scheduler. Without it, replicas and leaders stay where a test puts them.
    schedules: bool,
    /// Whether a crash may leave a state between the last checkpoint and the present. That takes many copies of the engine.
    tears_state: bool,
    /// Recoveries that found their transaction committed.
    recovered_commits: u64,
    /// Groups that may have a violation: there are too many to look at all after each event.
    suspects: Vec<GroupId>,
    rng: Rng,
    group_invariants: BTreeMap<GroupId, Invariants>,
    /// Groups without keys of the default keyspace: sequencers, which hold a ceiling, and those of the keyspace that is
    /// loaded.
    others: BTreeSet<GroupId>,
    pub(crate) checker: Checker,
    pub(crate) trace: Trace,
    pub(crate) counts: Counts,
    instant: Instant,
    /// Violations that belong to no single group.
    violations: Vec<String>,
    calm_at: Option<u64>,
    /// Whether the scheduler knows the shards and members wanted at the end.
    last_reconfiguration: bool,
    /// Clients that have not finished, without those that watch.
    pub(crate) clients_busy: usize,
    /// Clients that watch, and do not know yet that they have everything.
    watchers_busy: usize,
    availability: Availability,
    done: bool,
}

/// A run's state and its tasks.
pub(crate) struct Simulation {
    pub(crate) world: RefCell<World>,
    pub(crate) tasks: Tasks,
    /// The request layer of each running process, by machine.
    shells: RefCell<BTreeMap<usize, Rc<Shell>>>,
    seed: u64,
}

/// Runs to the end, with the decisions of a case or with those that the seed draws.
pub(crate) fn run(run: Run, case: Option<&Case>, record: Rc<RefCell<Record>>) -> Outcomes {
    let setup = case
        .and_then(|case| case.shards)
        .unwrap_or_else(|| ShardSetup::draw(run));
    let mut shard_conditions = setup.conditions();
    if let Some(case) = case {
        shard_conditions.conditions = case.conditions.clone();
    }
    record.borrow_mut().shards = Some(setup);
    record.borrow_mut().conditions = Some(shard_conditions.conditions.without_dice());
    let mut world = World::under(shard_conditions, run);
    world.record = record;
    world.initial_map();
    if let Some(case) = case {
        world
            .queue
            .retain(|_, todo| !matches!(todo, Todo::Fault | Todo::Reconfigure));
        for decision in &case.faults {
            world.decide(decision.at_ns, decision.fault.clone());
        }
        world.planned = Some(case.requests.clone());
    }
    let simulation = Simulation::new(world, run.seed);
    simulation.begin_clients();
    simulation.drive(&Cell::new(0));
    simulation.check_cached_maps();
    simulation.end();
    let mut world = simulation.world.borrow_mut();
    world.outcomes()
}

impl Simulation {
    fn new(world: World, seed: u64) -> Rc<Self> {
        Rc::new(Self {
            world: RefCell::new(world),
            tasks: Tasks::default(),
            shells: RefCell::default(),
            seed,
        })
    }

    fn begin_clients(self: &Rc<Self>) {
        for client in 0..self.world.borrow().shard_conditions.clients() {
            let there = Rc::clone(self);
            self.tasks.spawn(None, async move { client::act(there, client).await });
        }
        for prober in 0..self.world.borrow().shard_conditions.probers() {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { availability::probe(there, prober).await });
        }
        for holder in 0..self.world.borrow().shard_conditions.lease_holders {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { lease_client::hold_leases(there, holder).await });
        }
        for admin in 0..self.world.borrow().shard_conditions.user_admins {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { auth_client::add_users(there, admin).await });
        }
        if self.world.borrow().shard_conditions.loads {
            let there = Rc::clone(self);
            self.tasks.spawn(None, load_client::load(there));
        }
        for watcher in 0..self.world.borrow().shard_conditions.watchers {
            let there = Rc::clone(self);
            self.tasks
                .spawn(None, async move { watch_client::watch(there, watcher).await });
        }
    }

    /// Tasks and shells hold references to the simulation: ending them frees everything.
    fn end(&self) {
        self.tasks.end();
        drop(self.shells.take());
    }

    fn drive(self: &Rc<Self>, now: &Cell<u64>) {
        while self.step(now) {}
    }

    /// Runs tasks as far as possible, and takes the next event; `false` if the run is over.
    fn step(self: &Rc<Self>, now: &Cell<u64>) -> bool {
        self.settle();
        let mut world = self.world.borrow_mut();
        let goes_on = !world.done && !world.broken() && world.advance();
        now.set(world.now);
        goes_on
    }

    /// Runs tasks until none can continue.
    fn settle(self: &Rc<Self>) {
        loop {
            let (ended, errands) = {
                let mut world = self.world.borrow_mut();
                (std::mem::take(&mut world.ended), std::mem::take(&mut world.errands))
            };
            let idle = ended.is_empty() && errands.is_empty();
            for machine in ended {
                self.tasks.end_of(machine);
                self.shells.borrow_mut().remove(&machine);
            }
            errands.into_iter().for_each(|errand| self.begin(errand));
            self.tasks.run();
            if idle && self.world.borrow().errands.is_empty() {
                return;
            }
        }
    }

    fn begin(self: &Rc<Self>, errand: Errand) {
        match errand {
            Errand::Stamp {
                machine,
                boot,
                group,
                allocation,
                count,
            } => {
                if let Some(shell) = self.shell(machine, boot) {
                    self.tasks.spawn(Some(machine), async move {
                        let allocated = shell.layer.allocate(group, allocation, count).await;
                        shell.node.tell(allocated);
                    });
                }
            }
            Errand::Answer { from, to, ask, reply } => {
                let boot = self.world.borrow().machines[to].boot;
                if let Some(shell) = self.shell(to, boot) {
                    self.tasks.spawn(Some(to), async move {
                        let answer = shell.answer(ask).await;
                        let mut world = shell.node.simulation.world.borrow_mut();
                        world.send_reply(to, from, Ok(answer), reply);
                    });
                }
            }
            Errand::SplitOff {
                machine,
                boot,
                parent,
                child,
            } => {
                if let Some(node) = self.node(machine, boot) {
                    self.tasks.spawn(Some(machine), async move {
                        // An error of the engine is a violation already, and otherwise the process has ended.
                        let _ = lifecycle::split_off(&node, parent, child).await;
                    });
                }
            }
            Errand::Started { machine, boot } => {
                if let Some(shell) = self.shell(machine, boot) {
                    let cross_shard = &shell.layer.cross_shard;
                    self.tasks.spawn(Some(machine), Arc::clone(cross_shard).sweep());
                    self.tasks.spawn(Some(machine), Arc::clone(cross_shard).watch_locks());
                    self.tasks.spawn(Some(machine), Arc::clone(&shell.layer.lessors).run());
                    let shard_maps = Arc::clone(&shell.layer.shard_maps);
                    self.tasks.spawn(Some(machine), lifecycle::forget_groups(shard_maps));
                    if self.world.borrow().schedules {
                        self.tasks.spawn(Some(machine), Arc::clone(&shell.scheduler).run());
                    }
                    let retention = self.world.borrow().shard_conditions.retention;
                    if let Some(kept) = retention.map(Retention::Time) {
                        self.tasks
                            .spawn(Some(machine), AutoCompactor::new(&shell.layer, kept).run());
                    }
                }
            }
            Errand::Reconfigure { choice } => {
                let there = Rc::clone(self);
                self.tasks
                    .spawn(None, async move { reconfigure::reconfigure(there, choice).await });
            }
            Errand::LastReconfiguration => {
                let there = Rc::clone(self);
                self.tasks
                    .spawn(None, async move { reconfigure::last_reconfiguration(there).await });
            }
        }
    }

    fn node(self: &Rc<Self>, number: usize, boot: u64) -> Option<Node> {
        let world = self.world.borrow();
        let machine = &world.machines[number];
        let process = machine.process.as_ref().filter(|_| machine.boot == boot)?;
        Some(Node {
            simulation: Rc::clone(self),
            number,
            boot,
            locks: Arc::clone(&process.locks),
            feeds: Arc::clone(&process.feeds),
            tenants: Arc::clone(&process.tenants),
            register: Arc::clone(&process.register),
        })
    }

    /// A process with its request layer, if it still runs.
    fn shell(self: &Rc<Self>, number: usize, boot: u64) -> Option<Rc<Shell>> {
        let node = self.node(number, boot)?;
        let mut shells = self.shells.borrow_mut();
        if let Some(shell) = shells.get(&number).filter(|shell| shell.node.boot == boot) {
            return Some(Rc::clone(shell));
        }
        let nonce = node.with(|process| process.nonce)?;
        let shell = Rc::new(Shell::new(node, nonce));
        shells.insert(number, Rc::clone(&shell));
        Some(shell)
    }

    /// An answer that comes after this time.
    pub(crate) fn sleep(&self, machine: Option<usize>, wait: u64) -> Answer<()> {
        let (promise, answer) = promise();
        self.world.borrow_mut().later(wait, Todo::Timer { machine, promise });
        answer
    }
}

impl World {
    fn new(run: Run) -> Self {
        Self::under(ShardConditions::of(run), run)
    }

    fn under(shard_conditions: ShardConditions, run: Run) -> Self {
        let seed = run.seed;
        let conditions = &shard_conditions.conditions;
        let volumes = (0..conditions.members).map(|_| EngineCopies::default());
        let machines = Machine::draw_all(seed, conditions, volumes);
        Self {
            machine_numbers: machines.iter().map(|machine| machine.member).zip(0..).collect(),
            loses: None,
            sent: many_groups::Sent::default(),
            schedules: true,
            tears_state: true,
            recovered_commits: 0,
            suspects: Vec::new(),
            net: Network::new(seed, &shard_conditions.conditions),
            rng: Rng::split(seed, "nemesis", 0),
            checker: Checker::default(),
            trace: Trace::new(run.trace),
            availability: Availability::new(shard_conditions.conditions.members),
            shard_conditions,
            mutant: run.mutant,
            now: 0,
            sequence: nemesis::DECISIONS_MAX,
            decisions: 0,
            record: Rc::default(),
            planned: None,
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

    /// The meta group and the first shard begin with a replica on every machine.
    fn initial_map(&mut self) {
        self.found_with(self.machines.len());
    }

    /// Both begin with so many voters. The other machines are non-voters.
    fn found_with(&mut self, voters: usize) {
        let all: Vec<MemberId> = self.machines.iter().map(|machine| machine.member).collect();
        let (members, others) = all.split_at(voters);
        for (group, non_voters) in [(GroupId::META, others), (GroupId::FIRST_SHARD, &[])] {
            let config = ConfigState {
                voters: members.iter().copied().collect(),
                ..ConfigState::default()
            };
            self.invariants(group).born(config);
            for number in 0..voters + non_voters.len() {
                let machine = &self.machines[number];
                let (hard_state, entries) = crate::world::machine::birth_of(
                    group,
                    &machine.disk,
                    &self.shard_conditions.conditions,
                    members,
                    non_voters,
                );
                let member = machine.member;
                self.invariants(group)
                    .booted(member, hard_state, LogPosition::default(), &entries);
            }
        }
        for machine in 0..self.machines.len() {
            self.later(0, Todo::Start { machine });
        }
        let shard_conditions = &self.shard_conditions;
        self.clients_busy = shard_conditions.clients()
            + shard_conditions.probers()
            + shard_conditions.lease_holders
            + shard_conditions.user_admins
            + usize::from(shard_conditions.loads);
        self.watchers_busy = shard_conditions.watchers;
        self.later(self.shard_conditions.reconfigure_every, Todo::Reconfigure);
        self.later(self.shard_conditions.conditions.fault_every, Todo::Fault);
        self.later(self.shard_conditions.conditions.chaos_time, Todo::Calm);
        if self.shard_conditions.probers() > 0 {
            self.later(0, Todo::CheckAvailability);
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
    fn process_later(&mut self, wait: u64, machine: usize, todo: ProcessTodo) {
        let boot = self.machines[machine].boot;
        self.later(wait, Todo::Process { machine, boot, todo });
    }

    /// The invariant checks of a group.
    fn invariants(&mut self, group: GroupId) -> &mut Invariants {
        if self.suspects.last() != Some(&group) {
            self.suspects.push(group);
        }
        self.group_invariants
            .entry(group)
            .or_insert_with(|| Invariants::new(false))
    }

    pub(crate) fn violation(&mut self, text: String) {
        self.violations.push(text);
    }

    fn broken(&mut self) -> bool {
        self.suspects
            .retain(|group| !self.group_invariants[group].violations().is_empty());
        !self.violations.is_empty() || !self.suspects.is_empty()
    }

    /// Takes the next event; `false` if there is none.
    fn advance(&mut self) -> bool {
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

    fn outcomes(&mut self) -> Outcomes {
        let of_groups = self.group_invariants.iter().flat_map(|(group, invariants)| {
            let named = move |text: &String| format!("group {group}: {text}");
            invariants.violations().iter().map(named)
        });
        let mut violations: Vec<String> = self.violations.iter().cloned().chain(of_groups).collect();
        violations.extend(self.checker.verdict(self.done, self.now, &mut self.counts));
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

    fn machine_of(&self, member: MemberId) -> Option<usize> {
        self.machine_numbers.get(&member).copied()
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
            Todo::Snapshot {
                from,
                from_boot,
                to,
                group,
                term,
                parcel,
                lost,
                ..
            } => {
                let taken = !lost && self.net.reaches(from, to) && self.take_parcel(to, from, group, term, &parcel);
                if self.alive(from, from_boot) {
                    let covered = taken.then_some(parcel.meta.position.index);
                    let to = self.machines[to].member;
                    self.poll(from, vec![Event::SnapshotSent { group, to, covered }]);
                }
            }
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
            Todo::Strike(fault) => strike(self, fault),
            Todo::FaultStep(step) => take_step(self, step),
            Todo::CheckAvailability => self.check_availability(),
            Todo::Reconfigure => {
                if self.calm_at.is_none() {
                    let reshard = self.draw_reshard();
                    self.decide(self.now + 1, reshard);
                    let wait = self.rng.between(MS, 2 * self.shard_conditions.reconfigure_every);
                    self.later(wait, Todo::Reconfigure);
                }
            }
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
