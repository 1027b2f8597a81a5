//! All survivors of a lost quorum go on together. The test support checks safety at every step.

use crate::schedules::compact;
use crate::support::{ELECTION, Net, Rng, id};
use althing_raft::entry::{ConfigStep, JointTarget};
use althing_raft::ids::MemberId;
use althing_raft::io::{Input, Role};
use std::collections::BTreeSet;

const SIZE: u64 = 7;

fn pick(rng: &mut Rng, members: &BTreeSet<MemberId>) -> MemberId {
    let at = usize::try_from(rng.below(members.len() as u64)).unwrap();
    *members.iter().nth(at).unwrap()
}

/// A random step with faults; `act` is one of the things that a member may do.
fn stir(net: &mut Net, rng: &mut Rng, members: &BTreeSet<MemberId>, act: impl FnOnce(&mut Net, &mut Rng, MemberId)) {
    let member = pick(rng, members);
    match rng.below(400) {
        0 => {
            net.crash(member);
            net.boot(member);
        }
        1 => net.isolate(member.0),
        2..=5 => net.cut.clear(),
        6 => compact(net, member, net.nodes[&member].reached),
        7..=16 => net.propose(member, &format!("c{}", rng.next())),
        17..=26 => act(net, rng, member),
        27..=120 => net.persist(member, 2),
        _ if net.mail.is_empty() => net.next_tick(),
        121..=124 => {
            let lost = net.mail.remove(0);
            net.lose(&lost);
        }
        _ => net.deliver_one(0),
    }
}

fn move_votes(net: &mut Net, rng: &mut Rng, member: MemberId) {
    let leader = net.leader().unwrap_or(member);
    let mut members = net.nodes[&leader].config.members();
    members.retain(|_| rng.below(40) > 0);
    let (voters, learners) = members.into_iter().partition(|_| rng.below(2) == 0);
    net.change(leader, ConfigStep::EnterJoint(JointTarget { voters, learners }));
}

fn campaign(net: &mut Net, member: MemberId, survivors: &BTreeSet<MemberId>) {
    let raft = net.nodes.get_mut(&member).unwrap().raft.as_mut().unwrap();
    raft.rely_on_survivors(survivors.clone());
    net.step(member, Input::Campaign);
}

/// Loses members at a random moment, with what only they knew. Returns the others.
fn lose_some(net: &mut Net, rng: &mut Rng) -> BTreeSet<MemberId> {
    let all: BTreeSet<_> = net.nodes.keys().copied().collect();
    for _ in 0..300 + rng.below(900) {
        stir(net, rng, &all, move_votes);
    }
    let survivors: BTreeSet<_> = (0..4).map(|_| pick(rng, &all)).collect();
    net.mail.clear();
    all.iter().for_each(|member| net.crash(*member));
    let nodes = &net.nodes;
    net.truth.retain(|index, entry| {
        let mut disks = survivors.iter().map(|member| &nodes[member].disk);
        disks.any(|disk| *index <= disk.snapshot.position.index || disk.entries.contains(entry))
    });
    net.leaders.retain(|_, leader| survivors.contains(leader));
    survivors.iter().for_each(|member| net.boot(*member));
    survivors
}

/// The survivors that are members by the newest configuration among them.
fn members(net: &Net, survivors: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
    let configs = survivors.iter().map(|member| net.raft(member.0).view().soft.config);
    &configs.max_by_key(|config| config.index).unwrap().members() & survivors
}

#[test]
fn whoever_is_asked_and_whatever_fails_survivors_keep_all_that_one_had_and_get_a_majority() {
    let (mut joint, mut without_voter) = (0, 0);
    let seeds = althing_search::cases(1_000);
    for seed in 1..=u64::from(seeds) {
        println!("seed {seed}");
        let mut rng = Rng((seed * 0x9e37_79b9) | 1);
        let mut net = Net::new(SIZE);
        net.instant_disk = rng.below(2) == 0;
        let survivors = lose_some(&mut net, &mut rng);
        let config = net.raft(pick(&mut rng, &survivors).0).view().soft.config;
        for _ in 0..rng.below(600) {
            stir(&mut net, &mut rng, &survivors, |net, _, member| {
                campaign(net, member, &survivors)
            });
        }
        net.cut.clear();
        net.instant_disk = true;
        survivors.iter().for_each(|member| net.persist(*member, usize::MAX));
        for _ in 0..6 {
            let left = members(&net, &survivors);
            let newest = left.iter().max_by_key(|member| {
                let last = net.raft(member.0).last();
                (last.term, last.index)
            });
            if let Some(newest) = newest {
                campaign(&mut net, *newest, &left);
            }
            net.run(ELECTION * 3);
        }
        let left = members(&net, &survivors);
        if left.is_empty() {
            continue;
        }
        // A restart ends the exception, so this needs a true majority.
        for member in &survivors {
            net.crash(*member);
            net.boot(*member);
        }
        net.run(ELECTION * 8);
        net.propose(net.leader().unwrap(), "after");
        net.run(ELECTION);
        for member in left {
            assert_eq!(net.nodes[&member].applied, net.truth);
            assert_eq!(net.commands(member.0).last().unwrap(), "after");
        }
        joint += u32::from(config.is_joint());
        without_voter += u32::from(config.voting().is_disjoint(&survivors));
    }
    assert!(
        joint > seeds / 20 && without_voter > seeds / 100,
        "{joint} {without_voter}"
    );
}

#[test]
fn nobody_leads_while_a_survivor_is_silent_or_has_more() {
    let mut net = Net::new(SIZE);
    net.elect(7);
    net.isolate(1);
    net.isolate(2);
    net.propose(id(7), "only at 3");
    net.settle();
    (4..=SIZE).for_each(|lost| net.crash(id(lost)));
    net.cut.clear();
    net.run(ELECTION * 3);
    let survivors = (1..=3).map(id).collect();
    let leads = |net: &mut Net, member| {
        campaign(net, id(member), &survivors);
        net.run(ELECTION * 3);
        net.raft(member).view().soft.role == Role::Leader
    };
    assert!(!leads(&mut net, 1));
    net.isolate(2);
    assert!(!leads(&mut net, 3));
    net.cut.clear();
    assert!(leads(&mut net, 3));
    assert_eq!(net.commands(1), ["only at 3"]);
    assert_eq!(net.raft(1).view().soft.config.members(), survivors);
}
