//! One reconciliation of a `RaftRecovery`: a cluster that has lost its quorum for good goes on with one survivor, or
//! with all ([`meta`]).
//!
//! Nothing happens without consent. Then the survivor and the ids are written into the status, before any member is asked;
//! they never change afterwards. So a crash, or another operator, goes on with the same survivor.

mod meta;
mod shards;

use std::sync::Arc;
use std::time::Duration;

use althing_admin::client::AdminConnector;
use althing_admin::recovery::{self, RecoveryRequest};
use althing_admin::{LayoutStatus, MemberList, NodeStatus};
use althing_crds::{RaftCluster, RaftRecovery, RaftRecoveryStatus, RecoveryDecision, RecoveryPhase};
use althing_plan::cluster::view::leader;
use althing_plan::recovery::meta_recovery;
use althing_plan::recovery::{Next, Offer, is_needless, judge, next};
use futures::future::join_all;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;
use kube::{Api, ResourceExt};

use crate::apply_status::Unseen;
use crate::cluster::apply::namespace_of;
use crate::cluster::execute::draw_cluster_id;
use crate::cluster::observe::{admin_url, read, recorded_id};
use crate::cluster::update_status::record_cluster_id;
use crate::context::Context;
use crate::error::Error;
use crate::runtime::health::RARELY;
use crate::runtime::installation::{ELSEWHERE, is_anothers};
use crate::runtime::turn;

/// While members are asked and restart.
const WHILE_WORKING: Duration = Duration::from_secs(1);
/// While only a person can help: members may come back meanwhile.
const WHILE_BLOCKED: Duration = Duration::from_secs(5);
/// After this time a refusal is final. One slow response, or a leader that has yet to notice its loss, passes before.
const REFUSAL_GRACE: Duration = Duration::from_secs(15);
const ASK_CONSENT: &str = "read status.mayBeLost, and write the words of status.consent into spec.consent if you agree";

/// A member that answers, with the URL of its admin API.
struct Survivor {
    url: String,
    status: NodeStatus,
}

impl Survivor {
    async fn members(&self, admin: &AdminConnector) -> Result<MemberList, Error> {
        admin.at(&self.url).members().await.map_err(|source| Error::Node {
            doing: "read the list of members".to_owned(),
            source,
        })
    }

    async fn layout(&self, admin: &AdminConnector) -> Result<LayoutStatus, Error> {
        admin.at(&self.url).layout().await.map_err(|source| Error::Node {
            doing: "read the shard map".to_owned(),
            source,
        })
    }
}

fn find<'a>(survivors: &'a [Survivor], id: &str) -> &'a Survivor {
    let found = survivors.iter().find(|survivor| survivor.status.member_id == id);
    found.expect("invariant: the planner names only members that answer")
}

/// Reconciles one recovery.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<RaftRecovery>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_recovery(&guarded, &context)).await
}

async fn reconcile_recovery(guarded: &DeserializeGuard<RaftRecovery>, context: &Context) -> Result<Action, Error> {
    let namespace = namespace_of(guarded);
    turn::readable(guarded)?;
    // Its status has the decision.
    let Some(raw) = turn::latest(context, guarded).await? else {
        return Ok(Action::requeue(RARELY));
    };
    let status = raw.status.clone().unwrap_or_default();
    if status.phase.is_final() {
        return Ok(Action::requeue(RARELY));
    }
    let name = raw.spec.cluster_name();
    let clusters: Api<RaftCluster> = Api::namespaced(context.client.clone(), &namespace);
    let cluster = clusters
        .get_opt(name)
        .await
        .map_err(Error::kube(format!("read RaftCluster {name}")))?;
    if cluster.as_ref().is_some_and(|cluster| is_anothers(context, cluster)) {
        return Ok(Action::requeue(ELSEWHERE));
    }
    let uid = cluster.as_ref().and_then(ResourceExt::uid);
    let now = Timestamp::now();
    let mut new = match (void_because(&status, uid.as_deref(), now), &cluster) {
        (Some(message), _) => RaftRecoveryStatus {
            phase: RecoveryPhase::Failed,
            ..refused(message)
        },
        (None, Some(cluster)) => advance(context, &raw, &status, cluster).await?,
        (None, None) => RaftRecoveryStatus {
            message: format!("there is no RaftCluster {name}"),
            ..status.clone()
        },
    };
    new.cluster_uid = status.cluster_uid.clone().or(uid);
    new.refused_at = (new.phase == RecoveryPhase::Refused).then(|| status.refused_at.clone().unwrap_or(Time(now)));
    // Fails if the resource has changed since it was read: its decision must not be replaced.
    turn::write_status(context, &raw, Unseen::Refuse, &status, &new, |_| &[]).await?;
    let works = new.phase == RecoveryPhase::Recovering && cluster.is_some();
    Ok(Action::requeue(if works { WHILE_WORKING } else { WHILE_BLOCKED }))
}

