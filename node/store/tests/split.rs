//! Splits and merges of groups.

use crate::common::*;
use althing_raft::ids::{GroupId, LogPosition};
use althing_store::ops::{
    Command, KeyRange, OpError, OpResult, Partitioning, Range, Revision, RevisionSource, ShardCommand, ShardRange,
    ShardResult, Span,
};
use althing_store::{ApplyItem, CHILD_BIRTH, MemStore, Mvcc, StateStore, StoreError, groups, tidy};
use bytes::Bytes;

const CHILD: GroupId = GroupId(2);

fn shard<S: StateStore>(keys: &Keys<S>, command: ShardCommand) -> Result<ShardResult, OpError> {
    let result = keys.run(Command::Shard(command)).1?;
    let OpResult::Shard(result) = result else {
        panic!("{result:?}")
    };
    Ok(result)
}

fn put_at<S: StateStore>(keys: &Keys<S>, key: &str, value: &str, stamp: i64) {
    let item = ApplyItem::Command {
        command: Command::Put(put(key, value)),
        stamp: Some(Revision(stamp)),
    };
    let (revision, result) = keys.apply(&[item]).remove(0).unwrap();
    assert_eq!((revision, result), (stamp, Ok(OpResult::Put { prev: None })));
}

/// A sequenced group with keys a to f of revisions 2 to 7.
fn parent(store: MemStore, partitioning: Partitioning) -> Keys<MemStore> {
    let keys = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    let shard_range = ShardRange {
        partitioning,
        epoch: 1,
        ..ShardRange::default()
    };
    let source = RevisionSource::Sequenced;
    shard(&keys, ShardCommand::Assign { shard_range, source }).unwrap();
    for (at, key) in ["a", "b", "c", "d", "e", "f"].into_iter().enumerate() {
        put_at(&keys, key, "1", at as i64 + 2);
    }
    keys
}

fn split(keys: &Keys<MemStore>, at: &str, child: GroupId) -> Keys<MemStore> {
    let command = ShardCommand::Split {
        epoch: keys.mvcc.shard_range().epoch,
        at: bytes(at),
        child,
    };
    assert_eq!(shard(keys, command), Ok(ShardResult::Split));
    Keys {
        mvcc: keys.mvcc.take_born().unwrap(),
    }
}

fn owned(keys: &Keys<MemStore>) -> Vec<String> {
    let Span { start, end } = keys.mvcc.shard_range().span;
    let owned = match end {
        Some(end) => KeyRange::Between(start, end),
        None => KeyRange::From(start),
    };
    show(&keys.range(&Range::of(owned)).unwrap().kvs)
}

fn absorb(left: &Keys<MemStore>, right: &Keys<MemStore>, operation: u64) -> Result<ShardResult, OpError> {
    let Ok(ShardResult::Sealed { at: position }) = shard(right, ShardCommand::Seal { operation }) else {
        panic!("not sealed")
    };
    let (mut shard_range, its) = (left.mvcc.shard_range(), right.mvcc.shard_range());
    shard_range.epoch = shard_range.epoch.max(its.epoch) + 1;
    shard_range.span.end = its.span.end;
    apply_absorb(left, right, operation, position, shard_range)
}

fn apply_absorb(
    left: &Keys<MemStore>,
    right: &Keys<MemStore>,
    operation: u64,
    position: LogPosition,
    shard_range: ShardRange,
) -> Result<ShardResult, OpError> {
    let command = ShardCommand::Merge {
        operation,
        from: GroupId(CHILD.0),
        position,
        shard_range,
    };
    let items = [ApplyItem::unstamped(Command::Shard(command))];
    let applied = meta(left.mvcc.applied().position.index.0 + 1);
    let error = left.mvcc.apply_behind(&items, applied.clone()).unwrap_err();
    assert!(matches!(error, StoreError::Neighbour { from: CHILD, .. }), "{error}");
    let results = left.mvcc.apply_beside(&items, applied, Some(&right.mvcc)).unwrap();
    let OpResult::Shard(result) = results[0].clone().unwrap().result? else {
        panic!("{results:?}")
    };
    Ok(result)
}

