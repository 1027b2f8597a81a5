//! Stops a tenant at its share of the volume, before it stops the writes of all.

use crate::service::local_member::LocalMember;
use althing_routing::limits::tenants::{SharedSpace, Tenants};
use std::sync::Arc;
use std::time::Duration;

/// A tenant writes some tens of MiB meanwhile at most, and is stopped while a quarter of the room is left.
const INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the task is aborted.
pub(super) async fn run(member: Arc<LocalMember>, tenants: Arc<Tenants>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let stores = member.stores.all().into_iter();
        let replicas = Vec::from_iter(stores.map(|(group, store)| (group, store.rows_size().without_retained())));
        let used: u64 = replicas.iter().map(|(_, bytes)| bytes).sum();
        tenants.set_used(
            SharedSpace::Volume,
            used.saturating_add(member.volume.last_room()),
            &replicas,
        );
    }
}
