//! Reads from the history of a shard, for watches that are behind.
//!
//! Watches that wait for the same changes share one read. Few reads of a shard are under way at a time, and the others
//! take their turn. So many watches that are behind delay neither writes nor the watches that are not.

use crate::platform::Platform;
use crate::task::{Task, Work};
use crate::watch::bell::Bell;
use crate::watch::feed::Feed;
use crate::watch::message::ChangesRequest;
use crate::watch::{Job, RETRY_PAUSE, Watches};
use althing_shard::watch::{Batch, Keys};
use althing_store::KeyspaceError;
use althing_store::ops::{KeyRange, Revision};
use althing_store::watch::SharedEvent;
use althing_store::{Changes, ChangesEnd};
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Reads of one shard under way: with a second one, the disk and this thread work at the same time.
const READS_MAX: usize = 2;
/// How long a read waits if there is nothing yet: the replica that was asked is behind the one that was read before.
const READ_WAIT: Duration = Duration::from_secs(1);

/// What came of a read.
#[derive(Clone)]
pub(super) enum Past {
    /// The first changes after the revision.
    Changes(Arc<Batch>),
    /// They are compacted: history begins at this revision.
    Compacted(Revision),
    /// This revision can never fit into memory.
    TooLarge(Revision),
    /// There is no memory for them now.
    NoMemory(KeyspaceError),
    /// No replica answered, or the shard has other keys now. The watch looks at its feed, and asks again.
    Failed,
}

/// What is read: equal reads are one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    keys: Keys,
    after: Revision,
    prev_kv: bool,
    retained: bool,
}

/// A watch that waits for a read. Its bell is rung when this is dropped, so it looks again also if there is no answer.
struct Waiting {
    answer: Option<oneshot::Sender<Past>>,
    bell: Arc<Bell>,
}

impl Waiting {
    fn new(answer: oneshot::Sender<Past>, bell: &Arc<Bell>) -> Self {
        Self {
            answer: Some(answer),
            bell: Arc::clone(bell),
        }
    }

    /// Whether the watch has gone.
    fn is_over(&self) -> bool {
        self.answer.as_ref().is_none_or(oneshot::Sender::is_canceled)
    }

    fn answer(mut self, past: Past) {
        if let Some(answer) = self.answer.take() {
            // The watch may have gone just now.
            let _ = answer.send(past);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        // First, so that the watch sees that no answer comes.
        drop(self.answer.take());
        self.bell.ring();
    }
}

/// The reads of one shard that are to be made.
#[derive(Default)]
pub(super) struct History(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    waiting: BTreeMap<Read, (KeyRange, Vec<Waiting>)>,
    line: VecDeque<Read>,
    under_way: usize,
    /// A task that read has panicked.
    panicked: bool,
}

/// A task that reads. If it panics, the watches that waited for it have another one begin.
struct Reader<'a>(&'a History);

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.abandon();
        }
    }
}

impl History {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock()
    }

    /// Adds a watch; `true` if a task must begin to read.
    fn add(&self, read: Read, keys: &KeyRange, waiting: Waiting) -> bool {
        let mut reads = self.reads();
        if let Some((_, same)) = reads.waiting.get_mut(&read) {
            same.push(waiting);
            return false;
        }
        reads.waiting.insert(read.clone(), (keys.clone(), vec![waiting]));
        reads.line.push_back(read);
        let begins = reads.under_way < READS_MAX;
        reads.under_way += usize::from(begins);
        begins
    }

    /// The next read that a watch still waits for; `None` ends the task that reads.
    fn next(&self) -> Option<(Read, KeyRange, Vec<Waiting>)> {
        // Dropped after the lock, because that rings.
        let mut gone = Vec::new();
        let mut reads = self.reads();
        while let Some(read) = reads.line.pop_front() {
            if let Some((keys, mut waiting)) = reads.waiting.remove(&read) {
                gone.extend(waiting.extract_if(.., |waiting| waiting.is_over()));
                if !waiting.is_empty() {
                    return Some((read, keys, waiting));
                }
            }
        }
        reads.under_way -= 1;
        None
    }

    /// A task has panicked. Without another one, those that wait have to ask again.
    fn abandon(&self) {
        let mut reads = self.reads();
        reads.under_way -= 1;
        reads.panicked = true;
        if reads.under_way == 0 {
            reads.line.clear();
            let abandoned = std::mem::take(&mut reads.waiting);
            drop(reads);
            drop(abandoned);
        }
    }

    /// Whether a task has panicked since this was asked last.
    fn take_panic(&self) -> bool {
        std::mem::take(&mut self.reads().panicked)
    }
}

