//! Erases what dropped keyspaces have left in this member's files, when the shard map asks for it. It keeps no record: after a restart it
//! begins anew, unless the leader of the meta group has noted its end.

use crate::admin::Context;
use crate::replica::defrag::DefragError;
use crate::replica::steps::ReplicaSteps;
use crate::storage::groups::Store;
use crate::storage::states::STATE_DIR;
use althing_raft::ids::GroupId;
use althing_shard::Event;
use althing_store::SledStore;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// After an erasure, none begins for so many times as long as it took. Purges meanwhile share the next one.
const REST_TIMES: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(10 * 60);
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(30);
/// A step that waits for so long says so, and again after each such time.
const NOTICE_INTERVAL: Duration = Duration::from_secs(5 * 60);

pub(super) struct MemberEraser {
    pub(super) context: Context,
    pub(super) steps: Arc<ReplicaSteps>,
    pub(super) engine: SledStore,
    pub(super) data_dir: PathBuf,
}

async fn noticed<T>(waits_for: &str, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(NOTICE_INTERVAL, &mut work).await {
            Ok(done) => return done,
            Err(_) => tracing::warn!("the erasure of dropped keyspaces waits for {waits_for}"),
        }
    }
}

async fn until(waits_for: &str, is_there: impl Fn() -> bool) {
    let looks = async {
        while !block_in_place(&is_there) {
            sleep(LOOK_INTERVAL).await;
        }
    };
    noticed(waits_for, looks).await;
}

impl MemberEraser {
    /// Runs until the task is aborted.
    pub(super) async fn run(self) {
        let Context { member, shard_maps, .. } = &self.context;
        loop {
            sleep(LOOK_INTERVAL).await;
            let due = shard_maps.current().tenants.erasure_due_at(member.node.me);
            let Some(version) = due.filter(|due| *due > member.erased_version.load(Ordering::Acquire)) else {
                continue;
            };
            let began = Instant::now();
            let pause_min = match self.erase().await {
                Ok(()) => {
                    tracing::info!(version, took = ?began.elapsed(), "the dropped keyspaces are erased");
                    member.erased_version.store(version, Ordering::Release);
                    Duration::ZERO
                }
                Err(error) => {
                    tracing::warn!(%error, "the dropped keyspaces are not erased yet");
                    RETRY_PAUSE_MIN
                }
            };
            sleep((began.elapsed() * REST_TIMES).clamp(pause_min, REST_MAX)).await;
        }
    }

    /// The store comes before the log, which needs the room for a further segment.
    async fn erase(&self) -> Result<(), DefragError> {
        let Context { member, shard_maps, .. } = &self.context;
        let stores = &member.stores;
        let is_repaired = || stores.damage.record().is_none() && !stores.damage.is_rebuilding();
        until("the repair of its state", is_repaired).await;
        block_in_place(|| SledStore::remove_quarantined(&self.data_dir.join(STATE_DIR)))?;
        let have_left = || {
            let map = shard_maps.current();
            !stores.all().iter().any(|(group, _)| map.state.is_forgotten(*group))
                && stores.leaving.load(Ordering::Acquire) == 0
        };
        until("the deletion of their replicas", have_left).await;
        let meta = stores.get(GroupId::META).ok_or(DefragError::Stopped)?;
        until("the deletion of earlier shard maps", || !meta.has_unreachable_rows()).await;
        member.defragmenter.erase().await?;
        until("reads of the files before", || {
            self.engine.has_replaced_files().is_ok_and(|has| !has)
        })
        .await;
        noticed("the truncation of the meta group's log", self.truncate_log(&meta)).await?;
        let erased = noticed(
            "room for a segment of the log, or for members that are behind",
            self.steps.erase_log(),
        );
        erased.await.map_err(|_| DefragError::Stopped)
    }

    /// Has all entries leave the log that the meta group has applied so far.
    async fn truncate_log(&self, meta: &Store) -> Result<(), DefragError> {
        let (replicas, group) = (&self.context.member.replicas, GroupId::META);
        let position = block_in_place(|| meta.checkpoint())?.position;
        loop {
            replicas.tell(Event::DropTail { group, position });
            sleep(LOOK_INTERVAL).await;
            let views = replicas.views().await;
            if views
                .iter()
                .any(|(id, view)| *id == group && view.raft.first > position.index)
            {
                return Ok(());
            }
        }
    }
}
