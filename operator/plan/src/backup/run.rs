//! Plans one `RaftBackup` or `RaftRestore`.
//!
//! A restore closes its keyspace at once, and not only when its Job has found a node and pulled an image: a client that
//! writes one key before that would make the restore impossible. A test of a backup is a restore whose keyspace is deleted
//! when the Job has ended. From before its Job until then it has a finalizer, so that the keyspace also goes if the
//! test is deleted.

use althing_admin::transfer::{cluster_in_use, is_loading};
use althing_admin::{KeyspaceRequest, KeyspaceState, KeyspaceStatus, LayoutStatus};
use althing_crds::names::{DEFAULT_KEYSPACE, TEST_KEYSPACE};

use super::conditions;
use crate::layout::{ClusterSeen, ObservedMap, Obstacle};
use crate::{ConditionState, ConditionStatus, Reason};

/// How many times the size of the saved keyspace each member must have free for a test. The keys pass through the log
/// too, and clients go on to write.
const ROOM_FACTOR: u64 = 2;
/// The unit of sizes in messages.
const MIB: u64 = 1 << 20;

/// What the Job does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Work {
    /// Saves all keys.
    Backup,
    /// Saves changes as they happen.
    Follow,
    /// Loads a keyspace.
    Restore,
    /// Loads a keyspace that is deleted afterwards.
    RestoreTest,
}

impl Work {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Backup, Self::Follow, Self::Restore, Self::RestoreTest];

    /// One word for programs.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Backup => "Backup",
            Self::Follow => "Follow",
            Self::Restore => "Restore",
            Self::RestoreTest => "RestoreTest",
        }
    }

    /// Whether it loads a keyspace, and so depends on the shard map.
    #[must_use]
    pub fn loads(self) -> bool {
        match self {
            Self::Backup | Self::Follow => false,
            Self::Restore | Self::RestoreTest => true,
        }
    }
}

/// What is declared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wanted {
    /// What to do.
    pub work: Work,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the keyspace.
    pub keyspace: String,
    /// Name of the keyspace that was saved, if a restore names another one.
    pub saved_keyspace: Option<String>,
}

/// What the program has reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// The newest revision that it saved or restored.
    pub revision: Option<i64>,
    /// How many changes.
    pub changes: Option<i64>,
    /// How many bytes.
    pub bytes: Option<i64>,
    /// Whether the users did not come along, so that a restored keyspace serves every client.
    pub users_missing: bool,
}

/// The Job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JobSeen {
    /// There is none.
    Absent,
    /// No pod of it works yet, for no known reason.
    Starting,
    /// It has not ended.
    Running {
        /// Why no pod of it works now: it waits for a node or an image, or has failed and is tried again.
        trouble: Option<String>,
    },
    /// It has done its work.
    Succeeded(Report),
    /// It has given up.
    Failed {
        /// The program's last words.
        message: String,
    },
}

/// The operator's finalizer, which only tests and rollbacks have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Finalizer {
    /// The object does not have it.
    Absent,
    /// The object has it.
    Present,
    /// The object is being deleted, and waits until the operator removes it.
    Awaited,
}

/// The observed state, complete before planning.
#[derive(Clone, PartialEq, Debug)]
pub struct RunObserved {
    /// The cluster; `None` if there is no such RaftCluster.
    pub cluster: Option<ClusterSeen>,
    /// The Job.
    pub job: JobSeen,
    /// The shard map. Only restores need it.
    pub layout: ObservedMap,
    /// An earlier restore of the same keyspace that has not ended.
    pub ahead: Option<String>,
    /// The operator's finalizer on the object.
    pub finalizer: Finalizer,
    /// The least free bytes that a member reports of its volume. Only tests need it, before their Job.
    pub free_bytes: Option<u64>,
    /// Whether the cluster is below the level from which `default` can be loaded.
    pub awaits_upgrade: bool,
    /// Why the cluster's backup location lets no restore of the keyspace begin.
    pub location: Option<Obstacle>,
}

