//! What a host name means: a keyspace, present or dropped, by this member's replica of the meta group, or `default`.

mod declared;
mod undeclared;

use crate::platform::ShardMapCache;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use althing_admin::host_names::HostNames;
use althing_api::{KeyspaceNames, NameStatus};
use althing_raft::ids::GroupId;
use althing_raft::roster::Footprint;
use althing_routing::replicas::group_status::GroupStatus;
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::dropped_name_key;
use althing_store::ops::{KeyRange, Range};
use async_trait::async_trait;
use declared::{DeclaredNames, labels_of};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use undeclared::UndeclaredNames;

/// Longest wait for the meta group: an election or two after a restart.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a familiar or declared name, which is served in any case.
const FAMILIAR_CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Most familiar names. A cluster has a handful, but clients may send any.
const FAMILIAR_NAMES_MAX: usize = 1_024;
/// With more names of members, those of former ones are forgotten. The largest cluster has fewer.
const MEMBER_NAMES_MAX: usize = 4_096;

pub(crate) struct MetaKeyspaceNames {
    shard_maps: Arc<ShardMapCache>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    declared: DeclaredNames,
    undeclared: UndeclaredNames,
    /// The names that members advertise, or did since this one's start.
    of_members: Mutex<BTreeSet<String>>,
    /// Undeclared names that were confirmed to mean `default`. Without a quorum the local replica decides about these and the declared
    /// ones, so that their clients can still save a snapshot, and read serializably.
    familiar: Mutex<BTreeSet<String>>,
}

impl MetaKeyspaceNames {
    pub(crate) fn new(setup: &Setup, shard_maps: Arc<ShardMapCache>, replicas: &Replicas) -> Self {
        let config = &setup.config;
        Self {
            shard_maps,
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            declared: DeclaredNames::new(&config.host_names, &setup.node.advertised, &config.client_addrs),
            undeclared: UndeclaredNames::default(),
            of_members: Mutex::default(),
            familiar: Mutex::new([setup.node.advertised.name.to_ascii_lowercase()].into()),
        }
    }

    fn familiar(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.familiar.lock()
    }

    /// Whether a first label belongs to `default`, by this member's settings or the list of members.
    pub(crate) fn is_declared(&self, name: &str) -> bool {
        let of_members = || self.of_members.lock();
        if self.declared.contains(name) || of_members().contains(name) {
            return true;
        }
        let members = self.stores.get(GroupId::META).map(|meta| meta.members());
        let members = members.iter().flatten().map(|(_, member)| MemberInfo::decode(member));
        let present: Vec<String> = members.flat_map(|member| Vec::from_iter(labels_of(&member))).collect();
        let mut known = of_members();
        if known.len() > MEMBER_NAMES_MAX {
            known.clear();
        }
        known.extend(present);
        known.contains(name)
    }

    /// The declared names of this member, and the others that its clients use.
    pub(crate) fn report(&self) -> HostNames {
        let mut undeclared = self.undeclared.in_use(Instant::now());
        undeclared.retain(|name, _| self.status(name) == NameStatus::Undeclared);
        HostNames {
            declared: self.declared.labels.clone(),
            undeclared,
            ..HostNames::default()
        }
    }

    async fn catch_up(&self, limit: Duration) -> bool {
        let caught_up = timeout(limit, self.replicas.catch_up(GroupId::META, Footprint::All)).await;
        matches!(caught_up, Ok(Ok(()))) && self.shard_maps.latest().is_ok()
    }

    /// Of a name that no keyspace has had.
    fn status_of_unused(&self, name: &str, refuses_undeclared: bool) -> NameStatus {
        if self.is_declared(name) {
            NameStatus::Declared
        } else if refuses_undeclared {
            NameStatus::Refused
        } else {
            NameStatus::Undeclared
        }
    }
}

#[async_trait]
impl KeyspaceNames for MetaKeyspaceNames {
    fn version(&self) -> u64 {
        self.shard_maps.current().state.version
    }

    fn status(&self, name: &str) -> NameStatus {
        let Some(meta) = self.stores.get(GroupId::META) else {
            return self.status_of_unused(name, false);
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
            Ok(Ok((_, found))) if found.kvs.is_empty() => {
                self.status_of_unused(name, shard_map.tenants.refuses_undeclared_hosts())
            }
            Ok(Ok(_)) => NameStatus::Dropped,
            Ok(Err(_)) | Err(_) => NameStatus::Unknown,
        }
    }

    async fn confirm(&self, name: &str) -> bool {
        let is_familiar = self.familiar().contains(name);
        if is_familiar || self.is_declared(name) {
            if self.status.all_led([GroupId::META]) {
                self.catch_up(FAMILIAR_CONFIRM_TIMEOUT).await;
            }
            return true;
        }
        if !self.catch_up(CONFIRM_TIMEOUT).await {
            return false;
        }
        if self.status(name) == NameStatus::Undeclared {
            let mut familiar = self.familiar();
            if familiar.len() < FAMILIAR_NAMES_MAX {
                familiar.insert(name.to_owned());
            }
        }
        true
    }

    fn record_use(&self, name: &str, host: &str) -> Option<Box<dyn Send + Sync>> {
        // During a restore, the clients of tenants that are still to come must not keep them from coming.
        let shard_map = self.shard_maps.current();
        let default = shard_map.state.keyspace(KeyspaceId::DEFAULT_NAME);
        if default.is_some_and(|(_, default)| default.loading) {
            return None;
        }
        Some(Box::new(self.undeclared.connect(name, host)?))
    }
}
