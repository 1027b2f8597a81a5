//! The reasons of conditions. Scripts and health checks match on their names, so none is ever renamed.

use std::fmt;

macro_rules! reasons {
    ($($name:ident,)+) => {
        /// Why a condition has its status. `docs/reference/conditions.md` has the meanings.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Reason {
            $(#[doc = concat!("`", stringify!($name), "`")] $name,)+
            /// A step of a cluster's plan is under way. It has [its word](crate::model::Step::word).
            Step(&'static str),
        }

        impl Reason {
            /// The word in a status.
            #[must_use]
            pub const fn word(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                    Self::Step(word) => word,
                }
            }

            /// The one with this word, unless that is a step's.
            pub(crate) fn of_word(word: &str) -> Option<Self> {
                [$(Self::$name,)+].into_iter().find(|reason| reason.word() == word)
            }
        }
    };
}

reasons! {
    // Reasons of several kinds
    AsDeclared, NoDamage, NotAsDeclared, Invalid, Paused, Hibernating, NotBootstrapped, NoLeader, NotObserved,
    ClusterNotFound, ClusterDeleting, NotSupported, Refused, Conflict, StepFailed, StepRefused, NameTaken, Creating,
    Dropping,
    // RaftCluster
    Serving, QuorumHolds, SpaceLasts, NoSpareVoter, QuorumLost, DataLost, DataCorrupt, LastVoter, NoMemberReady,
    FirstMember, MemberStarting, MemberTerminating, MemberPending, MemberFailing, MemberSilent, MemberNotReady,
    MembersMissing, NodeLost, LearnerBehind, LearnerSilent, Draining, NoHome, FinishingGrowth, NoSuccessor,
    RestartPending, WouldLoseQuorum, ShardAtRisk, UnknownMember, OtherCluster, RetainedVolume, VolumeGrowing,
    VolumeTerminating, VolumesDeleted, VersionRefused, VersionPending, PodSpecRefused, WritesRefused, FullSoon,
    NoMemberAnswers, NodeEach, NodeShared, OneVoter, OneNodeHoldsQuorum, NoVoterSeen, VotersUnknown, Deleting,
    PodRefused, PlannedChange, Settling, QuotasOvercommitted, MemberUnreachable, ShardSuspended,
    ConnectionsOvercommitted,
    // Certificates
    Valid, NotSigned, CertificatePending, EndsSoon, Ended, AuthorityChanges, ClientsMove, CertificateRefused,
    SecretUnavailable, TlsHeld,
    // ShardLayout
    Sequencing, Splitting, Merging, Moving, Resharding, Loading, QuotaExceeded, TooFewMembers, KeyspaceTaken,
    PortTaken, PartitioningDiffers, ClientCARefused, PortNotServed, ServicePending, DeliveryRefused, UsersRefused,
    Frozen, TenantDeleted, TenantNotFound, TenantDiffers, RevocationPending, UpgradePending, Suspended,
    // Backups and restores
    Waiting, Running, Complete, Failed, Following, JobRefused, JobFailing, AnotherRestore, NoRoom, Stopping, BackedUp,
    NoBackup, Idle, BackupFailed, FollowFailed, TestFailed, Restoring, RestoreFailed, SharedLocation,
    NoLocation, LocationPending, HomeElsewhere, HandingOver,
    // Migrations
    LayoutNotFound, NoCommonCA, AwaitingSwitch, SourceInUse, LaterWrites, Moved, AnotherMigration, SourceUnwatched,
    SourceUnreachable,
    // Pools and claims
    PoolNotFound, PoolFull, ClusterPending, QuotaRefused, NamespaceDiffers, MoveBlocked, RollingOut, RolloutStopped,
}

impl Reason {
    /// Whether a word from a status is one of these reasons.
    #[must_use]
    pub fn includes(reasons: &[Self], word: &str) -> bool {
        reasons.iter().any(|reason| word == reason.word())
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl PartialEq<Reason> for String {
    fn eq(&self, reason: &Reason) -> bool {
        self == reason.word()
    }
}
