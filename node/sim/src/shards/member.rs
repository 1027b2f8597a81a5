//! One process of one node, as the request layer (`althing_routing`) uses it: simulated time, calls and replicas around
//! the same code as in production.

use super::checker::Ask;
use super::{Simulation, Todo};
use crate::testbed::conditions::MS;
use crate::world::process::{Process, Said, Store, Waiter};
use crate::world::task::{Answer, promise};
use crate::world::todo::ProcessTodo;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::{RequestId, SoftState};
use althing_raft::roster::Footprint;
use althing_routing::health::{MemberHealth, MemberVitals, Sickness};
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::limits::tenants::memory::MemoryGrant;
use althing_routing::platform::{
    CallError, ChangesAnswer, Env, GroupRequest, HashAnswer, Platform, PlatformEvent, ReplicaError, Replicas, Rpc,
    TxnAnswer,
};
use althing_routing::replicas::lifecycle::ReplicaRegister;
use althing_routing::request_layer::RequestLayer;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_routing::rpc::replica_service::ReplicaService;
use althing_routing::scheduler::Scheduler;
use althing_routing::task::Task;
use althing_routing::watch::Feeds;
use althing_shard::load::MemberCapacity;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::Participation;
use althing_shard::{Done, Event};
use althing_store::ops::{Range, Revision, Txn};
use althing_store::{ChangeQuery, CommandResult, HashQuery, KeyspaceError, Locks, MemStore, RangeAnswer, StoreError};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Stands for automatic compactions, among the numbers of clients.
const COMPACTOR: u32 = u32::MAX;

/// One process of one node, for its tasks.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) simulation: Rc<Simulation>,
    pub(crate) number: usize,
    pub(crate) boot: u64,
    /// Requests that wait for locks.
    pub(crate) locks: Arc<LockQueues>,
    /// Shards whose changes are waited for.
    pub(crate) feeds: Arc<Feeds>,
    /// The keyspaces that share the node.
    pub(crate) tenants: Arc<Tenants>,
    pub(crate) health: Arc<MemberHealth>,
    /// What is remembered of replicas that come and go.
    pub(crate) register: Arc<ReplicaRegister>,
}

/// A process with its request layer.
pub(crate) struct Shell {
    pub(crate) node: Node,
    pub(crate) layer: Arc<RequestLayer<Node>>,
    pub(crate) keyspace: KeyspaceRouter<Node>,
    /// Of the other keyspaces.
    pub(super) routers: RefCell<BTreeMap<KeyspaceId, Rc<KeyspaceRouter<Node>>>>,
    pub(crate) scheduler: Arc<Scheduler<Node>>,
    replicas: ReplicaService<Node>,
}

impl Shell {
    pub(crate) fn new(node: Node, nonce: u64) -> Self {
        let layer = RequestLayer::new(node.clone(), nonce);
        let limits = node.simulation.world.borrow().scenario.limits;
        Self {
            scheduler: Scheduler::new(&layer, limits),
            replicas: ReplicaService::new(Arc::clone(&layer)),
            keyspace: KeyspaceRouter::new(KeyspaceId::FIRST, &layer),
            routers: RefCell::default(),
            node,
            layer,
        }
    }

    /// Answers a request of another node, or of this one.
    pub(crate) async fn answer(&self, request: ShardRequest) -> ShardResponse {
        match request {
            ShardRequest::Control(json) => ShardResponse::Control(self.replicas.answer(&json).await),
            ShardRequest::Execute { .. }
            | ShardRequest::Read { .. }
            | ShardRequest::Stamp { .. }
            | ShardRequest::Newest { .. }
            | ShardRequest::Lease { .. }
            | ShardRequest::Watch(_)
            | ShardRequest::Batch { .. }
            | ShardRequest::Hash { .. } => self.layer.answer(request, None).await,
        }
    }
}

pub(crate) fn nanos(wait: Duration) -> u64 {
    u64::try_from(wait.as_nanos()).expect("invariant: runs last minutes")
}

