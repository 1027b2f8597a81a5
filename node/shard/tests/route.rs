//! A keyspace of several shards beside one state machine with all keys: the same requests at the same revisions must
//! have the same answers.
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm,
    reason = "a panic is this test's failure"
)]

#[path = "../../store/tests/common/arb.rs"]
mod arb;

use crate::common::{FIRST, Shard, flat, shards, table};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::map::RouteTable;
use althing_shard::route::{
    Attachment, Compaction, Parts, Plan, READ_SHARDS_MAX, ReadConsistency, ReadPlan, Request, RouteError,
    TXN_SHARDS_MAX, lease_txn, leases_elsewhere, look, plan, revocation,
};
use althing_shard::txn::{
    self, Failure, Input, Order, Output, Propose, ReadInput, ReadOutput, SnapshotRead, Transaction,
};
use althing_store::CommandResult;
use althing_store::ops::{
    Command, Compare, CompareOp, CompareTarget, Delete, KeyRange, LeaseId, LeaseOp, LessorId, Op, OpError, OpResult,
    Put, Range, Revision, ShardCommand, Txn, TxnId,
};
use althing_store::partition::{Partitioning, Span};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::BTreeMap;

type Answer = Result<(Revision, OpResult), OpError>;

struct Keyspace {
    table: RouteTable,
    shards: BTreeMap<GroupId, Shard>,
    /// Number of transactions over several shards so far.
    spread: u64,
}

impl Keyspace {
    fn new(table: RouteTable) -> Self {
        let shards = shards(&table);
        Self {
            table,
            shards,
            spread: 0,
        }
    }

    fn run(&mut self, command: &Command, stamp: Revision) -> Answer {
        match plan(&self.table, Request::Command(command)).unwrap() {
            Plan::One(group) => {
                let (revision, result) = self.shards[&group].apply(command.clone(), Some(stamp));
                result.map(|result| (revision, result))
            }
            Plan::TwoPhase(parts) => self.spread(parts, stamp),
            Plan::Everywhere(groups) => {
                assert!(groups.iter().eq(self.table.shards().iter().map(|route| &route.group)));
                let mut compaction = Compaction::default();
                for group in groups {
                    let (revision, result) = self.shards[&group].apply(command.clone(), Some(stamp));
                    compaction.answered(CommandResult { revision, result })?;
                }
                compaction.end()
            }
            Plan::Snapshot(parts) => panic!("a write as a read: {parts:?}"),
        }
    }

    /// Runs a transaction over several shards, with no other request in between.
    fn spread(&mut self, parts: Parts, revision: Revision) -> Answer {
        self.spread += 1;
        assert!(parts.each().len() > 1);
        let id = TxnId {
            member: MemberId(1),
            nonce: 1,
            number: self.spread,
        };
        let order = if self.spread.is_multiple_of(2) {
            Order::Together
        } else {
            Order::InTurn
        };
        let (mut transaction, mut todo) = Transaction::new(id, parts, order);
        let mut answers = Vec::new();
        while let Some(output) = todo.pop() {
            let input = match output {
                Output::Propose(Propose {
                    group, asked, command, ..
                }) => {
                    let answer = match self.shards[&group].shard(command) {
                        Ok(result) => txn::Answer::Did(result),
                        Err(error) => txn::Answer::Refused(error),
                    };
                    Input::Answered { group, asked, answer }
                }
                Output::Stamp => Input::Stamped(Some(revision)),
                Output::Answer(answer) => {
                    answers.push(answer);
                    continue;
                }
            };
            transaction.step(input, &mut todo);
        }
        assert!(transaction.is_done() && answers.len() == 1, "{transaction:?}");
        for shard in self.shards.values() {
            assert_eq!((shard.0.prepared(), shard.0.decided()), (vec![], vec![]));
        }
        refusal(answers.remove(0))
    }

