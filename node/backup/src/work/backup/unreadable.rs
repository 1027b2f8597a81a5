//! What a writer does about backups whose manifests cannot be read. Pure.

use super::{Stored, is_saved_last};
use crate::manifest::Content;
use crate::source::Head;
use crate::storage::UnreadableBackup;
use crate::{BackupError, Revision};
use std::ops::RangeInclusive;

impl Stored {
    /// Backups that are neither used nor deleted.
    #[must_use]
    pub fn unreadable(&self) -> &[UnreadableBackup] {
        &self.unreadable
    }

    /// Those of them that stop a restore of the newest revision, until all keys are saved again.
    pub(super) fn obstacles(&self) -> impl Iterator<Item = &UnreadableBackup> {
        let newest = self.readable_fulls().max();
        self.unreadable
            .iter()
            .filter(move |backup| !newest.is_some_and(|full| backup.is_before(full)))
    }

    /// Refuses to write after a backup that may be another keyspace's, or is a newer version's.
    pub(super) fn check_obstacles(&self, head: &Head) -> Result<(), BackupError> {
        let is_known = is_saved_last(&self.own, head);
        for backup in self.obstacles() {
            // A successor's revisions would be far ahead.
            let is_own = is_known && backup.content.is_some_and(|content| content.through() <= head.revision);
            if !is_own || matches!(backup.error, BackupError::Format { .. }) {
                return Err(backup.error.clone());
            }
        }
        Ok(())
    }

    /// The revisions from each unreadable full backup to the next readable one. Retention cannot judge their segments.
    pub(super) fn unjudged(&self) -> Vec<RangeInclusive<i64>> {
        let range = |backup: &UnreadableBackup| {
            // From format 2 on, its folder has the name of all changes after revision 0.
            let (Content::Full { revision }
            | Content::Changes {
                after: 0,
                through: revision,
            }) = backup.content?
            else {
                return None;
            };
            let next = self.readable_fulls().filter(|full| full.0 >= revision).min();
            Some(revision..=next.map_or(i64::MAX, |next| next.0))
        };
        self.unreadable.iter().filter_map(range).collect()
    }

    fn readable_fulls(&self) -> impl Iterator<Item = Revision> {
        let contents = self.own.iter().chain(&self.others).map(|backup| backup.content);
        contents
            .filter(|content| matches!(content, Content::Full { .. }))
            .map(|content| content.through())
    }
}
