//! Committed entries that wait for the apply thread. Keyspaces take turns, a batch at a time: one whose entries take long waits for itself,
//! and the others hardly wait for it. Pure.

use althing_raft::ids::GroupId;
use althing_routing::limits::tenants::Share;
use althing_routing::replicas::apply::may_take_long;
use althing_shard::Item;
use althing_shard::tenancy::FairQueue;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use std::vec::IntoIter;

/// Items in one batch of the store: enough to make its cost per batch small, few enough to answer the first ones soon.
const BATCH_ITEMS_MAX: usize = 1_024;
/// Bytes of commands that are applied at once, for the same reason.
const BATCH_BYTES_MAX: usize = althing_store::BATCH_BYTES / 2;

/// The entries, in the order of their logs.
#[derive(Default)]
pub(super) struct Backlog {
    groups: BTreeMap<GroupId, Pending>,
    /// Each of these groups once, unless it was paused when its turn came.
    line: FairQueue<GroupId>,
    /// Groups whose entries wait, and whether they have lost their place in the line.
    paused: BTreeMap<GroupId, bool>,
}

struct Pending {
    /// The keyspace in whose line the group is.
    share: Share,
    /// As they were handed over, with the time of their commit. The first ones are never empty.
    handed: VecDeque<(IntoIter<Item>, Instant)>,
}

/// What is to be applied next.
pub(super) struct Ready {
    pub(super) group: GroupId,
    pub(super) items: Vec<Item>,
    /// Of their commands.
    pub(super) bytes: usize,
    /// When the last of them was committed.
    pub(super) committed: Instant,
    /// The keyspace that pays for them.
    pub(super) share: Share,
    /// Whether the last one may take long.
    pub(super) ends_long: bool,
}

impl Backlog {
    /// Whether nothing waits.
    pub(super) fn is_empty(&self) -> bool {
        self.line.is_empty()
    }

    /// Adds what comes next in the log of a group.
    pub(super) fn add(&mut self, group: GroupId, share: Share, items: Vec<Item>, committed: Instant) {
        if items.is_empty() {
            return;
        }
        let line = &mut self.line;
        let pending = self.groups.entry(group).or_insert_with(|| {
            line.push(share.keyspace, group);
            Pending {
                share,
                handed: VecDeque::new(),
            }
        });
        // It stays in its present line until its next turn, and then stands in that of its keyspace.
        pending.share = share;
        pending.handed.push_back((items.into_iter(), committed));
    }

    /// Adds what comes before all that waits of a group.
    pub(super) fn add_first(&mut self, group: GroupId, share: Share, items: Vec<Item>, committed: Instant) {
        let added = usize::from(!items.is_empty());
        self.add(group, share, items, committed);
        if let Some(pending) = self.groups.get_mut(&group) {
            pending.handed.rotate_right(added);
        }
    }

    /// The next batch. To be followed by [`Backlog::took`]. An entry that may take long is the last one of its batch: other
    /// keyspaces may wait for their turn, and a large deletion is applied alone.
    pub(super) fn next(&mut self) -> Option<Ready> {
        let group = loop {
            let (_, group) = self.line.pop(|_| true)?;
            match self.paused.get_mut(&group) {
                Some(lost_place) => *lost_place = true,
                None => break group,
            }
        };
        let pending = self.groups.get_mut(&group)?;
        let ready = pending.batch(group)?;
        if pending.handed.is_empty() {
            self.groups.remove(&group);
        } else {
            self.line.push(pending.share.keyspace, group);
        }
        Some(ready)
    }

    /// Holds a group's entries back until [`Backlog::resume`].
    pub(super) fn pause(&mut self, group: GroupId) {
        self.paused.insert(group, false);
    }

    pub(super) fn is_paused(&self, group: GroupId) -> bool {
        self.paused.contains_key(&group)
    }

    pub(super) fn resume(&mut self, group: GroupId) {
        if self.paused.remove(&group) == Some(true) {
            self.line.push(self.groups[&group].share.keyspace, group);
        }
    }

    /// A batch of this keyspace took so long. Its bytes do not tell: a few of them may delete all keys.
    pub(super) fn took(&mut self, share: Share, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.line.charge(share.keyspace, share.weight, micros.max(1));
    }
}

