//! Linearizable reads: P1 to P3.

use super::help::message;
use crate::support;
use crate::support::{ELECTION, Net, ROUND_GAP, id};
use althing_raft::entry::{ConfigState, ConfigStep};
use althing_raft::ids::{Index, Term};
use althing_raft::io::{DropReason, Input, RequestId, Role, SoftState, Witness};
use althing_raft::message::Body;
use althing_raft::roster::Footprint;

#[test]
fn p1_a_new_leader_answers_no_read_before_it_commits_in_its_term() {
    let mut net = Net::new(3);
    net.elect(1);
    net.instant_disk = false;
    let next = net.nodes[&id(2)].deadline.unwrap().after(ELECTION * 2);
    net.now = next;
    net.step(id(2), Input::Tick);
    // Member 2 is elected, but its no-op does not commit.
    for _ in 0..50 {
        for member in 1..=3 {
            net.persist(id(member), 1);
        }
        if net.raft(2).view().soft.role == Role::Leader {
            break;
        }
        if !net.mail.is_empty() {
            net.deliver_one(0);
        }
    }
    assert_eq!(net.raft(2).view().soft.role, Role::Leader);
    net.mail.clear();
    net.step(id(2), Input::Read(vec![(RequestId(5), Footprint::All)]));
    net.settle();
    assert_eq!(net.nodes[&id(2)].reads, vec![]);
    net.instant_disk = true;
    for _ in 0..4 {
        for member in 1..=3 {
            net.persist(id(member), 99);
        }
        net.settle();
        net.run(support::HEARTBEAT * 2);
    }
    let reads = &net.nodes[&id(2)].reads;
    assert_eq!(reads.len(), 1);
    assert!(reads[0].1 >= net.raft(2).view().commit.prev());
}

/// The token of the newest request for a read index that is in flight.
fn asked(net: &Net) -> Option<u64> {
    net.mail.iter().rev().find_map(|m| {
        if let Body::ReadIndex { request } = m.body {
            Some(request)
        } else {
            None
        }
    })
}

fn answer(net: &mut Net, request: u64, index: u64) {
    let term = net.raft(2).view().soft.term.0;
    let index = Some(Index(index));
    net.step(id(2), message(1, 2, term, Body::ReadIndexReply { request, index }));
}

#[test]
fn p2_an_answer_that_comes_twice_is_not_taken_for_an_answer_to_later_reads() {
    let mut net = Net::new(3);
    net.elect(1);
    net.step(id(2), Input::Read(vec![(RequestId(1), Footprint::All)]));
    let first = asked(&net).expect("the follower asks");
    answer(&mut net, first, 1);
    assert_eq!(net.nodes[&id(2)].reads, vec![(RequestId(1), Index(1))]);
    net.step(id(2), Input::Read(vec![(RequestId(2), Footprint::All)]));
    let second = asked(&net).expect("the follower asks");
    assert_ne!(first, second);
    answer(&mut net, first, 1);
    assert_eq!(net.nodes[&id(2)].reads, vec![(RequestId(1), Index(1))]);
}

#[test]
fn p2_an_answer_to_an_earlier_question_counts_for_the_reads_before_it_and_for_no_later_ones() {
    let mut net = Net::new(3);
    net.elect(1);
    net.step(id(2), Input::Read(vec![(RequestId(1), Footprint::All)]));
    let first = asked(&net).expect("the follower asks");
    net.mail.clear();
    net.now = net.now.after(ELECTION / 2);
    net.step(id(2), Input::Tick);
    let again = asked(&net).expect("the follower asks again");
    assert_ne!(first, again, "a token is used once");
    net.step(id(2), Input::Read(vec![(RequestId(2), Footprint::All)]));
    answer(&mut net, first, 1);
    assert_eq!(net.nodes[&id(2)].reads, vec![(RequestId(1), Index(1))]);
    answer(&mut net, again, 1);
    assert_eq!(
        net.nodes[&id(2)].reads.len(),
        1,
        "the second read came after both questions"
    );
}

