//! One reconciliation of a `ShardLayout`: read, validate, observe, plan, execute, publish, update the status. It gives the declared
//! keyspace to the meta group, whose scheduler splits, merges and places the shards, and shows their state.
//!
//! All layouts of a cluster share one observation of it, and what is known of the others comes from a watch. So the requests of one
//! layout do not depend on their number.

mod act;
mod adoption;
pub(crate) mod cache;
mod declared;
mod delivery;
mod lost_source;
mod publish;
mod relocation;
mod revocation;
mod service;
pub(crate) mod snapshot;
mod status;
mod users;
mod withdrawal;

use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_admin::KeyspaceStatus;
use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::TenantPhase;
use althing_crds::{DeletionPolicy, InvalidResource, ShardLayout, ShardLayoutStatus, TlsMode, ValidatedLayout, names};
use althing_plan::layout::loads::PendingLoads;
use althing_plan::layout::ownership::{LayoutClaim, rivals, taken};
use althing_plan::layout::tenant::{Binding, TenantStep};
use althing_plan::layout::{
    LayoutAssessment, LayoutObserved, LayoutPlan, ObservedMap, Obstacle, access, assess, decide, keyspaces, plan,
};
use althing_plan::{ConditionKind, ConditionStatus, Reason};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;

pub(crate) use cache::{Checked, LayoutCache};
pub(crate) use declared::DeclaredLayout;
pub(crate) use service::{KeyspaceService, redirect_service};
pub(crate) use snapshot::{cluster_seen, read_tenants};

use self::cache::{LayoutRecord, SharedRecord};
use self::snapshot::ClusterSnapshot;
use self::status::{invalid, unobserved};
use self::withdrawal::DeletedLayout;
use crate::backup::initial::{pending_restores, restore_layout};
use crate::certificates::{self, KeyspaceCredentials};
use crate::cluster::apply::namespace_of;
use crate::cluster::member_sets::MemberSet;
use crate::context::Context;
use crate::error::Error;
use crate::finalizer::set_finalizer;
use crate::runtime::health::RARELY;
use crate::runtime::installation::ELSEWHERE;
use crate::runtime::turn;
use crate::runtime::watch_store::Summaries;
use crate::tenant_mark::TenantMark;

/// While shards are split, merged or moved: a split takes less than a second, and the status should show its progress.
const WHILE_WORKING: Duration = Duration::from_secs(1);
/// While the layout is as declared, or only a person can help. Changes of shards alter no Kubernetes object, and are noticed within
/// this time.
const SETTLED: Duration = Duration::from_secs(10);

/// When to reconcile again.
#[derive(Clone, Copy)]
enum NextTurn {
    Soon,
    /// Together with the cluster's other layouts.
    Regular,
    After(Duration),
}

/// Reconciles one layout.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<ShardLayout>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_layout(&guarded, &context)).await
}

async fn reconcile_layout(guarded: &DeserializeGuard<ShardLayout>, context: &Context) -> Result<Action, Error> {
    let (namespace, name) = (namespace_of(guarded), guarded.name_any());
    let watched = turn::readable(guarded).inspect_err(|error| {
        let conditions = unobserved(&error.to_string()).conditions;
        context.metrics.layout(&namespace, "", &name, &conditions);
    })?;
    let (key, cluster) = (
        format!("{namespace}/{name}"),
        format!("{namespace}/{}", watched.cluster_name()),
    );
    let (mut record, shared) = context.layout_cache.take(&key, &cluster);
    let next = run_stages(context, guarded, &mut record, &shared).await;
    context.layout_cache.put(key, record, shared);
    Ok(Action::requeue(match next? {
        NextTurn::Soon => context.layout_cache.until_tick(&cluster, WHILE_WORKING),
        NextTurn::Regular => context.layout_cache.until_tick(&cluster, SETTLED),
        NextTurn::After(time) => time,
    }))
}

/// A layout, and what was observed for it.
struct LayoutTurn<'a> {
    context: &'a Context,
    raw: ShardLayout,
    /// With the assigned port, if it declares none.
    layout: ValidatedLayout,
    snapshot: Arc<ClusterSnapshot>,
    /// Of the whole cluster.
    layouts: Summaries<DeclaredLayout>,
    services: Summaries<KeyspaceService>,
    observed: LayoutObserved,
    /// The last status, with what this reconciliation has to remember.
    status: ShardLayoutStatus,
}

