//! Scheduled events, and the machine that each needs.

use super::links::SnapshotTransfer;
use super::nemesis::FaultStep;
use super::task::Promise;
use crate::history::CallId;
use crate::shards::call::Reply;
use crate::testbed::Fault;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::io::RequestId;
use althing_routing::platform::CallError;
use althing_routing::rpc::message::{ShardRequest, ShardResponse};
use althing_shard::{Event, WriteToken};
use althing_store::MemStore;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Something that happens at a later time.
pub(crate) enum Todo {
    Process {
        machine: usize,
        boot: u64,
        todo: ProcessTodo,
    },
    /// A message frame arrives, which was sent at that time.
    Arrive {
        to: usize,
        sent: u64,
        frame: Bytes,
    },
    /// A snapshot arrives, or its sender learns that it did not.
    Snapshot(SnapshotTransfer),
    /// A call arrives.
    Call {
        from: usize,
        to: usize,
        sent: u64,
        ask: ShardRequest,
        reply: Reply,
    },
    /// The answer to a call arrives.
    Reply {
        from: usize,
        boot: u64,
        answer: Result<ShardResponse, CallError>,
        reply: Reply,
    },
    /// A checkpoint is durable.
    Checkpointed {
        machine: usize,
        boot: u64,
        engine: MemStore,
        number: u64,
        positions: BTreeMap<GroupId, (u64, LogPosition)>,
    },
    /// A crashed machine starts again.
    Start {
        machine: usize,
    },
    /// The wait of a task ends.
    Timer {
        machine: Option<usize>,
        promise: Promise<()>,
    },
    /// A fault is drawn.
    Fault,
    Strike(Fault),
    FaultStep(FaultStep),
    /// Checks that a working majority serves writes.
    CheckAvailability,
    /// The wanted shards or members change.
    Reconfigure,
    /// A client of the one group does its next operation.
    Client {
        client: usize,
    },
    /// Its operation times out.
    GiveUp {
        client: usize,
        call: CallId,
    },
    /// The operator checks the cluster.
    Operate,
    /// Chaos ends.
    Calm,
    /// Checks whether the cluster has recovered.
    Look,
}

impl Todo {
    /// The machine whose process the event needs.
    pub(crate) fn process(&self) -> Option<usize> {
        match self {
            Self::Process { machine, .. }
            | Self::Checkpointed { machine, .. }
            | Self::Timer {
                machine: Some(machine), ..
            } => Some(*machine),
            Self::Arrive { to, .. } | Self::Snapshot(SnapshotTransfer { to, .. }) | Self::Call { to, .. } => Some(*to),
            Self::Reply { from, .. } => Some(*from),
            Self::Timer { machine: None, .. }
            | Self::Start { .. }
            | Self::Fault
            | Self::Strike(_)
            | Self::FaultStep(_)
            | Self::CheckAvailability
            | Self::Reconfigure
            | Self::Client { .. }
            | Self::GiveUp { .. }
            | Self::Operate
            | Self::Calm
            | Self::Look => None,
        }
    }

    /// The machine whose disk the event needs.
    pub(super) fn disk(&self) -> Option<usize> {
        if let Self::Process { machine, todo, .. } = self {
            return todo.needs_disk().then_some(*machine);
        }
        if let Self::Start { machine } | Self::Checkpointed { machine, .. } = self {
            Some(*machine)
        } else {
            None
        }
    }
}

/// Something that a process does later, if it still runs then.
pub(crate) enum ProcessTodo {
    /// Multi-Raft's deadline has come.
    Wake,
    /// Multi-Raft gets an event.
    Tell(Event),
    /// The log's thread has finished a sync.
    Synced,
    /// The log's thread reports a sync that has not ended ([`crate::mutant::Sabotage::AckBeforeSync`]).
    SaidSynced(WriteToken),
    /// The state machines' thread has finished a job.
    Worked,
    /// A checkpoint begins.
    Checkpoint,
    /// The request of a client of the one group arrives.
    Request { client: usize, event: Event },
    /// Its read reaches the state.
    Serve { client: usize, request: RequestId },
}

impl ProcessTodo {
    /// Whether it waits while the machine's disk does not answer.
    pub(crate) fn needs_disk(&self) -> bool {
        match self {
            Self::Synced | Self::SaidSynced(_) | Self::Worked => true,
            Self::Wake | Self::Tell(_) | Self::Checkpoint | Self::Request { .. } | Self::Serve { .. } => false,
        }
    }
}
