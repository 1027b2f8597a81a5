//! A plan under construction.

use crate::map::{KeyspaceId, KeyspaceRecord, Operation, OperationId, ShardRecord, Work};
use crate::meta::{Counters, LARGE_CLUSTER_REPLICAS, MetaChange, MetaState};
use crate::placement::{Placement, Site};
use crate::scheduler::capacity::CopySize;
use crate::scheduler::view::View;
use crate::scheduler::{Action, Limits, MemberView, Observed, Pending, Plan, Step, Subject};
use althing_raft::ids::{GroupId, MemberId, Now};
use std::collections::{BTreeMap, BTreeSet};

/// Most rows that one change of the map writes: it is one entry of the meta group's log.
const CHANGE_ROWS_MAX: usize = 256;
/// Most reasons that the plan's change of the map lists in full.
const REASONS_MAX: usize = 3;

/// The input of a plan, and its steps so far.
pub(super) struct PlanBuilder<'a> {
    pub(super) state: &'a MetaState,
    pub(super) view: View<'a>,
    pub(super) limits: &'a Limits,
    pub(super) placement: Placement,
    /// The members that operations take groups to.
    pub(super) targets: BTreeMap<GroupId, BTreeSet<MemberId>>,
    /// The shards of each keyspace, without sequencers, ordered by span.
    shards: BTreeMap<KeyspaceId, Vec<(GroupId, &'a ShardRecord)>>,
    plan: Plan,
    change: MetaChange,
    change_reasons: Vec<String>,
    counters: Counters,
    /// Groups with an operation, also one that begins with this plan.
    busy: BTreeSet<GroupId>,
    /// Number of operations under way and beginning.
    operations: usize,
    /// Number of copies under way to each member, and from each leader.
    copies: BTreeMap<MemberId, usize>,
    /// Size of the copies under way to each member.
    incoming: BTreeMap<MemberId, CopySize>,
}

impl<'a> PlanBuilder<'a> {
    pub(super) fn new(state: &'a MetaState, seen: &'a Observed, now: Now, limits: &'a Limits) -> Self {
        let view = View::new(seen, now, limits);
        let mut sites = BTreeMap::new();
        for (member, record) in &state.members {
            let mut site = Site::of(record);
            let is_promoted = seen.members.get(member).is_some_and(|report| !report.is_learner);
            site.active = record.state == crate::map::MemberState::Active && is_promoted;
            site.reachable = view.reachable(*member) && !view.has_stepped_back(*member);
            site.dead = view.dead(*member);
            sites.insert(*member, site);
        }
        let joins = |(member, report): &(&MemberId, &MemberView)| {
            let record = state.members.get(member);
            let is_new =
                record.is_none_or(|record| record.state == crate::map::MemberState::Active && report.is_learner);
            is_new && !view.dead(**member)
        };
        let joining = seen.members.iter().filter(joins).count();
        let evacuating = state.members.iter().filter_map(|(member, record)| {
            let label = record.labels.get(crate::map::EVACUATE_LABEL)?;
            (label == "true").then_some(*member)
        });
        for shard in state.shards.values() {
            for member in &shard.replicas {
                if let Some(site) = sites.get_mut(member) {
                    site.load += 1;
                }
            }
        }
        let mut shards: BTreeMap<KeyspaceId, Vec<(GroupId, &ShardRecord)>> = BTreeMap::new();
        for (group, shard) in state.shards.iter().filter(|(_, shard)| !shard.sequencer) {
            shards.entry(shard.keyspace).or_default().push((*group, shard));
        }
        for shards in shards.values_mut() {
            shards.sort_by(|(_, a), (_, b)| a.span.start.cmp(&b.span.start));
        }
        let mut builder = Self {
            shards,
            state,
            view,
            limits,
            placement: Placement::new(sites)
                .with_joining(joining)
                .with_evacuating(evacuating.collect())
                .with_default_replicas(seen.has_non_voters().then_some(LARGE_CLUSTER_REPLICAS)),
            targets: BTreeMap::new(),
            plan: Plan::default(),
            change: MetaChange::default(),
            change_reasons: Vec::new(),
            counters: state.counters,
            busy: BTreeSet::new(),
            operations: 0,
            copies: BTreeMap::new(),
            incoming: BTreeMap::new(),
        };
        for operation in state.operations.values() {
            builder.count(&operation.work);
        }
        builder
    }

