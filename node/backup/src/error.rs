//! What can go wrong.

use crate::Revision;

/// Why a backup, restore, import or export failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BackupError {
    /// The keyspace cannot be read.
    #[error("the keyspace at {from} cannot be read: {why}")]
    Read {
        /// Its address.
        from: String,
        /// The cause, and what to do.
        why: String,
    },
    /// The source can be read, but may have the wrong keys.
    #[error("{from} is refused: {why}")]
    Unfit {
        /// Its address, or the name of its file.
        from: String,
        /// The cause, and what to do.
        why: String,
    },
    /// The changes after a revision are compacted: only a new full backup or import helps.
    #[error("the changes after revision {after} are compacted; begin again with all keys")]
    Compacted {
        /// The revision.
        after: Revision,
    },
    /// The keyspace cannot be loaded.
    #[error("keyspace {keyspace:?} cannot be loaded: {why}")]
    Load {
        /// Its name.
        keyspace: String,
        /// The cause, and what to do.
        why: String,
    },
    /// The storage does not answer or refuses.
    #[error("{object} cannot be read or written: {why}")]
    Storage {
        /// The object's path, or the storage's URL.
        object: String,
        /// The cause, and what to do.
        why: String,
    },
    /// The storage has backups that those of this keyspace cannot follow.
    #[error("{object} cannot be written: {why}")]
    Occupied {
        /// Their folder.
        object: String,
        /// Whose they are, and what to do.
        why: String,
    },
    /// An object is not what its manifest says: damaged, cut short, or from another backup.
    #[error("{object} is damaged: {what}; restore another backup")]
    Damaged {
        /// The object's path.
        object: String,
        /// What is wrong.
        what: String,
    },
    /// A newer version wrote the backup.
    #[error("{object} has format {found}, and this version knows formats up to {known}; use a newer version")]
    Format {
        /// The object's path.
        object: String,
        /// Its format.
        found: u32,
        /// The newest one that can be read.
        known: u32,
    },
    /// The backup needs another key, or the key is none.
    #[error("{what}")]
    Key {
        /// What is wrong, and which key is needed.
        what: String,
    },
    /// No backup has what is to be restored.
    #[error("{what}")]
    NoBackup {
        /// What is missing, and what there is.
        what: String,
    },
}
