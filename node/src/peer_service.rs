//! Answers the requests of other members, and of this one.

use crate::diagnostics::descriptions::{Describer, Question};
use crate::integrity::{IntegrityRequest, IntegrityService};
use crate::platform::member::{LocalService, Member};
use crate::platform::trace_header::TracedCall;
use crate::platform::{RequestLayer, member_call};
use crate::transport::rpc::ANSWER_BYTES_MAX;
use crate::transport::rpc::{RpcClient, RpcHandler};
use althing_api::keyspace::KeyspaceError;
use althing_raft::ids::MemberId;
use althing_routing::limits::tenants::Share;
use althing_routing::limits::tenants::memory::{MemoryAccount, MemoryUse, result_bytes};
use althing_routing::platform::Replicas;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_routing::rpc::replica_service::ReplicaService;
use althing_routing::shard_map::ShardMap;
use althing_shard::load::RequestReservoir;
use althing_store::CommandResult;
use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry::trace::{FutureExt, SpanKind};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Copies of a response while it is encoded: its buffer, and as much for an earlier one that the allocator still keeps.
const ENCODING_COPIES: u64 = 2;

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
    async fn reply(&self, ask: ShardRequest) -> ShardResponse {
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
            return self.layer.answer(ask).await;
        }
        let layer = Arc::clone(&self.layer);
        self.while_awaited(async move { layer.answer(ask).await }).await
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
        let request = ShardRequest::decode(body);
        let is_read = matches!(request, Ok(ShardRequest::Read { .. }));
        // A flood of one keyspace must not stand in the line of the others.
        let account = match &request {
            Ok(ShardRequest::Read { group, .. } | ShardRequest::Execute { group, .. }) => {
                self.layer.platform.tenants().account(*group, MemoryUse::Copy)
            }
            Ok(_) | Err(_) => MemoryAccount(Share::CLUSTER.keyspace, MemoryUse::Copy),
        };
        let reply = match request {
            Ok(ask) => match self.layer.platform.call_span(&ask, SpanKind::Server, from) {
                Some(span) => self.reply(ask).with_context(span).await,
                None => self.reply(ask).await,
            },
            Err(error) => {
                tracing::warn!(%from, %error, "a request of a member cannot be read; is its version newer?");
                ShardResponse::Failure(KeyspaceError::Stopped)
            }
        };
        let encoded = self.encode(reply, account, is_read).await;
        encoded.unwrap_or_else(|refusal| ShardResponse::Failure(refusal).encode())
    }

    /// Encodes a response, and counts it until it is sent. Only a read can still be refused.
    async fn encode(
        &self,
        response: ShardResponse,
        account: MemoryAccount,
        is_read: bool,
    ) -> Result<Bytes, KeyspaceError> {
        let member = &self.layer.platform;
        let budget = member.tenants().memory();
        let _copies = if is_read && let ShardResponse::Answer(CommandResult { result: Ok(result), .. }) = &response {
            Some(
                budget
                    .reserve(member, account, ENCODING_COPIES * result_bytes(result))
                    .await?,
            )
        } else {
            None
        };
        let mut encoded = member_call::encode(response).await;
        if is_read && encoded.len() > ANSWER_BYTES_MAX {
            return Err(KeyspaceError::TooLarge);
        }
        budget.charge(account, encoded.len() as u64).attach([&mut encoded]);
        Ok(encoded)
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
