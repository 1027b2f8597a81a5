//! What a stage shows of a cluster: plain data, in the words of docs/reference/glossary.md. Members are numbered from 0, and times
//! are in nanoseconds of simulated time.

use crate::history::{Event, Op, Outcome, Reply};
use althing_raft::entry::Payload;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::io::Role;
use althing_raft::message::{Body, Message};
use althing_raft::roster::ReadMode;
use althing_shard::envelope::Envelope;
use althing_shard::frame::{Frame, HEADER_BYTES, Header};
use althing_shard::multi_raft::GroupView;
use althing_store::codec::decode_command;
use althing_store::ops::{Command, KeyRange};
use althing_wal::Wal;
use bytes::Bytes;
use serde::Serialize;

/// Entries of each log that are shown, the last ones: what fits beside a member on a phone.
pub(crate) const LOG_SHOWN: usize = 12;
/// Answers to clients that are shown, the last ones.
pub(crate) const ANSWERS_SHOWN: usize = 8;

/// A cluster at one moment.
#[derive(Debug, Serialize)]
pub(crate) struct Cluster {
    pub(crate) members: Vec<MemberState>,
    /// Links that are cut, as sender and receiver.
    pub(crate) cut: Vec<(usize, usize)>,
    pub(crate) messages: Vec<InFlight>,
    pub(crate) clients: Vec<ClientState>,
    /// The last answers to clients, the newest first.
    pub(crate) answers: Vec<Answer>,
}

/// A member and its machine.
#[derive(Debug, Serialize)]
pub(crate) struct MemberState {
    pub(crate) number: usize,
    /// Its member id, as etcd prints it.
    pub(crate) id: String,
    /// `runs`, `is paused` or `is down`.
    pub(crate) process: &'static str,
    /// `works`, `is full` or `does not answer`.
    pub(crate) disk: &'static str,
    pub(crate) replicas: Vec<ReplicaState>,
}

impl MemberState {
    /// The word for a process.
    pub(crate) fn process(runs: bool, is_paused: bool) -> &'static str {
        match (runs, is_paused) {
            (false, _) => "is down",
            (true, true) => "is paused",
            (true, false) => "runs",
        }
    }

    /// The word for a disk.
    pub(crate) fn disk(is_full: bool, is_frozen: bool) -> &'static str {
        match (is_frozen, is_full) {
            (true, _) => "does not answer",
            (false, true) => "is full",
            (false, false) => "works",
        }
    }
}

/// A member's copy of one Raft group.
#[derive(Debug, Serialize)]
pub(crate) struct ReplicaState {
    pub(crate) group: u64,
    pub(crate) role: &'static str,
    pub(crate) term: u64,
    /// The leader that it follows.
    pub(crate) leader: Option<usize>,
    pub(crate) voters: Vec<usize>,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    /// Index and term of its last entries.
    pub(crate) log: Vec<(u64, u64)>,
    /// The last entry that is durable here.
    pub(crate) durable: u64,
    /// How linearizable reads are answered.
    pub(crate) read_mode: &'static str,
    /// Whether it would now answer them without a message.
    pub(crate) reads_locally: bool,
    /// How many it has answered so, and how many by a read index.
    pub(crate) reads: (u64, u64),
    /// The keys of its shard: the first one, and the first one after them.
    pub(crate) keys: Option<(String, Option<String>)>,
    /// Cross-shard transactions that are prepared here, each with the member that coordinates it.
    pub(crate) prepared: Vec<(String, Option<usize>)>,
}

impl ReplicaState {
    /// `log` is what the checks know of the log: its last entries, and the last durable one.
    pub(crate) fn new(
        group: GroupId,
        view: &GroupView,
        log: (Vec<(Index, Term)>, Index),
        find: impl Fn(MemberId) -> Option<usize>,
    ) -> Self {
        let (soft, lease) = (&view.raft.soft, &view.raft.lease);
        let (entries, durable) = log;
        Self {
            group: group.0,
            role: match soft.role {
                Role::Learner => "learner",
                Role::Follower => "follower",
                Role::PreCandidate => "pre-candidate",
                Role::Candidate => "candidate",
                Role::Leader => "leader",
            },
            term: soft.term.0,
            leader: soft.leader.and_then(&find),
            voters: soft.config.voters.iter().filter_map(|voter| find(*voter)).collect(),
            commit: view.raft.commit.0,
            applied: view.applied.index.0,
            log: entries.into_iter().map(|(index, term)| (index.0, term.0)).collect(),
            durable: durable.0,
            read_mode: match lease.reads.spec.mode {
                ReadMode::ReadIndex => "ReadIndex",
                ReadMode::LeaderLease => "LeaderLease",
                ReadMode::RosterLease => "RosterLease",
            },
            reads_locally: lease.open,
            reads: (lease.counts.local, lease.counts.by_index),
            keys: None,
            prepared: Vec::new(),
        }
    }
}

