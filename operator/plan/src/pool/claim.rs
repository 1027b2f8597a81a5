//! Binds a claim to a layout, and tells its owner what that says. A claim reaches only the fields that are set here.

use althing_crds::{
    ClaimRef, ClaimRollbackStatus, DeletionPolicy, KeyspaceClaim, KeyspaceClaimStatus, RaftRestore, RollbackPhase,
    SecretDelivery, ServiceTemplate, ShardLayout, ShardLayoutSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::placement::Placement;
use super::release::{LayoutChange, expiry};
pub use super::rollback::RestoreChange;
use super::view::{ClusterHealth, PoolTenant, PoolView, StandbyPhase, bytes};
use super::{condition, holds, rollback, stuck, waits};
use crate::layout::Obstacle;
use crate::{ConditionKind, Reason};

/// What a claim's plan depends on.
#[derive(Clone, Copy, Debug)]
pub struct ClaimObserved<'a> {
    /// The claim.
    pub claim: &'a KeyspaceClaim,
    /// Its namespace, as it was after the claim was read.
    pub namespace: &'a ObjectMeta,
    /// `None` if there is no such pool.
    pub pool: Option<PoolView<'a>>,
    /// The layout of its name.
    pub layout: Option<&'a ShardLayout>,
    /// The restore of that layout's rollback.
    pub restore: Option<&'a RaftRestore>,
}

/// What to do for a claim, and to tell.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ClaimPlan {
    /// Of its layout.
    pub layout: Option<LayoutChange>,
    /// Of its restore.
    pub restore: Option<RestoreChange>,
    /// Without its conditions.
    pub status: KeyspaceClaimStatus,
    /// Why it is not as declared.
    pub obstacle: Option<Obstacle>,
    /// Whether that is so because this plan brings a deleted claim's tenant back.
    pub is_undeleted: bool,
}

/// With these reasons, a change of the pool's clusters or tenants may help.
pub const WAITING_FOR_ROOM: [Reason; 3] = [Reason::ClusterPending, Reason::PoolFull, Reason::QuotaRefused];

/// Decides what to do now.
#[must_use]
pub fn plan(observed: ClaimObserved<'_>) -> ClaimPlan {
    let mut plan = ClaimPlan::default();
    plan.status.tenant_uid = observed
        .claim
        .status
        .as_ref()
        .and_then(|status| status.tenant_uid.clone());
    let outcome = match observed.layout {
        Some(layout) => observed.keep(layout, &mut plan),
        None => observed.place(&mut plan),
    };
    plan.obstacle = outcome.err();
    plan
}

