//! The leases that a shard knows, and the keys that have them.
//!
//! The home of a keyspace's leases ([`Shard::is_home`]) has a record of each lease; another shard has one of each lease
//! that was attached to it. A revocation goes to the home and to all shards that the home's record names. It finds every
//! key, because two rules hold, whatever is split and merged:
//!
//! * A key has a lease only if its shard has a record of the lease that covers the key.
//! * What is covered at another shard is covered by the home's record too.

use crate::codec::shard::{decode_spans, encode_spans};
use crate::codec::{CodecError, Reader};
use crate::mvcc::Mvcc;
use crate::mvcc::layout::{LeaseTable, Slot};
use crate::mvcc::shard::Shard;
use crate::ops::{LeaseId, LessorId, Partitioning, ShardRange, Span};
use crate::state::{Batch, StateStore};
use bytes::{BufMut, Bytes};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

const GRANTED: u8 = 0;
const ATTACHED: u8 = 1;

/// Memory of a key that has a lease, beside one more copy of the key: its entries in two trees that are half full.
const LEASED_KEY_MEMORY: u64 = 176;
/// Memory of a lease: its record, and its deadline at the lessor.
const LEASE_MEMORY: u64 = 192;

pub(super) fn lease_memory(leases: u64, keys: u64, key_bytes: u64) -> u64 {
    leases * LEASE_MEMORY + keys * LEASED_KEY_MEMORY + key_bytes
}

/// What a shard knows of a lease.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeaseRecord {
    /// At the home: the lease exists, and all keys of this shard may have it.
    Granted {
        /// Seconds that it lives without a renewal.
        ttl: i64,
        /// Partition keys of other shards that may have it.
        spans: Vec<Span>,
    },
    /// At another shard: these of its partition keys may have the lease.
    Attached { spans: Vec<Span> },
}

impl LeaseRecord {
    /// `0 | ttl i64 | spans`, or `1 | spans`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let spans = match self {
            Self::Granted { ttl, spans } => {
                out.put_u8(GRANTED);
                out.put_i64_le(*ttl);
                spans
            }
            Self::Attached { spans } => {
                out.put_u8(ATTACHED);
                spans
            }
        };
        encode_spans(spans, &mut out);
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        let record = match reader.u8("record of a lease")? {
            GRANTED => Self::Granted {
                ttl: reader.i64("time to live")?,
                spans: decode_spans(&mut reader)?,
            },
            ATTACHED => Self::Attached {
                spans: decode_spans(&mut reader)?,
            },
            tag => {
                return Err(CodecError::Tag {
                    what: "record of a lease",
                    tag,
                });
            }
        };
        reader.finish("record of a lease")?;
        Ok(record)
    }

    /// Whether a key of this shard may have the lease.
    pub(super) fn covers(&self, partitioning: Partitioning, key: &[u8]) -> bool {
        match self {
            Self::Granted { .. } => true,
            Self::Attached { spans } => spans.iter().any(|span| partitioning.is_in(key, span)),
        }
    }

    fn spans(&mut self) -> &mut Vec<Span> {
        match self {
            Self::Granted { spans, .. } | Self::Attached { spans } => spans,
        }
    }

    /// Adds a span, and joins those that meet or overlap.
    pub(super) fn add(&mut self, span: Span) {
        let spans = self.spans();
        spans.push(span);
        spans.sort();
        spans.dedup_by(|next, before| {
            let joins = before.end.as_ref().is_none_or(|end| next.start <= *end);
            if joins {
                // No end is the last one.
                let ends = before.end.take().zip(next.end.take());
                before.end = ends.map(|(one, other)| one.max(other));
            }
            joins
        });
    }
}

fn clip(spans: &[Span], within: &Span) -> Vec<Span> {
    spans.iter().filter_map(|span| span.and(within)).collect()
}

/// The lease in a stored row or a request; 0 is none.
pub(crate) fn lease_id(lease: i64) -> Option<LeaseId> {
    (lease != 0).then_some(LeaseId(lease))
}

/// Keys by lease.
type LeaseKeys = BTreeSet<(LeaseId, Bytes)>;

/// A lease's keys, in order.
fn keys_of(keys: &LeaseKeys, lease: LeaseId) -> impl Iterator<Item = &Bytes> {
    let from = keys.range((lease, Bytes::new())..);
    from.take_while(move |(of, _)| *of == lease).map(|(_, key)| key)
}

