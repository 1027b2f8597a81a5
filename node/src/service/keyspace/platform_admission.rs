//! Admits the calls of backups, which must work when their tenant has used up its limits.

use super::{RoutedKeyspace, connect};
use crate::service::local_member::LocalMember;
use althing_api::keyspace::{Admission, MemoryHold, ResponseMemory};
use althing_routing::limits::tenants::{Share, Tenant};
use althing_routing::platform::Replicas as _;
use std::sync::Arc;

struct PlatformAdmission {
    member: Arc<LocalMember>,
    usage: Arc<Tenant>,
    memory: Arc<dyn ResponseMemory>,
}

/// `None` unless the token is the platform's.
pub(super) fn of(keyspace: &RoutedKeyspace, token: &[u8]) -> Option<Arc<dyn Admission>> {
    let (map, platform) = (keyspace.layer.shard_maps.current(), &keyspace.layer.platform);
    let secret = map.tenants.platform_token()?.as_bytes();
    // All bytes, so that the time does not tell how many are right.
    let difference = secret.iter().zip(token).fold(0, |all, (a, b)| all | (a ^ b));
    if secret.len() != token.len() || difference != 0 {
        return None;
    }
    Some(Arc::new(PlatformAdmission {
        member: Arc::clone(&keyspace.member),
        usage: Arc::clone(platform.tenants().platform()),
        memory: platform.response_memory(Share::CLUSTER.keyspace),
    }))
}

impl Admission for PlatformAdmission {
    fn connect(&self) -> Option<MemoryHold> {
        connect(&self.member, &self.usage)
    }

    fn open_stream(&self) -> Option<MemoryHold> {
        Some(Box::new(self.usage.open_stream()?))
    }

    fn memory(&self) -> Option<&Arc<dyn ResponseMemory>> {
        Some(&self.memory)
    }
}
