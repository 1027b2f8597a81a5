//! When each lease is renewed, and when leases expire. Pure.

use std::time::Duration;

/// Grants of leases that expire, each with a put, per second at least: less than half of what etcd does with three
/// members on two cores.
const PREPARED_PER_SECOND_MIN: u64 = 1_500;
/// Time with puts before the leases expire, for comparison.
const CALM: Duration = Duration::from_secs(5);
/// Shortest time to live that both systems grant as it is, in seconds.
const TTL_MIN: i64 = 2;
/// Expired leases per second at least, for the time limit: a fifth of what etcd revokes.
const EXPIRED_PER_SECOND_MIN: u64 = 200;
/// Time limit for the last few of them.
const EXPIRY_LIMIT: Duration = Duration::from_secs(60);
/// Puts are answered again once none has failed for so long. A system that is stuck lets them fail more often: both
/// systems say after 7 s that a request has timed out.
pub const SETTLED: Duration = Duration::from_secs(10);
/// Digits of a lease's number in its key, which is then as long as those of etcd's `benchmark`.
const DIGITS: usize = 11;
/// Begins the keys of leases that expire.
pub const PREFIX: &str = "althing/bench/leased/";
/// The end of the range of keys with this prefix: `0` follows `/`.
pub const PREFIX_END: &str = "althing/bench/leased0";

/// Which client renews which leases, and when. As etcd's clients do, each lease is renewed three times in its time to
/// live.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// Number of leases.
    pub leases: usize,
    /// Number of connections, which have the leases in turn; at most as many as leases.
    pub connections: usize,
    /// Time to live of each lease.
    pub ttl: Duration,
}

/// One renewal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Renewal {
    /// The lease, from 0.
    pub lease: usize,
    /// Time from the beginning until then.
    pub due: Duration,
}

impl Schedule {
    /// Time between two renewals of a lease.
    pub fn interval(self) -> Duration {
        self.ttl / 3
    }

    /// The renewal with this number on a connection. Renewals are evenly spread over the interval, so that the members
    /// always have the same work.
    pub fn renewal(self, connection: usize, number: usize) -> Renewal {
        let own = (self.leases - connection).div_ceil(self.connections);
        let lease = connection + number % own * self.connections;
        let intervals = (number / own) as f64 + lease as f64 / self.leases as f64;
        Renewal {
            lease,
            due: self.interval().mul_f64(intervals),
        }
    }

    /// Number of a connection's renewals that were due before this time, without the first `answered` ones.
    pub fn unanswered(self, connection: usize, answered: usize, time: Duration) -> usize {
        let open = (answered..).take_while(|number| self.renewal(connection, *number).due < time);
        open.count()
    }
}

/// The id of a lease. 0 would let the member choose.
pub fn id(lease: usize) -> i64 {
    lease as i64 + 1
}

/// The key that a lease deletes when it expires.
pub fn key(lease: usize) -> String {
    format!("{PREFIX}{lease:0DIGITS$}")
}

/// The lease of such a key.
pub fn lease_of(key: &[u8]) -> Option<usize> {
    std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?.parse().ok()
}

/// Time from the first grant until so many leases expire.
pub fn preparation(leases: usize) -> Duration {
    CALM + Duration::from_secs(leases as u64 / PREPARED_PER_SECOND_MIN)
}

/// Time limit for a system to recover after so many leases have expired: their keys are deleted, and puts are answered.
pub fn expiry_limit(leases: usize) -> Duration {
    EXPIRY_LIMIT + Duration::from_secs(leases as u64 / EXPIRED_PER_SECOND_MIN)
}

/// The time to live of a lease that is granted `now` and expires at `end`, or less than a second later; `None` if that
/// is too short for a lease.
pub fn ttl_until(end: Duration, now: Duration) -> Option<i64> {
    let seconds = end.checked_sub(now)?.as_secs_f64().ceil() as i64;
    (seconds >= TTL_MIN).then_some(seconds)
}

#[cfg(test)]
mod tests {
    use super::super::super::plan::KEY_BYTES;
    use super::*;

    const SCHEDULE: Schedule = Schedule {
        leases: 10,
        connections: 4,
        ttl: Duration::from_secs(30),
    };

    #[test]
    fn every_lease_is_renewed_once_in_each_interval() {
        let mut renewals: Vec<Renewal> = (0..SCHEDULE.connections)
            .flat_map(|connection| (0..9).map(move |number| SCHEDULE.renewal(connection, number)))
            .filter(|renewal| renewal.due < SCHEDULE.interval() * 2)
            .collect();
        renewals.sort_by_key(|renewal| renewal.due);
        let leases: Vec<usize> = renewals.iter().map(|renewal| renewal.lease).collect();
        assert_eq!(leases, (0..10).chain(0..10).collect::<Vec<_>>());
        assert_eq!(renewals[15].due, Duration::from_secs(15));
    }

    #[test]
    fn what_was_due_and_has_no_answer_is_counted() {
        // Leases 1, 5 and 9, at seconds 1, 5, 9, 11 and so on.
        assert_eq!(SCHEDULE.unanswered(1, 1, Duration::from_secs(10)), 2);
        assert_eq!(SCHEDULE.unanswered(1, 3, Duration::from_secs(10)), 0);
        assert_eq!(SCHEDULE.unanswered(1, 3, Duration::from_secs(12)), 1);
    }

    #[test]
    fn leases_that_are_granted_at_different_times_expire_in_the_same_second() {
        let end = Duration::from_secs(30);
        for now in [0, 100, 999, 1_000, 27_999].map(Duration::from_millis) {
            let expiry = now + Duration::from_secs(ttl_until(end, now).unwrap().try_into().unwrap());
            assert!(
                (end..end + Duration::from_secs(1)).contains(&expiry),
                "{now:?}: {expiry:?}"
            );
        }
        assert_eq!(ttl_until(end, Duration::from_secs(29)), None);
        assert_eq!(ttl_until(end, Duration::from_secs(31)), None);
    }

    #[test]
    fn a_key_names_its_lease_and_lies_in_the_range() {
        let key = key(49_999);
        assert_eq!((key.len(), lease_of(key.as_bytes())), (KEY_BYTES, Some(49_999)));
        assert!((PREFIX..PREFIX_END).contains(&key.as_str()));
        assert_eq!(lease_of(b"another"), None);
    }
}
