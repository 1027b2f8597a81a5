//! Scripted faults in a simulated cluster, for interleavings that a seed search rarely finds.

mod large_clusters;
mod leaving_members;
mod map_increments;
mod scale;
mod sickness;
mod transactions;

use super::checker::{Ask, End, Told, Wanted};
use super::layout::ShardLayout;
use super::member::Shell;
use super::{Simulation, Todo, World, client, reconfigure};
use crate::history::{Op, Reply};
use crate::stage::Cast;
use crate::testbed::conditions::MS;
use crate::world::scenario::Scenario;
use crate::{Profile, Run};
use althing_raft::ids::GroupId;
use althing_raft::io::{Role, Witness};
use althing_raft::mutant::Mutant;
use althing_routing::platform::Replicas as _;
use althing_routing::rpc::message::{ReadTerms, ShardRequest, ShardResponse};
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_store::ops::{self, KeyRange, OpError, Range, Revision, RevisionSource, Txn};
use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

const SEED: u64 = 7;
/// With five, a request alone does not prove to a leader that it still leads.
const MEMBERS: usize = 5;
const SECOND: u64 = 1_000 * MS;
/// Several round trips, and less than any timeout.
const ROUND_TRIPS: u64 = 50 * MS;
const WAIT_MAX: u64 = 120 * SECOND;
/// After the split, the first and the last key are in different shards. The checker follows keys that begin with `k`.
const KEYS: [&str; 4] = ["ka", "kh", "kp", "kz"];

/// Filled when its task has ended.
type TaskResult<T> = Rc<RefCell<Option<T>>>;

/// A cluster in which nothing fails or changes unless the test says so.
struct ScriptedCluster {
    simulation: Rc<Simulation>,
    clients: Cell<usize>,
}

impl ScriptedCluster {
    fn with_one_shard() -> Self {
        let mut staged = Scenario::staged(
            SEED,
            Cast {
                members: MEMBERS,
                clients: 0,
            },
        );
        staged.conditions.net_delay = (MS, 2 * MS);
        let mut world = World::under(staged, Run::of(Profile::Shards, SEED));
        world.initial_map();
        Self::of(world)
    }

    fn of(mut world: World) -> Self {
        world
            .queue
            .retain(|_, todo| !matches!(todo, Todo::Fault | Todo::Reconfigure | Todo::Calm));
        let cluster = Self {
            simulation: Simulation::new(world, SEED),
            clients: Cell::new(0),
        };
        cluster.pass(10 * SECOND);
        for key in KEYS {
            cluster.response(&cluster.request(0, put(key, key)));
        }
        cluster
    }

    fn with_layout(mut world: World, layout: &ShardLayout) -> Self {
        world.start_with_layout(layout);
        Self {
            simulation: Simulation::new(world, SEED),
            clients: Cell::new(0),
        }
    }

    fn with_two_shards() -> Self {
        let cluster = Self::with_one_shard();
        cluster.begin_split();
        cluster.until("the split", || cluster.routes(0).shards().len() == 2);
        // The scheduler balances the leaders.
        cluster.pass(20 * SECOND);
        cluster
    }

    fn begin_split(&self) {
        self.spawn(reconfigure::want_shards(Rc::clone(&self.simulation), 2));
    }

    fn world(&self) -> RefMut<'_, World> {
        self.simulation.world.borrow_mut()
    }

    fn shell(&self, machine: usize) -> Rc<Shell> {
        let boot = self.world().machines[machine].boot;
        self.simulation.shell(machine, boot).unwrap()
    }

    fn routes(&self, machine: usize) -> Arc<RouteTable> {
        let map = self.shell(machine).layer.shard_maps.current();
        Arc::clone(map.table(KeyspaceId::FIRST).unwrap())
    }

    fn sequencer(&self) -> GroupId {
        self.routes(0).sequencer.as_ref().unwrap().group
    }

    fn leader(&self, group: GroupId) -> usize {
        self.world().leader(group).unwrap()
    }

    fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let deadline = self.world().now + WAIT_MAX;
        self.simulation.settle();
        while !holds() {
            assert!(self.world().now < deadline, "timed out waiting for {what}");
            assert!(self.simulation.step(), "{:?}", self.world().outcomes().violations);
            self.simulation.settle();
        }
    }

    fn spawn<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> TaskResult<T> {
        let result = TaskResult::default();
        let slot = Rc::clone(&result);
        self.simulation.tasks.spawn(None, async move {
            slot.replace(Some(task.await));
        });
        result
    }

    fn join<T>(&self, result: &TaskResult<T>) -> T {
        self.until("a task", || result.borrow().is_some());
        result.take().unwrap()
    }

    fn pass(&self, time: u64) {
        self.join(&self.spawn(self.simulation.sleep(None, time)));
    }

    fn request(&self, machine: usize, ask: Ask) -> TaskResult<End> {
        let simulation = Rc::clone(&self.simulation);
        let client = self.clients.replace(self.clients.get() + 1);
        self.spawn(async move { client::ask_recorded(&simulation, client, machine, ask).await })
    }

    fn response(&self, request: &TaskResult<End>) -> Told {
        match self.join(request) {
            End::Ok(told) => told,
            End::Failed(error) | End::Unknown(error) => panic!("{error}"),
        }
    }

    /// Asks the sequencer's leader for one revision.
    fn allocate(&self) -> Option<Revision> {
        let group = self.sequencer();
        let shell = self.shell(self.leader(group));
        let request = ShardRequest::Stamp {
            group,
            count: 1,
            witness: Witness::default(),
        };
        let response = self.spawn(async move { shell.answer(request).await });
        let ShardResponse::Stamp(revision) = self.join(&response) else {
            return None;
        };
        Some(revision)
    }

    /// Takes the next matching event out of the queue, so that the test can deliver it later.
    fn intercept(&self, wanted: impl Fn(&Todo) -> bool) -> Todo {
        self.until("an event to intercept", || self.world().queue.values().any(&wanted));
        let mut world = self.world();
        let at = *world.queue.iter().find(|(_, todo)| wanted(todo)).unwrap().0;
        world.queue.remove(&at).unwrap()
    }

    /// Checks the invariants and every response that clients got.
    fn check(&self) {
        let violations = self.world().outcomes().violations;
        assert!(violations.is_empty(), "{violations:?}");
    }
}