impl Node {
    /// Does something with the process, if it is still the same one.
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut Process) -> T) -> Option<T> {
        let mut world = self.simulation.world.borrow_mut();
        let machine = &mut world.machines[self.number];
        (machine.boot == self.boot).then_some(())?;
        machine.process.as_mut().map(act)
    }

    pub(crate) fn pause(&self, wait: u64) -> Answer<()> {
        self.simulation.sleep(Some(self.number), wait)
    }

    async fn ask_multi_raft(&self, event: impl FnOnce(RequestId, Now) -> Event) -> Result<Said, ReplicaError> {
        let (said, answer) = promise();
        let deadline = self.deadline();
        let request = self.with(|process| process.request(Waiter::Task(said)));
        self.tell(event(request.ok_or(ReplicaError::Stopped)?, deadline));
        answer.await.ok_or(ReplicaError::Stopped)
    }

    /// Sends multi-Raft a request that it answers itself.
    async fn ask_for(&self, event: impl FnOnce(RequestId, Now) -> Event) -> Result<Done, ReplicaError> {
        match self.ask_multi_raft(event).await? {
            Said::Host(result) => result.map_err(ReplicaError::Refused),
            Said::Applied(_) => unreachable!("invariant: only commands are answered by the state machine"),
        }
    }

    /// Another thread reads the state, and may be late.
    async fn read_late(&self) {
        let wait = {
            let mut world = self.simulation.world.borrow_mut();
            let latest = world.scenario.serve_max;
            world.machines[self.number].rng.below(latest)
        };
        if wait > 0 {
            self.pause(wait).await;
        }
    }
}

impl Env for Node {
    fn now(&self) -> Now {
        let world = self.simulation.world.borrow();
        world.machines[self.number].clock.local(world.now)
    }

    async fn sleep(&self, wait: Duration) {
        self.pause(nanos(wait)).await;
    }

    fn wall_seconds(&self) -> u64 {
        self.simulation.world.borrow().now / (1000 * MS)
    }
}

impl Rpc for Node {
    async fn call(
        &self,
        member: MemberId,
        request: ShardRequest,
        timeout: Duration,
    ) -> Result<ShardResponse, CallError> {
        self.send_request(member, request, nanos(timeout)).await
    }

    fn notify(&self, member: MemberId, request: ShardRequest) -> bool {
        self.send_notification(member, request)
    }
}

impl Replicas for Node {
    type Engine = MemStore;

    fn me(&self) -> MemberId {
        self.simulation.world.borrow().machines[self.number].member
    }

    fn has_cluster(&self) -> bool {
        true
    }

    fn deadline(&self) -> Now {
        let patience = self.simulation.world.borrow().scenario.patience;
        self.now().after(Duration::from_nanos(patience))
    }

    fn soft(&self, group: GroupId) -> Option<SoftState> {
        self.with(|process| process.status.soft(group)).flatten()
    }

    fn softs(&self) -> BTreeMap<GroupId, SoftState> {
        self.with(|process| process.status.softs()).unwrap_or_default()
    }

    fn leaderless_groups(&self) -> Vec<GroupId> {
        self.with(|process| process.status.leaderless_groups())
            .unwrap_or_default()
    }

    fn health(&self) -> Option<&MemberHealth> {
        Some(&self.health)
    }

    fn has_left(&self) -> bool {
        self.with(|process| process.status.has_left()).unwrap_or_default()
    }

    fn member_removals(&self) -> u64 {
        self.with(|process| process.status.member_removals())
            .unwrap_or_default()
    }

    fn is_voter(&self, group: GroupId) -> bool {
        self.with(|process| process.status.is_voter(group)).unwrap_or_default()
    }

    fn store(&self, group: GroupId) -> Option<Arc<Store>> {
        self.with(|process| process.groups.get(&group).map(Arc::clone))
            .flatten()
    }

    fn locks(&self) -> &LockQueues {
        &self.locks
    }

    fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    fn tenants(&self) -> &Tenants {
        &self.tenants
    }

    async fn propose(&self, group: GroupId, command: Bytes) -> Result<CommandResult, ReplicaError> {
        let said = self.ask_multi_raft(|request, deadline| Event::Propose {
            request,
            group,
            command,
            deadline,
        });
        match said.await? {
            Said::Applied(result) => Ok(result),
            Said::Host(Err(refusal)) => Err(ReplicaError::Refused(refusal)),
            Said::Host(Ok(_)) => unreachable!("invariant: commands are answered by the state machine"),
        }
    }

    async fn catch_up(&self, group: GroupId, footprint: Footprint) -> Result<(), ReplicaError> {
        let done = self.ask_for(|request, deadline| Event::Read {
            request,
            group,
            footprint,
            deadline,
        });
        done.await.map(|_| ())
    }

    async fn ask(&self, group: GroupId, request: GroupRequest) -> Result<Done, ReplicaError> {
        self.ask_for(|id, deadline| request.event(group, id, deadline)).await
    }

    fn tell(&self, event: Event) {
        let tell = Todo::Process {
            machine: self.number,
            boot: self.boot,
            todo: ProcessTodo::Tell(event),
        };
        self.simulation.world.borrow_mut().later(0, tell);
    }

    async fn range(
        &self,
        store: Arc<Store>,
        range: Range,
        locks: Locks,
    ) -> Result<Result<RangeAnswer, StoreError>, KeyspaceError> {
        self.read_late().await;
        Ok(store.range_with(&range, locks))
    }

