//! What a cluster's reconciliation needs of its layouts and their Services. It comes from the watches.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{KeyspaceMigration, MigrationPhase, ValidatedCluster, names};
use althing_plan::layout::ownership::{LayoutClaim, owners};
use althing_plan::model::Ordinal;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use super::ports;
use crate::cluster::apply::namespace;
use crate::cluster::member_sets::{MemberSet, label_changes};
use crate::cluster::observe::ObservedCluster;
use crate::cluster::withdrawal::Withdrawal;
use crate::context::Context;
use crate::layout::{DeclaredLayout, KeyspaceService};
use crate::runtime::watch_store::Summaries;
use crate::tenant_mark::TenantMark;

/// For so many seconds, the members of a new keyspace are awaited at short intervals.
const NEW_SECONDS: i64 = 600;

pub(super) struct ClusterTenants {
    pub(super) layouts: Summaries<DeclaredLayout>,
    pub(super) claims: Vec<LayoutClaim>,
    pub(super) services: Summaries<KeyspaceService>,
    pub(super) secrets: Summaries<TenantMark>,
    /// The keyspaces on the cluster's Service, by port.
    pub(super) ports: BTreeMap<u16, String>,
    /// The layouts that wait for a migration from etcd.
    pub(super) importing: BTreeSet<String>,
}

/// Asks the API server only while a declared keyspace is closed. If that does not say, none waits.
async fn importing(
    context: &Context,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    layouts: &Summaries<DeclaredLayout>,
) -> BTreeSet<String> {
    let is_closed = |layout: &DeclaredLayout| world.closed.contains(&layout.claim.keyspace);
    if !layouts.values().any(is_closed) {
        return BTreeSet::new();
    }
    let migrations: Api<DeserializeGuard<KeyspaceMigration>> =
        Api::namespaced(context.client.clone(), namespace(cluster));
    let listed = migrations.list(&ListParams::default()).await;
    let listed = listed.inspect_err(|error| tracing::warn!(%error, "cannot list each KeyspaceMigration"));
    let waits = |one: &KeyspaceMigration| {
        let phase = one.status.as_ref().and_then(|status| status.phase);
        one.spec.from_etcd.is_some()
            && !matches!(phase, Some(MigrationPhase::Complete | MigrationPhase::Failed))
            && layouts.get(&one.spec.layout).is_some_and(is_closed)
    };
    let readable = listed.into_iter().flatten().filter_map(|one| one.0.ok());
    readable.filter(waits).map(|one| one.spec.layout).collect()
}

impl ClusterTenants {
    /// `published`: the last `ports`, if they are known.
    pub(super) async fn of(
        context: &Context,
        cluster: &ValidatedCluster,
        world: &ObservedCluster,
        published: Option<BTreeMap<u16, String>>,
    ) -> Option<Self> {
        let layouts = context.layouts.of(namespace(cluster), &cluster.name)?;
        let published = match published {
            Some(known) => known,
            None => ports::read(context, cluster).await?,
        };
        Some(Self {
            importing: importing(context, cluster, world, &layouts).await,
            services: context.services.of(namespace(cluster), &cluster.name)?,
            secrets: context
                .secrets
                .of(namespace(cluster), &cluster.name)
                .unwrap_or_default(),
            claims: layouts.values().map(|layout| layout.claim.clone()).collect(),
            ports: ports::wanted(&layouts, world.tenants.as_ref(), &published),
            layouts,
        })
    }

    /// Those to which a Service leads.
    pub(super) fn assigned_ports(&self) -> BTreeSet<u16> {
        let own = self.services.values().filter_map(|service| service.target_port);
        own.chain(self.ports.keys().copied())
            .filter(|port| names::ASSIGNED_PORTS.contains(port))
            .collect()
    }

    /// The keyspaces of the layouts that have had a tenant.
    pub(super) fn bound(&self) -> impl Iterator<Item = &String> {
        let bound = self.layouts.values().filter(|layout| layout.tenant_uid.is_some());
        bound.map(|layout| &layout.claim.keyspace)
    }

