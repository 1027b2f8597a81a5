//! What bounds a keyspace's requests, from their arrival until their responses are written.

pub(crate) mod admission;
pub(crate) mod arrival;
pub(crate) mod exemptions;
pub(crate) mod probe_sharing;
pub(crate) mod request_memory;
pub(crate) mod response_permit;
pub(crate) mod spare_permits;
pub(crate) mod stream_backlog;
pub(crate) mod unsent;
