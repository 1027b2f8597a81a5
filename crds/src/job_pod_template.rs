//! The part of a backup or restore pod that a person may change.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use std::collections::BTreeMap;

use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{Container, EnvVar, PodSpec, ResourceRequirements, Toleration};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::pod_overlay;
use crate::pod_template::any_object;

/// An overlay for the pods of backup and restore Jobs. The operator's own labels take precedence.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JobPodTemplate {
    /// Labels added to the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations added to the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The ServiceAccount, such as one with rights to the bucket; that of the members if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Environment variables, such as HTTPS_PROXY.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// CPU and memory; requests of 100m and 128Mi if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,
    /// Labels that a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerated taints; those of the members if not given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
    /// A strategic merge patch of the pod's spec, whose container is called althing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_object")]
    pub spec: Option<Map<String, Value>>,
}

impl JobPodTemplate {
    /// The name of a Job's container.
    pub const CONTAINER: &str = "althing";

    /// Whether it can run any container, read any Secret or act as another ServiceAccount.
    #[must_use]
    pub fn is_privileged(&self) -> bool {
        self.spec.is_some() || self.service_account_name.is_some() || !self.env.is_empty()
    }

    /// What is merged into the pod's spec.
    ///
    /// # Errors
    /// Names the wrong field.
    pub fn overlay(&self) -> Result<PodSpec, String> {
        let mut overlay = PodSpec {
            service_account_name: self.service_account_name.clone(),
            node_selector: (!self.node_selector.is_empty()).then(|| self.node_selector.clone()),
            tolerations: (!self.tolerations.is_empty()).then(|| self.tolerations.clone()),
            containers: vec![Container {
                name: Self::CONTAINER.to_owned(),
                env: Some(self.env.clone()),
                resources: self.resources.clone(),
                ..Container::default()
            }],
            ..PodSpec::default()
        };
        if let Some(spec) = &self.spec {
            overlay.merge_from(pod_overlay::parse(spec)?);
        }
        match overlay.containers.as_slice() {
            [own] if own.args.is_none() && own.command.is_none() && overlay.restart_policy.is_none() => Ok(overlay),
            [_] => Err("spec.podTemplate.spec: args, command and restartPolicy are set by the operator".to_owned()),
            _ => Err(format!(
                "spec.podTemplate.spec.containers: a Job has only the container {}; sidecars belong into initContainers",
                Self::CONTAINER
            )),
        }
    }
}