fn rows(store: &MemStore) -> usize {
    rows_under(store, &[])
}

fn rows_under(store: &MemStore, prefix: &[u8]) -> usize {
    scan_prefix(store, prefix).len()
}

#[test]
fn a_split_gives_each_half_its_keys_with_their_history_and_a_reopen_the_same() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let child = split(&keys, "d", CHILD);
    assert_eq!(groups(&store).unwrap(), [G, CHILD]);
    assert_eq!(child.mvcc.applied().position, CHILD_BIRTH);
    let again = |group| Keys {
        mvcc: Mvcc::open(store.clone(), group).unwrap(),
    };
    let left = ["a=1@2/2/1", "b=1@3/3/1", "c=1@4/4/1"];
    let right = ["d=1@5/5/1", "e=1@6/6/1", "f=1@7/7/1"];
    for (keys, child) in [(&keys, &child), (&again(G), &again(CHILD))] {
        assert_eq!(
            (owned(keys), owned(child)),
            (left.map(str::to_owned).to_vec(), right.map(str::to_owned).to_vec())
        );
        assert_eq!(keys.range(&Range::of(single("d"))), Err(OpError::WrongShard));
        assert_eq!(child.range(&Range::of(single("c"))), Err(OpError::WrongShard));
        assert_eq!(child.get_at("d", 4), Ok(None));
        assert_eq!((keys.mvcc.shard_range().epoch, child.mvcc.shard_range().epoch), (2, 2));
        assert_eq!((keys.revision(), child.revision()), (7, 7));
        let (one, other) = (keys.mvcc.size().unwrap(), child.mvcc.size().unwrap());
        assert_eq!((one.keys, one.revisions, other.keys, other.revisions), (3, 3, 3, 3));
    }
    put_at(&keys, "a", "2", 8);
    put_at(&child, "d", "2", 9);
    assert_eq!(owned(&again(G))[0], "a=2@2/8/2");
    assert_eq!(owned(&again(CHILD))[0], "d=2@5/9/2");
}

#[test]
fn both_halves_retain_history_and_merged_shards_retain_what_both_have() {
    let keys = parent(MemStore::default(), Partitioning::Range);
    let retain = |keys: &Keys<MemStore>, from| {
        let from = Some(Revision(from));
        shard(keys, ShardCommand::Retain { from })
    };
    retain(&keys, 1).unwrap();
    let child = split(&keys, "d", CHILD);
    assert_eq!(child.mvcc.retained_revision(), Some(Revision(1)));
    retain(&child, 5).unwrap();
    for keys in [&keys, &child] {
        keys.compact(7).unwrap();
    }
    assert_eq!(absorb(&keys, &child, 9), Ok(ShardResult::Merged));
    assert_eq!(keys.mvcc.first_revision(true), Some(Revision(5)));
    assert_eq!(keys.mvcc.first_revision(false), Some(Revision(7)));
    assert_eq!(retain(&child, 6), Err(OpError::Sealed));
}

#[test]
fn a_split_and_a_merge_know_at_once_what_does_not_count_for_the_quota() {
    let keys = parent(MemStore::default(), Partitioning::Range);
    let from = Some(Revision(1));
    shard(&keys, ShardCommand::Retain { from }).unwrap();
    for (stamp, key) in (8..).zip(["a", "b", "c", "d", "e", "f"]) {
        put_at(&keys, key, "2", stamp);
    }
    keys.compact(13).unwrap();
    keys.sweep();
    let counts = |keys: &Keys<MemStore>| keys.mvcc.rows_size().without_retained();
    let (all, whole) = (keys.mvcc.rows_size().in_use, counts(&keys));
    assert_eq!(whole, all / 2, "of two rows of each key one is retained");
    let child = split(&keys, "d", CHILD);
    assert_eq!([&keys, &child].map(counts), [whole / 2; 2]);
    assert_eq!(absorb(&keys, &child, 9), Ok(ShardResult::Merged));
    assert_eq!(counts(&keys), whole);
}

