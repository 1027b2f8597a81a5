//! Many groups on three nodes: they are quiet while idle, and recover soon when a node fails.

use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::RequestId;
use althing_search::amount;
use althing_sim::Mutant;
use althing_sim::many_groups::{Answer, Cluster, ELECTION, HEARTBEAT, HIBERNATE_AFTER, SCENES, failing_scenes};
use althing_sim::rng::Rng;
use std::time::Duration;

/// Groups of a scene: enough for every node to lead several.
const GROUPS: u64 = 12;

#[test]
fn every_scene_holds() {
    for (name, scene) in SCENES {
        if let Err(wrong) = scene(GROUPS) {
            panic!("{name}: {wrong}");
        }
    }
}

/// Writes values into random groups at random nodes. All must be answered in time; returns how many there were.
fn write_some(cluster: &mut Cluster, rng: &mut Rng, groups: u64, count: u64, value: u64) -> usize {
    let nodes = cluster.running();
    let mut asked: Vec<(GroupId, MemberId, RequestId)> = Vec::new();
    for _ in 0..count {
        let group = GroupId(1 + rng.below(groups));
        let at = *rng.pick(&nodes).expect("some node runs");
        if asked.iter().all(|(other, ..)| *other != group) {
            asked.push((group, at, cluster.write(at, group, value)));
        }
    }
    cluster.run(HEARTBEAT);
    let answered =
        |(_, at, request): &&(GroupId, MemberId, _)| cluster.answer(*at, *request) == Some(Answer::Value(value));
    let late = asked.iter().filter(|asked| !answered(asked)).count();
    assert_eq!(late, 0, "{late} of {} writes are late", asked.len());
    asked.len()
}

#[test]
fn thousands_of_groups_sleep_and_wake_as_they_are_wanted_and_survive_a_node() {
    let groups = amount(2_000, 10_000);
    let mut rng = Rng::split(7, "herd", 0);
    let mut cluster = Cluster::new(3, groups);
    let within = |cluster: &mut Cluster, what, limit, holds: fn(&Cluster) -> bool| {
        let took = cluster
            .until(what, limit, holds)
            .unwrap_or_else(|wrong| panic!("{wrong}"));
        println!("{what:<40} {:>6} ms, {}", took.as_millis(), cluster.take_sent());
    };
    within(&mut cluster, "every group has a leader", ELECTION * 10, |cluster| {
        cluster.leaderless() == 0
    });
    within(
        &mut cluster,
        "all groups hibernate",
        HIBERNATE_AFTER * 5,
        Cluster::all_asleep,
    );

    let seconds = 10;
    cluster.run(Duration::from_secs(seconds));
    let sent = cluster.take_sent();
    println!(
        "asleep: {} messages a second, {sent} in {seconds} s",
        sent.messages / seconds
    );
    assert_eq!(sent.messages, sent.alive, "groups send nothing");
    assert!(
        sent.messages / seconds <= 60,
        "three nodes, two neighbours each, ten heartbeats a second"
    );

    let written = write_some(&mut cluster, &mut rng, groups, 100, 1);
    let sent = cluster.take_sent();
    println!("{written} groups written to: {sent}");
    // For each follower: the entry, its commit and the offer to sleep, with two responses. A follower forwards it first.
    assert!(sent.messages - sent.alive <= 12 * written as u64, "{sent}");
    assert!(cluster.all_asleep(), "a group sleeps again after its write");
    assert_eq!(cluster.behind(), 0);
    within(
        &mut cluster,
        "all groups hibernate again",
        HIBERNATE_AFTER * 2,
        Cluster::all_asleep,
    );

    let lost = cluster
        .group_ids()
        .filter(|group| cluster.leader(*group) == Some(MemberId(1)));
    let lost = lost.count();
    cluster.kill(MemberId(1));
    let died = cluster.now();
    let mut led_after = Vec::new();
    while led_after.len() < lost {
        cluster.run(HEARTBEAT);
        let led = lost - cluster.leaderless();
        led_after.resize(led.max(led_after.len()), cluster.now().since(died));
        assert!(
            cluster.now().since(died) < ELECTION * 6,
            "{led} of {lost} groups have a leader again"
        );
    }
    let share = |percent: usize| led_after[(lost - 1) * percent / 100].as_millis();
    let (half, most, nearly, all) = (share(50), share(90), share(99), share(100));
    println!(
        "the leader of {lost} groups dies: new leaders after {half} ms (half), {most} (90 %), {nearly} (99 %), {all} (all)"
    );
    println!("meanwhile {}", cluster.take_sent());
    write_some(&mut cluster, &mut rng, groups, 100, 2);
    cluster.take_sent();
    cluster.run(Duration::from_secs(1));
    println!("awake, a node is down: {} in 1 s", cluster.take_sent());
    within(
        &mut cluster,
        "the groups hibernate on the others",
        HIBERNATE_AFTER * 5,
        Cluster::all_asleep,
    );
    cluster.run(Duration::from_secs(1));
    println!("asleep, a node is down: {} in 1 s", cluster.take_sent());

    cluster.start(MemberId(1));
    within(
        &mut cluster,
        "it comes back: it knows all leaders",
        ELECTION * 3,
        |cluster| cluster.leaderless() == 0,
    );
    within(&mut cluster, "it has everything", ELECTION * 3, |cluster| {
        cluster.behind() == 0
    });
    within(
        &mut cluster,
        "all groups hibernate",
        HIBERNATE_AFTER * 5,
        Cluster::all_asleep,
    );
    write_some(&mut cluster, &mut rng, groups, 100, 3);
    assert!(cluster.violations().is_empty(), "{:?}", cluster.violations());
}

#[test]
fn every_broken_rule_of_hibernation_fails_a_scene() {
    for mutant in Mutant::all().filter(|mutant| mutant.of_hibernation()) {
        let failed = failing_scenes(Some(mutant), GROUPS);
        let (scene, wrong) = failed.first().unwrap_or_else(|| panic!("no scene notices {mutant}"));
        println!("{mutant:<28} {scene}: {wrong}");
    }
}
