//! The lessors of this member. Each is a task with a queue; [`Lessor`] decides.

use crate::keyspace::cross_shard::CrossShard;
use crate::leases::message::{LeaseRequest, LeaseResponse, Renewal, TimeToLive};
use crate::leases::work::{LeaseWork, Post};
use crate::limits::tenants::is_reached;
use crate::platform::{Platform, Store, TraceParent};
use crate::queue::{Queue, Serving, TaskQueue, make_way, within};
use crate::replicas::encoding::encoded;
use crate::replicas::local::{LocalReplicas, executed, failed};
use crate::rpc::message::ShardResponse;
use crate::rpc::retry::RetryState;
use crate::rpc::shard_client::ShardClient;
use crate::shard_map::ShardMapCache;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, Now, Term};
use althing_raft::roster::Footprint;
use althing_shard::lessor::{LeaseClock, Leases, Lessor};
use althing_shard::route::{home_of_leases, lease_txn};
use althing_store::ops::{Command, LeaseId, LeaseOp, LessorId, OpError, Txn};
use althing_store::{CommandResult, KeyspaceError, Mvcc, StateStore};
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Requests that wait for one lessor's turn. A member sends its renewals together, so this is enough for thousands of
/// members.
const REQUESTS_MAX: usize = 8_192;
/// How often the clock of leases is read: twice in its longest step, so that a late wake-up does not hold it up.
const TICK: Duration = Duration::from_millis(100);
/// How often homes with leases are looked for: how late a new leader begins to count if no client asks before. And how
/// often a full volume is looked at again.
const LOOK: Duration = Duration::from_millis(500);
/// Shortest time between two read rounds for renewals: with many clients, more of them share one. Without load no
/// renewal waits for it.
const ROUND_GAP: Duration = Duration::from_millis(5);
/// Shortest pause of a lessor that has much to look at, so that other tasks go on.
const TURN_GAP: Duration = Duration::from_millis(1);
/// Leases that a lessor looks at in a row: about a millisecond. Then the other tasks of its thread go on, which may be
/// those of Raft.
const SLICE: usize = 1_024;

/// Where an answer goes. If this is dropped, the client's member asks again.
pub(crate) type Told<T> = oneshot::Sender<Result<T, KeyspaceError>>;

/// What a lessor's task reacts to.
pub(crate) enum LessorInput {
    /// The home has leases.
    Look,
    /// A question.
    Ask(Question, Told<LeaseResponse>),
    /// A client wants a lease.
    Grant {
        lease: LeaseId,
        ttl: i64,
        told: Told<CommandResult>,
        trace: Option<TraceParent>,
    },
    /// A grant has ended. `new`: there may be a new lease.
    Granted { term: Term, lease: LeaseId, new: bool },
    /// The revocation of an expired lease has ended, successful or not.
    Revoked { term: Term, lease: LeaseId },
    /// A client has revoked a lease.
    RevokedByClient { term: Term, lease: LeaseId },
    /// A read round has ended. `leads`: this member leads in the same term.
    Confirmed { term: Term, leads: bool },
}

/// A question to a lessor. Its answer needs a read round, and no change of the state machine.
pub(crate) enum Question {
    Renew(Vec<LeaseId>),
    TimeToLive(LeaseId),
    List,
}

/// The lessor of a home that this member leads in this term.
struct RunningLessor {
    term: Term,
    core: Lessor,
    /// Questions that came after the last read round had begun.
    waiting: Vec<(Question, Told<LeaseResponse>)>,
    /// Questions that wait for the end of a read round.
    confirming: Vec<(Question, Told<LeaseResponse>)>,
    /// Questions to answer now.
    confirmed: VecDeque<(Question, Told<LeaseResponse>)>,
    /// When the next read round may begin.
    next_round: Now,
}

/// All lessors of a member.
pub struct Lessors<P> {
    pub(super) platform: P,
    pub(super) local: LocalReplicas<P>,
    pub(super) shard_maps: Arc<ShardMapCache<P>>,
    pub(super) shard_client: Arc<ShardClient<P>>,
    pub(super) cross_shard: Arc<CrossShard<P>>,
    clock: Mutex<LeaseClock>,
    tasks: Mutex<BTreeMap<GroupId, TaskQueue<LessorInput>>>,
    grants: Grants,
    /// Homes that were seen closed, and whose lessors have not seen them open since.
    closed: Mutex<BTreeSet<GroupId>>,
}

