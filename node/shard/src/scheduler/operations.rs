//! Drives splits, merges and moves that are under way.

use crate::map::{KeyspaceRecord, Lineage, MergePhase, Operation, OperationId, ShardRecord, Work};
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::reconfigure::Aligned;
use crate::scheduler::view::Leader;
use crate::scheduler::{Action, Subject};
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::mutant::Mutant;
use althing_store::ops::ShardCommand;
use althing_store::partition::{ShardRange, Span};
use std::collections::BTreeSet;
use std::time::Duration;

/// Age up to which an automatic split waits for the new shard's leader. A shard in the map without one makes its layout
/// not ready, although nobody has changed it.
const ELECTION_SECONDS: u64 = 3;

impl<'a> PlanBuilder<'a> {
    pub(super) fn drive_split(&mut self, id: OperationId, operation: &Operation) {
        let Work::Split {
            parent,
            child,
            at,
            epoch,
            cancelled,
        } = &operation.work
        else {
            return;
        };
        let (Some(keyspace), Some(record)) = (
            self.state.keyspaces.get(&operation.keyspace),
            self.state.shards.get(parent),
        ) else {
            return self.end(id, format!("shard {parent} is not there any more"));
        };
        let Some(leader) = self.view.leader(*parent) else {
            return self.wait(
                Subject::Operation(id),
                format!("shard {parent} has no leader that answers"),
            );
        };
        let seen = &leader.seen.shard_range;
        if seen.epoch <= *epoch {
            // Both commands need the present epoch, so only the first of them in the log takes effect.
            let (command, reason) = if *cancelled {
                let shard_range = ShardRange {
                    epoch: epoch + 1,
                    ..record.shard_range(keyspace)
                };
                let source = leader.seen.source;
                let command = ShardCommand::Assign { shard_range, source };
                (command, format!("shard {parent} is not split after all"))
            } else {
                if !self.drained_for_split(id, *parent, leader) {
                    if self.is_stuck(operation) {
                        // Other work on the shard comes first; then the split is tried again.
                        let reason = format!("the split of shard {parent} is given up: a transaction hangs there");
                        self.advance(id, operation, operation.work.clone().cancelled(), reason);
                    }
                    return;
                }
                let (epoch, at, child) = (*epoch, at.clone(), *child);
                let command = ShardCommand::Split { epoch, at, child };
                (command, format!("shard {parent} is split, {child} gets the right part"))
            };
            return self.command(leader, *parent, command, reason);
        }
        let kept = ShardRecord {
            epoch: seen.epoch,
            span: seen.span.clone(),
            ..record.clone()
        };
        if seen.span.end.as_ref() == Some(at) {
            let is_electing = self.view.leader(*child).is_none() && self.age(operation) < ELECTION_SECONDS;
            if is_electing && keyspace.shard_bounds.is_some() {
                return self.wait(Subject::Operation(id), format!("shard {child} elects its first leader"));
            }
            let born = ShardRecord {
                span: Span {
                    start: at.clone(),
                    end: record.span.end.clone(),
                },
                parent: Some(Lineage {
                    group: *parent,
                    epoch: seen.epoch,
                }),
                ..kept.clone()
            };
            self.put_shard(*child, Some(born));
            self.end(id, format!("shard {parent} is split, {child} has the right part"));
        } else {
            self.end(id, format!("shard {parent} stays whole, its split was cancelled"));
        }
        self.put_shard(*parent, Some(kept));
    }

    /// A split needs a moment without a prepared transaction. If there is none by itself, the shard is drained first.
    /// Returns whether the split may be tried now.
    fn drained_for_split(&mut self, id: OperationId, group: GroupId, leader: Leader<'_>) -> bool {
        let Some(age) = leader.seen.prepared_for else {
            return true;
        };
        if age > self.limits.drain {
            self.hangs(id, group, age, &[(group, leader)]);
            return false;
        }
        let drained = leader.seen.drained == Some(id.0);
        if !drained {
            let command = ShardCommand::Drain { operation: id.0 };
            let reason = format!("shard {group} will be split: it finishes its transactions over several shards first");
            self.command(leader, group, command, reason);
        }
        drained
    }

