//! A tenant whose home passes to another site: `althing_admin::closure` has the protocol.

use super::{TenantChange, TenantError, TenantMap, TenantRecord, TenantState};
use crate::map::{FeatureLevel, KeyspaceId, KeyspaceRecord, KeyspaceState, RetainedHistory};
use crate::meta::{Counters, KeyspaceSpec};
use althing_store::FREEZE_BIT;
use althing_store::partition::RevisionSource;
use serde::{Deserialize, Serialize};

/// For how long keys with unsaved writes are kept: the default grace period of a deletion.
const UNSAVED_KEPT_SECONDS: u64 = 7 * 86_400;
/// What stays of a name in that of its unsaved keys.
const UNSAVED_STEM_CHARS: usize = 40;

/// Why a keyspace is frozen, or closed with its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClosureRecord {
    /// Of the tenant's record in the backup location.
    pub generation: u64,
    /// That of its seal, without [`FREEZE_BIT`].
    pub operation: u64,
    /// In seconds since 1970; `None` while it is only frozen.
    pub closed_at: Option<u64>,
    /// Its last revision, if that is saved.
    pub saved_revision: Option<i64>,
    /// Whether it is frozen for a home that may serve already, and so must never thaw.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fenced: bool,
}

impl ClosureRecord {
    /// Until when its keys are kept, if it is closed with writes that no backup has.
    #[must_use]
    pub fn unsaved_until(self) -> Option<u64> {
        let closed_at = self.closed_at.filter(|_| self.saved_revision.is_none())?;
        Some(closed_at + UNSAVED_KEPT_SECONDS)
    }
}

