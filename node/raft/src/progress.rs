//! What a leader knows about a follower's log. The states are etcd's.

use crate::ids::{Epoch, Index, Now};
use crate::mark::Mark;
use crate::mutant::Mutant;
use std::collections::VecDeque;
use std::time::Duration;

/// Longest wait before a follower that failed to install a snapshot is sent another one. Each attempt reads the whole
/// state, and old revisions are kept while a broken transfer can be resumed; so the wait is longer than that time. It
/// is short enough for an operator to see the effect of freeing space.
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(60);
/// A wait this long is no accident any more: with any usual heartbeat, at least four snapshots in a row have failed.
const SNAPSHOT_WAIT_REFUSES: Duration = Duration::from_secs(10);

/// What may be sent to a follower.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Flow {
    /// It is unknown where the logs agree: one append at a time.
    Probe {
        /// An append is in flight.
        waiting: bool,
    },
    /// Optimistic pipelining: appends are sent before earlier ones are answered.
    Replicate(Window),
    /// The leader's log no longer has the entries that the follower needs.
    Snapshot,
}

/// Appends in flight to one follower, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Window {
    /// Last index and bytes of each append.
    appends: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Window {
    fn push(&mut self, last: Index, bytes: usize) {
        self.appends.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Stops counting the oldest append: it was answered, or is taken for lost.
    pub(crate) fn forget_oldest(&mut self) {
        if let Some((_, bytes)) = self.appends.pop_front() {
            self.bytes -= bytes;
        }
    }

    fn answered(&mut self, last: Index) {
        while self.appends.front().is_some_and(|(oldest, _)| *oldest <= last) {
            self.forget_oldest();
        }
    }
}

/// Replication state of one follower or learner. Invariant: `matched < next` (pitfall P28).
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub(crate) matched: Index,
    pub(crate) next: Index,
    pub(crate) flow: Flow,
    pub(crate) last_heard: Now,
    /// The newest read round that it confirmed.
    pub(crate) round: u64,
    /// When it confirmed that round.
    pub(crate) confirmed_at: Now,
    /// `matched` at the leader's last heartbeat.
    pub(crate) matched_at_beat: Index,
    /// The highest commit index that it was sent.
    pub(crate) commit_told: Index,
    /// A client or a read at the follower waits until this index is known there to be committed.
    pub(crate) awaits: Index,
    /// The newest roster of this term that it is known to have adopted: its copies count for commits under that roster.
    pub(crate) stamp: Option<Epoch>,
    /// The roster that it named in its last answer.
    pub(crate) said: Option<Epoch>,
    /// When its log last grew, or last lacked nothing.
    pub(crate) advanced_at: Now,
    /// Set if it has lost entries: the last index that it had acknowledged.
    pub(crate) lost: Option<Index>,
    /// Last index covered by the last snapshot that it agreed to take; zero while it gets entries from the log.
    pub(crate) covered: Index,
    /// When it last campaigned.
    pub(crate) stood_at: Option<Now>,
    /// When it was last offered leadership.
    pub(crate) offered_at: Option<Now>,
    /// How long to wait after a failed snapshot; doubles with each failure.
    snapshot_wait: Duration,
    /// No snapshot is sent before this moment.
    snapshot_after: Now,
    /// Last entry that was sent by way of the disk, and may still be on that way.
    stored: Index,
}

impl Progress {
    pub(crate) fn new(next: Index, now: Now) -> Self {
        let flow = Flow::Probe { waiting: false };
        Self {
            matched: Index::ZERO,
            next,
            flow,
            last_heard: now,
            round: 0,
            confirmed_at: now,
            matched_at_beat: Index::ZERO,
            commit_told: Index::ZERO,
            awaits: Index::ZERO,
            stamp: None,
            said: None,
            advanced_at: now,
            lost: None,
            covered: Index::ZERO,
            stood_at: None,
            offered_at: None,
            snapshot_wait: Duration::ZERO,
            snapshot_after: Now::default(),
            stored: Index::ZERO,
        }
    }

    /// Whether it was heard within the last `time`.
    pub(crate) fn heard_within(&self, time: Duration, now: Now) -> bool {
        now.since(self.last_heard) < time
    }

