//! The fault that is made for each alert, and what happens in an hour of normal work. Pure.

use std::time::Duration;

/// Time between two scrapes, and between two evaluations: the chart's default.
pub(super) const INTERVAL: Duration = Duration::from_secs(15);
/// What is left of a `for` of an hour or more in the runs with faults.
const CUT_TO: &str = "2m";
/// So many times as fast runs the clock of the member that has to forecast. It needs five hours of its own for that, and
/// [`CUT_TO`] is an hour for it.
pub(super) const HASTE: i32 = 30;

/// The `for` that takes the place of this one in the runs with faults, if it is too long to wait for.
pub(super) fn cut(lasting: &str) -> Option<&'static str> {
    lasting.ends_with(['h', 'd', 'w']).then_some(CUT_TO)
}

/// What goes wrong in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    MembersDown(u8),
    PodsLost,
    Unreachable,
    NoRoomToGrow,
    LeaderStalls,
    Crowd,
    TooManyRequests,
    SlowSyncs,
    StoreHangs,
    ValuesLost,
    CrashesRecorded,
    VolumeFills,
    SteadyGrowth,
    ManyKeys,
    QuotaReached,
    BackupVolumeFull,
    BackupsDamaged,
    OperatorDown,
    VersionSkipped,
    CertificateEnds,
    ClaimsForbidden,
    Paused,
    PutsWithoutQuorum,
    DiskOverloaded,
    TooManyReplicas,
    HomeLost,
    PoolFull,
    PoolMissing,
}

/// An alert with the fault that is made for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    /// The alert's name.
    pub alert: &'static str,
    /// Members of its cluster before the fault.
    pub(super) members: u8,
    pub(super) fault: Fault,
    /// The fault, for a person.
    pub(super) what: &'static str,
}

const fn run(alert: &'static str, members: u8, fault: Fault, what: &'static str) -> Run {
    Run {
        alert,
        members,
        fault,
        what,
    }
}

/// The runs for the alerts of 0.1.0.
pub const RUNS: [Run; 28] = *ALL_RUNS.first_chunk().expect("invariant: none is removed");

