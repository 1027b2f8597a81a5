//! The revisions of keyspaces with several shards: their allocation, and the reads that wait for them.

pub(crate) mod newest_revision;
pub mod revision_jump;
pub(crate) mod sequencers;
pub(crate) mod settled_reads;
pub(crate) mod shared_allocations;
pub(crate) mod shared_resolves;
