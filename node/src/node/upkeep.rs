//! The tasks of a node that serve no port.

use super::erasure::MemberEraser;
use super::{allocator_purge, cluster_level, volume_shares};
use crate::admin;
use crate::client::{balancer, withdrawal};
use crate::replica::Replicas;
use crate::replica::steps::ReplicaSteps;
use crate::runtime::Tasks;
use crate::service::invitations::Invitations;
use crate::service::quota;
use crate::setup::Setup;
use crate::transport::peer_search;
use crate::transport::rpc::measure_round_trips;
use althing_routing::keyspace::publish_terms;
use althing_routing::replicas::lifecycle::forget_groups;
use althing_routing::scheduler::auto_compaction::AutoCompactor;
use althing_store::SledStore;
use std::sync::Arc;

pub(super) fn spawn(
    setup: &Setup,
    replicas: &Replicas,
    admin: &admin::Context,
    steps: Arc<ReplicaSteps>,
    engine: SledStore,
) -> Tasks {
    let admin::Context {
        member,
        layer,
        transport,
        joiner,
        scheduler,
        shard_maps,
        ..
    } = admin;
    let mut tasks = Tasks::default();
    tasks.spawn(allocator_purge::run(setup.memory_limit.total()));
    tasks.spawn(Arc::clone(member).count_what_is_open(Arc::clone(&replicas.tenants)));
    tasks.spawn(volume_shares::run(Arc::clone(member), Arc::clone(&replicas.tenants)));
    tasks.spawn(withdrawal::run(Arc::clone(member)));
    tasks.spawn(balancer::run(Arc::clone(member), Arc::clone(layer)));
    let initial_peers = setup.config.initial_peers.clone();
    tasks.spawn(peer_search::run(Arc::clone(transport), initial_peers));
    tasks.spawn(measure_round_trips(Arc::clone(&transport.rpc)));
    tasks.spawn(Arc::clone(&member.takeover).then(admin::tenant_upkeep::run(admin.clone())));
    let eraser = MemberEraser {
        context: admin.clone(),
        steps,
        engine: engine.clone(),
        data_dir: setup.config.data_dir.clone(),
    };
    tasks.spawn(eraser.run());
    tasks.spawn(cluster_level::follow(
        Arc::clone(shard_maps),
        Arc::clone(&member.node),
        Arc::clone(joiner),
        engine,
    ));
    tasks.spawn(Arc::clone(&member.defragmenter).keep_in_proportion());
    let recorder = Arc::clone(&member.recorder);
    tasks.spawn(recorder.run(Arc::clone(transport), Arc::clone(shard_maps), Arc::clone(scheduler)));
    if setup.config.self_managed {
        let invitations = Invitations {
            transport: Arc::clone(transport),
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
        };
        // A member that joined during a takeover could load beside another one.
        tasks.spawn(Arc::clone(&member.takeover).then(invitations.run()));
    }
    if let Some(quota_bytes) = setup.config.quota_bytes {
        let (scheduler, shard_maps) = (Arc::clone(scheduler), Arc::clone(shard_maps));
        let keep = quota::keep(quota_bytes, scheduler, shard_maps, Arc::clone(&replicas.status));
        tasks.spawn(Arc::clone(&member.takeover).then(keep));
    }
    tasks.spawn(publish_terms(Arc::clone(layer), Arc::clone(scheduler)));
    tasks.spawn(Arc::clone(scheduler).run());
    tasks.spawn(forget_groups(Arc::clone(shard_maps)));
    tasks.spawn(Arc::clone(&layer.cross_shard).sweep());
    tasks.spawn(Arc::clone(&layer.cross_shard).watch_locks());
    tasks.spawn(Arc::clone(&layer.lessors).run());
    let compactor = AutoCompactor::new(layer, member.auto_compaction);
    tasks.spawn(Arc::clone(&member.takeover).then(compactor.run()));
    tasks
}