/// At least one run for each alert. New ones go last.
#[rustfmt::skip]
pub const ALL_RUNS: &[Run] = &[
    run("AlthingMemberDown", 5, Fault::MembersDown(1), "one of five members is killed"),
    run("AlthingNoLeader", 3, Fault::MembersDown(2), "two of three members are killed"),
    run("AlthingNoLeader", 3, Fault::PodsLost, "all pods are deleted, and new ones find no node"),
    run("AlthingKeyspaceDown", 3, Fault::MembersDown(2), "two of three members are killed"),
    run("AlthingShardsWithoutLeader", 3, Fault::Unreachable, "the others cannot reach one member"),
    run("AlthingQuorumAtRisk", 3, Fault::MembersDown(1), "one of three members is killed"),
    run("AlthingMembersMissing", 3, Fault::NoRoomToGrow, "two more members find no node"),
    run("AlthingLeaderChangesOften", 3, Fault::LeaderStalls, "each leader is stopped for 4 s"),
    run("AlthingClientsWait", 1, Fault::Crowd, "silent clients take all connections"),
    run("AlthingKeyspaceLimited", 1, Fault::TooManyRequests, "clients exceed the limit of requests"),
    run("AlthingRequestsFailing", 3, Fault::PutsWithoutQuorum, "clients write to the last of three members"),
    run("AlthingSlowFsync", 1, Fault::SlowSyncs, "each sync takes 200 ms"),
    run("AlthingApplyLag", 3, Fault::StoreHangs, "the files of a follower's state store hang"),
    run("AlthingSaturated", 1, Fault::DiskOverloaded, "clients write all the time, and each sync takes 200 ms"),
    run("AlthingDataCorrupt", 1, Fault::ValuesLost, "the value log of the only member is emptied"),
    run("AlthingDamageFound", 1, Fault::ValuesLost, "the value log of the only member is emptied"),
    run("AlthingVolumeAlmostFull", 1, Fault::VolumeFills, "a file leaves a tenth of the volume"),
    run("AlthingFullSoon", 1, Fault::SteadyGrowth, "keys fill the quota in 20 hours of a fast clock"),
    run("AlthingMemoryAlmostFull", 1, Fault::ManyKeys, "keys fill 85 % of the key index"),
    run("AlthingWritesRefused", 1, Fault::QuotaReached, "keys fill the quota"),
    run("AlthingBackupFailing", 1, Fault::BackupVolumeFull, "the volume for backups is full"),
    run("AlthingRestoreTestFailing", 1, Fault::BackupsDamaged, "a byte of the backup is changed"),
    run("AlthingOperatorNotLeading", 0, Fault::OperatorDown, "the operator is killed"),
    run("AlthingClusterNotReady", 1, Fault::VersionSkipped, "the declared version skips releases"),
    run("AlthingLayoutNotReady", 1, Fault::TooManyReplicas, "a layout has more replicas than there are members"),
    run("AlthingCertificatesEnd", 1, Fault::CertificateEnds, "a provided certificate has five days left"),
    run("AlthingStepRefused", 1, Fault::ClaimsForbidden, "a quota forbids the volumes of new members"),
    run("AlthingClusterPaused", 1, Fault::Paused, "the cluster is paused"),
    run("AlthingShardSuspended", 1, Fault::CrashesRecorded, "the member starts with a record of crashes in one shard"),
    run("AlthingMemberSick", 3, Fault::StoreHangs, "the files of a follower's state store hang"),
    run("AlthingBackupOverdue", 1, Fault::BackupVolumeFull, "the volume for backups is full"),
    run("AlthingStandbyBehind", 1, Fault::HomeLost, "the home of a standby is lost"),
    run("AlthingPoolFull", 1, Fault::PoolFull, "the only cluster that a pool may have takes no claim"),
    run("AlthingClaimUnbound", 1, Fault::PoolMissing, "a claim names no pool that exists"),
];

impl Run {
    /// The namespace of its cluster. Several alerts may have the same fault.
    pub(super) fn namespace(&self) -> String {
        let fault = format!("{:?}", self.fault).to_lowercase().replace(['(', ')'], "");
        format!("{}-{fault}", self.alert.trim_start_matches("Althing").to_lowercase())
    }
}

/// What people and programs do to a healthy cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Chore {
    Compact,
    Defragment,
    Shards(u32),
    Members(u8),
    RollingRestart,
    DeletePod,
    RestartOperator,
}

impl Chore {
    pub(super) fn what(self) -> String {
        match self {
            Self::Compact => "compaction".to_owned(),
            Self::Defragment => "defragmentation".to_owned(),
            Self::Shards(shards) => format!("to {shards} shards"),
            Self::Members(members) => format!("to {members} members"),
            Self::RollingRestart => "rolling restart".to_owned(),
            Self::DeletePod => "a pod is deleted".to_owned(),
            Self::RestartOperator => "the operator restarts".to_owned(),
        }
    }
}

/// The chores of an hour, each with its minute. The compactions are those of a kube-apiserver.
pub(super) fn hour() -> Vec<(u32, Chore)> {
    let mut chores = vec![
        (3, Chore::Shards(4)),
        (8, Chore::RollingRestart),
        (17, Chore::Defragment),
        (22, Chore::Members(5)),
        (28, Chore::RollingRestart),
        (37, Chore::DeletePod),
        (42, Chore::RestartOperator),
        (46, Chore::Members(3)),
        (52, Chore::Shards(2)),
    ];
    chores.extend((5..60).step_by(5).map(|minute| (minute, Chore::Compact)));
    chores.sort_by_key(|(minute, _)| *minute);
    chores
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_waits_of_an_hour_or_more_are_cut() {
        assert_eq!(
            ["30s", "30m", "1h", "1d"].map(cut),
            [None, None, Some("2m"), Some("2m")]
        );
    }
}
