//! One reconciliation of a `RaftBackup` or `RaftRestore`: read, plan, execute, update the status. A Job does the work; the
//! operator starts it, and reports how it goes. What has ended never changes again.
//!
//! An order is bound to its cluster's UID before its first step, and fails when that cluster is deleted.

pub(crate) mod agent;
mod coverage;
pub(crate) mod initial;
pub(crate) mod job;
mod observe;
mod orders;
pub(crate) mod schedule;
mod tenant_backups;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use althing_admin::ProblemReason;
use althing_admin::client::AdminError;
use althing_admin::tenants::KeyspaceQuery;
use althing_admin::transfer::LOCATION_WRITER_PREFIX;
use althing_crds::{
    BackupRunStatus, KeyspaceReplacement, RaftBackup, RaftBackupSchedule, RaftRestore, RestorableWindow, names,
};
use althing_plan::backup::run::{self, COMPLETE, FAILED, Finalizer, JobSeen, RunState, RunStep, Wanted, Work};
use althing_plan::backup::time;
use althing_plan::status::conditions;
use althing_plan::{ConditionStatus, Reason};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, OwnerReference, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, PostParams};
use kube::core::{DeserializeGuard, NamespaceResourceScope};
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use reqwest::Method;
use serde::de::DeserializeOwned;

use self::job::Details;
use self::observe::ObservedRun;
pub(crate) use self::observe::job_state;
pub(crate) use self::orders::RecordedOrders;
pub(crate) use self::tenant_backups::TenantBackups;
use crate::apply_status::{Unseen, apply_status};
use crate::cluster::apply::{exactly, namespace_of};
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_conflict, is_not_found};
use crate::finalizer::set_finalizer;
use crate::runtime::health::RARELY;
use crate::runtime::installation::ELSEWHERE;
use crate::runtime::turn;

/// After a step, and while a cluster is being born: a client that writes first would make a restore impossible.
const SOON: Duration = Duration::from_secs(1);
/// While anything else is awaited.
const WHILE_WAITING: Duration = Duration::from_secs(5);
/// While something is awaited that may take hours.
const LATER: Duration = Duration::from_secs(60);
/// The reasons of such waits.
const LASTING: [Reason; 4] = [Reason::Hibernating, Reason::NoRoom, Reason::Paused, Reason::JobRefused];
/// While a Job cannot work, or follows. The watch reports neither the cause nor the progress.
const WHILE_UNWATCHED: Duration = Duration::from_secs(30);

/// The type of the condition that keeps the cause of the last failed try, through later tries and steps, until one succeeds.
const ATTEMPT_FAILED: &str = "AttemptFailed";

/// A kind whose objects are worked on once, by a Job.
pub(crate) trait Run:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + Sync + 'static
{
    /// The kind, for metrics and keys.
    const KIND: &'static str;
    /// What the names of its Jobs end with.
    const SUFFIX: &'static str;

    /// What to do.
    fn wanted(&self) -> Wanted;

    /// How to do it.
    fn details(&self) -> Details;

    /// The status; `None` before the first reconciliation.
    fn run_status(&self) -> Option<&BackupRunStatus>;

    /// The consent of a rollback.
    fn replacement(&self) -> Option<&KeyspaceReplacement> {
        None
    }

    /// The UID of the only cluster that it may act on. A continuous backup is no one-time order, and follows a successor.
    fn bound_to(&self) -> Option<&str> {
        let uid = self.run_status()?.cluster_uid.as_deref();
        uid.filter(|_| self.wanted().work != Work::Follow)
    }

    /// Whether it is done or has failed, for good.
    fn has_ended(&self) -> bool {
        let phase = self.run_status().and_then(|status| status.phase.as_deref());
        matches!(phase, Some(COMPLETE | FAILED))
    }

    /// Whether it is a continuous backup that has reported saved changes. Without a report it is interrupted from then on.
    fn has_followed(&self) -> bool {
        self.wanted().work == Work::Follow && self.run_status().is_some_and(|status| status.restorable.is_some())
    }

