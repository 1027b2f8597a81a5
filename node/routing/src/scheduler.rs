//! The scheduler of shards: collects the reports of all members, has `althing_shard::scheduler` compute a plan, and
//! executes its steps. It runs on every member, and does its work only on the leader of the meta group.
//!
//! A round waits only briefly for a member. Reports and steps that take longer go on beside the next rounds, which do
//! not begin them again. So a slow member delays only the shards that need it.

pub(crate) mod address_reports;
pub mod auto_compaction;
pub(crate) mod report;
pub(crate) mod running_tasks;
pub(crate) mod step;

use crate::platform::{Env, GroupRequest, Platform, PlatformEvent};
use crate::queue::{FairLock, within};
use crate::replicas::encoding::encoded;
use crate::replicas::local::LocalReplicas;
use crate::replicas::member_info::MemberInfo;
use crate::request_layer::RequestLayer;
use crate::rpc::replica_command::{ReplicaCommand, ReplicaReport, ViewDto, send_command};
use crate::scheduler::address_reports::AddressReports;
use crate::scheduler::running_tasks::RunningTasks;
use crate::scheduler::step::carry_out;
use crate::shard_map::{ShardMap, ShardMapCache, ShardMapError};
use crate::task::{Task, Work};
use althing_raft::entry::ConfigStep;
use althing_raft::ids::{GroupId, MemberId, Now, Term};
use althing_raft::io::Role;
use althing_raft::roster::Footprint;
use althing_shard::load::LoadHistory;
use althing_shard::map::MemberRecord;
use althing_shard::meta::tenants::{TenantChange, TenantRows};
use althing_shard::meta::{MetaChange, MetaState};
use althing_shard::scheduler::{
    Action, FailedMerges, Limits, MemberView, Observed, Pending, Step, meta_voters, schedule, to_begin,
};
use althing_store::ops::{Command, OpResult};
use althing_store::{Mvcc, StateStore};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Between two rounds while something is under way: a step of an operation takes about as long.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// Between two rounds while nothing is: how soon a change that a person asked for is noticed.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time that one member may take to answer a look.
pub const LOOK_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest time that one step may take before it is begun again, if it is still needed.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a round waits for looks, and how long for steps: a round trip around the world, or a few syncs of a slow
/// disk. While a shard is cut or joined, each round is time for which clients may not be served.
const PATIENCE: Duration = Duration::from_millis(200);
/// After so long without a look, members are given all the time that they may take: longer than between two looks while
/// nothing happens.
const LOOKED_LONG_AGO: Duration = Duration::from_secs(2);
/// Longest round. Of other members none takes nearly as long; but this one's own disk may hang, and then another member
/// soon leads.
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);

/// Longest time that an update of the map waits for earlier ones, which bounds their queue.
const UPDATE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How often an update is computed because the map changed meanwhile. The scheduler changes it several times a second at most.
const UPDATE_TRIES_MAX: usize = 10;

/// Rows of earlier shard maps that the meta group keeps at most. No member reads them, and some are a few KiB long.
const OLD_ROWS_MAX: u64 = 4_096;

/// Moves, splits and merges shards.
pub struct Scheduler<P> {
    platform: P,
    local: LocalReplicas<P>,
    shard_maps: Arc<ShardMapCache<P>>,
    limits: Limits,
    /// What the last round could not do yet, and why.
    pending: Mutex<Vec<Pending>>,
    /// The reports that the last round had.
    seen: Mutex<Arc<Observed>>,
    updating: FairLock,
}

/// What is known of members between two rounds.
#[derive(Default)]
struct Memory {
    /// The term of the meta group in which this member leads it. What was seen or begun in an earlier one does not
    /// count: another member may have run the scheduler since.
    term: Option<Term>,
    since: Option<Now>,
    /// When it last looked.
    looked: Option<Now>,
    members: BTreeMap<MemberId, MemberView>,
    /// How each member says that it is reached.
    infos: AddressReports,
    /// The number of each group as last told (see `ReplicaCommand::Observe`).
    numbers: BTreeMap<MemberId, BTreeMap<u64, u64>>,
    failed_merges: FailedMerges,
    load: LoadHistory,
    /// Members that have not answered yet. Of each there is one look at a time, so that none is overtaken by an older
    /// one.
    looks: RunningTasks<MemberId, Looked>,
    /// Steps that have not ended yet.
    steps: RunningTasks<Action, Told>,
}

