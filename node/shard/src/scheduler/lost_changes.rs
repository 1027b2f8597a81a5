//! After a forced recovery, the map may lack changes that shards have carried out. A plan from such a map would give a
//! shard's number out again, delete the child of a split, or open a shard that was merged.
//!
//! A map that is merely stale looks the same. That does no harm: changes compare its version.

use crate::map::{KeyspaceState, Lineage, MergePhase, ShardRecord, Work};
use crate::scheduler::Subject;
use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::GroupId;
use althing_store::partition::ShardRange;
use std::collections::BTreeMap;

/// The newest range that a replica reports.
type ReportedRanges<'a> = BTreeMap<GroupId, &'a ShardRange>;

impl<'a> PlanBuilder<'a> {
    /// Brings the map up to the shards. Returns whether it is behind, so that nothing else may be planned.
    pub(super) fn restore_lost_changes(&mut self) -> bool {
        let (reshaped, unknown) = self.ahead_of_map();
        let is_restored = reshaped.iter().any(|(group, range)| {
            self.restore_split(*group, range, &unknown)
                .or_else(|| self.restore_merge(*group, range))
                .is_some()
        });
        if !is_restored {
            for group in reshaped.keys() {
                let reason = "its keys differ from the shard map, which lost changes in a recovery. No shard is moved until its \
                              keyspace is dropped: restore that from a backup";
                self.wait(Subject::Shard(*group), reason);
            }
        }
        let mut is_behind = !reshaped.is_empty();
        if let Some((last, _)) = unknown.last_key_value()
            && last.0 >= self.next_group_number()
            && (is_restored || !is_behind)
        {
            self.skip_groups_to(*last);
            self.because(format!("the numbers up to {last} are in use"));
            is_behind = true;
        }
        is_behind
    }

    /// The shards whose keys have changed without an operation, and the groups that the map does not have.
    fn ahead_of_map(&self) -> (ReportedRanges<'a>, ReportedRanges<'a>) {
        let (mut reshaped, mut unknown) = (ReportedRanges::new(), ReportedRanges::new());
        for (group, report) in self.view.members().values().flat_map(|view| &view.groups) {
            let range = &report.shard_range;
            let ranges = match self.state.shards.get(group) {
                None if *group != GroupId::META => &mut unknown,
                Some(record) if range.epoch > record.epoch && range.span != record.span => &mut reshaped,
                Some(_) | None => continue,
            };
            if ranges.get(group).is_none_or(|other| other.epoch < range.epoch) {
                ranges.insert(*group, range);
            }
        }
        reshaped.retain(|group, range| !self.is_expected(*group, range, &unknown));
        (reshaped, unknown)
    }

    fn is_expected(&self, group: GroupId, range: &ShardRange, unknown: &ReportedRanges<'_>) -> bool {
        let keyspace = self.state.keyspaces.get(&self.state.shards[&group].keyspace);
        if keyspace.is_none_or(|keyspace| keyspace.state != KeyspaceState::Active) {
            return true;
        }
        self.state
            .operation_on(group)
            .is_some_and(|(_, operation)| match &operation.work {
                // The child may have been split too, and the groups that have its keys would count as left-overs.
                Work::Split { at, child, .. } => {
                    range.span.end.as_ref() == Some(at)
                        && unknown.get(child).is_none_or(|child| child.epoch <= range.epoch)
                }
                Work::Merge { right, phase, .. } => {
                    let right = self.state.shards.get(right);
                    matches!(phase, MergePhase::Absorb { .. })
                        && right.is_some_and(|right| right.span.end == range.span.end)
                }
                Work::Create { .. } | Work::Sequence { .. } | Work::Move { .. } => false,
            })
    }

    /// Records a split if exactly one group fits as its child.
    fn restore_split(&mut self, parent: GroupId, kept: &ShardRange, unknown: &ReportedRanges<'_>) -> Option<()> {
        let record = &self.state.shards[&parent];
        let mut wanted = kept.clone();
        wanted.span.start = kept.span.end.clone()?;
        wanted.span.end.clone_from(&record.span.end);
        let mut children = unknown
            .iter()
            .filter(|(group, range)| ***range == wanted && !self.is_busy(**group));
        let (Some((child, _)), None) = (children.next(), children.next()) else {
            return None;
        };
        let born = ShardRecord {
            parent: Some(Lineage {
                group: parent,
                epoch: kept.epoch,
            }),
            ..with_range(record, &wanted)
        };
        self.end_operation_on(parent);
        self.put_shard(*child, Some(born));
        self.put_shard(parent, Some(with_range(record, kept)));
        self.because(format!("shard {child} was split off shard {parent}"));
        Some(())
    }

    fn restore_merge(&mut self, left: GroupId, merged: &ShardRange) -> Option<()> {
        let record = &self.state.shards[&left];
        let (right, _) = *self.shards_of(record.keyspace).iter().find(|(_, right)| {
            Some(&right.span.start) == record.span.end.as_ref() && right.span.end == merged.span.end
        })?;
        self.end_operation_on(left);
        self.end_operation_on(right);
        self.put_shard(left, Some(with_range(record, merged)));
        self.put_shard(right, None);
        self.because(format!("shard {right} was merged into shard {left}"));
        Some(())
    }

    fn end_operation_on(&mut self, group: GroupId) {
        if let Some((id, _)) = self.state.operation_on(group) {
            self.end(id, format!("shard {group} is past operation {id}"));
        }
    }
}

fn with_range(record: &ShardRecord, range: &ShardRange) -> ShardRecord {
    ShardRecord {
        epoch: range.epoch,
        span: range.span.clone(),
        ..record.clone()
    }
}
