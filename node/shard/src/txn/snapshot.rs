//! One read at one revision, over several shards or of one shard in a sequenced keyspace.

use crate::route::{Mismatch, Parts};
use crate::txn::Failure;
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use althing_store::compare_holds;
use althing_store::ops::{
    Compare, CompareTarget, KeyRange, KeyValue, Op, OpError, OpResult, Range, RangeResult, Revision, Txn, TxnId,
};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// Most times that a read begins again because its revision was compacted meanwhile.
const RESTARTS_MAX: u32 = 3;

/// What happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadInput {
    /// The newest revision that the sequencer has given out; `None`: it did not answer.
    Newest(Option<Revision>),
    /// A shard's answers to its ranges, in order; `None` if it could not be asked.
    Answered {
        /// The shard.
        group: GroupId,
        /// The attempt in [`ReadOutput::Read`].
        attempt: u32,
        /// What it found, or why it refused.
        answer: Option<Result<Vec<RangeResult>, OpError>>,
    },
    /// Time to retry what has failed.
    Tick,
    /// The client's deadline has passed.
    Deadline,
}

/// What to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadOutput {
    /// Ask the sequencer for its newest revision, now.
    Newest,
    /// Ask a shard. It must first settle all revisions that it was given (`Event::Resolve`, begun after this output),
    /// and then read and respect locks.
    Read {
        /// The shard.
        group: GroupId,
        /// Counts the revisions that the read has used. A late answer for an earlier one is ignored.
        attempt: u32,
        /// The ranges, each at a revision.
        ranges: Vec<Range>,
    },
    /// A transaction has locked some of the keys. The next tick asks the shard again. If this takes long, the
    /// transaction needs a recovery.
    Blocked {
        /// The shard.
        group: GroupId,
        /// The transaction.
        txn: TxnId,
        /// The shard that keeps its decision.
        coordinator: GroupId,
    },
    /// Answer the client. Only once. The revision is for the answer's header.
    Answer(Result<(Revision, OpResult), Failure>),
}

/// What is being read.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Round {
    /// Nothing yet. The sequencer was asked, or will be at the next tick.
    Newest { asked: bool },
    /// The keys of all comparisons.
    Compares,
    /// The ranges of the branches that are taken.
    Ops { path: Vec<bool> },
    /// The read was answered.
    Done,
}

/// The state of one shard in this round.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    Asked,
    /// The next tick asks it again.
    Failed,
    Answered(VecDeque<RangeResult>),
}

/// Runs one read. The module [`txn`](crate::txn) has its rules.
#[derive(Clone, Debug)]
pub struct SnapshotRead {
    parts: Parts,
    revision: Revision,
    round: Round,
    shards: BTreeMap<GroupId, Part>,
    restarts: u32,
}

impl SnapshotRead {
    /// Begins a read.
    ///
    /// # Panics
    /// If the request could write.
    #[must_use]
    pub fn new(parts: Parts) -> (Self, Vec<ReadOutput>) {
        assert!(parts.whole().read_only(), "invariant: what writes is a transaction");
        let this = Self {
            parts,
            revision: Revision(0),
            round: Round::Newest { asked: true },
            shards: BTreeMap::new(),
            restarts: 0,
        };
        (this, vec![ReadOutput::Newest])
    }

