//! Single decisions of the scheduler.

use super::stories::{ROUNDS_MAX, hashed, spec, wish};
use super::world::{Faults, World};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::roster::{ReadMode, ReadSpec, Responders};
use althing_shard::map::{KeyspaceId, MemberState, Work};
use althing_shard::meta::KeyspaceSpec;
use althing_shard::scheduler::{Action, Limits, Subject, Unstoppable, schedule, stoppable};
use althing_store::ops::{Revision, ShardCommand};
use bytes::Bytes;
use std::time::Duration;

/// Followers acknowledge everything and apply nothing.
fn deaf() -> Faults {
    Faults {
        lag: 100,
        ..Faults::default()
    }
}

fn stop(world: &World, member: u64) -> Result<(), Unstoppable> {
    stoppable(&world.meta, &world.observed, world.now, &world.limits, MemberId(member))
}

fn pending(world: &World) -> Vec<String> {
    let plan = schedule(&world.meta, &world.observed, world.now, &world.limits);
    let keyspace =
        |pending: &&althing_shard::scheduler::Pending| pending.subject == Subject::Keyspace(KeyspaceId::FIRST);
    plan.pending
        .iter()
        .filter(keyspace)
        .map(|pending| pending.reason.clone())
        .collect()
}

#[test]
fn a_member_may_stop_only_while_every_shard_keeps_a_quorum_without_it() {
    let mut world = World::new(1, 3);
    world.settle(ROUNDS_MAX);
    assert_eq!((1..=3).map(|id| stop(&world, id)).collect::<Vec<_>>(), vec![Ok(()); 3]);
    world.flip(MemberId(2));
    for _ in 0..20 {
        let _ = world.step();
    }
    let error = stop(&world, 1).unwrap_err();
    assert_eq!(
        error.to_string(),
        "without member 0000000000000001, shard 0 has no quorum that is caught up; wait until its other voters are"
    );
    assert_eq!(stop(&world, 2), Ok(()), "it is down: it takes nothing away");
    world.flip(MemberId(2));
    world.settle(ROUNDS_MAX);
    assert_eq!(stop(&world, 1), Ok(()));
}

#[test]
fn a_voter_that_has_confirmed_nothing_to_this_leader_is_not_caught_up_however_short_the_log_is() {
    let mut world = World::new(9, 3);
    wish(&mut world, "default", &spec(1, Some(3)));
    world.settle(ROUNDS_MAX);
    let group = GroupId::FIRST_SHARD;
    let leader = world.groups[&group].leader.unwrap();
    let [blank, other] = world.meta.shards[&group]
        .replicas
        .iter()
        .filter(|id| **id != leader)
        .collect::<Vec<_>>()[..]
    else {
        panic!("two followers")
    };
    let (blank, other) = (*blank, *other);
    let view = world.observed.members.get_mut(&leader).unwrap();
    let seen = view.groups.get_mut(&group).unwrap();
    assert!(
        seen.last.index.0 <= world.limits.lag,
        "{:?} would be lag enough",
        seen.last
    );
    let peer = seen.peers.get_mut(&blank).unwrap();
    (peer.matched, peer.active) = (Index::ZERO, true);
    assert_eq!(
        stop(&world, other.0),
        Err(Unstoppable::NoQuorum { group, member: other })
    );
    assert_eq!(stop(&world, blank.0), Ok(()), "it takes nothing away");
}

#[test]
fn the_only_replica_of_a_shard_does_not_stop() {
    let mut world = World::new(1, 3);
    wish(&mut world, "default", &spec(1, Some(1)));
    world.settle(ROUNDS_MAX);
    let (group, member) = (
        GroupId::FIRST_SHARD,
        world.meta.shards[&GroupId::FIRST_SHARD].replicas[0],
    );
    assert_eq!(stop(&world, member.0), Err(Unstoppable::NoQuorum { group, member }));
}