/// A step. Each is safe to repeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RunStep {
    /// Ask the meta group's leader to refuse the keyspace's clients until it is loaded.
    Close(Box<KeyspaceRequest>),
    /// Create the Job.
    Start,
    /// Ask the meta group's leader to delete the keyspace of a test.
    Drop,
    /// Delete the Job of a test, after its pods.
    Stop,
    /// Add the finalizer, so that the deletion of a test waits for that of its keyspace.
    AddFinalizer,
    /// Remove the finalizer.
    RemoveFinalizer,
}

impl RunStep {
    /// One word for programs.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Close(_) => "CloseKeyspace",
            Self::Start => "StartJob",
            Self::Drop => "DropKeyspace",
            Self::Stop => "StopJob",
            Self::AddFinalizer => "AddFinalizer",
            Self::RemoveFinalizer => "RemoveFinalizer",
        }
    }
}

/// How far it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RunState {
    /// It cannot begin or end yet.
    Waiting {
        /// One word for programs.
        reason: Reason,
        /// A sentence for people.
        message: String,
        /// Whether only a person can help.
        stuck: bool,
    },
    /// The Job works, or a step is to be taken.
    Running {
        /// What is done.
        message: String,
    },
    /// The Job saves changes as they happen, and never ends. That is what was declared.
    Following {
        /// What is saved.
        message: String,
    },
    /// The Job cannot work now, and goes on trying.
    Troubled {
        /// Why.
        message: String,
    },
    /// It is done, for good.
    Complete(Report),
    /// It has failed, for good.
    Failed {
        /// Why.
        message: String,
    },
}

impl RunState {
    /// The `phase` in the status.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Waiting { .. } => WAITING,
            Self::Running { .. } | Self::Following { .. } | Self::Troubled { .. } => RUNNING,
            Self::Complete(_) => COMPLETE,
            Self::Failed { .. } => FAILED,
        }
    }

    /// The conditions in the status.
    #[must_use]
    pub fn conditions(&self) -> Vec<ConditionState> {
        use ConditionStatus::{False, True};
        match self {
            Self::Waiting { reason, message, stuck } => {
                let (reason, message) = (*reason, message.as_str());
                let progressing = if *stuck { False } else { True };
                let degraded = if *stuck { True } else { False };
                conditions([
                    (False, reason, message),
                    (progressing, reason, message),
                    (degraded, reason, message),
                ])
            }
            Self::Running { message } => {
                let message = message.as_str();
                conditions([
                    (False, Reason::Running, message),
                    (True, Reason::Running, message),
                    (False, Reason::Running, message),
                ])
            }
            Self::Following { message } => {
                let message = message.as_str();
                conditions([
                    (True, Reason::Following, message),
                    (False, Reason::Following, message),
                    (False, Reason::Following, message),
                ])
            }
            Self::Troubled { message } => {
                let message = message.as_str();
                conditions([
                    (False, Reason::JobFailing, message),
                    (True, Reason::JobFailing, message),
                    (True, Reason::JobFailing, message),
                ])
            }
            Self::Complete(report) => {
                let mut message = match report.revision {
                    Some(revision) => format!("everything up to revision {revision} is there"),
                    None => "it is done".to_owned(),
                };
                if report.users_missing {
                    message += ", but for users and roles";
                }
                let message = message.as_str();
                conditions([
                    (True, Reason::Complete, message),
                    (False, Reason::Complete, message),
                    (False, Reason::Complete, message),
                ])
            }
            Self::Failed { message } => {
                let message = message.as_str();
                conditions([
                    (False, Reason::Failed, message),
                    (False, Reason::Failed, message),
                    (True, Reason::Failed, message),
                ])
            }
        }
    }
}

const WAITING: &str = Reason::Waiting.word();
const RUNNING: &str = Reason::Running.word();
/// The phase of a backup or restore that is done.
pub const COMPLETE: &str = Reason::Complete.word();
/// The phase of one that has failed.
pub const FAILED: &str = Reason::Failed.word();

/// What to do now, and how far it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunPlan {
    /// The step.
    pub step: Option<RunStep>,
    /// The state until it is taken.
    pub state: RunState,
}

impl RunPlan {
    pub(super) fn step(step: RunStep, why: impl Into<String>) -> Self {
        Self {
            step: Some(step),
            state: RunState::Running { message: why.into() },
        }
    }

