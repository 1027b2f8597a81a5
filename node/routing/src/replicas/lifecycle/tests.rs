use super::*;
use crate::keyspace::lock_queues::LockQueues;
use crate::limits::tenants::Tenants;
use crate::platform::{
    CallError, ChangesAnswer, Env, GroupRequest, HashAnswer, Lifecycle, ReplicaError, Replicas, Rpc, Store, TxnAnswer,
};
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::replica_command::ViewDto;
use crate::stand_in::common_replicas;
use crate::watch::Feeds;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{Now, Term};
use althing_raft::io::SoftState;
use althing_raft::roster::Footprint;
use althing_shard::Done;
use althing_shard::multi_raft::GroupView;
use althing_store::ops::{Range, Txn};
use althing_store::{
    ApplyItem, ChangeQuery, CommandResult, HashQuery, KeyspaceError, Locks, MemStore, Mvcc, RangeAnswer,
};
use bytes::Bytes;
use futures::executor::block_on;

const PARENT: GroupId = GroupId(1);
const GROUP: GroupId = GroupId(2);
/// The number of every start here.
const LIFE: u64 = 9;
/// Where every log here ends.
const END: LogPosition = LogPosition {
    term: Term(7),
    index: Index(40),
};

/// A member that writes down the steps, and does them in memory.
#[derive(Clone, Default)]
struct Member(Arc<Inner>);

#[derive(Default)]
struct Inner {
    register: ReplicaRegister,
    locks: LockQueues,
    feeds: Feeds,
    tenants: Tenants,
    stores: Mutex<BTreeMap<GroupId, Arc<Mvcc<MemStore>>>>,
    steps: Mutex<Vec<String>>,
}

impl Member {
    fn step(&self, text: impl Into<String>) {
        self.0.steps.lock().push(text.into());
    }

    fn take_steps(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.steps.lock())
    }

    fn keep(&self, group: GroupId, store: Arc<Mvcc<MemStore>>) {
        self.0.stores.lock().insert(group, store);
    }
}

fn unused() -> ! {
    unreachable!("no replica needs this to come or go")
}

impl Env for Member {
    fn now(&self) -> Now {
        unused()
    }

    async fn sleep(&self, _wait: Duration) {}

    fn wall_seconds(&self) -> u64 {
        unused()
    }
}

impl Rpc for Member {
    async fn call(&self, _: MemberId, _: ShardRequest, _: Duration) -> Result<ShardResponse, CallError> {
        unused()
    }
}

impl Replicas for Member {
    common_replicas!(0);

    fn me(&self) -> MemberId {
        MemberId(3)
    }

    fn deadline(&self) -> Now {
        unused()
    }

    fn soft(&self, _group: GroupId) -> Option<SoftState> {
        None
    }

    fn is_voter(&self, _group: GroupId) -> bool {
        unused()
    }

    fn store(&self, group: GroupId) -> Option<Arc<Store<Self>>> {
        self.0.stores.lock().get(&group).cloned()
    }

    async fn propose(&self, _: GroupId, _: Bytes) -> Result<CommandResult, ReplicaError> {
        unused()
    }

    async fn catch_up(&self, _: GroupId, _: Footprint) -> Result<(), ReplicaError> {
        unused()
    }

    async fn ask(&self, _: GroupId, _: GroupRequest) -> Result<Done, ReplicaError> {
        unused()
    }

    fn tell(&self, event: Event) {
        if let Event::Retire { group, ends_at } = event {
            let goes = ends_at.is_none_or(|end| end == END);
            self.step(if goes {
                "the event loop lets go"
            } else {
                "the event loop keeps it"
            });
            let hard_state = HardState {
                term: END.term,
                ..HardState::default()
            };
            self.0.register.left(group, goes.then_some(hard_state));
        }
    }

    async fn changes(
        &self,
        _: Arc<Store<Self>>,
        _: ChangeQuery,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        unused()
    }
}

impl Lifecycle for Member {
    fn about(&self) -> ViewDto {
        ViewDto::default()
    }

    async fn views(&self) -> Vec<(GroupId, GroupView)> {
        unused()
    }

    fn register(&self) -> &ReplicaRegister {
        &self.0.register
    }

    fn durable(&self, _group: GroupId) -> LogPosition {
        unused()
    }

    fn set_durable(&self, _group: GroupId, _position: LogPosition) {}

    async fn checkpoint(&self, group: GroupId) -> Result<SnapshotMeta, LifecycleError> {
        let store = self.store(group).unwrap();
        self.step(if store.needs_log() {
            "the state is durable, and needs its log"
        } else {
            "the state is durable"
        });
        Ok(store.applied())
    }

    fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        work()
    }

    async fn write_log(&self, write: GroupWrite) -> Result<(), LifecycleError> {
        let (term, entries) = (write.hard_state.unwrap().term, write.entries.len());
        let log = if write.reset_to.is_some() {
            "emptied"
        } else {
            "continued"
        };
        self.step(format!("the log is {log} in term {term}, and gets {entries} entries"));
        Ok(())
    }

    fn open_state(&self, group: GroupId) -> Result<Arc<Store<Self>>, LifecycleError> {
        self.step("there is an empty state");
        Ok(Arc::new(Mvcc::open(MemStore::default(), group)?))
    }

    fn start_replica(&self, group: GroupId, store: Arc<Store<Self>>, start: Start) -> Result<(), LifecycleError> {
        if start.log_start == Start::UNUSED_LOG {
            self.step("it may vote without a log");
        }
        self.step(format!("it starts in term {}", start.hard_state.term));
        self.0.register.started(group, LIFE);
        self.keep(group, store);
        Ok(())
    }

    async fn clear_state(&self, group: GroupId) -> Result<(), LifecycleError> {
        self.step("the state is cleared");
        self.0.stores.lock().remove(&group);
        Ok(())
    }

    fn forget_votes(&self, _groups: Vec<GroupId>) {}
}

