//! What locks and elections share: each contender has a key with a lease, and the oldest key is that of the holder.
//!
//! Keys and rules are those of etcd's `client/v3/concurrency`, so contenders that use that package and contenders that
//! use these services wait for each other.

use crate::errors::{RequestError, mismatched, status_of};
use crate::keyspace::{Consistency, Header, Keyspace, KeyspaceError, WatchStream};
use crate::pb::etcdserverpb as pb;
use crate::render;
use althing_kv::codec::encode_command;
use althing_kv::ops::{
    Command, Compare, CompareOp, CompareTarget, Delete, KeyRange, KeyValue, LeaseId, Op, OpError, OpResult, Put, Range,
    Revision, SortOrder, SortTarget, Txn,
};
use althing_kv::watch::{WatchEnd, WatchId, WatchSpec, WatchUpdate};
use bytes::Bytes;
use std::sync::Arc;
use tokio::runtime::Handle;
use tonic::Status;

/// Seconds that a lease lives which a client did not bring along. Nothing renews it, as in etcd.
const LEASE_TTL: i64 = 60;

/// The only watch of its stream.
const ONLY: WatchId = WatchId(0);

/// The status of an error. etcd reports all errors of these services as `Unknown`, and keeps only the text.
pub(super) fn failed(error: &KeyspaceError) -> Status {
    Status::unknown(status_of(error).message())
}

/// Refuses a command above the limit of a request. The size of the request says little: a lock's transaction has the
/// name seven times.
pub(super) fn check_size(command: &Command, bytes_max: usize) -> Result<(), Status> {
    let mut encoded: Vec<u8> = Vec::new();
    encode_command(command, &mut encoded);
    if encoded.len() > bytes_max {
        return Err(Status::unknown(RequestError::TooLarge.to_string()));
    }
    Ok(())
}

/// Condition that a revision created the key; 0: that there is no such key.
pub(super) fn created_at(key: &Bytes, revision: Revision) -> Compare {
    Compare {
        keys: KeyRange::Single(key.clone()),
        op: CompareOp::Equal,
        target: CompareTarget::Create(revision.0),
    }
}

/// Writes a contender's key.
pub(super) fn put(key: &Bytes, value: Bytes, lease: LeaseId) -> Op {
    Op::Put(Put {
        key: key.clone(),
        value: Some(value),
        lease: Some(lease.0),
        prev_kv: false,
    })
}

/// Deletes a contender's key.
pub(super) fn delete(key: &Bytes) -> Delete {
    Delete {
        keys: KeyRange::Single(key.clone()),
        prev_kv: false,
    }
}

/// Reads a contender's key.
pub(super) fn get(key: &Bytes) -> Range {
    Range::of(KeyRange::Single(key.clone()))
}

/// What a transaction has done.
pub(super) struct Outcome {
    pub(super) header: Header,
    pub(super) succeeded: bool,
    /// The keys that each range of the branch found.
    pub(super) found: Vec<Vec<KeyValue>>,
}

impl Outcome {
    pub(super) fn header(&self) -> Option<pb::ResponseHeader> {
        Some(render::header(self.header))
    }
}

/// Begins the only watch of a stream. It counts for the keyspace like those that clients ask for themselves.
pub(super) async fn follow(keyspace: &dyn Keyspace, spec: WatchSpec) -> Result<Box<dyn WatchStream>, Status> {
    let mut watch = keyspace.watch();
    let wait = watch.admit();
    let wait = wait.ok_or_else(|| failed(&KeyspaceError::TooManyRequests))?;
    watch.create(ONLY, spec);
    if !wait.is_zero() {
        tokio::time::sleep(wait).await;
    }
    Ok(watch)
}

/// The contenders for one lock or one leadership.
pub(super) struct Contest {
    keyspace: Arc<dyn Keyspace>,
    name: Bytes,
    /// The limit of a request, which holds for each transaction.
    bytes_max: usize,
}

impl Contest {
    pub(super) fn new(keyspace: &Arc<dyn Keyspace>, name: Bytes, bytes_max: usize) -> Self {
        Self {
            keyspace: Arc::clone(keyspace),
            name,
            bytes_max,
        }
    }

    /// All contenders' keys: those that begin with the name and a slash.
    pub(super) fn keys(&self) -> KeyRange {
        let [start, end] = [b"/", b"0"].map(|last| [&self.name[..], last].concat().into());
        KeyRange::Between(start, end)
    }

    /// The key of the contender with this lease.
    pub(super) fn key(&self, lease: LeaseId) -> Bytes {
        // Go writes a negative number with its sign, and Rust as its two's complement.
        let sign = if lease.0 < 0 { "-" } else { "" };
        let end = format!("/{sign}{:x}", lease.0.unsigned_abs());
        [&self.name[..], end.as_bytes()].concat().into()
    }

