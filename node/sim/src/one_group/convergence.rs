//! What the one group must have reached at the end of a run.

use super::{GROUP, clients};
use crate::world::World;
use crate::world::machine::Machine;
use crate::world::process::Waiter;
use althing_raft::ids::{Index, MemberId, Term};
use althing_raft::roster::{Footprint, ReadMode, Responders};
use althing_shard::{Done, Event, Refusal};
use althing_store::ops::{KeyRange, Range};
use bytes::Bytes;

impl World {
    /// Compares the members' states once they agree and each has served a read; otherwise says what is missing.
    pub(crate) fn group_converged(&mut self) -> Result<(), String> {
        let leader = self.whole()?;
        if self.probes() > 0 {
            return Err("not every member has served a read".to_owned());
        }
        self.compare_with_leader(leader);
        Ok(())
    }

    /// Asks every member for a read, until each has served one. Returns how many are asked now.
    fn probes(&mut self) -> usize {
        let asked: Vec<usize> = (0..self.machines.len())
            .filter(|&number| self.machines[number].volume.wanted && !self.probed.contains(&number))
            .collect();
        for &number in &asked {
            let Some(view) = self.machines[number]
                .process
                .as_ref()
                .and_then(|process| process.multi_raft.view(GROUP))
            else {
                continue;
            };
            let soft = view.raft.soft;
            let waiter = Waiter::Probe {
                term: soft.term,
                leader: soft.leader,
            };
            self.ask_multi_raft(number, waiter, |request, deadline| Event::Read {
                request,
                group: GROUP,
                footprint: Footprint::All,
                deadline,
            });
        }
        asked.len()
    }

    /// A member may refuse the read only if its leader or term has changed meanwhile.
    pub(crate) fn probed(&mut self, number: usize, at: (Term, Option<MemberId>), result: Result<Done, Refusal>) {
        let machine = &self.machines[number];
        let view = machine
            .process
            .as_ref()
            .and_then(|process| process.multi_raft.view(GROUP));
        match result {
            Ok(_) => {
                self.probed.insert(number);
            }
            Err(refusal) => {
                let soft = view.map(|view| view.raft.soft);
                if soft.is_some_and(|soft| (soft.term, soft.leader) == at) {
                    self.violation(format!(
                        "liveness: all is repaired, and {} refuses a read: {refusal}",
                        machine.member
                    ));
                }
            }
        }
    }

    /// Whether all members agree and all work is done; otherwise what is missing.
    fn whole(&self) -> Result<usize, String> {
        let leader = self.leader(GROUP).ok_or("no member leads")?;
        let process = self.machines[leader].process.as_ref().ok_or("the leader is down")?;
        let view = process.multi_raft.view(GROUP).ok_or("the leader has no group")?;
        self.group_is_whole(GROUP, &self.wanted_members())?;
        let last: Index = view.raft.last.index;
        for machine in self.wanted() {
            let process = machine.process.as_ref().ok_or(format!("{} is down", machine.member))?;
            if !process.open.is_empty() {
                return Err(format!("{} owes answers to {:?}", machine.member, process.open.keys()));
            }
        }
        // With clocks beyond their bound, or a slow network, a promise may expire before its holder gets the next one.
        if !self.scenario.conditions.wild()
            && self
                .scenario
                .conditions
                .outlives_a_round(view.raft.lease.reads.spec.lease)
            && view.raft.lease.reads.spec.mode == ReadMode::RosterLease
            && view.raft.lease.reads.spec.responders == Responders::All
            && let Some(closed) = self.machines.iter().find(|machine| {
                let seen = machine
                    .process
                    .as_ref()
                    .and_then(|process| process.multi_raft.view(GROUP));
                // A hibernating member has read locally before, and will again.
                machine.volume.wanted && seen.is_none_or(|seen| !seen.raft.lease.open && !seen.raft.hibernates)
            })
        {
            return Err(format!("{} does not read locally", closed.member));
        }
        if !self.clients.idle() {
            return Err("clients are not done".to_owned());
        }
        if self.group_invariants[&GROUP].last_committed() != last {
            return Err(format!("entry {last} is not committed"));
        }
        Ok(leader)
    }

    /// All members have applied the same entries, so their states must be equal.
    fn compare_with_leader(&mut self, leader: usize) {
        let dump = |machine: &Machine| {
            let process = machine.process.as_ref()?;
            let range = process
                .groups
                .get(&GROUP)?
                .range(&Range::of(KeyRange::From(Bytes::new())))
                .ok()?
                .ok()?;
            Some((range, process.groups.get(&GROUP)?.applied()))
        };
        let Some(expected) = dump(&self.machines[leader]) else {
            return self.violation("the leader's state cannot be read".to_owned());
        };
        for number in 0..self.machines.len() {
            if self.machines[number].volume.wanted && dump(&self.machines[number]).as_ref() != Some(&expected) {
                let text = format!(
                    "{} and the leader have applied the same and hold different states",
                    self.machines[number].member
                );
                self.violation(text);
            }
        }
        let ((_, range), _) = expected;
        for kv in range.kvs {
            self.clients
                .final_state
                .insert(String::from_utf8_lossy(&kv.key).into_owned(), clients::seen(&kv));
        }
    }
}
