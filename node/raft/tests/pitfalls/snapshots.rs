//! Snapshots, and a state machine ahead of its log: P13, P15.

use super::help::{entry, lone, message, position};
use crate::support::{ELECTION, HEARTBEAT, Net, id};
use althing_raft::entry::{HardState, SnapshotMeta};
use althing_raft::ids::{Index, Now, Term};
use althing_raft::io::{Input, Start};
use althing_raft::message::Body;
use std::time::Duration;

/// A group whose leader no longer has the entries that member 3 needs. Member 3 can be reached again.
fn in_need_of_a_snapshot() -> Net {
    let mut net = Net::new(3);
    net.elect(1);
    net.isolate(3);
    for n in 0..30 {
        net.propose(id(1), &format!("{n}"));
    }
    net.run(ELECTION / 2);
    let applied = net.raft(1).view().commit;
    net.step(id(1), Input::Compact(applied));
    net.cut.clear();
    net
}

#[test]
fn p13_a_snapshot_resets_log_membership_and_commit_in_one_step() {
    let mut net = in_need_of_a_snapshot();
    let applied = net.raft(1).view().commit;
    net.run(ELECTION * 4);
    assert_eq!(net.commands(3).len(), 30);
    assert_eq!(net.raft(3).view().first, applied.next());
    let leader = net.leader().unwrap();
    net.propose(leader, "after");
    net.run(ELECTION);
    assert_eq!(net.commands(3).last().unwrap(), "after");
}

#[test]
fn a_snapshot_that_begins_after_its_follower_went_back_to_the_log_frees_no_entries() {
    let mut net = Net::new(3);
    net.elect(1);
    net.isolate(3);
    net.propose(id(1), "member 3 lacks this");
    net.run(ELECTION / 2);
    let (to, covers) = (id(3), net.raft(1).view().commit);
    net.step(id(1), Input::SnapshotBegun { to, covers });
    let view = net.raft(1).view();
    let follower = view.progress.iter().find(|peer| peer.member == to).unwrap();
    assert!(follower.matched < covers && !follower.snapshot);
    assert_eq!(follower.covered, follower.matched);
}

/// Lets time pass while every snapshot is refused. Returns when each one was sent.
fn refuse(net: &mut Net, time: Duration) -> Vec<Now> {
    let mut refused = Vec::new();
    let end = net.now.after(time);
    while net.now < end {
        net.next_tick();
        while !net.mail.is_empty() {
            if matches!(net.mail[0].body, Body::Snapshot { .. }) {
                refused.push(net.now);
                assert!(refused.len() < 100, "again and again");
                let message = net.mail.remove(0);
                net.lose(&message);
            } else {
                net.deliver_one(0);
            }
        }
    }
    refused
}

#[test]
fn a_snapshot_that_is_refused_is_sent_again_soon_and_then_ever_later() {
    let mut net = in_need_of_a_snapshot();
    let refused = refuse(&mut net, Duration::from_secs(300));
    let waits: Vec<_> = refused.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    assert!(waits[..3].iter().sum::<Duration>() < ELECTION * 2, "{waits:?}");
    assert!(waits.windows(2).all(|pair| pair[0] <= pair[1] + HEARTBEAT), "{waits:?}");
    let longest = waits.iter().max().unwrap();
    assert!((60..=61).contains(&longest.as_secs()), "{waits:?}");
    let refuses = |net: &Net| net.raft(1).view().progress.iter().any(|peer| peer.refuses_snapshots);
    assert!(refuses(&net), "the scheduler looks for another node for the replica");
    // Member 3 has freed space.
    net.run(*longest + ELECTION);
    assert_eq!(net.commands(3).len(), 30);
    assert!(!refuses(&net));
}

#[test]
fn a_member_that_refused_snapshots_gets_one_at_once_over_a_new_connection() {
    let mut net = in_need_of_a_snapshot();
    assert!(refuse(&mut net, Duration::from_secs(100)).len() > 5);
    net.step(id(1), Input::Unreachable(id(3)));
    net.run(HEARTBEAT * 3);
    assert_eq!(net.commands(3).len(), 30);
}

#[test]
fn p13_a_snapshot_that_is_older_than_the_commit_index_is_only_acknowledged() {
    let start = Start {
        entries: vec![entry(1, 1), entry(1, 2)],
        hard_state: HardState {
            term: Term(1),
            vote: None,
            commit: Index(2),
            ..Default::default()
        },
        ..Default::default()
    };
    let mut raft = lone(&[1, 2, 3], start);
    let meta = SnapshotMeta {
        position: position(1, 1),
        ..Default::default()
    };
    let out = raft.step(Now(0), message(2, 1, 1, Body::Snapshot { meta }));
    assert_eq!(out.install, None);
    assert_eq!(
        out.messages[0].body,
        Body::AppendAccepted {
            last: Index(2),
            stamp: None
        }
    );
}

#[test]
fn p13_what_commits_while_a_snapshot_is_being_installed_is_not_handed_out_behind_it() {
    let mut raft = lone(&[1, 2, 3], Start::default());
    let append = Body::Append {
        prev: position(0, 0),
        entries: vec![entry(1, 1), entry(1, 2)],
        commit: Index(2),
    };
    let write = raft.step(Now(0), message(2, 1, 1, append)).persist.unwrap();
    let meta = SnapshotMeta {
        position: position(1, 5),
        ..Default::default()
    };
    let out = raft.step(Now(0), message(2, 1, 1, Body::Snapshot { meta }));
    assert!(out.install.is_some());
    // The disk is slow: entries that were committed before the snapshot arrived become durable only now, and the
    // snapshot contains them.
    let out = raft.step(Now(0), Input::Persisted(write.seq));
    assert_eq!(out.apply, vec![]);
}

#[test]
fn p13_a_snapshot_of_what_the_log_holds_drops_no_acknowledged_entry_behind_it() {
    let start = Start {
        entries: (1..=7).map(|index| entry(1, index)).collect(),
        hard_state: HardState {
            term: Term(1),
            vote: None,
            commit: Index(2),
            ..Default::default()
        },
        ..Default::default()
    };
    let mut raft = lone(&[1, 2, 3], start);
    let meta = SnapshotMeta {
        position: position(1, 6),
        ..Default::default()
    };
    let out = raft.step(Now(0), message(2, 1, 1, Body::Snapshot { meta }));
    assert_eq!(
        (out.install, raft.view().commit, raft.view().last),
        (None, Index(6), position(1, 7))
    );
}

#[test]
fn p15_a_state_machine_ahead_of_its_log_resets_the_log() {
    for (term_in_log, entries_in_log) in [(1, 2), (1, 7)] {
        let mut start = Start {
            entries: (1..=entries_in_log).map(|index| entry(term_in_log, index)).collect(),
            ..Default::default()
        };
        start.applied.position = position(3, 5);
        let mut raft = lone(&[1, 2, 3], start);
        assert_eq!(
            (raft.view().first, raft.view().last, raft.view().commit),
            (Index(6), position(3, 5), Index(5))
        );
        assert!(raft.view().soft.term >= Term(3));
        let _ = raft.step(Now(0), Input::Tick);
    }
}

#[test]
fn broken_rules_are_noticed() {
    use althing_raft::mutant::Mutant;
    assert!(
        Mutant::SnapshotOverLongerLog.fails(p13_a_snapshot_of_what_the_log_holds_drops_no_acknowledged_entry_behind_it)
    );
    assert!(Mutant::ApplyAgain.fails(p15_a_state_machine_ahead_of_its_log_resets_the_log));
}