impl<'a> ClaimObserved<'a> {
    /// The same words for both causes, so that a claim cannot find out which pools there are.
    fn admitting_pool(&self) -> Result<PoolView<'a>, Obstacle> {
        let view = self
            .pool
            .filter(|view| view.pool.spec.allowed_namespaces.admits(self.namespace));
        view.ok_or_else(|| self.no_pool())
    }

    fn no_pool(&self) -> Obstacle {
        let message = format!(
            "namespace {} has no RaftClusterPool {} whose spec.allowedNamespaces takes this one; ask its owner",
            self.claim.pool_namespace(),
            self.claim.spec.pool_ref.name
        );
        stuck(Reason::PoolNotFound, message)
    }

    fn check_quota(view: PoolView<'_>, quota: &str) -> Result<(), Obstacle> {
        let most = &view.pool.spec.tenants.max_quota;
        if bytes(quota) > bytes(most) {
            let message = format!("spec.quota is {quota}, and the pool gives {most} at most");
            return Err(stuck(Reason::QuotaRefused, message));
        }
        Ok(())
    }

    /// Otherwise a namespace could fill the pool with deleted claims, which no ResourceQuota counts.
    fn check_count(&self, view: PoolView<'_>) -> Result<(), Obstacle> {
        let (namespace, most) = (self.namespace.name.as_ref(), view.pool.spec.tenants.per_namespace);
        let claims = view.tenants.values().filter_map(|tenant| tenant.claim.as_ref());
        let own = claims.filter(|claim| Some(&claim.namespace) == namespace && claim.pool == view.name());
        if own.count() >= usize::try_from(most).unwrap_or(0) {
            let message =
                format!("the pool gives a namespace {most} tenants at most, with those of its deleted claims");
            return Err(stuck(Reason::QuotaRefused, message));
        }
        Ok(())
    }

    fn place(&self, plan: &mut ClaimPlan) -> Result<(), Obstacle> {
        let had_tenant = self.pool.filter(|_| plan.status.tenant_uid.is_some());
        let (view, name) = (
            had_tenant.map_or_else(|| self.admitting_pool(), Ok)?,
            self.claim.layout_name(),
        );
        let had = had_tenant
            .and(self.claim.status.as_ref())
            .and_then(|status| status.quota.as_ref());
        let quota = had
            .or(self.claim.spec.quota.as_ref())
            .unwrap_or(&view.pool.spec.tenants.quota);
        plan.status.quota = had.cloned();
        if had_tenant.is_none() {
            Self::check_quota(view, quota)?;
            self.check_count(view)?;
        }
        if view
            .clusters
            .values()
            .any(|cluster| cluster.health == ClusterHealth::Silent)
        {
            let message = "a cluster of the pool does not answer, and may have this claim's keys";
            return Err(waits(Reason::ClusterPending, message.to_owned()));
        }
        let placement = Placement::new(view);
        let serving = [ClusterHealth::Changing, ClusterHealth::Settled];
        let Some(cluster) = view
            .retainer(&name)
            .or_else(|| placement.choose(&name, bytes(quota), &serving))
        else {
            return Err(if placement.will_fit(&name, bytes(quota)) {
                waits(
                    Reason::ClusterPending,
                    "the pool is starting a cluster for it".to_owned(),
                )
            } else {
                stuck(
                    Reason::PoolFull,
                    format!("the pool has no room for a quota of {quota}; ask its owner"),
                )
            });
        };
        let mut spec = ShardLayoutSpec::new(cluster, &name);
        (spec.service, spec.quota) = (Some(ServiceTemplate::default()), Some(quota.clone()));
        spec.admit_cluster_clients = Some(false);
        // So that it never gets an empty one.
        spec.tenant_uid.clone_from(&plan.status.tenant_uid);
        self.bind(view, &mut spec);
        plan.layout = Some(LayoutChange::Put(Box::new(spec)));
        Err(waits(Reason::Creating, "its keyspace is being created".to_owned()))
    }

    /// Gives a layout all that follows from the claim and its pool, but for the quota and a new rollback.
    fn bind(&self, view: PoolView<'_>, spec: &mut ShardLayoutSpec) {
        let (claim, meta, tenants) = (&self.claim.spec, &self.claim.metadata, &view.pool.spec.tenants);
        let [namespace, name, uid] =
            [&meta.namespace, &meta.name, &meta.uid].map(|part| part.clone().unwrap_or_default());
        let before = spec.claim_ref.take().filter(|before| before.uid == uid);
        let grace = claim
            .deletion_grace_seconds
            .unwrap_or(i32::MAX)
            .min(tenants.deletion_grace_seconds);
        spec.deliver_to = vec![SecretDelivery {
            namespace: namespace.clone(),
            secret_name: claim.secret_name.clone().unwrap_or_else(|| name.clone()),
            platform: claim.platform,
        }];
        spec.claim_ref = Some(ClaimRef {
            pool: view.name().to_owned(),
            namespace,
            namespace_uid: self.namespace.uid.clone().unwrap_or_default(),
            name,
            uid,
            grace_seconds: grace.into(),
            released_at: None,
            // One that a claim is created with has stayed in Git.
            rollback: before.map_or_else(
                || claim.rollback_to.as_deref().map(rollback::ignored),
                |before| before.rollback,
            ),
        });
        (spec.replicas, spec.limits) = (Some(tenants.replicas), tenants.limits.clone());
        (spec.deletion_policy, spec.deletion_grace_seconds) = (DeletionPolicy::Retain, None);
        if let Some(time) = &claim.revoked_at {
            spec.tls.get_or_insert_default().revoked_at = Some(time.clone());
        }
    }

    /// The layout's record of its claim, if that may be this one.
    fn check_owner<'l>(&self, layout: &'l ShardLayout) -> Result<&'l ClaimRef, Obstacle> {
        let (meta, name, place) = (
            &self.claim.metadata,
            self.claim.layout_name(),
            self.claim.pool_namespace(),
        );
        let is_named = |bound: &&ClaimRef| {
            (Some(&bound.namespace), Some(&bound.name)) == (meta.namespace.as_ref(), meta.name.as_ref())
                && bound.pool == self.claim.spec.pool_ref.name
        };
        let bound = layout.spec.claim_ref.as_ref().filter(is_named);
        if bound.is_none_or(|bound| Some(&bound.uid) != meta.uid.as_ref()) {
            self.admitting_pool()?;
        }
        let Some(bound) = bound else {
            let message = format!("ShardLayout {place}/{name} is not this claim's; give the claim another name");
            return Err(stuck(Reason::NameTaken, message));
        };
        if layout.metadata.deletion_timestamp.is_some() {
            return Err(waits(
                Reason::Dropping,
                "the keyspace of its name is being deleted".to_owned(),
            ));
        }
        let uid = self.namespace.uid.as_deref().unwrap_or_default();
        if bound.namespace_uid != uid {
            let end = expiry(bound)
                .map(|time| format!(" until {time:.0}"))
                .unwrap_or_default();
            let message = format!(
                "its name belongs to a claim of an earlier namespace {}{end}. For a new, empty etcd, give the claim another name. If this \
                 namespace may have those keys, the pool's owner runs `kubectl --namespace {place} patch shardlayout {name} --type merge \
                 --patch '{{\"spec\": {{\"claimRef\": {{\"namespaceUID\": \"{uid}\"}}}}}}'`",
                bound.namespace
            );
            return Err(stuck(Reason::NamespaceDiffers, message));
        }
        Ok(bound)
    }

    /// A tenant keeps its quota unless its claim asks for another that its cluster has room for.
    fn change_quota(
        &self,
        view: PoolView<'_>,
        layout: &ShardLayout,
        spec: &mut ShardLayoutSpec,
    ) -> Result<(), Obstacle> {
        let Some(wanted) = &self.claim.spec.quota else {
            return Ok(());
        };
        let more = bytes(wanted).saturating_sub(spec.quota.as_deref().map_or(0, bytes));
        if more > 0 {
            Self::check_quota(view, wanted)?;
            let placement = Placement::new(view);
            let next = view.open_move(&spec.keyspace).map(|one| one.to.as_str());
            if !next
                .into_iter()
                .chain([layout.cluster_name()])
                .all(|cluster| placement.may_grow(cluster, more))
            {
                let message = format!("its cluster has no room for a quota of {wanted}; ask the pool's owner");
                return Err(stuck(Reason::QuotaRefused, message));
            }
        }
        spec.quota = Some(wanted.clone());
        Ok(())
    }

    fn keep(&self, layout: &ShardLayout, plan: &mut ClaimPlan) -> Result<(), Obstacle> {
        let bound = self.check_owner(layout)?;
        describe(layout, &mut plan.status);
        let view = self.pool.ok_or_else(|| self.no_pool())?;
        let has_tenant = layout.status.as_ref().is_some_and(|status| status.tenant_uid.is_some());
        if !has_tenant
            && view
                .retainer(&layout.spec.keyspace)
                .is_some_and(|home| home != layout.cluster_name())
        {
            plan.layout = (layout.spec.deletion_policy == DeletionPolicy::Retain).then_some(LayoutChange::Delete);
            return Err(waits(Reason::Creating, "its keys are in another cluster".to_owned()));
        }
        let (mut spec, wanted) = (layout.spec.clone(), self.claim.spec.rollback_to.as_deref());
        self.bind(view, &mut spec);
        let is_dropped = PoolTenant::new(layout).standby == Some(StandbyPhase::Dropping);
        if is_dropped
            && bound.released_at.is_none()
            && Placement::new(view).is_misplaced(&spec.keyspace, layout.cluster_name())
        {
            spec.deletion_policy = DeletionPolicy::Delete;
        }
        let quota = self.change_quota(view, layout, &mut spec);
        if let Some(claim) = spec.claim_ref.as_mut().filter(|claim| claim.uid == bound.uid) {
            let is_moving = view.open_move(&layout.spec.keyspace).is_some();
            claim.rollback = rollback::record(wanted, layout, self.restore, is_moving);
        }
        let is_current = spec == layout.spec;
        if is_current {
            (plan.restore, plan.status.rollback) = rollback::carry_out(view.pool, layout, self.restore);
        } else {
            plan.is_undeleted = bound.released_at.is_some();
            plan.layout = Some(LayoutChange::Put(Box::new(spec)));
        }
        let is_withdrawn = bound.rollback.as_ref().is_some_and(|order| order.withdrawn);
        let is_next = |time: &&str| is_withdrawn || plan.status.rollback.as_ref().is_none_or(|one| one.time != *time);
        if let Some(time) = wanted.filter(is_next) {
            plan.status.rollback = Some(ClaimRollbackStatus {
                time: time.to_owned(),
                phase: RollbackPhase::Running,
                message: "it begins after the last rollback or move".to_owned(),
            });
        }
        quota?;
        match &plan.status.rollback {
            Some(one) if one.phase == RollbackPhase::Running && is_current => Err(waits(
                Reason::Restoring,
                format!("the rollback to {}: {}", one.time, one.message),
            )),
            Some(one) if one.phase == RollbackPhase::Failed => Err(stuck(
                Reason::RestoreFailed,
                format!(
                    "the keys are unchanged, because the rollback has failed; remove or change spec.rollbackTo: {}",
                    one.message
                ),
            )),
            Some(_) | None => layout_obstacle(layout, is_current),
        }
    }
}

