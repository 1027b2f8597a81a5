//! Disks that neither answer nor fail, and state machines that stand still.

use crate::support::{ELECTION, HEARTBEAT, Net, id};
use althing_raft::ids::MemberId;
use althing_raft::io::{Input, Role};
use althing_raft::message::Body;
use althing_raft::roster::Footprint;

/// Three members with a leader that has committed an entry, and its followers.
fn three() -> (Net, MemberId, MemberId, MemberId) {
    let mut net = Net::new(3);
    net.elect(1);
    net.propose(id(1), "k=0");
    net.run(HEARTBEAT * 2);
    (net, id(1), id(2), id(3))
}

fn freeze(net: &mut Net, members: &[MemberId]) {
    net.frozen.extend(members);
}

fn thaw(net: &mut Net) {
    for member in std::mem::take(&mut net.frozen) {
        net.persist(member, usize::MAX);
    }
}

#[test]
fn a_leader_whose_disk_does_not_answer_hands_over_after_an_election_timeout() {
    let (mut net, old, one, _) = three();
    freeze(&mut net, &[old]);
    net.propose(old, "k=1");
    net.run(ELECTION / 2);
    assert_eq!(net.leader(), Some(old), "disks take long now and then");
    net.run(ELECTION / 2 + HEARTBEAT * 2);
    let new = net.leader().unwrap();
    assert_ne!(new, old);
    net.propose(new, "k=2");
    net.run(HEARTBEAT);
    assert_eq!(net.commands(one.0), ["k=0", "k=1", "k=2"]);
    thaw(&mut net);
    net.run(ELECTION);
    assert_eq!(net.commands(old.0), ["k=0", "k=1", "k=2"]);
    assert_eq!(net.leader(), Some(new), "a disk that works again changes nothing");
}

#[test]
fn a_leader_whose_disk_does_not_answer_hands_over_also_if_a_voter_does_not_hear_it() {
    let (mut net, old, one, deaf) = three();
    net.cut.insert((old, deaf));
    net.run(ELECTION * 3);
    assert_eq!(net.leader(), Some(old), "the other follower hears it");
    freeze(&mut net, &[old]);
    net.propose(old, "k=1");
    net.run(ELECTION * 3);
    assert_eq!(net.leader(), Some(one));
    net.propose(one, "k=2");
    net.run(HEARTBEAT);
    assert_eq!(net.commands(deaf.0), ["k=0", "k=1", "k=2"]);
}

#[test]
fn a_leader_steps_down_if_no_voter_hears_that_it_should_lead() {
    let (mut net, old, ..) = three();
    freeze(&mut net, &[old]);
    net.propose(old, "k=1");
    let end = net.now.after(ELECTION * 5);
    while net.now < end {
        net.next_tick();
        while !net.mail.is_empty() {
            net.mail.retain(|message| message.body != Body::TimeoutNow);
            if !net.mail.is_empty() {
                net.deliver_one(0);
            }
        }
    }
    assert_ne!(net.leader(), Some(old));
    assert_eq!(net.raft(old.0).view().soft.role, Role::Follower);
}

#[test]
fn a_leader_stays_where_the_disks_of_the_others_are_no_better() {
    for frozen in [vec![1, 2, 3], vec![1, 3]] {
        let (mut net, leader, ..) = three();
        let members: Vec<_> = frozen.iter().map(|member| id(*member)).collect();
        freeze(&mut net, &members);
        let term = net.raft(1).view().soft.term;
        net.propose(leader, "k=1");
        net.run(ELECTION * 10);
        let soft = net.raft(1).view().soft;
        assert_eq!((soft.role, soft.term), (Role::Leader, term), "{frozen:?} do not answer");
        let read = net.read(2, Footprint::All);
        net.run(HEARTBEAT);
        assert!(net.answered(2, read), "reads need no disk");
        thaw(&mut net);
        net.run(HEARTBEAT * 2);
        assert_eq!(net.commands(2), ["k=0", "k=1"]);
    }
}

#[test]
fn a_leader_whose_disk_is_as_slow_as_the_others_stays() {
    let (mut net, leader, ..) = three();
    for round in 0..5 {
        freeze(&mut net, &[id(1), id(2), id(3)]);
        net.propose(leader, &format!("k={round}"));
        net.run(ELECTION * 2);
        net.frozen.remove(&id(2));
        net.frozen.remove(&id(3));
        net.persist(id(2), usize::MAX);
        net.persist(id(3), usize::MAX);
        net.run(HEARTBEAT * 3);
        thaw(&mut net);
        net.run(HEARTBEAT);
        assert_eq!(net.leader(), Some(leader));
    }
}

