//! Members follow the shard map by its changed rows.

use super::{ROUND_TRIPS, SECOND, ScriptedCluster};
use althing_raft::ids::GroupId;
use althing_routing::platform::Replicas as _;
use althing_routing::request_layer::RequestLayer;
use althing_shard::meta::{KeyspaceSpec, MetaState};
use althing_store::codec::encode_command;
use althing_store::ops::Command;
use std::sync::Arc;

impl ScriptedCluster {
    fn follow_map_until(&self, holds: impl Fn(&MetaState) -> bool) {
        let shell = self.shell(0);
        self.until("the map", || {
            self.pass(ROUND_TRIPS);
            assert!(shell.has_true_map());
            holds(&shell.layer.shard_maps.current().state)
        });
    }

    fn reshard_tenant(&self, shards: u32) {
        let spec = KeyspaceSpec {
            shards,
            split_keys: vec!["h".into(), "p".into()]
                .into_iter()
                .take(shards as usize - 1)
                .collect(),
            ..KeyspaceSpec::default()
        };
        self.change_map(|map| map.put_keyspace("tenant", &spec).unwrap());
        self.follow_map_until(|map| {
            map.operations.is_empty()
                && map
                    .keyspace("tenant")
                    .is_some_and(|(id, _)| map.shards_of(id).len() == shards as usize)
        });
    }
}

#[test]
fn the_life_of_a_keyspace_leaves_other_routes_and_maps_in_use_untouched() {
    let cluster = ScriptedCluster::with_one_shard();
    let (routes, in_use) = (cluster.routes(0), cluster.shell(0).layer.shard_maps.current());
    cluster.reshard_tenant(3);
    cluster.reshard_tenant(1);
    cluster.change_map(|map| map.drop_keyspace("tenant").unwrap());
    cluster.follow_map_until(|map| map.keyspaces.len() == 1);
    assert!(Arc::ptr_eq(&routes, &cluster.routes(0)), "the whole map was read");
    assert!(in_use.state.version < cluster.world().map().unwrap().version);
}

#[test]
fn a_cache_catches_up_with_many_changes_whether_or_not_they_are_compacted() {
    let cluster = ScriptedCluster::with_one_shard();
    let node = cluster.shell(0).node.clone();
    let [early, late] = [1, 2].map(|nonce| {
        let layer = RequestLayer::new(node.clone(), nonce);
        layer.shard_maps.latest().unwrap();
        layer
    });
    cluster.reshard_tenant(3);
    cluster.pass(SECOND);
    let map = cluster.world().map().unwrap();
    assert_eq!(early.shard_maps.current().state, map);
    let mut command = Vec::new();
    encode_command(
        &Command::Compact(node.store(GroupId::META).unwrap().current_revision()),
        &mut command,
    );
    let compacted = cluster.join(&cluster.spawn(async move { node.propose(GroupId::META, command.into()).await }));
    assert!(compacted.unwrap().result.is_ok());
    assert_eq!(late.shard_maps.current().state, map);
}

#[test]
fn rows_that_do_not_continue_a_map_are_no_increment() {
    let map = ScriptedCluster::with_one_shard().world().map().unwrap();
    let continues = |key: &str, value: Option<String>| {
        map.increment([(key.as_bytes(), value.as_ref().map(String::as_bytes))])
            .is_some()
    };
    let versions = [0, 1, 2].map(|ahead| continues("version", Some((map.version + ahead).to_string())));
    assert_eq!(versions, [false, true, false]);
    assert!(!continues("shards/1", Some("damaged".to_owned())));
    assert!(!continues("keyspaces/1", None), "its shard is still there");
}
