//! Bugs on purpose (mutation testing). Each breaks one rule of this crate, the log, the store, the shards or the request
//! layer. The simulator breaks one at a time and must notice: a search that finds nothing proves something only if it
//! finds the bugs that are there.
//!
//! Without the feature `mutants`, which only tests and `althing-sim` enable, [`Mutant::active`] is a constant and none
//! of this is in the program.

macro_rules! mutants {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A rule that can be broken.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mutant {
            $($(#[$doc])* $name,)*
        }

        impl Mutant {
            /// All rules, in the order of their declaration.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];
        }
    };
}

mutants! {
    /// A leader commits entries of earlier terms by counting copies (Raft paper, figure 8).
    CommitEarlierTerm,
    /// Half of an even number of voters counts as a majority.
    HalfIsMajority,
    /// Entries count as copied to a follower once they were sent.
    CommitWhatIsSent,
    /// A vote is sent before it is durable (pitfall P7).
    VoteBeforePersist,
    /// A candidate asks for votes before its own vote is durable (pitfall P7).
    AskBeforePersist,
    /// A candidate counts its own vote before it is durable.
    LeadBeforePersist,
    /// A member votes for every candidate that asks.
    VoteTwice,
    /// A member votes for a candidate whose log is behind its own.
    VoteForShorterLog,
    /// Members without a leader do not tell each other their commit index.
    CommitIsKeptSecret,
    /// Entries are acknowledged before they are durable (pitfall P7).
    AckBeforePersist,
    /// The write of a tail that has been replaced counts as a write of the new tail (pitfall P6).
    TrustReplacedWrite,
    /// An append is accepted although nothing matches before it.
    AppendWithoutMatch,
    /// Every append truncates the log after its first entry.
    CutTailOnEveryAppend,
    /// A leader whose disk does not answer goes on leading.
    LeadWithoutDisk,
    /// A leader with a stalled disk does not count a voter that campaigns as working, and so does not hand over.
    StallIgnoresCandidates,
    /// A member whose disk does not answer campaigns, and grants pre-votes.
    PromiseWithoutDisk,
    /// A leader whose state machine stalls goes on leading.
    LeadWithoutStore,
    /// A member takes more entries than its state machine applies, without limit.
    TakeWithoutApplying,
    /// A member that lost acknowledged entries goes on as if it had them.
    TrustLostEntries,
    /// A leader answers reads before it has committed in its term (pitfall P1).
    ReadBeforeOwnTerm,
    /// The answer to an earlier round confirms the newest one (pitfall P2).
    ReadByOldRound,
    /// A follower accepts only the answer to its newest request for a read index, and answers no read over a slow
    /// network.
    ReadByNewestQuestion,
    /// A leader confirms its read rounds without other members.
    ReadUnconfirmed,
    /// A leader that loses leadership answers the reads that it could not confirm (pitfall P3).
    ReadAfterLostLeadership,
    /// A configuration change is accepted while another one is in progress (pitfall P8).
    ChangeWhileChanging,
    /// A configuration change is accepted before the leader has committed in its term (Ongaro's correction of 2015).
    ChangeBeforeOwnTerm,
    /// A candidate that learns of a committed configuration change goes on with its campaign (pitfall P8).
    StandThroughChange,
    /// A configuration change takes effect before its commit is durable (pitfall P8).
    ForgetfulChange,
    /// In a joint configuration only the incoming half is counted (Raft thesis, section 4.3).
    JointCountsOneHalf,
    /// No leader ends a joint configuration (pitfall P11).
    JointIsNeverLeft,
    /// A learner with an empty log is promoted.
    PromoteUnready,
    /// A snapshot replaces the log but not the membership (pitfall P13).
    SnapshotWithoutMembers,
    /// A snapshot replaces a log that has more entries (pitfall P13).
    SnapshotOverLongerLog,
    /// An acknowledgement from before a snapshot makes the leader send another snapshot.
    SnapshotOnStaleAck,
    /// A heartbeat carries a commit index beyond what the follower has (pitfall P29).
    HeartbeatBeyondMatch,
    /// A restart trusts the stored commit index although more is applied (pitfall P16).
    CommitBelowApplied,
    /// A restart applies the last entry again.
    ApplyAgain,
    /// A read is served before the state machine has applied its read index.
    ReadBeforeApply,
    /// A restart ignores the promises that this member may have made (pitfall P24).
    SkipQuarantine,
    /// A restart forgets which roster this member had adopted.
    ForgetBallot,
    /// A lease counts from the arrival of the promise instead of from the request (pitfall P22).
    AnchorAtReceipt,
    /// An acknowledgement names the next roster while promises for the last one are alive.
    StampEarly,
    /// Promises are forgotten instead of revoked when a newer roster arrives, so their holders still count them.
    ForgetPromises,
    /// Copies count for a commit whichever roster their holder takes part in.
    CountUnstamped,
    /// Commits do not wait for responders.
    SkipResponders,
    /// A member reads locally before it has everything that was committed under older rosters.
    SkipSafeIndex,
    /// A responder looks for the newest write of a key among committed entries only.
    CommittedOnly,
    /// Promises of learners count for a lease.
    CountLearners,
    /// Leases have no margin for clocks that run fast or slow.
    NoDriftMargin,
    /// A promise counts although it was revoked while it was in flight.
    AcceptLateGrant,
    /// A promise counts although it was requested before a restart, and so timed by another clock.
    SkipIncarnation,
    /// A new leader commits entries of earlier terms before the promises for older rosters are dead.
    ShowUncovered,
    /// A promise counts after it has expired.
    IgnoreExpiry,
    /// A leader hibernates although a follower lacks entries.
    HibernateWithLaggard,
    /// A leader hibernates before all present members have agreed.
    HibernateUnasked,
    /// Hibernating members ignore that their leader's node is silent (pitfall P26).
    SleepThroughSilence,
    /// A hibernating leader ignores that an absent member has returned (pitfall P26).
    SleepThroughReturn,
    /// A hibernating leader answers reads without a read round.
    ReadAsleep,
    /// A node takes the result of a command that an earlier process of it proposed for the result of its own request.
    AnswerOfAnotherBoot,
    /// A request that a lost leader may have replicated is reported as certainly refused.
    LostMeansRefused,
    /// A committed request can still time out, and then gets a second response from the state machine.
    TimeoutAfterCommit,
    /// The log is compacted beyond what the state machine has made durable (pitfall P14).
    CompactUndurable,
    /// The log is compacted although a member still needs the entries.
    CutBehindTransfer,
    /// The log reports writes as durable without a sync.
    SkipSync,
    /// A segment is sealed without a sync.
    SealWithoutSync,
    /// The oldest segment is freed although it holds live records.
    FreeLiveSegment,
    /// A new segment does not begin with the hard states of the groups.
    SegmentWithoutStates,
    /// Revisions that were requested from a sequencer under an earlier leadership are used.
    StampsOutliveLeadership,
    /// A command gets a revision that was requested before the command arrived.
    EarlierTicketServes,
    /// A shard counts as settled although a request for revisions is still in flight.
    ResolveForgetsTickets,
    /// A shard returns keys that it does not own.
    ForeignKeysRead,
    /// A shard changes keys that it does not own.
    ForeignKeysWritten,
    /// A shard accepts commands while it is sealed, to be merged into its neighbour.
    SealedTakesCommands,
    /// Reads ignore the locks of transactions over several shards.
    LockedKeysRead,
    /// Writes ignore the locks of transactions over several shards.
    LockedKeysWritten,
    /// If a transaction is decided several times, the last decision counts.
    LastDecisionStands,
    /// A revision that does not exist yet can be compacted.
    FutureCompacted,
    /// Recovery frees the locks of a transaction without asking for its decision.
    RecoveryPresumesAbort,
    /// A shard absorbs its neighbour before every replica has all of it durably.
    AbsorbUnconfirmed,
    /// A sequencer allocates revisions without confirming that it still leads.
    SequencerUnconfirmed,
    /// A new sequencer leader begins below the ceiling that it finds.
    SequencerBelowCeiling,
    /// A request counts as a confirmation for a leader of another term than the sender knows.
    WitnessOfAnyTerm,
    /// A range at a revision is read without waiting for the commands that the shard was given before it.
    ReadUnsettled,
    /// A sequenced shard answers a serializable read at a revision without knowing that it exists.
    UnknownRevisionRead,
    /// The header of a read of one shard has that shard's revision, not the keyspace's.
    HeaderOfShard,
    /// The sequencer is asked for a header's revision while the shard is read, not before.
    HeaderAfterRead,
    /// A member answers reads of a shard before its replica has applied what the shard's leader named.
    SettledUnapplied,
    /// Decisions of transactions are forgotten while their coordinator still runs them.
    CleanUpTheLiving,
    /// A client learns that its transaction succeeded before the decision is recorded.
    AckBeforeDecision,
    /// A decision is forgotten before all participants have finished.
    ForgetBeforeFinish,
    /// A transaction asks for its revision before its participants have prepared.
    StampBeforePrepare,
    /// A shard counts as settled although its leader has not confirmed that it still leads.
    ResolveUnconfirmed,
    /// A shard that was split off starts before the split is durable.
    ChildBeforeDurable,
    /// A replica is closed even if it has changed since the scheduler looked at it.
    CloseWithoutGuard,
    /// A replica is closed before the group that took its state over is durable.
    CloseBeforeDurable,
    /// A replica that comes back to a member forgets the votes that it cast there before.
    ForgetVoteOfRetired,
    /// Watches get a shard's changes although a transaction may still commit before them.
    WatchUnsettled,
    /// A replica counts as so far as its shard's leader was, whatever it has applied.
    ResolveWithoutIndex,
    /// A watch begins behind its start revision, not at it.
    WatchBehindStart,
    /// A watch that joins others misses the recent changes that it still needs.
    JoinWithoutPast,
    /// A new lessor gives the leases of earlier ones no time to be renewed.
    InheritWithoutTime,
    /// A lease is revoked at its home only, so its keys on other shards stay.
    RevokeAtHome,
    /// A lease that does not exist can be attached to a shard.
    AttachUnknownLease,
    /// A lease that an earlier lessor found expired is revoked, although the present one gave it more time.
    ExpireForAnother,
    /// A lease is reported as missing because a shard that did not know it was merged into its home.
    LeaseLostInMerge,
    /// A read that restarted at a newer revision accepts a late response to its earlier attempt.
    ReadAcceptsEarlierAttempt,
    /// The shard map learns that a shard has moved for a merge only after the shard's transactions have ended.
    MergeHidesMove,
    /// A request that waits for certain transactions to end also waits for later ones.
    WaitForLaterLocks,
    /// Of several requests that wait for a lock, the latest one gets it first.
    LatestTakesTheLock,
    /// A shard that stopped preparing transactions for an operation never starts again.
    DrainIsNeverEnded,
    /// A new keyspace or sequencer serves with as few voters as happen to answer.
    CreateWithFewVoters,
    /// A member without a keyspace's first shard shows the term of the meta group.
    TermOfAnyGroup,
}

impl Mutant {
    /// Whether it is a rule of read leases: only runs with leases can reveal it.
    #[must_use]
    pub fn of_leases(self) -> bool {
        (Self::SkipQuarantine..=Self::IgnoreExpiry).contains(&self)
    }

    /// Whether it is a rule of hibernation.
    #[must_use]
    pub fn of_hibernation(self) -> bool {
        (Self::HibernateWithLaggard..=Self::ReadAsleep).contains(&self)
    }

    /// Whether it is a rule of shards: only runs with several of them can reveal it.
    #[must_use]
    pub fn of_shards(self) -> bool {
        (Self::StampsOutliveLeadership..=Self::DrainIsNeverEnded).contains(&self)
    }

    /// Whether it is a rule about waiting time: only many requests for the same keys can reveal it.
    #[must_use]
    pub fn of_waiting(self) -> bool {
        (Self::WaitForLaterLocks..=Self::DrainIsNeverEnded).contains(&self)
    }

    /// Whether only runs with many keyspaces reveal it.
    #[must_use]
    pub fn of_tenants(self) -> bool {
        (Self::CreateWithFewVoters..=Self::TermOfAnyGroup).contains(&self)
    }

    /// Whether this rule is broken on the current thread.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn active(self) -> bool {
        ACTIVE.get() == Some(self)
    }

    /// Always false in this build.
    #[cfg(not(feature = "mutants"))]
    #[must_use]
    pub const fn active(self) -> bool {
        false
    }

    /// Breaks this rule, and no other, on the current thread; `None` restores all rules.
    #[cfg(feature = "mutants")]
    pub fn set(mutant: Option<Self>) {
        ACTIVE.set(mutant);
    }

    /// Whether `test` fails while this rule is broken, as the test of the rule must.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn fails(self, test: fn()) -> bool {
        Self::set(Some(self));
        let outcome = std::panic::catch_unwind(test);
        Self::set(None);
        outcome.is_err()
    }
}

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}
