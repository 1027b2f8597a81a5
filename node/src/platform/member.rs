//! What the request layer runs on in production: tokio, the connections to other members, and this node's event loop.

mod grants;
mod health;
mod lifecycle;
mod memory;
mod traces;

pub(crate) use lifecycle::start_born;

use crate::activity::{wait_for, waits_on, was_for};
use crate::clock::{self, Clock};
use crate::memory_limit::MemoryLimit;
use crate::node_info::NodeInfo;
use crate::platform::member_call;
use crate::platform::read_turns::{ReadSize, ReadTurns};
use crate::platform::trace_header::{context_of, parent_of};
use crate::platform::write_turns::{self, WriteTurns};
use crate::replica;
use crate::replica::handle::ReplicaHandle;
use crate::replica::membership::Membership;
use crate::replica::pending::Answer;
use crate::replica::steps::ReplicaSteps;
use crate::replica::thread_load::ThreadLoad;
use crate::runtime::bulk_threads;
use crate::setup::Setup;
use crate::storage::groups::{Groups, Store};
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::Tracer;
use crate::telemetry::metrics::{Metrics, OperationKind, Outcome, Proposal};
use crate::telemetry::timeline::Timeline;
use crate::transport::rpc::{CALL_TIMEOUT_MAX, CallKind, RpcClient, RpcError};
use althing_admin::activity::WaitPlace;
use althing_api::keyspace::KeyspaceError;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::SoftState;
use althing_raft::roster::Footprint;
use althing_routing::health::{MemberHealth, MemberVitals};
use althing_routing::keyspace::COMMAND_BYTES_MAX;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::limits::tenants::memory::{MemoryGrant, MemoryUse};
use althing_routing::platform::{
    CallError, ChangesAnswer, Env, GroupRequest, HashAnswer, Platform, PlatformEvent, ReplicaError, Replicas, Rpc,
    TraceParent, TxnAnswer,
};
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_routing::shard_map::ShardMap;
use althing_routing::task::Task;
use althing_routing::watch::Feeds;
use althing_shard::envelope::BootNonce;
use althing_shard::frame::PROTOCOL_VERSION;
use althing_shard::load::MemberCapacity;
use althing_shard::map::Work;
use althing_shard::multi_raft::Participation;
use althing_shard::{Done, Event, Refusal};
use althing_store::ops::{Range, Txn};
use althing_store::{ChangeQuery, CommandResult, HashQuery, Locks, RangeAnswer, SledStore, StoreError};
use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry::Context;
use opentelemetry::trace::{FutureExt, SpanKind};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::runtime::Handle;

/// From here on it is noted what a command has waited for: less makes no request slow.
const EXPLAINED_MIN: Duration = Duration::from_millis(20);
/// Callers expect `NoLeader` only after a wait for one, and may retry at once.
const SUPERSEDED_PAUSE: Duration = Duration::from_millis(100);

/// What a segment needs beside a command and the states of groups: 16 KiB for compactions, and less than one for
/// headers and the command's envelope.
const SEGMENT_OVERHEAD_BYTES: usize = 17 << 10;

/// Bytes of the largest command that a segment always holds. The states of groups may take half of it, and other
/// members may have more groups than this one.
pub(crate) fn largest_command(segment_bytes: u64) -> usize {
    let half = usize::try_from(segment_bytes / 2).unwrap_or(usize::MAX);
    half.saturating_sub(SEGMENT_OVERHEAD_BYTES).min(COMMAND_BYTES_MAX)
}

/// Answers requests of this member to itself. They need not become bytes, which large answers would wait for twice.
#[async_trait]
pub(crate) trait LocalService: Send + Sync + 'static {
    /// Answers one.
    async fn reply(&self, ask: ShardRequest, grant: Option<MemoryGrant>) -> ShardResponse;

    /// The map that it last routed by.
    fn shard_map(&self) -> Arc<ShardMap>;
}

/// This member, as its request layer uses it. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Member(Arc<Inner>);

struct Inner {
    node: Arc<NodeInfo>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    membership: Arc<Membership>,
    stores: Arc<Groups>,
    locks: Arc<LockQueues>,
    feeds: Arc<Feeds>,
    tenants: Arc<Tenants>,
    load: Arc<ThreadLoad>,
    health: Arc<MemberHealth>,
    read_turns: ReadTurns,
    write_turns: WriteTurns,
    steps: Arc<ReplicaSteps>,
    rpc: Arc<RpcClient>,
    metrics: Arc<Metrics>,
    clock: Clock,
    /// Weak, because it may well ask others.
    here: OnceLock<Weak<dyn LocalService>>,
    tracer: Tracer,
    boot: BootNonce,
    volume: Arc<VolumeStatus>,
    memory_limit: Arc<MemoryLimit>,
    command_bytes_max: usize,
    client_pools: memory::PoolCapacities,
    /// Where long tasks run. Most others begin on a thread that serves sockets, and stay there.
    runtime: Handle,
}

