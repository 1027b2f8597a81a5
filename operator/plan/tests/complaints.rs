//! Complaints about other operators that are about the plan alone.

use althing_plan::model::Ordinal;

use crate::world::World;

#[test]
fn nine_members_restart_one_after_the_other_without_a_pause() {
    // Each member is stopped and started, and the leader hands over before that.
    const TURNS: usize = 2 * 9 + 1;
    let mut world = World::settled(9);
    world.desired.workload_hash = "h2".into();
    for _ in 0..TURNS {
        assert!(!world.turn(usize::MAX).steps.is_empty(), "{:?}", world.pods);
    }
    assert!(world.turn(usize::MAX).done);
    assert!(world.pods.values().all(|pod| pod.hash == "h2"));
}

#[test]
fn a_restart_waits_for_a_member_that_catches_up_slowly_and_never_gives_up() {
    const LAG: u32 = 1000;
    let mut world = World::settled(3);
    world.desired.workload_hash = "h2".into();
    for _ in 0..2 {
        world.turn(usize::MAX);
    }
    assert_eq!(world.pods[&Ordinal(2)].hash, "h2");
    let slow = world.member(2);
    world.behind.insert(slow, LAG);
    for _ in 1..LAG {
        world.turn(usize::MAX);
        for other in [0, 1] {
            assert_eq!(world.pods[&Ordinal(other)].hash, "h1", "x-{other} is needed");
        }
    }
    world.settle();
    assert!(world.pods.values().all(|pod| pod.hash == "h2"));
}

/// As text, x-10 comes before x-2.
#[test]
fn members_leave_by_their_number_and_not_by_their_name() {
    let mut world = World::settled(11);
    world.desired.members = 9;
    let story = world.settle();
    let leave = story.iter().filter(|told| told.starts_with("Doing: remove "));
    let leave: Vec<&str> = leave.filter_map(|told| told.split(' ').nth(2)).collect();
    assert_eq!(leave, ["x-10", "x-9"]);
    assert_eq!(world.voters().len(), 9);
}
