//! The request layer (`althing_routing`) as this node runs it, and etcd's calls on top of it.

pub(crate) mod activity;
pub(crate) mod descriptions;
pub(crate) mod invitations;
pub(crate) mod keyspace;
pub(crate) mod local_member;
pub(crate) mod member;
pub(crate) mod member_call;
pub(crate) mod memory;
pub(crate) mod quota;
mod read_turns;
pub(crate) mod recorder;
pub(crate) mod revision_client;
pub(crate) mod root_user;
pub(crate) mod scrape;
pub(crate) mod scratch_places;
pub(crate) mod takeover_gate;

use member::Member;

/// All parts of this member's request layer.
pub(crate) type RequestLayer = althing_routing::request_layer::RequestLayer<Member>;
/// The scheduler, as this member runs it.
pub(crate) type Scheduler = althing_routing::scheduler::Scheduler<Member>;
/// The cached shard map.
pub(crate) type ShardMapCache = althing_routing::shard_map::ShardMapCache<Member>;