    /// The operator's finalizer on it.
    fn finalizer(&self) -> Finalizer {
        let mut finalizers = self.meta().finalizers.iter().flatten();
        let needs_one = self.wanted().work == Work::RestoreTest || self.replacement().is_some();
        if !needs_one || !finalizers.any(|name| name == names::FINALIZER_KEYSPACE) {
            Finalizer::Absent
        } else if self.meta().deletion_timestamp.is_some() {
            Finalizer::Awaited
        } else {
            Finalizer::Present
        }
    }

    /// Whether the operator has something left to do for it.
    fn is_open(&self) -> bool {
        self.finalizer() == Finalizer::Awaited || (!self.has_ended() && self.meta().deletion_timestamp.is_none())
    }
}

impl Run for RaftBackup {
    const KIND: &'static str = "RaftBackup";
    const SUFFIX: &'static str = "backup";

    fn wanted(&self) -> Wanted {
        Wanted {
            work: if self.spec.continuous {
                Work::Follow
            } else {
                Work::Backup
            },
            cluster: self.spec.cluster_ref.name.clone(),
            keyspace: self.spec.only_keyspace().unwrap_or(names::DEFAULT_KEYSPACE).to_owned(),
            saved_keyspace: None,
        }
    }

    fn details(&self) -> Details {
        Details {
            storage: self.spec.storage.clone(),
            user_secret: self.spec.user_secret_name.clone(),
            keep: self.spec.keep.clone(),
            point: Vec::new(),
            replaces: false,
            all_keyspaces: self.spec.only_keyspace().is_none(),
            is_unnamed: false,
            writer: Some(writer(self)),
            is_scheduled: schedule_of(self).is_some(),
            pod_template: self.spec.pod_template.clone().unwrap_or_default(),
        }
    }

    fn run_status(&self) -> Option<&BackupRunStatus> {
        self.status.as_ref()
    }
}

/// A person may have copied a schedule's backup with its label, so the owner decides.
fn schedule_of(backup: &RaftBackup) -> Option<&OwnerReference> {
    let mut owners = backup.owner_references().iter();
    owners.find(|owner| owner.kind == RaftBackupSchedule::kind(&()))
}

/// Whose backups these are in the storage.
fn writer(backup: &RaftBackup) -> String {
    let (namespace, cluster) = (namespace_of(backup), &backup.spec.cluster_ref.name);
    match schedule_of(backup) {
        Some(own) if own.name == names::cluster_schedule(cluster) => {
            format!("{LOCATION_WRITER_PREFIX}{namespace}/{cluster}")
        }
        Some(schedule) => format!("schedule/{namespace}/{}", schedule.name),
        None => {
            let series = backup.annotations().get(names::ANNOTATION_BACKUP_SERIES).cloned();
            format!("backup/{namespace}/{}", series.unwrap_or_else(|| backup.name_any()))
        }
    }
}

impl Run for RaftRestore {
    const KIND: &'static str = "RaftRestore";
    const SUFFIX: &'static str = "restore";

    fn replacement(&self) -> Option<&KeyspaceReplacement> {
        self.spec.replace.as_ref()
    }

    fn wanted(&self) -> Wanted {
        Wanted {
            work: if self.spec.test {
                Work::RestoreTest
            } else {
                Work::Restore
            },
            cluster: self.spec.cluster_ref.name.clone(),
            keyspace: self.spec.target().to_owned(),
            saved_keyspace: self.spec.saved_keyspace.clone(),
        }
    }

