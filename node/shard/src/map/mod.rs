//! The shard map: which group owns which part of which keyspace, and which members hold its replicas.
//!
//! Contract: the meta group stores [records](KeyspaceRecord), one row each (see `crate::meta`). Each node builds a
//! [`RouteTable`] from them to find the shards of a request. A table may be old. The groups themselves refuse keys that
//! they do not own, so a wrong route costs a retry and never gives a wrong answer.
//!
//! What it is not: it does not know the present state of the groups (`crate::scheduler` observes it), and it does no
//! IO.

mod access;
mod history_policy;
mod operation;
mod records;
mod retained;
mod route;

pub use access::{ClusterClients, KeyspaceAccess};
pub use history_policy::{Compaction, HistoryPolicy, KeyspaceHistory};
pub use operation::{MergePhase, Operation, SequencePhase, Work};
pub(crate) use records::EVACUATE_LABEL;
pub use records::{
    FeatureLevel, KeyspaceId, KeyspaceRecord, KeyspaceState, Lineage, MemberRecord, MemberState, NODE_LABEL,
    OperationId, ShardBounds, ShardRecord, ZONE_LABEL,
};
pub use retained::{Mark, RetainedHistory};
pub use route::{Route, RouteTable, Sequencer};