/// A message, call or snapshot that has been sent and has not arrived.
#[derive(Debug, Serialize)]
pub(crate) struct InFlight {
    /// Different from that of everything else in flight: the number of its frame, and its place there.
    pub(crate) id: (u64, usize),
    pub(crate) group: u64,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) sent_ns: u64,
    pub(crate) arrives_ns: u64,
    pub(crate) kind: &'static str,
    pub(crate) details: String,
}

impl InFlight {
    /// The messages in a frame, which was sent at the first time and arrives at the second.
    pub(crate) fn in_frame(
        number: u64,
        (sent_ns, arrives_ns): (u64, u64),
        frame: &Bytes,
        find: impl Fn(MemberId) -> Option<usize>,
    ) -> Vec<Self> {
        let messages = messages_in(frame).into_iter().enumerate();
        let shown = messages.filter_map(|(part, message)| {
            Some(Self {
                id: (number, part),
                group: message.group.0,
                from: find(message.from)?,
                to: find(message.to)?,
                sent_ns,
                arrives_ns,
                kind: kind(&message.body),
                details: format!("term {}{}", message.term, details(&message)),
            })
        });
        shown.collect()
    }
}

fn messages_in(frame: &Bytes) -> Vec<Message> {
    let (head, body) = frame.split_at(HEADER_BYTES);
    let decoded = Header::decode(head.try_into().expect("invariant: split there"))
        .and_then(|header| header.decode_body(Bytes::copy_from_slice(body)));
    if let Ok(Frame::Messages(messages)) = decoded {
        messages
    } else {
        Vec::new()
    }
}

fn kind(body: &Body) -> &'static str {
    match body {
        Body::PreVote { .. } => "pre-vote request",
        Body::PreVoteReply { .. } => "pre-vote",
        Body::Committed { .. } => "commit index",
        Body::Vote { .. } => "vote request",
        Body::VoteReply { .. } => "vote",
        Body::Append { .. } => "append",
        Body::AppendAccepted { .. } => "append accepted",
        Body::AppendRejected { .. } => "append rejected",
        Body::Heartbeat { .. } => "heartbeat",
        Body::HeartbeatReply { .. } => "heartbeat answer",
        Body::LostEntries { .. } => "lost entries",
        Body::Hibernate { .. } | Body::Hibernating { .. } => "hibernation",
        Body::Alive { .. } => "peer liveness",
        Body::Snapshot { .. } => "snapshot",
        Body::TimeoutNow => "leadership transfer",
        Body::ReadIndex { .. } => "read index request",
        Body::ReadIndexReply { .. } => "read index",
        Body::Forward { .. } => "forwarded command",
        Body::Roster { .. } => "roster",
        Body::LeaseRequest { .. } => "read lease request",
        Body::LeaseGrant { .. } => "read lease",
        Body::Revoke { .. } => "revocation",
        Body::Revoked { .. } => "revocation accepted",
    }
}

/// What the kind of a message does not say.
fn details(message: &Message) -> String {
    match &message.body {
        Body::PreVote { last } | Body::Vote { last, .. } => {
            format!(", log ends with entry {} of term {}", last.index, last.term)
        }
        Body::PreVoteReply { granted } | Body::VoteReply { granted } => {
            let answer = if *granted { ", granted" } else { ", refused" };
            answer.to_owned()
        }
        Body::Append { prev, entries, commit } => {
            let contents: Vec<String> = entries.iter().map(|entry| content(&entry.payload)).collect();
            format!(
                ", after entry {}, commit index {commit}, {} entries: {}",
                prev.index,
                entries.len(),
                contents.join("; ")
            )
        }
        Body::AppendAccepted { last, .. } => format!(", durable up to entry {last}"),
        Body::Heartbeat { commit, .. } => format!(", commit index {commit}"),
        Body::ReadIndexReply { index, .. } => match index {
            Some(index) => format!(", read once entry {index} is applied"),
            None => ", ask again".to_owned(),
        },
        Body::Committed { .. }
        | Body::AppendRejected { .. }
        | Body::HeartbeatReply { .. }
        | Body::LostEntries { .. }
        | Body::Hibernate { .. }
        | Body::Hibernating { .. }
        | Body::Alive { .. }
        | Body::Snapshot { .. }
        | Body::TimeoutNow
        | Body::ReadIndex { .. }
        | Body::Forward { .. }
        | Body::Roster { .. }
        | Body::LeaseRequest { .. }
        | Body::LeaseGrant { .. }
        | Body::Revoke { .. }
        | Body::Revoked { .. } => String::new(),
    }
}

