//! Answers the requests of other members, and of this one.

use crate::diagnostics::descriptions::{Describer, Question};
use crate::integrity::{IntegrityRequest, IntegrityService};
use crate::platform::member::{LocalService, Member};
use crate::platform::trace_header::TracedCall;
use crate::platform::{RequestLayer, member_call};
use crate::transport::rpc::ANSWER_BYTES_MAX;
use crate::transport::rpc::{RpcClient, RpcHandler};
use althing_api::keyspace::KeyspaceError;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::limits::tenants::Share;
use althing_routing::limits::tenants::memory::{MemoryAccount, MemoryGrant, MemoryUse};
use althing_routing::platform::Replicas;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_routing::rpc::replica_service::ReplicaService;
use althing_routing::shard_map::ShardMap;
use althing_shard::load::RequestReservoir;
use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry::trace::{FutureExt, SpanKind};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// A smaller request is not counted: the bound on the number of calls covers it.
const COUNTED_REQUEST_BYTES_MIN: usize = 64 << 10;

/// Answers requests.
pub(crate) struct PeerService {
    layer: Arc<RequestLayer>,
    replicas: Arc<ReplicaService<Member>>,
    /// Answers what people want to know.
    describer: OnceLock<Arc<dyn Describer>>,
    integrity: OnceLock<Arc<IntegrityService>>,
    /// Where things are done that may wait for the disk or read much. Requests come in on a thread that serves sockets.
    runtime: Handle,
}

#[async_trait]
impl RpcHandler for PeerService {
    async fn answer(&self, from: MemberId, body: Bytes) -> Bytes {
        if body.is_empty() {
            return Bytes::new();
        }
        match TracedCall::decode(&body) {
            None => self.answer_request(from, body).await,
            Some((parent, TracedCall::Request(body))) => self.answer_request(from, body).with_context(parent).await,
            Some((parent, TracedCall::Entry(group, command))) => {
                self.layer.platform.follow_entry(parent, group, command, None);
                Bytes::new()
            }
        }
    }
}

#[async_trait]
impl LocalService for PeerService {
    async fn reply(&self, ask: ShardRequest, grant: Option<MemoryGrant>) -> ShardResponse {
        if let ShardRequest::Control(json) = ask {
            if let Some((question, describer)) = Question::read(&json).zip(self.describer.get().cloned()) {
                let describe = async move { ShardResponse::Control(describer.describe(question).await) };
                return self.while_awaited(describe).await;
            }
            if let Ok(request) = serde_json::from_slice::<IntegrityRequest>(&json)
                && let Some(service) = self.integrity.get().cloned()
            {
                let answer = self.runtime.spawn_blocking(move || service.answer(request)).await;
                return answer.map_or(ShardResponse::Failure(KeyspaceError::Stopped), ShardResponse::Control);
            }
            let replicas = Arc::clone(&self.replicas);
            let said = self.runtime.spawn(async move { replicas.answer(&json).await });
            return said
                .await
                .map_or(ShardResponse::Failure(KeyspaceError::Stopped), ShardResponse::Control);
        }
        if !ask.is_long() {
            return self.layer.answer(ask, grant).await;
        }
        let layer = Arc::clone(&self.layer);
        self.while_awaited(async move { layer.answer(ask, grant).await }).await
    }

    fn shard_map(&self) -> Arc<ShardMap> {
        self.layer.shard_maps.last_found()
    }
}

impl PeerService {
    /// Answers the requests that come in by `rpc`, and those of this member, for as long as the result is kept. What may wait for the disk
    /// or read much is done on the runtime that calls this.
    #[must_use]
    pub(crate) fn start(
        layer: &Arc<RequestLayer>,
        rpc: &RpcClient,
        requests: Arc<Mutex<RequestReservoir>>,
    ) -> Arc<Self> {
        let service = Arc::new(Self {
            replicas: Arc::new(ReplicaService::new(Arc::clone(layer)).with_load(requests)),
            layer: Arc::clone(layer),
            describer: OnceLock::new(),
            integrity: OnceLock::new(),
            runtime: Handle::current(),
        });
        rpc.answer_by(&service);
        layer.platform.answer_here_by(&service);
        service
    }

    async fn answer_request(&self, from: MemberId, body: Bytes) -> Bytes {
        let (member, bytes) = (&self.layer.platform, body.len());
        let (request, grant) = match ShardRequest::decode_granted(body) {
            Ok(decoded) => decoded,
            Err(error) => {
                tracing::warn!(%from, %error, "a request of a member cannot be read; is its version newer?");
                return ShardResponse::Failure(KeyspaceError::Stopped).encode();
            }
        };
        let is_read = matches!(request, ShardRequest::Read { .. });
        // A flood of one keyspace must not stand in the line of the others.
        let (account, _counted) =
            if let ShardRequest::Read { group, .. } | ShardRequest::Execute { group, .. } = &request {
                let is_counted = bytes >= COUNTED_REQUEST_BYTES_MIN && *group != GroupId::META;
                let counted = is_counted.then(|| member.hold_request(*group, bytes));
                if matches!(counted, Some(None)) {
                    return ShardResponse::Failure(KeyspaceError::TooManyRequests).encode();
                }
                (member.tenants().account(*group, MemoryUse::Copy), counted)
            } else {
                (MemoryAccount(Share::CLUSTER.keyspace, MemoryUse::Copy), None)
            };
        let response = match member.call_span(&request, SpanKind::Server, from) {
            Some(span) => self.reply(request, grant).with_context(span).await,
            None => self.reply(request, grant).await,
        };
        // Before the response gives up its own reservation.
        let unsent = member
            .tenants()
            .memory()
            .charge(account, member_call::encoded_size(&response) as u64);
        let mut encoded = member_call::encode(response).await;
        if is_read && encoded.len() > ANSWER_BYTES_MAX {
            return ShardResponse::Failure(KeyspaceError::TooLarge).encode();
        }
        unsent.attach([&mut encoded]);
        encoded
    }

    /// Does what may take long on the runtime. It ends if the caller waits no longer.
    async fn while_awaited(&self, work: impl Future<Output = ShardResponse> + Send + 'static) -> ShardResponse {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        match task.join_next().await {
            Some(Ok(reply)) => reply,
            Some(Err(_)) | None => ShardResponse::Failure(KeyspaceError::Stopped),
        }
    }

    /// Has requests for digests and states answered, from now on.
    pub(crate) fn check_by(&self, service: Arc<IntegrityService>) {
        self.integrity.get_or_init(|| service);
    }

    /// Has questions for people answered, from now on. The first describer stays.
    pub(crate) fn describe_by(&self, describer: Arc<dyn Describer>) {
        // A second one would say the same.
        let _ = self.describer.set(describer);
    }
}
