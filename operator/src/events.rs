//! Events about transitions. An event that cannot be written is logged, and does not stop the work.

use std::hash::{DefaultHasher, Hash, Hasher};

use althing_crds::{KeyspaceClaim, RaftCluster, RaftClusterPool, ShardLayout};
use althing_plan::model::Step;
use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::{Event, EventType};
use kube::{Resource, ResourceExt};

use crate::cluster::outcome::Refusal;
use crate::context::Context;

/// The longest note of an event (events.k8s.io/v1), in bytes.
const MAX_NOTE: usize = 1024;

/// Reports a step. The event names the member's pod as related.
pub(crate) async fn step(context: &Context, cluster: &RaftCluster, step: &Step, member: Option<String>, note: String) {
    let related = member.map(|name| pod(cluster, name));
    publish(
        context,
        &cluster.object_ref(&()),
        related,
        EventType::Normal,
        step.word(),
        step.word(),
        note,
    )
    .await;
}

/// Warns of a refused step, with the API server's message and what to do about it.
pub(crate) async fn refused(context: &Context, cluster: &RaftCluster, refusal: &Refusal) {
    let related = refusal.member.clone().map(|name| pod(cluster, name));
    publish(
        context,
        &cluster.object_ref(&()),
        related,
        EventType::Warning,
        refusal.reason().word(),
        &refusal.step,
        refusal.error.to_string(),
    )
    .await;
}

/// Reports that another installation of the operator owns the cluster from now on.
pub(crate) async fn taken_over(context: &Context, regarding: &ObjectReference, before: Option<&str>, now: &str) {
    let before = before.map_or_else(
        || "no annotation named the installation before".to_owned(),
        |before| format!("{before} did before"),
    );
    let note = format!("the installation {now} of the operator looks after it from now on; {before}");
    publish(
        context,
        regarding,
        None,
        EventType::Normal,
        "OperatorChanged",
        "TakeCluster",
        note,
    )
    .await;
}

fn pod(cluster: &RaftCluster, name: String) -> ObjectReference {
    ObjectReference {
        api_version: Some(Pod::api_version(&()).into_owned()),
        kind: Some(Pod::kind(&()).into_owned()),
        namespace: cluster.namespace(),
        name: Some(name),
        ..ObjectReference::default()
    }
}

/// Reports a step for a layout, or a change of its shards.
pub(crate) async fn layout(context: &Context, layout: &ShardLayout, reason: &str, subject: &str, note: String) {
    let action = format!("{reason} of {subject}");
    publish(
        context,
        &layout.object_ref(&()),
        None,
        EventType::Normal,
        reason,
        &action,
        note,
    )
    .await;
}

/// Warns the former home of a tenant that a forced promotion has taken.
pub(crate) async fn forced_away(context: &Context, layout: &ShardLayout, note: String) {
    let (regarding, reason) = (layout.object_ref(&()), "ForcedAway");
    publish(context, &regarding, None, EventType::Warning, reason, reason, note).await;
}

/// Tells a home that another site waits for its consent.
pub(crate) async fn promotion_requested(context: &Context, cluster: &RaftCluster, note: String) {
    let (regarding, reason) = (cluster.object_ref(&()), "PromotionRequested");
    publish(context, &regarding, None, EventType::Normal, reason, reason, note).await;
}

/// Reports a step of a pool.
pub(crate) async fn pool_step(context: &Context, pool: &RaftClusterPool, word: &str, note: String) {
    publish(
        context,
        &pool.object_ref(&()),
        None,
        EventType::Normal,
        word,
        word,
        note,
    )
    .await;
}

/// Tells a claim's owner that its etcd is not empty.
pub(crate) async fn undeleted(context: &Context, claim: &KeyspaceClaim) {
    let (regarding, reason) = (claim.object_ref(&()), "UndeleteTenant");
    let note = "it gets the keys of the deleted claim of its name; for an empty etcd, choose another name";
    publish(
        context,
        &regarding,
        None,
        EventType::Normal,
        reason,
        reason,
        note.to_owned(),
    )
    .await;
}

