//! Which backups restore a point in time, and which are not needed any more. Pure: manifests and the time come from the
//! caller.
//!
//! Backups of several clusters may lie together: a keyspace that was restored into a new cluster goes on under its
//! name. Revisions of one cluster say nothing about those of another, so each cluster has a history of its own. A restore
//! chooses one first ([`crate::history`]), and retention looks only at the writer's own. Given several, the functions here take
//! the one with the newest backup among those that have a point.

mod merge;

pub(crate) use merge::{mergeable, merged, replaced};

use crate::manifest::{Content, Encryption, Manifest, Mark, ObjectRecord};
use crate::{BackupError, Revision};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// Ranges of revisions that an error lists, the newest ones: a schedule without segments makes one a day.
const RANGES_LISTED: usize = 5;
/// The first second that has no date: the year 10000 begins.
const DATES_END: u64 = 253_402_300_800;

/// What to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Point {
    /// The newest revision that there is.
    Latest,
    /// This revision.
    Revision(Revision),
    /// The newest revision at this time, in seconds since 1970.
    Time(u64),
}

/// How a point is restored: the full backup, then the segments in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestorePlan<'a> {
    /// All keys.
    pub full: &'a Manifest,
    /// The changes after it, without a gap. The first may begin before the full backup: loading its changes in their
    /// order leaves the same keys.
    pub segments: Vec<&'a Manifest>,
    /// Later changes in the last segment are left out.
    pub through: Revision,
    /// The object with the users, and its backup; `None`: no backup has them.
    pub users: Option<(&'a Manifest, &'a ObjectRecord)>,
}

impl<'a> RestorePlan<'a> {
    /// The objects with keys, each with its backup, in the order in which they are loaded.
    pub fn objects(&self) -> impl DoubleEndedIterator<Item = (&'a Manifest, &'a ObjectRecord)> {
        let parts = [self.full].into_iter().chain(self.segments.iter().copied());
        parts.flat_map(|part| part.objects.iter().map(move |object| (part, object)))
    }
}

/// What is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// So many of the newest full backups, at least one, and all changes since the oldest of them.
    pub fulls: u32,
    /// Also everything that restores a point at most so many seconds old; `None`: nothing more.
    pub seconds: Option<u64>,
}

/// Finds the shortest way to a point, among the backups of one keyspace in any order.
///
/// A time needs to be known: if changes are missing around it, or if it is later than the newest backup, the caller
/// should choose a revision.
///
/// # Errors
/// `NoBackup` says which points can be restored.
pub fn plan_restore(backups: &[Manifest], point: Point) -> Result<RestorePlan<'_>, BackupError> {
    let histories = histories(backups);
    let plans = histories.iter().filter_map(|history| {
        let plan = match point {
            Point::Latest => history.latest(),
            Point::Revision(revision) => history.plan(revision.0),
            Point::Time(time) => history.at(time).and_then(|revision| history.plan(revision)),
        };
        plan.map(|plan| (history.newest(), plan))
    });
    let newest = plans.max_by_key(|(newest, _)| *newest);
    let (_, mut plan) = newest.ok_or_else(|| no_backup(backups, &histories, point))?;
    plan.users = users(backups, &plan, point);
    Ok(plan)
}

/// As [`plan_restore`], for a restore that has one key or none. Around a change of the key, segments of both keys
/// overlap, so the way with the restore's own key comes first. It must lead to the same revision: an older one would
/// lose changes unnoticed.
///
/// # Errors
/// As [`plan_restore`]. `Key` if the point needs another key.
pub fn plan_with_key<'a>(
    backups: &'a [Manifest],
    point: Point,
    encryption: Option<&Encryption>,
) -> Result<RestorePlan<'a>, BackupError> {
    let plan = plan_restore(backups, point)?;
    let own = with_key(backups, &plan.full.cluster, encryption);
    let history = histories(own.iter().copied()).pop().unwrap_or_default();
    if let Some(mut found) = history.plan(plan.through.0) {
        found.users = users(own, &found, point);
        return Ok(found);
    }
    for part in [plan.full].into_iter().chain(plan.segments.iter().copied()) {
        // A restore with any key can read objects that are not encrypted.
        if let Some(needed) = part.encryption.as_ref().filter(|needed| Some(*needed) != encryption) {
            let mut what = format!(
                "revision {} needs another key: {} is encrypted with key {}; use the file of that key",
                plan.through,
                part.folder(),
                needed.key_id
            );
            if let Some(latest) = history.latest() {
                what += &format!(", or restore revision {}, which needs no other", latest.through);
            }
            return Err(BackupError::Key { what });
        }
    }
    Ok(plan)
}

