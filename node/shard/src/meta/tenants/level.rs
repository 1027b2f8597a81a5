//! The cluster's level: the highest [`FeatureLevel`] that all members have had at once. It only rises, and no member below it may take part.

use super::{TenantChange, TenantMap};
use crate::map::{FeatureLevel, KeyspaceId};
use crate::meta::{MetaChange, rows};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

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

    /// Raises the level if all members have reported this release's, and returns whether it does.
    pub(super) fn raise_level(self, change: &mut TenantChange) -> bool {
        let mut members = self.state.members.values();
        let rises = self.level() < FeatureLevel::CURRENT
            && self.state.version > 0
            && members.all(|member| member.features >= FeatureLevel::CURRENT);
        if rises {
            change.put_level(FeatureLevel::CURRENT);
        }
        rises
    }

    /// Whether a Job of 0.1.1 may be loading this keyspace in place. The level waits for its end, or for a staged load that
    /// takes its place.
    #[must_use]
    pub fn is_loaded_in_place(self, id: KeyspaceId) -> bool {
        self.level() < FeatureLevel::CLOSED
            && self
                .record(id)
                .is_some_and(|record| record.is_default() && record.loading)
    }
}
