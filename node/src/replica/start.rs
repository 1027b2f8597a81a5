//! Starts this node's replicas and ends them.

use crate::replica::apply::{Applier, Birth};
use crate::replica::handle::ReplicaHandle;
use crate::replica::membership::Membership;
use crate::replica::message::Job;
use crate::replica::outbound::Outbound;
use crate::replica::shared::Shared;
use crate::replica::steps::ReplicaSteps;
use crate::replica::thread_load::ThreadLoad;
use crate::replica::{apply_thread, checkpoint, event_loop, log_reader, log_writer};
use crate::runtime::{Workers, spawn_thread};
use crate::setup::Setup;
use crate::storage::groups::{Groups, SnapshotImports};
use crate::storage::volume_status::VolumeStatus;
use althing_raft::io::Role;
use althing_routing::health::MemberHealth;
use althing_routing::keyspace::COMMAND_BYTES_MAX;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::lifecycle::ReplicaRegister;
use althing_routing::watch::Feeds;
use althing_shard::envelope::BootNonce;
use althing_shard::log_budget::LogBudget;
use althing_shard::log_truncation::TruncationPolicy;
use althing_shard::{MultiRaft, MultiRaftConfig};
use althing_store::SledStore;
use althing_wal::Wal;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;

/// How long a leader waits for its successor when it goes down.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long it then waits for commands under way.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
const FINISH_POLL: Duration = Duration::from_millis(20);

/// What other folders have of this node's replicas, by purpose. Each user keeps what it needs. Requests that come before the event loop runs
/// wait in its mailbox.
pub(crate) struct Replicas {
    /// Requests to the groups.
    pub(crate) handle: Arc<ReplicaHandle>,
    /// Role, leader, term and configuration of each group.
    pub(crate) status: Arc<GroupStatus>,
    /// The groups' state machines.
    pub(crate) stores: Arc<Groups>,
    /// Requests that wait for locks.
    pub(crate) locks: Arc<LockQueues>,
    /// Shards whose changes are waited for.
    pub(crate) feeds: Arc<Feeds>,
    /// The keyspaces that share this member.
    pub(crate) tenants: Arc<Tenants>,
    /// Snapshots on their way in.
    pub(crate) imports: Arc<SnapshotImports>,
    /// Whether this member and its peers belong to the cluster.
    pub(crate) membership: Arc<Membership>,
    pub(crate) load: Arc<ThreadLoad>,
    /// How this member compares with its peers.
    pub(crate) health: Arc<MemberHealth>,
    shared: Arc<Shared>,
}

impl Replicas {
    /// No groups yet. `workers` is the number of threads that serve clients.
    #[must_use]
    pub(crate) fn new(setup: &Setup, workers: usize) -> Self {
        let shared = Shared::new(setup, workers);
        shared.tenants.set_watches_max(setup.budgets.watches());
        let membership = Membership::new(
            shared.me,
            Arc::clone(&shared.status),
            Arc::clone(&shared.handle),
            setup.config.data_dir.clone(),
        );
        Self {
            handle: Arc::clone(&shared.handle),
            status: Arc::clone(&shared.status),
            stores: Arc::clone(&shared.groups),
            locks: Arc::clone(&shared.locks),
            feeds: Arc::clone(&shared.feeds),
            tenants: Arc::clone(&shared.tenants),
            imports: Arc::default(),
            health: Arc::default(),
            load: Arc::clone(&shared.load),
            membership: Arc::new(membership),
            shared: Arc::new(shared),
        }
    }

    /// The steps by which replicas come and go, for a volume that is open.
    #[must_use]
    pub(crate) fn steps(&self, engine: SledStore, register: ReplicaRegister) -> Arc<ReplicaSteps> {
        Arc::new(ReplicaSteps::new(Arc::clone(&self.shared), engine, register))
    }