    /// Reads from all shards at one revision.
    fn read(&self, request: Request<'_>, newest: Revision) -> Answer {
        let parts = match plan(&self.table, request).unwrap() {
            Plan::Snapshot(parts) => parts,
            other => panic!("{other:?}"),
        };
        let (mut read, mut todo) = SnapshotRead::new(parts);
        let mut answers = Vec::new();
        while let Some(output) = todo.pop() {
            let input = match output {
                ReadOutput::Newest => ReadInput::Newest(Some(newest)),
                ReadOutput::Read { group, attempt, ranges } => {
                    let mut found = ranges.iter().map(|range| self.shards[&group].0.range(range).unwrap());
                    let answer = found.try_fold(Vec::new(), |mut all, found| {
                        all.push(found?.1);
                        Ok(all)
                    });
                    let answer = Some(answer);
                    ReadInput::Answered { group, attempt, answer }
                }
                ReadOutput::Blocked { .. } => panic!("nothing is locked"),
                ReadOutput::Answer(answer) => {
                    answers.push(answer);
                    continue;
                }
            };
            read.step(input, &mut todo);
        }
        assert!(read.is_done() && answers.len() == 1, "{read:?}");
        refusal(answers.remove(0))
    }
}

/// The refusal that a client may get when nothing fails.
fn refusal(answer: Result<(Revision, OpResult), Failure>) -> Answer {
    answer.map_err(|failure| match failure {
        Failure::Refused(error) => error,
        other => panic!("{other:?}"),
    })
}

#[derive(Clone, Debug)]
enum Step {
    Run { command: Command, gap: i64 },
    Read(Range),
    ReadTxn(Txn),
}

/// Whether a transaction puts a key that it also deletes, and keeps the old value or lease. etcd refuses such
/// transactions.
fn keeps_what_it_deletes(command: &Command) -> bool {
    fn collect<'t>(txn: &'t Txn, kept: &mut Vec<&'t Bytes>, deleted: &mut Vec<&'t KeyRange>) {
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) if put.value.is_none() || put.lease.is_none() => kept.push(&put.key),
                Op::Delete(delete) => deleted.push(&delete.keys),
                Op::Txn(inner) => collect(inner, kept, deleted),
                Op::Range(_) | Op::Put(_) | Op::Lease(_) => {}
            }
        }
    }
    let (mut kept, mut deleted) = (Vec::new(), Vec::new());
    if let Command::Txn(txn) = command {
        collect(txn, &mut kept, &mut deleted);
    }
    kept.iter().any(|key| deleted.iter().any(|keys| keys.contains(key)))
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let command = arb::command().prop_filter("etcd refuses it", |command| !keeps_what_it_deletes(command));
    let run = (command, 1..3i64).prop_map(|(command, gap)| Step::Run { command, gap });
    let look = arb::txn().prop_map(|mut txn| {
        only_look(&mut txn);
        Step::ReadTxn(txn)
    });
    proptest::collection::vec(
        prop_oneof![6 => run, 3 => arb::range().prop_map(Step::Read), 1 => look],
        1..30,
    )
}

/// Turns all writes into reads.
fn only_look(txn: &mut Txn) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            Op::Put(put) => *op = Op::Range(Range::of(KeyRange::Single(put.key.clone()))),
            Op::Delete(delete) => *op = Op::Range(Range::of(delete.keys.clone())),
            Op::Txn(inner) => only_look(inner),
            Op::Range(_) | Op::Lease(_) => {}
        }
    }
}

/// The same answer with another newest revision in its headers.
fn as_of(newest: Revision, result: OpResult) -> OpResult {
    match result {
        OpResult::Txn { succeeded, results } => {
            let results = results.into_iter().map(|(revision, result)| {
                let revision = if revision.0 == 0 { revision } else { newest };
                (revision, as_of(newest, result))
            });
            let results = results.collect();
            OpResult::Txn { succeeded, results }
        }
        other => other,
    }
}

/// A shard does not refuse a read at a revision that was not given out; only the reader that asked the sequencer does.
fn asks_the_future(result: &Answer, expected: &Answer) -> bool {
    *result == Err(OpError::FutureRevision) && *expected != Err(OpError::FutureRevision)
}

fn by_range() -> impl Strategy<Value = RouteTable> {
    const CUTS: [&[u8]; 7] = [b"a\0", b"aa", b"b", b"bb", b"c", b"\xff", b"\xff\xff"];
    let cut = proptest::sample::select(&CUTS[..]);
    proptest::collection::vec(cut.prop_map(Bytes::from_static), 0..5).prop_map(|cuts| table(Partitioning::Range, &cuts))
}

