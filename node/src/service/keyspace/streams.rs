//! Watches and leases, as etcd's API uses them. `althing_routing` has both; here their answers get headers.

use super::RoutedKeyspace;
use crate::platform::member::Member;
use crate::service::local_member::LocalMember;
use althing_api::keyspace::{Header, KeyspaceError, Lease, TimeToLive, Watch, WatchStream};
use althing_raft::ids::GroupId;
use althing_routing::watch::WatchSession;
use althing_store::ops::LeaseId;
use althing_store::watch::{WatchId, WatchSpec, WatchUpdate};
use async_trait::async_trait;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Memory of a lease while all are listed, sorted and encoded.
const LISTED_LEASE_BYTES: usize = 48;

/// The watches of one client stream.
struct Watches {
    session: WatchSession<Member>,
    member: Arc<LocalMember>,
    first_shard: Option<GroupId>,
}

#[async_trait]
impl WatchStream for Watches {
    fn read_retained(&mut self) {
        self.session.read_retained();
    }

    fn count_for_platform(&mut self) {
        self.session.count_for_platform();
    }

    fn admit(&mut self) -> Option<Duration> {
        self.session.admit()
    }

    fn create(&mut self, id: WatchId, spec: WatchSpec) {
        self.session.create(id, spec);
    }

    fn cancel(&mut self, id: WatchId) -> bool {
        self.session.cancel(id)
    }

    fn request_progress(&mut self) {
        self.session.request_progress();
    }

    fn notify_progress(&mut self) -> Vec<WatchId> {
        self.session.notify_progress()
    }

    fn has_leader(&self) -> bool {
        // A holder that is cut off from the meta group does not hear that the keyspace is gone.
        let first = self.first_shard.and_then(|group| self.member.stores.get(group));
        !first.is_some_and(|store| store.is_closed())
            && self.session.groups().into_iter().all(|group| self.member.is_led(group))
            && !self.session.misses_remote_leader()
    }

    async fn next(&mut self) -> WatchUpdate {
        self.session.next().await
    }
}

/// Up to a tenth longer, as in etcd. So streams that came together drift apart.
fn with_jitter(interval: Duration) -> Duration {
    const STEPS: u32 = 100;
    static STREAMS: AtomicU32 = AtomicU32::new(0);
    interval.saturating_add(interval / (10 * STEPS) * (STREAMS.fetch_add(1, Ordering::Relaxed) % STEPS))
}

impl Watch for RoutedKeyspace {
    fn watch(&self) -> Box<dyn WatchStream> {
        let (session, map) = (self.router.watch(), self.layer.shard_maps.current());
        let history = map.state.keyspaces.get(&self.id).map(|record| record.history);
        let interval = history
            .unwrap_or_default()
            .progress_interval(self.member.progress_interval);
        Box::new(Watches {
            session: session.with_progress_interval(with_jitter(interval)),
            member: Arc::clone(&self.member),
            first_shard: self.first(),
        })
    }
}

#[async_trait]
impl Lease for RoutedKeyspace {
    async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Header, LeaseId, i64), KeyspaceError> {
        let ttl = ttl.max(self.member.lease_ttl_min);
        let (revision, lease, ttl) = self.router.grant(lease, ttl).await?;
        Ok((self.header_at(revision), lease, ttl))
    }

    async fn revoke(&self, lease: LeaseId) -> Result<Header, KeyspaceError> {
        let revision = self.router.revoke(lease).await?;
        Ok(self.header_at(revision))
    }

    async fn keep_alive(&self, lease: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError> {
        let (revision, ttl) = self.router.keep_alive(lease).await?;
        Ok((self.header_at(revision), ttl))
    }

    async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Header, TimeToLive), KeyspaceError> {
        let (revision, found) = self.router.time_to_live(lease, keys).await?;
        let found = TimeToLive {
            left: found.left,
            granted: found.granted,
            keys: found.keys,
        };
        Ok((self.header_at(revision), found))
    }

    async fn local_leases(&self) -> Result<Vec<(LeaseId, i64)>, KeyspaceError> {
        // Replicas of several shards may have stopped at different revisions.
        match self.table()?.shards() {
            [only] => Ok(self.layer.local.store(only.group)?.leases()),
            _ => Err(KeyspaceError::NoLeader),
        }
    }

    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
        let home = self.layer.local.store(self.first().unwrap_or(GroupId::META));
        let _memory = self
            .memory
            .reserve(home.map_or(0, |home| home.lease_count()) * LISTED_LEASE_BYTES)
            .await?;
        let (revision, leases) = self.router.leases().await?;
        Ok((self.header_at(revision), leases))
    }
}
