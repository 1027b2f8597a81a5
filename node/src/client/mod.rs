//! The client ports: connections, keyspaces that have a name or a port of their own, and whether this member is ready.

pub(crate) mod balancer;
pub(crate) mod connections;
pub(crate) mod endpoints;
pub(crate) mod port;
pub(crate) mod readiness;
mod scheduler;
pub(crate) mod servers;
pub(crate) mod withdrawal;
