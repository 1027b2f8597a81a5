//! One reconciliation of a `RaftBackupSchedule`: lists what it has made, plans, creates and deletes `RaftBackup`s and
//! `RaftRestore`s, and updates the status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use althing_admin::LayoutStatus;
use althing_admin::tenants::TenantList;
use althing_admin::transfer::is_loading;
use althing_crds::{
    BackupCluster, CronSchedule, RaftBackup, RaftBackupSchedule, RaftBackupScheduleStatus, RaftBackupSpec, RaftCluster,
    RaftRestore, RaftRestoreSpec, names,
};
use althing_plan::Reason;
use althing_plan::backup::run::{COMPLETE, FAILED, Work};
use althing_plan::backup::schedule::{
    RETRY, RunPhase, RunSeen, Schedule, SchedulePlan, ScheduleStep, due, is_failing, plan_by,
};
use althing_plan::layout::{ClusterSeen, ObservedMap};
use althing_plan::status::conditions;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde_json::json;

use super::observe::{self, last_trouble};
use super::tenant_backups::{self, Followers};
use super::{Run, coverage};
use crate::apply_status::Unseen;
use crate::certificates::now;
use crate::cluster::apply::namespace_of;
use crate::cluster::observe::{leader_url, read};
use crate::context::Context;
use crate::error::{Error, is_conflict, is_not_found};
use crate::layout::{cluster_seen, read_tenants};
use crate::ownership::has_owner;
use crate::runtime::health::RARELY;
use crate::runtime::installation::is_anothers;
use crate::runtime::turn;

/// After steps, so that the status tells of them.
const SOON: Duration = Duration::from_secs(1);
/// While the cluster is being created or restored.
const WHILE_WAITING: Duration = Duration::from_secs(5);
/// After a refusal that only a person can end, and at the latest: no watch reports new keyspaces.
const LATER: Duration = Duration::from_secs(60);

/// Unless declared otherwise. A weekly test of one keyspace would reach the last of a hundred after two years.
const ALL_TESTED_WITHIN: Duration = Duration::from_secs(30 * 86_400);

/// On a schedule's continuous backup, with its own name. A recreated object still has that name, and a person's copy has another.
const ANNOTATION_ORIGINAL: &str = "althing.dev/original";

/// Reconciles one schedule.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<RaftBackupSchedule>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_schedule(&guarded, &context)).await
}

