//! `fixed_work --work=put --times=256`: does the same work in each run. `cargo xtask bench instructions` counts its
//! instructions. Without `--work`, as `cargo test --all-targets` starts it, it does all kinds of work a few times.
//!
//! Three members in one thread: multi-Raft, log, state machine, watches and lessor of production, with disks and engines in
//! memory. Time passes by fixed steps, and nothing is drawn at random.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "no member fails or joins here, so most effects and frames never come"
)]

use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::{Config, RequestId, Role, Start};
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::replicas::apply::{Batch, cut};
use althing_shard::envelope::{self, BootNonce};
use althing_shard::frame::{Frame, HEADER_BYTES, Header, messages_to_frames};
use althing_shard::lessor::Lessor;
use althing_shard::log_truncation::TruncationPolicy;
use althing_shard::multi_raft::{APPLY_BACKLOG_BYTES_MAX, REQUEST_BYTES_MAX};
use althing_shard::route::lease_txn;
use althing_shard::watch::{Hub, Most, News, Place};
use althing_shard::{Effect, Event, GroupStart, Item, MultiRaft, MultiRaftConfig};
use althing_store::codec::{encode_command, is_command, needs_stamp};
use althing_store::ops::{Command, KeyRange, LeaseId, LeaseOp, Put, Range, Revision};
use althing_store::{ChangeQuery, Locks, MemStore, Mvcc, footprint};
use althing_wal::sim_disk::SimDisk;
use althing_wal::{GroupWrite, Options, Wal};
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

type Work = fn(&mut Cluster, usize);

const WORKS: [(&str, Work); 4] = [
    ("put", Cluster::put_and_store),
    ("range", Cluster::range),
    ("watch-event", Cluster::watch_event),
    ("lease-renewal", Cluster::renew),
];
/// How often a test does each: the last put writes to the engine.
const TIMES_IN_TESTS: usize = WRITTEN_TOGETHER;

const GROUP: GroupId = GroupId::FIRST_SHARD;
const MEMBERS: [MemberId; 3] = [MemberId(1), MemberId(2), MemberId(3)];
/// When the members start.
const START: Now = Now(1);
const ELECTION: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_millis(100);
/// Time between two requests.
const PAUSE: Duration = Duration::from_micros(100);
/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Keys that are there before the work begins. The engine has the first half. The others were written a moment ago, and are
/// in memory; each of these has a watch.
const KEYS: usize = 512;
const VALUE_BYTES: usize = 256;
/// Puts after which the engine gets them together.
const WRITTEN_TOGETHER: usize = 64;
const LEASES: usize = 128;
const TTL: i64 = 60;
/// Larger than the log of a run, so that no segment ends within the work.
const SEGMENT_BYTES: u64 = 4 << 20;
/// What a watch takes at once, and what is kept for those that are behind: more than there is.
const MOST: Most = Most {
    events: 1_000,
    bytes: 1 << 20,
};

struct Member {
    multi_raft: MultiRaft,
    wal: Wal,
    store: Mvcc<MemStore>,
    locks: LockQueues,
    /// The last request that was answered.
    answered: Option<RequestId>,
}

impl Member {
    fn new(id: MemberId) -> Self {
        let start = Start::founded(MEMBERS.map(|member| (member, Bytes::new())));
        let options = Options {
            segment_bytes: SEGMENT_BYTES,
        };
        let disk = Arc::new(SimDisk::new(id.0));
        let (mut wal, _) = Wal::open(disk, Path::new("/wal"), options).expect("invariant: the disk is empty");
        let first = GroupWrite {
            group: GROUP,
            hard_state: Some(start.hard_state),
            reset_to: None,
            entries: start.entries.clone(),
        };
        write(&mut wal, &[first]);
        let mut multi_raft = MultiRaft::new(MultiRaftConfig {
            me: id,
            nonce: BootNonce(id.0),
            heartbeat_interval: HEARTBEAT,
            silence: Some(ELECTION),
            cut: TruncationPolicy::PRODUCTION,
            request_bytes_max: REQUEST_BYTES_MAX,
            apply_backlog_bytes_max: APPLY_BACKLOG_BYTES_MAX,
            needs_stamp,
            readable: is_command,
        });
        let config = Config {
            group: GROUP,
            id,
            election_timeout: ELECTION,
            heartbeat_interval: HEARTBEAT,
            seed: id.0,
            append_bytes_max: 1 << 20,
            inflight_appends_max: 128,
            inflight_bytes_max: 16 << 20,
            uncommitted_bytes_max: 64 << 20,
            apply_backlog_bytes_max: 64 << 20,
            drift_ppm: 10_000,
            demote_after: HEARTBEAT * 4,
            hibernate_after: None,
            footprint: envelope::footprint,
        };
        multi_raft.add_group(START, GroupStart { config, start });
        Self {
            multi_raft,
            wal,
            store: Mvcc::open(MemStore::default(), GROUP).expect("invariant: the engine is empty"),
            locks: LockQueues::default(),
            answered: None,
        }
    }

