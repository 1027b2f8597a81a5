//! The groups that the apply thread has work for, and running sums over all. An idle group costs it nothing. Pure.

use althing_raft::ids::GroupId;
use std::collections::{BTreeMap, BTreeSet};

/// Bytes of each group, and their sum.
#[derive(Default)]
pub(super) struct GroupBytes {
    groups: BTreeMap<GroupId, u64>,
    sum: u64,
}

impl GroupBytes {
    pub(super) fn set(&mut self, group: GroupId, bytes: u64) {
        self.sum += bytes;
        self.sum -= self.groups.insert(group, bytes).unwrap_or(0);
    }

    fn remove(&mut self, group: GroupId) {
        self.sum -= self.groups.remove(&group).unwrap_or(0);
    }

    pub(super) fn sum(&self) -> u64 {
        self.sum
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (GroupId, u64)> {
        self.groups.iter().map(|(group, bytes)| (*group, *bytes))
    }
}

/// A state machine after a change.
#[derive(Clone, Copy)]
pub(super) struct GroupSize {
    pub(super) unwritten_bytes: u64,
    pub(super) has_full_batch: bool,
    pub(super) index_bytes: u64,
}

#[derive(Default)]
pub(super) struct ActiveGroups {
    /// Those with applied entries that the engine lacks.
    pub(super) unwritten: GroupBytes,
    /// Those of them that must not wait for the others.
    pub(super) full: BTreeSet<GroupId>,
    /// Those whose last step of a sweep was not the final one, or that have changed since.
    pub(super) unswept: BTreeSet<GroupId>,
    /// The key indexes of all groups.
    pub(super) indexes: GroupBytes,
}

impl ActiveGroups {
    /// `None`: the group has left this member.
    pub(super) fn changed(&mut self, group: GroupId, size: Option<GroupSize>) {
        let Some(size) = size else {
            self.written(group);
            self.unswept.remove(&group);
            return self.indexes.remove(group);
        };
        self.unwritten.set(group, size.unwritten_bytes);
        self.indexes.set(group, size.index_bytes);
        self.unswept.insert(group);
        if size.has_full_batch {
            self.full.insert(group);
        } else {
            self.full.remove(&group);
        }
    }

    pub(super) fn written(&mut self, group: GroupId) {
        self.unwritten.remove(group);
        self.full.remove(&group);
        self.unswept.insert(group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_follow_the_groups_that_change_and_leave() {
        let size = |bytes| {
            Some(GroupSize {
                unwritten_bytes: bytes,
                has_full_batch: bytes > 50,
                index_bytes: 2 * bytes,
            })
        };
        let sums = |active: &ActiveGroups| (active.unwritten.sum(), active.full.len(), active.indexes.sum());
        let (mut active, one, other) = (ActiveGroups::default(), GroupId(1), GroupId(2));
        active.changed(one, size(10));
        active.changed(other, size(5));
        active.changed(one, size(60));
        assert_eq!(sums(&active), (65, 1, 130));
        active.written(one);
        assert_eq!(sums(&active), (5, 0, 130));
        active.changed(other, None);
        assert_eq!(sums(&active), (0, 0, 120));
        assert!(active.unwritten.is_empty());
        assert_eq!(active.unswept, BTreeSet::from([one]));
    }
}
