//! Disks that neither answer nor fail: a network volume that has lost its server, or a full volume.
//!
//! Heartbeats need no disk. So the followers of such a leader notice nothing, while its group no longer acknowledges
//! writes. The leader notices by comparison: other voters have had entries durable for an election timeout that its own
//! disk still lacks. Then it transfers leadership, and steps down if no voter takes it. If the disks of the others are
//! no better, it stays: another leader would need the durable votes of a majority, and under this one linearizable
//! reads go on.
//!
//! A voter that does not hear this leader reports nothing about its disk. But it campaigns, and together with voters
//! that do hear this leader it could elect another one. So it counts as having the whole log.
//!
//! Until its disk answers again, such a member neither campaigns nor grants pre-votes: it could not make the vote that
//! follows durable.
//!
//! A state machine may stall while the log goes on. Writes still commit, and members that apply them answer their own
//! clients. But requests that only the leader can answer wait for its state machine, even where hardly anything is
//! written. The caller reports a stall ([`Input::StoreStands`](crate::io::Input::StoreStands)), and such a leader
//! transfers leadership to a voter that keeps up. It asks one voter after the other; a voter whose state machine stalls
//! too gives leadership back. If none takes it, the leader stays and asks again after a while. It still serves reads of
//! what is applied, and leadership does not go round among members with full volumes. A member whose state machine
//! stalls votes and campaigns as usual, since its log works; so any voter that is left can be elected.
//!
//! A stall that the caller does not report is noticed by the entries that wait for the state machine. A follower then
//! takes no more entries, so that its leader's window fills up. A leader transfers leadership.

use crate::ids::{Index, MemberId, Now};
use crate::io::Role;
use crate::mark::Mark;
use crate::mutant::Mutant;
use crate::progress::Progress;
use crate::raft::{Raft, Transfer};
use std::time::Duration;

/// Election timeouts for which a leader's state machine may stand still while too many bytes wait for it. It is long
/// because one large command delays every member alike.
const STORE_PATIENCE: u32 = 4;
/// For this many election timeouts after a voter has campaigned, it counts as willing to elect another leader: it
/// campaigns again after one or two.
const CANDIDATE_PATIENCE: u32 = 3;
/// Election timeouts until a voter that did not take leadership is asked again. Short enough for an operator to see the
/// effect of freeing space; long beside the one election timeout for which an unanswered offer delays commands.
const OFFER_PAUSE: u32 = 10;

/// What a leader knows about stalls of its own disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stall {
    /// An index, and since when a majority of the other voters has had the log durably up to there, while this member
    /// has not.
    outrun: Option<(Index, Now)>,
    /// Because of a stall, leadership was offered to another voter.
    offered: bool,
    /// The voter that was last offered leadership, for whatever reason, gave it back.
    pub(crate) declined: bool,
}

impl Raft {
    /// Age of the oldest write that is not durable yet.
    pub(crate) fn oldest_write_age(&self) -> Duration {
        let asked = self.oldest_write().unwrap_or(self.now);
        self.now.since(asked)
    }

    /// Whether this member could not make a vote durable, neither for a candidate nor for itself.
    pub(crate) fn cannot_promise(&self) -> bool {
        let stalls = self.role != Role::Leader && self.oldest_write_age() >= self.config.election_timeout;
        if stalls {
            Mark::StalledMemberAbstains.hit();
        }
        stalls && !Mutant::PromiseWithoutDisk.active()
    }

    /// Bytes of committed entries that the state machine has not applied.
    pub(crate) fn apply_backlog_bytes(&self) -> usize {
        self.log.bytes_after(self.applied) - self.log.bytes_after(self.commit)
    }

    /// Lowers the configured bound of these bytes, while other groups of the member have a backlog too.
    pub fn set_apply_backlog_share(&mut self, bytes: usize) {
        self.apply_backlog_share = bytes;
    }

    /// Whether so many bytes wait for the state machine that no more may be added.
    pub(crate) fn apply_lags(&self) -> bool {
        let bytes_max = self.config.apply_backlog_bytes_max.min(self.apply_backlog_share);
        self.apply_backlog_bytes() > bytes_max && !Mutant::TakeWithoutApplying.active()
    }

    /// Whether the voter that this leader last offered leadership gave it back.
    #[must_use]
    pub fn was_declined(&self) -> bool {
        self.stall.declined
    }

    /// Voters that answer, and so could take over leadership.
    pub(crate) fn heirs(&self) -> impl Iterator<Item = (MemberId, &Progress)> {
        let voters = self.members.voters.iter();
        let voters = voters.filter_map(|member| Some((*member, self.progress.get(member)?)));
        voters.filter(|(_, progress)| progress.heard_within(self.config.election_timeout, self.now))
    }

