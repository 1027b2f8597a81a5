//! Voters without a log.

use crate::support::{Disk, ELECTION, Net, id};
use althing_raft::ids::LogPosition;
use althing_raft::io::Start;

fn one_voter_beside_a_blank_one(start: LogPosition) -> Net {
    let mut net = Net::new(3);
    net.crash(id(2));
    net.add(
        3,
        Disk {
            start,
            ..Disk::default()
        },
    );
    net.run(10 * ELECTION);
    net
}

#[test]
fn a_replica_that_may_have_had_entries_does_not_vote() {
    assert_eq!(one_voter_beside_a_blank_one(LogPosition::default()).leader(), None);
}

#[test]
fn an_unused_replica_votes_and_its_first_entries_make_it_an_ordinary_one() {
    let mut net = one_voter_beside_a_blank_one(Start::UNUSED_LOG);
    assert_eq!(net.leader(), Some(id(1)));
    net.propose(id(1), "a");
    net.run(ELECTION);
    assert_eq!(net.commands(3), ["a"]);
    assert_eq!(net.nodes[&id(3)].disk.start, LogPosition::default());
}
