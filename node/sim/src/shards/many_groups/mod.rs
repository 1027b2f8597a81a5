//! Many groups on few nodes, without the request layer, and with only the faults that a test causes.
//!
//! It shows what thousands of groups send while they are idle, and how they recover when a node fails. Beside the
//! invariants of every group, it checks that no read misses a write which was acknowledged before the read began.

mod scenes;

pub use scenes::{SCENES, Scene, failing_scenes};

use super::layout::GroupState;
use super::member::nanos;
use crate::one_group::clients::put;
use crate::testbed::conditions::{Conditions, MS};
use crate::world::process::{Process, Said, Waiter};
use crate::world::scenario::Scenario;
use crate::world::{World, task};
use crate::{Profile, Run};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_raft::io::RequestId;
use althing_raft::message::{Body, Message};
use althing_raft::roster::Footprint;
use althing_shard::{Event, Refusal};
use althing_store::codec::encode_command;
use althing_store::ops::{Command, KeyRange, Range};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Time between heartbeats.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// The election timeout.
pub const ELECTION: Duration = Duration::from_millis(1_000);
/// Idle time after which a group hibernates.
pub const HIBERNATE_AFTER: Duration = Duration::from_millis(2_000);
const SEED: u64 = 1;
/// The only key of each group.
const KEY: &str = "value";
/// Every segment of the log begins with the votes of all groups.
const SEGMENT_BYTES_PER_GROUP: u64 = 512;
/// How long a client waits for an answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Messages sent during some time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sent {
    /// Sends: all messages of one turn of a node to one other node.
    pub sends: u64,
    /// Messages in them.
    pub messages: u64,
    /// The part of these that only shows that a node is alive.
    pub alive: u64,
    /// Bytes on the wire.
    pub bytes: u64,
}

impl Sent {
    pub(crate) fn add(&mut self, messages: &[Message], frames: &[Bytes]) {
        let alive = |message: &&Message| matches!(message.body, Body::Alive { .. });
        self.sends += 1;
        self.messages += messages.len() as u64;
        self.alive += messages.iter().filter(alive).count() as u64;
        self.bytes += frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
    }
}

impl fmt::Display for Sent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            sends,
            messages,
            alive,
            bytes,
        } = self;
        write!(
            f,
            "{messages} messages ({alive} of them liveness messages) in {sends} sends, {bytes} bytes"
        )
    }
}

/// Answer to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// A write was applied, or a read may be served: the value in the state.
    Value(u64),
    /// Multi-Raft refused it.
    Refused(Refusal),
}

/// Whether a message is lost.
pub(crate) type Loses = fn(&Message) -> bool;

struct PendingRequest {
    at: MemberId,
    group: GroupId,
    /// The value of a write. For a read, the newest one that was acknowledged when it began.
    value: u64,
    answer: task::Answer<Said>,
}

/// A few nodes, each with a replica of every group.
pub struct Cluster {
    world: World,
    groups: u64,
    requests: u64,
    pending: BTreeMap<RequestId, PendingRequest>,
    answers: BTreeMap<(MemberId, RequestId), Answer>,
    /// The newest value of each group that a client got an answer with.
    acknowledged: BTreeMap<GroupId, u64>,
    violations: Vec<String>,
}

fn value_at(process: &Process, group: GroupId) -> u64 {
    let read = || {
        let (_, found) = process
            .groups
            .get(&group)?
            .range(&Range::of(KeyRange::Single(KEY.into())))
            .ok()?
            .ok()?;
        String::from_utf8_lossy(&found.kvs.first()?.value).parse().ok()
    };
    read().unwrap_or_default()
}

