//! The planner: computes steps, each with its reason, from the desired and the observed state.
//!
//! Contract: [`plan`] is a pure function. Its steps may be repeated or lost: the executor runs them, may crash,
//! observes again and plans again. The planner never changes the configuration by more than one member at a time. It
//! never removes a voter if the rest would have no quorum, never bootstraps a cluster twice, and never deletes the
//! volume of a member of the configuration. A member that runs with its data stays until others have them. Its
//! [`cluster::advice`] loses no last copy. [`assess`] computes conditions from the same inputs, and [`explain`] sentences.
//! [`layout`] does the same for a `ShardLayout`,
//! [`backup`] for backups and restores, [`pool`] for pools and claims, [`recovery`] for a quorum that is lost for good, and [`certificates`] decides
//! about keys and authorities.
//!
//! Not here: how steps are executed (the operator's pods, the command line's processes), clocks, clients.

pub mod backup;
pub mod certificates;
pub mod cluster;
pub mod layout;
pub mod migration;
pub mod model;
pub mod pool;
mod reason;
pub mod recovery;
pub mod status;

pub use cluster::assess::{Assessment, ConditionKind, ConditionState, ConditionStatus, MemberRow, Role, assess};
pub use cluster::explain::explain;
pub use cluster::guard::{holds_drains, min_available, spare, spare_for_drains, spare_now, voters};
pub use cluster::planner::plan;
pub use cluster::space::volume_hours;
pub use cluster::volume_size::EnlargedVolumes;
pub use reason::Reason;
