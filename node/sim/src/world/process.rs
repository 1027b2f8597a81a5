//! A machine's process, and how it starts from the disks.

use super::links::Origin;
use super::machine::Machine;
use super::scenario::Scenario;
use super::stall_watch::StallWatch;
use super::task::Promise;
use crate::testbed::conditions::Conditions;
use althing_raft::entry::{Entry, HardState, ReadLeaseState, SnapshotMeta};
use althing_raft::ids::{Epoch, GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::{Config, RequestId};
use althing_raft::roster::Ballot;
use althing_routing::health::MemberHealth;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::lifecycle::ReplicaRegister;
use althing_routing::replicas::recover;
use althing_routing::replicas::recover::{FoundGroup, RecoverError};
use althing_routing::replicas::snapshot_imports::SnapshotImports;
use althing_routing::watch::Feeds;
use althing_shard::envelope::BootNonce;
use althing_shard::multi_raft::{APPLY_BACKLOG_BYTES_MAX, REQUEST_BYTES_MAX};
use althing_shard::{Done, GroupStart, Item, MultiRaft, MultiRaftConfig, Refusal, WriteToken};
use althing_store::{CommandResult, MemStore, Mvcc, StoreError};
use althing_wal::{GroupWrite, Options, Wal, WalError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A group that voted once and then stays silent: its vote must survive the deletion of every segment that held it.
const QUIET: GroupId = GroupId(7_777);
const QUIET_STATE: HardState = HardState {
    term: Term(3),
    vote: Some(MemberId(1)),
    commit: Index::ZERO,
    lease: ReadLeaseState {
        incarnation: 0,
        adopted: Ballot {
            term: Term(0),
            epoch: Epoch(0),
        },
        promise_max: Duration::ZERO,
        config: Index::ZERO,
    },
};

/// A group's state machine.
pub(crate) type Store = Mvcc<MemStore>;

/// What waits for a request's answer.
pub(crate) enum Waiter {
    Task(Promise<Said>),
    /// A client of the one group, by number.
    Client(usize),
    /// The operator or a fault: the answer is ignored, but there must be one.
    Nobody,
    /// The availability check of the one group, with a write.
    Vigil,
    /// The end of the run: a read at a member that follows this leader in this term.
    Probe {
        term: Term,
        leader: Option<MemberId>,
    },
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
    /// Origins of the snapshots that wait for their installation.
    pub(crate) received_from: BTreeMap<GroupId, Option<Origin>>,
    /// Origin of the meta group's last installed snapshot.
    pub(crate) installed_from: Option<Origin>,
    /// Groups that hibernated after the last turn.
    pub(crate) asleep: BTreeSet<GroupId>,
    /// Applied index and last log index of the followers that had too large an apply backlog after the last turn.
    pub(crate) lagged: BTreeMap<GroupId, (Index, Index)>,
    /// When multi-Raft is woken next, in true time.
    pub(crate) wake_at: Option<u64>,
    /// Requests without an answer yet.
    pub(crate) open: BTreeMap<RequestId, Waiter>,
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
    pub(crate) health: Arc<MemberHealth>,
}

impl Process {
    pub(crate) fn request(&mut self, waiter: Waiter) -> RequestId {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.open.insert(request, waiter);
        request
    }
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
    /// The log reports damage to durable bytes.
    Damaged(String),
    /// There is no space for a new segment.
    DiskFull,
    /// Anything else is a violation.
    Broken(String),
}

impl From<WalError> for NoStart {
    fn from(error: WalError) -> Self {
        match error {
            WalError::Corrupt { .. } | WalError::Version { .. } => Self::Damaged(error.to_string()),
            error if error.is_no_space() => Self::DiskFull,
            WalError::Io { .. }
            | WalError::NoSpace { .. }
            | WalError::Locked { .. }
            | WalError::Failed { .. }
            | WalError::Misuse { .. }
            | WalError::TooLarge { .. }
            | WalError::TooManyGroups { .. }
            | WalError::SegmentSize { .. } => Self::Broken(format!("the log cannot be opened: {error}")),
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
        apply_backlog_bytes_max: conditions.apply_backlog_bytes_max(),
        drift_ppm: conditions.drift_bound_ppm(),
        demote_after: conditions.demote_after(),
        hibernate_after: conditions.hibernate_after,
        footprint: althing_shard::envelope::footprint,
    }
}

/// Starts a process from its machine's disks.
pub(crate) fn start(
    machine: &mut Machine,
    scenario: &Scenario,
    now: u64,
    forget_vote: bool,
) -> Result<Started, NoStart> {
    let conditions = &scenario.conditions;
    let nonce = machine.rng.next_u64() >> 2;
    let options = Options {
        segment_bytes: conditions.segment_bytes,
    };
    let (mut wal, mut recovered) = Wal::open(Arc::new(machine.disk.clone()), Path::new("/wal"), options)?;
    // Among shards, groups fall quiet by themselves.
    if !scenario.has_shards() {
        let quiet = recovered.groups.remove(&QUIET).map(|group| group.hard_state);
        keep_quiet_vote(machine, &mut wal, quiet)?;
    }
    let engine = machine.checkpoint.fork();
    let local = machine.clock.local(now);
    let mut multi_raft = MultiRaft::new(MultiRaftConfig {
        me: machine.member,
        nonce: BootNonce(nonce),
        heartbeat_interval: conditions.heartbeat_interval,
        silence: conditions.hibernate_after.map(|_| conditions.election_timeout),
        cut: conditions.cut(),
        request_bytes_max: REQUEST_BYTES_MAX,
        apply_backlog_bytes_max: APPLY_BACKLOG_BYTES_MAX,
        needs_stamp: althing_store::codec::needs_stamp,
        readable: althing_store::codec::is_command,
    })
    .serving_without_vote();
    if conditions.quiescing >> (machine.member.0 % 64) & 1 == 1 {
        multi_raft = multi_raft.with_quiescence();
    }
    let states = recover::open_states(&engine)?;
    let unused = recover::unused_logs(&recovered.groups);
    let mut all = recover::judge_all::<_, NoStart>(&engine, states, recovered.groups)?;
    if all.here.is_empty() {
        // A member has the meta group from the moment it joins, also while it has no entry of it.
        let (start, first) = recover::empty_replica(GroupId::META, None);
        all.repairs.extend(first);
        let store = Arc::new(Mvcc::open(engine.clone(), GroupId::META)?);
        all.here.insert(GroupId::META, FoundGroup { store, start });
    }
    if !all.repairs.is_empty() {
        wal.append(&all.repairs).and_then(|()| wal.sync())?;
    }
    let closed = all.retired.keys().copied().collect();
    let register = ReplicaRegister::new(all.retired).with_unused(unused);
    let (mut groups, mut found) = (BTreeMap::new(), Vec::new());
    for (group, FoundGroup { store, mut start }) in all.here {
        let applied = start.applied.position;
        let fits = start.entries.iter().any(|entry| entry.position() == applied);
        // As if the last process had truncated its log just before it ended.
        if conditions.compact_at_boot > 0 && machine.rng.chance(conditions.compact_at_boot) && fits {
            wal.compact(group, applied).and_then(|()| wal.sync())?;
            start.entries.retain(|entry| entry.index > applied.index);
            start.log_start = applied;
        }
        if forget_vote {
            start.hard_state.term = start.log_start.term;
            start.hard_state.vote = None;
        }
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
        received_from: BTreeMap::new(),
        installed_from: None,
        asleep: BTreeSet::new(),
        lagged: BTreeMap::new(),
        wake_at: None,
        open: BTreeMap::new(),
        next_request: 0,
        sync_fails: false,
        nonce,
        locks: Arc::default(),
        feeds: Arc::default(),
        tenants: Arc::default(),
        health: Arc::default(),
    };
    Ok(Started { process, found, closed })
}

/// Writes the vote of [`QUIET`] to a new log, and checks that an older log still has it.
fn keep_quiet_vote(machine: &mut Machine, wal: &mut Wal, quiet: Option<HardState>) -> Result<(), NoStart> {
    if machine.volume.quiet_voted && quiet != Some(QUIET_STATE) {
        return Err(NoStart::Broken(format!("the vote of a quiet group became {quiet:?}")));
    }
    if !machine.volume.quiet_voted {
        let vote = GroupWrite {
            group: QUIET,
            hard_state: Some(QUIET_STATE),
            reset_to: None,
            entries: Vec::new(),
        };
        wal.append(&[vote]).and_then(|()| wal.sync())?;
        machine.volume.quiet_voted = true;
    }
    Ok(())
}
