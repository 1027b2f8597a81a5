//! The request layer: which shard and which replica serves a request, retries, requests over several shards, revisions.
//!
//! Contract: this is the only version of that code. It is generic over a [`platform::Platform`], which the node
//! implements with tokio and sockets, and the simulator with its own executor and simulated time. So the simulator
//! tests what runs in production.
//!
//! What it is not: it has no thread, socket, clock or randomness, and it decides nothing about consensus
//! (`althing-raft`), plans or transactions (`althing-shard`). It waits, sends and repeats around those.
//!
//! | module | what it has |
//! |---|---|
//! | [`platform`] | the traits: time, calls, replicas, and the steps of their lifecycle |
//! | [`request_layer`] | all parts of one member, and the answers to other members |
//! | [`keyspace`] | a client's request: routes, retries, transactions over several shards, and their locks |
//! | [`limits`] | the limits of keyspaces, their shares of this member, and the admission of writes |
//! | [`replicas`] | this member's replicas: recovery, lifecycle, commands, reads and snapshots |
//! | [`revisions`] | revisions of keyspaces with several shards |
//! | [`rpc`] | requests between members |
//! | [`shard_map`] | the cached shard map |
//! | [`scheduler`] | the scheduler's loop, the members' reports, and automatic compaction |
//! | [`watch`] | changes for the clients that watch keys |
//! | [`leases`] | leases: granted, renewed and revoked where their home is led |
//! | [`health`] | sick members step back; calls go around cut links |
//! | [`task`] | work that goes on when its request has ended |

pub mod health;
pub mod keyspace;
pub mod leases;
pub mod limits;
pub mod platform;
mod queue;
pub mod replicas;
pub mod request_layer;
pub mod revisions;
pub mod rpc;
pub mod scheduler;
pub mod shard_map;
#[cfg(test)]
mod stand_in;
pub mod task;
pub mod watch;