    fn details(&self) -> Details {
        let spec = &self.spec;
        let revision = spec.revision.map(|revision| revision.to_string());
        let replace = spec.replace.as_ref();
        let tenant = match replace {
            Some(replace) => replace.saved_tenant.clone(),
            None => self.annotations().get(names::ANNOTATION_TENANT).cloned(),
        };
        let flags = [
            ("replace", &replace.map(|replace| replace.save_as.clone())),
            (
                "keep-days",
                &replace.and_then(|replace| Some(replace.keep_days?.to_string())),
            ),
            ("holder", &replace.and(self.uid())),
            ("state", &replace.and_then(|replace| replace.state.clone())),
            ("tenant", &tenant),
            ("name", &spec.saved_keyspace),
            ("revision", &revision),
            ("time", &spec.time),
            ("prefix", &spec.prefix),
            ("history", &spec.history),
        ];
        let flags = flags.into_iter();
        Details {
            storage: spec.storage.clone(),
            user_secret: None,
            keep: None,
            writer: None,
            is_scheduled: false,
            replaces: spec.replace.is_some(),
            all_keyspaces: spec.is_of_all(),
            is_unnamed: spec.keyspace.is_none() && !spec.all_keyspaces && replace.is_none(),
            pod_template: spec.pod_template.clone().unwrap_or_default(),
            point: flags
                .filter_map(|(flag, value)| Some(format!("--{flag}={}", value.as_ref()?)))
                .chain(replace.filter(|replace| replace.force).map(|_| "--force".to_owned()))
                .chain((spec.owns_prefix && spec.prefix.is_some()).then(|| "--owns-prefix".to_owned()))
                .chain(spec.skip_unsaved.then(|| "--skip-unsaved".to_owned()))
                .chain(spec.no_login_needed.then(|| "--no-login-needed".to_owned()))
                .collect(),
        }
    }

    fn run_status(&self) -> Option<&BackupRunStatus> {
        self.status.as_ref()
    }
}

/// Reconciles one object.
pub(crate) async fn reconcile<K: Run>(
    guarded: Arc<DeserializeGuard<K>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_run(&guarded, &context)).await
}

async fn reconcile_run<K: Run>(guarded: &DeserializeGuard<K>, context: &Context) -> Result<Action, Error> {
    let watched = turn::readable(guarded)?;
    if !watched.is_open() {
        let is_recorded = orders::record_ended(context, watched).await?;
        return Ok(Action::requeue(if is_recorded { RARELY } else { WHILE_UNWATCHED }));
    }
    let raw = turn::latest(context, guarded).await?;
    let Some(raw) = raw.filter(|raw| raw.is_open()) else {
        return Ok(Action::requeue(RARELY));
    };
    let wanted = raw.wanted();
    let mut world = observe::observe(context, &raw, &wanted).await?;
    if world.anothers {
        return Ok(Action::requeue(ELSEWHERE));
    }
    if let Some(message) = void_because(context, &raw, &world) {
        if world.observed.job != JobSeen::Absent {
            // It finds its cluster by name.
            stop(context, &raw, DeleteParams::foreground()).await?;
        }
        world.observed.job = JobSeen::Failed { message };
    }
    let planned = if let Some(replace) = raw.replacement() {
        orders::plan(&raw, replace, &world).await?
    } else if raw.details().all_keyspaces {
        run::plan_all(&wanted, &world.observed)
    } else if wanted.work == Work::RestoreTest {
        run::plan_test(&wanted, &world.observed, is_tenant(context, &raw, &world)?)
    } else {
        run::plan(&wanted, &world.observed)
    };
    let raw = if planned.step.is_some() {
        bind(context, raw, &world).await?
    } else {
        raw
    };
    let refused = match &planned.step {
        Some(step) => take(context, &raw, &wanted, &world, step).await?,
        None => None,
    };
    let mut state = refused.unwrap_or(planned.state);
    if raw.has_followed() && matches!(state, RunState::Running { .. }) {
        let message = "no change is saved until its next pod works".to_owned();
        state = RunState::Troubled { message };
    }
    let has_step = planned.step.is_some() && !matches!(state, RunState::Waiting { .. });
    // An object that is being deleted may be gone after a step, so its status only says what it waits for.
    if !has_step || world.observed.finalizer != Finalizer::Awaited {
        write(context, &raw, &world, &state).await?;
    }
    let goes_on =
        world.written.outlives_program || matches!(world.observed.job, JobSeen::Starting | JobSeen::Running { .. });
    if goes_on && matches!(state, RunState::Complete(_) | RunState::Failed { .. }) {
        // Its pod would try again, or keep the backups' volume for a day.
        stop(context, &raw, DeleteParams::foreground()).await?;
    } else if world.written.is_node_lost {
        // Kubernetes would wait five minutes for the node. The next Job does not wait for a pod whose end no kubelet confirms.
        stop(context, &raw, DeleteParams::background()).await?;
    }
    Ok(Action::requeue(if has_step || world.written.is_node_lost {
        SOON
    } else {
        next_look(&state, world.observed.job == JobSeen::Starting)
    }))
}