    fn leads(&self) -> bool {
        let view = self.multi_raft.view(GROUP);
        view.is_some_and(|view| view.raft.soft.role == Role::Leader)
    }

    fn apply(&mut self, items: Vec<Item>, events: &mut Vec<Event>) {
        for items in cut(items) {
            let batch = Batch::new(self.store.applied(), items).expect("invariant: this build has written the entries");
            let applied = batch
                .apply(&self.store, |_| None)
                .expect("invariant: memory does not fail");
            batch.announce(GROUP, &self.store, &self.locks, |event| events.push(event));
            for (waiter, result) in batch.waiters.iter().zip(applied.results) {
                if waiter.is_some() {
                    assert!(result.is_some_and(|result| result.result.is_ok()));
                    self.answered = *waiter;
                }
            }
        }
    }
}

fn write(wal: &mut Wal, writes: &[GroupWrite]) {
    let written = wal.append(writes).and_then(|()| wal.sync());
    written.expect("invariant: memory does not fail");
}

/// What a member receives in a frame.
fn received(mut frame: Bytes) -> Event {
    let body = frame.split_off(HEADER_BYTES);
    let header = frame[..].try_into().expect("invariant: a frame has a header");
    let frame = Header::decode(header).and_then(|header| header.decode_body(body));
    match frame.expect("invariant: the frame is whole") {
        Frame::Messages(messages) => Event::Messages(messages),
        other => unreachable!("members only send messages here: {other:?}"),
    }
}

fn key(number: usize) -> Bytes {
    format!("/registry/pods/default/{number:09}").into()
}

