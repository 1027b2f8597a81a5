//! What a host name without a server means: a keyspace that is not served yet, one that was dropped, the default one, or none.

use async_trait::async_trait;

/// What a member's copy of the shard map says about the first label of a host name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NameStatus {
    /// It is one of the default keyspace's.
    Declared,
    /// Nobody has it, and it means the default keyspace, as in a plain etcd.
    Undeclared,
    /// Nobody has it, and it means no keyspace, because the cluster has tenants.
    Refused,
    /// A keyspace has it.
    InUse,
    /// A keyspace had it, and none has it now.
    Dropped,
    /// The copy cannot be read.
    Unknown,
}

/// The names of a cluster's keyspaces, by a copy that may be behind.
#[async_trait]
pub trait KeyspaceNames: Send + Sync + 'static {
    /// Changes whenever a status may have changed. It is called for every request under a name of the default keyspace.
    fn version(&self) -> u64;

    /// The status of a name in the copy.
    fn status(&self, name: &str) -> NameStatus;

    /// Brings the copy up to date, within seconds. `false`: that failed, and the copy may lack a keyspace of this name.
    async fn confirm(&self, name: &str) -> bool;

    /// Counts a connection under an undeclared name, the first label of `host`, until the result is dropped.
    fn record_use(&self, name: &str, host: &str) -> Option<Box<dyn Send + Sync>>;
}
