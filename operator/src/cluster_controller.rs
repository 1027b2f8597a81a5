//! One reconciliation of a `RaftCluster`: read, validate, plan, execute, update the status. It never waits; the next
//! reconciliation looks again. An unchanged cluster is checked without the API server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_crds::{RaftCluster, RaftClusterStatus, RejectedImage, TlsMode, ValidatedCluster};
use althing_plan::Reason;
use althing_plan::grace::ConditionHistory;
use althing_plan::layout::ownership::{LayoutClaim, ports};
use althing_plan::layout::undeclared;
use althing_plan::model::{Desired, Held, Observed, Plan, Workload};
use althing_plan::release::Program;
use althing_plan::{
    ConditionKind, ConditionState, ConditionStatus, assess, explain, plan, release, spare_for_drains, spare_now, voters,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, ResourceExt};

use crate::apply::namespace_of;
use crate::backup::initial;
use crate::build::{Follows, Resources};
use crate::certificates::Standing;
use crate::context::Context;
use crate::error::{Error, ErrorAction};
use crate::execute::Executor;
use crate::health::RARELY;
use crate::installation::ELSEWHERE;
use crate::memory::{Known, LastLook, Seen, ValidLayouts};
use crate::observe::{MemberAnswers, Objects, ObservedCluster, ask, find_lost_nodes, observe, read};
use crate::outcome::{NAME_TAKEN, Outcome, Refusal, TAKE_NAME};
use crate::served::Served;
use crate::settings::NodeImage;
use crate::update_status::{StatusReport, is_told, unreadable, update};
use crate::{
    apply, build, certificates, dry_run, events, installation, layout, placement, rejected_image, served, turn, upkeep,
};

/// After steps. Short, so that scaling takes seconds.
const AFTER_STEPS: Duration = Duration::from_millis(300);
/// While the plan waits for something.
const WHILE_WAITING: Duration = Duration::from_secs(1);
/// While only a person can help, or the plan waits for something that may take hours.
const WHILE_BLOCKED: Duration = Duration::from_secs(5);
/// Reasons of waits that may take hours: a full node, an image that cannot be pulled, a member that keeps the last
/// rollout from ending, a volume that grows, or one that is deleted and cannot be replaced. The watches report changes of
/// pods and claims earlier, and progress has other waits beside these.
const LASTING: [Reason; 8] = [
    Reason::Restoring,
    Reason::NodeLost,
    Reason::MemberPending,
    Reason::MemberFailing,
    Reason::VersionPending,
    Reason::VolumeGrowing,
    Reason::VolumeTerminating,
    Reason::VolumesDeleted,
];
/// While the cluster is as declared. Failures that change no Kubernetes object are noticed within this time.
const SETTLED: Duration = Duration::from_secs(10);

/// Reconciles one cluster.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<RaftCluster>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_cluster(&guarded, &context)).await
}

/// Decides when to reconcile again after an error.
pub(crate) fn error_policy(
    guarded: Arc<DeserializeGuard<RaftCluster>>,
    error: &Error,
    context: Arc<Context>,
) -> Action {
    let name = guarded.name_any();
    match error.action() {
        ErrorAction::Edit => {
            tracing::warn!(cluster = name, %error, "the cluster needs an edit");
            Action::requeue(RARELY)
        }
        ErrorAction::LookAgain => {
            tracing::info!(cluster = name, %error, "the cause passes by itself; reconciling again");
            Action::requeue(WHILE_WAITING)
        }
        ErrorAction::Retry => {
            let wait = context.failed(&turn::key(&guarded));
            tracing::error!(cluster = name, %error, seconds = wait.as_secs(), "cannot reconcile the cluster; trying again");
            Action::requeue(wait)
        }
    }
}

/// What one reconciliation observed of a cluster, and the plan.
struct Look {
    world: ObservedCluster,
    image: NodeImage,
    workload_hash: String,
    /// What members served with last, if none has served as declared yet.
    served: Option<Served>,
    /// How the members' certificates stand; `None` without TLS.
    standing: Option<Standing>,
    rejected_image: Option<RejectedImage>,
    desired: Desired,
    plan: Plan,
}

