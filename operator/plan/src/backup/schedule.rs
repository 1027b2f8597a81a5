//! Plans a `RaftBackupSchedule`: which backup or test begins next, and which finished ones are forgotten.
//!
//! Full backups begin at intervals. If every change is saved too, there is always one run that follows the keyspace. It never
//! ends by itself, and is replaced now and then.

use std::time::Duration;

use super::conditions;
use super::run::Work;
use crate::layout::ClusterSeen;
use crate::{ConditionState, ConditionStatus, Reason};

/// How long one run follows the keyspace. The next one has the program of the operator's own release, and goes on where the
/// last one stopped.
pub const FOLLOW: Duration = Duration::from_secs(86_400);
/// When a failed backup or test is tried again. The Job has had its own tries by then, so the cause lasts.
pub const RETRY: Duration = Duration::from_secs(900);
/// How many finished runs of each kind of work stay, to find the cause of a failure.
const HISTORY: usize = 3;

/// What is declared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// From one full backup to the next.
    pub every: Duration,
    /// Whether changes are saved as they happen.
    pub continuous: bool,
    /// From one test to the next; `None` for no tests.
    pub test_every: Option<Duration>,
    /// Whether nothing begins.
    pub paused: bool,
}

/// How far a backup or test is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RunPhase {
    /// It has not ended.
    Open {
        /// Why it cannot work now.
        trouble: Option<String>,
    },
    /// It is done.
    Complete,
    /// It has failed.
    Failed {
        /// Why.
        message: String,
    },
}

/// A backup or test that the schedule has made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunSeen {
    /// The name of its object.
    pub name: String,
    /// What it does.
    pub work: Work,
    /// When it began.
    pub began: Duration,
    /// How far it is.
    pub phase: RunPhase,
    /// Whether the schedule was edited after it began.
    pub is_outdated: bool,
    /// Whether it saved another keyspace than is declared now, or to another place. So it restores nothing of this one.
    pub is_elsewhere: bool,
}

impl RunSeen {
    fn is_open(&self) -> bool {
        matches!(self.phase, RunPhase::Open { .. })
    }
}

/// A step. Each is safe to repeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScheduleStep {
    /// Begin a backup or a test.
    Begin(Work),
    /// Delete the object of a backup or test, and its Job. What is in the storage stays.
    Forget {
        /// The object's name.
        name: String,
        /// What it did.
        work: Work,
    },
}

impl ScheduleStep {
    /// The kind of work that it is about.
    #[must_use]
    pub fn work(&self) -> Work {
        match self {
            Self::Begin(work) | Self::Forget { work, .. } => *work,
        }
    }
}

/// What to do now, and how it stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchedulePlan {
    /// The steps.
    pub steps: Vec<ScheduleStep>,
    /// When something is due next, if that is known.
    pub next: Option<Duration>,
    /// The conditions in the status.
    pub conditions: Vec<ConditionState>,
    /// When the newest full backup began that is complete.
    pub last_backup: Option<Duration>,
    /// When the newest test began that succeeded.
    pub last_test: Option<Duration>,
}

impl SchedulePlan {
    /// The same plan after the API server has refused a step. What is due does not begin until a person changes something.
    #[must_use]
    pub fn refused(self, message: &str) -> Self {
        self.degraded(Reason::StepRefused, message)
    }

    /// The same plan for a cluster that has only standbys.
    #[must_use]
    pub fn of_standbys(self) -> Self {
        let message = "the cluster has only standbys, which their homes save";
        let conditions = conditions([(ConditionStatus::False, Reason::HomeElsewhere, message); 3]);
        Self { conditions, ..self }
    }

    /// The same plan, with conditions that ask for a person.
    #[must_use]
    pub fn degraded(self, reason: Reason, message: &str) -> Self {
        use ConditionStatus::{False, True};
        let conditions = conditions([False, False, True].map(|status| (status, reason, message)));
        Self { conditions, ..self }
    }
}

/// Decides what to do now. `cluster` is `None` if there is no such RaftCluster.
#[must_use]
pub fn plan(schedule: &Schedule, cluster: Option<ClusterSeen>, runs: &[RunSeen], now: Duration) -> SchedulePlan {
    plan_by(schedule, &|began| began + schedule.every, cluster, runs, now)
}

