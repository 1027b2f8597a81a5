//! Keeps one tenant's traces from using up the member.

use althing_raft::ids::Now;
use althing_shard::map::KeyspaceId;
use althing_shard::tenancy::{Bucket, share_of};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// Of one keyspace at one member. A traced request is forwarded alone, and a traced write costs a message to each voter.
const FORCED_TRACES_PER_SECOND: u64 = 100;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Traced entries that a member awaits at a time, with a task for each.
const FOLLOWED_ENTRIES_MAX: u64 = 4_096;

/// The rate at which a keyspace's clients have requests traced by `traceparent`.
#[derive(Default)]
pub(super) struct ForcedTraces {
    bucket: Bucket,
    next_warning: Now,
}

impl ForcedTraces {
    pub(super) fn admit(&mut self, now: Now, keyspace: &str) -> bool {
        let has_room = self.bucket.wait(now).is_zero();
        if has_room {
            self.bucket.take(now, FORCED_TRACES_PER_SECOND, 1);
        } else if now >= self.next_warning {
            self.next_warning = now.after(WARNING_INTERVAL);
            tracing::warn!(
                keyspace,
                "clients ask for more than {FORCED_TRACES_PER_SECOND} traces a second, and the others follow the sample ratio; \
                 this is logged once a minute"
            );
        }
        has_room
    }
}

#[derive(Default)]
struct Counts {
    total: u64,
    /// `None`: the meta group, and shards that the map lacks.
    by_keyspace: BTreeMap<Option<KeyspaceId>, u64>,
}

/// Counts the traced entries that are awaited. Those of a keyspace without a leader never come.
#[derive(Default)]
pub(crate) struct FollowedEntries(Mutex<Counts>);

pub(crate) struct FollowPermit<'a>(&'a FollowedEntries, Option<KeyspaceId>);

impl FollowedEntries {
    /// `None` beyond the keyspace's share.
    pub(crate) fn admit(&self, keyspace: Option<KeyspaceId>) -> Option<FollowPermit<'_>> {
        let mut counts = self.0.lock();
        let held = counts.by_keyspace.get(&keyspace).copied().unwrap_or_default();
        (held < share_of(FOLLOWED_ENTRIES_MAX - counts.total)).then(|| {
            counts.total += 1;
            counts.by_keyspace.insert(keyspace, held + 1);
            FollowPermit(self, keyspace)
        })
    }
}

impl Drop for FollowPermit<'_> {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        counts.total -= 1;
        if let Some(held @ 2..) = counts.by_keyspace.remove(&self.1) {
            counts.by_keyspace.insert(self.1, held - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_whose_entries_never_come_leaves_room_for_others() {
        let followed = FollowedEntries::default();
        let fill = |id| Vec::from_iter(std::iter::from_fn(|| followed.admit(Some(KeyspaceId(id)))));
        let (leaderless, other) = (fill(1), fill(2));
        assert_eq!((leaderless.len(), other.len()), (3_072, 768));
        drop((leaderless, other));
        assert!(followed.0.lock().by_keyspace.is_empty());
        assert_eq!(fill(2).len(), 3_072);
    }

    #[test]
    fn clients_force_a_burst_of_traces_and_then_their_rate() {
        let mut forced = ForcedTraces::default();
        let times = (0..10_000).map(|millis| Now::default().after(Duration::from_millis(millis)));
        assert_eq!(times.filter(|now| forced.admit(*now, "blue")).count(), 1_100);
    }
}
