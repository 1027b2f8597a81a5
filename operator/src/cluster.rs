//! The controller of `RaftCluster`: it observes members, has `althing-plan` decide, builds and applies objects, and writes the status.

pub(crate) mod apply;
pub(crate) mod build;
pub(crate) mod controller;
pub(crate) mod dry_run;
pub(crate) mod execute;
pub(crate) mod member_sets;
pub(crate) mod memory;
pub(crate) mod observe;
pub(crate) mod outcome;
pub(crate) mod placement;
pub(crate) mod platform;
pub(crate) mod rejected_image;
pub(crate) mod served;
pub(crate) mod update_status;
pub(crate) mod upkeep;
pub(crate) mod withdrawal;