impl Cluster {
    /// This many nodes and groups. All groups exist, and none has a leader yet.
    #[must_use]
    pub fn new(members: u64, groups: u64) -> Self {
        let voters: Vec<_> = (1..=members).map(MemberId).collect();
        let mut scripted = Scenario::scripted(SEED, voters.len());
        scripted.patience = nanos(PATIENCE);
        scripted.conditions = Conditions {
            net_delay: (MS / 2, MS / 2),
            sync_time: (MS, MS),
            apply_time: (1, 1),
            segment_bytes: scripted.conditions.segment_bytes + groups * SEGMENT_BYTES_PER_GROUP,
            ..scripted.conditions
        };
        let mut world = World::under(scripted, Run::of(Profile::Shards, SEED));
        world.tears_state = false;
        world.machine_numbers = voters.iter().copied().zip(0..).collect();
        for (machine, member) in world.machines.iter_mut().zip(&voters) {
            machine.member = *member;
        }
        let states = (1..=groups).map(|group| GroupState::new(GroupId(group), &voters, &[], Vec::new()));
        world.start_with_groups(&states.collect::<Vec<_>>());
        Self {
            world,
            groups,
            requests: 0,
            pending: BTreeMap::new(),
            answers: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            violations: Vec::new(),
        }
    }

    fn machine(&self, member: MemberId) -> usize {
        self.world.machine_of(member).expect("nodes are numbered from 1")
    }

    fn process(&self, member: MemberId) -> Option<&Process> {
        self.world.machines[self.world.machine_of(member)?].process.as_ref()
    }

    fn processes(&self) -> impl Iterator<Item = (MemberId, &Process)> {
        self.world
            .machines
            .iter()
            .filter_map(|machine| Some((machine.member, machine.process.as_ref()?)))
    }

