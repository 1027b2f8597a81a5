//! Keeps the metadata of pods and volume claims, and the size of claims, as declared.
//!
//! Each change is a merge patch with the differences. Server-side apply would not work: it removes only what the same
//! field manager has applied before. An owner reference from the claim's creation, or from an earlier release, would
//! stay, and the claim would be deleted with a cluster that declares to retain it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use althing_crds::{Bytes, RaftCluster, Retention, ValidatedCluster, names};
use althing_plan::Reason;
use althing_plan::model::{Held, Observed, Ordinal};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::{Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::assigned_ports::{self, PortHistory};
use crate::cluster::apply::namespace;
use crate::cluster::build;
use crate::cluster::observe::{ObservedCluster, has_tls, reached, requested};
use crate::cluster::outcome::Outcome;
use crate::context::{Context, FIELD_MANAGER};
use crate::error::Error;
use crate::ownership::{Owner, is_cluster, owner};

/// Updates owner, labels, origin and size of claims. Only after the cluster exists: before that, a claim's origin tells
/// which members to ask first. Growth does not wait for healthy members, because it is the remedy for a full disk.
pub(crate) async fn claims(
    context: &Context,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    outcome: &mut Outcome,
) {
    if !world.observed.bootstrapped {
        return;
    }
    for (ordinal, claim) in &world.claims {
        if claim.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let member = Some(ordinal.member(&cluster.name));
        let wanted = build::volume_claim(cluster, *ordinal);
        let declared = ordinal.0 < cluster.members.get();
        // A claim beyond the declared number may be older than this declaration. The cluster may drop its ownership,
        // and never takes it.
        let lets_go = match cluster.volumes.when_deleted {
            Retention::Retain => true,
            Retention::Delete => false,
        };
        if (declared || lets_go)
            && let Some(patch) = metadata(&claim.metadata, &wanted.metadata, &cluster.name)
        {
            let result = change(context, cluster, claim, "update the metadata of", &patch).await;
            outcome.apply("KeepVolume", member.clone(), result);
        }
        if declared && claim.annotations().contains_key(names::ANNOTATION_STAND_IN) {
            // The cluster has grown, so the volume is that of a member like the others.
            let unmarked = json!({(names::ANNOTATION_STAND_IN): null});
            let patch = json!({"metadata": {"uid": claim.uid(), "annotations": unmarked}});
            let result = change(context, cluster, claim, "update the metadata of", &patch).await;
            outcome.apply("KeepVolume", member.clone(), result);
        }
        // Kubernetes resizes only claims that are bound.
        if declared
            && !world.observed.unbound.contains_key(ordinal)
            && let Some(patch) = growth(claim, &wanted)
        {
            let result = change(context, cluster, claim, "grow", &patch).await;
            outcome.apply("GrowVolume", member, result);
        }
    }
}

/// Records on the cluster which volumes are larger than declared: a claim may be gone when its successor is made.
pub(crate) async fn enlarged_volumes(
    context: &Context,
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    outcome: &mut Outcome,
) {
    let sizes = world.enlarged.text();
    if world.observed.bootstrapped && raw.annotations().get(names::ANNOTATION_ENLARGED_VOLUMES) != sizes.as_ref() {
        let annotations = json!({(names::ANNOTATION_ENLARGED_VOLUMES): sizes});
        let patch = json!({"metadata": {"uid": raw.uid(), "annotations": annotations}});
        let result = change(context, cluster, raw, "record the volumes' sizes in", &patch).await;
        outcome.apply("KeepVolume", None, result);
    }
}

/// Records on the cluster that its tenants use these ports.
pub(crate) async fn port_history(
    context: &Context,
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    used: &BTreeSet<u16>,
    outcome: &mut Outcome,
) {
    let recorded = PortHistory::of(raw);
    let history = recorded.with(used);
    if history != recorded {
        let annotations = json!({(assigned_ports::ANNOTATION): history.text()});
        let patch = json!({"metadata": {"uid": raw.uid(), "annotations": annotations}});
        let result = change(context, cluster, raw, "record the tenants' ports in", &patch).await;
        outcome.apply("KeepPorts", None, result);
    }
}

/// Restores labels and owner of running pods. Without them, a pod gets no clients, and stays after the cluster's
/// deletion. `certificates` is the version of the files that pods mount: when a pod's annotation changes, its kubelet
/// writes them at once.
pub(crate) async fn pods(
    context: &Context,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    certificates: Option<&str>,
    outcome: &mut Outcome,
) {
    for (ordinal, pod) in &world.pods {
        if pod.metadata.deletion_timestamp.is_some() || ordinal.0 >= cluster.members.get() {
            continue;
        }
        // A pod of an earlier declaration may go on as a member of this one, but members with TLS and those without cannot
        // talk to each other. So garbage collection deletes it.
        let is_earlier = owner(&pod.metadata, &cluster.name, cluster.uid.as_deref()) == Owner::Earlier;
        if is_earlier && has_tls(pod) != cluster.tls.is_some() {
            continue;
        }
        let mut wanted = build::member_metadata(cluster, *ordinal);
        let certificates = certificates.map(|version| (names::ANNOTATION_CERTIFICATES.to_owned(), version.to_owned()));
        wanted.annotations.get_or_insert_default().extend(certificates);
        if let Some(patch) = metadata(&pod.metadata, &wanted, &cluster.name) {
            let result = change(context, cluster, pod, "update the metadata of", &patch).await;
            outcome.apply("KeepPod", Some(ordinal.member(&cluster.name)), result);
        }
    }
}

/// Adds and removes the labels by which the Services of keyspaces select pods.
pub(crate) async fn member_sets(
    context: &Context,
    cluster: &ValidatedCluster,
    world: &ObservedCluster,
    changes: BTreeMap<Ordinal, BTreeMap<String, Option<&str>>>,
    outcome: &mut Outcome,
) {
    for (ordinal, labels) in changes {
        let pod = &world.pods[&ordinal];
        let patch = json!({"metadata": {"uid": pod.uid(), "labels": labels}});
        let result = match change(context, cluster, pod, "update the labels of", &patch).await {
            Err(Error::Kube { source, .. }) if crate::error::is_not_found(&source) => Ok(()),
            other => other,
        };
        outcome.apply("KeepPod", Some(ordinal.member(&cluster.name)), result);
    }
}

/// A declared size that a volume has not reached, although its claim asks for it: the storage driver enlarges volumes
/// later, or never.
pub(crate) fn unfinished_growth(
    cluster: &ValidatedCluster,
    claims: &BTreeMap<Ordinal, PersistentVolumeClaim>,
) -> Option<Held> {
    let declared = cluster.volumes.bytes;
    let (claim, size) = claims
        .iter()
        .filter(|(ordinal, _)| ordinal.0 < cluster.members.get())
        .filter(|(_, claim)| asked(claim) >= Some(declared))
        .find_map(|(_, claim)| {
            let size = reached(claim)?;
            (size.parse::<Bytes>().ok()? < declared).then_some((claim, size))
        })?;
    let name = claim.name_any();
    let conditions = claim
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    let told = conditions.filter_map(|condition| condition.message.as_deref());
    let told: Vec<&str> = told.filter(|message| !message.is_empty()).collect();
    let told = if told.is_empty() {
        format!("`kubectl describe pvc {name}` shows what it waits for")
    } else {
        // Some drivers enlarge a file system only while no pod uses it.
        format!(
            "Kubernetes says: {}; spec.restartedAt restarts the members one by one, if that is needed",
            told.join("; ")
        )
    };
    Some(Held {
        reason: Reason::VolumeGrowing,
        message: format!(
            "spec.storage.size is {}, and the volume of {name} has {size} until its storage driver has enlarged it. {told}",
            cluster.volumes.size
        ),
        passes: true,
    })
}

/// The size that every declared member's volume has, and to which `spec.storage.size` may return. A requested size
/// counts only after the volume has reached it. While all claims are empty, any size may be declared.
pub(crate) fn volume_size(
    cluster: &ValidatedCluster,
    claims: &BTreeMap<Ordinal, PersistentVolumeClaim>,
    state: &Observed,
) -> Option<String> {
    if !claims.is_empty() && claims.keys().all(|ordinal| state.has_empty_claim(*ordinal)) {
        return Some("0".to_owned());
    }
    claims
        .iter()
        .filter(|(ordinal, _)| ordinal.0 < cluster.members.get() && !state.has_empty_claim(**ordinal))
        .filter_map(|(_, claim)| {
            [reached(claim), requested(claim)]
                .into_iter()
                .flatten()
                .filter_map(|size| Some((size.parse::<Bytes>().ok()?, size)))
                .min()
        })
        .min()
        .map(|(_, size)| size.to_owned())
}

fn asked(claim: &PersistentVolumeClaim) -> Option<Bytes> {
    requested(claim)?.parse().ok()
}

/// The patch that grows a claim. Volumes never shrink: a retained one of an earlier cluster may be larger than the
/// declared size. But a claim may ask for less again, as long as that is more than its volume has.
fn growth(found: &PersistentVolumeClaim, wanted: &PersistentVolumeClaim) -> Option<Value> {
    let size = reached(found).and_then(|size| size.parse::<Bytes>().ok());
    let asks_too_much = asked(found) > asked(wanted) && size.is_some_and(|size| asked(wanted) > Some(size));
    (asked(found) < asked(wanted) || asks_too_much).then(|| {
        json!({
            "metadata": {"uid": found.uid()},
            "spec": {"resources": {"requests": {"storage": requested(wanted)}}},
        })
    })
}

/// The patch for labels, annotations and owners that differ from the wanted ones; `None` if there are none. Those of
/// other tools stay.
fn metadata(found: &ObjectMeta, wanted: &ObjectMeta, cluster: &str) -> Option<Value> {
    let mut patch = Map::new();
    for (field, found, wanted) in [
        ("labels", &found.labels, &wanted.labels),
        ("annotations", &found.annotations, &wanted.annotations),
    ] {
        let differs: Map<String, Value> = wanted
            .iter()
            .flatten()
            .filter(|(key, value)| found.as_ref().and_then(|found| found.get(*key)) != Some(*value))
            .map(|(key, value)| (key.clone(), json!(value)))
            .collect();
        if !differs.is_empty() {
            patch.insert(field.to_owned(), Value::Object(differs));
        }
    }
    let owners = found.owner_references.clone().unwrap_or_default();
    let mut kept: Vec<OwnerReference> = owners
        .iter()
        .filter(|owner| !is_cluster(owner, cluster))
        .cloned()
        .collect();
    kept.extend(wanted.owner_references.iter().flatten().cloned());
    let uids =
        |owners: &[OwnerReference]| -> BTreeSet<String> { owners.iter().map(|owner| owner.uid.clone()).collect() };
    if uids(&owners) != uids(&kept) {
        patch.insert("ownerReferences".to_owned(), json!(kept));
    }
    if patch.is_empty() {
        return None;
    }
    // The patch replaces the whole list of owners, so it must meet the list that was read.
    patch.insert("resourceVersion".to_owned(), json!(found.resource_version));
    Some(json!({"metadata": patch}))
}

async fn change<K>(
    context: &Context,
    cluster: &ValidatedCluster,
    object: &K,
    doing: &str,
    patch: &Value,
) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let name = object.name_any();
    let how = PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let api: Api<K> = Api::namespaced(context.client.clone(), namespace(cluster));
    let outcome = api.patch(&name, &how, &Patch::Merge(patch)).await;
    tracing::info!(cluster = cluster.name, object = name, %patch, done = outcome.is_ok(), "{doing} {}", K::kind(&()));
    outcome
        .map(drop)
        .map_err(Error::kube(format!("{doing} {} {name}", K::kind(&()))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::fixtures::{cluster, valid};

    fn declared(size: &str, deleted: &str) -> ValidatedCluster {
        valid(
            json!({"members": 3, "version": "0.1.0", "storage": {"size": size}, "volumeRetention": {"whenDeleted": deleted}}),
        )
    }

    fn claim(size: &str, deleted: &str) -> PersistentVolumeClaim {
        build::volume_claim(&declared(size, deleted), Ordinal(0))
    }

    #[test]
    fn a_claim_grows_and_never_shrinks() {
        let now = claim("10Gi", "Retain");
        let patch = growth(&now, &claim("20Gi", "Retain")).expect("growth");
        assert_eq!(patch["spec"]["resources"]["requests"]["storage"], "20Gi");
        for same_or_smaller in ["10Gi", "10240Mi", "5Gi"] {
            assert_eq!(growth(&now, &claim(same_or_smaller, "Retain")), None);
        }
    }

    #[test]
    fn a_volume_that_has_not_grown_yet_is_told_and_its_claim_may_ask_for_less_again() {
        let sized = |requested: &str, reached: &str, conditions: Value| {
            let mut claim = claim(requested, "Retain");
            let status = json!({"capacity": {"storage": reached}, "conditions": conditions});
            claim.status = Some(serde_json::from_value(status).expect("a status"));
            claim
        };
        let told = |claim: PersistentVolumeClaim| {
            let held = unfinished_growth(&declared("3Gi", "Retain"), &[(Ordinal(0), claim)].into());
            held.map(|held| held.message).unwrap_or_default()
        };
        assert_eq!(told(sized("3Gi", "3Gi", json!([]))), "");
        assert_eq!(
            told(sized("1Gi", "1Gi", json!([]))),
            "",
            "it has not been asked for yet"
        );
        assert_eq!(told(claim("3Gi", "Retain")), "", "it is being created");
        let waits = told(sized("3Gi", "1Gi", json!([])));
        assert!(
            waits.contains("has 1Gi until") && waits.contains("kubectl describe pvc"),
            "{waits}"
        );
        let condition =
            json!([{"type": "FileSystemResizePending", "status": "True", "message": "waits for a new pod"}]);
        let waits = told(sized("3Gi", "1Gi", condition));
        assert!(waits.contains("waits for a new pod; spec.restartedAt"), "{waits}");

        let stuck = sized("3Gi", "1Gi", json!([]));
        let less = growth(&stuck, &claim("2Gi", "Retain")).expect("a smaller request");
        assert_eq!(less["spec"]["resources"]["requests"]["storage"], "2Gi");
        assert_eq!(growth(&stuck, &claim("1Gi", "Retain")), None, "Kubernetes refuses that");
    }

    #[test]
    fn a_claim_is_taken_and_let_go_of_as_declared() {
        let (kept, owned) = (claim("1Gi", "Retain").metadata, claim("1Gi", "Delete").metadata);
        assert_eq!(metadata(&kept, &kept, "orders"), None);
        assert_eq!(metadata(&owned, &owned, "orders"), None);
        let taken = metadata(&kept, &owned, "orders").expect("an owner");
        assert_eq!(taken["metadata"]["ownerReferences"][0]["uid"], "u-1");
        let freed = metadata(&owned, &kept, "orders").expect("no owner");
        assert_eq!(freed["metadata"]["ownerReferences"], json!([]));
    }

    #[test]
    fn owners_of_another_kind_stay() {
        let mut found = claim("1Gi", "Delete").metadata;
        let other = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "backup", "uid": "u-9"});
        found
            .owner_references
            .get_or_insert_default()
            .push(serde_json::from_value(other.clone()).expect("an owner"));
        let freed = metadata(&found, &claim("1Gi", "Retain").metadata, "orders").expect("one owner fewer");
        assert_eq!(freed["metadata"]["ownerReferences"], json!([other]));
    }

    #[test]
    fn missing_labels_and_origin_are_put_back_and_others_stay() {
        let wanted = claim("1Gi", "Retain").metadata;
        let mut found = wanted.clone();
        let labels = found.labels.get_or_insert_default();
        labels.remove("app.kubernetes.io/instance");
        labels.insert("team".into(), "shop".into());
        let annotations = found.annotations.get_or_insert_default();
        annotations.insert("althing.dev/cluster-uid".to_owned(), "u-0".to_owned());
        assert_eq!(
            metadata(&found, &wanted, "orders").expect("a difference"),
            json!({"metadata": {
                "labels": {"app.kubernetes.io/instance": "orders"},
                "annotations": {"althing.dev/cluster-uid": "u-1"},
                "resourceVersion": null
            }})
        );
    }

    #[test]
    fn the_size_to_go_back_to_is_what_every_volume_has() {
        let sized = |requested: &str, reached: Option<&str>| {
            let mut claim = claim(requested, "Retain");
            claim.status =
                reached.map(|size| serde_json::from_value(json!({"capacity": {"storage": size}})).expect("a status"));
            claim
        };
        let claims = |claims: Vec<PersistentVolumeClaim>| (0..).map(Ordinal).zip(claims).collect();
        assert_eq!(volume_size(&cluster(), &claims(vec![]), &Observed::default()), None);
        for (volumes, size) in [
            (vec![sized("2Gi", Some("2Gi")), sized("1Gi", Some("1Gi"))], "1Gi"),
            (vec![sized("2Gi", Some("1024Mi")), sized("2Gi", Some("2Gi"))], "1024Mi"),
            (vec![sized("2Gi", None)], "2Gi"),
        ] {
            assert_eq!(
                volume_size(&cluster(), &claims(volumes), &Observed::default()).as_deref(),
                Some(size)
            );
        }
    }
}
