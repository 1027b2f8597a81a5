//! What keeps this member, or a keyspace, from serving in full.

use super::Context;
use super::error::{ApiError, parse_group};
use crate::service::quota::overcommitment;
use althing_admin::Problem;
use althing_admin::conditions::{
    Conditions, KeyspaceCondition, MemberCondition, MemberConditionKind, PATH, RETRY_PATH,
};
use althing_shard::map::KeyspaceRecord;
use althing_shard::scheduler::Limits;
use axum::Json;
use axum::extract::{Path, State};
use std::time::Duration;

/// Suspended shards that a condition names.
const SUSPENSIONS_NAMED_MAX: usize = 5;
/// How long a retry is waited for.
const RETRY_WAIT: Duration = Duration::from_secs(3);
const RETRY_POLL: Duration = Duration::from_millis(20);

/// The gravest first. `not_ready` is the reason of the member's readiness, or empty.
pub(super) fn of_member(context: &Context, not_ready: String) -> Vec<MemberCondition> {
    use MemberConditionKind as Kind;
    let member = &context.member;
    let (shard_map, volume_bytes) = (context.shard_maps.current(), member.volume.space().size);
    let suspended = member.stores.suspensions.list();
    let suspended = suspended
        .iter()
        .take(SUSPENSIONS_NAMED_MAX)
        .map(|(group, suspension)| suspension.describe(*group))
        .reduce(|all, next| format!("{all}. {next}"));
    let sickness = member.peer_health.sickness();
    let mut all = [
        (Kind::Corrupt, member.stores.damage.corruption()),
        (
            Kind::SteppedBack,
            sickness.map(|sickness| format!("has stepped back: {}", sickness.advice())),
        ),
        (Kind::VolumeFull, member.volume.writes_refused()),
        (Kind::NotReady, Some(not_ready).filter(|reason| !reason.is_empty())),
        (Kind::ShardSuspended, suspended),
        (Kind::MemoryFull, member.memory_limit.writes_refused()),
        (Kind::ConnectionsFull, member.client_slots.problem()),
        (
            Kind::QuotasOvercommitted,
            overcommitment(&shard_map.state, member.node.me, volume_bytes),
        ),
        (Kind::ConnectionsOvercommitted, member.client_slots.overcommitment()),
    ];
    if !member.health.takes_clients() {
        // Why it serves nothing is graver.
        all[1..4].rotate_left(1);
    }
    let held = |(kind, message): (Kind, Option<String>)| Some(MemberCondition::new(kind, message?));
    all.into_iter().filter_map(held).collect()
}

fn of_keyspace(record: &KeyspaceRecord, is_over_share: bool, is_suspended: bool) -> Vec<KeyspaceCondition> {
    let full = if is_over_share || record.quota_bytes.is_none() {
        KeyspaceCondition::OverShare
    } else {
        KeyspaceCondition::OverQuota
    };
    let all = [
        is_suspended.then_some(KeyspaceCondition::Suspended),
        record.frozen.is_some().then_some(KeyspaceCondition::Frozen),
        record.loading.then_some(KeyspaceCondition::Loading),
        record.full.then_some(full),
    ];
    all.into_iter().flatten().collect()
}

/// All conditions of this member and of the keyspaces; always answered. The leader of the cluster knows most
#[utoipa::path(get, path = PATH, responses((status = 200, description = "the conditions that hold", body = Conditions)))]
pub(super) async fn conditions(State(context): State<Context>) -> Json<Conditions> {
    let shard_map = context.shard_maps.current();
    let seen = context.scheduler.seen();
    let over_share = seen.over_share(context.clock.now(), &Limits::PRODUCTION);
    let suspended = seen.suspended(context.clock.now(), &Limits::PRODUCTION);
    let suspended: Vec<_> = suspended
        .iter()
        .filter_map(|group| Some(shard_map.state.shards.get(group)?.keyspace))
        .collect();
    let mut conditions = Conditions {
        member: of_member(&context, context.member.health.readiness().reason),
        ..Conditions::default()
    };
    for (id, record) in shard_map.visible() {
        let held = of_keyspace(record, over_share.contains_key(id), suspended.contains(id));
        if !held.is_empty() {
            conditions.keyspaces.insert(record.name.clone(), held);
        }
    }
    Json(conditions)
}

/// Tries again to apply the entry at which this member has suspended a shard; changes nothing if it has not
#[utoipa::path(post, path = RETRY_PATH, params(("id" = String, Path, description = "shard id")), responses(
    (status = 200, description = "the conditions after the attempt, or after 3 s of it", body = Conditions),
    (status = 404, description = "this member has no replica of the shard", body = Problem),
))]
pub(super) async fn retry_shard(
    State(context): State<Context>,
    Path(id): Path<String>,
) -> Result<Json<Conditions>, ApiError> {
    let (group, suspensions) = (parse_group(&context, &id)?, &context.member.stores.suspensions);
    suspensions.order_retry(group);
    let end = context.clock.now().after(RETRY_WAIT);
    while suspensions.is_retried(group) && context.clock.now() < end {
        tokio::time::sleep(RETRY_POLL).await;
    }
    Ok(conditions(State(context)).await)
}
