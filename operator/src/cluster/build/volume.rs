//! A member's volume claim.

use althing_crds::{Retention, ValidatedCluster, names};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Builds the claim. The cluster owns it only if the claim is to be deleted with the cluster: garbage collection then
/// deletes it, and no finalizer waits for an operator.
pub(crate) fn volume_claim(cluster: &ValidatedCluster, ordinal: Ordinal) -> PersistentVolumeClaim {
    let mut claim = PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(names::volume(&cluster.name, ordinal.0)),
            namespace: cluster.namespace.clone(),
            labels: Some(names::member_labels(&cluster.name, ordinal.0)),
            annotations: cluster
                .uid
                .clone()
                .map(|uid| super::one(names::ANNOTATION_CLUSTER_UID, uid)),
            owner_references: if owned(cluster) {
                super::owner(cluster).map(|owner| vec![owner])
            } else {
                None
            },
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".into()]),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), Quantity(cluster.volumes.size.clone()))].into()),
                ..VolumeResourceRequirements::default()
            }),
            storage_class_name: cluster.volumes.storage_class_name.clone(),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    };
    super::inherit(cluster, &mut claim.metadata);
    super::mark_unprunable(&mut claim.metadata);
    claim
}

/// The same with what is set only at its creation. `size` is in bytes, and replaces the declared one.
pub(crate) fn new_volume_claim(
    cluster: &ValidatedCluster,
    ordinal: Ordinal,
    size: Option<u64>,
) -> PersistentVolumeClaim {
    let mut claim = volume_claim(cluster, ordinal);
    let annotations = claim.metadata.annotations.get_or_insert_default();
    annotations.insert(names::ANNOTATION_DECLARED_STORAGE.to_owned(), declared_storage(cluster));
    if ordinal.0 >= cluster.members.get() {
        annotations.insert(names::ANNOTATION_STAND_IN.to_owned(), "true".to_owned());
    }
    let resources = claim.spec.get_or_insert_default().resources.get_or_insert_default();
    let size = size.map(|bytes| ("storage".to_owned(), quantity(bytes)));
    resources.requests.get_or_insert_default().extend(size);
    claim
}

/// The API server writes whole mebibytes with the largest unit that fits.
fn quantity(bytes: u64) -> Quantity {
    Quantity(format!("{}Mi", bytes.div_ceil(1 << 20)))
}

/// The declared class and size.
pub(crate) fn declared_storage(cluster: &ValidatedCluster) -> String {
    let class = cluster.volumes.storage_class_name.as_deref();
    format!("{}/{}", class.unwrap_or("(default)"), cluster.volumes.size)
}

/// Whether volumes are deleted with the cluster.
fn owned(cluster: &ValidatedCluster) -> bool {
    match cluster.volumes.when_deleted {
        Retention::Delete => true,
        Retention::Retain => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, valid, yaml};
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn a_retained_claim_has_no_owner() {
        expect![[r#"
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata:
              annotations:
                althing.dev/cluster-uid: u-1
                argocd.argoproj.io/compare-options: IgnoreExtraneous
                argocd.argoproj.io/sync-options: Prune=false,Delete=false
                kustomize.toolkit.fluxcd.io/prune: disabled
              labels:
                althing.dev/ordinal: "1"
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: data-orders-1
              namespace: shop
            spec:
              accessModes:
              - ReadWriteOnce
              resources:
                requests:
                  storage: 10Gi
        "#]]
        .assert_eq(&yaml(&volume_claim(&cluster(), Ordinal(1))));
    }

    #[test]
    fn a_claim_that_goes_with_its_cluster_is_owned_by_it() {
        let cluster = valid(json!({
            "members": 1, "version": "0.1.0", "storage": {"size": "1Gi", "storageClassName": "fast"},
            "volumeRetention": {"whenDeleted": "Delete"}
        }));
        expect![[r#"
            apiVersion: v1
            kind: PersistentVolumeClaim
            metadata:
              annotations:
                althing.dev/cluster-uid: u-1
                argocd.argoproj.io/compare-options: IgnoreExtraneous
                argocd.argoproj.io/sync-options: Prune=false,Delete=false
                kustomize.toolkit.fluxcd.io/prune: disabled
              labels:
                althing.dev/ordinal: "0"
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: data-orders-0
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
            spec:
              accessModes:
              - ReadWriteOnce
              resources:
                requests:
                  storage: 1Gi
              storageClassName: fast
        "#]]
        .assert_eq(&yaml(&volume_claim(&cluster, Ordinal(0))));
    }
}
