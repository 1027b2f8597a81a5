//! Leases in the state machine: on one shard, over several shards, and against a model.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

mod keyspace;

use althing_store::ops::{
    Command, Decision, Delete, KeyRange, LeaseId, LeaseOp, LessorId, Op, OpError, Put, Range, Span, Txn,
};
use althing_store::{ApplyItem, Claim, MemStore, Need, SledOptions, SledStore, StateStore};
use bytes::Bytes;
use keyspace::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn a_revoked_lease_takes_its_keys_with_it_in_one_revision_and_in_key_order() {
    let store = MemStore::default();
    let home = dense(store.clone());
    assert_eq!(lease(&home, grant(7)), Ok((1, 0)), "a grant makes no revision");
    assert_eq!(lease(&home, grant(8)), Ok((1, 0)));
    let run = |command| run(&home, command, None).1;
    for key in ["c", "a", "moved", "let go", "gone", "b"] {
        run(Command::Put(put(key, 7))).unwrap();
    }
    run(Command::Put(put("moved", 8))).unwrap();
    run(Command::Put(put("let go", 0))).unwrap();
    let keys = KeyRange::Single(bytes("gone"));
    run(Command::Delete(Delete { keys, prev_kv: false })).unwrap();
    // It keeps its value and its lease.
    let kept = Put {
        value: None,
        lease: None,
        ..put("c", 0)
    };
    run(Command::Put(kept)).unwrap();
    assert_eq!(home.lease_keys(LeaseId(7)), ["a", "b", "c"].map(bytes));
    assert_eq!(home.lease_keys(LeaseId(8)), [bytes("moved")]);

    let before = home.current_revision().0;
    assert_eq!(lease(&home, revoke(7, vec![])), Ok((before + 1, 3)));
    home.write_out().unwrap();
    assert_eq!(removed_at(&store, before + 1), ["a", "b", "c"]);
    assert_eq!(home.size().unwrap().keys, 2);
    assert_eq!(home.lease(LeaseId(7)), None);
    assert!(home.lease_keys(LeaseId(7)).is_empty());
    assert_eq!(run(Command::Put(put("a", 7))), Err(OpError::LeaseNotFound));
    lease(&home, grant(9)).unwrap();
    let revoked = lease(&home, revoke(9, vec![]));
    assert_eq!(revoked, Ok((before + 1, 0)), "without keys there is no new revision");
}

#[test]
fn ids_are_unique_and_unknown_ones_are_refused() {
    let home = dense(MemStore::default());
    lease(&home, grant(7)).unwrap();
    assert_eq!(lease(&home, grant(7)), Err(OpError::LeaseExists));
    assert_eq!(lease(&home, revoke(8, vec![])), Err(OpError::LeaseNotFound));
    let everything = attach(8, Span::default());
    assert_eq!(lease(&home, everything), Err(OpError::LeaseNotFound));
    assert_eq!(
        run(&home, Command::Put(put("a", 8)), None).1,
        Err(OpError::LeaseNotFound)
    );
    lease(&home, revoke(7, vec![])).unwrap();
    assert_eq!(lease(&home, revoke(7, vec![])), Err(OpError::LeaseNotFound));
    assert!(lease(&home, grant(7)).is_ok());
}

#[test]
fn an_expired_lease_stays_if_another_lessor_has_taken_over() {
    let store = MemStore::default();
    let home = dense(store.clone());
    lease(&home, grant(7)).unwrap();
    assert_eq!(home.lessor(), LessorId(0));
    lease(&home, take_over(5)).unwrap();
    assert_eq!(lease(&home, take_over(4)), Err(OpError::Stale));
    assert!(lease(&home, take_over(5)).is_ok(), "it may ask again");
    assert_eq!(lease(&home, expire(7, 4)), Err(OpError::Stale));
    home.write_out().unwrap();
    let home = dense(store);
    assert_eq!(home.lessor(), LessorId(5));
    assert!(lease(&home, expire(7, 5)).is_ok());
    assert!(home.leases().is_empty());
}