    /// Whether it was answered.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.round == Round::Done
    }

    /// Takes what happened.
    pub fn step(&mut self, input: ReadInput, out: &mut Vec<ReadOutput>) {
        match input {
            ReadInput::Newest(newest) => {
                if self.round != (Round::Newest { asked: true }) {
                    return;
                }
                match newest {
                    None => self.round = Round::Newest { asked: false },
                    Some(revision) => {
                        self.revision = revision;
                        self.begin(Round::Compares, out);
                    }
                }
            }
            ReadInput::Answered { group, attempt, answer } => {
                if attempt == self.restarts || Mutant::ReadAcceptsEarlierAttempt.active() {
                    self.answered(group, answer, out);
                }
            }
            ReadInput::Tick => self.tick(out),
            ReadInput::Deadline => {
                if !self.is_done() {
                    self.end(Err(Failure::TimedOut), out);
                }
            }
        }
    }

    fn end(&mut self, answer: Result<(Revision, OpResult), Failure>, out: &mut Vec<ReadOutput>) {
        self.round = Round::Done;
        self.shards.clear();
        out.push(ReadOutput::Answer(answer));
    }

    /// The ranges that a shard is asked for in this round, in the order of its part.
    fn ranges(&self, group: GroupId) -> Vec<Range> {
        let part = &self.parts.each()[&group];
        let mut ranges = Vec::new();
        match &self.round {
            Round::Newest { .. } | Round::Done => {}
            Round::Compares => each_txn(part, &mut |txn| {
                let asked = txn.compares.iter().filter(|compare| !is_empty(&compare.keys));
                ranges.extend(asked.map(|compare| self.compared(compare)));
            }),
            Round::Ops { path } => {
                let mut collect = |range: &Range| {
                    if !answers_itself(range) {
                        let revision = range.revision.filter(|asked| asked.0 > 0).or(Some(self.revision));
                        ranges.push(Range {
                            revision,
                            ..range.clone()
                        });
                    }
                    RangeResult::default()
                };
                run(part, &mut path.iter().copied(), true, self.revision, &mut collect);
            }
        }
        ranges
    }

    fn compared(&self, compare: &Compare) -> Range {
        let by_value = matches!(compare.target, CompareTarget::Value(_));
        Range {
            revision: Some(self.revision),
            keys_only: !by_value,
            ..Range::of(compare.keys.clone())
        }
    }

    fn ask(&self, group: GroupId, ranges: Vec<Range>) -> ReadOutput {
        let attempt = self.restarts;
        ReadOutput::Read { group, attempt, ranges }
    }

    fn begin(&mut self, round: Round, out: &mut Vec<ReadOutput>) {
        self.round = round;
        self.shards.clear();
        for group in self.parts.each().keys().copied().collect::<Vec<_>>() {
            let ranges = self.ranges(group);
            let part = if ranges.is_empty() {
                Part::Answered(VecDeque::new())
            } else {
                out.push(self.ask(group, ranges));
                Part::Asked
            };
            self.shards.insert(group, part);
        }
        self.go_on(out);
    }

    fn answered(
        &mut self,
        group: GroupId,
        answer: Option<Result<Vec<RangeResult>, OpError>>,
        out: &mut Vec<ReadOutput>,
    ) {
        let wanted = self.ranges(group).len();
        let Entry::Occupied(mut part) = self.shards.entry(group) else {
            return;
        };
        if *part.get() != Part::Asked {
            return;
        }
        part.insert(Part::Failed);
        match answer {
            None => {}
            Some(Ok(results)) if results.len() == wanted => {
                part.insert(Part::Answered(results.into()));
                self.go_on(out);
            }
            Some(Ok(_)) => {
                let (wanted, found) = ("an answer to every range", "another number");
                self.end(Err(Mismatch { wanted, found }.into()), out);
            }
            Some(Err(OpError::Compacted)) if self.chose_all() && self.restarts < RESTARTS_MAX => {
                self.restarts += 1;
                self.shards.clear();
                self.round = Round::Newest { asked: true };
                out.push(ReadOutput::Newest);
            }
            Some(Err(OpError::Locked { txn, coordinator })) => out.push(ReadOutput::Blocked {
                group,
                txn,
                coordinator,
            }),
            Some(Err(error)) => self.end(Err(Failure::of(error, group)), out),
        }
    }

    /// Whether the client named no revision itself.
    fn chose_all(&self) -> bool {
        let mut chose = true;
        each_txn(self.parts.whole(), &mut |txn| {
            chose &= txn.success.iter().chain(&txn.failure).all(|op| match op {
                Op::Range(range) => range.revision.is_none_or(|asked| asked.0 <= 0),
                Op::Put(_) | Op::Delete(_) | Op::Lease(_) | Op::Txn(_) => true,
            });
        });
        chose
    }

    fn tick(&mut self, out: &mut Vec<ReadOutput>) {
        if let Round::Newest { asked } = &mut self.round
            && !std::mem::replace(asked, true)
        {
            out.push(ReadOutput::Newest);
        }
        let failed = self.shards.iter().filter(|(_, part)| **part == Part::Failed);
        for group in failed.map(|(group, _)| *group).collect::<Vec<_>>() {
            let ranges = self.ranges(group);
            out.push(self.ask(group, ranges));
            self.shards.insert(group, Part::Asked);
        }
    }

    /// Ends the round if every shard has answered.
    fn go_on(&mut self, out: &mut Vec<ReadOutput>) {
        let mut answers = BTreeMap::new();
        for (group, part) in &self.shards {
            match part {
                Part::Asked | Part::Failed => return,
                Part::Answered(results) => answers.insert(*group, results.clone()),
            };
        }
        match self.round.clone() {
            Round::Newest { .. } | Round::Done => {}
            Round::Compares => {
                let path = self.path(&mut answers);
                let mut refused = None;
                let mut look = |range: &Range| {
                    let asked = range.revision.unwrap_or_default();
                    if asked > self.revision {
                        refused = refused.or(Some(OpError::FutureRevision));
                    } else if asked.0 < 0 {
                        refused = refused.or(Some(OpError::Compacted));
                    }
                    RangeResult::default()
                };
                run(
                    self.parts.whole(),
                    &mut path.iter().copied(),
                    true,
                    self.revision,
                    &mut look,
                );
                if let Some(error) = refused {
                    self.end(Err(Failure::Refused(error)), out);
                } else {
                    self.begin(Round::Ops { path }, out);
                }
            }
            Round::Ops { path } => {
                let results = answers.into_iter().map(|(group, mut answers)| {
                    let mut next = |range: &Range| {
                        if answers_itself(range) {
                            RangeResult::default()
                        } else {
                            answers.pop_front().unwrap_or_default()
                        }
                    };
                    let part = &self.parts.each()[&group];
                    let result = run(part, &mut path.iter().copied(), true, self.revision, &mut next);
                    (group, result)
                });
                let merged = self.parts.merge(&results.collect(), self.revision);
                let answer = merged.map(|(_, result)| (self.revision, result));
                self.end(answer.map_err(Failure::from), out);
            }
        }
    }

    /// The branches that are taken, according to the comparisons.
    fn path(&self, answers: &mut BTreeMap<GroupId, VecDeque<RangeResult>>) -> Vec<bool> {
        // What all shards have found for each comparison, in depth-first order.
        let mut found: Vec<Vec<KeyValue>> = Vec::new();
        for (group, part) in self.parts.each() {
            let mut at = 0;
            each_txn(part, &mut |txn| {
                for compare in &txn.compares {
                    if found.len() <= at {
                        found.push(Vec::new());
                    }
                    if !is_empty(&compare.keys) {
                        let results = answers.get_mut(group).and_then(VecDeque::pop_front);
                        found[at].extend(results.unwrap_or_default().kvs);
                    }
                    at += 1;
                }
            });
        }
        let mut found = found.into_iter();
        let mut path = Vec::new();
        each_txn(self.parts.whole(), &mut |txn| {
            let mut holds = true;
            for compare in &txn.compares {
                let kvs = found.next().unwrap_or_default();
                holds &= if kvs.is_empty() {
                    compare_holds(compare, None)
                } else {
                    kvs.iter().all(|kv| compare_holds(compare, Some(kv)))
                };
            }
            path.push(holds);
        });
        path
    }
}

