//! How much room a member has for replicas.

use crate::map::KeyspaceId;
use althing_raft::ids::GroupId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A smaller key index is not reported: a member may have thousands, and few are copied at a time.
const REPORTED_INDEX_BYTES_MIN: u64 = 64 << 10;

/// The memory and the disk of a member, in bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberCapacity {
    pub(crate) index_budget: u64,
    pub(crate) index_used: u64,
    pub(crate) disk_free: u64,
    large_indexes: BTreeMap<u64, u64>,
    /// Keyspaces whose key indexes have used up their share of the budget.
    pub(crate) over_share: BTreeSet<KeyspaceId>,
}

impl MemberCapacity {
    /// A member whose replicas have key indexes of these sizes.
    #[must_use]
    pub fn new(index_budget: u64, disk_free: u64, indexes: impl IntoIterator<Item = (GroupId, u64)>) -> Self {
        let mut large_indexes: BTreeMap<u64, u64> =
            indexes.into_iter().map(|(group, bytes)| (group.0, bytes)).collect();
        let index_used = large_indexes.values().sum();
        large_indexes.retain(|_, bytes| *bytes >= REPORTED_INDEX_BYTES_MIN);
        Self {
            index_budget,
            index_used,
            disk_free,
            large_indexes,
            over_share: BTreeSet::new(),
        }
    }

    /// Names the keyspaces whose key indexes have used up their share of the budget.
    #[must_use]
    pub fn with_over_share(self, over_share: BTreeSet<KeyspaceId>) -> Self {
        Self { over_share, ..self }
    }

    pub(crate) fn index_of(&self, group: GroupId) -> u64 {
        self.large_indexes.get(&group.0).copied().unwrap_or_default()
    }
}
