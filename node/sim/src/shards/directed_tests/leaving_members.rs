//! Members that leave or are lost while replicas move.

use super::{KEYS, MEMBERS, ROUND_TRIPS, SECOND, SEED, ScriptedCluster, put};
use crate::many_groups::{ELECTION, HIBERNATE_AFTER};
use crate::shards::checker::{Ask, End};
use crate::shards::reconfigure::want_shards;
use crate::world::World;
use crate::world::scenario::Scenario;
use crate::world::todo::Todo;
use crate::{Profile, Run};
use althing_auth::AuthCommand;
use althing_raft::entry::ConfigStep;
use althing_raft::ids::GroupId;
use althing_routing::platform::{GroupRequest, Replicas as _};
use althing_routing::rpc::message::ShardRequest;
use althing_shard::map::MemberState;
use bytes::Bytes;
use std::rc::Rc;
use std::time::Duration;

const SHARD: GroupId = GroupId::FIRST_SHARD;
/// Enough for a move, and for the checkpoint that it may wait for.
const MOVE_TIME: u64 = 30 * SECOND;

impl ScriptedCluster {
    /// Machine 0 leads the meta group, and machine 1 the shard.
    fn with_leaders_apart(members: usize, hibernate_after: Duration) -> Self {
        let mut scenario = Scenario::scripted(SEED, members);
        scenario.conditions.hibernate_after = Some(hibernate_after);
        let mut world = World::under(scenario, Run::of(Profile::Shards, SEED));
        world.initial_map();
        let cluster = Self::of(world);
        for (machine, group) in [(0, GroupId::META), (1, SHARD)] {
            let member = cluster.world().machines[machine].member;
            cluster.world().transfer(group, Some(member), machine);
        }
        cluster.pass(5 * SECOND);
        assert_eq!([GroupId::META, SHARD].map(|group| cluster.leader(group)), [0, 1]);
        cluster
    }

    fn set_state(&self, machine: usize, state: MemberState) {
        let member = self.world().machines[machine].member;
        self.change_map(|map| map.set_member_state(member, state).unwrap());
    }

    fn drain(&self, machine: usize) {
        self.set_state(machine, MemberState::Draining);
        self.until("the drain", || self.world().view(machine, SHARD).is_none());
    }

    fn split(&self, shards: u32) {
        self.spawn(want_shards(Rc::clone(&self.simulation), shards));
        self.until("the split", || self.routes(0).shards().len() == shards as usize);
        self.pass(MOVE_TIME);
    }

    fn remove(&self, machine: usize) {
        let (leader, member) = (self.shell(0), self.world().machines[machine].member);
        let removal = GroupRequest::Configure {
            step: ConfigStep::Remove(member),
            context: Bytes::new(),
            expected: leader.node.soft(GroupId::META).unwrap().config.index,
        };
        self.join(&self.spawn(async move { leader.node.ask(GroupId::META, removal).await }))
            .unwrap();
    }

    fn is_moving(&self) -> bool {
        !self.world().map().unwrap().operations.is_empty()
    }
}

#[test]
fn a_move_ends_when_a_voter_that_it_needs_is_lost() {
    let cluster = ScriptedCluster::with_leaders_apart(3, HIBERNATE_AFTER);
    cluster.set_state(0, MemberState::Draining);
    cluster.until("the move", || cluster.is_moving());
    cluster.lose(&[2]);
    // The scheduler takes its next step only when the loss shows.
    cluster.world().pause(0, 5 * SECOND);
    cluster.pass(MOVE_TIME);
    cluster.set_state(0, MemberState::Active);
    cluster.set_state(2, MemberState::Draining);
    cluster.pass(3 * MOVE_TIME);
    cluster.response(&cluster.request(1, put(KEYS[0], "new")));
    assert!(!cluster.is_moving(), "the move waits for a lost member");
}

#[test]
fn a_member_whose_promotion_is_under_way_does_not_count_as_drained() {
    drain_during_promotion(|_| {});
}

#[test]
fn cancelling_its_move_does_not_let_it_go_either() {
    drain_during_promotion(|cluster| {
        cluster.change_map(|map| map.cancel(*map.operations.keys().next().unwrap()).unwrap());
        let member = cluster.world().machines[2].member;
        assert!(cluster.world().map().unwrap().placed_on(member).contains(&SHARD));
    });
}

fn drain_during_promotion(before_drain: fn(&ScriptedCluster)) {
    let cluster = ScriptedCluster::with_leaders_apart(3, HIBERNATE_AFTER);
    cluster.drain(2);
    cluster.set_state(2, MemberState::Active);
    let promotion = cluster.intercept(|todo| {
        let Todo::Call {
            ask: ShardRequest::Control(json),
            ..
        } = todo
        else {
            return false;
        };
        String::from_utf8_lossy(json).contains("Promote")
    });
    before_drain(&cluster);
    cluster.set_state(2, MemberState::Draining);
    let member = cluster.world().machines[2].member;
    cluster.until("the map lets the member go", || {
        cluster.world().map().unwrap().placed_on(member).is_empty()
    });
    cluster.world().later(0, promotion);
    cluster.pass(ROUND_TRIPS / 2);
    assert!(
        !cluster.voters(SHARD).contains(&2),
        "a voter may be removed from the cluster"
    );
}

