//! The rules of transactions and ranges over several shards. Each group has machines of its own, so that a test can
//! stop one step of the protocol by cutting links.

use super::{ROUND_TRIPS, SECOND, SEED, ScriptedCluster, TaskResult, put};
use crate::history::Reply;
use crate::shards::checker::{Ask, End, Told};
use crate::shards::layout::ShardLayout;
use crate::shards::{Todo, World};
use crate::testbed::Fault;
use crate::world::scenario::Scenario;
use crate::{Profile, Run};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use althing_routing::platform::Replicas as _;
use althing_shard::meta::MetaChange;
use althing_store::codec::encode_command;
use althing_store::ops::{Command, Partitioning, ShardCommand};

struct PlacedShard {
    group: GroupId,
    key: &'static str,
    /// The leader first.
    machines: [usize; 3],
}

const COORDINATOR: PlacedShard = PlacedShard {
    group: GroupId(1),
    key: "ka",
    machines: [0, 1, 2],
};
const PARTICIPANT: PlacedShard = PlacedShard {
    group: GroupId(2),
    key: "kz",
    machines: [3, 4, 5],
};
const SEQUENCER: [usize; 3] = [6, 7, 8];
/// Runs the transaction, and has no shard.
const DRIVER: usize = 9;

impl ScriptedCluster {
    fn with_separate_groups() -> Self {
        let mut scripted = Scenario::scripted(SEED, DRIVER + 1);
        scripted.conditions.hibernate_after = None;
        let mut world = World::under(scripted, Run::of(Profile::Shards, SEED));
        world.schedules = false;
        let layout = ShardLayout {
            partitioning: Partitioning::Range,
            boundaries: vec!["km".into()],
            replicas: [COORDINATOR.machines, PARTICIPANT.machines, SEQUENCER]
                .map(Vec::from)
                .into(),
            meta_voters: DRIVER + 1,
        };
        let cluster = Self::with_layout(world, &layout);
        cluster.pass(SECOND);
        for shard in [COORDINATOR, PARTICIPANT] {
            assert_eq!(cluster.leader(shard.group), shard.machines[0]);
            cluster.response(&cluster.request(DRIVER, put(shard.key, shard.key)));
        }
        cluster
    }

    fn write_both(&self, machine: usize) -> TaskResult<End> {
        let puts = [COORDINATOR.key, PARTICIPANT.key]
            .map(|key| (key.to_owned(), format!("{key} by {machine}")))
            .into();
        self.request(machine, Ask::Txn { puts, expect: None })
    }

    /// Begins a transaction, of which this shard hears nothing after its prepare.
    fn write_both_and_lose(&self, shard: &PlacedShard) {
        self.write_both(DRIVER);
        let from_driver =
            |todo: &Todo| matches!(todo, Todo::Call { from: DRIVER, to, .. } if shard.machines.contains(to));
        let store = self.shell(shard.machines[0]).node.store(shard.group).unwrap();
        self.until("the prepare", || !store.prepared().is_empty());
        assert!(!self.world().queue.values().any(from_driver));
        for machine in shard.machines {
            self.world().net.cut(DRIVER, machine);
        }
        self.pass(2 * ROUND_TRIPS);
    }

    /// Begins a put at the participant's leader, and holds its revision back.
    fn put_without_revision(&self) -> (TaskResult<End>, Todo) {
        let leader = PARTICIPANT.machines[0];
        let write = self.request(leader, put(PARTICIPANT.key, "new"));
        (
            write,
            self.intercept(|todo| matches!(todo, Todo::Reply { from, .. } if *from == leader)),
        )
    }

    fn revision(&self, write: &TaskResult<End>) -> i64 {
        let (Told::Done { revision } | Told::One(Reply::Put { revision })) = self.response(write) else {
            panic!("no write")
        };
        revision
    }

    /// The header of a range, and the revisions of the two keys in it.
    fn range_revisions(&self, range: &TaskResult<End>) -> (i64, [i64; 2]) {
        let Told::Keys { revision, kvs } = self.response(range) else {
            panic!("no range")
        };
        (
            revision,
            [COORDINATOR.key, PARTICIPANT.key].map(|key| kvs[key].mod_revision),
        )
    }

    fn move_leader(&self, shard: &PlacedShard, to: usize) {
        self.world().strike(Fault::Transfer {
            to: Some(to),
            instead: to,
            group: shard.group.0,
        });
        self.pass(ROUND_TRIPS);
        assert_eq!(self.leader(shard.group), to);
    }
}

#[test]
fn a_transaction_is_acknowledged_only_after_its_decision() {
    let cluster = ScriptedCluster::with_separate_groups();
    cluster.write_both_and_lose(&COORDINATOR);
    cluster.world().crash(DRIVER);
    cluster.response(&cluster.request(0, Ask::Range));
    cluster.check();
}