struct Cluster {
    now: Now,
    members: Vec<Member>,
    /// Frames under way, with the position of their receiver.
    wire: VecDeque<(usize, Vec<Bytes>)>,
    /// Position of the member that leads.
    leader: usize,
    requests: u64,
    value: Bytes,
    watches: Hub<()>,
    /// Watches of the newest keys, in the order in which these were written.
    places: Vec<Place>,
    lessor: Lessor,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            now: START,
            members: MEMBERS.map(Member::new).into(),
            wire: VecDeque::new(),
            leader: 0,
            requests: 0,
            value: vec![b'.'; VALUE_BYTES].into(),
            watches: Hub::default(),
            places: Vec::new(),
            lessor: Lessor::new(START),
        };
        cluster.elect();
        (0..KEYS / 2).for_each(|number| cluster.put(number));
        cluster.write_out();
        (0..LEASES).for_each(|number| cluster.grant(number));
        let present = cluster.store().current_revision();
        cluster.watches.begin(present);
        for number in KEYS / 2..KEYS {
            let place = cluster.watches.join(&KeyRange::Single(key(number)), false, ());
            cluster.places.push(place);
            cluster.put(number);
        }
        cluster
    }

    fn store(&self) -> &Mvcc<MemStore> {
        &self.members[self.leader].store
    }

    /// Lets time pass until a member leads.
    fn elect(&mut self) {
        // Members set their timers when they are called for the first time.
        (0..MEMBERS.len()).for_each(|member| self.turn(member, Vec::new()));
        loop {
            self.settle();
            if let Some(leader) = self.members.iter().position(Member::leads) {
                self.leader = leader;
                return;
            }
            let deadlines = self
                .members
                .iter()
                .filter_map(|member| member.multi_raft.next_deadline());
            self.now = deadlines.min().expect("invariant: followers wait for a leader");
        }
    }

    /// Delivers all frames, and wakes members whose timers have run out.
    fn settle(&mut self) {
        loop {
            while let Some((to, frames)) = self.wire.pop_front() {
                self.turn(to, frames.into_iter().map(received).collect());
            }
            let now = self.now;
            let is_due = |member: &Member| member.multi_raft.next_deadline().is_some_and(|due| due <= now);
            match self.members.iter().position(is_due) {
                Some(member) => self.turn(member, Vec::new()),
                None => return,
            }
        }
    }

    /// Passes events to a member, and carries out what it asks for.
    fn turn(&mut self, at: usize, mut events: Vec<Event>) {
        let member = &mut self.members[at];
        loop {
            let effects = member.multi_raft.poll(self.now, events);
            events = Vec::new();
            for effect in effects.expect("invariant: this build has written the entries") {
                match effect {
                    Effect::Send { to, messages } => {
                        let receiver = MEMBERS.iter().position(|member| *member == to);
                        let receiver = receiver.expect("invariant: there are no other members");
                        self.wire.push_back((receiver, messages_to_frames(&messages).0));
                    }
                    Effect::Write { token, writes } => {
                        write(&mut member.wal, &writes);
                        events.push(Event::Written(token));
                    }
                    Effect::Apply { items, .. } => member.apply(items, &mut events),
                    Effect::Complete { request, result } => {
                        assert!(result.is_ok(), "{result:?}");
                        member.answered = Some(request);
                    }
                    Effect::Peers(_) | Effect::Changed { .. } => {}
                    other => unreachable!("no member fails here: {other:?}"),
                }
            }
            if events.is_empty() {
                return;
            }
        }
    }

    /// Passes a request to the leader, which answers it before any time passes.
    fn ask(&mut self, event: impl FnOnce(RequestId, Now) -> Event) {
        self.now = self.now.after(PAUSE);
        self.requests += 1;
        let request = RequestId(self.requests);
        let event = event(request, self.now.after(PATIENCE));
        self.turn(self.leader, vec![event]);
        self.settle();
        assert_eq!(self.members[self.leader].answered, Some(request));
    }

    fn propose(&mut self, command: &Command) {
        let mut bytes = BytesMut::new();
        encode_command(command, &mut bytes);
        self.ask(|request, deadline| Event::Propose {
            request,
            group: GROUP,
            command: bytes.freeze(),
            deadline,
        });
    }

    fn grant(&mut self, number: usize) {
        let lease = LeaseId(number as i64 + 1);
        assert!(self.lessor.begin_grant(self.now, lease));
        self.propose(&Command::Txn(lease_txn(LeaseOp::Grant { lease, ttl: TTL })));
        self.lessor.end_grant(self.now, lease, Some(TTL));
    }

    fn put(&mut self, number: usize) {
        let put = Put {
            key: key(number % KEYS),
            value: Some(self.value.clone()),
            lease: Some(0),
            prev_kv: false,
        };
        self.propose(&Command::Put(put));
    }

    fn write_out(&self) {
        for member in &self.members {
            member.store.write_out().expect("invariant: memory does not fail");
        }
    }

    /// A put, and its share of writing many of them to the engine.
    fn put_and_store(&mut self, number: usize) {
        self.put(number);
        if number % WRITTEN_TOGETHER == WRITTEN_TOGETHER - 1 {
            self.write_out();
        }
    }

    /// A linearizable range of one key.
    fn range(&mut self, number: usize) {
        let range = Range::of(KeyRange::Single(key(number * 2 % KEYS)));
        let footprint = footprint::read(&range);
        self.ask(|request, deadline| Event::Read {
            request,
            group: GROUP,
            footprint,
            deadline,
        });
        let answer = self.store().try_range_with(&range, Locks::Absent);
        let answer = answer.expect("invariant: memory does not fail");
        let (_, found) = answer
            .expect("invariant: no other thread has the lock")
            .expect("invariant: the shard has all keys");
        assert_eq!(found.kvs.len(), 1);
    }

    /// An event on its way from the newest changes to its watch.
    fn watch_event(&mut self, number: usize) {
        let after = self.watches.upto();
        let changes = self.store().changes(&ChangeQuery {
            keys: None,
            after,
            resolved: Revision(0),
            prev_kv: false,
            retained: false,
            events_max: 1,
            bytes_max: MOST.bytes,
        });
        let changes = changes
            .expect("invariant: memory does not fail")
            .expect("invariant: nothing is compacted");
        let news = News {
            after,
            events: changes.events,
            upto: changes.upto,
            prev_kv: false,
        };
        let concerned = self.watches.publish(news, MOST.bytes);
        let concerned = concerned.expect("invariant: no change is missing");
        let mut rung = 0;
        self.watches.ring(&concerned, &mut |()| rung += 1);
        let batch = self.watches.read(self.places[number], after, MOST);
        let events = batch.expect("invariant: the change is a recent one").events;
        assert_eq!((rung, events.len()), (1, 1));
    }

    /// A renewal of a lease, with a read round of its own.
    fn renew(&mut self, number: usize) {
        self.ask(|request, deadline| Event::Confirm {
            request,
            group: GROUP,
            deadline,
        });
        let lease = LeaseId((number % LEASES) as i64 + 1);
        let ttl = self.store().lease_ttl(lease).expect("invariant: the lease was granted");
        self.lessor.renew(self.now, lease, ttl);
        assert!(self.lessor.left(self.now, lease, ttl) > 0);
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let value = |name: &str| arguments.iter().find_map(|argument| argument.strip_prefix(name));
    // nextest runs only the tests that a binary lists.
    if value("--list").is_some() {
        if value("--ignored").is_none() {
            println!("every_kind_of_work_succeeds: test");
        }
        return ExitCode::SUCCESS;
    }
    let Some(work) = value("--work=") else {
        // All other arguments are those of test harnesses, such as a filter.
        for (_, work) in WORKS {
            let mut cluster = Cluster::new();
            (0..TIMES_IN_TESTS).for_each(|number| work(&mut cluster, number));
        }
        return ExitCode::SUCCESS;
    };
    let work = WORKS.iter().find(|(name, _)| *name == work);
    let times = value("--times=").and_then(|times| times.parse::<usize>().ok());
    let (Some((_, work)), Some(times)) = (work, times) else {
        eprintln!(
            "there are {:?}; for example: --work=put --times=256",
            WORKS.map(|(name, _)| name)
        );
        return ExitCode::FAILURE;
    };
    let mut cluster = Cluster::new();
    (0..times).for_each(|number| work(&mut cluster, number));
    ExitCode::SUCCESS
}
