//! Asks the API server whether it would take a member's new pod, before the old one stops.

use althing_crds::Bytes;
use althing_plan::Reason;
use althing_plan::model::{Desired, Held, Observed, Ordinal, Plan, Step};
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::{Api, ResourceExt};

use crate::context::FIELD_MANAGER;
use crate::error::{Error, is_conflict};

/// The member that this plan stops for a new pod, or starts with an untried one.
pub(crate) fn candidate(desired: &Desired, observed: &Observed, plan: &Plan) -> Option<Ordinal> {
    (0..desired.members).map(Ordinal).find(|ordinal| {
        let has = |step: Step| plan.steps.iter().any(|planned| planned.step == step);
        let hash = observed.slots.get(ordinal).and_then(|slot| slot.workload_hash.as_ref());
        (has(Step::StopMember(*ordinal)) && hash != Some(&desired.workload_hash))
            || (has(Step::StartMember(*ordinal)) && desired.served_hash.is_some())
    })
}

/// A member that this plan starts as members served last.
pub(crate) fn restored(plan: &Plan) -> Option<Ordinal> {
    plan.steps.iter().find_map(|planned| {
        let Step::RestoreMember(ordinal) = planned.step else {
            return None;
        };
        Some(ordinal)
    })
}

/// Why `new` cannot take the place of `old`; `None` if it can.
pub(crate) async fn refusal(pods: &Api<Pod>, new: &Pod, old: Option<&Pod>) -> Option<Held> {
    let how = PostParams {
        dry_run: true,
        field_manager: Some(FIELD_MANAGER.to_owned()),
    };
    let error = pods.create(&how, new).await.err()?;
    // The name is checked last, after validation and admission. Quotas are the last admission plugin.
    let only_old_is_in_the_way = is_conflict(&error)
        || matches!((&error, old), (kube::Error::Api(status), Some(old)) if fits_without(&status.message, old));
    if only_old_is_in_the_way {
        return None;
    }
    let error = Error::kube(format!("create pod {} as declared (dry run)", new.name_any()))(error);
    Some(Held {
        reason: Reason::PodRefused,
        message: format!("no member is restarted: {error}"),
        passes: !error.is_refusal(),
    })
}

/// Whether this is the message of an exceeded quota that has room once `old` is gone.
fn fits_without(message: &str, old: &Pod) -> bool {
    // "exceeded quota: small, requested: pods=1,requests.cpu=100m, used: pods=3,requests.cpu=300m, limited: ..."
    let amounts = |heading: &str| {
        let list = message.split(", ").find_map(|part| part.strip_prefix(heading));
        list.into_iter()
            .flat_map(|list| list.split(','))
            .filter_map(|pair| pair.split_once('='))
    };
    let fits = |resource: &str, requested: &str| {
        let amount = |heading| millis(amounts(heading).find(|(name, _)| *name == resource)?.1);
        Some(amount("used: ")? + millis(requested)? <= amount("limited: ")? + usage(old, resource))
    };
    message.contains("exceeded quota")
        && amounts("requested: ").all(|(resource, requested)| fits(resource, requested).unwrap_or(true))
}

/// What a pod counts for in a quota, in thousandths. Rather too much: init containers are added to the others.
fn usage(pod: &Pod, resource: &str) -> u128 {
    if matches!(resource, "pods" | "count/pods") {
        return 1000;
    }
    let Some(spec) = &pod.spec else {
        return 0;
    };
    let limit = resource.strip_prefix("limits.");
    let name = limit.or(resource.strip_prefix("requests.")).unwrap_or(resource);
    let containers = spec.containers.iter().chain(spec.init_containers.iter().flatten());
    containers
        .filter_map(|container| container.resources.as_ref())
        .chain(&spec.resources)
        .map(|resources| {
            if limit.is_some() {
                &resources.limits
            } else {
                &resources.requests
            }
        })
        .chain([&spec.overhead])
        .filter_map(|amounts| millis(&amounts.as_ref()?.get(name)?.0))
        .sum()
}

/// A quantity as the API server prints it, in thousandths.
fn millis(text: &str) -> Option<u128> {
    let (number, scale) = text.strip_suffix('m').map_or((text, 1000), |number| (number, 1));
    Some(u128::from(number.parse::<Bytes>().ok()?.0) * scale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_full_quota_has_room_for_a_pod_that_is_no_larger_than_the_one_it_replaces() {
        let resources = json!({"requests": {"cpu": "500m"}, "limits": {"memory": "1Gi"}});
        let old = json!({"spec": {"containers": [{"name": "member", "resources": resources}]}});
        let old: Pod = serde_json::from_value(old).expect("a pod");
        let full = "cpu=1500m,limits.memory=3Gi,pods=3";
        for (requested, fits) in [
            ("cpu=500m,limits.memory=1Gi,pods=1", true),
            ("cpu=1,limits.memory=1Gi,pods=1", false),
            ("limits.memory=1025Mi", false),
        ] {
            let message = format!("exceeded quota: small, requested: {requested}, used: {full}, limited: {full}");
            assert_eq!(fits_without(&message, &old), fits, "{requested}");
        }
        assert!(!fits_without("failed quota: small: must specify limits.memory", &old));
    }
}
