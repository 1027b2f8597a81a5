//! The effects that gather during a turn, and how a core's output becomes effects.

use super::MultiRaft;
use super::group::removes;
use crate::MultiRaftError;
use crate::effect::{Done, Effect, EntryWork, Item, Refusal};
use crate::envelope::Envelope;
use crate::pending::Stage;
use althing_raft::entry::{Entry, Payload};
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use althing_raft::io::{DropReason, Input, Output, PersistSeq, RequestId, Role, SoftState};
use althing_raft::mark::Mark;
use althing_raft::message::Message;
use althing_raft::mutant::Mutant;
use althing_raft::roster::{Footprint, ReadsState};
use althing_store::codec::ends_batch;
use althing_wal::GroupWrite;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Turn {
    pub(super) effects: Vec<Effect>,
    pub(super) writes: Vec<GroupWrite>,
    pub(super) persists: Vec<(GroupId, PersistSeq)>,
    pub(super) sends: BTreeMap<MemberId, Vec<Message>>,
    /// Groups with something to flush or to schedule.
    pub(super) touched: BTreeSet<GroupId>,
    pub(super) peers: bool,
    pub(super) fatal: Option<MultiRaftError>,
    /// Whether the step under way proposes commands.
    pub(super) proposing: bool,
    /// Proposals that the core certainly did not take; they are held again.
    pub(super) refused: BTreeSet<RequestId>,
}

impl Turn {
    pub(super) fn complete(&mut self, request: RequestId, result: Result<Done, Refusal>) {
        self.effects.push(Effect::Complete { request, result });
    }
}

