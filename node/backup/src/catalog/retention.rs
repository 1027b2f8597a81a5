//! Which backups are not needed any more. Pure.

use super::{History, Segment, histories, made};
use crate::manifest::{Manifest, Writer};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Seconds for which backups without a writer stay after the last of them. By then, a monthly schedule has recorded its retention.
pub(crate) const UNMARKED_SECONDS: u64 = 35 * 86_400;

/// What is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// So many of the newest full backups, at least one, and all changes since the oldest of them.
    pub fulls: u32,
    /// Also everything that restores a point at most so many seconds old; `None`: nothing more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

/// The writers of these backups, each with the retention that it has recorded last.
pub(crate) fn writers(backups: &[Manifest]) -> impl Iterator<Item = &Writer> {
    let mut oldest_first = Vec::from_iter(backups);
    oldest_first.sort_by_key(|backup| super::order(backup));
    let writers = oldest_first.into_iter().filter_map(Manifest::writer);
    BTreeMap::from_iter(writers.map(|writer| (&writer.name, writer))).into_values()
}

/// What a writer may delete among one cluster's backups of a keyspace: those of its own that have [`expired`], and those without a
/// writer that would have expired for every writer.
pub(crate) fn expired_for<'a>(backups: &'a [Manifest], writer: &Writer, now: u64) -> Vec<&'a Manifest> {
    let Some(retention) = writer.retention else {
        return Vec::new();
    };
    let mut gone = expired(
        backups.iter().filter(|backup| writer.has_written(backup)),
        retention,
        now,
    );
    let is_unmarked = |backup: &&Manifest| backup.writer().is_none();
    let last = backups.iter().filter(is_unmarked).map(made).max();
    if last.is_some_and(|last| last.saturating_add(UNMARKED_SECONDS) <= now) {
        let unmarked_for = |writer: &Writer| {
            let counted = backups.iter();
            let counted = counted.filter(|backup| is_unmarked(backup) || writer.has_written(backup));
            let gone = writer.retention.map(|retention| expired(counted, retention, now));
            Vec::from_iter(gone.into_iter().flatten().filter(is_unmarked))
        };
        let mut unmarked = unmarked_for(writer);
        for other in writers(backups).filter(|other| other.name != writer.name) {
            let agreed = BTreeSet::from_iter(unmarked_for(other).into_iter().map(Manifest::folder));
            unmarked.retain(|backup| agreed.contains(&backup.folder()));
        }
        gone.extend(unmarked);
    }
    gone
}

/// What a writer that keeps no time before `since` has replaced among the backups by other clusters: those of this tenant by the writers
/// that it [succeeds](Writer::succeeds), unless their cluster has saved it later.
pub(crate) fn superseded(others: &[Manifest], writer: &Writer, uid: &str, since: u64) -> Vec<Manifest> {
    let later = others.iter().filter(|backup| made(backup) > since);
    let active = BTreeSet::from_iter(later.map(|backup| &backup.cluster));
    let is_superseded = |backup: &&Manifest| {
        !active.contains(&backup.cluster)
            && backup.tenant().is_some_and(|tenant| tenant.uid == uid)
            && backup.writer().is_some_and(|earlier| writer.succeeds(earlier))
    };
    others.iter().filter(is_superseded).cloned().collect()
}

/// The time of the full backup with which a writer's own backups fulfil its retention, once they do.
pub(crate) fn fulfilled_since(own: &[Manifest], writer: &Writer, now: u64) -> Option<u64> {
    let retention = writer.retention?;
    let is_counted = |backup: &&Manifest| backup.is_full() && writer.has_written(backup);
    let (times, since) = (
        own.iter().filter(is_counted).map(made),
        now.checked_sub(retention.seconds?)?,
    );
    let has_enough = times.clone().count() >= retention.fulls as usize;
    times.filter(|time| has_enough && *time <= since).max()
}

/// Those of these backups of one keyspace that may be deleted at a time (seconds since 1970), in the order in which to delete
/// them: whatever is left after each can be restored.
///
/// Changes without any full backup of their cluster are kept: the first one may be under way.
#[must_use]
pub fn expired<'a>(
    backups: impl IntoIterator<Item = &'a Manifest>,
    retention: Retention,
    now: u64,
) -> Vec<&'a Manifest> {
    let histories = histories(backups);
    let mut fulls: Vec<(u64, i64)> = histories.iter().flat_map(|history| history.full_times(now)).collect();
    fulls.sort_unstable_by_key(|full| Reverse(*full));
    let counted = retention.fulls.max(1) as usize;
    // With fewer full backups than that, all count.
    let counted = fulls.get(counted - 1).copied().unwrap_or_default();
    let since = retention.seconds.map(|seconds| now.saturating_sub(seconds));

    let mut expired = Vec::new();
    for history in histories.iter().filter(|history| !history.fulls.is_empty()) {
        let first_kept = history.first_kept(counted, since, now);
        let oldest = first_kept.map(|first| history.fulls[first].revision);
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
        let fulls = history.fulls.iter().take(first_kept.unwrap_or(usize::MAX));
        expired.extend(fulls.map(|full| full.manifest));
    }
    expired
}

impl History<'_> {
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

    /// The position of the oldest full backup that is kept. `counted` is the time and revision of the oldest one that
    /// the number of full backups keeps.
    fn first_kept(&self, counted: (u64, i64), since: Option<u64>, now: u64) -> Option<usize> {
        let fulls = self.full_times(now);
        let by_number = fulls.iter().position(|full| *full >= counted);
        let by_time = since.and_then(|since| {
            let first = fulls.iter().position(|(time, _)| *time >= since);
            // The times since then may need the full backup before: for its changes, or because nothing has changed.
            let before = first.unwrap_or(fulls.len()).checked_sub(1).filter(|before| {
                let (_, revision) = fulls[*before];
                let later = |segment: &Segment<'_>| segment.through >= revision && made(segment.manifest) >= since;
                self.segments.iter().any(later) || first.is_some_and(|first| fulls[first].1 == revision)
            });
            before.or(first)
        });
        by_number.into_iter().chain(by_time).min()
    }
}
