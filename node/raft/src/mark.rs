//! Coverage marks: rare branches report when they are taken, so that the simulator can name those that its runs never
//! reached. A search proves nothing about code that it does not run.
//!
//! Without the feature `mutants`, which only tests and `althing-sim` enable, [`Mark::hit`] does nothing.

macro_rules! marks {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A branch that is rarely taken.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mark {
            $($(#[$doc])* $name,)*
        }

        impl Mark {
            /// All marks, in the order of their declaration.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];
        }
    };
}

marks! {
    /// A pre-vote from a lower term was answered with the higher term (pitfall P4).
    PreVoteOfLowerTerm,
    /// A granted pre-vote for an earlier campaign arrived late and did not count (pitfall P4).
    StalePreVoteGrant,
    /// A vote was refused because a leader had been heard recently.
    VoteRefusedInLease,
    /// A leader of an earlier term was told the present term (pitfall P5).
    LowerTermLeaderAnswered,
    /// A leader heard from no majority and stepped down.
    QuorumLost,
    /// A member did not campaign because a committed configuration change was not handed out yet (pitfall P8).
    CampaignWaitsForChange,
    /// A member without a leader learned the commit index from another member (pitfall P9).
    CommitHeardWhileStanding,
    /// A candidate learned in this way that the configuration had changed, and ended its campaign (pitfall P8).
    StoodDownForChange,
    /// A leadership transfer timed out.
    TransferTimedOut,
    /// A leader whose disk does not answer transferred leadership to a voter whose disk does.
    StalledLeaderHandsOver,
    /// No voter took leadership from such a leader, and it stepped down.
    StalledLeaderSteppedDown,
    /// A member whose disk does not answer did not campaign, or refused a pre-vote.
    StalledMemberAbstains,
    /// A leader whose state machine stalls offered leadership to a voter.
    StandingStoreHandsOver,
    /// A successor was told to campaign.
    TransferTold,
    /// A leader sent a last append to a member that leaves.
    Farewell,
    /// An append lay wholly below the commit index.
    AppendBelowCommit,
    /// A follower's tail conflicted with the leader's log and was dropped.
    ConflictingTailDropped,
    /// The refusal of an append was stale (pitfall P28).
    StaleRejection,
    /// A follower's window of appends was full.
    WindowFull,
    /// A follower made no progress since the last heartbeat and was sent a probe.
    StalledFollowerProbed,
    /// A command was refused because too many bytes are uncommitted (pitfall P27).
    ProposalOverLimit,
    /// A forwarded command was dropped.
    ForwardDropped,
    /// A follower needed a snapshot.
    SnapshotNeeded,
    /// A follower was sent entries that are only on disk.
    AppendFromDisk,
    /// A snapshot arrived for a log that had all its entries (pitfall P13).
    SnapshotOfKnownEntries,
    /// A learner lacked entries that it seemed to have acknowledged: an earlier replica of it had, and its answer was
    /// late.
    AcknowledgedByPredecessor,
    /// A member had lost entries that it had acknowledged.
    EntriesLost,
    /// An append arrived while a snapshot was being installed.
    AppendWhileInstalling,
    /// An append was ignored because too many bytes wait for the state machine.
    AppendWhileApplyLags,
    /// A restart found a log that ended before the applied state (pitfall P15).
    BootBehindSnapshot,
    /// A restart found an applied index above the stored commit index (pitfall P16).
    BootCommitRaised,
    /// The write of a tail became durable after the tail had been replaced (pitfall P6).
    WriteOfReplacedTail,
    /// A promise of an earlier term was discarded instead of sent.
    HeldPromiseDropped,
    /// A committed configuration change waited until its commit was durable (pitfall P8).
    ChangeWaitsForDisk,
    /// A configuration change was refused because another one was in progress.
    ChangeRefusedInFlight,
    /// A learner was too far behind to be promoted.
    PromotionRefused,
    /// A read waited for the leader's first commit in its term (pitfall P1).
    ReadWaitsForOwnTerm,
    /// A read round was extended to all members.
    RoundWidened,
    /// Reads were sent to the next leader (pitfall P3).
    ReadsMoveToNextLeader,
    /// A follower requested a read index again.
    ReadAskedAgain,
    /// An answer to an earlier request for a read index came after the next request was sent.
    ReadAnsweredLate,
    /// A read was given up because no leader answered in time.
    ReadGivenUp,
    /// A leader began to hibernate: all present members had agreed.
    Hibernated,
    /// A hibernating leader was woken up.
    LeaderWoke,
    /// A hibernating member learned that its leader no longer leads.
    FollowerWokeWithoutLeader,
    /// A node that hibernating groups rely on fell silent.
    NodeSilent,
    /// A silent node was heard again.
    NodeReturned,
    /// A node with a leaderless group answered the sign of life of a node that it did not know.
    StrangerAnswered,
    /// A node that hibernating groups rely on had restarted.
    NodeRestarted,
    /// A node kept a proposal that the core had not taken, to try it again.
    ProposalHeldAgain,
    /// A leader lost leadership while a request was in progress.
    RequestLostWithLeader,
    /// A received snapshot was discarded.
    SnapshotDiscarded,
    /// A node compacted a log while running.
    LogCut,
    /// A log ended in a torn tail.
    TornTail,
    /// A segment was sealed and a new one begun.
    SegmentSealed,
    /// A segment was recycled.
    SegmentRecycled,
}

impl Mark {
    /// Records that this branch is taken.
    #[cfg(feature = "mutants")]
    pub fn hit(self) {
        HITS.set(HITS.get() | (1 << self as u32));
    }

    /// Records nothing in this build.
    #[cfg(not(feature = "mutants"))]
    pub const fn hit(self) {}

    /// The marks that were hit on this thread since the last call.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn take() -> Vec<Self> {
        let hits = HITS.take();
        Self::ALL
            .iter()
            .copied()
            .filter(|mark| hits & (1 << *mark as u32) != 0)
            .collect()
    }
}

#[cfg(feature = "mutants")]
thread_local! {
    static HITS: std::cell::Cell<u128> = const { std::cell::Cell::new(0) };
}

const _: () = assert!(Mark::ALL.len() <= 128, "one bit each");
