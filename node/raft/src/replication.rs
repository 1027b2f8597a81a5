//! Proposals, appends, heartbeats and snapshots (Raft paper, sections 5.3 and 7).

use crate::archive::Stretch;
use crate::entry::{Entry, Payload, SnapshotMeta};
use crate::ids::{Index, LogPosition, MemberId};
use crate::io::{DropReason, RequestId, Role, StoredAppend};
use crate::mark::Mark;
use crate::message::Body;
use crate::mutant::Mutant;
use crate::progress::{Flow, Progress};
use crate::raft::Raft;
use crate::step_scope::{ALL_FOLLOWERS, Followers};
use bytes::Bytes;
use std::time::Duration;

/// How long the leader waits for an append that could carry a new commit index before it sends the index alone. A
/// client that waited for the commit soon sends its next command, and each message less saves a follower a wake-up.
/// Watches at followers see an event this much later.
const NEWS_DELAY: Duration = Duration::from_millis(1);

impl Raft {
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.log.bytes_after(self.commit)
    }

    /// Bytes that may be appended before more of the log commits (pitfall P27).
    fn room(&self) -> usize {
        let max = self.config.uncommitted_bytes_max;
        max.saturating_sub(self.uncommitted_bytes())
    }

    /// Appends a command if it fits into the room, and reduces the room. Returns whether it did.
    fn push_command(&mut self, command: Bytes, room: &mut usize) -> bool {
        let fits = command.len() <= *room;
        if fits {
            *room = room.saturating_sub(Entry::OVERHEAD_BYTES + command.len());
            self.log.push(self.term, Payload::Command(command));
        }
        fits
    }

    pub(crate) fn propose(&mut self, commands: Vec<(RequestId, Bytes)>) {
        self.wake();
        let requests = || commands.iter().map(|(request, _)| *request).collect::<Vec<_>>();
        match (self.role, self.leader) {
            (Role::Leader, _) if self.transfer.is_some() => {
                self.refuse_all(requests(), DropReason::LeaderChanged);
            }
            (Role::Leader, _) => {
                let mut room = self.room();
                for (request, command) in commands {
                    if !self.push_command(command, &mut room) {
                        Mark::ProposalOverLimit.hit();
                        self.drop_request(request, DropReason::Overloaded);
                    }
                }
            }
            (Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate, Some(leader)) => {
                let commands = commands.into_iter().map(|(_, command)| command).collect();
                self.send(leader, Body::Forward { commands });
            }
            (Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate, None) => {
                self.refuse_all(requests(), DropReason::NoLeader);
            }
        }
    }

    /// Appends commands that a follower's clients sent. Commands that cannot be taken are dropped: when its deadline
    /// passes, the client learns that the outcome is unknown.
    pub(crate) fn on_forward(&mut self, commands: Vec<Bytes>) {
        if self.role != Role::Leader || self.transfer.is_some() || self.apply_lags() {
            Mark::ForwardDropped.hit();
            return;
        }
        self.wake();
        let mut room = self.room();
        for command in commands {
            self.push_command(command, &mut room);
        }
        // Their clients wait at followers.
        let last = self.log.last_index();
        self.progress.values_mut().for_each(|progress| progress.awaits = last);
    }

    /// Sends followers the entries that they lack, as far as flow control allows.
    pub(crate) fn replicate(&mut self, followers: Followers) {
        let last = self.log.last_index();
        let lacks = |progress: &Progress| {
            progress.next <= last || (matches!(progress.flow, Flow::Probe { .. }) && progress.matched < last)
        };
        let behind = self.progress.range(followers).filter(|(_, progress)| lacks(progress));
        for peer in behind.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.replicate_to(peer, false);
        }
        self.hurry_transfer();
    }

    /// With `probe`, an append is sent even if it has no entries.
    pub(crate) fn replicate_to(&mut self, peer: MemberId, probe: bool) {
        let mut probe = probe;
        let commit = self.commit_to_tell();
        loop {
            let Some(progress) = self.progress.get_mut(&peer) else {
                return;
            };
            if progress.lost.is_some() {
                return;
            }
            let (last, next) = (self.log.last_index(), progress.next);
            // A probe asks where the logs agree, so it is sent even if it has no entries.
            let asks = probe || (matches!(progress.flow, Flow::Probe { .. }) && progress.matched < last);
            let room = progress.room(self.config.inflight_appends_max, self.config.inflight_bytes_max);
            if (next > last && !asks) || room == 0 {
                return;
            }
            let stretch = self.log.archived(next);
            if stretch.is_some() || progress.awaits_stored() {
                let asks = probe || matches!(progress.flow, Flow::Probe { .. });
                let Some(stretch) = stretch.or_else(|| self.log.nothing_after(next.prev()).filter(|_| asks)) else {
                    // Entries from memory would overtake those that are still being read from disk.
                    return;
                };
                // A probe carries no entries: reading them from disk would be wasted if the follower refuses.
                let stretch = if asks { stretch.without_entries() } else { stretch };
                let Stretch { prev, last, bytes } = stretch;
                progress.sent_stored(last, bytes);
                progress.commit_told = progress.commit_told.max(commit.min(last));
                let entries = Vec::new();
                let message = self.message(peer, self.term, Body::Append { prev, entries, commit });
                self.out.stored.push(StoredAppend { message, last });
                Mark::AppendFromDisk.hit();
                probe = false;
                continue;
            }
            let Some(prev_term) = self.log.term_at(next.prev()) else {
                // Only a peer that answers is worth a snapshot, and after failed snapshots it gets some time. The next
                // step after that, at the latest a heartbeat, tries again.
                let answers = progress.heard_within(self.config.election_timeout, self.now);
                if answers && progress.may_get_snapshot(self.now) {
                    Mark::SnapshotNeeded.hit();
                    progress.flow = Flow::Snapshot;
                    self.out.send_snapshot.push(peer);
                }
                return;
            };
            let prev = LogPosition {
                term: prev_term,
                index: next.prev(),
            };
            let entries = self.log.slice(next, self.config.append_bytes_max.min(room));
            let end = entries.last().map_or(prev.index, |entry| entry.index);
            progress.sent(end, entries.iter().map(Entry::size_bytes).sum());
            progress.commit_told = progress.commit_told.max(commit.min(end));
            self.send(peer, Body::Append { prev, entries, commit });
            probe = false;
        }
    }

    pub(crate) fn broadcast_heartbeat(&mut self) {
        self.heartbeat_deadline = self.next_beat();
        for peer in self.peers() {
            self.heartbeat_to(peer);
        }
    }

    pub(crate) fn heartbeat_to(&mut self, peer: MemberId) {
        let round = self.reads.newest_round();
        let told = self.commit_to_tell();
        if let Some(progress) = self.progress.get_mut(&peer) {
            // Never beyond what the follower is known to have (pitfall P29).
            let commit = if Mutant::HeartbeatBeyondMatch.active() {
                told
            } else {
                told.min(progress.matched)
            };
            progress.commit_told = progress.commit_told.max(commit);
            self.send(peer, Body::Heartbeat { commit, round });
        }
    }

    /// Sends the commit index to followers that no append has told it: at once where a client or a responder waits for
    /// it, otherwise after `NEWS_DELAY`. Unlike a heartbeat this message needs no answer. If it is lost, the next
    /// heartbeat carries the index.
    pub(crate) fn tell_commit(&mut self, followers: Followers) {
        let told = self.commit_to_tell();
        let lacks = |progress: &Progress| told.min(progress.matched) > progress.commit_told;
        let behind = self
            .progress
            .range(followers.clone())
            .filter(|(_, progress)| lacks(progress));
        let behind: Vec<MemberId> = behind.map(|(peer, _)| *peer).collect();
        if behind.is_empty() {
            self.news_at.take_if(|_| followers == ALL_FOLLOWERS);
            return;
        }
        let due = *self.news_at.get_or_insert(self.now.after(NEWS_DELAY)) <= self.now;
        for peer in behind {
            let reads = self.is_responder(peer);
            let Some(progress) = self.progress.get_mut(&peer) else {
                continue;
            };
            let index = told.min(progress.matched);
            let awaited = reads || progress.awaits > progress.commit_told;
            if (due || awaited)
                && let Some(term) = self.log.term_at(index)
            {
                progress.commit_told = index;
                let position = LogPosition { term, index };
                self.send(peer, Body::Committed { position });
            }
        }
        if due {
            self.news_at = None;
        }
    }

    /// A lost append at the end of a pipeline leaves no trace. So a follower that made no progress since the last
    /// heartbeat is sent a probe; if it refuses, the leader goes back to probing.
    pub(crate) fn probe_stalled(&mut self) {
        let last = self.log.last_index();
        for peer in self.peers() {
            let Some(progress) = self.progress.get_mut(&peer) else {
                continue;
            };
            let stalled = progress.matched < last && progress.matched == progress.matched_at_beat;
            progress.matched_at_beat = progress.matched;
            if let Flow::Replicate(window) = &mut progress.flow
                && stalled
            {
                Mark::StalledFollowerProbed.hit();
                window.forget_oldest();
                self.replicate_to(peer, true);
            }
        }
    }

    /// Sends a last append to a member that leaves the configuration: it carries the commit index of the removal.
    pub(crate) fn farewell(&mut self, peer: MemberId) {
        if let Some(progress) = self.progress.get(&peer)
            && let Some(term) = self.log.term_at(progress.next.prev())
        {
            Mark::Farewell.hit();
            let prev = LogPosition {
                term,
                index: progress.next.prev(),
            };
            let entries = self.log.slice(progress.next, self.config.append_bytes_max);
            let commit = self.commit_to_tell();
            self.send(peer, Body::Append { prev, entries, commit });
        }
    }

    pub(crate) fn on_append(&mut self, from: MemberId, prev: LogPosition, entries: Vec<Entry>, commit: Index) {
        self.heard_leader(from);
        if self.installing.is_some() {
            Mark::AppendWhileInstalling.hit();
            return;
        }
        let brings_more = entries.last().is_some_and(|entry| entry.index > self.log.last_index());
        if brings_more && self.apply_lags() {
            // Without an answer the leader's window fills up, and it stops sending. It probes again with every
            // heartbeat.
            Mark::AppendWhileApplyLags.hit();
            return;
        }
        if prev.index < self.commit {
            Mark::AppendBelowCommit.hit();
            self.send_accepted(from, self.commit);
            return;
        }
        if self.log.contains(prev) || Mutant::AppendWithoutMatch.active() {
            let last = entries.last().map_or(prev.index, |entry| entry.index);
            self.log.append_after_match(entries, self.commit);
            self.commit_to(commit.min(last));
            self.send_accepted(from, last);
        } else {
            let hint = self.log.last_at_most(prev.index, prev.term);
            self.send(
                from,
                Body::AppendRejected {
                    rejected: prev.index,
                    hint,
                },
            );
        }
    }

    /// Acknowledges the log up to `last` once it is durable, and names the roster that this member has adopted.
    pub(crate) fn send_accepted(&mut self, leader: MemberId, last: Index) {
        self.acknowledged = self.acknowledged.max(last);
        let stamp = self.stamp();
        let body = Body::AppendAccepted { last, stamp };
        if Mutant::AckBeforePersist.active() {
            self.send(leader, body);
        } else {
            self.send_durable(leader, body);
        }
    }

    /// The leader tells how much of this log is committed. It never names an entry that this member has not
    /// acknowledged. So if the entry is missing, either this member has lost it, or the message was meant for an
    /// earlier replica of this member that left the group.
    pub(crate) fn hear_commit(&mut self, leader: MemberId, index: Index) {
        if self.installing.is_some() {
            return;
        }
        if index <= self.log.last_index() {
            self.commit_to(index);
        } else {
            self.lacks_acknowledged(leader, index);
        }
    }

    pub(crate) fn commit_to(&mut self, index: Index) {
        if index > self.commit {
            assert!(
                index <= self.log.last_index(),
                "the leader commits {index}, which this log does not have"
            );
            self.commit = index;
        }
    }

    pub(crate) fn on_append_accepted(&mut self, from: MemberId, last: Index) {
        if self.role != Role::Leader {
            return;
        }
        assert!(
            last <= self.log.last_index(),
            "{from} accepted {last}, which its leader never wrote"
        );
        let log_start = self.log.oldest().index;
        let Some(progress) = self.progress.get_mut(&from).filter(|progress| progress.lost.is_none()) else {
            return;
        };
        if progress.accepted(last, log_start) {
            progress.advanced_at = self.now;
            self.advance_commit();
        }
    }

    pub(crate) fn on_append_rejected(&mut self, from: MemberId, rejected: Index, hint: LogPosition) {
        if self.role != Role::Leader {
            return;
        }
        // The last index where both logs may agree.
        let agree = self.log.may_agree(hint);
        if rejected == Index::ZERO {
            self.on_loss_denied(from, hint.index, agree);
            return;
        }
        let voter = self.members.is_voter(from);
        let Some(progress) = self.progress.get_mut(&from).filter(|progress| progress.lost.is_none()) else {
            return;
        };
        let news = if !voter && hint.index < progress.matched {
            progress.lost(agree)
        } else {
            progress.rejected(rejected, agree)
        };
        if news {
            self.replicate_to(from, true);
        }
    }

    pub(crate) fn on_heartbeat(&mut self, from: MemberId, commit: Index, round: u64) {
        self.heard_leader(from);
        self.hear_commit(from, commit);
        let stamp = self.stamp();
        self.send(from, Body::HeartbeatReply { round, stamp });
    }

    pub(crate) fn on_heartbeat_reply(&mut self, from: MemberId, round: u64) {
        if self.role != Role::Leader || self.tell_loss(from) {
            return;
        }
        let Some(progress) = self.progress.get_mut(&from) else {
            return;
        };
        let round = if Mutant::ReadByOldRound.active() {
            self.reads.newest_round()
        } else {
            round
        };
        if round > progress.round {
            (progress.round, progress.confirmed_at) = (round, self.now);
        }
        if let Flow::Probe { waiting } = &mut progress.flow {
            // The append or its answer may be lost, so the next one may be sent.
            *waiting = false;
        }
        self.confirm_rounds();
    }

    pub(crate) fn on_snapshot(&mut self, from: MemberId, meta: SnapshotMeta) {
        self.heard_leader(from);
        if self.installing.is_some() || self.restore_state(&meta) {
            return;
        }
        if self.log.contains(meta.position) && !Mutant::SnapshotOverLongerLog.active() {
            Mark::SnapshotOfKnownEntries.hit();
            // The log has all entries of the snapshot, and perhaps acknowledged ones after them that a reset would lose
            // (pitfall P13).
            self.commit_to(meta.position.index);
        }
        if meta.position.index <= self.commit {
            self.send_accepted(from, self.commit);
            return;
        }
        self.installing = Some(meta.clone());
        self.out.install = Some(meta);
    }

    /// A transfer may begin after the follower has gone back to the log. The follower needs the entries then.
    pub(crate) fn on_snapshot_begun(&mut self, to: MemberId, covers: Index) {
        if let Some(progress) = self.progress.get_mut(&to)
            && progress.flow == Flow::Snapshot
        {
            progress.covered = covers;
        }
    }

    pub(crate) fn on_snapshot_sent(&mut self, to: MemberId, covered: Option<Index>) {
        if self.role != Role::Leader {
            return;
        }
        let Some(progress) = self.progress.get_mut(&to) else {
            return;
        };
        if progress.flow == Flow::Snapshot {
            progress.probe();
            match covered {
                Some(covered) => progress.next = progress.next.max(covered.next()),
                None => progress.snapshot_failed(self.now, self.config.heartbeat_interval),
            }
        }
    }

    pub(crate) fn on_unreachable(&mut self, peer: MemberId) {
        if let Some(progress) = self.progress.get_mut(&peer) {
            // The next connection may reach another process, with a larger volume.
            progress.forget_failures();
            if matches!(progress.flow, Flow::Replicate(_)) {
                progress.probe();
            }
        }
    }
}
