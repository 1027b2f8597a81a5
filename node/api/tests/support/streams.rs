//! Watches and leases of the keyspace in memory. Leases never expire.

use super::Local;
use althing_api::keyspace::{Header, Keyspace, KeyspaceError, Kv, Lease, TimeToLive, Watch, WatchStream};
use althing_store::ops::{Command, LeaseId, LeaseOp, Op, OpError, Revision, Txn};
use althing_store::watch::{Event, SharedEvent, WatchEnd, WatchId, WatchSpec, WatchUpdate};
use althing_store::{ChangeQuery, ChangesEnd, MemStore, Mvcc};
use async_trait::async_trait;
use std::sync::Arc;
use tokio::sync::watch;

/// Most events of an update, and most bytes.
const UPDATE_MAX: (usize, usize) = (100, 1 << 20);

/// Shortest time to live in seconds, as etcd has it.
const TTL_MIN: i64 = 2;

impl Watch for Local {
    fn watch(&self) -> Box<dyn WatchStream> {
        Box::new(LocalWatches {
            mvcc: Arc::clone(&self.mvcc),
            applied: self.applied.subscribe(),
            watches: Vec::new(),
            progress: false,
        })
    }
}

/// Watches that read their changes from the state machine when they are asked for more.
struct LocalWatches {
    mvcc: Arc<Mvcc<MemStore>>,
    applied: watch::Receiver<()>,
    watches: Vec<LocalWatch>,
    progress: bool,
}

struct LocalWatch {
    id: WatchId,
    spec: WatchSpec,
    /// Everything up to here was sent; `None` if the watch was not announced yet.
    after: Option<Revision>,
}

impl LocalWatches {
    fn look(&mut self) -> Option<WatchUpdate> {
        let current = self.mvcc.current_revision();
        for at in 0..self.watches.len() {
            let watch = &mut self.watches[at];
            let (id, revision) = (watch.id, current);
            let Some(after) = watch.after else {
                watch.after = Some(watch.spec.start.map_or(current, |Revision(start)| Revision(start - 1)));
                return Some(WatchUpdate::Created { id, revision });
            };
            let query = ChangeQuery {
                keys: Some(watch.spec.keys.clone()),
                after,
                resolved: Revision(0),
                prev_kv: watch.spec.prev_kv,
                retained: false,
                events_max: UPDATE_MAX.0,
                bytes_max: UPDATE_MAX.1,
            };
            match self.mvcc.changes(&query).expect("memory reads") {
                Ok(changes) => {
                    watch.after = Some(after.max(changes.upto));
                    let wanted = |event: &Event| {
                        if event.deleted {
                            watch.spec.deletes
                        } else {
                            watch.spec.puts
                        }
                    };
                    let events: Vec<_> = changes.events.into_iter().filter(wanted).collect();
                    if let Some(last) = events.last() {
                        return Some(WatchUpdate::Events {
                            id,
                            revision: last.kv.mod_revision,
                            events: events
                                .into_iter()
                                .map(|event| Arc::new(SharedEvent::new(event)))
                                .collect(),
                        });
                    }
                }
                Err(ChangesEnd::Compacted(compacted)) => {
                    self.watches.remove(at);
                    let end = WatchEnd::Compacted(compacted);
                    return Some(WatchUpdate::Ended { id, end, revision });
                }
                Err(ChangesEnd::WrongShard) => unreachable!("there is one shard"),
                Err(ChangesEnd::TooLarge(_)) => unreachable!("it has no limit"),
            }
        }
        let synced = self.watches.iter().all(|watch| watch.after == Some(current));
        if self.progress && synced && !self.watches.is_empty() {
            self.progress = false;
            let revision = current;
            return Some(WatchUpdate::Progress { id: None, revision });
        }
        None
    }
}

#[async_trait]
impl WatchStream for LocalWatches {
    fn create(&mut self, id: WatchId, spec: WatchSpec) {
        let after = None;
        self.watches.push(LocalWatch { id, spec, after });
    }

    fn cancel(&mut self, id: WatchId) -> bool {
        let watches = self.watches.len();
        self.watches.retain(|watch| watch.id != id);
        self.watches.len() < watches
    }

    fn request_progress(&mut self) {
        self.progress = true;
    }

    /// The keyspace has one part, and says this of it.
    fn has_leader(&self) -> bool {
        true
    }

    async fn next(&mut self) -> WatchUpdate {
        loop {
            self.applied.mark_unchanged();
            if let Some(update) = self.look() {
                return update;
            }
            if self.applied.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

impl Local {
    async fn change_leases(&self, op: LeaseOp) -> Result<Header, KeyspaceError> {
        let txn = Txn {
            success: vec![Op::Lease(op)],
            ..Txn::default()
        };
        let (header, _) = self.execute(Command::Txn(txn)).await?;
        Ok(header)
    }
}

#[async_trait]
impl Lease for Local {
    async fn grant(&self, lease: Option<LeaseId>, ttl: i64) -> Result<(Header, LeaseId, i64), KeyspaceError> {
        let free = || (1..).map(LeaseId).find(|lease| self.mvcc.lease(*lease).is_none());
        let lease = lease.or_else(free).expect("there are more ids than leases");
        let ttl = ttl.max(TTL_MIN);
        let header = self.change_leases(LeaseOp::Grant { lease, ttl }).await?;
        Ok((header, lease, ttl))
    }

    async fn revoke(&self, lease: LeaseId) -> Result<Header, KeyspaceError> {
        let spans = self.mvcc.lease(lease).ok_or(OpError::LeaseNotFound)?.spans;
        self.change_leases(LeaseOp::Revoke {
            lease,
            spans,
            lessor: None,
            keys: Vec::new(),
        })
        .await
    }

    async fn keep_alive(&self, lease: LeaseId) -> Result<(Header, Option<i64>), KeyspaceError> {
        Ok((self.header(), self.mvcc.lease(lease).map(|lease| lease.ttl)))
    }

    async fn time_to_live(&self, lease: LeaseId, keys: bool) -> Result<(Header, TimeToLive), KeyspaceError> {
        let ttl = self.mvcc.lease(lease).map(|lease| lease.ttl);
        let keys = if keys { self.mvcc.lease_keys(lease) } else { Vec::new() };
        let told = TimeToLive {
            left: ttl,
            granted: ttl.unwrap_or(0),
            keys,
        };
        Ok((self.header(), told))
    }

    async fn leases(&self) -> Result<(Header, Vec<LeaseId>), KeyspaceError> {
        let leases = self.mvcc.leases().into_iter().map(|(lease, _)| lease).collect();
        Ok((self.header(), leases))
    }
}
