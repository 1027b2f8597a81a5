//! Which backups restore a point in time, and which are not needed any more. Pure: manifests and the time come from the
//! caller.
//!
//! Backups of several clusters may lie together: a keyspace that was restored into a new cluster goes on under its
//! name. Revisions of one cluster say nothing about those of another, so each cluster has a history of its own. A restore
//! chooses one first ([`crate::history`]), and retention looks only at the writer's own. Given several, the functions here take
//! the one with the newest backup among those that have a point.

mod merge;
mod retention;

pub(crate) use merge::{mergeable, merged, replaced};
pub use retention::{Retention, expired};
pub(crate) use retention::{UNMARKED_SECONDS, expired_for, fulfilled_since, superseded, writers};

use crate::format::Key;
use crate::manifest::{Content, Encryption, Manifest, Mark, ObjectRecord};
use crate::{BackupError, Revision};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// Ranges of revisions that an error lists, the newest ones: a schedule without segments makes one a day.
const RANGES_LISTED: usize = 5;
/// Seconds between two marks that have changes between them, up to which a time there is restored as the first mark.
pub const MARK_GAP_SECONDS_MAX: u64 = 5;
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

impl Point {
    /// Later backups are not of this point.
    fn until(self) -> u64 {
        match self {
            Self::Time(time) => time,
            Self::Latest | Self::Revision(_) => u64::MAX,
        }
    }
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

/// Finds the shortest way to a point, among the backups of one keyspace in any order.
///
/// A time needs to be known: if changes are missing around it or have no times, or if it is later than the newest
/// backup, the caller should choose another point.
///
/// # Errors
/// `NoBackup` says which points can be restored.
pub fn plan_restore(backups: &[Manifest], point: Point) -> Result<RestorePlan<'_>, BackupError> {
    let histories = histories(backups);
    let plans = histories.iter().filter_map(|history| {
        let plan = match point {
            Point::Latest => history.latest(),
            Point::Revision(revision) => history.plan(revision.0, point),
            Point::Time(time) => history.at(time).and_then(|revision| history.plan(revision, point)),
        };
        plan.map(|plan| (history.newest(), plan))
    });
    let newest = plans.max_by_key(|(newest, _)| *newest);
    let (_, mut plan) = newest.ok_or_else(|| no_backup(backups, &histories, point))?;
    plan.users = users(backups, &plan, point);
    Ok(plan)
}

/// As [`plan_restore`], for a restore with these keys. Around a change of the key, segments of both keys
/// overlap, so the way with the restore's own keys comes first. It must lead to the same revision: an older one would
/// lose changes unnoticed.
///
/// # Errors
/// As [`plan_restore`]. `Key` if the point needs another key.
pub fn plan_with_keys<'a>(backups: &'a [Manifest], point: Point, keys: &[Key]) -> Result<RestorePlan<'a>, BackupError> {
    let plan = plan_restore(backups, point)?;
    let is_given = |needed: &Encryption| keys.iter().any(|key| key.id == needed.key_id);
    let is_own = |backup: &&Manifest| {
        backup.cluster == plan.full.cluster && backup.encryption.as_ref().map_or(keys.is_empty(), is_given)
    };
    let own = Vec::from_iter(backups.iter().filter(is_own));
    let history = histories(own.iter().copied()).pop().unwrap_or_default();
    if let Some(mut found) = history.plan(plan.through.0, point) {
        found.users = users(own, &found, point);
        return Ok(found);
    }
    for part in [plan.full].into_iter().chain(plan.segments.iter().copied()) {
        // A restore with any key can read objects that are not encrypted.
        if let Some(needed) = part.encryption.as_ref().filter(|needed| !is_given(needed)) {
            let mut what = format!(
                "revision {} needs another key: {} is encrypted with key {}; add the file of that key",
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

/// The segments that follow a revision without a gap, among the backups of one cluster, and how far they lead.
pub(crate) fn continuation<'a>(
    backups: impl IntoIterator<Item = &'a Manifest>,
    after: Revision,
) -> (Vec<&'a Manifest>, Revision) {
    let (segments, reached) = histories(backups).pop().unwrap_or_default().follow(after.0, i64::MAX);
    (segments, Revision(reached))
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

/// The time of the newest mark up to a time.
pub(crate) fn saved_by(backups: &[Manifest], time: u64) -> Point {
    let timely = backups.iter().filter(|backup| !backup.is_late());
    let times = timely.flat_map(|backup| &backup.marks).map(|mark| mark.time);
    Point::Time(times.filter(|marked| *marked <= time).max().unwrap_or(time))
}

/// What a writer with this key goes on from, among its own backups of one cluster. `None`: there is no full backup, or the newest
/// one has another key. An older one does not do, because retention deletes it first.
pub(crate) fn end_with_key<'a>(backups: &[&'a Manifest], encryption: Option<&Encryption>) -> Option<RestorePlan<'a>> {
    let newest = newest_full(backups.iter().copied())?;
    let own = || {
        let all = backups.iter().copied();
        all.filter(|backup| backup.encryption.as_ref() == encryption)
    };
    let mut plan = histories(own()).pop()?.latest()?;
    plan.users = users(own(), &plan, Point::Latest);
    std::ptr::eq(plan.full, newest).then_some(plan)
}