/// Whether the keyspace that a test names is a tenant's, or a layout is about to make it one.
fn is_tenant<K: Run>(context: &Context, raw: &K, world: &ObservedRun) -> Result<bool, Error> {
    let wanted = raw.wanted();
    let layouts = context.layouts.of(&namespace_of(raw), &wanted.cluster);
    let layouts = layouts.ok_or_else(|| Error::Stale("the ShardLayouts are not listed yet".into()))?;
    let named = world
        .tenants
        .as_ref()
        .and_then(|tenants| tenants.named(&wanted.keyspace));
    Ok(named.is_some_and(|named| !named.temporary)
        || layouts.values().any(|layout| layout.claim.keyspace == wanted.keyspace))
}

/// Why an order that has not ended will never be carried out.
fn void_because<K: Run>(context: &Context, raw: &K, world: &ObservedRun) -> Option<String> {
    let wanted = raw.wanted();
    match world.observed.job {
        JobSeen::Succeeded(_) | JobSeen::Failed { .. } => None,
        _ if raw.bound_to().is_some() && world.cluster.is_none() => Some(format!(
            "its RaftCluster {} was deleted; a new one of that name needs another {}",
            wanted.cluster,
            K::KIND
        )),
        JobSeen::Starting | JobSeen::Running { .. } => None,
        JobSeen::Absent => {
            // An earlier release left refused restores waiting.
            let mut conditions = raw.run_status().into_iter().flat_map(|status| &status.conditions);
            let refused = conditions.find(|old| wanted.work == Work::Restore && old.reason == Reason::Refused);
            let refused = refused.map(|old| old.message.clone());
            refused.or_else(|| raw.details().overlay(&context.settings).err())
        }
    }
}

/// The UID for the status. An order that comes while a cluster is being deleted is meant for the next one.
fn cluster_uid(old: &BackupRunStatus, world: &ObservedRun) -> Option<String> {
    let cluster = world
        .cluster
        .as_ref()
        .filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
    cluster.and_then(ResourceExt::uid).or_else(|| old.cluster_uid.clone())
}

/// Records the cluster's UID, and returns the object as it is then.
async fn bind<K: Run>(context: &Context, raw: K, world: &ObservedRun) -> Result<K, Error> {
    let old = raw.run_status().cloned().unwrap_or_default();
    let cluster_uid = cluster_uid(&old, world);
    if cluster_uid == old.cluster_uid {
        return Ok(raw);
    }
    let status = BackupRunStatus { cluster_uid, ..old };
    let bound = apply_status(context, &raw, FIELD_MANAGER, Unseen::Refuse, &status).await;
    bound.map_err(Error::kube(format!(
        "bind {} {} to its cluster",
        K::KIND,
        raw.name_any()
    )))
}

/// `starts`: no pod of the Job works yet.
fn next_look(state: &RunState, starts: bool) -> Duration {
    match state {
        RunState::Waiting { reason, .. } if *reason == Reason::NotBootstrapped => SOON,
        RunState::Waiting { reason, .. } if LASTING.contains(reason) => LATER,
        RunState::Waiting { .. } => WHILE_WAITING,
        RunState::Troubled { .. } | RunState::Following { .. } => WHILE_UNWATCHED,
        // The watch reports changes of the Job's status, and a program that ends at once makes none. When such a Job has
        // failed for good, its pods are gone, and what the program said with them.
        RunState::Running { .. } if starts => WHILE_WAITING,
        // The watch reports the end of the Job.
        RunState::Running { .. } | RunState::Complete(_) | RunState::Failed { .. } => RARELY,
    }
}

