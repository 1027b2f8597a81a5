//! etcd's calls on top of the request layer: keys, membership, maintenance, the root user and the quota.

pub(crate) mod connection_report;
pub(crate) mod invitations;
pub(crate) mod keyspace;
pub(crate) mod keyspace_names;
pub(crate) mod local_member;
pub(crate) mod quota;
pub(crate) mod root_user;
pub(crate) mod scratch_permits;
pub(crate) mod takeover_gate;
pub(crate) mod upgrade;