#[test]
fn an_election_ends_in_its_term_although_each_vote_takes_most_of_the_timeout() {
    let (mut net, ..) = three();
    let all = [1, 2, 3].map(id);
    for heir in [2, 3, 1, 2, 3, 1].map(id) {
        let (leader, term) = (net.leader().unwrap(), net.raft(1).view().soft.term);
        freeze(&mut net, &all);
        net.step(leader, Input::TransferLeader(Some(heir)));
        for _write in 0..2 {
            net.settle();
            net.run(ELECTION * 9 / 10);
            for member in all {
                net.persist(member, usize::MAX);
            }
        }
        thaw(&mut net);
        net.settle();
        net.run(HEARTBEAT * 2);
        assert_eq!((net.leader(), net.raft(1).view().soft.term), (Some(heir), term.next()));
    }
}

#[test]
fn one_of_two_voters_cannot_hand_over() {
    for members in 1..=2 {
        let mut net = Net::new(members);
        net.elect(1);
        freeze(&mut net, &[id(1)]);
        net.propose(id(1), "k=1");
        net.run(ELECTION * 5);
        assert_eq!(net.leader(), Some(id(1)));
    }
}

#[test]
fn a_follower_whose_disk_does_not_answer_costs_its_group_nothing() {
    let (mut net, leader, slow, other) = three();
    freeze(&mut net, &[slow]);
    let term = net.raft(1).view().soft.term;
    for round in 1..30 {
        net.propose(leader, &format!("k={round}"));
        net.run(HEARTBEAT);
        assert_eq!(net.commands(other.0).len(), round + 1);
    }
    assert_eq!(net.raft(1).view().soft.term, term);
}

#[test]
fn a_member_whose_disk_does_not_answer_neither_campaigns_nor_grants_a_pre_vote() {
    let (mut net, leader, stalled, other) = three();
    freeze(&mut net, &[stalled]);
    net.propose(leader, "k=1");
    net.run(ELECTION * 2);
    net.crash(leader);
    let term = net.raft(stalled.0).view().soft.term;
    net.run(ELECTION * 6);
    for member in [stalled, other] {
        let soft = net.raft(member.0).view().soft;
        assert_eq!(soft.term, term, "{member} would not have been elected");
    }
    assert_ne!(net.raft(stalled.0).view().soft.role, Role::PreCandidate);
    thaw(&mut net);
    net.run(ELECTION * 4);
    assert!(net.leader().is_some());
    net.step(stalled, Input::Tick);
}

#[test]
fn a_follower_takes_no_more_than_its_state_machine_can_have_waiting() {
    let mut net = Net::new(0);
    net.apply_backlog_bytes_max = 500;
    net.born(3);
    net.elect(1);
    let slow = id(2);
    net.stuck_stores.insert(slow);
    for round in 0..200 {
        net.propose(id(1), &format!("k={round:050}"));
        net.run(HEARTBEAT / 4);
    }
    let view = net.raft(2).view();
    assert!(view.apply_backlog_bytes > 500 && view.log_bytes < 2_000, "{view:?}");
    net.run(HEARTBEAT);
    assert_eq!(net.commands(3).len(), 200, "the others go on");
    let progress = &net.raft(1).view().progress;
    assert!(progress.iter().all(|peer| peer.recent_active), "it answers heartbeats");
    net.stuck_stores.clear();
    let reached = net.nodes[&slow].reached;
    net.step(slow, Input::Applied(reached));
    net.run(ELECTION * 10);
    assert_eq!(net.commands(2).len(), 200);
}

#[test]
fn a_leader_whose_state_machine_stands_still_hands_over_before_its_memory_fills() {
    let mut net = Net::new(0);
    net.apply_backlog_bytes_max = 500;
    net.born(3);
    net.elect(1);
    net.stuck_stores.insert(id(1));
    for round in 0..200 {
        let leader = net.leader().unwrap();
        net.propose(leader, &format!("k={round:050}"));
        net.run(HEARTBEAT / 2);
    }
    assert_ne!(net.leader(), Some(id(1)));
    let (old, others) = (net.raft(1).view().log_bytes, net.raft(2).view().log_bytes);
    assert!(old < others * 2 / 3, "{old} of {others} bytes");
}

/// The state machines of these members apply nothing from now on, and their callers report it.
fn stop_stores(net: &mut Net, members: &[MemberId]) {
    for member in members {
        net.stuck_stores.insert(*member);
        net.step(*member, Input::StoreStands(true));
    }
}