async fn run_stages(
    context: &Context,
    guarded: &DeserializeGuard<ShardLayout>,
    record: &mut LayoutRecord,
    shared: &SharedRecord,
) -> Result<NextTurn, Error> {
    let (namespace, name) = (namespace_of(guarded), guarded.name_any());
    // The watch's copy will do if it is the one that was read last. Else its status may lack what has had its events.
    let is_cached = record.version.is_some() && record.version == guarded.resource_version();
    let raw = if is_cached {
        Some(turn::readable(guarded)?.clone())
    } else {
        turn::latest(context, guarded).await?
    };
    let Some(mut raw) = raw else {
        context.metrics.forget_layout(&namespace, &name);
        // Not `await_change`: `health` expects another reconciliation of every object that the watch still has.
        return Ok(NextTurn::After(RARELY));
    };
    // `shared` is the record of the cluster that the watch's copy names.
    if raw.cluster_name() != turn::readable(guarded)?.cluster_name() {
        return Ok(NextTurn::Soon);
    }
    raw.spec.cluster_ref.name = raw.cluster_name().to_owned();
    let deleted = DeletedLayout::of(&raw);
    match deleted {
        None => {}
        Some(DeletedLayout::MayGo) => return release(context, &raw, record).await,
        // It is reconciled as if it stayed.
        Some(DeletedLayout::Withdraws) => {
            (raw.metadata.deletion_timestamp, raw.spec.deletion_policy) = (None, DeletionPolicy::Retain);
        }
    }
    let arrival = context.layout_cache.arrivals().remove(&format!("{namespace}/{name}"));
    if let Some([_, to]) = arrival.filter(|[from, _]| from == raw.cluster_name()) {
        return relocation::follow(context, &raw, record, shared, &to, None).await;
    }
    record.version = raw.resource_version();
    if context.secret_watch.follow(&raw) {
        (record.credentials, record.delivered, record.users) = (None, None, None);
    }

    let (layout, mistake) = match validate(&raw, record) {
        Ok(layout) => (layout, None),
        Err(error) => {
            let Some(layout) = raw.observable() else {
                status::write(context, &raw, record, None, &invalid(&error.to_string())).await?;
                return Err(error.into());
            };
            (layout, Some(error))
        }
    };

    let first_read = record.first_read(raw.uid());
    let snapshot = match shared.snapshot.get(context, &namespace, &layout.cluster).await {
        Ok(snapshot) => snapshot,
        Err(error) => {
            status::write(context, &raw, record, None, &unobserved(&error.to_string())).await?;
            return Err(error);
        }
    };
    if snapshot.anothers {
        context.metrics.forget_layout(&namespace, &name);
        return Ok(NextTurn::After(ELSEWHERE));
    }
    // The cluster's turn reads the certificate. Until then the last status is nearer the truth than that no member answers.
    if (snapshot.unread && raw.status.is_some()) || record.stepped_at.is_some_and(|step| snapshot.began < step) {
        return Ok(NextTurn::Soon);
    }
    let tenant = snapshot.tenant(&layout.keyspace);
    if let Some(left) = &tenant.departure {
        if left.phase == DeparturePhase::Frozen {
            return lost_source::settle_freeze(context, &raw, record, &snapshot, left).await;
        }
        return relocation::follow(context, &raw, record, shared, &left.to_name, Some(left)).await;
    }
    // A snapshot from before a new layout may still list the name's deleted tenant, whose credentials the layout would take.
    let is_unbound = raw.status.as_ref().is_none_or(|status| status.tenant_uid.is_none());
    if is_unbound && snapshot.began < first_read && tenant.named.is_some() {
        return Ok(NextTurn::Soon);
    }
    // It would create an empty twin of a tenant that has moved, or bring a deleted one back.
    if is_unbound
        && raw.spec.service.is_some()
        && !layout.deleting
        && tenant.named.is_none_or(|tenant| tenant.phase == TenantPhase::Deleted)
        && let Some(message) = relocation::tenant_elsewhere(context, &raw)
    {
        status::write(
            context,
            &raw,
            record,
            None,
            &status::blocked(Reason::NameTaken, &message),
        )
        .await?;
        return Ok(NextTurn::Regular);
    }
    let Some(mut turn) = LayoutTurn::new(context, raw, layout, snapshot).filter(|turn| !turn.binding().is_torn())
    else {
        return Ok(NextTurn::Soon);
    };

    if deleted.is_some() && turn.has_nothing_to_withdraw() {
        return release(context, &turn.raw, record).await;
    }
    if let Some(error) = mistake.filter(|_| !turn.layout.deleting) {
        let planned = plan(&turn.layout, &turn.observed);
        let assessment = LayoutAssessment {
            table: assess(&turn.layout, &turn.observed, &planned, None).table,
            ..invalid(&format!(
                "{error}. Until that is corrected, the keyspace keeps its settings"
            ))
        };
        // Without the turn: its endpoint may not be the keyspace's.
        status::write(context, &turn.raw, record, None, &assessment).await?;
        return Ok(NextTurn::Regular);
    }
    let in_force = turn.status.access_version.clone();
    match turn.plan_and_execute(record, shared, is_cached).await {
        Ok(_) if deleted.is_some() && turn.status.access_version != in_force => Ok(NextTurn::Soon),
        Ok(next) => Ok(next),
        Err(error) if turn.layout.deleting => Err(error),
        Err(error) => {
            let is_taken = matches!(error, Error::NameTaken { .. });
            let failed = Obstacle {
                reason: if is_taken {
                    Reason::NameTaken
                } else {
                    Reason::StepFailed
                },
                message: error.to_string(),
                stuck: is_taken,
            };
            let assessment = turn.judge(&LayoutPlan::default(), Some(&failed), None);
            status::write(context, &turn.raw, record, Some(&turn), &assessment).await?;
            Err(error)
        }
    }
}