async fn reconcile_schedule(
    guarded: &DeserializeGuard<RaftBackupSchedule>,
    context: &Context,
) -> Result<Action, Error> {
    // The watch's copy is enough: whatever it decides about is read anew.
    let raw = turn::readable(guarded)?;
    let namespace = namespace_of(raw);
    if raw.meta().deletion_timestamp.is_some() {
        context.metrics.forget_schedule(&namespace, &raw.name_any());
        return Ok(Action::requeue(RARELY));
    }
    let name = &raw.spec.cluster_ref.name;
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let cluster = clusters.get_opt(name).await;
    let cluster = cluster.map_err(Error::kube(format!("read RaftCluster {name}")))?;
    if cluster.as_ref().is_some_and(|cluster| is_anothers(context, cluster)) {
        return Ok(Action::requeue(RARELY));
    }
    let (mut layout, tenants) = layout(context, cluster.as_ref()).await?;
    let has_only_standbys = cluster
        .as_ref()
        .is_some_and(|cluster| leave_standbys_out(context, cluster, &mut layout, raw));
    let mut backups = list::<RaftBackup>(context, &namespace).await?;
    adopt(context, raw, &mut backups).await?;
    let tests = list::<RaftRestore>(context, &namespace).await?;
    let uid = cluster.as_ref().and_then(ResourceExt::uid);
    let uid = uid.as_deref();
    let mut runs: Vec<RunSeen> = made(&backups, raw).map(|run| seen(run, raw, uid)).collect();
    runs.extend(made(&tests, raw).map(|run| seen(run, raw, uid)));
    let homes = coverage::homes(cluster.as_ref());
    let cluster = cluster
        .as_ref()
        .map(|cluster| with_data(cluster, &layout, raw, runs.is_empty(), has_only_standbys));
    let (schedule, now) = (schedule(raw, &layout), now());
    let cron = raw
        .spec
        .cron
        .as_ref()
        .map(|cron| CronSchedule::parse(cron, raw.spec.time_zone.as_deref()))
        .transpose();
    let finished = made(&backups, raw).filter(|run| !run.spec.continuous && run.has_ended());
    let newest = finished.max_by_key(|run| (run.creation_timestamp(), run.name_any()));
    let partial = newest.filter(|run| run.status.as_ref().is_some_and(coverage::is_partial));
    // An edit may be the cure.
    let retry = partial.map(|run| {
        if seen(run, raw, uid).is_outdated {
            Duration::ZERO
        } else {
            RETRY
        }
    });
    // A typo in the expression does not stop the backups.
    let next_full = |began: Duration| {
        let next = cron.iter().flatten().find_map(|cron| cron.next_after(began));
        let next = next.unwrap_or(began + schedule.every);
        retry.map_or(next, |retry| next.min(began + retry))
    };
    let mut planned = plan_by(&schedule, &next_full, cluster, &runs, now);
    if has_only_standbys {
        planned = planned.of_standbys();
    }
    if let Some(run) = partial {
        let why = last_trouble(run).unwrap_or_default();
        planned = planned.degraded(
            Reason::BackupFailed,
            &format!("{} has saved only some keyspaces: {why}", run.name_any()),
        );
    }
    if let Err(why) = &cron {
        planned = planned.degraded(
            Reason::Invalid,
            &format!("{why}; until it is corrected, spec.everySeconds applies"),
        );
    }
    let conflict =
        conflict(made(&backups, raw).filter(|run| !is_elsewhere(*run, raw) && !is_of_earlier_cluster(*run, uid)));
    let is_shared = conflict.is_some();
    if let Some(conflict) = conflict.filter(|_| !Work::ALL.iter().any(|work| is_failing(&schedule, &runs, *work))) {
        planned = planned.degraded(Reason::SharedLocation, conflict);
    }
    let unedited = raw
        .status
        .as_ref()
        .filter(|old| old.observed_generation == raw.meta().generation);
    let restorable = coverage::window(
        made(&backups, raw).filter(|run| !is_elsewhere(*run, raw)),
        unedited.and_then(|old| old.restorable.as_ref()),
    );
    backups.retain(|backup| backup.spec.cluster_ref.name == *name && !is_of_earlier_cluster(backup, uid));
    if let ObservedMap::Layout(map) = &layout {
        judge_tenants(context, raw, map, &tenants, &backups).await?;
    }
    let tested = tested_keyspace(raw, &layout, &backups, &tests);
    let mut refused = None;
    for step in &planned.steps {
        match take(context, raw, &namespace, step, tested, now).await {
            Ok(()) => {}
            // A quota or a policy may refuse backups for ever, and few people read the log.
            Err(error) if error.is_refusal() => refused = Some((step.work(), error.to_string())),
            Err(error) => return Err(error),
        }
    }
    let is_refused = |work: Work| refused.as_ref().is_some_and(|(step, _)| *step == work);
    let is_troubled = |work: Work| is_refused(work) || (is_shared || retry.is_some()) && work == Work::Backup;
    let failing = Work::ALL.map(|work| (work, is_failing(&schedule, &runs, work) || is_troubled(work)));
    let newest = [planned.last_backup, planned.last_test];
    context
        .metrics
        .schedule(&namespace, name, &raw.name_any(), failing, newest);
    if let Some((_, message)) = &refused {
        planned = planned.refused(message);
    }
    let mut due = due(&schedule, &next_full, &runs).into_iter();
    let next_backup = due.find(|(work, due)| *work == Work::Backup && *due > now && !schedule.paused);
    let old = raw.status.clone().unwrap_or_default();
    let new = RaftBackupScheduleStatus {
        restorable,
        next_backup_at: next_backup.and_then(|(_, due)| time(due)),
        ..status(
            &old,
            raw.meta().generation,
            &planned,
            [coverage::keyspaces(&layout, &backups), homes],
        )
    };
    turn::write_status(context, raw, Unseen::Overwrite, &old, &new, |status| &status.conditions).await?;
    Ok(Action::requeue(if refused.is_some() {
        LATER
    } else if cluster.is_some_and(|cluster| !cluster.bootstrapped) {
        WHILE_WAITING
    } else if planned.steps.is_empty() {
        let next = planned.next.map_or(LATER, |next| next.saturating_sub(now));
        next.clamp(SOON, LATER)
    } else {
        SOON
    }))
}