/// All that a shard knows of leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Leases {
    records: BTreeMap<LeaseId, LeaseRecord>,
    /// Granted leases, the shortest time to live first.
    by_ttl: BTreeSet<(i64, LeaseId)>,
    /// The keys of each lease. Not stored: each key's newest row has its lease.
    keys: LeaseKeys,
    /// The lease of each key that has one.
    of_key: BTreeMap<Bytes, LeaseId>,
    /// Bytes of these keys.
    key_bytes: usize,
}

impl Leases {
    /// About the bytes that they take.
    pub(crate) fn memory(&self) -> u64 {
        lease_memory(
            self.records.len() as u64,
            self.of_key.len() as u64,
            self.key_bytes as u64,
        )
    }

    /// A lease's keys, in order.
    pub(super) fn keys_of(&self, lease: LeaseId) -> impl Iterator<Item = &Bytes> {
        keys_of(&self.keys, lease)
    }

    /// All records, by id.
    pub(crate) fn records(&self) -> Vec<(LeaseId, LeaseRecord)> {
        let records = self.records.iter();
        records.map(|(lease, record)| (*lease, record.clone())).collect()
    }

    /// Sets or removes a record.
    pub(crate) fn set(&mut self, lease: LeaseId, record: Option<LeaseRecord>) {
        if let Some(LeaseRecord::Granted { ttl, .. }) = self.records.remove(&lease) {
            self.by_ttl.remove(&(ttl, lease));
        }
        if let Some(record) = record {
            if let LeaseRecord::Granted { ttl, .. } = &record {
                self.by_ttl.insert((*ttl, lease));
            }
            self.records.insert(lease, record);
        }
    }

    pub(super) fn lease_of(&self, key: &[u8]) -> Option<LeaseId> {
        self.of_key.get(key).copied()
    }

    /// Notes the lease that a key has from now on.
    pub(crate) fn set_key(&mut self, key: &[u8], lease: Option<LeaseId>) {
        if let Some((key, before)) = self.of_key.remove_entry(key) {
            self.key_bytes -= key.len();
            self.keys.remove(&(before, key));
        }
        if let Some(lease) = lease {
            // Copied: the key of a command or a row shares the memory of its value.
            let key = Bytes::copy_from_slice(key);
            self.keys.insert((lease, key.clone()));
            self.key_bytes += key.len();
            self.of_key.insert(key, lease);
        }
    }

    /// Adds the changes of a batch. Returns the leases whose records have changed.
    pub(super) fn take_in(&mut self, changes: LeaseChanges) -> BTreeSet<LeaseId> {
        for (key, lease) in changes.of_key {
            self.set_key(&key, lease);
        }
        let records = changes.records.into_iter().map(|(lease, record)| {
            self.set(lease, record);
            lease
        });
        records.collect()
    }

    /// Adds all records to a batch, for a new slot.
    pub(super) fn put_all(&self, slot: Slot, batch: &mut Batch) {
        // `Batch::run` needs this: the records are in order, and later ones go into the other table.
        batch.run(self.records.iter().map(|(lease, record)| {
            let key = slot.lease_key(LeaseTable::First, *lease);
            (key.into(), record.encode().into())
        }));
    }

    /// Adds to a batch what has become of the records of these leases.
    pub(super) fn put_changed(&self, slot: Slot, leases: &BTreeSet<LeaseId>, batch: &mut Batch) {
        // One table after the other: removals cost least in the engine's order.
        for lease in leases.iter().filter(|lease| !self.records.contains_key(*lease)) {
            batch.delete(slot.lease_key(LeaseTable::First, *lease));
        }
        for lease in leases {
            let key = slot.lease_key(LeaseTable::Changed, *lease);
            match self.records.get(lease) {
                Some(record) => batch.put(key, record.encode()),
                None => batch.delete(key),
            }
        }
    }

