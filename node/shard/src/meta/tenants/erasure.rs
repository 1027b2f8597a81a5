//! After a keyspace is gone, every member erases the bytes that its removed rows and entries have left in files.
//!
//! A member cannot tell whether it ever had some, so all do it. One erasure covers all keyspaces that were gone at a version of the map.

use super::{TenantChange, TenantMap, TenantRows, UPKEEP_ROWS_MAX};
use crate::map::KeyspaceId;
use crate::meta::{MetaError, rows};
use althing_raft::ids::MemberId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const KEYSPACES: &str = "tenants/erasures/keyspaces/";
const MEMBERS: &str = "tenants/erasures/members";

/// What a rollback, a move or a restore test leaves waits so long, so that many share one erasure.
const COPY_DELAY_SECONDS: u64 = 30 * 60;
/// For how long a tenant is listed as erased, and how many are.
const LISTED_SECONDS: u64 = 7 * 86_400;
const LISTED_MAX: usize = 1_000;

/// The erasure of one keyspace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ErasureRecord {
    /// Its tenant.
    pub uid: String,
    /// The name of a purged tenant. A copy has none, and is in no list.
    pub name: Option<String>,
    /// When it begins at the latest, in seconds since 1970.
    due_at: u64,
    /// A version of the map without the keyspace, and without its history in the meta group. `None` until it has begun.
    version: Option<u64>,
    /// When the last member had erased it.
    pub erased_at: Option<u64>,
}

/// The version that each member has erased, by its id as text. It is kept while an erasure is under way.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct ErasureProgress {
    members: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ErasureRows {
    keyspaces: Arc<BTreeMap<KeyspaceId, ErasureRecord>>,
    progress: Arc<ErasureProgress>,
}

impl ErasureRows {
    /// As [`TenantRows::set`].
    pub(super) fn set(&mut self, name: &str, value: Option<&[u8]>) -> Result<(), MetaError> {
        let key = name.as_bytes();
        if let Some(id) = name.strip_prefix(KEYSPACES) {
            let (id, all) = (KeyspaceId(rows::number(key, id)?), Arc::make_mut(&mut self.keyspaces));
            match value {
                Some(value) => all.insert(id, rows::decode(key, value)?),
                None => all.remove(&id),
            };
        } else if name == MEMBERS {
            self.progress = Arc::new(
                value
                    .map(|value| rows::decode(key, value))
                    .transpose()?
                    .unwrap_or_default(),
            );
        }
        Ok(())
    }

    fn erased_by(&self, member: MemberId) -> u64 {
        self.progress
            .members
            .get(&member.to_string())
            .copied()
            .unwrap_or_default()
    }

    /// The newest version that not all members have erased.
    fn awaited(&self) -> Option<u64> {
        let open = self.keyspaces.values().filter(|record| record.erased_at.is_none());
        open.filter_map(|record| record.version).max()
    }
}

impl TenantRows {
    /// The version of the map that a member has yet to erase.
    #[must_use]
    pub fn erasure_due_at(&self, member: MemberId) -> Option<u64> {
        self.erasures
            .awaited()
            .filter(|version| self.erasures.erased_by(member) < *version)
    }
}

impl TenantChange {
    fn put_erasure(&mut self, id: KeyspaceId, record: Option<&ErasureRecord>) {
        self.rows
            .insert(format!("{KEYSPACES}{id}").into(), record.map(rows::encode));
    }
}

impl<'a> TenantMap<'a> {
    fn new_erasure(self, id: KeyspaceId, name: Option<String>, due_at: u64) -> ErasureRecord {
        ErasureRecord {
            uid: self.tenant(id).uid,
            name,
            due_at,
            version: None,
            erased_at: None,
        }
    }

    /// For a tenant that is purged now. It is due by any clock.
    pub(super) fn order_erasure(self, id: KeyspaceId, change: &mut TenantChange) {
        let name = &self.state.keyspaces[&id].name;
        if !self.tenant(id).temporary && self.check_stays(name).is_ok() {
            change.put_erasure(id, Some(&self.new_erasure(id, Some(name.clone()), 0)));
        }
    }

    /// For any other keyspace that is gone.
    pub(super) fn order_erasure_of_copy(self, id: KeyspaceId, wall_seconds: u64, change: &mut TenantChange) {
        if !self.rows.erasures.keyspaces.contains_key(&id) {
            let due_at = wall_seconds.saturating_add(COPY_DELAY_SECONDS);
            change.put_erasure(id, Some(&self.new_erasure(id, None, due_at)));
        }
    }

    /// The erasures of keyspaces that are gone.
    fn erasures(self) -> impl Iterator<Item = (KeyspaceId, &'a ErasureRecord)> + Clone {
        let all = self.rows.erasures.keyspaces.iter().map(|(id, record)| (*id, record));
        all.filter(move |(id, _)| !self.state.keyspaces.contains_key(id))
    }

