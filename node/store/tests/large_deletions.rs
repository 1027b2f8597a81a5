//! A deletion that is applied in steps equals one that is applied at once, for readers meanwhile and after a crash too.

use crate::common::*;
use althing_raft::ids::MemberId;
use althing_store::ops::{
    Command, Decision, Delete, LeaseId, LeaseOp, Op, OpError, Put, Range, Revision, RevisionSource, ShardCommand,
    ShardRange, Txn, TxnId,
};
use althing_store::{
    ApplyItem, Batch, ChangeQuery, ChangesEnd, KeySpan, Locks, MemStore, Mvcc, Order, Page, PageLimit, StateStore,
    StoreError,
};
use bytes::Bytes;
use std::sync::{Arc, Mutex};

/// With keys so long, these take four steps.
const KEYS: usize = 200;
const KEY_BYTES: usize = 12_000;
const LEASE: LeaseId = LeaseId(7);

type BatchHook = Box<dyn Fn() + Send>;

/// Calls a hook before each batch.
#[derive(Clone, Default)]
struct HookedStore(MemStore, Arc<Mutex<Option<BatchHook>>>);

impl StateStore for HookedStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.get(key)
    }

    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError> {
        self.0.scan(span, order, limit)
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.1.lock().unwrap().iter().for_each(|hook| hook());
        self.0.apply(batch)
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        self.0.checkpoint()
    }

    fn size_on_disk(&self) -> Result<u64, StoreError> {
        self.0.size_on_disk()
    }
}

fn txn(success: Vec<Op>) -> Txn {
    Txn {
        success,
        ..Txn::default()
    }
}

fn open(rows: Page) -> Keys<HookedStore> {
    let (store, mut batch) = (HookedStore::default(), Batch::default());
    rows.into_iter().for_each(|(key, value)| batch.put(key, value));
    store.apply(batch).unwrap();
    Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    }
}

fn rows(keys: &Keys<HookedStore>) -> Page {
    scan_prefix(keys.mvcc.engine(), b"")
}

/// Revision 2 has all keys.
fn filled() -> Keys<HookedStore> {
    let keys = open(Vec::new());
    keys.txn(txn(vec![Op::Lease(LeaseOp::Grant { lease: LEASE, ttl: 9 })]));
    let leased = |number| {
        Op::Put(Put {
            lease: Some(LEASE.0),
            ..put(&format!("k{number:03}{}", "-".repeat(KEY_BYTES)), "v")
        })
    };
    keys.txn(txn((0..KEYS).map(leased).collect()));
    keys
}

fn revocation() -> Txn {
    txn(vec![Op::Lease(LeaseOp::Revoke {
        lease: LEASE,
        spans: Vec::new(),
        lessor: None,
        keys: Vec::new(),
    })])
}

fn query(after: i64, prev_kv: bool) -> ChangeQuery {
    ChangeQuery {
        keys: None,
        after: Revision(after),
        resolved: Revision(0),
        prev_kv,
        retained: false,
        events_max: 1_000,
        bytes_max: 1 << 30,
    }
}

fn check(keys: Keys<HookedStore>, command: Command) {
    let (keys, item) = (Arc::new(keys), ApplyItem::unstamped(command));
    let at_once = open(rows(&keys));
    let expected = at_once.apply(&[ApplyItem::Noop, item.clone()]).remove(1);
    keys.apply(&[ApplyItem::Noop]);
    let (before, applied) = (rows(&keys), keys.mvcc.applied());

    let (crashes, reader) = (Arc::new(Mutex::new(Vec::new())), Arc::clone(&keys));
    let images = Arc::clone(&crashes);
    *keys.mvcc.engine().1.lock().unwrap() = Some(Box::new(move || {
        images.lock().unwrap().push(rows(&reader));
        if reader.mvcc.applied() == applied {
            match reader
                .mvcc
                .range_with(&Range::of(between("k", "l")), Locks::Ignore)
                .unwrap()
            {
                Ok((_, found)) => assert_eq!(found.kvs.len(), KEYS),
                Err(error) => assert!(matches!(error, OpError::Locked { .. }), "{error}"),
            }
            assert!(
                reader
                    .mvcc
                    .changes(&query(2, false))
                    .unwrap()
                    .unwrap()
                    .events
                    .is_empty()
            );
            assert!(reader.mvcc.settled_lease_keys(LEASE).is_none());
        }
    }));
    assert!(keys.apply(&[item]).remove(0) == expected, "the results differ");
    keys.mvcc.engine().1.lock().unwrap().take();
    assert!(rows(&keys) == rows(&at_once), "the rows differ");
    assert_eq!(keys.mvcc.rows_size(), at_once.mvcc.rows_size());

    let crashes = std::mem::take(&mut *crashes.lock().unwrap());
    assert!(crashes.len() >= 5, "only {} batches", crashes.len());
    for image in crashes {
        assert!(rows(&open(image)) == before, "a part of the deletion is left");
    }
}

#[test]
fn a_range_is_deleted_in_steps() {
    check(
        filled(),
        Command::Delete(Delete {
            keys: all(),
            prev_kv: true,
        }),
    );
}

#[test]
fn a_lease_is_revoked_in_steps() {
    check(filled(), Command::Txn(revocation()));
}

#[test]
fn later_operations_of_a_transaction_see_the_steps_before() {
    let inner = Op::Txn(txn(vec![delete_op(between("k", "k150")), range_op(all())]));
    let ops = vec![
        range_op(single("a")),
        put_op("a", "1"),
        inner,
        delete_op(between("k100", "l")),
        put_op("z", "2"),
    ];
    check(filled(), Command::Txn(txn(ops)));
}

#[test]
fn a_cross_shard_revocation_is_finished_in_steps_also_at_a_late_revision() {
    for revision in [5, 15] {
        let keys = filled();
        let (shard_range, source) = (
            ShardRange {
                epoch: 1,
                ..ShardRange::default()
            },
            RevisionSource::Sequenced,
        );
        let txn = TxnId {
            member: MemberId(1),
            nonce: 1,
            number: 1,
        };
        for command in [
            ShardCommand::Assign { shard_range, source },
            ShardCommand::Prepare {
                txn,
                coordinator: G,
                part: revocation(),
            },
        ] {
            keys.run(Command::Shard(command)).1.unwrap();
        }
        keys.apply(&[ApplyItem::Command {
            command: Command::Put(put("a", "1")),
            stamp: Some(Revision(10)),
        }]);
        let decision = Decision::Commit {
            revision: Revision(revision),
            path: vec![true],
        };
        check(keys, Command::Shard(ShardCommand::Finish { txn, decision }));
    }
}

#[test]
fn a_reader_of_changes_gets_a_large_revision_whole_or_hears_that_it_is_too_large() {
    let keys = filled();
    let large = Revision(keys.delete(all()).0);
    for (range, prev_kv) in [(None, false), (None, true), (Some(all()), false), (Some(all()), true)] {
        let query = ChangeQuery {
            keys: range,
            ..query(2, prev_kv)
        };
        let bytes = usize::try_from(keys.mvcc.revision_bytes(&query, large)).unwrap();
        let events = |max| {
            keys.mvcc
                .changes_within(&query, max)
                .unwrap()
                .map(|changes| changes.events.len())
        };
        assert_eq!(events(bytes), Ok(KEYS));
        assert_eq!(events(bytes / 4 * 3), Err(ChangesEnd::TooLarge(large)));
    }
}
