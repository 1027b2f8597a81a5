//! Runs cross-shard transactions and reads: the I/O around the state machines of `althing_shard::txn`, which decide.

use crate::keyspace::cross_shard_failure;
use crate::limits::write_admission::{WAIT_MIN, WriteCost};
use crate::platform::{Env, Platform, PlatformEvent, Store};
use crate::queue::{Queue, within};
use crate::replicas::encoding::encoded;
use crate::revisions::newest_revision::NewestRevisions;
use crate::rpc::message::{ReadTerms, ShardRequest, ShardResponse};
use crate::rpc::replica_command::{ReplicaCommand, ReplicaReport, send_command};
use crate::rpc::shard_client::ShardClient;
use crate::shard_map::{ShardMap, ShardMapCache};
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::mutant::Mutant;
use althing_shard::map::{RouteTable, Sequencer};
use althing_shard::route::Parts;
use althing_shard::txn::{
    Answer, Cleanup, CommandKind, Failure, Input, LOCKS_LOOK, Order, Output, Propose, RECOVER_AFTER, ReadInput,
    ReadOutput, Recovery, SnapshotRead, TICK, Transaction,
};
use althing_store::KeyspaceError;
use althing_store::ops::{
    Command, Decision, Op, OpError, OpResult, Range, RangeResult, Revision, RevisionSource, ShardCommand, Txn, TxnId,
};
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Longest time that one shard may take with one command before its outcome counts as unknown.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(7);
/// Longest time for the sequencer, and for a part of a read; both are asked again.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a part that is asked for later. A large one, or one that waits for memory, would never end otherwise.
const LATE_PART_TIMEOUT: Duration = Duration::from_millis(4_500);
/// A part of more ranges, as nested transactions have, gets that time at once: a second attempt would wait for the memory of the first.
const QUICK_RANGES_MAX: usize = 128;
/// How often what dead members left is looked for. What is there twice in a row is no transaction in its usual course.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// How long locks are being freed before the leader of their shard begins anew.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time for a member to say whether it still runs a transaction. A silent one counts as dead, and its
/// transaction as given up.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a shard may be drained before its leader ends that by itself: longer than any operation that goes on, so it
/// only ends drains that no scheduler continues.
const DRAINED_MAX: Duration = Duration::from_secs(15);
/// A member that leads more groups than this looks for locks in all of them only at every so many looks. In between it
/// looks at those with a sequencer: the only shard of a keyspace has no locks.
const FEW_LED_GROUPS: usize = 64;
const LOOKS_PER_FULL_LOOK: u32 = 16;

/// What becomes of a write: its revision and result.
pub(crate) type WriteAnswer = Result<(Revision, OpResult), KeyspaceError>;

/// The first refusal of a shard because of a request's size or the shard's load. The client gets it, and the request is not tried again.
#[derive(Clone, Default)]
pub(crate) struct LimitRefusal(Arc<OnceLock<KeyspaceError>>);

impl LimitRefusal {
    fn note(&self, response: &Result<ShardResponse, KeyspaceError>) {
        if let Err(
            error @ (KeyspaceError::TooLarge | KeyspaceError::MemoryLimit { .. } | KeyspaceError::TooManyRequests),
        ) = response
        {
            self.0.get_or_init(|| error.clone());
        }
    }

    fn explain(&self, failure: Failure) -> KeyspaceError {
        let refusal = self.0.get().filter(|_| matches!(failure, Failure::NotDone));
        refusal.cloned().unwrap_or_else(|| cross_shard_failure(failure))
    }
}

/// Runs requests over several shards.
pub struct CrossShard<P> {
    platform: P,
    shard_maps: Arc<ShardMapCache<P>>,
    shard_client: Arc<ShardClient<P>>,
    /// What its reads ask the sequencers.
    pub(crate) newest: Arc<NewestRevisions<P>>,
    /// This boot, in the ids of its transactions.
    nonce: u64,
    last: AtomicU64,
    /// Transactions that run here.
    alive: Mutex<BTreeSet<TxnId>>,
    /// Transactions whose locks are being released, and where.
    recovering: Mutex<BTreeSet<(TxnId, GroupId)>>,
}

