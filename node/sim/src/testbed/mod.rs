//! The parts that the world is built from: conditions, clocks, the network, faults as data, and the log of decisions.

pub(crate) mod clock;
pub(crate) mod conditions;
mod counts;
pub(crate) mod decision;
mod fault;
pub(crate) mod net;
pub(crate) mod trace;

pub use counts::Counts;
pub use decision::Case;
pub(crate) use fault::Fault;

/// How often work that waits for a frozen disk checks it again: calm may repair the disk early.
pub(crate) const FROZEN_LOOK: u64 = 100 * conditions::MS;