impl Look {
    /// `held_spec`: what the operator does not follow of the spec. The cluster is as its members run.
    async fn new(
        context: &Context,
        raw: &RaftCluster,
        cluster: &ValidatedCluster,
        objects: Objects,
        held_spec: Vec<Held>,
        answers: MemberAnswers,
    ) -> Self {
        let key = format!("{}/{}", apply::namespace(cluster), cluster.name);
        let standing = context.standings().get(&key).cloned();
        let restoring = initial::restore_cluster(context, raw, answers.loading).await;
        let mut world = observe(context.admin(&key), raw, cluster, objects, answers);
        if standing.as_ref().and_then(Standing::unasked).is_none() {
            find_lost_nodes(&context.client, &mut world).await;
        }
        let mut image = context.settings.image_of(cluster);
        let ran = raw.status.as_ref().and_then(|status| status.image.as_deref());
        let held = ran.and_then(|ran| release::held(&image.reference, ran, &programs(raw, &world.observed)));
        let rejected_image = raw.status.as_ref().and_then(|status| {
            let declared_hash = build::workload_hash(cluster, &image);
            rejected_image::find(&cluster.name, status, &image.reference, &declared_hash, &world)
        });
        let held = held.or_else(|| Some(rejected_image::held(rejected_image.as_ref()?, ran?)));
        // Lost members restart with the image that they ran.
        if let (Some(ran), Some(_)) = (ran, &held) {
            ran.clone_into(&mut image.reference);
        }
        let workload_hash = build::workload_hash(cluster, &image);
        for (ordinal, slot) in &mut world.observed.slots {
            let is_current = slot.workload_hash.as_ref() == Some(&workload_hash);
            if let Some(pod) = world.pods.get(ordinal).filter(|_| !is_current) {
                slot.changed = build::changed_fields(pod, cluster, &image);
            }
        }
        let status = raw.status.as_ref();
        let served = status.and_then(|status| Served::new(&context.settings, status, cluster, &image, &workload_hash));
        let mut desired = Desired::new(cluster, workload_hash.clone());
        desired.served_hash = served.as_ref().map(|served| served.workload_hash.clone());
        if let (Some(running), Some(_)) = (release::tag(&image.reference), &held) {
            running.clone_into(&mut desired.version);
        }
        desired.held.extend(held);
        desired.held.extend(upkeep::unfinished_growth(cluster, &world.claims));
        desired.held.extend(held_spec);
        desired
            .held
            .extend(standing.iter().filter_map(|standing| standing.held.clone()));
        if raw.spec.pod_template.spec.is_some() && !context.settings.allow_pod_spec {
            desired.held.push(Held {
                reason: Reason::PodSpecRefused.word(),
                message: "the operator's settings do not allow spec.podTemplate.spec, so members run without it; use the other fields of \
                          spec.podTemplate, or ask the operator's administrator for allowPodSpec"
                    .to_owned(),
                passes: false,
            });
        }
        desired.held.extend(restoring);
        let plan = plan(&desired, &world.observed);
        Self {
            world,
            image,
            workload_hash,
            served,
            standing,
            rejected_image,
            desired,
            plan,
        }
    }

    /// Plans again, without restarts, if the API server would not take the new pod.
    async fn try_new_pod(&mut self, context: &Context, cluster: &ValidatedCluster) {
        let Some(ordinal) = dry_run::candidate(&self.desired, &self.world.observed, &self.plan) else {
            return;
        };
        let pods = Api::namespaced(context.client.clone(), apply::namespace(cluster));
        let new = build::pod(cluster, ordinal, &self.image, &self.workload_hash);
        if let Some(held) = dry_run::refusal(&pods, &new, self.world.pods.get(&ordinal)).await {
            self.desired.held.push(held);
            self.plan = plan(&self.desired, &self.world.observed);
        }
    }

    /// Why nothing is known of members that run; `None` if they were asked.
    fn unasked(&self) -> Option<&Held> {
        let runs = self.world.observed.bootstrapped && !self.world.admin_urls.is_empty();
        self.standing.as_ref().filter(|_| runs)?.unasked()
    }

    /// Builds the objects that are neither pods nor volumes.
    fn resources(&self, context: &Context, cluster: &ValidatedCluster, layouts: &[LayoutClaim]) -> Resources {
        let voters = voters(&self.desired, &self.world.observed, &self.plan);
        let follows = Follows {
            voters,
            spare: spare_for_drains(&self.world.observed, voters),
            ports: ports(layouts, &self.world.ports),
        };
        build::resources(cluster, &follows, context.settings.access())
    }

