//! Migrates a volume from before the shard map: it has shard 1 and no meta group.
//!
//! The meta group starts from a snapshot without keys that has the committed configuration of shard 1. Its leader then writes
//! the first map, as in a new cluster. Shard 1 is not changed.
//!
//! Each member migrates alone, so their snapshots must be points of one history. The snapshot's index is that of the
//! configuration: a member that missed a membership change is simply behind. Such members cannot elect a leader among
//! themselves, because each of their quorums has a member with the change in its log. That member either migrates with the
//! change, or is refused because it cannot tell whether the change was committed.

use crate::storage::error::VolumeError;
use crate::storage::volume::{FoundGroup, Volume};
use althing_raft::entry::{ConfigChange, ConfigState, ConfigStep, Entry, Payload, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::Start;
use althing_routing::replicas::recover::RecoverError;
use althing_store::{ApplyItem, Mvcc, StateStore, StoreError};
use althing_wal::{GroupWrite, RecoveredGroup};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bounds the memory for advancing a state to the snapshot's index.
const NOOPS_PER_BATCH: u64 = 4096;

/// Whether a volume with these logs needs the migration. Call it before the store is opened, which replaces the store's marker:
/// the build that wrote a refused volume must still open it.
pub(super) fn is_needed(logs: &BTreeMap<GroupId, RecoveredGroup>) -> Result<bool, VolumeError> {
    let Some(log) = logs.get(&GroupId::FIRST_SHARD).filter(|_| logs.len() == 1) else {
        return Ok(false);
    };
    if config_changes(&log.entries, log.hard_state.commit).next().is_some() {
        return Err(VolumeError::NoMap);
    }
    Ok(log.last() != LogPosition::default())
}

/// Writes the meta group's state, then its log. After a crash between the two, the next start writes the log.
pub(super) fn migrate(volume: &mut Volume) -> Result<(), VolumeError> {
    let only = volume.groups.len() == 1 && volume.retired.is_empty();
    let shard = volume.groups.get(&GroupId::FIRST_SHARD).filter(|_| only);
    let shard = shard.ok_or(VolumeError::NoMap)?;
    let store = Mvcc::open(volume.engine.clone(), GroupId::META)?;
    let start = write_state(&store, &shard.start, shard.store.members())?;
    volume.wal.append(&[GroupWrite {
        group: GroupId::META,
        hard_state: Some(start.hard_state),
        reset_to: Some(start.log_start),
        entries: Vec::new(),
    }])?;
    volume.wal.sync()?;
    tracing::info!("migrated a volume from before the shard map");
    let store = Arc::new(store);
    volume.groups.insert(GroupId::META, FoundGroup { store, start });
    Ok(())
}

fn config_changes(entries: &[Entry], after: Index) -> impl Iterator<Item = (Index, &ConfigChange)> {
    entries.iter().filter_map(move |entry| match &entry.payload {
        Payload::Config(change) => (entry.index > after).then_some((entry.index, change)),
        Payload::Noop | Payload::Command(_) | Payload::Reads(_) => None,
    })
}

/// `members` are those that the state of `shard` has applied.
fn write_state<S: StateStore>(
    meta: &Mvcc<S>,
    shard: &Start,
    members: BTreeMap<MemberId, Bytes>,
) -> Result<Start, VolumeError> {
    let added = members.into_iter().map(|(member, context)| ConfigChange {
        request: 0,
        step: ConfigStep::AddLearner(member),
        context,
    });
    let mut items: Vec<_> = added.map(ApplyItem::Config).collect();
    let mut config = shard.applied.config.clone();
    for (index, change) in config_changes(&shard.entries, shard.applied.position.index) {
        config = config.after(&change.step, index);
        items.push(ApplyItem::Config(change.clone()));
    }
    let snapshot = snapshot_at(config.index.0, &config);
    let found = meta.applied();
    if found == SnapshotMeta::default() {
        apply(meta, &items, &config)?;
    } else if found != snapshot {
        return Err(VolumeError::Recover(RecoverError::LogLost {
            group: GroupId::META,
            applied: found.position.index.0,
        }));
    }
    meta.checkpoint()?;
    Ok(Start::after(snapshot))
}

/// Applies `items`, and then no-ops up to the index of `config`. The engine gets all of it in one batch.
fn apply<S: StateStore>(meta: &Mvcc<S>, items: &[ApplyItem], config: &ConfigState) -> Result<(), StoreError> {
    let mut index = items.len() as u64;
    meta.apply_behind(items, snapshot_at(index, config))?;
    let noops: Vec<_> = (0..NOOPS_PER_BATCH).map(|_| ApplyItem::Noop).collect();
    while index < config.index.0 {
        let count = NOOPS_PER_BATCH.min(config.index.0 - index);
        index += count;
        meta.apply_behind(&noops[..count as usize], snapshot_at(index, config))?;
    }
    meta.write_out()
}

fn snapshot_at(index: u64, config: &ConfigState) -> SnapshotMeta {
    SnapshotMeta {
        position: LogPosition {
            term: Term(1),
            index: Index(index),
        },
        config: config.clone(),
        ..SnapshotMeta::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::MemStore;

    const JOINED_AT: Index = Index(3 * NOOPS_PER_BATCH);

    fn founded() -> Start {
        Start::birth(MemberId(1), Bytes::from_static(b"one"))
    }

    fn joined() -> Start {
        let mut shard = founded();
        shard.entries.push(Entry {
            term: Term(7),
            index: JOINED_AT,
            payload: Payload::Config(ConfigChange {
                request: 1,
                step: ConfigStep::AddLearner(MemberId(2)),
                context: Bytes::from_static(b"two"),
            }),
        });
        shard
    }

    fn meta(engine: &MemStore) -> Mvcc<MemStore> {
        Mvcc::open(engine.clone(), GroupId::META).unwrap()
    }

    fn migrated(shard: &Start, members: BTreeMap<MemberId, Bytes>) -> Mvcc<MemStore> {
        let engine = MemStore::default();
        write_state(&meta(&engine), shard, members).unwrap();
        meta(&engine)
    }

    #[test]
    fn the_snapshot_depends_on_the_configuration_and_not_on_how_much_is_applied() {
        let from_log = migrated(&joined(), BTreeMap::new());
        assert_eq!(from_log.applied().position.index, JOINED_AT);
        assert_eq!(from_log.members().into_values().collect::<Vec<_>>(), ["one", "two"]);

        let applied = Start::after(snapshot_at(JOINED_AT.0 + 50, &from_log.applied().config));
        let from_state = migrated(&applied, from_log.members());
        assert_eq!(from_state.applied(), from_log.applied());
        assert_eq!(from_state.members(), from_log.members());

        let stale = migrated(&founded(), BTreeMap::new());
        assert!(stale.applied().position.index < JOINED_AT);
    }

    #[test]
    fn an_interrupted_migration_resumes_and_any_other_state_has_lost_its_log() {
        let store = migrated(&joined(), BTreeMap::new());
        let resumed = write_state(&store, &joined(), BTreeMap::new()).unwrap();
        assert_eq!(resumed.applied, store.applied());
        let other = write_state(&store, &founded(), BTreeMap::new());
        assert!(matches!(other, Err(VolumeError::Recover(RecoverError::LogLost { .. }))));
    }

    #[test]
    fn an_undecided_membership_change_is_refused() {
        let mut log = RecoveredGroup {
            hard_state: joined().hard_state,
            entries: joined().entries,
            ..RecoveredGroup::default()
        };
        let undecided = is_needed(&[(GroupId::FIRST_SHARD, log.clone())].into());
        assert!(matches!(undecided, Err(VolumeError::NoMap)));
        let with_map = [GroupId::META, GroupId::FIRST_SHARD].map(|group| (group, log.clone()));
        assert!(!is_needed(&with_map.into()).unwrap());
        log.hard_state.commit = JOINED_AT;
        assert!(is_needed(&[(GroupId::FIRST_SHARD, log)].into()).unwrap());
    }
}