fn by_hash() -> impl Strategy<Value = RouteTable> {
    let cuts = proptest::collection::vec(1..16u32, 0..5);
    (cuts, proptest::option::of(1..2u8)).prop_map(|(cuts, prefix_segments)| {
        let cuts: Vec<_> = cuts
            .into_iter()
            .map(|cut| Bytes::copy_from_slice(&cut.to_be_bytes()))
            .collect();
        let slots = 16;
        table(Partitioning::Hash { slots, prefix_segments }, &cuts)
    })
}

/// Whether the answers are the same. If there is more than one reason to refuse a request, any of them may be returned.
fn same(flat: &Answer, spread: &Answer) -> bool {
    match (flat, spread) {
        (Err(_), Err(_)) => true,
        (flat, spread) => flat == spread,
    }
}

fn check(table: RouteTable, steps: Vec<Step>) -> Result<(), TestCaseError> {
    let flat = flat(&table);
    let mut keyspace = Keyspace::new(table);
    let mut newest = Revision(1);
    for step in steps {
        match step {
            Step::Run { command, gap } => {
                let stamp = Revision(newest.0 + gap);
                let (revision, result) = flat.apply(command.clone(), Some(stamp));
                let expected = result.map(|result| (revision, result));
                let found = keyspace.run(&command, stamp);
                prop_assert!(
                    same(&expected, &found),
                    "{command:?}: {expected:?}, shards said {found:?}"
                );
                newest = stamp;
            }
            Step::Read(range) => {
                let at = at(&range, newest);
                let expected = match range.revision {
                    Some(asked) if asked > newest => Err(OpError::FutureRevision),
                    Some(asked) if asked.0 < 0 => Err(OpError::Compacted),
                    Some(_) | None => flat.0.range(&at).unwrap(),
                };
                let expected = expected.map(|(_, result)| (newest, OpResult::Range(result)));
                prop_assert_eq!(expected, keyspace.read(Request::Range(&range), newest), "{:?}", range);
            }
            Step::ReadTxn(txn) => {
                let expected = flat.0.read_txn(&txn).unwrap();
                let expected = expected.map(|(_, result)| (newest, as_of(newest, result)));
                let found = keyspace.read(Request::ReadTxn(&txn), newest);
                if !asks_the_future(&found, &expected) {
                    prop_assert!(same(&expected, &found), "{txn:?}: {expected:?}, shards said {found:?}");
                }
            }
        }
    }
    for revision in 1..=newest.0 {
        let all = Range {
            revision: Some(Revision(revision)),
            ..Range::of(KeyRange::From(Bytes::new()))
        };
        let expected = flat.0.range(&all).unwrap();
        let expected = expected.map(|(_, result)| (newest, OpResult::Range(result)));
        prop_assert_eq!(expected, keyspace.read(Request::Range(&all), newest), "at {}", revision);
    }
    Ok(())
}

/// The range at the revision at which a snapshot of now reads it.
fn at(range: &Range, newest: Revision) -> Range {
    Range {
        revision: range.revision.filter(|asked| asked.0 > 0).or(Some(newest)),
        ..range.clone()
    }
}

/// Transactions on both sides of the key `b`.
fn contending() -> impl Strategy<Value = Txn> {
    use proptest::sample::select;
    let value = || select(vec!["1", "2"]).prop_map(text);
    let op = move |key| {
        let keys = KeyRange::Single(text(key));
        prop_oneof![
            value().prop_map(move |value| Op::Put(Put {
                key: text(key),
                value: Some(value),
                lease: Some(0),
                prev_kv: true
            })),
            Just(Op::Range(Range::of(keys.clone()))),
            Just(Op::Delete(Delete { keys, prev_kv: true })),
        ]
    };
    let target = prop_oneof![
        (0..3i64).prop_map(CompareTarget::Version),
        (0..4i64).prop_map(CompareTarget::Create),
        (0..9i64).prop_map(CompareTarget::Mod),
        Just(CompareTarget::Lease(0)),
        value().prop_map(CompareTarget::Value),
    ];
    let ops = vec![
        CompareOp::Equal,
        CompareOp::Greater,
        CompareOp::Less,
        CompareOp::NotEqual,
    ];
    let compare = (select(vec!["a", "c", "d"]), select(ops), target).prop_map(|(key, op, target)| Compare {
        keys: KeyRange::Single(text(key)),
        op,
        target,
    });
    (
        proptest::collection::vec(compare, 0..3),
        vec![op("a"), op("c")],
        vec![op("d")],
    )
        .prop_map(|(compares, success, failure)| Txn {
            compares,
            success,
            failure,
        })
}

