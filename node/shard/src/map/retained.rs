//! The history that a keyspace retains after its clients have compacted it, and how a time becomes a revision.

use serde::{Deserialize, Serialize};

/// A revision that was the newest one at some time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "(u64, i64)", into = "(u64, i64)")]
pub struct Mark {
    /// Seconds since 1970, by the clock of the member whose scheduler noted it.
    pub time: u64,
    /// The revision.
    pub revision: i64,
}

impl From<(u64, i64)> for Mark {
    fn from((time, revision): (u64, i64)) -> Self {
        Self { time, revision }
    }
}

impl From<Mark> for (u64, i64) {
    fn from(Mark { time, revision }: Mark) -> Self {
        (time, revision)
    }
}

/// What a keyspace retains.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RetainedHistory {
    /// For how long history is retained.
    pub seconds: u64,
    /// Revisions with their times, oldest first. History before the first one is given up. Without writes there are none, so
    /// the first may be much older than the history is to be.
    pub marks: Vec<Mark>,
    /// When history was last given up because a member had little room, in seconds since 1970.
    pub shortened: u64,
}

impl RetainedHistory {
    /// The newest mark at a time; `None` if that is before the retained history.
    #[must_use]
    pub fn at(&self, time: u64) -> Option<Mark> {
        self.marks.iter().rfind(|mark| mark.time <= time).copied()
    }
}
