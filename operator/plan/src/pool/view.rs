//! What the planners need of a pool's objects.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{
    BackupStorage, Bytes, ClaimRef, DeletionPolicy, KeyspaceMigration, MigrationPhase, Promotion, RaftCluster,
    RaftClusterPool, RaftClusterSpec, Retention, ShardLayout, TlsMode, names,
};

use super::{condition, holds};
use crate::{ConditionKind, ConditionStatus, Reason};

/// What a volume needs beside twice the quotas of its keyspaces.
const VOLUME_RESERVE_BYTES: u64 = 3 << 29;
/// With these reasons, a cluster that is not available still lists its keyspaces.
const ANSWERING: [Reason; 4] = [
    Reason::HomeElsewhere,
    Reason::WritesRefused,
    Reason::Restoring,
    Reason::RestoreFailed,
];

pub(super) fn bytes(quantity: &str) -> u64 {
    quantity.parse::<Bytes>().map_or(0, |bytes| bytes.0)
}

/// The sum of quotas that a cluster can hold, with so many replicas of each tenant.
pub(super) fn quota_budget(spec: &RaftClusterSpec, replicas: i32) -> u64 {
    let [members, replicas] = [spec.members, replicas.min(spec.members)].map(|count| u64::from(count.unsigned_abs()));
    let each = bytes(&spec.storage.size).saturating_sub(VOLUME_RESERVE_BYTES) / 2;
    each.saturating_mul(members) / replicas.max(1)
}

/// How a cluster is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterHealth {
    /// It is not bootstrapped.
    Starting,
    /// Nothing tells which keyspaces it has.
    Silent,
    /// It serves, and is not as declared.
    Changing,
    /// It is as declared.
    Settled,
}

/// A cluster of a pool.
#[derive(Clone, PartialEq, Debug)]
pub struct PoolCluster {
    /// How it is.
    pub health: ClusterHealth,
    /// The hash of the last template that it was given; `None` if it has just joined.
    pub template: Option<String>,
    /// Whether the pool has created it.
    pub is_own: bool,
    /// The layout for which it was created.
    pub dedicated_to: Option<String>,
    pub(super) is_deleting: bool,
    /// Whether it has no tenant, and too few members for the replicas of one. Its first member serves alone.
    is_forming: bool,
    pub(super) quota_budget: u64,
    /// Why it gets no further tenant, however few it has.
    pub(super) unfit: Option<String>,
    /// Why it needs a person.
    pub(super) trouble: Option<String>,
    /// Its tenants, with retained and deleted ones.
    pub(super) tenants: Option<i32>,
    /// Its keyspaces without a layout.
    pub(super) undeclared: BTreeSet<String>,
    /// `None` if its backups are not in the pool's location.
    pub(super) promotion: Option<Option<Promotion>>,
    pub(super) volumes: Retention,
}