    /// The declared keyspaces that are closed for another cause than an import, cannot be created, or are not their layouts' tenants.
    pub(super) fn unserved<'a>(&'a self, world: &'a ObservedCluster) -> impl Iterator<Item = &'a String> {
        let present: BTreeSet<&String> = world.keyspaces.iter().map(|keyspace| &keyspace.name).collect();
        self.layouts.values().filter_map(move |layout| {
            let name = &layout.claim.keyspace;
            let is_missing = layout.obstacle.is_some() && !present.contains(name);
            let is_closed = world.closed.contains(name) && !self.importing.contains(&layout.claim.layout);
            (is_missing || layout.is_unbound() || is_closed).then_some(name)
        })
    }

    /// The layouts with a Service, each with the members of its keyspace if they are known.
    fn holders(&self, cluster: &str, world: &ObservedCluster) -> Vec<(&LayoutClaim, Option<MemberSet>)> {
        let keyspaces: BTreeMap<_, _> = world
            .keyspaces
            .iter()
            .map(|keyspace| (&keyspace.name, keyspace))
            .collect();
        let served = owners(&self.claims).filter(|claim| self.layouts[&claim.layout].has_service);
        let members = |claim: &LayoutClaim| MemberSet::of(cluster, keyspaces.get(&claim.keyspace)?);
        served.map(|claim| (claim, members(claim))).collect()
    }

    /// The keyspaces whose own Services have no endpoint.
    pub(super) fn without_endpoint(&self, cluster: &str, world: &ObservedCluster) -> BTreeSet<&String> {
        let is_cut_off = |members: &MemberSet| !members.ordinals().any(|ordinal| world.is_endpoint(ordinal));
        let holders = self.holders(cluster, world).into_iter();
        let cut_off = holders.filter(|(_, members)| members.as_ref().is_some_and(is_cut_off));
        cut_off.map(|(claim, _)| &claim.keyspace).collect()
    }

    /// See [`label_changes`]: for the sets that Services select, and those that they are to select next.
    pub(super) fn label_changes(
        &self,
        cluster: &str,
        world: &ObservedCluster,
        withdrawal: &Withdrawal,
    ) -> BTreeMap<Ordinal, BTreeMap<String, Option<&'static str>>> {
        let selected = self.services.values().filter_map(|service| service.members.clone());
        let next = self
            .holders(cluster, world)
            .into_iter()
            .filter_map(|(_, members)| members);
        // Also of the tenants whose layouts are gone.
        let marks = self.services.values().filter_map(|service| service.mark.as_ref());
        let served: BTreeSet<&String> = marks.map(|mark| &mark.keyspace).collect();
        let retained = world
            .keyspaces
            .iter()
            .filter(|keyspace| served.contains(&keyspace.name));
        let retained = retained.filter_map(|keyspace| MemberSet::of(cluster, keyspace));
        let sets: BTreeSet<MemberSet> = selected.chain(next).chain(retained).collect();
        let mut changes = label_changes(&sets, &withdrawal.labels, &world.pods);
        if world.keyspaces.is_empty() {
            // Without the shard map, it is not known which sets are next.
            for (ordinal, labels) in &mut changes {
                labels.retain(|label, value| value.is_some() || withdrawal.labels.contains(&(*ordinal, label.clone())));
            }
            changes.retain(|_, labels| !labels.is_empty());
        }
        changes
    }

    /// Whether a new layout waits for its Service.
    pub(super) fn awaits_members(&self, cluster: &str, world: &ObservedCluster) -> bool {
        let since = Timestamp::now().as_second() - NEW_SECONDS;
        let holders = self.holders(cluster, world);
        let has_service = |claim: &LayoutClaim| self.services.contains_key(&names::keyspace_service(&claim.layout));
        holders
            .iter()
            .any(|(claim, _)| claim.born > since && !has_service(claim))
    }
}
