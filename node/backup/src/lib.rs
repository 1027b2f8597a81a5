//! Backups of keyspaces, and moving a keyspace with its revisions, versions and leases.
//!
//! Contract: everything travels as [`LoadBatch`]es. A [`Source`] reads them from a keyspace, of Althing or of a real etcd: all
//! keys at one revision, then each change after it. A [`Target`] loads them into a keyspace of Althing that serves no
//! clients meanwhile. A backup is a folder of objects, each with one batch:
//!
//! ```text
//! KEYSPACE/full/0-REVISION-ID/00000000.rows ...     all keys at that revision
//! KEYSPACE/full/0-REVISION-ID/users                 users and roles, with the hashes of passwords
//! KEYSPACE/full/0-REVISION-ID/manifest.json
//! KEYSPACE/changes/AFTER-THROUGH-ID/...             a segment: the changes after one revision, up to another
//! KEYSPACE@UID/...                                  the same for another tenant of the name
//! _cluster/TIME-CLUSTER.json                        the keyspaces of a whole cluster from then on, with their layouts
//! _heartbeats/CLUSTER-SCOPE/TIME-WRITER-ID.json     until when the newest backups were current
//! _expiries/TIME-KEYSPACE.json                      when the keys that a rollback has replaced are deleted
//! _homes/VERSION.json                               which cluster may serve each tenant
//! ```
//!
//! Revisions have twenty digits, so that names are in their order. No object is written twice. The manifest is written last, and names
//! the objects, the tenant and the writer: a folder without one is not a backup, and a later run deletes it. A writer's segments follow its
//! own full backups, and it deletes no other's. A restore loads a full backup and the segments after it, in order, whoever wrote them.
//!
//! Format 1 has no ids in its names and no compression, and has tenants, moves and heartbeats in records that it overwrote. One reader
//! opens both, and indexes without a cluster in their names.
//!
//! Changes of users have no revision. After each segment, a backup looks whether the users have changed. If so, it writes a
//! segment that begins and ends at the same revision, and has the users alone.
//!
//! Small segments that follow each other are merged into one, which is written beside them. Half a day later, the small ones are
//! deleted.
//!
//! Memory stays bounded: an object holds at most [`OBJECT_BYTES`], and few are under way at a time. Loading a batch again
//! changes nothing, so whatever was interrupted goes on from the last batch that was surely loaded, or from the beginning.
//!
//! Pure: [`manifest`], [`catalog`], [`format`](mod@format). IO: [`storage`], [`source`], [`target`], and [`work`], which connects them.
//! Not here: the terminal, and when a backup is due (`althing`, `althing-plan`).

pub mod catalog;
pub mod checksum;
pub mod cluster_index;
pub mod departed;
mod error;
pub mod expiries;
pub mod format;
#[doc(hidden)]
pub mod fuzz;
pub mod heartbeats;
pub mod history;
pub mod homes;
pub mod lineage;
pub mod manifest;
mod moves;
pub mod owners;
pub mod source;
pub mod storage;
pub mod target;
pub mod tls;
mod users;
pub mod work;

pub use althing_kv::load::{BATCH_BYTES, Change, LeaseRow, LoadBatch};
pub use althing_kv::ops::{KeyValue as Row, LeaseId, Revision};
pub use error::BackupError;
pub use source::Source;
pub use target::Target;
pub use users::{LoginNeed, Users};

/// Bytes of an object before it is compressed, but for a single change that is larger: a request to S3 takes some ten
/// milliseconds whatever its size, and a few objects must fit into a small pod.
pub const OBJECT_BYTES: usize = 8 << 20;

/// Seconds after which a backup or an index is written again although nothing has changed, so that a bucket's expiry rule leaves a
/// recent one. Less than a day, so that each run of a daily schedule does.
pub(crate) const RENEWAL_SECONDS: u64 = 23 * 60 * 60;
