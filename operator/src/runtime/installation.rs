//! Decides which installation of the operator owns a cluster.
//!
//! Two installations that watch the same namespace would undo each other's changes for ever: with different default
//! images, each restarts the pods of the other. So the first installation writes its name into an annotation of the
//! cluster, and all others leave the cluster alone. The name is that of the installation's leader-election Lease
//! (`namespace/name`), and this Lease shows whether the installation still exists. The cluster is free if the Lease is
//! gone or was not renewed for ten minutes. One minute is enough if the Lease was released or its pod is gone: an
//! uninstalled operator cannot release it, because Helm deletes its rights first. So a cluster needs no heartbeat of
//! its own, and a new installation takes over the clusters of an uninstalled one.
//!
//! An operator without the right to read the other Lease (it has rights in some namespaces only) respects the
//! annotation until a person removes it.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use althing_crds::{RaftCluster, RaftClusterPool, names};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::cluster::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_forbidden};
use crate::events;
use crate::runtime::leader_election::{LeaseObservation, look};

/// An installation that has not renewed its Lease for this time has abandoned its clusters. Much longer than the limit
/// of the leader election: a lost node or an upgrade must not pass the clusters to an installation with other settings.
const ABANDONED: Duration = Duration::from_secs(600);
/// The same for a Lease without a holder. Not zero: during a rolling update it has none for a moment.
const GIVEN_BACK: Duration = Duration::from_secs(60);

/// While another installation owns a cluster: how often to check that the installation still exists.
pub(crate) const ELSEWHERE: Duration = Duration::from_secs(60);

/// Another installation's Lease.
#[derive(Clone, Debug)]
struct OtherLease {
    seen: LeaseObservation,
    /// Whether its holder is gone: it was released, or the pod that holds it does not exist any more.
    is_free: bool,
    /// How long ago it was renewed, by the clocks of two machines. It counts only if the Lease does not change, so a
    /// wrong clock does no harm, and a restarted operator need not wait anew.
    age: Duration,
}

/// What to do with a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnershipStep {
    /// This installation owns it.
    Act,
    /// No installation owns it.
    Take,
    /// Another installation owns it.
    Leave,
}

/// Decides. `lease` is the other installation's; `None` if it does not exist. Pure.
fn decide(me: &str, holder: Option<&str>, lease: Option<&OtherLease>, now: Instant) -> OwnershipStep {
    match (holder, lease) {
        (Some(holder), _) if holder == me => OwnershipStep::Act,
        (None, _) | (Some(_), None) => OwnershipStep::Take,
        (Some(_), Some(lease)) => {
            let abandoned = lease.is_free || lease.age >= ABANDONED;
            let limit = if abandoned { GIVEN_BACK } else { ABANDONED };
            if lease.seen.unchanged_for(now) >= limit {
                OwnershipStep::Take
            } else {
                OwnershipStep::Leave
            }
        }
    }
}

/// The installation that owns the cluster, by its annotation.
fn holder(cluster: &impl ResourceExt) -> Option<&str> {
    cluster
        .annotations()
        .get(names::ANNOTATION_OPERATOR)
        .map(String::as_str)
}

/// Whether the cluster's annotation names another installation.
pub(crate) fn is_anothers(context: &Context, cluster: &impl ResourceExt) -> bool {
    holder(cluster).is_some_and(|holder| holder != context.settings.installation())
}

/// A kind of which each object belongs to one installation.
pub(crate) trait OwnedKind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
    /// Whether an operator has acted on it.
    fn has_begun(&self) -> bool;
}

impl OwnedKind for RaftCluster {
    fn has_begun(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.cluster_id.is_some())
    }
}

/// Its claims go with it.
impl OwnedKind for RaftClusterPool {
    fn has_begun(&self) -> bool {
        self.status.is_some()
    }
}

/// Returns the cluster or pool if this installation may change it, as it is after the annotation was written; `None` if another
/// installation owns it.
pub(crate) async fn hold<K: OwnedKind>(context: &Context, cluster: K) -> Result<Option<K>, Error> {
    let me = context.settings.installation();
    let held_by = holder(&cluster).map(str::to_owned);
    let seen = match &held_by {
        Some(other) if *other != me => match lease_of(context, other).await? {
            Some(seen) => seen,
            None => return Ok(None),
        },
        Some(_) | None => None,
    };
    match decide(&me, held_by.as_deref(), seen.as_ref(), Instant::now()) {
        OwnershipStep::Act => Ok(Some(cluster)),
        OwnershipStep::Leave => {
            tracing::info!(
                cluster = cluster.name_any(),
                installation = held_by,
                "another installation of the operator owns this cluster"
            );
            Ok(None)
        }
        OwnershipStep::Take => {
            let taken = take(context, &cluster, &me).await?;
            if taken.has_begun() {
                events::taken_over(context, &taken.object_ref(&()), held_by.as_deref(), &me).await;
            }
            Ok(Some(taken))
        }
    }
}

