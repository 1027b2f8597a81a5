//! When the newest commands entered this member's log. That one of them is traced comes by another connection than its entry, a
//! little earlier or later.

use althing_raft::entry::Payload;
use althing_raft::ids::GroupId;
use althing_shard::WriteToken;
use althing_shard::envelope::{self, CommandId};
use althing_store::ops::Revision;
use althing_wal::GroupWrite;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Instant;
use tokio::sync::oneshot;

/// Tens of milliseconds of a member under full load.
const ENTRIES_MAX: usize = 4_096;
/// Each is for a batch of entries.
const ALLOCATIONS_MAX: usize = 1_024;

/// An entry on its way to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct QueuedEntry {
    pub(crate) queued: Instant,
    pub(crate) write: WriteToken,
    /// From its keyspace's sequencer.
    pub(crate) stamp: Option<Revision>,
}

struct RevisionAllocation {
    group: GroupId,
    revisions: Range<i64>,
    times: (Instant, Instant),
}

#[derive(Default)]
struct State {
    entries: VecDeque<(CommandId, QueuedEntry)>,
    /// One for each future of [`RecentEntries::find`].
    awaited: BTreeMap<CommandId, oneshot::Sender<QueuedEntry>>,
    allocations: VecDeque<RevisionAllocation>,
}

#[derive(Default)]
pub(crate) struct RecentEntries(Mutex<State>);

struct AwaitGuard<'a>(&'a RecentEntries, CommandId);

impl Drop for AwaitGuard<'_> {
    fn drop(&mut self) {
        self.0.state().awaited.remove(&self.1);
    }
}

impl RecentEntries {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    pub(crate) fn note_write(&self, write: WriteToken, writes: &[GroupWrite], queued: Instant) {
        let mut state = self.state();
        for entry in writes.iter().flat_map(|group| &group.entries) {
            let Payload::Command(bytes) = &entry.payload else {
                continue;
            };
            let Some((id, stamp)) = envelope::identify(bytes) else {
                continue;
            };
            let entry = QueuedEntry { queued, write, stamp };
            if let Some(waiter) = state.awaited.remove(&id) {
                // It may just have given up.
                let _ = waiter.send(entry);
                continue;
            }
            if state.entries.len() == ENTRIES_MAX {
                state.entries.pop_front();
            }
            state.entries.push_back((id, entry));
        }
    }

    /// Waits for a command's entry, which may never come.
    pub(crate) async fn find(&self, id: CommandId) -> Option<QueuedEntry> {
        let (waiter, found) = oneshot::channel();
        {
            let mut state = self.state();
            if let Some((_, entry)) = state.entries.iter().rfind(|(other, _)| *other == id) {
                return Some(*entry);
            }
            state.awaited.insert(id, waiter);
        }
        let _guard = AwaitGuard(self, id);
        found.await.ok()
    }

    /// This member, as a group's leader, has got revisions from the sequencer.
    pub(crate) fn note_allocation(&self, group: GroupId, first: Revision, count: u32, times: (Instant, Instant)) {
        let (mut state, revisions) = (self.state(), first.0..first.0.saturating_add(count.into()));
        if state.allocations.len() == ALLOCATIONS_MAX {
            state.allocations.pop_front();
        }
        state.allocations.push_back(RevisionAllocation {
            group,
            revisions,
            times,
        });
    }

    /// When this member asked for a revision, and when it got it.
    pub(crate) fn allocation_of(&self, group: GroupId, stamp: Revision) -> Option<(Instant, Instant)> {
        let state = self.state();
        let found = state
            .allocations
            .iter()
            .rfind(|one| one.group == group && one.revisions.contains(&stamp.0));
        found.map(|allocation| allocation.times)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;
    use althing_raft::entry::Entry;
    use althing_raft::ids::{Index, MemberId, Term};
    use althing_shard::envelope::{BootNonce, Envelope};
    use futures::FutureExt;

    #[test]
    fn an_entry_is_found_before_and_after_its_write_and_never_that_of_another_boot() {
        let recent = RecentEntries::default();
        let write = |sequence: u64, stamp| {
            let envelope = Envelope {
                proposer: MemberId(1),
                nonce: BootNonce(7),
                sequence,
                stamp,
                command: "put".into(),
            };
            let entry = Entry {
                term: Term(1),
                index: Index(sequence),
                payload: Payload::Command(envelope.encode()),
            };
            let group = GroupWrite {
                group: GroupId(1),
                hard_state: None,
                reset_to: None,
                entries: vec![entry],
            };
            recent.note_write(WriteToken(sequence), &[group], Clock::start().instant());
        };
        let find = |boot, sequence| {
            Box::pin(
                recent
                    .find((BootNonce(boot), sequence))
                    .map(|found| found.map(|entry| (entry.write.0, entry.stamp))),
            )
        };
        let mut early = find(7, 1);
        assert_eq!((&mut early).now_or_never(), None);
        write(1, None);
        write(2, Some(Revision(9)));
        assert_eq!(early.now_or_never(), Some(Some((1, None))));
        assert_eq!(find(7, 2).now_or_never(), Some(Some((2, Some(Revision(9))))));
        assert_eq!(find(8, 2).now_or_never(), None);
        (3..).take(ENTRIES_MAX).for_each(|sequence| write(sequence, None));
        assert_eq!(find(7, 2).now_or_never(), None);
        assert!(recent.state().awaited.is_empty());
    }
}
