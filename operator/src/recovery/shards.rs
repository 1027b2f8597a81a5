//! A `RaftRecovery` of a cluster whose meta group has a leader: only some shards have lost their majority.

use std::collections::BTreeMap;

use althing_admin::NodeStatus;
use althing_admin::client::AdminConnector;
use althing_admin::recovery::{FENCE_PATH, SHARDS_PATH, ShardRecoveryRequest};
use althing_crds::{RaftRecovery, RaftRecoveryStatus, RecoveryPhase, ShardRecoveryDecision};
use althing_plan::recovery::shard_recovery::{ShardStep, judge, next};

use super::{ASK_CONSENT, Survivor, find, not_needed, refused, statuses, told};
use crate::error::Error;

pub(super) fn decision(
    cluster_id: String,
    lost_ids: Vec<String>,
    survivors: BTreeMap<u64, String>,
) -> ShardRecoveryDecision {
    let survivor_ids = survivors
        .into_iter()
        .map(|(shard, id)| (shard.to_string(), id))
        .collect();
    ShardRecoveryDecision {
        cluster_id,
        lost_ids,
        survivor_ids,
    }
}

/// Finds out what may be lost. With consent, the status has the decision.
pub(super) async fn decide(
    raw: &RaftRecovery,
    admin: &AdminConnector,
    survivors: &[Survivor],
    leader: &NodeStatus,
) -> Result<RaftRecoveryStatus, Error> {
    let layout = find(survivors, &leader.member_id).layout(admin).await?;
    let offer = match judge(&statuses(survivors), &layout, &raw.spec.lost) {
        Ok(offer) => offer,
        Err(message) => return Ok(refused(message)),
    };
    let agreed = raw.spec.consent.as_ref() == Some(&offer.consent);
    let (phase, message) = if agreed {
        (
            RecoveryPhase::Recovering,
            "each shard is to go on from its newest replica",
        )
    } else {
        (RecoveryPhase::AwaitsConsent, ASK_CONSENT)
    };
    Ok(RaftRecoveryStatus {
        phase,
        message: message.to_owned(),
        may_be_lost: offer.may_be_lost,
        consent: Some(offer.consent),
        shard_decision: agreed.then(|| decision(offer.cluster_id, offer.lost, offer.survivors)),
        ..RaftRecoveryStatus::default()
    })
}

/// Takes the next step, and returns the status after it.
pub(super) async fn go_on(
    status: &RaftRecoveryStatus,
    admin: &AdminConnector,
    survivors: &[Survivor],
    decision: &ShardRecoveryDecision,
) -> RaftRecoveryStatus {
    let told = |phase, message: &str| told(status, phase, message);
    let mut serving = survivors.iter().filter(|survivor| survivor.status.ready);
    if serving.any(|survivor| survivor.status.cluster_id.as_ref() != Some(&decision.cluster_id)) {
        return told(RecoveryPhase::Failed, "another cluster serves under this name by now");
    }
    let chosen = decision.survivor_ids.iter();
    let chosen = chosen.filter_map(|(shard, id)| Some((shard.parse().ok()?, id.clone())));
    let (id, path, shards, does) = match next(&statuses(survivors), &decision.lost_ids, &chosen.collect()) {
        ShardStep::Fence(id) => (id, FENCE_PATH, Vec::new(), "has removed the lost members"),
        ShardStep::Force(id, shards) => (id, SHARDS_PATH, shards, "restarts as the only voter of its shards"),
        ShardStep::Wait => {
            return told(
                RecoveryPhase::Recovering,
                "a survivor restarts; if it does not come back, its log says why",
            );
        }
        ShardStep::NotNeeded => return not_needed(),
        ShardStep::Done => {
            return told(
                RecoveryPhase::Recovered,
                "the shards that have a replica serve, and get new ones",
            );
        }
    };
    let request = ShardRecoveryRequest {
        cluster_id: decision.cluster_id.clone(),
        lost: decision.lost_ids.clone(),
        shards,
    };
    let member = find(survivors, &id);
    let message = match admin.at(&member.url).post(path, &request).await {
        Ok(()) => format!("{} {does}", member.status.name),
        Err(error) => format!("{} does not agree yet: {error}", member.status.name),
    };
    told(RecoveryPhase::Recovering, &message)
}
