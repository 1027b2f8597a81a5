//! The world of one Raft group: machines, network, clients and faults on one thread, in simulated time.
//!
//! Everything that happens is a [`Todo`] in one queue ordered by (time, sequence). Production code: multi-Raft
//! (`althing-shard`) with the Raft core, the log (`althing-wal`) on a disk that crashes, the state machine
//! (`althing-store`) in memory, the peers' wire format, and what connects these (`althing-routing`). Simulated: clocks,
//! links, the disks' timing, threads, clients and the operator.
//!
//! A run has two phases: chaos, then calm. After chaos everything is repaired, and the cluster must recover completely
//! within a bounded time: a cluster that does nothing would satisfy all safety rules.

mod availability;
pub(crate) mod clients;
mod convergence;
mod effects;
pub(crate) mod invariants;
mod io_layer;
mod lease_invariants;
mod links;
pub(crate) mod machine;
mod nemesis;
mod operator;
mod read_specs;
mod rounds;
mod set_back;
mod stage;
mod todo;

pub(crate) use read_specs::{ReadSpecData, draw_drift};

use crate::history::{History, Outcome, Seen};
use crate::instant::Instant;
use crate::mutant::{Mutant, Sabotage};
use crate::process_todo::ProcessTodo;
use crate::rng::Rng;
use crate::run::Run;
use crate::testbed::conditions::{Churn, Conditions, MACHINES_MAX, MS, REST_PER_MILLE};
use crate::testbed::decision::{Planned, Record};
use crate::testbed::nemesis::{strike, take_step};
use crate::testbed::net::Network;
use crate::testbed::trace::Trace;
use crate::testbed::{Case, Counts};
use althing_raft::entry::ConfigState;
use althing_raft::ids::{LogPosition, MemberId, Now};
use althing_raft::io::Role;
use althing_raft::roster::Footprint;
use althing_shard::Event;
use althing_store::ops::{KeyRange, Range};
use availability::Availability;
use bytes::Bytes;
use clients::{Clients, Current};
use invariants::Invariants;
use lease_invariants::LeaseInvariants;
use machine::{GROUP, Machine, Origin, VolumeState, Waiter};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use todo::Todo;

/// Delay from a client to its machine.
const CLIENT_DELAY: u64 = MS / 20;
/// When a client that finds no running process tries again.
const RETRY: u64 = 100 * MS;
/// Result of a run.
#[derive(Clone, Debug)]
pub(crate) struct Outcomes {
    pub(crate) violations: Vec<String>,
    pub(crate) history: History,
    pub(crate) state: BTreeMap<String, Seen>,
    pub(crate) counts: Counts,
    pub(crate) trace_hash: u64,
    pub(crate) simulated_ns: u64,
    /// Whether clocks drifted beyond their bound.
    pub(crate) wild: bool,
    /// Whether a local read owes only the revisions of its keys.
    pub(crate) revisions_of_keys: bool,
}

/// The whole state of a run.
pub(crate) struct World {
    conditions: Conditions,
    mutant: Option<Mutant>,
    now: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), Todo>,
    machines: Vec<Machine>,
    net: Network,
    clients: Clients,
    /// Randomness of the faults.
    rng: Rng,
    /// Randomness of the operator.
    operator: Rng,
    /// The decisions so far; shared, so that they survive a panic of the run.
    record: Rc<RefCell<Record>>,
    invariants: Invariants,
    leases: LeaseInvariants,
    availability: Availability,
    /// Whether clocks drift beyond their bound, so that the promises of leases may be broken.
    wild: bool,
    trace: Trace,
    counts: Counts,
    instant: Instant,
    calm_at: Option<u64>,
    /// Machines that have served a read since then.
    probed: BTreeSet<usize>,
    done: bool,
    final_state: BTreeMap<String, Seen>,
}

impl World {
    /// A world whose faults and operations are drawn from the seed.
    pub(crate) fn drawn(run: Run, record: Rc<RefCell<Record>>) -> Self {
        let chaos_time = run.seconds.map(|seconds| u64::from(seconds) * 1000 * MS);
        let conditions = Conditions::draw(run.profile, run.seed, chaos_time);
        record.borrow_mut().conditions = Some(conditions.without_dice());
        let mut world = Self::new(run.seed, conditions, run.mutant, run.trace, record);
        world.initial_map();
        world.later(world.conditions.fault_every, Todo::Fault);
        world.begin_clients();
        world
    }