/// Refuses to take a revision for the newest one if its cluster has backups beyond a gap. Only a restore asks: a writer
/// goes on from the beginning of the gap, and so closes it.
///
/// # Errors
/// `NoBackup` names the gap, and the revision before it.
pub fn check_no_gap(backups: &[Manifest]) -> Result<(), BackupError> {
    // Without any plan, the restore has a better error.
    let Ok(plan) = plan_restore(backups, Point::Latest) else {
        return Ok(());
    };
    let reached = plan.through.0;
    let own = backups.iter().filter(|backup| backup.cluster == plan.full.cluster);
    let beyond = own.filter_map(|backup| match backup.content {
        Content::Full { .. } => None,
        Content::Changes { after, .. } => (after > reached).then_some(after),
    });
    let Some(next) = beyond.min() else {
        return Ok(());
    };
    Err(BackupError::NoBackup {
        what: format!(
            "the changes after revision {reached} up to revision {next} are missing, and later backups need them; \
             put them back, back up the keyspace again if it still runs, or give up all later changes: restore with \
             --revision {reached}"
        ),
    })
}

/// The oldest and the newest point that can be restored. Changes between them may be missing.
pub(crate) fn window<'a>(backups: impl IntoIterator<Item = &'a Manifest>) -> Option<[Mark; 2]> {
    let histories = histories(backups);
    let fulls = histories.iter().flat_map(|history| &history.fulls);
    let oldest = fulls
        .flat_map(|full| &full.manifest.marks)
        .min_by_key(|mark| mark.time)?;
    let ends = histories.iter().flat_map(History::ranges).map(|[_, end]| end);
    Some([*oldest, ends.max_by_key(|end| end.time)?])
}

/// The newest state that was saved up to a time. Keyspaces are saved one after another and idle ones get no marks, so no time
/// is known for all of a cluster in the sense of [`plan_restore`].
#[must_use]
pub fn saved_by(backups: &[Manifest], time: u64) -> Point {
    let times = backups.iter().flat_map(|backup| &backup.marks).map(|mark| mark.time);
    Point::Time(times.filter(|marked| *marked <= time).max().unwrap_or(time))
}

/// The revision after which a writer with this key goes on with segments, among the backups of one cluster. `None`:
/// there is no full backup, or the newest one has another key. An older one does not do, because retention deletes it
/// first.
pub(crate) fn end_with_key(backups: &[Manifest], encryption: Option<&Encryption>) -> Option<Revision> {
    let newest = plan_restore(backups, Point::Latest).ok()?.full;
    let history = histories(with_key(backups, &newest.cluster, encryption)).pop()?;
    let plan = history.latest()?;
    (plan.full.content == newest.content).then_some(plan.through)
}

/// The backups of a cluster that were written with one key, or without any.
fn with_key<'a>(backups: &'a [Manifest], cluster: &str, encryption: Option<&Encryption>) -> Vec<&'a Manifest> {
    let is_own = |backup: &&Manifest| backup.cluster == cluster && backup.encryption.as_ref() == encryption;
    backups.iter().filter(is_own).collect()
}

/// Finds the users that were saved last before a point. They may have been saved several times at one revision, and then the
/// time decides.
fn users<'a>(
    backups: impl IntoIterator<Item = &'a Manifest>,
    plan: &RestorePlan<'a>,
    point: Point,
) -> Option<(&'a Manifest, &'a ObjectRecord)> {
    let until = match point {
        Point::Time(time) => time,
        Point::Latest | Point::Revision(_) => u64::MAX,
    };
    let revisions = plan.full.content.through()..=plan.through;
    let saved = backups.into_iter().filter(|backup| {
        let is_near = backup.cluster == plan.full.cluster && revisions.contains(&backup.content.through());
        // The full backup may have been made a moment later, at the same revision.
        is_near && (made(backup) <= until || std::ptr::eq(*backup, plan.full))
    });
    let saved = saved.filter_map(|backup| Some((backup, backup.users.as_ref()?)));
    // A change of users comes after the keys of the same second.
    let has_only_users =
        |backup: &Manifest| matches!(backup.content, Content::Changes { after, through } if after == through);
    saved.max_by_key(|(backup, _)| (backup.content.through(), made(backup), has_only_users(backup)))
}