/// How many leases are being granted at each home. The state machines do not have them yet.
#[derive(Default)]
struct Grants(Mutex<BTreeMap<GroupId, usize>>);

/// A lease that is being granted, until this is dropped.
struct Grant<'a> {
    grants: &'a Grants,
    home: GroupId,
}

impl Grants {
    fn of_homes(&self) -> MutexGuard<'_, BTreeMap<GroupId, usize>> {
        self.0.lock()
    }

    /// Begins a grant at a home that has so many leases already; `None` if there are as many as there may be.
    fn begin(&self, home: GroupId, limit: Option<u32>, present: usize) -> Option<Grant<'_>> {
        let mut of_homes = self.of_homes();
        let count = of_homes.entry(home).or_default();
        if is_reached(limit, present + *count) {
            return None;
        }
        *count += 1;
        Some(Grant { grants: self, home })
    }
}

impl Drop for Grant<'_> {
    fn drop(&mut self) {
        let mut of_homes = self.grants.of_homes();
        if let Some(count) = of_homes.get_mut(&self.home) {
            *count -= 1;
        }
        of_homes.retain(|_, count| *count > 0);
    }
}

/// Has a lessor's own command tried again after an overload, which refuses a client's: without these commands no lease
/// could be renewed, or none would expire.
pub(super) fn patient(failure: KeyspaceError) -> KeyspaceError {
    if failure == KeyspaceError::TooManyRequests {
        KeyspaceError::NoLeader
    } else {
        failure
    }
}

/// Whether a home has no leases, and no lessor has ever taken over there.
fn is_new<S: StateStore>(store: &Mvcc<S>) -> bool {
    store.lessor() == LessorId::default() && store.lease_count() == 0
}

impl LessorInput {
    /// Whether it may need a lessor. Everything else comes from an earlier one.
    fn needs_lessor(&self) -> bool {
        match self {
            Self::Look | Self::Ask(..) | Self::Grant { .. } => true,
            Self::Granted { .. } | Self::Revoked { .. } | Self::RevokedByClient { .. } | Self::Confirmed { .. } => {
                false
            }
        }
    }
}

impl Question {
    /// How many leases the lessor has to look at. A list takes long enough to make way after it.
    fn leases(&self) -> usize {
        match self {
            Self::Renew(leases) => leases.len(),
            Self::TimeToLive(_) => 1,
            Self::List => SLICE,
        }
    }

    /// The answer of a home that has no leases.
    fn answer_without_leases(&self) -> LeaseResponse {
        match self {
            Self::Renew(leases) => LeaseResponse::Renewed(vec![Renewal::NotFound; leases.len()]),
            Self::TimeToLive(_) => LeaseResponse::TimeToLive(TimeToLive::default()),
            Self::List => LeaseResponse::List(Vec::new()),
        }
    }
}

impl RunningLessor {
    fn new(term: Term, time: Now) -> Self {
        Self {
            term,
            core: Lessor::new(time),
            waiting: Vec::new(),
            confirming: Vec::new(),
            confirmed: VecDeque::new(),
            next_round: time,
        }
    }

    fn take<P: Platform>(&mut self, input: LessorInput, time: Now, store: &Store<P>, post: &Post<P>) {
        match input {
            LessorInput::Look => {}
            LessorInput::Ask(question, told) => {
                if let Question::Renew(leases) = &question {
                    for lease in leases {
                        if let Some(ttl) = store.ttl(*lease) {
                            self.core.renew(time, *lease, ttl);
                        }
                    }
                }
                self.waiting.push((question, told));
            }
            LessorInput::Grant {
                lease,
                ttl,
                told,
                trace,
            } => {
                if self.core.begin_grant(time, lease) {
                    let work = LeaseWork::Grant {
                        post: post.clone(),
                        lease,
                        ttl,
                        told,
                    };
                    post.lessors.platform.spawn_in_trace(Task(Work::Lease(work)), trace);
                }
            }
            LessorInput::Granted { term, lease, new } if term == self.term => {
                let ttl = if new { store.ttl(lease) } else { None };
                self.core.end_grant(time, lease, ttl);
            }
            LessorInput::Revoked { term, lease } if term == self.term => {
                // A client may have been faster, and this member may apply the end of it late.
                let revoked = store.ttl(lease).is_none();
                self.core.end_revocation(time, lease, revoked);
            }
            LessorInput::RevokedByClient { term, lease } if term == self.term && store.ttl(lease).is_none() => {
                self.core.revoked_by_client(lease);
            }
            LessorInput::Confirmed { term, leads } if term == self.term => {
                let confirming = std::mem::take(&mut self.confirming);
                if leads {
                    self.confirmed.extend(confirming);
                }
            }
            // An earlier lessor has begun it.
            LessorInput::Granted { .. } | LessorInput::Revoked { .. } | LessorInput::Confirmed { .. } => {}
            // An earlier lessor was to hear it, or the state machine has a lease with this id.
            LessorInput::RevokedByClient { .. } => {}
        }
    }

