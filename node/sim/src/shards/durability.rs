//! Checks of each plan of the scheduler: it never lowers durability to make progress.

use super::World;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_shard::map::{KeyspaceState, MemberState, Work};
use althing_shard::meta::MetaState;
use althing_shard::scheduler::{Action, Plan};

/// Replicas that a keyspace wants at least if it names no number.
const DEFAULT_REPLICAS_MIN: u32 = 3;

impl World {
    /// No keyspace or sequencer begins to serve with less than a majority of its wanted replicas.
    pub(super) fn check_first_voters(&mut self, plan: &Plan, state: &MetaState) {
        let Some(Action::Change(change)) = plan.steps.first().map(|step| &step.action) else {
            return;
        };
        let active = self.active_voters(state);
        for (group, shard) in &change.shards {
            let Some(shard) = shard else { continue };
            let before = state.keyspaces.get(&shard.keyspace);
            let (Some(before), Some(Some(after))) = (before, change.keyspaces.get(&shard.keyspace)) else {
                continue;
            };
            let begins = (before.state == KeyspaceState::Creating && after.state == KeyspaceState::Active)
                || (before.sequencer.is_none() && after.sequencer == Some(*group));
            let wanted = active.min(after.replicas.unwrap_or(DEFAULT_REPLICAS_MIN) as usize);
            if begins && 2 * shard.replicas.len() <= wanted {
                let voters: &[MemberId] = &shard.replicas;
                self.violation(format!(
                    "group {group} serves with the voters {voters:?}, and {wanted} are wanted"
                ));
            }
        }
    }

    /// No step takes a voter from a group that serves, unless it has more than it wants or the cluster has members for.
    pub(super) fn check_kept_voters(&mut self, plan: &Plan, state: &MetaState) {
        for action in plan.steps.iter().map(|step| &step.action) {
            let Action::Configure {
                group, expected, step, ..
            } = action
            else {
                continue;
            };
            let keyspace = state
                .shards
                .get(group)
                .and_then(|shard| state.keyspaces.get(&shard.keyspace));
            let config = self.leader_config(*group).filter(|config| config.index == *expected);
            let is_new = state.operations.values().any(|operation| {
                matches!(operation.work, Work::Create { .. } | Work::Sequence { .. })
                    && operation.groups().contains(group)
            });
            let Some((keyspace, config)) = keyspace.zip(config).filter(|_| !is_new) else {
                continue;
            };
            let wanted = self
                .active_voters(state)
                .min(keyspace.replicas.unwrap_or(DEFAULT_REPLICAS_MIN) as usize);
            let (before, after) = (config.voters.len(), config.after(step, Index::ZERO).voters.len());
            if after < before.min(wanted) {
                self.violation(format!(
                    "group {group} goes from {before} voters to {after}, and {wanted} are wanted"
                ));
            }
        }
    }

    fn leader_config(&self, group: GroupId) -> Option<ConfigState> {
        Some(self.view(self.leader(group)?, group)?.raft.soft.config)
    }

    /// The members that could hold a replica: they do not leave, and vote in the meta group.
    fn active_voters(&self, state: &MetaState) -> usize {
        let voters = self
            .leader_config(GroupId::META)
            .map(|config| config.voters)
            .unwrap_or_default();
        let is_active = |voter: &&MemberId| {
            state
                .members
                .get(voter)
                .is_some_and(|member| member.state == MemberState::Active)
        };
        voters.iter().filter(is_active).count()
    }
}