fn describe(layout: &ShardLayout, status: &mut KeyspaceClaimStatus) {
    let told = layout.status.clone().unwrap_or_default();
    status.layout.clone_from(&layout.metadata.name);
    status.cluster = Some(layout.cluster_name().to_owned());
    status.quota.clone_from(&layout.spec.quota);
    status.secret_name = layout.spec.deliver_to.first().map(|to| to.secret_name.clone());
    (status.endpoint, status.size) = (told.endpoint, told.size);
    status.restorable = told.backup.and_then(|backup| backup.restorable);
    status.tenant_uid = told.tenant_uid.or(status.tenant_uid.take());
}

fn layout_obstacle(layout: &ShardLayout, is_current: bool) -> Result<(), Obstacle> {
    let status = layout.status.as_ref();
    let observed = status.filter(|status| is_current && status.observed_generation == layout.metadata.generation);
    let Some((all, ready)) =
        observed.and_then(|one| Some((&one.conditions, condition(&one.conditions, ConditionKind::Ready)?)))
    else {
        return Err(match status.and_then(|status| status.tenant_uid.as_ref()) {
            Some(_) => waits(Reason::NotAsDeclared, "a change is not in force yet".to_owned()),
            None => waits(Reason::Creating, "its keyspace is being created".to_owned()),
        });
    };
    if holds(all, ConditionKind::Ready) {
        return Ok(());
    }
    Err(Obstacle {
        reason: Reason::of_word(&ready.reason).unwrap_or(Reason::NotAsDeclared),
        message: ready.message.clone(),
        stuck: holds(all, ConditionKind::Degraded),
    })
}
