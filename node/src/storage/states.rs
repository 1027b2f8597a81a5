//! Opens the state store for a start, and discards what is damaged.

use crate::config::Config;
use crate::storage::damage_record::{DamageRecord, RepairStep};
use crate::storage::groups::Store;
use crate::storage::salvage::{SalvageScope, salvage};
use althing_raft::ids::{GroupId, Index};
use althing_routing::replicas::rebuild::needs_snapshot;
use althing_routing::replicas::recover;
use althing_store::{Opened, SledOptions, SledStore, StateStore, StoreError};
use althing_wal::RecoveredGroup;
use std::collections::BTreeMap;
use std::path::Path;

/// The state store's directory in the volume.
pub(crate) const STATE_DIR: &str = "state";

/// The states that a start can trust.
pub(super) struct OpenStates {
    pub(super) engine: SledStore,
    pub(super) states: BTreeMap<GroupId, Store>,
    /// With `Rebuild` if a state was discarded, and with `Verify` if a verification found nothing.
    pub(super) damage: Option<DamageRecord>,
}

/// Records, durably, that states are to be rebuilt.
pub(super) fn record_loss(dir: &Path, reason: String) -> Result<DamageRecord, StoreError> {
    tracing::error!(
        reason,
        "a state is damaged or missing, and must be rebuilt from the log or from a peer"
    );
    record_step(dir, reason, RepairStep::Rebuild)
}

fn record_step(dir: &Path, reason: String, next: RepairStep) -> Result<DamageRecord, StoreError> {
    let record = DamageRecord::new(reason, next);
    record.write(dir).map_err(|source| StoreError::Io {
        action: "record damage in",
        path: dir.to_owned(),
        source,
    })?;
    Ok(record)
}

/// Reads every value, and every row that an index names.
fn verify(engine: &SledStore, states: &BTreeMap<GroupId, Store>) -> Result<(), StoreError> {
    engine.verify()?;
    states.values().try_for_each(Store::verify_index)
}

type Logs = BTreeMap<GroupId, RecoveredGroup>;

/// For the groups that still wait for a peer's state: an earlier start may have lacked the room for them, and there may be no peer.
fn salvage_again(
    engine: &SledStore,
    volume: &Path,
    logs: &Logs,
    states: BTreeMap<GroupId, Store>,
) -> Result<BTreeMap<GroupId, Store>, StoreError> {
    let has_state = |group| {
        let state = states.get(group);
        state.is_some_and(|state| state.applied().position.index > Index::ZERO)
    };
    let waiting = logs
        .iter()
        .filter(|(group, log)| !has_state(*group) && needs_snapshot(log, Index::ZERO, true));
    let waiting = BTreeMap::from_iter(waiting.map(|(group, log)| (*group, log)));
    if waiting.is_empty() || !salvage(engine, volume, &SalvageScope::Waiting(waiting))? {
        return Ok(states);
    }
    drop(states);
    recover::open_states(engine)
}

fn try_open(config: &Config, logs: &Logs, mut damage: Option<DamageRecord>) -> Result<OpenStates, StoreError> {
    let options = SledOptions {
        cache_bytes: config.budgets().store_cache,
    };
    let (engine, opened) = SledStore::open_in_upgrade(&config.data_dir.join(STATE_DIR), options)?;
    engine.enable_value_repair();
    if let Opened::Quarantined { reason, .. } = opened {
        damage = Some(record_step(&config.data_dir, reason, RepairStep::Salvage)?);
    }
    let was_rebuilding = damage.as_ref().is_some_and(|record| record.next == RepairStep::Rebuild);
    if let Some(record) = damage.take_if(|record| record.next == RepairStep::Salvage) {
        salvage(&engine, &config.data_dir, &SalvageScope::All)?;
        damage = Some(record_loss(&config.data_dir, record.reason)?);
    }
    let mut states = recover::open_states(&engine)?;
    if was_rebuilding {
        states = salvage_again(&engine, &config.data_dir, logs, states)?;
    }
    if let Some(record) = &mut damage {
        match record.next {
            RepairStep::Verify => verify(&engine, &states)?,
            RepairStep::Discard(group) => {
                engine.distrust_quarantined(GroupId(group))?;
                if let Some(store) = states.remove(&GroupId(group)) {
                    recover::clear(&store)?;
                    engine.checkpoint()?;
                }
                *record = record_loss(&config.data_dir, record.reason.clone())?;
            }
            RepairStep::Salvage | RepairStep::Rebuild => {}
        }
    }
    if let Some(record) = damage.as_ref().filter(|record| !record.suspended.is_empty()) {
        if record.is_of_value {
            // The start has not read what a saved index covers.
            engine.verify()?;
        }
        if !record.is_of_value || !engine.damaged_values().is_empty() {
            record
                .suspended
                .iter()
                .filter_map(|group| states.get(&GroupId(*group)))
                .for_each(Store::suspend);
        }
    }
    if let Some(group) = states.values().find(|store| store.is_suspended()).map(Store::group)
        && damage.as_ref().is_none_or(|record| record.next != RepairStep::Rebuild)
    {
        let reason = format!("a value of shard {group} has a wrong checksum, or cannot be read");
        damage = Some(record_loss(&config.data_dir, reason)?);
    }
    Ok(OpenStates { engine, states, damage })
}

/// Opens the states, or an empty engine in place of a damaged one.
pub(super) fn open(config: &Config, logs: &Logs) -> Result<OpenStates, StoreError> {
    match try_open(config, logs, DamageRecord::read(&config.data_dir)) {
        Err(error) if error.is_damage() => {
            SledStore::quarantine(&config.data_dir.join(STATE_DIR))?;
            let record = record_step(&config.data_dir, error.to_string(), RepairStep::Salvage)?;
            try_open(config, logs, Some(record))
        }
        opened => opened,
    }
}
