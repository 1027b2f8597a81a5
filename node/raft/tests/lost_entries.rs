//! Voters whose volumes were set back to an earlier copy.

use crate::support::{ELECTION, HEARTBEAT, Net, id};
use althing_raft::ids::{Index, MemberId};
use althing_raft::io::{LostEntries, Role};
use althing_raft::message::Body;

/// Three members. The volume of the second one is set back by some acknowledged entries, and it restarts.
fn set_back() -> (Net, MemberId, LostEntries) {
    let mut net = Net::new(3);
    net.elect(1);
    net.propose(id(1), "k=0");
    net.run(HEARTBEAT * 2);
    let copy = net.nodes[&id(2)].disk.clone();
    for round in 1..10 {
        net.propose(id(1), &format!("k={round}"));
        net.run(HEARTBEAT);
    }
    let last = copy.entries.last().unwrap().index;
    let acknowledged = net.raft(1).view().last.index;
    net.crash(id(2));
    net.add(2, copy);
    let lost = LostEntries {
        member: id(2),
        acknowledged,
        last,
    };
    (net, id(2), lost)
}

#[test]
fn a_voter_that_lost_acknowledged_entries_is_found_out_and_counts_for_nothing() {
    let (mut net, lost, expected) = set_back();
    net.run(HEARTBEAT * 2);
    assert_eq!(
        net.lost,
        [(id(1), expected), (lost, expected)],
        "both sides say so, once"
    );
    let progress = &net.raft(1).view().progress;
    let seen = progress.iter().find(|peer| peer.member == lost).unwrap();
    assert!(seen.lost && seen.matched == Index::ZERO);
    net.propose(id(1), "k=10");
    net.run(ELECTION * 2);
    assert_eq!(net.commands(3).last().unwrap(), "k=10", "the others are a majority");
    net.isolate(3);
    let commit = net.raft(1).view().commit;
    net.propose(id(1), "k=11");
    net.run(HEARTBEAT * 2);
    assert_eq!(net.raft(1).view().commit, commit, "its copies do not count");
}

#[test]
fn a_voter_that_lost_acknowledged_entries_elects_no_leader() {
    let (mut net, lost, _) = set_back();
    net.isolate(3);
    net.run(HEARTBEAT * 2);
    net.crash(id(1));
    net.cut.clear();
    net.run(ELECTION * 10);
    assert!(
        net.leader().is_none(),
        "it may have promised its vote, and a committed entry may be gone"
    );
    assert_eq!(net.raft(lost.0).view().soft.role, Role::Follower);
    net.boot(id(1));
    net.run(ELECTION * 4);
    assert_eq!(net.commands(3).len(), 10, "the members that have the whole log go on");
}

#[test]
fn late_and_repeated_messages_prove_no_loss() {
    let mut net = Net::new(3);
    net.elect(1);
    let mut old = Vec::new();
    for round in 0..10 {
        net.propose(id(1), &format!("k={round}"));
        old.extend(net.mail.iter().cloned());
        net.settle();
        net.run(HEARTBEAT);
        let commit = net.raft(1).view().commit;
        net.say(id(1), id(2), Body::Heartbeat { commit, round: 0 });
    }
    for _ in 0..3 {
        net.mail.extend(old.iter().cloned());
        net.settle();
        net.crash(id(2));
        net.boot(id(2));
        net.run(HEARTBEAT * 2);
    }
    assert!(net.lost.is_empty());
}

#[test]
fn a_voter_retires_only_if_the_leader_confirms_the_loss_when_asked() {
    let mut net = Net::new(3);
    net.elect(1);
    let acknowledged = net.raft(2).view().last.index.next();
    let told = Body::LostEntries {
        acknowledged,
        last: Index::ZERO,
        retired: false,
    };
    net.say(id(1), id(2), told);
    net.run(HEARTBEAT * 2);
    assert!(net.lost.is_empty(), "the leader knows nothing of it");
}

#[test]
fn a_voter_that_restarts_before_it_hears_of_its_loss_is_told_again() {
    let (mut net, lost, expected) = set_back();
    while net.lost.is_empty() {
        if net.mail.is_empty() {
            net.next_tick();
        } else {
            net.deliver_one(0);
        }
    }
    assert_eq!(net.lost, [(id(1), expected)]);
    net.mail.clear();
    net.crash(lost);
    net.boot(lost);
    net.run(HEARTBEAT * 3);
    assert_eq!(net.lost, [(id(1), expected), (lost, expected)]);
}

#[test]
fn a_broken_rule_is_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(Mutant::TrustLostEntries.fails(a_voter_that_lost_acknowledged_entries_is_found_out_and_counts_for_nothing));
}
