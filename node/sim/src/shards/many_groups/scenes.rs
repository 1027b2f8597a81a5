//! Scripted tests of a cluster, at least one for each rule of hibernation: if a rule is broken, some scene must fail.

use super::{Answer, Cluster, ELECTION, HEARTBEAT, HIBERNATE_AFTER};
use crate::mutant::{Broken, Mutant};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::message::Body;
use std::time::Duration;

/// Runs a script on a cluster of this many groups, and returns what went wrong.
pub type Scene = fn(groups: u64) -> Result<(), String>;

/// All scenes, each with the rule that it tests.
pub const SCENES: [(&str, Scene); 10] = [
    ("idle groups send nothing, and their nodes little", idle),
    ("writes wake the groups that they are for, and no others", writes),
    ("when a node dies, all its groups are led again soon", node_dies),
    (
        "a node that comes back learns all leaders, and gets what it lacks",
        node_returns,
    ),
    (
        "a node that was cut off gets what it lacks as soon as it is heard again",
        cut_and_back,
    ),
    (
        "groups whose leader restarts at once soon have a leader again",
        quick_restart,
    ),
    ("a hibernating leader that is cut off answers no stale read", cut_off),
    (
        "a follower that lacks something keeps its group awake until it has it",
        laggard,
    ),
    ("a leader hibernates only after all members have agreed", unheard_offer),
    ("a node that was held up wakes no group when it continues", held_up),
];

/// The scenes that fail with a rule broken (or none), with the reason.
#[must_use]
pub fn failing_scenes(mutant: Option<Mutant>, groups: u64) -> Vec<(&'static str, String)> {
    let _broken = Broken::by(mutant);
    let fails = |(name, scene): &(&'static str, Scene)| Some((*name, scene(groups).err()?));
    SCENES.iter().filter_map(fails).collect()
}

/// A cluster of three nodes in which all groups hibernate.
fn sleeping(groups: u64) -> Result<Cluster, String> {
    let mut cluster = Cluster::new(3, groups);
    cluster.until("every group has a leader", ELECTION * 10, |cluster| {
        cluster.leaderless() == 0
    })?;
    cluster.until("all groups hibernate", HIBERNATE_AFTER * 5, Cluster::all_asleep)?;
    Ok(cluster)
}

fn done(cluster: &Cluster) -> Result<(), String> {
    match cluster.violations().first() {
        Some(first) => Err(first.clone()),
        None => Ok(()),
    }
}

fn check(holds: bool, what: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(what.to_owned()) }
}

/// Writes at a node; the write must be answered in time.
fn write(cluster: &mut Cluster, at: MemberId, group: GroupId, value: u64, limit: Duration) -> Result<(), String> {
    let request = cluster.write(at, group, value);
    let answered = |cluster: &Cluster| cluster.answer(at, request) == Some(Answer::Value(value));
    cluster.until("a write is acknowledged", limit, answered)?;
    Ok(())
}

fn idle(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    cluster.take_sent();
    cluster.run(Duration::from_secs(10));
    let sent = cluster.take_sent();
    check(sent.messages == sent.alive, "a hibernating group sends something")?;
    // Three nodes with two neighbours each, ten times a second.
    check(
        sent.messages <= 3 * 2 * 101,
        "a pair of nodes exchanges more than one liveness message per heartbeat",
    )?;
    check(
        cluster.all_asleep() && cluster.leaderless() == 0,
        "a group wakes without a reason",
    )?;
    done(&cluster)
}

fn writes(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    let wanted = groups.div_ceil(4);
    for number in 0..wanted {
        write(
            &mut cluster,
            MemberId(1 + number % 3),
            GroupId(1 + number),
            number + 1,
            HEARTBEAT / 2,
        )?;
    }
    check(cluster.behind() == 0, "a member gets a write only when a timer fires")?;
    for (member, asleep) in cluster.asleep() {
        let others = usize::try_from(groups - wanted).unwrap_or(usize::MAX);
        check(
            asleep >= others,
            &format!("{member} also wakes groups that are not written to"),
        )?;
    }
    cluster.until("all groups hibernate again", HIBERNATE_AFTER * 2, Cluster::all_asleep)?;
    done(&cluster)
}

fn node_dies(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    cluster.kill(MemberId(1));
    // It takes one election timeout to notice the silence, and each member campaigns within one more. Some campaign at
    // the same moment.
    cluster.until("every group has a leader", ELECTION * 5, |cluster| {
        cluster.leaderless() == 0
    })?;
    for group in cluster.group_ids() {
        write(&mut cluster, MemberId(2 + group.0 % 2), group, 1, ELECTION)?;
    }
    done(&cluster)
}

fn node_returns(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    cluster.kill(MemberId(3));
    cluster.run(ELECTION * 4);
    for group in cluster.group_ids() {
        write(&mut cluster, MemberId(1), group, 1, ELECTION * 2)?;
    }
    cluster.run(HIBERNATE_AFTER * 2);
    check(cluster.all_asleep(), "a node that is down keeps a group awake")?;
    cluster.start(MemberId(3));
    cluster.until("it knows its leaders", ELECTION * 2, |cluster| {
        cluster.leaderless() == 0
    })?;
    cluster.until("it has everything", ELECTION * 3, |cluster| cluster.behind() == 0)?;
    cluster.until("all groups hibernate again", HIBERNATE_AFTER * 3, Cluster::all_asleep)?;
    done(&cluster)
}