#[test]
fn a_commit_survives_the_member_that_ran_it() {
    let cluster = ScriptedCluster::with_separate_groups();
    cluster.write_both_and_lose(&PARTICIPANT);
    cluster.world().crash(DRIVER);
    let (_, [first, second]) = cluster.range_revisions(&cluster.request(0, Ask::Range));
    assert_eq!(first, second, "half a transaction is visible");
    cluster.check();
}

#[test]
fn a_transaction_comes_after_a_write_that_overtook_its_prepare() {
    let cluster = ScriptedCluster::with_separate_groups();
    let transaction = cluster.write_both(DRIVER);
    let prepare = cluster
        .intercept(|todo| matches!(todo, Todo::Call { from: DRIVER, to, .. } if PARTICIPANT.machines.contains(to)));
    cluster.pass(ROUND_TRIPS);
    let overtaking = cluster.revision(&cluster.request(0, put(PARTICIPANT.key, "new")));
    cluster.world().later(0, prepare);
    assert!(cluster.revision(&transaction) > overtaking);
    cluster.check();
}

#[test]
fn a_deposed_leader_answers_no_stale_range() {
    let cluster = ScriptedCluster::with_separate_groups();
    let [deposed, others @ ..] = PARTICIPANT.machines;
    for other in others {
        cluster.world().net.cut(other, deposed);
    }
    cluster.world().strike(Fault::Pause {
        machine: deposed,
        for_ns: 6 * SECOND,
        clock_stops: true,
    });
    cluster.pass(5 * SECOND);
    let written = cluster.revision(&cluster.request(others[0], put(PARTICIPANT.key, "new")));
    cluster.pass(SECOND);
    let range = cluster.request(deposed, Ask::Range);
    cluster.pass(2 * ROUND_TRIPS);
    cluster.world().net.heal();
    assert_eq!(cluster.range_revisions(&range).1[1], written);
}

#[test]
fn a_range_includes_a_write_whose_revision_is_late() {
    let cluster = ScriptedCluster::with_separate_groups();
    let (write, stamp) = cluster.put_without_revision();
    let range = cluster.request(0, Ask::Range);
    cluster.pass(ROUND_TRIPS);
    cluster.world().later(0, stamp);
    assert_eq!(cluster.range_revisions(&range).1[1], cluster.revision(&write));
}

#[test]
fn a_revision_is_not_used_after_a_change_of_leaders() {
    let cluster = ScriptedCluster::with_separate_groups();
    let (write, stamp) = cluster.put_without_revision();
    cluster.move_leader(&PARTICIPANT, PARTICIPANT.machines[1]);
    let (header, [_, seen]) = cluster.range_revisions(&cluster.request(0, Ask::Range));
    cluster.move_leader(&PARTICIPANT, PARTICIPANT.machines[0]);
    cluster.world().later(0, stamp);
    let written = cluster.revision(&write);
    assert!(
        written == seen || written > header,
        "the range missed a write before its revision"
    );
}

#[test]
fn transactions_get_a_lock_in_the_order_in_which_they_came() {
    let cluster = ScriptedCluster::with_separate_groups();
    cluster.write_both_and_lose(&COORDINATOR);
    let waiting = SEQUENCER.map(|machine| {
        let transaction = cluster.write_both(machine);
        cluster.pass(ROUND_TRIPS);
        transaction
    });
    cluster.world().net.heal();
    let revisions = waiting.map(|transaction| cluster.revision(&transaction));
    assert!(revisions.is_sorted(), "{revisions:?}");
}

#[test]
fn a_write_that_waits_at_a_former_leader_does_not_starve() {
    let cluster = ScriptedCluster::with_separate_groups();
    cluster.write_both_and_lose(&COORDINATOR);
    let write = cluster.request(0, put(COORDINATOR.key, "new"));
    cluster.pass(ROUND_TRIPS);
    cluster.move_leader(&COORDINATOR, COORDINATOR.machines[1]);
    let mut transactions = SEQUENCER.map(|machine| cluster.write_both(machine));
    cluster.pass(ROUND_TRIPS);
    assert!(write.borrow().is_none(), "it met no lock");
    cluster.world().net.heal();
    // Each client sends its next transaction at once, so the new leader's queue is never empty.
    for _ in 0..3 * SEQUENCER.len() {
        let ended = || transactions.iter().position(|result| result.borrow().is_some());
        cluster.until("a transaction", || ended().is_some());
        let client = ended().unwrap();
        cluster.revision(&transactions[client]);
        transactions[client] = cluster.write_both(SEQUENCER[client]);
    }
    assert!(write.borrow().is_some(), "later transactions overtake it");
    cluster.revision(&write);
}

