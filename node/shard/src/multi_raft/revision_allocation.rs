//! Revisions from a sequencer: the leader holds its group's commands back until each has one.
//!
//! Commands gather while a request to the sequencer is under way. The next request is an allocation for as many
//! revisions as commands wait by then. Revisions are used in the order of the allocations, so that they rise along the
//! log. A command takes revisions only from an allocation that was requested after the command came. An earlier
//! revision could be smaller than that of a write that another shard had acknowledged by then. So no leader keeps
//! revisions in stock.
//!
//! Revisions that were requested and not used are gaps for ever, above all those under way when a leadership ends. The
//! next leader requests later, so its revisions are above all that this one may have put into a log.

use super::{GROUP_TURN_BYTES_MAX, HELD_BYTES_MAX, MultiRaft, PROPOSE_BYTES_MAX, REQUESTS_MAX};
use crate::effect::{AllocationId, Done, Effect, Refusal};
use crate::envelope::Envelope;
use crate::pending::Stage;
use althing_raft::ids::{GroupId, Index, Now};
use althing_raft::io::{Input, RequestId, Role, Witness};
use althing_raft::mark::Mark;
use althing_raft::message::{Body, Message};
use althing_raft::mutant::Mutant;
use althing_raft::roster::Footprint;
use althing_store::ops::Revision;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Most allocations of one group under way. Between sites they overlap the round trips.
pub const ALLOCATIONS_MAX: usize = 4;
/// How long commands gather while an allocation is under way. Within a site its answer comes sooner, and the next one
/// begins at once. Under full load answers take longer. There each allocation costs as much as many commands, because
/// its commands also enter the log, go to the followers and are acknowledged apart from others. Between sites this time
/// is little beside a round trip.
const GATHER_TIME: Duration = Duration::from_millis(5);
/// On a busy member commands gather until the batch before them is applied, but no longer than this.
pub(super) const BUSY_GATHER_TIME_MAX: Duration = Duration::from_millis(200);
/// Most revisions that one allocation requests: one for each request of a whole node.
pub const REVISIONS_PER_ALLOCATION_MAX: u32 = 16_384;
/// Most commands of one group that wait for revisions: all that this node's clients may have under way, and as many
/// from other nodes.
pub const WAITING_COMMANDS_MAX: usize = 2 * REQUESTS_MAX;
const _: () = assert!(REVISIONS_PER_ALLOCATION_MAX as usize >= REQUESTS_MAX);

/// A command that waits for its revision.
struct Waiting {
    /// The client's request at this node; `None` if a follower forwarded the command.
    request: Option<RequestId>,
    /// The command in its envelope, without a revision.
    envelope: Bytes,
    /// The last allocation that was requested before the command came.
    since: AllocationId,
}

/// An allocation under way.
struct Asked {
    count: u32,
    /// Its first revision, kept here while an earlier allocation has no answer.
    first: Option<Revision>,
}

/// A request that waits until all revisions requested before it are applied or given up.
struct Resolve {
    request: RequestId,
    /// The last allocation before the request came.
    upto: AllocationId,
    /// The read index of a round that began after the request came: it proves that this member still led. `None` until
    /// the round ends. 0 if the request itself proves it: what was committed before is in the log, whose end is awaited
    /// anyway.
    led: Option<Index>,
    /// End of the log after the last of these allocations was used.
    end: Option<Index>,
}

/// What the leader of a sequenced group remembers.
#[derive(Default)]
pub(super) struct RevisionAllocation {
    pub(super) on: bool,
    /// Ordered by arrival, so `since` rises.
    waiting: VecDeque<Waiting>,
    bytes: usize,
    allocations: BTreeMap<AllocationId, Asked>,
    /// The newest revision used under this leadership.
    newest: Option<Revision>,
    /// Time of the next request, after the sequencer did not answer.
    ask_at: Now,
    /// Time of the last request.
    asked_at: Now,
    /// See [`BUSY_GATHER_TIME_MAX`].
    awaits_batch: bool,
    resolves: Vec<Resolve>,
}

/// Commands that enter the log with consecutive revisions.
struct Batch {
    own: Vec<(RequestId, Bytes)>,
    forwarded: Vec<Bytes>,
    first: Revision,
}

impl RevisionAllocation {
    /// Bytes of the commands that wait for revisions.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Drops a request that was answered.
    pub(super) fn forget(&mut self, request: RequestId) {
        self.resolves.retain(|resolve| resolve.request != request);
        let before = self.waiting.len();
        self.waiting.retain(|waiting| waiting.request != Some(request));
        if self.waiting.len() < before {
            self.bytes = self.waiting.iter().map(|waiting| waiting.envelope.len()).sum();
        }
    }

