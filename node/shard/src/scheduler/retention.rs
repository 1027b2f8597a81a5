//! History that keyspaces retain after their clients have compacted it.
//!
//! The map records now and then which revision is the newest one, and the history of a keyspace begins with the first of
//! these marks. Each shard is told that revision by a command in its log. So no replica looks at a clock, and all replicas of
//! a shard have the same history.

use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState, Mark, RetainedHistory};
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::view::Leader;
use althing_store::ops::{Revision, ShardCommand};

/// Marks in the time that is kept: the more there are, the nearer is the mark before a given time. Each takes some 25 bytes
/// of the map, which every member has in memory.
const MARKS: u64 = 240;
/// Least seconds between two marks: each is a change of the map.
const MARK_SECONDS_MIN: u64 = 5;
/// Before history is deleted, it gets older than its time by one part in so many: each deletion looks through all keys of a
/// shard.
const PARTS: u64 = 8;
/// Seconds in which members delete what was given up for want of room, before half of the rest is given up too. So a day of
/// history is gone in two minutes.
const SHORTEN_SECONDS: u64 = 10;

impl PlanBuilder<'_> {
    /// Adds and removes the marks of all keyspaces that retain history, and tells their shards what to keep.
    pub(super) fn tend_retention(&mut self) {
        for (id, record) in &self.state.keyspaces {
            if record.state == KeyspaceState::Active && !record.loading {
                self.tend_marks(*id, record);
                self.tend_retained(*id, record);
            }
        }
    }

    fn tend_marks(&mut self, id: KeyspaceId, record: &KeyspaceRecord) {
        let Some(past) = &record.retained else { return };
        // A change of the same row that this plan already has goes first: this one would overwrite it.
        if !self.has_room() || self.changes_keyspace(id) {
            return;
        }
        let shards = self.shards_of(id).iter();
        let leaders = shards.filter_map(|(group, _)| self.view.leader(*group));
        let seen: Vec<_> = leaders.map(|leader| leader.seen).collect();
        let look = Look {
            now: self.view.wall_seconds(),
            newest: seen.iter().map(|seen| seen.revision.0).max(),
            begins: seen.iter().filter_map(|seen| seen.retained).max().unwrap_or_default().0,
            is_crowded: self.is_crowded(id),
        };
        let next = next(past, &look);
        if next == *past {
            return;
        }
        let name = &record.name;
        self.because(if next.shortened > past.shortened {
            format!("keyspace {name} retains less history, because a member has little room on its volume or in memory")
        } else {
            format!("keyspace {name} notes its revision")
        });
        let record = KeyspaceRecord {
            retained: Some(next),
            ..record.clone()
        };
        self.put_keyspace(id, Some(record));
    }

    /// Whether a member with a shard of the keyspace has little room. What a member said before it fell silent
    /// does not count: while it is down it deletes nothing.
    fn is_crowded(&self, id: KeyspaceId) -> bool {
        let members = self.view.members();
        let replicas = self.shards_of(id).iter().flat_map(|(_, shard)| &shard.replicas);
        let mut reachable = replicas.filter(|member| self.view.reachable(**member));
        reachable.any(|member| members.get(member).is_some_and(|view| view.is_crowded))
    }

    /// Tells the shards of a keyspace where the history begins that they keep.
    fn tend_retained(&mut self, id: KeyspaceId, record: &KeyspaceRecord) {
        let from = match &record.retained {
            None => None,
            Some(past) => match past.marks.first() {
                Some(first) => Some(Revision(first.revision)),
                // The next plan knows one.
                None => return,
            },
        };
        let is_told = |leader: &Leader<'_>| match (from, leader.seen.retained) {
            (None, None) => true,
            // A shard may have less history than the others.
            (Some(from), Some(retained)) => from <= retained,
            (None, Some(_)) | (Some(_), None) => false,
        };
        let shards = self.shards_of(id).iter();
        let leaders = shards.filter_map(|(group, _)| Some((*group, self.view.leader(*group)?)));
        // A sealed shard takes no such command, and is another one's soon.
        let to_tell = leaders.filter(|(_, leader)| leader.seen.sealed.is_none() && !is_told(leader));
        for (group, leader) in to_tell.collect::<Vec<_>>() {
            let reason = match from {
                Some(from) => format!("shard {group} retains history from revision {from} on"),
                None => format!("shard {group} retains no history any more"),
            };
            self.command(leader, group, ShardCommand::Retain { from }, reason);
        }
    }
}

/// What is known of a keyspace.
struct Look {
    /// Seconds since 1970.
    now: u64,
    /// The newest revision of its shards, if any of them has a leader that answers.
    newest: Option<i64>,
    /// Before this revision some shard has no history.
    begins: i64,
    /// Whether a member has little room on its volume or in memory.
    is_crowded: bool,
}