    /// `list` keeps the list of all leases for the other questions of this turn.
    fn answer<S: StateStore>(
        &mut self,
        question: &Question,
        time: Now,
        store: &Mvcc<S>,
        list: &mut Option<Vec<LeaseId>>,
    ) -> LeaseResponse {
        match question {
            Question::Renew(leases) => {
                let renewal = |lease: &LeaseId| match store.ttl(*lease) {
                    Some(_) if self.core.is_expired(*lease) => Renewal::Expired,
                    Some(ttl) => {
                        // Again, because the client counts from the answer on.
                        self.core.renew(time, *lease, ttl);
                        Renewal::Renewed(ttl)
                    }
                    None => Renewal::NotFound,
                };
                LeaseResponse::Renewed(leases.iter().map(renewal).collect())
            }
            Question::TimeToLive(lease) => {
                let found = store.ttl(*lease).map(|ttl| TimeToLive {
                    left: Some(self.core.left(time, *lease, ttl)),
                    granted: ttl,
                    keys: Vec::new(),
                });
                LeaseResponse::TimeToLive(found.unwrap_or_default())
            }
            Question::List => {
                let list = list.get_or_insert_with(|| self.core.by_end(store.leases()));
                LeaseResponse::List(list.clone())
            }
        }
    }

    /// Begins a read round if questions wait for one.
    fn begin_round<P: Platform>(&mut self, time: Now, post: &Post<P>) {
        if self.confirming.is_empty() && !self.waiting.is_empty() && time >= self.next_round {
            self.confirming = std::mem::take(&mut self.waiting);
            self.next_round = time.after(ROUND_GAP);
            post.begin(LeaseWork::Confirm { post: post.clone() });
        }
    }

    /// How long there is nothing to do, unless something comes. `expires`: leases that are due may expire.
    fn pause(&self, time: Now, expires: bool) -> Duration {
        let due = if expires {
            self.core.next_due(time)
        } else {
            time.after(LOOK)
        };
        let round = (self.confirming.is_empty() && !self.waiting.is_empty()).then_some(self.next_round);
        let next = round.map_or(due, |round| round.min(due));
        next.since(time).max(TURN_GAP)
    }
}

impl<P: Platform> Lessors<P> {
    pub(crate) fn new(
        platform: P,
        local: LocalReplicas<P>,
        shard_maps: Arc<ShardMapCache<P>>,
        shard_client: Arc<ShardClient<P>>,
        cross_shard: Arc<CrossShard<P>>,
    ) -> Self {
        Self {
            platform,
            local,
            shard_maps,
            shard_client,
            cross_shard,
            clock: Mutex::default(),
            tasks: Mutex::default(),
            grants: Grants::default(),
            closed: Mutex::default(),
        }
    }

    /// Reads the clock of leases, and has lessors begin where this member leads a home with leases. Runs until the task
    /// is aborted.
    pub async fn run(self: Arc<Self>) {
        let mut looked = self.time();
        loop {
            self.platform.sleep(TICK).await;
            let time = self.time();
            if time.since(looked) < LOOK {
                continue;
            }
            looked = time;
            self.tasks.lock().retain(|home, _| self.local.has(*home));
            self.note_closed_homes();
            for home in self.homes() {
                // If the queue is full, the lessor has begun.
                self.inputs(home).try_push(LessorInput::Look, REQUESTS_MAX);
            }
        }
    }

    /// A lessor may sleep through all the time for which its keyspace is closed.
    fn note_closed_homes(&self) {
        let mut homes = Vec::from_iter(self.tasks.lock().keys().copied());
        homes.retain(|home| self.local.store(*home).is_ok_and(|store| store.is_closed()));
        let mut closed = self.closed.lock();
        closed.retain(|home| self.local.has(*home));
        closed.extend(homes);
    }

