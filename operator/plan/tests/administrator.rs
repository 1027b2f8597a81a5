//! Random clusters with an obedient administrator, who runs each advised command, and corrects only what the advice names.

use althing_crds::names::ordinal_of;
use althing_plan::cluster::advice::{Action, Advice, Command, Correction, Precondition};
use althing_plan::model::{Ordinal, Step};
use althing_plan::{ConditionKind, ConditionStatus, Reason, assess, explain, plan};
use proptest::prelude::*;

use crate::simulate::{Event, event, happen, may_stop};
use crate::world::{Claim, DECLARED_SIZE, MISSING_CLASS, Pod, Refusal, Shards, WITH_LIMITS, World, is_mistake};

/// How often the administrator looks before the cluster must be ready.
const LOOKS_MAX: usize = 120;
/// Turns of the operator between two looks.
const TURNS_PER_LOOK: usize = 3;

#[derive(Clone, Debug)]
enum Mishap {
    Other(Event),
    /// The administrator reads the status, and runs its commands.
    RunCommands,
    /// The same, with the corrections.
    FollowAll,
    /// `kubectl drain` asks the budget.
    Evict(u32),
    /// A member's node is cordoned, and its pod deleted.
    Cordon(u32),
    /// A node is lost, whatever it holds.
    LoseNode(u32),
    /// A member runs on the node of the first one.
    ShareNode(u32),
    /// A new declaration has a sidecar that is never ready.
    DeclareBrokenSidecar,
    /// The sidecar of the present declaration stops working.
    BreakSidecar,
    Quota(bool),
    MistypeClass,
    Enlarge(u32),
    Balance(u32),
    /// A claim is annotated, and forgotten.
    Evacuate(u32),
}

fn mishap() -> impl Strategy<Value = Mishap> {
    let ordinal = 0..5u32;
    prop_oneof![
        40 => event().prop_map(Mishap::Other),
        4 => ordinal.clone().prop_map(|ordinal| Mishap::Other(Event::DeleteClaim(ordinal))),
        6 => Just(Mishap::RunCommands),
        2 => Just(Mishap::FollowAll),
        6 => ordinal.clone().prop_map(Mishap::Evict),
        2 => ordinal.clone().prop_map(Mishap::Cordon),
        1 => ordinal.clone().prop_map(Mishap::LoseNode),
        1 => ordinal.clone().prop_map(Mishap::ShareNode),
        1 => Just(Mishap::DeclareBrokenSidecar),
        1 => Just(Mishap::BreakSidecar),
        2 => any::<bool>().prop_map(Mishap::Quota),
        1 => Just(Mishap::MistypeClass),
        1 => ordinal.clone().prop_map(Mishap::Enlarge),
        3 => ordinal.clone().prop_map(Mishap::Evacuate),
        2 => ordinal.prop_map(Mishap::Balance),
    ]
}

struct Administrator {
    world: World,
    edits: u32,
}

fn ordinal(member: &str) -> Ordinal {
    Ordinal(ordinal_of("x", member).expect("a member"))
}

impl Administrator {
    /// Two tenants with three replicas, and two with one.
    fn new(members: u32) -> Self {
        let mut world = World::new(members);
        let mut shards = Shards::new(4, 3);
        shards.unreplicated = [3, 4].into();
        world.shards = Some(shards);
        Self { world, edits: 0 }
    }

    fn settled(members: u32) -> Self {
        let mut administrator = Self::new(members);
        administrator.world.settle();
        administrator.world.conducted();
        administrator
    }

    fn declare(&mut self, kind: &str) {
        self.edits += 1;
        self.world.desired.workload_hash = format!("{kind}{}", self.edits);
    }

    fn turns(&mut self, turns: usize) {
        for _ in 0..turns {
            self.world.turn(usize::MAX);
            // The operator puts labels back.
            self.world.trouble.unlabelled.clear();
        }
    }

