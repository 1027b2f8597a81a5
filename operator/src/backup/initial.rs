//! `spec.restoreFrom`: a cluster or keyspace is created closed, and has a `RaftRestore` for as long as it is.
//!
//! The shard map alone says whether a restore is due. So the field changes nothing that serves, and may stay in the manifest.

use std::time::Duration;

use althing_admin::homes::NameStanding;
use althing_crds::names::{ANNOTATION_RESTORE_INTO, ANNOTATION_TENANT, DEFAULT_KEYSPACE};
use althing_crds::{BackupCluster, RaftCluster, RaftRestore, RaftRestoreSpec, RestoreSource, ShardLayout};
use althing_plan::Reason;
use althing_plan::backup::run::COMPLETE;
use althing_plan::layout::Obstacle;
use althing_plan::layout::loads::{KeyspaceRestore, PendingLoads};
use althing_plan::model::Held;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::core::DeserializeGuard;
use kube::{Api, Resource, ResourceExt};

use super::Run;
use super::observe::last_trouble;
use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::Error;
use crate::ownership::has_owner;

/// A keyspace that is closed so long after its restore was complete is a new one, and not an old observation.
const COMPLETE_GRACE: Duration = Duration::from_secs(60);
/// Of the times in Kubernetes objects.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(1);

const CORRECT_SOURCE: &str = "correct spec.restoreFrom";
const NOT_RESTORED: &str = "the cluster's restore has not filled this keyspace. Name a backup in spec.restoreFrom; for an empty keyspace, \
                            delete this layout with deletionPolicy Delete and deletionGraceSeconds 0, and apply it again";

fn restoring(message: String) -> Obstacle {
    Obstacle {
        reason: Reason::Restoring,
        message,
        stuck: false,
    }
}

fn failed(message: String) -> Obstacle {
    Obstacle {
        reason: Reason::RestoreFailed,
        message,
        stuck: true,
    }
}

fn spec(source: &RestoreSource, cluster: &RaftCluster, keyspace: &str) -> RaftRestoreSpec {
    let all_keyspaces = keyspace == DEFAULT_KEYSPACE && source.saved_keyspace.is_none();
    RaftRestoreSpec {
        cluster_ref: BackupCluster {
            name: cluster.name_any(),
        },
        keyspace: Some(keyspace.to_owned()),
        all_keyspaces,
        skip_unsaved: source.skip_unsaved && all_keyspaces && source.time.is_some(),
        storage: source.storage.clone(),
        saved_keyspace: source.saved_keyspace.clone(),
        revision: None,
        time: source.time.clone(),
        history: source.history.clone(),
        prefix: None,
        owns_prefix: false,
        test: false,
        no_login_needed: source.no_login_needed,
        replace: None,
        pod_template: source.pod_template.clone(),
    }
}

/// Whether the restore was for an earlier cluster or keyspace, or fails with a source that was edited since.
fn is_outdated(found: &RaftRestore, wanted: &RaftRestore, cluster: &RaftCluster) -> bool {
    let Some(status) = &found.status else { return false };
    let completed = status
        .ended_at
        .as_ref()
        .filter(|_| status.phase.as_deref() == Some(COMPLETE));
    let is_edited = found.spec != wanted.spec
        || found.annotations().get(ANNOTATION_TENANT) != wanted.annotations().get(ANNOTATION_TENANT);
    (status.cluster_uid.is_some() && status.cluster_uid != cluster.uid())
        || completed.is_some_and(|completed| completed.0 + COMPLETE_GRACE < Timestamp::now())
        || (is_edited && last_trouble(found).is_some())
}

/// Sees to it that the owner has this restore, and says how far that is.
async fn keep<K: Resource<DynamicType = ()>>(
    context: &Context,
    owner: &K,
    cluster: &RaftCluster,
    mut wanted: RaftRestore,
    remedy: &str,
) -> Obstacle {
    let name = wanted.name_any();
    let restores: Api<RaftRestore> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    let outcome = match restores.get_opt(&name).await {
        Err(error) => Err(error),
        Ok(None) => {
            let consent = owner.annotations().get_key_value(ANNOTATION_RESTORE_INTO);
            wanted
                .annotations_mut()
                .extend(consent.map(|(key, id)| (key.clone(), id.clone())));
            wanted.metadata.namespace = cluster.namespace();
            wanted.metadata.owner_references = owner.controller_owner_ref(&()).map(|owner| vec![owner]);
            restores.create(&PostParams::default(), &wanted).await.map(drop)
        }
        Ok(Some(found)) if found.metadata.deletion_timestamp.is_some() => Ok(()),
        Ok(Some(found)) if !has_owner(found.owner_references(), owner.uid().as_deref()) => {
            return failed(format!(
                "spec.restoreFrom needs the name of RaftRestore {name}; delete that one"
            ));
        }
        Ok(Some(found)) if is_outdated(&found, &wanted, cluster) => {
            restores.delete(&name, &DeleteParams::background()).await.map(drop)
        }
        Ok(Some(found)) => match last_trouble(&found) {
            Some(trouble) => {
                return failed(format!(
                    "{remedy}, or delete RaftRestore {name} to try again: {trouble}"
                ));
            }
            None => Ok(()),
        },
    };
    match outcome.map_err(Error::kube(format!("keep RaftRestore {name}"))) {
        Ok(()) => restoring(format!("clients are refused until RaftRestore {name} is complete")),
        Err(error) if error.is_refusal() => failed(error.to_string()),
        Err(error) => restoring(error.to_string()),
    }
}

