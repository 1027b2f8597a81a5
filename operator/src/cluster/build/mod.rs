//! Builds the Kubernetes objects of a cluster from a validated spec. Pure, and each object has a golden test.

mod affinity;
mod certificates;
mod config_map;
mod disruption_budget;
mod extra_metadata;
mod network_policy;
mod otlp;
mod pod;
mod prune_marks;
mod service;
mod service_account;
mod shutdown;
mod volume;
mod workload_fields;
mod workload_hash;

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::{ClusterBackup, ExtraMetadata, RaftBackupSchedule, RaftCluster, ValidatedCluster, names};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::Resource;

use crate::settings::Access;

pub(crate) use affinity::require_apart;
pub(crate) use certificates::{SHARED_CERTIFICATE, certificate_holder};
pub(crate) use disruption_budget::disruption_budget;
pub(crate) use extra_metadata::{has_metadata, inherit};
pub(crate) use pod::{CONTAINER, pod, pull_policy, pull_secrets, restricted, security_context};
pub(crate) use prune_marks::{has_prune_marks, mark_unprunable};
pub(crate) use service::client_service;
pub(crate) use volume::{declared_storage, new_volume_claim, volume_claim};
pub(crate) use workload_fields::{changed_fields, workload_fields};
pub(crate) use workload_hash::workload_hash;

/// The objects of a cluster that are neither pods nor volumes. `apply` destructures this type, so that a new kind does
/// not compile until it is applied.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Resources {
    pub(crate) service_account: ServiceAccount,
    pub(crate) config_map: ConfigMap,
    pub(crate) peer_service: Service,
    pub(crate) client_service: Service,
    /// `None` if a budget could only block drains.
    pub(crate) disruption_budget: Option<PodDisruptionBudget>,
    /// `None` if the installation wants no policies.
    pub(crate) network_policy: Option<NetworkPolicy>,
    /// `None` without `spec.backup`.
    pub(crate) backup_schedule: Option<RaftBackupSchedule>,
}

/// The part of a cluster's state that its objects depend on.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Follows {
    /// Pods that drains must leave ready; `None` if a budget could only block them.
    pub(crate) min_available: Option<usize>,
    /// Names of keyspaces, and their ports.
    pub(crate) ports: Vec<(String, u16)>,
    /// Whether a keyspace has a Service.
    pub(crate) has_services: bool,
    /// Those in use.
    pub(crate) assigned_ports: BTreeSet<u16>,
}

pub(crate) fn resources(
    cluster: &ValidatedCluster,
    backup: Option<&ClusterBackup>,
    follows: &Follows,
    access: Access<'_>,
) -> Resources {
    Resources {
        service_account: service_account::service_account(cluster),
        config_map: config_map::config_map(cluster),
        peer_service: service::peers(cluster),
        client_service: service::clients(cluster, &follows.ports),
        disruption_budget: follows.min_available.map(|pods| disruption_budget(cluster, pods)),
        network_policy: network_policy::network_policy(cluster, follows, access),
        backup_schedule: backup.map(|backup| RaftBackupSchedule {
            metadata: metadata(cluster, names::cluster_schedule(&cluster.name)),
            spec: backup.schedule(&cluster.name),
            status: None,
        }),
    }
}

/// Metadata of an object that is deleted with the cluster.
pub(crate) fn metadata(cluster: &ValidatedCluster, name: String) -> ObjectMeta {
    metadata_with(cluster, name, &ExtraMetadata::default())
}

/// `extra` wins over `spec.inheritedMetadata`.
fn metadata_with(cluster: &ValidatedCluster, name: String, extra: &ExtraMetadata) -> ObjectMeta {
    let mut metadata = ObjectMeta {
        name: Some(name),
        namespace: cluster.namespace.clone(),
        labels: Some(names::labels(&cluster.name)),
        owner_references: owner(cluster).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    };
    extra_metadata::add(extra, &mut metadata);
    inherit(cluster, &mut metadata);
    metadata
}

/// Labels and owner of a member's pod. Clients find the pod by these labels, and it is deleted with its owner.
pub(crate) fn member_metadata(cluster: &ValidatedCluster, ordinal: Ordinal) -> ObjectMeta {
    let mut metadata = metadata(cluster, ordinal.member(&cluster.name));
    // The pod template's keys win, and change only with a restart.
    let template = &cluster.pod_template;
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.retain(|key, _| !template.annotations.contains_key(key));
    let labels = metadata.labels.get_or_insert_default();
    labels.retain(|key, _| !template.labels.contains_key(key));
    labels.extend(names::member_labels(&cluster.name, ordinal.0));
    metadata
}

/// The owner reference to the cluster; `None` before the cluster has a uid.
fn owner(cluster: &ValidatedCluster) -> Option<OwnerReference> {
    cluster.uid.as_ref().map(|uid| OwnerReference {
        api_version: RaftCluster::api_version(&()).into_owned(),
        kind: RaftCluster::kind(&()).into_owned(),
        name: cluster.name.clone(),
        uid: uid.clone(),
        controller: Some(true),
        block_owner_deletion: None,
    })
}

fn one(key: &str, value: String) -> BTreeMap<String, String> {
    BTreeMap::from([(key.to_owned(), value)])
}

#[cfg(test)]
pub(crate) mod fixtures {
    use althing_crds::{PullPolicy, RaftCluster, ValidatedCluster};
    use serde_json::{Value, json};

    use crate::settings::{MemberUser, NodeImage};

    /// Without TLS, unless the spec declares it: most tests are about something else.
    pub(crate) fn raw(mut spec: Value) -> RaftCluster {
        if spec["tls"].is_null() {
            spec["tls"] = json!({"mode": "Disabled"});
        }
        serde_json::from_value(json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "shop", "uid": "u-1", "generation": 2},
            "spec": spec
        }))
        .expect("the fixture has the shape of a RaftCluster")
    }

    pub(crate) fn cluster() -> ValidatedCluster {
        valid(json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}}))
    }

    pub(crate) fn valid(spec: Value) -> ValidatedCluster {
        ValidatedCluster::try_from(&raw(spec)).expect("the fixture is valid")
    }

    pub(crate) fn image() -> NodeImage {
        NodeImage {
            reference: "localhost/althing-node:0.1.0".into(),
            pull_policy: PullPolicy::IfNotPresent,
            pull_secrets: Vec::new(),
            user: MemberUser::Fixed,
        }
    }

    pub(crate) fn yaml(object: &impl serde::Serialize) -> String {
        // Through JSON, so that the keys are sorted as in `kubectl get -o yaml`.
        serde_saphyr::to_string(&serde_json::to_value(object).expect("JSON")).expect("YAML")
    }
}
