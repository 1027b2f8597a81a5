//! Compacts keyspaces without a client's request: those whose first shard this member leads.

use crate::keyspace::KeyspaceRouter;
use crate::platform::{Platform, PlatformEvent};
use crate::request_layer::RequestLayer;
use althing_raft::ids::{GroupId, Term};
use althing_shard::auto_compaction::{AutoCompaction, Retention};
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_store::KeyspaceError;
use althing_store::ops::{Command, OpError, Revision, RevisionSource};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Compacts the keyspaces of a member.
pub struct AutoCompactor<P> {
    layer: Arc<RequestLayer<P>>,
    retention: Retention,
}

fn first_shard(table: &RouteTable) -> Option<GroupId> {
    table.shards().first().map(|route| route.group)
}

impl<P: Platform> AutoCompactor<P> {
    /// The compactor of a member.
    #[must_use]
    pub fn new(layer: &Arc<RequestLayer<P>>, retention: Retention) -> Self {
        let layer = Arc::clone(layer);
        Self { layer, retention }
    }

    /// Runs until the task is aborted. A new leader begins anew, as in etcd: it does not know which revision was present
    /// before.
    pub async fn run(self) {
        let platform = &self.layer.platform;
        let mut compactions: BTreeMap<KeyspaceId, (Term, AutoCompaction)> = BTreeMap::new();
        loop {
            platform.sleep(self.retention.look_interval()).await;
            let led = self.led();
            let still = |keyspace: &KeyspaceId, term: Term| led.get(keyspace).is_some_and(|(now, _)| *now == term);
            compactions.retain(|keyspace, (term, _)| still(keyspace, *term));
            // One after the other: compactions have time.
            for (keyspace, (term, table)) in &led {
                let Some(present) = self.present(table).await else {
                    continue;
                };
                let (_, compaction) = compactions
                    .entry(*keyspace)
                    .or_insert_with(|| (*term, AutoCompaction::new(self.retention)));
                let Some(revision) = compaction.look(platform.now(), present) else {
                    continue;
                };
                if self.compact(*keyspace, revision).await {
                    compaction.compacted(platform.now(), revision);
                }
            }
        }
    }

    /// The keyspaces whose first shard this member leads, with its term.
    fn led(&self) -> BTreeMap<KeyspaceId, (Term, Arc<RouteTable>)> {
        let shard_map = self.layer.shard_maps.current();
        let serving = shard_map.tables().filter(|(_, table)| !table.loading && !table.frozen);
        let led = serving.filter_map(|(keyspace, table)| {
            let term = self.layer.local.led_term(first_shard(table)?).ok()?;
            Some((keyspace, (term, Arc::clone(table))))
        });
        led.collect()
    }

    /// The present revision of a keyspace; `None` if it cannot be had now.
    async fn present(&self, table: &RouteTable) -> Option<Revision> {
        match table.source {
            RevisionSource::Dense => {
                let store = self.layer.local.store(first_shard(table)?).ok()?;
                Some(store.current_revision())
            }
            RevisionSource::Sequenced => {
                let newest = &self.layer.cross_shard.newest;
                let revision = newest.unconfirmed(table.sequencer.as_ref()).await.ok()?;
                Some(revision)
            }
        }
    }

    /// Whether history up to the revision is compacted now.
    async fn compact(&self, keyspace: KeyspaceId, revision: Revision) -> bool {
        // Revision 1 has no keys. A compaction would change nothing but that the keyspace counts as used, and so could not be
        // restored any more.
        if revision <= Revision(1) {
            return true;
        }
        self.layer.platform.note(PlatformEvent::Compacting(revision));
        let router = KeyspaceRouter::new(keyspace, &self.layer);
        match router.execute(Command::Compact(revision)).await {
            // A client may have been faster.
            Ok(_) | Err(KeyspaceError::Op(OpError::Compacted)) => {
                tracing::info!(keyspace = keyspace.0, %revision, "history is compacted automatically");
                true
            }
            Err(error) => {
                tracing::warn!(keyspace = keyspace.0, %revision, %error, "history is not compacted yet; trying again");
                false
            }
        }
    }
}
