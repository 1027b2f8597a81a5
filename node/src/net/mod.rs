//! Connections: accepted in one place, opened in one place, and what the node needs of the operating system for them.

pub(crate) mod accept;
pub(crate) mod connect;
pub(crate) mod connection;
pub(crate) mod connection_limits;
mod dual_stack;
pub(crate) mod permits;
mod port_log;
pub(crate) mod resolver;
mod socket;
pub(crate) mod socket_options;
pub(crate) mod tls;
mod unix_port;
pub(crate) mod withdrawal;
