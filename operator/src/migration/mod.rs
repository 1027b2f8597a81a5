//! One reconciliation of a `KeyspaceMigration`: observe, plan, execute, update the status. A Job copies, and switches only while the
//! operator tells it to, because the tenant's Service must follow at once.

mod cluster;
mod job;
mod queue;
mod trust;

use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::client::AdminError;
use althing_admin::migration::{DepartureAction, SWITCH_SECONDS};
use althing_admin::staging::{SWAP_PATH, SwapRequest};
use althing_admin::tenants::{Order, OrderState, TenantPhase};
use althing_crds::{KeyspaceMigration, KeyspaceMigrationStatus, MigrationPhase, MigrationSwitch, ShardLayout, names};
use althing_plan::Reason;
use althing_plan::backup::run::JobSeen;
use althing_plan::layout::Obstacle;
use althing_plan::migration::{MigrationObserved, MigrationPlan, MigrationStep, TWIN_GRACE_SECONDS, state};
use althing_plan::status::conditions;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, ResourceExt};

pub(crate) use self::cluster::{MigrationCluster, depart};
pub(crate) use self::queue::{MigrationQueue, open_migrations};
use crate::apply_status::Unseen;
use crate::backup::job_state;
use crate::certificates::TenantTrust;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_not_found};
use crate::finalizer::set_finalizer;
use crate::runtime::health::RARELY;
use crate::runtime::installation::ELSEWHERE;
use crate::runtime::turn;

/// While the tenant's writes may be stopped.
const WHILE_SWITCHING: Duration = Duration::from_millis(200);
const SWITCH_POLL: Duration = Duration::from_millis(50);
/// For which a stopping operator goes on with switches. Kubernetes kills it after 30 s.
const STOP_DELAY_MAX: Duration = Duration::from_secs(20);
const WHILE_COPYING: Duration = Duration::from_secs(2);
const WHILE_WAITING: Duration = Duration::from_secs(10);
/// For which the Job of a move may outlast its switch. One that cannot reach a lost source would try for ever.
const MOVE_JOB_SECONDS: i64 = 30;

pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<KeyspaceMigration>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let reconciliation = async {
        turn::readable(&guarded)?;
        let Some(raw) = turn::latest(&context, &guarded).await? else {
            return Ok(Action::requeue(RARELY));
        };
        MigrationTurn::read(&context, raw)
            .await?
            .run()
            .await
            .map(Action::requeue)
    };
    turn::run(&context, &guarded, reconciliation).await
}

/// Forgets one that is gone.
pub(crate) fn forget(context: &Context, namespace: &str, name: &str) {
    context.layout_cache.migrations().leave(&format!("{namespace}/{name}"));
    context.metrics.migrations.set(namespace, name, None);
}

/// Lets no more moves switch, and waits for those that may have begun: their clients need an operator to redirect the Service.
pub(crate) async fn finish_switches(context: &Context) {
    let (began, queue) = (Instant::now(), || context.layout_cache.migrations());
    queue().close();
    while queue().has_switch(Instant::now()) {
        if began.elapsed() >= STOP_DELAY_MAX {
            return tracing::warn!("a migration still switches; the next operator finishes it");
        }
        tokio::time::sleep(SWITCH_POLL).await;
    }
}

fn is_in_place(status: &KeyspaceMigrationStatus) -> bool {
    status.source_cluster.is_some() && status.source_cluster == status.target_cluster
}

struct MigrationTurn<'a> {
    context: &'a Context,
    raw: KeyspaceMigration,
    status: KeyspaceMigrationStatus,
    layout: Option<ShardLayout>,
    /// Empty unless it is a move that is not complete.
    tenant_trust: TenantTrust,
    jobs: Api<Job>,
    job: Option<Job>,
    observed: MigrationObserved,
}

