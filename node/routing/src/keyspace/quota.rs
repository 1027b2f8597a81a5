//! Compares a keyspace's size with its quota when a write is admitted. The scheduler marks a full keyspace in the shard map too, but
//! a second later.

use super::KeyspaceRouter;
use crate::health::{defers_to_peers, serves};
use crate::platform::Platform;
use crate::queue::FairLock;
use crate::replicas::encoding::json;
use crate::rpc::message::{ShardRequest, ShardResponse};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::map::RouteTable;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// With up to so many shards, all of them here, each write looks at their sizes.
const FEW_SHARDS: usize = 4;
/// Otherwise a member admits up to so many bytes between two measurements: less than one large request.
const ALLOWANCE_MAX: u64 = 1 << 20;
/// It also admits no more than one part in so many of the free bytes, because other members write too.
const ALLOWANCE_SHARE: u64 = 32;
/// Bytes of a row beside its key and value.
const ROW_BYTES: u64 = 64;
/// How long a measurement holds.
const MEASURED_FOR: Duration = Duration::from_secs(1);
/// How long writes wait for the sizes at another member.
const SIZES_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a member is not asked that did not answer. It may be of an earlier release.
const SILENT_FOR: Duration = Duration::from_secs(10);

/// Asks a member for the bytes of its replicas, which it returns by group.
#[derive(Serialize, Deserialize)]
pub(crate) struct SizesQuery {
    sizes_of: Vec<u64>,
}

impl SizesQuery {
    pub(crate) fn answer(&self, platform: &impl Platform) -> Bytes {
        let size = |group: &u64| Some((*group, size_here(platform, GroupId(*group))?));
        let served = self
            .sizes_of
            .iter()
            .filter(|group| !defers_to_peers(platform, GroupId(**group)));
        json(&served.filter_map(size).collect::<BTreeMap<_, _>>())
    }
}

pub(crate) fn size_here(platform: &impl Platform, group: GroupId) -> Option<u64> {
    let store = platform.store(group).filter(|_| platform.is_voter(group))?;
    Some(store.rows_size().without_retained())
}

/// What a member knows of a keyspace's size.
#[derive(Default)]
pub(super) struct QuotaMeter {
    state: Mutex<MeterState>,
    measuring: FairLock,
}

#[derive(Default)]
struct MeterState {
    allowance: u64,
    is_full: bool,
    /// When the last measurement began.
    measured: Option<Now>,
    /// Members that are not asked until then.
    silent: BTreeMap<MemberId, Now>,
}

impl MeterState {
    fn is_recent(&self, now: Now) -> bool {
        self.measured.is_some_and(|measured| now.since(measured) < MEASURED_FOR)
    }
}

impl<P: Platform> KeyspaceRouter<P> {
    fn meter(&self) -> MutexGuard<'_, MeterState> {
        self.quota.state.lock()
    }

    /// Whether the keyspace has used up its quota, or the room of a shard, as far as this member knows without a message.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let Ok(table) = self.table() else { return false };
        let lacks_room = |group| serves(&self.platform, group) && self.admission.room(group, false) == 0;
        let was_full = || {
            let meter = self.meter();
            meter.is_full && meter.is_recent(self.platform.now())
        };
        table.full
            || table.shards().iter().any(|route| lacks_room(route.group))
            || self.is_full_here(&table).unwrap_or_else(was_full)
    }

    /// The bytes that count against the quota, of all shards that have a replica here or at a member that responds.
    pub async fn size(&self) -> u64 {
        match self.table() {
            Ok(table) => self.held_bytes(&table, self.platform.now()).await,
            Err(_) => 0,
        }
    }

    /// A replica that is withdrawn may be far behind.
    fn served_size(&self, group: GroupId) -> Option<u64> {
        size_here(&self.platform, group).filter(|_| !defers_to_peers(&self.platform, group))
    }

    /// `None` if only [`Self::measure_quota`] can tell.
    pub(super) fn is_full_here(&self, table: &RouteTable) -> Option<bool> {
        let Some(quota) = self.tenant.quota_bytes().filter(|_| !table.full) else {
            return Some(table.full);
        };
        let shards = Some(table.shards()).filter(|shards| shards.len() <= FEW_SHARDS)?;
        let sizes = shards.iter().map(|route| self.served_size(route.group));
        Some(sizes.sum::<Option<u64>>()? >= quota)
    }

    /// Whether a command of so many bytes finds the keyspace full.
    pub(super) async fn measure_quota(&self, table: &RouteTable, bytes: usize) -> bool {
        let (arrived, bytes) = (self.platform.now(), bytes as u64 + ROW_BYTES);
        let _turn = self.quota.measuring.lock().await;
        let now = self.platform.now();
        {
            let mut meter = self.meter();
            // Commands that have waited together share a measurement.
            if meter.measured > Some(arrived) || (meter.is_recent(now) && meter.allowance >= bytes) {
                meter.allowance = meter.allowance.saturating_sub(bytes);
                return meter.is_full;
            }
        }
        let held = self.held_bytes(table, now).await;
        let free = self.tenant.quota_bytes().unwrap_or(u64::MAX).saturating_sub(held);
        let mut meter = self.meter();
        meter.allowance = (free / ALLOWANCE_SHARE).min(ALLOWANCE_MAX).saturating_sub(bytes);
        (meter.is_full, meter.measured) = (free == 0, Some(now));
        meter.is_full
    }

    /// Bytes of all shards. Those that no member reports are left to the scheduler.
    async fn held_bytes(&self, table: &RouteTable, now: Now) -> u64 {
        let (mut sizes, mut queries) = (BTreeMap::new(), BTreeMap::<MemberId, Vec<u64>>::new());
        self.meter().silent.retain(|_, until| *until > now);
        for route in table.shards() {
            if let Some(bytes) = self.served_size(route.group) {
                sizes.insert(route.group.0, bytes);
                continue;
            }
            // All replicas, because any one may be behind.
            for member in route
                .replicas
                .iter()
                .filter(|member| !self.meter().silent.contains_key(member))
            {
                queries.entry(*member).or_default().push(route.group.0);
            }
        }
        let calls = queries
            .into_iter()
            .map(|(member, groups)| self.sizes_at(member, groups));
        for (group, bytes) in join_all(calls).await.into_iter().flatten() {
            let known = sizes.entry(group).or_default();
            *known = bytes.max(*known);
        }
        sizes.into_values().fold(0, u64::saturating_add)
    }

    async fn sizes_at(&self, member: MemberId, sizes_of: Vec<u64>) -> BTreeMap<u64, u64> {
        let request = ShardRequest::Control(json(&SizesQuery { sizes_of }));
        if let Ok(ShardResponse::Control(json)) = self.platform.call(member, request, SIZES_TIMEOUT).await
            && let Ok(sizes) = serde_json::from_slice(&json)
        {
            return sizes;
        }
        self.meter()
            .silent
            .insert(member, self.platform.now().after(SILENT_FOR));
        BTreeMap::new()
    }
}
