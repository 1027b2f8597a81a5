//! Revisions for the groups that this member leads, from their keyspaces' sequencers.

use crate::platform::RequestLayer;
use crate::replica::handle::ReplicaHandle;
use althing_raft::ids::GroupId;
use althing_shard::{AllocationId, Event};
use std::sync::Arc;
use tokio::runtime::Handle;

/// Asks sequencers for revisions on behalf of the event loop.
pub(crate) struct RevisionClient {
    replicas: Arc<ReplicaHandle>,
    layer: Arc<RequestLayer>,
    runtime: Handle,
}

impl RevisionClient {
    #[must_use]
    pub(crate) fn new(replicas: Arc<ReplicaHandle>, layer: Arc<RequestLayer>, runtime: Handle) -> Self {
        Self {
            replicas,
            layer,
            runtime,
        }
    }

    /// Asks for revisions. They come back to the event loop as `Event::Stamped`.
    pub(crate) fn allocate(&self, group: GroupId, allocation: AllocationId, count: u32) {
        let (replicas, layer) = (Arc::clone(&self.replicas), Arc::clone(&self.layer));
        self.runtime.spawn(async move {
            let asked = layer.platform.tracing_instant();
            let event = layer.allocate(group, allocation, count).await;
            if let (Some(asked), Event::Stamped { first: Some(first), .. }) = (asked, &event) {
                layer.platform.note_allocation(group, *first, count, asked);
            }
            replicas.tell(event);
        });
    }
}
