//! A client's connection: its reads and writes, its tasks, and the keyspace that it leads to.

pub(crate) mod authority;
pub(crate) mod hpack;
pub(crate) mod keyspace_names;
pub(crate) mod open_connections;
pub(crate) mod origins;
pub(crate) mod read_yield;
pub(crate) mod request_body;
pub(crate) mod scheduling;
pub(crate) mod serve;
pub(crate) mod virtual_hosts;
pub(crate) mod write_coalescer;
