//! Writes what changes, on and on.

use super::segment::End;
use super::{Backups, FullBackupTurns, Stored, is_due};
use crate::BackupError;
use crate::catalog::{self, made};
use crate::manifest::Mark;
use std::time::Duration;
use tokio::time::Instant;

/// When a backup that goes on and on does what.
#[derive(Clone, Copy, Debug)]
pub struct Rhythm {
    /// A segment is written after this time, if anything has changed: what a lost cluster loses at most.
    pub segment: Duration,
    /// All keys are written again after so many seconds: a restore then has fewer changes to repeat, and needs no older object.
    pub full_seconds: u64,
}

impl Backups<'_> {
    /// Writes what changes, on and on, beside other followers that have the same `turns`. To end it, drop it: the next call goes on
    /// with the last segment's end. `warn` is told of old backups that cannot be read or deleted, which stop no new one. `tell` gets
    /// the newest point that the storage has, at the start and after each segment that has caught up, also one without changes.
    ///
    /// # Errors
    /// As [`Backups::full`].
    pub async fn follow(
        &self,
        turns: &FullBackupTurns,
        rhythm: Rhythm,
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
    ) -> Result<(), BackupError> {
        loop {
            match self.follow_changes(turns, rhythm, warn, tell).await {
                // All keys are written again, and what was before them cannot be restored to each revision.
                Err(BackupError::Compacted { .. }) => drop(turns.run(self.full(&mut self.stored().await?)).await?),
                ended => return ended,
            }
        }
    }

    /// When the oldest full backup of a cluster was made, without those of other writers: their changes may be missing.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn oldest_full(&self, cluster: &str) -> Result<Option<u64>, BackupError> {
        let mut fulls = self.storage.list_kinds(self.keyspace, &["full"]).await?.0.manifests;
        fulls.retain(|full| full.cluster == cluster && (self.writer.has_written(full) || full.writer().is_none()));
        Ok(fulls.iter().map(made).min())
    }

    fn last_full(&self, stored: &Stored) -> u64 {
        catalog::newest_full(stored.of(self.writer)).map_or(0, made)
    }

    async fn follow_changes(
        &self,
        turns: &FullBackupTurns,
        rhythm: Rhythm,
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
    ) -> Result<(), BackupError> {
        let mut stored = self.stored().await?;
        stored.unreadable.iter().for_each(|backup| warn(&backup.to_string()));
        let head = self.source.head().await?;
        let mut after = match self.end(&stored, &head) {
            Some(after) => after,
            None => turns.run(self.full(&mut stored)).await?.content.through(),
        };
        let mut stream = self.source.changes(after).await?;
        let mut last_full = self.last_full(&stored);
        let mut saved = self.saved_users(&stored).await;
        if let Some([_, newest]) = catalog::window(stored.of(self.writer)) {
            tell(newest);
        }
        // Manifests of a month need much memory, and the next full backup lists them anew.
        drop(stored);
        // Segments may be behind the last backup with all keys. A restore that begins with it takes no users from before.
        let mut all_through = after;
        // The newest revision that the keyspace has told, and until when nothing had changed after the last segment.
        let (mut known, mut idle) = (head.revision, None);
        loop {
            // Until it has a turn, it goes on with the changes.
            if is_due(last_full, rhythm.full_seconds, (self.now)()) && turns.has_room() {
                let full = async {
                    let mut stored = self.stored().await?;
                    all_through = self.full(&mut stored).await?.content.through();
                    Ok::<_, BackupError>(stored)
                };
                let stored = turns.run(full).await?;
                saved = self.saved_users(&stored).await;
                last_full = (self.now)();
                if self.writer.retention.is_some()
                    && let Err(error) = self.expire(stored).await
                {
                    warn(&format!("older backups are not deleted: {error}"));
                }
                known = self.check_source(&head, after).await?;
            }
            let end = End::Time(Instant::now() + rhythm.segment);
            let mut segment = self.gather(&mut *stream, after, end, known).await?;
            let present = self.present_users(saved.as_ref()).await?;
            // Also without changes: the watch of an empty cluster says nothing until that has reached `after`.
            let asked = (self.now)();
            known = self.check_source(&head, after).await?;
            let seen = segment.marks.last().copied();
            let current = (known <= segment.through)
                .then_some(asked)
                .or(seen.map(|seen| seen.time));
            if seen.is_some() {
                segment.marks.splice(..0, idle);
            }
            let written = self
                .write_segment(&head, after, segment, saved.as_ref(), present.as_ref())
                .await?;
            after = written.as_ref().map_or(after, |written| written.content.through());
            let revision = after.0;
            idle = current.map(|time| Mark { time, revision });
            if let Some(newest) = if written.is_some() { seen } else { idle } {
                tell(newest);
            }
            saved = self.save_users(&head, after.max(all_through), saved, present).await?;
        }
    }
}