    pub(super) fn state(state: RunState) -> Self {
        Self { step: None, state }
    }

    pub(super) fn wait(reason: Reason, message: String) -> Self {
        Self::state(RunState::Waiting {
            reason,
            message,
            stuck: false,
        })
    }

    fn stuck(reason: Reason, message: String) -> Self {
        Self::state(RunState::Waiting {
            reason,
            message,
            stuck: true,
        })
    }
}

/// Decides what to do now.
#[must_use]
pub fn plan(wanted: &Wanted, observed: &RunObserved) -> RunPlan {
    plan_for(wanted, observed, &format!("keyspace {}", wanted.keyspace))
}

/// `subject` is what the Job works on, for messages.
fn plan_for(wanted: &Wanted, observed: &RunObserved, subject: &str) -> RunPlan {
    if observed.finalizer == Finalizer::Awaited {
        return abandon(wanted, observed);
    }
    let end = match &observed.job {
        JobSeen::Absent => return begin(wanted, observed),
        JobSeen::Starting => {
            let message = "the pod of the Job starts".to_owned();
            return RunPlan::state(RunState::Running { message });
        }
        JobSeen::Running { trouble: None } => {
            return RunPlan::state(match wanted.work {
                Work::Follow => RunState::Following {
                    message: format!("changes of {subject} are saved as they happen"),
                },
                Work::Backup | Work::Restore | Work::RestoreTest => RunState::Running {
                    message: format!("the Job works on {subject}"),
                },
            });
        }
        JobSeen::Running { trouble: Some(trouble) } => {
            let message = trouble.clone();
            return RunPlan::state(RunState::Troubled { message });
        }
        JobSeen::Succeeded(report) => RunState::Complete(*report),
        JobSeen::Failed { message } => RunState::Failed {
            message: message.clone(),
        },
    };
    match wanted.work {
        Work::Backup | Work::Follow | Work::Restore => RunPlan::state(end),
        // The finalizer goes first: what has ended is not looked at again.
        Work::RestoreTest if observed.finalizer == Finalizer::Present => clean(wanted, observed, released()),
        Work::RestoreTest => clean(wanted, observed, RunPlan::state(end)),
    }
}

/// As [`plan`], for all keyspaces of the cluster. `wanted` names `default`, which a restore closes first and opens last.
#[must_use]
pub fn plan_all(wanted: &Wanted, observed: &RunObserved) -> RunPlan {
    let planned = plan_for(wanted, observed, "all keyspaces");
    if let (Some(RunStep::Close(_)), ObservedMap::Layout(map)) = (&planned.step, &observed.layout)
        && let Some(message) = cluster_in_use(&map.keyspaces)
    {
        return RunPlan::state(RunState::Failed { message });
    }
    planned
}

/// As [`plan`], for a test. It creates its keyspace by [`RunStep::Close`], which the executor marks as temporary. `is_tenant`: a
/// keyspace without that mark has the name, and is never touched.
#[must_use]
pub fn plan_test(wanted: &Wanted, observed: &RunObserved, is_tenant: bool) -> RunPlan {
    let name = &wanted.keyspace;
    let ObservedMap::Layout(map) = &observed.layout else {
        return plan(wanted, observed);
    };
    if is_tenant {
        let mut without = observed.clone();
        if let ObservedMap::Layout(map) = &mut without.layout {
            map.keyspaces.retain(|keyspace| keyspace.name != *name);
        }
        if without.job == JobSeen::Absent {
            let message =
                format!("keyspace {name} is a tenant's; give the test another keyspace, or its schedule another name");
            without.job = JobSeen::Failed { message };
        }
        return plan(wanted, &without);
    }
    let planned = plan(wanted, observed);
    // What an earlier test has left goes before the finalizer comes.
    let is_own = observed.job == JobSeen::Absent && observed.finalizer == Finalizer::Present;
    match planned.step {
        Some(RunStep::Start) => {
            let request = KeyspaceRequest {
                shards: 1,
                loading: true,
                ..KeyspaceRequest::default()
            };
            RunPlan::step(
                RunStep::Close(Box::new(request)),
                format!("keyspace {name} is made for the test"),
            )
        }
        Some(RunStep::Drop) if is_own && is_loading(&map.keyspaces, name) => {
            RunPlan::step(RunStep::Start, format!("keyspace {name} waits for its keys"))
        }
        Some(_) | None => planned,
    }
}

