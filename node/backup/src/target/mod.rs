//! Keyspaces to load into.

pub mod admin;
mod keyspaces;
pub mod members;

use crate::{BackupError, LoadBatch, Revision, Users};
use async_trait::async_trait;

/// A keyspace that is loaded and serves no clients until that has ended. Each call may be repeated.
#[async_trait]
pub trait Target: Send + Sync {
    /// Makes the keyspace, or closes one that never had a key.
    async fn begin(&self) -> Result<(), BackupError>;

    /// Loads a batch; it is on a majority's disks when this returns. Larger ones than [`BATCH_BYTES`](crate::BATCH_BYTES)
    /// are divided by the caller ([`LoadBatch::split`]).
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError>;

    /// Gives the keyspace these users, beside those that its clients log in as already. Returns whether clients will have to
    /// log in. Call this before [`Target::finish`], so that no client gets in without a login.
    async fn users(&self, users: &Users) -> Result<bool, BackupError>;

    /// Has the keyspace go on from `revision`, and serve. Revisions before `compacted` count as compacted.
    async fn finish(&self, revision: Revision, compacted: Revision) -> Result<(), BackupError>;
}

/// Takes everything and keeps nothing: a restore into it reads and checks a whole backup.
#[derive(Clone, Copy, Debug)]
pub struct Nowhere;

#[async_trait]
impl Target for Nowhere {
    async fn begin(&self) -> Result<(), BackupError> {
        Ok(())
    }

    async fn load(&self, _batch: &LoadBatch) -> Result<(), BackupError> {
        Ok(())
    }

    async fn users(&self, _users: &Users) -> Result<bool, BackupError> {
        Ok(false)
    }

    async fn finish(&self, _revision: Revision, _compacted: Revision) -> Result<(), BackupError> {
        Ok(())
    }
}
