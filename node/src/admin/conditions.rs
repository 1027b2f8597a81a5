//! What keeps this member, or a keyspace, from serving in full.

use super::Context;
use crate::service::quota::overcommitment;
use althing_admin::conditions::{Conditions, KeyspaceCondition, MemberCondition, MemberConditionKind, PATH};
use althing_shard::map::KeyspaceRecord;
use althing_shard::scheduler::Limits;
use axum::Json;
use axum::extract::State;

/// The gravest first. `not_ready` is the reason of the member's readiness, or empty.
pub(super) fn of_member(context: &Context, not_ready: String) -> Vec<MemberCondition> {
    use MemberConditionKind as Kind;
    let member = &context.member;
    let (shard_map, volume_bytes) = (context.shard_maps.current(), member.volume.space().size);
    let all = [
        (Kind::Corrupt, member.stores.damage.corruption()),
        (Kind::VolumeFull, member.volume.writes_refused()),
        (Kind::NotReady, Some(not_ready).filter(|reason| !reason.is_empty())),
        (Kind::MemoryFull, member.memory_limit.writes_refused()),
        (Kind::ConnectionsFull, member.client_slots.problem()),
        (
            Kind::QuotasOvercommitted,
            overcommitment(&shard_map.state, member.node.me, volume_bytes),
        ),
    ];
    let held = |(kind, message): (Kind, Option<String>)| Some(MemberCondition::new(kind, message?));
    all.into_iter().filter_map(held).collect()
}

fn of_keyspace(record: &KeyspaceRecord, is_over_share: bool) -> Vec<KeyspaceCondition> {
    let full = if is_over_share || record.quota_bytes.is_none() {
        KeyspaceCondition::OverMemoryShare
    } else {
        KeyspaceCondition::OverQuota
    };
    let all = [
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
    let mut conditions = Conditions::default();
    conditions.member = of_member(&context, context.member.health.readiness().reason);
    for (id, record) in shard_map.visible() {
        let held = of_keyspace(record, over_share.contains_key(id));
        if !held.is_empty() {
            conditions.keyspaces.insert(record.name.clone(), held);
        }
    }
    Json(conditions)
}