#[test]
fn a_split_may_be_asked_for_again_and_not_for_another_state() {
    let keys = parent(MemStore::default(), Partitioning::Range);
    let command = |epoch, at: &str, child| ShardCommand::Split {
        epoch,
        at: bytes(at),
        child: GroupId(child),
    };
    assert_eq!(shard(&keys, command(2, "d", 2)), Err(OpError::Stale));
    assert_eq!(shard(&keys, command(1, "", 2)), Err(OpError::Stale));
    assert_eq!(shard(&keys, command(1, "d", 2)), Ok(ShardResult::Split));
    assert!(keys.mvcc.take_born().is_some() && keys.mvcc.take_born().is_none());
    assert_eq!(shard(&keys, command(1, "d", 2)), Ok(ShardResult::Split));
    assert!(keys.mvcc.take_born().is_none());
    assert_eq!(shard(&keys, command(1, "d", 3)), Err(OpError::Stale));
    assert_eq!(
        shard(&keys, command(2, "e", 3)),
        Err(OpError::Stale),
        "e belongs to the child now"
    );
}

#[test]
fn a_split_key_is_the_shortest_separator_near_the_middle() {
    let middle = |names: Vec<String>| {
        let keys = Keys {
            mvcc: Mvcc::open(MemStore::default(), G).unwrap(),
        };
        for name in names {
            keys.run(Command::Put(put(&name, "1"))).1.unwrap();
        }
        keys.mvcc.middle_key()
    };
    let sessions = |names: &[&str]| {
        names
            .iter()
            .map(|name| format!("/sessions/{name}-token-4711"))
            .collect()
    };
    assert_eq!(
        middle(sessions(&["anna", "bert", "carl", "dora"])),
        Some(bytes("/sessions/c"))
    );
    assert_eq!(middle(sessions(&["anna"])), None);
    // The very middle is between two keys of one session.
    let fields = (b'a'..=b'y').flat_map(|name| (0..4).map(move |field| format!("/{}-token/{field}", char::from(name))));
    let found = middle(fields.collect()).unwrap();
    assert!(found == "/m" || found == "/n", "{found:?}");
}

#[test]
fn hashed_shards_are_cut_between_slots() {
    let partitioning = Partitioning::Hash {
        slots: 16,
        prefix_segments: None,
    };
    let store = MemStore::default();
    let keys = parent(store.clone(), partitioning);
    let middle = keys.mvcc.middle_key().unwrap();
    assert_eq!(middle.len(), 4);
    let command = ShardCommand::Split {
        epoch: 1,
        at: middle,
        child: CHILD,
    };
    shard(&keys, command).unwrap();
    let child = Keys {
        mvcc: keys.mvcc.take_born().unwrap(),
    };
    let part = |keys: &Keys<MemStore>| {
        let part = KeyRange::Part {
            start: Bytes::new(),
            end: None,
            span: keys.mvcc.shard_range().span,
        };
        let found = keys.range(&Range::of(part)).unwrap().kvs;
        assert!(found.iter().all(|kv| keys.mvcc.shard_range().owns(&kv.key)));
        found.len()
    };
    assert!(part(&keys) > 0 && part(&child) > 0);
    assert_eq!(part(&keys) + part(&child), 6);
    let reopened = |group| Keys {
        mvcc: Mvcc::open(store.clone(), group).unwrap(),
    };
    assert_eq!(
        (part(&reopened(G)), part(&reopened(CHILD))),
        (part(&keys), part(&child))
    );
    assert_eq!(keys.range(&Range::of(all())), Err(OpError::WrongShard));
}

