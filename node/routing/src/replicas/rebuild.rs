//! Finds the groups of a volume whose state only a peer can bring back.

use crate::replicas::recover::{self, FoundGroup};
use althing_raft::entry::{Entry, Payload};
use althing_raft::ids::{GroupId, Index};
use althing_raft::io::Start;
use althing_shard::envelope::Envelope;
use althing_store::codec::ends_batch;
use althing_store::{Mvcc, StateStore, StoreError};
use althing_wal::RecoveredGroup;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Whether applying an entry needs another group.
#[must_use]
pub fn splits_or_merges(entry: &Entry) -> bool {
    let Payload::Command(envelope) = &entry.payload else {
        return false;
    };
    Envelope::decode(envelope.clone()).is_ok_and(|envelope| ends_batch(&envelope.command))
}

/// Whether the log cannot rebuild a state that is `applied` so far. After a loss of states, a split or a merge cannot be
/// applied again: the other group has gone on since.
#[must_use]
pub fn needs_snapshot(log: &RecoveredGroup, applied: Index, after_loss: bool) -> bool {
    applied < log.log_start.index || after_loss && applied == Index::ZERO && log.entries.iter().any(splits_or_merges)
}

/// Settles what damaged values mean for groups whose logs reach back to their beginning. To be called before [`take_stateless`],
/// once the loss is recorded.
///
/// A suspended state is cleared if its log rebuilds it. A log that has a value which the state has given up is cut: a new member that
/// replayed it would apply later entries differently.
///
/// # Errors
/// If the engine fails.
pub fn prepare_damaged<S: StateStore>(
    engine: &S,
    states: &mut BTreeMap<GroupId, Mvcc<S>>,
    logs: &mut BTreeMap<GroupId, RecoveredGroup>,
) -> Result<(), StoreError> {
    let is_whole = |log: &RecoveredGroup| log.log_start.index == Index::ZERO && !log.entries.is_empty();
    for (group, log) in logs.iter_mut().filter(|(_, log)| is_whole(log)) {
        let Some(store) = states.get(group) else { continue };
        if !store.lost_values()?.is_empty() {
            log.log_start = log.entries.remove(0).position();
        } else if store.is_suspended() && !needs_snapshot(log, Index::ZERO, true) {
            recover::clear(store)?;
            engine.checkpoint()?;
            states.remove(group);
        }
    }
    Ok(())
}

/// Takes the groups that need a snapshot out of `states` and `logs`; [`crate::replicas::recover::judge_all`] judges the others.
/// They start with their logs and votes, and [without a state](althing_raft::Raft::lacks_state). `after_loss` says that
/// a state was discarded.
///
/// # Errors
/// If the engine fails.
pub fn take_stateless<S: StateStore>(
    engine: &S,
    states: &mut BTreeMap<GroupId, Mvcc<S>>,
    logs: &mut BTreeMap<GroupId, RecoveredGroup>,
    after_loss: bool,
) -> Result<BTreeMap<GroupId, FoundGroup<S>>, StoreError> {
    let applied = |group: &GroupId| {
        states
            .get(group)
            .filter(|state| !state.is_suspended())
            .map_or(Index::ZERO, |state| state.applied().position.index)
    };
    let after_loss = after_loss
        || logs
            .iter()
            .any(|(group, log)| needs_snapshot(log, applied(group), false));
    let stateless: Vec<_> = logs
        .extract_if(.., |group, log| needs_snapshot(log, applied(group), after_loss))
        .collect();
    let mut found = BTreeMap::new();
    for (group, mut log) in stateless {
        if log.log_start.index == Index::ZERO {
            // The core would apply a whole log. Its first entry is committed from the group's birth on.
            log.log_start = log.entries.remove(0).position();
        }
        let store = match states.remove(&group) {
            Some(store) => store,
            None => Mvcc::open(engine.clone(), group)?,
        };
        let start = Start {
            hard_state: log.hard_state,
            log_start: log.log_start,
            entries: log.entries,
            ..Start::default()
        };
        let store = Arc::new(store);
        found.insert(group, FoundGroup { store, start });
    }
    Ok(found)
}