#[test]
fn commands_of_a_batch_see_each_others_leases_and_a_refused_one_changes_none() {
    let home = dense(MemStore::default());
    // The deletion runs, and then the put finds nothing to keep.
    let fails = Txn {
        success: vec![
            Op::Put(put("b", 7)),
            Op::Delete(Delete {
                keys: KeyRange::Single(bytes("a")),
                prev_kv: false,
            }),
            Op::Put(Put {
                value: None,
                ..put("a", 0)
            }),
        ],
        ..Txn::default()
    };
    let commands = [
        Command::Txn(alone(grant(7))),
        Command::Put(put("a", 7)),
        Command::Txn(fails),
        Command::Put(put("c", 7)),
        Command::Txn(alone(revoke(7, vec![]))),
        Command::Put(put("d", 7)),
        Command::Txn(alone(grant(7))),
    ];
    let answers = apply(&home, &commands.map(ApplyItem::unstamped), None);
    assert_eq!(answers[2], (2, Err(OpError::KeyNotFound)));
    let (revision, revoked) = answers[4].clone();
    assert_eq!((revision, deleted(&revoked.unwrap())), (4, 2));
    assert_eq!(answers[5], (4, Err(OpError::LeaseNotFound)));
    assert_eq!((home.lease_count(), home.size().unwrap().keys), (1, 0));
}

#[test]
fn leases_are_listed_by_id_and_from_a_position_on_by_their_time_to_live() {
    let home = dense(MemStore::default());
    for (id, ttl) in [(3, 10), (1, 30), (4, 10), (2, 20)] {
        let lease_id = LeaseId(id);
        lease(&home, LeaseOp::Grant { lease: lease_id, ttl }).unwrap();
    }
    let by_id = [(1, 30), (2, 20), (3, 10), (4, 10)];
    assert_eq!(home.leases(), by_id.map(|(id, ttl)| (LeaseId(id), ttl)));
    let first = home.leases_by_ttl(None, 2);
    assert_eq!(first, [(10, LeaseId(3)), (10, LeaseId(4))]);
    let rest = home.leases_by_ttl(Some(first[1]), 9);
    assert_eq!(rest, [(20, LeaseId(2)), (30, LeaseId(1))]);
    assert_eq!(home.lease_count(), 4);
}

#[test]
fn a_lease_that_is_about_to_go_is_locked_with_its_keys() {
    let mut keyspace = Keyspace::new(MemStore::default());
    keyspace.lease(0, grant(7)).unwrap();
    keyspace.put("a", 7).unwrap();
    assert_eq!(keyspace.prepare(0, id(1), alone(revoke(7, vec![]))), Ok(None));
    let again = keyspace.prepare(0, id(1), alone(revoke(7, vec![])));
    assert_eq!(again, Ok(None), "a repeated prepare gets the same answer");

    assert_eq!(keyspace.try_put("a", 0), Err(locked(1)));
    assert_eq!(keyspace.try_put("b", 7), Err(locked(1)));
    for op in [grant(7), attach(7, span("m", None)), revoke(7, vec![])] {
        assert_eq!(keyspace.lease(0, op), Err(locked(1)));
    }
    let way = |lease| {
        let keys = Claim::of(&Command::Put(put("b", lease)));
        let need = Need {
            keys,
            ..Need::default()
        };
        keyspace.shards[0].in_the_way(&need)
    };
    assert_eq!((way(7), way(0)), (Some((id(1), HOME)), None));
    // All else is free.
    assert!(keyspace.try_put("b", 0).is_ok());
    assert!(keyspace.lease(0, grant(8)).is_ok() && keyspace.lease(0, take_over(3)).is_ok());

    keyspace.reopen();
    let revision = keyspace.new_number();
    assert_eq!(keyspace.finish(0, id(1), commit(revision)), 1);
    assert_eq!(keyspace.try_put("b", 7), Err(OpError::LeaseNotFound));
    assert_eq!(keyspace.shards[0].size().unwrap().keys, 1);
}

#[test]
fn a_lease_that_a_prepared_transaction_needs_stays_until_that_is_finished() {
    let mut keyspace = Keyspace::new(MemStore::default());
    keyspace.lease(0, grant(7)).unwrap();
    keyspace.split("m");
    let puts = Txn {
        success: vec![Op::Put(put("b", 7))],
        ..Txn::default()
    };
    for (number, part) in [(1, alone(attach(7, span("m", None)))), (2, puts)] {
        assert_eq!(keyspace.prepare(0, id(number), part), Ok(None));
        assert_eq!(keyspace.lease(0, revoke(7, vec![])), Err(locked(number)));
        assert!(keyspace.try_put("a", 7).is_ok(), "both need it");
        keyspace.finish(0, id(number), Decision::Abort);
    }
    assert_eq!(keyspace.lease(0, revoke(7, vec![])), Ok(1));
}

