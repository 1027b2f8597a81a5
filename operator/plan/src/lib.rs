//! The planner: computes steps, each with its reason, from the desired and the observed state.
//!
//! Contract: [`plan`] is a pure function. Its steps may be repeated or lost: the executor runs them, may crash,
//! observes again and plans again. The planner never changes the configuration by more than one member at a time. It
//! never removes a voter if the rest would have no quorum, never bootstraps a cluster twice, and never deletes the
//! volume of a member of the configuration. A member that runs with its data stays until others have them. Its
//! [`advice`] loses no last copy. [`assess()`] computes conditions from the same inputs, and [`explain`] sentences.
//! [`layout`] does the same for a `ShardLayout`,
//! [`backup`] for backups and restores, [`recovery`] for a quorum that is lost for good, and [`certificates`] decides
//! about keys and authorities.
//!
//! Not here: how steps are executed (the operator's pods, the command line's processes), clocks, clients.

pub mod advice;
mod assess;
pub mod backup;
mod bootstrap;
pub mod certificates;
mod disruption;
mod evacuation;
mod explain;
pub mod grace;
mod guard;
pub mod layout;
mod membership;
pub mod meta_recovery;
pub mod migration;
pub mod model;
mod planner;
mod reason;
pub mod recovery;
pub mod release;
mod remedies;
mod repair;
mod rollout;
pub mod shard_recovery;
mod space;
mod spread;
pub mod status;
mod surge;
mod trial;
pub mod view;
mod volume_size;

pub use assess::{Assessment, ConditionKind, ConditionState, ConditionStatus, MemberRow, Role, assess};
pub use explain::explain;
pub use guard::{holds_drains, min_available, spare, spare_for_drains, spare_now, voters};
pub use planner::plan;
pub use reason::Reason;
pub use space::volume_hours;
pub use volume_size::EnlargedVolumes;
