//! The load of all keys during some seconds.

use crate::load::{LoadSample, RequestExtent};
use crate::map::KeyspaceId;
use althing_store::partition::Span;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The load of one small read a second.
pub(crate) const LOAD_UNIT: u64 = 1_000;
/// Most that one sampled request counts for, so that no sum overflows.
const RATE_MAX: u64 = 10_000_000 * LOAD_UNIT;
/// Load below which no shard is hot, whatever the others have: 200 reads or 50 writes a second.
const HOT_MIN: u64 = 200 * LOAD_UNIT;
/// A hot shard has more than this percentage of a member's even share. Above 100, so that one equal shard for each
/// member is enough.
const HOT_PERCENT: u64 = 125;
/// A cold shard has less than one part in so many of a hot one's load. The gap keeps a merge from undoing a split.
const COLD_PARTS: u64 = 3;
/// Each side of a split gets at least one part in so many of the load. So a single hot key ends the splits.
const SIDE_PARTS: u64 = 5;
/// At most one part in so many of the load may need both sides of a split. Such a request costs several times as much afterwards.
const CROSSING_PARTS: u64 = 5;

/// Requests a second, in [`LOAD_UNIT`]s.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RequestRate {
    pub(crate) reads: u64,
    pub(crate) writes: u64,
}

impl RequestRate {
    /// The load on three replicas together: a write counts once at each follower, and twice at the leader.
    pub(crate) fn load(self) -> u64 {
        self.reads + 4 * self.writes
    }
}

/// The request rates of partition keys.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct LoadWindow {
    /// In order, each with the sum of the rates up to it.
    keys: Vec<((KeyspaceId, Bytes), RequestRate)>,
    /// The requests with more than one key, and their load, by their first key.
    extents: BTreeMap<(KeyspaceId, Bytes), Vec<(RequestExtent, u64)>>,
    /// Number of members that have reported.
    members: u64,
}

impl LoadWindow {
    /// Adds up the samples of each member. A lost sample lowers no rate, because its time does not count either.
    pub(super) fn of(members: impl ExactSizeIterator<Item = Vec<LoadSample>>) -> Self {
        let count = members.len() as u64;
        let mut rates = BTreeMap::<(KeyspaceId, Bytes), RequestRate>::new();
        let mut extents = BTreeMap::<_, Vec<_>>::new();
        for samples in members {
            let millis: u128 = samples.iter().map(|sample| u128::from(sample.millis)).sum();
            for sample in samples {
                let divisor = millis.max(1) * sample.requests.len() as u128;
                for request in sample.requests {
                    let requests = u128::from(request.weight) * u128::from(sample.population);
                    let rate = requests * 1_000 * u128::from(LOAD_UNIT) / divisor;
                    let rate = u64::try_from(rate).unwrap_or(RATE_MAX).min(RATE_MAX);
                    let (reads, writes) = if request.writes { (0, rate) } else { (rate, 0) };
                    let key = (request.keyspace, request.key);
                    if let Some(extent) = request.extent {
                        let load = RequestRate { reads, writes }.load();
                        extents.entry(key.clone()).or_default().push((extent, load));
                    }
                    let sum = rates.entry(key).or_default();
                    sum.reads += reads;
                    sum.writes += writes;
                }
            }
        }
        let keys = rates.into_iter().scan(RequestRate::default(), |sum, (key, rate)| {
            sum.reads += rate.reads;
            sum.writes += rate.writes;
            Some((key, *sum))
        });
        Self {
            keys: keys.collect(),
            extents,
            members: count,
        }
    }

    /// The place of the first key at or after a bound; `None` is the end of the keyspace.
    fn place(&self, keyspace: KeyspaceId, bound: Option<&Bytes>) -> usize {
        self.keys.partition_point(|((id, key), _)| {
            *id < keyspace || *id == keyspace && bound.is_none_or(|bound| key < bound)
        })
    }

    fn places(&self, keyspace: KeyspaceId, span: &Span) -> (usize, usize) {
        let first = self.place(keyspace, Some(&span.start));
        (first, self.place(keyspace, span.end.as_ref()).max(first))
    }

    fn between(&self, first: usize, end: usize) -> RequestRate {
        let before = |place: usize| self.keys[..place].last().map(|(_, sum)| *sum).unwrap_or_default();
        RequestRate {
            reads: before(end).reads - before(first).reads,
            writes: before(end).writes - before(first).writes,
        }
    }

    pub(crate) fn rate(&self, keyspace: KeyspaceId, span: &Span) -> RequestRate {
        let (first, end) = self.places(keyspace, span);
        self.between(first, end)
    }

    fn total(&self) -> u64 {
        self.between(0, self.keys.len()).load()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.total() < HOT_MIN
    }

    /// The load above which a shard is hot.
    pub(crate) fn hot(&self) -> u64 {
        (self.total() / self.members.max(1) / 100 * HOT_PERCENT).max(HOT_MIN)
    }

    /// The load below which a shard is cold.
    pub(crate) fn cold(&self) -> u64 {
        self.hot() / COLD_PARTS
    }

    /// The key that comes closest to halving a span's load; `None` if fewer than two keys have any.
    pub(crate) fn median(&self, keyspace: KeyspaceId, span: &Span) -> Option<&Bytes> {
        let (first, end) = self.places(keyspace, span);
        let half = self.between(first, end).load() / 2;
        let place = (first + 1..end).min_by_key(|place| self.between(first, *place).load().abs_diff(half))?;
        let ((_, key), _) = &self.keys[place];
        Some(key)
    }

    /// The shortest beginning of a sampled key that divides the samples as that key does. It tells less of a tenant's keys.
    pub(crate) fn separator(&self, keyspace: KeyspaceId, key: &Bytes) -> Bytes {
        let before = self.keys[..self.place(keyspace, Some(key))].last();
        match before.filter(|((id, _), _)| *id == keyspace) {
            Some(((_, previous), _)) => Bytes::copy_from_slice(althing_store::separator(previous, key)),
            None => key.clone(),
        }
    }

    /// Whether a key inside a span leaves a good part of its load on each side, and few requests need both.
    pub(crate) fn divides(&self, keyspace: KeyspaceId, span: &Span, at: &Bytes) -> bool {
        let ((first, end), cut) = (self.places(keyspace, span), self.place(keyspace, Some(at)));
        let (left, right) = (self.between(first, cut).load(), self.between(cut, end).load());
        left.min(right) > (left + right) / SIDE_PARTS
            && self.crossing(keyspace, span, at) <= (left + right) / CROSSING_PARTS
    }

    fn crossing(&self, keyspace: KeyspaceId, span: &Span, at: &Bytes) -> u64 {
        self.extents
            .range((keyspace, span.start.clone())..)
            .take_while(|((id, first), _)| *id == keyspace && span.contains(first))
            .flat_map(|((_, first), requests)| requests.iter().filter(|(extent, _)| extent.crosses(first, span, at)))
            .map(|(_, load)| load)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_shard_is_split_between_sampled_keys_and_not_at_one() {
        let keys = ["anna", "bert", "carl", "dora"]
            .into_iter()
            .zip(1..)
            .map(|(name, reads)| {
                let key = Bytes::from(format!("/sessions/{name}-token-4711"));
                ((KeyspaceId::FIRST, key), RequestRate { reads, writes: 0 })
            });
        let window = LoadWindow {
            keys: keys.collect(),
            ..LoadWindow::default()
        };
        let median = window.median(KeyspaceId::FIRST, &Span::default()).unwrap();
        assert_eq!(window.separator(KeyspaceId::FIRST, median), "/sessions/c");
    }
}
