//! Finds the entry that ends the process at each start, as by taking all memory.
//!
//! After repeated early deaths the member applies one batch at a time, and names it in a file first. If two processes in a row
//! die in the same entries, these are not applied again until an administrator orders it. The file only has to outlive the
//! process, so it is never synced; without it the search begins anew.

use althing_raft::ids::{GroupId, Index};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

const FORMAT_VERSION: u32 = 1;
const FILE: &str = "crashes.json";

/// Processes in a row that must have died early before the search begins.
const EARLY_DEATHS_MIN: u32 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct EntrySpan {
    pub(crate) group: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CrashRecord {
    /// That of the volume. Earlier releases never open this file, so it does not raise that.
    format: u32,
    /// Processes in a row that have neither settled nor stopped in order, with this one.
    starts: u32,
    applying: Option<EntrySpan>,
    /// What the process before died in.
    suspect: Option<EntrySpan>,
    /// By group: the first entry that is not to be applied.
    blocked: BTreeMap<u64, u64>,
}

impl CrashRecord {
    fn parse(bytes: &[u8]) -> Self {
        // The file is overwritten in place, so the end of a longer record may follow.
        let first = serde_json::Deserializer::from_slice(bytes).into_iter::<Self>().next();
        first
            .and_then(Result::ok)
            .filter(|record| record.format <= FORMAT_VERSION)
            .unwrap_or_default()
    }

    fn at_next_start(mut self) -> Self {
        let died_in = self.applying.take();
        if let (Some(one), Some(other)) = (died_in, self.suspect)
            && one.group == other.group
            && one.group != GroupId::META.0
            && one.first.max(other.first) <= one.last.min(other.last)
        {
            self.blocked.insert(one.group, one.first.max(other.first));
        }
        Self {
            format: FORMAT_VERSION,
            starts: self.starts.saturating_add(1),
            suspect: died_in,
            ..self
        }
    }
}

#[derive(Default)]
struct GuardState {
    path: Option<PathBuf>,
    record: CrashRecord,
    /// Entries that were blocked, and are tried again.
    retried: BTreeMap<u64, u64>,
}

impl GuardState {
    fn save(&self) {
        let Some(path) = &self.path else { return };
        let write = || {
            let mut file = fs::File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(path)?;
            file.write_all(&serde_json::to_vec(&self.record)?)
        };
        if let Err(error) = write() {
            tracing::debug!(%error, "the record of crashes cannot be written");
        }
    }
}

#[derive(Default)]
pub(crate) struct CrashGuard {
    state: Mutex<GuardState>,
    /// Whether batches must pass [`Self::guard`] to be named, or held back.
    is_searching: AtomicBool,
    has_blocked: AtomicBool,
}

impl CrashGuard {
    fn change<T>(&self, change: impl FnOnce(&mut GuardState) -> T) -> T {
        let mut state = self.lock();
        let before = state.record.clone();
        let result = change(&mut state);
        if state.record != before {
            state.save();
        }
        self.is_searching
            .store(state.record.starts > EARLY_DEATHS_MIN, Ordering::Release);
        self.has_blocked
            .store(!state.record.blocked.is_empty(), Ordering::Release);
        result
    }

    fn lock(&self) -> MutexGuard<'_, GuardState> {
        self.state.lock()
    }

    /// Counts this start. To be called before any replica starts; `has` says whether a group has one.
    pub(crate) fn begin(&self, dir: &Path, has: impl Fn(GroupId) -> bool) {
        self.change(|state| {
            let path = state.path.insert(dir.join(FILE));
            state.record = CrashRecord::parse(&fs::read(path).unwrap_or_default()).at_next_start();
            state.record.blocked.retain(|group, _| has(GroupId(*group)));
        });
        if self.is_searching.load(Ordering::Acquire) {
            tracing::warn!("the last processes died early; until this one has settled, it applies one batch at a time");
        }
    }

    /// This process has caught up and lived for a while, or stops in order.
    pub(crate) fn settle(&self) {
        self.change(|state| (state.record.starts, state.record.suspect) = (0, None));
    }

    /// Whether a group's entries must go through [`Self::guard`]. It never waits.
    pub(crate) fn concerns(&self, group: GroupId) -> bool {
        let is_free = || {
            self.state
                .try_lock()
                .is_some_and(|state| !state.record.blocked.contains_key(&group.0))
        };
        self.is_searching.load(Ordering::Acquire) || (self.has_blocked.load(Ordering::Acquire) && !is_free())
    }

    /// Applies entries, unless one of them is blocked.
    pub(crate) fn guard<T>(&self, span: EntrySpan, apply: impl FnOnce() -> T) -> Option<T> {
        if !self.concerns(GroupId(span.group)) {
            return Some(apply());
        }
        self.change(|state| {
            let is_blocked = state
                .record
                .blocked
                .get(&span.group)
                .is_some_and(|first| *first <= span.last);
            if is_blocked && !state.retried.contains_key(&span.group) {
                return None;
            }
            state.record.applying = Some(span);
            state.save();
            let applied = apply();
            state.record.applying = None;
            if state.retried.get(&span.group).is_some_and(|last| *last <= span.last) {
                state.retried.remove(&span.group);
                state.record.blocked.remove(&span.group);
            }
            state.save();
            Some(applied)
        })
    }

    /// Lets this process try a group's entries up to `last`. If it dies in them, the next one finds them blocked.
    pub(crate) fn retry(&self, group: GroupId, last: Index) {
        self.change(|state| {
            if state.record.blocked.contains_key(&group.0) {
                state.retried.insert(group.0, last.0);
            }
        });
    }

    /// The replica has another state, or is gone.
    pub(crate) fn forget(&self, group: GroupId) {
        self.change(|state| {
            state.retried.remove(&group.0);
            state.record.blocked.remove(&group.0);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &[u8] = br#"{"format":1,"starts":4,"applying":{"group":7,"first":12,"last":20},"suspect":{"group":7,"first":10,"last":14},"blocked":{"3":5}}5}}"#;

    #[test]
    fn only_two_deaths_in_a_row_in_the_same_entries_block_them() {
        let record = CrashRecord::parse(FORMAT_1);
        assert_eq!(record.clone().at_next_start().blocked, [(3, 5), (7, 12)].into());
        let span = |group, first| Some(EntrySpan { group, first, last: 20 });
        for applying in [None, span(8, 12), span(7, 15)] {
            let next = CrashRecord {
                applying,
                ..record.clone()
            }
            .at_next_start();
            assert_eq!((next.blocked, next.suspect), ([(3, 5)].into(), applying));
        }
        assert_eq!(CrashRecord::parse(&FORMAT_1[..40]), CrashRecord::default());
    }
}
