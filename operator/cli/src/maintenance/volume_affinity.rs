//! Finds the pods that cannot leave a node, because no other node reaches their volume. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod};
use kube::ResourceExt;

/// The names of a pod's claims.
pub(super) fn claims(pod: &Pod) -> impl Iterator<Item = &String> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes.filter_map(|volume| Some(&volume.persistent_volume_claim.as_ref()?.claim_name))
}

/// The claim that ties each such pod to `drained`, by the pod's `namespace/name`.
pub(super) fn pinned(
    drained: &str,
    pods: &[Pod],
    volumes: &[PersistentVolume],
    nodes: &[Node],
) -> BTreeMap<String, String> {
    let is_open = |node: &&Node| {
        node.name_any() != drained && node.spec.as_ref().is_none_or(|spec| spec.unschedulable != Some(true))
    };
    let pin = |pod: &Pod, volume: &PersistentVolume| {
        let spec = volume.spec.as_ref()?;
        let bound = spec
            .claim_ref
            .as_ref()
            .filter(|bound| bound.namespace == pod.namespace())?;
        let claim = claims(pod).find(|claim| bound.name.as_ref() == Some(claim))?;
        // A released volume still names its former claim.
        let is_bound = volume.status.as_ref()?.phase.as_deref() == Some("Bound");
        let terms = &spec.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms;
        let can_move = nodes
            .iter()
            .filter(is_open)
            .any(|node| terms.iter().any(|term| selects(term, node)));
        let name = format!("{}/{}", pod.namespace()?, pod.name_any());
        (is_bound && !can_move).then(|| (name, claim.clone()))
    };
    pods.iter()
        .filter_map(|pod| volumes.iter().find_map(|volume| pin(pod, volume)))
        .collect()
}

fn selects(term: &NodeSelectorTerm, node: &Node) -> bool {
    let mut labels = term.match_expressions.iter().flatten();
    // `metadata.name` is the only field that Kubernetes allows.
    let mut fields = term.match_fields.iter().flatten();
    labels.all(|rule| holds(rule, node.labels().get(&rule.key)))
        && fields.all(|rule| holds(rule, node.metadata.name.as_ref()))
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match rule.operator.as_str() {
        "In" => value.is_some_and(|value| values.contains(value)),
        "NotIn" => value.is_none_or(|value| !values.contains(value)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_volume_pins_its_pod_unless_another_open_node_reaches_it() {
        let pods = [from_value(json!({
            "metadata": {"name": "orders-0", "namespace": "shop"},
            "spec": {"containers": [], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
        }))
        .unwrap()];
        for (key, value, is_cordoned, is_pinned) in [
            ("host", "a", false, true),
            ("zone", "z", false, false),
            ("zone", "z", true, true),
        ] {
            let nodes = ["a", "b"].map(|name| {
                let metadata = json!({"name": name, "labels": {"host": name, "zone": "z"}});
                from_value(json!({"metadata": metadata, "spec": {"unschedulable": is_cordoned}})).unwrap()
            });
            let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
            let volume = json!({"status": {"phase": "Bound"}, "spec": {
                "claimRef": {"namespace": "shop", "name": "data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}
            }});
            let found = pinned("a", &pods, &[from_value(volume).unwrap()], &nodes);
            assert_eq!(found.contains_key("shop/orders-0"), is_pinned, "{key} {is_cordoned}");
        }
    }
}
