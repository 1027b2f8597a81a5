//! The load of keys: what clients ask for, from samples of their requests.
//!
//! Contract: each member keeps a [`RequestReservoir`] of its clients' requests, and reports a [`LoadSample`]. The
//! scheduler adds the samples up in a [`LoadHistory`]. Load belongs to keys and not to shards, so it is known for a shard
//! as soon as a split or a merge has made it. Members also report their [`MemberCapacity`].
//!
//! What it is not: it decides nothing (`crate::scheduler` does), and nothing of it is stored.

mod capacity;
mod extent;
mod history;
mod sample;
mod window;

pub use capacity::MemberCapacity;
pub use extent::RequestExtent;
pub use history::LoadHistory;
pub use sample::{LoadSample, RequestReservoir, SampledRequest};
pub(crate) use window::{LOAD_UNIT, LoadWindow, RequestRate};