#[test]
fn p2_a_late_answer_to_an_earlier_round_does_not_confirm_the_present_one() {
    let mut net = Net::new(3);
    net.elect(1);
    let confirm = |net: &mut Net, from: u64, round: u64| {
        let term = net.raft(1).view().soft.term.0;
        let reply = Body::HeartbeatReply { round, stamp: None };
        net.step(id(1), message(from, 1, term, reply));
        net.nodes[&id(1)].reads.len()
    };
    net.step(id(1), Input::Read(vec![(RequestId(1), Footprint::All)]));
    assert_eq!(confirm(&mut net, 2, 1), 1);
    net.step(id(1), Input::Read(vec![(RequestId(2), Footprint::All)]));
    assert_eq!(confirm(&mut net, 3, 1), 1, "said before the second read came");
    assert_eq!(confirm(&mut net, 3, 2), 2);
}

#[test]
fn p2_a_follower_is_served_over_a_network_that_is_slower_than_its_questions() {
    let mut net = Net::new(3);
    net.elect(1);
    net.mail.clear();
    net.step(id(2), Input::Read(vec![(RequestId(1), Footprint::All)]));
    // Every answer takes longer than the follower waits before it asks again.
    let mut questions: Vec<u64> = Vec::new();
    for _ in 0..4 {
        questions.extend(asked(&net));
        net.mail.clear();
        net.now = net.now.after(ELECTION / 2);
        // The leader is heard all the time.
        let term = net.raft(2).view().soft.term.0;
        let commit = Index(0);
        net.step(id(2), message(1, 2, term, Body::Heartbeat { commit, round: 0 }));
        net.step(id(2), Input::Tick);
    }
    assert!(questions.len() >= 3, "it asks again and again: {questions:?}");
    let late = questions[questions.len() - 2];
    answer(&mut net, late, 1);
    assert_eq!(net.nodes[&id(2)].reads, vec![(RequestId(1), Index(1))]);
}

#[test]
fn reads_that_were_asked_about_are_given_up_in_the_end() {
    let mut net = Net::new(3);
    net.elect(1);
    net.step(id(2), Input::Read(vec![(RequestId(1), Footprint::All)]));
    for _ in 0..12 {
        net.mail.clear();
        net.now = net.now.after(ELECTION / 2);
        let term = net.raft(2).view().soft.term.0;
        let commit = Index(0);
        net.step(id(2), message(1, 2, term, Body::Heartbeat { commit, round: 0 }));
        net.step(id(2), Input::Tick);
    }
    assert_eq!(net.nodes[&id(2)].dropped, vec![(RequestId(1), DropReason::NoLeader)]);
    assert_eq!(net.nodes[&id(2)].reads, vec![]);
}

#[test]
fn p3_reads_of_a_lost_leadership_are_asked_of_the_next_leader() {
    let mut net = Net::new(3);
    net.elect(1);
    net.mail.clear();
    net.step(id(1), Input::Read(vec![(RequestId(1), Footprint::All)]));
    // The heartbeats of its round are lost, also when it asks all members.
    net.mail.clear();
    net.now = net.now.after(ROUND_GAP);
    net.step(id(1), Input::Tick);
    net.mail.clear();
    net.elect(2);
    net.propose(id(2), "newer");
    net.run(ELECTION);
    let committed = net.raft(2).view().commit;
    let reads = &net.nodes[&id(1)].reads;
    assert_eq!(reads.len(), 1);
    assert!(reads[0].1 >= committed.prev(), "the index is the new leader's");
}

/// Number of messages until a follower's read is answered, in an idle group of `members`.
fn messages_of_a_followers_read(members: u64) -> usize {
    let mut net = Net::new(members);
    net.elect(1);
    net.propose(id(1), "known");
    net.run(support::HEARTBEAT * 2);
    net.mail.clear();
    net.step(id(2), Input::Read(vec![(RequestId(1), Footprint::All)]));
    let mut delivered = 0;
    while net.nodes[&id(2)].reads.is_empty() {
        net.deliver_one(0);
        delivered += 1;
    }
    assert_eq!(net.nodes[&id(2)].reads, vec![(RequestId(1), net.raft(1).view().commit)]);
    delivered
}

#[test]
fn the_follower_that_asks_is_itself_the_second_of_three() {
    assert_eq!(messages_of_a_followers_read(3), 2);
    // In a group of five the leader needs a read round.
    assert!(messages_of_a_followers_read(5) > 4);
}

