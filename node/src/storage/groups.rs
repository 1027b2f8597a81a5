//! The state machines of this node's replicas.

use super::crash_guard::CrashGuard;
use super::suspensions::Suspensions;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::damage_status::DamageStatus;
use crate::storage::digest_points::DigestPoints;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Start;
use althing_routing::replicas::member_info::MemberInfo;
use althing_store::{Mvcc, SledStore};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The state machine of one group, as this node keeps it.
pub(crate) type Store = Mvcc<SledStore>;

/// The snapshots on their way into them.
pub(crate) type SnapshotImports = althing_routing::replicas::snapshot_imports::SnapshotImports<SledStore>;

/// The state machines of a node.
#[derive(Default)]
pub(crate) struct Groups {
    stores: RwLock<BTreeMap<GroupId, Arc<Store>>>,
    /// Those that the apply thread has yet to look at.
    changed: Mutex<BTreeSet<GroupId>>,
    /// What each takes of the volume without retained history, as the apply thread has last measured it.
    stored_bytes: Mutex<BTreeMap<GroupId, u64>>,
    /// How many have left, and still have rows in the engine.
    pub(crate) leaving: AtomicUsize,
    /// Each [`SweepHurry`] has a clone of it.
    hurries: Arc<()>,
    /// Replicas that started after a loss of states, each with the start of its log and its commit index then.
    stateless: RwLock<BTreeMap<GroupId, (Index, Index)>>,
    pub(crate) damage: DamageStatus,
    pub(crate) digests: DigestPoints,
    pub(crate) suspensions: Suspensions,
    pub(crate) crashes: CrashGuard,
}

/// While it exists, the member deletes compacted history without a rest.
#[must_use]
pub(crate) struct SweepHurry {
    _counted: Arc<()>,
}

impl Groups {
    /// Whether one of these members has been promoted before it became a learner of the meta group, and so is a non-voter.
    pub(crate) fn any_was_promoted<'a>(&self, learners: impl IntoIterator<Item = &'a MemberId>) -> bool {
        let meta = self.get(GroupId::META);
        let mut contexts = learners.into_iter().filter_map(|member| meta.as_ref()?.member(*member));
        contexts.any(|context| MemberInfo::decode(&context).was_promoted)
    }

    /// For a task that waits until compacted history is deleted.
    pub(crate) fn hurry_sweeps(&self) -> SweepHurry {
        SweepHurry {
            _counted: Arc::clone(&self.hurries),
        }
    }

    #[must_use]
    pub(crate) fn sweeps_are_hurried(&self) -> bool {
        Arc::strong_count(&self.hurries) > 1
    }

    pub(crate) fn insert(&self, group: GroupId, store: Arc<Store>) {
        self.stores.write().insert(group, store);
        self.note_change(group);
    }

    /// A state machine may have something to write out or to sweep, or a key index of another size. To be called after the change.
    pub(crate) fn note_change(&self, group: GroupId) {
        self.changed.lock().insert(group);
    }

    /// The groups that have come, changed or gone since the last call.
    pub(crate) fn take_changed(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.changed.lock())
    }

    #[must_use]
    pub(crate) fn get(&self, group: GroupId) -> Option<Arc<Store>> {
        self.stores.read().get(&group).cloned()
    }

    pub(crate) fn begin_rebuild(&self, group: GroupId, start: &Start) {
        let first = start.log_start.index;
        let last = start.entries.last().map_or(first, |entry| entry.index);
        let mut stateless = self.stateless.write();
        stateless.insert(group, (first, start.hard_state.commit.clamp(first, last)));
    }

    /// One of those two indexes, if the state is behind it.
    fn lacks(&self, group: GroupId, pick: fn((Index, Index)) -> Index) -> Option<Index> {
        let index = pick(*self.stateless.read().get(&group)?);
        let store = self.get(group)?;
        (store.is_suspended() || store.applied().position.index < index).then_some(index)
    }

    /// Asks for a restart after which these groups are suspended, beside those that are.
    pub(crate) fn suspend(&self, groups: impl IntoIterator<Item = GroupId>, reason: String, is_of_value: bool) {
        let suspended = self.all().into_iter().filter(|(_, store)| store.is_suspended());
        let suspended = suspended.map(|(group, _)| group).chain(groups);
        self.damage.report(DamageRecord {
            suspended: suspended.map(|group| group.0).collect(),
            is_of_value,
            ..DamageRecord::new(reason, RepairStep::Rebuild)
        });
    }

    /// The index that a snapshot must cover, if the log cannot rebuild the state.
    #[must_use]
    pub(crate) fn needs_snapshot(&self, group: GroupId) -> Option<Index> {
        self.lacks(group, |(log_start, _)| log_start)
    }

    /// Whether the state must answer nothing, also to peers.
    #[must_use]
    pub(crate) fn lacks_state(&self, group: GroupId) -> bool {
        self.damage.withholds() && (self.lacks(group, |(_, commit)| commit).is_some() || self.damage.record().is_some())
    }

    /// Only the apply thread calls it, which also removes groups.
    pub(crate) fn measure(&self, group: GroupId, store: &Store) {
        let bytes = store.rows_size().without_retained();
        self.stored_bytes.lock().insert(group, bytes);
    }

    /// It waits for no state machine.
    pub(crate) fn stored_bytes(&self) -> Vec<(GroupId, u64)> {
        self.stored_bytes
            .lock()
            .iter()
            .map(|(group, bytes)| (*group, *bytes))
            .collect()
    }

    /// The bytes of each key index that count against the memory limit.
    pub(crate) fn index_bytes(&self) -> Vec<(GroupId, u64)> {
        let stores = self.all().into_iter();
        stores
            .map(|(group, store)| (group, store.limited_index_bytes()))
            .collect()
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.stateless.write().remove(&group);
        self.stored_bytes.lock().remove(&group);
        self.damage.set_dispute(group, None);
        self.stores.write().remove(&group);
        self.note_change(group);
    }

    pub(crate) fn count(&self) -> usize {
        self.stores.read().len()
    }

    #[must_use]
    pub(crate) fn all(&self) -> Vec<(GroupId, Arc<Store>)> {
        self.stores
            .read()
            .iter()
            .map(|(group, store)| (*group, Arc::clone(store)))
            .collect()
    }
}
