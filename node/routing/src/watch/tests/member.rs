//! Members in memory: what is written is applied at once, and time passes only when all tasks wait.

use crate::keyspace::lock_queues::LockQueues;
use crate::limits::tenants::Tenants;
use crate::platform::{
    CallError, ChangesAnswer, Env, GroupRequest, HashAnswer, Lifecycle, Platform, ReplicaError, Replicas, Rpc, Store,
    TxnAnswer,
};
use crate::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use crate::request_layer::RequestLayer;
use crate::rpc::message::{Newest, ShardRequest, ShardResponse};
use crate::rpc::replica_command::ViewDto;
use crate::rpc::replica_query::ReplicaQuery;
use crate::stand_in::{common_replicas, fixed_replicas};
use crate::task::Task;
use crate::watch::{Feeds, WatchRequest, WatchSession};
use althing_raft::entry::{ConfigState, SnapshotMeta};
use althing_raft::ids::{GroupId, LogPosition, MemberId, Now, Term};
use althing_raft::io::{Role, SoftState, Start};
use althing_raft::roster::Footprint;
use althing_shard::map::{MemberRecord, ShardRecord};
use althing_shard::meta::{MetaChange, MetaState};
use althing_shard::multi_raft::GroupView;
use althing_shard::{Done, Event};
use althing_store::ops::{Command, Put, Range, Revision, Txn};
use althing_store::watch::WatchUpdate;
use althing_store::{
    ApplyItem, ChangeQuery, CommandResult, HashQuery, KeyspaceError, Locks, MemStore, Mvcc, RangeAnswer, StoreError,
    Sweep,
};
use althing_wal::GroupWrite;
use bytes::Bytes;
use futures::executor::LocalPool;
use futures::task::LocalSpawnExt;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The member that has all replicas.
const VOTER: MemberId = MemberId(1);

#[derive(Default)]
pub(super) struct World {
    register: ReplicaRegister,
    locks: LockQueues,
    feeds: Feeds,
    pub(super) tenants: Tenants,
    stores: Mutex<BTreeMap<GroupId, Arc<Mvcc<MemStore>>>>,
    now: AtomicU64,
    timers: Mutex<Vec<(Now, Waker)>>,
    tasks: Mutex<Vec<Task<Member>>>,
    /// Tasks that no socket may wait for.
    long_tasks: AtomicUsize,
    /// Reads from history that may have taken long.
    reads: AtomicUsize,
    /// For each question to a shard's leader how far the shard is: the term that the member knew.
    resolves: Mutex<Vec<Term>>,
    /// How often the sequencer was asked. Each time all groups get a new term.
    questions: AtomicU64,
    /// The newest revision of the sequencer.
    newest: AtomicI64,
    /// No call is answered.
    silent: AtomicBool,
    /// No replica knows a leader.
    leaderless: AtomicBool,
    busy: AtomicBool,
    /// The members without replicas, which get pushes.
    subscribers: Mutex<Vec<Weak<RequestLayer<Member>>>>,
    pub(super) loses_pushes: AtomicBool,
    pub(super) calls: AtomicUsize,
    pub(super) pushed_events: AtomicUsize,
    /// Answers calls.
    voter: OnceLock<Arc<RequestLayer<Member>>>,
}

/// A member with all replicas, or with none but that of the meta group.
#[derive(Clone)]
pub(super) struct Member {
    world: Arc<World>,
    votes: bool,
}

fn unused() -> ! {
    unreachable!("no watch needs this")
}

impl Env for Member {
    fn now(&self) -> Now {
        Now(self.world.now.load(Ordering::Relaxed))
    }