    fn push(&mut self, request: Option<RequestId>, envelope: Bytes, since: AllocationId) {
        self.bytes += envelope.len();
        self.waiting.push_back(Waiting {
            request,
            envelope,
            since,
        });
    }

    /// Number of commands that no allocation under way has a revision for.
    fn uncovered(&self) -> usize {
        let Some((newest, _)) = self.allocations.last_key_value() else {
            return self.waiting.len();
        };
        let covered: usize = self.allocations.values().map(|asked| asked.count as usize).sum();
        let earlier = self.waiting.partition_point(|waiting| waiting.since < *newest);
        self.waiting.len() - earlier + earlier.saturating_sub(covered)
    }

    /// Number of revisions that the next allocation requests: for as many commands as enter the log in one turn.
    fn next_count(&self) -> u32 {
        let first = self.waiting.len() - self.uncovered();
        let mut bytes = 0;
        let fits = |waiting: &&Waiting| {
            let fits = bytes < GROUP_TURN_BYTES_MAX;
            bytes += waiting.envelope.len();
            fits
        };
        let count = self.waiting.range(first..).take_while(fits).count();
        u32::try_from(count).map_or(REVISIONS_PER_ALLOCATION_MAX, |count| {
            count.min(REVISIONS_PER_ALLOCATION_MAX)
        })
    }

    /// When to request revisions for commands that wait.
    pub(super) fn ask_deadline(&self) -> Option<Now> {
        let may_ask = self.allocations.len() < ALLOCATIONS_MAX && self.uncovered() > 0;
        let gathered = if self.awaits_batch {
            self.asked_at.after(BUSY_GATHER_TIME_MAX)
        } else if self.allocations.is_empty() {
            Now::default()
        } else {
            self.asked_at.after(GATHER_TIME)
        };
        may_ask.then_some(self.ask_at.max(gathered))
    }

    /// The next allocation and its number of revisions, if a request is due.
    fn ask(&mut self, now: Now, last: &mut AllocationId) -> Option<(AllocationId, u32)> {
        self.ask_deadline().filter(|due| *due <= now)?;
        let count = self.next_count();
        self.asked_at = now;
        last.0 += 1;
        self.allocations.insert(*last, Asked { count, first: None });
        Some((*last, count))
    }

    /// Takes an answer and returns the commands that can enter the log now, in the order of their allocations.
    fn answered(&mut self, allocation: AllocationId, first: Option<Revision>, retry_at: Now) -> Vec<Batch> {
        let Some(asked) = self.allocations.get_mut(&allocation) else {
            // The allocation of an earlier leadership.
            return Vec::new();
        };
        if first.is_some() {
            asked.first = first;
        } else {
            self.allocations.remove(&allocation);
            self.ask_at = retry_at;
        }
        let mut batches = Vec::new();
        while let Some(entry) = self.allocations.first_entry()
            && let Some(first) = entry.get().first
        {
            let (allocation, asked) = entry.remove_entry();
            batches.extend(self.take(allocation, first, asked.count));
        }
        batches
    }

    /// The commands that take this allocation's revisions. Own commands and forwarded ones enter the log separately,
    /// own ones first.
    fn take(&mut self, allocation: AllocationId, first: Revision, count: u32) -> Option<Batch> {
        if self.newest.is_some_and(|newest| first <= newest) {
            // The sequencer served a later allocation before this one. Revisions must rise along the log, so these are
            // not used.
            return None;
        }
        let (mut own, mut forwarded) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let earlier = |waiting: &Waiting| waiting.since < allocation || Mutant::EarlierTicketServes.active();
            if !self.waiting.front().is_some_and(earlier) {
                break;
            }
            let Some(waiting) = self.waiting.pop_front() else { break };
            self.bytes -= waiting.envelope.len();
            match waiting.request {
                Some(request) => own.push((request, waiting.envelope)),
                None => forwarded.push(waiting.envelope),
            }
        }
        let used = i64::try_from(own.len() + forwarded.len()).expect("invariant: at most WAITING_COMMANDS_MAX wait");
        if used > 0 {
            self.newest = Some(Revision(first.0 + used - 1));
        }
        Some(Batch { own, forwarded, first })
    }

    fn under_way(&self, upto: AllocationId) -> bool {
        let oldest = self.allocations.first_key_value();
        oldest.is_some_and(|(oldest, _)| *oldest <= upto) && !Mutant::ResolveForgetsTickets.active()
    }
}

