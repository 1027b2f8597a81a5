//! Errors of the state machine's storage.

use crate::codec::CodecError;
use crate::state::KeySpan;
use althing_raft::ids::{GroupId, Index, LogPosition};
use std::io;
use std::path::PathBuf;

/// Failures of the store itself. Errors that a client causes are `ops::OpError`.
///
/// After a failed write the process should end: at the next start the WAL rebuilds what was lost.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An operating system call failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// What was being done.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// sled returned an error.
    #[error("the store at {path} cannot {action}: {source}")]
    Engine {
        /// What was being done.
        action: &'static str,
        /// The store's directory.
        path: PathBuf,
        /// The cause.
        source: sled::Error,
    },
    /// Stored bytes are not those that were written.
    #[error("{path} is damaged: {what}")]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// What was found.
        what: String,
    },
    /// A value with revision rows is damaged, and [can be repaired](crate::repair). The rest of the store is usable.
    #[error("{path} is damaged: {what}")]
    DamagedValue {
        /// The file.
        path: PathBuf,
        /// What was found.
        what: String,
        /// The keys that it may hold. It is stored under the first.
        span: KeySpan,
    },
    /// sled panicked. Its state is unknown afterwards, so every later call fails too.
    #[error("the store at {path} panicked while it tried to {action}: {message}")]
    Panicked {
        /// What was being done.
        action: &'static str,
        /// The store's directory.
        path: PathBuf,
        /// The panic's message.
        message: String,
    },
    /// A value is not in memory, and the caller has asked not to wait for the disk.
    #[error("a value must be read from the disk; read it on a thread that may wait")]
    WouldWait,
    /// Another process has the store open.
    #[error("{dir} is in use by another process; stop that process first")]
    Locked {
        /// The store's directory.
        dir: PathBuf,
    },
    /// Another version wrote the store.
    #[error("{file} says {found:?}, which this build cannot read; start the version that wrote it")]
    Version {
        /// The marker file.
        file: PathBuf,
        /// Its content.
        found: String,
    },
    /// Stored rows contradict each other.
    #[error("group {group}: {what}")]
    Corrupt {
        /// The group.
        group: GroupId,
        /// The contradiction.
        what: String,
    },
    /// A row cannot be decoded.
    #[error("group {group}: {what} is unreadable: {source}")]
    Unreadable {
        /// The group.
        group: GroupId,
        /// Which row or chunk.
        what: &'static str,
        /// The cause.
        source: CodecError,
    },
    /// The applied items are not the next entries of the log.
    #[error("group {group}: applying up to entry {found} although {expected} comes next")]
    OutOfOrder {
        /// The group.
        group: GroupId,
        /// Index of the last item, counted from the applied index.
        expected: Index,
        /// Index that the caller gave.
        found: Index,
    },
    /// A defragmentation was given up. The store is unchanged.
    #[error("the store at {path} was not defragmented: {what}; nothing has changed, try again later")]
    Defragment {
        /// The store's directory.
        path: PathBuf,
        /// The cause.
        what: &'static str,
    },
    /// The group already has a configuration or entries.
    #[error("group {group} is bootstrapped already")]
    Bootstrapped {
        /// The group.
        group: GroupId,
    },
    /// A merge needs the neighbour's state, sealed and applied up to its `Seal`, and this member does not have it.
    #[error(
        "group {group}: cannot merge group {from}, which is not sealed and applied up to entry {} here; ask the leader for a snapshot", position.index
    )]
    Neighbour {
        /// The group.
        group: GroupId,
        /// The neighbour.
        from: GroupId,
        /// The position up to which its log must be applied.
        position: LogPosition,
    },
    /// A snapshot's chunks are damaged, out of order or incomplete. The present state is untouched.
    #[error("group {group}: snapshot refused: {what}; ask the leader for a new one")]
    Snapshot {
        /// The group.
        group: GroupId,
        /// What was wrong with it.
        what: String,
    },
}

impl StoreError {
    /// Whether sled's own lock on its file is still held. Our lock keeps other processes out, so an earlier database of
    /// this process is still closing.
    #[must_use]
    pub(crate) fn is_still_closing(&self) -> bool {
        // sled keeps only the text of the operating system's error.
        matches!(
            self,
            Self::Engine { source: sled::Error::Io(source), .. } if source.to_string().contains("could not acquire lock")
        )
    }

    /// Whether the stored data is damaged, so that moving it away and rebuilding it helps. It does not help against a
    /// full disk or missing permissions.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Engine {
                source: sled::Error::Io(source),
                ..
            } => {
                // Not by the error's number: sled drops that when it passes on the error of a write in the background.
                use io::ErrorKind::{InvalidData, NotFound, Other, UnexpectedEof};
                !self.is_still_closing() && matches!(source.kind(), InvalidData | NotFound | Other | UnexpectedEof)
            }
            Self::Engine { .. }
            | Self::Damaged { .. }
            | Self::DamagedValue { .. }
            | Self::Panicked { .. }
            | Self::Corrupt { .. }
            | Self::Unreadable { .. } => true,
            Self::Io { .. }
            | Self::WouldWait
            | Self::Locked { .. }
            | Self::Version { .. }
            | Self::OutOfOrder { .. }
            | Self::Defragment { .. }
            | Self::Bootstrapped { .. }
            | Self::Neighbour { .. }
            | Self::Snapshot { .. } => false,
        }
    }

    /// Whether the call may succeed after the repair of a single value.
    #[must_use]
    pub fn awaits_repair(&self) -> bool {
        matches!(self, Self::DamagedValue { .. })
    }

    /// Whether the volume is full: time to stop writing and raise an alarm.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Io { source, .. }
            | Self::Engine {
                source: sled::Error::Io(source),
                ..
            } => source.kind() == io::ErrorKind::StorageFull,
            Self::Engine { .. }
            | Self::Damaged { .. }
            | Self::DamagedValue { .. }
            | Self::Panicked { .. }
            | Self::WouldWait
            | Self::Locked { .. }
            | Self::Version { .. }
            | Self::Corrupt { .. }
            | Self::Unreadable { .. }
            | Self::OutOfOrder { .. }
            | Self::Defragment { .. }
            | Self::Bootstrapped { .. }
            | Self::Neighbour { .. }
            | Self::Snapshot { .. } => false,
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_full_or_failing_disk_is_no_damage_although_sled_has_copied_the_error() {
        use rustix::io::Errno;
        for (error, is_damage, is_no_space) in [
            (Errno::NOSPC.into(), false, true),
            (Errno::DQUOT.into(), false, false),
            (Errno::IO.into(), false, false),
            (Errno::ROFS.into(), false, false),
            (Errno::NOENT.into(), true, false),
            (io::Error::from(io::ErrorKind::UnexpectedEof), true, false),
        ] {
            let original = sled::Error::Io(error);
            for source in [original.clone(), original] {
                let (action, path) = ("flush", PathBuf::new());
                let error = StoreError::Engine { action, path, source };
                assert_eq!(
                    (error.is_damage(), error.is_no_space()),
                    (is_damage, is_no_space),
                    "{error}"
                );
            }
        }
    }
}
