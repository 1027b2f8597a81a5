//! Workloads for a keyspace of four shards under faults: nested transactions, deletions of ranges, and the patterns
//! that show known anomalies of sharded stores.
//!
//! A run is judged by a replay: all writes, in the order of revisions, on one state machine with all the keys, must give
//! the answers that clients had, in an order that agrees with real time.

mod cluster;
mod replay;
mod requests;

use crate::mutant::{Broken, Mutant};
use crate::{Profile, Report};
use althing_raft::mutant::Mutant as CoreMutant;
use serde::{Deserialize, Serialize};
use std::fmt;

pub(crate) use cluster::RequestChoice;
pub(crate) use replay::CallRecord;

/// A rule of the protocol that can be broken on purpose.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// A sequencer answers only after its leadership was confirmed.
    SequencerConfirms,
    /// A new leader of the sequencer starts above the ceiling.
    StartsAboveCeiling,
    /// A client learns of a transaction's success only after the decision.
    AckAfterDecision,
    /// Reads wait for locks.
    ReadsHeedLocks,
    /// A read waits for earlier commands that wait for their revisions.
    ReadsWaitForTickets,
    /// A read waits until its shard's leader has confirmed its leadership.
    ReadsConfirm,
    /// A leader does not use its revisions after it has lost its leadership.
    StampsDieWithLeadership,
    /// A recovery asks for the decision before it releases locks.
    RecoveryAsks,
    /// A decision is forgotten only after all participants have finished.
    ForgetLast,
    /// A decision is forgotten only when its transaction has no coordinator any more.
    ForgetTheDead,
    /// A transaction asks for its revision only after all participants have prepared.
    StampAfterPrepare,
    /// Waiting requests get a lock in the order in which they came.
    LocksGoInOrder,
}

impl Rule {
    /// All of them.
    pub const ALL: [Self; 12] = [
        Self::SequencerConfirms,
        Self::StartsAboveCeiling,
        Self::AckAfterDecision,
        Self::ReadsHeedLocks,
        Self::ReadsWaitForTickets,
        Self::ReadsConfirm,
        Self::StampsDieWithLeadership,
        Self::RecoveryAsks,
        Self::ForgetLast,
        Self::ForgetTheDead,
        Self::StampAfterPrepare,
        Self::LocksGoInOrder,
    ];

    /// The bug in production code that breaks it.
    #[must_use]
    pub fn mutant(self) -> Mutant {
        Mutant::Core(match self {
            Self::SequencerConfirms => CoreMutant::SequencerUnconfirmed,
            Self::StartsAboveCeiling => CoreMutant::SequencerBelowCeiling,
            Self::AckAfterDecision => CoreMutant::AckBeforeDecision,
            Self::ReadsHeedLocks => CoreMutant::LockedKeysRead,
            Self::ReadsWaitForTickets => CoreMutant::ResolveForgetsTickets,
            Self::ReadsConfirm => CoreMutant::ResolveUnconfirmed,
            Self::StampsDieWithLeadership => CoreMutant::StampsOutliveLeadership,
            Self::RecoveryAsks => CoreMutant::RecoveryPresumesAbort,
            Self::ForgetLast => CoreMutant::ForgetBeforeFinish,
            Self::ForgetTheDead => CoreMutant::CleanUpTheLiving,
            Self::StampAfterPrepare => CoreMutant::StampBeforePrepare,
            Self::LocksGoInOrder => CoreMutant::LatestTakesTheLock,
        })
    }
}

/// The requests that clients make.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Requests of all kinds.
    Mixed,
    /// Writers increase one key and then one on another shard. No reader may see the second increase without the first.
    LongFork,
    /// Reads of all shards. After each, an idle shard gets a new leader at once and then a write, which must have a
    /// later revision than the read.
    IdleRead,
    /// Clients use a lock: the client with the oldest key holds it. The keys lie on different shards.
    Mutex,
    /// Many clients write the same keys of two shards, and one client reads them. Nothing fails, and no request may
    /// wait for long.
    HotPair,
}

impl Workload {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Mixed, Self::LongFork, Self::IdleRead, Self::Mutex, Self::HotPair];

    /// Runs one seed. The report's case can be [repeated](crate::repeat) and [shrunk](crate::shrink()).
    #[must_use]
    pub fn report(self, seed: u64, mutant: Option<Mutant>, trace: bool) -> Report {
        let run = crate::Run {
            mutant,
            trace,
            ..crate::Run::of(Profile::Shards, seed)
        };
        crate::run::judge(run, self.scenario(seed), None)
    }
}

/// What to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    /// Determines the whole run.
    pub seed: u64,
    /// The requests that clients make.
    pub workload: Workload,
    /// The rule that is broken, if any.
    pub broken: Option<Rule>,
}

/// What a run exercised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Requests that were answered with a result.
    pub done: u64,
    /// Requests that certainly had no effect.
    pub refused: u64,
    /// Requests with an unknown outcome.
    pub unknown: u64,
    /// Writes over several shards that were begun.
    pub spread: u64,
    /// Reads that were answered.
    pub reads: u64,
    /// Requests that met a lock.
    pub blocked: u64,
    /// Recoveries of locks, and how many of them found a commit.
    pub recovered: (u64, u64),
    /// Elections, and how many of them were the sequencer's.
    pub elections: (u64, u64),
    /// Members that crashed.
    pub crashes: u64,
    /// Events.
    pub events: u64,
}

impl Counts {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: Self) {
        self.done += other.done;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.spread += other.spread;
        self.reads += other.reads;
        self.blocked += other.blocked;
        self.recovered.0 += other.recovered.0;
        self.recovered.1 += other.recovered.1;
        self.elections.0 += other.elections.0;
        self.elections.1 += other.elections.1;
        self.crashes += other.crashes;
        self.events += other.events;
    }
}

/// A violated guarantee.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation(pub String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Runs one seed.
///
/// # Errors
/// The first violated guarantee.
pub fn run(run: Run) -> Result<Counts, Violation> {
    let _broken = Broken::by(run.broken.map(Rule::mutant));
    crate::run::caught(|| cluster::run(run))
        .and_then(|verdict| verdict)
        .map_err(Violation)
}
