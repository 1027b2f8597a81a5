//! The disruption budget of the members. `althing_plan::min_available` has its number.

use althing_crds::{ValidatedCluster, names};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

pub(crate) fn disruption_budget(cluster: &ValidatedCluster, min_available: usize) -> PodDisruptionBudget {
    let needed = i32::try_from(min_available).expect("invariant: at most 1,000 members");
    PodDisruptionBudget {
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
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, yaml};
    use super::*;
    use expect_test::expect;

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
        .assert_eq(&yaml(&disruption_budget(&cluster(), 2)));
    }
}
