//! Rules that transactions over several shards rely on: the first decision stands, and no recovery guesses it.

use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_shard::route::{range_names_revision, serializable_locks};
use althing_shard::txn::{Answer, CommandKind, Propose, Recovery};
use althing_store::ops::{
    Command, Decision, KeyRange, OpError, OpResult, Range, Revision, RevisionSource, ShardCommand, ShardRange,
    ShardResult, TxnId,
};
use althing_store::{ApplyItem, Locks, MemStore, Mvcc};
use bytes::Bytes;

const COORDINATOR: GroupId = GroupId(3);
const TXN: TxnId = TxnId {
    member: MemberId(1),
    nonce: 2,
    number: 3,
};

fn commit() -> Decision {
    Decision::Commit {
        revision: Revision(20),
        path: vec![true],
    }
}

/// Applies one command to a state machine.
fn run(store: &Mvcc<MemStore>, index: u64, command: ShardCommand) -> Result<OpResult, OpError> {
    let end = SnapshotMeta {
        position: LogPosition {
            term: Term(1),
            index: Index(index),
        },
        ..SnapshotMeta::default()
    };
    let items = [ApplyItem::unstamped(Command::Shard(command))];
    let result = store.apply(&items, end).expect("memory does not fail").remove(0);
    result.expect("a command is answered").result
}

/// A shard that takes its revisions from a sequencer.
fn sequenced() -> Mvcc<MemStore> {
    let store = Mvcc::open(MemStore::default(), COORDINATOR).expect("memory does not fail");
    let settle = ShardCommand::Assign {
        shard_range: ShardRange {
            epoch: 1,
            ..ShardRange::default()
        },
        source: RevisionSource::Sequenced,
    };
    assert!(run(&store, 1, settle).is_ok());
    store
}

#[test]
fn the_first_decision_about_a_transaction_stands() {
    let store = sequenced();
    for (index, decision) in [(2, commit()), (3, Decision::Abort)] {
        let told = run(&store, index, ShardCommand::Decide { txn: TXN, decision });
        assert_eq!(told, Ok(OpResult::Shard(ShardResult::Decided(commit()))));
    }
}

#[test]
fn a_sequenced_shard_refuses_a_serializable_read_at_a_revision_that_it_cannot_know() {
    let store = sequenced();
    let latest = Range::of(KeyRange::From(Bytes::new()));
    let named = Range {
        revision: Some(Revision(1_000)),
        ..latest.clone()
    };
    let read = |range: &Range, locks| {
        let answer = store.range_with(range, locks).expect("memory does not fail");
        answer.map(|(_, found)| found.count)
    };
    let serializable = |range| read(range, serializable_locks(range_names_revision(range)));
    assert_eq!(
        (serializable(&latest), serializable(&named)),
        (Ok(0), Err(OpError::WrongShard))
    );
    // Without respecting locks it would return a wrong answer.
    assert_eq!(read(&named, Locks::Ignore), Ok(0));
}

#[test]
fn a_member_that_frees_locks_asks_what_was_decided() {
    let locked = GroupId(5);
    let (mut recovery, asked) = Recovery::new(TXN, COORDINATOR, locked);
    let kinds: Vec<_> = asked.iter().map(|propose| (propose.group, propose.asked)).collect();
    assert_eq!(kinds, [(COORDINATOR, CommandKind::Decide)]);
    let mut out = Vec::new();
    let answer = Answer::Did(ShardResult::Decided(commit()));
    recovery.answered(COORDINATOR, CommandKind::Decide, &answer, &mut out);
    let finish = Propose {
        group: locked,
        asked: CommandKind::Finish,
        waits: false,
        command: ShardCommand::Finish {
            txn: TXN,
            decision: commit(),
        },
    };
    assert_eq!(out, [finish]);
}

#[test]
fn broken_rules_that_seeds_rarely_show_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::LastDecisionStands.fails(the_first_decision_about_a_transaction_stands));
    assert!(Mutant::RecoveryPresumesAbort.fails(a_member_that_frees_locks_asks_what_was_decided));
}
