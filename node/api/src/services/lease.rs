//! `etcdserverpb.Lease`: keys that are deleted unless a client renews them.

use super::stream::{Answers, end_of, unless_leaderless, until};
use crate::auth::access::{Gate, requires_leader};
use crate::clients::Counts;
use crate::errors::{status_of, ttl_too_large};
use crate::keyspace::{Header, Keyspace, KeyspaceError};
use crate::pb::etcdserverpb as pb;
use crate::render;
use althing_kv::ops::LeaseId;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt};
use std::sync::Arc;
use std::task::Poll;
use tonic::{Request, Response, Status, Streaming};

/// Longest time to live in seconds; etcd's limit.
const TTL_MAX: i64 = 9_000_000_000;

/// Renewals of one stream that are under way at once. A client that renews many leases sends all of them together, and
/// the keyspace confirms them together.
const RENEWALS_MAX: usize = 1024;
/// So many need no room in their keyspace's share, and go on at any limit.
const RENEWALS_UNCOUNTED: usize = 2;
/// Memory of each further one.
const RENEWAL_BYTES: usize = 2 << 10;

/// The Lease service of one keyspace's client port.
pub(crate) struct LeaseService {
    gate: Gate,
}

impl LeaseService {
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate }
    }
}

/// Renews a lease. As in etcd, the answer for one that does not exist is no error: its time to live is 0.
async fn renew(
    keyspace: Arc<dyn Keyspace>,
    client: Arc<Counts>,
    request: Result<pb::LeaseKeepAliveRequest, Status>,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    let id = request?.id;
    let renewed = keyspace.keep_alive(LeaseId(id)).await;
    let (header, ttl) = renewed.map_err(|error| status_of(&error))?;
    client.renewed();
    Ok(pb::LeaseKeepAliveResponse {
        header: Some(render::header(header)),
        id,
        ttl: ttl.unwrap_or(0),
    })
}

/// In any order: each response names its lease, and one that is being revoked must not hold up the others.
fn renew_all(
    keyspace: Arc<dyn Keyspace>,
    client: Arc<Counts>,
    requests: Streaming<pb::LeaseKeepAliveRequest>,
) -> impl Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> {
    let (mut requests, mut renewals) = (requests.fuse(), FuturesUnordered::new());
    stream::poll_fn(move |context| {
        while renewals.len() < RENEWALS_MAX {
            let memory = keyspace.memory().filter(|_| renewals.len() >= RENEWALS_UNCOUNTED);
            let hold = memory.map(|memory| memory.receive(RENEWAL_BYTES));
            if matches!(hold, Some(None)) {
                break;
            }
            let Poll::Ready(Some(request)) = requests.poll_next_unpin(context) else {
                break;
            };
            renewals.push(renew(Arc::clone(&keyspace), Arc::clone(&client), request).inspect(|_| drop(hold)));
        }
        if renewals.is_empty() && !requests.is_done() {
            return Poll::Pending;
        }
        renewals.poll_next_unpin(context)
    })
}

/// The leader's leases. Without a quorum, those of this member, as in etcd.
async fn list(keyspace: &dyn Keyspace, may_be_stale: bool) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
    let listed = unless_leaderless(keyspace, keyspace.leases()).await;
    match listed.unwrap_or(Err(KeyspaceError::NoLeader)) {
        Err(error) if may_be_stale && !keyspace.has_leader() => {
            let leases = keyspace.local_leases().await.map_err(|_| error)?;
            Ok((keyspace.header(), leases.into_iter().map(|(lease, _)| lease).collect()))
        }
        listed => listed,
    }
}

#[tonic::async_trait]
impl pb::lease_server::Lease for LeaseService {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let client = self.gate.counts_for(&request);
        let (keyspace, request) = self.gate.admit(request)?;
        if request.ttl > TTL_MAX {
            return Err(ttl_too_large());
        }
        let lease = (request.id != 0).then_some(LeaseId(request.id));
        let granted = keyspace.grant(lease, request.ttl).await;
        let (header, LeaseId(id), ttl) = granted.map_err(|error| status_of(&error))?;
        client.granted();
        Ok(Response::new(pb::LeaseGrantResponse {
            header: Some(render::header(header)),
            id,
            ttl,
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let revoked = keyspace.revoke(LeaseId(request.id)).await;
        let header = revoked.map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::LeaseRevokeResponse {
            header: Some(render::header(header)),
        }))
    }

    type LeaseKeepAliveStream = Answers<pb::LeaseKeepAliveResponse>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (end, client) = (end_of(&self.gate, &request), self.gate.counts_for(&request));
        let (keyspace, requests) = self.gate.admit_stream(request)?;
        let answers = renew_all(keyspace, client, requests);
        Ok(Response::new(until(answers, end)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let (keyspace, request) = self.gate.admit(request)?;
        let asked = keyspace.time_to_live(LeaseId(request.id), request.keys).await;
        let (header, lease) = asked.map_err(|error| status_of(&error))?;
        // One copy, which its frame then counts: it only waits for room.
        if let Some(memory) = keyspace.memory() {
            let bytes = lease.keys.iter().map(|key| key.len()).sum();
            drop(memory.reserve(bytes).await.map_err(|error| status_of(&error))?);
        }
        Ok(Response::new(pb::LeaseTimeToLiveResponse {
            header: Some(render::header(header)),
            id: request.id,
            ttl: lease.left.unwrap_or(-1),
            granted_ttl: lease.granted,
            keys: lease.keys,
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let may_be_stale = !requires_leader(&request);
        let (keyspace, _) = self.gate.admit(request)?;
        let (header, leases) = list(&*keyspace, may_be_stale)
            .await
            .map_err(|error| status_of(&error))?;
        Ok(Response::new(pb::LeaseLeasesResponse {
            header: Some(render::header(header)),
            leases: leases.into_iter().map(|LeaseId(id)| pb::LeaseStatus { id }).collect(),
        }))
    }
}
