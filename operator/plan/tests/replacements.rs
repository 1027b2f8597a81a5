//! Members whose volume claims were deleted are replaced one by one, and no copy of the data is given up before another
//! one has taken its place.

use althing_plan::model::{MemberId, Ordinal};

use crate::world::World;

/// Plans after which every step of a replacement must have been taken.
const TURNS: usize = 60;

/// `kubectl delete pvc --wait=false`.
fn delete_claims(world: &mut World, ordinals: impl IntoIterator<Item = u32>) {
    for ordinal in ordinals {
        world.disks.get_mut(&Ordinal(ordinal)).expect("a volume").terminating = true;
    }
}

/// Lets the operator work until something has happened.
fn until(world: &mut World, happened: impl Fn(&World) -> bool) {
    for _ in 0..TURNS {
        if happened(world) {
            return;
        }
        world.turn(usize::MAX);
    }
    panic!("it does not happen: {:?}", world.config);
}

fn is_new(world: &World, ordinal: u32, before: &MemberId) -> bool {
    let disk = world.disks.get(&Ordinal(ordinal));
    disk.is_some_and(|disk| disk.member != *before)
}

#[test]
fn a_stand_in_keeps_its_copy_until_the_new_member_has_everything() {
    let mut world = World::sharded(3, 2, 3);
    let before = world.member(2);
    delete_claims(&mut world, [2]);
    until(&mut world, |world| is_new(world, 2, &before));
    let set_pending = |world: &mut World, pending: bool| {
        world.pods.get_mut(&Ordinal(2)).expect("a pod").pending = pending;
    };
    set_pending(&mut world, true);
    for turn in 0..10 {
        // The process of the stand-in ends now and then.
        world.pods.get_mut(&Ordinal(3)).expect("a pod").failing = turn % 3 == 1;
        world.turn(usize::MAX);
        assert_eq!(world.voters(), ["x-0", "x-1", "x-3"]);
        let shards = world.shards.as_ref().expect("shards");
        assert_eq!(shards.replicas(&world.member(3)), 2, "after {turn} turns: {shards:?}");
    }
    world.pods.get_mut(&Ordinal(3)).expect("a pod").failing = false;
    let told = world.story(1);
    assert!(
        told.contains("uncordon, free or add a node for x-2; or while")
            && told.contains("`kubectl delete pvc/data-x-3 pod/x-3"),
        "{told}"
    );
    set_pending(&mut world, false);
    world.settle();
    assert_eq!(world.voters(), ["x-0", "x-1", "x-2"]);
}

#[test]
fn no_cluster_has_fewer_copies_than_declared_while_members_are_replaced() {
    for members in [1, 3, 5, 7] {
        let mut world = World::sharded(members, 1, 5);
        delete_claims(&mut world, 0..members.min(2));
        for turn in 0..TURNS {
            world.turn(usize::MAX);
            assert!(
                world.copies() >= members as usize,
                "{members} members, after {turn} turns"
            );
        }
        world.settle();
        assert_eq!(world.voters().len(), members as usize);
    }
}

#[test]
fn a_cluster_shrinks_although_the_claims_of_those_that_leave_were_deleted() {
    for (members, declared) in [(3, 1), (5, 1), (7, 3)] {
        for sharded in [false, true] {
            let mut world = if sharded {
                World::sharded(members, 2, 3)
            } else {
                World::settled(members)
            };
            world.desired.members = declared;
            delete_claims(&mut world, declared..members);
            world.settle();
            assert_eq!(world.voters().len(), declared as usize);
            assert_eq!(world.disks.len(), declared as usize, "{members} to {declared}");
        }
    }
}

#[test]
fn a_member_that_crashes_is_replaced_before_healthy_ones() {
    let mut world = World::settled(3);
    delete_claims(&mut world, 0..3);
    until(&mut world, |world| world.voters().len() == 4);
    let crashing = world.member(1);
    world.pods.get_mut(&Ordinal(1)).expect("a pod").failing = true;
    until(&mut world, |world| is_new(world, 1, &crashing));
    world.settle();
    assert_eq!(world.voters(), ["x-0", "x-1", "x-2"]);
}

#[test]
fn without_room_for_a_stand_in_the_ways_out_are_told() {
    let mut world = World::settled(3);
    delete_claims(&mut world, [2]);
    world.turn(usize::MAX);
    world.pods.get_mut(&Ordinal(3)).expect("a pod").pending = true;
    let told = world.story(1);
    assert!(
        told.contains("x-3, which is to stand in meanwhile, finds no node; uncordon, free or add a node for x-3; or")
            && told.contains("`kubectl delete pod x-2 -n n --wait=false`"),
        "{told}"
    );

    // The only copy is never given up.
    let mut alone = World::settled(1);
    delete_claims(&mut alone, [0]);
    alone.turn(usize::MAX);
    alone.pods.get_mut(&Ordinal(1)).expect("a pod").pending = true;
    let told = alone.story(1);
    assert!(
        told.contains("x-1, which is to stand in meanwhile, finds no node") && !told.contains("kubectl delete pod"),
        "{told}"
    );

    let mut refused = World::settled(3);
    delete_claims(&mut refused, [2]);
    refused.trouble.refused.insert(("CreateVolume", Ordinal(3)));
    refused.desired.workload_hash = "h2".into();
    let told = refused.story(1);
    assert!(
        told.contains("x-1 restarts with its new declaration when x-2 has been replaced"),
        "{told}"
    );
}

#[test]
fn a_cluster_can_be_stopped_while_a_member_that_has_left_still_runs() {
    let mut world = World::settled(3);
    delete_claims(&mut world, [2]);
    until(&mut world, |world| !world.voters().contains(&"x-2".to_owned()));
    assert!(world.pods.contains_key(&Ordinal(2)));
    world.desired.members = 0;
    world.settle();
    assert!(world.pods.is_empty(), "{:?}", world.pods);
}

#[test]
fn where_volumes_are_kept_claim_after_claim_is_replaced_and_no_stand_in_leaves_one() {
    let mut world = World::settled(5);
    world.desired.keep_volumes = true;
    world.desired.members = 3;
    world.settle();
    let kept = [3, 4].map(|ordinal| world.member(ordinal));
    for ordinal in [1, 2, 1] {
        let before = world.member(ordinal);
        delete_claims(&mut world, [ordinal]);
        world.settle();
        assert_ne!(world.member(ordinal), before);
        assert_eq!(world.disks.len(), 5);
    }
    assert_eq!([3, 4].map(|ordinal| world.member(ordinal)), kept);
}
