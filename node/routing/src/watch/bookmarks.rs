//! When the client of a stream hears how far its watches are, although there are no changes for it.

use althing_raft::ids::Now;
use althing_store::ops::Revision;
use althing_store::watch::WatchId;
use std::collections::BTreeSet;
use std::time::Duration;

/// Shortest interval between two bookmarks of one watch, as in etcd.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// All streams look at the same moments, if their interval has so many. Waking a thread costs as much as several notifications.
const TICK: Duration = Duration::from_millis(50);
const TICKS_MIN: u32 = 50;

/// The bookmarks of one stream.
pub(super) struct Bookmarks {
    interval: Duration,
    /// When to look which watches are idle.
    due: BTreeSet<(Now, WatchId)>,
    /// The client has asked how far all its watches are.
    asked: bool,
    round: Option<Round>,
}

/// The answer to the client's question, while some watches are not so far yet.
struct Round {
    /// The present revision, taken after the question.
    upto: Revision,
    left: BTreeSet<WatchId>,
}

impl Bookmarks {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval: interval.max(INTERVAL_MIN),
            due: BTreeSet::new(),
            asked: false,
            round: None,
        }
    }

    pub(super) fn interval(&self) -> Duration {
        self.interval
    }

    /// When to look next.
    pub(super) fn next_due(&self) -> Option<Now> {
        let (at, _) = self.due.first()?;
        Some(if self.interval >= TICK * TICKS_MIN {
            at.next_tick(TICK)
        } else {
            *at
        })
    }

    /// Sets when to look at a watch next. `before`: the time that was set for it until now.
    pub(super) fn set_due(&mut self, watch: WatchId, before: Option<Now>, at: Option<Now>) {
        if let Some(before) = before {
            self.due.remove(&(before, watch));
        }
        self.due.extend(at.map(|at| (at, watch)));
    }

    /// A watch to look at now, and when it was due.
    pub(super) fn take_due(&mut self, now: Now) -> Option<(Now, WatchId)> {
        self.due.first().filter(|(at, _)| *at <= now)?;
        self.due.pop_first()
    }

    /// The client asks. Questions that come while one is being answered are one.
    pub(super) fn ask(&mut self) {
        self.asked = true;
    }

    /// Whether the present revision is needed for the client's question.
    pub(super) fn take_question(&mut self) -> bool {
        self.round.is_none() && std::mem::take(&mut self.asked)
    }

    /// The answer comes once these watches have come to this revision.
    pub(super) fn begin_round(&mut self, upto: Revision, watches: BTreeSet<WatchId>) {
        self.round = Some(Round { upto, left: watches });
    }

    /// A new watch. The answer is for all watches, so it waits for this one too; or the question is put again, if the
    /// watch begins only after the revision of the answer.
    pub(super) fn added(&mut self, watch: WatchId, has_started: impl FnOnce(Revision) -> bool) {
        let Some(round) = &mut self.round else { return };
        if has_started(round.upto) {
            round.left.insert(watch);
        } else {
            (self.round, self.asked) = (None, true);
        }
    }

    /// The revision that a watch has to come to for the answer.
    pub(super) fn target(&self, watch: WatchId) -> Option<Revision> {
        let round = self.round.as_ref()?;
        round.left.contains(&watch).then_some(round.upto)
    }

    /// Everything up to a revision was sent to a watch.
    pub(super) fn came_to(&mut self, watch: WatchId, upto: Revision) {
        if let Some(round) = &mut self.round
            && round.upto <= upto
        {
            round.left.remove(&watch);
        }
    }

    /// A watch has ended.
    pub(super) fn removed(&mut self, watch: WatchId) {
        if let Some(round) = &mut self.round {
            round.left.remove(&watch);
        }
    }

    /// Once: the revision that all watches have come to, at least.
    pub(super) fn take_answer(&mut self) -> Option<Revision> {
        self.round.as_ref().filter(|round| round.left.is_empty())?;
        self.round.take().map(|round| round.upto)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: WatchId = WatchId(1);
    const TWO: WatchId = WatchId(2);

    #[test]
    fn the_answer_comes_once_all_watches_are_so_far() {
        let mut bookmarks = Bookmarks::new(Duration::from_secs(1));
        bookmarks.ask();
        assert!(bookmarks.take_question() && !bookmarks.take_question());
        bookmarks.begin_round(Revision(7), [ONE, TWO].into());
        bookmarks.ask();
        assert!(!bookmarks.take_question(), "one at a time");
        bookmarks.came_to(ONE, Revision(7));
        bookmarks.came_to(TWO, Revision(6));
        assert_eq!(
            (bookmarks.target(ONE), bookmarks.target(TWO)),
            (None, Some(Revision(7)))
        );
        assert_eq!(bookmarks.take_answer(), None);
        bookmarks.removed(TWO);
        assert_eq!(bookmarks.take_answer(), Some(Revision(7)));
        assert!(bookmarks.take_answer().is_none() && bookmarks.take_question());
    }

    #[test]
    fn the_answer_waits_for_a_new_watch_unless_that_begins_later() {
        let mut bookmarks = Bookmarks::new(Duration::ZERO);
        bookmarks.added(ONE, |_| false);
        assert!(!bookmarks.take_question());
        bookmarks.begin_round(Revision(7), [ONE].into());
        bookmarks.came_to(ONE, Revision(7));
        bookmarks.added(TWO, |upto| upto == Revision(7));
        assert_eq!(bookmarks.take_answer(), None);
        bookmarks.came_to(TWO, Revision(7));
        assert_eq!(bookmarks.take_answer(), Some(Revision(7)));
        bookmarks.begin_round(Revision(8), [ONE].into());
        bookmarks.added(TWO, |_| false);
        assert!(bookmarks.take_answer().is_none() && bookmarks.take_question());
    }

    #[test]
    fn each_watch_is_looked_at_when_it_is_due() {
        let mut bookmarks = Bookmarks::new(Duration::ZERO);
        bookmarks.set_due(ONE, None, Some(Now(5)));
        bookmarks.set_due(TWO, None, Some(Now(3)));
        bookmarks.set_due(TWO, Some(Now(3)), Some(Now(9)));
        assert_eq!(bookmarks.next_due(), Some(Now(5)));
        assert_eq!(bookmarks.take_due(Now(4)), None);
        assert_eq!(bookmarks.take_due(Now(9)), Some((Now(5), ONE)));
        bookmarks.set_due(TWO, Some(Now(9)), None);
        assert_eq!(bookmarks.next_due(), None);
    }
}
