//! Reads a cluster's pods and volume claims. It lists them by label, and asks for missing ones by name: a deployment
//! tool may have removed a label, and the operator must not give up a healthy member for that.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use althing_crds::{RaftCluster, names};
use althing_plan::model::Ordinal;
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::core::NamespaceResourceScope;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use super::endpoints::Endpoints;
use crate::cluster::apply::namespace_of;
use crate::error::Error;
use crate::ownership::{Owner, owner};

/// The objects that have the names of a cluster's members.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    pub(crate) pods: BTreeMap<Ordinal, Pod>,
    pub(crate) claims: BTreeMap<Ordinal, PersistentVolumeClaim>,
    /// Members whose pod or claim has another owner.
    pub(crate) taken: BTreeMap<Ordinal, Taken>,
    pub(crate) endpoints: Endpoints,
}

/// An object of another owner that has the name of a member's pod or volume claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Taken {
    /// Kind and name.
    pub(crate) object: String,
    pub(crate) owner: Owner,
    /// Whether it is a volume claim. The member's volume does not count as lost then.
    pub(crate) is_volume: bool,
}

impl Taken {
    fn new<K: Resource<DynamicType = ()>>(object: &K, owner: Owner, is_volume: bool) -> Self {
        Self {
            object: format!("{} {}", K::kind(&()), object.name_any()),
            owner,
            is_volume,
        }
    }
}

/// Members that have, had or will have a pod and a volume, as the spec and the status say.
fn expected(cluster: &RaftCluster) -> BTreeSet<Ordinal> {
    let declared = 0..u32::try_from(cluster.spec.members.clamp(0, 9)).unwrap_or(0);
    let known = cluster.status.iter().flat_map(|status| &status.members);
    declared
        .chain(known.filter_map(|member| u32::try_from(member.ordinal).ok()))
        .map(Ordinal)
        .collect()
}

/// Fails if the API server does not answer: an object that was not read may still exist.
pub(crate) async fn read(client: &Client, cluster: &RaftCluster) -> Result<Objects, Error> {
    let name = cluster.name_any();
    let pod_name = |ordinal: Ordinal| ordinal.member(&name);
    let claim_name = |ordinal: Ordinal| names::volume(&name, ordinal.0);
    let (pods, claims, endpoints) = futures::try_join!(
        find::<Pod>(client, cluster, &pod_name, "pods"),
        find::<PersistentVolumeClaim>(client, cluster, &claim_name, "volume claims"),
        Endpoints::read(client, cluster),
    )?;
    Ok(Objects {
        endpoints,
        ..sort_out(cluster, pods, claims)
    })
}

async fn find<K>(
    client: &Client,
    cluster: &RaftCluster,
    name_of: &(dyn Fn(Ordinal) -> String + Sync),
    what: &str,
) -> Result<BTreeMap<Ordinal, K>, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let name = cluster.name_any();
    let namespace = namespace_of(cluster);
    let api: Api<K> = Api::namespaced(client.clone(), &namespace);
    let selected = ListParams::default().labels(&names::selector_string(&name));
    let doing = format!("list {what} of {name}");
    let listed = api.list(&selected).await.map_err(Error::kube(doing))?;
    let mut found: BTreeMap<Ordinal, K> = listed
        .items
        .into_iter()
        .filter_map(|object| {
            let known = object.name_any();
            let member = known.strip_prefix("data-").unwrap_or(&known);
            let ordinal = names::ordinal_of(&name, member).map(Ordinal)?;
            (name_of(ordinal) == known).then_some((ordinal, object))
        })
        .collect();
    let missing: Vec<Ordinal> = expected(cluster)
        .into_iter()
        .filter(|ordinal| !found.contains_key(ordinal))
        .collect();
    let asked = missing.into_iter().map(async |ordinal| {
        let name = name_of(ordinal);
        let object = api.get_opt(&name).await;
        let object = object.map_err(Error::kube(format!("read {} {name}", K::kind(&()))))?;
        Ok::<_, Error>(object.map(|object| (ordinal, object)))
    });
    found.extend(try_join_all(asked).await?.into_iter().flatten());
    Ok(found)
}

/// Whether the pod mounts the volume claim of this member.
fn uses_claim(pod: &Pod, cluster: &str, ordinal: Ordinal) -> bool {
    let wanted = names::volume(cluster, ordinal.0);
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let mut claims = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
    claims.any(|claim| claim.claim_name == wanted)
}

