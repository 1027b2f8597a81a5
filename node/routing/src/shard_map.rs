//! The cached shard map. It is read from this member's replica of the meta group, so it may be old but is always there.
//!
//! It follows the changed rows. All rows are read only at the start, and after more changes than the history has.

use crate::health::lacks_meta_group;
use crate::platform::{Platform, PlatformEvent};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::roster::Footprint;
use althing_shard::map::{
    KeyspaceId, KeyspaceRecord, KeyspaceState, MemberRecord, MemberState, Operation, RouteTable, Work,
};
use althing_shard::meta::tenants::TenantRows;
use althing_shard::meta::{MapIncrement, MetaError, MetaState, REPLICAS_MAX, VERSION_KEY, map_rows};
use althing_store::ops::{KeyRange, Range, Revision};
use althing_store::{ChangeQuery, KeyspaceError, Mvcc, StateStore};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Most changed rows, and their bytes, that are read as an increment. Beyond that, reading the whole map is no slower.
const INCREMENT_ROWS_MAX: usize = 8_192;
const INCREMENT_BYTES_MAX: usize = 4 << 20;

/// One version of the map, ready for use.
#[derive(Debug, Default)]
pub struct ShardMap {
    /// A revision of the meta group at which this was the map.
    revision: AtomicI64,
    /// The revision of the map's last change. Most changes of the meta group are others: keyspaces have their users there.
    written_at: Revision,
    /// The map itself.
    pub state: MetaState,
    /// The tenants of its keyspaces.
    pub tenants: TenantRows,
    /// Routes of every keyspace that serves.
    tables: BTreeMap<KeyspaceId, Arc<RouteTable>>,
}

impl ShardMap {
    fn copy(&self) -> Self {
        Self {
            revision: AtomicI64::new(self.revision.load(Ordering::Relaxed)),
            written_at: self.written_at,
            state: self.state.clone(),
            tenants: self.tenants.clone(),
            tables: self.tables.clone(),
        }
    }

    /// What has changed since this map, at least up to `wanted`, the tenants after that, and the revision of the last change.
    fn increment<S: StateStore>(
        &self,
        meta: &Mvcc<S>,
        wanted: Revision,
    ) -> Option<(MapIncrement, TenantRows, Revision)> {
        if self.state.version == 0 {
            return None;
        }
        let query = ChangeQuery {
            keys: Some(map_rows()),
            after: self.written_at.max(Revision(self.revision.load(Ordering::Relaxed))),
            resolved: Revision(0),
            prev_kv: false,
            retained: false,
            events_max: INCREMENT_ROWS_MAX,
            bytes_max: INCREMENT_BYTES_MAX,
        };
        let events = meta.changes(&query).ok()?.ok()?.events;
        let written_at = Some(events.last()?.kv.mod_revision).filter(|last| *last >= wanted)?;
        let rows = events
            .iter()
            .map(|event| (&*event.kv.key, (!event.deleted).then_some(&*event.kv.value)));
        let mut tenants = self.tenants.clone();
        rows.clone().try_for_each(|(key, value)| tenants.set(key, value)).ok()?;
        let rows = rows.filter(|(key, _)| !TenantRows::has_key(key));
        Some((self.state.increment(rows)?, tenants, written_at))
    }

    /// The keyspaces that have an endpoint: all but those of loads and of deleted tenants.
    pub fn visible(&self) -> impl Iterator<Item = (&KeyspaceId, &KeyspaceRecord)> {
        let all = self.state.keyspaces.iter();
        all.filter(|(id, record)| !self.tenants.hides(**id, record))
    }

    /// A revision of the meta group at which this was the map: the newest that [`ShardMapCache::current`] has seen.
    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// The routes of a keyspace; `None` if it does not serve (yet, or any more).
    #[must_use]
    pub fn table(&self, keyspace: KeyspaceId) -> Option<&Arc<RouteTable>> {
        self.tables.get(&keyspace)
    }

    /// All keyspaces that serve.
    pub fn tables(&self) -> impl Iterator<Item = (KeyspaceId, &Arc<RouteTable>)> {
        self.tables.iter().map(|(keyspace, table)| (*keyspace, table))
    }

    /// The keyspace of a group, and the sequencer of that.
    #[must_use]
    pub fn sequencer_of(&self, group: GroupId) -> Option<(GroupId, &[MemberId])> {
        let keyspace = self.state.shards.get(&group)?.keyspace;
        let sequencer = self.state.keyspaces.get(&keyspace)?.sequencer?;
        let replicas = &self.state.shards.get(&sequencer)?.replicas;
        Some((sequencer, replicas))
    }

