//! What the request layer (`althing_routing`) runs on in this process: replicas, peers, clocks and threads.

mod fair_turns;
pub(crate) mod member;
pub(crate) mod member_call;
mod read_turns;
pub(crate) mod revision_client;
pub(crate) mod trace_header;
mod write_turns;

use member::Member;

/// All parts of this member's request layer.
pub(crate) type RequestLayer = althing_routing::request_layer::RequestLayer<Member>;
/// The scheduler, as this member runs it.
pub(crate) type Scheduler = althing_routing::scheduler::Scheduler<Member>;
/// The cached shard map.
pub(crate) type ShardMapCache = althing_routing::shard_map::ShardMapCache<Member>;
