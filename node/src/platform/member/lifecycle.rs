//! How this node's replicas come and go: `althing_routing::replicas::lifecycle` decides on the order of the steps that `replica/` offers.

use crate::platform::member::Member;
use crate::replica::Birth;
use crate::runtime::die;
use crate::storage::groups::Store;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::io::Start;
use althing_routing::platform::{Lifecycle, Replicas};
use althing_routing::replicas::lifecycle::{LifecycleError, ReplicaRegister, split_off};
use althing_routing::rpc::replica_command::ViewDto;
use althing_shard::multi_raft::GroupView;
use althing_wal::GroupWrite;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

impl Lifecycle for Member {
    fn about(&self) -> ViewDto {
        let node = &self.0.node;
        ViewDto {
            name: node.advertised.name.clone(),
            info: node.advertised.clone(),
            labels: node.labels.clone(),
            is_crowded: self.0.volume.was_crowded() || self.0.memory_limit.is_crowded(),
            ..ViewDto::default()
        }
    }

    async fn views(&self) -> Vec<(GroupId, GroupView)> {
        self.0.replicas.views().await
    }

    fn register(&self) -> &ReplicaRegister {
        &self.0.steps.register
    }

    fn durable(&self, group: GroupId) -> LogPosition {
        self.0.status.durable(group)
    }

    fn set_durable(&self, group: GroupId, position: LogPosition) {
        self.0.status.set_durable(group, position);
    }

    async fn checkpoint(&self, group: GroupId) -> Result<SnapshotMeta, LifecycleError> {
        let store = self.store(group).ok_or(LifecycleError::Stopped)?;
        Ok(self.blocking(|| store.checkpoint())?)
    }

    fn blocking<T>(&self, work: impl FnOnce() -> T) -> T {
        tokio::task::block_in_place(work)
    }

    async fn write_log(&self, write: GroupWrite) -> Result<(), LifecycleError> {
        self.0.steps.write_log(vec![write]).await
    }

    fn open_state(&self, group: GroupId) -> Result<Arc<Store>, LifecycleError> {
        self.0.steps.open_state(group)
    }

    fn start_replica(&self, group: GroupId, store: Arc<Store>, start: Start) -> Result<(), LifecycleError> {
        self.0.steps.start(group, store, start)
    }

    async fn clear_state(&self, group: GroupId) -> Result<(), LifecycleError> {
        self.0.steps.clear_state(group).await
    }

    fn forget_votes(&self, groups: Vec<GroupId>) {
        self.0.steps.forget_votes(groups);
    }
}

/// Starts the replicas that splits create, until the task is aborted.
pub(crate) async fn start_born(member: Member, mut born: UnboundedReceiver<Birth>) {
    while let Some(Birth { parent, child }) = born.recv().await {
        if let Err(error) = split_off(&member, parent, child).await {
            die("a shard that a split has created cannot be started", &error);
        }
    }
}