    async fn read_txn(
        &self,
        store: Arc<Store>,
        txn: Txn,
        locks: Locks,
        _: Option<MemoryGrant>,
    ) -> Result<Result<TxnAnswer, StoreError>, KeyspaceError> {
        self.read_late().await;
        Ok(store.read_txn_with(&txn, locks))
    }

    async fn changes(
        &self,
        store: Arc<Store>,
        query: ChangeQuery,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        self.read_late().await;
        Ok(store.changes(&query))
    }

    async fn hash(&self, store: Arc<Store>, query: HashQuery) -> Result<Result<HashAnswer, StoreError>, KeyspaceError> {
        self.read_late().await;
        Ok(store.hash(query))
    }
}

impl Platform for Node {
    fn spawn(&self, task: Task<Self>) {
        self.simulation.tasks.spawn(Some(self.number), task.run());
    }

    fn short_of_memory(&self) -> bool {
        self.vitals().index_room == 0
    }

    fn disk_room(&self) -> u64 {
        self.vitals().disk_room
    }

    fn vitals(&self) -> MemberVitals {
        let (world, mut vitals) = (self.simulation.world.borrow(), MemberVitals::healthy());
        let machine = &world.machines[self.number];
        if let Some(process) = &machine.process {
            vitals.disk_wait_millis = process
                .stall_watch
                .disk_wait_millis(world.now, world.scenario.conditions.election_timeout);
        }
        let room = |shortage| {
            if machine.shortage == Some(shortage) {
                0
            } else {
                u64::MAX
            }
        };
        (vitals.disk_room, vitals.index_room) = (room(Sickness::VolumeFull), room(Sickness::MemoryFull));
        vitals.is_exhausted = machine.shortage.is_some();
        vitals
    }

    fn set_participation(&self, group: GroupId, participation: Participation) {
        let now = self.now();
        if self
            .with(|process| process.multi_raft.set_participation(now, group, participation))
            .is_some()
        {
            self.simulation.world.borrow_mut().poll(self.number, Vec::new());
        }
    }

    fn capacity(&self) -> Option<MemberCapacity> {
        self.health
            .sickness()
            .map(|_| MemberCapacity::new(u64::MAX, u64::MAX, []).with_health(true, []))
    }

    fn is_busy(&self) -> bool {
        let world = self.simulation.world.borrow();
        world.scenario.is_busy(self.number, world.now)
    }

    fn note(&self, happened: PlatformEvent<'_>) {
        let mut world = self.simulation.world.borrow_mut();
        match happened {
            PlatformEvent::Refused(error) => world.counts.add_refusal(error),
            PlatformEvent::Batched(count) => world.counts.batched += count as u64,
            PlatformEvent::Forwarded => world.counts.forwarded += 1,
            PlatformEvent::Queued => world.counts.queued += 1,
            PlatformEvent::CrossShardWrite => world.counts.spread += 1,
            PlatformEvent::CrossShardRead => world.counts.snapshots += 1,
            PlatformEvent::SettledRead => world.counts.settled += 1,
            PlatformEvent::Recovery => world.counts.recoveries += 1,
            PlatformEvent::Compacting(Revision(revision)) => {
                let now = world.now;
                // As if a client had asked for it and never heard of it.
                world.checker.begin(COMPACTOR, Ask::Compact { revision }, now);
            }
            PlatformEvent::StoreFailed(error) => world.violation(format!("a state machine cannot be read: {error}")),
            PlatformEvent::MapFailed(error) => world.violation(format!("the shard map cannot be read: {error}")),
            PlatformEvent::Scheduling(_) => {}
            PlatformEvent::Planned(plan, map) => world.note_plan(plan, map),
            PlatformEvent::Stepped(reason, failure) => {
                let now = world.now;
                world
                    .trace
                    .note(now, self.number as u64, "step", &[], || match failure {
                        None => format!("done: {reason}"),
                        Some(failure) => format!("not done: {reason}: {failure}"),
                    });
            }
            PlatformEvent::Opened(_) => world.counts.opened += 1,
            PlatformEvent::Created(group) => {
                world.counts.created += 1;
                let config = ConfigState {
                    voters: [world.machines[self.number].member].into(),
                    ..ConfigState::default()
                };
                world.invariants(group).born(config);
            }
            PlatformEvent::SplitOff(group, config) => world.invariants(group).born(config.clone()),
            PlatformEvent::Closed { group, for_good } => {
                world.counts.closed += 1;
                let member = world.machines[self.number].member;
                world.invariants(group).left(member, for_good);
            }
        }
    }
}
