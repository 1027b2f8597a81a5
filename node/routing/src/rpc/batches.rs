//! Requests of one kind to one group, in few calls: those that come while a call is under way go together in the next
//! one.

use althing_raft::ids::{GroupId, MemberId};
use althing_store::KeyspaceError;
use std::collections::{BTreeMap, VecDeque};

/// Calls to one group under way: with a second one, a request waits for half a round trip on average before its own call
/// begins.
const UNDER_WAY_MAX: usize = 2;

/// The requests that wait for one group.
pub(crate) struct Batches<T> {
    waiting: VecDeque<T>,
    /// Tasks that make the calls. Each ends when nothing waits.
    under_way: usize,
    under_way_max: usize,
    /// The group's replicas, as of the last request. Under load a task runs for hours, and the group may move meanwhile.
    replicas: Vec<MemberId>,
}

impl<T> Default for Batches<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            under_way: 0,
            under_way_max: UNDER_WAY_MAX,
            replicas: Vec::new(),
        }
    }
}

impl<T> Batches<T> {
    /// Adds a request to the group with these replicas. Says whether a task must begin that calls [`Batches::take`] until
    /// there is nothing.
    ///
    /// # Errors
    /// `TooManyRequests` if `max` requests wait already.
    pub(crate) fn add(&mut self, request: T, replicas: &[MemberId], max: usize) -> Result<bool, KeyspaceError> {
        replicas.clone_into(&mut self.replicas);
        if self.waiting.len() >= max {
            return Err(KeyspaceError::TooManyRequests);
        }
        self.waiting.push_back(request);
        let begins = self.under_way < self.under_way_max;
        self.under_way += usize::from(begins);
        Ok(begins)
    }

    /// A busy member makes one call at a time.
    pub(crate) fn set_busy(&mut self, is_busy: bool) {
        self.under_way_max = if is_busy { 1 } else { UNDER_WAY_MAX };
    }

    /// Whether no task makes calls. Then no request waits either.
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way == 0
    }

    /// [`Batches::take`] for one group of many. An idle one is forgotten, because shards come and go.
    pub(crate) fn take_of(
        all: &mut BTreeMap<GroupId, Self>,
        group: GroupId,
        max: usize,
    ) -> Option<(Vec<T>, Vec<MemberId>)> {
        let batches = all.get_mut(&group)?;
        let next = batches.take(max);
        if batches.is_idle() {
            all.remove(&group);
        }
        next
    }

    /// The requests for the next call, at most `max`, and the replicas to ask. `None`: the task must end.
    pub(crate) fn take(&mut self, max: usize) -> Option<(Vec<T>, Vec<MemberId>)> {
        if self.waiting.is_empty() || self.under_way > self.under_way_max {
            self.under_way -= 1;
            return None;
        }
        let batch: Vec<T> = if self.waiting.len() <= max {
            std::mem::take(&mut self.waiting).into()
        } else {
            self.waiting.drain(..max).collect()
        };
        Some((batch, self.replicas.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: [MemberId; 1] = [MemberId(1)];
    const NEW: [MemberId; 2] = [MemberId(2), MemberId(3)];

    #[test]
    fn a_task_that_runs_for_long_asks_the_replicas_that_the_group_has_by_now() {
        let mut batches = Batches::default();
        assert_eq!(batches.add("a", &OLD, 9), Ok(true));
        assert_eq!(batches.add("b", &OLD, 9), Ok(true));
        assert_eq!(batches.take(9), Some((vec!["a", "b"], OLD.to_vec())));
        assert_eq!(batches.add("c", &OLD, 9), Ok(false), "two tasks run already");
        // The group has moved. Also a request that is refused says so.
        assert_eq!(batches.add("d", &NEW, 1), Err(KeyspaceError::TooManyRequests));
        assert_eq!(batches.take(9), Some((vec!["c"], NEW.to_vec())));
        assert!(!batches.is_idle());
        assert_eq!((batches.take(9), batches.take(9)), (None, None));
        assert!(batches.is_idle());
        assert_eq!(batches.add("e", &NEW, 9), Ok(true), "both tasks have ended");
    }

    #[test]
    fn a_member_that_gets_busy_keeps_one_task() {
        let mut batches = Batches::default();
        assert_eq!(
            [1, 2].map(|request| batches.add(request, &OLD, 9)),
            [Ok(true), Ok(true)]
        );
        batches.set_busy(true);
        assert_eq!(batches.take(9), None);
        assert_eq!(batches.add(3, &OLD, 9), Ok(false));
        assert_eq!(batches.take(9), Some((vec![1, 2, 3], OLD.to_vec())));
    }

    #[test]
    fn what_does_not_fit_into_a_call_goes_into_the_next_one() {
        let mut batches = Batches::default();
        for request in 0..5 {
            batches.add(request, &OLD, 9).unwrap();
        }
        let mut next = || batches.take(2).map(|(batch, _)| batch);
        assert_eq!(
            [next(), next(), next()],
            [Some(vec![0, 1]), Some(vec![2, 3]), Some(vec![4])]
        );
        assert_eq!(next(), None);
    }
}