/// Marks the schedule's continuous backups, and takes over marked ones that were recreated without their owner.
async fn adopt(context: &Context, raw: &RaftBackupSchedule, backups: &mut [RaftBackup]) -> Result<(), Error> {
    let objects: Api<RaftBackup> = Api::namespaced(context.client.clone(), &namespace_of(raw));
    let own = backup(raw, Work::Follow, Duration::ZERO);
    for run in backups {
        let name = run.name_any();
        let is_marked = run.annotations().get(ANNOTATION_ORIGINAL) == Some(&name);
        let is_orphan =
            run.owner_references().is_empty() && run.labels().get(names::LABEL_SCHEDULE) == raw.metadata.name.as_ref();
        let mut metadata = if is_marked && is_orphan {
            // Generations have begun anew.
            let generation = (run.spec == own.spec).then(|| generation(raw));
            json!({"ownerReferences": own.metadata.owner_references, "annotations": {(names::ANNOTATION_GENERATION): generation}})
        } else if !is_marked && run.spec.continuous && has_owner(run.owner_references(), raw.metadata.uid.as_deref()) {
            json!({"annotations": {ANNOTATION_ORIGINAL: name}})
        } else {
            continue;
        };
        metadata["uid"] = json!(run.uid());
        let patch = json!({"metadata": metadata});
        let adopted = objects
            .patch(&name, &PatchParams::default(), &Patch::Merge(&patch))
            .await;
        *run = adopted.map_err(Error::kube(format!("adopt RaftBackup {name}")))?;
    }
    Ok(())
}

/// Hands each tenant's backup health to its layout and its metric. `backups` are all of the cluster.
async fn judge_tenants(
    context: &Context,
    raw: &RaftBackupSchedule,
    map: &LayoutStatus,
    tenants: &TenantList,
    backups: &[RaftBackup],
) -> Result<(), Error> {
    let (namespace, cluster) = (namespace_of(raw), &raw.spec.cluster_ref.name);
    let (admin, mut followers) = (context.admin(&format!("{namespace}/{cluster}")), Followers::new());
    for run in backups {
        if run.spec.continuous && run.is_open() {
            let written = observe::job(context, &admin, &namespace, run).await?.1.report;
            followers.extend((!written.keyspaces.is_empty()).then(|| (run.name_any(), written.keyspaces)));
        }
    }
    let uids: BTreeMap<u32, &String> = tenants.tenants.iter().map(|one| (one.keyspace_id, &one.uid)).collect();
    let mut all = BTreeMap::new();
    for keyspace in &map.keyspaces {
        let judged = tenant_backups::judge(keyspace, backups, &followers);
        if let Some(window) = &judged.restorable {
            context
                .metrics
                .keyspaces
                .set_backed_up(&namespace, cluster, &keyspace.name, window.until.0.as_second());
        }
        all.extend(uids.get(&keyspace.id).map(|uid| ((*uid).clone(), judged)));
    }
    context.tenant_backups.set(&namespace, cluster, &raw.name_any(), all);
    Ok(())
}

/// What the newest look at the storage has found of other writers: that of a continuous backup, else of the last full one.
fn conflict<'a>(backups: impl Iterator<Item = &'a RaftBackup>) -> Option<&'a str> {
    let reports = backups.filter_map(|backup| Some((backup.spec.continuous, backup.status.as_ref()?)));
    let reports = reports.filter(|(_, status)| !status.keyspace_ids.is_empty());
    let (_, newest) = reports.max_by_key(|(continuous, status)| (*continuous, &status.ended_at))?;
    newest.conflict.as_deref()
}

