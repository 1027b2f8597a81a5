//! Gathers changes with their times, and writes them as a segment.

use super::Backups;
use crate::catalog::MARK_GAP_SECONDS_MAX;
use crate::manifest::{Content, Manifest, Mark};
use crate::source::{ChangeStream, Head};
use crate::work::{BEHIND_MAX, Progress, newer};
use crate::{BackupError, LoadBatch, LoginNeed, OBJECT_BYTES, Revision, Users};
use tokio::time::Instant;

/// Seconds between two marks of a segment: how exactly a time can be restored. The rest of the allowed gap is for delays.
const MARK_SECONDS: u64 = MARK_GAP_SECONDS_MAX - 2;

/// Changes of a segment to be.
pub(super) struct Segment {
    batch: LoadBatch,
    pub(super) through: Revision,
    /// None while the reader is behind: the time at which it reads a change then says nothing.
    pub(super) marks: Vec<Mark>,
}

/// When a segment ends, unless it is large before.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// With this revision.
    Revision(Revision),
    /// At this time.
    Time(Instant),
}

impl Segment {
    /// Of several marks with one revision, the first and the last are enough.
    fn mark(&mut self, mark: Mark) {
        match &mut self.marks[..] {
            [.., first, last] if first.revision == mark.revision => *last = mark,
            [.., last] if *last == mark => {}
            _ => self.marks.push(mark),
        }
    }
}

impl Backups<'_> {
    /// `known` is a revision that the keyspace has reached already.
    pub(super) async fn gather(
        &self,
        stream: &mut dyn ChangeStream,
        after: Revision,
        end: End,
        known: Revision,
    ) -> Result<Segment, BackupError> {
        let mut segment = Segment {
            batch: LoadBatch::default(),
            through: after,
            marks: Vec::new(),
        };
        stream.repeat_leases();
        let (mut bytes, mut seen) = (0, None);
        while bytes < OBJECT_BYTES {
            let next = match end {
                End::Revision(last) if segment.through >= last => break,
                End::Revision(_) => newer(stream, segment.through, BEHIND_MAX).await?,
                End::Time(time) => match tokio::time::timeout_at(time, stream.next()).await {
                    Ok(next) => next?,
                    Err(_) => break,
                },
            };
            bytes += next.batch.bytes();
            segment.batch.leases.extend(next.batch.leases);
            segment.batch.changes.extend(next.batch.changes);
            segment.through = next.through;
            if next.through >= known {
                let (time, revision) = ((self.now)(), next.through.0);
                let mark = *seen.insert(Mark { time, revision });
                if segment.marks.last().is_none_or(|last| last.time + MARK_SECONDS <= time) {
                    segment.mark(mark);
                }
            }
        }
        if let Some(last) = seen {
            segment.mark(last);
        }
        Ok(segment)
    }

    /// Writes a segment. `None`: nothing has changed, and the next one begins where the last one ended, so that there is no gap between
    /// them. `saved` are the users that were saved last, and `present` those that were read after its last change.
    pub(super) async fn write_segment(
        &self,
        head: &Head,
        after: Revision,
        segment: Segment,
        saved: Option<&Users>,
        present: Option<&Users>,
    ) -> Result<Option<Manifest>, BackupError> {
        if segment.batch.is_empty() {
            return Ok(None);
        }
        // Changes that may follow `auth enable` take the users along. The record after them may never be written.
        let users = present.filter(|present| LoginNeed::of(saved) == LoginNeed::Open && present.needs_login());
        let content = Content::Changes {
            after: after.0,
            through: segment.through.0,
        };
        let is_late = segment.marks.is_empty();
        let mut manifest = self.manifest(head, content, self.format(self.tenant.cloned(), is_late)?);
        // Users that this login may not read must not count as open by what another writer has saved.
        manifest.needs_login = present.is_none() || LoginNeed::of(users.or(saved)) == LoginNeed::WithUsers;
        if !is_late {
            manifest.marks = segment.marks;
        }
        let mut progress = Progress {
            through: segment.through,
            ..Progress::default()
        };
        progress.add(&segment.batch);
        for piece in segment.batch.split(OBJECT_BYTES) {
            self.write_object(&mut manifest, &piece).await?;
        }
        if let Some(users) = users {
            self.write_users(&mut manifest, users).await?;
        }
        self.write_manifest(&manifest).await?;
        (self.report)(progress);
        Ok(Some(manifest))
    }
}