fn check_batches(txns: Vec<Txn>) {
    let table = table(Partitioning::Range, &[text("b")]);
    let (flat, mut keyspace) = (flat(&table), Keyspace::new(table.clone()));
    let (mut planned, mut expected, mut found) = (Vec::new(), Vec::new(), Vec::new());
    for (command, revision) in txns.into_iter().map(Command::Txn).zip(2..) {
        let Ok(Plan::TwoPhase(parts)) = plan(&table, Request::Command(&command)) else {
            panic!("{command:?}")
        };
        planned.push(parts);
        let (header, result) = flat.apply(command, Some(Revision(revision)));
        expected.push((header, result.unwrap()));
    }
    for batch in planned.chunk_by(|one, next| one.batch_weight().and(next.batch_weight()).is_some()) {
        let first = Revision(2 + found.len() as i64);
        if let [alone] = batch {
            found.push(keyspace.spread(alone.clone(), first).unwrap());
        } else if let Ok((_, OpResult::Txn { results, .. })) = keyspace.spread(Parts::batch(&table, batch), first) {
            found.extend(results);
        }
    }
    assert_eq!(found, expected);
    let all = Range::of(everything());
    for revision in (2..).take(found.len()).map(Revision) {
        let (_, expected) = flat.0.range(&at(&all, revision)).unwrap().unwrap();
        assert_eq!(
            keyspace.read(Request::Range(&all), revision).unwrap().1,
            OpResult::Range(expected)
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: althing_search::cases(1500), max_shrink_iters: 20000, ..ProptestConfig::default() })]

    #[test]
    fn shards_by_range_answer_as_one(table in by_range(), steps in steps()) {
        check(table, steps)?;
    }

    #[test]
    fn a_batch_answers_as_its_transactions_one_by_one(txns in proptest::collection::vec(contending(), 2..10)) {
        check_batches(txns);
    }

    #[test]
    fn shards_by_hash_answer_as_one(table in by_hash(), steps in steps()) {
        check(table, steps)?;
    }
}

fn wide(shards: usize) -> RouteTable {
    let cuts: Vec<_> = (1..shards as u32)
        .map(|cut| Bytes::copy_from_slice(&cut.to_be_bytes()))
        .collect();
    table(Partitioning::Range, &cuts)
}

fn everything() -> KeyRange {
    KeyRange::From(Bytes::new())
}

#[test]
fn too_many_shards_are_refused_before_anything_is_asked() {
    let range = Range::of(everything());
    let delete = Command::Delete(Delete {
        keys: everything(),
        prev_kv: false,
    });
    let most = wide(TXN_SHARDS_MAX);
    assert!(matches!(plan(&most, Request::Command(&delete)), Ok(Plan::TwoPhase(_))));
    let (shards, max) = (TXN_SHARDS_MAX + 1, TXN_SHARDS_MAX);
    let refused = Err(RouteError::TooManyShards { shards, max });
    assert_eq!(plan(&wide(shards), Request::Command(&delete)), refused);
    assert!(matches!(
        plan(&wide(READ_SHARDS_MAX), Request::Range(&range)),
        Ok(Plan::Snapshot(_))
    ));
    let (shards, max) = (READ_SHARDS_MAX + 1, READ_SHARDS_MAX);
    let refused = Err(RouteError::TooManyShards { shards, max });
    assert_eq!(plan(&wide(shards), Request::Range(&range)), refused);
    // Every shard compacts by itself.
    let compact = Command::Compact(Revision(9));
    assert!(
        matches!(plan(&wide(shards), Request::Command(&compact)), Ok(Plan::Everywhere(groups)) if groups.len() == shards)
    );
}

