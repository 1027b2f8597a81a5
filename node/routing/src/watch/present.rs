//! The present revision of a keyspace, with which new watches begin.

use crate::platform::Platform;
use crate::queue::within;
use crate::rpc::replica_query;
use crate::watch::{RETRY_PAUSE, Watches};
use althing_shard::map::KeyspaceId;
use althing_store::ops::{Revision, RevisionSource};
use std::time::Duration;

/// Longest search for the present revision if this member has heard of some revision. That must do then, as with etcd,
/// whose members may be behind too.
pub const SEARCH_MAX: Duration = Duration::from_secs(3);

/// The revisions between which a watch may begin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RevisionBounds {
    /// `None` if it is not needed, or not known.
    pub(super) first: Option<Revision>,
    pub(super) present: Revision,
}

impl<P: Platform> Watches<P> {
    /// As [`Self::present`]. For a watch that starts in the past it also asks for the first revision, unless all shards are here:
    /// a feed may still have changes that their shard has compacted. The first shard is compacted first.
    pub(super) async fn bounds(&self, keyspace: KeyspaceId, start: Option<(Revision, bool)>) -> RevisionBounds {
        let (present, mut first) = (self.present(keyspace).await, None);
        let table = self.shard_maps.current().table(keyspace).cloned();
        if let (Some(table), Some((start, retained))) = (table, start)
            && start <= present
            && table.shards().iter().any(|route| self.replica(route.group).is_none())
        {
            let route = &table.shards()[0];
            first = match self.replica(route.group) {
                Some(store) => store.first_revision(retained),
                None => replica_query::query(&self.platform, &self.shard_client, route)
                    .await
                    .and_then(|state| state.first_revision(retained)),
            };
        }
        RevisionBounds { first, present }
    }

    /// The present revision, if this member knows it by itself: it has a replica of the only shard, which numbers its
    /// revisions.
    pub(crate) fn present_here(&self, keyspace: KeyspaceId) -> Option<Revision> {
        let shard_map = self.shard_maps.current();
        let table = shard_map.table(keyspace)?;
        match (table.source, table.shards()) {
            (RevisionSource::Dense, [only]) => Some(self.replica(only.group)?.current_revision()),
            (RevisionSource::Dense | RevisionSource::Sequenced, _) => None,
        }
    }

    pub(crate) async fn ask_present(&self, keyspace: KeyspaceId) -> Option<Revision> {
        let here = self.present_here(keyspace);
        if here.is_some() {
            return here;
        }
        let shard_map = self.shard_maps.current();
        let table = shard_map.table(keyspace)?;
        match table.source {
            RevisionSource::Dense => {
                let only = table.shards().first()?;
                let (_, revision) = self.resolve(only.group, &only.replicas).await.ok()?;
                Some(revision)
            }
            RevisionSource::Sequenced => self.newest.confirmed(table.sequencer.as_ref()).await.ok(),
        }
    }

    /// A revision at or above every one that clients had been told of when this was called; if there is no quorum, the
    /// newest one that this member has heard of. 0 if this member does not know the keyspace.
    async fn present(&self, keyspace: KeyspaceId) -> Revision {
        let end = self.platform.now().after(SEARCH_MAX);
        loop {
            let mut left = end.since(self.platform.now());
            if left.is_zero() {
                let known = self.known(keyspace);
                // A watch that began at revision 0 would get all of the history. If the client lost its connection then,
                // it would begin anew, and miss what came in between.
                if known > Revision(0) || self.shard_maps.current().table(keyspace).is_none() {
                    return known;
                }
                left = SEARCH_MAX;
            }
            if let Some(Some(revision)) = within(self.ask_present(keyspace), self.platform.sleep(left)).await {
                return revision;
            }
            self.platform.sleep(RETRY_PAUSE).await;
        }
    }

    /// The newest revision that this member has heard of.
    pub(super) fn known(&self, keyspace: KeyspaceId) -> Revision {
        let shard_map = self.shard_maps.current();
        let Some(table) = shard_map.table(keyspace) else {
            return Revision(0);
        };
        let stores = table.shards().iter().filter_map(|route| self.replica(route.group));
        let current = stores.map(|store| store.current_revision()).max();
        self.newest
            .known(table.sequencer.as_ref())
            .max(current.unwrap_or_default())
    }
}