/// Adds the revision to a command in its envelope, which was decoded before the command was held.
fn stamp(envelope: &Bytes, stamp: Revision) -> Bytes {
    let envelope = Envelope::decode(envelope.clone()).expect("invariant: read before it was held");
    let stamp = Some(stamp);
    Envelope { stamp, ..envelope }.encode()
}

impl MultiRaft {
    pub(super) fn sequenced(&mut self, id: GroupId, on: bool) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let before = std::mem::replace(&mut group.revision_allocation.on, on);
        self.turn.touched.insert(id);
        if before && !on {
            self.abandon_stamps(id);
        }
    }

    /// Whether commands of a group wait for revisions at this member.
    fn stamps_here(&self, id: GroupId) -> bool {
        self.groups
            .get(&id)
            .is_some_and(|group| group.revision_allocation.on && group.soft.role == Role::Leader)
    }

    fn needs_stamp(&self, envelope: &Bytes) -> bool {
        Envelope::decode(envelope.clone()).is_ok_and(|envelope| (self.config.needs_stamp)(&envelope.command))
    }

    /// Takes the commands out of a follower's message that must wait for revisions. Returns the rest of the message, if
    /// there is any.
    pub(super) fn keep_for_stamps(&mut self, message: Message) -> Option<Message> {
        let Body::Forward { commands } = &message.body else {
            return Some(message);
        };
        let term = self.groups.get(&message.group).map(|group| group.soft.term);
        if !self.stamps_here(message.group) || term != Some(message.term) {
            // The group is not led or not sequenced here, or the message is of another term: the core handles it.
            return Some(message);
        }
        let commands = commands.iter().cloned();
        let (kept, others): (Vec<_>, Vec<_>) = commands.partition(|command| self.needs_stamp(command));
        let since = self.allocation;
        self.turn.touched.insert(message.group);
        if let Some(group) = self.groups.get_mut(&message.group) {
            let stamps = &mut group.revision_allocation;
            for command in kept {
                if stamps.waiting.len() >= WAITING_COMMANDS_MAX || stamps.bytes + command.len() > HELD_BYTES_MAX {
                    // The core also drops forwarded commands that it cannot take: their client learns at its deadline
                    // that the outcome is unknown.
                    Mark::ForwardDropped.hit();
                } else {
                    stamps.push(None, command, since);
                }
            }
        }
        let body = Body::Forward { commands: others };
        let rest = matches!(&body, Body::Forward { commands } if !commands.is_empty());
        rest.then_some(Message { body, ..message })
    }

    /// Moves the turn's own commands to those that wait for revisions, and requests revisions.
    pub(super) fn gather_for_stamps(&mut self, now: Now, id: GroupId) {
        if !self.stamps_here(id) {
            return;
        }
        let since = self.allocation;
        let Some(group) = self.groups.get_mut(&id) else { return };
        if group.hold_until <= now {
            let held = std::mem::take(&mut group.held);
            group.held_bytes = 0;
            for (request, envelope) in held {
                let needed = self.needs_stamp(&envelope);
                let Some(group) = self.groups.get_mut(&id) else { return };
                if !needed {
                    group.hold(request, envelope);
                } else if self.requests.stage(request, Stage::Stamping) {
                    group.revision_allocation.push(Some(request), envelope, since);
                }
            }
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        let is_under_way =
            !group.revision_allocation.allocations.is_empty() || group.raft.last().index > group.applied.index;
        group.revision_allocation.awaits_batch =
            self.is_busy && is_under_way && group.revision_allocation.bytes < PROPOSE_BYTES_MAX;
        if let Some((allocation, count)) = group.revision_allocation.ask(now, &mut self.allocation) {
            self.turn.effects.push(Effect::Stamp {
                group: id,
                allocation,
                count,
            });
        }
    }

    /// Takes the sequencer's answer: commands enter the log with their revisions.
    pub(super) fn stamped(&mut self, now: Now, id: GroupId, allocation: AllocationId, first: Option<Revision>) {
        let retry_at = now.after(self.config.heartbeat_interval);
        let Some(group) = self.groups.get_mut(&id) else { return };
        self.turn.touched.insert(id);
        for batch in group.revision_allocation.answered(allocation, first, retry_at) {
            self.propose_stamped(now, id, batch);
        }
        self.tickets_used(id);
    }

    fn propose_stamped(&mut self, now: Now, id: GroupId, mut batch: Batch) {
        if let Some(group) = self.groups.get_mut(&id).filter(|group| group.raft.is_transferring()) {
            for envelope in batch.forwarded.drain(..) {
                group.revision_allocation.push(None, envelope, self.allocation);
                group.revision_allocation.ask_at = now.after(self.config.heartbeat_interval);
            }
        }
        let mut next = batch.first;
        let mut revision = || {
            let revision = next;
            next.0 += 1;
            revision
        };
        let (mut plain, mut own) = (Vec::new(), Vec::new());
        for (request, envelope) in batch.own {
            if self.requests.contains(request) {
                own.push((request, stamp(&envelope, revision())));
                plain.push((request, envelope));
            }
        }
        let forwarded: Vec<_> = batch
            .forwarded
            .iter()
            .map(|envelope| stamp(envelope, revision()))
            .collect();
        if !own.is_empty() {
            // Commands that the core does not take wait again and get other revisions.
            self.propose_batch(now, id, own, plain);
        }
        if !forwarded.is_empty() {
            self.step(now, id, Input::Forwarded(forwarded));
        }
    }

    /// The leadership is lost, or the group is sequenced no more. Commands of this node's clients wait for the next
    /// leader. Forwarded commands are dropped, as any message may be lost. Revisions that were requested are never
    /// used.
    pub(super) fn abandon_stamps(&mut self, id: GroupId) {
        if Mutant::StampsOutliveLeadership.active() {
            return;
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        let leader = group.soft.leader;
        let on = group.revision_allocation.on;
        let before = std::mem::replace(
            &mut group.revision_allocation,
            RevisionAllocation {
                on,
                ..RevisionAllocation::default()
            },
        );
        for waiting in before.waiting {
            if let Some(request) = waiting.request
                && self.requests.stage(request, Stage::Held)
            {
                group.hold(request, waiting.envelope);
            }
        }
        for resolve in before.resolves {
            if self.requests.remove(resolve.request).is_some() {
                self.turn.complete(resolve.request, Err(Refusal::NotLeader { leader }));
            }
        }
    }

    pub(super) fn resolve(&mut self, now: Now, request: RequestId, id: GroupId, witness: Witness, deadline: Now) {
        let Some(group) = self.groups.get(&id) else {
            return self.turn.complete(request, Err(Refusal::NoGroup));
        };
        if group.soft.role != Role::Leader {
            let leader = group.soft.leader;
            return self.turn.complete(request, Err(Refusal::NotLeader { leader }));
        }
        let upto = self.allocation;
        let led = group
            .soft
            .led_when_asked(self.config.me, witness)
            .then_some(Index::ZERO)
            .or(Mutant::ResolveUnconfirmed.active().then_some(Index::ZERO));
        if let Some(group) = self.admit(request, id, Stage::Resolve, deadline) {
            group.revision_allocation.resolves.push(Resolve {
                request,
                upto,
                led,
                end: None,
            });
            self.tickets_used(id);
            if led.is_none() {
                self.step(now, id, Input::Read(vec![(request, Footprint::All)]));
            }
        }
    }

    /// A read round confirmed that this member led after the request came.
    pub(super) fn leads_since_resolve(&mut self, id: GroupId, request: RequestId, index: Index) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let mut resolves = group.revision_allocation.resolves.iter_mut();
        if let Some(resolve) = resolves.find(|resolve| resolve.request == request) {
            resolve.led = Some(index);
        }
        self.settle_resolves(id);
    }

    /// The revisions of answered allocations are in the log by now. Requests that waited for these allocations now wait
    /// until the present end of the log is applied.
    fn tickets_used(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let mut resolves = std::mem::take(&mut group.revision_allocation.resolves);
        for resolve in resolves.iter_mut().filter(|resolve| resolve.end.is_none()) {
            if !group.revision_allocation.under_way(resolve.upto) {
                resolve.end = Some(group.raft.last().index);
            }
        }
        group.revision_allocation.resolves = resolves;
        self.settle_resolves(id);
    }

    /// Requests that wait for nothing else are answered once the state machine has applied their index.
    fn settle_resolves(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let mut ready = Vec::new();
        group
            .revision_allocation
            .resolves
            .retain(|resolve| match (resolve.led, resolve.end) {
                (Some(led), Some(end)) => {
                    ready.push((resolve.request, led.max(end)));
                    false
                }
                (Some(_) | None, _) => true,
            });
        for (request, index) in ready {
            if let Some(done) = group.after(index, request, Done::Read { index })
                && self.requests.remove(request).is_some()
            {
                self.turn.complete(request, Ok(done));
            }
        }
    }
}