impl Pending {
    fn batch(&mut self, group: GroupId) -> Option<Ready> {
        let (_, committed) = self.handed.front()?;
        let mut ready = Ready {
            group,
            items: Vec::new(),
            bytes: 0,
            committed: *committed,
            share: self.share,
            ends_long: false,
        };
        while let Some((items, committed)) = self.handed.front_mut() {
            let Some(next) = items.as_slice().first() else {
                self.handed.pop_front();
                continue;
            };
            let bytes = ready.bytes + next.bytes();
            let full = ready.ends_long || ready.items.len() >= BATCH_ITEMS_MAX || bytes > BATCH_BYTES_MAX;
            if full && !ready.items.is_empty() {
                break;
            }
            ready.ends_long = may_take_long(next);
            ready.bytes = bytes;
            ready.committed = *committed;
            ready.items.extend(items.next());
        }
        Some(ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::{Index, LogPosition, Term};
    use althing_shard::EntryWork;
    use althing_shard::map::KeyspaceId;
    use althing_store::codec::encode_command;
    use althing_store::ops::{Command, Delete, KeyRange};
    use bytes::{Bytes, BytesMut};
    use std::ops::Range;

    fn items(indexes: Range<u64>, bytes: usize) -> Vec<Item> {
        let item = |index| Item {
            position: LogPosition {
                term: Term(1),
                index: Index(index),
            },
            work: EntryWork::Command {
                command: Bytes::from(vec![0_u8; bytes]),
                stamp: None,
                waiter: None,
            },
        };
        indexes.map(item).collect()
    }

    fn share(keyspace: u32) -> Share {
        Share {
            keyspace: KeyspaceId(keyspace),
            weight: 100,
        }
    }

    /// The group of the next batch, and the indexes in it. Each entry takes a microsecond.
    fn next(backlog: &mut Backlog) -> Option<(GroupId, Range<u64>)> {
        let ready = backlog.next()?;
        backlog.took(ready.share, Duration::from_micros(ready.items.len() as u64));
        let indexes: Vec<u64> = ready.items.iter().map(|item| item.position.index.0).collect();
        assert!(indexes.windows(2).all(|pair| pair[0] + 1 == pair[1]), "{indexes:?}");
        Some((ready.group, indexes[0]..indexes[indexes.len() - 1] + 1))
    }

    #[test]
    fn what_comes_late_for_another_keyspace_is_applied_after_the_present_batch() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        let (busy, other, quiet) = (GroupId(1), GroupId(2), GroupId(3));
        backlog.add(busy, share(1), items(1..2_000, 1), now);
        backlog.add(busy, share(1), items(2_000..3_000, 1), now);
        backlog.add(other, share(1), items(1..3, BATCH_BYTES_MAX), now);
        assert_eq!(next(&mut backlog), Some((busy, 1..1_025)));
        backlog.add(quiet, share(2), items(7..9, 1), now);
        assert_eq!(next(&mut backlog), Some((quiet, 7..9)));
        // The groups of one keyspace take turns too.
        assert_eq!(next(&mut backlog), Some((other, 1..2)));
        assert_eq!(next(&mut backlog), Some((busy, 1_025..2_049)));
        assert_eq!(next(&mut backlog), Some((other, 2..3)));
        assert_eq!(next(&mut backlog), Some((busy, 2_049..3_000)));
        assert!(backlog.is_empty() && next(&mut backlog).is_none());
    }

    #[test]
    fn a_keyspace_pays_for_the_time_that_its_entries_take_and_long_ones_end_their_batch() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        let mut deletions = items(1..5, 1);
        let all = KeyRange::From(Bytes::new());
        let mut command = BytesMut::new();
        let delete = Delete {
            keys: all,
            prev_kv: false,
        };
        encode_command(&Command::Delete(delete), &mut command);
        let command = command.freeze();
        for item in &mut deletions[1..3] {
            item.work = EntryWork::Command {
                command: command.clone(),
                stamp: None,
                waiter: None,
            };
        }
        let (slow, quick) = (GroupId(1), GroupId(2));
        backlog.add(slow, share(1), deletions, now);
        let ready = backlog.next().unwrap();
        assert_eq!((ready.group, ready.items.len()), (slow, 2));
        backlog.add(quick, share(2), items(1..4_500, 1), now);
        backlog.took(ready.share, Duration::from_millis(3));
        for first in [1, 1_025, 2_049] {
            assert_eq!(next(&mut backlog), Some((quick, first..first + 1_024)));
        }
        assert_eq!(next(&mut backlog), Some((slow, 3..4)));
    }

    #[test]
    fn a_busy_group_moves_to_the_line_of_its_keyspace() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        let (busy, other) = (GroupId(1), GroupId(2));
        // While there is one keyspace, all groups are in one line.
        backlog.add(busy, Share::CLUSTER, items(1..5_000, 1), now);
        backlog.add(busy, share(1), items(5_000..5_001, 1), now);
        assert_eq!(next(&mut backlog), Some((busy, 1..1_025)));
        backlog.add(other, Share::CLUSTER, items(1..2, 1), now);
        assert_eq!(next(&mut backlog), Some((other, 1..2)));
    }
}
