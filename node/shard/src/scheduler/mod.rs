//! The scheduler, which schedules work on shards like TiKV's PD: from the map and the observed groups it plans the next
//! safe steps.
//!
//! Contract: [`schedule`] is a pure function that is called again and again. It keeps nothing between two calls: the
//! rows of the map record each operation before its first step, and everything else is observed. So another member can
//! continue at any step, and an action may be lost, repeated or late. The I/O layer need not wait for an action either:
//! [`to_begin`] selects the steps of a plan that should start beside those under way. The I/O layer keeps
//! [`FailedMerges`] for the next plan, which then does not retry at once what has just failed. [`stoppable`] says
//! whether a member may stop. Members are balanced by load and bytes while all of them report their load
//! ([`crate::load::LoadHistory`]), and otherwise by counts alone.
//!
//! What it is not: it does no IO (the I/O layer gathers [`Observed`] and performs [`Action`]s), and it neither adds nor
//! removes members. [`meta_voters`] only chooses which of them vote.

mod action;
mod admission;
mod autoscale;
mod balance;
mod begin;
mod capacity;
mod cluster_usage;
mod create;
mod even_counts;
mod failed_merges;
mod limits;
mod lost_changes;
mod meta_voters;
mod observed;
mod operations;
mod plan_builder;
mod quota;
mod reconfigure;
mod repair;
mod retention;
mod stoppable;
mod view;
mod voter_health;

pub use action::{Action, CloseGuard, Pending, Plan, Step, Subject};
pub use begin::to_begin;
pub use failed_merges::FailedMerges;
pub use limits::Limits;
pub use meta_voters::{META_VOTERS, meta_voters};
pub use observed::{GroupReport, MemberView, Observed, PeerReport};
pub use stoppable::{Unstoppable, stoppable};
pub use voter_health::{VoterHealth, voter_health};

use crate::map::{KeyspaceState, Operation, OperationId, Work};
use crate::meta::MetaState;
use althing_raft::ids::Now;
use plan_builder::PlanBuilder;

/// Plans the next steps. `state` is the map in the meta group, `seen` what members report of themselves; either may be
/// old.
pub fn schedule(state: &MetaState, seen: &Observed, now: Now, limits: &Limits) -> Plan {
    let mut builder = PlanBuilder::new(state, seen, now, limits);
    if state.version == 0 || seen.members.is_empty() {
        // No map or no reports yet. A member without a report has not left the cluster.
        return builder.finish();
    }
    if builder.restore_lost_changes() {
        return builder.finish();
    }
    builder.tend_members();
    for (id, operation) in &state.operations {
        builder.drive(*id, operation);
    }
    builder.choose();
    builder.tend_groups();
    builder.tend_leftovers();
    if !seen.load.is_reported() {
        builder.tend_leaders();
    }
    builder.tend_quotas();
    builder.tend_retention();
    builder.finish()
}

impl PlanBuilder<'_> {
    /// Plans the next step of an operation under way.
    fn drive(&mut self, id: OperationId, operation: &Operation) {
        // `admission` removes a dropped keyspace as a whole.
        let keyspace = self.state.keyspaces.get(&operation.keyspace);
        let dropping = keyspace.is_some_and(|keyspace| keyspace.state == KeyspaceState::Dropping);
        if dropping || !self.has_room() {
            return;
        }
        match &operation.work {
            Work::Create { .. } => self.drive_create(id, operation),
            Work::Sequence { .. } => self.drive_sequence(id, operation),
            Work::Split { .. } => self.drive_split(id, operation),
            Work::Merge { .. } => self.drive_merge(id, operation),
            Work::Move { .. } => self.drive_move(id, operation),
        }
    }
}
