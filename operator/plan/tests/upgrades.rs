//! Random upgrades: edits that work, mistakes, edits that are taken back, stuck pods, and crashes of the operator.

use std::collections::BTreeSet;

use althing_plan::cluster::release::{Program, held};
use althing_plan::model::{Ordinal, Plan, Step, Workload};
use althing_plan::plan;
use proptest::prelude::*;

use crate::world::{MISSING_IMAGE, NO_NODE, World, is_mistake};

/// A person's edit, or what happens meanwhile.
#[derive(Clone, Debug)]
enum Event {
    /// Plan, and execute this many steps before a crash.
    Turn(usize),
    /// Declare a version that works.
    Upgrade(u8),
    /// Declare one that no member starts with.
    Mistake(&'static str),
    /// Declare again what members served with last.
    Undo,
    /// Make a pod unschedulable.
    Stick(u32),
    /// Let all pods run again.
    Unstick,
    /// Move the leadership, as an election does.
    Elect(u32),
}

fn event(members: u32) -> impl Strategy<Value = Event> {
    let member = 0..members;
    prop_oneof![
        12 => Just(Event::Turn(usize::MAX)),
        4 => (0..4usize).prop_map(Event::Turn),
        2 => any::<u8>().prop_map(Event::Upgrade),
        1 => prop_oneof![Just(MISSING_IMAGE), Just(NO_NODE)].prop_map(Event::Mistake),
        2 => Just(Event::Undo),
        1 => member.clone().prop_map(Event::Stick),
        1 => Just(Event::Unstick),
        1 => member.prop_map(Event::Elect),
    ]
}

/// A cluster of one, three or five members, and what happens to it.
fn life() -> impl Strategy<Value = (u32, Vec<Event>)> {
    prop_oneof![Just(1u32), Just(3), Just(5)]
        .prop_flat_map(|members| (Just(members), prop::collection::vec(event(members), 0..60)))
}

/// The declared members that run.
fn running(world: &World) -> BTreeSet<u32> {
    let declared = 0..world.desired.members;
    declared.filter(|ordinal| world.runs(Ordinal(*ordinal))).collect()
}

/// Lets the operator act. It stops one member at a time: a follower, while all others serve.
fn act(world: &mut World, steps: usize) {
    let before = running(world);
    world.turn(steps);
    let stopped: Vec<u32> = before.difference(&running(world)).copied().collect();
    let members = world.desired.members as usize;
    if stopped.is_empty() || members == 1 {
        return;
    }
    assert_eq!(stopped.len(), 1, "{stopped:?} stop at the same time");
    assert_eq!(before.len(), members, "{stopped:?} stops, and only {before:?} ran");
    let leader = world.config.as_ref().and_then(|config| config.leader.clone());
    assert_ne!(
        leader,
        Some(world.member(stopped[0])),
        "the leader hands over before it stops"
    );
}

fn happen(world: &mut World, event: &Event) {
    match event {
        Event::Turn(steps) => act(world, *steps),
        Event::Upgrade(version) => world.desired.workload_hash = format!("h{}", version % 4),
        Event::Mistake(hash) => world.desired.workload_hash = (*hash).to_owned(),
        Event::Undo => {
            if let Some(served) = &world.desired.served_hash {
                world.desired.workload_hash.clone_from(served);
            }
        }
        Event::Stick(ordinal) => {
            if let Some(pod) = world.pods.get_mut(&Ordinal(*ordinal)) {
                pod.pending = true;
            }
        }
        Event::Unstick => world.trouble_ends(),
        Event::Elect(ordinal) => {
            let member = world.member(*ordinal);
            let runs = world.runs(Ordinal(*ordinal));
            if let Some(config) = world.config.as_mut().filter(|config| runs && config.leader.is_some()) {
                config.leader = Some(member);
            }
        }
    }
}

/// The members that a plan stops.
fn stops(plan: &Plan) -> Vec<Ordinal> {
    let stops = plan.steps.iter().filter_map(|planned| {
        if let Step::StopMember(ordinal) = &planned.step {
            Some(*ordinal)
        } else {
            None
        }
    });
    stops.collect()
}

proptest! {
    #[test]
    fn upgrades_stop_one_member_at_a_time_whatever_is_edited_meanwhile((members, events) in life()) {
        let mut world = World::sharded(members, 3, 3);
        let mut stuck = false;
        for event in &events {
            stuck |= matches!(event, Event::Stick(_));
            happen(&mut world, event);
            // A mistake costs one member. Only other troubles cost more.
            let down = members as usize - running(&world).len();
            prop_assert!(stuck || down <= 1, "{:?}", world.pods);
        }
        world.trouble_ends();
        if is_mistake(&world.desired.workload_hash) {
            world.desired.workload_hash = "h0".to_owned();
        }
        world.settle();
        for pod in world.pods.values() {
            prop_assert_eq!(&pod.hash, &world.desired.workload_hash);
        }
    }

    #[test]
    fn an_edit_that_is_taken_back_restarts_only_the_member_that_tried_it(
        mistake in prop_oneof![Just(MISSING_IMAGE), Just(NO_NODE)],
        turns in prop::collection::vec(0..4usize, 0..12),
    ) {
        let mut world = World::sharded(3, 2, 3);
        let before = world.desired.workload_hash.clone();
        world.desired.workload_hash = mistake.to_owned();
        let mut stopped = BTreeSet::new();
        for steps in turns {
            stopped.extend(stops(&world.turn(steps)));
        }
        world.desired.workload_hash.clone_from(&before);
        // Stopping and starting one member takes two turns.
        for _ in 0..4 {
            stopped.extend(stops(&world.turn(usize::MAX)));
        }
        prop_assert!(stopped.len() <= 1, "{:?}", stopped);
        prop_assert!(world.pods.values().all(|pod| pod.hash == before));
        let observed = world.observe();
        prop_assert!(plan(&world.desired, &observed).done);
    }
}

#[test]
fn a_restart_names_the_fields_that_have_changed() {
    let mut world = World::settled(3);
    world.desired.workload_hash = "h2".to_owned();
    let mut observed = world.observe();
    for slot in observed.slots.values_mut() {
        slot.changed = vec!["image".to_owned(), "spec.podTemplate.resources".to_owned()];
    }
    let planned = plan(&world.desired, &observed);
    let reasons: Vec<&str> = planned.steps.iter().map(|step| step.reason.as_str()).collect();
    assert_eq!(
        reasons,
        [
            "no member has served with it yet",
            "the declaration of x-2 has changed (image, spec.podTemplate.resources; version 0.1.0)"
        ]
    );
}

/// The newest release in the model below.
const NEWEST: u64 = 6;

/// Three members that restart with the release that the operator lets them have.
struct Releases {
    /// For each release, the first one that reads what it writes.
    readers: Vec<u64>,
    running: [u64; 3],
    /// The first release that reads each member's volume.
    volumes: [u64; 3],
    served: u64,
    declared: u64,
}

impl Releases {
    /// The release with which members start now.
    fn next(&mut self) -> u64 {
        let version = |release: u64| format!("0.{release}.1");
        let program = |release: &u64| Program {
            version: version(*release),
            oldest_reader: Some(version(self.readers[*release as usize])),
        };
        let members: Vec<Program> = self.running.iter().map(program).collect();
        let image = |release: u64| format!("r/n:{}", version(release));
        let held = held(&image(self.declared), &image(self.served), &members);
        let next = if held.is_some() { self.served } else { self.declared };
        if self.running.contains(&next) {
            self.served = next;
        }
        next
    }

