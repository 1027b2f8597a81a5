//! The end of a run: everything is repaired, and the cluster must recover completely within a bounded time. A cluster
//! that does nothing would satisfy all safety rules.

use super::World;
use super::scenario::ScenarioKind;
use super::todo::Todo;
use crate::shards::errand::Errand;
use crate::testbed::conditions::MS;
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::meta::LARGE_CLUSTER_MIN;
use althing_shard::scheduler::META_VOTERS;
use std::collections::BTreeSet;

/// After the repair, the cluster gets this long to recover, in election timeouts. Two elections, a membership change or
/// two and the clients' remaining operations fit many times over.
const CALM_ELECTION_TIMEOUTS: u64 = 60;
/// And at least this long, for clients with many operations left and slow disks.
const CALM_MIN: u64 = 120_000 * MS;
/// With a scheduler: enough for several operations on shards one after another, and for slow disks.
const CALM_WITH_SCHEDULER: u64 = 240_000 * MS;
/// Operations that a client may still do then: on the slowest machines one takes seconds.
const CALM_OPERATIONS: u32 = 20;
/// How often the cluster is checked then.
const CALM_LOOK: u64 = 200 * MS;

impl World {
    /// Ends the chaos and repairs everything.
    pub(crate) fn calm(&mut self) {
        self.repair();
        self.clients.finish_soon(CALM_OPERATIONS);
        if self.scenario.kind == ScenarioKind::Shards {
            self.errands.push(Errand::LastReconfiguration);
        }
        self.later(CALM_LOOK, Todo::Look);
    }

    pub(super) fn repair(&mut self) {
        self.trace.note(self.now, 0, "calm", &[], String::new);
        self.calm_at = Some(self.now);
        self.net.calm();
        for number in 0..self.machines.len() {
            let machine = &mut self.machines[number];
            machine.clock.change(self.now, 0);
            machine.repair(self.now, &mut self.queue);
            self.start(number);
        }
    }

    pub(super) fn look(&mut self) {
        let usual = CALM_MIN.max(self.scenario.conditions.election_timeout_ns() * CALM_ELECTION_TIMEOUTS);
        let (converged, patience) = match self.scenario.kind {
            ScenarioKind::OneGroup => (self.group_converged(), usual),
            ScenarioKind::Shards => (self.shards_converged(), CALM_WITH_SCHEDULER),
            ScenarioKind::CrossShard(_) => (self.layout_converged(), usual),
        };
        let Err(reason) = converged else {
            (0..self.machines.len()).for_each(|number| self.count_reads(number));
            self.done = true;
            return;
        };
        let calm_at = self.calm_at.unwrap_or(self.now);
        if let Some(outlived) = self.checker.outlived(self.now, calm_at) {
            self.violation(outlived);
        } else if self.now - calm_at > patience {
            self.violation(format!("liveness: long after all is repaired, {reason}"));
        } else {
            self.later(CALM_LOOK, Todo::Look);
        }
    }

    pub(crate) fn group_is_whole(&self, group: GroupId, replicas: &BTreeSet<MemberId>) -> Result<(), String> {
        let leader = self.leader(group).ok_or(format!("no member leads group {group}"))?;
        let view = self.view(leader, group).ok_or(format!("group {group} has gone"))?;
        let config = &view.raft.soft.config;
        let is_large = group == GroupId::META && replicas.len() >= LARGE_CLUSTER_MIN;
        let voters = if is_large { META_VOTERS } else { replicas.len() };
        if config.members() != *replicas || config.voters.len() != voters || config.is_joint() {
            return Err(format!("group {group} has {config:?} and should have {replicas:?}"));
        }
        for machine in self
            .machines
            .iter()
            .filter(|machine| replicas.contains(&machine.member))
        {
            let process = machine.process.as_ref().ok_or(format!("{} is down", machine.member))?;
            let seen = process
                .multi_raft
                .view(group)
                .ok_or(format!("{} has no group {group}", machine.member))?;
            if seen.raft.soft.leader != Some(self.machines[leader].member) || seen.applied != view.raft.last {
                return Err(format!(
                    "{} has applied {:?} of group {group}, whose leader has {:?}",
                    machine.member, seen.applied, view.raft.last
                ));
            }
            let store = process
                .groups
                .get(&group)
                .ok_or(format!("group {group} has no state"))?;
            if store.sealed().is_some() || store.drained().is_some() || store.transactions() > 0 {
                return Err(format!(
                    "group {group} is sealed by {:?}, drained by {:?} and has {} transactions",
                    store.sealed(),
                    store.drained(),
                    store.transactions()
                ));
            }
        }
        Ok(())
    }
}