/// Why the recovery will never be carried out. `uid` is that of the cluster which has the name now.
fn void_because(status: &RaftRecoveryStatus, uid: Option<&str>, now: Timestamp) -> Option<String> {
    if status
        .refused_at
        .as_ref()
        .is_some_and(|since| since.0 + REFUSAL_GRACE <= now)
    {
        return Some(status.message.clone());
    }
    // A decision is bound to the id on the volumes, which may be declared again. Their members agree to nothing else any more.
    let is_decided = status.decision.is_some() || status.shard_decision.is_some();
    let is_replaced = status.cluster_uid.as_deref().is_some_and(|bound| Some(bound) != uid);
    (is_replaced && !is_decided).then(|| "its RaftCluster was deleted; a new one needs another RaftRecovery".to_owned())
}

/// Takes the next step, and returns the status after it.
async fn advance(
    context: &Context,
    raw: &RaftRecovery,
    status: &RaftRecoveryStatus,
    cluster: &RaftCluster,
) -> Result<RaftRecoveryStatus, Error> {
    let admin = context.admin(&format!("{}/{}", namespace_of(cluster), cluster.name_any()));
    let mut survivors = survivors(context, &admin, cluster).await?;
    match (&status.decision, &status.shard_decision) {
        (Some(decision), None) if decision.survivor_id.is_empty() => {
            meta::go_on(context, status, cluster, &admin, &survivors, decision).await
        }
        (Some(decision), None) => go_on(context, raw, cluster, &admin, &survivors, decision).await,
        (earlier, Some(decision)) => {
            if let Some(earlier) = earlier {
                survivors.retain(|member| member.status.cluster_id.as_ref() != Some(&earlier.cluster_id));
            }
            Ok(shards::go_on(status, &admin, &survivors, decision).await)
        }
        (None, None) => decide(raw, &admin, &survivors).await,
    }
}

fn statuses(survivors: &[Survivor]) -> Vec<NodeStatus> {
    survivors.iter().map(|survivor| survivor.status.clone()).collect()
}

