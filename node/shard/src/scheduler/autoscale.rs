//! Splits hot or large shards and merges cold ones, in keyspaces whose number of shards has bounds.

use crate::load::{LOAD_UNIT, RequestRate};
use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState, MergePhase, ShardBounds, ShardRecord, Work};
use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::{GroupId, MemberId};
use althing_store::partition::{Partitioning, RevisionSource};
use bytes::Bytes;
use std::cmp::Reverse;
use std::time::Duration;

/// A larger shard is split: each move copies all of it.
const SHARD_BYTES_MAX: u64 = 512 << 20;
/// Most bytes that a merge puts into one shard: far from the next split.
const MERGED_BYTES_MAX: u64 = SHARD_BYTES_MAX / 4;
/// How long shards are cold before they are merged. Load that returns sooner finds its shards.
const COLD_MIN: Duration = Duration::from_secs(300);
/// The same while a split waits because the keyspace has the most shards that it may have.
const COLD_AT_BOUND_MIN: Duration = Duration::from_secs(30);

struct WantedSplit {
    parent: GroupId,
    at: Bytes,
    /// The shard with the most load is split first.
    load: u64,
    why: String,
}

impl PlanBuilder<'_> {
    /// Begins the splits and merges that load and size ask for. `quiet`: none is under way.
    pub(super) fn autoscale(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, quiet: bool) {
        if autoscales(keyspace) {
            let shards = self.shards_of(id).iter();
            let splits = shards.filter_map(|(group, shard)| self.wanted_split(keyspace, *group, shard));
            self.split_or_merge(id, keyspace, splits.collect(), quiet);
        }
    }

    /// Splits one shard that each of these overloaded members leads: no other member has room for a whole one. No
    /// operation may be under way.
    pub(super) fn split_for(&mut self, mut overloaded: Vec<MemberId>) {
        for (id, keyspace) in self.state.keyspaces.iter().filter(|(_, keyspace)| autoscales(keyspace)) {
            let splits = self.shards_of(*id).iter().filter_map(|(group, shard)| {
                let place = overloaded
                    .iter()
                    .position(|member| self.view.leader(*group).is_some_and(|leader| leader.member == *member))?;
                self.fit(*group, shard)?;
                let split = self.split_by_load(keyspace, *group, shard, 2)?;
                overloaded.swap_remove(place);
                Some(split)
            });
            let splits: Vec<WantedSplit> = splits.collect();
            if !splits.is_empty() {
                self.split_or_merge(*id, keyspace, splits, true);
            }
        }
    }

    fn split_or_merge(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, mut splits: Vec<WantedSplit>, quiet: bool) {
        let bounds = keyspace.declared_shards();
        splits.sort_by_key(|split| Reverse(split.load));
        let spare = self.shards_of(id).len().saturating_sub(bounds.min as usize);
        let room = self.room(id, bounds);
        if quiet && splits.is_empty() {
            self.merge_cold(id, keyspace, spare, COLD_MIN);
        } else if quiet && room == 0 {
            self.merge_cold(id, keyspace, spare.min(splits.len()), COLD_AT_BOUND_MIN);
        }
        for split in splits.into_iter().take(room) {
            self.begin_split(id, keyspace, split);
        }
    }

    /// Keeps [`KeyspaceRecord::shards`] at the number that the scheduler has chosen.
    pub(super) fn record_shard_count(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, count: usize) {
        let shards = u32::try_from(count).unwrap_or(u32::MAX);
        if shards != keyspace.shards && self.has_room() && !self.changes_keyspace(id) {
            self.put_keyspace(
                id,
                Some(KeyspaceRecord {
                    shards,
                    ..keyspace.clone()
                }),
            );
            self.because(format!("keyspace {:?} goes to {shards} shards", keyspace.name));
        }
    }

    /// How many splits may begin. A merge makes room only when it is done, because it may be given up.
    fn room(&self, id: KeyspaceId, bounds: ShardBounds) -> usize {
        let operations = self.state.operations.values();
        let splits =
            operations.filter(|operation| operation.keyspace == id && matches!(operation.work, Work::Split { .. }));
        (bounds.max as usize).saturating_sub(self.shards_of(id).len() + splits.count())
    }

    fn wanted_split(&self, keyspace: &KeyspaceRecord, parent: GroupId, shard: &ShardRecord) -> Option<WantedSplit> {
        let report = self.fit(parent, shard)?.seen;
        let split = |at: Option<&Bytes>, why: &str| {
            let at = at
                .filter(|at| **at > shard.span.start && shard.span.contains(at))?
                .clone();
            Some(WantedSplit {
                parent,
                at,
                load: 0,
                why: why.to_owned(),
            })
        };
        let named = keyspace.split_keys.partition_point(|key| *key <= shard.span.start);
        let middle = report.middle.as_ref().filter(|_| report.bytes > SHARD_BYTES_MAX);
        split(keyspace.split_keys.get(named), "the specification names this key")
            .or_else(|| self.split_by_load(keyspace, parent, shard, 1))
            .or_else(|| split(Some(middle?), &format!("it holds {} MiB", report.bytes >> 20)))
    }

    /// Halves a shard that has more than one in so many `parts` of a hot shard's load. The key must divide the load of
    /// both windows: ascending keys, such as timestamps, would all go to the right side.
    fn split_by_load(
        &self,
        keyspace: &KeyspaceRecord,
        parent: GroupId,
        shard: &ShardRecord,
        parts: u64,
    ) -> Option<WantedSplit> {
        let (id, span) = (shard.keyspace, &shard.span);
        let windows @ [last, _] = self.view.load().windows().filter(|_| self.view.load().is_sustained())?;
        if windows
            .iter()
            .any(|window| window.rate(id, span).load() <= window.hot() / parts)
        {
            return None;
        }
        // The samples may be older than the partitioning.
        let at = last
            .median(id, span)
            .filter(|at| keyspace.partitioning.may_cut_at(at))?;
        let at = &match keyspace.partitioning {
            Partitioning::Range => last.separator(id, at),
            Partitioning::Hash { .. } => at.clone(),
        };
        let rate = last.rate(id, span);
        windows
            .iter()
            .all(|window| window.divides(id, span, at))
            .then(|| WantedSplit {
                parent,
                at: at.clone(),
                load: rate.load(),
                why: format!(
                    "it takes {} reads and {} writes a second",
                    rate.reads / LOAD_UNIT,
                    rate.writes / LOAD_UNIT
                ),
            })
    }

    fn begin_split(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, split: WantedSplit) {
        let WantedSplit { parent, at, why, .. } = split;
        if !self.may_begin() {
            return;
        }
        if keyspace.source == RevisionSource::Dense {
            return self.begin_sequence(id, keyspace, parent);
        }
        let work = Work::Split {
            parent,
            child: self.next_group(),
            at,
            epoch: self.state.shards[&parent].epoch,
            cancelled: false,
        };
        self.begin(id, work, format!("shard {parent} is split: {why}"));
    }

    /// Begins at most `count` merges of neighbours, the smallest first.
    fn merge_cold(&mut self, id: KeyspaceId, keyspace: &KeyspaceRecord, mut count: usize, cold_min: Duration) {
        if count == 0 {
            return;
        }
        let mut pairs: Vec<(u64, GroupId, GroupId)> = self
            .shards_of(id)
            .array_windows()
            .filter(|[_, (_, right)]| keyspace.split_keys.binary_search(&right.span.start).is_err())
            .filter(|pair| {
                pair.iter()
                    .all(|(group, _)| self.view.load().cold_for(*group) >= cold_min)
            })
            .filter_map(|pair @ [(left, _), (right, _)]| Some((self.merged_bytes(pair)?, *left, *right)))
            .collect();
        pairs.sort_unstable();
        for (_, left, right) in pairs {
            if count == 0 || !self.may_begin() {
                return;
            }
            let members = |group| self.state.shards[&group].replicas.iter().copied().collect();
            if self.is_busy(left) || self.is_busy(right) || !self.may_copy(right, &members(right), &members(left)) {
                continue;
            }
            count -= 1;
            let phase = MergePhase::Align;
            let reason = format!("shards {left} and {right} become one: they are cold and small");
            self.begin(id, Work::Merge { left, right, phase }, reason);
        }
    }

    /// The bytes of two neighbours, if they can be merged now, and would still be cold and small.
    fn merged_bytes(&self, pair: &[(GroupId, &ShardRecord); 2]) -> Option<u64> {
        let [left, right] = pair.map(|(group, shard)| Some((group, self.fit(group, shard)?)));
        let leaders @ [(_, left), (_, right)] = [left?, right?];
        // The logs also show writes that samples miss, such as the later keys of transactions.
        let logged = RequestRate {
            reads: 0,
            writes: (left.seen.writes_per_second + right.seen.writes_per_second) * LOAD_UNIT,
        };
        let is_cold = self.view.load().windows()?.iter().all(|window| {
            let sampled = pair
                .iter()
                .map(|(_, shard)| window.rate(shard.keyspace, &shard.span).load());
            sampled.sum::<u64>().max(logged.load()) < window.cold()
        });
        let bytes = left.seen.bytes + right.seen.bytes;
        (is_cold && bytes <= MERGED_BYTES_MAX && self.obstacle(&leaders).is_none()).then_some(bytes)
    }
}

fn autoscales(keyspace: &KeyspaceRecord) -> bool {
    keyspace.shard_bounds.is_some() && keyspace.state == KeyspaceState::Active && !keyspace.loading
}
