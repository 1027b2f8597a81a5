//! What a comparison of two windows comes to.

use crate::change::Change;
use crate::units::rounded;
use crate::windows::Windows;
use althing_admin::history::{History, HistoryEvent};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// If an answer takes longer, it does not say how the member's clock differs from the caller's.
const PROMPT_MILLIS: u64 = 1_000;

/// What a member says of itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Told {
    /// The window that is looked at.
    pub now: History,
    /// The one that it is compared with, with the same step.
    pub before: History,
    /// How far its clock is ahead of that of the program that asks, in milliseconds; none if its answer took too long to say.
    pub clock_ahead: Option<i64>,
}

impl Told {
    /// From a member's two answers. `asked` is the time of day at the caller, in milliseconds since 1970, from its question for
    /// `now` to the answer.
    #[must_use]
    pub fn new(now: History, before: History, asked: RangeInclusive<u64>) -> Self {
        let (begin, end) = asked.into_inner();
        let is_prompt = begin.abs_diff(end) <= PROMPT_MILLIS;
        let ahead = now.wall_millis.checked_signed_diff(begin.midpoint(end));
        Self {
            now,
            before,
            clock_ahead: ahead.filter(|_| is_prompt),
        }
    }
}

/// Why a member says nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Silence {
    /// The reason.
    pub reason: String,
    /// Whether it does not answer at all. Otherwise only its history is missing.
    pub is_lost: bool,
}

/// A member that was asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Witness {
    /// Its name.
    pub name: String,
    /// What it says.
    pub told: Result<Told, Silence>,
}

/// What is likely to have happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub enum Cause {
    /// A member does not answer.
    LostMember,
    /// Members started anew.
    Restart,
    /// A process or its machine stood still.
    Pause,
    /// A disk is slow.
    SlowDisk,
    /// Writes are refused, or soon will be, for want of space.
    FullVolume,
    /// Members reach each other slowly, or not at all.
    Network,
    /// Clocks jumped or differ.
    Clock,
    /// A process takes more and more memory, or its key index is full.
    Memory,
    /// Clients read much at once.
    ListStorm,
    /// One shard does most of the work.
    HotShard,
    /// Clients ask for much more of one kind.
    Load,
    /// A keyspace is at one of its limits.
    LimitedKeyspace,
    /// Leaders changed.
    LeaderChanges,
    /// The cluster's own work got in the way: compactions, defragmentation, operations on shards.
    Maintenance,
    /// Something changed, and none of the above fits.
    Unknown,
}

/// A value that is not as before.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Evidence {
    /// The member that measured it.
    pub member: String,
    /// The name of the series.
    pub series: &'static str,
    /// What was usual, in seconds, bytes, or as the series counts.
    pub before: f64,
    /// What is furthest from it.
    pub now: f64,
    /// How many times the usual variation that is.
    pub deviation: f64,
    /// When it began.
    pub began_seconds_ago: u64,
    /// When it ended; the end of the window if it has not.
    pub ended_seconds_ago: u64,
    /// The same for people.
    pub text: String,
}

impl Evidence {
    pub(crate) fn new(member: &str, change: &Change) -> Self {
        let about = change.series.about();
        let [before, now] = [change.before, change.now].map(|value| about.unit.show(value));
        Self {
            member: member.to_owned(),
            series: about.name,
            before: rounded(change.before),
            now: rounded(change.now),
            deviation: rounded(change.deviation),
            began_seconds_ago: change.began,
            ended_seconds_ago: change.ended,
            text: format!("{}: {before} before, {now} now", about.title),
        }
    }
}

/// An event, with the member that noted it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct MemberEvent {
    /// The member.
    pub member: String,
    /// The event.
    #[serde(flatten)]
    pub event: HistoryEvent,
}

/// Something that is unusual, and what is known of it.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// What is likely to have happened.
    pub cause: Cause,
    /// The same for people.
    pub title: String,
    /// From 0 to 100: by how unusual it is, and how well it explains others.
    pub score: u32,
    /// What was measured, the most unusual first.
    pub evidence: Vec<Evidence>,
    /// What happened, the oldest first.
    pub events: Vec<MemberEvent>,
    /// What to do next.
    pub next: &'static str,
}

/// What two windows differ by.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// What was compared.
    pub windows: Windows,
    /// How many members remember both times. If none does, no finding means nothing.
    pub members: usize,
    /// What is unusual, the most likely cause of trouble first. Empty: nothing.
    pub findings: Vec<Finding>,
    /// Other values that are not as before, mostly consequences.
    pub effects: Vec<Evidence>,
    /// Everything that happened in the window, the oldest first.
    pub events: Vec<MemberEvent>,
    /// What the answer lacks, such as members that do not answer.
    pub gaps: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::series::Series;

    #[test]
    fn evidence_says_what_was_and_what_is() {
        let change = Change {
            series: Series::SyncTime,
            before: 0.000_912_345,
            now: 0.21,
            deviation: 104.56,
            began: 300,
            ended: 60,
        };
        let evidence = Evidence::new("orders-1", &change);
        assert_eq!(evidence.text, "sync of the write-ahead log: 912 µs before, 210 ms now");
        assert_eq!((evidence.before, evidence.deviation), (0.000_912_3, 104.6));
    }
}
