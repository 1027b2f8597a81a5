//! Gathers changes with their times, and writes them as a segment.

use super::Backups;
use crate::catalog::MARK_GAP_SECONDS_MAX;
use crate::manifest::{Content, Manifest, Mark};
use crate::source::{ChangeStream, Head};
use crate::work::{BEHIND_MAX, Progress, newer};
use crate::{BackupError, Change, LoadBatch, LoginNeed, OBJECT_BYTES, Revision, Users};
use tokio::time::Instant;

/// Seconds between two marks of a segment: how exactly a time can be restored. The rest of the allowed gap is for delays.
const MARK_SECONDS: u64 = MARK_GAP_SECONDS_MAX - 2;

/// Changes of a segment to be.
pub(super) struct Segment {
    batch: LoadBatch,
    pub(super) after: Revision,
    pub(super) through: Revision,
    /// Until when nothing had changed after the segment before.
    pub(super) idle: Option<Mark>,
    /// None while the reader is behind: the time at which it reads a change then says nothing.
    marks: Vec<Mark>,
    /// The newest mark, which `marks` may lack.
    pub(super) seen: Option<Mark>,
    /// When the last change was read, unless the reader was behind.
    changed_at: Option<u64>,
}

/// When a segment ends, unless it is large before.
#[derive(Clone, Copy)]
pub(super) enum End {
    /// With this revision.
    Revision(Revision),
    /// At this time.
    Time(Instant),
    /// Only then.
    Size,
}

/// Of several marks with one revision, the first and the last are enough.
fn add_mark(marks: &mut Vec<Mark>, mark: Mark) {
    match &mut marks[..] {
        [.., first, last] if first.revision == mark.revision => *last = mark,
        [.., last] if *last == mark => {}
        _ => marks.push(mark),
    }
}

impl Segment {
    pub(super) fn after(after: Revision) -> Self {
        Self {
            batch: LoadBatch::default(),
            after,
            through: after,
            idle: None,
            marks: Vec::new(),
            seen: None,
            changed_at: None,
        }
    }

    /// Forgets progress after the last change and after the keyspace was `last_listed`. One that has handed its tenant over goes on saying
    /// that nothing changes.
    pub(super) fn end_at_last_change(&mut self, last_listed: Option<u64>) {
        let is_timed = self.batch.changes.is_empty() || self.changed_at.is_some();
        let unchanged_until = self.seen.filter(|_| is_timed).map(|seen| seen.time).min(last_listed);
        self.through = self.batch.changes.last().map_or(self.after, Change::revision);
        self.marks.retain(|mark| mark.revision < self.through.0);
        let revision = self.through.0;
        self.marks.extend(self.changed_at.map(|time| Mark { time, revision }));
        self.seen = self.changed_at.max(unchanged_until).map(|time| Mark { time, revision });
    }
}

impl Backups<'_> {
    /// Adds changes to a segment, which keeps them if this is dropped. `known` is a revision that the keyspace has reached already.
    pub(super) async fn gather(
        &self,
        stream: &mut dyn ChangeStream,
        segment: &mut Segment,
        end: End,
        known: Revision,
    ) -> Result<(), BackupError> {
        stream.repeat_leases();
        let mut bytes = segment.batch.bytes();
        while bytes < OBJECT_BYTES {
            let next = match end {
                End::Revision(last) if segment.through >= last => break,
                End::Revision(_) => newer(stream, segment.through, BEHIND_MAX).await?,
                End::Size => stream.next().await?,
                End::Time(time) => match tokio::time::timeout_at(time, stream.next()).await {
                    Ok(next) => next?,
                    Err(_) => break,
                },
            };
            let has_changes = !next.batch.changes.is_empty();
            bytes += next.batch.bytes();
            segment.batch.leases.extend(next.batch.leases);
            segment.batch.changes.extend(next.batch.changes);
            segment.through = next.through;
            if next.through >= known {
                let (time, revision) = ((self.now)(), next.through.0);
                let mark = *segment.seen.insert(Mark { time, revision });
                segment.changed_at = has_changes.then_some(time).or(segment.changed_at);
                if segment.marks.last().is_none_or(|last| last.time + MARK_SECONDS <= time) {
                    add_mark(&mut segment.marks, mark);
                }
            }
        }
        Ok(())
    }

    /// Writes a segment. `None`: nothing has changed, and the next one begins where the last one ended, so that there is no gap between
    /// them. `saved` are the users that were saved last, and `present` those that were read after its last change.
    pub(super) async fn write_segment(
        &self,
        head: &Head,
        segment: &Segment,
        saved: Option<&Users>,
        present: Option<&Users>,
    ) -> Result<Option<Manifest>, BackupError> {
        let manifest = self.write_changes(head, segment, saved, present).await?;
        if let Some(manifest) = &manifest {
            self.write_manifest(manifest).await?;
        }
        Ok(manifest)
    }

    /// The same without its manifest, so that it is no backup yet.
    pub(super) async fn write_changes(
        &self,
        head: &Head,
        segment: &Segment,
        saved: Option<&Users>,
        present: Option<&Users>,
    ) -> Result<Option<Manifest>, BackupError> {
        if segment.batch.is_empty() {
            return Ok(None);
        }
        // Changes that may follow `auth enable` take the users along. The record after them may never be written.
        let users = present.filter(|present| LoginNeed::of(saved) == LoginNeed::Open && present.needs_login());
        let content = Content::Changes {
            after: segment.after.0,
            through: segment.through.0,
        };
        // The heartbeat that has `idle` is deleted for a later one, so a reader that is behind keeps that mark too.
        let mut marks = segment.marks.clone();
        segment.seen.into_iter().for_each(|seen| add_mark(&mut marks, seen));
        marks.splice(..0, segment.idle);
        let is_late = marks.is_empty();
        let mut manifest = self.manifest(head, content, self.format(self.tenant.cloned(), is_late)?);
        // Users that this login may not read must not count as open by what another writer has saved.
        manifest.needs_login = present.is_none() || LoginNeed::of(users.or(saved)) == LoginNeed::WithUsers;
        if !is_late {
            manifest.marks = marks;
        }
        let mut progress = Progress {
            through: segment.through,
            ..Progress::default()
        };
        progress.add(&segment.batch);
        for piece in segment.batch.clone().split(OBJECT_BYTES) {
            self.write_object(&mut manifest, piece).await?;
        }
        if let Some(users) = users {
            self.write_users(&mut manifest, users).await?;
        }
        (self.report)(progress);
        Ok(Some(manifest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_that_has_left_was_unchanged_for_as_long_as_it_was_both_listed_and_watched() {
        for (watched, last_listed, expected) in [(50, Some(40), Some(40)), (30, Some(40), Some(30)), (50, None, None)] {
            let mut segment = Segment::after(Revision(7));
            segment.seen = Some(Mark {
                time: watched,
                revision: 9,
            });
            segment.end_at_last_change(last_listed);
            assert_eq!(segment.seen, expected.map(|time| Mark { time, revision: 7 }));
        }
    }

    #[test]
    fn its_last_change_keeps_its_own_time() {
        let (mut segment, mark) = (Segment::after(Revision(7)), |time| Mark { time, revision: 7 });
        (segment.changed_at, segment.seen) = (Some(30), Some(mark(50)));
        segment.end_at_last_change(Some(40));
        assert_eq!((segment.marks, segment.seen), (vec![mark(30)], Some(mark(40))));
    }
}
