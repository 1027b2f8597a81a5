//! The Services and Secrets of tenants that no layout looks after. A Service follows its tenant's members, and both go when the
//! tenant is purged.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use althing_admin::tenants::TenantList;
use althing_crds::{ValidatedCluster, names};
use althing_plan::Reason;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::api::{DeleteParams, Preconditions};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource};
use serde::de::DeserializeOwned;

use super::tenants::ClusterTenants;
use crate::cluster::apply::namespace;
use crate::cluster::member_sets::MemberSet;
use crate::cluster::observe::ObservedCluster;
use crate::cluster::outcome::Outcome;
use crate::context::Context;
use crate::error::Error;
use crate::layout::{read_tenants, redirect_service};
use crate::tenant_mark::TenantMark;

/// In one reconciliation: a lost member waits for the next.
const CHORES_MAX: usize = 32;

pub(super) enum Chore {
    DeleteSecret,
    DeleteService,
    /// To these members and this port.
    Redirect(MemberSet, u16),
}

/// Each with the name and mark of its object.
type Chores<'a> = Vec<(&'a String, &'a TenantMark, Chore)>;

pub(super) fn chores<'a>(cluster: &str, objects: &'a ClusterTenants, world: &ObservedCluster) -> Chores<'a> {
    world
        .tenants
        .as_ref()
        .map(|tenants| plan(cluster, objects, world, tenants))
        .unwrap_or_default()
}

fn plan<'a>(cluster: &str, objects: &'a ClusterTenants, world: &ObservedCluster, tenants: &TenantList) -> Chores<'a> {
    // A restore may still bring any tenant back.
    let is_complete =
        tenants.named(names::DEFAULT_KEYSPACE).is_some() && !world.closed.contains(names::DEFAULT_KEYSPACE);
    let layouts: BTreeMap<_, _> = objects
        .layouts
        .iter()
        .map(|(name, layout)| (names::keyspace_service(name), layout))
        .collect();
    let layout = |name: &String, mark: &TenantMark| {
        layouts
            .get(name)
            .filter(|layout| layout.claim.keyspace == mark.keyspace)
    };
    // Its next layout takes them along.
    let has_left = |mark: &TenantMark| tenants.departure(&mark.keyspace).is_some();
    let is_purged = |name: &String, mark: &TenantMark| {
        is_complete && layout(name, mark).is_none() && mark.tenant(tenants).is_none() && !has_left(mark)
    };
    let ports: BTreeMap<_, _> = tenants
        .tenants
        .iter()
        .filter_map(|one| Some((one.port?, &one.name)))
        .collect();
    let services = objects.services.iter().filter_map(|(name, service)| {
        let mark = service.mark.as_ref()?;
        let layout = layout(name, mark);
        let leads_elsewhere = service
            .target_port
            .and_then(|port| ports.get(&port))
            .is_some_and(|other| **other != mark.keyspace);
        let is_misled = leads_elsewhere || layout.is_some_and(|layout| layout.obstacle == Some(Reason::TenantDiffers));
        if !is_misled && layout.is_some() {
            return None;
        }
        let Some(tenant) = mark.tenant(tenants) else {
            return (is_misled || (is_complete && !has_left(mark))).then_some((name, mark, Chore::DeleteService));
        };
        let Some(port) = tenant.port else {
            return Some((name, mark, Chore::DeleteService));
        };
        let keyspace = world.keyspaces.iter().find(|keyspace| keyspace.name == mark.keyspace);
        let holders = keyspace.and_then(|keyspace| MemberSet::of(cluster, keyspace));
        let members = holders
            .filter(|holders| holders.is_labelled(&world.pods))
            .or_else(|| service.members.clone())?;
        let is_current = service.members.as_ref() == Some(&members) && service.target_port == Some(port);
        (!is_current).then_some((name, mark, Chore::Redirect(members, port)))
    });
    // A layout of another name has replaced the tenant's CAs. Its former layout would bring a revoked certificate back.
    let adopters = objects.layouts.values().filter(|layout| layout.has_service);
    let adopted: BTreeSet<&String> = adopters.filter_map(|layout| layout.tenant_uid.as_ref()).collect();
    let is_superseded = |name: &String, mark: &TenantMark| {
        layout(name, mark).is_none() && mark.uid.as_ref().is_some_and(|uid| adopted.contains(uid))
    };
    let secrets = objects
        .secrets
        .iter()
        .filter(|(name, mark)| is_purged(name, mark) || is_superseded(name, mark));
    services
        .chain(secrets.map(|(name, mark)| (name, mark, Chore::DeleteSecret)))
        .take(CHORES_MAX)
        .collect()
}

pub(super) async fn keep(
    context: &Context,
    cluster: &ValidatedCluster,
    objects: &ClusterTenants,
    world: &ObservedCluster,
    outcome: &mut Outcome,
) {
    if chores(&cluster.name, objects, world).is_empty() {
        return;
    }
    // An object may be younger than the observed list.
    let (_, Some(tenants)) = read_tenants(&world.admin, world.leader(), None).await else {
        return;
    };
    let namespace = namespace(cluster);
    for (name, mark, chore) in plan(&cluster.name, objects, world, &tenants) {
        let (step, done) = match chore {
            Chore::DeleteSecret => (
                "DeleteKeyspaceSecret",
                delete::<Secret>(context, namespace, name, mark).await,
            ),
            Chore::DeleteService => (
                "DeleteKeyspaceService",
                delete::<Service>(context, namespace, name, mark).await,
            ),
            Chore::Redirect(members, port) => (
                "RedirectKeyspaceService",
                redirect_service(context, namespace, name, &members, port)
                    .await
                    .map(|()| true),
            ),
        };
        if !matches!(done, Ok(false)) {
            outcome.enter(step, None, done.map(drop));
        }
    }
}

/// Deletes an object, unless a new tenant has taken it over, or a finalizer holds it already. Returns whether it did.
async fn delete<K>(context: &Context, namespace: &str, name: &str, mark: &TenantMark) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let objects: Api<K> = Api::namespaced(context.client.clone(), namespace);
    let failed = || Error::kube(format!("delete {} {name}", K::kind(&())));
    let found = objects
        .get_metadata_opt(name)
        .await
        .map_err(failed())?
        .map(|found| found.metadata);
    let Some(found) =
        found.filter(|found| found.deletion_timestamp.is_none() && TenantMark::read(found).as_ref() == Some(mark))
    else {
        return Ok(false);
    };
    let unchanged = Preconditions {
        uid: found.uid,
        resource_version: found.resource_version,
    };
    objects
        .delete(name, &DeleteParams::default().preconditions(unchanged))
        .await
        .map(|_| true)
        .map_err(failed())
}
