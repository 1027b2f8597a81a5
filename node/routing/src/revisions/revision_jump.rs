//! Takes the revisions of all keyspaces far ahead after a lost quorum.
//!
//! The survivor may lack the newest writes, and clients may have seen their revisions. If those were given out again, the
//! clients would miss changes. So revisions go ahead as after a restore, and all older ones count as compacted: each watch
//! and each cache notices, and reads its keys again.

use crate::replicas::lifecycle::command_entry;
use crate::replicas::recover::FoundGroup;
use crate::revisions::sequencers::ceiling;
use althing_raft::entry::{Payload, SnapshotMeta};
use althing_raft::ids::{GroupId, Index};
use althing_shard::envelope::Envelope;
use althing_shard::map::{KeyspaceId, Work};
use althing_shard::meta::{MetaState, map_rows};
use althing_shard::sequencer::ahead;
use althing_store::codec::decode_command;
use althing_store::load::revision_after;
use althing_store::ops::{Command, Range, Revision, ShardCommand};
use althing_store::{ApplyItem, MemStore, Mvcc, StateStore};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

/// As [`entries_at`] without a clock: revisions go ahead by a constant, so another recovery of the same data may repeat them.
#[must_use]
pub fn entries<S: StateStore>(groups: &BTreeMap<GroupId, FoundGroup<S>>) -> Option<BTreeMap<GroupId, Payload>> {
    entries_at(groups, Duration::ZERO)
}

/// The entries that do it, one for the end of each group's log. Applying one again changes nothing. `None` if there is no
/// shard map that can be read.
#[must_use]
pub fn entries_at<S: StateStore>(
    groups: &BTreeMap<GroupId, FoundGroup<S>>,
    since_1970: Duration,
) -> Option<BTreeMap<GroupId, Payload>> {
    Some(entries_of(&final_map(groups.get(&GroupId::META)?)?, groups, since_1970))
}

/// The shard map after the meta group's whole log. The stored one may lack the keyspaces and shards of the last seconds.
#[must_use]
pub fn final_map<S: StateStore>(meta: &FoundGroup<S>) -> Option<MetaState> {
    let copy = Mvcc::open(MemStore::default(), GroupId::META).ok()?;
    let stored = meta.store.applied().position.index;
    if stored > Index::ZERO {
        let mut import = copy.import();
        for chunk in meta.store.export().ok()? {
            import.chunk(&chunk.ok()?).ok()?;
        }
        copy.install(import).ok()?;
    }
    for entry in meta.start.entries.iter().filter(|entry| entry.index > stored) {
        let item = if let Payload::Command(bytes) = &entry.payload {
            ApplyItem::unstamped(command_in(bytes)?)
        } else {
            ApplyItem::Noop
        };
        let applied = SnapshotMeta {
            position: entry.position(),
            ..copy.applied()
        };
        copy.apply(&[item], applied).ok()?;
    }
    let (_, rows) = copy.range(&Range::of(map_rows())).ok()?.ok()?;
    let state = MetaState::load(rows.kvs.into_iter().map(|kv| (kv.key, kv.value))).ok()?;
    (state.version > 0).then_some(state)
}

fn entries_of<S: StateStore>(
    state: &MetaState,
    groups: &BTreeMap<GroupId, FoundGroup<S>>,
    since_1970: Duration,
) -> BTreeMap<GroupId, Payload> {
    let mut entries = BTreeMap::new();
    // No client has seen revisions of a keyspace that is being loaded.
    for (id, _) in state.keyspaces.iter().filter(|(_, keyspace)| !keyspace.loading) {
        let shards = state.shards_of(*id).into_iter().map(|(group, _)| group);
        let shards = shards.chain(children(state, *id));
        let shards: Vec<GroupId> = shards.filter(|group| groups.contains_key(group)).collect();
        // Also one that is still being made. The keyspace's record may name it only in the part of the log that is not applied.
        let sequencers = state.shards.iter().filter(|(_, shard)| shard.sequencer);
        let sequencers = sequencers.filter(|(group, shard)| shard.keyspace == *id && groups.contains_key(*group));
        let sequencers: Vec<GroupId> = sequencers.map(|(group, _)| *group).collect();
        let revisions = shards.iter().map(|group| newest_revision(&groups[group]));
        let given_out = sequencers.iter().filter_map(|group| ceiling(&groups[group].store));
        let Some(newest) = revisions.chain(given_out).max() else {
            continue;
        };
        // The same for all of them. The writes that their logs have beyond their states are far fewer than the jump.
        let revision = revision_after(newest, since_1970);
        let jump = Command::Shard(ShardCommand::Loaded {
            revision,
            compacted: revision,
        });
        entries.extend(shards.into_iter().map(|group| (group, command_entry(&jump))));
        // Whatever ceiling the log leaves. If it leaves none, the shard goes on to number revisions itself for a while, and the
        // scheduler starts the sequencer above them.
        let raise = Command::Txn(ahead(revision));
        entries.extend(sequencers.into_iter().map(|group| (group, command_entry(&raise))));
    }
    entries
}