    /// The groups that a member should serve: those that it is listed for, those that are on their way to it, and those
    /// of keyspaces that are everywhere. With more members than [`REPLICAS_MAX`], no keyspace is everywhere.
    #[must_use]
    pub fn groups_for(&self, member: MemberId) -> BTreeSet<GroupId> {
        let mut groups = self.state.placed_on(member);
        let is_active = |record: &MemberRecord| record.state == MemberState::Active;
        let active = self.state.members.values().filter(|record| is_active(record)).count();
        if self.state.members.get(&member).is_some_and(is_active) && active <= REPLICAS_MAX as usize {
            let everywhere = self.state.shards.iter().filter(|(_, shard)| {
                let keyspace = self.state.keyspaces.get(&shard.keyspace);
                keyspace.is_some_and(|keyspace| keyspace.replicas.is_none() && keyspace.state == KeyspaceState::Active)
            });
            groups.extend(everywhere.map(|(group, _)| *group));
        }
        groups
    }

    /// The groups that a member is listed for, without those whose replicas may be moving.
    #[must_use]
    pub fn settled_groups_for(&self, member: MemberId) -> BTreeSet<GroupId> {
        let mut groups = self.state.placed_on(member);
        groups.retain(|group| self.state.operation_on(*group).is_none());
        groups
    }
}

/// Keeps a map as new as this member's replica of the meta group.
pub struct ShardMapCache<P> {
    platform: P,
    shard_map: RwLock<Arc<ShardMap>>,
    /// One reads the rows while others go on with what there is.
    reading: Mutex<()>,
}

impl<P: Platform> ShardMapCache<P> {
    pub(crate) fn new(platform: P) -> Self {
        Self {
            platform,
            shard_map: RwLock::default(),
            reading: Mutex::default(),
        }
    }

    pub(crate) fn platform(&self) -> &P {
        &self.platform
    }

    /// The leader of a shard, if this member is a follower that a move or merge will remove. Its replica would not learn the outcome
    /// of the commands that it forwards last, so they go to the leader by a call.
    pub(crate) fn leader_if_leaving(&self, group: GroupId) -> Option<MemberId> {
        let map = self.shard_map.read();
        let me = self.platform.me();
        let lists = |group, member| {
            map.state
                .shards
                .get(&group)
                .is_some_and(|shard| shard.replicas.contains(&member))
        };
        let removes_me = |operation: &Operation| match &operation.work {
            Work::Move { group: moved, to } => *moved == group && !to.contains(&me),
            Work::Merge { left, right, .. } => *right == group && !lists(*left, me),
            Work::Create { .. } | Work::Sequence { .. } | Work::Split { .. } => false,
        };
        if !map.state.operations.values().any(removes_me) {
            return None;
        }
        self.platform.soft(group)?.leader.filter(|leader| *leader != me)
    }

    /// The map as [`ShardMapCache::current`] last found it: for the answer to a request, which has just asked for that.
    #[must_use]
    pub fn last_found(&self) -> Arc<ShardMap> {
        Arc::clone(&self.shard_map.read())
    }

    /// The map as of this member's replica of the meta group. No message, and no waiting: while another thread reads
    /// a new map, this is still the one before.
    #[must_use]
    pub fn current(&self) -> Arc<ShardMap> {
        let present = self.last_found();
        let is_behind = self
            .platform
            .store(GroupId::META)
            .is_some_and(|meta| meta.current_revision().0 != present.revision.load(Ordering::Relaxed));
        if is_behind && let Some(_reading) = self.reading.try_lock() {
            drop(present);
            return self.or_last_found(self.refresh());
        }
        present
    }

    /// The map with everything that this member's replica has applied.
    ///
    /// # Errors
    /// If the meta group is not here, or its rows cannot be read.
    pub fn latest(&self) -> Result<Arc<ShardMap>, ShardMapError> {
        let _reading = self.reading.lock();
        self.refresh()
    }

    fn or_last_found(&self, read: Result<Arc<ShardMap>, ShardMapError>) -> Arc<ShardMap> {
        read.unwrap_or_else(|error| {
            if self.platform.store(GroupId::META).is_some() {
                tracing::error!(%error, "the shard map cannot be read; requests go where they went before");
                self.platform.note(PlatformEvent::MapFailed(&error));
            }
            self.last_found()
        })
    }

    /// The caller holds `reading`.
    fn refresh(&self) -> Result<Arc<ShardMap>, ShardMapError> {
        let meta = self
            .platform
            .store(GroupId::META)
            .ok_or_else(|| ShardMapError::Meta(KeyspaceError::Stopped.to_string()))?;
        let present = self.last_found();
        // Both before the rows. If those change meanwhile, the next increment repeats a version, and all are read again.
        let Revision(revision) = meta.current_revision();
        if revision == present.revision.load(Ordering::Relaxed) {
            return Ok(present);
        }
        let written_at = written_at(&meta);
        if written_at == Some(present.written_at) {
            present.revision.store(revision, Ordering::Relaxed);
            return Ok(present);
        }
        if let Some((increment, tenants, written_at)) = written_at.and_then(|wanted| present.increment(&meta, wanted)) {
            drop(present);
            return Ok(self.advance(increment, tenants, revision, written_at));
        }
        let (state, tenants) = load_with_tenants(&self.platform)?;
        self.platform.tenants().update(&state);
        let tables = RouteTable::all(&state);
        Ok(self.publish(ShardMap {
            revision: AtomicI64::new(revision),
            written_at: written_at.unwrap_or_default(),
            tables: tables.into_iter().map(|(id, table)| (id, Arc::new(table))).collect(),
            state,
            tenants,
        }))
    }

