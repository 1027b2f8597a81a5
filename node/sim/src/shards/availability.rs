//! The promise that a fault of a minority costs seconds, for a keyspace with several shards: while a majority of the
//! machines works, a key that no other client touches can be written, whatever the other machines do and whatever
//! happens to its shard. It is checked while the fault lasts.
//!
//! In such a run every group is to have a voter on every machine, so a majority of the machines is a majority of each
//! group. But a shard that was created while a machine was away has no voter there when the machine comes back, and a
//! second fault at that moment costs the shard its quorum. So a machine counts from when it votes in every group that
//! serves, and it must get there within the same bound.
//!
//! Some clients write a key of their own again and again, at one working machine after the other.

use super::checker::{Ask, End};
use super::client::ask_recorded;
use super::member::nanos;
use super::{Simulation, Todo, World};
use crate::history::Op;
use crate::testbed::conditions::MS;
use crate::world::scenario::Scenario;
use althing_raft::ids::GroupId;
use althing_routing::scheduler::{LOOK_TIMEOUT, STEP_TIMEOUT};
use althing_shard::map::{SequencePhase, Work};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Number of these clients. Their keys lie far apart, so that some of them are on different shards.
pub(crate) const PROBERS: usize = 3;
/// Pause between two writes of such a client.
const PAUSE: u64 = 300 * MS;
/// Pause before a client that finds no working machine looks again.
const RETRY: u64 = 100 * MS;

/// Elections in a row that a write may have to wait for: the one of the scheduler, which left the shard sealed, and
/// then those of the shard and of its sequencer, which run at the same time.
const ELECTIONS: u64 = 2;
/// Election timeouts that each takes at most, as with a single group (`one_group/availability.rs`).
const ELECTION_TIMEOUTS: u64 = 10;
/// Attempts until one succeeds: the first goes to a leader that has just failed, the second waits for a sequencer that
/// has.
const TRIES: u64 = 3;
/// Rounds of a new scheduler until a shard serves that the last one left sealed: it finds the merge, gives it up, and
/// unseals the shard. In each of them some member may not answer.
const ROUNDS: u64 = 3;

/// How long a key may be unwritable while a majority works, and how long a working machine may be without a vote in some
/// group.
fn limit(scenario: &Scenario) -> u64 {
    let elections = ELECTIONS * ELECTION_TIMEOUTS * scenario.conditions.election_timeout_ns();
    let sealed = scenario.limits.sealed_seconds * 1000 * MS + ROUNDS * nanos(LOOK_TIMEOUT + STEP_TIMEOUT);
    elections + sealed + TRIES * scenario.client_patience()
}

/// What is known of machines and writes.
#[derive(Debug)]
pub(crate) struct Availability {
    /// Since when each machine has worked without a break.
    works_since: Vec<u64>,
    /// Since when each machine has voted in every group that serves.
    votes_since: Vec<u64>,
    /// Since when each working machine has had no vote in some of them.
    lacks_since: Vec<Option<u64>>,
    /// Groups that serve, by the last map that a leader of the meta group had.
    serving: BTreeSet<GroupId>,
    /// Of each machine, as of the last look.
    boots: Vec<u64>,
    /// Since when each client has waited for its write.
    asked: [Option<u64>; PROBERS],
}

impl Availability {
    pub(crate) fn new(machines: usize) -> Self {
        Self {
            works_since: vec![0; machines],
            votes_since: vec![0; machines],
            lacks_since: vec![None; machines],
            serving: BTreeSet::new(),
            boots: vec![0; machines],
            asked: [None; PROBERS],
        }
    }

    /// Since when the same majority has worked and voted in every group.
    fn majority_since(&self) -> u64 {
        let both = self.works_since.iter().zip(&self.votes_since);
        let mut since: Vec<u64> = both.map(|(works, votes)| *works.max(votes)).collect();
        since.sort_unstable();
        since[since.len() / 2]
    }

    /// For how long a client has waited while the same majority has worked.
    fn waited(&self, prober: usize, now: u64) -> Option<u64> {
        self.asked[prober].map(|asked| now - asked.max(self.majority_since()))
    }
}

impl World {
    /// Whether nothing is wrong with a machine now.
    fn works(&self, number: usize) -> bool {
        let machine = &self.machines[number];
        machine.works(self.now) && !machine.vanished
    }

    /// Whether a majority still works if one more machine does not.
    pub(crate) fn can_spare_one(&self) -> bool {
        let all = self.machines.len();
        let struck = (0..all).filter(|number| !self.works(*number)).count();
        2 * (struck + 1) < all
    }

