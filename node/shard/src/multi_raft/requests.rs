//! Requests of clients and operators: multi-Raft admits each of them, or answers it at once.

use super::group::Group;
use super::{
    GROUP_BYTES_MIN, GROUP_BYTES_RESERVED, GROUP_REQUESTS_RESERVED, HELD_BYTES_MAX, MultiRaft, REQUESTS_MAX,
    RESERVED_BYTES_MAX,
};
use crate::effect::{Done, Refusal};
use crate::envelope::Envelope;
use crate::pending::Stage;
use althing_raft::entry::{ConfigChange, ConfigStep, ReadsChange};
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use althing_raft::io::{Input, RequestId, Role};
use althing_raft::roster::{Footprint, ReadSpec};
use bytes::Bytes;

impl MultiRaft {
    /// Admits a request, or answers it at once and returns `None`.
    pub(super) fn admit(&mut self, request: RequestId, id: GroupId, stage: Stage, deadline: Now) -> Option<&mut Group> {
        self.admit_sized(request, id, stage, deadline, 0)
    }

    /// The same for a command of `bytes`. A group with little under way is admitted whatever load the other groups
    /// have.
    fn admit_sized(
        &mut self,
        request: RequestId,
        id: GroupId,
        stage: Stage,
        deadline: Now,
        bytes: usize,
    ) -> Option<&mut Group> {
        let me = self.config.me;
        let (count, in_group) = self.requests.size_of(id);
        let many = self.requests.len() >= REQUESTS_MAX && count >= GROUP_REQUESTS_RESERVED;
        let excess = (self.requests.bytes() + bytes).saturating_sub(self.config.request_bytes_max);
        let reserved = if excess > RESERVED_BYTES_MAX {
            GROUP_BYTES_MIN
        } else {
            GROUP_BYTES_RESERVED
        };
        let large = excess > 0 && in_group + bytes > reserved && bytes > 0;
        let needs_vote = !(self.serves_without_vote && id == GroupId::META);
        let refusal = match self.groups.get(&id) {
            None => Some(Refusal::NoGroup),
            Some(group) if needs_vote && group.soft.config.learners.contains(&me) => Some(Refusal::Learner),
            Some(group) if !group.soft.config.contains(me) => Some(Refusal::NotMember),
            Some(_) if many || large => Some(Refusal::TooManyRequests),
            Some(_) => None,
        };
        if let Some(refusal) = refusal {
            self.turn.complete(request, Err(refusal));
            return None;
        }
        self.requests.insert(request, id, stage, deadline, bytes);
        self.turn.touched.insert(id);
        self.groups.get_mut(&id)
    }

    pub(super) fn propose(&mut self, request: RequestId, id: GroupId, command: Bytes, deadline: Now) {
        let full = self.groups.get(&id).is_some_and(|group| {
            group.held_bytes + group.revision_allocation.bytes() + command.len() > HELD_BYTES_MAX
                || group.backlog.bytes() > group.backlog.allowance(self.config.apply_backlog_bytes_max)
        });
        if full {
            return self.turn.complete(request, Err(Refusal::TooManyRequests));
        }
        let (proposer, nonce) = (self.config.me, self.config.nonce);
        if let Some(group) = self.admit_sized(request, id, Stage::Held, deadline, command.len()) {
            group.hold(
                request,
                Envelope {
                    proposer,
                    nonce,
                    sequence: request.0,
                    stamp: None,
                    command,
                }
                .encode(),
            );
        }
    }

    /// Begins a read round for a request that asks whether this member leads.
    pub(super) fn confirm(&mut self, now: Now, request: RequestId, id: GroupId, deadline: Now) {
        let Some(group) = self.groups.get(&id) else {
            return self.turn.complete(request, Err(Refusal::NoGroup));
        };
        if group.soft.role != Role::Leader {
            let leader = group.soft.leader;
            return self.turn.complete(request, Err(Refusal::NotLeader { leader }));
        }
        // Admitted under any load: each keyspace has one at a time, and no lease is renewed without it.
        self.requests.insert(request, id, Stage::Confirm, deadline, 0);
        self.turn.touched.insert(id);
        self.step(now, id, Input::Read(vec![(request, Footprint::All)]));
    }