#[test]
fn a_revision_that_a_client_names_goes_to_the_sequencer_however_many_shards_there_are() {
    let one = table(Partitioning::Range, &[]);
    let two = table(Partitioning::Range, &[Bytes::from_static(b"m")]);
    let single = || Range::of(KeyRange::Single(Bytes::from_static(b"a")));
    let at = |range: Range| Range {
        revision: Some(Revision(7)),
        ..range
    };
    let kind = |table: &RouteTable, range: &Range, wish, own_keys| {
        let found = look(table, Request::Range(range), wish, |_| own_keys).unwrap();
        match found {
            ReadPlan::One(_) => "one",
            ReadPlan::Latest(_) => "latest",
            ReadPlan::Each(_) => "each",
            ReadPlan::Snapshot(_) => "snapshot",
        }
    };
    let all = Range::of(everything());
    for wish in [ReadConsistency::Linearizable, ReadConsistency::Serializable] {
        for (table, range) in [
            (&one, single()),
            (&one, all.clone()),
            (&two, single()),
            (&two, all.clone()),
        ] {
            assert_eq!(kind(table, &at(range), wish, true), "snapshot");
        }
    }
    assert_eq!(kind(&one, &all, ReadConsistency::Linearizable, false), "latest");
    assert_eq!(kind(&two, &single(), ReadConsistency::Linearizable, false), "latest");
    assert_eq!(kind(&two, &single(), ReadConsistency::Linearizable, true), "one");
    assert_eq!(kind(&two, &single(), ReadConsistency::Snapshot, true), "snapshot");
    assert_eq!(kind(&two, &single(), ReadConsistency::Serializable, false), "one");
    assert_eq!(kind(&two, &all, ReadConsistency::Linearizable, true), "snapshot");
    assert_eq!(kind(&two, &all, ReadConsistency::Serializable, false), "each");
}

#[test]
fn a_transaction_that_only_compares_is_not_answered_with_an_old_revision() {
    let table = table(Partitioning::Range, &[Bytes::from_static(b"m")]);
    let key = || KeyRange::Single(Bytes::from_static(b"a"));
    let compares = Txn {
        compares: vec![Compare {
            keys: key(),
            op: CompareOp::Equal,
            target: CompareTarget::Version(0),
        }],
        ..Txn::default()
    };
    let reads = Txn {
        success: vec![Op::Range(Range::of(key()))],
        ..compares.clone()
    };
    let found = |txn: &Txn| look(&table, Request::ReadTxn(txn), ReadConsistency::Serializable, |_| false).unwrap();
    assert!(matches!(found(&compares), ReadPlan::Snapshot(_)));
    assert!(matches!(found(&Txn::default()), ReadPlan::Snapshot(_)));
    assert_eq!(found(&reads), ReadPlan::One(FIRST), "its ranges may be old");
}

#[test]
fn what_touches_one_shard_or_none_is_cut_for_one() {
    let table = table(Partitioning::Range, &[Bytes::from_static(b"m")]);
    let key = |text: &'static str| Bytes::from_static(text.as_bytes());
    let put = |text| {
        Op::Put(Put {
            key: key(text),
            value: Some(key("v")),
            lease: Some(0),
            prev_kv: false,
        })
    };
    let planned = |success: Vec<Op>| {
        let command = Command::Txn(Txn {
            success,
            ..Txn::default()
        });
        plan(&table, Request::Command(&command)).unwrap()
    };
    assert_eq!(planned(vec![put("a"), put("b")]), Plan::One(FIRST));
    assert_eq!(planned(vec![put("x")]), Plan::One(GroupId(FIRST.0 - 1)));
    assert_eq!(planned(vec![]), Plan::One(FIRST));
    let Plan::TwoPhase(parts) = planned(vec![put("a"), put("x")]) else {
        panic!("two shards");
    };
    let nothing = || Op::Range(Range::of(KeyRange::Between(Bytes::new(), Bytes::new())));
    assert_eq!(parts.each()[&FIRST].success, vec![put("a"), nothing()]);
    assert_eq!(parts.each()[&GroupId(FIRST.0 - 1)].success, vec![nothing(), put("x")]);
    let operation = 1;
    let seal = Command::Shard(ShardCommand::Seal { operation });
    assert_eq!(plan(&table, Request::Command(&seal)), Err(RouteError::NotRouted));
}