/// The members that answer.
async fn survivors(context: &Context, admin: &AdminConnector, cluster: &RaftCluster) -> Result<Vec<Survivor>, Error> {
    let objects = read(&context.client, cluster).await?;
    let asked = objects.pods.values().filter_map(admin_url).map(|url| async move {
        let status = admin.at(&url).status().await.ok()?;
        Some(Survivor { url, status })
    });
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

fn told(status: &RaftRecoveryStatus, phase: RecoveryPhase, message: &str) -> RaftRecoveryStatus {
    RaftRecoveryStatus {
        phase,
        message: message.to_owned(),
        ..status.clone()
    }
}

fn refused(message: String) -> RaftRecoveryStatus {
    RaftRecoveryStatus {
        phase: RecoveryPhase::Refused,
        message,
        ..RaftRecoveryStatus::default()
    }
}

/// Ends the recovery for good, and with it the consent.
fn not_needed() -> RaftRecoveryStatus {
    RaftRecoveryStatus {
        phase: RecoveryPhase::NotNeeded,
        message: "the cluster has its quorum again; if it loses it once more, make another RaftRecovery".to_owned(),
        ..RaftRecoveryStatus::default()
    }
}

/// Finds out what may be lost, and asks for consent; with consent, writes down which member goes on.
async fn decide(
    raw: &RaftRecovery,
    admin: &AdminConnector,
    survivors: &[Survivor],
) -> Result<RaftRecoveryStatus, Error> {
    let statuses = statuses(survivors);
    let consent = raw.spec.consent.as_deref();
    if consent.is_some_and(|consent| is_needless(&statuses, consent)) {
        return Ok(not_needed());
    }
    if let Some(leader) = leader(&statuses) {
        return shards::decide(raw, admin, survivors, leader).await;
    }
    let judged = match meta_recovery::best_informed(&statuses) {
        Some(informed) => {
            let member = find(survivors, &informed.member_id);
            let (members, layout) = (member.members(admin).await?, member.layout(admin).await?);
            if let Some(offer) = meta_recovery::judge(&statuses, &members, &layout, &raw.spec.lost) {
                return Ok(meta::offered(raw, offer));
            }
            judge(&statuses, &members, &raw.spec.lost)
        }
        None => Err("no member with data answers: start the survivors first".to_owned()),
    };
    let offer = match judged {
        Ok(offer) => offer,
        Err(message) => {
            return Ok(refused(message));
        }
    };
    let agreed = raw.spec.consent.as_ref() == Some(&offer.consent);
    let next_cluster_id = if agreed {
        Some(recovery::next_cluster_id(&offer.survivor.1, &draw_cluster_id()?))
    } else {
        None
    };
    Ok(offered(offer, next_cluster_id))
}

/// The status of an offer. With the next cluster's id, it is agreed to.
fn offered(offer: Offer, next_cluster_id: Option<String>) -> RaftRecoveryStatus {
    let (survivor, survivor_id) = offer.survivor;
    let (phase, message) = match &next_cluster_id {
        Some(_) => (RecoveryPhase::Recovering, format!("{survivor} is to go on alone")),
        None => (RecoveryPhase::AwaitsConsent, ASK_CONSENT.to_owned()),
    };
    let decision = next_cluster_id.map(|next_cluster_id| RecoveryDecision {
        cluster_id: offer.cluster_id,
        next_cluster_id,
        survivor_id,
        lost_ids: offer.lost,
    });
    RaftRecoveryStatus {
        phase,
        message,
        survivor: Some(survivor),
        may_be_lost: offer.may_be_lost,
        consent: Some(offer.consent),
        decision,
        ..RaftRecoveryStatus::default()
    }
}

/// Has the survivors carry out the decision, one after the other.
async fn go_on(
    context: &Context,
    raw: &RaftRecovery,
    cluster: &RaftCluster,
    admin: &AdminConnector,
    survivors: &[Survivor],
    decision: &RecoveryDecision,
) -> Result<RaftRecoveryStatus, Error> {
    let request = RecoveryRequest {
        cluster_id: decision.cluster_id.clone(),
        next_cluster_id: decision.next_cluster_id.clone(),
        survivor: decision.survivor_id.clone(),
        lost: decision.lost_ids.clone(),
    };
    let statuses = statuses(survivors);
    let status = raw.status.clone().unwrap_or_default();
    let recorded = recorded_id(cluster);
    let (phase, message) = match next(&statuses, &request, recorded) {
        Next::Ask(id) => {
            let mut asked = survivors.iter().filter(|survivor| survivor.status.member_id == id);
            let Some(member) = asked.next() else {
                return Ok(status);
            };
            let name = &member.status.name;
            let message = match admin
                .at(&member.url)
                .post(althing_admin::paths::RECOVERY, &request)
                .await
            {
                Ok(()) if id == decision.survivor_id => {
                    // Not only when it serves: this object may be deleted until then, and only its status has the id.
                    record_cluster_id(context, cluster, &decision.next_cluster_id, true).await?;
                    format!("{name} restarts, and goes on alone")
                }
                Ok(()) => format!("{name} gives way"),
                Err(error) => format!("{name} does not agree yet: {error}"),
            };
            (RecoveryPhase::Recovering, message)
        }
        Next::Wait => (
            RecoveryPhase::Recovering,
            "the survivor restarts; if it does not come back, its log says why".to_owned(),
        ),
        Next::Superseded(id) => {
            let message = format!("the cluster goes on already, as {id}; this recovery is not needed");
            return Ok(refused(message));
        }
        Next::NotNeeded => return Ok(not_needed()),
        Next::Done => {
            // First the cluster's own memory: without it, this object would not try again.
            record_cluster_id(context, cluster, &decision.next_cluster_id, true).await?;
            let message = "the survivor serves, and empty members join it".to_owned();
            (RecoveryPhase::Recovered, message)
        }
    };
    Ok(RaftRecoveryStatus {
        phase,
        message,
        ..status
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_survivor_is_written_down_only_with_consent() {
        let offer = Offer {
            cluster_id: "c1".to_owned(),
            survivor: ("orders-0".to_owned(), "a".to_owned()),
            lost: vec!["b".to_owned()],
            may_be_lost: vec!["writes".to_owned()],
            consent: "yes".to_owned(),
        };
        let asked = offered(offer.clone(), None);
        assert_eq!((asked.phase, asked.decision), (RecoveryPhase::AwaitsConsent, None));
        let agreed = offered(offer, Some("c2".to_owned()));
        let decision = agreed.decision.expect("a decision");
        assert_eq!(agreed.phase, RecoveryPhase::Recovering);
        assert_eq!(
            (decision.next_cluster_id.as_str(), decision.survivor_id.as_str()),
            ("c2", "a")
        );
    }
}
