//! Ranges that a thread which serves sockets may read itself.

use crate::common::{all, between, keys, meta, put};
use althing_store::ops::{Command, Delete, Range};
use althing_store::{ApplyItem, Locks};

#[test]
fn a_range_is_small_if_it_has_few_bytes_and_few_keys_even_deleted_ones() {
    let store = keys().mvcc;
    let mut commands: Vec<_> = (0..200)
        .map(|key| Command::Put(put(&format!("{key:03}"), "v")))
        .collect();
    commands.push(Command::Put(put("large", &"v".repeat(100_000))));
    commands.push(Command::Delete(Delete {
        keys: between("1", "2"),
        prev_kv: false,
    }));
    let items: Vec<_> = commands.into_iter().map(ApplyItem::unstamped).collect();
    store
        .apply(&items, meta(store.applied().position.index.0 + items.len() as u64))
        .unwrap();
    for (keys, is_small) in [
        (between("000", "032"), true),
        (between("000", "033"), false),
        (between("1", "2"), false),
        (between("l", "m"), false),
        (all(), false),
    ] {
        let range = Range::of(keys);
        assert_eq!(store.is_small_range(&range), is_small, "{range:?}");
        assert_eq!(
            store.try_small_range(&range, Locks::Heed).unwrap(),
            is_small.then(|| store.range(&range).unwrap())
        );
    }
}