#[test]
fn the_only_replica_of_a_shard_moves_without_a_moment_without_one() {
    let mut world = World::new(2, 3);
    wish(&mut world, "default", &spec(1, Some(1)));
    world.settle(ROUNDS_MAX);
    let home = world.meta.shards[&GroupId::FIRST_SHARD].replicas[0];
    let drain = world.meta.set_member_state(home, MemberState::Draining).unwrap();
    world.wish(drain);
    world.settle(ROUNDS_MAX);
    world.check_rest();
    assert_ne!(world.meta.shards[&GroupId::FIRST_SHARD].replicas, vec![home]);
}

#[test]
fn an_evacuating_member_gives_up_last_copies_gets_none_back_and_keeps_other_replicas() {
    for (members, evacuating) in [(3, 1), (3, 2), (3, 3), (5, 3)] {
        let mut world = World::new(4, members);
        wish(&mut world, "single", &hashed(6, Some(1)));
        wish(&mut world, "triple", &hashed(6, Some(3)));
        world.settle(ROUNDS_MAX);
        let counts = |world: &World| Vec::from_iter(world.meta.shards.values().map(|shard| shard.replicas.len()));
        let before = counts(&world);
        for member in 1..=evacuating {
            let labels = [("evacuate".to_owned(), "true".to_owned())].into();
            let change = world.meta.set_labels(MemberId(member), labels).unwrap();
            world.wish(change);
        }
        world.settle(ROUNDS_MAX);
        assert_eq!(counts(&world), before, "{evacuating} of {members}");
        for shard in world.meta.shards.values() {
            let lasts = shard.replicas.iter().any(|member| member.0 > evacuating);
            assert_eq!(lasts, evacuating < members, "{evacuating} of {members}: {shard:?}");
        }
    }
}

#[test]
fn a_learner_of_the_cluster_gets_no_vote_in_a_shard_or_sequencer_until_it_is_promoted() {
    let (voter, learner) = (MemberId(1), MemberId(2));
    let mut world = World::new(1, 1);
    world.join(learner.0, &[]);
    world.members.get_mut(&learner).unwrap().is_learner = true;
    world.settle(ROUNDS_MAX);
    wish(&mut world, "orders", &hashed(2, Some(3)));
    world.settle(ROUNDS_MAX);
    world.check_rest();
    assert!(world.meta.shards.values().any(|shard| shard.sequencer));
    for (group, shard) in &world.meta.shards {
        assert_eq!(shard.replicas, vec![voter], "group {group}");
    }

    world.members.get_mut(&learner).unwrap().is_learner = false;
    world.settle(ROUNDS_MAX);
    world.check_rest();
    for (group, shard) in &world.meta.shards {
        assert_eq!(shard.replicas, vec![voter, learner], "group {group}");
    }
}

#[test]
fn a_keyspace_without_data_waits_to_be_cut_and_says_so() {
    let mut world = World::new(3, 3);
    world.clients = false;
    wish(&mut world, "default", &spec(3, Some(3)));
    world.settle(ROUNDS_MAX);
    assert_eq!(
        pending(&world),
        vec![
            "too few keys to split further. Write more keys, or name split keys in `spec.partitioning.range.splitKeys`"
        ]
    );
}

#[test]
fn the_sequencer_of_shards_with_read_leases_has_one_too() {
    let mut world = World::new(5, 3);
    let lease = Duration::from_millis(500);
    for (mode, wanted) in [
        (ReadMode::RosterLease, ReadMode::LeaderLease),
        (ReadMode::ReadIndex, ReadMode::ReadIndex),
    ] {
        let reads = ReadSpec {
            mode,
            responders: Responders::All,
            lease,
            ..ReadSpec::default()
        };
        let spec = KeyspaceSpec {
            reads: Some(reads.clone()),
            ..spec(2, Some(3))
        };
        wish(&mut world, "default", &spec);
        world.settle(ROUNDS_MAX);
        let sequencer = world.meta.keyspaces[&KeyspaceId::FIRST].sequencer.unwrap();
        let seen = &world.groups[&sequencer].now().reads;
        assert_eq!((seen.mode, &seen.responders), (wanted, &Responders::None));
        assert_eq!(world.groups[&GroupId::FIRST_SHARD].now().reads, reads);
    }
}

