//! The lessor of a member that leads a home alone.

use crate::keyspace::KeyspaceRouter;
use crate::keyspace::lock_queues::LockQueues;
use crate::leases::lessors::{LessorInput, Question};
use crate::leases::message::{LeaseRequest, LeaseResponse, Renewal};
use crate::limits::tenants::Tenants;
use crate::platform::{
    CallError, ChangesAnswer, Env, GroupRequest, HashAnswer, Lifecycle, Platform, ReplicaError, Replicas, Rpc, Store,
    TxnAnswer,
};
use crate::queue::make_way;
use crate::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use crate::request_layer::RequestLayer;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::replica_command::ViewDto;
use crate::shard_map::load;
use crate::stand_in::{common_replicas, fixed_replicas};
use crate::task::Task;
use crate::watch::Feeds;
use althing_raft::entry::{ConfigState, SnapshotMeta};
use althing_raft::ids::{GroupId, LogPosition, MemberId, Now, Term};
use althing_raft::io::{Role, SoftState, Start};
use althing_raft::mutant::Mutant;
use althing_raft::roster::Footprint;
use althing_shard::map::{KeyspaceId, MemberRecord, ShardRecord};
use althing_shard::meta::{Counters, KeyspaceSpec, MetaChange, MetaState};
use althing_shard::multi_raft::GroupView;
use althing_shard::route::lease_txn;
use althing_shard::tenancy::KeyspaceLimits;
use althing_shard::{Done, Event};
use althing_store::codec::decode_command;
use althing_store::ops::{
    Command, LeaseId, LeaseOp, LessorId, OpError, Put, Range, RevisionSource, ShardCommand, ShardRange, Span, Txn,
};
use althing_store::{
    ApplyItem, ChangeQuery, CommandResult, HashQuery, KeyspaceError, Locks, MemStore, Mvcc, RangeAnswer, StoreError,
};
use althing_wal::GroupWrite;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::executor::block_on;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

const ME: MemberId = MemberId(1);
const HOME: GroupId = GroupId::FIRST_SHARD;
/// A shard that becomes part of the home as soon as it has answered a command.
const NEIGHBOUR: GroupId = GroupId(2);
const TERM: Term = Term(5);
const LEASE: LeaseId = LeaseId(7);
/// The largest command that the log takes; less than with any segment of a real member.
const LOG_TAKES: usize = 1 << 20;

/// Applies what is proposed at once. Time passes only while it sleeps.
#[derive(Clone)]
struct Member(Arc<Inner>);

struct Inner {
    register: ReplicaRegister,
    locks: LockQueues,
    feeds: Feeds,
    tenants: Tenants,
    stores: BTreeMap<GroupId, Arc<Mvcc<MemStore>>>,
    now: AtomicU64,
    proposed: AtomicUsize,
    /// Tasks that were to begin. None does.
    tasks: AtomicUsize,
    /// The volume takes no deletions.
    full: AtomicBool,
}

fn apply(store: &Mvcc<MemStore>, command: Command) -> CommandResult {
    let mut meta = store.applied();
    meta.position.index = meta.position.index.next();
    let mut results = store.apply(&[ApplyItem::unstamped(command)], meta).unwrap();
    results.remove(0).unwrap()
}

impl Member {
    /// Its home has one lease, and its lessor has taken over.
    fn new() -> Self {
        let member = Self::empty();
        let lessor = LessorId(TERM.0);
        for op in [LeaseOp::Grant { lease: LEASE, ttl: 60 }, LeaseOp::TakeOver { lessor }] {
            apply(&member.0.stores[&HOME], Command::Txn(lease_txn(op)))
                .result
                .unwrap();
        }
        member
    }