#[test]
fn a_sealed_neighbour_joins_and_can_be_cut_off_and_join_again() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let child = split(&keys, "d", CHILD);
    put_at(&keys, "a", "2", 8);
    put_at(&child, "e", "2", 9);
    assert_eq!(absorb(&keys, &child, 7), Ok(ShardResult::Merged));
    let all_keys = [
        "a=2@2/8/2",
        "b=1@3/3/1",
        "c=1@4/4/1",
        "d=1@5/5/1",
        "e=2@6/9/2",
        "f=1@7/7/1",
    ];
    let reopened = |group| Keys {
        mvcc: Mvcc::open(store.clone(), group).unwrap(),
    };
    for keys in [&keys, &reopened(G)] {
        assert_eq!(owned(keys), all_keys);
        assert_eq!(keys.mvcc.shard_range().span, Span::default());
        assert_eq!((keys.mvcc.shard_range().epoch, keys.revision()), (3, 9));
        assert_eq!(show(&[keys.get_at("e", 8).unwrap().unwrap()]), ["e=1@6/6/1"]);
    }
    for child in [&child, &reopened(CHILD)] {
        assert_eq!(child.range(&Range::of(single("e"))), Err(OpError::Sealed));
        assert_eq!(shard(child, ShardCommand::Unseal { operation: 7 }), Err(OpError::Stale));
        assert_eq!(child.mvcc.size().unwrap().revisions, 0);
    }
    // Repeating the merge succeeds.
    let again = ShardCommand::Merge {
        operation: 7,
        from: CHILD,
        position: LogPosition::default(),
        shard_range: ShardRange::default(),
    };
    assert_eq!(shard(&keys, again), Ok(ShardResult::Merged));
    child.mvcc.retire().unwrap();
    child.sweep();
    assert_eq!(groups(&store).unwrap(), [G]);

    // The same again, with a child that comes back after it was removed.
    let child = split(&keys, "b", CHILD);
    put_at(&child, "c", "2", 10);
    assert_eq!(absorb(&keys, &child, 8), Ok(ShardResult::Merged));
    put_at(&keys, "f", "2", 11);
    let expected = [
        "a=2@2/8/2",
        "b=1@3/3/1",
        "c=2@4/10/2",
        "d=1@5/5/1",
        "e=2@6/9/2",
        "f=2@7/11/2",
    ];
    assert_eq!(owned(&keys), expected);
    assert_eq!(owned(&reopened(G)), expected);
}

#[test]
fn a_neighbour_that_is_not_sealed_or_behind_does_not_join() {
    let keys = parent(MemStore::default(), Partitioning::Range);
    let child = split(&keys, "d", CHILD);
    let shard_range = ShardRange {
        epoch: 3,
        ..ShardRange::default()
    };
    let position = child.mvcc.applied().position;
    let command = |position| {
        let shard_range = shard_range.clone();
        Command::Shard(ShardCommand::Merge {
            operation: 7,
            from: CHILD,
            position,
            shard_range,
        })
    };
    let applied = meta(keys.mvcc.applied().position.index.0 + 1);
    let refused = |position| {
        let items = [ApplyItem::unstamped(command(position))];
        let refused = keys.mvcc.apply_beside(&items, applied.clone(), Some(&child.mvcc));
        matches!(refused, Err(StoreError::Neighbour { from: CHILD, .. }))
    };
    assert!(refused(position));
    shard(&child, ShardCommand::Seal { operation: 8 }).unwrap();
    assert!(refused(position), "sealed by another operation");
    shard(&child, ShardCommand::Unseal { operation: 8 }).unwrap();
    shard(&child, ShardCommand::Seal { operation: 7 }).unwrap();
    let mut later = child.mvcc.applied().position;
    later.index = later.index.next();
    assert!(refused(later), "not yet far enough");
    assert_eq!(owned(&keys).len(), 3, "nothing was applied");
    assert!(
        keys.mvcc
            .apply_beside(&[ApplyItem::unstamped(command(position))], applied, Some(&child.mvcc))
            .is_ok()
    );
    assert_eq!(owned(&keys).len(), 6);
}

