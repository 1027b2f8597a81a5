//! Finds members that do not answer and whose node does not answer either: their pods will not come back by themselves.
//!
//! Reads only the nodes of silent members. An operator without the right to read nodes looks for pods that should have
//! ended long ago.

use std::time::Duration;

use althing_plan::model::{LostNode, Slot};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt};

use super::ObservedCluster;

/// The annotation on a volume claim that names the node of its volume.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The node of a pod that should have ended this long ago does not confirm its end.
const OVERDUE: Duration = Duration::from_secs(60);

/// What the API server says about a node.
#[derive(Debug)]
enum Seen<'a> {
    Node(&'a Node),
    /// There is no node of this name.
    Deleted,
    /// The operator may not read nodes, or the API server did not answer.
    Unknown,
}

/// Sets `lost_node` of the members that do not answer.
pub(crate) async fn find_lost_nodes(client: &Client, world: &mut ObservedCluster) {
    let nodes: Api<Node> = Api::all(client.clone());
    for (ordinal, slot) in &mut world.observed.slots {
        let Some(pod) = world.pods.get(ordinal) else { continue };
        let Some(name) = node_of(slot, pod, world.claims.get(ordinal)) else {
            continue;
        };
        let found = nodes.get_opt(&name).await;
        let seen = match &found {
            Ok(Some(node)) => Seen::Node(node),
            Ok(None) => Seen::Deleted,
            Err(error) => {
                tracing::debug!(node = name, %error, "cannot read the node of a silent member");
                Seen::Unknown
            }
        };
        slot.lost_node = away(&seen, pod, Timestamp::now()).map(|away| LostNode { name, away });
    }
}

/// The node of a silent member: its pod's, or its volume's if the pod cannot be scheduled.
fn node_of(slot: &Slot, pod: &Pod, claim: Option<&PersistentVolumeClaim>) -> Option<String> {
    if slot.report.is_some() {
        return None;
    }
    let of_pod = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let unscheduled = condition(pod, "PodScheduled").is_some_and(|(status, _)| status == "False");
    of_pod.or_else(|| {
        claim
            .filter(|_| unscheduled)
            .and_then(|claim| claim.annotations().get(SELECTED_NODE).cloned())
    })
}

/// How long the node has been away; `None` if it is there, or if its state is not known.
fn away(seen: &Seen<'_>, pod: &Pod, now: Timestamp) -> Option<Duration> {
    let since = |time: &Time| Duration::try_from(now.duration_since(time.0)).unwrap_or_default();
    match seen {
        Seen::Node(node) => {
            let conditions = node.status.as_ref()?.conditions.as_ref()?;
            // The kubelet itself reports `False`, so it is alive. The control plane writes `Unknown` if the kubelet is
            // silent.
            let ready = conditions
                .iter()
                .find(|condition| condition.type_ == "Ready" && condition.status == "Unknown")?;
            Some(ready.last_transition_time.as_ref().map_or(Duration::ZERO, since))
        }
        Seen::Deleted => {
            let stopped = ["PodScheduled", "Ready"]
                .into_iter()
                .filter_map(|kind| condition(pod, kind))
                .find(|(status, _)| *status == "False");
            Some(stopped.and_then(|(_, time)| time).map_or(Duration::ZERO, since))
        }
        Seen::Unknown => {
            let overdue = pod.metadata.deletion_timestamp.as_ref().map(since)?;
            (overdue >= OVERDUE).then_some(overdue)
        }
    }
}

/// Status of a pod's condition, and when it last changed.
fn condition<'a>(pod: &'a Pod, kind: &str) -> Option<(&'a str, Option<&'a Time>)> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions
        .iter()
        .find(|condition| condition.type_ == kind)
        .map(|condition| (condition.status.as_str(), condition.last_transition_time.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const THEN: &str = "2026-01-01T00:00:00Z";

    fn now() -> Timestamp {
        "2026-01-01T00:20:00Z".parse().expect("a time")
    }

    fn pod(value: Value) -> Pod {
        serde_json::from_value(value).expect("a pod")
    }

    fn node(ready: &str) -> Node {
        let status = json!({"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": THEN}]});
        serde_json::from_value(json!({"metadata": {"name": "n1"}, "status": status})).expect("a node")
    }

    fn minutes(away: Option<Duration>) -> Option<u64> {
        away.map(|away| away.as_secs() / 60)
    }

    #[test]
    fn a_node_is_lost_when_the_control_plane_has_not_heard_of_it() {
        let plain = pod(json!({"metadata": {"name": "orders-1"}}));
        for (ready, expected) in [("True", None), ("False", None), ("Unknown", Some(20))] {
            assert_eq!(
                minutes(away(&Seen::Node(&node(ready)), &plain, now())),
                expected,
                "{ready}"
            );
        }
    }

    #[test]
    fn a_deleted_node_is_away_since_no_other_takes_the_pod() {
        let unscheduled = pod(json!({"metadata": {"name": "orders-1"}, "status": {"conditions": [
            {"type": "PodScheduled", "status": "False", "lastTransitionTime": THEN}
        ]}}));
        assert_eq!(minutes(away(&Seen::Deleted, &unscheduled, now())), Some(20));
    }

    #[test]
    fn an_operator_that_may_not_read_nodes_tells_a_slow_stop_from_a_lost_node_by_time() {
        let deleted = |at: &str| pod(json!({"metadata": {"name": "orders-1", "deletionTimestamp": at}}));
        assert_eq!(minutes(away(&Seen::Unknown, &deleted(THEN), now())), Some(20));
        assert_eq!(away(&Seen::Unknown, &deleted("2026-01-01T00:19:30Z"), now()), None);
        assert_eq!(away(&Seen::Unknown, &pod(json!({"metadata": {}})), now()), None);
    }

    #[test]
    fn the_volumes_node_counts_only_while_no_node_takes_the_pod() {
        let claim = json!({"metadata": {"annotations": {SELECTED_NODE: "n1"}}});
        let claim: PersistentVolumeClaim = serde_json::from_value(claim).expect("a claim");
        let silent = Slot {
            volume: althing_plan::model::Volume::Present,
            stand_in: false,
            workload: althing_plan::model::Workload::Running,
            workload_hash: None,
            changed: Vec::new(),
            report: None,
            host: None,
            labels: std::collections::BTreeMap::new(),
            lost_node: None,
        };
        let waits = json!({"status": {"conditions": [{"type": "PodScheduled", "status": "False"}]}});
        assert_eq!(node_of(&silent, &pod(waits), Some(&claim)).as_deref(), Some("n1"));
        assert_eq!(node_of(&silent, &pod(json!({})), Some(&claim)), None);
        let runs = json!({"spec": {"containers": [], "nodeName": "n2"}});
        assert_eq!(node_of(&silent, &pod(runs), Some(&claim)).as_deref(), Some("n2"));
    }
}