/// The backups of one keyspace that may be deleted at a time (seconds since 1970), in the order in which to delete
/// them: whatever is left after each can be restored.
///
/// Changes without any full backup of their cluster are kept: the first one may be under way.
#[must_use]
pub fn expired(backups: &[Manifest], retention: Retention, now: u64) -> Vec<&Manifest> {
    let histories = histories(backups);
    let mut fulls: Vec<(u64, i64)> = histories.iter().flat_map(|history| history.full_times(now)).collect();
    fulls.sort_unstable_by_key(|full| Reverse(*full));
    let counted = retention.fulls.max(1) as usize;
    // With fewer full backups than that, all count.
    let counted = fulls.get(counted - 1).copied().unwrap_or_default();
    let since = retention.seconds.map(|seconds| now.saturating_sub(seconds));

    let mut expired = Vec::new();
    for history in histories.iter().filter(|history| !history.fulls.is_empty()) {
        let oldest = history.oldest_kept(counted, since, now);
        // Segments go first, the last one of them at first: each needs those before it, and a full backup.
        let segments = history.segments.iter().rev();
        // The last mark of a segment that ends with the full backup says how long that revision was the newest.
        let segments = segments.filter(|segment| oldest.is_none_or(|oldest| segment.through < oldest));
        expired.extend(segments.map(|segment| segment.manifest));
        // Of the users that were saved at one revision, a time that is kept needs those that were the newest then.
        let users: Vec<&Segment<'_>> = history
            .segments
            .iter()
            .filter(|segment| segment.has_only_users())
            .collect();
        for pair in users.windows(2) {
            if let [earlier, later] = pair
                && earlier.after == later.after
                && oldest.is_some_and(|oldest| earlier.through >= oldest)
                && made(later.manifest) <= since.unwrap_or(now)
            {
                expired.push(earlier.manifest);
            }
        }
        let fulls = history.fulls.iter();
        let fulls = fulls.filter(|full| oldest.is_none_or(|oldest| full.revision < oldest));
        expired.extend(fulls.map(|full| full.manifest));
    }
    expired
}

/// What the backups have of one cluster.
#[derive(Default)]
struct History<'a> {
    /// In the order of their revisions.
    fulls: Vec<Full<'a>>,
    /// In the order in which they begin, and then of their times. They may overlap.
    segments: Vec<Segment<'a>>,
    /// Those of all backups, in the order of their revisions.
    marks: Vec<Mark>,
}

struct Full<'a> {
    revision: i64,
    manifest: &'a Manifest,
}

struct Segment<'a> {
    after: i64,
    through: i64,
    manifest: &'a Manifest,
}

impl Segment<'_> {
    /// Whether the segment has the users alone.
    fn has_only_users(&self) -> bool {
        self.after == self.through
    }
}

fn histories<'a>(backups: impl IntoIterator<Item = &'a Manifest>) -> Vec<History<'a>> {
    let mut by_cluster: BTreeMap<&str, History<'_>> = BTreeMap::new();
    for manifest in backups {
        let history = by_cluster.entry(manifest.cluster.as_str()).or_default();
        history.marks.extend_from_slice(&manifest.marks);
        match manifest.content {
            Content::Full { revision } => history.fulls.push(Full { revision, manifest }),
            Content::Changes { after, through } => history.segments.push(Segment {
                after,
                through,
                manifest,
            }),
        }
    }
    let mut histories: Vec<History<'_>> = by_cluster.into_values().collect();
    for history in &mut histories {
        history.fulls.sort_by_key(|full| full.revision);
        history
            .segments
            .sort_by_key(|segment| (segment.after, made(segment.manifest)));
        history.marks.sort_by_key(|mark| (mark.revision, mark.time));
    }
    histories
}

impl<'a> History<'a> {
    /// The time of the newest mark.
    fn newest(&self) -> Option<u64> {
        self.marks.iter().map(|mark| mark.time).max()
    }