#[test]
fn what_a_leaving_group_had_goes_and_what_others_refer_to_stays() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let child = split(&keys, "d", CHILD);
    put_at(&child, "e", "2", 8);
    let (mine, theirs) = (owned(&keys), owned(&child));
    let before = rows(&store);
    // The child moves to another node.
    let mut chunks = Vec::new();
    for chunk in child.mvcc.export().unwrap() {
        chunks.push(chunk.unwrap());
    }
    child.mvcc.retire().unwrap();
    assert_eq!(child.range(&Range::of(single("e"))), Err(OpError::WrongShard));
    child.sweep();
    // Its four rows are gone; one record replaces its applied record and its reference.
    assert!(rows(&store) < before - 4, "{} of {before}", rows(&store));
    let kept = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    assert_eq!(owned(&kept), mine);
    // The child comes back by a snapshot, into a new slot.
    let back = Keys {
        mvcc: Mvcc::open(store.clone(), CHILD).unwrap(),
    };
    let mut import = back.mvcc.import();
    chunks.iter().for_each(|chunk| import.chunk(chunk).unwrap());
    back.mvcc.install(import).unwrap();
    assert_eq!(owned(&back), theirs);
    // It merges again, although its rows once lay beside the parent's.
    assert_eq!(absorb(&kept, &back, 9), Ok(ShardResult::Merged));
    put_at(&kept, "f", "2", 12);
    for keys in [
        &kept,
        &Keys {
            mvcc: Mvcc::open(store, G).unwrap(),
        },
    ] {
        let expected = [
            "a=1@2/2/1",
            "b=1@3/3/1",
            "c=1@4/4/1",
            "d=1@5/5/1",
            "e=2@6/8/2",
            "f=2@7/12/2",
        ];
        assert_eq!(owned(keys), expected);
    }
}

#[test]
fn what_a_leaving_group_had_beside_other_groups_goes_also_after_a_restart() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let child = split(&keys, "c", CHILD);
    let last = split(&child, "e", GroupId(3));
    let theirs = (owned(&keys), owned(&child));
    // All keys were written into the first slot of the first group.
    let slot = [&G.0.to_be_bytes()[..], b"D\0\0\0\0R"].concat();
    assert_eq!(rows_under(&store, &slot), 6);
    // The process ends before it has deleted anything.
    last.mvcc.retire().unwrap();
    tidy(&store).unwrap();
    let reopened = [G, CHILD].map(|group| Keys {
        mvcc: Mvcc::open(store.clone(), group).unwrap(),
    });
    reopened.iter().for_each(Keys::sweep);
    assert_eq!(rows_under(&store, &slot), 4, "e and f are gone");
    let again = |group| Keys {
        mvcc: Mvcc::open(store.clone(), group).unwrap(),
    };
    assert_eq!((owned(&again(G)), owned(&again(CHILD))), theirs);
}

#[test]
fn a_state_needs_its_log_once_it_has_applied_an_entry_since_it_came_here() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let needs_log = |keys: &Keys<MemStore>| {
        let reopened = Mvcc::open(store.fork(), keys.mvcc.group()).unwrap();
        assert_eq!(reopened.needs_log(), keys.mvcc.needs_log(), "a restart knows it too");
        reopened.needs_log()
    };
    assert!(needs_log(&keys));
    let child = split(&keys, "d", CHILD);
    assert!(needs_log(&keys) && !needs_log(&child));
    put_at(&child, "e", "2", 8);
    assert!(needs_log(&child));
    assert_eq!(absorb(&keys, &child, 7), Ok(ShardResult::Merged));
    assert!(needs_log(&keys) && needs_log(&child));

    let ahead = parent(MemStore::default(), Partitioning::Range);
    for stamp in 8..20 {
        put_at(&ahead, "a", "2", stamp);
    }
    ahead.compact(15).unwrap();
    let mut import = keys.mvcc.import();
    for chunk in ahead.mvcc.export().unwrap() {
        import.chunk(&chunk.unwrap()).unwrap();
    }
    keys.mvcc.install(import).unwrap();
    assert!(!needs_log(&keys));
    keys.sweep();
    assert!(!needs_log(&keys), "only history was deleted");
    put_at(&keys, "a", "3", 100);
    assert!(needs_log(&keys));

    // The replica is closed, with an entry that is still on its way.
    keys.mvcc.let_log_go().unwrap();
    assert!(!needs_log(&keys));
    put_at(&keys, "a", "4", 101);
    assert!(!needs_log(&keys));
}