/// Found by the simulator (profile `shards`, seed 0xb545fcb33b16eb70): the header promised a write that the answer did
/// not have.
#[test]
fn a_late_answer_as_of_an_earlier_revision_is_not_taken() {
    let range = Range::of(everything());
    let Plan::Snapshot(parts) = plan(&wide(2), Request::Range(&range)).unwrap() else {
        panic!("two shards are read at one revision");
    };
    let (mut read, _) = SnapshotRead::new(parts);
    let mut step = |input| {
        let mut out = Vec::new();
        read.step(input, &mut out);
        out
    };
    let asked = |out: &[ReadOutput]| -> Vec<(GroupId, u32)> {
        let asked = out.iter().filter_map(|output| match output {
            ReadOutput::Read { group, attempt, .. } => Some((*group, *attempt)),
            _ => None,
        });
        asked.collect()
    };
    let found = |value: &'static str| {
        Some(Ok(vec![althing_store::ops::RangeResult {
            count: value.len() as i64,
            ..Default::default()
        }]))
    };
    let first = asked(&step(ReadInput::Newest(Some(Revision(5)))));
    let [(quick, attempt), (slow, _)] = first[..] else {
        panic!("{first:?}");
    };
    let compacted = Some(Err(OpError::Compacted));
    let answer = |group, attempt, answer| ReadInput::Answered { group, attempt, answer };
    assert_eq!(step(answer(quick, attempt, compacted)), [ReadOutput::Newest]);
    let second = asked(&step(ReadInput::Newest(Some(Revision(9)))));
    assert_eq!(second, [(quick, attempt + 1), (slow, attempt + 1)]);
    assert_eq!(step(answer(slow, attempt, found("a"))), []);
    assert_eq!(step(answer(quick, attempt + 1, found("bb"))), []);
    let out = step(answer(slow, attempt + 1, found("ccc")));
    let [ReadOutput::Answer(Ok((Revision(9), OpResult::Range(found))))] = &out[..] else {
        panic!("{out:?}");
    };
    assert_eq!(found.count, 5);
}

const LEASE: LeaseId = LeaseId(7);

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn span(start: &'static str, end: Option<&'static str>) -> Span {
    Span {
        start: text(start),
        end: end.map(text),
    }
}

fn put_with_lease(key: &'static str) -> Put {
    Put {
        key: text(key),
        value: Some(text("v")),
        lease: Some(LEASE.0),
        prev_kv: false,
    }
}

fn revoke(spans: &[Span]) -> LeaseOp {
    LeaseOp::Revoke {
        lease: LEASE,
        spans: spans.to_vec(),
        lessor: Some(LessorId(3)),
        keys: Vec::new(),
    }
}

#[test]
fn a_lease_concerns_its_home_and_the_shards_that_have_it() {
    let table = table(Partitioning::Range, &[text("h"), text("p")]);
    let [second, third] = [GroupId(FIRST.0 - 1), GroupId(FIRST.0 - 2)];
    let planned = |op: LeaseOp| plan(&table, Request::Command(&Command::Txn(lease_txn(op)))).unwrap();
    let parts = |op: LeaseOp| match planned(op) {
        Plan::TwoPhase(parts) => parts.each().clone(),
        other => panic!("{other:?}"),
    };
    let (lease, ttl, lessor) = (LEASE, 60, LessorId(3));
    for at_home in [LeaseOp::Grant { lease, ttl }, LeaseOp::TakeOver { lessor }, revoke(&[])] {
        assert_eq!(planned(at_home), Plan::One(FIRST));
    }
    let attach = LeaseOp::Attach {
        lease,
        span: span("h", Some("p")),
    };
    let same = lease_txn(attach.clone());
    assert_eq!(parts(attach), BTreeMap::from([(FIRST, same.clone()), (second, same)]));
    // The home compares what it knows; each other shard compares its own span with the table's.
    let known = revoke(&[span("h", None)]);
    let each = [
        (FIRST, lease_txn(known.clone())),
        (second, lease_txn(revoke(&[span("h", Some("p"))]))),
        (third, lease_txn(revoke(&[span("p", None)]))),
    ];
    assert_eq!(parts(known), BTreeMap::from(each));
    let stale = revocation(&table, lease, vec![span("c", Some("h"))], None);
    assert_eq!(stale, None, "the home was split at c, and the table does not know it");
}

