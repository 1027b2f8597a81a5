//! Voters that have fewer entries than they acknowledged: their volume was set back to an earlier copy, or lost data
//! that it had reported as durable.
//!
//! A leader tells a member only commits that this member has acknowledged (pitfall P29). A member that hears of a
//! commit beyond its log reports this, and the leader checks whether it counts on that copy. If it does, the loss is
//! proven, even if the messages were late: an entry that was acknowledged in a term never leaves the log in that term.
//! A single damaged or stray message proves nothing.
//!
//! Entries may have been committed because of the lost copies, and votes and promises may be lost with them. So the
//! member retires: it neither votes nor acknowledges, and reports its loss to every leader. It must be replaced, as
//! after the loss of its volume.
//!
//! The verdict is about a volume, which may have been a copy. If the member returns with a log that is long enough, the leader
//! counts on it again.

use crate::ids::{Index, MemberId};
use crate::io::{LostEntries, Role};
use crate::mark::Mark;
use crate::message::{Body, Message};
use crate::mutant::Mutant;
use crate::raft::Raft;

impl Raft {
    /// The leader seems to count on entries that this log does not have: report it.
    pub(crate) fn lacks_acknowledged(&mut self, leader: MemberId, acknowledged: Index) {
        self.loss_reported = true;
        let last = self.log.last_index();
        let retired = false;
        let body = Body::LostEntries {
            acknowledged,
            last,
            retired,
        };
        self.send(leader, body);
    }

    pub(crate) fn on_lost_entries(&mut self, from: MemberId, acknowledged: Index, last: Index, retired: bool) {
        if self.role == Role::Leader {
            self.judge_loss(from, acknowledged, last, retired);
        } else if self.leader == Some(from) && acknowledged > self.log.last_index() && self.installing.is_none() {
            if !self.loss_reported {
                // A single message proves nothing: the leader must repeat it when it is asked. It does so if this
                // member restarted before it heard the confirmation.
                self.lacks_acknowledged(from, acknowledged);
                return;
            }
            // The leader has checked its records and confirms the loss.
            self.out.lost = Some(LostEntries {
                member: self.config.id,
                acknowledged,
                last: self.log.last_index(),
            });
            self.retire_for_loss(acknowledged);
        } else if self.leader == Some(from) && self.installing.is_none() && !self.loss_reported {
            // No append after index 0 is ever rejected, so this cannot be mistaken for a late response. Leaders of earlier
            // releases ignore it.
            let (rejected, hint) = (Index::ZERO, self.log.last());
            self.send(from, Body::AppendRejected { rejected, hint });
        }
    }

    /// A follower that was told of a loss responds that its log ends at `last`, and may agree with this one up to `agree`.
    pub(crate) fn on_loss_denied(&mut self, from: MemberId, last: Index, agree: Index) {
        if let Some(progress) = self.progress.get_mut(&from)
            && progress.lost.take_if(|acknowledged| *acknowledged <= last).is_some()
        {
            progress.lost(agree);
            self.review_due = true;
            self.replicate_to(from, true);
        }
    }

    /// A follower reports that it lacks entries that it acknowledged, or that it has retired because of that.
    fn judge_loss(&mut self, from: MemberId, acknowledged: Index, last: Index, retired: bool) {
        let voter = self.members.is_voter(from);
        let Some(progress) = self.progress.get_mut(&from) else {
            return;
        };
        let lacks = last < acknowledged && acknowledged <= progress.matched && progress.lost.is_none();
        if lacks && !voter && !retired {
            // An earlier replica of this learner acknowledged them. A learner's copies do not count yet, and it is sent
            // what it lacks.
            progress.lost(last);
            return;
        }
        let proven = lacks && !Mutant::TrustLostEntries.active();
        if progress.lost.is_none() && (proven || retired) {
            let acknowledged = acknowledged.max(progress.matched);
            progress.lost = Some(acknowledged);
            progress.matched = Index::ZERO;
            progress.stamp = None;
            self.review_due = true;
            self.out.lost = Some(LostEntries {
                member: from,
                acknowledged,
                last,
            });
        }
        if !retired {
            self.tell_loss(from);
        }
    }

    /// If a member has lost entries and still answers, tells it so. Returns whether it has.
    pub(crate) fn tell_loss(&mut self, member: MemberId) -> bool {
        let Some(acknowledged) = self.progress.get(&member).and_then(|progress| progress.lost) else {
            return false;
        };
        let body = Body::LostEntries {
            acknowledged,
            last: Index::ZERO,
            retired: false,
        };
        self.send(member, body);
        true
    }

    /// Stops taking part: the volume of this member has lost entries, perhaps those of other groups.
    pub(crate) fn retire_for_loss(&mut self, acknowledged: Index) {
        Mark::EntriesLost.hit();
        self.lost = Some(acknowledged);
        self.held.clear();
        self.held_now.clear();
        self.become_follower(self.term, None);
    }

    /// The only answer of a retired member: it tells a leader not to count on it.
    pub(crate) fn answer_retired(&mut self, message: &Message, acknowledged: Index) {
        let leads = match &message.body {
            Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Hibernate { .. }
            | Body::Snapshot { .. }
            | Body::Roster { .. } => true,
            Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::Committed { .. }
            | Body::Vote { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::HeartbeatReply { .. }
            | Body::Hibernating { .. }
            | Body::LostEntries { .. }
            | Body::Alive { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Forward { .. }
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoke { .. }
            | Body::Revoked { .. } => false,
        };
        if leads {
            let body = Body::LostEntries {
                acknowledged,
                last: self.log.last_index(),
                retired: true,
            };
            self.send_at(message.from, message.term, body);
        }
    }
}