    /// Nothing has happened at its home yet.
    fn empty() -> Self {
        let store = |group| (group, Arc::new(Mvcc::open(MemStore::default(), group).unwrap()));
        let stores = BTreeMap::from([GroupId::META, HOME, NEIGHBOUR].map(store));
        let members = BTreeMap::from([(ME, MemberRecord::default())]);
        let map = MetaState::default().initial_map(&members).unwrap();
        apply(&stores[&GroupId::META], Command::Txn(map.into_txn(0)));
        Self(Arc::new(Inner {
            register: ReplicaRegister::default(),
            locks: LockQueues::default(),
            feeds: Feeds::default(),
            tenants: Tenants::default(),
            stores,
            now: AtomicU64::new(1),
            proposed: AtomicUsize::new(0),
            tasks: AtomicUsize::new(0),
            full: AtomicBool::new(false),
        }))
    }

    /// Changes the shard map: the neighbour owns the keys from here on, or the home owns all.
    fn cut_home(&self, at: Option<Bytes>) {
        let map = load(self).unwrap();
        let home = &map.shards[&HOME];
        let shard = |start, end| ShardRecord {
            span: Span { start, end },
            epoch: home.epoch + 1,
            ..home.clone()
        };
        let neighbour = at.clone().map(|at| shard(at, None));
        let change = MetaChange {
            shards: BTreeMap::from([(HOME, Some(shard(Bytes::new(), at))), (NEIGHBOUR, neighbour)]),
            counters: Some(Counters {
                next_group: NEIGHBOUR.0 + 1,
                ..map.counters
            }),
            ..MetaChange::default()
        };
        let change = Command::Txn(change.into_txn(map.version));
        apply(&self.0.stores[&GroupId::META], change).result.unwrap();
    }

    fn proposed(&self) -> usize {
        self.0.proposed.load(Ordering::Relaxed)
    }

    fn tasks(&self) -> usize {
        self.0.tasks.load(Ordering::Relaxed)
    }
}

fn unused() -> ! {
    unreachable!("no lessor needs this")
}

impl Env for Member {
    fn now(&self) -> Now {
        Now(self.0.now.load(Ordering::Relaxed))
    }

    async fn sleep(&self, wait: Duration) {
        make_way().await;
        self.0.now.fetch_max(self.now().after(wait).0, Ordering::Relaxed);
    }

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
        ME
    }

    fn deadline(&self) -> Now {
        self.now().after(Duration::from_secs(7))
    }

    fn soft(&self, _group: GroupId) -> Option<SoftState> {
        Some(SoftState {
            role: Role::Leader,
            leader: Some(ME),
            term: TERM,
            config: ConfigState::default(),
        })
    }

    fn is_voter(&self, _group: GroupId) -> bool {
        true
    }

    fn store(&self, group: GroupId) -> Option<Arc<Store<Self>>> {
        self.0.stores.get(&group).cloned()
    }

    async fn propose(&self, group: GroupId, command: Bytes) -> Result<CommandResult, ReplicaError> {
        self.0.proposed.fetch_add(1, Ordering::Relaxed);
        let command = decode_command(command).unwrap();
        let answer = apply(&self.0.stores[&group], command);
        if group == NEIGHBOUR {
            self.cut_home(None);
        }
        Ok(answer)
    }

    async fn catch_up(&self, _: GroupId, _: Footprint) -> Result<(), ReplicaError> {
        Ok(())
    }

    async fn ask(&self, _: GroupId, _: GroupRequest) -> Result<Done, ReplicaError> {
        unused()
    }

    fn tell(&self, _event: Event) {
        unused()
    }

    async fn changes(
        &self,
        _: Arc<Store<Self>>,
        _: ChangeQuery,
    ) -> Result<Result<ChangesAnswer, StoreError>, KeyspaceError> {
        unused()
    }
}

fixed_replicas!(Member, 0);

impl Platform for Member {
    fn spawn(&self, _task: Task<Self>) {
        self.0.tasks.fetch_add(1, Ordering::Relaxed);
    }

