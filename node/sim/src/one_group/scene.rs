//! The conditions and clients of the scenes with one group (`crate::stage`).

use crate::history::Op;
use crate::stage::picture::{ClientState, asked};
use crate::stage::{Cast, Scene};
use crate::testbed::conditions::{Churn, Conditions, LeaseConditions, MS, Weights};
use crate::testbed::decision::Planned;
use crate::world::World;
use crate::world::todo::Todo;
use althing_raft::roster::DRIFT_PPM_MIN;
use std::time::Duration;

/// Operations of each client: more than a person will watch.
const OPERATIONS: u32 = 1_000_000;

impl World {
    /// Gives each client its own member. The last client does only what the person asks.
    pub(crate) fn seat_clients(&mut self, cast: Cast) {
        for (number, client) in self.clients.all.iter_mut().enumerate() {
            client.machine = number % cast.members;
        }
        if let Some(person) = self.clients.all.last_mut() {
            person.left = 0;
        }
    }

    pub(crate) fn ask_as_person(&mut self, machine: usize, op: Op) -> Result<(), String> {
        if self.machines[machine].process.is_none() {
            return Err("this member is down: start it first".to_owned());
        }
        let client = self.clients.all.len() - 1;
        let person = &mut self.clients.all[client];
        person.left += 1;
        person.planned.push_back(Planned {
            at_ns: self.now,
            client,
            machine,
            op,
        });
        self.later(0, Todo::Client { client });
        Ok(())
    }

    pub(crate) fn client_states(&self) -> Vec<ClientState> {
        let clients = self.clients.all.iter().enumerate().map(|(number, client)| {
            let current = client.current.as_ref();
            ClientState {
                number,
                at: current.map_or(client.machine, |current| current.machine),
                asks: current.map(|current| asked(&current.op)),
            }
        });
        clients.collect()
    }
}

/// Slow enough to follow: a message takes a fifth of a second, and an election some seconds.
pub(crate) fn conditions(scene: Scene, cast: Cast) -> Conditions {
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
        quiescing: 0,
        leases: (scene == Scene::Leases).then_some(leases),
        chaos_time: 0,
        fault_every: 0,
        faults: Weights::NONE,
    }
}
