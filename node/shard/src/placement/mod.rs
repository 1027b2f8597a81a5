//! Where replicas should be.
//!
//! Contract: [`Placement::desired`] says where a shard's replicas should be, given where they are: in different zones
//! first, then on different machines, then on members with few replicas, and among equals by rendezvous hashing. It
//! moves no replica without need: a new member changes nothing by itself, and a leaving one only its own replicas.
//! [`Placement::relief`] then balances the members, one replica at a time. `usage` weighs a change by load or bytes, and
//! `copysets` keeps new groups on few sets of members.
//!
//! What it is not: it does not know how replicas get there (`crate::scheduler` does).

mod balance;
mod copysets;
mod rendezvous;
mod site;
mod usage;

pub use balance::Relief;
pub use rendezvous::score;
pub use site::{Placement, PlacementFault, Site};
pub(crate) use usage::{PlacementChange, ReplicaCost, ReplicaSet, ResourceUsage};