async fn release(context: &Context, raw: &ShardLayout, record: &mut LayoutRecord) -> Result<NextTurn, Error> {
    record.version = None;
    set_finalizer(context, raw, names::FINALIZER_ACCESS, false).await?;
    Ok(NextTurn::Soon)
}

/// The rules are evaluated once for each edit.
fn validate(raw: &ShardLayout, record: &mut LayoutRecord) -> Result<ValidatedLayout, InvalidResource> {
    let (generation, deleting) = (raw.metadata.generation, raw.metadata.deletion_timestamp.is_some());
    if let Some((uid, valid)) = &record.valid
        && (uid, valid.generation, valid.deleting) == (&raw.metadata.uid, generation, deleting)
        && valid.cluster == raw.spec.cluster_ref.name
    {
        return Ok(valid.clone());
    }
    let valid = ValidatedLayout::try_from(raw)?;
    record.valid = Some((raw.uid(), valid.clone()));
    Ok(valid)
}

impl<'a> LayoutTurn<'a> {
    /// `None` while the watches have not reported the layout: they may lack an older one with the same claim.
    fn new(
        context: &'a Context,
        raw: ShardLayout,
        layout: ValidatedLayout,
        snapshot: Arc<ClusterSnapshot>,
    ) -> Option<Self> {
        let namespace = namespace_of(&raw);
        let layouts = context.layouts.of(&namespace, &layout.cluster)?;
        let own = &layouts.get(&layout.name)?.claim;
        if (Some(&own.uid), own.port) != (raw.metadata.uid.as_ref(), layout.port) {
            return None;
        }
        let status = raw.status.clone().unwrap_or_default();
        let mut cluster = snapshot.cluster.as_ref().map(cluster_seen);
        if let Some(cluster) = &mut cluster {
            cluster.bootstrapped |= layout.deleting && snapshot.may_have_data;
        }
        let observed = LayoutObserved {
            cluster,
            claims: rivals(own, layouts.values().map(|other| &other.claim), &snapshot.tenants),
            finalizer: raw.finalizers().iter().any(|name| name == names::FINALIZER_KEYSPACE),
            client_authorities: Ok(None),
            access: None,
            has_former_secrets: false,
            told_hours: status.full_within_hours.map(i64::unsigned_abs),
            layout: snapshot.map_for(&layout.keyspace),
            tenant: snapshot.tenant(&layout.keyspace),
        };
        Some(Self {
            services: context.services.of(&namespace, &layout.cluster)?,
            status,
            context,
            raw,
            layout,
            snapshot,
            layouts,
            observed,
        })
    }

    fn keyspace(&self) -> Option<&KeyspaceStatus> {
        let ObservedMap::Layout(map) = &self.observed.layout else {
            return None;
        };
        map.keyspaces
            .iter()
            .find(|keyspace| keyspace.name == self.layout.keyspace)
    }

