//! How new a member's replica of the meta group must be to decide who may use a keyspace. The keyspace's first shard records it,
//! so a quorum of that shard can stand in for the meta group.
//!
//! The floor is a field in the JSON of each entry of the shard's member table, which earlier releases store and ignore. It is
//! acknowledged once all entries have it, and a new entry inherits it. So it survives every move.

use crate::health::{self, relay};
use crate::platform::{GroupRequest, Platform, Store};
use crate::replicas::encoding::json;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use althing_raft::entry::ConfigStep;
use althing_raft::ids::GroupId;
use althing_raft::roster::Footprint;
use althing_shard::map::Route;
use althing_store::KeyspaceError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Longest wait for one replica.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AccessFloor {
    /// The revision of the meta group with the last change of the keyspace's users.
    pub(crate) users_revision: i64,
    /// A version of the shard map with the last revocation of its CAs.
    pub(crate) map_version: u64,
}

impl AccessFloor {
    fn join(self, other: Self) -> Self {
        Self {
            users_revision: self.users_revision.max(other.users_revision),
            map_version: self.map_version.max(other.map_version),
        }
    }

    pub(crate) fn covers(self, other: Self) -> bool {
        self.join(other) == self
    }

    fn of_entry(context: &[u8]) -> Self {
        serde_json::from_slice(context).unwrap_or_default()
    }

    pub(crate) fn of_shard<P: Platform>(store: &Store<P>) -> Self {
        let floors = store.members().into_values().map(|context| Self::of_entry(&context));
        floors.fold(Self::default(), Self::join)
    }

    /// An entry of the member table, with this floor in place of its own.
    pub(crate) fn written_into(self, context: &[u8]) -> Bytes {
        let info = crate::replicas::member_info::MemberInfo::decode(context).encode();
        // Both are JSON objects with fields.
        [&info[..info.len() - 1], b",", &json(&self)[1..]].concat().into()
    }
}

/// What a member wants of a shard's floor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FloorRequest {
    /// As a replica has applied it. That needs no quorum.
    Applied,
    /// With every change that was acknowledged before.
    Present,
    Raise(AccessFloor),
}

/// A [`FloorRequest`] on the wire. Only the shard's leader raises the floor.
#[derive(Serialize, Deserialize)]
pub(crate) struct FloorQuery {
    floor_of: u64,
    raise_to: Option<AccessFloor>,
    #[serde(default)]
    is_serializable: bool,
}

impl FloorQuery {
    /// `None` if this replica cannot do it now.
    pub(crate) async fn answer<P: Platform>(&self, platform: &P) -> Option<AccessFloor> {
        let group = GroupId(self.floor_of);
        let store = platform
            .store(group)
            .filter(|_| health::serves(platform, group) && !platform.lacks_state(group))?;
        let Some(wanted) = self.raise_to else {
            if !self.is_serializable {
                platform.catch_up(group, Footprint::All).await.ok()?;
            }
            return Some(AccessFloor::of_shard::<P>(&store));
        };
        loop {
            // Before the table: if that is newer, the change is refused.
            let (expected, table) = (store.applied().config.index, store.members());
            let floor = AccessFloor::of_shard::<P>(&store).join(wanted);
            let Some((member, context)) = table
                .iter()
                .find(|(_, entry)| !AccessFloor::of_entry(entry).covers(wanted))
            else {
                return (!table.is_empty()).then_some(floor);
            };
            // For a member of the group, this step changes only its entry.
            let (step, context) = (ConfigStep::AddLearner(*member), floor.written_into(context));
            platform
                .ask(
                    group,
                    GroupRequest::Configure {
                        step,
                        context,
                        expected,
                    },
                )
                .await
                .ok()?;
        }
    }
}

/// The floor of a shard.
///
/// # Errors
/// `NoLeader` if no replica can tell it, or raise it.
pub(crate) async fn query<P: Platform>(
    platform: &P,
    client: &ShardClient<P>,
    route: &Route,
    wanted: FloorRequest,
) -> Result<AccessFloor, KeyspaceError> {
    let request = ShardRequest::Control(json(&FloorQuery {
        floor_of: route.group.0,
        raise_to: match wanted {
            FloorRequest::Raise(floor) => Some(floor),
            FloorRequest::Applied | FloorRequest::Present => None,
        },
        is_serializable: wanted == FloorRequest::Applied,
    }));
    let mut members = client.order(route.group, &route.replicas);
    if wanted == FloorRequest::Applied {
        members.sort_by_key(|member| *member != platform.me());
    }
    for member in members {
        if let Ok(ShardResponse::Control(json)) = relay::call(platform, member, &request, CALL_TIMEOUT).await
            && let Ok(floor) = serde_json::from_slice(&json)
        {
            return Ok(floor);
        }
    }
    Err(KeyspaceError::NoLeader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::member_info::MemberInfo;

    #[test]
    fn a_query_of_an_earlier_release_asks_for_the_present_floor() {
        let query: FloorQuery = serde_json::from_str(r#"{"floor_of":7,"raise_to":null}"#).unwrap();
        assert!(!query.is_serializable);
    }

    #[test]
    fn a_floor_is_stored_beside_what_earlier_releases_read() {
        let plain = br#"{"name":"a-0","peerAddress":"a-0:2380","clientUrls":[]}"#;
        let stored = br#"{"name":"a-0","peerAddress":"a-0:2380","clientUrls":[],"usersRevision":9,"mapVersion":4}"#;
        let floor = AccessFloor {
            users_revision: 9,
            map_version: 4,
        };
        assert_eq!(floor.written_into(&floor.written_into(plain)), stored[..]);
        assert_eq!(
            (AccessFloor::of_entry(plain), AccessFloor::of_entry(stored)),
            (AccessFloor::default(), floor)
        );
        assert_eq!(MemberInfo::decode(stored), MemberInfo::decode(plain));
    }
}
