//! Has the member with etcd's newest data load the default keyspace.

use super::database::EtcdDatabase;
use super::founders::is_chosen;
use super::refuse;
use super::source::EtcdData;
use super::waiting::{Attempt, persist};
use crate::node::Node;
use crate::platform::Scheduler;
use crate::platform::member::Member;
use crate::service::quota::spec_of;
use althing_api::keyspace::{Identity, ROOT};
use althing_raft::ids::GroupId;
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::KeyspaceSpec;
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::load::{BATCH_BYTES, revision_after};
use althing_store::ops::{KeyRange, OpError, Range, Revision};
use std::io;
use std::path::Path;
use tokio::task::block_in_place;

/// Ends when the keyspace has etcd's data, and this member knows its users.
pub(super) async fn complete(node: &Node, scheduler: &Scheduler, data: &EtcdData, dir: &Path) -> io::Result<()> {
    let router = KeyspaceRouter::new(KeyspaceId::FIRST, &node.layer);
    let loads = persist(dir, || is_chosen(node, scheduler)).await?;
    if loads && persist(dir, || begin(node, &router, scheduler)).await {
        load(node, &router, scheduler, data, dir).await?;
    }
    let (Revision(revision), _) = persist(dir, || async {
        router.users().await?;
        Ok(router
            .range(Range::of(KeyRange::Single("\0".into())), ReadConsistency::Linearizable)
            .await?)
    })
    .await;
    if loads && revision < data.offer.revision {
        return refuse("something else has written to the keyspace, through the admin port");
    }
    Ok(())
}

/// Closes the keyspace for the load; `false` if an earlier process has ended that.
async fn begin(node: &Node, router: &KeyspaceRouter<Member>, scheduler: &Scheduler) -> Attempt<bool> {
    let state = scheduler.state().await?;
    let record = state
        .keyspaces
        .get(&KeyspaceId::FIRST)
        .ok_or("there is no shard map yet")?;
    if !record.loading {
        match router.begin_load().await {
            Err(KeyspaceError::Op(OpError::NotLoading)) => return Ok(false),
            begun => begun?,
        };
        let spec = KeyspaceSpec {
            loading: true,
            ..spec_of(record)
        };
        scheduler
            .change(state.put_keyspace(&record.name, &spec)?, state.version)
            .await?;
    }
    let shard_map = node.layer.shard_maps.fresh().await;
    shard_map
        .table(KeyspaceId::FIRST)
        .filter(|table| table.loading)
        .ok_or("the shard map is not current")?;
    Ok(true)
}

async fn load(
    node: &Node,
    router: &KeyspaceRouter<Member>,
    scheduler: &Scheduler,
    data: &EtcdData,
    dir: &Path,
) -> io::Result<()> {
    tracing::info!("this member loads etcd's data");
    let rows = data.rows();
    let users = block_in_place(|| EtcdDatabase::open(&rows.file)?.users())?;
    let root = Identity {
        user: ROOT.to_owned(),
        since: None,
    };
    let restored = persist(dir, || async { Ok(router.change_users(Some(&root), &users).await?) }).await;
    restored.or_else(|refusal| refuse(refusal.to_string()))?;
    let mut batches = block_in_place(|| rows.batches())?;
    while let Some(batch) = block_in_place(|| batches.next()) {
        for part in batch?.split(BATCH_BYTES) {
            let loaded = persist(dir, || async {
                if node.member.volume.short_of_space() {
                    return Err("the volume is full; make room on it or enlarge it, and the load goes on".into());
                }
                if node.member.memory_limit.is_reached() {
                    return Ok(refuse(
                        "the key index has used up its memory; raise the memory limit, and start again",
                    ));
                }
                match router.load(&part).await {
                    // An earlier process has loaded everything, and has not recorded that in the shard map.
                    Ok(()) | Err(KeyspaceError::Op(OpError::NotLoading)) => Ok(Ok(())),
                    Err(error @ (KeyspaceError::TooLarge | KeyspaceError::Op(OpError::Stale))) => {
                        Ok(refuse(format!("a key cannot be loaded: {error}")))
                    }
                    Err(error) => Err(error.into()),
                }
            });
            loaded.await?;
        }
    }
    let (mut revision, mut compacted) = (Revision(data.offer.revision), Revision(data.compacted));
    let members = node
        .member
        .stores
        .get(GroupId::META)
        .map_or(0, |meta| meta.members().len());
    // `--force-new-cluster`: the members that are left out may have had later revisions.
    if members < data.members.len() {
        revision = revision_after(revision, crate::clock::wall_time());
        compacted = revision;
    }
    persist(dir, || async {
        Ok(router.end_load(scheduler, revision, compacted).await?)
    })
    .await;
    Ok(())
}