    /// Whether the plan may change the cluster.
    fn acts(&self) -> bool {
        !self.desired.deleting && !self.desired.paused
    }

    /// Whether a member serves as new ones would start.
    fn serves(&self) -> bool {
        let mut slots = self.world.observed.slots.values();
        slots.any(|slot| {
            slot.workload_hash.as_ref() == Some(&self.workload_hash)
                && slot.report.as_ref().is_some_and(|report| report.ready)
        })
    }
}

/// What each member says of its program; of a silent member, the last version that it reported.
fn programs(raw: &RaftCluster, observed: &Observed) -> Vec<Program> {
    let before = raw.status.iter().flat_map(|status| &status.members);
    let before = before.filter_map(|member| {
        let program = Program {
            version: member.version.clone()?,
            oldest_reader: None,
        };
        Some((u32::try_from(member.ordinal).ok()?, program))
    });
    let now = observed.slots.iter().filter_map(|(ordinal, slot)| {
        let report = slot.report.as_ref()?;
        let program = Program {
            version: report.version.clone(),
            oldest_reader: report.oldest_reader.clone(),
        };
        Some((ordinal.0, program))
    });
    let last: BTreeMap<u32, Program> = before.chain(now).collect();
    last.into_values().collect()
}

async fn reconcile_cluster(guarded: &DeserializeGuard<RaftCluster>, context: &Context) -> Result<Action, Error> {
    let name = guarded.name_any();
    let namespace = namespace_of(guarded);
    let seen = match turn::readable(guarded) {
        Ok(seen) => seen,
        Err(error) => {
            unreadable(context, &namespace, &name, &error).await?;
            return Err(error);
        }
    };
    let key = format!("{namespace}/{name}");
    let must_read_certificates = || {
        let standings = context.standings();
        let standing = standings.get(&key);
        standing.is_some_and(|standing| standing.must_be_read(certificates::now()))
    };
    if !must_read_certificates()
        && let Some(known) = context.memory().look(&key)
        && known.cluster.resource_version() == seen.resource_version()
        && let Some(next) = idle(context, &key, &known).await
    {
        return Ok(Action::requeue(next));
    }
    let mark = context.memory().mark(&key);
    // The watch's copy may be old, and the status has facts that must not be lost: the cluster id, and that the cluster
    // exists.
    let Some(raw) = turn::latest(context, guarded).await? else {
        context.forget_cluster(&namespace, &name);
        // Not `await_change`: `health` expects another reconciliation of every object that the watch still has.
        return Ok(Action::requeue(RARELY));
    };
    let Some(raw) = installation::hold(context, raw).await? else {
        context.metrics.forget(&namespace, &name);
        return Ok(Action::requeue(ELSEWHERE));
    };
    let (raw, cluster, invalid) = match ValidatedCluster::try_from(&raw) {
        Ok(cluster) => (raw, cluster, None),
        Err(error) => {
            let Some((raw, cluster)) = raw.last_valid() else {
                let told = with_certificates(context, &raw, &key, StatusReport::invalid(&error.to_string()));
                report(context, &raw, &told).await?;
                return Err(error.into());
            };
            let held = Held {
                reason: Reason::Invalid.word(),
                message: format!("{error}. Until that is corrected, the last valid spec applies"),
                passes: false,
            };
            (raw, cluster, Some(held))
        }
    };
    let cluster = context.settings.restricted(cluster);
    let objects = match read(&context.client, &raw).await {
        Ok(objects) => objects,
        Err(error) => {
            let told = with_certificates(context, &raw, &key, StatusReport::unobserved(&error.to_string()));
            report(context, &raw, &told).await?;
            return Err(error);
        }
    };
    let (cluster, held_tls) = certificates::as_members_run(cluster, &objects.pods);
    let held: Vec<Held> = invalid.into_iter().chain(held_tls).collect();
    let mut outcome = Outcome::default();
    let layouts = match layout::claims(context, &namespace, &name).await {
        Ok(layouts) => Some(layouts),
        Err(error) => {
            outcome.enter("ReadLayouts", None, Err(error));
            None
        }
    };
    let claims = layouts.as_deref().unwrap_or_default();
    let exists = raw.status.as_ref().is_some_and(|status| status.bootstrapped);
    // Before the members are asked: the operator needs a certificate for that, and new pods mount theirs.
    if let Err(error) = certificates::keep(context, &cluster, &objects, claims, exists, &mut outcome).await {
        let told = with_certificates(context, &raw, &key, StatusReport::unobserved(&error.to_string()));
        report(context, &raw, &told).await?;
        return Err(error);
    }
    let answers = ask(&context.admin(&key), &raw, &objects.pods).await;
    let mut look = Look::new(context, &raw, &cluster, objects.clone(), held.clone(), answers).await;
    look.try_new_pod(context, &cluster).await;
    act(context, &raw, &cluster, &look, layouts.as_deref(), &mut outcome).await;
    tell_refusals(context, &raw, &key, &outcome).await;
    let status_report = status_report(&raw, &cluster, &look, layouts.as_deref(), &outcome);
    let unchanged = report(context, &raw, &status_report).await?;
    let is_settled = outcome.is_idle() && !must_read_certificates();
    if let (Some(status), Some(layouts)) = (unchanged, layouts) {
        let known = Known {
            cluster: RaftCluster {
                status: Some(status),
                ..raw
            },
            valid: cluster,
            held,
            objects,
            layouts,
            valid_layouts: ValidLayouts::default(),
            last_look: LastLook::default(),
        };
        context.memory().keep(&key, mark, known, is_settled);
    }
    // After any successful step, looks again soon, and retries refused steps then too. Otherwise the error decides,
    // with a backoff.
    match outcome.done {
        0 => outcome
            .into_error()
            .map_or_else(|| Ok(Action::requeue(next_look(&look.plan))), Err),
        _ => Ok(Action::requeue(AFTER_STEPS)),
    }
}

