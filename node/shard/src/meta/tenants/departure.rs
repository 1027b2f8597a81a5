//! A tenant leaves for another cluster: it is frozen, closed, and handed over by one entry. `althing_admin::migration` has the protocol.

use super::orders::check_text;
use super::rows::MIGRATIONS;
use super::{TenantChange, TenantError, TenantMap, TenantState};
use crate::map::{KeyspaceId, KeyspaceState};
use crate::meta::rows;
use althing_store::FREEZE_BIT;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Names of tenants that have left. Every member keeps them in memory.
const DEPARTURES_MAX: usize = 10_000;
/// For how long the closed shards stay after the move: watches get their last progress notification from them.
const LINGER_SECONDS: u64 = 5;
/// A freeze of this age has outlasted a loss of its cluster. Twice the longest freeze, with an election in between, is less.
const IN_DOUBT_SECONDS: u64 = 30;

/// A tenant that leaves, or has left.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DepartureRecord {
    /// Name of its keyspace.
    pub keyspace: String,
    /// Its id.
    pub id: KeyspaceId,
    /// The tenant's UID.
    pub uid: String,
    /// The load at the target.
    pub to: String,
    /// Name of the target.
    pub to_name: String,
    /// That of its seal, without [`FREEZE_BIT`].
    pub operation: u64,
    /// How far it is.
    pub state: DepartureState,
    /// The leader's time of day at the freeze, in seconds since 1970. Earlier builds record none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    frozen_at: Option<u64>,
}

impl DepartureRecord {
    /// Whether a person may have let the target serve by now, so that the freeze must not expire.
    #[must_use]
    pub fn is_in_doubt(&self, wall_seconds: u64) -> bool {
        let age = self.frozen_at.map_or(0, |at| at.abs_diff(wall_seconds));
        self.state == DepartureState::Frozen && age >= IN_DOUBT_SECONDS
    }
}

/// How far a departure is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DepartureState {
    /// It may still be thawed.
    Frozen,
    /// It never serves here again, and keeps its keys until the target has confirmed.
    HandedOver,
    /// The target has it.
    Moved,
}

/// All that stays of the tenants that have left and whose names are free again.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ForgottenDepartures {
    highest_id: KeyspaceId,
}

fn forgotten_key() -> Bytes {
    format!("{MIGRATIONS}forgotten").into()
}

fn key(name: &str) -> Bytes {
    format!("{MIGRATIONS}departures/{name}").into()
}

fn put(change: &mut TenantChange, departure: DepartureRecord, state: DepartureState) {
    change.rows.insert(
        key(&departure.keyspace),
        Some(rows::encode(&DepartureRecord { state, ..departure })),
    );
}