    /// Divides them between the two halves of a split.
    pub(super) fn split(&self, left: &ShardRange, right: &ShardRange) -> (Self, Self) {
        let (mut mine, mut theirs) = (Self::default(), Self::default());
        for (key, lease) in &self.of_key {
            let half = if right.owns(key) { &mut theirs } else { &mut mine };
            half.key_bytes += key.len();
            half.of_key.insert(key.clone(), *lease);
            half.keys.insert((*lease, key.clone()));
        }
        for (lease, record) in &self.records {
            match record {
                LeaseRecord::Granted { .. } => {
                    let mut record = record.clone();
                    if keys_of(&theirs.keys, *lease).next().is_some() {
                        record.add(right.span.clone());
                        let spans = vec![right.span.clone()];
                        theirs.set(*lease, Some(LeaseRecord::Attached { spans }));
                    }
                    mine.set(*lease, Some(record));
                }
                LeaseRecord::Attached { spans } => {
                    for (half, shard_range) in [(&mut mine, left), (&mut theirs, right)] {
                        let spans = clip(spans, &shard_range.span);
                        let record = (!spans.is_empty()).then_some(LeaseRecord::Attached { spans });
                        half.set(*lease, record);
                    }
                }
            }
        }
        (mine, theirs)
    }

    /// Adds those of the right neighbour. `shard` is what the two are together.
    pub(super) fn merge(&mut self, neighbour: &Self, shard: &Shard) {
        self.key_bytes += neighbour.key_bytes;
        self.keys.extend(neighbour.keys.iter().cloned());
        let keys = neighbour.of_key.iter();
        self.of_key.extend(keys.map(|(key, lease)| (key.clone(), *lease)));
        if shard.is_home() {
            // The keys of the neighbour are now the home's own.
            let elsewhere = shard.lease_scope();
            for spans in self.records.values_mut().map(LeaseRecord::spans) {
                *spans = elsewhere.as_ref().map_or_else(Vec::new, |scope| clip(spans, scope));
            }
            return;
        }
        for (lease, record) in &neighbour.records {
            let (LeaseRecord::Granted { spans, .. } | LeaseRecord::Attached { spans }) = record;
            let nothing = || LeaseRecord::Attached { spans: Vec::new() };
            let mine = self.records.entry(*lease).or_insert_with(nothing);
            spans.iter().for_each(|span| mine.add(span.clone()));
        }
    }
}

/// Changes that a batch makes to the leases of a state.
#[derive(Debug, Default)]
pub(super) struct LeaseChanges {
    /// `None`: the record is removed.
    records: BTreeMap<LeaseId, Option<LeaseRecord>>,
    /// The present lease of each key whose lease has changed.
    of_key: BTreeMap<Bytes, Option<LeaseId>>,
    /// The same by lease.
    keys: LeaseKeys,
    /// What the running command has replaced in `records`.
    replaced: Vec<(LeaseId, Option<Option<LeaseRecord>>)>,
}

impl LeaseChanges {
    pub(super) fn record<'r>(&'r self, base: &'r Leases, lease: LeaseId) -> Option<&'r LeaseRecord> {
        match self.records.get(&lease) {
            Some(changed) => changed.as_ref(),
            None => base.records.get(&lease),
        }
    }

    pub(super) fn lease_of(&self, base: &Leases, key: &[u8]) -> Option<LeaseId> {
        match self.of_key.get(key) {
            Some(changed) => *changed,
            None => base.lease_of(key),
        }
    }

    /// A lease's keys, in order.
    pub(super) fn keys_of(&self, base: &Leases, lease: LeaseId) -> Vec<Bytes> {
        let kept = keys_of(&base.keys, lease).filter(|key| !self.of_key.contains_key(*key));
        let mut keys: Vec<Bytes> = kept.chain(keys_of(&self.keys, lease)).cloned().collect();
        keys.sort_unstable();
        keys
    }

    /// The leases that no key has, here or by the home's record at another shard.
    pub(super) fn keyless(&self, base: &Leases) -> BTreeSet<LeaseId> {
        let is_keyless = |lease: &LeaseId| {
            let is_local = match self.record(base, *lease) {
                Some(LeaseRecord::Granted { spans, .. }) => spans.is_empty(),
                Some(LeaseRecord::Attached { .. }) => true,
                None => false,
            };
            let kept = keys_of(&base.keys, *lease).filter(|key| !self.of_key.contains_key(*key));
            is_local && kept.chain(keys_of(&self.keys, *lease)).next().is_none()
        };
        let all = base.records.keys().chain(self.records.keys());
        all.copied().filter(is_keyless).collect()
    }

    pub(super) fn set(&mut self, lease: LeaseId, record: Option<LeaseRecord>) {
        let replaced = self.records.insert(lease, record);
        self.replaced.push((lease, replaced));
    }

