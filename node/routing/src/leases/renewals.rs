//! The renewals of this member's clients, on their way to the homes of their leases.
//!
//! Those that come while a request is under way go together in the next one.

use crate::leases::LeaseWork;
use crate::leases::message::{LeaseRequest, LeaseResponse, Renewal};
use crate::platform::Platform;
use crate::rpc::batches::Batches;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::map::Route;
use althing_store::KeyspaceError;
use althing_store::ops::LeaseId;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Renewals that wait for one home: all leases of a large keyspace, if its home has no leader for a while.
const WAITING_MAX: usize = 262_144;
/// Renewals in one request: some milliseconds of the lessor's time. All that can wait then take some tens of requests.
const REQUEST_MAX: usize = 4_096;
/// Longest time that a lessor may take. The renewal is then sent again until the client's deadline.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends renewals to lessors.
pub(crate) struct Renewals<P> {
    platform: P,
    shard_client: Arc<ShardClient<P>>,
    /// One for each keyspace whose leases were ever renewed here.
    queues: Mutex<BTreeMap<GroupId, Batches<Waiting>>>,
}

/// A renewal, and where its answer goes.
type Waiting = (LeaseId, oneshot::Sender<Result<Renewal, KeyspaceError>>);

impl<P: Platform> Renewals<P> {
    pub(crate) fn new(platform: P, shard_client: Arc<ShardClient<P>>) -> Self {
        Self {
            platform,
            shard_client,
            queues: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<GroupId, Batches<Waiting>>> {
        self.queues.lock()
    }

    /// Renews a lease.
    ///
    /// # Errors
    /// `NoLeader` if the lessor does not answer now, `TooManyRequests` if too many renewals wait for it.
    pub(crate) async fn renew(self: &Arc<Self>, home: &Route, lease: LeaseId) -> Result<Renewal, KeyspaceError> {
        let (told, answer) = oneshot::channel();
        let begins = {
            let mut queues = self.queues();
            let queue = queues.entry(home.group).or_default();
            queue.add((lease, told), &home.replicas, WAITING_MAX)?
        };
        if begins {
            // Others may wait for it when this renewal's client has gone.
            self.platform.spawn(Task(Work::Lease(LeaseWork::Renew {
                renewals: Arc::clone(self),
                home: home.group,
            })));
        }
        answer.await.unwrap_or(Err(KeyspaceError::Stopped))
    }

    /// The renewals for the next request, and the replicas to ask.
    fn next(&self, home: GroupId) -> Option<(Vec<Waiting>, Vec<MemberId>)> {
        self.queues().entry(home).or_default().take(REQUEST_MAX)
    }

    /// Sends renewals until none waits any more.
    pub(crate) async fn send_all(&self, home: GroupId) {
        while let Some((waiting, replicas)) = self.next(home) {
            let leases = waiting.iter().map(|(lease, _)| *lease).collect();
            let renewals = self.send(home, &replicas, leases).await;
            for (at, (_, told)) in waiting.into_iter().enumerate() {
                let renewal = match &renewals {
                    Ok(renewals) => renewals.get(at).copied().ok_or(KeyspaceError::NoLeader),
                    Err(failure) => Err(failure.clone()),
                };
                // The client may be gone.
                let _ = told.send(renewal);
            }
        }
    }

    async fn send(
        &self,
        home: GroupId,
        replicas: &[MemberId],
        leases: Vec<LeaseId>,
    ) -> Result<Vec<Renewal>, KeyspaceError> {
        let ask = ShardRequest::Lease {
            group: home,
            request: LeaseRequest::Renew(leases),
        };
        match self.shard_client.ask(home, replicas, &ask, ANSWER_TIMEOUT).await {
            Ok(ShardResponse::Lease(LeaseResponse::Renewed(renewals))) => Ok(renewals),
            Err(KeyspaceError::TooManyRequests) => Err(KeyspaceError::TooManyRequests),
            // Renewing twice does no harm, so whatever went wrong, it may be sent again.
            Ok(_) | Err(_) => Err(KeyspaceError::NoLeader),
        }
    }
}