impl Member {
    /// Long tasks run on the runtime that calls this.
    #[must_use]
    pub(crate) fn new(
        setup: &Setup,
        replicas: &replica::Replicas,
        steps: Arc<ReplicaSteps>,
        rpc: Arc<RpcClient>,
        volume: Arc<VolumeStatus>,
        boot: u64,
    ) -> Self {
        if let Some(bytes) = setup.config.quota_bytes {
            replicas.tenants.assume_default_quota(bytes);
        }
        Self(Arc::new(Inner {
            node: Arc::clone(&setup.node),
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            membership: Arc::clone(&replicas.membership),
            stores: Arc::clone(&replicas.stores),
            locks: Arc::clone(&replicas.locks),
            feeds: Arc::clone(&replicas.feeds),
            tenants: Arc::clone(&replicas.tenants),
            read_turns: ReadTurns::default(),
            write_turns: WriteTurns::default(),
            load: Arc::clone(&replicas.load),
            health: Arc::clone(&replicas.health),
            steps,
            rpc,
            metrics: Arc::clone(&setup.metrics),
            clock: setup.clock,
            here: OnceLock::new(),
            tracer: setup.tracer.clone(),
            boot: BootNonce(boot),
            volume,
            memory_limit: Arc::clone(&setup.memory_limit),
            command_bytes_max: largest_command(setup.config.wal_segment_bytes),
            client_pools: memory::PoolCapacities {
                requests: setup.budgets.requests as u64,
                watch_keys: setup.budgets.watch_keys(),
            },
            runtime: Handle::current(),
        }))
    }

    /// From now on this member is asked directly, for as long as what answers is kept. The first one stays.
    pub(crate) fn answer_here_by(&self, here: &Arc<impl LocalService>) {
        let weak: Weak<dyn LocalService> = Arc::downgrade(here) as Weak<dyn LocalService>;
        // A second one would answer the same.
        let _ = self.0.here.set(weak);
    }

    async fn call_peer(
        &self,
        member: MemberId,
        request: &ShardRequest,
        grant: Option<MemoryGrant>,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        let _asks = wait_for(WaitPlace::OtherMember);
        let kind = if request.waits_for_news() {
            CallKind::Waits
        } else {
            CallKind::Prompt
        };
        let grant = grant.filter(|_| self.0.node.protocol() == PROTOCOL_VERSION);
        let span = self.call_span(request, SpanKind::Client, member);
        let body = Self::encode_call(request.encode_granting(grant), span.as_ref());
        let expected_bytes = grant
            .and_then(|grant| usize::try_from(grant.0).ok())
            .unwrap_or_default();
        let answer = self
            .0
            .rpc
            .call_expecting(member, kind, body, expected_bytes, timeout)
            .await;
        let answer = answer
            .inspect_err(|error| traces::mark_failed(span.as_ref(), error))
            .map_err(|error| no_answer(&error))?;
        Ok(member_call::decode(answer).await?)
    }

    /// Does what may read much on another thread. Keyspaces take turns, if there are several.
    async fn read<T: Send + 'static>(
        &self,
        group: GroupId,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, KeyspaceError> {
        self.read_in_turn(group, ReadSize::Small, read).await
    }

    /// As `read`. Reads that may be large take turns with one keyspace too, which leaves threads for single keys.
    async fn read_in_turn<T: Send + 'static>(
        &self,
        group: GroupId,
        size: ReadSize,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, KeyspaceError> {
        let _reads = wait_for(WaitPlace::Read);
        let shares = self.0.tenants.shares();
        if shares.are_one() && size == ReadSize::Small {
            return elsewhere(read).await;
        }
        let turn = self.0.read_turns.begin(shares.of(group), size).await?;
        let threads = match size {
            ReadSize::Small => Handle::current(),
            ReadSize::Large => bulk_threads().clone(),
        };
        run_on(&threads, move || {
            // It ends with the read, also if the client has gone before.
            let _turn = turn;
            read()
        })
        .await
    }

