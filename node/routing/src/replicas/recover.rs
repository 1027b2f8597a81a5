//! What a start finds of each group on its volume, what may be started from it, and the first records of a log.
//!
//! A crash may come between any two steps of [`crate::replicas::lifecycle`]; what it leaves is judged here.

use althing_raft::entry::{HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::io::Start;
use althing_raft::mark::Mark;
use althing_raft::mutant::Mutant;
use althing_store::{CHILD_BIRTH, Mvcc, StateStore, StoreError, Sweep};
use althing_wal::{GroupWrite, RecoveredGroup};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a group can start from: a log and a state that fit together.
#[derive(Clone, Debug)]
pub struct Found {
    /// For the core.
    pub start: Start,
    /// To be written before the group starts: the state is a snapshot that the log does not know of yet.
    pub repair: Option<GroupWrite>,
    /// The state is of a replica that was closed: it is to be cleared.
    pub stale_state: bool,
}

/// Why log and state cannot be started from.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecoverError {
    /// The log is gone although the state says that there was one.
    #[error(
        "the state of shard {group} has applied {applied} entries and the log knows nothing of the shard. A member that forgets its votes \
         could break its cluster. If other members have the data, remove this one from the cluster and start it with an empty volume; if none \
         has, keep the volume and restore a backup"
    )]
    LogLost {
        /// The group.
        group: GroupId,
        /// What was applied.
        applied: u64,
    },
    /// The log lacks an entry that the state has applied.
    #[error(
        "the state of shard {group} has applied entry {applied} and the log does not have it: the log ends at entry {log_last}. A file of \
         the log is missing or older than the state, and writes that this member acknowledged may be missing with it. If other members have \
         the data, remove this one from the cluster and start it with an empty volume; if none has, keep the volume and restore a backup"
    )]
    LogBehind {
        /// The group.
        group: GroupId,
        /// What was applied.
        applied: u64,
        /// Where the log ends.
        log_last: u64,
    },
    /// The state is gone and the log does not reach back to the beginning.
    #[error(
        "the state of shard {group} stands at entry {applied} and the log begins after {log_start}: the state was lost and cannot be rebuilt here. \
         If other members have the data, remove this one from the cluster and start it with an empty volume: it gets everything from the \
         leader. If none has, keep the volume and restore a backup"
    )]
    StateLost {
        /// The group.
        group: GroupId,
        /// What the state has.
        applied: u64,
        /// Where the log begins.
        log_start: u64,
    },
}

/// What a start needs to know of a group's state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundState {
    /// The last applied entry, and the configuration as of it.
    pub applied: SnapshotMeta,
    /// See [`Mvcc::needs_log`].
    pub needs_log: bool,
}

impl FoundState {
    /// That of a state machine.
    #[must_use]
    pub fn of<S: StateStore>(store: &Mvcc<S>) -> Self {
        Self {
            applied: store.applied(),
            needs_log: store.needs_log(),
        }
    }
}

/// A group that a start found.
pub struct FoundGroup<S> {
    /// Its state machine.
    pub store: Arc<Mvcc<S>>,
    /// What it starts from.
    pub start: Start,
}

/// All groups of a volume.
pub struct FoundGroups<S> {
    /// Those with a replica here.
    pub here: BTreeMap<GroupId, FoundGroup<S>>,
    /// Terms and votes of those that have no replica here any more, so that one which comes back never votes twice.
    pub retired: BTreeMap<GroupId, HardState>,
    /// What the log lacks; it must be durable before any group starts.
    pub repairs: Vec<GroupWrite>,
}

/// The groups that this member has opened, and never held anything of ([`Start::UNUSED_LOG`]).
#[must_use]
pub fn unused_logs(logs: &BTreeMap<GroupId, RecoveredGroup>) -> BTreeSet<GroupId> {
    let unused = logs.iter().filter(|(_, log)| log.last() == Start::UNUSED_LOG);
    unused.map(|(group, _)| *group).collect()
}

/// Opens all state machines that an engine holds.
///
/// # Errors
/// If the engine fails, or its rows contradict each other.
pub fn open_states<S: StateStore>(engine: &S) -> Result<BTreeMap<GroupId, Mvcc<S>>, StoreError> {
    althing_store::tidy(engine)?;
    let mut states = BTreeMap::new();
    for group in althing_store::groups(engine)? {
        states.insert(group, Mvcc::open(engine.clone(), group)?);
    }
    Ok(states)
}

