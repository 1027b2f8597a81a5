//! The two ends of a migration, and whether a tenant can move between them.

use std::sync::Arc;

use althing_admin::migration::{DepartureAction, MigrationState};
use althing_crds::{RaftCluster, ShardLayout, TlsMode};
use althing_plan::Reason;
use althing_plan::backup::tenant::{follower_obstacle, move_obstacle};
use althing_plan::layout::Obstacle;
use althing_plan::migration::state;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::trust::{self, MoveEnd};
use crate::certificates::TenantTrust;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::Error;
use crate::layout::cache::SharedRecord;
use crate::layout::snapshot::ClusterSnapshot;

pub(crate) struct MigrationCluster {
    pub(super) name: String,
    pub(super) shared: Arc<SharedRecord>,
    pub(crate) snapshot: Arc<ClusterSnapshot>,
    /// As of now, unlike the snapshot. `None` if no leader answers.
    pub(crate) state: Option<MigrationState>,
}

/// Tells the source of a move.
pub(crate) async fn depart(
    snapshot: &ClusterSnapshot,
    keyspace: &str,
    action: &DepartureAction,
) -> Result<MigrationState, Error> {
    let told = snapshot.admin.at(snapshot.leader()?).depart(keyspace, action).await;
    told.map_err(|source| Error::Node {
        doing: format!("migrate keyspace {keyspace}"),
        source,
    })
}

impl MigrationCluster {
    pub(crate) async fn observe(context: &Context, namespace: &str, name: &str, keyspace: &str) -> Result<Self, Error> {
        let shared = context.layout_cache.shared(&format!("{namespace}/{name}"));
        let snapshot = shared.snapshot.get(context, namespace, name).await?;
        let mut cluster = Self {
            name: name.to_owned(),
            shared,
            snapshot,
            state: None,
        };
        cluster.state = cluster.read(keyspace).await;
        Ok(cluster)
    }

    pub(super) async fn read(&self, keyspace: &str) -> Option<MigrationState> {
        let leader = self.snapshot.leader().ok()?;
        self.snapshot.admin.at(leader).migration(keyspace).await.ok()
    }

    /// Unless it is gone, or being deleted.
    pub(super) fn raw(&self) -> Option<&RaftCluster> {
        self.snapshot
            .cluster
            .as_ref()
            .filter(|cluster| cluster.metadata.deletion_timestamp.is_none())
    }

    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let name = &self.name;
        Some(match (self.raw(), &self.state) {
            (None, _) => state(
                Reason::ClusterNotFound,
                format!("there is no RaftCluster {name} in this namespace, or it is being deleted"),
                true,
            ),
            (Some(raw), _) if raw.spec.paused => state(
                Reason::Paused,
                format!("spec.paused of RaftCluster {name} is true"),
                false,
            ),
            _ if self.snapshot.anothers => state(
                Reason::NotSupported,
                format!("another installation of the operator has RaftCluster {name}"),
                true,
            ),
            (_, None) => state(
                Reason::NoLeader,
                format!("no leader of RaftCluster {name} has answered; if that lasts, see its conditions"),
                false,
            ),
            _ => return None,
        })
    }

    fn end(&self, context: &Context) -> MoveEnd<'_> {
        let with_tls = self.raw().filter(|raw| raw.spec.tls.mode != TlsMode::Disabled);
        let trust = with_tls.map(|raw| {
            let standings = context.standings();
            let standing = standings.get(&format!("{}/{}", namespace_of(raw), self.name));
            standing.map(|standing| standing.trust.clone()).unwrap_or_default()
        });
        MoveEnd {
            name: &self.name,
            trust,
        }
    }

    /// Whether only the specs can show that a tenant would lose settings here. Otherwise the mover asks the members.
    fn may_give_less(&self, source: &Self) -> bool {
        let is_silent = source.state.as_ref().is_some_and(|state| state.settings.is_none());
        let specs = source.raw().zip(self.raw()).map(|(from, to)| (&from.spec, &to.spec));
        is_silent
            && specs.is_some_and(|(from, to)| from.auto_compaction != to.auto_compaction || from.limits != to.limits)
    }

    /// Why the tenant of a layout cannot move here.
    pub(crate) fn refusal(
        &self,
        context: &Context,
        layout: &ShardLayout,
        tenant: &TenantTrust,
        source: &Self,
    ) -> Option<Obstacle> {
        let (from, to, name, keyspace) = (&source.name, &self.name, layout.name_any(), &layout.spec.keyspace);
        let port = layout.spec.port.and_then(|port| u16::try_from(port).ok());
        let others = context.layouts.of(&namespace_of(layout), to).unwrap_or_default();
        let rival = others.values().map(|other| &other.claim).find(|claim| {
            claim.layout != name && (claim.keyspace == *keyspace || (port.is_some() && claim.port == port))
        });
        let holder = self
            .snapshot
            .tenants
            .tenants
            .iter()
            .find(|tenant| port.is_some() && tenant.port == port && tenant.name != *keyspace);
        let schedules = context.schedules.of(&namespace_of(layout), to).unwrap_or_default();
        let saved = context.tenant_backups.of(&namespace_of(layout), to).unwrap_or_default();
        let (reason, message) = if layout.cluster_name() != from {
            (
                Reason::Moved,
                format!(
                    "the tenant has left {from} for {} by another migration; delete this one",
                    layout.cluster_name()
                ),
            )
        } else if layout.spec.service.is_none() {
            (
                Reason::Invalid,
                format!(
                    "the clients of ShardLayout {name} use the address of {from}; add `service: {{}}` to it, and point them at that Service first"
                ),
            )
        } else if let Some(distrust) = trust::refusal(layout, tenant, &source.end(context), &self.end(context)) {
            return Some(distrust);
        } else if self.may_give_less(source) {
            (
                Reason::NotSupported,
                format!(
                    "the members of {from} are too old to pass their settings on: upgrade it, or give {to} the same spec.autoCompaction and spec.limits"
                ),
            )
        } else if let Some(unsaved) = move_obstacle(layout, to, schedules.values()) {
            (unsaved.reason, unsaved.message)
        } else if let Some(starting) = follower_obstacle(to, schedules.values(), saved.values(), Timestamp::now()) {
            return Some(starting);
        } else if let Some(rival) = rival {
            (
                Reason::KeyspaceTaken,
                format!("ShardLayout {} has the keyspace's name or port in {to}", rival.layout),
            )
        } else {
            (
                Reason::PortTaken,
                format!("keyspace {} has the layout's spec.port in {to}", holder?.name),
            )
        };
        Some(state(reason, message, true))
    }

    /// The port that a layout gets here.
    pub(super) fn port_for(&self, context: &Context, layout: &ShardLayout) -> Option<u16> {
        if let Some(declared) = layout.spec.port {
            return u16::try_from(declared).ok();
        }
        let namespace = namespace_of(layout);
        let (layouts, services) = (
            context.layouts.of(&namespace, &self.name)?,
            context.services.of(&namespace, &self.name)?,
        );
        self.shared
            .free_port(&layout.name_any(), None, &self.snapshot, &layouts, &services)
    }
}
