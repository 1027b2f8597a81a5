//! Finds out whether clients reach a member: its pod is ready, and the cluster's Service lists it.

use std::collections::BTreeSet;

use althing_crds::RaftCluster;
use althing_plan::model::UnreachableCause;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::cluster::apply::namespace_of;
use crate::cluster::build::CONTAINER;
use crate::error::{Error, is_forbidden};

/// On an EndpointSlice.
pub(crate) const LABEL_SERVICE_NAME: &str = "kubernetes.io/service-name";

/// The uids of the pods that the cluster's Service lists as ready. Unknown without an EndpointSlice, or the right to list them:
/// the pods' own conditions decide then.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoints(Option<BTreeSet<String>>);

impl Endpoints {
    pub(super) async fn read(client: &Client, cluster: &RaftCluster) -> Result<Self, Error> {
        let slices: Api<EndpointSlice> = Api::namespaced(client.clone(), &namespace_of(cluster));
        let name = cluster.name_any();
        let of_service = ListParams::default().labels(&format!("{LABEL_SERVICE_NAME}={name}"));
        match slices.list(&of_service).await {
            Ok(slices) => Ok(Self::of(&slices.items)),
            Err(error) if is_forbidden(&error) => Ok(Self(None)),
            Err(error) => Err(Error::kube(format!("list the EndpointSlices of {name}"))(error)),
        }
    }

    fn of(slices: &[EndpointSlice]) -> Self {
        let uids = slices.iter().flat_map(ready_pods);
        Self((!slices.is_empty()).then(|| uids.collect()))
    }

    /// Why clients do not reach this pod, in which the member runs; `None` if they do.
    pub(crate) fn obstacle(&self, pod: &Pod) -> Option<UnreachableCause> {
        if condition(pod, "Ready") == Some(false) {
            return Some(unready(pod));
        }
        (!self.lists(pod)).then_some(UnreachableCause::NotListed)
    }

    /// Whether the Service lists this pod as ready.
    pub(crate) fn lists(&self, pod: &Pod) -> bool {
        pod.uid().is_some_and(|uid| match &self.0 {
            Some(uids) => uids.contains(&uid),
            None => condition(pod, "Ready") != Some(false),
        })
    }
}

/// Their uids.
pub(crate) fn ready_pods(slice: &EndpointSlice) -> impl Iterator<Item = String> {
    let endpoints = slice.endpoints.iter().flatten();
    let ready = endpoints.filter(|one| one.conditions.as_ref().is_none_or(|state| state.ready != Some(false)));
    ready.filter_map(|one| one.target_ref.as_ref()?.uid.clone())
}

/// It serves some tenant then. That says nothing of its member's disk, or of the meta group.
pub(crate) fn is_ready(pod: &Pod) -> bool {
    condition(pod, "Ready") == Some(true)
}

fn condition(pod: &Pod, kind: &str) -> Option<bool> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    Some(conditions.iter().find(|one| one.type_ == kind)?.status == "True")
}

fn unready(pod: &Pod) -> UnreachableCause {
    let containers = pod.status.iter().flat_map(|status| {
        // Those that have done their work count as ready.
        let init = status.init_container_statuses.iter().flatten();
        status.container_statuses.iter().flatten().chain(init)
    });
    let (own, others): (Vec<&ContainerStatus>, Vec<&ContainerStatus>) = containers
        .filter(|one| !one.ready)
        .partition(|one| one.name == CONTAINER);
    let mut gates = pod.spec.iter().flat_map(|spec| spec.readiness_gates.iter().flatten());
    if let Some(other) = others.first() {
        let state = other.state.clone().unwrap_or_default();
        let reason = state.waiting.and_then(|waiting| waiting.reason);
        let reason = reason.or_else(|| state.terminated?.reason);
        UnreachableCause::Container {
            name: other.name.clone(),
            reason: reason.unwrap_or_else(|| "its probes have not passed".to_owned()),
        }
    } else if !own.is_empty() {
        UnreachableCause::Probe
    } else if let Some(gate) = gates.find(|gate| condition(pod, &gate.condition_type) != Some(true)) {
        UnreachableCause::ReadinessGate(gate.condition_type.clone())
    } else {
        UnreachableCause::NotListed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    #[test]
    fn the_container_the_gate_or_the_service_is_named() {
        let container = |name: &str, ready: bool, state: Value| json!({"name": name, "image": "", "imageID": "", "ready": ready, "restartCount": 0, "state": state});
        let member = |ready: bool| container("member", ready, json!({"running": {}}));
        let exporter = container("exporter", false, json!({"waiting": {"reason": "ErrImagePull"}}));
        let told = |ready: &str, containers: Value, listed: Option<bool>| {
            let pod = json!({
                "metadata": {"uid": "u"}, "spec": {"containers": [], "readinessGates": [{"conditionType": "lb"}]},
                "status": {"conditions": [{"type": "Ready", "status": ready}], "containerStatuses": containers},
            });
            let slice = listed.map(|ready| {
                let endpoint = json!({"addresses": [], "conditions": {"ready": ready}, "targetRef": {"uid": "u"}});
                from_value(json!({"addressType": "IPv4", "endpoints": [endpoint]})).expect("a slice")
            });
            let cause = Endpoints::of(slice.as_slice()).obstacle(&from_value(pod).expect("a pod"));
            cause.map(|cause| cause.to_string()).unwrap_or_default()
        };
        for (ready, containers, listed, words) in [
            (
                "False",
                json!([member(true), exporter]),
                Some(false),
                "container exporter",
            ),
            ("False", json!([member(false)]), None, "readiness probe"),
            ("False", json!([member(true)]), None, "readiness gate lb"),
            ("True", json!([member(true)]), Some(false), "does not list"),
        ] {
            assert!(told(ready, containers, listed).contains(words), "{words}");
        }
        for listed in [None, Some(true)] {
            assert_eq!(told("True", json!([member(true)]), listed), "");
        }
    }
}