    /// The request's number in a configuration entry. The nonce keeps the numbers of other boots and members apart.
    fn config_request(&self, request: RequestId) -> u64 {
        self.config.nonce.0.wrapping_add(request.0)
    }

    #[expect(clippy::too_many_arguments, reason = "the fields of one event")]
    pub(super) fn configure(
        &mut self,
        now: Now,
        request: RequestId,
        id: GroupId,
        step: ConfigStep,
        context: Bytes,
        expected: Option<Index>,
        deadline: Now,
    ) {
        let Some(group) = self.groups.get(&id) else {
            return self.turn.complete(request, Err(Refusal::NoGroup));
        };
        let current = group.soft.config.index;
        if group.soft.role != Role::Leader {
            let leader = group.soft.leader;
            return self.turn.complete(request, Err(Refusal::NotLeader { leader }));
        }
        if expected.is_some_and(|expected| expected != current) {
            return self.turn.complete(request, Err(Refusal::Conflict { current }));
        }
        if matches!(step, ConfigStep::AddLearner(member) if !group.soft.config.contains(member))
            && group.holds_reshaping()
        {
            // The log must first be compacted past the entry.
            return self.turn.complete(request, Err(Refusal::ChangeInFlight));
        }
        let change = ConfigChange {
            request: self.config_request(request),
            step,
            context,
        };
        let me = self.config.me;
        if self.admit(request, id, Stage::Sent(me), deadline).is_some() {
            self.step(now, id, Input::ProposeConfig(request, change));
        }
    }

    pub(super) fn set_reads(&mut self, now: Now, request: RequestId, id: GroupId, spec: ReadSpec, deadline: Now) {
        let Some(group) = self.groups.get(&id) else {
            return self.turn.complete(request, Err(Refusal::NoGroup));
        };
        if group.soft.role != Role::Leader {
            let leader = group.soft.leader;
            return self.turn.complete(request, Err(Refusal::NotLeader { leader }));
        }
        if let Err(error) = group.raft.validate_reads(&spec) {
            return self.turn.complete(request, Err(Refusal::SpecInvalid(error)));
        }
        let change = ReadsChange {
            request: self.config_request(request),
            spec,
        };
        let me = self.config.me;
        if self.admit(request, id, Stage::Sent(me), deadline).is_some() {
            self.step(now, id, Input::ProposeReads(request, change));
        }
    }

    pub(super) fn transfer(&mut self, now: Now, request: RequestId, id: GroupId, to: Option<MemberId>, deadline: Now) {
        let me = self.config.me;
        let Some(group) = self.groups.get(&id) else {
            return self.turn.complete(request, Err(Refusal::NoGroup));
        };
        let voters = &group.soft.config.voters;
        let possible = match to {
            Some(to) => voters.contains(&to),
            None => voters.iter().any(|voter| *voter != me),
        };
        let answer = if group.soft.role != Role::Leader {
            Some(Err(Refusal::NotLeader {
                leader: group.soft.leader,
            }))
        } else if !possible {
            Some(Err(Refusal::BadTransferee))
        } else if to == Some(me) {
            Some(Ok(Done::Transferred { leader: me }))
        } else {
            None
        };
        if let Some(answer) = answer {
            return self.turn.complete(request, answer);
        }
        if let Some(group) = self.admit(request, id, Stage::Transfer, deadline) {
            group.transfers.push(request);
            self.step(now, id, Input::TransferLeader(to));
        }
    }

    /// The successor has answered that it cannot lead: its transfer requests need not wait.
    pub(super) fn end_transfers(&mut self, id: GroupId) {
        let declined = |group: &&mut Group| group.soft.role == Role::Leader && group.raft.was_declined();
        let Some(group) = self.groups.get_mut(&id).filter(declined) else {
            return;
        };
        for request in std::mem::take(&mut group.transfers) {
            if self.requests.remove(request).is_some() {
                self.turn.complete(request, Err(Refusal::Timeout));
            }
        }
    }
}