#[test]
fn named_keys_are_cut_first_and_kept_longest() {
    let mut world = World::new(4, 3);
    world.clients = false;
    let key = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let named = |shards| KeyspaceSpec {
        split_keys: vec![key("050"), key("150")],
        ..spec(shards, Some(3))
    };
    wish(&mut world, "default", &named(3));
    world.settle(ROUNDS_MAX);
    world.check_rest();
    let starts = |world: &World| -> Vec<Bytes> {
        let shards = world.meta.shards_of(KeyspaceId::FIRST);
        shards.iter().map(|(_, shard)| shard.span.start.clone()).collect()
    };
    assert_eq!(starts(&world), vec![key(""), key("050"), key("150")]);
    world.clients = true;
    for _ in 0..50 {
        let _ = world.step();
    }
    wish(&mut world, "default", &named(5));
    world.settle(ROUNDS_MAX);
    wish(&mut world, "default", &named(3));
    world.settle(ROUNDS_MAX);
    world.check_rest();
    assert_eq!(starts(&world), vec![key(""), key("050"), key("150")]);
}

#[test]
fn nothing_is_merged_while_a_member_does_not_answer() {
    let mut world = World::new(5, 3);
    wish(&mut world, "default", &spec(4, Some(3)));
    world.settle(ROUNDS_MAX);
    world.flip(MemberId(3));
    for _ in 0..10 {
        let _ = world.step();
    }
    wish(&mut world, "default", &spec(2, Some(3)));
    for _ in 0..20 {
        let plan = world.step();
        assert!(plan.steps.is_empty(), "{:?}", plan.steps);
    }
    assert_eq!(
        pending(&world),
        vec!["2 fewer shards are wanted and member 0000000000000003 does not answer"]
    );
    world.flip(MemberId(3));
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn a_merge_that_hangs_is_given_up_and_its_shard_serves_again() {
    let mut world = World::new(6, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    (world.limits.pause, world.limits.pause_max) = (Limits::PRODUCTION.pause, Limits::PRODUCTION.pause_max);
    wish(&mut world, "default", &spec(1, Some(3)));
    let (mut sealed, mut longest, mut all) = (0, 0, 0);
    for _ in 0..120 {
        let _ = world.step();
        let any = world.groups.values().any(|group| group.now().sealed.is_some());
        // Followers are healthy until the shard is sealed, and then none can confirm what it has.
        world.faults = if any { deaf() } else { Faults::default() };
        sealed = if any { sealed + 1 } else { 0 };
        longest = longest.max(sealed);
        all += u64::from(any);
    }
    assert!(world.ended["merge given up"] > 0, "{:?}", world.ended);
    // Two rounds a second, and a few to seal and to unseal.
    let most = 2 * world.limits.sealed_seconds + 8;
    assert!((1..=most).contains(&longest), "a shard was sealed for {longest} rounds");
    assert!(all < 30, "of 120 rounds, a shard was sealed for {all}");
    world.faults = Faults::default();
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn no_shard_is_sealed_while_a_replica_does_not_apply_what_it_acknowledged() {
    let mut world = World::new(15, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    world.faults = deaf();
    wish(&mut world, "default", &spec(1, Some(3)));
    let (mut drained, mut longest) = (0, 0);
    for _ in 0..120 {
        let _ = world.step();
        let mut states = world.groups.values().map(|group| group.now());
        assert!(states.clone().all(|state| state.sealed.is_none()));
        drained = if states.any(|state| state.drained.is_some()) {
            drained + 1
        } else {
            0
        };
        longest = longest.max(drained);
    }
    // They are only a few entries behind, so only an attempted merge shows that they apply nothing; and it is given up.
    assert!(world.ended["merge given up"] > 0, "{:?}", world.ended);
    let most = 2 * world.limits.sealed_seconds + 12;
    assert!(
        (1..=most).contains(&longest),
        "a shard was drained for {longest} rounds"
    );
    world.faults = Faults::default();
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn merges_that_one_fault_ends_together_count_as_one_try() {
    let mut world = World::new(18, 3);
    wish(&mut world, "default", &spec(8, Some(3)));
    world.settle(ROUNDS_MAX);
    (world.limits.pause, world.limits.pause_max) = (Limits::PRODUCTION.pause, Limits::PRODUCTION.pause_max);
    world.faults = deaf();
    wish(&mut world, "default", &spec(4, Some(3)));
    // The merges are given up after some 10 seconds, and the next ones begin 20 seconds later.
    for _ in 0..40 {
        let _ = world.step();
    }
    assert!(world.ended["merge given up"] > 1, "{:?}", world.ended);
    let pause = |member| {
        let failed_merges = &world.observed.failed_merges;
        failed_merges.pause(MemberId(member), world.now, &world.limits)
    };
    for member in 1..=3 {
        let left = pause(member).unwrap();
        assert!(left <= world.limits.pause, "member {member} pauses for {left:?}");
    }
}

#[test]
fn no_merge_begins_with_a_replica_that_is_far_behind() {
    let mut world = World::new(16, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    world.limits.lag = 5;
    world.faults = deaf();
    for _ in 0..30 {
        let _ = world.step();
    }
    wish(&mut world, "default", &spec(1, Some(3)));
    for _ in 0..20 {
        let _ = world.step();
        assert!(world.meta.operations.is_empty(), "{:?}", world.meta.operations);
    }
    assert!(
        pending(&world)[0].contains("has yet to apply what shard"),
        "{:?}",
        pending(&world)
    );
    world.faults = Faults::default();
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn a_replica_goes_elsewhere_if_a_member_opens_none_or_takes_no_snapshot() {
    let faults: [fn(&mut World, MemberId); 2] = [
        |world, member| world.full = Some(member),
        |world, member| world.refuses = Some(member),
    ];
    for fault in faults {
        let mut world = World::new(17, 5);
        wish(&mut world, "default", &spec(1, Some(3)));
        world.settle(ROUNDS_MAX);
        let before = world.meta.shards[&GroupId::FIRST_SHARD].replicas.clone();
        let drain = world.meta.set_member_state(before[0], MemberState::Draining).unwrap();
        world.wish(drain);
        let _ = world.step();
        let operation = world.meta.operations.values().next().unwrap();
        let Work::Move { to, .. } = &operation.work else {
            panic!("{operation:?}")
        };
        let newcomer = to.iter().copied().find(|member| !before.contains(member)).unwrap();
        fault(&mut world, newcomer);
        // A replica may take a minute to open.
        for _ in 0..2 * (world.limits.stuck_seconds + 5) {
            let _ = world.step();
        }
        world.settle(ROUNDS_MAX);
        world.check_rest();
        let after = &world.meta.shards[&GroupId::FIRST_SHARD].replicas;
        assert!(!after.contains(&newcomer) && !after.contains(&before[0]), "{after:?}");
    }
}

#[test]
fn a_merge_that_is_not_wanted_any_more_is_given_up_before_it_seals() {
    let mut world = World::new(7, 5);
    wish(&mut world, "default", &spec(4, Some(3)));
    world.settle(ROUNDS_MAX);
    wish(&mut world, "default", &spec(2, Some(3)));
    let _ = world.step();
    wish(&mut world, "default", &spec(4, Some(3)));
    let merges = world.ended.get("merge").copied();
    world.settle(ROUNDS_MAX);
    world.check_rest();
    assert_eq!(world.ended.get("merge").copied(), merges);
}

#[test]
fn a_late_seal_of_an_operation_that_is_over_is_undone() {
    let mut world = World::new(8, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    let over = world.meta.counters.next_operation - 1;
    let group = *world.meta.shards.keys().next().unwrap();
    let seal = |operation| Action::Command {
        leader: world.groups[&group].leader.unwrap(),
        group,
        command: ShardCommand::Seal { operation },
    };
    let (old, new) = (seal(over), seal(over + 1));
    world.execute(old, 0);
    assert_eq!(world.groups[&group].now().sealed, Some(over));
    world.settle(ROUNDS_MAX);
    world.check_rest();
    // An id that this map has not given out yet belongs to a newer map.
    world.execute(new, 0);
    for _ in 0..10 {
        let _ = world.step();
    }
    assert_eq!(world.groups[&group].now().sealed, Some(over + 1));
}

#[test]
fn shards_under_constant_transactions_are_cut_and_joined_and_take_transactions_again() {
    let mut world = World::new(11, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    world.transactions = Some(Duration::from_millis(5));
    for shards in [6, 1, 3] {
        wish(&mut world, "default", &spec(shards, Some(3)));
        world.settle(ROUNDS_MAX);
        world.check_rest();
    }
}

#[test]
fn a_shard_is_not_drained_for_a_transaction_that_hangs() {
    let mut world = World::new(12, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    let hangs = world.limits.drain + Duration::from_secs(1);
    for shards in [4, 1] {
        world.transactions = Some(hangs);
        wish(&mut world, "default", &spec(shards, Some(3)));
        for _ in 0..20 {
            let _ = world.step();
            assert!(world.groups.values().all(|group| group.now().drained.is_none()));
        }
        assert!(!world.meta.operations.is_empty(), "it waits");
        world.transactions = None;
        world.settle(ROUNDS_MAX);
        world.check_rest();
    }
}

#[test]
fn a_transaction_that_hangs_keeps_no_member_from_being_emptied() {
    for shards in [4, 1] {
        let mut world = World::new(19, 5);
        wish(&mut world, "default", &spec(2, Some(3)));
        world.settle(ROUNDS_MAX);
        world.transactions = Some(world.limits.drain + Duration::from_secs(1));
        wish(&mut world, "default", &spec(shards, Some(3)));
        let _ = world.step();
        assert!(!world.meta.operations.is_empty(), "its shards are busy");
        let leaves = world.meta.shards[&GroupId::FIRST_SHARD].replicas[0];
        let drain = world.meta.set_member_state(leaves, MemberState::Draining).unwrap();
        world.wish(drain);
        // Two rounds a second, and some to move its replicas.
        for _ in 0..2 * (world.limits.stuck_seconds + 40) {
            let _ = world.step();
        }
        assert!(
            world.meta.placed_on(leaves).is_empty(),
            "{shards}: {:#?}",
            world.meta.operations
        );
        world.transactions = None;
        world.settle(ROUNDS_MAX);
        world.check_rest();
    }
}

#[test]
fn a_shard_that_waits_for_its_merge_is_where_the_map_says() {
    // Found by the simulator: the merge waited for a transaction, and the members that could end it looked for the
    // shard in its old place.
    let mut world = World::new(14, 6);
    wish(&mut world, "default", &spec(2, Some(2)));
    world.settle(ROUNDS_MAX);
    let replicas = |world: &World| -> Vec<Vec<MemberId>> {
        let shards = world.meta.shards_of(KeyspaceId::FIRST);
        shards.into_iter().map(|(_, record)| record.replicas.clone()).collect()
    };
    let before = replicas(&world);
    assert_ne!(before[0], before[1], "one of them has to move");
    world.transactions = Some(world.limits.drain + Duration::from_secs(1));
    wish(&mut world, "default", &spec(1, Some(2)));
    for _ in 0..60 {
        let _ = world.step();
    }
    assert!(!world.meta.operations.is_empty(), "it waits");
    assert_eq!(replicas(&world), [before[0].clone(), before[0].clone()]);
    for (group, record) in world.meta.shards_of(KeyspaceId::FIRST) {
        let config = &world.groups[&group].now().config;
        assert!(
            config.voters.iter().eq(&record.replicas),
            "{group} is elsewhere: {config:?}"
        );
    }
    world.transactions = None;
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn a_late_drain_of_an_operation_that_is_over_is_undone() {
    let mut world = World::new(13, 3);
    wish(&mut world, "default", &spec(2, Some(3)));
    world.settle(ROUNDS_MAX);
    let operation = world.meta.counters.next_operation - 1;
    let group = *world.meta.shards.keys().next().unwrap();
    let drain = Action::Command {
        leader: world.groups[&group].leader.unwrap(),
        group,
        command: ShardCommand::Drain { operation },
    };
    world.execute(drain, 0);
    assert_eq!(world.groups[&group].now().drained, Some(operation));
    world.settle(ROUNDS_MAX);
    world.check_rest();
}

#[test]
fn a_keyspace_is_full_from_its_quota_on_until_it_holds_clearly_less_and_that_is_for_the_map_to_say() {
    let mut world = World::new(10, 3);
    wish(&mut world, "default", &spec(3, Some(3)));
    world.settle(ROUNDS_MAX);
    world.clients = false;
    let held = |world: &World| -> u64 {
        let shards = world.meta.shards_of(KeyspaceId::FIRST);
        let data = shards
            .iter()
            .map(|(group, _)| 100 * world.groups[group].now().data.len() as u64);
        data.sum()
    };
    let full = |world: &World| world.meta.keyspaces[&KeyspaceId::FIRST].full;
    let quota = |world: &mut World, quota_bytes| {
        let spec = KeyspaceSpec {
            quota_bytes: Some(quota_bytes),
            ..spec(3, Some(3))
        };
        wish(world, "default", &spec);
        world.settle(ROUNDS_MAX);
    };
    let held = held(&world);
    assert!(held >= 1000, "{held} bytes are too few to tell");
    quota(&mut world, held + 1);
    assert!(!full(&world));
    quota(&mut world, held);
    assert!(full(&world));
    assert!(
        pending(&world)[0].starts_with(&format!("it holds {held} of the {held} bytes")),
        "{:?}",
        pending(&world)
    );
    quota(&mut world, held + held / 20);
    assert!(full(&world), "a little room is none");
    quota(&mut world, 2 * held);
    assert!(!full(&world));
    assert_eq!(pending(&world), Vec::<String>::new());
}

#[test]
fn all_shards_retain_the_history_that_the_map_notes_and_hardly_any_without_room() {
    let mut world = World::new(14, 3);
    let retaining = KeyspaceSpec {
        retention_seconds: Some(60),
        ..spec(3, Some(3))
    };
    wish(&mut world, "default", &retaining);
    // Returns the age of the history in seconds.
    let run = |world: &mut World, seconds: u64| {
        for _ in 0..2 * seconds {
            let _ = world.step();
        }
        world.settle(ROUNDS_MAX);
        let past = world.meta.keyspaces[&KeyspaceId::FIRST].retained.as_ref().unwrap();
        let first = past.marks[0];
        for (group, _) in world.meta.shards_of(KeyspaceId::FIRST) {
            let retained = world.groups[&group].now().retained;
            assert_eq!(retained, Some(Revision(first.revision)), "shard {group}");
        }
        world.now.0 / 1_000_000_000 - first.time
    };
    let age = run(&mut world, 200);
    assert!((60..=80).contains(&age), "{age}");
    world.crowded = Some(MemberId(2));
    let age = run(&mut world, 80);
    assert!(age <= 25, "{age}");
    // A member that is down makes no room, however little the others retain.
    world.flip(MemberId(2));
    for _ in 0..200 {
        let _ = world.step();
    }
    let past = world.meta.keyspaces[&KeyspaceId::FIRST].retained.as_ref().unwrap();
    let age = world.now.0 / 1_000_000_000 - past.marks[0].time;
    assert!(age >= 60, "{age}");
    world.flip(MemberId(2));
    wish(&mut world, "default", &spec(1, Some(3)));
    world.settle(ROUNDS_MAX);
    world.check_rest();
    assert_eq!(world.groups[&GroupId::FIRST_SHARD].now().retained, None);
}

#[test]
fn broken_rules_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::MergeHidesMove.fails(a_shard_that_waits_for_its_merge_is_where_the_map_says));
}