/// When a member answered a look, and what it said.
pub(crate) type Looked = (Now, Result<ReplicaReport, String>);
/// Why a step was begun, and what came of it.
pub(crate) type Told = (String, Result<(), String>);

/// The compaction that the meta group needs now: clients compact only their keyspaces.
fn compaction<S: StateStore>(meta: &Mvcc<S>) -> Option<Command> {
    let size = meta.rows_size();
    let old = size.revisions.saturating_sub(size.keys);
    // The last one may not have deleted everything yet.
    let is_due = old > OLD_ROWS_MAX && !meta.is_sweeping();
    is_due.then(|| Command::Compact(meta.current_revision()))
}

/// Asks a member for its report, as a task.
pub(crate) async fn look_at<P: Platform>(platform: &P, member: MemberId, known: BTreeMap<u64, u64>) -> Looked {
    let report = send_command(platform, member, &ReplicaCommand::Observe { known }, LOOK_TIMEOUT).await;
    (platform.now(), report)
}

/// Has a member do a step, as a task.
pub(crate) async fn take_step<P: Platform>(platform: &P, action: Action, reason: String) -> Told {
    let told = carry_out(platform, action, STEP_TIMEOUT).await;
    (reason, told)
}

impl<P: Platform> Scheduler<P> {
    /// The scheduler of a member, with the limits of its plans.
    #[must_use]
    pub fn new(layer: &RequestLayer<P>, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            platform: layer.platform.clone(),
            local: layer.local.clone(),
            shard_maps: Arc::clone(&layer.shard_maps),
            limits,
            pending: Mutex::default(),
            seen: Mutex::default(),
            updating: FairLock::default(),
        })
    }

    /// What cannot be done yet, and why. Empty on all members but the leader of the meta group.
    #[must_use]
    pub fn pending(&self) -> Vec<Pending> {
        self.pending.lock().clone()
    }

    /// The last reports of all members. Empty on all members but the leader of the meta group.
    #[must_use]
    pub fn seen(&self) -> Arc<Observed> {
        Arc::clone(&self.seen.lock())
    }

    fn set_seen(&self, seen: Arc<Observed>) {
        *self.seen.lock() = seen;
    }

    fn set_pending(&self, pending: Vec<Pending>) {
        *self.pending.lock() = pending;
    }

    /// The term in which this member leads the meta group, if it does.
    fn leads(&self) -> Option<Term> {
        let soft = self.platform.soft(GroupId::META)?;
        (soft.role == Role::Leader).then_some(soft.term)
    }

    /// Runs until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        let mut memory = Memory::default();
        loop {
            let term = self.leads();
            if memory.term != term {
                memory = Memory {
                    term,
                    ..Memory::default()
                };
            }
            let interval = if term.is_some() {
                match within(self.round(&mut memory), self.platform.sleep(ROUND_TIMEOUT)).await {
                    Some(Ok(busy)) if busy => BUSY_INTERVAL,
                    Some(Ok(_)) => IDLE_INTERVAL,
                    Some(Err(error)) => {
                        tracing::warn!(%error, "the scheduler cannot go on now");
                        IDLE_INTERVAL
                    }
                    None => {
                        tracing::warn!("the scheduler gets no answer from the meta group");
                        IDLE_INTERVAL
                    }
                }
            } else {
                self.set_pending(Vec::new());
                self.set_seen(Arc::default());
                self.platform.note(PlatformEvent::Scheduling(None));
                IDLE_INTERVAL
            };
            self.platform.sleep(interval).await;
        }
    }

    /// The map as of now.
    ///
    /// # Errors
    /// If there is no quorum, or the rows cannot be read.
    pub async fn state(&self) -> Result<MetaState, ShardMapError> {
        Ok(self.present_map().await?.state.clone())
    }

    /// The map as of now, with its routes and tenants.
    ///
    /// # Errors
    /// As [`Scheduler::state`].
    pub async fn present_map(&self) -> Result<Arc<ShardMap>, ShardMapError> {
        self.platform
            .catch_up(GroupId::META, Footprint::All)
            .await
            .map_err(|error| ShardMapError::Meta(error.to_string()))?;
        self.shard_maps.latest()
    }

    /// Makes a change of the map, if it is still the one that it was made for.
    ///
    /// # Errors
    /// If another change came first, or there is no quorum.
    pub async fn change(&self, change: MetaChange, version: u64) -> Result<(), ShardMapError> {
        self.commit(change.into(), version).await
    }

    async fn commit(&self, change: TenantChange, version: u64) -> Result<(), ShardMapError> {
        let command = encoded(&Command::Txn(change.into_txn(version)));
        let answer = self
            .local
            .execute(GroupId::META, command)
            .await
            .map_err(|error| ShardMapError::Meta(error.to_string()))?;
        match answer.result {
            Ok(OpResult::Txn { succeeded: true, .. }) => Ok(()),
            Ok(_) => Err(ShardMapError::Raced { version }),
            Err(error) => Err(ShardMapError::Meta(error.to_string())),
        }
    }

    /// Computes a change from the newest map, and makes it. Returns the map after it, or the refusal of `compute`.
    ///
    /// Updates take turns. Of changes to one version only one succeeds, so n at once would take n²/2 entries of the log.
    ///
    /// # Errors
    /// If there is no quorum, earlier updates take too long, or other changes keep coming first.
    pub async fn update<E>(
        &self,
        compute: impl Fn(&MetaState) -> Result<MetaChange, E>,
    ) -> Result<Result<MetaState, E>, ShardMapError> {
        let updated = self.update_tenants(move |state, _| compute(state).map(TenantChange::from));
        Ok(updated.await?.map(|(state, _)| state))
    }

    /// As [`Scheduler::update`], with the rows of tenants.
    ///
    /// # Errors
    /// As [`Scheduler::update`].
    pub async fn update_tenants<E>(
        &self,
        compute: impl Fn(&MetaState, &TenantRows) -> Result<TenantChange, E>,
    ) -> Result<Result<(MetaState, TenantRows), E>, ShardMapError> {
        // Outside the lock, so that updates share a read.
        self.present_map().await?;
        let turn = within(self.updating.lock(), self.platform.sleep(UPDATE_WAIT_MAX)).await;
        let _turn = turn.ok_or_else(|| ShardMapError::Meta("too many changes of the shard map wait".to_owned()))?;
        let copy = |map: Arc<ShardMap>| (map.state.clone(), map.tenants.clone());
        let ((mut state, mut tenants), mut tries) = (copy(self.shard_maps.latest()?), 1);
        loop {
            let change = match compute(&state, &tenants) {
                Ok(change) if change.is_empty() => return Ok(Ok((state, tenants))),
                Ok(change) => change,
                Err(refusal) => return Ok(Err(refusal)),
            };
            match self.commit(change.clone(), state.version).await {
                Ok(()) => {
                    change.apply_to(&mut state, &mut tenants);
                    return Ok(Ok((state, tenants)));
                }
                Err(ShardMapError::Raced { .. }) if tries < UPDATE_TRIES_MAX => tries += 1,
                Err(error) => return Err(error),
            }
            (state, tenants) = copy(self.present_map().await?);
        }
    }

    /// One look and what follows from it; says whether something is under way.
    async fn round(&self, memory: &mut Memory) -> Result<bool, ShardMapError> {
        let shard_map = self.present_map().await?;
        let state = &shard_map.state;
        if state.version == 0 {
            let first = state.initial_map(&self.founders()?)?;
            self.commit(TenantChange::founding(first), 0).await?;
            return Ok(true);
        }
        self.platform.note(PlatformEvent::Scheduling(Some(state)));
        memory.failed_merges.learn(state, self.platform.now(), &self.limits);
        let seen = Arc::new(self.look(memory, state).await);
        // What comes before the plan may take seconds, and no member was silent meanwhile.
        let now = self.platform.now();
        self.set_seen(Arc::clone(&seen));
        let moved = self.write_down(&memory.infos).await || self.move_votes(state, &seen, now).await;
        let plan = schedule(state, &seen, now, &self.limits);
        self.platform.note(PlatformEvent::Planned(&plan, state));
        self.set_pending(plan.pending);
        let begun = self.perform(&mut memory.steps, plan.steps, state.version).await;
        self.forget_old_maps().await;
        Ok(begun || moved || !state.operations.is_empty())
    }

    /// Has the meta group delete earlier shard maps, once there are many.
    async fn forget_old_maps(&self) {
        let Ok(meta) = self.local.store(GroupId::META) else {
            return;
        };
        let Some(compaction) = compaction(&meta) else { return };
        if let Err(error) = self.local.execute(GroupId::META, encoded(&compaction)).await {
            tracing::info!(%error, "earlier shard maps are not deleted yet");
        }
    }

    /// Where the first shard's replicas are when there is no map yet.
    fn founders(&self) -> Result<BTreeMap<MemberId, MemberRecord>, ShardMapError> {
        let soft = self.platform.soft(GroupId::FIRST_SHARD).ok_or_else(|| {
            ShardMapError::Meta("shard 1 is not here, so the first map waits for its leader".to_owned())
        })?;
        let table = self
            .local
            .store(GroupId::META)
            .map(|store| store.members())
            .unwrap_or_default();
        let record = |member: &MemberId| MemberRecord {
            name: table
                .get(member)
                .map(|context| MemberInfo::decode(context).name)
                .unwrap_or_default(),
            ..MemberRecord::default()
        };
        Ok(soft
            .config
            .voters
            .iter()
            .map(|member| (*member, record(member)))
            .collect())
    }

    /// Asks every member how its groups are, all at the same time. A member that does not answer soon is as it was, and
    /// its answer counts when it comes.
    async fn look(&self, memory: &mut Memory, state: &MetaState) -> Observed {
        // The members before the configuration: a learner that is added in between must not pass for a voter.
        let (mut table, config) = self
            .local
            .store(GroupId::META)
            .map(|store| (store.members(), store.applied().config))
            .unwrap_or_default();
        table.retain(|member, context| !MemberInfo::decode(context).is_awaited(*member));
        memory.members.retain(|member, _| table.contains_key(member));
        memory.numbers.retain(|member, _| table.contains_key(member));
        memory.infos.retain(|member| table.contains_key(member));
        for (member, context) in table {
            let view = memory.members.entry(member).or_default();
            view.context = context;
            let info = MemberInfo::decode(&view.context);
            view.is_learner = info.is_learner(member, &config);
            view.is_non_voter = info.is_non_voter(member, &config);
            if view.name.is_empty() {
                view.name = info.name;
            }
        }
        // What is known must be known before members are asked for the rest.
        memory.hear(&self.platform, Duration::ZERO).await;
        let asked: BTreeSet<MemberId> = memory.looks.all().copied().collect();
        for member in memory.members.keys().filter(|member| !asked.contains(*member)) {
            let known = memory.numbers.get(member).cloned().unwrap_or_default();
            self.platform.spawn(Task(Work::Look {
                platform: self.platform.clone(),
                member: *member,
                known,
                result: memory.looks.begin(*member),
            }));
        }
        // No member may be taken for silent that was not given the time to answer: what goes on there would be given
        // up.
        let now = self.platform.now();
        let lately = memory.looked.is_some_and(|looked| now.since(looked) <= LOOKED_LONG_AGO);
        let patience = if lately { PATIENCE } else { LOOK_TIMEOUT };
        memory.hear(&self.platform, patience).await;
        let now = self.platform.now();
        memory.looked = Some(now);
        memory.load.advance(state, now);
        Observed {
            since: *memory.since.get_or_insert(now),
            wall_seconds: self.platform.wall_seconds(),
            members: memory.members.clone(),
            failed_merges: memory.failed_merges.clone(),
            load: memory.load.clone(),
        }
    }

    /// Writes down where a member says that it is reached, if that is news: members and clients find it there by what
    /// the cluster knows, not by what one of them remembers. One at a time, as every change of the configuration; says
    /// whether there may be more.
    async fn write_down(&self, infos: &AddressReports) -> bool {
        let Ok(store) = self.local.store(GroupId::META) else {
            return false;
        };
        let config = store.applied().config;
        let news = store.members().into_iter().find_map(|(member, context)| {
            let listed = MemberInfo::decode(&context);
            Some((member, infos.correction(member, &listed, self.platform.me())?))
        });
        let Some((member, info)) = news else { return false };
        let request = GroupRequest::Configure {
            step: ConfigStep::AddLearner(member),
            context: info.encode(),
            expected: config.index,
        };
        match self.platform.ask(GroupId::META, request).await {
            Ok(_) => {
                tracing::info!(%member, name = info.name, peers = info.peer_address, "a member's new address is written down");
                true
            }
            Err(error) => {
                tracing::info!(%member, %error, "a member's new address is not written down yet");
                false
            }
        }
    }

    /// Takes one step towards the voters that the meta group should have; says whether there may be more.
    async fn move_votes(&self, state: &MetaState, seen: &Observed, now: Now) -> bool {
        let Some((target, expected)) = meta_voters(state, seen, now, &self.limits) else {
            return false;
        };
        let Ok(store) = self.local.store(GroupId::META) else {
            return false;
        };
        // Both are at least as new as `expected`. If they are newer, the step is refused.
        let (config, table) = (store.applied().config, store.members());
        let unmarked = config.voters.difference(&target.voters).find_map(|member| {
            let mut info = MemberInfo::decode(table.get(member)?);
            let was_marked = std::mem::replace(&mut info.was_promoted, true);
            (!was_marked).then(|| (ConfigStep::AddLearner(*member), info.encode()))
        });
        let (voters, is_last) = (target.voters.clone(), unmarked.is_none());
        let (step, context) = unmarked.unwrap_or((ConfigStep::EnterJoint(target), Bytes::new()));
        let request = GroupRequest::Configure {
            step,
            context,
            expected,
        };
        let changed = self.platform.ask(GroupId::META, request).await;
        match &changed {
            Ok(_) if is_last => tracing::info!(?voters, "the meta group has other voters"),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "the meta group's voters do not change yet"),
        }
        changed.is_ok()
    }

    /// Has steps done, all at the same time, and waits for them for a while; what came of them shows in a later look.
    /// Says whether there was any to begin.
    async fn perform(&self, under_way: &mut RunningTasks<Action, Told>, steps: Vec<Step>, version: u64) -> bool {
        self.tell(under_way.ended(&self.platform, Duration::ZERO).await);
        let steps = to_begin(steps, &under_way.all().collect::<Vec<_>>());
        let begun = !steps.is_empty();
        for Step { action, reason } in steps {
            tracing::debug!(?action, reason, "the scheduler begins a step");
            if let Action::Change(change) = action {
                let changed = self.change(change, version).await;
                let failure = changed.as_ref().err().map(ShardMapError::to_string);
                self.platform.note(PlatformEvent::Stepped(&reason, failure.as_deref()));
                match changed {
                    Ok(()) => tracing::info!(reason, "the shard map changed"),
                    Err(error) => tracing::debug!(%error, "the shard map did not change"),
                }
                continue;
            }
            let result = under_way.begin(action.clone());
            self.platform.spawn(Task(Work::Step {
                platform: self.platform.clone(),
                action,
                reason,
                result,
            }));
        }
        self.tell(under_way.ended(&self.platform, PATIENCE).await);
        begun
    }

    /// For people only: the scheduler sees the result in the next reports.
    fn tell(&self, ended: Vec<(Action, Told)>) {
        for (_, (reason, told)) in ended {
            let failure = told.as_ref().err().map(String::as_str);
            self.platform.note(PlatformEvent::Stepped(&reason, failure));
            match told {
                Ok(()) => tracing::info!(reason, "a step of the scheduler is done"),
                Err(error) => tracing::info!(reason, error, "a step of the scheduler is not done yet"),
            }
        }
    }
}

