//! The cluster's level: the highest [`FeatureLevel`] that all members have had at once. It only rises, and no member below it may take part.

use super::{TenantChange, TenantMap};
use crate::map::{FeatureLevel, KeyspaceId};
use crate::meta::{MetaChange, rows};
use crate::scheduler::Observed;
use althing_raft::ids::Now;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const LEVEL: &str = "tenants/level";

#[derive(Serialize, Deserialize)]
pub(super) struct LevelRecord {
    pub(super) level: FeatureLevel,
}

impl TenantChange {
    /// A cluster's [first map](crate::meta::MetaState::initial_map), at the level of this release.
    #[must_use]
    pub fn founding(map: MetaChange) -> Self {
        let mut change = Self::from(map);
        change.put_level(FeatureLevel::CURRENT);
        change
    }

    fn put_level(&mut self, level: FeatureLevel) {
        let row = rows::encode(&LevelRecord { level });
        self.rows.insert(Bytes::from_static(LEVEL.as_bytes()), Some(row));
    }
}

impl TenantMap<'_> {
    /// See [`TenantRows::level`](super::TenantRows::level).
    #[must_use]
    pub fn level(self) -> FeatureLevel {
        self.rows.level()
    }

    /// Raises the level if all members have reported this release's.
    #[must_use]
    pub fn raise_level(self) -> TenantChange {
        let (mut members, mut change) = (self.state.members.values(), TenantChange::default());
        if self.level() < FeatureLevel::CURRENT
            && self.state.version > 0
            && members.all(|member| member.features >= FeatureLevel::CURRENT)
        {
            change.put_level(FeatureLevel::CURRENT);
        }
        change
    }

    /// Whether a Job of 0.1.1 may be loading this keyspace in place.
    #[must_use]
    pub fn is_loaded_in_place(self, id: KeyspaceId) -> bool {
        self.level() < FeatureLevel::CLOSED
            && self
                .record(id)
                .is_some_and(|record| record.is_default() && record.loading)
    }

    /// What such a load has put into `default`, by the members' reports.
    #[must_use]
    pub fn in_place_rows(self, seen: &Observed) -> InPlaceRows {
        let id = self.state.default_keyspace();
        if !self.is_loaded_in_place(id) {
            return InPlaceRows::None;
        }
        let (mut keys, mut bytes) = (0, 0);
        for (group, _) in self.state.shards_of(id) {
            let reports = seen.members.values().filter_map(|view| view.groups.get(&group));
            let Some(newest) = reports.max_by_key(|report| report.applied.index) else {
                return InPlaceRows::Unreported;
            };
            (keys, bytes) = (keys + newest.keys, bytes + newest.bytes);
        }
        if keys == 0 {
            InPlaceRows::None
        } else {
            InPlaceRows::Bytes(bytes)
        }
    }
}

/// See [`TenantMap::in_place_rows`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InPlaceRows {
    /// `default` serves, or has no keys.
    None,
    /// No replica of one of its shards has reported yet.
    Unreported,
    /// Their size.
    Bytes(u64),
}

/// Tells a load in place that goes on from one that has died. The level waits only for the first: tenants are open until it rises.
#[derive(Default)]
pub struct InPlaceProgress(Option<(InPlaceRows, Now)>);

impl InPlaceProgress {
    /// Whether there are rows, and they have changed within `expiry`.
    pub fn holds_level(&mut self, rows: InPlaceRows, now: Now, expiry: Duration) -> bool {
        self.0.take_if(|(before, _)| *before != rows);
        let (_, since) = *self.0.get_or_insert((rows, now));
        rows != InPlaceRows::None && now.since(since) < expiry
    }
}
