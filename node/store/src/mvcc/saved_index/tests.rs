//! What needs a look inside. `tests/saved_index.rs` has the rest.

use super::*;
use crate::ops::{Command, Put};
use crate::{ApplyItem, MemStore, StepLength, Sweep};

const GROUP: GroupId = GroupId::FIRST_SHARD;

fn put(mvcc: &Mvcc<MemStore>, key: &'static str) {
    let put = Put {
        key: key.into(),
        value: Some(Bytes::new()),
        lease: Some(0),
        prev_kv: false,
    };
    let mut meta = mvcc.applied();
    meta.position.index = meta.position.index.next();
    mvcc.apply(&[ApplyItem::unstamped(Command::Put(put))], meta).unwrap();
}

#[test]
fn a_row_that_is_not_newer_than_the_saved_index_makes_it_void_whenever_it_comes() {
    for steps in 1..8 {
        let mvcc = Mvcc::open(MemStore::default(), GROUP).unwrap();
        put(&mvcc, "a");
        // The saved index then claims the next revision too.
        mvcc.write().record.history_from = 3;
        for _ in 0..steps {
            let _ = mvcc.compact_step_with(IndexSaving::Often, StepLength::Short).unwrap();
        }
        put(&mvcc, "b");
        loop {
            let opened = Mvcc::open(mvcc.engine().fork(), GROUP).unwrap();
            assert_eq!(opened.rows_size().keys, 2, "after {steps} steps");
            if mvcc.compact_step_with(IndexSaving::Often, StepLength::Short).unwrap() == Sweep::Done {
                break;
            }
        }
    }
}

#[test]
fn an_index_is_saved_when_a_scan_takes_long_and_again_when_enough_is_newer() {
    const MIB: u64 = 1 << 20;
    let header = Header {
        generation: 0,
        revision: 1,
        chunks: 1,
        sources: BTreeMap::new(),
    };
    for (rows, bytes, newer_cost, is_due) in [
        (100_000, 600 * MIB, None, false),
        (200_000, 1_200 * MIB, None, true),
        (400_000, 20 * MIB, None, true),
        (10_000, 200 * MIB, Some(100 * MIB), false),
        (10_000, 200 * MIB, Some(130 * MIB), true),
        (20_000_000, 20_000 * MIB, Some(2_000 * MIB), false),
        (20_000_000, 20_000 * MIB, Some(3_000 * MIB), true),
    ] {
        let mut index = Index::default();
        (index.sums.keys, index.sums.rows, index.sums.bytes) = (rows, rows, bytes);
        let saved = SavedIndex {
            stored: newer_cost.map(|_| (header.clone(), 0)),
            newer_cost: newer_cost.unwrap_or_default(),
            ..SavedIndex::default()
        };
        let pace = IndexSaving::WhenDue.pace().unwrap();
        assert_eq!(saved.is_due(&index, pace), is_due, "{rows} {bytes} {newer_cost:?}");
    }
}