    /// Changes the map in place, or a copy if a request still uses it.
    fn advance(
        &self,
        increment: MapIncrement,
        mut tenants: TenantRows,
        revision: i64,
        written_at: Revision,
    ) -> Arc<ShardMap> {
        // Freed after the lock, for which requests wait.
        let mut replaced = Vec::new();
        let apply = |map: &mut ShardMap| {
            map.state.advance(&increment);
            std::mem::swap(&mut map.tenants, &mut tenants);
            if !increment.tables.is_empty() {
                self.platform.tenants().update(&map.state);
            }
            for (keyspace, table) in increment.tables {
                replaced.push(match table {
                    Some(table) => map.tables.insert(keyspace, Arc::new(table)),
                    None => map.tables.remove(&keyspace),
                });
            }
            (map.revision, map.written_at) = (AtomicI64::new(revision), written_at);
        };
        let mut published = self.shard_map.write();
        if let Some(map) = Arc::get_mut(&mut published) {
            apply(map);
            return Arc::clone(&published);
        }
        drop(published);
        let present = self.last_found();
        let mut copy = present.copy();
        apply(&mut copy);
        self.publish(copy)
    }

    fn publish(&self, map: ShardMap) -> Arc<ShardMap> {
        let map = Arc::new(map);
        *self.shard_map.write() = Arc::clone(&map);
        map
    }

    /// A map with every change that was committed before this was called. Without a quorum it may be older.
    pub async fn fresh(&self) -> Arc<ShardMap> {
        if !lacks_meta_group(&self.platform) {
            // A failure shows where the map is used: the request goes to the same wrong place again.
            let _ = self.platform.catch_up(GroupId::META, Footprint::All).await;
        }
        self.or_last_found(self.latest())
    }
}

/// When the map was changed last, by the row that every change writes; 0: it has never been. `None` if that cannot be read.
fn written_at<S: StateStore>(meta: &Mvcc<S>) -> Option<Revision> {
    let version = Range::of(KeyRange::Single(Bytes::from_static(VERSION_KEY)));
    let (_, found) = meta.range(&version).ok()?.ok()?;
    Some(found.kvs.first().map(|row| row.mod_revision).unwrap_or_default())
}

/// Reads the map as this member has it.
///
/// # Errors
/// If the meta group is not here, or its rows cannot be read.
pub fn load<P: Platform>(platform: &P) -> Result<MetaState, ShardMapError> {
    Ok(load_with_tenants(platform)?.0)
}

fn load_with_tenants<P: Platform>(platform: &P) -> Result<(MetaState, TenantRows), ShardMapError> {
    let store = platform.store(GroupId::META).ok_or(KeyspaceError::Stopped);
    let store = store.map_err(|error| ShardMapError::Meta(error.to_string()))?;
    let (_, rows) = store
        .range(&Range::of(map_rows()))
        .map_err(|error| ShardMapError::Meta(error.to_string()))?
        .map_err(|error| ShardMapError::Meta(error.to_string()))?;
    let mut tenants = TenantRows::default();
    for row in &rows.kvs {
        tenants.set(&row.key, Some(&row.value))?;
    }
    Ok((
        MetaState::load(rows.kvs.into_iter().map(|kv| (kv.key, kv.value)))?,
        tenants,
    ))
}

/// Why the map was not read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ShardMapError {
    /// The meta group does not answer.
    #[error("the meta group: {0}; /v1/status shows it as shard 0")]
    Meta(String),
    /// Another change came first.
    #[error("the shard map is no longer the one of version {version}; look again")]
    Raced {
        /// The version that it was.
        version: u64,
    },
    /// The rows, or what was asked of them.
    #[error(transparent)]
    Map(#[from] MetaError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_member_waits_for_a_replica_only_if_the_scheduler_gives_one_to_every_member() {
        for (members, waits) in [(3, true), (7, true), (8, false), (9, false)] {
            let mut map = ShardMap::default();
            let first = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
            map.state.apply(&map.state.initial_map(&first).unwrap());
            let others = (2..=members).map(|id| (MemberId(id), MemberRecord::default()));
            map.state.members.extend(others);
            let expects = |member| map.groups_for(MemberId(member)).contains(&GroupId::FIRST_SHARD);
            assert_eq!((expects(1), expects(members)), (true, waits), "{members} members");
        }
    }
}