impl TenantMap<'_> {
    /// That of a keyspace, unless its freeze has been ended by other means.
    #[must_use]
    pub fn closure(self, id: KeyspaceId) -> Option<ClosureRecord> {
        let (tenant, record) = (self.rows.get(id)?, self.record(id)?);
        let is_frozen = |closure: &ClosureRecord| {
            tenant.state == TenantState::Live && record.frozen.map(|seal| seal & !FREEZE_BIT) == Some(closure.operation)
        };
        tenant
            .closure
            .filter(|closure| closure.closed_at.is_some() || is_frozen(closure))
    }

    fn frozen_closure(self, id: KeyspaceId, operation: u64) -> Option<ClosureRecord> {
        self.closure(id)
            .filter(|closure| closure.closed_at.is_none() && closure.operation == operation)
    }

    fn kept_closure(self, id: KeyspaceId, generation: u64) -> Option<ClosureRecord> {
        let closure = self.closure(id).filter(|_| self.tenant(id).state == TenantState::Live);
        closure.filter(|closure| closure.closed_at.is_some() && closure.generation == generation)
    }

    fn put_closure(self, id: KeyspaceId, closure: Option<ClosureRecord>, change: &mut TenantChange) {
        let tenant = self.tenant(id);
        change.put_tenant(id, Some(&TenantRecord { closure, ..tenant }));
    }

    /// Refuses a step for another keyspace than that of the name.
    ///
    /// # Errors
    /// Also if the tenant is deleted or moves, or members of an earlier release would not keep it closed.
    pub fn check_closable(self, name: &str, id: KeyspaceId) -> Result<(), TenantError> {
        self.check_visible(name)?;
        if self.level() < FeatureLevel::CLOSED {
            let why = format!("members of an earlier release cannot close keyspace {name:?}; finish the upgrade");
            return Err(TenantError::Invalid(why));
        }
        if self.record(id).is_none_or(|record| record.name != name) {
            return Err(TenantError::Invalid(format!(
                "keyspace {name:?} was dropped or replaced"
            )));
        }
        Ok(())
    }

    /// A load would open the keyspace again.
    fn discard_load_into(self, id: KeyspaceId, change: &mut TenantChange) -> Result<(), TenantError> {
        let name = &self.state.keyspaces[&id].name;
        self.check_unprepared(name)?;
        if let Some((load, _)) = self.load_into(name) {
            self.discard(load, TenantState::Discarded, change);
        }
        Ok(())
    }

    /// Records that a keyspace is to refuse all changes. A fence takes over the freeze of an earlier generation.
    ///
    /// # Errors
    /// If it does not serve, or something else is being done to it.
    pub fn begin_closure(self, id: KeyspaceId, generation: u64, is_fenced: bool) -> Result<TenantChange, TenantError> {
        let (record, mut change) = (&self.state.keyspaces[&id], TenantChange::default());
        if let Some(present) = self.closure(id) {
            if present.generation == generation {
                return Ok(change);
            }
            if is_fenced && present.closed_at.is_none() && present.generation < generation {
                let fenced = ClosureRecord {
                    generation,
                    is_fenced,
                    ..present
                };
                self.put_closure(id, Some(fenced), &mut change);
                return Ok(change);
            }
        }
        if record.frozen.is_some() || self.load_into(&record.name).is_some() {
            let why = format!("keyspace {:?} is frozen, or being rolled back", record.name);
            return Err(TenantError::NotNow(why));
        }
        change = self.state.freeze_keyspace(&record.name)?.into();
        let closure = ClosureRecord {
            generation,
            operation: change.keyspace(self.state, id).frozen.unwrap_or_default() & !FREEZE_BIT,
            closed_at: None,
            saved_revision: None,
            is_fenced,
        };
        self.put_closure(id, Some(closure), &mut change);
        Ok(change)
    }

    /// Records that the shards which this operation has frozen are to close.
    #[must_use]
    pub fn seal_closure(self, id: KeyspaceId, operation: u64) -> TenantChange {
        let mut change = TenantChange::default();
        if self.frozen_closure(id, operation).is_some() {
            change.keyspace(self.state, id).frozen = Some(operation);
        }
        change
    }

    /// Ends the freeze of this operation unsaved: the keyspace thaws, or closes if it is fenced.
    ///
    /// # Errors
    /// As [`Self::end_closure`].
    pub fn abandon_closure(
        self,
        id: KeyspaceId,
        operation: u64,
        wall_seconds: u64,
    ) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        match self.frozen_closure(id, operation) {
            Some(frozen) if frozen.is_fenced => return self.force_closure(id, frozen.generation, wall_seconds),
            Some(_) => {
                change.keyspace(self.state, id).frozen = None;
                self.put_closure(id, None, &mut change);
            }
            None => {}
        }
        Ok(change)
    }

    fn keep_closed(
        self,
        id: KeyspaceId,
        closure: ClosureRecord,
        mut change: TenantChange,
    ) -> Result<TenantChange, TenantError> {
        self.discard_load_into(id, &mut change)?;
        let record = change.keyspace(self.state, id);
        (record.loading, record.frozen) = (true, Some(closure.operation));
        self.put_closure(id, Some(closure), &mut change);
        Ok(change)
    }

    /// Closes a keyspace all of whose shards have closed with this operation, and have no later write than `saved_revision`.
    ///
    /// # Errors
    /// If a migration into it is switching.
    pub fn end_closure(
        self,
        id: KeyspaceId,
        operation: u64,
        saved_revision: i64,
        wall_seconds: u64,
    ) -> Result<TenantChange, TenantError> {
        let is_sealed = self.record(id).is_some_and(|record| record.frozen == Some(operation));
        let Some(frozen) = self.frozen_closure(id, operation).filter(|_| is_sealed) else {
            return Ok(TenantChange::default());
        };
        let closed = ClosureRecord {
            closed_at: Some(wall_seconds),
            saved_revision: Some(saved_revision),
            is_fenced: false,
            ..frozen
        };
        self.keep_closed(id, closed, TenantChange::default())
    }

    /// Closes a keyspace that serves, whatever its shards do. The caller then seals them.
    ///
    /// # Errors
    /// As [`Self::end_closure`].
    pub fn force_closure(
        self,
        id: KeyspaceId,
        generation: u64,
        wall_seconds: u64,
    ) -> Result<TenantChange, TenantError> {
        let (record, mut change) = (&self.state.keyspaces[&id], TenantChange::default());
        if record.loading {
            return Ok(change);
        }
        let seal = record.frozen.unwrap_or_else(|| change.new_operation(self.state));
        let closed = ClosureRecord {
            generation,
            operation: seal & !FREEZE_BIT,
            closed_at: Some(wall_seconds),
            saved_revision: None,
            is_fenced: false,
        };
        self.keep_closed(id, closed, change)
    }

    /// As [`Self::put_keyspace`], but a new keyspace is closed until [`Self::open`].
    ///
    /// # Errors
    /// As [`Self::put_keyspace`].
    pub fn put_awaiting_home(self, name: &str, spec: &KeyspaceSpec) -> Result<TenantChange, TenantError> {
        // Members of an earlier release could not open it.
        let awaits_home = self.state.keyspace(name).is_none() && self.level() >= FeatureLevel::CLOSED;
        let spec = KeyspaceSpec {
            loading: awaits_home,
            ..spec.clone()
        };
        let mut change = self.put_keyspace(name, &spec, false, None)?;
        if awaits_home {
            let (id, tenant) = self.next_tenant(false);
            change.put_tenant(id, Some(&TenantRecord { awaits_home, ..tenant }));
        }
        Ok(change)
    }

    /// Has a keyspace serve empty that awaits its home, unless a load into it has begun.
    #[must_use]
    pub fn open(self, id: KeyspaceId) -> TenantChange {
        let (mut change, mut tenant) = (TenantChange::default(), self.tenant(id));
        if std::mem::take(&mut tenant.awaits_home) && self.load_into(&self.state.keyspaces[&id].name).is_none() {
            change.keyspace(self.state, id).loading = false;
            change.put_tenant(id, Some(&tenant));
        }
        change
    }

    /// Has a keyspace serve again that was closed for this generation.
    ///
    /// # Errors
    /// As [`Self::end_closure`].
    pub fn reopen(self, id: KeyspaceId, generation: u64) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        if self.kept_closure(id, generation).is_some() {
            self.discard_load_into(id, &mut change)?;
            let record = change.keyspace(self.state, id);
            (record.loading, record.frozen) = (false, None);
            self.put_closure(id, None, &mut change);
        }
        Ok(change)
    }

    /// Frees the name, the port and the UID of a closed keyspace, and makes it a deleted tenant of its own.
    pub(super) fn keep_as_deleted(self, id: KeyspaceId, purge_at: u64, change: &mut TenantChange) {
        let name = &self.state.keyspaces[&id].name;
        let stem = &name[..name.len().min(UNSAVED_STEM_CHARS)];
        let is_free = |name: &String| {
            self.state.keyspace(name).is_none() && self.load_into(name).is_none() && self.check_stays(name).is_ok()
        };
        let mut names = (id.0..).map(|number| format!("{stem}-unsaved-{number}"));
        let record = change.keyspace(self.state, id);
        record.name = names.find(is_free).expect("invariant: a cluster has few names");
        (record.port, record.loading) = (None, false);
        // No keyspace gets this id, so no other tenant gets its UID.
        let (unused, born) = self.next_tenant(false);
        let tenant = TenantRecord {
            uid: born.uid,
            first_uid: None,
            state: TenantState::Deleted {
                purge_at,
                is_closed: false,
            },
            closure: None,
            ..self.tenant(id)
        };
        change.put_tenant(id, Some(&tenant));
        change.map.counters.get_or_insert(self.state.counters).next_keyspace = unused.0 + 1;
    }

    /// Puts a closed keyspace without keys in the place of one that was closed for this generation.
    ///
    /// # Errors
    /// As [`Self::end_closure`].
    pub fn discard_closed(self, id: KeyspaceId, generation: u64) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        if self.kept_closure(id, generation).is_none() {
            return Ok(change);
        }
        self.discard_load_into(id, &mut change)?;
        let (kept, before, (next, born)) = (&self.state.keyspaces[&id], self.tenant(id), self.next_tenant(true));
        let empty = KeyspaceRecord {
            source: RevisionSource::Dense,
            sequencer: None,
            state: KeyspaceState::Creating,
            full: false,
            frozen: None,
            retained: kept.retained.as_ref().map(|past| RetainedHistory {
                seconds: past.seconds,
                ..RetainedHistory::default()
            }),
            ..kept.clone()
        };
        let tenant = TenantRecord {
            uid: before.uid,
            first_uid: before.first_uid,
            ..born
        };
        self.drop_replaced(id, &mut change);
        change.put_tenant(next, Some(&tenant));
        change.map.keyspaces.insert(next, Some(empty));
        change.map.counters = Some(Counters {
            next_keyspace: next.0 + 1,
            default_loads: self.state.counters.default_loads + u32::from(kept.is_default()),
            ..self.state.counters
        });
        Ok(change)
    }
}