fn schedule(raw: &RaftBackupSchedule, layout: &ObservedMap) -> Schedule {
    let seconds = |seconds: i32| Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
    let keyspaces = match layout {
        ObservedMap::Layout(map) if raw.spec.only_keyspace().is_none() => {
            u32::try_from(map.keyspaces.len()).unwrap_or(u32::MAX).max(1)
        }
        ObservedMap::Layout(_) | ObservedMap::NoLeader => 1,
    };
    let test_every = |test: &althing_crds::RestoreTest| {
        let every = seconds(test.every_seconds);
        let all_within = test.all_within_seconds.map_or(ALL_TESTED_WITHIN.max(every), seconds);
        (all_within / keyspaces).min(every)
    };
    Schedule {
        every: seconds(raw.spec.every_seconds),
        continuous: raw.spec.continuous,
        test_every: raw.spec.test.as_ref().map(test_every),
        paused: raw.spec.paused,
    }
}

/// The shard map without the keyspaces of restore tests, and the tenants.
async fn layout(context: &Context, cluster: Option<&RaftCluster>) -> Result<(ObservedMap, TenantList), Error> {
    let Some(cluster) = cluster else {
        return Ok((ObservedMap::NoLeader, TenantList::default()));
    };
    let name = cluster.name_any();
    let admin = context.admin(&format!("{}/{name}", namespace_of(cluster)));
    let objects = read(&context.client, cluster).await?;
    let leader = leader_url(&admin, cluster, &objects).await;
    let (mut seen, tenants) = read_tenants(&admin, leader.as_deref(), None).await;
    let tenants = tenants.unwrap_or_default();
    if let ObservedMap::Layout(map) = &mut seen {
        for test in tenants.tenants.iter().filter(|tenant| tenant.temporary) {
            map.keyspaces.retain(|keyspace| keyspace.name != test.name);
        }
        // Before the first map.
        if map.keyspaces.is_empty() {
            seen = ObservedMap::NoLeader;
        }
    }
    Ok((seen, tenants))
}

/// The one keyspace that is saved, or `default`, which stands for all.
fn first_keyspace(raw: &RaftBackupSchedule) -> &str {
    raw.spec.only_keyspace().unwrap_or(names::DEFAULT_KEYSPACE)
}

/// Their homes save them. Returns whether the schedule is left with nothing.
fn leave_standbys_out(
    context: &Context,
    cluster: &RaftCluster,
    layout: &mut ObservedMap,
    raw: &RaftBackupSchedule,
) -> bool {
    let ObservedMap::Layout(map) = layout else {
        return context.agents.is_standby(cluster, first_keyspace(raw))
            && raw.status.as_ref().is_none_or(|status| status.last_backup_at.is_none());
    };
    let standbys = map
        .keyspaces
        .extract_if(.., |one| one.loading && context.agents.is_standby(cluster, &one.name));
    let has_lost_first = Vec::from_iter(standbys)
        .iter()
        .any(|one| one.name == first_keyspace(raw));
    has_lost_first && (raw.spec.only_keyspace().is_some() || map.keyspaces.iter().all(|one| one.loading))
}

/// The cluster, which counts as not bootstrapped while what is to be saved is being restored, or is only standbys.
fn with_data(
    cluster: &RaftCluster,
    layout: &ObservedMap,
    raw: &RaftBackupSchedule,
    is_new: bool,
    has_only_standbys: bool,
) -> ClusterSeen {
    let restores = cluster.spec.restore_from.is_some();
    let mut seen = cluster_seen(cluster);
    seen.bootstrapped &= !has_only_standbys
        && !match layout {
            ObservedMap::Layout(map) => {
                is_loading(&map.keyspaces, first_keyspace(raw))
                    || (restores && is_loading(&map.keyspaces, names::DEFAULT_KEYSPACE))
            }
            ObservedMap::NoLeader => restores && is_new,
        };
    seen
}