    fn out_of_space(&self) -> bool {
        self.0.full.load(Ordering::Relaxed)
    }

    fn command_bytes_max(&self) -> usize {
        LOG_TAKES
    }
}

fn leader() -> (Member, Arc<RequestLayer<Member>>) {
    let member = Member::new();
    let layer = RequestLayer::new(member.clone(), 1);
    (member, layer)
}

#[test]
fn a_revocation_ends_when_another_lessor_has_taken_over_at_the_same_member() {
    let (member, layer) = leader();
    let revoke = |lessor| {
        let end = member.deadline();
        block_on(layer.lessors.revoke(HOME, LEASE, Some(LessorId(lessor)), end))
    };
    assert_eq!(revoke(TERM.0 - 1), Err(KeyspaceError::NotLeader));
    assert_eq!(member.proposed(), 0, "it would be refused");
    assert!(revoke(TERM.0).is_ok());
}

#[test]
fn the_lessor_hears_of_a_lease_that_a_client_has_revoked() {
    let (_, layer) = leader();
    let inputs = layer.lessors.inputs(HOME);
    let revoke = LeaseRequest::Revoke { lease: LEASE };
    block_on(layer.lessors.answer(HOME, revoke.clone()));
    let heard = |input| {
        matches!(
            input,
            LessorInput::RevokedByClient {
                term: TERM,
                lease: LEASE
            }
        )
    };
    assert!(inputs.take().is_some_and(heard));
    block_on(layer.lessors.answer(HOME, revoke));
    assert!(inputs.take().is_none(), "there was no such lease");
}

/// The next attempt of the expiry would revoke the new lease.
#[test]
fn the_id_of_a_lease_that_a_client_has_revoked_is_not_granted_while_its_expiry_is_under_way() {
    let (member, layer) = leader();
    let inputs = layer.lessors.inputs(HOME);
    let before = member.tasks();
    let mut lessor = pin!(layer.lessors.serve(HOME, &inputs));
    let mut context = Context::from_waker(Waker::noop());
    // Two minutes pass after each input, at 250 ms for two polls. The lease lives for a minute.
    let mut hear = |input: LessorInput| {
        inputs.push(input);
        (0..1_000).for_each(|_| assert!(lessor.as_mut().poll(&mut context).is_pending()));
    };
    let (term, lease) = (TERM, LEASE);
    let grant = || {
        let (told, _) = oneshot::channel();
        LessorInput::Grant {
            lease,
            ttl: 60,
            told,
            trace: None,
        }
    };
    hear(LessorInput::Look);
    assert_eq!(member.tasks(), before + 1, "the expiry has begun");
    block_on(layer.lessors.answer(HOME, LeaseRequest::Revoke { lease }));
    assert_eq!(member.0.stores[&HOME].lease_count(), 0);
    hear(grant());
    assert_eq!(member.tasks(), before + 1, "the id is not free yet");
    hear(LessorInput::Revoked { term, lease });
    hear(grant());
    assert_eq!(member.tasks(), before + 2, "the grant has begun");
}

#[test]
fn the_first_lessor_takes_over_for_a_grant_and_not_for_a_question() {
    let member = Member::empty();
    let layer = RequestLayer::new(member.clone(), 1);
    let inputs = layer.lessors.inputs(HOME);
    let mut lessor = pin!(layer.lessors.serve(HOME, &inputs));
    let mut context = Context::from_waker(Waker::noop());
    let mut hear = |input: LessorInput| {
        inputs.push(input);
        (0..4).for_each(|_| assert!(lessor.as_mut().poll(&mut context).is_pending()));
    };
    let (told, mut answer) = oneshot::channel();
    hear(LessorInput::Ask(Question::Renew(vec![LEASE; 2]), told));
    assert_eq!(member.proposed(), 0);
    let not_found = LeaseResponse::Renewed(vec![Renewal::NotFound; 2]);
    assert_eq!(answer.try_recv().unwrap(), Some(Ok(not_found)));

    let (lease, ttl) = (LEASE, 60);
    let (told, _) = oneshot::channel();
    hear(LessorInput::Grant {
        lease,
        ttl,
        told,
        trace: None,
    });
    assert_eq!(member.0.stores[&HOME].lessor(), LessorId(TERM.0));
}

