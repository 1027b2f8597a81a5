//! Everything that a member routes requests with.

use crate::health::defers_to_peers;
use crate::keyspace::cross_shard::CrossShard;
use crate::leases::lessors::Lessors;
use crate::leases::message::LeaseRequest;
use crate::leases::renewals::Renewals;
use crate::limits::tenants::memory::{MemoryGrant, Reservation};
use crate::limits::write_admission::{WriteAdmission, WriteCost, admitted_within};
use crate::platform::Platform;
use crate::replicas::local::{LocalReplicas, executed, refused};
use crate::revisions::sequencers::Sequencers;
use crate::revisions::settled_reads::SettledReads;
use crate::revisions::shared_allocations::SharedAllocations;
use crate::rpc::forwarding::RequestForwarder;
use crate::rpc::message::{ReadTerms, ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use crate::shard_map::ShardMapCache;
use crate::watch::Watches;
use althing_raft::ids::GroupId;
use althing_shard::{AllocationId, Event};
use althing_store::KeyspaceError;
use althing_store::codec::decode_command;
use althing_store::ops::{OpError, Revision};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// For a command with a shorter wait. Weighing takes time too, and earlier releases send a millisecond only to find the leader.
const ADMISSION_TIME_MIN: Duration = Duration::from_millis(250);

/// The parts of one member's request layer.
pub struct RequestLayer<P> {
    /// What the layer runs on.
    pub platform: P,
    /// This member's replicas.
    pub local: LocalReplicas<P>,
    /// Its copy of the shard map.
    pub shard_maps: Arc<ShardMapCache<P>>,
    /// Asks replicas on other members.
    pub shard_client: Arc<ShardClient<P>>,
    /// Requests over several shards.
    pub cross_shard: Arc<CrossShard<P>>,
    /// The lessors of the keyspaces whose home this member leads.
    pub lessors: Arc<Lessors<P>>,
    /// Renewals of this member's clients.
    pub(crate) renewals: Arc<Renewals<P>>,
    /// The sequencers that this member leads.
    pub(crate) sequencers: Arc<Sequencers<P>>,
    /// The watches of its clients.
    pub(crate) watches: Arc<Watches<P>>,
    /// Reads that its own replicas answer in keyspaces of several shards.
    pub(crate) settled_reads: Arc<SettledReads<P>>,
    pub(crate) forwarder: Arc<RequestForwarder<P>>,
    pub(crate) admission: Arc<WriteAdmission<P>>,
    allocations: Arc<SharedAllocations<P>>,
}

impl<P: Platform> RequestLayer<P> {
    /// The layer of a process. `nonce` is a number that no other process of this member has, for the ids of its
    /// transactions.
    #[must_use]
    pub fn new(platform: P, nonce: u64) -> Arc<Self> {
        let local = LocalReplicas::new(platform.clone());
        let shard_maps = Arc::new(ShardMapCache::new(platform.clone()));
        let shard_client = Arc::new(ShardClient::new(platform.clone()));
        let cross_shard = Arc::new(CrossShard::new(
            platform.clone(),
            Arc::clone(&shard_maps),
            Arc::clone(&shard_client),
            nonce,
        ));
        let lessors = Lessors::new(
            platform.clone(),
            local.clone(),
            Arc::clone(&shard_maps),
            Arc::clone(&shard_client),
            Arc::clone(&cross_shard),
        );
        let watches = Arc::new(Watches::new(
            platform.clone(),
            Arc::clone(&shard_maps),
            Arc::clone(&shard_client),
            Arc::clone(&cross_shard.newest),
            nonce,
        ));
        let settled_reads = SettledReads::new(
            platform.clone(),
            Arc::clone(&shard_maps),
            Arc::clone(&cross_shard.newest),
            Arc::clone(&watches),
        );
        Arc::new(Self {
            forwarder: Arc::new(RequestForwarder::new(platform.clone(), Arc::clone(&shard_client))),
            allocations: Arc::new(SharedAllocations::new(platform.clone(), Arc::clone(&shard_client))),
            admission: Arc::new(WriteAdmission::new(platform.clone())),
            lessors: Arc::new(lessors),
            renewals: Arc::new(Renewals::new(platform.clone(), Arc::clone(&shard_client))),
            sequencers: Arc::new(Sequencers::new(platform.clone(), local.clone())),
            cross_shard,
            settled_reads: Arc::new(settled_reads),
            watches,
            platform,
            local,
            shard_maps,
            shard_client,
        })
    }

    /// Answers a request of a member on behalf of its clients. Commands about replicas are for
    /// [`crate::rpc::replica_service::ReplicaService`].
    pub async fn answer(&self, request: ShardRequest, grant: Option<MemoryGrant>) -> ShardResponse {
        if let Some(refusal) = self.refusal(&request) {
            return executed(Err(refusal));
        }
        match request {
            ShardRequest::Execute { group, command, wait } => self.execute(group, command, wait, grant).await,
            ShardRequest::Read { group, terms, txn } => match self.local.read(group, terms, txn, grant).await {
                Ok(answer) => ShardResponse::Answer(answer),
                Err(failure) => ShardResponse::Failure(failure),
            },
            ShardRequest::Stamp { group, count, witness } => match self.sequencers.stamp(group, count, witness).await {
                Ok(first) => ShardResponse::Stamp(first),
                Err(failure) => ShardResponse::Failure(failure),
            },
            ShardRequest::Newest {
                group,
                confirmed,
                witness,
            } => match self.sequencers.newest(group, confirmed, witness).await {
                Ok(newest) => ShardResponse::Newest(newest),
                Err(failure) => ShardResponse::Failure(failure),
            },
            ShardRequest::Lease { group, request } => Box::pin(self.lessors.answer(group, request)).await,
            ShardRequest::Watch(request) => Box::pin(self.watches.answer(request)).await,
            ShardRequest::Hash { group, query } => match self.local.hash(group, query).await {
                Ok(hash) => ShardResponse::Hash(hash),
                Err(KeyspaceError::Op(error)) => ShardResponse::Answer(refused(error)),
                Err(failure) => ShardResponse::Failure(failure),
            },
            ShardRequest::Batch { group, batch } => self
                .answer_batch(group, batch)
                .await
                .map_or_else(ShardResponse::Failure, ShardResponse::Batch),
            ShardRequest::Control(_) => ShardResponse::Failure(KeyspaceError::Stopped),
        }
    }

    /// Why a request is not begun: another replica is to answer it, or its lease needs room. Those that only a leader takes are
    /// refused by others in any case.
    fn refusal(&self, request: &ShardRequest) -> Option<KeyspaceError> {
        if let ShardRequest::Execute {
            group,
            wait: Duration::ZERO,
            ..
        }
        | ShardRequest::Read {
            group,
            terms: ReadTerms { settled: false, .. },
            ..
        }
        | ShardRequest::Hash { group, .. } = request
        {
            return defers_to_peers(&self.platform, *group).then_some(KeyspaceError::Stopped);
        }
        let ShardRequest::Lease { group, request } = request else {
            return None;
        };
        let is_full = (matches!(request, LeaseRequest::Grant { .. }) && self.admission.room(*group, false) == 0)
            || (matches!(request, LeaseRequest::Revoke { .. }) && self.platform.out_of_space());
        (is_full && self.local.led_term(*group).is_ok()).then(|| OpError::NoSpace.into())
    }

    async fn execute(
        &self,
        group: GroupId,
        command: Bytes,
        wait: Duration,
        grant: Option<MemoryGrant>,
    ) -> ShardResponse {
        // A member without clients of its own has not looked for the move yet.
        drop(self.shard_maps.current());
        if let Some(leader) = self.shard_maps.leader_if_leaving(group).filter(|_| wait.is_zero()) {
            // The caller's map may not list that leader yet.
            let request = ShardRequest::Execute { group, command, wait };
            let timeout = self.platform.deadline().since(self.platform.now());
            let relayed = Box::pin(self.shard_client.ask(group, &[leader], &request, timeout)).await;
            return relayed.unwrap_or_else(ShardResponse::Failure);
        }
        // Before admission: a follower must not use up the wait, nor refuse what its leader would take.
        if !wait.is_zero() && (self.local.led_term(group).is_err() || defers_to_peers(&self.platform, group)) {
            return ShardResponse::Failure(KeyspaceError::NotLeader);
        }
        let wait_end = (!wait.is_zero()).then(|| self.platform.now().after(wait));
        let admitted = async {
            let Ok(decoded) = decode_command(command.clone()) else {
                return Ok((None, Reservation::default()));
            };
            if let Some(grant) = grant {
                // Before admission, for which the repeated command would wait again.
                grant.check(self.local.response_bytes(group, &decoded).await?)?;
            }
            let cost = WriteCost::of(&decoded, command.len());
            let admitted = async {
                let permit = self.admission.admit(group, &decoded, command.len(), cost).await?;
                Ok((Some(permit), self.local.admit(group, &decoded).await?))
            };
            let limit = match cost {
                _ if !wait.is_zero() => wait.max(ADMISSION_TIME_MIN),
                WriteCost::Large => WriteCost::Large.patience(&self.platform, self.platform.deadline()),
                WriteCost::Small => return admitted.await,
            };
            Box::pin(admitted_within(&self.platform, limit, admitted)).await
        };
        let (permit, memory) = match admitted.await {
            Ok(admitted) => admitted,
            Err(refused) => return executed(Err(refused)),
        };
        let answer = if let Some(end) = wait_end {
            let left = end.since(self.platform.now());
            Box::pin(self.local.execute_in_turn(group, command, left)).await
        } else {
            self.local.execute(group, command).await
        };
        if let Some(permit) = permit.filter(|_| !matches!(answer, Err(KeyspaceError::Timeout))) {
            permit.end();
        }
        executed(answer.and_then(|mut answer| self.local.count_response(group, memory, &mut answer).map(|()| answer)))
    }

    /// Asks the sequencer of a shard that this member leads for revisions ([`althing_shard::Effect::Stamp`]). Returns
    /// what multi-Raft has to hear.
    pub async fn allocate(&self, group: GroupId, allocation: AllocationId, count: u32) -> Event {
        let first = self.ask_sequencer(group, count).await;
        Event::Stamped {
            group,
            allocation,
            first,
        }
    }

    /// The first of so many new revisions; `None` if the sequencer does not answer now.
    async fn ask_sequencer(&self, group: GroupId, count: u32) -> Option<Revision> {
        let shard_map = self.shard_maps.current();
        let (sequencer, replicas) = shard_map.sequencer_of(group)?;
        self.allocations.allocate(sequencer, replicas, count).await
    }
}
