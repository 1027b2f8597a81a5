//! Backups of keyspaces, and moving a keyspace with its revisions, versions and leases.
//!
//! Contract: everything travels as [`LoadBatch`]es. A [`Source`] reads them from a keyspace, of Althing or of a real etcd: all
//! keys at one revision, then each change after it. A [`Target`] loads them into a keyspace of Althing that serves no
//! clients meanwhile. A backup is a folder of objects, each with one batch:
//!
//! ```text
//! KEYSPACE/full/REVISION/00000000-RANDOM.rows ...       all keys at that revision
//! KEYSPACE/full/REVISION/RANDOM.users                   users and roles, with the hashes of passwords
//! KEYSPACE/full/REVISION/manifest.json
//! KEYSPACE/changes/AFTER-THROUGH/00000000-RANDOM.rows   a segment: the changes after one revision, up to another
//! KEYSPACE/changes/AFTER-THROUGH/manifest.json
//! KEYSPACE/changes/AT-AT-TIME/RANDOM.users              users that have changed since then
//! KEYSPACE/changes/AT-AT-TIME/manifest.json
//! KEYSPACE/tenants/CLUSTER.json                         whose backups that cluster writes here
//! KEYSPACE@UID/...                                      the same for a later tenant of the name
//! _cluster/checkpoints/CLUSTER-KEYSPACE.json            until when the newest backups were current
//! _cluster/TIME.json                                    the keyspaces of a whole cluster from then on, with their layouts
//! _cluster/writers/CLUSTER-KEYSPACE.json                when a cluster has written here
//! ```
//!
//! Revisions have twenty digits, so that names are in their order. The manifest is written last and names the objects: a
//! folder without one is not a backup, and a later run deletes it. Two programs that save the same revision at once share a
//! folder and no object, so either manifest is that of a whole backup. A restore loads a full backup and the segments after it, in order.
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
pub mod checkpoints;
pub mod checksum;
pub mod cluster_index;
mod error;
pub mod format;
#[doc(hidden)]
pub mod fuzz;
pub mod history;
pub mod manifest;
pub mod moves;
pub mod owners;
pub mod source;
pub mod storage;
pub mod target;
pub mod tls;
mod users;
pub mod work;
pub mod writers;

pub use althing_kv::load::{BATCH_BYTES, Change, LeaseRow, LoadBatch};
pub use althing_kv::ops::{KeyValue as Row, LeaseId, Revision};
pub use error::BackupError;
pub use source::Source;
pub use target::Target;
pub use users::{LoginNeed, Users};

/// Bytes of an object before it is encrypted, but for a single change that is larger: a request to S3 takes some ten
/// milliseconds whatever its size, and a few objects must fit into a small pod.
pub const OBJECT_BYTES: usize = 8 << 20;