    /// The ids of all groups.
    pub fn group_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.groups).map(GroupId)
    }

    /// All nodes that run.
    #[must_use]
    pub fn running(&self) -> Vec<MemberId> {
        self.processes().map(|(member, _)| member).collect()
    }

    /// Violated guarantees.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// The present time, to measure spans.
    #[must_use]
    pub fn now(&self) -> Now {
        Now(self.world.now)
    }

    /// Starts a node from its disk.
    pub fn start(&mut self, member: MemberId) {
        self.world.start(self.machine(member));
    }

    /// Kills a node. Writes that were not durable are lost.
    pub fn kill(&mut self, member: MemberId) {
        self.world.crash(self.machine(member));
    }

    /// Cuts the link in this direction from now on.
    pub fn cut(&mut self, from: MemberId, to: MemberId) {
        self.world.net.cut(self.machine(from), self.machine(to));
    }

    /// Stops a node for a while. Messages to it wait.
    pub fn hold_up(&mut self, member: MemberId, time: Duration) {
        self.world.pause(self.machine(member), nanos(time));
    }

    /// Loses messages of this kind from now on.
    pub fn lose(&mut self, loses: Loses) {
        self.world.loses = Some(loses);
    }

    /// Repairs all links.
    pub fn heal(&mut self) {
        self.world.net.heal();
        self.world.loses = None;
    }

    /// Messages sent since the last call.
    pub fn take_sent(&mut self) -> Sent {
        std::mem::take(&mut self.world.sent)
    }

    /// A client writes a value into a group.
    pub fn write(&mut self, at: MemberId, group: GroupId, value: u64) -> RequestId {
        let mut command = Vec::new();
        encode_command(&Command::Put(put(KEY, &value.to_string())), &mut command);
        self.request(at, group, value, |request, deadline| Event::Propose {
            request,
            group,
            command: command.into(),
            deadline,
        })
    }

    /// A client reads a group's value.
    pub fn read(&mut self, at: MemberId, group: GroupId) -> RequestId {
        let floor = self.acknowledged.get(&group).copied().unwrap_or_default();
        self.request(at, group, floor, |request, deadline| Event::Read {
            request,
            group,
            footprint: Footprint::All,
            deadline,
        })
    }

    fn request(
        &mut self,
        at: MemberId,
        group: GroupId,
        value: u64,
        event: impl FnOnce(RequestId, Now) -> Event,
    ) -> RequestId {
        self.requests += 1;
        let (request, (promise, answer)) = (RequestId(self.requests), task::promise());
        self.pending.insert(
            request,
            PendingRequest {
                at,
                group,
                value,
                answer,
            },
        );
        self.world
            .ask_multi_raft(self.machine(at), Waiter::Task(promise), event);
        request
    }

    /// The answer to a request at a node, if there is one yet.
    #[must_use]
    pub fn answer(&self, at: MemberId, request: RequestId) -> Option<Answer> {
        self.answers.get(&(at, request)).copied()
    }

    /// Runs for this time.
    pub fn run(&mut self, time: Duration) {
        let end = self.world.now + nanos(time);
        while self.world.queue.keys().next().is_some_and(|(at, _)| *at <= end) {
            self.world.advance();
            self.collect_answers();
        }
        self.world.now = end;
        if self.violations.is_empty() && self.world.broken() {
            self.violations = self.world.outcomes().violations;
        }
    }

    /// Runs until a condition holds, and returns how long that took.
    ///
    /// # Errors
    /// If it does not hold within the limit. The error names the condition.
    pub fn until(&mut self, what: &str, limit: Duration, holds: impl Fn(&Self) -> bool) -> Result<Duration, String> {
        let start = self.now();
        while !holds(self) {
            if self.now().since(start) >= limit {
                return Err(format!("not reached within {limit:?}: {what}"));
            }
            self.run(HEARTBEAT / 4);
        }
        Ok(self.now().since(start))
    }

    /// The leader of a group in the highest term, as far as running nodes know.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<MemberId> {
        Some(self.world.machines[self.world.leader(group)?].member)
    }

    /// Number of groups in which some running node knows no running leader.
    #[must_use]
    pub fn leaderless(&self) -> usize {
        let known = |group: &GroupId| {
            let leader = |process: &Process| self.process(process.status.soft(*group)?.leader?);
            self.processes().all(|(_, process)| leader(process).is_some())
        };
        self.group_ids().filter(|group| !known(group)).count()
    }

    /// Whether every group hibernates on every running node.
    #[must_use]
    pub fn all_asleep(&self) -> bool {
        self.asleep()
            .into_iter()
            .all(|(_, asleep)| asleep as u64 == self.groups)
    }

    /// Number of hibernating groups on each running node.
    #[must_use]
    pub fn asleep(&self) -> Vec<(MemberId, usize)> {
        self.processes()
            .map(|(member, process)| (member, process.multi_raft.hibernating()))
            .collect()
    }

    /// Whether a group hibernates at a node.
    #[must_use]
    pub fn sleeps(&self, at: MemberId, group: GroupId) -> bool {
        self.world
            .view(self.machine(at), group)
            .is_some_and(|view| view.raft.hibernates)
    }

    /// Number of groups whose newest acknowledged value some running node lacks.
    #[must_use]
    pub fn behind(&self) -> usize {
        let lacks = |(group, newest): &(&GroupId, &u64)| {
            self.processes()
                .any(|(_, process)| value_at(process, **group) < **newest)
        };
        self.acknowledged.iter().filter(lacks).count()
    }

    fn collect_answers(&mut self) {
        let answered = self
            .pending
            .iter()
            .filter_map(|(request, pending)| Some((*request, pending.answer.try_take()?)));
        for (request, said) in answered.collect::<Vec<_>>() {
            let PendingRequest { at, group, value, .. } = self.pending.remove(&request).expect("invariant: just seen");
            let (found, floor) = match said {
                Said::Applied(_) => (value, self.acknowledged.insert(group, value).unwrap_or_default()),
                Said::Host(Ok(_)) => (self.process(at).map_or(0, |process| value_at(process, group)), value),
                Said::Host(Err(refusal)) => {
                    self.answers.insert((at, request), Answer::Refused(refusal));
                    continue;
                }
            };
            if found < floor {
                self.world.violation(format!(
                    "{at} answers {found} in group {group}, and {floor} was acknowledged before"
                ));
            }
            self.answers.insert((at, request), Answer::Value(found));
        }
    }
}
