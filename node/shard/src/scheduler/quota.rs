//! Keyspaces that have used up their quota, or their share of a member's key index or volume.

use crate::map::{KeyspaceId, KeyspaceRecord};
use crate::scheduler::Subject;
use crate::scheduler::plan_builder::PlanBuilder;

/// A full keyspace takes writes again when this fraction of its quota is free. With a smaller one, a few puts would
/// fill it again, and compaction would race against writers.
const PARTS_PER_FREE_ONE: u64 = 10;

impl PlanBuilder<'_> {
    /// Records which keyspaces are full, according to their shards' leaders. Members look at the map before they accept
    /// a put. So a keyspace can exceed its quota by what is written until they have the new map, some hundred
    /// milliseconds.
    pub(super) fn tend_quotas(&mut self) {
        let over_share = self.view.over_share(self.state);
        for (id, record) in &self.state.keyspaces {
            // A change of the same row that this plan already has goes first: this one would overwrite it.
            if !self.has_room() || self.changes_keyspace(*id) {
                continue;
            }
            let held = self.held_by(*id);
            let full = is_full(record, held) || over_share.contains_key(id);
            if full != record.full {
                let record = KeyspaceRecord { full, ..record.clone() };
                let name = &record.name;
                self.because(if full {
                    format!("keyspace {name} is full")
                } else {
                    format!("keyspace {name} has room again")
                });
                self.put_keyspace(*id, Some(record));
            }
            if let Some(member) = over_share.get(id) {
                let capacity = self.view.load().capacity(*member);
                let (space, cure) = if capacity.is_some_and(|has| has.over_share.contains(id)) {
                    ("memory", "the memory limit is raised")
                } else {
                    ("volume", "the volume is enlarged")
                };
                self.wait(
                    Subject::Keyspace(*id),
                    format!(
                        "its keys and leases have used up their share of the {space} of member {member}: puts are refused until \
                         deletions and a compaction have made room, or {cure}"
                    ),
                );
            } else if let (true, Some(quota)) = (full, record.quota_bytes) {
                let held = held.map_or_else(|| "more than".to_owned(), |held| format!("{held} of"));
                self.wait(
                    Subject::Keyspace(*id),
                    format!(
                        "it holds {held} the {quota} bytes that it may take: puts are refused until deletions and a compaction have \
                         made room, or its quota is raised"
                    ),
                );
            }
        }
    }

    /// Bytes that a keyspace's shards hold; `None` while one of them has no known leader.
    fn held_by(&self, keyspace: KeyspaceId) -> Option<u64> {
        let bytes = |group| self.view.leader(group).map(|leader| leader.seen.bytes);
        self.shards_of(keyspace).iter().map(|(group, _)| bytes(*group)).sum()
    }
}

fn is_full(record: &KeyspaceRecord, held: Option<u64>) -> bool {
    match (record.quota_bytes, held) {
        (None, _) => false,
        (Some(_), None) => record.full,
        (Some(quota), Some(held)) if record.full => held > quota - quota / PARTS_PER_FREE_ONE,
        (Some(quota), Some(held)) => held >= quota,
    }
}
