//! What clients do, at all members that answer. Keys can be secret, so readers see how much is done, and
//! not with which keys and by which clients.

mod merge;

use super::Context;
use super::access::Viewer;
use super::overview::{ask_all, members};
use crate::diagnostics::descriptions::Question;
use althing_admin::activity::{Activity, ClientActivity};
use althing_admin::paths;
use althing_api::ClientUse;
use althing_raft::ids::MemberId;
use althing_shard::map::KeyspaceId;
use axum::extract::State;
use axum::{Extension, Json};
use std::sync::Arc;

/// A client, as the contract shows it.
fn client(found: ClientUse) -> ClientActivity {
    ClientActivity {
        keyspace: found.client.keyspace,
        address: found.client.address.map(|address| address.to_string()),
        name: found.client.common_name,
        watches: found.watches,
        leases_granted: found.leases_granted,
        renewals: found.renewals,
    }
}

/// What the clients of this member do.
pub(super) fn of_this_member(context: &Context) -> Activity {
    let member = &context.member;
    let shard_map = context.shard_maps.current();
    let name = |keyspace: KeyspaceId| {
        let record = shard_map.state.keyspaces.get(&keyspace);
        record.map(|record| record.name.clone())
    };
    Activity {
        members: vec![member.node.me.to_string()],
        heat: member.activity.heat(name),
        slow: member.activity.slow(member.node.me, name),
        clients: context.clients.list().into_iter().map(client).collect(),
        ..Activity::default()
    }
}

pub(super) async fn look(context: Context) -> Arc<Activity> {
    let ids: Vec<MemberId> = members(&context).into_keys().collect();
    let answers = ask_all::<Activity>(&context, ids.iter().copied(), Question::Activity).await;
    let answers: Vec<Activity> = answers.into_values().filter_map(Result::ok).collect();
    let mut all = merge::merge(answers);
    let silent = ids.iter().map(ToString::to_string);
    all.silent = silent.filter(|id| !all.members.contains(id)).collect();
    Arc::new(all)
}

/// Leaves out what only the cluster's own people and programs may see.
fn redact(activity: &mut Activity) {
    activity.redacted = true;
    activity.heat.ranges.iter_mut().for_each(|range| range.start.clear());
    activity.slow.iter_mut().for_each(|slow| slow.key.clear());
    for client in &mut activity.clients {
        (client.address, client.name) = (None, None);
    }
}

/// What clients do at all members that answer: the load of key ranges, slow requests, watches and leases
#[utoipa::path(get, path = paths::ACTIVITY, responses(
    (status = 200, description = "without keys, addresses and names if the caller has only a reader's certificate", body = Activity),
))]
pub(super) async fn activity(State(context): State<Context>, Extension(viewer): Extension<Viewer>) -> Json<Activity> {
    let shared = context.looks.activity.share(|| look(context.clone())).await;
    let mut activity = Activity::clone(&shared);
    if !viewer.sees_keys {
        redact(&mut activity);
    }
    Json(activity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_admin::activity::{Heat, HeatRange, RequestKind, RequestOutcome, SlowRequest, Wait, WaitPlace};

    #[test]
    fn without_a_certificate_no_key_and_no_client_is_named() {
        const SECRET: &str = "secret";
        let secret = || SECRET.to_owned();
        let mut activity = Activity {
            heat: Heat {
                ranges: vec![HeatRange {
                    start: secret(),
                    reads: vec![7],
                    ..HeatRange::default()
                }],
                ..Heat::default()
            },
            slow: vec![SlowRequest {
                member: "1".to_owned(),
                keyspace: "default".to_owned(),
                kind: RequestKind::Put,
                key: secret(),
                range: false,
                ended: 1,
                millis: 200,
                outcome: RequestOutcome::Answered,
                waits: vec![Wait {
                    place: WaitPlace::Disk,
                    millis: 150,
                }],
            }],
            clients: vec![ClientActivity {
                address: Some(secret()),
                name: Some(secret()),
                watches: 3,
                ..ClientActivity::default()
            }],
            ..Activity::default()
        };
        redact(&mut activity);
        let json = serde_json::to_string(&activity).unwrap();
        assert!(!json.contains(SECRET) && activity.redacted, "{json}");
        assert_eq!((activity.heat.ranges[0].reads[0], activity.clients[0].watches), (7, 3));
    }
}
