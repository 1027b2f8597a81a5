//! The queue for locks, and when a request joins it.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::txn::{
    AttemptFailure, Holder, LOCK_QUEUE_MAX, LOCK_WAIT_MAX, LockAges, LockQueue, Next, Order, QueuePosition,
    RetryPolicy, lock_wait,
};
use althing_store::ops::{Command, KeyRange, Op, OpError, Put, Range, ShardCommand, Txn, TxnId};
use althing_store::{Claim, Need};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn id(number: u64) -> TxnId {
    TxnId {
        member: MemberId(1),
        nonce: 1,
        number,
    }
}

fn holder(number: u64) -> Holder {
    (id(number), GroupId(1))
}

fn put(key: &str) -> Put {
    Put {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some(Bytes::new()),
        lease: Some(0),
        prev_kv: false,
    }
}

fn prepare(number: u64, keys: &[&str]) -> Command {
    let part = Txn {
        success: keys.iter().map(|key| Op::Put(put(key))).collect(),
        ..Txn::default()
    };
    let (txn, coordinator) = holder(number);
    Command::Shard(ShardCommand::Prepare { txn, coordinator, part })
}

/// The locks of a shard: the keys that each transaction has prepared.
#[derive(Default)]
struct Locks(BTreeMap<TxnId, Claim>);

impl Locks {
    fn in_the_way(&self, need: &Need) -> Option<Holder> {
        let meets = |(txn, claim): &(&TxnId, &Claim)| need.ended.contains(txn) || claim.conflicts(&need.keys);
        self.0.iter().find(meets).map(|(txn, _)| (*txn, GroupId(1)))
    }

    fn go(&self, queue: &mut LockQueue) -> Vec<QueuePosition> {
        queue.go(false, |need| self.in_the_way(need))
    }
}

#[test]
fn requests_for_the_same_keys_go_in_the_order_in_which_they_came() {
    let (mut queue, mut locks) = (LockQueue::default(), Locks::default());
    locks.0.insert(id(1), Claim::of(&prepare(1, &["a"])));
    let second = queue.join(&prepare(2, &["a", "b"])).unwrap();
    let other = queue.join(&prepare(3, &["c"])).unwrap();
    let third = queue.join(&prepare(4, &["b"])).unwrap();
    let writes: Vec<_> = (0..2).map(|_| queue.join(&Command::Put(put("b"))).unwrap()).collect();
    // `b` is free, but an earlier request needs it too.
    assert_eq!(locks.go(&mut queue), [other]);
    assert_eq!(queue.refuses(&prepare(9, &["b"])), Some(holder(2)));
    assert_eq!(queue.refuses(&prepare(9, &["x"])), None);
    locks.0.clear();
    assert_eq!(locks.go(&mut queue), [second]);
    assert_eq!(locks.go(&mut queue), [], "it is on its way, and no other overtakes it");
    // It was refused because another transaction took a lock meanwhile. It is still the next one.
    locks.0.insert(id(7), Claim::default());
    queue.refused(second, holder(7));
    assert_eq!(locks.go(&mut queue), []);
    locks.0.clear();
    assert_eq!(locks.go(&mut queue), [second]);
    queue.leave(second);
    assert_eq!(locks.go(&mut queue), [third]);
    queue.leave(third);
    assert_eq!(locks.go(&mut queue), writes, "writes lock nothing, so they go together");
}

#[test]
fn a_preparation_does_not_overtake_a_transaction_that_waits_for_a_write() {
    let mut queue = LockQueue::default();
    let write = queue.join(&Command::Put(put("a"))).unwrap();
    queue.join(&prepare(2, &["a"])).unwrap();
    // The lock that made the write join is gone.
    assert_eq!(Locks::default().go(&mut queue), [write]);
    assert_eq!(queue.refuses(&prepare(9, &["a"])), Some(holder(2)));
}

#[test]
fn a_read_waits_for_the_transactions_that_it_met_and_delays_no_request() {
    let (mut queue, mut locks) = (LockQueue::default(), Locks::default());
    locks.0.insert(id(1), Claim::of(&prepare(1, &["a"])));
    let ended: BTreeSet<_> = [id(1)].into();
    let read = queue.join_read(Need {
        ended,
        ..Need::default()
    });
    let next = queue.join(&prepare(2, &["a"])).unwrap();
    assert_eq!(locks.go(&mut queue), []);
    locks.0.clear();
    assert_eq!(locks.go(&mut queue), [read.unwrap(), next]);
}