    fn suffer(&mut self, mishap: &Mishap) {
        let world = &mut self.world;
        match mishap {
            Mishap::Other(event) => {
                // Faults that no operator can outlive are not drawn.
                let mut after = world.clone();
                happen(&mut after, event);
                if matches!(event, Event::Turn { .. }) || after.lost_group().is_none() {
                    *world = after;
                }
            }
            Mishap::RunCommands => drop(self.look(false)),
            Mishap::FollowAll => drop(self.look(true)),
            Mishap::Evict(ordinal) => drop(world.evict(Ordinal(*ordinal))),
            Mishap::Cordon(ordinal) if may_stop(world, *ordinal) => {
                if let Some(pod) = world.pods.get_mut(&Ordinal(*ordinal)) {
                    (pod.pending, pod.is_pinned) = (true, true);
                }
            }
            Mishap::LoseNode(ordinal) if may_stop(world, *ordinal) => world.lose_node(*ordinal),
            Mishap::Cordon(_) | Mishap::LoseNode(_) => {}
            Mishap::ShareNode(ordinal) => edit_claim(world, Ordinal(*ordinal), |claim| claim.node = Some(Ordinal(0))),
            Mishap::Enlarge(ordinal) => edit_claim(world, Ordinal(*ordinal), |claim| claim.size += DECLARED_SIZE),
            Mishap::Evacuate(ordinal) => edit_claim(world, Ordinal(*ordinal), |claim| claim.evacuate = true),
            Mishap::DeclareBrokenSidecar => {
                self.declare(WITH_LIMITS);
                self.suffer(&Mishap::BreakSidecar);
            }
            Mishap::BreakSidecar => {
                world
                    .trouble
                    .broken_sidecars
                    .insert(world.desired.workload_hash.clone());
            }
            Mishap::Quota(exists) => world.trouble.quota = *exists,
            Mishap::MistypeClass => world.class = MISSING_CLASS,
            Mishap::Balance(ordinal) => world.balance_onto(Ordinal(*ordinal)),
        }
        assert_eq!(self.world.lost_group(), None, "{mishap:?} has lost a group");
    }

    /// Reads the status and follows it. Returns whether it says that the cluster is ready.
    fn look(&mut self, corrects: bool) -> bool {
        let state = self.world.state();
        let plan = plan(&self.world.desired, &state);
        let judged = assess(&self.world.desired, &state, &plan);
        let holds = |kind| {
            let mut conditions = judged.conditions.iter();
            conditions.any(|one| (one.kind, one.status) == (kind, ConditionStatus::True))
        };
        let is_ready = holds(ConditionKind::Ready);
        if holds(ConditionKind::Available) || (is_ready && self.world.desired.members > 0) {
            assert!(!self.world.endpoints().is_empty(), "no client is served: {judged:#?}");
        }
        for advice in &judged.advice {
            match advice {
                Advice::Run(command) => self.run(command),
                Advice::Correct(correction) if corrects => self.correct(correction),
                Advice::Correct(_) => {}
            }
            assert_eq!(
                self.world.lost_group(),
                None,
                "a group is lost by the advice: {advice:?}"
            );
        }
        let refusals: Vec<Refusal> = plan
            .steps
            .iter()
            .filter_map(|one| self.world.refusal(&one.step))
            .collect();
        let is_pod_refused = plan.blocked.iter().any(|wait| wait.reason == Reason::PodRefused);
        if corrects && refusals.contains(&Refusal::Policy) {
            self.world.trouble.refused.clear();
        }
        if corrects && (refusals.contains(&Refusal::Quota) || is_pod_refused) {
            self.correct(&Correction::PodTemplate);
        }
        is_ready
    }

    fn run(&mut self, command: &Command) {
        let (world, ordinal) = (&mut self.world, ordinal(&command.member));
        if command.precondition == Precondition::DataUnwanted {
            return;
        }
        // The scheduler does not wait while a person reads.
        world.balance_onto(ordinal);
        let disk = world
            .disks
            .get_mut(&ordinal)
            .expect("advice is about a claim that exists");
        disk.claim.evacuate |= command.action == Action::Evacuate;
        disk.claim.evacuate &= command.action != Action::EndEvacuation;
        disk.terminating |= matches!(command.action, Action::DeleteClaim | Action::DeletePodAndClaim);
        if matches!(command.action, Action::DeletePod | Action::DeletePodAndClaim) {
            world.pods.remove(&ordinal);
        }
    }

