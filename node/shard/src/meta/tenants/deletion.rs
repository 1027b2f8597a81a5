//! A deleted tenant is closed first, and dropped after its grace period.

use super::{TenantChange, TenantError, TenantMap, TenantRecord, TenantState};
use crate::map::{KeyspaceId, KeyspaceState};
use crate::meta::MetaError;
use althing_raft::ids::MemberId;
use althing_store::FREEZE_BIT;
use std::collections::BTreeSet;

/// For how long shards that do not close put a purge off. Suspended ones never close.
const CLOSE_PATIENCE_SECONDS: u64 = 60;

impl TenantMap<'_> {
    pub(super) fn set_state(self, id: KeyspaceId, state: TenantState, change: &mut TenantChange) {
        let tenant = self.tenant(id);
        if tenant.state != state {
            change.put_tenant(id, Some(&TenantRecord { state, ..tenant }));
        }
    }

    /// Hides a tenant, cancels a load into it, and records that its shards are to close.
    ///
    /// # Errors
    /// If there is no such tenant, or it is `default`.
    pub fn delete(self, uid: &str, wall_seconds: u64, grace_seconds: u64) -> Result<TenantChange, TenantError> {
        let id = self.find(uid)?;
        let record = &self.state.keyspaces[&id];
        self.check_stays(&record.name)?;
        self.check_unprepared(&record.name)?;
        let dropped = self.state.drop_keyspace(&record.name)?;
        if dropped.is_empty() {
            return Ok(dropped.into());
        }
        let (mut change, latest) = (TenantChange::default(), wall_seconds.saturating_add(grace_seconds));
        let (purge_at, is_closed) = if let TenantState::Deleted { purge_at, is_closed } = self.tenant(id).state {
            (purge_at.min(latest), is_closed)
        } else {
            if let Some((load, _)) = self.load_into(&record.name) {
                self.discard(load, TenantState::Discarded, &mut change);
            }
            let operation = record.frozen.unwrap_or_else(|| change.new_operation(self.state));
            change.keyspace(self.state, id).frozen = Some(operation & !FREEZE_BIT);
            (latest, false)
        };
        self.set_state(id, TenantState::Deleted { purge_at, is_closed }, &mut change);
        Ok(change)
    }

    /// As [`Self::delete`] by name, without a grace period.
    ///
    /// # Errors
    /// Also if the name is a load's, or that of a tenant in its grace period.
    pub fn delete_named(self, name: &str, wall_seconds: u64) -> Result<TenantChange, TenantError> {
        let (id, _) = self
            .state
            .keyspace(name)
            .ok_or_else(|| MetaError::NoKeyspace { name: name.to_owned() })?;
        let tenant = self.tenant(id);
        if !matches!(tenant.state, TenantState::Deleted { purge_at, .. } if purge_at <= wall_seconds) {
            self.check_visible(name)?;
        }
        self.delete(&tenant.uid, wall_seconds, 0)
    }

    /// The keyspaces of deleted tenants.
    pub fn deleted(self) -> impl Iterator<Item = KeyspaceId> {
        let all = self.rows.all();
        all.filter_map(|(id, tenant)| matches!(tenant.state, TenantState::Deleted { .. }).then_some(id))
    }

    /// The operation with which a deleted tenant's shards have yet to be closed.
    #[must_use]
    pub fn awaited_close(self, id: KeyspaceId) -> Option<u64> {
        let is_open = matches!(self.rows.get(id)?.state, TenantState::Deleted { is_closed: false, .. });
        self.record(id)?.frozen.filter(|_| is_open)
    }

    /// Those of the `silent` members that may be a majority of one of a keyspace's shards. If they are only cut off, they still serve it.
    #[must_use]
    pub fn silent_majority(self, id: KeyspaceId, silent: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
        if silent.is_empty() || self.state.operations.values().any(|operation| operation.keyspace == id) {
            // During an operation, the map does not tell who votes.
            return silent.clone();
        }
        let mut found = BTreeSet::new();
        for shard in self.state.shards.values().filter(|shard| shard.keyspace == id) {
            let holders = shard.replicas.iter().filter(|holder| silent.contains(holder));
            if holders.clone().count() > shard.replicas.len() / 2 {
                found.extend(holders);
            }
        }
        found
    }

    /// As [`Self::advance_deletion_without`], for a caller who knows that no member is cut off.
    #[must_use]
    pub fn advance_deletion(self, id: KeyspaceId, closed: Option<u64>, wall_seconds: u64) -> TenantChange {
        self.advance_deletion_without(&BTreeSet::new(), id, closed, wall_seconds)
    }

    /// Records that a deleted tenant's shards have `closed` with an operation, and drops it if that is due and the `silent` members
    /// cannot serve it.
    #[must_use]
    pub fn advance_deletion_without(
        self,
        silent: &BTreeSet<MemberId>,
        id: KeyspaceId,
        closed: Option<u64>,
        wall_seconds: u64,
    ) -> TenantChange {
        let mut change = TenantChange::default();
        let state = self.rows.get(id).map(|tenant| &tenant.state);
        if let (Some(&TenantState::Deleted { purge_at, is_closed }), Some(record)) = (state, self.record(id)) {
            if record.frozen.is_none_or(|seal| seal & FREEZE_BIT != 0) && self.check_stays(&record.name).is_ok() {
                // A leader of 0.1.0 has thawed it after a downgrade, and clients may have written since.
                self.set_state(id, TenantState::Live, &mut change);
                return change;
            }
            let is_closed = is_closed || closed == record.frozen;
            self.set_state(id, TenantState::Deleted { purge_at, is_closed }, &mut change);
            let is_due = wall_seconds >= purge_at.saturating_add(if is_closed { 0 } else { CLOSE_PATIENCE_SECONDS });
            if is_due && (is_closed || self.silent_majority(id, silent).is_empty()) {
                change.keyspace(self.state, id).state = KeyspaceState::Dropping;
                self.order_erasure(id, &mut change);
            }
        }
        change
    }

    /// Brings a deleted tenant back. The change is empty if it lives.
    ///
    /// # Errors
    /// If it is gone, or being dropped.
    pub fn undelete(self, uid: &str) -> Result<TenantChange, TenantError> {
        let (id, mut change) = (self.find(uid)?, TenantChange::default());
        if self.record(id).is_none() {
            return Err(TenantError::NotFound(format!(
                "tenant {uid} is being purged; only a backup brings it back"
            )));
        }
        if self.tenant(id).state != TenantState::Live {
            self.check_stays(&self.state.keyspaces[&id].name)?;
            change.keyspace(self.state, id).frozen = None;
            self.set_state(id, TenantState::Live, &mut change);
        }
        Ok(change)
    }
}
