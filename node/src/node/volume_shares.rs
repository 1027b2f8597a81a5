//! Stops a tenant at its share of the volume, before it stops the writes of all.

use crate::service::local_member::LocalMember;
use althing_routing::limits::tenants::{SharedSpace, Tenants};
use std::sync::Arc;
use std::time::Duration;

/// About how fast a tenant can fill a volume, with its log.
const BYTES_PER_MILLISECOND: u64 = 256 << 10;
/// Between two looks it gets one part in so many of the room.
const ROOM_PARTS: u64 = 32;
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// After a start, a tenant that is beyond its share writes until the next look. So the less room is left, the sooner that comes.
fn pause(room: u64) -> Duration {
    match room {
        0 => PAUSE_MAX,
        room => Duration::from_millis(room / ROOM_PARTS / BYTES_PER_MILLISECOND).clamp(PAUSE_MIN, PAUSE_MAX),
    }
}

/// Runs until the task is aborted.
pub(super) async fn run(member: Arc<LocalMember>, tenants: Arc<Tenants>) {
    loop {
        let (replicas, room) = (member.stores.stored_bytes(), member.volume.last_room());
        let used: u64 = replicas.iter().map(|(_, bytes)| bytes).sum();
        tenants.set_used(
            SharedSpace::Volume,
            used.saturating_add(member.volume.shared_room()),
            used.saturating_add(room),
            &replicas,
        );
        tokio::time::sleep(pause(room)).await;
    }
}