    /// Looks which machines work, and whether every watched key is written where a majority does.
    pub(crate) fn check_availability(&mut self) {
        if self.calm_at.is_some() {
            return;
        }
        let now = self.now;
        for number in 0..self.machines.len() {
            let boot = self.machines[number].boot;
            let started = std::mem::replace(&mut self.availability.boots[number], boot) != boot;
            if started || !self.works(number) {
                self.availability.works_since[number] = now;
                self.availability.lacks_since[number] = None;
            }
        }
        if let Some(late) = self.look_for_votes() {
            return self.violation(late);
        }
        let waits = (0..PROBERS).filter_map(|prober| Some((self.availability.waited(prober, now)?, prober)));
        if let Some((waited, prober)) = waits.max().filter(|(waited, _)| *waited > limit(&self.scenario)) {
            return self.violation(format!(
                "liveness: a majority of the machines has worked for {} ms, and its client cannot write key {}, which no other client touches",
                waited / MS,
                self.scenario.watched_key(prober)
            ));
        }
        self.later(
            self.scenario.conditions.election_timeout_ns() / 2,
            Todo::CheckAvailability,
        );
    }

    /// Looks which machines vote in every group that serves. Says which one should by now and does not.
    fn look_for_votes(&mut self) -> Option<String> {
        let now = self.now;
        if let Ok(map) = self.map() {
            let made = map.operations.values().filter_map(|operation| match &operation.work {
                Work::Create { group, .. } => Some(*group),
                Work::Sequence {
                    sequencer,
                    phase: SequencePhase::Birth | SequencePhase::Grow,
                    ..
                } => Some(*sequencer),
                Work::Sequence { .. } | Work::Split { .. } | Work::Merge { .. } | Work::Move { .. } => None,
            });
            let made: BTreeSet<GroupId> = made.collect();
            let listed = map.shards.keys().copied();
            self.availability.serving = listed.filter(|group| !made.contains(group)).collect();
        }
        let majority = self.availability.majority_since();
        let mut late = None;
        for number in 0..self.machines.len() {
            let member = self.machines[number].member;
            let votes = |group: &&GroupId| {
                let view = self.view(number, **group);
                view.is_some_and(|view| view.raft.soft.config.is_voter(member))
            };
            let Some(group) = self.availability.serving.iter().find(|group| !votes(group)).copied() else {
                if let Some(since) = self.availability.lacks_since[number].take() {
                    self.trace.note(now, number as u64, "joined", &[since], || {
                        format!("every group after {} ms", (now - since) / MS)
                    });
                }
                continue;
            };
            self.availability.votes_since[number] = now;
            let since = *self.availability.lacks_since[number].get_or_insert(now);
            let waited = now - since.max(majority);
            if waited > limit(&self.scenario) {
                late = Some(format!(
                    "liveness: {member} has worked beside a majority for {} ms, and does not vote in group {group}",
                    waited / MS
                ));
            }
        }
        late
    }

    /// A watched key is written.
    fn served(&mut self, prober: usize) {
        let waited = self.availability.waited(prober, self.now).unwrap_or_default();
        self.availability.asked[prober] = None;
        if waited > self.scenario.conditions.election_timeout_ns() {
            self.counts.droughts += 1;
            let limit = limit(&self.scenario);
            self.trace.note(self.now, prober as u64, "served", &[waited], || {
                format!("after {} ms, {} % of the limit", waited / MS, waited * 100 / limit)
            });
        }
    }
}

/// The life of such a client. It ends with chaos.
pub(crate) async fn probe(simulation: Rc<Simulation>, prober: usize) {
    let mut tries = 0;
    loop {
        {
            let mut world = simulation.world.borrow_mut();
            if world.calm_at.is_some() {
                world.clients_busy -= 1;
                return;
            }
            let now = world.now;
            world.availability.asked[prober].get_or_insert(now);
        }
        tries += 1;
        if write(&simulation, prober, tries).await {
            simulation.world.borrow_mut().served(prober);
            simulation.sleep(None, PAUSE).await;
        }
    }
}

/// One try, at another machine than the last one. Says whether the write was acknowledged.
async fn write(simulation: &Rc<Simulation>, prober: usize, number: usize) -> bool {
    let works = {
        let world = simulation.world.borrow();
        let all = world.machines.len();
        let mut next = (0..all).map(|step| (prober + number + step) % all);
        next.find(|machine| world.works(*machine))
    };
    let Some(machine) = works else {
        simulation.sleep(None, RETRY).await;
        return false;
    };
    let (client, ask) = {
        let scenario = &simulation.world.borrow().scenario;
        let client = scenario.clients() + prober;
        let ask = Ask::One(Op::Put {
            key: scenario.watched_key(prober),
            value: format!("{client}-{number}"),
        });
        (client, ask)
    };
    let end = ask_recorded(simulation, client, machine, ask).await;
    matches!(end, End::Ok(_))
}