    pub(super) fn finish(mut self) -> Plan {
        if self.counters != self.state.counters {
            self.change.counters = Some(self.counters);
        }
        if !self.change.is_empty() {
            let more = self.change_reasons.len().saturating_sub(REASONS_MAX);
            self.change_reasons.truncate(REASONS_MAX);
            let mut reason = self.change_reasons.join("; ");
            if more > 0 {
                reason.push_str(&format!("; and {more} more"));
            }
            let action = Action::Change(self.change);
            self.plan.steps.insert(0, Step { action, reason });
        }
        self.plan
    }

    pub(super) fn act(&mut self, action: Action, reason: impl Into<String>) {
        let reason = reason.into();
        self.plan.steps.push(Step { action, reason });
    }

    pub(super) fn wait(&mut self, subject: Subject, reason: impl Into<String>) {
        let reason = reason.into();
        self.plan.pending.push(Pending { subject, reason });
    }

    pub(super) fn because(&mut self, reason: impl Into<String>) {
        self.change_reasons.push(reason.into());
    }

    /// Whether this plan's change of the map may still grow by a few rows.
    pub(super) fn has_room(&self) -> bool {
        self.change.rows() + 4 <= CHANGE_ROWS_MAX
    }

    pub(super) fn put_shard(&mut self, group: GroupId, shard: Option<ShardRecord>) {
        self.change.shards.insert(group, shard);
    }

    pub(super) fn put_keyspace(&mut self, id: KeyspaceId, keyspace: Option<KeyspaceRecord>) {
        self.change.keyspaces.insert(id, keyspace);
    }

    /// Whether this plan already changes a keyspace's row.
    pub(super) fn changes_keyspace(&self, id: KeyspaceId) -> bool {
        self.change.keyspaces.contains_key(&id)
    }

    pub(super) fn put_member(&mut self, id: MemberId, member: Option<crate::map::MemberRecord>, reason: String) {
        self.change.members.insert(id, member);
        self.because(reason);
    }

    /// A member that the map does not name may leave the cluster. So when an operation stops naming the members that it was
    /// taking a shard to, the shard's row takes over those that have a vote, or whose promotion may be on its way.
    fn keep_possible_voters(&mut self, id: OperationId) {
        let operation = self.state.operations.get(&id);
        let Some((group, to)) = operation.and_then(|operation| self.state.destination(&operation.work)) else {
            return;
        };
        let leader = self.view.leader(group);
        let may_vote = |member: &MemberId| leader.is_none_or(|leader| leader.seen.config.contains(*member));
        let members: Vec<MemberId> = to.iter().copied().filter(may_vote).collect();
        let planned = self.change.shards.get(&group).map(Option::as_ref);
        let record = planned.unwrap_or_else(|| self.state.shards.get(&group));
        if let Some(record) = record.and_then(|record| record.with_replicas(&members)) {
            self.put_shard(group, Some(record));
        }
    }

    /// Ends an operation.
    pub(super) fn end(&mut self, id: OperationId, reason: impl Into<String>) {
        self.keep_possible_voters(id);
        self.change.operations.insert(id, None);
        self.because(reason);
    }

    /// Moves an operation on to this phase.
    pub(super) fn advance(&mut self, id: OperationId, operation: &Operation, work: Work, reason: impl Into<String>) {
        if self.state.destination(&work) != self.state.destination(&operation.work) {
            self.keep_possible_voters(id);
        }
        let phase_since = self.view.wall_seconds();
        let next = Operation {
            work,
            phase_since,
            ..operation.clone()
        };
        self.change.operations.insert(id, Some(next));
        self.because(reason);
    }