/// The new lessor gives every lease its whole time again, also one that is about to go.
#[test]
fn no_lessor_takes_over_while_an_expired_lease_is_about_to_go() {
    let mut keyspace = Keyspace::new(MemStore::default());
    keyspace.lease(0, grant(7)).unwrap();
    keyspace.lease(0, take_over(3)).unwrap();
    assert_eq!(
        keyspace.prepare(0, id(1), alone(expire(7, 2))),
        Ok(Some(OpError::Stale))
    );
    keyspace.finish(0, id(1), Decision::Abort);
    assert_eq!(keyspace.prepare(0, id(2), alone(expire(7, 3))), Ok(None));
    assert_eq!(keyspace.lease(0, take_over(4)), Err(locked(2)));
    keyspace.finish(0, id(2), Decision::Abort);
    assert!(keyspace.lease(0, take_over(4)).is_ok());
}

#[test]
fn a_split_takes_the_leases_of_its_keys_along_and_a_merge_brings_them_home() {
    let mut keyspace = Keyspace::new(MemStore::default());
    for id in [7, 8, 9] {
        keyspace.lease(0, grant(id)).unwrap();
    }
    for (key, of) in [("a", 7), ("n", 7), ("b", 8)] {
        keyspace.put(key, of).unwrap();
    }
    keyspace.split("m");
    let right = span("m", None);
    assert_eq!((keyspace.spans(7), keyspace.spans(8)), (vec![right.clone()], vec![]));
    assert!(keyspace.try_put("z", 7).is_ok());
    assert_eq!(
        keyspace.try_put("z", 8),
        Err(OpError::LeaseNotFound),
        "lease 8 is not attached to the right shard"
    );
    assert!(keyspace.put("y", 8).is_ok());
    assert_eq!(keyspace.spans(8), [right]);
    // The home knows each lease; other shards only pass on what they have.
    keyspace.split("t");
    assert!(keyspace.try_put("p", 7).is_ok() && keyspace.try_put("x", 7).is_ok());
    assert_eq!(keyspace.shards[1].lease(LeaseId(7)), None);
    assert_eq!(keyspace.lease(1, grant(10)), Err(OpError::WrongShard));
    assert_eq!(keyspace.keys_of(7), ["a", "n", "p", "x", "z"].map(bytes));

    keyspace.merge(0);
    assert_eq!(keyspace.spans(7), [span("t", None)], "its own keys need no span");
    let (revision, count) = keyspace.revoke(7).unwrap();
    assert_eq!(count, 5);
    for shard in &keyspace.shards {
        assert_eq!(
            shard.current_revision().0,
            revision,
            "all shards delete at one revision"
        );
    }
    keyspace.merge(0);
    assert_eq!((keyspace.spans(8), keyspace.spans(9)), (vec![], vec![]));
    assert_eq!(keyspace.keys_of(8), ["b", "y"].map(bytes));
    assert_eq!(keyspace.lease(0, revoke(8, vec![])), Ok(2));
}

/// Otherwise a split could give keys with the lease to a shard that the home does not know of.
#[test]
fn a_lease_is_attached_to_keys_and_not_to_a_shard() {
    let mut keyspace = Keyspace::new(MemStore::default());
    keyspace.lease(0, grant(7)).unwrap();
    keyspace.split("m");
    keyspace.split("t");
    keyspace.put("n", 7).unwrap();
    keyspace.merge(1);
    assert_eq!(keyspace.try_put("z", 7), Err(OpError::LeaseNotFound));
    assert!(keyspace.try_put("o", 7).is_ok());
    keyspace.put("z", 7).unwrap();
    assert_eq!(keyspace.spans(7), [span("m", None)]);
    keyspace.split("x");
    assert_eq!(keyspace.revoke(7).map(|(_, count)| count), Ok(3));
}

