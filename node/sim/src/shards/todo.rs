//! Scheduled events, and the machine that each needs.

use super::call::Reply;
use super::task::Promise;
use crate::process_todo::ProcessTodo;
use crate::testbed::Fault;
use crate::testbed::nemesis::FaultStep;
use crate::world::machine::Parcel;
use althing_raft::ids::{GroupId, LogPosition, Term};
use althing_routing::message::{ShardRequest, ShardResponse};
use althing_routing::platform::CallError;
use althing_store::MemStore;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Something that happens at a later time.
pub(crate) enum Todo {
    /// What a process does, in both worlds.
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
    Snapshot {
        from: usize,
        from_boot: u64,
        to: usize,
        sent: u64,
        group: GroupId,
        term: Term,
        parcel: Parcel,
        lost: bool,
    },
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
    /// Chaos ends.
    Calm,
    /// Checks whether the cluster has recovered.
    Look,
}

impl Todo {
    /// The machine whose process the event needs.
    pub(super) fn process(&self) -> Option<usize> {
        match self {
            Self::Process { machine, .. }
            | Self::Checkpointed { machine, .. }
            | Self::Timer {
                machine: Some(machine), ..
            } => Some(*machine),
            Self::Arrive { to, .. } | Self::Snapshot { to, .. } | Self::Call { to, .. } => Some(*to),
            Self::Reply { from, .. } => Some(*from),
            Self::Timer { machine: None, .. }
            | Self::Start { .. }
            | Self::Fault
            | Self::Strike(_)
            | Self::FaultStep(_)
            | Self::CheckAvailability
            | Self::Reconfigure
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
