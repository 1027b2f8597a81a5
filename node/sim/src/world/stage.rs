//! The simulated Raft group on a stage (`crate::stage`): two scenes, the picture of them, and the user's actions.

use super::machine::GROUP;
use super::{Todo, World};
use crate::run::{Run, verdict};
use crate::stage::picture::{
    ANSWERS_SHOWN, Answer, ClientState, Cluster, EntryText, InFlight, LOG_SHOWN, MemberState, ReplicaState, asked,
    entries,
};
use crate::stage::{Act, Cast, Progress, Scene, Staged};
use crate::testbed::conditions::{Churn, Conditions, LeaseConditions, MS, Weights};
use crate::testbed::decision::Planned;
use crate::testbed::{Fault, nemesis};
use althing_raft::ids::GroupId;
use althing_raft::roster::DRIFT_PPM_MIN;
use std::rc::Rc;
use std::time::Duration;

/// Operations of each client: more than a person will watch.
const OPERATIONS: u32 = 1_000_000;

impl World {
    /// A scene: nothing fails by itself, and it has no end.
    pub(crate) fn scene(scene: Scene, cast: Cast, run: Run) -> Self {
        let mut world = Self::new(run.seed, conditions(scene, cast), run.mutant, false, Rc::default());
        world.initial_map();
        world
            .queue
            .retain(|_, todo| !matches!(todo, Todo::Calm | Todo::CheckAvailability));
        for (number, client) in world.clients.all.iter_mut().enumerate() {
            client.machine = number % cast.members;
        }
        if let Some(person) = world.clients.all.last_mut() {
            person.left = 0;
        }
        world.begin_clients();
        world
    }

    fn member_state(&self, number: usize) -> MemberState {
        let machine = &self.machines[number];
        let process = machine.process.as_ref();
        let replica = process.and_then(|process| process.multi_raft.view(GROUP)).map(|view| {
            let log = self.invariants.log(machine.member, LOG_SHOWN);
            ReplicaState::new(GROUP, &view, log, |member| self.machine_of(member))
        });
        MemberState {
            number,
            id: machine.member.to_string(),
            process: MemberState::process(process.is_some(), machine.paused_until > self.now),
            disk: MemberState::disk(machine.disk.is_full(), machine.frozen_until > self.now),
            replicas: replica.into_iter().collect(),
        }
    }

    fn in_flight(&self) -> Vec<InFlight> {
        let find = |member| self.machine_of(member);
        let mut found = Vec::new();
        for ((arrives, number), todo) in &self.queue {
            if let Todo::Arrive { sent, frame, .. } = todo {
                found.extend(InFlight::in_frame(*number, (*sent, *arrives), frame, find));
            } else if let Todo::Snapshot {
                from,
                to,
                sent,
                parcel,
                lost: false,
                ..
            } = todo
                && let Some(to) = self.machine_of(*to)
            {
                found.push(InFlight {
                    id: (*number, 0),
                    group: GROUP.0,
                    from: *from,
                    to,
                    sent_ns: *sent,
                    arrives_ns: *arrives,
                    kind: "snapshot",
                    details: format!("the state up to entry {}", parcel.meta.position.index),
                });
            }
        }
        found
    }
}

impl Staged for World {
    fn progress(&self) -> Progress {
        Progress {
            now: self.now,
            notes: self.trace.notes(),
            trace_hash: self.trace.hash(),
        }
    }

    fn next_at(&self) -> Option<u64> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    fn take_next(&mut self) -> bool {
        self.step()
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        match act {
            Act::Strike {
                fault: Fault::Wipe { machine, .. },
            } if !self.can_lose(*machine) => {
                return Err("another copy is not complete, and no protocol survives the loss of both: wait".to_owned());
            }
            Act::Strike { fault } => nemesis::strike(self, fault.clone()),
            Act::Start { machine } => self.start(*machine),
            Act::Ask { machine, .. } if self.machines[*machine].process.is_none() => {
                return Err("this member is down: start it first".to_owned());
            }
            Act::Ask { machine, op } => {
                let client = self.clients.all.len() - 1;
                let person = &mut self.clients.all[client];
                person.left += 1;
                person.planned.push_back(Planned {
                    at_ns: self.now,
                    client,
                    machine: *machine,
                    op: op.clone(),
                });
                self.later(0, Todo::Client { client });
            }
            Act::Shards { .. } => return Err("this is one Raft group; the scenes with shards can split".to_owned()),
        }
        Ok(())
    }

