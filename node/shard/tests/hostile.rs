//! Messages from peers that are damaged, of another version, or not members.

use crate::support::{Cluster, GROUP, HEARTBEAT, core_config, multi_raft, readable};
use althing_raft::entry::{
    ConfigChange, ConfigState, ConfigStep, Entry, JointTarget, Payload, ReadsChange, SnapshotMeta,
};
use althing_raft::ids::{Epoch, Index, LogPosition, MemberId, Now, Term};
use althing_raft::io::{Role, Start};
use althing_raft::message::{Body, Message};
use althing_raft::roster::{Ballot, ReadSpec, ReadsState, Revisions, Roster};
use althing_shard::envelope::{BootNonce, Envelope};
use althing_shard::multi_raft::InvalidMessage;
use althing_shard::{Event, GroupStart};
use althing_store::ops::Revision;
use bytes::Bytes;
use proptest::prelude::*;
use std::time::Duration;

fn envelope(command: &'static [u8], stamp: Option<Revision>) -> Bytes {
    let envelope = Envelope {
        proposer: MemberId(1),
        nonce: BootNonce(1),
        sequence: 1,
        stamp,
        command: Bytes::from_static(command),
    };
    envelope.encode()
}

/// Turns random bytes into messages that are mostly plausible, because those get furthest.
struct Liar<'a> {
    drawn: std::slice::Iter<'a, u8>,
    /// The victim's last position, commit index and term.
    last: LogPosition,
    commit: Index,
    term: Term,
}

impl Liar<'_> {
    fn pick(&mut self, choices: u8) -> u8 {
        self.drawn.next().copied().unwrap_or_default() % choices
    }

    fn near(&mut self, value: u64) -> u64 {
        match self.pick(16) {
            0 => value + 1,
            1 => value + 2,
            2 => value.saturating_sub(1),
            3 => value.saturating_sub(3),
            4 => 0,
            5 => u64::MAX,
            6 => 1 << 62,
            7 => value + (1 << 33),
            _ => value,
        }
    }

    fn term(&mut self) -> Term {
        Term(self.near(self.term.0))
    }

    fn index(&mut self) -> Index {
        let near = if self.pick(2) == 0 {
            self.last.index
        } else {
            self.commit
        };
        Index(self.near(near.0))
    }

    fn position(&mut self) -> LogPosition {
        if self.pick(2) == 0 {
            return self.last;
        }
        LogPosition {
            term: self.term(),
            index: self.index(),
        }
    }

    fn member(&mut self) -> MemberId {
        MemberId(u64::from(self.pick(5)))
    }

    fn members(&mut self) -> std::collections::BTreeSet<MemberId> {
        (0..self.pick(4)).map(|_| self.member()).collect()
    }

    fn ballot(&mut self) -> Ballot {
        Ballot {
            term: self.term(),
            epoch: Epoch(self.near(1)),
        }
    }

    fn command(&mut self) -> Bytes {
        match self.pick(8) {
            0 => Bytes::from_static(b"\x09 no envelope"),
            1 => Bytes::new(),
            2 => envelope(b"?newer", None),
            3 => envelope(b"x", Some(Revision(7))),
            _ => envelope(b"x", None),
        }
    }

    fn spec(&mut self) -> ReadSpec {
        ReadSpec {
            lease: Duration::from_nanos(self.near(1_000_000_000)),
            ..ReadSpec::default()
        }
    }

    fn payload(&mut self) -> Payload {
        let step = match self.pick(10) {
            0 => ConfigStep::AddLearner(self.member()),
            1 => ConfigStep::Promote(self.member()),
            2 => ConfigStep::Remove(self.member()),
            3 => ConfigStep::EnterJoint(JointTarget {
                voters: self.members(),
                learners: self.members(),
            }),
            4 => ConfigStep::LeaveJoint,
            5 => return Payload::Noop,
            6 => {
                return Payload::Reads(ReadsChange {
                    request: 0,
                    spec: self.spec(),
                });
            }
            _ => return Payload::Command(self.command()),
        };
        Payload::Config(ConfigChange {
            request: 0,
            step,
            context: Bytes::new(),
        })
    }

    fn meta(&mut self) -> SnapshotMeta {
        SnapshotMeta {
            position: self.position(),
            config: ConfigState {
                voters: self.members(),
                outgoing: self.members(),
                learners: self.members(),
                index: self.index(),
            },
            reads: ReadsState {
                spec: self.spec(),
                index: self.index(),
            },
        }
    }

    fn body(&mut self) -> Body {
        match self.pick(27) {
            0 => Body::PreVote { last: self.position() },
            1 => Body::PreVoteReply {
                granted: self.pick(2) == 0,
            },
            2 => Body::Committed {
                position: self.position(),
            },
            3 => Body::Vote {
                last: self.position(),
                transfer: self.pick(2) == 0,
            },
            4 => Body::VoteReply {
                granted: self.pick(2) == 0,
            },
            5 => Body::AppendAccepted {
                last: self.index(),
                stamp: (self.pick(2) == 0).then(|| Epoch(self.near(1))),
            },
            6 => Body::AppendRejected {
                rejected: self.index(),
                hint: self.position(),
            },
            7 => Body::Heartbeat {
                commit: self.index(),
                round: self.near(3),
            },
            8 => Body::HeartbeatReply {
                round: self.near(3),
                stamp: (self.pick(2) == 0).then(|| Epoch(self.near(1))),
            },
            9 => Body::Hibernate {
                commit: self.index(),
                idle_epoch: self.near(1),
            },
            10 => Body::Hibernating {
                idle_epoch: self.near(1),
            },
            11 => Body::Alive { boot: self.near(1) },
            12 => Body::Snapshot { meta: self.meta() },
            13 => Body::TimeoutNow,
            14 => Body::ReadIndex { request: self.near(1) },
            15 => Body::ReadIndexReply {
                request: self.near(1),
                index: (self.pick(2) == 0).then(|| self.index()),
            },
            16 => Body::Forward {
                commands: (0..self.pick(4)).map(|_| self.command()).collect(),
            },
            17 => Body::Roster {
                roster: Roster {
                    ballot: self.ballot(),
                    leader: self.member(),
                    config: self.index(),
                    lease: self.spec().lease,
                    ranges: Vec::new(),
                    revisions: Revisions::Current,
                    safe: self.index(),
                },
            },
            18 => Body::LeaseRequest {
                ballot: self.ballot(),
                sent: Now(self.near(1)),
                incarnation: self.near(1),
            },
            19 => Body::LeaseGrant {
                ballot: self.ballot(),
                sent: Now(self.near(1)),
                asker: self.near(1),
                incarnation: self.near(1),
            },
            20 => Body::Revoke {
                below: self.ballot(),
                incarnation: self.near(1),
            },
            21 => Body::Revoked {
                below: self.ballot(),
                incarnation: self.near(1),
            },
            22 => Body::LostEntries {
                acknowledged: self.index(),
                last: self.index(),
                retired: self.pick(2) == 0,
            },
            _ => {
                let prev = self.position();
                let mut at = prev;
                let entries = (0..self.pick(4)).map(|_| {
                    let slip = self.pick(12);
                    at.index = Index(at.index.0.saturating_add(if slip == 0 { 2 } else { 1 }));
                    at.term = if slip == 1 { self.term() } else { at.term };
                    Entry {
                        term: at.term,
                        index: at.index,
                        payload: self.payload(),
                    }
                });
                let entries = entries.collect();
                Body::Append {
                    prev,
                    entries,
                    commit: self.index(),
                }
            }
        }
    }
}