#[test]
fn a_revocation_may_touch_any_number_of_shards() {
    let table = wide(TXN_SHARDS_MAX + 1);
    let everywhere = Command::Txn(lease_txn(revoke(&[Span::default()])));
    assert!(matches!(
        plan(&table, Request::Command(&everywhere)),
        Ok(Plan::TwoPhase(_))
    ));
}

#[test]
fn a_command_needs_its_leases_at_the_shards_of_its_keys() {
    let table = table(Partitioning::Range, &[text("h"), text("p")]);
    let nested = Txn {
        failure: vec![Op::Put(put_with_lease("i"))],
        ..Txn::default()
    };
    let plain = Put {
        lease: Some(0),
        ..put_with_lease("z")
    };
    let txn = Txn {
        success: vec![Op::Put(put_with_lease("a")), Op::Put(plain), Op::Txn(nested)],
        ..Txn::default()
    };
    let found: Vec<_> = leases_elsewhere(&table, &Command::Txn(txn)).into_iter().collect();
    let needed = Attachment {
        lease: LEASE,
        span: span("h", Some("p")),
        epoch: 1,
    };
    assert_eq!(found, [needed]);
    let at_home = Command::Put(put_with_lease("a"));
    assert!(leases_elsewhere(&table, &at_home).is_empty());
}

#[test]
fn a_revoked_lease_is_gone_on_all_shards_with_its_keys_at_one_revision() {
    let mut keyspace = Keyspace::new(table(Partitioning::Range, &[text("h"), text("p")]));
    let (lease, ttl) = (LEASE, 60);
    let mut newest = 1;
    let mut run = |command: Command| {
        newest += 1;
        let answer = keyspace.run(&command, Revision(newest));
        // What the home knows of the lease.
        let known = keyspace.shards[&FIRST].0.lease(LEASE).map(|lease| lease.spans);
        (answer, known)
    };
    let op = |op| Command::Txn(lease_txn(op));
    let put = |key| Command::Put(put_with_lease(key));
    assert!(run(op(LeaseOp::Grant { lease, ttl })).0.is_ok());
    assert!(run(put("a")).0.is_ok(), "the home has the lease");
    assert_eq!(
        run(put("i")).0,
        Err(OpError::LeaseNotFound),
        "it must be attached first"
    );
    for attached in [span("h", Some("p")), span("p", None)] {
        assert!(run(op(LeaseOp::Attach { lease, span: attached })).0.is_ok());
    }
    assert!(run(put("i")).0.is_ok());
    let (answer, known) = run(put("z"));
    assert!(answer.is_ok());
    let revoke = LeaseOp::Revoke {
        lease,
        spans: known.unwrap(),
        lessor: None,
        keys: Vec::new(),
    };
    let (answer, known) = run(op(revoke));
    let (revision, result) = answer.unwrap();
    let deleted = OpResult::Txn {
        succeeded: true,
        results: vec![(revision, OpResult::Lease { deleted: 3 })],
    };
    assert_eq!((result, known), (deleted, None));
    for key in ["a", "i", "z"] {
        assert_eq!(run(put(key)).0, Err(OpError::LeaseNotFound), "{key}");
    }
    let all = Range::of(everything());
    let (_, left) = keyspace.read(Request::Range(&all), revision).unwrap();
    assert_eq!(left, OpResult::Range(Default::default()));
}

#[test]
fn broken_rules_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::ReadAcceptsEarlierAttempt.fails(a_late_answer_as_of_an_earlier_revision_is_not_taken));
}
