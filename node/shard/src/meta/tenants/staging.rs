//! Staged loads: stage, freeze, close, swap. Each step is one entry, and each way back excludes the swap.

use super::orders::{check_text, spent};
use super::{
    ClosureRecord, DepartureRecord, DepartureState, LoadFailure, LoadRecord, OrderOutcome, OrderRecord, TenantChange,
    TenantError, TenantMap, TenantRecord, TenantState,
};
use crate::map::{FeatureLevel, KeyspaceId, KeyspaceRecord, KeyspaceState, RetainedHistory, Work};
use crate::meta::{Counters, KeyspaceSpec};
use crate::scheduler::Observed;
use althing_store::FREEZE_BIT;
use althing_store::partition::RevisionSource;

/// Most loads of a cluster at a time, without standbys. None counts towards [`KEYSPACES_MAX`](crate::meta::KEYSPACES_MAX).
const LOADS_MAX: usize = 16;
/// For how long the cause of a failure is kept.
const FAILURE_SECONDS: u64 = 120;
/// By how much a load may exceed its quota until it has ended: history that awaits its compaction.
const HISTORY_BYTES_MAX: u64 = 256 << 20;
/// What a load leaves free of a volume, unless it is smaller itself: about what it writes between two reports.
const VOLUME_MARGIN_BYTES: u64 = 128 << 20;
/// The same for the key index, as a part of its budget.
const INDEX_MARGIN_PARTS: u64 = 16;

/// The name of a keyspace while it is staged. No user can choose it.
#[must_use]
pub fn load_name(id: KeyspaceId) -> String {
    format!("_load-{id}")
}

/// A request for a load.
#[derive(Clone, Debug, Default)]
pub struct LoadSpec {
    /// Name of the keyspace.
    pub keyspace: String,
    /// The keyspace that has it.
    pub replaces: Option<KeyspaceId>,
    /// The same key finds the same load.
    pub key: String,
    /// The settings if it replaces none.
    pub layout: KeyspaceSpec,
    /// The tenant that it brings back.
    pub uid: Option<String>,
    /// The id and the holder of its order.
    pub order: Option<(String, String)>,
    /// Whether the tenant moves here, which it may also do after it has left.
    pub is_move: bool,
    /// Whether its keys needed a login at their source.
    pub needs_login: bool,
    /// [`LoadRecord::standby_of`].
    pub standby_of: Option<String>,
}

/// What has become of the shards that a load replaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClosedShards {
    /// All are sealed with this operation, and have no write that may not be replaced.
    All(u64),
    /// Some may be open.
    Unknown,
}

/// The shards of `data`, with the name and the settings of `settings`.
fn with_settings(data: &KeyspaceRecord, settings: &KeyspaceRecord) -> KeyspaceRecord {
    KeyspaceRecord {
        source: data.source,
        sequencer: data.sequencer,
        state: data.state,
        full: false,
        loading: false,
        frozen: None,
        retained: settings.retained.as_ref().map(|past| RetainedHistory {
            seconds: past.seconds,
            ..RetainedHistory::default()
        }),
        ..settings.clone()
    }
}

impl<'a> TenantMap<'a> {
    /// All loads under way.
    pub fn loads(self) -> impl Iterator<Item = (KeyspaceId, &'a LoadRecord)> {
        self.rows.all().filter_map(move |(id, tenant)| {
            let TenantState::Staged(load) = &tenant.state else {
                return None;
            };
            self.record(id).map(|_| (id, &**load))
        })
    }

    /// The load that is to get a name.
    #[must_use]
    pub fn load_into(self, name: &str) -> Option<(KeyspaceId, &'a LoadRecord)> {
        self.loads().find(|(_, load)| load.wanted.name == name)
    }