#[test]
fn a_lessor_with_much_to_do_lets_other_tasks_go_on() {
    let (member, layer) = leader();
    let inputs = layer.lessors.inputs(HOME);
    for _ in 0..3 {
        let (told, _) = oneshot::channel();
        let renew = Question::Renew(vec![LEASE; 4_096]);
        assert!(inputs.try_push(LessorInput::Ask(renew, told), 3));
    }
    let before = member.tasks();
    let mut lessor = pin!(layer.lessors.serve(HOME, &inputs));
    let mut context = Context::from_waker(Waker::noop());
    let mut poll = || assert!(lessor.as_mut().poll(&mut context).is_pending());
    poll();
    assert_eq!(member.tasks(), before, "it has not come to the end yet");
    (0..9).for_each(|_| poll());
    assert_eq!(member.tasks(), before + 1, "one read round for all");
}

#[test]
fn no_lease_expires_while_the_volume_takes_no_deletions() {
    let (member, layer) = leader();
    let inputs = layer.lessors.inputs(HOME);
    assert!(inputs.try_push(LessorInput::Look, 1));
    let before = member.tasks();
    let mut lessor = pin!(layer.lessors.serve(HOME, &inputs));
    let mut context = Context::from_waker(Waker::noop());
    // Two polls are a turn, in which the clock of leases moves by 250 ms at most. The lease lives for a minute.
    let mut two_minutes = || (0..1_000).for_each(|_| assert!(lessor.as_mut().poll(&mut context).is_pending()));
    member.0.full.store(true, Ordering::Relaxed);
    two_minutes();
    assert_eq!(member.tasks(), before);
    member.0.full.store(false, Ordering::Relaxed);
    two_minutes();
    assert_eq!(member.tasks(), before + 1, "now it expires");
}

#[test]
fn a_shard_that_was_split_does_not_list_its_keys_of_a_lease_for_a_member_that_has_not_heard_of_it() {
    let (member, layer) = leader();
    let home = &member.0.stores[&HOME];
    let put = Put {
        key: Bytes::from_static(b"x"),
        value: Some(Bytes::new()),
        lease: Some(LEASE.0),
        prev_kv: false,
    };
    apply(home, Command::Put(put)).result.unwrap();
    let span = Span::default();
    let list = LeaseRequest::Keys { lease: LEASE, span };
    let listed = || block_on(layer.lessors.answer(HOME, list.clone()));
    let keys = vec![Bytes::from_static(b"x")];
    assert_eq!(block_on(layer.lessors.all_keys(HOME, LEASE)), Ok(keys.clone()));
    assert_eq!(listed(), ShardResponse::Lease(LeaseResponse::Keys(keys)));

    let shard_range = ShardRange {
        epoch: 1,
        ..ShardRange::default()
    };
    let (source, at) = (RevisionSource::Sequenced, Bytes::from_static(b"m"));
    let child = GroupId(2);
    for command in [
        ShardCommand::Assign { shard_range, source },
        ShardCommand::Split { epoch: 1, at, child },
    ] {
        apply(home, Command::Shard(command)).result.unwrap();
    }
    let refused = OpError::WrongShard;
    assert!(matches!(listed(), ShardResponse::Answer(answer) if answer.result == Err(refused)));
    let tried = block_on(layer.lessors.all_keys(HOME, LEASE));
    assert_eq!(
        tried,
        Err(KeyspaceError::Timeout),
        "the shard map never hears of the split"
    );
}