#[test]
fn a_parent_that_comes_late_to_a_split_leaves_the_child_alone_that_is_here() {
    let (there, here) = (MemStore::default(), MemStore::default());
    let (ahead, behind) = (
        parent(there, Partitioning::Range),
        parent(here.clone(), Partitioning::Range),
    );
    let child = split(&ahead, "d", CHILD);
    put_at(&child, "e", "2", 8);
    let came = Mvcc::open(here.clone(), CHILD).unwrap();
    let mut import = came.import();
    for chunk in child.mvcc.export().unwrap() {
        import.chunk(&chunk.unwrap()).unwrap();
    }
    came.install(import).unwrap();
    let command = ShardCommand::Split {
        epoch: 1,
        at: bytes("d"),
        child: CHILD,
    };
    assert_eq!(shard(&behind, command), Ok(ShardResult::Split));
    assert!(behind.mvcc.take_born().is_none());
    behind.sweep();
    for store in [
        behind,
        Keys {
            mvcc: Mvcc::open(here.clone(), G).unwrap(),
        },
    ] {
        assert_eq!(owned(&store), owned(&ahead));
        assert_eq!(store.mvcc.size().unwrap().revisions, 3);
    }
    let came = Keys {
        mvcc: Mvcc::open(here.clone(), CHILD).unwrap(),
    };
    assert_eq!(owned(&came), owned(&child));
}

/// Splits and merges until the rows no longer fit into the slots that a group may have.
fn go_through_all_slots(keys: &Keys<MemStore>) {
    let mut stamp = 10;
    // Each round leaves rows in three more slots, and a group has at most 256.
    for round in 0..100 {
        let child = split(keys, "d", CHILD);
        for (keys, key) in [(keys, "a"), (&child, "e")] {
            put_at(keys, key, &round.to_string(), stamp);
            stamp += 1;
        }
        assert_eq!(absorb(keys, &child, round), Ok(ShardResult::Merged));
        child.mvcc.retire().unwrap();
        child.sweep();
        put_at(keys, "f", &round.to_string(), stamp);
        stamp += 1;
    }
    keys.sweep();
}

#[test]
fn rows_in_too_many_slots_are_brought_together() {
    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    go_through_all_slots(&keys);
    for keys in [
        &keys,
        &Keys {
            mvcc: Mvcc::open(store, G).unwrap(),
        },
    ] {
        assert_eq!(keys.mvcc.size().unwrap().revisions, 6 + 300);
        for round in 0..100 {
            let at = 10 + round * 3 + 2;
            for key in ["a", "e", "f"] {
                assert_eq!(keys.get_at(key, at).unwrap().unwrap().value, bytes(&round.to_string()));
            }
        }
    }
}

#[test]
fn a_snapshot_that_is_on_its_way_while_rows_are_brought_together_can_be_installed() {
    let ahead = parent(MemStore::default(), Partitioning::Range);
    for stamp in 10..1_000 {
        put_at(&ahead, &format!("x{stamp}"), "1", stamp);
    }
    let chunks: Vec<_> = ahead.mvcc.export().unwrap().map(Result::unwrap).collect();

    let store = MemStore::default();
    let keys = parent(store.clone(), Partitioning::Range);
    let mut import = keys.mvcc.import();
    import.chunk(&chunks[0]).unwrap();
    go_through_all_slots(&keys);
    chunks[1..].iter().for_each(|chunk| import.chunk(chunk).unwrap());
    keys.mvcc.install(import).unwrap();
    keys.sweep();
    assert_eq!(owned(&keys), owned(&ahead));
    let reopened = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    assert_eq!(owned(&reopened), owned(&ahead));
}
