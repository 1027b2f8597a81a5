//! The part of a member's pod that a person may change.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, ResourceRequirements, Toleration, TopologySpreadConstraint};
use kube::KubeSchema;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::quantity::QUANTITY_PATTERN;

/// An overlay for the members' pods. Common fields are listed here; `spec` takes any other field of a pod. A change
/// causes a rolling restart.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Labels added to the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('althing.dev/') && !key.startsWith('app.kubernetes.io/'))")
        .message("spec.podTemplate.labels: the prefixes althing.dev/ and app.kubernetes.io/ are the operator's; use another prefix"))]
    pub labels: BTreeMap<String, String>,
    /// Annotations added to the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('althing.dev/'))")
        .message("spec.podTemplate.annotations: the prefix althing.dev/ is the operator's; use another prefix"))]
    pub annotations: BTreeMap<String, String>,
    /// CPU and memory of a member. Without it, a member requests 100m of CPU and 256Mi of memory and has no limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = RecursiveTransform(with_quantity_pattern))]
    pub resources: Option<ResourceRequirements>,
    /// Node and pod affinity. Members also prefer different nodes and zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Tolerated taints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// Spreading over zones or nodes. A constraint without labelSelector counts this cluster's members. Without one for
    /// kubernetes.io/hostname, a member that has no volume yet must go to a node with the fewest members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// Priority class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub priority_class_name: Option<String>,
    /// A strategic merge patch of the pod's spec, applied after the other fields; the members' container is called
    /// member. For sidecars, environment variables, volumes, securityContext, dnsConfig, terminationGracePeriodSeconds
    /// and other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_object")]
    pub spec: Option<Map<String, Value>>,
}

/// The schema of a pod is larger than an object of the API server may be. `ValidatedCluster` checks the content.
pub(crate) fn any_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

/// Kubernetes' own schema takes any text for a quantity.
fn with_quantity_pattern(schema: &mut Schema) {
    if schema.get("x-kubernetes-int-or-string").is_some() {
        schema.insert("pattern".to_owned(), QUANTITY_PATTERN.into());
    }
}