    /// Starts the event loops as tasks of `net`, and the threads that they hand work to. `boot` is a number that no other process of this
    /// member has. The second part of the result tells of replicas that splits create, which are to be started.
    ///
    /// # Errors
    /// If the system gives no thread.
    pub(crate) fn start(
        &self,
        steps: &Arc<ReplicaSteps>,
        wal: Wal,
        volume: &VolumeStatus,
        boot: u64,
        outbound: impl Outbound,
        net: &Workers,
    ) -> io::Result<(ReplicaThreads, UnboundedReceiver<Birth>)> {
        let (shared, outbound) = (&self.shared, Arc::new(outbound));
        let (count, request_bytes) = (shared.event_loops.all().len(), shared.budgets.requests);
        let config = MultiRaftConfig {
            me: shared.me,
            nonce: BootNonce(boot),
            heartbeat_interval: shared.config.heartbeat_interval,
            silence: Some(shared.config.election_timeout),
            cut: TruncationPolicy {
                log_bytes_max: shared.budgets.log,
                ..TruncationPolicy::PRODUCTION
            },
            request_bytes_max: (request_bytes / count).max(COMMAND_BYTES_MAX).min(request_bytes),
            apply_backlog_bytes_max: shared.budgets.shard_commands,
            needs_stamp: althing_store::codec::needs_stamp,
            readable: althing_store::codec::is_command,
        };
        let log_budget = LogBudget::new(shared.budgets.log);
        let (births, born) = unbounded_channel();
        let applier = Arc::new(Applier::new(shared, &volume.store, births));
        let event_loops = net.handles().take(count).map(|(worker, runtime)| {
            runtime.spawn(Arc::clone(&shared.load).measure(worker.0, shared.clock));
            runtime.spawn(event_loop::run(
                worker.0,
                MultiRaft::new(config.clone())
                    .serving_without_vote()
                    .with_quiescence()
                    .with_log_budget(log_budget.clone()),
                Arc::clone(shared),
                Arc::clone(&outbound),
                Arc::clone(&applier),
                Arc::clone(steps),
            ))
        });
        let event_loops = event_loops.collect();
        let (reader, unread) = mpsc::sync_channel(log_reader::QUEUE_MAX);
        let host = Arc::clone(&shared.event_loops);
        let log_reader = spawn_thread("log reader", move || {
            log_reader::run(&unread, |to, messages| outbound.send(to, messages), &host);
        })?;
        // The writer sets it after each sync, and the first one may take a while to come.
        let wal_bytes = i64::try_from(wal.disk_bytes());
        shared.metrics.wal_bytes.set(wal_bytes.unwrap_or(i64::MAX));
        let writer = log_writer::Writer {
            erasure: None,
            wal,
            mailbox: Arc::clone(&shared.wal),
            event_loops: Arc::clone(&shared.event_loops),
            pending_requests: Arc::clone(&shared.pending_requests),
            metrics: Arc::clone(&shared.metrics),
            clock: shared.clock,
            starved: Arc::clone(&volume.log.starved),
            wait: Arc::clone(&volume.log.wait),
            syncs: Arc::clone(&volume.syncs),
            reader,
            disk_space: volume.disk_space.clone(),
        };
        let log_writer = spawn_thread("wal", move || writer.run())?;
        let (kick, kicks) = mpsc::sync_channel(1);
        let applying = apply_thread::ApplyThread {
            applier,
            checkpointer: kick,
            spare_cpus: net.handles().count() - 1,
            disk_space: volume.disk_space.clone(),
            imports: Arc::clone(&self.imports),
        };
        let apply = spawn_thread("apply", move || applying.run())?;
        let (checkpointing, disk_space) = (Arc::clone(shared), volume.disk_space.clone());
        let checkpoint = spawn_thread("checkpoint", move || {
            checkpoint::run(&kicks, &checkpointing, &disk_space);
        })?;
        let threads = ReplicaThreads {
            shared: Arc::clone(shared),
            event_loops,
            log_writer,
            log_reader,
            apply,
            checkpoint,
        };
        Ok((threads, born))
    }
}

/// The event loop and the threads that it hands work to.
pub(crate) struct ReplicaThreads {
    shared: Arc<Shared>,
    event_loops: Vec<tokio::task::JoinHandle<()>>,
    log_writer: JoinHandle<()>,
    log_reader: JoinHandle<()>,
    apply: JoinHandle<()>,
    checkpoint: JoinHandle<()>,
}

impl ReplicaThreads {
    /// Every group that this member leads gets another leader, all at the same time. Takes at most [`HANDOVER_TIMEOUT`].
    pub(crate) async fn hand_over(&self) {
        let deadline = self.shared.clock.now().after(HANDOVER_TIMEOUT);
        let mut handing = JoinSet::new();
        for (group, soft) in self.shared.status.softs() {
            if soft.role != Role::Leader || soft.config.voters.len() < 2 {
                continue;
            }
            let handle = Arc::clone(&self.shared.handle);
            handing.spawn(async move {
                match handle.transfer(group, None, deadline).await {
                    Ok(leader) => tracing::info!(%group, %leader, "handed leadership over"),
                    Err(error) => tracing::warn!(%group, %error, "cannot hand leadership over; the others will elect"),
                }
            });
        }
        while handing.join_next().await.is_some() {}
    }

    /// The scheduler would give leaderships back to a member that has none, and that will take no more requests.
    pub(crate) fn decline_leadership(&self) {
        for mailbox in self.shared.event_loops.all() {
            mailbox.push(Job::Leave);
        }
    }

    /// Waits for the results of commands that other members have forwarded, and gives them time to be sent.
    pub(crate) async fn finish_commands(&self) {
        let finished = async {
            while !self.shared.pending_requests.is_empty() {
                tokio::time::sleep(FINISH_POLL).await;
            }
        };
        // Without a quorum they have none.
        let _ = tokio::time::timeout(FINISH_TIMEOUT, finished).await;
        tokio::time::sleep(FINISH_POLL).await;
    }

    /// Ends them once everything that was handed over is written, applied and durable. A mailbox closes when the thread that writes into it
    /// has ended.
    ///
    /// # Errors
    /// If one has panicked.
    pub(crate) async fn stop(self) -> std::thread::Result<()> {
        for (mailbox, task) in self.shared.event_loops.all().iter().zip(self.event_loops) {
            mailbox.close();
            if task.await.is_err() {
                tracing::error!("the event loop ended early");
            }
        }
        tokio::task::block_in_place(|| {
            self.shared.wal.close();
            // The reader ends with what gives it work.
            let log = self.log_writer.join().and(self.log_reader.join());
            self.shared.apply.close();
            let apply = self.apply.join();
            self.shared.groups.crashes.settle();
            self.shared.pending_requests.close();
            // The checkpoint thread ends with the apply thread, which wakes it, and makes a last checkpoint.
            log.and(apply).and(self.checkpoint.join())
        })
    }
}