/// Whether `default` waits for its keys. While the leader does not say whether it is `loading`, the status does.
pub(crate) fn is_due(cluster: &RaftCluster, loading: Option<bool>) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let was_due = || conditions.any(|old| Reason::includes(&[Reason::Restoring, Reason::RestoreFailed], &old.reason));
    cluster.metadata.deletion_timestamp.is_none() && loading.unwrap_or_else(was_due)
}

fn cluster_restore_name(cluster: &RaftCluster) -> String {
    format!("{}-cluster", cluster.name_any())
}

/// Keeps the cluster from being ready until its restore has recorded its end. A layout or a rollback that is declared right after
/// `Ready` would otherwise count as one of the lost cluster.
async fn await_end(context: &Context, cluster: &RaftCluster) -> Option<Held> {
    if !is_due(cluster, None) {
        return None;
    }
    let name = cluster_restore_name(cluster);
    let restores: Api<RaftRestore> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    if let Ok(found) = restores.get_opt(&name).await {
        let found = found.filter(|found| has_owner(found.owner_references(), cluster.uid().as_deref()))?;
        let status = found.status.as_ref()?;
        if let Some(ended) = &status.ended_at {
            let left = Duration::try_from(Timestamp::now().duration_until(ended.0 + TIMESTAMP_RESOLUTION)).ok()?;
            tokio::time::sleep(left.min(TIMESTAMP_RESOLUTION)).await;
            return None;
        }
        if status.phase.as_deref() != Some(Reason::Running.word()) || last_trouble(&found).is_some() {
            return None;
        }
    }
    Some(Held {
        reason: Reason::Restoring,
        message: format!("the keys are loaded, and RaftRestore {name} is about to end"),
        passes: true,
    })
}

/// Keeps the cluster's restore while that is due. Returns why the cluster is not ready.
pub(crate) async fn restore_cluster(context: &Context, cluster: &RaftCluster, loading: Option<bool>) -> Option<Held> {
    if !is_due(cluster, loading) {
        return await_end(context, cluster).await;
    }
    let obstacle = match &cluster.spec.restore_from {
        _ if let Some(obstacle) = context.agents.order_obstacle(cluster, DEFAULT_KEYSPACE, cluster.meta()) => restoring(obstacle.message),
        // The agent may just have closed it for a promotion.
        _ if context.agents.standing(cluster, DEFAULT_KEYSPACE) == Some(NameStanding::Here) => {
            restoring("keyspace default is closed, which the location of spec.backup does not have yet".to_owned())
        }
        Some(source) => {
            let wanted = RaftRestore::new(&cluster_restore_name(cluster), spec(source, cluster, DEFAULT_KEYSPACE));
            keep(context, cluster, cluster, wanted, CORRECT_SOURCE).await
        }
        None => restoring(
            "keyspace default refuses clients until a restore or an import has loaded it; if none runs, set spec.restoreFrom".to_owned(),
        ),
    };
    Some(obstacle.into())
}

/// The restores that are to fill keyspaces of this cluster, or have tried to. Tests and rollbacks are none.
async fn first_loads(context: &Context, cluster: &RaftCluster) -> Result<Vec<RaftRestore>, Error> {
    let restores: Api<DeserializeGuard<RaftRestore>> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    let listed = restores.list(&ListParams::default()).await;
    let listed = listed.map_err(Error::kube("list each RaftRestore"))?.items.into_iter();
    let is_meant = |restore: &RaftRestore| {
        let spec = &restore.spec;
        let is_unbound_or_own = restore
            .bound_to()
            .is_none_or(|uid| cluster.uid().as_deref() == Some(uid));
        spec.cluster_ref.name == cluster.name_any() && is_unbound_or_own && !spec.test && spec.replace.is_none()
    };
    Ok(listed.filter_map(|restore| restore.0.ok()).filter(is_meant).collect())
}

