//! Checks leases: none ends before its time, and then all its keys go at one revision and no key gets it any more.
//!
//! Clients with leases have keys of their own, and name the lease in the value. They delete no key. So every deletion of
//! such a key is the end of a lease.

use super::{Checker, Effects};
use crate::testbed::conditions::MS;
use std::collections::BTreeMap;

/// By how much a machine's clock may run fast, in parts per million.
const DRIFT_PPM: u64 = 20_000;
/// What a lease may lose when a machine's clock jumps: `althing_shard::lessor::STEP_MAX`.
const JUMP_MAX: u64 = 250 * MS;
/// How long keys may stay after the time of their lease, once everything works. Each new leader of the home gives the
/// lease its whole time again, and a revocation waits for shards that are split or merged.
const LATE_MAX: u64 = 60_000 * MS;

/// A time, and how many clocks had jumped by then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moment {
    pub(crate) at: u64,
    pub(crate) jumps: u64,
}

/// A lease as its client knows it.
struct Lease {
    /// Nanoseconds that it lives without a renewal.
    ttl: u64,
    /// When the client sent the last request that was answered with this time: the lease lives at least so long from
    /// then on.
    renewed: Moment,
    /// Whether the client has asked for its end.
    revoked: bool,
    /// When it was first seen to be gone.
    gone: Option<Moment>,
}

/// All leases that clients were told of.
#[derive(Default)]
pub(crate) struct Leases(BTreeMap<i64, Lease>);

/// The key at a position that a client with leases uses. It lies between those that others use.
pub(crate) fn leased_key(position: u64, client: usize) -> String {
    format!("k{position:02}l{client}")
}

/// Whether a key belongs to a client with leases.
pub(super) fn may_have_lease(key: &str) -> bool {
    key.contains('l')
}

/// The lease of a key with this value.
pub(crate) fn lease_of(value: &str) -> Option<i64> {
    value.strip_prefix("lease ")?.split(' ').next()?.parse().ok()
}

impl Lease {
    fn too_early(&self, lease: i64) -> Option<String> {
        let gone = self.gone.filter(|_| !self.revoked)?;
        let jumps = gone.jumps.saturating_sub(self.renewed.jumps);
        let allowed = self.ttl / 1_000_000 * DRIFT_PPM + jumps * JUMP_MAX;
        let lived = gone.at.saturating_sub(self.renewed.at);
        (lived + allowed < self.ttl).then(|| {
            format!(
                "lease {lease:x} lives {} ms, and was gone {} ms after its client had sent the last renewal that was answered",
                self.ttl / MS,
                lived / MS
            )
        })
    }
}

impl Leases {
    /// A client got a lease for so many seconds. `asked`: when it asked.
    pub(crate) fn granted(&mut self, lease: i64, ttl: i64, asked: Moment) {
        let granted = Lease {
            ttl: ttl.unsigned_abs() * 1000 * MS,
            renewed: asked,
            revoked: false,
            gone: None,
        };
        self.0.insert(lease, granted);
    }

    /// A renewal was answered. Returns an error if the lease had gone by then.
    pub(crate) fn renewed(&mut self, lease: i64, asked: Moment) -> Option<String> {
        let renewed = self.0.get_mut(&lease)?;
        renewed.renewed = asked;
        renewed.too_early(lease)
    }

    /// A client asks for the end of a lease.
    pub(crate) fn revoking(&mut self, lease: i64) {
        if let Some(revoked) = self.0.get_mut(&lease) {
            revoked.revoked = true;
        }
    }

    /// A lease is gone. Returns an error if that is too early.
    pub(crate) fn gone(&mut self, lease: i64, now: Moment) -> Option<String> {
        let gone = self.0.get_mut(&lease)?;
        gone.gone.get_or_insert(now);
        gone.too_early(lease)
    }

    /// How many ended although no client asked for it.
    pub(super) fn expired(&self) -> u64 {
        let expired = self.0.values().filter(|lease| lease.gone.is_some() && !lease.revoked);
        expired.count() as u64
    }
}

impl Checker {
    /// Takes note of the keys that went with their leases at a revision. Returns an error if one of them should not have.
    pub(super) fn keys_gone(&mut self, effects: &Effects, revision: i64, now: Moment) -> Option<String> {
        let gone = effects.iter().filter(|(_, value)| value.is_none());
        for (key, _) in gone.filter(|(key, _)| may_have_lease(key)) {
            let value = self.change_before(key, revision).and_then(|(_, value)| value);
            let Some(lease) = value.and_then(|value| lease_of(value)) else {
                return Some(format!(
                    "key {key} was {value:?} without a lease, and is deleted at revision {revision}"
                ));
            };
            let early = self.leases.gone(lease, now);
            if early.is_some() {
                return early;
            }
        }
        None
    }

