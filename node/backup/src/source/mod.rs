//! Keyspaces to read from.

mod calls;
pub mod etcd;
mod examination;
pub mod fence;
pub mod lease_keeper;
pub(crate) mod prefix;
mod preflight;
mod retry;
mod servers;
pub mod snapshot;
mod watch;

use crate::{BackupError, LeaseId, LeaseRow, LoadBatch, LoginNeed, Revision, Row, Users};
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeSet;

/// Seconds to live of a lease that has ended while its keys were read. Their deletion follows.
pub const ENDED_TTL: i64 = 1;

/// A keyspace that is read while it serves clients: all keys at one revision, then each change after it.
///
/// 1. [`Source::head`] gives the revision to read at.
/// 2. [`Source::leases`], before the keys: keys may have any of them.
/// 3. [`Source::page`], until there are no more. A compaction may overtake a long read: `Compacted`.
/// 4. [`Source::changes`] after that revision.
#[async_trait]
pub trait Source: Send + Sync {
    /// What the keyspace is now.
    async fn head(&self) -> Result<Head, BackupError>;

    /// Its leases, with the time that each was granted.
    async fn leases(&self) -> Result<Vec<LeaseRow>, BackupError>;

    /// The ids of its leases, which cost less than their times. Of a [shared](Source::is_shared) one, that takes all its keys.
    async fn lease_ids(&self) -> Result<BTreeSet<LeaseId>, BackupError> {
        Ok(self.leases().await?.into_iter().map(|row| row.lease).collect())
    }

    /// Those of these leases that have not ended, with the time that each was granted.
    async fn live_leases(&self, ids: &BTreeSet<LeaseId>) -> Result<Vec<LeaseRow>, BackupError> {
        let mut leases = self.leases().await?;
        leases.retain(|row| ids.contains(&row.lease));
        Ok(leases)
    }

    /// The next keys at a revision, in their order: those after a key, or the first ones. A page has about
    /// [`BATCH_BYTES`](crate::BATCH_BYTES).
    async fn page(&self, at: Revision, after: Option<&Bytes>) -> Result<Page, BackupError>;

    /// A key as it was at a revision.
    async fn row(&self, key: Bytes, at: Revision) -> Result<Option<Row>, BackupError>;

    /// Whether it is one prefix of a server, whose revision also rises with the writes of others.
    fn is_shared(&self) -> bool {
        false
    }

    /// The keys that pages have left out, because their values are lost.
    fn lost_keys(&self) -> Vec<Bytes> {
        Vec::new()
    }

    /// Every change after a revision. `Compacted` if they are not there any more.
    async fn changes(&self, after: Revision) -> Result<Box<dyn ChangeStream>, BackupError>;

    /// Its users and roles as they are now; `None` if it has some and does not give them. A running etcd shows no hashes of
    /// passwords but in a snapshot of everything, and Althing only to a user with the role root.
    async fn users(&self) -> Result<Option<Users>, BackupError>;

    /// As [`Source::users`], with the secret that keeps their tokens valid if it gives that. Only for a move; never to be stored.
    async fn users_with_logins(&self) -> Result<Option<Users>, BackupError> {
        self.users().await
    }

    /// Whether its clients have to log in now.
    async fn login_need(&self) -> Result<LoginNeed, BackupError> {
        Ok(LoginNeed::of(self.users().await?.as_ref()))
    }
}

/// What a keyspace is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Head {
    /// Id of its cluster, sixteen hex digits.
    pub cluster: String,
    /// Its id in that cluster, which no later keyspace of its name has; `None`: the server does not say, as an etcd.
    pub keyspace_id: Option<u32>,
    /// Its newest revision.
    pub revision: Revision,
}

impl Head {
    /// Whether it is of the keyspace with these ids. If either keyspace's id is unknown, the cluster decides.
    pub(crate) fn is_of(&self, cluster: &str, keyspace_id: Option<u32>) -> bool {
        let ids = self.keyspace_id.zip(keyspace_id);
        self.cluster == cluster && ids.is_none_or(|(own, other)| own == other)
    }
}

/// Some keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    /// The keys, in their order.
    pub rows: Vec<Row>,
    /// Whether there are more after them.
    pub more: bool,
}

/// Changes as they come. Nothing is lost if a future is dropped before it ends.
#[async_trait]
pub trait ChangeStream: Send {
    /// The next ones. Waits while there are none, and then says now and then how far it is. It connects again by itself.
    async fn next(&mut self) -> Result<Changes, BackupError>;

    /// Has the next changes bring all their leases, also those that came up before: a segment of a backup is loaded without
    /// most of those before it.
    fn repeat_leases(&mut self);

    /// Has it say how far it is without delay from now on: the caller waits for a revision that may have no change.
    fn hurry(&mut self) {}
}

/// Some changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// Changes in the order of their revisions, and the leases that keys have and that came up since [`Source::leases`]. A
    /// lease that is gone by now has a second to live: the deletion of its keys follows.
    pub batch: LoadBatch,
    /// Everything up to this revision was in this answer or before. A transaction is never divided.
    pub through: Revision,
}
