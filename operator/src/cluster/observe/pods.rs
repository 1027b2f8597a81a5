//! Reads the state of pods. Pure.

use std::collections::BTreeMap;

use althing_admin::volume::{EXIT_OTHER_RELEASE, EXIT_REMOVED, EXIT_VOLUME_UNUSABLE};
use althing_crds::names;
use althing_plan::model::Workload;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodCondition};
use kube::ResourceExt;

use crate::cluster::build::CONTAINER;
use crate::ownership::has_owner;

/// The reason of a pod that has reported no state yet.
const STARTING: &str = "Starting";

/// The pod's IP address, once it has one.
pub(super) fn address(pod: &Pod) -> Option<&str> {
    pod.status
        .as_ref()
        .and_then(|status| status.pod_ip.as_deref())
        .filter(|address| !address.is_empty())
}

/// Whether the member has certificates, and so speaks TLS.
pub(crate) fn has_tls(pod: &Pod) -> bool {
    let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.any(|volume| volume.name == names::VOLUME_CERTIFICATES)
}

/// Whether the pod has certificates, or gets them in a moment: it runs, or a node has taken it and `can_mount` them.
pub(crate) fn has_files(pod: &Pod, can_mount: bool) -> bool {
    let Some(status) = &pod.status else {
        return can_mount;
    };
    let mut containers = status.container_statuses.iter().flatten();
    let runs = containers.any(|container| container.state.as_ref().is_some_and(|state| state.running.is_some()));
    let mut conditions = status.conditions.iter().flatten();
    let has_node = !conditions.any(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    let has_ended = matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"));
    runs || (can_mount && has_node && !has_ended)
}

/// The labels for placement: the pod's node, and the zone that Kubernetes copies onto pods since 1.35.
pub(super) fn labels(pod: &Pod) -> BTreeMap<String, String> {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let zone = pod.labels().get(names::LABEL_ZONE).cloned();
    [(names::PLACE_NODE, node), (names::PLACE_ZONE, zone)]
        .into_iter()
        .filter_map(|(key, value)| value.map(|value| (key.to_owned(), value)))
        .collect()
}

/// The pod's state. Garbage collection deletes a pod of an earlier cluster of the same name, so it counts as
/// terminating. A pod without an owner stays, and gets one.
pub(super) fn workload(pod: &Pod, uid: Option<&str>) -> Workload {
    let owners = pod.owner_references();
    let ours = owners.is_empty() || has_owner(owners, uid);
    if pod.metadata.deletion_timestamp.is_some() || !ours {
        return Workload::Terminating;
    }
    let Some(status) = &pod.status else {
        return pending(STARTING, "it was created a moment ago");
    };
    let container = status
        .container_statuses
        .iter()
        .flatten()
        .find(|container| container.name == CONTAINER);
    match status.phase.as_deref() {
        Some("Failed" | "Succeeded") => {
            let reason = status.reason.clone().unwrap_or_else(|| "Ended".to_owned());
            let message = status.message.clone().unwrap_or_else(|| "the pod ended".to_owned());
            Workload::Ended { reason, message }
        }
        _ => match container.map_or_else(|| not_scheduled(pod), of_container) {
            waiting @ Workload::Pending { .. } => stuck_init_container(pod).unwrap_or(waiting),
            other @ (Workload::Absent
            | Workload::Running
            | Workload::Failed { .. }
            | Workload::Ended { .. }
            | Workload::Terminating) => other,
        },
    }
}

/// An init container, or a sidecar among them, that keeps the member from starting.
fn stuck_init_container(pod: &Pod) -> Option<Workload> {
    let containers = pod.status.as_ref()?.init_container_statuses.as_ref()?;
    containers.iter().find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref()?;
        let message = waiting.message.as_deref().unwrap_or("it does not start");
        let is_starting = ["PodInitializing", "ContainerCreating"].contains(&reason);
        (!is_starting).then(|| pending(reason, &format!("init container {}: {message}", container.name)))
    })
}

fn unscheduled(pod: &Pod) -> Option<&PodCondition> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == "PodScheduled" && condition.status == "False")
}

