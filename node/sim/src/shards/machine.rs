//! One machine with many groups: its disks, which survive a crash, and its process, which does not.

use super::task::Promise;
use crate::stall_watch::StallWatch;
use crate::testbed::conditions::Conditions;
use althing_raft::entry::{Entry, HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::io::{Config, RequestId};
use althing_routing::group_status::GroupStatus;
use althing_routing::lifecycle::ReplicaRegister;
use althing_routing::lock_queues::LockQueues;
use althing_routing::recover::{self, FoundGroup, RecoverError};
use althing_routing::snapshot_imports::SnapshotImports;
use althing_routing::tenants::Tenants;
use althing_routing::watch::Feeds;
use althing_shard::envelope::BootNonce;
use althing_shard::log_truncation::TruncationPolicy;
use althing_shard::multi_raft::{APPLY_BACKLOG_BYTES_MAX, REQUEST_BYTES_MAX};
use althing_shard::{Done, GroupStart, Item, MultiRaft, MultiRaftConfig, Refusal, WriteToken};
use althing_store::{CommandResult, MemStore, Mvcc, StoreError};
use althing_wal::{GroupWrite, Options, Wal, WalError};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

/// A group's state machine.
pub(crate) type Store = Mvcc<MemStore>;

pub(crate) type Machine = crate::testbed::machine::Machine<Process, EngineCopies>;

/// Numbers the copies of an engine, so that an older one never replaces a newer one.
#[derive(Default)]
pub(crate) struct EngineCopies {
    pub(crate) checkpoint_number: u64,
    pub(crate) copies: u64,
}

/// Answer to a request of this process.
pub(crate) enum Said {
    Host(Result<Done, Refusal>),
    Applied(CommandResult),
}

/// Work for the thread that owns the state machines, in order.
pub(crate) enum Job {
    Apply(GroupId, Vec<Item>),
    Install(GroupId, SnapshotMeta),
    Retire(GroupId, Promise<()>),
}

/// Writes that wait for the log.
pub(crate) enum Writes {
    Host(WriteToken, Vec<GroupWrite>),
    Shell(GroupWrite, Promise<()>),
}

/// A running process: production multi-Raft, log and state machines, with a simulated I/O layer of a few queues.
pub(crate) struct Process {
    pub(crate) multi_raft: MultiRaft,
    pub(crate) wal: Wal,
    pub(crate) engine: MemStore,
    /// An earlier copy of the engine, with its number: if it is newer than the checkpoint, a crash may leave it.
    pub(crate) torn: Option<(u64, MemStore)>,
    pub(crate) groups: BTreeMap<GroupId, Arc<Store>>,
    /// What is remembered of replicas that come and go.
    pub(crate) register: Arc<ReplicaRegister>,
    /// How its replicas are.
    pub(crate) status: GroupStatus,
    pub(crate) writes: VecDeque<Writes>,
    pub(crate) syncing: Vec<Writes>,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) working: bool,
    pub(crate) stall_watch: StallWatch,
    pub(crate) imports: SnapshotImports<MemStore>,
    pub(crate) wake_at: Option<u64>,
    /// Requests without an answer yet.
    pub(crate) open: BTreeMap<RequestId, Option<Promise<Said>>>,
    pub(crate) next_request: u64,
    pub(crate) sync_fails: bool,
    /// The process's nonce, in the ids of its requests and transactions.
    pub(crate) nonce: u64,
    /// Requests that wait for locks.
    pub(crate) locks: Arc<LockQueues>,
    /// Shards whose changes are waited for.
    pub(crate) feeds: Arc<Feeds>,
    /// The keyspaces that share the node.
    pub(crate) tenants: Arc<Tenants>,
}

/// A process that has started, and what it found.
pub(crate) struct Started {
    pub(crate) process: Process,
    pub(crate) found: Vec<Found>,
    /// Groups whose replicas were closed.
    pub(crate) closed: Vec<GroupId>,
}

/// What a starting process found of one group.
pub(crate) struct Found {
    pub(crate) group: GroupId,
    pub(crate) hard_state: HardState,
    pub(crate) log_start: LogPosition,
    pub(crate) entries: Vec<Entry>,
}

