//! The way of a client's operation: to a machine's multi-Raft, and back.

use super::clients::Current;
use super::{GROUP, clients};
use crate::history::{CallId, Outcome};
use crate::mutant::Sabotage;
use crate::testbed::conditions::{MS, REST_PER_MILLE};
use crate::testbed::decision::Planned;
use crate::world::World;
use crate::world::process::{Said, Waiter};
use crate::world::todo::{ProcessTodo, Todo};
use althing_raft::ids::Now;
use althing_raft::io::RequestId;
use althing_raft::roster::Footprint;
use althing_shard::{Done, Event};
use althing_store::ops::{KeyRange, Range};
use bytes::Bytes;

/// Delay from a client to its machine.
const CLIENT_DELAY: u64 = MS / 20;
/// When a client that finds no running process tries again.
const RETRY: u64 = 100 * MS;

impl World {
    pub(crate) fn begin_group_clients(&mut self) {
        if let Some(case) = &self.repeats {
            self.clients.plan(&case.operations);
            return (0..self.clients.all.len()).for_each(|client| self.plan_next(client));
        }
        for client in 0..self.clients.all.len() {
            let think = self.clients.all[client].rng.below(self.scenario.conditions.think_max);
            self.later(think, Todo::Client { client });
        }
    }

    pub(crate) fn client_acts(&mut self, client: usize) {
        if self.clients.all[client].left == 0 || self.clients.all[client].current.is_some() {
            return;
        }
        let running = self.running();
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
                if !running.contains(&state.machine) || !state.rng.chance(self.scenario.conditions.sticky) {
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
        let patience = self.scenario.conditions.patience;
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
            committed: self.group_invariants[&GROUP].last_committed(),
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
        self.process_later(CLIENT_DELAY, machine, ProcessTodo::Request { client, event });
    }

    pub(crate) fn request(&mut self, machine: usize, client: usize, event: Event) {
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
                self.scenario.conditions.rest_max
            } else {
                self.scenario.conditions.think_max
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
    pub(crate) fn read(&mut self, client: usize, machine: usize) {
        let Some(current) = &self.clients.all[client].current else {
            return;
        };
        let key = Bytes::copy_from_slice(current.op.key().as_bytes());
        let Some(process) = &self.machines[machine].process else {
            return;
        };
        let outcome = match process.groups[&GROUP].range(&Range::of(KeyRange::Single(key))) {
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
                self.violation(format!("a read fails: {error}"));
                return;
            }
        };
        self.client_ends(client, outcome);
    }

    /// Whether a client still waits for this request to a machine's present process.
    pub(crate) fn client_waits(&self, client: usize, number: usize, request: RequestId) -> bool {
        let (current, boot) = (self.clients.all[client].current.as_ref(), self.machines[number].boot);
        current.is_some_and(|current| (current.machine, current.boot, current.request) == (number, boot, request))
    }

    pub(crate) fn answer_client(&mut self, client: usize, number: usize, request: RequestId, said: Said) {
        let current = self.clients.all[client].current.as_ref();
        let Some(current) = current.filter(|_| self.client_waits(client, number, request)) else {
            return;
        };
        match said {
            Said::Applied(result) => self.client_ends(client, clients::command_outcome(&result)),
            Said::Host(Err(refusal)) => self.client_ends(client, clients::refusal_outcome(&current.op, refusal)),
            Said::Host(Ok(Done::Read { index })) => {
                // Raft thesis, section 6.4. The first entry of a new leader counts too, although no client sees it. A
                // read under a lease owes only the writes to its key.
                if self.scenario.conditions.leases.is_none() && index < current.committed {
                    self.violation(format!(
                        "{} serves a read at entry {index}, which began after entry {} was committed",
                        self.machines[number].member, current.committed
                    ));
                }
                let (soonest, latest) = self
                    .scenario
                    .conditions
                    .leases
                    .map_or((0, 0), |leases| leases.serve_time);
                if latest == 0 {
                    self.read(client, number);
                } else {
                    // Another thread reads the state, and may be late.
                    let wait = self.machines[number].rng.between(soonest, latest);
                    self.process_later(wait, number, ProcessTodo::Serve { client, request });
                }
            }
            Said::Host(Ok(done @ (Done::Configured { .. } | Done::ReadsSet { .. } | Done::Transferred { .. }))) => {
                self.violation(format!("a client's request is answered with {done:?}"));
            }
        }
    }

    pub(crate) fn client_gives_up(&mut self, client: usize, call: CallId) {
        self.abandon(client, "the client timed out", |current| current.call == call);
    }

    /// A machine's process has ended: its clients never get an answer.
    pub(crate) fn disconnect_clients(&mut self, number: usize) {
        for client in 0..self.clients.all.len() {
            self.abandon(client, "the connection broke", |current| current.machine == number);
        }
    }

    fn abandon(&mut self, client: usize, error: &str, is_meant: impl FnOnce(&Current) -> bool) {
        if self.clients.all[client].current.as_ref().is_some_and(is_meant) {
            let error = error.to_owned();
            self.client_ends(client, Outcome::Unknown { error });
        }
    }
}
