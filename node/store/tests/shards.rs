//! A keyspace of several shards against a flat model: whatever is split, merged, moved, crashed and prepared meanwhile,
//! all shards together are one keyspace.

use crate::common::world::{self, Journal, Step, steps};
use althing_store::ops::Partitioning;
use althing_store::{SledOptions, SledStore};
use bytes::Bytes;
use proptest::prelude::*;

const HASH: Partitioning = Partitioning::Hash {
    slots: 16,
    prefix_segments: None,
};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(1500)))]

    #[test]
    fn shards_of_ranges_are_one_keyspace_whatever_a_crash_leaves(steps in steps()) {
        world::run(steps, Partitioning::Range, Journal::default(), Journal::crash)?;
    }

    #[test]
    fn shards_of_slots_are_one_keyspace_whatever_a_crash_leaves(steps in steps()) {
        world::run(steps, HASH, Journal::default(), Journal::crash)?;
    }
}

/// Found by the property above: a crash loses the shard that is merged, and the one that is split off again afterwards.
#[test]
fn a_crash_between_a_join_and_the_next_split_loses_neither_shard() {
    for kept in 0..=u8::MAX {
        let steps = vec![
            Step::Split(0, Bytes::new(), 1),
            Step::Split(1, Bytes::new(), 2),
            Step::Bounce(2),
            Step::Merge(1),
            Step::Split(1, Bytes::new(), 2),
            Step::Bounce(1),
            Step::Crash(kept),
        ];
        world::run(steps, HASH, Journal::default(), Journal::crash).unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(25)))]

    #[test]
    fn shards_over_sled_are_one_keyspace(steps in steps(), hashed: bool) {
        let dir = tempfile::tempdir().unwrap();
        let store = SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 }).unwrap().0;
        // What sled keeps after a crash is for the tests of the engine.
        let partitioning = if hashed { HASH } else { Partitioning::Range };
        world::run(steps, partitioning, store, |store, _| store.clone())?;
    }
}
