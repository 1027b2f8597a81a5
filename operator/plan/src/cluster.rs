//! The decisions about a cluster's members, and the assessment of its state.

pub mod advice;
pub(crate) mod assess;
pub(crate) mod bootstrap;
pub(crate) mod disruption;
pub(crate) mod evacuation;
pub(crate) mod explain;
pub mod grace;
pub(crate) mod guard;
pub(crate) mod membership;
pub(crate) mod planner;
pub mod release;
pub(crate) mod remedies;
pub(crate) mod repair;
pub(crate) mod rollout;
pub(crate) mod space;
pub(crate) mod spread;
pub(crate) mod surge;
pub(crate) mod trial;
pub mod view;
pub(crate) mod volume_size;