#[test]
fn no_client_can_revoke_what_stands_for_the_lessor() {
    let (member, layer) = leader();
    let keyspace = KeyspaceRouter::new(KeyspaceId::FIRST, &layer);
    let revoked = block_on(keyspace.revoke(LeaseId(0)));
    assert_eq!(revoked, Err(OpError::LeaseNotFound.into()));
    assert_eq!(member.proposed(), 0);
}

#[test]
fn a_lease_is_not_gone_because_a_shard_did_not_know_it_that_is_part_of_the_home_now() {
    let (member, layer) = leader();
    let at = Bytes::from_static(b"m");
    let shard_range = ShardRange {
        span: Span {
            start: at.clone(),
            end: None,
        },
        epoch: 1,
        ..ShardRange::default()
    };
    let source = RevisionSource::Dense;
    let assign = Command::Shard(ShardCommand::Assign { shard_range, source });
    apply(&member.0.stores[&NEIGHBOUR], assign).result.unwrap();

    let keyspace = KeyspaceRouter::new(KeyspaceId::FIRST, &layer);
    // Also says how many shards were asked.
    let put_with = |lease: LeaseId| {
        member.cut_home(Some(at.clone()));
        let before = member.proposed();
        let put = Put {
            key: Bytes::from_static(b"x"),
            value: Some(Bytes::new()),
            lease: Some(lease.0),
            prev_kv: false,
        };
        let done = block_on(keyspace.execute(Command::Put(put)));
        (done.map(|_| ()), member.proposed() - before)
    };
    assert_eq!(put_with(LEASE), (Ok(()), 2));
    let unknown = Err(OpError::LeaseNotFound.into());
    assert_eq!(put_with(LeaseId(8)), (unknown, 2), "the home says so");
}

#[test]
fn a_keyspace_gets_no_more_leases_than_it_may_have() {
    let (member, layer) = leader();
    let meta = &member.0.stores[&GroupId::META];
    let map = layer.shard_maps.current();
    let spec = KeyspaceSpec {
        shards: 1,
        limits: KeyspaceLimits {
            leases: Some(1),
            ..KeyspaceLimits::default()
        },
        ..KeyspaceSpec::default()
    };
    let change = map.state.put_keyspace("default", &spec).unwrap();
    apply(meta, Command::Txn(change.into_txn(map.state.version)))
        .result
        .unwrap();
    let lease = LeaseId(8);
    let granted = block_on(layer.lessors.answer(HOME, LeaseRequest::Grant { lease, ttl: 60 }));
    assert_eq!(granted, ShardResponse::Failure(KeyspaceError::TooManyRequests));
    assert_eq!((member.tasks(), member.proposed()), (0, 0));
    assert_eq!(member.tenants().get(KeyspaceId::FIRST).load().refused, 1);
}

#[test]
fn a_command_that_the_log_cannot_hold_is_never_proposed() {
    let (member, layer) = leader();
    let put = Command::Put(Put {
        key: Bytes::from_static(b"x"),
        value: Some(Bytes::from(vec![0_u8; LOG_TAKES])),
        lease: Some(0),
        prev_kv: false,
    });
    let of_other_member = ShardRequest::Execute {
        group: HOME,
        command: crate::replicas::encoding::encoded(&put),
        wait: Duration::ZERO,
    };
    let answer = block_on(layer.answer(of_other_member, None));
    assert_eq!(answer, ShardResponse::Failure(KeyspaceError::TooLarge));
    let keyspace = KeyspaceRouter::new(KeyspaceId::FIRST, &layer);
    assert_eq!(block_on(keyspace.execute(put)).err(), Some(KeyspaceError::TooLarge));
    assert_eq!(member.proposed(), 0);
}

#[test]
fn broken_rules_are_noticed() {
    assert!(
        Mutant::LeaseLostInMerge
            .fails(a_lease_is_not_gone_because_a_shard_did_not_know_it_that_is_part_of_the_home_now)
    );
}
