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
use std::time::Duration;

/// Longest time until a keyspace's new policy is noticed.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Compacts the keyspaces of a member.
pub struct AutoCompactor<P> {
    layer: Arc<RequestLayer<P>>,
    /// For keyspaces without a policy of their own.
    default: Option<Retention>,
}

/// A keyspace that this member compacts.
struct LedKeyspace {
    /// Of its first shard.
    term: Term,
    retention: Retention,
    table: Arc<RouteTable>,
}

/// What is known of it, while its term and its retention last.
struct CompactedKeyspace {
    began_with: (Term, Retention),
    compaction: AutoCompaction,
    /// The pauses since the last look.
    waited: Duration,
}

fn first_shard(table: &RouteTable) -> Option<GroupId> {
    table.shards().first().map(|route| route.group)
}

impl<P: Platform> AutoCompactor<P> {
    /// The compactor of a member.
    #[must_use]
    pub fn new(layer: &Arc<RequestLayer<P>>, default: Option<Retention>) -> Self {
        let layer = Arc::clone(layer);
        Self { layer, default }
    }

    /// Runs until the task is aborted. A new leader begins anew, as in etcd: it does not know which revision was present
    /// before.
    pub async fn run(self) {
        let platform = &self.layer.platform;
        let mut compacted: BTreeMap<KeyspaceId, CompactedKeyspace> = BTreeMap::new();
        loop {
            let retentions = compacted.values().map(|known| known.began_with.1).chain(self.default);
            let pause = retentions.map(Retention::look_interval).fold(PAUSE_MAX, Duration::min);
            platform.sleep(pause).await;
            let led = self.led();
            compacted.retain(|keyspace, known| {
                let now = led.get(keyspace);
                now.is_some_and(|now| (now.term, now.retention) == known.began_with)
            });
            // One after the other: compactions have time.
            for (keyspace, now) in &led {
                let known = compacted.entry(*keyspace).or_insert_with(|| CompactedKeyspace {
                    began_with: (now.term, now.retention),
                    compaction: AutoCompaction::new(now.retention),
                    waited: Duration::ZERO,
                });
                known.waited += pause;
                if known.waited < now.retention.look_interval() {
                    continue;
                }
                known.waited = Duration::ZERO;
                let Some(present) = self.present(&now.table).await else {
                    continue;
                };
                let Some(revision) = known.compaction.look(platform.now(), present) else {
                    continue;
                };
                if self.compact(*keyspace, revision).await {
                    known.compaction.compacted(platform.now(), revision);
                }
            }
        }
    }

    /// The keyspaces that are to be compacted, and whose first shard this member leads.
    fn led(&self) -> BTreeMap<KeyspaceId, LedKeyspace> {
        let shard_map = self.layer.shard_maps.current();
        let serving = shard_map.tables().filter(|(_, table)| !table.loading && !table.frozen);
        let led = serving.filter_map(|(keyspace, table)| {
            let history = shard_map.state.keyspaces.get(&keyspace)?.history;
            let led = LedKeyspace {
                retention: history.retention(self.default)?,
                term: self.layer.local.led_term(first_shard(table)?).ok()?,
                table: Arc::clone(table),
            };
            Some((keyspace, led))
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
