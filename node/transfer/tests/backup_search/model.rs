//! What each tenant has had at each time, by etcd's rules and without the product's code. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// A time is restored to within so many seconds.
const EXACT_TO_SECONDS: u64 = 5;
/// No lease of the test ends by itself.
const TTL_MIN: i64 = 3_600;

/// Each lease has a TTL of its own.
pub(crate) fn ttl_of(lease: i64) -> i64 {
    TTL_MIN + lease
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    pub(crate) value: String,
    pub(crate) created: i64,
    pub(crate) modified: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

#[derive(Clone, Debug)]
pub(crate) enum Write {
    Put { key: String, value: String, lease: i64 },
    Delete(String),
    Grant(i64),
    Revoke(i64),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    pub(crate) revision: i64,
    pub(crate) keys: BTreeMap<String, Row>,
    /// Without those that are about to end.
    pub(crate) leases: BTreeSet<i64>,
}

impl State {
    pub(crate) fn after(&self, write: &Write) -> Self {
        let (mut next, revision) = (self.clone(), self.revision + 1);
        match write {
            Write::Put { key, value, lease } => {
                let before = self.keys.get(key);
                let row = Row {
                    value: value.clone(),
                    created: before.map_or(revision, |row| row.created),
                    modified: revision,
                    version: before.map_or(1, |row| row.version + 1),
                    lease: *lease,
                };
                next.keys.insert(key.clone(), row);
            }
            Write::Delete(key) => drop(next.keys.remove(key)),
            Write::Grant(lease) => drop(next.leases.insert(*lease)),
            Write::Revoke(lease) => {
                next.leases.remove(lease);
                next.keys.retain(|_, row| row.lease != *lease);
            }
        }
        if next.keys != self.keys {
            next.revision = revision;
        }
        next
    }

    /// The test gives keys to one lease at a time, so that its end after a restore is one known revision.
    pub(crate) fn lease_with_keys(&self) -> Option<i64> {
        self.keys.values().map(|row| row.lease).find(|lease| *lease != 0)
    }
}

/// What a restore may give.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected {
    At(u64),
    /// With exactly the leases of the time, as only a full backup has them.
    FullAt(u64),
    Revision(i64),
    /// The state at that time, or a later one.
    Since(u64),
}

/// Where a tenant serves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Home {
    /// The number of the cluster.
    pub(crate) site: usize,
    pub(crate) keyspace_id: u32,
}

#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) name: &'static str,
    pub(crate) uid: String,
    /// The last one, if it is purged.
    pub(crate) home: Home,
    pub(crate) is_purged: bool,
    /// Each from its time on.
    pub(crate) states: Vec<(u64, State)>,
}

impl Tenant {
    pub(crate) fn present(&self) -> &State {
        &self.states.last().unwrap().1
    }

    /// Since when it has had the revision that it had at a time.
    pub(crate) fn unchanged_since(&self, time: u64) -> Option<u64> {
        let (_, then) = self.states.iter().rfind(|(since, _)| *since <= time)?;
        let mut states = self.states.iter();
        Some(states.find(|(_, state)| state.revision == then.revision)?.0)
    }

    /// The positions of the states that fit.
    fn candidates(&self, expected: Expected) -> Vec<usize> {
        let lasts_until = |position: usize, time: u64| {
            let next = self.states.get(position + 1);
            next.is_none_or(|(since, _)| since + EXACT_TO_SECONDS >= time)
        };
        let fits = |position: &usize| match (expected, &self.states[*position]) {
            (Expected::At(time) | Expected::FullAt(time), (since, _)) => *since <= time && lasts_until(*position, time),
            (Expected::Revision(revision), (_, state)) => state.revision == revision,
            (Expected::Since(time), _) => lasts_until(*position, time),
        };
        (0..self.states.len()).filter(fits).collect()
    }

    pub(crate) fn may_have(&self, expected: Expected, revision: i64) -> bool {
        let mut candidates = self.candidates(expected).into_iter();
        candidates.any(|position| self.states[position].1.revision == revision)
    }

    /// Fails unless a restore has given what is expected. `revision` is the one that it has reported, if any.
    pub(crate) fn judge(&self, expected: Expected, restored: &State, revision: Option<i64>) {
        let fits = |position: &usize| {
            let state = &self.states[*position].1;
            let has_had = |lease| self.states.iter().any(|(_, state)| state.leases.contains(lease));
            // One that had ended before any backup saw it gets a second.
            let is_back = |lease| {
                let mut later = self.states[*position..].iter();
                restored.leases.contains(&lease) || later.any(|(_, later)| !later.leases.contains(&lease))
            };
            let leases_fit = match expected {
                Expected::FullAt(_) => restored.leases == state.leases,
                Expected::At(_) | Expected::Revision(_) | Expected::Since(_) => {
                    restored.leases.iter().all(has_had) && state.lease_with_keys().is_none_or(is_back)
                }
            };
            restored.keys == state.keys && revision.is_none_or(|revision| revision == state.revision) && leases_fit
        };
        let candidates = self.candidates(expected);
        assert!(
            candidates.iter().any(fits),
            "{} ({}) is restored as revision {revision:?}, with {restored:?}\nbut {expected:?} is one of {:?}",
            self.name,
            self.uid,
            Vec::from_iter(candidates.iter().map(|position| &self.states[*position]))
        );
    }
}