pub(super) fn is_unschedulable(pod: &Pod) -> bool {
    unscheduled(pod).is_some()
}

fn not_scheduled(pod: &Pod) -> Workload {
    match unscheduled(pod) {
        Some(condition) => pending(
            condition.reason.as_deref().unwrap_or("Unschedulable"),
            condition.message.as_deref().unwrap_or("no node takes it"),
        ),
        None => pending(STARTING, "its node has not started it yet"),
    }
}

fn of_container(container: &ContainerStatus) -> Workload {
    let Some(state) = &container.state else {
        return pending(STARTING, "its node has not started it yet");
    };
    if state.running.is_some() {
        return Workload::Running;
    }
    if let Some(waiting) = &state.waiting {
        let reason = waiting.reason.as_deref().unwrap_or(STARTING);
        let message = waiting.message.as_deref().unwrap_or("its container is being started");
        return if reason == "CrashLoopBackOff" || container.restart_count > 0 {
            Workload::Failed {
                reason: reason.to_owned(),
                message: last_words(container).unwrap_or_else(|| message.to_owned()),
            }
        } else {
            pending(reason, message)
        };
    }
    let reason = state
        .terminated
        .as_ref()
        .and_then(|ended| ended.reason.clone())
        .unwrap_or_else(|| "Restarting".to_owned());
    let message = last_words(container).unwrap_or_else(|| "its process ended and is being restarted".to_owned());
    Workload::Failed { reason, message }
}

/// Why no member can start from the pod's volume, if its process ended with that exit code and does not run now.
pub(super) fn unusable_volume(pod: &Pod) -> Option<String> {
    (exit_code(pod)? == i32::from(EXIT_VOLUME_UNUSABLE)).then(|| {
        let pod = pod.name_any();
        format!("`kubectl logs {pod} --previous` says what is wrong with it, and how it can be mended")
    })
}

/// Whether the member has exited because another release wrote its volume.
pub(crate) fn refuses_format(pod: &Pod) -> bool {
    exit_code(pod) == Some(EXIT_OTHER_RELEASE.into())
}

/// `None` while the member runs.
fn exit_code(pod: &Pod) -> Option<i32> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    let container = statuses.iter().find(|container| container.name == CONTAINER)?;
    let state = container.state.as_ref()?;
    let ended = match (&state.running, &state.terminated) {
        (Some(_), _) => return None,
        (None, Some(ended)) => ended,
        (None, None) => container.last_state.as_ref()?.terminated.as_ref()?,
    };
    Some(ended.exit_code)
}

/// How the process ended, now or before.
fn last_words(container: &ContainerStatus) -> Option<String> {
    let ended = |state: &Option<k8s_openapi::api::core::v1::ContainerState>| {
        state.as_ref().and_then(|state| state.terminated.clone())
    };
    let ended = ended(&container.state).or_else(|| ended(&container.last_state))?;
    if ended.exit_code == i32::from(EXIT_OTHER_RELEASE) {
        return Some(
            "another release wrote its volume, in a format that this one does not read: declare that release again"
                .to_owned(),
        );
    }
    if ended.exit_code == i32::from(EXIT_REMOVED) {
        return Some(
            "its volume belongs to a member that was removed from the cluster; it joins again with an empty one"
                .to_owned(),
        );
    }
    let reason = ended.reason.unwrap_or_else(|| "ended".to_owned());
    Some(format!(
        "its process ended with code {} ({reason}); `kubectl logs --previous` shows its last words",
        ended.exit_code
    ))
}

