//! Limits how many members a drain may stop at once: as many as the voters' quorum and that of every shard can spare,
//! but never so few that drains are only blocked. Voters and non-voters count, because a learner is never ready, and
//! the budget counts ready pods.

use althing_crds::{MemberCount, ValidatedCluster, names};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// `None` for a single voter: a budget could only block every drain. `shards` is how many members the smallest shard
/// can spare.
pub(super) fn disruption_budget(
    cluster: &ValidatedCluster,
    voters: usize,
    shards: Option<usize>,
) -> Option<PodDisruptionBudget> {
    if voters <= 1 {
        return None;
    }
    // Unknown groups of a large cluster may have three voters.
    let shards = shards.or((voters >= MemberCount::LARGE_MIN as usize).then_some(1));
    let spare = shards.map_or((voters - 1) / 2, |shards| shards.min((voters - 1) / 2));
    let needed = i32::try_from(voters - spare).expect("invariant: at most 1,000 members");
    Some(PodDisruptionBudget {
        metadata: super::metadata(cluster, cluster.name.clone()),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(needed)),
            selector: Some(LabelSelector {
                match_labels: Some(names::selector(&cluster.name)),
                ..LabelSelector::default()
            }),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    })
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, valid, yaml};
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    fn needed(members: u32, voters: usize, shards: Option<usize>) -> Option<IntOrString> {
        let cluster = valid(json!({"members": members, "version": "0.1.0", "storage": {"size": "1Gi"}}));
        disruption_budget(&cluster, voters, shards)
            .and_then(|budget| budget.spec)
            .and_then(|spec| spec.min_available)
    }

    #[test]
    fn the_budget_selects_the_members() {
        expect![[r#"
            apiVersion: policy/v1
            kind: PodDisruptionBudget
            metadata:
              labels:
                app.kubernetes.io/component: member
                app.kubernetes.io/instance: orders
                app.kubernetes.io/managed-by: althing-operator
                app.kubernetes.io/name: althing
              name: orders
              namespace: shop
              ownerReferences:
              - apiVersion: althing.dev/v1alpha1
                controller: true
                kind: RaftCluster
                name: orders
                uid: u-1
            spec:
              minAvailable: 2
              selector:
                matchLabels:
                  app.kubernetes.io/component: member
                  app.kubernetes.io/instance: orders
                  app.kubernetes.io/name: althing
        "#]]
        .assert_eq(&yaml(&disruption_budget(&cluster(), 3, None)));
    }

    #[test]
    fn voters_price_the_budget_before_and_after_a_membership_change() {
        for (members, voters, expected) in [(3, 3, 2), (5, 5, 3), (5, 3, 2), (3, 5, 3), (3, 2, 2), (5, 4, 3)] {
            assert_eq!(
                needed(members, voters, None),
                Some(IntOrString::Int(expected)),
                "{members} members, {voters} voters"
            );
        }
    }

    #[test]
    fn a_large_cluster_spares_only_what_its_smallest_group_does() {
        for (shards, expected) in [(None, 29), (Some(1), 29), (Some(2), 28)] {
            assert_eq!(needed(30, 30, shards), Some(IntOrString::Int(expected)));
        }
    }

    #[test]
    fn a_single_voter_never_blocks_a_drain() {
        assert_eq!(needed(1, 1, None), None);
        assert_eq!(needed(3, 1, Some(0)), None);
    }

    #[test]
    fn a_second_voter_of_one_declared_member_is_protected_until_it_has_left() {
        assert_eq!(needed(1, 2, None), Some(IntOrString::Int(2)));
        assert_eq!(needed(1, 3, None), Some(IntOrString::Int(2)));
    }

    #[test]
    fn shards_of_three_replicas_on_five_members_spare_one() {
        assert_eq!(needed(5, 5, Some(1)), Some(IntOrString::Int(4)));
        assert_eq!(needed(5, 5, Some(2)), Some(IntOrString::Int(3)));
    }
}