#[test]
fn a_shard_that_refuses_preparations_lets_all_of_them_hear_it_at_once() {
    let (mut queue, mut locks) = (LockQueue::default(), Locks::default());
    locks.0.insert(id(1), Claim::of(&prepare(1, &["a"])));
    let both = [2, 3].map(|number| queue.join(&prepare(number, &["a"])).unwrap());
    queue.join(&Command::Put(put("a"))).unwrap();
    assert_eq!(queue.go(true, |need| locks.in_the_way(need)), both);
}

#[test]
fn a_transaction_that_is_over_prepares_nothing_any_more() {
    let (mut queue, mut locks) = (LockQueue::default(), Locks::default());
    locks.0.insert(id(1), Claim::of(&prepare(1, &["a"])));
    let place = queue.join(&prepare(2, &["a"])).unwrap();
    assert_eq!(locks.go(&mut queue), []);
    assert_eq!((queue.cancel(id(3)), queue.cancel(id(2))), (None, Some(place)));
    assert!(queue.is_empty());
}

#[test]
fn the_queue_is_bounded() {
    let mut queue = LockQueue::default();
    for _ in 0..LOCK_QUEUE_MAX {
        queue.join(&Command::Put(put("a"))).unwrap();
    }
    assert_eq!(queue.join(&Command::Put(put("a"))), None);
}

#[test]
fn two_that_only_look_do_not_mind_each_other() {
    let look = |number| {
        let part = Txn {
            success: vec![Op::Range(Range::of(KeyRange::From(Bytes::new())))],
            ..Txn::default()
        };
        let (txn, coordinator) = holder(number);
        Command::Shard(ShardCommand::Prepare { txn, coordinator, part })
    };
    let mut queue = LockQueue::default();
    let both = [1, 2].map(|number| queue.join(&look(number)).unwrap());
    assert_eq!(Locks::default().go(&mut queue), both);
}

#[test]
fn locks_have_the_age_since_they_were_first_seen() {
    let mut ages = LockAges::default();
    let at = |seconds| Now::default().after(Duration::from_secs(seconds));
    ages.see(at(1), &[holder(1)]);
    ages.see(at(3), &[holder(1), holder(2)]);
    assert_eq!(ages.oldest(at(4)), Some(Duration::from_secs(3)));
    assert_eq!(ages.older_than(at(4), Duration::from_secs(2)), [holder(1)]);
    ages.see(at(5), &[]);
    assert_eq!(ages.oldest(at(5)), None);
}

#[test]
fn a_request_queues_after_its_first_lock_and_leaves_before_its_client_does() {
    let end = Now::default().after(Duration::from_secs(7));
    let start = Now::default();
    let mut patience = RetryPolicy::until(end);
    assert_eq!((patience.order(), patience.lock_wait(start)), (Order::Together, None));
    let (txn, coordinator) = holder(1);
    let locked = AttemptFailure::Refused(OpError::Locked { txn, coordinator });
    let at_once = Next::Again {
        pause: Duration::ZERO,
        look: false,
    };
    assert_eq!(patience.after(start, locked), at_once);
    assert_eq!(patience.order(), Order::InTurn);
    assert_eq!(patience.lock_wait(start), Some(LOCK_WAIT_MAX));
    let late = start.after(Duration::from_secs(5));
    assert_eq!(patience.lock_wait(late), Some(Duration::from_millis(1500)));
    assert_eq!(lock_wait(Duration::from_millis(400)), Duration::ZERO);
    // Pauses grow, and the routes are read again after a wrong one.
    let pauses: Vec<_> = (0..7)
        .map(
            |_| match patience.after(start, AttemptFailure::Refused(OpError::WrongShard)) {
                Next::Again { pause, look: true } => pause.as_millis(),
                other @ (Next::Again { .. } | Next::Refuse | Next::TimeOut) => panic!("{other:?}"),
            },
        )
        .collect();
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 50]);
    assert_eq!(patience.after(end, AttemptFailure::NotTaken), Next::TimeOut);
    assert_eq!(
        patience.after(start, AttemptFailure::Refused(OpError::Compacted)),
        Next::Refuse
    );
}

#[test]
fn broken_rules_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::LatestTakesTheLock.fails(requests_for_the_same_keys_go_in_the_order_in_which_they_came));
}