/// Takes the step. Returns a state instead of an error if a member refuses for a reason that only a person can remove.
async fn take<K: Run>(
    context: &Context,
    raw: &K,
    wanted: &Wanted,
    world: &ObservedRun,
    step: &RunStep,
) -> Result<Option<RunState>, Error> {
    let leader = || {
        let leader = world.leader.as_deref();
        leader.ok_or_else(|| Error::Stale("there is no leader to ask".into()))
    };
    let answer = match step {
        RunStep::Start => match start(context, raw, wanted, world).await? {
            Some(message) => {
                return Ok(Some(RunState::Waiting {
                    reason: Reason::JobRefused,
                    message,
                    stuck: true,
                }));
            }
            None => Ok(()),
        },
        RunStep::Close(request) => {
            let query = KeyspaceQuery {
                temporary: wanted.work == Work::RestoreTest,
                staged: true,
                uid: None,
            };
            let (admin, path) = (world.admin.at(leader()?), query.path(&wanted.keyspace));
            admin
                .exchange(Method::PUT, &path, |put| put.json(request))
                .await
                .map(drop)
        }
        RunStep::Drop => world.admin.at(leader()?).drop_keyspace(&wanted.keyspace).await,
        RunStep::Stop => {
            stop(context, raw, DeleteParams::foreground()).await?;
            Ok(())
        }
        RunStep::AddFinalizer | RunStep::RemoveFinalizer => {
            set_finalizer(context, raw, names::FINALIZER_KEYSPACE, *step == RunStep::AddFinalizer).await?;
            Ok(())
        }
    };
    match answer {
        Ok(()) => {
            tracing::info!(
                kind = K::KIND,
                name = raw.name_any(),
                step = step.word(),
                "the step succeeded"
            );
            Ok(None)
        }
        Err(AdminError::Refused { problem, .. })
            if matches!(
                problem.reason,
                ProblemReason::Conflict | ProblemReason::Invalid | ProblemReason::Forbidden
            ) =>
        {
            let message = problem.message;
            // A test ends only without its keyspace and finalizer.
            Ok(Some(if wanted.work == Work::RestoreTest {
                RunState::Waiting {
                    reason: Reason::Refused,
                    message,
                    stuck: true,
                }
            } else {
                RunState::Failed { message }
            }))
        }
        Err(source) => Err(Error::Node {
            doing: format!("change keyspace {} of {}", wanted.keyspace, wanted.cluster),
            source,
        }),
    }
}

/// Creates the Job. Returns why there is none if only a person can help.
async fn start<K: Run>(
    context: &Context,
    raw: &K,
    wanted: &Wanted,
    world: &ObservedRun,
) -> Result<Option<String>, Error> {
    let (Some(cluster), Some(owner)) = (&world.cluster, raw.controller_owner_ref(&())) else {
        return Err(Error::Stale("the cluster is gone".into()));
    };
    let name = observe::job_name(raw);
    let job = match job::job(
        name.clone(),
        owner,
        wanted,
        &raw.details(),
        &cluster.effective(),
        &context.settings,
    ) {
        Ok(job) => job,
        Err(refusal) => return Ok(Some(refusal)),
    };
    let namespace = namespace_of(raw);
    let jobs: Api<Job> = Api::namespaced(context.client.clone(), &namespace);
    let error = match jobs.create(&PostParams::default(), &job).await {
        Ok(_) => return Ok(None),
        Err(error) => error,
    };
    if is_conflict(&error) {
        let present = jobs.get_opt(&name).await;
        let present = present.map_err(Error::kube(format!("read Job {name}")))?;
        let is_earlier = |owner: &OwnerReference| owner.kind == K::KIND && owner.name == raw.name_any();
        // Velero restores a Job without its owner.
        let labels = names::backup_labels(&wanted.cluster);
        let is_ours = |job: &Job| labels.iter().all(|(key, value)| job.labels().get(key) == Some(value));
        let orphan = present
            .as_ref()
            .filter(|job| job.owner_references().is_empty() && is_ours(job));
        if let Some(orphan) = orphan {
            let how = DeleteParams {
                preconditions: exactly(orphan.uid()).preconditions,
                ..DeleteParams::background()
            };
            jobs.delete(&name, &how)
                .await
                .map_err(Error::kube(format!("delete Job {name}")))?;
        }
        return if orphan.is_some() || present.is_none_or(|job| job.owner_references().iter().any(is_earlier)) {
            // That of an earlier object of this name, which goes with it.
            Err(Error::Stale(format!(
                "Job {name} of an earlier {} is still there",
                K::KIND
            )))
        } else {
            Ok(Some(format!(
                "there is another Job {name}; delete it, or make a {} with another name",
                K::KIND
            )))
        };
    }
    let error = Error::kube(format!("create Job {name}"))(error);
    if error.is_refusal() {
        Ok(Some(error.to_string()))
    } else {
        Err(error)
    }
}