#[test]
fn a_leader_that_was_replaced_answers_no_follower_of_the_new_term_and_no_learner_alone() {
    let mut net = Net::new(3);
    net.elect(1);
    // Member 1 is cut off and does not know that 2 leads.
    net.cut = [(1, 2), (2, 1), (1, 3), (3, 1)].map(|(a, b)| (id(a), id(b))).into();
    net.elect(2);
    net.propose(id(2), "newer");
    // Delivers without the passing of time, in which member 1 would step down by itself.
    net.settle();
    assert_eq!(net.raft(1).view().soft.role, Role::Leader);
    let newer = net.raft(2).view();
    assert!(newer.commit > net.raft(1).view().commit);
    net.mail.clear();
    // Followers of member 2 have its term, so the request itself tells 1 that it no longer leads.
    net.step(id(1), message(3, 1, newer.soft.term.0, Body::ReadIndex { request: 1 }));
    let told = |net: &Net| {
        let answers = net.mail.iter().filter(|m| m.from == id(1));
        answers
            .filter(|m| matches!(m.body, Body::ReadIndexReply { index: Some(_), .. }))
            .count()
    };
    assert_eq!(told(&net), 0);

    // A learner has no vote that could count beside the leader's own.
    let mut net = Net::new(3);
    net.elect(1);
    net.mail.clear();
    let term = net.raft(1).view().soft.term.0;
    net.step(id(1), message(9, 1, term, Body::ReadIndex { request: 1 }));
    assert_eq!(told(&net), 0);
}

#[test]
fn read_rounds_that_waited_for_removed_members_are_confirmed_by_the_others() {
    let mut net = Net::new(2);
    net.elect(1);
    net.change(id(1), ConfigStep::Remove(id(2)));
    // The change commits while the maximum of rounds is open. After it, no other member is left to confirm them.
    for request in 1..=6 {
        net.step(id(1), Input::Read(vec![(RequestId(request), Footprint::All)]));
    }
    net.mail
        .retain(|message| !matches!(message.body, Body::Heartbeat { .. }));
    net.settle();
    assert_eq!(net.raft(1).view().soft.config.voters, [id(1)].into());
    net.step(id(1), Input::Read(vec![(RequestId(7), Footprint::All)]));
    assert_eq!(net.nodes[&id(1)].reads.len(), 7);
}

/// The members to which the leader has just sent heartbeats. All messages in flight are dropped.
fn asked_by_heartbeat(net: &mut Net) -> Vec<u64> {
    let beats = net
        .mail
        .drain(..)
        .filter(|mail| mail.from == id(1) && matches!(mail.body, Body::Heartbeat { .. }));
    beats.map(|mail| mail.to.0).collect()
}

#[test]
fn a_round_asks_the_quickest_majority_first_and_all_members_when_it_is_slow() {
    let mut net = Net::new(5);
    net.elect(1);
    net.run(support::HEARTBEAT);
    net.mail.clear();
    let read = |net: &mut Net, request: u64| {
        net.step(id(1), Input::Read(vec![(RequestId(request), Footprint::All)]));
        asked_by_heartbeat(net)
    };
    let confirm = |net: &mut Net, from: u64, round: u64| {
        let term = net.raft(1).view().soft.term.0;
        let reply = Body::HeartbeatReply { round, stamp: None };
        net.step(id(1), message(from, 1, term, reply));
    };
    assert_eq!(read(&mut net, 1), [2, 3], "no member is known to be fast");
    // 2 and 3 do not answer in time.
    net.now = net.now.after(ROUND_GAP);
    net.step(id(1), Input::Tick);
    assert_eq!(asked_by_heartbeat(&mut net), [2, 3, 4, 5]);
    confirm(&mut net, 5, 1);
    assert_eq!(net.nodes[&id(1)].reads, vec![]);
    net.now = net.now.after(ROUND_GAP / 4);
    confirm(&mut net, 4, 1);
    assert_eq!(net.nodes[&id(1)].reads.len(), 1);
    net.now = net.now.after(ROUND_GAP / 4);
    confirm(&mut net, 2, 1);
    assert_eq!(read(&mut net, 2), [4, 5], "the fastest of the last round");
    // Further reads are collected. The members asked so far are slow, so the leader asks all members at once.
    assert_eq!(read(&mut net, 3), [0; 0]);
    net.now = net.now.after(ROUND_GAP);
    net.step(id(1), Input::Tick);
    assert_eq!(asked_by_heartbeat(&mut net), [2, 3, 4, 5]);
    confirm(&mut net, 3, 3);
    confirm(&mut net, 2, 3);
    assert_eq!(
        net.nodes[&id(1)].reads.len(),
        3,
        "a later round confirms the earlier ones"
    );
    // No round is open any more.
    net.now = net.now.after(ROUND_GAP);
    net.step(id(1), Input::Tick);
    assert_eq!(asked_by_heartbeat(&mut net), [0; 0]);
}

