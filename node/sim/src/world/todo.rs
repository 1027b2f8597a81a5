//! Scheduled events of a world.

use super::machine::Parcel;
use crate::history::CallId;
use crate::process_todo::ProcessTodo;
use crate::testbed::Fault;
use crate::testbed::nemesis::FaultStep;
use althing_raft::ids::{LogPosition, MemberId, Term};
use althing_raft::io::RequestId;
use althing_shard::Event;
use althing_store::MemStore;
use bytes::Bytes;

/// Something that happens at a later time.
pub(super) enum Todo {
    /// What a process does, in both worlds.
    Process {
        machine: usize,
        boot: u64,
        todo: ProcessTodo,
    },
    /// A message frame arrives, which was sent at that time.
    Arrive {
        to: MemberId,
        sent: u64,
        frame: Bytes,
    },
    /// A snapshot arrives, or its sender learns that it did not.
    Snapshot {
        from: usize,
        from_boot: u64,
        to: MemberId,
        sent: u64,
        term: Term,
        parcel: Parcel,
        lost: bool,
        /// Whether it is a repetition, whose result the sender does not learn.
        again: bool,
    },
    /// A checkpoint is durable.
    Checkpointed {
        machine: usize,
        boot: u64,
        store: MemStore,
        position: LogPosition,
    },
    /// A crashed machine starts again.
    Start {
        machine: usize,
    },
    /// A client does its next operation.
    Client {
        client: usize,
    },
    /// A client's request reaches its machine.
    Request {
        machine: usize,
        boot: u64,
        client: usize,
        event: Event,
    },
    /// A client's operation times out.
    GiveUp {
        client: usize,
        call: CallId,
    },
    /// Faults are drawn.
    Fault,
    /// A fault of a repeated run.
    Strike(Fault),
    FaultStep(FaultStep),
    /// Checks that a working majority serves writes.
    CheckAvailability,
    /// Checks whether a volume can be set back to its copy.
    SetBack {
        machine: usize,
        down_ns: u64,
    },
    /// The operator replaces a member that has lost entries.
    Replace {
        machine: usize,
    },
    /// The operator checks the cluster.
    Operate,
    /// Chaos ends.
    Calm,
    /// Checks whether the cluster has recovered.
    Look,
    /// A client's read reaches the state.
    Serve {
        machine: usize,
        boot: u64,
        client: usize,
        request: RequestId,
    },
}

impl Todo {
    /// The member that a message is for.
    pub(super) fn receiver(&self) -> Option<MemberId> {
        if let Self::Arrive { to, .. } | Self::Snapshot { to, .. } = self {
            Some(*to)
        } else {
            None
        }
    }

    /// The machine whose process the event is for; `None` for messages.
    pub(super) fn process(&self) -> Option<usize> {
        match self {
            Self::Process { machine, .. }
            | Self::Serve { machine, .. }
            | Self::Request { machine, .. }
            | Self::Checkpointed { machine, .. } => Some(*machine),
            Self::Arrive { .. }
            | Self::Snapshot { .. }
            | Self::Start { .. }
            | Self::Client { .. }
            | Self::GiveUp { .. }
            | Self::Fault
            | Self::Strike(_)
            | Self::FaultStep(_)
            | Self::CheckAvailability
            | Self::SetBack { .. }
            | Self::Replace { .. }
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
