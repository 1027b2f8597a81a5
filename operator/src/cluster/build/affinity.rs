//! Keeps the members of a cluster on different nodes, whatever else their pods ask of the scheduler.

use althing_crds::{ValidatedCluster, names};
use althing_plan::model::Ordinal;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, Pod, PodAffinityTerm, PodSpec, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;

use crate::cluster::observe::SELECTED_NODE;

const HOSTNAME: &str = "kubernetes.io/hostname";

pub(super) fn members(cluster: &ValidatedCluster) -> LabelSelector {
    LabelSelector {
        match_labels: Some(names::selector(&cluster.name)),
        ..LabelSelector::default()
    }
}

fn stands_in(cluster: &ValidatedCluster, ordinal: Ordinal) -> bool {
    ordinal.0 >= cluster.members.get()
}

/// Adds to the declared affinity that members prefer different nodes, and different zones if there are any. Not by
/// topologySpreadConstraints, which exclude every node without a zone.
///
/// A member beyond the declared ones only stands in, and has the least weights. The scheduler adds the weights of both
/// pods, so a replaced member takes the stand-in's node before that of a member that stays. Otherwise two voters could
/// share a node for as long as their local volumes last.
pub(super) fn prefer_apart(spec: &mut PodSpec, cluster: &ValidatedCluster, ordinal: Ordinal) {
    let (node, zone) = if stands_in(cluster, ordinal) { (2, 1) } else { (100, 50) };
    let from_others = |weight, topology_key: &str| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            topology_key: topology_key.to_owned(),
            label_selector: Some(members(cluster)),
            ..PodAffinityTerm::default()
        },
    };
    let apart = spec.affinity.get_or_insert_default();
    let apart = apart.pod_anti_affinity.get_or_insert_default();
    let preferred = &mut apart.preferred_during_scheduling_ignored_during_execution;
    preferred
        .get_or_insert_default()
        .extend([from_others(node, HOSTNAME), from_others(zone, names::LABEL_ZONE)]);
}

/// Has a member without a volume go to one of the nodes with the fewest members, unless the pod declares how to spread over nodes.
/// A single node satisfies that. A bound volume may be local, so its pod must be able to go wherever that is. A stand-in goes wherever
/// there is room.
pub(crate) fn require_apart(
    pod: &mut Pod,
    cluster: &ValidatedCluster,
    ordinal: Ordinal,
    claim: Option<&PersistentVolumeClaim>,
) {
    let has_node = |claim: &PersistentVolumeClaim| {
        claim.annotations().contains_key(SELECTED_NODE)
            || claim.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some())
    };
    let is_free = !claim.is_some_and(has_node) && !stands_in(cluster, ordinal);
    let Some(spec) = pod.spec.as_mut().filter(|_| is_free) else {
        return;
    };
    let constraints = spec.topology_spread_constraints.get_or_insert_default();
    if constraints.iter().all(|declared| declared.topology_key != HOSTNAME) {
        constraints.push(TopologySpreadConstraint {
            topology_key: HOSTNAME.to_owned(),
            max_skew: 1,
            when_unsatisfiable: "DoNotSchedule".to_owned(),
            label_selector: Some(members(cluster)),
            node_taints_policy: Some("Honor".to_owned()),
            ..TopologySpreadConstraint::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, image, valid};
    use super::super::pod;
    use super::*;
    use serde_json::{Value, json};

    const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

    fn with_template(template: &Value) -> ValidatedCluster {
        valid(json!({"members": 3, "version": "0.1.0", "storage": {"size": "10Gi"}, "podTemplate": template}))
    }

    fn affinity(cluster: &ValidatedCluster, ordinal: u32) -> Value {
        json!(pod(cluster, Ordinal(ordinal), &image(), "00ff").spec)["affinity"].take()
    }

    fn weights(affinity: &Value) -> Value {
        let terms = affinity["podAntiAffinity"][PREFERRED].as_array().unwrap();
        terms.iter().map(|term| term["weight"].clone()).collect()
    }

    #[test]
    fn a_stand_in_keeps_a_replaced_member_off_its_node_less_than_a_declared_member_does() {
        let found = [2, 3].map(|ordinal| weights(&affinity(&cluster(), ordinal)));
        assert_eq!(found, [json!([100, 50]), json!([2, 1])]);
    }

    #[test]
    fn a_declared_affinity_stays_and_keeps_the_members_apart_too() {
        let of_nodes = json!({PREFERRED: [{"weight": 5, "preference": {}}]});
        let of_pods = json!({PREFERRED: [{"weight": 7, "podAffinityTerm": {"topologyKey": "rack"}}]});
        let found = affinity(&with_template(&json!({"affinity": {"nodeAffinity": of_nodes}})), 0);
        assert_eq!((&found["nodeAffinity"], weights(&found)), (&of_nodes, json!([100, 50])));
        let declared = json!({"affinity": {"podAntiAffinity": of_pods}});
        for template in [json!({"spec": declared}), declared] {
            assert_eq!(weights(&affinity(&with_template(&template), 0)), json!([7, 100, 50]));
        }
    }

    #[test]
    fn only_a_declared_member_without_a_volume_must_take_an_emptiest_node() {
        let spread = |cluster: &ValidatedCluster, ordinal, claim: Value| {
            let mut pod = pod(cluster, Ordinal(ordinal), &image(), "00ff");
            let claim: Option<PersistentVolumeClaim> = serde_json::from_value(claim).unwrap();
            require_apart(&mut pod, cluster, Ordinal(ordinal), claim.as_ref());
            let all = pod.spec.unwrap().topology_spread_constraints.unwrap_or_default();
            Vec::from_iter(all.into_iter().map(|constraint| constraint.when_unsatisfiable))
        };
        for unbound in [Value::Null, json!({"spec": {}})] {
            assert_eq!(spread(&cluster(), 2, unbound), ["DoNotSchedule"]);
        }
        let selected = json!({"metadata": {"annotations": {SELECTED_NODE: "a"}}});
        for (ordinal, claim) in [
            (2, json!({"spec": {"volumeName": "pv"}})),
            (2, selected),
            (3, Value::Null),
        ] {
            assert!(spread(&cluster(), ordinal, claim).is_empty());
        }
        let own = json!({"topologyKey": HOSTNAME, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"});
        let lenient = with_template(&json!({"topologySpreadConstraints": [own]}));
        assert_eq!(spread(&lenient, 0, Value::Null), ["ScheduleAnyway"]);
    }
}
