//! The names of keyspaces, present and dropped, by this member's replica of the meta group.

use crate::node_info::NodeInfo;
use crate::platform::ShardMapCache;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::storage::groups::Groups;
use althing_api::{KeyspaceNames, NameStatus};
use althing_raft::ids::GroupId;
use althing_raft::roster::Footprint;
use althing_routing::group_status::GroupStatus;
use althing_shard::meta::dropped_name_key;
use althing_store::ops::{KeyRange, Range};
use async_trait::async_trait;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// Longest wait for the meta group: an election or two after a restart.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a familiar name, which is served in any case.
const FAMILIAR_CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Most familiar names. A cluster has a handful, but clients may send any.
const FAMILIAR_NAMES_MAX: usize = 1_024;

pub(crate) struct MetaKeyspaceNames {
    shard_maps: Arc<ShardMapCache>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    /// The member's own names, and those that were confirmed to be unused. Without a quorum the local replica decides about
    /// these, so that their clients can still save a snapshot, and read serializably.
    familiar: Mutex<BTreeSet<String>>,
}

impl MetaKeyspaceNames {
    pub(crate) fn new(node: &NodeInfo, shard_maps: Arc<ShardMapCache>, replicas: &Replicas) -> Self {
        let own = &node.advertised;
        let addresses = own.client_urls.iter().chain([&own.peer_address, &own.name]);
        let names = addresses.map(|address| first_label(address));
        Self {
            shard_maps,
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            familiar: Mutex::new(names.chain(["localhost".to_owned()]).collect()),
        }
    }

    fn familiar(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.familiar.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn catch_up(&self, limit: Duration) -> bool {
        let caught_up = timeout(limit, self.replicas.catch_up(GroupId::META, Footprint::All)).await;
        matches!(caught_up, Ok(Ok(()))) && self.shard_maps.latest().is_ok()
    }
}

/// Of a URL, or of a host with or without a port.
fn first_label(address: &str) -> String {
    let host = address.split_once("://").map_or(address, |(_, host)| host);
    host.split(['.', ':', '/'])
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase()
}

#[async_trait]
impl KeyspaceNames for MetaKeyspaceNames {
    fn version(&self) -> u64 {
        self.shard_maps.current().state.version
    }

    fn status(&self, name: &str) -> NameStatus {
        let Some(meta) = self.stores.get(GroupId::META) else {
            return NameStatus::Unused;
        };
        // Not `current`, which is the former map while another thread reads the rows: at a start, an empty one.
        let Ok(shard_map) = self.shard_maps.latest() else {
            return NameStatus::Unknown;
        };
        match shard_map.state.keyspace(name) {
            Some((id, record)) if shard_map.tenants.hides(id, record) => return NameStatus::Dropped,
            Some(_) => return NameStatus::InUse,
            None => {}
        }
        match meta.range(&Range::of(KeyRange::Single(dropped_name_key(name)))) {
            Ok(Ok((_, found))) if found.kvs.is_empty() => NameStatus::Unused,
            Ok(Ok(_)) => NameStatus::Dropped,
            Ok(Err(_)) | Err(_) => NameStatus::Unknown,
        }
    }

    async fn confirm(&self, name: &str) -> bool {
        if self.familiar().contains(name) {
            if self.status.all_led([GroupId::META]) {
                self.catch_up(FAMILIAR_CONFIRM_TIMEOUT).await;
            }
            return true;
        }
        if !self.catch_up(CONFIRM_TIMEOUT).await {
            return false;
        }
        if self.status(name) == NameStatus::Unused {
            let mut familiar = self.familiar();
            if familiar.len() < FAMILIAR_NAMES_MAX {
                familiar.insert(name.to_owned());
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_own_names_are_the_first_labels_of_its_addresses() {
        let addresses = ["https://Orders-0.orders.svc:2379", "http://db:2379", "db-1:2380", "m"];
        assert_eq!(addresses.map(first_label), ["orders-0", "db", "db-1", "m"]);
    }
}