    pub(super) fn set_key(&mut self, key: &Bytes, lease: Option<LeaseId>) {
        if let Some(Some(before)) = self.of_key.insert(key.clone(), lease) {
            self.keys.remove(&(before, key.clone()));
        }
        if let Some(lease) = lease {
            self.keys.insert((lease, key.clone()));
        }
    }

    /// The running command is done.
    pub(super) fn keep(&mut self) {
        self.replaced.clear();
    }

    /// Undoes what the running command did to records.
    pub(super) fn take_back(&mut self) {
        while let Some((lease, replaced)) = self.replaced.pop() {
            match replaced {
                Some(record) => self.records.insert(lease, record),
                None => self.records.remove(&lease),
            };
        }
    }
}

/// A lease, as its home knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseView {
    /// Seconds that it lives without a renewal.
    pub ttl: i64,
    /// Partition keys of other shards that may have it. [`crate::ops::LeaseOp::Revoke`] must name them.
    pub spans: Vec<Span>,
}

impl<S: StateStore> Mvcc<S> {
    /// A lease; `None` if it does not exist, and at shards that are not the home of the keyspace's leases.
    #[must_use]
    pub fn lease(&self, lease: LeaseId) -> Option<LeaseView> {
        match self.read().leases.records.get(&lease) {
            Some(LeaseRecord::Granted { ttl, spans }) => Some(LeaseView {
                ttl: *ttl,
                spans: spans.clone(),
            }),
            Some(LeaseRecord::Attached { .. }) | None => None,
        }
    }

    /// Seconds that a lease lives without a renewal; `None` as of [`Mvcc::lease`].
    #[must_use]
    pub fn lease_ttl(&self, lease: LeaseId) -> Option<i64> {
        match self.read().leases.records.get(&lease) {
            Some(LeaseRecord::Granted { ttl, .. }) => Some(*ttl),
            Some(LeaseRecord::Attached { .. }) | None => None,
        }
    }

    /// Number of this shard's keys that have a lease; at most `max`, which bounds the time that it takes.
    #[must_use]
    pub fn lease_key_count(&self, lease: LeaseId, max: usize) -> usize {
        keys_of(&self.read().leases.keys, lease).take(max).count()
    }

    /// The keys of this shard that have a lease, in order.
    #[must_use]
    pub fn lease_keys(&self, lease: LeaseId) -> Vec<Bytes> {
        keys_of(&self.read().leases.keys, lease).cloned().collect()
    }

    /// As `lease_keys`; `None` while a large deletion may have taken a part of them.
    #[must_use]
    pub fn settled_lease_keys(&self, lease: LeaseId) -> Option<Vec<Bytes>> {
        let state = self.read();
        (!state.is_deleting).then(|| state.leases.keys_of(lease).cloned().collect())
    }

    /// Bytes of a copy of [`Mvcc::lease_keys`].
    #[must_use]
    pub fn lease_keys_bytes(&self, lease: LeaseId) -> u64 {
        let state = self.read();
        state
            .leases
            .keys_of(lease)
            .map(|key| (size_of::<Bytes>() + key.len()) as u64)
            .sum()
    }

    /// All leases with their times to live, by id. Only their home has any.
    #[must_use]
    pub fn leases(&self) -> Vec<(LeaseId, i64)> {
        let state = self.read();
        let granted = state.leases.records.iter().filter_map(|(lease, record)| match record {
            LeaseRecord::Granted { ttl, .. } => Some((*lease, *ttl)),
            LeaseRecord::Attached { .. } => None,
        });
        granted.collect()
    }

    /// Some of the leases, the shortest time to live first and then by id: the first ones after this position. So a new
    /// lessor need not look at all leases at once.
    #[must_use]
    pub fn leases_by_ttl(&self, after: Option<(i64, LeaseId)>, max: usize) -> Vec<(i64, LeaseId)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let state = self.read();
        let found = state.leases.by_ttl.range((from, Bound::Unbounded));
        found.take(max).copied().collect()
    }

    /// Number of leases. Only their home has any.
    #[must_use]
    pub fn lease_count(&self) -> usize {
        self.read().leases.by_ttl.len()
    }

    /// The lessor that took over last.
    #[must_use]
    pub fn lessor(&self) -> LessorId {
        self.read().record.shard.lessor
    }
}