/// Why a process did not start.
pub(crate) enum NoStart {
    /// There is no space for a new segment.
    DiskFull,
    /// A violation.
    Broken(String),
}

impl From<WalError> for NoStart {
    fn from(error: WalError) -> Self {
        if error.is_no_space() {
            Self::DiskFull
        } else {
            Self::Broken(format!("the log cannot be opened: {error}"))
        }
    }
}

impl From<StoreError> for NoStart {
    fn from(error: StoreError) -> Self {
        Self::Broken(format!("the state cannot be read back: {error}"))
    }
}

impl From<RecoverError> for NoStart {
    fn from(error: RecoverError) -> Self {
        Self::Broken(error.to_string())
    }
}

/// The configuration of a group's Raft core.
pub(crate) fn core_config(conditions: &Conditions, member: MemberId, group: GroupId, seed: u64) -> Config {
    Config {
        group,
        id: member,
        election_timeout: conditions.election_timeout,
        heartbeat_interval: conditions.heartbeat_interval,
        seed,
        append_bytes_max: conditions.append_bytes_max,
        inflight_appends_max: conditions.inflight_appends_max,
        inflight_bytes_max: conditions.inflight_bytes_max,
        uncommitted_bytes_max: conditions.uncommitted_bytes_max,
        apply_backlog_bytes_max: 4 * conditions.uncommitted_bytes_max,
        drift_ppm: conditions.drift_bound_ppm(),
        demote_after: conditions.demote_after(),
        hibernate_after: conditions.hibernate_after,
        footprint: althing_shard::envelope::footprint,
    }
}

/// Starts a process from its machine's disks.
pub(crate) fn start(machine: &mut Machine, conditions: &Conditions, now: u64) -> Result<Started, NoStart> {
    let nonce = machine.rng.next_u64() >> 2;
    let options = Options {
        segment_bytes: conditions.segment_bytes,
    };
    let (mut wal, recovered) = Wal::open(Arc::new(machine.disk.clone()), Path::new("/wal"), options)?;
    let engine = machine.checkpoint.fork();
    let local = machine.clock.local(now);
    let mut multi_raft = MultiRaft::new(MultiRaftConfig {
        me: machine.member,
        nonce: BootNonce(nonce),
        heartbeat_interval: conditions.heartbeat_interval,
        silence: conditions.hibernate_after.map(|_| conditions.election_timeout),
        cut: TruncationPolicy {
            behind_removals: true,
            ..conditions.cut()
        },
        request_bytes_max: REQUEST_BYTES_MAX,
        apply_backlog_bytes_max: APPLY_BACKLOG_BYTES_MAX,
        needs_stamp: althing_store::codec::needs_stamp,
        readable: althing_store::codec::is_command,
    })
    .serving_without_vote();
    let states = recover::open_states(&engine)?;
    let all = recover::judge_all::<_, NoStart>(&engine, states, recovered.groups)?;
    if !all.repairs.is_empty() {
        wal.append(&all.repairs).and_then(|()| wal.sync())?;
    }
    let closed = all.retired.keys().copied().collect();
    let register = ReplicaRegister::new(all.retired);
    let (mut groups, mut found) = (BTreeMap::new(), Vec::new());
    for (group, FoundGroup { store, start }) in all.here {
        groups.insert(group, store);
        register.started(group, machine.rng.next_u64());
        found.push(Found {
            group,
            hard_state: start.hard_state,
            log_start: start.log_start,
            entries: start.entries.clone(),
        });
        let config = core_config(conditions, machine.member, group, machine.rng.next_u64());
        multi_raft.add_group(local, GroupStart { config, start });
    }
    let process = Process {
        multi_raft,
        wal,
        engine,
        torn: None,
        groups,
        register: Arc::new(register),
        status: GroupStatus::new(machine.member),
        writes: VecDeque::new(),
        syncing: Vec::new(),
        jobs: VecDeque::new(),
        working: false,
        stall_watch: StallWatch::default(),
        imports: SnapshotImports::default(),
        wake_at: None,
        open: BTreeMap::new(),
        next_request: 0,
        sync_fails: false,
        nonce,
        locks: Arc::default(),
        feeds: Arc::default(),
        tenants: Arc::default(),
    };
    Ok(Started { process, found, closed })
}
