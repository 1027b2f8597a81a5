//! A prepared load may be the only place where its tenant can ever serve again. So nothing ends it but its swap or its release, and
//! nothing takes its name or its port.

use super::rows::MIGRATIONS;
use super::{TenantChange, TenantError, TenantMap, TenantState};
use crate::map::KeyspaceId;
use crate::meta::{KeyspaceSpec, rows};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const NOTE_BYTES_MAX: usize = 64 << 10;

/// A load whose source may have stopped for it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreparationRecord {
    /// What another mover needs to finish or undo the switch.
    pub note: String,
    is_aborted: bool,
}

fn key(id: KeyspaceId) -> Bytes {
    format!("{MIGRATIONS}preparations/{id}").into()
}

impl TenantMap<'_> {
    /// Whether a load is prepared.
    #[must_use]
    pub fn is_prepared(self, id: KeyspaceId) -> bool {
        self.rows.migrations.contains_key(&key(id))
    }

    /// That of a load.
    ///
    /// # Errors
    /// If its row is of a newer format.
    pub fn preparation(self, id: KeyspaceId) -> Result<Option<PreparationRecord>, TenantError> {
        let row = self.rows.migrations.get_key_value(&key(id));
        Ok(row.map(|(key, value)| rows::decode(key, value)).transpose()?)
    }

    pub(super) fn check_unprepared(self, name: &str) -> Result<(), TenantError> {
        if self.load_into(name).is_some_and(|(id, _)| self.is_prepared(id)) {
            return Err(TenantError::NotNow(format!(
                "a migration into keyspace {name:?} is switching; finish or cancel it"
            )));
        }
        Ok(())
    }

    pub(super) fn check_not_aborted(self, id: KeyspaceId) -> Result<(), TenantError> {
        if self.preparation(id)?.is_some_and(|prepared| prepared.is_aborted) {
            return Err(TenantError::Invalid(format!("load {id} was aborted")));
        }
        Ok(())
    }

    /// Refuses a name or a port that another prepared load than `own` is to get.
    pub(super) fn check_unreserved(
        self,
        name: &str,
        port: Option<u16>,
        own: Option<KeyspaceId>,
    ) -> Result<(), TenantError> {
        self.loads()
            .filter(|(id, load)| Some(*id) != own && load.replaces.is_none())
            .filter(|(_, load)| load.wanted.name == name || (port.is_some() && load.wanted.port == port))
            .try_for_each(|(_, load)| self.check_unprepared(&load.wanted.name))
    }

    pub(super) fn end_preparation(self, id: KeyspaceId, change: &mut TenantChange) {
        if self.is_prepared(id) {
            change.rows.insert(key(id), None);
        }
    }

    /// Prepares a load, once. One that replaces no keyspace gets its final `layout`.
    ///
    /// # Errors
    /// If its swap would be refused.
    pub fn prepare(
        self,
        id: KeyspaceId,
        note: &str,
        layout: Option<&KeyspaceSpec>,
    ) -> Result<TenantChange, TenantError> {
        self.check_not_aborted(id)?;
        let (mut load, mut change) = (self.load(id)?.clone(), TenantChange::default());
        if note.len() > NOTE_BYTES_MAX || self.preparation(id)?.is_some_and(|prepared| prepared.note != note) {
            return Err(TenantError::Invalid(format!(
                "load {id} takes one note, of up to {NOTE_BYTES_MAX} bytes"
            )));
        }
        let name = load.wanted.name.clone();
        self.check_target(&name, load.replaces)?;
        if let Some(layout) = layout.filter(|_| load.replaces.is_none()) {
            self.check_unreserved(&name, layout.port, Some(id))?;
            let created = self
                .state
                .put_keyspace(&name, layout)?
                .keyspaces
                .into_values()
                .flatten()
                .next();
            load.wanted = created.unwrap_or(load.wanted);
            self.set_state(id, TenantState::Staged(Box::new(load)), &mut change);
        }
        let prepared = PreparationRecord {
            note: note.to_owned(),
            is_aborted: false,
        };
        change.rows.insert(key(id), Some(rows::encode(&prepared)));
        Ok(change)
    }

    /// Excludes the swap of a prepared load. The change is empty for any other.
    ///
    /// # Errors
    /// As [`Self::preparation`].
    pub fn abort(self, id: KeyspaceId) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        if let Some(prepared) = self.preparation(id)? {
            change.rows.insert(
                key(id),
                Some(rows::encode(&PreparationRecord {
                    is_aborted: true,
                    ..prepared
                })),
            );
        }
        Ok(change)
    }

    /// Drops a load that was aborted. The change is empty for any other.
    ///
    /// # Errors
    /// As [`Self::preparation`].
    pub fn release(self, id: KeyspaceId) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        if self.preparation(id)?.is_some_and(|prepared| prepared.is_aborted) {
            self.discard(id, TenantState::Discarded, &mut change);
            self.end_preparation(id, &mut change);
        }
        Ok(change)
    }
}
