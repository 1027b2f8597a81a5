//! Applies large deletions on threads of their own. Later entries of the same shard wait, and other shards go on.

use crate::replica::apply::Applier;
use crate::replica::message::ApplyJob;
use crate::runtime::{die, spawn_thread};
use crate::storage::groups::Store;
use althing_raft::ids::GroupId;
use althing_shard::{EntryWork, Item};
use althing_store::codec::decode_command;
use althing_store::ops::{Command, ShardCommand};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;
use std::time::Instant;

/// Deletions that run at a time. Each takes a CPU and a few MiB.
const RUNNING_MAX: usize = 2;

pub(super) fn is_large_deletion(store: &Store, item: &Item) -> bool {
    let EntryWork::Command { command, .. } = &item.work else {
        return false;
    };
    match decode_command(command.clone()) {
        // To lock the keys of a large lease takes long too.
        Ok(Command::Shard(ShardCommand::Prepare { part, .. })) => store.is_large_deletion(&Command::Txn(part)),
        command => command.is_ok_and(|command| store.is_large_deletion(&command)),
    }
}

pub(super) struct LargeDeletions {
    applier: Arc<Applier>,
    /// With the time of their commit.
    waiting: VecDeque<(GroupId, Item, Instant)>,
    running: BTreeMap<GroupId, JoinHandle<()>>,
    ended: (Sender<GroupId>, Receiver<GroupId>),
}

impl LargeDeletions {
    pub(super) fn new(applier: Arc<Applier>) -> Self {
        Self {
            applier,
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            ended: mpsc::channel(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether a thread holds the writer's lock of this group.
    pub(super) fn runs(&self, group: GroupId) -> bool {
        self.running.contains_key(&group)
    }

    pub(super) fn add(&mut self, group: GroupId, item: Item, committed: Instant) {
        self.waiting.push_back((group, item, committed));
        self.start();
    }

    /// A group whose deletion is applied. With `waits`, `None` means that none is left.
    pub(super) fn next_ended(&mut self, waits: bool) -> Option<GroupId> {
        let ended = Some(&self.ended.1).filter(|_| !self.is_empty())?;
        let group = if waits {
            ended.recv().ok()
        } else {
            ended.try_recv().ok()
        }?;
        // A panic there has ended the process.
        let _ = self.running.remove(&group)?.join();
        self.start();
        Some(group)
    }

    fn start(&mut self) {
        while self.running.len() < RUNNING_MAX
            && let Some((group, item, committed)) = self.waiting.pop_front()
        {
            let (applier, ended) = (Arc::clone(&self.applier), self.ended.0.clone());
            let thread = spawn_thread("delete", move || {
                applier.apply(group, &applier.store(group), vec![item], committed);
                ended.send(group).expect("invariant: the receiver outlives the threads");
                applier.mailbox.push(ApplyJob::Behind);
            });
            let thread = thread.unwrap_or_else(|error| die("a thread for a large deletion cannot be started", &error));
            self.running.insert(group, thread);
        }
    }
}

impl Drop for LargeDeletions {
    fn drop(&mut self) {
        // The log keeps those that have not begun.
        self.waiting.clear();
        while self.next_ended(true).is_some() {}
    }
}
