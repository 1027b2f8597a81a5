//! What the event loop, the threads and the steps of this node's replicas share. Other folders have the handles of
//! [`Replicas`](super::Replicas) instead.

use crate::clock::Clock;
use crate::config::Config;
use crate::config::memory::Budgets;
use crate::mailbox::Mailbox;
use crate::memory_limit::MemoryLimit;
use crate::replica::event_loops::EventLoops;
use crate::replica::handle::ReplicaHandle;
use crate::replica::message::{ApplyJob, WalJob};
use crate::replica::pending::PendingRequests;
use crate::replica::thread_load::ThreadLoad;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::telemetry::Tracer;
use crate::telemetry::metrics::Metrics;
use althing_raft::ids::MemberId;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::watch::Feeds;
use std::sync::Arc;

/// What the parts of this folder share.
pub(crate) struct Shared {
    pub(super) config: Arc<Config>,
    /// What may be kept in memory.
    pub(super) budgets: Budgets,
    pub(super) memory_limit: Arc<MemoryLimit>,
    /// This member.
    pub(super) me: MemberId,
    pub(super) clock: Clock,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tracer: Tracer,
    pub(super) load: Arc<ThreadLoad>,
    pub(super) event_loops: Arc<EventLoops>,
    /// The log writer's mailbox.
    pub(super) wal: Arc<Mailbox<WalJob>>,
    /// The apply thread's mailbox.
    pub(super) apply: Arc<Mailbox<ApplyJob>>,
    /// Clients that wait.
    pub(super) pending_requests: Arc<PendingRequests>,
    /// Where clients' requests come in.
    pub(super) handle: Arc<ReplicaHandle>,
    pub(super) groups: Arc<Groups>,
    pub(super) status: Arc<GroupStatus>,
    /// Requests that wait for locks.
    pub(super) locks: Arc<LockQueues>,
    /// Shards whose changes are waited for.
    pub(super) feeds: Arc<Feeds>,
    /// The keyspaces that share this member.
    pub(super) tenants: Arc<Tenants>,
}

impl Shared {
    /// No groups yet. Answers go to the tasks of so many `workers`.
    #[must_use]
    pub(super) fn new(setup: &Setup, workers: usize) -> Self {
        let (config, clock, me) = (Arc::clone(&setup.config), setup.clock, setup.node.me);
        let host = Arc::new(EventLoops::new(config.raft_threads));
        let pending_requests = Arc::new(PendingRequests::new(workers));
        let handle = ReplicaHandle::new(
            clock,
            config.election_timeout,
            Arc::clone(&host),
            Arc::clone(&pending_requests),
        );
        Self {
            config,
            budgets: setup.budgets,
            memory_limit: Arc::clone(&setup.memory_limit),
            me,
            clock,
            metrics: Arc::clone(&setup.metrics),
            tracer: setup.tracer.clone(),
            event_loops: host,
            load: Arc::default(),
            wal: Arc::default(),
            apply: Arc::default(),
            pending_requests,
            handle: Arc::new(handle),
            groups: Arc::default(),
            status: Arc::new(GroupStatus::new(me)),
            locks: Arc::default(),
            feeds: Arc::new(Feeds::keeping(setup.budgets.watch_changes)),
            tenants: Arc::default(),
        }
    }
}
