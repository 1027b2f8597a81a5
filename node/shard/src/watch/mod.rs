//! The watches of a shard at one member, and how the changes of several shards become one stream.
//!
//! Contract: a watch is a position: its client has every change up to there. Everything else follows from the position,
//! so nothing is lost or sent twice however often a watch falls behind or its keys move to other shards.
//!
//! * [`Hub`] holds the last changes of one shard, and knows which watches each of them concerns. A watch that is not
//!   read for long is *parked*: the hub forgets the changes that it needs, and the caller reads them from the shard's
//!   history. No watch delays a write or another watch, and a parked one holds no events.
//! * [`Merge`] puts the changes of the shards that a watch covers in order. It gives out whole revisions, and none
//!   before every shard has come so far.
//!
//! What it is not: it reads no state machine, and it neither waits nor wakes tasks (`althing_routing::watch` does).

mod hub;
mod keys;
mod merge;
mod ranges;
mod recent;

pub use hub::{Concerned, FilterMark, Hub, News, Place};
pub use keys::Keys;
pub use merge::Merge;
pub use recent::{Batch, Most, event_bytes};