    /// It refused a snapshot, or the transfer broke off. The first retries come soon: the follower may be busy with
    /// another snapshot, or may be starting.
    pub(crate) fn snapshot_failed(&mut self, now: Now, heartbeat: Duration) {
        self.snapshot_wait = (self.snapshot_wait * 2).max(heartbeat).min(SNAPSHOT_WAIT_MAX);
        self.snapshot_after = now.after(self.snapshot_wait);
    }

    /// Whether another snapshot may be sent now.
    pub(crate) fn may_get_snapshot(&self, now: Now) -> bool {
        now >= self.snapshot_after
    }

    /// Whether snapshots have failed for so long that the next one will hardly succeed.
    pub(crate) fn refuses_snapshots(&self) -> bool {
        self.snapshot_wait >= SNAPSHOT_WAIT_REFUSES
    }

    /// Called when the cause of failed snapshots may be gone.
    pub(crate) fn forget_failures(&mut self) {
        self.snapshot_wait = Duration::ZERO;
        self.snapshot_after = Now::default();
    }

    pub(crate) fn probe(&mut self) {
        self.next = self.matched.next();
        self.flow = Flow::Probe { waiting: false };
    }

    /// The leader goes on from its log, so the log must keep all entries after `matched`, whatever a snapshot covers.
    fn replicate(&mut self) {
        self.flow = Flow::Replicate(Window::default());
        self.stored = Index::ZERO;
        self.covered = Index::ZERO;
    }

    /// An append up to `last` was handed out whose entries are first read from disk.
    pub(crate) fn sent_stored(&mut self, last: Index, bytes: usize) {
        self.sent(last, bytes);
        self.stored = self.stored.max(last);
    }

    /// Whether such an append is in flight, so that one from memory would overtake it.
    pub(crate) fn awaits_stored(&self) -> bool {
        matches!(self.flow, Flow::Replicate(_)) && self.stored > self.matched
    }

    /// Last index of the leader's log that counts as copied to this follower.
    pub(crate) fn copied(&self) -> Index {
        if Mutant::CommitWhatIsSent.active() {
            self.next.prev()
        } else {
            self.matched
        }
    }

    /// Bytes that another append may carry now; 0 if none may be sent. The first append may always be sent, whatever
    /// its size: an entry over the limit must not block its follower for ever. Each follower and learner has its own
    /// window, so none waits for another.
    pub(crate) fn room(&self, appends_max: usize, bytes_max: usize) -> usize {
        match &self.flow {
            Flow::Probe { waiting: false } => bytes_max.max(1),
            Flow::Replicate(window) if window.appends.is_empty() => bytes_max.max(1),
            Flow::Replicate(window) => {
                let full = window.appends.len() >= appends_max || window.bytes >= bytes_max;
                if full {
                    Mark::WindowFull.hit();
                    return 0;
                }
                bytes_max - window.bytes
            }
            Flow::Probe { waiting: true } | Flow::Snapshot => 0,
        }
    }

    /// An append up to `last` with this many bytes was sent.
    pub(crate) fn sent(&mut self, last: Index, bytes: usize) {
        match &mut self.flow {
            Flow::Probe { waiting } => *waiting = true,
            Flow::Replicate(window) => {
                if last >= self.next {
                    window.push(last, bytes);
                    self.next = last.next();
                }
            }
            Flow::Snapshot => {}
        }
    }

    /// The follower's log matches up to `last`. Returns whether that is new.
    pub(crate) fn accepted(&mut self, last: Index, log_start: Index) -> bool {
        let news = last > self.matched;
        if news {
            self.forget_failures();
        }
        self.matched = self.matched.max(last);
        match &mut self.flow {
            // This answer may be older than the snapshot, which the follower may still be installing. Going back to
            // `matched` would make another snapshot necessary.
            Flow::Probe { .. }
                if self.matched < self.covered && self.covered < self.next && !Mutant::SnapshotOnStaleAck.active() => {}
            Flow::Probe { .. } => {
                self.next = self.matched.next();
                self.replicate();
            }
            Flow::Replicate(window) => {
                window.answered(last);
                self.next = self.next.max(self.matched.next());
            }
            Flow::Snapshot => {
                self.next = self.next.max(self.matched.next());
                if self.matched >= log_start {
                    self.replicate();
                }
            }
        }
        assert!(
            self.matched < self.next,
            "invariant: a follower's next index is beyond what it has"
        );
        news
    }