/// Reads another installation's Lease. The outer `None` means that this operator may not read it.
async fn lease_of(context: &Context, installation: &str) -> Result<Option<Option<OtherLease>>, Error> {
    let Some((namespace, name)) = installation.split_once('/') else {
        // No installation writes such a name.
        return Ok(Some(None));
    };
    let leases: Api<Lease> = Api::namespaced(context.client.clone(), namespace);
    match leases.get_opt(name).await {
        Ok(None) => Ok(Some(None)),
        Ok(Some(lease)) => {
            let spec = lease.spec.as_ref();
            let holder = spec
                .and_then(|spec| spec.holder_identity.as_deref())
                .unwrap_or_default();
            let is_free = holder.is_empty() || is_gone(context, namespace, holder).await;
            let renewed = spec.and_then(|spec| spec.renew_time.as_ref());
            let age = renewed.map(|time| Timestamp::now().duration_since(time.0));
            let age = age.and_then(|age| Duration::try_from(age).ok()).unwrap_or_default();
            let mut known = context.installations();
            let seen = look(known.remove(installation), spec, Instant::now());
            known.insert(installation.to_owned(), seen.clone());
            Ok(Some(Some(OtherLease { seen, is_free, age })))
        }
        Err(error) if is_forbidden(&error) => {
            tracing::warn!(
                installation,
                annotation = names::ANNOTATION_OPERATOR,
                "a cluster belongs to an installation whose Lease this operator may not read; if that installation is gone, remove \
                 the annotation"
            );
            Ok(None)
        }
        Err(error) => Err(Error::kube(format!("read Lease {installation}"))(error)),
    }
}

/// Whether the pod that holds a Lease does not exist. Without an answer it may exist.
async fn is_gone(context: &Context, namespace: &str, pod: &str) -> bool {
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), namespace);
    matches!(pods.get_opt(pod).await, Ok(None))
}

/// Writes this installation's name, if the cluster has not changed since it was read. If two installations write at
/// once, one fails.
async fn take<K: OwnedKind>(context: &Context, cluster: &K, me: &str) -> Result<K, Error> {
    let name = cluster.name_any();
    let namespace = namespace_of(cluster);
    let clusters: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let patch = json!({"metadata": {
        "resourceVersion": cluster.resource_version(),
        "annotations": {names::ANNOTATION_OPERATOR: me},
    }});
    clusters
        .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map_err(Error::kube(format!("take {} {name} on", K::kind(&()))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::coordination::v1::LeaseSpec;

    #[test]
    fn a_cluster_stays_with_its_installation_until_that_is_gone() {
        let start = Instant::now();
        let held = LeaseSpec {
            holder_identity: Some("pod-1".into()),
            ..LeaseSpec::default()
        };
        let alive = OtherLease {
            seen: look(None, Some(&held), start),
            is_free: false,
            age: Duration::ZERO,
        };
        let free = OtherLease {
            is_free: true,
            ..alive.clone()
        };
        let old = OtherLease {
            age: ABANDONED,
            ..alive.clone()
        };
        let just_before = start + ABANDONED - Duration::from_millis(1);
        for (holder, lease, now, turn) in [
            (None, None, start, OwnershipStep::Take),
            (Some("a/x"), None, start, OwnershipStep::Act),
            (Some("b/x"), Some(&alive), start, OwnershipStep::Leave),
            (Some("b/x"), Some(&alive), just_before, OwnershipStep::Leave),
            (Some("b/x"), Some(&alive), start + ABANDONED, OwnershipStep::Take),
            (Some("b/x"), Some(&free), start, OwnershipStep::Leave),
            (Some("b/x"), Some(&free), start + GIVEN_BACK, OwnershipStep::Take),
            (Some("b/x"), Some(&old), start, OwnershipStep::Leave),
            (Some("b/x"), Some(&old), start + GIVEN_BACK, OwnershipStep::Take),
            (Some("b/x"), None, start, OwnershipStep::Take),
        ] {
            assert_eq!(decide("a/x", holder, lease, now), turn, "{holder:?} {lease:?}");
        }
    }
}