fn batch(changes: Changes) -> Batch {
    let events = changes.events.into_iter();
    Batch {
        events: events.map(|event| Arc::new(SharedEvent::new(event))).collect(),
        upto: changes.upto,
    }
}

impl<P: Platform> Watches<P> {
    /// Has the first changes of some keys after a revision read, with the keys before them or not, and from retained history
    /// or not. The bell is rung when they are there.
    pub(super) fn read_history(
        self: &Arc<Self>,
        feed: &Arc<Feed>,
        keys: &KeyRange,
        after: Revision,
        prev_kv: bool,
        retained: bool,
        bell: &Arc<Bell>,
    ) -> oneshot::Receiver<Past> {
        let (answer, past) = oneshot::channel();
        let read = Read {
            keys: Keys::of(keys),
            after,
            prev_kv,
            retained,
        };
        if feed.history.add(read, keys, Waiting::new(answer, bell)) {
            let (watches, feed) = (Arc::clone(self), Arc::clone(feed));
            self.platform.spawn(Task(Work::Watch(Job::History { watches, feed })));
        }
        past
    }

    /// Reads until no watch waits any more.
    pub(super) async fn run_history(&self, feed: &Feed) {
        let _reader = Reader(&feed.history);
        if feed.history.take_panic() {
            // It may well panic again.
            self.platform.sleep(RETRY_PAUSE).await;
        }
        while let Some((read, keys, waiting)) = feed.history.next() {
            let request = ChangesRequest {
                group: feed.group,
                keys: Some(keys),
                after: Some(read.after),
                prev_kv: read.prev_kv,
                retained: read.retained,
                resolved: feed.resolved(),
                wait: READ_WAIT,
            };
            let past = match self.changes(request).await {
                Ok(Ok(changes)) => Past::Changes(Arc::new(batch(changes))),
                Ok(Err(ChangesEnd::Compacted(revision))) => Past::Compacted(revision),
                Ok(Err(ChangesEnd::TooLarge(revision))) => Past::TooLarge(revision),
                Err(refusal @ KeyspaceError::MemoryLimit { .. }) => Past::NoMemory(refusal),
                Ok(Err(ChangesEnd::WrongShard)) | Err(_) => {
                    // The watches would ask again at once.
                    self.platform.sleep(RETRY_PAUSE).await;
                    Past::Failed
                }
            };
            waiting.into_iter().for_each(|waiting| waiting.answer(past.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::Queue;
    use althing_store::watch::WatchId;
    use bytes::Bytes;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    #[test]
    fn equal_reads_are_made_once_and_those_without_a_watch_never() {
        let (history, stream) = (History::default(), Arc::new(Queue::default()));
        let keys = KeyRange::Single(Bytes::from_static(b"k"));
        let mut answers = Vec::new();
        let mut ask = |after| {
            let (answer, past) = oneshot::channel();
            answers.push(past);
            let read = Read {
                keys: Keys::of(&keys),
                after: Revision(after),
                prev_kv: false,
                retained: false,
            };
            let bell = Bell::new(&stream, WatchId(after));
            history.add(read, &keys, Waiting::new(answer, &bell))
        };
        let began: Vec<bool> = [1, 1, 2, 3, 4].into_iter().map(&mut ask).collect();
        assert_eq!(began, [true, false, true, false, false]);
        drop(answers.remove(2));
        let made: Vec<_> = std::iter::from_fn(|| history.next())
            .map(|(read, _, waiting)| (read.after.0, waiting.len()))
            .collect();
        assert_eq!(made, [(1, 2), (3, 1), (4, 1)]);
        assert!(history.next().is_none());
        assert_eq!(history.reads().under_way, 0);
    }

    #[test]
    fn watches_look_again_if_the_tasks_that_read_for_them_panic() {
        let (history, stream) = (History::default(), Arc::new(Queue::default()));
        let keys = KeyRange::Single(Bytes::from_static(b"k"));
        let ask = |after| {
            let read = Read {
                keys: Keys::of(&keys),
                after: Revision(after),
                prev_kv: false,
                retained: false,
            };
            let (answer, past) = oneshot::channel();
            history.add(read, &keys, Waiting::new(answer, &Bell::new(&stream, WatchId(after))));
            past
        };
        let mut answers: Vec<_> = (1..=3).map(ask).collect();
        let panics = || {
            let _reader = Reader(&history);
            let _read = history.next();
            panic!("as the test wants it");
        };
        for rung in [1, 2] {
            assert!(catch_unwind(AssertUnwindSafe(panics)).is_err());
            assert_eq!(stream.drain().len(), rung);
        }
        assert!(answers.iter_mut().all(|answer| answer.try_recv().is_err()));
        assert!(history.reads().under_way == 0 && history.take_panic());
    }
}