#[test]
fn a_revocation_that_was_planned_for_other_shards_is_refused() {
    let mut keyspace = Keyspace::new(MemStore::default());
    keyspace.lease(0, grant(7)).unwrap();
    keyspace.split("m");
    keyspace.put("n", 7).unwrap();
    let old = vec![span("m", None)];
    assert_eq!(keyspace.lease(0, revoke(7, vec![])), Err(OpError::Stale));
    keyspace.split("t");
    let part = alone(revoke(7, old));
    assert_eq!(keyspace.prepare(1, id(1), part), Err(OpError::WrongShard));
    assert_eq!(keyspace.revoke(7).map(|(_, count)| count), Ok(1));
}

/// Records that a slot began with are stored apart from later ones.
fn changes_after_a_split_are_found_again<S: StateStore>(store: S) {
    let mut keyspace = Keyspace::new(store);
    for id in 1..=300 {
        keyspace.lease(0, grant(id)).unwrap();
    }
    keyspace.split("m");
    keyspace.put("n", 1).unwrap();
    keyspace.revoke(2).unwrap();
    keyspace.revoke(3).unwrap();
    keyspace.lease(0, grant(3)).unwrap();
    keyspace.lease(0, grant(-5)).unwrap();
    for _ in 0..2 {
        keyspace.reopen();
        assert_eq!(keyspace.spans(1), [span("m", None)]);
        assert_eq!(keyspace.shards[0].lease(LeaseId(2)), None);
        assert_eq!(keyspace.shards[0].lease_count(), 300);
        assert_eq!(keyspace.shards[0].leases()[..2], [(LeaseId(-5), 60), (LeaseId(1), 60)]);
        assert_eq!(keyspace.keys_of(1), [bytes("n")]);
        assert!(keyspace.try_put("o", 1).is_ok());
        assert_eq!(keyspace.revoke(1).map(|(_, count)| count), Ok(2));
        keyspace.lease(0, grant(1)).unwrap();
        keyspace.put("n", 1).unwrap();
        keyspace.bounce(0);
    }
}

#[test]
fn in_memory_leases_that_changed_after_a_split_are_found_again() {
    changes_after_a_split_are_found_again(MemStore::default());
}

#[test]
fn over_sled_leases_that_changed_after_a_split_are_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 }).unwrap();
    changes_after_a_split_are_found_again(store);
}

#[test]
fn a_snapshot_that_breaks_between_leases_goes_on_there() {
    // More than one chunk has room for.
    const COUNT: i64 = 20_000;
    let home = dense(MemStore::default());
    let grants: Vec<_> = (1..=COUNT)
        .map(|id| ApplyItem::unstamped(Command::Txn(alone(grant(id)))))
        .collect();
    grants.chunks(1_000).for_each(|some| drop(apply(&home, some, None)));
    run(&home, Command::Put(put("a", COUNT)), None).1.unwrap();
    for taken in 0..=4 {
        let copy = dense(MemStore::default());
        let (mut export, mut import) = (home.export().unwrap(), copy.import());
        for _ in 0..taken {
            import.chunk(&export.next_chunk().unwrap().unwrap()).unwrap();
        }
        // This one is sent, and lost on the way.
        export.next_chunk().unwrap();
        export.resume(import.progress());
        export.by_ref().for_each(|chunk| import.chunk(&chunk.unwrap()).unwrap());
        copy.install(import).unwrap();
        assert_eq!(copy.leases(), home.leases(), "broken after {taken} chunks");
        assert_eq!(copy.lease_keys(LeaseId(COUNT)), [bytes("a")]);
    }
}

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const LEASES: i64 = 3;

