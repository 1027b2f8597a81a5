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
    /// The same of the volume.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) over_volume_share: BTreeSet<KeyspaceId>,
    /// It is sick, and takes no leadership and no new replica.
    #[serde(default)]
    pub(crate) has_stepped_back: bool,
    /// Groups whose next entry it cannot apply.
    #[serde(default)]
    pub(crate) suspended: BTreeSet<u64>,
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
            over_volume_share: BTreeSet::new(),
            has_stepped_back: false,
            suspended: BTreeSet::new(),
        }
    }

    /// Names the keyspaces that have used up their share of the key index, and of the volume.
    #[must_use]
    pub fn with_over_share(self, over_share: BTreeSet<KeyspaceId>, over_volume_share: BTreeSet<KeyspaceId>) -> Self {
        Self {
            over_share,
            over_volume_share,
            ..self
        }
    }

    /// Says whether the member has stepped back, and which of its replicas are suspended.
    #[must_use]
    pub fn with_health(mut self, has_stepped_back: bool, suspended: impl IntoIterator<Item = GroupId>) -> Self {
        self.has_stepped_back = has_stepped_back;
        self.suspended.extend(suspended.into_iter().map(|group| group.0));
        self
    }

    pub(crate) fn index_of(&self, group: GroupId) -> u64 {
        self.large_indexes.get(&group.0).copied().unwrap_or_default()
    }
}