/// A test is being deleted. Its Job stops first: the program would make a dropped keyspace again.
fn abandon(wanted: &Wanted, observed: &RunObserved) -> RunPlan {
    let works = matches!(observed.job, JobSeen::Starting | JobSeen::Running { .. });
    if works && observed.cluster.is_some_and(|cluster| !cluster.deleting) {
        let message = format!("keyspace {} is deleted when the Job's pod has ended", wanted.keyspace);
        return RunPlan {
            step: Some(RunStep::Stop),
            ..RunPlan::wait(Reason::Stopping, message)
        };
    }
    clean(wanted, observed, released())
}

fn released() -> RunPlan {
    RunPlan::step(RunStep::RemoveFinalizer, "the test leaves no keyspace behind")
}

/// Before there is a Job.
fn begin(wanted: &Wanted, observed: &RunObserved) -> RunPlan {
    let name = &wanted.cluster;
    let Some(cluster) = observed.cluster else {
        let message = format!("there is no RaftCluster {name} in this namespace; declare it");
        return RunPlan::stuck(Reason::ClusterNotFound, message);
    };
    if cluster.deleting {
        return RunPlan::stuck(Reason::ClusterDeleting, format!("RaftCluster {name} is being deleted"));
    }
    if !cluster.bootstrapped {
        return RunPlan::wait(
            Reason::NotBootstrapped,
            format!("RaftCluster {name} is not bootstrapped yet: see its conditions"),
        );
    }
    if cluster.hibernating {
        let message = format!("spec.members of RaftCluster {name} is 0: no member runs");
        return RunPlan::wait(Reason::Hibernating, message);
    }
    if !wanted.work.loads() {
        return RunPlan::step(RunStep::Start, "the backup begins");
    }
    if cluster.paused {
        return paused(wanted);
    }
    if let Some(Obstacle { reason, message, stuck }) = observed.location.clone() {
        return RunPlan::state(RunState::Waiting { reason, message, stuck });
    }
    // A keyspace that is loaded by two has keys of both, and neither notices.
    if let Some(first) = &observed.ahead {
        let keyspace = &wanted.keyspace;
        let message = format!(
            "RaftRestore {first} restores keyspace {keyspace} first; delete the RaftRestore that is not wanted"
        );
        return RunPlan::wait(Reason::AnotherRestore, message);
    }
    let map = match &observed.layout {
        ObservedMap::Layout(map) => map,
        ObservedMap::NoLeader => return no_leader(wanted),
    };
    // The meta group writes its first map a moment after the bootstrap.
    if !map.keyspaces.iter().any(|keyspace| keyspace.name == DEFAULT_KEYSPACE) {
        return RunPlan::wait(Reason::NotBootstrapped, format!("RaftCluster {name} is being born"));
    }
    let keyspace = &wanted.keyspace;
    let Some(present) = map.keyspaces.iter().find(|present| present.name == *keyspace) else {
        return make(wanted, observed, map);
    };
    match (present.state, wanted.work) {
        (KeyspaceState::Creating, _) => RunPlan::wait(
            Reason::Creating,
            format!("the first shard of keyspace {keyspace} is being made"),
        ),
        (KeyspaceState::Dropping, _) => {
            RunPlan::wait(Reason::Dropping, format!("keyspace {keyspace} is being dropped"))
        }
        (KeyspaceState::Active, Work::RestoreTest) => drop_test(wanted, "it is left from a test that was cut short"),
        (KeyspaceState::Active, _) if present.loading && keyspace == DEFAULT_KEYSPACE && observed.awaits_upgrade => {
            let message = format!(
                "default is loaded once all members run 0.2.0 or later; raise spec.version of RaftCluster {name}"
            );
            RunPlan::stuck(Reason::UpgradePending, message)
        }
        (KeyspaceState::Active, Work::Backup | Work::Follow | Work::Restore) if present.loading => {
            RunPlan::step(RunStep::Start, format!("keyspace {keyspace} waits for its keys"))
        }
        (KeyspaceState::Active, Work::Backup | Work::Follow | Work::Restore) => RunPlan::step(
            RunStep::Close(Box::new(closed(present))),
            "no client may write before it is restored",
        ),
    }
}