/// Judges every group of a volume, and clears the states of replicas that were closed.
///
/// # Errors
/// If the engine fails, or if starting from what is there could lose data or break a promise.
pub fn judge_all<S, E>(
    engine: &S,
    mut states: BTreeMap<GroupId, Mvcc<S>>,
    mut logs: BTreeMap<GroupId, RecoveredGroup>,
) -> Result<FoundGroups<S>, E>
where
    S: StateStore,
    E: From<StoreError> + From<RecoverError>,
{
    let mut all = FoundGroups {
        here: BTreeMap::new(),
        retired: BTreeMap::new(),
        repairs: Vec::new(),
    };
    let known: BTreeSet<GroupId> = logs.keys().chain(states.keys()).copied().collect();
    for group in known {
        let store = match states.remove(&group) {
            Some(store) => store,
            None => Mvcc::open(engine.clone(), group)?,
        };
        let Some(found) = judge(group, logs.remove(&group), FoundState::of(&store))? else {
            continue;
        };
        all.repairs.extend(found.repair);
        if found.stale_state {
            tracing::warn!(%group, "a crash kept the state of a replica that left; it is cleared");
            clear(&store)?;
        }
        let start = found.start;
        // Only term and vote: the replica was closed, or never had an entry. The scheduler opens it again if it belongs
        // here.
        if start.is_blank() && group != GroupId::META {
            all.retired.insert(group, start.hard_state);
            continue;
        }
        let store = if found.stale_state {
            // The handle of a cleared state owns no keys, and would refuse every command.
            Mvcc::open(engine.clone(), group)?
        } else {
            store
        };
        let store = Arc::new(store);
        all.here.insert(group, FoundGroup { store, start });
    }
    Ok(all)
}

/// Deletes everything of a closed replica at once.
///
/// # Errors
/// If the engine fails.
pub fn clear<S: StateStore>(store: &Mvcc<S>) -> Result<(), StoreError> {
    store.retire()?;
    while store.compact_step()? == Sweep::More {}
    Ok(())
}

/// Judges one group; `None`: nothing was ever written.
///
/// # Errors
/// If starting from it could lose data or break a promise.
pub fn judge(group: GroupId, log: Option<RecoveredGroup>, state: FoundState) -> Result<Option<Found>, RecoverError> {
    let FoundState { applied, needs_log } = state;
    let at = applied.position;
    let Some(mut log) = log else {
        return if at.index.0 == 0 {
            Ok(None)
        } else if at == CHILD_BIRTH && !needs_log {
            // Its state is written before its log begins, and the crash came in between: it has promised nothing.
            let start = Start::after(applied);
            let repair = Some(first_write(group, &start));
            Ok(Some(Found {
                start,
                repair,
                stale_state: false,
            }))
        } else {
            Err(RecoverError::LogLost {
                group,
                applied: at.index.0,
            })
        };
    };
    if at.index < log.log_start.index {
        return Err(RecoverError::StateLost {
            group,
            applied: at.index.0,
            log_start: log.log_start.index.0,
        });
    }
    if needs_log && !has_applied(&log, at) {
        return Err(RecoverError::LogBehind {
            group,
            applied: at.index.0,
            log_last: log.last().index.0,
        });
    }
    if at.index > log.last().index {
        Mark::BootBehindSnapshot.hit();
    }
    if log.last() == LogPosition::default() && at.index.0 > 0 {
        // When a replica is closed, its log is emptied before its state is cleared, and the crash came in between. To
        // start from the state would bring an old configuration back to life, without what this member has acknowledged
        // since (and the state may be older than it was). The other way to get here, a first snapshot that the log has
        // not been told of, loses nothing: nothing was acknowledged yet.
        let start = Start {
            hard_state: log.hard_state,
            ..Start::default()
        };
        return Ok(Some(Found {
            start,
            repair: None,
            stale_state: true,
        }));
    }
    let mut repair = None;
    if at.index > log.last().index {
        // A snapshot became the state and the crash came before the log was reset to it (pitfalls P13, P15). Everything
        // in the log is older, and what the snapshot covers is committed.
        if at.term > log.hard_state.term {
            log.hard_state.term = at.term;
            log.hard_state.vote = None;
        }
        log.hard_state.commit = at.index;
        log.log_start = at;
        log.entries.clear();
        repair = Some(GroupWrite {
            group,
            hard_state: Some(log.hard_state),
            reset_to: Some(at),
            entries: Vec::new(),
        });
    }
    let RecoveredGroup {
        hard_state,
        log_start,
        entries,
    } = log;
    Ok(Some(Found {
        start: Start {
            hard_state,
            applied,
            log_start,
            entries,
        },
        repair,
        stale_state: false,
    }))
}