/// Checks an unchanged cluster from memory: asks its members, but not the API server. Plans only if they answer otherwise than
/// before. Returns `None` if there is a step to take or a status to write.
async fn idle(context: &Context, key: &str, known: &Known) -> Option<Duration> {
    let (raw, cluster) = (&known.cluster, &known.valid);
    let answers = ask(&context.admin(key), raw, &known.objects.pods).await;
    let certificates = context
        .standings()
        .get(key)
        .map(|standing| standing.condition(certificates::now()));
    if initial::is_due(raw, answers.loading) {
        return None;
    }
    let seen = Seen { answers, certificates };
    if let Some(next) = known.last_look.next(&seen) {
        return Some(next);
    }
    let (objects, held) = (known.objects.clone(), known.held.clone());
    let look = Look::new(context, raw, cluster, objects, held, seen.answers.clone()).await;
    // Why a member that ran is silent, only the API server can tell: its pod may be gone, or its node lost. One that does
    // not start may stay so for days, and the watches report when it does.
    let mut slots = look.world.observed.slots.values();
    let as_remembered = slots.all(|slot| match &slot.workload {
        Workload::Absent | Workload::Pending { .. } | Workload::Failed { .. } => true,
        Workload::Running | Workload::Ended { .. } | Workload::Terminating => {
            slot.report.is_some() || look.unasked().is_some()
        }
    });
    let is_current =
        !look.acts() || apply::is_applied(context, cluster, &look.resources(context, cluster, &known.layouts));
    let told = status_report(raw, cluster, &look, Some(&known.layouts), &Outcome::default());
    if !look.plan.steps.is_empty() || !as_remembered || !is_current || !is_told(raw, &told) {
        return None;
    }
    context
        .metrics
        .health(apply::namespace(cluster), &cluster.name, &told.conditions, told.spare);
    let has_news = placement::tell(context, cluster, &look.world).await;
    let next = next_look(&look.plan);
    // The plan for a silent member depends on its node too, and on the time.
    let mut slots = look.world.observed.slots.values();
    let all_answer = slots.all(|slot| slot.report.is_some() || slot.workload == Workload::Absent);
    // So does a grace period.
    let is_in_grace =
        |state: &ConditionState| (state.kind, state.status) == (ConditionKind::Degraded, ConditionStatus::Unknown);
    if all_answer && !has_news && !told.conditions.iter().any(is_in_grace) {
        known.last_look.set(seen, next);
    }
    Some(next)
}

