//! Revisions for the shards that this member leads. While it is busy, one call to a sequencer serves all shards that asked before
//! the call began. Their commands then also share a sync of the log, and frames to peers.

use crate::platform::Platform;
use crate::rpc::batches::Batches;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::multi_raft::{REQUESTS_MAX, REVISIONS_PER_ALLOCATION_MAX};
use althing_store::ops::Revision;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Longest time that a sequencer may take for the revisions of a shard. The event loop asks again, and clients have a
/// deadline of their own.
const STAMP_TIMEOUT: Duration = Duration::from_secs(2);

/// Most allocations in one call.
const SHARED_MAX: u32 = 64;

/// By sequencer: how many revisions each allocation needs, and who gets the first of them.
type AllocationQueues = BTreeMap<GroupId, Batches<(u32, oneshot::Sender<Revision>)>>;

pub(crate) struct SharedAllocations<P> {
    platform: P,
    shard_client: Arc<ShardClient<P>>,
    queues: Mutex<AllocationQueues>,
}

impl<P: Platform> SharedAllocations<P> {
    pub(crate) fn new(platform: P, shard_client: Arc<ShardClient<P>>) -> Self {
        Self {
            platform,
            shard_client,
            queues: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, AllocationQueues> {
        self.queues.lock()
    }

    pub(crate) async fn allocate(
        self: &Arc<Self>,
        sequencer: GroupId,
        replicas: &[MemberId],
        count: u32,
    ) -> Option<Revision> {
        if !self.platform.is_busy() || count > REVISIONS_PER_ALLOCATION_MAX / SHARED_MAX {
            return Box::pin(self.call(sequencer, replicas, count)).await;
        }
        let (response, first) = oneshot::channel();
        let begins = {
            let mut queues = self.queues();
            let queue = queues.entry(sequencer).or_default();
            queue.set_busy(true);
            queue.add((count, response), replicas, REQUESTS_MAX).ok()?
        };
        if begins {
            self.platform.spawn(Task(Work::Allocate {
                allocations: Arc::clone(self),
                sequencer,
            }));
        }
        first.await.ok()
    }

    /// Calls until no allocation waits.
    pub(crate) async fn run(&self, sequencer: GroupId) {
        loop {
            let Some((waiting, replicas)) = Batches::take_of(&mut self.queues(), sequencer, SHARED_MAX as usize) else {
                return;
            };
            let total = waiting.iter().map(|(count, _)| count).sum();
            let Some(mut first) = self.call(sequencer, &replicas, total).await else {
                continue;
            };
            for (count, response) in waiting {
                // Revisions that nobody takes are gaps.
                let _ = response.send(first);
                first.0 += i64::from(count);
            }
        }
    }

    async fn call(&self, sequencer: GroupId, replicas: &[MemberId], count: u32) -> Option<Revision> {
        let ask = ShardRequest::Stamp {
            group: sequencer,
            count,
            witness: self.platform.witness(sequencer),
        };
        match self.shard_client.ask(sequencer, replicas, &ask, STAMP_TIMEOUT).await {
            Ok(ShardResponse::Stamp(first)) => Some(first),
            Ok(
                ShardResponse::Answer(_)
                | ShardResponse::Failure(_)
                | ShardResponse::Control(_)
                | ShardResponse::Newest(..)
                | ShardResponse::Lease(_)
                | ShardResponse::Watch(_)
                | ShardResponse::Batch(_)
                | ShardResponse::Hash(_),
            ) => None,
            Err(error) => {
                tracing::debug!(%sequencer, %error, "the sequencer allocates no revisions now");
                None
            }
        }
    }
}