/// The keyspace of the next restore test. Saved keyspaces take turns by name, and one that has failed is tried again.
/// One without keys would prove nothing.
fn tested_keyspace<'a>(
    raw: &'a RaftBackupSchedule,
    layout: &'a ObservedMap,
    backups: &[RaftBackup],
    tests: &[RaftRestore],
) -> &'a str {
    let (None, ObservedMap::Layout(map)) = (raw.spec.only_keyspace(), layout) else {
        return first_keyspace(raw);
    };
    let passed = made(tests, raw).filter(|test| test.has_ended() && last_trouble(*test).is_none());
    let last = passed.max_by_key(|test| test.creation_timestamp());
    let last = last.and_then(|test| test.spec.saved_keyspace.as_ref());
    let saved = map
        .keyspaces
        .iter()
        .filter(|keyspace| keyspace.shards.iter().any(|shard| shard.keys > 0))
        .filter(|keyspace| made(backups, raw).any(|backup| coverage::covers(backup, keyspace)));
    let next = saved
        .map(|keyspace| &keyspace.name)
        .min_by_key(|name| (Some(*name) <= last, *name));
    next.map_or(names::DEFAULT_KEYSPACE, String::as_str)
}

async fn list<K: Run>(context: &Context, namespace: &str) -> Result<Vec<K>, Error> {
    let listed = crate::runtime::run::list::<K>(context, namespace).await?;
    Ok(listed.into_values().flatten().collect())
}

/// The backups or tests that the schedule has made. A person may have copied one with its label, so the owner decides.
fn made<'a, K: Run>(runs: &'a [K], raw: &'a RaftBackupSchedule) -> impl Iterator<Item = &'a K> {
    let ours = runs
        .iter()
        .filter(|run| has_owner(run.owner_references(), raw.metadata.uid.as_deref()));
    ours.filter(|run| run.meta().deletion_timestamp.is_none())
}

/// Whether a backup has saved another cluster than the one that has the name now.
fn is_of_earlier_cluster<K: Run>(run: &K, uid: Option<&str>) -> bool {
    let saved = run.run_status().and_then(|status| status.cluster_uid.as_deref());
    !run.wanted().work.loads() && saved.zip(uid).is_some_and(|(saved, present)| saved != present)
}

/// Whether a run is about another cluster, keyspace or place than the schedule is now.
fn is_elsewhere<K: Run>(run: &K, raw: &RaftBackupSchedule) -> bool {
    let (wanted, spec) = (run.wanted(), &raw.spec);
    let is_other = wanted.cluster != spec.cluster_ref.name
        || wanted.keyspace != first_keyspace(raw)
        || run.details().all_keyspaces != spec.only_keyspace().is_none();
    // A test has a cluster and a keyspace of its own.
    run.details().storage != spec.storage || (is_other && !wanted.work.loads())
}

/// Changes with each edit of the spec.
fn generation(raw: &RaftBackupSchedule) -> String {
    raw.meta().generation.unwrap_or_default().to_string()
}

fn seen<K: Run>(run: &K, raw: &RaftBackupSchedule, cluster_uid: Option<&str>) -> RunSeen {
    let phase = run.run_status().and_then(|status| status.phase.as_deref());
    let trouble = last_trouble(run);
    let born = run.meta().creation_timestamp.as_ref();
    let is_earlier = is_of_earlier_cluster(run, cluster_uid);
    RunSeen {
        name: run.name_any(),
        work: run.wanted().work,
        began: born.map_or(Duration::ZERO, |born| {
            Duration::from_secs(u64::try_from(born.0.as_second()).unwrap_or_default())
        }),
        phase: match phase {
            Some(COMPLETE) => RunPhase::Complete,
            // The saved tenants get their follower and their tests.
            Some(FAILED) if run.wanted().work == Work::Backup && run.run_status().is_some_and(coverage::is_partial) => {
                RunPhase::Complete
            }
            Some(FAILED) => RunPhase::Failed {
                message: trouble.unwrap_or_default(),
            },
            Some(_) | None => RunPhase::Open { trouble },
        },
        is_outdated: is_earlier || run.annotations().get(names::ANNOTATION_GENERATION) != Some(&generation(raw)),
        is_elsewhere: is_earlier || is_elsewhere(run, raw),
    }
}

