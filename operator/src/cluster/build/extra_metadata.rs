//! Adds declared labels and annotations to the operator's own.

use althing_crds::{ExtraMetadata, ValidatedCluster};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Keys that the object has already keep their values.
pub(super) fn add(extra: &ExtraMetadata, metadata: &mut ObjectMeta) {
    for (extra, own) in [
        (&extra.labels, &mut metadata.labels),
        (&extra.annotations, &mut metadata.annotations),
    ] {
        for (key, value) in extra {
            own.get_or_insert_default()
                .entry(key.clone())
                .or_insert_with(|| value.clone());
        }
    }
}

/// Adds `spec.inheritedMetadata`.
pub(crate) fn inherit(cluster: &ValidatedCluster, metadata: &mut ObjectMeta) {
    add(&cluster.inherited_metadata, metadata);
}

/// Whether an existing object has the labels and annotations that [`super::metadata`] gives a new one.
pub(crate) fn has_metadata(cluster: &ValidatedCluster, found: &ObjectMeta) -> bool {
    let wanted = super::metadata(cluster, String::new());
    [(wanted.labels, &found.labels), (wanted.annotations, &found.annotations)]
        .iter()
        .all(|(wanted, found)| {
            let mut entries = wanted.iter().flatten();
            entries.all(|(key, value)| found.as_ref().and_then(|found| found.get(key)) == Some(value))
        })
}