/// What is retained from now on.
fn next(past: &RetainedHistory, look: &Look) -> RetainedHistory {
    let Look { now, newest, .. } = *look;
    let RetainedHistory {
        seconds,
        mut marks,
        shortened,
    } = past.clone();
    marks.retain(|mark| mark.revision >= look.begins);
    // Members have different clocks, and one may have been far ahead. A time to come would stop everything until then.
    let mut shortened = shortened.min(now);
    marks.iter_mut().for_each(|mark| mark.time = mark.time.min(now));
    let shortens = look.is_crowded && shortened.saturating_add(SHORTEN_SECONDS) <= now;
    let interval = (seconds / MARKS).max(MARK_SECONDS_MIN);
    if let Some(revision) = newest
        && marks.last().is_none_or(|last| {
            // At the same moment in all keyspaces: every member reads the whole map again after each change.
            let is_due = shortens || last.time / interval < now / interval;
            last.revision < revision && last.time < now && is_due
        })
    {
        marks.push(Mark { time: now, revision });
    }
    // The history before the second mark gets as old as that mark: until then, the first revision was the present.
    let is_over = |mark: &Mark, kept: u64| mark.time.saturating_add(kept) <= now;
    let kept = seconds + seconds / PARTS;
    if marks.get(1).is_some_and(|second| is_over(second, kept)) {
        let first = marks.iter().rposition(|mark| is_over(mark, seconds));
        marks.drain(..first.unwrap_or_default());
    }
    if shortens && marks.len() > 1 {
        marks.drain(..marks.len() / 2);
        shortened = now;
    }
    RetainedHistory {
        seconds,
        marks,
        shortened,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    /// Looks at a keyspace with one write a second, as often as `every` seconds say. Returns the age of its history at each
    /// look.
    fn ages(past: &mut RetainedHistory, looks: std::ops::Range<u64>, every: usize, is_crowded: bool) -> Vec<u64> {
        let age = |now: u64| {
            let look = Look {
                now,
                newest: i64::try_from(now).ok(),
                begins: 0,
                is_crowded,
            };
            *past = next(past, &look);
            now - past.marks[0].time
        };
        looks.step_by(every).map(age).collect()
    }

    fn retained(seconds: u64) -> RetainedHistory {
        RetainedHistory {
            seconds,
            ..RetainedHistory::default()
        }
    }

    #[test]
    fn history_is_as_old_as_it_should_be_and_a_little_older() {
        let mut past = retained(2 * HOUR);
        let ages = ages(&mut past, HOUR..12 * HOUR, 7, false);
        let settled = &ages[ages.len() / 2..];
        assert!(
            settled.iter().all(|age| (2 * HOUR..=2 * HOUR + HOUR / 3).contains(age)),
            "{settled:?}"
        );
        assert!(past.marks.len() < 300, "{}", past.marks.len());
        let at = 11 * HOUR;
        let found = past.at(at).unwrap();
        assert!(found.time <= at && at - found.time < 60, "{found:?}");
        assert_eq!(past.at(HOUR), None);
    }

    #[test]
    fn a_keyspace_without_writes_keeps_its_last_mark_and_changes_nothing() {
        let mut past = retained(HOUR);
        ages(&mut past, HOUR..HOUR + 100, 10, false);
        let newest = past.marks.last().map(|mark| mark.revision);
        for now in [2 * HOUR, 10 * HOUR, 100 * HOUR] {
            let look = Look {
                now,
                newest,
                begins: 0,
                is_crowded: false,
            };
            past = next(&past, &look);
            assert_eq!(past.marks.last().map(|mark| mark.revision), newest);
            assert_eq!(past.at(now), past.marks.last().copied());
        }
        assert_eq!(past.marks.len(), 1);
    }

    #[test]
    fn a_clock_that_was_ahead_for_a_moment_keeps_no_history_for_longer() {
        let mut past = retained(HOUR);
        let looks = [HOUR, 1000 * HOUR].into_iter().chain((HOUR..4 * HOUR).step_by(60));
        for (now, revision) in looks.zip(1..) {
            let look = Look {
                now,
                newest: Some(revision),
                begins: 0,
                is_crowded: now > 4 * HOUR,
            };
            past = next(&past, &look);
        }
        let age = 4 * HOUR - past.marks[0].time;
        assert!((HOUR..2 * HOUR).contains(&age), "{age}");
        assert!(past.shortened < 4 * HOUR, "{}", past.shortened);
    }

    #[test]
    fn keyspaces_note_their_revisions_at_the_same_moments() {
        let times = |begin: u64| -> Vec<u64> {
            let mut past = retained(2 * HOUR);
            ages(&mut past, begin..2 * HOUR, 1, false);
            past.marks.iter().skip(1).map(|mark| mark.time).collect()
        };
        let (early, late) = (times(HOUR), times(HOUR + 100));
        assert!(late.len() > 100 && early.ends_with(&late), "{early:?} {late:?}");
    }

    #[test]
    fn without_room_the_history_gets_shorter_until_hardly_any_is_left() {
        let mut past = retained(24 * HOUR);
        ages(&mut past, HOUR..25 * HOUR, 10, false);
        let ages = ages(&mut past, 25 * HOUR..25 * HOUR + 120, 1, true);
        assert!(ages[0] <= 13 * HOUR, "half of it goes at once: {}", ages[0]);
        assert!(ages[119] <= 2 * SHORTEN_SECONDS, "{ages:?}");
    }

    #[test]
    fn what_a_shard_does_not_have_is_not_promised() {
        let mut past = retained(HOUR);
        ages(&mut past, HOUR..HOUR + 1000, 10, false);
        let look = Look {
            now: HOUR + 1000,
            newest: Some(5000),
            begins: 4000,
            is_crowded: false,
        };
        assert!(next(&past, &look).marks[0].revision >= 4000);
        let look = Look { begins: 4990, ..look };
        let marks = next(&past, &look).marks;
        assert_eq!(
            marks,
            [Mark {
                time: HOUR + 1000,
                revision: 5000
            }]
        );
    }
}