async fn act(
    context: &Context,
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    look: &Look,
    layouts: Option<&[LayoutClaim]>,
    outcome: &mut Outcome,
) {
    let world = &look.world;
    if !look.desired.deleting {
        // Also while the cluster is paused: a volume that is declared to be retained must not be deleted with the
        // cluster.
        upkeep::claims(context, cluster, world, outcome).await;
    }
    if look.acts() {
        if !apply_resources(context, cluster, look, layouts, outcome).await {
            return;
        }
        let version = look.standing.as_ref().map(|standing| standing.version.as_str());
        let version = version.filter(|version| !version.is_empty());
        upkeep::pods(context, cluster, world, version, outcome).await;
        placement::tell(context, cluster, world).await;
    }
    // The planner decides which steps remain for a cluster that is paused or being deleted.
    let executor = Executor {
        context,
        raw,
        cluster,
        image: &look.image,
        workload_hash: &look.workload_hash,
        served: look.served.as_ref(),
        world,
    };
    executor.run(&look.desired, &look.plan, outcome).await;
}

/// Applies the objects that are neither pods nor volumes. Returns false if another application has the cluster's names.
async fn apply_resources(
    context: &Context,
    cluster: &ValidatedCluster,
    look: &Look,
    layouts: Option<&[LayoutClaim]>,
    outcome: &mut Outcome,
) -> bool {
    let world = &look.world;
    let exists = world.observed.bootstrapped;
    if !exists && !world.taken.is_empty() {
        for (ordinal, taken) in &world.taken {
            let refused = taken.owner.check(taken.object.clone(), &cluster.name);
            outcome.enter(TAKE_NAME, Some(ordinal.member(&cluster.name)), refused);
        }
        return false;
    }
    // Without the layouts, the ports of the services are not known, so the objects stay as they are.
    match layouts {
        Some(layouts) => {
            apply::resources(
                context,
                cluster,
                &look.resources(context, cluster, layouts),
                exists,
                outcome,
            )
            .await
        }
        None => true,
    }
}

/// Counts refused steps, and publishes an Event for each new one.
async fn tell_refusals(context: &Context, raw: &RaftCluster, key: &str, outcome: &Outcome) {
    let id = |refusal: &Refusal| format!("{} {}", refusal.step, refusal.member.as_deref().unwrap_or_default());
    let news = context.told().news(key, outcome.lasting().map(id).collect());
    for refusal in outcome.lasting() {
        let namespace = raw.namespace().unwrap_or_default();
        context.metrics.refused(&namespace, &raw.name_any(), &refusal.step);
        if news.contains(&id(refusal)) {
            events::refused(context, raw, refusal).await;
        }
    }
}

/// Writes the status, and exports it as metrics.
async fn report(
    context: &Context,
    raw: &RaftCluster,
    status_report: &StatusReport,
) -> Result<Option<RaftClusterStatus>, Error> {
    let namespace = raw.namespace().unwrap_or_default();
    let (metrics, name) = (&context.metrics, raw.name_any());
    metrics.cluster(&namespace, &name, &raw.spec);
    metrics.health(&namespace, &name, &status_report.conditions, status_report.spare);
    update(context, raw, status_report).await
}

fn next_look(plan: &Plan) -> Duration {
    let waits = || plan.waits.iter().filter(|wait| wait.reason != Reason::Paused);
    if !plan.steps.is_empty() {
        AFTER_STEPS
    } else if waits().any(|wait| !Reason::includes(&LASTING, wait.reason)) {
        WHILE_WAITING
    } else if waits().next().is_some() || !plan.blocked.is_empty() {
        WHILE_BLOCKED
    } else {
        SETTLED
    }
}