fn cut_and_back(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    // The node keeps running, and misses a write in each group.
    let away = MemberId(3);
    for other in [1, 2].map(MemberId) {
        cluster.cut(other, away);
        cluster.cut(away, other);
    }
    cluster.run(ELECTION * 4);
    for group in cluster.group_ids() {
        write(&mut cluster, MemberId(1), group, 1, ELECTION)?;
    }
    let asleep = |cluster: &Cluster| {
        cluster
            .asleep()
            .iter()
            .all(|(member, asleep)| *member == away || *asleep as u64 == groups)
    };
    cluster.until("the groups hibernate on the other nodes", HIBERNATE_AFTER * 3, asleep)?;
    // Its own pre-votes are lost: only its liveness messages show that it is back.
    cluster.heal();
    cluster.lose(|message| message.from == MemberId(3) && matches!(message.body, Body::PreVote { .. }));
    cluster.until("it has everything", ELECTION, |cluster| cluster.behind() == 0)?;
    cluster.heal();
    cluster.until("all leaders are known", ELECTION * 3, |cluster| {
        cluster.leaderless() == 0
    })?;
    cluster.until("all groups hibernate again", HIBERNATE_AFTER * 3, Cluster::all_asleep)?;
    done(&cluster)
}

fn quick_restart(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    // Within less than an election timeout, so that silence cannot reveal it.
    cluster.kill(MemberId(1));
    cluster.run(HEARTBEAT);
    cluster.start(MemberId(1));
    cluster.until("every group has a leader", ELECTION * 4, |cluster| {
        cluster.leaderless() == 0
    })?;
    cluster.until("all groups hibernate again", HIBERNATE_AFTER * 3, Cluster::all_asleep)?;
    done(&cluster)
}

fn cut_off(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    // No other node hears it, and it receives only liveness messages.
    cluster.cut(MemberId(1), MemberId(2));
    cluster.cut(MemberId(1), MemberId(3));
    cluster.lose(|message| message.to == MemberId(1) && !matches!(message.body, Body::Alive { .. }));
    let led: Vec<GroupId> = cluster
        .group_ids()
        .filter(|group| cluster.leader(*group) == Some(MemberId(1)))
        .collect();
    check(!led.is_empty(), "the node leads no group")?;
    let elsewhere = |cluster: &Cluster| led.iter().all(|group| cluster.leader(*group) != Some(MemberId(1)));
    cluster.until("other nodes lead its groups", ELECTION * 4, elsewhere)?;
    for group in &led {
        write(&mut cluster, MemberId(2), *group, 7, ELECTION)?;
    }
    let asleep = led.iter().all(|group| cluster.sleeps(MemberId(1), *group));
    check(asleep, "the old leader no longer hibernates")?;
    let reads: Vec<_> = led.iter().map(|group| cluster.read(MemberId(1), *group)).collect();
    cluster.run(ELECTION * 2);
    let answered = |read: &&_| matches!(cluster.answer(MemberId(1), **read), Some(Answer::Value(_)));
    check(
        !reads.iter().any(|read| answered(&read)),
        "a leader without a majority answers a read",
    )?;
    cluster.heal();
    cluster.until(
        "all nodes know all leaders and have all values",
        ELECTION * 4,
        |cluster| cluster.leaderless() == 0 && cluster.behind() == 0,
    )?;
    done(&cluster)
}

fn laggard(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    // Node 3 receives everything except entries.
    cluster.lose(|message| message.to == MemberId(3) && matches!(message.body, Body::Append { .. }));
    for group in cluster.group_ids() {
        if cluster.leader(group) != Some(MemberId(3)) {
            write(&mut cluster, MemberId(1), group, 1, ELECTION)?;
        }
    }
    cluster.run(HIBERNATE_AFTER * 3);
    cluster.heal();
    cluster.until("all nodes have all values", ELECTION, |cluster| cluster.behind() == 0)?;
    cluster.until("all groups hibernate again", HIBERNATE_AFTER * 3, Cluster::all_asleep)?;
    done(&cluster)
}

fn unheard_offer(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    cluster.lose(|message| message.to == MemberId(3) && matches!(message.body, Body::Hibernate { .. }));
    for group in cluster.group_ids() {
        write(&mut cluster, MemberId(1), group, 1, HEARTBEAT)?;
    }
    let end = cluster.now().after(HIBERNATE_AFTER * 3);
    while cluster.now() < end {
        cluster.run(HEARTBEAT / 4);
        let sleeps = |group: &GroupId| {
            let leader = cluster.leader(*group);
            leader.is_some_and(|leader| leader != MemberId(3) && cluster.sleeps(leader, *group))
        };
        check(
            !cluster.group_ids().any(|group| sleeps(&group)),
            "a leader hibernates before all members have agreed",
        )?;
    }
    cluster.heal();
    cluster.until("all groups hibernate", HIBERNATE_AFTER * 3, Cluster::all_asleep)?;
    done(&cluster)
}

fn held_up(groups: u64) -> Result<(), String> {
    let mut cluster = sleeping(groups)?;
    let leaders: Vec<_> = cluster.group_ids().map(|group| cluster.leader(group)).collect();
    cluster.hold_up(MemberId(2), ELECTION * 3 / 2);
    cluster.run(ELECTION * 3);
    // The other nodes took it for dead, and elected new leaders in its groups. It must take no other node for dead.
    for (group, before) in cluster.group_ids().zip(leaders) {
        let stays = before == Some(MemberId(2)) || cluster.leader(group) == before;
        check(stays, "a node that was held up has deposed a leader")?;
    }
    cluster.until("all leaders are known", ELECTION * 3, |cluster| {
        cluster.leaderless() == 0
    })?;
    done(&cluster)
}