#[derive(Clone, Debug)]
enum Step {
    Grant(i64),
    /// Lease 0 is none.
    Put(&'static str, i64),
    /// A put that keeps value and lease.
    Keep(&'static str),
    Delete(&'static str),
    Revoke(i64),
    Split(&'static str),
    Merge(usize),
    Bounce(usize),
    Reopen,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = || proptest::sample::select(&KEYS[..]);
    let step = prop_oneof![
        3 => (1..=LEASES).prop_map(Step::Grant),
        9 => (key(), 0..=LEASES).prop_map(|(key, lease)| Step::Put(key, lease)),
        1 => key().prop_map(Step::Keep),
        1 => key().prop_map(Step::Delete),
        2 => (1..=LEASES).prop_map(Step::Revoke),
        3 => key().prop_map(Step::Split),
        2 => any::<usize>().prop_map(Step::Merge),
        1 => any::<usize>().prop_map(Step::Bounce),
        1 => Just(Step::Reopen),
    ];
    proptest::collection::vec(step, 1..40)
}

/// Runs the steps in a keyspace, and in a model that only knows which leases exist and the lease of each key.
fn agrees_with_the_model<S: StateStore>(steps: Vec<Step>, store: S) -> Result<(), TestCaseError> {
    let mut keyspace = Keyspace::new(store);
    let (mut leases, mut keys) = (BTreeSet::new(), BTreeMap::new());
    for step in steps {
        let shards = keyspace.shards.len();
        match step {
            Step::Grant(id) => {
                let expected = if leases.insert(id) {
                    Ok(0)
                } else {
                    Err(OpError::LeaseExists)
                };
                prop_assert_eq!(keyspace.lease(0, grant(id)), expected);
            }
            Step::Put(key, of) => {
                let exists = of == 0 || leases.contains(&of);
                let expected = if exists { Ok(()) } else { Err(OpError::LeaseNotFound) };
                prop_assert_eq!(keyspace.put(key, of), expected);
                if exists {
                    keys.insert(key, of);
                }
            }
            Step::Keep(key) => {
                let kept = Put {
                    value: None,
                    lease: None,
                    ..put(key, 0)
                };
                let at = keyspace.owner(key);
                let (_, result) = keyspace.run(at, Command::Put(kept));
                prop_assert_eq!(result.is_ok(), keys.contains_key(key));
            }
            Step::Delete(key) => {
                let (at, single) = (keyspace.owner(key), KeyRange::Single(bytes(key)));
                let delete = Delete {
                    keys: single,
                    prev_kv: false,
                };
                prop_assert!(keyspace.run(at, Command::Delete(delete)).1.is_ok());
                keys.remove(key);
            }
            Step::Revoke(id) => {
                let before = keys.len();
                keys.retain(|_, of| *of != id);
                let expected = if leases.remove(&id) {
                    Ok((before - keys.len()) as i64)
                } else {
                    Err(OpError::LeaseNotFound)
                };
                prop_assert_eq!(keyspace.revoke(id).map(|(_, count)| count), expected);
            }
            Step::Split(key) => keyspace.split(key),
            Step::Merge(at) if shards > 1 => keyspace.merge(at % (shards - 1)),
            Step::Merge(_) => {}
            Step::Bounce(at) => keyspace.bounce(at % shards),
            Step::Reopen => keyspace.reopen(),
        }
        let granted = keyspace.shards[0].leases().into_iter().map(|(lease, _)| lease.0);
        prop_assert_eq!(granted.collect::<BTreeSet<_>>(), leases.clone());
        for id in 1..=LEASES {
            let expected = keys.iter().filter(|(_, of)| **of == id).map(|(key, _)| bytes(key));
            prop_assert_eq!(keyspace.keys_of(id), expected.collect::<Vec<_>>());
        }
        let mut stored = BTreeMap::new();
        for shard in &keyspace.shards {
            let all = KeyRange::Part {
                start: Bytes::new(),
                end: None,
                span: shard.shard_range().span,
            };
            let (_, found) = shard.range(&Range::of(all)).unwrap().unwrap();
            stored.extend(found.kvs.into_iter().map(|kv| (kv.key, kv.lease)));
        }
        let expected = keys.iter().map(|(key, of)| (bytes(key), *of));
        prop_assert_eq!(stored, expected.collect::<BTreeMap<_, _>>());
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(500)))]

    #[test]
    fn in_memory_no_key_outlives_its_lease_or_loses_it_whatever_shards_do(steps in steps()) {
        agrees_with_the_model(steps, MemStore::default())?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(10)))]

    #[test]
    fn over_sled_no_key_outlives_its_lease_or_loses_it_whatever_shards_do(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 }).unwrap();
        agrees_with_the_model(steps, store)?;
    }
}

#[test]
fn a_broken_rule_that_seeds_rarely_show_is_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::ExpireForAnother.fails(an_expired_lease_stays_if_another_lessor_has_taken_over));
}