    /// The purged tenants that are being erased, or were lately.
    pub fn purged(self) -> impl Iterator<Item = &'a ErasureRecord> {
        self.erasures()
            .map(|(_, record)| record)
            .filter(|record| record.name.is_some())
    }

    /// The members whose files may still have bytes of a keyspace.
    pub fn unerased(self, record: &ErasureRecord) -> impl Iterator<Item = MemberId> + use<'a> {
        let version = record.erased_at.map_or(record.version.unwrap_or(u64::MAX), |_| 0);
        self.state
            .members
            .keys()
            .copied()
            .filter(move |member| self.rows.erasures.erased_by(*member) < version)
    }

    /// The keyspaces whose erasure begins now: all that wait, once one is due. The meta group's history must be compacted first.
    #[must_use]
    pub fn due_erasures(self, wall_seconds: u64) -> Vec<KeyspaceId> {
        let waiting = self.erasures().filter(|(_, record)| record.version.is_none());
        let is_due = waiting.clone().any(|(_, record)| record.due_at <= wall_seconds);
        waiting
            .filter(|_| is_due)
            .map(|(id, _)| id)
            .take(UPKEEP_ROWS_MAX)
            .collect()
    }

    /// Has the members erase these of [`Self::due_erasures`].
    #[must_use]
    pub fn begin_erasures(self, due: &[KeyspaceId]) -> TenantChange {
        let (mut change, version) = (TenantChange::default(), Some(self.state.version));
        for (id, record) in self
            .erasures()
            .filter(|(id, record)| record.version.is_none() && due.contains(id))
        {
            change.put_erasure(
                id,
                Some(&ErasureRecord {
                    version,
                    ..record.clone()
                }),
            );
        }
        change
    }

    /// Records the versions that members say they have erased, ends the erasures that all have done, and forgets old ones.
    #[must_use]
    pub fn advance_erasures(self, reported: &BTreeMap<MemberId, u64>, wall_seconds: u64) -> TenantChange {
        let (known, mut change) = (&self.rows.erasures, TenantChange::default());
        if known.keyspaces.is_empty() {
            return change;
        }
        let erased = |member: &MemberId| {
            known
                .erased_by(*member)
                .max(reported.get(member).copied().unwrap_or_default())
        };
        let by_all = self.state.members.keys().map(erased).min().unwrap_or_default();
        let has_ended = |record: &ErasureRecord| {
            record.erased_at.is_none() && record.version.is_some_and(|version| version <= by_all)
        };
        let mut ended = self.erasures().filter(|(_, record)| has_ended(record));
        for (id, record) in ended.by_ref().take(UPKEEP_ROWS_MAX / 2) {
            let erased = ErasureRecord {
                erased_at: Some(wall_seconds),
                ..record.clone()
            };
            change.put_erasure(id, erased.name.as_ref().map(|_| &erased));
        }
        let mut listed = Vec::from_iter(self.erasures().filter_map(|(id, record)| Some((record.erased_at?, id))));
        listed.sort_unstable_by(|a, b| b.cmp(a));
        let is_old = |(place, (at, _)): &(usize, (u64, KeyspaceId))| {
            *place >= LISTED_MAX || at.saturating_add(LISTED_SECONDS) <= wall_seconds
        };
        for (_, (_, id)) in listed.into_iter().enumerate().filter(is_old).take(UPKEEP_ROWS_MAX / 2) {
            change.put_erasure(id, None);
        }
        let goes_on = known.awaited() > Some(by_all) || ended.next().is_some();
        let members = self.state.members.keys().filter(|member| goes_on && erased(member) > 0);
        let members = members.map(|member| (member.to_string(), erased(member))).collect();
        let progress = ErasureProgress { members };
        if progress != *known.progress {
            let row = (!progress.members.is_empty()).then(|| rows::encode(&progress));
            change.rows.insert(MEMBERS.into(), row);
        }
        change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_format_1_are_read_and_written_as_recorded() {
        let mut read = ErasureRows::default();
        let recorded = Vec::from_iter(
            include_str!("erasures-format-1.txt")
                .lines()
                .map(|line| line.split_once(' ').unwrap()),
        );
        for (key, value) in &recorded {
            read.set(key, Some(value.as_bytes())).unwrap();
        }
        let written = read
            .keyspaces
            .values()
            .map(rows::encode)
            .chain([rows::encode(&*read.progress)]);
        assert_eq!(
            Vec::from_iter(written),
            Vec::from_iter(recorded.iter().map(|(_, value)| *value))
        );
        assert_eq!((read.awaited(), read.erased_by(MemberId(1))), (Some(9), 9));
    }
}