fn awaits(restores: &[RaftRestore], keyspace: &str) -> bool {
    restores
        .iter()
        .any(|restore| restore.is_open() && restore.spec.target() == keyspace)
}

/// Whether a person has ordered a restore of `default`.
pub(super) async fn is_ordered(context: &Context, cluster: &RaftCluster) -> Result<bool, Error> {
    Ok(cluster.spec.restore_from.is_some() || awaits(&first_loads(context, cluster).await?, DEFAULT_KEYSPACE))
}

/// Whether a new cluster is to refuse clients from its first moment, because keys are due for `default`.
pub(crate) async fn is_born_closed(context: &Context, cluster: &RaftCluster) -> Result<bool, Error> {
    match context.agents.standing(cluster, DEFAULT_KEYSPACE) {
        None | Some(NameStanding::Free) => is_ordered(context, cluster).await,
        Some(
            NameStanding::Due(_) | NameStanding::Unloadable(_) | NameStanding::Elsewhere(_) | NameStanding::Reserved,
        ) => Ok(true),
        Some(NameStanding::Unrecorded) if is_ordered(context, cluster).await? => Ok(true),
        Some(_) => Err(Error::Stale("the backup location has not released the name".into())),
    }
}

/// The restore of all keyspaces that the cluster was created with, unless it had ended before the layout was declared.
async fn cluster_restore(
    context: &Context,
    cluster: &RaftCluster,
    layout: &ShardLayout,
) -> Result<Option<RaftRestore>, Error> {
    let name = cluster_restore_name(cluster);
    let restores: Api<RaftRestore> = Api::namespaced(context.client.clone(), &namespace_of(cluster));
    let found = restores
        .get_opt(&name)
        .await
        .map_err(Error::kube(format!("read RaftRestore {name}")))?;
    Ok(found.filter(|found| {
        let ended = found.status.as_ref().and_then(|status| status.ended_at.as_ref());
        let is_own = has_owner(found.owner_references(), cluster.uid().as_deref());
        is_own
            && found.spec.is_of_all()
            && ended.is_none_or(|ended| layout.creation_timestamp().as_ref() <= Some(ended))
    }))
}

/// The restores that concern a layout whose keyspace does not serve. `has_closed_keyspace`: that one or `default` waits for its keys.
/// `is_new`: it does not exist yet.
pub(crate) async fn pending_restores(
    context: &Context,
    layout: &ShardLayout,
    cluster: &RaftCluster,
    has_closed_keyspace: bool,
    is_new: bool,
) -> Result<PendingLoads, Error> {
    let declared = if is_new {
        first_loads(context, cluster).await?
    } else {
        Vec::new()
    };
    let is_recovered = matches!(
        context.agents.standing(cluster, DEFAULT_KEYSPACE),
        Some(NameStanding::Due(_) | NameStanding::Unloadable(_))
    ) || context.agents.is_standby(cluster, DEFAULT_KEYSPACE);
    let cluster_declares_restore = !is_recovered
        && (cluster.spec.restore_from.is_some() || declared.iter().any(|restore| restore.spec.is_of_all()));
    // Otherwise there is none, and a thousand new layouts need not ask.
    let of_cluster = if cluster_declares_restore || has_closed_keyspace {
        cluster_restore(context, cluster, layout).await?
    } else {
        None
    };
    Ok(PendingLoads {
        cluster_declares_restore,
        cluster_restore: of_cluster.map(|RaftRestore { spec, status, .. }| RestoreSource {
            storage: spec.storage,
            saved_keyspace: None,
            time: spec.time,
            skip_unsaved: false,
            history: status.and_then(|status| status.history),
            no_login_needed: spec.no_login_needed,
            pod_template: spec.pod_template,
        }),
        awaits_order: awaits(&declared, &layout.spec.keyspace),
        verdict: context.agents.verdict(cluster, &layout.spec.keyspace, layout.meta()),
    })
}

/// Sees to it that a layout has its restore, and says how far that is.
pub(crate) async fn restore_layout(
    context: &Context,
    layout: &ShardLayout,
    cluster: &RaftCluster,
    restore: KeyspaceRestore,
) -> Obstacle {
    let spec = spec(&restore.source, cluster, &layout.spec.keyspace);
    let mut wanted = RaftRestore::new(&format!("{}-keyspace", layout.name_any()), spec);
    wanted
        .annotations_mut()
        .extend(restore.tenant.map(|uid| (ANNOTATION_TENANT.to_owned(), uid)));
    let remedy = if restore.is_inherited {
        NOT_RESTORED
    } else {
        CORRECT_SOURCE
    };
    keep(context, layout, cluster, wanted, remedy).await
}
