//! Tenants: what stays of a keyspace when its data is replaced, and what is being done to it.
//!
//! Their rows lie beside those of the map and change with its version. They are no fields of a [`KeyspaceRecord`], which a leader of
//! an earlier release rewrites whole. [`TenantMap`] checks requests, and turns each into one [`TenantChange`].
//!
//! The meta group decides, and the tenant's shards enforce: [`KeyspaceRecord::frozen`] names the seal that they are to have. With
//! [`FREEZE_BIT`](althing_store::FREEZE_BIT) it stops writes, and without it closes them. The scheduler lifts all other seals.

mod access;
mod closure;
mod deletion;
mod departure;
mod erasure;
mod host_names;
mod level;
mod orders;
mod preparation;
mod rows;
mod staging;
#[cfg(test)]
mod tests;

pub use closure::ClosureRecord;
pub use departure::{DepartureRecord, DepartureState};
pub use erasure::ErasureRecord;
pub use host_names::UndeclaredHosts;
pub use level::{InPlaceProgress, InPlaceRows};
pub use preparation::PreparationRecord;
pub use rows::{LoadFailure, LoadRecord, OrderOutcome, OrderRecord, TenantRecord, TenantRows, TenantState};
pub use staging::{ClosedShards, LoadSpec, load_name};

use crate::map::{KeyspaceId, KeyspaceRecord, KeyspaceState};
use crate::meta::{Counters, KeyspaceSpec, MetaChange, MetaError, MetaState};
use althing_store::ops::Txn;
use bytes::Bytes;
use std::collections::BTreeMap;

/// More elections than a keyspace ever has. Ids only rise, so terms that count from a multiple of the id lie above those of all earlier
/// keyspaces, also of lost ones.
const TERMS_PER_KEYSPACE: u64 = 1_000_000;
/// Most rows that one entry adds or removes for upkeep.
const UPKEEP_ROWS_MAX: usize = 512;

/// Why a request about a tenant was refused. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TenantError {
    /// The map refuses it.
    #[error(transparent)]
    Map(#[from] MetaError),
    /// There is no such tenant or load.
    #[error("{0}")]
    NotFound(String),
    /// The tenant is not as the request expects.
    #[error("{0}")]
    Conflict(String),
    /// It will never succeed.
    #[error("{0}")]
    Invalid(String),
    /// It may succeed later.
    #[error("{0}")]
    NotNow(String),
}

/// A change of the map and of tenants' rows, in one entry.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct TenantChange {
    map: MetaChange,
    rows: BTreeMap<Bytes, Option<Bytes>>,
}

impl From<MetaChange> for TenantChange {
    fn from(map: MetaChange) -> Self {
        Self { map, ..Self::default() }
    }
}

impl TenantChange {
    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.map.is_empty() && self.rows.is_empty()
    }

    /// As [`MetaChange::into_txn`].
    #[must_use]
    pub fn into_txn(self, expected_version: u64) -> Txn {
        let mut txn = self.map.into_txn(expected_version);
        let rows = self.rows.into_iter();
        txn.success
            .extend(rows.map(|(key, value)| super::change::put_or_delete(key, value)));
        txn
    }

    /// Applies it as the meta group does.
    ///
    /// # Panics
    /// Never: this release reads the rows that it writes.
    pub fn apply_to(&self, state: &mut MetaState, rows: &mut TenantRows) {
        state.apply(&self.map);
        for (key, value) in &self.rows {
            rows.set(key, value.as_deref()).expect("invariant: its own rows");
        }
    }

    fn keyspace(&mut self, state: &MetaState, id: KeyspaceId) -> &mut KeyspaceRecord {
        let changed = self.map.keyspaces.entry(id).or_default();
        changed.get_or_insert_with(|| state.keyspaces[&id].clone())
    }

    /// A number for a seal that no earlier one has had.
    fn new_operation(&mut self, state: &MetaState) -> u64 {
        let counters: &mut Counters = self.map.counters.get_or_insert(state.counters);
        counters.next_operation += 1;
        counters.next_operation - 1
    }
}

/// One version of the map, with its tenants.
#[derive(Clone, Copy)]
pub struct TenantMap<'a> {
    state: &'a MetaState,
    rows: &'a TenantRows,
    cluster: u64,
}

impl<'a> TenantMap<'a> {
    /// The tenants of the cluster with this id.
    #[must_use]
    pub fn new(state: &'a MetaState, rows: &'a TenantRows, cluster: u64) -> Self {
        Self { state, rows, cluster }
    }

