//! Reads the state of volume claims. Pure.

use althing_crds::{Bytes, names};
use althing_plan::model::{UnboundClaim, Volume};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

/// The claim's phase after its persistent volume was deleted.
const PHASE_LOST: &str = "Lost";
const PHASE_PENDING: &str = "Pending";
/// The annotation of every claim that has had a volume.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

pub(super) fn volume(claim: &PersistentVolumeClaim) -> Volume {
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    if claim.metadata.deletion_timestamp.is_some() {
        Volume::Terminating
    } else if phase == Some(PHASE_LOST) {
        let name = claim
            .spec
            .as_ref()
            .and_then(|spec| spec.volume_name.as_deref())
            .unwrap_or("its persistent volume");
        Volume::Lost {
            reason: format!(
                "the persistent volume {name} of claim {} does not exist any more",
                claim.name_any()
            ),
        }
    } else {
        Volume::Present
    }
}

/// What is known of a claim that has never had a volume; `None` for all others. `declared` is the present `spec.storage`. Earlier
/// releases have not recorded it, so theirs count as outdated if they keep their pod from a node.
pub(super) fn unbound(claim: &PersistentVolumeClaim, declared: &str, is_unschedulable: bool) -> Option<UnboundClaim> {
    let (spec, annotations) = (claim.spec.as_ref()?, claim.annotations());
    let phase = claim.status.as_ref()?.phase.as_deref();
    if phase != Some(PHASE_PENDING) || annotations.contains_key(BIND_COMPLETED) {
        return None;
    }
    let mut unbound = UnboundClaim {
        class: spec.storage_class_name.clone(),
        has_source: spec.volume_name.as_ref().is_some_and(|name| !name.is_empty())
            || spec.selector.is_some()
            || spec.data_source.is_some()
            || spec.data_source_ref.is_some(),
        ..UnboundClaim::default()
    };
    let made_for = annotations.get(names::ANNOTATION_DECLARED_STORAGE);
    unbound.is_outdated = made_for.map_or(is_unschedulable, |made_for| made_for != declared);
    Some(unbound)
}

pub(crate) fn requested(claim: &PersistentVolumeClaim) -> Option<&str> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage").map(|size| size.0.as_str())
}

/// The size that the volume has.
pub(crate) fn reached(claim: &PersistentVolumeClaim) -> Option<&str> {
    let capacity = claim.status.as_ref()?.capacity.as_ref()?;
    capacity.get("storage").map(|size| size.0.as_str())
}

/// The bytes that a claim with a volume asks for. The volume may still be growing, or be larger than asked.
pub(super) fn size(claim: &PersistentVolumeClaim) -> Option<u64> {
    reached(claim)?;
    Some(requested(claim)?.parse::<Bytes>().ok()?.0)
}

/// Whether a person has asked to move last copies off the claim's member.
pub(super) fn is_evacuating(claim: &PersistentVolumeClaim) -> bool {
    claim
        .annotations()
        .get(names::ANNOTATION_EVACUATE)
        .is_some_and(|value| value == "true")
}

/// Whether the claim is older than this declaration of the cluster.
pub(crate) fn made_by_another(claim: &PersistentVolumeClaim, uid: Option<&str>) -> bool {
    claim
        .annotations()
        .get(names::ANNOTATION_CLUSTER_UID)
        .map(String::as_str)
        != uid
}

/// Whether the claim was created for a member that takes part for a while.
pub(super) fn is_stand_in(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(names::ANNOTATION_STAND_IN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn claim(metadata: Value, status: Value) -> PersistentVolumeClaim {
        serde_json::from_value(json!({"metadata": metadata, "spec": {"volumeName": "pv-7"}, "status": status}))
            .expect("a claim")
    }

    #[test]
    fn a_claim_is_there_until_it_is_deleted_or_its_volume_is() {
        let name = json!({"name": "data-orders-0"});
        assert_eq!(
            volume(&claim(name.clone(), json!({"phase": "Pending"}))),
            Volume::Present
        );
        assert_eq!(volume(&claim(name.clone(), json!({"phase": "Bound"}))), Volume::Present);
        let lost = volume(&claim(name, json!({"phase": "Lost"})));
        assert!(
            matches!(&lost, Volume::Lost { reason } if reason.contains("pv-7")),
            "{lost:?}"
        );
        let deleted = json!({"name": "data-orders-0", "deletionTimestamp": "2026-01-01T00:00:00Z"});
        assert_eq!(volume(&claim(deleted, json!({"phase": "Bound"}))), Volume::Terminating);
    }

    #[test]
    fn a_claim_is_empty_only_if_it_never_bound_and_names_no_source() {
        let source = json!({"kind": "VolumeSnapshot", "name": "s"});
        for (annotations, spec, phase, is_empty) in [
            (json!({}), json!({}), "Pending", true),
            (json!({}), json!({}), "Bound", false),
            (json!({}), json!({}), "Lost", false),
            (json!({BIND_COMPLETED: "yes"}), json!({}), "Pending", false),
            (json!({}), json!({"volumeName": "pv-7"}), "Pending", false),
            (json!({}), json!({"selector": {}}), "Pending", false),
            (json!({}), json!({"dataSource": source}), "Pending", false),
            (json!({}), json!({"dataSourceRef": source}), "Pending", false),
        ] {
            let claim = json!({"metadata": {"annotations": annotations}, "spec": spec, "status": {"phase": phase}});
            let found = unbound(&serde_json::from_value(claim.clone()).expect("a claim"), "", true);
            assert_eq!(found.is_some_and(|found| !found.has_source), is_empty, "{claim}");
        }
    }

    #[test]
    fn a_claim_names_the_declaration_that_made_it() {
        let ours = json!({"name": "data-orders-0", "annotations": {"althing.dev/cluster-uid": "u-1"}});
        assert!(!made_by_another(&claim(ours.clone(), json!({})), Some("u-1")));
        assert!(made_by_another(&claim(ours, json!({})), Some("u-2")));
        assert!(made_by_another(
            &claim(json!({"name": "data-orders-0"}), json!({})),
            Some("u-1")
        ));
    }
}