/// Deletes the Job. In the foreground, it stays until its pods are gone, so no program works once it is absent.
async fn stop<K: Run>(context: &Context, raw: &K, how: DeleteParams) -> Result<(), Error> {
    let name = observe::job_name(raw);
    let jobs: Api<Job> = Api::namespaced(context.client.clone(), &namespace_of(raw));
    match jobs.delete(&name, &how).await {
        Ok(_) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(format!("delete Job {name}"))(error)),
    }
}

/// Writes the status if it differs from the present one, and publishes events for transitions.
async fn write<K: Run>(context: &Context, raw: &K, world: &ObservedRun, state: &RunState) -> Result<(), Error> {
    let old = raw.run_status().cloned().unwrap_or_default();
    let mut new = status(&old, raw.meta().generation, world, state, Time(Timestamp::now()));
    if raw.wanted().work != Work::Follow && !matches!(state, RunState::Complete(_)) {
        new.conditions
            .extend(failed_attempt(&old, world, Time(Timestamp::now())));
    }
    let written = turn::write_status(context, raw, Unseen::Overwrite, &old, &new, |status| &status.conditions);
    written.await.map(drop)
}

/// The condition [`ATTEMPT_FAILED`], once a try has failed.
fn failed_attempt(old: &BackupRunStatus, world: &ObservedRun, now: Time) -> Option<Condition> {
    let before = old
        .conditions
        .iter()
        .find(|condition| condition.type_ == ATTEMPT_FAILED);
    let cause = match &world.observed.job {
        JobSeen::Failed { message } => Some(message),
        JobSeen::Absent | JobSeen::Starting | JobSeen::Running { .. } | JobSeen::Succeeded(_) => {
            world.written.error.as_ref()
        }
    };
    Some(Condition {
        type_: ATTEMPT_FAILED.to_owned(),
        status: ConditionStatus::True.word().to_owned(),
        reason: Reason::JobFailing.to_string(),
        message: cause.or(before.map(|before| &before.message))?.clone(),
        observed_generation: None,
        last_transition_time: before.map_or(now, |before| before.last_transition_time.clone()),
    })
}

/// Computes the new status. Pure: the time is a parameter.
fn status(
    old: &BackupRunStatus,
    generation: Option<i64>,
    world: &ObservedRun,
    state: &RunState,
    now: Time,
) -> BackupRunStatus {
    let report = match state {
        RunState::Complete(report) => Some(report),
        RunState::Waiting { .. }
        | RunState::Running { .. }
        | RunState::Following { .. }
        | RunState::Troubled { .. }
        | RunState::Failed { .. } => None,
    };
    let phase = state.word();
    let written = &world.written.report;
    // A follower that does not report has still saved what it reported last.
    let (keyspace_ids, conflict) = if written.keyspace_ids.is_empty() && phase != COMPLETE && phase != FAILED {
        (old.keyspace_ids.clone(), old.conflict.clone())
    } else {
        let ids = written.keyspace_ids.iter().copied().map(i64::from);
        (ids.collect(), written.conflict.clone())
    };
    BackupRunStatus {
        observed_generation: generation,
        conditions: conditions(&old.conditions, &state.conditions(), generation, &now),
        phase: Some(phase.to_owned()),
        ended_at: matches!(phase, COMPLETE | FAILED).then_some(now),
        revision: report.and_then(|report| report.revision).or(written.revision),
        cluster_uid: cluster_uid(old, world),
        // What a follower has saved stays restorable while it fails.
        restorable: time(written.until)
            .map(|until| RestorableWindow {
                from: time(written.from),
                until,
            })
            .or_else(|| old.restorable.clone()),
        // Kubernetes deletes the pod of a Job that has failed.
        history: written.history.clone().or_else(|| old.history.clone()),
        conflict,
        keyspace_ids,
        changes: report.and_then(|report| report.changes),
        bytes: report.and_then(|report| report.bytes),
    }
}