/// By its revision: the time of an older one may be from a clock that was wrong.
pub(crate) fn newest_full<'a>(backups: impl IntoIterator<Item = &'a Manifest>) -> Option<&'a Manifest> {
    let fulls = backups.into_iter().filter(|backup| backup.is_full());
    fulls.max_by_key(|full| order(full))
}

/// Orders backups by their last revisions, and those of one revision as they were written.
pub(crate) fn order(backup: &Manifest) -> (Revision, u64, Option<&str>, bool) {
    // In format 1, a change of users comes after the keys of the same second.
    let has_only_users = matches!(backup.content, Content::Changes { after, through } if after == through);
    let id = backup.origin().map(|origin| origin.id.as_str());
    (backup.content.through(), made(backup), id, has_only_users)
}

/// Finds the users that were saved last before a point. They may have been saved several times at one revision, and then the
/// time decides.
pub(crate) fn users<'a>(
    backups: impl IntoIterator<Item = &'a Manifest>,
    plan: &RestorePlan<'a>,
    point: Point,
) -> Option<(&'a Manifest, &'a ObjectRecord)> {
    let saved = backups.into_iter().filter(|backup| {
        let is_later = order(backup) > order(plan.full) && backup.content.through() <= plan.through;
        // The full backup may have been made a moment later, at the same revision.
        std::ptr::eq(*backup, plan.full)
            || backup.cluster == plan.full.cluster && is_later && made(backup) <= point.until()
    });
    let saved = saved.filter_map(|backup| Some((backup, backup.users.as_ref()?)));
    saved.max_by_key(|(backup, _)| order(backup))
}

/// What the backups have of one cluster.
#[derive(Default)]
struct History<'a> {
    /// In their [`order`]. An idle keyspace has several of one revision.
    fulls: Vec<Full<'a>>,
    /// In the order in which they begin, and then in their [`order`]. They may overlap.
    segments: Vec<Segment<'a>>,
    /// Those of all backups that are not late, in the order of their revisions.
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
        if !manifest.is_late() {
            history.marks.extend_from_slice(&manifest.marks);
        }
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
        history.fulls.sort_by_key(|full| order(full.manifest));
        history
            .segments
            .sort_by_key(|segment| (segment.after, order(segment.manifest)));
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
    fn plan(&self, revision: i64, point: Point) -> Option<RestorePlan<'a>> {
        let base = self.fulls.iter().rfind(|full| full.revision <= revision)?.revision;
        // Those of one revision may differ in their users and leases.
        let copies = || self.fulls.iter().filter(|full| full.revision == base);
        let earlier = copies().rfind(|full| made(full.manifest) <= point.until());
        let full = earlier.or_else(|| copies().next())?;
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

    /// The newest revision at a time. It is known if nothing has changed until the next mark, or if that is near and no change is missing.
    fn at(&self, time: u64) -> Option<i64> {
        let last = self.marks.iter().rposition(|mark| mark.time <= time)?;
        let mark = self.marks[last];
        let is_near = |next: &Mark| {
            let is_soon = next.revision == mark.revision || next.time - mark.time <= MARK_GAP_SECONDS_MAX;
            is_soon && self.follow(mark.revision, next.revision).1 >= next.revision
        };
        let known = mark.time == time || self.marks.get(last + 1).is_some_and(is_near);
        known.then_some(mark.revision)
    }

    /// The marks that can be restored.
    fn restorable_marks(&self) -> impl Iterator<Item = Mark> {
        let (ranges, marks) = (self.ranges(), self.marks.iter().copied());
        marks.filter(move |mark| {
            let mut ranges = ranges.iter();
            ranges.any(|[begin, end]| (begin.revision..=end.revision).contains(&mark.revision))
        })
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
        Point::Time(time) => format!("{}; the nearest times are {}", date(time), nearest(histories, time)),
    };
    BackupError::NoBackup {
        what: format!(
            "no backup has {wanted}; restore one of these revisions of keyspace {:?}: {listed}",
            manifest.keyspace
        ),
    }
}

/// The last time before a time that can be restored, and the first one after it.
fn nearest(histories: &[History<'_>], time: u64) -> String {
    let marks = || histories.iter().flat_map(History::restorable_marks);
    let before = marks().filter(|mark| mark.time < time).max_by_key(|mark| mark.time);
    let after = marks().filter(|mark| mark.time > time).min_by_key(|mark| mark.time);
    let named = before.into_iter().chain(after);
    Vec::from_iter(named.map(|mark| format!("{} (revision {})", date(mark.time), mark.revision))).join(" and ")
}

/// A time as errors have it.
#[must_use]
pub fn date(seconds: u64) -> String {
    if seconds >= DATES_END {
        return format!("{seconds} seconds after 1970");
    }
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

#[cfg(test)]
mod tests;