    /// Notes what a command has waited for, which counted as waiting for other members until now. Nearly all commands are fast, and pay for a
    /// comparison.
    fn explain(&self, timeline: &Timeline) {
        let (Some(committed), Some(applied)) = (timeline.committed, timeline.applied) else {
            return;
        };
        if applied.saturating_duration_since(timeline.submitted) < EXPLAINED_MIN {
            return;
        }
        let proposed = timeline.proposed.unwrap_or(timeline.submitted);
        let sync = timeline.write.and_then(|write| self.0.replicas.sync_of(write));
        // If a majority was faster, this disk has kept nothing waiting.
        let synced = sync.map(|(_, ended)| ended).filter(|ended| *ended <= committed);
        for (place, from, to) in [
            (WaitPlace::EventLoop, timeline.submitted, proposed),
            (WaitPlace::Disk, proposed, synced.unwrap_or(proposed)),
            (WaitPlace::Apply, committed, applied),
        ] {
            was_for(WaitPlace::Quorum, place, to.saturating_duration_since(from));
        }
    }

    /// Lost members that return after a recovery may form a quorum again. What that acknowledges would be lost, and what it
    /// confirms is outdated.
    async fn refuse_if_superseded(&self) -> Result<(), ReplicaError> {
        if self.0.membership.superseded_by().is_none() {
            return Ok(());
        }
        Box::pin(tokio::time::sleep(SUPERSEDED_PAUSE)).await;
        Err(ReplicaError::Refused(Refusal::NoLeader))
    }

    fn count(&self, group: GroupId, outcome: Outcome) {
        let proposal = Proposal {
            shard: group.0,
            outcome,
        };
        self.0.metrics.proposals.get_or_create(&proposal).inc();
    }
}

/// A store that fails cannot answer; the details are for the log, not for clients.
pub(crate) fn broken(error: &StoreError) -> KeyspaceError {
    tracing::error!(%error, "the state store failed a read");
    KeyspaceError::Stopped
}

/// Does what may read much of the disk on another thread: this one has other requests to serve meanwhile.
pub(crate) async fn elsewhere<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, KeyspaceError> {
    run_on(&Handle::current(), work).await
}

async fn run_on<T: Send + 'static>(
    threads: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, KeyspaceError> {
    threads.spawn_blocking(work).await.map_err(|error| {
        tracing::error!(%error, "a read ended early");
        KeyspaceError::Stopped
    })
}

fn no_answer(error: &RpcError) -> CallError {
    if error.may_have_happened() {
        CallError::Unknown(error.to_string())
    } else {
        CallError::NotSent(error.to_string())
    }
}

impl Env for Member {
    fn now(&self) -> Now {
        self.0.clock.now()
    }

    async fn sleep(&self, wait: Duration) {
        // Requests sleep between their tries, and while they wait for locks or for several shards.
        let _sleeps = wait_for(WaitPlace::Shards);
        tokio::time::sleep(wait).await;
    }

    fn wall_seconds(&self) -> u64 {
        clock::wall_seconds()
    }
}

impl Rpc for Member {
    async fn call(
        &self,
        member: MemberId,
        request: ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        if member == self.0.node.me {
            // What it waits for here is noted where it waits.
            let here = self.0.here.get().and_then(Weak::upgrade);
            let here = here.ok_or_else(|| no_answer(&RpcError::Stopped))?;
            let _span = if let ShardRequest::Stamp { group, .. } = &request {
                self.stage_span("sequencer", *group)
            } else {
                None
            };
            let reply = tokio::time::timeout(timeout.min(CALL_TIMEOUT_MAX), here.reply(request, None)).await;
            return reply.map_err(|_| no_answer(&RpcError::Timeout(member)));
        }
        self.call_within(member, request, timeout).await
    }

    fn notify(&self, member: MemberId, request: ShardRequest) -> bool {
        self.0.rpc.notify(member, request.encode())
    }
}

impl Replicas for Member {
    type Engine = SledStore;

    fn me(&self) -> MemberId {
        self.0.node.me
    }

    fn has_cluster(&self) -> bool {
        self.0.node.cluster().is_some()
    }

    fn deadline(&self) -> Now {
        self.0.replicas.deadline()
    }

    fn soft(&self, group: GroupId) -> Option<SoftState> {
        self.0.status.soft(group)
    }

    fn softs(&self) -> BTreeMap<GroupId, SoftState> {
        self.0.status.softs()
    }

    fn led_groups(&self) -> Vec<GroupId> {
        self.0.status.led_groups()
    }

    fn leaderless_groups(&self) -> Vec<GroupId> {
        self.0.status.leaderless_groups()
    }

    fn health(&self) -> Option<&MemberHealth> {
        Some(&self.0.health)
    }

    fn has_left(&self) -> bool {
        self.0.membership.has_left()
    }

    fn member_removals(&self) -> u64 {
        self.0.status.member_removals()
    }

