//! Threads that apply batches beside the apply thread. A group has one batch here at a time, and its later entries wait.

use crate::runtime::{die, spawn_thread};
use crate::storage::groups::Store;
use althing_raft::ids::GroupId;
use althing_shard::{EntryWork, Item};
use althing_store::codec::{decode_command, ends_batch};
use althing_store::ops::{Command, ShardCommand};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;

/// Deletions that run at a time. Each takes a CPU and a few MiB.
const LARGE_DELETIONS_MAX: usize = 2;
/// More would wait for the apply thread, which writes all their rows to sled.
const THREADS_MAX: usize = 8;

/// What decides where a batch is applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BatchCost {
    /// It goes to the pool if a CPU is free and other groups wait.
    Small,
    /// It walks over ranges of keys.
    Scan,
    LargeDeletion,
    /// It changes two groups, and stays on the apply thread.
    Reshape,
}

impl BatchCost {
    /// Of a batch whose last item may take long.
    pub(super) fn of(store: &Store, last: &Item) -> Self {
        let EntryWork::Command { command, .. } = &last.work else {
            return Self::Small;
        };
        if ends_batch(command) {
            return Self::Reshape;
        }
        match decode_command(command.clone()) {
            // To lock the keys of a large lease takes long too.
            Ok(Command::Shard(ShardCommand::Prepare { part, .. })) => {
                if store.is_large_deletion(&Command::Txn(part)) {
                    Self::LargeDeletion
                } else {
                    Self::Small
                }
            }
            Ok(command) if store.is_large_deletion(&command) => Self::LargeDeletion,
            Ok(Command::Txn(_) | Command::Delete(_)) => Self::Scan,
            Ok(Command::Put(_) | Command::Compact(_) | Command::Shard(_)) | Err(_) => Self::Small,
        }
    }
}

struct PoolJob<T> {
    group: GroupId,
    cost: BatchCost,
    apply: Box<dyn FnOnce() -> T + Send>,
}

struct PoolThread<T> {
    jobs: Sender<PoolJob<T>>,
    thread: JoinHandle<()>,
}

/// `T` is the result of a job. Threads start when they are first needed.
pub(super) struct ApplyPool<T> {
    /// CPUs beside those of the apply thread and the sockets.
    spare_cpus: usize,
    waiting: VecDeque<PoolJob<T>>,
    running: BTreeMap<GroupId, (BatchCost, PoolThread<T>)>,
    idle: Vec<PoolThread<T>>,
    results: Sender<(GroupId, T)>,
    ended: Receiver<(GroupId, T)>,
    /// Called after each result.
    notify: Arc<dyn Fn() + Send + Sync>,
}

impl<T: Send + 'static> ApplyPool<T> {
    pub(super) fn new(spare_cpus: usize, notify: impl Fn() + Send + Sync + 'static) -> Self {
        let (results, ended) = mpsc::channel();
        Self {
            spare_cpus: spare_cpus.min(THREADS_MAX),
            waiting: VecDeque::new(),
            running: BTreeMap::new(),
            idle: Vec::new(),
            results,
            ended,
            notify: Arc::new(notify),
        }
    }

    pub(super) fn has_free_cpu(&self) -> bool {
        self.running.len() < self.spare_cpus
    }

    /// Whether a thread may hold the writer's lock of this group.
    pub(super) fn runs(&self, group: GroupId) -> bool {
        self.running.contains_key(&group)
    }

    pub(super) fn running(&self) -> impl Iterator<Item = GroupId> {
        self.running.keys().copied()
    }

    pub(super) fn add(&mut self, group: GroupId, cost: BatchCost, apply: impl FnOnce() -> T + Send + 'static) {
        self.waiting.push_back(PoolJob {
            group,
            cost,
            apply: Box::new(apply),
        });
        self.start();
    }

    /// A group whose batch is applied. With `waits`, `None` means that none is left.
    pub(super) fn next_ended(&mut self, waits: bool) -> Option<(GroupId, T)> {
        let ended = (!self.running.is_empty()).then_some(&self.ended)?;
        let (group, result) = if waits {
            ended.recv().ok()
        } else {
            ended.try_recv().ok()
        }?;
        self.idle.push(self.running.remove(&group)?.1);
        self.start();
        Some((group, result))
    }

    fn start(&mut self) {
        while self.running.len() < self.spare_cpus.max(2 * LARGE_DELETIONS_MAX) {
            let deletions = self
                .running
                .values()
                .filter(|(cost, _)| *cost == BatchCost::LargeDeletion)
                .count();
            let may_run = |job: &PoolJob<T>| job.cost != BatchCost::LargeDeletion || deletions < LARGE_DELETIONS_MAX;
            let Some(job) = self
                .waiting
                .iter()
                .position(may_run)
                .and_then(|at| self.waiting.remove(at))
            else {
                return;
            };
            let (group, cost) = (job.group, job.cost);
            let thread = self.idle.pop().unwrap_or_else(|| self.spawn());
            thread
                .jobs
                .send(job)
                .expect("invariant: a panic there has ended the process");
            self.running.insert(group, (cost, thread));
        }
    }

    fn spawn(&self) -> PoolThread<T> {
        let (jobs, received) = mpsc::channel::<PoolJob<T>>();
        let (results, notify) = (self.results.clone(), Arc::clone(&self.notify));
        let thread = spawn_thread("apply pool", move || {
            for job in received {
                results
                    .send((job.group, (job.apply)()))
                    .expect("invariant: the receiver outlives the threads");
                notify();
            }
        });
        let thread = thread.unwrap_or_else(|error| die("a thread to apply entries cannot be started", &error));
        PoolThread { jobs, thread }
    }
}

impl<T> Drop for ApplyPool<T> {
    /// The log keeps the batches that have not begun.
    fn drop(&mut self) {
        let running = std::mem::take(&mut self.running)
            .into_values()
            .map(|(_, thread)| thread);
        for PoolThread { jobs, thread } in running.chain(self.idle.drain(..)) {
            drop(jobs);
            // A panic there has ended the process.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_that_hang_hold_up_no_other_group_and_few_deletions_run_at_once() {
        let mut pool = ApplyPool::new(0, || ());
        let costs = [BatchCost::LargeDeletion; 3].into_iter().chain([BatchCost::Scan]);
        let hang = |(cost, group)| {
            let (release, released) = mpsc::channel::<()>();
            pool.add(GroupId(group), cost, move || released.recv().is_ok());
            release
        };
        let releases: Vec<_> = costs.zip(1..).map(hang).collect();
        pool.add(GroupId(5), BatchCost::Scan, || true);
        assert!(pool.running().eq([1, 2, 4, 5].map(GroupId)));
        assert_eq!(pool.next_ended(true), Some((GroupId(5), true)));
        drop(releases);
        assert_eq!(std::iter::from_fn(|| pool.next_ended(true)).count(), 4);
    }
}