impl Drop for ScriptedCluster {
    fn drop(&mut self) {
        self.simulation.end();
    }
}

fn put(key: &str, value: &str) -> Ask {
    Ask::One(Op::Put {
        key: key.to_owned(),
        value: value.to_owned(),
    })
}

#[test]
fn a_sequencer_that_is_cut_off_allocates_no_revision() {
    let cluster = ScriptedCluster::with_two_shards();
    let leader = cluster.leader(cluster.sequencer());
    assert!(cluster.allocate().is_some());
    cluster.world().net.split(1 << leader);
    assert_eq!(cluster.allocate(), None, "a revision was allocated without a majority");
}

#[test]
fn an_abort_is_remembered_while_the_member_that_runs_the_transaction_is_paused() {
    let cluster = ScriptedCluster::with_two_shards();
    // Only a response from another machine can be intercepted.
    let sequencer = cluster.leader(cluster.sequencer());
    let paused = (sequencer + 1) % MEMBERS;
    let store = cluster.shell(sequencer).node.store(GroupId::FIRST_SHARD).unwrap();
    let puts = KEYS.map(|key| (key.to_owned(), format!("new {key}"))).into();
    cluster.request(paused, Ask::Txn { puts, expect: None });
    let stamp = cluster.intercept(|todo| {
        matches!(
            todo,
            Todo::Reply {
                answer: Ok(ShardResponse::Stamp(_)),
                ..
            }
        )
    });
    cluster.world().pause(paused, 60 * SECOND);
    cluster.world().later(0, stamp);
    cluster.until("the abort", || !store.decided().is_empty());
    cluster.pass(30 * SECOND);
    assert!(!store.decided().is_empty(), "the paused member could still commit");
    cluster.until("the cleanup after the pause", || store.decided().is_empty());
    cluster.check();
}

#[test]
fn a_header_has_no_revision_that_was_allocated_after_the_shard_was_resolved() {
    let cluster = ScriptedCluster::with_two_shards();
    let leaders = [GroupId::FIRST_SHARD, cluster.sequencer()].map(|group| cluster.leader(group));
    let reader = (0..MEMBERS).find(|machine| !leaders.contains(machine)).unwrap();
    let read = cluster.request(
        reader,
        Ask::One(Op::Get {
            key: KEYS[0].to_owned(),
        }),
    );
    let confirmation = cluster.intercept(|todo| {
        matches!(
            todo,
            Todo::Call {
                ask: ShardRequest::Newest { confirmed: true, .. },
                ..
            }
        )
    });
    cluster.pass(ROUND_TRIPS);
    cluster.world().machines[reader].store_stands_until = u64::MAX;
    let written = cluster.response(&cluster.request(leaders[0], put(KEYS[0], "new")));
    cluster.world().later(0, confirmation);
    let (Told::One(Reply::Put { revision: written }), Told::One(Reply::Get { revision, seen })) =
        (written, cluster.response(&read))
    else {
        panic!("responses of other kinds")
    };
    assert_eq!(seen.unwrap().value, KEYS[0], "the replica lags");
    assert!(revision < written, "the header includes a write that the read missed");
    cluster.check();
}

#[test]
fn a_range_waits_for_a_write_whose_revision_is_still_in_flight() {
    let cluster = ScriptedCluster::with_two_shards();
    let sequencer = cluster.leader(cluster.sequencer());
    let led_elsewhere = |key: &&str| cluster.leader(cluster.routes(0).shard_of(key.as_bytes()).group) != sequencer;
    let key = KEYS.into_iter().find(led_elsewhere).expect("leaders are balanced");
    let write = cluster.request(0, put(key, "new"));
    let stamp = cluster.intercept(|todo| {
        matches!(
            todo,
            Todo::Reply {
                answer: Ok(ShardResponse::Stamp(_)),
                ..
            }
        )
    });
    let read = cluster.request(0, Ask::Range);
    cluster.pass(ROUND_TRIPS);
    cluster.world().later(0, stamp);
    cluster.response(&write);
    let range = cluster.response(&read);
    assert!(
        matches!(&range, Told::Keys { kvs, .. } if kvs[key].value == "new"),
        "{range:?}"
    );
    cluster.check();
}