impl<'a> MigrationTurn<'a> {
    async fn read(context: &'a Context, raw: KeyspaceMigration) -> Result<Self, Error> {
        let (namespace, name) = (namespace_of(&raw), job::name(&raw));
        let layouts: Api<ShardLayout> = Api::namespaced(context.client.clone(), &namespace);
        let layout = layouts
            .get_opt(&raw.spec.layout)
            .await
            .map_err(Error::kube(format!("read ShardLayout {}", raw.spec.layout)))?;
        let (mut observed, mut status) = (MigrationObserved::default(), raw.status.clone().unwrap_or_default());
        (observed.order, observed.deleting) = (job::order(&raw), raw.metadata.deletion_timestamp.is_some());
        observed.is_move = raw.spec.to_cluster.is_some();
        observed.may_switch = raw.spec.switch == MigrationSwitch::Automatic;
        observed.is_fenced = raw
            .spec
            .from_etcd
            .as_ref()
            .is_some_and(althing_crds::EtcdMigrationSource::is_fenced);
        observed.may_lose_writes = raw.spec.from_etcd.as_ref().is_some_and(|etcd| !etcd.stops_writes());
        observed.is_in_place = is_in_place(&status);
        let reports_writes = |reason: &str| Reason::includes(&[Reason::LaterWrites], reason);
        observed.had_twin = observed.is_move && status.conditions.iter().any(|one| reports_writes(&one.reason));
        let jobs: Api<Job> = Api::namespaced(context.client.clone(), &namespace);
        let job = jobs
            .get_opt(&name)
            .await
            .map_err(Error::kube(format!("read Job {name}")))?;
        let job = job.filter(|job| job.annotations().get(job::ANNOTATION_ORDER) == Some(&observed.order));
        if let Some(job) = &job {
            let (seen, written) = job_state(context, job, None, None).await?;
            observed.job = Some(seen);
            status.later_writes = written
                .report
                .later_writes
                .map(u64::cast_signed)
                .or(status.later_writes);
            let mut conditions = status.conditions.iter();
            let failure = conditions.find(|condition| condition.reason == Reason::JobFailing);
            observed.last_failure = failure.map(|condition| condition.message.clone());
        }
        observed.later_writes = status.later_writes;
        let mut tenant_trust = TenantTrust::default();
        if observed.is_move && status.phase != Some(MigrationPhase::Complete) {
            let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &namespace);
            let name = names::keyspace_secret(&raw.spec.layout);
            let secret = secrets
                .get_opt(&name)
                .await
                .map_err(Error::kube(format!("read Secret {name}")))?;
            tenant_trust = secret.as_ref().map(TenantTrust::read).unwrap_or_default();
        }
        Ok(Self {
            context,
            raw,
            status,
            layout,
            tenant_trust,
            jobs,
            job,
            observed,
        })
    }

    /// Writes down its keyspace and clusters before the first step: the layout may move or go.
    fn bind(&mut self) -> MigrationPlan {
        let pending = |state| MigrationPlan::new(Some(MigrationPhase::Pending), state);
        let layout = match self.usable_layout() {
            Ok(layout) => layout.clone(),
            Err(obstacle) => return pending(obstacle),
        };
        let (present, to) = (layout.cluster_name().to_owned(), self.raw.spec.to_cluster.clone());
        self.status.keyspace = Some(layout.spec.keyspace.clone());
        self.status.source_cluster = to.as_ref().map(|_| present.clone());
        self.status.target_cluster = to.or(Some(present));
        self.observed.is_in_place = is_in_place(&self.status);
        if self.observed.is_in_place {
            return self.observed.completed();
        }
        pending(state(Reason::Waiting, "it begins", false))
    }

    fn usable_layout(&self) -> Result<&ShardLayout, Obstacle> {
        let name = &self.raw.spec.layout;
        let is_meant = |layout: &&ShardLayout| {
            layout.metadata.deletion_timestamp.is_none()
                && self
                    .status
                    .keyspace
                    .as_ref()
                    .is_none_or(|keyspace| *keyspace == layout.spec.keyspace)
        };
        let Some(layout) = self.layout.as_ref().filter(is_meant) else {
            return Err(state(
                Reason::LayoutNotFound,
                format!(
                    "there is no ShardLayout {name} in this namespace, or it is being deleted, or has another keyspace now; declare it, or delete this migration"
                ),
                true,
            ));
        };
        if layout.spec.keyspace == names::DEFAULT_KEYSPACE {
            return Err(state(
                Reason::Invalid,
                "the keyspace default stays with its cluster; name a layout of another keyspace",
                true,
            ));
        }
        // One that is refused its keyspace must not move or fill another's.
        let status = layout.status.as_ref().filter(|status| status.refused_tenant.is_none());
        let ready = status.and_then(|status| status.conditions.iter().find(|condition| condition.type_ == "Ready"));
        if let Some(closed) = ready.filter(|ready| ready.reason == Reason::Moved) {
            let message = format!("ShardLayout {name} says: {}", closed.message);
            return Err(state(Reason::Waiting, message, false));
        }
        let unbound = [
            Reason::KeyspaceTaken,
            Reason::TenantDiffers,
            Reason::TenantDeleted,
            Reason::TenantNotFound,
        ];
        let has_tenant = self.raw.spec.from_etcd.is_some() || status.is_some_and(|status| status.tenant_uid.is_some());
        if !has_tenant || ready.is_none_or(|ready| Reason::includes(&unbound, &ready.reason)) {
            return Err(state(
                Reason::Waiting,
                format!("ShardLayout {name} has no tenant yet: see its conditions"),
                false,
            ));
        }
        Ok(layout)
    }

    async fn run(mut self) -> Result<Duration, Error> {
        let (context, namespace) = (self.context, namespace_of(&self.raw));

        let is_complete = self.status.phase == Some(MigrationPhase::Complete);
        let bound = self.status.keyspace.clone().zip(self.status.target_cluster.clone());
        if self.observed.deleting && (is_complete || bound.is_none() || !self.has_finalizer()) {
            return self.release().await;
        }
        let Some((keyspace, to)) = bound.filter(|_| !is_complete) else {
            // A Job that cannot reach a retired etcd would try for ever.
            let since = self
                .status
                .switched_at
                .as_ref()
                .map(|at| Timestamp::now().as_second() - at.0.as_second());
            let is_overdue = if self.observed.is_move {
                since > Some(MOVE_JOB_SECONDS) && self.is_job_running()
            } else {
                since > Some(2 * job::WATCH_SECONDS) && self.status.later_writes.is_none()
            };
            if is_overdue {
                self.delete_job().await?;
            }
            let plan = if is_complete {
                self.observed.completed()
            } else if let Some(waiting) = queue::predecessor(context, &self.raw).await? {
                MigrationPlan::new(Some(MigrationPhase::Pending), waiting)
            } else {
                self.bind()
            };
            return self.report(&plan).await;
        };
        let target = MigrationCluster::observe(context, &namespace, &to, &keyspace).await?;
        if target.snapshot.anothers {
            return Ok(ELSEWHERE);
        }
        if self.observed.deleting && target.raw().is_none() {
            return self.release().await;
        }
        let source = match &self.status.source_cluster {
            Some(from) => Some(MigrationCluster::observe(context, &namespace, from, &keyspace).await?),
            None => None,
        };
        context.layout_cache.migrations().enter(
            self.key(),
            source.as_ref().map(|source| Arc::clone(&source.shared)),
            Arc::clone(&target.shared),
            self.has_finalizer(),
        );
        self.observe(source.as_ref(), &target);
        let mut plan = self.observed.plan();
        if self.observed.outcome() == Some(OrderState::Done) && plan.step.is_none() {
            // It holds up neither other tenants nor a stopping operator.
            context.layout_cache.migrations().step_aside(&self.key());
        } else if let Some(phase) = plan.phase.filter(|_| source.is_some()) {
            context.layout_cache.migrations().note_phase(&self.key(), phase);
        }
        if plan.step == Some(MigrationStep::Release) {
            self.release().await?;
            if self.observed.deleting {
                return Ok(RARELY);
            }
        } else if let Some(step) = plan.step {
            match self.take(step, &keyspace, source.as_ref(), &target).await {
                Ok(refusal) => plan.state = refusal.unwrap_or(plan.state),
                Err(error) => plan.state = state(Reason::StepFailed, error.to_string(), error.is_refusal()),
            }
        }
        self.report(&plan).await
    }

    fn observe(&mut self, source: Option<&MigrationCluster>, target: &MigrationCluster) {
        let refusal = || match (self.usable_layout(), source) {
            (Err(obstacle), _) => Some(obstacle),
            (Ok(layout), Some(source)) => source
                .obstacle()
                .or_else(|| target.refusal(self.context, layout, &self.tenant_trust, source)),
            (Ok(layout), None)
                if let Some(cluster) = target.raw()
                    && let Some(obstacle) = self
                        .context
                        .agents
                        .verdict(cluster, &layout.spec.keyspace, &self.raw.metadata)
                        .and_then(|verdict| verdict.import_obstacle(&layout.spec.keyspace)) =>
            {
                Some(obstacle)
            }
            (Ok(_), None) => target
                .state
                .as_ref()?
                .tenant
                .is_none()
                .then(|| state(Reason::Waiting, "the layout has not created its keyspace yet", false)),
        };
        self.observed.obstacle = target.obstacle().or_else(refusal);
        (self.observed.target, self.observed.source) =
            (target.state.clone(), source.and_then(|source| source.state.clone()));
        self.observed.is_source_declared = source.is_some_and(|source| source.raw().is_some());
        self.observed.had_twin |= self
            .observed
            .twin()
            .is_some_and(|(_, phase)| phase == TenantPhase::Deleted);
        let (mut orders, prefix) = (
            target.state.iter().flat_map(|state| &state.orders),
            job::order_prefix(&self.raw),
        );
        self.observed.is_repeated =
            orders.any(|order| order.state == OrderState::Done && order.id.starts_with(&prefix));
        self.observed.is_layout_at_source = self.layout.as_ref().zip(source).is_some_and(|(layout, source)| {
            layout.cluster_name() == source.name && Some(&layout.spec.keyspace) == self.status.keyspace.as_ref()
        });
    }

    /// Returns why it cannot be taken.
    async fn take(
        &mut self,
        step: MigrationStep,
        keyspace: &str,
        source: Option<&MigrationCluster>,
        target: &MigrationCluster,
    ) -> Result<Option<Obstacle>, Error> {
        let failed = |source: AdminError| Error::Node {
            doing: format!("migrate keyspace {keyspace}"),
            source,
        };
        let (admin, leader) = (&target.snapshot.admin, target.snapshot.leader()?);
        match (step, source) {
            (MigrationStep::Swap(load), _) => admin
                .at(leader)
                .post(&SWAP_PATH.replace("{id}", &load.to_string()), &SwapRequest::default())
                .await
                .map_err(failed)?,
            (MigrationStep::Redirect, Some(source)) => self.redirect(source, target),
            (MigrationStep::HandOver(operation), Some(source)) => {
                depart(&source.snapshot, keyspace, &DepartureAction::HandOver(operation)).await?;
            }
            (MigrationStep::Confirm(operation), Some(source)) => {
                depart(&source.snapshot, keyspace, &DepartureAction::Confirm(operation)).await?;
            }
            (MigrationStep::DeleteTwin, Some(source)) => {
                if let Some((uid, _)) = self.observed.twin() {
                    let leader = source.snapshot.admin.at(source.snapshot.leader()?);
                    leader.delete_tenant(uid, TWIN_GRACE_SECONDS).await.map_err(failed)?;
                }
            }
            (MigrationStep::SpendOrder, _) => {
                let order = Order {
                    keyspace: keyspace.to_owned(),
                    id: self.observed.order.clone(),
                    holder: self.observed.order.clone(),
                    state: OrderState::Failed,
                };
                admin.at(leader).record_order(&order).await.map_err(failed)?;
            }
            _ => {
                let Some(cluster) = target.raw() else {
                    return Ok(target.obstacle());
                };
                if let Some(waiting) = self.context.layout_cache.migrations().take_turn(&self.key()) {
                    return Ok(Some(waiting));
                }
                let quota = self.layout.as_ref().and_then(|layout| layout.spec.quota.as_ref());
                let wanted = match job::build(
                    &self.raw,
                    keyspace,
                    quota,
                    source.and_then(MigrationCluster::raw),
                    cluster,
                    &self.context.settings,
                ) {
                    Ok(wanted) => wanted,
                    Err(why) => return Ok(Some(state(Reason::JobRefused, why, true))),
                };
                if self.keep_job(&wanted).await? && step == MigrationStep::Switch {
                    let port = source
                        .and(self.layout.as_ref())
                        .map(|layout| target.port_for(self.context, layout));
                    if port == Some(None) {
                        return Ok(Some(state(Reason::PortTaken, "the target has no free port", false)));
                    }
                    let queue = || self.context.layout_cache.migrations();
                    if source.is_some() && !queue().permit(&self.key(), Instant::now()) {
                        let message = "the operator stops, and the next one lets it switch";
                        return Ok(Some(state(Reason::Waiting, message, false)));
                    }
                    admin
                        .at(leader)
                        .request_switch(keyspace, port.flatten())
                        .await
                        .map_err(failed)?;
                    if let Some(source) = source {
                        self.await_arrival(keyspace, source, target).await;
                    }
                }
            }
        }
        Ok(None)
    }

    /// Stays with a switch for as long as it may begin. The tenant's clients would wait for a whole reconciliation.
    async fn await_arrival(&self, keyspace: &str, source: &MigrationCluster, target: &MigrationCluster) {
        let (began, mut observed) = (Instant::now(), self.observed.clone());
        while began.elapsed().as_secs() < SWITCH_SECONDS {
            tokio::time::sleep(SWITCH_POLL).await;
            observed.target = target.read(keyspace).await;
            if observed.outcome() == Some(OrderState::Done) {
                return self.redirect(source, target);
            }
        }
    }

    fn redirect(&self, source: &MigrationCluster, target: &MigrationCluster) {
        let (namespace, layout) = (namespace_of(&self.raw), &self.raw.spec.layout);
        self.context.layout_cache.arrivals().insert(
            format!("{namespace}/{layout}"),
            [source.name.clone(), target.name.clone()],
        );
        self.context.secret_watch.due.wake(&namespace, layout);
    }

    fn key(&self) -> String {
        format!("{}/{}", namespace_of(&self.raw), self.raw.name_any())
    }

    fn is_job_running(&self) -> bool {
        matches!(self.observed.job, Some(JobSeen::Starting | JobSeen::Running { .. }))
    }

    fn has_finalizer(&self) -> bool {
        self.raw
            .finalizers()
            .iter()
            .any(|name| name == names::FINALIZER_KEYSPACE)
    }

    /// Returns whether the Job was as wanted.
    async fn keep_job(&self, wanted: &Job) -> Result<bool, Error> {
        if !self.has_finalizer() {
            set_finalizer(self.context, &self.raw, names::FINALIZER_KEYSPACE, true).await?;
        }
        match &self.job {
            Some(job)
                if job.annotations().get(job::ANNOTATION_INPUTS)
                    == wanted.annotations().get(job::ANNOTATION_INPUTS) =>
            {
                return Ok(job.metadata.deletion_timestamp.is_none());
            }
            Some(_) => self.delete_job().await?,
            None => drop(
                self.jobs
                    .create(&PostParams::default(), wanted)
                    .await
                    .map_err(Error::kube(format!("create Job {}", wanted.name_any())))?,
            ),
        }
        Ok(false)
    }

    /// In the foreground, so that the next Job waits for the end of its pod.
    async fn delete_job(&self) -> Result<(), Error> {
        let Some(job) = self
            .job
            .as_ref()
            .filter(|job| job.metadata.deletion_timestamp.is_none())
        else {
            return Ok(());
        };
        match self.jobs.delete(&job.name_any(), &DeleteParams::foreground()).await {
            Err(error) if !is_not_found(&error) => Err(Error::kube(format!("delete Job {}", job.name_any()))(error)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn release(&self) -> Result<Duration, Error> {
        self.context.layout_cache.migrations().leave(&self.key());
        self.delete_job().await?;
        if self.has_finalizer() {
            set_finalizer(self.context, &self.raw, names::FINALIZER_KEYSPACE, false).await?;
        }
        Ok(RARELY)
    }

    /// Returns when to look again.
    async fn report(mut self, plan: &MigrationPlan) -> Result<Duration, Error> {
        if plan.phase == Some(MigrationPhase::Complete) {
            self.context.layout_cache.migrations().leave(&self.key());
        }
        let awaits_job = self.observed.is_move && self.is_job_running();
        let (old, status, now) = (
            self.raw.status.clone().unwrap_or_default(),
            &mut self.status,
            Time(Timestamp::now()),
        );
        let progress = self.observed.load().and_then(|load| load.progress);
        if let Some(progress) = progress {
            [status.copied_keys, status.copied_bytes, status.compared_keys] =
                [progress.changes, progress.bytes, progress.compared].map(|count| Some(count.cast_signed()));
        }
        status.lag_revisions = progress.map(|progress| progress.lag.cast_signed());
        (status.phase, status.observed_generation) = (plan.phase.or(old.phase), self.raw.metadata.generation);
        status.conditions = conditions(&old.conditions, &plan.conditions(), status.observed_generation, &now);
        if plan.phase == Some(MigrationPhase::Complete) {
            status.switched_at.get_or_insert(now);
        }
        self.context
            .metrics
            .migrations
            .set(&namespace_of(&self.raw), &self.raw.name_any(), Some(status));
        turn::write_status(self.context, &self.raw, Unseen::Overwrite, &old, status, |status| {
            &status.conditions
        })
        .await?;
        Ok(match plan.phase {
            Some(MigrationPhase::Complete) if awaits_job => WHILE_WAITING,
            Some(MigrationPhase::Complete | MigrationPhase::Failed) => RARELY,
            _ if plan.state.reason == Reason::SourceInUse => WHILE_COPYING / 2,
            Some(MigrationPhase::Switching) if plan.state.stuck || plan.state.reason == Reason::SourceUnreachable => {
                WHILE_COPYING
            }
            _ if plan.state.stuck
                || [Reason::AwaitingSwitch, Reason::AnotherMigration].contains(&plan.state.reason) =>
            {
                WHILE_WAITING
            }
            _ if plan.step.is_some_and(|step| step != MigrationStep::Copy) || old.keyspace != status.keyspace => {
                WHILE_SWITCHING
            }
            Some(MigrationPhase::Switching) => WHILE_SWITCHING,
            Some(_) | None => WHILE_COPYING,
        })
    }
}
