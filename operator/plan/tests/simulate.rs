//! Random clusters under random failures. The model cluster checks its invariants at every step. These tests check that
//! the cluster settles as declared after the failures, with nothing left to do.

use std::collections::BTreeSet;

use althing_plan::model::{MemberId, Ordinal, Volume};
use althing_plan::{ConditionKind, ConditionStatus, assess, plan};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::world::{MISSING_IMAGE, NO_NODE, Shards, World, is_mistake};

/// A failure, or a person's change.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// Plan, and execute this many steps before a crash.
    Turn { steps: usize },
    /// Delete a pod.
    KillPod(u32),
    /// Make a pod unschedulable.
    Unschedulable(u32),
    /// Make it schedulable again, and end its crashes.
    Schedulable(u32),
    /// Have a pod's process end again and again.
    Crash(u32),
    /// Lose a volume and its pod.
    LoseVolume(u32),
    /// Lose a volume's data, but not its object.
    LoseData(u32),
    /// Delete a volume claim under a running pod.
    DeleteClaim(u32),
    /// `kubectl delete pvc --all --wait=false`, from this ordinal on.
    DeleteClaims(u32),
    /// `kubectl scale`.
    Scale(u32),
    /// Declare whether scaling down keeps volumes.
    Retain(bool),
    /// Declare a new version.
    Version(u8),
    /// Declare what no member can start with.
    Mistake(&'static str),
    /// Move the leadership, as an election does.
    Elect(u32),
    /// Change `spec.paused`.
    Pause(bool),
    /// Lose a node with a member and its volume.
    LoseNode(u32),
    /// Bring the node back.
    NodeReturns(u32),
    /// Refuse a kind of step for a member from now on.
    Refuse(&'static str, u32),
    /// Refuse no steps any more.
    Allow,
    /// Remove a label from a claim, as a deployment tool does.
    Unlabel(u32),
}

/// Steps that are requests to the API server.
const REFUSED: [&str; 5] = [
    "CreateVolume",
    "DeleteVolume",
    "StartMember",
    "StopMember",
    "AbandonMember",
];

pub(crate) fn event() -> impl Strategy<Value = Event> {
    event_among(7, prop_oneof![Just(0u32), Just(1), Just(3), Just(5), Just(7)])
}

pub(crate) fn event_among(members: u32, sizes: impl Strategy<Value = u32> + 'static) -> impl Strategy<Value = Event> {
    let ordinal = 0..members;
    prop_oneof![
        12 => Just(Event::Turn { steps: usize::MAX }),
        6 => (0..4usize).prop_map(|steps| Event::Turn { steps }),
        2 => ordinal.clone().prop_map(Event::KillPod),
        1 => ordinal.clone().prop_map(Event::Unschedulable),
        1 => ordinal.clone().prop_map(Event::Schedulable),
        1 => ordinal.clone().prop_map(Event::Crash),
        1 => ordinal.clone().prop_map(Event::LoseVolume),
        1 => ordinal.clone().prop_map(Event::LoseData),
        1 => ordinal.clone().prop_map(Event::DeleteClaim),
        1 => (0..2u32).prop_map(Event::DeleteClaims),
        2 => sizes.prop_map(Event::Scale),
        1 => any::<bool>().prop_map(Event::Retain),
        1 => any::<u8>().prop_map(Event::Version),
        1 => prop_oneof![Just(MISSING_IMAGE), Just(NO_NODE)].prop_map(Event::Mistake),
        1 => ordinal.clone().prop_map(Event::Elect),
        1 => any::<bool>().prop_map(Event::Pause),
        1 => ordinal.clone().prop_map(Event::LoseNode),
        1 => ordinal.clone().prop_map(Event::NodeReturns),
        1 => (prop::sample::select(&REFUSED[..]), ordinal.clone()).prop_map(|(word, of)| Event::Refuse(word, of)),
        1 => Just(Event::Allow),
        1 => ordinal.prop_map(Event::Unlabel),
    ]
}

/// Whether the cluster survives the loss of this volume, because a majority of voters keeps its data. Other tests cover
/// losses that no planner can repair.
fn outlives(world: &World, ordinal: u32) -> bool {
    let Some(config) = &world.config else {
        return false;
    };
    let Some(disk) = world.disks.get(&Ordinal(ordinal)) else {
        return true;
    };
    let holds = world
        .shards
        .as_ref()
        .is_some_and(|shards| shards.replicas(&disk.member) > 0);
    if !config.voters.contains(&disk.member) && !holds {
        return true;
    }
    let intact = |voters: &BTreeSet<MemberId>| {
        let kept = world
            .disks
            .iter()
            .filter(|(other, disk)| {
                // Until its pod stops, a member has the data of a volume that is being deleted.
                let stays = !disk.terminating || world.runs(**other);
                let well = !disk.lost && stays && disk.away.is_none();
                other.0 != ordinal && well && voters.contains(&disk.member)
            })
            .count();
        kept > voters.len() / 2
    };
    let shards = world.shards.iter().flat_map(|shards| shards.voters.values());
    let mut shards = shards.filter(|voters| !voters.is_empty());
    world.status_bootstrapped && intact(&config.voting()) && shards.all(intact)
}

/// Whether this pod may stop: a volume that is being deleted is lost with it.
pub(crate) fn may_stop(world: &World, ordinal: u32) -> bool {
    let disk = world.disks.get(&Ordinal(ordinal));
    disk.is_none_or(|disk| !disk.terminating) || outlives(world, ordinal)
}

pub(crate) fn happen(world: &mut World, event: &Event) {
    match event {
        Event::Turn { steps } => {
            world.turn(*steps);
        }
        Event::KillPod(ordinal) if may_stop(world, *ordinal) => {
            world.pods.remove(&Ordinal(*ordinal));
        }
        Event::Unschedulable(ordinal) if may_stop(world, *ordinal) => set_pending(world, *ordinal, true),
        Event::Schedulable(ordinal) => {
            set_pending(world, *ordinal, false);
            set_failing(world, *ordinal, false);
        }
        Event::Crash(ordinal) => set_failing(world, *ordinal, true),
        Event::LoseVolume(ordinal) if outlives(world, *ordinal) => {
            world.disks.remove(&Ordinal(*ordinal));
            world.pods.remove(&Ordinal(*ordinal));
        }
        Event::LoseData(ordinal) if outlives(world, *ordinal) => {
            if let Some(disk) = world.disks.get_mut(&Ordinal(*ordinal)) {
                disk.lost = true;
            }
        }
        Event::DeleteClaim(ordinal) if world.runs(Ordinal(*ordinal)) || outlives(world, *ordinal) => {
            if let Some(disk) = world.disks.get_mut(&Ordinal(*ordinal)) {
                disk.terminating = true;
            }
        }
        Event::DeleteClaims(from) => {
            let claims: Vec<Ordinal> = world.disks.keys().copied().collect();
            for Ordinal(ordinal) in claims.into_iter().filter(|claim| claim.0 >= *from) {
                happen(world, &Event::DeleteClaim(ordinal));
            }
        }
        Event::LoseNode(ordinal) if outlives(world, *ordinal) => world.lose_node(*ordinal),
        Event::KillPod(_)
        | Event::Unschedulable(_)
        | Event::LoseVolume(_)
        | Event::LoseData(_)
        | Event::DeleteClaim(_)
        | Event::LoseNode(_) => {}
        Event::NodeReturns(ordinal) => world.node_returns(Ordinal(*ordinal)),
        Event::Refuse(word, ordinal) => {
            world.trouble.refused.insert((word, Ordinal(*ordinal)));
        }
        Event::Allow => world.trouble.refused.clear(),
        Event::Unlabel(ordinal) => {
            world.trouble.unlabelled.insert(Ordinal(*ordinal));
        }
        Event::Scale(members) => world.desired.members = *members,
        Event::Retain(keep) => world.desired.keep_volumes = *keep,
        Event::Version(version) => world.desired.workload_hash = format!("h{}", version % 3),
        Event::Mistake(hash) => world.desired.workload_hash = (*hash).to_owned(),
        Event::Elect(ordinal) => {
            let alive = world.alive();
            let id = world.disks.get(&Ordinal(*ordinal)).map(|disk| disk.member.clone());
            if let (Some(config), Some(id)) = (&mut world.config, id)
                && config.leader.is_some()
                && config.voting().contains(&id)
                && alive.contains(&id)
            {
                config.leader = Some(id);
            }
        }
        Event::Pause(paused) => world.desired.paused = *paused,
    }
}

fn set_pending(world: &mut World, ordinal: u32, pending: bool) {
    if let Some(pod) = world.pods.get_mut(&Ordinal(ordinal)) {
        pod.pending = pending;
    }
}

fn set_failing(world: &mut World, ordinal: u32, failing: bool) {
    if let Some(pod) = world.pods.get_mut(&Ordinal(ordinal)) {
        pod.failing = failing;
    }
}

/// At least as many cases as find planted defects within seconds; `PROPTEST_CASES` asks for more.
fn cases() -> ProptestConfig {
    let asked = ProptestConfig::default();
    ProptestConfig {
        cases: asked.cases.max(althing_search::amount(256, 512)),
        ..asked
    }
}

/// Ends all failures, and checks that the cluster settles as declared with nothing left to do.
pub(crate) fn recovers(world: &mut World) {
    world.trouble_ends();
    world.desired.paused = false;
    // Members do not join again on volumes that were kept.
    world.desired.keep_volumes = false;
    if is_mistake(&world.desired.workload_hash) {
        world.desired.workload_hash = "h0".to_owned();
    }
    let mut doomed = world.disks.iter().filter(|(_, disk)| disk.terminating);
    if world.desired.members == 0 && doomed.any(|(ordinal, _)| world.pods.contains_key(ordinal)) {
        // As the operator says: their data would go with the pods.
        world.desired.members = 3;
    }
    world.settle();
    if world.desired.members == 0 {
        assert!(world.pods.is_empty(), "no pod runs: {:?}", world.pods);
        world.desired.members = 3;
        world.settle();
    }
    if world.shards.is_some() {
        world.conducted();
        world.settle();
    }
    assert_as_declared(world);
}

/// Checks that the cluster is as declared, with nothing left to do.
pub(crate) fn assert_as_declared(world: &mut World) {
    if let Some(shards) = &world.shards {
        let wanted = shards.replicas.min(world.desired.members as usize);
        assert!(
            shards.voters.values().all(|voters| voters.len() == wanted),
            "{shards:?}"
        );
        assert!(shards.draining.is_empty(), "{shards:?}");
    }
    let names: Vec<String> = (0..world.desired.members)
        .map(|ordinal| format!("x-{ordinal}"))
        .collect();
    assert_eq!(world.voters(), names);
    let observed = world.observe();
    let after = plan(&world.desired, &observed);
    assert!(after.done, "a second plan is empty: {after:?}");
    assert_eq!(observed.slots.len() as u32, world.desired.members, "no leftovers");
    for slot in observed.slots.values() {
        assert_eq!(
            slot.workload_hash.as_deref(),
            Some(world.desired.workload_hash.as_str())
        );
        assert_eq!(&slot.volume, &Volume::Present);
    }
    for condition in &assess(&world.desired, &observed, &after).conditions {
        let expected = match condition.kind {
            ConditionKind::Ready
            | ConditionKind::Available
            | ConditionKind::QuorumHealthy
            | ConditionKind::Spread
            | ConditionKind::EnoughSpace
            | ConditionKind::CertificatesValid => ConditionStatus::True,
            ConditionKind::Progressing | ConditionKind::Degraded => ConditionStatus::False,
        };
        assert_eq!(condition.status, expected, "{condition:?}");
    }
}

/// One cluster with a long life. Its failures end now and then, and its state stays.
#[test]
fn a_cluster_that_lives_through_ten_thousand_troubles_loses_no_healthy_member_and_always_recovers() {
    let mut chance = TestRunner::deterministic();
    let strategy = event();
    let mut world = World::new(3);
    world.lag_rounds = 1;
    for step in 1..=10_000 {
        let event = strategy.new_tree(&mut chance).expect("an event").current();
        happen(&mut world, &event);
        if step % 50 == 0 {
            recovers(&mut world);
        }
    }
    assert_eq!(world.bootstraps, 1);
}

#[test]
fn a_single_member_is_replaced_although_the_claim_of_its_stand_in_is_deleted_too() {
    let mut world = World::new(1);
    world.lag_rounds = 0;
    world.shards = Some(Shards::new(1, 1));
    for ordinal in [0, 1] {
        for _ in 0..3 {
            world.turn(usize::MAX);
        }
        happen(&mut world, &Event::DeleteClaim(ordinal));
    }
    recovers(&mut world);
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn a_cluster_keeps_its_promises_under_failures_and_settles_after_them(
        members in prop_oneof![Just(1u32), Just(3), Just(5)],
        lag_rounds in 0..3u32,
        shards in prop::option::of((1..4usize, prop_oneof![Just(1usize), Just(3)])),
        events in prop::collection::vec(event(), 0..60),
    ) {
        let mut world = World::new(members);
        world.lag_rounds = lag_rounds;
        world.shards = shards.map(|(shards, replicas)| Shards::new(shards, replicas));
        for event in &events {
            happen(&mut world, event);
        }
        recovers(&mut world);
    }

    #[test]
    fn planning_is_a_function_of_what_is_seen(events in prop::collection::vec(event(), 0..30)) {
        let mut world = World::new(3);
        for event in &events {
            happen(&mut world, event);
            let observed = world.observe();
            prop_assert_eq!(plan(&world.desired, &observed), plan(&world.desired, &observed));
        }
    }
}
