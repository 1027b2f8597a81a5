//! Two-phase commit of one write over several shards.

use crate::route::{Parts, Prepared};
use crate::txn::{Answer, CommandKind, Failure, Propose};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use althing_store::ops::{Decision, OpResult, Revision, ShardCommand, ShardResult, TxnId};
use std::collections::{BTreeMap, BTreeSet};

/// Ticks after the deadline for which a decided transaction is still brought to its shards. After that, recoveries free
/// its locks.
const LATE_TICKS_MAX: u32 = 100;

/// The order in which shards are asked to prepare.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// All at once, and none waits for a lock: for the first attempt.
    Together,
    /// One after another, by id, and each may wait for locks: for a transaction that has met a lock before.
    InTurn,
}

/// What happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// A proposal was answered.
    Answered {
        /// The shard.
        group: GroupId,
        /// Kind of the command.
        asked: CommandKind,
        /// Its outcome.
        answer: Answer,
    },
    /// The sequencer gave a revision; `None`: it did not.
    Stamped(Option<Revision>),
    /// Time to retry what has failed.
    Tick,
    /// The client's deadline has passed.
    Deadline,
}

/// What to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Propose a command in a shard.
    Propose(Propose),
    /// Request [`Parts::revision_count`] revisions from the sequencer, now.
    Stamp,
    /// Answer the client. Only once. The revision is for the answer's header.
    Answer(Result<(Revision, OpResult), Failure>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    /// Shards evaluate their parts and lock the keys.
    Preparing {
        /// Not asked yet.
        next: BTreeSet<GroupId>,
        /// Asked and not answered.
        asked: BTreeSet<GroupId>,
    },
    /// All have locked. A revision was requested, or will be at the next tick.
    Stamping { asked: bool },
    /// The coordinator records the decision.
    Deciding {
        decision: Decision,
        /// Proposed and not answered.
        asked: bool,
        /// Whether an earlier proposal of it may still take effect.
        unsure: bool,
    },
    /// All shards get the decision.
    Finishing { decision: Decision },
    /// The coordinator may forget the decision.
    Forgetting,
    /// Nothing is left to do.
    Done,
}

/// Runs one transaction. The module [`txn`](crate::txn) has its rules.
#[derive(Clone, Debug)]
pub struct Transaction {
    id: TxnId,
    /// Keeps the decision. One of the participants, so that it cannot be merged away before it has finished.
    coordinator: GroupId,
    parts: Parts,
    order: Order,
    phase: Phase,
    prepared: BTreeMap<GroupId, Prepared>,
    /// Shards that may hold locks and have not confirmed that they are finished.
    holding: BTreeSet<GroupId>,
    /// Those of them that were sent the decision and have not answered.
    told: BTreeSet<GroupId>,
    results: BTreeMap<GroupId, Option<Box<OpResult>>>,
    failure: Option<Failure>,
    answered: bool,
    /// Whether a decision was ever proposed, so that there may be one to forget.
    decided: bool,
    late_ticks: Option<u32>,
    /// Only under [`Mutant::StampBeforePrepare`].
    early_stamp: Option<Revision>,
}