    /// Corrects what is named, if something is wrong with it.
    fn correct(&mut self, correction: &Correction) {
        let world = &mut self.world;
        let declared = &world.desired.workload_hash;
        let is_broken = world.trouble.broken_sidecars.contains(declared) || world.exceeds_quota(declared);
        match correction {
            Correction::Members => world.desired.members = (world.desired.members + 2) | 1,
            Correction::Paused => world.desired.paused = false,
            Correction::PodTemplate if is_broken || is_mistake(declared) => self.declare(WITH_LIMITS),
            Correction::Image if is_mistake(declared) => self.declare(WITH_LIMITS),
            Correction::PodTemplate | Correction::Image => {}
            Correction::Storage => world.class = "standard",
            Correction::Node(node) => world.node_returns(Ordinal(node[1..].parse().expect("a node"))),
            Correction::Scheduling(member) => edit_pod(world, member, |pod| pod.pending = false),
            Correction::Process(member) => edit_pod(world, member, |pod| pod.failing = false),
            Correction::Claim(member) => edit_claim(world, ordinal(member), |claim| claim.awaits_source = false),
        }
    }

    /// Follows the advice until the cluster is ready. Commands come first, so that each gets its turn.
    fn reach_ready(&mut self) {
        for look in 0..LOOKS_MAX {
            if self.look(look % 2 == 1) {
                return;
            }
            self.turns(TURNS_PER_LOOK);
            assert_eq!(self.world.lost_group(), None, "the operator has lost a group");
        }
        let state = self.world.state();
        let told = explain(&self.world.desired, &state, &plan(&self.world.desired, &state));
        panic!(
            "following the advice does not end in Ready: {told:#?}\n{:?}",
            self.world
        );
    }
}

fn edit_pod(world: &mut World, member: &str, edit: impl FnOnce(&mut Pod)) {
    world.pods.get_mut(&ordinal(member)).map(edit);
}

fn edit_claim(world: &mut World, ordinal: Ordinal, edit: impl FnOnce(&mut Claim)) {
    if let Some(disk) = world.disks.get_mut(&ordinal) {
        edit(&mut disk.claim);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(2_000).max(ProptestConfig::default().cases)))]

    #[test]
    fn no_advice_or_eviction_loses_a_last_copy_and_following_the_advice_ends_in_ready(
        members in prop_oneof![Just(1u32), Just(3), Just(3), Just(5)],
        is_new in prop::bool::weighted(0.2),
        mishaps in prop::collection::vec(mishap(), 0..60),
    ) {
        let mut administrator = if is_new { Administrator::new(members) } else { Administrator::settled(members) };
        for mishap in &mishaps {
            administrator.suffer(mishap);
        }
        administrator.reach_ready();
    }
}

/// The member with the only copy of a shard.
fn holder(world: &World) -> Ordinal {
    let voters = &world.shards.as_ref().expect("shards").voters[&3];
    let mut disks = world.disks.iter();
    *disks
        .find(|(_, disk)| voters.contains(&disk.member))
        .expect("a holder")
        .0
}

#[test]
fn a_last_copy_whose_claim_is_deleted_moves_at_once_and_holds_drains_until_then() {
    for members in [1, 3] {
        let mut administrator = Administrator::settled(members);
        let doomed = holder(&administrator.world);
        assert!(
            administrator.world.clone().evict(doomed),
            "an intact volume holds no drain"
        );
        if members > 1 {
            // No member can stand in.
            administrator
                .world
                .trouble
                .refused
                .insert(("StartMember", Ordinal(members)));
        }
        administrator.suffer(&Mishap::Other(Event::DeleteClaim(doomed.0)));
        assert!(!administrator.world.evict(doomed), "{members}");
        administrator.turns(8);
        assert_ne!(holder(&administrator.world), doomed, "{members}");
        assert!(members == 1 || administrator.world.evict(doomed));
        administrator.reach_ready();
    }
}

#[test]
fn an_evacuation_moves_no_copy_out_of_its_clients_reach_and_says_what_it_waits_for() {
    let mut administrator = Administrator::settled(3);
    for ordinal in [1, 2] {
        administrator.suffer(&Mishap::Evacuate(ordinal));
    }
    administrator.turns(8);
    administrator.suffer(&Mishap::DeclareBrokenSidecar);
    administrator.turns(20);
    edit_claim(&mut administrator.world, Ordinal(2), |claim| claim.evacuate = false);
    administrator.suffer(&Mishap::Evacuate(0));
    let told = administrator.world.story(8);
    assert!(
        told.contains("clients do not reach x-2") && told.contains("althing.dev/evacuate-"),
        "{told}"
    );
    assert_eq!(holder(&administrator.world), Ordinal(0));
    administrator.suffer(&Mishap::RunCommands);
    administrator.turns(8);
    assert_eq!(holder(&administrator.world), Ordinal(1));
}

