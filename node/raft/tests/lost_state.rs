//! Members that have their log and have lost their state machine.

use crate::schedules::compact;
use crate::support::{ELECTION, HEARTBEAT, Net, id};
use althing_raft::FOLLOWER_SNAPSHOT_TERM;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::{Input, Role};
use althing_raft::message::{Body, Message};

pub(crate) fn lose_state(net: &mut Net, member: MemberId) {
    net.crash(member);
    let node = net.nodes.get_mut(&member).unwrap();
    node.disk.snapshot = SnapshotMeta::default();
    node.applied.clear();
    net.boot(member);
}

/// Sends a member's state to another one, as the node does on request.
pub(crate) fn send_state(net: &mut Net, from: MemberId, to: MemberId) {
    let (node, view) = (&net.nodes[&from], net.raft(from.0).view());
    let Some(entry) = node.applied.get(&node.reached) else {
        return;
    };
    let meta = SnapshotMeta {
        position: entry.position(),
        config: node.config.clone(),
        reads: view.lease.reads,
    };
    let leads = view.soft.role == Role::Leader;
    net.mail.push(Message {
        group: GroupId::FIRST_SHARD,
        from,
        to,
        term: if leads { view.soft.term } else { FOLLOWER_SNAPSHOT_TERM },
        body: Body::Snapshot { meta },
    });
}

/// Member 1 leads, member 3 is gone, and the logs of the other two are compacted.
fn two_left() -> Net {
    let mut net = Net::new(3);
    net.elect(1);
    net.crash(id(3));
    net.propose(id(1), "a");
    net.run(HEARTBEAT * 2);
    for member in [id(1), id(2)] {
        let reached = net.nodes[&member].reached;
        compact(&mut net, member, reached);
    }
    net
}

#[test]
fn it_keeps_the_quorum_and_takes_no_leadership_until_it_has_a_snapshot() {
    let mut net = two_left();
    lose_state(&mut net, id(2));
    net.run(HEARTBEAT * 2);
    net.step(id(1), Input::TransferLeader(Some(id(2))));
    net.settle();
    net.propose(id(1), "b");
    net.run(ELECTION * 3);
    assert_eq!(net.commands(1), ["a", "b"]);
    assert!(net.raft(2).lacks_state() && net.commands(2).is_empty());

    send_state(&mut net, id(1), id(2));
    net.propose(id(1), "c");
    net.run(HEARTBEAT * 2);
    assert_eq!(net.commands(2), ["a", "b", "c"]);
}

#[test]
fn with_the_longest_log_it_takes_the_state_of_a_follower_and_keeps_its_entries() {
    let mut net = two_left();
    net.propose(id(1), "b");
    net.mail.clear();
    lose_state(&mut net, id(1));
    net.run(ELECTION * 6);
    assert_eq!(net.leader(), None);

    send_state(&mut net, id(2), id(1));
    net.run(ELECTION * 6);
    assert_eq!(net.commands(1), ["a", "b"]);
    assert_eq!(net.commands(2), ["a", "b"]);
}

#[test]
fn a_member_with_a_state_ignores_that_of_a_follower() {
    let mut net = two_left();
    let before = net.raft(1).view();
    send_state(&mut net, id(2), id(1));
    net.settle();
    assert_eq!(net.raft(1).view(), before);
}
