//! Runs with one Raft group and no request layer: clients talk to multi-Raft directly. They are fast, so a search
//! reaches rare branches of Raft.

pub(crate) mod availability;
pub(crate) mod clients;
mod convergence;
mod history;
mod requests;
pub(crate) mod scene;

use althing_raft::ids::GroupId;

/// The only group of a run: the one that every member has from the moment it joins, also while it has no entry of it.
pub(crate) const GROUP: GroupId = GroupId::META;