#[test]
fn a_last_copy_leaves_a_deleted_volume_although_all_other_claims_ask_for_an_evacuation() {
    let mut administrator = Administrator::settled(3);
    let doomed = holder(&administrator.world);
    for ordinal in (0..3).filter(|ordinal| *ordinal != doomed.0) {
        administrator.suffer(&Mishap::Evacuate(ordinal));
    }
    administrator.turns(8);
    administrator.world.trouble.refused.insert(("StartMember", Ordinal(3)));
    administrator.suffer(&Mishap::Other(Event::DeleteClaim(doomed.0)));
    administrator.turns(8);
    assert_ne!(holder(&administrator.world), doomed);
    administrator.reach_ready();
}

#[test]
fn a_paused_cluster_is_not_ready_while_a_claim_is_being_deleted() {
    let mut administrator = Administrator::settled(3);
    administrator.world.desired.paused = true;
    assert!(administrator.look(false));
    administrator.suffer(&Mishap::Other(Event::DeleteClaim(holder(&administrator.world).0)));
    let told = administrator.world.story(1);
    assert!(
        !administrator.look(false) && told.contains("has the only copy"),
        "{told}"
    );
    administrator.reach_ready();
}

#[test]
fn the_claim_of_a_last_copy_on_a_lost_node_is_not_given_up() {
    let mut administrator = Administrator::settled(3);
    administrator.suffer(&Mishap::LoseNode(holder(&administrator.world).0));
    for _ in 0..10 {
        administrator.suffer(&Mishap::RunCommands);
        administrator.turns(2);
    }
    administrator.reach_ready();
}

#[test]
fn a_broken_sidecar_stops_the_rollout_at_the_first_member_and_is_named() {
    let mut administrator = Administrator::settled(3);
    administrator.suffer(&Mishap::DeclareBrokenSidecar);
    administrator.turns(20);
    assert_eq!(administrator.world.endpoints().len(), 2);
    let told = administrator.world.story(1);
    assert!(told.contains("container exporter"), "{told}");
    administrator.reach_ready();
}

#[test]
fn a_correction_reaches_one_member_at_a_time_although_none_serves() {
    let mut administrator = Administrator::settled(5);
    administrator.suffer(&Mishap::BreakSidecar);
    assert!(!administrator.look(true));
    for _ in 0..30 {
        let plan = administrator.world.turn(usize::MAX);
        let stops = plan.steps.iter().filter(|one| matches!(one.step, Step::StopMember(_)));
        assert!(stops.count() <= 1 && administrator.world.pods.len() >= 4, "{plan:?}");
    }
    assert_eq!(administrator.world.endpoints().len(), 5);
}

#[test]
fn after_a_new_quota_a_lost_pod_starts_with_the_corrected_template() {
    let mut administrator = Administrator::settled(3);
    administrator.suffer(&Mishap::Quota(true));
    administrator.suffer(&Mishap::Other(Event::KillPod(1)));
    administrator.reach_ready();
    assert!(administrator.world.trouble.quota);
}

#[test]
fn claims_that_never_bound_are_replaced_unless_they_name_a_source() {
    for has_source in [false, true] {
        let mut administrator = Administrator::new(3);
        administrator.world.class = MISSING_CLASS;
        administrator.turns(2);
        let told = administrator.world.story(1);
        assert!(told.contains("storage class bde"), "{told}");
        // The cluster is declared anew.
        let world = &mut administrator.world;
        (world.status_cluster, world.class) = (None, "standard");
        world.retained = world.disks.keys().copied().collect();
        let (first, disk) = world.disks.iter_mut().next().expect("a claim");
        let (first, member) = (*first, disk.member.clone());
        if has_source {
            (disk.claim.class, disk.claim.awaits_source) = ("fast", true);
            let told = world.story(8);
            assert!(
                told.contains("provide what claim data-x-0 names") && world.config.is_none(),
                "{told}"
            );
        }
        administrator.reach_ready();
        assert_eq!(administrator.world.member(first.0) == member, has_source);
    }
}