/// Whether a log has the last applied entry, or begins after it.
#[must_use]
pub fn has_applied(log: &RecoveredGroup, at: LogPosition) -> bool {
    at.index == log.log_start.index || log.entries.iter().any(|entry| entry.position() == at)
}

/// What an empty replica starts from, and what must be durable before it starts. `left` has the term and the vote of the
/// last replica that this member had of the group: it must not vote twice.
#[must_use]
pub fn empty_replica(group: GroupId, left: Option<HardState>) -> (Start, Option<GroupWrite>) {
    let kept = left.filter(|_| !Mutant::ForgetVoteOfRetired.active());
    let start = Start {
        hard_state: kept.unwrap_or_default(),
        ..Start::default()
    };
    // Also because a snapshot may be durable before the first entry behind it is.
    let first = left.is_none().then(|| first_write(group, &start));
    (start, first)
}

/// The first record of a replica that begins with a state, or with nothing.
#[must_use]
pub fn first_write(group: GroupId, start: &Start) -> GroupWrite {
    GroupWrite {
        group,
        hard_state: Some(start.hard_state),
        reset_to: Some(start.log_start),
        entries: Vec::new(),
    }
}

/// The first record of a group that begins with entries.
#[must_use]
pub fn birth_write(group: GroupId, start: &Start) -> GroupWrite {
    GroupWrite {
        group,
        hard_state: Some(start.hard_state),
        reset_to: None,
        entries: start.entries.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::entry::{Entry, Payload};
    use althing_raft::ids::{Index, MemberId, Term};
    use althing_store::ops::{Command, Put};
    use althing_store::{ApplyItem, MemStore};
    use bytes::Bytes;

    const GROUP: GroupId = GroupId::FIRST_SHARD;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition {
            term: Term(term),
            index: Index(index),
        }
    }

    /// A state that came by a snapshot or a split.
    fn installed(term: u64, index: u64) -> FoundState {
        FoundState {
            applied: SnapshotMeta {
                position: at(term, index),
                ..SnapshotMeta::default()
            },
            needs_log: false,
        }
    }

    /// A state that has applied entries of the log.
    fn applied(term: u64, index: u64) -> FoundState {
        FoundState {
            needs_log: true,
            ..installed(term, index)
        }
    }

    fn log(start: u64, last: u64) -> RecoveredGroup {
        let entries = (start + 1..=last).map(|index| Entry {
            term: Term(2),
            index: Index(index),
            payload: Payload::Noop,
        });
        RecoveredGroup {
            hard_state: HardState {
                term: Term(2),
                vote: Some(MemberId(1)),
                commit: Index(last),
                ..HardState::default()
            },
            log_start: at(2, start),
            entries: entries.collect(),
        }
    }

    #[test]
    fn a_state_within_the_log_starts_with_the_whole_log() {
        let Ok(Some(Found {
            start, repair: None, ..
        })) = judge(GROUP, Some(log(5, 9)), applied(2, 7))
        else {
            panic!()
        };
        assert_eq!(
            (start.entries.len(), start.log_start, start.applied.position),
            (4, at(2, 5), at(2, 7))
        );
    }

    #[test]
    fn a_snapshot_that_the_log_does_not_know_resets_it_and_keeps_the_vote_of_its_term() {
        let Ok(Some(Found {
            start,
            repair: Some(repair),
            ..
        })) = judge(GROUP, Some(log(0, 3)), installed(2, 8))
        else {
            panic!()
        };
        assert!(start.entries.is_empty());
        assert_eq!(
            (repair.reset_to, start.hard_state.vote),
            (Some(at(2, 8)), Some(MemberId(1)))
        );
        let Ok(Some(Found { start, .. })) = judge(GROUP, Some(log(0, 3)), installed(4, 8)) else {
            panic!()
        };
        assert_eq!((start.hard_state.term, start.hard_state.vote), (Term(4), None));
    }

    #[test]
    fn a_lost_log_or_a_lost_state_is_never_papered_over() {
        assert!(matches!(judge(GROUP, None, FoundState::default()), Ok(None)));
        assert!(matches!(
            judge(GROUP, None, applied(2, 3)),
            Err(RecoverError::LogLost { applied: 3, .. })
        ));
        assert!(matches!(
            judge(GROUP, Some(log(5, 9)), FoundState::default()),
            Err(RecoverError::StateLost { log_start: 5, .. })
        ));
        assert!(
            matches!(judge(GROUP, None, applied(1, 1)), Err(RecoverError::LogLost { .. })),
            "no split created this state"
        );
    }

    #[test]
    fn a_state_may_be_ahead_of_its_log_only_if_it_came_by_a_snapshot() {
        let opened = RecoveredGroup {
            hard_state: log(0, 0).hard_state,
            ..RecoveredGroup::default()
        };
        let cases = [
            ("the newest file is missing", log(0, 13), applied(2, 33), true),
            ("that file had all entries", opened.clone(), applied(2, 33), true),
            ("only replaced entries are left", log(0, 40), applied(3, 33), true),
            ("a snapshot is ahead", log(0, 13), installed(2, 33), false),
            ("it is the first one", opened, installed(2, 33), false),
            ("it replaced entries", log(0, 40), installed(3, 33), false),
            ("the last entry is applied", log(0, 33), applied(2, 33), false),
            ("the log begins after it", log(33, 33), applied(2, 33), false),
            ("and goes on", log(33, 40), applied(2, 33), false),
        ];
        for (case, log, state, refused) in cases {
            let judged = judge(GROUP, Some(log), state);
            let behind = matches!(judged, Err(RecoverError::LogBehind { applied: 33, .. }));
            assert_eq!((behind, judged.is_err()), (refused, refused), "{case}");
        }
    }

    #[test]
    fn a_replica_that_left_does_not_come_back_by_the_state_that_a_crash_kept() {
        let left = RecoveredGroup {
            hard_state: HardState {
                term: Term(7),
                vote: Some(MemberId(2)),
                ..HardState::default()
            },
            ..RecoveredGroup::default()
        };
        for state in [installed(5, 40), installed(1, 1)] {
            let Ok(Some(found)) = judge(GROUP, Some(left.clone()), state) else {
                panic!()
            };
            assert!(found.stale_state && found.repair.is_none() && found.start.is_blank());
            assert_eq!(
                (found.start.hard_state.term, found.start.hard_state.vote),
                (Term(7), Some(MemberId(2))),
                "it never votes twice in a term"
            );
        }
    }

    #[test]
    fn a_shard_that_was_cut_off_begins_with_its_state_if_the_crash_came_before_its_log() {
        let Ok(Some(found)) = judge(GROUP, None, installed(1, 1)) else {
            panic!()
        };
        assert_eq!(found.start.log_start, CHILD_BIRTH);
        assert_eq!(found.repair.map(|repair| repair.reset_to), Some(Some(CHILD_BIRTH)));
    }

    /// Applies a put as the next entry, and says whether it took effect.
    fn writes(store: &Mvcc<MemStore>) -> bool {
        let put = Put {
            key: Bytes::from_static(b"k"),
            value: Some(Bytes::from_static(b"v")),
            lease: Some(0),
            prev_kv: false,
        };
        let mut next = store.applied();
        next.position = at(1, next.position.index.0 + 1);
        let results = store.apply(&[ApplyItem::unstamped(Command::Put(put))], next);
        results
            .unwrap()
            .into_iter()
            .flatten()
            .all(|result| result.result.is_ok())
    }

    #[test]
    fn group_0_takes_entries_after_a_crash_came_between_its_first_snapshot_and_its_log() {
        let group = GroupId::META;
        let leader = Mvcc::open(MemStore::default(), group).unwrap();
        assert!(writes(&leader));
        let engine = MemStore::default();
        let learner = Mvcc::open(engine.clone(), group).unwrap();
        let mut import = learner.import();
        for chunk in leader.export().unwrap() {
            import.chunk(&chunk.unwrap()).unwrap();
        }
        learner.install(import).unwrap();
        drop(learner);
        let states = open_states(&engine).unwrap();
        let logs = BTreeMap::from([(group, RecoveredGroup::default())]);
        let all = judge_all::<_, Box<dyn std::error::Error>>(&engine, states, logs).unwrap();
        let found = &all.here[&group];
        assert!(found.start.is_blank());
        assert!(writes(&found.store));
    }
}