#[test]
fn rounds_do_not_put_off_the_heartbeat_that_asks_stalled_followers_what_they_have() {
    let mut net = Net::new(3);
    net.elect(1);
    net.run(support::HEARTBEAT);
    let beat = net.nodes[&id(1)].deadline;
    net.step(id(1), Input::Read(vec![(RequestId(1), Footprint::All)]));
    net.settle();
    assert_eq!(net.nodes[&id(1)].reads.len(), 1);
    assert_eq!(net.nodes[&id(1)].deadline, beat);
}

#[test]
fn a_request_confirms_its_leader_if_both_are_a_majority_and_know_the_same_term() {
    /// Voters, role of the member that is asked, member and term of the request, and whether it confirms the leader.
    type Case = (&'static [u64], Role, (u64, u64), bool);
    let confirms = |voters: &[u64], role: Role, (member, term): (u64, u64)| {
        let state = SoftState {
            role,
            leader: Some(id(1)),
            term: Term(5),
            config: ConfigState {
                voters: voters.iter().copied().map(id).collect(),
                ..ConfigState::default()
            },
        };
        let (member, term) = (id(member), Term(term));
        state.led_when_asked(id(1), Witness { member, term })
    };
    let table: [Case; 9] = [
        (&[1, 2, 3], Role::Leader, (2, 5), true),
        (&[1, 2, 3], Role::Leader, (2, 6), false),
        (&[1, 2, 3], Role::Leader, (2, 4), false),
        (&[1, 2, 3], Role::Leader, (2, 0), false),
        (&[1, 2, 3], Role::Follower, (2, 5), false),
        // Its own request, one of a member without a vote, and one of too few.
        (&[1, 2, 3], Role::Leader, (1, 5), false),
        (&[1, 2, 3], Role::Leader, (4, 5), false),
        (&[1, 2, 3, 4, 5], Role::Leader, (2, 5), false),
        (&[1], Role::Leader, (1, 5), true),
    ];
    for (voters, role, asked, expected) in table {
        assert_eq!(confirms(voters, role, asked), expected, "{voters:?} {role:?} {asked:?}");
    }
}

#[test]
fn a_request_confirms_a_leader_only_if_both_are_a_majority_of_each_half_of_a_joint_configuration() {
    let set = |members: &[u64]| members.iter().copied().map(id).collect();
    let table: [(&[u64], &[u64], bool); 6] = [
        (&[1, 2], &[], true),
        (&[1, 2, 3, 4], &[], false),
        (&[1, 2, 4], &[1, 2, 3], true),
        (&[1, 4, 5], &[1, 2, 3], false),
        (&[1, 2, 3], &[1, 4, 5], false),
        (&[2], &[1, 2, 3], true),
    ];
    for (voters, outgoing, expected) in table {
        let leader = SoftState {
            role: Role::Leader,
            leader: Some(id(1)),
            term: Term(5),
            config: ConfigState {
                voters: set(voters),
                outgoing: set(outgoing),
                ..ConfigState::default()
            },
        };
        let witness = Witness {
            member: id(2),
            term: Term(5),
        };
        let confirms = leader.led_when_asked(id(1), witness);
        assert_eq!(confirms, expected, "{voters:?} {outgoing:?}");
    }
}

#[test]
fn broken_rules_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(
        Mutant::WitnessOfAnyTerm.fails(a_request_confirms_its_leader_if_both_are_a_majority_and_know_the_same_term)
    );
    assert!(Mutant::ReadBeforeOwnTerm.fails(p1_a_new_leader_answers_no_read_before_it_commits_in_its_term));
    assert!(Mutant::ReadByOldRound.fails(p2_a_late_answer_to_an_earlier_round_does_not_confirm_the_present_one));
    assert!(
        Mutant::ReadByNewestQuestion.fails(p2_a_follower_is_served_over_a_network_that_is_slower_than_its_questions)
    );
    assert!(Mutant::ReadAfterLostLeadership.fails(p3_reads_of_a_lost_leadership_are_asked_of_the_next_leader));
    assert!(Mutant::ReadUnconfirmed.fails(a_round_asks_the_quickest_majority_first_and_all_members_when_it_is_slow));
}