    /// Reads the holder's key.
    pub(super) fn holder(&self) -> Range {
        Range {
            limit: Some(1),
            sort: Some((SortTarget::Create, SortOrder::Ascending)),
            ..Range::of(self.keys())
        }
    }

    /// The client's lease, or a new one if it has none.
    pub(super) async fn lease(&self, given: i64) -> Result<LeaseId, Status> {
        if given != 0 {
            return Ok(LeaseId(given));
        }
        let granted = self.keyspace.grant(None, LEASE_TTL).await;
        let (_, lease, _) = granted.map_err(|error| failed(&error))?;
        Ok(lease)
    }

    pub(super) async fn read(&self, range: Range) -> Result<(Header, Vec<KeyValue>), Status> {
        let read = self.keyspace.range(range, Consistency::Linearizable).await;
        let (header, found) = read.map_err(|error| failed(&error))?;
        Ok((header, found.kvs))
    }

    pub(super) async fn execute(&self, txn: Txn) -> Result<Outcome, Status> {
        let command = Command::Txn(txn);
        check_size(&command, self.bytes_max)?;
        let executed = self.keyspace.execute(command).await;
        let (header, result) = executed.map_err(|error| failed(&error))?;
        let OpResult::Txn { succeeded, results } = result else {
            return Err(mismatched("Txn"));
        };
        let found = results.into_iter().filter_map(|(_, result)| match result {
            OpResult::Range(found) => Some(found.kvs),
            OpResult::Put { .. }
            | OpResult::Delete { .. }
            | OpResult::Txn { .. }
            | OpResult::Compact
            | OpResult::Lease { .. }
            | OpResult::Shard(_) => None,
        });
        Ok(Outcome {
            header,
            succeeded,
            found: found.collect(),
        })
    }

    /// Waits until the keys are gone that a revision up to this one created. Only the newest of them is watched: a
    /// contender that gives up wakes one other contender, not all.
    pub(super) async fn outlast(&self, last: Revision) -> Result<(), Status> {
        let before = Range {
            limit: Some(1),
            sort: Some((SortTarget::Create, SortOrder::Descending)),
            create_revision: (0, last.0),
            ..Range::of(self.keys())
        };
        loop {
            let (header, found) = self.read(before.clone()).await?;
            let Some(predecessor) = found.into_iter().next() else {
                return Ok(());
            };
            self.deletion(predecessor.key, header.revision).await?;
        }
    }

    /// Waits until a key is deleted that existed at this revision.
    async fn deletion(&self, key: Bytes, since: Revision) -> Result<(), Status> {
        let spec = WatchSpec {
            keys: KeyRange::Single(key),
            start: Some(since),
            prev_kv: false,
            puts: false,
            deletes: true,
            progress_notify: false,
        };
        let mut watch = follow(&*self.keyspace, spec).await?;
        loop {
            match watch.next().await {
                // If history is compacted that far, the caller looks at the keys again.
                WatchUpdate::Events { .. }
                | WatchUpdate::Ended {
                    end: WatchEnd::Compacted(_) | WatchEnd::TooLarge(_),
                    ..
                } => return Ok(()),
                WatchUpdate::Ended {
                    end: WatchEnd::Stopped, ..
                } => return Err(failed(&KeyspaceError::Stopped)),
                WatchUpdate::Ended {
                    end: WatchEnd::Loading, ..
                } => return Err(failed(&OpError::Loading.into())),
                WatchUpdate::Created { .. } | WatchUpdate::Progress { .. } => {}
            }
        }
    }
}

/// Executes a command when it is dropped: a contender gives up if its client is gone while it waits. Its key would
/// delay the others until its lease ends.
pub(super) struct Withdrawal {
    keyspace: Arc<dyn Keyspace>,
    command: Option<Command>,
    runtime: Handle,
}

impl Withdrawal {
    pub(super) fn new(contest: &Contest, command: Command) -> Self {
        Self {
            keyspace: Arc::clone(&contest.keyspace),
            command: Some(command),
            runtime: Handle::current(),
        }
    }

    /// The contender stays.
    pub(super) fn cancel(mut self) {
        self.command = None;
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        if let Some(command) = self.command.take() {
            let keyspace = Arc::clone(&self.keyspace);
            self.runtime.spawn(async move {
                if let Err(error) = keyspace.execute(command).await {
                    tracing::debug!(%error, "a contender's key stays until its lease ends");
                }
            });
        }
    }
}