    fn restart(&mut self, member: usize) {
        let next = self.next();
        assert!(
            self.volumes[member] <= next,
            "release {next} starts on a volume that it cannot read"
        );
        self.running[member] = next;
        self.volumes[member] = self.volumes[member].max(self.readers[next as usize]);
        self.served = next;
        let (oldest, newest) = (self.running.iter().min(), self.running.iter().max());
        assert!(
            newest.copied() <= oldest.map(|oldest| oldest + 1),
            "members run releases that are no neighbours: {:?}",
            self.running
        );
    }
}

proptest! {
    #[test]
    fn no_sequence_of_edits_starts_a_release_that_cannot_read_its_volume_or_talk_to_the_others(
        // Of each release, whether the one before cannot read what it writes.
        breaks in prop::collection::vec(any::<bool>(), NEWEST as usize),
        edits in prop::collection::vec((1..=NEWEST, 0..3usize), 0..60),
    ) {
        let mut readers = vec![1, 1];
        for release in 2..=NEWEST {
            let before = readers[release as usize - 1];
            readers.push(if breaks[release as usize - 1] { release } else { before });
        }
        let mut cluster = Releases { readers, running: [1; 3], volumes: [1; 3], served: 1, declared: 1 };
        for (declared, member) in edits {
            cluster.declared = declared;
            cluster.restart(member);
        }
        // The way up is always open.
        for declared in cluster.served..=NEWEST {
            cluster.declared = declared;
            (0..3).for_each(|member| cluster.restart(member));
            prop_assert_eq!(cluster.running, [declared; 3]);
        }
    }
}

#[test]
fn a_starting_member_tries_no_new_declaration_while_another_lacks_its_pod() {
    let starting = Workload::Pending {
        reason: "ContainerCreating".to_owned(),
        message: String::new(),
    };
    for workload in [starting, Workload::Running] {
        for (other, expected) in [
            (Workload::Running, vec![Ordinal(3)]),
            (Workload::Terminating, vec![]),
            (Workload::Absent, vec![]),
        ] {
            let mut world = World::settled(5);
            world.desired.workload_hash = "larger".to_owned();
            let mut observed = world.observe();
            observed.consensus.as_mut().unwrap().active.remove(&world.member(3));
            observed.slots.get_mut(&Ordinal(3)).unwrap().workload = workload.clone();
            observed.slots.get_mut(&Ordinal(4)).unwrap().workload = other.clone();
            if other != Workload::Running {
                observed.slots.get_mut(&Ordinal(4)).unwrap().report = None;
            }
            assert_eq!(
                stops(&plan(&world.desired, &observed)),
                expected,
                "{workload:?} {other:?}"
            );
        }
    }
}
