//! A group as one shard of several: the keys that it owns, the source of its revisions, and its seal.

use crate::common::*;
use althing_raft::ids::{Index, LogPosition, Term};
use althing_store::ops::{
    Command, CompareOp, CompareTarget, Delete, KeyRange, Op, OpError, OpResult, Put, Range, Revision, RevisionSource,
    ShardCommand, ShardRange, ShardResult, Span, Txn,
};
use althing_store::{ApplyItem, MemStore, Mvcc, StateStore, codec};
use bytes::Bytes;

fn shard_range(start: &str, end: Option<&str>, epoch: u64) -> ShardRange {
    ShardRange {
        span: Span {
            start: bytes(start),
            end: end.map(bytes),
        },
        epoch,
        ..ShardRange::default()
    }
}

fn shard<S: StateStore>(keys: &Keys<S>, command: ShardCommand) -> Result<ShardResult, OpError> {
    let result = keys.run(Command::Shard(command)).1?;
    let OpResult::Shard(result) = result else {
        panic!("{result:?}")
    };
    Ok(result)
}

fn settle<S: StateStore>(keys: &Keys<S>, shard_range: ShardRange, source: RevisionSource) -> i64 {
    match shard(keys, ShardCommand::Assign { shard_range, source }) {
        Ok(ShardResult::Assigned { current }) => current.0,
        other => panic!("{other:?}"),
    }
}

fn stamped<S: StateStore>(keys: &Keys<S>, command: Command, stamp: i64) -> (i64, Result<OpResult, OpError>) {
    let stamp = Some(Revision(stamp));
    keys.apply(&[ApplyItem::Command { command, stamp }]).remove(0).unwrap()
}

#[test]
fn what_is_not_wholly_owned_is_refused_at_apply_and_at_read() {
    let keys = keys();
    settle(&keys, shard_range("b", Some("m"), 1), RevisionSource::Dense);
    let wrong = Err(OpError::WrongShard);
    let run = |command: Command| keys.run(command).1;
    assert_eq!(run(Command::Put(put("a", ""))), wrong);
    assert_eq!(run(Command::Put(put("m", ""))), wrong);
    let delete = |keys: KeyRange| Command::Delete(Delete { keys, prev_kv: false });
    assert_eq!(run(delete(between("c", "n"))), wrong);
    assert!(run(delete(between("b", "m"))).is_ok());
    // Also in the branch that does not run, at any depth, and in a comparison.
    let inner = Txn {
        success: vec![put_op("x", "")],
        ..Txn::default()
    };
    let nested = Txn {
        success: vec![put_op("c", "")],
        failure: vec![Op::Txn(inner)],
        ..Txn::default()
    };
    assert_eq!(run(Command::Txn(nested)), wrong);
    let compares = Txn {
        compares: vec![compare(single("z"), CompareOp::Equal, CompareTarget::Version(0))],
        success: vec![put_op("c", "")],
        ..Txn::default()
    };
    assert_eq!(run(Command::Txn(compares)), wrong);
    assert!(run(Command::Put(put("b", "1"))).is_ok());
    assert_eq!(keys.revision(), 2, "refused commands changed nothing");

    let read = |asked: KeyRange| keys.range(&Range::of(asked)).map(|found| found.count);
    assert_eq!(read(single("b")), Ok(1));
    assert_eq!(read(between("b", "m")), Ok(1));
    assert_eq!(read(single("a")), Err(OpError::WrongShard));
    assert_eq!(read(all()), Err(OpError::WrongShard));
    let part = |end: &str| KeyRange::Part {
        start: Bytes::new(),
        end: None,
        span: shard_range("b", Some(end), 0).span,
    };
    assert_eq!(read(part("m")), Ok(1), "its own part of all keys");
    assert_eq!(
        read(part("n")),
        Err(OpError::WrongShard),
        "the reader's shard map says that it owns more"
    );
    let txn = |asked: KeyRange| Txn {
        success: vec![range_op(asked)],
        ..Txn::default()
    };
    assert!(keys.mvcc.read_txn(&txn(between("c", "d"))).unwrap().is_ok());
    assert_eq!(keys.mvcc.read_txn(&txn(all())).unwrap(), Err(OpError::WrongShard));
}