    /// A transaction does not end: the shards that were drained to wait for it accept others again.
    fn hangs(&mut self, id: OperationId, group: GroupId, age: Duration, waiting: &[(GroupId, Leader<'_>)]) {
        let seconds = age.as_secs();
        self.wait(
            Subject::Operation(id),
            format!("a transaction over several shards has been under way in shard {group} for {seconds} seconds"),
        );
        for (group, leader) in waiting {
            if leader.seen.drained == Some(id.0) {
                let command = ShardCommand::Undrain { operation: id.0 };
                let reason = format!("shard {group} prepares transactions again: one of them hangs");
                self.command(*leader, *group, command, reason);
            }
        }
    }

    pub(super) fn drive_move(&mut self, id: OperationId, operation: &Operation) {
        let Work::Move { group, to } = &operation.work else {
            return;
        };
        let Some(record) = self.state.shards.get(group) else {
            return self.end(id, format!("shard {group} is not there any more"));
        };
        let target: BTreeSet<MemberId> = to.iter().copied().collect();
        let config = self.view.leader(*group).map(|leader| &leader.seen.config);
        let hopeless = target.iter().copied().find(|member| {
            let newcomer = config.is_some_and(|config| !config.is_voter(*member));
            let leaves = self.placement.sites().get(member).is_none_or(|site| !site.active);
            newcomer && (leaves || !self.view.reachable(*member))
        });
        if let Some(member) = hopeless {
            return self.end(
                id,
                format!("shard {group} goes elsewhere: member {member} leaves or does not answer"),
            );
        }
        if self.lowers_durability(operation, *group, &target) {
            return self.end(id, format!("shard {group} goes elsewhere: it can keep more voters"));
        }
        if self.has_better_target(operation, *group, &target) {
            return self.end(
                id,
                format!("shard {group} goes elsewhere: too few of its future voters answer"),
            );
        }
        if let Some(member) = self.without_replica(*group, &target, operation) {
            return self.move_elsewhere(id, operation, *group, member);
        }
        match self.align(*group, &target, Subject::Operation(id)) {
            Aligned::NotYet => {}
            Aligned::Yes => {
                let record = ShardRecord {
                    replicas: to.clone(),
                    ..record.clone()
                };
                self.put_shard(*group, Some(record));
                self.end(id, format!("the replicas of shard {group} are where they should be"));
            }
        }
    }

    /// Whether these voters are fewer than the group has, although it wants more and there are members for them.
    fn lowers_durability(&self, operation: &Operation, group: GroupId, target: &BTreeSet<MemberId>) -> bool {
        let wanted = self
            .state
            .keyspaces
            .get(&operation.keyspace)
            .and_then(|keyspace| keyspace.replicas);
        let voters = self
            .view
            .leader(group)
            .map_or(0, |leader| leader.seen.config.voters.len());
        target.len() < self.placement.voters_min(voters, wanted)
    }

    /// Whether the voters after a move would have no quorum, and the shard would now be placed otherwise.
    fn has_better_target(&self, operation: &Operation, group: GroupId, target: &BTreeSet<MemberId>) -> bool {
        let reachable = target.iter().filter(|member| self.view.reachable(**member)).count();
        let wanted = self
            .state
            .keyspaces
            .get(&operation.keyspace)
            .and_then(|keyspace| keyspace.replicas);
        2 * reachable <= target.len()
            && self
                .view
                .leader(group)
                .is_some_and(|leader| self.placement.desired(group, &leader.seen.config.voters, wanted) != *target)
    }

    /// Whether the present phase of an operation has lasted longer than any step at one member should take.
    fn is_stuck(&self, operation: &Operation) -> bool {
        self.age(operation) > self.limits.stuck_seconds
    }

    /// Seconds since the present phase of an operation began.
    fn age(&self, operation: &Operation) -> u64 {
        self.view.wall_seconds().saturating_sub(operation.phase_since)
    }

    /// A member that answers and should long have had a replica, but opens none or refuses its snapshots: its volume
    /// may be full.
    fn without_replica(&self, group: GroupId, to: &BTreeSet<MemberId>, operation: &Operation) -> Option<MemberId> {
        if !self.is_stuck(operation) {
            return None;
        }
        let seen = self.view.leader(group)?.seen;
        let mut newcomers = to.iter().copied().filter(|member| !seen.config.is_voter(*member));
        newcomers.find(|member| {
            if seen.config.contains(*member) {
                seen.peers.get(member).is_some_and(|peer| peer.refuses)
            } else {
                self.view.replica(*member, group).is_none()
            }
        })
    }

    /// One member takes no replica, so the move goes to another one. If that takes none either, the first may be chosen
    /// again.
    fn move_elsewhere(&mut self, id: OperationId, operation: &Operation, group: GroupId, without: MemberId) {
        let Some(leader) = self.view.leader(group) else {
            return;
        };
        let current = &leader.seen.config.voters;
        let wanted = self.state.keyspaces.get(&operation.keyspace);
        let mut sites = self.placement.sites().clone();
        if let Some(site) = sites.get_mut(&without) {
            site.reachable = false;
        }
        let to =
            self.placement
                .with_sites(sites)
                .desired(group, current, wanted.and_then(|keyspace| keyspace.replicas));
        let why = format!("member {without} takes no replica of shard {group}");
        if to == *current {
            return self.end(id, format!("{why}, and there is no other place now"));
        }
        let to = to.into_iter().collect();
        let reason = format!("{why}, so another one is asked");
        self.advance(id, operation, Work::Move { group, to }, reason);
    }

    pub(super) fn drive_merge(&mut self, id: OperationId, operation: &Operation) {
        let Work::Merge { left, right, phase } = &operation.work else {
            return;
        };
        let (Some(keyspace), Some(left_record), Some(right_record)) = (
            self.state.keyspaces.get(&operation.keyspace),
            self.state.shards.get(left),
            self.state.shards.get(right),
        ) else {
            return self.end(id, format!("shards {left} and {right} are not there any more"));
        };
        let merge = Merge {
            id,
            operation,
            keyspace,
            left: *left,
            left_record,
            right: *right,
            right_record,
        };
        match phase {
            MergePhase::Align => self.merge_align(&merge),
            MergePhase::Seal => self.merge_seal(&merge),
            MergePhase::Confirm { at } => self.merge_confirm(&merge, *at),
            MergePhase::Absorb { at } => self.merge_absorb(&merge, *at),
            MergePhase::Unseal => self.merge_unseal(&merge),
        }
    }

    fn merge_align(&mut self, merge: &Merge<'_>) {
        if let Some(why) = self.objection(merge) {
            return self.end(merge.id, format!("{merge} is given up: {why}"));
        }
        let target: BTreeSet<MemberId> = merge.left_record.replicas.iter().copied().collect();
        if [merge.left, merge.right]
            .iter()
            .any(|group| self.lowers_durability(merge.operation, *group, &target))
        {
            return self.give_up(merge, &format!("shard {} has too few replicas", merge.left));
        }
        if let Some(member) = self.without_replica(merge.right, &target, merge.operation) {
            let why = format!("member {member} takes no replica of shard {}", merge.right);
            return self.give_up(merge, &why);
        }
        let left = self.align(merge.left, &target, Subject::Operation(merge.id));
        let right = self.align(merge.right, &target, Subject::Operation(merge.id));
        let hidden = Mutant::MergeHidesMove.active() && right == Aligned::Yes && !self.drained_for_merge(merge);
        if right == Aligned::Yes && merge.right_record.replicas != merge.left_record.replicas && !hidden {
            // The map needs this at once, because requests for the right shard follow it. Among them are those that end
            // the transactions that the merge waits for below.
            let record = ShardRecord {
                replicas: merge.left_record.replicas.clone(),
                ..merge.right_record.clone()
            };
            self.put_shard(merge.right, Some(record));
            let reason = format!("{merge}: the replicas of {} are where they should be", merge.right);
            // The phase begins anew: copies may take hours, and what remains to be waited for must not.
            return self.advance(merge.id, merge.operation, merge.at(MergePhase::Align), reason);
        }
        if (left, right) == (Aligned::Yes, Aligned::Yes) && self.drained_for_merge(merge) {
            let reason = format!("{merge}: their replicas are on the same members");
            self.advance(merge.id, merge.operation, merge.at(MergePhase::Seal), reason);
        }
    }

    /// No transaction may be under way in either shard from before the right one is sealed until the left one has taken
    /// over. Otherwise the sealed shard would wait for the left one's transactions, and no shard would serve its keys.
    /// Returns whether both are ready.
    fn drained_for_merge(&mut self, merge: &Merge<'_>) -> bool {
        let (Some(left), Some(right)) = (
            self.leader_or_wait(merge, merge.left),
            self.leader_or_wait(merge, merge.right),
        ) else {
            return false;
        };
        let both = [(merge.left, left), (merge.right, right)];
        let begun = both.iter().any(|(_, leader)| leader.seen.drained == Some(merge.id.0));
        if !begun && let Some(why) = self.distance(&both) {
            if self.is_stuck(merge.operation) {
                self.give_up(merge, &why);
            } else {
                self.wait(Subject::Operation(merge.id), why);
            }
            return false;
        }
        let oldest = [
            (left.seen.prepared_for, merge.left),
            (right.seen.prepared_for, merge.right),
            // The left shard does not take over the right one's decisions.
            (right.seen.decided_for, merge.right),
        ];
        let oldest = oldest.into_iter().filter_map(|(age, group)| Some((age?, group))).max();
        if let Some((age, group)) = oldest.filter(|(age, _)| *age > self.limits.drain) {
            if self.is_stuck(merge.operation) {
                // The members are not at fault, so they need no pause. But other work on the shards comes first.
                let reason = format!("{merge} is given up: a transaction hangs in shard {group}");
                self.end(merge.id, reason);
            } else {
                self.hangs(merge.id, group, age, &both);
            }
            return false;
        }
        let mut ready = oldest.is_none();
        for (group, leader) in both {
            if leader.seen.drained != Some(merge.id.0) {
                ready = false;
                self.drain(merge, group, leader);
            }
        }
        ready
    }

    /// Describes a replica of these shards that is far behind its leader in applying. The clients of a sealed shard
    /// wait for its slowest replica, so no merge begins while one is far behind.
    pub(super) fn distance(&self, shards: &[(GroupId, Leader<'_>)]) -> Option<String> {
        shards.iter().find_map(|(group, leader)| {
            let members = leader.seen.config.members();
            let far = members
                .into_iter()
                .find(|member| !self.view.near(*leader, *group, *member))?;
            Some(format!("member {far} has yet to apply what shard {group} has"))
        })
    }

    /// Whether every replica of both shards has applied the drain. One that has not would apply the seal late too, and
    /// no member would serve the right shard's keys meanwhile. So this is checked before the seal.
    fn all_apply(&mut self, merge: &Merge<'_>, right: Leader<'_>) -> bool {
        let Some(left) = self.leader_or_wait(merge, merge.left) else {
            return false;
        };
        let mut all = true;
        for (group, leader) in [(merge.left, left), (merge.right, right)] {
            if leader.seen.drained != Some(merge.id.0) {
                // An earlier command to end the drain came late.
                all = false;
                self.drain(merge, group, leader);
                continue;
            }
            let view = &self.view;
            let applied = |member: &MemberId| {
                let seen = view.replica(*member, group);
                seen.is_some_and(|seen| seen.drained == Some(merge.id.0))
            };
            if let Some(member) = leader.seen.config.members().into_iter().find(|member| !applied(member)) {
                all = false;
                let reason = format!("member {member} has yet to apply that shard {group} is drained");
                self.wait(Subject::Operation(merge.id), reason);
            }
        }
        all
    }

    fn drain(&mut self, merge: &Merge<'_>, group: GroupId, leader: Leader<'_>) {
        let command = ShardCommand::Drain { operation: merge.id.0 };
        let reason = format!("{merge}: {group} finishes its transactions over several shards first");
        self.command(leader, group, command, reason);
    }

    fn merge_seal(&mut self, merge: &Merge<'_>) {
        if self.give_up_if_hopeless(merge) {
            return;
        }
        let Some(leader) = self.leader_or_wait(merge, merge.right) else {
            return;
        };
        if leader.seen.sealed != Some(merge.id.0) {
            if !self.all_apply(merge, leader) {
                return;
            }
            let command = ShardCommand::Seal { operation: merge.id.0 };
            return self.command(
                leader,
                merge.right,
                command,
                format!("{merge}: {} stops serving", merge.right),
            );
        }
        if leader.seen.transactions > 0 {
            return self.wait(
                Subject::Operation(merge.id),
                format!(
                    "{} transactions of shard {} must end first",
                    leader.seen.transactions, merge.right
                ),
            );
        }
        let at = leader.seen.applied;
        let reason = format!("{merge}: {} is sealed at entry {}", merge.right, at.index);
        self.advance(merge.id, merge.operation, merge.at(MergePhase::Confirm { at }), reason);
    }

    /// Every replica of the right shard must hold its whole state durably, because every replica of the left one takes
    /// it over from its own disk when it applies the merge.
    fn merge_confirm(&mut self, merge: &Merge<'_>, at: LogPosition) {
        if self.give_up_if_hopeless(merge) {
            return;
        }
        let Some(leader) = self.leader_or_wait(merge, merge.right) else {
            return;
        };
        let config = leader.seen.config.members();
        // `at` stays where the shard was first seen sealed and without transactions. No later entry changes its state,
        // neither a new leader's first one nor commands of clients, which are refused, and a position that followed
        // them would never be reached.
        let confirmed = |member: &MemberId| {
            let seen = self.view.replica(*member, merge.right);
            seen.is_some_and(|seen| {
                seen.sealed == Some(merge.id.0) && seen.durable.up_to_date_with(at) && seen.transactions == 0
            })
        };
        let missing: Vec<MemberId> = config.iter().copied().filter(|member| !confirmed(member)).collect();
        if missing.is_empty() || Mutant::AbsorbUnconfirmed.active() {
            let reason = format!("{merge}: every replica has all of {}", merge.right);
            return self.advance(merge.id, merge.operation, merge.at(MergePhase::Absorb { at }), reason);
        }
        for member in missing {
            let action = Action::ConfirmSealed {
                member,
                group: merge.right,
                at,
            };
            self.act(
                action,
                format!("{merge}: all of {} has to be durable there", merge.right),
            );
        }
    }

    fn merge_absorb(&mut self, merge: &Merge<'_>, at: LogPosition) {
        let Some(leader) = self.leader_or_wait(merge, merge.left) else {
            return;
        };
        let shard_range = merge.shard_range();
        if leader.seen.shard_range.epoch < shard_range.epoch {
            if leader.seen.drained != Some(merge.id.0) {
                return self.drain(merge, merge.left, leader);
            }
            let command = ShardCommand::Merge {
                operation: merge.id.0,
                from: merge.right,
                position: at,
                shard_range,
            };
            return self.command(
                leader,
                merge.left,
                command,
                format!("{merge}: {} takes over", merge.left),
            );
        }
        assert!(
            leader.seen.shard_range.span == shard_range.span,
            "{merge}: shard {} has epoch {} without the part of shard {}",
            merge.left,
            leader.seen.shard_range.epoch,
            merge.right
        );
        let record = ShardRecord {
            epoch: leader.seen.shard_range.epoch,
            span: shard_range.span,
            ..merge.left_record.clone()
        };
        self.put_shard(merge.left, Some(record));
        self.put_shard(merge.right, None);
        self.end(merge.id, format!("{merge} is done"));
    }

    fn merge_unseal(&mut self, merge: &Merge<'_>) {
        let Some(leader) = self.leader_or_wait(merge, merge.right) else {
            return;
        };
        if leader.seen.sealed == Some(merge.id.0) {
            let command = ShardCommand::Unseal { operation: merge.id.0 };
            let reason = format!("{merge} is given up: {} serves again", merge.right);
            return self.command(leader, merge.right, command, reason);
        }
        self.end(merge.id, format!("{merge} is given up"));
    }

    /// Gives up a merge that keeps clients waiting, as soon as it cannot continue.
    fn give_up_if_hopeless(&mut self, merge: &Merge<'_>) -> bool {
        let age = self.age(merge.operation);
        let why = self.objection(merge).or_else(|| {
            let hangs = age > self.limits.sealed_seconds;
            hangs.then(|| format!("one of their replicas did not follow within {age} seconds"))
        });
        if let Some(why) = &why {
            self.give_up(merge, why);
        }
        why.is_some()
    }

    /// Goes back to the state before the merge. The next attempt comes after a pause (`FailedMerges`).
    fn give_up(&mut self, merge: &Merge<'_>, why: &str) {
        let reason = format!("{merge} is given up: {why}");
        self.advance(merge.id, merge.operation, merge.at(MergePhase::Unseal), reason);
    }

    /// Why a merge should not continue, while it can still be given up.
    fn objection(&self, merge: &Merge<'_>) -> Option<String> {
        let shards = self.shards_of(merge.operation.keyspace).len();
        if usize::try_from(merge.keyspace.declared_shards().min).unwrap_or(usize::MAX) >= shards {
            return Some("fewer shards are not wanted any more".to_owned());
        }
        let silent = self
            .silent_member(merge.left)
            .or_else(|| self.silent_member(merge.right));
        silent.map(|member| format!("member {member} does not answer"))
    }

    /// A member that should hold a replica of the group and does not answer.
    pub(super) fn silent_member(&self, group: GroupId) -> Option<MemberId> {
        let listed = self.state.shards.get(&group).map(|shard| &shard.replicas);
        let config = self.view.leader(group).map(|leader| leader.seen.config.members());
        let mut all = listed
            .into_iter()
            .flatten()
            .copied()
            .chain(config.into_iter().flatten());
        all.find(|member| !self.view.reachable(*member))
    }

    fn leader_or_wait(&mut self, merge: &Merge<'_>, group: GroupId) -> Option<Leader<'a>> {
        if self.view.leader(group).is_none() {
            self.wait(
                Subject::Operation(merge.id),
                format!("shard {group} has no leader that answers"),
            );
        }
        self.view.leader(group)
    }

    pub(super) fn command(&mut self, leader: Leader<'_>, group: GroupId, command: ShardCommand, reason: String) {
        let action = Action::Command {
            leader: leader.member,
            group,
            command,
        };
        self.act(action, reason);
    }
}

/// A merge and its shards.
struct Merge<'a> {
    id: OperationId,
    operation: &'a Operation,
    keyspace: &'a KeyspaceRecord,
    left: GroupId,
    left_record: &'a ShardRecord,
    right: GroupId,
    right_record: &'a ShardRecord,
}

impl Merge<'_> {
    fn at(&self, phase: MergePhase) -> Work {
        Work::Merge {
            left: self.left,
            right: self.right,
            phase,
        }
    }

    /// What the left shard owns after the merge. The epoch is above both old ones, so that no route to either part is
    /// taken for newer.
    fn shard_range(&self) -> ShardRange {
        ShardRange {
            partitioning: self.keyspace.partitioning,
            span: Span {
                start: self.left_record.span.start.clone(),
                end: self.right_record.span.end.clone(),
            },
            epoch: self.left_record.epoch.max(self.right_record.epoch) + 1,
        }
    }
}

impl std::fmt::Display for Merge<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the merge of shards {} and {}", self.left, self.right)
    }
}