    /// A world that repeats all decisions of another run.
    pub(crate) fn repeated(case: &Case, mutant: Option<Mutant>, print: bool, record: Rc<RefCell<Record>>) -> Self {
        record.borrow_mut().conditions = Some(case.conditions.clone());
        let mut world = Self::new(case.seed, case.conditions.clone(), mutant, print, record);
        world.initial_map();
        for decision in &case.faults {
            world.later(decision.at_ns, Todo::Strike(decision.fault.clone()));
        }
        world.clients.plan(&case.operations);
        for client in 0..world.clients.all.len() {
            world.plan_next(client);
        }
        world
    }

    fn new(
        seed: u64,
        conditions: Conditions,
        mutant: Option<Mutant>,
        print: bool,
        record: Rc<RefCell<Record>>,
    ) -> Self {
        let volumes = (0..MACHINES_MAX).map(|number| VolumeState {
            wanted: number < conditions.members,
            gone: number >= conditions.members,
            ..VolumeState::default()
        });
        let machines = Machine::draw_all(seed, &conditions, volumes);
        Self {
            net: Network::new(seed, &conditions),
            clients: Clients::new(seed, &conditions),
            rng: Rng::split(seed, "nemesis", 0),
            operator: Rng::split(seed, "operator", 0),
            record,
            invariants: Invariants::new(conditions.churn == Churn::Wipe),
            leases: LeaseInvariants::default(),
            availability: Availability::new(),
            wild: conditions.wild(),
            trace: Trace::new(print),
            conditions,
            mutant,
            now: 0,
            sequence: 0,
            queue: BTreeMap::new(),
            machines,
            counts: Counts::default(),
            instant: Instant::default(),
            calm_at: None,
            probed: BTreeSet::new(),
            done: false,
            final_state: BTreeMap::new(),
        }
    }

    fn initial_map(&mut self) {
        let first = if self.conditions.born_together {
            self.conditions.members
        } else {
            1
        };
        let members: Vec<MemberId> = self.machines[..first].iter().map(|machine| machine.member).collect();
        for machine in &self.machines[..first] {
            let (hard_state, entries) = machine::birth(&machine.disk, &self.conditions, &members);
            self.invariants
                .booted(machine.member, hard_state, LogPosition::default(), &entries);
        }
        self.invariants.born(ConfigState {
            voters: members.into_iter().collect(),
            ..ConfigState::default()
        });
        for machine in 0..self.conditions.members {
            self.later(0, Todo::Start { machine });
        }
        self.later(500 * MS, Todo::Operate);
        self.later(0, Todo::CheckAvailability);
        self.later(self.conditions.chaos_time, Todo::Calm);
    }

    fn begin_clients(&mut self) {
        for client in 0..self.clients.all.len() {
            let think = self.clients.all[client].rng.below(self.conditions.think_max);
            self.later(think, Todo::Client { client });
        }
    }

    /// Whether this rule of the shell is broken on purpose.
    fn breaks(&self, rule: Sabotage) -> bool {
        self.mutant == Some(Mutant::Shell(rule))
    }

    fn later(&mut self, wait: u64, todo: Todo) {
        self.sequence += 1;
        self.queue.insert((self.now + wait, self.sequence), todo);
    }

    /// Has a machine's present process do something later.
    fn process_later(&mut self, wait: u64, machine: usize, todo: ProcessTodo) {
        let boot = self.machines[machine].boot;
        self.later(wait, Todo::Process { machine, boot, todo });
    }

    /// Runs to the end: until the cluster has recovered, an invariant is violated, or nothing is left to do.
    pub(crate) fn run(mut self) -> Outcomes {
        while self.step() {}
        self.outcomes()
    }

    /// Takes the next event; `false` if the run is over.
    fn step(&mut self) -> bool {
        if self.done || !self.invariants.violations().is_empty() {
            return false;
        }
        let Some(((at, _), todo)) = self.queue.pop_first() else {
            return false;
        };
        assert!(at >= self.now, "invariant: time does not go back");
        self.now = at;
        self.counts.events += 1;
        if let Err(stuck) = self.instant.event(at) {
            self.invariants.violation(stuck);
        }
        self.record.borrow_mut().now = at;
        self.take(todo);
        true
    }

    /// The result of a run that is over; what clients saw is taken out.
    fn outcomes(&mut self) -> Outcomes {
        self.counts.elections = self.invariants.elections;
        self.counts.truncations = self.invariants.truncations;
        self.counts.rosters = self.leases.rosters();
        let mut counts = self.counts;
        let history = std::mem::take(&mut self.clients.recorder).finish(self.now);
        for event in &history.events {
            match event.outcome {
                Outcome::Ok { .. } => counts.ok += 1,
                Outcome::Failed { .. } => counts.failed += 1,
                Outcome::Unknown { .. } => counts.unknown += 1,
            }
        }
        Outcomes {
            violations: self.invariants.violations().to_vec(),
            history,
            state: std::mem::take(&mut self.final_state),
            counts,
            trace_hash: self.trace.hash(),
            simulated_ns: self.now,
            wild: self.wild,
            revisions_of_keys: self.conditions.leases.is_some_and(|leases| leases.revisions_of_keys),
        }
    }

