//! What every simulated cluster runs on: machines, clocks, the network, faults, and the log of decisions.

pub(crate) mod clock;
pub(crate) mod conditions;
mod counts;
pub(crate) mod decision;
mod fault;
pub(crate) mod fault_choice;
pub(crate) mod machine;
pub(crate) mod nemesis;
pub(crate) mod net;
pub(crate) mod trace;

pub use counts::Counts;
pub use decision::Case;
pub(crate) use fault::Fault;

/// How often work that waits for a frozen disk checks it again: calm may repair the disk early.
pub(crate) const FROZEN_LOOK: u64 = 100 * conditions::MS;