#[test]
fn a_leader_whose_state_machine_stands_still_hands_over_however_little_waits_for_it() {
    let (mut net, old, one, _) = three();
    // The group was idle for a while.
    net.run(ELECTION * 5);
    stop_stores(&mut net, &[old]);
    net.propose(old, "k=1");
    net.run(HEARTBEAT * 3);
    let new = net.leader().unwrap();
    assert_ne!(new, old);
    net.propose(new, "k=2");
    net.run(HEARTBEAT * 2);
    assert_eq!(net.commands(one.0), ["k=0", "k=1", "k=2"]);
    assert_eq!(net.raft(old.0).view().soft.leader, Some(new), "its log goes on");
}

#[test]
fn a_voter_that_is_no_better_off_gives_the_leadership_back_and_the_next_one_is_asked() {
    for full in [2, 3] {
        let (mut net, old, ..) = three();
        stop_stores(&mut net, &[old, id(full)]);
        net.run(HEARTBEAT * 4);
        assert_eq!(net.leader(), Some(id(5 - full)), "{full} cannot");
    }
}

#[test]
fn a_transfer_to_any_voter_tries_the_next_one_at_once_if_one_declines() {
    let (mut net, old, one, full) = three();
    stop_stores(&mut net, &[full]);
    let before = net.now;
    net.step(old, Input::TransferLeader(None));
    net.settle();
    assert_eq!((net.leader(), net.now), (Some(one), before));
}

#[test]
fn where_every_state_machine_stands_still_the_leader_stays_and_asks_now_and_then() {
    let (mut net, leader, one, other) = three();
    let term = net.raft(leader.0).view().soft.term;
    stop_stores(&mut net, &[leader, one, other]);
    let mut offers = 0;
    let end = net.now.after(ELECTION * 35);
    while net.now < end {
        net.next_tick();
        while !net.mail.is_empty() {
            let message = &net.mail[0];
            offers += usize::from(message.from == leader && message.body == Body::TimeoutNow);
            net.deliver_one(0);
        }
    }
    let soft = net.raft(leader.0).view().soft;
    assert_eq!((soft.role, soft.term), (Role::Leader, term));
    assert!(
        (4..=8).contains(&offers),
        "{offers} offers to two voters in 35 election timeouts"
    );
    let read = net.read(one.0, Footprint::All);
    net.propose(leader, "k=1");
    net.run(HEARTBEAT * 2);
    assert!(net.answered(one.0, read), "what is applied is read on");
    assert_eq!(net.commands(other.0), ["k=0", "k=1"], "commands commit");

    net.stuck_stores.remove(&one);
    net.step(one, Input::StoreStands(false));
    net.run(ELECTION * 11);
    assert_eq!(net.leader(), Some(one), "there is room again");
}

#[test]
fn a_member_whose_state_machine_stands_still_votes_and_leads_if_no_other_member_can() {
    let (mut net, old, one, full) = three();
    stop_stores(&mut net, &[full]);
    net.crash(old);
    net.run(ELECTION * 8);
    assert_eq!(net.leader(), Some(one), "with the vote of the other member");

    let (mut net, old, one, other) = three();
    stop_stores(&mut net, &[one, other]);
    net.crash(old);
    net.run(ELECTION * 8);
    let leader = net.leader().expect("one of the remaining members leads");
    let term = net.raft(leader.0).view().soft.term;
    net.run(ELECTION * 25);
    assert_eq!(net.leader(), Some(leader));
    assert_eq!(net.raft(leader.0).view().soft.term, term, "and it goes on leading");
}

#[test]
fn broken_rules_that_seeds_rarely_show_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(
        Mutant::LeadWithoutStore
            .fails(a_leader_whose_state_machine_stands_still_hands_over_however_little_waits_for_it)
    );
    assert!(Mutant::TakeWithoutApplying.fails(a_follower_takes_no_more_than_its_state_machine_can_have_waiting));
    assert!(Mutant::LeadWithoutDisk.fails(a_leader_whose_disk_does_not_answer_hands_over_after_an_election_timeout));
    assert!(
        Mutant::PromiseWithoutDisk.fails(a_member_whose_disk_does_not_answer_neither_campaigns_nor_grants_a_pre_vote)
    );
    assert!(
        Mutant::StallIgnoresCandidates
            .fails(a_leader_whose_disk_does_not_answer_hands_over_also_if_a_voter_does_not_hear_it)
    );
}