/// Sends made-up messages from one member to another.
fn lie(cluster: &mut Cluster, from: MemberId, to: MemberId, drawn: &[u8]) {
    let mut drawn = drawn.iter();
    while drawn.len() > 0 {
        let view = cluster.nodes[&to].multi_raft.view(GROUP).expect("the group").raft;
        let mut liar = Liar {
            drawn: drawn.clone(),
            last: view.last,
            commit: view.commit,
            term: view.soft.term,
        };
        let message = Message {
            group: GROUP,
            from,
            to,
            term: liar.term(),
            body: liar.body(),
        };
        drawn = liar.drawn;
        let event = if let Body::Snapshot { meta } = &message.body {
            let node = cluster.nodes.get_mut(&to).expect("the victim");
            node.received = Some((meta.clone(), Vec::new()));
            Event::SnapshotReceived {
                group: GROUP,
                from,
                term: message.term,
                meta: meta.clone(),
            }
        } else {
            Event::Messages(vec![message])
        };
        cluster.turn(to, vec![event]);
        cluster.now = cluster.now.after(HEARTBEAT / 4);
        cluster.turn(to, vec![]);
    }
}

fn check(drawn: &[u8], to_leader: bool) {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let leader = cluster.leader();
    cluster.propose(leader, "a");
    cluster.run(HEARTBEAT * 2);
    // Not committed yet.
    cluster.propose(leader, "b");
    let follower = cluster.follower();
    let (from, to) = if to_leader {
        (follower, leader)
    } else {
        (leader, follower)
    };
    lie(&mut cluster, from, to, drawn);
    let node = cluster.nodes.remove(&to).expect("the victim");
    for entry in &node.log {
        if let Payload::Command(command) = &entry.payload {
            let envelope = Envelope::decode(command.clone()).expect("an envelope");
            assert!(readable(&envelope.command), "{entry:?}");
        }
    }
    // It starts again with the log that it accepted.
    let start = Start {
        hard_state: node.hard_state,
        applied: node.applied,
        log_start: node.log_start,
        entries: node.log,
    };
    let config = core_config(to, 99);
    let mut again = multi_raft(to, 99);
    again.add_group(cluster.now, GroupStart { config, start });
    again.poll(cluster.now, []).expect("everything can be read");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(500)))]

    #[test]
    fn whatever_a_peer_says_no_member_panics_or_takes_what_it_could_not_apply(
        drawn in proptest::collection::vec(any::<u8>(), 1..120),
        to_leader: bool,
    ) {
        check(&drawn, to_leader);
    }
}

