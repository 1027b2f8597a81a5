//! What each keyspace may take of this member, and which writes are admitted.

pub mod tenants;
pub(crate) mod write_admission;
