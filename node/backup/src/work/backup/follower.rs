//! Writes what changes, on and on.

use super::segment::{End, Segment};
use super::{Backups, FullBackupTurns, Stored, TRIES_MAX, is_due};
use crate::catalog::{self, made};
use crate::manifest::{Manifest, Mark};
use crate::source::{ChangeStream, Head};
use crate::{BackupError, LoginNeed, Revision, Users};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// When a backup that goes on and on does what.
#[derive(Clone, Copy, Debug)]
pub struct Rhythm {
    /// A segment is written after this time, if anything has changed: what a lost cluster loses at most.
    pub segment: Duration,
    /// All keys are written again after so many seconds: a restore then has fewer changes to repeat, and needs no older object.
    pub full_seconds: u64,
}

/// How far a follower is, with the changes that it has read and not written.
pub struct FollowerPosition {
    head: Head,
    stream: Box<dyn ChangeStream>,
    segment: Segment,
    /// The users that were saved last.
    saved: Option<Users>,
    /// Segments may be behind the last backup with all keys. A restore that begins with it takes no users from before.
    all_through: Revision,
    /// The newest revision that the keyspace has told.
    known: Revision,
}

impl Backups<'_> {
    /// Writes what changes, on and on, beside other followers that have the same `turns`. To end it, drop it. Then `position` has what
    /// is not written; without that, the next call goes on with the last segment's end. `warn` is told of old backups that cannot be read or
    /// deleted, which stop no new one. `tell` gets the newest point that the storage has, at the start and after each segment that has
    /// caught up, also one without changes. `pruned` is notified when old backups may have been deleted.
    ///
    /// # Errors
    /// As [`Backups::full`].
    pub async fn follow(
        &self,
        position: &mut Option<FollowerPosition>,
        turns: &FullBackupTurns,
        rhythm: Rhythm,
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
        pruned: &Notify,
    ) -> Result<(), BackupError> {
        let mut compactions = 0;
        loop {
            let followed = async {
                let (first, stored) = self.begin(turns, compactions > 0, warn).await?;
                compactions = 0;
                self.follow_changes(position.insert(first), stored, (turns, rhythm), warn, tell, pruned)
                    .await
            };
            match followed.await {
                // All keys are written again, and what was before them cannot be restored to each revision.
                Err(BackupError::Compacted { .. }) if compactions < TRIES_MAX => compactions += 1,
                ended => return ended,
            }
        }
    }

    /// Ends a follower of a keyspace that serves: saves all changes up to now. Returns the newest saved point.
    ///
    /// # Errors
    /// As [`Backups::full`].
    pub async fn save_rest(&self, mut position: FollowerPosition) -> Result<Mark, BackupError> {
        let time = (self.now)();
        let last = self.check_source(&position.head, position.segment.after).await?;
        position.known = last;
        position.stream.hurry();
        loop {
            if self.save_segment(&mut position, End::Revision(last), &|_| {}).await? >= last {
                let revision = position.segment.after.0;
                return Ok(Mark { time, revision });
            }
        }
    }

    /// Ends a follower of a keyspace that a rollback or a move has taken away: saves the changes that it has read. `need` is that of the
    /// keys now, which no swap has lowered. At the time `last_listed`, it had not been taken away yet. Returns the newest saved point,
    /// if it knows one.
    ///
    /// # Errors
    /// If the storage cannot be written.
    pub async fn save_read(
        &self,
        mut position: FollowerPosition,
        need: LoginNeed,
        last_listed: Option<u64>,
    ) -> Result<Option<Mark>, BackupError> {
        position.segment.end_at_last_change(last_listed);
        let saved = position.saved.as_ref();
        let present = saved.filter(|_| need == LoginNeed::Open);
        let written = self
            .write_segment(&position.head, &position.segment, saved, present)
            .await?;
        let newest = [
            position.segment.seen,
            position.segment.idle.filter(|_| written.is_none()),
        ];
        Ok(newest.into_iter().flatten().max_by_key(|mark| mark.time))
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

    async fn position(
        &self,
        head: &Head,
        after: Revision,
        saved: Option<Users>,
    ) -> Result<FollowerPosition, BackupError> {
        Ok(FollowerPosition {
            stream: self.source.changes(after).await?,
            segment: Segment::after(after),
            saved,
            all_through: after,
            known: head.revision,
            head: head.clone(),
        })
    }

    /// At the newest revision, with the time at which it was that.
    async fn present_position(&self) -> Result<(FollowerPosition, u64), BackupError> {
        let (head, time) = (self.source.head().await?, (self.now)());
        let users = self.source.users().await?;
        Ok((self.position(&head, head.revision, users).await?, time))
    }

    /// Lists the backups, and reads changes meanwhile.
    async fn stored_beside(&self, position: Option<&mut FollowerPosition>) -> Result<Stored, BackupError> {
        let Some(position) = position else {
            return self.stored().await;
        };
        let read = self.gather(&mut *position.stream, &mut position.segment, End::Size, position.known);
        tokio::select! {
            biased;
            stored = self.stored() => stored,
            Err(error) = read => Err(error),
        }
    }

    /// Goes on from the writer's backups, or else writes all keys. Changes are read meanwhile, before a compaction takes them.
    ///
    /// A tenant that has moved in is saved as it was before the listing and the wait for a turn, which would leave a gap after the
    /// backups of its former home.
    async fn begin(
        &self,
        turns: &FullBackupTurns,
        is_compacted: bool,
        warn: &(dyn Fn(&str) + Sync),
    ) -> Result<(FollowerPosition, Stored), BackupError> {
        let mut arrival = None;
        if !is_compacted && self.tenant.is_some_and(|tenant| !tenant.moves.is_empty()) {
            arrival = Some(self.present_position().await?);
        }
        let mut stored = self.stored_beside(arrival.as_mut().map(|(early, _)| early)).await?;
        stored.unreadable.iter().for_each(|backup| warn(&backup.to_string()));
        let head = self.source.head().await?;
        if let Some(after) = self.end(&stored, &head).filter(|_| !is_compacted) {
            return Ok((
                self.position(&head, after, self.saved_users(&stored).await).await?,
                stored,
            ));
        }
        // Another writer may have saved a later revision meanwhile.
        let newest = stored.own.iter().map(|backup| backup.content.through()).max();
        let mut withheld = Vec::new();
        let mut position = if let Some((mut early, time)) = arrival.filter(|(early, _)| newest <= Some(early.known)) {
            let head = early.head.clone();
            let full = turns.run(self.full_at(&mut stored, &head, time));
            self.withhold_during(full, &mut early, &mut withheld).await?;
            early
        } else {
            let first = async {
                let (mut position, time) = self.present_position().await?;
                let head = position.head.clone();
                let full = self.full_at(&mut stored, &head, time);
                self.withhold_during(full, &mut position, &mut withheld).await?;
                Ok::<_, BackupError>(position)
            };
            turns.run(first).await?
        };
        for manifest in withheld {
            self.check_source(&position.head, manifest.content.through()).await?;
            self.write_manifest(&manifest).await?;
            stored.own.push(manifest);
        }
        position.saved = self.saved_users(&stored).await;
        Ok((position, stored))
    }

    async fn withhold_during(
        &self,
        full: impl Future<Output = Result<Manifest, BackupError>>,
        position: &mut FollowerPosition,
        withheld: &mut Vec<Manifest>,
    ) -> Result<(), BackupError> {
        tokio::select! {
            biased;
            full = full => full.map(drop),
            Err(error) = self.withhold(position, withheld) => Err(error),
        }
    }

    /// Writes large segments without their manifests: a restore would take segments without their full backup for a gap.
    async fn withhold(
        &self,
        position: &mut FollowerPosition,
        withheld: &mut Vec<Manifest>,
    ) -> Result<Infallible, BackupError> {
        let FollowerPosition {
            head,
            stream,
            segment,
            saved,
            known,
            ..
        } = position;
        loop {
            self.gather(&mut **stream, segment, End::Size, *known).await?;
            let present = self.present_users(saved.as_ref()).await?;
            withheld.extend(
                self.write_changes(head, segment, saved.as_ref(), present.as_ref())
                    .await?,
            );
            *segment = Segment::after(segment.through);
        }
    }

    /// Writes all keys again, and deletes what is not kept. Returns their revision and their users.
    async fn renew(
        &self,
        turns: &FullBackupTurns,
        warn: &(dyn Fn(&str) + Sync),
    ) -> Result<(Revision, Option<Users>), BackupError> {
        let full = async {
            let mut stored = self.stored().await?;
            Ok::<_, BackupError>((self.full(&mut stored).await?.content.through(), stored))
        };
        let (through, stored) = turns.run(full).await?;
        let users = self.saved_users(&stored).await;
        if self.writer.retention.is_some()
            && let Err(error) = self.expire(stored).await
        {
            warn(&format!("older backups are not deleted: {error}"));
        }
        Ok((through, users))
    }

    async fn follow_changes(
        &self,
        position: &mut FollowerPosition,
        stored: Stored,
        (turns, rhythm): (&FullBackupTurns, Rhythm),
        warn: &(dyn Fn(&str) + Sync),
        tell: &(dyn Fn(Mark) + Sync),
        pruned: &Notify,
    ) -> Result<(), BackupError> {
        let mut last_full = self.last_full(&stored);
        if let Some([_, newest]) = catalog::window(stored.of(self.writer)) {
            tell(newest);
        }
        // Manifests of a month need much memory, and the next full backup lists them anew.
        drop(stored);
        let end = || End::Time(Instant::now() + rhythm.segment);
        loop {
            if is_due(last_full, rhythm.full_seconds, (self.now)()) && turns.has_room() {
                let is_renewed = AtomicBool::new(false);
                let renewal = async {
                    let renewed = self.renew(turns, warn).await?;
                    is_renewed.store(true, Ordering::Relaxed);
                    pruned.notify_one();
                    Ok::<_, BackupError>((renewed, (self.now)()))
                };
                let segments = async {
                    while !is_renewed.load(Ordering::Relaxed) {
                        self.save_segment(position, end(), tell).await?;
                    }
                    Ok(())
                };
                let (((through, users), time), ()) = futures::try_join!(renewal, segments)?;
                (position.all_through, last_full) = (through, time);
                if users != position.saved
                    && let Some(present) = self.present_users(position.saved.as_ref()).await?
                {
                    // A restore may take either.
                    let at = position.segment.after.max(through);
                    position.saved = self.save_users(&position.head, at, None, Some(present)).await?;
                }
            }
            self.save_segment(position, end(), tell).await?;
        }
    }

    /// Returns the revision that it has reached. Dropped at any point, it leaves a position from which nothing is missing.
    async fn save_segment(
        &self,
        position: &mut FollowerPosition,
        end: End,
        tell: &(dyn Fn(Mark) + Sync),
    ) -> Result<Revision, BackupError> {
        let FollowerPosition {
            head,
            stream,
            segment,
            saved,
            all_through,
            known,
        } = position;
        self.gather(&mut **stream, segment, end, *known).await?;
        let present = self.present_users(saved.as_ref()).await?;
        // Also without changes: the watch of an empty cluster says nothing until that has reached the segment.
        let asked = (self.now)();
        *known = self.check_source(head, segment.after).await?;
        let (seen, reached) = (segment.seen, segment.through);
        let current = (*known <= segment.through)
            .then_some(asked)
            .or(seen.map(|seen| seen.time));
        let written = self
            .write_segment(head, segment, saved.as_ref(), present.as_ref())
            .await?;
        let confirmed = segment.idle.filter(|_| written.is_none());
        *segment = Segment::after(
            written
                .as_ref()
                .map_or(segment.after, |written| written.content.through()),
        );
        let revision = segment.after.0;
        segment.idle = current.map(|time| Mark { time, revision }).or(confirmed);
        if let Some(newest) = if written.is_some() { seen } else { segment.idle } {
            tell(newest);
        }
        let at = segment.after.max(*all_through);
        *saved = self.save_users(head, at, saved.clone(), present).await?;
        Ok(reached)
    }
}