/// Begins to load a keyspace that does not exist.
fn make(wanted: &Wanted, observed: &RunObserved, map: &LayoutStatus) -> RunPlan {
    let keyspace = &wanted.keyspace;
    if wanted.work == Work::RestoreTest {
        if let Some(message) = no_room(wanted, observed, map) {
            return RunPlan::stuck(Reason::NoRoom, message);
        }
        if observed.finalizer == Finalizer::Absent {
            return RunPlan::step(
                RunStep::AddFinalizer,
                format!("keyspace {keyspace} is to go with the test"),
            );
        }
    }
    RunPlan::step(
        RunStep::Start,
        format!("the Job makes keyspace {keyspace} and loads it"),
    )
}

/// Why a test might fill the volumes. Only the Job reads the backup, so the cluster's keyspace of the saved name stands
/// for its size. Any member may get all of the copy.
fn no_room(wanted: &Wanted, observed: &RunObserved, map: &LayoutStatus) -> Option<String> {
    let name = wanted.saved_keyspace.as_ref()?;
    let saved = map.keyspaces.iter().find(|keyspace| keyspace.name == *name)?;
    let bytes: u64 = saved.shards.iter().map(|shard| shard.bytes).sum();
    let needed = bytes.saturating_mul(ROOM_FACTOR);
    // Rounded up, because each change of the message is a write to the API server.
    let told = needed.div_ceil(MIB).next_power_of_two();
    (observed.free_bytes? < needed).then(|| {
        format!(
            "a copy of keyspace {name} needs up to {told} MiB on each member of RaftCluster {}, and one has less free; \
             raise its spec.storage.size, or name another cluster in spec.test.clusterRef of the schedule",
            wanted.cluster
        )
    })
}

fn paused(wanted: &Wanted) -> RunPlan {
    let message = format!(
        "spec.paused of RaftCluster {} is true: nothing is changed until it is false",
        wanted.cluster
    );
    RunPlan::wait(Reason::Paused, message)
}

pub(super) fn no_leader(wanted: &Wanted) -> RunPlan {
    let message = format!(
        "no member of RaftCluster {} leads its meta group: see its conditions",
        wanted.cluster
    );
    RunPlan::wait(Reason::NoLeader, message)
}

/// Deletes the keyspace of a test. The name is checked here too, because the deletion cannot be undone.
fn drop_test(wanted: &Wanted, why: &str) -> RunPlan {
    if wanted.keyspace.starts_with(TEST_KEYSPACE) {
        RunPlan::step(RunStep::Drop, why)
    } else {
        let message = format!("spec.keyspace of a test must begin with {TEST_KEYSPACE}");
        RunPlan::stuck(Reason::Invalid, message)
    }
}

/// After the Job of a test: `end` follows when the keyspace is on its way out.
fn clean(wanted: &Wanted, observed: &RunObserved, end: RunPlan) -> RunPlan {
    // With the cluster, its keyspaces go too.
    if observed.cluster.is_none_or(|cluster| cluster.deleting) {
        return end;
    }
    if observed.cluster.is_some_and(|cluster| cluster.paused) {
        return paused(wanted);
    }
    let map = match &observed.layout {
        ObservedMap::Layout(map) => map,
        ObservedMap::NoLeader => return no_leader(wanted),
    };
    let present = map.keyspaces.iter().find(|present| present.name == wanted.keyspace);
    match present.map(|present| present.state) {
        None | Some(KeyspaceState::Dropping) => end,
        Some(KeyspaceState::Creating | KeyspaceState::Active) => drop_test(wanted, "the test is over"),
    }
}

/// The keyspace as it is, but closed to clients.
fn closed(present: &KeyspaceStatus) -> KeyspaceRequest {
    KeyspaceRequest {
        loading: true,
        access: None,
        ..present.settings()
    }
}
