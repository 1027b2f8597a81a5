//! The checkpoint thread: makes applied state durable now and then, so that the log can be compacted.

use crate::replica::shared::Shared;
use crate::runtime::die;
use crate::storage::disk_space::DiskSpace;
use crate::storage::groups::Store;
use althing_raft::ids::{GroupId, LogPosition};
use althing_shard::Event;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Longest time between checkpoints while something is applied.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);

/// Up to where the state of each group was made durable, and of which state machine: a replica may leave, and another one of its group
/// come.
struct Covered<S>(BTreeMap<GroupId, (Weak<S>, LogPosition)>);

impl<S> Covered<S> {
    /// Whether it was this state machine, up to just here.
    fn is(&self, group: GroupId, store: &Arc<S>, position: LogPosition) -> bool {
        self.0
            .get(&group)
            .is_some_and(|(of, covered)| of.as_ptr() == Arc::as_ptr(store) && *covered == position)
    }

    /// Drops those of state machines that are gone. Ids of groups are never used again, and a `Weak` keeps the memory of what it names.
    fn forget_gone(&mut self) {
        self.0.retain(|_, (of, _)| of.strong_count() > 0);
    }
}

/// Runs until the other end of `kicks` is gone, then makes a last one.
pub(crate) fn run(kicks: &Receiver<()>, shared: &Shared, disk_space: &DiskSpace) {
    let mut done = Covered(BTreeMap::new());
    loop {
        let ended = match kicks.recv_timeout(CHECKPOINT_INTERVAL) {
            Ok(()) | Err(RecvTimeoutError::Timeout) => false,
            Err(RecvTimeoutError::Disconnected) => true,
        };
        // It takes little and lets the log be cut. Without room for that the log keeps what it has; it is the truth.
        let free = disk_space.free();
        let roomy = disk_space.takes_cleaning(free);
        let tell = |group, position| {
            shared.event_loops.tell(if disk_space.takes_extras(free) {
                Event::Checkpointed { group, position }
            } else {
                Event::DropTail { group, position }
            });
        };
        let mut behind = Vec::new();
        for (group, mvcc) in shared.groups.all().into_iter().filter(|_| roomy) {
            // Some work comes without an entry, such as the remains of an abandoned import.
            shared.groups.note_change(group);
            let position = mvcc.applied().position;
            if done.is(group, &mvcc, position) {
                // What the log keeps for members that are behind ends with time, also where nothing is written.
                tell(group, position);
            } else {
                behind.push((group, mvcc));
            }
        }
        let stores: Vec<&Store> = behind.iter().map(|(_, mvcc)| &**mvcc).collect();
        let durable = Store::checkpoint_together(&stores)
            .unwrap_or_else(|error| die("the state store cannot be made durable", &error));
        for ((group, mvcc), meta) in behind.into_iter().zip(durable) {
            let (position, present) = (meta.position, shared.groups.get(group));
            if present.is_some_and(|present| Arc::ptr_eq(&present, &mvcc)) {
                done.0.insert(group, (Arc::downgrade(&mvcc), position));
                shared.status.set_durable(group, position);
                tell(group, position);
            }
        }
        done.forget_gone();
        if ended {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_machine_that_is_gone_is_forgotten_and_does_not_count_for_the_next_one_of_its_group() {
        let (group, position) = (GroupId(7), LogPosition::default());
        let old = Arc::new("old");
        let mut done = Covered(BTreeMap::from([(group, (Arc::downgrade(&old), position))]));
        done.forget_gone();
        assert!(done.is(group, &old, position));
        assert!(!done.is(group, &Arc::new("new"), position));
        drop(old);
        done.forget_gone();
        assert!(done.0.is_empty());
    }
}