    /// The map.
    #[must_use]
    pub fn state(self) -> &'a MetaState {
        self.state
    }

    /// The tenant of a keyspace. One that an earlier release has created has no row at first.
    #[must_use]
    pub fn tenant(self, id: KeyspaceId) -> TenantRecord {
        self.rows.get(id).cloned().unwrap_or_else(|| TenantRecord {
            uid: format!("{:016x}-{id}", self.cluster),
            first_uid: None,
            term_floor: 0,
            temporary: false,
            state: TenantState::Live,
            loaded_revision: 0,
            has_moved_in: false,
            earlier_move: None,
            closure: None,
            awaits_home: false,
        })
    }

    /// All tenants that have a name: those that live, and deleted ones.
    pub fn tenants(self) -> impl Iterator<Item = (KeyspaceId, &'a KeyspaceRecord, TenantRecord)> {
        let all = self.state.keyspaces.iter();
        all.map(move |(id, record)| (*id, record, self.tenant(*id)))
            .filter(|(.., tenant)| matches!(tenant.state, TenantState::Live | TenantState::Deleted { .. }))
    }

    /// The keyspace of the tenant with a UID.
    ///
    /// # Errors
    /// If there is none.
    pub fn find(self, uid: &str) -> Result<KeyspaceId, TenantError> {
        let found = self.tenants().find(|(.., tenant)| tenant.uid == uid);
        found
            .map(|(id, ..)| id)
            .ok_or_else(|| TenantError::NotFound(format!("there is no tenant {uid:?}; it may have been purged")))
    }

    /// Refuses the name of a keyspace that is hidden.
    ///
    /// # Errors
    /// If a deleted tenant, one that moves away, or a load has the name.
    pub fn check_visible(self, name: &str) -> Result<(), TenantError> {
        self.check_stays(name)?;
        self.check_not_hidden(name)
    }

    fn check_not_hidden(self, name: &str) -> Result<(), TenantError> {
        let hidden = self.state.keyspace(name);
        let Some((id, _)) = hidden.filter(|(id, record)| self.rows.hides(*id, record)) else {
            return Ok(());
        };
        let TenantRecord { uid, state, .. } = self.tenant(id);
        Err(TenantError::Conflict(
            if matches!(state, TenantState::Deleted { is_closed: false, .. }) {
                format!(
                    "the name {name:?} belongs to the deleted tenant {uid}, whose shards have not closed yet; bring back their holders, or recover from their loss"
                )
            } else if matches!(state, TenantState::Deleted { .. }) {
                format!("the name {name:?} belongs to the deleted tenant {uid}; bring that back, or purge it")
            } else {
                format!("keyspace {name:?} belongs to a load, and changes only with that")
            },
        ))
    }

    fn check_uid(self, uid: &str, owner: Option<KeyspaceId>) -> Result<(), TenantError> {
        match self.find(uid).ok().filter(|other| Some(*other) != owner) {
            None => Ok(()),
            Some(other) => Err(TenantError::Conflict(format!(
                "tenant {uid} has the keyspace {:?} already",
                self.state.keyspaces[&other].name
            ))),
        }
    }

    /// The tenant of the next keyspace. Clients may know its name or port from any earlier one that is gone or `is_replaced`.
    fn next_tenant(self, is_replaced: bool) -> (KeyspaceId, TenantRecord) {
        let id = KeyspaceId(self.state.counters.next_keyspace);
        let is_any_gone = self.state.keyspaces.len() < (id.0 - KeyspaceId::FIRST.0) as usize;
        let mut tenant = self.tenant(id);
        if is_replaced || is_any_gone {
            tenant.term_floor = u64::from(id.0) * TERMS_PER_KEYSPACE;
        }
        (id, tenant)
    }

    /// As [`MetaState::put_keyspace`], with the tenant of a new keyspace. One that is being loaded takes `uid`.
    ///
    /// # Errors
    /// Also if a deleted tenant has the name, or another one the UID.
    pub fn put_keyspace(
        self,
        name: &str,
        spec: &KeyspaceSpec,
        temporary: bool,
        uid: Option<&str>,
    ) -> Result<TenantChange, TenantError> {
        self.check_visible(name)?;
        self.check_unreserved(name, spec.port, None)?;
        let mut change = TenantChange::from(self.state.put_keyspace(name, &self.with_access(name, spec)?)?);
        let present = self.state.keyspace(name).map(|(id, _)| id);
        let (id, mut tenant) = present.map_or_else(|| self.next_tenant(false), |id| (id, self.tenant(id)));
        tenant.temporary |= temporary && present.is_none();
        tenant.awaits_home &= !spec.loading;
        if let Some(uid) = uid.filter(|_| spec.loading) {
            self.check_uid(uid, present)?;
            tenant.adopt(uid, present.is_some());
        }
        if present.is_none() {
            self.close_hosts_for(&tenant, &mut change);
        }
        if present.is_none() || tenant != self.tenant(id) {
            change.put_tenant(id, Some(&tenant));
        }
        Ok(change)
    }

    /// Writes down the UIDs that keyspaces lack, because a recovery changes the cluster's id. Removes the rows of keyspaces that are
    /// gone, and sets the platform's token if there is none.
    #[must_use]
    pub fn upkeep(self, wall_seconds: u64, new_token: impl FnOnce() -> Option<String>) -> TenantChange {
        let mut change = TenantChange::default();
        let lacking = self.state.keyspaces.keys().filter(|id| self.rows.get(**id).is_none());
        for id in lacking.take(UPKEEP_ROWS_MAX) {
            change.put_tenant(*id, Some(&self.tenant(*id)));
        }
        let gone = self.rows.all().filter(|(id, tenant)| {
            let is_kept = matches!(tenant.state, TenantState::Failed { until, .. } if wall_seconds < until);
            !is_kept && !self.state.keyspaces.contains_key(id)
        });
        for (id, _) in gone.take(UPKEEP_ROWS_MAX / 2) {
            change.put_tenant(id, None);
            self.order_erasure_of_copy(id, wall_seconds, &mut change);
        }
        if self.rows.platform_token().is_none()
            && let Some(token) = new_token()
        {
            change.put_platform_token(token);
        }
        change
    }

    /// A keyspace, unless it is being dropped.
    fn record(self, id: KeyspaceId) -> Option<&'a KeyspaceRecord> {
        let record = self.state.keyspaces.get(&id);
        record.filter(|record| record.state != KeyspaceState::Dropping)
    }
}
