//! The storage format of a keyspace's only group, unchanged since the first version: its rows, its records and its
//! snapshots, byte by byte.

use crate::common::*;
use althing_raft::entry::{ConfigChange, ConfigStep};
use althing_raft::ids::MemberId;
use althing_store::ops::{Op, Put, Txn};
use althing_store::{ApplyItem, MemStore, Mvcc};

/// Whether a row only says that a state needs its log. Earlier versions neither write nor read it.
fn is_new(key: &[u8]) -> bool {
    kind(key) == Some(b'E')
}

fn dump(store: &MemStore) -> Vec<u8> {
    scan_prefix(store, &[])
        .into_iter()
        .filter(|(key, _)| !is_new(key))
        .flat_map(|(key, value)| [key, value])
        .flatten()
        .collect()
}

/// FNV-1a, so that the expected value is one line and not a page of hex.
fn digest(bytes: &[u8]) -> String {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix);
    format!("{} bytes, {hash:016x}", bytes.len())
}

#[test]
fn a_group_that_is_all_of_its_keyspace_is_written_as_it_always_was() {
    let store = MemStore::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    keys.apply(&[ApplyItem::Config(ConfigChange {
        request: 0,
        step: ConfigStep::AddLearner(MemberId(7)),
        context: bytes("seven"),
    })]);
    for number in 0..30 {
        keys.put(&format!("key-{}", number % 7), &format!("value {number}"));
    }
    keys.delete(between("key-2", "key-4"));
    let txn = Txn {
        success: vec![
            put_op("a", "1"),
            delete_op(single("key-5")),
            Op::Put(Put {
                value: None,
                ..put("key-6", "")
            }),
        ],
        ..Txn::default()
    };
    keys.txn(txn);
    keys.compact(20).unwrap();
    expect_test::expect!["2396 bytes, 6842f1f277bd1f71"].assert_eq(&digest(&dump(&store)));
    keys.sweep();
    expect_test::expect!["1578 bytes, 6ab7d02b7a41f3c0"].assert_eq(&digest(&dump(&store)));

    let chunks: Vec<_> = keys.mvcc.export().unwrap().map(Result::unwrap).collect();
    expect_test::expect!["1370 bytes, d5bce5307f102b4d"].assert_eq(&digest(&chunks.concat()));
    let copy = MemStore::default();
    let mvcc = Mvcc::open(copy.clone(), G).unwrap();
    let mut import = mvcc.import();
    chunks.iter().for_each(|chunk| import.chunk(chunk).unwrap());
    mvcc.install(import).unwrap();
    expect_test::expect!["1591 bytes, 4ec025debec0067e"].assert_eq(&digest(&dump(&copy)));
}

/// Row version 2, with the mark that lists it.
#[test]
fn a_row_whose_value_is_lost_opens_and_goes_with_a_snapshot() {
    use althing_store::ops::{OpError, Revision};
    use althing_store::{Batch, StateStore};

    let store = MemStore::default();
    let open = |store: &MemStore| Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    open(&store).put("k", "v");
    let (slot, id) = (b"\0\0\0\0\0\0\0\x01D\0\0\0\0", b"R\0\0\0\0\0\0\0\x02\0\0\0\0");
    let numbers = [2_i64, 1, 0].map(i64::to_le_bytes).concat();
    let mut batch = Batch::default();
    batch.put(
        [&slot[..], id].concat(),
        [&b"\x02\x01\x01\0\0\0k"[..], &numbers].concat(),
    );
    batch.put([&slot[..], b"X", id].concat(), "k");
    store.apply(batch).unwrap();

    let (source, copy) = (open(&store), keys());
    let mut import = copy.mvcc.import();
    source
        .mvcc
        .export()
        .unwrap()
        .for_each(|chunk| import.chunk(&chunk.unwrap()).unwrap());
    copy.mvcc.install(import).unwrap();
    for keys in [source, copy] {
        assert!(matches!(
            keys.get_at("k", 2),
            Err(OpError::ValueLost {
                revision: Revision(2),
                ..
            })
        ));
        assert_eq!(keys.mvcc.lost_values().unwrap(), [(bytes("k"), Revision(2))]);
        keys.put("k", "anew");
        assert_eq!(keys.get("k").unwrap().version, 2);
    }
}