impl TenantMap<'_> {
    /// That of a name.
    ///
    /// # Errors
    /// If its row is of a newer format.
    pub fn departure(self, name: &str) -> Result<Option<DepartureRecord>, TenantError> {
        let row = self.rows.migrations.get_key_value(&key(name));
        let found: Option<DepartureRecord> = row.map(|(key, value)| rows::decode(key, value)).transpose()?;
        // A leader of an earlier release may have thawed or deleted the tenant.
        let is_frozen = |found: &DepartureRecord| {
            let seal = self.record(found.id).and_then(|record| record.frozen);
            seal.is_some_and(|seal| seal & !FREEZE_BIT == found.operation)
                && self.tenant(found.id).state == TenantState::Live
        };
        Ok(found.filter(|found| found.state != DepartureState::Frozen || is_frozen(found)))
    }

    /// All that can be read.
    pub fn departures(self) -> impl Iterator<Item = DepartureRecord> {
        let prefix = key("");
        self.rows.migrations.keys().filter_map(move |key| {
            self.departure(std::str::from_utf8(key.strip_prefix(&prefix[..])?).ok()?)
                .ok()?
        })
    }

    /// The highest id of a keyspace that has left, and of which no departure tells any more.
    ///
    /// # Errors
    /// If its row is of a newer format.
    pub fn highest_forgotten(self) -> Result<Option<KeyspaceId>, TenantError> {
        let row = self.rows.migrations.get_key_value(&forgotten_key());
        let found: Option<ForgottenDepartures> = row.map(|(key, value)| rows::decode(key, value)).transpose()?;
        Ok(found.map(|found| found.highest_id))
    }

    fn departure_in(self, name: &str, operation: u64, state: DepartureState) -> Option<DepartureRecord> {
        self.departure(name)
            .ok()?
            .filter(|found| (found.operation, found.state) == (operation, state))
    }

    pub(super) fn check_stays(self, name: &str) -> Result<(), TenantError> {
        let Some(DepartureRecord {
            uid, to_name, state, ..
        }) = self.departure(name)?
        else {
            return Ok(());
        };
        Err(match state {
            DepartureState::Frozen => TenantError::NotNow(format!(
                "keyspace {name:?} is switching to cluster {to_name}; if its migration has stopped, run that again"
            )),
            DepartureState::HandedOver => TenantError::Conflict(format!(
                "tenant {uid} of keyspace {name:?} was handed over to cluster {to_name}; finish its migration"
            )),
            DepartureState::Moved => TenantError::Conflict(format!(
                "tenant {uid} of keyspace {name:?} has moved to cluster {to_name}; to use its name for another, purge it here"
            )),
        })
    }

    pub(super) fn end_departure(self, name: &str, change: &mut TenantChange) {
        if self.rows.migrations.contains_key(&key(name)) {
            change.rows.insert(key(name), None);
        }
    }

    /// Records that a keyspace is to refuse all changes, because it moves `to` a load. `from` is the state id of what was copied.
    ///
    /// # Errors
    /// If the name has another keyspace by now, or something else is being done to it.
    pub fn begin_departure(
        self,
        name: &str,
        from: &str,
        to: &str,
        to_name: &str,
        wall_seconds: u64,
    ) -> Result<TenantChange, TenantError> {
        check_text("to", to)?;
        check_text("toName", to_name)?;
        if self.departure(name)?.is_some_and(|found| found.to == to) {
            return Ok(TenantChange::default());
        }
        self.check_visible(name)?;
        let copied = self
            .state
            .keyspace(name)
            .filter(|(id, _)| from == format!("{:016x}-{id}", self.cluster));
        let Some((id, record)) = copied else {
            return Err(TenantError::Invalid(format!(
                "keyspace {name:?} was dropped or replaced since it was copied"
            )));
        };
        if self.state.is_default(id) {
            return Err(TenantError::Invalid(format!(
                "keyspace {name:?} is the cluster's own, and stays"
            )));
        }
        if self.rows.migrations.len() >= DEPARTURES_MAX {
            return Err(TenantError::Invalid(format!(
                "{DEPARTURES_MAX} tenants have left this cluster; purge some of them here"
            )));
        }
        if record.frozen.is_some() || self.load_into(name).is_some() {
            return Err(TenantError::NotNow(format!(
                "keyspace {name:?} is frozen, or being rolled back"
            )));
        }
        let mut change = TenantChange::from(self.state.freeze_keyspace(name)?);
        let departure = DepartureRecord {
            keyspace: name.to_owned(),
            id,
            uid: self.tenant(id).uid,
            to: to.to_owned(),
            to_name: to_name.to_owned(),
            operation: change.keyspace(self.state, id).frozen.unwrap_or_default() & !FREEZE_BIT,
            state: DepartureState::Frozen,
            frozen_at: Some(wall_seconds),
        };
        put(&mut change, departure, DepartureState::Frozen);
        Ok(change)
    }

    /// Ends the freeze or close of this operation, and so excludes its handover.
    #[must_use]
    pub fn thaw_departure(self, name: &str, operation: u64) -> TenantChange {
        let mut change = TenantChange::default();
        if let Some(frozen) = self.departure_in(name, operation, DepartureState::Frozen) {
            change.keyspace(self.state, frozen.id).frozen = None;
            self.end_departure(name, &mut change);
        }
        change
    }

    /// Thaws a freeze that has lasted too long, unless it is in doubt.
    #[must_use]
    pub fn expire_departure(self, name: &str, operation: u64, wall_seconds: u64) -> TenantChange {
        match self.departure_in(name, operation, DepartureState::Frozen) {
            Some(frozen) if frozen.is_in_doubt(wall_seconds) => TenantChange::default(),
            Some(_) | None => self.thaw_departure(name, operation),
        }
    }

    /// Records that the shards which this operation has frozen are to close.
    #[must_use]
    pub fn close_departure(self, name: &str, operation: u64) -> TenantChange {
        let mut change = TenantChange::default();
        if let Some(frozen) = self.departure_in(name, operation, DepartureState::Frozen) {
            change.keyspace(self.state, frozen.id).frozen = Some(operation);
        }
        change
    }

    /// Hands over a tenant all of whose shards have closed with this operation. To earlier releases it looks deleted.
    #[must_use]
    pub fn hand_over(self, name: &str, operation: u64) -> TenantChange {
        let mut change = TenantChange::default();
        let frozen = self.departure_in(name, operation, DepartureState::Frozen);
        if let Some(closed) = frozen.filter(|frozen| self.state.keyspaces[&frozen.id].frozen == Some(operation)) {
            self.set_state(
                closed.id,
                TenantState::Deleted {
                    purge_at: u64::MAX,
                    is_closed: true,
                },
                &mut change,
            );
            put(&mut change, closed, DepartureState::HandedOver);
        }
        change
    }

    /// Lets the keys go of a tenant that its target has.
    #[must_use]
    pub fn confirm_departure(self, name: &str, operation: u64, wall_seconds: u64) -> TenantChange {
        let mut change = TenantChange::default();
        if let Some(handed) = self.departure_in(name, operation, DepartureState::HandedOver) {
            self.set_state(
                handed.id,
                TenantState::Deleted {
                    purge_at: wall_seconds + LINGER_SECONDS,
                    is_closed: true,
                },
                &mut change,
            );
            put(&mut change, handed, DepartureState::Moved);
        }
        change
    }

    /// Frees the name of a tenant that has moved.
    ///
    /// # Errors
    /// Until its target has confirmed.
    pub fn forget_departure(self, name: &str, operation: u64) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        let Some(moved) = self.departure_in(name, operation, DepartureState::Moved) else {
            return self.check_stays(name).map(|()| change);
        };
        if self.record(moved.id).is_some() {
            change.keyspace(self.state, moved.id).state = KeyspaceState::Dropping;
        }
        if self.highest_forgotten()? < Some(moved.id) {
            let forgotten = ForgottenDepartures { highest_id: moved.id };
            change.rows.insert(forgotten_key(), Some(rows::encode(&forgotten)));
        }
        self.end_departure(name, &mut change);
        Ok(change)
    }
}