#[test]
fn a_shard_that_hibernates_soon_takes_a_new_replica_while_a_voter_is_lost() {
    let cluster = ScriptedCluster::with_leaders_apart(MEMBERS, ELECTION / 4);
    cluster.lose(&[4]);
    cluster.pass(5 * SECOND);
    cluster.drain(3);
    cluster.set_state(3, MemberState::Active);
    cluster.pass(MOVE_TIME);
    assert!(cluster.voters(SHARD).contains(&3), "the shard takes no new replica");
}

#[test]
fn a_member_that_was_just_removed_does_not_miss_a_change_of_users() {
    let cluster = ScriptedCluster::with_leaders_apart(3, HIBERNATE_AFTER);
    cluster.drain(2);
    let (leader, removed) = (cluster.shell(0), cluster.shell(2));
    let confirms = Rc::clone(&removed);
    cluster
        .join(&cluster.spawn(async move { confirms.keyspace.users().await }))
        .unwrap();
    cluster.remove(2);
    let known = cluster.join(&cluster.spawn(async move {
        leader.node.pause(ROUND_TRIPS).await;
        let add = AuthCommand::AddUser {
            name: "new".to_owned(),
            password: None,
        };
        leader.keyspace.change_users(None, &add).await.unwrap().unwrap();
        removed.keyspace.users().await
    }));
    assert!(
        known.ok().is_none_or(|known| known.users().contains_key("new")),
        "it relies on outdated users"
    );
}

#[test]
fn a_member_that_missed_a_split_completes_the_quorum_of_the_new_shard_also_after_a_restart() {
    let cluster = ScriptedCluster::with_leaders_apart(3, HIBERNATE_AFTER);
    cluster.split(2);
    cluster.world().crash(2);
    cluster.pass(5 * SECOND);
    cluster.split(3);
    let child = cluster
        .routes(0)
        .shards()
        .iter()
        .map(|route| route.group)
        .max()
        .unwrap();
    cluster.lose(&[1]);
    cluster.pass(10 * SECOND);
    for _ in 0..2 {
        assert_eq!(cluster.world().leader(child), None);
        cluster.world().later(0, Todo::Start { machine: 2 });
        cluster.until("a leader of the new shard", || cluster.world().leader(child).is_some());
        assert_eq!(
            cluster.world().view(2, child).unwrap().applied.index.0,
            0,
            "it has missed the split"
        );
        cluster.world().crash(2);
        cluster.pass(10 * SECOND);
    }
    cluster.world().later(0, Todo::Start { machine: 2 });
    cluster.pass(MOVE_TIME);
    for key in KEYS {
        cluster.response(&cluster.request(2, put(key, "new")));
    }
    cluster.response(&cluster.request(2, Ask::Range));
    cluster.check();
}

#[test]
fn requests_that_a_member_retries_end_with_its_removal() {
    let cluster = ScriptedCluster::with_leaders_apart(MEMBERS, HIBERNATE_AFTER);
    cluster.split(2);
    for machine in [0, 3, 4] {
        cluster.drain(machine);
    }
    cluster.pass(MOVE_TIME);
    let member = cluster.world().machines[0].member;
    cluster.world().transfer(GroupId::META, Some(member), 0);
    cluster.pass(SECOND);
    cluster.lose(&[1, 2]);
    cluster.pass(5 * SECOND);
    let requests = [put(KEYS[0], "new"), Ask::Range].map(|ask| cluster.request(4, ask));
    cluster.pass(SECOND / 2);
    assert!(requests.iter().all(|request| request.borrow().is_none()));
    cluster.remove(4);
    cluster.pass(SECOND / 4);
    for request in requests {
        assert!(matches!(request.take(), Some(End::Failed(_) | End::Unknown(_))));
    }
}

#[test]
fn no_write_fails_at_a_member_whose_replica_leaves() {
    let cluster = ScriptedCluster::with_leaders_apart(3, HIBERNATE_AFTER);
    cluster.set_state(2, MemberState::Draining);
    let mut writes = Vec::new();
    while cluster.world().view(2, SHARD).is_some() {
        assert!(writes.len() < 20_000, "the replica stays");
        writes.push(cluster.request(2, put(KEYS[0], &writes.len().to_string())));
        cluster.pass(SECOND / 1_000);
    }
    for write in &writes {
        cluster.response(write);
    }
}