impl MultiRaft {
    /// Steps the core of a group and handles its output.
    pub(super) fn step(&mut self, now: Now, id: GroupId, input: Input) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.raft.set_busy(self.is_busy);
        let share = group.backlog.allowance(self.config.apply_backlog_bytes_max);
        group.raft.set_apply_backlog_share(share);
        let output = group.raft.step(now, input);
        self.absorb(now, id, output);
    }

    pub(super) fn absorb(&mut self, now: Now, id: GroupId, output: Output) {
        let Output {
            persist,
            mut messages,
            stored,
            apply,
            reads,
            dropped,
            send_snapshot,
            install,
            lost,
            changed,
            next_deadline,
        } = output;
        self.turn.touched.insert(id);
        if let Some(group) = self.groups.get_mut(&id) {
            group.deadline = next_deadline;
            if group.is_paused() {
                messages.clear();
            }
        }
        if let Some(persist) = persist {
            self.turn.writes.push(GroupWrite {
                group: id,
                hard_state: persist.hard_state,
                reset_to: persist.reset_to,
                entries: persist.entries,
            });
            self.turn.persists.push((id, persist.seq));
        }
        for message in messages {
            self.turn.sends.entry(message.to).or_default().push(message);
        }
        self.turn.effects.extend(stored.into_iter().map(Effect::SendStored));
        if let Some(soft) = changed {
            self.changed(now, id, soft);
        }
        if !apply.is_empty() {
            self.apply(id, apply);
        }
        for (request, index) in reads {
            self.read_at(id, request, index);
        }
        for (request, reason) in dropped {
            self.dropped(now, id, request, reason);
        }
        let term = self.groups.get(&id).map(|group| group.soft.term).unwrap_or_default();
        for to in send_snapshot {
            self.turn.effects.push(Effect::SendSnapshot { group: id, to, term });
        }
        if let Some(meta) = install {
            self.turn.effects.push(Effect::Install { group: id, meta });
        }
        if let Some(lost) = lost {
            self.turn.effects.push(Effect::LostEntries { group: id, lost });
            if lost.member == self.config.me {
                self.volume_lost_entries(now);
            }
        }
    }

    /// The groups of a node share one log: if one of them has lost entries, the others may have too.
    pub fn volume_lost_entries(&mut self, now: Now) {
        if !std::mem::replace(&mut self.lost_entries, true) {
            self.tell_all(now, &Input::VolumeLostEntries);
        }
    }

    /// Campaigns in a group that has lost its quorum: see [`althing_raft::Raft::rely_on_survivors`].
    pub fn campaign_among(&mut self, now: Now, id: GroupId, survivors: BTreeSet<MemberId>) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.raft.rely_on_survivors(survivors);
            self.step(now, id, Input::Campaign);
        }
    }

    /// Gives every group an input that concerns the whole node.
    pub(super) fn tell_all(&mut self, now: Now, input: &Input) {
        let groups: Vec<_> = self.groups.keys().copied().collect();
        for id in groups {
            self.step(now, id, input.clone());
        }
    }

    fn changed(&mut self, now: Now, id: GroupId, soft: SoftState) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let before = std::mem::replace(&mut group.soft, soft.clone());
        self.peers_change(now, id, &before.config, &soft.config);
        self.tell_absent(id);
        let led = (before.role == Role::Leader).then_some(before.term);
        if led.is_some_and(|term| soft.role != Role::Leader || soft.term != term) {
            self.abandon_stamps(id);
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        if let Some(leader) = soft.leader {
            if leader != self.config.me {
                for request in std::mem::take(&mut group.transfers) {
                    if self.requests.remove(request).is_some() {
                        self.turn.complete(request, Ok(Done::Transferred { leader }));
                    }
                }
            }
            group.hold_until = Now::default();
            group.read_hold_until = Now::default();
            self.end_requests_to_other_leaders(id, leader, soft.term);
        }
        self.turn.effects.push(Effect::Changed { group: id, soft });
    }

    fn apply(&mut self, id: GroupId, entries: Vec<Entry>) {
        let (me, nonce) = (self.config.me, self.config.nonce);
        let behind_removals = self.config.cut.behind_removals && id != GroupId::META;
        let Some(group) = self.groups.get_mut(&id) else { return };
        let mut items = Vec::with_capacity(entries.len());
        let mut answers = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            let position = entry.position();
            let work = match entry.payload {
                Payload::Noop => EntryWork::Noop,
                Payload::Command(envelope) => match Envelope::decode(envelope) {
                    Ok(envelope) => {
                        let request = RequestId(envelope.sequence);
                        let nonces = envelope.nonce == nonce || Mutant::AnswerOfAnotherBoot.active();
                        let mine = envelope.proposer == me && nonces;
                        let waiter = (mine && self.requests.stage(request, Stage::Committed)).then_some(request);
                        answers.extend(waiter);
                        if ends_batch(&envelope.command) {
                            group.reshaped = position.index;
                        }
                        EntryWork::Command {
                            command: envelope.command,
                            stamp: envelope.stamp,
                            waiter,
                        }
                    }
                    Err(source) => {
                        self.turn.fatal = Some(MultiRaftError::Envelope {
                            group: id,
                            index: position.index,
                            source,
                        });
                        return;
                    }
                },
                Payload::Reads(change) => {
                    let index = position.index;
                    let request = RequestId(change.request.wrapping_sub(nonce.0));
                    if self.requests.stage(request, Stage::Committed) {
                        let early = group.after(index, request, Done::ReadsSet { index });
                        assert!(early.is_none(), "invariant: entry {index} is handed out once");
                    }
                    EntryWork::Reads {
                        state: ReadsState {
                            spec: change.spec,
                            index,
                        },
                    }
                }
                Payload::Config(change) => {
                    group.config = group.config.after(&change.step, position.index);
                    if behind_removals && removes(&change.step) {
                        group.reshaped = position.index;
                    }
                    let request = RequestId(change.request.wrapping_sub(nonce.0));
                    if self.requests.stage(request, Stage::Committed) {
                        // The entry is not applied yet, so the answer always waits.
                        let early = group.after(position.index, request, Done::Configured { index: position.index });
                        assert!(
                            early.is_none(),
                            "invariant: entry {} is handed out once",
                            position.index
                        );
                    }
                    EntryWork::Configure {
                        change,
                        state: group.config.clone(),
                    }
                }
            };
            let item = Item { position, work };
            bytes += item.bytes();
            items.push(item);
        }
        if let Some(last) = items.last().map(|item| item.position) {
            let begins_term = last.term > group.handed_term();
            if !answers.is_empty() && group.soft.role != Role::Leader {
                group.hold_until = Now::default();
            }
            group.handed(last, answers, bytes);
            self.turn.effects.push(Effect::Apply { group: id, items });
            if begins_term {
                self.refuse_proposals_before(id, last.term);
            }
        }
    }

    fn read_at(&mut self, id: GroupId, request: RequestId, index: Index) {
        if self.requests.is(request, Stage::Resolve) {
            return self.leads_since_resolve(id, request, index);
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        if self.requests.is(request, Stage::Confirm) {
            self.requests.remove(request);
            // If leadership was lost meanwhile, the next leader has named the index.
            let result = match group.soft.role {
                Role::Leader => Ok(Done::Read { index }),
                Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate => Err(Refusal::NotLeader {
                    leader: group.soft.leader,
                }),
            };
            return self.turn.complete(request, result);
        }
        if self.requests.contains(request)
            && let Some(done) = group.after(index, request, Done::Read { index })
        {
            self.requests.remove(request);
            self.turn.complete(request, Ok(done));
        }
    }

    fn dropped(&mut self, now: Now, id: GroupId, request: RequestId, reason: DropReason) {
        let retry_at = now.after(self.config.heartbeat_interval);
        let Some(group) = self.groups.get_mut(&id) else { return };
        if self.requests.is(request, Stage::Read) {
            // A read can always be asked again. Its footprint is not kept here, and `All` is always safe.
            group.read_hold_until = retry_at;
            group.reads.push((request, Footprint::All));
            return;
        }
        let refusal = match reason {
            // A proposal that is refused in the step that proposes it has not entered a log.
            DropReason::NoLeader | DropReason::NotLeader | DropReason::LeaderChanged if self.turn.proposing => {
                Mark::ProposalHeldAgain.hit();
                group.hold_until = retry_at;
                self.turn.refused.insert(request);
                return;
            }
            DropReason::NoLeader => Refusal::NoLeader,
            DropReason::NotLeader => Refusal::NotLeader {
                leader: group.soft.leader,
            },
            DropReason::LeaderChanged => Refusal::LeaderChanged,
            DropReason::Overloaded => Refusal::TooManyRequests,
            DropReason::ConfigInFlight => Refusal::ChangeInFlight,
            DropReason::ConfigInvalid => Refusal::ChangeInvalid,
            DropReason::LearnerBehind => Refusal::LearnerBehind,
        };
        if let Some(pending) = self.requests.remove(request) {
            if pending.stage == Stage::Resolve {
                group.revision_allocation.forget(request);
            }
            self.turn.complete(request, Err(refusal));
        }
    }
}