#[test]
fn broken_rules_are_noticed() {
    assert!(Mutant::AckBeforeDecision.fails(a_transaction_is_acknowledged_only_after_its_decision));
    assert!(Mutant::LockedKeysRead.fails(a_commit_survives_the_member_that_ran_it));
    assert!(Mutant::RecoveryPresumesAbort.fails(a_commit_survives_the_member_that_ran_it));
    assert!(Mutant::ForgetBeforeFinish.fails(a_commit_survives_the_member_that_ran_it));
    assert!(Mutant::StampBeforePrepare.fails(a_transaction_comes_after_a_write_that_overtook_its_prepare));
    assert!(Mutant::ResolveUnconfirmed.fails(a_deposed_leader_answers_no_stale_range));
    assert!(Mutant::StampsOutliveLeadership.fails(a_revision_is_not_used_after_a_change_of_leaders));
    assert!(Mutant::ResolveForgetsTickets.fails(a_range_includes_a_write_whose_revision_is_late));
    assert!(Mutant::LatestTakesTheLock.fails(transactions_get_a_lock_in_the_order_in_which_they_came));
}

#[test]
fn retries_do_not_pile_up_in_a_slow_shard_while_another_one_is_down() {
    let cluster = ScriptedCluster::with_separate_groups();
    let slow = COORDINATOR.machines[0];
    let last = || cluster.world().view(slow, COORDINATOR.group).unwrap().raft.last.index.0;
    cluster.lose(&PARTICIPANT.machines);
    cluster.pass(5 * SECOND);
    let before = last();
    for machine in COORDINATOR.machines {
        cluster.world().machines[machine].store_stands_until = u64::MAX;
    }
    cluster.write_both(DRIVER);
    cluster.pass(SECOND / 2);
    assert_eq!(last() - before, 1);
}

#[test]
fn commands_that_were_forwarded_during_a_transfer_commit_when_it_fails() {
    let cluster = ScriptedCluster::with_separate_groups();
    let [leader, follower, heir] = PARTICIPANT.machines;
    cluster.world().crash(heir);
    let heir = cluster.world().machines[heir].member;
    cluster.world().transfer(PARTICIPANT.group, Some(heir), leader);
    cluster.pass(ROUND_TRIPS);
    let write = cluster.request(follower, put(PARTICIPANT.key, "new"));
    // This one needs no revision.
    let (shell, mut command) = (cluster.shell(follower), bytes::BytesMut::new());
    encode_command(&Command::Shard(ShardCommand::Undrain { operation: 1 }), &mut command);
    let command = command.freeze();
    let other = cluster.spawn(async move { shell.layer.local.execute(PARTICIPANT.group, command).await.is_ok() });
    cluster.pass(ROUND_TRIPS);
    assert!(write.borrow().is_none() && other.borrow().is_none());
    cluster.response(&write);
    assert!(cluster.join(&other));
    assert_eq!(cluster.leader(PARTICIPANT.group), leader);
    cluster.check();
}

#[test]
fn requests_under_way_follow_a_sequencer_whose_replicas_have_all_moved() {
    let cluster = ScriptedCluster::with_separate_groups();
    let group = cluster.sequencer();
    let list_sequencer_at = |machines: [usize; 3]| {
        cluster.change_map(|map| {
            let mut record = map.shards[&group].clone();
            record.replicas = machines.map(|machine| cluster.world().machines[machine].member).into();
            record.replicas.sort_unstable();
            MetaChange {
                shards: [(group, Some(record))].into(),
                ..MetaChange::default()
            }
        });
        cluster.pass(ROUND_TRIPS);
    };
    cluster.until("the meta group", || cluster.world().leader(GroupId::META).is_some());
    list_sequencer_at(PARTICIPANT.machines);
    let requests = [cluster.write_both(DRIVER), cluster.request(DRIVER, Ask::Range)];
    cluster.pass(4 * ROUND_TRIPS);
    assert!(requests.iter().all(|request| request.borrow().is_none()));
    list_sequencer_at(SEQUENCER);
    for request in requests {
        cluster.response(&request);
    }
    cluster.check();
}

#[test]
fn a_stopping_member_leaves_no_locks_and_waits_at_most_a_second() {
    let cluster = ScriptedCluster::with_separate_groups();
    let drain = || {
        let (shell, start) = (cluster.shell(DRIVER), cluster.world().now);
        cluster.join(&cluster.spawn(async move { shell.layer.cross_shard.drain().await }));
        cluster.world().now - start
    };
    let participant = cluster.shell(PARTICIPANT.machines[0]);
    let store = participant.node.store(PARTICIPANT.group).unwrap();
    cluster.write_both(DRIVER);
    cluster.until("the prepare", || !store.prepared().is_empty());
    assert!(drain() < SECOND);
    assert!(store.prepared().is_empty());

    cluster.write_both_and_lose(&COORDINATOR);
    let waited = drain();
    assert!(waited.abs_diff(SECOND) <= 2 * ROUND_TRIPS, "{waited}");
}
