use super::*;
use althing_store::ops::{Compare, CompareOp, CompareTarget, Delete};

const KEYSPACE: KeyspaceId = KeyspaceId::FIRST;

fn name(keyspace: KeyspaceId) -> Option<String> {
    (keyspace == KEYSPACE).then(|| "default".to_owned())
}

fn put(key: &'static [u8], value: &'static [u8]) -> Put {
    Put {
        key: Bytes::from_static(key),
        value: Some(Bytes::from_static(value)),
        lease: None,
        prev_kv: false,
    }
}

#[test]
fn requests_count_where_their_first_key_is_with_the_bytes_that_they_read_and_write() {
    let activity = Activity::new(Clock::start(), Arc::default());
    drop(activity.command(KEYSPACE, &Command::Put(put(b"k", b"value"))));
    let mut asked = activity.range(KEYSPACE, &KeyRange::From(Bytes::from_static(b"a")));
    asked.end(&Ok(()), |()| 100);
    drop(asked);
    // A keyspace that is gone, and a request that is not about keys.
    drop(activity.command(KeyspaceId(9), &Command::Put(put(b"k", b"value"))));
    drop(activity.command(KEYSPACE, &Command::Compact(althing_store::ops::Revision(7))));
    let heat = activity.heat(name);
    let [range] = heat.ranges.as_slice() else {
        panic!("{heat:?}")
    };
    // A minute may have ended meanwhile.
    let sums = [&range.reads, &range.writes, &range.bytes].map(|counts| counts.iter().sum::<u64>());
    assert_eq!(sums, [1, 1, 106]);
    assert_eq!((range.keyspace.as_str(), range.start.as_str()), ("default", ""));
    assert!(activity.slow(MemberId(1), name).is_empty());
}

#[test]
fn a_slow_request_is_shown_with_its_key_and_what_it_still_waited_for_when_its_client_gave_up() {
    let activity = Activity::new(Clock::start(), Arc::default());
    let keys = KeyRange::Between(Bytes::from_static(b"/pods/"), Bytes::from_static(b"/pods0"));
    let mut asked = activity.range(KEYSPACE, &keys);
    asked.since = asked.since.saturating_sub(SLOW_MILLIS);
    drop(asked);
    let slow = activity.slow(MemberId(1), name);
    let [slow] = slow.as_slice() else { panic!("{slow:?}") };
    assert_eq!(
        (slow.key.as_str(), slow.range, slow.kind),
        ("/pods/", true, RequestKind::Range)
    );
    assert_eq!(slow.outcome, RequestOutcome::GivenUp);
    assert!(slow.millis >= SLOW_MILLIS);
}

#[test]
fn a_transaction_is_about_the_key_that_it_names_first() {
    let compare = Compare {
        keys: KeyRange::Single(Bytes::from_static(b"compared")),
        op: CompareOp::Equal,
        target: CompareTarget::Version(0),
    };
    let delete = Delete {
        keys: KeyRange::From(Bytes::from_static(b"deleted")),
        prev_kv: false,
    };
    let inner = Txn {
        success: vec![Op::Delete(delete), Op::Put(put(b"k", b"12345"))],
        ..Txn::default()
    };
    let mut txn = Txn {
        success: vec![Op::Txn(inner)],
        ..Txn::default()
    };
    assert_eq!(first_of_txn(&Txn::default()), None);
    assert_eq!(first_of_txn(&txn), Some((&Bytes::from_static(b"deleted"), true)));
    txn.compares = vec![compare];
    assert_eq!(first_of_txn(&txn), Some((&Bytes::from_static(b"compared"), false)));
    assert_eq!(bytes_of_txn(&txn), 6);
}