    fn is_voter(&self, group: GroupId) -> bool {
        self.0.status.is_voter(group)
    }

    fn store(&self, group: GroupId) -> Option<Arc<Store>> {
        self.0.stores.get(group)
    }

    fn lacks_state(&self, group: GroupId) -> bool {
        self.0.stores.lacks_state(group)
    }

    fn locks(&self) -> &LockQueues {
        &self.0.locks
    }

    fn feeds(&self) -> &Feeds {
        &self.0.feeds
    }

    fn tenants(&self) -> &Tenants {
        &self.0.tenants
    }

    async fn propose(&self, group: GroupId, command: Bytes) -> Result<CommandResult, ReplicaError> {
        self.refuse_if_superseded().await?;
        self.refuse_if_suspended(group)?;
        let _counted = self.0.metrics.pending(group.0);
        let answer = {
            let _proposes = wait_for(WaitPlace::Quorum);
            let announce = |request| self.announce_command(group, request);
            if command.len() > write_turns::UNIT_BYTES
                && let Some(share) = self.0.tenants.contended_share(group)
            {
                let bytes = command.len();
                let write = async { self.0.replicas.propose(group, command, announce).await };
                let in_turn = Box::pin(self.0.write_turns.run(group, share, bytes, write)).await;
                in_turn.unwrap_or(Ok(Answer::Host(Err(Refusal::TooManyRequests))))
            } else {
                self.0.write_turns.note_small_write(group);
                self.0.replicas.propose(group, command, announce).await
            }
        };
        match answer {
            Ok(Answer::Applied(result, timeline, _unread)) => {
                self.count(group, Outcome::applied);
                self.explain(&timeline);
                self.add_command_spans(group, &timeline);
                Ok(result)
            }
            Ok(Answer::Host(Err(refusal))) => {
                self.count(
                    group,
                    match refusal {
                        Refusal::LeaderChanged | Refusal::Timeout => Outcome::unknown,
                        Refusal::NoLeader
                        | Refusal::NoStamp
                        | Refusal::NotLeader { .. }
                        | Refusal::TooManyRequests
                        | Refusal::Conflict { .. }
                        | Refusal::ChangeInFlight
                        | Refusal::ChangeInvalid
                        | Refusal::LearnerBehind
                        | Refusal::BadTransferee
                        | Refusal::SpecInvalid(_)
                        | Refusal::Learner
                        | Refusal::NotMember
                        | Refusal::NoGroup => Outcome::refused,
                    },
                );
                Err(ReplicaError::Refused(refusal))
            }
            Ok(Answer::Host(Ok(
                Done::Read { .. } | Done::Configured { .. } | Done::ReadsSet { .. } | Done::Transferred { .. },
            ))) => {
                unreachable!("invariant: commands are answered by the state machine")
            }
            Err(error) => {
                self.count(group, Outcome::unknown);
                Err(error)
            }
        }
    }

    async fn catch_up(&self, group: GroupId, footprint: Footprint) -> Result<(), ReplicaError> {
        // Users still log in, to save keys that the survivors lack.
        if group != GroupId::META {
            self.refuse_if_superseded().await?;
        }
        self.refuse_if_suspended(group)?;
        let _confirms = wait_for(WaitPlace::Quorum);
        let _span = self.stage_span("read index", group);
        self.0.replicas.catch_up(group, footprint).await
    }

    async fn ask(&self, group: GroupId, request: GroupRequest) -> Result<Done, ReplicaError> {
        if group != GroupId::META {
            self.refuse_if_superseded().await?;
        }
        // A new replica would get the entry too.
        if matches!(request, GroupRequest::Resolve { .. } | GroupRequest::Configure { .. }) {
            self.refuse_if_suspended(group)?;
        }
        let _asks = wait_for(WaitPlace::Quorum);
        self.0.replicas.request(group, request).await
    }

    fn tell(&self, event: Event) {
        self.0.replicas.tell(event);
    }

    async fn range(
        &self,
        store: Arc<Store>,
        range: Range,
        locks: Locks,
    ) -> Result<Result<RangeAnswer, StoreError>, KeyspaceError> {
        self.read_within(
            (store.group(), MemoryUse::Range, None),
            ReadSize::of_range(&range),
            move |fits| store.range_within(&range, locks, fits),
            |memory, answer| {
                if let Ok((_, found)) = answer {
                    memory.attach(found.kvs.iter_mut().map(|kv| &mut kv.key));
                }
            },
        )
        .await
    }