impl Transaction {
    /// Begins a transaction. The id must never have been used.
    ///
    /// # Panics
    /// If there are no parts.
    #[must_use]
    pub fn new(id: TxnId, parts: Parts, order: Order) -> (Self, Vec<Output>) {
        let groups: BTreeSet<GroupId> = parts.each().keys().copied().collect();
        let coordinator = *groups.first().expect("invariant: a request has parts");
        let mut this = Self {
            id,
            coordinator,
            parts,
            order,
            phase: Phase::Preparing {
                next: groups,
                asked: BTreeSet::new(),
            },
            prepared: BTreeMap::new(),
            holding: BTreeSet::new(),
            told: BTreeSet::new(),
            results: BTreeMap::new(),
            failure: None,
            answered: false,
            decided: false,
            late_ticks: None,
            early_stamp: None,
        };
        let mut out = Vec::new();
        out.extend(Mutant::StampBeforePrepare.active().then_some(Output::Stamp));
        this.prepare(&mut out);
        (this, out)
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> TxnId {
        self.id
    }

    /// The shard that keeps the decision.
    #[must_use]
    pub fn coordinator(&self) -> GroupId {
        self.coordinator
    }

    /// Whether there is nothing left to do.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    /// Takes what happened.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Answered { group, asked, answer } => match asked {
                CommandKind::Prepare => self.prepare_answered(group, answer, out),
                CommandKind::Decide => self.decide_answered(answer, out),
                CommandKind::Finish => self.finish_answered(group, answer, out),
                CommandKind::Forget => {
                    self.told.remove(&group);
                    if matches!(answer, Answer::Did(_)) && self.phase == Phase::Forgetting {
                        self.phase = Phase::Done;
                    }
                }
            },
            Input::Stamped(revision) => self.stamped(revision, out),
            Input::Tick => self.tick(out),
            Input::Deadline => self.deadline(out),
        }
    }

    fn propose(&self, group: GroupId, asked: CommandKind, command: ShardCommand, out: &mut Vec<Output>) {
        let waits = asked == CommandKind::Prepare && self.order == Order::InTurn;
        out.push(Output::Propose(Propose {
            group,
            asked,
            waits,
            command,
        }));
    }

    fn answer(&mut self, answer: Result<(Revision, OpResult), Failure>, out: &mut Vec<Output>) {
        if !self.answered {
            self.answered = true;
            out.push(Output::Answer(answer));
        }
    }

    /// Asks the next shards to prepare, and goes on when all have answered.
    fn prepare(&mut self, out: &mut Vec<Output>) {
        let Phase::Preparing { next, asked } = &mut self.phase else {
            return;
        };
        let mut ask = Vec::new();
        if self.failure.is_none() {
            while let Some(group) = next.first().copied() {
                if self.order == Order::InTurn && !(asked.is_empty() && ask.is_empty()) {
                    break;
                }
                next.remove(&group);
                ask.push(group);
            }
        }
        asked.extend(&ask);
        let all_answered = asked.is_empty();
        for group in ask {
            let command = ShardCommand::Prepare {
                txn: self.id,
                coordinator: self.coordinator,
                part: self.parts.each()[&group].clone(),
            };
            self.holding.insert(group);
            self.propose(group, CommandKind::Prepare, command, out);
        }
        if all_answered {
            match self.failure {
                Some(failure) => self.abort(failure, out),
                None => {
                    self.phase = Phase::Stamping { asked: true };
                    out.push(Output::Stamp);
                }
            }
        }
    }

    fn prepare_answered(&mut self, group: GroupId, answer: Answer, out: &mut Vec<Output>) {
        let Phase::Preparing { asked, .. } = &mut self.phase else {
            // The transaction was given up before this shard answered. The shard may have locked its keys after it was
            // told so.
            if matches!(answer, Answer::Did(_)) && matches!(self.phase, Phase::Finishing { .. }) {
                self.told.remove(&group);
                self.holding.insert(group);
                self.finish(out);
            }
            return;
        };
        if !asked.remove(&group) {
            return;
        }
        let failure = match answer {
            Answer::Did(ShardResult::Prepared { verdicts, errors }) => {
                self.prepared.insert(group, Prepared { verdicts, errors });
                None
            }
            Answer::Refused(error) => {
                self.holding.remove(&group);
                Some(Failure::of(error, group))
            }
            Answer::NotDone => {
                self.holding.remove(&group);
                Some(Failure::NotDone)
            }
            Answer::Did(_) | Answer::Unknown => Some(Failure::NotDone),
        };
        self.failure = self.failure.or(failure);
        // The client need not wait for the other shards, unless it will repeat the same attempt: those would pile up in the log
        // of a slow one.
        if let Some(failure) = self
            .failure
            .filter(|failure| !matches!(failure, Failure::Moved | Failure::NotDone))
        {
            self.answer(Err(failure), out);
        }
        self.prepare(out);
    }

    fn stamped(&mut self, revision: Option<Revision>, out: &mut Vec<Output>) {
        if self.phase != (Phase::Stamping { asked: true }) {
            self.early_stamp = revision.filter(|_| Mutant::StampBeforePrepare.active());
            return;
        }
        let Some(revision) = self.early_stamp.or(revision) else {
            self.phase = Phase::Stamping { asked: false };
            return;
        };
        match self.parts.commit(&self.prepared, revision) {
            Err(mismatch) => self.abort(mismatch.into(), out),
            Ok(Err(error)) => self.abort(Failure::Refused(error), out),
            Ok(Ok(decision)) => {
                self.phase = Phase::Deciding {
                    decision,
                    asked: false,
                    unsure: false,
                };
                self.decide(out);
                if Mutant::AckBeforeDecision.active() {
                    let (succeeded, results) = (true, Vec::new());
                    self.answer(Ok((revision, OpResult::Txn { succeeded, results })), out);
                }
            }
        }
    }

    fn decide(&mut self, out: &mut Vec<Output>) {
        let Phase::Deciding { decision, asked, .. } = &mut self.phase else {
            return;
        };
        if !std::mem::replace(asked, true) {
            self.decided = true;
            let command = ShardCommand::Decide {
                txn: self.id,
                decision: decision.clone(),
            };
            self.propose(self.coordinator, CommandKind::Decide, command, out);
        }
    }

    fn decide_answered(&mut self, answer: Answer, out: &mut Vec<Output>) {
        let Phase::Deciding { asked, unsure, .. } = &mut self.phase else {
            return;
        };
        *asked = false;
        match answer {
            Answer::Did(ShardResult::Decided(decision)) => {
                if decision == Decision::Abort {
                    // A recovery has aborted it, because its locks were old.
                    self.answer(Err(Failure::NotDone), out);
                }
                self.begin_finish(decision, out);
            }
            Answer::Refused(error) if !*unsure => {
                let failure = Failure::of(error, self.coordinator);
                self.abort(failure, out);
            }
            Answer::NotDone | Answer::Refused(_) => {}
            Answer::Did(_) | Answer::Unknown => *unsure = true,
        }
    }

    /// Ends the transaction without effect. Only while no commit that was proposed can take effect.
    fn abort(&mut self, failure: Failure, out: &mut Vec<Output>) {
        self.answer(Err(failure), out);
        self.begin_finish(Decision::Abort, out);
    }

    fn begin_finish(&mut self, decision: Decision, out: &mut Vec<Output>) {
        self.phase = Phase::Finishing { decision };
        self.finish(out);
    }

    /// Sends the decision to the shards that do not have it, and goes on when all have finished.
    fn finish(&mut self, out: &mut Vec<Output>) {
        let Phase::Finishing { decision } = &self.phase else {
            return;
        };
        let decision = decision.clone();
        for group in self.holding.clone() {
            if self.told.insert(group) {
                let command = ShardCommand::Finish {
                    txn: self.id,
                    decision: decision.clone(),
                };
                self.propose(group, CommandKind::Finish, command, out);
            }
        }
        if !self.holding.is_empty() {
            return;
        }
        if let Decision::Commit { revision, .. } | Decision::CommitBatch { revision, .. } = decision {
            let answer = self.merged(revision);
            self.answer(answer, out);
        }
        if self.decided {
            self.phase = Phase::Forgetting;
            self.forget(out);
        } else {
            self.phase = Phase::Done;
        }
    }

    fn merged(&self, revision: Revision) -> Result<(Revision, OpResult), Failure> {
        let mut results = BTreeMap::new();
        for (group, result) in &self.results {
            // A recovery has finished the transaction on this shard, and the result is gone.
            let result = result.as_deref().ok_or(Failure::Lost { revision })?;
            results.insert(*group, result.clone());
        }
        Ok(self.parts.merge(&results, revision)?)
    }

    fn finish_answered(&mut self, group: GroupId, answer: Answer, out: &mut Vec<Output>) {
        if !matches!(self.phase, Phase::Finishing { .. }) || !self.told.remove(&group) {
            return;
        }
        match answer {
            Answer::Did(ShardResult::Finished(result)) => {
                self.holding.remove(&group);
                self.results.insert(group, result);
                if Mutant::ForgetBeforeFinish.active() {
                    self.forget(out);
                }
                self.finish(out);
            }
            // The next tick tries again.
            Answer::Did(_) | Answer::Refused(_) | Answer::NotDone | Answer::Unknown => {}
        }
    }

    fn forget(&mut self, out: &mut Vec<Output>) {
        if self.told.insert(self.coordinator) {
            let command = ShardCommand::Forget { txn: self.id };
            self.propose(self.coordinator, CommandKind::Forget, command, out);
        }
    }

    fn tick(&mut self, out: &mut Vec<Output>) {
        if let Some(ticks) = &mut self.late_ticks {
            *ticks += 1;
            if *ticks > LATE_TICKS_MAX {
                self.phase = Phase::Done;
                return;
            }
        }
        match &mut self.phase {
            Phase::Stamping { asked } => {
                if !std::mem::replace(asked, true) {
                    out.push(Output::Stamp);
                }
            }
            // The client's deadline has passed, and nothing has happened yet.
            Phase::Deciding {
                asked: false,
                unsure: false,
                ..
            } if self.late_ticks.is_some() => self.abort(Failure::TimedOut, out),
            Phase::Deciding { .. } => self.decide(out),
            Phase::Finishing { .. } => self.finish(out),
            Phase::Forgetting => self.forget(out),
            Phase::Preparing { .. } | Phase::Done => {}
        }
    }

    fn deadline(&mut self, out: &mut Vec<Output>) {
        self.late_ticks.get_or_insert(0);
        match &self.phase {
            Phase::Preparing { .. } | Phase::Stamping { .. } => self.abort(Failure::TimedOut, out),
            // No proposal is under way or of unknown outcome, so no commit can take effect any more.
            Phase::Deciding {
                asked: false,
                unsure: false,
                ..
            } => self.abort(Failure::TimedOut, out),
            Phase::Deciding { .. } => self.answer(Err(Failure::Unknown), out),
            Phase::Finishing { decision } => {
                let failure = match decision {
                    Decision::Commit { revision, .. } | Decision::CommitBatch { revision, .. } => {
                        Failure::Lost { revision: *revision }
                    }
                    Decision::Abort => Failure::TimedOut,
                };
                self.answer(Err(failure), out);
            }
            Phase::Forgetting | Phase::Done => {}
        }
    }
}