async fn take(
    context: &Context,
    raw: &RaftBackupSchedule,
    namespace: &str,
    step: &ScheduleStep,
    tested: &str,
    now: Duration,
) -> Result<(), Error> {
    let backups: Api<RaftBackup> = Api::namespaced(context.client.clone(), namespace);
    let restores: Api<RaftRestore> = Api::namespaced(context.client.clone(), namespace);
    match step {
        ScheduleStep::Begin(Work::RestoreTest | Work::Restore) => create(&restores, &test(raw, tested, now)).await,
        ScheduleStep::Begin(work @ (Work::Backup | Work::Follow)) => create(&backups, &backup(raw, *work, now)).await,
        ScheduleStep::Forget { name, work } if work.loads() => forget(&restores, name).await,
        ScheduleStep::Forget { name, .. } => forget(&backups, name).await,
    }
}

async fn create<K: Run + Serialize>(objects: &Api<K>, object: &K) -> Result<(), Error> {
    let name = object.name_any();
    match objects.create(&PostParams::default(), object).await {
        Ok(_) => {
            tracing::info!(kind = K::KIND, name, "the schedule has begun it");
            Ok(())
        }
        // The list was older than the object.
        Err(error) if is_conflict(&error) => Ok(()),
        Err(error) => Err(Error::kube(format!("create {} {name}", K::KIND))(error)),
    }
}

async fn forget<K: Run>(objects: &Api<K>, name: &str) -> Result<(), Error> {
    match objects.delete(name, &DeleteParams::background()).await {
        Ok(_) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(format!("delete {} {name}", K::KIND))(error)),
    }
}

/// Metadata of an object that goes with the schedule. The time makes the name new.
fn metadata(raw: &RaftBackupSchedule, what: &str, now: Duration) -> ObjectMeta {
    let schedule = raw.name_any();
    ObjectMeta {
        name: Some(format!("{schedule}-{what}-{}", now.as_secs())),
        namespace: raw.namespace(),
        owner_references: raw.controller_owner_ref(&()).map(|owner| vec![owner]),
        labels: Some([(names::LABEL_SCHEDULE.to_owned(), schedule)].into()),
        annotations: Some([(names::ANNOTATION_GENERATION.to_owned(), generation(raw))].into()),
        ..ObjectMeta::default()
    }
}

fn backup(raw: &RaftBackupSchedule, work: Work, now: Duration) -> RaftBackup {
    let spec = &raw.spec;
    let continuous = work == Work::Follow;
    RaftBackup {
        metadata: metadata(raw, if continuous { "follow" } else { "full" }, now),
        spec: RaftBackupSpec {
            cluster_ref: spec.cluster_ref.clone(),
            keyspace: spec.keyspace.clone(),
            user_secret_name: spec.user_secret_name.clone(),
            storage: spec.storage.clone(),
            continuous,
            all_keyspaces: spec.only_keyspace().is_none(),
            pod_template: spec.pod_template.clone(),
            keep: (!continuous).then(|| spec.keep.clone()),
        },
        status: None,
    }
}

fn test(raw: &RaftBackupSchedule, keyspace: &str, now: Duration) -> RaftRestore {
    let spec = &raw.spec;
    let cluster: Option<&BackupCluster> = spec.test.as_ref().and_then(|test| test.cluster_ref.as_ref());
    RaftRestore {
        metadata: metadata(raw, "test", now),
        spec: RaftRestoreSpec {
            cluster_ref: cluster.unwrap_or(&spec.cluster_ref).clone(),
            keyspace: Some(names::test_keyspace(&raw.name_any())),
            storage: spec.storage.clone(),
            saved_keyspace: Some(keyspace.to_owned()),
            revision: None,
            time: None,
            skip_unsaved: false,
            history: None,
            prefix: None,
            owns_prefix: false,
            test: true,
            no_login_needed: false,
            replace: None,
            all_keyspaces: false,
            pod_template: spec.pod_template.clone(),
        },
        status: None,
    }
}