    /// A load under way.
    ///
    /// # Errors
    /// Why there is none.
    pub fn load(self, id: KeyspaceId) -> Result<&'a LoadRecord, TenantError> {
        match self.rows.get(id).map(|tenant| &tenant.state) {
            Some(TenantState::Staged(load)) if self.record(id).is_some() => Ok(load),
            Some(TenantState::Failed { cause, .. }) => Err(TenantError::Invalid(cause.to_string())),
            Some(_) | None => Err(TenantError::NotFound(format!(
                "load {id} is not under way: it was cancelled, has expired, or has given way to another"
            ))),
        }
    }

    pub(super) fn check_target(self, name: &str, replaces: Option<KeyspaceId>) -> Result<(), TenantError> {
        self.check_not_hidden(name)?;
        let present = self.state.keyspace(name).map(|(id, _)| id);
        if present == replaces && present.is_none_or(|id| self.record(id).is_some()) {
            return Ok(());
        }
        Err(TenantError::Conflict(format!(
            "keyspace {name:?} was created, dropped or replaced meanwhile; this load has changed nothing"
        )))
    }

    /// The name and the settings that a load would get now.
    fn settings(self, load: &'a LoadRecord) -> &'a KeyspaceRecord {
        load.replaces.and_then(|id| self.record(id)).unwrap_or(&load.wanted)
    }

    /// Creates the hidden keyspace of a load. Another load into the same name gives way if it `is_idle`.
    ///
    /// # Errors
    /// If the keyspace or the order is not as expected, an upgrade is under way, or other loads have to end first.
    pub fn stage(self, spec: &LoadSpec, is_idle: impl Fn(KeyspaceId) -> bool) -> Result<TenantChange, TenantError> {
        let name = &spec.keyspace;
        let is_default = name == KeyspaceId::DEFAULT_NAME;
        if is_default && spec.is_move {
            return Err(TenantError::Invalid(format!(
                "keyspace {name:?} is the cluster's own, and stays"
            )));
        }
        check_text("key", &spec.key)?;
        if let Some((id, holder)) = &spec.order
            && self.open_order(name, id, spec.replaces)?.holder != *holder
        {
            return Err(spent(name, id));
        }
        let returns =
            |left: DepartureRecord| spec.is_move && left.state == DepartureState::Moved && Some(left.uid) == spec.uid;
        if !self.departure(name)?.is_some_and(returns) {
            self.check_stays(name)?;
        } else if self.state.keyspace(name).is_some() {
            return Err(TenantError::NotNow(format!(
                "the former keys of {name:?} are still being dropped"
            )));
        }
        self.check_target(name, spec.replaces)?;
        let (order, mut change) = (spec.order.clone().map(|(id, _)| id), TenantChange::default());
        // Members below that level take the first keyspace for `default`.
        if is_default && self.level() < FeatureLevel::CLOSED {
            return Err(TenantError::Invalid(format!(
                "members of an earlier release cannot replace keyspace {name:?}; finish the upgrade"
            )));
        }
        if let Some(source) = &spec.standby_of {
            check_text("standbyOf", source)?;
            let is_closed = spec.replaces.is_some_and(|id| self.state.keyspaces[&id].loading);
            if !is_closed || self.level() < FeatureLevel::CLOSED {
                return Err(TenantError::Invalid(format!(
                    "keyspace {name:?} is not closed, or members run an earlier release; it can be no standby"
                )));
            }
        }
        let brief = || self.loads().filter(|(_, load)| load.standby_of.is_none());
        let rivals: Vec<KeyspaceId> = match self.load_into(name) {
            Some((_, load)) if (&load.key, load.replaces, &load.order) == (&spec.key, spec.replaces, &order) => {
                return Ok(change);
            }
            Some((id, _)) => vec![id],
            None if spec.standby_of.is_none() && brief().count() >= LOADS_MAX => brief().map(|(id, _)| id).collect(),
            None => Vec::new(),
        };
        let gives_way = |rival: &&KeyspaceId| {
            let is_standby = self.load(**rival).is_ok_and(|load| load.standby_of.is_some());
            (is_standby || is_idle(**rival)) && !self.is_prepared(**rival)
        };
        if let Some(idle) = rivals.iter().find(gives_way) {
            self.discard(*idle, TenantState::Discarded, &mut change);
        } else if !rivals.is_empty() {
            return Err(TenantError::NotNow(format!(
                "another load into keyspace {name:?} is under way, or {LOADS_MAX} in the cluster; wait for it, or stop it"
            )));
        }
        let (id, mut tenant) = self.next_tenant(spec.replaces.is_some());
        let is_arrival = spec.is_move || spec.standby_of.is_some() && !is_default;
        let wanted = if let Some(replaced) = spec.replaces {
            let before = self.tenant(replaced);
            tenant.earlier_move = before.moved_in().filter(|_| !is_arrival);
            TenantRecord {
                uid: tenant.uid,
                first_uid: tenant.first_uid,
                temporary: tenant.temporary,
                has_moved_in: tenant.has_moved_in,
                ..
            } = before;
            self.state.keyspaces[&replaced].clone()
        } else {
            let layout = self.with_access(name, &spec.layout)?;
            let created = self.state.put_keyspace(name, &layout)?.keyspaces.remove(&id);
            created.flatten().expect("invariant: a new name gets the next id")
        };
        if let Some(uid) = &spec.uid {
            tenant.adopt(uid, spec.replaces.is_some());
        }
        tenant.has_moved_in |= is_arrival;
        self.check_uid(&tenant.uid, spec.replaces)?;
        let hidden = KeyspaceRecord {
            name: load_name(id),
            source: RevisionSource::Dense,
            sequencer: None,
            port: None,
            quota_bytes: None,
            full: false,
            loading: true,
            frozen: None,
            client_authorities: None,
            retained: None,
            state: KeyspaceState::Creating,
            ..wanted.clone()
        };
        tenant.state = TenantState::Staged(Box::new(LoadRecord {
            wanted,
            replaces: spec.replaces,
            key: spec.key.clone(),
            order,
            freeze: None,
            is_forced: false,
            needs_login: spec.needs_login,
            standby_of: spec.standby_of.clone(),
        }));
        change.put_tenant(id, Some(&tenant));
        change.map.keyspaces.insert(id, Some(hidden));
        change.map.counters = Some(Counters {
            next_keyspace: id.0 + 1,
            default_loads: self.state.counters.default_loads + u32::from(is_default),
            ..self.state.counters
        });
        Ok(change)
    }

    /// Records that the shards of a load have all keys, and this revision.
    ///
    /// # Errors
    /// If it is not under way.
    pub fn end_load(self, id: KeyspaceId, revision: i64) -> Result<TenantChange, TenantError> {
        self.load(id)?;
        let (mut tenant, mut change) = (self.tenant(id), TenantChange::default());
        if tenant.loaded_revision < revision {
            tenant.loaded_revision = revision;
            change.put_tenant(id, Some(&tenant));
        }
        Ok(change)
    }

    /// The keyspace that a load has frozen or closed, and its seal.
    #[must_use]
    pub fn seal_of(self, load: &LoadRecord) -> Option<(KeyspaceId, u64)> {
        let seal = self.record(load.replaces?)?.frozen?;
        (seal & !FREEZE_BIT == load.freeze?).then_some((load.replaces?, seal))
    }

    /// Records that the keyspace which a load replaces is to refuse writes. It takes over a freeze that is there.
    ///
    /// # Errors
    /// If the load has not ended, or that keyspace's shards are changing.
    pub fn freeze(self, id: KeyspaceId, is_forced: bool) -> Result<TenantChange, TenantError> {
        let (mut load, mut change) = (self.check_swap(id)?.clone(), TenantChange::default());
        if is_forced && load.order.is_none() {
            return Err(TenantError::Invalid(
                "only a load with an order can be forced".to_owned(),
            ));
        }
        let Some(replaced) = load.replaces else {
            return Ok(change);
        };
        let record = &self.state.keyspaces[&replaced];
        let mut operations = self.state.operations.values();
        let is_changing = record.state != KeyspaceState::Active
            || operations.any(|one| one.keyspace == replaced && !matches!(one.work, Work::Move { .. }));
        if is_changing && !is_forced && !record.loading {
            return Err(TenantError::NotNow(format!(
                "the shards of keyspace {:?} are being created, split or merged",
                record.name
            )));
        }
        // A closed shard is never frozen again under the same number: a late command of the close would open it.
        let seal = record.frozen.filter(|seal| seal & FREEZE_BIT != 0).unwrap_or_else(|| {
            let seal = change.new_operation(self.state) | FREEZE_BIT;
            change.keyspace(self.state, replaced).frozen = Some(seal);
            seal
        });
        (load.freeze, load.is_forced) = (Some(seal & !FREEZE_BIT), is_forced);
        self.set_state(id, TenantState::Staged(Box::new(load)), &mut change);
        Ok(change)
    }

    /// Records that the keyspace which a load has frozen is to close. The change is empty if the freeze has ended.
    ///
    /// # Errors
    /// If the swap would be refused.
    pub fn close(self, id: KeyspaceId) -> Result<TenantChange, TenantError> {
        let mut change = TenantChange::default();
        let frozen = self.seal_of(self.check_swap(id)?);
        if let Some((replaced, seal)) = frozen.filter(|(_, seal)| seal & FREEZE_BIT != 0) {
            change.keyspace(self.state, replaced).frozen = Some(seal & !FREEZE_BIT);
        }
        Ok(change)
    }

    /// Ends the freeze or close of a load, if that is still the one of this operation.
    #[must_use]
    pub fn thaw(self, id: KeyspaceId, operation: u64) -> TenantChange {
        let mut change = TenantChange::default();
        let load = self.load(id).ok().filter(|load| load.freeze == Some(operation));
        if let Some((replaced, _)) = load.and_then(|load| self.seal_of(load)) {
            change.keyspace(self.state, replaced).frozen = None;
        }
        change
    }

    /// What must hold from the freeze to the swap.
    fn check_swap(self, id: KeyspaceId) -> Result<&'a LoadRecord, TenantError> {
        let (load, tenant) = (self.load(id)?, self.tenant(id));
        let wanted = self.settings(load);
        self.check_target(&load.wanted.name, load.replaces)?;
        self.check_uid(&tenant.uid, load.replaces)?;
        if tenant.has_moved_in && load.replaces.is_none() && !self.is_prepared(id) {
            return Err(TenantError::Conflict(format!(
                "load {id} is not prepared, so its source may never have stopped; run its migration again, or restore a backup"
            )));
        }
        if tenant.loaded_revision == 0 {
            return Err(TenantError::Conflict(format!("load {id} has not ended its keys")));
        }
        if wanted.partitioning != self.state.keyspaces[&id].partitioning {
            return Err(TenantError::Conflict(format!(
                "the partitioning of keyspace {:?} has changed meanwhile; load it again",
                wanted.name
            )));
        }
        self.state.check_port(&wanted.name, wanted.port)?;
        self.check_unreserved(&wanted.name, wanted.port, Some(id))?;
        self.check_not_aborted(id)?;
        Ok(load)
    }

    /// Puts a load in the place of the keyspace that it replaces, and spends its order. Keys that were closed unsaved stay as a deleted
    /// tenant.
    ///
    /// # Errors
    /// If that keyspace may still serve, or is not as expected.
    pub fn swap(self, id: KeyspaceId, closed: ClosedShards) -> Result<TenantChange, TenantError> {
        let (load, mut change) = (self.check_swap(id)?, TenantChange::default());
        let settings = self.settings(load);
        if let Some(replaced) = load.replaces {
            let is_closed = |(_, seal): (KeyspaceId, u64)| {
                seal & FREEZE_BIT == 0 && (closed == ClosedShards::All(seal) || load.is_forced || settings.loading)
            };
            if !self.seal_of(load).is_some_and(is_closed) {
                let why = format!("keyspace {:?} is not closed; freeze it again", settings.name);
                return Err(TenantError::NotNow(why));
            }
            match self.closure(replaced).and_then(ClosureRecord::unsaved_until) {
                Some(purge_at) => self.keep_as_deleted(replaced, purge_at, &mut change),
                None => self.drop_replaced(replaced, &mut change),
            }
        }
        if let Some(order) = &load.order {
            change.put_order(&OrderRecord {
                outcome: Some(OrderOutcome::Done),
                ..self.open_order(&settings.name, order, load.replaces)?.clone()
            });
        }
        let record = change.keyspace(self.state, id);
        *record = with_settings(record, settings);
        self.end_preparation(id, &mut change);
        self.end_departure(&settings.name, &mut change);
        self.set_state(id, TenantState::Live, &mut change);
        if !settings.is_default() {
            self.close_hosts_for(&self.tenant(id), &mut change);
        }
        Ok(change)
    }

    /// Frees the name and the port at once.
    pub(super) fn drop_replaced(self, id: KeyspaceId, change: &mut TenantChange) {
        let record = change.keyspace(self.state, id);
        (record.name, record.port) = (format!("_replaced-{id}"), None);
        record.state = KeyspaceState::Dropping;
        self.set_state(id, TenantState::Discarded, change);
    }

    pub(super) fn discard(self, id: KeyspaceId, state: TenantState, change: &mut TenantChange) {
        let Ok(load) = self.load(id) else { return };
        if let Some((replaced, _)) = self.seal_of(load) {
            change.keyspace(self.state, replaced).frozen = None;
        }
        change.keyspace(self.state, id).state = KeyspaceState::Dropping;
        self.set_state(id, state, change);
    }

    /// Drops a load, and ends its freeze. The change is empty unless it is under way and not prepared.
    #[must_use]
    pub fn cancel_load(self, id: KeyspaceId, failure: Option<LoadFailure>, wall_seconds: u64) -> TenantChange {
        let until = wall_seconds + FAILURE_SECONDS;
        let state = failure.map_or(TenantState::Discarded, |cause| TenantState::Failed { cause, until });
        let mut change = TenantChange::default();
        if !self.is_prepared(id) {
            self.discard(id, state, &mut change);
        }
        change
    }

    /// The quota that a load has to fit.
    #[must_use]
    pub fn load_quota(self, id: KeyspaceId) -> Option<u64> {
        self.settings(self.load(id).ok()?).quota_bytes
    }

    /// Why a load must end before it keeps other tenants from writing, by the members' reports.
    #[must_use]
    pub fn load_failure(self, id: KeyspaceId, seen: &Observed) -> Option<LoadFailure> {
        let shards = self.state.shards_of(id);
        let quota = self.load_quota(id);
        seen.members.iter().find_map(|(member, view)| {
            let groups = shards.iter().map(|(group, _)| *group);
            let bytes: u64 = groups
                .clone()
                .filter_map(|group| Some(view.groups.get(&group)?.bytes))
                .sum();
            if let Some(quota) = quota.filter(|quota| bytes > quota.saturating_add(HISTORY_BYTES_MAX)) {
                return Some(LoadFailure::Quota(quota));
            }
            let room = seen.load.capacity(*member)?;
            let index: u64 = groups.map(|group| room.index_of(group)).sum();
            if room.index_budget.saturating_sub(room.index_used) < index.min(room.index_budget / INDEX_MARGIN_PARTS) {
                return Some(LoadFailure::Memory(*member));
            }
            (room.disk_free < bytes.min(VOLUME_MARGIN_BYTES)).then_some(LoadFailure::Volume(*member))
        })
    }
}