#[test]
fn a_serializable_read_at_a_future_revision_is_refused() {
    let cluster = ScriptedCluster::with_two_shards();
    let wanted = Wanted {
        key: Some(KEYS[0].to_owned()),
        revision: Some(1_000_000_000_000),
        serializable: true,
    };
    let response = cluster.response(&cluster.request(0, Ask::Look(wanted)));
    assert!(
        matches!(response, Told::Refused(OpError::FutureRevision)),
        "{response:?}"
    );

    // A member whose map still has one shard does not ask the sequencer first.
    let range = Range {
        revision: Some(Revision(1_000_000_000_000)),
        ..Range::of(KeyRange::Single(KEYS[0].into()))
    };
    let request = ShardRequest::Read {
        group: GroupId::FIRST_SHARD,
        terms: ReadTerms {
            serializable: true,
            ..ReadTerms::default()
        },
        txn: Txn {
            success: vec![ops::Op::Range(range)],
            ..Txn::default()
        },
    };
    let shell = cluster.shell(cluster.leader(GroupId::FIRST_SHARD));
    let response = cluster.join(&cluster.spawn(async move { shell.answer(request).await }));
    assert!(
        matches!(&response, ShardResponse::Answer(answer) if answer.result == Err(OpError::WrongShard)),
        "{response:?}"
    );
}

#[test]
fn a_new_sequencer_leader_allocates_above_every_earlier_revision() {
    let cluster = ScriptedCluster::with_two_shards();
    let before = cluster.allocate().unwrap();
    let leader = cluster.leader(cluster.sequencer());
    cluster.world().net.split(1 << leader);
    cluster.pass(10 * SECOND);
    assert!(cluster.allocate().unwrap() > before);
}

#[test]
fn broken_rules_are_noticed() {
    assert!(Mutant::SequencerBelowCeiling.fails(a_new_sequencer_leader_allocates_above_every_earlier_revision));
    assert!(Mutant::SequencerUnconfirmed.fails(a_sequencer_that_is_cut_off_allocates_no_revision));
    assert!(
        Mutant::CleanUpTheLiving.fails(an_abort_is_remembered_while_the_member_that_runs_the_transaction_is_paused)
    );
    assert!(Mutant::HeaderAfterRead.fails(a_header_has_no_revision_that_was_allocated_after_the_shard_was_resolved));
    assert!(Mutant::ReadUnsettled.fails(a_range_waits_for_a_write_whose_revision_is_still_in_flight));
    assert!(Mutant::UnknownRevisionRead.fails(a_serializable_read_at_a_future_revision_is_refused));
}

#[test]
fn a_paused_former_leader_does_not_count_as_the_owner_of_its_keys() {
    let (cluster, parent) = (ScriptedCluster::with_one_shard(), GroupId::FIRST_SHARD);
    cluster.begin_split();
    cluster.until("the sequencer", || {
        cluster.routes(0).source == RevisionSource::Sequenced
    });
    let former = cluster.leader(parent);
    cluster.world().pause(former, 2 * WAIT_MAX);
    let routes = || cluster.routes((former + 1) % MEMBERS);
    cluster.until("the split", || routes().shards().len() == 2);
    cluster.pass(10 * SECOND);
    let stale = cluster.shell(former).node.store(parent).unwrap().shard_range();
    assert_eq!(stale.span.end, None, "it has missed the split");
    let view = cluster.world().view(former, parent).unwrap();
    assert_eq!(
        (view.raft.soft.role, view.raft.commit),
        (Role::Leader, view.applied.index)
    );
    assert_ne!(cluster.leader(routes().shards()[1].group), former);

    // As between two leaders: the check finds only the paused one.
    let successor = cluster.leader(parent);
    cluster.world().machines[successor]
        .process
        .as_mut()
        .unwrap()
        .groups
        .remove(&parent);
    cluster.world().look_at_shard_ranges();
    cluster.check();
}

#[test]
fn a_second_pause_does_not_end_the_first_one_early() {
    let cluster = ScriptedCluster::with_one_shard();
    let start = cluster.world().now;
    cluster.world().pause(0, 10 * SECOND);
    cluster.world().pause(0, SECOND);
    cluster.join(&cluster.spawn(cluster.simulation.sleep(Some(0), MS)));
    assert_eq!(cluster.world().now - start, 10 * SECOND);
}

#[test]
fn timers_of_a_paused_process_fire_when_the_faults_end() {
    let cluster = ScriptedCluster::with_one_shard();
    cluster.world().pause(0, 60 * SECOND);
    let timer = cluster.spawn(cluster.simulation.sleep(Some(0), MS));
    cluster.pass(SECOND);
    assert!(timer.borrow().is_none());
    cluster.world().calm();
    cluster.pass(MS);
    assert!(timer.borrow().is_some());
}
