//! Requests between members: their formats, their clients and their servers.

pub(crate) mod batches;
pub(crate) mod forwarding;
pub mod message;
pub mod replica_command;
pub(crate) mod replica_query;
pub mod replica_service;
pub(crate) mod retry;
pub mod shard_client;