impl Platform for Member {
    fn spawn(&self, _task: Task<Self>) {
        self.step("it campaigns");
    }
}

#[test]
fn a_replica_that_is_closed_and_opened_again_keeps_its_term_and_vote() {
    let member = Member::default();
    block_on(open(&member, GROUP)).unwrap();
    let opened = [
        "the log is emptied in term 0, and gets 0 entries",
        "there is an empty state",
        "it starts in term 0",
    ];
    assert_eq!(member.take_steps(), opened);
    block_on(open(&member, GROUP)).unwrap();
    assert!(member.take_steps().is_empty(), "it is here");
    let first = SnapshotMeta {
        position: LogPosition {
            term: Term(1),
            index: Index(1),
        },
        ..SnapshotMeta::default()
    };
    let store = member.store(GROUP).unwrap();
    store.apply(&[ApplyItem::Noop], first).unwrap();
    assert!(store.needs_log());

    block_on(close(&member, GROUP, LIFE, Some(END))).unwrap();
    let closed = [
        "the event loop lets go",
        "the state is durable",
        "the log is emptied in term 7, and gets 0 entries",
        "the state is cleared",
    ];
    assert_eq!(member.take_steps(), closed);

    let born_before = block_on(create(&member, GROUP, ShardRange::default(), RevisionSource::Dense));
    assert!(matches!(born_before, Err(LifecycleError::BornBefore(GROUP))));
    block_on(open(&member, GROUP)).unwrap();
    assert_eq!(member.take_steps(), ["there is an empty state", "it starts in term 7"]);
}

#[test]
fn a_replica_that_has_changed_since_is_not_closed() {
    let member = Member::default();
    block_on(open(&member, GROUP)).unwrap();
    member.take_steps();
    let other_start = block_on(close(&member, GROUP, LIFE + 1, Some(END)));
    assert!(matches!(other_start, Err(LifecycleError::Changed(GROUP))));
    assert!(member.take_steps().is_empty());
    let longer_log = block_on(close(&member, GROUP, LIFE, Some(LogPosition::default())));
    assert!(matches!(longer_log, Err(LifecycleError::Changed(GROUP))));
    assert_eq!(member.take_steps(), ["the event loop keeps it"]);
    block_on(close(&member, GROUP, LIFE, None)).unwrap();
}

#[test]
fn a_group_that_is_created_begins_with_its_configuration_and_its_keys() {
    let member = Member::default();
    block_on(create(&member, GROUP, ShardRange::default(), RevisionSource::Dense)).unwrap();
    let created = [
        "there is an empty state",
        "the log is continued in term 1, and gets 3 entries",
        "it starts in term 1",
    ];
    assert_eq!(member.take_steps(), created);
}

#[test]
fn a_shard_that_was_split_off_starts_once_its_state_is_durable() {
    let member = Member::default();
    block_on(split_off(&member, PARENT, GROUP)).unwrap();
    assert!(member.take_steps().is_empty(), "it has left already");
    let state = || Arc::new(Mvcc::open(MemStore::default(), GROUP).unwrap());
    member.keep(GROUP, state());
    block_on(split_off(&member, PARENT, GROUP)).unwrap();
    let started = [
        "the state is durable",
        "the log is emptied in term 0, and gets 0 entries",
        "it starts in term 0",
        "it campaigns",
    ];
    assert_eq!(member.take_steps(), started);

    block_on(close(&member, GROUP, LIFE, None)).unwrap();
    member.take_steps();
    member.keep(GROUP, state());
    block_on(split_off(&member, PARENT, GROUP)).unwrap();
    assert_eq!(member.take_steps(), ["the state is cleared"], "it was here before");
}

#[test]
fn broken_rules_are_noticed() {
    assert!(Mutant::CloseBeforeDurable.fails(a_replica_that_is_closed_and_opened_again_keeps_its_term_and_vote));
    assert!(Mutant::ForgetVoteOfRetired.fails(a_replica_that_is_closed_and_opened_again_keeps_its_term_and_vote));
    assert!(Mutant::CloseWithoutGuard.fails(a_replica_that_has_changed_since_is_not_closed));
    assert!(Mutant::ChildBeforeDurable.fails(a_shard_that_was_split_off_starts_once_its_state_is_durable));
}

#[test]
fn only_the_first_replica_of_a_shard_that_was_split_off_votes_without_a_log() {
    let register = ReplicaRegister::new([(GROUP, HardState::default())].into()).with_unused([GROUP].into());
    let restarted = Member(Arc::new(Inner {
        register,
        ..Inner::default()
    }));
    for member in [Member::default(), restarted] {
        for is_first in [true, false] {
            block_on(open_replica(&member, GROUP, true)).unwrap();
            assert_eq!(
                member
                    .take_steps()
                    .iter()
                    .any(|step| step == "it may vote without a log"),
                is_first
            );
            block_on(close(&member, GROUP, LIFE, Some(END))).unwrap();
        }
    }
}