/// A client, and what it waits for.
#[derive(Debug, Serialize)]
pub(crate) struct ClientState {
    pub(crate) number: usize,
    /// The member that it asks.
    pub(crate) at: usize,
    pub(crate) asks: Option<String>,
}

/// An answer to a client.
#[derive(Debug, Serialize)]
pub(crate) struct Answer {
    pub(crate) client: u32,
    pub(crate) asked: String,
    pub(crate) told: String,
    pub(crate) took_ns: u64,
    pub(crate) ended_ns: u64,
}

impl From<&Event> for Answer {
    fn from(event: &Event) -> Self {
        Self {
            client: event.client.0,
            asked: asked(&event.op),
            told: told(&event.outcome),
            took_ns: event.returned_ns - event.invoked_ns,
            ended_ns: event.returned_ns,
        }
    }
}

/// An operation, as a person would type it.
pub(crate) fn asked(op: &Op) -> String {
    match op {
        Op::Put { key, value } => format!("put {key} {value}"),
        Op::Get { key } => format!("get {key}"),
        Op::Delete { key } => format!("del {key}"),
        Op::CompareAndSwap { key, value, .. } => format!("txn: put {key} {value} if {key} is unchanged"),
    }
}

fn told(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok { reply } => said(reply),
        Outcome::Failed { error } => format!("refused: {error}"),
        Outcome::Unknown { error } => format!("outcome unknown: {error}"),
    }
}

/// A reply in a few words.
pub(crate) fn said(reply: &Reply) -> String {
    let revision = reply.revision();
    match reply {
        Reply::Put { .. } | Reply::Swapped { .. } => format!("written at revision {revision}"),
        Reply::Get { seen: Some(seen), .. } => format!("{} (revision {revision})", seen.value),
        Reply::Get { seen: None, .. } => format!("no such key (revision {revision})"),
        Reply::Delete { deleted: true, .. } => format!("deleted at revision {revision}"),
        Reply::Delete { deleted: false, .. } => format!("there was no such key (revision {revision})"),
        Reply::NotSwapped { .. } => format!("it has changed (revision {revision})"),
    }
}

/// An entry and what it does.
#[derive(Debug, Serialize)]
pub(crate) struct EntryText {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) text: String,
}

/// The entries up to `last` that the log has, [`LOG_SHOWN`] at most. None if one of them is gone.
pub(crate) fn entries(wal: &Wal, group: GroupId, oldest: Index, last: Index) -> Vec<EntryText> {
    let first = oldest.max(Index((last.0 + 1).saturating_sub(LOG_SHOWN as u64)));
    let found = wal.stored(group, first, last).and_then(|stored| stored.read().ok());
    let entries = found.unwrap_or_default();
    let texts = entries.iter().map(|entry| EntryText {
        index: entry.index.0,
        term: entry.term.0,
        text: content(&entry.payload),
    });
    texts.collect()
}

pub(crate) fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn content(payload: &Payload) -> String {
    match payload {
        Payload::Noop => "the first entry of a new leader".to_owned(),
        Payload::Command(bytes) => {
            let envelope = Envelope::decode(bytes.clone()).ok();
            let command = envelope.and_then(|envelope| decode_command(envelope.command).ok());
            command.map_or_else(|| "unreadable".to_owned(), |command| words(&command))
        }
        Payload::Config(change) => format!("membership change {:?}", change.step),
        Payload::Reads(change) => format!("reads by {:?}", change.spec.mode),
    }
}

fn words(command: &Command) -> String {
    match command {
        Command::Put(put) => {
            let value = put.value.as_ref().map(text).unwrap_or_default();
            format!("put {} {value}", text(&put.key))
        }
        Command::Delete(delete) => match &delete.keys {
            KeyRange::Single(key) => format!("del {}", text(key)),
            KeyRange::Between(..) | KeyRange::From(_) | KeyRange::Part { .. } => "del a range".to_owned(),
        },
        Command::Txn(_) => "txn".to_owned(),
        Command::Compact(revision) => format!("compact revision {}", revision.0),
        Command::Shard(command) => {
            // The names of these commands are the terms of the glossary.
            let debug = format!("{command:?}");
            let name = debug.split([' ', '{', '(']).next().unwrap_or_default();
            name.to_lowercase()
        }
    }
}