    /// Whether the process that a todo is meant for still runs.
    fn alive(&self, machine: usize, boot: u64) -> bool {
        self.machines[machine].boot == boot && self.machines[machine].process.is_some()
    }

    fn take(&mut self, todo: Todo) {
        let concerned = match todo.receiver() {
            Some(member) => self.machine_of(member),
            None => todo.process(),
        };
        if let Some(until) = concerned
            .map(|machine| self.machines[machine].paused_until)
            .filter(|until| *until > self.now)
        {
            return self.later(until - self.now, todo);
        }
        // Work that needs a frozen disk waits; the process continues.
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
                term,
                parcel,
                lost,
                again,
                ..
            } => {
                let origin = Origin {
                    machine: from,
                    boot: from_boot,
                    term,
                };
                let origin = (!again).then_some(origin);
                let taken = self.snapshot_arrives(from, to, term, &parcel, lost, origin);
                if !again && self.alive(from, from_boot) {
                    let covered = taken.then_some(parcel.meta.position.index);
                    let group = GROUP;
                    self.poll(from, vec![Event::SnapshotSent { group, to, covered }]);
                }
            }
            Todo::Checkpointed {
                machine,
                boot,
                store,
                position,
            } => {
                if self.alive(machine, boot) {
                    self.checkpointed(machine, store, position);
                }
            }
            Todo::Serve {
                machine,
                boot,
                client,
                request,
            } => {
                let waits = self.clients.all[client].current.as_ref().is_some_and(|current| {
                    (current.machine, current.boot, current.request) == (machine, boot, request)
                });
                if waits && self.alive(machine, boot) {
                    self.read(client, machine);
                }
            }
            Todo::Start { machine } => self.start(machine),
            Todo::Client { client } => self.client_acts(client),
            Todo::Request {
                machine,
                boot,
                client,
                event,
            } => {
                if self.alive(machine, boot) {
                    self.request(machine, client, event);
                }
            }
            Todo::GiveUp { client, call } => {
                let waiting = self.clients.all[client]
                    .current
                    .as_ref()
                    .is_some_and(|current| current.call == call);
                if waiting {
                    self.client_ends(
                        client,
                        Outcome::Unknown {
                            error: "the client timed out".to_owned(),
                        },
                    );
                }
            }
            Todo::Fault => self.fault(),
            Todo::Strike(fault) => strike(self, fault),
            Todo::FaultStep(step) => take_step(self, step),
            Todo::CheckAvailability => {
                self.check_availability();
                if self.calm_at.is_none() {
                    self.later(self.conditions.election_timeout_ns() / 2, Todo::CheckAvailability);
                }
            }
            Todo::SetBack { machine, down_ns } => self.set_back(machine, down_ns),
            Todo::Replace { machine } => self.replace(machine),
            Todo::Operate => self.operate(),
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

    /// The machine that holds a member's volume now; a wiped member has none.
    fn machine_of(&self, member: MemberId) -> Option<usize> {
        self.machines.iter().position(|machine| machine.member == member)
    }

    /// The machine whose process leads in the highest term, if any.
    fn leader(&self) -> Option<usize> {
        let leading = |number: usize| {
            let process = self.machines[number].process.as_ref()?;
            let soft = process.multi_raft.view(GROUP)?.raft.soft;
            (soft.role == Role::Leader).then_some((soft.term, number))
        };
        (0..self.machines.len())
            .filter_map(leading)
            .max()
            .map(|(_, number)| number)
    }