/// As [`plan`]. `next_full` says when a full backup is due after one that began at a time.
#[must_use]
pub fn plan_by(
    schedule: &Schedule,
    next_full: &dyn Fn(Duration) -> Duration,
    cluster: Option<ClusterSeen>,
    runs: &[RunSeen],
    now: Duration,
) -> SchedulePlan {
    let mut steps = forgotten(runs);
    let mut next = None;
    let hindrance = hindrance(schedule, cluster);
    let follows = schedule.continuous && hindrance.is_none();
    steps.extend(replaced(follows, runs, now));
    if hindrance.is_none() {
        for (work, due) in due(schedule, next_full, runs) {
            if due <= now {
                steps.push(ScheduleStep::Begin(work));
            } else {
                next = Some(next.map_or(due, |next: Duration| next.min(due)));
            }
        }
    }
    SchedulePlan {
        steps,
        next,
        conditions: assess(schedule, runs, hindrance),
        last_backup: complete(runs, Work::Backup).map(|run| run.began),
        last_test: complete(runs, Work::RestoreTest).map(|run| run.began),
    }
}

/// What begins next, and when. Nothing is due while the same work is under way.
#[must_use]
pub fn due(schedule: &Schedule, next_full: &dyn Fn(Duration) -> Duration, runs: &[RunSeen]) -> Vec<(Work, Duration)> {
    let is_saved = complete(runs, Work::Backup).is_some();
    let again = |work: Work, every: Duration| match newest(runs, work) {
        None => Some(Duration::ZERO),
        Some(run) => match run.phase {
            RunPhase::Open { .. } => None,
            RunPhase::Complete if run.is_elsewhere => Some(Duration::ZERO),
            RunPhase::Complete if work == Work::Backup => Some(next_full(run.began)),
            RunPhase::Complete => Some(run.began + every),
            // The edit may be the cure.
            RunPhase::Failed { .. } if run.is_outdated => Some(Duration::ZERO),
            RunPhase::Failed { .. } => Some(run.began + RETRY),
        },
    };
    // Before the first full backup there is nothing to test, and a follower would have to make one of its own.
    let follow = (schedule.continuous && is_saved).then(|| again(Work::Follow, FOLLOW));
    let test = schedule.test_every.filter(|_| is_saved);
    let all = [
        (Work::Backup, again(Work::Backup, schedule.every)),
        (Work::Follow, follow.flatten()),
        (
            Work::RestoreTest,
            test.and_then(|every| again(Work::RestoreTest, every)),
        ),
    ];
    all.into_iter().filter_map(|(work, due)| Some((work, due?))).collect()
}

/// What gives way to another one, which begins when it is gone: followers that are not wanted any more, are old, or go by an
/// earlier declaration; and what cannot work as it was declared then.
fn replaced(follows: bool, runs: &[RunSeen], now: Duration) -> Vec<ScheduleStep> {
    let gives_way = |run: &&RunSeen| match (&run.phase, run.work) {
        (RunPhase::Open { .. }, Work::Follow) => {
            // An adopted one may have come beside the schedule's own.
            let is_surplus =
                newest(runs, Work::Follow).is_some_and(|newest| newest.is_open() && newest.name != run.name);
            !follows || is_surplus || run.is_outdated || run.began + FOLLOW <= now
        }
        (RunPhase::Open { trouble }, Work::Backup | Work::Restore | Work::RestoreTest) => {
            run.is_outdated && trouble.is_some()
        }
        (RunPhase::Complete | RunPhase::Failed { .. }, _) => false,
    };
    let old = runs.iter().filter(gives_way);
    old.map(|run| ScheduleStep::Forget {
        name: run.name.clone(),
        work: run.work,
    })
    .collect()
}

/// Runs of one kind of work, newest first.
fn sorted(runs: &[RunSeen], work: Work) -> Vec<&RunSeen> {
    let mut runs: Vec<&RunSeen> = runs.iter().filter(|run| run.work == work).collect();
    runs.sort_by(|one, other| (other.began, &other.name).cmp(&(one.began, &one.name)));
    runs
}

fn newest(runs: &[RunSeen], work: Work) -> Option<&RunSeen> {
    sorted(runs, work).into_iter().next()
}

fn complete(runs: &[RunSeen], work: Work) -> Option<&RunSeen> {
    let mut runs = sorted(runs, work).into_iter();
    runs.find(|run| run.phase == RunPhase::Complete && !run.is_elsewhere)
}

/// Finished runs beyond the newest few. The newest complete one stays: the next one is due some time after it.
fn forgotten(runs: &[RunSeen]) -> Vec<ScheduleStep> {
    let old = |work| {
        let kept = complete(runs, work);
        let finished = sorted(runs, work).into_iter();
        let finished = finished.filter(|run| !run.is_open());
        let old = finished.skip(HISTORY).filter(move |run| Some(*run) != kept);
        old.map(move |run| ScheduleStep::Forget {
            name: run.name.clone(),
            work,
        })
    };
    Work::ALL.into_iter().flat_map(old).collect()
}