#[test]
fn only_a_newer_epoch_settles_and_no_key_may_fall_outside() {
    let store = MemStore::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    keys.put("k", "1");
    let command = |shard_range: ShardRange| ShardCommand::Assign {
        shard_range,
        source: RevisionSource::Sequenced,
    };
    assert_eq!(shard(&keys, command(shard_range("l", None, 5))), Err(OpError::Stale));
    let current = Revision(2);
    assert_eq!(
        shard(&keys, command(shard_range("a", Some("m"), 5))),
        Ok(ShardResult::Assigned { current })
    );
    assert_eq!(
        shard(&keys, command(shard_range("a", None, 5))),
        Ok(ShardResult::Assigned { current })
    );
    for keys in [
        &keys,
        &Keys {
            mvcc: Mvcc::open(store, G).unwrap(),
        },
    ] {
        assert_eq!(keys.mvcc.shard_range(), shard_range("a", Some("m"), 5));
        assert_eq!(keys.mvcc.source(), RevisionSource::Sequenced);
    }
}

#[test]
fn a_sequenced_shard_takes_the_revision_that_a_command_brings() {
    let keys = keys();
    assert_eq!(
        stamped(&keys, Command::Put(put("a", "")), 9).1,
        Err(OpError::Unstamped),
        "a dense shard takes none"
    );
    settle(&keys, shard_range("", None, 1), RevisionSource::Sequenced);
    assert_eq!(keys.run(Command::Put(put("a", "1"))).1, Err(OpError::Unstamped));
    assert_eq!(stamped(&keys, Command::Put(put("a", "1")), 10).0, 10);
    assert_eq!(
        stamped(&keys, Command::Put(put("a", "2")), 10).1,
        Err(OpError::Unstamped)
    );
    assert_eq!(
        stamped(&keys, Command::Put(put("a", "2")), 7).1,
        Err(OpError::Unstamped)
    );
    assert_eq!(show(&[keys.get("a").unwrap()]), ["a=1@10/10/1"]);

    // A command that changes nothing leaves its revision unused; everything before it counts as applied.
    let nothing = Command::Delete(Delete {
        keys: single("x"),
        prev_kv: false,
    });
    assert_eq!(stamped(&keys, nothing, 20).0, 19);
    let txn = Txn {
        success: vec![
            Op::Range(Range {
                revision: Some(Revision(24)),
                ..Range::of(all())
            }),
            put_op("b", "1"),
        ],
        ..Txn::default()
    };
    let (revision, result) = stamped(&keys, Command::Txn(txn.clone()), 25);
    let Ok(OpResult::Txn { results, .. }) = result else {
        panic!("{result:?}")
    };
    assert_eq!((revision, results[0].0, results[1].0), (25, Revision(24), Revision(25)));
    assert_eq!(
        stamped(
            &keys,
            Command::Put(Put {
                lease: Some(7),
                ..put("a", "")
            }),
            26
        )
        .1,
        Err(OpError::LeaseNotFound)
    );

    // The member that reads at a revision has asked the sequencer whether it exists.
    assert_eq!(keys.get_at("a", 1000).unwrap().unwrap().value, bytes("1"));
}