    /// Whether this member gives leadership back: its state machine stalls, so it would have to transfer leadership
    /// again. Not if a configuration change that is in progress here, or is in force already, may end the leader's
    /// vote: that leader must resign, and takes no commands until another member leads.
    pub(crate) fn gives_back(&self, leader: MemberId) -> bool {
        let change = self.log.first_config(self.emitted.next(), self.log.last_index());
        self.lacks_state() || self.store_stands && change.is_none() && self.members.is_voter(leader)
    }

    /// The successor gave leadership back.
    pub(crate) fn on_leadership_declined(&mut self, from: MemberId) {
        let declined = |transfer: &Transfer| transfer.told && transfer.to == from;
        let Some(transfer) = self.transfer.filter(declined) else {
            return;
        };
        if transfer.to_any && self.heirs().any(|(_, progress)| !self.offered_lately(progress)) {
            self.transfer_leader(None);
        } else if !self.resigns {
            // A leader that must resign would ask again at once. It waits instead, as if there had been no answer.
            self.transfer = None;
            self.stall.declined = true;
        }
    }

    /// Whether a voter was offered leadership recently, and did not take it.
    pub(crate) fn offered_lately(&self, progress: &Progress) -> bool {
        let pause = self.config.election_timeout * OFFER_PAUSE;
        progress.offered_at.is_some_and(|at| self.now.since(at) < pause)
    }

    /// Whether a member has campaigned and sent nothing else since, so that it does not hear this leader.
    fn stands(&self, progress: &Progress) -> bool {
        let patience = self.config.election_timeout * CANDIDATE_PATIENCE;
        let stood = progress.stood_at.filter(|at| *at >= progress.last_heard);
        stood.is_some_and(|at| self.now.since(at) < patience) && !Mutant::StallIgnoresCandidates.active()
    }

    /// Whether a member answers, and its disk does too.
    fn keeps_up(&self, progress: &Progress) -> bool {
        let patience = self.config.election_timeout;
        progress.heard_within(patience, self.now) && self.now.since(progress.advanced_at) < patience / 2
    }

    /// Offers leadership to a voter that keeps up and was not asked recently, because this member's state machine
    /// stalls.
    fn offer_leadership(&mut self) {
        let heirs = self.heirs().filter(|(_, progress)| {
            // A voter that has not acknowledged anything to this leader may be gone.
            progress.matched > Index::ZERO && self.keeps_up(progress) && !self.offered_lately(progress)
        });
        let heir = heirs
            .max_by_key(|(_, progress)| progress.matched)
            .map(|(member, _)| member);
        if heir.is_some() && self.transfer.is_none() && !Mutant::LeadWithoutStore.active() {
            Mark::StandingStoreHandsOver.hit();
            self.transfer_leader(heir);
        }
    }

    /// Called at every heartbeat of a leader. Transfers leadership if the leader's disk stalls while those of a
    /// majority without it work, or if its state machine stalls.
    pub(crate) fn watch_disk(&mut self) {
        let patience = self.config.election_timeout;
        let log_stalls = self.log_stalls();
        if self.store_stands && !log_stalls {
            self.stall.offered = false;
            return self.offer_leadership();
        }
        let store_stalls = self.apply_lags() && self.now.since(self.apply_moved_at) >= patience * STORE_PATIENCE;
        if !log_stalls && !store_stalls {
            self.stall.offered = false;
            return;
        }
        let me = self.config.id;
        let works = |voter: MemberId| {
            let progress = self.progress.get(&voter);
            progress.is_some_and(|progress| self.keeps_up(progress) || self.stands(progress))
        };
        // Without this member: a candidate needs the durable votes of a majority.
        let others_work = self.members.is_majority(|voter| voter != me && works(voter));
        if !others_work || self.transfer.is_some() || Mutant::LeadWithoutDisk.active() {
            return;
        }
        if self.stall.offered {
            Mark::StalledLeaderSteppedDown.hit();
            self.become_follower(self.term, None);
        } else {
            Mark::StalledLeaderHandsOver.hit();
            self.stall.offered = true;
            self.transfer_leader(None);
        }
    }

    /// Whether a majority of the other voters has had entries durably for an election timeout that this member's disk
    /// lacks.
    fn log_stalls(&mut self) -> bool {
        let own = self.log.stable().index;
        if let Some((index, since)) = self.stall.outrun
            && own < index
        {
            return self.now.since(since) >= self.config.election_timeout;
        }
        // This member has no progress of its own, so it counts as having nothing.
        let others = self
            .members
            .reached_by_majority(|voter| match self.progress.get(&voter) {
                Some(progress) if self.stands(progress) => self.log.last_index(),
                Some(progress) => progress.matched,
                None => Index::ZERO,
            });
        self.stall.outrun = (others > own).then_some((others, self.now));
        false
    }
}