    /// A learner lacks entries that it had acknowledged. The acknowledgement came late, from an earlier replica of this
    /// member that has left the group. It was about entries from before the learner was added, all committed before its
    /// copies count for anything, but they must be sent again. `agree` is where the logs may meet. Returns whether an
    /// append may be sent now.
    pub(crate) fn lost(&mut self, agree: Index) -> bool {
        Mark::AcknowledgedByPredecessor.hit();
        self.matched = Index::ZERO;
        if self.flow == Flow::Snapshot {
            return false;
        }
        self.next = agree.next();
        self.flow = Flow::Probe { waiting: false };
        true
    }

    /// The follower refused the append after `rejected`; `agree` is where the logs may meet. Returns whether the
    /// refusal is new.
    pub(crate) fn rejected(&mut self, rejected: Index, agree: Index) -> bool {
        // The follower has what it acknowledged, so a refusal of that is stale. Probing again at once would get the
        // same answer for ever, and twice for each message that the network repeats. An append after index 0 is never
        // refused, so such a refusal is stale too.
        let had = rejected <= self.matched;
        match &self.flow {
            Flow::Replicate(_) => {
                if had {
                    Mark::StaleRejection.hit();
                    return false;
                }
                self.probe();
            }
            Flow::Probe { .. } => {
                if had || self.next.prev() != rejected {
                    Mark::StaleRejection.hit();
                    return false;
                }
                self.next = rejected.min(agree.next()).max(self.matched.next());
                self.flow = Flow::Probe { waiting: false };
            }
            Flow::Snapshot => return false,
        }
        assert!(
            self.matched < self.next,
            "invariant: a follower's next index is beyond what it has"
        );
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_full_by_count_or_by_bytes_and_opens_with_each_answer() {
        let mut progress = Progress::new(Index(1), Now(0));
        progress.accepted(Index::ZERO, Index::ZERO);
        assert_eq!(progress.room(3, 100), 100);
        progress.sent(Index(1), 60);
        assert_eq!(progress.room(3, 100), 40);
        progress.sent(Index(2), 40);
        assert_eq!(progress.room(3, 100), 0, "full by bytes");
        progress.accepted(Index(1), Index::ZERO);
        assert_eq!(progress.room(3, 100), 60);
        progress.sent(Index(3), 1);
        progress.sent(Index(4), 1);
        assert_eq!(progress.room(3, 100), 0, "full by count");
        progress.accepted(Index(4), Index::ZERO);
        assert_eq!(progress.room(3, 100), 100);
    }

    #[test]
    fn words_from_before_a_snapshot_ask_for_no_second_one() {
        let mut progress = Progress::new(Index(1), Now(0));
        progress.covered = Index(10);
        // The snapshot has arrived, and installing it takes a while.
        progress.next = Index(11);
        assert!(!progress.accepted(Index::ZERO, Index(8)));
        assert_eq!((progress.next, progress.matched), (Index(11), Index::ZERO));
        assert!(progress.accepted(Index(10), Index(8)));
        assert_eq!((progress.next, progress.matched), (Index(11), Index(10)));
        assert!(matches!(progress.flow, Flow::Replicate(_)));
    }

    #[test]
    fn a_snapshot_covers_nothing_once_the_follower_goes_on_from_the_log() {
        // A second snapshot is on its way, or has broken off, when the follower acknowledges the first one.
        for flow in [Flow::Snapshot, Flow::Probe { waiting: false }] {
            let mut progress = Progress::new(Index(1), Now(0));
            (progress.flow, progress.covered) = (flow, Index(20));
            assert!(progress.accepted(Index(10), Index(10)));
            assert!(matches!(progress.flow, Flow::Replicate(_)));
            assert_eq!((progress.next, progress.covered), (Index(11), Index::ZERO));
        }
    }

    #[test]
    fn an_entry_over_the_byte_limit_travels_alone() {
        let mut progress = Progress::new(Index(1), Now(0));
        progress.accepted(Index::ZERO, Index::ZERO);
        progress.sent(Index(1), 500);
        assert_eq!(progress.room(3, 100), 0);
        progress.accepted(Index(1), Index::ZERO);
        assert_eq!(progress.room(3, 100), 100);
        assert_eq!(progress.room(3, 0), 1, "the first one always may");
    }

    #[test]
    fn broken_rules_are_noticed() {
        assert!(Mutant::SnapshotOnStaleAck.fails(words_from_before_a_snapshot_ask_for_no_second_one));
    }
}
