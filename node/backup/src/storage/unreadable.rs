//! Backups whose manifests cannot be read: archived, forbidden or damaged. Pure.

use crate::manifest::Content;
use crate::{BackupError, Revision};
use std::fmt;

/// A backup of which only the name of its folder is known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnreadableBackup {
    /// What that name says; `None`: it is not the name of a backup.
    pub(crate) content: Option<Content>,
    pub(crate) error: BackupError,
}

/// What the name of a backup's folder says.
pub(crate) fn named_content(folder: &str) -> Option<Content> {
    let name = folder.rsplit('/').next()?;
    let numbers: Vec<i64> = name
        .split('-')
        .map(|number| number.parse().ok())
        .collect::<Option<_>>()?;
    match numbers[..] {
        [] => None,
        [revision] => Some(Content::Full { revision }),
        [after, through, ..] => Some(Content::Changes { after, through }),
    }
}

impl UnreadableBackup {
    pub(super) fn new(folder: &str, error: BackupError) -> Self {
        let content = named_content(folder);
        Self { content, error }
    }

    /// Whether a restore that begins with the full backup of a revision has no use for it.
    pub(crate) fn is_before(&self, full: Revision) -> bool {
        self.content.is_some_and(|content| match content {
            Content::Full { revision } => revision < full.0,
            // Users that were saved at that very revision may be newer than the full backup's.
            Content::Changes { after, through } => after < full.0 && through <= full.0,
        })
    }
}

impl fmt::Display for UnreadableBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a backup is skipped: {}", self.error)
    }
}
