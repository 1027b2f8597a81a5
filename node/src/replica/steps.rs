//! The single steps by which this node's replicas come and go. `althing_routing::replicas::lifecycle` has their order.

use crate::replica::message::{ApplyJob, Job, WalJob};
use crate::replica::shared::Shared;
use crate::storage::groups::Store;
use crate::storage::identity::draw;
use crate::storage::volume::FoundGroup;
use althing_raft::ids::GroupId;
use althing_raft::io::{Config as CoreConfig, Start};
use althing_routing::replicas::apply::facts;
use althing_routing::replicas::lifecycle::{LifecycleError, ReplicaRegister};
use althing_shard::GroupStart;
use althing_store::{Mvcc, SledStore};
use althing_wal::GroupWrite;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Bytes of entries in one append: a follower writes it in a few milliseconds.
const APPEND_BYTES_MAX: usize = 1 << 20;
/// Appends under way per follower: covers a round trip of 100 ms at a thousand small appends a second with some to spare.
const INFLIGHT_APPENDS_MAX: usize = 128;
/// Bytes of entries under way per follower: a round trip of 100 ms at 160 MB/s, more than a WAL writes; and what a leader's
/// socket buffers and queues may hold for one slow follower.
const INFLIGHT_BYTES_MAX: usize = 16 << 20;
/// Heartbeats that a responder may miss before writes stop waiting for it: below any election timeout, above a hiccup.
const DEMOTE_HEARTBEATS: u32 = 4;
/// Heartbeats of idleness after which a group hibernates. Waking costs a write nothing and a local read one round, so groups that are used
/// every now and then should stay awake, and those without a request for seconds need not.
const HIBERNATE_HEARTBEATS: u32 = 50;

/// Starts replicas and clears what closed ones leave.
pub(crate) struct ReplicaSteps {
    shared: Arc<Shared>,
    /// Where the state machines of all replicas keep their rows.
    engine: SledStore,
    /// What is remembered of replicas that come and go.
    pub(crate) register: ReplicaRegister,
}

impl ReplicaSteps {
    /// For a volume that is open.
    #[must_use]
    pub(super) fn new(shared: Arc<Shared>, engine: SledStore, register: ReplicaRegister) -> Self {
        Self {
            shared,
            engine,
            register,
        }
    }

    /// Writes to the log, and waits until all of it is durable.
    ///
    /// # Errors
    /// If the node goes down first.
    pub(crate) async fn write_log(&self, writes: Vec<GroupWrite>) -> Result<(), LifecycleError> {
        let (done, written) = oneshot::channel();
        self.shared.wal.push(WalJob::WriteFor { writes, done });
        written.await.map_err(|_| LifecycleError::Stopped)
    }

    /// Opens the empty state machine of a group that has no replica here.
    ///
    /// # Errors
    /// If the engine fails.
    pub(crate) fn open_state(&self, group: GroupId) -> Result<Arc<Store>, LifecycleError> {
        let store = tokio::task::block_in_place(|| Mvcc::open(self.engine.clone(), group))?;
        Ok(Arc::new(store))
    }

    /// Starts the replicas of a volume. All states are known before the first one applies its log, where a split or a merge
    /// looks for the other group.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub(crate) fn start_all(&self, found: BTreeMap<GroupId, FoundGroup>) -> Result<(), LifecycleError> {
        // The meta group and one shard have no neighbour to save.
        if found.len() > 2 {
            self.shared
                .groups
                .crashes
                .begin(&self.shared.config.data_dir, |group| found.contains_key(&group));
        }
        for (group, found) in &found {
            self.shared.groups.insert(*group, Arc::clone(&found.store));
        }
        found
            .into_iter()
            .try_for_each(|(group, found)| self.start(group, found.store, found.start))
    }

    /// Starts a replica: from now on it is found here, and takes part in its group.
    ///
    /// # Errors
    /// If no random number can be had.
    pub(crate) fn start(&self, group: GroupId, store: Arc<Store>, start: Start) -> Result<(), LifecycleError> {
        let shared = &self.shared;
        if shared.groups.damage.is_rebuilding() {
            shared.groups.begin_rebuild(group, &start);
        }
        shared.groups.insert(group, Arc::clone(&store));
        let random = || draw().map_err(|error| LifecycleError::NoStart(error.to_string()));
        self.register.started(group, random()?);
        let config = CoreConfig {
            group,
            id: shared.me,
            election_timeout: shared.config.election_timeout,
            heartbeat_interval: shared.config.heartbeat_interval,
            seed: random()?,
            append_bytes_max: APPEND_BYTES_MAX,
            inflight_appends_max: INFLIGHT_APPENDS_MAX,
            inflight_bytes_max: INFLIGHT_BYTES_MAX,
            uncommitted_bytes_max: shared.budgets.shard_commands,
            apply_backlog_bytes_max: shared.budgets.shard_commands,
            drift_ppm: shared.config.clock_drift_ppm,
            demote_after: shared.config.heartbeat_interval * DEMOTE_HEARTBEATS,
            hibernate_after: Some(shared.config.heartbeat_interval * HIBERNATE_HEARTBEATS),
            footprint: althing_shard::envelope::footprint,
        };
        shared
            .event_loops
            .of(group)
            .push(Job::Start(Box::new(GroupStart { config, start })));
        for event in facts(group, &store) {
            shared.event_loops.tell(event);
        }
        Ok(())
    }

    /// Deletes the state of a replica that the event loop has let go, after everything that it still has to apply.
    ///
    /// # Errors
    /// If the node goes down first.
    pub(crate) async fn clear_state(&self, group: GroupId) -> Result<(), LifecycleError> {
        let shared = &self.shared;
        let (reply, gone) = oneshot::channel();
        shared.apply.push(ApplyJob::Retire { group, reply });
        gone.await.map_err(|_| LifecycleError::Stopped)?;
        shared.locks.forget(group);
        shared.feeds.applied(group);
        shared.status.forget_durable(group);
        Ok(())
    }

    /// Rids the log's files of all entries that are no longer live.
    ///
    /// # Errors
    /// If the node goes down first.
    pub(crate) async fn erase_log(&self) -> Result<(), LifecycleError> {
        let (done, erased) = oneshot::channel();
        self.shared.wal.push(WalJob::Erase(done));
        erased.await.map_err(|_| LifecycleError::Stopped)
    }

    /// Has the log forget closed replicas with their terms and votes.
    pub(crate) fn forget_votes(&self, groups: Vec<GroupId>) {
        self.shared.wal.push(WalJob::Forget(groups));
    }
}