/// What is known of the member that runs a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CoordinatorState {
    /// It says that it does.
    Runs,
    /// It does not, and never will again.
    Gone,
    /// It does not answer.
    Silent,
}

impl<P: Platform> CrossShard<P> {
    pub(crate) fn new(
        platform: P,
        shard_maps: Arc<ShardMapCache<P>>,
        shard_client: Arc<ShardClient<P>>,
        nonce: u64,
    ) -> Self {
        Self {
            newest: Arc::new(NewestRevisions::new(platform.clone(), Arc::clone(&shard_client))),
            platform,
            shard_maps,
            shard_client,
            nonce,
            last: AtomicU64::new(0),
            alive: Mutex::default(),
            recovering: Mutex::default(),
        }
    }

    /// An id that nothing else has had.
    pub(crate) fn next_id(&self) -> TxnId {
        TxnId {
            member: self.platform.me(),
            nonce: self.nonce,
            number: self.last.fetch_add(1, Ordering::Relaxed) + 1,
        }
    }

    fn alive(&self) -> MutexGuard<'_, BTreeSet<TxnId>> {
        self.alive.lock()
    }

    /// Whether a transaction is driven by this process.
    pub(crate) fn runs(&self, txn: TxnId) -> bool {
        self.alive().contains(&txn)
    }

    /// Waits until no transaction runs here, for [`RECOVER_AFTER`] at most. One that is aborted outlasts its request, and its locks
    /// would stay for that long after this process.
    pub async fn drain(&self) {
        let end = self.platform.now().after(RECOVER_AFTER);
        while !self.alive().is_empty() && self.platform.now() < end {
            self.platform.sleep(TICK).await;
        }
    }

    /// Where a group's replicas are, as far as this member knows. The group may have moved since the request began.
    fn replicas(&self, table: &RouteTable, group: GroupId) -> Vec<MemberId> {
        if let Some(shard) = self.shard_maps.current().state.shards.get(&group) {
            return shard.replicas.clone();
        }
        let route = table.shards().iter().find(|route| route.group == group);
        route.map(|route| route.replicas.clone()).unwrap_or_default()
    }

    /// The same for the keyspace's sequencer.
    pub(crate) fn sequencer(&self, table: &RouteTable) -> Option<Sequencer> {
        let mut sequencer = table.sequencer.clone()?;
        if let Some(record) = self.shard_maps.current().state.shards.get(&sequencer.group) {
            sequencer.replicas.clone_from(&record.replicas);
        }
        Some(sequencer)
    }

    /// The first of new revisions from the keyspace's sequencer.
    pub(crate) async fn stamp(&self, table: &RouteTable, count: u32) -> Result<Revision, KeyspaceError> {
        let sequencer = self.sequencer(table).ok_or(KeyspaceError::NoLeader)?;
        let ask = ShardRequest::Stamp {
            group: sequencer.group,
            count,
            witness: self.platform.witness(sequencer.group),
        };
        match self
            .shard_client
            .ask(sequencer.group, &sequencer.replicas, &ask, ASK_TIMEOUT)
            .await?
        {
            ShardResponse::Stamp(revision) => Ok(revision),
            ShardResponse::Answer(_)
            | ShardResponse::Failure(_)
            | ShardResponse::Control(_)
            | ShardResponse::Newest(..)
            | ShardResponse::Lease(_)
            | ShardResponse::Watch(_)
            | ShardResponse::Batch(_)
            | ShardResponse::Hash(_) => Err(KeyspaceError::Timeout),
        }
    }

    /// Writes on several shards at once. It is driven to its end also if the client goes away.
    pub(crate) async fn write(
        self: &Arc<Self>,
        table: Arc<RouteTable>,
        parts: Parts,
        order: Order,
        end: Now,
    ) -> WriteAnswer {
        self.platform.note(PlatformEvent::CrossShardWrite);
        let (told, answer) = oneshot::channel();
        self.platform.spawn(Task(Work::Transaction {
            cross_shard: Arc::clone(self),
            table,
            parts,
            order,
            end,
            answer: told,
        }));
        answer.await.unwrap_or(Err(KeyspaceError::Timeout))
    }

    pub(crate) async fn drive(
        self: &Arc<Self>,
        table: Arc<RouteTable>,
        parts: Parts,
        order: Order,
        end: Now,
        told: oneshot::Sender<WriteAnswer>,
    ) {
        let id = self.next_id();
        self.alive().insert(id);
        let count = parts.revision_count();
        let (mut txn, mut out) = Transaction::new(id, parts, order);
        let inputs = Arc::new(Queue::default());
        let (mut told, refusal) = (Some(told), LimitRefusal::default());
        let mut beat = Ticker { end: Some(end) };
        loop {
            for output in out.drain(..) {
                let (cross_shard, table, inputs) = (Arc::clone(self), Arc::clone(&table), Arc::clone(&inputs));
                match output {
                    Output::Propose(propose) => self.platform.spawn(Task(Work::Propose {
                        cross_shard,
                        table,
                        propose,
                        end,
                        inputs,
                        refusal: refusal.clone(),
                    })),
                    Output::Stamp => self.platform.spawn(Task(Work::Stamp {
                        count,
                        cross_shard,
                        table,
                        inputs,
                    })),
                    Output::Answer(answer) => {
                        if let Some(told) = told.take() {
                            // The client may be gone.
                            let _ = told.send(answer.map_err(|failure| refusal.explain(failure)));
                        }
                    }
                }
            }
            if txn.is_done() {
                break;
            }
            let input = beat.next(&self.platform, &inputs, Input::Tick, Input::Deadline).await;
            txn.step(input, &mut out);
        }
        self.alive().remove(&id);
    }

    /// Puts a command of a transaction that has time until `end` into a shard's log, and says what became of it.
    pub(crate) async fn propose(
        &self,
        table: &RouteTable,
        propose: Propose,
        end: Now,
        refusal: &LimitRefusal,
    ) -> Answer {
        let wait = if propose.waits {
            WriteCost::Large.patience(&self.platform, end).max(WAIT_MIN)
        } else {
            Duration::ZERO
        };
        self.propose_at(&self.replicas(table, propose.group), propose, wait, refusal)
            .await
    }

    async fn propose_at(
        &self,
        replicas: &[MemberId],
        propose: Propose,
        wait: Duration,
        refusal: &LimitRefusal,
    ) -> Answer {
        let Propose { group, command, .. } = propose;
        let ask = ShardRequest::Execute {
            group,
            command: encoded(&Command::Shard(command)),
            wait,
        };
        let response = self.shard_client.ask(group, replicas, &ask, COMMAND_TIMEOUT).await;
        refusal.note(&response);
        match response {
            Ok(ShardResponse::Answer(answer)) => match answer.result {
                Ok(OpResult::Shard(result)) => Answer::Did(result),
                Ok(_) => Answer::Unknown,
                Err(error) => Answer::Refused(error),
            },
            Ok(
                ShardResponse::Failure(_)
                | ShardResponse::Stamp(_)
                | ShardResponse::Control(_)
                | ShardResponse::Newest(..)
                | ShardResponse::Lease(_)
                | ShardResponse::Watch(_)
                | ShardResponse::Batch(_)
                | ShardResponse::Hash(_),
            ) => Answer::Unknown,
            // The replica says that it never put the command into the log.
            Err(
                KeyspaceError::Access(_)
                | KeyspaceError::NoLeader
                | KeyspaceError::NotLeader
                | KeyspaceError::TooManyRequests
                | KeyspaceError::TooLarge
                | KeyspaceError::TooManyShards { .. }
                | KeyspaceError::MemoryLimit { .. }
                | KeyspaceError::BeyondGrant { .. }
                | KeyspaceError::Learner,
            ) => Answer::NotDone,
            Err(
                KeyspaceError::Op(_)
                | KeyspaceError::LeaderChanged
                | KeyspaceError::Timeout
                | KeyspaceError::Stopped
                | KeyspaceError::BadTransferee,
            ) => Answer::Unknown,
        }
    }

    /// Reads at one revision, on as many shards as it takes.
    pub(crate) async fn read(
        self: &Arc<Self>,
        table: &Arc<RouteTable>,
        parts: Parts,
        end: Now,
    ) -> Result<(Revision, OpResult), KeyspaceError> {
        if parts.each().len() > 1 {
            self.platform.note(PlatformEvent::CrossShardRead);
        }
        let (mut read, mut out) = SnapshotRead::new(parts);
        let late = self.platform.now().after(ASK_TIMEOUT);
        let refusal = LimitRefusal::default();
        let inputs = Arc::new(Queue::default());
        let mut beat = Ticker { end: Some(end) };
        loop {
            for output in out.drain(..) {
                let (cross_shard, table, inputs) = (Arc::clone(self), Arc::clone(table), Arc::clone(&inputs));
                match output {
                    ReadOutput::Newest => self.platform.spawn(Task(Work::Newest {
                        cross_shard,
                        table,
                        inputs,
                    })),
                    ReadOutput::Read { group, attempt, ranges } => self.platform.spawn(Task(Work::Part {
                        cross_shard,
                        table,
                        group,
                        attempt,
                        timeout: if self.platform.now() < late && ranges.len() <= QUICK_RANGES_MAX {
                            ASK_TIMEOUT
                        } else {
                            // So that its waits for memory end with their refusal, and not with the deadline.
                            LATE_PART_TIMEOUT
                                .min(end.since(self.platform.now()).saturating_sub(TICK))
                                .max(TICK)
                        },
                        ranges,
                        inputs,
                        refusal: refusal.clone(),
                    })),
                    // The shard's leader has waited with it and looks after its locks; the tick asks again, and a
                    // deadline ends it.
                    ReadOutput::Blocked { group, txn, .. } => {
                        tracing::debug!(%txn, shard = %group, "a read waits for a transaction that takes long");
                    }
                    ReadOutput::Answer(answer) => return answer.map_err(cross_shard_failure),
                }
            }
            let input = beat
                .next(&self.platform, &inputs, ReadInput::Tick, ReadInput::Deadline)
                .await;
            if let Some(refusal) = refusal.0.get() {
                return Err(refusal.clone());
            }
            if self.platform.has_left() {
                return Err(KeyspaceError::Stopped);
            }
            read.step(input, &mut out);
        }
    }

    /// What one shard has of a read, after all that was given to it is settled there.
    pub(crate) async fn part(
        &self,
        table: &RouteTable,
        group: GroupId,
        ranges: Vec<Range>,
        timeout: Duration,
        refusal: &LimitRefusal,
    ) -> Option<Result<Vec<RangeResult>, OpError>> {
        let ask = ShardRequest::Read {
            group,
            terms: ReadTerms {
                settled: true,
                ..ReadTerms::default()
            },
            txn: Txn {
                success: ranges.into_iter().map(Op::Range).collect(),
                ..Txn::default()
            },
        };
        let replicas = self.replicas(table, group);
        let response = self.shard_client.ask(group, &replicas, &ask, timeout).await;
        refusal.note(&response);
        let Ok(ShardResponse::Answer(answer)) = response else {
            return None;
        };
        let found = match answer.result {
            Ok(OpResult::Txn { results, .. }) => results.into_iter().map(|(_, result)| match result {
                OpResult::Range(found) => Some(found),
                OpResult::Put { .. }
                | OpResult::Delete { .. }
                | OpResult::Txn { .. }
                | OpResult::Compact
                | OpResult::Lease { .. }
                | OpResult::Shard(_) => None,
            }),
            Ok(_) => return None,
            Err(error) => return Some(Err(error)),
        };
        found.collect::<Option<Vec<_>>>().map(Ok)
    }

    /// Releases the locks that a transaction has held for long, as its coordinator shard decides; not if the
    /// transaction's member says that it still runs it.
    pub(crate) async fn recover(&self, txn: TxnId, coordinator: GroupId, met_at: GroupId) {
        if !self.recovering().insert((txn, met_at)) {
            return;
        }
        match self.driver(txn, DRIVER_TIMEOUT).await {
            // It waits for other locks, or its shards are slow. Its client's deadline ends it. Asked again after a
            // while.
            CoordinatorState::Runs => self.platform.sleep(RECOVER_AFTER).await,
            CoordinatorState::Gone | CoordinatorState::Silent => self.free_locks(txn, coordinator, met_at).await,
        }
        self.recovering().remove(&(txn, met_at));
    }

    async fn free_locks(&self, txn: TxnId, coordinator: GroupId, met_at: GroupId) {
        tracing::info!(%txn, %coordinator, shard = %met_at, "looks for what became of a transaction that holds locks");
        self.platform.note(PlatformEvent::Recovery);
        let end = self.platform.now().after(RECOVERY_TIMEOUT);
        let (mut recovery, mut todo) = Recovery::new(txn, coordinator, met_at);
        while !recovery.is_done() && self.platform.now() < end {
            let shard_map = self.shard_maps.fresh().await;
            let mut out = Vec::new();
            if shard_map.state.version > 0 && shard_map.state.is_forgotten(coordinator) {
                recovery.coordinator_is_gone(&mut out);
            }
            for propose in todo.drain(..) {
                let (group, asked) = (propose.group, propose.asked);
                let answer = self.propose_by(&shard_map, propose).await;
                recovery.answered(group, asked, &answer, &mut out);
            }
            if out.is_empty() && !recovery.is_done() {
                self.platform.sleep(TICK).await;
                recovery.tick(&mut out);
            }
            todo = out;
        }
    }

    /// Sends a decision that a shard keeps to all shards, and then lets the shard forget it. Only for a transaction
    /// that no member runs.
    async fn clean_up(&self, txn: TxnId, decision: Decision, coordinator: GroupId) {
        let shard_map = self.shard_maps.fresh().await;
        let Some(keyspace) = shard_map.state.shards.get(&coordinator).map(|shard| shard.keyspace) else {
            return;
        };
        let shards = shard_map.state.shards_of(keyspace).into_iter().map(|(group, _)| group);
        let end = self.platform.now().after(RECOVERY_TIMEOUT);
        let (mut cleanup, mut todo) = Cleanup::new(txn, decision, coordinator, shards.collect());
        while !cleanup.is_done() && self.platform.now() < end {
            let mut out = Vec::new();
            for propose in todo.drain(..) {
                let (group, asked) = (propose.group, propose.asked);
                let answer = self.propose_by(&shard_map, propose).await;
                cleanup.answered(group, asked, &answer, &mut out);
            }
            if out.is_empty() && !cleanup.is_done() {
                self.platform.sleep(TICK).await;
                cleanup.tick(&mut out);
            }
            todo = out;
        }
    }

    /// The shards that this member leads, except for some.
    fn led(&self, except: &BTreeSet<GroupId>) -> Vec<(GroupId, Arc<Store<P>>)> {
        let led = self
            .platform
            .led_groups()
            .into_iter()
            .filter(|group| !except.contains(group));
        led.filter_map(|group| Some((group, self.platform.store(group)?)))
            .collect()
    }

    /// Looks after the locks of the shards that this member leads, and ends drains that were left behind. Runs until
    /// the task is aborted.
    pub async fn watch_locks(self: Arc<Self>) {
        let mut drained: BTreeMap<(GroupId, u64), Now> = BTreeMap::new();
        let (mut without_locks, mut looks) = (BTreeSet::new(), 0);
        loop {
            self.platform.sleep(LOCKS_LOOK).await;
            let now = self.platform.now();
            looks = (looks + 1) % LOOKS_PER_FULL_LOOK;
            if looks == 0 {
                without_locks.clear();
            }
            let led = self.led(&without_locks);
            if led.len() > FEW_LED_GROUPS {
                let is_alone = |store: &Store<P>| store.source() == RevisionSource::Dense && store.drained().is_none();
                without_locks.extend(led.iter().filter(|(_, store)| is_alone(store)).map(|(group, _)| *group));
            }
            drained.retain(|(group, operation), _| {
                let still =
                    |(led, store): &(GroupId, Arc<Store<P>>)| led == group && store.drained() == Some(*operation);
                led.iter().any(still)
            });
            for (group, store) in led {
                if let Some(operation) = store.drained()
                    && now.since(*drained.entry((group, operation)).or_insert(now)) >= DRAINED_MAX
                {
                    self.undrain(group, operation).await;
                }
                if store.transactions() == 0 {
                    continue;
                }
                let old = self.platform.locks().older_than(now, RECOVER_AFTER, group, &store);
                for (txn, coordinator) in old {
                    self.platform.spawn(Task(Work::Recover {
                        cross_shard: Arc::clone(&self),
                        txn,
                        coordinator,
                        met_at: group,
                    }));
                }
            }
        }
    }

    async fn undrain(&self, group: GroupId, operation: u64) {
        tracing::warn!(shard = %group, operation, "the shard was drained for long; it prepares transactions again");
        let propose = Propose {
            group,
            asked: CommandKind::Finish,
            waits: false,
            command: ShardCommand::Undrain { operation },
        };
        // If it comes to nothing, the next look shows it.
        let _ = self
            .propose_at(&[self.platform.me()], propose, Duration::ZERO, &LimitRefusal::default())
            .await;
    }

    /// Cleans up decisions that dead members left in the shards that this member leads. Runs until the task is aborted.
    pub async fn sweep(self: Arc<Self>) {
        let mut before = BTreeSet::new();
        loop {
            self.platform.sleep(SWEEP_INTERVAL).await;
            let mut now = BTreeSet::new();
            for (group, store) in self.led(&BTreeSet::new()) {
                if store.transactions() == 0 {
                    continue;
                }
                for (txn, decision) in store.decided() {
                    now.insert((group, txn));
                    if before.contains(&(group, txn)) && self.is_over(txn).await {
                        self.clean_up(txn, decision, group).await;
                    }
                }
            }
            before = now;
        }
    }

    /// Whether no member runs a transaction, and none ever will again.
    async fn is_over(&self, txn: TxnId) -> bool {
        Mutant::CleanUpTheLiving.active() || self.driver(txn, ASK_TIMEOUT).await == CoordinatorState::Gone
    }

    /// Whether a member still runs a transaction.
    async fn driver(&self, txn: TxnId, timeout: Duration) -> CoordinatorState {
        if txn.member == self.platform.me() {
            return if self.runs(txn) {
                CoordinatorState::Runs
            } else {
                CoordinatorState::Gone
            };
        }
        if !self.shard_maps.fresh().await.state.members.contains_key(&txn.member) {
            return CoordinatorState::Gone;
        }
        let control = ReplicaCommand::IsOver {
            nonce: txn.nonce,
            number: txn.number,
        };
        match send_command(&self.platform, txn.member, &control, timeout).await {
            Ok(ReplicaReport::Done) => CoordinatorState::Gone,
            Ok(ReplicaReport::No(_)) => CoordinatorState::Runs,
            Ok(ReplicaReport::View(_)) | Err(_) => CoordinatorState::Silent,
        }
    }

    fn recovering(&self) -> MutexGuard<'_, BTreeSet<(TxnId, GroupId)>> {
        self.recovering.lock()
    }

    async fn propose_by(&self, shard_map: &ShardMap, propose: Propose) -> Answer {
        let replicas = shard_map
            .state
            .shards
            .get(&propose.group)
            .map(|shard| shard.replicas.clone());
        self.propose_at(
            &replicas.unwrap_or_default(),
            propose,
            Duration::ZERO,
            &LimitRefusal::default(),
        )
        .await
    }
}

/// Ticks, and the deadline once.
struct Ticker {
    end: Option<Now>,
}

impl Ticker {
    /// The next input; a tick if none comes in time, or once the deadline.
    async fn next<T>(&mut self, env: &impl Env, inputs: &Queue<T>, tick: T, deadline: T) -> T {
        let left = self.end.map(|end| end.since(env.now()));
        let pause = env.sleep(left.map_or(TICK, |left| left.min(TICK)));
        if let Some(input) = within(inputs.next(), pause).await {
            return input;
        }
        match self.end {
            Some(end) if end <= env.now() => {
                self.end = None;
                deadline
            }
            Some(_) | None => tick,
        }
    }
}
