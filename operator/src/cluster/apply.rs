//! Server-side apply of a cluster's objects that are neither pods nor volumes. An object that the cluster does not own
//! is never changed: another application of the namespace may have had the name first.

use std::fmt::Debug;

use althing_crds::{RaftBackupSchedule, ValidatedCluster, names};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::build::Resources;
use crate::cluster::outcome::{Outcome, TAKE_NAME};
use crate::context::{Context, FIELD_MANAGER};
use crate::error::{Error, is_not_found};
use crate::ownership::{Owner, owner};

/// The uid of the object that has the name already, if the cluster may change it; `None` if there is no such object.
type Found = Result<Option<String>, Error>;

/// Applies all objects. Sends nothing if the same objects were applied last and no watch has reported a change since.
///
/// Returns false if the cluster cannot be created: it does not exist yet (`exists`), and another application has one of
/// its names. Its members would run with the settings or the service account of that application.
pub(crate) async fn resources(
    context: &Context,
    cluster: &ValidatedCluster,
    resources: &Resources,
    exists: bool,
    outcome: &mut Outcome,
) -> bool {
    let (key, content) = memo(cluster, resources);
    if context.applied().is(&key, &content) {
        return true;
    }
    // Destructured without `..`, so that a new kind does not compile until it is applied. Objects that others refer to
    // come first.
    let Resources {
        service_account,
        config_map,
        peer_service,
        client_service,
        disruption_budget,
        network_policy,
        backup_schedule,
    } = resources;
    // Looks up all names before it applies the first object: a cluster that cannot be created leaves no objects behind.
    let (accounts, maps, peers, clients) = futures::join!(
        look_up(context, cluster, service_account),
        look_up(context, cluster, config_map),
        look_up(context, cluster, peer_service),
        look_up(context, cluster, client_service),
    );
    let is_taken = |found: &Found| matches!(found, Err(Error::NameTaken { .. }));
    if !exists && [&accounts, &maps, &peers, &clients].into_iter().any(is_taken) {
        for found in [accounts, maps, peers, clients].into_iter().filter(is_taken) {
            outcome.enter(TAKE_NAME, None, found.map(drop));
        }
        return false;
    }
    let applied = [
        outcome.apply(
            "ApplyServiceAccount",
            None,
            apply(context, service_account, accounts).await,
        ),
        outcome.apply("ApplyConfigMap", None, apply(context, config_map, maps).await),
        outcome.apply("ApplyPeerService", None, apply(context, peer_service, peers).await),
        outcome.apply(
            "ApplyClientService",
            None,
            apply(context, client_service, clients).await,
        ),
        self::disruption_budget(context, cluster, disruption_budget.as_ref(), outcome).await,
        outcome.apply(
            "ApplyNetworkPolicy",
            None,
            apply_or_delete(context, cluster, &cluster.name, network_policy.as_ref()).await,
        ),
        outcome.apply(
            "ApplyBackupSchedule",
            None,
            keep_schedule(context, cluster, backup_schedule.as_ref()).await,
        ),
    ];
    if applied.into_iter().all(|applied| applied) {
        context.applied().set(key, content);
    }
    true
}

/// Applies the budget, or deletes it. Returns whether that has succeeded.
pub(crate) async fn disruption_budget(
    context: &Context,
    cluster: &ValidatedCluster,
    wanted: Option<&PodDisruptionBudget>,
    outcome: &mut Outcome,
) -> bool {
    outcome.apply(
        "ApplyDisruptionBudget",
        None,
        apply_or_delete(context, cluster, &cluster.name, wanted).await,
    )
}

/// Applies the cluster's own schedule, or deletes it. Its backups stay in their storage.
async fn keep_schedule(
    context: &Context,
    cluster: &ValidatedCluster,
    wanted: Option<&RaftBackupSchedule>,
) -> Result<(), Error> {
    let name = names::cluster_schedule(&cluster.name);
    // The watch reports one that comes later.
    let known = context.schedules.of(namespace(cluster), &cluster.name);
    if wanted.is_none() && known.is_none_or(|known| !known.contains_key(&name)) {
        return Ok(());
    }
    apply_or_delete(context, cluster, &name, wanted).await
}

/// Whether these objects were applied last, and no watch has reported a change since.
pub(crate) fn is_applied(context: &Context, cluster: &ValidatedCluster, resources: &Resources) -> bool {
    let (key, content) = memo(cluster, resources);
    context.applied().is(&key, &content)
}

fn memo(cluster: &ValidatedCluster, resources: &Resources) -> (String, String) {
    let key = format!("{}/{}", namespace(cluster), cluster.name);
    (key, format!("{:?} {resources:?}", cluster.uid))
}

/// Applies the object of this name. Without a wanted object, deletes the present one, which may block drains or
/// connections. An object that a person created under this name stays.
async fn apply_or_delete<K>(
    context: &Context,
    cluster: &ValidatedCluster,
    name: &str,
    wanted: Option<&K>,
) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
{
    if let Some(wanted) = wanted {
        let found = look_up(context, cluster, wanted).await;
        return apply(context, wanted, found).await;
    }
    let objects: Api<K> = Api::namespaced(context.client.clone(), namespace(cluster));
    let doing = || format!("delete {} {name}", K::kind(&()));
    let Some(found) = objects.get_metadata_opt(name).await.map_err(Error::kube(doing()))? else {
        return Ok(());
    };
    match owner(&found.metadata, &cluster.name, cluster.uid.as_deref()) {
        Owner::Cluster | Owner::Earlier | Owner::Unowned => {}
        Owner::Unmarked | Owner::Other(_) => return Ok(()),
    }
    match objects.delete(name, &exactly(found.metadata.uid)).await {
        Ok(_) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(doing())(error)),
    }
}

/// Deletes only the object with this uid: a new one of the same name stays.
pub(crate) fn exactly(uid: Option<String>) -> DeleteParams {
    DeleteParams {
        preconditions: Some(Preconditions {
            uid,
            resource_version: None,
        }),
        ..DeleteParams::default()
    }
}

async fn look_up<K>(context: &Context, cluster: &ValidatedCluster, object: &K) -> Found
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace(cluster));
    let what = format!("{} {}", K::kind(&()), object.name_any());
    let found = api
        .get_metadata_opt(&object.name_any())
        .await
        .map_err(Error::kube(format!("read {what}")))?;
    let Some(found) = found else { return Ok(None) };
    owner(&found.metadata, &cluster.name, cluster.uid.as_deref()).check(what, &cluster.name)?;
    Ok(found.metadata.uid)
}

async fn apply<K>(context: &Context, object: &K, found: Found) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
{
    let uid = found?;
    let namespace = namespace_of(object);
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    // Takes fields from other managers only if the object was looked up before. If another client creates it meanwhile,
    // this is a conflict, and the next reconciliation looks it up.
    let how = PatchParams {
        force: uid.is_some(),
        ..PatchParams::apply(FIELD_MANAGER)
    };
    let mut object = object.clone();
    object.meta_mut().uid = uid;
    let name = object.name_any();
    match api.patch(&name, &how, &Patch::Apply(&object)).await {
        Ok(_) => Ok(()),
        Err(error) => Err(Error::kube(format!("apply {} {name}", K::kind(&())))(error)),
    }
}

/// The object's namespace; those of the API server always have one.
pub(crate) fn namespace_of(object: &impl ResourceExt) -> String {
    object.namespace().unwrap_or_else(|| "default".to_owned())
}

/// The same for a cluster that has passed the rules.
pub(crate) fn namespace(cluster: &ValidatedCluster) -> &str {
    cluster.namespace.as_deref().unwrap_or("default")
}
