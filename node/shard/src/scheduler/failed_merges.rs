//! Merges that were given up lately.

use crate::map::{KeyspaceId, MergePhase, OperationId, Work};
use crate::meta::MetaState;
use crate::scheduler::Limits;
use althing_raft::ids::{MemberId, Now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Members whose merges were given up. They take part in no other merge for a while, because each attempt keeps clients
/// waiting. It is not known which of them caused the failure.
///
/// Only the scheduler keeps this, between two plans. Without it a merge is tried once more; nothing else depends on it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailedMerges {
    members: BTreeMap<MemberId, FailedMerge>,
    /// Operations that were counted and are still in the map.
    counted: BTreeSet<OperationId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FailedMerge {
    /// Number of merges given up in a row.
    count: u32,
    /// When the last of them was given up.
    last: Now,
}

impl FailedMerges {
    /// Reads the merges in the map. Must be called before every plan, or the end of a merge may be missed.
    pub fn learn(&mut self, state: &MetaState, now: Now, limits: &Limits) {
        // Kept for twice the longest pause, so that the next attempt has time to fail as well.
        self.members
            .retain(|_, failed_merge| now.since(failed_merge.last) <= limits.pause_max * 2);
        self.counted.retain(|id| state.operations.contains_key(id));
        for (id, operation) in &state.operations {
            let Work::Merge { left, right, phase } = &operation.work else {
                continue;
            };
            let shards = [left, right].into_iter().filter_map(|group| state.shards.get(group));
            let members: BTreeSet<MemberId> = shards.flat_map(|shard| shard.replicas.iter().copied()).collect();
            match phase {
                MergePhase::Unseal => {
                    if self.counted.insert(*id) && is_wanted(state, operation.keyspace) {
                        self.count(members, now, limits);
                    }
                }
                // Every replica has confirmed the seal, so none of these members has a fault.
                MergePhase::Absorb { .. } => self.members.retain(|member, _| !members.contains(member)),
                MergePhase::Align | MergePhase::Seal | MergePhase::Confirm { .. } => {}
            }
        }
    }

    fn count(&mut self, members: BTreeSet<MemberId>, now: Now, limits: &Limits) {
        for member in members {
            // No merge begins during a pause, so this one was under way when the last one was given up: one fault has
            // ended both.
            if self.pause(member, now, limits).is_some() {
                continue;
            }
            let before = self.members.get(&member).map_or(0, |failed_merge| failed_merge.count);
            let count = before.saturating_add(1);
            self.members.insert(member, FailedMerge { count, last: now });
        }
    }

    /// How long a member still takes part in no merge; `None` if it may.
    #[must_use]
    pub fn pause(&self, member: MemberId, now: Now, limits: &Limits) -> Option<Duration> {
        let failed_merge = self.members.get(&member)?;
        let times = 2_u32.saturating_pow(failed_merge.count.saturating_sub(1));
        let pause = limits.pause.saturating_mul(times).min(limits.pause_max);
        Some(pause.saturating_sub(now.since(failed_merge.last))).filter(|left| !left.is_zero())
    }
}

/// Whether a keyspace should still get fewer shards. If not, its merges end because the specification was changed back.
fn is_wanted(state: &MetaState, keyspace: KeyspaceId) -> bool {
    let shards = state.shards_of(keyspace).len();
    let wanted = state
        .keyspaces
        .get(&keyspace)
        .map(|keyspace| keyspace.declared_shards().min);
    wanted.is_some_and(|wanted| usize::try_from(wanted).is_ok_and(|wanted| wanted < shards))
}
