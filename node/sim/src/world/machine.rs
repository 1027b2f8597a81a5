//! One machine: its disks, which survive a crash, and its process, which does not.

use super::set_back::Copied;
use crate::testbed::conditions::Conditions;

use crate::stall_watch::StallWatch;
use althing_raft::entry::{Entry, HardState, ReadLeaseState, SnapshotMeta};
use althing_raft::ids::{Epoch, GroupId, Index, LogPosition, MemberId, Term};
use althing_raft::io::{Config, RequestId, Start};
use althing_raft::roster::Ballot;
use althing_routing::member_info::MemberInfo;
use althing_routing::recover::{self, FoundGroup, RecoverError, birth_write};
use althing_routing::snapshot_imports::SnapshotImports;
use althing_shard::envelope::BootNonce;
use althing_shard::multi_raft::{APPLY_BACKLOG_BYTES_MAX, REQUEST_BYTES_MAX};
use althing_shard::{GroupStart, Item, MultiRaft, MultiRaftConfig, WriteToken};
use althing_store::{MemStore, Mvcc, StoreError};
use althing_wal::sim_disk::SimDisk;
use althing_wal::{GroupWrite, Options, Wal, WalError};
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The only group of a run: the one that every member has from the moment it joins, also while it has no entry of it.
pub(crate) const GROUP: GroupId = GroupId::META;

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

pub(crate) type Machine = crate::testbed::machine::Machine<Process, VolumeState>;

#[derive(Default)]
pub(crate) struct VolumeState {
    /// The last entry that the checkpoint has applied.
    pub(crate) checkpoint_at: Index,
    /// Whether this machine's member should belong to the cluster.
    pub(crate) wanted: bool,
    /// Whether its log has the vote of [`QUIET`] durably.
    pub(crate) quiet_voted: bool,
    /// Whether a durable bit of its log has flipped.
    pub(crate) damaged: bool,
    /// Earlier copy that its volumes can be set back to.
    pub(crate) copied: Option<Copied>,
    /// Whether its volumes were set back, so that it may lack entries that it acknowledged.
    pub(crate) set_back: bool,
    /// Switched off for good, until it gets a new volume.
    pub(crate) gone: bool,
}

/// What waits for a request's answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Waiter {
    /// A client, by number.
    Client(usize),
    /// The operator or a fault: the answer is ignored, but there must be one.
    Nobody,
    /// The availability check (`availability`), with a write.
    Vigil,
    /// The end of the run: a read at a member that follows this leader in this term.
    Probe { term: Term, leader: Option<MemberId> },
}

/// Work for the thread that owns the state machine, in order.
pub(crate) enum Job {
    Apply(Vec<Item>),
    Install(SnapshotMeta),
}

/// A running process: production multi-Raft, log and state machine, with a simulated I/O layer of a few queues.
pub(crate) struct Process {
    pub(crate) multi_raft: MultiRaft,
    pub(crate) wal: Wal,
    pub(crate) store: MemStore,
    pub(crate) mvcc: Arc<Mvcc<MemStore>>,
    /// Writes that the log's thread has not taken yet.
    pub(crate) writes: VecDeque<(WriteToken, Vec<GroupWrite>)>,
    /// Writes that the log's thread is making durable.
    pub(crate) syncing: Vec<(WriteToken, Vec<GroupWrite>)>,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) working: bool,
    pub(crate) stall_watch: StallWatch,
    /// A received snapshot that waits for its installation.
    pub(crate) imports: SnapshotImports<MemStore>,
    /// Its origin.
    pub(crate) received_from: Option<Origin>,
    /// Origin of the last installed snapshot.
    pub(crate) installed_from: Option<Origin>,
    /// When multi-Raft is woken next, in true time.
    pub(crate) wake_at: Option<u64>,
    /// Requests without an answer yet.
    pub(crate) open: BTreeMap<RequestId, Waiter>,
    pub(crate) next_request: u64,
    /// The next sync fails.
    pub(crate) sync_fails: bool,
    /// Whether the group hibernates here.
    pub(crate) asleep: bool,
    /// Applied index and last log index after the last turn, if the process was a follower with too large an apply
    /// backlog then.
    pub(crate) lagged: Option<(Index, Index)>,
}

impl Process {
    pub(crate) fn request(&mut self, waiter: Waiter) -> RequestId {
        self.next_request += 1;
        let request = RequestId(self.next_request);
        self.open.insert(request, waiter);
        request
    }
}

