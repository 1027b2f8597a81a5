//! Appends for members that are far behind: their entries have left the memory, and are read back from the log.
//!
//! This takes two steps, because a read may wait for the disk: the log's own thread only finds out where the entries
//! are.

use althing_raft::ids::{GroupId, Index};
use althing_raft::io::StoredAppend;
use althing_raft::message::{Body, Message};
use althing_shard::Event;
use althing_wal::{Stored, Wal, WalError};

/// The log no longer has entries that a member needs. Multi-Raft must hear of it ([`Event::Forgotten`]).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Forgotten {
    group: GroupId,
    up_to: Index,
}

impl From<Forgotten> for Event {
    fn from(Forgotten { group, up_to }: Forgotten) -> Self {
        Self::Forgotten { group, up_to }
    }
}

/// An append without its entries, and where they are.
pub struct UnreadAppend {
    message: Message,
    last: Index,
    stored: Stored,
}

impl UnreadAppend {
    /// Finds the entries of an append in the log.
    ///
    /// # Errors
    /// If some of them are gone.
    pub fn find(wal: &Wal, append: &StoredAppend) -> Result<Self, Forgotten> {
        let StoredAppend { message, last } = append;
        let stored = if let Body::Append { prev, .. } = &message.body {
            wal.stored(message.group, prev.index.next(), *last)
        } else {
            None
        };
        let stored = stored.ok_or(Forgotten {
            group: message.group,
            up_to: *last,
        })?;
        Ok(Self {
            message: message.clone(),
            last: *last,
            stored,
        })
    }

    /// Reads the entries. The message can be sent then.
    ///
    /// # Errors
    /// If the disk fails, or the entries' segment was freed before they were read.
    pub fn read(self) -> Result<Message, (Forgotten, WalError)> {
        let Self {
            mut message,
            last,
            stored,
        } = self;
        let forgotten = Forgotten {
            group: message.group,
            up_to: last,
        };
        let read = stored.read().map_err(|error| (forgotten, error))?;
        if let Body::Append { entries, .. } = &mut message.body {
            *entries = read;
        }
        Ok(message)
    }
}