fn refused(cluster: &mut Cluster, from: MemberId, to: MemberId, term: Term, body: Body) -> Option<InvalidMessage> {
    let message = Message {
        group: GROUP,
        from,
        to,
        term,
        body,
    };
    let before = cluster.distrusted.len();
    cluster.turn(to, vec![Event::Messages(vec![message])]);
    cluster.distrusted.get(before).map(|(peer, fault)| {
        assert_eq!(*peer, from);
        fault.clone()
    })
}

#[test]
fn one_message_of_a_hundred_bytes_does_not_make_members_unstartable() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let view = cluster.nodes[&follower].multi_raft.view(GROUP).expect("the group").raft;
    let (last, term) = (view.last, view.soft.term);
    let append = |command: Bytes| Body::Append {
        prev: last,
        entries: vec![Entry {
            term,
            index: last.index.next(),
            payload: Payload::Command(command),
        }],
        commit: last.index.next(),
    };
    for command in [
        Bytes::from_static(b"\x09and more"),
        envelope(b"?of a newer version", None),
    ] {
        let fault = refused(&mut cluster, leader, follower, term, append(command));
        assert_eq!(fault, Some(InvalidMessage::UnreadableCommand));
    }
    let forward = Body::Forward {
        commands: vec![envelope(b"?of a newer version", None)],
    };
    let fault = refused(&mut cluster, follower, leader, term, forward);
    assert_eq!(fault, Some(InvalidMessage::UnreadableCommand));
    cluster.restart(follower);
    let put = cluster.propose(follower, "x");
    assert!(cluster.applied_at(follower, put));
}

#[test]
fn what_would_end_a_leader_is_refused() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let view = cluster.nodes[&leader].multi_raft.view(GROUP).expect("the group").raft;
    let (end, term) = (view.last.index, view.soft.term);
    let last = end.next();
    let accepted = Body::AppendAccepted { last, stamp: None };
    let heartbeat = || Body::Heartbeat { commit: end, round: 0 };
    let far = Term(term.0 + (1 << 40));
    let table = [
        (term, accepted, InvalidMessage::BeyondLog { last, end }),
        (term, heartbeat(), InvalidMessage::SecondLeader(term)),
        (far, heartbeat(), InvalidMessage::TermTooFar { said: far, own: term }),
        (
            Term(u64::MAX),
            heartbeat(),
            InvalidMessage::OutOfRange {
                what: "term",
                value: u64::MAX,
            },
        ),
    ];
    for (term, body, fault) in table {
        assert_eq!(refused(&mut cluster, follower, leader, term, body), Some(fault));
    }
    assert_eq!(cluster.role(leader), Role::Leader);
}

#[test]
fn one_message_in_the_leaders_name_retires_no_member() {
    let mut cluster = Cluster::of(&[1, 2, 3]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let view = cluster.nodes[&follower].multi_raft.view(GROUP).expect("the group").raft;
    let term = view.soft.term;
    let lost = |acknowledged| Body::LostEntries {
        acknowledged,
        last: Index::ZERO,
        retired: false,
    };
    let fault = InvalidMessage::OutOfRange {
        what: "index",
        value: u64::MAX,
    };
    let impossible = lost(Index(u64::MAX));
    assert_eq!(refused(&mut cluster, leader, follower, term, impossible), Some(fault));
    let possible = lost(view.last.index.next());
    assert_eq!(refused(&mut cluster, leader, follower, term, possible), None);
    cluster.run(HEARTBEAT * 2);
    assert!(cluster.nodes[&follower].lost.is_empty());
    let put = cluster.propose(follower, "x");
    assert!(cluster.applied_at(follower, put));
}
