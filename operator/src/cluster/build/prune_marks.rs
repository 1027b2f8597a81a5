//! Annotations that keep Argo CD and Flux from deleting an object that they take for theirs.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

const MARKS: [(&str, &str); 3] = [
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];

/// Adds the marks. A key that `spec.inheritedMetadata` has set keeps its value.
pub(crate) fn mark_unprunable(metadata: &mut ObjectMeta) {
    let annotations = metadata.annotations.get_or_insert_default();
    for (key, value) in MARKS {
        annotations.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
}

pub(crate) fn has_prune_marks(metadata: &ObjectMeta) -> bool {
    let annotations = metadata.annotations.as_ref();
    MARKS
        .iter()
        .all(|(key, _)| annotations.is_some_and(|found| found.contains_key(*key)))
}
