//! What a watch asks for and what it gets: types that the state machine, the request layer and etcd's API share.

use crate::ops::{KeyRange, KeyValue, Revision};
use bytes::Bytes;
use std::sync::{Arc, OnceLock};

/// One change of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The key after the change. Of a deletion only `key` and `mod_revision` are set, as in etcd.
    pub kv: KeyValue,
    /// Whether the key was deleted.
    pub deleted: bool,
    /// The key before the change; `None` if it did not exist, if that revision is compacted, or if it was not asked for.
    pub prev_kv: Option<KeyValue>,
}

/// An event that several watchers share. The API encodes it once for all of them.
#[derive(Debug)]
pub struct SharedEvent {
    /// The event, with the previous key if any watcher wants it.
    pub event: Event,
    /// The event in the API's encoding, without and with the previous key.
    encoded: [OnceLock<Bytes>; 2],
}

impl SharedEvent {
    /// An event that is not encoded yet.
    #[must_use]
    pub fn new(event: Event) -> Self {
        Self {
            event,
            encoded: [OnceLock::new(), OnceLock::new()],
        }
    }

    /// The encoded event; `encode` runs at most once for each value of `prev_kv`.
    pub fn encoded(&self, prev_kv: bool, encode: impl FnOnce(&Event) -> Bytes) -> &Bytes {
        self.encoded[usize::from(prev_kv)].get_or_init(|| encode(&self.event))
    }
}

/// What a client watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchSpec {
    /// Which keys.
    pub keys: KeyRange,
    /// First revision whose changes are wanted; `None`: those after the present one.
    pub start: Option<Revision>,
    /// Whether events carry the key before the change.
    pub prev_kv: bool,
    /// Whether changes other than deletions are wanted.
    pub puts: bool,
    /// Whether deletions are wanted.
    pub deletes: bool,
    /// Whether a message comes now and then that says up to which revision everything was sent.
    pub progress_notify: bool,
}

/// A watch of one client stream; the client or the API chooses it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchId(pub i64);

/// Why a watch ends that the client did not end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchEnd {
    /// The next revision that it needs is compacted; history begins at this one.
    Compacted(Revision),
    /// The keyspace is gone, or the member is going down. The client may watch on at another member.
    Stopped,
    /// The keyspace is being loaded from elsewhere, and has no history yet.
    Loading,
    /// The changes of this revision do not fit into the member's memory. The client goes on as after a compaction beyond it.
    TooLarge(Revision),
}

/// What a stream of watches says next.
///
/// The revision of a message is a bookmark: everything up to there that the watch asked for was in this message or
/// before. A client that lost its connection continues at the next revision.
#[derive(Clone, Debug)]
pub enum WatchUpdate {
    /// The watch exists. Comes before everything else of this watch, and in the order in which watches were created.
    Created {
        /// The watch.
        id: WatchId,
        /// The present revision: a watch without a start revision gets the changes after it.
        revision: Revision,
    },
    /// Changes, in order; all of one revision are in one message.
    Events {
        /// The watch.
        id: WatchId,
        /// The changes, never none.
        events: Vec<Arc<SharedEvent>>,
        /// The bookmark: at least the revision of the last event.
        revision: Revision,
    },
    /// Nothing but a bookmark.
    Progress {
        /// The watch; `None`: all watches of the stream, because the client asked.
        id: Option<WatchId>,
        /// The bookmark.
        revision: Revision,
    },
    /// The watch has ended; nothing of it follows.
    Ended {
        /// The watch.
        id: WatchId,
        /// Why.
        end: WatchEnd,
        /// The present revision.
        revision: Revision,
    },
}