    async fn read_txn(
        &self,
        store: Arc<Store>,
        txn: Txn,
        locks: Locks,
        grant: Option<MemoryGrant>,
    ) -> Result<Result<TxnAnswer, StoreError>, KeyspaceError> {
        let purpose = grant.map_or(MemoryUse::Response, |_| MemoryUse::Copy);
        self.read_within(
            (store.group(), purpose, grant),
            ReadSize::of_txn(&txn),
            move |fits| store.read_txn_within(&txn, locks, fits),
            |memory, answer| {
                if let Ok((_, result)) = answer {
                    memory.attach_to_result(result);
                }
            },
        )
        .await
    }

    async fn changes(
        &self,
        store: Arc<Store>,
        query: ChangeQuery,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        self.read(store.group(), move || store.changes(&query)).await
    }

    async fn read_with<T: Send + 'static>(
        &self,
        store: Arc<Store>,
        read: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, KeyspaceError> {
        self.read(store.group(), move || read(&store)).await
    }

    async fn changes_within(
        &self,
        store: Arc<Store>,
        query: ChangeQuery,
        revision_bytes_max: usize,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        self.read(store.group(), move || store.changes_within(&query, revision_bytes_max))
            .await
    }

    async fn hash(&self, store: Arc<Store>, query: HashQuery) -> Result<Result<HashAnswer, StoreError>, KeyspaceError> {
        self.read_in_turn(store.group(), ReadSize::Large, move || store.hash(query))
            .await
    }
}

/// An operation's kind, as it is counted.
fn kind(work: &Work) -> OperationKind {
    match work {
        Work::Create { .. } => OperationKind::Create,
        Work::Sequence { .. } => OperationKind::Sequence,
        Work::Split { .. } => OperationKind::Split,
        Work::Merge { .. } => OperationKind::Merge,
        Work::Move { .. } => OperationKind::Move,
    }
}

impl Platform for Member {
    fn spawn(&self, task: Task<Self>) {
        let parent = task.serves_one_request().then(|| self.trace_parent());
        self.spawn_in_trace(task, parent.flatten());
    }

    fn spawn_in_trace(&self, task: Task<Self>, parent: Option<TraceParent>) {
        if task.is_long() {
            self.0.runtime.spawn(task.run());
        } else if let Some(parent) = parent {
            tokio::spawn(task.run().with_context(context_of(parent)));
        } else {
            tokio::spawn(task.run());
        }
    }

    fn trace_parent(&self) -> Option<TraceParent> {
        self.0.tracer.of_request().map(|_| Context::map_current(parent_of))
    }

    fn is_busy(&self) -> bool {
        self.0.load.is_busy()
    }

    fn cpu_wait(&self) -> Duration {
        self.0.load.cpu_wait()
    }

    fn out_of_space(&self) -> bool {
        self.0.volume.out_of_space()
    }

    fn short_of_memory(&self) -> bool {
        self.0.memory_limit.is_reached()
    }

    fn capacity(&self) -> Option<MemberCapacity> {
        Some(self.measure_capacity())
    }

    fn disk_room(&self) -> u64 {
        self.0.volume.room()
    }

    fn vitals(&self) -> MemberVitals {
        self.take_vitals()
    }

    fn set_participation(&self, group: GroupId, participation: Participation) {
        self.0.replicas.set_participation(group, participation);
    }

    fn deletion_bytes_max(&self) -> u64 {
        self.0.memory_limit.deletion_bytes_max()
    }

    fn command_bytes_max(&self) -> usize {
        self.0.command_bytes_max
    }

    fn note(&self, happened: PlatformEvent<'_>) {
        if let PlatformEvent::StoreFailed(error) = happened {
            self.0.stores.damage.note(error);
        }
        if matches!(happened, PlatformEvent::CrossShardWrite) {
            // A task of its own writes. The request only waits for the outcome.
            waits_on(WaitPlace::Shards);
        }
        if matches!(happened, PlatformEvent::SettledRead) {
            // The same for what leaders say.
            waits_on(WaitPlace::Quorum);
        }
        if matches!(happened, PlatformEvent::Forwarded) {
            waits_on(WaitPlace::OtherMember);
        }
        if let PlatformEvent::Scheduling(map) = happened {
            let operations = map.map(|map| {
                let operations = map.operations.iter();
                operations
                    .map(|(id, operation)| (id.0, kind(&operation.work)))
                    .collect()
            });
            self.0.metrics.see_operations(operations);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_command_follows_the_size_of_segments() {
        // The smallest segment holds the users of a keyspace, and a request of the default size.
        assert!((1_900_000..2 << 20).contains(&largest_command(4 << 20)));
        assert_eq!(largest_command(64 << 20), COMMAND_BYTES_MAX);
    }
}
