//! Clusters on this machine: the same YAML and the same planner as in Kubernetes, with processes for pods and folders
//! for volumes.
//!
//! Pure: `layout`, `ports`, `restarts`, `declared`, `node_args`, `action`, `status`, `unsupported`. The other modules do the IO.

mod action;
mod ask;
pub(crate) mod control;
mod declared;
pub(crate) mod files;
mod holder;
mod hub;
pub(crate) mod layout;
mod layouts;
mod node_args;
pub(crate) mod node_binary;
pub(crate) mod ports;
mod process;
mod restarts;
mod runner;
mod shared;
mod standing;
mod status;
pub(crate) mod supervisor;
mod unsupported;
mod volume;
mod worker;
