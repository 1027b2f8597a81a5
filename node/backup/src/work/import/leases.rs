//! What an import knows of its source's leases, and what it has loaded of them. Pure.
//!
//! No watch tells of leases, and each time to live takes a call. So they are asked for while the source serves, and in the pause of
//! a switch only those that may have changed since.

use crate::source::ENDED_TTL;
use crate::{Change, LeaseId, LeaseRow, LoadBatch, Row};
use althing_admin::staging::ENDED_LEASES_MAX;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const NO_LEASE: LeaseId = LeaseId(0);

#[derive(Default)]
struct CopiedLease {
    /// Its time to live at the source; `None` if that is unknown, or it has ended.
    granted: Option<i64>,
    /// The same at the target; `None` if that may lack it.
    loaded: Option<i64>,
    /// Whether no key has got it since the source was asked. A client may grant an id again, with another time.
    is_asked: bool,
    /// The keys of a prefix that have it.
    keys: usize,
}

pub(super) struct CopiedLeases {
    known: BTreeMap<LeaseId, CopiedLease>,
    /// Those to revoke at the end, oldest first: all that the last look has found ended, and [`ENDED_LEASES_MAX`] earlier ones.
    /// Still earlier ones have [`ENDED_TTL`], and expire once the target serves.
    ended: VecDeque<LeaseId>,
    /// The lease of each key of a prefix, whose server has no list for it. While pages come, also [`NO_LEASE`] after a change,
    /// because a page may be older than that.
    of_keys: Option<BTreeMap<Bytes, LeaseId>>,
    takes_pages: bool,
}

impl CopiedLeases {
    pub(super) fn new(is_prefix: bool, known: BTreeSet<LeaseId>) -> Self {
        Self {
            known: known.into_iter().map(|lease| (lease, CopiedLease::default())).collect(),
            ended: VecDeque::new(),
            of_keys: is_prefix.then(BTreeMap::new),
            takes_pages: true,
        }
    }

    pub(super) fn ids(&self) -> BTreeSet<LeaseId> {
        self.known.keys().copied().collect()
    }

    /// The batch for the rows of a page.
    pub(super) fn page(&mut self, rows: Vec<Row>) -> LoadBatch {
        for row in rows.iter().filter(|row| row.lease != 0) {
            if self.of_keys.as_ref().is_some_and(|keys| !keys.contains_key(&row.key)) {
                self.set_key(&row.key, LeaseId(row.lease));
            }
        }
        self.batch(rows.into_iter().map(Change::Put).collect())
    }

    pub(super) fn end_pages(&mut self) {
        self.takes_pages = false;
        if let Some(keys) = &mut self.of_keys {
            keys.retain(|_, lease| *lease != NO_LEASE);
        }
    }

    /// The batch for the next changes.
    pub(super) fn changes(&mut self, changes: Vec<Change>) -> LoadBatch {
        for change in &changes {
            self.set_key(change.key(), lease_of(change));
        }
        self.batch(changes)
    }

    fn set_key(&mut self, key: &[u8], lease: LeaseId) {
        let Some(keys) = &mut self.of_keys else { return };
        let before = if lease != NO_LEASE || self.takes_pages {
            // Copied: it shares the memory of a whole response.
            keys.insert(Bytes::copy_from_slice(key), lease)
        } else {
            keys.remove(key)
        };
        if let Some(known) = before.and_then(|before| self.known.get_mut(&before)) {
            known.keys = known.keys.saturating_sub(1);
        }
        if lease != NO_LEASE {
            self.known.entry(lease).or_default().keys += 1;
        }
    }

    /// With the leases that the target needs first.
    fn batch(&mut self, changes: Vec<Change>) -> LoadBatch {
        let mut leases = Vec::new();
        for lease in changes.iter().map(lease_of).filter(|lease| *lease != NO_LEASE) {
            let known = self.known.entry(lease).or_default();
            known.is_asked = false;
            if known.loaded.is_none() {
                known.loaded = Some(ENDED_TTL);
                leases.push(LeaseRow { lease, ttl: ENDED_TTL });
            }
        }
        LoadBatch { leases, changes }
    }

    /// Takes the source's list, which is newer than all changes so far. Returns the leases to ask for.
    pub(super) fn compare_with(&mut self, listed: &BTreeSet<LeaseId>) -> BTreeSet<LeaseId> {
        let mut unmatched = listed.iter().copied().peekable();
        let mut new = Vec::new();
        for (lease, known) in &mut self.known {
            new.extend(std::iter::from_fn(|| unmatched.next_if(|other| other < lease)));
            if unmatched.next_if_eq(lease).is_none() {
                (known.granted, known.is_asked) = (None, true);
            }
        }
        let new = new.into_iter().chain(unmatched);
        self.known.extend(new.map(|lease| (lease, CopiedLease::default())));
        self.ask(|known| !known.is_asked)
    }

    /// The leases to ask for without a list. One that has a key has not ended: the key's deletion would have come.
    pub(super) fn doubtful(&mut self) -> BTreeSet<LeaseId> {
        self.ask(|known| !known.is_asked || known.keys == 0)
    }

    fn ask(&mut self, is_wanted: impl Fn(&CopiedLease) -> bool) -> BTreeSet<LeaseId> {
        let wanted = self.known.iter_mut().filter(|(_, known)| is_wanted(known));
        let asked = wanted.map(|(lease, known)| {
            known.is_asked = true;
            *lease
        });
        asked.collect()
    }

    /// Takes those of the `asked` leases that have not ended.
    pub(super) fn answer(&mut self, asked: &BTreeSet<LeaseId>, live: &[LeaseRow]) {
        let times = BTreeMap::from_iter(live.iter().map(|row| (row.lease, row.ttl)));
        for lease in asked {
            self.known.entry(*lease).or_default().granted = times.get(lease).copied();
        }
    }

    /// The rows that the target lacks, `with_times` or not yet. Forgets the leases that have ended.
    pub(super) fn unloaded(&mut self, with_times: bool) -> Vec<LeaseRow> {
        self.ended.drain(..self.ended.len().saturating_sub(ENDED_LEASES_MAX));
        let mut rows = Vec::new();
        self.known.retain(|&lease, known| {
            let ttl = known
                .granted
                .filter(|_| with_times)
                .or(known.loaded.and(Some(ENDED_TTL)));
            if ttl != known.loaded {
                rows.extend(ttl.map(|ttl| LeaseRow { lease, ttl }));
                known.loaded = ttl;
            }
            let has_ended = known.is_asked && known.granted.is_none();
            if has_ended {
                self.ended.push_back(lease);
            }
            !has_ended
        });
        rows
    }

    /// The leases to revoke.
    pub(super) fn ended(&self) -> Vec<LeaseId> {
        let ended = self.ended.iter().filter(|lease| !self.known.contains_key(lease));
        Vec::from_iter(BTreeSet::from_iter(ended.copied()))
    }
}

fn lease_of(change: &Change) -> LeaseId {
    match change {
        Change::Put(row) => LeaseId(row.lease),
        Change::Delete { .. } => NO_LEASE,
    }
}
