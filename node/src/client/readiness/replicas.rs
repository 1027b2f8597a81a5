//! Whether replicas that do not serve keep their member out of the Service. Pure.

use althing_shard::map::KeyspaceId;
use std::collections::BTreeSet;
use std::time::Duration;

/// Election timeouts for which a member that has started waits for a shard without a leader, or for a replica that it lacks.
const LEADERLESS_ELECTION_TIMEOUTS: u32 = 5;
/// Longest time for which it waits for replicas that are catching up. The operator protects their shards in any case.
const CATCH_UP_MAX: Duration = Duration::from_secs(60);

/// A replica that this member should serve, and does not.
#[derive(Debug)]
pub(super) struct UnservedReplica {
    pub(super) keyspace: KeyspaceId,
    /// Whether it follows a leader, and so will catch up.
    pub(super) is_led: bool,
    pub(super) reason: String,
}

/// The replica for which the member is not ready, if there is one. `starting` is the time since it has reached the meta
/// group, until it is ready for the first time.
pub(super) fn obstacle(
    unserved: &[UnservedReplica],
    mut keyspaces: impl Iterator<Item = KeyspaceId>,
    starting: Option<Duration>,
    election_timeout: Duration,
) -> Option<&UnservedReplica> {
    let impaired: BTreeSet<KeyspaceId> = unserved.iter().map(|replica| replica.keyspace).collect();
    if keyspaces.all(|keyspace| impaired.contains(&keyspace)) {
        return unserved.first();
    }
    let waited = starting?;
    let leaderless_max = election_timeout * LEADERLESS_ELECTION_TIMEOUTS;
    let mut replicas = unserved.iter();
    replicas.find(|replica| waited < if replica.is_led { CATCH_UP_MAX } else { leaderless_max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_keyspace_delays_a_start_and_keeps_the_member_unready_only_if_it_serves_no_other() {
        for (keyspaces, is_led, starting, is_ready) in [
            (1, false, None, false),
            (1, true, Some(600), false),
            (1_000, false, None, true),
            (1_000, true, None, true),
            (1_000, false, Some(4), false),
            (1_000, false, Some(5), true),
            (1_000, true, Some(59), false),
            (1_000, true, Some(60), true),
        ] {
            let unserved = [UnservedReplica {
                keyspace: KeyspaceId::FIRST,
                is_led,
                reason: String::new(),
            }];
            let (all, waited) = ((1..=keyspaces).map(KeyspaceId), starting.map(Duration::from_secs));
            let found = obstacle(&unserved, all, waited, Duration::from_secs(1));
            assert_eq!(found.is_none(), is_ready, "{keyspaces} {is_led} {starting:?}");
        }
    }
}