    fn binding(&self) -> Binding<'_> {
        Binding::new(&self.raw, &self.observed)
    }

    /// The keyspace, if it is that of the layout's tenant.
    fn own_keyspace(&self) -> Option<&KeyspaceStatus> {
        self.binding().tenant().and(self.keyspace())
    }

    fn claim(&self) -> &LayoutClaim {
        &self.layouts[&self.layout.name].claim
    }

    fn mark(&self) -> TenantMark {
        TenantMark {
            keyspace: self.layout.keyspace.clone(),
            uid: self.binding().uid().map(str::to_owned),
        }
    }

    /// Whether the shard map has the CAs and the access that the keyspace shall have.
    fn has_authorities(&self) -> bool {
        let has_them = |keyspace| access::plan_alone(&self.observed, keyspace).steps.is_empty();
        self.observed.client_authorities.is_ok() && self.keyspace().is_some_and(has_them)
    }

    fn tls_mode(&self) -> Option<TlsMode> {
        Some(self.snapshot.cluster.as_ref()?.spec.tls.mode)
    }

    /// Whether it has only a port, and gets a certificate with a CA of its own for that.
    fn has_port_credentials(&self) -> bool {
        self.observed.tenant.is_closed_by_default
            && self.raw.spec.port.is_some()
            && self.layout.keyspace != names::DEFAULT_KEYSPACE
            && self.tls_mode() != Some(TlsMode::Disabled)
    }

    /// Gives the planner the access of the keyspace. In other modes than `Auto`, people may sign for it with the cluster's CA.
    fn choose_access(&mut self, credentials: Option<&KeyspaceCredentials>) {
        if !self.observed.tenant.is_closed_by_default {
            return;
        }
        let has_left_cluster_ca = match self.keyspace() {
            Some(_) => credentials.is_some_and(KeyspaceCredentials::have_left_cluster_ca),
            None => self.layout.port.is_some(),
        };
        let has_left_cluster_ca = has_left_cluster_ca && self.tls_mode() == Some(TlsMode::Auto);
        self.observed.access = access::wanted(&self.raw, self.keyspace(), has_left_cluster_ca);
    }

    fn holders(&self) -> Option<MemberSet> {
        let ObservedMap::Layout(map) = &self.observed.layout else {
            return None;
        };
        let own = keyspaces(map)
            .into_iter()
            .find(|keyspace| keyspace.name == self.layout.keyspace)?;
        MemberSet::of(&self.layout.cluster, &own)
    }

    /// Whether the layout may change its keyspace now.
    fn is_in_charge(&self) -> bool {
        let runs = self
            .observed
            .cluster
            .is_some_and(|cluster| !cluster.paused && !cluster.deleting);
        let owns = taken(&self.layout.name, &self.observed.claims).is_none();
        runs && owns && !self.layout.deleting && matches!(self.observed.layout, ObservedMap::Layout(_))
    }

    /// Whether the layout was edited while it waited for its turn. Call this before a step.
    async fn is_outdated(&self, record: &mut LayoutRecord, is_cached: bool) -> Result<bool, Error> {
        record.version = None;
        if !is_cached {
            return Ok(false);
        }
        let latest = turn::latest(self.context, &DeserializeGuard(Ok(self.raw.clone()))).await?;
        Ok(latest.and_then(|latest| latest.resource_version()) != self.raw.resource_version())
    }

    async fn plan_and_execute(
        &mut self,
        record: &mut LayoutRecord,
        shared: &SharedRecord,
        is_cached: bool,
    ) -> Result<NextTurn, Error> {
        let context = self.context;
        self.observed.has_former_secrets = self.has_former_secrets().await?;
        let taken_port = self.disregard_taken_port();
        self.notice_revocation().await?;
        let unconfirmed = self.spread_revocation(record).await;
        let (mut credentials, mut trespass, mut unreadable_ca) = (None, None, None);
        let (is_in_charge, has_service) = (self.is_in_charge(), self.raw.spec.service.is_some());
        if is_in_charge {
            if has_service {
                self.layout.port = self.layout.port.or_else(|| self.assign_port(shared));
            }
            trespass = taken_port.or_else(|| self.trespass());
        }
        let lacks_port = trespass.as_ref().is_some_and(|one| one.reason == Reason::PortTaken);
        let has_chosen = is_in_charge && (trespass.is_none() || (lacks_port && self.is_established()));
        if has_chosen {
            if !has_service && !lacks_port && self.own_keyspace().is_some() {
                self.delete_service().await?;
            }
            // The Secret names the port.
            let has_port = self.keyspace().is_some_and(|keyspace| keyspace.port.is_some());
            if has_service || (has_port && self.has_port_credentials()) {
                credentials = self.keep_credentials(record).await?;
            }
            self.choose_access(credentials.as_ref());
            unreadable_ca = self.choose_authorities(credentials.as_ref()).await?;
        }
        let (planned, tenant_step) = match trespass {
            Some(_) => (
                LayoutPlan {
                    steps: Vec::new(),
                    obstacle: trespass,
                },
                None,
            ),
            None => self.plan().await?,
        };
        let has_steps = !planned.steps.is_empty() || tenant_step.is_some();
        if has_steps && self.is_outdated(record, is_cached).await? {
            return Ok(NextTurn::Soon);
        }
        let refused = act::run(
            context,
            &self.raw,
            &self.layout,
            &self.snapshot,
            &planned,
            tenant_step.as_ref(),
        )
        .await;
        if tenant_step.is_some() || planned.steps.iter().any(|(step, _)| act::changes_map(step)) {
            record.stepped_at = Some(Instant::now());
        }
        let refused = refused?;
        let obstacle = planned.obstacle.as_ref();
        let is_blocked = refused.is_some() || obstacle.is_some();
        let has_put_access = is_blocked && has_chosen && self.put_access_alone(record, is_cached).await?;
        let is_held = obstacle.is_some_and(|one| one.reason == Reason::Paused);
        if self.layout.deleting && !is_held && refused.is_none() {
            // It gets no status: it is gone, or waits for its keyspace or another finalizer.
            return Ok(if has_steps || obstacle.is_some() {
                NextTurn::Soon
            } else {
                NextTurn::After(RARELY)
            });
        }
        let mut missing = match credentials.as_ref().filter(|_| has_service) {
            Some(credentials) => self.publish(record, credentials).await,
            // Its clients come by the cluster's Service.
            None if has_chosen && self.layout.keyspace == names::DEFAULT_KEYSPACE => self.declare_users(record).await,
            None => None,
        };
        if is_in_charge {
            let pending = (!self.has_authorities()).then(|| Obstacle {
                reason: Reason::CertificatePending,
                message: "the members do not have the keyspace's new client CAs and access yet".to_owned(),
                stuck: false,
            });
            missing = missing
                .or(self.retire_users(record).await)
                .or(pending)
                .or_else(|| self.awaited_secret());
        }
        let has_users = missing.as_ref().is_none_or(|one| one.reason != Reason::UsersRefused)
            && (self.raw.spec.auth.is_some() || self.status.users.is_empty());
        let is_in_force = has_chosen && has_users && self.has_authorities() && unconfirmed.is_none();
        if is_in_force && self.own_keyspace().is_some() {
            self.confirm_access(record).await?;
        }
        let assessment = self.judge(
            &planned,
            refused.as_ref().or(unreadable_ca.as_ref()),
            unconfirmed.or(missing).as_ref(),
        );
        status::write(context, &self.raw, record, Some(self), &assessment).await?;
        let is_revoking = self.own_keyspace().is_some()
            && self
                .status
                .revocation
                .as_ref()
                .is_some_and(|revocation| !revocation.applied);
        Ok(if self.layout.deleting {
            NextTurn::Regular
        } else if is_revoking || has_put_access || (has_steps && refused.is_none()) {
            NextTurn::Soon
        } else {
            next_turn(&assessment, &self.observed)
        })
    }

    /// Reads the orders that may bring keys, unless the keyspace has its own.
    async fn pending_loads(&self) -> Result<PendingLoads, Error> {
        let awaits_keys = self.is_in_charge() && self.keyspace().is_none_or(|keyspace| keyspace.loading);
        let (Some(cluster), ObservedMap::Layout(map), true) =
            (&self.snapshot.cluster, &self.observed.layout, awaits_keys)
        else {
            let cluster = self.snapshot.cluster.as_ref().filter(|_| self.layout.deleting);
            let (agents, keyspace) = (&self.context.agents, &self.raw.spec.keyspace);
            return Ok(PendingLoads {
                verdict: cluster.and_then(|cluster| agents.verdict(cluster, keyspace, &self.raw.metadata)),
                ..PendingLoads::default()
            });
        };
        let has_closed_keyspace = map.keyspaces.iter().any(|keyspace| keyspace.loading);
        let is_new = self.keyspace().is_none();
        let mut loads = pending_restores(self.context, &self.raw, cluster, has_closed_keyspace, is_new).await?;
        if is_new {
            let open =
                crate::migration::open_migrations(self.context, &namespace_of(&self.raw), &self.layout.name).await?;
            loads.awaits_order |= open.iter().any(|one| one.spec.from_etcd.is_some());
        }
        Ok(loads)
    }

    async fn plan(&self) -> Result<(LayoutPlan, Option<TenantStep>), Error> {
        let loads = self.pending_loads().await?;
        let mut decision = decide(&self.raw, &self.layout, &self.observed, &loads, Timestamp::now());
        if let Some((restore, cluster)) = decision.restore.zip(self.snapshot.cluster.as_ref()) {
            decision.plan.obstacle = Some(restore_layout(self.context, &self.raw, cluster, restore).await);
        }
        Ok((decision.plan, decision.tenant_step))
    }

    /// Gives the planner the CAs of the keyspace's own clients. If the declared ones cannot be read, those in the shard map stand in
    /// for them, so that a revocation goes on; the obstacle says so.
    async fn choose_authorities(
        &mut self,
        credentials: Option<&KeyspaceCredentials>,
    ) -> Result<Option<Obstacle>, Error> {
        let issuers = credentials.and_then(|credentials| credentials.issuers.as_deref());
        let (authorities, unreadable) = match (
            self.client_authorities(credentials).await?,
            self.own_keyspace().zip(issuers),
        ) {
            (Err(message), Some((keyspace, issuers))) => (
                Ok(Some(certificates::without_issuers(keyspace) + issuers)),
                Some(message),
            ),
            (found, Some(_) | None) => (found, None),
        };
        self.observed.client_authorities = authorities;
        Ok(unreadable.map(|message| Obstacle {
            reason: Reason::ClientCARefused,
            message,
            stuck: true,
        }))
    }

    async fn client_authorities(
        &self,
        credentials: Option<&KeyspaceCredentials>,
    ) -> Result<Result<Option<String>, String>, Error> {
        let issuers = credentials.and_then(|credentials| credentials.issuers.clone());
        let Some(declared) = self.raw.spec.tls.as_ref().and_then(|tls| tls.client_ca.as_ref()) else {
            return Ok(Ok(issuers));
        };
        if self.tls_mode() == Some(TlsMode::Disabled) {
            return Ok(Err(format!(
                "spec.tls.clientCA needs TLS, and spec.tls.mode of RaftCluster {} is Disabled",
                self.layout.cluster
            )));
        }
        let found =
            certificates::client_authorities(self.context, &namespace_of(&self.raw), &declared.secret_name).await?;
        Ok(found.map(|declared| Some(declared + issuers.as_deref().unwrap_or_default())))
    }
}

