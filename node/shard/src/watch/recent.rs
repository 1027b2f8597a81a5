//! The last changes of a shard.

use althing_store::ops::Revision;
use althing_store::watch::{Event, SharedEvent};
use std::collections::VecDeque;
use std::sync::Arc;

/// What an event takes in memory beside its keys and values.
const EVENT_OVERHEAD: usize = 256;

/// About the bytes that an event takes in memory.
#[must_use]
pub fn event_bytes(event: &Event) -> usize {
    let previous = event.prev_kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
    EVENT_OVERHEAD + event.kv.key.len() + event.kv.value.len() + previous
}

/// About the bytes that an event takes once it was sent: the API keeps its encoding with it, which is as large.
fn shared_bytes(event: &Event) -> usize {
    2 * event_bytes(event)
}

fn revision(event: &Arc<SharedEvent>) -> Revision {
    event.event.kv.mod_revision
}

/// Changes of a watch's keys, in order. Those of one revision are never in two batches.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The changes.
    pub events: Vec<Arc<SharedEvent>>,
    /// Every change up to here is in this batch, or came before it.
    pub upto: Revision,
}

/// How much to give out at once. A revision is never cut, so a large one may exceed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Most {
    /// Events.
    pub events: usize,
    /// Bytes, as [`event_bytes`] counts them.
    pub bytes: usize,
}

impl Most {
    /// The first of these events. `upto`: up to where they are all that there are.
    pub(super) fn of<'e>(self, events: impl Iterator<Item = &'e Arc<SharedEvent>>, upto: Revision) -> Batch {
        let (mut batch, mut bytes) = (Vec::<Arc<SharedEvent>>::new(), 0);
        for event in events {
            let last = batch.last().map(revision);
            if let Some(last) = last
                && (batch.len() >= self.events || bytes >= self.bytes)
                && last < revision(event)
            {
                return Batch {
                    events: batch,
                    upto: last,
                };
            }
            bytes += event_bytes(&event.event);
            batch.push(Arc::clone(event));
        }
        Batch { events: batch, upto }
    }
}

/// The last changes of a shard, with a number each.
#[derive(Default)]
pub(super) struct Recent {
    events: VecDeque<Arc<SharedEvent>>,
    /// The number of the first one. None is used twice.
    first: u64,
    bytes: usize,
    /// Bytes that have come since [`Recent::expire`].
    fresh_bytes: usize,
    /// Every later change is here.
    after: Revision,
}

impl Recent {
    /// No changes yet; those after this revision follow.
    pub(super) fn new(after: Revision) -> Self {
        Self {
            after,
            ..Self::default()
        }
    }

    pub(super) fn after(&self) -> Revision {
        self.after
    }

    /// Bytes of all changes that are here.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of the oldest change that is here.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// Adds the next change. Returns its number.
    pub(super) fn push(&mut self, event: Event) -> u64 {
        let bytes = shared_bytes(&event);
        self.bytes += bytes;
        self.fresh_bytes = self.fresh_bytes.saturating_add(bytes);
        self.events.push_back(Arc::new(SharedEvent::new(event)));
        self.first + self.events.len() as u64 - 1
    }

    pub(super) fn get(&self, number: u64) -> Option<&Arc<SharedEvent>> {
        let at = number.checked_sub(self.first)?;
        self.events.get(usize::try_from(at).ok()?)
    }

    /// All changes after a revision that is not before [`Recent::after`].
    pub(super) fn since(&self, after: Revision) -> impl Iterator<Item = &Arc<SharedEvent>> {
        let first = self.events.partition_point(|event| revision(event) <= after);
        self.events.range(first..)
    }

    /// Forgets what was here at the last call already, as far as it exceeds so many bytes.
    pub(super) fn expire(&mut self, bytes: usize) {
        let fresh = std::mem::take(&mut self.fresh_bytes);
        self.shrink_before(bytes.max(fresh), None);
    }

    /// Forgets the oldest revisions until so many bytes are left. The newest revision stays, so that watches which
    /// follow closely find even a large one here.
    pub(super) fn shrink(&mut self, bytes: usize) {
        self.shrink_before(bytes, self.events.back().map(revision));
    }

    /// The same, and only revisions before `kept` go, if there is one.
    pub(super) fn shrink_before(&mut self, bytes: usize, kept: Option<Revision>) {
        while let Some(oldest) = self.events.front().map(revision)
            && (self.bytes > bytes || oldest <= self.after)
            && kept.is_none_or(|kept| oldest < kept)
        {
            self.after = oldest;
            if let Some(event) = self.events.pop_front() {
                self.bytes -= shared_bytes(&event.event);
                self.first += 1;
            }
        }
    }
}
