//! Renders objects as text. Pure.

pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod members;
pub(crate) mod objects;
pub(crate) mod paint;
#[cfg(feature = "kubernetes")]
pub(crate) mod pool;
pub(crate) mod shards;
pub(crate) mod tenant;