    fn client_acts(&mut self, client: usize) {
        if self.clients.all[client].left == 0 || self.clients.all[client].current.is_some() {
            return;
        }
        let running: Vec<usize> = (0..self.machines.len())
            .filter(|&machine| self.machines[machine].process.is_some())
            .collect();
        let state = &mut self.clients.all[client];
        let (machine, op) = match state.planned.front() {
            Some(_) if running.is_empty() => return self.later(RETRY, Todo::Client { client }),
            Some(_) => {
                let planned = state.planned.pop_front().expect("invariant: just looked at");
                state.left -= 1;
                // The repeated run may have gone another way: then take a machine that runs.
                let there = running.iter().find(|machine| **machine >= planned.machine);
                (*there.unwrap_or(&running[0]), planned.op)
            }
            None => {
                if !running.contains(&state.machine) || !state.rng.chance(self.conditions.sticky) {
                    match state.rng.pick(&running) {
                        Some(machine) => state.machine = *machine,
                        None => return self.later(RETRY, Todo::Client { client }),
                    }
                }
                (state.machine, self.clients.next_op(client))
            }
        };
        self.record.borrow_mut().operations.push(Planned {
            at_ns: self.now,
            client,
            machine,
            op: op.clone(),
        });
        let call = self.clients.begin(client, op.clone(), self.now);
        let patience = self.conditions.patience;
        let deadline = Now(self.machines[machine].clock.local(self.now).0 + patience);
        let boot = self.machines[machine].boot;
        let process = self.machines[machine]
            .process
            .as_mut()
            .expect("invariant: chosen among the running");
        let request = process.request(Waiter::Client(client));
        self.trace
            .note(self.now, client as u64, "client", &[machine as u64, request.0], || {
                format!("at {machine}: {op:?}")
            });
        let command = clients::command(&op);
        self.clients.all[client].current = Some(Current {
            call,
            op: op.clone(),
            machine,
            boot,
            request,
            committed: self.invariants.last_committed(),
            began: self.now,
        });
        self.later(patience + 1000 * MS, Todo::GiveUp { client, call });
        let event = match command {
            Some(command) => {
                let mut bytes = Vec::new();
                althing_store::codec::encode_command(&command, &mut bytes);
                Event::Propose {
                    request,
                    group: GROUP,
                    command: Bytes::from(bytes),
                    deadline,
                }
            }
            None => Event::Read {
                request,
                group: GROUP,
                footprint: Footprint::key(Bytes::copy_from_slice(op.key().as_bytes())),
                deadline,
            },
        };
        self.later(
            CLIENT_DELAY,
            Todo::Request {
                machine,
                boot,
                client,
                event,
            },
        );
    }

    fn request(&mut self, machine: usize, client: usize, event: Event) {
        if let Event::Read { request, .. } = event
            && self.breaks(Sabotage::ReadWithoutIndex)
        {
            if let Some(process) = &mut self.machines[machine].process {
                process.open.remove(&request);
            }
            return self.read(client, machine);
        }
        self.poll(machine, vec![event]);
    }

    fn client_ends(&mut self, client: usize, outcome: Outcome) {
        let what = match &outcome {
            Outcome::Ok { .. } => "ok",
            Outcome::Failed { .. } => "failed",
            Outcome::Unknown { .. } => "unknown",
        };
        self.trace
            .note(self.now, client as u64, what, &[], || format!("{outcome:?}"));
        if let Some(current) = &self.clients.all[client].current
            && current.op.writes()
        {
            self.wrote(matches!(outcome, Outcome::Ok { .. }));
        }
        self.clients.end(client, outcome, self.now);
        if !self.clients.all[client].planned.is_empty() {
            self.plan_next(client);
        } else if self.clients.all[client].left > 0 {
            // Clients finish their operations quickly once the run is calm.
            let rng = &mut self.clients.all[client].rng;
            let longest = if self.calm_at.is_some() {
                MS
            } else if rng.chance(REST_PER_MILLE) {
                self.conditions.rest_max
            } else {
                self.conditions.think_max
            };
            let think = rng.below(longest);
            self.later(think, Todo::Client { client });
        }
    }

    /// Schedules the next operation of a client in a repeated run.
    fn plan_next(&mut self, client: usize) {
        if let Some(planned) = self.clients.all[client].planned.front() {
            let wait = planned.at_ns.saturating_sub(self.now);
            self.later(wait, Todo::Client { client });
        }
    }

    /// Answers a client's read from the present state of its machine.
    fn read(&mut self, client: usize, machine: usize) {
        let Some(current) = &self.clients.all[client].current else {
            return;
        };
        let key = Bytes::copy_from_slice(current.op.key().as_bytes());
        let Some(process) = &self.machines[machine].process else {
            return;
        };
        let outcome = match process.mvcc.range(&Range::of(KeyRange::Single(key))) {
            Ok(Ok((revision, result))) => {
                let seen = result.kvs.first().map(clients::seen);
                Outcome::Ok {
                    reply: crate::history::Reply::Get {
                        revision: revision.0,
                        seen,
                    },
                }
            }
            Ok(Err(error)) => Outcome::Failed {
                error: error.to_string(),
            },
            Err(error) => {
                self.invariants.violation(format!("a read fails: {error}"));
                return;
            }
        };
        self.client_ends(client, outcome);
    }
}
