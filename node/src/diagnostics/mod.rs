//! What a member reports about itself: the gauges of `/metrics`, its memory, recorded samples, and descriptions for peers.

pub(crate) mod descriptions;
pub(crate) mod memory;
pub(crate) mod recorder;
pub(crate) mod scrape;
