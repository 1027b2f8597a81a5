//! Follows the map by the rows that have changed.

use super::{KEYSPACES, MEMBERS, MetaState, OPERATIONS, SHARDS, VERSION_KEY, overlay};
use crate::map::{KeyspaceId, OperationId, RouteTable};
use crate::meta::{MetaChange, rows};
use althing_raft::ids::GroupId;
use std::collections::{BTreeMap, BTreeSet};

/// The difference between a map and a later one.
#[derive(Debug)]
pub struct MapIncrement {
    version: u64,
    change: MetaChange,
    /// New routes of the keyspaces whose record or shards have changed; `None` for one that does not serve.
    pub tables: BTreeMap<KeyspaceId, Option<RouteTable>>,
}

impl MetaState {
    /// Parses the rows that were written or deleted (`None`) since this map, oldest first. Returns `None` if they do not
    /// continue it, or lead to no valid map: then [`MetaState::load`] must read all rows, and says what is wrong.
    ///
    /// # Panics
    /// As [`RouteTable::all`].
    pub fn increment<'a>(
        &self,
        changed: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<MapIncrement> {
        let (mut version, mut change) = (self.version, MetaChange::default());
        for (key, value) in changed {
            let Some(value) = value else {
                note_deletion(key, &mut change)?;
                continue;
            };
            let before = change.counters.unwrap_or(self.counters);
            let mut row = Self {
                version,
                counters: before,
                ..Self::default()
            };
            row.load_row(key, value).ok()?;
            let Self {
                version: written,
                members,
                keyspaces,
                shards,
                operations,
                counters,
            } = row;
            version += u64::from(key == VERSION_KEY);
            if written != version
                || counters.next_group < before.next_group
                || counters.next_keyspace < before.next_keyspace
                || counters.next_operation < before.next_operation
            {
                return None;
            }
            note_writes(members, &mut change.members);
            note_writes(keyspaces, &mut change.keyspaces);
            note_writes(shards, &mut change.shards);
            note_writes(operations, &mut change.operations);
            change.counters = Some(counters);
        }
        let tables = self.changed_tables(&change, version)?;
        Some(MapIncrement {
            version,
            change,
            tables,
        })
    }

    /// Applies a change to a copy of only the keyspaces that it touches, and checks that.
    fn changed_tables(&self, change: &MetaChange, version: u64) -> Option<BTreeMap<KeyspaceId, Option<RouteTable>>> {
        let shards = change
            .shards
            .iter()
            .flat_map(|(group, shard)| shard.iter().chain(self.shards.get(group)));
        let touched: BTreeSet<KeyspaceId> = shards
            .map(|shard| shard.keyspace)
            .chain(change.keyspaces.keys().copied())
            .collect();
        let mut part = Self {
            version,
            counters: change.counters.unwrap_or(self.counters),
            ..Self::default()
        };
        if !touched.is_empty() {
            let keyspaces = touched
                .iter()
                .filter_map(|id| Some((*id, self.keyspaces.get(id)?.clone())));
            part.keyspaces = keyspaces.collect();
            let shards = self
                .shards
                .iter()
                .filter(|(_, shard)| touched.contains(&shard.keyspace));
            part.shards = shards.map(|(group, shard)| (*group, shard.clone())).collect();
        }
        overlay(&mut part.keyspaces, &change.keyspaces);
        overlay(&mut part.shards, &change.shards);
        overlay(&mut part.operations, &change.operations);
        part.check().ok()?;
        let mut tables = RouteTable::all(&part);
        Some(touched.into_iter().map(|id| (id, tables.remove(&id))).collect())
    }

    /// Applies an increment that was made for this map.
    pub fn advance(&mut self, increment: &MapIncrement) {
        self.apply(&increment.change);
        self.version = increment.version;
    }
}

fn note_writes<K: Ord, V>(written: BTreeMap<K, V>, change: &mut BTreeMap<K, Option<V>>) {
    change.extend(written.into_iter().map(|(id, row)| (id, Some(row))));
}

fn note_deletion(key: &[u8], change: &mut MetaChange) -> Option<()> {
    let name = std::str::from_utf8(key).ok()?;
    if let Some(id) = name.strip_prefix(MEMBERS) {
        change.members.insert(rows::named_member(key, id).ok()?, None);
    } else if let Some(id) = name.strip_prefix(KEYSPACES) {
        change.keyspaces.insert(KeyspaceId(id.parse().ok()?), None);
    } else if let Some(id) = name.strip_prefix(SHARDS) {
        change.shards.insert(GroupId(id.parse().ok()?), None);
    } else {
        let id = name.strip_prefix(OPERATIONS)?;
        change.operations.insert(OperationId(id.parse().ok()?), None);
    }
    Some(())
}
