//! The watches of one client. They end when the client may not read their keys any more.

use super::Client;
use crate::keyspace::{AuthState, Consistency, KeyspaceError, WatchStream};
use althing_auth::Request as Asked;
use althing_kv::ops::KeyRange;
use althing_kv::watch::{WatchEnd, WatchId, WatchSpec, WatchUpdate};
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct GuardedWatches {
    client: Arc<Client>,
    watches: Box<dyn WatchStream>,
    watched: BTreeMap<WatchId, KeyRange>,
    /// The state of the users that all watches were decided by; `None`: authentication was off.
    changes: Option<u64>,
    /// A watch that was asked for without permission.
    refused: Option<WatchId>,
    /// News that the client gets once it is certain that it may have them.
    taken: Option<WatchUpdate>,
}

/// The watch that an update is about; `None`: all of them.
fn watch_of(update: &WatchUpdate) -> Option<WatchId> {
    match update {
        WatchUpdate::Created { id, .. } | WatchUpdate::Events { id, .. } | WatchUpdate::Ended { id, .. } => Some(*id),
        WatchUpdate::Progress { id, .. } => *id,
    }
}

impl GuardedWatches {
    pub(super) fn new(client: Arc<Client>) -> Self {
        Self {
            watches: client.keyspace.watch(),
            client,
            watched: BTreeMap::new(),
            changes: None,
            refused: None,
            taken: None,
        }
    }

    /// The users to decide by are those of a linearizable request: a member that hears of new values, and not of a revocation,
    /// must not show them. Without authentication, a watch needs no quorum, as in etcd.
    async fn auth(client: &Client) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        if client.keyspace.guard()?.is_none() && client.auth(Consistency::Serializable).await?.is_none() {
            return Ok(None);
        }
        client.auth(Consistency::Linearizable).await
    }

    /// A watch whose keys the client may not read. If the users are as they were, no watch is looked at.
    async fn find_refused(&mut self) -> Option<WatchId> {
        let Ok(auth) = Self::auth(&self.client).await else {
            return self.watched.keys().next().copied();
        };
        let changes = auth.as_ref().map(|auth| auth.changes());
        if changes == self.changes {
            return None;
        }
        if let Some(auth) = auth {
            let may = |keys: &KeyRange| self.client.decide(&auth, Asked::Read(keys)).is_ok();
            let refused = self.watched.iter().find(|(_, keys)| !may(keys));
            if let Some((id, _)) = refused {
                return Some(*id);
            }
        }
        self.changes = changes;
        None
    }
}

#[async_trait]
impl WatchStream for GuardedWatches {
    async fn permit(&mut self, keys: &KeyRange) -> Result<(), KeyspaceError> {
        if let Some(auth) = Self::auth(&self.client).await? {
            self.client.decide(&auth, Asked::Read(keys))?;
        }
        self.watches.permit(keys).await
    }

    fn count_for_platform(&mut self) {
        self.watches.count_for_platform();
    }

    fn read_retained(&mut self) {
        self.watches.read_retained();
    }

    fn admit(&mut self) -> Option<Duration> {
        self.watches.admit()
    }

    fn create(&mut self, id: WatchId, spec: WatchSpec) {
        let auth = self.client.keyspace.guard();
        let permitted = auth.is_ok_and(|auth| {
            let decide = |auth: Arc<AuthState>| self.client.decide(&auth, Asked::Read(&spec.keys)).is_ok();
            auth.is_none_or(decide)
        });
        if !permitted {
            self.refused = Some(id);
            return;
        }
        self.watched.insert(id, spec.keys.clone());
        self.watches.create(id, spec);
    }

    fn cancel(&mut self, id: WatchId) -> bool {
        self.watched.remove(&id);
        self.taken.take_if(|update| watch_of(update) == Some(id));
        self.watches.cancel(id)
    }

    fn request_progress(&mut self) {
        self.watches.request_progress();
    }

    fn notify_progress(&mut self) -> Vec<WatchId> {
        self.watches.notify_progress()
    }

    fn has_leader(&self) -> bool {
        self.watches.has_leader()
    }

    async fn next(&mut self) -> WatchUpdate {
        if self.refused.is_none() && self.taken.is_none() {
            self.taken = Some(self.watches.next().await);
        }
        let refused = match self.refused {
            Some(id) => Some(id),
            None => self.find_refused().await,
        };
        match (refused, self.taken.take()) {
            (None, Some(update)) => update,
            // The client opens another stream, and hears there which of its watches it may not have.
            (refused, _) => WatchUpdate::Ended {
                id: refused.unwrap_or(WatchId(0)),
                end: WatchEnd::Stopped,
                revision: self.client.keyspace.header().revision,
            },
        }
    }
}
