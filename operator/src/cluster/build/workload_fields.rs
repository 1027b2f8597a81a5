//! Which declared fields have changed since a member started. People read them as the reason of its restart; the hash beside
//! this file decides about the restart itself.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{ValidatedCluster, names};
use althing_plan::model::FIELD_IMAGE;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::workload_hash::fnv1a;
use crate::settings::NodeImage;

/// The fields with which a pod starts, each with a digest of its value, for the annotation
/// [`names::ANNOTATION_WORKLOAD_FIELDS`]. Not the values: a pod template may be larger than annotations may be.
pub(crate) fn workload_fields(cluster: &ValidatedCluster, image: &NodeImage) -> String {
    let fields = digests(cluster, image).into_iter();
    let fields: Vec<String> = fields.map(|(field, digest)| format!("{field}={digest}")).collect();
    fields.join(" ")
}

/// The fields that have changed since this pod was created; none if it does not say how it started.
pub(crate) fn changed_fields(pod: &Pod, cluster: &ValidatedCluster, image: &NodeImage) -> Vec<String> {
    let Some(started) = pod.annotations().get(names::ANNOTATION_WORKLOAD_FIELDS) else {
        return Vec::new();
    };
    let started: BTreeMap<String, String> = started
        .split(' ')
        .filter_map(|field| field.split_once('='))
        .map(|(field, digest)| (field.to_owned(), digest.to_owned()))
        .collect();
    let declared = digests(cluster, image);
    let all: BTreeSet<&String> = started.keys().chain(declared.keys()).collect();
    all.into_iter()
        .filter(|field| started.get(*field) != declared.get(*field))
        .cloned()
        .collect()
}

/// Leaves out fields that are not declared.
fn digests(cluster: &ValidatedCluster, image: &NodeImage) -> BTreeMap<String, String> {
    let telemetry = &cluster.telemetry;
    let otlp = telemetry.otlp.as_ref();
    let mut fields: BTreeMap<String, Value> = [
        // From spec.version, spec.image or the operator's settings.
        (FIELD_IMAGE, json!(image.reference)),
        (
            "metadata.annotations",
            json!(cluster.closes_default.then_some("by a pool")),
        ),
        ("spec.autoCompaction", json!(cluster.auto_compaction)),
        ("spec.hostNames", json!(cluster.host_names)),
        ("spec.image.pullSecrets", json!(cluster.image.pull_secrets)),
        ("spec.limits", json!(cluster.limits)),
        ("spec.restartedAt", json!(cluster.restarted_at)),
        (
            "spec.telemetry",
            json!(otlp.map(|otlp| json!([otlp.endpoint, telemetry.sample_ratio]))),
        ),
        ("spec.telemetry.otlp", json!(otlp.filter(|otlp| otlp.has_options()))),
        ("spec.tls.mode", json!(cluster.tls.as_ref().map(|_| "encrypted"))),
    ]
    .into_iter()
    .map(|(field, value)| (field.to_owned(), value))
    .collect();
    let nothing = [Value::Null, json!([]), json!({})];
    fields.retain(|_, value| !nothing.contains(value));
    if let Value::Object(template) = json!(cluster.pod_template) {
        let template = template.into_iter();
        fields.extend(template.map(|(field, value)| (format!("spec.podTemplate.{field}"), value)));
    }
    let digest = |value: Value| format!("{:016x}", fnv1a(value.to_string().as_bytes()));
    fields
        .into_iter()
        .map(|(field, value)| (field, digest(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, image, valid};
    use super::*;

    fn started(cluster: &ValidatedCluster) -> Pod {
        let mut pod = Pod::default();
        let fields = workload_fields(cluster, &image());
        pod.annotations_mut()
            .insert(names::ANNOTATION_WORKLOAD_FIELDS.to_owned(), fields);
        pod
    }

    #[test]
    fn a_pod_remembers_only_what_is_declared() {
        let fields = workload_fields(&cluster(), &image());
        assert!(fields.starts_with("image=") && !fields.contains(' '), "{fields}");
    }

    #[test]
    fn edited_new_and_removed_fields_are_named_and_others_are_not() {
        let spec = |more: Value| {
            let mut spec = json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}});
            let more = more.as_object().expect("an object").clone();
            spec.as_object_mut().expect("an object").extend(more);
            valid(spec)
        };
        let before = spec(json!({
            "limits": {"maxTxnOps": 1000},
            "podTemplate": {"resources": {"requests": {"cpu": "1"}}, "nodeSelector": {"disk": "ssd"}}
        }));
        let now = spec(json!({
            "members": 5,
            "restartedAt": "2026-01-31T12:00:00Z",
            "podTemplate": {"resources": {"requests": {"cpu": "2"}}, "nodeSelector": {"disk": "ssd"}}
        }));
        let newer = NodeImage {
            reference: "localhost/althing-node:0.2.0".into(),
            ..image()
        };
        assert_eq!(
            changed_fields(&started(&before), &now, &newer),
            ["image", "spec.limits", "spec.podTemplate.resources", "spec.restartedAt"]
        );
        assert!(changed_fields(&started(&now), &now, &image()).is_empty());
        assert!(
            changed_fields(&Pod::default(), &now, &newer).is_empty(),
            "an earlier operator has created it"
        );
    }
}