fn pending(reason: &str, message: &str) -> Workload {
    Workload::Pending {
        reason: reason.to_owned(),
        message: message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn state_of(status: Value) -> Workload {
        let pod = json!({"metadata": {"name": "orders-0", "ownerReferences": [
            {"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "name": "orders", "uid": "u-1"}
        ]}, "status": status});
        workload(&serde_json::from_value(pod).expect("a pod"), Some("u-1"))
    }

    fn container(state: Value, restarts: i32, last: Value) -> Value {
        json!({"phase": "Running", "containerStatuses": [{
            "name": "member", "image": "x", "imageID": "x", "ready": false, "restartCount": restarts, "state": state, "lastState": last
        }]})
    }

    #[test]
    fn a_pod_that_no_node_takes_says_why() {
        let status = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes are available"}
        ]});
        let expected = Workload::Pending {
            reason: "Unschedulable".into(),
            message: "0/3 nodes are available".into(),
        };
        assert_eq!(state_of(status), expected);
    }

    #[test]
    fn an_unknown_image_is_named() {
        let waiting = json!({"waiting": {"reason": "ErrImagePull", "message": "althing-node:9.9.9: not found"}});
        let expected = Workload::Pending {
            reason: "ErrImagePull".into(),
            message: "althing-node:9.9.9: not found".into(),
        };
        assert_eq!(state_of(container(waiting, 0, json!({}))), expected);
    }

    #[test]
    fn an_init_container_that_does_not_start_is_named() {
        let mut status = container(json!({"waiting": {"reason": "PodInitializing"}}), 0, json!({}));
        let mut proxy = status["containerStatuses"][0].clone();
        proxy["name"] = json!("proxy");
        proxy["state"] = json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}});
        status["initContainerStatuses"] = json!([proxy]);
        assert_eq!(
            state_of(status),
            pending("ErrImagePull", "init container proxy: not found")
        );
    }

    #[test]
    fn a_crash_loop_tells_how_the_process_ended() {
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff", "message": "back-off"}});
        let last = json!({"terminated": {"exitCode": 2, "reason": "Error"}});
        let state = state_of(container(waiting, 4, last));
        assert!(
            matches!(&state, Workload::Failed { message, .. } if message.contains("code 2")),
            "{state:?}"
        );
    }

    #[test]
    fn a_release_that_does_not_read_its_volume_names_the_cure_and_the_volume_stays() {
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff", "message": "back-off"}});
        let status = container(waiting, 4, json!({"terminated": {"exitCode": 78}}));
        let pod = json!({"metadata": {"name": "orders-0"}, "status": status});
        assert_eq!(unusable_volume(&serde_json::from_value(pod).expect("a pod")), None);
        let state = state_of(status);
        assert!(
            matches!(&state, Workload::Failed { message, .. } if message.contains("declare that release again")),
            "{state:?}"
        );
    }

    #[test]
    fn a_process_that_refuses_its_volume_says_so_by_its_exit_code_until_it_runs_again() {
        let refused = |state: Value, last: Value| {
            let pod = json!({"metadata": {"name": "orders-0"}, "status": container(state, 1, last)});
            unusable_volume(&serde_json::from_value(pod).expect("a pod")).is_some()
        };
        let ended = |code: i32| json!({"terminated": {"exitCode": code}});
        let waiting = json!({"waiting": {"reason": "CrashLoopBackOff"}});
        assert!(refused(waiting.clone(), ended(65)) && refused(ended(65), json!({})));
        assert!(!refused(waiting, ended(1)) && !refused(json!({"running": {}}), ended(65)));
    }

    #[test]
    fn an_evicted_pod_has_ended() {
        let status = json!({"phase": "Failed", "reason": "Evicted", "message": "the node was low on memory"});
        let expected = Workload::Ended {
            reason: "Evicted".into(),
            message: "the node was low on memory".into(),
        };
        assert_eq!(state_of(status), expected);
    }

    #[test]
    fn a_running_container_runs() {
        assert_eq!(
            state_of(container(json!({"running": {}}), 3, json!({}))),
            Workload::Running
        );
    }

    #[test]
    fn a_pod_of_an_earlier_cluster_is_on_its_way_out() {
        let of = |owners: Value| {
            let pod = json!({
                "metadata": {"name": "orders-0", "ownerReferences": owners},
                "status": container(json!({"running": {}}), 0, json!({}))
            });
            workload(&serde_json::from_value(pod).expect("a pod"), Some("u-1"))
        };
        let earlier =
            json!([{"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "name": "orders", "uid": "u-0"}]);
        assert_eq!(of(earlier), Workload::Terminating);
        assert_eq!(of(json!([])), Workload::Running, "left behind by `--cascade=orphan`");
    }
}