impl PoolCluster {
    /// Of a cluster that has the pool's label.
    #[must_use]
    pub fn new(pool: &RaftClusterPool, cluster: &RaftCluster) -> Self {
        let (spec, status) = (&cluster.spec, cluster.status.clone().unwrap_or_default());
        let told = |kind| condition(&status.conditions, kind);
        let has_reason =
            |kind, reasons: &[Reason]| told(kind).is_some_and(|one| Reason::includes(reasons, &one.reason));
        let is_sound = |kind| holds(&status.conditions, kind) || has_reason(kind, &[Reason::HomeElsewhere]);
        let trouble = told(ConditionKind::Degraded).filter(|one| one.status == ConditionStatus::True.word());
        let is_current = status.observed_generation == cluster.metadata.generation;
        let health = if !status.bootstrapped || !is_sound(ConditionKind::Available) && status.tenants.is_none() {
            ClusterHealth::Starting
        } else if !is_sound(ConditionKind::Available) && !has_reason(ConditionKind::Available, &ANSWERING) {
            ClusterHealth::Silent
        } else if is_current && is_sound(ConditionKind::Ready) && trouble.is_none() {
            ClusterHealth::Settled
        } else {
            ClusterHealth::Changing
        };
        let location =
            |spec: &RaftClusterSpec| -> Option<BackupStorage> { Some(spec.backup.as_ref()?.storage.clone()) };
        let has_location = location(spec) == location(&pool.spec.template);
        let no_space = told(ConditionKind::EnoughSpace).filter(|one| one.status == ConditionStatus::False.word());
        let unfit = if !has_location || spec.tls.mode != TlsMode::Auto {
            Some("its spec.backup.storage or spec.tls.mode is not the template's".to_owned())
        } else if spec.paused {
            Some("it is paused".to_owned())
        } else {
            let refuses = told(ConditionKind::Available).filter(|one| one.reason == Reason::WritesRefused);
            no_space.or(refuses).map(|one| format!("it has {}", one.reason))
        };
        let annotation = |name: &str| cluster.metadata.annotations.as_ref()?.get(name).cloned();
        Self {
            health,
            template: annotation(names::ANNOTATION_POOL_TEMPLATE),
            is_own: annotation(names::ANNOTATION_CREATED_BY_POOL).is_some(),
            dedicated_to: annotation(names::ANNOTATION_DEDICATED_TO),
            is_deleting: cluster.metadata.deletion_timestamp.is_some(),
            is_forming: health == ClusterHealth::Changing
                && status.tenants.unwrap_or(0) == 0
                && status.ready_members < spec.members.min(pool.spec.tenants.replicas),
            quota_budget: quota_budget(spec, pool.spec.tenants.replicas),
            unfit,
            trouble: trouble.map(|one| one.message.clone()),
            tenants: status.tenants,
            undeclared: status.undeclared_keyspaces.iter().map(|one| one.name.clone()).collect(),
            promotion: spec
                .backup
                .as_ref()
                .filter(|_| has_location)
                .map(|backup| backup.promotion.clone()),
            volumes: spec.volume_retention.when_deleted,
        }
    }

    /// How it is for a new tenant.
    pub(super) fn readiness(&self) -> ClusterHealth {
        if self.is_forming {
            ClusterHealth::Starting
        } else {
            self.health
        }
    }
}

/// How far the copy of a tenant is whose home is at another site.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StandbyPhase {
    Loading,
    Following,
    /// It may keep writes that no backup has.
    Failing,
    Dropping,
}

/// A layout in a pool's namespace.
#[derive(Clone, PartialEq, Debug)]
pub struct PoolTenant {
    /// The cluster that has it.
    pub cluster: String,
    /// Its `spec.clusterRef`, which is its former cluster for a moment after a move.
    pub(super) declared_cluster: String,
    /// Its quota, or else its size.
    pub(super) quota: u64,
    /// Its claim.
    pub claim: Option<ClaimRef>,
    /// Why no migration can move it.
    pub(super) immovable: Option<&'static str>,
    pub(super) standby: Option<StandbyPhase>,
    /// Whether it has had a tenant.
    pub(super) has_tenant: bool,
    /// Whether deleting it deletes its tenant.
    pub(super) is_deletable: bool,
}