/// Reports changed conditions: worse ones as warnings, and Ready. The event names the object's version as related, so
/// that each transition is an event of its own.
pub(crate) async fn conditions<K>(context: &Context, object: &K, old: &[Condition], new: &[Condition])
where
    K: Resource<DynamicType = ()>,
{
    let regarding = object.object_ref(&());
    for (kind, (type_, condition)) in worth_telling(old, new) {
        let judged = ObjectReference {
            resource_version: object.resource_version(),
            ..regarding.clone()
        };
        let note = condition.message.clone();
        publish(context, &regarding, Some(judged), type_, &condition.reason, kind, note).await;
    }
}

/// The changed conditions that deserve an event, and its type.
fn worth_telling<'a>(old: &[Condition], new: &'a [Condition]) -> Vec<(&'a str, (EventType, &'a Condition))> {
    new.iter()
        .filter(|condition| {
            let before = old.iter().find(|other| other.type_ == condition.type_);
            before.is_none_or(|before| before.status != condition.status || before.reason != condition.reason)
        })
        .filter_map(
            |condition| match (condition.type_.as_str(), condition.status.as_str()) {
                ("Ready", "True") => Some((condition.type_.as_str(), (EventType::Normal, condition))),
                ("Degraded", "True") | ("QuorumHealthy", "False") => {
                    Some((condition.type_.as_str(), (EventType::Warning, condition)))
                }
                _ => None,
            },
        )
        .collect()
}

/// The action, with a digest of the note. The recorder counts events of the same action as one, and keeps the first
/// note: a later event would repeat the reason of an earlier one. People do not see the action.
fn action_with(action: &str, note: &str) -> String {
    let mut digest = DefaultHasher::new();
    note.hash(&mut digest);
    format!("{action} {:016x}", digest.finish())
}

async fn publish(
    context: &Context,
    regarding: &ObjectReference,
    secondary: Option<ObjectReference>,
    type_: EventType,
    reason: &str,
    action: &str,
    mut note: String,
) {
    if note.len() > MAX_NOTE {
        let end = (0..=MAX_NOTE - 4)
            .rev()
            .find(|end| note.is_char_boundary(*end))
            .unwrap_or(0);
        note.truncate(end);
        note.push_str(" ...");
    }
    let event = Event {
        type_,
        reason: reason.to_owned(),
        action: action_with(action, &note),
        note: Some(note),
        secondary,
    };
    if let Err(error) = context.recorder.publish(&event, regarding).await {
        tracing::warn!(%error, reason, "cannot write the event");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition(kind: &str, status: &str, reason: &str) -> Condition {
        serde_json::from_value(serde_json::json!({
            "type": kind, "status": status, "reason": reason, "message": "m", "lastTransitionTime": "2026-01-01T00:00:00Z"
        }))
        .expect("a condition")
    }

    #[test]
    fn events_with_different_notes_are_different_actions() {
        let of = |note: &str| action_with("StopMember", note);
        assert_eq!(of("spec.members is 0"), of("spec.members is 0"));
        assert_ne!(of("spec.members is 0"), of("its declaration has changed"));
    }

    #[test]
    fn only_changes_are_told() {
        let old = [
            condition("Ready", "True", "AsDeclared"),
            condition("Degraded", "False", "NoDamage"),
        ];
        let new = [
            condition("Ready", "True", "AsDeclared"),
            condition("Degraded", "True", "MemberPending"),
        ];
        let told = worth_telling(&old, &new);
        assert_eq!(
            told.iter()
                .map(|(kind, (_, c))| (*kind, c.reason.as_str()))
                .collect::<Vec<_>>(),
            [("Degraded", "MemberPending")]
        );
        assert!(worth_telling(&new, &new).is_empty());
    }
}