/// The revision of a shard's state, or that of a restore or recovery which only its log has so far.
fn newest_revision<S: StateStore>(shard: &FoundGroup<S>) -> Revision {
    let stored = shard.store.applied().position.index;
    let unapplied = shard.start.entries.iter().filter(|entry| entry.index > stored);
    let jumps = unapplied.filter_map(|entry| {
        if let Payload::Command(bytes) = &entry.payload
            && let Command::Shard(ShardCommand::Loaded { revision, .. }) = command_in(bytes)?
        {
            return Some(revision);
        }
        None
    });
    jumps.fold(shard.store.current_revision(), Revision::max)
}

pub(crate) fn command_in(payload: &Bytes) -> Option<Command> {
    decode_command(Envelope::decode(payload.clone()).ok()?.command).ok()
}

/// The shards that the splits under way in a keyspace create. A child has its keys before the scheduler puts it into
/// the map.
fn children(state: &MetaState, keyspace: KeyspaceId) -> Vec<GroupId> {
    let mut children = Vec::new();
    for operation in state.operations.values() {
        if let Work::Split { child, .. } = &operation.work
            && operation.keyspace == keyspace
        {
            children.push(*child);
        }
    }
    children
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::entry::Entry;
    use althing_raft::ids::{MemberId, Term};
    use althing_raft::io::Start;
    use althing_shard::map::{MemberRecord, Operation, OperationId, ShardRecord};
    use althing_shard::sequencer::start;
    use althing_store::load::REVISION_JUMP;
    use althing_store::ops::Put;
    use std::sync::Arc;

    const SEQUENCER: GroupId = GroupId(7);

    fn run(store: &Mvcc<MemStore>, command: Command) {
        let mut applied = store.applied();
        applied.position.index = applied.position.index.next();
        let results = store.apply(&[ApplyItem::unstamped(command)], applied).unwrap();
        let result = results[0].clone().unwrap().result;
        assert!(result.is_ok(), "{result:?}");
    }

    /// A keyspace with one shard, before anything was written.
    fn one_shard() -> MetaState {
        let mut state = MetaState::default();
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        state.apply(&state.initial_map(&members).unwrap());
        state
    }

    fn add_sequencer(state: &mut MetaState) {
        let record = ShardRecord {
            sequencer: true,
            ..state.shards[&GroupId::FIRST_SHARD].clone()
        };
        state.shards.insert(SEQUENCER, record);
    }

    fn found(groups: [GroupId; 2]) -> BTreeMap<GroupId, FoundGroup<MemStore>> {
        let found = groups.map(|group| {
            let store = Arc::new(Mvcc::open(MemStore::default(), group).unwrap());
            let start = Start::default();
            (group, FoundGroup { store, start })
        });
        found.into()
    }

    fn apply(entries: &BTreeMap<GroupId, Payload>, groups: &BTreeMap<GroupId, FoundGroup<MemStore>>) {
        for (group, payload) in entries {
            let Payload::Command(bytes) = payload else {
                panic!("{payload:?}")
            };
            let command = Envelope::decode(bytes.clone()).unwrap().command;
            run(&groups[group].store, decode_command(command).unwrap());
        }
    }

    #[test]
    fn revisions_go_ahead_of_all_that_clients_may_have_seen_and_history_begins_there() {
        let mut state = one_shard();
        let groups = found([GroupId::FIRST_SHARD, SEQUENCER]);
        let shard = &groups[&GroupId::FIRST_SHARD].store;
        let put = Put {
            key: Bytes::from_static(b"k"),
            value: Some(Bytes::new()),
            lease: Some(0),
            prev_kv: false,
        };
        run(shard, Command::Put(put));
        let alone = entries_of(&state, &groups, Duration::ZERO);
        assert_eq!(alone.keys().collect::<Vec<_>>(), [&GroupId::FIRST_SHARD]);

        // With a sequencer, which may have given out more than the survivor has.
        add_sequencer(&mut state);
        run(&groups[&SEQUENCER].store, Command::Txn(start(Revision(500))));
        let entries = entries_of(&state, &groups, Duration::ZERO);
        for _ in 0..2 {
            apply(&entries, &groups);
            let expected = Revision(500 + REVISION_JUMP);
            assert_eq!(ceiling(&groups[&SEQUENCER].store), Some(expected));
            assert_eq!(
                (shard.current_revision(), shard.compacted_revision()),
                (expected, Some(expected))
            );
        }

        let keyspace = state.keyspaces.get_mut(&KeyspaceId::FIRST).unwrap();
        keyspace.loading = true;
        assert!(entries_of(&state, &groups, Duration::ZERO).is_empty());
    }

    #[test]
    fn a_second_recovery_of_the_same_data_goes_beyond_all_that_the_first_can_have_written() {
        let revision_at = |seconds: u64| {
            let groups = found([GroupId::FIRST_SHARD, SEQUENCER]);
            apply(
                &entries_of(&one_shard(), &groups, Duration::from_secs(seconds)),
                &groups,
            );
            groups[&GroupId::FIRST_SHARD].store.current_revision().0
        };
        assert_eq!(revision_at(1_800_000_060) - revision_at(1_800_000_000), 6_000_000);
    }

    /// Release d7ef0d03 has restored the keyspace, and the survivor's state is from before that.
    #[test]
    fn a_recovery_goes_beyond_a_jump_that_only_the_log_has() {
        let mut groups = found([GroupId::FIRST_SHARD, SEQUENCER]);
        let revision = Revision(1_800_000_000_000_000);
        let jump = Command::Shard(ShardCommand::Loaded {
            revision,
            compacted: revision,
        });
        let entry = Entry {
            term: Term(1),
            index: Index(1),
            payload: command_entry(&jump),
        };
        groups.get_mut(&GroupId::FIRST_SHARD).unwrap().start.entries.push(entry);
        let entries = entries_of(&one_shard(), &groups, Duration::from_secs(1_800_000_060));
        let shard = &groups[&GroupId::FIRST_SHARD].store;
        run(shard, jump);
        apply(&entries, &groups);
        assert_eq!(shard.compacted_revision(), Some(Revision(revision.0 + 60_000_000)));
    }

    #[test]
    fn a_shard_that_was_split_off_goes_ahead_before_the_map_has_it() {
        let (mut state, child) = (one_shard(), GroupId(8));
        let split = Operation {
            keyspace: KeyspaceId::FIRST,
            work: Work::Split {
                parent: GroupId::FIRST_SHARD,
                child,
                at: Bytes::from_static(b"m"),
                epoch: 1,
                cancelled: false,
            },
            since: 0,
            phase_since: 0,
            reason: String::new(),
        };
        state.operations.insert(OperationId(1), split);
        let groups = found([GroupId::FIRST_SHARD, child]);
        let expected = Revision(groups[&child].store.current_revision().0 + REVISION_JUMP);
        apply(&entries_of(&state, &groups, Duration::ZERO), &groups);
        for (group, shard) in &groups {
            assert_eq!(shard.store.compacted_revision(), Some(expected), "shard {group}");
        }

        // The parent has not been split yet, so the child has no log.
        let groups = found([GroupId::FIRST_SHARD, SEQUENCER]);
        assert!(!entries_of(&state, &groups, Duration::ZERO).contains_key(&child));
    }

    /// Its shard numbers revisions until then. If the sequencer had a ceiling already, it would give out the same ones again.
    #[test]
    fn a_sequencer_that_was_not_started_gets_no_ceiling() {
        let mut state = one_shard();
        add_sequencer(&mut state);
        let groups = found([GroupId::FIRST_SHARD, SEQUENCER]);
        let entries = entries_of(&state, &groups, Duration::ZERO);
        apply(&entries, &groups);
        assert_eq!(ceiling(&groups[&SEQUENCER].store), None);

        // It was started by the end of the log, which was not applied when the entries were made.
        run(&groups[&SEQUENCER].store, Command::Txn(start(Revision(500))));
        apply(&entries, &groups);
        assert!(ceiling(&groups[&SEQUENCER].store) >= Some(Revision(REVISION_JUMP)));
    }
}