    /// Renews all leases if their keyspace has opened again, as when a deletion is undone.
    fn renew_if_reopened(&self, home: GroupId, store: &Store<P>, lessor: &mut Lessor) {
        if store.is_closed() {
            self.closed.lock().insert(home);
        } else if self.closed.lock().remove(&home) {
            lessor.renew_all(self.time());
        }
    }

    /// Homes with leases that this member leads. While a keyspace is being loaded, its leases have their whole time.
    fn homes(&self) -> Vec<GroupId> {
        let shard_map = self.shard_maps.current();
        let serving = shard_map.tables().filter(|(_, table)| !table.loading && !table.frozen);
        let homes = serving.map(|(_, table)| home_of_leases(table).group);
        let has_leases = |home: &GroupId| self.local.store(*home).is_ok_and(|store| store.lease_count() > 0);
        let leads = |home: &GroupId| self.local.led_term(*home).is_ok();
        let led = self.platform.led_groups();
        let homes = homes.filter(|home| led.binary_search(home).is_ok());
        homes.filter(has_leases).filter(leads).collect()
    }

    fn time(&self) -> Now {
        let now = self.platform.now();
        self.clock.lock().read(now)
    }

    /// Answers a request of a member on behalf of its clients.
    pub(crate) async fn answer(self: &Arc<Self>, group: GroupId, request: LeaseRequest) -> ShardResponse {
        let answer = match request {
            LeaseRequest::Grant { lease, ttl } => {
                let _grant = match self.admit_grant(group) {
                    Ok(grant) => grant,
                    Err(refused) => return executed(Err(refused)),
                };
                let trace = self.platform.trace_parent();
                let grant = |told| LessorInput::Grant {
                    lease,
                    ttl,
                    told,
                    trace,
                };
                return executed(self.ask(group, grant).await);
            }
            LeaseRequest::Revoke { lease } => {
                let revoked = self.revoke(group, lease, None, self.platform.deadline()).await;
                if revoked.is_ok() {
                    self.forget(group, lease);
                }
                return executed(revoked);
            }
            LeaseRequest::Renew(leases) => self.question(group, Question::Renew(leases)).await,
            LeaseRequest::TimeToLive { lease, keys } => self.time_to_live(group, lease, keys).await,
            LeaseRequest::List => self.question(group, Question::List).await,
            LeaseRequest::Keys { lease, span } => self.keys(group, lease, &span).await.map(LeaseResponse::Keys),
        };
        match answer {
            Ok(response) => ShardResponse::Lease(response),
            Err(failure) => executed(Err(failure)),
        }
    }