    fn cluster(&self) -> Cluster {
        let machines = 0..self.machines.len();
        let here: Vec<usize> = machines
            .filter(|machine| !self.machines[*machine].volume.gone)
            .collect();
        let links = here.iter().flat_map(|from| here.iter().map(move |to| (*from, *to)));
        let clients = self.clients.all.iter().enumerate().map(|(number, client)| {
            let current = client.current.as_ref();
            ClientState {
                number,
                at: current.map_or(client.machine, |current| current.machine),
                asks: current.map(|current| asked(&current.op)),
            }
        });
        let answers = self.clients.recorder.completed().iter().rev();
        Cluster {
            members: here.iter().map(|machine| self.member_state(*machine)).collect(),
            cut: links
                .filter(|(from, to)| from != to && !self.net.reaches(*from, *to))
                .collect(),
            messages: self.in_flight(),
            clients: clients.collect(),
            answers: answers.take(ANSWERS_SHOWN).map(Answer::from).collect(),
        }
    }

    fn entries(&self, member: usize, group: u64) -> Vec<EntryText> {
        let machine = &self.machines[member];
        let Some(process) = machine.process.as_ref().filter(|_| GroupId(group) == GROUP) else {
            return Vec::new();
        };
        let oldest = process.multi_raft.view(GROUP).map(|view| view.raft.oldest);
        let (_, durable) = self.invariants.log(machine.member, 0);
        entries(&process.wal, GROUP, oldest.unwrap_or_default(), durable)
    }

    fn judge(&mut self) -> Vec<String> {
        let recorder = self.clients.recorder.clone();
        let violations = verdict(&mut self.outcomes());
        // The last answers are still shown.
        self.clients.recorder = recorder;
        violations
    }

    fn keep_lines(&mut self) {
        self.trace.keep();
    }

    fn lines(&self) -> Vec<String> {
        self.trace.kept()
    }
}

/// Slow enough to follow: a message takes a fifth of a second, and an election some seconds.
fn conditions(scene: Scene, cast: Cast) -> Conditions {
    let heartbeat = Duration::from_millis(800);
    let leases = LeaseConditions {
        drift_bound_ppm: DRIFT_PPM_MIN,
        revisions_of_keys: true,
        drift_ppm: 0,
        demote_after: 4 * heartbeat,
        reads_per_mille: 500,
        serve_time: (MS, 5 * MS),
    };
    Conditions {
        members: cast.members,
        born_together: true,
        // A person may take any disk away. So copies that vanish are no violation by themselves.
        churn: Churn::Wipe,
        election_timeout: Duration::from_secs(4),
        heartbeat_interval: heartbeat,
        append_bytes_max: 4 << 10,
        inflight_appends_max: 8,
        inflight_bytes_max: 16 << 10,
        uncommitted_bytes_max: 16 << 10,
        segment_bytes: 32 << 10,
        tail_entries: 40,
        step_entries: 20,
        log_bytes_max: 64 << 10,
        // One more waits for what the person asks.
        clients: cast.clients + 1,
        keys: 3,
        operations: OPERATIONS,
        think_max: 3_000 * MS,
        rest_max: 3_000 * MS,
        // Longer than a write waits for a read lease to end.
        patience: 15_000 * MS,
        // Each client stays with its member.
        sticky: 1_000,
        net_delay: (150 * MS, 250 * MS),
        net_spike: 0,
        net_loss: 0,
        net_duplicate: 0,
        sync_time: (10 * MS, 40 * MS),
        apply_time: (MS, 10 * MS),
        checkpoint_every: 3_000 * MS,
        checkpoint_time: 50 * MS,
        compact_at_boot: 0,
        clock_drift_ppm: 0,
        snapshot_time: (0, 0),
        hibernate_after: None,
        leases: (scene == Scene::Leases).then_some(leases),
        chaos_time: 0,
        fault_every: 0,
        faults: Weights::NONE,
    }
}