fn time(since: Duration) -> Option<Time> {
    let seconds = i64::try_from(since.as_secs()).ok()?;
    Timestamp::from_second(seconds).ok().map(Time)
}

fn status(
    old: &RaftBackupScheduleStatus,
    generation: Option<i64>,
    planned: &SchedulePlan,
    coverage: [coverage::CoverageCondition; 2],
) -> RaftBackupScheduleStatus {
    let now = Time(Timestamp::now());
    let mut conditions = conditions(&old.conditions, &planned.conditions, generation, &now);
    conditions.extend(coverage.map(|one| one.after(&old.conditions, generation, &now)));
    RaftBackupScheduleStatus {
        observed_generation: generation,
        conditions,
        last_backup_at: planned.last_backup.and_then(time),
        last_test_at: planned.last_test.and_then(time),
        ..RaftBackupScheduleStatus::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    fn test_every(all_keyspaces: bool, test: &Value, keyspaces: u32) -> Option<u64> {
        let spec = json!({
            "clusterRef": {"name": "orders"}, "storage": {"s3": {"bucket": "b"}}, "keyspace": (!all_keyspaces).then_some("default"), "test": test,
        });
        let raw = RaftBackupSchedule::new("daily", serde_json::from_value(spec).unwrap());
        schedule(&raw, &ObservedMap::Layout(map(keyspaces)))
            .test_every
            .map(|every| every.as_secs())
    }

    fn map(keyspaces: u32) -> LayoutStatus {
        let keyspace = |id| {
            json!({
                "id": id, "name": format!("t{id}"), "state": "Active", "source": "Dense", "desiredShards": 1, "currentShards": 1,
                "partitioning": {"range": {"splitKeys": []}}, "shards": [],
            })
        };
        let layout = json!({"version": 1, "members": [], "operations": [], "keyspaces": Vec::from_iter((0..keyspaces).map(keyspace))});
        serde_json::from_value(layout).unwrap()
    }

    #[test]
    fn an_empty_default_is_not_tested_in_place_of_a_tenant() {
        let spec = json!({"clusterRef": {"name": "orders"}, "storage": {}});
        let mut raw = RaftBackupSchedule::new("daily", serde_json::from_value(spec).unwrap());
        raw.metadata.uid = Some("u-1".to_owned());
        let mut full = backup(&raw, Work::Backup, Duration::ZERO);
        full.status = serde_json::from_value(json!({"keyspaceIds": [1, 2]})).unwrap();
        let mut map = map(3);
        "default".clone_into(&mut map.keyspaces[1].name);
        let shard = json!({"id": 2, "start": "", "end": "", "epoch": 1, "replicas": [], "voters": [], "learners": [], "keys": 7});
        map.keyspaces[2].shards = vec![serde_json::from_value(shard).unwrap()];
        assert_eq!(tested_keyspace(&raw, &ObservedMap::Layout(map), &[full], &[]), "t2");
    }

    #[test]
    fn restore_tests_follow_each_other_fast_enough_to_reach_all_keyspaces_in_time() {
        let test = json!({"everySeconds": 86_400, "allWithinSeconds": 604_800});
        assert_eq!(test_every(true, &test, 1_000), Some(604));
        assert_eq!(test_every(true, &test, 14), Some(43_200));
        assert_eq!(test_every(true, &test, 2), Some(86_400));
        assert_eq!(test_every(false, &test, 1_000), Some(86_400));
        assert_eq!(test_every(true, &json!({"everySeconds": 86_400}), 1_000), Some(2_592));
        assert_eq!(
            test_every(false, &json!({"everySeconds": 31_536_000}), 1),
            Some(31_536_000)
        );
        assert_eq!(test_every(true, &Value::Null, 1_000), None);
    }
}
