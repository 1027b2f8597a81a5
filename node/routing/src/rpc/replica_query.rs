//! Asks another member about its replica of a shard, for a member that has none.

use crate::health::{relay, serves};
use crate::platform::Platform;
use crate::queue::within;
use crate::replicas::encoding::json;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::map::Route;
use althing_store::ops::Revision;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Longest wait for one replica, and for all: `Status` must respond without a quorum too.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(crate) struct ReplicaQuery {
    replica_of: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaState {
    pub(crate) leader: Option<u64>,
    pub(crate) applied: u64,
    compacted: Option<i64>,
    retained_from: Option<i64>,
}

impl ReplicaState {
    fn here(platform: &impl Platform, group: GroupId) -> Option<Self> {
        let store = platform.store(group).filter(|_| serves(platform, group))?;
        (!platform.lacks_state(group)).then_some(Self {
            leader: platform.soft(group)?.leader.map(|leader| leader.0),
            applied: store.applied().position.index.0,
            compacted: store.first_revision(false).map(|first| first.0),
            retained_from: store.first_revision(true).map(|first| first.0),
        })
    }

    /// As [`althing_store::Mvcc::first_revision`].
    pub(crate) fn first_revision(self, retained: bool) -> Option<Revision> {
        if retained { self.retained_from } else { self.compacted }.map(Revision)
    }
}

impl ReplicaQuery {
    pub(crate) fn answer(&self, platform: &impl Platform) -> Bytes {
        json(&ReplicaState::here(platform, GroupId(self.replica_of)))
    }
}

/// The state of a shard's leader, or else of another replica. `None` if none responds; those of earlier releases do not.
pub(crate) async fn query<P: Platform>(platform: &P, client: &ShardClient<P>, route: &Route) -> Option<ReplicaState> {
    let ask = |member: MemberId| async move {
        let request = ShardRequest::Control(json(&ReplicaQuery {
            replica_of: route.group.0,
        }));
        let Ok(ShardResponse::Control(json)) = relay::call(platform, member, &request, CALL_TIMEOUT).await else {
            return None;
        };
        serde_json::from_slice::<ReplicaState>(&json).ok()
    };
    let search = async {
        for member in client.order(route.group, &route.replicas) {
            let Some(state) = ask(member).await else { continue };
            return match state.leader.map(MemberId).filter(|leader| *leader != member) {
                Some(leader) => ask(leader).await.or(Some(state)),
                None => Some(state),
            };
        }
        None
    };
    within(search, platform.sleep(QUERY_TIMEOUT)).await.flatten()
}
