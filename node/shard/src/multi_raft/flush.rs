//! The commands and reads that have gathered for a group, on their way into its Raft core.

use super::group::Gate;
use super::revision_allocation::BUSY_GATHER_TIME_MAX;
use super::{GATE_TIME_MAX, GROUP_TURN_BYTES_MAX, MultiRaft, PROPOSE_BYTES_MAX};
use crate::pending::Stage;
use althing_raft::ids::{GroupId, Now};
use althing_raft::io::{Input, RequestId, Role};
use althing_raft::message::{Body, Message};
use bytes::Bytes;

impl MultiRaft {
    /// Hands the turn's proposals and reads to the core.
    pub(super) fn flush(&mut self, now: Now, id: GroupId) {
        self.gather_for_stamps(now, id);
        let something = self
            .groups
            .get(&id)
            .is_some_and(|group| !(group.held.is_empty() && group.forwarded.is_empty()));
        if something && !self.gated(now, id) {
            if !self.is_transferring(id) {
                self.flush_forwarded(now, id);
            }
            self.flush_proposals(now, id);
        }
        self.flush_reads(now, id);
        self.end_transfers(id);
        // Proposals that were refused are held again; `schedule` reads from the group when to retry them.
        self.turn.touched.remove(&id);
    }

    /// Whether new commands of a group that this member leads wait, to share the next log write: a write costs about
    /// the same for one command as for hundreds. They wait for the writes that were under way when the first of them
    /// came, but at most [`GATE_TIME_MAX`].
    pub(super) fn gated(&mut self, now: Now, id: GroupId) -> bool {
        let oldest = self.writes.first_key_value().map(|(token, _)| *token);
        let Some(group) = self.groups.get_mut(&id) else {
            return false;
        };
        let gate = match oldest {
            Some(oldest) if group.soft.role == Role::Leader => {
                let gate = *group.gate.get_or_insert(Gate {
                    last: self.token,
                    until: now.after(GATE_TIME_MAX),
                });
                Some(gate).filter(|gate| oldest <= gate.last && now < gate.until)
            }
            Some(_) | None => None,
        };
        group.gate = gate;
        if gate.is_some() {
            self.waiting.insert(id);
        }
        gate.is_some()
    }

    /// Forwarded commands wait for the end of a transfer. If it fails, no new term tells their members that they were dropped.
    pub(super) fn is_transferring(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| group.raft.is_transferring())
    }

    /// Hands waiting forwarded commands to the core as if they had just come. If this member leads no more, the core
    /// treats them as any late message.
    fn flush_forwarded(&mut self, now: Now, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let mut forwarded = std::mem::take(&mut group.forwarded);
        let mut bytes = 0;
        let more = forwarded.iter().position(|message| {
            let enough = bytes >= GROUP_TURN_BYTES_MAX;
            bytes += if enough { 0 } else { forwarded_bytes(message) };
            enough
        });
        group.forwarded_bytes -= bytes;
        group.forwarded = more.map_or_else(Vec::new, |more| forwarded.split_off(more));
        for message in forwarded {
            self.step(now, id, Input::Message(message));
        }
    }

    fn flush_proposals(&mut self, now: Now, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        if group.soft.leader.is_none() || group.hold_until > now {
            return;
        }
        group.held_bytes = 0;
        let mut held = std::mem::take(&mut group.held).into_iter().peekable();
        let mut total = 0;
        while held.peek().is_some() && total < GROUP_TURN_BYTES_MAX {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while let Some((request, command)) =
                held.next_if(|(_, command)| batch.is_empty() || bytes + command.len() <= PROPOSE_BYTES_MAX)
            {
                if self.requests.contains(request) {
                    bytes += command.len();
                    batch.push((request, command));
                }
            }
            total += bytes;
            // The copies share the commands' memory.
            self.propose_batch(now, id, batch.clone(), batch);
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        held.for_each(|(request, command)| group.hold(request, command));
        let has_forwarded_little = group.soft.role != Role::Leader && (1..PROPOSE_BYTES_MAX).contains(&total);
        if self.is_busy && has_forwarded_little && group.revision_allocation.on {
            // Its leader gathers commands too. The wait ends when one of these commits.
            group.hold_until = now.after(BUSY_GATHER_TIME_MAX);
        }
    }

    /// Hands commands to the core. Those that the core does not take are held again, in the form given by `as_it_was`.
    pub(super) fn propose_batch(
        &mut self,
        now: Now,
        id: GroupId,
        batch: Vec<(RequestId, Bytes)>,
        as_it_was: Vec<(RequestId, Bytes)>,
    ) {
        let Some(group) = self.groups.get(&id) else { return };
        for (request, _) in &batch {
            self.requests.stage(*request, Stage::Proposed(group.soft.term));
        }
        self.turn.proposing = true;
        self.step(now, id, Input::Propose(batch));
        self.turn.proposing = false;
        let refused = std::mem::take(&mut self.turn.refused);
        let Some(group) = self.groups.get_mut(&id).filter(|_| !refused.is_empty()) else {
            return;
        };
        for (request, command) in as_it_was {
            if refused.contains(&request) && self.requests.stage(request, Stage::Held) {
                group.hold(request, command);
            }
        }
    }

    fn flush_reads(&mut self, now: Now, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        if group.soft.leader.is_none() || group.read_hold_until > now {
            return;
        }
        group.reads.retain(|(request, _)| self.requests.contains(*request));
        if !group.reads.is_empty() {
            let reads = std::mem::take(&mut group.reads);
            self.step(now, id, Input::Read(reads));
        }
    }
}

/// Bytes of the commands in a message.
pub(super) fn forwarded_bytes(message: &Message) -> usize {
    match &message.body {
        Body::Forward { commands } => commands.iter().map(Bytes::len).sum(),
        Body::PreVote { .. }
        | Body::PreVoteReply { .. }
        | Body::Committed { .. }
        | Body::Vote { .. }
        | Body::VoteReply { .. }
        | Body::Append { .. }
        | Body::AppendAccepted { .. }
        | Body::AppendRejected { .. }
        | Body::Heartbeat { .. }
        | Body::HeartbeatReply { .. }
        | Body::Hibernate { .. }
        | Body::Hibernating { .. }
        | Body::LostEntries { .. }
        | Body::Alive { .. }
        | Body::Snapshot { .. }
        | Body::TimeoutNow
        | Body::ReadIndex { .. }
        | Body::ReadIndexReply { .. }
        | Body::Roster { .. }
        | Body::LeaseRequest { .. }
        | Body::LeaseGrant { .. }
        | Body::Revoke { .. }
        | Body::Revoked { .. } => 0,
    }
}