    /// Refuses a lease if the keyspace has as many as it may have, with those that are being granted. One that has just been
    /// granted counts twice for a moment.
    fn admit_grant(&self, home: GroupId) -> Result<Option<Grant<'_>>, KeyspaceError> {
        self.local.led_term(home)?;
        let shard_map = self.shard_maps.current();
        let Some(shard) = shard_map.state.shards.get(&home) else {
            return Ok(None);
        };
        let record = shard_map.state.keyspaces.get(&shard.keyspace);
        let limit = record.and_then(|record| record.limits.leases);
        let grant = self.grants.begin(home, limit, self.local.store(home)?.lease_count());
        match grant {
            Some(grant) => Ok(Some(grant)),
            None => Err(self.platform.tenants().get(shard.keyspace).refuse()),
        }
    }

    /// Tells the lessor that a client has revoked a lease. It would remember the lease until its end, which may be years
    /// away.
    fn forget(&self, home: GroupId, lease: LeaseId) {
        let Ok(term) = self.local.led_term(home) else {
            return;
        };
        let tasks = self.tasks.lock();
        if let Some(task) = tasks.get(&home) {
            let revoked = LessorInput::RevokedByClient { term, lease };
            task.0.try_push(revoked, REQUESTS_MAX);
        }
    }

    async fn time_to_live(
        self: &Arc<Self>,
        home: GroupId,
        lease: LeaseId,
        keys: bool,
    ) -> Result<LeaseResponse, KeyspaceError> {
        let mut answer = self.question(home, Question::TimeToLive(lease)).await?;
        if let LeaseResponse::TimeToLive(found) = &mut answer
            && keys
            && found.left.is_some()
        {
            found.keys = self.all_keys(home, lease).await?;
        }
        Ok(answer)
    }

    async fn question(self: &Arc<Self>, home: GroupId, question: Question) -> Result<LeaseResponse, KeyspaceError> {
        let response = self.ask(home, |told| LessorInput::Ask(question, told)).await?;
        // After the read round, so that no renewal is acknowledged once the home has closed.
        if self.local.store(home)?.is_closed() {
            return Err(OpError::Sealed.into());
        }
        Ok(response)
    }

    async fn ask<T>(
        self: &Arc<Self>,
        home: GroupId,
        make: impl FnOnce(Told<T>) -> LessorInput,
    ) -> Result<T, KeyspaceError> {
        self.local.led_term(home)?;
        let (told, answer) = oneshot::channel();
        if !self.inputs(home).try_push(make(told), REQUESTS_MAX) {
            return Err(KeyspaceError::TooManyRequests);
        }
        // Without an answer nothing has happened: this member leads no more, or could not take over.
        answer.await.unwrap_or(Err(KeyspaceError::NotLeader))
    }

    pub(super) fn inputs(self: &Arc<Self>, home: GroupId) -> Arc<Queue<LessorInput>> {
        let mut tasks = self.tasks.lock();
        // A task that has panicked gets a successor.
        if tasks.get(&home).is_none_or(|task| task.0.is_closed()) {
            tasks.retain(|home, task| self.local.has(*home) && !task.0.is_closed());
        }
        let task = tasks.entry(home).or_insert_with(|| {
            let inputs = Arc::new(Queue::default());
            self.platform.spawn(Task(Work::Lease(LeaseWork::Lessor {
                lessors: Arc::clone(self),
                home,
                inputs: Arc::clone(&inputs),
            })));
            TaskQueue(inputs)
        });
        Arc::clone(&task.0)
    }

    /// Serves one home until its replica leaves this member.
    pub(crate) async fn serve(self: &Arc<Self>, home: GroupId, inputs: &Arc<Queue<LessorInput>>) {
        let _serving = Serving(inputs);
        let (mut running, mut pause) = (None, None);
        loop {
            let batch = match pause {
                None => inputs.all().await,
                Some(pause) => {
                    let come = within(inputs.all(), self.platform.sleep(pause)).await;
                    come.unwrap_or_else(|| Some(VecDeque::new()))
                }
            };
            let Some(batch) = batch else { return };
            pause = self.turn(home, inputs, &mut running, batch).await;
            // Under load the queue always has something.
            make_way().await;
        }
    }

    /// Takes everything that has come, and does what is due. Says how long the task may pause; `None`: until something
    /// comes. Requests that are dropped here are made again.
    async fn turn(
        self: &Arc<Self>,
        home: GroupId,
        inputs: &Arc<Queue<LessorInput>>,
        running: &mut Option<RunningLessor>,
        batch: VecDeque<LessorInput>,
    ) -> Option<Duration> {
        let (Ok(term), Ok(shared)) = (self.local.led_term(home), self.local.store(home)) else {
            *running = None;
            return None;
        };
        if running.as_ref().is_none_or(|running| running.term != term) {
            *running = None;
            if !batch.iter().any(LessorInput::needs_lessor) {
                return None;
            }
            // A keyspace cannot be loaded once a lessor has taken over. Clients of a lost cluster ask for their leases
            // before its backup is restored here, and that must not prevent the restore.
            let grants = batch.iter().any(|input| matches!(input, LessorInput::Grant { .. }));
            if !grants && self.is_still_new(home).await.ok()? {
                for input in batch {
                    if let LessorInput::Ask(question, told) = input {
                        // The client may be gone.
                        let _ = told.send(Ok(question.answer_without_leases()));
                    }
                }
                return None;
            }
            self.take_over(home, term).await.ok()?;
            *running = Some(RunningLessor::new(term, self.time()));
        }
        let running = running.as_mut()?;
        let post = Post {
            lessors: Arc::clone(self),
            home,
            term,
            inputs: Arc::clone(inputs),
        };
        let store: &Store<P> = &shared;
        self.renew_if_reopened(home, store, &mut running.core);
        let (mut looked, mut list) = (0, None);
        for input in batch {
            if let LessorInput::Ask(question, _) = &input {
                looked += question.leases();
            }
            running.take(input, self.time(), store, &post);
            if !self.make_way_after(&mut looked, home, term).await {
                return None;
            }
        }
        while let Some((question, told)) = running.confirmed.pop_front() {
            looked += question.leases();
            let answer = running.answer(&question, self.time(), store, &mut list);
            // The client may be gone.
            let _ = told.send(Ok(answer));
            if !self.make_way_after(&mut looked, home, term).await {
                return None;
            }
        }
        // In this order, so that none expires if the keyspace opens just now.
        let is_sealed = store.sealed().is_some();
        self.renew_if_reopened(home, store, &mut running.core);
        let time = self.time();
        // On a full volume reads would wait behind them. Clients' deletions are refused then, as by a sealed shard.
        let expires = running.core.next_due(time) > time || (!self.platform.out_of_space() && !is_sealed);
        if expires {
            for lease in running.core.due(time, store) {
                post.begin(LeaseWork::Expire {
                    post: post.clone(),
                    lease,
                });
            }
        }
        running.begin_round(time, &post);
        Some(running.pause(time, expires))
    }

    /// Lets other tasks go on after each [`SLICE`]. Says whether this member still leads the home.
    async fn make_way_after(&self, looked: &mut usize, home: GroupId, term: Term) -> bool {
        if *looked < SLICE {
            return true;
        }
        *looked = 0;
        make_way().await;
        self.local.led_term(home) == Ok(term)
    }

    /// Whether a home [`is_new`], with everything that was committed when this was called.
    async fn is_still_new(&self, home: GroupId) -> Result<bool, KeyspaceError> {
        let store = self.local.store(home)?;
        if !is_new(&*store) {
            return Ok(false);
        }
        // This member may have been elected a moment ago, or lead no more.
        self.platform.catch_up(home, Footprint::All).await.map_err(failed)?;
        let store = self.local.store(home)?;
        Ok(is_new(&*store))
    }

    /// Makes this member's lessor the present one. Afterwards the state machine has everything that earlier ones did, and
    /// refuses to revoke what they found expired.
    async fn take_over(&self, home: GroupId, term: Term) -> Result<(), KeyspaceError> {
        let mut retry = RetryState::until(self.platform.deadline());
        loop {
            let lessor = LessorId(term.0);
            let taken = self.run_at(home, lease_txn(LeaseOp::TakeOver { lessor }), &retry).await;
            match taken {
                Ok(_) => return Ok(()),
                // It waits while an expired lease is being revoked on several shards.
                Err(failure) => retry.after(patient(failure), &self.shard_maps).await?,
            }
        }
    }

    /// Executes a transaction at a home that this member leads.
    pub(super) async fn run_at(
        &self,
        home: GroupId,
        txn: Txn,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        let command = encoded(&Command::Txn(txn));
        let answer = match retry.lock_wait(|| self.platform.now()) {
            Some(wait) => self.local.execute_in_turn(home, command, wait).await?,
            None => self.local.execute(home, command).await?,
        };
        match answer.result {
            Ok(_) => Ok(answer),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::{ApplyItem, MemStore};

    #[test]
    fn leases_that_are_being_granted_at_the_same_time_count_for_the_limit() {
        let (grants, home) = (Grants::default(), GroupId::FIRST_SHARD);
        let mut under_way: Vec<_> = (0..8).filter_map(|_| grants.begin(home, Some(5), 2)).collect();
        assert_eq!(under_way.len(), 3);
        assert!(grants.begin(GroupId(7), Some(5), 2).is_some(), "of another keyspace");
        under_way.pop();
        assert!(grants.begin(home, Some(5), 2).is_some());
        under_way.clear();
        assert!(grants.of_homes().is_empty());
    }

    #[test]
    fn a_client_has_the_whole_time_of_its_lease_from_the_answer_on() {
        const LEASE: LeaseId = LeaseId(7);
        const TTL: i64 = 10;
        let store = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let grant = Command::Txn(lease_txn(LeaseOp::Grant { lease: LEASE, ttl: TTL }));
        let mut meta = store.applied();
        meta.position.index = meta.position.index.next();
        store.apply(&[ApplyItem::unstamped(grant)], meta).unwrap();

        let at = |seconds| Now::default().after(Duration::from_secs(seconds));
        let mut running = RunningLessor::new(Term(1), at(0));
        // The read round takes two seconds.
        running.core.renew(at(0), LEASE, TTL);
        let answer = running.answer(&Question::Renew(vec![LEASE]), at(2), &store, &mut None);
        assert_eq!(answer, LeaseResponse::Renewed(vec![Renewal::Renewed(TTL)]));
        assert_eq!(running.core.left(at(2), LEASE, TTL), TTL);
    }
}