/// Whether the range cannot contain a key.
fn is_empty(keys: &KeyRange) -> bool {
    match keys {
        KeyRange::Between(start, end) => start >= end,
        KeyRange::Single(_) | KeyRange::From(_) | KeyRange::Part { .. } => false,
    }
}

/// Whether a range finds nothing on any shard at any revision.
fn answers_itself(range: &Range) -> bool {
    is_empty(&range.keys) && range.revision.is_none_or(|asked| asked.0 <= 0)
}

/// Visits all transactions in depth-first order (`Decision::Commit`).
fn each_txn<'t>(txn: &'t Txn, visit: &mut impl FnMut(&'t Txn)) {
    visit(txn);
    for op in txn.success.iter().chain(&txn.failure) {
        if let Op::Txn(inner) = op {
            each_txn(inner, visit);
        }
    }
}

/// Runs a read-only transaction with these branches; `read` answers its ranges.
fn run(
    txn: &Txn,
    branches: &mut impl Iterator<Item = bool>,
    taken: bool,
    revision: Revision,
    read: &mut impl FnMut(&Range) -> RangeResult,
) -> OpResult {
    let succeeded = branches.next().unwrap_or_default();
    let mut results = Vec::new();
    for (chosen, branch) in [(succeeded, &txn.success), (!succeeded, &txn.failure)] {
        let taken = taken && chosen;
        for op in branch {
            match op {
                Op::Range(range) if taken => results.push((revision, OpResult::Range(read(range)))),
                Op::Txn(inner) => {
                    let result = run(inner, branches, taken, revision, read);
                    if taken {
                        // etcd leaves the header of a nested transaction empty.
                        results.push((Revision(0), result));
                    }
                }
                Op::Range(_) | Op::Put(_) | Op::Delete(_) | Op::Lease(_) => {}
            }
        }
    }
    OpResult::Txn { succeeded, results }
}
