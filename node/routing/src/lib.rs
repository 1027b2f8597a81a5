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
//! | [`keyspace`] | a client's request: routes, tries, retries |
//! | [`tenants`] | the limits of keyspaces, and their shares of this member |
//! | `write_admission` | what a write costs, against its shard's allowance |
//! | [`health`] | sick members step back; calls go around cut links |
//! | `access_floor` | confirms a keyspace's users without the meta group |
//! | [`cross_shard`] | requests over several shards, and the release of locks that dead members left |
//! | [`local`], [`lock_queues`] | replicas of this member, and requests that wait for locks |
//! | [`watch`] | changes for the clients that watch keys |
//! | [`shard_client`], [`shard_map`] | replicas of other members, and the cached shard map |
//! | `replica_query` | the state of a shard, for a member without a replica |
//! | `sequencers`, `newest_revision` | revisions: allocated here, and asked for elsewhere |
//! | `settled_reads` | reads of one shard among several, from this member's own replica |
//! | `encoding` | commands as bytes for the log |
//! | `batches` | requests that go to a group together |
//! | `forwarding`, `shared_allocations` | what a busy member sends in batches |
//! | [`leases`] | leases: granted, renewed and revoked where their home is led |
//! | [`auto_compaction`] | compacts keyspaces whose clients do not |
//! | [`scheduler`], [`replica_service`] | the scheduler's loop, and what a member does on its behalf |
//! | [`lifecycle`], [`recover`] | opens and closes replicas; what a start finds of them on its volume |
//! | [`revision_jump`] | takes revisions far ahead after a lost quorum |
//! | [`group_status`] | how this member's replicas are |
//! | [`effects`], [`apply`], [`stored_append`] | carries out what multi-Raft asks for; applies committed entries |
//! | [`snapshot_imports`] | snapshots on their way in |
//! | [`task`] | work that goes on when its request has ended |
//! | [`message`], [`replica_command`], [`member_info`] | what members send each other |

mod access_floor;
mod address_reports;
pub mod apply;
pub mod auto_compaction;
mod batches;
pub mod cross_shard;
pub mod effects;
mod encoding;
mod forwarding;
pub mod group_status;
pub mod health;
pub mod keyspace;
pub mod leases;
pub mod lifecycle;
pub mod local;
pub mod lock_queues;
pub mod member_info;
pub mod message;
mod newest_revision;
pub mod platform;
mod queue;
pub mod rebuild;
pub mod recover;
pub mod replica_command;
mod replica_query;
pub mod replica_service;
mod report;
pub mod request_layer;
mod retry;
pub mod revision_jump;
mod running_tasks;
pub mod scheduler;
mod sequencers;
mod settled_reads;
pub mod shard_client;
pub mod shard_map;
mod shared_allocations;
mod shared_resolves;
pub mod snapshot_imports;
#[cfg(test)]
mod stand_in;
mod step;
pub mod stored_append;
pub mod task;
pub mod tenants;
pub mod watch;
mod write_admission;