fn status_report(
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    look: &Look,
    layouts: Option<&[LayoutClaim]>,
    outcome: &Outcome,
) -> StatusReport {
    let (desired, world, plan) = (&look.desired, &look.world, &look.plan);
    let standing = look.standing.iter();
    let standing = standing.map(|standing| standing.condition(certificates::now()));
    if let Some(held) = look.unasked() {
        let mut told = StatusReport::unobserved(&format!("members may serve, but cannot be asked: {}", held.message));
        told.conditions.extend(standing);
        return told;
    }
    let observed = world.with_silent_groups();
    let assessment = assess(desired, &observed, plan);
    let refused: Vec<&Refusal> = outcome.lasting().collect();
    let mut activity = explain(desired, &world.observed, &without_refused(look, &refused));
    let mut conditions = assessment.conditions.clone();
    let history = ConditionHistory {
        conditions: raw.status.as_ref().map_or(&[], |status| &status.conditions),
        generation: raw.metadata.generation,
        now: &Time(Timestamp::now()),
    };
    history.soften_cluster(&mut conditions, desired, &observed, plan);
    if let Some(first) = refused
        .iter()
        .find(|one| one.reason() == NAME_TAKEN)
        .or(refused.first())
    {
        let message: Vec<String> = refused.iter().map(|refusal| refusal.error.to_string()).collect();
        let message = message.join(". ");
        activity.extend(refused.iter().map(|refusal| format!("Failed: {}.", refusal.error)));
        for condition in &mut conditions {
            let status = match condition.kind {
                ConditionKind::Ready => ConditionStatus::False,
                ConditionKind::Progressing => ConditionStatus::True,
                // Existing damage is the more important reason.
                ConditionKind::Degraded if condition.status != ConditionStatus::True => ConditionStatus::True,
                ConditionKind::Available
                | ConditionKind::Degraded
                | ConditionKind::QuorumHealthy
                | ConditionKind::Spread
                | ConditionKind::EnoughSpace
                | ConditionKind::CertificatesValid => continue,
            };
            condition.status = status;
            first.reason().clone_into(&mut condition.reason);
            message.clone_into(&mut condition.message);
        }
    }
    conditions.extend(standing);
    StatusReport {
        conditions,
        assessment: Some(assessment),
        activity,
        volume_size: upkeep::volume_size(cluster, &world.claims),
        image: look.serves().then(|| look.image.reference.clone()),
        served: look.serves().then(|| served::members(cluster, &look.workload_hash)),
        valid_spec: serde_json::to_string(&raw.spec).ok(),
        rejected_image: look.rejected_image.clone(),
        undeclared_keyspaces: layouts.map_or_else(Vec::new, |claims| undeclared(&world.keyspaces, claims)),
        spare: spare_now(&observed.groups),
    }
}

/// The plan without steps that were not taken: refused ones, the later steps of their members, and all of them if
/// another application has the cluster's names.
fn without_refused(look: &Look, refused: &[&Refusal]) -> Plan {
    let mut plan = look.plan.clone();
    let names_taken = refused.iter().any(|refusal| refusal.step == TAKE_NAME);
    let mut given_up: BTreeSet<Option<String>> = BTreeSet::new();
    plan.steps.retain(|planned| {
        let member = planned.step.member(&look.desired, &look.world.observed);
        let mut refusals = refused.iter();
        if refusals.any(|refusal| refusal.step == planned.step.word() && refusal.member == member) {
            given_up.insert(member.clone());
        }
        !names_taken && !given_up.contains(&member)
    });
    plan
}

/// Adds what was known last of the cluster's certificates: they go on to end while the cluster cannot be observed.
fn with_certificates(context: &Context, raw: &RaftCluster, key: &str, mut report: StatusReport) -> StatusReport {
    let known = context.standings().get(key).cloned();
    let known = known.map(|standing| standing.condition(certificates::now()));
    let unknown = || ConditionState {
        kind: ConditionKind::CertificatesValid,
        status: ConditionStatus::Unknown,
        reason: Reason::NotObserved.to_string(),
        message: "the cluster could not be observed since this operator started".to_owned(),
    };
    let has_tls = raw.spec.tls.mode != TlsMode::Disabled;
    report.conditions.extend(known.or_else(|| has_tls.then(unknown)));
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_plan::model::Wait;

    #[test]
    fn what_may_take_hours_is_looked_at_seldom() {
        let wait = |reason| Wait {
            subject: String::new(),
            reason,
            message: String::new(),
        };
        for (reasons, expected) in [
            (&["Paused"][..], SETTLED),
            (&["NodeLost"], WHILE_BLOCKED),
            (&["NodeLost", "LearnerBehind"], WHILE_WAITING),
            // No node has room for the member that is to stand in.
            (&["VolumeTerminating", "MemberPending", "VolumesDeleted"], WHILE_BLOCKED),
            (&[], SETTLED),
        ] {
            let plan = Plan {
                waits: reasons.iter().copied().map(wait).collect(),
                ..Plan::default()
            };
            assert_eq!(next_look(&plan), expected, "{reasons:?}");
        }
    }
}
