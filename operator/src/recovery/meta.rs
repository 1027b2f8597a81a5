//! A `RaftRecovery` that keeps all survivors. Its decision names no single one, and a decision about shards follows it.

use althing_admin::client::AdminConnector;
use althing_admin::recovery::{META_PATH, MetaRecoveryRequest};
use althing_crds::{RaftCluster, RaftRecovery, RaftRecoveryStatus, RecoveryDecision, RecoveryPhase};
use althing_plan::recovery::meta_recovery::{MetaOffer, MetaStep, best_informed, next};
use althing_plan::recovery::shard_recovery::ShardDamage;
use futures::future::join_all;

use super::{ASK_CONSENT, Survivor, find, not_needed, shards, statuses, told};
use crate::cluster::observe::recorded_id;
use crate::cluster::update_status::record_cluster_id;
use crate::context::Context;
use crate::error::Error;

/// The status of an offer. With consent, it has the decision.
pub(super) fn offered(raw: &RaftRecovery, offer: MetaOffer) -> RaftRecoveryStatus {
    let agreed = raw.spec.consent.as_ref() == Some(&offer.consent);
    let (phase, message) = if agreed {
        (RecoveryPhase::Recovering, "all survivors are to go on together")
    } else {
        (RecoveryPhase::AwaitsConsent, ASK_CONSENT)
    };
    RaftRecoveryStatus {
        phase,
        message: message.to_owned(),
        may_be_lost: offer.may_be_lost,
        consent: Some(offer.consent),
        decision: agreed.then(|| RecoveryDecision {
            cluster_id: offer.cluster_id,
            next_cluster_id: offer.next_cluster_id,
            survivor_id: String::new(),
            lost_ids: offer.lost,
        }),
        ..RaftRecoveryStatus::default()
    }
}

/// Takes the next step, and returns the status after it.
pub(super) async fn go_on(
    context: &Context,
    status: &RaftRecoveryStatus,
    cluster: &RaftCluster,
    admin: &AdminConnector,
    answering: &[Survivor],
    decision: &RecoveryDecision,
) -> Result<RaftRecoveryStatus, Error> {
    let works = |message: &str| Ok(told(status, RecoveryPhase::Recovering, message));
    let (statuses, lost, next_id) = (statuses(answering), &decision.lost_ids, &decision.next_cluster_id);
    let left: Vec<_> = statuses
        .iter()
        .filter(|status| !lost.contains(&status.member_id))
        .collect();
    let Some(informed) = best_informed(left.iter().copied()) else {
        return works("the survivors restart; if they do not come back, their logs say why");
    };
    let mut members = find(answering, &informed.member_id).members(admin).await?.members;
    members.retain(|member| !member.learner && !lost.contains(&member.id));
    let request = MetaRecoveryRequest {
        cluster_id: decision.cluster_id.clone(),
        lost: lost.clone(),
        survivors: members.iter().map(|member| member.id.clone()).collect(),
    };
    let recorded = recorded_id(cluster);
    let record = || async {
        if recorded != Some(next_id) {
            record_cluster_id(context, cluster, next_id, true).await?;
        }
        Ok::<(), Error>(())
    };
    match next(&statuses, &request, recorded) {
        MetaStep::NotNeeded => Ok(not_needed()),
        MetaStep::Superseded => Ok(told(
            status,
            RecoveryPhase::Failed,
            "the survivors have gone on in another recovery",
        )),
        MetaStep::ChangeCluster(ids) => {
            let asked = join_all(ids.iter().map(|id| ask(admin, find(answering, id), &request))).await;
            if asked.iter().any(Result::is_ok) {
                record().await?;
            }
            let refusal = asked.into_iter().find_map(Result::err);
            works(
                refusal
                    .as_deref()
                    .unwrap_or("the survivors restart with a new cluster id"),
            )
        }
        MetaStep::Wait(id) => {
            let name = members
                .iter()
                .find(|member| member.id == id)
                .map_or(&id, |member| &member.name);
            works(&format!(
                "{name} restarts; if it is lost too, name it with the others in spec.lost of another RaftRecovery"
            ))
        }
        MetaStep::Elect(id) => {
            record().await?;
            let member = find(answering, &id);
            if let Err(refusal) = ask(admin, member, &request).await {
                return works(&refusal);
            }
            // Only now are the shards' logs final: a lost member could add to them until all survivors had the new id.
            let damage = ShardDamage::assess(&left, &member.layout(admin).await?, lost);
            Ok(RaftRecoveryStatus {
                shard_decision: Some(shards::decision(next_id.clone(), lost.clone(), damage.survivors)),
                ..told(status, RecoveryPhase::Recovering, "the meta group has a quorum")
            })
        }
    }
}

async fn ask(admin: &AdminConnector, member: &Survivor, request: &MetaRecoveryRequest) -> Result<(), String> {
    let posted = admin.at(&member.url).post(META_PATH, request).await;
    posted.map_err(|error| format!("{} does not agree yet: {error}", member.status.name))
}
