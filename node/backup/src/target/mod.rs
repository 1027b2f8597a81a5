//! Keyspaces to load into.

pub mod admin;
mod keyspaces;
pub mod members;
mod migration;
pub mod stage;

use crate::checksum::Checksum;
use crate::{BackupError, LeaseId, LoadBatch, Revision, Users};
use async_trait::async_trait;

/// A keyspace that is loaded and serves no clients until that has ended. Each call may be repeated.
#[async_trait]
pub trait Target: Send + Sync {
    /// Loads a batch; it is on a majority's disks when this returns. Larger ones than [`BATCH_BYTES`](crate::BATCH_BYTES)
    /// are divided by the caller ([`LoadBatch::split`]).
    async fn load(&self, batch: &LoadBatch) -> Result<(), BackupError>;

    /// Gives the keyspace these users, beside those that its clients log in as already. Returns whether clients will have to
    /// log in.
    async fn users(&self, users: &Users) -> Result<bool, BackupError>;

    /// Ends its keys at `revision`, and revokes the `ended` leases, which have none. Revisions before `compacted` count as compacted.
    async fn finish(&self, revision: Revision, compacted: Revision, ended: &[LeaseId]) -> Result<(), BackupError>;

    /// After how many bytes of changes it is to be compacted; `None`: it cannot be.
    fn compaction_bytes(&self) -> Option<u64> {
        None
    }

    /// Drops the history before a revision. All keys, and all changes up to there, must be loaded.
    async fn compact(&self, _revision: Revision) -> Result<(), BackupError> {
        Ok(())
    }

    /// After [`Target::finish`]: checks that it has exactly these keys.
    async fn verify(&self, _expected: Checksum) -> Result<(), BackupError> {
        Ok(())
    }
}

/// Takes everything and keeps nothing: a restore into it reads and checks a whole backup.
#[derive(Clone, Copy, Debug)]
pub struct Nowhere;

#[async_trait]
impl Target for Nowhere {
    async fn load(&self, _batch: &LoadBatch) -> Result<(), BackupError> {
        Ok(())
    }

    async fn users(&self, _users: &Users) -> Result<bool, BackupError> {
        Ok(false)
    }

    async fn finish(&self, _revision: Revision, _compacted: Revision, _ended: &[LeaseId]) -> Result<(), BackupError> {
        Ok(())
    }
}