impl Memory {
    /// Takes in what members answer within this time.
    async fn hear(&mut self, env: &impl Env, patience: Duration) {
        for (member, (at, said)) in self.looks.ended(env, patience).await {
            match said {
                Ok(ReplicaReport::View(mut form)) => {
                    self.load.record_capacity(member, form.capacity.take());
                    self.take_in(member, *form, at);
                }
                Ok(ReplicaReport::Done) => {
                    tracing::warn!(%member, "a member answered a request for its report with something else")
                }
                Ok(ReplicaReport::No(error)) | Err(error) => {
                    tracing::debug!(%member, error, "a member did not report its replicas")
                }
            }
        }
    }

    fn take_in(&mut self, member: MemberId, form: ViewDto, now: Now) {
        // It may have left the cluster since it was asked.
        let Some(view) = self.members.get_mut(&member) else {
            return;
        };
        let told: BTreeSet<u64> = form.changed.iter().map(|group| group.group).collect();
        let known = |group: &u64| told.contains(group) || view.groups.contains_key(&GroupId(*group));
        if !form.groups.keys().all(known) {
            // It left out what was known when it was asked, and is not any more. Half a view is worse than an old one:
            // a replica may be taken down because another one that needs it is not seen.
            self.numbers.remove(&member);
            return;
        }
        self.infos.insert(member, form.info, now);
        self.load.record(member, form.load, now);
        view.name = form.name;
        view.labels = form.labels;
        view.is_crowded = form.is_crowded;
        view.features = Some(form.features);
        view.heard = Some(now);
        view.groups.retain(|group, _| form.groups.contains_key(&group.0));
        for group in form.changed {
            view.groups.insert(GroupId(group.group), group.into());
        }
        self.numbers.insert(member, form.groups);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::ops::Put;
    use althing_store::{ApplyItem, MemStore, Sweep};

    #[test]
    fn earlier_shard_maps_are_deleted_once_there_are_many() {
        let meta = Mvcc::open(MemStore::default(), GroupId::META).unwrap();
        let run = |command: &Command, times: u64| {
            let mut applied = meta.applied();
            applied.position.index.0 += times;
            let items: Vec<_> = (0..times).map(|_| ApplyItem::unstamped(command.clone())).collect();
            meta.apply(&items, applied).unwrap();
        };
        let change = Command::Put(Put {
            key: Bytes::from_static(b"a row of the map"),
            value: Some(Bytes::new()),
            lease: Some(0),
            prev_kv: false,
        });
        run(&change, 1 + OLD_ROWS_MAX);
        assert_eq!(compaction(&meta), None);
        run(&change, 1);
        run(&compaction(&meta).unwrap(), 1);
        assert_eq!(compaction(&meta), None, "it is under way");
        while meta.compact_step().unwrap() == Sweep::More {}
        assert_eq!(meta.rows_size().revisions, 1);
        assert_eq!(compaction(&meta), None);
    }

    #[test]
    fn an_answer_that_leaves_out_what_is_not_known_any_more_does_not_count() {
        let member = MemberId(1);
        let view = |groups: &[u64]| ViewDto {
            groups: groups.iter().map(|group| (*group, 1)).collect(),
            ..ViewDto::default()
        };
        let mut memory = Memory::default();
        memory.take_in(member, view(&[]), Now(1));
        assert!(memory.members.is_empty(), "it has left");
        memory.members.insert(member, MemberView::default());
        memory.take_in(member, view(&[7]), Now(2));
        assert_eq!(memory.members[&member].heard, None);
        memory.take_in(member, view(&[]), Now(3));
        assert_eq!(memory.members[&member].heard, Some(Now(3)));
    }
}