    fn latest(&self) -> Option<RestorePlan<'a>> {
        let full = self.fulls.last()?;
        let (segments, reached) = self.follow(full.revision, i64::MAX);
        Some(RestorePlan {
            full: full.manifest,
            segments,
            through: Revision(reached),
            users: None,
        })
    }

    /// The way to a revision. The newest full backup before it is enough to look at: what leads there from an older one
    /// passes it.
    fn plan(&self, revision: i64) -> Option<RestorePlan<'a>> {
        let full = self.fulls.iter().rfind(|full| full.revision <= revision)?;
        let (segments, reached) = self.follow(full.revision, revision);
        (reached >= revision).then_some(RestorePlan {
            full: full.manifest,
            segments,
            through: Revision(revision),
            users: None,
        })
    }

    /// The fewest segments that lead from one revision to another without a gap, and how far they lead. It takes the
    /// one that leads farthest, each time.
    fn follow(&self, from: i64, to: i64) -> (Vec<&'a Manifest>, i64) {
        let (mut way, mut reached) = (Vec::new(), from);
        let mut segments = self.segments.iter().peekable();
        let mut farthest: Option<&Segment<'a>> = None;
        while reached < to {
            while let Some(segment) = segments.next_if(|segment| segment.after <= reached) {
                if farthest.is_none_or(|farthest| farthest.through < segment.through) {
                    farthest = Some(segment);
                }
            }
            let Some(segment) = farthest.filter(|segment| segment.through > reached) else {
                break;
            };
            way.push(segment.manifest);
            reached = segment.through;
        }
        (way, reached)
    }

    /// The newest revision at a time. It is known if no change is missing until the next mark.
    fn at(&self, time: u64) -> Option<i64> {
        let last = self.marks.iter().rposition(|mark| mark.time <= time)?;
        let mark = self.marks[last];
        let no_gap = |next: &Mark| self.follow(mark.revision, next.revision).1 >= next.revision;
        let known = mark.time == time || self.marks.get(last + 1).is_some_and(no_gap);
        known.then_some(mark.revision)
    }

    /// When each full backup was made, with its revision. Clocks may step: a backup is no older than the one before it,
    /// and one from the future counts as new, and says nothing about others.
    fn full_times(&self, now: u64) -> Vec<(u64, i64)> {
        let mut newest = 0;
        let times = self.fulls.iter().map(|full| {
            let made = made(full.manifest);
            if made > now {
                return (now, full.revision);
            }
            newest = made.max(newest);
            (newest, full.revision)
        });
        times.collect()
    }

    /// The revision of the oldest full backup that is kept. `counted` is the time and revision of the oldest one that
    /// the number of full backups keeps.
    fn oldest_kept(&self, counted: (u64, i64), since: Option<u64>, now: u64) -> Option<i64> {
        let fulls = self.full_times(now);
        let by_number = fulls.iter().find(|full| **full >= counted);
        let by_time = since.and_then(|since| {
            let first = fulls.iter().position(|(time, _)| *time >= since);
            let first = first.unwrap_or(fulls.len());
            // The changes since then may need the full backup before.
            let before = fulls[..first].last().filter(|(_, revision)| {
                let later = |segment: &Segment<'_>| segment.through >= *revision && made(segment.manifest) >= since;
                self.segments.iter().any(later)
            });
            before.or(fulls.get(first))
        });
        let kept = by_number.into_iter().chain(by_time);
        kept.map(|(_, revision)| *revision).min()
    }

    /// What can be restored: ranges of revisions, with the times of their ends.
    fn ranges(&self) -> Vec<[Mark; 2]> {
        let mut ranges: Vec<[Mark; 2]> = Vec::new();
        for full in &self.fulls {
            if ranges.last().is_none_or(|[_, end]| end.revision < full.revision) {
                let (_, reached) = self.follow(full.revision, i64::MAX);
                ranges.push([full.revision, reached].map(|revision| self.mark(revision)));
            }
        }
        ranges
    }

    /// When a revision was the newest one.
    fn mark(&self, revision: i64) -> Mark {
        let mark = self.marks.iter().rfind(|mark| mark.revision <= revision);
        Mark {
            time: mark.map_or(0, |mark| mark.time),
            revision,
        }
    }
}

/// When the last revision of a backup was the newest one. A manifest without a mark, which no version writes, counts as
/// new: nothing is deleted for it.
pub(crate) fn made(manifest: &Manifest) -> u64 {
    manifest.marks.last().map_or(u64::MAX, |mark| mark.time)
}

fn no_backup(backups: &[Manifest], histories: &[History<'_>], point: Point) -> BackupError {
    let mut ranges: Vec<[Mark; 2]> = histories.iter().flat_map(History::ranges).collect();
    let Some(manifest) = backups.first().filter(|_| !ranges.is_empty()) else {
        return BackupError::NoBackup {
            what: "there is no full backup of this keyspace here; make one first, or look in another place".to_owned(),
        };
    };
    ranges.sort_by_key(|[_, end]| Reverse(end.time));
    let listed = ranges.iter().take(RANGES_LISTED).map(|[begin, end]| {
        if begin.revision == end.revision {
            return format!("revision {} ({})", end.revision, date(end.time));
        }
        let dates = format!("{} to {}", date(begin.time), date(end.time));
        format!("revisions {} to {} ({dates})", begin.revision, end.revision)
    });
    let mut listed = listed.collect::<Vec<_>>().join(", ");
    if ranges.len() > RANGES_LISTED {
        listed.push_str(&format!(", and {} older ones", ranges.len() - RANGES_LISTED));
    }
    let wanted = match point {
        Point::Latest => "the newest revision".to_owned(),
        Point::Revision(revision) => format!("revision {revision}"),
        Point::Time(time) => date(time),
    };
    BackupError::NoBackup {
        what: format!(
            "no backup has {wanted}; restore one of these revisions of keyspace {:?}: {listed}",
            manifest.keyspace
        ),
    }
}

pub(crate) fn date(seconds: u64) -> String {
    if seconds >= DATES_END {
        return format!("{seconds} seconds after 1970");
    }
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

#[cfg(test)]
mod tests;