#[test]
fn a_sequenced_shard_compacts_up_to_the_revision_before_the_compactions_own_and_never_beyond() {
    let keys = keys();
    settle(&keys, shard_range("", None, 1), RevisionSource::Sequenced);
    let compact = |revision, stamp| stamped(&keys, Command::Compact(Revision(revision)), stamp);
    stamped(&keys, Command::Put(put("a", "1")), 10).1.unwrap();
    stamped(&keys, Command::Put(put("a", "2")), 20).1.unwrap();

    let unstamped = keys.run(Command::Compact(Revision(5))).1;
    assert_eq!(unstamped, Err(OpError::Unstamped));
    assert_eq!(compact(1_000_000_000_000, 30).1, Err(OpError::FutureRevision));
    assert_eq!(
        compact(31, 31).1,
        Err(OpError::FutureRevision),
        "the compaction's own revision has no change"
    );
    assert_eq!(keys.mvcc.compacted_revision(), None);
    // Revisions of other shards count: this one has no change at 499.
    assert_eq!(compact(499, 500), (499, Ok(OpResult::Compact)));
    assert_eq!(compact(499, 501).1, Err(OpError::Compacted));
    assert_eq!(keys.get_at("a", 498), Err(OpError::Compacted));
    assert_eq!(stamped(&keys, Command::Put(put("a", "3")), 502).0, 502);
    keys.sweep();
    assert_eq!(show(&[keys.get_at("a", 499).unwrap().unwrap()]), ["a=2@10/20/2"]);
    assert_eq!(keys.mvcc.size().unwrap().revisions, 2);
}

#[test]
fn a_sealed_shard_refuses_every_client_until_its_operation_unseals_it() {
    let store = MemStore::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    keys.put("a", "1");
    let at = LogPosition {
        term: Term(1),
        index: Index(2),
    };
    let seal = |operation| shard(&keys, ShardCommand::Seal { operation });
    assert_eq!(seal(7), Ok(ShardResult::Sealed { at }));
    assert!(matches!(seal(7), Ok(ShardResult::Sealed { at }) if at.index == Index(3)));
    assert_eq!(seal(8), Err(OpError::Sealed));
    let reopened = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    for keys in [&keys, &reopened] {
        assert_eq!(keys.mvcc.sealed(), Some(7));
        assert_eq!(keys.range(&Range::of(single("a"))), Err(OpError::Sealed));
        assert_eq!(keys.run(Command::Put(put("a", "2"))).1, Err(OpError::Sealed));
        assert_eq!(keys.compact(1), Err(OpError::Sealed));
        let unseal = |operation| shard(keys, ShardCommand::Unseal { operation });
        assert_eq!(unseal(8), Err(OpError::Stale));
        assert_eq!(
            (unseal(7), unseal(7)),
            (Ok(ShardResult::Unsealed), Ok(ShardResult::Unsealed))
        );
        assert_eq!(keys.put("a", "2"), 3);
    }
}

#[test]
fn tags_tell_what_takes_a_stamp_and_what_ends_a_batch() {
    let encoded = |command: &Command| {
        let mut out = Vec::new();
        codec::encode_command(command, &mut out);
        Bytes::from(out)
    };
    let delete = Delete {
        keys: all(),
        prev_kv: false,
    };
    for command in [
        Command::Put(put("a", "")),
        Command::Delete(delete),
        Command::Txn(Txn::default()),
        Command::Compact(Revision(3)),
    ] {
        assert!(codec::needs_stamp(&encoded(&command)) && !codec::ends_batch(&encoded(&command)));
        assert_eq!(codec::is_put(&encoded(&command)), matches!(command, Command::Put(_)));
    }
    let seal = Command::Shard(ShardCommand::Seal { operation: 1 });
    let unseal = Command::Shard(ShardCommand::Unseal { operation: 1 });
    for (command, ends) in [(seal, true), (unseal, false)] {
        assert!(!codec::needs_stamp(&encoded(&command)));
        assert_eq!(codec::ends_batch(&encoded(&command)), ends);
        assert_eq!(ApplyItem::unstamped(command).ends_batch(), ends);
    }
    assert!(!codec::needs_stamp(&Bytes::new()) && !codec::ends_batch(&Bytes::from_static(b"\x01")));
}

#[test]
fn a_broken_rule_that_seeds_rarely_show_is_noticed() {
    use althing_raft::mutant::Mutant;
    let test = a_sequenced_shard_compacts_up_to_the_revision_before_the_compactions_own_and_never_beyond;
    assert!(Mutant::FutureCompacted.fails(test));
    assert!(Mutant::SealedTakesCommands.fails(a_sealed_shard_refuses_every_client_until_its_operation_unseals_it));
}