/// Why nothing begins.
struct Hindrance {
    reason: Reason,
    message: &'static str,
    /// Whether only an edit helps.
    stuck: bool,
}

fn hindrance(schedule: &Schedule, cluster: Option<ClusterSeen>) -> Option<Hindrance> {
    let is = |reason, message, stuck| Some(Hindrance { reason, message, stuck });
    match cluster {
        None => is(
            Reason::ClusterNotFound,
            "there is no such RaftCluster in this namespace; declare it, or change spec.clusterRef",
            true,
        ),
        Some(_) if schedule.paused => is(
            Reason::Paused,
            "spec.paused is true: no backup begins until it is false",
            false,
        ),
        Some(cluster) if cluster.deleting => is(Reason::ClusterDeleting, "the cluster is being deleted", false),
        Some(cluster) if !cluster.bootstrapped => is(
            Reason::NotBootstrapped,
            "the cluster is not bootstrapped yet, or is being restored",
            false,
        ),
        Some(cluster) if cluster.hibernating => is(
            Reason::Hibernating,
            "spec.members of the cluster is 0: nothing changes that could be saved",
            false,
        ),
        Some(_) => None,
    }
}

fn assess(schedule: &Schedule, runs: &[RunSeen], hindrance: Option<Hindrance>) -> Vec<ConditionState> {
    use ConditionStatus::{False, True};
    let under_way = runs.iter().find(|run| run.is_open() && run.work != Work::Follow);
    let (progressing, what) = match under_way {
        Some(run) => (True, format!("{} is under way", run.name)),
        None => (False, "nothing is under way but what is always".to_owned()),
    };
    let progress = if under_way.is_some() {
        Reason::Running
    } else {
        Reason::Idle
    };
    let failed = failure(schedule, runs);
    let (reason, message) = match (&failed, &hindrance, complete(runs, Work::Backup)) {
        (_, Some(hindrance), _) if hindrance.stuck => (hindrance.reason, hindrance.message.to_owned()),
        (Some((reason, message)), _, _) => (*reason, message.clone()),
        (None, Some(hindrance), _) => (hindrance.reason, hindrance.message.to_owned()),
        (None, None, None) => (Reason::NoBackup, "the first backup is not complete yet".to_owned()),
        (None, None, Some(saved)) => (Reason::BackedUp, format!("{} is the newest full backup", saved.name)),
    };
    let is_stuck = failed.is_some() || hindrance.as_ref().is_some_and(|hindrance| hindrance.stuck);
    // A schedule that is paused, or whose cluster is stopped, is as declared.
    let ready = if is_stuck || reason == Reason::NoBackup || reason == Reason::NotBootstrapped {
        False
    } else {
        True
    };
    let degraded = if is_stuck { True } else { False };
    conditions([
        (ready, reason, message.as_str()),
        (progressing, progress, what.as_str()),
        (degraded, reason, message.as_str()),
    ])
}

/// Why backups or tests fail: one cannot work now, or the last one that has ended did fail.
fn failure(schedule: &Schedule, runs: &[RunSeen]) -> Option<(Reason, String)> {
    let mut in_use = Work::ALL.into_iter().filter(|work| is_used(schedule, *work));
    in_use.find_map(|work| failing(runs, work))
}

/// Whether the schedule does this work.
fn is_used(schedule: &Schedule, work: Work) -> bool {
    match work {
        Work::Backup => true,
        Work::Follow => schedule.continuous,
        Work::RestoreTest => schedule.test_every.is_some(),
        Work::Restore => false,
    }
}

/// The same for one kind of work. A new try does not end a failure before it has succeeded.
fn failing(runs: &[RunSeen], work: Work) -> Option<(Reason, String)> {
    let reason = match work {
        Work::Backup => Reason::BackupFailed,
        Work::Follow => Reason::FollowFailed,
        Work::Restore | Work::RestoreTest => Reason::TestFailed,
    };
    let last = sorted(runs, work).into_iter().find_map(|run| match &run.phase {
        RunPhase::Open { trouble: None } => None,
        RunPhase::Open { trouble: Some(trouble) } => Some(Some(format!("{} cannot work: {trouble}", run.name))),
        RunPhase::Complete => Some(None),
        RunPhase::Failed { message } => Some(Some(format!("{} has failed: {message}", run.name))),
    });
    last.flatten().map(|message| (reason, message))
}

/// Whether this work of the schedule fails.
#[must_use]
pub fn is_failing(schedule: &Schedule, runs: &[RunSeen], work: Work) -> bool {
    is_used(schedule, work) && failing(runs, work).is_some()
}
