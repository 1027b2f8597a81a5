//! How the planner handles failures of nodes and volumes, and mistakes of people.

use althing_admin::conditions::{MemberCondition, MemberConditionKind};
use althing_plan::model::{Group, Ordinal, Volume};
use althing_plan::{ConditionKind, ConditionStatus, Reason, assess, plan, spare_for_drains};
use expect_test::expect;

use crate::world::{MISSING_IMAGE, World, told};

/// Status, reason and message of a condition.
fn condition(world: &mut World, kind: ConditionKind) -> (ConditionStatus, String, String) {
    let observed = world.observe();
    let judged = assess(&world.desired, &observed, &plan(&world.desired, &observed));
    let found = judged.conditions.into_iter().find(|condition| condition.kind == kind);
    let found = found.expect("every condition is always there");
    (found.status, found.reason.to_string(), found.message)
}

#[test]
fn when_every_volume_is_being_deleted_one_more_member_saves_the_data() {
    let mut world = World::settled(3);
    let before = [0, 1, 2].map(|ordinal| world.member(ordinal));
    for disk in world.disks.values_mut() {
        disk.terminating = true;
    }
    told(
        &mut world,
        1,
        expect![[r#"
            turn 1
              Doing: create the volume of x-3, because x-3 has no volume.
              Doing: start x-3, because x-3 stands in for x-0 and x-1 and x-2 and does not run.
              Waiting (VolumeTerminating): the volume of x-0 is being deleted; a new one follows.
              Waiting (VolumeTerminating): the volume of x-1 is being deleted; a new one follows.
              Waiting (VolumeTerminating): the volume of x-2 is being deleted; a new one follows.
              Waiting (VolumesDeleted): the volumes of x-0 and x-1 and x-2 are being deleted, and their data goes when the pods stop. Do not restart these pods or drain their nodes: they are replaced one after the other, each when the other members have everything. x-0 is needed for the quorum of the meta group; until then x-3 is one member more.
        "#]],
    );
    let (status, reason, _) = condition(&mut world, ConditionKind::Degraded);
    assert_eq!((status, reason.as_str()), (ConditionStatus::True, "VolumesDeleted"));
    world.settle();
    assert_eq!(world.voters(), ["x-0", "x-1", "x-2"]);
    for (ordinal, before) in (0..).zip(before) {
        assert_ne!(world.member(ordinal), before, "x-{ordinal} was replaced");
    }
    assert_eq!(world.bootstraps, 1);
}

/// A claim is deleted, and a moment later another member loses its claim and its pod, after any number of steps.
#[test]
fn two_losses_in_a_row_leave_the_shards_their_quorum() {
    for turns in 0..12 {
        let mut world = World::sharded(3, 2, 3);
        world.disks.get_mut(&Ordinal(0)).expect("a volume").terminating = true;
        for _ in 0..turns {
            world.turn(usize::MAX);
        }
        world.disks.remove(&Ordinal(1));
        world.pods.remove(&Ordinal(1));
        let alive = world.alive();
        let shards = world.shards.as_ref().expect("shards");
        assert_eq!(shards.healthy(&alive), 2, "after {turns} turns: {shards:?}");
        world.settle();
        world.conducted();
        assert_eq!(world.voters(), ["x-0", "x-1", "x-2"]);
    }
}

#[test]
fn without_a_quorum_in_a_shard_no_data_are_thrown_away() {
    let mut world = World::sharded(3, 1, 3);
    let mut observed = world.observe();
    // x-0 has left the configuration, and runs on its old volume. One of two replicas of the shard is lost.
    let removed = world.member(0);
    let consensus = observed.consensus.as_mut().expect("a leader");
    consensus.voters.remove(&removed);
    consensus.names.remove(&removed);
    consensus.leader = world.member(1);
    let group = observed.groups.get_mut(&1).expect("the shard");
    group.voters.remove(&removed);
    group.active = [world.member(2)].into();
    let slot = observed.slots.get_mut(&Ordinal(0)).expect("x-0");
    slot.volume = Volume::Terminating;
    let planned = plan(&world.desired, &observed);
    assert!(planned.steps.is_empty(), "{planned:?}");
    assert!(planned.waits.iter().any(|wait| wait.reason == Reason::ShardAtRisk));
    let judged = assess(&world.desired, &observed, &planned);
    let ready = &judged.conditions[0];
    assert_eq!(ready.reason.word(), "QuorumLost");
    assert!(ready.message.contains("x-2 has a copy: keep its pod"), "{ready:?}");
}

#[test]
fn a_mistake_in_the_declaration_costs_one_member_and_lost_pods_come_back_as_they_served() {
    let mut world = World::settled(3);
    world.desired.workload_hash = MISSING_IMAGE.into();
    for _ in 0..4 {
        world.turn(usize::MAX);
    }
    assert!(!world.runs(Ordinal(2)), "one member tries it");
    for lost in [0, 1, 0] {
        world.pods.remove(&Ordinal(lost));
        let told = world.story(3);
        assert!(
            told.contains(&format!("start x-{lost} as members served last")),
            "{told}"
        );
        assert_eq!(world.pods[&Ordinal(lost)].hash, "h1");
        assert!(world.config.as_ref().is_some_and(|config| config.leader.is_some()));
    }
    world.desired.workload_hash = "h2".into();
    world.settle();
    assert!(world.pods.values().all(|pod| pod.hash == "h2"));
}

#[test]
fn a_release_that_mends_crashing_members_reaches_all_of_them() {
    let mut world = World::settled(3);
    world.desired.workload_hash = "h2".into();
    for pod in world.pods.values_mut() {
        pod.pending = true;
    }
    world.settle();
    assert!(world.pods.values().all(|pod| pod.hash == "h2"));
}

#[test]
fn a_single_member_whose_volume_is_being_deleted_is_left_alone_until_there_are_more() {
    let mut world = World::settled(1);
    world.disks.get_mut(&Ordinal(0)).expect("a volume").terminating = true;
    // Neither a new version nor a stopped cluster may delete the last copy of the data.
    world.desired.workload_hash = "h2".into();
    world.turn(usize::MAX);
    world.desired.members = 0;
    world.turn(usize::MAX);
    let (status, reason, _) = condition(&mut world, ConditionKind::Degraded);
    assert_eq!((status, reason.as_str()), (ConditionStatus::True, "VolumesDeleted"));
    world.desired.members = 3;
    world.settle();
    assert_eq!(world.voters(), ["x-0", "x-1", "x-2"]);
}

#[test]
fn a_member_on_a_lost_node_is_named_and_after_the_declared_time_replaced() {
    let mut world = World::settled(3);
    let before = world.member(1);
    world.lose_node(1);
    told(
        &mut world,
        12,
        expect![[r#"
            turn 1
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 2
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 3
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 4
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 5
              Doing: remove x-1 (m2-1), because node n1 of x-1 has not answered for longer than spec.replaceLostMembersAfterSeconds.
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 6
              Doing: delete the volume of x-1, because it is bound to node n1, which does not answer, and the other members have the data.
              Doing: delete the pod of x-1 without its node, because node n1 cannot confirm that x-1 has stopped: it has left the configuration and starts anew elsewhere.
              Waiting (NodeLost): node n1 of x-1 does not answer. After 900 s an empty member takes its place, if the others have a quorum; bring node n1 back; or while other members have all its shards, delete the volume of x-1: `kubectl delete pvc data-x-1 -n n --wait=false`.
            turn 7
              Doing: create the volume of x-1, because x-1 has no volume.
              Doing: start x-1, because x-1 is declared and does not run.
            turn 8
              Doing: add x-1 (m4-1) as a learner, because x-1 runs and is not in the configuration yet.
              Waiting (MemberNotReady): x-1 is not ready: it has no vote.
            turn 9
              Doing: give x-1 (m4-1) its vote, because x-1 has caught up.
              Waiting (MemberNotReady): x-1 is not ready: it has no vote.
            turn 10
            turn 11
            turn 12
        "#]],
    );
    assert_ne!(world.member(1), before);
}

#[test]
fn a_node_that_comes_back_in_time_brings_its_member_back() {
    let mut world = World::settled(3);
    let before = world.member(1);
    world.lose_node(1);
    for _ in 0..3 {
        world.turn(usize::MAX);
    }
    world.node_returns(Ordinal(1));
    world.settle();
    assert_eq!(world.member(1), before);
}

#[test]
fn a_lost_node_is_waited_for_as_long_as_a_person_wants_and_a_deleted_claim_ends_the_wait() {
    let mut world = World::settled(3);
    let before = world.member(1);
    world.desired.replace_lost_after = None;
    world.lose_node(1);
    for _ in 0..20 {
        world.turn(usize::MAX);
    }
    assert_eq!(world.member(1), before);
    let (status, reason, message) = condition(&mut world, ConditionKind::Degraded);
    assert_eq!((status, reason.as_str()), (ConditionStatus::True, "NodeLost"));
    assert!(message.contains("node n1 of x-1 does not answer"), "{message}");
    world.disks.get_mut(&Ordinal(1)).expect("a volume").terminating = true;
    world.settle();
    assert_ne!(world.member(1), before);
}

#[test]
fn two_members_where_three_are_declared_are_degraded() {
    let mut world = World::settled(3);
    world.disks.remove(&Ordinal(1));
    world.pods.remove(&Ordinal(1));
    world.trouble.refused.insert(("CreateVolume", Ordinal(1)));
    world.turn(usize::MAX);
    world.turn(usize::MAX);
    assert_eq!(world.voters(), ["x-0", "x-2"]);
    let expected = "2 of 3 declared members vote; x-1 do not yet".to_owned();
    assert_eq!(
        condition(&mut world, ConditionKind::Degraded),
        (ConditionStatus::True, "MembersMissing".into(), expected)
    );
}

#[test]
fn the_volume_that_is_full_first_is_told_before_it_is() {
    let mut world = World::settled(3);
    for (ordinal, hours) in [(1, 24), (2, 8)] {
        let disk = world.disks.get_mut(&Ordinal(ordinal)).expect("a volume");
        disk.full_within_hours = Some(hours);
    }
    let expected = "the volume of x-2 is full within about 8 hours, if it goes on to fill as it did: raise spec.storage.size, or delete keys and compact";
    assert_eq!(
        condition(&mut world, ConditionKind::EnoughSpace),
        (ConditionStatus::False, "FullSoon".into(), expected.into())
    );
    let (status, _, _) = condition(&mut world, ConditionKind::Ready);
    assert_eq!(status, ConditionStatus::True, "it is a warning");
}

#[test]
fn quotas_that_exceed_a_volume_together_are_a_warning() {
    let mut world = World::settled(3);
    let mut observed = world.observe();
    let condition = MemberCondition::new(MemberConditionKind::QuotasOvercommitted, "by 7 MiB".to_owned());
    observed.conditions.insert(Ordinal(2), vec![condition]);
    let judged = assess(&world.desired, &observed, &plan(&world.desired, &observed));
    let of_kind = |kind| judged.conditions.iter().find(|state| state.kind == kind).unwrap();
    let space = of_kind(ConditionKind::EnoughSpace);
    assert_eq!(
        (space.status, space.reason.word()),
        (ConditionStatus::False, "QuotasOvercommitted")
    );
    assert!(
        space.message.contains("x-2") && space.message.contains("by 7 MiB"),
        "{space:?}"
    );
    assert_eq!(of_kind(ConditionKind::Ready).status, ConditionStatus::True);
}

#[test]
fn a_suspended_shard_and_a_member_that_steps_back_are_told_and_nothing_is_replaced() {
    for (kind, ready, reason) in [
        (MemberConditionKind::ShardSuspended, true, "ShardSuspended"),
        (MemberConditionKind::SteppedBack, false, "MemberNotReady"),
    ] {
        let mut world = World::settled(3);
        let mut state = world.observe();
        state.slots.get_mut(&Ordinal(2)).unwrap().report.as_mut().unwrap().ready = ready;
        state
            .conditions
            .insert(Ordinal(2), vec![MemberCondition::new(kind, "why".into())]);
        let plan = plan(&world.desired, &state);
        let conditions = assess(&world.desired, &state, &plan).conditions;
        let degraded = conditions
            .iter()
            .find(|one| one.kind == ConditionKind::Degraded)
            .unwrap();
        assert_eq!((degraded.reason.word(), plan.steps.len()), (reason, 0));
    }
}

#[test]
fn connections_that_would_not_fit_the_other_members_are_told() {
    let mut world = World::settled(3);
    let mut state = world.observe();
    state.conditions.insert(
        Ordinal(2),
        vec![MemberCondition::new(
            MemberConditionKind::ConnectionsOvercommitted,
            "why".into(),
        )],
    );
    let judged = assess(&world.desired, &state, &plan(&world.desired, &state));
    let told = judged
        .conditions
        .iter()
        .filter(|one| one.reason == Reason::ConnectionsOvercommitted);
    assert_eq!(
        Vec::from_iter(told.map(|one| (one.kind, one.status))),
        [(ConditionKind::EnoughSpace, ConditionStatus::False)]
    );
}

#[test]
fn one_condition_of_a_member_hides_no_other() {
    let mut world = World::settled(3);
    let mut state = world.observe();
    let kinds = [
        MemberConditionKind::Corrupt,
        MemberConditionKind::ConnectionsFull,
        MemberConditionKind::QuotasOvercommitted,
    ];
    let listed = kinds.map(|kind| MemberCondition::new(kind, "in other words".into()));
    state.conditions.insert(Ordinal(2), listed.into());
    let judged = assess(&world.desired, &state, &plan(&world.desired, &state));
    let conditions = &judged.conditions;
    let reason = |kind| {
        conditions
            .iter()
            .find(|state| state.kind == kind)
            .unwrap()
            .reason
            .word()
    };
    assert_eq!(
        [ConditionKind::Degraded, ConditionKind::EnoughSpace].map(reason),
        ["DataCorrupt", "QuotasOvercommitted"]
    );
}

#[test]
fn no_member_may_be_drained_while_a_ready_one_lags_in_a_shard() {
    let mut world = World::sharded(5, 4, 3);
    let mut observed = world.observe();
    assert_eq!(spare_for_drains(&observed, 5), Some(1));
    let shard = observed.groups.values_mut().last().expect("a shard");
    let lagging = shard.caught_up.pop_last().expect("a voter");
    assert_eq!(spare_for_drains(&observed, 5), Some(0));
    let mut reports = observed.slots.values_mut().filter_map(|slot| slot.report.as_mut());
    reports
        .find(|report| report.member_id == lagging)
        .expect("its member")
        .ready = false;
    assert_eq!(
        spare_for_drains(&observed, 5),
        Some(1),
        "Kubernetes counts that one itself"
    );
}

#[test]
fn a_forecast_that_varies_around_a_day_changes_the_status_once() {
    let mut world = World::settled(3);
    world.disks.get_mut(&Ordinal(1)).expect("a volume").full_within_hours = Some(30);
    for (told, expected) in [(None, ConditionStatus::True), (Some(24), ConditionStatus::False)] {
        world.told_hours = told;
        let (status, ..) = condition(&mut world, ConditionKind::EnoughSpace);
        assert_eq!(status, expected, "{told:?}");
    }
}

#[test]
fn a_claim_that_lists_leave_out_takes_nothing_from_a_member_that_answers() {
    let mut world = World::settled(3);
    world.trouble.unlabelled.insert(Ordinal(1));
    let observed = world.observe();
    let planned = plan(&world.desired, &observed);
    assert!(planned.steps.is_empty(), "{planned:?}");
}

#[test]
fn a_cluster_of_no_members_keeps_its_volumes_and_comes_back_with_the_same_members() {
    let mut world = World::settled(3);
    let before = [0, 1, 2].map(|ordinal| world.member(ordinal));
    world.desired.members = 0;
    told(
        &mut world,
        2,
        expect![[r#"
        turn 1
          Doing: stop x-0, because spec.members is 0; x-0 keeps its volume and comes back with it.
          Doing: stop x-1, because spec.members is 0; x-1 keeps its volume and comes back with it.
          Doing: stop x-2, because spec.members is 0; x-2 keeps its volume and comes back with it.
        turn 2
    "#]],
    );
    let kinds = [ConditionKind::Ready, ConditionKind::Available, ConditionKind::Degraded];
    let judged = kinds
        .map(|kind| condition(&mut world, kind))
        .map(|(status, reason, _)| (status, reason));
    let hibernating = "Hibernating".to_owned();
    assert_eq!(
        judged,
        [
            (ConditionStatus::True, hibernating.clone()),
            (ConditionStatus::False, hibernating),
            (ConditionStatus::False, "NoDamage".to_owned())
        ]
    );
    world.desired.members = 1;
    world.settle();
    assert_eq!((world.voters().len(), world.member(0)), (1, before[0].clone()));

    let mut world = World::settled(3);
    let before = [0, 1, 2].map(|ordinal| world.member(ordinal));
    world.desired.members = 0;
    world.settle();
    world.desired.members = 5;
    world.settle();
    assert_eq!(before, [0, 1, 2].map(|ordinal| world.member(ordinal)));
    assert_eq!(world.voters().len(), 5);
}

#[test]
fn while_paused_only_lost_pods_are_started_again() {
    let mut world = World::settled(3);
    world.desired.paused = true;
    world.desired.members = 5;
    world.pods.remove(&Ordinal(2));
    told(
        &mut world,
        2,
        expect![[r#"
            turn 1
              Doing: start x-2, because x-2 is declared and does not run.
              Waiting (Paused): the cluster is paused: nothing is changed, and only lost pods are started again; set spec.paused to false.
            turn 2
              Waiting (Paused): the cluster is paused: nothing is changed, and only lost pods are started again; set spec.paused to false.
        "#]],
    );
    assert_eq!((world.pods.len(), world.voters().len()), (3, 3));
}

#[test]
fn without_a_quorum_the_voters_are_counted_and_copies_without_a_vote_are_named() {
    let mut world = World::settled(3);
    let voters = [0, 1, 2].map(|ordinal| world.member(ordinal));
    let mut observed = world.observe();
    observed.consensus = None;
    let mut group = Group {
        voters: voters.iter().take(1).cloned().collect(),
        ..Group::default()
    };
    group.voters.insert(althing_plan::model::MemberId("gone".into()));
    group.active.insert(voters[0].clone());
    observed.groups.insert(0, group);
    let waits = plan(&world.desired, &observed).waits;
    let lost = waits
        .iter()
        .find(|wait| wait.reason == Reason::QuorumLost)
        .expect("it is told");
    assert_eq!(
        lost.message,
        "1 of 2 voters answer, 2 are needed; bring the others back with their volumes; x-1 and x-2 hold copies without a vote: keep their volumes"
    );
}
