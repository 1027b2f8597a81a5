//! Reads that wait at a shard's leader until it has applied every revision that it was given. Those that come during a round share
//! the next one, which begins after all of them.

use crate::platform::{GroupRequest, Platform, PlatformEvent};
use crate::replicas::local::failed;
use crate::rpc::batches::Batches;
use crate::task::{Task, Work};
use althing_raft::ids::GroupId;
use althing_shard::multi_raft::REQUESTS_MAX;
use althing_store::KeyspaceError;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

type WaitingRead = oneshot::Sender<Result<(), KeyspaceError>>;

#[derive(Clone, Default)]
pub(crate) struct SharedResolves(Arc<Mutex<BTreeMap<GroupId, Batches<WaitingRead>>>>);

impl SharedResolves {
    fn queues(&self) -> MutexGuard<'_, BTreeMap<GroupId, Batches<WaitingRead>>> {
        self.0.lock()
    }

    pub(crate) async fn wait<P: Platform>(&self, platform: &P, group: GroupId) -> Result<(), KeyspaceError> {
        platform.note(PlatformEvent::SettledRead);
        let (read, resolved) = oneshot::channel();
        let begins = self.queues().entry(group).or_default().add(read, &[], REQUESTS_MAX)?;
        if begins {
            platform.spawn(Task(Work::Resolve {
                resolves: self.clone(),
                platform: platform.clone(),
                group,
            }));
        }
        resolved.await.unwrap_or(Err(KeyspaceError::Stopped))
    }

    /// Makes rounds until no read waits.
    pub(crate) async fn run(&self, platform: &impl Platform, group: GroupId) {
        loop {
            let Some((reads, _)) = Batches::take_of(&mut self.queues(), group, REQUESTS_MAX) else {
                return;
            };
            let witness = platform.witness(group);
            let resolved = platform.ask(group, GroupRequest::Resolve { witness }).await;
            let resolved = resolved.map(drop).map_err(failed);
            for read in reads {
                // The client may be gone.
                let _ = read.send(resolved.clone());
            }
        }
    }
}
