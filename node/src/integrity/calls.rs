//! The requests between members. They are JSON among the commands about replicas, so an earlier release says that it does not know them.

use super::IntegrityService;
use super::history_hashes::HashJob;
use althing_raft::FOLLOWER_SNAPSHOT_TERM;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Role;
use althing_routing::platform::Rpc;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_store::repair::{RowCopies, RowQuery};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// No request waits for long work: the caller repeats it.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A request about one replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum IntegrityRequest {
    Integrity { group: u64, call: ReplicaCall },
}

/// What is asked of a replica. Repeating it is harmless.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ReplicaCall {
    /// Its digest as of a log index.
    Digest { index: u64 },
    /// The hash of its history.
    Hash(HashJob),
    /// Makes it compare itself with its peers.
    Recheck,
    /// A snapshot that covers a log index.
    SendState { to: u64, covers: u64 },
    /// Its copies of the rows of a [`RowQuery`]. They come as [`RowCopies`], not as JSON.
    Rows {
        from: i64,
        to: i64,
        row_bytes_max: usize,
        removals: bool,
    },
}

/// A digest as members send it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ReplicaDigest {
    pub(super) tables: u32,
    pub(super) compacted: i64,
    pub(super) revision: i64,
}

/// The response of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum ReplicaResponse {
    Digest(ReplicaDigest),
    /// It has no digest of that index, and has applied this one.
    Applied(u64),
    Hash(u64),
    UnderWay,
    /// It cannot do it now, or does not respond.
    Unable,
    /// Its release does not know the request.
    OtherRelease,
}

fn json(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message)
        .expect("invariant: names and numbers always serialise")
        .into()
}

impl IntegrityService {
    /// Asks a member, which may be this one.
    pub(super) async fn ask(&self, member: MemberId, group: GroupId, call: ReplicaCall) -> ReplicaResponse {
        let body = self.send(member, group, call).await;
        body.map_or(ReplicaResponse::Unable, |body| {
            serde_json::from_slice(&body).unwrap_or(ReplicaResponse::OtherRelease)
        })
    }

    /// Asks another member for its copies of rows.
    pub(super) async fn ask_rows(
        &self,
        member: MemberId,
        group: GroupId,
        query: RowQuery,
    ) -> Result<RowCopies, ReplicaResponse> {
        let RowQuery {
            from,
            to,
            row_bytes_max,
            removals,
            ..
        } = query;
        let call = ReplicaCall::Rows {
            from,
            to,
            row_bytes_max,
            removals,
        };
        let body = self.send(member, group, call).await.ok_or(ReplicaResponse::Unable)?;
        RowCopies::decode(body.clone())
            .map_err(|_| serde_json::from_slice(&body).unwrap_or(ReplicaResponse::OtherRelease))
    }

    async fn send(&self, member: MemberId, group: GroupId, call: ReplicaCall) -> Option<Bytes> {
        let request = ShardRequest::Control(json(&IntegrityRequest::Integrity { group: group.0, call }));
        match self.platform.call(member, request, CALL_TIMEOUT).await {
            Ok(ShardResponse::Control(body)) => Some(body),
            Ok(_) | Err(_) => None,
        }
    }

    /// The response. It may wait for a state's lock, and for the disk.
    pub(crate) fn answer(&self, IntegrityRequest::Integrity { group, call }: IntegrityRequest) -> Bytes {
        let response = if let ReplicaCall::Rows {
            from,
            to,
            row_bytes_max,
            removals,
        } = call
        {
            self.row_copies(GroupId(group), RowQuery::new(from, to, row_bytes_max, removals))
        } else {
            self.respond(GroupId(group), call).map(|response| json(&response))
        };
        response.unwrap_or_else(|| json(&ReplicaResponse::Unable))
    }

    /// A replica that is suspended gives its rows too, unless it differs from the others or has other damage.
    fn row_copies(&self, group: GroupId, query: RowQuery) -> Option<Bytes> {
        let damage = &self.member.stores.damage;
        let is_trusted = !damage.is_disputed(group) && damage.record().is_none();
        let copies = self.member.stores.get(group).filter(|_| is_trusted)?.row_copies(query);
        Some(copies.map_err(|error| damage.note(&error)).ok()?.encode())
    }

    fn respond(&self, group: GroupId, call: ReplicaCall) -> Option<ReplicaResponse> {
        let stores = &self.member.stores;
        let store = stores.get(group).filter(|_| !stores.lacks_state(group))?;
        let applied = store.applied().position.index.0;
        Some(match call {
            ReplicaCall::Rows { .. } => return None,
            ReplicaCall::Digest { .. } if store.sealed().is_some() => return None,
            ReplicaCall::Digest { index } => match stores.digests.request(&store, Index(index)) {
                Some(digest) => ReplicaResponse::Digest(ReplicaDigest {
                    tables: digest.tables,
                    compacted: digest.history.from.0,
                    revision: digest.history.upto?.0,
                }),
                None => ReplicaResponse::Applied(applied),
            },
            ReplicaCall::Hash(job) => self.work.hashes.poll(stores, store, job),
            ReplicaCall::Recheck => {
                self.work.accused.lock().insert(group);
                ReplicaResponse::UnderWay
            }
            ReplicaCall::SendState { to, covers } => {
                let soft = self.member.status.soft(group).filter(|_| applied >= covers)?;
                let (snapshots, to) = (&self.transport.snapshots, MemberId(to));
                self.transport.peers.address(to)?;
                if !snapshots.is_sending(group, to) {
                    let leads = soft.role == Role::Leader;
                    snapshots.send(group, to, if leads { soft.term } else { FOLLOWER_SNAPSHOT_TERM });
                }
                ReplicaResponse::UnderWay
            }
        })
    }
}