    async fn sleep(&self, wait: Duration) {
        let until = self.now().after(wait);
        poll_fn(|context| {
            if self.now() >= until {
                return Poll::Ready(());
            }
            self.world.timers.lock().push((until, context.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    fn wall_seconds(&self) -> u64 {
        unused()
    }
}

impl Rpc for Member {
    fn notify(&self, _: MemberId, request: ShardRequest) -> bool {
        let ShardRequest::Watch(WatchRequest::Push(push)) = request else {
            unused()
        };
        if !self.world.loses_pushes.load(Ordering::Relaxed) && !self.world.silent.load(Ordering::Relaxed) {
            self.world
                .pushed_events
                .fetch_add(push.changes.events.len(), Ordering::Relaxed);
            let subscribers = self.world.subscribers.lock().clone();
            for layer in subscribers.iter().filter_map(Weak::upgrade) {
                layer.watches.take_push(push.clone());
            }
        }
        true
    }

    async fn call(&self, member: MemberId, request: ShardRequest, _: Duration) -> Result<ShardResponse, CallError> {
        assert_eq!(member, VOTER);
        self.world.calls.fetch_add(1, Ordering::Relaxed);
        if self.world.silent.load(Ordering::Relaxed) {
            return Err(CallError::NotSent("silent".to_owned()));
        }
        match request {
            ShardRequest::Newest { .. } => {
                self.world.questions.fetch_add(1, Ordering::Relaxed);
                let newest = Revision(self.world.newest.load(Ordering::Relaxed));
                Ok(ShardResponse::Newest(Newest {
                    revision: newest,
                    term: Term(1),
                    confirmed: false,
                }))
            }
            ShardRequest::Watch(request) => Ok(self.world.voter.get().unwrap().watches.answer(request).await),
            ShardRequest::Control(json) => {
                let query: ReplicaQuery = serde_json::from_slice(&json).unwrap();
                Ok(ShardResponse::Control(
                    query.answer(&self.world.voter.get().unwrap().platform),
                ))
            }
            ShardRequest::Execute { .. }
            | ShardRequest::Read { .. }
            | ShardRequest::Stamp { .. }
            | ShardRequest::Lease { .. }
            | ShardRequest::Batch { .. }
            | ShardRequest::Hash { .. } => unused(),
        }
    }
}

impl Replicas for Member {
    common_replicas!(world);

    fn me(&self) -> MemberId {
        if self.votes { VOTER } else { MemberId(2) }
    }

    fn deadline(&self) -> Now {
        unused()
    }

    fn soft(&self, _group: GroupId) -> Option<SoftState> {
        let leaderless = self.world.leaderless.load(Ordering::Relaxed);
        Some(SoftState {
            role: Role::Follower,
            leader: (!leaderless).then_some(VOTER),
            term: Term(1 + self.world.questions.load(Ordering::Relaxed)),
            config: ConfigState::default(),
        })
    }

    fn is_voter(&self, _group: GroupId) -> bool {
        self.votes
    }

    fn store(&self, group: GroupId) -> Option<Arc<Store<Self>>> {
        let here = self.votes || group == GroupId::META;
        let stores = self.world.stores.lock();
        stores.get(&group).filter(|_| here).cloned()
    }

    async fn propose(&self, _: GroupId, _: Bytes) -> Result<CommandResult, ReplicaError> {
        unused()
    }

    async fn catch_up(&self, _: GroupId, _: Footprint) -> Result<(), ReplicaError> {
        Ok(())
    }

    async fn ask(&self, group: GroupId, request: GroupRequest) -> Result<Done, ReplicaError> {
        let GroupRequest::Resolve { witness } = request else {
            unreachable!("no watch needs {request:?}")
        };
        self.world.resolves.lock().push(witness.term);
        let index = self.store(group).unwrap().applied().position.index;
        Ok(Done::Read { index })
    }

    fn tell(&self, _event: Event) {
        unused()
    }

    async fn changes(
        &self,
        store: Arc<Store<Self>>,
        query: ChangeQuery,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        self.world.reads.fetch_add(1, Ordering::Relaxed);
        self.sleep(Duration::from_millis(1)).await;
        Ok(store.changes(&query))
    }
}

fixed_replicas!(Member, world);

impl Platform for Member {
    fn is_busy(&self) -> bool {
        self.world.busy.load(Ordering::Relaxed)
    }

    fn spawn(&self, task: Task<Self>) {
        self.world
            .long_tasks
            .fetch_add(usize::from(task.is_long()), Ordering::Relaxed);
        self.world.tasks.lock().push(task);
    }
}

/// A cluster, and what runs its tasks.
pub(super) struct Cluster {
    pub(super) world: Arc<World>,
    pool: LocalPool,
    pub(super) map: MetaState,
}

impl Cluster {
    /// With the default keyspace in one shard.
    pub(super) fn new() -> Self {
        let world = Arc::new(World::default());
        for group in [GroupId::META, GroupId::FIRST_SHARD] {
            let store = Mvcc::open(MemStore::default(), group).unwrap();
            world.stores.lock().insert(group, Arc::new(store));
        }
        let mut cluster = Self {
            world,
            pool: LocalPool::new(),
            map: MetaState::default(),
        };
        let members = BTreeMap::from([(VOTER, MemberRecord::default())]);
        let first = cluster.map.initial_map(&members).unwrap();
        cluster.change_map(first);
        assert!(cluster.world.voter.set(cluster.layer(true)).is_ok());
        cluster
    }

    /// The request layer of a member with all replicas, or with none.
    pub(super) fn layer(&self, votes: bool) -> Arc<RequestLayer<Member>> {
        let world = Arc::clone(&self.world);
        let mut subscribers = self.world.subscribers.lock();
        let layer = RequestLayer::new(Member { world, votes }, 1 + subscribers.len() as u64);
        subscribers.extend((!votes).then(|| Arc::downgrade(&layer)));
        layer
    }

    pub(super) fn change_map(&mut self, change: MetaChange) {
        let txn = change.clone().into_txn(self.map.version);
        self.apply(GroupId::META, Command::Txn(txn), None);
        self.map.apply(&change);
    }

    pub(super) fn set_shards(&mut self, shards: Vec<(GroupId, ShardRecord)>) {
        let shards = shards.into_iter().map(|(group, shard)| (group, Some(shard)));
        self.change_map(MetaChange {
            shards: shards.collect(),
            ..MetaChange::default()
        });
    }

    pub(super) fn store(&self, group: GroupId) -> Arc<Mvcc<MemStore>> {
        Arc::clone(&self.world.stores.lock()[&group])
    }

    pub(super) fn add_store(&self, group: GroupId, store: Mvcc<MemStore>) {
        self.world.stores.lock().insert(group, Arc::new(store));
    }

    /// The replicas of a shard are closed.
    pub(super) fn close(&self, group: GroupId) {
        self.world.stores.lock().remove(&group);
    }

    /// The sequencer allocates all revisions up to this one, and no write uses them.
    pub(super) fn give_out(&self, revision: i64) {
        self.world.newest.fetch_max(revision, Ordering::Relaxed);
    }

    /// Puts a key as an event loop does, and runs no task.
    pub(super) fn put_quickly(&self, group: GroupId, key: &str) {
        let store = self.store(group);
        let mut meta = store.applied();
        meta.position.index = meta.position.index.next();
        let put = Command::Put(Put {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Some(Bytes::new()),
            lease: Some(0),
            prev_kv: false,
        });
        store.apply_behind(&[ApplyItem::unstamped(put)], meta).unwrap();
        self.world.feeds.publish_applied(group, &store);
    }

    /// Applies a command, with a revision of the sequencer if the shard needs one.
    pub(super) fn apply(&self, group: GroupId, command: Command, stamp: Option<i64>) {
        if let Some(stamp) = stamp {
            self.give_out(stamp);
        }
        let store = self.store(group);
        let mut meta = store.applied();
        meta.position.index = meta.position.index.next();
        let stamp = stamp.map(Revision);
        let results = store.apply(&[ApplyItem::Command { command, stamp }], meta).unwrap();
        let result = &results[0].as_ref().unwrap().result;
        assert!(result.is_ok(), "{result:?}");
        self.world.feeds.applied(group);
    }

    pub(super) fn put(&self, group: GroupId, key: &str, stamp: Option<i64>) {
        self.put_value(group, key, Bytes::from_static(b"value"), stamp);
    }

    pub(super) fn put_value(&self, group: GroupId, key: &str, value: Bytes, stamp: Option<i64>) {
        let put = Put {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Some(value),
            lease: Some(0),
            prev_kv: false,
        };
        self.apply(group, Command::Put(put), stamp);
    }

    /// From now on calls fail, or do not any more.
    pub(super) fn set_silent(&self, silent: bool) {
        self.world.silent.store(silent, Ordering::Relaxed);
    }

    pub(super) fn set_busy(&self, busy: bool) {
        self.world.busy.store(busy, Ordering::Relaxed);
    }

    /// From now on no replica knows a leader.
    pub(super) fn lose_leader(&self) {
        self.world.leaderless.store(true, Ordering::Relaxed);
    }

    /// Compacts everything up to the present revision, as far as history is not held.
    pub(super) fn compact(&self, group: GroupId) {
        let store = self.store(group);
        self.apply(group, Command::Compact(store.current_revision()), None);
        while store.compact_step().unwrap() == Sweep::More {}
    }

    /// How many long tasks have begun so far.
    pub(super) fn long_tasks(&self) -> usize {
        self.world.long_tasks.load(Ordering::Relaxed)
    }

    /// How often history was read so far.
    pub(super) fn reads(&self) -> usize {
        self.world.reads.load(Ordering::Relaxed)
    }

    /// For each question to a shard's leader how far the shard is: the term that the member knew.
    pub(super) fn resolves(&self) -> Vec<Term> {
        self.world.resolves.lock().clone()
    }

    /// Runs all tasks as far as they get without waiting.
    fn settle(&mut self) {
        loop {
            let tasks = std::mem::take(&mut *self.world.tasks.lock());
            let spawner = self.pool.spawner();
            let began = !tasks.is_empty();
            for task in tasks {
                spawner.spawn_local(task.run()).unwrap();
            }
            self.pool.run_until_stalled();
            if !began {
                return;
            }
        }
    }

    /// Lets time pass until a task goes on; `false` if none does until this time.
    fn pass(&self, end: Now) -> bool {
        let mut timers = self.world.timers.lock();
        let next = timers.iter().map(|(at, _)| *at).min().filter(|at| *at <= end);
        let now = next.unwrap_or(end);
        self.world.now.fetch_max(now.0, Ordering::Relaxed);
        for (_, waker) in timers.extract_if(.., |(at, _)| *at <= now) {
            waker.wake();
        }
        next.is_some()
    }

    fn end(&self, time: Duration) -> Now {
        Now(self.world.now.load(Ordering::Relaxed)).after(time)
    }

    /// Lets time pass.
    pub(super) fn rest(&mut self, time: Duration) {
        let end = self.end(time);
        loop {
            self.settle();
            if !self.pass(end) {
                return;
            }
        }
    }

    /// What a stream says next, if it says something now.
    pub(super) fn next(&mut self, session: &mut WatchSession<Member>) -> Option<WatchUpdate> {
        let mut context = Context::from_waker(Waker::noop());
        // The stream may let other tasks go on before it waits.
        for _ in 0..4 {
            self.settle();
            if let Poll::Ready(update) = pin!(session.next()).poll(&mut context) {
                return Some(update);
            }
        }
        None
    }

    /// What a stream says within this time. Each look begins anew: nothing may be lost by that.
    pub(super) fn updates(&mut self, session: &mut WatchSession<Member>, time: Duration) -> Vec<WatchUpdate> {
        let (end, mut updates) = (self.end(time), Vec::new());
        loop {
            while let Some(update) = self.next(session) {
                updates.push(update);
            }
            if !self.pass(end) {
                return updates;
            }
        }
    }
}