/// Separates the cluster's own objects from those of other owners.
fn sort_out(
    cluster: &RaftCluster,
    pods: BTreeMap<Ordinal, Pod>,
    claims: BTreeMap<Ordinal, PersistentVolumeClaim>,
) -> Objects {
    let (name, uid) = (cluster.name_any(), cluster.uid());
    let mut objects = Objects::default();
    let is_ours = |claim: &PersistentVolumeClaim| match owner(&claim.metadata, &name, uid.as_deref()) {
        Owner::Cluster | Owner::Earlier | Owner::Unowned => true,
        Owner::Unmarked | Owner::Other(_) => false,
    };
    for (ordinal, pod) in pods {
        match owner(&pod.metadata, &name, uid.as_deref()) {
            Owner::Cluster | Owner::Earlier | Owner::Unowned => {
                objects.pods.insert(ordinal, pod);
            }
            // The pod has lost all marks, but it uses the volume of a member.
            Owner::Unmarked if claims.get(&ordinal).is_some_and(is_ours) && uses_claim(&pod, &name, ordinal) => {
                objects.pods.insert(ordinal, pod);
            }
            owner @ (Owner::Unmarked | Owner::Other(_)) => {
                objects.taken.insert(ordinal, Taken::new(&pod, owner, false));
            }
        }
    }
    for (ordinal, claim) in claims {
        match owner(&claim.metadata, &name, uid.as_deref()) {
            Owner::Cluster | Owner::Earlier | Owner::Unowned => {
                objects.claims.insert(ordinal, claim);
            }
            // The claim has lost all marks, but a pod of the cluster uses it.
            Owner::Unmarked if objects.pods.contains_key(&ordinal) => {
                objects.claims.insert(ordinal, claim);
            }
            owner @ (Owner::Unmarked | Owner::Other(_)) => {
                objects.taken.insert(ordinal, Taken::new(&claim, owner, true));
            }
        }
    }
    objects
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::raw;
    use serde_json::{Value, json};

    fn sorted(pod: Option<Value>, claim: Value) -> Objects {
        let cluster = raw(json!({"members": 1, "version": "0.1.0", "storage": {"size": "1Gi"}}));
        let pods = pod.map(|metadata| serde_json::from_value(json!({"metadata": metadata})).expect("a pod"));
        let claim = serde_json::from_value(json!({"metadata": claim})).expect("a claim");
        sort_out(
            &cluster,
            pods.map(|pod| (Ordinal(0), pod)).into_iter().collect(),
            [(Ordinal(0), claim)].into(),
        )
    }

    #[test]
    fn a_claim_without_any_mark_is_the_clusters_only_while_its_pod_uses_it() {
        let (bare, pod) = (
            json!({"name": "data-orders-0"}),
            json!({"name": "orders-0", "labels": {"althing.dev/ordinal": "0"}}),
        );
        let used = sorted(Some(pod), bare.clone());
        assert!(used.claims.contains_key(&Ordinal(0)) && used.taken.is_empty());
        let unused = sorted(None, bare);
        assert!(unused.claims.is_empty() && unused.taken[&Ordinal(0)].is_volume);
    }

    #[test]
    fn a_pod_without_any_mark_is_a_member_only_if_it_uses_the_members_volume() {
        let cluster = raw(json!({"members": 1, "version": "0.1.0", "storage": {"size": "1Gi"}}));
        let sorted = |mounted: &str| {
            let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": mounted}});
            let pod = json!({"metadata": {"name": "orders-0"}, "spec": {"containers": [], "volumes": [volume]}});
            let claim = json!({"metadata": {"name": "data-orders-0", "labels": {"althing.dev/ordinal": "0"}}});
            sort_out(
                &cluster,
                [(Ordinal(0), serde_json::from_value(pod).expect("a pod"))].into(),
                [(Ordinal(0), serde_json::from_value(claim).expect("a claim"))].into(),
            )
        };
        assert!(sorted("data-orders-0").pods.contains_key(&Ordinal(0)));
        assert!(sorted("uploads").taken.contains_key(&Ordinal(0)));
    }

    #[test]
    fn a_pod_of_a_stateful_set_is_not_a_member() {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "orders", "uid": "u-8", "controller": true});
        let pod = json!({"name": "orders-0", "ownerReferences": [owner]});
        let objects = sorted(Some(pod), json!({"name": "data-orders-0"}));
        assert!(objects.pods.is_empty() && objects.claims.is_empty() && objects.taken.contains_key(&Ordinal(0)));
    }
}