    /// The keys that have a lease after everything that was applied, with their leases.
    pub(crate) fn leased(&self) -> Vec<(String, i64)> {
        let keys = self.replay(i64::MAX).into_iter();
        let leased = keys.filter_map(|(key, (_, value))| Some((key.clone(), lease_of(&value)?)));
        leased.collect()
    }

    /// Says which key has outlived its lease, if everything has worked since `calm_at`.
    pub(crate) fn outlived(&self, now: u64, calm_at: u64) -> Option<String> {
        self.leased().into_iter().find_map(|(key, lease)| {
            let known = self.leases.0.get(&lease)?;
            let end = known.renewed.at.max(calm_at) + known.ttl;
            (now > end + LATE_MAX).then(|| {
                let late = (now - end) / MS;
                format!("liveness: key {key} is there {late} ms after the end of its lease {lease:x}")
            })
        })
    }

    /// Checks that the keys of each lease went at one revision, and that no key got the lease afterwards.
    pub(super) fn ends_of_leases(&self, broken: &mut Vec<String>) {
        let mut leased: BTreeMap<&String, i64> = BTreeMap::new();
        let mut ends: BTreeMap<i64, i64> = BTreeMap::new();
        for (revision, effects) in &self.truth {
            for (key, value) in effects {
                let before = leased.remove(key);
                let Some(value) = value else {
                    if let Some(lease) = before {
                        let end = *ends.entry(lease).or_insert(*revision);
                        if end != *revision {
                            broken.push(format!("lease {lease:x} ended at revisions {end} and {revision}"));
                        }
                    }
                    continue;
                };
                let Some(lease) = lease_of(value) else { continue };
                if let Some(end) = ends.get(&lease) {
                    broken.push(format!(
                        "key {key} got lease {lease:x} at revision {revision}, and the lease ended at {end}"
                    ));
                }
                leased.insert(key, lease);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1000 * MS;

    fn at(seconds: u64, jumps: u64) -> Moment {
        Moment {
            at: seconds * SECOND,
            jumps,
        }
    }

    #[test]
    fn a_lease_that_ends_before_its_time_is_noticed() {
        // When it ended, after how many jumps of clocks, and whether its client wanted it.
        let ends = |gone: Moment, revoked: bool| {
            let mut leases = Leases::default();
            leases.granted(7, 4, at(1, 0));
            let renewed = leases.renewed(7, at(3, 0));
            if revoked {
                leases.revoking(7);
            }
            renewed.or_else(|| leases.gone(7, gone)).is_some()
        };
        let early = [
            ends(at(6, 0), false),
            ends(at(7, 0), false),
            ends(at(6, 4), false),
            ends(at(4, 0), true),
        ];
        assert_eq!(early, [true, false, false, false]);
        let mut leases = Leases::default();
        leases.granted(7, 4, at(1, 0));
        assert!(leases.gone(7, at(5, 0)).is_none());
        assert!(leases.renewed(7, at(4, 0)).is_some(), "it was renewed and is gone");
    }

    #[test]
    fn keys_that_go_apart_or_come_late_are_noticed() {
        let broken = |changes: &[(i64, &str, Option<&str>)]| {
            let mut checker = Checker::default();
            for (revision, key, value) in changes {
                let effects = checker.truth.entry(*revision).or_default();
                effects.insert((*key).to_owned(), value.map(str::to_owned));
            }
            let mut broken = Vec::new();
            checker.ends_of_leases(&mut broken);
            broken.len()
        };
        let (one, other) = ((2, "k1l0", Some("lease 7 0-1")), (3, "k2l0", Some("lease 7 0-2")));
        assert_eq!(broken(&[one, other, (4, "k1l0", None), (4, "k2l0", None)]), 0);
        assert_eq!(broken(&[one, other, (4, "k1l0", None), (5, "k2l0", None)]), 1);
        assert_eq!(broken(&[one, (4, "k1l0", None), (5, "k2l0", Some("lease 7 0-2"))]), 1);
        let moved = (4, "k1l0", Some("lease 8 0-3"));
        assert_eq!(broken(&[one, other, moved, (5, "k2l0", None), (6, "k1l0", None)]), 0);
    }
}