impl PoolTenant {
    /// Of any layout.
    #[must_use]
    pub fn new(layout: &ShardLayout) -> Self {
        let (spec, status) = (&layout.spec, layout.status.as_ref());
        let ready = status.and_then(|status| condition(&status.conditions, ConditionKind::Ready));
        let standby = status.filter(|_| ready.is_some_and(|ready| ready.reason == Reason::HomeElsewhere));
        let standby = standby.map(|status| match (spec.deletion_policy, status.standby_lag_seconds) {
            _ if holds(&status.conditions, ConditionKind::Degraded) => StandbyPhase::Failing,
            (DeletionPolicy::Delete, _) => StandbyPhase::Dropping,
            (DeletionPolicy::Retain, None) => StandbyPhase::Loading,
            (DeletionPolicy::Retain, Some(_)) => StandbyPhase::Following,
        });
        let is_claimed = spec.claim_ref.as_ref().is_some_and(|claim| claim.released_at.is_none());
        let immovable = if spec.keyspace == names::DEFAULT_KEYSPACE {
            Some("the keyspace default cannot move")
        } else if spec.service.is_none() {
            Some("its layout needs spec.service")
        } else if standby == Some(StandbyPhase::Failing) {
            Some("it is a standby that fails, as its layout says")
        } else if standby.is_some() && !is_claimed {
            Some("it is a standby without a claim; delete its layout with deletionPolicy Delete")
        } else if standby.is_none() && layout.metadata.deletion_timestamp.is_some() {
            Some("its layout is being deleted")
        } else {
            None
        };
        let size = status.and_then(|status| status.bytes).unwrap_or(0).unsigned_abs();
        let mut finalizers = layout.metadata.finalizers.iter().flatten();
        Self {
            cluster: layout.cluster_name().to_owned(),
            declared_cluster: spec.cluster_ref.name.clone(),
            quota: spec.quota.as_deref().map_or(size, bytes),
            claim: spec.claim_ref.clone(),
            immovable,
            standby,
            has_tenant: status.is_some_and(|status| status.tenant_uid.is_some()),
            is_deletable: spec.deletion_policy == DeletionPolicy::Delete
                && finalizers.any(|one| one == names::FINALIZER_KEYSPACE),
        }
    }
}

/// A migration between two clusters of a pool's namespace.
#[derive(Clone, PartialEq, Debug)]
pub struct PoolMove {
    pub(super) name: String,
    pub(super) layout: String,
    pub(super) from: Option<String>,
    pub(super) to: String,
    pub(super) phase: MigrationPhase,
    /// Whether this pool has created it.
    pub(super) is_own: bool,
    pub(super) is_deleting: bool,
    /// Why it needs a person.
    pub(super) trouble: Option<String>,
}

impl PoolMove {
    /// `None` for one from an etcd.
    #[must_use]
    pub fn new(pool: &RaftClusterPool, migration: &KeyspaceMigration) -> Option<Self> {
        let (meta, status) = (&migration.metadata, migration.status.clone().unwrap_or_default());
        let degraded = condition(&status.conditions, ConditionKind::Degraded);
        let owner = meta.labels.as_ref().and_then(|labels| labels.get(names::LABEL_POOL));
        Some(Self {
            name: meta.name.clone()?,
            layout: migration.spec.layout.clone(),
            to: migration.spec.to_cluster.clone()?,
            phase: status.phase.unwrap_or(MigrationPhase::Pending),
            is_own: owner == pool.metadata.name.as_ref(),
            is_deleting: meta.deletion_timestamp.is_some(),
            trouble: degraded
                .filter(|one| one.status == ConditionStatus::True.word())
                .map(|one| one.message.clone()),
            from: status.source_cluster,
        })
    }

    pub(super) fn is_open(&self) -> bool {
        !matches!(self.phase, MigrationPhase::Complete | MigrationPhase::Failed)
    }
}

/// A pool with its objects, each by its name.
#[derive(Clone, Copy, Debug)]
pub struct PoolView<'a> {
    /// The pool.
    pub pool: &'a RaftClusterPool,
    /// Those with its label.
    pub clusters: &'a BTreeMap<String, PoolCluster>,
    /// All layouts of its namespace.
    pub tenants: &'a BTreeMap<String, PoolTenant>,
    /// All moves in its namespace.
    pub moves: &'a [PoolMove],
}

impl PoolView<'_> {
    pub(super) fn name(&self) -> &str {
        self.pool.metadata.name.as_deref().unwrap_or_default()
    }

    pub(super) fn is_draining(&self, cluster: &str) -> bool {
        self.pool.spec.drain.iter().any(|name| name == cluster)
    }

    pub(super) fn open_move(&self, layout: &str) -> Option<&PoolMove> {
        self.moves.iter().find(|one| one.layout == layout && one.is_open())
    }

    /// The cluster that has a keyspace of this name without a layout.
    pub(super) fn retainer(&self, keyspace: &str) -> Option<&str> {
        let found = self.clusters.iter().find(|(_, one)| one.undeclared.contains(keyspace));
        found.map(|(name, _)| name.as_str())
    }
}