fn next_turn(assessment: &LayoutAssessment, observed: &LayoutObserved) -> NextTurn {
    let holds = |kind| {
        let mut conditions = assessment.conditions.iter();
        conditions.any(|condition| (condition.kind, condition.status) == (kind, ConditionStatus::True))
    };
    let awaits_leader = observed.layout == ObservedMap::NoLeader && !holds(ConditionKind::Ready);
    if !holds(ConditionKind::Degraded) && (awaits_leader || holds(ConditionKind::Progressing)) {
        NextTurn::Soon
    } else {
        NextTurn::Regular
    }
}

/// The address of the keyspace for clients; `None` for a keyspace without Service and port that is not the default one. Clients
/// reach that by a host name, and the operator does not know its DNS records.
fn endpoint(raw: &ShardLayout, keyspace: &KeyspaceStatus) -> Option<String> {
    let (service, port) = if raw.spec.service.is_some() {
        (names::keyspace_service(&raw.name_any()), names::CLIENT_PORT)
    } else {
        let default = (keyspace.name == names::DEFAULT_KEYSPACE).then_some(names::CLIENT_PORT);
        // The declared port may still be another tenant's.
        (raw.spec.cluster_ref.name.clone(), keyspace.port.or(default)?)
    };
    Some(format!("{}:{port}", names::client_host(&service, &namespace_of(raw))))
}
