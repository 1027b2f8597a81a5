//! The cluster's level: the highest [`FeatureLevel`] that all members have had at once. It only rises, and no member below it may take part.

use super::{TenantChange, TenantMap};
use crate::map::FeatureLevel;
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

    /// Raises the level once all members have reported this release's.
    pub(super) fn raise_level(self, change: &mut TenantChange) {
        let mut members = self.state.members.values();
        if self.level() < FeatureLevel::CURRENT
            && self.state.version > 0
            && members.all(|member| member.features >= FeatureLevel::CURRENT)
        {
            change.put_level(FeatureLevel::CURRENT);
        }
    }
}
