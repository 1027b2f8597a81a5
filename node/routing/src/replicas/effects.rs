//! Carries out what multi-Raft asks for at the end of a turn: one version, and one order, for the node and for the
//! simulator.
//!
//! | order | what | why |
//! |---|---|---|
//! | 1 | everything else, as multi-Raft gives it: messages before the log write | followers write their copies while this member writes its own |
//! | 2 | multi-Raft's own answers, all together | each thread that serves clients is woken once |
//! | 3 | wake-ups of watches, for what was applied within the turn | each may take a system call |
//! | 4 | messages that no client waits for | a follower needs the new commit index later than a client needs its answer |

use althing_raft::entry::{HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::{LostEntries, RequestId, SoftState, StoredAppend};
use althing_raft::message::{Body, Message};
use althing_shard::multi_raft::InvalidMessage;
use althing_shard::peer_addresses::Address;
use althing_shard::{AllocationId, Done, Effect, Item, Refusal, WriteToken};
use althing_wal::GroupWrite;
use std::collections::BTreeMap;

/// An answer of multi-Raft itself to a request.
pub type HostAnswer = (RequestId, Result<Done, Refusal>);

/// What carries out the effects of multi-Raft. [`Effect`] says what each of them asks for, and which events follow.
pub trait IoLayer {
    /// [`Effect::Send`].
    fn send(&mut self, to: MemberId, messages: Vec<Message>);

    /// [`Effect::Write`].
    fn write(&mut self, token: WriteToken, writes: Vec<GroupWrite>);

    /// [`Effect::Compact`].
    fn truncate_log(&mut self, group: GroupId, up_to: LogPosition, keep_after: Index);

    /// [`Effect::SendStored`].
    fn send_stored(&mut self, append: StoredAppend);

    /// [`Effect::Apply`]. Returns whether the entries are applied already, and their clients answered.
    fn apply(&mut self, group: GroupId, items: Vec<Item>) -> bool;

    /// Entries of these groups were applied within the turn: their watches can go on ([`crate::watch::Feeds::applied`]).
    fn applied(&mut self, groups: Vec<GroupId>);

    /// [`Effect::Complete`], for all requests of the turn that multi-Raft answers.
    fn answer(&mut self, answers: Vec<HostAnswer>);

    /// [`Effect::SendSnapshot`].
    fn send_snapshot(&mut self, group: GroupId, to: MemberId, term: Term);

    /// [`Effect::Install`].
    fn install_snapshot(&mut self, group: GroupId, meta: SnapshotMeta);

    /// [`Effect::Discard`].
    fn discard_snapshot(&mut self, group: GroupId, meta: SnapshotMeta);

    /// [`Effect::Stamp`].
    fn allocate_revisions(&mut self, group: GroupId, allocation: AllocationId, count: u32);

    /// [`Effect::Retired`], or with `None` [`Effect::Kept`]. The implementation tells its register
    /// ([`crate::replicas::lifecycle::ReplicaRegister::left`]).
    fn retired(&mut self, group: GroupId, hard_state: Option<HardState>);

    /// [`Effect::LostEntries`].
    fn lost_entries(&mut self, group: GroupId, lost: LostEntries);

    /// [`Effect::Distrust`].
    fn distrust(&mut self, peer: MemberId, group: GroupId, fault: InvalidMessage);

    /// [`Effect::Peers`].
    fn connect_to(&mut self, peers: BTreeMap<MemberId, Address>);

    /// [`Effect::Changed`].
    fn changed(&mut self, group: GroupId, soft: SoftState);
}

/// Carries out the effects of one turn. If clients were answered meanwhile, it returns the messages that have time: the
/// caller sends them once those clients are served.
#[must_use]
pub fn carry_out(effects: Vec<Effect>, io: &mut impl IoLayer) -> Vec<(MemberId, Vec<Message>)> {
    let mut answers = Vec::new();
    let mut late = Vec::new();
    let mut applied = Vec::new();
    for effect in effects {
        match effect {
            Effect::Send { to, messages } if messages.iter().any(|message| is_urgent(&message.body)) => {
                io.send(to, messages);
            }
            Effect::Send { to, messages } => late.push((to, messages)),
            Effect::Write { token, writes } => io.write(token, writes),
            Effect::Compact {
                group,
                up_to,
                keep_after,
            } => io.truncate_log(group, up_to, keep_after),
            Effect::SendStored(append) => io.send_stored(append),
            Effect::Apply { group, items } => {
                if io.apply(group, items) {
                    applied.push(group);
                }
            }
            Effect::Complete { request, result } => answers.push((request, result)),
            Effect::SendSnapshot { group, to, term } => io.send_snapshot(group, to, term),
            Effect::Install { group, meta } => io.install_snapshot(group, meta),
            Effect::Discard { group, meta } => io.discard_snapshot(group, meta),
            Effect::Stamp {
                group,
                allocation,
                count,
            } => io.allocate_revisions(group, allocation, count),
            Effect::Retired { group, hard_state } => io.retired(group, Some(hard_state)),
            Effect::Kept { group } => io.retired(group, None),
            Effect::LostEntries { group, lost } => io.lost_entries(group, lost),
            Effect::Peers(peers) => io.connect_to(peers),
            Effect::Distrust { peer, group, fault } => io.distrust(peer, group, fault),
            Effect::Changed { group, soft } => io.changed(group, soft),
        }
    }
    if !answers.is_empty() {
        io.answer(answers);
    }
    if applied.is_empty() {
        late.drain(..).for_each(|(to, messages)| io.send(to, messages));
    } else {
        io.applied(applied);
    }
    late
}

/// Whether a message goes out before clients are answered.
fn is_urgent(body: &Body) -> bool {
    match body {
        Body::Committed { .. }
        | Body::Heartbeat { .. }
        | Body::Hibernate { .. }
        | Body::Hibernating { .. }
        | Body::LostEntries { .. }
        | Body::Alive { .. } => false,
        Body::PreVote { .. }
        | Body::PreVoteReply { .. }
        | Body::Vote { .. }
        | Body::VoteReply { .. }
        | Body::Append { .. }
        | Body::AppendAccepted { .. }
        | Body::AppendRejected { .. }
        | Body::HeartbeatReply { .. }
        | Body::Snapshot { .. }
        | Body::TimeoutNow
        | Body::ReadIndex { .. }
        | Body::ReadIndexReply { .. }
        | Body::Forward { .. }
        | Body::Roster { .. }
        | Body::LeaseRequest { .. }
        | Body::LeaseGrant { .. }
        | Body::Revoke { .. }
        | Body::Revoked { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);
    const ELSEWHERE: MemberId = MemberId(2);

    /// Writes down what it is to do.
    #[derive(Default)]
    struct Recorder {
        answers_at_once: bool,
        done: Vec<&'static str>,
    }

    fn unused() -> ! {
        unreachable!("no test asks for this")
    }

    impl IoLayer for Recorder {
        fn send(&mut self, _to: MemberId, messages: Vec<Message>) {
            let urgent = messages.iter().any(|message| is_urgent(&message.body));
            self.done.push(if urgent { "send" } else { "send what has time" });
        }

        fn write(&mut self, _token: WriteToken, _writes: Vec<GroupWrite>) {
            self.done.push("write");
        }

        fn truncate_log(&mut self, _group: GroupId, _up_to: LogPosition, _keep_after: Index) {
            unused()
        }

        fn send_stored(&mut self, _append: StoredAppend) {
            unused()
        }

        fn apply(&mut self, _group: GroupId, _items: Vec<Item>) -> bool {
            self.done.push("apply");
            self.answers_at_once
        }

        fn applied(&mut self, groups: Vec<GroupId>) {
            assert_eq!(groups, [GROUP]);
            self.done.push("wake watches");
        }

        fn answer(&mut self, answers: Vec<HostAnswer>) {
            assert_eq!(answers.len(), 2);
            self.done.push("answer");
        }

        fn send_snapshot(&mut self, _group: GroupId, _to: MemberId, _term: Term) {
            unused()
        }

        fn install_snapshot(&mut self, _group: GroupId, _meta: SnapshotMeta) {
            unused()
        }

        fn discard_snapshot(&mut self, _group: GroupId, _meta: SnapshotMeta) {
            unused()
        }

        fn allocate_revisions(&mut self, _group: GroupId, _allocation: AllocationId, _count: u32) {
            unused()
        }

        fn retired(&mut self, _group: GroupId, _hard_state: Option<HardState>) {
            unused()
        }

        fn lost_entries(&mut self, _group: GroupId, _lost: LostEntries) {
            unused()
        }

        fn distrust(&mut self, _peer: MemberId, _group: GroupId, _fault: InvalidMessage) {
            unused()
        }

        fn connect_to(&mut self, _peers: BTreeMap<MemberId, Address>) {
            unused()
        }

        fn changed(&mut self, _group: GroupId, _soft: SoftState) {
            unused()
        }
    }

    fn effects() -> Vec<Effect> {
        let send = |body| Effect::Send {
            to: ELSEWHERE,
            messages: vec![Message {
                group: GROUP,
                from: MemberId(1),
                to: ELSEWHERE,
                term: Term(1),
                body,
            }],
        };
        let answer = |request| Effect::Complete {
            request: RequestId(request),
            result: Err(Refusal::NoLeader),
        };
        vec![
            answer(1),
            Effect::Apply {
                group: GROUP,
                items: Vec::new(),
            },
            answer(2),
            send(Body::Alive { boot: 1 }),
            send(Body::TimeoutNow),
            Effect::Write {
                token: WriteToken(1),
                writes: Vec::new(),
            },
        ]
    }

    #[test]
    fn clients_are_answered_after_the_log_write_begins_and_before_messages_that_have_time() {
        let mut io = Recorder::default();
        let left = carry_out(effects(), &mut io);
        assert!(left.is_empty());
        assert_eq!(io.done, ["apply", "send", "write", "answer", "send what has time"]);
    }

    #[test]
    fn messages_that_have_time_are_left_to_the_caller_if_clients_were_answered_at_once() {
        let mut io = Recorder {
            answers_at_once: true,
            ..Recorder::default()
        };
        let left = carry_out(effects(), &mut io);
        assert_eq!(left.len(), 1);
        assert!(!io.done.contains(&"send what has time"), "{:?}", io.done);
    }

    #[test]
    fn watches_wake_only_after_the_next_appends_and_the_log_write_have_left() {
        let mut io = Recorder {
            answers_at_once: true,
            ..Recorder::default()
        };
        let _late = carry_out(effects(), &mut io);
        assert_eq!(io.done, ["apply", "send", "write", "answer", "wake watches"]);
    }
}