    /// Begins an operation. The next plan has its first step, once the operation is recorded.
    pub(super) fn begin(&mut self, keyspace: KeyspaceId, work: Work, reason: String) {
        let id = OperationId(self.counters.next_operation);
        self.counters.next_operation += 1;
        self.count(&work);
        let since = self.view.wall_seconds();
        let operation = Operation {
            keyspace,
            work,
            since,
            phase_since: since,
            reason: reason.clone(),
        };
        self.change.operations.insert(id, Some(operation));
        self.because(reason);
    }

    pub(super) fn shards_of(&self, keyspace: KeyspaceId) -> &[(GroupId, &'a ShardRecord)] {
        self.shards.get(&keyspace).map_or(&[], Vec::as_slice)
    }

    /// The id that the next new group gets.
    pub(super) fn next_group_number(&self) -> u64 {
        self.counters.next_group
    }

    pub(super) fn next_group(&mut self) -> GroupId {
        let group = GroupId(self.counters.next_group);
        self.counters.next_group += 1;
        group
    }

    /// No new group gets an id up to this one.
    pub(super) fn skip_groups_to(&mut self, last: GroupId) {
        self.counters.next_group = last.0 + 1;
    }

    /// Whether another operation may begin.
    pub(super) fn may_begin(&self) -> bool {
        self.operations < self.limits.operations && self.has_room()
    }

    pub(super) fn is_busy(&self, group: GroupId) -> bool {
        self.busy.contains(&group)
    }

    /// How many operations may still begin.
    pub(super) fn operations_left(&self) -> usize {
        self.limits.operations.saturating_sub(self.operations)
    }

    /// How many more copies a member may receive or send.
    pub(super) fn copies_left(&self, member: MemberId) -> usize {
        let under_way = self.copies.get(&member).copied().unwrap_or_default();
        self.limits.copies_per_member.saturating_sub(under_way)
    }

    pub(super) fn incoming(&self, member: MemberId) -> CopySize {
        self.incoming.get(&member).copied().unwrap_or_default()
    }

    /// Whether the limits on copies, and the room of members, allow a group to move from these members to those now.
    pub(super) fn may_copy(&self, group: GroupId, from: &BTreeSet<MemberId>, to: &BTreeSet<MemberId>) -> bool {
        let mut newcomers = to.difference(from).peekable();
        if newcomers.peek().is_none() {
            return true;
        }
        let giver = self.view.leader(group).map(|leader| leader.member);
        newcomers
            .chain(giver.as_ref())
            .all(|member| self.copies_left(*member) > 0)
            && self.newcomer_shortage(group, from, to).is_none()
    }

    /// Counts the groups, replicas and copies of an operation.
    fn count(&mut self, work: &Work) {
        self.operations += 1;
        self.busy.extend(work.groups());
        let Some((group, to)) = self.state.destination(work) else {
            return;
        };
        let from = self.state.shards.get(&group).map(|shard| &shard.replicas);
        let from: BTreeSet<MemberId> = from.into_iter().flatten().copied().collect();
        let to: BTreeSet<MemberId> = to.iter().copied().collect();
        self.placement.shift(&from, &to);
        let newcomers: Vec<MemberId> = to.difference(&from).copied().collect();
        self.targets.insert(group, to);
        if newcomers.is_empty() {
            return;
        }
        for member in &newcomers {
            let sum = self.incoming(*member).plus(self.copy_size(group, *member));
            self.incoming.insert(*member, sum);
        }
        let giver = self.view.leader(group).map(|leader| leader.member);
        for member in newcomers.into_iter().chain(giver) {
            *self.copies.entry(member).or_default() += 1;
        }
    }
}
