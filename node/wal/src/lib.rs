//! One write-ahead log per node, shared by all its Raft groups: segmented, checksummed, with group commit.
//!
//! Contract: after [`Wal::sync`] returns `Ok`, everything appended before it survives any crash, and [`Wal::open`]
//! returns it. Of what was appended but not synced, some prefix survives. Nothing else ever comes back: no record after
//! a lost one, and no old record of a recycled file. If durable bytes have changed, `open` fails instead of returning a
//! shorter log, because a member that forgets what it acknowledged breaks its cluster (pitfall P18). At the log's ends,
//! that takes [`Wal::keep_watermark`].
//!
//! What it is not: it has no thread and no queue. The node's writer thread takes all waiting writes, appends them,
//! syncs once and then answers all of them. It does not know what an entry means. It reads entries back only for
//! members that are far behind ([`Wal::stored`]); the Raft core keeps the end of the log in memory.
//!
//! Segments are freed from the oldest on, once no group has a live entry in them. When most of the log is garbage, the
//! live entries of slow groups are copied from the oldest segment to the end, so the log stays below about twice the
//! size of its live entries.
//!
//! A full volume is not a failure. A segment is allocated and filled with zeros before it is needed; a batch that would
//! need more space is refused as a whole ([`WalError::NoSpace`]) and may be tried again. A failed write or sync is a
//! failure: see [`WalError::Failed`].

mod disk;
mod error;
#[cfg(test)]
mod fuzz_tests;
mod record;
mod recover;
mod segment;
mod wal;
mod watermark;

pub mod codec;
#[doc(hidden)]
pub mod fuzz;
pub mod inspect;
pub mod sim_disk;

pub use crc32c::crc32c;
pub use disk::{Disk, File, StdDisk};
pub use error::WalError;
pub use record::FORMAT_VERSION;
pub use recover::{Recovered, RecoveredGroup, TruncatedTail};
pub use wal::{
    GroupWrite, KEPT_BYTES_MAX, KEPT_SEGMENTS_MAX, LAGGARD_SEGMENTS, Options, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
    SPARES_MAX, Stored, Wal, WalStats,
};