/// What a starting process found on its disks.
pub(crate) struct Found {
    pub(crate) process: Process,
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

/// Starts a process from its machine's disks.
pub(crate) fn start(
    machine: &mut Machine,
    conditions: &Conditions,
    now: u64,
    forget_vote: bool,
) -> Result<Found, NoStart> {
    let nonce = BootNonce(machine.rng.next_u64() >> 2);
    let options = Options {
        segment_bytes: conditions.segment_bytes,
    };
    let opened = Wal::open(Arc::new(machine.disk.clone()), Path::new("/wal"), options);
    let (mut wal, mut recovered) = opened?;
    let quiet = recovered.groups.remove(&QUIET).map(|group| group.hard_state);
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
    let store = machine.checkpoint.fork();
    let states = recover::open_states(&store)?;
    let mut found = recover::judge_all::<_, NoStart>(&store, states, recovered.groups)?;
    let (mvcc, mut start) = match found.here.remove(&GROUP) {
        Some(FoundGroup { store, start }) => (store, start),
        None => {
            let (start, first) = recover::empty_replica(GROUP, None);
            found.repairs.extend(first);
            (Arc::new(Mvcc::open(store.clone(), GROUP)?), start)
        }
    };
    if !found.repairs.is_empty() {
        wal.append(&found.repairs).and_then(|()| wal.sync())?;
    }
    let applied = start.applied.position;
    let fits = start.entries.iter().any(|entry| entry.position() == applied);
    // As if the last process had truncated its log just before it ended.
    if machine.rng.chance(conditions.compact_at_boot) && fits {
        wal.compact(GROUP, applied).and_then(|()| wal.sync())?;
        start.entries.retain(|entry| entry.index > applied.index);
        start.log_start = applied;
    }
    if forget_vote {
        start.hard_state.term = start.log_start.term;
        start.hard_state.vote = None;
    }
    let local = machine.clock.local(now);
    let mut multi_raft = MultiRaft::new(MultiRaftConfig {
        me: machine.member,
        nonce,
        heartbeat_interval: conditions.heartbeat_interval,
        silence: conditions.hibernate_after.map(|_| conditions.election_timeout),
        cut: conditions.cut(),
        request_bytes_max: REQUEST_BYTES_MAX,
        apply_backlog_bytes_max: APPLY_BACKLOG_BYTES_MAX,
        needs_stamp: althing_store::codec::needs_stamp,
        readable: althing_store::codec::is_command,
    });
    let config = Config {
        group: GROUP,
        id: machine.member,
        election_timeout: conditions.election_timeout,
        heartbeat_interval: conditions.heartbeat_interval,
        seed: machine.rng.next_u64(),
        append_bytes_max: conditions.append_bytes_max,
        inflight_appends_max: conditions.inflight_appends_max,
        inflight_bytes_max: conditions.inflight_bytes_max,
        uncommitted_bytes_max: conditions.uncommitted_bytes_max,
        apply_backlog_bytes_max: conditions.apply_backlog_bytes_max(),
        drift_ppm: conditions.drift_bound_ppm(),
        demote_after: conditions.demote_after(),
        hibernate_after: conditions.hibernate_after,
        footprint: althing_shard::envelope::footprint,
    };
    let (hard_state, log_start, entries) = (start.hard_state, start.log_start, start.entries.clone());
    multi_raft.add_group(local, GroupStart { config, start });
    let process = Process {
        multi_raft,
        wal,
        store,
        mvcc,
        writes: VecDeque::new(),
        syncing: Vec::new(),
        jobs: VecDeque::new(),
        working: false,
        stall_watch: StallWatch::default(),
        imports: SnapshotImports::default(),
        received_from: None,
        installed_from: None,
        wake_at: None,
        open: BTreeMap::new(),
        next_request: 0,
        sync_fails: false,
        asleep: false,
        lagged: None,
    };
    Ok(Found {
        process,
        hard_state,
        log_start,
        entries,
    })
}

/// Writes the log that the first members begin with: their configuration, one step per entry, as [`Start::birth`] does
/// for a single member.
pub(crate) fn birth(disk: &SimDisk, conditions: &Conditions, members: &[MemberId]) -> (HardState, Vec<Entry>) {
    birth_of(GROUP, disk, conditions, members, &[])
}

/// As `birth`, for any group.
pub(crate) fn birth_of(
    group: GroupId,
    disk: &SimDisk,
    conditions: &Conditions,
    members: &[MemberId],
    non_voters: &[MemberId],
) -> (HardState, Vec<Entry>) {
    let mut log = Start::default();
    let voters = members
        .iter()
        .map(|member| Start::birth(*member, Bytes::from_static(b"somewhere:2380")));
    let promoted = MemberInfo {
        was_promoted: true,
        ..MemberInfo::default()
    }
    .encode();
    let non_voters = non_voters.iter().map(|member| {
        let mut born = Start::birth(*member, promoted.clone());
        // Without the entry that gives it a vote.
        born.entries.truncate(1);
        born
    });
    for born in voters.chain(non_voters) {
        for mut entry in born.entries {
            entry.index = Index(log.entries.len() as u64 + 1);
            log.entries.push(entry);
        }
        log.hard_state = born.hard_state;
    }
    log.hard_state.commit = Index(log.entries.len() as u64);
    let write = birth_write(group, &log);
    let options = Options {
        segment_bytes: conditions.segment_bytes,
    };
    let (mut wal, _) =
        Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).expect("invariant: no process uses the disk");
    wal.append(&[write])
        .and_then(|()| wal.sync())
        .expect("invariant: the disk has no fault yet");
    (log.hard_state, log.entries)
}

/// The leader that sent a snapshot, by its process and term. Unknown for stray and repeated snapshots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Origin {
    pub(crate) machine: usize,
    pub(crate) boot: u64,
    pub(crate) term: Term,
}

/// A whole snapshot in transit.
#[derive(Clone, Debug)]
pub(crate) struct Parcel {
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) meta: SnapshotMeta,
}

impl Parcel {
    /// Takes it in, beside the state. Returns what multi-Raft has to decide on; `None` if another snapshot waits. The
    /// `number` is that of the sender's export.
    pub(crate) fn take_in(
        &self,
        imports: &SnapshotImports<MemStore>,
        store: &Arc<Mvcc<MemStore>>,
        (sender, number): (MemberId, u64),
    ) -> Result<Option<SnapshotMeta>, String> {
        let group = store.group();
        let Ok((import, _)) = imports.begin(|_| Some(Arc::clone(store)), group, (sender, number)) else {
            return Ok(None);
        };
        for chunk in &self.chunks {
            imports.chunk(group, import, chunk, |_| true)?;
        }
        let mut offered = None;
        imports.end(group, import, &self.meta, |meta| offered = Some(meta))?;
        Ok(offered)
    }
}
