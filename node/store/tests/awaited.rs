//! Commands whose answers no client waits for at this member.

use crate::common::*;
use althing_store::ops::{Command, LeaseId, Op, OpError, OpResult, Range, Revision, Txn};
use althing_store::{ApplyItem, CommandResult, HashQuery};
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(500)))]

    /// Members apply the same entries, and each client waits at one of them.
    #[test]
    fn members_agree_on_everything_but_the_keys_that_are_read_for_a_client(
        batches in vec(vec((prop_oneof![8 => arb::command(), 1 => arb::lease_command()], any::<bool>()), 1..4), 1..20),
    ) {
        let (one, other) = (keys(), keys());
        for batch in batches {
            let (commands, awaited): (Vec<_>, Vec<bool>) = batch.into_iter().unzip();
            let items: Vec<ApplyItem> = commands.into_iter().map(ApplyItem::unstamped).collect();
            let next = meta(one.mvcc.applied().position.index.0 + items.len() as u64);
            let answers = one.mvcc.apply(&items, next.clone()).unwrap();
            let others = other.mvcc.apply_awaited(&items, next, &|item| awaited[item], None).unwrap();
            other.mvcc.write_out().unwrap();
            let expected: Vec<Option<CommandResult>> = answers
                .into_iter()
                .zip(&awaited)
                .map(|(answer, awaited)| match answer {
                    Some(CommandResult { revision, result }) if !awaited => Some(CommandResult {
                        revision,
                        result: result.map(OpResult::without_keys),
                    }),
                    answer => answer,
                })
                .collect();
            prop_assert_eq!(others, expected);
        }
        let query = HashQuery { from: Revision(-1), upto: None };
        prop_assert_eq!(other.mvcc.hash(query).unwrap(), one.mvcc.hash(query).unwrap());
        prop_assert_eq!(other.mvcc.lease_keys(LeaseId(7)), one.mvcc.lease_keys(LeaseId(7)));
        prop_assert_eq!(other.mvcc.size().unwrap(), one.mvcc.size().unwrap());
    }
}

#[test]
fn etcd_21432_a_transaction_that_reads_a_compacted_revision_fails_at_every_member() {
    let (one, other) = (keys(), keys());
    for member in [&one, &other] {
        member.put("a", "1");
        member.put("a", "2");
        member.compact(3).unwrap();
    }
    let read = Op::Range(Range {
        revision: Some(Revision(2)),
        ..Range::of(single("a"))
    });
    let txn = Txn {
        success: vec![read, put_op("b", "1")],
        ..Txn::default()
    };
    let items = [ApplyItem::unstamped(Command::Txn(txn))];
    let next = meta(one.mvcc.applied().position.index.0 + 1);
    let answers = one.mvcc.apply(&items, next.clone()).unwrap();
    // No client waits here, so nothing is read for an answer.
    let others = other.mvcc.apply_awaited(&items, next, &|_| false, None).unwrap();
    assert_eq!(others, answers);
    assert_eq!(answers[0].as_ref().unwrap().result, Err(OpError::Compacted));
    assert_eq!((one.get("b"), other.get("b")), (None, None));
}
